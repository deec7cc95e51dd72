//! Large values in an image: walked and kept exact part by part, so that none of them stops the executor.
//!
//! ```text
//!   hash, set, sorted set: elements in hash order                  string: pieces of 64 KiB
//!
//!   ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓░░░░░░░░░░█░░░░░░░█░░░░░░░░░░░░░░░░░         ▓▓▓▓▓▓▓▓▓░░░░░█░░░░░░
//!                     ^         ^
//!                     |         `-- a command is about to change what is at this position: it goes to the sink first, and
//!                     |             the position is noted as done ahead
//!                     `-- the walk: passes over positions that are done; what is new at such a position is not in the image
//! ```
//!
//! A strand is opened by the walk when it comes to a large value, or by the first change to one. At that moment the value
//! is as it was when the image began; so the sink learns its head (type, key, expiry, number of elements), and from then
//! on each element that was there reaches it exactly once:
//!
//! - by the walk, if its position is not done ahead;
//! - before the first change to anything at its position.
//!
//! The position of an element follows from its hash, and the table keeps its order while the strand is open. The
//! position of a piece of a string is its number, spread over as many bits. Order in a table means nothing, so elements
//! may come in any order. The positions that are done ahead stand in a table in their own order, so that the walk finds
//! them one beside the other. Lists and streams have no strands: their nodes
//! are shared with the sink instead ([`crate::List::share`]).
//!
//! Invariants
//! - An entry that has the mark [`Entry::is_in_strand`] may have a strand; one without it has none.
//! - A strand knows where its value is: under a key, in a table that was flushed, or apart, if the key was removed or
//!   overwritten. The value is buried when its strand is done.
//! - All changes of elements go through `Target::find` in [`crate::apply`], which calls [`Strands::before`].

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Range;

use base::UnixMs;
use hashbrown::HashMap;
use wire::listpack::Element;

use super::{Bounds, SnapshotSink};
use crate::dict::{Bytes, Entry, Fixed, Item, Pair, Scored, Table, hash_of, hash_of_number};
use crate::graveyard::Graveyard;
use crate::hash::Hash;
use crate::slots::Place;
use crate::value::{Body, StringRef, Value};

/// Which strand of the image.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StrandId(pub u32);

/// A part of a large value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Part<'a> {
    Field {
        field: Element<'a>,
        value: Element<'a>,
        deadline: Option<UnixMs>,
    },
    Member(Element<'a>),
    Scored {
        member: Element<'a>,
        score: f64,
    },
    /// Piece `number` of a string; all but the last are [`Bounds::piece_bytes`] long.
    Piece {
        number: u64,
        bytes: &'a [u8],
    },
}

/// Where the value of a strand is.
#[derive(Debug)]
pub(super) enum Home {
    /// Under this key of the database that is walked under this number. The walk computes the place once.
    Live { image: u16, place: OnceCell<Place>, key: Box<[u8]> },
    /// The same, in tables that were flushed.
    Detached { image: u16, place: OnceCell<Place>, key: Box<[u8]> },
    /// No longer under any key; it takes about so many bytes.
    Apart { body: Body<'static>, bytes: usize },
}

/// A large value that is being walked.
#[derive(Debug)]
pub(super) struct Strand {
    pub(super) home: Home,
    pub(super) course: Course,
}

/// How far the walk of a large value has come.
#[derive(Debug)]
pub(super) struct Course {
    /// Positions below it are done.
    cursor: u64,
    /// Positions done ahead of the cursor, 12 to 16 bytes each.
    ahead: Table<Position>,
    /// Bytes of the string when the strand was opened.
    length: usize,
}

#[derive(Debug)]
struct Position(u64);

impl Item for Position {
    type Key = u64;
    type Order = Fixed;

    fn hash(&self) -> u64 {
        hash_in_order(self.0)
    }

