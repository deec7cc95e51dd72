//! The epoch history of a log: which master's epoch wrote which stretch of it.
//!
//! ```text
//!   masterships   (epoch 1, first 1)      (epoch 4, first 101)   (epoch 5, first 160)
//!   OpIDs         1 .............. 100    101 ............ 159   160 ........... end
//! ```
//!
//! Invariants
//! - Epochs and first OpIDs both grow strictly from mastership to mastership: a mastership that wrote nothing is
//!   replaced by the next one.
//! - Two logs of one shard that agree on a mastership hold the same records in it, as far as both reach:
//!   an epoch has one master, and that master writes each OpID once.
//! - Each mastership begins at a group boundary, so the common point of two logs is one too.
//! - A history is bounded: beyond [`MASTERSHIPS_COUNT_MAX`] the oldest masterships are forgotten. It then begins after
//!   OpID 1, with a mastership whose first op may lie before. Two histories are compared from the first mastership that
//!   both know.

use std::fmt;
use std::str::FromStr;

use base::{Epoch, OpId, Position};

/// Masterships that a history holds at most, whatever a peer or a file says.
pub const MASTERSHIPS_COUNT_MAX: usize = 1 << 16;
/// Masterships that are left when it would hold more: a node that was away for longer fetches all data.
const MASTERSHIPS_KEPT: usize = 1 << 14;

/// One epoch's stretch of the log: from `first` up to the next mastership's first.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Mastership {
    pub epoch: Epoch,
    pub first: OpId,
}

/// All masterships of a log, oldest first. Text form: `epoch:first` joined by commas, `-` when empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    masterships: Vec<Mastership>,
}

/// Why a mastership cannot follow, or a text is no history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("epoch {new} does not follow epoch {newest}")]
    OldEpoch { new: Epoch, newest: Epoch },
    #[error("epoch {new} would begin at OpID {first}, before epoch {newest} does")]
    BeginsBefore { new: Epoch, first: OpId, newest: Epoch },
    #[error("not an epoch history")]
    NotAHistory,
}

impl History {
    pub fn masterships(&self) -> &[Mastership] {
        &self.masterships
    }

    /// The newest epoch, or zero.
    pub fn newest(&self) -> Epoch {
        self.masterships.last().map_or(Epoch(0), |mastership| mastership.epoch)
    }

    /// Adds the next mastership. One that begins where the newest begins replaces it, and the newest itself, as long as
    /// it has written nothing, may begin again: its node was started anew.
    pub fn begin(&mut self, epoch: Epoch, first: OpId) -> Result<(), HistoryError> {
        if let Some(newest) = self.masterships.last().copied() {
            if newest == (Mastership { epoch, first }) {
                return Ok(());
            }
            if epoch <= newest.epoch {
                return Err(HistoryError::OldEpoch { new: epoch, newest: newest.epoch });
            }
            if first < newest.first {
                let newest = newest.epoch;
                return Err(HistoryError::BeginsBefore { new: epoch, first, newest });
            }
            if first == newest.first {
                self.masterships.pop();
            }
        }
        if self.masterships.len() == MASTERSHIPS_COUNT_MAX {
            self.masterships.drain(..MASTERSHIPS_COUNT_MAX - MASTERSHIPS_KEPT + 1);
        }
        self.masterships.push(Mastership { epoch, first });
        Ok(())
    }

    /// Notes that the record `opid` was written in `epoch`: begins a mastership when that is news.
    pub fn observe(&mut self, epoch: Epoch, opid: OpId) -> Result<(), HistoryError> {
        if self
            .masterships
            .last()
            .is_some_and(|newest| newest.epoch == epoch && newest.first <= opid)
        {
            return Ok(());
        }
        self.begin(epoch, opid)
    }

    /// Whether the mastership that wrote `opid` was forgotten.
    pub(crate) fn has_forgotten(&self, opid: u64) -> bool {
        opid > 0 && self.masterships.first().is_some_and(|oldest| opid < oldest.first.get())
    }

    /// The epoch in which `opid` was (or would be) written; zero before the first mastership.
    pub fn epoch_of(&self, opid: u64) -> Epoch {
        let after = self.masterships.partition_point(|mastership| mastership.first.get() <= opid);
        after.checked_sub(1).map_or(Epoch(0), |at| self.masterships[at].epoch)
    }

