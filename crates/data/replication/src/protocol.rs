//! The replica's side of the replication protocol. Bytes go in, events and bytes come out: there is no socket and no
//! thread, so a test can cut the connection at any byte.
//!
//! ```text
//!   begin --HELLO--> Greeted --SYNC--> Asked --+---------------> Following    records, heartbeats
//!                                              |                     ^
//!                                              +--> Receiving -------'        waiting, begin, chunks, end
//!                                              `--> Over                      our log must be cut first
//! ```
//!
//! It remembers its position and what it has of an image ([`PartialImage`]), so the next connection continues there.
//! Only the executor changes the data: it cuts the log and loads the snapshot.
//!
//! Invariants
//! - The executor gets records that are checked, without gaps, in order and in whole groups.
//! - It gets a snapshot as a complete, fsynced file with the master's checksum. The file was decoded once, unless the
//!   executor loads it into a second store, which checks it as well.
//! - A master without a disk sends a stream instead. The executor gets its last bytes only after the checksum has matched.

use std::io::{BufRead, Write as _};

use base::buffer::{Buffer, Shared};
use base::{Epoch, NodeId, Position, Tick};
use binlog::{History, RawBatch};
use wire::frame::{self, Frame, HEADER_BYTES};
use wire::resp::response::{Response, ResponseLimits, decode, encode_command};

use crate::handshake::{ReceivedAnswer, SyncRequest};
use crate::image_pipe::{PipeWriter, pipe};
use crate::link::{Event, EventSender, LinkError, ReceivedSnapshot, SnapshotImage, Target};
use crate::pace::Pace;
use crate::partial_image::{self, ImageError, PartialImage, ReceivedImage};
use crate::progress::{StallDetector, SyncProgress, SyncRestart, SyncStage};

pub(crate) const READ_BYTES: usize = 256 << 10;
/// What the buffer of a link keeps (bytes) when a longer frame is done with: large values are rare, and links live for months.
const INPUT_KEPT_MAX: usize = 4 << 20;

/// The answers of the handshake: a map, and a line that may carry an epoch history.
pub(crate) const ANSWER_LIMITS: ResponseLimits =
    ResponseLimits { bytes_max: 4 << 20, depth_max: 4 };

/// State of a connection.
#[derive(Debug)]
enum Phase {
    /// HELLO was sent.
    Greeted,
    /// SYNC was sent.
    Asked,
    /// A snapshot is received. Our histories are the same up to `common`; `history` is the master's.
    Receiving { common: u64, history: History, has_begun: bool },
    /// A snapshot is passed on to the executor. `next`: the request of a log that has this snapshot.
    Streaming { pipe: PipeWriter, next: Box<SyncRequest>, bytes: u64, crc: u32 },
    /// Records are received.
    Following,
    /// The log must be cut before the next request.
    Over,
}

/// See the module.
#[derive(Debug)]
pub struct ReplicaProtocol {
    pub(crate) target: Target,
    /// Where the next connection continues.
    request: SyncRequest,
    pub(crate) executor: EventSender,
    input: Vec<u8>,
    /// The part of an image that was received.
    part: Option<PartialImage>,
    watch: StallDetector,
    phase: Phase,
    pub(crate) pace: Pace,
    /// The end of the master's log in the last heartbeat of this connection.
    master_end: Option<Position>,
}

impl ReplicaProtocol {
    /// For a log that ends as `request` says.
    pub(crate) fn new(
        target: Target,
        request: SyncRequest,
        executor: EventSender,
    ) -> ReplicaProtocol {
        let connecting = SyncProgress::new(SyncStage::Connecting, 0, 0);
        let watch = StallDetector::new(connecting, target.clocks.awake());
        ReplicaProtocol {
            target,
            request,
            executor,
            input: Vec::new(),
            part: None,
            watch,
            phase: Phase::Over,
            pace: Pace::default(),
            master_end: None,
        }
    }

