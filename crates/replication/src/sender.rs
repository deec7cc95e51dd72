//! Two threads per replica: one sends, one listens for acknowledgements.
//!
//! ```text
//!   +CONTINUE n                            records from n + 1, heartbeats
//!   +FULL n ...   waiting ... begin, chunks of an image, end; then records from there on, heartbeats
//!                 (SnapshotQueue)
//! ```
//!
//! Invariants
//! - Records are sent as the log holds them, byte for byte, in whole groups.
//! - The log after the answer, or after the chosen image, is kept for the replica until it has it, unless the replica
//!   lags too far (`replica-log-bytes-max`).
//! - A replica that sends no acknowledgement for [`SILENCE_MAX`] is disconnected. A slow one is not.
//! - A transfer is continued only if the image begins with the bytes that the replica has, by their checksum.

use std::fs::File;
use std::io::{self, IoSlice, Read, Seek as _, SeekFrom, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use base::{OpId, Position, Tick};
use binlog::{Checkpoint, Consumer, Cursor, Log, ReadError, Step};
use net::ReadHalf;
use wire::frame::{self, Frame, FrameError};

use crate::clocks::SharedClock;
use crate::handshake::{Answer, ImagePart, SyncRequest};
use crate::progress::{SyncProgress, SyncRestart, SyncStage};
use crate::replicas::Replica;
use crate::snapshot_queue::{OpenImage, Permit, SnapshotQueue};
use crate::throttle::Throttle;

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// A replica acknowledges at least once a second.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Bytes of an image that are compared between two heartbeats.
const COMPARE_BYTES: u64 = 4 << 20;
/// Acknowledgements are small: more unread bytes than this are a protocol error.
const INPUT_BYTES_MAX: usize = 64 << 10;

/// Why a replica's link ended.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("the connection failed")]
    Io(#[from] io::Error),
    #[error("the log cannot be read")]
    Log(#[from] ReadError),
    #[error("the replica closed the link: {0}")]
    Closed(String),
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
}

/// Starts both threads of a link. `unsent` is sent before the answer.
pub(crate) fn start(
    replica: &Arc<Replica>,
    stream: net::Stream,
    unsent: &[u8],
    answer: Answer,
    request: &SyncRequest,
    sources: Sources,
) -> io::Result<()> {
    stream.socket().set_nodelay(true)?;
    stream.socket().set_read_timeout(Some(SILENCE_MAX))?;
    let acked = Arc::clone(replica);
    let (listening, output) = stream.split()?;
    let mut greeting = unsent.to_vec();
    greeting.extend_from_slice(answer.line(&sources.log.history()).as_bytes());
    let sender = Sender::new(Arc::clone(replica), output, answer, request, sources);
    thread::Builder::new()
        .name("replica-acks".to_owned())
        .spawn(move || end("listening to", &acked, listen(listening, &acked)))?;
    thread::Builder::new().name("replica-sender".to_owned()).spawn(move || {
        let replica = Arc::clone(&sender.replica);
        end("sending to", &replica, sender.run(&greeting));
    })?;
    Ok(())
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
        }
    }

    fn run(mut self, greeting: &[u8]) -> Result<(), SendError> {
        self.output.write_all(greeting)?;
        let mut stream = self.begin()?;
        while self.replica.is_connected() && self.step(&mut stream, HEARTBEAT)? {}
        Ok(())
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
        Ok(ReplicationStream { cursor, consumer: Some(consumer) })
    }

    /// Sends the next records, or waits for them up to `patience`. False: the log is closed.
    pub fn step(
        &mut self,
        stream: &mut ReplicationStream,
        patience: Duration,
    ) -> Result<bool, SendError> {
        match stream.cursor.next(patience)? {
            Step::Records(records) => {
                self.wait_for_zone_limit(records.bytes().len())?;
                self.set_pace()?;
                self.send_both(&frame::records_header(records.bytes()), records.bytes())?;
                let before = records.first().get() - 1;
                if let Some(consumer) = &stream.consumer {
                    consumer.advance(before);
                }
                if self.is_heartbeat_due() && self.is_too_far(before) {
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

    /// Tells the replica when the pause that it may make has changed.
    fn set_pace(&mut self) -> Result<(), SendError> {
        let delay_ms = self.replica.demand.delay_ms(self.replica.clocks.tick());
        if self.delay_ms.is_none_or(|told| told == delay_ms) {
            return Ok(());
        }
        self.delay_ms = Some(delay_ms);
        self.send(&Frame::Pace { delay_ms })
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
        if at.since(self.newest_question) < HEARTBEAT {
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
        mut crc: u32,
    ) -> Result<u32, SendError> {
        let total = image.checkpoint.bytes;
        image.file.seek(SeekFrom::Start(offset))?;
        permit.begin(offset, total);
        let mut done = offset;
        let mut chunk = Vec::new();
        while done < total {
            self.report(SyncProgress::new(SyncStage::Sending, done, total));
            chunk.clear();
            let remote = self.queue.zones.of(self.replica.node).map(Throttle::chunk_bytes);
            let bytes = self.queue.throttle.chunk_bytes().min(remote.unwrap_or(usize::MAX));
            let count = Read::by_ref(&mut image.file).take(bytes as u64).read_to_end(&mut chunk)?;
            if count == 0 {
                let why = format!("{} is shorter than it was", image.checkpoint.file);
                return Err(SendError::Checkpoint(why));
            }
            while !self.queue.throttle.allow(count, HEARTBEAT) {
                self.keep_alive()?;
            }
            self.wait_for_zone_limit(count)?;
            self.send_both(&frame::snapshot_chunk_header(&chunk), &chunk)?;
            crc = crc32c::crc32c_append(crc, &chunk);
            done += count as u64;
            permit.sent(count);
            self.heartbeat()?;
        }
        Ok(crc)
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

/// Runs the ack thread.
fn listen(mut input_half: ReadHalf, replica: &Replica) -> Result<(), SendError> {
    let mut input = Vec::new();
    let mut buffer = [0; 4096];
    while replica.is_connected() {
        let count = input_half.read(&mut buffer)?;
        if count == 0 {
            return Err(SendError::Closed("without a reason".to_owned()));
        }
        input.extend_from_slice(&buffer[..count]);
        let mut taken = 0;
        while let Some((frame, length)) = Frame::decode(&input[taken..])? {
            match frame {
                Frame::Ack(ack) => replica.acknowledge(ack),
                Frame::Promise { at } => replica.peer_promises.lock().hear(replica.node, at),
                Frame::Close { reason } => return Err(SendError::Closed(reason.to_owned())),
                _ => return Err(SendError::Protocol),
            }
            taken += length;
        }
        input.drain(..taken);
        if input.len() > INPUT_BYTES_MAX {
            return Err(SendError::Protocol);
        }
    }
    Ok(())
}

/// Ends the link when one of its threads ends.
fn end(doing: &str, replica: &Replica, result: Result<(), SendError>) {
    // The first thread has logged the reason.
    if replica.is_connected()
        && let Err(error) = result
    {
        let why: &dyn std::error::Error = &error;
        tracing::warn!(node = %replica.node, error = why, "{doing} a replica ended");
    }
    replica.close();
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
