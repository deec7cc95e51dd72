//! The pushes of a pipeline that wait for its other writes (`commands::order`).

use std::ops::Range;

use base::{Slot, SlotSet};
use catalog::CommandSpec;

use crate::link::queue::Due;

/// The most bytes of requests and keys in a batch. The client's window bounds the number of requests.
const BYTES_MAX: usize = 1 << 20;

/// How a key relates to the keys of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Overlap {
    None,
    /// The key may share its hash tag with a key of the batch.
    Tag,
    Key,
}

#[derive(Debug)]
struct Entry {
    spec: &'static CommandSpec,
    due: Due,
    slot: Slot,
    /// The place of the key in the bytes of the batch. The request follows the key.
    key: Range<usize>,
}

/// Requests on one key each, which have their places among the replies but are not sent yet.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    entries: Vec<Entry>,
    bytes: Vec<u8>,
    /// Saves the search for most keys.
    slots: SlotSet,
}

impl Batch {
    pub(crate) fn has_room(batch: Option<&Batch>, bytes: usize) -> bool {
        batch.map_or(0, |batch| batch.bytes.len()) + bytes <= BYTES_MAX
    }

    pub(crate) fn count(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn push(
        &mut self,
        spec: &'static CommandSpec,
        due: Due,
        (slot, key): (Slot, &[u8]),
        request: &[u8],
    ) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.entries.push(Entry { spec, due, slot, key: start..self.bytes.len() });
        self.bytes.extend_from_slice(request);
        self.slots.insert(slot);
    }

    pub(crate) fn overlap(&self, slot: Slot, key: &[u8]) -> Overlap {
        if !self.slots.contains(slot) {
            return Overlap::None;
        }
        let has_key = |entry: &Entry| entry.slot == slot && self.bytes[entry.key.clone()] == *key;
        match () {
            () if self.entries.iter().rev().any(has_key) => Overlap::Key,
            () if key.contains(&b'{') => Overlap::Tag,
            () => Overlap::None,
        }
    }

    /// The command, due, key and bytes of each request, in the client's order.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (&CommandSpec, Due, &[u8], &[u8])> {
        self.entries.iter().map(|Entry { spec, due, key, .. }| {
            (*spec, *due, &self.bytes[key.clone()], &self.bytes[key.end..][..due.length])
        })
    }
}