    /// Looks for the part of an image that an earlier link has received.
    pub(crate) fn find_partial_image(&mut self) {
        let executor = &self.executor;
        match PartialImage::find(&self.target.images, || !executor.is_stopped()) {
            Ok(found) => self.part = found,
            Err(error) => {
                tracing::warn!(%error, "a part of a snapshot cannot be used")
            }
        }
    }

    pub(crate) fn drop_partial_image(&mut self) {
        if let Some(part) = self.part.take() {
            part.remove();
        }
    }

    /// How much was received, of the log and of an image.
    pub(crate) fn received(&self) -> (Position, Option<u64>) {
        (self.request.position, self.part.as_ref().map(PartialImage::bytes))
    }

    /// Begins a connection: writes the first message into `output`.
    pub fn begin(&mut self, output: &mut Vec<u8>) {
        self.input.clear();
        (self.phase, self.pace, self.master_end) = (Phase::Greeted, Pace::default(), None);
        let Target { identity, epoch, .. } = &self.target;
        let hello = identity.hello(identity.owner.shard, *epoch);
        write_command(output, &hello.words());
    }

    /// Whether the master has answered the request. From then on this node sends acknowledgements.
    pub(crate) fn is_answered(&self) -> bool {
        !matches!(self.phase, Phase::Greeted | Phase::Asked)
    }

    /// Whether the log must be cut before the next connection.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// Reads once from the master.
    pub fn read_from(&mut self, source: &mut impl BufRead) -> Result<(), LinkError> {
        fill(&mut self.input, source)
    }

    /// Handles all complete messages; writes replies into `output`.
    pub fn advance(&mut self, output: &mut Vec<u8>) -> Result<(), LinkError> {
        if matches!(self.phase, Phase::Greeted)
            && let Some(answer) = take_answer(&mut self.input)?
        {
            check_greeting(&answer, self.target.master)?;
            self.request.part = self.part.as_ref().and_then(PartialImage::to_request);
            let is_told = answer.get("reads").is_some();
            self.request.readers = self.target.readers.filter(|_| is_told);
            self.request.takes_pace = answer.get("pace").is_some();
            self.request.gathers = answer.get("gather").is_some();
            write_command(output, &self.request.words());
            self.phase = Phase::Asked;
        }
        if matches!(self.phase, Phase::Asked)
            && let Some(answer) = take_answer(&mut self.input)?
        {
            self.phase = self.begin_phase(&answer)?;
        }
        if matches!(self.phase, Phase::Receiving { .. }) {
            self.receive_snapshot()?;
        }
        self.receive_stream()?;
        if matches!(self.phase, Phase::Following) {
            self.receive()?;
        }
        Ok(())
    }

    fn begin_phase(&mut self, answer: &Response) -> Result<Phase, LinkError> {
        let heard = match answer {
            Response::Simple(text) => ReceivedAnswer::parse(text),
            _ => None,
        };
        match heard.ok_or(LinkError::Unexpected("POLLUX SYNC"))? {
            ReceivedAnswer::Continue { after } => {
                let end = self.request.position.opid;
                self.executor.send(Event::Continue { after })?;
                if after != end {
                    return Ok(Phase::Over);
                }
                // Masterships of this node that wrote nothing are not part of the common history.
                self.request.history.truncate_after(end);
                self.drop_partial_image();
                self.catch_up();
                Ok(Phase::Following)
            }
            ReceivedAnswer::Full { common, history, reason } => {
                self.executor.send(Event::Full { common, reason })?;
                self.report(SyncProgress::new(SyncStage::Waiting, 0, 0))?;
                Ok(Phase::Receiving { common, history, has_begun: false })
            }
        }
    }

    fn catch_up(&mut self) {
        let position = self.request.position.opid;
        self.watch.note(
            SyncProgress::new(SyncStage::CatchingUp, position, 0),
            self.target.clocks.awake(),
        );
    }

