//! The time of the shard: deadlines of keys are times of this clock.
//!
//! ```text
//!   system   ----------------.                                  somebody sets the clock an hour ahead
//!                             `-------------------------
//!   shard    -------------------------------------------       goes on with the monotonic clock
//!                            |  lead: -3600 s from here on      EXPIREAT x means x + lead
//! ```
//!
//! If the shard's time followed each step of the system's clock, a step ahead would expire keys early, and a step back
//! would revive keys that were gone. So the shard's time goes on, and the difference is kept as the *lead*. Times that
//! clients name (EXPIREAT, EXAT, PXAT, stream ids) are times of the system's clock: [`Times`] converts them.
//!
//! Invariants
//! - Our time never goes back, and runs neither slower nor faster than the monotonic clock by more than a sixteenth.
//! - Differences below two seconds are made up for; a larger one is a step, and becomes part of the lead at once.
//! - A replica goes by its master's time, so the time of a shard goes on when another node becomes the master, whatever
//!   the clock of its host says.
//! - Images have times of the system's clock, as redis-server and other tools expect, and say what the lead was: what is loaded
//!   has the times that it had. The log has the shard's.
//! - The [log keeps the lead](binlog::Appender::keep_lead), so a restart does not expire keys either. Time begins no earlier
//!   than the newest op of the log, and the checkpoint: a clock that was put back while no process ran, or that a machine starts
//!   with before NTP puts it right, neither revives keys nor makes them live longer.
//!   A clock that was put ahead while no process ran looks like a long rest.

use std::path::Path;

use base::{Awake, Tick, UnixMs};
use replication::clocks::SharedClock;
use rustix::time::{ClockId, clock_gettime};
use wire::effect::{Effect, with_later_deadlines};

pub(crate) use base::Times;
pub(crate) use binlog::LEAD as STATE_FILE;

/// Nanoseconds of a millisecond.
const NS: u64 = 1_000_000;
/// Differences below this come from how clocks are kept right, and from scheduling, ms.
const STEP_MS_MIN: u64 = 2_000;
/// Of the time that passes, one part in so many goes into making up for a small difference.
const SLEW: u64 = 16;
/// A clock that was set is often set again: for this long after a step (ms), differences above `STEP_AGAIN_MS_MIN` belong
/// to it.
const UNSETTLED_MS: u64 = 10_000;
const STEP_AGAIN_MS_MIN: u64 = 500;
/// A step is reported as a warning for this long, ms. Whether the clock is wrong now, or was before, only other hosts can tell: the
/// config servers compare them.
const WARN_MS: u64 = 86_400_000;
/// Steps are logged at most once in this time, ms.
const LOG_EVERY_MS: u64 = 3_600_000;

/// See the module.
#[derive(Debug)]
pub(crate) struct Clock {
    /// Our time at `read_at`, in nanoseconds: slewing goes in steps below a millisecond.
    time_ns: u64,
    read_at: Tick,
    /// What our time is to agree with, minus the system's time, ms.
    lead_ms: i64,
    /// The system's time minus ours at the last reading, ms.
    ahead_ms: i64,
    /// When the lead last changed.
    stepped_at: Option<Tick>,
    logged_at: Option<Tick>,
    steps: u64,
    /// The lead was read from the data directory, or a master has told the time.
    has_begun: bool,
    /// Our time minus that of `monotonic_clock`, ns.
    shared: SharedClock,
    /// For tests: added to the system's time; the time at which it stands still, ns.
    skew_ms: i64,
    frozen: Option<u64>,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock::new(system_ns(), monotonic_clock())
    }
}

/// How the clocks stand, for INFO and STATE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ClockFacts {
    /// The system's time minus ours, ms.
    pub(crate) ahead_ms: i64,
    /// Steps of the system's clock.
    pub(crate) steps: u64,
    /// There was a step not long ago, and the clocks still differ.
    pub(crate) is_stepped: bool,
}

/// An effect with its deadlines by the system's clock; `None`: it is the same there.
pub(crate) fn effect_to_system<'a>(times: Times, effect: &Effect<'a>) -> Option<Effect<'a>> {
    let shift_ms = times.lead_ms.saturating_neg();
    if shift_ms == 0 { None } else { with_later_deadlines(effect, shift_ms) }
}

