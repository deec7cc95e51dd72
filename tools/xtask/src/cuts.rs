//! `cargo xtask cuts`: replicas converge whatever is cut, simulated or with real processes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::cuts::{self, Plan};

use crate::servers::Binary;

/// Cut replication links at any byte: replicas must converge
///
/// Simulates three nodes in one thread: links are cut, nodes lose power, masters change. At rest, data, logs and histories must be
/// equal without a full sync. A seed that fails is printed with the command that repeats the run.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of simulations
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Use three real processes instead, for this long; at rest the digests of all slots must be equal
    #[arg(long)]
    minutes: Option<f64>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let Some(minutes) = options.minutes else {
        return simulations(root, options.seed, options.seeds);
    };
    processes(options.bin.path(root)?, options.seed, Duration::try_from_secs_f64(minutes * 60.0)?)
}

/// The simulation is a test of the crate `node`, because it needs private parts of that crate.
fn simulations(root: &Path, seed: u64, seeds: u64) -> Result<()> {
    let done = Command::new("cargo")
        .current_dir(root)
        .args(["test", "--quiet", "--workspace", "--lib", "replicas_converge_whatever_is_cut"])
        .args(["--", "--nocapture"])
        .env("CUTS_SEED", seed.to_string())
        .env("CUTS_SEEDS", seeds.to_string())
        .status()?;
    ensure!(done.success(), "the replicas of some seed did not converge");
    Ok(())
}

fn processes(binary: PathBuf, seed: u64, lasts: Duration) -> Result<()> {
    let begun = Instant::now();
    let report = cuts::run(&Plan { binary, seed, lasts });
    println!(
        "equal at rest after each round; in {:.0} s: {report:#?}",
        begun.elapsed().as_secs_f64()
    );
    Ok(())
}