    /// Reports the end of the connection to the executor.
    pub fn report_down(&mut self, error: &LinkError) -> Result<(), LinkError> {
        self.watch.note(SyncProgress::new(SyncStage::Connecting, 0, 0), self.target.clocks.awake());
        if let LinkError::Stalled(stage) = error {
            self.executor.send(Event::Restart(SyncRestart::Stalled(*stage)))?;
        }
        self.executor.send(Event::Down { why: error.to_string() })?;
        Ok(())
    }

    /// Reports progress to the executor, and fails if there was none for too long.
    fn report(&mut self, progress: SyncProgress) -> Result<(), LinkError> {
        self.watch.note(progress, self.target.clocks.awake());
        if self.executor.send(Event::Progress(progress))? {
            self.watch.reset(self.target.clocks.awake());
        }
        self.check_progress()
    }

    fn check_progress(&self) -> Result<(), LinkError> {
        if self.watch.stalled_ms(self.target.clocks.awake()) > self.executor.stall_ms() {
            return Err(LinkError::Stalled(self.watch.progress.stage));
        }
        Ok(())
    }

    /// Handles the complete frames of a stream of records.
    fn receive(&mut self) -> Result<(), LinkError> {
        let news = |this: &Self| (this.request.position, this.master_end, this.pace.is_relaxed());
        let known = news(self);
        self.receive_long_frame()?;
        let (input, mut records) = (std::mem::take(&mut self.input), Vec::new());
        let taken = self.receive_frames(&input, &mut records);
        self.input = input;
        // Also before a broken frame: these may be the last records of a lost master.
        self.queue_gathered(&mut records)?;
        self.executor.set_relaxed(self.pace.is_relaxed());
        self.executor.flush(known != news(self))?;
        forget(&mut self.input, taken?);
        self.check_progress()
    }

    /// A frame that is longer than a read keeps the buffer in which the frame has arrived. The log and the store share that buffer.
    fn receive_long_frame(&mut self) -> Result<(), LinkError> {
        let Some(length) = frame::length(&self.input).filter(|length| *length > READ_BYTES) else {
            return Ok(());
        };
        match Frame::decode(&self.input)? {
            Some((Frame::Records(_), _)) => {
                let rest = self.input.split_off(length);
                let mut whole = std::mem::replace(&mut self.input, rest);
                whole.shrink_to_fit();
                return self.queue_records(Buffer::Shared(Shared::new(whole).skip(HEADER_BYTES)));
            }
            None if self.input.capacity() - self.input.len() < READ_BYTES => {
                // The length is not checked yet, so the buffer grows only with the bytes that have come.
                let missing = length - self.input.len();
                self.input.reserve_exact(missing.min(7 * self.input.len()) + READ_BYTES);
            }
            _ => {}
        }
        Ok(())
    }

    fn queue_gathered(&mut self, records: &mut Vec<u8>) -> Result<(), LinkError> {
        if records.is_empty() {
            return Ok(());
        }
        // The log keeps the buffer.
        records.shrink_to_fit();
        self.queue_records(std::mem::take(records).into())
    }

    fn queue_records(&mut self, records: Buffer) -> Result<(), LinkError> {
        self.pace.note_records();
        let batch = RawBatch::validate(records, self.request.position)?;
        let begun = batch.continue_history(&mut self.request.history);
        begun.map_err(|_| LinkError::Unexpected("records of an older epoch"))?;
        self.request.position = batch.end();
        self.executor.queue(Event::Records(batch))?;
        self.catch_up();
        Ok(())
    }

