//! One connection: its socket, its buffers, and what is still to be done with it.

use std::io;
use std::time::Instant;

use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags};

use crate::address::Address;
use crate::admission::Unknown;
use crate::encrypted::Encrypted;
use crate::output::Output;
use crate::socket::Socket;

/// Bytes that one connection may hand over per turn, so that no client starves the others.
pub(crate) const READ_BYTES_MAX: usize = 1 << 20;
/// Bytes that one connection may send per turn.
pub(crate) const WRITE_BYTES_MAX: usize = 512 << 10;
/// An input this long (bytes) is a large argument on its way: it is read in place, not by way of
/// the shared buffer.
const DIRECT_READ_BYTES_MIN: usize = 32 << 10;
/// Input that nobody has consumed (bytes) above which the peer is not read from: it then waits in the
/// sockets, and at last at the peer. [`Driver::allow_input`](crate::Driver::allow_input) raises it.
pub(crate) const INPUT_AHEAD_MAX: usize = 256 << 10;
/// An empty input buffer above this capacity (bytes) is given back at once.
const KEPT_CAPACITY_MAX: usize = 64 << 10;

/// Who brings the bytes of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reception {
    /// Epoll announces them, and the driver reads.
    Announced,
    /// The ring.
    Ring,
    /// The ring until its receive has ended, then epoll.
    Leaving,
    /// An I/O thread, which has the socket and the TLS session.
    Thread,
}

/// How a read or write of this turn ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// Nothing more to do until epoll says so.
    Idle,
    /// The share of the turn is used up; go on in the next one.
    More,
    /// The peer sends no more.
    Ended,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) generation: u32,
    pub(crate) socket: Socket,
    pub(crate) peer: Address,
    /// This side's address.
    pub(crate) local: Address,
    pub(crate) reception: Reception,
    /// Short inputs in a row that were read while epoll announced them.
    pub(crate) short_reads: u8,
    /// Grows with inputs that favour a move to an I/O thread, or back. The socket moves at a threshold.
    pub(crate) move_score: u16,
    /// The owner allows that the socket moves to an I/O thread.
    pub(crate) is_lendable: bool,
    pub(crate) input: Vec<u8>,
    pub(crate) output: Output,
    /// Bytes at the front of the output that the ring is sending.
    pub(crate) sending: usize,
    /// It speaks TLS.
    pub(crate) encrypted: Option<Box<Encrypted>>,
    /// Input (bytes) at which reading stops until some is consumed.
    pub(crate) input_bound: usize,
    /// Length that the input will have when its first request is complete (bytes); 0: unknown.
    pub(crate) input_expected: usize,
    /// There may be more to read, but `input` has reached its bound.
    pub(crate) read_stalled: bool,
    /// Listed in the driver's `reads`: to be read again without an announcement.
    pub(crate) read_queued: bool,
    /// Listed in the driver's `writes`.
    pub(crate) write_queued: bool,
    /// It began here, and the peer has not answered yet.
    pub(crate) is_connecting: bool,
    /// The peer must have sent something by then.
    pub(crate) input_until: Option<Instant>,
    /// The socket took less than was offered; epoll announces when it takes more.
    pub(crate) write_blocked: bool,
    /// Epoll announces room in the socket.
    pub(crate) watches_room: bool,
    /// The announcement said that the peer ended: read until the end shows.
    pub(crate) ended: bool,
    /// The owner knows that the peer sends no more.
    pub(crate) is_end_told: bool,
    /// Close as soon as the output is empty; input is ignored from now on.
    pub(crate) closing: bool,
    /// Nothing more is sent.
    pub(crate) is_mute: bool,
    /// A reset by the peer ends only the output: the input stays until the owner closes the connection.
    pub(crate) keeps_input: bool,
    /// Its bytes count for the pace of the driver.
    pub(crate) is_paced: bool,
    /// It was accepted, and has sent nothing yet.
    pub(crate) is_new: bool,
    /// Counts it among those whose peer has not authenticated.
    pub(crate) unknown: Option<Unknown>,
}

