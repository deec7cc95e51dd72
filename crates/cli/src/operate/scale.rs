//! `pollux instance scale`: has an instance get another size, and shows how far that is.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::client::Client;
use api::client::audit::Search;
use api::{EventKind, InstanceStatus, ProxyWord, ScaleRequest, StateWord, size_text};

use super::connection::{connect, unreachable};
use super::status::state_text;
use super::{slots, watch};
use crate::args;
use crate::out::{Trouble, say};

/// Between two looks at the instance.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Between two lines of progress.
const TELL_EVERY: Duration = Duration::from_secs(2);
/// Nodes on their way that are named, not counted.
const NODES_NAMED_MAX: usize = 4;
/// Among so many events the reason is looked for why a scaling has ended.
const EVENTS_MAX: usize = 2_000;

pub(super) async fn scale(args: &args::Scale) -> Result<()> {
    let client = connect(&args.at.dir)?;
    let args::Scale { ref name, shards, proxies, replicas, dry_run, force, .. } = *args;
    let size = ScaleRequest { shards, proxies, replicas, dry_run, force };
    let plan = client.scale(name, &size).await;
    let plan = plan.map_err(|error| unreachable(&args.at.dir, error))?;
    for step in &plan.steps {
        say(format_args!("{name}: {step}"));
    }
    plan.warnings.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    if size.dry_run {
        plan.moves.iter().for_each(|one| say(format_args!("  {one}")));
        let told = if plan.steps.is_empty() { "nothing to do" } else { "nothing was changed" };
        say(format_args!("{name}: {told}"));
        return Ok(());
    }
    tokio::select! {
        done = wait(&client, args, &size) => done,
        _ = tokio::signal::ctrl_c() => bail!(Trouble::new(
            format!("stopped waiting; {name} goes on to its new size"),
            "the same command again shows how far it is",
        )),
    }
}

/// Shows progress until the instance has this size.
async fn wait(client: &Client, args: &args::Scale, size: &ScaleRequest) -> Result<()> {
    let name = &args.name;
    let (mut told, mut told_at) = (String::new(), Instant::now());
    loop {
        let instance = watch::look(client, name).await?;
        if has_ended_otherwise(size, &instance) {
            bail!(why_ended(client, &instance).await);
        }
        let mut missing = missing(size, &instance);
        missing.extend(instance.scaling.as_ref().map(slots::text));
        let is_done = missing.is_empty();
        let waits = instance.warnings.iter().filter(|text| text.starts_with("the scaling "));
        missing.extend(waits.cloned());
        if is_done {
            let (shards, proxies) = (instance.shards.len(), instance.proxies.len());
            let nodes: usize = instance.shards.iter().map(|shard| shard.nodes.len()).sum();
            let size = size_text(shards, proxies);
            say(format_args!("{name} has {size} and {nodes} nodes"));
            return Ok(());
        }
        let text = missing.join("; ");
        if text != told && (told.is_empty() || told_at.elapsed() >= TELL_EVERY) {
            say(format_args!("{name}: {text}"));
            (told, told_at) = (text, Instant::now());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Whether no slot moves any more although the instance does not have these shards with equal parts.
fn has_ended_otherwise(size: &ScaleRequest, instance: &InstanceStatus) -> bool {
    let slots = || instance.shards.iter().map(|shard| shard.slots.len());
    let is_even = slots().max().zip(slots().min()).is_some_and(|(most, least)| most - least <= 1);
    let is_other = |wanted: u16| instance.shards.len() != usize::from(wanted) || !is_even;
    instance.scaling.is_none() && size.shards.is_some_and(is_other)
}

async fn why_ended(client: &Client, instance: &InstanceStatus) -> Trouble {
    let (name, shards) = (&instance.name, instance.shards.len());
    let search =
        Search { instance: Some(name.clone()), limit: Some(EVENTS_MAX), ..Search::default() };
    let events = client.find_events(&search).await.unwrap_or_default();
    let newest = events.into_iter().rev().take_while(|it| it.kind != EventKind::ScalingStarted);
    let mut given_up = newest.filter(|it| it.kind == EventKind::MoveGivenUp);
    let why = given_up.find(|it| it.message.starts_with("the scaling ")).map(|it| it.message);
    Trouble::new(
        why.unwrap_or_else(|| format!("the scaling of {name} has ended at another size")),
        format!("{name} goes on with {shards} shards; `pollux events` has the details"),
    )
}

/// What an instance lacks of this size, except for slots that have to move.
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
            1..=NODES_NAMED_MAX => missing.push(late.join(", ")),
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

#[cfg(test)]
mod tests {
    use base::SlotSet;
    use serde_json::{Value, json};

    use super::*;

    /// Shards with so many nodes each, and these slots; proxies in these states.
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
    fn it_is_done_when_nothing_is_missing() {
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
}
