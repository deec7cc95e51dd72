//! The contents of one index.
//!
//! ```text
//!   key <--> id          an id is used again as soon as its document has gone, so memory follows the number of documents
//!   for each field       id --> its terms, numbers or vector; and term or number --> ids
//! ```
//!
//! Invariant: a change of a document removes its old entries at once. Nothing waits for a collection of garbage.

mod budget;
mod builder;
mod graph;
mod matching;
mod numbers;
mod postings;
mod proximity;
mod recent;
mod scores;
mod select;
mod sketch;
pub(crate) mod space;
mod terms;
mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{Slot, SlotSet, UnixMs};
use roaring::RoaringBitmap;
use slab::Slab;

use crate::record::{Content, Record};
use crate::schema::{Field, FieldKind, Flag, Schema};
use crate::text;
pub use budget::Halt;
pub use builder::GraphJob;
use numbers::Numbers;
pub(crate) use numbers::distance as geo_distance;
pub use scores::Counts;
pub(crate) use scores::Scorer;
pub use select::Selection;
pub(crate) use select::{Hit, Hits, Order};
use terms::Terms;
use vectors::Vectors;

/// Of a document.
type Id = u32;
/// Of a distinct vector.
type NodeId = u32;
pub type Key = Arc<[u8]>;

#[derive(Debug)]
pub struct Index {
    pub schema: Arc<Schema>,
    documents: Slab<Document>,
    ids: BTreeMap<Key, Id>,
    columns: Vec<Column>,
    /// The documents in the slots that the shard serves. Only these documents count.
    visible: RoaringBitmap,
    /// The words of the visible documents.
    visible_words: u64,
    /// `None`: all slots.
    pub served: Option<Arc<SlotSet>>,
    /// When a key, or one of its fields, expires.
    deadlines: BTreeSet<(UnixMs, Id)>,
    /// The keys that stay out, each with its slot and the reason.
    failures: BTreeMap<Key, (Slot, String)>,
    /// The failures in served slots.
    visible_failures: u64,
    key_bytes: usize,
    /// After FT.ALTER: the documents that lack the columns from `filled_fields` on. The set may have ids without a document.
    unfilled: RoaringBitmap,
    filled_fields: usize,
}

/// About the memory of the parts of an index, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) documents: usize,
    pub(crate) keys: usize,
    /// Terms and numbers, with their sets of documents.
    pub(crate) inverted: usize,
    pub(crate) sort_keys: usize,
    /// With their graphs.
    pub(crate) vectors: usize,
}

impl Memory {
    pub(crate) fn total(self) -> usize {
        self.documents + self.keys + self.inverted + self.sort_keys + self.vectors
    }
}

#[derive(Debug)]
struct Document {
    key: Key,
    slot: Slot,
    /// In all text fields.
    words: u32,
    deadline: Option<UnixMs>,
}

#[derive(Debug)]
struct Column {
    values: Values,
    /// Only with INDEXMISSING.
    missing: RoaringBitmap,
    /// By id. Only for a tag or a text with SORTABLE.
    sort_keys: Vec<Option<Box<[u8]>>>,
    sort_key_bytes: usize,
}

#[derive(Debug)]
enum Values {
    Terms(Terms),
    Numbers(Numbers),
    Vectors(Vectors),
}

/// The place of a document in a list by id, which grows as needed.
fn place<T: Default>(by_id: &mut Vec<T>, id: Id) -> &mut T {
    if by_id.len() <= id as usize {
        by_id.resize_with(id as usize + 1, T::default);
    }
    &mut by_id[id as usize]
}

impl Index {
    pub(crate) fn new(schema: Arc<Schema>) -> Index {
        Index {
            columns: schema.fields.iter().map(|field| Column::new(&schema, field)).collect(),
            filled_fields: schema.fields.len(),
            unfilled: RoaringBitmap::new(),
            schema,
            documents: Slab::new(),
            ids: BTreeMap::new(),
            visible: RoaringBitmap::new(),
            visible_words: 0,
            served: None,
            deadlines: BTreeSet::new(),
            failures: BTreeMap::new(),
            visible_failures: 0,
            key_bytes: 0,
        }
    }

    /// Adds the columns of a schema that [extends](Schema::extends) the present schema. The other columns stay.
    pub(crate) fn extend(&mut self, schema: Arc<Schema>) {
        self.filled_fields = self.filled_fields();
        self.columns.extend(
            schema.fields[self.columns.len()..].iter().map(|field| Column::new(&schema, field)),
        );
        if self.filled_fields < self.columns.len() {
            self.unfilled.insert_range(
                0..self.documents.iter().next_back().map_or(0, |(id, _)| id as Id + 1),
            );
        }
        self.schema = schema;
    }

    /// The number of leading fields that all documents have in their columns.
    pub fn filled_fields(&self) -> usize {
        if self.unfilled.is_empty() { self.columns.len() } else { self.filled_fields }
    }

    pub(crate) fn unfilled(&self) -> usize {
        self.unfilled.len() as usize
    }

