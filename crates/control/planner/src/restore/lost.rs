//! Shards whose data is on no node any more: how they are recognised, and the ways out. Pure.
//!
//! | the shard | what happens |
//! |---|---|
//! | has no slots yet | the controller replaces it, because nothing is lost |
//! | has slots | an operator decides: `pollux restore NAME --shard SHARD`, or `pollux instance failover NAME --accept-data-loss` |
//!
//! A command is advised only if it works in the state for which it is advised.

use std::collections::BTreeSet;

use api::{EventKind, NodePhase, is_shared};
use base::{NodeId, Tick};

use crate::mastership::failover::{Rule, Verdict, choose};
use crate::observed::{FRESH_MS, Observed};
use crate::placement::{ports, resources};
use crate::restore::model::{Replacement, SeededShard, ShardChange};
use crate::state::{Command, Mastership, Node, Shard, State};

/// Whether the shard has no master, and no node with any of its data.
pub fn is_lost(desired: &State, observed: &Observed, shard: &Shard) -> bool {
    let is_known = match shard.unsettled {
        // A host that has not reported yet may have nodes that the state does not know.
        true => desired.hosts.keys().all(|host| observed.hosts.contains_key(host)),
        false => true,
    };
    shard.mastership == Mastership::Vacant
        && is_known
        && desired.instance_of(shard.id).is_some_and(|instance| !instance.deleting)
        && !desired.unsure.contains(&shard.instance)
        && holders(desired, observed, shard).next().is_none()
}

/// Whether the node's files are gone or damaged, or its log is empty although the node held data.
///
/// A node starts empty if it loses its first writes before its agent has heard of them, or before they reach the disk.
fn has_lost_data(observed: &Observed, node: &Node) -> bool {
    let Some(seen) = observed.nodes.get(&node.id) else { return false };
    let waiting = seen.state.as_ref().filter(|state| state.phase == NodePhase::Waiting);
    seen.lost_data || (node.had_data && waiting.is_some_and(|state| state.opid == 0))
}

/// The nodes that have data of the shard, or may become its master without an operator.
fn holders<'a>(
    desired: &'a State,
    observed: &'a Observed,
    shard: &'a Shard,
) -> impl Iterator<Item = &'a Node> {
    let is_seeded_alone =
        desired.seeded_alone.contains(&shard.id) && desired.seeds.contains_key(&shard.id);
    let holds = move |node: &&Node| {
        let seen = observed.nodes.get(&node.id);
        let has_failed = seen.is_some_and(|seen| seen.damage.is_some() || seen.error.is_some());
        let is_gone = has_lost_data(observed, node) || (is_seeded_alone && has_failed);
        let has_ops = seen.and_then(|seen| seen.state.as_ref()).is_some_and(|it| it.opid > 0);
        let may_have = node.had_data || has_ops || shard.unsettled;
        !is_gone && (may_have || shard.in_sync.contains(&node.id))
    };
    shard.nodes.iter().filter_map(|id| desired.nodes.get(id)).filter(holds)
}

/// The command that puts a new shard in the place of this one. `taken`: ports of other programs.
pub fn replacement(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    (data, reason): (Option<SeededShard>, String),
    taken: BTreeSet<u16>,
    now: Tick,
) -> Command {
    let mut avoided = resources::avoided_hosts(desired, observed, shard.nodes_wanted(), now);
    // A host with the only archive is needed, however full its disk is.
    let open = resources::open_hosts(desired, observed, now);
    let is_home = |host: &String| data.as_ref().is_some_and(|data| data.hosts.contains(host));
    avoided.retain(|host| !(is_home(host) && open.contains(&host.as_str())));
    let (shard, epoch) = (shard.id, shard.epoch);
    ShardChange::Replace(Box::new(Replacement { shard, epoch, data, avoided, taken, reason }))
        .into()
}

/// Replaces new shards of a scaling that have lost their only complete copy. They have no slots, so they had no keys.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let is_gone = |id: &NodeId| {
        desired.nodes.get(id).is_none_or(|node| {
            has_lost_data(observed, node)
                || observed.host_silent_ms(&node.host, now) >= desired.timing.replace_ms
        })
    };
    let parts = desired.scalings.values().flat_map(|scaling| scaling.parts.keys());
    let shards = parts.filter_map(|id| desired.shards.get(id));
    let lost = shards.filter(|shard| {
        shard.slots.is_empty()
            && shard.in_sync.iter().all(is_gone)
            && !desired.unsure.contains(&shard.instance)
            && !resources::open_hosts(desired, observed, now).is_empty()
    });
    let replace = |shard: &Shard| {
        let taken = ports::foreign(observed, &[], desired.hosts.keys().map(String::as_str));
        let reason = "its only complete copy is lost, and it had no keys yet".to_owned();
        replacement(desired, observed, shard, (None, reason), taken, now)
    };
    lost.map(replace).collect()
}

