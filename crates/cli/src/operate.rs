//! The operator's commands: what they ask of the config servers and how they show the answer.

mod access;
mod alarm;
mod ask;
mod audit;
mod backup;
mod config;
mod drill;
mod health;
mod host;
mod import;
mod jobs;
mod loader;
mod lost;
mod origin;
mod recover;
mod recycle_bin;
mod restore;
mod scale;
mod scratch;
mod sentinel;
mod set;
mod settings;
mod sharded;
mod slots;
mod spec;
mod top;
mod top_keys;
mod trust;
mod user;
mod verify;
mod watch;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use api::client::{Client, ClientError, LEADER_WAIT};
use api::{
    CreateInstance, Edition, Event, FailoverRequest, HOST_BIND, HealthWord, InstanceStatus,
    NodeStatus, ProxyWord, Restoring, ShardStatus, StateWord, Status,
};
use cluster::status::health::{Finding, findings, keep_instances};
use comfy_table::CellAlignment;

use crate::args;
use crate::authority;
use crate::layout;
use crate::membership::Membership;
use crate::out::{Trouble, say, say_json, table, trimmed, utc};
use crate::rules::without_effect;
use crate::shape::Shape;

/// More nodes of a new instance are not named, but counted.
const NODES_NAMED_MAX: usize = 12;
/// How long `status` and `health` wait for a leader of the config servers: long enough for an election, and short enough for a person
/// who wants to know what is wrong.
const DIAGNOSIS_WAIT: Duration = Duration::from_secs(3);

pub(crate) async fn status(args: &args::Status) -> Result<()> {
    let client = connect(&args.at.dir)?.patient(DIAGNOSIS_WAIT);
    let mut status = match client.status().await {
        Ok(status) => status,
        Err(error) => return Err(health::why_unknown(&client, &args.at.dir, error).await),
    };
    if let Some(name) = &args.name {
        keep_instances(&mut status, |other| other == name);
        if status.instances.is_empty() {
            bail!(health::no_instance(name));
        }
    }
    if args.json {
        say_json(&status);
        return Ok(());
    }
    say(status_text(&status));
    Ok(())
}

pub(crate) use access::access;
pub(crate) use alarm::{alarm, notify};
pub(crate) use audit::{audit, events};
pub(crate) use backup::backup;
pub(crate) use config::config;
pub(crate) use drill::drill;
pub(crate) use health::health;
pub(crate) use host::host;
pub(crate) use origin::Cutover;
pub(crate) use recover::restore;
pub(crate) use settings::warn_if_closed;
pub(crate) use spec::spec;
pub(crate) use top::top;
pub(crate) use trust::trust;
pub(crate) use user::user;

pub(crate) async fn instance(command: args::Instance) -> Result<()> {
    match command {
        args::Instance::List { at, deleted: true, json } => recycle_bin::list(&at, json).await,
        args::Instance::List { at, deleted: false, json } => {
            let client = connect(&at.dir)?;
            let status = client.status().await.map_err(|error| unreachable(&at.dir, error))?;
            if json {
                say_json(&status.instances);
                return Ok(());
            }
            let mut table =
                table(&["INSTANCE", "EDITION", "ENDPOINT", "SHARDS", "NODES", "PROXIES"]);
            for instance in &status.instances {
                let nodes: usize = instance.shards.iter().map(|shard| shard.nodes.len()).sum();
                table.add_row([
                    instance.name.clone(),
                    instance.edition.to_string(),
                    instance.endpoint.clone(),
                    instance.shards.len().to_string(),
                    nodes.to_string(),
                    instance.proxies.len().to_string(),
                ]);
            }
            say(trimmed(&table));
            Ok(())
        }
        args::Instance::Create(args) => create(args).await,
        args::Instance::Delete(args) => recycle_bin::delete_as_asked(&args).await,
        args::Instance::Undelete(args) => recycle_bin::undelete(&args).await,
        args::Instance::Erase(args) => recycle_bin::erase(&args).await,
        args::Instance::Clone(args) => recover::clone(&args).await,
        args::Instance::Hotkeys(args) => top_keys::hot(&args).await,
        args::Instance::Bigkeys(args) => top_keys::big(&args).await,
        args::Instance::Cutover(args) => import::cutover(&args).await,
        args::Instance::Failover(args) => failover(&args).await,
        args::Instance::Scale(args) => scale::scale(&args).await,
        args::Instance::Set(args) => set::set(&args).await,
        args::Instance::Show { name, at, json } => settings::show(&name, &at, json).await,
        args::Instance::User(command) => settings::user(command).await,
        args::Instance::Verify(args) => verify::verify(&args).await,
    }
}

