//! The file `records.redb`: events and audit entries by number, and by time.
//!
//! ```text
//!   "events", "audit"                    (number, unix ms) -> JSON
//!   "times of events", "times of audit"  (unix ms, number) -> ()
//!   "about"                              of each kind: the bytes of its texts, and the highest number that was removed
//! ```
//!
//! Numbers grow, also when the config servers are restored from a backup: then many are left out. A few can come twice, when the state was put
//! back to an older copy and nobody has noticed it yet. The time in the key keeps both records.

use std::collections::VecDeque;
use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use api::{AuditEntry, Event};
use base::UnixMs;
use planner::state::State;
use redb::{
    Database, Durability, Error, ReadableDatabase as _, ReadableTable as _, Table, TableDefinition,
    WriteTransaction,
};
use serde::{Deserialize, Serialize};

/// How long records are kept, unless they take too much room, ms.
pub(super) const AGE_MS_MAX: u64 = 90 * 86_400_000;
/// A record must be this old before `trim` trusts its time, ms.
const SETTLED_MS: u64 = 86_400_000;
/// Bytes of the texts of one kind: some 100,000 records.
pub(super) const BYTES_MAX: u64 = 64 << 20;
/// Memory for pages of the file.
const CACHE_BYTES: usize = 4 << 20;
/// One look at the file gives no more.
const PAGE_COUNT_MAX: usize = 500;
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Number and time (unix ms) of a record.
type Key = (u64, u64);

const ABOUT: TableDefinition<'_, &str, u64> = TableDefinition::new("about");

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Events,
    Audit,
}

impl Kind {
    pub(super) const ALL: [Kind; 2] = [Kind::Events, Kind::Audit];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Events => "events",
            Kind::Audit => "audit",
        }
    }

    fn records(self) -> TableDefinition<'static, Key, &'static [u8]> {
        TableDefinition::new(self.name())
    }

    fn times(self) -> TableDefinition<'static, Key, ()> {
        TableDefinition::new(match self {
            Kind::Events => "times of events",
            Kind::Audit => "times of audit",
        })
    }

    /// Keys in [`ABOUT`].
    fn bytes(self) -> &'static str {
        match self {
            Kind::Events => "bytes of events",
            Kind::Audit => "bytes of audit",
        }
    }

    fn removed(self) -> &'static str {
        match self {
            Kind::Events => "removed events",
            Kind::Audit => "removed audit",
        }
    }
}

/// An event or an audit entry as text, so that a server passes on what only a newer version can read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) number: u64,
    pub(crate) at_ms: u64,
    /// JSON.
    pub(crate) text: String,
}

impl Record {
    fn of(number: u64, at: UnixMs, value: &impl Serialize) -> Record {
        let text = serde_json::to_string(value).expect("plain data always has a JSON form");
        Record { number, at_ms: at.0, text }
    }
}

/// Which records are wanted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) kind: Kind,
    pub(crate) newest_first: bool,
    /// Those with a higher number.
    pub(crate) after: u64,
    /// Those with a lower number.
    pub(crate) before: u64,
    /// The first and the last time.
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

/// What is still to be read of what is wanted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    kind: Kind,
    newest_first: bool,
    first: Bound<Key>,
    last: Bound<Key>,
    from_ms: u64,
    to_ms: u64,
}

impl Span {
    /// The numbers from `first` up to `last`, the oldest first. `first_ms`: of records with that number those of this time and later.
    pub(super) fn numbers(kind: Kind, (first, first_ms): Key, last: u64) -> Span {
        Span {
            kind,
            newest_first: false,
            first: Bound::Included((first, first_ms)),
            last: Bound::Included((last, u64::MAX)),
            from_ms: 0,
            to_ms: u64::MAX,
        }
    }
}

/// What of the state is in the file.
#[derive(Debug, Default)]
struct Copied {
    /// Revision, and audit entries, of which it knows none.
    version: (u64, u64),
    events: VecDeque<Event>,
    audit: VecDeque<AuditEntry>,
}

#[derive(Debug)]
pub(super) struct File {
    db: Database,
    copied: Mutex<Copied>,
    /// There are changes that a crash of the machine would undo.
    is_dirty: AtomicBool,
    /// Numbers may be missing that nobody has looked for yet.
    may_lack: AtomicBool,
}

impl File {
    /// Opens the file, or makes one. One that is damaged is set aside.
    pub(super) fn open(path: &Path) -> io::Result<File> {
        let error = match File::open_sound(path) {
            Ok(file) => return Ok(file),
            Err(error) if is_damage(&error) => error,
            Err(error) => return Err(io::Error::other(error)),
        };
        let aside = path.with_extension("damaged");
        fs::rename(path, &aside)?;
        tracing::warn!(
            %error, aside = %aside.display(),
            "the events and audit entries of this config server are damaged; it gets them from the others again"
        );
        File::open_sound(path).map_err(io::Error::other)
    }

