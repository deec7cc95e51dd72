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

/// A value of such a type. An enum takes no allocation and no table of methods, so a small document stays small.
#[derive(Clone, Debug)]
pub enum Typed {
    Json(Document),
    Bloom(Filter),
}

/// All that the store asks of a type. An *edit* is the payload of [`Effect::Typed`](wire::effect::Effect::Typed).
pub(crate) trait Editable: Clone + Send {
    const TYPE: DataType;

    /// Makes the whole edit, or nothing. Large parts that the edit removes go to the graveyard.
    fn edit(&mut self, edit: &[u8], graveyard: &Graveyard) -> Option<()>;

    /// The edits that restore this value after `edit`. `None`: the edit does not fit.
    fn undo(&self, edit: &[u8]) -> Option<Vec<Vec<u8>>>;

    /// The edit that creates this value.
    fn unfold(&self) -> Vec<u8>;

    /// At least the length of that edit, and not much more.
    fn unfolded_bytes(&self) -> usize;

    fn heap_bytes(&self) -> usize;

    fn defrag(&mut self, _mover: &mut Mover<'_>) {}
}

/// Evaluates an expression with the value of whichever type.
macro_rules! with_value {
    ($typed:expr, $value:ident => $expression:expr) => {
        match $typed {
            Typed::Json($value) => $expression,
            Typed::Bloom($value) => $expression,
        }
    };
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

    pub(crate) fn apply(&mut self, edit: &[u8], graveyard: &Graveyard) -> Result<(), ApplyError> {
        with_value!(self, value => value.edit(edit, graveyard)).ok_or(ApplyError::BadEdit)
    }

    pub(crate) fn undo(&self, edit: &[u8]) -> Option<Vec<Vec<u8>>> {
        with_value!(self, value => value.undo(edit))
    }

    /// The edit that creates this value.
    pub fn to_edit(&self) -> Vec<u8> {
        with_value!(self, value => value.unfold())
    }

    /// At least the length of [`Typed::to_edit`], and not much more.
    pub fn edit_bytes(&self) -> usize {
        with_value!(self, value => value.unfolded_bytes())
    }

    pub fn data_type(&self) -> DataType {
        fn type_of<T: Editable>(_: &T) -> DataType {
            T::TYPE
        }
        with_value!(self, value => type_of(value))
    }

    pub fn kind(&self) -> Kind {
        self.data_type().into()
    }

    /// Whether reading the whole value could hold up the executor.
    pub fn is_large(&self) -> bool {
        self.memory_bytes() > 64 << 10
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        with_value!(self, value => value.heap_bytes())
    }

    pub(crate) fn free_effort(&self) -> usize {
        self.memory_bytes() / NODE_BYTES
    }

    pub(crate) fn defrag(&mut self, mover: &mut Mover<'_>) {
        with_value!(self, value => value.defrag(mover));
    }
}

impl Editable for Document {
    const TYPE: DataType = DataType::Json;

    fn edit(&mut self, edit: &[u8], graveyard: &Graveyard) -> Option<()> {
        let mut removed = Vec::new();
        self.apply(edit, &mut removed).ok()?;
        if !removed.is_empty() {
            let bytes = removed.iter().map(Document::memory_bytes).sum();
            graveyard.bury(removed, 0, bytes);
        }
        Some(())
    }

    fn undo(&self, edit: &[u8]) -> Option<Vec<Vec<u8>>> {
        json::undo(self, edit)
    }

    fn unfold(&self) -> Vec<u8> {
        Edit::of_whole(Packed::of(self.root()).as_bytes())
    }

    fn unfolded_bytes(&self) -> usize {
        self.root().packed_bytes() + 8
    }

    fn heap_bytes(&self) -> usize {
        self.memory_bytes()
    }

    /// Only a document in one allocation moves.
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if self.as_packed().is_some_and(|bytes| mover.wants_flat(bytes)) {
            self.reallocate();
        }
    }
}
