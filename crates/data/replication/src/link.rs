//! The replica's side: a link to the master that connects again when it breaks.
//!
//! ```text
//!   link thread   connect, read --> ReplicaProtocol --> [ Event queue ] --> executor
//!   Acks          <-- Ack (applied, written, fsynced) <------------------------'
//! ```
//!
//! [`ReplicaProtocol`] has the messages. This module has the sockets, the threads, and the pauses between attempts.
//!
//! Invariants
//! - The queue is bounded: a slow executor slows the socket, and no memory grows.
//! - When the master is silent, or makes no progress, the link closes the connection and opens a new one.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use base::{Epoch, NodeId, Position, Tick, UnixMs};
use binlog::{History, RawBatch, RawError};
use crossbeam_channel::{Receiver, SendTimeoutError, Sender};
use net::{Stream, Wake};
use trust::Name;
use wire::frame::{Ack, FrameError};
use wire::resp::response::ResponseError;

use crate::acks::Acks;
use crate::clocks::Clocks;
use crate::handshake::{FullReason, Identity, SyncRequest};
use crate::image_pipe::PipeReader;
use crate::pace::GATHERED_BYTES;
use crate::partial_image::{ImageDirectory, ImageError, ReceivedImage};
use crate::progress::{SyncProgress, SyncRestart, SyncStage};
use crate::promises::KeptPromises;
use crate::protocol::{READ_BYTES, ReplicaProtocol};

/// Events that may wait for the executor; each holds the records of one read, or of one long frame.
const EVENTS_COUNT_MAX: usize = 64;
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A master sends something every 100 ms.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The pause between two attempts grows from the first to the last.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_LAST: Duration = Duration::from_millis(250);
/// While nothing at the master waits, acknowledgements have at least the first distance, and at most the second, ms.
const ACK_GAP_MS: Range<u64> = 40..100;

/// What a link tells the executor.
#[derive(Debug)]
pub enum Event {
    /// Our log and the master's are the same up to `after`. If our log ends there, records follow. If not, the link has
    /// ended: the log must be cut first.
    Continue {
        after: u64,
    },
    /// A snapshot follows. Our histories are the same up to `common`.
    Full {
        common: u64,
        reason: FullReason,
    },
    /// Progress of the snapshot.
    Progress(SyncProgress),
    /// Whether an interrupted transfer continues.
    Restart(SyncRestart),
    /// The snapshot is complete, or its stream begins. No further event comes before the end of a stream.
    Snapshot(ReceivedSnapshot),
    Records(RawBatch),
    Heartbeat {
        newest: Position,
        /// What the master's clock showed, received at `heard_at`.
        time: UnixMs,
        heard_at: Tick,
    },
    Down {
        why: String,
    },
}

/// The bytes of a snapshot.
#[derive(Debug)]
pub enum SnapshotImage {
    File(ReceivedImage),
    /// The bytes arrive while they are read. If the pipe breaks, the link has ended.
    Stream {
        pipe: PipeReader,
        memory_bytes: u64,
    },
}

/// A snapshot that can be loaded.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub image: SnapshotImage,
    pub position: Position,
    pub history: History,
    /// Our histories are the same up to here.
    pub common: u64,
    /// The whole image was decoded once.
    pub is_verified: bool,
}

