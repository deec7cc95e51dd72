//! Masters of an instance with several shards: failovers bring them together on a host, and planned switchovers bring them apart.

use api::{Cause, HostReport, NodePhase, NodeRole, ProcessId, ProcessState, ReportNumber};
use base::{NodeId, ShardId, Tick};
use planner::observed::Observed;
use planner::reconcile::decide;
use planner::resharding::model::Scaling;
use planner::state::{Command, State};
use serde_json::{Value, json};

use crate::sharded::{promote, world};
use crate::state::{apply, record};
use crate::world::CLUSTER;

/// The instance `shop`, whose hosts and nodes do as they are ordered. Its shards have nodes 1 and 2 on hosts a and b, 3 and 4 on c and a, 5
/// and 6 on b and c.
#[derive(Clone)]
struct Shop {
    state: State,
    observed: Observed,
    seconds: u64,
}

fn process(node: NodeId) -> ProcessId {
    ProcessId { pid: node.0, started: 1 }
}

impl Shop {
    /// These nodes are masters since a failover.
    fn new(masters: [u32; 3]) -> Shop {
        let mut state = world();
        (0..).zip(masters).for_each(|(shard, node)| promote(&mut state, shard, node));
        Shop { state, observed: Observed::new(Tick(0)), seconds: 0 }
    }

    fn now(&self) -> Tick {
        Tick(0).plus_ms(self.seconds * 1000)
    }

    fn node(&self, id: NodeId) -> Value {
        let node = &self.state.nodes[&id];
        let shard = &self.state.shards[&node.shard];
        let leads = shard.master() == Some(id);
        json!({
            "node": id, "process": ProcessState::Running { process: process(id) },
            "state": {
                "cluster": CLUSTER, "shard": node.shard, "node": id, "incarnation": node.incarnation,
                "epoch": shard.epoch, "role": if leads { NodeRole::Master } else { NodeRole::Replica },
                "phase": NodePhase::Ready, "opid": 5, "opid_epoch": 1, "nonce": self.seconds,
                "endpoint_bound": leads, "lease_ms_left": leads.then_some(1000),
                "set_held": shard.set_version, "link": (!leads).then(|| json!({"up": true})),
            },
        })
    }

    /// A second passes, and all hosts report.
    fn pass(&mut self) {
        self.seconds += 1;
        let now = self.now();
        for (name, host) in &self.state.hosts {
            let nodes: Vec<Value> =
                self.state.nodes_of(name).map(|node| self.node(node.id)).collect();
            let report = json!({
                "cluster": CLUSTER, "host": name, "place": host.place, "nodes": nodes,
                "agent": {"start": 1, "pid": 1, "seq": self.seconds},
            });
            let report: HostReport = serde_json::from_value(report).expect("a report");
            self.observed.accept(CLUSTER, &self.state, &report, now).expect("a good report");
        }
    }

    /// What is decided now. A switchover is completed at once; the reasons of those that began.
    fn act(&mut self) -> Vec<String> {
        let (mut reasons, now) = (Vec::new(), self.now());
        for command in decide(&self.state, &self.observed, now) {
            apply(&mut self.state, command.clone()).expect("it is of this state");
            let Command::StartSwitchover { shard, epoch: from_epoch, target, reason, .. } = command
            else {
                continue;
            };
            reasons.push(reason);
            self.observed.refresh(&self.state, now);
            let promote = Command::Promote {
                shard,
                from_epoch,
                node: target,
                process: process(target),
                report: ReportNumber::default(),
                record: record(Cause::Requested),
            };
            apply(&mut self.state, promote).expect("the target took over");
        }
        reasons
    }

    /// Until a master is about to move, for three minutes at most; whether one is.
    fn until_move(&mut self) -> bool {
        (0..180).any(|_| {
            self.pass();
            let mut next = self.clone();
            let moves = !next.act().is_empty();
            if !moves {
                *self = next;
            }
            moves
        })
    }

    fn hosts_of_masters(&self) -> Vec<&str> {
        let masters = self.state.shards.values().filter_map(|shard| shard.master());
        let mut hosts: Vec<&str> = masters.map(|id| self.state.nodes[&id].host.as_str()).collect();
        hosts.sort_unstable();
        hosts
    }
}

#[test]
fn masters_that_failovers_have_brought_together_move_apart() {
    let mut shop = Shop::new([1, 4, 5]);
    assert!(shop.until_move());
    assert!(shop.seconds >= 60, "whoever was lost may be lost again: {} s", shop.seconds);
    assert_eq!(shop.act(), ["host a has 2 masters of shop, and host c has 0"]);
    let event = shop.state.events.iter().rev().nth(1).expect("its start, before the new master");
    assert!(event.message.ends_with("host a has 2 masters of shop, and host c has 0"));
    assert_eq!(shop.state.shards[&ShardId(1)].master(), Some(NodeId(3)));
}

/// Wherever they are at first, each moves once at most, and all stay in the end.
#[test]
fn masters_do_not_go_back_and_forth() {
    for first in [1, 2] {
        for second in [3, 4] {
            for third in [5, 6] {
                let masters = [first, second, third];
                let mut shop = Shop::new(masters);
                let mut moves = 0;
                while shop.until_move() {
                    moves += shop.act().len();
                    assert!(moves <= masters.len(), "{masters:?}");
                }
                assert_eq!(shop.hosts_of_masters(), ["a", "b", "c"], "{masters:?}");
            }
        }
    }
}

#[test]
fn masters_stay_while_something_speaks_against_a_move() {
    let mut shop = Shop::new([1, 4, 5]);
    assert!(shop.until_move());
    let check = |what: &str, change: &dyn Fn(&mut Shop)| {
        let mut shop = shop.clone();
        change(&mut shop);
        assert_eq!(shop.act(), [""; 0], "{what}");
    };
    check("slots are about to move", &|shop| {
        let shards = shop.state.shards.values();
        let parts = shards.map(|shard| (shard.id, shard.slots.len())).collect();
        shop.state
            .scalings
            .insert("shop".into(), Scaling { parts, slots: 1, is_forced: false, given_up: None });
    });
    check("a replica is not in sync", &|shop| {
        let shard = shop.state.shards.get_mut(&ShardId(2)).expect("a shard");
        shard.in_sync.remove(&NodeId(6));
    });
    check("the other node is wanted less", &|shop| {
        shop.state.nodes.get_mut(&NodeId(3)).expect("a node").priority = 200;
    });
    check("the other host is in no such zone", &|shop| {
        shop.state.instances.get_mut("shop").expect("an instance").prefer_zone = "z".into();
        shop.state.hosts.get_mut("a").expect("a host").place.zone = "z".into();
        shop.observed.hosts.get_mut("a").expect("a host").place.zone = "z".into();
    });
    check("the other host is being drained", &|shop| {
        shop.state.hosts.get_mut("c").expect("a host").draining = true;
    });
    check("another master has just moved", &|shop| {
        let now = shop.now();
        let seen = shop.observed.shards.get_mut(&ShardId(2)).expect("a shard");
        seen.switched_at = Some(now);
    });
}
