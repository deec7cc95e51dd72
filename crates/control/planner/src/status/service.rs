//! Whether the clients of a shard are served and enough nodes hold its data; if not, why, and what a person can do. Pure.
//!
//! | what | where it is shown |
//! |---|---|
//! | nobody serves clients | `problem` of the shard |
//! | clients are served, but a person should look | `warnings` of the instance and of the status |

use api::{NodePhase, ProcessState};
use base::{NodeId, Tick};

use crate::config_recovery::settle;
use crate::hosts::silent;
use crate::mastership::failover::{Rule, Verdict, choose};
use crate::observed::{FRESH_MS, Observed, SeenNode};
use crate::restore::lost;
use crate::state::{Mastership, Shard, State};

/// A change of the master takes less than this, ms, and is no problem.
const MOMENT_MS: u64 = 1_000;

/// Why no client is served; `None`: some master serves them, or will in a moment.
pub(crate) fn problem(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    let is_deleting = desired.instances.get(&shard.instance).is_some_and(|i| i.deleting);
    if is_deleting {
        return shard.problem.clone();
    }
    // No client needs a shard without slots. The warnings of the scaling report its trouble.
    if shard.slots.is_empty() && !shard.unsettled {
        return None;
    }
    if let Some(problem) = lost::problem(desired, observed, shard) {
        return Some(problem);
    }
    if shard.unsettled {
        return settle::concern(desired, observed, shard, now);
    }
    if desired.seeds.contains_key(&shard.id) {
        return Some("no client is served yet: its data is being restored".to_owned());
    }
    let since = observed.shards.get(&shard.id).and_then(|seen| seen.unserved_since);
    let is_long = since.is_some_and(|since| now.ms_since(since) >= MOMENT_MS);
    let is_heard = || observed.is_master_heard(desired, shard, now) == Some(true);
    if !is_long || is_heard() || silent::master_answers(desired, observed, shard, now) {
        return shard.problem.clone();
    }
    if let Some(loading) = loading(desired, observed, shard, now) {
        return Some(loading);
    }
    let cause = match shard.mastership.holder() {
        Some((master, _)) => why_silent(desired, observed, shard, master, now),
        None if shard.epoch.0 == 0 => "its first master is being started".to_owned(),
        None => "it has no master".to_owned(),
    };
    let mut others = shard.clone();
    if let Mastership::Held { node, process } = shard.mastership {
        // As if this master were ending: the choice is among the others.
        let cause = api::Cause::MasterHung;
        others.mastership = Mastership::Ending { node, process, cause };
    }
    let choice = choose(desired, observed, &others, now, Rule::InSync);
    let next = match choice.verdict {
        Verdict::Chosen { node, .. } => format!("{node} can take over"),
        Verdict::Wait(what) => format!("waiting for {what}"),
        Verdict::Refused(_) => {
            let holder = shard.mastership.holder().map(|(node, _)| node);
            let others = choice.candidates.iter().filter(|other| Some(other.node) != holder);
            let why: Vec<String> =
                others.map(|other| format!("{}: {}", other.node, other.reason)).collect();
            let remedy = remedy(desired, observed, shard, now);
            match why.is_empty() {
                true => format!("there is no other node. {remedy}"),
                false => format!("no node can take over ({}). {remedy}", why.join("; ")),
            }
        }
    };
    Some(format!("no client is served: {cause}; {next}"))
}

