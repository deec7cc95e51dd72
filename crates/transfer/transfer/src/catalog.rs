//! What an archive has of a shard, and what can be restored from it. Pure: names and descriptions in, answers out.
//!
//! ```text
//!   files      epoch 3   [101 ... 140][141 .. 150]            history of epoch 4: 1:1,3:101,4:141
//!              epoch 4                [141 ......... 200]        [261 ... 300]       image at 260
//!   line       [101 ... 140] [141 ......... 200]                 [261 ... 300]
//!   spans      image ---------------------> 200     a gap     260 ------> 300
//! ```
//!
//! The *line* is the history of the shard as it went on: which epoch counts for an op, the history of the newest epoch says. What a
//! replaced master had written beyond is in no recovery, but in the backups that name it.
//!
//! Invariants
//! - Each op of the line is taken from one file, and the files follow one another without overlap.
//! - Times go back where clocks did. An op counts with the newest time up to it, so that the ops before a time are one stretch.

use std::collections::{BTreeMap, BTreeSet};

use api::Point;
use base::calendar::DateTime;
use base::{Epoch, Position, UnixMs};
use binlog::History;

use crate::manifest::{CheckNote, ImageNote, Manifest, Signature};
use crate::names::{FileName, LogName};

/// An image that counts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Image {
    pub position: Position,
    pub note: ImageNote,
}

/// Everything that a store has of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Catalog {
    /// Of who kept the archive last.
    pub signature: Option<Signature>,
    /// With their sizes in bytes.
    pub logs: BTreeMap<LogName, u64>,
    pub images: Vec<Image>,
    /// By the epoch that is the last in each.
    pub histories: BTreeMap<Epoch, History>,
    /// Where the slots of the shard have changed.
    pub slots: BTreeSet<Position>,
    pub backups: BTreeMap<String, Manifest>,
    pub checks: BTreeMap<String, CheckNote>,
    /// What killed workers have left, and nobody will complete.
    pub strays: Vec<FileName>,
}

/// A stretch of the line that one file has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Leg {
    pub file: LogName,
    /// Of the whole file.
    pub bytes: u64,
    /// First OpID of the file that counts.
    pub first: u64,
    /// Last one.
    pub last: u64,
    /// The newest time of an op up to its end.
    pub newest: UnixMs,
}

/// A range of ops. A recovery can end at any of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Span {
    pub from: Point,
    pub to: Point,
}

/// What a recovery up to an op reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    /// `None`: it begins with nothing.
    pub image: Option<Image>,
    /// Without a hole, up to the end.
    pub legs: Vec<Leg>,
    pub end: Position,
}

impl Route {
    /// About how many bytes are read.
    pub(crate) fn bytes(&self) -> u64 {
        let image = self.image.as_ref().map_or(0, |image| image.note.sum.bytes);
        image + self.legs.iter().map(|leg| leg.bytes).sum::<u64>()
    }
}

/// Why there is no recovery to a point.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum OutOfReach {
    #[error("there is nothing in the archive")]
    Empty,
    #[error(
        "that is too early: the archive begins at {}, with op {}",
        DateTime::of(.0.at_ms), .0.position
    )]
    Before(Point),
    #[error(
        "that is too late: the archive ends at {}, with op {}",
        DateTime::of(.0.at_ms), .0.position
    )]
    After(Point),
    #[error(
        "the archive has a gap there: what follows op {}, of {}, up to op {}, of {}, is missing",
        .0.position, DateTime::of(.0.at_ms), .1.position, DateTime::of(.1.at_ms)
    )]
    Gap(Point, Point),
    #[error(
        "the log in the archive has a hole: the ops between {} and {}, of {}, are missing, and no snapshot follows. \
         The newest state before the hole is that of --at {}",
        .0.position, .1.position, DateTime::of(.1.at_ms), DateTime::of(.0.at_ms)
    )]
    Hole(Point, Point),
    #[error("op {wanted} was lost by a failover: the shard went on with op {found} in its place")]
    Discarded { wanted: Position, found: Position },
}

/// The history of the shard, as far as the archive has it. See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Line {
    history: History,
    legs: Vec<Leg>,
    /// Those of this history, in the order of their ops.
    images: Vec<Image>,
    spans: Vec<Span>,
    /// The shard's time minus the system's, ms. They differ only where a clock was wrong.
    lead_ms: i64,
}

impl Catalog {
    pub(crate) fn line(&self) -> Line {
        let Some((_, history)) = self.histories.last_key_value() else { return Line::default() };
        let legs = legs(history, &self.logs);
        let is_of_line = |image: &&Image| history.position(image.position.opid) == image.position;
        let mut images: Vec<Image> = self.images.iter().filter(is_of_line).cloned().collect();
        images.sort_by_key(|image| image.position.opid);
        // The newest word counts for all times: clocks are put right sooner or later.
        let lead_ms = match (self.signature, images.last()) {
            (Some(signature), _) => signature.lead_ms,
            (None, image) => image.map_or(0, |image| image.note.lead_ms),
        };
        let (history, spans) = (history.clone(), Vec::new());
        let mut line = Line { history, legs, images, spans, lead_ms };
        line.spans = line.find_spans();
        line
    }

