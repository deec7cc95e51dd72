//! Breaks things under a cluster of three hosts, and judges what its clients saw.
//!
//! ```text
//!   all in order --> clients write and read --> one fault, and its end --> all in order again --> judges
//!        ^           (async, sync, strict)                                                         |
//!        '-----------------------------------------------------------------------------------------'
//! ```
//!
//! The hosts are network namespaces (`testkit::machines`), the judges pure functions (`testkit::history`). What a round does follows from its
//! seed and the name of the fault; what the machine makes of it does not.

pub(crate) mod figures;
pub(crate) mod kinds;
pub(crate) mod round;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use figures::Figures;
use kinds::{KINDS, Kind};
use testkit::machines::Machines;
use testkit::random::Random;

use crate::servers::Binary;

/// After so many failed rounds there is enough to look at.
const FAILURES_MAX: usize = 10;

/// Break hosts and links, one fault at a time, and check what clients saw
///
/// Makes three hosts in network namespaces, with an instance of each durability class. With sync and strict, clients must see what a
/// single server could have shown. Only async may lose acknowledged writes, two masters may never answer at once, and the cluster
/// must recover by itself. Needs root and iproute2, and touches nothing outside of its own namespaces.
#[derive(clap::Args)]
#[command(after_help = list_of_faults())]
pub(crate) struct Options {
    /// Number of faults [default: one of each kind]
    #[arg(long)]
    rounds: Option<u64>,
    /// Run for this long: first each fault once, then in random order
    #[arg(long)]
    minutes: Option<u64>,
    /// Seed of the first round; each round adds one
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only this kind of fault
    #[arg(long, value_parser = kind_named)]
    only: Option<&'static Kind>,
    #[command(flatten)]
    bin: Binary,
}

fn list_of_faults() -> String {
    let rows = KINDS.iter().map(|kind| format!("  {:<12} {}\n", kind.name, kind.what));
    format!("Faults:\n{}", rows.collect::<String>())
}

fn kind_named(name: &str) -> Result<&'static Kind, &'static str> {
    KINDS.iter().find(|kind| kind.name == name).ok_or("no such fault; --help lists them")
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds != Some(0), "--rounds must be positive");
    rounds(&options.bin.path(root)?.to_string_lossy(), options)
}

fn rounds(bin: &str, options: &Options) -> Result<()> {
    let begin = Instant::now();
    let once = if options.only.is_some() { 1 } else { KINDS.len() as u64 };
    let is_over = |round: u64| match (options.rounds, options.minutes) {
        (Some(rounds), _) if round >= rounds => true,
        (_, Some(minutes)) => begin.elapsed() >= Duration::from_secs(60 * minutes),
        (Some(_), None) => false,
        (None, None) => round >= once,
    };
    let (mut figures, mut failures) = (Figures::default(), Vec::new());
    let mut machines: Option<Machines> = None;
    for round in 0.. {
        if is_over(round) || failures.len() >= FAILURES_MAX {
            break;
        }
        let seed = options.seed + round;
        let kind = options.only.unwrap_or_else(|| in_turn(round, seed));
        let mut site = match machines.take() {
            Some(site) => site,
            None => round::found(bin)?,
        };
        match round::run(&mut site, kind, seed) {
            Ok(costs) => {
                println!("{:>5} {:<12} {}", round + 1, kind.name, figures::line(&costs));
                figures.add(kind.name, costs);
                machines = Some(site);
            }
            Err(failure) => {
                let kept = round::keep(&site, &failure)?;
                let again =
                    format!("cargo xtask faults --only {} --seed {seed} --rounds 1", kind.name);
                println!("{:>5} {:<12} FAILED: {}", round + 1, kind.name, failure.why);
                println!("      logs, data and history: {}\n      again: {again}", kept.display());
                failures.push(format!("{}: {}", kind.name, failure.why));
            }
        }
    }
    println!("\n{figures}");
    match failures.is_empty() {
        true => Ok(()),
        false => Err(anyhow!("{} rounds failed:\n{}", failures.len(), failures.join("\n"))),
    }
}

/// Each kind once, then any.
fn in_turn(round: u64, seed: u64) -> &'static Kind {
    match usize::try_from(round).ok().and_then(|round| KINDS.get(round)) {
        Some(kind) => kind,
        None => Random::new(seed).pick(KINDS),
    }
}
