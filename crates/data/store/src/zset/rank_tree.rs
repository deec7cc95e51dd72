//! The order of a large sorted set: a B+tree that counts.
//!
//! ```text
//!                    inner   scores  | 7.5 |   9 |        lowest score of each child
//!                            counts  | 120 |  64 |        number of elements below it
//!                                      /      \
//!   leaf   scores  | 7.5 | 7.5 | ... |          |   9 | ... |
//!          members | "a" | "b" | ... |          | "k" | ... |       elements by (score, member)
//! ```
//!
//! The scores of a node stand together, and a search compares all of them: so their cache lines come at once, where a
//! binary search would wait for one after the other. Members are compared only where scores are equal.
//!
//! Invariants
//! - Elements ascend by score, and bytewise by member where scores are equal; none is there twice.
//! - All leaves are equally deep. No node but an empty root is empty.
//! - After a removal no node but the root is less than a quarter full. (A split at the right edge leaves
//!   a small last node on purpose: ascending inserts then fill nodes to the brim.)

use std::cmp::Ordering;

use super::cells::{Cells, NODE_MAX, join};
use crate::defrag::Mover;
use crate::dict::prefetch_line;

/// Scores of a cache line.
const LINE_SCORES: usize = 64 / size_of::<f64>();

/// An ordered set of (score, member) with ranks. Scores are never NaN.
#[derive(Clone, Debug, Default)]
pub struct RankTree {
    root: Node,
    length: usize,
}

/// An element that is not in a tree yet.
#[derive(Debug)]
pub(super) struct Element {
    score: f64,
    member: Box<[u8]>,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Leaf),
    Inner(Box<Inner>),
}

/// Members with their scores.
type Leaf = Cells<Box<[u8]>>;

#[derive(Clone, Debug, Default)]
struct Inner {
    /// Number of elements below each child.
    counts: Vec<usize>,
    /// Each with the score of the first element below it.
    children: Cells<Node>,
}

/// What became of an element that was looked for.
enum Found {
    Taken(Box<[u8]>),
    /// It has its new score, in the leaf where it was.
    Rescored,
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Cells::default())
    }
}

/// The order of sorted sets.
#[inline]
pub fn compare(a: (f64, &[u8]), b: (f64, &[u8])) -> Ordering {
    a.0.partial_cmp(&b.0).expect("a score is never NaN").then_with(|| a.1.cmp(b.1))
}

impl Element {
    pub(super) fn new(score: f64, member: &[u8]) -> Element {
        Element { score, member: member.into() }
    }

    fn key(&self) -> (f64, &[u8]) {
        (self.score, &self.member)
    }
}

impl RankTree {
    pub fn new() -> RankTree {
        RankTree::default()
    }

    /// A tree of elements that come in any order, none twice. Much quicker than one insertion after the other.
    pub(super) fn of(mut elements: Vec<Element>) -> RankTree {
        elements.sort_unstable_by(|a, b| compare(a.key(), b.key()));
        let length = elements.len();
        let mut level: Vec<Node> = parts(elements, NODE_MAX).map(Node::leaf).collect();
        while level.len() > 1 {
            level = parts(level, NODE_MAX).map(Node::inner).collect();
        }
        RankTree { root: level.pop().unwrap_or_default(), length }
    }

    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Bytes that the tree takes for an element beside the member itself, at the usual filling.
    pub fn cell_bytes(&self) -> usize {
        size_of::<Element>() * 4 / 3
    }

    /// Whether the element is new.
    pub fn insert(&mut self, score: f64, member: &[u8]) -> bool {
        self.put(score, member.into())
    }

    fn put(&mut self, score: f64, member: Box<[u8]>) -> bool {
        assert!(!score.is_nan(), "a score is never NaN");
        let Some(split) = self.root.insert(score, member) else { return false };
        self.length += 1;
        if let Some(right) = split {
            let left = std::mem::take(&mut self.root);
            self.root = Node::inner(vec![left, right]);
        }
        true
    }

    /// Gives an element, which must be there, another score. `false`: no element has the old one.
    pub(crate) fn rescore(&mut self, member: &[u8], old: f64, new: f64) -> bool {
        match self.root.take((old, member), Some(new)) {
            None => false,
            Some(Found::Rescored) => true,
            Some(Found::Taken(member)) => {
                self.note_taken();
                self.put(new, member)
            }
        }
    }

