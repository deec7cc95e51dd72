//! The replay of an import: passes every command on unchanged, as a master does for its replica.
//!
//! This needs one master on each side, and an instance that expires and evicts nothing by itself. In return no key is ever in
//! doubt, so the copy needs no right to read the source. `node::transfers::interop::import` is the other end of the connection.
//!
//! Invariant: a batch has only whole transactions, and ends with its position.

use api::IN_SNAPSHOT;
use catalog::Args;
use image::admit::Refusal;
use remote::Connection;
use wire::rdb::RdbError;
use wire::rdb::load::{Entry, Event, Value};
use wire::resp::response::{Response, encode_command};

use super::backlog::Position;
use super::changes::{self, Change, Kind};
use super::replay::{MSET_BYTES, Replayer};
use super::server::at;
use super::side::{Command, INSTANCE_VERSION, bytes_of_command};
use super::value::{Item, commands};

/// A snapshot is sent in batches of about this size.
const BATCH_BYTES: usize = 256 << 10;
pub(super) const UNLOADABLE: &str = "the image cannot be loaded";
const INSTANCE: &str = "the master of the instance";

#[derive(Debug)]
pub(super) struct Mirror {
    connection: Connection,
    batch: Vec<u8>,
    /// The position after the batch.
    position: Position,
    /// The commands since MULTI.
    transaction: Option<Vec<u8>>,
    /// The keys and values of the next MSET, and their size.
    strings: (Command, usize),
    /// The database that the connection has selected while a snapshot is loaded.
    db: u16,
    /// The instance has not confirmed the last batch yet.
    is_waiting: bool,
}

impl Mirror {
    /// `greeting`: the reply to `POLLUX CLIENT import FEED`. Also returns the position of the instance's data.
    pub(super) fn new(connection: Connection, greeting: &Response) -> (Mirror, Option<Position>) {
        let words = if let Response::Array(words) = greeting { &words[..] } else { &[] };
        let stored = words.first().and_then(|it| serde_json::from_slice(it.as_bytes()?).ok());
        let (batch, position, transaction, strings, db, is_waiting) = Default::default();
        (Mirror { connection, batch, position, transaction, strings, db, is_waiting }, stored)
    }

    /// Removes all data from the instance.
    pub(super) fn begin_snapshot(&mut self) -> Result<(), String> {
        self.send(IN_SNAPSHOT)?;
        self.put(&["FLUSHALL", "ASYNC"]);
        self.put(&["FUNCTION", "FLUSH"]);
        Ok(())
    }

    pub(super) fn load(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Entry(entry) => return self.load_key(entry),
            Event::Function(code) => self.put(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &code]),
            // A replica passes on the stream of its master, which does not begin with SELECT.
            Event::Aux { name, value } if name == b"repl-stream-db" => {
                self.position.db = changes::number(&value);
            }
            _ => {}
        }
        Ok(())
    }

    fn load_key(&mut self, Entry { db, key, expire, value, .. }: Entry) -> Result<(), String> {
        if db != self.db || self.strings.1 >= MSET_BYTES {
            self.select(db);
        }
        match (value, expire) {
            (Value::String(text), None) if text.len() < MSET_BYTES => {
                let pair = [key, text];
                self.strings.1 += bytes_of_command(&pair);
                self.strings.0.extend(pair);
            }
            (value, _) => {
                let item = match Item::of_value(value, expire) {
                    Err(Refusal::Unfit(what)) => {
                        let key = String::from_utf8_lossy(&key).into_owned();
                        return Err(format!("{UNLOADABLE}: {}", RdbError::Key { key, what }));
                    }
                    item => item.ok(),
                };
                for words in commands(&key, None, item.as_ref(), INSTANCE_VERSION) {
                    self.put(&words);
                    self.send_if_full()?;
                }
            }
        }
        self.send_if_full()
    }

    /// Ends the snapshot, if there was a snapshot. The stream continues at `position`.
    pub(super) fn begin_stream(&mut self, position: &mut Position) -> Result<(), String> {
        let db = *position.db.get_or_insert(self.position.db.unwrap_or(0));
        self.select(db);
        self.position.clone_from(position);
        self.finish()
    }

    /// Takes a command of the stream. `position`: that of the feed after the command.
    pub(super) fn pass(&mut self, args: &Args<'_>, position: &mut Position, state: &mut Replayer) {
        if self.batch.is_empty() {
            self.put(&["REPLCONF", "POSITION", ""]);
        }
        if args.is(0, "multi") {
            self.transaction.get_or_insert_default();
        } else if args.is(0, "select") {
            position.db = args.get(1).and_then(changes::number);
        }
        if !args.is(0, "replconf") {
            encode_command(self.transaction.as_mut().unwrap_or(&mut self.batch), &args.from(0));
        }
        if let Some(transaction) = self.transaction.take_if(|_| args.is(0, "exec")) {
            self.batch.extend(transaction);
        }
        if self.transaction.is_none() {
            (self.position.offset, self.position.db) = (position.offset, position.db);
        }
        if state.compares_removals || !state.watched.is_empty() {
            note_changes(args, state);
        }
    }

    /// Runs commands, each in its database, between two commands of the stream.
    pub(super) fn insert(&mut self, commands: &[(u16, Command)]) -> Result<(), String> {
        for (db, words) in commands {
            if self.batch.is_empty() {
                self.put(&["REPLCONF", "POSITION", ""]);
            }
            self.select(*db);
            self.put(words);
            self.select(self.position.db.unwrap_or(0));
        }
        self.finish()
    }

    /// Returns when the instance has run all complete commands.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        if !self.batch.is_empty() {
            self.send(&serde_json::to_string(&self.position).expect("a position is plain data"))?;
        }
        self.wait()
    }

    /// Also ends the MSET of the former database.
    fn select(&mut self, db: u16) {
        let (mut strings, bytes) = std::mem::take(&mut self.strings);
        if bytes > 0 {
            strings.insert(0, "MSET".into());
            self.put(&strings);
        }
        self.db = db;
        self.put(&["SELECT", &db.to_string()]);
    }

    fn put(&mut self, words: &[impl AsRef<[u8]>]) {
        encode_command(&mut self.batch, &Vec::from_iter(words.iter().map(AsRef::as_ref)));
    }

    fn send_if_full(&mut self) -> Result<(), String> {
        if self.batch.len() < BATCH_BYTES { Ok(()) } else { self.send(IN_SNAPSHOT) }
    }

    /// The instance runs this batch while the next batch is built.
    fn send(&mut self, position: &str) -> Result<(), String> {
        self.wait()?;
        self.put(&["REPLCONF", "POSITION", position]);
        self.is_waiting = true;
        self.connection.write(&std::mem::take(&mut self.batch)).map_err(at(INSTANCE))
    }

    fn wait(&mut self) -> Result<(), String> {
        let count = usize::from(std::mem::take(&mut self.is_waiting));
        self.connection.replies(count).map(drop).map_err(at(INSTANCE))
    }
}

/// Tells the comparison which keys have changed, and the drain whether clients still write.
fn note_changes(args: &Args<'_>, state: &mut Replayer) {
    for change in changes::of_command(args) {
        if let Change::All | Change::Script = change {
            state.watched.values_mut().for_each(|is_named| *is_named = true);
        }
        state.replayed += match change {
            Change::Select(_) => 0,
            // Keys and fields also expire without writers.
            Change::Write(write) if matches!(write.kind, Kind::Remove | Kind::RemoveFields) => 0,
            _ => 1,
        };
    }
    for word in args.from(1) {
        if let Some(is_named) = state.watched.get_mut(word) {
            *is_named = true;
        }
    }
}
