//! The order of a list's elements, and their names.
//!
//! Each element has a position, and the list is its elements by rising position:
//!
//! ```text
//!   pushed to the head, newest first │ at rest: 0, 1, 2, ... │ pushed to the tail, newest last
//!   -(stamp << 40) - offset                                    (stamp << 40) + offset
//! ```
//!
//! The position of a pushed element is the same in every region. The numbers of elements at rest are not, because
//! regions collect at different times. So a change names an older element by its index in the list *as it was at the
//! change's horizon*. Every receiver can work that list out: it has all writes up to the horizon, and still has the
//! stamps of all later ones.
//!
//! Invariants
//! - `live` has one position for each element in the store, and none of them is in `gone`.
//! - `gone` has the earliest removal of a position. That removal may arrive before the push.

use std::collections::BTreeMap;
use std::ops::Range;

use wire::effect::End;

use crate::change::{Bytes, OFFSET_BITS, Stretch};
use crate::codec::fields;
use crate::outcome::ListStep;
use crate::ranges::Ranges;
use crate::stamp::{Region, Stamp};

type Position = i128;
type Positions = Range<Position>;

#[derive(Clone, Debug, Default)]
pub(crate) struct ListOrder {
    live: Ranges<Position, ()>,
    /// The number of positions in `live`.
    len: u64,
    gone: Ranges<Position, Stamp>,
    /// The latest LSET of a live element.
    replaced: BTreeMap<Position, Stamp>,
    /// The list at recent horizons. The past does not change, so these last until positions are renumbered or cut.
    pasts: Vec<Past>,
    /// The position of the latest insertion or removal, and its index. After a cut between regions, the pushes of one
    /// land in the middle of the list, each near the one before.
    finger: (Position, Option<u64>),
}

/// A list as it was at a horizon.
#[derive(Clone, Debug)]
struct Past {
    horizon: Stamp,
    /// Positions in their order, with the index of the first.
    pieces: Vec<(u64, Positions)>,
}

impl ListOrder {
    pub(crate) fn at_rest(len: u64) -> ListOrder {
        let live = [(0..Position::from(len), ())].into_iter().collect();
        ListOrder { live, len, ..ListOrder::default() }
    }

    /// Names the elements at these indexes for a change with this horizon.
    pub(crate) fn name(&mut self, indexes: Range<u64>, horizon: Stamp) -> Vec<Stretch> {
        let pieces = self.positions_at(indexes);
        let name = |piece: Positions| match pushed_at(piece.start) {
            stamp if stamp <= horizon => {
                let first = self.past(horizon).index_of(piece.start);
                Stretch::Stable(first..first + count(&piece))
            }
            stamp => {
                let (end, first) = if piece.start < 0 {
                    (End::Head, piece.end - 1)
                } else {
                    (End::Tail, piece.start)
                };
                let offset = (first.abs() - origin(stamp)) as u64;
                Stretch::Pushed { stamp, end, offsets: offset..offset + count(&piece) }
            }
        };
        pieces.into_iter().map(name).collect()
    }

