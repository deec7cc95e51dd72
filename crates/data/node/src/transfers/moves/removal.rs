//! Removes keys that nobody sees, a slice at a time, by ordinary deletions: so the log and the replicas have them, and large values are
//! freed in the background.

use base::{Awake, SlotSet};
use wire::effect::Effect;

use crate::basics::clock::awake_clock;
use crate::data::keyspace::Keyspace;

/// Where a removal is.
#[derive(Debug)]
pub(super) struct Removal {
    /// Databases that are not done, the present one last.
    dbs: Vec<u16>,
    cursor: u64,
}

impl Removal {
    pub(super) fn of(dbs: Vec<u16>) -> Removal {
        Removal { dbs, cursor: 0 }
    }

    pub(super) fn of_all(keys: &Keyspace) -> Removal {
        Removal::of((0..keys.databases()).collect())
    }

    /// Removes keys of these slots until the time `until`. Whether it came to the end.
    pub(super) fn step(&mut self, keys: &mut Keyspace, slots: &SlotSet, until: Awake) -> bool {
        while let Some(db) = self.dbs.last().copied() {
            if awake_clock() >= until || keys.is_log_behind() || keys.is_index_behind {
                return false;
            }
            let mut found: Vec<Box<[u8]>> = Vec::new();
            let store = keys.store().db(db);
            self.cursor = store.scan_in(slots, self.cursor, |entry| found.push(entry.key().into()));
            for key in &found {
                let deleted = keys.apply_unseen(db, &Effect::Delete { key });
                deleted.expect("a deletion fits any data");
            }
            if self.cursor == 0 {
                self.dbs.pop();
            }
        }
        true
    }

    /// Two databases have changed their places.
    pub(super) fn follow_swap(&mut self, a: u16, b: u16) {
        for db in &mut self.dbs {
            *db = swapped(*db, a, b);
        }
    }
}

/// Where a database is after SWAPDB.
pub(super) fn swapped(db: u16, a: u16, b: u16) -> u16 {
    match db {
        db if db == a => b,
        db if db == b => a,
        db => db,
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};

    use super::*;

    #[test]
    fn only_these_slots_are_emptied_whatever_is_swapped_meanwhile() {
        let store = Store::new(3, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        for number in 0..3000u32 {
            keys.select(u16::from(number % 3 == 0));
            keys.apply(Effect::IncrBy { key: &number.to_le_bytes(), delta: 1 }).unwrap();
        }
        let slots: SlotSet = "0-8191".parse().unwrap();
        let others = keys.store().len() - keys.count_in(&slots);
        let mut removal = Removal::of_all(&keys);
        let mut steps = 0;
        // Each step takes at least one look at the clock, so it may do nothing.
        while !removal.step(&mut keys, &slots, awake_clock().plus_ms(1)) {
            keys.swap_databases(0, 2).unwrap();
            removal.follow_swap(0, 2);
            steps += 1;
        }
        assert_eq!((keys.count_in(&slots), keys.store().len()), (0, others), "{steps} steps");
    }
}
