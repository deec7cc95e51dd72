//! io_uring behind safe functions, with all of its `unsafe`.
//!
//! ```text
//!   receive, send, cancel --> requests --.
//!                                         one system call submits them and makes completions
//!   arrivals, sent <-------- completions '
//!
//!   Memory   [ list of free pieces | piece | piece | ... | bytes that are being sent ]
//!                                    ^ what comes is here    ^ the kernel reads here
//! ```
//!
//! What the manual pages of liburing promise, and this relies on:
//! - With `IORING_SETUP_DEFER_TASKRUN` completions are made only while the owner's thread is in the kernel for the ring
//!   (io_uring_setup). So nothing leaves a socket between two calls. It needs `IORING_SETUP_SINGLE_ISSUER`: the thread that enables
//!   the ring is the only one that may use it.
//! - A multishot receive brings bytes again and again, each time in a piece of its own, until a completion comes without
//!   `IORING_CQE_F_MORE` (io_uring_prep_recv, io_uring_provided_buffers).
//! - Sends may end in another order than they were queued in (io_uring_prep_send), so there is never more than one of a connection.
//!   With `MSG_DONTWAIT` none waits for its socket, so it has ended when the call that submits it returns.
//! - To close a descriptor ends none of its requests (io_uring_cancelation); to close the ring ends them all.
//!
//! Invariants
//! - The kernel reads and writes [`Memory`] alone, which lives longer than the ring.
//! - A descriptor that a queued request names stays open until that was submitted: else it might be another file's by then. The
//!   driver sees to it.

use std::fmt;
use std::io;
use std::mem;
use std::os::fd::{AsFd, AsRawFd as _, RawFd};
use std::ptr::{self, NonNull};
use std::slice;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use io_uring::types::{BufRingEntry, Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};
use rustix::io::Errno;
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};

use crate::urgency;

/// Requests that can be queued; more are submitted in between. This memory and that of the next two counts as locked (`ulimit -l`).
const REQUESTS: u32 = 512;
/// Completions that can wait here. The kernel keeps more of them, which costs it memory.
const COMPLETIONS: u32 = 4096;

/// Pieces of memory for what comes: there are as many as connections had something at the same time. Powers of two.
const PIECES_MIN: u16 = 64;
const PIECES_MAX: u16 = 2048;
/// Bytes of a piece: more than nearly all requests, and most pipelines.
const PIECE_BYTES: usize = 8 << 10;
/// From one piece to the next. Were it a power of two, all short requests would fight for the same lines of the caches.
const PIECE_STRIDE: usize = PIECE_BYTES + 64;
/// The kernel knows the pieces as this group.
const GROUP: u16 = 0;
/// No more completions are made in a call of [`Ring::wait`] once this many bytes have come.
const ARRIVED_BYTES_MAX: usize = 1 << 20;

/// Longest output of a connection that is sent by the ring (bytes). It is copied, which costs more than a system call if it is long.
pub(crate) const SEND_BYTES_MAX: usize = 16 << 10;
/// Bytes that are sent at once, of all connections.
const SENDING_BYTES: usize = 512 << 10;

/// The layout of [`Memory`]. The list comes first: it must begin with a page.
const PIECES_AT: usize = PIECES_MAX as usize * size_of::<BufRingEntry>();
const SENDING_AT: usize = PIECES_AT + PIECES_MAX as usize * PIECE_STRIDE;
const MEMORY_BYTES: usize = SENDING_AT + SENDING_BYTES;

/// Attempts to submit requests. One is enough, unless the kernel has no memory.
const ATTEMPTS_MAX: usize = 16;
/// A wait without end ends after this, and begins again.
const WAIT_MAX: Duration = Duration::from_secs(3600);

/// What a request is for. Others carry the source of their connection, in which this bit says that it is a send.
const SEND_BIT: u64 = 1 << 31;
const WAKE: u64 = u64::MAX;
const SOURCES: u64 = u64::MAX - 1;
const CANCEL: u64 = u64::MAX - 2;

