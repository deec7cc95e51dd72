//! How new the data of this node is, for proxies that let replicas answer (`read-replicas`).
//!
//! ```text
//!   master    op 7 -- op 8 ---- heartbeat: op 8 is the newest at 12:00:01.2 ---- ...
//!   replica        op 7 -- op 8 ---- nothing older than 12:00:01.2 is missing ------ now: age
//! ```
//!
//! The age counts from when the master sent its news, not from when they came: what waits in a full connection gets older there.
//! So the replica needs to know what time it is at the master. The fastest heartbeat tells that best.

use base::{Position, Tick, UnixMs};
use wire::resp::reply::ErrorReply;

use super::{Replication, Role};
use crate::clients::client::ReadTerms;
use crate::data::keyspace::Keyspace;
use crate::policies::sharding::Standing;

/// How far the difference between two clocks may grow from one heartbeat to the next, ms: they come ten times a second.
const DRIFT_MS: i64 = 1;

/// The client has seen what is not here yet.
const BEHIND: ErrorReply =
    ErrorReply::new("BEHIND this replica does not have yet what the client has seen");
const LAGGING: ErrorReply =
    ErrorReply::new("LAGGING the data of this replica is older than read-replicas-max-lag allows");

/// How far the data goes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// The newest op, and when it was written.
    pub(super) opid: u64,
    pub(super) written_at: UnixMs,
}

impl Extent {
    pub(super) fn of(keys: &Keyspace) -> Extent {
        Extent { opid: keys.newest_op(), written_at: keys.newest_time() }
    }
}

/// What a replica knows of the age of its data. Times are those of the master.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Freshness {
    /// The newest op of the master at `told_at`.
    newest: u64,
    told_at: UnixMs,
    /// Everything older than this was here when the newest heartbeat came.
    complete_until: UnixMs,
    /// The data was replaced: the newest op that was ever here may be newer than what is here now.
    is_replaced: bool,
    /// Ops that were written by then say nothing of the data, for this reason.
    doubted_until: UnixMs,
    /// Our clock minus that of the master, ms, with the time that the fastest heartbeat took. `None`: none has come.
    ahead_ms: Option<i64>,
    /// The latest moment on our clock before which nothing is missing, as of the heartbeats. It outlives the link.
    complete_at: Option<Tick>,
}

fn milliseconds(tick: Tick) -> i64 {
    (tick.0 / 1_000_000).cast_signed()
}

impl Freshness {
    /// There is other data now, maybe older: nothing is known of its age before the next heartbeat.
    pub(super) fn begin_anew(&mut self) {
        let Freshness { ahead_ms, complete_at, .. } = *self;
        *self = Freshness { is_replaced: true, ahead_ms, complete_at, ..Freshness::default() };
        self.newest = u64::MAX;
    }

    /// A heartbeat: `newest` was the newest op of the master at `time`.
    pub(super) fn hear(&mut self, newest: u64, time: UnixMs, heard_at: Tick, here: Extent) {
        if std::mem::take(&mut self.is_replaced) {
            self.doubted_until = here.written_at;
        }
        if here.opid >= self.newest {
            self.complete_until = self.told_at;
        }
        (self.newest, self.told_at) = (newest, time);
        let ahead_ms = milliseconds(heard_at) - time.0.cast_signed();
        let least = self.ahead_ms.map_or(ahead_ms, |known| ahead_ms.min(known + DRIFT_MS));
        self.ahead_ms = Some(least);
        let age_ns = self.age_ms(heard_at, here).saturating_mul(1_000_000);
        self.complete_at = self.complete_at.max(heard_at.0.checked_sub(age_ns).map(Tick));
    }

    /// How old the oldest write may be that a master had when its link broke, and that is not here, ms. `None`: not known.
    pub(super) fn missing_ms(&self, now: Tick) -> Option<u64> {
        self.complete_at.map(|at| now.ms_since(at))
    }

    /// Everything that the master had this long before `now` is here, ms.
    fn age_ms(&self, now: Tick, here: Extent) -> u64 {
        let Some(ahead_ms) = self.ahead_ms.filter(|_| !self.is_replaced) else { return u64::MAX };
        let told = if here.opid >= self.newest { self.told_at } else { self.complete_until };
        let is_doubted = here.written_at <= self.doubted_until;
        let complete_until = if is_doubted { told } else { told.max(here.written_at) };
        let age_ms = milliseconds(now) - ahead_ms - complete_until.0.cast_signed();
        u64::try_from(age_ms).unwrap_or(0)
    }
}

