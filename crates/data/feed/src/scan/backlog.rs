//! Records from the archive, for readers whose position the log no longer has.
//!
//! ```text
//!   scan finds no record --> backlog is starved --report--> config servers --task--> worker of a host with the archive
//!                            backlog <----------------------- POLLUX ARCHIVE, one chunk at a time ------'
//! ```
//!
//! Invariants
//! - A backlog has consecutive records of the shard's own history. The first record is one that its reader has passed.
//! - A backlog holds a few megabytes. It holds more only to reach the outcome of a transaction.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{Epoch, ShardId, Tick, Times};
use binlog::History;
use protocol::feeds::ArchiveWant;
use wire::record::{self, Record};

use super::Failure;
use super::scanner::Scanner;
use crate::entry::Buffer;
use crate::message::{Ask, Part, Place, Start};

const BACKLOGS_MAX: usize = 8;
/// The worker waits while a backlog has this much (bytes).
const AHEAD_BYTES: usize = 8 << 20;
/// A transaction whose outcome lies further ahead gives a gap (bytes).
const BYTES_MAX: usize = 256 << 20;
/// A backlog that no reader uses is dropped after this time, ms.
const UNUSED_MS: u64 = 30_000;
/// The same for a backlog that no archive can continue. A later reader asks the archives again.
const MISSING_MS: u64 = 5_000;

#[derive(Clone, Debug)]
struct Chunk {
    records: Arc<Buffer>,
    last: Place,
}

#[derive(Debug)]
struct Backlog {
    id: u64,
    shard: ShardId,
    /// The backlog serves readers from this stamp on.
    from: u64,
    /// The record before the first chunk.
    start: Option<Place>,
    chunks: VecDeque<Chunk>,
    /// The reader cannot go on without further records.
    is_starved: bool,
    /// No archive has further records.
    is_missing: bool,
    used_at: Tick,
}

impl Backlog {
    fn last(&self) -> Option<Place> {
        self.chunks.back().map(|chunk| chunk.last).or(self.start)
    }

    /// The backlog lacks the records after this stamp.
    fn after(&self) -> u64 {
        self.last().map_or(self.from, |last| last.stamp.max(self.from))
    }

    fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.records.bytes.len()).sum()
    }

    /// Drops the chunks that a reader at this stamp has passed.
    fn pass(&mut self, stamp: u64) {
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.last.stamp <= stamp) {
            self.start = Some(chunk.last);
        }
        self.from = stamp;
    }

    /// Adds the records that follow. Returns whether all records are sound, and belong to the history.
    fn add(&mut self, mut bytes: &[u8], history: Option<&History>) -> bool {
        let mut records = Vec::new();
        let mut last = self.last();
        while let Ok((record, length)) = Record::decode(bytes) {
            let place = place_of(&record);
            // Zero: the master has forgotten that epoch.
            let epoch = history.map_or(Epoch(0), |it| it.epoch_of(place.op));
            let before = last.or((place.op == 1).then(Place::default));
            match before {
                _ if ![record.head.epoch, Epoch(0)].contains(&epoch) => break,
                None if place.stamp <= self.from => (self.start, last) = (Some(place), Some(place)),
                Some(before) if place.op <= before.op => {}
                Some(before) if place.op == before.op + 1 => {
                    self.start = self.start.or(Some(before));
                    records.extend_from_slice(&bytes[..length]);
                    last = Some(place);
                }
                _ => break,
            }
            bytes = &bytes[length..];
        }
        if let Some(last) = last.filter(|_| !records.is_empty()) {
            self.chunks.push_back(Chunk { records: Buffer::new(records, 0), last });
            self.is_starved = false;
        }
        bytes.is_empty()
    }
}

fn place_of(record: &Record<'_>) -> Place {
    Place { op: record.head.opid.get(), stamp: record.head.dated_label().stamp.0 }
}

/// What a worker should do after a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pushed {
    More,
    Wait,
    /// No reader needs the records any more.
    Over,
    /// The records are damaged, or belong to a history that a failover has ended.
    Foreign,
}

#[derive(Debug, Default)]
struct Shared {
    all: Vec<Backlog>,
    /// The time of the last [`Backlogs::tend`].
    now: Tick,
    last_id: u64,
}

/// The backlogs of one node. The executor fills them, and scans read them. Nobody holds the lock during a scan.
#[derive(Clone, Debug, Default)]
pub struct Backlogs(Arc<Mutex<Shared>>);

impl Backlogs {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the unused backlogs.
    pub fn tend(&self, now: Tick) {
        let mut shared = self.lock();
        shared.now = now;
        shared.all.retain(|it| {
            now.ms_since(it.used_at) < if it.is_missing { MISSING_MS } else { UNUSED_MS }
        });
    }

