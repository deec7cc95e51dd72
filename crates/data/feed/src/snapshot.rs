//! The present keys as the beginning of a reader's entries: each shard makes an image, and the home reads one image after the other.
//!
//! ```text
//!   shard 0   . . . [image] . a1 . . . . a2 . | a3
//!   shard 1   . . . . . . . . . . . . [image] | b1
//!   reader    flushall, keys of 0, keys of 1, a1, a2, snapshot-end, a3, b1
//!                                             ^ the catch-up ends at the newest image
//! ```
//!
//! An [ID](InSnapshot) names the snapshot and a record of an image, so any home can go on from there.
//! If a shard has lost its image, a new snapshot begins, whose first entry empties the reader's copy again.
//!
//! Invariants
//! - The images have each slot exactly once.
//! - No image has keys that came from another shard after the snapshot's time. So no change after an image is in another image.

use std::collections::{BTreeMap, BTreeSet};

use base::{ShardId, Slot, SlotSet, Tick, UnixMs};
use protocol::feeds::Feed;
use wire::record::Stamp;
use wire::stream::StreamId;

use crate::entry::{Entry, SnapshotMark};
use crate::id::{self, InSnapshot};
use crate::message::{Answer, ImageAsk, ImageState, ImageStep, Question};
use crate::window::Shards;

/// Between two questions to a shard that cannot answer yet, ms.
const POLL_MS: u64 = 50;
/// Between two signs to the shards whose images have yet to be read, ms.
const KEEP_MS: u64 = 10_000;
/// The pause before the next attempt doubles from the first time up to the second, ms.
const RETRY_MS: (u64, u64) = (100, 30_000);

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// `None`: the next questions begin a new snapshot.
    taken: Option<UnixMs>,
    /// This reader has ordered the images. Otherwise it continues an earlier reader.
    is_new: bool,
    replaced: Option<UnixMs>,
    /// The next snapshot needs at least this time.
    earliest: UnixMs,
    /// In the order of the shards. Empty until all images are ready.
    images: Vec<(ShardId, Stamp)>,
    /// The index of the image to read, and the number of its next record.
    next: (usize, u64),
    /// The entries of the catch-up that an earlier reader has had.
    passed: u64,
    /// Questions are asked in rounds. These shards have yet to answer.
    awaited: BTreeSet<ShardId>,
    /// `None`: the shard could not be asked.
    answers: BTreeMap<ShardId, Option<Answer>>,
    asked_at: Tick,
    due: Tick,
    kept_at: Tick,
    attempts: u32,
    failure: Option<String>,
}

impl Snapshot {
    /// The snapshot of a reader at this position. `None`: the position lies among the changes.
    pub(crate) fn at(position: StreamId) -> Option<Snapshot> {
        if position == StreamId::MIN {
            return Some(Snapshot::default());
        }
        let InSnapshot { taken, section, number } = InSnapshot::of(position)?;
        let next = usize::from(section).checked_sub(1).map_or((0, 0), |at| (at, number + 1));
        let passed = if section == InSnapshot::LAST { number + 1 } else { 0 };
        Some(Snapshot { taken: Some(taken), next, passed, ..Snapshot::default() })
    }

