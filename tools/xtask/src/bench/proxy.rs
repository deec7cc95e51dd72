//! What the cluster edition costs and gives: its proxy beside nutcracker, and two shards beside one.
//!
//! ```text
//!   redis-benchmark --> proxy of Pollux --> shard-1, shard-2      the proxies have the first core, in turns;
//!                  \--> nutcracker ------->    the same           everything else has the others
//!
//!   redis-benchmark --cluster --> one shard on the first core, or two on the first two
//! ```
//!
//! nutcracker asks the right shard: its hash `crc16`, modulo the sum of all weights, is the slot of a key, so each server weighs as
//! much as its shard has slots. Both proxies reach the shards as they do by themselves: that of Pollux by their sockets in the file
//! system, nutcracker by TCP.

use std::path::Path;
use std::thread::available_parallelism;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use base::{Slot, SlotSet};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, list, running};
use testkit::ports::free_address;
use testkit::site::{Site, master, pid};

use super::cases::{VALUE_BYTES, simple};
use super::load::{Generator, redis_benchmark};
use super::report::Report;
use super::subjects::Subject;
use super::{Bench, Progress, measure};
use crate::bounds::median;
use crate::servers::{Server, pin, scratch, start_nutcracker};

const PIPELINES: &[usize] = &[1, 16];
/// Requests of a measurement without a pipeline, unless somebody says otherwise.
const REQUESTS: u64 = 300_000;
/// The core of the proxies.
const FIRST_CORE: &str = "0";
/// Tests of redis-benchmark for the shards, the cheapest for a server first.
const SHARD_COMMANDS: [&str; 3] = ["get", "set", "zadd"];
/// At this depth the shards have more to do than redis-benchmark, which needs a part of their cores.
const SHARD_PIPELINE: usize = 64;
/// Keys that are looked at before nutcracker is measured.
const KEYS_CHECKED: u64 = 100;

pub(super) fn run(bin: &Path, bench: Bench) -> Result<()> {
    let last_core = available_parallelism()?.get() - 1;
    ensure!(last_core > 0, "two cores are needed: one for the proxy, one for everything else");
    let requests = Some(bench.requests.unwrap_or(REQUESTS));
    // The proxies have the load that they always had, so that their figures can be compared with earlier ones.
    let generator = Some(Generator::RedisBenchmark);
    let bench = Bench { requests, generator, ..bench };
    // What is started from here on finds one core, and a proxy that finds one core has one thread, as nutcracker has.
    pin(std::process::id(), "1")?;
    let shape = ["--shards", "2", "--proxies", "1", "--replicas", "0"];
    let site = running(&bin.to_string_lossy(), &shape);
    for pid in site.pids() {
        pin(pid, &format!("1-{last_core}"))?;
    }
    let two = Instance::ready(&site, "default");
    measure_proxies(&site, &two, &bench)?;
    measure_shards(&site, &two, &bench, &format!("0-{last_core}"))
}

fn measure_proxies(site: &Site, instance: &Instance<'_>, bench: &Bench) -> Result<()> {
    let scratch = scratch()?;
    let servers = servers_of(instance)?;
    let nutcracker = start_nutcracker(scratch.path(), |port| {
        format!(
            "pollux:\n  listen: 127.0.0.1:{port}\n  hash: crc16\n  hash_tag: \"{{}}\"\n  distribution: modula\n  \
             redis: true\n  preconnect: true\n  servers:\n{servers}"
        )
    })?;
    check_routing(&nutcracker, bench.keys)?;
    let pids = instance.proxies();
    pids.iter().try_for_each(|pid| pin(*pid, FIRST_CORE))?;
    let mut subjects = [
        Subject::new("nutcracker", nutcracker.port, vec![nutcracker.child.id()]),
        Subject::new("Pollux", site.port(), pids),
    ];
    let cases = simple(PIPELINES);
    let mut progress = Progress::new(cases.len() * (bench.rounds + 1));
    let rows = measure(bench, &mut subjects, &cases, &mut progress)?;
    let subjects = subjects.iter().map(|subject| subject.name.clone()).collect();
    let report =
        Report { keys: bench.keys, rounds: bench.rounds, subjects, rows, ..Report::default() };
    println!("Two shards, one core for the proxy.\n{}", report.table());
    Ok(())
}

