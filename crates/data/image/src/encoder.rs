//! Turns keys into pieces, in the thread of the store: it only copies, and leaves compression, checksum and files to the
//! thread that writes.
//!
//! ```text
//!   store::snapshot
//!     entry --------------> trunk: Writer --- 64 KiB ---> Piece of the trunk ----.
//!     open, part*, close --> Strand: Writer --- 64 KiB ---> Pieces of the strand ---+--> Drain
//!     a long list, a stream --> head, and its nodes, shared ---> Piece of the trunk ---'
//! ```
//!
//! A strand usually buffers little. When many are open and buffer too much together, those with at least some KiB send it
//! to the drain; smaller pieces would cost more than they free.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use base::{RedisVersion, Slot, Times, UnixMs};
use store::{Access, Entry, Graveyard, Held, Part, SnapshotMemory, Store, StrandId, Value};
use wire::listpack::TextBuffer;
use wire::rdb::save::{FieldDeadlines, Head, Usage, Writer};

use super::piece::{Content, Piece, PiecePlace, Section};
use super::snapshot::{Drain, SnapshotInfo, SnapshotStep};
use super::{aux, encode};

/// Size of a piece. A step also ends after this many bytes: values may be large, and the caller looks at the clock only
/// between two steps.
const PIECE_BYTES: usize = 64 << 10;
/// Bytes that all open strands may buffer together. At this limit the strands with at least `STRAND_BYTES_MIN` send what
/// they have; if that frees less than half, all do.
const STRANDS_BYTES_MAX: usize = 16 << 20;
const STRAND_BYTES_MIN: usize = 4 << 10;
/// Lists and streams with more nodes than this (some 64 KiB) are shared with the drain instead of copied.
const NODES_COPIED_MAX: usize = 8;
/// Elements by which the memory of a removed value is judged, as eviction does.
const ELEMENTS_SAMPLED: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    /// Keys may still come.
    Open,
    /// All pieces are made.
    Closed,
    /// The drain knows that it has everything.
    Told,
}

pub(super) struct Encoder {
    trunk: Writer,
    selected: Option<u16>,
    strands: BTreeMap<StrandId, Strand>,
    /// Bytes that all strands buffer.
    strands_bytes: usize,
    /// Counts them as memory of the snapshot.
    buffered: Held,
    is_compressing: bool,
    /// Keys and expiries of each database at the beginning, until they were written.
    sizes: Vec<Option<(u64, u64)>>,
    waiting: Waiting,
    drain: Box<dyn Drain>,
    end: End,
    keys: u64,
    /// Written since the latest step began.
    step_bytes: usize,
    /// What clocks meant when the image was fixed.
    access: Access,
    times: Times,
    /// Frees what is left when a snapshot is given up.
    graveyard: Graveyard,
}

/// Pieces that the drain has not taken yet.
struct Waiting {
    pieces: VecDeque<Piece>,
    memory: SnapshotMemory,
}

impl Waiting {
    fn push(&mut self, place: PiecePlace, content: Content) {
        self.push_removed(place, content, 0);
    }

    /// A piece that is about to be the only owner of nodes that take `left_bytes`.
    fn push_removed(&mut self, place: PiecePlace, content: Content, left_bytes: usize) {
        self.pieces.push_back(Piece::new(place, content, left_bytes, &self.memory));
    }
}

/// A large value that is being written.
struct Strand {
    body: Writer,
    /// Pieces of the body so far.
    number: u64,
    /// Bytes of the body, and of the deadlines, that were counted.
    counted: usize,
    /// Of a hash whose fields have some.
    deadlines: Option<Deadlines>,
}

struct Deadlines {
    told: FieldDeadlines,
    writer: Writer,
    number: u64,
}