    /// `None`: a round is under way.
    pub(crate) fn due(&self) -> Option<Tick> {
        self.awaited.is_empty().then_some(self.due)
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Begins the next round.
    pub(crate) fn asks(
        &mut self,
        (feed, shards): (&Feed, &Shards),
        now: Tick,
        next_time: &mut UnixMs,
    ) -> Vec<(ShardId, Question)> {
        let taken = *self.taken.get_or_insert_with(|| {
            let taken = self.earliest.max(*next_time).max(feed.since);
            (*next_time, self.is_new, self.failure) = (taken.plus_ms(1), true, None);
            taken
        });
        let steps = match self.images.get(self.next.0..).unwrap_or_default() {
            [] if self.is_new => {
                let make = ImageStep::Make { replaces: self.replaced };
                Vec::from_iter(shards.serving.iter().map(|shard| (*shard, make.clone())))
            }
            [] => shards.all().map(|(shard, _)| (shard, ImageStep::Find)).collect(),
            [(current, _), later @ ..] => {
                let later = if now.ms_since(self.kept_at) >= KEEP_MS { later } else { &[] };
                self.kept_at = if later.is_empty() { self.kept_at } else { now };
                let read = ImageStep::Read { patterns: feed.patterns.clone(), from: self.next.1 };
                later.iter().map(|it| (it.0, ImageStep::Find)).chain([(*current, read)]).collect()
            }
        };
        (self.asked_at, self.due) = (now, now.plus_ms(POLL_MS));
        self.awaited = steps.iter().map(|(shard, _)| *shard).collect();
        let ask = |step| Question::Image(ImageAsk { feed: feed.name.clone(), taken, step });
        steps.into_iter().map(|(shard, step)| (shard, ask(step))).collect()
    }

    /// Returns the next entries when a round is complete.
    pub(crate) fn receive(&mut self, shard: ShardId, answer: Option<Answer>) -> Vec<Entry> {
        if self.awaited.remove(&shard) {
            self.answers.insert(shard, answer);
        }
        let Some(taken) = self.taken.filter(|_| self.awaited.is_empty()) else { return Vec::new() };
        let answers = std::mem::take(&mut self.answers);
        match self.images.is_empty() {
            true => Vec::from_iter(self.collect_images(taken, &answers)),
            false => self.collect_keys(taken, answers),
        }
    }

    /// Returns the first entry of a new snapshot, if all its images are ready.
    fn collect_images(
        &mut self,
        taken: UnixMs,
        answers: &BTreeMap<ShardId, Option<Answer>>,
    ) -> Option<Entry> {
        let (mut images, mut slots_once, mut count) = (Vec::new(), SlotSet::default(), 0);
        for (shard, answer) in answers {
            if let Some(Answer::Image(ImageState::Ready { stamp, slots })) = answer {
                images.push((*shard, Stamp(*stamp)));
                slots_once.toggle(slots);
                count += slots.len();
            }
        }
        if (slots_once.len(), count) == (Slot::COUNT, Slot::COUNT) {
            (self.images, self.due, self.kept_at) = (images, self.asked_at, self.asked_at);
            let id = InSnapshot { taken, section: InSnapshot::FIRST, number: 0 }.id();
            return self.is_new.then(|| Entry::of_snapshot(id, SnapshotMark::Begin));
        }
        let is_open =
            |it: &Option<_>| matches!(it, None | Some(Answer::Image(ImageState::Waiting)));
        let failures = answers.values().flatten().filter(|it| self.note_failure(it)).count();
        if failures > 0 || !answers.values().any(is_open) {
            self.begin_again();
        }
        None
    }

    fn collect_keys(
        &mut self,
        taken: UnixMs,
        answers: BTreeMap<ShardId, Option<Answer>>,
    ) -> Vec<Entry> {
        let (mut keys, mut is_lost) = (Vec::new(), false);
        for answer in answers.into_values().flatten() {
            is_lost |= self.note_failure(&answer) || answer == Answer::Image(ImageState::Unknown);
            if let Answer::Keys { entries, next } = answer {
                let (at, section) = (self.next.0, self.next.0 as u16 + 1);
                keys.extend(Entry::all(entries, |number| {
                    InSnapshot { taken, section, number }.id()
                }));
                self.next = next.map_or((at + 1, 0), |number| (at, number));
                self.due = self.asked_at;
            }
        }
        if is_lost {
            self.begin_again();
        }
        keys
    }

    /// Returns whether the answer ends this snapshot.
    fn note_failure(&mut self, answer: &Answer) -> bool {
        match answer {
            Answer::Image(ImageState::Failed(why)) => self.failure = Some(why.clone()),
            Answer::Image(ImageState::Overtaken(stamp)) => {
                self.earliest = self.earliest.max(Stamp(*stamp).time());
            }
            _ => return false,
        }
        true
    }

    fn begin_again(&mut self) {
        let pause_ms = (RETRY_MS.0 << self.attempts.min(16)).min(RETRY_MS.1);
        *self = Snapshot {
            replaced: self.taken.filter(|_| self.is_new),
            earliest: self.earliest,
            due: self.asked_at.plus_ms(pause_ms),
            attempts: self.attempts + 1,
            failure: self.failure.take(),
            ..Snapshot::default()
        };
    }

    /// The next phase, when all images are read.
    pub(crate) fn catch_up(&mut self) -> Option<CatchUp> {
        let end = self.images.iter().map(|(_, stamp)| *stamp).max()?;
        let taken = self.taken.filter(|_| self.next.0 >= self.images.len())?;
        let images = std::mem::take(&mut self.images);
        Some(CatchUp { taken, images, end, count: 0, passed: self.passed })
    }
}

/// The changes up to the newest image. A plain ID cannot say where each shard begins, so these entries get IDs of the snapshot.
#[derive(Debug)]
pub(crate) struct CatchUp {
    taken: UnixMs,
    images: Vec<(ShardId, Stamp)>,
    end: Stamp,
    /// The entries so far. The merge gives the same entries in the same order at every home.
    count: u64,
    passed: u64,
}

impl CatchUp {
    /// A shard without an image has no change up to this stamp that the images lack.
    pub(crate) fn begin(&self) -> Stamp {
        id::end_of_snapshot_time(self.taken)
    }

    pub(crate) fn end(&self) -> Stamp {
        self.end
    }

    pub(crate) fn image_of(&self, shard: ShardId) -> Option<Stamp> {
        self.images.iter().find(|(it, _)| *it == shard).map(|(_, stamp)| *stamp)
    }

    /// Edits the entries up to a new watermark. Returns whether the snapshot has ended. `shard` is any shard of the instance.
    pub(crate) fn pass(
        &mut self,
        entries: &mut Vec<Entry>,
        watermark: Stamp,
        shard: ShardId,
    ) -> bool {
        let last = id::after(self.end, shard);
        let (count, known) = (entries.partition_point(|entry| entry.id < last), self.count);
        for (entry, number) in entries[..count].iter_mut().zip(known..) {
            entry.id = InSnapshot { taken: self.taken, section: InSnapshot::LAST, number }.id();
        }
        self.count += count as u64;
        if watermark >= self.end {
            entries.insert(count, Entry::of_snapshot(last, SnapshotMark::End));
        }
        entries.drain(..(self.passed.clamp(known, self.count) - known) as usize);
        watermark >= self.end
    }
}

#[cfg(test)]
mod tests;
