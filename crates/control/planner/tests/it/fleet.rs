//! Many hosts: a report decides for the shards of its host, and a sweep decides for everything.

use std::collections::BTreeSet;

use api::{HostReport, NodePhase, NodeRole, Place, ProcessId, ProcessState};
use base::{ShardId, Tick};
use planner::observed::{Moving, Observed};
use planner::reconcile::{decide, decide_urgent};
use planner::state::{Command, EVENTS_COUNT_MAX, Node, State};
use serde_json::{Value, json};

use crate::state::{apply, create};
use crate::world::CLUSTER;

/// The plan of a sweep. Checks that an urgent step for all shards has the same commands for masters and in-sync sets, in the same order.
pub(crate) fn checked_plan(state: &State, observed: &mut Observed, now: Tick) -> Vec<Command> {
    let shards = BTreeSet::from_iter(state.shards.keys().copied());
    observed.refresh_shards(state, &shards, now);
    let urgent = decide_urgent(state, observed, &shards, now);
    observed.refresh(state, now);
    let plan = decide(state, observed, now);
    let mut urgent = urgent.iter().peekable();
    for command in &plan {
        let must_be_urgent = matches!(
            command,
            Command::Promote { .. }
                | Command::Suspect { .. }
                | Command::Vacate { .. }
                | Command::JoinInSync { .. }
                | Command::AddInSync { .. }
                | Command::RemoveInSync { .. }
                | Command::FenceSwitchover { .. }
                | Command::AbortSwitchover { .. }
        );
        assert!(urgent.next_if_eq(&command).is_some() || !must_be_urgent, "late: {command:?}");
    }
    assert_eq!(urgent.next(), None, "a sweep would not decide this");
    plan
}

/// Hosts whose nodes obey at once.
struct Fleet {
    state: State,
    observed: Observed,
    ms: u64,
    lost: BTreeSet<String>,
}

impl Fleet {
    /// The hosts `h0`, `h1` and so on, with two standard instances for each host. All replicas are in sync.
    fn new(hosts: u8) -> Fleet {
        let mut state = State::default();
        for number in 0..hosts {
            let place = Place { address: Some([10, 0, 1, number].into()), ..Place::default() };
            apply(&mut state, Command::JoinHost { host: format!("h{number}"), place })
                .expect("a new host");
        }
        for number in 0..2 * u16::from(hosts) {
            let endpoint = format!("host:{}", 7000 + number);
            apply(&mut state, create(&format!("i{number}"), 1, &endpoint)).expect("room");
        }
        let observed = Observed::new(Tick(0));
        let mut fleet = Fleet { state, observed, ms: 0, lost: BTreeSet::new() };
        (0..8).for_each(|_| fleet.round());
        assert!(fleet.state.shards.values().all(|shard| shard.in_sync.len() == 2));
        fleet
    }

    fn now(&self) -> Tick {
        Tick(0).plus_ms(self.ms)
    }

    fn node(&self, node: &Node) -> Value {
        let shard = &self.state.shards[&node.shard];
        let master = shard.mastership.holder().map(|(id, _)| &self.state.nodes[&id]);
        let role = match master {
            None => NodeRole::None,
            Some(master) if master.id == node.id => NodeRole::Master,
            Some(_) => NodeRole::Replica,
        };
        let is_up = master.is_some_and(|master| !self.lost.contains(&master.host));
        let link = json!({"up": is_up, "silent_ms": if is_up { 0 } else { 2000 }});
        let process = ProcessId { pid: node.id.0, started: 1 };
        json!({
            "node": node.id, "process": ProcessState::Running { process }, "revision": self.state.revision,
            "address": format!("10.0.0.1:{}", 20_000 + node.id.0),
            "state": {
                "cluster": CLUSTER, "shard": node.shard, "node": node.id, "incarnation": node.incarnation,
                "epoch": shard.epoch, "followed": shard.epoch, "role": role, "opid": 0, "opid_epoch": 0,
                "phase": if master.is_some() { NodePhase::Ready } else { NodePhase::Waiting },
                "nonce": self.ms, "endpoint_bound": role == NodeRole::Master, "set_held": shard.set_version,
                "link": (role == NodeRole::Replica).then_some(link),
            },
        })
    }

