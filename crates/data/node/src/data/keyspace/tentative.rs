//! Tentative writes: writes that can be undone. They change the data and enter the log like any other write.
//!
//! | kind | lasts | undone when |
//! |---|---|---|
//! | a step of a transaction over shards | until the transaction ends | the transaction aborts |
//! | a trial: a proxy's script at one shard | for the command | the script needs a key that is locked or in another shard |
//!
//! Invariants
//! - Only the steps of its holder change a locked key. The key neither expires nor is evicted.
//! - Messages and keyspace events are published only when the writes are final.

mod kept;

pub(super) use kept::MARK as HIDDEN_MARK;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;

use base::UnixMs;
use catalog::{Args, CommandSpec, Flag, Property};
use store::Outcome;
use transactions::message::{Id, Locks, decode, encode};
use transactions::{Record, Table, participant};
use wire::effect::Effect;
use wire::record::{Flags, Purpose};
use wire::stream::StreamId;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::Keyspace;
use super::notify::Notice;
use crate::basics::clock::monotonic_clock;

/// The most undo data, redo data and deferred messages of a trial, or of a transaction at one shard (bytes).
/// An abort is one atomic group of the log, whose size has a bound. [Kept values](kept) do not count.
const UNDO_BYTES_MAX: usize = 256 << 20;
/// Beyond that bound, an effect with at most this much undo data still runs (bytes). A command relies on finding the elements
/// that it has added.
const SMALL_UNDO_BYTES: usize = 4 << 10;
/// The most undo data of an increment or a PFADD in a global instance, besides copies of its key and field (bytes).
const MERGE_UNDO_BYTES: usize = 1 << 20;
/// The most effects of such a write.
const MERGE_EFFECTS: usize = 8;
/// The memory that a deferred event takes, roughly (bytes).
const EVENT_BYTES: usize = 256;

/// Something to publish when the writes are final.
#[derive(Debug)]
pub(crate) enum Deferred {
    Events(Vec<Notice>),
    Message { is_sharded: bool, channel: Box<[u8]>, text: Box<[u8]> },
}

/// The master's own state of a part or a trial.
#[derive(Debug, Default)]
struct Pending {
    /// Keys expire by this time in all steps, as in a transaction at one shard.
    began: UnixMs,
    deferred: Vec<Deferred>,
    /// Counts towards [`UNDO_BYTES_MAX`].
    bytes: usize,
    /// The keys that the undo data restores as a whole, each with its database. Their further changes need no inverse.
    covered: HashMap<Box<[u8]>, u16>,
    allowance: kept::Allowance,
}

/// The running step or trial.
#[derive(Debug, Default)]
pub(super) struct Recording {
    /// `None`: a trial.
    part: Option<Id>,
    pending: Pending,
    /// The time of the turn, which the records in the log carry.
    now: UnixMs,
    /// The inverse of each effect, and the offset at which each inverse starts.
    undo: Vec<u8>,
    starts: Vec<usize>,
    /// In a global instance: the writes that get their stamps at the commit.
    redo: Vec<u8>,
    /// The writes will be undone, so further effects do not matter.
    has_failed: bool,
    /// The keys that this step locks beyond its request, such as the hidden names of the values that it has kept.
    locked: Vec<Vec<u8>>,
    truncations: usize,
    /// The step changes the grouping, which must not move a hidden key.
    is_regrouping: bool,
    /// [`Keyspace::open_bytes`] before the first record.
    log_start: usize,
}

impl Recording {
    /// Appends an effect to the newest inverse.
    fn push(&mut self, db: u16, effect: &Effect<'_>, scratch: &mut Vec<u8>) {
        scratch.clear();
        effect.encode(scratch);
        put_u64(&mut self.undo, u64::from(db));
        put_bytes(&mut self.undo, scratch);
    }

    /// The undo data, in the order in which it is applied.
    fn undo(&self) -> Vec<u8> {
        let (mut undo, mut end) = (Vec::with_capacity(self.undo.len()), self.undo.len());
        for start in self.starts.iter().rev() {
            undo.extend_from_slice(&self.undo[*start..mem::replace(&mut end, *start)]);
        }
        undo
    }
}

