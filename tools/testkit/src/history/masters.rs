//! Never two masters at one time, as clients see it, and how long there was none.
//!
//! ```text
//!   epoch 4   |-- set --|                |-- get --|   asked after a later master had answered: wrong, whatever it says
//!   epoch 5                  |-- set --|
//! ```

use std::collections::BTreeMap;

use super::{Micros, Operation};

/// A master that answered though a later one had answered before it was asked; both are indexes of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Overlap {
    pub older: usize,
    pub newer: usize,
}

/// Judges all operations on one instance, in any order.
pub fn overlap(history: &[Operation]) -> Option<Overlap> {
    let mut answers: Vec<usize> =
        (0..history.len()).filter(|at| history[*at].is_answered()).collect();
    let mut calls = answers.clone();
    answers.sort_unstable_by_key(|at| history[*at].ended);
    calls.sort_unstable_by_key(|at| history[*at].called);
    let mut answers = answers.into_iter().peekable();
    let mut newest: Option<usize> = None;
    for older in calls {
        while let Some(at) = answers.next_if(|at| history[*at].ended < history[older].called) {
            if newest.is_none_or(|newest| history[at].epoch > history[newest].epoch) {
                newest = Some(at);
            }
        }
        if let Some(newer) = newest.filter(|newer| history[*newer].epoch > history[older].epoch) {
            return Some(Overlap { older, newer });
        }
    }
    None
}

/// When the master of each epoch last answered a write.
pub fn last_answers(history: &[Operation]) -> BTreeMap<u64, Micros> {
    let mut last = BTreeMap::new();
    for write in history.iter().filter(|operation| operation.is_write() && operation.is_answered())
    {
        let ended = last.entry(write.epoch).or_insert(write.ended);
        *ended = write.ended.max(*ended);
    }
    last
}

/// Longest time, from `from` on, in which no client had an answer to a write.
pub fn longest_gap(history: &[Operation], from: Micros) -> Micros {
    let writes = history.iter().filter(|operation| operation.is_write() && operation.is_answered());
    let mut answers: Vec<Micros> = writes.map(|write| write.ended.max(from)).collect();
    answers.push(from);
    answers.sort_unstable();
    answers.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Act, Outcome};

    /// (epoch, called, ended) of answered writes.
    fn history(writes: &[(u64, u64, u64)]) -> Vec<Operation> {
        let make = |&(epoch, called, ended): &(u64, u64, u64)| {
            let (act, outcome) = (Act::Set(1), Outcome::Answered(0));
            Operation { client: 0, key: 0, act, called, ended, outcome, epoch }
        };
        writes.iter().map(make).collect()
    }

    #[test]
    fn two_masters_are_seen() {
        for (writes, expect) in [
            (&[(1, 0, 1), (1, 2, 3), (2, 4, 5)][..], None),
            // Asked before the next one had answered: its answer may have been under way.
            (&[(1, 0, 9), (2, 4, 5)], None),
            (&[(1, 0, 9), (2, 4, 5), (1, 6, 7)], Some((2, 1))),
            (&[(1, 6, 7), (2, 0, 1)], Some((0, 1))),
            (&[(1, 0, 1), (3, 2, 3), (2, 4, 5), (3, 6, 7)], Some((2, 1))),
        ] {
            let expect = expect.map(|(older, newer)| Overlap { older, newer });
            assert_eq!(overlap(&history(writes)), expect, "{writes:?}");
        }
        let mut unanswered = history(&[(1, 0, 1), (2, 2, 3), (1, 4, 5)]);
        unanswered[2].outcome = Outcome::Unknown;
        assert_eq!(overlap(&unanswered), None);
    }

    #[test]
    fn gaps_and_ends_are_measured() {
        let history = history(&[(1, 0, 10), (1, 20, 30), (2, 60, 90), (2, 91, 95)]);
        assert_eq!(longest_gap(&history, 0), 60);
        assert_eq!(longest_gap(&history, 50), 40, "what was before does not count");
        assert_eq!(last_answers(&history), BTreeMap::from([(1, 30), (2, 95)]));
    }
}
