//! A graph of near vectors in levels: HNSW, by Malkov and Yashunin (arXiv:1603.09320), with removal.
//!
//! ```text
//!   node   count, 2M links | count, M links | ...      level 0, level 1, ...
//! ```
//!
//! A removal mends the neighbours of the removed node. A link from another node stays, and leads to no node, or to a later node
//! with the same id. Such a link is skipped or is merely long, and goes when the links of its node are chosen again.

use std::cell::RefCell;
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use wire::vector;

use super::budget::{Budget, Halt};
use super::sketch;
use super::space::{Space, Vector};
use super::{NodeId, place};
use crate::schema::GraphSpec;

/// With fewer results, a walk could not judge the error of its sketches.
const SKETCH_EFFORT_MIN: usize = 16;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Neighbour {
    /// Never NaN.
    pub(super) distance: f32,
    pub(super) id: NodeId,
}

impl Eq for Neighbour {}

impl Ord for Neighbour {
    #[inline]
    fn cmp(&self, other: &Neighbour) -> Ordering {
        self.distance.total_cmp(&other.distance).then(self.id.cmp(&other.id))
    }
}

impl PartialOrd for Neighbour {
    #[inline]
    fn partial_cmp(&self, other: &Neighbour) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Debug)]
pub(super) struct Graph {
    spec: GraphSpec,
    space: Space,
    /// The links, by id. Empty: no node has that id.
    nodes: Vec<Box<[NodeId]>>,
    /// A node with the most levels.
    entry: Option<NodeId>,
}

/// A search on one level.
#[derive(Clone, Copy)]
struct Walk<'w> {
    from: &'w [f32],
    level: usize,
    /// The number of nodes to find.
    effort: usize,
    /// The walk also crosses nodes that fail this test, but does not return those nodes.
    passes: &'w dyn Fn(NodeId) -> bool,
}

/// The links of a new node, for each level from the highest.
pub(super) struct Links(Vec<(usize, Vec<NodeId>)>);

/// The nodes that a walk has seen. Clearing costs what the walk has seen, and not the size of the graph.
#[derive(Default)]
struct Visited {
    bits: Vec<u64>,
    /// The positions of the words that are not zero.
    used: Vec<u32>,
}

thread_local! {
    static VISITED: RefCell<Visited> = RefCell::default();
}

impl Visited {
    fn reset(&mut self, nodes: usize) {
        self.used.drain(..).for_each(|at| self.bits[at as usize] = 0);
        self.bits.resize(self.bits.len().max(nodes.div_ceil(64)), 0);
    }

    /// Returns whether the node is new.
    #[inline]
    fn insert(&mut self, id: NodeId) -> bool {
        let (word, bit) = (&mut self.bits[id as usize / 64], 1 << (id % 64));
        self.used.extend((*word == 0).then_some(id / 64));
        std::mem::replace(word, *word | bit) & bit == 0
    }
}

/// The way in which a walk gets its distances.
struct Measure<P, M> {
    /// Begins to load the data of a node.
    prefetch: P,
    /// Gets a node, and the node that is measured next.
    distance: M,
    /// The work for one node.
    units: usize,
}

impl Graph {
    pub(super) fn new(spec: GraphSpec, space: Space) -> Graph {
        Graph { spec, space, nodes: Vec::new(), entry: None }
    }

    /// Where the count of a level stands in a node.
    #[inline]
    fn start(&self, level: usize) -> usize {
        if level == 0 { 0 } else { level * (self.spec.m + 1) + self.spec.m }
    }

    fn capacity(&self, level: usize) -> usize {
        self.start(level + 1) - self.start(level) - 1
    }

    #[inline]
    fn has(&self, id: NodeId, level: usize) -> bool {
        self.nodes[id as usize].len() > self.start(level)
    }

    fn levels(&self, id: NodeId) -> usize {
        (0..).take_while(|level| self.has(id, *level)).count()
    }

    #[inline]
    fn links(&self, id: NodeId, level: usize) -> &[NodeId] {
        let rest = &self.nodes[id as usize][self.start(level)..];
        &rest[1..=rest[0] as usize]
    }

    /// The links that still lead to a node.
    fn live_links(&self, id: NodeId, level: usize) -> Vec<NodeId> {
        self.links(id, level).iter().copied().filter(|link| self.has(*link, level)).collect()
    }

