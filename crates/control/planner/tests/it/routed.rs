//! Routed addresses: what nodes, proxies and agents are told, and which hosts may have them.

use api::{Capabilities, Capability, Edition, Role};
use base::{NodeId, ProxyId};
use planner::mastership::{routed, vip};
use planner::orders::proxy_orders;
use planner::state::{Command, Rejected, State};

use crate::sharded::{create_cluster, hosts, order, promote};
use crate::state::{apply, create};
use crate::world::World;

const ENDPOINT: &str = "routed:10.99.0.100:6400";

fn set(endpoint: &str) -> Command {
    Command::SetEndpoint { name: "shop".into(), endpoint: endpoint.into() }
}

fn allowed(state: &State) -> Vec<&str> {
    let hosts = state.hosts.keys().map(String::as_str);
    hosts.filter(|host| !routed::addresses(state, host).is_empty()).collect()
}

#[test]
fn only_the_host_of_the_master_may_have_a_routed_address() {
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create("shop", 1, ENDPOINT)).expect("create");
    assert!(allowed(&state).is_empty());
    promote(&mut state, 0, 1);
    assert_eq!(allowed(&state), [state.nodes[&NodeId(1)].host.as_str()]);
    let Role::Master { endpoint, .. } = order(&state, 1).role else { panic!("no master") };
    assert_eq!(endpoint, "vip:10.99.0.100:6400", "nodes of 0.2.0 read this form");
    assert_eq!(state.endpoints(&state.instances["shop"]), ["10.99.0.100:6400"]);

    for taken in ["routed:10.99.0.100:7000", "vip:10.99.0.100:7000", "routed:10.0.0.1:7000"] {
        let refused = apply(&mut state, create("other", 1, taken));
        assert!(matches!(refused, Err(Rejected::Conflict(_))), "{taken}: {refused:?}");
    }
    apply(&mut state, set("vip:10.99.0.100:6400")).expect("set");
    assert!(allowed(&state).is_empty());
}

#[test]
fn proxies_share_a_routed_address_and_nodes_keep_the_addresses_of_their_hosts() {
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create_cluster(1, 2, &[])).expect("create");
    let client = order(&state, 1).client;
    apply(&mut state, set(ENDPOINT)).expect("set");
    assert_eq!(order(&state, 1).client, client);
    let proxy = proxy_orders(&state, "b").remove(0);
    assert_eq!(proxy.listen.to_string(), "10.99.0.100:6400");
    assert_eq!(proxy.params["bind"], "-10.99.0.100");
    assert_eq!(state.proxy_endpoints(&state.instances["shop"]), ["10.99.0.100:6400"]);
    assert_eq!(allowed(&state), ["a", "b"]);
}

#[test]
fn one_host_has_the_address_of_proxies_until_its_last_proxy_fails() {
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create_cluster(1, 4, &[])).expect("create");
    let client = order(&state, 1).client;
    apply(&mut state, set("vip:10.0.0.100:6400")).expect("set");
    assert_eq!(order(&state, 1).client, client);
    assert_eq!(proxy_orders(&state, "b")[0].params["bind"], "-10.0.0.100");
    assert_eq!(state.proxy_endpoints(&state.instances["shop"]), ["10.0.0.100:6400"]);
    for (host, at, serves, holder) in [
        ("a", 0, true, "a"),
        ("b", 0, true, "a"),
        ("a", 1, true, "a"),
        ("a", 0, false, "a"),
        ("a", 1, false, "b"),
        ("a", 0, true, "b"),
        ("b", 0, false, "a"),
    ] {
        let proxy = state.proxies_on(host).nth(at).expect("two proxies on each host").id;
        apply(&mut state, Command::NoteProxy { proxy, serves }).expect("note");
        let holders = state.hosts.keys().filter(|it| !routed::proxy_vips(&state, it).is_empty());
        assert_eq!(holders.collect::<Vec<_>>(), [holder], "{proxy} serves: {serves}");
    }
}

#[test]
fn the_standby_zone_gets_the_address_when_no_proxy_serves_beside_the_masters() {
    let mut state = hosts(&["a", "b"]);
    state.hosts.iter_mut().for_each(|(name, host)| host.place.zone.clone_from(name));
    apply(&mut state, create_cluster(1, 2, &[])).expect("create");
    apply(&mut state, set(ENDPOINT)).expect("set");
    let instance = state.instances.get_mut("shop").expect("created");
    (instance.prefer_zone, instance.standby_zone) = ("a".into(), "b".into());
    state.proxies.values_mut().for_each(|proxy| proxy.serves = true);
    assert_eq!(allowed(&state), ["a"], "without a master the preferred zone keeps it");

    let on_b = state.nodes.values().find(|node| node.host == "b").expect("a replica").id;
    state.shards.values_mut().for_each(|shard| shard.in_sync.extend([on_b]));
    promote(&mut state, 0, on_b.0);
    assert_eq!(allowed(&state), ["b"]);
    let proxy: ProxyId = state.proxies_on("b").next().expect("a proxy").id;
    apply(&mut state, Command::NoteProxy { proxy, serves: false }).expect("note");
    assert_eq!(allowed(&state), ["a", "b"]);
}

#[test]
fn an_instance_keeps_a_routed_address_when_it_gets_proxies() {
    let mut state = hosts(&["a", "b"]);
    apply(&mut state, create("shop", 1, ENDPOINT)).expect("create");
    let (name, silent) = ("shop".to_owned(), Default::default());
    let start = Command::StartConversion { name, edition: Edition::Cluster, proxies: 2, silent };
    apply(&mut state, start).expect("start");
    assert!(allowed(&state).is_empty(), "the proxies do not have the endpoint yet");
    let end = Command::EndConversion { name: "shop".into(), taken: Default::default() };
    apply(&mut state, end).expect("end");
    assert_eq!(allowed(&state), ["a", "b"]);
}

#[test]
fn older_config_servers_and_agents_get_no_routed_address() {
    let needed = Capabilities::from(Capability::RoutedAddress);
    assert_eq!(set(ENDPOINT).capabilities(), needed);
    assert_eq!(create("shop", 1, ENDPOINT).capabilities(), needed);
    assert_eq!(set("vip:10.0.0.100:6400").capabilities(), Capabilities::NONE);

    let mut world = World::read(
        "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
         node-1 host a runs 10 master 3 ready at 3-500 acts\n\
         node-2 host b runs 20 replica 3 ready at 3-500",
    );
    world.observed.hosts.values_mut().for_each(|host| host.agent.capabilities = Capabilities::ALL);
    let refusal = |world: &World| {
        vip::refusal(&world.desired, &world.observed, ([10, 99, 0, 100].into(), true), world.now)
    };
    assert_eq!(refusal(&world), None);
    world.observed.hosts.get_mut("b").expect("seen").agent.capabilities = Capabilities::NONE;
    let why = refusal(&world).expect("a refusal");
    assert!(why.starts_with("host b ") && why.contains("older version"), "{why}");
}
