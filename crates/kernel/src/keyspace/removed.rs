//! How many keys the running command has removed, so that who removes many at once can be found later.

use store::Outcome;
use wire::effect::Effect;

use super::Keyspace;

/// Fewer are not worth a look, unless a whole database was emptied.
const MANY: u64 = 100;
/// Above every number of keys, so that one comparison tells both.
const EMPTIED: u64 = 1 << 63;

/// Keys removed, and whether that emptied a database.
#[derive(Debug, Default)]
pub(super) struct Removed(u64);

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
}

impl Keyspace {
    /// Whether the command that has just run has removed so much that it may be worth a note.
    #[inline]
    pub(crate) fn has_removed_many(&self) -> bool {
        self.removed.0 >= MANY
    }

    /// Keys that it has removed, if they were at least this share of all, in percent, or all of a database; with those that
    /// there were before.
    pub(crate) fn removed_share(&self, percent: u64) -> Option<(u64, u64)> {
        let keys = self.removed.0 & !EMPTIED;
        let left: usize = (0..self.databases()).map(|db| self.count_seen(db)).sum();
        let before = left as u64 + keys;
        let is_emptied = self.removed.0 != keys;
        (is_emptied || keys * 100 >= percent * before).then_some((keys, before))
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};
    use wire::effect::Expiry;

    use super::*;

    #[test]
    fn a_good_share_of_all_keys_counts_and_all_of_a_database() {
        let store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        let names: Vec<String> = (0..400).map(|number| format!("key-{number}")).collect();
        let (few, rest) = names.split_at(99);
        let set = |keys: &mut Keyspace, name: &String| {
            let (key, expiry) = (name.as_bytes(), Expiry::Clear);
            keys.apply(Effect::SetString { key, value: b"v", expiry }).unwrap();
        };
        let delete = |keys: &mut Keyspace, names: &[String]| {
            keys.begin_command();
            for name in names {
                keys.apply(Effect::Delete { key: name.as_bytes() }).unwrap();
            }
        };
        names.iter().for_each(|name| set(&mut keys, name));
        delete(&mut keys, few);
        assert!(!keys.has_removed_many());
        delete(&mut keys, &rest[..100]);
        assert!(keys.has_removed_many());
        assert_eq!((keys.removed_share(33), keys.removed_share(34)), (Some((100, 301)), None));

        keys.select(1);
        set(&mut keys, &names[0]);
        for is_there in [true, false] {
            keys.begin_command();
            keys.flush(Effect::FlushDb).unwrap();
            assert_eq!(keys.has_removed_many(), is_there);
            assert_eq!(keys.removed_share(100), is_there.then_some((1, 202)));
        }
    }
}
