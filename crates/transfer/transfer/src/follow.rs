//! The log of a node, read from outside while the node writes it.
//!
//! ```text
//!   segments   [ ......... | group | group ][ group | group | gro...
//!                          ^ after this op          ^ last record of the stretch: the next look goes on there
//! ```
//!
//! A stretch is found first, and copied then: its name tells where it ends, and a group may be larger than memory has room for.
//!
//! Invariants
//! - A stretch has whole atomic groups, of one epoch.
//! - It follows the very op that it is said to follow: logs that agree on an op and its epoch agree on everything before it.
//! - Nothing in the directory of a node is written, created or locked.

use std::fs;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base::{ClusterId, OpId, Position, ShardId, SlotSet};
use binlog::{FileEnd, History, OpenError, ReadError, RecordFile, Survey};
use wire::effect::{Effect, only_key};
use wire::record::{self, Flags, HEADER_BYTES, Record};

use crate::error::TransferError;
use crate::names::LogName;

/// Records that can be a file of the archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stretch {
    pub(crate) name: LogName,
    /// Of its records.
    pub(crate) bytes: u64,
    /// Where the slots of the shard change in it, and to what.
    pub(crate) slots: Vec<(Position, SlotSet)>,
    /// Nothing followed it yet.
    pub(crate) is_newest: bool,
}

/// What a log has after an op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    Stretch(Stretch),
    /// No whole group yet.
    Nothing,
    /// It lacks that op or the one that follows, or has another in its place.
    Elsewhere,
}

/// Where a record was seen.
#[derive(Debug)]
struct Seen {
    file: PathBuf,
    opid: OpId,
    offset: u64,
}

/// What shows whether anything was written since.
#[derive(Debug)]
struct Trace {
    /// When a file came, went or got another name: each new segment does.
    changed: SystemTime,
    /// The newest segment, and its size.
    newest: Option<(PathBuf, u64)>,
}

/// The log of one node.
#[derive(Debug)]
pub(crate) struct NodeLog {
    path: PathBuf,
    /// The last record of the newest stretch.
    seen: Option<Seen>,
    /// Of the last look.
    trace: Option<Trace>,
}

