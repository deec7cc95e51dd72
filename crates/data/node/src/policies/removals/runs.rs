//! Sums up slices of removals to *runs*, and decides which runs are mass removals. Pure.
//!
//! A run lasts while the shard shrinks. It is a mass removal if one of its commands is, or if the shard has lost
//! `mass-removal-percent` of its keys when the run has been quiet for a moment. These removals are ordinary churn:
//!
//! | churn | is known by |
//! |---|---|
//! | keys come as fast as they go | the shard does not shrink |
//! | keys come and go in waves | a recent run has lost about as many keys, and the shard was filled again at once |
//! | workers empty a queue | small commands go with pops, and nobody has listed keys |
//!
//! Invariant: the position and the time of a run lie before its first removal.

use std::collections::VecDeque;

use base::{Position, UnixMs};
use protocol::message::{Removal, RemovalRun};

/// Fewer keys are no mass removal, unless a database was emptied.
pub(super) const MANY_KEYS: u64 = 100;
/// The ended mass removals that are kept, and for how long, ms. The archive has older ones.
const KEPT: usize = 8;
const KEPT_MS: u64 = 3_600_000;
/// How long a run is reported, ms. A run that may be the jobs of another shard's queue is a mass removal for half that time.
const RECENT_MS: u64 = 600_000;
/// A run advances with each loss of this part of its loss so far, within these bounds.
const STEP_PART: u64 = 200;
const STEP_KEYS_MIN: u64 = 10;
const STEP_KEYS_MAX: u64 = 100;
/// A run that loses fewer keys in a second, on average, is the ordinary life of the data.
const RATE_KEYS_MIN: u64 = 20;
/// A run that has lasted this long is judged before it is quiet, ms.
const LONG_MS: u64 = 60_000;
/// A run is quiet after this time without an advance, or after twice its longest pause, ms.
const QUIET_MS: u64 = 3_000;
const FLUSH_QUIET_MS: u64 = 500;
/// A run ends after this time without an advance; sooner if it has never advanced, ms.
const PAUSE_MS_MAX: u64 = 10_000;
const START_MS_MAX: u64 = 2_000;
/// Churn can hide the first removals of a run, so a run begins up to this much earlier, ms.
const LEAD_MS: u64 = 1_000;
/// How long a wave of churn is remembered, and a listing of keys, ms.
const MEMORY_MS: u64 = 60_000;
/// The most keys that end with one job of a queue.
const KEYS_PER_POP: u64 = 4;

/// The shard at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub(super) now: UnixMs,
    pub(super) keys: u64,
    /// Counters: keys that have expired or were evicted, and commands that take jobs.
    pub(super) vanished: u64,
    pub(super) pops: u64,
    /// `mass-removal-percent`.
    pub(super) percent: u64,
}

/// Commands that have removed keys, one after another.
#[derive(Clone, Debug)]
pub(super) struct Slice {
    /// It names the largest command. Its `keys` leave out `small_keys`.
    pub(super) removal: Removal,
    /// With this ticket a proxy names the client of that command.
    pub(super) ticket: Option<u64>,
    /// The keys of that command.
    pub(super) largest: u64,
    /// The keys of commands that have removed only a few.
    pub(super) small_keys: u64,
    /// Before the first command.
    pub(super) level: Level,
}

impl Slice {
    pub(super) fn append(&mut self, later: Slice) {
        self.removal.keys += later.removal.keys;
        self.small_keys += later.small_keys;
        if later.largest > self.largest || later.largest == self.largest && self.ticket.is_none() {
            let Removal { command, user, client, .. } = later.removal;
            self.removal = Removal { command, user, client, ..self.removal };
            (self.largest, self.ticket) = (later.largest, later.ticket);
        }
    }

    fn keys(&self) -> u64 {
        self.removal.keys + self.small_keys
    }
}

