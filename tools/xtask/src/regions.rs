//! Global instances at size, on loopback: joins under load, costs beside an instance that is alone, and long absences.

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::dataset::Dataset;
use testkit::ports::free_address;
use testkit::site::{Site, master, pid};
use testkit::wait::within;
use testkit::workload::{Seen, Workload, look};

use crate::bench::redis_benchmark;
use crate::servers::{Binary, cpu_seconds, resident_bytes};

const WAIT_MAX: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(100);
/// Idle regions are watched for this long.
const IDLE: Duration = Duration::from_secs(10);
const ROUNDS: usize = 5;
const LARGE_VALUE_BYTES: u64 = 16 << 10;
/// Their stamps are larger than the `maxmemory` that the part `shut-out` sets, and their data is smaller.
const COUNTERS: u64 = 400_000;

/// Measure global instances: joins, costs, and regions that are away
///
/// Fails if a write is refused or lost, if regions differ, or if a cost is higher than SPECIFICATION.md promises.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only these parts [default: all]
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Number of keys
    #[arg(long, default_value_t = 2_000_000)]
    keys: u64,
    /// The log that is written while a region is away, in GiB
    #[arg(long, default_value_t = 2)]
    log_gib: u64,
    #[command(flatten)]
    bin: Binary,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// An instance with data joins under load, and then an empty one
    Join,
    /// Memory and CPU time, and what idle regions send
    Costs,
    /// A region catches up from the log
    Absence,
    /// A region is shut out, and returns
    ShutOut,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let binary = options.bin.path(root)?;
    let start = |edition: &str, name: &str| start(&binary, edition, name);
    let is_wanted = |part| options.parts.is_empty() || options.parts.contains(&part);
    let dataset = Dataset { keys: options.keys, fields: 0 };
    if is_wanted(Part::Join) {
        joins(&["a", "b", "c"].map(|name| start("standard", name)), dataset)?;
    }
    if is_wanted(Part::Absence) {
        absence(["a", "b"].map(|name| start("standard", name)), options.log_gib << 30)?;
    }
    if is_wanted(Part::ShutOut) {
        shut_out(&["a", "b"].map(|name| start("standard", name)))?;
    }
    if is_wanted(Part::Costs) {
        costs(&["a", "b", "alone"].map(|name| start("single", name)), dataset)?;
    }
    Ok(())
}

fn start(binary: &Path, edition: &str, name: &str) -> Site {
    let port = free_address().port().to_string();
    let options = ["--edition", edition, "--region", name, "--region-port", &port];
    Site::running(&binary.to_string_lossy(), &options)
}

/// The time in which an instance with this many keys joins an empty region, while clients write to both.
pub(crate) fn join_time(binary: &Path, keys: u64) -> Duration {
    let [a, b] = ["a", "b"].map(|name| start(binary, "standard", name));
    Dataset { keys, fields: 0 }.fill(&mut b.client());
    let token = create(&a);
    let loads =
        [(&a, "a"), (&b, "b")].map(|(site, name)| Workload::start(&site.endpoint(), name, 1));
    let begun = Instant::now();
    join(&b, &token);
    let time = begun.elapsed();
    drop(loads.map(Workload::stop));
    time
}

/// Returns the token.
fn create(site: &Site) -> String {
    site.run_line("global create default --instance default");
    site.run_line("global token default").trim().to_owned()
}

fn join(site: &Site, token: &str) {
    site.run_line(&format!("global join {token} --instance default"));
}

fn status(site: &Site) -> Value {
    site.get("/v1/global/default").unwrap_or_default()
}

fn wait(site: &Site, what: &str, is_so: impl Fn(&Value) -> bool) -> Result<()> {
    let waited = within(WAIT_MAX, POLL, what, || is_so(&status(site)).then_some(()));
    waited.with_context(|| site.run_line("global status default"))
}

/// Waits until each region has all writes so far, and has forgotten their stamps.
fn settle(sites: &[&Site]) -> Result<()> {
    let is_at_rest = |site: &&Site| {
        let status = status(site);
        let own = list(&status["regions"]).iter().find(|it| it["name"] == status["region"]);
        own.is_some_and(|it| it["state"] == "active" && it["metrics"]["stamped_keys"] == 0)
    };
    // A status is up to a second old.
    sleep(Duration::from_secs(1));
    let waited =
        within(WAIT_MAX, POLL, "regions at rest", || sites.iter().all(is_at_rest).then_some(()));
    waited.with_context(|| sites[0].run_line("global status default"))
}

fn verify(site: &Site) {
    print!("  {}", site.run_line("global verify default"));
}

