//! The operator of a storm: runs commands of `pollux`, reads instances, and insists on what failed.
//!
//! A step may fail while things are broken. The faults then pause, and the step must succeed: there is always a way out.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::{Context as _, Result, bail, ensure};
use base::SlotSet;
use serde_json::Value;
use testkit::at_rest;
use testkit::client::Client;
use testkit::cluster::list;
use testkit::machines::{Machines, NAMES, Terminal};
use testkit::random::Random;
use testkit::wait::within;

use super::ledger::{Contents, Window};
use super::{INSTANCE, Storm, instance, locked, values};

/// A command that takes longer is killed; its operation goes on.
const COMMAND_TIME: Duration = Duration::from_secs(90);
/// Without faults a step that has failed must succeed within this time.
const PATIENCE: Duration = Duration::from_secs(180);
const REPEAT_AFTER: Duration = Duration::from_secs(2);
const USUAL_WAIT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(500);
const REPLY_TIME: Duration = Duration::from_secs(15);
/// Wrong keys, and lines of a failed command, that are printed.
const SHOWN_MAX: usize = 10;
const JSON_CHARS_MAX: usize = 1_000;

/// What a storm has done.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) operations: u64,
    /// Steps that failed at first.
    pub(super) repeated: u64,
    /// Pairs of shards between which slots have moved. Moves that were begun again count once.
    pub(super) moves: u64,
    pub(super) restores: u64,
    /// The number of running operations that were cancelled, or that met a change of the config servers.
    pub(super) interrupted: u64,
    pub(super) comparisons: u64,
    pub(super) replaced_servers: u64,
    pub(super) lost_zones: u64,
    /// Regions that have left, were removed, or have joined again.
    pub(super) membership_changes: u64,
    /// Lost zones that had the majority of the config servers.
    pub(super) takeovers: u64,
    /// Acknowledged writes that were lost with a zone, within the time that `zone failover` had announced.
    pub(super) announced_losses: usize,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { operations, repeated, moves, restores, interrupted, comparisons, .. } = self;
        let Counts { replaced_servers, lost_zones, takeovers, announced_losses, .. } = self;
        write!(
            f,
            "{operations} operations ({repeated} steps repeated), {moves} moves, {restores} restores, \
             {interrupted} interrupted operations, {replaced_servers} replaced config servers, {lost_zones} lost zones \
             ({takeovers} takeovers, {announced_losses} writes lost as announced), {comparisons} comparisons of all keys"
        )
    }
}

pub(super) struct Operator<'s> {
    pub(super) storm: &'s Storm,
    pub(super) random: Random,
    pub(super) counts: Counts,
    /// The flags that name the store of the backups.
    pub(super) store: String,
    /// When each backup was made that the operator has asked for.
    pub(super) backups: BTreeMap<String, Window>,
    pub(super) terminals: &'s [Terminal],
    /// The hosts on which commands run and data is read: all except those of a lost zone.
    pub(super) reachable: Vec<usize>,
    /// `None` in a storm of regions.
    pub(super) machines: Option<&'s Mutex<Machines>>,
    /// Whether a failed step is retried. A script does not retry, and fails at the first failure.
    pub(super) repeats: bool,
    /// The slots of each shard at the last look.
    slots: BTreeMap<String, SlotSet>,
}

