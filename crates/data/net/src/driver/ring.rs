//! Connections whose bytes io_uring moves: short requests and short replies, where each system call counts.
//!
//! ```text
//!         .-- long input, full socket, end of the stream, bounded pace --.
//!         |                                                              v
//!       ring: requests come and replies leave          epoll: announced, read and written one by one
//!         |   with one system call for all of them                       |    (sockets.rs)
//!         ^                                                              v
//!         '-------------- connected, or some short inputs in a row ------'
//! ```
//!
//! Listeners, TLS, Unix sockets and connections that are being made stay with epoll, which the ring watches. How connections are accepted, refused
//! and bounded is therefore the same with and without a ring.
//!
//! Invariants
//! - Either the ring or epoll brings the bytes of a connection. Epoll begins when the ring has said that its receive has ended.
//! - The ring has at most one send of a connection, and nothing else is written to its socket before that has ended.

use std::io;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::Shutdown;

use super::{CloseReason, Driver, Event, SHORT_INPUT_BYTES, Token, find, source_of, token_of};
use crate::connection::{Connection, Reception};
use crate::uring::{Arrival, SEND_BYTES_MAX};

/// Short inputs in a row that bring a connection back from epoll.
const SHORT_READS_MIN: u8 = 16;

impl Driver {
    /// Whether io_uring moves the bytes of connections that suit it.
    pub fn has_ring(&self) -> bool {
        self.ring.is_some()
    }

    /// Why [`Backend::Auto`](crate::Backend::Auto) has come to epoll. Told once.
    pub fn take_refusal(&mut self) -> Option<io::Error> {
        self.refusal.take()
    }

    /// How long the ring had nothing to do since the last call. `None`: there is none, and the waits are for the owner to measure.
    pub fn take_idle(&mut self) -> Option<Duration> {
        self.ring.as_mut().map(|ring| ring.take_idle())
    }

    // --- who brings the bytes

    fn suits_ring(&self, token: Token) -> bool {
        let suits = |connection: &Connection| {
            connection.suits_ring() && !(connection.is_paced && self.pacing.is_bound())
        };
        self.get(token).is_some_and(suits)
    }

    /// Has the bytes of a connection come that nobody brings at the moment.
    pub(super) fn begin_reception(&mut self, token: Token) -> io::Result<()> {
        let suits_ring = self.suits_ring(token);
        let Some(connection) = find(&mut self.connections, token) else { return Ok(()) };
        match &mut self.ring {
            Some(ring) if suits_ring && connection.reception != Reception::Leaving => {
                connection.reception = Reception::Ring;
                ring.receive(&connection.socket, source_of(token))
            }
            _ => {
                (connection.reception, connection.short_reads) = (Reception::Announced, 0);
                connection.watches_room = true;
                self.poll.add_source_both(connection.socket.source(), source_of(token))
            }
        }
    }

    /// Hands a connection over from the ring to epoll, or back, if the other one suits it now.
    pub(super) fn reconsider(&mut self, token: Token) {
        let suits_ring = self.suits_ring(token);
        let Some(ring) = &mut self.ring else { return };
        let Some(connection) = find(&mut self.connections, token) else { return };
        let done = match (connection.reception, suits_ring) {
            (Reception::Ring, false) => {
                connection.reception = Reception::Leaving;
                ring.cancel(source_of(token))
            }
            (Reception::Announced, true) => {
                let removed = self.poll.remove(connection.socket.source());
                removed.and_then(|()| self.begin_reception(token))
            }
            _ => Ok(()),
        };
        if let Err(error) = done {
            self.close_later(token, CloseReason::Failed(error));
        }
    }

    /// Epoll has announced this input.
    pub(super) fn note_announced(&mut self, token: Token, count: usize) {
        let Some(connection) = self.get_mut(token) else { return };
        let is_short = count <= SHORT_INPUT_BYTES;
        connection.short_reads = if is_short { connection.short_reads + 1 } else { 0 };
        if connection.short_reads >= SHORT_READS_MIN {
            connection.short_reads = 0;
            self.reconsider(token);
        }
    }

    /// Has nobody bring the bytes of a connection any more that is about to be closed, or to leave the driver.
    pub(super) fn end_reception(&mut self, connection: &mut Connection) {
        let ring = self.ring.as_mut().filter(|_| connection.reception != Reception::Announced);
        let Some(ring) = ring else {
            // Failing means that epoll does not know the socket, which is what is wanted.
            let _ = self.poll.remove(connection.socket.source());
            return;
        };
        // Its number may be that of another file as soon as it is closed. If this fails, so does the next wait.
        let _ = ring.submit();
        // The ring holds the socket until its receive has ended. This ends it, and the peer hears of it now.
        let _ = rustix::net::shutdown(&connection.socket, Shutdown::Both);
    }

    /// Has epoll take over a connection whose bytes the ring brings, now: what has come is then in its input, or still in the
    /// socket.
    pub(super) fn withdraw(&mut self, token: Token) -> io::Result<()> {
        self.finish_sends();
        let (Some(ring), Some(connection)) = (&mut self.ring, find(&mut self.connections, token))
        else {
            return Ok(());
        };
        if connection.reception == Reception::Ring {
            connection.reception = Reception::Leaving;
            ring.cancel(source_of(token))?;
        }
        // Others have input as well, of which the next wait tells.
        let mut events = Vec::new();
        let is_leaving = |connection: &Connection| connection.reception == Reception::Leaving;
        while self.get(token).is_some_and(is_leaving) {
            if let Some(ring) = &mut self.ring {
                ring.wait(Some(Duration::ZERO))?;
            }
            self.take_arrivals(&mut events);
        }
        self.untold.append(&mut events);
        Ok(())
    }