impl Replication {
    /// How new the data is that clients of proxies read here now. `None`: they read nothing here.
    pub(crate) fn served_position(&self, keys: &Keyspace) -> Option<Position> {
        // Whoever may answer in an epoch has had everything of its master, so that nothing of an older epoch is missing.
        let is_serving = self.standing() != Standing::None;
        is_serving.then(|| Position { epoch: self.epoch, opid: keys.newest_op() })
    }

    /// Why this node does not answer a read of a proxy, whose clients may know of newer data, or want no older one.
    pub(crate) fn refuse_read(
        &self,
        terms: &ReadTerms,
        keys: &Keyspace,
        now: Tick,
    ) -> Option<ErrorReply> {
        let here = Extent::of(keys);
        if (Position { epoch: self.epoch, opid: here.opid }) < terms.position {
            return Some(BEHIND);
        }
        let Role::Replica(upstream) = &self.role else { return None };
        (upstream.freshness.age_ms(now, here) > terms.lag_ms_max).then_some(LAGGING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clock of the master shows this when ours is at 0.
    const START: u64 = 1_800_000_000_000;

    /// Heartbeats, each with the newest op, when it was sent and when it came; what is applied with every one of them.
    fn heard(heartbeats: &[(u64, u64, u64)], applied: u64) -> Freshness {
        let mut freshness = Freshness::default();
        for (newest, sent, came) in heartbeats {
            let heard_at = Tick(0).plus_ms(*came);
            freshness.hear(*newest, UnixMs(START + sent), heard_at, extent(applied, 0));
        }
        freshness
    }

    fn extent(opid: u64, written_at: u64) -> Extent {
        Extent { opid, written_at: UnixMs(START + written_at) }
    }

    fn age(freshness: &Freshness, now: u64, applied: u64, written_at: u64) -> u64 {
        freshness.age_ms(Tick(0).plus_ms(now), extent(applied, written_at))
    }

    #[test]
    fn without_news_data_grows_old() {
        assert_eq!(age(&Freshness::default(), 0, 5, 0), u64::MAX, "nobody has told anything");
        let idle = heard(&[(5, 100, 100), (5, 200, 200)], 5);
        assert_eq!((age(&idle, 250, 5, 0), age(&idle, 3200, 5, 0)), (50, 3000));
    }

    #[test]
    fn what_is_missing_counts_from_when_it_was_written() {
        // Up to op 5 nothing is missing at 100; ops 6 to 9 came until 200, and 7 is here.
        let behind = heard(&[(5, 100, 100), (9, 200, 200)], 5);
        assert_eq!(age(&behind, 900, 5, 20), 800);
        assert_eq!(age(&behind, 900, 7, 160), 740);
        assert_eq!(age(&behind, 900, 9, 190), 700);
    }

    #[test]
    fn of_new_data_the_next_heartbeat_tells_the_age() {
        let mut freshness = heard(&[(9, 100, 100)], 9);
        freshness.begin_anew();
        assert_eq!(age(&freshness, 150, 5, 90), u64::MAX);
        // An image with op 5 took the place of op 9, which was written at 90.
        freshness.hear(10, UnixMs(START + 200), Tick(0).plus_ms(200), extent(5, 90));
        assert!(age(&freshness, 250, 5, 90) > START, "the time of op 9 says nothing");
        assert_eq!(age(&freshness, 250, 10, 190), 50);
    }

    #[test]
    fn what_a_broken_link_may_have_missed_counts_from_the_last_complete_heartbeat() {
        let now = Tick(0).plus_ms(9_000);
        assert_eq!(Freshness::default().missing_ms(now), None);
        // The second heartbeat has waited in a full connection, and the third one names ops that never came.
        let mut freshness = heard(&[(5, 100, 100), (5, 200, 2200), (9, 300, 2300)], 5);
        assert_eq!(freshness.missing_ms(now), Some(8_800 - 2));
        freshness.begin_anew();
        assert_eq!(
            freshness.missing_ms(now),
            Some(8_800 - 2),
            "a new link has brought nothing yet"
        );
    }

    #[test]
    fn news_that_were_long_on_their_way_are_old() {
        let slow = heard(&[(5, 100, 100), (5, 200, 2200)], 5);
        assert_eq!(age(&slow, 2200, 5, 0), 2000 - 1);
        // The clock of the master goes ahead of ours: the next heartbeat shows it.
        let ahead = heard(&[(5, 100, 100), (5, 700, 200)], 5);
        assert_eq!(age(&ahead, 200, 5, 0), 0);
    }
}
