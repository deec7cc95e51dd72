//! The link by which a master copies slots from the master of another shard.
//!
//! ```text
//!   > POLLUX HELLO ...                              as every node
//!   > POLLUX SLOTS <move> <slots> <position> [COMPARE]
//!                                                   so far it has everything of the giving shard; 0-0: nothing
//!   < +CONTINUE                                     it has: what changes these slots behind that position follows
//!   < +FULL <keys> <lead ms> <time ms>              it has not: an image of the slots comes first
//!
//!   link thread  frames --> [ Event queue ] --> executor
//! ```
//!
//! [`OwnerCheck`] is the question that comes before a shard deletes its copy of slots: `POLLUX SERVES <slots>`.
//!
//! Frames follow, as between a master and a replica:
//!
//! | frame | holds |
//! |---|---|
//! | records | the keys of the snapshot, large values in parts; then the log of these slots. After `COMPARE` also a `DigestBegin` and a `DigestEnd`, which are in no log |
//! | heartbeat | everything up to this op was sent. The first heartbeat ends the snapshot |
//! | waiting | the slots are fenced since op `place`, with `total` keys; 0: no fence. `done` is the stamp of that op. It comes before any record that reaches that op |
//!
//! Times come from the giving shard, and the taking shard shifts them so that each key keeps its TTL.
//! `time` is the giving shard's time, and `lead`
//! says how far that time is ahead of its host's clock. If the hosts' clocks agree within 100 ms and a round trip, only the leads
//! count. Otherwise the measured difference is used, so a key expires at most one round trip late, and never early.
//!
//! FLUSHALL, FLUSHDB and SWAPDB apply to the moving slots alone. They reach the two shards at different moments, so the taker
//! reports no progress while one shard is ahead, for 10 s at most.
//!
//! Invariants
//! - The queue is bounded: a slow executor slows the socket, and no memory grows.
//! - A link lives as long as its connection. The executor decides whether there is to be another one, and from where.

mod line;
mod owners;
mod question;

use std::io::{self, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use base::{Epoch, NodeId, Position, ShardId, SlotSet, UnixMs};
use crossbeam_channel::{Receiver, SendTimeoutError, Sender, bounded};
pub use line::Lines;
use net::{ReadHalf, Wake, WriteHalf};
pub use owners::OwnerCheck;
use protocol::Verb;
use protocol::handshake::word;
pub use question::Question;
use wire::frame::Frame;
use wire::record::Stamp;
use wire::resp::reply::ErrorReply;
use wire::resp::response::{Response, ResponseLimits};

use crate::handshake::Identity;
use crate::link::{DIAL_TIMEOUT, LinkError, SILENCE_MAX, lock, secure};
use crate::protocol::{
    ANSWER_LIMITS, READ_BYTES, check_greeting, fill, forget, take_answer_within, write_command,
};

/// Events that may wait for the executor; each holds a frame's worth of records.
const EVENTS_COUNT_MAX: usize = 16;
/// Between two looks whether a link that waits for the executor is still wanted.
const LOOK: Duration = Duration::from_millis(100);
const COMPARE: &str = "COMPARE";

/// The arguments of `POLLUX SLOTS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotsRequest {
    /// Number of the move.
    pub id: u64,
    pub slots: SlotSet,
    /// Where the part of the giving shard's history ends that the asking one has.
    pub position: Position,
    /// The giving master is to send digests of the slots. Version 0.2.0 cannot.
    pub compares: bool,
}

impl SlotsRequest {
    /// Reads the words behind `POLLUX SLOTS`.
    pub fn parse(words: &[&[u8]]) -> Result<SlotsRequest, ErrorReply> {
        let [id, slots, position, rest @ ..] = words else { return Err(ErrorReply::SYNTAX) };
        let compares = match rest {
            [] => false,
            [word] if *word == COMPARE.as_bytes() => true,
            _ => return Err(ErrorReply::SYNTAX),
        };
        Ok(SlotsRequest {
            id: word(id, "move")?,
            slots: word(slots, "slots")?,
            position: word(position, "position")?,
            compares,
        })
    }

    /// The words of the whole command.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let words = Verb::Slots.words([
            self.id.to_string(),
            self.slots.to_string(),
            self.position.to_string(),
        ]);
        let compare = self.compares.then(|| COMPARE.to_owned());
        words.into_iter().chain(compare).map(String::into_bytes).collect()
    }
}

/// The answer to `POLLUX SLOTS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotsAnswer {
    /// The log behind the position that was named follows.
    Continue,
    /// An image follows, then the log behind it.
    Full {
        /// Keys in these slots at present.
        keys: u64,
        /// The time of the giving shard minus that of its host's clock, ms.
        lead_ms: i64,
        /// The time of the giving shard when it answered. Version 0.2.0 does not send it.
        now: Option<UnixMs>,
    },
}

