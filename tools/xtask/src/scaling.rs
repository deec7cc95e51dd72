//! An instance gets more and fewer shards, and another edition, while clients write: what they notice, and whether everything
//! is there at the end.
//!
//! ```text
//!   fill --> 3 shards --> 5 --> 2 --> 1 --> standard edition --> cluster edition --> compare
//!            '---------- clients --------'  '------ other clients, which reconnect ------'
//! ```

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use testkit::cluster::running;
use testkit::dataset::Dataset;
use testkit::site::Site;
use testkit::workload::{Seen, Workload, look};

use crate::servers::Binary;

const MILLION: u64 = 1_000_000;

/// Errors that are printed.
const ERRORS_SHOWN_MAX: usize = 20;

const HEADER: &str =
    "step                                          time    writes        p99 longest pause";

const SIZES: &[&str] = &[
    "instance scale default --shards 5",
    "instance scale default --shards 2",
    "instance scale default --shards 1",
];
const EDITIONS: &[&str] =
    &["instance set default --edition standard", "instance set default --edition cluster"];

/// Change the number of shards and the edition under load
///
/// Scales 3 shards to 5, 2 and 1, then changes to the standard edition and back. Prints the time of each step and the pauses of
/// writes. Fails if an acknowledged write is lost or doubled, if a client saw an error, or if scaling cost a connection.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of keys
    #[arg(long, default_value_t = MILLION)]
    keys: u64,
    /// Millions of fields in one hash
    #[arg(long, default_value_t = 1)]
    fields: u64,
    /// Writers of each kind: lists, counters, sets, transactions
    #[arg(long, default_value_t = 1)]
    writers: usize,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let dataset = Dataset { keys: options.keys, fields: options.fields * MILLION };
    ensure!(options.writers > 0, "--writers must be positive");
    let binary = options.bin.path(root)?;
    let site = running(&binary.to_string_lossy(), &["--shards", "3", "--proxies", "2"]);
    measure(&site, dataset, options.writers)
}

fn measure(site: &Site, dataset: Dataset, writers: usize) -> Result<()> {
    let begun = Instant::now();
    dataset.fill(&mut site.client());
    let Dataset { keys, fields } = dataset;
    let seconds = begun.elapsed().as_secs_f64();
    println!("{keys} keys and a hash of {fields} fields, written in {seconds:.1} s\n");

    println!("{HEADER}");
    let mut phases = Vec::new();
    for (name, commands) in [("scaled", SIZES), ("converted", EDITIONS)] {
        let workload = Workload::start(&site.endpoint(), name, writers);
        for command in commands {
            println!("{}", step(site, &workload, command));
        }
        phases.push(workload.stop());
    }

    let lost: Vec<u64> = phases.iter().map(Seen::disconnected).collect();
    println!("\nlost connections: {} by scaling, {} by other editions", lost[0], lost[1]);
    let errors: u64 = phases.iter().map(Seen::error_count).sum();
    println!("errors that clients saw: {errors}");
    for error in phases.iter().flat_map(Seen::errors).take(ERRORS_SHOWN_MAX) {
        println!("  {error}");
    }
    let held = look(&mut site.client(), dataset, &phases);
    println!("{held:?}");
    ensure!(held.is_clean(), "not everything is there once\n{}", site.everything_printed());
    ensure!(errors == 0, "clients saw errors\n{}", site.everything_printed());
    ensure!(lost[0] == 0, "scaling must not cost connections\n{}", site.everything_printed());
    Ok(())
}

/// Carries out a command under load, and says what writers noticed.
fn step(site: &Site, workload: &Workload, command: &str) -> String {
    workload.go_on();
    let oracle = &workload.oracle;
    oracle.take_p99();
    oracle.take_longest_gap();
    let before = oracle.acknowledged();
    let begun = Instant::now();
    site.run_line(command);
    let seconds = begun.elapsed().as_secs_f64();
    let (writes, p99) = (oracle.acknowledged() - before, oracle.take_p99());
    // A pause counts when it is over.
    workload.go_on();
    let pause = oracle.take_longest_gap();
    format!(
        "{command:<41} {seconds:>6.1} s {writes:>9} {:>7.1} ms {:>10} ms",
        p99.as_secs_f64() * 1000.0,
        pause.as_millis()
    )
}
