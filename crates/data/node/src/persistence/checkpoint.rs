//! Checkpoints on order: one walk of the keyspace serves everyone who waits for it.
//!
//! ```text
//!   BGSAVE, save points -----Saving-----.
//!   replicas' senders --want--> CheckpointRequests --poll (executor)--> Snapshot --chunks--> file
//!          ^                                                                                  |
//!          `------------- end of the round <--- manifest <--- install (a thread) <------------'
//! ```
//!
//! Invariants
//! - At most one round at a time; who comes while it runs gets its result, never a part.
//! - The executor only walks: the file is written, fsynced and installed by other threads.
//! - The walk takes the executor for a slice at a time, and no more than a quarter of it while requests
//!   keep coming ([`Pacer`]).
//! - Only SAVE, BGSAVE, the `save` lines and the end of a lone node renew `dump.rdb`: that may copy all of the data.

mod orders;
mod space;
mod spacing;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use base::{Awake, Position, SlotSet, Tick, UnixMs};
use binlog::{Log, Room};
use image::{FileWriter, Snapshot, SnapshotInfo, SnapshotStep};
use net::Wake;
use orders::{ImageOrder, ImageStream};
use replication::image_pipe::{ImageSource, OrderedImage, pipe};
use space::{Estimate, Throttle};
use spacing::{LogBounds, Spacing};
use store::Progress;
use wire::resp::reply::ErrorReply;

use super::export::Export;
use super::lower_priority;
use super::requests::CheckpointRequests;
use crate::basics::clock::{Times, awake_clock, wall_clock};
use crate::basics::config::SavePoint;
use crate::basics::pacer::{Others, Pacer};
use crate::clients::client::Session;
use crate::clients::frontend::{Frontend, Request};
use crate::context::environment::Environment;
use crate::context::status::CheckpointFacts;
use crate::data::keyspace::Keyspace;
use crate::policies::eviction::data_bytes;

/// Keys visited between two looks at the clock.
const KEYS_PER_STEP: usize = 32;

/// Between two looks at what asks for a checkpoint by itself.
const LOOK_EVERY_MS: u64 = 1000;
/// The next look comes earlier when the log has grown by this much.
const LOOK_EVERY_BYTES: u64 = 4 << 20;

/// After a checkpoint failed, none is begun unasked for so long (Redis: the same).
const RETRY_AFTER_MS: u64 = 5000;

/// After a client cancelled one, or `dump.rdb` could not be renewed, none is begun unasked for so long, unless the disk gets full.
const REST_MS: u64 = 60_000;

/// A walk with a delay (`rdb-key-save-delay`) looks at the setting again after this.
const DELAY_LOOK: Duration = Duration::from_millis(10);

/// Why a round ends that nobody waits for any more.
pub(crate) const USELESS: &str = "no replica waits for it any more";
/// Why a round ends that a client has cancelled.
pub(crate) const CANCELLED: &str = "Background saving cancelled";

/// Why a node without a disk makes no checkpoint.
pub(crate) const NO_DISK: &str = "this instance has no disk (`persistence none`)";

/// Why there is no checkpoint on a disk that gets full.
const NO_ROOM: &str = "the disk is nearly full, and has no room for a checkpoint";

/// Why a round ends that would take too much memory.
const TOO_SLOW: &str = "clients change or remove data faster than the disk takes it, and what waits takes too much memory";

/// A checkpoint may hold this part of `maxmemory` beyond it, or so much where that is little (bytes). Hosts are advised to
/// leave room for it (docs/guides/install.md).
const PART_HELD_MAX: u64 = 2;
const HELD_BYTES_MIN: u64 = 64 << 20;

/// Distinguishes the images of one process.
static NEXT_IMAGE: AtomicU64 = AtomicU64::new(0);

/// Pause between two looks at a walk that waits for the disk.
const DISK_PATIENCE: Duration = Duration::from_millis(2);

