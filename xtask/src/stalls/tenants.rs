//! What the clients of one instance notice while another instance of the same host is at full load.
//!
//! ```text
//!   fill --> [ the neighbour is idle --> the neighbour is at full load ] x rounds       the first has an even load in both
//! ```
//!
//! The clients of the neighbour come last on this machine: they belong on others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::ports::free_address;

use super::data::Data;
use super::load::{self, BATCH};
use super::subject::{Instance, Subject as _, settle};
use super::{cells, head, median};
use crate::flags;
use crate::full_load::FullLoad;
use crate::servers::binary;

const USAGE: &str = "\
usage: cargo xtask tenants [--keys N] [--seconds S] [--rounds R] [--load OPS] [--bin PATH]

Starts two instances on this machine. The first gets an even load. Compares the latency of its clients while the second one is idle,
and while redis-benchmark writes to that as fast as it can.

Prints whether the instances are kept apart, the same columns as `cargo xtask stalls`, and by how much p99 changes.

Needs root. Instances are kept apart only in a control group that is given to Pollux (docs/hosts.md), for example by
`systemd-run --scope -p Delegate=yes -E POLLUX_OWN_CGROUP=yes cargo xtask tenants`.

  --keys N      of each instance (100000)
  --seconds S   of each phase (15)
  --rounds R    (3)
  --load OPS    commands a second for the first instance (20000)
  --bin PATH    a pollux binary that is already built

example: cargo xtask tenants --seconds 5
";

#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let told = flags::read(USAGE, args, |flags| {
        let data = Data::Keys(flags.take("--keys")?.unwrap_or(100_000).max(1));
        let time = Duration::from_secs(flags.take("--seconds")?.unwrap_or(15));
        let rounds: u32 = flags.take("--rounds")?.unwrap_or(3);
        let rate: f64 = flags.take("--load")?.unwrap_or(20_000.0);
        Ok((data, time, rounds.max(1), rate, flags.take::<PathBuf>("--bin")?))
    })?;
    let Some((data, time, rounds, rate, bin)) = told else { return Ok(()) };
    ensure!(rustix::process::geteuid().is_root(), "only root can say who comes first");
    let neighbour = free_address();
    let subject = Instance::with_neighbour(&binary(root, bin)?, neighbour.port())?;
    let address = neighbour.to_string();
    data.fill(&subject.address())?;
    let (mut quiet, mut beside, mut rates) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..rounds {
        settle(&address)?;
        quiet.push(load::quiet(&subject, data, Some(rate), time)?);
        let args = ["-t", "set", "-d", "64", "-P", "64", "-r", &data.items().to_string()];
        let mut full = FullLoad::begin(&["chrt", "--idle", "0"], neighbour, &args)?;
        let (full_rate, outcome) =
            full.rate_during(|| load::quiet(&subject, data, Some(rate), time))?;
        beside.push(outcome?);
        rates.push(full_rate);
    }
    ensure!(
        median(&rates) > rate,
        "the neighbour had less load than the first instance: {rates:?}"
    );
    println!("\nisolation: {}", subject.isolation()?);
    println!(
        "{}, {rate:.0} ops/s in batches of {BATCH}, half of the commands write\n",
        data.name()
    );
    println!("{}", head(&["neighbour's ops/s"]));
    println!("| 0 | {} |", cells(&quiet));
    println!("| {:.0} | {} |", median(&rates), cells(&beside));
    println!("\np99 of the clients changes by {:+.1} %", load::p99_change(&quiet, &beside));
    Ok(())
}
