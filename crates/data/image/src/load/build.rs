//! Decodes pieces of a file, in several threads, to entries that only have to be put into their tables.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::UnixMs;
use crossbeam_channel::{Receiver, Sender};
use store::load::Batch;
use store::{Access, Body, Thresholds};
use wire::rdb::RdbError;
use wire::rdb::load::{Entry, Event, Fact, Held, Misfit, Reader, Record, Records, Seam, Value};
use wire::shebang::LibraryHeader;

use super::LoadError;
use super::decode::{self, CollectionBuilder};
use crate::admit::{Gates, Refusal, admit};

/// Whether a key is to be loaded, by its database and name.
pub(super) type IsWanted = Arc<dyn Fn(u16, &[u8]) -> bool + Send + Sync>;

/// What the result depends on besides the file.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) thresholds: Thresholds,
    pub(super) access: Access,
    pub(super) databases: u16,
    /// `None`: all keys are.
    pub(super) is_wanted: Option<IsWanted>,
}

pub(super) struct Job {
    pub(super) work: Work,
    pub(super) answer: Sender<Built>,
    /// What is added to the times, ms.
    pub(super) lead_ms: i64,
}

/// Whole records, which begin at the seam `start`.
pub(super) enum Work {
    Piece {
        bytes: Vec<u8>,
        start: Seam,
    },
    /// The first of them is large, so they come in chunks until the channel closes; the file has `to_come` bytes more.
    Long {
        chunks: Receiver<Vec<u8>>,
        start: Seam,
        to_come: u64,
    },
}

/// What was made of a piece.
#[derive(Debug, Default)]
pub(super) struct Built {
    pub(super) notices: Vec<Notice>,
    /// Each of one database, in the order of the file.
    pub(super) batches: Vec<(u16, Batch)>,
    /// Where the piece ends in the file.
    pub(super) end: u64,
    /// The error that ended the piece.
    pub(super) error: Option<LoadError>,
}

/// What the file says besides its keys.
#[derive(Debug)]
pub(super) enum Notice {
    Aux { name: Vec<u8>, value: Vec<u8> },
    Sizes { db: u16, keys: u64 },
    Library { name: Vec<u8>, code: Vec<u8> },
    EmptyKey(Vec<u8>),
}

/// Decodes until there are no more jobs, or the loader was dropped.
pub(super) fn run(jobs: &Receiver<Job>, rules: &Rules, is_given_up: &AtomicBool) {
    for Job { work, answer, lead_ms } in jobs {
        if is_given_up.load(Ordering::Acquire) {
            return;
        }
        let (built, collection) = (Built::default(), CollectionBuilder::default());
        let mut builder = Builder { rules, lead_ms, built, collection };
        let outcome = match work {
            Work::Piece { bytes, start } => builder.piece(&bytes, start),
            Work::Long { chunks, start, to_come } => {
                let reader = Reader::resume(start);
                builder.long(&chunks, start.offset, reader, to_come, is_given_up)
            }
        };
        builder.built.error = outcome.err();
        // If the loader was dropped, this thread frees the result.
        drop(answer.send(builder.built));
    }
}

struct Builder<'r> {
    rules: &'r Rules,
    lead_ms: i64,
    built: Built,
    /// The collection that is being read.
    collection: CollectionBuilder,
}

/// What is known of a key besides its value.
struct Head<'k> {
    db: u16,
    key: &'k [u8],
    expire: Option<UnixMs>,
    frequency: Option<u8>,
    idle_seconds: Option<u64>,
    /// Where it begins in the file, or a little before.
    offset: u64,
}