/// The state of checkpoints on demand. A command sets `Wanted`, and the [`Checkpointer`] does the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Saving {
    #[default]
    Idle,
    Wanted(SaveKind),
    Running(SaveKind),
}

/// The purpose of a checkpoint. All kinds are made the same way; only INFO distinguishes them, like RDB saves and AOF rewrites.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SaveKind {
    /// For SAVE, BGSAVE, a save point, or the full sync of a replica.
    Snapshot,
    /// For BGREWRITEAOF, or because the log has grown long. The log is trimmed after the checkpoint.
    Rewrite,
}

/// A walk under way.
#[derive(Debug)]
struct Running {
    snapshot: Snapshot,
    writer: Arc<FileWriter>,
    position: Position,
    /// `None`: the image goes through a pipe.
    image: Option<PathBuf>,
    /// The image is for one reader. Such a walk is no round, and makes no checkpoint.
    order: Option<ImageOrder>,
    /// `dump.rdb`, if it is to be renewed.
    export: Option<Export>,
    /// Nobody but replicas has asked for it.
    is_for_replicas: bool,
    /// The disk had room for the image at its beginning, so it goes on when the disk gets full.
    has_room: bool,
    /// The node ends when it is complete.
    is_last: bool,
    /// Keys of which the delay for each is already counted in `delayed_until`.
    keys_delayed: u64,
    delayed_until: Awake,
}

/// How urgent the next look at the walk is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Pace {
    /// Nothing is under way in this thread.
    #[default]
    Idle,
    Walking,
    /// Clients and replication come first, for so long.
    Resting(Duration),
    /// The disk must do its part first.
    Waiting,
}

/// Makes the checkpoints of a node: takes requests, walks the keyspace, and answers the clients that wait.
#[derive(Debug)]
pub(crate) struct Checkpointer {
    pub(crate) requests: Arc<CheckpointRequests>,
    pub(crate) saving: Saving,
    /// The checkpoint that a command has requested to follow the running one.
    pub(crate) save_next: Option<SaveKind>,
    /// BGSAVE CANCEL: the running checkpoint is abandoned at the next poll.
    pub(crate) save_cancelled: bool,
    /// The last op that the running checkpoint contains.
    pub(crate) round_op: Option<u64>,
    pub(crate) facts: CheckpointFacts,
    running: Option<Running>,
    /// The images that slot moves, feeds and streams wait for.
    orders: VecDeque<ImageOrder>,
    /// An order may pause transactions again from this moment on.
    next_pause: Tick,
    /// A walk that was given up goes on until its end; only then the next one may begin.
    is_draining: bool,
    pace: Pace,
    pacer: Pacer,
    /// The number of rounds whose end was recorded.
    told: u64,
    /// The latest round counts as a save: for `save` lines, LASTSAVE and INFO.
    is_save: bool,
    /// OpID of the newest checkpoint that does; `None` until the log is asked.
    saved: Option<u64>,
    /// OpID of the newest checkpoint; `None` until the log is asked.
    newest: Option<u64>,
    /// Its size (bytes).
    newest_bytes: u64,
    spacing: Spacing,
    /// While a round runs.
    throttle: Option<Throttle>,
    /// The last op of the newest round that began to free space. Another round at that op would free nothing.
    freed_at: Option<u64>,
    /// When it was last asked whether a checkpoint is due, and the bytes that the log had appended then.
    looked_at: (UnixMs, u64),
    /// When a client has last cancelled one, or `dump.rdb` could not be renewed.
    rests_since: Option<UnixMs>,
}