async fn create(args: args::Create) -> Result<()> {
    let Shape { edition, replicas, shards, proxies } = args.shape.complete()?;
    if args.from.is_some() && edition == Edition::Cluster {
        bail!(Trouble::usage(
            "--from fills an instance with one shard, not one of the cluster edition",
            "leave out --from, or --edition cluster",
        ));
    }
    let request = CreateInstance {
        name: args.name.clone(),
        edition,
        replicas: args.spec.is_none().then_some(replicas),
        shards,
        proxies,
        port: args.port,
        bind: args
            .vip
            .clone()
            .or(args.bind.map(|bind| bind.to_string()))
            .unwrap_or_else(|| HOST_BIND.to_owned()),
        params: args.all_params().into_iter().collect::<BTreeMap<_, _>>(),
        durability: args.durability,
        share_hosts: args.share_hosts,
        spec: args.spec.clone(),
    };
    request.validate()?;
    if let Some(told) = without_effect(request.params.keys().map(String::as_str)) {
        say(told);
    }
    if let Some(from) = &args.from {
        return import::create(&args.at.dir, request, from, args.force).await;
    }
    let client = connect(&args.at.dir)?;
    let made =
        client.create_instance(&request).await.map_err(|error| unreachable(&args.at.dir, error))?;
    let nodes: Vec<String> = made.nodes.iter().map(ToString::to_string).collect();
    let nodes = match nodes.len() {
        0..=NODES_NAMED_MAX => nodes.join(", "),
        count => format!("{count} nodes"),
    };
    say(format_args!("instance {}: {nodes} starting; endpoint {}", made.name, made.endpoint));
    set::tell_when_served(&client, &made.name).await;
    warn_if_closed(&client, &made.name, &made.endpoint).await;
    Ok(())
}

async fn failover(args: &args::Failover) -> Result<()> {
    let client = connect(&args.at.dir)?;
    if !args.json {
        say(format_args!("moving the master of {} (at most {} s) ...", args.name, args.timeout));
    }
    let request = FailoverRequest {
        target: args.target,
        timeout_ms: Some(args.timeout.saturating_mul(1000)),
        accept_data_loss: args.accept_data_loss,
    };
    let outcome = client
        .failover(&args.name, &request)
        .await
        .map_err(|error| unreachable(&args.at.dir, error))?;
    if args.json {
        say_json(&outcome);
        return Ok(());
    }
    say(event_text(&outcome.event));
    match outcome.master {
        Some(master) => say(format_args!(
            "{} is master of {} in epoch {}",
            master, outcome.shard, outcome.epoch
        )),
        None => say(format_args!("{} has no master", outcome.shard)),
    }
    Ok(())
}

/// A client for the cluster in `dir`. It waits out an election.
fn connect(dir: &Path) -> Result<Client> {
    match Membership::of_people(dir)? {
        Some(host) => {
            let client = authority::client(dir, host).map_err(|error| {
                let remedy = "it holds no secret: copy it from another host of the cluster";
                Trouble::new(format!("it is not known whom to believe: {error:#}"), remedy)
            })?;
            Ok(client.searching().patient(LEADER_WAIT).telling(tell_wait))
        }
        None => bail!(Trouble::new(
            format!(
                "{} is not a directory of `pollux up`, nor of a host that joined",
                dir.display()
            ),
            "name the directory with --dir, or start one with `pollux up`",
        )),
    }
}

/// Scripts want the wait and its outcome. A person wants to know at once that nothing answers, and may press Ctrl-C.
fn tell_wait(why: &ClientError, wait: Duration) {
    if io::stderr().is_terminal() {
        // A terminal that is gone is no reason to stop.
        let _ = writeln!(io::stderr(), "{why}; trying again for {} s", wait.as_secs());
    }
}

fn unreachable(dir: &Path, error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Refused(refusal) => refusal.into(),
        ClientError::Leaderless { .. } => Trouble::new(
            error.to_string(),
            "nothing was changed; most of them must be alive: see `pollux config list`",
        )
        .into(),
        ClientError::Unreachable { .. } | ClientError::Stranger { .. } => Trouble::new(
            error.to_string(),
            format!(
                "is it running? start it with `pollux up{}`",
                layout::dir_option(&absolute(dir))
            ),
        )
        .into(),
        ClientError::Unknown { .. } => {
            Trouble::new(error.to_string(), "see `pollux status` before you ask again").into()
        }
    }
}

fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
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
    let hosts: Vec<String> = status
        .hosts
        .iter()
        .map(|host| match (host.silent_ms, host.agent_pid) {
            (Some(ms), Some(pid)) if ms < 2_000 => {
                let version = Some(&host.version).filter(|version| !version.is_empty());
                let version = version.map_or(String::new(), |version| format!("{version}, "));
                format!("{} ({version}agent pid {pid})", host.name)
            }
            (Some(ms), _) => format!("{} (silent for {} s)", host.name, ms / 1000),
            (None, _) => format!("{} (not heard of)", host.name),
        })
        .collect();
    text.push(format!("hosts: {}", hosts.join(", ")));
    if !status.sentinels.is_empty() {
        text.push(format!("sentinels: {}", status.sentinels.join(", ")));
    }
    text.join("\n")
}