    /// Returns the bytes of the complete frames in `input`. Records of neighbouring frames gather in `records`, to become one batch.
    fn receive_frames(&mut self, input: &[u8], records: &mut Vec<u8>) -> Result<usize, LinkError> {
        let mut taken = 0;
        while let Some((frame, length)) = Frame::decode(&input[taken..])? {
            match frame {
                Frame::Records(more) => {
                    records.reserve(input.len() - taken);
                    records.extend_from_slice(more);
                }
                Frame::Heartbeat { newest, at } => {
                    self.queue_gathered(records)?;
                    let heard_at = self.target.clocks.tick();
                    self.target.promises.forget(heard_at);
                    let heartbeat = Event::Heartbeat { newest, time: at, heard_at };
                    let has_waited = self.executor.queue(heartbeat)?;
                    self.master_end = Some(newest);
                    // A replica that has everything is not stalled.
                    if has_waited || newest.opid <= self.request.position.opid {
                        self.watch.reset(self.target.clocks.awake());
                    }
                }
                Frame::Pace { delay_ms } => self.pace.allow(delay_ms),
                Frame::Padding(_) => {}
                Frame::Ask { epoch, at, ttl_ms } => self.promise(epoch, at, ttl_ms),
                Frame::Close { reason } => return Err(LinkError::Farewell(reason.to_owned())),
                Frame::Waiting { .. }
                | Frame::SnapshotBegin { .. }
                | Frame::StreamBegin { .. }
                | Frame::SnapshotChunk(_)
                | Frame::SnapshotEnd { .. }
                | Frame::Promise { .. }
                | Frame::Ack(_) => {
                    return Err(LinkError::Unexpected("a stream of records"));
                }
            }
            taken += length;
        }
        Ok(taken)
    }

    /// Promises the master not to take its place, unless this node was named its successor already.
    fn promise(&self, epoch: Epoch, at: Tick, ttl_ms: u64) {
        match self.target.promises.give(epoch, ttl_ms, self.target.clocks.tick()) {
            Ok(true) => self.executor.promise(at),
            Ok(false) => tracing::debug!(%epoch, "no promise to a former master"),
            Err(error) => tracing::warn!(%error, "no promise: it cannot be written to disk"),
        }
    }

    /// Handles the complete frames of a snapshot, and appends its chunks to the file.
    fn receive_snapshot(&mut self) -> Result<(), LinkError> {
        let mut taken = 0;
        let mut end = None;
        let mut reached = self.watch.progress;
        let Phase::Receiving { has_begun, .. } = &mut self.phase else { return Ok(()) };
        while end.is_none()
            && let Some((frame, length)) = Frame::decode(&self.input[taken..])?
        {
            match frame {
                Frame::Waiting { place, eta_ms, done, total } if !*has_begun => {
                    let stage = if place > 0 { SyncStage::Waiting } else { SyncStage::Walking };
                    reached =
                        SyncProgress { place, eta_ms, ..SyncProgress::new(stage, done, total) };
                }
                Frame::SnapshotBegin { position, bytes, offset, why } if !*has_begun => {
                    *has_begun = true;
                    begin(&mut self.part, &self.target, position, bytes, offset)?;
                    if let Some(restart) = SyncRestart::of_code(why) {
                        self.executor.send(Event::Restart(restart))?;
                    }
                }
                Frame::StreamBegin { position, memory_bytes } if !*has_begun => {
                    forget(&mut self.input, taken + length);
                    return self.begin_stream(position, memory_bytes);
                }
                Frame::SnapshotChunk(chunk) if *has_begun => {
                    let part = self.part.as_mut().expect("it exists since the snapshot began");
                    part.append(chunk)?;
                }
                Frame::SnapshotEnd { position, bytes, crc } if *has_begun => {
                    end = Some((position, bytes, crc));
                }
                Frame::Heartbeat { newest, at } => {
                    let heard_at = self.target.clocks.tick();
                    self.executor.send(Event::Heartbeat { newest, time: at, heard_at })?;
                }
                Frame::Close { reason } => {
                    return Err(LinkError::Farewell(reason.to_owned()));
                }
                Frame::Waiting { .. }
                | Frame::SnapshotBegin { .. }
                | Frame::StreamBegin { .. }
                | Frame::SnapshotChunk(_)
                | Frame::SnapshotEnd { .. }
                | Frame::Records(_)
                | Frame::Ask { .. }
                | Frame::Pace { .. }
                | Frame::Padding(_)
                | Frame::Promise { .. }
                | Frame::Ack(_) => {
                    return Err(LinkError::Unexpected("a snapshot"));
                }
            }
            taken += length;
        }
        let has_begun = *has_begun;
        forget(&mut self.input, taken);
        if has_begun && let Some(part) = &self.part {
            reached = SyncProgress::new(SyncStage::Receiving, part.bytes(), part.total());
        }
        self.report(reached)?;
        match end {
            Some((position, bytes, crc)) => self.end_snapshot(position, bytes, crc),
            None => Ok(()),
        }
    }

