//! An instance whose slots move between its shards, while processes die, hosts are cut off and the config servers change their leader. The
//! decisions are the real ones; nodes do as docs/internals/design/slot-moves.md says.
//!
//! Looked at after every step of 10 ms:
//! - at no instant two nodes could take a write to one slot;
//! - whoever takes writes to a slot has every one that was acknowledged before, whichever shard took it.
//!
//! In the end the instance has the shards that were asked for, and no node has a key of a slot that is not its own.

use std::collections::{BTreeMap, BTreeSet};

use api::{Edition, HostOrders, HostReport, NodeRole, Place};
use base::{Durability, Epoch, NodeId, ShardId, Tick, UnixMs};
use planner::mastership::lease;
use planner::observed::Observed;
use planner::orders::{orders, removals};
use planner::resharding::model::{MovePhase, SlotChange};
use planner::resharding::routes::routes;
use planner::state::{Applied, Command, Proposal, Rejected, State};

use super::host::Host;
use super::node::{Disk, NOBODY, SLOTS, Write, keys, slot};
use super::site::{ROUNDS_MAX, STEP_MS, TICK_MS};
use super::{Chance, links};
use crate::world::CLUSTER;

/// Each has one node at most, so there are 3 shards at most, with a replica each.
const HOSTS: u32 = 6;
/// In which all must be in its place when the trouble is over, ms.
const HEALING_MS: u64 = 90_000;
/// How long a host is cut off, ms.
const CUT_MS: u64 = 5_000;

#[derive(Clone, Debug)]
enum Message {
    Report(HostReport),
    Orders(HostOrders),
}

/// What befalls those who take part in a move.
#[derive(Clone, Copy, Debug)]
enum Deed {
    KillGiver,
    KillTaker,
    KillReplicas,
    StopGiver,
    CutOffGiver,
    CutOffTaker,
    IsolateTaker,
    KillAgents,
    LoseLeader,
}

const DEEDS: [Deed; 9] = [
    Deed::KillGiver,
    Deed::KillTaker,
    Deed::KillReplicas,
    Deed::StopGiver,
    Deed::CutOffGiver,
    Deed::CutOffTaker,
    Deed::IsolateTaker,
    Deed::KillAgents,
    Deed::LoseLeader,
];

#[derive(Clone, Debug, Default)]
struct Fleet {
    seed: u64,
    chance: Chance,
    now: u64,
    state: State,
    /// `None`: nobody leads the config servers.
    leader: Option<Observed>,
    next_leader_at: u64,
    hosts: Vec<Host>,
    disks: Vec<Disk>,
    /// (arrival, number of the host, message)
    network: Vec<(u64, usize, Message)>,
    pids: u32,
    has_clients: bool,
    writes: u64,
    /// By slot: the writes that were acknowledged.
    acknowledged: Vec<BTreeSet<u64>>,
    /// By slot: who took writes last.
    servers: Vec<Option<(NodeId, Epoch)>>,
    /// Between these shards the newest move began.
    pair: Option<(ShardId, ShardId)>,
    /// How many moves were committed, and how many given up.
    committed: u32,
    given_up: u32,
}