    fn is(&self, key: &u64) -> bool {
        self.0 == *key
    }
}

/// A hash that keeps positions in their order; its lowest byte is well mixed.
fn hash_in_order(position: u64) -> u64 {
    (position << 16) | (hash_of_number(position) & 0xff)
}

/// Bits of the number of a piece: 4 GiB have 65,536.
const PIECE_BITS: u32 = 16;

/// The position of a piece, among those of 48 bits.
fn position_of_piece(number: u64) -> u64 {
    number << (48 - PIECE_BITS)
}

fn number_of_piece(position: u64) -> u64 {
    position >> (48 - PIECE_BITS)
}

/// A large value as the walk sees it.
#[derive(Clone, Copy)]
pub(super) enum Large<'a> {
    Hash(&'a Hash, &'a Table<Pair>),
    Set(&'a Table<Bytes>),
    Zset(&'a Table<Scored>),
    String(&'a [u8]),
}

/// What a command is about to change in a value.
pub(crate) enum Change<'a> {
    /// Fields of a hash, members of a set.
    Elements(&'a [&'a [u8]]),
    /// Field, value, field, value, ...
    Pairs(&'a [&'a [u8]]),
    Deadlines(&'a [(UnixMs, &'a [u8])]),
    Scores(&'a [(f64, &'a [u8])]),
    Bytes(Range<usize>),
    /// What the value has stays as it is (more is appended), or it has no strand because of its type.
    Nothing,
}

impl<'a> Large<'a> {
    /// The value, if it is of a form that is walked in parts.
    pub(super) fn of(value: Value<'a>) -> Option<Large<'a>> {
        match value {
            Value::Hash(hash) => hash.table().map(|table| Large::Hash(hash, table)),
            Value::Set(set) => set.table().map(Large::Set),
            Value::Zset(zset) => zset.table().map(Large::Zset),
            Value::String(StringRef::Bytes { bytes, is_edited: true }) => {
                Some(Large::String(bytes))
            }
            Value::String(_) | Value::List(_) | Value::Stream(_) | Value::Typed(_) => None,
        }
    }

    /// Whether going to the sink at once would take long.
    pub(super) fn is_beyond(self, bounds: &Bounds) -> bool {
        let is_long = |count: usize, bytes: &mut dyn Iterator<Item = usize>| {
            count > bounds.elements || bytes.sum::<usize>() > bounds.bytes
        };
        match self {
            Large::Hash(_, table) => is_long(
                table.len(),
                &mut table.iter().map(|pair| pair.key().len() + pair.value().len()),
            ),
            Large::Set(table) => {
                is_long(table.len(), &mut table.iter().map(|member| member.as_slice().len()))
            }
            Large::Zset(table) => {
                is_long(table.len(), &mut table.iter().map(|item| item.member().len()))
            }
            Large::String(bytes) => bytes.len() > bounds.bytes,
        }
    }

    /// The position of an element, as a cursor of its table.
    fn position_of(self, key: &[u8]) -> u64 {
        let hash = hash_of(key);
        match self {
            Large::Hash(_, table) => table.cursor_of(hash),
            Large::Set(table) => table.cursor_of(hash),
            Large::Zset(table) => table.cursor_of(hash),
            Large::String(_) => unreachable!("a string has no elements"),
        }
    }

    /// Visits what is in one bucket from position `cursor` on; returns the next cursor, 0 at the end, and how much of
    /// a slice this was, in elements.
    fn scan(
        self,
        cursor: u64,
        course: &Course,
        bounds: &Bounds,
        mut visit: impl FnMut(Part<'_>),
    ) -> (u64, usize) {
        let mut passed = 1;
        let mut is_due = |key: &[u8]| {
            passed += 1;
            course.ahead.is_empty() || !course.is_ahead(self.position_of(key))
        };
        let next = match self {
            Large::Hash(hash, table) => table.scan(cursor, |pair| {
                if is_due(pair.key()) {
                    visit(field(hash, pair));
                }
            }),
            Large::Set(table) => table.scan(cursor, |member| {
                if is_due(member.as_slice()) {
                    visit(Part::Member(Element::Bytes(member.as_slice())));
                }
            }),
            Large::Zset(table) => table.scan(cursor, |item| {
                if is_due(item.member()) {
                    visit(scored(item));
                }
            }),
            Large::String(bytes) => {
                let number = number_of_piece(cursor);
                let piece = piece(&bytes[..course.length], number, bounds);
                if !course.is_ahead(cursor) {
                    visit(Part::Piece { number, bytes: piece });
                }
                passed += piece.len() / BYTES_PER_ELEMENT;
                let is_last = (number + 1) as usize * bounds.piece_bytes >= course.length;
                if is_last { 0 } else { position_of_piece(number + 1) }
            }
        };
        (next, passed)
    }

    /// Visits what is at exactly this position.
    fn at(self, position: u64, course: &Course, bounds: &Bounds, mut visit: impl FnMut(Part<'_>)) {
        match self {
            Large::Hash(hash, table) => {
                table.at_position(position).for_each(|pair| visit(field(hash, pair)));
            }
            Large::Set(table) => table
                .at_position(position)
                .for_each(|member| visit(Part::Member(Element::Bytes(member.as_slice())))),
            Large::Zset(table) => {
                table.at_position(position).for_each(|item| visit(scored(item)));
            }
            Large::String(bytes) => {
                let number = number_of_piece(position);
                let bytes = piece(&bytes[..course.length], number, bounds);
                visit(Part::Piece { number, bytes });
            }
        }
    }
}

/// Bytes of a string that cost the walk about as much as one element of a table.
const BYTES_PER_ELEMENT: usize = 1024;

fn field<'a>(hash: &'a Hash, pair: &'a Pair) -> Part<'a> {
    let deadline = hash.has_deadlines().then(|| hash.deadline(pair.key())).flatten();
    let (field, value) = (Element::Bytes(pair.key()), Element::Bytes(pair.value()));
    Part::Field { field, value, deadline }
}

fn scored(item: &Scored) -> Part<'_> {
    Part::Scored { member: Element::Bytes(item.member()), score: item.score() }
}

fn piece<'a>(bytes: &'a [u8], number: u64, bounds: &Bounds) -> &'a [u8] {
    let start = number as usize * bounds.piece_bytes;
    &bytes[start..bytes.len().min(start + bounds.piece_bytes)]
}

