//! Scores by BM25 and TF-IDF. Source of the formulas and constants: the page "Scoring documents" of Redis' manual.
//!
//! Invariant: a score depends only on its document, and on the counts of all shards together.

use roaring::RoaringBitmap;
use wire::varint::{put_u64, take_u64};

use super::budget::{Budget, Halt};
use super::matching::documents_of;
use super::terms::GAP;
use super::{Id, Index};
use crate::query::Node;
use crate::schema::FieldKind;
use crate::words::Words;
use crate::{not_built, shown};

const K1: f64 = 1.2;
const B: f64 = 0.75;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scorer {
    Bm25,
    /// The hyperbolic tangent of BM25 divided by this factor.
    Bm25Tanh(usize),
    /// Frequencies count relative to the most frequent word of the document.
    TfIdf,
    /// Frequencies count relative to the length of the document.
    TfIdfByLength,
    /// The score of the index, whatever the query.
    Document,
}

impl Scorer {
    pub(crate) fn named(name: &[u8], tanh_factor: usize) -> crate::Result<Scorer> {
        let scorers = [
            ("BM25STD", Scorer::Bm25),
            ("BM25", Scorer::Bm25),
            ("BM25STD.TANH", Scorer::Bm25Tanh(tanh_factor)),
            ("TFIDF", Scorer::TfIdf),
            ("TFIDF.DOCNORM", Scorer::TfIdfByLength),
            ("DOCSCORE", Scorer::Document),
        ];
        Words(&[name])
            .choice(&scorers)
            .ok_or_else(|| not_built(format_args!("SCORER {}", shown(name))))
    }
}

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
        (scorer, filter): (Scorer, &Node),
        counts: &Counts,
        (set, ids): (&RoaringBitmap, &[Id]),
        budget: &mut Budget<'_>,
    ) -> Result<Vec<f64>, Halt> {
        let (documents, is_tf_idf) =
            (counts.get(0).max(1.0), matches!(scorer, Scorer::TfIdf | Scorer::TfIdfByLength));
        let (mean_words, mut scores) = (counts.get(1).max(1.0) / documents, vec![0.0; ids.len()]);
        // Only for TF-IDF: the two latest terms, and for each document the squares of the distances of successive terms.
        let (mut pair, mut spreads) =
            (Vec::new(), vec![0.0; if is_tf_idf { ids.len() } else { 0 }]);
        for (number, (weight, term)) in filter.scored_terms().into_iter().enumerate() {
            let with_term = counts.get(2 + number).min(documents);
            let rarity = match is_tf_idf {
                true => (1.0 + documents / with_term.max(1.0)).log2(),
                false => (1.0 + (documents - with_term + 0.5) / (with_term + 0.5)).ln(),
            };
            pair.drain(..pair.len().saturating_sub(1));
            pair.push(self.expand(term, budget)?);
            let (expansions, mut at) = (&pair[pair.len() - 1], 0);
            for id in documents_of(expansions, set, budget)? {
                let mut frequency = 0.0;
                for expansion in expansions {
                    let (count, units) = expansion.frequency(id);
                    budget.spend(16 + units)?;
                    frequency += self.weight(expansion.field) * count as f64;
                }
                at += ids[at..].partition_point(|other| *other < id);
                if !is_tf_idf {
                    let length = f64::from(self.documents[id as usize].words) / mean_words;
                    scores[at] += weight * rarity * frequency * (K1 + 1.0)
                        / (frequency + K1 * (1.0 - B + B * length));
                    continue;
                }
                scores[at] += weight * rarity * frequency;
                if pair.len() == 2 {
                    let (gap, units) = self.gap(&pair, false, id);
                    budget.spend(units)?;
                    spreads[at] += gap.map_or(0.0, |gap| (gap as f64 + 1.0).powi(2));
                }
            }
        }
        for (at, score) in scores.iter_mut().enumerate() {
            *score *= self.schema.score;
            if let Scorer::Bm25Tanh(factor) = scorer {
                *score = (*score / factor as f64).tanh();
            } else if is_tf_idf && *score > 0.0 {
                *score /= self.norm(scorer, ids[at], budget)? * f64::max(spreads[at], 1.0).sqrt();
            }
        }
        Ok(scores)
    }

    /// 0 for a field that is no text.
    fn weight(&self, field: usize) -> f64 {
        if let FieldKind::Text { weight } = self.schema.fields[field].kind { weight } else { 0.0 }
    }

    /// The weighted length of a document, or the weighted frequency of its most frequent word in one field.
    fn norm(&self, scorer: Scorer, id: Id, budget: &mut Budget<'_>) -> Result<f64, Halt> {
        let mut norm = 0.0;
        for field in (0..self.columns.len()).filter(|field| self.weight(*field) > 0.0) {
            let mut words =
                Vec::from_iter(self.terms(field).sequence(id).iter().filter(|term| **term != GAP));
            budget.spend(8 * (1 + words.len()))?;
            if scorer == Scorer::TfIdfByLength {
                norm += self.weight(field) * words.len() as f64;
            } else {
                words.sort_unstable();
                let most = words.chunk_by(PartialEq::eq).map(<[_]>::len).max().unwrap_or(0);
                norm = f64::max(norm, self.weight(field) * most as f64);
            }
        }
        Ok(norm)
    }
}
