//! Hosts, network, config server, and what must hold among them.

mod acts;

use std::collections::{BTreeMap, BTreeSet};

use api::{Cause, Edition, HostOrders, HostReport, NodeRole, Place, ProcessId};
use base::{Durability, Epoch, NodeId, ShardId, Tick, UnixMs};
use planner::mastership::confirmed::Confirmed;
use planner::mastership::lease;
use planner::observed::{FRESH_MS, Observed};
use planner::orders::orders;
use planner::state::{Applied, Command, Proposal, Rejected, State};
use planner::status::loss_ms_max;

use super::host::Host;
use super::node::{Disk, NOBODY};
use super::{Chance, links};
use crate::world::CLUSTER;

pub(super) const STEP_MS: u64 = 10;
/// Hosts without a node at the beginning.
const SPARE_HOSTS: u32 = 2;
/// After this silence of a host its node is made anew elsewhere, ms.
const REPLACE_MS: u64 = 6_000;
/// A person needs so long to say that a host is lost, ms; by then its leases have ended.
const WORD_MS: u64 = 7_000;
const SHARD: ShardId = ShardId(0);
/// The leader looks at the time so often, ms.
pub(super) const TICK_MS: u64 = 50;
/// Reports are this much older than what they tell, and orders than what they answer, ms: a bound that is published counts
/// from what the config server knows.
const NEWS_MS_MAX: u64 = 3_000;
/// Replies that are further apart are not told by a master at work, ms.
const PAUSE_MS_MAX: u64 = 100;
/// Decisions that may follow from each other at once.
pub(super) const ROUNDS_MAX: usize = 8;

/// What happened in a world, so that a run can show that it was eventful.
#[derive(Clone, Debug, Default)]
pub(super) struct Story {
    pub(super) writes: u64,
    pub(super) failovers: u64,
    pub(super) switchovers: u64,
    pub(super) aborts: u64,
    pub(super) leaders: u64,
    /// Acknowledged ops that a failover cost, in the class `async`.
    pub(super) lost: u64,
    /// Writes that were waited for, and that were taken without a lease.
    pub(super) waited: u64,
    pub(super) backed: u64,
    /// Replicas that lost their data.
    pub(super) emptied: u64,
    /// Nodes that took the place of others, and hosts that were lost for good.
    pub(super) moves: u64,
    pub(super) hosts_lost: u64,
}

impl Story {
    pub(super) fn add(&mut self, other: &Story) {
        self.writes += other.writes;
        self.failovers += other.failovers;
        self.switchovers += other.switchovers;
        self.aborts += other.aborts;
        self.leaders += other.leaders;
        self.lost += other.lost;
        self.waited += other.waited;
        self.backed += other.backed;
        self.emptied += other.emptied;
        self.moves += other.moves;
        self.hosts_lost += other.hosts_lost;
    }
}

#[derive(Clone, Debug)]
enum Message {
    Report(HostReport),
    Orders(HostOrders),
}

/// What a client was told of a write.
#[derive(Clone, Copy, Debug)]
struct Reply {
    at: u64,
    /// It was waited for, and the instance still wants that.
    is_safe: bool,
}

/// The process that leads. Raft itself is not simulated: what is applied is agreed upon.
#[derive(Clone, Debug)]
struct Leader {
    observed: Observed,
    /// It does not run until then (SIGSTOP); what arrives waits.
    stopped_until: u64,
    ran_at: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    seed: u64,
    chance: Chance,
    pub(super) now: u64,
    state: State,
    leader: Option<Leader>,
    next_leader_at: u64,
    /// The positions that the leader has sent to the other config servers.
    confirmed: Confirmed,
    /// Some have no node: they are there for others that are drained or lost.
    hosts: Vec<Host>,
    disks: Vec<Disk>,
    hosts_made: u32,
    /// Hosts that were lost, with the time at which a person says so.
    lost: Vec<(String, u64)>,
    lost_at: u64,
    /// (arrival, number of the host, message)
    network: Vec<(u64, usize, Message)>,
    pids: u32,
    /// The process of each epoch.
    masters: BTreeMap<Epoch, (NodeId, ProcessId)>,
    /// Why, as long as it has not begun.
    named: BTreeMap<Epoch, Cause>,
    /// The newest epoch in which something was written.
    written_in: Epoch,
    /// Acknowledged, and not lost by a failover.
    acknowledged: BTreeMap<u64, Reply>,
    replied_at: u64,
    /// How long clients were answered until then, ms: what happens while nobody takes writes makes no loss larger.
    served: u64,
    is_healed: bool,
    /// Nothing else goes wrong before that.
    calm_until: u64,
    has_clients: bool,
    pub(super) story: Story,
}

