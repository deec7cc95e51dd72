//! The texts of scripts that this proxy has seen lately. `worker::scripting` brings them to the shards that need them.

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;

/// When the recent scripts reach one of these bounds, the older ones are forgotten. Shards still have those.
const RECENT_COUNT_MAX: usize = 2048;
const RECENT_BYTES_MAX: usize = 16 << 20;

/// SHA-1 of a script in hexadecimal, lower case.
pub(crate) type Sha = [u8; 40];

/// The argument of EVALSHA; `None`: it has the wrong length.
pub(crate) fn parse_sha(word: &[u8]) -> Option<Sha> {
    let mut sha = Sha::try_from(word).ok()?;
    sha.make_ascii_lowercase();
    Some(sha)
}

#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) text: Arc<[u8]>,
    /// It came by SCRIPT LOAD, so nodes do not evict it.
    pub(crate) stays: bool,
    /// When a client or a shard last sent it: microseconds on the clock of the workers.
    pub(crate) seen_us: u64,
}

/// Two generations. A script that is used moves to the recent one.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    recent: HashMap<Sha, Script>,
    recent_bytes: usize,
    older: HashMap<Sha, Script>,
}

impl Scripts {
    pub(crate) fn find(&mut self, sha: &Sha) -> Option<&mut Script> {
        if !self.recent.contains_key(sha) {
            let script = self.older.remove(sha)?;
            self.insert(*sha, script);
        }
        self.recent.get_mut(sha)
    }

    /// `sha` must be that of `text`.
    pub(crate) fn remember(&mut self, sha: Sha, text: &[u8], stays: bool, seen_us: u64) {
        match self.find(&sha) {
            Some(known) => (known.stays, known.seen_us) = (known.stays || stays, seen_us),
            None => self.insert(sha, Script { text: text.into(), stays, seen_us }),
        }
    }

    pub(crate) fn forget(&mut self, sha: &Sha) {
        self.older.remove(sha);
        self.recent_bytes -= self.recent.remove(sha).map_or(0, |script| script.text.len());
    }

    fn insert(&mut self, sha: Sha, script: Script) {
        if self.recent.len() >= RECENT_COUNT_MAX || self.recent_bytes >= RECENT_BYTES_MAX {
            (self.older, self.recent_bytes) = (mem::take(&mut self.recent), 0);
        }
        self.recent_bytes += script.text.len();
        self.recent.insert(sha, script);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_in_use_outlast_a_flood_of_others() {
        let mut scripts = Scripts::default();
        let remember = |scripts: &mut Scripts, text: &str| {
            scripts.remember(lua::sha1_hex(text.as_bytes()), text.as_bytes(), false, 0);
            lua::sha1_hex(text.as_bytes())
        };
        let (used, unused) = (remember(&mut scripts, "return 1"), remember(&mut scripts, "x"));
        assert_eq!(Some(used), parse_sha(b"E0E1F9FABFC9D4800C877A703B823AC0578FF8DB"));
        for number in 0..3 * RECENT_COUNT_MAX {
            remember(&mut scripts, &number.to_string());
            assert!(scripts.find(&used).is_some());
        }
        assert!(scripts.find(&unused).is_none());
        assert!(scripts.recent.len() + scripts.older.len() <= 2 * RECENT_COUNT_MAX);
    }
}
