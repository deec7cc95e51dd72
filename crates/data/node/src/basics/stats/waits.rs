//! The latency that clients see: from the arrival of a request until its reply may leave.
//!
//! ```text
//!   arrives ---- earlier turn ----> read ---- hold ----> runs ---- other commands ----> turn ends ---- barrier ----> reply
//! ```
//!
//! Sockets do not say when their bytes came. A request that is found right after a long turn counts from the start of that turn, or from
//! the client's last reply if that was later. So its wait is an upper bound.
//!
//! No clock is read for this, and requests that arrived together are counted together.

use std::collections::VecDeque;
use std::time::Duration;

use base::Tick;
use base::metric::{Class, Durations};

/// Requests that wait in their sockets during a shorter turn count from the time when they are read.
const LONG_TURN_NS: u64 = 1_000_000;
/// If the executor waited no longer than this after a long turn, the requests were there already.
const AT_ONCE: Duration = Duration::from_micros(500);
/// After a very long turn there is more to read, so this part of its time is allowed.
const AT_ONCE_PART: u32 = 32;
/// Groups of replies that are followed through the barrier. Further ones count without their wait there.
const HELD_COUNT_MAX: usize = 4096;

/// Latencies by class, in the order of [`Class::ALL`].
pub(crate) type Latencies = [Durations; Class::ALL.len()];

/// Requests by class, in one word: a turn runs far fewer than 2^21 of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counts(u64);

impl Counts {
    const BITS: usize = 21;

    #[inline]
    pub(crate) fn count(&mut self, class: Class) {
        self.add(Counts(1 << (Counts::BITS * class.index())));
    }

    #[inline]
    pub(crate) fn add(&mut self, others: Counts) {
        self.0 = self.0.wrapping_add(others.0);
    }

    #[inline]
    fn of(self, class: Class) -> u64 {
        (self.0 >> (Counts::BITS * class.index())) & ((1 << Counts::BITS) - 1)
    }
}

/// The part of one client.
#[derive(Debug, Default)]
pub(crate) struct ClientWait {
    /// Requests that ran in this turn.
    pub(crate) ran: Counts,
    /// When the requests arrived that an earlier turn has left to run.
    pub(crate) since: Option<Tick>,
    answered_at: Tick,
}

/// Requests that arrived together.
#[derive(Clone, Copy, Debug, Default)]
struct Group {
    since: Tick,
    counts: Counts,
}

impl Group {
    #[inline]
    fn record(&self, now: Tick, latencies: &mut Latencies) {
        let us = now.0.saturating_sub(self.since.0) / 1000;
        let mut record = |class: Class| {
            let count = self.counts.of(class);
            if count > 0 {
                latencies[class.index()].add(us, count);
            }
        };
        record(Class::Read);
        record(Class::Write);
        record(Class::Other);
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// When this turn has read its requests; `None` before the first turn.
    read_at: Option<Tick>,
    /// The earliest time at which they can have arrived.
    arrived: Tick,
    /// Replies that leave in this turn.
    leaving: Group,
    /// Replies at the barrier, with the op that they wait for.
    held: VecDeque<(u64, Group)>,
}

impl Waits {
    /// The turn before ended at `ended`. The executor then had nothing to do for `idle`, and has read requests until `now`.
    #[inline]
    pub(crate) fn begin_turn(&mut self, ended: Tick, idle: Duration, now: Tick) {
        let before = self.read_at.replace(now).unwrap_or(ended);
        let busy_ns = ended.0.saturating_sub(before.0);
        let were_there = busy_ns >= LONG_TURN_NS
            && idle <= AT_ONCE.max(Duration::from_nanos(busy_ns) / AT_ONCE_PART);
        self.arrived = if were_there { before } else { now };
        self.leaving.since = self.arrived;
    }

    /// The client has requests that do not run in this turn.
    #[inline]
    pub(crate) fn postpone(&self, client: &mut ClientWait) {
        client.since = Some(self.since(client));
    }

    #[inline]
    fn since(&self, client: &ClientWait) -> Tick {
        client.since.unwrap_or(self.arrived.max(client.answered_at))
    }

