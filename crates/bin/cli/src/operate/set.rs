//! `pollux instance set`: changes an instance live, and waits until its master goes by it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use api::client::Client;
use api::progress::Progress;
use api::{ApiError, ChangeInstance, Edition, ErrorCode, InstanceStatus, ShardStatus};
use base::Durability;
use protocol::parameters::{KEEP_TOGETHER, KEEP_TOGETHER_AUTO, is_without_effect, known_name};

use super::connection::connect;
use super::{access, consequences, settings, watch};
use crate::args;
use crate::contexts::Cluster;
use crate::layout::{Found, INSTANCE, Layout};
use crate::out::{Trouble, keep_for_json, say, say_json};
use crate::shape::without_effect;

/// Between two looks at the instance.
/// A master hears of a change in a moment; what its replicas lack may take longer.
const PATIENCE: Duration = Duration::from_secs(30);

/// An address that the host of the last master still has is free after half of it.
const ENDPOINT_PATIENCE: Duration = Duration::from_secs(8);

/// What takes a preferred zone back.
const ANY_ZONE: &str = "any";
/// What takes the limits of a specification off.
const NO_SPEC: &str = "none";

pub(super) async fn set(args: &args::Set) -> Result<()> {
    if args.at.json {
        keep_for_json();
    }
    if args.routed && args.vip.as_deref() == Some(api::HOST_BIND) {
        bail!(Trouble::usage(
            "--routed needs an address",
            "name one with --vip, or leave out --routed"
        ));
    }
    let client = connect(&args.at)?;
    let request = request(args);
    let trial = ChangeInstance { dry_run: true, ..request.clone() };
    let tried = async { client.change_instance(&args.name, &trial).await.map(|it| it.effects) };
    let agreed = consequences::ask(args.yes || args.force || args.dry_run, tried).await?;
    let mut instance = client.change_instance(&args.name, &request).await?;
    agreed.warn(&instance.effects);
    if args.dry_run {
        say(format_args!("{}: the change is possible; nothing was changed", args.name));
    } else {
        follow(&client, args, instance.clone()).await?;
        if request
            .set
            .keys()
            .chain(&request.unset)
            .any(|name| matches!(known_name(name), Some(KEEP_TOGETHER | KEEP_TOGETHER_AUTO)))
        {
            wait_for_key_groups(&client, &args.name).await?;
        }
        if args.at.json {
            let now = watch::look(&client, &args.name).await?;
            instance =
                InstanceStatus { effects: instance.effects, operation: instance.operation, ..now };
        }
    }
    if args.at.json {
        say_json(&instance);
    }
    Ok(())
}

fn request(args: &args::Set) -> ChangeInstance {
    let zone = args.prefer_zone.as_deref();
    let set: BTreeMap<String, String> = args.all_params().into_iter().collect();
    ChangeInstance {
        durability: args.durability,
        bind: args::vip_bind(args.vip.as_deref(), args.routed),
        prefer_zone: zone.map(|zone| if zone == ANY_ZONE { "" } else { zone }.to_owned()),
        zones: args.zones.clone().map(|zones| zones.0),
        priorities: args.priority.iter().copied().collect(),
        port: args.port,
        by: match args.spec.is_some() {
            true => settings::who(),
            false => settings::by(&set, &args.unset),
        },
        set,
        unset: args.unset.iter().cloned().collect(),
        users: Vec::new(),
        labels: args.label.iter().cloned().collect(),
        edition: args.edition,
        proxies: args.proxies,
        spec: args.spec.as_deref().map(|spec| if spec == NO_SPEC { "" } else { spec }.to_owned()),
        dry_run: args.dry_run,
        force: args.force,
    }
}

