//! Three processes of a shard whose links are cut at random while clients write: what a simulation cannot show.
//!
//! ```text
//!   writers --Script--> master <--+-- FaultRelay (cut at a byte, frozen) <-- replica     killed, stopped
//!                                 `-- FaultRelay                         <-- replica
//!   round:  write and disturb; now and then another master, after SIGKILL or without; rest; POLLUX SCRUB
//! ```
//!
//! At rest every replica has all ops of its master, and the digests of all slots at one op are equal.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::client::Client;
use crate::differential::Script;
use crate::fault_relay::{Fate, FaultRelay};
use crate::ports::free_address;
use crate::random::Random;
use crate::shard::{Agent, Node};
use crate::wait::eventually;

const NODES: usize = 3;
const WRITERS: u64 = 3;
const COMMANDS: usize = 1000;
/// In a round, at most.
const DISTURBANCES: usize = 12;
const PAUSE_MS_MAX: u64 = 60;
/// Bytes of the master up to a cut, at most.
const CUT_BYTES_MAX: u64 = 100_000;

/// What is to be done.
#[derive(Clone, Debug)]
pub struct Plan {
    pub binary: PathBuf,
    pub seed: u64,
    /// Rounds go on for so long; there is one at least.
    pub lasts: Duration,
}

/// What was done, all of it with equal data at rest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    pub rounds: u64,
    /// Commands that were answered.
    pub commands: u64,
    pub ops: u64,
    /// Connections that ended at a byte, or froze there.
    pub cuts: u64,
    pub kills: u64,
    pub stops: u64,
    /// New masters.
    pub masters: u64,
    pub discarded_ops: u64,
    /// By reason, as the replicas say.
    pub full_syncs: BTreeMap<String, u64>,
}

struct Shard {
    random: Random,
    nodes: Vec<Node>,
    master: usize,
    endpoint: SocketAddr,
    epoch: u64,
    /// In front of the master, one for each node; that of the master itself is not used.
    relays: Vec<FaultRelay>,
    /// Full syncs that the process of each node has told of.
    told: Vec<BTreeMap<String, u64>>,
    report: Report,
}

/// Runs the plan; panics with what the nodes said when it does not end as it must.
pub fn run(plan: &Plan) -> Report {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let numbers = 1..=u32::try_from(NODES).expect("few");
    let nodes: Vec<Node> =
        numbers.map(|number| Node::start(&plan.binary, dir.path(), number, "")).collect();
    let mut shard = Shard {
        random: Random::new(plan.seed),
        nodes,
        master: 0,
        endpoint: free_address(),
        epoch: 0,
        relays: Vec::new(),
        told: vec![BTreeMap::new(); NODES],
        report: Report::default(),
    };
    shard.promote(0);
    let begun = Instant::now();
    while shard.report.rounds == 0 || begun.elapsed() < plan.lasts {
        shard.round();
    }
    shard.count_cuts();
    shard.report
}

impl Shard {
    fn round(&mut self) {
        let is_over = AtomicBool::new(false);
        let commands = AtomicU64::new(0);
        let (endpoint, seed) = (self.endpoint, self.random.next_u64());
        std::thread::scope(|scope| {
            for writer in 0..WRITERS {
                let (is_over, commands) = (&is_over, &commands);
                scope.spawn(move || write(endpoint, seed ^ writer, is_over, commands));
            }
            let count = self.random.between(3, DISTURBANCES);
            (0..count).for_each(|_| self.disturb());
            match self.random.between(0, 2) {
                0 => {
                    self.kill(self.master);
                    self.succeed();
                }
                1 => self.succeed(),
                _ => {}
            }
            is_over.store(true, Ordering::Release);
        });
        self.report.commands += commands.into_inner();
        self.rest();
        self.compare();
        self.report.rounds += 1;
    }

    fn disturb(&mut self) {
        let at = (self.master + self.random.between(1, NODES - 1)) % NODES;
        let bytes = self.random.next_u64() % CUT_BYTES_MAX;
        let pause = Duration::from_millis(self.random.next_u64() % PAUSE_MS_MAX);
        match self.random.between(0, 9) {
            0..5 => self.relays[at].cut_now_and_next(Fate::Cut(bytes)),
            5..7 => {
                self.relays[at].cut_now_and_next(Fate::Freeze(bytes));
                std::thread::sleep(pause * 3);
                self.relays[at].cut_now();
            }
            7..9 => {
                self.nodes[at].signal(Signal::STOP);
                std::thread::sleep(pause * 3);
                self.nodes[at].signal(Signal::CONT);
                self.report.stops += 1;
            }
            _ => {
                self.kill(at);
                self.nodes[at].revive();
                self.follow(at);
            }
        }
        std::thread::sleep(pause);
    }

