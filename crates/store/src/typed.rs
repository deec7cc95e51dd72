//! Values of the types that Redis has as modules. The rest of the store knows these types only by the methods here.
//!
//! Invariant: a clone is cheap, and shares its memory. So snapshots and digests keep a clone, and need no strand.

use json::{Document, Edit, Packed};
use wire::data_type::DataType;

use crate::apply::ApplyError;
use crate::bloom::Filter;
use crate::defrag::Mover;
use crate::graveyard::Graveyard;
use crate::value::Kind;

/// About the memory of one allocation in a large document.
const NODE_BYTES: usize = 64;

#[derive(Clone, Debug)]
pub enum Typed {
    Json(Document),
    Bloom(Filter),
}

impl Typed {
    /// The value that an edit makes of a missing key.
    pub(crate) fn create(kind: DataType, edit: &[u8]) -> Result<Typed, ApplyError> {
        match kind {
            DataType::Json => Document::create(edit).ok().map(Typed::Json),
            DataType::Bloom => Filter::create(edit).map(Typed::Bloom),
        }
        .ok_or(ApplyError::BadEdit)
    }

    /// Makes the whole edit, or nothing.
    pub(crate) fn apply(&mut self, edit: &[u8], graveyard: &Graveyard) -> Result<(), ApplyError> {
        let mut removed = Vec::new();
        match self {
            Typed::Json(document) => document.apply(edit, &mut removed).ok(),
            Typed::Bloom(filter) => filter.apply(edit),
        }
        .ok_or(ApplyError::BadEdit)?;
        if !removed.is_empty() {
            let bytes = removed.iter().map(Document::memory_bytes).sum();
            graveyard.bury(removed, 0, bytes);
        }
        Ok(())
    }

    /// The edits that restore this value after `edit`. `None`: the edit does not fit.
    pub(crate) fn undo(&self, edit: &[u8]) -> Option<Vec<Vec<u8>>> {
        match self {
            Typed::Json(document) => json::undo(document, edit),
            Typed::Bloom(filter) => filter.undo(edit).map(|inverse| vec![inverse]),
        }
    }

    /// The edit that creates this value.
    pub fn to_edit(&self) -> Vec<u8> {
        match self {
            Typed::Json(document) => Edit::of_whole(Packed::of(document.root()).as_bytes()),
            Typed::Bloom(filter) => filter.to_edit(),
        }
    }

    /// At least the length of [`Typed::to_edit`], and not much more.
    pub fn edit_bytes(&self) -> usize {
        match self {
            Typed::Json(document) => document.root().packed_bytes() + 8,
            Typed::Bloom(filter) => filter.memory_bytes(),
        }
    }

    pub fn data_type(&self) -> DataType {
        match self {
            Typed::Json(_) => DataType::Json,
            Typed::Bloom(_) => DataType::Bloom,
        }
    }

    pub fn kind(&self) -> Kind {
        self.data_type().into()
    }

    /// Whether reading the whole value could hold up the executor.
    pub fn is_large(&self) -> bool {
        self.memory_bytes() > 64 << 10
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Typed::Json(document) => document.memory_bytes(),
            Typed::Bloom(filter) => filter.memory_bytes(),
        }
    }

    pub(crate) fn free_effort(&self) -> usize {
        self.memory_bytes() / NODE_BYTES
    }

    /// Only a document in one allocation moves.
    pub(crate) fn defrag(&mut self, mover: &mut Mover<'_>) {
        if let Typed::Json(document) = self
            && document.as_packed().is_some_and(|bytes| mover.wants_flat(bytes))
        {
            document.reallocate();
        }
    }
}
