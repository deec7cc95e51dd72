//! The progress of a scaling or a drain, derived from the status.
//!
//! The leader uses these rules to end operations. While a config server runs 0.2.0, no operation is recorded,
//! so the command line applies the rules itself.

use base::{NodeId, Tick};

use crate::{
    ApiError, ErrorCode, HostStatus, HostWord, InstanceStatus, NodeStatus, ProxyWord, ScaleRequest,
    ScalingStatus, StateWord, Status, size_text,
};

/// Above these limits, nodes and moves are counted instead of listed.
const NODES_LISTED_MAX: usize = 4;
const MOVES_LISTED_MAX: usize = 8;
/// A drained host removes data of deleted instances within this time, ms, if another host has the data too.
const SPARE_GONE_MS: u64 = 10_000;

/// The result of one check of running work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress<T> {
    /// The percentage that is done, and the current work or the reason for waiting.
    Waiting(u8, String),
    Done(T),
}

/// The progress of an instance toward a size. Fails if the scaling has ended at another size.
pub fn scaling(
    size: &ScaleRequest,
    instance: &InstanceStatus,
) -> Result<Progress<String>, ApiError> {
    let (name, shards) = (&instance.name, instance.shards.len());
    if has_ended_otherwise(size, instance) {
        let text = format!("the scaling of {name} has ended at another size");
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(format!(
            "{name} goes on with {shards} shards; `pollux events` has the details"
        )));
    }
    let mut missing = missing(size, instance);
    missing.extend(instance.scaling.as_ref().map(moves_text));
    if missing.is_empty() {
        let nodes: usize = instance.shards.iter().map(|shard| shard.nodes.len()).sum();
        let size = size_text(shards, instance.proxies.len());
        return Ok(Progress::Done(format!("{name} has {size} and {nodes} nodes")));
    }
    let waits = instance.warnings.iter().filter(|text| text.starts_with("the scaling "));
    missing.extend(waits.cloned());
    let percent = instance.scaling.as_ref().map_or(0, |scaling| scaling.percent);
    Ok(Progress::Waiting(percent, format!("{name}: {}", missing.join("; "))))
}

/// Whether the scaling has ended without the requested number of shards, or with slots spread unevenly.
fn has_ended_otherwise(size: &ScaleRequest, instance: &InstanceStatus) -> bool {
    let slots = || instance.shards.iter().map(|shard| shard.slots.len());
    let is_even = slots().max().zip(slots().min()).is_some_and(|(most, least)| most - least <= 1);
    let is_other = |wanted: u16| instance.shards.len() != usize::from(wanted) || !is_even;
    instance.scaling.is_none() && size.shards.is_some_and(is_other)
}

/// The differences between an instance and a size, except for slots that have to move.
fn missing(size: &ScaleRequest, instance: &InstanceStatus) -> Vec<String> {
    let mut missing = Vec::new();
    let shards = &instance.shards;
    if let Some(wanted) = size.shards.map(usize::from)
        && shards.len() != wanted
    {
        missing.push(format!("shards: {}, wanted: {wanted}", shards.len()));
    }
    if let Some(replicas) = size.replicas.map(usize::from) {
        let others = shards.iter().filter(|shard| shard.nodes.len() != replicas + 1).count();
        if others > 0 {
            missing.push(format!("shards with another number of replicas: {others}"));
        }
    }
    if size.shards.is_some() || size.replicas.is_some() {
        let nodes = shards.iter().flat_map(|shard| &shard.nodes);
        let late = nodes.filter(|node| node.state != StateWord::InSync);
        let late: Vec<String> =
            late.map(|node| format!("{}: {}", node.id, state_text(node))).collect();
        match late.len() {
            0 => {}
            1..=NODES_LISTED_MAX => missing.push(late.join(", ")),
            count => missing.push(format!("{count} nodes are on their way")),
        }
    }
    if let Some(wanted) = size.proxies.map(usize::from) {
        let proxies = &instance.proxies;
        let serving = proxies.iter().filter(|proxy| proxy.state == ProxyWord::Serving).count();
        if (serving, proxies.len()) != (wanted, wanted) {
            missing
                .push(format!("proxies: {serving} of {} serve, wanted: {wanted}", proxies.len()));
        }
    }
    missing
}

/// The progress of all moves, then a line for each move. Slots change their shard only at the end of a move, so the
/// percentage of copied keys runs ahead of the number of moved slots.
pub fn moves_text(scaling: &ScalingStatus) -> String {
    if let Some(why) = &scaling.given_up {
        return format!("the scaling is given up, and its copies are being removed: {why}");
    }
    let ScalingStatus { slots, slots_left, percent, seconds_left, moves, waits, .. } = scaling;
    let moved = slots.saturating_sub(*slots_left);
    let mut text = format!("{percent} % copied, {moved} of {slots} slots have their new shard");
    if let Some(seconds) = seconds_left.filter(|seconds| *seconds > 0) {
        text += &format!(", about {seconds} s left");
    }
    if !waits.is_empty() {
        text += &format!("; waits for {}", waits.join(", "));
    }
    if moves.len() > MOVES_LISTED_MAX {
        text += &format!("; {} moves are under way", moves.len());
    } else {
        moves.iter().for_each(|one| text += &format!("\n  {one}"));
    }
    text
}

