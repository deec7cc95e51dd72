//! Whether the log's disk still moves: a `write` or an `fsync` that blocks tells nobody.
//!
//! ```text
//!   newest op   ------------/-------------/----       what the executor has done
//!   written     --------/      (stands still)         `write` hangs: written < newest, and does not move
//!   durable     ----/          (stands still)         `fsync` hangs: durable < written, and does not move
//! ```
//!
//! Looked at in every beat, and by who asks. It only notes: replies wait as `appendfsync` says, and clients as the bound
//! of what is not written says. A disk that answers, be it with an error, does not hang: that is the log's to tell.
//!
//! Only what was watched counts: of the time between two looks, [`UNSEEN_MS_MAX`] at most. The writer of the log may have
//! been stopped together with the executor.

use base::Awake;
use binlog::{Appender, Room, SyncPolicy, Troubles};

/// A write that takes longer is a stall, ms.
const WRITE_MS_MAX: u64 = 1_000;
/// The same of what is to be on the disk after a second, ms.
const SYNC_MS_MAX: u64 = 3_000;
/// Looks are about 100 ms apart. Of a longer pause no more than this counts, ms: less than a stall.
const UNSEEN_MS_MAX: u64 = 500;

/// One of the two positions.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    at_op: u64,
    /// Since when it has not moved although it should; `None`: it has nothing to do.
    since: Option<Awake>,
    is_told: bool,
    stalls: u64,
}

impl Mark {
    /// `at_op` is where it is, `goal` where it should get. Whether a stall begins (`true`) or is over (`false`).
    fn look(&mut self, at_op: u64, goal: u64, now: Awake, ms_max: u64) -> Option<bool> {
        let has_moved = at_op != self.at_op;
        self.at_op = at_op;
        self.since = match (at_op < goal, self.since) {
            (false, _) => None,
            (true, Some(since)) if !has_moved => Some(since),
            (true, _) => Some(now),
        };
        let is_stalled = self.ms(now) >= ms_max;
        if is_stalled == self.is_told {
            return None;
        }
        self.is_told = is_stalled;
        self.stalls += u64::from(is_stalled);
        Some(is_stalled)
    }

    fn ms(&self, now: Awake) -> u64 {
        self.since.map_or(0, |since| now.ms_since(since))
    }
}

/// As INFO and STATE name it.
pub(crate) fn room_name(room: Room) -> &'static str {
    match room {
        Room::Ample => "ample",
        Room::Low => "low",
        Room::Scarce => "scarce",
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    written: Mark,
    durable: Mark,
    /// Since when the log takes nothing, and since when it takes nothing that adds data.
    refused_since: Option<Awake>,
    scarce_since: Option<Awake>,
    looked_at: Option<Awake>,
    room: Room,
    free_bytes: u64,
    troubles: Troubles,
}

/// For INFO and STATE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DiskFacts {
    /// Since when nothing is written, or nothing reaches the disk, although there is something, ms; 0: all is well.
    pub(crate) write_stalled_ms: u64,
    pub(crate) sync_stalled_ms: u64,
    /// How often that took too long.
    pub(crate) write_stalls: u64,
    pub(crate) sync_stalls: u64,
    /// For how long the log has taken nothing because of an error, ms.
    pub(crate) refused_ms: u64,
    /// For how long nothing has been taken that adds data, ms.
    pub(crate) scarce_ms: u64,
    pub(crate) room: Room,
    pub(crate) free_bytes: u64,
    pub(crate) troubles: Troubles,
}

impl DiskFacts {
    /// Why nobody should wait for this disk now.
    pub(crate) fn trouble(&self) -> Option<&'static str> {
        if self.refused_ms > 0 {
            Some("it takes no writes")
        } else if self.write_stalled_ms.max(self.sync_stalled_ms) > 0 {
            Some("it hangs")
        } else {
            None
        }
    }
}

impl DiskWatch {
    pub(crate) fn look(&mut self, log: Option<&Appender>, now: Awake) {
        self.excuse_unseen(now);
        let Some(log) = log else {
            (self.written.since, self.durable.since) = (None, None);
            return;
        };
        let (newest, handle) = (log.position().opid, log.log());
        let is_sound = handle.is_sound();
        (self.room, self.free_bytes) = (handle.room(), handle.free_bytes());
        self.troubles = handle.troubles();
        let since = |is_so: bool, since: Option<Awake>| is_so.then(|| since.unwrap_or(now));
        self.refused_since = since(!is_sound, self.refused_since);
        self.scarce_since = since(self.room == Room::Scarce, self.scarce_since);
        let has_to_sync = is_sound && handle.policy() != SyncPolicy::Never;
        let newest = if is_sound { newest } else { log.written() };
        self.note(newest, log.written(), log.durable(), has_to_sync, now);
    }

    /// Leaves out the time in which nobody looked.
    fn excuse_unseen(&mut self, now: Awake) {
        let gap_ms = self.looked_at.replace(now).map_or(0, |looked| now.ms_since(looked));
        let unseen_ms = gap_ms.saturating_sub(UNSEEN_MS_MAX);
        for since in [
            &mut self.written.since,
            &mut self.durable.since,
            &mut self.refused_since,
            &mut self.scarce_since,
        ] {
            *since = since.map(|since| since.plus_ms(unseen_ms));
        }
    }

