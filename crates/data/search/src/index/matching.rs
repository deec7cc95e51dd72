//! Finds the documents that match a filter. Each node searches only among the documents that earlier nodes have left.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::budget::{Budget, Halt};
use super::terms::{GAP, TermId, Terms};
use super::{Id, Index};
use crate::query::{Node, TextTerm};

/// The positions that a term takes. For SLOP, two values of a field are 100 words apart, as in Redis.
pub(super) fn positions_of(term: TermId) -> usize {
    if term == GAP { 100 } else { 1 }
}

/// The documents that pass a test. The test also returns its work.
pub(super) fn keep(
    ids: &RoaringBitmap,
    budget: &mut Budget<'_>,
    test: impl Fn(Id) -> (bool, usize),
) -> Result<RoaringBitmap, Halt> {
    let mut kept = Vec::new();
    for id in ids {
        let (passes, units) = test(id);
        budget.spend(2 + units)?;
        kept.extend(passes.then_some(id));
    }
    Ok(RoaringBitmap::from_sorted_iter(kept).expect("the ids ascend"))
}

/// A word or a phrase in one field: for each word, the terms that count.
pub(super) struct Expansion<'i> {
    pub(super) field: usize,
    terms: &'i Terms,
    words: Vec<Vec<TermId>>,
}

impl Expansion<'_> {
    fn is_at(&self, window: &[TermId]) -> bool {
        self.words.iter().zip(window).all(|(word, term)| word.binary_search(term).is_ok())
    }

    /// Adds the places of the word or the phrase in the document, and returns the work. The field begins at `at`.
    pub(super) fn add_places(
        &self,
        id: Id,
        mut at: usize,
        places: &mut Vec<Range<usize>>,
    ) -> usize {
        let sequence = self.terms.sequence(id);
        for window in sequence.windows(self.words.len()) {
            places.extend(self.is_at(window).then(|| at..at + window.len()));
            at += positions_of(window[0]);
        }
        8 + sequence.len() + places.len() * self.words.len()
    }

    /// How often the document has the word or the phrase, and the work of counting.
    pub(super) fn frequency(&self, id: Id) -> (usize, usize) {
        let sequence = self.terms.sequence(id);
        let count = match &self.words[..] {
            [word] if word.len() == 1 => sequence.iter().filter(|term| **term == word[0]).count(),
            words => sequence.windows(words.len()).filter(|window| self.is_at(window)).count(),
        };
        (count, sequence.len() / 4 + count * self.words.len())
    }

    fn documents(
        &self,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let mut found = self.terms.documents(&self.words[0], within, budget)?;
        if self.words.len() == 1 {
            return Ok(found);
        }
        for word in &self.words[1..] {
            found = self.terms.documents(word, &found, budget)?;
        }
        keep(&found, budget, |id| {
            let (count, units) = self.frequency(id);
            (count > 0, units)
        })
    }
}

/// The documents in which one of the expansions is found.
pub(super) fn documents_of(
    expansions: &[Expansion<'_>],
    within: &RoaringBitmap,
    budget: &mut Budget<'_>,
) -> Result<RoaringBitmap, Halt> {
    expansions
        .iter()
        .try_fold(RoaringBitmap::new(), |found, it| Ok(found | it.documents(within, budget)?))
}

/// Nodes of a lower rank run first in an intersection: their cost does not depend on the documents that are left.
fn rank(node: &Node) -> u8 {
    match node {
        Node::Tags { .. } | Node::Missing(_) | Node::All | Node::Optional(_) => 0,
        Node::Text(term) if term.words.len() == 1 => 1,
        Node::Weighted(_, inner) => rank(inner),
        Node::And(nodes) | Node::Or(nodes) => nodes.iter().map(rank).max().unwrap_or(0),
        Node::Range { .. } => 2,
        Node::Text(_) | Node::Circle { .. } => 3,
        Node::Not(inner) => rank(inner).max(3),
        Node::Near { .. } | Node::Close(..) => 4,
    }
}

impl Index {
    /// The fields that have all words of the term.
    pub(super) fn expand(
        &self,
        term: &TextTerm,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Expansion<'_>>, Halt> {
        let mut expansions = Vec::new();
        for &field in &term.fields {
            let terms = self.terms(field);
            let words: Vec<_> = term
                .words
                .iter()
                .map(|word| terms.expand(word, budget))
                .collect::<Result<_, _>>()?;
            expansions.extend(words.iter().all(|word| !word.is_empty()).then_some(Expansion {
                field,
                terms,
                words,
            }));
        }
        Ok(expansions)
    }

    fn intersection(
        &self,
        nodes: &[Node],
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_cached_key(|node| rank(node));
        let first = self.matches(nodes[0], within, budget)?;
        nodes[1..].iter().try_fold(first, |left, node| self.matches(node, &left, budget))
    }

    pub(super) fn matches(
        &self,
        node: &Node,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        if within.is_empty() {
            return Ok(RoaringBitmap::new());
        }
        budget.spend(16 + within.len() as usize / 64)?;
        match node {
            Node::All | Node::Optional(_) => Ok(within.clone()),
            Node::Weighted(_, inner) => self.matches(inner, within, budget),
            Node::Not(inner) => Ok(within - self.matches(inner, within, budget)?),
            Node::And(nodes) => self.intersection(nodes, within, budget),
            Node::Close(closeness, nodes) => {
                self.close((*closeness, nodes), self.intersection(nodes, within, budget)?, budget)
            }
            Node::Or(nodes) => nodes.iter().try_fold(RoaringBitmap::new(), |found, node| {
                Ok(found | self.matches(node, within, budget)?)
            }),
            Node::Text(term) => documents_of(&self.expand(term, budget)?, within, budget),
            Node::Tags { field, patterns } => {
                let (terms, mut tags) = (self.terms(*field), RoaringBitmap::new());
                for pattern in patterns {
                    tags.extend(terms.expand(pattern, budget)?);
                }
                terms.documents(&Vec::from_iter(tags), within, budget)
            }
            Node::Range { field, low, high } => {
                self.numbers(*field).in_range((*low, *high), within, budget)
            }
            Node::Circle { field, center, meters } => {
                self.numbers(*field).in_circle(*center, *meters, within, budget)
            }
            Node::Near { field, vector, radius } => {
                self.vectors(*field).in_range(vector, *radius, within, budget)
            }
            Node::Missing(field) => Ok(&self.columns[*field].missing & within),
        }
    }
}