    /// Removes an element, which must be there, and returns the tree's copy of the member. `None`: no element has this
    /// score.
    pub(crate) fn take(&mut self, score: f64, member: &[u8]) -> Option<Box<[u8]>> {
        match self.root.take((score, member), None)? {
            Found::Rescored => unreachable!("it was given no other score"),
            Found::Taken(member) => {
                self.note_taken();
                Some(member)
            }
        }
    }

    /// An element has gone: a root with a single child gives way to it.
    fn note_taken(&mut self) {
        self.length -= 1;
        while let Node::Inner(inner) = &mut self.root
            && inner.counts.len() < 2
        {
            self.root = inner.children.items.pop().unwrap_or_default();
        }
    }

    /// Defragments the leaf with the element of this rank, and the inner nodes that begin with that leaf. Returns the first rank of
    /// the next leaf, if there is one.
    pub(super) fn defrag(&mut self, rank: usize, mover: &mut Mover<'_>) -> Option<usize> {
        let (mut node, mut within) = (&mut self.root, rank);
        loop {
            match node {
                Node::Inner(inner) => {
                    if within == 0 {
                        mover.boxed(inner);
                        mover.vec(&mut inner.counts);
                        inner.children.defrag(mover);
                    }
                    let mut at = 0;
                    while let Some(after) = within.checked_sub(*inner.counts.get(at)?) {
                        (within, at) = (after, at + 1);
                    }
                    node = &mut inner.children.items[at];
                }
                Node::Leaf(leaf) => {
                    leaf.defrag(mover);
                    leaf.items.iter_mut().for_each(|member| mover.flat(member, |member| member));
                    let next = rank - within + leaf.items.len();
                    return (rank < next && next < self.length).then_some(next);
                }
            }
        }
    }

    /// Asks the CPU to load the scores of the leaf where an element of this score is or belongs.
    pub(crate) fn prefetch(&self, score: f64) {
        let mut node = &self.root;
        while let Node::Inner(inner) = node {
            let (_, end) = inner.children.equal(score);
            node = &inner.children.items[end.saturating_sub(1)];
        }
        if let Node::Leaf(leaf) = node {
            let lines = leaf.scores.chunks(LINE_SCORES);
            lines.for_each(|line| prefetch_line(line.as_ptr().cast()));
        }
    }

    /// The number of elements before this one, if it is there.
    pub fn rank(&self, score: f64, member: &[u8]) -> Option<usize> {
        let (mut node, mut rank) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    return leaf.position((score, member)).ok().map(|at| rank + at);
                }
                Node::Inner(inner) => {
                    let at = inner.child_of((score, member));
                    rank += inner.counts[..at].iter().sum::<usize>();
                    node = &inner.children.items[at];
                }
            }
        }
    }

    /// The number of elements for which `is_before` holds; it must hold for all up to some element and
    /// for none behind that.
    pub fn rank_where(&self, is_before: impl Fn(f64, &[u8]) -> bool) -> usize {
        let (mut node, mut rank) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let holds = |at: usize| is_before(leaf.scores[at], &leaf.items[at]);
                    return rank + partition_point(leaf.items.len(), holds);
                }
                Node::Inner(inner) => {
                    let children = &inner.children.items;
                    let begun = |at: usize| {
                        let (score, member) = children[at].first();
                        is_before(score, member)
                    };
                    let Some(last) = partition_point(children.len(), begun).checked_sub(1) else {
                        return rank;
                    };
                    rank += inner.counts[..last].iter().sum::<usize>();
                    node = &children[last];
                }
            }
        }
    }

    /// The element at a rank.
    pub fn at(&self, rank: usize) -> Option<(f64, &[u8])> {
        let (leaf, offset) = self.leaf_at(rank)?;
        leaf.get(offset)
    }

    /// The elements with ranks `start..start + count`, as far as they are there, ascending.
    pub fn range(&self, start: usize, count: usize) -> Range<'_> {
        let start = start.min(self.length);
        let count = count.min(self.length - start);
        Range { tree: self, front: start, back: start + count, leaf: None, leaf_start: 0 }
    }

    /// The leaf that holds the element of this rank, and where in it.
    fn leaf_at(&self, rank: usize) -> Option<(&Leaf, usize)> {
        if rank >= self.length {
            return None;
        }
        let (mut node, mut offset) = (&self.root, rank);
        loop {
            match node {
                Node::Leaf(leaf) => return Some((leaf, offset)),
                Node::Inner(inner) => {
                    let mut at = 0;
                    while offset >= inner.counts[at] {
                        offset -= inner.counts[at];
                        at += 1;
                    }
                    node = &inner.children.items[at];
                }
            }
        }
    }
}