    fn set_links(&mut self, id: NodeId, level: usize, links: &[NodeId]) {
        let start = self.start(level);
        let rest = &mut self.nodes[id as usize][start..];
        rest[0] = links.len() as NodeId;
        rest[1..=links.len()].copy_from_slice(links);
    }

    /// One node in M has a further level. The id decides, so an update keeps the shape of the graph.
    fn levels_for(&self, id: NodeId) -> usize {
        let mixed = [30, 27].into_iter().fold(u64::from(id) + 1, |it, shift| {
            let it = it.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            it ^ it >> shift
        });
        let bounds =
            std::iter::successors(Some(u64::MAX), |bound| Some(bound / self.spec.m as u64));
        bounds.take(16).take_while(|bound| mixed <= *bound).count()
    }

    /// The first step of an insertion, which takes most of the time and changes nothing.
    pub(super) fn choose_links(&self, id: NodeId, from: &[f32]) -> Links {
        let (levels, mut chosen) = (self.levels_for(id), Vec::new());
        let Some(entry) = self.entry else { return Links(chosen) };
        let (mut budget, mut nearest) =
            (Budget::new(false, &|| false), vec![self.space.neighbour(from, entry)]);
        for level in (0..self.levels(entry)).rev() {
            let effort =
                if level < levels { self.spec.ef_construction.max(self.spec.m) } else { 1 };
            let walk = Walk { from, level, effort, passes: &|_| true };
            nearest = self.walk(walk, &nearest, &mut budget).expect("this budget never ends");
            chosen.extend(
                (level < levels).then(|| (level, diverse(&self.space, &nearest, self.spec.m))),
            );
        }
        Links(chosen)
    }

    /// The second step of an insertion. Fails if the graph has changed so much that the node would have no neighbour.
    pub(super) fn attach(&mut self, id: NodeId, vector: &Vector, Links(mut chosen): Links) -> bool {
        for (level, links) in &mut chosen {
            links.retain(|link| self.has(*link, *level));
        }
        if self.entry.is_some() && chosen.last().is_none_or(|(_, links)| links.is_empty()) {
            return false;
        }
        let levels = self.levels_for(id);
        self.space.set(id, Some(vector.clone()));
        *place(&mut self.nodes, id) = vec![0; self.start(levels)].into();
        for (level, links) in chosen {
            self.set_links(id, level, &links);
            links.into_iter().for_each(|link| self.link(level, link, id));
        }
        if self.entry.is_none_or(|entry| levels > self.levels(entry)) {
            self.entry = Some(id);
        }
        true
    }

    /// Adds a link. A full node chooses its links again.
    fn link(&mut self, level: usize, id: NodeId, to: NodeId) {
        let (space, mut links) = (&self.space, self.live_links(id, level));
        links.extend((!links.contains(&to)).then_some(to));
        if links.len() > self.capacity(level) {
            let mut candidates =
                Vec::from_iter(links.iter().map(|link| space.neighbour(space.get(id), *link)));
            candidates.sort_unstable();
            links = diverse(space, &candidates, self.capacity(level));
        }
        self.set_links(id, level, &links);
    }

    /// Each neighbour gets a link to the nearest other neighbour that it lacks, and a link back.
    pub(super) fn remove(&mut self, id: NodeId) {
        let by_level = Vec::from_iter((0..self.levels(id)).map(|level| self.live_links(id, level)));
        self.nodes[id as usize] = Box::default();
        self.space.set(id, None);
        for (level, neighbours) in by_level.iter().enumerate() {
            for &neighbour in neighbours {
                let own = self.live_links(neighbour, level);
                self.set_links(neighbour, level, &own);
                let from = self.space.get(neighbour);
                let others =
                    neighbours.iter().filter(|other| **other != neighbour && !own.contains(other));
                if let Some(nearest) = others.map(|it| self.space.neighbour(from, *it)).min() {
                    self.link(level, neighbour, nearest.id);
                    self.link(level, nearest.id, neighbour);
                }
            }
        }
        if self.entry == Some(id) {
            let highest = || {
                (0..self.nodes.len() as NodeId)
                    .filter(|it| self.has(*it, 0))
                    .max_by_key(|it| self.levels(*it))
            };
            self.entry = by_level.last().and_then(|peers| peers.first().copied()).or_else(highest);
        }
    }

