//! The home zone is lost in the middle of an operation, and the standby zone goes on.
//!
//! ```text
//!   all copies in sync --> a command begins --> the zone dies or is cut off --> `zone failover` --> all keys are compared
//!                      --> clients write, a backup is made --> the zone returns, and rejoins without help
//! ```
//!
//! Half of the time the third host is lost too, so the failover is a takeover without a majority.
//! A write may be lost only if the preview of `zone failover` has announced that, and never if the standby zone had it before.
//! Other faults pause meanwhile, because they restart hosts and mend the network.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::{CLIENTS, Machines, NAMES};

use super::ledger::Time;
use super::operator::Operator;
use super::{INSTANCE, PORT, config_servers, locked, operations};

/// Over this link the copy of some slots takes longer than a replica may lag.
const SLOW_LINK: &str = "4kb";
const MOVE_WAIT_MAX: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const DELAY_MS_MAX: usize = 1_500;
/// How long clients go on writing to a zone that is cut off, ms.
const SPLIT_MS_MAX: usize = 8_000;

/// Loses the home zone while the command `line` runs. At the end the zone has rejoined, and is still failed over.
pub(super) fn run(operator: &mut Operator<'_>, zones: [usize; 2], line: &str) -> Result<()> {
    let [home, standby] = zones;
    let (storm, terminal) = (operator.storm, &operator.terminals[standby]);
    let machines = &mut *operator.hold_machines();
    let protected = storm.now();
    operator.wait(|operator| check_whole(operator, zones))?;
    if operator.random.chance(50) {
        operator.command(&format!("instance set {INSTANCE} zone-bytes-per-second={SLOW_LINK}"))?;
    }
    let is_takeover = operator.random.chance(50);
    let (lost, left): (Vec<usize>, Vec<usize>) =
        (0..NAMES.len()).partition(|host| *host == home || is_takeover && *host != standby);
    storm.log(format_args!("pollux {line}, then zone {} is lost", NAMES[home]));
    thread::scope(|scope| {
        let command = scope.spawn(|| Operator::run_on(terminal, line));
        wait_for_moment(operator, || command.is_finished())?;
        lose(operator, machines, &lost, &left);
        let all = std::mem::replace(&mut operator.reachable, left);
        fail_over(operator, standby, protected)?;
        operator.command(&format!("instance set {INSTANCE} zone-bytes-per-second=0"))?;
        operations::backup(operator)?;
        bring_back(operator, machines, &lost, zones)?;
        operator.reachable = all;
        if let Err(error) = command.join().expect("the thread of the command does not panic") {
            storm.log(format_args!("{error:#}"));
        }
        operator.counts.lost_zones += 1;
        operator.counts.takeovers += u64::from(is_takeover);
        Ok(())
    })
}

/// Fails unless all config servers vote, and each shard has a copy in sync in both zones.
fn check_whole(operator: &mut Operator<'_>, zones: [usize; 2]) -> Result<()> {
    config_servers::check_voters(operator)?;
    for shard in list(&operator.look()?["shards"]) {
        let is_in_sync = |node: &&Value| node["state"] == "in-sync" && node["in_sync"] == true;
        let copies = || list(&shard["nodes"]).iter().filter(is_in_sync);
        for zone in zones.map(|host| NAMES[host]) {
            ensure!(copies().any(|it| it["host"] == zone), "no copy in zone {zone}: {shard}");
        }
    }
    Ok(())
}

/// Waits until shortly after the start of the command, or shortly after its first move of slots.
fn wait_for_moment(operator: &mut Operator<'_>, has_ended: impl Fn() -> bool) -> Result<()> {
    let (moves, begun) = (operator.counts.moves, Instant::now());
    let wait = if operator.random.chance(60) { MOVE_WAIT_MAX } else { Duration::ZERO };
    while operator.counts.moves == moves && begun.elapsed() < wait && !has_ended() {
        thread::sleep(LOOK_EVERY);
        operator.look()?;
    }
    thread::sleep(Duration::from_millis(operator.random.between(0, DELAY_MS_MAX) as u64));
    Ok(())
}

