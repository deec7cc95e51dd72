//! Giving slots away: each master that copies them has a thread of its own here.
//!
//! ```text
//!   image of the slots --> Extract --.
//!                                    +--> frames --> the taking master
//!   log ------cursor-----> filter ---'
//! ```
//!
//! Invariants
//! - The image is no older than the order to give. Since then the log says what becomes of each slot by itself.
//! - The log behind the image is kept until it is sent, unless the disk gets full.
//! - The stream ends at the fence, for as long as the fence stands. After the fence the log has this shard's deletions of its own copy.
//! - The mark of a comparison stands in the stream right after the op of which the digests are taken.
//! - While commands are held, nobody gets an image: what a taking master has by then may be all that there is a moment later.

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use base::{Grouping, OpId, Position, SlotSet};
use binlog::{Consumer, Log, ReadError, Records, Room, Step};
use net::{Detached, Token, WriteHalf};
use replication::clocks::SharedClock;
use replication::image_pipe::{OrderedImage, PendingImage};
use replication::slots::{SlotsAnswer, SlotsRequest};
use replication::snapshot_queue::SnapshotQueue;
use store::{Access, Thresholds};
use wire::effect::Effect;
use wire::frame::Frame;
use wire::rdb::RdbError;
use wire::record::{Flags, Head, Label, Stamp};
use wire::resp::reply::ErrorReply;

use super::Moves;
use super::extract::Extract;
use super::filter::{self, Untold};
use crate::basics::clock::{Clock, monotonic_clock};
use crate::data::keyspace::Keyspace;
use crate::data::scrub::SlotsWalk;
use crate::persistence::parts::Surroundings;
use crate::roles::Replication;

/// Time between two signs of life.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// Between two looks at the points, while records wait for a fence or the taker waits for digests.
const POINTS_LOOK: Duration = Duration::from_millis(10);
const READ_BYTES: usize = 256 << 10;
/// A peer that takes nothing for so long is gone.
const STALL_MAX: Duration = Duration::from_secs(30);

const NOT_GIVEN: ErrorReply =
    ErrorReply::new("ERR this node does not give these slots away, or not yet");
const HANDING_OVER: ErrorReply = ErrorReply::new(
    "TRYAGAIN these slots are being handed over, and nobody gets a new copy of them",
);

/// Why slots are copied no more.
#[derive(Debug, thiserror::Error)]
pub(in crate::transfers) enum SendError {
    #[error("the connection failed, or the image cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("the log cannot be read: {0}")]
    Log(#[from] ReadError),
    #[error("there is no image: {0}")]
    NoImage(String),
    #[error("the image cannot be read: {0}")]
    Format(#[from] RdbError),
    #[error("the image cannot be used: {0}")]
    Image(String),
    #[error("op {0} has brought a value into these slots that only a newer image has")]
    Untold(u64),
    #[error("this node does not give these slots away any more")]
    Over,
}

/// Where commands on the slots have ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Fence {
    /// The newest op when the last command on the slots had run; 0: commands run.
    pub(super) op: u64,
    /// Keys of the slots at that op.
    pub(super) keys: u64,
    /// The stamp of that op. 0: the giving master is older than 0.6.0.
    pub(super) stamp: Stamp,
}

/// How far the digests are that the taking master has asked for.
#[derive(Clone, Debug, Default)]
enum Digests {
    #[default]
    Unwanted,
    Wanted,
    /// Of the data after the op `at`. `encoded` is there when the walk is done.
    Begun {
        at: u64,
        encoded: Option<Arc<[u8]>>,
    },
}

/// Points of the log that the stream names. The executor sets each of them before it commits a later op.
#[derive(Clone, Debug, Default)]
struct Points {
    fence: Fence,
    digests: Digests,
}

/// What the executor shares with the threads that send.
#[derive(Debug, Default)]
pub(super) struct Given {
    /// The newest op that the stream could not pass on. A copy that ends before this op needs a new image.
    untold: AtomicU64,
    points: Mutex<Points>,
    /// Keys of the newest image that were sent.
    pub(super) sent: AtomicU64,
    is_over: AtomicBool,
}

impl Given {
    /// Nobody holds the lock for longer than a copy of the points takes.
    fn points(&self) -> MutexGuard<'_, Points> {
        self.points.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn fence(&self) -> Fence {
        self.points().fence
    }

