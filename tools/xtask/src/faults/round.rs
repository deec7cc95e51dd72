//! One round: clients, a fault, order again, the verdict.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;
use testkit::history::clients::{Clients, Plan, Seen};
use testkit::history::judge::{Claim, judge};
use testkit::history::{Micros, masters};
use testkit::machines::{CLIENTS, Machines};
use testkit::random::Random;

use super::figures::Cost;
use super::kinds::{Kind, Scene, Struck};

/// The instances: name, which is also the class of durability, and port.
pub(crate) const INSTANCES: [(&str, u16); 3] = [("async", 6401), ("sync", 6402), ("strict", 6403)];

const CLIENTS_COUNT: usize = 4;
/// Good writes of each instance before the fault, and again after it.
const GOOD_WRITES: u64 = 60;
/// After a fault has ended, everything is in order again within this.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Why a round failed, and what the clients of each instance saw.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) why: String,
    seen: Vec<Seen>,
}

/// Three hosts with the three instances.
pub(crate) fn found(bin: &str) -> Result<Machines> {
    let mut machines = Machines::found(bin).map_err(|why| anyhow!(why))?;
    for (name, port) in INSTANCES {
        let port = port.to_string();
        let create = ["instance", "create", name, "--port", &port, "--replicas", "2"];
        // The faults of clocks are made by DEBUG.
        let settings = ["--set", "protected-mode=no", "--set", "enable-debug-command=yes"];
        let words = [&create[..], &["--durability", name], &settings].concat();
        machines.run(&words).map_err(|why| anyhow!(why))?;
    }
    machines.wait_ready(PATIENCE).map_err(|why| anyhow!(why))?;
    Ok(machines)
}

/// What a round cost each instance, in their order.
pub(crate) fn run(machines: &mut Machines, kind: &Kind, seed: u64) -> Result<Vec<Cost>, Failure> {
    let begin = Instant::now();
    let clients = start_clients(machines, seed, begin);
    let outcome = strike(machines, kind, seed, &clients);
    // Where nothing is in order any more, waiting for a master would be in vain.
    let patience = if outcome.is_ok() { PATIENCE } else { Duration::from_secs(5) };
    let seen: Vec<Seen> = clients.into_iter().map(|clients| clients.finish(patience)).collect();
    let (struck, at) = match outcome {
        Ok(struck) => struck,
        Err(why) => return Err(Failure { why, seen }),
    };
    let events = machines.pollux(&["events", "--json", "--limit", "500"]);
    let events: Vec<Value> = serde_json::from_slice(&events.stdout).unwrap_or_default();
    let from = Micros::try_from((at.clock - begin).as_micros()).expect("a short time");
    let mut costs = Vec::new();
    for ((name, _), of_instance) in INSTANCES.iter().zip(&seen) {
        let claim = if *name == "async" { Claim::LittleLost } else { Claim::OneCopy };
        match judge(of_instance, claim) {
            Ok(losses) => costs.push(Cost {
                is_struck: struck.contains(*name),
                noticed: first_event(&events, name, at.unix_ms),
                gap: Duration::from_micros(masters::longest_gap(&of_instance.operations, from)),
                losses,
            }),
            Err(why) => return Err(Failure { why: format!("{name}: {why}"), seen }),
        }
    }
    Ok(costs)
}

/// When the fault began.
struct Moment {
    clock: Instant,
    unix_ms: u64,
}

fn start_clients(machines: &Machines, seed: u64, begin: Instant) -> Vec<Clients> {
    let start = |&(name, port): &(&str, u16)| {
        let plan = Plan {
            prefix: format!("seed-{seed}"),
            instance: name.to_owned(),
            addresses: machines.endpoints(port),
            sentinels: machines.sentinels(),
            door: machines.network.door(CLIENTS),
            seed,
            begin,
        };
        Clients::start(&plan, CLIENTS_COUNT)
    };
    INSTANCES.iter().map(start).collect()
}

/// The fault, from everything in order to everything in order.
fn strike(
    machines: &mut Machines,
    kind: &Kind,
    seed: u64,
    clients: &[Clients],
) -> Result<(Struck, Moment), String> {
    let masters = machines.wait_ready(PATIENCE)?;
    wait_for_writes(machines, clients)?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later than 1970");
    let unix_ms = u64::try_from(since.as_millis()).expect("it is not that late");
    let at = Moment { clock: Instant::now(), unix_ms };
    let mut scene = Scene { machines, masters, random: Random::new(seed), longest: Duration::MAX };
    let struck = (kind.strike)(&mut scene);
    wait_for_writes(machines, clients)?;
    machines.wait_ready(PATIENCE)?;
    wait_for_writes(machines, clients)?;
    Ok((struck, at))
}

fn wait_for_writes(machines: &mut Machines, clients: &[Clients]) -> Result<(), String> {
    let wanted: Vec<u64> = clients.iter().map(|one| one.good_writes() + GOOD_WRITES).collect();
    machines.wait("good writes of all instances", PATIENCE, |_| {
        let mut pairs = clients.iter().zip(&wanted);
        pairs.all(|(one, wanted)| one.good_writes() >= *wanted).then_some(())
    })
}

/// The first one that may tell of the fault: backups are made and missed at any time.
fn first_event(events: &[Value], instance: &str, from_ms: u64) -> Option<Duration> {
    let is_of_backup =
        |event: &Value| event["kind"].as_str().is_some_and(|kind| kind.starts_with("backup-"));
    let ours = events.iter().filter(|event| event["instance"] == instance && !is_of_backup(event));
    let since = ours.filter_map(|event| event["at_ms"].as_u64()?.checked_sub(from_ms));
    since.min().map(Duration::from_millis)
}

/// Leaves what a failed round says in a directory that stays.
pub(crate) fn keep(machines: &Machines, failure: &Failure) -> Result<PathBuf> {
    let dir = keep_hosts(machines, &failure.why)?;
    for ((name, _), seen) in INSTANCES.iter().zip(&failure.seen) {
        let path = dir.join(format!("{name}.history"));
        let mut file =
            BufWriter::new(File::create(&path).with_context(|| path.display().to_string())?);
        for operation in &seen.operations {
            writeln!(file, "{operation}")?;
        }
        writeln!(file, "lists {:?}\nrefusals {:#?}", seen.lists, seen.refusals)?;
        file.flush()?;
    }
    Ok(dir)
}

/// Copies the disks of all hosts, the status and the events to a new directory that stays.
pub(crate) fn keep_hosts(machines: &Machines, why: &str) -> Result<PathBuf> {
    let dir = tempfile::Builder::new().prefix("pollux-faults-").tempdir()?.keep();
    machines.save(&dir);
    for (args, file) in
        [(&["status"][..], "status.txt"), (&["events", "--limit", "500"], "events.txt")]
    {
        std::fs::write(dir.join(file), machines.pollux(args).stdout)?;
    }
    std::fs::write(dir.join("why.txt"), why)?;
    Ok(dir)
}
