//! Applies the commands that record facts about a node: its addresses, lost data, and the result of a comparison.

use api::EventKind;
use base::{Epoch, NodeId, ShardId, UnixMs};

use crate::state::{Command, Mismatch, NotedSync, Rejected, State};

impl State {
    /// Applies a fact about a node that needs no event.
    pub(crate) fn note_fact(&mut self, command: &Command) -> Result<Option<u64>, Rejected> {
        match command {
            Command::SetAddress { node, address } => {
                self.node_mut(*node)?.address = Some(address.clone());
            }
            Command::SetReadable { node, address } => {
                self.node_mut(*node)?.readable = Some(address.clone());
            }
            Command::NoteData { node } => {
                self.node_mut(*node)?.had_data = true;
            }
            other => unreachable!("{other:?} is no fact"),
        }
        Ok(None)
    }

    /// Applies a finding about a node's data, and records an event.
    pub(crate) fn note_trouble(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::NoteDataLost { shard, epoch, node, damage } => {
                self.note_data_lost(at, (*shard, *epoch), *node, damage.as_deref())
            }
            Command::NoteDiscarded { node, total, last } => {
                self.note_discarded(at, *node, *total, *last)
            }
            Command::NoteFullSync { node, noted, why } => {
                self.note_full_sync(at, *node, *noted, why)
            }
            Command::NoteMismatch { node, mismatch } => self.note_mismatch(at, *node, mismatch),
            other => unreachable!("{other:?} is no trouble"),
        }
    }

    fn note_data_lost(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
        damage: Option<&str>,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        let Some(master) = shard.master().filter(|master| *master != node) else {
            return Err(Rejected::Conflict(format!("{id} has no other master than {node}")));
        };
        if shard.in_sync.contains(&node) {
            return Err(Rejected::Conflict(format!("{node} is in the in-sync set of {id}")));
        }
        let lost = self.node_mut(node)?;
        // The node's new directory counts discarded ops from 0.
        (lost.had_data, lost.discarded_ops) = (false, 0);
        let state = match damage {
            None => "gone".to_owned(),
            Some(damage) => format!("damaged ({damage})"),
        };
        let message = format!(
            "the data of {node} is {state}; it fetches everything from {master}, master of {id}"
        );
        Ok(Some(self.leave_event(at, EventKind::DataLost, Some(id), message)))
    }

    fn note_discarded(
        &mut self,
        at: UnixMs,
        id: NodeId,
        total: u64,
        last: u64,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if total <= node.discarded_ops {
            return Err(Rejected::Conflict(format!("{id} reported {total} discarded ops before")));
        }
        node.discarded_ops = total;
        let shard = node.shard;
        // The ops were lost in the most recent change of master that demoted this node.
        let moved = self.events.iter_mut().rev().filter(|event| event.shard == Some(shard));
        let mut records = moved.filter_map(|event| event.record.as_mut());
        if let Some(record) = records.find(|r| r.from == Some(id) && r.to.is_some()) {
            record.discarded_ops = Some(last);
        }
        let message =
            format!("{id} set {last} ops aside that the history of {shard} does not hold");
        Ok(Some(self.leave_event(at, EventKind::OpsDiscarded, Some(shard), message)))
    }

    fn note_full_sync(
        &mut self,
        at: UnixMs,
        id: NodeId,
        noted: NotedSync,
        why: &str,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if node.full_sync.replace(noted) == Some(noted) {
            return Err(Rejected::Conflict(format!("{id} has said so already")));
        }
        let shard = node.shard;
        let message = format!("{id} fetches everything from the master of {shard}: {why}");
        Ok(Some(self.leave_event(at, EventKind::FullSync, Some(shard), message)))
    }

    /// Orders a comparison of the replicas with their master, or notes that the order `done` was carried out.
    pub(crate) fn verify(
        &mut self,
        shard: ShardId,
        done: Option<u64>,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_mut(shard)?;
        match done {
            None => (shard.verify_order, shard.is_verifying) = (shard.verify_order + 1, true),
            Some(order) => shard.is_verifying &= shard.verify_order > order,
        }
        Ok(None)
    }

    fn note_mismatch(
        &mut self,
        at: UnixMs,
        id: NodeId,
        mismatch: &Option<Mismatch>,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if node.mismatch == *mismatch {
            return Err(Rejected::Conflict(format!("{id} has said so already")));
        }
        node.mismatch.clone_from(mismatch);
        let shard = node.shard;
        let is_master = self.shards.get(&shard).is_some_and(|shard| shard.master() == Some(id));
        let (kind, message) = match mismatch {
            Some(found) => {
                let text = format!("{id} does not hold what its master holds: {found}");
                (EventKind::DataDiffers, text)
            }
            None if is_master => {
                let text = format!("{id} is the master now: the others are compared with it");
                (EventKind::DataAgrees, text)
            }
            None => (EventKind::DataAgrees, format!("{id} holds what its master holds again")),
        };
        Ok(Some(self.leave_event(at, kind, Some(shard), message)))
    }
}