/// Says what was changed, and waits until it is in effect.
async fn follow(client: &Client, args: &args::Set, instance: InstanceStatus) -> Result<()> {
    let (zone, params) = (args.prefer_zone.as_deref(), args.all_params());
    let names = params.iter().map(|(name, _)| name).chain(&args.unset);
    let (idle, names): (Vec<&str>, Vec<&str>) =
        names.map(String::as_str).partition(|name| is_without_effect(name));
    if !names.is_empty() {
        say(format_args!("{}: changed: {}", args.name, names.join(", ")));
        access::warn(client, &args.name).await;
    }
    if let Some(told) = without_effect(idle.into_iter()) {
        say(format_args!("{}: {told}", args.name));
    }
    if args.read_replicas == Some(true)
        && args.edition.is_none()
        && instance.edition != Edition::Cluster
    {
        say(format_args!(
            "{0} has no proxies yet, so its clients read from the master as before: \
             pollux instance set {0} --edition cluster",
            args.name
        ));
    }
    if args.encryption != Default::default() {
        super::endpoint::tell_tls(&instance);
    }
    if !args.label.is_empty() {
        say(format_args!("labels of {}: {}", args.name, settings::labels_text(&instance)));
    }
    if let Some(zone) = zone {
        say(format_args!("zone of the master of {}: {zone}", args.name));
    }
    match args.zones.as_ref().map(|zones| zones.0.as_slice()) {
        Some([home, standby]) => say(format_args!(
            "{}: masters move to zone {home}, with a copy in zone {standby}; `pollux status` shows nodes that still move",
            args.name
        )),
        Some(_) => say(format_args!("{} has no standby zone", args.name)),
        None => {}
    }
    if args.spec.is_some() {
        tell_limits(client, args, &instance).await?;
    }
    for (node, priority) in &args.priority {
        say(format_args!("priority of {node}: {priority}"));
    }
    if let Some(port) = args.port {
        keep_port(args, port)?;
    }
    if let Some(edition) = args.edition {
        wait_for_edition(client, &args.name, edition, instance.operation).await?;
    }
    if args.vip.is_some() || args.port.is_some() || args.edition.is_some() {
        wait_for_endpoint(client, args).await?;
    }
    match args.durability {
        Some(durability) => wait_for(client, args, durability, instance).await,
        None => Ok(()),
    }
}

/// What the instance may take, and where to see when it has its size.
async fn tell_limits(client: &Client, args: &args::Set, instance: &InstanceStatus) -> Result<()> {
    let settings = client.instance_settings(&args.name).await?;
    let name = &args.name;
    let Some(spec) = settings.spec else {
        say(format_args!("{name} has no specification, and no limits but its own parameters"));
        return Ok(());
    };
    say(format_args!("{name} is of specification {}: {}", spec.name, spec.limits()));
    if instance.scaling.is_some() {
        let command = match instance.operation.filter(|_| args.edition.is_none()) {
            Some(id) => format!("operation wait {id}"),
            None => format!("instance scale {name} --shards {}", spec.shards),
        };
        say(format_args!(
            "its slots are on their way: `pollux {command}` waits for them, and fails if the scaling is given up"
        ));
    }
    Ok(())
}

/// The directory of `pollux up` names the port of its instance: it is looked at before the next start.
fn keep_port(args: &args::Set, port: u16) -> Result<()> {
    if args.name == INSTANCE
        && Cluster::directory(&args.at).is_some()
        && let Found::Ours(mut layout) = Layout::find(&args.at.dir)?
        && layout.port != port
    {
        let before = std::mem::replace(&mut layout.port, port);
        layout.first_port.get_or_insert(before);
        layout.save(&args.at.dir)?;
    }
    Ok(())
}

/// Returns when the instance is of that edition: its proxies have started, or have let their clients go.
async fn wait_for_edition(
    client: &Client,
    name: &str,
    edition: Edition,
    operation: Option<u64>,
) -> Result<()> {
    let done = format!("{name} is of the {edition} edition");
    let judge = async || {
        Ok(Ok(match client.instance(name).await?.edition == edition {
            true => Progress::Done(done.clone()),
            false => Progress::Waiting(0, String::new()),
        }))
    };
    let wait = watch::until(client, operation, true, judge);
    if let Ok(result) = tokio::time::timeout(PATIENCE, wait).await {
        return result.map(say);
    }
    let InstanceStatus { edition: before, proxies, .. } = watch::look(client, name).await?;
    if before != edition {
        let trouble = proxies.into_iter().find_map(|proxy| proxy.error);
        let why = trouble.map(|why| format!(": {why}")).unwrap_or_default();
        bail!(Trouble::new(
            format!("{name} is still of the {before} edition, and serves as before{why}"),
            format!(
                "it goes on by itself; `pollux instance set {name} --edition {before}` takes it back"
            ),
        ));
    }
    say(done);
    Ok(())
}