    /// The key of an unfilled document, and the first field to read.
    pub(crate) fn next_unfilled(&mut self) -> Option<(Key, usize)> {
        loop {
            let id = self.unfilled.max()?;
            self.unfilled.remove(id);
            if let Some(document) = self.documents.get(id as usize) {
                return Some((document.key.clone(), self.filled_fields));
            }
        }
    }

    /// Makes the index agree with the present record of a key, in the fields from `first_field` on.
    /// The record comes with the time at which the key must be read again.
    pub(crate) fn update(
        &mut self,
        key: Key,
        slot: Slot,
        record: Option<(Record<'_>, Option<UnixMs>)>,
        first_field: usize,
    ) {
        let schema = Arc::clone(&self.schema);
        if let Some((slot, _)) = self.failures.remove(&key) {
            self.visible_failures -= u64::from(self.serves(slot));
        }
        let Some((record, deadline)) = record else { return self.remove(&key) };
        let fields = &schema.fields[first_field..];
        let contents =
            match fields.iter().map(|it| record.content(it)).collect::<Result<Vec<_>, _>>() {
                Ok(contents) => contents,
                Err(reason) => {
                    self.remove(&key);
                    self.failures.insert(key, (slot, reason));
                    self.visible_failures += u64::from(self.serves(slot));
                    return;
                }
            };
        let id = self.id_for(key, slot);
        self.hide(id);
        self.unfilled.remove(id);
        for ((column, field), content) in
            self.columns[first_field..].iter_mut().zip(fields).zip(contents)
        {
            column.set(id, &schema, field, content);
        }
        let is_text = |at: &usize| matches!(schema.fields[*at].kind, FieldKind::Text { .. });
        let words = (0..self.columns.len()).filter(is_text).map(|at| self.terms(at).word_count(id));
        let words = u32::try_from(words.sum::<usize>()).unwrap_or(u32::MAX);
        let document = &mut self.documents[id as usize];
        if let Some(old) = document.deadline {
            self.deadlines.remove(&(old, id));
        }
        self.deadlines.extend(deadline.map(|at| (at, id)));
        (document.slot, document.words, document.deadline) = (slot, words, deadline);
        self.show_if_served(id);
    }

    /// Adds a document if the key has none.
    fn id_for(&mut self, key: Key, slot: Slot) -> Id {
        *self.ids.entry(key).or_insert_with_key(|key| {
            self.key_bytes += key.len();
            let id = self.documents.insert(Document {
                key: key.clone(),
                slot,
                words: 0,
                deadline: None,
            });
            Id::try_from(id).expect("a shard has fewer than 2^32 keys")
        })
    }

    fn remove(&mut self, key: &[u8]) {
        let Some(id) = self.ids.remove(key) else { return };
        self.hide(id);
        for (column, field) in self.columns.iter_mut().zip(&self.schema.fields) {
            column.set(id, &self.schema, field, Content::Missing);
            column.missing.remove(id);
        }
        if let Some(at) = self.documents.remove(id as usize).deadline {
            self.deadlines.remove(&(at, id));
        }
        self.key_bytes -= key.len();
    }

    fn hide(&mut self, id: Id) {
        if self.visible.remove(id) {
            self.visible_words -= u64::from(self.documents[id as usize].words);
        }
    }

    fn show_if_served(&mut self, id: Id) {
        let document = &self.documents[id as usize];
        if self.serves(document.slot) {
            self.visible.insert(id);
            self.visible_words += u64::from(document.words);
        }
    }

    fn serves(&self, slot: Slot) -> bool {
        self.served.as_ref().is_none_or(|served| served.contains(slot))
    }

    pub(crate) fn serve(&mut self, served: Option<Arc<SlotSet>>) {
        self.served = served;
        let mut words = 0;
        let shown = self.documents.iter().filter(|(_, document)| self.serves(document.slot));
        let ids = RoaringBitmap::from_sorted_iter(shown.map(|(id, document)| {
            words += u64::from(document.words);
            id as Id
        }));
        (self.visible, self.visible_words) = (ids.expect("the ids ascend"), words);
        self.visible_failures = self.failures().count() as u64;
    }

    /// A key that has expired by `now`, or one of whose fields has.
    pub(crate) fn due_key(&self, now: UnixMs) -> Option<Key> {
        let (_, id) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        Some(self.documents[*id as usize].key.clone())
    }

    fn all_vectors(&self) -> impl Iterator<Item = &Vectors> {
        self.columns.iter().filter_map(|column| match &column.values {
            Values::Vectors(vectors) => Some(vectors),
            Values::Terms(_) | Values::Numbers(_) => None,
        })
    }

    /// The vectors that are in no graph yet. A search scans these vectors.
    pub(crate) fn unlinked(&self) -> u64 {
        self.all_vectors().map(Vectors::unlinked).sum()
    }

    /// The further jobs that the graphs need. `builders_max` is for each graph.
    pub(crate) fn graph_jobs(&self, builders_max: usize) -> impl Iterator<Item = GraphJob> {
        self.all_vectors().flat_map(move |vectors| vectors.graph_jobs(builders_max))
    }

    /// The documents in served slots.
    #[expect(clippy::len_without_is_empty, reason = "no caller asks")]
    pub fn len(&self) -> u64 {
        self.visible.len()
    }

    /// The documents in all slots.
    pub(crate) fn documents(&self) -> usize {
        self.documents.len()
    }

    /// The keys of the documents in served slots.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.visible.iter().map(|id| &self.documents[id as usize].key)
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (&[u8], &str)> {
        let served = self.failures.iter().filter(|(_, (slot, _))| self.serves(*slot));
        served.map(|(key, (_, reason))| (&**key, reason.as_str()))
    }

    pub(crate) fn failure_count(&self) -> u64 {
        self.visible_failures
    }

    /// The distinct words of all text fields, and the words and tags in all documents.
    pub(crate) fn term_counts(&self) -> (usize, usize) {
        let of = |(column, field): (&Column, &Field)| match (&column.values, field.kind) {
            (Values::Terms(terms), FieldKind::Text { .. }) => terms.counts(),
            (Values::Terms(terms), _) => (0, terms.counts().1),
            _ => (0, 0),
        };
        self.columns
            .iter()
            .zip(&self.schema.fields)
            .map(of)
            .fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1))
    }

    pub(crate) fn memory(&self) -> Memory {
        let mut memory = Memory {
            documents: self.documents.capacity() * (size_of::<Document>() + 8),
            // A key has its count of owners, and a place in a tree that is two thirds full.
            keys: self.ids.len() * 56 + self.key_bytes,
            ..Memory::default()
        };
        for column in &self.columns {
            memory.sort_keys +=
                column.sort_keys.capacity() * size_of::<Box<[u8]>>() + column.sort_key_bytes;
            match &column.values {
                Values::Terms(terms) => memory.inverted += terms.memory_bytes(),
                Values::Numbers(numbers) => memory.inverted += numbers.memory_bytes(),
                Values::Vectors(vectors) => memory.vectors += vectors.memory_bytes(),
            }
        }
        memory
    }

    fn terms(&self, field: usize) -> &Terms {
        let Values::Terms(terms) = &self.columns[field].values else {
            unreachable!("the parser checks types")
        };
        terms
    }

    fn numbers(&self, field: usize) -> &Numbers {
        let Values::Numbers(numbers) = &self.columns[field].values else {
            unreachable!("the parser checks types")
        };
        numbers
    }

    fn vectors(&self, field: usize) -> &Vectors {
        let Values::Vectors(vectors) = &self.columns[field].values else {
            unreachable!("the parser checks types")
        };
        vectors
    }
}