impl Builder<'_> {
    fn piece(&mut self, bytes: &[u8], start: Seam) -> Result<(), LoadError> {
        self.built.end = start.offset + bytes.len() as u64;
        let mut records = Records::new(bytes, start);
        loop {
            let offset = records.offset();
            match records.next_fact()? {
                None => return Ok(()),
                Some(Fact::Record(record)) => self.record(record, offset)?,
                Some(Fact::Aux { name, value }) => self.notice(Notice::Aux { name, value }),
                Some(Fact::Sizes { db, keys, .. }) => self.notice(Notice::Sizes { db, keys }),
                Some(Fact::Function(code)) => self.library(code, offset)?,
            }
        }
    }

    fn long(
        &mut self,
        chunks: &Receiver<Vec<u8>>,
        offset: u64,
        mut reader: Reader,
        to_come: u64,
        is_given_up: &AtomicBool,
    ) -> Result<(), LoadError> {
        let misfit = |error: RdbError| LoadError::Format(Misfit { offset, error });
        self.built.end = offset;
        reader.expect(to_come);
        for chunk in chunks {
            if is_given_up.load(Ordering::Acquire) {
                break;
            }
            self.built.end += chunk.len() as u64;
            reader.feed(&chunk);
            drop(chunk);
            loop {
                match reader.next_event().map_err(misfit)? {
                    Event::NeedMore => break,
                    Event::Aux { name, value } => self.notice(Notice::Aux { name, value }),
                    Event::Sizes { db, keys, .. } => self.notice(Notice::Sizes { db, keys }),
                    Event::Function(code) => self.library(code, offset)?,
                    Event::Entry(entry) => self.entry(entry, offset)?,
                    Event::End => unreachable!("the end of the file is no record"),
                }
            }
            let Some(mut part) = reader.take_elements().map_err(misfit)? else { continue };
            if !self.is_wanted(reader.db(), reader.key()) {
                continue;
            }
            decode::to_shard(&mut part, self.lead_ms);
            if !self.collection.add(part, &self.rules.thresholds) {
                let key = String::from_utf8_lossy(reader.key()).into_owned();
                return Err(LoadError::InvalidValue { key, offset });
            }
        }
        Ok(())
    }

    fn is_wanted(&self, db: u16, key: &[u8]) -> bool {
        self.rules.is_wanted.as_ref().is_none_or(|is_wanted| is_wanted(db, key))
    }

    fn notice(&mut self, notice: Notice) {
        self.built.notices.push(notice);
    }

    fn library(&mut self, code: Vec<u8>, offset: u64) -> Result<(), LoadError> {
        let header =
            LibraryHeader::parse(&code).map_err(|why| LoadError::Library { why, offset })?;
        self.notice(Notice::Library { name: header.name, code });
        Ok(())
    }

    fn record(&mut self, record: Record<'_>, offset: u64) -> Result<(), LoadError> {
        let Record { db, key, expire, frequency, idle_seconds, value } = record;
        if !self.is_wanted(db, &key) {
            return Ok(());
        }
        let head = Head { db, key: &key, expire, frequency, idle_seconds, offset };
        match value {
            Held::Integer(number) => self.push(&head, Body::Int(number.into())),
            Held::String(Cow::Borrowed(bytes)) => self.push(&head, Body::string(bytes)),
            Held::String(Cow::Owned(mut bytes)) => self.push(&head, Body::from_vec(&mut bytes)),
            Held::Other(value) => self.value(&head, value),
        }
    }

    /// The end of a large record. Its elements may be in `collection` already.
    fn entry(&mut self, entry: Entry, offset: u64) -> Result<(), LoadError> {
        let Entry { db, key, expire, frequency, idle_seconds, mut value } = entry;
        if !self.is_wanted(db, &key) {
            return Ok(());
        }
        let head = Head { db, key: &key, expire, frequency, idle_seconds, offset };
        if self.collection.is_empty() {
            return self.value(&head, value);
        }
        decode::to_shard(&mut value, self.lead_ms);
        let mut collection = std::mem::take(&mut self.collection);
        if !collection.add(value, &self.rules.thresholds) {
            return Err(invalid(&head));
        }
        let body = collection.finish(&self.rules.thresholds).expect("it has elements");
        self.push(&head, body)
    }

    fn value(&mut self, head: &Head<'_>, mut value: Value) -> Result<(), LoadError> {
        self.check_db(head)?;
        if value.is_empty() {
            self.notice(Notice::EmptyKey(head.key.to_vec()));
            return Ok(());
        }
        decode::to_shard(&mut value, self.lead_ms);
        match admit(&mut value, &self.rules.thresholds, Gates::OPEN) {
            Ok(body) => self.push(head, body),
            Err(Refusal::Damaged) => Err(invalid(head)),
            Err(Refusal::Unfit(what)) => {
                let key = String::from_utf8_lossy(head.key).into_owned();
                Err(Misfit { offset: head.offset, error: RdbError::Key { key, what } }.into())
            }
        }
    }

    fn check_db(&self, head: &Head<'_>) -> Result<(), LoadError> {
        if head.db < self.rules.databases {
            return Ok(());
        }
        Err(LoadError::NoSuchDatabase { db: head.db, offset: head.offset })
    }

    fn push(&mut self, head: &Head<'_>, body: Body<'_>) -> Result<(), LoadError> {
        self.check_db(head)?;
        let access = &self.rules.access;
        let clock = if access.is_lfu {
            head.frequency.map(|count| access.lfu_clock(count))
        } else {
            let idle = head.idle_seconds.map(|idle| u32::try_from(idle).unwrap_or(u32::MAX));
            idle.map(|idle| access.idle_clock(idle))
        };
        let clock = clock.unwrap_or_else(|| access.fresh());
        let expire = head.expire.map(|at| UnixMs(at.0.saturating_add_signed(self.lead_ms)));
        let batches = &mut self.built.batches;
        if batches.last().is_none_or(|(db, _)| *db != head.db) {
            batches.push((head.db, Batch::new()));
        }
        let (_, batch) = batches.last_mut().expect("pushed above");
        batch.push(head.key, expire, body, clock);
        Ok(())
    }
}

fn invalid(head: &Head<'_>) -> LoadError {
    let key = String::from_utf8_lossy(head.key).into_owned();
    LoadError::InvalidValue { key, offset: head.offset }
}