impl Node {
    /// Ascending elements, one at least.
    fn leaf(elements: Vec<Element>) -> Node {
        let mut leaf = Cells::with_room(elements.len());
        for Element { score, member } in elements {
            leaf.insert(leaf.items.len(), score, member);
        }
        Node::Leaf(leaf)
    }

    /// The node above these, one at least.
    fn inner(children: Vec<Node>) -> Node {
        let room = children.len();
        let mut inner = Inner { counts: Vec::new(), children: Cells::with_room(room) };
        for child in children {
            inner.insert(inner.counts.len(), child);
        }
        Node::Inner(Box::new(inner))
    }

    /// The first element below; the node must not be empty.
    fn first(&self) -> (f64, &[u8]) {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(leaf) => return (leaf.scores[0], &leaf.items[0]),
                Node::Inner(inner) => node = &inner.children.items[0],
            }
        }
    }

    /// The score of the first element below; the node must not be empty.
    fn low(&self) -> f64 {
        match self {
            Node::Leaf(leaf) => leaf.scores[0],
            Node::Inner(inner) => inner.children.scores[0],
        }
    }

    /// Elements below.
    fn count(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.items.len(),
            Node::Inner(inner) => inner.counts.iter().sum(),
        }
    }

    /// `None` if the element was there; otherwise the right half, if the node had to be split.
    fn insert(&mut self, score: f64, member: Box<[u8]>) -> Option<Option<Node>> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.position((score, &member)).err()?;
                leaf.insert(at, score, member);
                let from = surplus(leaf.items.len(), at);
                Some(from.map(|from| Node::Leaf(leaf.split_off(from))))
            }
            Node::Inner(inner) => {
                let at = inner.child_of((score, &member));
                let split_off = inner.children.items[at].insert(score, member)?;
                inner.counts[at] += 1;
                let low = &mut inner.children.scores[at];
                *low = score.min(*low);
                let Some(node) = split_off else { return Some(None) };
                inner.counts[at] -= node.count();
                inner.insert(at + 1, node);
                let from = surplus(inner.counts.len(), at + 1);
                Some(from.map(|from| Node::Inner(Box::new(inner.split_off(from)))))
            }
        }
    }

    /// Takes out an element that is there; one that is to have the score `new` only if it cannot stay in its leaf.
    fn take(&mut self, key: (f64, &[u8]), new: Option<f64>) -> Option<Found> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.find(key)?;
                if new.is_some_and(|score| leaf.rescore(at, score)) {
                    return Some(Found::Rescored);
                }
                Some(Found::Taken(leaf.remove(at)))
            }
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                let found = inner.children.items[at].take(key, new)?;
                if let Found::Taken(_) = found {
                    inner.counts[at] -= 1;
                    inner.refill(at);
                }
                Some(found)
            }
        }
    }

    fn is_sparse(&self) -> bool {
        let length = match self {
            Node::Leaf(leaf) => leaf.items.len(),
            Node::Inner(inner) => inner.counts.len(),
        };
        length < NODE_MAX / 4
    }

    /// Appends what `right` holds; returns what is too much for one node.
    fn join(&mut self, right: Node) -> Option<Node> {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(mut right)) => {
                left.join(&mut right).then_some(Node::Leaf(right))
            }
            (Node::Inner(left), Node::Inner(mut right)) => {
                join(&mut left.counts, &mut right.counts);
                left.children.join(&mut right.children).then_some(Node::Inner(right))
            }
            _ => unreachable!("all leaves are equally deep"),
        }
    }
}

