//! The replicas of a master, and what each of them has acknowledged.
//!
//! ```text
//!   executor --attach(socket)--> sender thread   log --> replica     (sender.rs)
//!            --feed------------> small batches   log --> replica     (feed.rs)
//!            <--listen---------- acknowledgements, promises
//! ```
//!
//! Invariants
//! - The executor never waits for a replica's socket.
//! - A replica that sends no acknowledgement for [`SILENCE_MS_MAX`] is disconnected. A slow replica is not.
//! - A slow replica costs the master no memory: it is sent from disk what memory no longer holds.
//! - A transfer of a snapshot that makes no progress for too long is ended.

use std::collections::VecDeque;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{Awake, Epoch, NodeId, Tick};
use binlog::{Consumer, Log};
use mastership::PeerPromises;
use net::{ReadHalf, Stream, Wake};
use wire::frame::{Ack, Frame};

use crate::clocks::{Clocks, SharedClock};
use crate::feed::Feed;
use crate::handshake::{Answer, SyncRequest};
use crate::link::lock;
use crate::pace::Demand;
use crate::progress::{StallDetector, SyncProgress, SyncStage};
use crate::sender::{CheckpointMaker, SendError, Sender, Sources, Streaming};
use crate::snapshot_queue::SnapshotQueue;

/// A replica acknowledges at least once a second.
const SILENCE_MS_MAX: u64 = 10_000;
/// Acknowledgements are small: a longer frame is a protocol error. Also the bytes that are read at once.
const INPUT_BYTES_MAX: usize = 64 << 10;
/// How long a master that stops waits for its senders, ms.
const FINISH_MS_MAX: u64 = 100;
/// Time between two samples of the newest op, ms: the resolution of `lag_ms`.
const SAMPLE_MS: u64 = 50;
/// A replica without data is sent the whole log if that has no more bytes than this, or than the newest checkpoint.
/// That is faster than to make a snapshot.
const WHOLE_LOG_BYTES_MAX: u64 = 64 << 20;
/// Samples kept: some minutes. `lag_ms` is never more than the age of the oldest one.
const SAMPLES_COUNT_MAX: usize = 4096;

/// The promises of the replicas to their master, shared with the threads that serve them: these ask for promises while
/// the executor is busy.
#[derive(Clone, Debug)]
pub struct SharedPromises(Arc<Mutex<PeerPromises>>);

impl SharedPromises {
    pub fn new(epoch: Epoch) -> SharedPromises {
        SharedPromises(Arc::new(Mutex::new(PeerPromises::new(epoch))))
    }

    /// Callers hold it only briefly.
    pub fn lock(&self) -> MutexGuard<'_, PeerPromises> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connected replica, shared by the executor and the sender thread.
#[derive(Debug)]
pub struct Replica {
    pub(crate) node: NodeId,
    /// Where clients read from it. If it did not say so: the other end of the link.
    address: SocketAddr,
    /// `None` in a simulation.
    socket: Option<TcpStream>,
    /// The input of the link, and the beginning of the next frame. Nobody waits for the socket under this lock.
    input: Mutex<Option<(ReadHalf, Vec<u8>)>>,
    pub(crate) feed: Feed<Box<Streaming>>,
    applied: AtomicU64,
    written: AtomicU64,
    fsynced: AtomicU64,
    /// Tick of the last acknowledgement.
    heard_at: AtomicU64,
    is_connected: AtomicBool,
    /// Progress of its synchronization.
    watch: Mutex<StallDetector>,
    /// Bytes that were sent to all replicas, and that the executor has not counted yet.
    pub(crate) sent: Arc<AtomicU64>,
    pub(crate) demand: Demand,
    wake: Wake,
    pub(crate) peer_promises: SharedPromises,
    pub(crate) clocks: Clocks,
}

/// What a replica must have done with an op so that it counts as held.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Hold {
    #[default]
    Applied,
    Written,
    Fsynced,
}

impl Hold {
    fn of(self, ack: Ack) -> u64 {
        match self {
            Hold::Applied => ack.applied,
            Hold::Written => ack.written,
            Hold::Fsynced => ack.fsynced,
        }
    }
}