    // --- what comes

    /// Whether the ring has brought something that was not looked at.
    pub(super) fn has_arrivals(&self) -> bool {
        self.ring.as_ref().is_some_and(|ring| !ring.arrivals().is_empty())
    }

    /// Whether the ring has brought a short input of another connection than `busy`.
    pub(super) fn has_short_arrival(&self, busy: Token) -> bool {
        let Some(ring) = &self.ring else { return false };
        // What one connection has sent comes in a row.
        ring.arrivals().chunk_by(|one, next| one.source == next.source).any(|pieces| {
            let bytes: usize = pieces.iter().map(|piece| piece.outcome.unwrap_or(0)).sum();
            (1..=SHORT_INPUT_BYTES).contains(&bytes) && token_of(pieces[0].source) != busy
        })
    }

    /// Takes over what the ring has brought.
    pub(super) fn take_arrivals(&mut self, events: &mut Vec<Event>) {
        let Some(mut arrivals) = self.ring.as_mut().map(|ring| ring.take_arrivals()) else {
            return;
        };
        for arrival in arrivals.drain(..) {
            self.take_arrival(arrival, events);
        }
        if let Some(ring) = &mut self.ring {
            ring.reuse(arrivals, Vec::new());
        }
    }

    fn take_arrival(&mut self, arrival: Arrival, events: &mut Vec<Event>) {
        let Arrival { source, outcome, piece, is_last } = arrival;
        let (token, count) = (token_of(source), outcome.unwrap_or(0));
        let connection = find(&mut self.connections, token);
        if let (Some(ring), Some(piece)) = (&mut self.ring, piece) {
            if let Some(connection) = connection {
                connection.input.extend_from_slice(ring.bytes(&piece, count));
            }
            ring.give_back(piece);
        }
        if count > 0 {
            self.note_received(token, count, events);
        }
        let Some(connection) = self.get_mut(token) else { return };
        match outcome {
            // Epoll announces it again, so that bytes that came before it get their turn first.
            Ok(0) => connection.ended = true,
            Err(error) if !is_passing(error) && !self.outlives(token, &io::Error::from(error)) => {
                return self.end(token, CloseReason::Failed(error.into()), events);
            }
            _ => {}
        }
        if !is_last {
            self.reconsider(token);
        } else if let Err(error) = self.begin_reception(token) {
            self.end(token, CloseReason::Failed(error), events);
        }
    }

    // --- what leaves

    /// Leaves the output of a connection to the ring, if it is short. `false`: it is for the caller to write.
    pub(super) fn send_by_ring(&mut self, token: Token) -> bool {
        let (Some(ring), Some(connection)) = (&mut self.ring, find(&mut self.connections, token))
        else {
            return false;
        };
        if connection.sending > 0 {
            // The kernel had no memory for the last one. It goes first.
            self.queue_write(token);
            return true;
        }
        if connection.reception != Reception::Ring || connection.closing {
            return false;
        }
        let bytes = connection.output.all_sendable().unwrap_or_default();
        if bytes.is_empty() || bytes.len() > SEND_BYTES_MAX {
            return false;
        }
        // It fails if the kernel lacks memory, which one system call more may not need.
        let is_queued = ring.send(&connection.socket, source_of(token), bytes).unwrap_or(false);
        if is_queued {
            connection.sending = bytes.len();
        }
        is_queued
    }

    /// Has everything leave that was left to the ring. What the kernel has no memory for stays there until the next call.
    pub(super) fn finish_sends(&mut self) {
        let Some(ring) = &mut self.ring else { return };
        if ring.has_sends() {
            // The next wait meets the same error, and tells it.
            let _ = ring.submit();
        }
        let mut departures = ring.take_departures();
        for (source, outcome) in departures.drain(..) {
            self.end_send(token_of(source), outcome);
        }
        if let Some(ring) = &mut self.ring {
            ring.reuse(Vec::new(), departures);
        }
    }

    fn end_send(&mut self, token: Token, outcome: Result<usize, Errno>) {
        let Some(connection) = self.get_mut(token) else { return };
        // 0: the connection was muted meanwhile, and its output is gone.
        let offered = std::mem::take(&mut connection.sending);
        let bytes = outcome.unwrap_or(0).min(offered);
        connection.output.advance(bytes);
        connection.write_blocked |= bytes < offered;
        self.note_sent(token, bytes);
        match outcome {
            Err(error) if !is_passing(error) => {
                let is_kept = self.outlives(token, &io::Error::from(error));
                if !is_kept {
                    self.close_later(token, CloseReason::Failed(error.into()));
                }
            }
            _ if bytes < offered => self.reconsider(token),
            _ if self.is_memory_scarce => self.trim_buffers(token),
            _ => {}
        }
    }
}

/// Whether a request has ended for a reason that is none of its connection's: there was no memory for it, the socket was full, or it
/// was cancelled.
fn is_passing(error: Errno) -> bool {
    matches!(error, Errno::NOBUFS | Errno::AGAIN | Errno::INTR | Errno::CANCELED)
}