impl Fleet {
    /// Two shards with a replica each.
    fn new(seed: u64) -> Fleet {
        let mut chance = Chance::new(seed);
        let drift =
            |chance: &mut Chance| i64::try_from(chance.between(0, 20_000)).expect("small") - 10_000;
        let disks = (0..HOSTS).map(|_| Disk::new(NOBODY, drift(&mut chance))).collect();
        let durability = if seed.is_multiple_of(2) { Durability::Sync } else { Durability::Strict };
        let mut fleet = Fleet {
            seed,
            chance,
            hosts: (1..=HOSTS).map(|id| Host::new(format!("h{id}"))).collect(),
            disks,
            acknowledged: (0..SLOTS).map(|_| BTreeSet::new()).collect(),
            servers: (0..SLOTS).map(|_| None).collect(),
            ..Fleet::default()
        };
        for id in 1..=HOSTS {
            let join = Command::JoinHost { host: format!("h{id}"), place: Place::default() };
            fleet.apply(&join).expect("join");
        }
        let instance = Command::CreateInstance {
            name: "a".into(),
            edition: Edition::Cluster,
            replicas: 1,
            endpoint: "host:6400".into(),
            params: BTreeMap::new(),
            durability,
            hash_seed: 1,
            share_hosts: false,
            silent: BTreeSet::new(),
        };
        let create = Command::CreateCluster {
            instance: Box::new(instance),
            hash_seeds: vec![1, 2],
            proxies: 0,
            taken: BTreeSet::new(),
        };
        fleet.apply(&create).expect("create");
        if !seed.is_multiple_of(3) {
            fleet.state.capabilities.common = api::Capability::ParallelMoves.into();
        }
        fleet
    }

    /// All is well, there are keys in all slots, and clients go on writing.
    fn at_work(seed: u64) -> Fleet {
        let mut fleet = Fleet::new(seed);
        fleet.until("the instance to be ready", |fleet| fleet.is_well(2));
        fleet.has_clients = true;
        (0..300).for_each(|_| fleet.step());
        fleet
    }

    fn tick(&self) -> Tick {
        Tick(0).plus_ms(self.now)
    }

