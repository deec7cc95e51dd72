//! Config servers that know an older state find out what became of an instance since.

use std::collections::BTreeSet;

use api::{Edition, HostReport, NodeRole, ProcessId, ProcessState, Role};
use base::routes::Routes;
use base::{Incarnation, NodeId, ProxyId, ShardId, SlotSet, Tick};
use planner::edition::model::Conversion;
use planner::observed::Observed;
use planner::orders::proxy_orders;
use planner::reconcile::decide;
use planner::resharding::routes::routes;
use planner::state::{Command, State};
use serde_json::json;

use crate::sharded::{self, order};
use crate::state::{apply, world};
use crate::world::CLUSTER;

/// All leases of the former config servers are over by then.
const NOW: Tick = Tick(10_000_000_000);

/// The instance `cache`, which was a standard one, with proxies.
fn with_proxies() -> State {
    let (name, silent, taken) = ("cache".to_owned(), BTreeSet::new(), BTreeSet::new());
    let mut state = world();
    let edition = Edition::Cluster;
    apply(&mut state, Command::StartConversion { name: name.clone(), edition, proxies: 2, silent })
        .expect("start");
    apply(&mut state, Command::EndConversion { name, taken }).expect("end");
    state
}

/// Host `a` reports: its node 1 acts as master of the first shard, a proxy listens beside it, and it holds this map of the instance.
fn hear(state: &State, observed: &mut Observed, map: Option<(&str, &Routes)>) {
    let process = ProcessState::Running { process: ProcessId { pid: 7, started: 1 } };
    let report = json!({
        "cluster": CLUSTER, "host": "a", "agent": {"start": 1, "pid": 1, "seq": 1},
        "revision": state.revision,
        "nodes": [{"node": NodeId(1), "process": process, "state": {
            "cluster": CLUSTER, "shard": ShardId(0), "node": NodeId(1), "incarnation": Incarnation(1),
            "epoch": 1, "role": NodeRole::Master, "opid": 5, "nonce": 1,
            "endpoint_bound": true, "lease_ms_left": 1000,
        }}],
        "proxies": [{"proxy": ProxyId(1), "process": process, "state": {"listens": "127.0.0.1:7000"}}],
    });
    let mut report: HostReport = serde_json::from_value(report).expect("a report");
    report.routes = map.into_iter().map(|(name, map)| (name.to_owned(), map.clone())).collect();
    observed.accept(CLUSTER, state, &report, NOW).expect("a good report");
}

/// Another host reports, which has nothing to say.
fn hear_other(state: &State, observed: &mut Observed, host: &str) {
    let report = json!({
        "cluster": CLUSTER, "host": host, "agent": {"start": 1, "pid": 1, "seq": 1},
        "revision": state.revision, "nodes": [],
    });
    let report: HostReport = serde_json::from_value(report).expect("a report");
    observed.accept(CLUSTER, state, &report, NOW).expect("a good report");
}

/// Does what is decided about the older state; returns what that was.
fn step(state: &mut State, observed: &Observed) -> Vec<&'static str> {
    let mut done = Vec::new();
    for command in decide(state, observed, NOW) {
        let what = match &command {
            Command::RecallOwner { .. } => "owner",
            Command::RecallSlots { .. } => "slots",
            Command::Settle { .. } => "master",
            _ => continue,
        };
        apply(state, command).expect(what);
        done.push(what);
    }
    done
}

fn endpoint_of_master(state: &State) -> String {
    match order(state, 1).role {
        Role::Master { endpoint, .. } => endpoint,
        role => panic!("{role:?}"),
    }
}

#[test]
fn an_instance_that_got_proxies_since_goes_on_with_them() {
    let map = routes(&with_proxies(), "a").remove("cache").expect("a map");
    let client = map.shards[0].master.as_ref().expect("a master").client;
    let (mut state, mut observed) = (world().after_loss(), Observed::new(Tick(0)));
    assert_eq!(step(&mut state, &observed), [""; 0], "nobody was heard");
    hear(&state, &mut observed, Some(("cache", &map)));
    assert_eq!(step(&mut state, &observed), ["owner"]);
    let cache = &state.instances["cache"];
    assert_eq!((cache.edition, cache.proxies), (Edition::Cluster, 1));
    assert_eq!(state.proxies[&ProxyId(1)].host, "a");
    assert_eq!(step(&mut state, &observed), ["master"], "another host may be lost");
    assert_eq!(endpoint_of_master(&state), client.to_string(), "it stays where it is");
    assert!(routes(&state, "a").is_empty() && proxy_orders(&state, "a").is_empty());

    hear_other(&state, &mut observed, "b");
    assert_eq!(step(&mut state, &observed), ["slots"]);
    let known = &routes(&state, "a")["cache"].shards[0];
    assert_eq!(known.master.as_ref().map(|master| master.client), Some(client));
    assert_eq!((known.slots.clone(), proxy_orders(&state, "a").len()), (SlotSet::all(), 1));
}

#[test]
fn an_instance_that_lost_its_proxies_since_goes_on_without() {
    let none = Routes { version: 9, ..Routes::default() };
    let (mut state, mut observed) = (with_proxies().after_loss(), Observed::new(Tick(0)));
    hear(&state, &mut observed, Some(("cache", &none)));
    assert_eq!(step(&mut state, &observed), ["owner"]);
    assert_eq!(state.instances["cache"].edition, Edition::Standard);
    assert_eq!(state.conversions["cache"], Conversion::HadProxies);
    assert!(state.proxies.is_empty() && state.unsure.is_empty());
    assert_eq!(step(&mut state, &observed), ["master"]);
    assert_eq!(endpoint_of_master(&state), "127.0.0.1:7000");
}

/// It had three shards when the copy was made.
#[test]
fn the_shard_that_is_left_has_all_slots() {
    let none = Routes { version: 9, ..Routes::default() };
    let (mut state, mut observed) = (sharded::world().after_loss(), Observed::new(Tick(0)));
    hear(&state, &mut observed, Some(("shop", &none)));
    assert_eq!(step(&mut state, &observed), ["owner"]);
    assert_eq!(state.instances["shop"].shards, [ShardId(0)]);
    assert_eq!((state.shards.len(), state.nodes.len()), (1, 2));
    assert_eq!(state.shards[&ShardId(0)].slots, SlotSet::all());
    assert!(state.deleted_nodes.is_empty(), "no data is removed");
}

#[test]
fn an_instance_that_is_as_it_was_waits_for_no_other_host() {
    let (mut state, mut observed) = (world().after_loss(), Observed::new(Tick(0)));
    hear(&state, &mut observed, None);
    assert_eq!(step(&mut state, &observed), ["slots"]);
    assert_eq!(step(&mut state, &observed), ["master"]);
    assert_eq!(state.instances["cache"].edition, Edition::Standard);
    assert_eq!(endpoint_of_master(&state), "127.0.0.1:7000");
}
