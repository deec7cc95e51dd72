//! The increments of one element, as a sum for each run.
//!
//! A *run* is a series of increments by one region, named by the stamp of its first. The region goes on with its run
//! until the run's last increment is stable. So a busy counter has one run for each region, however long one is away.
//!
//! ```text
//!   value = base + for each run (counted - replaced)
//!   run     +1 +1 +1 +1 +1 +1
//!                 ^ replaced: what a write had seen       ^ counted
//! ```
//!
//! Invariants
//! - `counted` and `replaced` only move on, to the tally with the later stamp. So the order of arrival does not matter.
//! - Runs are added to the base in the order of their last increments. Settled runs are the first in that order, so
//!   folding them changes no bit of a score, whenever a region does it.

use store::Kind;

use crate::amount::Amount;
use crate::change::Tally;
use crate::codec::fields;
use crate::plain;
use crate::stamp::Stamp;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Counter {
    /// The value without the runs. The store has the sum.
    pub(crate) base: Option<Box<[u8]>>,
    /// By the stamp of the first increment; few.
    runs: Vec<(Stamp, Run)>,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Run {
    pub(crate) counted: Tally,
    pub(crate) replaced: Tally,
}

impl Run {
    /// Moves on to what has been counted, and to what a write has seen.
    pub(crate) fn advance(&mut self, other: Run) {
        let later = |a: Tally, b: Tally| if b.last > a.last { b } else { a };
        self.counted = later(self.counted, other.counted);
        self.replaced = later(self.replaced, other.replaced);
    }

    /// What the run adds. `None`: all of its increments are replaced.
    pub(crate) fn amount(&self) -> Option<Amount> {
        let Run { counted, replaced } = self;
        (counted.last > replaced.last).then(|| counted.total.minus(replaced.total))
    }
}

impl Counter {
    pub(crate) fn new(base: Option<Box<[u8]>>) -> Counter {
        Counter { base, runs: Vec::with_capacity(1) }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = (Stamp, Run)> {
        self.runs.iter().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn advance(&mut self, began: Stamp, to: Run) {
        match self.runs.iter_mut().find(|(known, _)| *known == began) {
            Some((_, run)) => run.advance(to),
            None => self.runs.push((began, to)),
        }
        self.runs.sort_unstable_by_key(|(_, run)| run.counted.last);
    }

    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(Stamp) -> bool) {
        self.runs.retain(|(began, _)| is_kept(*began));
    }

    pub(crate) fn value(&self, kind: Kind) -> Option<Box<[u8]>> {
        let amounts = self.runs.iter().filter_map(|(_, run)| run.amount());
        amounts.fold(self.base.clone(), |value, amount| Some(add(kind, value, amount)))
    }

    /// Adds settled runs to the base, and forgets them.
    ///
    /// The base itself need not be settled. Its writer has confirmed these runs after writing it, so every write that
    /// can still arrive has seen both, and replaces both.
    pub(crate) fn fold(&mut self, kind: Kind, settled: Stamp) {
        let count = self.runs.partition_point(|(_, run)| run.counted.last <= settled);
        for amount in self.runs.drain(..count).filter_map(|(_, run)| run.amount()) {
            self.base = Some(add(kind, self.base.take(), amount));
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.base.as_ref().map_or(0, |base| base.len())
            + self.runs.capacity() * size_of::<(Stamp, Run)>()
    }
}

/// A missing value counts as 0. A text that is no number stays as it is.
fn add(kind: Kind, value: Option<Box<[u8]>>, amount: Amount) -> Box<[u8]> {
    if kind == Kind::Zset {
        let score = value.as_deref().and_then(plain::score_of).unwrap_or(0.0);
        return (score + amount.to_score()).to_le_bytes().into();
    }
    let Some(text) = value else { return amount.to_text().into() };
    Amount::parse(&text).map_or(text, |number| number.plus(amount).to_text().into())
}

fields!(Counter { base, runs });
fields!(Run { counted, replaced });
