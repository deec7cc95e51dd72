//! Signs of hosts, their disks and clocks, of certificates, and of the config servers.

use api::{DiskRoom, HostStatus, HostWord, NodeState, majority};
use protocol::memory::shortage;

use super::facts::Facts;
use super::load::percent;
use super::scene::{Scene, TOLD_MS};
use super::sign::{Sign, number};
use crate::certificates::rotation::{self, Ending};
use crate::hosts::{clocks, silent};
use crate::instances::consequences::memory;

/// A disk works again when it has not failed for this long, ms.
const FAILED_MS: u64 = 60_000;
/// What an alarm about all config servers is about.
const SERVERS: &str = "config servers";
/// An election takes less, ms.
const ELECTION_MS: u64 = 5_000;

/// Hosts that are heard of.
fn alive<'a>(scene: &Scene<'a>) -> impl Iterator<Item = &'a HostStatus> + use<'a> {
    let hosts = scene.facts.status.hosts.iter();
    hosts.filter(|host| matches!(host.state, HostWord::Alive | HostWord::Draining))
}

/// A sign for each host with a node that says such a thing of its disk.
fn of_disks(scene: &Scene<'_>, is_bad: impl Fn(&NodeState) -> bool) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let sign = |host: &HostStatus| {
        let nodes = desired.nodes_of(&host.name);
        let mut states = nodes.filter_map(|node| observed.live_state(desired, node.id, now));
        let state = states.find(|state| is_bad(state))?;
        let message =
            format!("{} on host {}: {}", state.node, host.name, state.warnings().join("; "));
        Some(Sign::of_host(&host.name, message))
    };
    alive(scene).filter_map(sign).collect()
}

pub(super) fn disk_full(scene: &Scene<'_>) -> Vec<Sign> {
    of_disks(scene, |state| {
        let disk = &state.disk;
        disk.room == DiskRoom::Scarce || (disk.refusal.is_some() && disk.is_full)
    })
}

pub(super) fn disk_fails(scene: &Scene<'_>) -> Vec<Sign> {
    of_disks(scene, |state| {
        let disk = &state.disk;
        disk.is_broken() || disk.failed_ms_ago.is_some_and(|ms| ms < FAILED_MS)
    })
}

pub(super) fn disk_slow(scene: &Scene<'_>) -> Vec<Sign> {
    of_disks(scene, |state| state.write_stalled_ms > 0 || state.sync_stalled_ms > 0)
}

/// The part of the disk that is free. Nodes may say as well that theirs is short.
pub(super) fn disk_low(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let short = of_disks(scene, |state| state.disk.room != DiskRoom::Ample);
    let sign = |host: &HostStatus| {
        let subject = format!("host/{}", host.name);
        if let Some(told) = short.iter().find(|sign| sign.subject == subject) {
            return Some(told.clone());
        }
        let whole = facts.figure(&subject, "disk_bytes");
        let free = percent(facts.figure(&subject, "disk_free_bytes"), whole);
        let message =
            format!("{} % of the disk of host {} are free", number(free.round()), host.name);
        let is_low = whole > 0.0 && scene.bound.is_near(free);
        is_low.then(|| Sign::of_host(&host.name, message).with(free))
    };
    alive(scene).filter_map(sign).collect()
}

pub(super) fn host_silent(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let hosts = scene.facts.status.hosts.iter();
    let silent = hosts.filter(|host| host.state == HostWord::Silent);
    let sign = |host: &HostStatus| {
        let silence = silent::silence(desired, observed, &host.name, now);
        let nodes: Vec<String> = host.nodes.iter().map(ToString::to_string).collect();
        let message = match nodes.is_empty() {
            true => silence,
            false => format!("{silence}. It has {}", nodes.join(", ")),
        };
        Sign::of_host(&host.name, message)
    };
    silent.map(sign).collect()
}

