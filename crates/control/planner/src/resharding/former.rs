//! Decides how long change feeds need a shard that has given all its slots away. Pure.
//!
//! ```text
//!   the last move is committed --> NoteLogEnd --> the archive has that end, or no reader needs the log --> the shard may go
//! ```

use base::{ShardId, Tick};

use crate::observed::Observed;
use crate::state::{Command, Instance, State};

/// A reader holds up a scaling for at most this long, ms.
const KEPT_MS_MAX: u64 = 600_000;

/// Notes the ends that the masters of former shards report.
pub(super) fn log_ends(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<Command> {
    let open = instance.former_shards.iter().filter(|(_, former)| former.end.is_none());
    Vec::from_iter(open.filter_map(|(id, former)| {
        let shard = desired.shards.get(id)?;
        let end = observed.live_master(desired, shard, now)?.feed_log.as_ref()?.end?;
        (former.since <= end.routes).then_some(Command::NoteLogEnd {
            shard: *id,
            epoch: shard.epoch,
            end,
        })
    }))
}

/// The thing that the removal of the shard waits for. `None`: the shard may go.
pub(super) fn why_kept(
    desired: &State,
    observed: &Observed,
    (instance, id): (&Instance, ShardId),
    now: Tick,
) -> Option<String> {
    let former = instance.former_shards.get(&id).filter(|_| !instance.feeds().is_empty())?;
    if observed.resharding.empty_ms(id, now) >= KEPT_MS_MAX {
        return None;
    }
    let kept = |what: &str| format!("{what} {id}, for the change feeds (at most 10 minutes)");
    let Some(end) = former.end else { return Some(kept("the master of")) };
    if desired.backups_of(&instance.name).policy.window_seconds > 0 {
        let mut ends =
            observed.backups.archives_of(id).filter_map(|(_, it)| Some(it.reach?.1.position));
        return (!ends.any(|it| it >= end.position)).then(|| kept("the archive of"));
    }
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let may_need_log = shards.filter(|shard| !shard.slots.is_empty()).any(|shard| {
        let log = observed.live_master(desired, shard, now).and_then(|it| it.feed_log.as_ref());
        log.is_none_or(|it| it.oldest_reader.is_some_and(|stamp| stamp < end.last_change))
    });
    may_need_log.then(|| kept("the readers of"))
}