    pub(super) fn set_fence(&self, fence: Fence) {
        self.points().fence = fence;
    }
}

/// Slots that this master gives away. Dropping it ends the threads.
#[derive(Debug, Default)]
pub(super) struct Give {
    /// Commands on them are held.
    pub(super) is_fenced: bool,
    pub(super) given: Arc<Given>,
    /// With the op after which it began.
    walk: Option<(u64, SlotsWalk)>,
}

impl Give {
    /// Takes the digests of the slots if a sender waits for them. A walk that was given up begins again.
    pub(super) fn take_digests(&mut self, keys: &mut Keyspace, slots: &SlotSet) {
        let is_wanted = matches!(self.given.points().digests, Digests::Wanted);
        if is_wanted || self.walk.as_ref().is_some_and(|(_, walk)| walk.is_lost()) {
            if let Some(walk) = keys.begin_slots_walk(slots) {
                let at = keys.newest_op();
                self.walk = Some((at, walk));
                self.given.points().digests = Digests::Begun { at, encoded: None };
            }
        } else if let Some((at, walk)) = self.walk.take_if(|(_, walk)| walk.digests().is_some()) {
            let done = walk.digests().map(|digests| digests.encode().into());
            if let Digests::Begun { at: begun, encoded } = &mut self.given.points().digests
                && *begun == at
            {
                *encoded = done;
            }
        }
    }
}

impl Drop for Give {
    fn drop(&mut self) {
        self.given.is_over.store(true, Ordering::Release);
    }
}

impl Moves {
    /// What a master is answered that asks for slots.
    fn answer_slots(
        &self,
        clock: &Clock,
        keys: &Keyspace,
        request: &SlotsRequest,
    ) -> Result<(SlotsAnswer, Arc<Given>), ErrorReply> {
        let given = self.given(request).ok_or(NOT_GIVEN)?;
        let log = keys.log().ok_or(NOT_GIVEN)?.log();
        let can_continue = request.position.opid >= given.untold.load(Ordering::Acquire);
        if can_continue && reaches_back(&log, request.position) {
            return Ok((SlotsAnswer::Continue, given));
        }
        if given.fence().op != 0 {
            return Err(HANDING_OVER);
        }
        let (count, lead_ms) = (keys.count_in(&request.slots) as u64, keys.times().lead_ms);
        Ok((SlotsAnswer::Full { keys: count, lead_ms, now: Some(clock.peek()) }, given))
    }

    /// Whether a master that asks for slots gets them.
    pub(crate) fn check_slots(
        &self,
        clock: &Clock,
        keys: &Keyspace,
        request: &SlotsRequest,
    ) -> Result<(), ErrorReply> {
        self.answer_slots(clock, keys, request).map(drop)
    }

    /// The connection of a master that has asked leaves the executor, and gets a thread.
    pub(crate) fn give_slots(
        &self,
        around: &mut Surroundings<'_>,
        role: Option<&Replication>,
        token: Token,
        request: &SlotsRequest,
    ) {
        if let Err(error) = self.start_sending(around, role, token, request) {
            tracing::warn!(%error, "a master that copies slots was lost at once");
            around.front.net.close(token);
        }
    }

    fn start_sending(
        &self,
        around: &mut Surroundings<'_>,
        role: Option<&Replication>,
        token: Token,
        request: &SlotsRequest,
    ) -> io::Result<()> {
        let keys = &*around.keys;
        let log = keys.log().ok_or(io::ErrorKind::NotConnected)?.log();
        // Registered before the answer is decided, so that the log which that promises stays.
        let consumer = log.register_consumer(request.position.opid);
        let answered = self.answer_slots(&around.env.clock, keys, request);
        let (answer, given) = answered.map_err(io::Error::other)?;
        let queue = role.and_then(Replication::snapshot_queue);
        let queue = queue.ok_or(io::ErrorKind::NotConnected)?;
        let Detached { stream, output: mut greeting, .. } = around.front.net.detach(token)?;
        stream.socket().set_nodelay(true)?;
        stream.socket().set_write_timeout(Some(STALL_MAX))?;
        let (_, output) = stream.split()?;
        greeting.extend_from_slice(answer.line().as_bytes());
        let (start, consumer) = match answer {
            SlotsAnswer::Continue => (Start::After(request.position), consumer),
            SlotsAnswer::Full { .. } => {
                let image = around.checkpointer.order_slots_image(request.slots.clone());
                (Start::Image(image), log.register_consumer(log.position().opid))
            }
        };
        tracing::info!(id = request.id, slots = %request.slots, ?answer, "slots are copied");
        let sender = Sender {
            given,
            slots: request.slots.clone(),
            grouping: keys.grouping().clone(),
            output,
            log,
            queue,
            clock: around.env.clock.shared(),
            about: (keys.store().thresholds(), *keys.store().access()),
            consumer: Some(consumer),
            told_at: Instant::now(),
            owes_digests: request.compares,
            marked: None,
        };
        sender.start(greeting, start)
    }
}

/// Whether the history of the log has this position, and the log what follows it.
fn reaches_back(log: &Log, position: Position) -> bool {
    let end = log.position().opid;
    let is_ours =
        (1..=end).contains(&position.opid) && log.history().position(position.opid) == position;
    let oldest = log.oldest();
    is_ours && (position.opid == end || oldest.is_some_and(|o| o.get() <= position.opid + 1))
}

/// The last op that may be sent now: that of the fence, or that after which a mark is to be sent first.
fn last_op(fence: Fence, mark: Option<u64>) -> u64 {
    let end = if fence.op == 0 { u64::MAX } else { fence.op };
    mark.map_or(end, |mark| mark.min(end))
}

/// How a stream begins.
enum Start {
    /// The taking master has everything up to this position.
    After(Position),
    Image(PendingImage),
}

/// Sends to one taking master.
struct Sender {
    given: Arc<Given>,
    slots: SlotSet,
    grouping: Grouping,
    output: WriteHalf,
    log: Log,
    /// It says how fast images may be sent.
    queue: Arc<SnapshotQueue>,
    clock: SharedClock,
    /// What the encodings and the usage of keys depend on.
    about: (Thresholds, Access),
    /// Keeps the log that is still to be sent.
    consumer: Option<Consumer>,
    /// When the newest sign of life was given.
    told_at: Instant,
    /// The taking master has asked for digests, and has not got them yet.
    owes_digests: bool,
    /// The op after which the newest mark of a comparison was sent.
    marked: Option<u64>,
}

impl Sender {
    fn start(mut self, greeting: Vec<u8>, start: Start) -> io::Result<()> {
        thread::Builder::new().name("slots-sender".to_owned()).spawn(move || {
            if let Err(error) = self.run(&greeting, start) {
                tracing::info!(%error, "slots are copied no more");
                // The connection may be what has failed.
                let _ = self.send(&Frame::Close { reason: &error.to_string() });
            }
            store::memory::settle();
        })?;
        Ok(())
    }

