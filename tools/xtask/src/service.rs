//! `cargo xtask service`: the cost of all processes of `pollux up`, beside Redis and Valkey with replicas and logs.
//!
//! Each program is measured alone, and gives [`Metrics`]. [`goals`] turns those into one table.

mod deployment;
mod goals;
mod load;
mod scale;
pub(crate) mod wakes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::servers::{Binary, Program, install_peers, release};
use crate::{footprint, keep_together, regions};
use deployment::{Deployment, STANDARD};
use goals::Section;
use load::Load;

/// Measure CPU time, wakes, memory and moves of whole instances, and compare them with their goals
///
/// Each shard has a replica and a log, also in Redis and Valkey. Missed goals come first. Needs redis-benchmark.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only these sections
    #[arg(long, value_delimiter = ',', value_name = "SECTION")]
    only: Vec<Section>,
    /// Measurements of each CPU time; the table shows medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// An older pollux binary, for a second column
    #[arg(long, value_name = "FILE")]
    before: Option<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

/// A number that is measured. The `u16` is a number of shards, or [`STANDARD`]. The order is that of the measurements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Metric {
    /// Per cent of a core.
    Idle(u16),
    /// CPU µs of all processes for a request. The same run gives the next three metrics.
    Cpu(u16, Load),
    Sleeps(u16, Load),
    /// CPU µs of the busiest node, and of the proxy.
    NodeCpu(u16, Load),
    ProxyCpu(u16, Load),
    /// Bytes for each key: resident for strings, `used_memory` for collections.
    StringBytes,
    HashBytes,
    SetBytes,
    /// Seconds.
    Scale(scale::Data),
    KeepTogether,
    Join,
}

type Metrics = BTreeMap<Metric, f64>;

impl Metric {
    /// The deployment that this metric shares with others.
    fn shards(self) -> Option<u16> {
        match self {
            Metric::Idle(shards) | Metric::Cpu(shards, _) | Metric::Sleeps(shards, _) => {
                Some(shards)
            }
            _ => None,
        }
    }

    /// Whether Redis has this metric, and whether Valkey has. Only Valkey runs as a cluster.
    fn peers(self) -> [bool; 2] {
        match self {
            Metric::Idle(STANDARD) | Metric::Cpu(STANDARD, _) => [true, true],
            Metric::StringBytes | Metric::HashBytes | Metric::SetBytes => [true, true],
            Metric::Idle(_) | Metric::Cpu(_, Load::SetDirect) | Metric::Scale(_) => [false, true],
            _ => [false, false],
        }
    }
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be positive");
    let (bin, peers) = (options.bin.path(root)?, install_peers(root)?);
    let before = options.before.as_ref().map(std::path::absolute).transpose()?;
    let goals = goals::of(&options.only);
    let wanted: BTreeSet<Metric> = goals.iter().flat_map(|goal| goal.metrics()).collect();
    let mut programs = Vec::new();
    for peer in &peers {
        programs.push((release(peer)?, Program::Redis(peer)));
    }
    programs.extend(before.as_deref().map(|before| ("before".to_owned(), Program::Pollux(before))));
    programs.push(("Pollux".to_owned(), Program::Pollux(&bin)));
    let mut columns: Vec<_> =
        programs.iter().map(|(name, _)| (name.as_str(), Metrics::new())).collect();
    // The programs take turns, so that the two sides of a ratio are measured close in time.
    for shards in wanted.iter().map(|metric| metric.shards()).collect::<BTreeSet<_>>() {
        for (at, (name, program)) in programs.iter().enumerate() {
            let (metrics, mut deployment) = (&mut columns[at].1, None);
            let applies =
                |it: &&Metric| it.shards() == shards && it.peers().get(at) != Some(&false);
            for &metric in wanted.iter().filter(applies) {
                measure(*program, &mut deployment, metric, options.rounds, metrics)
                    .with_context(|| format!("{name}: {metric:?}"))?;
                eprintln!("{name}: {metric:?} = {:.2}", metrics[&metric]);
            }
        }
    }
    let (peers, own) = columns.split_at(peers.len());
    print!("{}{}", goals::table(&goals, peers, own), goals::throughput(own));
    Ok(())
}

/// Adds a metric to `metrics`. Starts the deployment if the metric is the first that needs it.
fn measure(
    program: Program<'_>,
    deployment: &mut Option<Deployment>,
    metric: Metric,
    rounds: usize,
    metrics: &mut Metrics,
) -> Result<()> {
    if let (None, Some(shards)) = (&deployment, metric.shards()) {
        *deployment = Some(Deployment::start(program, shards)?);
    }
    let (Program::Pollux(bin) | Program::Redis(bin)) = program;
    let value = match (metric, deployment) {
        _ if metrics.contains_key(&metric) => return Ok(()),
        (Metric::Idle(_), Some(deployment)) => load::idle_percent(deployment, rounds),
        (Metric::Cpu(shards, load) | Metric::Sleeps(shards, load), Some(deployment)) => {
            let cost = load.cost(deployment, rounds)?;
            metrics.extend([
                (Metric::Cpu(shards, load), cost.all),
                (Metric::Sleeps(shards, load), cost.sleeps),
                (Metric::NodeCpu(shards, load), cost.node),
                (Metric::ProxyCpu(shards, load), cost.proxy),
            ]);
            return Ok(());
        }
        (Metric::StringBytes, _) => {
            footprint::of_lines(program, 865_000, |key| format!("SET key:{key:010} {key:v>64}"))?.1
        }
        (Metric::HashBytes, _) => {
            let line = |key| format!("HSET key:{key:010} name1 text1 name2 text2 name3 text3");
            footprint::of_lines(program, 200_000, line)?.0
        }
        (Metric::SetBytes, _) => {
            footprint::of_lines(program, 200_000, |key| {
                format!("SADD key:{key:010} tag1 tag2 tag3")
            })?
            .0
        }
        (Metric::Scale(data), _) => scale::time(program, data)?.as_secs_f64(),
        (Metric::KeepTogether, _) => keep_together::time(bin, 1_000_000)?.as_secs_f64(),
        (Metric::Join, _) => regions::join_time(bin, 2_000_000).as_secs_f64(),
        _ => unreachable!("no goal asks for {metric:?}"),
    };
    metrics.insert(metric, value);
    Ok(())
}