#[derive(Debug)]
struct Run {
    /// The slices up to the largest loss, and the count of pops at that moment.
    sum: Slice,
    pops: u64,
    /// Later slices. They are churn unless the loss grows again.
    tail: Option<Slice>,
    /// The most keys that the shard has lost, and the keys that the run has removed besides churn.
    loss: u64,
    keys: u64,
    /// The loss and the time of the last advance.
    advanced: (u64, UnixMs),
    pause_ms: u64,
    /// The shard at the last look.
    level: Level,
    is_mass: bool,
    is_flush: bool,
    /// A client has listed keys just before the run, or during it.
    is_listed: bool,
}

fn ms_between(earlier: UnixMs, later: UnixMs) -> u64 {
    later.0.saturating_sub(earlier.0)
}

impl Run {
    fn new(sum: Slice) -> Run {
        let (level, (is_mass, is_flush, is_listed)) = (sum.level, Default::default());
        let advanced = (0, level.now);
        let (pops, tail) = (level.pops, None);
        Run {
            sum,
            pops,
            tail,
            loss: 0,
            keys: 0,
            advanced,
            pause_ms: 0,
            level,
            is_mass,
            is_flush,
            is_listed,
        }
    }

    fn may_be_jobs(&self) -> bool {
        !self.is_listed && !self.is_flush && self.sum.removal.keys < MANY_KEYS
    }

    /// The removed keys that pops explain.
    fn job_keys(&self) -> u64 {
        let pops = self.pops.saturating_sub(self.sum.level.pops);
        if self.is_listed { 0 } else { self.sum.small_keys.min(KEYS_PER_POP * pops) }
    }

    fn mass_keys(&self) -> u64 {
        (self.sum.level.keys * self.sum.level.percent).div_ceil(100).max(MANY_KEYS)
    }

    /// The keys that the shard has lost by removals.
    fn loss_at(&self, level: Level) -> u64 {
        let vanished = level.vanished.saturating_sub(self.sum.level.vanished);
        let removed = self.sum.keys() + self.tail.as_ref().map_or(0, Slice::keys);
        self.sum.level.keys.saturating_sub(level.keys + vanished).min(removed)
    }

    fn take_tail(&mut self) {
        self.tail.take().into_iter().for_each(|tail| self.sum.append(tail));
        (self.keys, self.pops) = (self.loss.max(self.sum.removal.keys), self.level.pops);
    }

    /// Returns `false` if half of the lost keys are back.
    fn look(&mut self, level: Level) -> bool {
        let loss = self.loss_at(level);
        self.level = level;
        if loss > self.loss {
            self.loss = loss;
            self.take_tail();
        }
        if loss >= self.advanced.0 + (loss / STEP_PART).clamp(STEP_KEYS_MIN, STEP_KEYS_MAX) {
            self.pause_ms = self.pause_ms.max(ms_between(self.advanced.1, level.now));
            self.advanced = (loss, level.now);
        }
        2 * loss > self.loss
    }

    fn is_quiet(&self, now: UnixMs) -> bool {
        let quiet_ms = match self.is_flush {
            true if self.sum.removal.command == "FLUSHDB" => FLUSH_QUIET_MS,
            true => 0,
            false => (2 * self.pause_ms).clamp(QUIET_MS, PAUSE_MS_MAX),
        };
        ms_between(self.advanced.1, now) >= quiet_ms
    }

    fn is_over(&self, now: UnixMs) -> bool {
        match (self.is_flush, self.advanced.0) {
            (true, _) => self.is_quiet(now),
            (false, 0) => ms_between(self.advanced.1, now) >= START_MS_MAX,
            (false, loss) => {
                let paid_ms = PAUSE_MS_MAX + loss * 1000 / RATE_KEYS_MIN;
                ms_between(self.advanced.1, now) >= PAUSE_MS_MAX
                    || ms_between(self.sum.level.now, now) >= paid_ms
            }
        }
    }

