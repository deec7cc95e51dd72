//! The next entries after one position: asks all shards, and merges their answers.
//!
//! ```text
//!   shard 0   a1 . . a2 . . . . a3 . |          complete up to its newest held record
//!   shard 1   . b1 . . . b2 . |                 complete up to here, so a3 must wait
//!   ready     a1 b1 a2 b2     ^ the watermark
//! ```
//!
//! Invariant: the watermark advances only while the shards' latest answers cover all slots.

use std::collections::{BTreeMap, VecDeque};

use base::{ShardId, Slot, Tick, UnixMs};
use wire::record::Stamp;
use wire::stream::StreamId;

use crate::entry::Entry;
use crate::id;
use crate::message::{Ask, Gap, Part, Start};

/// The size of one answer (bytes).
const PART_BYTES: u32 = 256 << 10;
/// No shard is asked while this much is ready (bytes).
const READY_BYTES_MAX: usize = 1 << 20;
/// Between two questions to a shard, ms: after progress, without progress, and while no client reads.
const BUSY_MS: u64 = 10;
const QUIET_MS: u64 = 20;
const UNUSED_MS: u64 = 1_000;

/// How much a window is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Demand {
    /// Only the lag is wanted, so one entry is enough.
    Lag,
    /// A client reads. `since`: a client waits for all changes that were acknowledged before this moment.
    Reading { since: Tick },
}

#[derive(Debug)]
struct Source {
    start: Start,
    /// The window has all changes of the shard up to this stamp.
    through: Stamp,
    /// The latest answer, without its entries, and when that answer was asked for.
    answer: Part,
    answer_of: Tick,
    has_advanced: bool,
    asked_at: Option<Tick>,
    queue: VecDeque<Entry>,
    queue_bytes: usize,
}

#[derive(Debug)]
pub struct Window {
    /// The position at which the window began.
    first: StreamId,
    sources: BTreeMap<ShardId, Source>,
    watermark: Stamp,
    ready: VecDeque<Entry>,
    ready_bytes: usize,
    /// All changes from before this moment are ready, or were taken.
    complete_at: Tick,
    /// The next such moment, and the watermark that it needs.
    goal: Option<(Tick, Stamp)>,
    /// The latest answers cover all slots.
    is_covered: bool,
    lost: Option<Gap>,
}

impl Window {
    pub(crate) fn new(first: StreamId, since: UnixMs) -> Window {
        let why = || Gap(format!("the feed begins later, at {}-0", since.0));
        Window {
            first,
            sources: BTreeMap::new(),
            watermark: Stamp(0),
            ready: VecDeque::new(),
            ready_bytes: 0,
            complete_at: Tick(0),
            goal: None,
            is_covered: false,
            lost: (first.ms < since.0).then(why),
        }
    }

    /// Follows the routes. A shard that is new here has no change before the watermark.
    pub(crate) fn set_shards(&mut self, shards: &[ShardId]) {
        let named = id::shard_of(self.first).filter(|_| self.sources.is_empty());
        if let Some(shard) = self.sources.keys().chain(&named).find(|it| !shards.contains(it)) {
            let why = format!(
                "the instance has no {shard} any more: it was restored, or has lost that shard"
            );
            self.lost = Some(Gap(why));
            return;
        }
        for shard in shards {
            self.sources.entry(*shard).or_insert_with(|| Source {
                start: Start::Search { is_record: id::is_record_of(self.first, *shard) },
                through: id::passed_in(self.first, *shard).max(self.watermark),
                answer: Part::default(),
                answer_of: Tick(0),
                has_advanced: false,
                asked_at: None,
                queue: VecDeque::new(),
                queue_bytes: 0,
            });
        }
    }

    /// The bytes that the next answer of a shard may have.
    fn room_of(&self, source: &Source, demand: Demand) -> u32 {
        let has_room = match demand {
            Demand::Lag => return u32::from(self.ready.is_empty() && source.queue.is_empty()),
            Demand::Reading { .. } => {
                self.ready_bytes < READY_BYTES_MAX && source.queue_bytes < PART_BYTES as usize
            }
        };
        if has_room { PART_BYTES } else { 0 }
    }

    /// When the next question to a shard is due. `None`: the window waits for an answer, or for its reader.
    fn due_of(&self, source: &Source, demand: Demand) -> Option<Tick> {
        // Without room, a shard is asked only for its slots.
        let is_full = self.room_of(source, demand) == 0;
        let is_stopped = source.answer.gap.is_some() || self.lost.is_some();
        if is_full && self.is_covered || source.asked_at.is_some() || is_stopped {
            return None;
        }
        let pause_ms = match demand {
            _ if source.answer_of == Tick(0) => 0,
            Demand::Lag if is_full => UNUSED_MS,
            _ if is_full => QUIET_MS,
            Demand::Lag if source.answer.has_more => QUIET_MS,
            Demand::Lag => UNUSED_MS,
            Demand::Reading { since } if source.answer.has_more || source.answer_of < since => 0,
            Demand::Reading { .. } if source.has_advanced || source.through < self.changed() => {
                BUSY_MS
            }
            Demand::Reading { .. } => QUIET_MS,
        };
        Some(source.answer_of.plus_ms(pause_ms))
    }

