//! `pollux drill`: provokes a failure, writes to the instance all the while, and reports what the failure cost.
//!
//! ```text
//!   check (may it be?) -> ask the person -> writes begin -> order -> events ... everything is back -> writes end -> report
//! ```
//!
//! The failure itself is the config server's affair and the agents', and ends by itself also when this command does not see it.

mod dialer;
mod outside;
mod prober;
mod report;

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::client::Client;
use api::{DrillKind, DrillPlan, DrillRequest, Event, EventKind, InstanceStatus};
use base::{Slot, SlotSet};
use outside::Witness;
use prober::{Access, Prober, login_remedy};
use report::{CutReport, Report};

use super::connection::connect;
use crate::args;
use crate::args::drill::Target;
use crate::out::{Trouble, say, show, time_of_day};

/// Writes that must succeed before anything is broken.
const WRITES_BEFORE: usize = 20;
/// Enough keys to find one in any single slot.
const KEYS_TRIED_MAX: u32 = 1_000_000;
/// They take a tenth of a second.
const WRITES_PATIENCE: Duration = Duration::from_secs(10);
/// Between two looks at the events.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Beyond the failure itself; the config server ends a drill after a minute at the latest.
const PATIENCE: Duration = Duration::from_secs(90);

pub(crate) async fn drill(command: args::Drill) -> Result<()> {
    let (kind, target, outage) = match command {
        args::Drill::Process(target) => (DrillKind::Process, target, None),
        args::Drill::Host { target, outage } => (DrillKind::Host, target, Some(outage)),
        args::Drill::Zone { target, outage } => (DrillKind::Zone, target, Some(outage)),
    };
    let client = connect(&target.at)?;
    let seconds = outage.map(|outage| outage.seconds);
    let cut_network = outage.is_some_and(|outage| outage.cut_network);
    let request = DrillRequest { kind, seconds, check_only: true, cut_network };
    let plan = client.drill(&target.name, &request).await?;
    outside::check(&plan)?;
    confirm(&target, &plan)?;
    let instance = client.instance(&target.name).await?;
    let mut prober = start_prober(&instance, &plan, &target).await?;
    let witness = cut_network.then(|| Witness::start(&plan, &instance.endpoints));
    let began = Instant::now();
    let plan = client.drill(&target.name, &DrillRequest { check_only: false, ..request }).await?;
    let events = follow(&client, &plan, target.at.json).await;
    // So that there is a write behind the last gap. If there is none, the report says so.
    drop(wait_for_writes(&prober, 1).await);
    let lost = tokio::task::block_in_place(|| prober.finish());
    let report = Report {
        network: witness.map(|witness| CutReport::new(&plan, &events, witness.silence())),
        ..Report::new(&plan, &events, &prober.writes(), began, lost.as_ref().ok().copied())
    };
    show(target.at.json, &report, &report);
    if let Some(why) = report.network.and_then(|network| network.failure) {
        bail!(Trouble::new(
            format!("the cut of the network is not proven: {why}"),
            format!("see the log of the agent on {}", plan.hosts.join(", "))
        ));
    }
    if let Err(error) = lost {
        bail!(Trouble::new(
            format!("the writes could not be read back: {error}"),
            "see `pollux status` and `pollux events`"
        ));
    }
    if !report.is_back {
        bail!(Trouble::new(
            "not everything is back in its place",
            "see `pollux status` for what is missing"
        ));
    }
    Ok(())
}

/// What will happen, and whether that is meant.
fn confirm(target: &Target, plan: &DrillPlan) -> Result<()> {
    if target.yes {
        return Ok(());
    }
    let text = plan_text(plan);
    if !io::stdin().is_terminal() {
        bail!(Trouble::usage(format!("this would be real: {text}"), "say --yes if that is meant"));
    }
    match crate::terminal::is_confirmed(&format!(
        "This is real: {text}.\nIts clients will notice."
    ))? {
        true => Ok(()),
        false => bail!("nothing was done"),
    }
}

