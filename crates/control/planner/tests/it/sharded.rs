//! Instances of the cluster edition: how they are made, and what their nodes and proxies are told.

use std::collections::BTreeMap;

use api::{Cause, Edition, NodeOrder, Place, ProcessId, ReportNumber, Role};
use base::routes::NodeRoute;
use base::{Epoch, NodeId, ProxyId, ShardId};
use planner::orders::{orders, proxy_orders};
use planner::placement::addresses::tls_clash;
use planner::resharding::routes::{SlotMaps, routes};
use planner::state::{Command, Rejected, State};

use crate::state::{apply, create, record};

pub(crate) fn create_cluster(shards: u64, proxies: u16, taken: &[u16]) -> Command {
    let mut instance = create("shop", 1, "host:6400");
    if let Command::CreateInstance { edition, share_hosts, .. } = &mut instance {
        (*edition, *share_hosts) = (Edition::Cluster, false);
    }
    let (instance, hash_seeds) = (Box::new(instance), (1..=shards).collect());
    Command::CreateCluster { instance, hash_seeds, proxies, taken: taken.iter().copied().collect() }
}

pub(crate) fn hosts(names: &[&str]) -> State {
    let mut state = State::default();
    for (host, last) in names.iter().zip(1..) {
        let place = Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
        apply(&mut state, Command::JoinHost { host: (*host).into(), place }).expect("join");
    }
    state
}

/// Three shards with a replica each, and two proxies, on three hosts. The nodes have said where they are.
pub(crate) fn world() -> State {
    let mut state = hosts(&["a", "b", "c"]);
    apply(&mut state, create_cluster(3, 2, &[])).expect("create");
    let nodes: Vec<(NodeId, String)> =
        state.nodes.values().map(|node| (node.id, node.host.clone())).collect();
    for (node, host) in nodes {
        let address = state.hosts[&host].place.address.expect("it has one");
        let address = format!("{address}:{}", 40_000 + node.0);
        apply(&mut state, Command::SetAddress { node, address }).expect("address");
    }
    state
}

pub(crate) fn promote(state: &mut State, shard: u32, node: u32) {
    let command = promotion(state, shard, node);
    apply(state, command).expect("promote");
}

pub(crate) fn promotion(state: &State, shard: u32, node: u32) -> Command {
    let shard = ShardId(shard);
    Command::Promote {
        shard,
        from_epoch: state.shards[&shard].epoch,
        node: NodeId(node),
        process: ProcessId { pid: node, started: 1 },
        report: ReportNumber::default(),
        record: record(Cause::Forced),
    }
}

pub(crate) fn order(state: &State, node: u32) -> NodeOrder {
    let host = &state.nodes[&NodeId(node)].host;
    let found = orders(state, host).into_iter().find(|order| order.node == NodeId(node));
    found.expect("an order")
}

#[test]
fn shards_share_the_slots_and_their_nodes_have_ports_of_their_own() {
    let state = world();
    let shards = state.shards.values().map(|shard| (shard.slots.to_string(), shard.hash_seed));
    let shards: Vec<(String, u64)> = shards.collect();
    let slots = ["0-5460", "5461-10922", "10923-16383"].map(str::to_owned);
    assert_eq!(shards, Vec::from_iter(slots.into_iter().zip(1..)));
    let nodes: Vec<(&str, u16)> = state
        .nodes
        .values()
        .map(|node| (node.host.as_str(), node.client.expect("a port")))
        .collect();
    // The first of each pair is to be master.
    let expect = [("a", 0), ("b", 0), ("c", 0), ("a", 1), ("b", 1), ("c", 1)];
    assert_eq!(nodes, expect.map(|(host, next)| (host, 16_400 + next)));
    assert_eq!(state.endpoints(&state.instances["shop"]), ["10.0.0.1:6400", "10.0.0.2:6400"]);
    let told = &state.events.back().expect("an event").message;
    assert!(told.contains("3 shards, 2 proxies, endpoint 10.0.0.1:6400"), "{told}");
}