/// The `lost` hosts die, or are cut off. Then clients are kept away from them, as the manual demands before a failover.
fn lose(operator: &mut Operator<'_>, machines: &mut Machines, lost: &[usize], left: &[usize]) {
    let names: Vec<&str> = lost.iter().map(|host| NAMES[*host]).collect();
    if operator.random.chance(50) {
        operator.storm.log(format_args!("hosts {names:?} lose power"));
        lost.iter().for_each(|host| machines.lose_power(*host));
    } else {
        operator.storm.log(format_args!("hosts {names:?} are cut off"));
        links(lost, left).for_each(|(from, to)| machines.network.cut(from, to));
        thread::sleep(Duration::from_millis(operator.random.between(0, SPLIT_MS_MAX) as u64));
    }
    links(lost, &[CLIENTS]).for_each(|(from, to)| machines.network.cut(from, to));
}

/// Both directions of each link between two groups of hosts.
fn links(ones: &[usize], others: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    ones.iter().flat_map(move |&a| others.iter().flat_map(move |&b| [(a, b), (b, a)]))
}

/// Lets the standby zone go on, and compares its data. That zone had all writes from before `protected`.
fn fail_over(operator: &mut Operator<'_>, standby: usize, protected: Time) -> Result<()> {
    let storm = operator.storm;
    let _paused = storm.pause_writers();
    let (line, mut since) = (format!("zone failover {}", NAMES[standby]), Time::MAX);
    operator.insist(|operator| {
        let (asked, plan) = operator.wait(|operator| {
            let (asked, plan) = (storm.now(), operator.json(&format!("{line} --dry-run"))?);
            let is_unnoticed = list(&plan["moves"]).iter().any(|it| it["way"] == "switchover");
            ensure!(!is_unnoticed, "a lost master is to hand over: {plan}");
            Ok((asked, plan))
        })?;
        let loss = announced_loss(&plan);
        let text = match loss {
            None => "none".to_owned(),
            Some(Duration::MAX) => "unknown".to_owned(),
            Some(loss) => format!("{loss:?}"),
        };
        storm.log(format_args!("pollux {line} --yes; announced loss: {text}"));
        since = loss.map_or(since, |loss| since.min(asked.saturating_sub(loss)));
        operator.run(&format!("{line} --yes"))
    })?;
    let (contents, window) = operator.read(PORT)?;
    let mut ledger = locked(&storm.ledger);
    let lost = ledger.accept_loss(since.max(protected), &contents);
    storm.log(format_args!("{lost} writes were lost as announced"));
    operator.counts.announced_losses += lost;
    operator.accept("the standby zone", &ledger.judge(&contents, window))
}

/// The age of the oldest write that a plan may lose. `None`: the plan promises to lose nothing.
fn announced_loss(plan: &Value) -> Option<Duration> {
    let rows = |name: &str| list(&plan[name]).iter().filter(|row| row["instance"] == INSTANCE);
    let taken_over = rows("shards").map(|shard| &shard["copy"]["complete_ms_ago"]);
    let forced = rows("moves").filter(|it| it["way"] == "forced").map(|it| &it["lag_ms"]);
    taken_over
        .chain(forced)
        .map(|ms| ms.as_u64().map_or(Duration::MAX, Duration::from_millis))
        .max()
}

/// The lost hosts return. Clients reach them again when they have rejoined.
fn bring_back(
    operator: &mut Operator<'_>,
    machines: &mut Machines,
    lost: &[usize],
    [home, standby]: [usize; 2],
) -> Result<()> {
    operator.storm.log(format_args!("zone {} returns", NAMES[home]));
    links(lost, &operator.reachable).for_each(|(from, to)| machines.network.mend(from, to));
    operator.wait(|operator| {
        lost.iter().for_each(|host| drop(machines.start(*host)));
        check_whole(operator, [home, standby])
    })?;
    machines.network.mend_all();
    Ok(())
}