    /// Ends the phase `Receiving`. Returns the common op, and the master's history up to the snapshot.
    fn history_of_snapshot(&mut self, position: Position) -> Result<(u64, History), LinkError> {
        let Phase::Receiving { common, mut history, .. } =
            std::mem::replace(&mut self.phase, Phase::Following)
        else {
            unreachable!("a snapshot was announced");
        };
        history.truncate_after(position.opid);
        if history.position(position.opid) != position {
            self.drop_partial_image();
            return Err(LinkError::ForeignSnapshot);
        }
        Ok((common, history))
    }

    /// The image is complete; records follow.
    fn end_snapshot(&mut self, position: Position, bytes: u64, crc: u32) -> Result<(), LinkError> {
        let (common, history) = self.history_of_snapshot(position)?;
        let (image, is_verified) = self.finish_image(position, bytes, crc)?;
        self.request = SyncRequest::new(position, history.clone());
        let image = SnapshotImage::File(image);
        let received = ReceivedSnapshot { image, position, history, common, is_verified };
        self.executor.send(Event::Snapshot(received))?;
        self.catch_up();
        Ok(())
    }

    fn begin_stream(&mut self, position: Position, memory_bytes: u64) -> Result<(), LinkError> {
        let (common, history) = self.history_of_snapshot(position)?;
        self.drop_partial_image();
        let (writer, pipe) = pipe();
        let next = Box::new(SyncRequest::new(position, history.clone()));
        self.phase = Phase::Streaming { pipe: writer, next, bytes: 0, crc: 0 };
        let image = SnapshotImage::Stream { pipe, memory_bytes };
        let received = ReceivedSnapshot { image, position, history, common, is_verified: false };
        self.executor.send(Event::Snapshot(received)).map(drop)
    }

    /// Passes the chunks of a stream on, and waits while the pipe is full. The executor watches the progress.
    fn receive_stream(&mut self) -> Result<(), LinkError> {
        let Phase::Streaming { pipe, next, bytes, crc } = &mut self.phase else { return Ok(()) };
        let (mut taken, mut is_complete) = (0, false);
        while !is_complete && let Some((frame, length)) = Frame::decode(&self.input[taken..])? {
            match frame {
                Frame::SnapshotChunk(chunk) => {
                    pipe.write_all(chunk)?;
                    (*bytes, *crc) =
                        (*bytes + chunk.len() as u64, crc32c::crc32c_append(*crc, chunk));
                }
                Frame::SnapshotEnd { position, bytes: total, crc: expected } => {
                    if (position, total, expected) != (next.position, *bytes, *crc) {
                        return Err(ImageError::Checksum { expected, found: *crc }.into());
                    }
                    is_complete = true;
                }
                Frame::Heartbeat { .. } => {}
                Frame::Close { reason } => return Err(LinkError::Farewell(reason.to_owned())),
                _ => return Err(LinkError::Unexpected("a snapshot")),
            }
            taken += length;
        }
        forget(&mut self.input, taken);
        if is_complete
            && let Phase::Streaming { pipe, next, .. } =
                std::mem::replace(&mut self.phase, Phase::Following)
        {
            self.request = *next;
            // A loader that has failed makes the executor end this link.
            pipe.finish().map_err(|_| LinkError::Stopped)?;
            self.catch_up();
        }
        Ok(())
    }

    /// Breaks the pipe of an unfinished stream, and returns whether there was one. The executor then starts another link.
    pub fn break_stream(&mut self) -> bool {
        let is_streaming = matches!(self.phase, Phase::Streaming { .. });
        if is_streaming {
            self.phase = Phase::Over;
        }
        is_streaming
    }

