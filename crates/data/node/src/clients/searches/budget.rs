//! Keeps the memory of all queries of a node within one budget. A **long** query is one that its first slice did not complete.
//!
//! Beyond the budget, no long query begins, and only the oldest running query reads on. That query always gets to its end,
//! so the memory is at most the budget and one query. Short queries never wait.

use base::Awake;

use super::{Stage, Wait};
use crate::clients::threads::THREADS_MAX;

/// The budget is this part of `maxmemory`, within the two bounds.
const PART_OF_MAXMEMORY: u64 = 8;
const BYTES_MIN: u64 = 8 << 20;
const BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    is_spent: bool,
    /// When the oldest running long query began.
    oldest: Option<Awake>,
    /// The long queries in threads. Their memory shows only when their step has run.
    in_threads: usize,
}

impl Budget {
    pub(super) fn of<'w>(
        waits: impl Iterator<Item = &'w Wait> + Clone,
        used_bytes: usize,
        maxmemory: u64,
    ) -> Budget {
        let bytes = if maxmemory == 0 {
            BYTES_MAX
        } else {
            (maxmemory / PART_OF_MAXMEMORY).clamp(BYTES_MIN, BYTES_MAX)
        };
        let running = waits.filter(|wait| wait.is_long && !matches!(wait.stage, Stage::Begin));
        let is_in_thread =
            |wait: &&Wait| matches!(wait.stage, Stage::Selecting(_) | Stage::Answering(_));
        Budget {
            is_spent: used_bytes as u64 > bytes,
            oldest: running.clone().map(|wait| wait.began).min(),
            in_threads: running.filter(is_in_thread).count(),
        }
    }

    /// Whether a further long query may begin.
    pub(crate) fn admits(self) -> bool {
        self.oldest.is_none() || !self.is_spent && self.in_threads < THREADS_MAX
    }

    pub(super) fn lets_read(self, wait: &Wait) -> bool {
        !self.is_spent || self.oldest.is_none_or(|oldest| wait.began <= oldest)
    }
}