impl Encoder {
    pub(super) fn new(
        store: &Store,
        info: &SnapshotInfo<'_>,
        is_compressing: bool,
        drain: Box<dyn Drain>,
    ) -> Encoder {
        let times = Times { now: info.now, lead_ms: info.lead_ms };
        let mut trunk = Writer::for_records(is_compressing);
        let mut number = |name: &str, value: u64| trunk.aux(name, value.to_string().as_bytes());
        number("redis-bits", 64);
        number(aux::CREATED, times.system_now().seconds());
        number("used-mem", info.memory_bytes);
        number(aux::OPID, info.position.opid);
        number(aux::EPOCH, info.position.epoch.0);
        if let Some(db) = info.stream_db {
            number(aux::STREAM_DB, u64::from(db));
        }
        trunk.aux(aux::CLOCK_LEAD, info.lead_ms.to_string().as_bytes());
        if let Some(slots) = info.slots.filter(|slots| slots.len() < Slot::COUNT) {
            trunk.aux(aux::SLOTS, slots.to_string().as_bytes());
        }
        if !store.grouping().is_empty() {
            trunk.aux(aux::GROUPING, store.grouping().to_string().as_bytes());
        }
        trunk.aux("redis-ver", RedisVersion::BASELINE.to_string().as_bytes());
        for (_, code) in store.libraries().iter() {
            trunk.function(code);
        }
        for (db, name, index) in store.indexes() {
            trunk.aux(aux::INDEX, &crate::indexes::encode(db, name, &index.bytes));
        }
        let count = |count: usize| count as u64;
        let sizes = (0..store.databases())
            .map(|db| store.db(db))
            .map(|db| Some((count(db.len()), count(db.volatile_len()))))
            .collect();
        let mut encoder = Encoder {
            trunk,
            selected: None,
            strands: BTreeMap::new(),
            strands_bytes: 0,
            buffered: store.snapshot_memory().hold(0),
            is_compressing,
            sizes,
            waiting: Waiting { pieces: VecDeque::new(), memory: store.snapshot_memory().clone() },
            drain,
            end: End::Open,
            keys: 0,
            step_bytes: 0,
            access: Access { now: info.now, ..*store.access() },
            times,
            graveyard: store.graveyard().clone(),
        };
        // The head of the file comes before everything else.
        let head = encoder.trunk.take_records();
        encoder.push_trunk(Content::Records(head), 0);
        encoder
    }

    pub(super) fn add_field(&mut self, name: &str, value: &[u8]) {
        self.trunk.aux(name, value);
        let records = self.trunk.take_records();
        self.push_trunk(Content::Records(records), 0);
    }

    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    pub(super) fn is_open(&self) -> bool {
        self.end == End::Open
    }

    pub(super) fn state(&self) -> SnapshotStep {
        let keys = self.keys;
        match self.end {
            End::Open if self.waiting.pieces.is_empty() => SnapshotStep::Walking { keys },
            End::Open | End::Closed => SnapshotStep::Draining { keys },
            End::Told => SnapshotStep::Delivered { keys },
        }
    }

    /// How a key was used, if the eviction policy is LRU or LFU, as in Redis.
    fn usage(&self, clock: u32) -> Usage {
        match self.access {
            Access { is_lfu: true, .. } => Usage::Frequency(self.access.frequency_before(clock)),
            Access { is_lru: true, .. } => {
                Usage::Idle(u64::from(self.access.idle_seconds_before(clock)))
            }
            Access { .. } => Usage::Unknown,
        }
    }

