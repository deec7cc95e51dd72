//! `cargo xtask hot-key`: the CPU time that reads of one key cost its master, without and with the proxy's cache.

use std::path::Path;
use std::thread::available_parallelism;
use std::time::Instant;

use anyhow::{Result, ensure};
use testkit::cluster::{Instance, running};
use testkit::site::{master, pid};

use crate::bench::redis_benchmark;
use crate::bounds::{Bounds, median};
use crate::servers::{Binary, cpu_seconds};

/// Each depth of the pipeline with its number of requests.
const LOADS: [(u32, u32); 2] = [(1, 200_000), (16, 2_000_000)];

/// Measure what reads of one hot key cost its master, without and with the proxy's cache
///
/// Fails if the cache leaves more than a tenth of the master's CPU time. Needs redis-benchmark.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Measurements of each cell; the table shows medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be positive");
    let shape = ["--shards", "2", "--proxies", "1", "--replicas", "0"];
    let site = running(&options.bin.path(root)?.to_string_lossy(), &shape);
    let instance = Instance::ready(&site, "default");
    let (key, node) = (instance.key(0, "hot"), pid(master(&instance.wait_ready()["shards"][0])));
    instance.client().call(&[b"SET", key.as_bytes(), &[b'x'; 64]])?;
    let (cores, mut bounds) =
        (format!("0-{}", available_parallelism()?.get() - 1), Bounds::default());
    println!("| GET | no cache, CPU µs | cache, CPU µs | ratio | no cache, ops/s | cache, ops/s |");
    println!("|---|---|---|---|---|---|");
    for (pipeline, requests) in LOADS {
        let args: Vec<String> = format!("-P {pipeline} -n {requests} GET {key}")
            .split(' ')
            .map(str::to_owned)
            .collect();
        let (mut costs, mut rates) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for (at, bytes) in ["0", "16mb"].into_iter().enumerate().cycle().take(2 * options.rounds) {
            site.run_line(&format!("instance set default proxy-cache-bytes={bytes}"));
            let (before, begun) = (cpu_seconds(node)?, Instant::now());
            redis_benchmark(&cores, site.port(), &args)?;
            costs[at].push((cpu_seconds(node)? - before) * 1e6 / f64::from(requests));
            rates[at].push(f64::from(requests) / begun.elapsed().as_secs_f64());
        }
        let ([off, on], [slow, fast]) = (costs.map(median), rates.map(median));
        println!(
            "| pipeline {pipeline} | {off:.3} | {on:.3} | {:.3} | {slow:.0} | {fast:.0} |",
            on / off
        );
        bounds.at_most(&format!("the ratio at pipeline {pipeline}"), on / off, 0.1);
    }
    bounds.verdict()
}
