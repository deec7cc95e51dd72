//! How the log of a node comes into the archive.
//!
//! ```text
//!   log       ... 140 (epoch 3) | 141 (epoch 4) ... 200 | 201 ...      after a failover, of the new master
//!   archive   ... 140 (epoch 3) ... 150 (epoch 3)                      has what the old one wrote last
//!                 ^ in both: from here on the log is archived again, as epoch 4
//! ```

use api::LogNeed;
use base::{Epoch, OpId, Position, SlotSet};
use binlog::{History, OpenError, Survey};

use super::backup::Pending;
use super::merge::Occasion;
use super::{Archiver, merge};
use crate::catalog::Line;
use crate::error::TransferError;
use crate::follow::{self, Next, Stretch};
use crate::names::{FileName, LogName};
use crate::records::compressor;
use crate::sum::Summed;

/// Records of one file, about (bytes).
const STRETCH_BYTES: u64 = 16 << 20;
/// Files in a row before images and backups have their turn.
const STRETCHES_COUNT_MAX: usize = 256;
/// The same on a short disk, where only images let old files go.
const STRETCHES_COUNT_MAX_IF_SHORT: usize = 8;

/// Where archiving goes on.
enum Start {
    At(Position),
    /// Not before the log has more. `is_whole`: the archive has all of it; else it is a history that did not go on, or not yet.
    Behind {
        is_whole: bool,
    },
}

/// A log that archiving waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Behind {
    /// Its newest segment, with its size.
    newest: (OpId, u64),
    is_whole: bool,
}

