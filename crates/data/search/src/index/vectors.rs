//! The vectors of one field. A document may have several vectors, and its nearest vector counts.
//!
//! Equal vectors share one **node**. As separate nodes of a graph they would link only to each other, and trap a walk.

use std::collections::{BTreeSet, BinaryHeap};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use foldhash::fast::RandomState;
use roaring::RoaringBitmap;
use slab::Slab;

use super::budget::{Budget, Halt};
use super::builder::{GraphJob, SharedGraph};
use super::graph::{Graph, Neighbour};
use super::postings::Postings;
use super::space::{Space, Vector};
use super::{Id, NodeId, place};
use crate::query::Nearest;
use crate::schema::VectorSpec;

/// A search of a graph reads about this many vectors for each unit of its effort, counted as vectors of a scan.
const READS_PER_EFFORT: u64 = 24;

#[derive(Debug)]
pub(super) struct Vectors {
    spec: VectorSpec,
    nodes: Slab<Node>,
    by_hash: BTreeSet<(u32, NodeId)>,
    hasher: RandomState,
    by_document: Vec<Nodes>,
    /// The documents that have a vector.
    present: RoaringBitmap,
    graph: Option<Arc<SharedGraph>>,
}

#[derive(Debug)]
struct Node {
    vector: Vector,
    documents: Postings,
}

/// The nodes of a document, in ascending order.
#[derive(Debug, Default)]
enum Nodes {
    #[default]
    None,
    One(NodeId),
    Many(Box<[NodeId]>),
}

/// The documents among which a search looks.
#[derive(Clone, Copy)]
pub(super) struct Within<'w> {
    pub(super) documents: &'w RoaringBitmap,
    /// The set has all documents of the index.
    pub(super) is_all: bool,
}

impl Vectors {
    pub(super) fn new(spec: VectorSpec) -> Vectors {
        let (nodes, by_hash, hasher, by_document, present) = Default::default();
        let graph = spec.graph.map(|graph| SharedGraph::new(Graph::new(graph, Space::new(spec))));
        Vectors { spec, nodes, by_hash, hasher, by_document, present, graph }
    }

    fn nodes_of(&self, id: Id) -> &[NodeId] {
        match self.by_document.get(id as usize) {
            None | Some(Nodes::None) => &[],
            Some(Nodes::One(node)) => std::slice::from_ref(node),
            Some(Nodes::Many(nodes)) => nodes,
        }
    }

    #[inline]
    fn vector(&self, node: NodeId) -> &[f32] {
        &self.nodes[node as usize].vector
    }

    fn hash(&self, vector: &[f32]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        // Adding zero makes the two zeros equal.
        vector.iter().for_each(|number| hasher.write_u32((number + 0.0).to_bits()));
        hasher.finish() as u32
    }

    /// Replaces the vectors of a document.
    pub(super) fn set(&mut self, id: Id, vectors: Vec<Box<[f32]>>) {
        let mut new = Vec::from_iter(vectors.into_iter().map(|vector| self.add(vector, id)));
        new.sort_unstable();
        new.dedup();
        let old = self.nodes_of(id).to_vec();
        if old == new {
            return;
        }
        for node in old.into_iter().filter(|node| new.binary_search(node).is_err()) {
            self.remove(node, id);
        }
        _ = if new.is_empty() { self.present.remove(id) } else { self.present.insert(id) };
        *place(&mut self.by_document, id) = match new[..] {
            [] => Nodes::None,
            [node] => Nodes::One(node),
            _ => Nodes::Many(new.into()),
        };
    }

    fn add(&mut self, vector: Box<[f32]>, id: Id) -> NodeId {
        let hash = self.hash(&vector);
        let mut similar = self.by_hash.range((hash, 0)..=(hash, NodeId::MAX));
        if let Some(&(_, node)) = similar.find(|(_, node)| *self.vector(*node) == *vector) {
            self.nodes[node as usize].documents.insert(id);
            return node;
        }
        let vector = Vector::new(vector);
        let node = self.nodes.insert(Node { vector: vector.clone(), documents: Postings::of(id) });
        let node = NodeId::try_from(node).expect("a shard has fewer than 2^32 vectors");
        self.by_hash.insert((hash, node));
        if let Some(graph) = &self.graph {
            graph.insert(node, vector);
        }
        node
    }

    fn remove(&mut self, node: NodeId, id: Id) {
        if !self.nodes[node as usize].documents.remove(id) {
            let Node { vector, .. } = self.nodes.remove(node as usize);
            self.by_hash.remove(&(self.hash(&vector), node));
            self.graph.iter().for_each(|graph| graph.remove(node));
        }
    }

    /// The vectors that the graph has yet to take or to lose.
    pub(super) fn unlinked(&self) -> u64 {
        self.graph.as_ref().map_or(0, |graph| graph.pending_count())
    }

    pub(super) fn graph_jobs(&self, builders_max: usize) -> impl Iterator<Item = GraphJob> {
        self.graph.iter().flat_map(move |graph| graph.jobs(builders_max))
    }