impl Clock {
    /// Begins with what the system says, ns: a clock that is behind by part of a millisecond gives keys longer to live than
    /// their clients asked for.
    fn new(system_ns: u64, at: Tick) -> Clock {
        let clock = Clock {
            time_ns: system_ns,
            read_at: at,
            lead_ms: 0,
            ahead_ms: 0,
            stepped_at: None,
            logged_at: None,
            steps: 0,
            has_begun: false,
            shared: SharedClock::default(),
            skew_ms: 0,
            frozen: None,
        };
        clock.publish();
        clock
    }

    fn set(&mut self, time_ns: u64, at: Tick) {
        self.time_ns = time_ns;
        self.read_at = at;
        self.publish();
    }

    fn publish(&self) {
        self.shared.set(self.time_ns, self.read_at);
    }

    fn time(&self) -> UnixMs {
        UnixMs(self.time_ns / NS)
    }

    /// What the system's clock shows, ns.
    fn system(&self) -> u64 {
        let system = self.frozen.unwrap_or_else(system_ns);
        system.saturating_add_signed(self.skew_ms.saturating_mul(NS.cast_signed()))
    }

    /// As the last reading and the time since tell.
    pub(crate) fn peek(&self) -> UnixMs {
        self.at(monotonic_clock())
    }

    /// The same for a moment that the caller has read.
    pub(crate) fn at(&self, tick: Tick) -> UnixMs {
        self.shared.at(tick)
    }

    /// What other threads may read.
    pub(crate) fn shared(&self) -> SharedClock {
        self.shared.clone()
    }

    pub(crate) fn facts(&self) -> ClockFacts {
        let is_recent = self.stepped_at.is_some_and(|at| self.read_at.ms_since(at) < WARN_MS);
        let is_stepped = is_recent && self.ahead_ms.unsigned_abs() >= STEP_MS_MIN / 2;
        ClockFacts { ahead_ms: self.ahead_ms, steps: self.steps, is_stepped }
    }

    /// The time of the last reading by the system's clock, for logs and replies that people read.
    pub(crate) fn unix_seconds(&self) -> u64 {
        self.times().system_now().seconds()
    }

    /// The time at the last reading.
    pub(crate) fn times(&self) -> Times {
        Times { now: self.time(), lead_ms: self.lead_ms }
    }

    /// The time now.
    pub(crate) fn read(&mut self) -> UnixMs {
        self.read_now(monotonic_clock())
    }

    /// The same for who has just looked at [`monotonic_clock`].
    pub(crate) fn read_now(&mut self, at: Tick) -> UnixMs {
        let system_ns = self.system();
        let time_ns = self.time_ns + at.0.saturating_sub(self.read_at.0);
        if self.target(system_ns).abs_diff(time_ns) < STEP_AGAIN_MS_MIN * NS {
            return self.read_at(system_ns, at);
        }
        // This looks like a step, but the thread may only have stalled since `at`. So read both clocks again.
        let at = monotonic_clock();
        self.read_at(self.system(), at)
    }

    /// What our time is to agree with, ns.
    fn target(&self, system_ns: u64) -> u64 {
        system_ns.saturating_add_signed(self.lead_ms.saturating_mul(NS.cast_signed()))
    }

    /// The time at `at`, when the system's clock shows `system_ns`.
    fn read_at(&mut self, system_ns: u64, at: Tick) -> UnixMs {
        let elapsed = at.0.saturating_sub(self.read_at.0);
        self.read_at = self.read_at.max(at);
        self.time_ns += elapsed;
        let target = self.target(system_ns);
        let off = target.abs_diff(self.time_ns);
        let is_settled = self.stepped_at.is_none_or(|step| at.ms_since(step) >= UNSETTLED_MS);
        if off >= STEP_MS_MIN * NS || !is_settled && off >= STEP_AGAIN_MS_MIN * NS {
            self.steps += u64::from(off >= STEP_MS_MIN * NS);
            self.keep_time(system_ns, at);
        } else if is_settled {
            let nearer = off.min(elapsed / SLEW);
            match target > self.time_ns {
                true => self.time_ns += nearer,
                false => self.time_ns -= nearer,
            }
        }
        self.ahead_ms = -self.lead_over(system_ns);
        self.publish();
        self.time()
    }

    /// Our time minus the system's, ms.
    fn lead_over(&self, system_ns: u64) -> i64 {
        // Each turn gets here, and a division of 128 bits takes a hundred instructions. Half a millisecond is rounded up.
        let is_behind = self.time_ns < system_ns;
        let apart_ns = self.time_ns.abs_diff(system_ns) - u64::from(is_behind);
        let apart_ms = (apart_ns.saturating_add(NS / 2) / NS).cast_signed();
        if is_behind { -apart_ms } else { apart_ms }
    }

