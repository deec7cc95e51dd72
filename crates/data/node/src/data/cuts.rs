//! Cuts: one line through the histories of all shards of an instance, at which a recovery can end.
//!
//! ```text
//!   master of the first shard                     every other master
//!   READY?                           ----------->
//!                                    <-----------  its time, and whether anything was written since the last cut
//!   HOLD 17                          ----------->  Cut 17 into the log; then nothing is written
//!   all have answered within 15 ms?  <-----------
//!   Cut 17 into the log
//!   RELEASE 17                       ----------->  writes go on; they do after 20 ms in any case
//! ```
//!
//! Many masters may need longer to answer. Then the first master holds its own writes, and sends RELEASE before it writes its mark.
//! The first master writes that mark only if each other master answers that its log still ended with the mark.
//!
//! This module decides, and knows neither sockets nor a log. Why it is right: `docs/internals/design/backup.md`.
//!
//! Invariants
//! - After its mark a master writes nothing for at least [`HOLD_MS_MIN`], unless the coordinator releases that master. A lost link
//!   does not end the hold: the answer may be on its way.
//! - The first shard gets its mark last, and only if its log is unchanged since a moment at which all other logs ended with the mark.
//! - The numbers of cuts grow, and no op before a cut is younger than its number.

use base::{Tick, UnixMs};
use protocol::cuts::{HOLD_MS_MIN, interval_ms};

/// How long a cut waits for open transactions, ms.
const POSTPONE_MS_MAX: u64 = 250;
/// A clock that is further ahead is wrong, and decides nothing.
const AHEAD_MS_MAX: u64 = 1_000;

/// The newest cut in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct NewestCut {
    /// 0: none is known.
    pub(crate) number: u64,
    /// OpID of its mark, if this node wrote it.
    pub(crate) op: u64,
    /// When this node wrote the mark, or read it.
    known_at: Option<Tick>,
}

impl NewestCut {
    /// This master has written a mark.
    pub(crate) fn written(number: u64, op: u64, now: Tick) -> NewestCut {
        NewestCut { number, op, known_at: Some(now) }
    }

    /// A mark of another master, or of the past, was replayed.
    pub(crate) fn read(number: u64, now: Tick) -> NewestCut {
        NewestCut { number, op: 0, known_at: Some(now) }
    }

    /// All data is new here. It may have come with a mark that is as new.
    pub(crate) fn may_be_new(&mut self, now: Tick) {
        self.known_at = Some(now);
    }

    /// A master writes nothing before this time. A new master holds for the master that wrote the mark.
    pub(crate) fn held_until(&self, hold_ms: u64) -> Option<Tick> {
        self.known_at.map(|at| at.plus_ms(hold_ms))
    }

    /// The answer to RELEASE: whether this master wrote the mark `number`, and nothing since.
    pub(crate) fn is_last(&self, number: u64, newest_op: u64) -> bool {
        (self.number, self.op) == (number, newest_op)
    }
}

/// How long the coordinator waits for the answers to one question, ms. The rest of a hold is for clocks that run at unequal speeds.
fn patience_ms(hold_ms: u64) -> u64 {
    hold_ms * 3 / 4
}

/// What a master says when it is asked for a cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ready {
    /// The time of its shard.
    pub(crate) now: UnixMs,
    /// Its newest cut.
    pub(crate) newest: u64,
    /// Something was written since then.
    pub(crate) has_written: bool,
}

/// What has become of the question that was asked last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Heard {
    Nothing,
    /// All others can take part in a cut.
    Ready(Vec<Ready>),
    /// All others have their marks.
    Held,
    /// All other logs still ended with their marks when RELEASE arrived.
    Confirmed,
    /// One of them has refused, or cannot be reached.
    Missing,
}

/// What the master of the first shard does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Act {
    Nothing,
    /// Asks the others whether they are ready.
    Ask,
    Hold(u64),
    /// Writes its own mark, and releases the others.
    Write(u64),
    Release(u64),
    /// Holds its own writes while [`CutCoordinator::is_confirming`], and releases the others.
    Confirm(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Asking {
        since: Tick,
    },
    Holding {
        since: Tick,
        number: u64,
    },
    Confirming {
        since: Tick,
        number: u64,
        held_since: Tick,
    },
}

/// The master of the first shard, which draws the cuts.
#[derive(Debug, Default)]
pub(crate) struct CutCoordinator {
    stage: Stage,
    /// The next cut is not begun before.
    next_at: Tick,
    /// When the current cut was first postponed.
    postponed_at: Option<Tick>,
    /// Since when a cut is due, and no attempt has succeeded.
    due_since: Option<Tick>,
}

