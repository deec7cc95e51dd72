//! The cost of all processes of `pollux up`: CPU time, sleeps and system calls.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use testkit::ports::free_row;

use crate::measure::case::Limit::{AtMost, TimesBest};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::Deployment;
use crate::measure::load::{
    CPU, Generator, Load, NODE_CPU, PROXY_CPU, SLEEPS, SYSTEM_CALLS, can_count_system_calls,
};
use crate::measure::setup::{Cores, Lab, POLLUX, REDIS_8, Setup, Shape, VALKEY};

pub(super) const SERVICE: Topic = Topic {
    name: "service",
    title: "The whole service",
    about: "CPU time of all processes for one request. Each shard has a replica and a log, also in Redis and Valkey.\n\
            50 clients write values of 64 bytes. With few cores, more shards make each request dearer.",
    cases: service,
};

pub(super) const WAKES: Topic = Topic {
    name: "wakes",
    title: "Sleeps and system calls",
    about: "Counts for one SET, in all processes of an instance. They depend far less on the machine than times do.",
    cases: wakes,
};

const SET: &str = "SET key:{key} {64}";
const IDLE: &str = "% of a core";
const STANDARD: Setup = POLLUX.shaped(Shape::Standard);

/// The setup as a cluster with `shards` shards, or with three shards in a quick run.
fn cluster(size: Size, setup: Setup, shards: u16) -> Setup {
    setup.shaped(Shape::Cluster(size.pick(3, shards, shards)))
}

#[rustfmt::skip]
fn service(size: Size) -> Vec<Case> {
    let load = |request, keys, requests| Load::of_redis_benchmark(request, keys, size.scale(requests));
    let set = load(SET, 100_000, 40_000);
    let one_slot = load("SET {a}{key} {value}", 100_000, 400_000).pipeline(16);
    let direct = Load { generator: Generator::RedisBenchmarkCluster, ..load("SET key:{tag}:{key} {64}", 100_000, 30_000) };
    let set_1mb = "SET key:{key} {1MB}";

    let pairs = [REDIS_8, VALKEY, POLLUX].map(|setup| setup.shaped(Shape::Standard));
    let clusters = [VALKEY, POLLUX].map(|setup| cluster(size, setup, 16));
    let editions = |shards| [STANDARD.named("standard edition"), cluster(size, POLLUX, shards).named("through a proxy")];
    let beside_peers = |name, load, ratio| Case::load(name, &pairs, load, &[CPU]).goal(CPU, TimesBest(ratio));
    vec![
        Case::procedure("idle", &pairs, idle).goal(IDLE, AtMost(1.0)),
        beside_peers("SET", set.clone(), 0.8),
        beside_peers("SET, pipeline 16", one_slot.clone(), 0.5),
        beside_peers("INFO", load("INFO", 33_000, 10_000).after(SET), 1.2),
        beside_peers("SET of 16 KiB", load("SET key:{key} {16K}", 1000, 10_000), 0.9),
        beside_peers("SET of 1 MB", load(set_1mb, 10, 200), 0.9),
        beside_peers("GET of 16 KiB", load("GET key:{key}", 1000, 60_000).after("SET key:{key} {16K}"), 0.9),
        beside_peers("GET of 1 MB", load("GET key:{key}", 10, 2000).after(set_1mb), 0.9),
        Case::load("SET, 3 shards", &editions(3), set.clone(), &[CPU, SLEEPS])
            .goal(CPU, TimesBest(1.8))
            .goal(SLEEPS, AtMost(0.4)),
        Case::load("SET, 16 shards", &editions(16), set, &[CPU, SLEEPS])
            .goal(CPU, TimesBest(5.0))
            .goal(SLEEPS, AtMost(1.5)),
        Case::load("SET, pipeline 16, to one of 16 shards", &editions(16), one_slot, &[CPU, NODE_CPU, PROXY_CPU])
            .goal(CPU, TimesBest(1.25)),
        Case::load("SET, 16 shards, no proxy", &clusters, direct, &[CPU]).goal(CPU, TimesBest(0.9)),
        Case::procedure("idle, 16 shards", &clusters, idle).goal(IDLE, AtMost(6.0)),
        Case::procedure("idle, 80 instances", &[STANDARD], idle_instances).goal(IDLE, AtMost(10.0)),
    ]
}

fn idle(lab: &Lab, setup: Setup) -> Result<Figures> {
    Ok(idle_figures(lab, &Deployment::start_undisturbed(lab, setup)?))
}

fn idle_instances(lab: &Lab, setup: Setup) -> Result<Figures> {
    let deployment = Deployment::start_undisturbed(lab, setup)?;
    let more = lab.size.pick(1, 79, 79);
    // An instance takes the ports after its own for its nodes.
    let first = free_row(4 * more, 1);
    for number in 0..more {
        let port = first + 4 * number;
        deployment.site().run_line(&format!("instance create idle-{number} --port {port}"));
    }
    sleep(Duration::from_millis(lab.size.pick(0, 15_000, 60_000)));
    Ok(idle_figures(lab, &deployment))
}

fn idle_figures(lab: &Lab, deployment: &Deployment) -> Figures {
    let (time, mut figures) =
        (Duration::from_millis(lab.size.pick(20, 2000, 2000)), Figures::default());
    sleep(time);
    (0..3).for_each(|_| figures.add(IDLE, 100.0 * deployment.share_of_core(time)));
    figures
}

/// Cases that count sleeps and system calls. The counts depend on the batch size, so each case keeps that size steady.
///
/// A lone node on a core of its own runs a turn for every two to ten requests, depending on the speed of the client's core.
/// So one client shows the cost of a turn, and 50 clients on the node's own core show that requests share a turn.
/// The bounds for shards leave room for slower machines. With more than two cores, the batches would be smaller.
#[rustfmt::skip]
fn wakes(size: Size) -> Vec<Case> {
    let set = |requests| Load::of_redis_benchmark(SET, 100_000, size.scale(requests));
    let case = |name, setup: Setup, cores, load, sleeps_max, calls_max| {
        let case = |figures| Case::load(name, &[setup.on(Cores::shared(cores))], load, figures);
        let case = match can_count_system_calls() {
            true => case(&[SLEEPS, SYSTEM_CALLS]).bound(SYSTEM_CALLS, AtMost(calls_max)),
            false => case(&[SLEEPS]),
        };
        case.bound(SLEEPS, AtMost(sleeps_max))
    };
    vec![
        case("standard edition, one client", STANDARD, &[0, 1], set(10_000).clients(1), 1.3, 4.5),
        case("standard edition, one core", STANDARD, &[0], set(40_000), 0.18, 0.8),
        case("3 shards", cluster(size, POLLUX, 3), &[0, 1], set(40_000), 0.6, 4.0),
        case("16 shards", cluster(size, POLLUX, 16), &[0, 1], set(40_000), 1.6, 9.0),
    ]
}
