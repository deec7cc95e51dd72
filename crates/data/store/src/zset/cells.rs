//! Items in the order of their scores: what the nodes of a [`RankTree`](super::rank_tree::RankTree) hold.
//!
//! ```text
//!   scores  | 7.5 | 7.5 |  9  | NaN | ... |
//!   items   | "a" | "b" | "k" |
//! ```

use crate::defrag::Mover;

/// What a node has room for: elements of a leaf, children of an inner node.
pub(super) const ROOM_MAX: usize = 64;
/// What it holds at most: it is split after it has grown.
pub(super) const NODE_MAX: usize = ROOM_MAX - 1;
/// Room of the smallest node that is not empty.
const ROOM_MIN: usize = 4;

/// Items in the order of their scores.
#[derive(Clone, Debug)]
pub(super) struct Cells<T> {
    /// After the last one NaN, which is below nothing, up to the room for items: a power of two. So all nodes of a
    /// large tree are searched in the same number of steps, which the CPU foresees.
    pub(super) scores: Vec<f64>,
    pub(super) items: Vec<T>,
}

impl<T> Default for Cells<T> {
    fn default() -> Cells<T> {
        Cells { scores: Vec::new(), items: Vec::new() }
    }
}

impl<T> Cells<T> {
    pub(super) fn with_room(items: usize) -> Cells<T> {
        let room = items.next_power_of_two().max(ROOM_MIN);
        Cells { scores: vec![f64::NAN; room], items: Vec::with_capacity(room) }
    }

    /// Where the items with this score begin and end; without any, where one belongs.
    #[inline]
    pub(super) fn equal(&self, score: f64) -> (usize, usize) {
        let start = self.scores.iter().filter(|found| **found < score).count();
        let equal = self.scores[start..].iter().take_while(|found| **found == score).count();
        (start, start + equal)
    }

    pub(super) fn insert(&mut self, at: usize, score: f64, item: T) {
        let length = self.items.len();
        if length == self.scores.len() {
            self.scores.resize((2 * length).max(ROOM_MIN), f64::NAN);
        }
        self.scores.copy_within(at..length, at + 1);
        self.scores[at] = score;
        self.items.insert(at, item);
    }

    pub(super) fn remove(&mut self, at: usize) -> T {
        let length = self.items.len();
        self.scores.copy_within(at + 1..length, at);
        self.scores[length - 1] = f64::NAN;
        self.items.remove(at)
    }

    /// Defragments both arrays, not what the items own.
    pub(super) fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vec(&mut self.scores);
        mover.vec(&mut self.items);
    }

    /// Takes the items from `from` on.
    pub(super) fn split_off(&mut self, from: usize) -> Cells<T> {
        let length = self.items.len();
        let mut right = Cells::with_room(ROOM_MAX);
        right.scores[..length - from].copy_from_slice(&self.scores[from..length]);
        right.items.extend(self.items.drain(from..));
        self.scores[from..].fill(f64::NAN);
        right
    }

    /// As the function [`join()`], for two nodes.
    pub(super) fn join(&mut self, right: &mut Cells<T>) -> bool {
        self.scores.truncate(self.items.len());
        right.scores.truncate(right.items.len());
        join(&mut self.scores, &mut right.scores);
        self.scores.resize(ROOM_MAX, f64::NAN);
        right.scores.resize(ROOM_MAX, f64::NAN);
        join(&mut self.items, &mut right.items)
    }
}

/// Moves `right` behind `left`; whether there is so much that both remain, evenly filled.
pub(super) fn join<T>(left: &mut Vec<T>, right: &mut Vec<T>) -> bool {
    let both = left.len() + right.len();
    if both <= NODE_MAX * 3 / 4 {
        left.append(right);
        return false;
    }
    let half = both / 2;
    if left.len() < half {
        left.extend(right.drain(..half - left.len()));
    } else {
        right.splice(0..0, left.drain(half..));
    }
    true
}