    /// Makes the lead such that our time goes on as it is, although the system's clock was set.
    fn keep_time(&mut self, system_ns: u64, at: Tick) {
        let lead_ms = self.lead_over(system_ns);
        // A clock that was put right again: what is left is made up for.
        self.lead_ms = if lead_ms.unsigned_abs() < STEP_MS_MIN / 2 { 0 } else { lead_ms };
        let is_first = self.stepped_at.is_none_or(|step| at.ms_since(step) >= UNSETTLED_MS);
        if is_first {
            self.stepped_at = Some(at);
        }
        if self.logged_at.is_none_or(|logged| at.ms_since(logged) >= LOG_EVERY_MS) {
            self.logged_at = Some(at);
            tracing::warn!(
                ahead_ms = -self.lead_ms,
                "the system's clock was set: keys keep the time that they have left; \
                 EXPIREAT and the like go by the new time"
            );
        }
    }

    /// Gives up as much of the lead as slewing makes up for in this time.
    pub(crate) fn shed_lead(&mut self, within_ms: u64) {
        let most = (within_ms / SLEW).cast_signed();
        // A step that is not settled yet stops the slewing.
        if self.ahead_ms.saturating_add(self.lead_ms).abs() <= most {
            self.lead_ms -= self.lead_ms.clamp(-most, most);
        }
    }

    /// Begins the time of a master whose data is in `directory`. It has the lead that an earlier process had, unless a
    /// master has told this one the time, and does not begin before `newest`, at which the data was as it is.
    pub(crate) fn begin_in(&mut self, directory: &Path, newest: UnixMs) {
        if !self.has_begun {
            self.has_begun = true;
            let lead_ms = binlog::read_lead(directory);
            if lead_ms != 0 {
                self.lead_ms = lead_ms;
                let lead_ns = lead_ms.saturating_mul(NS.cast_signed());
                self.set(self.system().saturating_add_signed(lead_ns), monotonic_clock());
            }
        }
        if self.steps == 0 {
            // A lead that it has only heard of as a replica may be weeks old.
            self.stepped_at = None;
        }
        self.begin_after(newest);
    }

    /// The lead to store for a restart. `None` before time has begun, so that the stored lead is not overwritten.
    pub(crate) fn lead_to_keep(&self) -> Option<i64> {
        self.has_begun.then_some(self.lead_ms)
    }

    /// Time does not begin before the newest op or checkpoint.
    fn begin_after(&mut self, newest: UnixMs) {
        if newest > self.read() {
            self.set(ns(newest), self.read_at);
            self.read();
        }
    }

    /// The master's time, as its replica has heard it at `heard_at`. Ours is to agree with it, at once if they are far
    /// apart: when keys are due, the master says so.
    pub(crate) fn follow(&mut self, time: UnixMs, heard_at: Tick) {
        let (system, at) = (self.system(), monotonic_clock());
        let master = time.plus_ms(at.ms_since(heard_at));
        let lead_ms = i128::from(master.0) - i128::from(system / NS);
        let lead_ms = i64::try_from(lead_ms).unwrap_or(0);
        let lead_ms = if lead_ms.unsigned_abs() < STEP_MS_MIN / 2 { 0 } else { lead_ms };
        // Below that it is the way of the message, or two clocks as good as each other.
        if lead_ms.abs_diff(self.lead_ms) >= STEP_MS_MIN / 2 {
            self.lead_ms = lead_ms;
            self.stepped_at = Some(at);
        }
        // The master's time is newer than the stored lead.
        self.has_begun = true;
        if master.0.abs_diff(self.time().0) >= STEP_MS_MIN {
            self.set(ns(master), at);
        }
        self.read();
    }

    /// For tests: the system's clock is taken to show another time.
    pub(crate) fn skew(&mut self, skew_ms: i64) {
        (self.skew_ms, self.frozen) = (skew_ms, None);
    }

    /// For tests: as if the process had begun on a host whose clock shows another time.
    pub(crate) fn begin_anew(&mut self, skew_ms: i64) {
        self.skew(skew_ms);
        (self.lead_ms, self.stepped_at) = (0, None);
        self.set(self.system(), monotonic_clock());
    }

    /// For tests: the system's clock is taken to stand still.
    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(system_ns());
    }
}

/// What a clock of the system shows, ns.
#[inline]
pub(crate) fn read_ns(clock: ClockId) -> u64 {
    #[cfg(test)]
    if let Some(time_ns) = held::get() {
        return time_ns;
    }
    let now = clock_gettime(clock);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(u64::try_from(now.tv_nsec).unwrap_or(0))
}

