//! The records of a master in their order, for channels: from its log, and from its archive where the log begins too late.
//!
//! ```text
//!   archive   [ ...... ]  a hole  [ ............ ]
//!   log                                    [ ......... | held | ... newest ]
//!                                 ^ the earliest possible start
//! ```

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

use api::ChannelSource;
use base::{Epoch, OpId};
use binlog::{FileEnd, History, Survey};
use wire::record::Record;

use crate::LOG_DIRECTORY;
use crate::catalog::{Leg, Route};
use crate::error::TransferError;
use crate::follow::{NodeLog, files_from};
use crate::listing::Listing;
use crate::names::InstanceFolder;
use crate::records::{Groups, Records, records};
use crate::store::Store;

/// Taken from the archive at once.
const ARCHIVE_STEP_BYTES: usize = 256 << 10;

type Archived = Receiver<Result<Groups, TransferError>>;

/// See the module. Its methods block. After an error it must be dropped.
#[derive(Debug)]
pub struct Follower {
    survey: Survey,
    /// The last op that was shown, or that lies before the start.
    after: u64,
    /// The file and the offset of that op.
    seen: Option<(PathBuf, u64)>,
    /// Until the log takes over.
    archived: Option<Archived>,
}

impl Follower {
    /// Begins after the op `after`, or as early as log and archive allow: see [`Follower::after`].
    /// A store that cannot be read is an error.
    pub fn open(source: &ChannelSource, after: u64) -> Result<Follower, String> {
        Follower::begin(source, after).map_err(|error| error.to_string())
    }

    fn begin(source: &ChannelSource, after: u64) -> Result<Follower, TransferError> {
        let no_log = || TransferError::Refused("the master has no log yet".to_owned());
        let mut log = NodeLog::new(source.dir.join(LOG_DIRECTORY));
        let mut survey = log.look(source.cluster, source.shard)?.ok_or_else(no_log)?;
        if !survey.damaged.is_empty() {
            return Err(survey.damaged.remove(0).into());
        }
        let before_log = survey.segments().next().ok_or_else(no_log)?.first.get() - 1;
        let mut follower =
            Follower { survey, after: after.max(before_log), seen: None, archived: None };
        let Some(place) = source.archive.as_ref().filter(|_| after < before_log) else {
            return Ok(follower);
        };
        let store = Store::open(&place.store, &source.own_store)?;
        let instance = InstanceFolder { cluster: source.cluster, timeline: place.timeline };
        let folder = instance.shard(source.shard);
        let line = Listing::read(&store, folder)?.catalog.line();
        let history = &follower.survey.manifest.history;
        let legs = legs_until(line.legs(), history, after, before_log);
        let Some(first) = legs.first() else { return Ok(follower) };
        follower.after = first.first - 1;
        let route = Route { image: None, legs, end: history.position(before_log) };
        let (sender, archived) = sync_channel(2);
        let reading = thread::Builder::new().name("archive".to_owned()).spawn(move || {
            let mut records = Records::new(&store, folder, &route);
            while let Some(groups) = records.next(ARCHIVE_STEP_BYTES).transpose() {
                let is_error = groups.is_err();
                if sender.send(groups).is_err() || is_error {
                    return;
                }
            }
        });
        reading.map_err(TransferError::local(&source.dir))?;
        follower.archived = Some(archived);
        Ok(follower)
    }

    /// The next record follows this op.
    pub fn after(&self) -> u64 {
        self.after
    }

    /// Shows some records up to the op `until`, which must be on disk. `each` may ask for a pause, which comes soon.
    pub fn read(
        &mut self,
        until: u64,
        each: &mut dyn FnMut(&Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), String> {
        if let Some(archived) = &self.archived {
            // The archive ends before the log begins, so all of it is older than `until`.
            let Ok(groups) = archived.recv() else {
                self.archived = None;
                return Ok(());
            };
            let groups = groups.map_err(|error| error.to_string())?;
            records(&groups.bytes).for_each(|(record, _)| _ = each(&record));
            self.after = groups.last;
            return Ok(());
        }
        let before = self.after;
        if before >= until || self.walk(until, each).is_ok() && self.after > before {
            return Ok(());
        }
        // A segment was begun or removed since the last survey.
        self.survey = Survey::take(&self.survey.path).map_err(|error| error.to_string())?;
        self.walk(until, each).map_err(|error| error.to_string())?;
        if self.after == before {
            return Err(format!("the log of the master lacks op {}", before + 1));
        }
        Ok(())
    }

    fn walk(
        &mut self,
        until: u64,
        each: &mut dyn FnMut(&Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), TransferError> {
        let next = OpId::new(self.after + 1).expect("it is above zero");
        for file in files_from(&self.survey, next) {
            if file.first.get() > self.after + 1 || self.after >= until {
                break;
            }
            let mut walk = file.walk()?;
            let seen = self.seen.as_ref().filter(|(path, _)| *path == file.path);
            let seen = seen.zip(OpId::new(self.after));
            if !seen.is_some_and(|((_, offset), opid)| walk.resume(opid, *offset)) {
                walk.skip_to(next);
            }
            let (after, mut reached) = (&mut self.after, None);
            let visited = walk.run(&mut |record, offset| {
                if record.head.opid.get() <= *after {
                    return ControlFlow::Continue(());
                }
                (*after, reached) = (record.head.opid.get(), Some(offset));
                each(record)?;
                if *after < until { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            if let Some(offset) = reached {
                self.seen = Some((file.path.clone(), offset));
            }
            if visited?.end != FileEnd::Closed {
                break;
            }
        }
        Ok(())
    }
}

/// The legs that end with the op `end` and have no hole, back to the op after `after` at most.
/// `history` is the master's. The archive may still have ops that a failover has discarded.
fn legs_until(all: &[Leg], history: &History, after: u64, mut end: u64) -> Vec<Leg> {
    let mut legs = Vec::new();
    for leg in all.iter().rev() {
        if leg.first > end {
            continue;
        }
        // Zero: the master has forgotten that epoch.
        let is_ours = [leg.file.epoch, Epoch(0)].contains(&history.epoch_of(end));
        if end <= after || leg.last < end || !is_ours {
            break;
        }
        legs.push(Leg { first: leg.first.max(after + 1), last: end, ..*leg });
        end = leg.first - 1;
    }
    legs.reverse();
    legs
}
