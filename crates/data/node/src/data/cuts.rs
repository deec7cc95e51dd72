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
//! This module decides, and knows neither sockets nor a log. Why it is right: `docs/internals/design/backup.md`.
//!
//! Invariants
//! - From its mark on a master writes nothing for [`HOLD_MS`], unless the one who draws has said that the cut is over. A lost link
//!   does not end that: the answer may be on its way.
//! - The first shard gets its mark last, and only while all others certainly hold.
//! - The numbers of cuts grow, and no op before a cut is younger than its number.

use base::{Tick, UnixMs};

/// How long a mark keeps a master from writing, ms.
pub(crate) const HOLD_MS: u64 = 20;
/// How long the first shard waits for answers, ms. The difference is for clocks that do not run equally fast.
const DRAW_MS: u64 = 15;
/// How long a cut waits for open transactions, ms.
const POSTPONE_MS_MAX: u64 = 250;
/// Between two cuts.
const EVERY_MS: u64 = 1_000;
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

    /// A master writes nothing before this time. One that has just become it holds for the master that wrote the mark.
    pub(crate) fn held_until(&self) -> Option<Tick> {
        self.known_at.map(|at| at.plus_ms(HOLD_MS))
    }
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
}

/// The master of the first shard, as the one who draws cuts.
#[derive(Debug, Default)]
pub(crate) struct CutCoordinator {
    stage: Stage,
    /// The next cut is not begun before.
    next_at: Tick,
    /// When the current cut was first postponed.
    postponed_at: Option<Tick>,
}

impl CutCoordinator {
    /// Whether others have been asked, and it matters what they say.
    pub(crate) fn is_waiting(&self) -> bool {
        self.stage != Stage::Idle
    }

    /// Whether there is nothing to wait for, and no cut is due.
    pub(crate) fn is_idle(&self, now: Tick) -> bool {
        !self.is_waiting() && now < self.next_at
    }

    /// One look. `now` must be read after `heard`: what was heard was true until then. `own`: what this master would answer
    /// itself; `None`: it may draw no cut.
    pub(crate) fn step(&mut self, now: Tick, heard: Heard, own: Option<Ready>) -> Act {
        let Some(own) = own else { return self.give_up() };
        match (self.stage, heard) {
            (Stage::Idle, _) if now < self.next_at => Act::Nothing,
            (Stage::Idle, _) => {
                self.next_at = now.plus_ms(EVERY_MS);
                self.stage = Stage::Asking { since: now };
                Act::Ask
            }
            (Stage::Asking { since } | Stage::Holding { since, .. }, _)
                if now.ms_since(since) >= DRAW_MS =>
            {
                self.give_up()
            }
            (_, Heard::Nothing) => Act::Nothing,
            (Stage::Asking { .. }, Heard::Ready(others)) => {
                // A newer mark than its own is of a cut that was given up: the writes before it are in no cut yet.
                let is_open = |other: &Ready| other.has_written || other.newest > own.newest;
                if !own.has_written && !others.iter().any(is_open) {
                    return self.give_up();
                }
                let number = number_of(own, &others);
                self.stage = Stage::Holding { since: now, number };
                Act::Hold(number)
            }
            (Stage::Holding { number, .. }, Heard::Held) => {
                self.stage = Stage::Idle;
                Act::Write(number)
            }
            (Stage::Asking { .. } | Stage::Holding { .. }, _) => self.give_up(),
        }
    }

    /// A master has open transactions, which a cut must not divide. The next step asks again, unless the cut has waited too long.
    pub(crate) fn postpone(&mut self, now: Tick) {
        let since = self.postponed_at.filter(|at| now.ms_since(*at) < EVERY_MS).unwrap_or(now);
        (self.stage, self.postponed_at) = (Stage::Idle, Some(since));
        if now.ms_since(since) < POSTPONE_MS_MAX {
            self.next_at = now;
        }
    }

    fn give_up(&mut self) -> Act {
        match std::mem::take(&mut self.stage) {
            Stage::Idle | Stage::Asking { .. } => Act::Nothing,
            Stage::Holding { number, .. } => Act::Release(number),
        }
    }
}

/// Later than every op that can come before the marks: the others have answered up to [`DRAW_MS`] ago, and write their marks within
/// as much.
fn number_of(own: Ready, others: &[Ready]) -> u64 {
    let latest = others.iter().map(|other| other.now.min(own.now.plus_ms(AHEAD_MS_MAX)));
    let latest = latest.fold(own.now, UnixMs::max);
    let newest = others.iter().map(|other| other.newest).fold(own.newest, u64::max);
    latest.plus_ms(2 * DRAW_MS).0.max(newest + 1)
}

#[cfg(test)]
mod tests;
