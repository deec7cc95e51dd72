//! The costs of the cluster edition's proxy, of its cache, and of transactions over shards.

use std::process::Command;
use std::time::Duration;

use testkit::load::Length;

use crate::measure::case::Limit::TimesBest;
use crate::measure::case::{Case, Size, Topic, Work};
use crate::measure::load::{DATA_PATH_CPU, Load, NODE_CPU, PROXY_CPU, RATE};
use crate::measure::setup::{Cores, POLLUX, Setup, Shape, output};

pub(super) const PROXY: Topic = Topic {
    name: "proxy",
    title: "Proxy",
    about: "Each proxy has one core, and serves two shards of Pollux.",
    cases: proxy,
};

pub(super) const HOT_KEY: Topic = Topic {
    name: "hot-key",
    title: "Hot keys",
    about: "50 clients read one key through a proxy, without and with `proxy-cache-bytes`.",
    cases: hot_key,
};

pub(super) const TRANSACTIONS: Topic = Topic {
    name: "transactions",
    title: "Transactions over shards",
    about: "Each transaction is a MULTI with DECR and INCR.",
    cases: transactions,
};

const TWO_SHARDS: Setup = POLLUX.shaped(Shape::Cluster(2)).with("--replicas 0");

fn proxy(size: Size) -> Vec<Case> {
    // A proxy that starts on one core has one thread, as nutcracker has.
    let pollux = TWO_SHARDS.on(Cores { proxies: &[0], ..Cores::shared(&[1]) });
    let nutcracker = Setup { name: "nutcracker", shape: Shape::Nutcracker(2), ..pollux };
    let is_installed = output(Command::new("nutcracker").arg("--version")).is_ok();
    let (keys, set) = (size.scale(100_000), "SET key:{key} {value}");
    let mut cases = Vec::new();
    for (name, request) in [("GET", "GET key:{key}"), ("SET", set)] {
        for (pipeline, requests) in [(1, 50_000), (16, 400_000)] {
            let load = Load::of_redis_benchmark(request, keys, size.scale(requests));
            let (name, load) =
                (format!("{name}, pipeline {pipeline}"), load.pipeline(pipeline).after(set));
            let case = Case::load(name, &[nutcracker, pollux], load, &[PROXY_CPU]);
            cases.push(case.needs("nutcracker", is_installed));
        }
    }
    cases
}

fn hot_key(size: Size) -> Vec<Case> {
    let no_cache = TWO_SHARDS.named("no cache").with("--replicas 0 --set proxy-cache-bytes=0");
    let cache = TWO_SHARDS.named("cache").with("--replicas 0 --set proxy-cache-bytes=16mb");
    let case = |(pipeline, requests)| {
        let load = Load::of_redis_benchmark("GET hot", 1, size.scale(requests));
        let load = load.pipeline(pipeline).after("SET hot {value}");
        Case::load(format!("GET, pipeline {pipeline}"), &[no_cache, cache], load, &[NODE_CPU, RATE])
            .bound(NODE_CPU, TimesBest(0.1))
    };
    [(1, 200_000), (16, 2_000_000)].map(case).into()
}

fn transactions(size: Size) -> Vec<Case> {
    // The hash tag `b` belongs to the first shard, and `a` to the second.
    let requests = [
        "MULTI; DECR {b}:from:{client}; INCR {b}:to:{client}; EXEC",
        "MULTI; DECR {b}:from:{client}; INCR {a}:to:{client}; EXEC",
    ];
    let length = Length::Time(Duration::from_millis(size.pick(20, 1000, 2000)));
    let mut cases = Vec::new();
    for (name, args, changes) in [
        ("no replica", "--replicas 0", "--durability async"),
        ("a replica, `async`", "--replicas 1", "--durability async"),
        ("a replica, `sync`", "--replicas 1", "--durability sync"),
    ] {
        let setup = Setup { args, changes, ..TWO_SHARDS };
        for clients in [1, 50] {
            let setups = ["one shard", "two shards"].map(|name| setup.named(name));
            let loads = requests.map(|request| Load::new(request, 1, length).clients(clients));
            let work = Work::Loads(loads.into(), vec![DATA_PATH_CPU]);
            let case = Case::new(format!("{name}, clients: {clients}"), &setups, work);
            cases.push(case.bound(DATA_PATH_CPU, TimesBest(4.0)));
        }
    }
    cases
}