#[test]
fn a_port_has_one_owner() {
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create("cache", 1, "host:16401")).expect("create");
    apply(&mut state, create_cluster(1, 1, &[16_400])).expect("create");
    let ports: Vec<Option<u16>> = state.nodes.values().map(|node| node.client).collect();
    assert_eq!(ports, [None, None, Some(16_402), Some(16_402)]);
    let refused = apply(&mut state, create("late", 1, "host:16402")).expect_err("taken");
    assert!(refused.to_string().contains("belongs to node-3"), "{refused}");
}

#[test]
fn a_port_for_tls_has_one_owner() {
    let mut state = hosts(&["a", "b"]);
    let mut cache = create("cache", 1, "host:7000");
    if let Command::CreateInstance { params, .. } = &mut cache {
        params.insert("tls-port".into(), "16400".into());
    }
    apply(&mut state, cache).expect("create");
    apply(&mut state, create_cluster(1, 1, &[])).expect("create");
    let ports: Vec<Option<u16>> = state.nodes.values().map(|node| node.client).collect();
    assert_eq!(ports, [None, None, Some(16_401), Some(16_401)]);
    for (endpoint, tls_port, owner) in [
        ("host:16400", None, Some("cache")),
        ("host:7001", Some(16_400), Some("cache")),
        ("10.0.0.2:7001", Some(6400), Some("shop")),
        ("host:7001", Some(7002), None),
        ("vip:10.0.0.100:16400", Some(7000), None),
    ] {
        let clash = tls_clash(&state, "other", endpoint, tls_port);
        let told = clash.map(|clash| clash.to_string()).unwrap_or_default();
        assert_eq!(told.split("belongs to instance ").nth(1), owner, "{endpoint}: {told}");
    }
    assert_eq!(tls_clash(&state, "cache", "host:7000", Some(16_400)), None, "its own");
}

/// Of two instances that are made at the same moment, each is possible when it is asked for.
#[test]
fn ports_for_tls_are_compared_when_a_command_is_applied() {
    let with_tls = |name: &str, port: u16, tls_port: u16| {
        let mut command = create(name, 1, &format!("host:{port}"));
        if let Command::CreateInstance { params, .. } = &mut command {
            params.insert("tls-port".into(), tls_port.to_string());
        }
        command
    };
    let apart = |command: Command| Command::KeepApart { command: Box::new(command) };
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, apart(with_tls("cache", 7000, 7001))).expect("create");
    apply(&mut state, apart(create_cluster(1, 1, &[]))).expect("create");
    let before = state.clone();
    let mut refuse = |command: Command, owner: &str| {
        let refused = apply(&mut state, apart(command)).expect_err("taken").to_string();
        assert!(refused.ends_with(&format!("belongs to instance {owner}")), "{refused}");
        assert_eq!(state, before);
    };
    refuse(with_tls("late", 7001, 7002), "cache");
    refuse(with_tls("late", 7002, 7001), "cache");
    refuse(with_tls("late", 7002, 7000), "cache");
    refuse(with_tls("late", 7002, 16_400), "shop");
    refuse(Command::SetEndpoint { name: "shop".into(), endpoint: "host:7001".into() }, "cache");
    apply(&mut state, apart(with_tls("late", 7002, 7003))).expect("create");
}

#[test]
fn each_shard_needs_as_many_hosts_as_nodes() {
    let mut state = hosts(&["a"]);
    let before = state.clone();
    let refused = apply(&mut state, create_cluster(3, 2, &[]));
    assert_eq!(refused, Err(Rejected::FewHosts { nodes: 2, hosts: 1 }));
    assert_eq!(state, before);
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create_cluster(0, 2, &[])).expect_err("no shard");
}

