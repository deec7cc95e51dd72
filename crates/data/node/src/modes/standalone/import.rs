//! What redis-server has left in the directory becomes the data of a node whose own log is still empty.
//!
//! ```text
//!   <appenddirname>/<appendfilename>.manifest   base, then increments in their order     | the first
//!   <appendfilename>                            one file, as before Redis 7              | that is
//!   <dbfilename>                                                                         | there
//!
//! With `appendonly no` in the configuration redis-server would read the image only, and so does this node: an AOF that
//! was left behind is older. Where nothing is said, and the image is newer than the AOF, somebody must say which one counts.
//!
//!   *.rdb, or an AOF's RDB front --FileLoader--> store               commands --parser--> handlers --> store
//!   then: an image of the store, or a copy of the one that was all there was -> start_over: the first checkpoint of the log
//! ```
//!
//! An image that somebody puts there later, to restore a backup, takes the place of a log that is not empty, as redis-server without an
//! AOF would load it; with `appendonly yes` the log has the say. See [`super::Alone`].
//!
//! Invariants
//! - The files of Redis are only read. The log has nothing of them before it has all of them.
//! - Commands of a transaction that is cut off have no effect.
//! - A file changes data and nothing else. What would stop the node, set it up, reach out of it or wait (SHUTDOWN, CONFIG,
//!   REPLICAOF, MIGRATE, DEBUG SLEEP, ...) is left out and named in the log; Redis would obey it.
//! - A command that fails is told in the log, and the next one follows, as in Redis: an AOF may well hold a script that fails
//!   at its end. What is no command stops the import, and so does a SELECT that fails, as what follows it would get into
//!   another database.

mod copy;
mod manifest;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::{OpId, Position};
use binlog::{Directory, History, RealDisk};
use catalog::replicated::index_change;
use catalog::{CommandSpec, Flag, Group, Property};
use copy::Copying;
use image::{FileLoader, FileWriter, Snapshot, SnapshotInfo, SnapshotStep};
pub use manifest::{manifests, parts, whole_of};
use net::{TcpOptions, Token};
use tracing::{info, warn};
use wire::resp::request::{Progress, RequestLimits, RequestParser};

use super::{AloneError, EPOCH};
use crate::basics::clock::{Times, monotonic_clock};
use crate::basics::config::Config;
use crate::basics::limits::MASTER_BULK_BYTES_MAX;
use crate::context::status::LoadFacts;
use crate::execution::command::Args;
use crate::execution::command::table::{self, Resolved};
use crate::executor::turn::Executor;
use crate::persistence::lower_priority;

/// How long loading goes on between two turns.
const SLICE: Duration = Duration::from_millis(5);
/// In the log directory, the image that becomes the first checkpoint.
pub(super) const KEPT: &str = "import.tmp";
const CHUNK_BYTES: usize = 1 << 20;
const SIGNATURE_BYTES: u64 = 5;
const MARK_BYTES: usize = 40;
/// A line between commands is short (bytes).
const NOTE_BYTES_MAX: usize = 64 << 10;

/// Where the import stands in the log's history: before everything that this node writes.
const POSITION: Position = Position { epoch: EPOCH, opid: 1 };

/// Files to be read, in this order.
#[derive(Debug)]
pub struct Found {
    files: Vec<PathBuf>,
    /// The end of the last file may be cut off.
    may_be_cut: bool,
    /// There is one file, an image and nothing else.
    pub(super) is_image: bool,
}

impl Found {
    /// One file that must be an image from its first byte on: whatever else lies there, empty or text, is not played.
    pub(super) fn image(path: PathBuf) -> Result<Found, AloneError> {
        check_whole(&path)?;
        let io = |error: io::Error| wrong(&path, &error);
        let mut front = Vec::new();
        let file = File::open(&path).map_err(io)?;
        file.take(SIGNATURE_BYTES).read_to_end(&mut front).map_err(io)?;
        if !is_image(&front) {
            return Err(wrong(&path, &"it is no RDB image: it does not begin with REDIS"));
        }
        Ok(Found { files: vec![path], may_be_cut: false, is_image: true })
    }

