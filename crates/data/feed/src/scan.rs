//! A shard's answer to an [`Ask`]: finds the place in the log, and reads on from there.
//!
//! If the log begins too late, the records come from a [backlog](Backlogs), which a worker fills from the archive.

mod backlog;
mod scanner;

use std::time::Duration;

pub use backlog::{Backlogs, Pushed};
use base::{OpId, ShardId, SlotSet, Times, UnixMs};
use binlog::{Log, ReadError, Records, Step};
use scanner::Scanner;
use wire::record::{self, NewestStamps, Stamp};

use crate::message::{Ask, Gap, Part, Place, Start};

/// What the executor knows about its log when it takes an [`Ask`].
#[derive(Clone, Debug)]
pub struct LogState {
    pub shard: ShardId,
    /// The slots that this master may write now. A fenced slot is not among them.
    pub slots: SlotSet,
    /// No failover loses the log up to this op.
    pub held: u64,
    /// The newest op, with the stamps up to that op.
    pub newest: (u64, NewestStamps),
    /// The same when the node opened its log. After a full sync, the log has no earlier record.
    pub opened: (u64, NewestStamps),
    pub times: Times,
}

impl LogState {
    /// The answer, if the shard has no change that the asker lacks. The log need not be read then.
    pub fn answer_at_once(&self, ask: &Ask) -> Option<Part> {
        let Start::After(place) = ask.start else { return None };
        let end = self.skip_to(self.newest, ask)?;
        (place.op < end.op || place == end).then(|| Part { reached: Some(end), ..self.part() })
    }

    fn part(&self) -> Part {
        Part { slots: self.slots.clone(), changed: self.newest.1.of_change.0, ..Part::default() }
    }

    /// The place of `op`, if the asker has all changes up to there.
    fn skip_to(&self, (op, stamps): (u64, NewestStamps), ask: &Ask) -> Option<Place> {
        let may_skip = op <= self.held && stamps.of_change.0 <= ask.after;
        may_skip.then_some(Place { op, stamp: stamps.of_any.0 })
    }

    fn diverged(&self) -> Failure {
        Failure::diverged(self.shard)
    }
}

enum Failure {
    Gap(String),
    /// The log begins after the asker's position.
    Trimmed,
    /// The same question may get an answer later.
    NotYet,
}

/// Reads the log. Blocks on the disk. `backlogs`: `None` if no worker can bring the archive.
pub fn scan(log: &Log, backlogs: Option<&Backlogs>, state: &LogState, ask: &Ask) -> Part {
    let reader = Reader { log, state, ask };
    let read = match (reader.locate(), backlogs) {
        // A log that begins with the first op has all that an archive could have.
        (Err(Failure::Trimmed), Some(backlogs)) if reader.oldest() > 1 => {
            reader.read_backlog(backlogs)
        }
        (located, _) => located.and_then(|place| reader.read(place)),
    };
    read.unwrap_or_else(|failure| failure.answer(state.shard, state.part()))
}

/// The answer for a shard that is gone, from its archive. `end`: the stamp of the shard's last change.
pub fn scan_former(
    backlogs: &Backlogs,
    (shard, end): (ShardId, Stamp),
    times: Times,
    ask: &Ask,
) -> Part {
    let part = Part { changed: end.0, ..Part::default() };
    let read = backlogs.scan((shard, times), ask, u64::MAX, |scanner, _| {
        let part = scanner.finish(part.clone());
        let is_done = part.reached.is_some_and(|place| place.stamp >= end.0);
        Ok((part, is_done))
    });
    read.unwrap_or_else(|failure| failure.answer(shard, part))
}

/// The time up to which the log has lost its changes, or loses them soon. Blocks on the disk.
pub fn expiring_until(log: &Log, times: Times) -> Option<UnixMs> {
    let op = log.expiring().or(log.oldest().filter(|oldest| *oldest > OpId::FIRST))?;
    let Step::Records(records) = log.cursor(op).next(Duration::ZERO).ok()? else { return None };
    let first = record::checked(records.bytes()).next()?;
    Some(times.to_system(first.head.time))
}

impl Failure {
    fn diverged(shard: ShardId) -> Failure {
        Failure::Gap(format!("{shard} has lost changes that this ID includes"))
    }

    fn answer(self, shard: ShardId, part: Part) -> Part {
        let why = match self {
            Failure::Gap(why) => why,
            Failure::Trimmed => {
                format!("neither the log of {shard} nor an archive has the changes after this ID")
            }
            Failure::NotYet => return part,
        };
        Part { gap: Some(Gap(why)), ..part }
    }
}

struct Reader<'a> {
    log: &'a Log,
    state: &'a LogState,
    ask: &'a Ask,
}