impl Inner {
    /// The child where an element is or belongs.
    fn child_of(&self, (score, member): (f64, &[u8])) -> usize {
        let (start, end) = self.children.equal(score);
        let equal = &self.children.items[start..end];
        let begun = equal.partition_point(|child| child.first().1 <= member);
        (start + begun).saturating_sub(1)
    }

    fn insert(&mut self, at: usize, child: Node) {
        self.counts.insert(at, child.count());
        self.children.insert(at, child.low(), child);
    }

    fn remove(&mut self, at: usize) -> Node {
        self.counts.remove(at);
        self.children.remove(at)
    }

    fn split_off(&mut self, from: usize) -> Inner {
        Inner { counts: self.counts.split_off(from), children: self.children.split_off(from) }
    }

    /// After a removal below child `at`: drops the child if it is empty, joins it with a neighbour if it is
    /// sparse.
    fn refill(&mut self, at: usize) {
        if self.counts[at] == 0 {
            self.remove(at);
            return;
        }
        self.children.scores[at] = self.children.items[at].low();
        if !self.children.items[at].is_sparse() || self.counts.len() == 1 {
            return;
        }
        let left = at.min(self.counts.len() - 2);
        let right = self.remove(left + 1);
        let rest = self.children.items[left].join(right);
        self.counts[left] = self.children.items[left].count();
        if let Some(rest) = rest {
            self.insert(left + 1, rest);
        }
    }
}

impl Leaf {
    /// Where an element is, or where it belongs.
    fn position(&self, (score, member): (f64, &[u8])) -> Result<usize, usize> {
        self.position_in(self.equal(score), member)
    }

    /// The same, where the elements from `start` to `end` have its score, and no others.
    fn position_in(&self, (start, end): (usize, usize), member: &[u8]) -> Result<usize, usize> {
        match self.items[start..end].binary_search_by(|found| (**found).cmp(member)) {
            Ok(at) => Ok(start + at),
            Err(at) => Err(start + at),
        }
    }

    /// Where an element is that is there. A member whose score no other has is not looked at: it is in memory of its own,
    /// for which the CPU would have to wait.
    fn find(&self, (score, member): (f64, &[u8])) -> Option<usize> {
        let (start, end) = self.equal(score);
        if end - start != 1 {
            return self.position_in((start, end), member).ok();
        }
        debug_assert!(*self.items[start] == *member, "only elements that are there are looked for");
        Some(start)
    }

    /// Gives the element at `at` another score, unless it would become the first or leave the scores of this leaf: nothing
    /// changes above. Whether it did.
    fn rescore(&mut self, at: usize, score: f64) -> bool {
        let last = self.items.len() - 1;
        let stays = at > 0 && self.scores[0] < score && score < self.scores[last];
        if !stays {
            return false;
        }
        let (Ok(to) | Err(to)) = self.position((score, &self.items[at]));
        if to > at {
            // It is no longer before those that it passes.
            self.scores[at..to].rotate_left(1);
            self.items[at..to].rotate_left(1);
            self.scores[to - 1] = score;
        } else {
            self.scores[to..=at].rotate_right(1);
            self.items[to..=at].rotate_right(1);
            self.scores[to] = score;
        }
        true
    }

    fn get(&self, at: usize) -> Option<(f64, &[u8])> {
        self.items.get(at).map(|member| (self.scores[at], &**member))
    }
}

/// `all` in pieces of `max`, the last one with what is left.
fn parts<T>(all: Vec<T>, max: usize) -> impl Iterator<Item = Vec<T>> {
    let mut rest = all.into_iter();
    std::iter::from_fn(move || {
        let mut part = Vec::with_capacity(max);
        part.extend(rest.by_ref().take(max));
        (!part.is_empty()).then_some(part)
    })
}

/// The first number below `end` for which `holds` does not hold, or `end`.
fn partition_point(end: usize, holds: impl Fn(usize) -> bool) -> usize {
    let (mut start, mut end) = (0, end);
    while start < end {
        let middle = start.midpoint(end);
        if holds(middle) {
            start = middle + 1;
        } else {
            end = middle;
        }
    }
    start
}