    /// Of all images and log files.
    pub(crate) fn bytes(&self) -> u64 {
        let images = self.images.iter().map(|image| image.note.sum.bytes);
        images.chain(self.logs.values().copied()).sum()
    }

    /// A file was removed.
    pub(crate) fn forget(&mut self, file: &FileName) {
        match file {
            FileName::Shard => self.signature = None,
            FileName::Image(position) | FileName::ImageNote(position) => {
                self.images.retain(|image| image.position != *position);
            }
            FileName::Log(name) => _ = self.logs.remove(name),
            FileName::History(epoch) => _ = self.histories.remove(epoch),
            FileName::Slots(position) => _ = self.slots.remove(position),
            FileName::Backup(id) => _ = self.backups.remove(id),
            FileName::Check(id) => _ = self.checks.remove(id),
        }
        self.strays.retain(|stray| stray != file);
    }

    /// Where the slots are written down that the shard had after an op; `None`: an image says it, or it had all.
    pub(crate) fn slots_at(&self, line: &Line, opid: u64, after: u64) -> Option<Position> {
        let is_told = |told: &&Position| {
            (after + 1..=opid).contains(&told.opid) && line.history.position(told.opid) == **told
        };
        self.slots.iter().filter(is_told).max_by_key(|told| told.opid).copied()
    }
}

/// The stretches of the line that there are files for, with the newest times up to their ends.
fn legs(history: &History, logs: &BTreeMap<LogName, u64>) -> Vec<Leg> {
    let mut files: BTreeMap<Epoch, Vec<(LogName, u64)>> = BTreeMap::new();
    for (name, bytes) in logs {
        files.entry(name.epoch).or_default().push((*name, *bytes));
    }
    let mut legs = Vec::new();
    let masterships = history.masterships();
    for (at, mastership) in masterships.iter().enumerate() {
        // Older ones may be forgotten, and then it may have begun before.
        let first = if at == 0 { 1 } else { mastership.first.get() };
        let last = masterships.get(at + 1).map_or(u64::MAX, |next| next.first.get() - 1);
        let own = files.get(&mastership.epoch).map_or(&[][..], Vec::as_slice);
        cover(own, first, last, &mut legs);
    }
    let mut newest = UnixMs(0);
    for at in 0..legs.len() {
        let Leg { file, last, .. } = legs[at];
        let next = legs.get(at + 1).map(|next: &Leg| next.file.from);
        // What a replaced master has written beyond says nothing about the time here.
        let to = next.filter(|_| last < file.last.get()).map_or(file.to, |next| next.min(file.to));
        newest = newest.max(to);
        legs[at].newest = newest;
    }
    legs
}

/// Takes each op from `first` to `last` from one of the files, which are in the order of their first ops.
fn cover(files: &[(LogName, u64)], first: u64, last: u64, legs: &mut Vec<Leg>) {
    let (mut next, mut at) = (first, 0);
    let mut longest: Option<(LogName, u64)> = None;
    while next <= last {
        while let Some(file) = files.get(at).filter(|(name, _)| name.first.get() <= next) {
            if longest.is_none_or(|(name, _)| name.last < file.0.last) {
                longest = Some(*file);
            }
            at += 1;
        }
        match longest.filter(|(name, _)| name.last.get() >= next) {
            Some((file, bytes)) => {
                let last = last.min(file.last.get());
                legs.push(Leg { file, bytes, first: next, last, newest: file.to });
                next = last.saturating_add(1);
            }
            None => match files.get(at) {
                Some((name, _)) => next = name.first.get(),
                None => return,
            },
        }
    }
}

impl Line {
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn legs(&self) -> &[Leg] {
        &self.legs
    }

    /// Oldest first.
    pub(crate) fn images(&self) -> &[Image] {
        &self.images
    }

    /// Oldest first; between two of them is a gap.
    pub(crate) fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// The newest op that is here, with an image or in the log; 0-0 when there is none.
    pub(crate) fn end(&self) -> Position {
        let log = self.legs.last().map_or(0, |leg| leg.last);
        let image = self.images.last().map_or(0, |image| image.position.opid);
        self.history.position(log.max(image))
    }

    /// The shard's time minus the system's, ms.
    pub(crate) fn lead_ms(&self) -> i64 {
        self.lead_ms
    }

    /// A time in the log as the clocks of people have it.
    pub(crate) fn to_system(&self, at: UnixMs) -> UnixMs {
        UnixMs(at.0.saturating_add_signed(self.lead_ms.saturating_neg()))
    }

    /// The same the other way round.
    pub(crate) fn to_shard(&self, at: UnixMs) -> UnixMs {
        UnixMs(at.0.saturating_add_signed(self.lead_ms))
    }