/// Memory that the kernel shares. It is not the allocator's, which counts what the data takes. Pages that were never used take none.
#[derive(Debug)]
struct Memory(NonNull<u8>);

// SAFETY: it belongs to one owner, whichever thread that is in.
unsafe impl Send for Memory {}

impl Memory {
    fn new() -> io::Result<Memory> {
        let (protection, flags) =
            (ProtFlags::READ | ProtFlags::WRITE, MapFlags::PRIVATE | MapFlags::NORESERVE);
        // SAFETY: the system chooses an address at which there is nothing.
        let start = unsafe { mmap_anonymous(ptr::null_mut(), MEMORY_BYTES, protection, flags) }?;
        NonNull::new(start.cast()).map(Memory).ok_or(io::ErrorKind::OutOfMemory.into())
    }

    fn at(&self, offset: usize) -> *mut u8 {
        assert!(offset < MEMORY_BYTES, "{offset} is outside of the memory of the ring");
        // SAFETY: it is inside, as was just looked at.
        unsafe { self.0.as_ptr().add(offset) }
    }

    fn piece(&self, number: u16) -> *mut u8 {
        self.at(PIECES_AT + usize::from(number) * PIECE_STRIDE)
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        // SAFETY: it was mapped with this length, and nobody else has it.
        let _ = unsafe { munmap(self.0.as_ptr().cast(), MEMORY_BYTES) };
    }
}

/// Bytes that have come. The kernel does not touch them until [`Ring::give_back`] has this.
#[derive(Debug)]
pub(crate) struct Piece(u16);

/// What has become of a receive.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) source: usize,
    /// How many bytes came; 0: the peer sends no more.
    pub(crate) outcome: Result<usize, Errno>,
    /// Where they are.
    pub(crate) piece: Option<Piece>,
    /// Nothing more comes unless it is asked for again.
    pub(crate) is_last: bool,
}

/// What has become of a send: its source, and how many bytes have left.
pub(crate) type Departure = (usize, Result<usize, Errno>);

/// What has come besides bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Signs {
    pub(crate) is_woken: bool,
    /// Epoll has something to announce.
    pub(crate) has_ready_sources: bool,
}

/// The ring of one driver. The first thread that waits is its owner.
pub(crate) struct Ring {
    /// Goes before the memory that its requests use.
    ring: IoUring,
    memory: Memory,
    is_enabled: bool,
    /// Waiting does not count as waiting for a disk: see [`Ring::is_quiet`].
    wait_flags: EnterFlags,
    /// Pieces in use are those below this number.
    pieces: u16,
    /// Pieces that were put into the list of free ones since the beginning.
    listed: u16,
    /// A receive has found no free piece: too many connections had something at once.
    has_run_short: bool,
    /// Sends that have not ended, and the end of their bytes.
    sends: usize,
    sending_end: usize,
    watches_wake: bool,
    watches_sources: bool,
    signs: Signs,
    arrivals: Vec<Arrival>,
    arrived_bytes: usize,
    departures: Vec<Departure>,
    idle: Duration,
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ring { pieces, sends, arrivals, .. } = self;
        let mut text = f.debug_struct("Ring");
        text.field("pieces", pieces).field("sends", sends).field("arrivals", &arrivals.len());
        text.finish_non_exhaustive()
    }
}