    pub(super) fn distance(&self, from: &[f32], id: Id) -> Option<f32> {
        self.distance_before(from, id, None)
    }

    /// Also loads the first vector of the document `next`, whose distance is needed next.
    #[inline]
    fn distance_before(&self, from: &[f32], id: Id, next: Option<Id>) -> Option<f32> {
        let next = next.and_then(|next| self.nodes_of(next).first());
        let next = next.map_or(&[][..], |node| self.vector(*node));
        let to = |node: &NodeId| self.spec.distance(from, self.vector(*node), next);
        self.nodes_of(id).iter().map(to).reduce(f32::min)
    }

    /// The work of the distance of one document.
    fn units(&self, id: Id) -> usize {
        self.nodes_of(id).len() * self.spec.units()
    }

    /// Always exact.
    pub(super) fn in_range(
        &self,
        from: &[f32],
        radius: f64,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let is_near = |id| self.distance(from, id).is_some_and(|it| f64::from(it) <= radius);
        let matches = within & &self.present;
        budget.expect(matches.len().saturating_mul(self.spec.units() as u64))?;
        super::matching::keep(&matches, budget, |id| (is_near(id), self.units(id)))
    }

    /// The nearest documents, in no order. The result has `count` documents if as many match, and more if the farthest of
    /// these documents have equal distances.
    pub(super) fn nearest(
        &self,
        from: &[f32],
        wanted: Nearest,
        within: Within<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let candidates = self.candidates(from, wanted, within, budget)?;
        let candidates = candidates.unwrap_or_else(|| within.documents & &self.present);
        self.scan(from, wanted.count, &candidates, budget)
    }

    /// The documents that a walk of the graph finds, and those of the pending nodes. `None`: all matches must be scanned.
    fn candidates(
        &self,
        from: &[f32],
        wanted: Nearest,
        Within { documents, is_all }: Within<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Option<RoaringBitmap>, Halt> {
        let Some((shared, spec)) =
            self.graph.as_ref().zip(self.spec.graph).filter(|_| !wanted.is_exact)
        else {
            return Ok(None);
        };
        let all = self.present.len();
        let matches = if is_all { all } else { documents.intersection_len(&self.present) };
        let per_document = (self.nodes.len() as u64 / all.max(1)).max(1);
        // Sketches may put the last of the wanted documents behind some others, and near vectors often have the same document.
        let effort_min = (wanted.count + wanted.count / 4) * per_document as usize;
        let effort = wanted.effort.unwrap_or(spec.ef_runtime).max(effort_min);
        // A narrower filter makes the walk through the graph longer, and the scan shorter.
        let reads = (READS_PER_EFFORT * effort as u64).saturating_mul(all) / matches.max(1);
        if matches * per_document <= reads.saturating_add(shared.pending_count()) {
            return Ok(None);
        }
        budget.expect(reads.saturating_mul(self.spec.estimate_units() as u64))?;
        let pending = shared.pending();
        budget.expect(pending.len() * self.spec.units() as u64)?;
        let documents_of = |node: NodeId| self.nodes.get(node as usize).map(|it| &it.documents);
        let passes = |node: NodeId| {
            !pending.contains(node)
                && (is_all || documents_of(node).is_some_and(|it| it.intersects(documents)))
        };
        let graph = shared.read(!budget.is_trial()).ok_or(Halt::Overtime)?;
        let walked = graph.search(from, effort, &passes, budget)?;
        drop(graph);
        let (mut found, mut farthest) = (RoaringBitmap::new(), None);
        for node in walked {
            if found.len() >= wanted.count as u64 && farthest != Some(node.distance) {
                break;
            }
            documents_of(node.id).inspect(|it| it.add_to(&mut found, documents));
            farthest = Some(node.distance);
        }
        if found.len() < wanted.count as u64 {
            return Ok(None);
        }
        for node in &pending {
            budget.spend(16)?;
            documents_of(node).inspect(|it| it.add_to(&mut found, documents));
        }
        Ok(Some(found))
    }

    /// All documents must have a vector.
    fn scan(
        &self,
        from: &[f32],
        count: usize,
        ids: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let (mut best, mut ties) = (BinaryHeap::<Neighbour>::new(), Vec::new());
        budget.expect(ids.len().saturating_mul(self.spec.units() as u64))?;
        let mut ahead = ids.iter().skip(1);
        for id in ids {
            budget.spend(self.units(id))?;
            let distance = self.distance_before(from, id, ahead.next()).unwrap_or(f32::INFINITY);
            if best.len() >= count && best.peek().is_none_or(|worst| distance > worst.distance) {
                continue;
            }
            best.push(Neighbour { distance, id });
            if let Some(dropped) = (best.len() > count).then(|| best.pop()).flatten() {
                match best.peek().is_some_and(|worst| worst.distance == dropped.distance) {
                    true => ties.push(dropped),
                    false => ties.clear(),
                }
            }
        }
        ties.extend(best);
        Ok(ties)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.nodes.len() * self.spec.vector_bytes()
            + self.by_document.capacity() * size_of::<Nodes>()
    }
}
