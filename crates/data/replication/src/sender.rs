//! Sends the log to one replica. A thread does that, except for the small batches of a replica that has caught up: see `feed`.
//!
//! ```text
//!   +CONTINUE n                            records from n + 1, heartbeats
//!   +FULL n ...   waiting ... begin, chunks of an image, end; then records from there on, heartbeats
//!                 (SnapshotQueue)    a checkpoint; without a disk, a stream from the walk
//! ```
//!
//! Invariants
//! - Records are sent as the log holds them, byte for byte, in whole groups.
//! - The log after the answer, or after the chosen image, is kept for the replica until it has it, unless the replica
//!   lags too far (`replica-log-bytes-max`).
//! - A transfer is continued only if the image begins with the bytes that the replica has, by their checksum.

use std::fs::File;
use std::io::{self, IoSlice, Read, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use base::{OpId, Position, Tick};
use binlog::{Checkpoint, Consumer, Cursor, Log, ReadError, Records, Step};
use net::WriteHalf;
use wire::frame::{self, Frame, FrameError};

use crate::clocks::SharedClock;
use crate::handshake::{Answer, ImagePart, SyncRequest};
use crate::image_pipe::{ImageSource, OrderedImage, PendingImage};
use crate::pace::{GATHERED_BYTES, SHORT_MS};
use crate::progress::{SyncProgress, SyncRestart, SyncStage};
use crate::replicas::Replica;
use crate::snapshot_queue::{OpenImage, Permit, SnapshotQueue};
use crate::throttle::Throttle;

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// The executor sends up to this many bytes of records at once. The thread sends more, while the executor goes on.
const EXECUTOR_BYTES_MAX: usize = 64 << 10;
/// Bytes of an image that are compared between two heartbeats.
const COMPARE_BYTES: u64 = 4 << 20;

/// Why a replica's link ended.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("the connection failed")]
    Io(#[from] io::Error),
    #[error("the log cannot be read")]
    Log(#[from] ReadError),
    #[error("the replica closed the link: {0}")]
    Closed(String),
    #[error("the replica acknowledges nothing")]
    Silent,
    #[error("the replica sent something that is no acknowledgement")]
    Protocol,
    #[error("the replica's frame is broken")]
    Frame(#[from] FrameError),
    #[error("no checkpoint for a full sync: {0}")]
    Checkpoint(String),
}

/// Makes checkpoints for replicas that need a snapshot. Several requests at a time get the same one.
pub trait CheckpointMaker: std::fmt::Debug + Send + Sync {
    /// Requests a checkpoint, unless one is being made. Returns the number of rounds that have ended.
    fn request(&self) -> u64;

    /// Orders an image of all data that is written to no file.
    fn order_stream(&self) -> PendingImage;

    /// Keys that the present round has visited, and keys in all.
    fn progress(&self) -> (u64, u64);

    /// Waits up to `patience` until more than `rounds` rounds have ended. Returns how the latest ended; `None`: not
    /// yet.
    fn wait(&self, rounds: u64, patience: Duration) -> Option<Result<Position, String>>;
}

/// What a sender reads from.
#[derive(Debug)]
pub struct Sources {
    pub log: Log,
    pub checkpoints: Arc<dyn CheckpointMaker>,
    pub queue: Arc<SnapshotQueue>,
    pub clock: SharedClock,
    /// Holds the log that the answer promises.
    pub consumer: Consumer,
}

/// Sends to one replica, step by step; `W` is the connection.
#[derive(Debug)]
pub struct Sender<W> {
    replica: Arc<Replica>,
    pub output: W,
    log: Log,
    checkpoints: Arc<dyn CheckpointMaker>,
    queue: Arc<SnapshotQueue>,
    clock: SharedClock,
    answer: Answer,
    part: Option<ImagePart>,
    refused: Option<Position>,
    /// Holds the log that the answer promises until it is sent.
    promised: Option<Consumer>,
    newest_heartbeat: Tick,
    newest_question: Tick,
    /// The pause that the replica was allowed last. `None`: the replica is too old to pause.
    delay_ms: Option<u64>,
    /// See [`SyncRequest::gathers`].
    gathers: bool,
}

/// An image to be sent from `offset` on.
#[derive(Debug)]
struct Transfer {
    image: OpenImage,
    /// Bytes that the replica has, and their checksum.
    offset: u64,
    crc: u32,
}

/// Where the records for a replica come from.
#[derive(Debug)]
pub struct ReplicationStream {
    cursor: Cursor,
    /// `None`: the replica lagged too far.
    consumer: Option<Consumer>,
    /// The last step has found no records.
    is_at_end: bool,
}

/// A sender that has only records left to send.
#[derive(Debug)]
pub(crate) struct Streaming {
    sender: Sender<WriteHalf>,
    stream: ReplicationStream,
}

impl Streaming {
    /// Sends the records up to `newest`, without waiting. `false`: the thread must send a rest.
    pub(crate) fn send_now(&mut self, newest: u64) -> bool {
        self.sender.output.cork();
        let collected = self.collect(newest);
        // After an error the thread meets that error as well.
        self.sender.output.uncork().unwrap_or(false) && collected.unwrap_or(false)
    }

    fn collect(&mut self, newest: u64) -> Result<bool, SendError> {
        let Streaming { sender, stream } = self;
        if sender.queue.zones.of(sender.replica.node).is_some() {
            return Ok(false);
        }
        sender.set_pace()?;
        let mut room = EXECUTOR_BYTES_MAX;
        while stream.cursor.position().get() <= newest {
            let Some(records) = stream.cursor.next_in_memory(room) else { return Ok(false) };
            room -= records.bytes().len();
            sender.send_records(stream, &records)?;
        }
        Ok(true)
    }
}

impl Sender<WriteHalf> {
    /// Starts the thread of the link. `unsent` is sent before the answer.
    pub(crate) fn start(self, mut unsent: Vec<u8>) -> io::Result<()> {
        unsent.extend_from_slice(self.answer.line(&self.log.history()).as_bytes());
        thread::Builder::new().name("replica-sender".to_owned()).spawn(move || {
            let replica = Arc::clone(&self.replica);
            match self.run(&replica, &unsent) {
                Ok(()) => replica.close(),
                Err(error) => replica.fail("sending to", &error),
            }
        })?;
        Ok(())
    }

    fn run(mut self, replica: &Replica, greeting: &[u8]) -> Result<(), SendError> {
        self.output.write_all(greeting)?;
        let mut link = Box::new(Streaming { stream: self.begin()?, sender: self });
        while replica.is_connected() && link.sender.step(&mut link.stream)? {
            if link.stream.is_at_end {
                let since = replica.clocks.tick().since(link.sender.newest_heartbeat);
                link = replica.feed.lend(link, HEARTBEAT.saturating_sub(since));
                link.sender.output.flush()?;
            }
        }
        Ok(())
    }
}

impl<W: Write> Sender<W> {
    pub fn new(
        replica: Arc<Replica>,
        output: W,
        answer: Answer,
        request: &SyncRequest,
        sources: Sources,
    ) -> Sender<W> {
        let Sources { log, checkpoints, queue, clock, consumer } = sources;
        let now = replica.clocks.tick();
        Sender {
            replica,
            output,
            log,
            checkpoints,
            queue,
            clock,
            answer,
            part: request.part,
            refused: request.refused,
            promised: Some(consumer),
            newest_heartbeat: now,
            newest_question: now,
            delay_ms: request.takes_pace.then_some(0),
            gathers: request.gathers,
        }
    }

    /// Sends what comes between the answer and the records: a snapshot, if one was promised.
    pub fn begin(&mut self) -> Result<ReplicationStream, SendError> {
        let promised = self.promised.take().expect("a link begins once");
        // No gap between two consumers: the log that a connected replica needs must not be deleted.
        let (after, consumer) = match self.answer {
            Answer::Continue { after } => (after, promised),
            Answer::Full { .. } => {
                drop(promised);
                self.send_snapshot()?
            }
        };
        self.report(SyncProgress::new(SyncStage::CatchingUp, 0, 0));
        let cursor = self.log.cursor(after_opid(after));
        // Tells the replica at once where the log ends.
        self.send_heartbeat()?;
        Ok(ReplicationStream { cursor, consumer: Some(consumer), is_at_end: false })
    }

    /// Sends the next records, if there are any. False: the log is closed.
    pub fn step(&mut self, stream: &mut ReplicationStream) -> Result<bool, SendError> {
        let step = stream.cursor.next(Duration::ZERO)?;
        self.set_pace()?;
        stream.is_at_end = matches!(step, Step::Idle);
        match step {
            Step::Records(records) => {
                self.wait_for_zone_limit(records.bytes().len())?;
                self.send_records(stream, &records)?;
                if self.is_heartbeat_due() && self.is_too_far(records.first().get() - 1) {
                    // If the log is deleted before it is sent, reading it fails.
                    stream.consumer = None;
                }
            }
            Step::Idle => {}
            Step::Closed => {
                self.send(&Frame::Close { reason: "the master closed its log" })?;
                return Ok(false);
            }
        }
        self.heartbeat()?;
        self.request_promise()?;
        Ok(true)
    }

    fn send_records(
        &mut self,
        stream: &ReplicationStream,
        records: &Records,
    ) -> Result<(), SendError> {
        let header = if self.gathers { frame::bare_records_header } else { frame::records_header };
        self.send_both(&header(records.bytes()), records.bytes())?;
        if let Some(consumer) = &stream.consumer {
            consumer.advance(records.first().get() - 1);
        }
        Ok(())
    }

    /// Tells the replica when the allowed pause has changed, and ends a pause that is too long now.
    fn set_pace(&mut self) -> Result<(), SendError> {
        let allowed_ms = self.replica.demand.delay_ms(self.replica.clocks.tick());
        let delay_ms = if self.gathers { allowed_ms } else { allowed_ms.min(SHORT_MS) };
        let Some(told) = self.delay_ms.filter(|told| *told != delay_ms) else { return Ok(()) };
        self.delay_ms = Some(delay_ms);
        self.send(&Frame::Pace { delay_ms })?;
        if self.gathers && delay_ms < told {
            self.send(&Frame::Padding(GATHERED_BYTES))?;
        }
        Ok(())
    }

    /// Waits until a replica in another zone may be sent `bytes`. Heartbeats and requests for promises are not limited.
    fn wait_for_zone_limit(&mut self, bytes: usize) -> Result<(), SendError> {
        let node = self.replica.node;
        while self.queue.zones.of(node).is_some_and(|limit| !limit.allow(bytes, HEARTBEAT)) {
            self.keep_alive()?;
            self.request_promise()?;
        }
        Ok(())
    }

    /// Asks for a promise when the config servers are silent. This thread does it, as the executor may be busy for
    /// long.
    fn request_promise(&mut self) -> Result<(), SendError> {
        let at = self.replica.clocks.tick();
        if at.since(self.newest_question) < HEARTBEAT / 2 {
            return Ok(());
        }
        let Some((epoch, ttl_ms)) = self.replica.peer_promises.lock().question(at) else {
            return Ok(());
        };
        self.newest_question = at;
        self.send(&Frame::Ask { epoch, at, ttl_ms })
    }

    /// Whether the log may no longer be held for this replica, which has it up to `opid`.
    fn is_too_far(&self, opid: u64) -> bool {
        let bytes_max = self.queue.limits().log_bytes_max;
        bytes_max > 0 && self.log.bytes_behind(opid) > bytes_max
    }

    /// Waits for a permit, chooses an image and sends it. Returns its OpID, and the hold on the log after it.
    fn send_snapshot(&mut self) -> Result<(u64, Consumer), SendError> {
        let permit = self.wait_for_permit()?;
        if !self.log.takes_checkpoints() {
            return self.send_stream(&permit);
        }
        let (transfer, restart) = self.choose()?;
        let Checkpoint { position, bytes, .. } = transfer.image.checkpoint;
        if let Some(restart) = restart {
            tracing::info!(node = %self.replica.node, ?restart, offset = transfer.offset, "a full sync was interrupted before");
        }
        let why = restart.map_or(0, SyncRestart::code);
        self.send(&Frame::SnapshotBegin { position, bytes, offset: transfer.offset, why })?;
        let Transfer { mut image, offset, crc } = transfer;
        match self.send_image(&mut image, &permit, offset, crc) {
            Ok(crc) => self.send(&Frame::SnapshotEnd { position, bytes, crc })?,
            Err(error) => {
                // The replica may connect again and continue.
                self.queue.keep(self.replica.node, image);
                return Err(error);
            }
        }
        tracing::info!(node = %self.replica.node, bytes, offset, %position, "snapshot sent");
        Ok((position.opid, image.consumer))
    }

    /// Sends an image while the executor makes it. Such a transfer cannot be continued.
    fn send_stream(&mut self, permit: &Permit) -> Result<(u64, Consumer), SendError> {
        // Before the order, so that the log after the image stays.
        let consumer = self.log.register_consumer(self.log.position().opid);
        let pending = self.checkpoints.order_stream();
        let OrderedImage { mut source, position, bytes, .. } = loop {
            let (done, total) = self.checkpoints.progress();
            self.wait_on(SyncProgress::new(SyncStage::Walking, done, total))?;
            if let Some(outcome) = pending.wait(HEARTBEAT) {
                break outcome.map_err(SendError::Checkpoint)?;
            }
        };
        consumer.advance(position.opid);
        self.send(&Frame::StreamBegin { position, memory_bytes: bytes })?;
        let (bytes, crc) = self.send_chunks(&mut source, permit, 0..bytes, 0)?;
        self.send(&Frame::SnapshotEnd { position, bytes, crc })?;
        tracing::info!(node = %self.replica.node, bytes, %position, "snapshot streamed");
        Ok((position.opid, consumer))
    }

    fn wait_for_permit(&mut self) -> Result<Permit, SendError> {
        let ticket = self.queue.join(self.part.is_some());
        loop {
            let position = match ticket.enter(HEARTBEAT) {
                Ok(permit) => return Ok(permit),
                Err(position) => position,
            };
            let progress = SyncProgress {
                place: position.place,
                eta_ms: position.eta_ms,
                ..SyncProgress::new(SyncStage::Waiting, position.moved, 0)
            };
            self.wait_on(progress)?;
        }
    }

    /// Chooses the image that the replica has a part of. If that is gone, the newest one from which the log continues.
    /// If there is none, a new one.
    fn choose(&mut self) -> Result<(Transfer, Option<SyncRestart>), SendError> {
        let kept = self.queue.take(self.replica.node);
        let part = self.part.filter(|part| Some(part.position) != self.refused);
        let mut restart = None;
        if let Some(part) = part {
            let is_it = |checkpoint: &Checkpoint| {
                checkpoint.position == part.position && checkpoint.bytes == part.bytes
            };
            let kept = kept.filter(|image| is_it(&image.checkpoint));
            match kept.or_else(|| OpenImage::find(&self.log, is_it)) {
                None => restart = Some(SyncRestart::ImageGone),
                Some(mut image) => {
                    if self.begins_with(&mut image.file, &part)? {
                        let ImagePart { offset, crc, .. } = part;
                        return Ok((Transfer { image, offset, crc }, Some(SyncRestart::Resumed)));
                    }
                    restart = Some(SyncRestart::ImageDiffers);
                }
            }
        }
        let image = loop {
            let refused = self.refused;
            let is_wanted = |found: &Checkpoint| Some(found.position) != refused;
            if let Some(found) = OpenImage::find(&self.log, is_wanted) {
                break found;
            }
            self.make_checkpoint()?;
            // A new image at the same position is a different file.
            self.refused = None;
        };
        Ok((Transfer { image, offset: 0, crc: 0 }, restart))
    }

    /// Waits for a new checkpoint, or for the one that is being made.
    fn make_checkpoint(&mut self) -> Result<(), SendError> {
        let rounds = self.checkpoints.request();
        loop {
            let (done, total) = self.checkpoints.progress();
            self.wait_on(SyncProgress::new(SyncStage::Walking, done, total))?;
            if let Some(outcome) = self.checkpoints.wait(rounds, HEARTBEAT) {
                return outcome.map(|_| ()).map_err(SendError::Checkpoint);
            }
        }
    }

    /// Whether the image begins with the bytes that the replica has.
    fn begins_with(&mut self, file: &mut File, part: &ImagePart) -> Result<bool, SendError> {
        file.seek(SeekFrom::Start(0))?;
        let (mut crc, mut done) = (0, 0);
        let mut chunk = Vec::new();
        while done < part.offset {
            let progress = SyncProgress::new(SyncStage::Walking, done, part.offset);
            self.wait_on(progress)?;
            chunk.clear();
            let wanted = (part.offset - done).min(COMPARE_BYTES);
            let count = Read::by_ref(file).take(wanted).read_to_end(&mut chunk)?;
            if count == 0 {
                return Ok(false);
            }
            crc = crc32c::crc32c_append(crc, &chunk);
            done += count as u64;
        }
        Ok(crc == part.crc)
    }

    /// Sends the file from `offset` on; `crc` is the checksum of the bytes before. Returns that of the whole file.
    fn send_image(
        &mut self,
        image: &mut OpenImage,
        permit: &Permit,
        offset: u64,
        crc: u32,
    ) -> Result<u32, SendError> {
        let total = image.checkpoint.bytes;
        image.file.seek(SeekFrom::Start(offset))?;
        let mut source = ImageSource::File(image.file.try_clone()?);
        let (bytes, crc) = self.send_chunks(&mut source, permit, offset..total, crc)?;
        if bytes != total {
            let why = format!("{} has another length than it had", image.checkpoint.file);
            return Err(SendError::Checkpoint(why));
        }
        Ok(crc)
    }

    /// Sends the rest of an image, which is expected to be these `bytes`. Returns the length and the checksum of the whole image.
    fn send_chunks(
        &mut self,
        source: &mut ImageSource,
        permit: &Permit,
        bytes: Range<u64>,
        mut crc: u32,
    ) -> Result<(u64, u32), SendError> {
        permit.begin(bytes.start, bytes.end);
        let (mut done, mut chunk) = (bytes.start, Vec::new());
        loop {
            self.report(SyncProgress::new(SyncStage::Sending, done, bytes.end));
            let remote = self.queue.zones.of(self.replica.node).map(Throttle::chunk_bytes);
            let bytes_max = self.queue.throttle.chunk_bytes().min(remote.unwrap_or(usize::MAX));
            let read = source.read(&mut chunk, bytes_max, HEARTBEAT);
            if !read.map_err(|error| SendError::Checkpoint(error.to_string()))? {
                return Ok((done, crc));
            }
            if chunk.is_empty() {
                self.keep_alive()?;
                continue;
            }
            while !self.queue.throttle.allow(chunk.len(), HEARTBEAT) {
                self.keep_alive()?;
            }
            self.wait_for_zone_limit(chunk.len())?;
            self.send_both(&frame::snapshot_chunk_header(&chunk), &chunk)?;
            crc = crc32c::crc32c_append(crc, &chunk);
            done += chunk.len() as u64;
            permit.sent(chunk.len());
            self.heartbeat()?;
        }
    }

    fn report(&self, progress: SyncProgress) {
        self.replica.report(progress);
    }

    /// Reports to both sides what the replica waits for.
    fn wait_on(&mut self, progress: SyncProgress) -> Result<(), SendError> {
        self.report(progress);
        let SyncProgress { done, total, place, eta_ms, .. } = progress;
        if self.is_heartbeat_due() {
            self.send(&Frame::Waiting { place, eta_ms, done, total })?;
        }
        self.keep_alive()
    }

    /// Sends a heartbeat when one is due; fails if the replica has disconnected.
    fn keep_alive(&mut self) -> Result<(), SendError> {
        if !self.replica.is_connected() {
            return Err(SendError::Closed("while it waited for data".to_owned()));
        }
        self.heartbeat()
    }

    fn is_heartbeat_due(&self) -> bool {
        self.replica.clocks.tick().since(self.newest_heartbeat) >= HEARTBEAT
    }

    fn heartbeat(&mut self) -> Result<(), SendError> {
        if self.is_heartbeat_due() { self.send_heartbeat() } else { Ok(()) }
    }

    fn send_heartbeat(&mut self) -> Result<(), SendError> {
        let now = self.replica.clocks.tick();
        self.newest_heartbeat = now;
        // The executor may be busy for long, and then depends on the promises that have come meanwhile.
        if self.replica.listen() {
            self.replica.wake_executor();
        }
        self.send(&Frame::Heartbeat { newest: self.log.position(), at: self.clock.at(now) })
    }

    fn send(&mut self, frame: &Frame<'_>) -> Result<(), SendError> {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        self.output.write_all(&bytes)?;
        self.count(bytes.len());
        Ok(())
    }

    fn send_both(&mut self, header: &[u8], payload: &[u8]) -> Result<(), SendError> {
        write_both(&mut self.output, header, payload)?;
        self.count(header.len() + payload.len());
        Ok(())
    }

    fn count(&self, bytes: usize) {
        self.replica.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

fn after_opid(opid: u64) -> OpId {
    OpId::new(opid + 1).expect("one more than something is not zero")
}

/// Writes header and payload with as few calls as the kernel allows.
fn write_both(output: &mut impl Write, header: &[u8], payload: &[u8]) -> io::Result<()> {
    let mut slices = [IoSlice::new(header), IoSlice::new(payload)];
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        match output.write_vectored(left) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut left, written),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
