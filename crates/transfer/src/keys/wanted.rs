//! Which keys are brought back, and which others are needed for that.
//!
//! ```text
//!   wanted: cart:*      ... SET draft 1 | APPEND draft 2 | RENAME draft cart:7 | DEL draft ...
//!                           <--------- read backwards, `draft` is needed, too
//! ```

use std::collections::HashSet;
use std::ops::ControlFlow;

use base::patterns;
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
    /// Each as in KEYS.
    patterns: Vec<String>,
    /// `None`: all databases.
    db: Option<u16>,
    /// Keys that their values come from.
    sources: HashSet<Name>,
}

impl Wanted {
    pub(super) fn new(word: &str, db: Option<u16>) -> Wanted {
        let patterns = patterns::split(word).into_iter().map(str::to_owned).collect();
        Wanted { patterns, db, sources: HashSet::new() }
    }

    /// Whether it is to be brought back.
    pub(super) fn has(&self, db: u16, key: &[u8]) -> bool {
        self.db.is_none_or(|wanted| wanted == db) && self.matches(key)
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| patterns::selects(pattern, key))
    }

    /// Whether its value matters, in any database: they may be swapped.
    pub(super) fn needs(&self, key: &[u8]) -> bool {
        self.matches(key) || self.sources.contains(key)
    }

    /// A pattern for SCAN that matches at least the wanted keys.
    pub(super) fn pattern(&self) -> &[u8] {
        match &self.patterns[..] {
            [only] => only.as_bytes(),
            _ => b"*",
        }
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
