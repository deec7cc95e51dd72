//! A point-in-time image without fork: a walk in slices, and pre-images of what changes ahead of it.
//!
//! ```text
//!   begin: the parity of the walked slots flips, so their entries are unvisited   (entry.parity != parity of its slot)
//!
//!   walk    ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓░░░░░░░░░░░░░░░░░░░░░░░░░░░░  (db, slot, position): hash order, so resizes do not matter
//!                             ^        ^
//!                             |        `-- a command changes or removes this unvisited entry:
//!                             |            its old state goes to the sink first (pre-image), and it counts as visited
//!                             `-- next slice: unvisited entries go to the sink, visited ones are passed over
//!   new entries are born visited: they are not part of the image.
//! ```
//!
//! Invariants
//! - Every entry that the walked slots had at `begin` goes to the sink exactly once, as it was at `begin`.
//! - All changes pass through `Db::find_mut`, `Db::assign`, `Db::insert`, `Db::take`, `Db::set_expiry` and `Db::flush`, which call
//!   [`Capture::before_change`] or [`Capture::before_removal`], or hand the tables over; there is no other way to change
//!   data. [Defragmentation](crate::defrag) changes only addresses.
//! - A database is walked under the number that it had at `begin` ([`Db::image`](crate::Db)), so SWAPDB
//!   neither hides nor doubles it. FLUSH during a walk detaches the tables, and the walk goes on in them.
//! - An aborted walk still visits everything, without a sink: otherwise entries with the old parity
//!   would look visited to the next one.
//!
//! What a slice or a pre-image costs is bounded in bytes, too: large values come in parts, see [`strand`].

mod held;
mod strand;

use base::{Slot, SlotSet};

use crate::db::Db;
use crate::dict::Entry;
use crate::graveyard::Graveyard;
use crate::memory::plausible;
use crate::slots::{CURSOR_END, Slots};
use crate::value::Body;
pub use held::{Held, SnapshotMemory};
pub(crate) use strand::Change;
use strand::{Home, Large, Strands};
pub use strand::{Part, StrandId};

/// What receives the image: the serializer.
pub trait SnapshotSink: Send {
    /// One key as it was when the snapshot began; but for its access clock, which is no part of the data and goes on.
    fn entry(&mut self, db: u16, entry: &Entry);

    /// The same, of a key that is about to be removed, or to get another value: what the sink shares with it has no other
    /// owner from then on.
    fn removed(&mut self, db: u16, entry: &Entry) {
        self.entry(db, entry);
    }

    /// The same, of a large value; what it holds follows in parts, of which only [`Part::Piece`] has an order.
    fn open(&mut self, strand: StrandId, db: u16, entry: &Entry);

    /// A part of a value that was opened. Each comes once.
    fn part(&mut self, strand: StrandId, part: Part<'_>);

    /// All parts of a value have come.
    fn close(&mut self, strand: StrandId);

    /// What is large.
    fn bounds(&self) -> Bounds {
        Bounds::default()
    }

    /// Asked between buckets: whether the slice should end early because a buffer is full.
    fn wants_pause(&self) -> bool {
        false
    }
}

/// Values beyond one of these go to the sink in parts; all others as a whole, in some hundreds of
/// microseconds at most.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// Elements of a table.
    pub elements: usize,
    /// Bytes of a string, or of a table's elements together.
    pub bytes: usize,
    /// Of strings that go in parts; at least 1.
    pub piece_bytes: usize,
}

impl Default for Bounds {
    fn default() -> Bounds {
        Bounds { elements: 4096, bytes: 1 << 20, piece_bytes: 64 << 10 }
    }
}

/// How far a walk has come.
pub enum Progress {
    Walking,
    /// Everything was visited. The sink is handed back, unless the walk was aborted.
    Done(Option<Box<dyn SnapshotSink>>),
    /// There is no walk.
    Idle,
}

impl std::fmt::Debug for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Progress::Walking => "Walking",
            Progress::Done(_) => "Done",
            Progress::Idle => "Idle",
        })
    }
}

/// A walk is under way; there is one at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a snapshot is already being taken")]
pub struct SnapshotRunning;

/// The state of snapshots in a store.
#[derive(Debug, Default)]
pub(crate) struct Capture {
    /// One parity bit for each slot. An entry with the parity of its slot needs no visit.
    parities: SlotSet,
    pub(crate) walk: Option<Walk>,
    /// What snapshots hold beside the values that are [apart](Walk::apart_bytes).
    pub(crate) memory: SnapshotMemory,
}

/// What becomes of an entry after the image has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Stays,
    /// Its value goes.
    Goes,
    /// Its database was flushed, and only the walk still has it.
    Detached,
}

