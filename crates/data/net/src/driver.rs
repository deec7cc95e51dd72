//! The driver: listeners and connections of one thread. `wait` hands over what is *done* (accepted, received, closed), never
//! what might be tried, so that a completion queue can take the place of epoll.

mod blocking;
mod deadlines;
mod handover;
mod listening;
mod newcomers;
mod outbound;
mod pacing;
mod refusing;
mod ring;
mod sockets;
mod threads;

use std::collections::BTreeSet;
use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd as _;
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use slab::Slab;
use socket2::SockRef;

use crate::address::Address;
use crate::backend::Backend;
use crate::certificate::CertificateInfo;
use crate::connection::{Connection, INPUT_AHEAD_MAX, Reception};
use crate::connector::{Stream, TlsStream};
use crate::encrypted::Encrypted;
use crate::listener::{self, Listener, ListenerId, TcpOptions};
use crate::output::{Output, allocated};
use crate::poll::{Poll, Ready, Wake};
use crate::socket::Socket;
use crate::tls::TlsAcceptor;
use crate::uring::Ring;
use blocking::Blocking;
use newcomers::Newcomers;
use pacing::Pacing;
pub use refusing::Refused;
use refusing::Refusing;
use threads::Threads;
pub use threads::{ThreadStats, thread_buffer_bytes};

/// Shared by all reads of a driver (bytes).
const READ_BUFFER_BYTES: usize = 64 << 10;
/// Buffers of this capacity (bytes) are not freed here; see [`Driver::take_spent`].
const SPENT_BYTES_MIN: usize = 1 << 20;
/// A client that has sent at most this many bytes waits for the answer; more is a pipeline, or a large value on its way.
pub const SHORT_INPUT_BYTES: usize = 4 << 10;
/// Marks a source of epoll as a listener; below it lies the index, in the upper half the
/// generation of a connection.
const LISTENER_BIT: usize = 1 << 31;

/// Names a connection of a driver; a later connection never has the same token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token {
    index: u32,
    generation: u32,
}

impl Token {
    /// Place of the connection: small, dense, and reused after it closed.
    #[inline]
    pub fn index(self) -> usize {
        self.index as usize
    }
}

/// What the driver has done.
#[derive(Debug)]
pub enum Event {
    Accepted {
        token: Token,
        listener: ListenerId,
        peer: Address,
    },
    /// The system would not give the next connection (out of descriptors or memory), or it could not be set up. Told once;
    /// the listener is tried again, after pauses, until a connection is accepted.
    AcceptFailed {
        listener: ListenerId,
        error: io::Error,
    },
    /// Bytes were appended to the connection's input.
    Received {
        token: Token,
        count: usize,
    },
    /// The peer sends no more, and may still read: the connection stays open until the owner closes it. Told once, after the
    /// last bytes.
    Ended {
        token: Token,
    },
    /// The connection is gone, and was not closed by [`Driver::close`].
    Closed {
        token: Token,
        reason: CloseReason,
    },
    /// A [`Wake`] was called, possibly by an I/O thread.
    Woken,
}

/// Why a connection ended.
#[derive(Debug)]
pub enum CloseReason {
    /// All output was sent after [`Driver::close_after_flush`].
    Flushed,
    Failed(io::Error),
}

/// A connection that left its driver.
#[derive(Debug)]
pub struct Detached {
    /// Blocking again.
    pub stream: Stream,
    /// Received and not consumed.
    pub input: Vec<u8>,
    /// Appended and not sent.
    pub output: Vec<u8>,
}

/// Listeners and connections of one thread.
#[derive(Debug)]
pub struct Driver {
    poll: Poll,
    /// `None`: epoll does everything.
    ring: Option<Box<Ring>>,
    refusal: Option<io::Error>,
    /// What [`Driver::is_awaited`] has found: handled by the next `wait`.
    announced: Vec<Ready>,
    is_woken: bool,
    is_awaited: bool,
    listeners: Vec<Listener>,
    listeners_opened: u32,
    /// For listeners that offer TLS.
    offered_tls: Option<TlsAcceptor>,
    newcomers: Newcomers,
    refusing: Refusing,
    blocking: Blocking,
    connections: Slab<Connection>,
    generation: u32,
    is_memory_scarce: bool,
    reads: Vec<Token>,
    writes: Vec<Token>,
    /// When connections end, unless what they wait for has come by then.
    deadlines: BTreeSet<(Instant, Token)>,
    /// Noticed outside of `wait`, and told by the next one.
    untold: Vec<Event>,
    read_buffer: Box<[u8]>,
    sent: Sent,
    spent: Vec<Vec<u8>>,
    pacing: Pacing,
    /// `None`: no I/O threads were ever allowed.
    threads: Option<Box<Threads>>,
}