    /// Says what happens to an AOF that was taken over. A redis-server that starts here with `appendonly yes` reads it before any image, and
    /// empty data where there is none: so it stays, and a person must know.
    pub(super) fn tell_way_back(&self) {
        if let Some(aof) = self.files.last().filter(|_| !self.is_image) {
            warn!(
                aof = %aof.display(),
                "the AOF is not continued. Before redis-server starts here again, move it away and start with `appendonly no`, \
                 or it loads these old data: see `pollux help import`"
            );
        }
    }
}

/// Says which files of an AOF are not looked at, because the log has the say: who has put one there to restore it must not
/// believe that it was read.
pub(super) fn tell_what_is_left(config: &Config, log: &Path) {
    let text = |name: &str| config.get(name).unwrap_or_default();
    let dir = Path::new(text("dir"));
    for name in ["appendfilename", "appenddirname"] {
        let (name, path) = (text(name), dir.join(text(name)));
        if !name.is_empty() && path.exists() {
            info!(file = %path.display(), log = %log.display(), "not read: the data is that of the log");
        }
    }
}

/// Whether a file that begins so is an image, of Redis or of Valkey.
fn is_image(front: &[u8]) -> bool {
    [b"REDIS".as_slice(), b"VALKE"].contains(&front)
}

/// The length of a file without the mark that ends a diskless transfer, which some tools save with the image.
/// No image and no command ends with so many hexadecimal digits.
fn bytes_before_mark(file: &File) -> io::Result<u64> {
    let (bytes, mut end) = (file.metadata()?.len(), [0; MARK_BYTES]);
    let Some(before) = bytes.checked_sub(MARK_BYTES as u64) else { return Ok(bytes) };
    file.read_exact_at(&mut end, before)?;
    Ok(if end.iter().all(u8::is_ascii_hexdigit) { before } else { bytes })
}

fn wrong(path: &Path, why: &dyn std::fmt::Display) -> AloneError {
    AloneError::Import { path: path.to_owned(), why: why.to_string() }
}

/// Refuses a file that is only a part of an AOF: the rest of the data would be missing.
fn check_whole(path: &Path) -> Result<(), AloneError> {
    let Some(whole) = whole_of(path) else { return Ok(()) };
    let why = format!(
        "it is only a part of the AOF in {}: `dir` is the directory above that one, and `appenddirname` its name",
        whole.display()
    );
    Err(wrong(path, &why))
}

/// Whether there is such a file. One that cannot be reached is not taken for none: the node would begin without its data.
fn is_there(path: &Path) -> Result<bool, AloneError> {
    let error = match path.metadata() {
        Ok(found) => return Ok(found.is_file()),
        Err(error) => error,
    };
    if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
        return Err(wrong(path, &error));
    }
    // The link to a disk that is not mounted.
    let is_broken = |place: &&Path| place.read_link().is_ok() && !place.exists();
    match [Some(path), path.parent()].into_iter().flatten().find(is_broken) {
        None => Ok(false),
        Some(link) => Err(wrong(link, &"it is a link to a place that is not there")),
    }
}

/// Refuses to pass over an AOF because it has another name than the configuration says.
fn check_name(append_dir: &Path) -> Result<(), AloneError> {
    // If it is not there, there is nothing to pass over; if it cannot be read, looking for the manifest has told.
    let Some(other) = manifests(append_dir).unwrap_or_default().into_iter().next() else {
        return Ok(());
    };
    let name = other.file_stem().unwrap_or_default().display();
    let why = format!(
        "`appendfilename` names another AOF: say `appendfilename {name}` to import this one, or `appendonly no` to leave it out"
    );
    Err(wrong(&other, &why))
}

/// What there is to import in the directory of `config`; `None` when Redis has left nothing.
pub fn find(config: &Config) -> Result<Option<Found>, AloneError> {
    let text = |name: &str| config.get(name).unwrap_or_default();
    let dir = Path::new(text("dir"));
    let may_be_cut = text("aof-load-truncated") == "yes";
    let append_dir = dir.join(text("appenddirname"));
    let manifest = append_dir.join(format!("{}.manifest", text("appendfilename")));
    let old = dir.join(text("appendfilename"));
    let image = dir.join(text("dbfilename"));
    let aof = [&manifest, &old].into_iter().find(|path| path.is_file());
    if config.said_in_vain("appendonly") == Some("no") {
        if let Some(aof) = aof {
            warn!(file = %aof.display(), "not read: the configuration says `appendonly no`");
        }
        return is_there(&image)?.then(|| Found::image(image)).transpose();
    }
    if is_there(&manifest)? {
        let files = parts(&manifest)?;
        check_newest(config, &files, &image)?;
        return Ok(Some(Found { files, may_be_cut, is_image: false }));
    }
    check_name(&append_dir)?;
    if is_there(&old)? {
        check_whole(&old)?;
        check_newest(config, std::slice::from_ref(&old), &image)?;
        Ok(Some(Found { files: vec![old], may_be_cut, is_image: false }))
    } else if is_there(&image)? {
        Found::image(image).map(Some)
    } else {
        // A server that is started inside of the AOF's own directory must not begin without data.
        check_whole(&old).map(|()| None)
    }
}

