//! `pollux config takeover`, and `pollux zone failover` without a majority: shows what would be lost, asks, and takes over.

use std::time::Duration;

use anyhow::{Result, bail};
use api::client::Client;
use api::{
    Edition, ErrorCode, ProxyWord, Status, SurvivingCopy, TakeoverPlan, TakeoverRequest,
    TakeoverShard,
};
use planner::config_recovery::model::REVISIONS_MAX;
use tokio::time::{Instant, sleep};

use crate::args::zone::ZoneSwitch;
use crate::out::{Trouble, say, say_json, table, trimmed};
use crate::terminal;

/// The wait for masters ends when the status has not changed for this long. A master that loads its data changes the status.
const STALL_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// With an empty `zone`, all hosts that still report take over.
pub(super) async fn take_over(
    client: &Client,
    zone: &str,
    yes: bool,
    args: &ZoneSwitch,
) -> Result<()> {
    let request = TakeoverRequest { zone: zone.to_owned() };
    let (address, mut plan) = preview(client, &request).await?;
    say(plan_text(&plan));
    if args.dry_run {
        say("nothing was done");
    } else {
        let warning = format!("This gives up {}.", plan.lost());
        if !yes && !terminal::is_confirmed(&warning)? {
            bail!(Trouble::new("nothing was done", "say --yes if this takeover is meant"));
        }
        let begin = Instant::now();
        let done = client.take_over(&address, &request).await;
        let shown = std::mem::replace(&mut plan, done?);
        if outline(&shown) != outline(&plan) {
            say(format_args!("\nthings have changed meanwhile:\n{}", plan_text(&plan)));
        }
        say(format_args!("config server {} founds a new group; waiting for masters", plan.server));
        wait_for_masters(client, &plan).await?;
        say(result_text(&plan, begin.elapsed()));
    }
    if args.at.json {
        say_json(&plan);
    }
    let is_down = |shard: &&TakeoverShard| shard.copy.is_none() && !args.dry_run;
    let down: Vec<String> = plan.shards.iter().filter(is_down).map(title).collect();
    if !down.is_empty() {
        bail!(Trouble::new(
            format!("the takeover is done, but these have no copy here: {}", down.join(", ")),
            match zone {
                "" =>
                    "they serve when a host with a copy is back; `pollux status` names the other ways out",
                _ =>
                    "if a host with a copy returns here, run this command again. Otherwise they serve when all silent hosts are back or removed",
            },
        ));
    }
    Ok(())
}