/// The master is on its way, and nobody has to do anything.
fn loading(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> Option<String> {
    let state = observed.live_state(desired, shard.master()?, now)?;
    let is_loading = state.phase == NodePhase::Loading && state.error.is_none();
    let left = state.phase_seconds_left.map_or(String::new(), |left| format!(", about {left} s"));
    let (node, percent) = (state.node, state.phase_percent);
    is_loading
        .then(|| format!("no client is served yet: {node} loads its data ({percent} %{left})"))
}

/// What keeps a master from serving.
fn why_silent(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    master: NodeId,
    now: Tick,
) -> String {
    let host = desired.nodes.get(&master).map_or("", |node| &node.host);
    let silent_ms = observed.host_silent_ms(host, now);
    if silent_ms > FRESH_MS {
        let seconds = silent_ms / 1000;
        return format!(
            "host {host}, which has the master {master}, has been silent for {seconds} s"
        );
    }
    let Some(seen) = observed.nodes.get(&master) else {
        return format!("nothing was heard yet of the master {master} on host {host}");
    };
    let process = shard.mastership.holder().map(|(_, process)| process);
    if seen.process.running().is_none() || seen.process.running() != process {
        return format!("the master {master} on host {host} has ended ({})", ending(seen));
    }
    let master = format!("the master {master} on host {host}");
    match &seen.state {
        None => format!("{master} does not answer"),
        Some(_) if seen.silent_ms > FRESH_MS => {
            format!("{master} has not answered for {} s", seen.silent_ms / 1000)
        }
        Some(state) => match &state.error {
            Some(error) => format!("{master} is in trouble: {error}"),
            None => format!("{master} has not opened its endpoint yet"),
        },
    }
}

/// Why a process does not run.
fn ending(seen: &SeenNode) -> String {
    match (&seen.error, &seen.last_exit) {
        (Some(error), _) => error.clone(),
        (None, Some(exit)) => exit.to_string(),
        (None, None) => match seen.process {
            ProcessState::Absent => "no process runs".to_owned(),
            _ => seen.describe(),
        },
    }
}

/// What a person can do when no node may take over without one.
fn remedy(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> String {
    let way_out = lost::way_out(desired, observed, shard, now);
    let hosts = shard.in_sync.iter().filter_map(|id| Some(&desired.nodes.get(id)?.host));
    let lost = hosts.clone().find(|host| observed.host_silent_ms(host, now) > FRESH_MS);
    match (lost, hosts.count(), way_out) {
        (Some(host), _, way_out) => format!(
            "Start host {host} again: it has the newest data. If it is lost for good: `pollux host remove {host} --lost`{}",
            way_out.map_or(String::new(), |commands| format!(", then {commands}"))
        ),
        (None, 0, Some(force)) => format!(
            "The newest data was on a host that is lost. To go on with what is left: {force}"
        ),
        (None, _, Some(force)) if shard.mastership == Mastership::Vacant && shard.epoch.0 > 0 => {
            format!(
                "The nodes are tried again all the time. To go on without what they hold: {force}"
            )
        }
        (None, ..) => "It is tried again all the time".to_owned(),
    }
}

/// What a person should look at although clients of the instance are served.
pub(crate) fn concerns(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Vec<String> {
    let Some(master) = shard.master() else { return Vec::new() };
    if problem(desired, observed, shard, now).is_some() {
        // One thing at a time.
        return Vec::new();
    }
    let mut concerns = Vec::new();
    let host = desired.nodes.get(&master).map_or("", |node| &node.host);
    let silent_ms = observed.host_silent_ms(host, now);
    if silent_ms > FRESH_MS && observed.is_master_heard(desired, shard, now) == Some(true) {
        concerns.push(format!(
            "host {host} has not reached the config servers for {} s; its master {master} serves as long as its replicas hear it: look at the network",
            silent_ms / 1000
        ));
    }
    if concerns.is_empty() && silent::master_answers(desired, observed, shard, now) {
        concerns.push(format!(
            "its master {master} answers, but the agent of host {host} does not: nobody restarts the master if it fails"
        ));
    }
    concerns.extend(few_copies(desired, observed, shard, now));
    if shard.in_sync.len() > 1 {
        for id in shard.nodes.iter().filter(|id| observed.was_closed(**id, now)) {
            let host = desired.nodes.get(id).map_or("", |node| &node.host);
            concerns.push(format!(
                "{id} could not open the endpoint on host {host} when it was master: free the port there, or a failover does not help"
            ));
        }
    }
    concerns
}

/// Fewer complete copies than there should be.
pub(crate) fn few_copies(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    let wanted = shard.nodes_wanted();
    let complete = shard.nodes.iter().filter(|id| shard.in_sync.contains(id)).count();
    if complete >= wanted {
        return None;
    }
    let others = shard.nodes.iter().filter(|id| !shard.in_sync.contains(id));
    let why: Vec<String> = others
        .filter_map(|id| Some(format!("{id} {}", why_incomplete(desired, observed, *id, now)?)))
        .collect();
    let why = match why.is_empty() {
        true => "the others are yet to be made".to_owned(),
        false => why.join("; "),
    };
    let risk = match complete {
        0 | 1 => "if the master fails now, nobody can take over",
        _ => "one more loss weighs more than it should",
    };
    Some(format!("{complete} of {wanted} copies of the data are complete: {why}; {risk}"))
}

fn why_incomplete(desired: &State, observed: &Observed, id: NodeId, now: Tick) -> Option<String> {
    let host = &desired.nodes.get(&id)?.host;
    let silent_ms = observed.host_silent_ms(host, now);
    if silent_ms > FRESH_MS {
        let minutes = desired.timing.replace_ms.div_ceil(60_000);
        let seconds = silent_ms / 1000;
        return Some(format!(
            "is on host {host}, which has been silent for {seconds} s: start it again, or have a free host, where the copy is made anew after {minutes} min"
        ));
    }
    let Some(seen) = observed.nodes.get(&id) else {
        return Some(format!("on host {host} is being started"));
    };
    if seen.process.running().is_none() {
        return Some(format!("on host {host} does not run ({})", ending(seen)));
    }
    Some(match &seen.state {
        Some(state) if state.phase == NodePhase::Syncing => {
            format!("on host {host} is being filled ({} %)", state.phase_percent)
        }
        Some(state) if state.phase == NodePhase::Loading => {
            format!("on host {host} loads its data ({} %)", state.phase_percent)
        }
        Some(_) | None => format!("on host {host} catches up"),
    })
}