impl Column {
    fn new(schema: &Schema, field: &Field) -> Column {
        let values = match field.kind {
            FieldKind::Tag { .. } => Values::Terms(Terms::new(None)),
            FieldKind::Text { .. } => {
                Values::Terms(Terms::new((!field.has(Flag::NoStem)).then_some(schema.language)))
            }
            FieldKind::Numeric => Values::Numbers(Numbers::new(1)),
            FieldKind::Geo => Values::Numbers(Numbers::new(2)),
            FieldKind::Vector(spec) => Values::Vectors(Vectors::new(spec)),
        };
        Column { values, missing: RoaringBitmap::new(), sort_keys: Vec::new(), sort_key_bytes: 0 }
    }

    fn set(&mut self, id: Id, schema: &Schema, field: &Field, content: Content<'_>) {
        if matches!(content, Content::Missing) && field.has(Flag::IndexMissing) {
            self.missing.insert(id);
        } else {
            self.missing.remove(id);
        }
        match (&mut self.values, content) {
            (Values::Numbers(numbers), Content::Numbers(new) | Content::Points(new)) => {
                numbers.set(id, &new)
            }
            (Values::Numbers(numbers), _) => numbers.set(id, &[]),
            (Values::Vectors(vectors), Content::Vectors(new)) => vectors.set(id, new),
            (Values::Vectors(vectors), _) => vectors.set(id, Vec::new()),
            (Values::Terms(terms), content) => {
                let texts = if let Content::Texts(texts) = content { texts } else { Vec::new() };
                if field.has(Flag::Sortable) {
                    let new = texts.first().map(|text| sort_key(field, text));
                    self.sort_key_bytes += new.as_ref().map_or(0, |it| it.len());
                    let old = std::mem::replace(place(&mut self.sort_keys, id), new);
                    self.sort_key_bytes -= old.map_or(0, |it| it.len());
                }
                if !field.has(Flag::NoIndex) {
                    terms.set_texts(id, schema, field, &texts);
                }
            }
        }
    }
}

fn sort_key(field: &Field, text: &[u8]) -> Box<[u8]> {
    match field.has(Flag::Unnormalized) || field.has(Flag::CaseSensitive) {
        true => text.into(),
        false => text::lowercase(text).into(),
    }
}