fn pick(chance: &mut Chance) -> Durability {
    match chance.between(0, 3) {
        0 => Durability::Async,
        1 => Durability::Sync,
        _ => Durability::Strict,
    }
}

impl Site {
    pub(super) fn new(seed: u64) -> Site {
        let mut chance = Chance::new(seed);
        let count = u32::try_from(chance.between(2, 5)).expect("small");
        let disk = |id: u32, chance: &mut Chance| {
            let drift = i64::try_from(chance.between(0, 20_000)).expect("small") - 10_000;
            Disk::new(NodeId(id), drift)
        };
        let durability = pick(&mut chance);
        let mut site = Site {
            seed,
            hosts: (1..=count + SPARE_HOSTS).map(|id| Host::new(format!("h{id}"))).collect(),
            disks: (1..=count)
                .chain((0..SPARE_HOSTS).map(|_| NOBODY.0))
                .map(|id| disk(id, &mut chance))
                .collect(),
            hosts_made: count + SPARE_HOSTS,
            chance,
            has_clients: true,
            ..Site::default()
        };
        if site.chance.once_in(2) {
            // By default a hung master is given up when any lease is over. Here nothing but the lease itself keeps a second one
            // from beginning. Reports are old by then in any case, or a lost node would succeed.
            let timing = &mut site.state.timing;
            timing.host_lost_ms = site.chance.between(FRESH_MS + 100, 2_500);
            timing.host_silent_ms = site.chance.between(FRESH_MS + 100, 5_000);
            timing.hung_ms = site.chance.between(FRESH_MS + 100, 3_500);
        }
        site.apply(&Command::SetReplaceAfter { ms: REPLACE_MS }).expect("a setting");
        for host in 1..=count {
            site.apply(&Command::JoinHost { host: format!("h{host}"), place: Place::default() })
                .expect("join");
        }
        let create = Command::CreateInstance {
            name: "a".into(),
            edition: Edition::Standard,
            replicas: u8::try_from(count - 1).expect("small"),
            endpoint: "h:1".into(),
            params: BTreeMap::new(),
            durability,
            hash_seed: 1,
            share_hosts: false,
            silent: BTreeSet::new(),
        };
        site.apply(&create).expect("create");
        site
    }