/// Why a lost shard serves no client, and what to do. `None`: the shard is not lost.
pub(crate) fn problem(desired: &State, observed: &Observed, shard: &Shard) -> Option<String> {
    if !is_lost(desired, observed, shard) {
        return None;
    }
    let complaint = |id: &NodeId| {
        let seen = observed.nodes.get(id)?;
        Some(format!("{id}: {}", seen.error.as_ref().or(seen.damage.as_ref())?))
    };
    let complaints: Vec<String> = shard.nodes.iter().filter_map(complaint).collect();
    let commands = fresh_start(desired, observed, shard);
    Some(match complaints.is_empty() {
        true => {
            format!("no client is served: all copies of the data are lost. To go on: {commands}")
        }
        false => format!(
            "no client is served: no node has usable data ({}). Repair the files of a node, or go on with new nodes, which removes these files: {commands}",
            complaints.join("; ")
        ),
    })
}

/// The commands that bring a lost shard back.
fn fresh_start(desired: &State, observed: &Observed, shard: &Shard) -> String {
    let (name, id) = (&shard.instance, shard.id);
    let empty = format!("{} begins without its keys", force(shard));
    match has_archive(desired, observed, shard) {
        true => {
            format!("`pollux restore {name} --shard {id}` restores it from its archive, or {empty}")
        }
        false
            if is_from_last_scaling(desired, shard) && desired.backups_of(name).policy.is_on() =>
        {
            format!("{}, or {empty}", earlier_state(name))
        }
        false => empty,
    }
}

/// The way out for a shard whose own archive lacks keys, because they came from other shards a moment ago.
pub fn earlier_state(name: &str) -> String {
    format!(
        "`pollux restore {name} --at TIME --in-place` takes all shards back, such as to a time before a scaling"
    )
}

/// Whether the last scaling has added the shard. The archives of other shards then have its keys of before.
fn is_from_last_scaling(desired: &State, shard: &Shard) -> bool {
    let events =
        desired.events.iter().rev().filter(|it| it.instance.as_ref() == Some(&shard.instance));
    let mut before = events.skip_while(|event| event.kind != EventKind::ScalingStarted);
    before.next().is_some() && before.all(|event| event.shard != Some(shard.id))
}

fn force(shard: &Shard) -> String {
    format!("`pollux instance failover {} --accept-data-loss`", shard.instance)
}

/// Whether a store is expected to have data of the shard after its silent hosts are gone.
fn has_archive(desired: &State, observed: &Observed, shard: &Shard) -> bool {
    let Some(instance) = desired.instance_of(shard.id) else { return false };
    let policy = desired.backups_of(&instance.name).policy;
    if desired.is_new(shard) || is_shared(&policy.store) {
        return !desired.is_new(shard) && policy.is_on();
    }
    let is_alive = |host: &str| {
        let mut nodes = desired.nodes_of(host).filter(|node| node.shard == shard.id);
        nodes.any(|node| has_lost_data(observed, node))
    };
    // Hosts report only the archives of the present timeline, and the shard may have been lost before that timeline began.
    if desired.timeline_of(instance) > Some(shard.id) {
        return policy.is_on() && desired.hosts.keys().any(|host| is_alive(host));
    }
    let mut archives = observed.backups.archives(instance);
    archives.any(|(host, it)| it.shard == shard.id && it.reach.is_some() && is_alive(host))
}

/// The commands that let the shard serve without its in-sync set, once the silent hosts of that set are removed.
/// `None`: no command helps now, because a node with data is still being started.
pub(crate) fn way_out(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    let (name, force) = (&shard.instance, force(shard));
    let choice = choose(desired, observed, shard, now, Rule::AcceptDataLoss);
    if let Verdict::Chosen { node, .. } = choice.verdict
        && holders(desired, observed, shard).any(|holder| holder.id == node)
    {
        return Some(force);
    }
    let (silent, heard): (Vec<&Node>, Vec<&Node>) = holders(desired, observed, shard)
        .partition(|node| observed.host_silent_ms(&node.host, now) > FRESH_MS);
    if let Some(Node { id, .. }) = heard.iter().find(|node| node.priority == 0) {
        return Some(format!("`pollux instance set {name} --priority {id}=100`, then {force}"));
    }
    if !heard.is_empty() {
        return matches!(choice.verdict, Verdict::Chosen { .. }).then_some(force);
    }
    // The caller names the first silent host of the in-sync set.
    let named = shard.in_sync.iter().find_map(|id| silent.iter().find(|node| node.id == *id));
    let others = silent.iter().filter(|node| named.is_none_or(|named| named.host != node.host));
    let others: BTreeSet<&str> = others.map(|node| node.host.as_str()).collect();
    let remove =
        |host| format!("`pollux host remove {host} --lost` if host {host} is lost too, then ");
    let removals: String = others.into_iter().map(remove).collect();
    Some(removals + &fresh_start(desired, observed, shard))
}
