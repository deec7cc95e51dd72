//! Lets threads build a graph while the executor changes the index, and while queries walk the graph.
//!
//! ```text
//!   executor --insert, remove--> changes --> builders: choose links (read lock), attach the node (write lock)
//! ```
//!
//! Invariants
//! - A node that is not *pending* is in the graph with its present vector. A query scans the pending nodes instead.
//! - The executor never waits for the lock of the graph, except in a command that cannot be parked.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak};

use roaring::RoaringBitmap;

use super::NodeId;
use super::graph::Graph;
use super::space::Vector;

/// Each further builder of a graph needs this many pending nodes.
const NODES_PER_BUILDER: u64 = 256;
/// After this many changes, a builder turns to other graphs.
const CHANGES_PER_RUN: usize = 16;

#[derive(Debug)]
pub(super) struct SharedGraph {
    graph: RwLock<Graph>,
    changes: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    /// The nodes that are outdated in the graph. These go first, because their removal frees memory.
    removals: RoaringBitmap,
    inserts: BTreeMap<NodeId, Vector>,
    /// The nodes that builders are changing.
    busy: Vec<NodeId>,
    /// The nodes of all three lists.
    pending: RoaringBitmap,
    /// The number of [`GraphJob`]s.
    builders: usize,
}

/// The work of one thread on one graph. A dropped index ends its jobs.
#[derive(Debug)]
pub struct GraphJob(Weak<SharedGraph>);

impl SharedGraph {
    pub(super) fn new(graph: Graph) -> Arc<SharedGraph> {
        Arc::new(SharedGraph { graph: RwLock::new(graph), changes: Mutex::default() })
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn insert(&self, id: NodeId, vector: Vector) {
        let mut changes = self.changes();
        changes.inserts.insert(id, vector);
        changes.pending.insert(id);
    }

    pub(super) fn remove(&self, id: NodeId) {
        let mut changes = self.changes();
        if changes.inserts.remove(&id).is_none() {
            changes.removals.insert(id);
        }
        changes.renew(id);
    }

    pub(super) fn pending(&self) -> RoaringBitmap {
        self.changes().pending.clone()
    }

    pub(super) fn pending_count(&self) -> u64 {
        self.changes().pending.len()
    }

    /// `None`: a builder has the graph, and the caller may not wait.
    pub(super) fn read(&self, may_wait: bool) -> Option<RwLockReadGuard<'_, Graph>> {
        if may_wait { self.graph.read().ok() } else { self.graph.try_read().ok() }
    }

    /// The further jobs that the pending nodes need. The caller must run each job to its end.
    pub(super) fn jobs(self: &Arc<Self>, builders_max: usize) -> impl Iterator<Item = GraphJob> {
        let mut changes = self.changes();
        let wanted = builders_max.min(changes.pending.len().div_ceil(NODES_PER_BUILDER) as usize);
        let count = wanted.saturating_sub(changes.builders);
        changes.builders += count;
        (0..count).map(|_| GraphJob(Arc::downgrade(self)))
    }

    /// Makes one change. Returns `false` if none is left, which ends the job.
    fn build_next(&self) -> bool {
        let Some((id, vector)) = self.changes().take() else { return false };
        let write = || self.graph.write().unwrap_or_else(PoisonError::into_inner);
        match vector {
            None => write().remove(id),
            Some(vector) => loop {
                let links = self
                    .graph
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .choose_links(id, &vector);
                if write().attach(id, &vector, links) {
                    break;
                }
            },
        }
        let mut changes = self.changes();
        changes.busy.retain(|other| *other != id);
        changes.renew(id);
        true
    }
}

impl Changes {
    fn renew(&mut self, id: NodeId) {
        if self.removals.contains(id) || self.inserts.contains_key(&id) || self.busy.contains(&id) {
            self.pending.insert(id);
        } else {
            self.pending.remove(id);
        }
    }

    /// A node with its new vector, or without a vector for a removal.
    fn take(&mut self) -> Option<(NodeId, Option<Vector>)> {
        let mut ids = self.removals.iter().chain(self.inserts.keys().copied());
        // The builder of a busy node also makes the later changes of that node.
        let Some(id) = ids.find(|id| !self.busy.contains(id)) else {
            self.builders -= 1;
            return None;
        };
        self.busy.push(id);
        Some((id, if self.removals.remove(id) { None } else { self.inserts.remove(&id) }))
    }
}

impl GraphJob {
    /// Works for some milliseconds. Returns the job unless it has ended.
    #[must_use]
    pub fn run(self) -> Option<GraphJob> {
        let graph = self.0.upgrade()?;
        (0..CHANGES_PER_RUN).all(|_| graph.build_next()).then_some(self)
    }
}