    fn find_spans(&self) -> Vec<Span> {
        let end_of = |mut opid: u64, mut at: UnixMs| {
            let from = self.legs.partition_point(|leg| leg.last <= opid);
            for leg in &self.legs[from..] {
                if leg.first > opid + 1 {
                    break;
                }
                (opid, at) = (leg.last, at.max(leg.newest));
            }
            self.point(opid, at)
        };
        let begins = self.legs.first().filter(|leg| leg.first == 1);
        let begins = begins.map(|leg| (1, leg.file.from));
        let images = self.images.iter().map(|image| (image.position.opid, image.note.at_ms));
        let mut spans: Vec<Span> = Vec::new();
        for (opid, at) in begins.into_iter().chain(images) {
            if let Some(span) = spans.last_mut()
                && opid <= span.to.position.opid + 1
            {
                if opid > span.to.position.opid {
                    span.to = end_of(opid, at);
                }
                continue;
            }
            spans.push(Span { from: self.point(opid, at), to: end_of(opid, at) });
        }
        spans
    }

    fn point(&self, opid: u64, at_ms: UnixMs) -> Point {
        Point { position: self.history.position(opid), at_ms }
    }

    /// What is read to have everything up to `opid`. `without`: images that turned out to be damaged.
    pub(crate) fn route(&self, opid: u64, without: &[Position]) -> Result<Route, OutOfReach> {
        let end = self.history.position(opid);
        let is_usable =
            |image: &&Image| image.position.opid <= opid && !without.contains(&image.position);
        for image in self.images.iter().rev().filter(is_usable) {
            if let Some(legs) = self.between(image.position.opid, opid) {
                return Ok(Route { image: Some(image.clone()), legs, end });
            }
        }
        match self.between(0, opid) {
            Some(legs) if opid > 0 => Ok(Route { image: None, legs, end }),
            _ => Err(self.refuse(|point| point.position.opid.cmp(&opid))),
        }
    }

    /// The legs with the ops after `after` up to `opid`; `None`: some are missing.
    fn between(&self, after: u64, opid: u64) -> Option<Vec<Leg>> {
        let mut legs = Vec::new();
        let mut next = after + 1;
        let from = self.legs.partition_point(|leg| leg.last <= after);
        for leg in &self.legs[from..] {
            if next > opid || leg.first > next {
                break;
            }
            legs.push(Leg { first: next, last: leg.last.min(opid), ..*leg });
            next = leg.last + 1;
        }
        (next > opid).then_some(legs)
    }

    /// Checks a position that a person has named; one of epoch 0 is only a number.
    pub(crate) fn check(&self, wanted: Position) -> Result<(), OutOfReach> {
        let found = self.history.position(wanted.opid);
        if wanted.epoch == Epoch(0) || found == wanted || wanted.opid > self.end().opid {
            return Ok(());
        }
        Err(OutOfReach::Discarded { wanted, found })
    }

    /// Where the state as of a time is: the op before which it lies, or the leg in which it is to be looked for.
    pub(crate) fn find(&self, at: UnixMs) -> Result<Place, OutOfReach> {
        let refuse = || self.refuse(|point| point.at_ms.cmp(&at));
        let span = self.spans.iter().rfind(|span| span.from.at_ms <= at).ok_or_else(refuse)?;
        if at > span.to.at_ms && (self.spans.last() != Some(span) || self.after_hole().is_some()) {
            return Err(refuse());
        }
        let (least, most) = (span.from.position.opid, span.to.position.opid);
        let legs = self.legs.iter().filter(|leg| (least..=most).contains(&leg.last));
        let mut before = span.from.at_ms;
        for leg in legs {
            if leg.newest > at {
                return Ok(Place::In { leg: *leg, before, least });
            }
            before = leg.newest;
        }
        Ok(Place::Op(most))
    }

    /// The first op of the log that follows the last span after a hole. No image lets a recovery reach it.
    fn after_hole(&self) -> Option<Point> {
        let end = self.spans.last().map_or(0, |span| span.to.position.opid);
        let leg = self.legs.iter().find(|leg| leg.first > end + 1)?;
        Some(self.point(leg.first, leg.file.from))
    }

    /// Says where the spans are in relation to a point that is in none. `compare`: a point with the wanted one.
    fn refuse(&self, compare: impl Fn(&Point) -> std::cmp::Ordering) -> OutOfReach {
        let (Some(first), Some(last)) = (self.spans.first(), self.spans.last()) else {
            return OutOfReach::Empty;
        };
        let next = self.spans.iter().position(|span| compare(&span.from).is_gt());
        // People read these.
        let told = |point: Point| Point { at_ms: self.to_system(point.at_ms), ..point };
        match next {
            Some(0) => OutOfReach::Before(told(first.from)),
            Some(next) => {
                OutOfReach::Gap(told(self.spans[next - 1].to), told(self.spans[next].from))
            }
            None => match self.after_hole() {
                Some(next) => OutOfReach::Hole(told(last.to), told(next)),
                None => OutOfReach::After(told(last.to)),
            },
        }
    }
}

/// Where the state as of a time is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// After this op.
    Op(u64),
    /// Somewhere in this leg, or just before it.
    In {
        leg: Leg,
        /// The newest time of an op before the leg.
        before: UnixMs,
        /// Nothing before this op can be restored.
        least: u64,
    },
}

#[cfg(test)]
mod tests;
