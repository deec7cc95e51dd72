//! A running snapshot: the walk through the store feeds an encoder, whose pieces go to a drain.
//!
//! ```text
//!   Snapshot::step --> Store::walk --> Sink --.
//!   a command changes an unvisited key ------> Encoder --pieces--> Drain (file writer, memory)
//! ```
//!
//! The store owns the sink while the walk lasts, and commands write pre-images through it; so encoder and drain
//! are shared between sink and `Snapshot`. Both are used by the thread of the store only: the lock is never contended.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{Position, SlotSet, UnixMs};
use store::{Entry, Part, Progress, SnapshotRunning, SnapshotSink, Store, StrandId};
use wire::record::NewestStamps;

use super::encoder::Encoder;
use super::piece::Piece;
use crate::aux;

/// Where the pieces of a snapshot go.
pub trait Drain: Send {
    /// Takes a piece, or gives it back while too many wait.
    fn offer(&self, piece: Piece) -> Result<(), Piece>;

    /// Says that all pieces were offered; `false` when the drain is full and the caller must try again later.
    fn finish(&self) -> bool;
}

/// A drain that its owner shares with the snapshot.
impl<D: Drain + Sync> Drain for Arc<D> {
    fn offer(&self, piece: Piece) -> Result<(), Piece> {
        D::offer(self, piece)
    }

    fn finish(&self) -> bool {
        D::finish(self)
    }
}

/// What the head of the file says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotInfo<'s> {
    /// The newest op that the data contains.
    pub position: Position,
    /// The shard's time.
    pub now: UnixMs,
    /// The shard's time minus the system's, ms: the file has the system's.
    pub lead_ms: i64,
    /// Memory that the data uses, in bytes; 0: not known.
    pub memory_bytes: u64,
    /// The database that a replica must select before it reads the stream that follows, if the stream does not say so itself.
    pub stream_db: Option<u16>,
    /// Slots that the shard has at this position; `None`: all.
    pub slots: Option<&'s SlotSet>,
}

/// How far a snapshot is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStep {
    /// Keys are still being visited, and the next step can visit more; `keys` so far.
    Walking { keys: u64 },
    /// The drain must take pieces before there is anything to do.
    Draining { keys: u64 },
    /// The drain has everything, and was told so.
    Delivered { keys: u64 },
}

/// One snapshot of a store, from its beginning to the last piece.
pub struct Snapshot {
    encoder: Arc<Mutex<Encoder>>,
    /// The parts of the stamps that are still to be written.
    stamps: Option<Box<dyn Iterator<Item = Vec<u8>> + Send>>,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encoder = lock(&self.encoder);
        f.debug_struct("Snapshot").field("keys", &encoder.keys()).finish_non_exhaustive()
    }
}

impl Snapshot {
    /// Begins a snapshot of the data as it is now: later changes are not in it. `is_compressing`: the drain compresses
    /// strings, so pieces say where they are.
    pub fn begin(
        store: &mut Store,
        info: &SnapshotInfo<'_>,
        is_compressing: bool,
        drain: Box<dyn Drain>,
    ) -> Result<Snapshot, SnapshotRunning> {
        Snapshot::begin_of(SlotSet::all(), store, info, is_compressing, drain)
    }

    /// As [`begin`](Self::begin), with the keys of these slots only.
    pub fn begin_of(
        slots: SlotSet,
        store: &mut Store,
        info: &SnapshotInfo<'_>,
        is_compressing: bool,
        drain: Box<dyn Drain>,
    ) -> Result<Snapshot, SnapshotRunning> {
        let encoder = Arc::new(Mutex::new(Encoder::new(store, info, is_compressing, drain)));
        store.begin_snapshot_of(slots, Box::new(Sink(Arc::clone(&encoder))))?;
        Ok(Snapshot { encoder, stamps: None })
    }

    /// Adds a record of an unfinished transaction. Call this before the first step.
    pub fn add_transaction(&mut self, record: &[u8]) {
        lock(&self.encoder).add_field(aux::TRANSACTION, record);
    }

    /// Adds the newest stamps of the log. Call this before the first step.
    pub fn add_log_stamps(&mut self, NewestStamps { of_any, of_change }: NewestStamps) {
        let text = format!("{} {}", of_any.0, of_change.0);
        lock(&self.encoder).add_field(aux::LOG_STAMPS, text.as_bytes());
    }

    /// Adds the stamps of a global instance. Each of the first steps writes one part.
    pub fn add_stamps(&mut self, parts: impl Iterator<Item = Vec<u8>> + Send + 'static) {
        self.stamps = Some(Box::new(parts.fuse()));
    }

    /// Visits about `budget` keys or 64 KiB, unless the drain is full. Cheap when there is nothing to do.
    pub fn step(&mut self, store: &mut Store, budget: usize) -> SnapshotStep {
        if !lock(&self.encoder).drain() {
            return self.state();
        }
        if let Some(part) = self.stamps.as_mut().and_then(Iterator::next) {
            lock(&self.encoder).add_field(aux::STAMPS, &part);
        } else if lock(&self.encoder).begin_step() {
            match store.walk(budget) {
                Progress::Walking => {}
                Progress::Done(_) | Progress::Idle => lock(&self.encoder).close(),
            }
            lock(&self.encoder).drain();
        }
        self.state()
    }

    /// Gives up. The store still has to be walked to its end ([`Store::walk`]) before the next snapshot.
    pub fn abort(self, store: &mut Store) {
        if lock(&self.encoder).is_open() {
            store.abort_snapshot();
        }
    }

    fn state(&self) -> SnapshotStep {
        lock(&self.encoder).state()
    }
}

/// Released binaries are built with `panic = abort`, so a poisoned lock exists only in tests.
fn lock(encoder: &Mutex<Encoder>) -> MutexGuard<'_, Encoder> {
    encoder.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Sink(Arc<Mutex<Encoder>>);

impl SnapshotSink for Sink {
    fn entry(&mut self, db: u16, entry: &Entry) {
        lock(&self.0).entry(db, entry, false);
    }

    fn removed(&mut self, db: u16, entry: &Entry) {
        lock(&self.0).entry(db, entry, true);
    }

    fn open(&mut self, strand: StrandId, db: u16, entry: &Entry) {
        lock(&self.0).open(strand, db, entry);
    }

    fn part(&mut self, strand: StrandId, part: Part<'_>) {
        lock(&self.0).part(strand, &part);
    }

    fn close(&mut self, strand: StrandId) {
        lock(&self.0).close_strand(strand);
    }

    fn wants_pause(&self) -> bool {
        lock(&self.0).wants_pause()
    }
}
