//! A stored document.

use triomphe::Arc;

use crate::edit::{Change, Changes};
use crate::location::Location;
use crate::print::TextPieces;
use crate::tree::Node;
use crate::value::Json;
use crate::{Error, Packed};

/// A clone shares all memory. A later change copies only the pointers of the arrays and objects on its way.
#[derive(Clone, Debug)]
pub struct Document(Node);

impl Document {
    pub fn of(packed: &Packed) -> Document {
        Document(Node::new(packed.as_bytes(), false))
    }

    pub fn parse(text: &[u8]) -> Result<Document, Error> {
        Packed::parse(text).map(|packed| Document::of(&packed))
    }

    /// The document that an edit makes of a missing key.
    pub fn create(edit: &[u8]) -> Result<Document, Error> {
        Ok(Document(Node::new(Changes::of(edit)?.whole().ok_or(Error::Misfit)?, false)))
    }

    /// Makes all changes of an edit, or none. `removed` gets the large parts that the document has lost.
    pub fn apply(&mut self, edit: &[u8], removed: &mut Vec<Document>) -> Result<(), Error> {
        let changes = Changes::of(edit)?;
        if !changes.fit(self.root()) {
            return Err(Error::Misfit);
        }
        changes.for_each(|(location, change)| self.change(location, change, removed));
        Ok(())
    }

    /// The change must be checked, and must fit.
    pub(crate) fn change(
        &mut self,
        location: Location<'_>,
        change: Change<'_>,
        removed: &mut Vec<Document>,
    ) {
        self.0.change(false, location, change, &mut |node| {
            if node.size().memory > Node::LARGE_BYTES {
                removed.push(Document(node));
            }
        });
    }

    pub fn root(&self) -> Json<'_> {
        self.0.value(false)
    }

    pub fn text(&self) -> Vec<u8> {
        self.root().text()
    }

    /// The same text in short pieces, for a reader that pauses in between.
    pub fn text_pieces(&self) -> TextPieces {
        TextPieces::of(self.0.clone())
    }

    /// The memory outside of this struct.
    pub fn memory_bytes(&self) -> usize {
        self.0.size().memory
    }

    /// The only allocation of a document that is no tree.
    pub fn as_packed(&self) -> Option<&[u8]> {
        if let Node::Packed(bytes) = &self.0 { Some(bytes) } else { None }
    }

    /// Moves a document that is no tree into a new allocation.
    pub fn reallocate(&mut self) {
        if let Node::Packed(bytes) = &mut self.0 {
            *bytes = Arc::from(&bytes[..]);
        }
    }
}