impl Replica {
    /// Notes the progress of the sender.
    pub(crate) fn report(&self, progress: SyncProgress) {
        let mut watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner);
        watch.note(progress, self.clocks.awake());
    }

    fn watch(&self) -> StallDetector {
        *self.watch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Progress of its synchronization, while the log ends at `newest`.
    fn progress(&self, newest: u64) -> SyncProgress {
        let progress = self.watch().progress;
        if progress.stage != SyncStage::CatchingUp {
            return progress;
        }
        let applied = self.ack().applied;
        let stage = if applied >= newest { SyncStage::Following } else { SyncStage::CatchingUp };
        SyncProgress::new(stage, applied, newest)
    }

    fn ack(&self) -> Ack {
        Ack {
            applied: self.applied.load(Ordering::Acquire),
            written: self.written.load(Ordering::Acquire),
            fsynced: self.fsynced.load(Ordering::Acquire),
        }
    }

    pub fn acknowledge(&self, ack: Ack) {
        self.applied.fetch_max(ack.applied, Ordering::AcqRel);
        self.written.fetch_max(ack.written, Ordering::AcqRel);
        self.fsynced.fetch_max(ack.fsynced, Ordering::AcqRel);
        self.heard_at.store(self.clocks.tick().0, Ordering::Release);
    }

    fn silent_ms(&self, now: Tick) -> u64 {
        now.ms_since(Tick(self.heard_at.load(Ordering::Acquire)))
    }

    /// Reads the frames that have come, without waiting. Returns whether there were any.
    pub(crate) fn listen(&self) -> bool {
        self.read_frames().inspect_err(|error| self.fail("listening to", error)).unwrap_or(false)
    }

    fn read_frames(&self) -> Result<bool, SendError> {
        let mut locked = lock(&self.input);
        let Some((half, input)) = locked.as_mut() else { return Ok(false) };
        // Before the read, because this process may be stopped in between.
        let now = self.clocks.tick();
        let (mut buffer, mut total) = ([0; 1024], 0);
        while total < INPUT_BYTES_MAX {
            let count = match half.try_read(&mut buffer) {
                Ok(0) => return Err(SendError::Closed("without a reason".to_owned())),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                read => read?,
            };
            total += count;
            input.extend_from_slice(&buffer[..count]);
            while let Some((frame, length)) = Frame::decode(input)? {
                match frame {
                    Frame::Ack(ack) => self.acknowledge(ack),
                    Frame::Promise { at } => self.peer_promises.lock().hear(self.node, at),
                    Frame::Close { reason } => return Err(SendError::Closed(reason.to_owned())),
                    _ => return Err(SendError::Protocol),
                }
                input.drain(..length);
            }
        }
        if input.len() > INPUT_BYTES_MAX {
            return Err(SendError::Protocol);
        }
        if self.silent_ms(now) > SILENCE_MS_MAX { Err(SendError::Silent) } else { Ok(total > 0) }
    }

    /// Ends the link, and logs the first reason.
    pub(crate) fn fail(&self, doing: &str, error: &SendError) {
        if self.is_connected() {
            let why: &dyn std::error::Error = error;
            tracing::warn!(node = %self.node, error = why, "{doing} a replica ended");
            self.close();
        }
    }

    pub fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Acquire)
    }

    /// Ends the link, and its thread.
    pub fn close(&self) {
        self.is_connected.store(false, Ordering::Release);
        if let Some(socket) = &self.socket {
            // It may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.feed.call();
        self.wake_executor();
    }

    pub(crate) fn wake_executor(&self) {
        // It fails only when the executor is gone.
        let _ = self.wake.wake();
    }
}

/// State of a replica, for STATE, ROLE and INFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaReport {
    pub node: NodeId,
    pub address: SocketAddr,
    pub ack: Ack,
    /// Ops that it does not hold yet.
    pub lag_ops: u64,
    /// Age of the oldest of them, ms.
    pub lag_ms: u64,
    /// Time since its last acknowledgement, ms.
    pub silent_ms: u64,
    pub progress: SyncProgress,
}

