//! Learns which keys change: a thread for each master reads its replication stream, or its keyspace events.
//!
//! A feed joins the stream at its present end, so the master writes no image. The thread only collects names, so the
//! master's buffer stays small however slow the copying is.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use api::KeyFilter;
use catalog::Args;
use remote::psync::{self, Answer};
use remote::{Connection, Info};
use wire::resp::request::{Progress, RequestLimits, RequestParser};
use wire::resp::response::{Response, ResponseLimits};

use super::backlog::Position;
use super::changes::Changes;
use super::server::{ANSWER, at};
use super::side::{Master, Side};

pub(super) const EVENTS_SETTING: &str = "notify-keyspace-events";
pub(super) const EVENTS_PATTERN: &str = "__keyevent@*__:*";
const ACK_EVERY: Duration = Duration::from_millis(500);
/// Redis accepts no larger request by default.
const COMMAND_BYTES_MAX: usize = 1 << 30;
/// Bounds on a keyspace event, which holds the name of a key.
const EVENT: ResponseLimits = ResponseLimits { bytes_max: 64 << 20, depth_max: 1 };

#[derive(Debug, Default)]
struct Received {
    changes: Changes,
    positions: Vec<Position>,
    /// The offset up to which all changes are copied, for each master. WAIT counts this offset.
    copied: Vec<u64>,
    /// The number of pings that each feed of events is to send.
    pings: u64,
    failure: Option<String>,
}

#[derive(Debug, Default)]
struct Shared {
    received: Mutex<Received>,
    advanced: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The threads end when the signals of their connections are cancelled.
#[derive(Debug)]
pub(super) struct Feeds {
    shared: Arc<Shared>,
    is_events: bool,
    /// No change since the given positions was missed.
    pub(super) is_resumed: bool,
}

impl Feeds {
    /// `connect` opens another connection to the master with that index.
    pub(super) fn start(
        side: &mut Side,
        connect: &dyn Fn(usize) -> Result<Connection, String>,
        positions: &[Position],
        (filter, is_events): (&KeyFilter, bool),
    ) -> Result<Feeds, String> {
        let mut feeds = Feeds { shared: Arc::default(), is_events, is_resumed: !is_events };
        for (index, master) in side.masters.iter_mut().enumerate() {
            let (mut connection, address) = (connect(index)?, master.address.clone());
            let position = match is_events {
                true => subscribe(&mut connection),
                false => join(master, &mut connection, positions.get(index), || connect(index)),
            };
            let position = position.map_err(at(&address))?;
            feeds.is_resumed &= positions.get(index) == Some(&position);
            feeds.shared.lock().positions.push(position);
            let (shared, filter) = (Arc::clone(&feeds.shared), filter.clone());
            let mut reader = Reader { connection, shared, filter, index };
            let read = move || {
                let Err(why) = if is_events { reader.read_events() } else { reader.read_stream() };
                reader.shared.lock().failure.get_or_insert(at(&address)(why));
                reader.shared.advanced.notify_all();
            };
            thread::Builder::new()
                .name("feed".to_owned())
                .spawn(read)
                .map_err(|it| it.to_string())?;
        }
        Ok(feeds)
    }

    /// The changes since the last call, and the positions after them.
    pub(super) fn take(&self) -> Result<(Changes, Vec<Position>), String> {
        let mut received = self.shared.lock();
        match received.failure.clone() {
            Some(why) => Err(why),
            None => Ok((std::mem::take(&mut received.changes), received.positions.clone())),
        }
    }

    pub(super) fn acknowledge(&self, copied: &[Position]) {
        self.shared.lock().copied = copied.iter().map(|position| position.offset).collect();
    }

