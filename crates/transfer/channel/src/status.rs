//! What a channel knows about each shard of its target, and the state that it reports.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{ShardId, UnixMs};
use protocol::global::{ChannelPhase, time_of};
use tokio::time::Instant;

/// A loss is reported when it was found again and again for this long. Calls of an earlier process may still arrive, and
/// the archive may still grow.
const LOSS_CERTAIN_AFTER: Duration = Duration::from_secs(20);

/// Why a shard gets no batches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Trouble {
    /// Its positions have changed. A new session mends that.
    Moved,
    Held(String),
    Lost(&'static str),
}

#[derive(Clone, Debug)]
pub(crate) struct ShardStatus {
    /// The receiving shard has merged the batches of this log up to this stamp.
    pub(crate) stamp: u64,
    /// The shard has the writes that were made before this time.
    pub(crate) complete_at: UnixMs,
    /// Its session has read all that may be sent, at least once.
    pub(crate) is_streaming: bool,
    /// With the time since when it lasts.
    pub(crate) trouble: Option<(Trouble, Instant)>,
}

/// The writes that were sent and are not merged yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InFlight {
    pub(crate) writes: u64,
    pub(crate) bytes: u64,
    pub(crate) oldest: Option<UnixMs>,
}

#[derive(Debug, Default)]
pub(crate) struct Status {
    /// `NodeProgress::stable`: where a shard is taken to be until it answers.
    pub(crate) stable: u64,
    pub(crate) unreachable: Option<String>,
    pub(crate) shards: BTreeMap<ShardId, ShardStatus>,
    /// By the number of the session.
    pub(crate) in_flight: BTreeMap<u64, InFlight>,
    pub(crate) sent_ops: u64,
    pub(crate) sent_bytes: u64,
}

impl Status {
    pub(crate) fn shard(&mut self, shard: ShardId) -> &mut ShardStatus {
        let stamp = self.shards.values().map(|it| it.stamp).min().unwrap_or(self.stable);
        let complete_at = time_of(stamp);
        let new = ShardStatus { stamp, complete_at, is_streaming: false, trouble: None };
        self.shards.entry(shard).or_insert(new)
    }

    pub(crate) fn fail(&mut self, shard: ShardId, trouble: Trouble) {
        let status = self.shard(shard);
        status.is_streaming = false;
        if trouble != Trouble::Moved && status.trouble.as_ref().is_none_or(|it| it.0 != trouble) {
            tracing::info!(%shard, ?trouble, "a shard of the other region gets no batches");
            status.trouble = Some((trouble, Instant::now()));
        }
    }

    /// No session runs any more.
    pub(crate) fn stop(&mut self) {
        self.in_flight.clear();
        self.shards.values_mut().for_each(|shard| shard.is_streaming = false);
    }

    /// The worst phase among the shards, and what holds the channel up.
    pub(crate) fn phase(&self) -> (ChannelPhase, Option<String>) {
        if let Some(why) = &self.unreachable {
            return (ChannelPhase::Unreachable, Some(why.clone()));
        }
        let phases = self.shards.iter().map(|(shard, status)| match &status.trouble {
            Some((Trouble::Lost(why), since)) => {
                let is_certain = since.elapsed() >= LOSS_CERTAIN_AFTER;
                let phase = if is_certain { ChannelPhase::LogMissing } else { ChannelPhase::Held };
                (phase, Some(format!("{shard} there: {why}")))
            }
            Some((Trouble::Held(why), _)) => (ChannelPhase::Held, Some(why.clone())),
            _ if status.is_streaming => (ChannelPhase::Streaming, None),
            _ => (ChannelPhase::CatchingUp, None),
        });
        phases.max().unwrap_or((ChannelPhase::CatchingUp, None))
    }

    /// The stamp and the time up to which all shards have the writes.
    pub(crate) fn complete(&self) -> (u64, UnixMs) {
        let stamp = self.shards.values().map(|it| it.stamp).min().unwrap_or(self.stable);
        (stamp, self.shards.values().map(|it| it.complete_at).min().unwrap_or(time_of(stamp)))
    }
}