/// From where on a node of this length goes to a new one, if an insertion at `at` made it too long: from its middle, or
/// only the new item if it is the last, so that ascending inserts leave full nodes behind.
fn surplus(length: usize, at: usize) -> Option<usize> {
    match length {
        ..=NODE_MAX => None,
        _ if at + 1 == length => Some(at),
        _ => Some(length / 2),
    }
}

/// Elements of a span of ranks, from both ends. Finds its leaf anew for every leaf, so it needs no
/// links between leaves.
#[derive(Clone, Debug)]
pub struct Range<'a> {
    tree: &'a RankTree,
    front: usize,
    back: usize,
    /// The leaf met last, and the rank of its first element.
    leaf: Option<&'a Leaf>,
    leaf_start: usize,
}

impl<'a> Range<'a> {
    fn element(&mut self, rank: usize) -> Option<(f64, &'a [u8])> {
        if let (Some(leaf), Some(offset)) = (self.leaf, rank.checked_sub(self.leaf_start))
            && let Some(element) = leaf.get(offset)
        {
            return Some(element);
        }
        let (leaf, offset) = self.tree.leaf_at(rank)?;
        (self.leaf, self.leaf_start) = (Some(leaf), rank - offset);
        leaf.get(offset)
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = (f64, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        self.front += 1;
        self.element(self.front - 1)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.back - self.front;
        (left, Some(left))
    }
}

impl DoubleEndedIterator for Range<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        self.back -= 1;
        self.element(self.back)
    }
}

