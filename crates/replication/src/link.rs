//! The replica's side: a link to the master that connects again when it breaks.
//!
//! ```text
//!   link thread   connect, read --> ReplicaProtocol --> [ Event queue ] --> executor
//!   ack thread    <-- Ack (applied, written, fsynced) <------------------------'
//! ```
//!
//! [`ReplicaProtocol`] has the messages. This module has the sockets, the threads, and the pauses between attempts.
//!
//! Invariants
//! - The queue is bounded: a slow executor slows the socket, and no memory grows.
//! - When the master is silent, or makes no progress, the link closes the connection and opens a new one.

use std::io::{self, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use base::{Epoch, NodeId, Position, Tick, UnixMs};
use binlog::{History, RawBatch, RawError};
use crossbeam_channel::{Receiver, SendTimeoutError, Sender};
use net::{Stream, Wake, WriteHalf};
use trust::Name;
use wire::frame::{Ack, Frame, FrameError};
use wire::resp::response::ResponseError;

use crate::clocks::Clocks;
use crate::handshake::{FullReason, Identity, SyncRequest};
use crate::partial_image::{ImageDirectory, ImageError, ReceivedImage};
use crate::progress::{SyncProgress, SyncRestart, SyncStage};
use crate::promises::KeptPromises;
use crate::protocol::{READ_BYTES, ReplicaProtocol};

/// Events that may wait for the executor; each holds a frame's worth of records.
const EVENTS_COUNT_MAX: usize = 64;
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A master sends something every 100 ms.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The pause between two attempts grows from the first to the last.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_LAST: Duration = Duration::from_millis(250);
/// Acknowledgements are sent at least this often, also without a change.
const ACK_EVERY: Duration = Duration::from_secs(1);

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
    /// The snapshot is complete.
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

/// A snapshot that is complete.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub image: ReceivedImage,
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

/// What the ack thread sends to the master.
#[derive(Debug, Default)]
struct Reply {
    ack: Ack,
    /// The promise that was requested at this time is given.
    promised: Option<Tick>,
    /// Number of changes, by which the ack thread notices a new one.
    changes: u64,
}

/// What the executor and the two threads share.
#[derive(Debug)]
struct Shared {
    is_stopped: AtomicBool,
    /// The executor wants only what has already arrived.
    is_last: AtomicBool,
    /// The present connection, so that the executor can shut it down.
    socket: Mutex<Option<TcpStream>>,
    reply: Mutex<Reply>,
    news: Condvar,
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
}

impl Link {
    /// A link for a log that ends as `request` says, and the worker that a thread must run.
    pub fn new(target: Target, request: SyncRequest, wake: Wake) -> (Link, LinkWorker) {
        let (sender, events) = crossbeam_channel::bounded(EVENTS_COUNT_MAX);
        let shared = Arc::new(Shared {
            is_stopped: AtomicBool::new(false),
            is_last: AtomicBool::new(false),
            socket: Mutex::new(None),
            reply: Mutex::new(Reply::default()),
            news: Condvar::new(),
            uses_second_store: AtomicBool::new(false),
            stall_ms: AtomicU64::new(u64::MAX),
            has_readers: AtomicBool::new(false),
        });
        let executor = EventSender { sender, wake, shared: Arc::clone(&shared) };
        (
            Link { shared, events },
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
        // The thread holds this lock from its check of the flags until it waits, so it cannot miss the call.
        drop(lock(&self.shared.reply));
        self.shared.news.notify_all();
    }

    /// The next event after [`Link::finish`]; `None` if there is none before `deadline`.
    pub fn wait_rest(&self, deadline: Instant) -> Option<Event> {
        self.events.recv_deadline(deadline).ok()
    }

    /// Acknowledges ops to the master. The ack thread sends it.
    pub fn acknowledge(&self, ack: Ack) {
        let mut reply = lock(&self.shared.reply);
        if reply.ack != ack {
            reply.ack = ack;
            reply.changes += 1;
            drop(reply);
            self.shared.news.notify_all();
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        if let Some(socket) = lock(&self.shared.socket).as_ref() {
            // It may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
        drop(lock(&self.shared.reply));
        self.shared.news.notify_all();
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

    /// Has the ack thread send the promise that was requested at `at` (by the master's clock).
    pub(crate) fn promise(&self, at: Tick) {
        let mut reply = lock(&self.shared.reply);
        reply.promised = Some(at);
        reply.changes += 1;
        drop(reply);
        self.shared.news.notify_all();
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
        lock(&self.shared().reply).ack
    }

    /// Runs until the link is stopped, or the log must be cut first.
    fn run(&mut self) {
        let mut pause = RETRY_FIRST;
        self.protocol.find_partial_image();
        while !self.shared().is_stopped() && !self.shared().is_last() {
            let before = self.protocol.received();
            let error = match self.follow() {
                Ok(()) | Err(LinkError::Stopped) => return,
                Err(error) => error,
            };
            *lock(&self.shared().socket) = None;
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
            let reply = lock(&shared.reply);
            let is_wanted = |_: &mut Reply| !shared.is_stopped() && !shared.is_last();
            // Only the end of the link ends the pause early.
            drop(shared.news.wait_timeout_while(reply, pause, is_wanted));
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
        let _acks = AckThread::start(self.shared(), output_half)?;
        loop {
            self.protocol.read_from(&mut input)?;
            self.protocol.advance(&mut output)?;
            debug_assert!(output.is_empty(), "a replica that follows sends only acknowledgements");
            let pause = self.protocol.pace.pause(self.protocol.target.clocks.tick());
            if !self.shared().is_urgent() {
                thread::sleep(pause);
            }
        }
    }
}

/// The ack thread of one connection; dropping the handle ends it.
#[derive(Debug)]
struct AckThread {
    shared: Arc<Shared>,
    is_over: Arc<AtomicBool>,
}

impl AckThread {
    fn start(shared: &Arc<Shared>, mut output_half: WriteHalf) -> io::Result<AckThread> {
        let is_over = Arc::new(AtomicBool::new(false));
        let (shared_there, over_there) = (Arc::clone(shared), Arc::clone(&is_over));
        thread::Builder::new().name("link-acks".to_owned()).spawn(move || {
            if send_acks(&shared_there, &over_there, &mut output_half).is_err() {
                // The link thread meets the same error when it reads.
                let _ = output_half.socket().shutdown(Shutdown::Both);
            }
        })?;
        Ok(AckThread { shared: Arc::clone(shared), is_over })
    }
}

impl Drop for AckThread {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        drop(lock(&self.shared.reply));
        self.shared.news.notify_all();
    }
}

fn send_acks(shared: &Shared, is_over: &AtomicBool, output_half: &mut WriteHalf) -> io::Result<()> {
    let mut sent = None;
    let is_ended = || shared.is_stopped() || is_over.load(Ordering::Acquire);
    while !is_ended() {
        let (ack, promised) = {
            let reply = lock(&shared.reply);
            let nothing_new = |reply: &mut Reply| sent == Some(reply.changes) && !is_ended();
            let (mut reply, _) = shared
                .news
                .wait_timeout_while(reply, ACK_EVERY, nothing_new)
                .unwrap_or_else(PoisonError::into_inner);
            sent = Some(reply.changes);
            (reply.ack, reply.promised.take())
        };
        let mut bytes = Vec::new();
        Frame::Ack(ack).encode(&mut bytes);
        if let Some(at) = promised {
            Frame::Promise { at }.encode(&mut bytes);
        }
        output_half.write_all(&bytes)?;
    }
    Ok(())
}