    fn step(&mut self) {
        self.now += STEP_MS;
        if self.leader.is_none() && self.now >= self.next_leader_at {
            self.leader = Some(Observed::new(self.tick()));
        }
        self.deliver();
        if self.now.is_multiple_of(TICK_MS) {
            self.decide();
        }
        for at in 0..self.hosts.len() {
            let (host, disk) = (&mut self.hosts[at], &mut self.disks[at]);
            let report = host.step(disk, &mut self.pids, &mut self.chance, self.now);
            if let Some(report) = report {
                self.send(at, Message::Report(report));
            }
        }
        self.write();
        self.copy();
        links::replicate(&mut self.disks, &self.hosts, &mut self.chance, self.now);
        links::promise(&mut self.disks, &self.hosts, self.now);
        self.check();
        self.reply();
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&Fleet) -> bool) {
        let end = self.now + HEALING_MS;
        while !is_so(self) {
            assert!(self.now < end, "seed {}: waited in vain for {what}\n{self}", self.seed);
            self.step();
        }
    }

    fn send(&mut self, host: usize, message: Message) {
        if self.now >= self.hosts[host].cut_off_until {
            let arrival = self.now + self.chance.between(0, 30);
            self.network.push((arrival, host, message));
        }
    }

    fn deliver(&mut self) {
        let now = self.now;
        let due: Vec<_> = self.network.extract_if(.., |(at, _, _)| *at <= now).collect();
        for (_, host, message) in due {
            match message {
                Message::Orders(orders) => self.hosts[host].take(orders, now),
                Message::Report(report) => self.answer(host, &report),
            }
        }
    }

    /// The answer to a report, as `control` makes it.
    fn answer(&mut self, host: usize, report: &HostReport) {
        let now = self.tick();
        let Some(observed) = &mut self.leader else { return };
        if observed.accept(CLUSTER, &self.state, report, now).is_err() {
            return;
        }
        self.decide();
        let Some(observed) = &mut self.leader else { return };
        let leases = lease::grants(&self.state, observed, &report.host, now);
        for grant in &leases {
            let shard = self.state.shard_of(grant.node).expect("it has a lease").id;
            observed.leases.note(shard, grant.epoch, now);
        }
        let nodes = orders(&self.state, &report.host).into_iter();
        let answer = HostOrders {
            nodes: nodes.chain(removals(&self.state, report)).collect(),
            routes: routes(&self.state, &report.host),
            leases,
            ..HostOrders::new(CLUSTER, self.state.revision)
        };
        self.send(host, Message::Orders(answer));
    }

    fn decide(&mut self) {
        let now = self.tick();
        for _ in 0..ROUNDS_MAX {
            let Some(observed) = &mut self.leader else { return };
            let plan = crate::fleet::checked_plan(&self.state, observed, now);
            let mut any = false;
            for command in &plan {
                any |= self.apply(command).is_ok();
            }
            if !any {
                return;
            }
        }
    }

    fn apply(&mut self, command: &Command) -> Result<Applied, Rejected> {
        let proposal = Proposal { at: UnixMs(self.now), command: command.clone() };
        let applied = self.state.apply(&proposal)?;
        match command {
            Command::ChangeSlots(SlotChange::BeginMove { from, to, .. }) => {
                self.pair = Some((*from, *to));
            }
            Command::ChangeSlots(SlotChange::CommitMove { .. }) => self.committed += 1,
            Command::ChangeSlots(SlotChange::GiveUpMove { .. }) => self.given_up += 1,
            _ => {}
        }
        Ok(applied)
    }

    fn set_shards(&mut self, shards: u16) -> Result<Applied, Rejected> {
        self.apply(&Command::ChangeSlots(SlotChange::SetShards {
            name: "a".into(),
            shards,
            hash_seeds: vec![1; usize::from(shards)],
            silent: BTreeSet::new(),
            taken: BTreeSet::new(),
        }))
    }

    /// A client writes to one of the slots.
    fn write(&mut self) {
        if !self.has_clients || !self.now.is_multiple_of(2 * STEP_MS) {
            return;
        }
        let (at, now) = (self.chance.between(0, SLOTS), self.now);
        if let Some(disk) = self.disks.iter_mut().find(|disk| disk.takes(at, now)) {
            self.writes += 1;
            let write = Write { kind: Write::NEW, slot: at, key: self.writes };
            let epoch = disk.process.as_ref().expect("it writes").epoch;
            disk.log.push((epoch, write.number()));
        }
    }

    /// Masters copy from each other.
    fn copy(&mut self) {
        let now = self.now;
        for at in 0..self.disks.len() {
            for (number, giver) in self.disks[at].givers() {
                let from = giver.and_then(|id| self.disks.iter().position(|disk| disk.id == id));
                let speaks = |at: usize| self.hosts[at].hears(now) && self.hosts[at].is_heard(now);
                let served = from.filter(|from| speaks(at) && speaks(*from)).and_then(|from| {
                    let process = self.disks[from].process.as_ref()?;
                    let leads = process.role == NodeRole::Master && !process.is_stopped;
                    leads.then_some((from, process.id))
                });
                let Some((from, process)) = served else {
                    self.disks[at].move_slots(number, None, now);
                    continue;
                };
                let log = std::mem::take(&mut self.disks[from].log);
                self.disks[at].move_slots(number, Some((process, &log)), now);
                self.disks[from].log = log;
            }
        }
    }

    fn check(&mut self) {
        for at in 0..SLOTS {
            let mut servers = self.disks.iter().filter(|disk| disk.takes(at, self.now));
            let Some(disk) = servers.next() else { continue };
            assert!(servers.next().is_none(), "slot {at} has two owners\n{self}");
            let epoch = disk.process.as_ref().expect("it writes").epoch;
            let index = usize::try_from(at).expect("small");
            if self.servers[index] != Some((disk.id, epoch)) {
                let held = keys(&disk.log, at);
                let is_whole = self.acknowledged[index].is_subset(&held);
                assert!(is_whole, "{} lacks writes to slot {at}\n{self}", disk.id);
                self.servers[index] = Some((disk.id, epoch));
            }
        }
    }

    fn reply(&mut self) {
        for disk in &mut self.disks {
            let (ops, _) = disk.reply(self.now);
            let writes = ops.iter().map(|op| Write::of(op.1));
            for write in writes.filter(|write| write.kind == Write::NEW) {
                let slot = usize::try_from(write.slot).expect("small");
                self.acknowledged[slot].insert(write.key);
            }
        }
    }

    /// Each slot is served, nothing is on its way, and all copies are complete.
    fn is_well(&self, shards: usize) -> bool {
        let State { instances, nodes, scalings, moves, leftovers, .. } = &self.state;
        let is_done = scalings.is_empty() && moves.is_empty() && leftovers.is_empty();
        let has_size = instances["a"].shards.len() == shards && nodes.len() == 2 * shards;
        let is_complete = |shard: &ShardId| {
            let shard = &self.state.shards[shard];
            let disks = self.disks.iter().filter(|disk| shard.nodes.contains(&disk.id));
            let logs: Vec<_> = disks.map(|disk| &disk.log).collect();
            shard.in_sync.len() == 2 && logs.len() == 2 && logs[0] == logs[1]
        };
        let is_served = |at: u64| self.disks.iter().any(|disk| disk.takes(at, self.now));
        // Agents have removed those that are not wanted any more.
        let is_known = |disk: &Disk| disk.id == NOBODY || nodes.contains_key(&disk.id);
        is_done
            && has_size
            && self.disks.iter().all(is_known)
            && instances["a"].shards.iter().all(is_complete)
            && (0..SLOTS).all(is_served)
    }

    /// The trouble is over: looks at what is left when everything is in its place.
    fn settle(&mut self, shards: u16) {
        for host in &mut self.hosts {
            (host.cut_off_until, host.isolated_until) = (self.now, self.now);
            host.agent_down_until = host.agent_down_until.min(self.now);
        }
        for disk in &mut self.disks {
            if let Some(process) = &mut disk.process {
                process.is_stopped = false;
            }
        }
        (0..300).for_each(|_| self.step());
        self.has_clients = false;
        self.until("all slots to be in their shards", |fleet| fleet.is_well(shards.into()));
        for disk in self.disks.iter().filter(|disk| disk.id != NOBODY) {
            let own = &self.state.shards[&self.state.nodes[&disk.id].shard].slots;
            for at in 0..SLOTS {
                let held = keys(&disk.log, at);
                let index = usize::try_from(at).expect("small");
                let is_right = match own.contains(slot(at)) {
                    true => self.acknowledged[index].is_subset(&held),
                    false => held.is_empty(),
                };
                assert!(is_right, "{} has {held:?} in slot {at}\n{self}", disk.id);
            }
        }
    }

    /// The number of the host with the master of the shard.
    fn master(&self, shard: ShardId) -> Option<usize> {
        let master = self.state.shards.get(&shard)?.master()?;
        self.disks.iter().position(|disk| disk.id == master)
    }

    fn strike(&mut self, deed: Deed) {
        let (from, to) = self.pair.expect("slots have begun to move");
        let (giver, taker) = (self.master(from), self.master(to));
        let until = self.now + CUT_MS;
        let (giver, taker) = (giver.expect("a master"), taker.expect("a master"));
        match deed {
            Deed::KillGiver => self.disks[giver].kill(),
            Deed::KillTaker => self.disks[taker].kill(),
            Deed::KillReplicas => {
                let others = (0..self.disks.len()).filter(|at| *at != giver && *at != taker);
                others.for_each(|at| self.disks[at].kill());
            }
            Deed::StopGiver => {
                self.disks[giver].process.as_mut().expect("it leads").is_stopped = true;
            }
            Deed::CutOffGiver => self.hosts[giver].cut_off_until = until,
            Deed::CutOffTaker => self.hosts[taker].cut_off_until = until,
            Deed::IsolateTaker => self.hosts[taker].isolated_until = until,
            Deed::KillAgents => self.hosts.iter_mut().for_each(|host| host.kill_agent(until)),
            Deed::LoseLeader => (self.leader, self.next_leader_at) = (None, until),
        }
    }

    /// Something bad, now and then; and now and then another size is wanted.
    fn trouble(&mut self) {
        let (now, chance) = (self.now, &mut self.chance);
        let at = usize::try_from(chance.between(0, HOSTS.into())).expect("small");
        let (host, disk) = (&mut self.hosts[at], &mut self.disks[at]);
        if chance.once_in(500) {
            disk.kill();
        }
        if chance.once_in(800) {
            host.kill_agent(now + chance.between(100, 3_000));
        }
        if chance.once_in(800) {
            host.cut_off_until = now + chance.between(100, 8_000);
        }
        if chance.once_in(800) {
            host.isolated_until = now + chance.between(100, 4_000);
        }
        if chance.once_in(1_000) {
            (self.leader, self.next_leader_at) = (None, now + chance.between(400, 1_500));
        }
        if chance.once_in(800) {
            let shards = u16::try_from(chance.between(1, 4)).expect("small");
            // Refused when it has that size.
            drop(self.set_shards(shards));
        }
    }
}

