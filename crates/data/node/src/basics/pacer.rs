//! How much of the executor a walk gets: a checkpoint, a scrub, or the copying and deleting of a slot move.
//!
//! ```text
//!   no request waits   slicesliceslice|request|-slicesliceslice   all of the time; a request waits for the rest of one slice
//!   steady requests    slice---------------slice---------------
//!                      |<1>|<-- 3 to 31 -->|                      a third of what others leave, a quarter of the time at most
//! ```
//!
//! A thread that never sleeps must queue for a shared core, and its clients queue too. So after a slice that took far too
//! long, the gaps between requests stay free for a while.
//!
//! The rest is reckoned from what the slice really took, so the share holds whatever keys, values and the machine are
//! like. It is time, not turns: a turn can be a single command, and a slice in each would leave clients next to
//! nothing. The walk does not take all that others leave: they need some of it when their commands come unevenly, and for what
//! commands do ahead of the walk. Without it the queue of commands would only grow.

use std::time::Duration;

use base::Awake;

use crate::basics::stats::Stats;

/// Longest time that a walk takes at once, but for a single key that needs longer.
const SLICE: Duration = Duration::from_micros(100);
/// The same in a gap between requests. Nearly every request meets such a slice.
const GAP_SLICE: Duration = Duration::from_micros(40);
/// A gap begins this long after a request. Until then the reply leaves, and the client's next request may come.
const GAP_AFTER: Duration = Duration::from_micros(50);
/// A slice that takes this long has waited for a core, or has met a large key.
const OVERRUN: Duration = Duration::from_micros(500);
/// A slice is followed by so many times its length for others, at least and at most.
const REST_FACTOR_MIN: u64 = 3;
const REST_FACTOR_MAX: u64 = 31;
/// Of the time in which others have nothing to do, a walk takes one part in so many.
const PARTS_OF_SPARE: u64 = 3;
/// How busy others are is judged by about so long.
const WINDOW: Duration = Duration::from_millis(100);
/// Nothing to do for others since so long: they do not need the rest.
const QUIET_AFTER: Duration = Duration::from_millis(1);

/// What the executor has done for others, and how long it had nothing to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Others {
    /// Counters that move when it works: commands, and the ops that a replica has applied.
    work: (u64, u64),
    waited_ns: u64,
}

impl Others {
    pub(crate) fn of(counters: &Stats, followed_op: u64) -> Others {
        Others { work: (counters.commands, followed_op), waited_ns: counters.waited_ns }
    }
}

/// The state of one walk's share; it is kept from one walk to the next.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    rests_until: Awake,
    /// When the newest slice ended, and what others had done by then.
    walked_at: Awake,
    others: Others,
    /// When their work was last seen to move.
    busy_at: Awake,
    /// No slice runs in a gap before this time, because of an overrun.
    gaps_from: Awake,
    /// Time between slices, and how much of it was spare, ns; halved when it is long enough.
    between_ns: u64,
    spare_ns: u64,
}

impl Pacer {
    /// How long the walk must wait if nothing happens meanwhile; `None`: its slice may begin.
    pub(crate) fn rest(&mut self, now: Awake, others: Others) -> Option<Duration> {
        if others.work != self.others.work {
            self.others.work = others.work;
            self.busy_at = now;
        }
        let gap = self.busy_at.plus(GAP_AFTER).max(self.gaps_from);
        let until = self.rests_until.min(gap).min(self.busy_at.plus(QUIET_AFTER));
        if now < until {
            return Some(until.since(now));
        }
        self.between_ns += now.0.saturating_sub(self.walked_at.0);
        self.spare_ns += others.waited_ns - self.others.waited_ns;
        self.others.waited_ns = others.waited_ns;
        while u128::from(self.between_ns) > WINDOW.as_nanos() {
            (self.between_ns, self.spare_ns) = (self.between_ns / 2, self.spare_ns / 2);
        }
        None
    }

    /// When a slice must end that begins now.
    pub(crate) fn slice_end(&self, now: Awake) -> Awake {
        let is_in_gap = now < self.rests_until.min(self.busy_at.plus(QUIET_AFTER));
        now.plus(if is_in_gap { GAP_SLICE } else { SLICE })
    }

    /// A slice took this time.
    pub(crate) fn walked(&mut self, begin: Awake, end: Awake) {
        let parts = PARTS_OF_SPARE * self.between_ns / self.spare_ns.max(1);
        let factor = parts.saturating_sub(1).clamp(REST_FACTOR_MIN, REST_FACTOR_MAX);
        let slice_ns = end.0 - begin.0;
        self.rests_until = end.plus(Duration::from_nanos(slice_ns * factor));
        self.walked_at = end;
        if end.since(begin) >= OVERRUN {
            self.gaps_from = end.plus(WINDOW);
        }
    }
}

