//! MIGRATE: keys leave for another server, by DUMP here and RESTORE there.
//!
//! ```text
//!   > [AUTH ..] SELECT db, RESTORE key ttl payload [REPLACE] ...     all at once
//!   < +OK, +OK ...                                                   a key that arrived is deleted here, unless COPY
//! ```
//!
//! With `tls-cluster` the connection is encrypted. A thread speaks with the other server, while commands that may change the
//! keys wait (see `migrations`). Every step is bounded by the command's timeout, however slowly bytes pass, and what is not
//! acknowledged stays.

use std::io::{self, Read as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use image::encode;
use net::{Stream, TlsConnector};
use protocol::client::Client;
use wire::resp::reply::ErrorReply;
use wire::resp::response::{Response, encode_command};

use super::{
    Args, Binding, BlockOn, CmdResult, CommandContext, Handler, NodeContext, Stop, TimeoutReply,
};
use crate::basics::boot;
use crate::clients::migrate::{self, Outcome};
use crate::data::keyspace::Keyspace;

pub(crate) const COMMANDS: &[Binding] = &[("migrate", Handler::Node(migrate))];

const NO_CONNECTION: ErrorReply =
    ErrorReply::new("IOERR error or timeout connecting to the client");
const NOT_WRITTEN: ErrorReply =
    ErrorReply::new("IOERR error or timeout writing to target instance");
const NOT_READ: ErrorReply = ErrorReply::new("IOERR error or timeout reading to target instance");
const KEY_NOT_EMPTY: ErrorReply = ErrorReply::new(
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
);
const TIMEOUT_MS_DEFAULT: u64 = 1000;
/// Bytes for which the other server has the timeout, as in Redis (`migrateCommand` in cluster.c).
const PIECE_BYTES: usize = 64 << 10;
/// For how long a transaction or a script waits for the other server, and everybody with it. A master that does not answer for
/// some seconds is replaced.
const GROUP_PATIENCE: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Request<'a> {
    host: &'a [u8],
    port: &'a [u8],
    db: i64,
    timeout: Duration,
    is_copy: bool,
    is_replacing: bool,
    /// The words behind AUTH: a password, or user and password.
    auth: Vec<&'a [u8]>,
    keys: Vec<&'a [u8]>,
}