    /// Reads the whole file once, so that damage is found now.
    fn open_sound(path: &Path) -> Result<File, Error> {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        let db = builder.create(path)?;
        let transaction = db.begin_write()?;
        transaction.open_table(ABOUT)?;
        for kind in Kind::ALL {
            transaction.open_table(kind.records())?;
            transaction.open_table(kind.times())?;
        }
        transaction.commit()?;
        let (copied, is_dirty) = (Mutex::default(), AtomicBool::new(false));
        Ok(File { db, copied, is_dirty, may_lack: AtomicBool::new(true) })
    }

    /// Copies what is new in the state, and what has changed: an event is completed when its master serves.
    pub(super) fn take_in(&self, state: Arc<State>, now: UnixMs) -> Result<(), Error> {
        let mut copied = self.copied.lock().unwrap_or_else(PoisonError::into_inner);
        let version = (state.revision, state.audit.made);
        if version <= copied.version {
            return Ok(());
        }
        let follows = |first: Option<u64>, before: Option<u64>| {
            first.is_none_or(|first| first <= before.unwrap_or(0) + 1)
        };
        let (events, audit) = (&state.events, &state.audit.entries);
        if !follows(events.front().map(|it| it.id), copied.events.back().map(|it| it.id))
            || !follows(audit.front().map(|it| it.number), copied.audit.back().map(|it| it.number))
        {
            self.may_lack.store(true, Ordering::Relaxed);
        }
        let event = |event: &Event| Record::of(event.id, event.at_ms, event);
        let entry = |entry: &AuditEntry| Record::of(entry.number, entry.at_ms, entry);
        let new_events: Vec<Record> = news(&copied.events, events).map(event).collect();
        let new_audit: Vec<Record> = news(&copied.audit, audit).map(entry).collect();
        let now_copied = Copied { version, events: events.clone(), audit: audit.clone() };
        // While somebody holds the state, the next change has to copy all of it.
        drop(state);
        self.write(Kind::Events, &new_events, true, now)?;
        self.write(Kind::Audit, &new_audit, true, now)?;
        *copied = now_copied;
        Ok(())
    }

    /// Adds records; those that are there already are replaced or left. Nothing waits for the disk: see [`File::sync`].
    pub(super) fn write(
        &self,
        kind: Kind,
        records: &[Record],
        replaces: bool,
        now: UnixMs,
    ) -> Result<(), Error> {
        if records.is_empty() {
            return Ok(());
        }
        let mut transaction = self.db.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let mut tables = Tables::open(&transaction, kind)?;
        for record in records {
            tables.put(record, replaces)?;
        }
        tables.trim(now)?;
        tables.close(&transaction, kind)?;
        transaction.commit()?;
        self.is_dirty.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Makes what was written survive a crash of the machine.
    pub(super) fn sync(&self) -> Result<(), Error> {
        if self.is_dirty.swap(false, Ordering::Relaxed) {
            self.db.begin_write()?.commit()?;
        }
        Ok(())
    }

    /// Where to read what is wanted.
    pub(super) fn span(&self, wanted: &Wanted) -> Result<Span, Error> {
        let Wanted { kind, newest_first, after, before, from_ms, to_ms } = *wanted;
        let (mut first, mut last) = (after.saturating_add(1), before.saturating_sub(1));
        if from_ms > 0 || to_ms < u64::MAX {
            let transaction = self.db.begin_read()?;
            let times = transaction.open_table(kind.times())?;
            let (mut least, mut most) = (u64::MAX, 0);
            for item in times.range((from_ms, 0)..=(to_ms, u64::MAX))? {
                let (key, _) = item?;
                let (_, number) = key.value();
                (least, most) = (least.min(number), most.max(number));
            }
            (first, last) = (first.max(least), last.min(most));
        }
        let (first, last) = (Bound::Included((first, 0)), Bound::Included((last, u64::MAX)));
        Ok(Span { kind, newest_first, first, last, from_ms, to_ms })
    }

    /// The next records of the span, which gets smaller by them. None: that was all.
    pub(super) fn page(&self, span: &mut Span) -> Result<Vec<Record>, Error> {
        let transaction = self.db.begin_read()?;
        let records = transaction.open_table(span.kind.records())?;
        let mut range = records.range((span.first, span.last))?;
        let (mut page, mut bytes) = (Vec::new(), 0);
        while page.len() < PAGE_COUNT_MAX && bytes < PAGE_BYTES_MAX {
            let next = if span.newest_first { range.next_back() } else { range.next() };
            let Some(item) = next else { break };
            let (key, text) = item?;
            let (number, at_ms) = key.value();
            match span.newest_first {
                true => span.last = Bound::Excluded((number, at_ms)),
                false => span.first = Bound::Excluded((number, at_ms)),
            }
            if (span.from_ms..=span.to_ms).contains(&at_ms) {
                let text = String::from_utf8_lossy(text.value()).into_owned();
                bytes += text.len();
                page.push(Record { number, at_ms, text });
            }
        }
        Ok(page)
    }

    /// Whether numbers may be missing that were not missing at the last call.
    pub(super) fn may_lack_more(&self) -> bool {
        self.may_lack.swap(false, Ordering::Relaxed)
    }

    /// The same, without counting as a call.
    pub(super) fn has_unseen_gaps(&self) -> bool {
        self.may_lack.load(Ordering::Relaxed)
    }

    /// Numbers from `first` up to `last` that are missing, though they were not removed: the first and the last of each gap.
    pub(super) fn gaps(&self, kind: Kind, first: u64, last: u64) -> Result<Vec<(u64, u64)>, Error> {
        let transaction = self.db.begin_read()?;
        let about = transaction.open_table(ABOUT)?;
        let removed = about.get(kind.removed())?.map_or(0, |number| number.value());
        let records = transaction.open_table(kind.records())?;
        let (mut gaps, mut next) = (Vec::new(), first.max(removed + 1));
        for item in records.range((next, 0)..=(last, u64::MAX))? {
            let (key, _) = item?;
            let (number, _) = key.value();
            if number > next {
                gaps.push((next, number - 1));
            }
            next = number + 1;
        }
        if next <= last {
            gaps.push((next, last));
        }
        Ok(gaps)
    }
}

/// What stands in `now`, and not in `before`.
fn news<'a, T: PartialEq>(
    before: &'a VecDeque<T>,
    now: &'a VecDeque<T>,
) -> impl Iterator<Item = &'a T> {
    now.iter().filter(move |item| !before.contains(item))
}

