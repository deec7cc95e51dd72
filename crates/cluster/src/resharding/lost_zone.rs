//! A scaling with new shards ends with the loss of one of the two zones of its instance. Pure.
//!
//! No move is committed until that zone returns. Meanwhile new shards would stay without slots, and hold up every backup.

use base::Tick;

use crate::observed::Observed;
use crate::resharding::model::Scaling;
use crate::restore::model::ShardChange;
use crate::state::{Command, Instance, State};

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
    let reason = format!("zone {zone} is lost, and slots move only with a copy in both zones");
    let mut wanted = scaling.parts.keys().filter_map(|id| desired.shards.get(id));
    let has_new_shard = wanted.any(|shard| shard.slots.is_empty());
    has_new_shard.then(|| ShardChange::GiveUpScaling { name, shards, reason }.into())
}