/// Returns when the keys are where `keep-together` says.
async fn wait_for_key_groups(client: &Client, name: &str) -> Result<()> {
    let judge = async || {
        let instance = client.instance(name).await?;
        let is_served = instance.is_served();
        let InstanceStatus { regrouping, edition, scaling, .. } = instance;
        Ok(match regrouping.map(|it| (it.done_percent, it.error)) {
            None if edition != Edition::Cluster => Ok(Progress::Done(format!("{name}: {KEEP_TOGETHER} takes effect with the cluster edition"))),
_ if !is_served => Ok(Progress::Waiting(0, "waiting for the masters and a proxy".to_owned())),
            None => Ok(Progress::Done(format!("{name}: all keys are in their new slots"))),
            Some((_, None)) if scaling.is_some() => Ok(Progress::Waiting(0, "waiting for the scaling".to_owned())),
            Some((percent, None)) => Ok(Progress::Waiting(0, format!("moving keys: {} %", percent / 10 * 10))),
            Some((percent, Some(why))) => Err(ApiError::new(ErrorCode::Conflict, format!("{KEEP_TOGETHER} has stopped at {percent} %: {why}"))
                .hint("all keys are served, and the change goes on by itself when it can. The previous value takes it back")),
        })
    };
    watch::change(client, None, judge).await
}

/// Returns when the master serves at the endpoint, or when it is clear that something is in the way.
async fn wait_for_endpoint(client: &Client, args: &args::Set) -> Result<()> {
    let look = async || watch::look(client, &args.name).await;
    let instance = watch::poll(ENDPOINT_PATIENCE, look, InstanceStatus::is_served).await?;
    if instance.is_served() {
        say(format_args!("endpoint of {}: {}", args.name, instance.endpoint));
        tell_if_routed(&instance);
        return Ok(());
    }
    let nodes = instance
        .shards
        .iter()
        .flat_map(|shard| shard.nodes.iter().filter(move |node| Some(node.id) == shard.master));
    let mut troubles = nodes
        .filter_map(|node| node.warnings.first().or(node.error.as_ref()))
        .chain(instance.proxies.iter().filter_map(|proxy| proxy.error.as_ref()));
    let why = troubles.next().map(|why| format!(": {why}")).unwrap_or_default();
    let who = match instance.edition {
        Edition::Cluster => "no proxy serves",
        Edition::Single | Edition::Standard => "its master does not serve",
    };
    bail!(Trouble::new(
        format!(
            "the endpoint of {} is to be {}, but {who} there yet{why}",
            args.name, instance.endpoint
        ),
        "see `pollux status`; it takes effect by itself when nothing is in the way",
    ))
}

/// Says when clients of a new instance are served. A large one may load its data for longer than anybody wants to wait here.
pub(super) async fn tell_when_served(client: &Client, name: &str) {
    let look = async || Ok(client.instance(name).await.ok().filter(InstanceStatus::is_served));
    let Ok(Some(instance)) = watch::poll(ENDPOINT_PATIENCE, look, Option::is_some).await else {
        return say("it does not serve yet; see `pollux status` for when it does");
    };
    say("it serves clients");
    super::endpoint::tell_addresses(client, &instance).await;
    if instance.tls_port.is_some() {
        super::endpoint::tell_tls(&instance);
    }
    tell_if_routed(&instance);
}

/// Pollux cannot see whether routers have learned a routed address.
fn tell_if_routed(instance: &InstanceStatus) {
    if let Some(vip) = instance.vip.as_ref().filter(|vip| vip.routed) {
        say(format_args!(
            "{} is on the interface lo of {}; clients reach it when routing software there announces it",
            vip.address,
            vip.hosts.join(", ")
        ));
    }
}

/// Returns when the masters go by it.
async fn wait_for(
    client: &Client,
    args: &args::Set,
    durability: Durability,
    mut instance: InstanceStatus,
) -> Result<()> {
    let is_durable = |instance: &InstanceStatus| instance.shards.iter().all(|shard| shard.durable);
    if !is_durable(&instance) {
        let look = async || watch::look(client, &args.name).await;
        instance = watch::poll(PATIENCE, look, is_durable).await?;
    }
    if !is_durable(&instance) {
        bail!(Trouble::new(
            format!(
                "durability of {} is to be {durability}, but its master does not go by it yet",
                args.name
            ),
            "see `pollux status`; it takes effect by itself when master and replicas are healthy",
        ));
    }
    say(format_args!("durability of {}: {durability}", args.name));
    durability_notes(durability, &instance.shards).iter().for_each(say);
    Ok(())
}