    /// The position of a log with this history that ends at `opid`.
    pub fn position(&self, opid: u64) -> Position {
        Position { epoch: self.epoch_of(opid), opid }
    }

    /// Forgets the masterships that begin behind `opid`.
    pub fn truncate_after(&mut self, opid: u64) {
        self.masterships.retain(|mastership| mastership.first.get() <= opid);
    }

    /// The last OpID up to which this log (ending at `end`) and the other one hold the same records.
    pub fn common_point(&self, end: u64, other: &History, other_end: u64) -> u64 {
        let Some((mut at, mut other_at)) = self.align(other) else { return 0 };
        let mut common = 0;
        let mut is_first = true;
        loop {
            let here = self.stretch(at, end);
            let there = other.stretch(other_at, other_end);
            let (Some((mastership, last)), Some((other_mastership, other_last))) = (here, there)
            else {
                return common;
            };
            if mastership != other_mastership && !is_first {
                return common;
            }
            common = last.min(other_last);
            if last != other_last {
                return common;
            }
            (at, other_at, is_first) = (at + 1, other_at + 1, false);
        }
    }

    /// Where both histories have the first mastership that both know; `None`: there is none. Before it their logs are
    /// the same, as its master wrote behind what it had, and both have that from it.
    fn align(&self, other: &History) -> Option<(usize, usize)> {
        let (ours, theirs) = (self.masterships.first()?, other.masterships.first()?);
        if ours == theirs {
            return Some((0, 0));
        }
        let find = |masterships: &[Mastership], epoch| {
            masterships.binary_search_by_key(&epoch, |r| r.epoch).ok()
        };
        // The one that begins later must have forgotten something.
        if ours.epoch >= theirs.epoch && ours.first > OpId::FIRST {
            Some((0, find(&other.masterships, ours.epoch)?))
        } else if theirs.epoch >= ours.epoch && theirs.first > OpId::FIRST {
            Some((find(&self.masterships, theirs.epoch)?, 0))
        } else {
            None
        }
    }

    /// The mastership at index `at` and the last OpID it wrote in a log that ends at `end`.
    fn stretch(&self, at: usize, end: u64) -> Option<(Mastership, u64)> {
        let mastership = *self.masterships.get(at)?;
        if mastership.first.get() > end {
            return None;
        }
        let last = self.masterships.get(at + 1).map_or(end, |next| end.min(next.first.get() - 1));
        Some((mastership, last))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.masterships.is_empty() {
            return f.write_str("-");
        }
        for (at, mastership) in self.masterships.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{}:{}", mastership.epoch, mastership.first)?;
        }
        Ok(())
    }
}

impl FromStr for History {
    type Err = HistoryError;