/// The state of a node, with the progress of its loading, synchronization, indexes or checkpoint.
pub fn state_text(node: &NodeStatus) -> String {
    let state = match node.state {
        StateWord::Loading => match node.phase_seconds_left {
            Some(left) => format!("{} {} %, about {left} s", node.state, node.phase_percent),
            None => format!("{} {} %", node.state, node.phase_percent),
        },
        StateWord::Syncing => syncing(node),
        _ => node.state.to_string(),
    };
    let state = match node.index_debt {
        Some(debt) => format!("{state}, indexing {debt}"),
        None => state,
    };
    match node.checkpoint_percent {
        Some(percent) => format!("{state}, checkpoint {percent} %"),
        None => state,
    }
}

/// The stage of a full synchronization, or the node's place in the queue.
fn syncing(node: &NodeStatus) -> String {
    let percent = format!("{} {} %", node.state, node.phase_percent);
    match &node.sync {
        None => percent,
        Some(sync) if sync.place > 0 => {
            format!("{}: place {}, about {} s", node.state, sync.place, sync.eta_ms.div_ceil(1000))
        }
        Some(sync) => format!("{percent} {}", sync.stage),
    }
}

/// Follows the drain of one host.
#[derive(Debug, Default)]
pub struct Drain {
    /// The largest number of processes seen on the host.
    processes_max: usize,
    /// Since when the host has only data of deleted instances.
    emptied: Option<Tick>,
}

impl Drain {
    /// Fails if the host is gone, or if a user must decide about data that no other host has.
    pub fn judge(
        &mut self,
        name: &str,
        status: &Status,
        now: Tick,
    ) -> Result<Progress<String>, ApiError> {
        let Some(host) = status.hosts.iter().find(|host| host.name == name) else {
            let text = format!("host {name} was removed meanwhile");
            return Err(ApiError::new(ErrorCode::NotFound, text));
        };
        if host.state == HostWord::Drained {
            return Ok(Progress::Done(format!(
                "host {name} is empty. To retire it, stop Pollux there, then run `pollux host remove {name}`"
            )));
        }
        let left = host.nodes.len() + host.retired.len() + host.proxies.len();
        self.emptied = (left == 0).then(|| self.emptied.unwrap_or(now));
        let is_lasting = self.emptied.is_some_and(|since| now.ms_since(since) > SPARE_GONE_MS);
        if let Some(first) = host.deleted.first().filter(|_| is_lasting) {
            let deleted = host.deleted.join(", ");
            let text = format!(
                "host {name} still has data of deleted instances that is on no other host: {deleted}"
            );
            return Err(ApiError::new(ErrorCode::Conflict, text).hint(format!(
                "`pollux instance delete {first} --deleted --yes` removes it for good, `pollux instance undelete {first}` brings the instance back"
            )));
        }
        self.processes_max = self.processes_max.max(left).max(1);
        let percent = 99 * (self.processes_max - left) / self.processes_max;
        Ok(Progress::Waiting(u8::try_from(percent).unwrap_or(0), left_on(host, status)))
    }
}

/// The processes and data that a drained host still has, and the copies that they wait for.
fn left_on(host: &HostStatus, status: &Status) -> String {
    let mut text = format!("host {} still has {}", host.name, nodes_text(&host.nodes));
    if !host.masters.is_empty() {
        text.push_str(&format!(" (master: {})", nodes_text(&host.masters)));
    }
    if !host.proxies.is_empty() {
        text.push_str(&format!("; proxies: {}", host.proxies.len()));
    }
    if !host.retired.is_empty() {
        text.push_str(&format!("; removes {}", nodes_text(&host.retired)));
    }
    if !host.deleted.is_empty() {
        text.push_str(&format!("; deleted instances: {}", host.deleted.join(", ")));
    }
    let shards = status.instances.iter().flat_map(|instance| &instance.shards);
    for shard in shards.filter(|shard| shard.nodes.iter().any(|node| host.nodes.contains(&node.id)))
    {
        let syncing = shard.nodes.iter().filter(|node| !node.in_sync && node.host != host.name);
        for node in syncing {
            // Rounds down to tens, so that the progress line does not change too often.
            let percent = node.phase_percent / 10 * 10;
            text.push_str(&format!(
                "; {} on {} is {}, {percent} %",
                node.id, node.host, node.state
            ));
        }
        if let Some(concern) = &shard.placement {
            text.push_str(&format!("; {}: {concern}", shard.id));
        }
    }
    text
}

