//! The helpers that all commands share: they look up a shard or node to change, and append events.

use std::collections::BTreeMap;

use api::{Event, EventKind};
use base::{Epoch, NodeId, ShardId, UnixMs};

use crate::state::{EVENTS_COUNT_MAX, Node, Rejected, Shard, State};

impl State {
    pub(crate) fn shard_mut(&mut self, id: ShardId) -> Result<&mut Shard, Rejected> {
        self.shards.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))
    }

    /// The shard, if it is still in the epoch that the command was made for.
    pub(crate) fn shard_in(&mut self, id: ShardId, epoch: Epoch) -> Result<&mut Shard, Rejected> {
        let shard = self.shards.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))?;
        if shard.epoch != epoch {
            return Err(Rejected::StaleEpoch { current: shard.epoch, found: epoch });
        }
        Ok(shard)
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Result<&mut Node, Rejected> {
        self.nodes.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))
    }

    pub(crate) fn leave_event(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        shard: Option<ShardId>,
        message: String,
    ) -> u64 {
        self.events_made += 1;
        let instance =
            shard.and_then(|id| self.shards.get(&id)).map(|shard| shard.instance.clone());
        let id = self.events_made;
        let drill = self.drill_of(shard);
        self.events.push_back(Event {
            id,
            at_ms: at,
            kind,
            instance,
            shard,
            message,
            record: None,
            drill,
            cuts: BTreeMap::new(),
        });
        while self.events.len() > EVENTS_COUNT_MAX {
            self.events.pop_front();
        }
        id
    }

    /// Records an event about a whole instance. The event names the shard if the instance has only one.
    pub(crate) fn leave_instance_event(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        name: &str,
        message: String,
    ) -> u64 {
        let shards = self.instances.get(name).map(|instance| instance.shards.as_slice());
        let shard = match shards {
            Some([only]) => Some(*only),
            Some(_) | None => None,
        };
        let id = self.leave_event(at, kind, shard, message);
        let event = self.events.back_mut().expect("an event was just added");
        event.instance = Some(name.to_owned());
        id
    }
}
