//! Hosts whose nodes obey at once, and a leader that commits all that it decides.

use std::collections::BTreeSet;

use api::{
    Agent, HostReport, LinkState, MetricsReport, MetricsSample, NodePhase, NodeReport, NodeRole,
    NodeState, Place, ProcessId, ProcessState, Usage,
};
use base::{NodeId, ShardId, Tick, UnixMs};
use planner::observed::Observed;
use planner::orders::{orders, proxy_orders};
use planner::placement::seating;
use planner::reconcile::decide_urgent;
use planner::resharding::routes::routes;
use planner::state::{Command, Node, State, SwitchoverPhase};

use super::checked_plan;
use crate::state::{apply, create};
use crate::world::CLUSTER;

pub(super) const GIB: u64 = 1 << 30;
/// 60 GiB of these are for nodes.
const HOST_BYTES: u64 = 64 * GIB;

pub(super) struct Fleet {
    pub(super) state: State,
    pub(super) observed: Observed,
    pub(super) ms: u64,
    pub(super) lost: BTreeSet<String>,
    /// Nodes from this number on never complete their first copy.
    pub(super) slow_from: NodeId,
    /// The data of each shard, and the free memory of each host.
    pub(super) data_bytes: u64,
    pub(super) free_bytes: u64,
    /// Each commit is checked against [`State::hosts_concerned`].
    pub(super) checks_news: bool,
    pub(super) hosts_made: u32,
}

impl Fleet {
    /// The hosts `h0`, `h1` and so on, in `zones` zones.
    pub(super) fn empty(hosts: u32, zones: u32) -> Fleet {
        let (state, observed, slow_from) =
            (State::default(), Observed::new(Tick(0)), NodeId(u32::MAX));
        let (lost, free_bytes) = (BTreeSet::new(), HOST_BYTES);
        let mut fleet = Fleet {
            state,
            observed,
            ms: 0,
            lost,
            slow_from,
            data_bytes: 0,
            free_bytes,
            checks_news: true,
            hosts_made: 0,
        };
        (0..hosts).for_each(|number| {
            _ = fleet
                .join(&number.checked_rem(zones).map(|it| format!("z{it}")).unwrap_or_default())
        });
        fleet
    }

    /// With two small standard instances for each host. All replicas are in sync.
    pub(super) fn new(hosts: u32) -> Fleet {
        let mut fleet = Fleet { checks_news: false, ..Fleet::empty(hosts, 0) };
        (0..2 * hosts).for_each(|_| _ = fleet.create(0, 1));
        (0..8).for_each(|_| fleet.round());
        assert!(fleet.state.shards.values().all(|shard| shard.in_sync.len() == 2));
        fleet
    }

    pub(super) fn now(&self) -> Tick {
        Tick(0).plus_ms(self.ms)
    }

    pub(super) fn join(&mut self, zone: &str) -> String {
        let (host, address) =
            (format!("h{}", self.hosts_made), (0x0a00_0001 + self.hosts_made).to_be_bytes());
        self.hosts_made += 1;
        let place =
            Place { zone: zone.to_owned(), address: Some(address.into()), ..Place::default() };
        self.commit(Command::JoinHost { host: host.clone(), place });
        self.accept(&host);
        self.measure(&host);
        host
    }

    pub(super) fn measure(&mut self, host: &str) {
        let values =
            [("host_memory_bytes", HOST_BYTES), ("host_memory_available_bytes", self.free_bytes)];
        let values = values.map(|(name, value)| (name.to_owned(), value)).into();
        let samples = vec![MetricsSample { subject: format!("host/{host}"), process: 1, values }];
        let report =
            MetricsReport { cluster: CLUSTER, host: host.to_owned(), at_ms: UnixMs(0), samples };
        self.observed.resources.hear(&self.state, &report);
    }

    /// The command for the next standard instance. 0: no `maxmemory`.
    pub(super) fn creation(&self, maxmemory: u64, replicas: u8) -> (String, Command) {
        let number = self.state.shards_made;
        let name = format!("i{number}");
        let mut command = create(&name, replicas, &format!("host:{}", 2000 + number));
        if let Command::CreateInstance { params, share_hosts, silent, .. } = &mut command {
            params.insert("maxmemory".to_owned(), maxmemory.to_string());
            (*share_hosts, *silent) = (false, self.lost.clone());
        }
        (name, command)
    }

    pub(super) fn create(&mut self, maxmemory: u64, replicas: u8) -> String {
        let (name, command) = self.creation(maxmemory, replicas);
        self.commit(command);
        name
    }

    /// Commits a user's command as the leader does.
    pub(super) fn commit(&mut self, command: Command) {
        let seat = || {
            seating::seated((&self.state, &self.observed), &command, BTreeSet::new(), self.now())
        };
        let seated = seating::is_needed(&command).then(seat).flatten();
        self.apply(vec![seated.unwrap_or(command)]);
    }