    /// Waits until every change that was made before this call is received.
    pub(super) fn catch_up(&self, side: &mut Side) -> Result<(), String> {
        side.refresh()?;
        let mut received = self.shared.lock();
        received.pings += 1;
        for (index, Master { address, info, .. }) in side.masters.iter().enumerate() {
            let end = if self.is_events { received.pings } else { end_of(info)?.offset };
            while let offset = received.positions[index].offset
                && offset < end
            {
                let is_idle = |it: &mut Received| {
                    it.failure.is_none() && it.positions[index].offset == offset
                };
                let waited = self.shared.advanced.wait_timeout_while(received, ANSWER, is_idle);
                received = waited.unwrap_or_else(PoisonError::into_inner).0;
                if received.positions[index].offset == offset {
                    let silent = || format!("{address} does not send its changes");
                    return Err(received.failure.clone().unwrap_or_else(silent));
                }
            }
        }
        Ok(())
    }
}

fn end_of(info: &Info) -> Result<Position, String> {
    // Before Redis 4, the history has the ID of the process.
    let history = info.field("master_replid").or(info.field("run_id"));
    let offset = info.number("master_repl_offset").filter(|offset| i64::try_from(*offset).is_ok());
    let (history, offset) = history.zip(offset).ok_or("INFO tells no replication offset")?;
    Ok(Position { history: history.to_owned(), offset, db: None })
}

/// Joins the stream at `wanted` if the master still has that position, and otherwise at the end.
fn join(
    master: &mut Master,
    connection: &mut Connection,
    wanted: Option<&Position>,
    connect: impl Fn() -> Result<Connection, String>,
) -> Result<Position, String> {
    psync::announce(connection)?;
    if master.info.number("repl_backlog_active") == Some(0) {
        begin_stream(master, connect()?)?;
    }
    let info = master.connection.info()?;
    let (end, first) = (end_of(&info)?, info.number("repl_backlog_first_byte_offset"));
    let kept = first.unwrap_or(u64::MAX).saturating_sub(1)..=end.offset;
    let wanted = wanted.filter(|it| it.history == end.history && kept.contains(&it.offset));
    let position = wanted.cloned().unwrap_or(end);
    connection.send(&["PSYNC", &position.history, &(position.offset + 1).to_string()])?;
    // A master that prepares an image sends empty lines first.
    connection.fill()?;
    let answer = if connection.unread()[0] == b'\n' { String::new() } else { connection.line()? };
    match Answer::of(&answer) {
        Some(Answer::Continue { id }) if id.as_ref().is_none_or(|id| *id == position.history) => {
            Ok(position)
        }
        _ if answer.starts_with('-') => Err(format!("PSYNC is refused: {answer:.160}")),
        _ => Err(
            "PSYNC does not continue the stream: raise repl-backlog-size, or migrate with --events"
                .to_owned(),
        ),
    }
}

/// A master keeps no stream until a replica asks for an image. This request is withdrawn at once, so a master with
/// `repl-diskless-sync-delay` does not fork.
fn begin_stream(master: &mut Master, mut connection: Connection) -> Result<(), String> {
    psync::announce(&mut connection)?;
    connection.send(&["PSYNC", "?", "-1"])?;
    let begun = Instant::now();
    while master.connection.info()?.number("repl_backlog_active") == Some(0) {
        if connection.poll()? && connection.unread()[0] == b'-' {
            return Err(format!("PSYNC is refused: {:.160}", connection.line()?));
        }
        if begun.elapsed() > ANSWER {
            return Err("PSYNC begins no stream".to_owned());
        }
    }
    Ok(())
}

/// Switches the events on if they are off. Other classes than before would surprise the server's subscribers.
fn subscribe(connection: &mut Connection) -> Result<Position, String> {
    let setting = connection.ask_if_allowed(&["CONFIG", "GET", EVENTS_SETTING])?;
    if setting.is_ok_and(|it| it.get(1).is_some_and(String::is_empty)) {
        connection.ask(&["CONFIG", "SET", EVENTS_SETTING, "EA"])?;
    }
    connection.ask(&["PSUBSCRIBE", EVENTS_PATTERN]).map(|_| Position::default())
}

struct Reader {
    connection: Connection,
    shared: Arc<Shared>,
    filter: KeyFilter,
    index: usize,
}

impl Reader {
    fn read_stream(&mut self) -> Result<std::convert::Infallible, String> {
        let limits =
            RequestLimits { bulk_bytes_max: COMMAND_BYTES_MAX, ..RequestLimits::default() };
        let (mut parser, mut acked_at) = (RequestParser::new(), Instant::now());
        loop {
            let (input, mut used) = (self.connection.unread(), 0);
            let mut received = self.shared.lock();
            let Received { changes, positions, copied, .. } = &mut *received;
            let (position, copied) = (&mut positions[self.index], copied.get(self.index).copied());
            while let Progress::Request { consumed } =
                parser.parse(&mut input[used..], &limits).map_err(|error| error.to_string())?
            {
                if !parser.args().is_empty() {
                    let args = Args::new(&input[used..], parser.args());
                    changes.add_command(&self.filter, &mut position.db, &args);
                }
                used += consumed;
            }
            position.offset += used as u64;
            drop(received);
            self.shared.advanced.notify_all();
            input.drain(..used);
            if input.len() > COMMAND_BYTES_MAX {
                return Err("a command in the stream is larger than 1 GiB".to_owned());
            }
            if acked_at.elapsed() >= ACK_EVERY {
                acked_at = Instant::now();
                self.connection.send(&["REPLCONF", "ACK", &copied.unwrap_or(0).to_string()])?;
            }
            self.connection.poll()?;
        }
    }

    /// The reply to a ping comes after all earlier events.
    fn read_events(&mut self) -> Result<std::convert::Infallible, String> {
        let mut sent = 0;
        loop {
            let mut received = self.shared.lock();
            while let Some(reply) = self.connection.received_reply(EVENT)? {
                match reply {
                    Response::Array(words) => match &words[..] {
                        [_, _, Response::Bulk(channel), Response::Bulk(key)] => {
                            received.changes.add_event(&self.filter, channel, key);
                        }
                        _ => received.positions[self.index].offset += 1,
                    },
                    Response::Error(why) => return Err(why),
                    _ => received.positions[self.index].offset += 1,
                }
            }
            let pings = received.pings;
            drop(received);
            self.shared.advanced.notify_all();
            for _ in std::mem::replace(&mut sent, pings)..pings {
                self.connection.send(&["PING"])?;
            }
            self.connection.poll()?;
        }
    }
}
