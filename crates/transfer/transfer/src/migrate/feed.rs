//! The changes of one master: its replication stream, which may begin with a snapshot, or its keyspace events.
//!
//! ```text
//!   master --socket--> thread --> spool --fill--> input --next--> commands
//! ```
//!
//! The thread only stores bytes, so the master's buffer stays small however slow the copying is.

mod join;
mod spool;

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use catalog::Args;
use remote::Connection;
use remote::psync::{self, Answer, Framing};
use wire::resp::request::{Progress, RequestLimits, RequestParser};

use self::spool::Spool;
use super::backlog::Position;
use super::server::{ANSWER, at};
use super::side::Master;

pub(super) const EVENTS_SETTING: &str = "notify-keyspace-events";
pub(super) const EVENTS_PATTERN: &str = "__keyevent@*__:*";
const ACK_EVERY: Duration = Duration::from_millis(500);
/// After a snapshot, a master waits for an acknowledgement, and ignores those that come before its child has ended.
const FIRST_ACK_EVERY: Duration = Duration::from_millis(20);
const SNAPSHOT_POLL: Duration = Duration::from_millis(20);
/// Redis accepts no larger request by default.
const COMMAND_BYTES_MAX: usize = 1 << 30;
const SPOOL_MEMORY_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Start<'a> {
    Snapshot,
    /// At this position if the master still has the position, and otherwise at the end of the stream.
    Stream(Option<&'a Position>),
    Events,
}

#[derive(Debug)]
struct Inbox {
    snapshot: Spool,
    /// The position of the snapshot, once all its bytes are here.
    after_snapshot: Option<Position>,
    stream: Spool,
    /// WAIT counts this offset.
    acknowledged: u64,
    /// The number of pings that a feed of events is to send.
    pings: u64,
    failure: Option<String>,
}

#[derive(Debug)]
struct Shared {
    inbox: Mutex<Inbox>,
    arrived: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn deliver<T>(&self, change: impl FnOnce(&mut Inbox) -> T) -> T {
        let result = change(&mut self.lock());
        self.arrived.notify_all();
        result
    }

    fn wait(&self, limit: Duration, is_ready: fn(&Inbox) -> bool) -> MutexGuard<'_, Inbox> {
        let waits = |inbox: &mut Inbox| inbox.failure.is_none() && !is_ready(inbox);
        let waited = self.arrived.wait_timeout_while(self.lock(), limit, waits);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

/// The thread ends when the signals of its connection are cancelled.
#[derive(Debug)]
pub(super) struct Feed {
    /// After the last command that [`Feed::next`] has returned.
    pub(super) position: Position,
    address: String,
    is_events: bool,
    shared: Arc<Shared>,
    input: Vec<u8>,
    parsed: usize,
    parser: RequestParser,
}

impl Feed {
    /// `connect` opens another connection to the master. `dir` takes the bytes that do not fit into memory.
    pub(super) fn start(
        master: &mut Master,
        connect: impl Fn() -> Result<Connection, String>,
        start: Start<'_>,
        dir: &Path,
    ) -> Result<Feed, String> {
        let (mut connection, address) = (connect()?, master.address.clone());
        let position = match start {
            Start::Snapshot => Ok(Position::default()),
            Start::Stream(wanted) => join::stream(master, &mut connection, wanted, connect),
            Start::Events => join::events(&mut connection),
        };
        let position = position.map_err(at(&address))?;
        let [snapshot, stream] = [(); 2].map(|()| Spool::new(dir.to_owned(), SPOOL_MEMORY_BYTES));
        let (after_snapshot, acknowledged, pings, failure) = Default::default();
        let inbox = Inbox { snapshot, after_snapshot, stream, acknowledged, pings, failure };
        let shared = Arc::new(Shared { inbox: Mutex::new(inbox), arrived: Condvar::new() });
        let (has_snapshot, is_events) = (start == Start::Snapshot, start == Start::Events);
        let mut receiver = Receiver { connection, shared: Arc::clone(&shared) };
        let receive = move || {
            let Err(why) = receiver.run(has_snapshot, is_events);
            receiver.shared.deliver(|inbox| inbox.failure = Some(why));
        };
        let thread = thread::Builder::new().name("feed".to_owned());
        thread.spawn(receive).map_err(|error| error.to_string())?;
        let (input, parser) = (Vec::new(), RequestParser::new());
        Ok(Feed { position, address, is_events, shared, input, parsed: 0, parser })
    }

    /// The next bytes of the snapshot, which are empty if none come at the moment. `None`: the snapshot has ended.
    pub(super) fn snapshot(&mut self) -> Result<Option<Vec<u8>>, String> {
        let is_ready = |it: &Inbox| it.snapshot.bytes() > 0 || it.after_snapshot.is_some();
        let mut inbox = self.shared.wait(SNAPSHOT_POLL, is_ready);
        let bytes = inbox.snapshot.pop().map_err(at(&self.address))?;
        match (&inbox.after_snapshot, &inbox.failure) {
            (Some(position), _) if bytes.is_empty() => self.position = position.clone(),
            (None, Some(why)) => return Err(at(&self.address)(why.clone())),
            _ => return Ok(Some(bytes)),
        }
        Ok(None)
    }