/// All replicas of a master.
#[derive(Debug)]
pub struct Replicas {
    list: Vec<Arc<Replica>>,
    /// The newest op at several times, oldest first.
    samples: VecDeque<(Tick, u64)>,
    /// When a replica holds an op.
    pub hold: Hold,
    demand: Demand,
    /// The newest op and the allowed pause at the last [`Replicas::feed`].
    fed: (u64, u64),
    sent: Arc<AtomicU64>,
    clocks: Clocks,
}

/// The connection of a replica that has sent `POLLUX SYNC`.
#[derive(Debug)]
pub struct ReplicaConnection {
    pub node: NodeId,
    pub request: SyncRequest,
    pub stream: Stream,
    /// Replies to earlier commands that were not sent yet.
    pub unsent: Vec<u8>,
    pub clock: SharedClock,
}

impl Replicas {
    pub fn new(clocks: Clocks) -> Replicas {
        Replicas {
            list: Vec::new(),
            samples: VecDeque::new(),
            hold: Hold::default(),
            demand: Demand::default(),
            fed: (0, 0),
            sent: Arc::default(),
            clocks,
        }
    }

    /// A reply waits for the replicas, so they must apply records without delay.
    pub fn note_waiting(&self, now: Tick) {
        self.demand.note_reply(now);
    }

    /// Work in the background waits for the replicas, so their pauses must be short.
    pub fn note_work(&self) {
        self.demand.note_work(self.clocks.tick());
    }

    /// Sends the log up to `committed`, or has the threads do that. The executor calls this before each wait.
    #[inline]
    pub fn feed(&mut self, committed: u64, now: Tick) {
        let news = (committed, self.demand.delay_ms(now));
        if std::mem::replace(&mut self.fed, news) != news {
            for replica in &self.list {
                replica.feed.serve(|link| link.send_now(committed));
            }
        }
    }

    /// Reads the acknowledgements that have come. The executor calls this after each wake.
    pub fn listen(&self) {
        self.list.iter().for_each(|replica| _ = replica.listen());
    }

    /// Bytes that were sent to replicas since the last call.
    pub fn take_sent(&self) -> u64 {
        self.sent.swap(0, Ordering::Relaxed)
    }

    /// Answers a replica and starts its sender thread. Closes an older link of the same node.
    pub fn attach(
        &mut self,
        connection: ReplicaConnection,
        log: &Log,
        checkpoints: Arc<dyn CheckpointMaker>,
        queue: &Arc<SnapshotQueue>,
        (wake, peer_promises): (Wake, &SharedPromises),
    ) -> io::Result<Answer> {
        let ReplicaConnection { node, request, stream, unsent, clock } = connection;
        let socket = stream.socket().try_clone()?;
        socket.set_nodelay(true)?;
        let (input, output) = stream.split()?;
        let peer = (request.readers.unwrap_or(socket.peer_addr()?), Some(socket));
        let (answer, replica, consumer) =
            self.admit(node, peer, &request, log, (wake, peer_promises));
        let (log, queue) = (log.clone(), Arc::clone(queue));
        let sources = Sources { log, checkpoints, queue, clock, consumer };
        *lock(&replica.input) = Some((input, Vec::new()));
        let sender = Sender::new(Arc::clone(&replica), output, answer, &request, sources);
        let started = sender.start(unsent);
        if started.is_err() {
            replica.close();
        }
        started.map(|()| answer)
    }

