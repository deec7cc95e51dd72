//! What a log must hold after a crash: kept beside the log while it lives, and never asked of it.
//!
//! ```text
//!   version 0   records 1 ................. 90            grows with each append
//!                             | cut after 40, a new version
//!   version 1   records 1 ... 40, then 41' .........
//!
//!   step of the trace   0 ........ 31 ............ 47 ............
//!   allowed after it    {0}        {0, 1}          {1}            the cut began with step 31 and returned with step 47
//! ```

use std::collections::BTreeSet;

use base::{Epoch, OpId, Position};
use binlog::History;

/// A record as it was appended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Wrote {
    /// No two records have the same, whatever their OpIDs.
    pub(super) uid: u64,
    /// Bytes of its payload.
    pub(super) bytes: usize,
    pub(super) epoch: Epoch,
    pub(super) ends_group: bool,
}

/// An image as it was written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Image {
    pub(super) position: Position,
    pub(super) uid: u64,
    pub(super) bytes: usize,
}

/// A stretch of a log's life in which it only grows.
#[derive(Clone, Debug, Default)]
pub(super) struct Version {
    /// OpID of the image that the log began with; its records follow.
    pub(super) base: u64,
    /// Up to `base`.
    pub(super) base_history: History,
    pub(super) records: Vec<Wrote>,
    /// All that may be found; the manifest names the newest of them.
    pub(super) images: BTreeSet<Image>,
    /// Ops that were set aside, ever: the manifest counts them.
    pub(super) discarded: u64,
    /// The records among them, by OpID.
    pub(super) set_aside: BTreeSet<(u64, u64)>,
    /// It held at least this when it began.
    pub(super) floor: u64,
}

impl Version {
    pub(super) fn end(&self) -> u64 {
        self.base + self.records.len() as u64
    }

    /// The record with this OpID; none when it is only in the image that the log began with.
    pub(super) fn record(&self, opid: u64) -> Option<&Wrote> {
        let at = opid.checked_sub(self.base + 1)?;
        self.records.get(usize::try_from(at).expect("fewer than memory holds"))
    }

    /// Whether the log may be cut behind this OpID.
    pub(super) fn is_boundary(&self, opid: u64) -> bool {
        opid == self.base || self.record(opid).is_some_and(|record| record.ends_group)
    }

    /// The history of a log that ends with `end`.
    pub(super) fn history(&self, end: u64) -> History {
        let mut history = self.base_history.clone();
        history.truncate_after(end);
        for opid in self.base + 1..=end {
            let epoch = self.record(opid).expect("it ends within its records").epoch;
            let opid = OpId::new(opid).expect("behind the base");
            history.observe(epoch, opid).expect("epochs never fall");
        }
        history
    }

    /// The version that a cut behind `opid` makes of this one.
    pub(super) fn cut_after(&self, opid: u64) -> Version {
        let mut cut = self.clone();
        cut.set_aside.extend((opid + 1..=self.end()).map(|gone| {
            let record = self.record(gone).expect("only what the log holds is cut");
            (gone, record.uid)
        }));
        cut.discarded += self.end() - opid;
        cut.forget_behind(opid);
        cut
    }

    /// The version that a crash made of this one, which was found to end with `end`.
    pub(super) fn ending_with(&self, end: u64) -> Version {
        let mut found = self.clone();
        found.forget_behind(end);
        found
    }

    fn forget_behind(&mut self, opid: u64) {
        let kept = usize::try_from(opid - self.base).expect("fewer than memory holds");
        self.records.truncate(kept);
        self.images.retain(|image| image.position.opid <= opid);
        self.floor = opid;
    }
}

/// What was promised to callers, and when (the number of steps before it).
#[derive(Clone, Copy, Debug)]
enum Promise {
    /// These OpIDs of the version are fsynced.
    Durable { version: usize, opid: u64 },
    /// The log knows of this epoch.
    Epoch(Epoch),
    /// The image is named by the manifest.
    Image { version: usize, image: Image },
}

/// All versions of a log, which of them may be found when, and what was promised.
#[derive(Clone, Debug)]
pub(super) struct Model {
    versions: Vec<Version>,
    /// From this step on these versions may be found; the last entry that is not behind the crash counts.
    allowed: Vec<(usize, Vec<usize>)>,
    promises: Vec<(usize, Promise)>,
}

impl Model {
    /// A log that was never there.
    pub(super) fn new() -> Model {
        Model {
            versions: vec![Version::default()],
            allowed: vec![(0, vec![0])],
            promises: Vec::new(),
        }
    }

