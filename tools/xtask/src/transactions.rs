//! `cargo xtask transactions`: the CPU time of a MULTI over two shards, beside the same MULTI within one shard.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};

use crate::bounds::{Bounds, median};
use crate::servers::{Binary, cpu_seconds};

const CLIENTS: [usize; 2] = [1, 50];
const ROUND: Duration = Duration::from_secs(2);
const RATIO_MAX: f64 = 4.0;

/// Measure the cost of transactions over two shards
///
/// Adds up the CPU time of the proxy and all nodes. Fails if two shards cost more than four times as much as one shard.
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
    let (program, mut bounds) = (options.bin.path(root)?, Bounds::default());
    println!(
        "| replicas | durability | clients | one shard, CPU µs | two shards, CPU µs | ratio |"
    );
    println!("|---|---|---|---|---|---|");
    for (replicas, durability) in [("0", "async"), ("1", "async"), ("1", "sync")] {
        let site = running(
            &program.to_string_lossy(),
            &["--shards", "2", "--proxies", "1", "--replicas", replicas],
        );
        site.run_line(&format!("instance set default --durability {durability}"));
        let instance = Instance::ready(&site, "default");
        let (tags, pids) =
            (instance.keys("tag"), [site.pids_of("node"), instance.proxies()].concat());
        let used = || pids.iter().map(|pid| cpu_seconds(*pid)).sum::<Result<f64>>();
        for count in CLIENTS {
            let mut clients: Vec<Client> = (0..count).map(|_| instance.client()).collect();
            let mut costs = [Vec::new(), Vec::new()];
            for second in (0..2).cycle().take(2 * options.rounds) {
                let before = used()?;
                let done = transfer(&mut clients, &tags[0], &tags[second])?;
                costs[second].push((used()? - before) * 1e6 / f64::from(done));
            }
            let [one, two] = costs.map(median);
            println!(
                "| {replicas} | {durability} | {count} | {one:.0} | {two:.0} | {:.1} |",
                two / one
            );
            let name =
                format!("the ratio with {replicas} replicas, {durability} and {count} clients");
            bounds.at_most(&name, two / one, RATIO_MAX);
        }
    }
    bounds.verdict()
}

/// Each client moves amounts between its own keys with these hash tags. Returns the number of transactions.
fn transfer(clients: &mut [Client], from: &str, to: &str) -> Result<u32> {
    let ask = |(number, client): (usize, &mut Client)| {
        client.ask_all(&[
            "MULTI",
            &format!("DECR {{{from}}}:from:{number}"),
            &format!("INCR {{{to}}}:to:{number}"),
            "EXEC",
        ]);
    };
    let (begun, mut done, mut goes_on) = (Instant::now(), 0, true);
    clients.iter_mut().enumerate().for_each(ask);
    while goes_on {
        goes_on = begun.elapsed() < ROUND;
        for (number, client) in clients.iter_mut().enumerate() {
            let [.., reply] = [(); 4].map(|()| client.hear());
            ensure!(matches!(reply, Response::Array(_)), "EXEC replies {reply:?}");
            done += 1;
            if goes_on {
                ask((number, client));
            }
        }
    }
    Ok(done)
}