pub fn nodes_text(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.is_empty() { "no nodes".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use base::SlotSet;
    use serde_json::{Value, json};

    use super::*;

    /// An instance whose shards have these numbers of nodes and these slots, and whose proxies are in these states.
    fn instance(shards: &[(usize, SlotSet)], proxies: &[&str]) -> InstanceStatus {
        let node = |id: usize| {
            json!({"id": format!("node-{id}"), "role": "replica", "pid": 1, "address": null,
                   "opid": 0, "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": "in-sync"})
        };
        let shards = shards.iter().enumerate().map(|(index, (nodes, slots))| {
            let nodes: Vec<Value> = (0..*nodes).map(node).collect();
            json!({"id": format!("shard-{index}"), "epoch": 1, "slots": slots, "master": "node-0",
                   "nodes": nodes})
        });
        let proxies = proxies.iter().map(|state| {
            json!({"id": "proxy-1", "host": "a", "pid": 1, "address": "127.0.0.1:1", "clients": 0,
                   "state": state})
        });
        let (shards, proxies): (Vec<Value>, Vec<Value>) = (shards.collect(), proxies.collect());
        serde_json::from_value(json!({"name": "a", "edition": "cluster", "endpoint": "127.0.0.1:1",
                                      "shards": shards, "proxies": proxies}))
        .unwrap()
    }

    #[test]
    fn the_wait_ends_when_the_scaling_was_given_up() {
        let size = |shards| ScaleRequest { shards, ..ScaleRequest::default() };
        let even = instance(&[(1, SlotSet::part(0, 2)), (1, SlotSet::part(1, 2))], &[]);
        let uneven = instance(&[(1, SlotSet::part(0, 2)), (1, SlotSet::part(3, 4))], &[]);
        assert!(!has_ended_otherwise(&size(Some(2)), &even));
        assert!(has_ended_otherwise(&size(Some(1)), &even));
        assert!(has_ended_otherwise(&size(Some(2)), &uneven));
        assert!(!has_ended_otherwise(&size(None), &uneven));
    }

    #[test]
    fn a_scaling_is_done_when_nothing_is_missing() {
        let size = |shards, replicas, proxies| ScaleRequest {
            shards,
            proxies,
            replicas,
            ..ScaleRequest::default()
        };
        let two = [(2, SlotSet::part(0, 2)), (2, SlotSet::part(1, 2))];
        let instance = instance(&two, &["serving", "starting"]);
        for (size, expect) in [
            (size(Some(2), Some(1), None), ""),
            (size(Some(3), None, None), "shards: 2, wanted: 3"),
            (size(None, Some(2), None), "shards with another number of replicas: 2"),
            (size(None, None, Some(2)), "proxies: 1 of 2 serve, wanted: 2"),
            (size(None, None, Some(1)), "proxies: 1 of 2 serve, wanted: 1"),
        ] {
            assert_eq!(missing(&size, &instance).join("; "), expect, "{size:?}");
        }
    }

    fn moving(moves: usize, waits: &[&str]) -> ScalingStatus {
        let one = |id: usize| -> Value {
            json!({"id": id, "slots": "0-99", "from": "shard-1", "to": "shard-4", "stage": "copying",
                   "keys": 400, "keys_total": 1000, "percent": 40, "seconds_left": 7})
        };
        let moves: Vec<Value> = (0..moves).map(one).collect();
        let scaling = json!({"shards": 5, "slots": 6553, "slots_left": 6453, "percent": 2,
                             "seconds_left": 90, "moves": moves, "waits": waits});
        serde_json::from_value(scaling).unwrap()
    }

    #[test]
    fn each_move_tells_keys_percent_and_time() {
        let head = "2 % copied, 100 of 6553 slots have their new shard, about 90 s left";
        let line = "100 slots shard-1 -> shard-4: copying 40 % (400 of 1000 keys), about 7 s left";
        assert_eq!(moves_text(&moving(1, &[])), format!("{head}\n  {line}"));
        assert_eq!(moves_text(&moving(9, &[])), format!("{head}; 9 moves are under way"));
        let waits = "shard-4 to have a master";
        assert_eq!(moves_text(&moving(0, &[waits])), format!("{head}; waits for {waits}"));
    }

    #[test]
    fn what_is_copied_has_not_moved_yet() {
        let copied = ScalingStatus {
            slots: 8192,
            slots_left: 8192,
            percent: 100,
            seconds_left: Some(0),
            ..moving(0, &[])
        };
        assert_eq!(moves_text(&copied), "100 % copied, 0 of 8192 slots have their new shard");
    }

    #[test]
    fn a_drain_fails_when_only_unique_deleted_data_is_left() {
        let status = |nodes: &[&str]| -> Status {
            let host = json!({"name": "b", "silent_ms": 0, "agent_pid": 1, "nodes": nodes, "deleted": ["shop"]});
            serde_json::from_value(json!({"instances": [], "hosts": [host], "revision": 1}))
                .unwrap()
        };
        let mut drain = Drain::default();
        let mut judge = |nodes: &[&str], ms| drain.judge("b", &status(nodes), Tick(0).plus_ms(ms));
        assert!(matches!(judge(&["node-1"], 0), Ok(Progress::Waiting(0, _))));
        assert!(matches!(judge(&[], 20_000), Ok(Progress::Waiting(99, _))));
        let error = judge(&[], 31_000).unwrap_err().to_string();
        assert!(error.contains("delete shop --deleted"), "{error}");
    }
}