    pub(crate) fn push<'c>(
        &mut self,
        stamp: Stamp,
        end: End,
        values: &'c [Bytes<'_>],
    ) -> Vec<ListStep<'c>> {
        let all = positions_of(stamp, end, &(0..values.len() as u64));
        // An LSET or a removal may have overtaken the push.
        let kept = self.gone.gaps(all).into_iter();
        let new: Vec<Positions> = kept.flat_map(|piece| self.live.gaps(piece)).collect();
        let value_at = |position: Position| &*values[(position.abs() - origin(stamp)) as usize];
        let insert = |piece: Positions| self.insert(piece.clone(), piece.map(value_at).collect());
        new.into_iter().map(insert).collect()
    }

    pub(crate) fn pull(
        &mut self,
        stretch: &Stretch,
        horizon: Stamp,
        stamp: Stamp,
    ) -> Vec<ListStep<'static>> {
        let mut steps = Vec::new();
        for piece in self.resolve(stretch, horizon) {
            self.gone
                .within_mut(piece.clone())
                .for_each(|earliest| *earliest = stamp.min(*earliest));
            for gap in self.gone.gaps(piece.clone()) {
                self.gone.insert(gap, stamp);
            }
            steps.extend(self.remove(piece));
        }
        steps
    }

    pub(crate) fn replace<'c>(
        &mut self,
        stretch: &Stretch,
        horizon: Stamp,
        stamp: Stamp,
        value: &'c [u8],
    ) -> Option<ListStep<'c>> {
        let position = self.resolve(stretch, horizon).first()?.start;
        if self.gone.get(position).is_some() || self.replaced.get(&position) > Some(&stamp) {
            return None;
        }
        self.replaced.insert(position, stamp);
        Some(match self.live.get(position) {
            Some(()) => ListStep::Set { index: self.index_of(position), value },
            None => self.insert(position..position + 1, vec![value]),
        })
    }

    /// Removes all that was pushed up to `floor`.
    pub(crate) fn cut(&mut self, floor: Stamp) -> Option<ListStep<'static>> {
        self.pasts.clear();
        self.gone.remove(up_to(floor));
        self.remove(up_to(floor))
    }

    /// Forgets settled removals, and puts settled elements to rest: they get new numbers, from 0 on.
    pub(crate) fn collect(&mut self, settled: Stamp) {
        let (old, pieces) = (up_to(settled), self.pieces_at(settled));
        let past = Past::new(settled, pieces);
        let renumber = |piece: Positions| {
            let first = Position::from(past.index_of(piece.start));
            first..first + Position::from(count(&piece))
        };
        let moved =
            |piece: Positions| if old.contains(&piece.start) { renumber(piece) } else { piece };
        self.live = self.live.iter().map(|(piece, ())| (moved(piece), ())).collect();
        self.live.coalesce();
        let gone = self.gone.iter().filter(|(_, stamp)| **stamp > settled);
        self.gone = gone.map(|(piece, stamp)| (moved(piece), *stamp)).collect();
        let replaced = self.replaced.iter().filter(|(_, stamp)| **stamp > settled);
        self.replaced = replaced.map(|(at, stamp)| (moved(*at..at + 1).start, *stamp)).collect();
        self.pasts.clear();
        self.finger.1 = None;
    }

    /// The indexes of the live elements that were pushed to an end with a stamp that `is_wanted`.
    pub(crate) fn pushes(&self, end: End, is_wanted: impl Fn(Stamp) -> bool) -> Vec<Range<u64>> {
        let (mut pushes, mut index) = (Vec::new(), 0);
        for (piece, ()) in self.live.iter() {
            if (piece.start < 0) == (end == End::Head) && is_wanted(pushed_at(piece.start)) {
                pushes.push(index..index + count(&piece));
            }
            index += count(&piece);
        }
        pushes
    }

    /// The stamps of the removals and LSETs.
    pub(crate) fn edits(&self) -> impl Iterator<Item = Stamp> {
        self.gone.iter().map(|(_, stamp)| stamp).chain(self.replaced.values()).copied()
    }

    /// Whether this can be the order of a list with `len` elements. Checked for all that is decoded.
    pub(crate) fn fits(&self, len: u64) -> bool {
        let all = up_to(Stamp(u64::MAX));
        let is_piece = |piece: Positions| {
            all.contains(&piece.start)
                && piece.end <= all.end
                && piece.end - piece.start < 1 << OFFSET_BITS
                && pushed_at(piece.start) == pushed_at(piece.end - 1)
        };
        self.gone.iter().all(|(piece, _)| is_piece(piece))
            && self.live.iter().all(|(piece, ())| {
                is_piece(piece.clone()) && self.gone.within(piece).next().is_none()
            })
            && self.replaced.keys().all(|position| self.live.get(*position).is_some())
            && self.len == len
            && self.live.iter().map(|(piece, ())| piece.end - piece.start).sum::<i128>()
                == len.into()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let pasts: usize = self.pasts.iter().map(|past| past.pieces.len()).sum();
        super::tree_bytes::<(Positions, Stamp)>(self.live.len() + self.gone.len())
            + super::tree_bytes::<(Position, Stamp)>(self.replaced.len())
            + pasts * size_of::<(u64, Positions)>()
    }

    fn insert<'c>(&mut self, piece: Positions, values: Vec<&'c [u8]>) -> ListStep<'c> {
        let index = self.index_of(piece.start);
        self.len += count(&piece);
        self.finger = (piece.start, Some(index));
        self.live.insert(piece, ());
        ListStep::Insert { index, values }
    }

    fn remove(&mut self, positions: Positions) -> Option<ListStep<'static>> {
        let count: u64 = self.live.within(positions.clone()).map(|(piece, ())| count(&piece)).sum();
        let index = (count > 0).then(|| self.index_of(positions.start))?;
        self.len -= count;
        self.finger = (positions.start, Some(index));
        self.live.remove(positions.clone());
        self.replaced.extract_if(positions, |_, _| true).for_each(drop);
        Some(ListStep::Remove { index, count })
    }

    /// The number of live elements before a position. It walks from both ends and from the finger at once.
    fn index_of(&self, position: Position) -> u64 {
        let (finger, before_finger) = self.finger;
        let mut from_finger = self.live.within(finger.min(position)..finger.max(position));
        let (mut before, mut after, mut between) = (0, 0, 0);
        for ((low, ()), (high, ())) in self.live.iter().zip(self.live.iter().rev()) {
            if position < low.end {
                return before + count(&(low.start..position));
            }
            if position >= high.start {
                return self.len - after - count(&(position..high.end));
            }
            match (from_finger.next(), before_finger) {
                (Some((piece, ())), _) => between += count(&piece),
                (None, Some(index)) if position < finger => return index - between,
                (None, Some(index)) => return index + between,
                (None, None) => {}
            }
            (before, after) = (before + count(&low), after + count(&high));
        }
        before
    }

    /// The positions of the live elements at these indexes. It walks from the nearer end.
    fn positions_at(&self, indexes: Range<u64>) -> Vec<Positions> {
        let indexes = indexes.start.min(self.len)..indexes.end.min(self.len);
        let pieces = self.live.iter().map(|(piece, ())| piece);
        if indexes.start <= self.len - indexes.end {
            return slice(pieces, indexes).collect();
        }
        let mirrored = |piece: Positions| -piece.end..-piece.start;
        let from_tail = self.len - indexes.end..self.len - indexes.start;
        slice(pieces.rev().map(mirrored), from_tail).map(mirrored).collect()
    }

    fn resolve(&mut self, stretch: &Stretch, horizon: Stamp) -> Vec<Positions> {
        match stretch {
            Stretch::Pushed { stamp, end, offsets } => vec![positions_of(*stamp, *end, offsets)],
            Stretch::Stable(indexes) => self.past(horizon).positions_at(indexes),
        }
    }

    /// The positions of the list as it was at a horizon, in their order.
    fn pieces_at(&self, horizon: Stamp) -> Vec<Positions> {
        let live = self.live.within(up_to(horizon)).map(|(piece, ())| piece);
        let gone_later = self.gone.within(up_to(horizon)).filter(|(_, stamp)| **stamp > horizon);
        let mut pieces: Vec<Positions> = live.chain(gone_later.map(|(piece, _)| piece)).collect();
        pieces.sort_by_key(|piece| piece.start);
        pieces
    }

    fn past(&mut self, horizon: Stamp) -> &Past {
        if let Some(known) = self.pasts.iter().position(|past| past.horizon == horizon) {
            return &self.pasts[known];
        }
        // Each region has one horizon at a time.
        self.pasts.truncate(usize::from(Region::COUNT) - 1);
        self.pasts.insert(0, Past::new(horizon, self.pieces_at(horizon)));
        &self.pasts[0]
    }
}