impl Checkpointer {
    /// `wake` wakes the executor that polls the checkpointer.
    pub(crate) fn new(wake: Wake) -> Checkpointer {
        Checkpointer {
            requests: Arc::new(CheckpointRequests::new(wake)),
            saving: Saving::default(),
            save_next: None,
            save_cancelled: false,
            round_op: None,
            facts: CheckpointFacts { last_save_at: wall_clock(), ..CheckpointFacts::default() },
            running: None,
            orders: VecDeque::new(),
            next_pause: Tick(0),
            is_draining: false,
            pace: Pace::Idle,
            pacer: Pacer::default(),
            told: 0,
            is_save: false,
            saved: None,
            newest: None,
            newest_bytes: 0,
            spacing: Spacing::default(),
            throttle: None,
            freed_at: None,
            looked_at: (UnixMs(0), 0),
            rests_since: None,
        }
    }

    /// How long the executor may wait before it looks here again.
    pub(crate) fn patience(&self) -> Duration {
        match self.pace {
            Pace::Idle => Duration::MAX,
            Pace::Walking => Duration::ZERO,
            Pace::Resting(rest) => rest,
            Pace::Waiting => DISK_PATIENCE,
        }
    }

    /// Runs a slice of the walk. Also begins a requested checkpoint, and records the end of a checkpoint.
    pub(crate) fn poll(&mut self, env: &Environment, front: &mut Frontend, keys: &mut Keyspace) {
        self.pace = Pace::Idle;
        if std::mem::take(&mut self.save_cancelled) {
            self.give_up(keys, CANCELLED);
            self.rests_since = Some(env.now);
        }
        if keys.is_disk_scarce() && self.running.as_ref().is_some_and(|run| !run.has_room) {
            self.give_up(keys, NO_ROOM);
        }
        let order = self.running.as_ref().and_then(|run| run.order.as_ref());
        if order.is_some_and(|order| order.reply.is_withdrawn() || env.holds.is_departing) {
            self.give_up(keys, "its reader or the node ends");
        }
        if self.running.as_ref().is_some_and(|run| run.order.is_none()) && !keys.takes_checkpoints()
        {
            self.give_up(keys, NO_DISK);
        }
        let held = keys.store().bytes_kept_for_snapshot() as u64;
        let held_max = held_bytes_max(env.limits.maxmemory);
        if self.running.is_some() && held > held_max {
            self.give_up(keys, TOO_SLOW);
        }
        self.note_outcome(env, front, keys);
        if self.is_draining || self.running.is_some() {
            self.work(env, keys);
            if !self.is_draining && self.running.is_none() {
                rerun_debug_commands(front);
            }
        } else if held > held_max / 2 && !keys.scrub.is_walking() {
            // It is still being freed after an earlier walk. The next one would be given up for it.
            self.pace = Pace::Waiting;
        } else {
            self.take_order(env, front, keys);
        }
        if let (Some(throttle), Some(log)) = (&mut self.throttle, keys.log()) {
            if log.is_over_limit() {
                throttle.widen(log);
            }
            let progress = (self.facts.save_keys_done, self.facts.save_keys_total);
            log.limit(throttle.limit(progress, awake_clock()));
            if log.is_over_limit() && !std::mem::replace(&mut self.facts.slows_writes, true) {
                let free_bytes = log.spare_bytes();
                tracing::warn!(
                    free_bytes,
                    "the disk is short, so writers wait for the checkpoint. Free some space"
                );
            }
        }
    }

    fn estimate(&self, env: &Environment, front: &Frontend, keys: &Keyspace) -> Estimate {
        let since = keys.log().zip(self.newest).map(|(it, op)| it.log().bytes_behind(op));
        let (memory_bytes, has_failed) =
            (data_bytes(env, front, keys), self.facts.last_save_failed);
        Estimate::new(memory_bytes, self.newest_bytes, since.unwrap_or(u64::MAX), has_failed)
    }

    fn end_throttle(&mut self, keys: &Keyspace) {
        self.facts.slows_writes = false;
        if let (Some(_), Some(log)) = (self.throttle.take(), keys.log()) {
            log.limit(None);
        }
    }

