//! A process that takes part in a move of slots is killed, or stands still, at a stage of the move. The rest goes on by itself.
//!
//! ```text
//!   pollux instance scale --> status, every 2 ms --> a move is at the stage: signal --> everything is in its place
//!                                                                                        '--> look at every node
//! ```

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use base::{Slot, SlotSet};
use rustix::process::Signal;
use serde_json::Value;

use crate::client::{Client, Response};
use crate::cluster::{address, is_ready, list};
use crate::site::{Site, signal};
use crate::wait::{DEADLINE, within};

/// Some stages last for no longer than 20 ms.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// Between two looks for the end of a scaling.
const END_EVERY: Duration = Duration::from_millis(20);
/// Between two looks at all keys.
const COUNT_EVERY: Duration = Duration::from_millis(100);
/// For how long a process stands still.
const STANDSTILL: Duration = Duration::from_secs(3);
/// A fence that was in vain is tried again after 30 s at most, and a master that changes has its copy made again.
const SCALING_MAX: Duration = Duration::from_secs(300);
/// Commands that a node is sent at a time.
const BATCH: usize = 1_000;

/// How far a move is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    Copying,
    Following,
    Fenced,
    /// The slots belong to the other shard, and the one that gave them removes its copy.
    Dropping,
}

impl Stage {
    pub const ALL: [Stage; 4] = [Stage::Copying, Stage::Following, Stage::Fenced, Stage::Dropping];

    /// In the words of the status; it has none for the last one.
    fn name(self) -> &'static str {
        match self {
            Stage::Copying => "copying",
            Stage::Following => "following",
            Stage::Fenced => "fenced",
            Stage::Dropping => "dropping",
        }
    }

    /// The shards that give and take in a move that is at this stage. `before`, `now`: how far the scaling was at the last look, and is.
    fn find(self, before: &Value, now: &Value) -> Option<[Value; 2]> {
        let moves = list(&now["moves"]);
        let found = match self {
            Stage::Copying | Stage::Following | Stage::Fenced => {
                moves.iter().find(|one| one["stage"] == self.name())
            }
            Stage::Dropping => {
                // One that was given up is gone as well, but then as many slots are left.
                let is_committed = now["slots_left"].as_u64() < before["slots_left"].as_u64();
                let is_over = |one: &&Value| moves.iter().all(|other| other["id"] != one["id"]);
                list(&before["moves"]).iter().find(is_over).filter(|_| is_committed)
            }
        }?;
        Some([found["from"].clone(), found["to"].clone()])
    }
}

/// Who takes part in a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    GivingMaster,
    TakingMaster,
    GivingReplica,
    TakingReplica,
    Proxy,
    Agent,
    /// The one that leads.
    ConfigServer,
}

impl Part {
    pub const ALL: [Part; 7] = [
        Part::GivingMaster,
        Part::TakingMaster,
        Part::GivingReplica,
        Part::TakingReplica,
        Part::Proxy,
        Part::Agent,
        Part::ConfigServer,
    ];

    fn name(self) -> &'static str {
        match self {
            Part::GivingMaster => "giving master",
            Part::TakingMaster => "taking master",
            Part::GivingReplica => "giving replica",
            Part::TakingReplica => "taking replica",
            Part::Proxy => "proxy",
            Part::Agent => "agent",
            Part::ConfigServer => "config server",
        }
    }

    /// Its process, for a move between these shards; `None`: it does not run.
    fn pid(self, site: &Site, instance: &Value, [from, to]: &[Value; 2]) -> Option<u32> {
        let node = |shard: &Value, is_master: bool| {
            let shard = list(&instance["shards"]).iter().find(|known| known["id"] == *shard)?;
            let is_it = |node: &&Value| (node["id"] == shard["master"]) == is_master;
            pid(list(&shard["nodes"]).iter().find(is_it)?)
        };
        match self {
            Part::GivingMaster => node(from, true),
            Part::TakingMaster => node(to, true),
            Part::GivingReplica => node(from, false),
            Part::TakingReplica => node(to, false),
            Part::Proxy => pid(list(&instance["proxies"]).first()?),
            Part::Agent => site.pid_of("agent"),
            Part::ConfigServer => site.leading_config_server(),
        }
    }
}

/// Pid of a node or proxy in a status.
fn pid(process: &Value) -> Option<u32> {
    u32::try_from(process["pid"].as_u64()?).ok()
}