#[derive(Debug, Default)]
pub(crate) struct Transactions {
    pub(crate) table: Table,
    /// `cross-slot-transactions atomic`
    pub(crate) is_atomic: bool,
    pending: BTreeMap<Id, Pending>,
    /// The hidden names of all kept values. A replica has these names too.
    kept: BTreeSet<Vec<u8>>,
    /// Messages and events of writes that have become final.
    pub(crate) outbox: Vec<Deferred>,
    /// Keys, with their databases, for which blocked clients were not served because of a lock.
    pub(crate) postponed: BTreeSet<(u16, Box<[u8]>)>,
}

/// Adds the locks that a command must wait for. KEYS and SCAN wait only inside a script or a transaction (`is_inside`).
pub(crate) fn add_locks(locks: &mut Locks, spec: &CommandSpec, args: &Args<'_>, is_inside: bool) {
    // If the arguments do not say where the keys are, the command itself fails.
    let _ = catalog::keys(spec, args, |at, _| _ = locks.keys.insert(args.key(at).to_vec()));
    locks.all |=
        spec.keys.is_empty() && (spec.has(Flag::Write) || is_inside && spec.has(Flag::Readonly));
    if spec.is(Property::KeyPatterns) {
        catalog::tagged_patterns(args, |_| locks.all = true);
    }
}

impl Keyspace {
    /// Whether a transaction has locked a key of the command.
    #[inline]
    pub(crate) fn is_locked(&self, spec: &CommandSpec, args: &Args<'_>) -> bool {
        self.transactions.table.has_parts() && {
            let mut locks = Locks::default();
            add_locks(&mut locks, spec, args, true);
            self.transactions.table.conflict(&locks, None).is_some()
        }
    }

    /// Whether a transaction other than the running one has locked the key.
    #[inline]
    pub(super) fn is_key_locked(&self, key: &[u8]) -> bool {
        self.transactions.table.holder(key).is_some_and(|id| Some(id) != self.running_part())
    }

    /// Adds a key to the locks of the running step. Returns `false` if another transaction has locked the key.
    pub(super) fn lock_in_step(&mut self, key: &[u8]) -> bool {
        if let (None, Some(recording)) = (self.transactions.table.holder(key), &mut self.recording)
        {
            recording.locked.push(key.to_vec());
        }
        !self.is_key_locked(key)
    }

    fn running_part(&self) -> Option<Id> {
        self.recording.as_ref()?.part
    }

    pub(crate) fn runs_step(&self) -> bool {
        self.running_part().is_some()
    }

    /// Begins a step of `part`, or a trial.
    pub(crate) fn begin_recording(&mut self, part: Option<Id>) {
        let known = part.and_then(|id| self.transactions.pending.remove(&id));
        let pending = known.unwrap_or_else(|| Pending { began: self.now, ..Pending::default() });
        let now = mem::replace(&mut self.now, pending.began);
        let log_start = self.open_bytes();
        self.recording =
            Some(Box::new(Recording { part, pending, now, log_start, ..Recording::default() }));
        // The outcome of a trial is known before its group ends.
        self.labels.purpose = if part.is_some() { Purpose::TENTATIVE } else { Purpose::WRITE };
    }

    /// Whether the running step has exceeded [`UNDO_BYTES_MAX`]. Its transaction must abort.
    pub(crate) fn is_step_too_large(&self) -> bool {
        self.recording.as_ref().is_some_and(|it| it.pending.bytes > UNDO_BYTES_MAX)
    }

    /// Ends a step, and returns its writes. Adds the hidden keys of the step to its locks.
    pub(crate) fn end_step(&mut self, id: Id, locks: &mut Locks) -> participant::Written {
        let recording = self.recording.take().expect("a step runs");
        let undo = recording.undo();
        (self.now, self.labels.purpose) = (recording.now, Purpose::WRITE);
        locks.keys.extend(recording.locked);
        self.transactions.pending.insert(id, recording.pending);
        let has_effects = self.open_bytes() > recording.log_start;
        participant::Written { undo, redo: recording.redo, has_effects }
    }

    /// Makes the running trial fail, if there is a trial.
    pub(crate) fn fail_trial(&mut self) {
        if let Some(recording) = &mut self.recording {
            recording.has_failed = true;
        }
    }

    pub(crate) fn has_trial_failed(&self) -> bool {
        self.recording.as_ref().is_some_and(|it| it.has_failed)
    }