    /// Decides the answer to a replica at `address` and adds it. Returns as well what holds the log that the answer
    /// promises. `socket` closes the link.
    pub fn admit(
        &mut self,
        node: NodeId,
        (address, socket): (SocketAddr, Option<TcpStream>),
        request: &SyncRequest,
        log: &Log,
        (wake, peer_promises): (Wake, &SharedPromises),
    ) -> (Answer, Arc<Replica>, Consumer) {
        let now = self.clocks.tick();
        // Registered before the answer is decided, so the log that it promises is not deleted in between.
        let consumer = log.register_consumer(0);
        let end = log.position().opid;
        let newest_bytes =
            log.manifest().checkpoints.pop().map_or(0, |checkpoint| checkpoint.bytes);
        let is_long = log.bytes_on_disk() > newest_bytes.max(WHOLE_LOG_BYTES_MAX);
        let answer = Answer::decide(&log.history(), end, log.oldest(), is_long, request);
        if let Answer::Continue { after } = answer {
            consumer.advance(after);
        }
        for old in self.list.extract_if(.., |replica| replica.node == node) {
            old.close();
        }
        let connecting = SyncProgress::new(SyncStage::Connecting, 0, 0);
        let replica = Arc::new(Replica {
            node,
            address,
            socket,
            input: Mutex::new(None),
            feed: Feed::new(),
            applied: AtomicU64::new(0),
            written: AtomicU64::new(0),
            fsynced: AtomicU64::new(0),
            heard_at: AtomicU64::new(now.0),
            is_connected: AtomicBool::new(true),
            watch: Mutex::new(StallDetector::new(connecting, self.clocks.awake())),
            sent: Arc::clone(&self.sent),
            demand: self.demand.clone(),
            wake,
            peer_promises: peer_promises.clone(),
            clocks: self.clocks,
        });
        tracing::info!(%node, ?answer, part = ?request.part, "a replica follows");
        self.list.push(Arc::clone(&replica));
        (answer, replica, consumer)
    }

    /// Removes closed and silent links, and samples the newest op.
    pub fn poll(&mut self, now: Tick, newest: u64) {
        // The sender thread of a silent replica may wait for a full socket.
        let silent = self.list.iter().filter(|replica| replica.silent_ms(now) > SILENCE_MS_MAX);
        silent.for_each(|replica| _ = replica.listen());
        self.list.retain(|replica| replica.is_connected());
        let is_due = self.samples.back().is_none_or(|(at, _)| now.ms_since(*at) >= SAMPLE_MS);
        if is_due && self.samples.back().is_none_or(|(_, opid)| *opid != newest) {
            if self.samples.len() == SAMPLES_COUNT_MAX {
                self.samples.pop_front();
            }
            self.samples.push_back((now, newest));
        }
    }

    /// Closes the links whose snapshot made no progress for `stall_ms`, although their replicas answer. Returns how
    /// many.
    pub fn close_stalled(&mut self, now: Awake, stall_ms: u64) -> usize {
        let is_stalled = |replica: &&Arc<Replica>| {
            let watch = replica.watch();
            watch.progress.stage == SyncStage::Sending && watch.stalled_ms(now) > stall_ms
        };
        let stalled = self.list.iter().filter(is_stalled);
        stalled
            .inspect(|replica| {
                tracing::warn!(node = %replica.node, stall_ms, "a replica does not receive its snapshot");
                replica.close();
            })
            .count()
    }

