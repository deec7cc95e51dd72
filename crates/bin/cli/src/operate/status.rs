//! `pollux status`: what is wrong, then each instance with its nodes.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use api::progress::state_text;
use api::{
    Capabilities, CapabilityStatus, Edition, HealthWord, HostStatus, InstanceStatus, NodeStatus,
    Restoring, ShardStatus, Status,
};
use planner::status::health::{Finding, findings, keep_instances};

use super::connection::{DIAGNOSIS_WAIT, await_first_instance, connect};
use super::{alarm, backup, health, set, sharded};
use crate::args;
use crate::out::{ALIKE_COUNT_MAX, align_right, kind, or_dash, say, say_json, table, trimmed};

pub(crate) async fn status(args: &args::Status) -> Result<()> {
    let client = connect(&args.at)?.patient(DIAGNOSIS_WAIT);
    await_first_instance(&args.at);
    let mut status = match client.status().await {
        Ok(status) => status,
        Err(error) => return Err(health::why_unknown(&client, error).await),
    };
    if let Some(name) = &args.name {
        keep_instances(&mut status, |other| other == name);
        if status.instances.is_empty() {
            bail!(health::no_instance(name));
        }
    }
    if args.at.json {
        say_json(&status);
        return Ok(());
    }
    say(status_text(&status));
    Ok(())
}

fn status_text(status: &Status) -> String {
    let mut text = findings_text(status);
    if status.instances.is_empty() {
        text.push("no instances; create one with `pollux instance create NAME --port PORT`".into());
        return text.join("\n");
    }
    for instance in &status.instances {
        text.push(instance_text(instance));
    }
    text.push(hosts_text(&status.hosts));
    let upgrade = status.upgrade.as_ref().map(|summary| format!("upgrade: {summary}"));
    text.extend(upgrade.or_else(|| upgrade_text(&status.capabilities)));
    if !status.sentinels.is_empty() {
        text.push(format!("sentinels: {}", status.sentinels.join(", ")));
    }
    text.join("\n")
}

fn hosts_text(hosts: &[HostStatus]) -> String {
    const NAMED_COUNT_MAX: usize = 20;
    let agent =
        |host: &HostStatus| host.agent_pid.filter(|_| host.silent_ms.is_some_and(|ms| ms < 2_000));
    if hosts.len() > NAMED_COUNT_MAX {
        let silent = hosts.iter().filter(|host| agent(host).is_none()).count();
        return format!("hosts: {} ({silent} silent); see `pollux host list`", hosts.len());
    }
    let described = hosts.iter().map(|host| match (agent(host), host.silent_ms) {
        (Some(pid), _) => {
            let version = Some(&host.version).filter(|version| !version.is_empty());
            let version = version.map_or(String::new(), |version| format!("{version}, "));
            format!("{} ({version}agent pid {pid})", host.name)
        }
        (None, Some(ms)) => format!("{} (silent for {} s)", host.name, ms / 1000),
        (None, None) => format!("{} (not heard of)", host.name),
    });
    format!("hosts: {}", Vec::from_iter(described).join(", "))
}

/// During an upgrade: the processes of an older version, and the features that wait for these processes.
fn upgrade_text(status: &CapabilityStatus) -> Option<String> {
    const NAMED_COUNT_MAX: usize = 5;
    let old: Vec<_> = status.missing.iter().filter(|missing| missing.has_reported).collect();
    let lacks = old.iter().fold(Capabilities::NONE, |all, missing| all | missing.lacks);
    let named: Vec<&str> =
        old.iter().take(NAMED_COUNT_MAX).map(|missing| missing.process.as_str()).collect();
    let more = match old.len() - named.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!old.is_empty()).then(|| {
        format!("not upgraded yet: {}{more}; features that wait: {lacks}", named.join(", "))
    })
}

/// The problems, worst first, each with advice. They are printed before everything else.
fn findings_text(status: &Status) -> Vec<String> {
    let line = |finding: &Finding| match finding.state {
        HealthWord::Down => format!("PROBLEM: {finding}"),
        HealthWord::Look | HealthWord::Well => format!("warning: {finding}"),
    };
    let (mut lines, mut kinds, all) = (Vec::new(), BTreeMap::<_, usize>::new(), findings(status));
    for finding in &all {
        let count = kinds.entry((finding.state, kind(&finding.text))).or_default();
        *count += 1;
        lines.extend((*count <= ALIKE_COUNT_MAX).then(|| line(finding)));
    }
    let left_out = all.len() - lines.len();
    lines.extend((left_out > 0).then(|| {
        format!("and {left_out} more of the same kinds; `pollux health --json` lists all")
    }));
    lines.extend(alarm::summary(&status.alarms));
    if !lines.is_empty() {
        lines.push(String::new());
    }
    lines
}