fn plan_text(plan: &DrillPlan) -> String {
    let (master, instance) = (plan.master, &plan.instance);
    let mut text = match plan.kind {
        DrillKind::Process => {
            format!("{}, {master}, master of {instance}, is killed", plan.process)
        }
        DrillKind::Host | DrillKind::Zone => format!(
            "{} will be {} for {} s, and with it {master}, master of {instance}",
            plan.hosts.join(", "),
            if plan.cut_network { "cut off from the network" } else { "gone" },
            plan.seconds
        ),
    };
    if !plan.others.is_empty() {
        text.push_str(&format!("; {} will lose nodes, too", plan.others.join(", ")));
    }
    if !plan.config_servers.is_empty() {
        text.push_str(&format!("; config servers gone: {}", plan.config_servers.join(", ")));
    }
    text
}

/// Writes begin, and succeed: what fails now fails for another reason.
async fn start_prober(
    instance: &InstanceStatus,
    plan: &DrillPlan,
    target: &Target,
) -> Result<Prober> {
    // The prober begins at a proxy that the drill takes away, if there is one: those clients wait longest.
    let mut endpoints = instance.endpoints.clone();
    endpoints.sort_by_key(|endpoint| outside::on_hosts_of(plan, endpoint).is_none());
    let access = Access { endpoints, user: target.user.clone(), password: target.password.clone() };
    let shard = instance.shards.iter().find(|shard| shard.id == plan.shard);
    let token = base::random::token::<16>()?;
    let Some(key) = shard.and_then(|shard| key_in(&shard.slots, &token)) else {
        bail!(Trouble::new(
            format!("nothing was done: {} has no slots to write to", plan.shard),
            "wait until the scaling is over"
        ));
    };
    let prober = Prober::start(access, key);
    wait_for_writes(&prober, WRITES_BEFORE).await?;
    Ok(prober)
}

/// A key in one of `slots`, so that the writes go to the shard that loses its master.
fn key_in(slots: &SlotSet, token: &str) -> Option<String> {
    let mut keys = (0..KEYS_TRIED_MAX).map(|number| format!("pollux:drill:{token}:{number}"));
    keys.find(|key| slots.contains(Slot::of(key.as_bytes())))
}

/// Returns when so many more writes were acknowledged.
async fn wait_for_writes(prober: &Prober, count: usize) -> Result<()> {
    let enough = prober.writes().acknowledged.len() + count;
    let deadline = Instant::now() + WRITES_PATIENCE;
    loop {
        let writes = prober.writes();
        if writes.acknowledged.len() >= enough {
            return Ok(());
        }
        // To wait does not help. Hosts without the master refuse connections meanwhile, which says nothing.
        if let Some(refusal) = writes.refusal.filter(|_| writes.acknowledged.is_empty()) {
            let remedy = login_remedy(&refusal).unwrap_or_default();
            bail!(Trouble::new(format!("nothing was done: the master answers {refusal}"), remedy));
        }
        if Instant::now() >= deadline {
            bail!(Trouble::new(
                format!("the instance takes no writes: {}", writes.last_error),
                "see `pollux status`"
            ));
        }
        tokio::time::sleep(LOOK_EVERY / 5).await;
    }
}

/// The events of the drill until it is over. Config servers may be away meanwhile.
async fn follow(client: &Client, plan: &DrillPlan, is_quiet: bool) -> Vec<Event> {
    let Some(drill) = plan.drill else { return Vec::new() };
    let deadline = Instant::now() + Duration::from_secs(plan.seconds) + PATIENCE;
    let mut told = drill - 1;
    while Instant::now() < deadline {
        if let Ok(events) = client.events(told).await {
            for event in events {
                told = event.id;
                if !is_quiet && event.drill == Some(drill) {
                    say(format_args!("{} {}", time_of_day(event.at_ms.0), event.message));
                }
                if matches!(event.kind, EventKind::DrillEnded | EventKind::DrillOverdue) {
                    // Once more: what was told of a failover is completed later.
                    let all = client.events(drill - 1).await.unwrap_or_default();
                    return all.into_iter().filter(|event| event.drill == Some(drill)).collect();
                }
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let all = client.events(drill - 1).await.unwrap_or_default();
    all.into_iter().filter(|event| event.drill == Some(drill)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_belongs_to_the_shard_that_fails() {
        for (index, count) in [(0, 1), (0, 2), (1, 2), (77, Slot::COUNT)] {
            let slots = SlotSet::part(index, count);
            let key = key_in(&slots, "token").unwrap();
            assert!(key.starts_with("pollux:drill:") && slots.contains(Slot::of(key.as_bytes())));
        }
    }
}
