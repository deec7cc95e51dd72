//! Which keys are brought back.

use base::patterns;

#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// Each as in KEYS.
    patterns: Vec<String>,
    /// `None`: all databases.
    db: Option<u16>,
}

impl Wanted {
    pub(super) fn new(word: &str, db: Option<u16>) -> Wanted {
        let patterns = patterns::split(word).into_iter().map(str::to_owned).collect();
        Wanted { patterns, db }
    }

    /// Whether it is to be brought back.
    pub(super) fn has(&self, db: u16, key: &[u8]) -> bool {
        self.db.is_none_or(|wanted| wanted == db) && self.matches(key)
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| patterns::selects(pattern, key))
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
}