    /// Ends a trial. Returns `false` if the trial has failed and was undone.
    pub(crate) fn end_trial(&mut self) -> bool {
        let Some(mut recording) = self.recording.take() else { return true };
        if let Some(log) = &mut self.log
            && (recording.has_failed || !recording.redo.is_empty())
        {
            log.set_purpose(recording.log_start, Purpose::INTERNAL);
        }
        if recording.has_failed {
            participant::Shard::undo(self, &recording.undo());
        } else {
            if !recording.redo.is_empty() {
                self.redo_with_stamps(&[recording.undo()], &recording.redo);
            }
            self.transactions.outbox.append(&mut recording.pending.deferred);
        }
        self.delete_kept(None);
        !recording.has_failed
    }

    /// Counts bytes towards the bound. A trial beyond the bound ends, and its script continues without undo data.
    fn count_recorded(&mut self, bytes: usize) {
        let Some(recording) = &mut self.recording else { return };
        recording.pending.bytes += bytes;
        if recording.pending.bytes > UNDO_BYTES_MAX
            && recording.part.is_none()
            && !recording.has_failed
        {
            self.end_trial();
        }
    }

    /// Whether messages and events must go to [`Keyspace::defer`].
    #[inline]
    pub(crate) fn is_tentative(&self) -> bool {
        self.recording.is_some()
    }

    pub(crate) fn defer(&mut self, deferred: Deferred) {
        let bytes = match &deferred {
            Deferred::Events(events) if events.is_empty() => return,
            Deferred::Events(events) => events.len() * EVENT_BYTES,
            Deferred::Message { channel, text, .. } => EVENT_BYTES + channel.len() + text.len(),
        };
        self.recording.as_mut().expect("the writes are tentative").pending.deferred.push(deferred);
        self.count_recorded(bytes);
    }

    /// The time for a record in the log.
    pub(super) fn log_time(&self) -> UnixMs {
        self.recording.as_ref().map_or(self.now, |recording| recording.now)
    }

    /// Records the inverse of an effect. Returns `false` if the effect must not be applied, because it could not be undone.
    #[cold]
    pub(super) fn record_undo(&mut self, db: u16, effect: &Effect<'_>) -> bool {
        if self.has_trial_failed() {
            return false;
        }
        if self.avoid_copy(db, effect) {
            return true;
        }
        let Some(recording) = self.recording.as_deref_mut() else { return false };
        let room = UNDO_BYTES_MAX.saturating_sub(recording.pending.bytes).max(SMALL_UNDO_BYTES);
        let (start, mut encoded, mut bytes) = (recording.undo.len(), Vec::new(), 0);
        store::undo(&self.store, db, effect, &mut |db, inverse| match inverse {
            _ if bytes > room => {}
            // A long string comes in one piece, and its copy would only delay the refusal.
            Effect::SetString { value, .. } if bytes + value.len() > room => bytes += value.len(),
            _ => {
                recording.push(db, &inverse, &mut encoded);
                bytes = recording.undo.len() - start;
            }
        });
        let is_applied = bytes <= room || recording.part.is_none();
        // A trial that reaches its bound ends before this effect.
        let ends_trial =
            recording.part.is_none() && recording.pending.bytes + bytes > UNDO_BYTES_MAX;
        match is_applied && !ends_trial {
            true => recording.starts.push(start),
            false => recording.undo.truncate(start),
        }
        recording.has_failed = !is_applied;
        self.count_recorded(bytes);
        is_applied
    }

    /// [`Keyspace::record_undo`] for a global instance.
    pub(super) fn record_shared(&mut self, db: u16, effect: &Effect<'_>, redo: &[u8]) -> bool {
        self.count_recorded(redo.len());
        let is_applied = !self.is_tentative() || self.record_undo(db, effect);
        if is_applied {
            self.record_redo(redo);
        }
        is_applied
    }

    /// Counts the redo data of a write that the merge applies. A trial ends here if it might reach its bound during that write.
    pub(super) fn has_room_to_merge(&mut self, redo: &[u8]) -> bool {
        let needed = MERGE_UNDO_BYTES + MERGE_EFFECTS * redo.len();
        let fits =
            self.recording.as_ref().is_some_and(|it| it.pending.bytes + needed <= UNDO_BYTES_MAX);
        self.count_recorded(if fits { redo.len() } else { needed });
        fits && !self.has_trial_failed()
    }

