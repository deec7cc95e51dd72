//! Chooses the hits of a query from an index alone, so that another thread can do this work.

use std::cmp::Ordering;
use std::ops::Bound;

use roaring::RoaringBitmap;

use super::budget::{Budget, Halt};
use super::matching::keep;
use super::vectors::Within;
use super::{Counts, Id, Index, Key, Scorer, Values};
use crate::aggregate::Reduced;
use crate::query::{Node, Query};
use crate::schema::{Field, FieldKind, Schema};
use crate::value::Value;
use crate::{IsOver, ROWS_MAX, error};

/// The work that a request asks of an index.
#[derive(Debug)]
pub struct Selection {
    pub(crate) query: Query,
    /// INKEYS.
    pub(crate) keys: Option<Vec<Vec<u8>>>,
    /// Only greater keys are hits. The order must be that of the keys.
    pub(crate) after: Option<Vec<u8>>,
    pub(crate) order: Order,
    /// The number of hits that can reach the reply. `None`: all hits.
    pub(crate) wanted: Option<usize>,
    /// The query has text terms, and their scores are used.
    pub(crate) has_scores: bool,
    pub(crate) scorer: Scorer,
    /// FT.HYBRID: the search by the vector. The other fields describe the search by the text.
    pub(crate) vector_search: Option<Box<Selection>>,
    /// Those of all shards. `None`: those of this index.
    pub counts: Option<Counts>,
    /// Only the counts are asked for.
    pub only_counts: bool,
    /// FT.TAGVALS: the hits are the tags of this field, and no documents.
    pub(crate) tags_of: Option<usize>,
    /// The rows are reduced while they are read, so their number has no limit.
    pub(crate) reduced: Option<Reduced>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    Score,
    Distance {
        is_descending: bool,
    },
    /// By a field whose values the index has.
    Column {
        field: usize,
        is_descending: bool,
    },
    /// By values that only the store has.
    Unknown,
}

#[derive(Debug, Default)]
pub(crate) struct Selected {
    pub(crate) total: u64,
    pub(crate) hits: Hits,
    /// Only if nothing else was asked for.
    pub(crate) counts: Option<Counts>,
}

/// A list for each part of a hit. A list that the query does not use is empty, so a plain hit takes 16 bytes.
#[derive(Debug, Default)]
pub(crate) struct Hits {
    keys: Vec<Key>,
    scores: Vec<f64>,
    /// The score of all hits, if `scores` is empty.
    plain_score: f64,
    distances: Vec<Option<f32>>,
    /// A list for each earlier probe of the query.
    earlier_distances: Vec<Vec<Option<f32>>>,
    sort_keys: Vec<Value>,
}

impl Hits {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn pop(&mut self) -> Option<Hit> {
        Some(Hit {
            key: self.keys.pop()?,
            score: self.scores.pop().unwrap_or(self.plain_score),
            distance: self.distances.pop().flatten(),
            earlier_distances: self
                .earlier_distances
                .iter_mut()
                .map(|it| it.pop().flatten())
                .collect(),
            sort_key: self.sort_keys.pop().unwrap_or_default(),
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.keys.capacity() * size_of::<Key>()
            + self.scores.capacity() * size_of::<f64>()
            + self.distances.capacity()
                * size_of::<Option<f32>>()
                * (1 + self.earlier_distances.len())
            + self.sort_keys.capacity() * size_of::<Value>()
    }
}

#[derive(Debug)]
pub(crate) struct Hit {
    pub(crate) key: Key,
    pub(crate) score: f64,
    pub(crate) distance: Option<f32>,
    pub(crate) earlier_distances: Vec<Option<f32>>,
    /// Only for [`Order::Column`].
    pub(crate) sort_key: Value,
}

#[derive(Clone, Copy)]
struct Candidate {
    id: Id,
    score: f64,
    distance: Option<f32>,
}

impl Selection {
    /// Without scores, and without further conditions.
    pub(crate) fn plain(query: Query, order: Order, wanted: Option<usize>) -> Selection {
        let (keys, after, has_scores, vector_search, counts, only_counts, tags_of, reduced) =
            Default::default();
        let scorer = Scorer::Bm25;
        Selection {
            query,
            keys,
            after,
            order,
            wanted,
            has_scores,
            scorer,
            vector_search,
            counts,
            only_counts,
            tags_of,
            reduced,
        }
    }

    pub fn needs_counts(&self) -> bool {
        self.has_scores
    }