    /// Something bad, now and then.
    pub(super) fn trouble(&mut self) {
        if self.now < self.calm_until {
            return;
        }
        let chance = &mut self.chance;
        let at = usize::try_from(chance.between(0, self.hosts.len() as u64)).expect("small");
        let (host, disk) = (&mut self.hosts[at], &mut self.disks[at]);
        if chance.once_in(500) {
            disk.kill();
        }
        if let Some(process) = &mut disk.process {
            let odds = if process.is_stopped { 200 } else { 1_500 };
            process.is_stopped ^= chance.once_in(odds);
        }
        if chance.once_in(800) {
            host.kill_agent(self.now + chance.between(100, 4_000));
        }
        if chance.once_in(1_000) {
            host.cut_off_until = self.now + chance.between(100, 12_000);
        }
        if chance.once_in(800) {
            host.isolated_until = self.now + chance.between(100, 4_000);
        }
        if chance.once_in(60) {
            host.slow_until = self.now + chance.between(20, 600);
        }
        if chance.once_in(1_500) {
            host.deaf_until = self.now + chance.between(100, 6_000);
        }
        if chance.once_in(1_500) {
            host.mute_until = self.now + chance.between(100, 6_000);
        }
        if chance.once_in(2_500) {
            // All of them are gone.
            let until = self.now + chance.between(3_000, 20_000);
            self.lose_config_servers(until);
            return;
        }
        if chance.once_in(2_000) {
            let (name, durability) = ("a".to_owned(), pick(chance));
            // Refused when it is so already.
            drop(self.apply(&Command::SetDurability { name, durability }));
            return;
        }
        if chance.once_in(1_500) {
            let host = host.name.clone();
            let draining = !self.state.is_draining(&host);
            // Refused when it has not joined yet.
            drop(self.apply(&Command::DrainHost { host, draining }));
            return;
        }
        if chance.once_in(3_000) {
            self.lose_replica(at);
            return;
        }
        if chance.once_in(1_000) {
            self.leader = None;
            self.next_leader_at = self.now + chance.between(400, 1_500);
        }
        if chance.once_in(1_500)
            && let Some(leader) = &mut self.leader
        {
            leader.stopped_until = self.now + chance.between(100, 8_000);
        }
        if chance.once_in(400) {
            self.ask_for_switchover();
        }
        if self.chance.once_in(300) {
            self.empty_a_replica(at);
        }
    }

    /// The master works, and everybody is well and heard. Only then a replica loses what it has, and nothing else happens before
    /// that is noticed: a master that dies in the same breath is succeeded by who has nothing any more, and a person has to say
    /// that the old one may lead again. No rule mends two losses at once.
    fn is_calm(&self) -> bool {
        let shard = &self.state.shards[&SHARD];
        let (now, master) = (self.now, shard.master());
        let leads = |disk: &Disk| Some(disk.id) == master && disk.leads_in(shard.epoch);
        let mut disks = self.disks.iter().filter(|disk| disk.id != NOBODY);
        self.leader.as_ref().is_some_and(|leader| now >= leader.stopped_until)
            && shard.switchover.is_none()
            && self.disks.iter().any(leads)
            && self.hosts.iter().all(|host| host.is_well(now))
            && disks.all(|disk| disk.process.as_ref().is_some_and(|process| !process.is_stopped))
    }

    /// The disk with the master's data, where that is known.
    fn master_disk(&self) -> Option<usize> {
        let master = self.state.shards[&SHARD].master()?;
        self.disks.iter().position(|disk| disk.id == master)
    }

    fn empty_a_replica(&mut self, at: usize) {
        let Some(master) = self.master_disk() else { return };
        if self.disks[at].id != NOBODY && master != at && self.is_calm() {
            self.calm_until = self.now + 3_000;
            self.disks[at].empty();
            let node = self.disks[at].id;
            self.disks[master].lose(node);
            self.story.emptied += 1;
        }
    }

    /// A machine burns down, unless the master is there: what only that one had would be lost with it. Another is bought.
    fn lose_replica(&mut self, at: usize) {
        let set = &self.state.shards[&SHARD].in_sync;
        let is_last = !set.iter().any(|node| *node != self.disks[at].id);
        let has_joined = self.state.hosts.contains_key(&self.hosts[at].name);
        if has_joined && !is_last && self.master_disk() != Some(at) && self.is_calm() {
            self.calm_until = self.now + 3_000;
            self.lose_host(at);
        }
    }

    fn lose_host(&mut self, at: usize) {
        self.hosts_made += 1;
        let host = Host::new(format!("h{}", self.hosts_made));
        let lost = std::mem::replace(&mut self.hosts[at], host);
        self.disks[at].make_way(NOBODY);
        self.network.retain(|(_, host, _)| *host != at);
        self.lost.push((lost.name, self.now + WORD_MS));
        self.lost_at = self.now;
        self.story.hosts_lost += 1;
    }

    /// Somebody has looked for the machine.
    fn bury_lost_hosts(&mut self) {
        let now = self.now;
        let due: Vec<_> = self.lost.extract_if(.., |(_, at)| *at <= now).collect();
        for (host, _) in due {
            self.apply(&Command::RemoveHost { host, lost: true }).expect("it had joined");
        }
    }

