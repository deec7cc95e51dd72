//! Marks in the history of an instance with several shards: ops that change no data, for those who read the log later.
//!
//! ```text
//!   ops of a log     Owns(5, 0-5460) | ... writes ... | Cut(17) | ... writes ... | Owns(9, 0-4000) | ... writes ...
//! ```
//!
//! Invariant: what is known of marks is what the log says up to its newest op, on a master as on its replicas. So the image of
//! any node says the same.

use base::SlotSet;
use wire::effect::Effect;

use super::Keyspace;
use crate::basics::clock::monotonic_clock;
use crate::data::cuts::NewestCut;

/// What the newest marks say.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// Slots that the shard has; `None`: all, as the log does not say otherwise.
    slots: Option<SlotSet>,
    pub(super) cut: NewestCut,
}

impl Marks {
    /// Takes note of a mark that was replayed.
    pub(super) fn read(&mut self, effect: &Effect<'_>) {
        match effect {
            Effect::Owns { slots, .. } => {
                self.slots = std::str::from_utf8(slots).ok().and_then(|text| text.parse().ok());
            }
            Effect::Cut { number } => self.cut = NewestCut::read(*number, monotonic_clock()),
            _ => {}
        }
    }
}

impl Keyspace {
    /// Slots that the shard has by its log; `None`: all.
    pub(crate) fn marked_slots(&self) -> Option<&SlotSet> {
        self.marks.slots.as_ref()
    }

    /// The data comes from an image that says so.
    pub(crate) fn read_slots(&mut self, slots: Option<&SlotSet>) {
        self.marks.slots = slots.cloned();
    }

    /// Writes down that the shard has these slots from here on, by the routes of that version.
    pub(crate) fn mark_slots(&mut self, version: u64, slots: &SlotSet) {
        let text = slots.to_string();
        self.mark(&Effect::Owns { version, slots: text.as_bytes() });
        let former = self.marks.slots.replace(slots.clone());
        self.open_taken(former.as_ref());
    }

    pub(crate) fn newest_cut(&self) -> NewestCut {
        self.marks.cut
    }

    /// Writes the mark of a cut. `false`: the log has that one, or a newer one.
    pub(crate) fn mark_cut(&mut self, number: u64) -> bool {
        let is_newer = number > self.marks.cut.number;
        if is_newer {
            self.mark(&Effect::Cut { number });
            self.marks.cut = NewestCut::written(number, self.newest_op(), monotonic_clock());
        }
        is_newer
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};

    use super::*;

    #[test]
    fn a_replica_knows_the_slots_of_its_shard_by_the_log() {
        let store = Store::new(1, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        assert_eq!(keys.marked_slots(), None);
        for text in ["0-5460,10923", ""] {
            keys.replay(0, &Effect::Owns { version: 3, slots: text.as_bytes() }).unwrap();
            assert_eq!(keys.marked_slots(), Some(&text.parse().unwrap()));
        }
        keys.read_slots(None);
        assert_eq!(keys.marked_slots(), None);
    }

    #[test]
    fn a_cut_is_marked_once() {
        let store = Store::new(1, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        keys.replay(0, &Effect::Cut { number: 7 }).unwrap();
        assert!(!keys.mark_cut(7) && !keys.mark_cut(6) && keys.mark_cut(8));
        assert_eq!(keys.newest_cut().number, 8);
    }
}