    /// The slice of this turn, unless it is not the walk's turn.
    fn work(&mut self, env: &Environment, keys: &mut Keyspace) {
        let begin = awake_clock();
        let others = Others::of(&env.counters, keys.followed_op());
        if let Some(rest) = self.pacer.rest(begin, others) {
            self.pace = Pace::Resting(rest);
            return;
        }
        let until = self.pacer.slice_end(begin);
        if self.is_draining {
            self.pace = Pace::Walking;
            while self.is_draining && awake_clock() < until {
                let progress = keys.store_mut().walk(KEYS_PER_STEP);
                self.is_draining = matches!(progress, Progress::Walking);
            }
        } else {
            self.step(env, keys, until);
        }
        let end = awake_clock();
        self.pacer.walked(begin, end);
        let longest = &mut self.facts.longest_slice_us;
        *longest = (*longest).max(u64::try_from(end.since(begin).as_micros()).unwrap_or(u64::MAX));
    }

    /// The data is about to be replaced, or the log to be closed: what runs is worth nothing.
    pub(crate) fn abandon(&mut self, keys: &mut Keyspace) {
        (self.newest, self.saved, self.freed_at) = (None, None, None);
        self.end_throttle(keys);
        self.give_up(keys, "the node changes its data");
    }

    /// Ends the walk that is under way without a result.
    pub(crate) fn give_up(&mut self, keys: &mut Keyspace, why: &str) {
        if let Some(running) = self.running.take() {
            running.snapshot.abort(keys.store_mut());
            self.is_draining = true;
            match running.order {
                Some(order) => order.reply.answer(Err(why.to_owned())),
                None => self.requests.end_round(Err(why.to_owned())),
            }
        }
    }

