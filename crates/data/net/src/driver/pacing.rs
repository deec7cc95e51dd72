//! Reads that wait because clients have sent and got more than they may: see [`Pace`].
//!
//! Invariant: a connection whose read waits has `read_queued`, so that nothing else reads it. It is listed once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::{Driver, Event, Token};
use crate::pace::Pace;

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// `None`: there is no bound.
    pace: Option<Arc<Pace>>,
    /// In the order in which they came.
    waiting: VecDeque<Token>,
}

impl Pacing {
    /// Counts bytes of a paced connection.
    #[inline]
    pub(super) fn spend(&self, bytes: usize) {
        if let Some(pace) = &self.pace {
            pace.spend(bytes);
        }
    }

    /// Whether the read of a paced connection has to wait. It is then tried again by itself.
    #[inline]
    pub(super) fn puts_off(&mut self, token: Token) -> bool {
        let puts_off = self.delay().is_some();
        if puts_off {
            self.waiting.push_back(token);
        }
        puts_off
    }

    /// Whether paced connections may have to wait at all.
    #[inline]
    pub(super) fn is_bound(&self) -> bool {
        self.pace.is_some()
    }

    fn delay(&self) -> Option<Duration> {
        self.pace.as_ref()?.delay()
    }

    /// How long until the first of those that wait is read.
    pub(super) fn patience(&self) -> Option<Duration> {
        (!self.waiting.is_empty()).then(|| self.delay().unwrap_or_default())
    }
}

impl Driver {
    /// Bounds what all paced connections send and get together. Reads wait while that is too much; `None`: there is no bound.
    pub fn set_pace(&mut self, pace: Option<Arc<Pace>>) {
        self.pacing.pace = pace;
    }

    /// Whether the bytes of the connection count for [`Driver::set_pace`]. At first they do not.
    pub fn set_paced(&mut self, token: Token, is_paced: bool) {
        if let Some(connection) = self.get_mut(token) {
            connection.is_paced = is_paced;
        }
    }

    /// Reads from the connections that have waited, as far as they may go on.
    pub(super) fn read_put_off(&mut self, events: &mut Vec<Event>) {
        for _ in 0..self.pacing.waiting.len() {
            if self.pacing.delay().is_some() {
                return;
            }
            let Some(token) = self.pacing.waiting.pop_front() else { return };
            if let Some(connection) = self.get_mut(token) {
                connection.read_queued = false;
                self.read(token, events);
            }
        }
    }
}