    /// The version that is written to.
    pub(super) fn newest(&self) -> &Version {
        self.versions.last().expect("there is always one")
    }

    pub(super) fn newest_mut(&mut self) -> &mut Version {
        self.versions.last_mut().expect("there is always one")
    }

    pub(super) fn version(&self, number: usize) -> &Version {
        &self.versions[number]
    }

    /// A change to `version` begins with the step `steps`; until [`Model::end_change`] both may be found.
    pub(super) fn begin_change(&mut self, steps: usize, version: Version) {
        let newest = self.versions.len() - 1;
        self.versions.push(version);
        self.allowed.push((steps, vec![newest, newest + 1]));
    }

    pub(super) fn end_change(&mut self, steps: usize) {
        self.allowed.push((steps, vec![self.versions.len() - 1]));
    }

    /// The log was opened, and is `version` now, for good.
    pub(super) fn opened(&mut self, steps: usize, version: Version) {
        self.versions.push(version);
        self.end_change(steps);
    }

    pub(super) fn promise_durable(&mut self, steps: usize, opid: u64) {
        let version = self.versions.len() - 1;
        self.promises.push((steps, Promise::Durable { version, opid }));
    }

    pub(super) fn promise_epoch(&mut self, steps: usize, epoch: Epoch) {
        self.promises.push((steps, Promise::Epoch(epoch)));
    }

    pub(super) fn promise_image(&mut self, steps: usize, image: Image) {
        let version = self.versions.len() - 1;
        self.promises.push((steps, Promise::Image { version, image }));
    }

    /// The versions that a crash behind `steps` steps may leave.
    pub(super) fn allowed(&self, steps: usize) -> &[usize] {
        let entry = self.allowed.iter().rfind(|(from, _)| *from <= steps);
        &entry.expect("the first entry is of step zero").1
    }

    fn promised(&self, steps: usize) -> impl Iterator<Item = Promise> {
        let before = self.promises.iter().filter(move |(at, _)| *at <= steps);
        before.map(|(_, promise)| *promise)
    }

    /// The OpID that `version` must at least reach.
    pub(super) fn floor(&self, version: usize, steps: usize) -> u64 {
        let durable = self.promised(steps).filter_map(|promise| match promise {
            Promise::Durable { version: of, opid } if of == version => Some(opid),
            _ => None,
        });
        durable.max().unwrap_or(0).max(self.versions[version].floor)
    }

    /// The epoch that must be known.
    pub(super) fn epoch(&self, steps: usize) -> Epoch {
        let epochs = self.promised(steps).filter_map(|promise| match promise {
            Promise::Epoch(epoch) => Some(epoch),
            Promise::Durable { .. } | Promise::Image { .. } => None,
        });
        epochs.max().unwrap_or_default()
    }

    /// The newest image that the manifest must name; a newer one will do as well.
    pub(super) fn image(&self, version: usize, steps: usize) -> Option<Position> {
        let images = self.promised(steps).filter_map(|promise| match promise {
            Promise::Image { version: of, image } if of == version => Some(image.position),
            _ => None,
        });
        images.max_by_key(|position| position.opid)
    }

    /// The model of a log whose process died behind `steps` steps, on a machine that lives: the trace goes on.
    #[must_use]
    pub(super) fn killed(&self, steps: usize) -> Model {
        let mut model = self.clone();
        model.allowed.retain(|(from, _)| *from <= steps);
        model.promises.retain(|(at, _)| *at <= steps);
        model
    }

    /// The step since which the first version that is allowed behind `steps` steps is.
    pub(super) fn since(&self, steps: usize) -> usize {
        let first = self.allowed(steps)[0];
        let before = self.allowed.iter().rev().skip_while(|(from, _)| *from > steps);
        let same = before.take_while(|(_, allowed)| allowed[0] == first);
        same.last().map_or(0, |(from, _)| *from)
    }

    /// The model of a log whose machine died behind `steps` steps, when its threads had been told that `probed` is
    /// durable: what was promised counts from the first step of the trace to come.
    #[must_use]
    pub(super) fn crashed(&self, steps: usize, probed: u64) -> Model {
        let mut model = self.killed(steps);
        model.allowed = vec![(0, self.allowed(steps).to_vec())];
        let version = self.allowed(steps)[0];
        model.promises.push((0, Promise::Durable { version, opid: probed }));
        for (at, _) in &mut model.promises {
            *at = 0;
        }
        model
    }
}