    /// Checks the complete image.
    fn finish_image(
        &mut self,
        position: Position,
        bytes: u64,
        crc: u32,
    ) -> Result<(ReceivedImage, bool), LinkError> {
        self.report(SyncProgress::new(SyncStage::Verifying, 0, bytes))?;
        let part = self.part.take().expect("it exists since the snapshot began");
        let image = part.finish(position, bytes, crc)?;
        if self.executor.uses_second_store() {
            return Ok((image, false));
        }
        let executor = &self.executor;
        let mut reported = 0;
        let verified = partial_image::verify(image.path(), |done| {
            if done - reported >= bytes / 16 {
                reported = done;
                // If the link was stopped, sending the image fails as well.
                let _ = executor.send(Event::Progress(SyncProgress::new(
                    SyncStage::Verifying,
                    done,
                    bytes,
                )));
            }
        });
        if let Err(error) = verified {
            self.request.refused = Some(position);
            return Err(error.into());
        }
        Ok((image, true))
    }
}

/// Begins to receive an image from `offset` on. The bytes before must be here, or the file is created.
fn begin(
    part: &mut Option<PartialImage>,
    target: &Target,
    position: Position,
    bytes: u64,
    offset: u64,
) -> Result<(), LinkError> {
    if part.as_ref().is_some_and(|part| part.matches(position, bytes, offset)) {
        return Ok(());
    }
    if offset > 0 {
        return Err(LinkError::Unexpected("a part of a snapshot"));
    }
    if let Some(other) = part.take() {
        other.remove();
    }
    *part = Some(PartialImage::create(&target.images, position, bytes).map_err(ImageError::Io)?);
    Ok(())
}

/// Reads once from the other side.
pub(crate) fn fill(input: &mut Vec<u8>, source: &mut impl BufRead) -> Result<(), LinkError> {
    let bytes = source.fill_buf()?;
    let count = bytes.len();
    input.extend_from_slice(bytes);
    source.consume(count);
    if count == 0 { Err(LinkError::Closed) } else { Ok(()) }
}

/// Removes the frames that are done with, and gives back the memory of a long one.
pub(crate) fn forget(input: &mut Vec<u8>, taken: usize) {
    input.drain(..taken);
    // Not while a long frame is on its way: it would be copied with each read.
    if taken > 0 && input.len() <= READ_BYTES && input.capacity() > INPUT_KEPT_MAX {
        input.shrink_to(READ_BYTES);
    }
}

/// The answer to a command of the handshake, when it is complete.
pub(crate) fn take_answer(input: &mut Vec<u8>) -> Result<Option<Response>, LinkError> {
    take_answer_within(input, &ANSWER_LIMITS)
}

pub(crate) fn take_answer_within(
    input: &mut Vec<u8>,
    limits: &ResponseLimits,
) -> Result<Option<Response>, LinkError> {
    let Some((response, length)) = decode(input, limits)? else { return Ok(None) };
    input.drain(..length);
    match response {
        Response::Error(text) => Err(LinkError::Refused(text)),
        other => Ok(Some(other)),
    }
}

/// Whether it is `node` that has answered HELLO.
pub(crate) fn check_greeting(answer: &Response, node: NodeId) -> Result<(), LinkError> {
    protocol::handshake::check_node(answer, node).map_err(LinkError::Stranger)
}

/// Encodes a command.
pub(crate) fn write_command(output: &mut Vec<u8>, words: &[Vec<u8>]) {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    encode_command(output, &words);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_a_long_frame_is_given_back() {
        let long = 2 * INPUT_KEPT_MAX;
        let mut input = vec![1; long];
        forget(&mut input, 0);
        assert!(input.capacity() >= long, "the frame is not complete yet");
        input.extend_from_slice(&[2, 3]);
        forget(&mut input, long);
        assert_eq!(input, [2, 3]);
        assert!(input.capacity() <= INPUT_KEPT_MAX);
    }
}