    /// Whether a walk is under way that only replicas have asked for.
    pub(crate) fn serves_only_replicas(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.is_for_replicas)
    }

    /// The store is about to be another one: whatever walk is under way goes with the old one.
    pub(crate) fn replaced(&mut self, keys: &mut Keyspace) {
        self.abandon(keys);
        self.is_draining = false;
    }

    fn take_order(&mut self, env: &Environment, front: &Frontend, keys: &mut Keyspace) {
        self.collect_orders();
        if keys.scrub.is_walking() {
            // There is one walk at a time. What would only keep the log short can wait for it.
            if matches!(self.saving, Saving::Wanted(_))
                || self.requests.lock().is_wanted
                || !self.orders.is_empty()
            {
                keys.let_checkpoint_pass(env.holds.is_departing || keys.is_disk_scarce());
                if let Some((done, total)) = keys.scrub.progress() {
                    // A replica that waits must see that something moves.
                    self.requests.walked(done, total);
                }
            }
            return;
        }
        if self.saving == Saving::Idle
            && let Some(kind) = self.due(env, front, keys)
        {
            self.saving = Saving::Wanted(kind);
        }
        let is_for_replicas = !matches!(self.saving, Saving::Wanted(_));
        if let (Some(_), Saving::Wanted(kind)) = (keys.log(), self.saving) {
            self.requests.want_own();
            self.saving = Saving::Running(kind);
        }
        if !self.requests.begin_round(self.told) {
            return self.begin_ordered_image(env, front, keys);
        }
        let is_snapshot = self.saving == Saving::Running(SaveKind::Snapshot);
        if !matches!(self.saving, Saving::Running(_)) {
            self.saving = Saving::Running(SaveKind::Snapshot);
        }
        self.facts.save_started_at = Some(env.now);
        self.facts.save_keys_total = keys.store().len() as u64;
        self.facts.longest_slice_us = 0;
        let image_bytes = self.estimate(env, front, keys).bytes_max;
        match begin(env, keys, image_bytes, None) {
            Ok(mut running) => {
                let now = awake_clock();
                self.spacing.begin(now);
                self.throttle = keys.log().and_then(|log| Throttle::begin(log, image_bytes, now));
                running.is_for_replicas = is_for_replicas;
                let is_export_wanted = is_snapshot && !is_for_replicas;
                self.is_save = is_export_wanted || running.export.is_none();
                running.export = running.export.filter(|_| is_export_wanted);
                self.round_op = Some(running.position.opid);
                self.running = Some(running);
                self.pace = Pace::Walking;
            }
            Err(why) => self.requests.end_round(Err(why)),
        }
    }

    /// Whether `save`, the length of the log or the disk asks for a checkpoint.
    fn due(&mut self, env: &Environment, front: &Frontend, keys: &Keyspace) -> Option<SaveKind> {
        let settings = env.config.settings();
        let silent_ms = |since: UnixMs| env.now.0.saturating_sub(since.0);
        let appender = keys.log().filter(|_| !env.is_loading)?;
        if silent_ms(self.looked_at.0) < LOOK_EVERY_MS
            && appender.appended_bytes().abs_diff(self.looked_at.1) < LOOK_EVERY_BYTES
        {
            return None;
        }
        self.looked_at = (env.now, appender.appended_bytes());
        let log = Some(appender.log()).filter(Log::takes_checkpoints)?;
        let image = self.estimate(env, front, keys);
        log.expect_image(image.bytes_max);
        let facts = &mut self.facts;
        facts.log_bytes = log.bytes_on_disk();
        if facts.last_save_failed && silent_ms(facts.last_try_at) < RETRY_AFTER_MS {
            return None;
        }
        if log.needs_checkpoint() {
            return Some(SaveKind::Rewrite);
        }
        let bytes = log.bytes_behind(self.newest.unwrap_or(0));
        if (facts.last_save_failed || self.freed_at != Some(keys.newest_op()))
            && space::is_needed(appender, image, bytes, settings.disk_margin.reserve_bytes)
        {
            self.freed_at = Some(keys.newest_op());
            return Some(SaveKind::Rewrite);
        }
        if log.room() > Room::Ample {
            return None;
        }
        if self.rests_since.is_some_and(|at| silent_ms(at) < REST_MS) {
            return None;
        }
        let elapsed_seconds = silent_ms(facts.last_save_at) / 1000;
        let is_reached = |point: &SavePoint| {
            facts.changes_since_save >= point.changes.max(1) && elapsed_seconds >= point.seconds
        };
        let share = self.newest_bytes / 100 * u64::from(settings.auto_checkpoint_percentage);
        let bounds = LogBounds {
            wanted: settings.auto_checkpoint_bytes_min.max(share),
            retention: settings.retention.bytes_max,
            free: log.free_bytes().saturating_sub(log.budget().checkpoint_mark()),
        };
        let is_long = settings.auto_checkpoint_percentage > 0
            && bytes > 0
            && self.spacing.is_due(awake_clock(), bytes, &bounds);
        if settings.save_points.iter().any(is_reached) {
            return Some(SaveKind::Snapshot);
        }
        is_long.then_some(SaveKind::Rewrite)
    }

    /// Walks on until the time `until`, and looks whether the file is complete.
    fn step(&mut self, env: &Environment, keys: &mut Keyspace, until: Awake) {
        let Some(running) = &mut self.running else { return };
        let delay_us = env.config.settings().process.key_save_delay_us;
        let now = awake_clock();
        if delay_us > 0 && now < running.delayed_until {
            self.pace = Pace::Resting(running.delayed_until.since(now).min(DELAY_LOOK));
            return;
        }
        let step = loop {
            let budget = if delay_us > 0 { 1 } else { KEYS_PER_STEP };
            let step = running.snapshot.step(keys.store_mut(), budget);
            if let SnapshotStep::Walking { keys } = step
                && let Ok(delay_us) = u32::try_from(delay_us)
                && delay_us > 0
            {
                let more = u32::try_from(keys - running.keys_delayed).unwrap_or(u32::MAX);
                running.keys_delayed = keys;
                let delay = Duration::from_micros(u64::from(delay_us)) * more;
                running.delayed_until = running.delayed_until.max(now).plus(delay);
                break step;
            }
            if !matches!(step, SnapshotStep::Walking { .. }) || awake_clock() >= until {
                break step;
            }
        };
        let done;
        (self.pace, done) = match step {
            SnapshotStep::Walking { keys } => (Pace::Walking, keys),
            SnapshotStep::Draining { keys } | SnapshotStep::Delivered { keys, .. } => {
                (Pace::Waiting, keys)
            }
        };
        if running.order.is_none() {
            self.facts.save_keys_done = done;
        }
        self.requests.walked(done, self.facts.save_keys_total);
        match running.writer.outcome() {
            None => {}
            Some(Ok(_)) => {
                assert!(matches!(step, SnapshotStep::Delivered { .. }), "the file is complete");
                let mut done = self.running.take().expect("looked at above");
                self.pace = Pace::Idle;
                match (done.image.take(), &done.order) {
                    (Some(image), Some(order)) => order.deliver(image, done.position),
                    (Some(image), None) => self.install(keys, image, done),
                    (None, _) => {}
                }
            }
            Some(Err(error)) => {
                self.give_up(keys, &error.to_string());
                self.pace = Pace::Walking;
            }
        }
    }

    /// Lets a thread of its own name the file in the manifest, as that waits for the log.
    fn install(&self, keys: &Keyspace, image: PathBuf, done: Running) {
        let checkpoints = Arc::clone(&self.requests);
        checkpoints.lock().is_installing = true;
        let Some(log) = keys.log().map(binlog::Appender::log) else {
            return checkpoints.end_round(Err("the log was closed".to_owned()));
        };
        let spawned = thread::Builder::new().name("checkpoint".to_owned()).spawn(move || {
            let installed = log.install_checkpoint(&image, done.position);
            if installed.is_err() {
                // It may have got its final name already; then the log sees to it.
                let _ = log.disk().remove(&image);
            }
            if let (Ok(checkpoint), Some(export)) = (&installed, &done.export) {
                // The checkpoint counts already: whatever else wants core or disk comes before the copy.
                if !done.is_last {
                    lower_priority();
                }
                let has_room = || log.room() == Room::Ample;
                let replaced = export.replace(&log.directory().join(&checkpoint.file), &has_room);
                checkpoints.lock().unsaved = replaced
                    .err()
                    .map(|error| format!("{} cannot be written: {error}", export.file.display()));
            }
            checkpoints
                .end_round(installed.map(|_| done.position).map_err(|error| error.to_string()));
        });
        if let Err(error) = spawned {
            self.requests.end_round(Err(error.to_string()));
        }
    }

    /// Records a round that has ended, and how much the log has grown since.
    fn note_outcome(&mut self, env: &Environment, front: &mut Frontend, keys: &Keyspace) {
        let mut state = self.requests.lock();
        if state.rounds > self.told {
            self.told = state.rounds;
            let outcome = state.outcome.clone().expect("a round that ended has an outcome");
            let unsaved = state.unsaved.take();
            drop(state);
            self.end_throttle(keys);
            match &outcome {
                Ok(position) => {
                    tracing::info!(%position, "checkpoint");
                    self.newest = None;
                    self.spacing.complete(awake_clock());
                    if let Some(why) = &unsaved {
                        tracing::error!(why, "the checkpoint is in the log's directory only");
                        self.rests_since = Some(env.now);
                    } else if self.is_save {
                        self.saved = Some(position.opid);
                        self.facts.last_save_at = env.now;
                    }
                }
                Err(why) if why == USELESS || why == CANCELLED || !keys.takes_checkpoints() => {
                    return self.drop_save(front, why);
                }
                // Replicas without data go on asking.
                Err(why) if why == NO_ROOM && self.facts.last_save_failed => {}
                Err(why) => tracing::error!(why, "no checkpoint"),
            }
            let problem = outcome.as_ref().err().or(unsaved.as_ref());
            self.end_save(front, env.now, problem.map_or(Ok(()), |why| Err(why.as_str())));
        }
        if self.newest.is_none()
            && let Some(log) = keys.log().map(binlog::Appender::log)
        {
            let newest = log.manifest().checkpoints.pop();
            self.newest_bytes = newest.as_ref().map_or(0, |checkpoint| checkpoint.bytes);
            self.newest = Some(newest.map_or(0, |checkpoint| checkpoint.position.opid));
            self.saved = self.saved.or(self.newest);
        }
        let saved = self.saved.unwrap_or(0);
        self.facts.changes_since_save = keys.newest_op().saturating_sub(saved);
    }

    /// Records that a checkpoint is complete or has failed, and answers the clients that wait for the checkpoint.
    fn end_save(&mut self, front: &mut Frontend, now: UnixMs, outcome: Result<(), &str>) {
        let kind = match self.saving {
            Saving::Wanted(kind) | Saving::Running(kind) => kind,
            Saving::Idle => SaveKind::Snapshot,
        };
        self.saving = self.save_next.take().map_or(Saving::Idle, Saving::Wanted);
        self.round_op = None;
        let facts = &mut self.facts;
        facts.last_try_at = now;
        (facts.save_keys_done, facts.save_keys_total) = (0, 0);
        let started_at = facts.save_started_at.take().unwrap_or(now);
        facts.last_save_failed = outcome.is_err();
        if outcome.is_ok() {
            let seconds = now.0.saturating_sub(started_at.0) / 1000;
            match kind {
                SaveKind::Snapshot => {
                    facts.last_save_seconds = Some(seconds);
                    facts.saves += 1;
                }
                SaveKind::Rewrite => {
                    facts.last_rewrite_seconds = Some(seconds);
                    facts.rewrites += 1;
                }
            }
        }
        answer_savers(front, kind, outcome.err());
    }

    /// Records that a checkpoint was abandoned because nobody needs it: neither a success nor a failure.
    fn drop_save(&mut self, front: &mut Frontend, why: &str) {
        answer_savers(front, SaveKind::Snapshot, Some(why));
        self.saving = self.save_next.take().map_or(Saving::Idle, Saving::Wanted);
        self.round_op = None;
        let facts = &mut self.facts;
        facts.save_started_at = None;
        (facts.save_keys_done, facts.save_keys_total) = (0, 0);
    }

    /// BGSAVE CANCEL: drops the snapshot that was to be made next.
    pub(crate) fn cancel_next(&mut self, front: &mut Frontend) {
        if self.save_next == Some(SaveKind::Snapshot) {
            self.save_next = None;
        } else {
            self.saving = Saving::Idle;
        }
        answer_savers(front, SaveKind::Snapshot, Some(CANCELLED));
    }
}

