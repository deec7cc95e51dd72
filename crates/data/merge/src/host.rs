//! What this crate needs of the master that it runs in.

use store::{Kind, Store};
use wire::effect::Effect;

use crate::note::Note;

/// The data and the log of a master.
pub trait Host {
    fn store(&self) -> &Store;

    /// Applies an effect and appends it to the log. The effect fits the data.
    fn apply(&mut self, db: u16, effect: &Effect<'_>);

    /// Appends a note to the log.
    fn note(&mut self, note: &Note<'_>);

    /// Records a conflict for the operator.
    fn report(&mut self, conflict: &Conflict<'_>);
}

/// A write from another region that a later write had already replaced when it arrived. The store has the winner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conflict<'a> {
    pub db: u16,
    pub key: &'a [u8],
    pub kind: Kind,
    /// The field, the member, or the 16 bytes of an ID. Empty for a string.
    pub element: &'a [u8],
    /// The text, the 8 bytes of a score, or the fields and values of an entry, each with its length.
    /// Of a change inside a long string only the changed bytes, and nothing of a change inside a long document.
    pub lost: &'a [u8],
}
