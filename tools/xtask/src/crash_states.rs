//! `cargo xtask crash-states`: as many crash states of a log as one likes, each opened and judged (`testkit::crash`).

use std::time::Instant;

use anyhow::{Result, bail};
use testkit::crash::{self, Plan};

/// Open the states that power cuts may leave of a log, and check each
///
/// Logs run on a disk that traces every write, sync, rename and removal. Each state that a power cut may leave of a trace is
/// built, opened, and compared with what the log had promised.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// States to check, rounded up to whole lives of a log
    #[arg(long, default_value_t = 100_000)]
    states: u64,
    /// The same seed gives the same states
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The first life, to repeat a life that failed
    #[arg(long, default_value_t = 0)]
    life: u64,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let &Options { states, seed, life } = options;
    let plan = Plan { seed, life, states, mistake: None };
    let begun = Instant::now();
    match crash::run(plan) {
        Ok(report) => {
            println!(
                "{} crash states ({} distinct) of {} lives with {} steps, in {:.1} s: every one started by itself, \
                 with all that was promised",
                report.states,
                report.distinct,
                report.lives,
                report.steps,
                begun.elapsed().as_secs_f64()
            );
            Ok(())
        }
        Err(failure) => bail!("{failure}"),
    }
}
