//! Sockets that epoll announces: they are read until they have no more, or their share of the turn is used up. Also what is
//! the same for bytes that the ring moves.

use std::{io, mem};

use super::{CloseReason, Driver, Event, LISTENER_BIT, Token, find, source_of, token_of};
use crate::connection::{Progress, Reception};
use crate::listener::ListenerId;
use crate::poll::Ready;
use crate::socket::Socket;

impl Driver {
    pub(super) fn handle(&mut self, announced: Ready, events: &mut Vec<Event>) {
        if announced.source & LISTENER_BIT != 0 {
            let number = (announced.source & (LISTENER_BIT - 1)) as u32;
            return self.newcomers.announce(ListenerId(number));
        }
        let token = token_of(announced.source);
        let Some(connection) = self.get_mut(token) else { return };
        connection.ended |= announced.ended;
        let is_connected = connection.is_connecting && announced.writable;
        connection.is_connecting &= !announced.writable;
        if announced.writable && connection.write_blocked {
            // Only `flush` sends: its caller decides whether anything may leave at all.
            connection.write_blocked = false;
            self.queue_write(token);
        }
        if announced.readable || announced.ended {
            self.read(token, events);
        }
        if is_connected {
            self.reconsider(token);
        }
    }

    /// Reads from a connection whose bytes epoll announces, if it is time.
    pub(super) fn read(&mut self, token: Token, events: &mut Vec<Event>) {
        let Some(connection) = find(&mut self.connections, token) else { return };
        if connection.read_queued || connection.reception != Reception::Announced {
            return;
        }
        if connection.is_handshake_due() {
            return self.queue_handshake(token, events);
        }
        if connection.is_full() {
            connection.read_stalled = true;
            return;
        }
        if connection.is_paced && self.pacing.puts_off(token) {
            connection.read_queued = true;
            return;
        }
        self.receive(token, events);
    }

    /// Reads what has come, without asking whether it is time.
    pub(super) fn receive(&mut self, token: Token, events: &mut Vec<Event>) {
        let Some(connection) = find(&mut self.connections, token) else { return };
        let before = connection.input.len();
        let result = connection.read(&mut self.read_buffer);
        if connection.wants_write() && !connection.write_queued {
            connection.write_queued = true;
            self.writes.push(token);
        }
        let (count, progress) = match result {
            Ok(done) => done,
            Err(error) if self.outlives(token, &error) => {
                (self.input_length(token) - before, Progress::Ended)
            }
            Err(error) => return self.end(token, CloseReason::Failed(error), events),
        };
        if count > 0 {
            self.note_received(token, count, events);
        }
        let Some(connection) = find(&mut self.connections, token) else { return };
        let has_ended = progress == Progress::Ended;
        if let Some(until) = connection.input_until.take_if(|_| has_ended) {
            self.deadlines.remove(&(until, token));
        }
        // Bytes that came before the end get their turn first.
        let later = progress == Progress::More || (has_ended && count > 0 && !connection.closing);
        if later {
            connection.read_queued = true;
            self.reads.push(token);
        } else if has_ended && !connection.is_end_told {
            connection.is_end_told = true;
            events.push(Event::Ended { token });
        } else if count > 0 && self.ring.is_some() {
            self.note_announced(token, count);
        }
    }

    /// Bytes of a connection were appended to its input.
    pub(super) fn note_received(&mut self, token: Token, count: usize, events: &mut Vec<Event>) {
        let Some(connection) = find(&mut self.connections, token) else { return };
        if connection.is_paced {
            self.pacing.spend(count);
        }
        if !mem::take(&mut connection.is_new) {
            self.newcomers.note_others();
        }
        if let Some(until) = connection.input_until.take() {
            self.deadlines.remove(&(until, token));
        }
        if connection.closing {
            connection.input = Vec::new();
        } else {
            events.push(Event::Received { token, count });
        }
    }

    /// Sends what is released of a connection, as much as the socket takes.
    pub(super) fn write(&mut self, token: Token) {
        let Some(connection) = self.get_mut(token) else { return };
        let before = connection.output.pending();
        let result = connection.write();
        let bytes = before - connection.output.pending();
        self.note_sent(token, bytes);
        let result = result.and_then(|progress| self.watch_room(token).map(|()| progress));
        let Some(connection) = self.get_mut(token) else { return };
        let reason = match result {
            Ok(Progress::More) => {
                connection.write_queued = true;
                self.writes.push(token);
                return;
            }
            Ok(_) if connection.closing && connection.is_flushed() => CloseReason::Flushed,
            Ok(_) if connection.write_blocked => return self.reconsider(token),
            Ok(_) => return,
            Err(error) if self.outlives(token, &error) => return,
            Err(error) => CloseReason::Failed(error),
        };
        self.close_later(token, reason);
    }

    /// Asks for the room in a Unix socket only while the socket is full. Otherwise each read of the peer would wake this thread
    /// (`unix_write_space` in Linux). TCP announces room only after a write has found none.
    fn watch_room(&mut self, token: Token) -> io::Result<()> {
        let Some(connection) = find(&mut self.connections, token) else { return Ok(()) };
        let is_wanted = connection.write_blocked;
        if connection.watches_room == is_wanted || !matches!(connection.socket, Socket::Unix(_)) {
            return Ok(());
        }
        connection.watches_room = is_wanted;
        self.poll.watch_room(connection.socket.source(), source_of(token), is_wanted)
    }

    /// Bytes of a connection's output are in the kernel's hands.
    pub(super) fn note_sent(&mut self, token: Token, bytes: usize) {
        let Some(connection) = self.get_mut(token) else { return };
        let (spent, is_paced) = (connection.output.take_spent(), connection.is_paced);
        self.keep_spent(spent);
        if is_paced {
            self.pacing.spend(bytes);
        }
        self.sent.bytes += bytes as u64;
        self.sent.writes += u64::from(bytes > 0);
    }

    /// Whether the connection stays after this error, for the sake of its input: see [`Driver::keep_input`].
    #[cold]
    pub(super) fn outlives(&mut self, token: Token, error: &io::Error) -> bool {
        let is_reset =
            matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset);
        let Some(connection) = self.get_mut(token) else { return false };
        if !is_reset || !connection.keeps_input || connection.closing {
            return false;
        }
        connection.ended = true;
        if !connection.is_mute {
            self.mute(token);
            self.resume_reading(token);
        }
        true
    }

    /// Ends a connection; the event is among those of this turn.
    pub(super) fn end(&mut self, token: Token, reason: CloseReason, events: &mut Vec<Event>) {
        if self.drop_connection(token) {
            events.push(Event::Closed { token, reason });
        }
    }

    /// Ends a connection; the next `wait` tells of it.
    pub(super) fn close_later(&mut self, token: Token, reason: CloseReason) {
        if self.drop_connection(token) {
            self.untold.push(Event::Closed { token, reason });
        }
    }
}