impl Past {
    fn new(horizon: Stamp, pieces: Vec<Positions>) -> Past {
        let numbered = pieces
            .into_iter()
            .scan(0, |next, piece| Some((std::mem::replace(next, *next + count(&piece)), piece)));
        Past { horizon, pieces: numbered.collect() }
    }

    /// The number of elements before a position.
    fn index_of(&self, position: Position) -> u64 {
        let before =
            &self.pieces[..self.pieces.partition_point(|(_, piece)| piece.start <= position)];
        before
            .last()
            .map_or(0, |(first, piece)| first + count(&(piece.start..position.min(piece.end))))
    }

    fn positions_at(&self, indexes: &Range<u64>) -> Vec<Positions> {
        let skipped = self.pieces.partition_point(|(first, _)| *first <= indexes.start);
        let pieces = &self.pieces[skipped.saturating_sub(1)..];
        let first = pieces.first().map_or(0, |(first, _)| *first);
        let pieces = pieces.iter().map(|(_, piece)| piece.clone());
        slice(pieces, indexes.start - first..indexes.end - first).collect()
    }
}

/// The positions at these indexes of all that `pieces` have.
fn slice(
    pieces: impl Iterator<Item = Positions>,
    indexes: Range<u64>,
) -> impl Iterator<Item = Positions> {
    let (mut skip, mut left) = (indexes.start, indexes.end - indexes.start);
    let clipped = pieces.map_while(move |piece| {
        let skipped = skip.min(count(&piece));
        let taken = (left > 0).then(|| left.min(count(&piece) - skipped))?;
        (skip, left) = (skip - skipped, left - taken);
        let start = piece.start + Position::from(skipped);
        Some(start..start + Position::from(taken))
    });
    clipped.filter(|piece| !piece.is_empty())
}

fn count(positions: &Positions) -> u64 {
    (positions.end - positions.start).max(0) as u64
}

/// How far from 0 the first element of a push is.
fn origin(stamp: Stamp) -> Position {
    Position::from(stamp.0) << OFFSET_BITS
}

/// Zero for an element at rest.
fn pushed_at(position: Position) -> Stamp {
    Stamp((position.abs() >> OFFSET_BITS) as u64)
}

fn positions_of(stamp: Stamp, end: End, offsets: &Range<u64>) -> Positions {
    let [near, far] =
        [offsets.start, offsets.end].map(|offset| origin(stamp) + Position::from(offset));
    match end {
        End::Tail => near..far,
        End::Head => 1 - far..1 - near,
    }
}

/// The positions of all that is at rest or was pushed up to a stamp.
fn up_to(stamp: Stamp) -> Positions {
    let beyond = origin(stamp) + (1 << OFFSET_BITS);
    1 - beyond..beyond
}

fields!(ListOrder { live, len, gone, replaced; pasts, finger });