/// Refuses to guess between an AOF and a newer image, unless `appendonly yes` was said.
fn check_newest(config: &Config, aof: &[PathBuf], image: &Path) -> Result<(), AloneError> {
    if config.said_in_vain("appendonly").is_some() {
        return Ok(());
    }
    // A file that is not there is older than any, and reading it will tell.
    let written = |path: &Path| std::fs::metadata(path).and_then(|file| file.modified()).ok();
    let newest = aof.iter().filter_map(|path| written(path)).max();
    if newest.is_some() && written(image) > newest {
        let why = "it is newer than the AOF beside it: say `appendonly yes` to import the AOF, or `appendonly no` to import this";
        return Err(wrong(image, &why));
    }
    Ok(())
}

/// Loads everything into the executor's store, and keeps an image of it at `kept`. `false`: `is_over` said so meanwhile, and a part is
/// loaded.
pub(super) fn load_and_keep(
    executor: &mut Executor,
    found: &Found,
    kept: &Path,
    is_over: &dyn Fn(&Executor) -> bool,
) -> Result<bool, AloneError> {
    if found.is_image {
        return load_and_copy(executor, &found.files[0], kept, is_over);
    }
    Ok(load(executor, found, is_over)? && write_image(executor, kept).map(|()| true)?)
}

/// Makes the image `kept`, which lies in the directory, the first checkpoint of its log. What the log holds goes.
pub(super) fn begin_log(directory: &mut Directory, kept: &Path) -> Result<(), AloneError> {
    let mut history = History::default();
    history.begin(EPOCH, OpId::FIRST).map_err(binlog::OpenError::from)?;
    let end = directory.position().opid;
    directory.start_over(kept, POSITION, history, end)?;
    Ok(())
}

/// Loads an image and keeps the very bytes, unless their times would be taken for others later.
fn load_and_copy(
    executor: &mut Executor,
    path: &Path,
    to: &Path,
    is_over: &dyn Fn(&Executor) -> bool,
) -> Result<bool, AloneError> {
    let io = |error: io::Error| wrong(path, &error);
    let file = File::open(path).map_err(io)?;
    let bytes = bytes_before_mark(&file).map_err(io)?;
    info!(file = %path.display(), bytes, "importing");
    let (tee, copying) = Copying::start(file.take(bytes), to).map_err(|error| wrong(to, &error))?;
    let mut loader = FileLoader::from_reader(Box::new(tee), bytes);
    if load_image(executor, path, &mut loader, is_over)?.is_none() {
        return Ok(false);
    }
    loop {
        match copying.outcome(SLICE) {
            None => executor.turn_at_once()?,
            Some(Ok(())) => break,
            Some(Err(error)) => return Err(wrong(to, &error)),
        }
    }
    if loader.is_by_another_clock() {
        write_image(executor, to)?;
    }
    info!(keys = executor.keys.store().len(), file = %path.display(), "data of Redis imported");
    Ok(true)
}

/// Loads everything into the executor's store. `false`: `is_over` said so meanwhile, and a part is loaded.
pub fn load(
    executor: &mut Executor,
    found: &Found,
    is_over: &dyn Fn(&Executor) -> bool,
) -> Result<bool, AloneError> {
    let Some((last, before)) = found.files.split_last() else { return Ok(true) };
    let failed_before = executor.node.env.counters.unexpected_error_replies;
    let mut reader = CommandReader::new(executor)?;
    let mut read_all = || {
        for path in before {
            if !reader.read(executor, path, false, is_over)? {
                return Ok(false);
            }
        }
        reader.read(executor, last, found.may_be_cut, is_over)
    };
    let outcome = read_all();
    executor.node.front.net.close(reader.token);
    executor.node.front.forget(&mut executor.keys, reader.token);
    if !outcome? {
        return Ok(false);
    }
    info!(keys = executor.keys.store().len(), file = %last.display(), "data of Redis imported");
    let failed = executor.node.env.counters.unexpected_error_replies - failed_before;
    if failed > 0 {
        warn!(failed, "commands of the AOF failed: the data may not be what it was in Redis");
    }
    Ok(true)
}

