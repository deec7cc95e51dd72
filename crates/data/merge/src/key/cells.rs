//! The cells of a key, by name. Most keys have one, which must not cost the node of a tree.

use std::collections::BTreeMap;

use base::allocation::size_class;
use wire::stream::StreamId;

use super::cell::Cell;
use super::tree_bytes;
use crate::codec::Field;
use crate::plain;
use crate::stamp::Stamp;

type Name = Box<[u8]>;

/// More cells than this are in the tree.
const FEW_MAX: usize = 8;

/// One of the two is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cells {
    few: Vec<(Name, Cell)>,
    many: BTreeMap<Name, Cell>,
}

impl Cells {
    pub(crate) fn len(&self) -> usize {
        self.few.len() + self.many.len()
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Cell> {
        let few = self.few.iter().find(|(known, _)| **known == *name);
        few.map(|(_, cell)| cell).or_else(|| self.many.get(name))
    }

    pub(crate) fn get_or_insert_with(
        &mut self,
        name: &[u8],
        new: impl FnOnce() -> Cell,
    ) -> &mut Cell {
        if let Some(at) = self.few.iter().position(|(known, _)| **known == *name) {
            return &mut self.few[at].1;
        }
        if self.many.is_empty() && self.few.len() < FEW_MAX {
            self.few.reserve_exact(1);
            return &mut self.few.push_mut((name.into(), new())).1;
        }
        self.many.extend(std::mem::take(&mut self.few));
        self.many.entry(name.into()).or_insert_with(new)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &Cell)> {
        let few = self.few.iter().map(|(name, cell)| (name, cell));
        few.chain(&self.many).map(|(name, cell)| (&**name, cell))
    }

    /// The entries of a stream that have a stamp.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (StreamId, Stamp)> {
        let present = self.iter().filter(|(_, cell)| cell.has_value);
        present.filter_map(|(name, cell)| Some((plain::id_of(name)?, cell.written)))
    }

    /// The stamp of an entry of a stream. Zero if it is at rest or missing.
    pub(crate) fn entry_stamp(&self, id: StreamId) -> Stamp {
        self.get(&id.to_bytes())
            .filter(|cell| cell.has_value)
            .map_or(Stamp::ZERO, |cell| cell.written)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&[u8], &mut Cell)> {
        let few = self.few.iter_mut().map(|(name, cell)| (&*name, cell));
        few.chain(&mut self.many).map(|(name, cell)| (&**name, cell))
    }

    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(&[u8], &mut Cell) -> bool) {
        self.few.retain_mut(|(name, cell)| is_kept(name, cell));
        self.many.retain(|name, cell| is_kept(name, cell));
    }

    pub(crate) fn heap_bytes(&self, samples: usize) -> usize {
        let cells = self.iter().map(|(name, cell)| size_class(name.len()) + cell.heap_bytes());
        size_class(self.few.capacity() * size_of::<(Name, Cell)>())
            + tree_bytes::<(Name, Cell)>(self.many.len())
            + cells.take(samples).sum::<usize>() * self.len().div_ceil(samples)
    }
}

impl Field<'_> for Cells {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        for (name, cell) in self.iter() {
            name.put(out);
            cell.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Cells> {
        let mut cells = Cells::default();
        for _ in 0..u64::take(input)? {
            let (name, cell): (&[u8], Cell) = Field::take(input)?;
            cells.get_or_insert_with(name, || cell);
        }
        Some(cells)
    }
}