    fn run(&mut self, greeting: &[u8], start: Start) -> Result<(), SendError> {
        self.output.write_all(greeting)?;
        let position = match start {
            Start::After(position) => position,
            Start::Image(pending) => self.send_image(&pending)?,
        };
        if self.owes_digests {
            self.given.points().digests = Digests::Wanted;
        }
        self.send_log(position)
    }

    /// Sends what the log after `position` says of the slots.
    fn send_log(&mut self, mut position: Position) -> Result<(), SendError> {
        let after = |opid: u64| OpId::new(opid + 1).expect("one more than something is not zero");
        let mut cursor = self.log.cursor(after(position.opid));
        let mut fence = self.given.fence();
        self.tell_fence(fence)?;
        self.tell(position)?;
        let mut told = position.opid;
        // Records that were read, and have to wait at a fence or at a mark.
        let mut waiting: Option<Records> = None;
        loop {
            let timeout = if self.owes_digests { POINTS_LOOK } else { HEARTBEAT };
            let found = match waiting.take() {
                Some(found) => Some(found),
                None => match cursor.next(timeout)? {
                    Step::Records(found) => Some(found),
                    Step::Idle => None,
                    Step::Closed => return Err(SendError::Over),
                },
            };
            // After the wait, so that both are no older than the records.
            self.check_wanted()?;
            let points = self.given.points().clone();
            if std::mem::replace(&mut fence, points.fence) != fence {
                self.tell_fence(fence)?;
            }
            self.tell_digests(&points.digests, position)?;
            let mark = self.mark_due(&points.digests).filter(|at| *at > position.opid);
            let last = last_op(fence, mark);
            if let Some(found) = found {
                if last <= position.opid {
                    thread::sleep(POINTS_LOOK);
                }
                position = self.send_records(&found, position, last)?;
                waiting = Some(found).filter(|found| found.last().get() > position.opid);
            }
            // The config servers wait for that.
            let has_reached = told < fence.op && fence.op <= position.opid;
            if has_reached || self.told_at.elapsed() >= HEARTBEAT {
                self.tell(position)?;
                told = position.opid;
            }
        }
    }

    /// Sends what the records after `sent` and up to the op `last` say of the slots. Returns where the stream stands then.
    fn send_records(
        &mut self,
        found: &Records,
        sent: Position,
        last: u64,
    ) -> Result<Position, SendError> {
        let mut records = Vec::new();
        let passed = filter::pass(
            found.bytes(),
            &self.slots,
            &self.grouping,
            sent.opid + 1..=last,
            &mut records,
        );
        let passed = passed.map_err(|Untold(op)| {
            self.given.untold.fetch_max(op, Ordering::AcqRel);
            SendError::Untold(op)
        })?;
        if !records.is_empty() {
            self.send(&Frame::Records(&records))?;
        }
        let position = passed.unwrap_or(sent);
        self.keep_log(position.opid);
        Ok(position)
    }

