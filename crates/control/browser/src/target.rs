//! Chooses the node for a request. These functions are pure.

use api::{ApiError, ErrorCode, NodePhase};
use base::{Incarnation, NodeId, ShardId, Slot, Tick};
use planner::observed::Observed;
use planner::state::{Instance, Shard, State};

/// A node that can take a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Target {
    pub(crate) node: NodeId,
    pub(crate) shard: ShardId,
    pub(crate) incarnation: Incarnation,
    /// Where other nodes reach it, `ip:port`.
    pub(crate) address: String,
    pub(crate) is_master: bool,
}

/// Selects the shard or node for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Selector {
    /// The shard that has this slot.
    Slot(Slot),
    Shard(ShardId),
    Node(NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// Goes to a replica that is in sync, or to the master if there is none.
    Read,
    /// Goes to the master.
    Write,
}

/// The instance, unless it is being deleted.
pub(crate) fn instance<'a>(state: &'a State, name: &str) -> Result<&'a Instance, ApiError> {
    let found = state.instances.get(name).filter(|instance| !instance.deleting);
    found
        .ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}")))
}

fn shards<'a>(state: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a Shard> {
    instance.shards.iter().filter_map(|id| state.shards.get(id))
}

/// All shards of an instance that have slots, in order.
pub(crate) fn shards_of(state: &State, name: &str) -> Result<Vec<ShardId>, ApiError> {
    let shards = shards(state, instance(state, name)?).filter(|shard| !shard.slots.is_empty());
    Ok(shards.map(|shard| shard.id).collect())
}

pub(crate) fn shard_with(state: &State, name: &str, slot: Slot) -> Result<ShardId, ApiError> {
    let found = shards(state, instance(state, name)?).find(|shard| shard.slots.contains(slot));
    found.map(|shard| shard.id).ok_or_else(|| gone(name))
}

/// The number of in-sync replicas that a write should wait for.
pub(crate) fn followers(state: &State, name: &str, selector: Selector) -> usize {
    let Ok(instance) = instance(state, name) else { return 0 };
    let shard = shards(state, instance).find(|shard| is_of(shard, selector));
    shard.map_or(0, |shard| shard.in_sync.len().saturating_sub(1))
}

fn is_of(shard: &Shard, selector: Selector) -> bool {
    match selector {
        Selector::Slot(slot) => shard.slots.contains(slot),
        Selector::Shard(id) => shard.id == id,
        Selector::Node(id) => shard.nodes.contains(&id),
    }
}

/// All nodes of an instance that answer.
pub(crate) fn nodes_of(
    state: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
) -> Result<Vec<NodeId>, ApiError> {
    let nodes = shards(state, instance(state, name)?).flat_map(|shard| &shard.nodes);
    let answers = |id: &&NodeId| observed.live_state(state, **id, now).is_some();
    Ok(nodes.filter(answers).copied().collect())
}

/// `avoided`: replicas that have just failed to answer.
pub(crate) fn choose(
    (state, observed, now): (&State, &Observed, Tick),
    name: &str,
    selector: Selector,
    access: Access,
    avoided: &[NodeId],
) -> Result<Target, ApiError> {
    let shard = shards(state, instance(state, name)?).find(|shard| is_of(shard, selector));
    let shard = shard.ok_or_else(|| gone(name))?;
    let is_ready = |id: &NodeId| {
        observed.live_state(state, *id, now).is_some_and(|it| it.phase == NodePhase::Ready)
    };
    let master = observed.live_master(state, shard, now).map(|master| master.node);
    let is_replica = |id: &&NodeId| {
        let is_near = match master {
            Some(master) => {
                **id != master && observed.why_behind(state, shard, **id, now).is_none()
            }
            // Without a master, the in-sync replicas have the newest data.
            None => is_ready(id),
        };
        is_near && !avoided.contains(*id)
    };
    let node = match (selector, access) {
        (Selector::Node(id), _) => Some(id),
        (_, Access::Read) => shard.in_sync.iter().find(is_replica).copied().or(master),
        (_, Access::Write) => master,
    };
    let node = node.filter(|id| matches!(selector, Selector::Node(_)) || is_ready(id));
    let found = node.and_then(|id| {
        let node = state.nodes.get(&id)?;
        Some(Target {
            node: id,
            shard: shard.id,
            incarnation: node.incarnation,
            address: node.address.clone()?,
            is_master: master == Some(id),
        })
    });
    found.ok_or_else(|| silent(state, observed, shard, now))
}

fn gone(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("{name} has no such shard or node (any more)"))
}

/// The error for a shard in which no node can take the request.
fn silent(state: &State, observed: &Observed, shard: &Shard, now: Tick) -> ApiError {
    let master = shard.master();
    let seen = master.and_then(|id| observed.live_state(state, id, now));
    let text = match (seen, &shard.problem) {
        (Some(seen), _) if seen.phase == NodePhase::Loading => {
            format!("{} loads its data: {} % are there", seen.node, seen.phase_percent)
        }
        (_, Some(problem)) => format!("{} has no master: {problem}", shard.id),
        _ => format!("{} has no master at present", shard.id),
    };
    ApiError::new(ErrorCode::NotEligible, text).hint("`pollux status` says more")
}
