//! What a master's replies wait for: the nodes that may take its place (docs/internals/design/durability.md). Pure.
//!
//! ```text
//!   newest  -------------------------------------|  executed
//!   here    ---------------------------|            written by this node
//!   node-2  ------------------|                     written by a member
//!   node-3  ---------------------|                  written by a node that joins
//!                             ^ replies leave up to here; mark: up to here they had left when the set changed
//! ```
//!
//! Invariants
//! - A node counts from the moment in which the set that names it is heard, until one is heard that does not.
//! - A version is *held* when each of its nodes has all that had been acknowledged when it was heard. What is
//!   acknowledged later they have anyway. So there is no op between "catches up" and "replies wait for it".

use base::{Durability, InSyncSet, NodeId};

#[derive(Clone, Debug)]
pub struct Guard {
    own: NodeId,
    set: InSyncSet,
    /// Replies have left up to here.
    passed: u64,
    /// The same when the set was heard.
    mark: u64,
    /// The newest version of which each node holds the mark.
    held: u64,
    has_begun: bool,
}

impl Guard {
    /// Of the node `own`, which does not lead yet.
    pub fn new(own: NodeId, set: InSyncSet) -> Guard {
        Guard { own, set, passed: 0, mark: 0, held: 0, has_begun: false }
    }

    /// The node leads, with a log that ends at `newest`: all of it may have been acknowledged by those before.
    pub fn begin(&mut self, newest: u64) {
        (self.passed, self.mark, self.has_begun) = (newest, newest, true);
    }

    pub fn set(&self) -> &InSyncSet {
        &self.set
    }

    /// Takes a newer set. `Some(op)`: there is no second copy any more and there must be one, so that whoever has
    /// written behind that op must not hear that all is well.
    pub fn hear(&mut self, set: InSyncSet) -> Option<u64> {
        if set.version <= self.set.version {
            return None;
        }
        let had_copy = !self.lacks_copy();
        self.mark = self.passed;
        self.set = set;
        (had_copy && self.lacks_copy()).then_some(self.passed)
    }

    /// Whether replies wait for others.
    #[inline]
    pub fn waits(&self) -> bool {
        self.set.durability.waits()
    }

    /// The newest op whose replies may leave, where this node is through with `here`, and `holds` tells how far another
    /// one is; 0: nothing is known of it.
    pub fn pass(&mut self, here: u64, holds: impl Fn(NodeId) -> u64) -> u64 {
        let mut passed = here;
        if self.waits() {
            let others = self.set.others(self.own).map(holds).min();
            let others = others.unwrap_or(u64::MAX);
            passed = passed.min(others);
            if others >= self.mark && self.has_begun {
                self.held = self.set.version;
            }
        } else if self.has_begun {
            self.held = self.set.version;
        }
        self.passed = self.passed.max(passed);
        passed
    }

    /// The newest version whose nodes may all become master without a loss.
    pub fn held_version(&self) -> u64 {
        self.held
    }

    /// There is no second copy, and the instance does not write without.
    #[inline]
    pub fn lacks_copy(&self) -> bool {
        self.set.durability == Durability::Strict && self.set.members.len() < 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> InSyncSet {
        let words: Vec<&str> = text.split(' ').collect();
        InSyncSet::parse(words.try_into().unwrap()).unwrap()
    }

    /// Where node-1 is, node-2, node-3; what passes and which version is held.
    fn check(guard: &mut Guard, at: [u64; 3], expect: (u64, u64)) {
        let passed = guard.pass(at[0], |node| at[node.0 as usize - 1]);
        assert_eq!((passed, guard.held_version()), expect, "{at:?}\n{guard:?}");
    }

    #[test]
    fn replies_wait_for_every_node_that_may_take_over() {
        let mut guard = Guard::new(NodeId(1), set("1 async node-1,node-2 -"));
        check(&mut guard, [9, 0, 0], (9, 0));
        guard.begin(9);
        check(&mut guard, [10, 0, 0], (10, 1));
        guard.hear(set("2 sync node-1,node-2 -"));
        check(&mut guard, [12, 9, 0], (9, 1));
        check(&mut guard, [12, 10, 0], (10, 2));
        check(&mut guard, [12, 14, 0], (12, 2));
        // Alone as soon as it is told so.
        check(&mut guard, [20, 0, 0], (0, 2));
        guard.hear(set("3 sync node-1 -"));
        check(&mut guard, [20, 0, 0], (20, 3));
    }

    #[test]
    fn a_node_that_joins_has_everything_before_its_version_is_held() {
        let mut guard = Guard::new(NodeId(1), set("3 sync node-1 -"));
        guard.begin(0);
        check(&mut guard, [20, 15, 0], (20, 3));
        guard.hear(set("4 sync node-1 node-2"));
        // 16 to 20 were acknowledged without it; nothing more is.
        check(&mut guard, [25, 19, 0], (19, 3));
        check(&mut guard, [25, 20, 0], (20, 4));
        guard.hear(set("5 sync node-1 node-2,node-3"));
        check(&mut guard, [30, 28, 19], (19, 4));
        // What was heard late changes nothing.
        guard.hear(set("4 sync node-1 node-2"));
        check(&mut guard, [30, 28, 20], (20, 5));
    }

    /// What a new master finds may have been acknowledged by the old one, and a node that joins at once lacks it.
    #[test]
    fn a_new_master_vouches_for_what_it_found() {
        let mut guard = Guard::new(NodeId(2), set("7 sync node-2 node-3"));
        check(&mut guard, [0, 0, 0], (0, 0));
        guard.begin(40);
        check(&mut guard, [40, 0, 39], (39, 0));
        check(&mut guard, [40, 0, 40], (40, 7));
    }

    #[test]
    fn strict_wants_a_second_member() {
        let mut guard = Guard::new(NodeId(1), InSyncSet::default());
        guard.begin(7);
        for (text, unsafe_behind, lacks) in [
            ("1 sync node-1 -", None, false),
            ("2 strict node-1 -", Some(7), true),
            ("3 strict node-1 node-2", None, true),
            ("4 strict node-1,node-2 -", None, false),
            ("5 strict node-1 -", Some(7), true),
        ] {
            assert_eq!(guard.hear(set(text)), unsafe_behind, "{text}");
            assert_eq!(guard.lacks_copy(), lacks, "{text}");
        }
    }
}