/// What is wrong comes first, the worst above all, with what to do.
fn findings_text(status: &Status) -> Vec<String> {
    let line = |finding: &Finding| match finding.state {
        HealthWord::Down => format!("PROBLEM: {finding}"),
        HealthWord::Look | HealthWord::Well => format!("warning: {finding}"),
    };
    let mut lines: Vec<String> = findings(status).iter().map(line).collect();
    lines.extend(alarm::summary(&status.alarms));
    if !lines.is_empty() {
        lines.push(String::new());
    }
    lines
}

/// Whether clients are served at the endpoint.
pub(crate) fn is_served(instance: &InstanceStatus) -> bool {
    let is_cluster = instance.edition == Edition::Cluster;
    let has_master = |shard: &ShardStatus| {
        if shard.slots.is_empty() {
            // Nobody asks for it: it is being made, or goes.
            return true;
        }
        let mut nodes = shard.nodes.iter().filter(|node| Some(node.id) == shard.master);
        // The process of the master holds the endpoint, unless proxies do.
        nodes.any(|node| node.endpoint_bound || (is_cluster && node.state == StateWord::InSync))
    };
    let mut proxies = instance.proxies.iter();
    instance.shards.iter().all(has_master)
        && (!is_cluster || proxies.any(|proxy| proxy.state == ProxyWord::Serving))
}

fn instance_text(instance: &InstanceStatus) -> String {
    let deleting = match &instance.restoring {
        _ if instance.deleting => ", being deleted".to_owned(),
        None => String::new(),
        Some(Restoring { replaces: None }) => ", being restored".to_owned(),
        Some(Restoring { replaces: Some(other) }) => format!(", to take the place of {other}"),
    };
    let becomes = instance.becomes.map_or(String::new(), |other| format!(", becomes {other}"));
    let mut text = format!(
        "{} ({}{deleting}{becomes})  endpoint {}  durability {}\n",
        instance.name, instance.edition, instance.endpoint, instance.durability
    );
    if let Some(source) = &instance.source {
        text.push_str(&format!("  {source}\n"));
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
    for column in [4, 5, 7, 8, 9, 11] {
        let column = table.column_mut(column).expect("the header has twelve columns");
        column.set_cell_alignment(CellAlignment::Right);
    }
    for node in &shard.nodes {
        table.add_row(node_row(node));
    }
    trimmed(&table)
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// What a node does, and how far it is.
fn state_text(node: &NodeStatus) -> String {
    let state = match node.state {
        StateWord::Loading => match node.phase_seconds_left {
            Some(left) => format!("{} {} %, about {left} s", node.state, node.phase_percent),
            None => format!("{} {} %", node.state, node.phase_percent),
        },
        StateWord::Syncing => syncing(node),
        _ => node.state.to_string(),
    };
    match node.checkpoint_percent {
        Some(percent) => format!("{state}, checkpoint {percent} %"),
        None => state,
    }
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

/// How far a full synchronization is: the stage, or the place of who waits for others.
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

/// One event: when, what, and for a master's move how it was decided.
fn event_text(event: &Event) -> String {
    let mut text = format!("#{} {} {}", event.id, utc(event.at_ms.0), event.headline());
    if let Some(record) = &event.record {
        if !event.message.ends_with(&record.decision) {
            text.push_str(&format!("\n    decision: {}", record.decision));
        }
        let timings: Vec<String> = record
            .timings
            .iter()
            .map(|timing| format!("{} {} ms", timing.phase, timing.ms))
            .collect();
        if !timings.is_empty() {
            text.push_str(&format!("\n    timings: {}", timings.join(", ")));
        }
        if let Some(ops) = record.discarded_ops {
            text.push_str(&format!("\n    discarded ops: {ops}"));
        }
    }
    text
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
    fn a_cluster_is_served_when_a_proxy_and_every_master_are() {
        let check = |master: &str, proxy: &str, expect: bool| {
            let instance = serde_json::from_value(serde_json::json!({
                "name": "default", "edition": "cluster", "endpoint": "127.0.0.1:6379",
                "shards": [{
                    "id": "shard-1", "epoch": 3, "master": "node-1",
                    "nodes": [{
                        "id": "node-1", "role": "master", "pid": 9, "address": null, "opid": 12,
                        "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": master
                    }]
                }],
                "proxies": [{
                    "id": "proxy-1", "host": "a", "pid": 10, "address": "127.0.0.1:6379",
                    "clients": 0, "state": proxy
                }]
            }));
            assert_eq!(is_served(&instance.unwrap()), expect, "{master} {proxy}");
        };
        check("in-sync", "serving", true);
        check("loading", "serving", false);
        check("in-sync", "starting", false);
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
    }
}