/// The plan of the surviving config server that has the newest state, with that server's address.
async fn preview(client: &Client, request: &TakeoverRequest) -> Result<(String, TakeoverPlan)> {
    let servers = client.cluster().await?;
    let mut members: Vec<_> = servers.members.iter().filter(|member| member.answers()).collect();
    members.sort_by_key(|member| member.id != servers.server);
    let mut outdated = None;
    for member in members {
        match client.preview_takeover(&member.address, request).await {
            Ok(plan) => return Ok((member.address.clone(), plan)),
            Err(error) if error.code() == Some(ErrorCode::Stale) => outdated = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    match outdated {
        Some(error) => Err(error.into()),
        None => bail!(Trouble::new("no config server answers", "see `pollux config list`")),
    }
}

/// The parts of a plan that do not change with time alone.
fn outline(plan: &TakeoverPlan) -> impl PartialEq {
    let nodes = plan.shards.iter().map(|shard| shard.copy.as_ref().map(|copy| copy.node));
    (nodes.collect::<Vec<_>>(), &plan.silent_hosts)
}

fn title(shard: &TakeoverShard) -> String {
    format!("{} of {}", shard.shard, shard.instance)
}

fn plan_text(plan: &TakeoverPlan) -> String {
    let (mut survivors, lost) = (plan.survivors(), plan.lost());
    survivors[..1].make_ascii_uppercase();
    let mut table = table(&["INSTANCE", "SHARD", "NEW MASTER", "LAST OP", "WOULD BE LOST"]);
    for shard in &plan.shards {
        let [master, opid, loss] = match &shard.copy {
            Some(copy) => {
                [format!("{} on {}", copy.node, copy.host), copy.opid.to_string(), loss_text(copy)]
            }
            None => ["none", "-", "no usable copy is left: it stays down"].map(str::to_owned),
        };
        table.add_row([shard.instance.clone(), shard.shard.to_string(), master, opid, loss]);
    }
    let warnings: String = plan.warnings.iter().map(|text| format!("warning: {text}\n")).collect();
    format!(
        "The config servers have no majority. {survivors} can take over from {lost}, with the state of config server {}.\n\
         silent hosts: {}\nsilent config servers: {}\n\n{}\n\n{warnings}\
         Without a majority, Pollux cannot tell a dead host from a host that is cut off.\n\
         If {lost} is only cut off, nothing can stop it from serving its own clients. Switch it off, or keep clients away from it.\n\
         When it returns, the writes that only it has are set aside in files, and not merged.",
        plan.server,
        plan.silent_hosts.join(", "),
        plan.silent_servers.join(", "),
        trimmed(&table),
    )
}

fn loss_text(copy: &SurvivingCopy) -> String {
    match (copy.lag_ops, copy.complete_ms_ago) {
        _ if copy.is_master => "nothing, unless the lost side has promoted another master".into(),
        (Some(ops), Some(ms)) => {
            format!("any write of the last {ms} ms; it lagged by {ops} ops at the last contact")
        }
        _ => "unknown: it has not caught up with its master since it was started".to_owned(),
    }
}

fn result_text(plan: &TakeoverPlan, took: Duration) -> String {
    let served = plan.shards.iter().filter(|shard| shard.copy.is_some()).count();
    format!(
        "{} has taken over after {:.1} s: {served} of {} shards have a master that serves\n\
         {} rejoins by itself when it returns; `pollux events` then shows the writes that it sets aside",
        plan.survivors(),
        took.as_secs_f64(),
        plan.shards.len(),
        plan.lost(),
    )
}

async fn wait_for_masters(client: &Client, plan: &TakeoverPlan) -> Result<()> {
    let (mut missing, mut changed) = (Vec::new(), Instant::now());
    loop {
        // The old group may still answer for a moment.
        let is_new = |status: &Status| status.revision >= plan.revision + REVISIONS_MAX;
        let found = match client.status().await.ok().filter(is_new) {
            Some(status) => {
                let taken = plan.shards.iter().filter(|shard| shard.copy.is_some());
                taken.filter_map(|shard| why_unserved(&status, plan, shard)).collect()
            }
            None => vec![format!("config server {} does not lead yet", plan.server)],
        };
        if found.is_empty() {
            return Ok(());
        }
        if found != missing {
            (missing, changed) = (found, Instant::now());
        } else if changed.elapsed() >= STALL_MAX {
            bail!(Trouble::new(
                format!("the takeover has begun, and is not complete: {}", missing.join("; ")),
                "it goes on by itself; `pollux status` shows what it waits for",
            ));
        }
        sleep(POLL).await;
    }
}

/// Why clients cannot use the shard yet. The text changes only with progress.
fn why_unserved(status: &Status, plan: &TakeoverPlan, planned: &TakeoverShard) -> Option<String> {
    let name = title(planned);
    // Hosts may remember that the shard was removed after this state.
    let instance = status.instances.iter().find(|instance| instance.name == planned.instance)?;
    let shard = instance.shards.iter().find(|shard| shard.id == planned.shard)?;
    let Some(master) = shard.nodes.iter().find(|node| Some(node.id) == shard.master) else {
        return Some(format!("{name} has no master"));
    };
    if !master.endpoint_bound || master.epoch != shard.epoch {
        return Some(format!("the master of {name} does not serve ({} %)", master.phase_percent));
    }
    let mut proxies = instance.proxies.iter().filter(|it| !plan.silent_hosts.contains(&it.host));
    let has_proxy = proxies.any(|proxy| proxy.state == ProxyWord::Serving);
    (instance.edition == Edition::Cluster && !has_proxy)
        .then(|| format!("no proxy of {} serves", instance.name))
}