impl SlotsAnswer {
    /// The line that the giving master sends.
    pub fn line(self) -> String {
        match self {
            SlotsAnswer::Continue => "+CONTINUE\r\n".to_owned(),
            SlotsAnswer::Full { keys, lead_ms, now } => {
                let now = now.map(|now| format!(" {}", now.0)).unwrap_or_default();
                format!("+FULL {keys} {lead_ms}{now}\r\n")
            }
        }
    }

    fn parse(answer: &Response) -> Option<SlotsAnswer> {
        let Response::Simple(text) = answer else { return None };
        let mut words = text.split(' ');
        match words.next()? {
            "CONTINUE" => Some(SlotsAnswer::Continue),
            "FULL" => Some(SlotsAnswer::Full {
                keys: words.next()?.parse().ok()?,
                lead_ms: words.next()?.parse().ok()?,
                now: words.next().and_then(|word| word.parse().ok()).map(UnixMs),
            }),
            _ => None,
        }
    }
}

/// What a link tells the executor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SlotsEvent {
    Answer {
        answer: SlotsAnswer,
        /// When the request was sent, and when the answer came.
        between: (Instant, Instant),
        /// Digests were asked for, and the giving master cannot send them.
        lacks_digests: bool,
    },
    /// Whole records, which change these slots or build their keys.
    Records(Vec<u8>),
    /// Everything up to here has come. The first of these ends the image.
    Reached(Position),
    /// The giving shard has held commands on these slots since `op`; 0: it does no more.
    Fenced {
        op: u64,
        /// Keys of the slots at that op. 0: none, or not told.
        keys: u64,
        /// The stamp of that op. 0: the giving master is older than 0.6.0.
        stamp: Stamp,
    },
    /// The link is over.
    Down { why: String },
}

/// Which master is to be asked.
#[derive(Clone, Debug)]
pub struct SlotsTarget {
    /// Who asks.
    pub identity: Identity,
    pub epoch: Epoch,
    pub shard: ShardId,
    pub node: NodeId,
    /// Its node address.
    pub address: SocketAddr,
}

#[derive(Debug, Default)]
struct Shared {
    is_stopped: AtomicBool,
    socket: Mutex<Option<TcpStream>>,
}

/// The executor's handle of a link. Dropping it ends the link.
#[derive(Debug)]
pub struct SlotsLink {
    shared: Arc<Shared>,
    events: Receiver<SlotsEvent>,
}

impl SlotsLink {
    /// Connects on a thread of its own; `wake` wakes the executor for each event.
    pub fn start(target: SlotsTarget, request: SlotsRequest, wake: Wake) -> io::Result<SlotsLink> {
        let (sender, events) = bounded(EVENTS_COUNT_MAX);
        let shared = Arc::new(Shared::default());
        let worker = Worker { shared: Arc::clone(&shared), sender, wake };
        thread::Builder::new().name("slots-link".to_owned()).spawn(move || {
            let why = match worker.run(&target, &request) {
                Ok(()) | Err(LinkError::Stopped) => return,
                Err(error) => error.to_string(),
            };
            // It fails only when nobody wants to know any more.
            let _ = worker.send(SlotsEvent::Down { why });
        })?;
        Ok(SlotsLink { shared, events })
    }

    /// Whether there is an event.
    pub fn has_next(&self) -> bool {
        !self.events.is_empty()
    }

    /// The next event, if one is there.
    pub fn try_next(&self) -> Option<SlotsEvent> {
        self.events.try_recv().ok()
    }
}

impl Drop for SlotsLink {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        if let Some(socket) = lock(&self.shared.socket).as_ref() {
            // It may be closed already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// A connection to another master, after HELLO.
struct Connection {
    source: BufReader<ReadHalf>,
    output: WriteHalf,
    input: Vec<u8>,
}

impl Connection {
    fn open(socket: TcpStream, target: &SlotsTarget) -> Result<Connection, LinkError> {
        socket.set_nodelay(true)?;
        let stream = secure(socket, &target.identity, target.node)?;
        stream.socket().set_read_timeout(Some(SILENCE_MAX))?;
        let (source, output) = stream.split()?;
        let source = BufReader::with_capacity(READ_BYTES, source);
        let mut connection = Connection { source, output, input: Vec::new() };
        let hello = target.identity.hello(target.shard, target.epoch);
        check_greeting(&connection.ask(&hello.words())?, target.node)?;
        Ok(connection)
    }

    fn ask(&mut self, words: &[Vec<u8>]) -> Result<Response, LinkError> {
        self.ask_within(words, &ANSWER_LIMITS)
    }