fn instance_text(instance: &InstanceStatus) -> String {
    let deleting = match &instance.restoring {
        _ if instance.deleting => ", being deleted".to_owned(),
        None => String::new(),
        Some(Restoring { replaces: None }) => ", being restored".to_owned(),
        Some(Restoring { replaces: Some(other) }) => format!(", to take the place of {other}"),
    };
    let becomes = instance.becomes.map_or(String::new(), |other| format!(", becomes {other}"));
    let disk = if instance.no_disk { ", no disk" } else { "" };
    let mut text = format!(
        "{} ({}{disk}{deleting}{becomes})  endpoint {}  durability {}\n",
        instance.name, instance.edition, instance.endpoint, instance.durability
    );
    text.extend(super::endpoint::details(instance).map(|line| format!("  {line}\n")));
    if let Some(vip) =
        instance.vip.as_ref().filter(|vip| vip.routed || !instance.proxies.is_empty())
    {
        let hosts = if vip.hosts.is_empty() { "no host".to_owned() } else { vip.hosts.join(", ") };
        let kind = if vip.routed { "routed " } else { "" };
        text.push_str(&format!("  {kind}address {} on {hosts}\n", vip.address));
    }
    if let Some(global) = &instance.global {
        text.push_str(&format!("  {}\n", super::global::summary(global)));
    }
    if let Some(source) = &instance.source {
        text.push_str(&format!("  {source}\n"));
    }
    if let Some(migration) = &instance.migration {
        text.push_str(&format!("  migration: {}\n", migration.summary));
    }
    if let Some(recovery) = &instance.recovery {
        text.push_str(&format!("  {}\n", backup::recovery_text(recovery)));
    }
    if instance.edition == Edition::Cluster {
        return text + &sharded::text(instance);
    }
    for shard in &instance.shards {
        let master = shard.master.map_or("no master".to_owned(), |node| format!("master {node}"));
        text.push_str(&format!("{}  epoch {}  {master}\n", shard.id, shard.epoch));
        if let Some(placement) = &shard.placement {
            text.push_str(&format!("  placement: {placement}\n"));
        }
        if let Some(switchover) = &shard.switchover {
            text.push_str(&format!("  switchover: {switchover}\n"));
        }
        if let Some(durability) = set::durability_text(instance.durability, shard) {
            text.push_str(&format!("  {durability}\n"));
        }
        text.push_str(&nodes_table(shard));
        text.push('\n');
    }
    text
}

fn nodes_table(shard: &ShardStatus) -> String {
    let mut table = table(&[
        "NODE",
        "HOST",
        "ROLE",
        "STATE",
        "EPOCH",
        "PID",
        "ADDRESS",
        "OPID",
        "LAG OPS",
        "LAG MS",
        "IN SYNC",
        "DISCARDED",
    ]);
    align_right(&mut table, &[4, 5, 7, 8, 9, 11]);
    for node in &shard.nodes {
        table.add_row(node_row(node));
    }
    trimmed(&table)
}

fn node_row(node: &NodeStatus) -> [String; 12] {
    [
        node.id.to_string(),
        node.host.clone(),
        node.role.clone(),
        state_text(node),
        node.epoch.to_string(),
        or_dash(node.pid.map(|pid| pid.to_string())),
        or_dash(node.address.clone()),
        node.opid.to_string(),
        node.lag_ops.to_string(),
        node.lag_ms.to_string(),
        if node.in_sync { "yes" } else { "no" }.to_owned(),
        node.discarded_ops.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_sync_says_how_far_it_is() {
        let check = |sync: serde_json::Value, expect: &str| {
            let node = serde_json::from_value(serde_json::json!({
                "id": "node-1", "role": "replica", "pid": null, "address": null, "opid": 7,
                "lag_ops": 5, "lag_ms": 40, "in_sync": false, "state": "syncing",
                "phase_percent": 40, "sync": sync
            }));
            assert_eq!(node_row(&node.unwrap())[3], expect);
        };
        check(serde_json::json!(null), "full sync 40 %");
        check(serde_json::json!({"stage": "receiving"}), "full sync 40 % receiving");
        let waiting = serde_json::json!({"stage": "waiting", "place": 2, "eta_ms": 1200});
        check(waiting, "full sync: place 2, about 2 s");
    }

    #[test]
    fn a_status_shows_every_node_with_its_lag() {
        let status: Status = serde_json::from_value(serde_json::json!({
            "instances": [{
                "name": "default", "edition": "standard", "endpoint": "127.0.0.1:6379",
                "shards": [{
                    "id": "shard-1", "epoch": 3, "master": "node-2", "problem": "replica is late",
                    "nodes": [
                        {"id": "node-1", "host": "a", "role": "replica", "pid": null, "address": null, "opid": 7,
                         "lag_ops": 5, "lag_ms": 40, "in_sync": false, "state": "loading",
                         "phase_percent": 40, "phase_seconds_left": 7, "epoch": 2, "discarded_ops": 2,
                         "error": "why"},
                        {"id": "node-2", "host": "b", "role": "master", "pid": 9, "address": "127.0.0.1:1", "opid": 12,
                         "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": "in-sync", "epoch": 3}
                    ]
                }]
            }],
            "hosts": [{"name": "local", "silent_ms": 20, "agent_pid": 4}],
            "alarms": [{
                "number": 1, "rule": "memory-full", "severity": "critical", "instance": "default", "subject": "default",
                "message": "writes are refused", "means": "", "advice": "", "since_ms": 0, "silenced": 1
            }]
        }))
        .unwrap();
        let text = status_text(&status);
        let row = |node: &str| {
            let line = text.lines().find(|line| line.trim_start().starts_with(node)).unwrap();
            line.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(row("node-1 "), "node-1 a replica loading 40 %, about 7 s 2 - - 7 5 40 no 2");
        assert_eq!(row("node-2"), "node-2 b master in-sync 3 9 127.0.0.1:1 12 0 0 yes 0");
        for part in [
            "epoch 3",
            "PROBLEM: instance default: replica is late",
            "node-1: why",
            "alarms: memory-full (silenced); see `pollux alarm list`",
            "local (agent pid 4)",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }

        let mut fleet = status;
        fleet.warnings = Vec::from_iter((1..=30).map(|number| format!("host-{number} is late")));
        fleet.hosts = vec![fleet.hosts[0].clone(); 30];
        fleet.hosts[0].silent_ms = None;
        let text = status_text(&fleet);
        for part in ["host-5 is late\nand 25 more of the same kinds", "hosts: 30 (1 silent)"] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
    }
}