/// Where a walk stands.
pub(crate) struct Walk {
    /// `None` after an abort.
    pub(crate) sink: Option<Box<dyn SnapshotSink>>,
    /// The walked slots.
    slots: SlotSet,
    /// Number at `begin` of the database that is being walked.
    pub(crate) image: u16,
    /// Scan cursor inside it.
    pub(crate) cursor: u64,
    /// Tables of flushed databases that still have to be walked, with their number at `begin` and the memory that they take.
    pub(crate) detached: Vec<(u16, Slots, Held)>,
    /// Entries that went to the sink.
    pub(crate) entries: u64,
    bounds: Bounds,
    strands: Strands,
}

impl std::fmt::Debug for Walk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Walk")
            .field("image", &self.image)
            .field("cursor", &self.cursor)
            .field("entries", &self.entries)
            .field("strands", &self.strands.len())
            .finish_non_exhaustive()
    }
}

impl Capture {
    pub(crate) fn begin(
        &mut self,
        slots: SlotSet,
        sink: Box<dyn SnapshotSink>,
    ) -> Result<(), SnapshotRunning> {
        if self.walk.is_some() {
            return Err(SnapshotRunning);
        }
        self.parities.toggle(&slots);
        self.walk = Some(Walk {
            slots,
            bounds: sink.bounds(),
            sink: Some(sink),
            image: 0,
            cursor: 0,
            detached: Vec::new(),
            entries: 0,
            strands: Strands::default(),
        });
        Ok(())
    }

    /// Marks an entry that is new, or about to be changed and not of interest to the image.
    #[inline]
    pub(crate) fn mark_visited(&self, slot: Slot, entry: &mut Entry) {
        entry.set_parity(self.parities.contains(slot));
    }

    /// As [`mark_visited`](Self::mark_visited), an entry that was just made: without need it is not touched.
    #[inline]
    pub(crate) fn mark_new(&self, slot: Slot, entry: &mut Entry) {
        if self.parities.contains(slot) {
            entry.set_parity(true);
        }
    }

    /// To be called before an entry is changed or removed. Of a large value only the head goes to the sink here; who changes
    /// what is in it calls [`before_part`](Self::before_part) as well.
    #[inline]
    pub(crate) fn before_change(&mut self, image: u16, slot: Slot, entry: &mut Entry) {
        if let Some(walk) = &mut self.walk {
            walk.visit(self.parities.contains(slot), image, entry, Fate::Stays);
        }
    }

    /// The same, before an entry is removed or gets another value.
    #[inline]
    pub(crate) fn before_removal(&mut self, image: u16, slot: Slot, entry: &mut Entry) {
        if let Some(walk) = &mut self.walk {
            walk.visit(self.parities.contains(slot), image, entry, Fate::Goes);
        }
    }

    /// To be called before an entry that [is in a strand](Entry::is_in_strand) is changed so.
    pub(crate) fn before_part(&mut self, image: u16, entry: &Entry, change: &Change<'_>) {
        if let Some(Walk { sink: Some(sink), strands, bounds, .. }) = &mut self.walk {
            strands.before(image, entry, change, bounds, &mut **sink);
        }
    }

    /// Takes over the value of an entry that was in a strand and is no longer under its key; hands it back if it
    /// is not needed.
    pub(crate) fn keep(
        &mut self,
        image: u16,
        key: &[u8],
        body: Body<'static>,
    ) -> Option<Body<'static>> {
        match &mut self.walk {
            Some(walk) => walk.strands.keep(image, key, body),
            None => Some(body),
        }
    }

    /// An entry that is in a strand is taken from its key, to be put under another.
    pub(crate) fn leave(&mut self, image: u16, key: &[u8]) -> Option<StrandId> {
        self.walk.as_mut()?.strands.leave(image, key)
    }

    /// The entry has arrived there.
    pub(crate) fn arrive(&mut self, strand: StrandId, image: u16, key: &[u8]) {
        if let Some(walk) = &mut self.walk {
            walk.strands.arrive(strand, image, key);
        }
    }

    /// Keeps the tables of a database that is being flushed, if the walk needs them; else gives them back.
    pub(crate) fn before_flush(
        &mut self,
        image: u16,
        mut slots: Slots,
        graveyard: &Graveyard,
    ) -> Option<Slots> {
        let Some(walk) = &mut self.walk else { return Some(slots) };
        let is_walked = image < walk.image;
        let is_new = walk.detached.iter().any(|(number, ..)| *number == image);
        if is_walked || is_new || slots.len() == 0 {
            for key in walk.strands.keys_of(image) {
                let body = slots.remove(slots.place(&key), &key).and_then(Entry::into_boxed);
                let body = body.expect("a strand is of a large value under its key");
                walk.strands.keep(image, &key, body);
            }
            return Some(slots);
        }
        walk.strands.detach(image);
        let others = graveyard.unfreed_bytes() + self.memory.bytes();
        let held = self.memory.hold(plausible(slots.estimated_bytes(), others));
        walk.detached.push((image, slots, held));
        None
    }

    /// Walks on through `slots`, the tables of database `walk.image`, until about `budget` entries were
    /// passed, or a large value is met; `true` when the database is done.
    pub(crate) fn walk_slots(
        &mut self,
        slots: &mut Slots,
        is_detached: bool,
        budget: &mut usize,
    ) -> bool {
        let fate = if is_detached { Fate::Detached } else { Fate::Stays };
        let walk = self.walk.as_mut().expect("only called while a walk is under way");
        while *budget > 0 && walk.strands.len() == 0 && !walk.wants_pause() {
            let Some(step) = slots.step_at(Some(&walk.slots), walk.cursor, CURSOR_END) else {
                walk.cursor = 0;
                return true;
            };
            let mut passed = 1;
            let cursor = slots.scan_mut(&step, |slot, entry| {
                passed += 1;
                walk.visit(self.parities.contains(slot), walk.image, entry, fate);
            });
            *budget = budget.saturating_sub(passed);
            walk.cursor = cursor;
            if cursor == 0 {
                return true;
            }
        }
        false
    }
}