    fn kill(&mut self, at: usize) {
        self.nodes[at].kill();
        // What it would have told of later is lost with it.
        self.told[at].clear();
        self.report.kills += 1;
    }

    /// The replica that has most becomes the master, as a failover has it.
    fn succeed(&mut self) {
        let others = (0..NODES).filter(|at| *at != self.master);
        let place = |state: &Value| (state["opid_epoch"].as_u64(), state["opid"].as_u64());
        let best = others.max_by_key(|at| place(&self.nodes[*at].agent().state()));
        self.promote(best.expect("there are replicas"));
    }

    fn promote(&mut self, at: usize) {
        self.epoch += 1;
        self.report.masters += 1;
        self.count_cuts();
        self.master = at;
        self.endpoint = free_address();
        let address = self.nodes[at].address;
        self.relays = (0..NODES).map(|_| FaultRelay::start(address)).collect();
        self.nodes[at].agent().make_master(self.epoch, self.endpoint);
        for other in (0..NODES).filter(|other| *other != at) {
            if !self.nodes[other].is_running() {
                self.nodes[other].revive();
            }
            self.follow(other);
        }
    }

    fn count_cuts(&mut self) {
        self.report.cuts += self.relays.iter().map(FaultRelay::met).sum::<u64>();
    }

    fn follow(&self, at: usize) {
        let (master, address) = (self.nodes[self.master].number, self.relays[at].address);
        self.nodes[at].agent().make_replica(self.epoch, master, address);
    }

    fn agents(&self) -> Vec<Agent> {
        self.nodes.iter().map(Node::agent).collect()
    }

    /// Nothing is cut any more; everybody comes to have what the master has.
    fn rest(&mut self) {
        for relay in &self.relays {
            relay.relent();
            relay.cut_now();
        }
        let mut agents = self.agents();
        let newest = agents[self.master].state()["opid"].as_u64().expect("a number");
        self.report.ops = newest;
        for (at, agent) in agents.iter_mut().enumerate() {
            if at != self.master {
                let what = format!("node {} with op {newest}\n{}", at + 1, self.nodes[at].said());
                eventually(&what, || {
                    let state = agent.state();
                    let is_there = state["link"]["up"] == true
                        && state["opid"].as_u64().is_some_and(|opid| opid >= newest);
                    is_there.then_some(())
                });
            }
            let state = agent.state();
            self.note(at, &state);
        }
    }

    /// Counts the full syncs that are new.
    fn note(&mut self, at: usize, state: &Value) {
        if at == self.master {
            return;
        }
        for (reason, count) in state["full_syncs"].as_object().into_iter().flatten() {
            let count = count.as_u64().expect("a number");
            let before = self.told[at].insert(reason.clone(), count).unwrap_or(0);
            *self.report.full_syncs.entry(reason.clone()).or_default() +=
                count.saturating_sub(before);
        }
    }

    /// The digests of all slots are those of the master, at one op.
    fn compare(&mut self) {
        let mut agents = self.agents();
        let order = self.report.rounds + 1;
        agents[self.master].order(&format!("SCRUB {} {order}", self.epoch));
        for (at, agent) in agents.iter_mut().enumerate() {
            let state = eventually("the end of a scrub", || {
                let state = agent.state();
                (state["scrub"]["order"].as_u64() >= Some(order)).then_some(state)
            });
            let scrub = &state["scrub"];
            let is_same = scrub["missed"].is_null()
                && scrub["differing"] == 0
                && scrub["libraries_differ"] != true;
            assert!(
                at == self.master || is_same,
                "node {} is not like its master {}: {scrub:#}\n{}",
                at + 1,
                self.master + 1,
                self.nodes[at].said()
            );
        }
        let discarded = agents.iter_mut().map(|agent| agent.state()["discarded_ops"].as_u64());
        self.report.discarded_ops = discarded.map(|count| count.unwrap_or(0)).sum();
    }
}

/// Says scripts until it is over, or the master is gone.
fn write(endpoint: SocketAddr, seed: u64, is_over: &AtomicBool, commands: &AtomicU64) {
    let Ok(mut client) = Client::connect(&endpoint.to_string()) else { return };
    for number in 0.. {
        for words in Script::generate(seed.wrapping_add(number), COMMANDS).writes() {
            if is_over.load(Ordering::Acquire) {
                return;
            }
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            if client.call_raw(&words).is_err() {
                return;
            }
            commands.fetch_add(1, Ordering::Relaxed);
        }
    }
}
