//! A shard's answer to an [`Ask`]: finds the place in the log, and reads on from there.

mod scanner;

use std::time::Duration;

use base::{OpId, ShardId, SlotSet, Times};
use binlog::{Log, ReadError, Records, Step};
use scanner::Scanner;
use wire::record::{self, NewestStamps};

use crate::entry::Translator;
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

    fn trimmed(&self) -> Failure {
        Failure::Gap(format!("the log of {} no longer has the changes after this ID", self.shard))
    }

    fn diverged(&self) -> Failure {
        Failure::Gap(format!("{} has lost changes that this ID includes", self.shard))
    }
}

enum Failure {
    Gap(String),
    /// The same question may get an answer later.
    NotYet,
}

/// Reads the log. Blocks on the disk.
pub fn scan(log: &Log, state: &LogState, ask: &Ask) -> Part {
    let reader = Reader { log, state, ask };
    match reader.locate().and_then(|place| reader.read(place)) {
        Ok(part) => part,
        Err(Failure::Gap(why)) => Part { gap: Some(Gap(why)), ..state.part() },
        Err(Failure::NotYet) => state.part(),
    }
}

struct Reader<'a> {
    log: &'a Log,
    state: &'a LogState,
    ask: &'a Ask,
}

impl Reader<'_> {
    /// The record after which the changes begin that the asker lacks.
    fn locate(&self) -> Result<Place, Failure> {
        let Reader { state, ask, .. } = self;
        let oldest = self.log.oldest().map_or(state.newest.0 + 1, OpId::get);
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
            None => Err(state.trimmed()),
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
        let translator =
            Translator { patterns: &ask.patterns, shard: state.shard, times: state.times };
        let mut scanner = Scanner::new(ask, translator, start);
        // The record of the start shows whether the log is still the same log.
        let has_start = self.log.oldest().is_some_and(|oldest| oldest.get() <= start.op);
        let mut cursor = self.cursor(start.op + u64::from(!has_start));
        'log: while cursor.position().get() <= state.held {
            let records = self.records_from(&mut cursor)?;
            for record in record::checked(records.bytes()) {
                let op = record.head.opid.get();
                if op == start.op {
                    if record.head.dated_label().stamp.0 != start.stamp {
                        return Err(state.diverged());
                    }
                } else if op > state.held || scanner.push(&record).is_break() {
                    break 'log;
                }
            }
        }
        Ok(scanner.finish(state.part()))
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