    pub(crate) fn due(&self, demand: Demand) -> Option<Tick> {
        self.sources.values().filter_map(|source| self.due_of(source, demand)).min()
    }

    /// The questions that are due. Each needs a call of [`Window::receive`].
    pub(crate) fn asks(
        &mut self,
        patterns: &[String],
        demand: Demand,
        now: Tick,
    ) -> Vec<(ShardId, Ask)> {
        let is_due = |source| self.due_of(source, demand).is_some_and(|due| due <= now);
        let due = self.sources.iter().filter(|(_, source)| is_due(source));
        let asks = Vec::from_iter(due.map(|(shard, source)| {
            let ask = Ask {
                patterns: patterns.to_vec(),
                after: source.through.0,
                start: source.start,
                seal: self.changed().0,
                shards: self.sources.keys().copied().collect(),
                bytes_max: self.room_of(source, demand),
            };
            (*shard, ask)
        }));
        for (shard, _) in &asks {
            self.sources.get_mut(shard).expect("listed above").asked_at = Some(now);
        }
        asks
    }

    /// `None`: the shard could not be asked.
    pub(crate) fn receive(&mut self, shard: ShardId, part: Option<Part>) {
        let Some(source) = self.sources.get_mut(&shard) else { return };
        let Some(asked_at) = source.asked_at.take() else { return };
        (source.answer_of, source.has_advanced) = (asked_at, false);
        let Some(mut part) = part else {
            source.answer = Part { changed: source.answer.changed, ..Part::default() };
            self.is_covered = false;
            return;
        };
        let (spans, bytes) = (std::mem::take(&mut part.spans), std::mem::take(&mut part.bytes));
        for entry in Entry::all(shard, spans, bytes) {
            source.queue_bytes += entry.bytes().len();
            source.queue.push_back(entry);
        }
        if let Some(place) = part.reached {
            source.has_advanced = Stamp(place.stamp) > source.through;
            source.through = source.through.max(Stamp(place.stamp));
            source.start = Start::After(place);
        }
        source.answer = part;
        self.merge();
    }

    /// The stamp of the newest change that any shard has reported.
    pub(crate) fn changed(&self) -> Stamp {
        Stamp(self.sources.values().map(|source| source.answer.changed).max().unwrap_or(0))
    }

    fn merge(&mut self) {
        let covered =
            |word| self.sources.values().fold(0, |all, it| all | it.answer.slots.word(word));
        let have_answered =
            self.sources.values().all(|it| it.answer.reached.is_some() || it.answer.gap.is_some());
        self.is_covered =
            have_answered && (0..Slot::COUNT / 64).all(|word| covered(word) == u64::MAX);
        if !self.is_covered {
            return;
        }
        let through = self.sources.values().map(|source| source.through).min();
        self.watermark = self.watermark.max(through.unwrap_or_default());
        let (last, known) = (id::after(self.watermark, ShardId(0)), self.ready.len());
        for source in self.sources.values_mut() {
            while let Some(entry) = source.queue.pop_front_if(|entry| entry.id < last) {
                source.queue_bytes -= entry.bytes().len();
                self.ready_bytes += entry.bytes().len();
                self.ready.push_back(entry);
            }
        }
        if self.sources.len() > 1 {
            // The new entries are one sorted run for each shard, which this sort merges.
            self.ready.make_contiguous()[known..].sort_by_key(|entry| entry.id);
        }
        let asked_at = self.sources.values().map(|source| source.answer_of).min();
        let latest = (asked_at.unwrap_or_default(), self.changed());
        for (at, stamp) in self.goal.into_iter().chain([latest]) {
            if stamp > self.watermark {
                self.goal = Some((at, stamp));
                return;
            }
            (self.complete_at, self.goal) = (at, None);
        }
    }

    pub(crate) fn first_ready(&self) -> Option<&Entry> {
        self.ready.front()
    }

    pub(crate) fn take(&mut self) -> Option<Entry> {
        self.ready.pop_front().inspect(|entry| self.ready_bytes -= entry.bytes().len())
    }

    /// Whether the window has had every change that was acknowledged before this moment.
    pub fn is_complete(&self, at: Tick) -> bool {
        self.complete_at >= at
    }

    /// A later position for a reader at `position` that has taken all entries, if the logs have changes after `position`.
    pub(crate) fn progress_of(&self, position: StreamId) -> Option<StreamId> {
        let later = id::after(self.watermark, *self.sources.keys().next()?);
        let is_worth =
            self.changed() > id::stamp_of(position) && self.watermark > id::stamp_of(position);
        (self.ready.is_empty() && is_worth).then_some(later)
    }

    /// Why no entry follows. The entries before a gap are delivered first.
    pub fn gap(&self) -> Option<&Gap> {
        let least = self.sources.values().map(|source| source.through).min();
        let mut stopped = self
            .sources
            .values()
            .filter(|source| Some(source.through) == least || source.answer.reached.is_none());
        let gap =
            self.lost.as_ref().or_else(|| stopped.find_map(|source| source.answer.gap.as_ref()));
        gap.filter(|_| self.ready.is_empty())
    }
}

#[cfg(test)]
pub(crate) mod tests;
