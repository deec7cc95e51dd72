//! `cargo xtask wakes`: bounds for the sleeps and system calls of a SET, in all processes of an instance.
//!
//! Like [instructions](crate::instructions), these counts depend far less on the machine than times do.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::deployment::{Deployment, STANDARD};
use super::load::Load;
use crate::bounds::Bounds;
use crate::servers::{Binary, Program, pin};

/// Shards, and the most sleeps and system calls for each SET. The bounds leave room for slower machines, whose batches differ.
const BOUNDS: [(u16, f64, f64); 3] = [(STANDARD, 0.12, 1.1), (3, 0.6, 4.0), (16, 1.6, 9.0)];
/// With more cores the batches are smaller, so the bounds hold for two cores.
const CORES: &str = "0,1";
const EVENT: &str = "raw_syscalls:sys_enter";

/// Count the sleeps and system calls of a SET: fails above their bounds
///
/// 50 clients write to the standard edition, and through a proxy to 3 and 16 shards. Needs redis-benchmark.
/// System calls are counted only if perf is installed and may read tracepoints.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let (bin, mut bounds) = (options.bin.path(root)?, Bounds::default());
    pin(std::process::id(), CORES)?;
    let has_perf = system_calls("true")
        .inspect_err(|error| eprintln!("system calls are not counted: {error:#}"))
        .is_ok();
    println!("| shards | for each SET | count | bound |\n|---|---|---|---|");
    for (shards, sleeps_max, calls_max) in BOUNDS {
        let name = if shards == STANDARD { "standard".to_owned() } else { shards.to_string() };
        let mut check = |what: &str, count: f64, bound: f64| {
            println!("| {name} | {what} | {count:.2} | {bound} |");
            bounds.at_most(&format!("the number of {what} (shards: {name})"), count, bound);
        };
        let deployment = Deployment::start(Program::Pollux(&bin), shards)?;
        check("sleeps", Load::Set.cost(&deployment, 3)?.sleeps, sleeps_max);
        if has_perf {
            let pids: Vec<String> = deployment.pids().iter().map(u32::to_string).collect();
            let (pids, port, (requests, args)) =
                (pids.join(","), deployment.port(), Load::Set.shape());
            let calls = system_calls(&format!("-p {pids} -- redis-benchmark -p {port} {args}"))?;
            check("system calls", calls / f64::from(requests), calls_max);
        }
    }
    bounds.verdict()
}

/// Runs `perf stat` with these further arguments.
fn system_calls(args: &str) -> Result<f64> {
    let output =
        Command::new("perf").args(["stat", "-x,", "-e", EVENT]).args(args.split(' ')).output();
    let output = output.context("perf (Debian: linux-perf) is needed")?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "perf failed: {text}");
    let count = text
        .lines()
        .find(|line| line.contains(EVENT))
        .and_then(|line| line.split(',').next()?.parse().ok());
    count.with_context(|| format!("perf reports no count: {text}"))
}
