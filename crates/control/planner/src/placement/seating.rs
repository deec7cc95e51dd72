//! Chooses the hosts of new shards by the [ledger](super::ledger). Pure.
//!
//! A command that creates shards places them by the number of nodes, because it is applied without reports, and a released
//! command never changes. So the leader tries the command on a copy of the state, chooses again, and commits both together.

use std::collections::BTreeSet;

use base::{ShardId, Tick};

use crate::backups::model::BackupChange;
use crate::instances::fit;
use crate::instances::model::SpecChange;
use crate::observed::Observed;
use crate::placement::choice::{Spot, hosts_for_proxies, near_enough, spread_to_homes};
use crate::placement::ledger::{Ledger, need};
use crate::placement::model::PlacementChange;
use crate::resharding::model::SlotChange;
use crate::restore::model::{RecoveryChange, ShardChange};
use crate::state::{Command, Shard, State};
use crate::zones::model::ZoneChange;

/// Whether the command may create shards.
pub fn is_needed(command: &Command) -> bool {
    match command {
        Command::Operate { with, .. } => with.iter().any(is_needed),
        Command::KeepApart { command } => is_needed(command),
        _ => matches!(
            command,
            Command::CreateInstance { .. }
                | Command::CreateCluster { .. }
                | Command::CreateFrom { .. }
                | Command::ChangeSpecs(SpecChange::Create { .. })
                | Command::ChangeZones(ZoneChange::Create { .. })
                | Command::ChangeSlots(SlotChange::SetShards { .. })
                | Command::ChangeBackups(BackupChange::Restore(_))
                | Command::ChangeRecovery(RecoveryChange::Restore { .. })
                | Command::ChangeShards(ShardChange::Replace(_))
        ),
    }
}

/// The command with the hosts of its new nodes and proxies. `None`: the command needs no other hosts, or is rejected.
/// `taken`: the ports of other programs.
pub fn seated(
    (desired, observed): (&State, &Observed),
    command: &Command,
    taken: BTreeSet<u16>,
    now: Tick,
) -> Option<Command> {
    let after = fit::after(desired, std::slice::from_ref(command)).ok()?;
    let new =
        (desired.shards_made..after.shards_made).filter_map(|id| after.shards.get(&ShardId(id)));
    let shards: Vec<&Shard> = new.collect();
    let first = shards.first()?;
    let instance = after.instances.get(&first.instance)?;
    let spots_of = |shard: &Shard| {
        Vec::from_iter(shard.nodes.iter().map(|id| Spot::under(&after, &after.nodes[id])))
    };
    let counted = Vec::from_iter(shards.iter().map(|shard| spots_of(shard)));
    // New shards of an instance stay in its region, and restored shards begin where their data is.
    let is_restored = after.seeds.contains_key(&first.id);
    let is_bound = is_restored || desired.instances.contains_key(&instance.name);
    let regions = BTreeSet::from_iter(counted.iter().flatten().map(|spot| spot.region));
    let is_free = |spot: &Spot<'_>| {
        !desired.is_draining(spot.host)
            && observed.host_silent_ms(spot.host, now) < desired.timing.host_silent_ms
            && (!is_bound || regions.contains(spot.region))
    };
    let ledger = Ledger::new(desired, observed, now);
    let free = Vec::from_iter(ledger.hosts().filter(is_free).map(|it| it.for_shard(&after, first)));
    let homes = Vec::from_iter(counted.iter().map(|spots| {
        let is_local = |shard: &&Shard| {
            after.seeds.get(&shard.id).is_some_and(|it| !api::is_shared(&it.store))
        };
        let home = spots.first().filter(|_| shards.iter().any(is_local));
        BTreeSet::from_iter(home.map(|spot| spot.host.to_owned()))
    }));
    let (homes, need) = (Vec::from_iter(&homes), need(&after, observed, first));
    let chosen = spread_to_homes(&free, &homes, first.nodes.len(), need);
    let is_sound = chosen.len() == counted.len()
        && chosen.iter().zip(&counted).all(|(chosen, counted)| near_enough(chosen, counted));
    let hosts = |shards: &[Vec<Spot<'_>>]| {
        Vec::from_iter(shards.iter().flatten().map(|it| it.host.to_owned()))
    };
    let nodes = hosts(&chosen);
    if !is_sound || nodes == hosts(&counted) {
        return None;
    }
    let proxies =
        u16::try_from(after.proxies_made - desired.proxies_made).ok().filter(|_| !is_restored);
    let proxies = hosts_for_proxies(&free, chosen.first()?.first()?.region, proxies.unwrap_or(0));
    Some(PlacementChange::Seat { command: Box::new(command.clone()), nodes, proxies, taken }.into())
}
