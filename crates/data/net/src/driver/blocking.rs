//! In a flood the system drops the attempts of refused addresses, so that they take no time and no place in a listener's queue.
//!
//! ```text
//!   refused in a flood --> its network joins the filter of the guarded listeners --> attempts are dropped, and counted
//!                                                | after a second
//!                                                |--> it has dropped many: networks outside of the list stay for another one
//!                                                '--> the others are removed; all are when the rules change
//! ```
//!
//! Invariant: a blocked network has only addresses that were refused, or would have been, less than [`BLOCK`] ago.

use std::time::{Duration, Instant};

use base::Network;
use base::access::Refusal;

use super::Driver;
use crate::admission::FLOOD_PER_SECOND;
use crate::filter::NETWORKS_MAX;

/// How long a filter stays.
const BLOCK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Blocking {
    networks: Vec<Network>,
    /// Those of them that are outside of the list, and so are refused for as long as the rules hold.
    outside: Vec<Network>,
    /// How many of them the listeners know.
    attached: usize,
    /// `None`: nothing is blocked.
    until: Option<Instant>,
    /// Attempts that this filter has dropped.
    dropped: u64,
}

impl Blocking {
    /// Blocks a network from the end of this slice on, unless the filter is full.
    pub(super) fn add(&mut self, network: Network, why: Refusal) {
        let is_known = self.networks.iter().any(|known| known.covers(&network));
        if !is_known && self.networks.len() < NETWORKS_MAX {
            self.networks.push(network);
            self.outside.extend((why == Refusal::Network).then_some(network));
            self.until.get_or_insert_with(|| Instant::now() + BLOCK);
        }
    }

    /// How long until the filter ends or is renewed.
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

    /// Ends or renews the filters if their time is over.
    #[inline]
    pub(super) fn end_overdue_block(&mut self) {
        if self.blocking.patience().is_some_and(|left| left.is_zero()) {
            self.renew_block();
        }
    }

    /// Keeps what is outside of the list if the flood goes on: without a filter it fills a listener's queue within milliseconds.
    fn renew_block(&mut self) {
        self.count_dropped();
        let Blocking { outside, dropped, .. } = std::mem::take(&mut self.blocking);
        let is_flood = dropped > FLOOD_PER_SECOND;
        self.refusing.begin_second(is_flood);
        // A full filter begins anew, since the flood may come from other networks by now.
        if !is_flood || outside.is_empty() || outside.len() == NETWORKS_MAX {
            return self.end_block();
        }
        outside.into_iter().for_each(|network| self.blocking.add(network, Refusal::Network));
        self.update_filters();
    }

    /// Removes the filters.
    pub(super) fn end_block(&mut self) {
        self.count_dropped();
        self.listeners.iter_mut().for_each(|listener| listener.unblock());
        self.blocking = Blocking::default();
    }
}

#[cfg(test)]
impl Blocking {
    /// Moves the end of the filter, so that no test depends on the clock.
    pub(super) fn end_at(&mut self, until: Instant) {
        *self.until.as_mut().expect("something is blocked") = until;
    }
}