    fn from_str(text: &str) -> Result<History, HistoryError> {
        let mut history = History::default();
        if text == "-" {
            return Ok(history);
        }
        for part in text.split(',') {
            let (epoch, first) = part.split_once(':').ok_or(HistoryError::NotAHistory)?;
            let epoch = epoch.parse().map(Epoch).map_err(|_| HistoryError::NotAHistory)?;
            let first = first.parse().ok().and_then(OpId::new).ok_or(HistoryError::NotAHistory)?;
            history.begin(epoch, first)?;
        }
        Ok(history)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(text: &str) -> History {
        text.parse().unwrap()
    }

    #[test]
    fn common_point_table() {
        let check = |a: &str, a_end: u64, b: &str, b_end: u64, expect: u64| {
            let (left, right) = (history(a), history(b));
            assert_eq!(
                left.common_point(a_end, &right, b_end),
                expect,
                "{a} {a_end} / {b} {b_end}"
            );
            assert_eq!(
                right.common_point(b_end, &left, a_end),
                expect,
                "{b} {b_end} / {a} {a_end}"
            );
        };
        // nothing in common
        check("-", 0, "-", 0, 0);
        check("-", 0, "1:1", 10, 0);
        check("1:1", 10, "2:1", 10, 0);
        // same mastership, one is behind
        check("1:1", 10, "1:1", 7, 7);
        check("1:1", 10, "1:1", 10, 10);
        check("1:1,3:11", 20, "1:1", 10, 10);
        check("1:1,3:11", 20, "1:1", 4, 4);
        // the old master went on alone
        check("1:1,3:11", 20, "1:1", 15, 10);
        check("1:1,3:11", 11, "1:1", 5000, 10);
        // two masters after the same point, neither saw the other
        check("1:1,2:11", 30, "1:1,3:11", 12, 10);
        check("1:1,2:8", 30, "1:1,3:11", 12, 7);
        // promoted, and wrote nothing yet
        check("1:1,3:11", 10, "1:1", 10, 10);
        check("1:1,3:11", 10, "1:1", 12, 10);
        check("1:1,3:11", 10, "1:1,2:11", 10, 10);
        // an epoch without writes stands in neither history
        check("1:1,4:11", 20, "1:1,4:11", 15, 15);
        // divergence in an older mastership, although the newest epochs are equal
        check("1:1,2:6,5:11", 20, "1:1,3:6,5:11", 20, 5);
    }

    /// Masterships of ten ops each, of the epochs `from..=to`.
    fn flapping(from: u64, to: u64) -> History {
        let mut masterships = History::default();
        for epoch in from..=to {
            masterships.begin(Epoch(epoch), OpId::new(epoch * 10 - 9).unwrap()).unwrap();
        }
        masterships
    }

    #[test]
    fn a_history_is_bounded_and_can_be_read_again() {
        let count = MASTERSHIPS_COUNT_MAX as u64;
        assert_eq!(flapping(1, count).masterships().len(), MASTERSHIPS_COUNT_MAX);
        let long = flapping(1, count + 1);
        assert_eq!(long.masterships().len(), MASTERSHIPS_KEPT);
        assert_eq!(long.newest(), Epoch(count + 1));
        assert_eq!(history(&long.to_string()), long);
        assert!(long.has_forgotten(1) && !long.has_forgotten(count * 10));
        // What an older program wrote without a bound.
        let text: Vec<String> = (1..=count + 1).map(|n| format!("{n}:{}", n * 10 - 9)).collect();
        assert_eq!(history(&text.join(",")), long);
    }

    #[test]
    fn histories_with_and_without_their_beginning_have_a_common_point() {
        let check = |a: &History, a_end: u64, b: &History, b_end: u64, expect: u64| {
            assert_eq!(a.common_point(a_end, b, b_end), expect);
            assert_eq!(b.common_point(b_end, a, a_end), expect);
        };
        let (whole, late, later) = (flapping(1, 9), flapping(4, 9), flapping(6, 9));
        check(&whole, 90, &late, 90, 90);
        check(&whole, 85, &late, 90, 85);
        check(&late, 90, &later, 90, 90);
        check(&later, 90, &whole, 55, 55);
        // The mastership in which a history begins may have begun before: recovery reads one segment only.
        check(&whole, 90, &history("4:35,5:41,6:51,7:61,8:71,9:81"), 90, 90);
        // another master since
        check(&late, 90, &history("1:1,2:11,3:21,4:31,5:41,10:45"), 99, 44);
        // away for so long that it is not known whether this is the same log
        check(&later, 90, &flapping(1, 3), 30, 0);
        // another shard, or none
        check(&late, 90, &history("20:1"), 90, 0);
        check(&late, 90, &History::default(), 0, 0);
    }

    #[test]
    fn a_mastership_without_writes_is_replaced() {
        let mut masterships = history("1:1");
        masterships.begin(Epoch(2), OpId::new(11).unwrap()).unwrap();
        masterships.begin(Epoch(3), OpId::new(11).unwrap()).unwrap();
        assert_eq!(masterships, history("1:1,3:11"));
        assert_eq!(masterships.begin(Epoch(3), OpId::new(12).unwrap()).unwrap_err(), {
            HistoryError::OldEpoch { new: Epoch(3), newest: Epoch(3) }
        });
    }

    #[test]
    fn epochs_of_ops() {
        let masterships = history("2:1,4:11");
        let check =
            |opid: u64, epoch: u64| assert_eq!(masterships.epoch_of(opid), Epoch(epoch), "{opid}");
        check(0, 0);
        check(1, 2);
        check(10, 2);
        check(11, 4);
        check(999, 4);
    }

    #[test]
    fn text_round_trips_and_foreign_text_is_refused() {
        for text in ["-", "1:1", "1:1,3:11"] {
            assert_eq!(history(text).to_string(), text);
        }
        for text in ["", "1", "1:0", "1:1,", "2:1,1:5", "1:5,2:1", "x:1"] {
            assert!(text.parse::<History>().is_err(), "{text}");
        }
    }
}