    fn ask_for_switchover(&mut self) {
        let shard = &self.state.shards[&SHARD];
        let others = shard.nodes.iter().filter(|node| shard.master() != Some(**node));
        let others: Vec<NodeId> = others.copied().collect();
        if others.is_empty() {
            // Their hosts were lost, and others are not ready yet.
            return;
        }
        let at = self.chance.between(0, others.len() as u64);
        let target = others[usize::try_from(at).expect("small")];
        let (shard, epoch) = (SHARD, shard.epoch);
        // Refused when there is no master, or one under way.
        drop(self.apply(&Command::StartSwitchover {
            shard,
            epoch,
            target,
            timeout_ms: 3_000,
            cause: Cause::Requested,
            reason: String::new(),
        }));
    }

    /// No more trouble from now on.
    pub(super) fn heal(&mut self) {
        (self.is_healed, self.has_clients) = (true, false);
        self.next_leader_at = self.next_leader_at.min(self.now + 1_000);
        if let Some(leader) = &mut self.leader {
            leader.stopped_until = self.now;
        }
        for host in &mut self.hosts {
            host.agent_down_until = host.agent_down_until.min(self.now);
            (host.cut_off_until, host.isolated_until) = (self.now, self.now);
            (host.deaf_until, host.mute_until, host.slow_until) = (self.now, self.now, self.now);
        }
        for disk in &mut self.disks {
            if let Some(process) = &mut disk.process {
                process.is_stopped = false;
            }
        }
        let draining = self.state.hosts.iter().filter(|(_, host)| host.draining);
        for host in draining.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.apply(&Command::DrainHost { host, draining: false }).expect("it is there");
        }
    }

    /// A master takes writes, and all hold the same.
    pub(super) fn is_well(&self) -> bool {
        let shard = &self.state.shards[&SHARD];
        let nodes: Vec<&Disk> =
            self.disks.iter().filter(|disk| shard.nodes.contains(&disk.id)).collect();
        let same = nodes.iter().all(|disk| disk.log == nodes[0].log);
        let alive = nodes.iter().all(|disk| disk.process.is_some());
        let writers = self.disks.iter().filter(|disk| disk.can_write(self.now)).count();
        let count = shard.nodes_wanted();
        // Nobody is left who belongs to nothing.
        let is_tidy = self.state.nodes.len() == count && self.lost.is_empty();
        writers == 1
            && same
            && alive
            && is_tidy
            && (shard.in_sync.len(), nodes.len()) == (count, count)
    }

    pub(super) fn step(&mut self) {
        self.now += STEP_MS;
        self.bury_lost_hosts();
        self.elect();
        self.deliver();
        if self.now.is_multiple_of(TICK_MS) {
            self.run_leader();
        }
        for at in 0..self.hosts.len() {
            let (host, disk) = (&mut self.hosts[at], &mut self.disks[at]);
            let report = host.step(disk, &mut self.pids, &mut self.chance, self.now);
            if let Some(report) = report {
                self.send(at, Message::Report(report));
            }
        }
        self.write();
        links::replicate(&mut self.disks, &self.hosts, &mut self.chance, self.now);
        links::promise(&mut self.disks, &self.hosts, self.now);
        self.begin_masterships();
        self.check();
        self.reply();
    }

    fn elect(&mut self) {
        if let Some(leader) = self.leader.as_ref().filter(|_| self.now.is_multiple_of(200)) {
            self.confirmed.merge(&leader.observed.confirmed);
        }
        if self.leader.is_none() && self.now >= self.next_leader_at {
            self.story.leaders += 1;
            let mut observed = Observed::new(self.tick());
            observed.confirmed.clone_from(&self.confirmed);
            self.leader = Some(Leader { observed, stopped_until: 0, ran_at: self.now });
        }
    }

    fn tick(&self) -> Tick {
        Tick(0).plus_ms(self.now)
    }

    fn send(&mut self, host: usize, message: Message) {
        if self.now < self.hosts[host].cut_off_until {
            return;
        }
        let delay = match self.is_healed {
            true => 0,
            // One in a hundred is lost, one is very late.
            false => match self.chance.between(0, 100) {
                0 => return,
                1 => self.chance.between(1_000, 20_000),
                _ => self.chance.between(0, 60),
            },
        };
        self.network.push((self.now + delay, host, message));
    }

    fn deliver(&mut self) {
        let is_stopped = self.leader.as_ref().is_some_and(|leader| self.now < leader.stopped_until);
        let now = self.now;
        let waits = |(at, _, message): &(u64, usize, Message)| {
            *at > now || is_stopped && matches!(message, Message::Report(_))
        };
        let (later, mut due): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.network).into_iter().partition(waits);
        self.network = later;
        due.sort_by_key(|(at, _, _)| *at);
        for (_, host, message) in due {
            match message {
                Message::Orders(orders) => self.hosts[host].take(orders, now),
                Message::Report(report) => self.answer(host, &report),
            }
        }
    }

    /// The config server's answer to a report, as `control` makes it.
    fn answer(&mut self, host: usize, report: &HostReport) {
        let now = self.tick();
        self.wake();
        let Some(leader) = &mut self.leader else { return };
        if leader.observed.accept(CLUSTER, &self.state, report, now).is_err() {
            return;
        }
        self.decide();
        let Some(leader) = &mut self.leader else { return };
        let leases = lease::grants(&self.state, &leader.observed, &report.host, now);
        for grant in &leases {
            leader.observed.leases.note(SHARD, grant.epoch, now);
        }
        let nodes = orders(&self.state, &report.host);
        let answer = HostOrders { nodes, leases, ..HostOrders::new(CLUSTER, self.state.revision) };
        self.send(host, Message::Orders(answer));
    }

    fn run_leader(&mut self) {
        if self.leader.as_ref().is_some_and(|leader| self.now >= leader.stopped_until) {
            self.wake();
            self.decide();
        }
    }

    fn wake(&mut self) {
        let now = self.tick();
        if let Some(leader) = &mut self.leader {
            if self.now > leader.ran_at + 500 {
                leader.observed.forgive_pause(self.now - leader.ran_at, now);
            }
            leader.ran_at = self.now;
        }
    }

    fn decide(&mut self) {
        let now = self.tick();
        for _ in 0..ROUNDS_MAX {
            let Some(leader) = &mut self.leader else { return };
            let plan = crate::fleet::checked_plan(&self.state, &mut leader.observed, now);
            let mut any = false;
            for command in plan {
                any |= self.apply(&command).is_ok();
                // The leader dies with its plan half done.
                if !self.is_healed && self.chance.once_in(500) {
                    self.leader = None;
                    self.next_leader_at = self.now + 700;
                    return;
                }
            }
            if !any {
                return;
            }
        }
    }

    fn apply(&mut self, command: &Command) -> Result<Applied, Rejected> {
        let before = self.state.shards.get(&SHARD).cloned();
        let proposal = Proposal { at: UnixMs(self.now), command: command.clone() };
        let applied = self.state.apply(&proposal)?;
        if let (Command::Promote { node, process, record, .. }, Some(before)) = (command, &before) {
            let after = &self.state.shards[&SHARD];
            assert_eq!(after.epoch, before.epoch.next(), "{}", self.scene());
            assert!(before.in_sync.contains(node), "not in sync: {}", self.scene());
            assert!(self.masters.insert(after.epoch, (*node, *process)).is_none());
            self.named.insert(after.epoch, record.cause);
        }
        if matches!(command, Command::SetDurability { durability: Durability::Async, .. }) {
            self.acknowledged.values_mut().for_each(|reply| reply.is_safe = false);
        }
        self.story.aborts += u64::from(matches!(command, Command::AbortSwitchover { .. }));
        if let (Command::RetireNode { node, .. }, Some(before)) = (command, &before) {
            self.story.moves += 1;
            super::check_copies(before, &self.state.shards[&SHARD], *node);
        }
        Ok(applied)
    }

    /// Who begins to lead holds what is left. A promotion that was committed may come to that too late, or never.
    fn begin_masterships(&mut self) {
        for at in 0..self.disks.len() {
            let Some(process) = &self.disks[at].process else { continue };
            if process.role == NodeRole::Master
                && let Some(cause) = self.named.remove(&process.epoch)
                && process.epoch >= self.written_in
            {
                self.settle(at, cause);
            }
        }
    }

    fn settle(&mut self, at: usize, cause: Cause) {
        let kept: BTreeSet<u64> = self.disks[at].log.iter().map(|op| op.1).collect();
        let lost = self.acknowledged.extract_if(.., |op, _| !kept.contains(op));
        let lost: Vec<Reply> = lost.map(|(_, reply)| reply).collect();
        assert!(!lost.iter().any(|reply| reply.is_safe), "a safe write is lost: {}", self.scene());
        match cause {
            Cause::Requested => {
                assert!(lost.is_empty(), "a switchover lost writes: {}", self.scene());
                self.story.switchovers += 1;
            }
            Cause::First => {}
            _ => {
                let bound = loss_ms_max(Durability::Async, &self.state.timing) + NEWS_MS_MAX;
                let is_old = |reply: &Reply| self.served - reply.at > bound;
                assert!(!lost.iter().any(is_old), "more is lost than may be: {}", self.scene());
                self.story.failovers += 1;
                self.story.lost += lost.len() as u64;
            }
        }
    }

    /// Replies leave as the real rules let them.
    fn reply(&mut self) {
        let durability = self.instance().durability;
        for at in 0..self.disks.len() {
            let (ops, waited) = self.disks[at].reply(self.now);
            let is_safe = waited && durability.waits();
            for (_, number) in ops {
                if is_safe && durability == Durability::Strict {
                    let has = |disk: &&Disk| disk.log.iter().any(|op| op.1 == number);
                    let copies = self.disks.iter().filter(has).count();
                    // What the machine had that has burnt down was a copy.
                    let is_burnt = self.now < self.lost_at + 1_000;
                    let is_well = copies >= 2 || is_burnt || self.is_in_transit();
                    assert!(is_well, "one copy: {}", self.scene());
                }
                self.story.waited += u64::from(waited);
                self.served += (self.now - self.replied_at).min(PAUSE_MS_MAX);
                self.replied_at = self.now;
                self.acknowledged.insert(number, Reply { at: self.served, is_safe });
            }
        }
    }

    /// The master has not heard of the newest durability or set.
    fn is_in_transit(&self) -> bool {
        let newest = self.shard().set_version;
        let is_behind = |disk: &Disk| {
            disk.process.as_ref().is_some_and(|process| {
                process.role == NodeRole::Master && process.set_version() < newest
            })
        };
        self.disks.iter().any(is_behind)
    }

    /// Clients write to whoever takes it.
    fn write(&mut self) {
        if !self.has_clients || !self.now.is_multiple_of(2 * STEP_MS) {
            return;
        }
        for disk in &mut self.disks {
            if disk.can_write(self.now) {
                let epoch = disk.process.as_ref().expect("it writes").epoch;
                self.story.writes += 1;
                disk.log.push((epoch, self.story.writes));
            }
        }
    }

    fn check(&mut self) {
        let writers: Vec<&Disk> =
            self.disks.iter().filter(|disk| disk.can_write(self.now)).collect();
        assert!(writers.len() <= 1, "two masters: {}", self.scene());
        let Some(disk) = writers.first() else { return };
        let process = disk.process.as_ref().expect("it writes");
        // It may be the one of before for as long as its successor keeps a promise.
        let epoch = process.epoch;
        assert!(epoch >= self.written_in, "a master of the past: {}", self.scene());
        let named = self.masters.get(&epoch);
        assert_eq!(named, Some(&(disk.id, process.id)), "not its epoch: {}", self.scene());
        // One history: epochs never go back in a log.
        assert!(disk.log.is_sorted_by_key(|op| op.0), "mixed: {}", self.scene());
        self.story.backed += u64::from(disk.mastership(self.now) == Some(true));
        self.written_in = epoch;
    }
}