    /// Up to `effort` near nodes that pass the test, nearest first.
    pub(super) fn search(
        &self,
        from: &[f32],
        effort: usize,
        passes: &dyn Fn(NodeId) -> bool,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let Some(entry) = self.entry else { return Ok(Vec::new()) };
        let mut nearest = vec![self.space.neighbour(from, entry)];
        for level in (1..self.levels(entry)).rev() {
            nearest =
                self.walk(Walk { from, level, effort: 1, passes: &|_| true }, &nearest, budget)?;
        }
        self.walk(Walk { from, level: 0, effort, passes }, &nearest, budget)
    }

    /// Walks by sketches. If these are too rough for the vectors that the walk finds, walks again by the vectors.
    fn walk(
        &self,
        walk: Walk<'_>,
        starts: &[Neighbour],
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let (space, Walk { from, effort, .. }) = (&self.space, walk);
        let distance = |id, next| space.neighbour_before(from, id, next);
        if effort >= SKETCH_EFFORT_MIN
            && let Some(own) = space.sketch(from)
        {
            let measure = Measure {
                prefetch: |id| vector::prefetch(space.sketch_of(id).codes()),
                distance: |id, next| space.estimate_before(&own, id, next),
                units: space.spec().estimate_units(),
            };
            let estimates = self.walk_by(&measure, walk, starts, budget)?;
            budget.spend(space.spec().units() * estimates.len())?;
            let mut ahead = estimates.iter().skip(1).map(|next| next.id);
            let exact = estimates.iter().map(|it| distance(it.id, ahead.next())).collect();
            if let Some(found) = sketch::refine(&estimates, exact) {
                return Ok(found);
            }
        }
        let prefetch = |id| vector::prefetch(space.get(id));
        self.walk_by(
            &Measure { prefetch, distance, units: space.spec().units() },
            walk,
            starts,
            budget,
        )
    }

    fn walk_by(
        &self,
        measure: &Measure<impl Fn(NodeId), impl Fn(NodeId, Option<NodeId>) -> Neighbour>,
        walk: Walk<'_>,
        starts: &[Neighbour],
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let Walk { level, effort, passes, .. } = walk;
        // In a closure of the thread-local, the compiler would not inline the steps of this loop.
        let mut visited = VISITED.take();
        visited.reset(self.nodes.len());
        let mut found: BinaryHeap<_> =
            starts.iter().copied().filter(|it| visited.insert(it.id) && passes(it.id)).collect();
        let (mut open, mut fresh) =
            (BinaryHeap::from_iter(starts.iter().copied().map(Reverse)), Vec::new());
        let is_far = |found: &BinaryHeap<Neighbour>, node| {
            found.len() >= effort && found.peek().is_some_and(|worst| node > *worst)
        };
        while let Some(Reverse(next)) = open.pop().filter(|next| !is_far(&found, next.0)) {
            fresh.clear();
            fresh.extend(self.links(next.id, level).iter().filter(|id| visited.insert(**id)));
            fresh.iter().copied().for_each(&measure.prefetch);
            budget.spend(2 * measure.units * (1 + fresh.len()))?;
            for (at, id) in fresh.iter().enumerate() {
                let node = (measure.distance)(*id, fresh.get(at + 1).copied());
                // The last test reads memory, and few nodes get so far. A removed node has a meaningless distance.
                if !is_far(&found, node) && self.has(node.id, level) {
                    vector::prefetch(&self.nodes[node.id as usize]);
                    open.push(Reverse(node));
                    found.extend(passes(node.id).then_some(node));
                    if found.len() > effort {
                        found.pop();
                    }
                }
            }
        }
        VISITED.set(visited);
        Ok(found.into_sorted_vec())
    }
}

/// Chooses links in different directions: a candidate is left out if it is nearer to a chosen link than to the node.
fn diverse(space: &Space, ascending: &[Neighbour], count: usize) -> Vec<NodeId> {
    let mut chosen = Vec::new();
    for candidate in ascending {
        let is_covered = |link: &NodeId| {
            space.neighbour(space.get(candidate.id), *link).distance < candidate.distance
        };
        if chosen.len() < count && (ascending.len() <= count || !chosen.iter().any(is_covered)) {
            chosen.push(candidate.id);
        }
    }
    chosen
}
