//! `cargo xtask wakes`: bounds for the sleeps and system calls of a SET, in all processes of an instance.
//!
//! Like [instructions](crate::instructions), these counts depend far less on the machine than times do.
//! They do depend on the size of the batches, so each case keeps that size steady.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::deployment::{Deployment, STANDARD};
use super::load::Load;
use crate::bounds::Bounds;
use crate::servers::{Binary, Program, pin};

/// A name, the shards, the cores, the load, and the most sleeps and system calls for each SET.
///
/// A lone node on a core of its own runs a turn for every two to ten requests, by the speed of the client's core.
/// So one client shows the cost of a turn, and 50 clients on the node's own core show that requests share a turn.
/// The bounds for shards leave room for slower machines. With more than two cores, the batches would be smaller.
const CASES: [(&str, u16, &str, Load, f64, f64); 4] = [
    ("standard, one client", STANDARD, "0,1", Load::SetAlone, 1.3, 4.5),
    ("standard, one core", STANDARD, "0", Load::Set, 0.18, 0.8),
    ("3 shards", 3, "0,1", Load::Set, 0.6, 4.0),
    ("16 shards", 16, "0,1", Load::Set, 1.6, 9.0),
];
const EVENT: &str = "raw_syscalls:sys_enter";

/// Count the sleeps and system calls of a SET: fails above their bounds
///
/// One client and 50 clients write to the standard edition, and 50 through a proxy to 3 and 16 shards. Needs redis-benchmark.
/// System calls are counted only if perf is installed and may read tracepoints.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let (bin, mut bounds) = (options.bin.path(root)?, Bounds::default());
    let has_perf = system_calls("true")
        .inspect_err(|error| eprintln!("system calls are not counted: {error:#}"))
        .is_ok();
    println!("| case | for each SET | count | bound |\n|---|---|---|---|");
    for (name, shards, cores, load, sleeps_max, calls_max) in CASES {
        pin(std::process::id(), cores)?;
        let mut check = |what: &str, count: f64, bound: f64| {
            println!("| {name} | {what} | {count:.2} | {bound} |");
            bounds.at_most(&format!("the number of {what} ({name})"), count, bound);
        };
        let deployment = Deployment::start(Program::Pollux(&bin), shards)?;
        check("sleeps", load.cost(&deployment, 3)?.sleeps, sleeps_max);
        if has_perf {
            let pids: Vec<String> = deployment.pids().iter().map(u32::to_string).collect();
            let (pids, port, (requests, args)) = (pids.join(","), deployment.port(), load.shape());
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
