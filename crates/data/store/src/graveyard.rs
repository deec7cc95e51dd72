//! Where what is large goes to be freed: a thread in the background, so that no DEL stops the executor.
//!
//! ```text
//!   bury     values of the store, counted (INFO: lazyfree_pending_objects, lazyfreed_objects) --.
//!   discard  temporaries, parts of values, buffers --------------------------------------------+--> thread: drop
//! ```
//!
//! Eviction asks how much memory waits here. Each value is estimated when it comes. Of the value that the thread is freeing, what is
//! free already does not count, so the sum stays right while one value takes seconds.
//!
//! The store only sends; whoever owns the thread (the node) receives and drops. Without a
//! thread (tests, tools) everything is dropped at once.
//!
//! The tests `freeing` of `node` check for each command how much the executor frees itself.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use base::allocation::size_class;
use crossbeam_channel::{Receiver, Sender};

use crate::memory;
use crate::value::Body;

/// What takes more allocations than this is freed in the background (Redis: LAZYFREE_THRESHOLD).
pub const FREE_EFFORT_MAX: usize = 64;
/// Single allocations above this (bytes) are freed in the background: returning so many pages takes the kernel a while.
pub const FREE_BYTES_MAX: usize = 1 << 20;

/// Something to be dropped elsewhere.
pub type Garbage = Box<dyn std::any::Any + Send>;

/// The sending end.
#[derive(Clone, Debug, Default)]
pub struct Graveyard(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    thread: Option<Sender<Garbage>>,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Values.
    pending: AtomicUsize,
    freed: AtomicUsize,
    /// Memory of everything that the thread has not begun to free.
    waiting_bytes: AtomicUsize,
    /// What is left of the value that it is freeing. Below 0: the estimate was too low.
    left_bytes: AtomicI64,
}

/// Garbage that is counted until it is gone: values of keys, or what is no value and takes much memory.
struct Buried<G> {
    /// `None`: it is gone.
    garbage: Option<G>,
    objects: usize,
    bytes: usize,
    /// Not the graveyard: its thread would keep itself alive.
    counts: Arc<Counts>,
}

/// In the thread, which frees one after the other.
impl<G> Drop for Buried<G> {
    fn drop(&mut self) {
        let (counts, garbage) = (&*self.counts, self.garbage.take());
        // For a moment the bytes are in both counts. If they were in neither, keys would be evicted for them.
        counts.left_bytes.store(i64::try_from(self.bytes).unwrap_or(i64::MAX), Ordering::Release);
        counts.waiting_bytes.fetch_sub(self.bytes, Ordering::Release);
        memory::follow(&counts.left_bytes, || drop(garbage));
        counts.left_bytes.store(0, Ordering::Release);
        counts.freed.fetch_add(self.objects, Ordering::Relaxed);
        counts.pending.fetch_sub(self.objects, Ordering::Release);
    }
}

impl Graveyard {
    /// Drops at once.
    pub fn immediate() -> Graveyard {
        Graveyard::default()
    }

    /// A graveyard and what its thread must receive and drop until the channel closes. The channel has no
    /// bound: what waits in it was in use before, so it is memory that is not yet free, never new.
    pub fn background() -> (Graveyard, Receiver<Garbage>) {
        let (sender, receiver) = crossbeam_channel::unbounded();
        let inner = Inner { thread: Some(sender), counts: Arc::default() };
        (Graveyard(Arc::new(inner)), receiver)
    }

    /// Drops `garbage`, which is `objects` values of keys and takes about `bytes` of memory, elsewhere if possible.
    pub fn bury(&self, garbage: impl Send + 'static, objects: usize, bytes: usize) {
        let counts = &self.0.counts;
        if self.0.thread.is_some() {
            let bytes = memory::plausible(bytes, self.unfreed_bytes());
            counts.pending.fetch_add(objects, Ordering::Relaxed);
            counts.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
            let counts = Arc::clone(counts);
            self.send(Buried { garbage: Some(garbage), objects, bytes, counts });
        }
    }