#[test]
fn a_master_serves_at_its_own_port_and_proxies_at_the_endpoint() {
    let mut state = world();
    promote(&mut state, 0, 1);
    let master = order(&state, 1);
    let Role::Master { endpoint, .. } = master.role else { panic!("{:?}", master.role) };
    assert_eq!(endpoint, "10.0.0.1:16400");
    assert_eq!(master.client, endpoint.parse().ok());
    assert_eq!((master.endpoint, master.readers), ("10.0.0.1:6400".parse().ok(), None));
    let replica = order(&state, 2);
    assert_eq!(replica.client, "10.0.0.2:16400".parse().ok());
    let listen = |state: &State, host: &str| {
        let orders = proxy_orders(state, host).into_iter();
        orders.map(|order| (order.proxy, order.listen.to_string())).collect::<Vec<_>>()
    };
    assert_eq!(listen(&state, "b"), [(ProxyId(2), "10.0.0.2:6400".to_owned())]);
    assert!(listen(&state, "c").is_empty());

    apply(&mut state, Command::DeleteInstance { name: "shop".into() }).expect("delete");
    assert!(listen(&state, "b").is_empty(), "it ends when no order names it");
    assert_eq!(order(&state, 2).role, Role::Removed);
}

#[test]
fn routes_lead_to_masters_in_good_standing() {
    let mut state = world();
    let told = |state: &State| {
        let routes = routes(state, "c").remove("shop").expect("its nodes are there");
        assert_eq!(routes.version, state.revision);
        routes.shards
    };
    let ids = |routes: &[NodeRoute]| routes.iter().map(|route| route.node.0).collect::<Vec<_>>();
    assert_eq!(told(&state).len(), 3);
    assert!(told(&state).iter().all(|route| route.master.is_none()));

    promote(&mut state, 0, 1);
    let route = told(&state).remove(0);
    let master = route.master.expect("it has one");
    assert_eq!((master.node, master.host.as_str()), (NodeId(1), "a"));
    assert_eq!(master.address, "10.0.0.1:40001".parse().unwrap());
    assert_eq!(master.client, "10.0.0.1:16400".parse().unwrap());
    assert!(route.replicas.is_empty(), "the other one has nothing yet");

    let (shard, epoch, node) = (ShardId(0), Epoch(1), NodeId(2));
    apply(&mut state, Command::JoinInSync { shard, epoch, node }).expect("join");
    let (version, reason) = (state.shards[&shard].set_version, String::new());
    apply(&mut state, Command::AddInSync { shard, epoch, node, version, reason }).expect("add");
    assert_eq!(ids(&told(&state)[0].replicas), [2]);

    let (cause, record) = (Cause::MasterHung, record(Cause::MasterHung));
    apply(&mut state, Command::Suspect { shard, epoch, cause, record }).expect("suspect");
    assert!(told(&state)[0].master.is_none(), "it may write for a moment, and loses what it takes");
    promote(&mut state, 0, 2);
    let master = told(&state).remove(0).master.expect("it has one");
    assert_eq!(master.node, NodeId(2));

    let restored = state.after_loss();
    assert!(routes(&restored, "c").is_empty(), "those that are known go on to hold");
}

#[test]
fn an_agent_is_sent_a_slot_map_when_it_lacks_what_that_says() {
    let mut state = world();
    let mut maps = SlotMaps::default();
    let holds = |version: u64| BTreeMap::from([("shop".to_owned(), version)]);
    let first = state.revision;
    let news = maps.for_agent(&state, "a", &BTreeMap::new());
    assert_eq!((news.new["shop"].version, news.same.len()), (first, 0));

    // Of no matter to clients.
    apply(&mut state, Command::NoteData { node: NodeId(1) }).expect("note");
    let news = maps.for_agent(&state, "a", &holds(first));
    assert_eq!((news.new.len(), news.same), (0, holds(first)));
    let news = maps.for_agent(&state, "a", &BTreeMap::new());
    assert_eq!(news.new["shop"].version, state.revision, "an older agent gets all of it");
    let news = SlotMaps::default().for_agent(&state, "a", &holds(first));
    assert_eq!(news.new.len(), 1, "a new leader does not know what it said then");

    promote(&mut state, 0, 1);
    for held in [first, state.revision - 1, state.revision + 1] {
        let news = maps.for_agent(&state, "a", &holds(held));
        assert_eq!((news.new["shop"].version, news.same.len()), (state.revision, 0), "{held}");
    }
    let news = maps.for_agent(&state, "a", &holds(state.revision));
    assert_eq!((news.new.len(), news.same), (0, holds(state.revision)));
}

