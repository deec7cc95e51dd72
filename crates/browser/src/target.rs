//! Which node answers a question about data. Pure.

use api::{ApiError, ErrorCode, NodePhase};
use base::{Incarnation, NodeId, ShardId, Slot, Tick};
use cluster::observed::Observed;
use cluster::state::{Instance, Shard, State};

/// A node that can be asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Target {
    pub(super) node: NodeId,
    pub(super) shard: ShardId,
    pub(super) incarnation: Incarnation,
    /// Where other nodes reach it, `ip:port`.
    pub(super) address: String,
    pub(super) is_master: bool,
}

/// Who is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Whom {
    /// The shard that has this slot.
    Slot(Slot),
    Shard(ShardId),
    Node(NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    /// A replica in sync answers it, if there is one.
    Read,
    /// The master does it.
    Write,
}

/// The instance, unless it is about to go.
pub(super) fn instance<'a>(state: &'a State, name: &str) -> Result<&'a Instance, ApiError> {
    let found = state.instances.get(name).filter(|instance| !instance.deleting);
    found
        .ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}")))
}

fn shards<'a>(state: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a Shard> {
    instance.shards.iter().filter_map(|id| state.shards.get(id))
}

/// All shards of an instance that have slots, in order.
pub(super) fn shards_of(state: &State, name: &str) -> Result<Vec<ShardId>, ApiError> {
    let shards = shards(state, instance(state, name)?).filter(|shard| !shard.slots.is_empty());
    Ok(shards.map(|shard| shard.id).collect())
}

pub(super) fn shard_with(state: &State, name: &str, slot: Slot) -> Result<ShardId, ApiError> {
    let found = shards(state, instance(state, name)?).find(|shard| shard.slots.contains(slot));
    found.map(|shard| shard.id).ok_or_else(|| gone(name))
}

/// How many replicas should have a write soon.
pub(super) fn followers(state: &State, name: &str, whom: Whom) -> usize {
    let Ok(instance) = instance(state, name) else { return 0 };
    let shard = shards(state, instance).find(|shard| is_of(shard, whom));
    shard.map_or(0, |shard| shard.in_sync.len().saturating_sub(1))
}

fn is_of(shard: &Shard, whom: Whom) -> bool {
    match whom {
        Whom::Slot(slot) => shard.slots.contains(slot),
        Whom::Shard(id) => shard.id == id,
        Whom::Node(id) => shard.nodes.contains(&id),
    }
}

/// All nodes of an instance that answer.
pub(super) fn nodes_of(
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
pub(super) fn choose(
    (state, observed, now): (&State, &Observed, Tick),
    name: &str,
    whom: Whom,
    access: Access,
    avoided: &[NodeId],
) -> Result<Target, ApiError> {
    let shard = shards(state, instance(state, name)?).find(|shard| is_of(shard, whom));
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
            // They have the newest data that there is.
            None => is_ready(id),
        };
        is_near && !avoided.contains(*id)
    };
    let node = match (whom, access) {
        (Whom::Node(id), _) => Some(id),
        (_, Access::Read) => shard.in_sync.iter().find(is_replica).copied().or(master),
        (_, Access::Write) => master,
    };
    let node = node.filter(|id| matches!(whom, Whom::Node(_)) || is_ready(id));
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

/// Why nobody can be asked, in words.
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