impl std::fmt::Display for Fleet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let State { shards, moves, leftovers, scalings, events, .. } = &self.state;
        writeln!(f, "seed {} at {} ms\n{shards:#?}\n{moves:#?}", self.seed, self.now)?;
        writeln!(f, "{leftovers:?}\n{scalings:?}")?;
        for disk in &self.disks {
            writeln!(f, "{} of {}: {}", disk.id, disk.shard, disk.describe())?;
        }
        events.iter().rev().take(16).try_for_each(|event| writeln!(f, "{}", event.message))
    }
}

/// A move is under way at this step when something befalls one of its masters.
fn survive(seed: u64, shards: u16, step: &str, deed: Deed) {
    let mut fleet = Fleet::at_work(seed);
    fleet.set_shards(shards).expect("there are hosts");
    fleet.until(step, |fleet| match fleet.state.moves.values().next().map(|one| one.phase) {
        Some(MovePhase::Copy) => step == "copy",
        Some(MovePhase::Fence { .. }) => step == "fence",
        None => step == "leftover" && !fleet.state.leftovers.is_empty(),
    });
    // Not always at its first moment.
    (0..seed % 4).for_each(|_| fleet.step());
    fleet.strike(deed);
    (0..CUT_MS / STEP_MS).for_each(|_| fleet.step());
    fleet.settle(shards);
    assert!(fleet.committed > 0, "{step}, {deed:?}");
}