impl Walk {
    #[inline]
    fn visit(&mut self, parity: bool, image: u16, entry: &mut Entry, fate: Fate) {
        if entry.parity() == parity {
            return;
        }
        entry.set_parity(parity);
        let Some(sink) = &mut self.sink else { return };
        self.entries += 1;
        let large = Large::of(entry.value());
        if large.is_some_and(|large| large.is_beyond(&self.bounds)) {
            self.strands.open(image, entry, fate == Fate::Detached, &mut **sink);
        } else if fate == Fate::Goes {
            sink.removed(image, entry);
        } else {
            sink.entry(image, entry);
        }
    }

    fn wants_pause(&self) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.wants_pause())
    }

    /// Walks on in large values until about `budget` elements were passed; `true` when none is open.
    pub(crate) fn walk_strands(
        &mut self,
        dbs: &mut [Db],
        graveyard: &Graveyard,
        budget: &mut usize,
    ) -> bool {
        while *budget > 0 && !self.wants_pause() {
            let Some((id, strand)) = self.strands.first() else { return true };
            let sink = self.sink.as_mut().expect("a walk that was given up has no strands");
            let value = match &strand.home {
                Home::Apart { body, .. } => Some(body.value()),
                Home::Live { image, place, key } => {
                    let db = dbs.iter().find(|db| db.image == *image);
                    db.and_then(|db| db.get_at(*place.get_or_init(|| db.place(key)), key))
                        .map(Entry::value)
                }
                Home::Detached { image, place, key } => {
                    let slots = self.detached.iter().find(|(number, ..)| number == image);
                    let entry = slots.and_then(|(_, slots, _)| {
                        slots.find(*place.get_or_init(|| slots.place(key)), key)
                    });
                    entry.map(Entry::value)
                }
            };
            let large = value.and_then(Large::of).expect("a strand knows where its value is");
            if let Some(passed) = strand.course.step(id, large, &self.bounds, &mut **sink) {
                *budget = budget.saturating_sub(passed);
                continue;
            }
            sink.close(id);
            match self.strands.close(id, graveyard) {
                Some(Home::Live { image, key, .. }) => {
                    let db = dbs.iter_mut().find(|db| db.image == image);
                    db.expect("it was found above").leave_strand(&key);
                }
                Some(Home::Apart { body, bytes }) => graveyard.bury(body, 1, bytes),
                Some(Home::Detached { .. }) | None => {}
            }
            *budget = budget.saturating_sub(1);
        }
        self.strands.len() == 0
    }

    /// Takes out of tables that were walked to their end what strands still need; the rest can go.
    pub(crate) fn keep_of_detached(&mut self, image: u16, slots: &mut Slots) {
        self.strands.take_from_detached(image, |key| {
            slots.remove(slots.place(key), key).and_then(Entry::into_boxed)
        });
    }

    /// Gives up: entries are only marked from now on, and nothing that only the image needed stays.
    pub(crate) fn abort(&mut self, graveyard: &Graveyard) {
        self.sink = None;
        let apart_bytes = self.strands.apart_bytes();
        let strands = std::mem::take(&mut self.strands);
        graveyard.bury(strands, 0, apart_bytes);
        for (_, slots, held) in self.detached.drain(..) {
            held.bury(slots, graveyard);
        }
    }

    /// Memory of values that are under no key any more, but still to be walked (bytes), about.
    pub(crate) fn apart_bytes(&self) -> usize {
        self.strands.apart_bytes()
    }
}