/// The store as a checkpoint file.
fn write_image(executor: &mut Executor, path: &Path) -> Result<(), AloneError> {
    let graveyard = executor.keys.store().graveyard();
    let writer = FileWriter::create(path, Arc::new(RealDisk), false, graveyard, lower_priority);
    let writer = Arc::new(writer.map_err(|error| wrong(path, &error))?);
    let memory_bytes = store::memory::used_bytes();
    let Times { now, lead_ms } = executor.node.env.clock.times();
    let (position, stream_db, slots) = (POSITION, None, None);
    let info = SnapshotInfo { position, now, lead_ms, memory_bytes, stream_db, slots };
    let store = executor.keys.store_mut();
    let begun = Snapshot::begin(store, &info, false, Box::new(Arc::clone(&writer)));
    let mut snapshot = begun.map_err(|_| wrong(path, &"a snapshot is being written"))?;
    loop {
        let until = monotonic_clock().plus(SLICE);
        while monotonic_clock() < until
            && matches!(snapshot.step(executor.keys.store_mut(), 64), SnapshotStep::Walking { .. })
        {
        }
        match writer.outcome() {
            None => executor.turn_at_once()?,
            Some(Ok(_)) => return Ok(()),
            Some(Err(error)) => return Err(wrong(path, &error)),
        }
    }
}

/// Loads the image at the front of a file and returns its length, 0 if there is none; `None`: `is_over` said so meanwhile.
fn load_front(
    executor: &mut Executor,
    path: &Path,
    file: &mut File,
    is_over: &dyn Fn(&Executor) -> bool,
) -> Result<Option<u64>, AloneError> {
    let io = |error: io::Error| wrong(path, &error);
    let mut front = Vec::new();
    file.take(SIGNATURE_BYTES).read_to_end(&mut front).map_err(io)?;
    if !is_image(&front) {
        return Ok(Some(0));
    }
    let mut loader = FileLoader::open(path).map_err(|error| wrong(path, &error))?;
    loader.allow_trailing_bytes();
    load_image(executor, path, &mut loader, is_over)
}

/// Loads an image and returns its length; `None`: `is_over` said so meanwhile.
fn load_image(
    executor: &mut Executor,
    path: &Path,
    loader: &mut FileLoader,
    is_over: &dyn Fn(&Executor) -> bool,
) -> Result<Option<u64>, AloneError> {
    let started_at = executor.node.env.now;
    loop {
        executor.turn_at_once()?;
        if is_over(executor) {
            return Ok(None);
        }
        executor.node.env.facts.load = LoadFacts {
            started_at,
            bytes_total: loader.bytes_total(),
            bytes_loaded: loader.bytes_read(),
        };
        loader.set_lead(executor.keys.times().lead_ms);
        let until = monotonic_clock().plus(SLICE);
        while monotonic_clock() < until {
            let loaded = loader.step(executor.keys.store_mut());
            if let Some(loaded) = loaded.map_err(|error| wrong(path, &error))? {
                return Ok(Some(loaded.bytes));
            }
        }
    }
}

/// Plays files as the commands of a master: nothing is refused, nothing is answered, nothing expires, nothing waits.
struct CommandReader {
    token: Token,
    /// The other end, on which nobody speaks: with it the connection would be gone, and the session that plays the file.
    _peer: TcpStream,
    parser: RequestParser,
    /// Bytes of the present file that were played, and those up to the last command that was outside of a transaction.
    played: u64,
    complete: u64,
    /// Commands that were left out, each named in the log once.
    left_out: BTreeSet<&'static str>,
}