/// Answers SAVE, and reruns DEBUG commands that waited for the end of a checkpoint.
fn answer_savers(front: &mut Frontend, kind: SaveKind, problem: Option<&str>) {
    let error = problem.map(|reason| ErrorReply::from(format!("ERR {reason}")));
    for session in front.clients.iter() {
        let token = session.token;
        if kind == SaveKind::Snapshot && is_blocked_in(session, "save") {
            front.requests.push(Request::Unblock { token, error: error.clone() });
        }
    }
    rerun_debug_commands(front);
}

/// DEBUG RELOAD waits for the end of any walk, also the walk for a move.
fn rerun_debug_commands(front: &mut Frontend) {
    let waiting = front.clients.iter().filter(|session| is_blocked_in(session, "debug"));
    front.requests.extend(waiting.map(|session| Request::Rerun(session.token)));
}

fn is_blocked_in(session: &Session, command: &str) -> bool {
    session.blocked.as_ref().is_some_and(|parked| parked.command.spec.name == command)
}

/// What a checkpoint may hold in memory until it is written (bytes). Without `maxmemory` only the size of the data bounds it.
fn held_bytes_max(maxmemory: u64) -> u64 {
    if maxmemory == 0 { u64::MAX } else { (maxmemory / PART_HELD_MAX).max(HELD_BYTES_MIN) }
}

