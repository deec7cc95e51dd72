//! A scaling with new shards ends with the loss of one of the two zones of its instance. Pure.
//!
//! No move is committed until that zone returns. Meanwhile new shards would stay without slots, and hold up every backup.
//! A forced scaling goes on without a zone that was failed over, if each new shard has a copy in sync elsewhere.

use base::Tick;

use crate::observed::Observed;
use crate::resharding::model::Scaling;
use crate::restore::model::ShardChange;
use crate::state::{Command, Instance, Shard, State};

/// The command that gives the scaling up. A silent zone counts as lost when a user has failed it over, or when its nodes would be replaced.
pub(super) fn give_up(
    desired: &State,
    observed: &Observed,
    (instance, scaling): (&Instance, &Scaling),
    now: Tick,
) -> Option<Command> {
    let is_lost = |zone: &&String| {
        let patience_ms = match desired.failed_zones.contains(*zone) {
            true => desired.timing.host_silent_ms,
            false => desired.timing.replace_ms,
        };
        let hosts = desired.hosts.iter().filter(|(_, host)| host.place.zone == **zone);
        hosts.map(|(name, _)| observed.host_silent_ms(name, now)).min() >= Some(patience_ms)
    };
    let zones =
        instance.has_two_zones().then_some([&instance.prefer_zone, &instance.standby_zone])?;
    let zone = zones.into_iter().find(is_lost)?;
    let (name, shards) = (instance.name.clone(), scaling.parts.len());
    let reason = format!(
        "zone {zone} is lost, and slots move only with a copy in both zones. After `pollux zone failover`, --force moves slots within the other zone"
    );
    let mut wanted = scaling.parts.keys().filter_map(|id| desired.shards.get(id));
    let may_go_on = scaling.is_forced && desired.failed_zones.contains(zone);
    let has_survived = |shard: &Shard| {
        let mut copies = shard.in_sync.iter().filter_map(|id| desired.nodes.get(id));
        copies.any(|node| desired.zone_of(node) != zone)
    };
    let is_stuck =
        wanted.any(|shard| shard.slots.is_empty() && !(may_go_on && has_survived(shard)));
    is_stuck.then(|| ShardChange::GiveUpScaling { name, shards, reason }.into())
}