fn joins([a, b, c]: &[Site; 3], dataset: Dataset) -> Result<()> {
    dataset.fill(&mut b.client());
    let token = create(a);
    let loads = [(a, "a"), (b, "b"), (c, "c")]
        .map(|(site, name)| Workload::start(&site.endpoint(), name, 1));
    for (site, what) in [
        (b, format!("an instance with {} keys", dataset.keys)),
        (c, "a third, nearly empty one".to_owned()),
    ] {
        for load in &loads {
            load.go_on();
            load.oracle.take_longest_gap();
        }
        let begun = Instant::now();
        join(site, &token);
        let time = begun.elapsed();
        loads.iter().for_each(Workload::go_on);
        let pause =
            loads.iter().map(|load| load.oracle.take_longest_gap()).max().unwrap_or_default();
        println!("{what} joins in {time:.1?}; the longest pause of a writer: {pause:.0?}");
    }
    let seen = loads.map(Workload::stop);
    let (errors, lost) = (seen.iter().map(Seen::error_count), seen.iter().map(Seen::disconnected));
    let (errors, lost): (u64, u64) = (errors.sum(), lost.sum());
    println!("  refused writes: {errors}, lost connections: {lost}");
    let refusals: Vec<String> = seen.iter().flat_map(Seen::errors).collect();
    ensure!(
        errors + lost == 0,
        "{refusals:?}\n{}",
        [a, b, c].map(Site::everything_printed).concat()
    );
    settle(&[a, b, c])?;
    for site in [a, b, c] {
        let held = look(&mut site.client(), dataset, &seen);
        ensure!(held.is_clean(), "not everything is there once: {held:?}");
    }
    verify(a);
    Ok(())
}

fn benchmark(site: &Site, line: &str) -> Result<()> {
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    redis_benchmark("0,1", site.port(), &words).map(drop)
}

fn members(site: &Site) -> Vec<Value> {
    list(&status(site)["regions"]).iter().map(|region| region["member"].clone()).collect()
}

fn absence([a, mut b]: [Site; 2], log_bytes: u64) -> Result<()> {
    join(&b, &create(&a));
    let before = members(&a);
    b.kill_all();
    let writes = log_bytes / LARGE_VALUE_BYTES;
    benchmark(&a, &format!("-t set -c 4 -r 10000 -d {LARGE_VALUE_BYTES} -n {writes}"))?;
    a.client().say("SET last 1");
    let behind = status(&a)["channels"][0]["lag_bytes"].as_u64().context("no channel")?;
    let begun = Instant::now();
    b.up(&[]);
    let has_last = || {
        let reply = Client::connect(&b.endpoint()).ok()?.call(&[b"GET", b"last"]).ok()?;
        matches!(reply, Response::Bulk(_)).then_some(())
    };
    within(WAIT_MAX, POLL, "the last write", has_last)?;
    println!("a region that was {} MiB behind has all after {:.1?}", behind >> 20, begun.elapsed());
    ensure!(members(&a) == before, "a region has joined again, by a full exchange");
    settle(&[&a, &b])?;
    verify(&a);
    Ok(())
}

fn count_up(site: &Site) -> Result<()> {
    let mut client = site.client();
    for first in (0..COUNTERS).step_by(1000) {
        let commands: Vec<String> =
            (first..first + 1000).map(|it| format!("INCR counter:{it}")).collect();
        client.ask_all(&commands);
        for _ in &commands {
            let reply = client.hear();
            ensure!(matches!(reply, Response::Integer(_)), "a write is refused: {reply:?}");
        }
    }
    Ok(())
}

fn shut_out([a, b]: &[Site; 2]) -> Result<()> {
    a.run_line("instance set default maxmemory=128mb");
    a.client().say("MSET gone-in-a 1 gone-in-b 1 counter:0 10");
    join(b, &create(a));
    let before = members(a);
    a.run_line("global pause default");
    wait(b, "the pause", |status| {
        list(&status["channels"]).iter().all(|it| it["phase"] == "paused")
    })?;
    a.client().say("DEL gone-in-a");
    for command in ["DEL gone-in-b", "INCRBY counter:0 100", "SET new-in-b 1"] {
        b.client().say(command);
    }
    count_up(a)?;
    wait(a, "the shut-out", |status| status["regions"][1]["state"] != "active")?;
    let begun = Instant::now();
    a.run_line("global resume default");
    wait(a, "the return", |status| status["regions"][1]["state"] == "active")?;
    println!("a region that was shut out is back after {:.1?}", begun.elapsed());
    ensure!(members(a) != before, "the region has kept its timeline");
    settle(&[a, b])?;
    let text = |text: &str| Response::Bulk(text.into());
    // The DEL of the region that was shut out is set aside.
    let wanted = Response::Array(vec![Response::Null, text("1"), text("111"), text("1")]);
    for site in [a, b] {
        let values = site.client().say("MGET gone-in-a gone-in-b counter:0 new-in-b");
        ensure!(values == wanted, "after the return: {values:?}");
    }
    verify(a);
    Ok(())
}

