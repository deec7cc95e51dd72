//! Scores by BM25, with the constants of BM25STD in the page "Scoring documents" of Redis' manual.
//!
//! Invariant: a score depends only on its document, and on the counts of all shards together.

use roaring::RoaringBitmap;
use wire::varint::{put_u64, take_u64};

use super::budget::{Budget, Halt};
use super::matching::documents_of;
use super::{Id, Index};
use crate::query::Node;
use crate::schema::FieldKind;

const K1: f64 = 1.2;
const B: f64 = 0.75;

/// The number of documents, the number of their words, and then the number of documents with each scored term.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counts(Vec<u64>);

impl Counts {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.0.iter().for_each(|count| put_u64(&mut bytes, *count));
        bytes
    }

    /// The sum of the encoded counts of the shards.
    pub(crate) fn sum(messages: &[&[u8]]) -> Counts {
        let mut sums = Vec::<u64>::new();
        for mut message in messages.iter().copied() {
            for (at, count) in std::iter::from_fn(|| take_u64(&mut message)).enumerate() {
                sums.resize(sums.len().max(at + 1), 0);
                sums[at] = sums[at].saturating_add(count);
            }
        }
        Counts(sums)
    }

    fn get(&self, at: usize) -> f64 {
        self.0.get(at).map_or(0.0, |count| *count as f64)
    }
}

impl Index {
    pub(super) fn counts(&self, filter: &Node, budget: &mut Budget<'_>) -> Result<Counts, Halt> {
        let mut counts = vec![self.len(), self.visible_words];
        for (_, term) in filter.scored_terms() {
            counts.push(documents_of(&self.expand(term, budget)?, &self.visible, budget)?.len());
        }
        Ok(Counts(counts))
    }

    /// The scores of the documents, which `ids` lists in ascending order.
    pub(super) fn scores(
        &self,
        filter: &Node,
        counts: &Counts,
        (set, ids): (&RoaringBitmap, &[Id]),
        budget: &mut Budget<'_>,
    ) -> Result<Vec<f64>, Halt> {
        let documents = counts.get(0).max(1.0);
        let (mean_words, mut scores) = (counts.get(1).max(1.0) / documents, vec![0.0; ids.len()]);
        for (number, (weight, term)) in filter.scored_terms().into_iter().enumerate() {
            let with_term = counts.get(2 + number).min(documents);
            let rarity = (1.0 + (documents - with_term + 0.5) / (with_term + 0.5)).ln();
            let (expansions, mut at) = (self.expand(term, budget)?, 0);
            for id in documents_of(&expansions, set, budget)? {
                let mut frequency = 0.0;
                for expansion in &expansions {
                    let FieldKind::Text { weight } = self.schema.fields[expansion.field].kind
                    else {
                        continue;
                    };
                    let (count, units) = expansion.frequency(id);
                    budget.spend(16 + units)?;
                    frequency += weight * count as f64;
                }
                let length = f64::from(self.documents[id as usize].words) / mean_words;
                at += ids[at..].partition_point(|other| *other < id);
                scores[at] += weight * rarity * frequency * (K1 + 1.0)
                    / (frequency + K1 * (1.0 - B + B * length));
            }
        }
        scores.iter_mut().for_each(|score| *score *= self.schema.score);
        Ok(scores)
    }
}