    /// The number of leading fields that must be [filled](Index::filled_fields).
    pub fn fields_needed(&self, schema: &Schema) -> usize {
        // A score depends on the length of all texts.
        let is_scored =
            |field: &Field| self.has_scores && matches!(field.kind, FieldKind::Text { .. });
        let sorted = if let Order::Column { field, .. } = self.order { Some(field) } else { None };
        let probed = self.query.probe.as_ref().map(|probe| probe.field);
        let others = [schema.fields.iter().rposition(is_scored), sorted, probed, self.tags_of];
        let of_vector = self.vector_search.as_ref().map_or(0, |it| it.fields_needed(schema));
        others
            .into_iter()
            .flatten()
            .map(|field| field + 1)
            .fold(self.query.filter.fields_needed().max(of_vector), usize::max)
    }
}

/// A missing value comes last in both directions.
fn directed<T>(
    pair: [Option<T>; 2],
    is_descending: bool,
    compare: impl Fn(&T, &T) -> Ordering,
) -> Ordering {
    match pair {
        [Some(a), Some(b)] if is_descending => compare(&b, &a),
        [Some(a), Some(b)] => compare(&a, &b),
        [a, b] => a.is_none().cmp(&b.is_none()),
    }
}

impl Index {
    pub(crate) fn select(
        &self,
        selection: &Selection,
        is_trial: bool,
        is_over: IsOver<'_>,
    ) -> Result<Selected, Halt> {
        let (budget, filter) = (&mut Budget::new(is_trial, is_over), &selection.query.filter);
        let mut selected = Selected::default();
        if selection.only_counts {
            return Ok(Selected { counts: Some(self.counts(filter, budget)?), ..selected });
        } else if let Some(field) = selection.tags_of {
            return Ok(Selected { hits: self.tags(field, budget)?, ..selected });
        }
        let named = selection.keys.as_ref().map(|keys| {
            RoaringBitmap::from_iter(keys.iter().filter_map(|key| self.ids.get(&key[..])))
                & &self.visible
        });
        let (query, within) = (&selection.query, named.as_ref().unwrap_or(&self.visible));
        let matches = match (query.nearest, filter) {
            (None, _) => self.matches(filter, within, budget)?,
            // A copy of the set would cost more with each document.
            (Some(_), Node::All) => self.nearest(query, within, budget)?,
            (Some(_), _) => self.nearest(query, &self.matches(filter, within, budget)?, budget)?,
        };
        selected.total = matches.len();
        let candidates = self.best(selection, matches, budget)?;
        if candidates.len() > ROWS_MAX && selection.reduced.is_none() {
            let text = format_args!(
                "the query reads more than {ROWS_MAX} documents of a shard. Use a narrower query, or sort by a field with SORTABLE"
            );
            return Err(Halt::Refused(error(text)));
        }
        budget.spend(32 * candidates.len())?;
        let each = candidates.iter();
        let keys = each.clone().map(|it| self.key(it.id).clone()).collect();
        let mut hits = Hits { keys, plain_score: self.schema.score, ..Hits::default() };
        if selection.has_scores {
            hits.scores = each.clone().map(|it| it.score).collect();
        }
        if query.probe.is_some() {
            hits.distances = each.clone().map(|it| it.distance).collect();
        }
        for probe in &query.earlier_probes {
            let distance = |it: &Candidate| {
                budget.spend(64).map(|()| self.vectors(probe.field).distance(&probe.vector, it.id))
            };
            hits.earlier_distances.push(each.clone().map(distance).collect::<Result<_, _>>()?);
        }
        if let Order::Column { field, .. } = selection.order {
            hits.sort_keys = each.map(|it| self.sort_key(field, it.id)).collect();
        }
        Ok(Selected { hits, ..selected })
    }

    /// The distinct values of a tag field in served slots.
    fn tags(&self, field: usize, budget: &mut Budget<'_>) -> Result<Hits, Halt> {
        let mut hits = Hits::default();
        for tag in self.terms(field).all_among(&self.visible) {
            if hits.len() == ROWS_MAX {
                let text = format_args!("the field has more than {ROWS_MAX} tags at a shard");
                return Err(Halt::Refused(error(text)));
            }
            budget.spend(64)?;
            hits.keys.push(tag.into());
        }
        Ok(hits)
    }

    fn key(&self, id: Id) -> &Key {
        &self.documents[id as usize].key
    }

    fn nearest(
        &self,
        query: &Query,
        matches: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let (wanted, probe) = query.nearest.zip(query.probe.as_ref()).expect("KNN has a vector");
        let within =
            Within { documents: matches, is_all: matches.len() == self.documents.len() as u64 };
        let mut found = self.vectors(probe.field).nearest(&probe.vector, wanted, within, budget)?;
        if found.len() > wanted.count {
            let by_key = |a, b| self.key(a).cmp(self.key(b));
            found.select_nth_unstable_by(wanted.count, |a, b| {
                a.distance.total_cmp(&b.distance).then_with(|| by_key(a.id, b.id))
            });
        }
        Ok(found.iter().take(wanted.count).map(|it| it.id).collect())
    }

