//! The keys of an instance that a migration copies, and who may write them.

use base::patterns;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most databases, and the most patterns, of a filter.
const ITEMS_COUNT_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 1024;

/// Selects keys. The default selects all keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeyFilter {
    /// Empty: all databases.
    pub dbs: Vec<u16>,
    /// Patterns as in KEYS, of which a key must match one. Empty: all keys.
    pub keys: Vec<String>,
    /// Patterns of keys that are left out.
    pub exclude: Vec<String>,
}

impl KeyFilter {
    pub fn check(&self) -> Result<(), String> {
        let mut patterns = self.keys.iter().chain(&self.exclude);
        if self.dbs.len().max(patterns.clone().count()) > ITEMS_COUNT_MAX {
            return Err(format!(
                "a filter has at most {ITEMS_COUNT_MAX} databases, and as many patterns"
            ));
        }
        if patterns.any(|pattern| !(1..=PATTERN_BYTES_MAX).contains(&pattern.len())) {
            return Err(format!("a pattern has 1 to {PATTERN_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    /// Divides the words that a user has written into single patterns.
    pub fn split_words(&mut self) {
        (self.keys, self.exclude) =
            (patterns::split_all(&self.keys), patterns::split_all(&self.exclude));
    }

    pub fn is_all(&self) -> bool {
        *self == KeyFilter::default()
    }

    pub fn has_db(&self, db: u16) -> bool {
        self.dbs.is_empty() || self.dbs.contains(&db)
    }

    pub fn has_name(&self, key: &[u8]) -> bool {
        let matches = |pattern: &String| patterns::selects(pattern, key);
        (self.keys.is_empty() || self.keys.iter().any(matches)) && !self.exclude.iter().any(matches)
    }
}

/// A node's part in a migration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Reservation {
    /// The argument of `POLLUX CLIENT` for the process that copies the keys. A new ticket disconnects the former process.
    pub ticket: String,
    /// The number of the migration's newest order. `POLLUX CLIENT` returns this number.
    pub order: u64,
    pub filter: KeyFilter,
    /// Other clients may not write the keys.
    pub is_closed: bool,
    /// The keys are copied from the instance to the source.
    pub is_source: bool,
}