    pub fn clear(&self) {
        self.lock().all.clear();
    }

    /// The backlogs that wait for a worker.
    pub fn wants(&self) -> Vec<ArchiveWant> {
        let shared = self.lock();
        let starved = shared.all.iter().filter(|it| it.is_starved && !it.is_missing);
        starved.map(|it| ArchiveWant { id: it.id, shard: it.shard, after: it.after() }).collect()
    }

    /// Takes a chunk of a worker, which may be empty. `own`: this node's shard with its history.
    pub fn push(&self, id: u64, records: &[u8], own: (ShardId, &History)) -> Pushed {
        let mut shared = self.lock();
        let Some(backlog) = shared.all.iter_mut().find(|it| it.id == id && !it.is_missing) else {
            return Pushed::Over;
        };
        if !backlog.add(records, (backlog.shard == own.0).then_some(own.1)) {
            return Pushed::Foreign;
        }
        backlog.is_missing = backlog.bytes() > BYTES_MAX;
        if backlog.is_starved || backlog.bytes() < AHEAD_BYTES {
            Pushed::More
        } else {
            Pushed::Wait
        }
    }

    /// No archive has the records that were wanted.
    pub fn miss(&self, id: u64, after: u64) {
        for backlog in self.lock().all.iter_mut().filter(|it| (it.id, it.after()) == (id, after)) {
            backlog.is_missing = backlog.is_starved;
        }
    }

    /// The backlog for a reader, which is new if no other has the reader's position: its ID, its start and its chunks.
    fn open(&self, shard: ShardId, after: u64) -> Option<(u64, Option<Place>, VecDeque<Chunk>)> {
        let Shared { all, now, last_id } = &mut *self.lock();
        let fits = |it: &Backlog| it.shard == shard && (it.from..=it.after()).contains(&after);
        if !all.iter().any(fits) && all.len() < BACKLOGS_MAX {
            // The time keeps the IDs of two processes apart.
            *last_id = now.0.max(*last_id + 1);
            let (id, from, start, chunks) = (*last_id, after, None, VecDeque::new());
            let (is_starved, is_missing, used_at) = (true, false, *now);
            all.push(Backlog { id, shard, from, start, chunks, is_starved, is_missing, used_at });
        }
        let backlog = all.iter_mut().filter(|it| fits(it)).max_by_key(|it| it.from)?;
        backlog.pass(after);
        if !backlog.is_missing {
            backlog.used_at = *now;
        }
        Some((backlog.id, backlog.start, backlog.chunks.clone()))
    }

    /// Scans the records after the asker's position, up to the op `held`.
    ///
    /// `finish` gets the end of the backlog if the scanner wants more. It returns the answer, and whether the backlog is done.
    pub(super) fn scan<'a>(
        &self,
        (shard, times): (ShardId, Times),
        ask: &'a Ask,
        held: u64,
        finish: impl FnOnce(Scanner<'a>, Option<Place>) -> Result<(Part, bool), Failure>,
    ) -> Result<Part, Failure> {
        let (id, start, chunks) = self.open(shard, ask.after).ok_or(Failure::NotYet)?;
        let Some(start) = start else { return Err(self.starve(id, None)) };
        let mut records =
            chunks.iter().flat_map(|chunk| record::checked(&chunk.records.bytes)).peekable();
        let passed = std::iter::from_fn(|| records.next_if(|it| place_of(it).stamp <= ask.after));
        let start = passed.last().map_or(start, |record| place_of(&record));
        let is_same = match ask.start {
            Start::Search { is_record } => !is_record || start.stamp == ask.after,
            Start::After(place) => place.op != start.op || place == start,
        };
        if !is_same {
            return Err(Failure::diverged(shard));
        }
        let (mut scanner, last) = (Scanner::new(ask, (shard, times), start), chunks.back());
        let has_enough =
            records.any(|it| it.head.opid.get() > held || scanner.push(&it).is_break());
        let end = (!has_enough).then(|| last.map_or(start, |chunk| chunk.last));
        let (part, is_done) = finish(scanner, end)?;
        match end {
            _ if is_done => self.lock().all.retain(|it| it.id != id),
            Some(end) if part.reached == Some(start) && part.gap.is_none() && ask.bytes_max > 0 => {
                return Err(self.starve(id, Some(end)));
            }
            _ => {}
        }
        Ok(part)
    }

    /// A scan up to `end` has made no progress.
    fn starve(&self, id: u64, end: Option<Place>) -> Failure {
        let mut shared = self.lock();
        match shared.all.iter_mut().find(|it| it.id == id && it.last() == end) {
            Some(backlog) if backlog.is_missing => return Failure::Trimmed,
            Some(backlog) => backlog.is_starved = true,
            None => {}
        }
        Failure::NotYet
    }
}

#[cfg(test)]
mod tests;