impl Connection {
    /// The driver numbers it.
    pub(crate) fn new(
        socket: Socket,
        peer: Address,
        local: Address,
        encrypted: Option<Box<Encrypted>>,
    ) -> Connection {
        Connection {
            generation: 0,
            socket,
            peer,
            local,
            reception: Reception::Announced,
            short_reads: 0,
            move_score: 0,
            is_lendable: true,
            input: Vec::new(),
            output: Output::default(),
            sending: 0,
            encrypted,
            input_bound: INPUT_AHEAD_MAX,
            input_expected: 0,
            read_stalled: false,
            read_queued: false,
            write_queued: false,
            is_connecting: false,
            input_until: None,
            write_blocked: false,
            watches_room: false,
            ended: false,
            is_end_told: false,
            closing: false,
            is_mute: false,
            keeps_input: false,
            is_paced: false,
            is_new: false,
            unknown: None,
        }
    }

    /// Whether reading has to wait until input was consumed. The rest of a peer that has ended is read
    /// anyway: it is no more than the sockets hold, and the end shows only after it.
    pub(crate) fn is_full(&self) -> bool {
        self.input.len() >= self.input_bound && !self.ended && !self.closing
    }

    /// Whether the ring is the one to bring its bytes: it is for short requests, and for nothing that has to wait.
    pub(crate) fn suits_ring(&self) -> bool {
        let waits = self.is_connecting || self.write_blocked || self.read_stalled;
        let is_special = self.encrypted.is_some() || self.ended || self.read_queued;
        // A multishot receive can miss the end of a Unix socket's stream (liburing, issue 1549; seen on Linux 7.3).
        let is_tcp = matches!(self.socket, Socket::Tcp(_));
        is_tcp && !waits && !is_special && self.input.len() < DIRECT_READ_BYTES_MIN
    }

    /// Whether the socket can move to an I/O thread now: nothing is unfinished, and the peer has authenticated.
    pub(crate) fn suits_thread(&self) -> bool {
        let waits = self.write_blocked || self.read_stalled || self.read_queued || self.sending > 0;
        let is_ending = self.ended || self.is_end_told || self.closing || self.is_mute;
        let is_allowed = self.is_lendable && self.unknown.is_none();
        is_allowed && self.is_ready() && !waits && !self.wants_write() && !is_ending
    }

    /// Whether a write would do something without the owner's doing: TLS has something to say, or output was released
    /// before the handshake was done.
    pub(crate) fn wants_write(&self) -> bool {
        self.encrypted.as_deref().is_some_and(|encrypted| {
            let may_send = !encrypted.is_handshaking() && !self.output.sendable().is_empty();
            !self.write_blocked && (encrypted.wants_write() || may_send)
        })
    }

    /// Whether nothing is left to be sent.
    pub(crate) fn is_flushed(&self) -> bool {
        self.output.pending() == 0
            && self.encrypted.as_deref().is_none_or(|encrypted| !encrypted.wants_write())
    }

    /// Whether the handshakes of TCP and TLS are done.
    pub(crate) fn is_ready(&self) -> bool {
        !self.is_connecting && !self.encrypted.as_deref().is_some_and(Encrypted::is_handshaking)
    }

    /// Whether the expensive part of the TLS handshake is still to be done for somebody who was accepted.
    #[inline]
    pub(crate) fn is_handshake_due(&self) -> bool {
        self.is_new && self.encrypted.as_deref().is_some_and(|encrypted| !encrypted.has_greeted())
    }

    /// Whether the connection ends when the deadline `until` passes, as things are now.
    pub(crate) fn is_bound_by(&self, until: Instant) -> bool {
        !self.is_ready() || (self.input_until == Some(until) && !self.read_stalled)
    }