impl Reader<'_> {
    fn oldest(&self) -> u64 {
        self.log.oldest().map_or(self.state.newest.0 + 1, OpId::get)
    }

    /// The record after which the changes begin that the asker lacks.
    fn locate(&self) -> Result<Place, Failure> {
        let Reader { state, ask, .. } = self;
        let oldest = self.oldest();
        let found = match ask.start {
            Start::After(place) if place.op > state.newest.0 => return Err(state.diverged()),
            Start::After(place) if place.op > state.held => return Err(Failure::NotYet),
            Start::After(place) => Some(place).filter(|place| place.op + 1 >= oldest),
            Start::Search { is_record } => self.search(oldest, is_record)?,
        };
        let known = [state.newest, state.opened].into_iter().filter(|(op, _)| op + 1 >= oldest);
        match found.or_else(|| known.clone().find_map(|it| state.skip_to(it, ask))) {
            Some(place) => Ok(place),
            // The replicas of a new master have not answered yet.
            None if state.held < oldest.max(state.opened.0).min(state.newest.0) => {
                Err(Failure::NotYet)
            }
            None => Err(Failure::Trimmed),
        }
    }

    /// The last held record whose stamp the asker has passed. `None`: the log begins after that record.
    fn search(&self, oldest: u64, is_record: bool) -> Result<Option<Place>, Failure> {
        let (opened_at, stamps) = self.state.opened;
        let is_whole = oldest == 1 && (opened_at > 0 || stamps.of_change.0 <= self.ask.after);
        let mut found = is_whole.then(Place::default);
        let (mut low, mut high) = (oldest, self.state.held + 1);
        while low < high {
            let op = low + (high - low) / 2;
            let records = self.records_from(&mut self.cursor(op))?;
            let first = record::checked(records.bytes()).next().ok_or(Failure::NotYet)?;
            match first.head.dated_label().stamp.0 {
                stamp if stamp <= self.ask.after => {
                    (found, low) = (Some(Place { op, stamp }), op + 1)
                }
                _ => high = op,
            }
        }
        match found {
            Some(place) if is_record && place.stamp != self.ask.after => {
                let may_follow = place.op == self.state.held && place.op < self.state.newest.0;
                Err(if may_follow { Failure::NotYet } else { self.state.diverged() })
            }
            found => Ok(found),
        }
    }

    fn read(&self, start: Place) -> Result<Part, Failure> {
        let Reader { state, ask, .. } = self;
        let mut scanner = Scanner::new(ask, (state.shard, state.times), start);
        self.read_on(&mut scanner, start)?;
        Ok(scanner.finish(state.part()))
    }

    /// Reads the backlog, and then the log if the log follows without a hole.
    fn read_backlog(&self, backlogs: &Backlogs) -> Result<Part, Failure> {
        let Reader { state, ask, .. } = self;
        let oldest = self.oldest();
        backlogs.scan((state.shard, state.times), ask, state.held, |mut scanner, end| {
            if let Some(end) = end.filter(|end| end.op + 1 >= oldest) {
                self.read_on(&mut scanner, end)?;
            }
            let part = scanner.finish(state.part());
            let is_done = part.reached.is_some_and(|place| place.op + 1 >= oldest);
            Ok((part, is_done))
        })
    }

    /// Passes the held records after `start` to the scanner, until the scanner has enough.
    fn read_on(&self, scanner: &mut Scanner<'_>, start: Place) -> Result<(), Failure> {
        let state = self.state;
        // The record of the start shows whether the log is still the same log.
        let has_start = self.log.oldest().is_some_and(|oldest| oldest.get() <= start.op);
        let mut cursor = self.cursor(start.op + u64::from(!has_start));
        while cursor.position().get() <= state.held {
            let records = self.records_from(&mut cursor)?;
            for record in record::checked(records.bytes()) {
                let op = record.head.opid.get();
                if op == start.op {
                    if record.head.dated_label().stamp.0 != start.stamp {
                        return Err(state.diverged());
                    }
                } else if op > state.held || scanner.push(&record).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn cursor(&self, op: u64) -> binlog::Cursor {
        self.log.cursor(OpId::new(op).unwrap_or(OpId::FIRST))
    }

    fn records_from(&self, cursor: &mut binlog::Cursor) -> Result<Records, Failure> {
        match cursor.next(Duration::ZERO) {
            Ok(Step::Records(records)) => Ok(records),
            // Retention may have been faster. The next question then finds that the log begins too late.
            Ok(Step::Idle | Step::Closed) | Err(ReadError::Gone { .. } | ReadError::Io(_)) => {
                Err(Failure::NotYet)
            }
            Err(ReadError::Corrupt { .. }) => {
                Err(Failure::Gap(format!("the log of {} is damaged", self.state.shard)))
            }
        }
    }
}