    fn accept(&mut self, host: &str) {
        let nodes = Vec::from_iter(self.state.nodes_of(host).map(|node| self.node(node)));
        let report = json!({
            "cluster": CLUSTER, "host": host, "place": self.state.hosts[host].place, "nodes": nodes,
            "agent": {"start": 1, "pid": 1, "seq": self.ms}, "revision": self.state.revision,
        });
        let report: HostReport = serde_json::from_value(report).expect("a report");
        self.observed.accept(CLUSTER, &self.state, &report, self.now()).expect("in order");
    }

    /// Half a second passes, and each live host reports. There is no sweep.
    fn round(&mut self) {
        self.ms += 500;
        let live = self.state.hosts.keys().filter(|host| !self.lost.contains(*host));
        for host in Vec::from_iter(live.cloned()) {
            self.accept(&host);
            let shards = self.state.shards_on(&host);
            for command in decide_urgent(&self.state, &self.observed, &shards, self.now()) {
                apply(&mut self.state, command).expect("in time");
            }
        }
    }

    fn sweep(&mut self) -> Vec<Command> {
        let now = self.now();
        checked_plan(&self.state, &mut self.observed, now)
    }

    /// Loses the host of the first master. Returns the shards whose master was there.
    fn lose_host(&mut self) -> Vec<ShardId> {
        let master = self.state.shards[&ShardId(0)].master().expect("a master");
        self.lost.insert(self.state.nodes[&master].host.clone());
        self.orphans()
    }

    /// The shards without a master on a live host.
    fn orphans(&self) -> Vec<ShardId> {
        let is_live = |node| !self.lost.contains(&self.state.nodes[&node].host);
        let orphans = self.state.shards.values().filter(|it| !it.master().is_some_and(is_live));
        orphans.map(|shard| shard.id).collect()
    }
}

#[test]
fn reports_alone_replace_the_masters_of_a_lost_host() {
    let mut fleet = Fleet::new(12);
    assert!(!fleet.lose_host().is_empty());
    (0..6).for_each(|_| fleet.round());
    assert_eq!(fleet.orphans(), []);
}

#[test]
fn a_report_updates_only_the_shards_of_its_host() {
    for hosts in [4, 16] {
        let mut fleet = Fleet::new(hosts);
        fleet.observed = Observed::new(fleet.now());
        fleet.accept("h1");
        assert_eq!(fleet.observed.shards.len(), 4, "{hosts} hosts");
    }
}

#[test]
fn repeated_pauses_of_the_leader_keep_no_lost_host_alive() {
    let mut fleet = Fleet::new(4);
    assert!(!fleet.lose_host().is_empty());
    let pause = |fleet: &mut Fleet, ms| {
        fleet.ms += ms;
        fleet.observed.forgive_pause(ms, fleet.now());
    };
    for _ in 0..2 {
        pause(&mut fleet, 60_000);
        assert_eq!(fleet.sweep(), [], "a pause is no silence");
    }
    for _ in 0..10 {
        fleet.round();
        pause(&mut fleet, 600);
    }
    assert_eq!(fleet.orphans(), []);
}

#[test]
fn the_nodes_of_a_drained_host_spread_evenly() {
    let mut fleet = Fleet::new(8);
    let replica = fleet.state.shards[&ShardId(0)].nodes[1];
    let host = fleet.state.nodes[&replica].host.clone();
    apply(&mut fleet.state, Command::DrainHost { host, draining: true }).unwrap();
    let target = |command| match command {
        Command::AddNode { host, .. } | Command::PlaceNode { host, .. } => Some(host),
        _ => None,
    };
    let targets = Vec::from_iter(fleet.sweep().into_iter().filter_map(target));
    assert!(targets.len() >= 2, "{targets:?}");
    assert_eq!(BTreeSet::from_iter(&targets).len(), targets.len(), "{targets:?}");
}

#[test]
fn a_promotion_whose_event_was_dropped_is_not_completed_for_ever() {
    let mut fleet = Fleet::new(2);
    let (event, now) = (fleet.state.events_made, fleet.now());
    let moving = Moving { event, decided: now, committed: now };
    fleet.observed.shards.get_mut(&ShardId(0)).unwrap().moving = Some(moving);
    assert!(matches!(fleet.sweep()[..], [Command::CompleteMove { .. }]));
    for _ in 0..EVENTS_COUNT_MAX {
        let command = Command::PreferZone { name: "i0".into(), zone: String::new() };
        apply(&mut fleet.state, command).unwrap();
    }
    assert_eq!(fleet.sweep(), []);
}