    /// After the log is closed: gives the senders up to [`FINISH_MS_MAX`] for their last records.
    pub fn finish(&self) {
        self.list.iter().for_each(|replica| replica.feed.call());
        for _ in 0..FINISH_MS_MAX {
            // A process that ends with unread input resets its connections, and unsent records are lost.
            self.listen();
            if !self.list.iter().any(|replica| replica.is_connected()) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Closes all links, when the mastership ends.
    pub fn close_all(&mut self) {
        for replica in self.list.drain(..) {
            replica.close();
        }
        self.samples.clear();
    }

    /// Number of replicas that have `opid` in memory, or on disk.
    pub fn acknowledged(&self, opid: u64, is_durable: bool) -> usize {
        let has = |ack: Ack| if is_durable { ack.fsynced >= opid } else { ack.applied >= opid };
        self.list.iter().filter(|replica| has(replica.ack())).count()
    }

    /// The newest op that a replica holds; 0 while it is not connected.
    pub fn held(&self, node: NodeId) -> u64 {
        let replica = self.list.iter().find(|replica| replica.node == node);
        let replica = replica.filter(|replica| replica.is_connected());
        replica.map_or(0, |replica| self.hold.of(replica.ack()))
    }

    /// Age at `now` of the oldest op after `acked`, ms.
    fn lag_ms(&self, now: Tick, acked: u64, newest: u64) -> u64 {
        if acked >= newest {
            return 0;
        }
        let seen = self.samples.partition_point(|(_, opid)| *opid <= acked);
        self.samples.get(seen).map_or(0, |(at, _)| now.ms_since(*at))
    }

    pub fn reports(&self, now: Tick, newest: u64) -> Vec<ReplicaReport> {
        let report = |replica: &Arc<Replica>| {
            let ack = replica.ack();
            let held = self.hold.of(ack);
            ReplicaReport {
                node: replica.node,
                address: replica.address,
                ack,
                lag_ops: newest.saturating_sub(held),
                lag_ms: self.lag_ms(now, held, newest),
                silent_ms: replica.silent_ms(now),
                progress: replica.progress(newest),
            }
        };
        self.list.iter().map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, Incarnation, Position, ShardId, UnixMs};
    use binlog::{Appender, Directory, Options, Owner, Retention, SyncPolicy};
    use wire::record::{Flags, Label};

    use super::*;
    use crate::clocks::STILL;

    #[derive(Debug)]
    struct NoCheckpoints;

    impl CheckpointMaker for NoCheckpoints {
        fn request(&self) -> u64 {
            unreachable!("the log is enough")
        }

        fn order_stream(&self) -> crate::image_pipe::PendingImage {
            unreachable!("the log is enough")
        }

        fn progress(&self) -> (u64, u64) {
            (0, 0)
        }

        fn wait(&self, _: u64, _: Duration) -> Option<Result<Position, String>> {
            None
        }
    }

    fn write(log: &mut Appender, count: u64) {
        for _ in 0..count {
            log.append(Flags::NONE, 0, UnixMs(1), Label::default(), |payload| {
                payload.extend_from_slice(&[0; 100])
            });
            log.commit();
        }
    }

    /// The replica does not read, so its sender cannot even send the answer.
    #[test]
    fn what_was_promised_to_a_replica_stays_until_it_is_sent() {
        let dir = tempfile::tempdir().unwrap();
        let (cluster, shard, node) = (ClusterId(1), ShardId(0), NodeId(1));
        let owner = Owner { cluster, shard, node, incarnation: Incarnation(1) };
        let options = Options {
            segment_bytes: 1000,
            policy: SyncPolicy::Always,
            tail_bytes_max: 1000,
            retention: Retention { bytes_max: 0, age_seconds_max: 0, ..Retention::default() },
            ..Options::default()
        };
        let mut appender = Directory::open(dir.path(), owner).unwrap().start(options).unwrap();
        appender.begin_mastership(Epoch(1)).unwrap();
        write(&mut appender, 100);
        let log = appender.log();
        let wake = net::Driver::new().unwrap().wake_handle();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let replica = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let position = Position { epoch: Epoch(1), opid: 50 };
        let connection = ReplicaConnection {
            node: NodeId(2),
            request: SyncRequest::new(position, log.history()),
            stream: Stream::Plain(listener.accept().unwrap().0),
            unsent: vec![b'x'; 64 << 20],
            clock: SharedClock::default(),
        };
        let mut replicas = Replicas::new(STILL);
        let queue = Arc::new(SnapshotQueue::default());
        let peer_promises = SharedPromises::new(Epoch(1));
        let answer = replicas.attach(
            connection,
            &log,
            Arc::new(NoCheckpoints),
            &queue,
            (wake, &peer_promises),
        );
        let answer = answer.unwrap();
        assert_eq!(answer, Answer::Continue { after: 50 });

        assert!(log.wait_durable(100));
        std::fs::write(dir.path().join("image"), b"image").unwrap();
        log.install_checkpoint(&dir.path().join("image"), log.position()).unwrap();
        write(&mut appender, 100);
        assert!(log.wait_durable(200));
        let oldest = log.oldest().unwrap().get();
        assert!((2..=51).contains(&oldest), "the log begins with {oldest}");
        replicas.close_all();
        drop(replica);
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_op_that_is_missing() {
        let mut replicas = Replicas::new(STILL);
        let at = |ms: u64| Tick(0).plus_ms(ms);
        for (ms, newest) in [(0, 10), (20, 11), (100, 20), (200, 20), (300, 35)] {
            replicas.poll(at(ms), newest);
        }
        let check = |acked: u64, expect: u64| {
            assert_eq!(replicas.lag_ms(at(1000), acked, 35), expect, "{acked}");
        };
        check(35, 0);
        check(20, 700);
        check(15, 900);
        check(3, 1000);
    }
}