impl Archiver {
    /// Archives what is new. Returns whether the store then has everything that the log had.
    pub(super) fn follow(&mut self, survey: &Survey) -> Result<bool, TransferError> {
        if self.place.is_none() {
            let newest = survey.segments().last().map(|file| (file.first, file.bytes));
            let is_known = self.behind.is_some_and(|behind| Some(behind.newest) == newest);
            if !is_known {
                match self.find_place(survey)? {
                    Start::At(place) => (self.place, self.behind) = (Some(place), None),
                    Start::Behind { is_whole } => {
                        self.behind = newest.map(|newest| Behind { newest, is_whole });
                    }
                }
            }
            if self.place.is_none() {
                return Ok(self.behind.is_some_and(|behind| behind.is_whole));
            }
        }
        for count in 0..STRETCHES_COUNT_MAX {
            if count >= STRETCHES_COUNT_MAX_IF_SHORT && self.disk.short.is_some() {
                break;
            }
            let Some(place) = self.place else { break };
            let stretch = match self.log.next(survey, place, STRETCH_BYTES)? {
                Next::Stretch(stretch) => stretch,
                Next::Nothing => return Ok(true),
                Next::Elsewhere => {
                    self.place = None;
                    break;
                }
            };
            let LogName { last, epoch, .. } = stretch.name;
            let is_archived = self.add_stretch(survey, &stretch)?;
            self.place = is_archived.then_some(Position { epoch, opid: last.get() });
            if is_archived && stretch.is_newest {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Begins after the last op that log and archive have in common, or after the newest checkpoint if the log lacks what follows that op.
    fn find_place(&mut self, survey: &Survey) -> Result<Start, TransferError> {
        let (history, end) = follow::history(survey)?;
        let catalog = &self.listing.catalog;
        if catalog.histories.is_empty() && !(catalog.logs.is_empty() && catalog.images.is_empty()) {
            // The store has lost the history, without which no other file counts.
            self.history = history.clone();
            self.tell_history(end)?;
        }
        let line = self.listing.catalog.line();
        let archived = line.end();
        let common = history.common_point(end, line.history(), archived.opid);
        self.protect(survey, &line, (&history, end), common)?;
        if history.newest() < line.history().newest() {
            return Ok(Start::Behind { is_whole: false });
        }
        if common == end && end < archived.opid {
            return Ok(Start::Behind { is_whole: true });
        }
        let digests = self.backup.as_ref().and_then(Pending::digests);
        let bound = digests.map_or(u64::MAX, |digests| digests.of);
        let checkpoints = &survey.manifest.checkpoints;
        let newest = checkpoints.iter().rev().find(|one| one.position.opid <= bound);
        let newest = newest.or(checkpoints.last()).map(|one| one.position);
        let oldest = survey.segments().next().map_or(end + 1, |file| file.first.get());
        let place = match newest {
            Some(newest)
                if common + 1 < oldest
                    || common == 0
                    || self.has_no_window() && common < newest.opid =>
            {
                newest
            }
            None if common + 1 < oldest => {
                let why =
                    format!("the log begins with op {oldest}, and there is no checkpoint yet");
                return Err(TransferError::Refused(why));
            }
            _ => history.position(common),
        };
        let hole = self.first_hole(&line, newest, oldest).filter(|hole| *hole < place.opid);
        let place = hole.map_or(place, |hole| history.position(hole));
        self.history = history;
        self.merged = self.merged.min(place.opid);
        Ok(Start::At(place))
    }

    /// Fails if the archive is protected, and continues another history than the log. Their epochs agree up to the op `common`.
    fn protect(
        &mut self,
        survey: &Survey,
        line: &Line,
        (history, end): (&History, u64),
        common: u64,
    ) -> Result<(), TransferError> {
        let Some(epoch) = self.order.protected_in else { return Ok(()) };
        // A log without an op of the current epoch may still be cut.
        let has_branched = history.newest() == epoch && common < end.min(line.end().opid);
        let mut differs = has_branched || line.history().newest() > epoch;
        // Config servers that went back too use an epoch for the second time. Then only the times of the ops differ.
        let mut files = line.legs().iter().map(|leg| leg.file);
        if let Some(file) = files.rfind(|file| file.first.get() <= common)
            && let Next::Stretch(own) =
                self.log.next(survey, history.position(file.first.get() - 1), 1)?
        {
            let is_same_op = (own.name.first, own.name.epoch) == (file.first, file.epoch);
            differs |= is_same_op && own.name.from != file.from;
        }
        self.differs_in = differs.then_some(epoch);
        let why =
            "the store has writes that the nodes have lost; archiving goes on in a new timeline";
        if differs { Err(TransferError::Refused(why.to_owned())) } else { Ok(()) }
    }

    /// The op before the first hole in the archive that the node's log can fill. That log begins with op `oldest`. `checkpoint`: the one that
    /// becomes the next image.
    fn first_hole(&self, line: &Line, checkpoint: Option<Position>, oldest: u64) -> Option<u64> {
        // What was removed on purpose is not written again.
        let is_wanted = !self.has_no_window() && self.shortened.is_none();
        let spans = if is_wanted { self.spans_in_window(line) } else { &[] };
        let ends = spans.iter().map(|span| span.to.position.opid);
        let mut reached = checkpoint.map_or(0, |checkpoint| checkpoint.opid);
        for leg in line.legs() {
            if leg.first <= reached + 1 {
                reached = reached.max(leg.last);
            }
        }
        // An image may stand for the log that is missing after the checkpoint.
        let is_bridged = line.spans().last().is_some_and(|span| span.to.position == line.end());
        let after_checkpoint = (!is_bridged).then_some(reached);
        ends.chain(after_checkpoint).filter(|opid| opid + 1 >= oldest).min()
    }

    /// Stores a stretch, and before it what is to be known of it. `false`: the log does not have it any more.
    fn add_stretch(&mut self, survey: &Survey, stretch: &Stretch) -> Result<bool, TransferError> {
        let LogName { first, last, epoch, .. } = stretch.name;
        if epoch > self.history.newest() {
            self.history.begin(epoch, first).map_err(OpenError::from)?;
        }
        self.tell_history(last.get())?;
        for (position, slots) in &stretch.slots {
            self.tell_slots(*position, slots)?;
        }
        // After a hole the store has some of the log already, and may refuse to replace it.
        if self.listing.catalog.logs.contains_key(&stretch.name) {
            return Ok(true);
        }
        self.make_room(stretch.bytes)?;
        self.stored_bytes += stretch.bytes;
        self.add_log(survey, &stretch.name, stretch.bytes)
    }

    /// Writes down which epochs wrote what up to an op, if a new one did.
    pub(super) fn tell_history(&mut self, opid: u64) -> Result<(), TransferError> {
        let mut history = self.history.clone();
        history.truncate_after(opid);
        let newest = history.newest();
        let known = self.listing.catalog.histories.last_key_value();
        if known.map_or(Epoch(0), |(epoch, _)| *epoch) < newest {
            let file = self.listing.folder.file(&FileName::History(newest));
            self.store.put(&file, history.to_string().as_bytes())?;
            self.listing.catalog.histories.insert(newest, history);
        }
        Ok(())
    }

    fn tell_slots(&mut self, position: Position, slots: &SlotSet) -> Result<(), TransferError> {
        if !self.listing.catalog.slots.contains(&position) {
            let file = self.listing.folder.file(&FileName::Slots(position));
            self.store.put(&file, slots.to_string().as_bytes())?;
            self.listing.catalog.slots.insert(position);
        }
        Ok(())
    }

    /// Stores the records that `name` tells of. `false`: the log does not have them any more.
    pub(super) fn add_log(
        &mut self,
        survey: &Survey,
        name: &LogName,
        bytes: u64,
    ) -> Result<bool, TransferError> {
        let file = self.listing.folder.file(&FileName::Log(*name));
        let upload = Summed::new(self.store.create(&file, bytes)?);
        let mut out = compressor(upload);
        if !follow::copy(survey, name, &mut out)? {
            return Ok(false);
        }
        let out = out.finish().map_err(|error| TransferError::reading(&file, &error.into()))?;
        let (upload, sum) = out.finish();
        upload.finish()?;
        self.listing.catalog.logs.insert(*name, sum.bytes);
        self.sums.insert(*name, sum);
        Ok(true)
    }

    /// Puts small files into larger ones, as far as that is due.
    pub(super) fn merge(
        &mut self,
        survey: &Survey,
        occasion: Occasion,
    ) -> Result<(), TransferError> {
        let Some(place) = self.place else { return Ok(()) };
        let line = self.listing.catalog.line();
        let mut runs = merge::runs(line.legs(), self.merged);
        for run in &mut runs {
            if !run.is_due(occasion) {
                break;
            }
            // Without the log, or without room, they stay as they are.
            if run.files > 1
                && self.disk.short.is_none_or(|disk| disk.lack(run.bytes) == 0)
                && self.make_room(run.bytes).is_ok()
                && !self.add_log(survey, &run.name, run.bytes)?
            {
                let (first, last) = (run.name.first, run.name.last);
                tracing::debug!(%first, %last, "small files stay: the log is gone");
            }
            self.merged = run.name.last.get();
            run.is_full = true;
        }
        self.needs = LogNeed::After(merge::passed(&runs, place.opid));
        Ok(())
    }
}
