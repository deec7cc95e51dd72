//! What was acknowledged and is gone: each client adds serials to a list of its own, and the list is read at the end.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use super::{Act, Micros, Operation, Outcome};
use crate::oracle::{self, Account, Verdict};

/// What happened to the writes of lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Losses {
    pub acknowledged: u64,
    pub verdict: Verdict,
    /// How long before the last answer of its master the oldest lost write was acknowledged.
    pub oldest: Micros,
}

impl AddAssign for Losses {
    fn add_assign(&mut self, other: Losses) {
        self.acknowledged += other.acknowledged;
        self.verdict += other.verdict;
        self.oldest = self.oldest.max(other.oldest);
    }
}

/// Compares a list (the serials that it held at the end) with what its client knows. `last_answers` is that of the whole instance
/// ([`super::masters::last_answers`]).
pub fn count(history: &[Operation], held: &[u64], last_answers: &BTreeMap<u64, Micros>) -> Losses {
    let (mut account, mut acknowledged) = (Account::default(), Vec::new());
    for operation in history {
        let Act::Add { serial } = operation.act else { continue };
        match operation.outcome {
            Outcome::Answered(_) => acknowledged.push((serial, operation)),
            Outcome::Unknown => account.unknown.push(serial),
            Outcome::Refused => account.refused += 1,
        }
    }
    account.acknowledged = acknowledged.iter().map(|(serial, _)| *serial).collect();
    let age = |write: &Operation| {
        let end = last_answers.get(&write.epoch).copied().unwrap_or(write.ended);
        end.saturating_sub(write.ended)
    };
    let lost = acknowledged.iter().filter(|(serial, _)| !held.contains(serial));
    let oldest = lost.map(|(_, write)| age(write)).max().unwrap_or(0);
    let acknowledged = account.acknowledged.len() as u64;
    Losses { acknowledged, verdict: oracle::compare(held, &account), oldest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_loss_counts_from_the_end_of_its_master() {
        let write = |serial: u64, epoch, outcome| {
            let (called, ended) = (10 * serial, 10 * serial + 5);
            let act = Act::Add { serial };
            Operation { client: 0, key: 0, act, called, ended, outcome, epoch }
        };
        let answered = Outcome::Answered(0);
        let history = [
            write(1, 1, answered),
            write(2, 1, answered),
            write(3, 1, answered),
            write(4, 1, Outcome::Unknown),
            write(5, 1, Outcome::Refused),
            write(6, 2, answered),
        ];
        let ends = BTreeMap::from([(1, 60), (2, 90)]);
        let clean = Losses { acknowledged: 4, ..Losses::default() };
        assert_eq!(count(&history, &[1, 2, 3, 6], &ends), clean);
        assert_eq!(count(&history, &[1, 2, 3, 4, 6], &ends), clean);
        let lost = count(&history, &[1, 6], &ends);
        assert_eq!((lost.verdict.lost, lost.oldest), (2, 60 - 25));
        assert_eq!(count(&history, &[1, 2, 3, 5, 6], &ends).verdict.invented, 1);
        assert_eq!(count(&history, &[1, 2, 2, 3, 6], &ends).verdict.doubled, 1);
    }
}