    /// Drops what is no value of a key, elsewhere if it consists of so many allocations that it takes long.
    #[inline]
    pub fn discard(&self, garbage: impl Send + 'static, allocations: usize) {
        if allocations > FREE_EFFORT_MAX {
            self.send(garbage);
        }
    }

    /// Drops a vector whose items own memory, or that is large itself, elsewhere if it takes long.
    #[inline]
    pub fn discard_vec<T: Send + 'static>(&self, items: Vec<T>) {
        let allocations = if std::mem::needs_drop::<T>() { items.len() } else { 1 };
        let bytes = items.capacity() * size_of::<T>();
        if allocations > FREE_EFFORT_MAX || bytes > FREE_BYTES_MAX {
            // The whole allocation: the rest would count as data, and evict keys, until the vector is freed.
            self.bury(items, 0, size_class(bytes));
        }
    }

    /// Drops a value that is in no store, elsewhere if it takes long.
    pub fn discard_body(&self, body: Body<'static>) {
        if body.is_dear_to_free() {
            self.send(body);
        }
    }

    /// Holds what is made on the way to a result, and discards it however that way ends.
    #[inline]
    pub fn temporary<T: Send + 'static>(&self, items: Vec<T>) -> Temporary<T> {
        Temporary { items, graveyard: self.clone() }
    }

    #[cold]
    fn send(&self, garbage: impl Send + 'static) {
        if let Some(thread) = &self.0.thread {
            // The thread is gone only when the process ends; the error hands the garbage back, to be
            // dropped here.
            drop(thread.send(Box::new(garbage)));
        }
    }

    /// Values that the background has freed since the last reset (INFO: lazyfreed_objects).
    pub fn freed(&self) -> usize {
        self.0.counts.freed.load(Ordering::Relaxed)
    }

    /// Counts what is freed from here on (CONFIG RESETSTAT).
    pub fn reset_freed(&self) {
        self.0.counts.freed.store(0, Ordering::Relaxed);
    }

    /// Values that are not freed yet, those that are being freed included (INFO:
    /// lazyfree_pending_objects).
    pub fn pending(&self) -> usize {
        self.0.counts.pending.load(Ordering::Acquire)
    }

    /// Memory that will be free soon (bytes), about: of buried values, and of large vectors without what their items own.
    pub fn unfreed_bytes(&self) -> usize {
        let counts = &self.0.counts;
        // In this order: a value that the thread begins with in between counts twice, and is never left out.
        let waiting = counts.waiting_bytes.load(Ordering::Acquire);
        let left = counts.left_bytes.load(Ordering::Acquire);
        waiting + usize::try_from(left).unwrap_or(0)
    }
}

/// A vector that is discarded when it is let go of; see [`Graveyard::temporary`].
#[derive(Debug)]
pub struct Temporary<T: Send + 'static> {
    items: Vec<T>,
    graveyard: Graveyard,
}

impl<T: Send + 'static> Deref for Temporary<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.items
    }
}

impl<T: Send + 'static> DerefMut for Temporary<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        &mut self.items
    }
}

impl<T: Send + 'static> Drop for Temporary<T> {
    fn drop(&mut self) {
        self.graveyard.discard_vec(std::mem::take(&mut self.items));
    }
}

/// What is taken out of a collection part by part: a few parts are dropped where they are, the others are kept for the
/// graveyard. So a change of a few elements allocates nothing, and one of a million frees next to nothing.
#[derive(Debug)]
pub(crate) struct Remains<T> {
    dropped: usize,
    kept: Vec<T>,
}

impl<T: Send + 'static> Remains<T> {
    pub(crate) fn new() -> Remains<T> {
        Remains { dropped: 0, kept: Vec::new() }
    }

    #[inline]
    pub(crate) fn add(&mut self, part: T) {
        if self.dropped < FREE_EFFORT_MAX {
            self.dropped += 1;
        } else {
            self.kept.push(part);
        }
    }

    pub(crate) fn bury(self, graveyard: &Graveyard) {
        if !self.kept.is_empty() {
            graveyard.send(self.kept);
        }
    }
}
