//! A master with a bad disk makes way for a replica with a good one.
//!
//! | what its node says | for so long |
//! |---|---|
//! | a write or an fsync has failed | at once, for a minute |
//! | nothing is written, or no fsync ends | 10 s |
//! | commands that add data are refused for want of space | 10 s |
//!
//! By a switchover: the master is alive, has in memory whatever it acknowledged, and replicas get it from there. So nothing is
//! lost, and where no replica can take over, nothing happens: the master goes on as well as it can.
//!
//! A disk that is slow for seconds, as all are at times, moves nobody. Nor does anybody go back and forth: a target's own disk has
//! been well for ten minutes, and between two attempts there is half a minute.

use api::{Cause, NodeState};
use base::Tick;

use crate::mastership::successor::urgent_successor;
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::observed::Observed;
use crate::state::{Command, Shard, State};

const FAILED_MS_MAX: u64 = 60_000;
const STALLED_MS_MIN: u64 = 10_000;
const SCARCE_MS_MIN: u64 = 10_000;
/// Between two switchovers, however the first one ended.
const PAUSE_MS: u64 = 30_000;

/// The switchover that takes the mastership off a bad disk, if there is one and somebody can take over.
pub(crate) fn make_way(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<Command> {
    let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
    let is_soon = switched_at.is_some_and(|at| now.ms_since(at) < PAUSE_MS);
    if shard.switchover.is_some() || is_soon {
        return None;
    }
    let reason = why_bad(observed.live_master(desired, shard, now)?)?;
    let target = urgent_successor(desired, observed, shard, now, |_| true)?;
    Some(Command::StartSwitchover {
        shard: shard.id,
        epoch: shard.epoch,
        target,
        timeout_ms: TIMEOUT_DEFAULT_MS,
        cause: Cause::DiskTrouble,
        reason,
    })
}

/// What is wrong with a master's disk, once it is worth a switchover.
fn why_bad(master: &NodeState) -> Option<String> {
    let disk = &master.disk;
    if disk.is_broken() {
        let why = disk.refusal.as_deref().unwrap_or_default();
        return Some(format!("the disk of the master fails: {why}"));
    }
    if let Some(ms) = disk.failed_ms_ago.filter(|ms| *ms <= FAILED_MS_MAX) {
        return Some(format!("the disk of the master has failed {ms} ms ago"));
    }
    let stalled_ms = master.write_stalled_ms.max(master.sync_stalled_ms);
    if stalled_ms >= STALLED_MS_MIN {
        return Some(format!("the disk of the master has hung for {stalled_ms} ms"));
    }
    let full_ms = disk.scarce_ms.max(disk.refused_ms);
    (full_ms >= SCARCE_MS_MIN)
        .then(|| format!("the disk of the master has been full for {full_ms} ms"))
}
