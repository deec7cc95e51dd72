//! A cache with a replica and without a disk: its CPU time, its writes to disk, and the longest waits of its clients.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use testkit::load::Template;
use testkit::wait::try_within;

use super::stalls::{POLL, full_sync, give_priority_to_master, highest_steady_rate, pause};
use crate::measure::case::Limit::{AtMost, TimesBest};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, TIMEOUT, ask, count};
use crate::measure::latency::{PacedLoad, percentile};
use crate::measure::load::{CPU, Data, Load};
use crate::measure::meters::Reading;
use crate::measure::setup::{Lab, POLLUX, REDIS_8, Setup, Shape, VALKEY, on_cores, pin};

pub(super) const CACHE: Topic = Topic {
    name: "cache",
    title: "A cache without a disk",
    about: "Each server has a replica, and writes no log. CPU time is that of all processes.\n\
            Waits are measured at half of a server's highest steady load, and the replica gets only spare CPU time.",
    cases,
};

const PEER_ARGS: &str = "--appendonly no --repl-diskless-load swapdb";
const REQUEST: &str = "SET item:{key} {value}; GET item:{key}";
/// With so many possible keys, nearly each SET adds a key.
const ENDLESS_KEYS: u64 = 1_000_000_000;
const NODES_WRITE: &str = "MB an hour that the nodes write";
const ALL_WRITE: &str = "MB an hour that all processes write";
const WAITS: [&str; 4] = ["expiry, ms", "full sync, ms", "growth, ms", "eviction, ms"];

fn cases(size: Size) -> Vec<Case> {
    let setups = [REDIS_8.with(PEER_ARGS), VALKEY.with(PEER_ARGS), POLLUX.with("--no-disk")]
        .map(|setup| setup.shaped(Shape::Standard));
    let case = |name, request, keys, requests, pipeline, ratio| {
        let load = Load::of_redis_benchmark(request, keys, size.scale(requests)).pipeline(pipeline);
        Case::load(name, &setups, load, &[CPU]).goal(CPU, TimesBest(ratio))
    };
    let waits = Case::procedure("longest wait", &setups, waits)
        .needs("root, to set priorities", rustix::process::geteuid().is_root());
    vec![
        case("SET", "SET key:{key} {64}", 100_000, 100_000, 1, 0.85),
        case("SET, pipeline 16", "SET key:{key} {64}", 100_000, 800_000, 16, 0.5),
        case("SET of 16 KiB", "SET key:{key} {16K}", 1000, 30_000, 1, 0.9),
        Case::procedure("busy", &setups[2..], writes)
            .bound(NODES_WRITE, AtMost(1.0))
            .goal(ALL_WRITE, AtMost(1.0)),
        WAITS.into_iter().fold(waits, |case, figure| case.goal(figure, TimesBest(1.0))),
        super::misses::case(),
    ]
}

fn writes(lab: &Lab, setup: Setup) -> Result<Figures> {
    let cache = Deployment::start(lab, setup)?;
    let (groups, request) = ([cache.nodes(), cache.pids()], Template::new(REQUEST));
    let load = PacedLoad { port: cache.port, request, keys: 100_000, rate: Some(50_000.0) };
    // A new cluster writes its state, and a backup of that state, for half a minute.
    load.during(pause(lab.size.pick(10, 40_000, 40_000)))?;
    let before = groups.each_ref().map(|pids| Reading::take(pids));
    let seconds = load.during(pause(lab.size.pick(50, 60_000, 600_000)))?.seconds;
    let hourly = |at: usize| {
        Reading::take(&groups[at]).since(&before[at], |it| it.written) / 1e6 * 3600.0 / seconds
    };
    Ok([(NODES_WRITE, hourly(0)), (ALL_WRITE, hourly(1))].into())
}

fn waits(lab: &Lab, setup: Setup) -> Result<Figures> {
    let cache = Deployment::start(lab, setup)?;
    let (keys, step_ms, lead_ms) =
        lab.size.pick((2000, 10, 300), (1_000_000, 1000, 8000), (5_000_000, 3000, 40_000));
    let mut client = cache.client()?;
    Data::new("SET item:{key} {value}", keys).fill(cache.port)?;
    give_priority_to_master(&cache)?;
    let mut load =
        PacedLoad { port: cache.port, request: Template::new(REQUEST), keys, rate: None };
    let highest = highest_steady_rate(&mut load, step_ms)?;
    ensure!(highest > 0.0 || lab.size == Size::Quick, "no load is steady: is the machine busy?");
    load.rate = (highest > 0.0).then_some(highest / 2.0);
    let until = |what, is_so: &mut dyn FnMut() -> Result<bool>| {
        try_within(TIMEOUT, POLL, what, || Ok(is_so()?.then_some(())))
    };

    let due = (SystemTime::now() + Duration::from_millis(lead_ms)).duration_since(UNIX_EPOCH)?;
    let expiring = format!("SET due:{{key}} {{value}} PXAT {}", due.as_millis());
    Data::new(expiring, keys).fill(cache.port)?;
    let expiry =
        load.during(|| until("expiry", &mut || Ok(count(&mut client, "DBSIZE")? <= keys)))?;
    let sync = load.during(|| full_sync(&cache))?;
    load.keys = ENDLESS_KEYS;
    // While the replica catches up, the scheduler would put master and clients on one core. A fork would inherit an earlier pin.
    pin(cache.master_pid(), &[0])?;
    let growth = on_cores(&[1], || {
        load.during(|| until("growth", &mut || Ok(count(&mut client, "DBSIZE")? > 3 * keys)))
    })?;
    let mut field = |section, name: &str| -> Result<u64> {
        let info = client.info(section)?;
        Ok(info.lines().find_map(|it| it.strip_prefix(name)).context("no field")?.parse()?)
    };
    // Servers that keep a fixed amount for replicas need some room beside the keys.
    let bytes = field("memory", "used_memory:")? + (1 << 20);
    let limit = format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {bytes}");
    ask(&mut cache.client()?, &limit)?;
    let eviction = on_cores(&[1], || {
        load.during(|| until("eviction", &mut || Ok(field("stats", "evicted_keys:")? > keys)))
    })?;

    let mut figures = Figures::from([("highest steady load, commands/s", highest)]);
    for (name, seen) in WAITS.into_iter().zip([expiry, sync, growth, eviction]) {
        figures.add(name, percentile(&seen.all, 100));
    }
    Ok(figures)
}
