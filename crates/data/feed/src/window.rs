//! The next entries after one position: asks all shards, and merges their answers.
//!
//! ```text
//!   shard 0   a1 . . a2 . . . . a3 . |          complete up to its newest held record
//!   shard 1   . b1 . . . b2 . |                 complete up to here, so a3 must wait
//!   ready     a1 b1 a2 b2     ^ the watermark
//! ```
//!
//! A window may begin with a [snapshot](crate::snapshot). The changes of each shard then begin after that shard's image.
//!
//! Invariant: the watermark advances only while the shards' latest answers cover all slots.

use std::collections::{BTreeMap, VecDeque};

use base::{ShardId, Slot, Tick, UnixMs};
use protocol::feeds::Feed;
use wire::record::Stamp;
use wire::stream::StreamId;

use crate::entry::Entry;
use crate::id;
use crate::message::{Answer, Ask, Gap, Part, Question, Start};
use crate::snapshot::{CatchUp, Snapshot};

/// The size of one answer (bytes).
const PART_BYTES: u32 = 256 << 10;
/// The window stops reading ahead when its ready entries reach this size (bytes).
const READY_BYTES_MAX: usize = 1 << 20;
/// Between two questions to a shard, ms: after progress, without progress, and while no client reads.
const BUSY_MS: u64 = 10;
const QUIET_MS: u64 = 20;
const UNUSED_MS: u64 = 1_000;

/// The shards whose logs a feed reads.
#[derive(Clone, Debug, Default)]
pub struct Shards {
    pub serving: Vec<ShardId>,
    /// The shards that have given all their slots away, each with the stamp of its last change, if that stamp is known.
    pub former: Vec<(ShardId, Option<Stamp>)>,
}

impl Shards {
    pub(crate) fn all(&self) -> impl Iterator<Item = (ShardId, Option<Stamp>)> {
        self.serving.iter().map(|shard| (*shard, None)).chain(self.former.iter().copied())
    }
}

/// Why a window asks the shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Demand {
    /// No client reads. One entry is enough to know the lag.
    Lag,
    /// A client reads. `since`: a client waits for all changes that were acknowledged before this moment.
    Reading { since: Tick },
}

#[derive(Debug)]
struct Source {
    start: Start,
    /// The window has all changes of the shard up to this stamp.
    through: Stamp,
    /// The last change of a former shard.
    end: Option<Stamp>,
    /// The latest answer, without its entries, and when that answer was asked for.
    answer: Part,
    answer_of: Tick,
    has_advanced: bool,
    asked_at: Option<Tick>,
    queue: VecDeque<Entry>,
    queue_bytes: usize,
}

impl Source {
    fn is_finished(&self) -> bool {
        self.end.is_some_and(|end| self.through >= end)
    }
}

#[derive(Debug)]
pub struct Window {
    /// The position at which the window began.
    first: StreamId,
    /// Set while the window reads the images of a snapshot.
    snapshot: Option<Snapshot>,
    /// Set after the images, until the snapshot ends.
    catch_up: Option<CatchUp>,
    /// The newest last change of a former shard.
    former_end: Stamp,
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
    pub(crate) fn new(first: StreamId, feed: &Feed) -> Window {
        let snapshot = Snapshot::at(first).filter(|_| feed.has_snapshot);
        let is_early = first.ms < feed.since.0 && !(snapshot.is_some() && first == StreamId::MIN);
        let why = || Gap(format!("the feed begins later, at {}-0", feed.since.0));
        Window {
            first,
            snapshot: snapshot.filter(|_| !is_early),
            catch_up: None,
            former_end: Stamp(0),
            sources: BTreeMap::new(),
            watermark: Stamp(0),
            ready: VecDeque::new(),
            ready_bytes: 0,
            complete_at: Tick(0),
            goal: None,
            is_covered: false,
            lost: is_early.then(why),
        }
    }

    /// Follows the routes. A shard that is new here has no change before the watermark.
    pub(crate) fn set_shards(&mut self, shards: &Shards) {
        if self.snapshot.is_some() {
            return;
        }
        let named = id::shard_of(self.first).filter(|_| self.sources.is_empty());
        let is_unknown = |shard: &&ShardId| shards.all().all(|(known, _)| known != **shard);
        if let Some(shard) = self.sources.keys().chain(&named).find(is_unknown) {
            let why = format!(
                "the instance has no {shard} any more: it was restored, or has lost that shard"
            );
            self.lost = Some(Gap(why));
            return;
        }
        for (shard, end) in shards.all() {
            self.former_end = self.former_end.max(end.unwrap_or_default());
            if let Some(source) = self.sources.get_mut(&shard) {
                source.end = end;
                continue;
            }
            let image = self.catch_up.as_ref().and_then(|it| it.image_of(shard));
            let through = image.unwrap_or(id::passed_in(self.first, shard)).max(self.watermark);
            if end.is_none_or(|end| end > through) {
                let is_record = image.is_some() || id::is_record_of(self.first, shard);
                let source = Source {
                    start: Start::Search { is_record },
                    through,
                    end,
                    answer: Part::default(),
                    answer_of: Tick(0),
                    has_advanced: false,
                    asked_at: None,
                    queue: VecDeque::new(),
                    queue_bytes: 0,
                };
                self.sources.insert(shard, source);
            }
        }
        self.sources.retain(|_, source| source.end.is_none_or(|end| end > self.watermark));
    }

