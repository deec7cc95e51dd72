//! The drill that is under way: events that happen meanwhile carry its number.

use std::collections::BTreeMap;

use api::{CutResult, EventKind};
use base::{NodeId, ShardId, UnixMs};

use crate::drills::model::{Drill, NetworkDrillChange};
use crate::state::{Command, Rejected, Shard, State};

impl Drill {
    /// The shards that lose something.
    pub fn shards<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Shard> {
        state.shards.values().filter(move |shard| self.concerns(state, shard.id))
    }

    fn concerns(&self, state: &State, shard: ShardId) -> bool {
        let is_there =
            |id: &NodeId| state.nodes.get(id).is_some_and(|node| self.hosts.contains(&node.host));
        shard == self.shard
            || state.shards.get(&shard).is_some_and(|shard| shard.nodes.iter().any(is_there))
    }
}

impl State {
    /// The drill that is under way, if it concerns the shard.
    pub(crate) fn drill_of(&self, shard: Option<ShardId>) -> Option<u64> {
        let drill = self.drill.as_ref()?;
        drill.concerns(self, shard?).then_some(drill.id)
    }

    /// Whether a drill is under way that cuts the network.
    pub fn is_network_drill(&self) -> bool {
        self.drill.as_ref().is_some_and(|drill| Some(drill.id) == self.network_drill)
    }

    pub(crate) fn change_drill(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::StartDrill { drill } => self.start_drill(at, drill, "gone").map(Some),
            Command::EndDrill { id, is_back } => self.end_drill(at, *id, *is_back).map(Some),
            other => unreachable!("{other:?} is about no drill"),
        }
    }

    pub(crate) fn change_network_drill(
        &mut self,
        at: UnixMs,
        change: &NetworkDrillChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            NetworkDrillChange::Start { drill } => {
                let id = self.start_drill(at, drill, "cut off from the network")?;
                self.network_drill = Some(id);
                Ok(Some(id))
            }
            NetworkDrillChange::End { id, is_back, cuts } => {
                let event = self.end_drill(at, *id, *is_back)?;
                if let Some(ended) = self.events.back_mut() {
                    ended.message = format!("{}; {}", summary(cuts), ended.message);
                    ended.cuts.clone_from(cuts);
                }
                Ok(Some(event))
            }
        }
    }

    /// Returns the number of the drill. `fate` completes the sentence "the hosts will be ...".
    fn start_drill(&mut self, at: UnixMs, drill: &Drill, fate: &str) -> Result<u64, Rejected> {
        if let Some(other) = &self.drill {
            return Err(Rejected::Conflict(format!("drill #{} is not over yet", other.id)));
        }
        let shard = self.shards.get(&drill.shard);
        let shard = shard.ok_or_else(|| Rejected::NotFound(drill.shard.to_string()))?;
        if shard.mastership.holder() != Some((drill.node, drill.process)) {
            return Err(Rejected::Conflict(format!("{} is not master any more", drill.node)));
        }
        let (node, instance) = (drill.node, &shard.instance);
        let message = match drill.hosts.join(", ") {
            hosts if hosts.is_empty() => {
                format!("drill: {}, master of {instance} ({node}), is killed", drill.process)
            }
            hosts => format!(
                "drill: {hosts} (with {node}, master of {instance}) will be {fate} for {} s",
                drill.ms / 1000
            ),
        };
        // The event of the start is the first to carry the number.
        let id = self.events_made + 1;
        self.drill = Some(Drill { id, at, ..drill.clone() });
        Ok(self.leave_event(at, EventKind::DrillStarted, Some(drill.shard), message))
    }

    /// Returns the number of the event.
    fn end_drill(&mut self, at: UnixMs, id: u64, is_back: bool) -> Result<u64, Rejected> {
        let drill = self.drill.as_ref().filter(|drill| drill.id == id);
        let Some(shard) = drill.map(|drill| drill.shard) else {
            return Err(Rejected::NotFound(format!("drill #{id}")));
        };
        let (kind, message) = match is_back {
            true => (EventKind::DrillEnded, "everything is in its place again"),
            false => (EventKind::DrillOverdue, "not everything has come back in time"),
        };
        let event = self.leave_event(at, kind, Some(shard), message.to_owned());
        self.drill = None;
        Ok(event)
    }
}

/// Says "was cut" only if the cut took effect on every host.
fn summary(cuts: &BTreeMap<String, CutResult>) -> String {
    match CutResult::total(cuts) {
        Ok(packets) => format!("the network was cut ({packets} packets dropped)"),
        Err(why) => format!("the drill has failed ({why})"),
    }
}