/// What left since somebody asked last.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sent {
    pub bytes: u64,
    /// Connections written to, once a turn each.
    pub writes: u64,
}

impl Driver {
    /// With io_uring where the system offers it.
    pub fn new() -> io::Result<Driver> {
        Driver::with(Backend::Auto)
    }

    /// With this backend. The first thread that waits is the one to which the driver belongs from then on.
    pub fn with(backend: Backend) -> io::Result<Driver> {
        let backend = backend.settled()?;
        let (ring, refusal) = backend.open()?;
        let mut driver = Driver {
            poll: Poll::new(ring.is_some())?,
            ring,
            refusal,
            announced: Vec::new(),
            is_woken: false,
            is_awaited: false,
            listeners: Vec::new(),
            listeners_opened: 0,
            offered_tls: None,
            newcomers: Newcomers::default(),
            refusing: Refusing::default(),
            blocking: Blocking::default(),
            connections: Slab::new(),
            generation: 0,
            is_memory_scarce: false,
            reads: Vec::new(),
            writes: Vec::new(),
            deadlines: BTreeSet::new(),
            untold: Vec::new(),
            read_buffer: vec![0; READ_BUFFER_BYTES].into_boxed_slice(),
            sent: Sent::default(),
            spent: Vec::new(),
            pacing: Pacing::default(),
            threads: None,
        };
        if backend == Backend::Threads {
            driver.allow_threads(2, true);
        }
        Ok(driver)
    }

    /// A handle by which other threads end a [`Driver::wait`].
    pub fn wake_handle(&self) -> Wake {
        self.poll.wake_handle()
    }

    /// Reports each input of a socket that has left this driver as [`Event::Woken`].
    pub fn wake_on_input(&self, socket: &TcpStream) -> io::Result<()> {
        self.poll.add_waker(socket.as_raw_fd())
    }

    // --- connections

    /// Takes over a connection that was begun elsewhere. What an encrypted one has opened already is input; no event tells
    /// of it.
    pub fn adopt(
        &mut self,
        connection: impl Into<Stream>,
        options: &TcpOptions,
    ) -> io::Result<Token> {
        let mut input = Vec::new();
        let (socket, encrypted) = match connection.into() {
            Stream::Plain(socket) => (socket, None),
            Stream::Encrypted(stream) => {
                let TlsStream { socket, session } = *stream;
                (socket, Some(Encrypted::adopted(session, &mut input)?))
            }
        };
        socket.set_nonblocking(true)?;
        listener::set_up(&SockRef::from(&socket), options.keepalive)?;
        let peer = Address::Ip(socket.peer_addr()?);
        let local = Address::Ip(socket.local_addr()?);
        let socket = Socket::Tcp(mio::net::TcpStream::from_std(socket));
        let token = self.insert(Connection::new(socket, peer, local, encrypted))?;
        self.put_input(token, input, 0);
        Ok(token)
    }

    /// Whether the connection speaks TLS.
    pub fn is_encrypted(&self, token: Token) -> bool {
        self.get(token).is_some_and(|connection| connection.encrypted.is_some())
            || self.loan(token).is_some_and(|loan| loan.is_encrypted)
    }