impl CommandReader {
    /// Sessions belong to connections, so it gets one that nobody speaks on.
    fn new(executor: &mut Executor) -> io::Result<CommandReader> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let socket = TcpStream::connect(listener.local_addr()?)?;
        let (peer, address) = listener.accept()?;
        let node = &mut executor.node;
        let token = node.front.net.adopt(socket, &TcpOptions::default())?;
        let session =
            node.front.clients.insert(token, address.into(), address.into(), node.env.now);
        session.become_file();
        let parser = RequestParser::new();
        let left_out = BTreeSet::new();
        Ok(CommandReader { token, _peer: peer, parser, played: 0, complete: 0, left_out })
    }

    /// One file: an RDB image, commands, or first the one, then the others.
    fn read(
        &mut self,
        executor: &mut Executor,
        path: &Path,
        may_be_cut: bool,
        is_over: &dyn Fn(&Executor) -> bool,
    ) -> Result<bool, AloneError> {
        let io = |error: io::Error| wrong(path, &error);
        let mut file = File::open(path).map_err(io)?;
        info!(file = %path.display(), bytes = file.metadata().map_err(io)?.len(), "importing");
        let Some(bytes) = load_front(executor, path, &mut file, is_over)? else { return Ok(false) };
        if bytes > 0 && bytes == bytes_before_mark(&file).map_err(io)? {
            return Ok(true);
        }
        file.seek(SeekFrom::Start(bytes)).map_err(io)?;
        (self.played, self.complete) = (bytes, bytes);
        let (mut input, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
        let mut until = monotonic_clock().plus(SLICE);
        loop {
            if monotonic_clock() >= until {
                executor.turn_at_once()?;
                if is_over(executor) {
                    return Ok(false);
                }
                until = monotonic_clock().plus(SLICE);
            }
            let count = file.read(&mut chunk).map_err(io)?;
            input.extend_from_slice(&chunk[..count]);
            self.play(executor, path, &mut input)?;
            if count == 0 {
                return self.end(executor, path, &input, may_be_cut).map(|()| true);
            }
        }
    }

    /// Runs what is complete at the front of `input`, and takes it out.
    fn play(
        &mut self,
        executor: &mut Executor,
        path: &Path,
        input: &mut Vec<u8>,
    ) -> Result<(), AloneError> {
        let limits =
            RequestLimits { bulk_bytes_max: MASTER_BULK_BYTES_MAX, ..RequestLimits::default() };
        let mut at = 0;
        while let Some(first) = input.get(at) {
            match first {
                b'*' => {}
                // Redis notes the time in lines between commands.
                b'#' => match note_length(&input[at..]) {
                    Some(length) => {
                        at += length;
                        continue;
                    }
                    None if input.len() - at > NOTE_BYTES_MAX => {
                        return Err(wrong(path, &"it is no AOF: a line does not end"));
                    }
                    None => break,
                },
                _ => return Err(wrong(path, &"it is no AOF: a command begins with '*'")),
            }
            match self.parser.parse(&mut input[at..], &limits) {
                Ok(Progress::Incomplete) => break,
                Ok(Progress::Request { consumed }) => {
                    let args = Args::new(&input[at..at + consumed], self.parser.args());
                    if args.len() == 0 {
                        return Err(wrong(path, &"it is no AOF: a command without a name"));
                    }
                    perform(self.token, &mut self.left_out, executor, path, &args)?;
                    at += consumed;
                    let session = executor.node.front.clients.get(self.token);
                    if session.is_some_and(|session| session.transaction.is_none()) {
                        self.complete = self.played + at as u64;
                    }
                }
                Err(error) => return Err(wrong(path, &format!("it is no AOF: {error}"))),
            }
        }
        // The parser knows how far it has come in what is left.
        input.drain(..at);
        self.played += at as u64;
        Ok(())
    }

    /// What is left at the end of a file was cut off, and an open transaction as well.
    fn end(
        &mut self,
        executor: &mut Executor,
        path: &Path,
        rest: &[u8],
        may_be_cut: bool,
    ) -> Result<(), AloneError> {
        self.parser.reset();
        let session = executor.node.front.clients.get_mut(self.token);
        let transaction = session.and_then(|session| session.transaction.take());
        if rest.is_empty() && transaction.is_none() {
            return Ok(());
        }
        if !is_beginning(rest) {
            let why = "it is damaged, not cut off: a line does not end with a carriage return and a line feed";
            return Err(wrong(path, &why));
        }
        if !may_be_cut {
            return Err(wrong(path, &"it ends in the middle of a command or transaction"));
        }
        let bytes = self.played + rest.len() as u64 - self.complete;
        warn!(
            file = %path.display(), offset = self.complete, bytes,
            "the AOF is cut off at its end: what follows its last complete command is left out"
        );
        Ok(())
    }
}