pub(super) fn host_memory(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let sign = |host: &HostStatus| {
        let subject = format!("host/{}", host.name);
        let whole = facts.figure(&subject, "host_memory_bytes");
        let free = percent(facts.figure(&subject, "host_memory_available_bytes"), whole);
        let share = number(free.round());
        let message =
            format!("{share} % of the memory of host {} are left for programs", host.name);
        let is_low = whole > 0.0 && scene.bound.is_near(free);
        is_low.then(|| Sign::of_host(&host.name, message).with(free))
    };
    alive(scene).filter_map(sign).collect()
}

pub(super) fn memory_overbooked(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let promises = memory::promises(desired, observed, now);
    let sign = |HostStatus { name, .. }: &HostStatus| {
        let whole = scene.facts.figure(&format!("host/{name}"), "host_memory_bytes");
        let found = shortage(*promises.get(name.as_str())?, whole as u64)?;
        Some(Sign::of_host(name, format!("host {name} {found}")))
    };
    alive(scene).filter_map(sign).collect()
}

pub(super) fn cpu_stolen(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let sign = |host: &HostStatus| {
        let subject = format!("host/{}", host.name);
        let whole = facts.figure(&subject, "host_cpus") * 1_000_000.0;
        let stolen = percent(facts.figure(&subject, "host_cpu_stolen_us"), whole);
        let share = number(stolen.round());
        let message =
            format!("other virtual machines take {share} % of the CPU time of host {}", host.name);
        let is_much = whole > 0.0 && scene.bound.is_near(stolen);
        is_much.then(|| Sign::of_host(&host.name, message).with(stolen))
    };
    alive(scene).filter_map(sign).collect()
}

pub(super) fn clock_wrong(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let wrong = clocks::wrong(observed, now).into_iter();
    let wrong = wrong.map(|(host, message)| Sign::of_host(&host, message));
    // Where there is only one host, its nodes notice that the clock was set.
    let set = alive(scene).filter_map(|host| {
        let nodes = desired.nodes_of(&host.name);
        let mut states = nodes.filter_map(|node| observed.live_state(desired, node.id, now));
        let (node, told) =
            states.find_map(|state| Some((state.node, clocks::concern(observed, state, now)?)))?;
        Some(Sign::of_host(&host.name, format!("{node} on host {}: {told}", host.name)))
    });
    wrong.chain(set).collect()
}

pub(super) fn certificate_ends(scene: &Scene<'_>) -> Vec<Sign> {
    of_certificates(scene, |ending| ending.left_ms > 0)
}

pub(super) fn certificate_ended(scene: &Scene<'_>) -> Vec<Sign> {
    of_certificates(scene, |ending| ending.left_ms == 0)
}

fn of_certificates(scene: &Scene<'_>, is_meant: impl Fn(&Ending) -> bool) -> Vec<Sign> {
    let Facts { desired, observed, at, .. } = *scene.facts;
    let endings = rotation::endings(desired, observed, at).into_iter().filter(is_meant);
    let sign =
        |ending: Ending| Sign { subject: ending.of, message: ending.text, ..Sign::default() };
    endings.map(sign).collect()
}

pub(super) fn server_missing(scene: &Scene<'_>) -> Vec<Sign> {
    let missing = majority::missing(scene.facts.servers).into_iter();
    let sign = |(id, message): (u64, String)| Sign {
        subject: format!("config-{id}"),
        message,
        ..Sign::default()
    };
    missing.map(sign).collect()
}

/// It is told when it is over: until then nobody can raise an alarm.
pub(super) fn no_majority(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let gap = facts.gap.filter(|gap| gap.ms >= ELECTION_MS && facts.age_ms(gap.until) < TOLD_MS);
    let sign = gap.map(|gap| {
        let seconds = gap.ms.div_ceil(1000);
        // Another leader, which saw the same, may have told it.
        let mut raised = facts.desired.alarms.raised.values();
        let told = raised.find(|known| known.what.subject == SERVERS && known.since >= gap.until);
        Sign {
            subject: SERVERS.to_owned(),
            occasion: told.map_or(gap.until.0, |known| known.what.occasion),
            message: format!(
                "the config servers had no majority for {seconds} s, and nobody replaced masters that failed; they have one again"
            ),
            ..Sign::default()
        }
    });
    sign.into_iter().collect()
}
