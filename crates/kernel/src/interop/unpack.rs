//! An image of another server as effects, for data that must go through the log.
//!
//! ```text
//!   thread     read the file to its end: is it sound?  -> Item::Sound
//!              read it again, key by key: unfold       -> Item::Effects ... -> Item::End
//!   executor   apply them, a slice a turn
//! ```
//!
//! Invariants
//! - Nothing is handed over before the whole file was decoded once.
//! - One value is in memory at a time, and a bounded number of effects.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use base::UnixMs;
use base::number::parse_i64;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use image::decode;
use store::{Body, Thresholds, unfold};
use wire::effect::Effect;
use wire::rdb::RdbError;
use wire::rdb::load::{Entry, Event, Reader, Value};
use wire::shebang::LibraryHeader;

const READ_BYTES: usize = 256 << 10;
/// Effects are handed over when there are so many bytes of them.
const BATCH_BYTES: usize = 256 << 10;
const BATCHES_MAX: usize = 8;
/// How long the executor waits for the thread.
const WAIT: Duration = Duration::from_millis(1);

/// Effects in the order in which they are to be applied.
#[derive(Debug, Default)]
pub(super) struct Batch {
    bytes: Vec<u8>,
    marks: Vec<Mark>,
    /// Effects that were taken, and where the next one begins.
    taken: usize,
    at: usize,
}

/// One effect of a [`Batch`], which ends at `end`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    db: u16,
    end: usize,
    /// It is the first of its key. The length of the key.
    key: Option<usize>,
}

/// An effect, and the key that begins with it: that must not be there yet.
#[derive(Debug)]
pub(super) struct Unpacked<'a> {
    pub(super) db: u16,
    pub(super) effect: Effect<'a>,
    pub(super) new_key: Option<&'a [u8]>,
}

impl Batch {
    fn push(&mut self, db: u16, new_key: Option<&[u8]>, effect: &Effect<'_>) {
        self.bytes.extend_from_slice(new_key.unwrap_or_default());
        effect.encode(&mut self.bytes);
        self.marks.push(Mark { db, end: self.bytes.len(), key: new_key.map(<[u8]>::len) });
    }

    pub(super) fn next(&mut self) -> Option<Unpacked<'_>> {
        let mark = *self.marks.get(self.taken)?;
        let bytes = &self.bytes[self.at..mark.end];
        (self.taken, self.at) = (self.taken + 1, mark.end);
        let (key, effect) = bytes.split_at(mark.key.unwrap_or(0));
        let effect = Effect::decode(effect).expect("it was encoded here");
        Some(Unpacked { db: mark.db, effect, new_key: mark.key.map(|_| key) })
    }
}

#[derive(Debug)]
pub(super) enum Item {
    /// The file can be decoded from end to end.
    Sound {
        keys: u64,
    },
    Effects(Batch),
    End {
        /// What is selected in the stream after it, if its writer could say so only there.
        stream_db: u16,
    },
    Failed(String),
}

/// The executor's end of the thread. Dropping it ends the thread.
#[derive(Debug)]
pub(super) struct Unpacking {
    items: Receiver<Item>,
    bytes: u64,
    /// Bytes whose keys were handed over.
    done: Arc<AtomicU64>,
}

impl Unpacking {
    pub(super) fn start(
        image: &Path,
        databases: u16,
        thresholds: Thresholds,
        lead_ms: i64,
    ) -> io::Result<Unpacking> {
        let (sender, items) = bounded(BATCHES_MAX);
        let (bytes, done) = (image.metadata()?.len(), Arc::new(AtomicU64::new(0)));
        let (image, told) = (image.to_owned(), Arc::clone(&done));
        let worker = Worker { image, databases, thresholds, lead_ms, sender, done: told };
        thread::Builder::new().name("unpack".to_owned()).spawn(move || {
            let last = match worker.run() {
                Ok(last) => last,
                Err(Stopped::Unwanted) => return,
                Err(Stopped::Failed(why)) => Item::Failed(why),
            };
            // Who does not want the image any more does not want its end either.
            let _ = worker.sender.send(last);
            store::memory::settle();
        })?;
        Ok(Unpacking { items, bytes, done })
    }