/// Milliseconds since 1970, as the system's clock has it.
pub(crate) fn wall_clock() -> UnixMs {
    UnixMs(read_ns(ClockId::Realtime) / 1_000_000)
}

/// The same in microseconds, for what people read.
pub(crate) fn wall_clock_micros() -> u64 {
    read_ns(ClockId::Realtime) / 1000
}

/// Time since the machine started. It counts while the machine is suspended, as a wall clock that is right does: leases and
/// promises end then, too.
#[inline]
pub(crate) fn monotonic_clock() -> Tick {
    Tick(read_ns(ClockId::Boottime))
}

/// The same without the time for which the machine was suspended: whether something of it hangs, and how long work takes.
#[inline]
pub(crate) fn awake_clock() -> Awake {
    Awake(read_ns(ClockId::Monotonic))
}

/// The system's wall clock.
fn system_ns() -> u64 {
    read_ns(ClockId::Realtime)
}

/// All clocks of a thread, held by a test.
#[cfg(test)]
pub(crate) mod held {
    use std::cell::Cell;

    use base::UnixMs;

    thread_local! {
        static TIME_NS: Cell<Option<u64>> = const { Cell::new(None) };
    }

    /// From now on it is `time` for this thread, until it is said otherwise.
    pub(crate) fn set(time: UnixMs) {
        TIME_NS.set(Some(super::ns(time)));
    }

    pub(super) fn get() -> Option<u64> {
        TIME_NS.get()
    }
}

/// Up to the year 2554.
fn ns(time: UnixMs) -> u64 {
    time.0.saturating_mul(NS)
}

/// The clocks of two hosts that differ by no more than this (ms) count as equal: deadlines keep their exact times.
const CLOCKS_EQUAL_MS: i64 = 100;

