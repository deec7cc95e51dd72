//! `pollux instance`: lists, creates and fails over instances. The other subcommands have files of their own.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use api::{CreateInstance, Edition, FailoverRequest, HOST_BIND};

use super::audit::event_text;
use super::connection::connect;
use super::settings::warn_if_closed;
use super::{
    advice, endpoint, import, recover, recycle_bin, scale, set, settings, top_keys, verify,
};
use crate::args;
use crate::out::{Trouble, or_dash, say, say_json, table, trimmed};
use crate::shape::{Shape, without_effect};

/// If a new instance has more nodes than this, only their number is printed.
const NODES_NAMED_MAX: usize = 12;

pub(crate) async fn instance(command: args::Instance) -> Result<()> {
    match command {
        args::Instance::List { at, deleted: true, .. } => recycle_bin::list(&at, at.json).await,
        args::Instance::List { at, deleted: false, label } => list(&at, &label).await,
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
        args::Instance::Autoscale(args) => super::autoscale::autoscale(&args).await,
        args::Instance::Set(args) => set::set(&args).await,
        args::Instance::Show { name, at } => settings::show(&name, &at, at.json).await,
        args::Instance::Advise { name, at } => advice::advise(&name, &at, at.json).await,
        args::Instance::User(command) => settings::user(command).await,
        args::Instance::Verify(args) => verify::verify(&args).await,
    }
}

async fn list(at: &args::Query, labels: &[(String, Option<String>)]) -> Result<()> {
    let mut instances = connect(at)?.status().await?.instances;
    instances.retain(|it| labels.iter().all(|(name, value)| it.labels.get(name) == value.as_ref()));
    if at.json {
        say_json(&instances);
        return Ok(());
    }
    let mut header = vec!["INSTANCE", "EDITION", "ENDPOINT", "SHARDS", "NODES", "PROXIES"];
    let has_tls = instances.iter().any(|it| it.tls_port.is_some());
    let has_labels = instances.iter().any(|it| !it.labels.is_empty());
    header.extend(has_tls.then_some("TLS").into_iter().chain(has_labels.then_some("LABELS")));
    let mut table = table(&header);
    for instance in &instances {
        let nodes: usize = instance.shards.iter().map(|shard| shard.nodes.len()).sum();
        let mut row = vec![
            instance.name.clone(),
            instance.edition.to_string(),
            instance.endpoint.clone(),
            instance.shards.len().to_string(),
            nodes.to_string(),
            instance.proxies.len().to_string(),
        ];
        row.extend(has_tls.then(|| or_dash(endpoint::tls_text(instance))));
        row.extend(has_labels.then(|| settings::labels_text(instance)));
        table.add_row(row);
    }
    say(trimmed(&table));
    Ok(())
}

pub(super) fn request(name: &str, port: u16, args: &args::NewInstance) -> Result<CreateInstance> {
    let Shape { edition, replicas, shards, proxies } = args.shape.complete()?;
    let request = CreateInstance {
        name: name.to_owned(),
        edition,
        replicas: args.spec.is_none().then_some(replicas),
        shards,
        proxies,
        port,
        bind: args::vip_bind(args.vip.as_deref(), args.routed)
            .or(args.bind.map(|bind| bind.to_string()))
            .unwrap_or_else(|| HOST_BIND.to_owned()),
        params: args.all_params().into_iter().collect::<BTreeMap<_, _>>(),
        durability: args.durability,
        share_hosts: args.share_hosts,
        zones: args.zones.clone().unwrap_or_default().0,
        spec: args.spec.clone(),
    };
    request.validate()?;
    Ok(request)
}

async fn create(args: args::Create) -> Result<()> {
    if args.from.is_some() && args.new.shape.edition == Some(Edition::Cluster) {
        bail!(Trouble::usage(
            "--from fills an instance with one shard, not one of the cluster edition",
            "leave out --from, or --edition cluster; `pollux migrate start` fills any instance from a running server",
        ));
    }
    let request = request(&args.name, args.port, &args.new)?;
    if let Some(told) = without_effect(request.params.keys().map(String::as_str)) {
        say(told);
    }
    if let Some(from) = &args.from {
        let options = import::Options {
            force: args.force,
            any_port: false,
            skip_unknown_types: args.skip_unknown_types,
        };
        return import::create(&args.at, request, from, options).await;
    }
    let client = connect(&args.at)?;
    let made = client.create_instance(&request).await?;
    super::consequences::warn(&made.warnings);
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
    let client = connect(&args.at)?;
    if !args.at.json {
        say(format_args!("moving the master of {} (at most {} s) ...", args.name, args.timeout));
    }
    let request = FailoverRequest {
        target: args.target,
        timeout_ms: Some(args.timeout.saturating_mul(1000)),
        accept_data_loss: args.accept_data_loss,
    };
    let outcome = client.failover(&args.name, &request).await?;
    if args.at.json {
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