/// What a person should know of the promise as it stands, if anything.
pub(super) fn durability_text(durability: Durability, shard: &ShardStatus) -> Option<String> {
    shard.master?;
    let members = shard.nodes.iter().filter(|node| node.in_sync).count();
    match durability {
        Durability::Async if shard.loss_ms_max > 0 => {
            Some(risk_text(shard.loss_ms_max, shard.at_risk_ops, shard.at_risk_ms))
        }
        Durability::Async => None,
        _ if !shard.durable => Some(format!("durability {durability} is not in effect yet")),
        Durability::Sync if members < 2 => {
            Some("the master is alone: no other node has what it acknowledges".to_owned())
        }
        Durability::Strict if members < 2 => {
            Some("writes are refused until a second node is in sync".to_owned())
        }
        Durability::Sync | Durability::Strict => None,
    }
}

fn risk_text(loss_ms_max: u64, ops: u64, ms: u64) -> String {
    let age = if ops > 0 { format!(", up to {ms} ms old") } else { String::new() };
    let seconds = loss_ms_max.div_ceil(1000);
    format!("a failover now would lose {ops} writes{age} (limit: those of the last {seconds} s)")
}

/// The same of all shards of an instance, each thing once.
pub(super) fn durability_notes(durability: Durability, shards: &[ShardStatus]) -> Vec<String> {
    if durability == Durability::Async {
        let led = || shards.iter().filter(|shard| shard.master.is_some());
        let longest = |ms: fn(&ShardStatus) -> u64| led().map(ms).max().unwrap_or(0);
        let ops: u64 = led().map(|shard| shard.at_risk_ops).sum();
        let loss_ms_max = longest(|shard| shard.loss_ms_max);
        let text = || risk_text(loss_ms_max, ops, longest(|shard| shard.at_risk_ms));
        return (loss_ms_max > 0).then(text).into_iter().collect();
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for text in shards.iter().filter_map(|shard| durability_text(durability, shard)) {
        *counts.entry(text).or_default() += 1;
    }
    let note = |(text, count): (String, usize)| match shards.len() {
        1 => text,
        all => format!("{count} of {all} shards: {text}"),
    };
    counts.into_iter().map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_that_does_not_hold_is_told() {
        let text = |durability, in_sync: bool, durable: bool| {
            let node = |id: &str, in_sync: bool| {
                serde_json::json!({
                    "id": id, "role": "replica", "pid": null, "address": null, "opid": 7,
                    "lag_ops": 0, "lag_ms": 0, "in_sync": in_sync, "state": "in-sync"
                })
            };
            let shard: ShardStatus = serde_json::from_value(serde_json::json!({
                "id": "shard-0", "epoch": 1, "master": "node-1", "durable": durable,
                "loss_ms_max": 9000, "at_risk_ops": 3, "at_risk_ms": 12,
                "nodes": [node("node-1", true), node("node-2", in_sync)]
            }))
            .unwrap();
            durability_text(durability, &shard).unwrap_or_default()
        };
        assert!(
            text(Durability::Async, true, true).contains("lose 3 writes, up to 12 ms old (limit")
        );
        assert_eq!(text(Durability::Sync, true, true), "");
        assert!(text(Durability::Sync, true, false).contains("not in effect"));
        assert!(text(Durability::Sync, false, true).contains("alone"));
        assert!(text(Durability::Strict, false, true).contains("refused"));
    }

    #[test]
    fn what_holds_for_many_shards_is_told_once() {
        let shard = |id: u32, members: usize, ops: u64| -> ShardStatus {
            let node = |id: usize| {
                serde_json::json!({
                    "id": format!("node-{id}"), "role": "replica", "pid": null, "address": null,
                    "opid": 7, "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": "in-sync"
                })
            };
            let nodes: Vec<_> = (1..=members).map(node).collect();
            serde_json::from_value(serde_json::json!({
                "id": format!("shard-{id}"), "epoch": 1, "master": "node-1", "durable": true,
                "loss_ms_max": 9000, "at_risk_ops": ops, "at_risk_ms": 10 * ops, "nodes": nodes
            }))
            .unwrap()
        };
        let shards = [shard(1, 1, 2), shard(2, 2, 3), shard(3, 1, 0)];
        let check = |durability: Durability, expect: &str| {
            let notes = durability_notes(durability, &shards);
            assert!(notes.len() == 1 && notes[0].contains(expect), "{notes:?}");
        };
        check(Durability::Async, "lose 5 writes, up to 30 ms old (limit: those of the last 9 s)");
        check(Durability::Sync, "2 of 3 shards: the master is alone");
    }
}