    fn head<'e>(&self, entry: &'e Entry) -> Head<'e> {
        let expire = entry.expiry().map(|at| self.times.to_system(at));
        Head { key: entry.key(), expire, usage: self.usage(entry.clock()) }
    }

    /// Whether there are keys to visit.
    pub(super) fn begin_step(&mut self) -> bool {
        self.step_bytes = 0;
        self.end == End::Open
    }

    pub(super) fn wants_pause(&self) -> bool {
        !self.waiting.pieces.is_empty() || self.step_bytes >= PIECE_BYTES
    }

    /// Pre-images come from any database, so the file may return to one: its sizes are told once.
    /// `is_removed`: the store is about to let the value go.
    pub(super) fn entry(&mut self, db: u16, entry: &Entry, is_removed: bool) {
        assert!(self.end == End::Open, "no key comes after the end of the walk");
        if self.selected != Some(db) {
            self.selected = Some(db);
            self.trunk.select(db);
            if let Some((keys, expiries)) = self.sizes[usize::from(db)].take() {
                self.trunk.sizes(keys, expiries);
            }
        }
        let head = self.head(entry);
        self.keys += 1;
        let before = self.trunk.pending_bytes();
        let left_bytes = || if is_removed { entry.heap_bytes(ELEMENTS_SAMPLED) } else { 0 };
        match entry.value() {
            Value::List(list)
                if list.node_count() > NODES_COPIED_MAX
                    && let Some(nodes) = list.share() =>
            {
                self.trunk.begin_list(&head, nodes.len());
                self.step_bytes += PIECE_BYTES;
                let head = self.trunk.take_records();
                self.push_trunk(Content::List(head, nodes), left_bytes());
                return;
            }
            Value::Stream(stream) if stream.nodes().len() > NODES_COPIED_MAX => {
                encode::begin_stream(&mut self.trunk, &head, stream);
                self.step_bytes += PIECE_BYTES;
                let head = self.trunk.take_records();
                encode::put_after_nodes(&mut self.trunk, stream, self.times);
                let rest = self.trunk.take_records();
                let content = Content::Stream(Box::new((head, stream.share_nodes(), rest)));
                self.push_trunk(content, left_bytes());
                return;
            }
            Value::Typed(typed) if typed.is_large() => {
                self.trunk.begin_typed(&head);
                self.step_bytes += PIECE_BYTES;
                let head = self.trunk.take_records();
                self.push_trunk(Content::Typed(head, typed.clone()), left_bytes());
                return;
            }
            value => encode::put(&mut self.trunk, &head, value, self.times),
        }
        self.step_bytes += self.trunk.pending_bytes() - before;
        if self.trunk.pending_bytes() >= PIECE_BYTES {
            let records = self.trunk.take_records();
            self.push_trunk(Content::Records(records), 0);
        }
    }

    fn push_trunk(&mut self, content: Content, left_bytes: usize) {
        // What comes between this piece and the next may select another database.
        self.selected = None;
        self.waiting.push_removed(PiecePlace::Trunk, content, left_bytes);
        self.drain();
    }

    /// A large value begins.
    pub(super) fn open(&mut self, id: StrandId, db: u16, entry: &Entry) {
        let head = self.head(entry);
        let mut body = Writer::for_records(self.is_compressing);
        let value = entry.value();
        let has_deadlines = matches!(value, Value::Hash(hash) if hash.has_deadlines());
        let deadlines = has_deadlines.then(|| {
            let mut writer = Writer::for_records(self.is_compressing);
            writer.select(db);
            Deadlines { told: FieldDeadlines::default(), writer, number: 0 }
        });
        if deadlines.is_none() {
            body.select(db);
        }
        match value {
            Value::Hash(hash) => body.begin_hash(&head, hash.len()),
            Value::Set(set) => body.begin_set(&head, set.len()),
            Value::Zset(zset) => body.begin_zset(&head, zset.len()),
            Value::String(string) => body.begin_string(&head, string.len()),
            Value::List(_) | Value::Stream(_) | Value::Typed(_) => {
                unreachable!("their nodes are shared")
            }
        }
        let mut strand = Strand { body, number: 0, counted: 0, deadlines };
        if matches!(value, Value::String(_)) {
            // Its pieces have numbers of their own, from 1 on.
            strand.put_piece(id, 0, false, &mut self.waiting);
            self.drain();
        }
        self.strands.insert(id, strand);
        self.count(id);
    }

    /// A part of a large value.
    pub(super) fn part(&mut self, id: StrandId, part: &Part<'_>) {
        let strand = self.strands.get_mut(&id).expect("it was opened");
        match *part {
            Part::Field { field, value, deadline } => {
                strand.body.element(field);
                strand.body.element(value);
                if let (Some(deadlines), Some(at)) = (&mut strand.deadlines, deadline) {
                    let at = self.times.to_system(at);
                    deadlines.add(at, field.text(&mut TextBuffer::default()));
                }
            }
            Part::Member(member) => strand.body.element(member),
            Part::Scored { member, score } => {
                strand.body.element(member);
                strand.body.score(score);
            }
            Part::Piece { number, bytes } => {
                strand.body.raw(bytes);
                self.step_bytes += bytes.len();
                strand.put_piece(id, number + 1, false, &mut self.waiting);
                strand.number = strand.number.max(number + 2);
                self.drain();
                return;
            }
        }
        if strand.bytes() >= PIECE_BYTES {
            strand.put(id, &mut self.waiting);
            self.drain();
        }
        self.count(id);
        if self.strands_bytes >= STRANDS_BYTES_MAX {
            self.put_strands(STRAND_BYTES_MIN);
            if self.strands_bytes >= STRANDS_BYTES_MAX / 2 {
                self.put_strands(1);
            }
            self.drain();
        }
    }

    /// Sends what all strands with at least `bytes_min` bytes have buffered.
    fn put_strands(&mut self, bytes_min: usize) {
        for (id, strand) in &mut self.strands {
            if strand.counted >= bytes_min {
                strand.put(*id, &mut self.waiting);
                self.strands_bytes -= strand.counted;
                strand.counted = 0;
            }
        }
        self.buffered.resize(self.strands_bytes);
    }

    /// Updates the sums after a strand has changed.
    fn count(&mut self, id: StrandId) {
        let Some(strand) = self.strands.get_mut(&id) else { return };
        let bytes = strand.bytes();
        self.step_bytes += bytes.saturating_sub(strand.counted);
        self.strands_bytes = self.strands_bytes + bytes - strand.counted;
        strand.counted = bytes;
        self.buffered.resize(self.strands_bytes);
    }

    pub(super) fn close_strand(&mut self, id: StrandId) {
        let mut strand = self.strands.remove(&id).expect("it was opened");
        self.strands_bytes -= strand.counted;
        self.buffered.resize(self.strands_bytes);
        self.keys += 1;
        if let Some(deadlines) = &mut strand.deadlines {
            deadlines.put(id, &mut self.waiting);
        }
        strand.put_piece(id, strand.number, true, &mut self.waiting);
        self.drain();
    }

    pub(super) fn close(&mut self) {
        if self.end == End::Open {
            assert!(self.strands.is_empty(), "the walk ends behind the last strand");
            let records = self.trunk.take_records();
            self.push_trunk(Content::Records(records), 0);
            self.end = End::Closed;
        }
    }

    /// Passes pieces on; `true` when none is left.
    pub(super) fn drain(&mut self) -> bool {
        while let Some(piece) = self.waiting.pieces.pop_front() {
            if let Err(piece) = self.drain.offer(piece) {
                self.waiting.pieces.push_front(piece);
                return false;
            }
        }
        if self.end == End::Closed && self.drain.finish() {
            self.end = End::Told;
        }
        true
    }
}