/// The shards as the configuration of nutcracker lists servers: `address:weight name`. It sorts them by name.
fn servers_of(instance: &Instance<'_>) -> Result<String> {
    let status = instance.wait_ready();
    let mut lines = String::new();
    for (number, (shard, address)) in
        list(&status["shards"]).iter().zip(instance.masters()).enumerate()
    {
        let slots: SlotSet = shard["slots"].as_str().context("the slots of a shard")?.parse()?;
        lines.push_str(&format!("   - {address}:{} shard-{number}\n", slots.len()));
    }
    Ok(lines)
}

/// A shard answers for its own slots only, and redis-benchmark does not look at errors.
fn check_routing(nutcracker: &Server, keys: u64) -> Result<()> {
    let mut client = Client::connect(&format!("127.0.0.1:{}", nutcracker.port))?;
    for number in 0..keys.min(KEYS_CHECKED) {
        match client.call(&[b"GET", format!("key:{number:012}").as_bytes()])? {
            Response::Bulk(_) | Response::Null => {}
            other => bail!("nutcracker does not reach the shard of a key: {other:?}"),
        }
    }
    Ok(())
}

/// Clients that know the cluster speak with the shards themselves, so that these are what limits them.
fn measure_shards(site: &Site, two: &Instance<'_>, bench: &Bench, cores: &str) -> Result<()> {
    let port = free_address().port().to_string();
    let shape = ["--edition", "cluster", "--shards", "1", "--proxies", "1", "--replicas", "0"];
    let create = [&["instance", "create", "one", "--port", &port], shape.as_slice()].concat();
    site.run(&create);
    let one = Instance::ready(site, "one");
    let subjects = [subject("one shard", &one)?, subject("two shards", two)?];
    // redis-benchmark refuses a cluster of one node, and puts each key into all slots of a larger one.
    let put = |subject: &Subject, command: &str, requests: u64| {
        let (flag, keys) = match subject.pids.len() {
            1 => (None, bench.keys),
            _ => (Some("--cluster".to_owned()), (bench.keys / Slot::COUNT as u64).max(1)),
        };
        let options = [
            ("-t", command.to_owned()),
            ("-P", SHARD_PIPELINE.to_string()),
            ("-n", requests.to_string()),
            ("-r", keys.to_string()),
            ("-d", VALUE_BYTES.to_string()),
        ];
        let options = options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
        let args: Vec<String> = options.chain(flag).collect();
        redis_benchmark(cores, subject.port, &args).map(drop)
    };
    for subject in &subjects {
        eprintln!("filling {}", subject.name);
        put(subject, "set", bench.keys * 2)?;
    }
    println!(
        "\npipeline {SHARD_PIPELINE}, without a proxy, a core for each shard, redis-benchmark on all cores, median of {}\n",
        bench.rounds
    );
    println!("| command | one shard ops/s | two shards ops/s | ratio |");
    println!("|---|---|---|---|");
    let requests = bench.requests.unwrap_or(REQUESTS) * 4;
    for command in SHARD_COMMANDS {
        let mut seconds = [Vec::new(), Vec::new()];
        for _ in 0..bench.rounds {
            for (subject, seconds) in subjects.iter().zip(&mut seconds) {
                let start = Instant::now();
                put(subject, command, requests)?;
                seconds.push(start.elapsed().as_secs_f64());
            }
        }
        let [one, two] = seconds.map(|seconds| requests as f64 / median(seconds));
        println!("| {} | {one:.0} | {two:.0} | {:.2} |", command.to_uppercase(), two / one);
    }
    Ok(())
}

/// The masters of an instance, each on a core of its own; clients begin at the first one.
fn subject(name: &str, instance: &Instance<'_>) -> Result<Subject> {
    let status = instance.wait_ready();
    let pids: Vec<u32> = list(&status["shards"]).iter().map(|shard| pid(master(shard))).collect();
    for (core, pid) in pids.iter().enumerate() {
        pin(*pid, &core.to_string())?;
    }
    let masters = instance.masters();
    let port = masters.first().and_then(|address| address.rsplit_once(':')).context("a master")?.1;
    Ok(Subject::new(name, port.parse()?, pids))
}
