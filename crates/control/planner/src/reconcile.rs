//! Compares what is desired with what was seen and says what to commit. Pure: the same input gives the same plan,
//! whoever leads; nothing is remembered between two calls but what is in the arguments.
//!
//! | function | decides | costs |
//! |---|---|---|
//! | [`decide_urgent`] | masters, in-sync sets and slot moves of some shards | these shards |
//! | [`sweep`] | the same for all shards, and everything else | the whole cluster |
//!
//! Every command carries the epoch for which it was made, so a plan that comes too late changes nothing.

use std::collections::BTreeSet;

use base::{ShardId, Tick};

use crate::certificates::rotation;
use crate::config_recovery::{recall, settle, takeover};
use crate::import::cutover;
use crate::instances::skew;
use crate::mastership::plan::{Calm, look_after};
use crate::mastership::preference;
use crate::observed::Observed;
use crate::placement::facts::note_facts;
use crate::placement::ledger::Ledger;
use crate::placement::model::PlacementChange;
use crate::placement::{proxies, rebalance, relocation};
use crate::restore::{lost, recovery, recycle_bin};
use crate::state::{Command, Shard, State};
use crate::{backups, capabilities, drills, edition, global, resharding};

/// The next commands for these shards that clients may be waiting for. A [`sweep`] finds the same commands.
pub fn decide_urgent(
    desired: &State,
    observed: &Observed,
    shards: &BTreeSet<ShardId>,
    now: Tick,
) -> Vec<Command> {
    let mut plan = Vec::new();
    if desired.is_any_scaled(shards) {
        move_slots(desired, observed, now, &mut plan);
    }
    for shard in shards.iter().filter_map(|id| desired.shards.get(id)) {
        tend_shard(desired, observed, shard, now, &mut plan);
    }
    plan
}

/// The decisions for the whole cluster.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The commands that [`decide_urgent`] returns for `urgent_shards`.
    pub urgent: Vec<Command>,
    pub urgent_shards: BTreeSet<ShardId>,
    /// All other commands. They come after the urgent commands.
    pub rest: Vec<Command>,
}

/// All commands of a [`sweep`], in order.
pub fn decide(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let Sweep { urgent, rest, .. } = sweep(desired, observed, now);
    [urgent, rest].concat()
}

/// Whether a command of [`Sweep::rest`] has counted the copies of a shard that has changed since. `then`: the state of the sweep.
pub fn is_outdated(command: &Command, then: &State, desired: &State) -> bool {
    match command {
        Command::AddNode { shard, .. }
        | Command::PlaceNode { shard, .. }
        | Command::RetireNode { shard, .. }
        | Command::StartSwitchover { shard, .. }
        | Command::ChangePlacement(PlacementChange::Move { shard, .. }) => {
            then.shards.get(shard) != desired.shards.get(shard)
        }
        _ => false,
    }
}

pub fn sweep(desired: &State, observed: &Observed, now: Tick) -> Sweep {
    let mut sweep = Sweep::default();
    move_slots(desired, observed, now, &mut sweep.urgent);
    let scaled = desired.scalings.keys().filter(|_| !sweep.urgent.is_empty());
    sweep
        .urgent_shards
        .extend(scaled.filter_map(|name| desired.instances.get(name)?.shards.first()));
    let mut calm = Vec::new();
    for shard in desired.shards.values() {
        let planned = sweep.urgent.len();
        calm.extend(
            tend_shard(desired, observed, shard, now, &mut sweep.urgent).map(|it| (shard, it)),
        );
        sweep.urgent_shards.extend((sweep.urgent.len() > planned).then_some(shard.id));
    }
    // Copies are scarce, so the shard with the fewest complete copies gets the first.
    calm.sort_by_key(|(shard, _)| shard.in_sync.len());
    let (plan, mut ledger) = (&mut sweep.rest, Ledger::new(desired, observed, now));
    for (shard, Calm { set_changes }) in calm {
        // Do not retire a node while this plan changes the in-sync set: relocation would count copies in the outdated set.
        let is_early = |it: &Command| set_changes && matches!(it, Command::RetireNode { .. });
        let step = relocation::step(desired, observed, shard, &mut ledger, now);
        plan.extend(step.filter(|step| !is_early(step)));
    }
    plan.extend(rebalance::step(desired, observed, &mut ledger, now));
    tend_cluster(desired, observed, now, plan);
    for plan in [&mut sweep.urgent, plan] {
        plan.retain(|command| !takeover::drops_writes(desired, observed, command, now));
    }
    if sweep.urgent.is_empty() && sweep.rest.is_empty() {
        sweep.rest.extend(rebalance::refill(desired, observed, &mut ledger, now));
        let is_moving =
            matches!(sweep.rest[..], [Command::ChangePlacement(PlacementChange::Move { .. })]);
        sweep.rest.extend(if is_moving {
            None
        } else {
            preference::spread(desired, observed, now)
        });
    }
    sweep
}

/// Adds the commands of all features that do not look after single shards.
fn tend_cluster(desired: &State, observed: &Observed, now: Tick, plan: &mut Vec<Command>) {
    for (host, seen) in &observed.hosts {
        let place = || seen.place.clone();
        match desired.hosts.get(host) {
            None => plan.push(Command::JoinHost { host: host.clone(), place: place() }),
            Some(known) if known.place != seen.place => {
                plan.push(Command::PlaceHost { host: host.clone(), place: place() });
            }
            Some(_) => {}
        }
    }
    plan.extend(rotation::advance(desired, observed, now));
    plan.extend(lost::step(desired, observed, now));
    plan.extend(relocation::forget(desired, observed));
    plan.extend(proxies::step(desired, observed, now));
    plan.extend(edition::step(desired, observed, now));
    plan.extend(recall::step(desired, observed, now));
    plan.extend(settle::adopt(desired, observed));
    plan.extend(takeover::forget_host(desired, observed, now));
    plan.extend(capabilities::step(desired, observed));
    plan.extend(global::plan::step(desired, observed, now));
    plan.extend(drills::end(desired, observed, now));
    plan.extend(cutover::step(desired, observed, now));
    plan.extend(crate::migration::view::step(desired, observed, now));
    plan.extend(backups::step(desired, observed, now));
    plan.extend(recovery::step(desired, observed, now));
    plan.extend(recycle_bin::step(desired, observed, now));
    for instance in desired.instances.values().filter(|instance| instance.deleting) {
        if relocation::left(desired, observed, instance, now).next().is_none() {
            plan.push(Command::PurgeInstance { name: instance.name.clone() });
        }
    }
}

/// Comes before masters change: the slots that a master has given up to its fence are complete, whether that master lives or not.
fn move_slots(desired: &State, observed: &Observed, now: Tick, plan: &mut Vec<Command>) {
    plan.extend(skew::step(desired, observed));
    plan.extend(resharding::step(desired, observed, now));
}

/// Adds the commands for the master and the in-sync set of the shard. `None`: its nodes may not move now.
fn tend_shard(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) -> Option<Calm> {
    if desired.instances.get(&shard.instance).is_some_and(|instance| instance.deleting) {
        return None;
    }
    note_facts(desired, observed, shard, plan);
    if !shard.unsettled {
        return look_after(desired, observed, shard, now, plan);
    }
    if recall::agrees(desired, observed, shard, now) {
        plan.extend(settle::step(desired, observed, shard, now));
    }
    None
}