/// Whether a command, or a note, may begin so, whose end was cut off. A file that has lost its carriage returns, as in a transfer
/// in text mode, is one single "command" without an end.
fn is_beginning(mut rest: &[u8]) -> bool {
    /// The number in the line at the front; `Err`: there is no such line, but there may be when more comes.
    fn number(rest: &mut &[u8], mark: u8) -> Result<usize, bool> {
        let Some((first, tail)) = rest.split_first() else { return Err(true) };
        let digits = tail.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, tail) = tail.split_at(digits);
        let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
        match (number, tail) {
            _ if *first != mark => Err(false),
            (_, [] | [b'\r']) => Err(true),
            (Some(number), [b'\r', b'\n', tail @ ..]) => {
                *rest = tail;
                Ok(number)
            }
            _ => Err(false),
        }
    }
    if rest.starts_with(b"#") {
        return true;
    }
    let count = match number(&mut rest, b'*') {
        Ok(count) => count,
        Err(may_come) => return may_come,
    };
    for _ in 0..count {
        let length = match number(&mut rest, b'$') {
            Ok(length) => length,
            Err(may_come) => return may_come,
        };
        let Some(behind) = rest.get(length..) else { return true };
        match behind {
            [] | [b'\r'] => return true,
            [b'\r', b'\n', tail @ ..] => rest = tail,
            _ => return false,
        }
    }
    rest.is_empty()
}

/// Length of the line at the front; `None`: it is cut off.
fn note_length(input: &[u8]) -> Option<usize> {
    let line = &input[..input.len().min(NOTE_BYTES_MAX)];
    line.iter().position(|byte| *byte == b'\n').map(|end| end + 1)
}

fn perform(
    token: Token,
    left_out: &mut BTreeSet<&'static str>,
    executor: &mut Executor,
    path: &Path,
    args: &Args<'_>,
) -> Result<(), AloneError> {
    let resolved = table::resolve(args);
    if let Some(error) = table::unresolved(&resolved, args) {
        if index_change(args).is_some() {
            executor.context().perform(token, resolved, args, None);
            return Ok(());
        }
        return Err(wrong(path, &error));
    }
    let Resolved::Known { spec, .. } = resolved else { unreachable!("looked at above") };
    if !is_of_data(spec) {
        if left_out.insert(spec.name) {
            warn!(
                command = spec.name,
                file = %path.display(),
                "a command that does not belong into an AOF is left out"
            );
        }
        return Ok(());
    }
    let failed_before = executor.node.env.counters.unexpected_error_replies;
    assert!(
        executor.node.front.clients.get(token).is_some(),
        "the connection of the file is held open"
    );
    executor.context().perform(token, resolved, args, None);
    let has_failed = executor.node.env.counters.unexpected_error_replies > failed_before;
    if has_failed && spec.name == "select" {
        let db = String::from_utf8_lossy(args.key(1)).into_owned();
        let why = format!("SELECT {db} fails: the setting `databases` rules it out");
        return Err(wrong(path, &why));
    }
    Ok(())
}

/// Whether a file may hold the command: it changes data, or says where or as a whole with what.
fn is_of_data(spec: &CommandSpec) -> bool {
    let changes = spec.has(Flag::Write) || spec.is(Property::MayReplicate);
    (changes && !spec.has(Flag::Admin) && spec.name != "migrate")
        || spec.group == Group::Transactions
        || matches!(spec.name, "select" | "script|load" | "script|flush")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_end_is_told_from_damage() {
        let command = b"*2\r\n$3\r\nDEL\r\n$5\r\nother\r\n";
        for end in 0..command.len() {
            assert!(is_beginning(&command[..end]), "{end}");
        }
        assert!(is_beginning(b"#TS:17"));
        for damaged in
            ["*2\n$6\nSELECT", "*2\r\n$3\nDEL", "*1\r\n$3\r\nDELX\r", "*x", "$3\r\n", "*1\r\n*1"]
        {
            assert!(!is_beginning(damaged.as_bytes()), "{damaged:?}");
        }
    }
}