fn master_pid(site: &Site) -> u32 {
    pid(master(&site.wait_ready()))
}

/// Prints the memory of a region beside that of the instance that is alone, and returns the ratio.
fn memory(what: &str, region: &Site, alone: &Site) -> Result<f64> {
    // Both keep the newest 16 MiB of their log in buffers, whose capacity varies by as much with the sizes of batches.
    let used = |site: &Site| {
        let field = |name| site.client().info_field::<f64>("memory", name);
        field("used_memory").and_then(|all| Ok(all - field("mem_replication_backlog")?))
    };
    let resident = |site| resident_bytes(master_pid(site)).map(|bytes| bytes as f64);
    let (ratio, resident) = (used(region)? / used(alone)?, resident(region)? / resident(alone)?);
    println!("memory {what}: {ratio:.2} x; resident: {resident:.2} x");
    Ok(ratio)
}

fn costs([a, b, alone]: &[Site; 3], dataset: Dataset) -> Result<()> {
    join(b, &create(a));
    let fill = || [a, alone].into_iter().for_each(|site| dataset.fill(&mut site.client()));
    fill();
    settle(&[a, b])?;
    let sent = || {
        let all = status(a);
        list(&all["channels"]).iter().filter_map(|it| it["sent_ops"].as_u64()).sum::<u64>()
    };
    let before = sent();
    sleep(IDLE);
    println!("idle regions send {} ops in {IDLE:?}", sent() - before);
    ensure!(before >= dataset.keys && sent() == before, "idle regions send ops");
    let at_rest = memory("at rest", a, alone)?;

    a.run_line("global pause default");
    fill();
    let away = memory("with every key written while a region is away", a, alone)?;

    let parts = [channel_pids(a)?, b.pids_of("config"), vec![master_pid(b)]];
    let cpu = || {
        parts
            .each_ref()
            .map(|pids: &Vec<u32>| pids.iter().flat_map(|pid| cpu_seconds(*pid)).sum::<f64>())
    };
    let (before, until) = (cpu(), sent() + dataset.keys);
    a.run_line("global resume default");
    within(WAIT_MAX, POLL, "the writes", || (sent() >= until).then_some(()))?;
    let after = cpu();
    let [sender, gateway, receiver] = [0, 1, 2].map(|at| after[at] - before[at]);
    ensure!(sender > 0.0, "the process of the channels was not found");
    let rate = dataset.keys as f64 / (sender + gateway + receiver);
    println!(
        "a channel carries {rate:.0} writes for each second of CPU \
         (sender {sender:.2} s, gateway {gateway:.2} s, receiving master {receiver:.2} s)"
    );
    settle(&[a, b])?;
    let local = set_cost(a, alone, 1, 200_000)?;
    set_cost(a, alone, 16, 1_000_000)?;
    ensure!(
        at_rest <= 1.05 && away <= 2.0 && rate >= 200_000.0 && local <= 1.3,
        "a cost is beyond its bound"
    );
    Ok(())
}

/// The children of the agent that run channels. Their command lines name no directory.
fn channel_pids(site: &Site) -> Result<Vec<u32>> {
    let agent = site.pid_of("agent").context("no agent runs")?.to_string();
    let found = Command::new("pgrep").args(["-P", &agent, "-f", "transfer --channels"]).output()?;
    Ok(String::from_utf8_lossy(&found.stdout).lines().flat_map(str::parse).collect())
}

/// The master's CPU time for a SET, as a ratio: the median of rounds in turns.
fn set_cost(region: &Site, alone: &Site, pipeline: usize, requests: u64) -> Result<f64> {
    let cpu = |site: &Site| -> Result<f64> {
        let master = master_pid(site);
        let before = cpu_seconds(master)?;
        benchmark(site, &format!("-t set -r 1000000 -d 64 -P {pipeline} -n {requests}"))?;
        Ok(cpu_seconds(master)? - before)
    };
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let global = cpu(region)?;
        settle(&[region])?;
        ratios.push(global / cpu(alone)?);
    }
    ratios.sort_by(f64::total_cmp);
    let (least, median, most) = (ratios[0], ratios[ROUNDS / 2], ratios[ROUNDS - 1]);
    println!("CPU of a SET at pipeline {pipeline}: {median:.2} x ({least:.2} to {most:.2})");
    Ok(median)
}