impl CutCoordinator {
    /// Whether others have been asked, and it matters what they say.
    pub(crate) fn is_waiting(&self) -> bool {
        self.stage != Stage::Idle
    }

    /// Whether this master must hold its own writes.
    pub(crate) fn is_confirming(&self) -> bool {
        matches!(self.stage, Stage::Confirming { .. })
    }

    /// Whether there is nothing to wait for, and no cut is due.
    pub(crate) fn is_idle(&self, now: Tick) -> bool {
        !self.is_waiting() && now < self.next_at
    }

    /// For how long all attempts have failed, s.
    pub(crate) fn overdue_seconds(&self, now: Tick) -> u64 {
        self.due_since.map_or(0, |since| now.ms_since(since) / 1_000)
    }

    /// One look. `now` must be read after `heard`: what was heard was true until then. `own`: what this master would answer
    /// itself; `None`: it may draw no cut. `hold_ms`: see [`protocol::cuts::hold_ms`].
    pub(crate) fn step(
        &mut self,
        now: Tick,
        heard: Heard,
        own: Option<Ready>,
        hold_ms: u64,
    ) -> Act {
        if self.is_idle(now) {
            return Act::Nothing;
        }
        self.due_since.get_or_insert(now);
        let Some(own) = own else { return self.end(now, hold_ms) };
        match (self.stage, heard) {
            (Stage::Idle, _) => {
                self.next_at = now.plus_ms(interval_ms(0));
                self.stage = Stage::Asking { since: now };
                Act::Ask
            }
            (
                Stage::Asking { since }
                | Stage::Holding { since, .. }
                | Stage::Confirming { since, .. },
                _,
            ) if now.ms_since(since) >= patience_ms(hold_ms) => self.end(now, hold_ms),
            (_, Heard::Nothing) => Act::Nothing,
            (Stage::Asking { .. }, Heard::Ready(others)) => {
                // A newer mark than its own is of a cut that was given up: the writes before it are in no cut yet.
                let is_open = |other: &Ready| other.has_written || other.newest > own.newest;
                if !own.has_written && !others.iter().any(is_open) {
                    self.due_since = None;
                    return self.end(now, hold_ms);
                }
                let number = number_of(own, &others, hold_ms);
                self.stage = Stage::Holding { since: now, number };
                Act::Hold(number)
            }
            (Stage::Holding { since, number }, Heard::Held)
                if now.ms_since(since) >= patience_ms(HOLD_MS_MIN) =>
            {
                self.stage = Stage::Confirming { since: now, number, held_since: since };
                Act::Confirm(number)
            }
            (Stage::Holding { number, .. }, Heard::Held)
            | (Stage::Confirming { number, .. }, Heard::Confirmed) => {
                self.end(now, hold_ms);
                self.due_since = None;
                Act::Write(number)
            }
            (Stage::Asking { .. } | Stage::Holding { .. } | Stage::Confirming { .. }, _) => {
                self.end(now, hold_ms)
            }
        }
    }

    /// A master has open transactions, which a cut must not divide. The next step asks again, unless the cut has waited too long.
    pub(crate) fn postpone(&mut self, now: Tick) {
        let is_recent = |at: &Tick| now.ms_since(*at) < interval_ms(0);
        let since = self.postponed_at.filter(is_recent).unwrap_or(now);
        (self.stage, self.postponed_at) = (Stage::Idle, Some(since));
        if now.ms_since(since) < POSTPONE_MS_MAX {
            self.next_at = now;
        }
    }

    /// Ends the attempt. After a long hold, the next cut comes later.
    fn end(&mut self, now: Tick, hold_ms: u64) -> Act {
        let (held_since, act) = match std::mem::take(&mut self.stage) {
            Stage::Idle | Stage::Asking { .. } => return Act::Nothing,
            Stage::Holding { since, number } => (since, Act::Release(number)),
            Stage::Confirming { held_since, .. } => (held_since, Act::Nothing),
        };
        let held_ms = now.ms_since(held_since).min(hold_ms);
        self.next_at = self.next_at.plus_ms(interval_ms(held_ms) - interval_ms(0));
        act
    }
}

/// Later than every op that can come before the marks: the others have answered a moment ago, and write their marks within as much.
fn number_of(own: Ready, others: &[Ready], hold_ms: u64) -> u64 {
    let latest = others.iter().map(|other| other.now.min(own.now.plus_ms(AHEAD_MS_MAX)));
    let latest = latest.fold(own.now, UnixMs::max);
    let newest = others.iter().map(|other| other.newest).fold(own.newest, u64::max);
    latest.plus_ms(2 * patience_ms(hold_ms)).0.max(newest + 1)
}

#[cfg(test)]
mod tests;