impl Course {
    fn is_ahead(&self, position: u64) -> bool {
        self.ahead.find(hash_in_order(position), &position).is_some()
    }

    /// Passes on what is at a position, unless that was done.
    fn pass(
        &mut self,
        id: StrandId,
        value: Large<'_>,
        position: u64,
        bounds: &Bounds,
        sink: &mut dyn SnapshotSink,
    ) {
        if position < self.cursor || self.is_ahead(position) {
            return;
        }
        value.at(position, self, bounds, |part| sink.part(id, part));
        self.ahead.insert_new(hash_in_order(position), Position(position));
    }

    /// Walks one bucket, or one piece, on. Returns how much of a slice that was, in elements; `None` when it was the last.
    pub(super) fn step(
        &mut self,
        id: StrandId,
        value: Large<'_>,
        bounds: &Bounds,
        sink: &mut dyn SnapshotSink,
    ) -> Option<usize> {
        let (next, passed) = value.scan(self.cursor, self, bounds, |part| sink.part(id, part));
        self.cursor = next;
        (next != 0).then_some(passed)
    }
}

/// Asked before each change to a large value.
type ByKey = HashMap<Box<[u8]>, StrandId, foldhash::fast::RandomState>;

/// All strands that are open.
#[derive(Debug, Default)]
pub(super) struct Strands {
    /// The one with the lowest number is the one that the walk is in.
    open: BTreeMap<StrandId, Strand>,
    /// Those whose value is under a key, by database and key.
    by_key: BTreeMap<u16, ByKey>,
    next: u32,
    /// Memory of the values that are apart.
    apart_bytes: usize,
}

/// Elements by which the memory of a value is judged, as eviction does.
const SAMPLES: usize = 5;

impl Strands {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Begins a strand for an entry of database `image`, as it was when the image began.
    pub(super) fn open(
        &mut self,
        image: u16,
        entry: &mut Entry,
        is_detached: bool,
        sink: &mut dyn SnapshotSink,
    ) {
        let id = StrandId(self.next);
        self.next += 1;
        sink.open(id, image, entry);
        let length = match entry.value() {
            Value::String(string) => string.len(),
            _ => 0,
        };
        let key: Box<[u8]> = entry.key().into();
        let place = OnceCell::new();
        let home = if is_detached {
            Home::Detached { image, place, key }
        } else {
            self.by_key.entry(image).or_default().insert(key.clone(), id);
            Home::Live { image, place, key }
        };
        entry.set_in_strand(true);
        self.open
            .insert(id, Strand { home, course: Course { cursor: 0, ahead: Table::new(), length } });
    }

    /// The strand that the walk is in.
    pub(super) fn first(&mut self) -> Option<(StrandId, &mut Strand)> {
        self.open.iter_mut().next().map(|(id, strand)| (*id, strand))
    }

    /// Memory of values that are under no key any more (bytes), about.
    pub(super) fn apart_bytes(&self) -> usize {
        self.apart_bytes
    }