    /// Bytes that are done, and bytes in all.
    pub(super) fn progress(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.bytes)
    }

    /// The next item, if it comes within a millisecond.
    pub(super) fn next(&self) -> Option<Item> {
        match self.items.recv_timeout(WAIT) {
            Ok(item) => Some(item),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                Some(Item::Failed("its reader has ended".to_owned()))
            }
        }
    }
}

enum Stopped {
    Unwanted,
    Failed(String),
}

impl From<io::Error> for Stopped {
    fn from(error: io::Error) -> Stopped {
        Stopped::Failed(format!("it cannot be read: {error}"))
    }
}

impl From<RdbError> for Stopped {
    fn from(error: RdbError) -> Stopped {
        Stopped::Failed(format!("it is damaged: {error}"))
    }
}

struct Worker {
    image: PathBuf,
    databases: u16,
    thresholds: Thresholds,
    /// The shard's time minus the system's, ms: the image has the system's.
    lead_ms: i64,
    sender: Sender<Item>,
    done: Arc<AtomicU64>,
}

impl Worker {
    fn run(&self) -> Result<Item, Stopped> {
        let mut keys = 0;
        self.each(|event| match event {
            Event::Entry(entry) => {
                keys += 1;
                self.check(entry)
            }
            Event::Function(code) => LibraryHeader::parse(&code).map(drop).map_err(|why| {
                Stopped::Failed(format!("a library of functions cannot be loaded: {why}"))
            }),
            _ => Ok(()),
        })?;
        self.put(Item::Sound { keys })?;
        self.done.store(0, Ordering::Relaxed);
        let (mut batch, mut stream_db) = (Batch::default(), 0);
        self.each(|event| {
            match event {
                Event::Aux { name, value } if name == b"repl-stream-db" => {
                    let db = parse_i64(&value).and_then(|db| u16::try_from(db).ok());
                    stream_db = db.filter(|db| *db < self.databases).unwrap_or(0);
                }
                Event::Function(code) => {
                    let header = LibraryHeader::parse(&code).map_err(Stopped::Failed)?;
                    batch.push(0, None, &Effect::FunctionLoad { name: &header.name, code: &code });
                }
                Event::Entry(entry) => self.unfold(entry, &mut batch)?,
                _ => {}
            }
            Ok(())
        })?;
        self.put(Item::Effects(batch))?;
        Ok(Item::End { stream_db })
    }

    /// Reads the file and takes each event of it.
    fn each(&self, mut take: impl FnMut(Event) -> Result<(), Stopped>) -> Result<(), Stopped> {
        let mut file = File::open(&self.image)?;
        let mut reader = Reader::new();
        let mut chunk = vec![0; READ_BYTES];
        loop {
            let count = file.read(&mut chunk)?;
            if count == 0 {
                return Err(Stopped::Failed("it is cut off".to_owned()));
            }
            self.done.fetch_add(count as u64, Ordering::Relaxed);
            reader.feed(&chunk[..count]);
            loop {
                match reader.next_event()? {
                    Event::NeedMore => break,
                    Event::End => return Ok(()),
                    event => take(event)?,
                }
            }
        }
    }

    fn check(&self, mut entry: Entry) -> Result<(), Stopped> {
        if entry.db >= self.databases {
            let text = format!(
                "it has keys in database {}, and this instance has {} databases: create it with --set databases={}",
                entry.db,
                self.databases,
                u32::from(entry.db) + 1
            );
            return Err(Stopped::Failed(text));
        }
        self.body(&entry.key, &mut entry.value).map(drop)
    }