    fn removal(&self) -> Removal {
        Removal { keys: self.keys, ..self.sum.removal.clone() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Runs {
    open: Option<Run>,
    /// The oldest first.
    mass: VecDeque<Run>,
    /// The largest recent runs that were neither mass removals nor waves.
    minor: Vec<Run>,
    /// Where the slices of the last moment began, each with the shard at that time.
    starts: VecDeque<(Position, Level)>,
    /// The largest recent loss after which the shard was filled again.
    wave: (u64, UnixMs),
    scanned_at: Option<UnixMs>,
}

impl Runs {
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub(super) fn is_advancing(&self) -> bool {
        self.open.as_ref().is_some_and(|run| run.advanced.0 > 0)
    }

    /// A client has listed keys.
    pub(super) fn note_scan(&mut self, now: UnixMs) {
        self.scanned_at = Some(now);
    }

    /// `slice`: the removals since the last call. `level`: the shard after them.
    pub(super) fn advance(&mut self, slice: Option<Slice>, level: Level) {
        if let Some(slice) = slice {
            self.look(slice.level);
            if self.open.as_ref().is_some_and(|run| run.is_flush) {
                self.end();
            }
            self.add(slice);
        }
        self.look(level);
    }

    /// One command is a mass removal by itself. The caller has advanced to the moment before that command.
    pub(super) fn note_mass(&mut self, slice: Slice, is_flush: bool, after: Level) {
        let goes_on = |run: &Run| {
            let (own, new) = (&run.sum.removal, &slice.removal);
            (&own.command, &own.user, run.is_flush) == (&new.command, &new.user, is_flush)
                // A flush after new keys is another mistake.
                && if is_flush { run.loss_at(slice.level) == run.loss } else { run.advanced.0 > 0 }
        };
        if !self.open.as_ref().is_some_and(goes_on) {
            self.end();
            self.starts.clear();
        }
        self.add(slice);
        if let Some(run) = &mut self.open {
            (run.is_mass, run.is_flush) = (true, is_flush);
            run.look(after);
            run.take_tail();
            run.advanced.1 = after.now;
        }
    }

    fn add(&mut self, mut slice: Slice) {
        let level = slice.level;
        // A start before the shard has grown would lack keys that this slice removes.
        let slack = (level.keys / 100).max(STEP_KEYS_MIN);
        self.starts.retain(|(_, start)| {
            ms_between(start.now, level.now) <= LEAD_MS && start.keys + slack >= level.keys
        });
        self.starts.push_back((slice.removal.before, level));
        match &mut self.open {
            Some(Run { tail: Some(tail), .. }) => tail.append(slice),
            Some(run) => run.tail = Some(slice),
            None => {
                (slice.removal.before, slice.removal.at_ms) =
                    (self.starts[0].0, self.starts[0].1.now);
                self.open = Some(Run::new(slice));
            }
        }
    }

    fn look(&mut self, level: Level) {
        let Some(mut run) = self.open.take() else { return };
        let lasts = run.look(level);
        run.is_listed |=
            self.scanned_at.is_some_and(|at| ms_between(at, run.sum.level.now) < MEMORY_MS);
        if !lasts && !run.is_mass {
            if run.loss >= self.wave_at(level.now) {
                self.wave = (run.loss, level.now);
            }
            return;
        }
        let is_long = ms_between(run.sum.level.now, level.now) >= LONG_MS;
        run.is_mass |= (is_long || run.is_quiet(level.now)) && self.is_large(&run);
        let is_over = !lasts || run.is_over(level.now);
        self.open = Some(run);
        if is_over {
            self.end();
        }
    }

    fn wave_at(&self, now: UnixMs) -> u64 {
        if ms_between(self.wave.1, now) < MEMORY_MS { self.wave.0 } else { 0 }
    }

    fn is_wave(&self, run: &Run) -> bool {
        run.loss <= 2 * self.wave_at(run.sum.level.now)
    }

    fn is_large(&self, run: &Run) -> bool {
        !self.is_wave(run) && run.loss.min(run.sum.keys() - run.job_keys()) >= run.mass_keys()
    }

    fn end(&mut self) {
        let Some(mut run) = self.open.take() else { return };
        run.is_mass |= self.is_large(&run);
        if run.is_mass {
            self.starts.clear();
            self.mass.drain(..(self.mass.len() + 1).saturating_sub(KEPT));
            self.mass.push_back(run);
        } else if !self.is_wave(&run) {
            self.minor.retain(|it| ms_between(it.advanced.1, run.level.now) < RECENT_MS);
            self.minor.insert(self.minor.partition_point(|it| it.keys > run.keys), run);
            self.minor.truncate(KEPT);
        }
    }

    /// Those of the last hour, the oldest first.
    pub(super) fn mass_removals(&self, now: UnixMs) -> Vec<Removal> {
        let all = self.mass.iter().chain(self.open.iter().filter(|run| run.is_mass));
        let kept_ms = |run: &Run| if run.may_be_jobs() { RECENT_MS / 2 } else { KEPT_MS };
        all.filter(|run| ms_between(run.advanced.1, now) < kept_ms(run)).map(Run::removal).collect()
    }

    /// All recent runs except waves.
    pub(super) fn recent(&self, now: UnixMs) -> Vec<RemovalRun> {
        let ended = self.mass.iter().chain(&self.minor).map(|run| (run, false));
        let open = self.open.iter().filter(|run| run.is_mass || !self.is_wave(run));
        let all = ended.chain(open.map(|run| (run, !run.is_quiet(now))));
        all.filter(|(run, _)| ms_between(run.advanced.1, now) < RECENT_MS)
            .map(|(run, is_active)| RemovalRun {
                removal: run.removal(),
                until_ms: run.advanced.1,
                is_active,
                may_be_jobs: run.may_be_jobs(),
                has_queue: run.may_be_jobs() && 2 * run.job_keys() > run.sum.keys() && !run.is_mass,
            })
            .collect()
    }

    pub(super) fn slices_mut(&mut self) -> impl Iterator<Item = &mut Slice> {
        let runs = self.mass.iter_mut().chain(&mut self.minor).chain(&mut self.open);
        runs.flat_map(|run| std::iter::once(&mut run.sum).chain(&mut run.tail))
    }
}

#[cfg(test)]
mod tests {
    use base::Epoch;

    use super::*;

    /// A shard with 10,000 keys. Its op is the number of the beat.
    struct Shard {
        runs: Runs,
        level: Level,
    }

    impl Shard {
        fn new() -> Shard {
            let level = Level { keys: 10_000, percent: 10, ..Level::default() };
            Shard { runs: Runs::default(), level }
        }

        fn slice(&self, command: &str, keys: u64, small_keys: u64) -> Slice {
            let removal = Removal {
                before: Position { epoch: Epoch(1), opid: self.level.now.0 / 100 },
                at_ms: self.level.now,
                command: command.to_owned(),
                user: "default".to_owned(),
                client: "127.0.0.1:1".to_owned(),
                keys,
                keys_before: self.level.keys,
            };
            Slice { removal, ticket: None, largest: keys.max(1), small_keys, level: self.level }
        }

        /// In each beat, single commands remove and add keys, and workers pop jobs.
        fn beats(&mut self, count: u64, [removed, added, pops]: [u64; 3]) {
            for _ in 0..count {
                let slice = (removed > 0).then(|| self.slice("DEL", 0, removed));
                self.level.keys = self.level.keys + added - removed;
                self.level.pops += pops;
                self.level.now = self.level.now.plus_ms(100);
                self.runs.advance(slice, self.level);
            }
        }

        fn at_once(&mut self, command: &str, keys: u64) {
            self.runs.advance(None, self.level);
            let slice = self.slice(command, keys, 0);
            self.level.keys -= keys;
            self.runs.note_mass(slice, command.starts_with("FLUSH"), self.level);
        }

        /// The op before each mass removal, and its keys.
        fn events(&mut self) -> Vec<(u64, u64)> {
            self.beats(200, [0; 3]);
            let all = self.runs.mass_removals(self.level.now);
            all.iter().map(|removal| (removal.before.opid, removal.keys)).collect()
        }
    }

    #[test]
    fn a_run_of_commands_is_one_removal_that_begins_before_the_first_command() {
        let mut shard = Shard::new();
        shard.beats(50, [0; 3]);
        for _ in 0..4 {
            shard.beats(10, [50, 0, 0]);
            shard.beats(40, [0; 3]);
        }
        shard.at_once("DEL", 4000);
        shard.at_once("DEL", 4000);
        assert_eq!(shard.events(), [(50, 10_000)]);
    }

    #[test]
    fn churn_is_no_removal_and_hides_no_mistake() {
        type Churn = fn(&mut Shard);
        let kinds: [Churn; 4] = [
            |it| it.beats(600, [500, 500, 0]),
            |it| {
                [[0, 600, 0], [600, 0, 0]].repeat(20).into_iter().for_each(|load| it.beats(3, load))
            },
            |it| it.beats(40, [100, 0, 50]),
            |it| it.beats(3000, [1, 0, 0]),
        ];
        let mut queue = Shard::new();
        kinds[2](&mut queue);
        // Later churn does not change what a run has been.
        queue.runs.advance(Some(queue.slice("DEL", 5000, 0)), queue.level);
        assert!(queue.runs.recent(queue.level.now)[0].has_queue, "other shards have its jobs too");
        for (number, churn) in kinds.into_iter().enumerate() {
            let mut shard = Shard::new();
            churn(&mut shard);
            assert_eq!(shard.events(), [], "churn {number}");
        }
        let mut shard = Shard::new();
        shard.beats(100, [500, 500, 0]);
        shard.beats(10, [900, 500, 0]);
        shard.beats(100, [500, 500, 0]);
        let [(before, _)] = shard.events()[..] else { panic!("not one event") };
        assert!((90..=100).contains(&before), "{before}");
    }

    #[test]
    fn a_slow_run_in_a_large_shard_keeps_its_first_command() {
        let mut shard = Shard::new();
        shard.level.keys = 1_000_000;
        shard.beats(12_000, [10, 0, 0]);
        assert_eq!(shard.runs.mass_removals(shard.level.now).len(), 1, "while it goes on");
        assert_eq!(shard.events(), [(0, 120_000)]);
    }

    #[test]
    fn pops_explain_nothing_after_a_listing_of_keys() {
        let mut shard = Shard::new();
        shard.runs.note_scan(shard.level.now);
        shard.beats(40, [100, 0, 50]);
        assert_eq!(shard.events(), [(0, 4000)]);
    }

    #[test]
    fn a_run_does_not_begin_before_the_keys_that_it_removes() {
        let mut shard = Shard::new();
        shard.beats(1, [1, 0, 0]);
        shard.beats(1, [0, 5000, 0]);
        shard.beats(10, [500, 0, 0]);
        assert_eq!(shard.events(), [(2, 5000)]);
    }

    #[test]
    fn flushes_are_one_removal_unless_keys_came_in_between() {
        let mut shard = Shard::new();
        shard.at_once("FLUSHDB", 10);
        shard.beats(1, [0; 3]);
        shard.at_once("FLUSHDB", 20);
        shard.beats(1, [0, 1, 0]);
        shard.at_once("FLUSHDB", 5);
        assert_eq!(shard.events(), [(0, 30), (2, 5)]);
    }

    #[test]
    fn the_newest_removals_of_the_last_hour_are_kept() {
        let mut shard = Shard::new();
        for _ in 0..10 {
            shard.at_once("FLUSHALL", 1);
            shard.beats(600, [0; 3]);
        }
        let ops = |now| {
            Vec::from_iter(
                shard.runs.mass_removals(UnixMs(now)).iter().map(|it| it.before.opid / 600),
            )
        };
        assert_eq!(ops(600_000), Vec::from_iter(2..10));
        assert_eq!(ops(8 * 60_000 + KEPT_MS), [9]);
    }
}
