//! `cargo xtask service`: what all processes of `pollux up` cost, while idle and for each SET, with more and more shards.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread::{available_parallelism, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::cluster::{list, running};
use testkit::site::{Site, files_in};
use testkit::wait::within;

use crate::bench::redis_benchmark;
use crate::bounds::median;
use crate::servers::{Binary, threads_cpu_time};

const IDLE: Duration = Duration::from_secs(2);
const FIRST_BACKUP_MAX: Duration = Duration::from_secs(120);
/// SETs of a round without a pipeline.
const SINGLE_REQUESTS: u32 = 30_000;
/// SETs of a round with pipelines, and the depth of a pipeline for each shard. So a master gets the same batches at every size.
const PIPELINED_REQUESTS: u32 = 192_000;
const PIPELINE_PER_SHARD: u32 = 16;

/// Measure idle CPU time, disk space and the cost of a SET, for 1 to 16 shards
///
/// Each shard has a replica, and there is one proxy. 50 clients write values of 64 bytes. Needs redis-benchmark.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Numbers of shards; 0 is the standard edition
    #[arg(long, value_delimiter = ',', default_value = "0,1,2,3,4,8,16")]
    shards: Vec<u32>,
    /// Measurements of each cell; the table shows medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// An older pollux binary, measured before each row
    #[arg(long, value_name = "FILE")]
    before: Option<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be positive");
    let before = options.before.as_ref().map(std::path::absolute).transpose()?;
    let binaries = [before.map(|path| (", before", path)), Some(("", options.bin.path(root)?))];
    println!(
        "| shards | idle, % of a core | disk of a node, MiB | SET: all processes, CPU µs \
         | pipelined SET: busiest node, CPU µs | pipelined SET: proxy, CPU µs |"
    );
    println!("|---|---|---|---|---|---|");
    for &shards in &options.shards {
        let name = if shards == 0 { "standard".to_owned() } else { shards.to_string() };
        for (label, binary) in binaries.iter().flatten() {
            let site = start(&binary.to_string_lossy(), shards)?;
            println!("| {name}{label} | {} |", measure(&site, shards, options.rounds)?);
        }
    }
    Ok(())
}

/// Starts an instance with one key, and waits until its first backup is made and tested.
fn start(binary: &str, shards: u32) -> Result<Site> {
    let site = match shards {
        0 => Site::running(binary, &[]),
        _ => running(binary, &["--shards", &shards.to_string(), "--proxies", "1"]),
    };
    site.client().call(&[b"SET", b"key", b"value"])?;
    within(FIRST_BACKUP_MAX, Duration::from_millis(500), "the first backup is tested", || {
        let backups = site.get("/v1/instances/default/backups")?;
        list(&backups).iter().any(|backup| !backup["check"].is_null()).then_some(())
    })?;
    Ok(site)
}

/// The cells of one row.
fn measure(site: &Site, shards: u32, rounds: usize) -> Result<String> {
    let files = files_in(&site.data().join("nodes/node-1"));
    let blocks: u64 = files.iter().filter_map(|file| Some(file.metadata().ok()?.blocks())).sum();
    let idle = Rounds::of(site, rounds, || {
        sleep(IDLE);
        Ok(())
    })?;
    let cores = format!("0-{}", available_parallelism()?.get() - 1);
    let write = |requests: u32, pipeline: u32| {
        let args = format!("-t set -d 64 -r 100000 -n {requests} -P {pipeline}");
        let args: Vec<String> = args.split(' ').map(str::to_owned).collect();
        Rounds::of(site, rounds, || redis_benchmark(&cores, site.port(), &args).map(drop))
    };
    let single = write(SINGLE_REQUESTS, 1)?;
    let pipelined = write(PIPELINED_REQUESTS, PIPELINE_PER_SHARD * shards.max(1))?;
    let [node, proxy] = ["node", "proxy"]
        .map(|role| pipelined.busiest(&site.pids_of(role)) * 1e6 / f64::from(PIPELINED_REQUESTS));
    Ok(format!(
        "{:.1} | {} | {:.0} | {node:.2} | {proxy:.2}",
        idle.total() * 100.0 / IDLE.as_secs_f64(),
        blocks / 2048,
        single.total() * 1e6 / f64::from(SINGLE_REQUESTS),
    ))
}

/// For each round, the CPU seconds by pid.
struct Rounds(Vec<BTreeMap<u32, f64>>);

impl Rounds {
    fn of(site: &Site, rounds: usize, work: impl Fn() -> Result<()>) -> Result<Rounds> {
        let round = |_| {
            // A short-lived process may end at any time.
            let used = |pid| threads_cpu_time(pid).ok();
            let before: Vec<_> =
                site.pids().into_iter().filter_map(|pid| Some((pid, used(pid)?))).collect();
            ensure!(!before.is_empty(), "/proc has no CPU time for any process");
            work()?;
            let since =
                |(pid, before)| Some((pid, used(pid)?.saturating_sub(before).as_secs_f64()));
            Ok(before.into_iter().filter_map(since).collect())
        };
        (0..rounds).map(round).collect::<Result<_>>().map(Rounds)
    }

    fn total(&self) -> f64 {
        median(self.0.iter().map(|round| round.values().sum()))
    }

    fn busiest(&self, pids: &[u32]) -> f64 {
        let of = |pid| median(self.0.iter().map(|round| round.get(pid).copied().unwrap_or(0.0)));
        pids.iter().map(of).fold(0.0, f64::max)
    }
}
