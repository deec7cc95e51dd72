//! The tags or the words of one field.
//!
//! Each document keeps its terms in their order. That list gives phrases and frequencies, and the entries to remove.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use roaring::{MultiOps, RoaringBitmap};
use slab::Slab;

use super::budget::{Budget, Halt};
use super::{Id, place};
use crate::query::Pattern;
use crate::schema::{Field, FieldKind, Flag, Schema};
use crate::text;

pub(super) type TermId = u32;

/// Stands between two values of a field, so that no phrase spans both.
const GAP: TermId = TermId::MAX;

#[derive(Debug)]
pub(super) struct Terms {
    by_text: BTreeMap<Arc<[u8]>, TermId>,
    terms: Slab<Term>,
    /// The terms that differ from their stems. `None`: the field has no stems.
    by_stem: Option<BTreeSet<(Vec<u8>, TermId)>>,
    /// By document.
    sequences: Vec<Box<[TermId]>>,
    /// Of texts, sequences and sets of documents, about.
    bytes: usize,
}

#[derive(Debug)]
struct Term {
    text: Arc<[u8]>,
    documents: Postings,
}

/// Most terms are in a single document.
#[derive(Debug)]
enum Postings {
    One(Id),
    Many(Box<RoaringBitmap>),
}

impl Terms {
    pub(super) fn new(has_stems: bool) -> Terms {
        let (by_text, terms, sequences) = Default::default();
        Terms { by_text, terms, by_stem: has_stems.then(BTreeSet::new), sequences, bytes: 0 }
    }

    /// Replaces the terms of a document. Returns the number of words, if the field is a text.
    pub(super) fn set_texts(
        &mut self,
        id: Id,
        schema: &Schema,
        field: &Field,
        texts: &[Cow<'_, [u8]>],
    ) -> usize {
        let (mut sequence, mut words) = (Vec::new(), 0);
        for text in texts {
            if let FieldKind::Tag { separator } = field.kind {
                let tags = text.split(|byte| Some(*byte) == separator).map(<[u8]>::trim_ascii);
                for tag in tags.filter(|tag| !tag.is_empty() || field.has(Flag::IndexEmpty)) {
                    let tag = if field.has(Flag::CaseSensitive) {
                        tag.into()
                    } else {
                        text::lowercase(tag)
                    };
                    sequence.push(self.add(&tag, id));
                }
                continue;
            }
            sequence.extend((!sequence.is_empty()).then_some(GAP));
            if text.is_empty() && field.has(Flag::IndexEmpty) {
                sequence.push(self.add(b"", id));
            }
            for word in text::words(text).filter(|word| !schema.is_stop_word(word)) {
                sequence.push(self.add(&word, id));
                words += 1;
            }
        }
        self.replace(id, sequence);
        words
    }

    fn add(&mut self, text: &[u8], id: Id) -> TermId {
        let Some(&term) = self.by_text.get(text) else {
            let text = Arc::<[u8]>::from(text);
            let term = self.terms.insert(Term { text: text.clone(), documents: Postings::One(id) })
                as TermId;
            self.by_stem
                .iter_mut()
                .for_each(|stems| stems.extend(text::stem(&text).map(|stem| (stem, term))));
            self.bytes += text.len();
            self.by_text.insert(text, term);
            return term;
        };
        match &mut self.terms[term as usize].documents {
            Postings::One(only) if *only == id => {}
            documents @ &mut Postings::One(only) => {
                *documents = Postings::Many(Box::new([only, id].into()))
            }
            Postings::Many(ids) => _ = ids.insert(id),
        }
        term
    }

    /// Stores a sequence whose terms have the document already, and takes the document from its other terms.
    fn replace(&mut self, id: Id, sequence: Vec<TermId>) {
        if self.sequence(id) == sequence {
            return;
        }
        let mut kept = sequence.clone();
        let mut old = std::mem::replace(place(&mut self.sequences, id), sequence.into()).into_vec();
        // A place in the sequence, and in the set of the term.
        self.bytes = self.bytes + 6 * kept.len() - 6 * old.len();
        kept.sort_unstable();
        old.sort_unstable();
        old.dedup();
        for term in old.into_iter().filter(|term| *term != GAP && kept.binary_search(term).is_err())
        {
            self.remove(term, id);
        }
    }

    fn remove(&mut self, term: TermId, id: Id) {
        let documents = &mut self.terms[term as usize].documents;
        if let Postings::Many(ids) = documents {
            ids.remove(id);
            if let Some(only) = ids.min().filter(|first| ids.max() == Some(*first)) {
                *documents = Postings::One(only);
            }
            return;
        }
        let Term { text, .. } = self.terms.remove(term as usize);
        self.by_text.remove(&text);
        if let Some((stems, stem)) =
            self.by_stem.as_mut().and_then(|stems| Some((stems, text::stem(&text)?)))
        {
            stems.remove(&(stem, term));
        }
        self.bytes -= text.len();
    }

    pub(super) fn sequence(&self, id: Id) -> &[TermId] {
        self.sequences.get(id as usize).map_or(&[], |sequence| sequence)
    }

    /// The terms that match, in ascending order. No match is left out, however many there are.
    pub(super) fn expand(
        &self,
        pattern: &Pattern,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<TermId>, Halt> {
        let mut found = Vec::new();
        budget.spend(64)?;
        match (pattern, &self.by_stem) {
            (Pattern::Stemmed(word), Some(stems)) => {
                let stem = text::stem(word).unwrap_or_else(|| word.clone());
                found.extend([word, &stem].into_iter().filter_map(|it| self.by_text.get(&it[..])));
                found.extend(stems.range((stem.clone(), 0)..=(stem, GAP)).map(|(_, term)| *term));
            }
            (Pattern::Exact(word) | Pattern::Stemmed(word), _) => {
                found.extend(self.by_text.get(&word[..]))
            }
            _ => {
                let prefix = pattern.prefix();
                let later =
                    self.by_text.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
                for (text, term) in later.take_while(|(text, _)| text.starts_with(prefix)) {
                    budget.spend(16 + text.len())?;
                    found.extend(pattern.matches(text).then_some(*term));
                }
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// The documents among `within` that have one of the terms.
    pub(super) fn documents(
        &self,
        terms: &[TermId],
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let (mut singles, mut sets) = (Vec::new(), Vec::new());
        for term in terms {
            match &self.terms[*term as usize].documents {
                Postings::One(id) => singles.extend(within.contains(*id).then_some(*id)),
                Postings::Many(ids) => sets.push(&**ids),
            }
        }
        budget.spend(
            16 * terms.len() + sets.iter().map(|ids| ids.len() as usize / 8).sum::<usize>(),
        )?;
        singles.sort_unstable();
        let mut found = match sets[..] {
            [only] => only & within,
            _ => sets.union() & within,
        };
        found.extend(singles);
        Ok(found)
    }

    pub(super) fn all_among(&self, documents: &RoaringBitmap) -> impl Iterator<Item = &[u8]> {
        let is_used = |term: TermId| match &self.terms[term as usize].documents {
            Postings::One(id) => documents.contains(*id),
            Postings::Many(ids) => !ids.is_disjoint(documents),
        };
        self.by_text.iter().filter(move |(_, term)| is_used(**term)).map(|(text, _)| &**text)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let stems = self.by_stem.as_ref().map_or(0, BTreeSet::len) * 64;
        let terms = self.terms.capacity() * size_of::<Term>() + self.by_text.len() * 56;
        self.bytes + terms + stems + self.sequences.capacity() * size_of::<Box<[TermId]>>()
    }
}
