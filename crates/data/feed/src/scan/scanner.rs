//! Turns consecutive records into entries, and leaves out the writes of transactions that have aborted.
//!
//! ```text
//!   tentative, tentative, Wrote(7) | write | ... | Ended(7)           committed: the entries stay
//!   tentative, tentative, Wrote(7) | write | ... | undo, Ended(7)     aborted: the entries go
//!   tentative, tentative, Wrote(7) | write | ...                      open: the answer ends before the first record
//! ```
//!
//! The outcome always lies ahead, so a scan may begin at any record.

use std::ops::{ControlFlow, Range};

use base::{ShardId, Times};
use transactions::message::{Id, decode};
use wire::effect::Effect;
use wire::record::{Flags, HEADER_BYTES, Purpose, Record};

use crate::entry::Translator;
use crate::message::{Ask, Entries, Gap, Part, Place, Span};

/// An answer covers about this much log at most, so that a reader of rare keys sees progress (bytes).
const LOG_BYTES_MAX: usize = 8 << 20;
/// The bound of [`Ask::bytes_max`].
const ENTRY_BYTES_MAX: u32 = 4 << 20;
/// An answer that has more than this will probably become full (bytes).
const FEW_BYTES: usize = 16 << 10;

/// A place between two records, and the number of entries before that place.
#[derive(Clone, Copy, Debug)]
struct Cut {
    place: Place,
    entries: usize,
}

#[derive(Debug)]
struct OpenStep {
    id: Id,
    before: Place,
    entries: Range<usize>,
}

#[derive(Debug)]
pub(super) struct Scanner<'a> {
    ask: &'a Ask,
    shard: ShardId,
    translator: Translator<'a>,
    bytes: Vec<u8>,
    /// `None`: the entry's transaction has aborted.
    spans: Vec<Option<Span>>,
    last: Place,
    log_bytes: usize,
    /// The start of the tentative entries whose step has not named its transaction yet.
    step: Option<Cut>,
    /// The steps without an outcome, in their order.
    open: Vec<OpenStep>,
    /// The current group has undone writes.
    has_undone: bool,
    /// Later records give no entries. They are read only for the outcomes of the open steps.
    end: Option<Cut>,
    gap: Option<Gap>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(ask: &'a Ask, (shard, times): (ShardId, Times), last: Place) -> Scanner<'a> {
        Scanner {
            ask,
            shard,
            translator: Translator { patterns: &ask.patterns, times },
            bytes: Vec::new(),
            spans: Vec::new(),
            last,
            log_bytes: 0,
            step: None,
            open: Vec::new(),
            has_undone: false,
            end: (ask.bytes_max == 0).then_some(Cut { place: last, entries: 0 }),
            gap: None,
        }
    }

    fn bytes_max(&self) -> usize {
        self.ask.bytes_max.min(ENTRY_BYTES_MAX) as usize
    }

    fn here(&self) -> Cut {
        Cut { place: self.last, entries: self.spans.len() }
    }

    pub(super) fn push(&mut self, record: &Record<'_>) -> ControlFlow<()> {
        let label = record.head.dated_label();
        match label.purpose {
            Purpose::INTERNAL => self.note_outcome(record.payload),
            Purpose::UNDO => self.has_undone = true,
            _ if self.end.is_some() || label.stamp.0 <= self.ask.after => {}
            Purpose::WRITE | Purpose::TENTATIVE => self.add_entry(record),
            purpose => self.check_history(purpose),
        }
        if !record.head.flags.contains(Flags::MORE) {
            (self.step, self.has_undone) = (None, false);
        }
        self.last = Place { op: record.head.opid.get(), stamp: label.stamp.0 };
        self.log_bytes += HEADER_BYTES + record.payload.len();
        if self.bytes.len() >= self.bytes_max() || self.log_bytes >= LOG_BYTES_MAX {
            self.end = self.end.or(Some(self.here()));
        }
        let is_done = self.end.is_some() && self.step.is_none() && self.open.is_empty();
        if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn add_entry(&mut self, record: &Record<'_>) {
        let (before, label) = (self.here(), record.head.label);
        if self.bytes.len() >= FEW_BYTES {
            // Growing step by step would copy the entries several times.
            self.bytes.reserve((self.bytes_max() + FEW_BYTES).saturating_sub(self.bytes.len()));
        }
        if let Some(span) = self.translator.put(record, label.stamp.0, &mut self.bytes) {
            self.spans.push(Some(span));
            if label.purpose == Purpose::TENTATIVE {
                self.step.get_or_insert(before);
            }
        }
    }

    fn check_history(&mut self, purpose: Purpose) {
        let shard = self.shard;
        let why = match purpose.is_handover() {
            true if self.ask.shards.iter().any(|it| Purpose::handover(*it) == purpose) => return,
            true => format!("{shard} has got keys from a shard that is gone with its log"),
            false => format!(
                "the log of {shard} has an op that no entry describes: a write by an older version, or a flush or swap of several shards before the feed was created"
            ),
        };
        (self.gap, self.end) = (Some(Gap(why)), Some(self.here()));
    }

    fn note_outcome(&mut self, payload: &[u8]) {
        if self.step.is_none() && self.open.is_empty() {
            return;
        }
        let Ok(Effect::Transaction { bytes }) = Effect::decode(payload) else { return };
        let (id, is_aborted) = match decode(bytes) {
            Some(transactions::Record::Wrote { header, .. }) => {
                let (id, end) = (header.id, self.spans.len());
                let step = self.step.take();
                self.open.extend(step.map(|it| OpenStep {
                    id,
                    before: it.place,
                    entries: it.entries..end,
                }));
                self.has_undone = false;
                return;
            }
            Some(transactions::Record::Ended(id)) => (id, self.has_undone),
            // In a global instance, a commit undoes the writes, and makes them again as final writes.
            Some(transactions::Record::Committed { header, .. }) => (header.id, self.has_undone),
            _ => return,
        };
        self.has_undone = false;
        for step in self.open.extract_if(.., |step| step.id == id).filter(|_| is_aborted) {
            self.spans[step.entries].fill(None);
        }
    }

    pub(super) fn finish(mut self, part: Part) -> Part {
        let open = self.open.first().map(|it| Cut { place: it.before, entries: it.entries.start });
        let undecided = open.or(self.step);
        let Cut { place, entries } = undecided.or(self.end).unwrap_or(self.here());
        self.spans.truncate(entries);
        let gap = self.gap.filter(|_| undecided.is_none());
        let has_more = self.end.is_some() && undecided.is_none() && gap.is_none();
        let spans = Vec::from_iter(self.spans.into_iter().flatten());
        self.bytes.truncate(spans.last().map_or(0, |span| span.end));
        if self.bytes.len() < self.bytes.capacity() / 2 {
            self.bytes.shrink_to_fit();
        }
        let entries = Entries { spans, bytes: self.bytes };
        Part { reached: Some(place), has_more, gap, entries, ..part }
    }
}

#[cfg(test)]
mod tests;
