//! `pollux instance verify`: has the replicas compared with their master, and waits for what comes of it.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::client::Client;
use api::{HostStatus, HostWord, NodeStatus, ShardStatus, StateWord};
use base::{NodeId, ShardId};
use serde::Serialize;

use super::connection::connect;
use crate::args;
use crate::out::{Trouble, show, table, trimmed};

/// Between two looks at the status.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Between two lines about the progress, where no terminal is.
const TELL_EVERY: Duration = Duration::from_secs(10);
/// A node forgets its result at a switchover or a restart. So the order is repeated if no node compares for this long.
/// The time doubles with each repetition, because a node may also be busy with a checkpoint.
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
/// How often replicas that missed the comparison are given another.
const ROUNDS_MAX: u32 = 3;

/// What became of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Verdict {
    Equal,
    Different,
    /// Nothing is known of it.
    Missed,
}

/// One replica in the answer.
#[derive(Debug, Serialize)]
struct Row {
    node: NodeId,
    verdict: Verdict,
    /// The data behind this op was compared.
    op: u64,
    slots_equal: usize,
    slots_different: usize,
    /// The first of them.
    different: Vec<u16>,
    libraries_differ: bool,
    why_missed: Option<String>,
}

pub(super) async fn verify(args: &args::Verify) -> Result<()> {
    let client = connect(&args.at)?;
    let deadline = Instant::now() + Duration::from_secs(args.timeout);
    let (mut round, mut patience) = (1, FIRST_PATIENCE);
    let rows = loop {
        let ordered = client.verify(&args.name).await?;
        let mut orders = ordered.orders;
        // Config servers of an earlier version name one shard.
        orders.entry(ordered.shard).or_insert(ordered.order);
        let Some(shards) = outcome(&client, args, &orders, deadline, patience).await? else {
            patience *= 2;
            continue;
        };
        let rows = shards.iter().flat_map(|(shard, order)| rows(shard, *order));
        let rows: Vec<Row> = rows.collect();
        let missed = rows.iter().any(|row| row.verdict == Verdict::Missed);
        if !missed || round == ROUNDS_MAX || Instant::now() >= deadline {
            break rows;
        }
        round += 1;
    };
    show(args.at.json, &rows, text(&rows));
    let not_equal = rows.iter().filter(|row| row.verdict != Verdict::Equal).count();
    if not_equal > 0 {
        bail!(Trouble::new(
            format!(
                "{not_equal} of {} replicas are not known to hold what their master holds",
                rows.len()
            ),
            "nothing was repaired: a replica whose directory is emptied fetches everything",
        ));
    }
    Ok(())
}