/// Whether it is no use to try again with the same file.
fn is_damage(error: &Error) -> bool {
    match error {
        Error::Corrupted(_) | Error::UpgradeRequired(_) | Error::TableTypeMismatch { .. } => true,
        Error::Io(error) => {
            matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
        }
        _ => false,
    }
}

/// The tables of one kind, in a transaction that changes them.
struct Tables<'t> {
    records: Table<'t, Key, &'static [u8]>,
    times: Table<'t, Key, ()>,
    bytes: u64,
    removed: u64,
}

impl<'t> Tables<'t> {
    fn open(transaction: &'t WriteTransaction, kind: Kind) -> Result<Tables<'t>, Error> {
        let about = transaction.open_table(ABOUT)?;
        let bytes = about.get(kind.bytes())?.map_or(0, |bytes| bytes.value());
        let removed = about.get(kind.removed())?.map_or(0, |number| number.value());
        let records = transaction.open_table(kind.records())?;
        let times = transaction.open_table(kind.times())?;
        Ok(Tables { records, times, bytes, removed })
    }

    fn put(&mut self, record: &Record, replaces: bool) -> Result<(), Error> {
        let (key, text) = ((record.number, record.at_ms), record.text.as_bytes());
        let before = self.records.get(key)?.map(|old| (old.value() == text, length(old.value())));
        match before {
            Some((is_same, _)) if is_same || !replaces => return Ok(()),
            Some((_, old)) => self.bytes = self.bytes.saturating_sub(old),
            None => {
                self.times.insert((record.at_ms, record.number), ())?;
            }
        }
        self.records.insert(key, text)?;
        self.bytes += length(text);
        Ok(())
    }

    /// Removes the oldest records that are too old, or too many. Their age is that at the time of the newest record that is a day old.
    /// So a clock that is wrong for less than a day removes nothing, here or elsewhere.
    fn trim(&mut self, now: UnixMs) -> Result<(), Error> {
        let mut settled = self.times.range(..=(now.0.saturating_sub(SETTLED_MS), u64::MAX))?;
        let newest = settled.next_back().transpose()?.map_or(0, |(key, _)| key.value().0);
        drop(settled);
        let since = newest.saturating_sub(AGE_MS_MAX);
        while let Some((at_ms, number)) = self.oldest()? {
            if at_ms >= since && self.bytes <= BYTES_MAX {
                break;
            }
            self.times.remove((at_ms, number))?;
            if let Some(old) = self.records.remove((number, at_ms))? {
                self.bytes = self.bytes.saturating_sub(length(old.value()));
            }
            self.removed = self.removed.max(number);
        }
        Ok(())
    }

    /// Time and number of the oldest record.
    fn oldest(&self) -> Result<Option<(u64, u64)>, Error> {
        Ok(self.times.first()?.map(|(key, _)| key.value()))
    }

    fn close(self, transaction: &WriteTransaction, kind: Kind) -> Result<(), Error> {
        let mut about = transaction.open_table(ABOUT)?;
        about.insert(kind.bytes(), self.bytes)?;
        about.insert(kind.removed(), self.removed)?;
        Ok(())
    }
}

pub(super) fn length(text: &[u8]) -> u64 {
    u64::try_from(text.len()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