/// What happens to a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blow {
    /// SIGKILL.
    Killed,
    /// SIGSTOP, and SIGCONT after 3 s.
    Stopped,
}

impl Blow {
    fn strike(self, site: &Site, pid: u32) {
        match self {
            Blow::Killed => site.signal(pid, Signal::KILL),
            Blow::Stopped => {
                site.signal(pid, Signal::STOP);
                thread::sleep(STANDSTILL);
                // Another process may have taken its place.
                if site.pids().contains(&pid) {
                    signal(pid, Signal::CONT);
                }
            }
        }
    }
}

/// What fails, and when.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Case {
    pub stage: Stage,
    pub part: Part,
    pub blow: Blow,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let blow = match self.blow {
            Blow::Killed => "killed",
            Blow::Stopped => "stopped",
        };
        write!(f, "{}: {} {blow}", self.stage.name(), self.part.name())
    }
}

/// What became of a case.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// A move was seen at the stage, and the process was struck.
    pub was_struck: bool,
    /// From the order until everything was in its place.
    pub time: Duration,
}

/// Scales the instance `name`, injects the fault of `case`, and waits until the scaling completes without intervention.
pub fn scale(site: &Site, name: &str, shards: usize, case: Case) -> Outcome {
    let begun = Instant::now();
    let command = site.begin(&["instance", "scale", name, "--shards", &shards.to_string()]);
    let victim = wait_stage(site, name, shards, case);
    if let Some(pid) = victim {
        case.blow.strike(site, pid);
    }
    wait_scaled(site, name, shards, victim.filter(|_| case.blow == Blow::Killed));
    let time = begun.elapsed();
    let output = command.wait_with_output().expect("our child");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{case}: {errors}\n{}", site.everything_printed());
    Outcome { was_struck: victim.is_some(), time }
}

fn status(site: &Site, name: &str) -> Option<Value> {
    site.get(&format!("/v1/instances/{name}"))
}

fn has_shards(instance: &Value, shards: usize) -> bool {
    instance["scaling"].is_null() && list(&instance["shards"]).len() == shards
}

/// The process to strike, as soon as a move is at the stage; `None`: the instance has its shards, and no look found one there.
fn wait_stage(site: &Site, name: &str, shards: usize, case: Case) -> Option<u32> {
    let mut before = Value::Null;
    let found = within(SCALING_MAX, LOOK_EVERY, "a move at its stage", || {
        let instance = status(site, name)?;
        let now = &instance["scaling"];
        let found = case.stage.find(&before, now);
        let pid = found.and_then(|shards| case.part.pid(site, &instance, &shards));
        before = now.clone();
        (pid.is_some() || has_shards(&instance, shards)).then_some(pid)
    });
    found.unwrap_or_else(|error| {
        panic!("{case}: {error}\n{before:#}\n{}", site.everything_printed())
    })
}