impl NodeLog {
    /// `path`: the directory of the log.
    pub(crate) fn new(path: PathBuf) -> NodeLog {
        NodeLog { path, seen: None, trace: None }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether everything is as it was when [`NodeLog::look`] was called last. Costs next to nothing.
    pub(crate) fn is_unchanged(&self) -> bool {
        let Some(Trace { changed, newest }) = &self.trace else { return false };
        let is_same = |(path, bytes): &(PathBuf, u64)| {
            fs::metadata(path).is_ok_and(|about| about.len() == *bytes)
        };
        changed_at(&self.path) == Some(*changed) && newest.as_ref().is_none_or(is_same)
    }

    /// What is there now. `None`: the node has no log yet.
    pub(crate) fn look(
        &mut self,
        cluster: ClusterId,
        shard: ShardId,
    ) -> Result<Option<Survey>, TransferError> {
        self.trace = None;
        if !self.path.join(binlog::MANIFEST).exists() {
            return Ok(None);
        }
        let changed = changed_at(&self.path);
        let survey = Survey::take(&self.path)?;
        let newest = survey.segments().last().map(|file| (file.path.clone(), file.bytes));
        self.trace = changed.map(|changed| Trace { changed, newest });
        let owner = &survey.manifest.owner;
        if (owner.cluster, owner.shard) != (cluster, shard) {
            let (path, found) = (self.path.display(), owner.shard);
            let text = format!("{path} has the log of {found}, not of {shard}");
            return Err(TransferError::Refused(text));
        }
        Ok(Some(survey))
    }

    /// What follows the op `behind`, about `bytes_max` of it, but a group at least.
    pub(crate) fn next(
        &mut self,
        survey: &Survey,
        behind: Position,
        bytes_max: u64,
    ) -> Result<Next, TransferError> {
        let place = OpId::new(behind.opid).unwrap_or(OpId::FIRST);
        let files = files_from(survey, place);
        // Of what has left the log the manifest knows the epochs.
        let has_left = files.first().is_none_or(|file| file.first.get() > behind.opid)
            && survey.manifest.history.position(behind.opid) == behind;
        let (mut finder, mut is_newest) = (Finder::new(behind, bytes_max, has_left), true);
        for (number, file) in files.iter().enumerate() {
            let Some(mut walk) = unless_gone(file.walk())? else { break };
            let seen = self.seen.as_ref();
            let seen = seen.filter(|seen| seen.file == file.path && seen.opid == place);
            if !seen.is_some_and(|seen| walk.resume(seen.opid, seen.offset)) {
                walk.skip_to(place);
            }
            let visited = walk.run(&mut |record, offset| finder.add(record, number, offset))?;
            if visited.end != FileEnd::Closed {
                is_newest = visited.end != FileEnd::Unread;
                break;
            }
        }
        if !finder.is_there {
            return Ok(Next::Elsewhere);
        }
        let Some(reached) = finder.whole else { return Ok(Next::Nothing) };
        let Reached { name, bytes, slots, file, offset } = reached;
        self.seen = Some(Seen { file: files[file].path.clone(), opid: name.last, offset });
        finder.slots.truncate(slots);
        Ok(Next::Stretch(Stretch { name, bytes, slots: finder.slots, is_newest }))
    }
}

/// When the content of a directory changed last. `None`: nobody can tell.
fn changed_at(directory: &Path) -> Option<SystemTime> {
    fs::metadata(directory).and_then(|about| about.modified()).ok()
}

/// Which epochs wrote what in a log, and where it ends. The manifest is written with each segment that is closed, and may lack the epochs
/// since then.
pub(crate) fn history(survey: &Survey) -> Result<(History, u64), TransferError> {
    let mut history = survey.manifest.history.clone();
    let newest = survey.manifest.checkpoints.last();
    let mut end = newest.map_or(0, |checkpoint| checkpoint.position.opid);
    let files: Vec<&RecordFile> = survey.segments().collect();
    // One may have been closed since the manifest was read.
    for file in &files[files.len().saturating_sub(2)..] {
        let Some(walk) = unless_gone(file.walk())? else { continue };
        let visited = walk.run(&mut |_, _| ControlFlow::Continue(()))?;
        for (epoch, first) in visited.masterships {
            if epoch > history.newest() {
                history.begin(epoch, first).map_err(OpenError::from)?;
            }
        }
        end = end.max(visited.last.map_or(0, OpId::get));
    }
    // One that has written nothing may not last.
    history.truncate_after(end);
    Ok((history, end))
}

/// Writes the very bytes of the records that `name` tells of. `false`: the log does not have them any more.
pub(crate) fn copy(
    survey: &Survey,
    name: &LogName,
    out: &mut dyn Write,
) -> Result<bool, TransferError> {
    let (mut next, mut bytes) = (name.first, Vec::new());
    let mut failed: Option<io::Error> = None;
    for file in files_from(survey, name.first) {
        let Some(mut walk) = unless_gone(file.walk())? else { return Ok(false) };
        walk.skip_to(next);
        let visited = walk.run(&mut |record, _| {
            let Record { head, payload } = record;
            if head.opid < next {
                return ControlFlow::Continue(());
            }
            if next > name.last || head.opid != next || head.epoch != name.epoch {
                return ControlFlow::Break(());
            }
            next = next.next();
            bytes.clear();
            let start = record::open(&mut bytes, head);
            bytes.extend_from_slice(payload);
            record::close(&mut bytes, start);
            record::seal(&mut bytes);
            match out.write_all(&bytes) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        if let Some(error) = failed.take() {
            return Err(TransferError::reading("the archive", &error));
        }
        if next > name.last || visited.end != FileEnd::Closed {
            break;
        }
    }
    Ok(next > name.last)
}

/// The segments that have `from` and what follows.
pub(crate) fn files_from(survey: &Survey, from: OpId) -> Vec<&RecordFile> {
    let mut files: Vec<&RecordFile> = survey.segments().collect();
    let behind = files.partition_point(|file| file.first <= from);
    files.split_off(behind.saturating_sub(1))
}

/// `None`: retention was faster.
pub(crate) fn unless_gone<T>(opened: Result<T, ReadError>) -> Result<Option<T>, ReadError> {
    match opened {
        Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// How far a stretch goes.
#[derive(Clone, Copy, Debug)]
struct Reached {
    name: LogName,
    bytes: u64,
    /// Number of changes of slots in it.
    slots: usize,
    /// Number of the file with its last record, and where in it.
    file: usize,
    offset: u64,
}

#[derive(Debug)]
struct Finder {
    behind: Position,
    bytes_max: u64,
    /// The op that the stretch follows was seen.
    is_there: bool,
    /// Up to the last whole group,
    whole: Option<Reached>,
    /// and with the group that comes.
    ahead: Option<Reached>,
    slots: Vec<(Position, SlotSet)>,
}

impl Finder {
    fn new(behind: Position, bytes_max: u64, is_there: bool) -> Finder {
        Finder { behind, bytes_max, is_there, whole: None, ahead: None, slots: Vec::new() }
    }

    fn add(&mut self, record: &Record<'_>, file: usize, offset: u64) -> ControlFlow<()> {
        let head = record.head;
        let (opid, time) = (head.opid, head.time);
        if opid.get() <= self.behind.opid {
            self.is_there = opid.get() == self.behind.opid && head.epoch == self.behind.epoch;
            return ControlFlow::Continue(());
        }
        let name = match &self.ahead {
            Some(ahead) if ahead.name.epoch != head.epoch => return ControlFlow::Break(()),
            Some(ahead) => LogName { last: opid, to: ahead.name.to.max(time), ..ahead.name },
            None => LogName { first: opid, last: opid, epoch: head.epoch, from: time, to: time },
        };
        self.is_there &= name.first.get() == self.behind.opid + 1;
        if !self.is_there {
            return ControlFlow::Break(());
        }
        self.slots.extend(slots_of(record));
        let bytes = (HEADER_BYTES + record.payload.len()) as u64;
        let bytes = self.ahead.map_or(0, |ahead| ahead.bytes) + bytes;
        self.ahead = Some(Reached { name, bytes, slots: self.slots.len(), file, offset });
        if head.flags.contains(Flags::MORE) {
            return ControlFlow::Continue(());
        }
        self.whole = self.ahead;
        if bytes < self.bytes_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

/// The slots that the shard has from this record on, if it says so.
fn slots_of(record: &Record<'_>) -> Option<(Position, SlotSet)> {
    // It is about no key, as few others are.
    if only_key(record.payload).is_some() {
        return None;
    }
    let Ok(Effect::Owns { slots, .. }) = Effect::decode(record.payload) else { return None };
    let position = Position { epoch: record.head.epoch, opid: record.head.opid.get() };
    Some((position, std::str::from_utf8(slots).ok()?.parse().ok()?))
}
