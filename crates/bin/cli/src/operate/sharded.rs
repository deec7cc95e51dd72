//! How an instance of the cluster edition is shown: its proxies, and who has which slots.
//!
//! Of a few nodes each has a line. Of many each shard has one, which names only the nodes that are not in their place.

use std::collections::BTreeMap;

use api::progress::{moves_text, state_text};
use api::{InstanceStatus, NodeStatus, ProxyStatus, ShardStatus, StateWord};
use base::SlotSet;
use comfy_table::Table;

use super::set;
use crate::out::{align_right, or_dash, table, trimmed};

/// More nodes than this are not listed one by one.
const NODES_LISTED_MAX: usize = 24;
/// A shard may have its slots in many pieces.
const RANGES_SHOWN_MAX: usize = 3;

pub(super) fn text(instance: &InstanceStatus) -> String {
    let shards = &instance.shards;
    let mut lines = set::durability_notes(instance.durability, shards);
    let nodes: usize = shards.iter().map(|shard| shard.nodes.len()).sum();
    let table = if nodes > NODES_LISTED_MAX { shards_table(shards) } else { nodes_table(shards) };
    for table in [proxies_table(&instance.proxies), table] {
        lines.extend([String::new(), trimmed(&table)]);
    }
    lines.push(String::new());
    lines.extend(instance.scaling.as_ref().map(moves_text));
    lines.extend(
        instance
            .regrouping
            .as_ref()
            .map(|it| format!("moving keys for keep-together: {} %", it.done_percent)),
    );
    lines.extend(placements(shards));
    let switchover = |shard: &ShardStatus| {
        shard.switchover.as_ref().map(|text| format!("{}  switchover: {text}", shard.id))
    };
    lines.extend(shards.iter().filter_map(switchover));
    lines.join("\n")
}

/// What is to be said of how the nodes stand, once for all shards of which it is true.
fn placements(shards: &[ShardStatus]) -> Vec<String> {
    let mut by_text: BTreeMap<&str, Vec<&ShardStatus>> = BTreeMap::new();
    for shard in shards {
        if let Some(text) = &shard.placement {
            by_text.entry(text).or_default().push(shard);
        }
    }
    let line = |(text, found): (&str, Vec<&ShardStatus>)| match found[..] {
        [shard] => format!("{}  placement: {text}", shard.id),
        _ => format!("{} of {} shards  placement: {text}", found.len(), shards.len()),
    };
    by_text.into_iter().map(line).collect()
}

fn proxies_table(proxies: &[ProxyStatus]) -> Table {
    let mut table = table(&["PROXY", "HOST", "STATE", "PID", "CLIENTS", "ADDRESS"]);
    align_right(&mut table, &[3, 4]);
    for proxy in proxies {
        table.add_row([
            proxy.id.to_string(),
            proxy.host.clone(),
            proxy.state.to_string(),
            or_dash(proxy.pid.map(|pid| pid.to_string())),
            proxy.clients.to_string(),
            proxy.address.clone(),
        ]);
    }
    table
}

fn nodes_table(shards: &[ShardStatus]) -> Table {
    let mut table = table(&[
        "SHARD", "SLOTS", "NODE", "HOST", "ROLE", "STATE", "PID", "ADDRESS", "OPID", "LAG MS",
    ]);
    align_right(&mut table, &[6, 8, 9]);
    for shard in shards {
        let mut head = [shard.id.to_string(), slots_text(&shard.slots)];
        if shard.nodes.is_empty() {
            table.add_row(head.iter().map(String::as_str).chain(["none"]).collect::<Vec<&str>>());
        }
        for node in &shard.nodes {
            let [shard, slots] = std::mem::take(&mut head);
            table.add_row([
                shard,
                slots,
                node.id.to_string(),
                node.host.clone(),
                node.role.clone(),
                state_text(node),
                or_dash(node.pid.map(|pid| pid.to_string())),
                or_dash(node.readable.clone().or(node.address.clone())),
                node.opid.to_string(),
                node.lag_ms.to_string(),
            ]);
        }
    }
    table
}

fn shards_table(shards: &[ShardStatus]) -> Table {
    let mut table = table(&["SHARD", "SLOTS", "MASTER", "REPLICAS", "STATE"]);
    for shard in shards {
        let name = |node: &NodeStatus| format!("{} ({})", node.id, node.host);
        let (masters, replicas): (Vec<&NodeStatus>, Vec<&NodeStatus>) =
            shard.nodes.iter().partition(|node| Some(node.id) == shard.master);
        let replicas: Vec<String> = replicas.into_iter().map(name).collect();
        table.add_row([
            shard.id.to_string(),
            slots_text(&shard.slots),
            masters.first().map_or("none".to_owned(), |node| name(node)),
            or_dash(Some(replicas.join(", ")).filter(|names| !names.is_empty())),
            shard_state(shard),
        ]);
    }
    table
}