    /// `None`: an empty collection, which no key holds.
    fn body<'v>(&self, key: &[u8], value: &'v mut Value) -> Result<Option<Body<'v>>, Stopped> {
        if value.is_empty() {
            return Ok(None);
        }
        let wrong = || {
            let key = key.escape_ascii();
            Stopped::Failed(format!("key \"{key:.100}\" holds an element twice, or is incomplete"))
        };
        decode::body(value, &self.thresholds).map(Some).ok_or_else(wrong)
    }

    fn unfold(&self, mut entry: Entry, batch: &mut Batch) -> Result<(), Stopped> {
        decode::to_shard(&mut entry.value, self.lead_ms);
        let expire = entry.expire.map(|at| UnixMs(at.0.saturating_add_signed(self.lead_ms)));
        let key = entry.key.as_slice();
        let Some(body) = self.body(key, &mut entry.value)? else { return Ok(()) };
        let (mut new_key, mut sent) = (Some(key), Ok(()));
        unfold(key, body.value(), expire, |effect| {
            batch.push(entry.db, new_key.take(), &effect);
            if batch.bytes.len() >= BATCH_BYTES && sent.is_ok() {
                sent = self.put(Item::Effects(std::mem::take(batch)));
            }
        });
        sent
    }

    fn put(&self, item: Item) -> Result<(), Stopped> {
        self.sender.send(item).map_err(|_| Stopped::Unwanted)
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};
    use wire::rdb::save::Writer;

    use super::*;

    /// The shard began while its host's clock was an hour behind.
    const LEAD_MS: i64 = -3_600_000;

    fn items(image: &[u8], databases: u16) -> Vec<Item> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("image");
        std::fs::write(&path, image).unwrap();
        let unpacking = Unpacking::start(&path, databases, Thresholds::default(), LEAD_MS).unwrap();
        let mut items = Vec::new();
        loop {
            let item = unpacking.items.recv().unwrap();
            let is_last = matches!(item, Item::End { .. } | Item::Failed(_));
            items.push(item);
            if is_last {
                return items;
            }
        }
    }

    fn image() -> Vec<u8> {
        // What redis-server 7.2 writes for: SET s 1; RPUSH l a b; SELECT 3; SET t x PXAT 4000000000000.
        let mut image =
            b"REDIS0011\xfe\x00\x00\x01s\xc0\x01\x01\x01l\x02\x01a\x01b\xfe\x03".to_vec();
        image.push(0xfc);
        image.extend_from_slice(&4_000_000_000_000u64.to_le_bytes());
        image.extend_from_slice(b"\x00\x01t\x01x\xff");
        // Without a checksum, as with `rdbchecksum no`.
        image.extend_from_slice(&[0; 8]);
        image
    }

    #[test]
    fn an_image_becomes_the_effects_that_make_its_keys() {
        let mut store = Store::new(16, Graveyard::immediate(), Rng::new(1));
        let mut new_keys = Vec::new();
        let mut items = items(&image(), 16);
        assert!(matches!(items.first(), Some(Item::Sound { keys: 3 })), "{items:?}");
        for item in &mut items {
            let Item::Effects(batch) = item else { continue };
            while let Some(Unpacked { db, effect, new_key }) = batch.next() {
                new_keys.extend(new_key.map(|key| (db, key.to_vec())));
                store.apply(db, &effect).unwrap();
            }
        }
        assert!(matches!(items.last(), Some(Item::End { stream_db: 0 })), "{items:?}");
        let keys = [(0, b"s".to_vec()), (0, b"l".to_vec()), (3, b"t".to_vec())];
        assert_eq!(new_keys, keys);
        let entry = store.db(3).get(b"t").unwrap();
        assert_eq!(entry.expiry(), Some(UnixMs(4_000_000_000_000 - 3_600_000)));
        assert_eq!(store.db(0).get(b"l").unwrap().value().kind(), store::Kind::List);
    }

    #[test]
    fn nothing_is_handed_over_of_a_file_that_cannot_be_used() {
        let check = |image: &[u8], databases: u16, expect: &str| match &items(image, databases)[..]
        {
            [Item::Failed(why)] => assert!(why.contains(expect), "{why}"),
            items => panic!("{items:?}"),
        };
        let image = image();
        check(&image[..image.len() - 9], 16, "cut off");
        check(&image, 2, "--set databases=4");
        check(b"no image", 16, "");
        let twice = b"REDIS0011\x02\x01s\x02\x01a\x01a\xff\0\0\0\0\0\0\0\0";
        check(twice, 16, "twice");
        assert!(matches!(items(&Writer::new(false).finish(), 16).last(), Some(Item::End { .. })));
    }
}
