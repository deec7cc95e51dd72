//! Which keys are brought back, and which others are needed for that.
//!
//! ```text
//!   wanted: cart:*      ... SET draft 1 | APPEND draft 2 | RENAME draft cart:7 | DEL draft ...
//!                           <--------- read backwards, `draft` is needed, too
//! ```

use std::collections::HashSet;
use std::ops::ControlFlow;

use base::glob;
use wire::effect::{Effect, only_key};

use crate::catalog::Leg;
use crate::error::TransferError;
use crate::names::ShardFolder;
use crate::records::visit;
use crate::store::Store;

/// Of a key.
type Name = Box<[u8]>;

#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// As KEYS has it.
    pattern: Vec<u8>,
    /// `None`: all databases.
    db: Option<u16>,
    /// Keys that their values come from.
    sources: HashSet<Name>,
}

impl Wanted {
    pub(super) fn new(pattern: &str, db: Option<u16>) -> Wanted {
        Wanted { pattern: pattern.as_bytes().to_vec(), db, sources: HashSet::new() }
    }

    /// Whether it is to be brought back.
    pub(super) fn has(&self, db: u16, key: &[u8]) -> bool {
        self.db.is_none_or(|wanted| wanted == db) && self.matches(key)
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        // As in KEYS and SCAN, `*` alone also matches the empty name.
        self.pattern == b"*" || glob::matches(&self.pattern, key, false)
    }

    /// Whether its value matters, in any database: they may be swapped.
    pub(super) fn needs(&self, key: &[u8]) -> bool {
        self.matches(key) || self.sources.contains(key)
    }

    pub(super) fn pattern(&self) -> &[u8] {
        &self.pattern
    }

    pub(super) fn db(&self) -> Option<u16> {
        self.db
    }

    /// Looks for keys that wanted ones were renamed or copied from.
    pub(super) fn find_sources(
        &mut self,
        store: &Store,
        folder: ShardFolder,
        legs: &[Leg],
    ) -> Result<(), TransferError> {
        for leg in legs.iter().rev() {
            let mut copied: Vec<(Name, Name)> = Vec::new();
            visit(store, folder, leg, |record| {
                if only_key(record.payload).is_none()
                    && let Ok(Effect::Rename { from, to } | Effect::Copy { from, to, .. }) =
                        Effect::decode(record.payload)
                {
                    copied.push((from.into(), to.into()));
                }
                ControlFlow::Continue(())
            })?;
            for (from, to) in copied.into_iter().rev() {
                if self.needs(&to) {
                    self.sources.insert(from);
                }
            }
        }
        Ok(())
    }
}
