//! Giving up old segments by hand, as retention does by itself: oldest first, and never one that is needed.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use base::{OpId, UnixMs};

use crate::cursor::ReadError;
use crate::directory::{Directory, OpenError};
use crate::disk::Folder;
use crate::manifest::{MANIFEST, Manifest};
use crate::survey::{RecordFile, Survey};

/// Which closed segments are to go; each bound that is given allows it, if nothing needs them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Prune {
    /// Those whose records are all in front of this OpID.
    pub before: Option<OpId>,
    /// Those whose records are all older.
    pub before_time: Option<UnixMs>,
    /// The oldest, until all segments together have no more bytes.
    pub keep_bytes: Option<u64>,
}

/// A segment that can go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Prunable {
    pub path: PathBuf,
    pub first: OpId,
    pub last: OpId,
    pub bytes: u64,
}

impl Prune {
    /// The segments that can go, oldest first. Those behind the oldest checkpoint or a consumer stay, whatever is asked.
    pub fn plan(&self, survey: &Survey) -> Result<Vec<Prunable>, ReadError> {
        let segments: Vec<&RecordFile> = survey.segments().collect();
        let mut total: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let needed_after = survey.slowest().position.opid;
        let mut plan = Vec::new();
        for pair in segments.windows(2) {
            let [segment, next] = pair else { continue };
            let last = OpId::new(next.first.get() - 1);
            let Some(last) = last.filter(|last| last.get() <= needed_after) else { break };
            let is_old = self.before.is_some_and(|before| last < before)
                || self.keep_bytes.is_some_and(|bytes| total > bytes)
                || self.is_older(segment)?;
            if !is_old {
                break;
            }
            total -= segment.bytes;
            let (path, first, bytes) = (segment.path.clone(), segment.first, segment.bytes);
            plan.push(Prunable { path, first, last, bytes });
        }
        Ok(plan)
    }

    fn is_older(&self, segment: &RecordFile) -> Result<bool, ReadError> {
        let Some(before) = self.before_time else { return Ok(false) };
        let mut walk = segment.walk()?;
        walk.skip_older(before);
        let visited = walk.run(&mut |record, _| {
            if record.head.time < before {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(visited.times.is_none_or(|(_, latest)| latest < before))
    }
}

impl Directory {
    /// Locks and recovers a directory that is there, whoever's it is.
    pub fn open_as_found(path: &Path) -> Result<Directory, OpenError> {
        let at_manifest = |error| OpenError::Manifest { path: path.to_owned(), error };
        let manifest = Manifest::load(path).map_err(at_manifest)?.ok_or_else(|| {
            let why = format!("there is no {MANIFEST} in it");
            let error = std::io::Error::new(std::io::ErrorKind::NotFound, why);
            OpenError::Path { path: path.to_owned(), error }
        })?;
        Directory::open(path, manifest.owner)
    }

    /// Forgets the consumer `name`, durably; false when there is none of this name.
    pub fn forget_named(&mut self, name: &str) -> Result<bool, OpenError> {
        let count = self.manifest.consumers.len();
        self.manifest.consumers.retain(|consumer| consumer.name != name);
        if self.manifest.consumers.len() == count {
            return Ok(false);
        }
        self.manifest.store(Folder { path: &self.path, disk: &*self.disk })?;
        Ok(true)
    }

    /// Removes what `prune` gives up, durably; returns what went.
    pub fn prune(&mut self, prune: &Prune) -> Result<Vec<Prunable>, OpenError> {
        let plan = prune.plan(&Survey::take(self.path())?)?;
        self.remove_oldest(plan.len())?;
        Ok(plan)
    }
}