    /// The matches that can reach the reply, in no order.
    fn best(
        &self,
        selection: &Selection,
        mut matches: RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Candidate>, Halt> {
        let Selection { query, order, has_scores, .. } = selection;
        // Another order applies only after the nearest of all shards are known.
        let is_final =
            query.nearest.is_none() || *order == Order::Distance { is_descending: false };
        let wanted = selection.wanted.filter(|it| *it == 0 || is_final && *order != Order::Unknown);
        let wanted = wanted.unwrap_or(usize::MAX).min(matches.len() as usize);
        // Equal scores leave the order of the keys. Many matches are soon found in that order.
        let is_dense =
            matches.len().saturating_pow(2) > self.len().saturating_mul(8 * wanted as u64);
        if wanted == 0 || *order == Order::Score && !has_scores && is_dense {
            matches = self.first_by_key(&matches, selection.after.as_deref(), wanted, budget)?;
        } else if let Some(after) = &selection.after {
            matches = keep(&matches, budget, |id| (**self.key(id) > after[..], 8))?;
        }
        budget.expect(matches.len())?;
        budget.spend(matches.len() as usize)?;
        let ids = Vec::from_iter(&matches);
        let own = (*has_scores && selection.counts.is_none())
            .then(|| self.counts(&query.filter, budget))
            .transpose()?;
        let scores = match selection.counts.as_ref().or(own.as_ref()).filter(|_| *has_scores) {
            Some(counts) => {
                self.scores((selection.scorer, &query.filter), counts, (&matches, &ids), budget)?
            }
            None => Vec::new(),
        };
        let (mut best, mut worst) = (Vec::new(), None);
        let compare = |a: &Candidate, b: &Candidate| self.compare(*order, a, b);
        for (at, id) in ids.into_iter().enumerate() {
            let distance =
                query.probe.as_ref().and_then(|it| self.vectors(it.field).distance(&it.vector, id));
            let candidate = Candidate {
                id,
                score: scores.get(at).copied().unwrap_or(self.schema.score),
                distance,
            };
            budget.spend(if distance.is_some() { 64 } else { 8 })?;
            if worst.is_none_or(|worst| compare(&candidate, &worst).is_lt()) {
                best.push(candidate);
            }
            if best.len() >= 2 * wanted + 64 {
                worst = Some(*best.select_nth_unstable_by(wanted, compare).1);
                best.truncate(wanted);
            }
        }
        if best.len() > wanted {
            best.select_nth_unstable_by(wanted, compare);
            best.truncate(wanted);
        }
        Ok(best)
    }

    fn first_by_key(
        &self,
        matches: &RoaringBitmap,
        after: Option<&[u8]>,
        count: usize,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let later = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let (mut ids, mut found) = (self.ids.range::<[u8], _>(later).map(|(_, id)| id), Vec::new());
        while found.len() < count
            && let Some(id) = ids.next()
        {
            budget.spend(8)?;
            found.extend(matches.contains(*id).then_some(*id));
        }
        Ok(found.into_iter().collect())
    }

    /// The order of the reply. [`crate::Part`] has the same order for the rows of several shards.
    fn compare(&self, order: Order, a: &Candidate, b: &Candidate) -> Ordering {
        let first = match order {
            Order::Score | Order::Unknown => b.score.total_cmp(&a.score),
            Order::Distance { is_descending } => {
                directed([a.distance, b.distance], is_descending, f32::total_cmp)
            }
            Order::Column { field, is_descending } => match &self.columns[field].values {
                Values::Numbers(numbers) => directed(
                    [a, b].map(|it| numbers.of(it.id).first().map(|it| it + 0.0)),
                    is_descending,
                    f64::total_cmp,
                ),
                _ => {
                    directed([a, b].map(|it| self.sort_text(field, it.id)), is_descending, Ord::cmp)
                }
            },
        };
        first.then_with(|| self.key(a.id).cmp(self.key(b.id)))
    }

    fn sort_text(&self, field: usize, id: Id) -> Option<&[u8]> {
        self.columns[field].sort_keys.get(id as usize)?.as_deref()
    }

    fn sort_key(&self, field: usize, id: Id) -> Value {
        match &self.columns[field].values {
            Values::Numbers(numbers) => {
                numbers.of(id).first().copied().map_or(Value::Null, Value::Number)
            }
            _ => self.sort_text(field, id).map_or(Value::Null, |text| Value::Text(text.to_vec())),
        }
    }
}