    pub(super) fn record_redo(&mut self, redo: &[u8]) {
        if let Some(recording) = &mut self.recording {
            recording.redo.extend_from_slice(redo);
        }
    }

    /// Applies effects whose inverse is recorded already.
    pub(super) fn without_recording(
        &mut self,
        apply: impl FnOnce(&mut Keyspace) -> Outcome,
    ) -> Outcome {
        let Some(recording) = self.recording.take_if(|it| !it.has_failed) else {
            return Outcome(0);
        };
        let began = mem::replace(&mut self.now, recording.now);
        let outcome = apply(self);
        (self.now, self.recording) = (began, Some(recording));
        outcome
    }

    /// Sends these values to Redis replicas. An insertion into a stream is translated as a RESTORE of its key.
    fn send_whole(&mut self, streams: BTreeSet<(u16, &[u8])>) {
        for (db, key) in streams {
            let (effect, times) =
                (Effect::StreamInsert { key, id: StreamId::MIN, pairs: Vec::new() }, self.times());
            self.stream.note(db, &effect, Outcome(0), Flags::NONE, (&self.store, times));
        }
    }

    #[cold]
    pub(super) fn replay_transaction(&mut self, bytes: &[u8]) {
        match decode(bytes) {
            Some(record) => {
                self.transactions.replay_kept(&record);
                self.transactions.table.apply(record, monotonic_clock());
            }
            None => tracing::error!("the record of a transaction cannot be read"),
        }
    }

    /// Whether the store has writes that may be undone, or values that are kept for that purpose.
    pub(crate) fn has_tentative_data(&self) -> bool {
        self.transactions.table.has_uncommitted() || !self.transactions.kept.is_empty()
    }

    /// The records that an image needs.
    pub(crate) fn transaction_records(&self) -> Vec<Vec<u8>> {
        self.transactions.table.records().map(|record| encode(&record)).collect()
    }

    /// Replaces all transactions by these records.
    pub(crate) fn read_transactions(&mut self, records: &[Vec<u8>]) {
        self.transactions.pending.clear();
        self.transactions.kept.clear();
        self.transactions.table = Table::of(std::iter::empty(), monotonic_clock());
        for record in records {
            self.replay_transaction(record);
        }
    }
}

impl participant::Shard for Keyspace {
    fn table(&mut self) -> &mut Table {
        &mut self.transactions.table
    }

    fn log(&mut self, record: &Record) {
        self.mark(&Effect::Transaction { bytes: &encode(record) });
    }

    fn undo(&mut self, mut undo: &[u8]) {
        let notices = mem::take(&mut self.notices);
        // No command of Redis takes an entry of a stream back, so Redis replicas get such a stream as a whole, once.
        let mut streams = BTreeSet::new();
        while let (Some(db), Some(bytes)) = (take_u64(&mut undo), take_bytes(&mut undo)) {
            let effect = Effect::decode(bytes).expect("undo data consists of effects");
            let db = db as u16;
            match effect {
                _ if !self.stream.is_open() => {}
                Effect::StreamInsert { key, .. } | Effect::StreamDelete { key, .. } => {
                    _ = streams.insert((db, key))
                }
                Effect::Delete { key } => _ = streams.remove(&(db, key)),
                Effect::Rename { .. } | Effect::Move { .. } | Effect::SwapDb { .. } => {
                    self.send_whole(mem::take(&mut streams))
                }
                _ => {}
            }
            let is_muted = |key| streams.contains(&(db, key)) || self.is_kept(key);
            let is_muted = effect.only_key().is_some_and(is_muted);
            self.stream.mute(is_muted);
            self.with_purpose(Purpose::UNDO, |keys| keys.apply_inverse(db, &effect));
            self.stream.mute(false);
        }
        self.send_whole(streams);
        self.notices = notices;
    }

    fn share(&mut self, undo: &[Vec<u8>], redo: &[u8]) {
        self.redo_with_stamps(undo, redo);
    }

    fn ended(&mut self, id: Id, is_committed: bool) {
        self.delete_kept(Some(id));
        if let Some(pending) = self.transactions.pending.remove(&id).filter(|_| is_committed) {
            self.transactions.outbox.extend(pending.deferred);
        }
    }
}
