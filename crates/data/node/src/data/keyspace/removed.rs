//! How many keys the running command has removed, for [`crate::policies::removals`].

use store::Outcome;
use wire::effect::Effect;

/// Above every number of keys, so that one comparison tells both.
const EMPTIED: u64 = 1 << 63;

/// Keys removed, and whether that emptied a database.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Removed(u64);

impl Removed {
    #[inline]
    pub(super) fn count(&mut self, effect: &Effect<'_>, outcome: Outcome) {
        match effect {
            Effect::Delete { .. } => self.0 += outcome.0.cast_unsigned(),
            Effect::FlushDb | Effect::FlushAll => {
                self.0 += outcome.0.cast_unsigned();
                self.note_emptied();
            }
            _ => {}
        }
    }

    /// The keys that were counted were all that there were in a database.
    pub(super) fn note_emptied(&mut self) {
        if self.0 > 0 {
            self.0 |= EMPTIED;
        }
    }

    /// The number of keys, but above any such number if a database was emptied. 0: nothing was removed.
    #[inline]
    pub(crate) fn weight(self) -> u64 {
        self.0
    }

    /// The number of keys, and whether they were all keys of a database.
    pub(crate) fn keys(self) -> (u64, bool) {
        (self.0 & !EMPTIED, self.0 & EMPTIED != 0)
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};
    use wire::effect::Expiry;

    use super::*;
    use crate::data::keyspace::Keyspace;

    #[test]
    fn each_command_counts_the_keys_that_were_there() {
        let store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        for key in [b"a", b"b", b"c"] {
            keys.apply(Effect::SetString { key, value: b"v", expiry: Expiry::Clear }).unwrap();
        }
        keys.begin_command();
        for key in [b"a", b"x"] {
            keys.apply(Effect::Delete { key }).unwrap();
        }
        assert_eq!(keys.removed().keys(), (1, false));
        for expected in [(2, true), (0, false)] {
            keys.begin_command();
            keys.flush(Effect::FlushDb).unwrap();
            assert_eq!(keys.removed().keys(), expected);
        }
    }
}