impl Ring {
    /// # Errors
    /// The system has no io_uring (Linux before 6.1), or forbids it, as containers do.
    pub(crate) fn new() -> io::Result<Ring> {
        if !is_allowed() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let memory = Memory::new()?;
        let ring: IoUring = IoUring::builder()
            .setup_r_disabled()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS)
            .build(REQUESTS)?;
        let list = memory.at(0) as u64;
        // SAFETY: the list is as long as said, and lives longer than the ring.
        unsafe { ring.submitter().register_buf_ring_with_flags(list, PIECES_MAX, GROUP, 0) }?;
        let is_quiet = ring.params().is_feature_no_iowait();
        let mut ring = Ring {
            ring,
            memory,
            is_enabled: false,
            wait_flags: if is_quiet { EnterFlags::NO_IOWAIT } else { EnterFlags::empty() },
            pieces: 0,
            listed: 0,
            has_run_short: false,
            sends: 0,
            sending_end: 0,
            watches_wake: false,
            watches_sources: false,
            signs: Signs::default(),
            arrivals: Vec::new(),
            arrived_bytes: 0,
            departures: Vec::new(),
            idle: Duration::ZERO,
        };
        ring.add_pieces();
        Ok(ring)
    }

    /// Whether a thread that waits for sockets counts as idle. Before Linux 6.15 it counts as one that waits for a disk, and the machine
    /// looks busy to whoever watches that.
    pub(crate) fn is_quiet(&self) -> bool {
        !self.wait_flags.is_empty()
    }

    // --- requests

    /// Has the bytes of a socket brought as they come.
    pub(crate) fn receive(&mut self, socket: &impl AsFd, source: usize) -> io::Result<()> {
        let request = opcode::RecvMulti::new(descriptor(socket), GROUP);
        self.queue(&request.build().user_data(source as u64))
    }

    /// Ends the receive of a connection; its last arrival says when that is done.
    pub(crate) fn cancel(&mut self, source: usize) -> io::Result<()> {
        let request = opcode::AsyncCancel::new(source as u64).build();
        self.queue(&request.flags(squeue::Flags::SKIP_SUCCESS).user_data(CANCEL))
    }

    /// Sends what the socket takes at once of `bytes`, with the next call of the kernel. `false`: there is no room for them.
    pub(crate) fn send(
        &mut self,
        socket: &impl AsFd,
        source: usize,
        bytes: &[u8],
    ) -> io::Result<bool> {
        if self.sends == 0 {
            self.sending_end = 0;
        }
        let end = self.sending_end + bytes.len();
        if bytes.is_empty() || end > SENDING_BYTES {
            return Ok(false);
        }
        let room = self.memory.at(SENDING_AT + self.sending_end);
        // SAFETY: the room ends inside of the memory, and the bytes of sends that have not ended come before it.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), room, bytes.len()) };
        let request = opcode::Send::new(descriptor(socket), room, bytes.len() as u32)
            .flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
            .build();
        self.queue(&request.user_data(source as u64 | SEND_BIT))?;
        (self.sends, self.sending_end) = (self.sends + 1, end);
        Ok(true)
    }

    /// Has wakes, and what epoll has to announce, end a wait.
    pub(crate) fn watch(&mut self, wake: RawFd, epoll: RawFd) -> io::Result<()> {
        if !self.watches_wake {
            // Each wake is a completion, though nobody reads the descriptor.
            let request = opcode::PollAdd::new(Fd(wake), libc::POLLIN as u32).multi(true);
            self.queue(&request.build().user_data(WAKE))?;
            self.watches_wake = true;
        }
        if !self.watches_sources {
            let request = opcode::PollAdd::new(Fd(epoll), libc::POLLIN as u32).multi(true);
            self.queue(&request.build().user_data(SOURCES))?;
            self.watches_sources = true;
        }
        Ok(())
    }

    fn queue(&mut self, request: &squeue::Entry) -> io::Result<()> {
        if self.ring.submission().is_full() {
            self.submit()?;
        }
        // SAFETY: what requests point to is in `memory`, which lives longer than the ring, and stays as it is until they have ended.
        let queued = unsafe { self.ring.submission().push(request) };
        queued.map_err(|_| io::ErrorKind::OutOfMemory.into())
    }

    // --- calls of the kernel

    pub(crate) fn has_sends(&self) -> bool {
        self.sends > 0
    }

    /// Submits everything that is queued. Sends have ended then.
    pub(crate) fn submit(&mut self) -> io::Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            if self.ring.submission().is_empty() {
                return Ok(());
            }
            self.enter(0, None)?;
        }
        Err(io::ErrorKind::OutOfMemory.into())
    }

    /// Submits everything, and waits for an arrival or a sign: for `timeout` at most, or for ever. Without anything to submit or to
    /// fetch, a call that may not wait costs no system call.
    pub(crate) fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        if mem::take(&mut self.has_run_short) {
            self.add_pieces();
        }
        let may_wait = timeout != Some(Duration::ZERO);
        if !may_wait {
            self.submit()?;
        }
        self.fetch()?;
        if may_wait && self.arrivals.is_empty() && self.signs == Signs::default() {
            let begun = Instant::now();
            self.enter(1, timeout)?;
            self.idle += begun.elapsed();
            self.fetch()?;
        }
        Ok(())
    }

    /// Has the kernel make completions as long as it says that some are due. It makes a few in a call (20 in Linux 6.18), and one
    /// after it has waited.
    fn fetch(&mut self) -> io::Result<()> {
        while self.has_more() && self.arrived_bytes < ARRIVED_BYTES_MAX {
            if self.enter(0, None)? == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Whether completions are due, or wait in the kernel for room.
    fn has_more(&mut self) -> bool {
        let requests = self.ring.submission();
        requests.taskrun() || requests.cq_overflow()
    }

    /// Submits what is queued, waits until there are `wanted` completions, and takes them. Returns their number.
    fn enter(&mut self, wanted: u32, timeout: Option<Duration>) -> io::Result<usize> {
        if !self.is_enabled {
            self.ring.submitter().register_enable_rings()?;
            self.is_enabled = true;
        }
        let queued = self.ring.submission().len() as u32;
        let timeout = Timespec::from(timeout.map_or(WAIT_MAX, |timeout| timeout.min(WAIT_MAX)));
        let arguments = SubmitArgs::new().timespec(&timeout);
        let submitter = self.ring.submitter();
        let entered = if wanted == 0 {
            let flags = EnterFlags::GETEVENTS.bits();
            // SAFETY: `queued` requests are there, and no argument.
            unsafe { submitter.enter::<libc::sigset_t>(queued, 0, flags, None) }
        } else {
            let flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG | self.wait_flags;
            // SAFETY: as above; the argument is what the flag says, and lives until the call returns.
            unsafe { submitter.enter(queued, wanted, flags.bits(), Some(&arguments)) }
        };
        let completions = self.collect();
        match entered {
            Err(error) if !is_passing(&error) => Err(error),
            _ => Ok(completions),
        }
    }

    fn collect(&mut self) -> usize {
        let completions = self.ring.completion();
        let count = completions.len();
        for completion in completions {
            let (result, flags) = (completion.result(), completion.flags());
            let outcome = usize::try_from(result)
                .map_err(|_| Errno::from_raw_os_error(result.wrapping_neg()));
            match completion.user_data() {
                CANCEL => {}
                WAKE => {
                    self.signs.is_woken = true;
                    self.watches_wake = cqueue::more(flags);
                }
                SOURCES => {
                    self.signs.has_ready_sources = true;
                    self.watches_sources = cqueue::more(flags);
                }
                send if send & SEND_BIT != 0 => {
                    self.sends -= 1;
                    self.departures.push(((send & !SEND_BIT) as usize, outcome));
                }
                source => {
                    // Not if a few connections have filled them: those are for epoll.
                    let are_short = self.arrived_bytes < usize::from(self.pieces) * PIECE_BYTES / 4;
                    self.has_run_short |= are_short && outcome == Err(Errno::NOBUFS);
                    self.arrived_bytes += outcome.unwrap_or(0);
                    self.arrivals.push(Arrival {
                        source: source as usize,
                        outcome,
                        piece: cqueue::buffer_select(flags).map(Piece),
                        is_last: !cqueue::more(flags),
                    });
                }
            }
        }
        count
    }

    // --- completions

    /// What has come and was not taken yet.
    pub(crate) fn arrivals(&self) -> &[Arrival] {
        &self.arrivals
    }

    /// The same, to be handled. The list may come back with [`Ring::reuse`].
    pub(crate) fn take_arrivals(&mut self) -> Vec<Arrival> {
        self.arrived_bytes = 0;
        mem::take(&mut self.arrivals)
    }

    /// What has left since the last call.
    pub(crate) fn take_departures(&mut self) -> Vec<Departure> {
        mem::take(&mut self.departures)
    }

    /// Takes empty lists back for later.
    pub(crate) fn reuse(&mut self, arrivals: Vec<Arrival>, departures: Vec<Departure>) {
        if self.arrivals.is_empty() && arrivals.capacity() > 0 {
            self.arrivals = arrivals;
        }
        if self.departures.is_empty() && departures.capacity() > 0 {
            self.departures = departures;
        }
    }

    pub(crate) fn take_signs(&mut self) -> Signs {
        mem::take(&mut self.signs)
    }

    /// How long it has waited since the last call.
    pub(crate) fn take_idle(&mut self) -> Duration {
        mem::take(&mut self.idle)
    }

    /// The first `count` bytes of a piece.
    pub(crate) fn bytes(&self, piece: &Piece, count: usize) -> &[u8] {
        assert!(count <= PIECE_BYTES, "{count} bytes in a piece");
        // SAFETY: they are inside of the memory, and the kernel has no business there before the piece is given back.
        unsafe { slice::from_raw_parts(self.memory.piece(piece.0), count) }
    }

    /// Lets the kernel use the piece again.
    #[expect(clippy::needless_pass_by_value, reason = "it must not be used after this")]
    pub(crate) fn give_back(&mut self, piece: Piece) {
        let Piece(number) = piece;
        let (bytes, place) = (self.memory.piece(number) as u64, self.listed % PIECES_MAX);
        let list = self.memory.at(0).cast::<BufRingEntry>();
        self.listed = self.listed.wrapping_add(1);
        // SAFETY: the list has `PIECES_MAX` places, and begins with a page. The kernel looks at this one after it was published, and
        // there are no more pieces than places.
        unsafe {
            let entry = &mut *list.add(usize::from(place));
            entry.set_addr(bytes);
            entry.set_len(PIECE_BYTES as u32);
            entry.set_bid(number);
            BufRingEntry::publish_tail(list, self.listed);
        }
    }

    /// Uses twice as many pieces, if that many are allowed.
    fn add_pieces(&mut self) {
        let pieces = (2 * self.pieces).clamp(PIECES_MIN, PIECES_MAX);
        (self.pieces..pieces).for_each(|number| self.give_back(Piece(number)));
        self.pieces = pieces;
    }
}

fn descriptor(socket: &impl AsFd) -> Fd {
    Fd(socket.as_fd().as_raw_fd())
}

/// Whether a call of the ring only has to be made again, later: the time is over, a signal came, or the kernel lacks memory.
fn is_passing(error: &io::Error) -> bool {
    let passing = [libc::ETIME, libc::EINTR, libc::EAGAIN, libc::EBUSY];
    error.raw_os_error().is_some_and(|number| passing.contains(&number))
}

/// Whether the system calls of io_uring leave the process alive.
fn is_allowed() -> bool {
    static IS_ALLOWED: OnceLock<bool> = OnceLock::new();
    *IS_ALLOWED.get_or_init(|| {
        urgency::leaves_alive(|| {
            let (none, invalid) = (0_usize, -1_isize);
            // SAFETY: with these arguments each call fails before it does anything.
            unsafe {
                libc::syscall(libc::SYS_io_uring_setup, none, none);
                libc::syscall(libc::SYS_io_uring_register, invalid, none, none, none);
                libc::syscall(libc::SYS_io_uring_enter, invalid, none, none, none, none, none);
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    const PATIENCE: Option<Duration> = Some(Duration::from_secs(60));
    const SOURCE: usize = 7 << 32 | 3;

    /// `None`: this machine offers none, and says so.
    fn ring() -> Option<Ring> {
        let made = Ring::new();
        if let Err(error) = &made {
            let refusals = [libc::EPERM, libc::ENOSYS, libc::EINVAL, libc::ENOMEM];
            let is_refusal = error.raw_os_error().is_none_or(|number| refusals.contains(&number));
            assert!(is_refusal, "{error}");
        }
        testkit::needs::needs("io_uring", made)
    }

    /// Both ends of a connection.
    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (own, _) = listener.accept().unwrap();
        own.set_nodelay(true).unwrap();
        (own, peer)
    }

    /// Waits for arrivals, appends their bytes to `heard` and returns what the last of them said.
    fn hear(ring: &mut Ring, socket: &TcpStream, heard: &mut Vec<u8>) -> Result<usize, Errno> {
        ring.wait(PATIENCE).unwrap();
        let mut last = Ok(usize::MAX);
        for Arrival { source, outcome, piece, is_last } in ring.take_arrivals() {
            assert_eq!(source, SOURCE);
            if let Some(piece) = piece {
                heard.extend_from_slice(ring.bytes(&piece, outcome.unwrap()));
                ring.give_back(piece);
            }
            if is_last && outcome != Ok(0) && outcome != Err(Errno::CANCELED) {
                ring.receive(socket, SOURCE).unwrap();
            }
            last = outcome;
        }
        last
    }

    #[test]
    fn bytes_come_in_order_whatever_their_number() {
        let Some(mut ring) = ring() else { return };
        let (own, mut peer) = pair();
        let sent: Vec<u8> = (0..20_u32 << 20).map(|n| (n % 251) as u8).collect();
        let expected = sent.clone();
        let sender = thread::spawn(move || peer.write_all(&sent).unwrap());
        ring.receive(&own, SOURCE).unwrap();
        let mut heard = Vec::new();
        while hear(&mut ring, &own, &mut heard) != Ok(0) {}
        sender.join().unwrap();
        assert!(heard == expected, "{} of {} bytes, or others", heard.len(), expected.len());
    }

    #[test]
    fn a_send_ends_with_the_call_that_submits_it() {
        let Some(mut ring) = ring() else { return };
        let (own, mut peer) = pair();
        let mut heard = [0; 4];
        for _ in 0..2 * SENDING_BYTES / SEND_BYTES_MAX {
            assert!(ring.send(&own, SOURCE, b"pong").unwrap());
            ring.submit().unwrap();
            assert_eq!(ring.take_departures(), [(SOURCE, Ok(4))]);
            peer.read_exact(&mut heard).unwrap();
            assert_eq!(&heard, b"pong");
        }
        // Nobody reads: the socket takes a part of it, or nothing.
        let bytes = vec![7; SEND_BYTES_MAX];
        let is_full = |ring: &mut Ring| {
            assert!(ring.send(&own, SOURCE, &bytes).unwrap());
            ring.submit().unwrap();
            ring.take_departures() != [(SOURCE, Ok(SEND_BYTES_MAX))]
        };
        while !is_full(&mut ring) {}
        assert!(!ring.has_sends());
    }

    #[test]
    fn a_receive_that_was_cancelled_leaves_bytes_in_the_socket() {
        let Some(mut ring) = ring() else { return };
        let (mut own, mut peer) = pair();
        ring.receive(&own, SOURCE).unwrap();
        ring.submit().unwrap();
        ring.cancel(SOURCE).unwrap();
        let mut heard = Vec::new();
        assert_eq!(hear(&mut ring, &own, &mut heard), Err(Errno::CANCELED));
        peer.write_all(b"later").unwrap();
        ring.wait(Some(Duration::ZERO)).unwrap();
        assert!(ring.arrivals().is_empty() && heard.is_empty());
        let mut rest = [0; 5];
        own.read_exact(&mut rest).unwrap();
        assert_eq!(&rest, b"later");
    }
}