    /// Says since which op commands on the slots are held; 0: they run. It comes before anything that reaches this op: from then on
    /// the slots may be the other shard's at any moment.
    fn tell_fence(&mut self, fence: Fence) -> Result<(), SendError> {
        self.send(&Frame::Waiting {
            place: fence.op,
            eta_ms: 0,
            done: fence.stamp.0,
            total: fence.keys,
        })
    }

    /// Sends the mark of a comparison when the stream stands at its op, and then the digests when they are there.
    fn tell_digests(&mut self, digests: &Digests, position: Position) -> Result<(), SendError> {
        let Digests::Begun { at, encoded } = digests else { return Ok(()) };
        if self.mark_due(digests) == Some(position.opid) {
            self.send_mark(&Effect::DigestBegin { at: *at, order: 0 }, position)?;
            self.marked = Some(*at);
        }
        if let Some(digests) = encoded.as_deref().filter(|_| self.marked == Some(*at))
            && std::mem::take(&mut self.owes_digests)
        {
            self.send_mark(&Effect::DigestEnd { at: *at, digests }, position)?;
        }
        Ok(())
    }

    /// The op after which a mark is still to be sent.
    fn mark_due(&self, digests: &Digests) -> Option<u64> {
        let Digests::Begun { at, .. } = digests else { return None };
        (self.owes_digests && self.marked != Some(*at)).then_some(*at)
    }

    /// A mark is a record that no log has.
    fn send_mark(&mut self, mark: &Effect<'_>, position: Position) -> Result<(), SendError> {
        let head = Head {
            opid: OpId::new(position.opid).unwrap_or(OpId::FIRST),
            epoch: position.epoch,
            time: self.clock.at(monotonic_clock()),
            label: Label::default(),
            flags: Flags::NONE,
            db: 0,
        };
        let mut record = Vec::new();
        filter::put(&mut record, &head, mark);
        self.send(&Frame::Records(&record))
    }

    fn check_wanted(&self) -> Result<(), SendError> {
        let is_over = self.given.is_over.load(Ordering::Acquire);
        if is_over { Err(SendError::Over) } else { Ok(()) }
    }

    /// What was sent may go. A disk that gets full is worth more than a copy, which can begin again.
    fn keep_log(&mut self, sent: u64) {
        if let Some(consumer) = &self.consumer {
            consumer.advance(sent);
        }
        if self.log.room() > Room::Ample {
            self.consumer = None;
        }
    }

    /// Says that everything up to `position` was sent.
    fn tell(&mut self, position: Position) -> Result<(), SendError> {
        self.told_at = Instant::now();
        let at = self.clock.at(monotonic_clock());
        self.send(&Frame::Heartbeat { newest: position, at })
    }

    /// Gives a sign of life when one is due, while an image is made or sent.
    fn keep_alive(&mut self) -> Result<(), SendError> {
        self.check_wanted()?;
        if self.told_at.elapsed() >= HEARTBEAT {
            self.told_at = Instant::now();
            self.send(&Frame::Waiting { place: 0, eta_ms: 0, done: 0, total: 0 })?;
        }
        Ok(())
    }

    fn send(&mut self, frame: &Frame<'_>) -> Result<(), SendError> {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        Ok(self.output.write_all(&bytes)?)
    }

    /// Waits for the image and sends its keys. Returns the position of the image.
    fn send_image(&mut self, pending: &PendingImage) -> Result<Position, SendError> {
        let OrderedImage { mut source, position, bytes, .. } = loop {
            self.keep_alive()?;
            if let Some(outcome) = pending.wait(HEARTBEAT) {
                break outcome.map_err(SendError::NoImage)?;
            }
        };
        let mut extract = Extract::new(&self.grouping, self.about, position, bytes);
        let mut chunk = Vec::new();
        loop {
            if !source.read(&mut chunk, READ_BYTES, HEARTBEAT)? {
                return Err(SendError::Image("it is cut off".to_owned()));
            }
            let is_complete =
                extract.feed(&chunk, &mut |records: &[u8]| self.send_part(records))?;
            self.given.sent.store(extract.keys, Ordering::Relaxed);
            self.keep_alive()?;
            if is_complete {
                return Ok(position);
            }
        }
    }

    fn send_part(&mut self, records: &[u8]) -> Result<(), SendError> {
        while !self.queue.throttle.allow(records.len(), HEARTBEAT) {
            self.keep_alive()?;
        }
        self.send(&Frame::Records(records))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_goes_no_further_than_a_fence_or_a_mark() {
        for (op, mark, expect) in
            [(0, None, u64::MAX), (9, None, 9), (0, Some(5), 5), (9, Some(5), 5), (9, Some(12), 9)]
        {
            assert_eq!(last_op(Fence { op, ..Fence::default() }, mark), expect, "{op} {mark:?}");
        }
    }
}