    pub(super) fn apply(&mut self, commands: Vec<Command>) {
        let before = self.checks_news.then(|| self.state.clone());
        for command in commands {
            apply(&mut self.state, command.clone())
                .unwrap_or_else(|why| panic!("{command:?}: {why}"));
        }
        let Some(before) = before else { return };
        let concerned = self.state.hosts_concerned(&before);
        for host in self.state.hosts.keys().filter(|host| !concerned.contains(host.as_str())) {
            let [old, new] = [&before, &self.state]
                .map(|it| (orders(it, host), proxy_orders(it, host), routes(it, host)));
            assert_eq!((&old.0, &old.1), (&new.0, &new.1), "{host} is not woken");
            assert!(
                old.2.values().zip(new.2.values()).all(|(old, new)| old.is_same(new)),
                "{host} is not woken"
            );
        }
    }

    fn node(&self, node: &Node) -> NodeReport {
        let report = NodeReport { revision: self.state.revision, ..NodeReport::absent(node.id) };
        let shard = self.state.shards.get(&node.shard);
        let Some(shard) =
            shard.filter(|it| !node.retired && !self.state.instances[&it.instance].deleting)
        else {
            return NodeReport { process: ProcessState::Removed, ..report };
        };
        let master = shard.mastership.holder().map(|(id, _)| &self.state.nodes[&id]);
        let role = match master {
            None => NodeRole::None,
            Some(master) if master.id == node.id => NodeRole::Master,
            Some(_) => NodeRole::Replica,
        };
        let up = master.is_some_and(|master| !self.lost.contains(&master.host));
        let link =
            LinkState { up, silent_ms: Some(if up { 0 } else { 2000 }), ..LinkState::default() };
        let state = NodeState {
            epoch: shard.epoch,
            followed: shard.epoch,
            role,
            phase: match master {
                None => NodePhase::Waiting,
                Some(_) if node.id >= self.slow_from => NodePhase::Syncing,
                Some(_) => NodePhase::Ready,
            },
            nonce: self.ms,
            fenced: role == NodeRole::Master
                && shard.switchover.is_some_and(|it| it.phase != SwitchoverPhase::CatchUp),
            endpoint_bound: role == NodeRole::Master,
            set_version: shard.set_version,
            set_held: shard.set_version,
            link: (role == NodeRole::Replica).then_some(link),
            usage: Some(Usage { data_bytes: self.data_bytes, keys: 1, ..Usage::default() }),
            ..NodeState::waiting(CLUSTER, node.shard, node.id, node.incarnation)
        };
        let process = ProcessState::Running { process: ProcessId { pid: node.id.0, started: 1 } };
        NodeReport {
            process,
            address: Some(format!("10.9.9.9:{}", 20_000 + node.id.0)),
            state: Some(state),
            ..report
        }
    }

    pub(super) fn report(&self, host: &str) -> HostReport {
        let agent = Agent { start: 1, pid: 1, seq: self.ms, ..Agent::default() };
        HostReport {
            place: self.state.hosts[host].place.clone(),
            revision: self.state.revision,
            nodes: self.state.nodes_of(host).map(|node| self.node(node)).collect(),
            ..HostReport::new(CLUSTER, host, agent)
        }
    }

    pub(super) fn accept(&mut self, host: &str) {
        self.observed
            .accept(CLUSTER, &self.state, &self.report(host), self.now())
            .expect("in order");
    }

    /// Half a second passes, and each live host reports. There is no sweep.
    pub(super) fn round(&mut self) {
        self.ms += 500;
        let live = self.state.hosts.keys().filter(|host| !self.lost.contains(*host));
        for host in Vec::from_iter(live.cloned()) {
            self.accept(&host);
            let plan = decide_urgent(
                &self.state,
                &self.observed,
                &self.state.shards_on(&host),
                self.now(),
            );
            if !plan.is_empty() {
                self.apply(plan);
            }
        }
    }

    pub(super) fn sweep(&mut self) -> Vec<Command> {
        let now = self.now();
        checked_plan(&self.state, &mut self.observed, now)
    }

    /// Rounds and sweeps, until two in a row change nothing.
    pub(super) fn settle(&mut self) {
        let (mut calm, begun) = (0, self.ms);
        while calm < 2 {
            assert!(self.ms - begun < 600_000, "no end: {:?}", self.sweep());
            let revision = self.state.revision;
            self.round();
            let plan = self.sweep();
            self.apply(plan);
            calm = if self.state.revision == revision && self.orphans().is_empty() {
                calm + 1
            } else {
                0
            };
        }
    }

    /// Loses the host of the first master. Returns the shards whose master was there.
    pub(super) fn lose_host(&mut self) -> Vec<ShardId> {
        let master = self.state.shards[&ShardId(0)].master().expect("a master");
        self.lost.insert(self.state.nodes[&master].host.clone());
        self.orphans()
    }

    /// The shards without a master on a live host.
    pub(super) fn orphans(&self) -> Vec<ShardId> {
        let is_live = |node| !self.lost.contains(&self.state.nodes[&node].host);
        let orphans = self.state.shards.values().filter(|it| !it.master().is_some_and(is_live));
        orphans.map(|shard| shard.id).collect()
    }
}