impl<'s> Operator<'s> {
    pub(super) fn new(
        storm: &'s Storm,
        terminals: &'s [Terminal],
        store: String,
        seed: u64,
    ) -> Operator<'s> {
        let (counts, backups, slots) = Default::default();
        let (random, reachable, machines) =
            (Random::new(seed), (0..terminals.len()).collect(), None);
        Operator {
            storm,
            random,
            counts,
            store,
            backups,
            terminals,
            reachable,
            machines,
            repeats: true,
            slots,
        }
    }

    /// Waits for the end of the present fault. No fault begins and no program is restarted while the guard lives.
    pub(super) fn hold_machines(&self) -> MutexGuard<'s, Machines> {
        locked(self.machines.expect("an operation of the storm on three hosts"))
    }

    /// Runs a command once, on any host, and returns its output.
    pub(super) fn run(&mut self, line: &str) -> Result<String> {
        Operator::run_on(&self.terminals[*self.random.pick(&self.reachable)], line)
    }

    pub(super) fn run_on(terminal: &Terminal, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let output = terminal.pollux(&words, COMMAND_TIME);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        let said = if errors.is_empty() { printed.as_str() } else { errors.trim() };
        // Lines of progress come first.
        let said = said.rmatch_indices('\n').nth(SHOWN_MAX).map_or(said, |(at, _)| &said[at..]);
        // The JSON of a failed comparison names the keys.
        let json = if words.contains(&"--json") { printed.as_str() } else { "" };
        ensure!(
            output.status.success(),
            "`pollux {line}` ended with {}: {said} {json:.JSON_CHARS_MAX$}",
            output.status
        );
        Ok(printed)
    }

    pub(super) fn json(&mut self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} --json"))?)?)
    }

    /// Repeats a step until it succeeds. No new fault begins after its first failure.
    pub(super) fn insist<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let mut outcome = step(self);
        let (Err(first), true) = (&outcome, self.repeats) else { return outcome };
        self.storm.log(format_args!("to be repeated: {first:#}"));
        self.counts.repeated += 1;
        let was_calm = self.storm.is_calm.swap(true, Ordering::Relaxed);
        let begun = Instant::now();
        while outcome.is_err() && begun.elapsed() < PATIENCE && !self.storm.has_failed() {
            thread::sleep(REPEAT_AFTER);
            outcome = step(self);
        }
        self.storm.is_calm.store(was_calm, Ordering::Relaxed);
        outcome.with_context(|| format!("no success after {PATIENCE:?} without new faults"))
    }

    /// Like [`Operator::insist`], for a step that is expected to fail for some time. Faults go on during that time.
    pub(super) fn wait<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let found = within(USUAL_WAIT, LOOK_EVERY, "a step", || step(self).ok());
        found.or_else(|_| self.insist(step))
    }

    /// Runs a command that can be repeated until it succeeds.
    pub(super) fn command(&mut self, line: &str) -> Result<()> {
        self.storm.log(format_args!("pollux {line}"));
        self.insist(|operator| operator.run(line)).map(drop)
    }

    /// The status of the instance. Counts the moves since the last look, and gives the writers the addresses of the nodes.
    pub(super) fn look(&mut self) -> Result<Value> {
        let status = self.insist(|operator| {
            let status = operator.json("status")?;
            ensure!(instance(&status).is_object(), "the status has no instance {INSTANCE}");
            Ok(instance(&status).clone())
        })?;
        let shards = list(&status["shards"]);
        let slots = shards.iter().filter_map(|shard| {
            Some((shard["id"].as_str()?.to_owned(), shard["slots"].as_str()?.parse().ok()?))
        });
        let slots: BTreeMap<String, SlotSet> = slots.collect();
        // A restore in place replaces all shards, and moves nothing.
        if slots.keys().any(|shard| self.slots.contains_key(shard)) {
            for (giver, had) in &self.slots {
                let others = slots.iter().filter(|(taker, _)| *taker != giver);
                let takers = others.filter(|(_, has)| has.iter().any(|slot| had.contains(slot)));
                self.counts.moves += takers.count() as u64;
            }
        }
        self.slots = slots;
        let nodes = shards.iter().flat_map(|shard| list(&shard["nodes"]));
        let nodes = nodes.filter(|_| status["edition"] == "cluster");
        *locked(&self.storm.nodes) =
            nodes.filter_map(|node| node["readable"].as_str().map(str::to_owned)).collect();
        Ok(status)
    }

    /// Reads all data of the instance at a port, and says when that was.
    pub(super) fn read(&mut self, port: u16) -> Result<(Contents, Window)> {
        // SCAN may miss a key that gets another slot.
        self.wait(|operator| {
            let status = operator.json("status")?;
            let is_regrouping = |it: &Value| it["deleting"] != true && it["regrouping"].is_object();
            ensure!(
                !list(&status["instances"]).iter().any(is_regrouping),
                "keys are being regrouped"
            );
            Ok(())
        })?;
        self.insist(|operator| operator.read_once(port))
    }

    pub(super) fn read_once(&self, port: u16) -> Result<(Contents, Window)> {
        let (storm, mut errors) = (self.storm, Vec::new());
        for address in self.reachable.iter().map(|host| storm.hosts().swap_remove(*host)) {
            let from = storm.now();
            let client = Client::connect_within(&format!("{address}:{port}"), REPLY_TIME);
            match client.and_then(|mut client| values::contents(&mut client)) {
                Ok(contents) => return Ok((contents, Window { from, until: storm.now() })),
                Err(error) => errors.push(format!("{address}: {error}")),
            }
        }
        bail!("the data at port {port} cannot be read: {}", errors.join("; "))
    }

    /// Deletes all instances except that of the storm.
    pub(super) fn delete_others(&mut self) -> Result<()> {
        let status = self.json("status")?;
        let is_other = |other: &&Value| other["name"] != INSTANCE && other["deleting"] != true;
        for other in list(&status["instances"]).iter().filter(is_other) {
            let name = other["name"].as_str().context("an instance has a name")?;
            self.run(&format!("instance delete {name} --now --yes"))?;
        }
        Ok(())
    }

    /// Destroys all nodes of a shard, given by its status.
    pub(super) fn destroy(&self, shard: &Value) -> Result<()> {
        self.storm.log(format_args!("all nodes of {} lose their files", shard["id"]));
        for node in list(&shard["nodes"]) {
            let host = NAMES.iter().position(|name| node["host"] == *name).context("no host")?;
            self.terminals[host].destroy_node(node["id"].as_str().context("no node")?);
        }
        Ok(())
    }

    /// Compares the running instance with the ledger.
    pub(super) fn compare(&mut self) -> Result<()> {
        let (mut contents, window) = self.read(self.storm.port)?;
        contents.retain(|key, _| self.storm.owns(key));
        let wrong = locked(&self.storm.ledger).judge(&contents, window);
        self.accept("the running instance", &wrong)
    }

    /// After the storm: nothing is left over, and each kind of operation can run again.
    pub(super) fn check_at_rest(&mut self) -> Result<()> {
        self.insist(Operator::delete_others)?;
        at_rest::check_with_operations(&self.terminals, INSTANCE)?;
        self.storm.log(format_args!("clean at rest"));
        Ok(())
    }

    /// Counts a comparison, which fails if it has found wrong keys.
    pub(super) fn accept(&mut self, subject: &str, wrong: &[String]) -> Result<()> {
        self.counts.comparisons += 1;
        let shown = wrong[..wrong.len().min(SHOWN_MAX)].join("\n  ");
        ensure!(wrong.is_empty(), "{} keys of {subject} are wrong:\n  {shown}", wrong.len());
        Ok(())
    }
}
