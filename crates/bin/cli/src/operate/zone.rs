//! `pollux zone`: lists zones, and moves masters between the two zones of their instances.

use anyhow::{Result, bail};
use api::client::{Client, ClientError};
use api::{
    OperationStatus, SwitchZones, ZoneMove, ZonePlan, ZoneStatus, ZoneWay, majority, routes,
};
use serde_json::Value;

use super::connection::connect;
use super::{takeover, watch};
use crate::args::zone::{ZoneCommand, ZoneFailover, ZoneSwitch};
use crate::out::{Trouble, keep_for_json, say, say_json, show, table, trimmed};
use crate::terminal;

pub(crate) async fn zone(command: ZoneCommand) -> Result<()> {
    match command {
        ZoneCommand::List { at } => {
            let zones = connect(&at)?.call(routes::ZONES, &[], &()).await?;
            show(at.json, &zones, zones_text(&zones));
            Ok(())
        }
        ZoneCommand::Failover(args) => failover(&args).await,
        ZoneCommand::Failback(args) => failback(&args).await,
    }
}

async fn failover(failover: &ZoneFailover) -> Result<()> {
    let ZoneFailover { zone, yes, switch: args } = failover;
    if args.at.json {
        keep_for_json();
    }
    let client = connect(&args.at)?;
    let ask = async |request| client.call(routes::ZONE_FAILOVER, &[("zone", zone)], &request).await;
    if majority::losses_left(&client.cluster().await?).is_none() {
        return takeover::take_over(&client, zone, *yes, args).await;
    }
    let plan = match ask(SwitchZones { dry_run: true, accept_data_loss: false }).await {
        // The other zone was lost a moment ago, and its config servers did not count as silent yet.
        Err(ClientError::Leaderless { .. }) => {
            return takeover::take_over(&client, zone, *yes, args).await;
        }
        plan => plan?,
    };
    say(plan_text(&plan.moves));
    if args.dry_run {
        return finish(&client, args, &plan).await;
    }
    let loses = plan.moves.iter().any(|one| one.way == ZoneWay::Forced);
    if loses && !yes && !terminal::is_confirmed(FORCED_WARNING)? {
        bail!(Trouble::new("nothing was changed", "--yes goes on, and accepts the loss"));
    }
    let request = SwitchZones { dry_run: false, accept_data_loss: loses || *yes };
    finish(&client, args, &ask(request).await?).await
}

const FORCED_WARNING: &str = "Writes will be lost. A master that is only cut off serves its own clients until its zone returns, \
                              and those writes are then set aside.";

async fn failback(args: &ZoneSwitch) -> Result<()> {
    if args.at.json {
        keep_for_json();
    }
    let client = connect(&args.at)?;
    let request = SwitchZones { dry_run: args.dry_run, accept_data_loss: false };
    let plan = client.call(routes::ZONE_FAILBACK, &[], &request).await?;
    if !plan.moves.is_empty() {
        say(plan_text(&plan.moves));
    }
    finish(&client, args, &plan).await
}

/// Waits for the operation of the plan, and prints the result.
async fn finish(client: &Client, args: &ZoneSwitch, plan: &ZonePlan) -> Result<()> {
    match plan.operation {
        Some(id) => match watch::operation(client, id, false).await? {
            OperationStatus { error: Some(error), .. } => bail!(error),
            OperationStatus { result, .. } => {
                say(result.as_ref().and_then(Value::as_str).unwrap_or_default());
            }
        },
        None if args.dry_run => say("nothing was changed"),
        None => say("the masters move within minutes: see `pollux zone list`"),
    }
    if args.at.json {
        say_json(plan);
    }
    Ok(())
}

fn plan_text(moves: &[ZoneMove]) -> String {
    let mut table = table(&["INSTANCE", "SHARD", "TO ZONE", "NODE", "HOW", "LOST"]);
    for ZoneMove { instance, shard, zone, way, node, lag_ops, lag_ms } in moves {
        // Nobody knows what the master wrote after it was last heard, so only the time is an upper bound.
        let lag = format!("any write of the last {lag_ms} ms; at least {lag_ops} ops");
        let (how, lost) = match way {
            ZoneWay::Stays => ("is master already", "nothing".to_owned()),
            ZoneWay::Switchover => ("switchover", "nothing".to_owned()),
            ZoneWay::Failover => {
                ("failover to an in-sync replica", "as the durability allows".into())
            }
            ZoneWay::Forced => ("forced: no replica is in sync", lag),
            ZoneWay::NoCopy => ("waits for a complete copy", "-".to_owned()),
        };
        let node = node.map_or("-".to_owned(), |node| node.to_string());
        table.add_row([instance.clone(), shard.to_string(), zone.clone(), node, how.into(), lost]);
    }
    trimmed(&table)
}

fn zones_text(zones: &[ZoneStatus]) -> String {
    if zones.is_empty() {
        return "no host has a zone: start `pollux up` and `pollux agent` with --zone".to_owned();
    }
    let mut table =
        table(&["ZONE", "STATE", "HOSTS", "VOTES", "MASTERS", "REPLICAS", "PROXIES", "IF LOST"]);
    for zone in zones {
        let mut state = match zone.silent_hosts.len() {
            0 => "alive".to_owned(),
            silent if silent == zone.hosts.len() => "silent".to_owned(),
            silent => format!("{silent} silent"),
        };
        if zone.is_failed_over {
            state.push_str(", failed over");
        }
        let mut if_lost = match zone.is_majority_elsewhere {
            true => "the other zones go on".to_owned(),
            false if zone.is_server_elsewhere => "needs `pollux zone failover`".to_owned(),
            false => "no config server is left: add one in another zone".to_owned(),
        };
        if !zone.only_copy_of.is_empty() {
            if_lost = format!("{if_lost}; no in-sync copy of {}", zone.only_copy_of.join(", "));
        }
        let counts = [zone.hosts.len(), zone.voters, zone.masters, zone.replicas, zone.proxies];
        let counts = counts.map(|count| count.to_string());
        table.add_row([zone.name.clone(), state].into_iter().chain(counts).chain([if_lost]));
    }
    trimmed(&table)
}