/// `in-sync`, or the nodes that are not.
fn shard_state(shard: &ShardStatus) -> String {
    if shard.nodes.is_empty() {
        return "no node".to_owned();
    }
    let late = shard.nodes.iter().filter(|node| node.state != StateWord::InSync);
    let late: Vec<String> = late.map(|node| format!("{}: {}", node.id, state_text(node))).collect();
    if late.is_empty() { StateWord::InSync.to_string() } else { late.join(", ") }
}

fn slots_text(slots: &SlotSet) -> String {
    let text = slots.to_string();
    if slots.is_empty() {
        "none".to_owned()
    } else if text.split(',').count() <= RANGES_SHOWN_MAX {
        text
    } else {
        let ranges: Vec<&str> = text.split(',').take(RANGES_SHOWN_MAX).collect();
        format!("{},... ({} slots)", ranges.join(","), slots.len())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn instance(shards: u32) -> InstanceStatus {
        let node = |number: u32, role: &str, state: &str| {
            json!({
                "id": format!("node-{number}"), "role": role, "host": "a", "pid": 100 + number,
                "address": "127.0.0.1:1", "readable": format!("127.0.0.1:{}", 16379 + number),
                "opid": 7, "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": state
            })
        };
        let shard = |index: u32| -> Value {
            let slots = SlotSet::part(index as usize, shards as usize);
            let (master, replica) = (2 * index + 1, 2 * index + 2);
            let state = if index == 1 { "lagging" } else { "in-sync" };
            json!({
                "id": format!("shard-{}", index + 1), "epoch": 1, "slots": slots,
                "master": format!("node-{master}"),
                "nodes": [node(master, "master", "in-sync"), node(replica, "replica", state)]
            })
        };
        let shards: Vec<Value> = (0..shards).map(shard).collect();
        serde_json::from_value(json!({
            "name": "default", "edition": "cluster", "endpoint": "127.0.0.1:6379", "shards": shards,
            "proxies": [{"id": "proxy-1", "host": "a", "pid": 99, "address": "127.0.0.1:6379",
                         "clients": 12, "state": "serving"}]
        }))
        .unwrap()
    }

    fn row(text: &str, begins: &str) -> String {
        let line = text.lines().find(|line| line.trim_start().starts_with(begins));
        let line = line.unwrap_or_else(|| panic!("no {begins} in\n{text}"));
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_small_cluster_shows_every_node() {
        let text = text(&instance(3));
        assert_eq!(row(&text, "proxy-1"), "proxy-1 a serving 99 12 127.0.0.1:6379");
        let first = "shard-1 0-5460 node-1 a master in-sync 101 127.0.0.1:16380 7 0";
        assert_eq!(row(&text, "shard-1"), first);
        assert_eq!(row(&text, "node-4"), "node-4 a replica lagging 104 127.0.0.1:16383 7 0");
    }

    #[test]
    fn what_is_true_of_several_shards_is_said_once() {
        let mut instance = instance(3);
        let mut place = |at: usize, text: &str| instance.shards[at].placement = Some(text.into());
        place(0, "on one host");
        place(1, "in one zone");
        place(2, "on one host");
        let expect = ["shard-2  placement: in one zone", "2 of 3 shards  placement: on one host"];
        assert_eq!(placements(&instance.shards), expect);
    }

    #[test]
    fn a_hundred_shards_have_a_line_each() {
        let text = text(&instance(100));
        assert_eq!(row(&text, "shard-1 "), "shard-1 0-163 node-1 (a) node-2 (a) in-sync");
        assert!(row(&text, "shard-2 ").ends_with("node-4: lagging"));
        assert!(text.lines().count() < 110, "{text}");
    }

    #[test]
    fn slots_in_many_pieces_are_counted() {
        let check = |slots: &str, expect: &str| {
            assert_eq!(slots_text(&slots.parse().unwrap()), expect);
        };
        check("", "none");
        check("0-16383", "0-16383");
        check("1,3,5-6", "1,3,5-6");
        check("1,3,5-6,9", "1,3,5-6,... (5 slots)");
    }
}