/// Waits until each following replica has answered, and returns the shards with their orders.
/// `None`: no comparison has been running for as long as `patience`.
async fn outcome(
    client: &Client,
    args: &args::Verify,
    orders: &BTreeMap<ShardId, u64>,
    deadline: Instant,
    patience: Duration,
) -> Result<Option<Vec<(ShardStatus, u64)>>> {
    let (mut told, mut compared) = (Instant::now(), Instant::now());
    let mut said = None;
    loop {
        let status = client.status().await?;
        let found = status.instances.into_iter().find(|instance| instance.name == args.name);
        let shards = found.map(|instance| instance.shards).unwrap_or_default().into_iter();
        let with_order = |mut shard: ShardStatus| {
            let order = *orders.get(&shard.id)?;
            mark_unreported(&mut shard, &status.hosts);
            Some((shard, order))
        };
        let shards: Vec<(ShardStatus, u64)> = shards.filter_map(with_order).collect();
        if shards.len() < orders.len() {
            bail!(Trouble::new(format!("{} is no more", args.name), "see `pollux events`"));
        }
        let waits_for = shards.iter().flat_map(|(shard, order)| {
            shard.nodes.iter().filter(move |node| is_awaited(shard, node, *order))
        });
        let waits_for: Vec<&NodeStatus> = waits_for.collect();
        if waits_for.is_empty() {
            return Ok(Some(shards));
        }
        if Instant::now() >= deadline {
            let names: Vec<String> = waits_for.iter().map(|node| node.id.to_string()).collect();
            bail!(Trouble::new(
                format!("no answer from {} within {} s", names.join(", "), args.timeout),
                "the comparison goes on; `pollux status` shows what it finds",
            ));
        }
        let percent = waits_for.iter().filter_map(|node| node.scrub.percent).min();
        if percent.is_some() {
            compared = Instant::now();
        } else if compared.elapsed() >= patience {
            return Ok(None);
        }
        let is_time = io::stderr().is_terminal() || told.elapsed() >= TELL_EVERY;
        if !args.at.json && said != percent && is_time {
            (said, told) = (percent, Instant::now());
            eprintln!("comparing: {} %", percent.unwrap_or(0));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Marks the nodes of silent hosts as down. Without an agent, the result of a node's comparison never arrives.
fn mark_unreported(shard: &mut ShardStatus, hosts: &[HostStatus]) {
    for host in hosts.iter().filter(|host| host.state == HostWord::Silent) {
        for node in shard.nodes.iter_mut().filter(|node| host.nodes.contains(&node.id)) {
            node.state = StateWord::Down;
        }
    }
}

/// Whether the node's answer is still to come: a replica that does not follow has none.
fn is_awaited(shard: &ShardStatus, node: &NodeStatus, order: u64) -> bool {
    use StateWord::{Fenced, InSync, Lagging};
    let is_master = shard.master == Some(node.id);
    node.scrub.order < order
        && (is_master || matches!(node.state, InSync | Lagging | Fenced) && node.pid.is_some())
}

fn rows(shard: &ShardStatus, order: u64) -> Vec<Row> {
    let replicas = shard.nodes.iter().filter(|node| shard.master != Some(node.id));
    replicas
        .map(|node| {
            let scrub = &node.scrub;
            let why_missed = match &scrub.missed {
                _ if scrub.order < order => Some(format!("it is {}", node.state)),
                missed => missed.clone(),
            };
            let verdict = match &why_missed {
                Some(_) => Verdict::Missed,
                None if scrub.is_different() => Verdict::Different,
                None => Verdict::Equal,
            };
            Row {
                node: node.id,
                verdict,
                op: scrub.op,
                slots_equal: base::Slot::COUNT - scrub.differing,
                slots_different: scrub.differing,
                different: scrub.differing_slots.clone(),
                libraries_differ: scrub.libraries_differ,
                why_missed,
            }
        })
        .collect()
}

fn text(rows: &[Row]) -> String {
    if rows.is_empty() {
        return "there is no replica to compare".to_owned();
    }
    let mut table = table(&["NODE", "VERDICT", "AS OF OP", "SLOTS EQUAL", "SLOTS DIFFERENT"]);
    for row in rows {
        let (verdict, known) = match row.verdict {
            Verdict::Equal => ("equal", true),
            Verdict::Different => ("DIFFERENT", true),
            Verdict::Missed => ("missed", false),
        };
        let or_dash = |text: String| if known { text } else { "-".to_owned() };
        table.add_row([
            row.node.to_string(),
            verdict.to_owned(),
            or_dash(row.op.to_string()),
            or_dash(row.slots_equal.to_string()),
            or_dash(row.slots_different.to_string()),
        ]);
    }
    let mut text = trimmed(&table);
    for row in rows {
        if row.slots_different > 0 {
            let named: Vec<String> = row.different.iter().map(u16::to_string).collect();
            let more = if named.len() < row.slots_different { ", ..." } else { "" };
            text.push_str(&format!("\n{}: slots {}{more}", row.node, named.join(", ")));
        }
        if row.libraries_differ {
            text.push_str(&format!("\n{}: libraries of functions differ", row.node));
        }
        if let Some(why) = &row.why_missed {
            text.push_str(&format!("\n{}: {why}", row.node));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard() -> ShardStatus {
        serde_json::from_value(serde_json::json!({
            "id": "shard-1", "epoch": 3, "master": "node-1",
            "nodes": [
                {"id": "node-1", "role": "master", "pid": 9, "address": null, "opid": 12, "lag_ops": 0,
                 "lag_ms": 0, "in_sync": true, "state": "in-sync", "scrub": {"order": 2}},
                {"id": "node-2", "role": "replica", "pid": 8, "address": null, "opid": 12, "lag_ops": 0,
                 "lag_ms": 0, "in_sync": true, "state": "in-sync",
                 "scrub": {"order": 2, "op": 7, "slots": 9, "differing": 3, "differing_slots": [5, 77]}},
                {"id": "node-3", "role": "replica", "pid": 7, "address": null, "opid": 12, "lag_ops": 0,
                 "lag_ms": 0, "in_sync": true, "state": "in-sync", "scrub": {"order": 2, "op": 7}},
                {"id": "node-4", "role": "replica", "pid": null, "address": null, "opid": 12, "lag_ops": 0,
                 "lag_ms": 0, "in_sync": false, "state": "down", "scrub": {"order": 1}}
            ]
        }))
        .unwrap()
    }

    #[test]
    fn a_replica_on_a_silent_host_is_not_awaited() {
        let hosts = serde_json::json!([
            {"name": "b", "state": "alive", "nodes": ["node-2"]},
            {"name": "c", "state": "silent", "nodes": ["node-3"]}
        ]);
        let mut shard = shard();
        mark_unreported(&mut shard, &serde_json::from_value::<Vec<HostStatus>>(hosts).unwrap());
        assert!(is_awaited(&shard, &shard.nodes[1], 3));
        assert!(!is_awaited(&shard, &shard.nodes[2], 3));
    }

    #[test]
    fn each_replica_gets_its_verdict() {
        let shard = shard();
        assert!(shard.nodes.iter().all(|node| !is_awaited(&shard, node, 2)));
        assert!(is_awaited(&shard, &shard.nodes[0], 3) && is_awaited(&shard, &shard.nodes[2], 3));
        assert!(!is_awaited(&shard, &shard.nodes[3], 3), "who is down is not waited for");
        let text = text(&rows(&shard, 2));
        let lines: Vec<String> = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        let expect = [
            "NODE VERDICT AS OF OP SLOTS EQUAL SLOTS DIFFERENT",
            "node-2 DIFFERENT 7 16381 3",
            "node-3 equal 7 16384 0",
            "node-4 missed - - -",
            "node-2: slots 5, 77, ...",
            "node-4: it is down",
        ];
        assert_eq!(lines, expect);
    }
}