    fn note(&mut self, newest: u64, written: u64, durable: u64, has_to_sync: bool, now: Awake) {
        match self.written.look(written, newest, now, WRITE_MS_MAX) {
            Some(true) => {
                tracing::error!(written, newest, "the disk of the log hangs: nothing is written");
            }
            Some(false) => tracing::warn!(written, "the disk of the log takes writes again"),
            None => {}
        }
        let goal = if has_to_sync { written } else { durable };
        match self.durable.look(durable, goal, now, SYNC_MS_MAX) {
            Some(true) => {
                tracing::error!(durable, written, "the disk of the log hangs: no fsync ends")
            }
            Some(false) => tracing::warn!(durable, "the disk of the log syncs again"),
            None => {}
        }
    }

    /// Not later than what was seen.
    fn seen_until(&self, now: Awake) -> Awake {
        self.looked_at.map_or(now, |looked| now.min(looked.plus_ms(UNSEEN_MS_MAX)))
    }

    /// For how long the log has waited for the disk, ms. What is shorter than a stall counts as well, if looks can tell it from
    /// a disk that is busy.
    pub(crate) fn waits_ms(&self, now: Awake, policy: SyncPolicy) -> u64 {
        let now = self.seen_until(now);
        // An fsync a second is as it should be, unless replies wait for it.
        let sync_ms = if policy == SyncPolicy::Always { UNSEEN_MS_MAX } else { SYNC_MS_MAX };
        let beyond = |mark: &Mark, ms| Some(mark.ms(now)).filter(|it| *it > ms).unwrap_or(0);
        beyond(&self.written, UNSEEN_MS_MAX).max(beyond(&self.durable, sync_ms))
    }

    /// How it stands at `now`.
    pub(crate) fn facts(&self, now: Awake) -> DiskFacts {
        let now = self.seen_until(now);
        let beyond =
            |mark: &Mark, ms_max| Some(mark.ms(now)).filter(|ms| *ms >= ms_max).unwrap_or(0);
        DiskFacts {
            write_stalled_ms: beyond(&self.written, WRITE_MS_MAX),
            sync_stalled_ms: beyond(&self.durable, SYNC_MS_MAX),
            write_stalls: self.written.stalls,
            sync_stalls: self.durable.stalls,
            refused_ms: self.refused_since.map_or(0, |since| now.ms_since(since).max(1)),
            scarce_ms: self.scarce_since.map_or(0, |since| now.ms_since(since).max(1)),
            room: self.room,
            free_bytes: self.free_bytes,
            troubles: self.troubles,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Awake {
        Awake(0).plus_ms(ms)
    }

    #[test]
    fn a_write_that_hangs_is_a_stall_until_it_ends() {
        let mut watch = DiskWatch::default();
        watch.note(5, 5, 5, true, at(0));
        watch.note(9, 5, 5, true, at(100));
        watch.note(20, 5, 5, true, at(1_000));
        assert_eq!(watch.facts(at(1_099)), DiskFacts::default());
        watch.note(20, 5, 5, true, at(1_100));
        let facts = watch.facts(at(4_100));
        assert_eq!((facts.write_stalled_ms, facts.write_stalls, facts.sync_stalls), (4_000, 1, 0));
        // It moves, though not to the end: slow is not hanging.
        watch.note(30, 6, 5, true, at(4_200));
        assert_eq!(watch.facts(at(4_300)).write_stalled_ms, 0);
        watch.note(30, 30, 30, true, at(4_300));
        assert_eq!(watch.facts(at(60_000)).write_stalls, 1);
    }

    /// The process is stopped for an hour while a write is under way.
    #[test]
    fn a_pause_of_the_watcher_is_no_stall() {
        const HOUR_MS: u64 = 3_600_000;
        let mut watch = DiskWatch::default();
        let mut look = |written: u64, ms: u64| {
            watch.excuse_unseen(at(ms));
            watch.note(9, written, written, true, at(ms));
            // Asked again before the next look.
            (watch.facts(at(ms)).write_stalled_ms, watch.facts(at(ms + HOUR_MS)).write_stalled_ms)
        };
        assert_eq!(look(5, 0), (0, 0));
        assert_eq!(look(5, HOUR_MS), (0, 1_000));
        assert_eq!(look(5, HOUR_MS + 500), (1_000, 1_500), "it does hang");
        assert_eq!(look(9, HOUR_MS + 600), (0, 0));
    }

    #[test]
    fn a_wait_shows_before_it_is_a_stall() {
        let mut watch = DiskWatch::default();
        let mut wait_ms = |ms: u64, written: u64, policy| {
            watch.excuse_unseen(at(ms));
            watch.note(9, written, 5, true, at(ms));
            watch.waits_ms(at(ms), policy)
        };
        assert_eq!(wait_ms(0, 5, SyncPolicy::EverySecond), 0);
        assert_eq!(wait_ms(500, 5, SyncPolicy::EverySecond), 0);
        assert_eq!(wait_ms(700, 5, SyncPolicy::EverySecond), 700);
        assert_eq!(wait_ms(800, 9, SyncPolicy::EverySecond), 0, "written, and soon synced");
        assert_eq!(wait_ms(1_200, 9, SyncPolicy::Always), 0);
        assert_eq!(wait_ms(1_400, 9, SyncPolicy::Always), 600);
    }

    #[test]
    fn an_fsync_that_hangs_is_told_apart_and_only_where_it_is_wanted() {
        for (has_to_sync, stalls) in [(true, 1), (false, 0)] {
            let mut watch = DiskWatch::default();
            for ms in (0..5_000).step_by(100) {
                watch.note(10 + ms, 10 + ms, 5, has_to_sync, at(ms));
            }
            let facts = watch.facts(at(5_000));
            assert_eq!((facts.write_stalls, facts.sync_stalls), (0, stalls));
            assert_eq!(facts.sync_stalled_ms > 0, has_to_sync);
        }
    }
}