/// Why a link broke.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("cannot reach the master: {0}")]
    Dial(io::Error),
    #[error("no secure connection to the master: {}", trust::why_failed(.0))]
    Secure(io::Error),
    #[error("connection failed: {}", trust::why_failed(.0))]
    Io(#[from] io::Error),
    #[error("the master closed the connection")]
    Closed,
    #[error("the master closes the link: {0}")]
    Farewell(String),
    #[error("the master refuses: {0}")]
    Refused(String),
    #[error("{0} answers at this address")]
    Stranger(String),
    #[error("unexpected answer to {0}")]
    Unexpected(&'static str),
    #[error("the answer is not RESP: {0}")]
    Response(#[from] ResponseError),
    #[error("broken frame: {0}")]
    Frame(#[from] FrameError),
    #[error("broken records: {0}")]
    Records(#[from] RawError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error("the snapshot is of another history than the master's")]
    ForeignSnapshot,
    #[error("nothing moved for too long while {}", .0.name())]
    Stalled(SyncStage),
    #[error("the link is not wanted any more")]
    Stopped,
}

/// Which node connects to which master.
#[derive(Clone, Debug)]
pub struct Target {
    pub identity: Identity,
    pub epoch: Epoch,
    pub master: NodeId,
    pub address: SocketAddr,
    /// Where received snapshots are written.
    pub images: ImageDirectory,
    /// What this node promises to masters.
    pub promises: Arc<KeptPromises>,
    /// Where clients read from this node, now or later.
    pub readers: Option<SocketAddr>,
    pub clocks: Clocks,
}

/// Encrypts a connection to `node`, if this one has credentials. Both sides then check the certificate of the other.
pub(crate) fn secure(
    socket: TcpStream,
    identity: &Identity,
    node: NodeId,
) -> Result<Stream, LinkError> {
    let Some(tls) = identity.connector() else { return Ok(Stream::Plain(socket)) };
    let name = Name::node(identity.owner.cluster, node).label();
    let stream = tls.connect_to(&name, socket, DIAL_TIMEOUT);
    Ok(Stream::Encrypted(Box::new(stream.map_err(LinkError::Secure)?)))
}

/// How to treat a snapshot that is being received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotOptions {
    /// It will be loaded into a second store, so it need not be decoded before.
    pub uses_second_store: bool,
    /// Longest time without progress, ms.
    pub stall_ms: u64,
}

/// What the executor and the link thread share.
#[derive(Debug)]
struct Shared {
    is_stopped: AtomicBool,
    /// The executor wants only what has already arrived.
    is_last: AtomicBool,
    /// The present connection, so that the executor can shut it down.
    socket: Mutex<Option<TcpStream>>,
    /// Ends the pause between two connections. Used with the lock of `socket`.
    news: Condvar,
    acks: Arc<Acks>,
    /// Nothing at the master waits for acknowledgements.
    is_relaxed: AtomicBool,
    uses_second_store: AtomicBool,
    stall_ms: AtomicU64,
    has_readers: AtomicBool,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Whether the executor wants each event at once.
    fn is_urgent(&self) -> bool {
        self.is_last() || self.has_readers.load(Ordering::Relaxed)
    }

    fn is_last(&self) -> bool {
        self.is_last.load(Ordering::Acquire)
    }
}

/// The executor's handle of a link. Dropping it ends the link.
#[derive(Debug)]
pub struct Link {
    shared: Arc<Shared>,
    events: Receiver<Event>,
    acked_at: Tick,
    /// The last acknowledgement was held back.
    owes_ack: bool,
}

impl Link {
    /// A link for a log that ends as `request` says, and the worker that a thread must run.
    pub fn new(target: Target, request: SyncRequest, wake: Wake) -> (Link, LinkWorker) {
        let (sender, events) = crossbeam_channel::bounded(EVENTS_COUNT_MAX);
        let shared = Arc::new(Shared {
            is_stopped: AtomicBool::new(false),
            is_last: AtomicBool::new(false),
            socket: Mutex::new(None),
            acks: Arc::default(),
            is_relaxed: AtomicBool::new(false),
            news: Condvar::new(),
            uses_second_store: AtomicBool::new(false),
            stall_ms: AtomicU64::new(u64::MAX),
            has_readers: AtomicBool::new(false),
        });
        let executor = EventSender { sender, wake, shared: Arc::clone(&shared) };
        (
            Link { shared, events, acked_at: Tick(0), owes_ack: false },
            LinkWorker { protocol: ReplicaProtocol::new(target, request, executor) },
        )
    }

    /// Takes effect with the next frame.
    pub fn set_options(&self, options: SnapshotOptions) {
        self.shared.uses_second_store.store(options.uses_second_store, Ordering::Release);
        self.shared.stall_ms.store(options.stall_ms, Ordering::Release);
    }

    /// While clients read from this replica, the link delays nothing.
    pub fn set_has_readers(&self, has_readers: bool) {
        self.shared.has_readers.store(has_readers, Ordering::Relaxed);
    }

    /// The next event, if one is there.
    pub fn try_next(&self) -> Option<Event> {
        self.events.try_recv().ok()
    }

    /// Ends the link after what has already arrived, which may be the last data of a lost master. [`Link::wait_rest`]
    /// returns it.
    pub fn finish(&self) {
        self.shared.is_last.store(true, Ordering::Release);
        if let Some(socket) = lock(&self.shared.socket).as_ref() {
            // The thread reads what the system has buffered, then the end. The socket may be closed already.
            let _ = socket.shutdown(Shutdown::Read);
        }
        // The thread holds that lock from its check of the flags until it waits, so it cannot miss the call.
        self.shared.news.notify_all();
    }

    /// The next event after [`Link::finish`]; `None` if there is none before `deadline`.
    pub fn wait_rest(&self, deadline: Instant) -> Option<Event> {
        self.events.recv_deadline(deadline).ok()
    }

    /// Whether something at the master may wait for acknowledgements.
    pub fn is_awaited(&self) -> bool {
        !self.shared.is_relaxed.load(Ordering::Relaxed)
    }

    /// Acknowledges ops to the master, now or with a later call: see [`Link::ack_due`].
    pub fn acknowledge(&mut self, ack: Ack, now: Tick) {
        self.owes_ack = ack != self.shared.acks.newest();
        if self.owes_ack && (self.is_awaited() || now.ms_since(self.acked_at) >= ACK_GAP_MS.start) {
            self.shared.acks.acknowledge(ack);
            (self.acked_at, self.owes_ack) = (now, false);
        }
    }

    /// How long the executor may wait before the next [`Link::acknowledge`].
    pub fn ack_due(&self, now: Tick) -> Option<Duration> {
        let left = self.acked_at.plus_ms(ACK_GAP_MS.end).since(now);
        // A node that loads a snapshot acknowledges nothing, and must not spin for that.
        (self.owes_ack && !left.is_zero()).then_some(left)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        if let Some(socket) = lock(&self.shared.socket).as_ref() {
            // It may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.shared.news.notify_all();
        // The link thread may wait for the reader of a pipe among these events.
        self.events.try_iter().for_each(drop);
    }
}

/// Sends events to the executor.
#[derive(Debug)]
pub(crate) struct EventSender {
    sender: Sender<Event>,
    wake: Wake,
    shared: Arc<Shared>,
}

impl EventSender {
    pub(crate) fn is_stopped(&self) -> bool {
        self.shared.is_stopped()
    }

    /// See [`SnapshotOptions`].
    pub(crate) fn uses_second_store(&self) -> bool {
        self.shared.uses_second_store.load(Ordering::Acquire)
    }

    /// See [`SnapshotOptions`].
    pub(crate) fn stall_ms(&self) -> u64 {
        self.shared.stall_ms.load(Ordering::Acquire)
    }

    pub(crate) fn promise(&self, at: Tick) {
        self.shared.acks.promise(at);
    }

    /// See [`Link::is_awaited`].
    pub(crate) fn set_relaxed(&self, is_relaxed: bool) {
        self.shared.is_relaxed.store(is_relaxed, Ordering::Relaxed);
    }

    /// As [`EventSender::send`], but wakes the executor only if the queue is full. [`EventSender::flush`] must follow.
    pub(crate) fn queue(&self, event: Event) -> Result<bool, LinkError> {
        let Err(refused) = self.sender.try_send(event) else { return Ok(false) };
        self.wake.wake()?;
        self.send(refused.into_inner())
    }

    /// Wakes the executor for the queued events. Without news, they can wait for its next turn.
    pub(crate) fn flush(&self, has_news: bool) -> io::Result<()> {
        if has_news || self.shared.is_urgent() { self.wake.wake() } else { Ok(()) }
    }

    /// Waits for room in the queue, unless the link is stopped. Returns whether it had to wait.
    pub(crate) fn send(&self, event: Event) -> Result<bool, LinkError> {
        let mut event = event;
        let mut has_waited = false;
        loop {
            if self.shared.is_stopped() {
                return Err(LinkError::Stopped);
            }
            match self.sender.send_timeout(event, Duration::from_millis(100)) {
                Ok(()) => {
                    self.wake.wake()?;
                    return Ok(has_waited);
                }
                Err(SendTimeoutError::Timeout(back)) => {
                    has_waited = true;
                    event = back;
                }
                Err(SendTimeoutError::Disconnected(_)) => return Err(LinkError::Stopped),
            }
        }
    }
}

/// What the link thread runs: one connection after the other.
#[derive(Debug)]
pub struct LinkWorker {
    /// A simulation drives it without sockets.
    pub protocol: ReplicaProtocol,
}

/// Runs the links of a node: on threads, or in a simulation.
pub trait LinkSpawner: std::fmt::Debug + Send {
    fn spawn(&mut self, worker: LinkWorker) -> io::Result<()>;
}

/// Runs each link on a thread of its own.
#[derive(Debug)]
pub struct ThreadSpawner;

impl LinkSpawner for ThreadSpawner {
    fn spawn(&mut self, mut worker: LinkWorker) -> io::Result<()> {
        thread::Builder::new().name("link".to_owned()).spawn(move || worker.run())?;
        Ok(())
    }
}

impl LinkWorker {
    /// The node address of the master.
    pub fn address(&self) -> SocketAddr {
        self.protocol.target.address
    }

    /// Whether the node still wants this link.
    pub fn is_wanted(&self) -> bool {
        !self.shared().is_stopped()
    }

    /// Whether at least half of the event queue is free.
    pub fn has_room(&self) -> bool {
        self.protocol.executor.sender.len() < EVENTS_COUNT_MAX / 2
    }

    /// The latest acknowledgement of the executor.
    pub fn ack(&self) -> Ack {
        self.shared().acks.newest()
    }

    /// Runs until the link is stopped, or the log must be cut first.
    fn run(&mut self) {
        let mut pause = RETRY_FIRST;
        self.protocol.find_partial_image();
        while !self.shared().is_stopped() && !self.shared().is_last() {
            let before = self.protocol.received();
            let followed = self.follow();
            self.shared().acks.disconnect();
            let error = match followed {
                Ok(()) | Err(LinkError::Stopped) => return,
                Err(error) => error,
            };
            *lock(&self.shared().socket) = None;
            if self.protocol.break_stream() {
                return tracing::warn!(%error, "the stream of a snapshot has broken");
            }
            if matches!(error, LinkError::Image(ImageError::Io(_))) {
                // The file may be incomplete, and the disk may need the space.
                self.protocol.drop_partial_image();
            }
            if self.protocol.report_down(&error).is_err() {
                return;
            }
            let is_better = self.protocol.received() != before;
            pause = if is_better { RETRY_FIRST } else { (pause * 2).min(RETRY_LAST) };
            let shared = self.shared();
            let socket = lock(&shared.socket);
            let is_wanted = |_: &mut _| !shared.is_stopped() && !shared.is_last();
            // Only the end of the link ends the pause early.
            drop(shared.news.wait_timeout_while(socket, pause, is_wanted));
        }
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.protocol.executor.shared
    }

    /// Runs one connection until it breaks. `Ok`: the log must be cut before the next one.
    fn follow(&mut self) -> Result<(), LinkError> {
        let socket = TcpStream::connect_timeout(&self.protocol.target.address, DIAL_TIMEOUT)
            .map_err(LinkError::Dial)?;
        socket.set_nodelay(true)?;
        *lock(&self.shared().socket) = Some(socket.try_clone()?);
        let Target { identity, master, .. } = &self.protocol.target;
        let stream = secure(socket, identity, *master)?;
        stream.socket().set_read_timeout(Some(SILENCE_MAX))?;
        let (input, mut output_half) = stream.split()?;
        let mut input = BufReader::with_capacity(READ_BYTES, input);
        let mut output = Vec::new();
        self.protocol.begin(&mut output);
        while !self.protocol.is_answered() {
            output_half.write_all(&output)?;
            output.clear();
            self.protocol.read_from(&mut input)?;
            self.protocol.advance(&mut output)?;
        }
        if self.protocol.is_over() {
            // Nothing is acknowledged: our log has ops that the master never had.
            return Ok(());
        }
        // From here on only acknowledgements are sent.
        self.shared().acks.connect(output_half)?;
        input.get_ref().expect_pauses();
        loop {
            // After a full buffer, TLS may hold more bytes that the socket does not announce.
            let is_drained = input.fill_buf()?.len() < READ_BYTES;
            self.protocol.read_from(&mut input)?;
            self.protocol.advance(&mut output)?;
            debug_assert!(output.is_empty(), "a replica that follows sends only acknowledgements");
            let pause = self.protocol.pace.pause(self.protocol.target.clocks.tick());
            if is_drained && !pause.is_zero() && !self.shared().is_urgent() {
                input.get_ref().gather(GATHERED_BYTES, pause)?;
            }
        }
    }
}