    /// Takes the requests of a client that ran in this turn. `op`: what their replies wait for at the barrier, if they do.
    #[inline]
    pub(crate) fn answer(
        &mut self,
        client: &mut ClientWait,
        op: Option<u64>,
        now: Tick,
        latencies: &mut Latencies,
    ) {
        let (since, counts) = (self.since(client), std::mem::take(&mut client.ran));
        if counts == Counts::default() {
            return;
        }
        client.answered_at = now;
        if op.is_none() && since == self.leaving.since {
            return self.leaving.counts.add(counts);
        }
        self.answer_apart(Group { since, counts }, op, now, latencies);
    }

    /// The same for replies that wait at the barrier, or for requests that arrived at another time.
    fn answer_apart(&mut self, new: Group, op: Option<u64>, now: Tick, latencies: &mut Latencies) {
        match op.filter(|_| self.held.len() < HELD_COUNT_MAX) {
            Some(op) => match self.held.back_mut() {
                Some((newest, group)) if group.since == new.since => {
                    *newest = op.max(*newest);
                    group.counts.add(new.counts);
                }
                _ => self.held.push_back((op, new)),
            },
            None => new.record(now, latencies),
        }
    }

    /// The replies of this turn leave, and those that waited for ops up to `passed`.
    #[inline]
    pub(crate) fn end_turn(&mut self, passed: u64, now: Tick, latencies: &mut Latencies) {
        self.leaving.record(now, latencies);
        self.leaving.counts = Counts::default();
        while let Some((_, group)) = self.held.pop_front_if(|(op, _)| *op <= passed) {
            group.record(now, latencies);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One client that reads, and the times of its turns in ms.
    #[derive(Default)]
    struct Bench {
        waits: Waits,
        client: ClientWait,
        latencies: Latencies,
    }

    fn at(ms: u64) -> Tick {
        Tick(0).plus_ms(ms)
    }

    impl Bench {
        fn begin(&mut self, ended_ms: u64, now_ms: u64) {
            let idle = Duration::from_millis(now_ms - ended_ms);
            self.waits.begin_turn(at(ended_ms), idle, at(now_ms));
        }

        fn answer(&mut self, op: Option<u64>, now_ms: u64) {
            (0..3).for_each(|_| self.client.ran.count(Class::Read));
            self.waits.answer(&mut self.client, op, at(now_ms), &mut self.latencies);
            self.waits.end_turn(0, at(now_ms), &mut self.latencies);
        }

        /// Checks what was recorded since the last check.
        #[track_caller]
        fn check(&mut self, ms: Option<u64>) {
            let mut expect = Latencies::default();
            ms.into_iter().for_each(|ms| expect[0].add(ms * 1000, 3));
            assert_eq!(std::mem::take(&mut self.latencies), expect);
        }
    }

    #[test]
    fn a_request_waits_for_a_long_turn_only_if_it_was_there_at_its_end() {
        for (read_ms, expect) in [(900, 802), (1_000, 2)] {
            let mut bench = Bench::default();
            bench.begin(100, 100);
            bench.begin(900, read_ms);
            bench.answer(None, read_ms + 2);
            bench.check(Some(expect));
        }
    }

    #[test]
    fn a_client_does_not_wait_for_its_own_earlier_command() {
        let mut bench = Bench::default();
        bench.begin(100, 100);
        bench.answer(None, 900);
        bench.check(Some(800));
        bench.begin(900, 900);
        bench.answer(None, 902);
        bench.check(Some(2));
    }

    #[test]
    fn a_hold_and_the_barrier_count() {
        let mut bench = Bench::default();
        bench.begin(100, 100);
        bench.waits.postpone(&mut bench.client);
        bench.begin(100, 400);
        bench.answer(Some(7), 400);
        bench.waits.end_turn(6, at(500), &mut bench.latencies);
        bench.check(None);
        bench.waits.end_turn(7, at(1_100), &mut bench.latencies);
        bench.check(Some(1_000));
    }
}