/// Pieces that were not written may be large and may have no other owner, so the graveyard frees them.
impl Drop for Encoder {
    fn drop(&mut self) {
        let pieces = mem::take(&mut self.waiting.pieces);
        let strands = mem::take(&mut self.strands);
        if !pieces.is_empty() || !strands.is_empty() {
            self.graveyard.bury((pieces, strands), 0, self.strands_bytes);
        }
    }
}

impl Strand {
    /// Bytes that are buffered.
    fn bytes(&self) -> usize {
        let deadlines = self.deadlines.as_ref().map_or(0, |deadlines| deadlines.told.bytes());
        self.body.pending_bytes() + deadlines
    }

    /// Sends what is buffered.
    fn put(&mut self, id: StrandId, waiting: &mut Waiting) {
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.put(id, waiting);
        }
        if self.body.pending_bytes() > 0 {
            self.put_piece(id, self.number, false, waiting);
            self.number += 1;
        }
    }

    fn put_piece(&mut self, id: StrandId, number: u64, is_end: bool, waiting: &mut Waiting) {
        let is_only = self.deadlines.is_none();
        let place = PiecePlace::Strand { id, section: Section::Body, number, is_only, is_end };
        waiting.push(place, Content::Records(self.body.take_records()));
    }
}

impl Deadlines {
    fn add(&mut self, at: UnixMs, field: &[u8]) {
        self.told.add(at, field);
        if self.told.is_full() {
            self.writer.put_field_deadlines(&mut self.told);
        }
    }

    fn put(&mut self, id: StrandId, waiting: &mut Waiting) {
        self.writer.put_field_deadlines(&mut self.told);
        if self.writer.pending_bytes() > 0 {
            let (section, number) = (Section::Deadlines, self.number);
            self.number += 1;
            let (is_only, is_end) = (false, false);
            let place = PiecePlace::Strand { id, section, number, is_only, is_end };
            waiting.push(place, Content::Records(self.writer.take_records()));
        }
    }
}
