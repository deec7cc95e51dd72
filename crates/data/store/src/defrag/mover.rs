//! Moves single allocations, and counts them.

use std::mem;

use triomphe::Arc;

use crate::memory::Slabs;

/// How far a value is defragmented: 0 at first, and again at its end. Each type of value gives it its own meaning.
pub(crate) type Cursor = u128;

/// The largest size class that jemalloc keeps in slabs.
const COPIED_BYTES_MAX: usize = 14 << 10;

/// What was looked at, as INFO counts it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// Allocations that have moved, and those that have stayed.
    pub hits: u64,
    pub misses: u64,
    /// Keys of which something has moved in their first step, and the others.
    pub key_hits: u64,
    pub key_misses: u64,
}

/// Decides which allocations move.
#[derive(Debug)]
pub struct Mover<'a> {
    /// `None`: all move.
    slabs: Option<&'a Slabs>,
    tally: &'a mut Tally,
}

impl<'a> Mover<'a> {
    /// Moves what lies in sparse slabs.
    pub fn new(slabs: &'a Slabs, tally: &'a mut Tally) -> Mover<'a> {
        Mover { slabs: Some(slabs), tally }
    }

    /// Moves everything, whatever the allocator is: shows what a pass reaches.
    pub fn of_everything(tally: &'a mut Tally) -> Mover<'a> {
        Mover { slabs: None, tally }
    }

    /// Whether the allocation that holds `value` is to move. The caller then makes a copy, and frees the original after that.
    pub(crate) fn wants<T: ?Sized>(&mut self, value: &T) -> bool {
        self.count(self.slabs.is_none_or(|slabs| slabs.is_sparse(value)))
    }

    /// As [`wants`](Self::wants), unless the bytes are too many for a slab.
    pub(crate) fn wants_flat(&mut self, bytes: &[u8]) -> bool {
        bytes.len() <= COPIED_BYTES_MAX && self.wants(bytes)
    }

    /// As [`wants`](Self::wants) for an allocation of [`heap`](crate::memory::heap), which begins with `first`.
    pub(crate) fn wants_place<T>(&mut self, first: &T, bytes: usize) -> bool {
        self.count(self.slabs.is_none_or(|slabs| slabs.is_sparse_place(first, bytes)))
    }

    fn count(&mut self, is_wanted: bool) -> bool {
        *if is_wanted { &mut self.tally.hits } else { &mut self.tally.misses } += 1;
        is_wanted
    }

    /// Counts `work` as that on one key.
    pub(crate) fn key<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.tally.hits;
        let result = work(self);
        let has_moved = self.tally.hits > before;
        *if has_moved { &mut self.tally.key_hits } else { &mut self.tally.key_misses } += 1;
        result
    }

    /// The box itself, not what its content points to.
    pub(crate) fn boxed<T: Default>(&mut self, boxed: &mut Box<T>) {
        if self.wants(&**boxed) {
            let copy = Box::new(mem::take(&mut **boxed));
            *boxed = copy;
        }
    }

    /// The array of a vector, which keeps its capacity.
    pub(crate) fn vec<T>(&mut self, items: &mut Vec<T>) {
        if !items.is_empty() && self.wants(items.as_slice()) {
            let mut copy = Vec::with_capacity(items.capacity());
            copy.append(items);
            *items = copy;
        }
    }

    /// A value whose one allocation holds `bytes`.
    pub(crate) fn flat<T: Clone>(&mut self, value: &mut T, bytes: fn(&T) -> &[u8]) {
        if self.wants(bytes(value)) {
            *value = value.clone();
        }
    }

    /// As [`flat`](Self::flat), with its count of owners. A value that is shared stays: a copy would free nothing.
    pub(crate) fn shared<T: Clone>(&mut self, shared: &mut Arc<T>, bytes: fn(&T) -> &[u8]) {
        let Some(value) = Arc::get_mut(shared) else { return };
        if bytes(value).len() <= COPIED_BYTES_MAX && self.wants(value) {
            *shared = Arc::new(value.clone());
        } else {
            self.flat(value, bytes);
        }
    }
}