/// Waits until the instance has its shards with all nodes and proxies, and the process that was killed is in no status any more.
fn wait_scaled(site: &Site, name: &str, shards: usize, killed: Option<u32>) {
    let mut last = Value::Null;
    let is_scaled = within(SCALING_MAX, END_EVERY, "everything in its place", || {
        last = status(site, name)?;
        let nodes = list(&last["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
        let mut processes = nodes.chain(list(&last["proxies"]));
        let is_gone = killed.is_none() || processes.all(|process| pid(process) != killed);
        (is_gone && has_shards(&last, shards) && is_ready(&last)).then_some(())
    });
    is_scaled.unwrap_or_else(|error| panic!("{error}\n{last:#}\n{}", site.everything_printed()));
}

/// How slots and keys are spread over the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Spread {
    /// Slots that no master serves.
    pub unserved: usize,
    /// Slots that more than one serves.
    pub contested: usize,
    /// Keys at nodes whose shard does not have their slots.
    pub left_over: u64,
    /// Memory that the masters use (bytes).
    pub used_bytes: u64,
}

/// Waits until each slot is served by one master, and no node has keys of other slots than those of its shard.
pub fn wait_spread(site: &Site, name: &str) -> Spread {
    let mut last = Spread::default();
    let found = within(DEADLINE, COUNT_EVERY, "each slot and its keys at one shard", || {
        last = look(site, name)?;
        let is_clean = last.unserved + last.contested == 0 && last.left_over == 0;
        is_clean.then_some(last)
    });
    found.unwrap_or_else(|error| panic!("{error}: {last:?}\n{}", site.everything_printed()))
}

/// Asks every node; `None`: there is no status now.
fn look(site: &Site, name: &str) -> Option<Spread> {
    let instance = status(site, name)?;
    let reads: Vec<String> = key_of_each_slot().iter().map(|key| format!("GET {key}")).collect();
    let mut masters = vec![0_usize; Slot::COUNT];
    let mut spread = Spread::default();
    for shard in list(&instance["shards"]) {
        let slots: SlotSet = shard["slots"].as_str()?.parse().expect("ranges of slots");
        let foreign = slots_where(|slot| !slots.contains(slot));
        let counts: Vec<String> =
            foreign.map(|slot| format!("CLUSTER COUNTKEYSINSLOT {}", slot.get())).collect();
        for node in list(&shard["nodes"]) {
            let mut client = Client::connect(address(node)).ok()?;
            spread.left_over += ask(&mut client, &counts).iter().map(number).sum::<u64>();
            if node["id"] != shard["master"] {
                continue;
            }
            for (masters, reply) in masters.iter_mut().zip(ask(&mut client, &reads)) {
                *masters += usize::from(!matches!(reply, Response::Error(_)));
            }
            spread.used_bytes += used_bytes(&client.say("INFO memory"));
        }
    }
    spread.unserved = masters.iter().filter(|count| **count == 0).count();
    spread.contested = masters.iter().filter(|count| **count > 1).count();
    Some(spread)
}

fn slots_where(is_wanted: impl Fn(Slot) -> bool) -> impl Iterator<Item = Slot> {
    let numbers = (0..Slot::COUNT).filter_map(|number| u16::try_from(number).ok());
    numbers.filter_map(Slot::new).filter(move |slot| is_wanted(*slot))
}

/// A key in each slot, in their order. Nobody writes them.
fn key_of_each_slot() -> Vec<String> {
    let mut keys = vec![String::new(); Slot::COUNT];
    let mut missing = keys.len();
    for key in (0_u32..).map(|number| format!("slot:{number}")) {
        let place = &mut keys[Slot::of(key.as_bytes()).index()];
        if place.is_empty() {
            *place = key;
            missing -= 1;
        }
        if missing == 0 {
            break;
        }
    }
    keys
}

fn ask(client: &mut Client, commands: &[String]) -> Vec<Response> {
    let mut replies = Vec::with_capacity(commands.len());
    for batch in commands.chunks(BATCH) {
        client.ask_all(batch);
        replies.extend(batch.iter().map(|_| client.hear()));
    }
    replies
}

fn number(reply: &Response) -> u64 {
    match reply {
        Response::Integer(number) => number.unsigned_abs(),
        other => panic!("no number: {other:?}"),
    }
}

/// What INFO says of the data. The newest part of the log is in memory, too, and grows up to a bound.
fn used_bytes(info: &Response) -> u64 {
    let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
    let line = text.lines().find_map(|line| line.strip_prefix("used_memory_dataset:"));
    line.and_then(|bytes| bytes.trim().parse().ok()).unwrap_or_else(|| panic!("no memory: {text}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_move_is_found_at_its_stage() {
        let one = |id: u64, stage: &str| json!({"id": id, "from": "a", "to": "b", "stage": stage});
        let scaling = |left: u64, moves: &[Value]| json!({"slots_left": left, "moves": moves});
        let check = |stage: Stage, before: &Value, now: &Value, is_found: bool| {
            let expect = is_found.then(|| [json!("a"), json!("b")]);
            assert_eq!(stage.find(before, now), expect, "{stage:?} {now}");
        };
        let copying = scaling(9, &[one(1, "copying")]);
        let fenced = scaling(9, &[one(1, "fenced")]);
        check(Stage::Copying, &Value::Null, &copying, true);
        check(Stage::Fenced, &Value::Null, &copying, false);
        check(Stage::Fenced, &copying, &fenced, true);
        check(Stage::Copying, &copying, &Value::Null, false);
        // Committed, also if the next one has begun; still there; given up.
        check(Stage::Dropping, &fenced, &scaling(4, &[one(2, "copying")]), true);
        check(Stage::Dropping, &copying, &fenced, false);
        check(Stage::Dropping, &fenced, &scaling(9, &[]), false);
        check(Stage::Dropping, &Value::Null, &copying, false);
    }

    #[test]
    fn there_is_a_key_for_each_slot() {
        let keys = key_of_each_slot();
        let slots = keys.iter().map(|key| Slot::of(key.as_bytes()).index());
        assert!(slots.eq(0..Slot::COUNT));
    }
}
