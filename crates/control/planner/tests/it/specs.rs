//! Specifications: the table, and what the limits of an instance mean for its nodes and proxies.

use std::collections::BTreeMap;

use api::{Edition, Spec};
use planner::instances::model::SpecChange;
use planner::orders::{orders, proxy_orders};
use planner::resharding::model::SlotChange;
use planner::state::{Command, Rejected, State};

use crate::state::apply;
use crate::{sharded, state};

const GB: u64 = 1 << 30;

fn spec(name: &str, gigabytes: u64, shards: u16) -> Spec {
    let (proxies, memory) = (if shards > 1 { 2 } else { 0 }, gigabytes * GB);
    let (connections, bandwidth) = (1000, 600);
    Spec { name: name.into(), memory, shards, replicas: 1, proxies, connections, bandwidth }
}

fn limit(state: &mut State, instance: &str, spec: Option<Spec>) -> Result<(), Rejected> {
    let change = SpecChange::Limit { instance: instance.into(), spec, by: "a person".into() };
    apply(state, Command::ChangeSpecs(change)).map(drop)
}

/// `maxmemory`, `maxclients` and `client-bytes-per-second`.
fn shown(params: &BTreeMap<String, String>) -> [&str; 3] {
    ["maxmemory", "maxclients", "client-bytes-per-second"]
        .map(|name| params.get(name).map_or("-", String::as_str))
}

/// What the first node of an instance is told.
fn of_node(state: &State, instance: &str) -> BTreeMap<String, String> {
    let mut all = state.hosts.keys().flat_map(|host| orders(state, host));
    all.find(|order| order.instance == instance).expect("a node").params
}

fn of_proxy(state: &State) -> BTreeMap<String, String> {
    let mut all = state.hosts.keys().flat_map(|host| proxy_orders(state, host));
    all.next().expect("a proxy").params
}

#[test]
fn nodes_and_proxies_have_their_part_of_the_limits() {
    let mut state = sharded::world();
    assert_eq!(shown(&of_node(&state, "shop")), ["-", "-", "-"]);
    let version = state.instances["shop"].settings.version;
    limit(&mut state, "shop", Some(spec("large", 6, 3))).expect("limited");
    let memory = (2 * GB).to_string();
    assert_eq!(shown(&of_node(&state, "shop")), [memory.as_str(), "334", "200"]);
    assert_eq!(shown(&of_proxy(&state)), ["2147483648", "500", "300"]);
    assert!(state.instances["shop"].settings.version > version, "proxies look at the version");
    apply(&mut state, Command::SetProxies { name: "shop".into(), proxies: 4 }).expect("proxies");
    assert_eq!(shown(&of_proxy(&state)), ["2147483648", "250", "150"]);
    limit(&mut state, "shop", None).expect("without limits");
    assert_eq!(shown(&of_node(&state, "shop")), ["-", "-", "-"]);
    assert!(limit(&mut state, "nobody", None).is_err());
}

#[test]
fn parameters_within_the_limits_stay() {
    let mut state = state::world();
    limit(&mut state, "cache", Some(spec("small", 1, 1))).expect("limited");
    let mut after = |maxmemory: &str, maxclients: &str| {
        let params = [("maxmemory", maxmemory), ("maxclients", maxclients)];
        let own = params.map(|(name, value)| (name.to_owned(), value.to_owned()));
        state.instances.get_mut("cache").expect("instance").params.extend(own);
        shown(&of_node(&state, "cache")).map(str::to_owned)
    };
    assert_eq!(after("100mb", "10"), ["100mb", "10", "600"]);
    let whole = GB.to_string();
    assert_eq!(after("2gb", "2000"), [whole.as_str(), "1000", "600"]);
    assert_eq!(after("0", "1000"), [whole.as_str(), "1000", "600"]);
    let limits = &state.limits["cache"];
    for (name, value, is_refused) in [
        ("maxmemory", "2gb", true),
        ("maxmemory", "1gb", false),
        ("maxmemory", "0", false),
        ("maxclients", "1001", true),
        ("client-bytes-per-second", "1kb", true),
        ("timeout", "9999", false),
    ] {
        assert_eq!(limits.refusal(name, value).is_some(), is_refused, "{name} {value}");
    }
}

#[test]
fn while_slots_move_a_shard_has_room_for_what_it_had_and_what_it_gets() {
    let scale = |state: &mut State, shards: u16| {
        let (silent, taken) = Default::default();
        let (name, hash_seeds) = ("shop".to_owned(), (1..=shards.into()).collect());
        let change = SlotChange::SetShards { name, shards, hash_seeds, silent, taken };
        apply(state, Command::ChangeSlots(change)).expect("scaled");
    };
    let gigabytes = |state: &State| state.limits["shop"].shard_memory as f64 / GB as f64;
    let is_about = |found: f64, expect: f64| (found - expect).abs() < 0.01;
    let mut state = sharded::world();
    limit(&mut state, "shop", Some(spec("large", 6, 3))).expect("limited");
    scale(&mut state, 6);
    assert!(is_about(gigabytes(&state), 2.0), "the first three still have all data");
    scale(&mut state, 1);
    assert!(is_about(gigabytes(&state), 6.0), "one of them gets everything");
}

#[test]
fn a_new_instance_has_its_limits_from_the_beginning() {
    let mut state = state::world();
    let create = |instance: Command| {
        let (instance, spec) = (Box::new(instance), spec("small", 1, 1));
        Command::ChangeSpecs(SpecChange::Create { instance, spec })
    };
    let made = apply(&mut state, create(crate::state::create("more", 1, "127.0.0.1:7001")));
    made.expect("created");
    assert_eq!(shown(&of_node(&state, "more"))[0], GB.to_string());
    let again = apply(&mut state, create(crate::state::create("more", 1, "127.0.0.1:7002")));
    assert!(matches!(again, Err(Rejected::InstanceExists(_))), "{again:?}");
    let other = Command::DeleteInstance { name: "more".into() };
    assert!(apply(&mut state, create(other)).is_err());
    apply(&mut state, Command::DeleteInstance { name: "more".into() }).expect("deleted");
    apply(&mut state, Command::PurgeInstance { name: "more".into() }).expect("purged");
    assert!(state.limits.is_empty());
}

#[test]
fn people_change_the_table() {
    let mut state = State::default();
    let names = |state: &State| {
        state.all_specs().into_iter().map(|spec| spec.name).collect::<Vec<String>>()
    };
    let first = names(&state);
    assert_eq!((first[0].as_str(), first.len()), ("standard-1g", Spec::builtin().len()));
    let mut change = |change: SpecChange| {
        apply(&mut state, Command::ChangeSpecs(change)).expect("changed");
        names(&state)
    };
    let own = SpecChange::Set { spec: spec("tiny", 0, 1) };
    assert_eq!(change(own)[..2], ["tiny", "standard-1g"]);
    let remove = |name: &str, is_builtin| SpecChange::Remove { name: name.into(), is_builtin };
    change(remove("tiny", false));
    assert_eq!(change(remove("standard-1g", true)), first[1..]);
    let large = change(SpecChange::Set { spec: spec("standard-1g", 100, 1) });
    let standard = first.iter().filter(|name| name.starts_with("standard")).count();
    assert_eq!(large[standard - 1], "standard-1g", "it is the largest with one shard now");
    assert_eq!(state.specs.len(), 1);
    assert_eq!(state.all_specs()[0].edition(), Edition::Standard);
}