    /// Appends what has arrived to `input`, at most a turn's share, by way of `shared`.
    /// Returns the number of bytes and how it ended.
    pub(crate) fn read(&mut self, shared: &mut [u8]) -> io::Result<(usize, Progress)> {
        if self.encrypted.is_some() {
            return self.read_encrypted(shared);
        }
        let mut total = 0;
        loop {
            let (count, room) = match self.read_once(shared) {
                Ok(result) => result,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok((total, Progress::Idle));
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            total += count;
            if count == 0 {
                return Ok((total, Progress::Ended));
            }
            if count < room {
                // A short read has emptied the socket: what comes later is announced anew, except
                // an end that was announced already.
                let progress = if self.ended { Progress::More } else { Progress::Idle };
                return Ok((total, progress));
            }
            // A long request stays alone in its buffer, which the owner can then keep.
            let is_complete = self.input.len() == self.input_expected;
            if total >= READ_BYTES_MAX || self.is_full() || is_complete {
                return Ok((total, Progress::More));
            }
        }
    }

    /// One read call: the bytes it brought and the bytes it could have brought.
    fn read_once(&mut self, shared: &mut [u8]) -> io::Result<(usize, usize)> {
        if self.input.len() < DIRECT_READ_BYTES_MIN {
            let (count, _) = rustix::net::recv(&self.socket, &mut *shared, RecvFlags::empty())?;
            self.input.extend_from_slice(&shared[..count]);
            return Ok((count, shared.len()));
        }
        self.make_room(shared.len());
        let room = self.input.capacity() - self.input.len();
        let spare = rustix::buffer::spare_capacity(&mut self.input);
        Ok((rustix::io::read(&self.socket, spare)?, room))
    }

    /// Makes room for more input. The buffer grows by a multiple of the bytes that have come, so that few bytes are copied,
    /// but not beyond the announced length of the request.
    fn make_room(&mut self, least: usize) {
        let (length, capacity) = (self.input.len(), self.input.capacity());
        let missing = self.input_expected.saturating_sub(length);
        if missing > 0 && capacity == length {
            self.input.reserve_exact(missing.min((3 * length).max(least)));
        } else if missing == 0 && length < INPUT_AHEAD_MAX {
            self.input.reserve_exact(least);
        } else if missing == 0 {
            self.input.reserve(least);
        }
    }

    /// Sends what is released, at most a turn's share.
    pub(crate) fn write(&mut self) -> io::Result<Progress> {
        if self.encrypted.is_some() {
            return self.write_encrypted();
        }
        let mut total = 0;
        loop {
            let sendable = self.output.sendable();
            if sendable.is_empty() {
                return Ok(Progress::Idle);
            }
            if total >= WRITE_BYTES_MAX {
                return Ok(Progress::More);
            }
            let share = sendable.len().min(WRITE_BYTES_MAX - total);
            let sent = if self.output.all_sendable().is_some() {
                rustix::net::send(&self.socket, &sendable[..share], SendFlags::NOSIGNAL)
            } else {
                let pieces = self.output.sendable_pieces(WRITE_BYTES_MAX - total);
                let none = &mut SendAncillaryBuffer::default();
                rustix::net::sendmsg(&self.socket, &pieces, none, SendFlags::NOSIGNAL)
            };
            match sent {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.output.advance(count);
                    total += count;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.write_blocked = true;
                    return Ok(Progress::Idle);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Puts the input back after its owner took `consumed` bytes from the front of it. Returns the buffer if it is too large
    /// to be kept empty; else one without memory.
    pub(crate) fn put_input(&mut self, mut input: Vec<u8>, consumed: usize) -> Vec<u8> {
        let mut spent = Vec::new();
        if consumed >= input.len() {
            input.clear();
            if input.capacity() > KEPT_CAPACITY_MAX {
                spent = std::mem::take(&mut input);
            }
        } else if consumed > 0 {
            input.drain(..consumed);
        }
        if self.input.is_empty() {
            self.input = input;
        } else {
            input.extend_from_slice(&self.input);
            self.input = input;
        }
        spent
    }
}