    /// Ends a strand. What it noted is freed elsewhere if that takes long.
    pub(super) fn close(&mut self, id: StrandId, graveyard: &Graveyard) -> Option<Home> {
        let Strand { home, course } = self.open.remove(&id)?;
        let noted = course.ahead.len();
        graveyard.discard(course, noted);
        match &home {
            Home::Live { image, key, .. } => {
                self.forget_key(*image, key);
            }
            Home::Apart { bytes, .. } => self.apart_bytes -= bytes,
            Home::Detached { .. } => {}
        }
        Some(home)
    }

    fn id_of(&self, image: u16, key: &[u8]) -> Option<StrandId> {
        self.by_key.get(&image)?.get(key).copied()
    }

    fn forget_key(&mut self, image: u16, key: &[u8]) -> Option<StrandId> {
        self.by_key.get_mut(&image)?.remove(key)
    }

    /// Passes on what a command is about to change in an entry.
    pub(super) fn before(
        &mut self,
        image: u16,
        entry: &Entry,
        change: &Change<'_>,
        bounds: &Bounds,
        sink: &mut dyn SnapshotSink,
    ) {
        let Some(id) = self.id_of(image, entry.key()) else { return };
        let value = Large::of(entry.value()).expect("a table stays a table, a string a string");
        let strand = self.open.get_mut(&id).expect("keys lead to strands that are open");
        let mut pass = |position: u64| strand.course.pass(id, value, position, bounds, sink);
        let mut pass_key = |key: &[u8]| pass(value.position_of(key));
        match change {
            Change::Elements(keys) => keys.iter().for_each(|key| pass_key(key)),
            Change::Pairs(pairs) => pairs.iter().step_by(2).for_each(|field| pass_key(field)),
            Change::Deadlines(fields) => fields.iter().for_each(|(_, field)| pass_key(field)),
            Change::Scores(members) => members.iter().for_each(|(_, member)| pass_key(member)),
            Change::Bytes(range) => {
                let end = range.end.min(strand.course.length);
                let pieces = range.start / bounds.piece_bytes..end.div_ceil(bounds.piece_bytes);
                for number in pieces {
                    let position = position_of_piece(number as u64);
                    strand.course.pass(id, value, position, bounds, sink);
                }
            }
            Change::Nothing => {}
        }
    }

    /// The value of a strand is no longer under its key; it is handed back if no strand needs it.
    pub(super) fn keep(
        &mut self,
        image: u16,
        key: &[u8],
        body: Body<'static>,
    ) -> Option<Body<'static>> {
        let strand = self.forget_key(image, key).and_then(|id| self.open.get_mut(&id));
        match strand {
            Some(strand) => {
                let bytes = body.memory_bytes(SAMPLES);
                self.apart_bytes += bytes;
                strand.home = Home::Apart { body, bytes };
            }
            None => return Some(body),
        }
        None
    }

    /// The first half of a move from key to key.
    pub(super) fn leave(&mut self, image: u16, key: &[u8]) -> Option<StrandId> {
        self.forget_key(image, key)
    }

    /// The second half.
    pub(super) fn arrive(&mut self, id: StrandId, image: u16, key: &[u8]) {
        if let Some(strand) = self.open.get_mut(&id) {
            self.by_key.entry(image).or_default().insert(key.into(), id);
            strand.home = Home::Live { image, place: OnceCell::new(), key: key.into() };
        }
    }

    /// The tables of a database are kept for the walk: what is in them stays there.
    pub(super) fn detach(&mut self, image: u16) {
        for (key, id) in self.by_key.remove(&image).into_iter().flatten() {
            if let Some(strand) = self.open.get_mut(&id) {
                strand.home = Home::Detached { image, place: OnceCell::new(), key };
            }
        }
    }

    /// Takes values out of tables of `image` that were flushed, and are to be freed now.
    pub(super) fn take_from_detached(
        &mut self,
        of: u16,
        mut take: impl FnMut(&[u8]) -> Option<Body<'static>>,
    ) {
        for strand in self.open.values_mut() {
            if let Home::Detached { image, key, .. } = &strand.home
                && *image == of
            {
                let body = take(key).expect("the value of a strand is large");
                let bytes = body.memory_bytes(SAMPLES);
                self.apart_bytes += bytes;
                strand.home = Home::Apart { body, bytes };
            }
        }
    }

    /// Keys of a database that have strands.
    pub(super) fn keys_of(&self, image: u16) -> Vec<Box<[u8]>> {
        self.by_key.get(&image).into_iter().flat_map(ByKey::keys).cloned().collect()
    }
}
