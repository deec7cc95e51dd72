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
use super::postings::Postings;
use super::recent::Recent;
use super::{Id, place};
use crate::query::Pattern;
use crate::schema::{Field, FieldKind, Flag, Schema};
use crate::text::{self, Language};

pub(super) type TermId = u32;

/// Stands between two values of a field, so that no phrase spans both.
pub(super) const GAP: TermId = TermId::MAX;

#[derive(Debug)]
pub(super) struct Terms {
    by_text: BTreeMap<Arc<[u8]>, TermId>,
    terms: Slab<Term>,
    recent: Recent,
    /// `None`: the field has no stems.
    language: Option<Language>,
    /// The terms that differ from their stems.
    by_stem: BTreeSet<(Vec<u8>, TermId)>,
    /// By document.
    sequences: Vec<Box<[TermId]>>,
    /// The sum of their lengths.
    records: usize,
    /// Of the texts of the terms.
    bytes: usize,
}

#[derive(Debug)]
struct Term {
    text: Arc<[u8]>,
    documents: Postings,
}

impl Terms {
    pub(super) fn new(language: Option<Language>) -> Terms {
        let (by_text, terms, by_stem, sequences) = Default::default();
        Terms {
            by_text,
            terms,
            recent: Recent::new(),
            language,
            by_stem,
            sequences,
            records: 0,
            bytes: 0,
        }
    }

    /// Replaces the terms of a document.
    pub(super) fn set_texts(
        &mut self,
        id: Id,
        schema: &Schema,
        field: &Field,
        texts: &[Cow<'_, [u8]>],
    ) {
        let mut sequence = Vec::with_capacity(texts.iter().map(|text| text.len() / 6).sum());
        for text in texts {
            if let FieldKind::Tag { separator } = field.kind {
                let tags = text.split(|byte| Some(*byte) == separator).map(<[u8]>::trim_ascii);
                for tag in tags.filter(|tag| !tag.is_empty() || field.has(Flag::IndexEmpty)) {
                    let tag = if field.has(Flag::CaseSensitive) {
                        tag.into()
                    } else {
                        text::lowercase(tag)
                    };
                    sequence.push(self.term_for(&tag, id));
                }
                continue;
            }
            sequence.extend((!sequence.is_empty()).then_some(GAP));
            if text.is_empty() && field.has(Flag::IndexEmpty) {
                sequence.push(self.term_for(b"", id));
            }
            schema.rules.words(text, |word| {
                if !schema.is_stop_word(word.text) {
                    sequence.push(self.term_for(word.text, id));
                }
            });
        }
        // In a loop of their own, the cache misses of these sets overlap.
        for term in sequence.iter().filter(|term| **term != GAP) {
            self.terms[*term as usize].documents.insert(id);
        }
        self.replace(id, sequence);
    }

    /// The id of a term. A new term begins with the document `id`.
    #[inline]
    fn term_for(&mut self, text: &[u8], id: Id) -> TermId {
        if let Some(term) = self.recent.get(text, |term| *self.terms[term as usize].text == *text) {
            return term;
        }
        let term = self.by_text.get(text).copied().unwrap_or_else(|| self.add(text, id));
        self.recent.insert(text, term, self.terms.len());
        term
    }

    fn add(&mut self, text: &[u8], id: Id) -> TermId {
        let text = Arc::<[u8]>::from(text);
        let term =
            self.terms.insert(Term { text: text.clone(), documents: Postings::of(id) }) as TermId;
        self.by_stem.extend(self.stem(&text).map(|stem| (stem, term)));
        self.bytes += text.len();
        self.by_text.insert(text, term);
        term
    }

    /// Stores a sequence whose terms have the document already, and takes the document from its other terms.
    fn replace(&mut self, id: Id, sequence: Vec<TermId>) {
        if self.sequence(id) == sequence {
            return;
        }
        let mut old =
            std::mem::replace(place(&mut self.sequences, id), sequence[..].into()).into_vec();
        self.records = self.records + sequence.len() - old.len();
        if old.is_empty() {
            return;
        }
        let mut kept = sequence;
        kept.sort_unstable();
        old.sort_unstable();
        old.dedup();
        for term in old.into_iter().filter(|term| *term != GAP && kept.binary_search(term).is_err())
        {
            self.remove(term, id);
        }
    }

    fn remove(&mut self, term: TermId, id: Id) {
        if self.terms[term as usize].documents.remove(id) {
            return;
        }
        let Term { text, .. } = self.terms.remove(term as usize);
        self.by_text.remove(&text);
        self.recent.remove(&text);
        if let Some(stem) = self.stem(&text) {
            self.by_stem.remove(&(stem, term));
        }
        self.bytes -= text.len();
    }

    fn stem(&self, word: &[u8]) -> Option<Vec<u8>> {
        self.language?.stem(word)
    }

    pub(super) fn sequence(&self, id: Id) -> &[TermId] {
        self.sequences.get(id as usize).map_or(&[], |sequence| sequence)
    }

    pub(super) fn word_count(&self, id: Id) -> usize {
        let empty = self.by_text.first_key_value().filter(|(text, _)| text.is_empty());
        let empty = empty.map_or(GAP, |(_, term)| *term);
        self.sequence(id).iter().filter(|term| **term != GAP && **term != empty).count()
    }

    /// The terms that match, in ascending order. No match is left out, however many there are.
    pub(super) fn expand(
        &self,
        pattern: &Pattern,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<TermId>, Halt> {
        let mut found = Vec::new();
        budget.spend(64)?;
        match pattern {
            Pattern::Stemmed { word, stem } if self.language.is_some() => {
                found.extend([word, stem].into_iter().filter_map(|it| self.by_text.get(&it[..])));
                let with_stem = self.by_stem.range((stem.clone(), 0)..=(stem.clone(), GAP));
                found.extend(with_stem.map(|(_, term)| *term));
            }
            Pattern::Exact(word) | Pattern::Stemmed { word, .. } => {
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
            let documents = &self.terms[*term as usize].documents;
            singles.extend(documents.newest_among(within));
            sets.extend(Some(documents.older()).filter(|ids| !ids.is_empty()));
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
        let is_used = |term: TermId| self.terms[term as usize].documents.intersects(documents);
        self.by_text.iter().filter(move |(_, term)| is_used(**term)).map(|(text, _)| &**text)
    }

    /// The distinct terms, and the terms in all documents.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.terms.len(), self.records)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let stems = self.by_stem.len() * 64;
        let terms = self.terms.capacity() * size_of::<Term>()
            + self.by_text.len() * 56
            + self.recent.memory_bytes();
        // A record has a place in its sequence, and in the set of its term.
        self.bytes
            + 6 * self.records
            + terms
            + stems
            + self.sequences.capacity() * size_of::<Box<[TermId]>>()
    }
}