/// Begins a checkpoint, or an ordered image.
fn begin(
    env: &Environment,
    keys: &mut Keyspace,
    image_bytes: u64,
    order: Option<ImageOrder>,
) -> Result<Running, String> {
    let appender = keys.log().ok_or("the node keeps no log")?;
    let (position, log) = (appender.position(), appender.log());
    let moved = order.as_ref().and_then(|order| order.slots.clone());
    let streamed = order.as_ref().filter(|_| moved.is_none() || !log.takes_checkpoints());
    if order.is_none() && !log.takes_checkpoints() {
        return Err(NO_DISK.to_owned());
    }
    let is_ample = log.room() == Room::Ample;
    // The image for a move frees no space, so it must leave as much as it takes.
    let has_room = match order {
        None => log.budget().fits(image_bytes, appender.spare_bytes()),
        Some(_) => streamed.is_some() || !is_ample && image_bytes <= log.free_bytes() / 2,
    };
    // An ample disk gets an attempt anyway: the image may be much smaller than the data.
    if !is_ample && !has_room {
        return Err(NO_ROOM.to_owned());
    }
    // A name of its own: the thread of one that was given up may not have noticed yet.
    let number = NEXT_IMAGE.fetch_add(1, Ordering::Relaxed);
    let image = log.directory().join(format!("snapshot-{number}.tmp"));
    // The image for a move is read once and removed, so compression pays only where the disk is small.
    let is_plain = moved.is_some() && (streamed.is_some() || image_bytes <= log.free_bytes() / 8);
    let is_compressing = env.config.settings().rdb_compression && !is_plain;
    let graveyard = keys.store().graveyard();
    // Whoever ends the node waits for this one, and writes are held meanwhile.
    let is_last = env.holds.is_departing;
    let on_start: fn() = if is_last { || {} } else { lower_priority };
    let writer = match streamed {
        None => FileWriter::create(&image, log.disk(), is_compressing, graveyard, on_start),
        Some(order) => {
            let (writer, reader) = pipe();
            let source = ImageSource::Pipe(reader);
            order.reply.answer(Ok(OrderedImage {
                source,
                position,
                stamp: order.stamp,
                bytes: image_bytes,
            }));
            FileWriter::stream(ImageStream(writer), is_compressing, graveyard, on_start)
        }
    };
    let image = streamed.is_none().then_some(image);
    let writer = Arc::new(writer.map_err(|error| error.to_string())?);
    let stream_db = keys.stream().relayed_db();
    let memory_bytes = store::memory::used_bytes();
    let Times { now, lead_ms } = env.clock.times();
    let marked = keys.marked_slots().cloned();
    let slots = marked.as_ref();
    let info = SnapshotInfo { position, now, lead_ms, memory_bytes, stream_db, slots };
    let drain = Box::new(Arc::clone(&writer));
    let walked = moved.clone().unwrap_or_else(SlotSet::all);
    let begun = Snapshot::begin_of(walked, keys.store_mut(), &info, is_compressing, drain);
    let mut snapshot = begun.map_err(|_| "another snapshot is being written")?;
    if moved.is_none() {
        snapshot.add_log_stamps(keys.newest_stamps());
        for record in keys.transaction_records() {
            snapshot.add_transaction(&record);
        }
        if let Some(global) = keys.global() {
            snapshot.add_stamps(global.save());
        }
    }
    if order.is_none() {
        keys.stream_mut().mark(position.opid);
    }
    let export = Export::of(env.config.settings(), log.directory());
    Ok(Running {
        snapshot,
        writer,
        position,
        image,
        order,
        export,
        is_for_replicas: false,
        has_room,
        is_last,
        keys_delayed: 0,
        delayed_until: awake_clock(),
    })
}

#[cfg(test)]
mod tests;
