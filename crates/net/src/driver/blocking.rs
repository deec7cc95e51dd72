//! In a flood the system drops the attempts of refused addresses, so that they take no time and no place in a listener's queue.
//!
//! ```text
//!   refused in a flood --> its network joins the filter of the guarded listeners --> attempts are dropped, and counted
//!                                                | after a second, or when the rules change
//!                                                '--> no filter; if it has dropped many, the next refusal begins another
//! ```
//!
//! Invariant: a blocked network has only addresses that were refused, or would have been, less than [`BLOCK`] ago.

use std::time::{Duration, Instant};

use base::Network;

use super::Driver;
use crate::filter::NETWORKS_MAX;

/// How long a filter stays.
const BLOCK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Blocking {
    networks: Vec<Network>,
    /// How many of them the listeners know.
    attached: usize,
    /// `None`: nothing is blocked.
    until: Option<Instant>,
    /// Attempts that this filter has dropped.
    dropped: u64,
}

impl Blocking {
    /// Blocks a network from the end of this slice on, unless the filter is full.
    pub(super) fn add(&mut self, network: Network) {
        let is_known = self.networks.iter().any(|known| known.covers(&network));
        if !is_known && self.networks.len() < NETWORKS_MAX {
            self.networks.push(network);
            self.until.get_or_insert_with(|| Instant::now() + BLOCK);
        }
    }

    /// How long until the filter is removed.
    #[inline]
    pub(super) fn patience(&self) -> Option<Duration> {
        self.until.map(|until| until.saturating_duration_since(Instant::now()))
    }
}

impl Driver {
    /// Tells the listeners of networks that were added.
    pub(super) fn update_filters(&mut self) {
        let Blocking { networks, attached, .. } = &mut self.blocking;
        if std::mem::replace(attached, networks.len()) < networks.len() {
            let guarded = self.listeners.iter_mut().filter(|listener| listener.is_guarded);
            guarded.for_each(|listener| listener.block(networks));
        }
    }

    /// Counts what the filters have dropped since the last call as refused.
    pub(super) fn count_dropped(&mut self) {
        let dropped = self.listeners.iter_mut().map(|listener| listener.take_dropped()).sum();
        self.blocking.dropped += dropped;
        self.refusing.note_dropped(dropped);
    }

    /// Removes the filters if their time is over.
    #[inline]
    pub(super) fn end_overdue_block(&mut self) {
        if self.blocking.patience().is_some_and(|left| left.is_zero()) {
            let dropped = self.end_block();
            self.refusing.begin_second(dropped);
        }
    }

    /// Removes the filters. Returns how many attempts they have dropped.
    pub(super) fn end_block(&mut self) -> u64 {
        self.count_dropped();
        self.listeners.iter_mut().for_each(|listener| listener.unblock());
        std::mem::take(&mut self.blocking).dropped
    }
}

#[cfg(test)]
impl Blocking {
    /// Moves the end of the filter, so that no test depends on the clock.
    pub(super) fn end_at(&mut self, until: Instant) {
        *self.until.as_mut().expect("something is blocked") = until;
    }
}