impl<'a> Request<'a> {
    /// `host port key db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]`
    fn parse(args: &Args<'a>) -> Result<Request<'a>, Stop> {
        let (mut is_copy, mut is_replacing) = (false, false);
        let (mut auth, mut keys) = (Vec::new(), vec![args.key(3)]);
        let mut at = 6;
        while at < args.len() {
            if args.is(at, "COPY") {
                is_copy = true;
            } else if args.is(at, "REPLACE") {
                is_replacing = true;
            } else if args.is(at, "AUTH") && at + 1 < args.len() {
                auth = vec![args.key(at + 1)];
                at += 1;
            } else if args.is(at, "AUTH2") && at + 2 < args.len() {
                auth = vec![args.key(at + 1), args.key(at + 2)];
                at += 2;
            } else if args.is(at, "KEYS") {
                if !args.key(3).is_empty() {
                    return Err(KEY_NOT_EMPTY.into());
                }
                keys = args.iter_from(at + 1).collect();
                break;
            } else {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        let timeout_ms = u64::try_from(args.int(5)?).ok().filter(|ms| *ms > 0);
        Ok(Request {
            host: args.key(1),
            port: args.key(2),
            db: args.int(4)?,
            timeout: Duration::from_millis(timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT)),
            is_copy,
            is_replacing,
            auth,
            keys,
        })
    }
}

fn migrate(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    // The command runs again when its thread is done.
    if let Some((_, outcome)) = cx.node.front.migrations.take_outcome(cx.command.session.token) {
        return finish(&mut cx.command, outcome);
    }
    let request = Request::parse(args)?;
    let settings = cx.node.env.config.settings();
    let tls = settings.tls_links.cluster.then(|| boot::connector(settings)).transpose();
    let tls = tls.map_err(|_| NO_CONNECTION)?;
    let (mut commands, keys) = restores(cx.command.keys, &request);
    if keys.is_empty() {
        cx.command.reply.simple("NOKEY");
        return Ok(());
    }
    cx.node.front.migrations.has_room()?;
    let mut bytes = Vec::new();
    if !request.auth.is_empty() {
        let words: Vec<&[u8]> =
            [b"AUTH".as_slice()].into_iter().chain(request.auth.clone()).collect();
        encode_command(&mut bytes, &words);
    }
    encode_command(&mut bytes, &[b"SELECT", request.db.to_string().as_bytes()]);
    bytes.append(&mut commands);
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    // In the middle of a group that cannot be left; others must not notice it much.
    let is_in_group = cx.command.session.runs_transaction || cx.command.keys.is_for_script;
    let patience = if is_in_group { GROUP_PATIENCE } else { Duration::MAX };
    let timeout = request.timeout.min(patience);
    let transfer = Transfer {
        host: text(request.host),
        port: text(request.port).parse().map_err(|_| NO_CONNECTION)?,
        timeout,
        tls,
        bytes,
        prefaces: 1 + usize::from(!request.auth.is_empty()),
        keys: keys.clone(),
        is_copy: request.is_copy,
    };
    let thread = migrate::start(cx.node.front.net.wake_handle(), || transfer.run())?;
    if is_in_group {
        let outcome = thread.recv_timeout(timeout).unwrap_or_else(|_| Outcome::failed(NOT_READ));
        return finish(&mut cx.command, outcome);
    }
    cx.node.front.migrations.add(cx.command.session, keys, thread);
    Err(Stop::Block(BlockOn::without_keys(None, TimeoutReply::Ok)))
}

/// What arrived is gone from here, whatever became of the others.
fn finish(cx: &mut CommandContext<'_>, outcome: Outcome) -> CmdResult {
    outcome.apply(cx.keys)?;
    match outcome.failure {
        Some(error) => Err(error.into()),
        None => {
            cx.reply.ok();
            Ok(())
        }
    }
}

/// The commands that make the keys over there, and the keys that are here.
fn restores(keys: &mut Keyspace, request: &Request<'_>) -> (Vec<u8>, Vec<Vec<u8>>) {
    let (mut commands, mut there) = (Vec::new(), Vec::new());
    let (now, times) = (keys.now(), keys.times());
    for &key in &request.keys {
        let Some(entry) = keys.peek_entry(key) else { continue };
        // A key that is about to expire does so over there.
        let ttl = entry.expiry().map_or(0, |at| at.0.saturating_sub(now.0).max(1));
        let payload = encode::dump(entry.value(), times);
        let ttl = ttl.to_string();
        let mut words: Vec<&[u8]> = vec![b"RESTORE", key, ttl.as_bytes(), &payload];
        if request.is_replacing {
            words.push(b"REPLACE");
        }
        encode_command(&mut commands, &words);
        there.push(key.to_vec());
    }
    (commands, there)
}

/// What a thread does for one command.
struct Transfer {
    host: String,
    port: u16,
    /// Longest wait for a single step.
    timeout: Duration,
    tls: Option<TlsConnector>,
    /// All commands.
    bytes: Vec<u8>,
    /// How many of them come before those of the keys.
    prefaces: usize,
    keys: Vec<Vec<u8>>,
    is_copy: bool,
}

impl Transfer {
    fn run(self) -> Outcome {
        let mut outcome = Outcome::default();
        if let Err(Failure::Said(error) | Failure::Silent(error)) = self.speak(&mut outcome) {
            outcome.failure.get_or_insert(error);
        }
        outcome
    }

    fn speak(self, outcome: &mut Outcome) -> Result<(), Failure> {
        let mut target = Target::connect(&self)?;
        for piece in self.bytes.chunks(PIECE_BYTES) {
            let sent = target.socket.write_within(piece, self.timeout);
            sent.map_err(|_| Failure::Silent(NOT_WRITTEN))?;
        }
        for _ in 0..self.prefaces {
            target.expect_ok()?;
        }
        for key in self.keys {
            match target.expect_ok() {
                Ok(()) if self.is_copy => {}
                Ok(()) => outcome.moved.push(key),
                Err(Failure::Said(error)) => {
                    outcome.failure.get_or_insert(error);
                }
                Err(silent) => return Err(silent),
            }
        }
        Ok(())
    }
}

/// Why an answer is not OK.
enum Failure {
    /// The other server refused; it goes on to answer.
    Said(ErrorReply),
    /// Nothing more will come.
    Silent(ErrorReply),
}

/// The other server.
struct Target {
    socket: Stream,
    client: Client,
    /// Longest wait for a single step.
    timeout: Duration,
}

impl Target {
    fn connect(transfer: &Transfer) -> Result<Target, Failure> {
        let failed = |_: io::Error| Failure::Silent(NO_CONNECTION);
        let (timeout, name) = (transfer.timeout, (transfer.host.as_str(), transfer.port));
        let mut addresses = name.to_socket_addrs().map_err(failed)?;
        let address = addresses.next().ok_or(Failure::Silent(NO_CONNECTION))?;
        let socket = TcpStream::connect_timeout(&address, timeout).map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        let socket = Stream::begin(socket, transfer.tls.as_ref(), timeout).map_err(failed)?;
        Ok(Target { socket, client: Client::default(), timeout })
    }

    fn expect_ok(&mut self) -> Result<(), Failure> {
        match self.answer() {
            Ok(Response::Error(text)) => {
                let text = format!("ERR Target instance replied with error: {text}");
                Err(Failure::Said(text.into()))
            }
            Ok(_) => Ok(()),
            Err(_) => Err(Failure::Silent(NOT_READ)),
        }
    }

    /// The next reply, for which the other server has `timeout` in all, however slowly its bytes come.
    fn answer(&mut self) -> io::Result<Response> {
        let deadline = Instant::now() + self.timeout;
        self.client.receive(|buffer| {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.socket.socket().set_read_timeout(Some(left))?;
            self.socket.read(buffer)
        })
    }
}