/// The time of this shard minus that of the giving one, ms.
///
/// The giving shard's time was `there` at some moment between `asked` and `answered`, which are times of this shard. `leads_ms` is the
/// answer if both hosts have the same clock. Where the measurement rules that out, a deadline is rather too late, by a round trip at
/// most, than too early.
pub(crate) fn shift_ms(
    leads_ms: i64,
    there: Option<UnixMs>,
    (asked, answered): (UnixMs, UnixMs),
) -> i64 {
    let Some(there) = there else { return leads_ms };
    let [least, most] = [asked, answered].map(|here| here.0.wrapping_sub(there.0).cast_signed());
    let possible = least.saturating_sub(CLOCKS_EQUAL_MS)..=most.saturating_add(CLOCKS_EQUAL_MS);
    if possible.contains(&leads_ms) { leads_ms } else { most }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// Reads every 10 ms for `for_ms`, the system's clock being off by `off_ms`; the time that passes by ours, ms.
    fn run(clock: &mut Clock, from_ms: u64, for_ms: u64, off_ms: impl Fn(u64) -> i64) -> u64 {
        let begin = clock.time();
        let mut before = begin;
        for at in (from_ms..=from_ms + for_ms).step_by(10) {
            let system = (START + at).saturating_add_signed(off_ms(at)) * NS;
            let now = clock.read_at(system, Tick(0).plus_ms(at));
            assert!(now >= before, "time never goes back");
            before = now;
        }
        before.0 - begin.0
    }

    #[test]
    fn standing_still_between_the_two_readings_is_no_step() {
        let stood_ns = 3 * STEP_MS_MIN * NS;
        let before = Tick(monotonic_clock().0 - stood_ns);
        let mut clock = Clock::new(system_ns() - stood_ns, before);
        clock.read_now(before);
        assert_eq!((clock.facts().steps, clock.times().lead_ms), (0, 0));
    }

    #[test]
    fn a_step_of_an_hour_either_way_changes_the_lead_and_not_the_time() {
        for off_ms in [HOUR, -HOUR] {
            let mut clock = Clock::new(START * NS, Tick(0));
            assert_eq!(run(&mut clock, 0, 10_000, |_| 0), 10_000);
            assert_eq!(clock.facts(), ClockFacts::default());
            assert_eq!(run(&mut clock, 10_010, 10_000, |_| off_ms), 10_010);
            let facts = ClockFacts { ahead_ms: off_ms, steps: 1, is_stepped: true };
            assert_eq!(clock.facts(), facts);
            // What a client names by the system's clock is exact at once, and is read as it was said.
            let times = clock.times();
            let in_a_minute = i64::try_from(START + 20_010 + 60_000).expect("a time") + off_ms;
            let deadline = times.to_shard(in_a_minute).expect("a time");
            assert_eq!(deadline.cast_unsigned(), times.now.0 + 60_000);
            let shown = times.to_system(UnixMs(deadline.cast_unsigned()));
            assert_eq!(shown.0.cast_signed(), in_a_minute);
            // It is put right again.
            run(&mut clock, 20_020, 30_000, |_| 0);
            assert_eq!(clock.facts(), ClockFacts { ahead_ms: 0, steps: 2, is_stepped: false });
            assert_eq!(clock.times().lead_ms, 0);
        }
    }

    #[test]
    fn deadlines_are_told_to_redis_by_the_systems_clock() {
        let times = Times { now: UnixMs(5_000), lead_ms: 1_000 };
        let effect = Effect::ExpireAt { key: b"k", at: UnixMs(9_000) };
        let told = Effect::ExpireAt { key: b"k", at: UnixMs(8_000) };
        assert_eq!(effect_to_system(times, &effect), Some(told));
        assert_eq!(effect_to_system(Times { lead_ms: 0, ..times }, &effect), None);
        assert_eq!(effect_to_system(times, &Effect::Delete { key: b"k" }), None);
    }

    /// A host that starts without a clock begins in 1970, and NTP puts it right. Keys outlive a restart after that.
    #[test]
    fn the_lead_outlives_a_restart() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("clock.state"), "1 -1700000000000\n").expect("kept");
        let mut clock = Clock::default();
        let now = clock.read().0;
        clock.begin_in(directory.path(), UnixMs(0));
        assert!(clock.read().0.abs_diff(now - 1_700_000_000_000) < 60_000);
        assert_eq!(clock.times().lead_ms, -1_700_000_000_000);
    }

    #[test]
    fn a_frozen_clock_does_not_stop_time() {
        let mut clock = Clock::new(START * NS, Tick(0));
        let passed = run(&mut clock, 0, 60_000, |at| -i64::try_from(at).expect("small"));
        assert!(passed >= 58_000, "{passed}");
        assert!(clock.facts().is_stepped);
    }

    #[test]
    fn small_differences_are_made_up_for() {
        let mut clock = Clock::new(START * NS, Tick(0));
        assert_eq!(run(&mut clock, 0, 60_000, |_| 500), 60_500);
        assert_eq!(run(&mut clock, 60_010, 60_000, |_| -500), 59_010);
        assert_eq!(clock.facts().steps, 0);
    }

    /// A client that says "in ten seconds" by the system's clock is not told of ten seconds and one millisecond.
    #[test]
    fn ours_is_never_behind_a_clock_that_is_kept_right() {
        let mut clock = Clock::new(START * NS + 999_999, Tick(0));
        let mut system_ns = START * NS + 999_999;
        for step in 1..100_000_u64 {
            // The system's clock is slewed by 500 parts in a million, as NTP does at most, and read at any moment.
            let elapsed = 10_000 + step * 7919 % 3_000_000;
            system_ns += elapsed + elapsed / 2000;
            let at = Tick(clock.read_at.0 + elapsed);
            assert_eq!(clock.read_at(system_ns, at), UnixMs(system_ns / NS));
            assert_eq!(clock.time_ns, system_ns);
        }
    }

    #[test]
    fn time_begins_after_the_log_and_follows_the_master() {
        let mut clock = Clock::default();
        let (now, ahead) = (clock.read(), u64::try_from(HOUR).expect("positive"));
        clock.begin_after(UnixMs(now.0 - ahead));
        assert!(clock.read().0 - now.0 < ahead / 2, "a log of the past changes nothing");
        clock.begin_after(now.plus_ms(ahead));
        assert!(clock.read() >= now.plus_ms(ahead), "the clock was put back while nothing ran");
        assert!(clock.facts().is_stepped);
        clock.follow(now, monotonic_clock());
        assert!(clock.read().0 - now.0 < ahead / 2);
        assert!(clock.peek().0.abs_diff(clock.read().0) < ahead / 2);
    }

    #[test]
    fn a_new_master_tells_of_no_step_that_it_has_not_seen() {
        let (mut clock, directory) = (Clock::default(), tempfile::tempdir().expect("tempdir"));
        let master = clock.read().plus_ms(u64::try_from(HOUR).expect("positive"));
        clock.follow(master, monotonic_clock());
        assert!(clock.facts().is_stepped);
        clock.begin_in(directory.path(), master);
        assert!(clock.read() >= master && !clock.facts().is_stepped);
    }
}
