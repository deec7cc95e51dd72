//! What clients notice of a snapshot, of a full sync and of a backup.
//!
//! ```text
//!   fill --> full sync without clients --> highest steady load --> [ quiet, BGSAVE, full sync, backup ] at half of that load
//! ```
//!
//! Above the highest steady load, requests queue up, and percentiles would only show how long a phase lasted.

use std::fs;
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use testkit::load::Template;
use testkit::site::{self, Site};
use testkit::wait::try_within;

use crate::measure::case::Limit::{AtMost, Times};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, TIMEOUT, ask, connect, timed};
use crate::measure::latency::{PacedLoad, percentile};
use crate::measure::load::Data;
use crate::measure::meters::resident;
use crate::measure::setup::{Lab, POLLUX, REDIS_7, Setup, Shape, output};

pub(super) const STALLS: Topic = Topic {
    name: "stalls",
    title: "Snapshots, full syncs and backups",
    about: "Clients send batches of 16 commands, and half of these write. Each server gets half of its highest steady load,\n\
            at which 99 % of the batches take less than 10 ms. The replica gets only spare CPU time.",
    cases,
};

const SYNC_ALONE: &str = "full sync without clients, seconds";
const STEADY_P99_MS: f64 = 10.0;
const INSTANCE: &str = "/v1/instances/default";
/// The interval between polls of the progress. Each poll takes CPU time from the clients.
pub(super) const POLL: Duration = Duration::from_millis(100);

fn cases(size: Size) -> Vec<Case> {
    let setups = [REDIS_7, POLLUX].map(|setup| setup.shaped(Shape::Standard));
    let case = |name: String, write: &'static str, read: &'static str, count: u64| {
        Case::procedure(name, &setups, move |lab, setup| phases(lab, setup, write, read, count))
            .needs("root, to set priorities", rustix::process::geteuid().is_root())
    };
    let (keys, fields) = (size.pick(10_000, 1_000_000, 5_000_000), 10_000_000);
    let strings = case(format!("{keys} keys"), "SET item:{key} {value}", "GET item:{key}", keys)
        .bound_from(Size::Large, "BGSAVE, p99 to the quiet p99", AtMost(2.0))
        .bound_from(Size::Large, "full sync, p99 to the quiet p99", AtMost(2.0))
        .bound_from(Size::Large, SYNC_ALONE, Times(0.5, setups[0]));
    let (hset, hget) = ("HSET big item:{key} {value}", "HGET big item:{key}");
    let hash = case(format!("a hash of {fields} fields"), hset, hget, fields);
    if size == Size::Large { vec![strings, hash] } else { vec![strings] }
}

/// Runs one phase, such as a full sync, and returns when its work is done.
type Phase = fn(&Deployment) -> Result<()>;

/// Measures all phases for several rounds. The fill and the search for the highest load take most of the time, and run once.
fn phases(lab: &Lab, setup: Setup, write: &str, read: &str, keys: u64) -> Result<Figures> {
    let (pair, mut figures) = (Deployment::start(lab, setup)?, Figures::default());
    let (rounds, quiet_ms, step_ms) =
        lab.size.pick((1, 100, 30), (1, 5000, 1000), (3, 30_000, 3000));
    let master = pair.master_pid();
    ask(&mut pair.client()?, "CONFIG SET auto-aof-rewrite-percentage 0")?;
    if setup.is_pollux() {
        pair.site().run_line("backup policy default --schedule off");
    }
    Data::new(write, keys).fill(pair.port)?;
    give_priority_to_master(&pair)?;
    for _ in 0..rounds {
        clean_up(&pair)?;
        figures.add(SYNC_ALONE, timed(|| full_sync(&pair))?);
    }
    clean_up(&pair)?;
    let request = Template::new(&format!("{write}; {read}"));
    let mut load = PacedLoad { port: pair.port, request, keys, rate: None };
    let highest = highest_steady_rate(&mut load, step_ms)?;
    figures.add("highest steady load, commands/s", highest);
    ensure!(highest > 0.0 || lab.size == Size::Quick, "no load is steady: is the machine busy?");
    load.rate = (highest > 0.0).then_some(highest / 2.0);
    let phases: [(&str, Phase); 3] =
        [("BGSAVE", save), ("full sync", full_sync), ("backup", back_up)];
    for _ in 0..rounds {
        clean_up(&pair)?;
        let quiet = percentile(&load.during(pause(quiet_ms))?.all, 99);
        figures.add("quiet, p99 ms", quiet);
        for (name, phase) in &phases[..if setup.is_pollux() { 3 } else { 2 }] {
            clean_up(&pair)?;
            let mut growth = 0.0;
            let seen =
                load.during(|| memory_growth(master, || phase(&pair)).map(|it| growth = it))?;
            let p99 = percentile(&seen.all, 99);
            figures.add(format!("{name}, seconds"), seen.seconds);
            figures.add(format!("{name}, p99 to the quiet p99"), p99 / quiet);
            figures.add(format!("{name}, longest wait in ms"), percentile(&seen.all, 100));
            figures.add(format!("{name}, more memory in MB"), growth / 1e6);
        }
    }
    Ok(figures)
}

pub(super) fn pause(ms: u64) -> impl Fn() -> Result<()> {
    move || {
        sleep(Duration::from_millis(ms));
        Ok(())
    }
}