/// Each deed at each step, on the way to more shards and to fewer.
#[test]
fn a_move_survives_what_befalls_its_masters() {
    std::thread::scope(|scope| {
        for (seed, shards, step) in [
            (0, 3, "copy"),
            (10, 3, "fence"),
            (20, 3, "leftover"),
            (30, 1, "copy"),
            (40, 1, "fence"),
            (50, 1, "leftover"),
        ] {
            scope.spawn(move || {
                let deeds = (seed..).zip(DEEDS);
                deeds.for_each(|(seed, deed)| survive(seed, shards, step, deed));
            });
        }
    });
}

/// A minute of trouble, in which another size is wanted now and then: how many moves were committed, and how many given up.
fn live_through(seed: u64) -> (u32, u32) {
    let mut fleet = Fleet::at_work(seed);
    let end = fleet.now + 60_000;
    while fleet.now < end {
        fleet.trouble();
        fleet.step();
    }
    // Refused when it has that size, or is on the way there.
    drop(fleet.set_shards(2));
    fleet.settle(2);
    (fleet.committed, fleet.given_up)
}

#[test]
fn slots_come_to_their_shards_in_the_end() {
    let counts: Vec<(u32, u32)> = std::thread::scope(|scope| {
        let worlds: Vec<_> =
            (100..108).map(|seed| scope.spawn(move || live_through(seed))).collect();
        worlds.into_iter().map(|world| world.join().expect("the seed stands above")).collect()
    });
    let is_eventful = counts.iter().any(|one| one.0 > 0) && counts.iter().any(|one| one.1 > 0);
    assert!(is_eventful, "committed and given up: {counts:?}");
}