    /// The certificate that the peer has shown, which was checked; `None`: it has shown none.
    pub fn peer_certificate(&self, token: Token) -> Option<&CertificateDer<'static>> {
        match self.loan(token) {
            Some(loan) => loan.certificate.as_ref(),
            None => self.get(token)?.encrypted.as_deref()?.peer_certificate(),
        }
    }

    /// The common name in the peer's certificate.
    pub fn peer_common_name(&self, token: Token) -> Option<Vec<u8>> {
        CertificateInfo::parse(self.peer_certificate(token)?)?.common_name
    }

    /// The certificates of the listeners for TLS, each with its role: `server`, `client` or `ca`.
    pub fn tls_certificates(&self) -> &[(&'static str, CertificateInfo)] {
        let acceptor = self.listeners.iter().find_map(|listener| listener.tls.as_ref());
        acceptor.or(self.offered_tls.as_ref()).map_or(&[], |acceptor| &acceptor.certificates)
    }

    pub fn is_open(&self, token: Token) -> bool {
        self.get(token).is_some()
    }

    pub fn peer(&self, token: Token) -> Option<Address> {
        self.get(token).map(|connection| connection.peer.clone())
    }

    /// The address of this side: where an accepted connection arrived.
    pub fn local(&self, token: Token) -> Option<Address> {
        self.get(token).map(|connection| connection.local.clone())
    }

    /// Takes the input out, so that it can be read while other connections are touched; it comes
    /// back with [`Driver::put_input`]. Empty when the connection is gone.
    #[inline]
    pub fn take_input(&mut self, token: Token) -> Vec<u8> {
        self.get_mut(token)
            .map_or_else(Vec::new, |connection| std::mem::take(&mut connection.input))
    }

    /// Gives the input back without its first `consumed` bytes.
    #[inline]
    pub fn put_input(&mut self, token: Token, input: Vec<u8>, consumed: usize) {
        if let Some(connection) = self.get_mut(token) {
            let spent = connection.put_input(input, consumed);
            connection.input_bound = INPUT_AHEAD_MAX;
            connection.input_expected = 0;
            if connection.read_stalled {
                self.resume_reading(token);
            }
            self.keep_spent([spent]);
        } else {
            self.keep_spent([input]);
        }
    }

    /// Buffers of more than [`SPENT_BYTES_MIN`] that have done their duty since the last call: requests that were
    /// read, replies that were sent, what was left of connections that are gone. To free one takes the system long,
    /// so that is left to whoever has time.
    #[inline]
    pub fn take_spent(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.spent)
    }

    /// Memory of what [`Driver::take_spent`] would give.
    pub fn spent_bytes(&self) -> usize {
        self.spent.iter().map(allocated).sum()
    }

    #[inline]
    fn keep_spent(&mut self, buffers: impl IntoIterator<Item = Vec<u8>>) {
        let is_large = |buffer: &Vec<u8>| buffer.capacity() >= SPENT_BYTES_MIN;
        self.spent.extend(buffers.into_iter().filter(is_large));
    }

    /// Lets the input grow to `bytes` before it must be consumed: for one request that is longer than
    /// what is read ahead. `expected`: its length as far as it is known, or 0; no more memory is taken than for that.
    /// Holds until the next [`Driver::put_input`].
    pub fn allow_input(&mut self, token: Token, bytes: usize, expected: usize) {
        if let Some(connection) = self.get_mut(token) {
            connection.input_bound = bytes.max(INPUT_AHEAD_MAX);
            connection.input_expected = expected;
            if connection.read_stalled {
                self.resume_reading(token);
            }
        }
    }

    /// Reads again from a connection that had reached its bound, once it is below.
    fn resume_reading(&mut self, token: Token) {
        let Some(connection) = self.get_mut(token) else { return };
        if connection.is_full() {
            return;
        }
        connection.read_stalled = false;
        if !connection.read_queued {
            connection.read_queued = true;
            self.reads.push(token);
        }
    }

    /// Bytes received and not consumed.
    #[inline]
    pub fn input_length(&self, token: Token) -> usize {
        self.get(token).map_or(0, |connection| connection.input.len())
    }

    /// Where to append what the connection shall send; [`Driver::flush`] sends what is released
    /// of the connections that were asked for here. `None`: it is gone, or mute.
    #[inline]
    pub fn output(&mut self, token: Token) -> Option<&mut Output> {
        let connection =
            find(&mut self.connections, token).filter(|connection| !connection.is_mute)?;
        if !connection.write_queued {
            connection.write_queued = true;
            self.writes.push(token);
        }
        Some(&mut connection.output)
    }

    /// Bytes appended and not yet sent.
    #[inline]
    pub fn output_pending(&self, token: Token) -> usize {
        self.get(token).map_or(0, |connection| connection.output.pending())
    }

    /// Bytes of output that the connection has sent.
    pub fn sent_bytes(&self, token: Token) -> u64 {
        self.get(token).map_or(0, |it| it.output.end() - it.output.pending() as u64)
    }

    /// Whether everything that was appended has left, also what TLS has taken out of the output.
    pub fn is_flushed(&self, token: Token) -> bool {
        self.get(token).is_none_or(Connection::is_flushed)
    }

    /// What the input and the output buffer take (bytes). The input counts as long as its request will be, where that is
    /// announced: whoever bounds the memory of clients need not wait until it is filled.
    pub fn buffer_bytes(&self, token: Token) -> (usize, usize) {
        self.get(token).map_or((0, 0), |connection| {
            let input = allocated(&connection.input).max(connection.input_expected);
            (input, connection.output.allocated())
        })
    }

    /// Gives the memory of empty buffers back: for connections that have been idle for a while.
    pub fn trim(&mut self, token: Token) {
        // An I/O thread has buffers, too.
        self.recall(token);
        self.trim_buffers(token);
    }

    fn trim_buffers(&mut self, token: Token) {
        if let Some(connection) = self.get_mut(token) {
            if connection.input.is_empty() {
                connection.input = Vec::new();
            }
            connection.output.trim();
        }
    }

    /// While memory is scarce no buffer is kept that is empty after its bytes were sent.
    pub fn set_memory_scarce(&mut self, is_scarce: bool) {
        self.is_memory_scarce = is_scarce;
    }

    /// Closes at once, whatever is still to be sent; no event follows.
    pub fn close(&mut self, token: Token) {
        self.complete_flush(token);
        self.drop_connection(token);
    }

    /// Drops what was not sent, and sends nothing more: for a connection that is to be closed, but not at this moment.
    pub fn mute(&mut self, token: Token) {
        let Some(connection) = self.get_mut(token) else { return };
        (connection.is_mute, connection.sending) = (true, 0);
        let output = std::mem::take(&mut connection.output);
        self.keep_spent(output.into_buffers());
    }

    /// Keeps the input if the peer resets the connection, as its system does when replies reach a closed socket. The connection
    /// becomes mute then, the socket is read to its end, and the event is [`Event::Ended`] instead of [`Event::Closed`].
    pub fn keep_input(&mut self, token: Token) {
        if let Some(connection) = self.get_mut(token) {
            connection.keeps_input = true;
        }
    }

    /// Reads no more, and closes as soon as all output is released and sent.
    pub fn close_after_flush(&mut self, token: Token) {
        let Some(connection) = self.get_mut(token) else { return };
        connection.closing = true;
        let input = std::mem::take(&mut connection.input);
        self.keep_spent([input]);
        self.queue_write(token);
    }

    /// Has the next `flush` look at the connection.
    fn queue_write(&mut self, token: Token) {
        if let Some(connection) = self.get_mut(token)
            && !connection.write_queued
        {
            connection.write_queued = true;
            self.writes.push(token);
        }
    }

    /// Hands a TCP connection over to another thread; no event follows.
    pub fn detach(&mut self, token: Token) -> io::Result<Detached> {
        let connection = self.extract(token)?;
        let socket = connection.socket.into_blocking()?;
        let stream = match connection.encrypted {
            None => Stream::Plain(socket),
            Some(encrypted) => {
                let session = encrypted.into_session();
                Stream::Encrypted(Box::new(TlsStream { socket, session }))
            }
        };
        Ok(Detached { stream, input: connection.input, output: connection.output.into_unsent() })
    }

    /// Removes a connection, and leaves its socket open.
    fn extract(&mut self, token: Token) -> io::Result<Connection> {
        self.reclaim(token);
        self.withdraw(token)?;
        self.remove(token).ok_or(io::ErrorKind::NotConnected.into())
    }

    // --- the turn

    /// Waits until something is done, a [`Wake`] is called or `timeout` has passed (`None`: for
    /// ever), and appends what was done to `events`. Does not wait when work is left over.
    pub fn wait(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        let first = events.len();
        events.append(&mut self.untold);
        self.is_awaited = false;
        let has_more = !self.reads.is_empty()
            || !self.writes.is_empty()
            || !self.newcomers.is_empty()
            || !self.announced.is_empty()
            || self.has_arrivals()
            || self.is_woken;
        let is_busy = has_more
            || !events.is_empty()
            || timeout == Some(Duration::ZERO)
            || self.threads.as_ref().is_some_and(|threads| !threads.prepare_sleep());
        let timeout = if is_busy {
            Some(Duration::ZERO)
        } else {
            let retries = self.listeners.iter().filter_map(|listener| listener.retry_at);
            let retry = retries.min().map(|at| at.saturating_duration_since(Instant::now()));
            let (paced, blocked) = (self.pacing.patience(), self.blocking.patience());
            match (retry, self.next_deadline(), paced, blocked) {
                // The usual case, which every turn pays for.
                (None, None, None, None) => timeout,
                (_, deadline, ..) => {
                    [timeout, retry, deadline, paced, blocked].into_iter().flatten().min()
                }
            }
        };
        self.is_woken |= self.poll.wait(self.ring.as_deref_mut(), timeout)?;
        if std::mem::take(&mut self.is_woken) {
            events.push(Event::Woken);
        }
        for token in std::mem::take(&mut self.reads) {
            if let Some(connection) = self.get_mut(token) {
                connection.read_queued = false;
                self.read(token, events);
            }
        }
        self.read_put_off(events);
        self.take_arrivals(events);
        self.announced.append(&mut self.poll.ready);
        let mut announced = std::mem::take(&mut self.announced);
        for one in announced.drain(..) {
            self.handle(one, events);
        }
        self.announced = announced;
        self.end_overdue(events);
        self.end_overdue_block();
        self.retry_accepting();
        if self.threads.is_some() {
            self.tend_threads(events, first)?;
        }
        self.admit(events);
        Ok(())
    }

    /// Whether somebody waits until the owner is done with what `busy` has sent: a new connection, a [`Wake`], or another
    /// connection with a short input. Nothing is accepted or read before the next `wait`.
    pub fn is_awaited(&mut self, busy: Token) -> io::Result<bool> {
        if !self.is_awaited {
            self.is_woken |= self.poll.wait(self.ring.as_deref_mut(), Some(Duration::ZERO))?;
            self.is_awaited = self.is_woken
                || self.has_short_arrival(busy)
                || self.threads.as_ref().is_some_and(|threads| threads.has_short_input(busy))
                || self.poll.ready.iter().any(|announced| self.is_waiting(*announced, busy));
            self.announced.append(&mut self.poll.ready);
        }
        Ok(self.is_awaited)
    }

    fn is_waiting(&self, announced: Ready, busy: Token) -> bool {
        if announced.source & LISTENER_BIT != 0 {
            return true;
        }
        let token = token_of(announced.source);
        let Some(connection) = self
            .get(token)
            .filter(|it| announced.readable && token != busy && it.socket.loan().is_none())
        else {
            return false;
        };
        let bytes = rustix::io::ioctl_fionread(&connection.socket).unwrap_or(0);
        (1..=SHORT_INPUT_BYTES as u64).contains(&bytes)
    }

    /// Sends the released output of every connection that has some. With a ring, short outputs leave together, in a system
    /// call that also fetches what has come meanwhile.
    pub fn flush(&mut self) {
        let mut writes = std::mem::take(&mut self.writes);
        for token in writes.drain(..) {
            if let Some(connection) = self.get_mut(token) {
                connection.write_queued = false;
                if connection.reception == Reception::Thread {
                    self.send_by_thread(token);
                } else if !self.send_by_ring(token) {
                    self.write(token);
                }
            }
            if self.is_memory_scarce {
                self.trim_buffers(token);
            }
        }
        // Connections whose share of the turn is used up were queued anew meanwhile.
        if self.writes.is_empty() {
            self.writes = writes;
        }
        if let Some(threads) = &mut self.threads {
            threads.end_flush(&mut self.sent.bytes);
        }
        self.finish_sends();
    }

    /// What was sent since the last call.
    pub fn take_sent(&mut self) -> Sent {
        std::mem::take(&mut self.sent)
    }

    fn insert(&mut self, mut connection: Connection) -> io::Result<Token> {
        self.generation = self.generation.wrapping_add(1);
        connection.generation = self.generation;
        let entry = self.connections.vacant_entry();
        let index = u32::try_from(entry.key()).expect("fewer connections than 2^32");
        let token = Token { index, generation: self.generation };
        entry.insert(connection);
        if let Err(error) = self.begin_reception(token) {
            self.connections.remove(token.index());
            return Err(error);
        }
        Ok(token)
    }

    #[inline]
    fn get(&self, token: Token) -> Option<&Connection> {
        self.connections
            .get(token.index())
            .filter(|connection| connection.generation == token.generation)
    }

    #[inline]
    fn get_mut(&mut self, token: Token) -> Option<&mut Connection> {
        find(&mut self.connections, token)
    }

    /// Ends a connection; whether it was there.
    fn drop_connection(&mut self, token: Token) -> bool {
        let Some(Connection { input, output, .. }) = self.remove(token) else { return false };
        self.keep_spent(output.into_buffers().chain([input]));
        true
    }

    fn remove(&mut self, token: Token) -> Option<Connection> {
        self.get(token)?;
        let mut connection = self.connections.remove(token.index());
        match (&mut self.threads, connection.socket.loan()) {
            (Some(threads), Some(loan)) => threads.close(token, loan),
            _ => self.end_reception(&mut connection),
        }
        if let Some(until) = connection.input_until {
            self.deadlines.remove(&(until, token));
        }
        self.newcomers.forget(token);
        Some(connection)
    }
}

/// The connection, unless it is gone.
#[inline]
fn find(connections: &mut Slab<Connection>, token: Token) -> Option<&mut Connection> {
    let connection = connections.get_mut(token.index())?;
    (connection.generation == token.generation).then_some(connection)
}

/// `generation << 32 | index`; indices stay below `LISTENER_BIT`, as descriptors do.
fn source_of(token: Token) -> usize {
    (token.generation as usize) << 32 | token.index as usize
}

fn token_of(source: usize) -> Token {
    Token { index: (source & 0xffff_ffff) as u32, generation: (source >> 32) as u32 }
}

#[cfg(test)]
mod tests;