/// Paces movers whose steps are too long for a gap: the rounds of `keep-together`, and the copy for a region's join.
/// Such a mover rests between its steps only while the node has clients.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientWatch {
    commands: u64,
}

impl ClientWatch {
    /// Whether no command has run since the previous call.
    pub(crate) fn is_unused(&mut self, counters: &Stats) -> bool {
        std::mem::replace(&mut self.commands, counters.commands) == counters.commands
    }

    /// The least time from one step to the next, if a step keeps the executor busy for `step`. Clients get as much time as the
    /// mover. The time in which a step waits for its turn or for replicas is the clients' time already.
    pub(crate) fn period(&mut self, step: Duration, counters: &Stats) -> Duration {
        if self.is_unused(counters) { Duration::ZERO } else { 2 * step }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Time (ns) that a walk gets of one second in slices of `slice_ns`. A turn takes `turn_ns` when there is work for
    /// others, else they wait for a microsecond.
    fn share(turn_ns: u64, slice_ns: u64, is_busy: impl Fn(u64) -> bool) -> u64 {
        let mut pacer = Pacer::default();
        let mut others = Others::default();
        let (mut now, mut walked) = (Awake(SECOND), 0);
        while now.0 < 2 * SECOND {
            if is_busy(now.0 - SECOND) {
                others.work.0 += 1;
                now.0 += turn_ns;
            } else {
                others.waited_ns += 1_000;
                now.0 += 1_000;
            }
            if pacer.rest(now, others).is_none() {
                let begin = now;
                now.0 += slice_ns;
                walked += slice_ns;
                pacer.walked(begin, now);
            }
        }
        walked
    }

    #[test]
    fn clients_that_need_everything_leave_a_thirtieth() {
        for turn_ns in [2_000, 50_000, 900_000] {
            for slice_ns in [1_000, 200_000, 30_000_000] {
                let walked = share(turn_ns, slice_ns, |_| true);
                assert!(walked <= SECOND / 30 + 2 * slice_ns, "{turn_ns} {slice_ns}: {walked}");
            }
        }
        assert!(share(2_000, 100_000, |_| true) >= SECOND / 40, "but it gets on");
    }

    /// Others are busy for a part of every 50 µs, so there is no gap.
    #[test]
    fn what_steady_requests_leave_is_not_used_up() {
        for (busy_us, least, most) in [(10, 200, 251), (20, 160, 210), (30, 105, 145), (40, 45, 80)]
        {
            let walked = share(10_000, 100_000, |ns| ns % 50_000 < busy_us * 1_000);
            let permille = walked / (SECOND / 1000);
            assert!((least..=most).contains(&permille), "{busy_us} µs: {permille} of 1000");
        }
    }

    #[test]
    fn an_idle_node_walks_all_the_time() {
        assert!(share(2_000, 100_000, |_| false) >= SECOND / 100 * 99);
    }

    #[test]
    fn short_slices_fill_the_gaps_between_requests_until_a_slice_overruns() {
        let at = |us: u64| Awake(SECOND + us * 1_000);
        let others = |commands: u64| Others { work: (commands, 0), waited_ns: 0 };
        let mut pacer = Pacer::default();
        pacer.walked(at(0), at(100));
        assert_eq!(pacer.rest(at(100), others(1)), Some(GAP_AFTER));
        for begin in [150, 190, 230] {
            assert_eq!(pacer.rest(at(begin), others(1)), None);
            assert_eq!(pacer.slice_end(at(begin)), at(begin + 40));
            pacer.walked(at(begin), at(begin + 40));
        }
        pacer.walked(at(270), at(3_000));
        assert_eq!(pacer.rest(at(3_000), others(2)), Some(QUIET_AFTER));
        assert_eq!(pacer.slice_end(at(4_000)), at(4_100));
    }

    #[test]
    fn a_replica_that_applies_ops_is_busy() {
        let mut pacer = Pacer::default();
        let others = |op: u64| Others { work: (7, op), waited_ns: 0 };
        pacer.walked(Awake(SECOND), Awake(SECOND + 1_000));
        assert_eq!(pacer.rest(Awake(SECOND + 1_000), others(1)), Some(Duration::from_nanos(3_000)));
        assert_eq!(pacer.rest(Awake(SECOND + 4_000), others(2)), None);
    }
}
