//! A patch: the part of a long string or of a long document that a command has changed.

use json::Changes;
use store::{Kind, Typed, Value};

use crate::change::{Bytes, Element};
use crate::codec::variants;
use crate::rules::RESENT_BYTES_MAX;

/// A shorter value is sent whole (bytes). That costs little more than a patch, and no round trip in a conflict.
pub const PATCHED_BYTES_MIN: usize = 1024;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Patch<'a> {
    /// Overwrites a string from an offset on. The string grows if necessary.
    Range { offset: u64, bytes: Bytes<'a> },
    /// An edit of the crate `json`.
    Document(Bytes<'a>),
}

impl Patch<'_> {
    pub(crate) fn element(&self) -> Element<'static> {
        match self {
            Patch::Range { .. } => Element::new(Kind::String, &[]),
            Patch::Document(_) => Element::new(Kind::Json, &[]),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        let (Patch::Range { bytes, .. } | Patch::Document(bytes)) = self;
        bytes
    }

    pub(crate) fn is_sound(&self) -> bool {
        match self {
            Patch::Range { offset, .. } => *offset <= RESENT_BYTES_MAX as u64,
            Patch::Document(edit) => Changes::of(edit).is_ok(),
        }
    }

    pub(crate) fn fits(&self, stored: Option<Value<'_>>) -> bool {
        match (self, stored) {
            (Patch::Range { .. }, Some(Value::String(_))) => true,
            (Patch::Document(edit), Some(Value::Typed(Typed::Json(document)))) => {
                Changes::of(edit).is_ok_and(|changes| changes.fit(document.root()))
            }
            _ => false,
        }
    }
}

variants!(Patch<'a> { 0 => Range { offset, bytes }, 1 => Document(edit) });