    /// Waits a moment. Returns whether the whole snapshot has arrived.
    pub(super) fn has_snapshot(&self) -> Result<bool, String> {
        let has_arrived = |inbox: &Inbox| inbox.after_snapshot.is_some();
        let is_here = has_arrived(&self.shared.wait(SNAPSHOT_POLL, has_arrived));
        self.check().map(|()| is_here)
    }

    /// The bytes that [`Feed::fill`] gets without waiting.
    pub(super) fn waiting_bytes(&self) -> u64 {
        self.shared.lock().stream.bytes()
    }

    /// Fails if the connection is lost, and no bytes are left.
    pub(super) fn check(&self) -> Result<(), String> {
        let inbox = self.shared.lock();
        let failure = inbox.failure.clone().filter(|_| inbox.stream.bytes() == 0);
        failure.map(at(&self.address)).map_or(Ok(()), Err)
    }

    /// Waits for more input. Returns the number of bytes.
    pub(super) fn fill(&mut self) -> Result<u64, String> {
        let bytes = self.shared.wait(ANSWER, |it| it.stream.bytes() > 0).stream.pop();
        let bytes = bytes.map_err(at(&self.address))?;
        self.input.drain(..std::mem::take(&mut self.parsed));
        if bytes.is_empty() {
            return self.check().and(Err(format!("{} does not send its changes", self.address)));
        }
        if self.input.len() > COMMAND_BYTES_MAX {
            return Err(format!("{} sends a command of more than 1 GiB", self.address));
        }
        self.input.extend_from_slice(&bytes);
        Ok(bytes.len() as u64)
    }

    /// The next command or event of the input that begins before the offset `end`, and the position after it.
    pub(super) fn next(&mut self, end: u64) -> Result<Option<(Args<'_>, &mut Position)>, String> {
        let limits =
            RequestLimits { bulk_bytes_max: COMMAND_BYTES_MAX, ..RequestLimits::default() };
        while self.position.offset < end {
            let start = self.parsed;
            let parsed = self.parser.parse(&mut self.input[start..], &limits);
            let parsed = parsed.map_err(|error| format!("{}: {error}", self.address))?;
            let Progress::Request { consumed } = parsed else { break };
            self.parsed += consumed;
            // An event has four words. Every other message answers a ping.
            let (is_change, length) = match (self.is_events, self.parser.args().len()) {
                (true, words) => (words == 4, u64::from(words != 4)),
                (false, words) => (words > 0, consumed as u64),
            };
            self.position.offset += length;
            if is_change {
                let args = Args::new(&self.input[start..], self.parser.args());
                return Ok(Some((args, &mut self.position)));
            }
        }
        Ok(None)
    }

    /// For a feed of events. Returns an offset that comes after all earlier events.
    pub(super) fn ping(&self) -> u64 {
        let mut inbox = self.shared.lock();
        inbox.pings += 1;
        inbox.pings
    }

    /// Holds one byte back, because FAILOVER chooses any replica that has acknowledged the whole stream. WAIT still ends,
    /// because WAIT appends a request to the stream. A master that shuts down waits for the whole stream.
    pub(super) fn acknowledge(&self, copied: u64, master: &Master) {
        let is_leaving = master.info.field("shutdown_in_milliseconds").is_some();
        self.shared.lock().acknowledged = copied.saturating_sub(u64::from(!is_leaving));
    }
}

/// The thread's side of a feed.
struct Receiver {
    connection: Connection,
    shared: Arc<Shared>,
}

impl Receiver {
    fn run(&mut self, has_snapshot: bool, is_events: bool) -> Result<Infallible, String> {
        if has_snapshot {
            self.receive_snapshot()?;
        }
        let (mut acked_at, mut pause, mut pings_sent) = (Instant::now(), FIRST_ACK_EVERY, 0);
        loop {
            let input = self.connection.unread();
            let (acknowledged, pings) = self.shared.deliver(|inbox| {
                inbox.stream.push(input).map(|()| (inbox.acknowledged, inbox.pings))
            })?;
            input.clear();
            for _ in std::mem::replace(&mut pings_sent, pings)..pings {
                self.connection.send(&["PING"])?;
            }
            if !is_events && acked_at.elapsed() >= pause {
                (acked_at, pause) = (Instant::now(), ACK_EVERY.min(pause * 2));
                self.connection.send(&["REPLCONF", "ACK", &acknowledged.to_string()])?;
            }
            self.connection.poll()?;
        }
    }

    fn receive_snapshot(&mut self) -> Result<(), String> {
        psync::announce(&mut self.connection)?;
        let answer = self.connection.say(&["PSYNC", "?", "-1"])?;
        let Some(Answer::Full { id: history, offset }) = Answer::of(&answer) else {
            return Err(format!("PSYNC is refused: {answer:.160}"));
        };
        Framing::read(&mut self.connection)?.receive(&mut self.connection, &mut |bytes| {
            self.shared.deliver(|inbox| inbox.snapshot.push(bytes))
        })?;
        let position = Position { history, offset, db: None };
        self.shared.deliver(|inbox| inbox.after_snapshot = Some(position));
        Ok(())
    }
}