impl ExactSizeIterator for Range<'_> {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::zset::cells::ROOM_MAX;

    /// Depth of the leaves; panics where an invariant of the module does not hold.
    fn check(node: &Node, is_root: bool) -> usize {
        match node {
            Node::Leaf(leaf) => {
                check_cells(leaf);
                assert!(is_root || !leaf.items.is_empty());
                let elements: Vec<_> =
                    (0..leaf.items.len()).filter_map(|at| leaf.get(at)).collect();
                assert!(elements.is_sorted_by(|a, b| compare(*a, *b).is_lt()));
                0
            }
            Node::Inner(inner) => {
                let Inner { counts, children } = &**inner;
                check_cells(children);
                assert!(counts.len() > usize::from(is_root));
                assert_eq!(counts.len(), children.items.len());
                let mut depths = children.items.iter().enumerate().map(|(at, child)| {
                    assert_eq!(counts[at], child.count());
                    assert_eq!(children.scores[at], child.first().0);
                    check(child, false)
                });
                let depth = depths.next().unwrap();
                assert!(depths.all(|other| other == depth));
                depth + 1
            }
        }
    }

    fn check_cells<T>(cells: &Cells<T>) {
        let (scores, others) = cells.scores.split_at(cells.items.len());
        assert!(scores.len() <= NODE_MAX && cells.scores.len() <= ROOM_MAX);
        assert!(scores.is_sorted() && others.iter().all(|other| other.is_nan()));
    }

    fn member(number: u32) -> Vec<u8> {
        format!("m{number:05}").into_bytes()
    }

    #[test]
    fn ascending_inserts_fill_leaves() {
        let mut tree = RankTree::new();
        for number in 0..10_000u32 {
            assert!(tree.insert(f64::from(number), b"m"));
        }
        assert_eq!(check(&tree.root, true), 2);
        let Node::Inner(inner) = &tree.root else { panic!("10,000 elements are no leaf") };
        assert_eq!(inner.counts[0], NODE_MAX * NODE_MAX);
        assert_eq!(tree.at(9_999), Some((9_999.0, b"m".as_slice())));
        assert_eq!(tree.at(10_000), None);
        assert_eq!(tree.rank(1234.0, b"m"), Some(1234));
        assert_eq!(tree.rank(1234.0, b"n"), None);
    }

    #[test]
    fn equal_scores_are_ordered_by_member() {
        let mut tree = RankTree::new();
        for number in (0..5_000u32).rev() {
            assert!(tree.insert(0.0, &member(number)));
            assert!(!tree.insert(-0.0, &member(number)), "zero has no sign here");
        }
        check(&tree.root, true);
        for number in (0..5_000u32).step_by(97) {
            assert_eq!(tree.rank(0.0, &member(number)), Some(number as usize));
        }
        assert_eq!(tree.rank_where(|_, found| found < b"m01".as_slice()), 1000);
    }

    #[test]
    fn emptied_from_any_side() {
        for order in [|n: u32| n, |n: u32| 4999 - n, |n: u32| n * 1237 % 5000] {
            let mut tree = RankTree::new();
            (0..5_000u32).for_each(|n| assert!(tree.insert(f64::from(n % 7), &member(n))));
            for n in 0..5_000u32 {
                assert!(tree.take(f64::from(order(n) % 7), &member(order(n))).is_some());
                if n % 50 == 0 {
                    check(&tree.root, true);
                }
            }
            assert!(tree.is_empty() && tree.range(0, 10).next().is_none());
        }
    }

    proptest! {
        #[test]
        fn behaves_as_a_sorted_vector(
            steps in proptest::collection::vec((0u32..4, 0u32..600, 0i32..4), 0..2500),
            (start, count) in (0usize..700, 0usize..700),
        ) {
            let (mut tree, mut model) = (RankTree::new(), Vec::<(f64, Vec<u8>)>::new());
            for (kind, number, score) in steps {
                let key = (f64::from(score), member(number));
                let found = model.binary_search_by(|(score, member)| {
                    compare((*score, member), (key.0, &key.1))
                });
                if kind == 0 {
                    prop_assert_eq!(tree.rank(key.0, &key.1), found.ok());
                    if let Ok(at) = found {
                        let (_, removed) = model.remove(at);
                        prop_assert_eq!(tree.take(key.0, &key.1), Some(removed.into_boxed_slice()));
                    }
                } else {
                    prop_assert_eq!(tree.insert(key.0, &key.1), found.is_err());
                    let _ = found.map_err(|at| model.insert(at, key));
                }
            }
            check(&tree.root, true);
            prop_assert_eq!(tree.len(), model.len());
            let slice: Vec<_> = model.iter().skip(start).take(count).collect();
            let owned = |(score, member): (f64, &[u8])| (score, member.to_vec());
            prop_assert!(tree.range(start, count).map(owned).eq(slice.iter().map(|&e| e.clone())));
            prop_assert!(tree.range(start, count).rev().map(owned).eq(slice.iter().rev().map(|&e| e.clone())));
            for (at, (score, member)) in model.iter().enumerate().step_by(17) {
                prop_assert_eq!(tree.rank(*score, member), Some(at));
            }
            let below_two = model.iter().filter(|(score, _)| *score < 2.0).count();
            prop_assert_eq!(tree.rank_where(|score, _| score < 2.0), below_two);
        }

        /// As in a sorted set: each member is there once. Its score changes by little or much, or becomes infinite or -0.
        #[test]
        fn elements_follow_their_scores(
            steps in proptest::collection::vec((0u32..400, -40i32..40, 0u8..16), 0..2500),
        ) {
            let (mut tree, mut model) = (RankTree::new(), BTreeMap::<Vec<u8>, f64>::new());
            for (number, change, kind) in steps {
                let member = member(number);
                let changed = |score: f64| match kind {
                    0 => f64::NEG_INFINITY,
                    1 => f64::INFINITY,
                    2 => -0.0,
                    3..8 => score + f64::from(change) * 16.0,
                    _ => score + f64::from(change) * 0.25,
                };
                if let Some(score) = model.get_mut(&member) {
                    let new = changed(*score);
                    prop_assert!(tree.rescore(&member, *score, new));
                    *score = new;
                } else {
                    prop_assert!(tree.insert(changed(0.0), &member));
                    model.insert(member, changed(0.0));
                }
            }
            check(&tree.root, true);
            prop_assert_eq!(tree.len(), model.len());
            let mut sorted: Vec<(f64, Vec<u8>)> =
                model.into_iter().map(|(member, score)| (score, member)).collect();
            sorted.sort_by(|a, b| compare((a.0, &a.1), (b.0, &b.1)));
            let owned = |(score, member): (f64, &[u8])| (score, member.to_vec());
            prop_assert!(tree.range(0, tree.len()).map(owned).eq(sorted));
        }
    }
}