/// Finds the highest steady rate in commands a second, by bisection between 0 and the rate of clients that never pause.
pub(super) fn highest_steady_rate(load: &mut PacedLoad, step_ms: u64) -> Result<f64> {
    let (mut low, mut high) = (0.0, load.during(pause(step_ms))?.rate());
    for _ in 0..6 {
        let middle = (low + high) / 2.0;
        load.rate = Some(middle);
        let is_steady = || -> Result<bool> {
            Ok(percentile(&load.during(pause(step_ms))?.of_server, 99) < STEADY_P99_MS)
        };
        // One failure may be the machine's fault.
        if is_steady()? || is_steady()? { low = middle } else { high = middle }
    }
    Ok(low)
}

/// The peak growth of a server's memory during `work`, in bytes.
fn memory_growth(pid: u32, work: impl FnOnce() -> Result<()> + Send) -> Result<f64> {
    let before = resident(pid)?;
    scope(|scope| {
        let (working, mut most) = (scope.spawn(work), before);
        while !working.is_finished() {
            most = most.max(resident(pid)?);
            sleep(POLL);
        }
        working.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(most - before)
    })
}

fn save(pair: &Deployment) -> Result<()> {
    ask(&mut pair.client()?, "BGSAVE")?;
    pair.wait_for_saves()
}

/// Empties the replica, and waits until the replica is in sync again.
pub(super) fn full_sync(pair: &Deployment) -> Result<()> {
    if pair.setup.is_pollux() {
        return full_sync_of_instance(pair.site());
    }
    // As a master the replica begins a history of its own, which rules out a partial sync.
    let mut replica = connect(pair.replicas[0].port)?;
    for command in
        ["REPLICAOF NO ONE", "FLUSHALL ASYNC", &format!("REPLICAOF 127.0.0.1 {}", pair.port)]
    {
        ask(&mut replica, command)?;
    }
    pair.wait_for_replicas()
}

fn full_sync_of_instance(site: &Site) -> Result<()> {
    let shard = || Some(site.get(INSTANCE)?["shards"][0].clone());
    let old = try_within(TIMEOUT, POLL, "the status", || anyhow::Ok(shard()))?;
    let old = site::replica(&old);
    let id = old["id"].as_str().context("a node has no id")?;
    // Removing the files takes a core for a second, so they are only renamed now, and removed after the phase.
    fs::rename(site.data().join("nodes").join(id), site.data().join("emptied"))?;
    let mut newest = site::pid(old);
    site.signal(newest, Signal::KILL);
    try_within(TIMEOUT, POLL, "the replica is in sync", || {
        let Some(shard) = shard() else { return Ok(None) };
        let node = site::node_of(&shard, &old["id"]);
        // The agent starts the node in a new session, which does not inherit the priority.
        if node["pid"].is_u64() && node["pid"] != newest {
            newest = site::pid(node);
            run_when_idle(newest)?;
        }
        let is_new = node["pid"] != old["pid"];
        Ok((is_new && node["state"] == "in-sync" && node["in_sync"] == true).then_some(()))
    })
}

/// Makes a backup, and waits until the backup is tested.
fn back_up(pair: &Deployment) -> Result<()> {
    pair.site().run_line("backup create default --json");
    try_within(TIMEOUT, POLL, "the backup is tested", || {
        let backups = pair.site().get(&format!("{INSTANCE}/backups")).unwrap_or_default();
        let newest = &backups[0]["check"];
        ensure!(newest["outcome"] != "damaged", "the backup is damaged: {newest}");
        Ok((!newest.is_null()).then_some(()))
    })
}

/// Finishes the work that would disturb the next phase.
fn clean_up(pair: &Deployment) -> Result<()> {
    if pair.setup.is_pollux() && pair.site().data().join("emptied").exists() {
        fs::remove_dir_all(pair.site().data().join("emptied"))?;
    }
    pair.wait_for_saves()
}

/// Lowers the priority of the replica and the config server, which would run on other machines in production.
/// The agent keeps its priority, or it would renew leases too late.
pub(super) fn give_priority_to_master(pair: &Deployment) -> Result<()> {
    if !pair.setup.is_pollux() {
        return run_when_idle(pair.replicas[0].child.id());
    }
    let site = pair.site();
    let staying =
        [site.pids_of("agent"), site.pids_of("transfer"), vec![pair.master_pid()]].concat();
    site.pids().into_iter().filter(|pid| !staying.contains(pid)).try_for_each(run_last)?;
    run_when_idle(site::pid(site::replica(&site.wait_ready())))
}

/// Gives a process the idle scheduling policy. The scheduler treats a core that runs only such processes as idle.
fn run_when_idle(pid: u32) -> Result<()> {
    run_last(pid)?;
    output(Command::new("chrt").args(["--idle", "--all-tasks", "--pid", "0", &pid.to_string()]))
        .map(drop)
}

/// Gives a process and its session the lowest priority.
/// The scheduler shares a core among sessions first (`sched_autogroup`), and each session has its own niceness.
fn run_last(pid: u32) -> Result<()> {
    output(Command::new("renice").args(["-n", "19", "-p", &pid.to_string()]))?;
    let file = format!("/proc/{pid}/autogroup");
    if fs::read_to_string(&file).ok() != fs::read_to_string("/proc/self/autogroup").ok() {
        fs::write(file, "19")?;
    }
    Ok(())
}