    fn ask_within(
        &mut self,
        words: &[Vec<u8>],
        limits: &ResponseLimits,
    ) -> Result<Response, LinkError> {
        let mut command = Vec::new();
        write_command(&mut command, words);
        self.output.write_all(&command)?;
        loop {
            if let Some(answer) = take_answer_within(&mut self.input, limits)? {
                return Ok(answer);
            }
            fill(&mut self.input, &mut self.source)?;
        }
    }
}

fn dial(target: &SlotsTarget) -> Result<TcpStream, LinkError> {
    TcpStream::connect_timeout(&target.address, DIAL_TIMEOUT).map_err(LinkError::Dial)
}

struct Worker {
    shared: Arc<Shared>,
    sender: Sender<SlotsEvent>,
    wake: Wake,
}

impl Worker {
    fn run(&self, target: &SlotsTarget, request: &SlotsRequest) -> Result<(), LinkError> {
        let socket = dial(target)?;
        *lock(&self.shared.socket) = Some(socket.try_clone()?);
        let mut connection = Connection::open(socket, target)?;
        let asked_at = Instant::now();
        let (answer, lacks_digests) = match connection.ask(&request.words()) {
            // Version 0.2.0 does not know COMPARE.
            Err(LinkError::Refused(why))
                if request.compares && why == ErrorReply::SYNTAX.text() =>
            {
                let plain = SlotsRequest { compares: false, ..request.clone() };
                (connection.ask(&plain.words())?, true)
            }
            answer => (answer?, false),
        };
        let between = (asked_at, Instant::now());
        let answer = SlotsAnswer::parse(&answer).ok_or(LinkError::Unexpected("POLLUX SLOTS"))?;
        self.send(SlotsEvent::Answer { answer, between, lacks_digests })?;
        let mut is_image = answer != SlotsAnswer::Continue;
        loop {
            self.take_frames(&mut connection.input, &mut is_image)?;
            fill(&mut connection.input, &mut connection.source)?;
        }
    }

    /// Passes the complete frames on. `is_image`: that has not ended yet.
    fn take_frames(&self, input: &mut Vec<u8>, is_image: &mut bool) -> Result<(), LinkError> {
        let mut taken = 0;
        while let Some((frame, length)) = Frame::decode(&input[taken..])? {
            match frame {
                Frame::Records(records) => self.send(SlotsEvent::Records(records.to_vec()))?,
                Frame::Heartbeat { newest, .. } => {
                    *is_image = false;
                    self.send(SlotsEvent::Reached(newest))?;
                }
                // A sign of life while there is nothing to send.
                Frame::Waiting { place: 0, .. } if *is_image => {}
                Frame::Waiting { place, total, done, .. } => {
                    self.send(SlotsEvent::Fenced { op: place, keys: total, stamp: Stamp(done) })?
                }
                Frame::Close { reason } => return Err(LinkError::Farewell(reason.to_owned())),
                _ => return Err(LinkError::Unexpected("POLLUX SLOTS")),
            }
            taken += length;
        }
        forget(input, taken);
        Ok(())
    }

    /// Waits for room in the queue, unless the link is stopped.
    fn send(&self, event: SlotsEvent) -> Result<(), LinkError> {
        let mut event = event;
        while !self.shared.is_stopped.load(Ordering::Acquire) {
            event = match self.sender.send_timeout(event, LOOK) {
                Ok(()) => return Ok(self.wake.wake()?),
                Err(SendTimeoutError::Timeout(back)) => back,
                Err(SendTimeoutError::Disconnected(_)) => break,
            };
        }
        Err(LinkError::Stopped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_round_trip() {
        let position = Position { epoch: Epoch(3), opid: 90 };
        let slots: SlotSet = "0-5460,7".parse().unwrap();
        let request = SlotsRequest { id: 7, slots, position, compares: true };
        let words = request.words();
        let words: Vec<&[u8]> = words[2..].iter().map(Vec::as_slice).collect();
        assert_eq!(SlotsRequest::parse(&words).unwrap(), request);
        assert!(!SlotsRequest::parse(&words[..3]).unwrap().compares);
        assert!(SlotsRequest::parse(&words[..2]).is_err());
        let full = |now| SlotsAnswer::Full { keys: 3, lead_ms: -7, now };
        for answer in [SlotsAnswer::Continue, full(None), full(Some(UnixMs(9)))] {
            let line = answer.line();
            let heard = Response::Simple(line[1..line.len() - 2].to_owned());
            assert_eq!(SlotsAnswer::parse(&heard), Some(answer));
        }
        assert_eq!(SlotsAnswer::parse(&Response::Simple("OK".to_owned())), None);
    }
}
