//! Deadlines of connections: until they are ready for use, and until the peer sends something.
//!
//! Invariant: an open connection has at most two entries, one for each. Of a closed one at most the first is left, until its
//! time comes.

use std::io;
use std::time::{Duration, Instant};

use super::{CloseReason, Driver, Event, Token};
use crate::connection::Connection;

impl Driver {
    /// Ends the connection with `TimedOut` unless the peer sends something within `patience`. Any input, or its end, removes
    /// the deadline: call this again to wait for more. A connection whose input is full is not ended.
    pub fn expect_input(&mut self, token: Token, patience: Duration) {
        let until = Instant::now().checked_add(patience);
        let Some(connection) = self.get_mut(token) else { return };
        let earlier = std::mem::replace(&mut connection.input_until, until);
        if let Some(earlier) = earlier {
            self.deadlines.remove(&(earlier, token));
        }
        if let Some(until) = until {
            self.deadlines.insert((until, token));
        }
    }

    /// Ends the connection with `TimedOut` unless the handshakes of TCP and TLS are done within `patience`.
    pub(super) fn limit_set_up(&mut self, token: Token, patience: Duration) {
        if self.get(token).is_none_or(Connection::is_ready) {
            return;
        }
        if let Some(until) = Instant::now().checked_add(patience) {
            self.deadlines.insert((until, token));
        }
    }

    /// How long until the next deadline; those that were met are forgotten.
    pub(super) fn next_deadline(&mut self) -> Option<Duration> {
        while let Some(&(until, token)) = self.deadlines.first() {
            if self.get(token).is_some_and(|connection| connection.is_bound_by(until)) {
                return Some(until.saturating_duration_since(Instant::now()));
            }
            self.deadlines.pop_first();
        }
        None
    }

    /// Ends the connections whose deadline has passed.
    pub(super) fn end_overdue(&mut self, events: &mut Vec<Event>) {
        while self.next_deadline().is_some_and(|left| left.is_zero()) {
            let (_, token) = self.deadlines.pop_first().expect("there is one that has passed");
            self.end(token, CloseReason::Failed(io::ErrorKind::TimedOut.into()), events);
        }
    }
}
