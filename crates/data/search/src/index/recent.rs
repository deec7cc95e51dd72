//! A cache of terms by hash, in front of the tree of terms. Unlike a hash table, the cache is bounded and never rehashes.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;

use super::terms::TermId;

const PAIRS_MAX: usize = 128 << 10;
/// Longer terms have their first bytes here.
const TEXT_MAX: usize = 11;

/// The first bytes of a term, and then its length plus one.
type Head = [u8; TEXT_MAX + 1];

#[derive(Debug)]
pub(super) struct Recent {
    /// The newer term is first.
    pairs: Vec<Pair>,
    hasher: RandomState,
}

/// The heads are in the pair, so that a hit of a short term costs one cache miss.
#[derive(Clone, Copy, Debug, Default)]
#[repr(align(32))]
struct Pair([(Head, TermId); 2]);

impl Recent {
    pub(super) fn new() -> Recent {
        Recent { pairs: vec![Pair::default()], hasher: RandomState::default() }
    }

    #[inline]
    fn place(&self, text: &[u8]) -> usize {
        self.hasher.hash_one(text) as usize & (self.pairs.len() - 1)
    }

    /// `has_text` decides about a long term.
    #[inline]
    pub(super) fn get(&self, text: &[u8], has_text: impl Fn(TermId) -> bool) -> Option<TermId> {
        let (Pair(pair), wanted) = (&self.pairs[self.place(text)], head(text));
        let is_it = |(head, term): &&(Head, TermId)| {
            *head == wanted && (text.len() <= TEXT_MAX || has_text(*term))
        };
        pair.iter().find(is_it).map(|(_, term)| *term)
    }

    /// `terms`: the number of all terms of the field.
    pub(super) fn insert(&mut self, text: &[u8], term: TermId, terms: usize) {
        if self.pairs.len() < (terms + terms / 2).min(PAIRS_MAX) {
            self.pairs = vec![Pair::default(); 2 * self.pairs.len()];
        }
        let at = self.place(text);
        self.pairs[at] = Pair([(head(text), term), self.pairs[at].0[0]]);
    }

    /// The id of a term that has ended may come to stand for another text.
    pub(super) fn remove(&mut self, text: &[u8]) {
        let at = self.place(text);
        self.pairs[at] = Pair::default();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.pairs[..])
    }
}

#[inline]
fn head(text: &[u8]) -> Head {
    let bytes = text.iter().take(TEXT_MAX).rev();
    let bytes = bytes.fold(0, |all: u128, byte| all << 8 | u128::from(*byte));
    let length = text.len().min(TEXT_MAX + 1) as u128 + 1;
    *(bytes | length << (8 * TEXT_MAX)).to_le_bytes().first_chunk().expect("a head is shorter")
}