#[test]
fn other_instances_need_no_routes() {
    let state = crate::state::world();
    assert!(routes(&state, "a").is_empty() && proxy_orders(&state, "a").is_empty());
    assert_eq!(order(&state, 1).client, None);
}

#[test]
fn a_host_with_a_proxy_goes_only_by_a_persons_word() {
    let mut state = hosts(&["a", "b", "c"]);
    apply(&mut state, create_cluster(1, 3, &[])).expect("create");
    assert!(state.nodes_of("c").next().is_none());
    let remove = |lost| Command::RemoveHost { host: "c".into(), lost };
    let refused = apply(&mut state, remove(false)).expect_err("it has clients");
    assert!(refused.to_string().contains("proxy-3"), "{refused}");
    apply(&mut state, remove(true)).expect("lost");
    assert_eq!(state.proxies.keys().copied().collect::<Vec<_>>(), [1, 2].map(ProxyId));
    let add = |proxy: u32| Command::AddProxy {
        proxy: ProxyId(proxy),
        instance: "shop".into(),
        host: "a".into(),
        reason: "because".into(),
    };
    apply(&mut state, add(3)).expect_err("numbers are never reused");
    apply(&mut state, add(4)).expect("the next one");
    apply(&mut state, add(4)).expect_err("said twice it counts once");
}

#[test]
fn a_new_node_gets_a_port_and_shares_a_host_only_where_that_is_accepted() {
    let mut state = world();
    promote(&mut state, 0, 1);
    let place = |host: &str| Command::PlaceNode {
        shard: ShardId(0),
        epoch: Epoch(1),
        host: host.into(),
        reason: "because".into(),
        taken: [16_402].into(),
    };
    apply(&mut state, place("b")).expect_err("it has one");
    apply(&mut state, place("c")).expect("a free host");
    assert_eq!(state.nodes[&NodeId(7)].client, Some(16_403));

    // One machine that no other reaches.
    let mut state = State::default();
    apply(&mut state, Command::JoinHost { host: "a".into(), place: Place::default() }).unwrap();
    apply(&mut state, create_cluster(1, 1, &[])).expect("create");
    promote(&mut state, 0, 1);
    let more = Command::SetReplicas { name: "shop".into(), replicas: 2 };
    apply(&mut state, more).expect("there is room");
    apply(&mut state, place("a")).expect("a third node");
    let ports: Vec<Option<u16>> = state.nodes.values().map(|node| node.client).collect();
    assert_eq!(ports, [16_400, 16_401, 16_403].map(Some));
}

#[test]
fn a_state_of_an_earlier_version_opens() {
    let state = crate::state::world();
    let mut json = serde_json::to_value(&state).expect("JSON");
    let fields = [
        ("", &["proxies", "proxies_made", "moves", "moves_made", "scalings", "leftovers"][..]),
        ("", &["conversions"]),
        ("/instances/cache", &["proxies", "share_hosts"]),
        ("/shards/shard-0", &["slots"]),
        ("/nodes/node-1", &["client"]),
    ];
    for (place, names) in fields {
        let object = json.pointer_mut(place).and_then(|value| value.as_object_mut());
        let object = object.expect("an object");
        for name in names {
            object.remove(*name).unwrap_or_else(|| panic!("{place} has no {name}"));
        }
    }
    let old: State = serde_json::from_value(json).expect("an older state");
    assert_eq!(old, state);
    assert_eq!(old.shards[&ShardId(0)].slots.to_string(), "0-16383");
}
