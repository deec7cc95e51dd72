//! Measures the memory of running queries. Eviction leaves that memory out: evicting a key makes a view copy that key.
//!
//! The allocator does the counting, in whichever thread works for the query. So no step has to estimate its rows.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use crate::{Graveyard, memory};

/// A larger query may have left rows in the graveyard.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// The memory of one query. It counts until all clones are dropped, and the graveyard has freed the rows.
#[derive(Clone, Debug)]
pub struct QueryMemory {
    sum: Arc<AtomicI64>,
    graveyard: Graveyard,
}

#[derive(Debug, Default)]
pub(crate) struct Queries(Vec<Weak<AtomicI64>>);

fn bytes_of(sum: &AtomicI64) -> usize {
    usize::try_from(sum.load(Ordering::Relaxed)).unwrap_or(0)
}

impl Queries {
    pub(super) fn open(&mut self, graveyard: Graveyard) -> QueryMemory {
        let sum = Arc::default();
        self.0.retain(|sum| sum.strong_count() > 0);
        self.0.push(Arc::downgrade(&sum));
        QueryMemory { sum, graveyard }
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().filter_map(Weak::upgrade).map(|sum| bytes_of(&sum)).sum()
    }
}

impl QueryMemory {
    /// Runs `work`, and counts its allocations and frees for this query.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        memory::follow(&self.sum, work)
    }

    /// Runs `work` without counting it for the running query. For memory that stays after the query, such as an index.
    pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
        memory::follow(&AtomicI64::new(0), work)
    }
}

impl Drop for QueryMemory {
    fn drop(&mut self) {
        if bytes_of(&self.sum) > SMALL_BYTES_MAX {
            // The rows may still wait in the graveyard. This clone queues behind them, so they count until they are freed.
            self.graveyard.discard(Arc::clone(&self.sum), usize::MAX);
        }
    }
}
