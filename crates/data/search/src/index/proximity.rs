//! How far apart the terms of a query stand in a document: for SLOP, INORDER and the scorer TFIDF.
//!
//! As in Redis, the text fields of a document count as one text, in the order of the schema.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::budget::{Budget, Halt};
use super::matching::{Expansion, keep, positions_of};
use super::{Id, Index};
use crate::query::{Closeness, Node};
use crate::schema::FieldKind;

/// The places of a word or a phrase, in ascending order.
type Places = Vec<Range<usize>>;

/// The fewest other words between one place of each term, in the order of the terms.
fn ordered_gap(terms: &[Places]) -> Option<usize> {
    let gap_from = |first: &Range<usize>| {
        let follow = |(end, gap): (usize, usize), places: &Places| {
            let next = places.get(places.partition_point(|place| place.start < end))?;
            Some((next.end, gap + next.start - end))
        };
        terms[1..].iter().try_fold((first.end, 0), follow).map(|(_, gap)| gap)
    };
    terms[0].iter().filter_map(gap_from).min()
}

/// The same in any order. The window slides by its first place.
fn unordered_gap(terms: &[Places]) -> Option<usize> {
    let (mut rests, mut least) = (Vec::from_iter(terms.iter().map(Vec::as_slice)), None::<usize>);
    while rests.iter().all(|rest| !rest.is_empty()) {
        let (end, words) = rests
            .iter()
            .fold((0, 0), |(end, words), rest| (rest[0].end.max(end), words + rest[0].len()));
        let first = rests.iter_mut().min_by_key(|rest| rest[0].start)?.split_off_first()?;
        let gap = (end - first.start).saturating_sub(words);
        least = Some(least.map_or(gap, |least| least.min(gap)));
    }
    least
}

impl Index {
    /// The position of the first word of a field.
    fn start_of(&self, field: usize, id: Id) -> usize {
        let is_text = |at: &usize| matches!(self.schema.fields[*at].kind, FieldKind::Text { .. });
        let length =
            |at| self.terms(at).sequence(id).iter().copied().map(positions_of).sum::<usize>();
        (0..field).filter(is_text).map(length).sum()
    }

    /// The fewest other words between the terms, and the work. `None`: the document lacks a term. There must be a term.
    pub(super) fn gap(
        &self,
        terms: &[Vec<Expansion<'_>>],
        is_ordered: bool,
        id: Id,
    ) -> (Option<usize>, usize) {
        let mut units = 0;
        let places_of = |expansions: &Vec<Expansion<'_>>| {
            let mut places = Places::new();
            for expansion in expansions {
                let start = self.start_of(expansion.field, id);
                units += expansion.field + start / 4 + expansion.add_places(id, start, &mut places);
            }
            places.sort_unstable_by_key(|place| (place.start, place.end));
            units += terms.len() * places.len();
            places
        };
        let places = Vec::from_iter(terms.iter().map(places_of));
        (if is_ordered { ordered_gap(&places) } else { unordered_gap(&places) }, units)
    }

    /// `matches` have all the nodes. A node with several text terms, such as a union, stands wherever one of its terms stands.
    pub(super) fn close(
        &self,
        (closeness, nodes): (Closeness, &[Node]),
        matches: RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let mut terms = Vec::new();
        for node in nodes.iter().filter(|node| !matches!(node, Node::Optional(_))) {
            let (own, mut expansions) = (node.scored_terms(), Vec::new());
            for (_, term) in &own {
                expansions.extend(self.expand(term, budget)?);
            }
            terms.extend((!own.is_empty()).then_some(expansions));
        }
        if terms.len() < 2 {
            return Ok(matches);
        }
        keep(&matches, budget, |id| {
            let (gap, units) = self.gap(&terms, closeness.is_ordered, id);
            (gap.is_some_and(|gap| closeness.slop.is_none_or(|slop| gap <= slop)), units)
        })
    }
}