    /// The size limit for the next answer of a shard (bytes).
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
        let is_stopped = source.answer.gap.is_some() || self.lost.is_some() || source.is_finished();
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
        if let Some(snapshot) = &self.snapshot {
            // Images cost too much to be made for a lag.
            let is_wanted = demand != Demand::Lag && self.ready_bytes < READY_BYTES_MAX;
            return snapshot.due().filter(|_| is_wanted);
        }
        self.sources.values().filter_map(|source| self.due_of(source, demand)).min()
    }

    /// The questions that are due. Each needs a call of [`Window::receive`].
    /// A new snapshot takes `next_time` as its time, and moves it on.
    pub(crate) fn asks(
        &mut self,
        (feed, shards): (&Feed, &Shards),
        demand: Demand,
        (now, next_time): (Tick, &mut UnixMs),
    ) -> Vec<(ShardId, Question)> {
        if self.due(demand).is_none_or(|due| due > now) {
            return Vec::new();
        }
        if let Some(snapshot) = &mut self.snapshot {
            return snapshot.asks((feed, shards), now, next_time);
        }
        let is_due = |source| self.due_of(source, demand).is_some_and(|due| due <= now);
        let due = self.sources.iter().filter(|(_, source)| is_due(source));
        let asks = Vec::from_iter(due.map(|(shard, source)| {
            let ask = Question::Changes(Ask {
                patterns: feed.patterns.clone(),
                after: source.through.0,
                start: source.start,
                seal: self.changed().0,
                shards: shards.all().map(|(shard, _)| shard).collect(),
                bytes_max: self.room_of(source, demand),
            });
            (*shard, ask)
        }));
        for (shard, _) in &asks {
            self.sources.get_mut(shard).expect("listed above").asked_at = Some(now);
        }
        asks
    }

    /// `None`: the shard could not be asked.
    pub(crate) fn receive(&mut self, shard: ShardId, answer: Option<Answer>) {
        if let Some(snapshot) = &mut self.snapshot {
            let entries = snapshot.receive(shard, answer);
            self.ready_bytes += entries.iter().map(|entry| entry.fields().len()).sum::<usize>();
            self.ready.extend(entries);
            if let Some(catch_up) = snapshot.catch_up() {
                self.watermark = catch_up.begin();
                (self.snapshot, self.catch_up) = (None, Some(catch_up));
            }
            return;
        }
        let Some(source) = self.sources.get_mut(&shard) else { return };
        let Some(asked_at) = source.asked_at.take() else { return };
        (source.answer_of, source.has_advanced) = (asked_at, false);
        let Some(Answer::Changes(mut part)) = answer else {
            source.answer = Part { changed: source.answer.changed, ..Part::default() };
            self.is_covered = false;
            return;
        };
        let entries = std::mem::take(&mut part.entries);
        for entry in Entry::all(entries, |stamp| id::of_entry(Stamp(stamp), shard)) {
            source.queue_bytes += entry.fields().len();
            source.queue.push_back(entry);
        }
        if let Some(place) = part.reached {
            source.has_advanced = Stamp(place.stamp) > source.through;
            source.through = source.through.max(Stamp(place.stamp));
            source.start = Start::After(place);
        }
        source.answer = *part;
        self.merge();
    }

    /// The stamp of the newest known change. The watermark must reach this stamp.
    fn changed(&self) -> Stamp {
        let of_source = |it: &Source| Stamp(it.answer.changed).max(it.end.unwrap_or_default());
        let of_images = self.catch_up.as_ref().map(CatchUp::end);
        self.sources.values().map(of_source).chain(of_images).max().unwrap_or_default()
    }

    fn merge(&mut self) {
        let covered =
            |word| self.sources.values().fold(0, |all, it| all | it.answer.slots.word(word));
        let have_answered = self
            .sources
            .values()
            .all(|it| it.answer.reached.is_some() || it.answer.gap.is_some() || it.is_finished());
        self.is_covered =
            have_answered && (0..Slot::COUNT / 64).all(|word| covered(word) == u64::MAX);
        if !self.is_covered {
            return;
        }
        let through = self.sources.values().map(|source| source.through).min();
        self.watermark = self.watermark.max(through.unwrap_or_default());
        let (last, mut merged) = (id::after(self.watermark, ShardId(0)), Vec::new());
        for source in self.sources.values_mut() {
            let count = source.queue.partition_point(|entry| entry.id < last);
            let entries = source.queue.drain(..count);
            merged.extend(entries.inspect(|entry| source.queue_bytes -= entry.fields().len()));
        }
        if self.sources.len() > 1 {
            // The entries are one sorted run for each shard, which this sort merges.
            merged.sort_by_key(|entry| entry.id);
        }
        if let (Some(catch_up), Some(shard)) = (&mut self.catch_up, self.sources.keys().next())
            && catch_up.pass(&mut merged, self.watermark, *shard)
        {
            self.catch_up = None;
        }
        self.ready_bytes += merged.iter().map(|entry| entry.fields().len()).sum::<usize>();
        self.ready.extend(merged);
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
        self.ready.pop_front().inspect(|entry| self.ready_bytes -= entry.fields().len())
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
        (self.ready.is_empty() && is_worth && self.catch_up.is_none()).then_some(later)
    }

    /// Whether a new window at `position` would need the log of a former shard, and this window has read that log.
    pub(crate) fn has_passed_former_shard(&self, position: StreamId) -> bool {
        id::stamp_of(position) < self.former_end && self.former_end <= self.watermark
    }

    /// Whether the keys of a snapshot are still to come.
    pub(crate) fn is_in_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Why the last attempt at a snapshot has failed, during the pause before the next attempt.
    pub fn failure(&self) -> Option<&str> {
        self.snapshot.as_ref()?.failure().filter(|_| self.ready.is_empty())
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
