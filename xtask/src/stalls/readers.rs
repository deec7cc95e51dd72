//! What clients notice while people look at the data: readers search through all keys and open values by the REST API.
//!
//! ```text
//!   fill --> highest even load --> [ nobody looks --> readers look ] x rounds       both under half of it
//! ```
//!
//! Reads go to the replica, which comes last on this machine, as do the config server and the readers: they belong on others.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::rest::Rest;

use super::data::Data;
use super::load::{self, BATCH, Outcome};
use super::subject::{API, Instance, Subject as _, settle};
use super::{cells, head, highest_even, median};
use crate::flags;
use crate::servers::binary;

const USAGE: &str = "\
usage: cargo xtask browse [--keys N] [--readers N] [--seconds S] [--rounds R] [--load OPS] [--bin PATH]

Fills an instance with a replica with N keys of 64 bytes, puts half of the highest even load on its master (see `cargo xtask
stalls`), and compares the latency of the clients while nobody looks at the data and while readers do: each searches through all keys
by a pattern, a page at a time, opens what it finds, and pauses for half a second.

Prints the same columns as `cargo xtask stalls`, what the readers waited for a page, and by how much p99 changes.

Needs root: clients come before servers, and servers before the replica.

  --keys N      (5000000)
  --readers N   (20)
  --seconds S   of each phase (30)
  --rounds R    (3)
  --load OPS    commands a second, instead of half of the highest
  --bin PATH    a pollux binary that is already built

example: cargo xtask browse --keys 1000000 --seconds 10
";

/// Share of the highest load.
const SHARE: f64 = 0.5;
/// Between two looks of a person.
const PAUSE: Duration = Duration::from_millis(500);
/// Whoever reads belongs on another machine.
const NICENESS: i32 = 19;

struct Asked {
    readers: usize,
    time: Duration,
    rounds: u32,
    load: Option<f64>,
}

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let told = flags::read(USAGE, args, |flags| {
        let data = Data::Keys(flags.take("--keys")?.unwrap_or(5_000_000));
        let asked = Asked {
            readers: flags.take("--readers")?.unwrap_or(20).max(1),
            time: Duration::from_secs(flags.take("--seconds")?.unwrap_or(30)),
            rounds: flags.take("--rounds")?.unwrap_or(3).max(1),
            load: flags.take("--load")?,
        };
        Ok((data, asked, flags.take::<PathBuf>("--bin")?))
    })?;
    let Some((data, asked, bin)) = told else { return Ok(()) };
    ensure!(rustix::process::geteuid().is_root(), "only root can say who comes first");
    compare(&Instance::start(&binary(root, bin)?)?, data, &asked)
}

#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
fn compare(subject: &Instance, data: Data, asked: &Asked) -> Result<()> {
    data.fill(&subject.address())?;
    settle(&subject.address())?;
    let rate = match asked.load {
        Some(load) => load,
        None => highest_even(subject, data)? * SHARE,
    };
    let (mut quiet, mut watched, mut pages) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..asked.rounds {
        quiet.push(load::quiet(subject, data, Some(rate), asked.time)?);
        let (outcome, waits) = with_readers(subject, data, rate, asked)?;
        watched.push(outcome);
        pages.extend(waits);
    }
    println!(
        "\n{}, {rate:.0} ops/s in batches of {BATCH}, half of the commands write\n",
        data.name()
    );
    println!("{}", head(&["readers"]));
    println!("| 0 | {} |", cells(&quiet));
    println!("| {} | {} |", asked.readers, cells(&watched));
    let change = load::p99_change(&quiet, &watched);
    println!(
        "\np99 of the clients changes by {change:+.1} %; a page takes {:.2} s",
        median(&pages)
    );
    Ok(())
}

/// The load while readers look; how long each of their pages took, in seconds.
fn with_readers(
    subject: &Instance,
    data: Data,
    rate: f64,
    asked: &Asked,
) -> Result<(Outcome, Vec<f64>)> {
    let (rest, is_over) = (subject.rest(), AtomicBool::new(false));
    thread::scope(|scope| {
        let (rest, is_over) = (&rest, &is_over);
        let readers: Vec<_> = (0..asked.readers)
            .map(|number| scope.spawn(move || look(rest, number, is_over)))
            .collect();
        let outcome = load::quiet(subject, data, Some(rate), asked.time);
        is_over.store(true, Ordering::Relaxed);
        let waits = readers.into_iter().flat_map(|reader| reader.join().expect("it only reads"));
        let waits = waits.collect();
        Ok((outcome?, waits))
    })
}

/// One person: goes through all keys, and opens the first of each page.
fn look(rest: &Rest, number: usize, is_over: &AtomicBool) -> Vec<f64> {
    // The figures say more about the machine if this is not allowed.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let (mut waits, mut cursor) = (Vec::new(), String::new());
    while !is_over.load(Ordering::Relaxed) {
        let begun = Instant::now();
        // One key of 100,000.
        let search = format!("{API}/keys?match=item:*{number:05}&cursor={cursor}");
        let page = rest.get(&search).good();
        waits.push(begun.elapsed().as_secs_f64());
        cursor = page["cursor"].as_str().unwrap_or_default().to_owned();
        if let Some(key) = page["keys"][0]["key"]["text"].as_str() {
            rest.get(&format!("{API}/value?key={key}")).good();
        }
        thread::sleep(PAUSE);
    }
    waits
}
