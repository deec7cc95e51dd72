//! One fault at a time hits three hosts with an instance of each durability class.
//!
//! ```text
//!   a round:  all ready --> good writes --> the fault and its end --> all ready without help --> good writes --> verdict
//! ```
//!
//! The ledger has one writer for each key, so it cannot judge linearizability. The clients of this script share their keys, and
//! [`testkit::history`] judges what they saw: `sync` and `strict` are linearizable, `async` loses only the last seconds of a master,
//! and two masters never answer at once.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use testkit::at_rest;
use testkit::history::clients::{Clients, Plan, Seen};
use testkit::history::judge::{Claim, judge};
use testkit::history::masters::longest_gap;
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::random::Random;

use super::{Figures, Setup};
use crate::storm::faults::{CLASSES, Fault, Scene, Struck, of_scripts};
use crate::storm::{choose, keep_hosts};

const CLIENTS_PER_INSTANCE: usize = 4;
/// The number of successful writes that each instance needs before the fault, and again after it.
const GOOD_WRITES: u64 = 60;
/// After a fault, the cluster must be ready again within this time.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// Injects each fault once. With more rounds or minutes, random faults follow.
pub(super) fn play(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let size = setup.size;
    let faults = choose(of_scripts().collect(), |fault| fault.name, size.only.as_deref())?;
    ensure!(!faults.is_empty(), "the script needs a fault");
    let each_once = if size.minutes.is_some() { u64::MAX } else { faults.len() as u64 };
    let (mut machines, begun) = (found(setup.bin)?, Instant::now());
    for number in 0..size.rounds.unwrap_or(each_once) {
        if size.minutes.is_some() && begun.elapsed() >= size.time(0) {
            break;
        }
        let seed = setup.seed.wrapping_add(number);
        let fault =
            faults.get(usize::try_from(number)?).unwrap_or_else(|| Random::new(seed).pick(&faults));
        round(&mut machines, figures, fault, seed).with_context(|| {
            format!("to repeat the round: --script faults --only {} --seed {seed}", fault.name)
        })?;
    }
    check_at_rest(&machines)
}

/// Starts three hosts with an instance of each durability class.
pub(super) fn found(bin: &str) -> Result<Machines> {
    let mut machines = Machines::found(bin).map_err(Error::msg)?;
    for (class, port) in CLASSES {
        // The fault `clock` needs DEBUG.
        let line = format!(
            "instance create {class} --port {port} --replicas 2 --durability {class} --set protected-mode=no --set enable-debug-command=yes"
        );
        machines.run(&Vec::from_iter(line.split(' '))).map_err(Error::msg)?;
    }
    machines.wait_ready(PATIENCE).map_err(Error::msg)?;
    Ok(machines)
}

pub(super) fn check_at_rest(machines: &Machines) -> Result<()> {
    let terminals = Vec::from_iter((0..NAMES.len()).map(|host| machines.terminal(host)));
    let check = |(class, _): &(&str, u16)| at_rest::check(&&terminals[..], class);
    machines.network.on(CLIENTS, || CLASSES.iter().try_for_each(check))?;
    println!("clean at rest");
    Ok(())
}

/// Runs one round. The seed is part of the keys' names, so each round needs another seed.
pub(super) fn round(
    machines: &mut Machines,
    figures: &mut Figures,
    fault: &Fault,
    seed: u64,
) -> Result<()> {
    let begin = Instant::now();
    let clients = CLASSES.map(|(class, port)| {
        let plan = Plan {
            prefix: format!("seed-{seed}"),
            instance: class.to_owned(),
            addresses: machines.endpoints(port),
            sentinels: machines.sentinels(),
            door: machines.network.door(CLIENTS),
            seed,
            begin,
        };
        Clients::start(&plan, CLIENTS_PER_INSTANCE)
    });
    let outcome = strike(machines, fault, seed, &clients);
    // A cluster that has not recovered would make the last reads wait in vain.
    let patience = if outcome.is_ok() { PATIENCE } else { Duration::from_secs(5) };
    let histories = clients.map(|clients| clients.finish(patience));
    let verdict = outcome.and_then(|(struck, at)| {
        for ((class, _), seen) in CLASSES.iter().zip(&histories) {
            let claim = if *class == "async" { Claim::LittleLost } else { Claim::OneCopy };
            let losses = judge(seen, claim).map_err(|why| format!("{class}: {why}"))?;
            if struck.contains(*class) {
                let pause = longest_gap(&seen.operations, (at - begin).as_micros() as u64);
                figures.add_time(
                    &format!("{}, {class}: longest pause", fault.name),
                    Duration::from_micros(pause),
                );
            }
            if claim == Claim::LittleLost {
                figures.add(
                    &format!("{}, {class}: lost writes", fault.name),
                    losses.verdict.lost as f64,
                );
            }
        }
        Ok(())
    });
    verdict.or_else(|why| fail(machines, &why, &histories))
}

/// Injects the fault. Returns the instances whose masters were hit, and when the fault began.
fn strike(
    machines: &mut Machines,
    fault: &Fault,
    seed: u64,
    clients: &[Clients],
) -> Result<(Struck, Instant), String> {
    let masters = machines.wait_ready(PATIENCE)?;
    wait_for_writes(machines, clients)?;
    let (at, random) = (Instant::now(), Random::new(seed));
    let struck = (fault.strike)(&mut Scene { machines, masters, random, longest: Duration::MAX });
    wait_for_writes(machines, clients)?;
    machines.wait_ready(PATIENCE)?;
    wait_for_writes(machines, clients)?;
    Ok((struck, at))
}

fn wait_for_writes(machines: &mut Machines, clients: &[Clients]) -> Result<(), String> {
    let wanted = Vec::from_iter(clients.iter().map(|one| one.good_writes() + GOOD_WRITES));
    machines.wait("good writes of all instances", PATIENCE, |_| {
        clients.iter().zip(&wanted).all(|(one, wanted)| one.good_writes() >= *wanted).then_some(())
    })
}

/// Keeps the disks and the histories, and returns an error that names their directory.
fn fail(machines: &Machines, why: &str, histories: &[Seen]) -> Result<()> {
    let dir = keep_hosts(machines, why)?;
    for ((class, _), Seen { operations, lists, refusals }) in CLASSES.iter().zip(histories) {
        let lines: String = operations.iter().map(|operation| format!("{operation}\n")).collect();
        let text = format!("{lines}lists {lists:?}\nrefusals {refusals:#?}\n");
        fs::write(dir.join(format!("{class}.history")), text)?;
    }
    Err(anyhow!("{why}\nlogs, data and histories: {}", dir.display()))
}
