//! What clients notice of a snapshot, of a full synchronisation and of a backup: Pollux beside redis-server.
//!
//! ```text
//!   fill --> highest even load --> [ quiet --> BGSAVE --> an emptied replica --> a backup ] x rounds     each phase under 80 % of it
//! ```
//!
//! Latency is reckoned from the moment at which a batch was due, so that a server that stops is charged for all that was
//! to come meanwhile. The highest even load is the one at which 99 of 100 batches still take less than [`EVEN`]: beyond it there is a
//! queue, and percentiles tell how long the phase was.

mod data;
mod load;
mod standstill;
mod subject;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use data::Data;
use load::{BATCH, Outcome, Phase};
pub(crate) use subject::settle;
use subject::{Instance, PATIENCE, Pair, Subject, is_saved, ok, resident};
use testkit::wait::try_within;

use crate::flags;
use crate::servers::{binary, scratch};

const USAGE: &str = "\
usage: cargo xtask stalls [--keys N] [--fields N] [--seconds S] [--rounds R] [--load OPS] [--only NAME] [--bin PATH]

Fills redis-server and Pollux with N keys of 64 bytes (or one hash of N fields), finds the highest load from 8 connections at which
99 of 100 batches of 16 commands take less than 10 ms, and then puts 80 % of it on them: while nothing else happens, during
BGSAVE, and while a replica fetches everything. Of Pollux it is the master of an instance with a replica, which loses its data in
that phase; and there is one more, in which a backup is made, and restored for a test, on the same machine.

Prints p50, p99, p99.9 and the longest time of batches, and the longest wait of a PING beside them; for how much of the time the
machine stood still, as virtual ones do when their host has other things to do, and for how long a single core did at most; how late
a client woke at most for a batch that was due; the same figures without standstills of the machine and sleep of clients (\"own\");
and the memory that the server took more. The cells are medians of the rounds, the longest times maxima.

Needs root: clients come before servers, and servers before the replica.

  --keys N      (5000000; 0: none)
  --fields N    (10000000; 0: none)
  --seconds S   of the quiet phase (30)
  --rounds R    (3)
  --load OPS    commands a second, instead of 80 % of the highest
  --only NAME   redis-server or pollux
  --bin PATH    a pollux binary that is already built

example: cargo xtask stalls --keys 1000000 --fields 0
";

/// Share of the highest load.
const SHARE: f64 = 0.8;
/// What 99 of 100 batches may take at the highest load: some times what a small machine makes one wait by itself.
const EVEN: Duration = Duration::from_millis(10);
/// The highest load is looked for in so many steps of so long.
const STEPS: u32 = 6;
const STEP: Duration = Duration::from_secs(3);

/// What [`cells`] fills.
const COLUMNS: [&str; 15] = [
    "s",
    "ops/s",
    "p50 ms",
    "p99 ms",
    "p99.9 ms",
    "longest ms",
    "PING ms",
    "still %",
    "core still ms",
    "client late ms",
    "own p99 ms",
    "own p99.9 ms",
    "own longest ms",
    "own PING ms",
    "more memory MB",
];

struct Asked {
    quiet: Duration,
    rounds: u32,
    load: Option<f64>,
    only: Option<String>,
}

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let told = flags::read(USAGE, args, |flags| {
        let keys = flags.take("--keys")?.unwrap_or(5_000_000);
        let fields = flags.take("--fields")?.unwrap_or(10_000_000);
        let quiet = Duration::from_secs(flags.take("--seconds")?.unwrap_or(30));
        let rounds = flags.take("--rounds")?.unwrap_or(3).max(1);
        let (load, only) = (flags.take("--load")?, flags.take("--only")?);
        let asked = Asked { quiet, rounds, load, only };
        Ok((keys, fields, asked, flags.take::<PathBuf>("--bin")?))
    })?;
    let Some((keys, fields, asked, bin)) = told else { return Ok(()) };
    ensure!(rustix::process::geteuid().is_root(), "only root can say who comes first");
    let bin = binary(root, bin)?;
    for data in [Data::Keys(keys), Data::Hash(fields)] {
        if data.items() > 0 {
            table(&bin, data, &asked)?;
        }
    }
    Ok(())
}

#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
fn table(bin: &Path, data: Data, asked: &Asked) -> Result<()> {
    println!("\n{}, batches of {BATCH}, half of the commands write\n", data.name());
    println!("{}", head(&["server", "phase"]));
    let is_wanted = |name: &str| asked.only.as_ref().is_none_or(|only| only == name);
    if is_wanted("redis-server") {
        let scratch = scratch()?;
        phases(&Pair::start(scratch.path())?, data, asked)?;
    }
    if is_wanted("pollux") {
        phases(&Instance::start(bin)?, data, asked)?;
    }
    Ok(())
}

/// Everything about one server.
#[expect(clippy::print_stdout, reason = "the rows are what the task is asked for")]
fn phases(subject: &dyn Subject, data: Data, asked: &Asked) -> Result<()> {
    let (name, address) = (subject.name(), subject.address());
    let calm = || -> Result<()> {
        subject.clear_up()?;
        settle(&address)
    };
    data.fill(&address)?;
    calm()?;
    let full = resident(subject.pid())?;
    let mut alone = Vec::new();
    for _ in 0..asked.rounds {
        calm()?;
        alone.push(sync_alone(subject)?.as_secs_f64());
    }
    println!("| {name} | full synchronisation without clients | {:.1} |", median(&alone));
    calm()?;
    let rate = match asked.load {
        Some(load) => load,
        None => {
            let highest = highest_even(subject, data)?;
            println!("| {name} | highest even load: {highest:.0} ops/s | |");
            highest * SHARE
        }
    };
    println!("| {name} | memory: {} MB | |", full >> 20);
    let saving = Phase { begin: &|client| ok(&client.call(&[b"BGSAVE"])?), is_over: &is_saved };
    let syncing = Phase { begin: &|_| subject.begin_sync(), is_over: &|_| subject.is_synced() };
    let backing_up =
        Phase { begin: &|_| subject.begin_backup(), is_over: &|_| subject.is_backed_up() };
    let (mut quiet, mut saves, mut syncs) = (Vec::new(), Vec::new(), Vec::new());
    let mut backups = Vec::new();
    for _ in 0..asked.rounds {
        calm()?;
        quiet.push(load::quiet(subject, data, Some(rate), asked.quiet)?);
        calm()?;
        saves.push(load::run(subject, data, Some(rate), &saving)?);
        calm()?;
        syncs.push(load::run(subject, data, Some(rate), &syncing)?);
        if subject.makes_backups() {
            calm()?;
            backups.push(load::run(subject, data, Some(rate), &backing_up)?);
        }
    }
    println!("| {name} | quiet | {} |", cells(&quiet));
    println!("| {name} | BGSAVE | {} |", cells(&saves));
    println!("| {name} | full synchronisation | {} |", cells(&syncs));
    if subject.makes_backups() {
        println!("| {name} | backup | {} |", cells(&backups));
    }
    Ok(())
}

/// How long a replica takes that has lost everything, while nobody else wants anything.
fn sync_alone(subject: &dyn Subject) -> Result<Duration> {
    let start = Instant::now();
    subject.begin_sync()?;
    try_within(PATIENCE, Duration::from_millis(20), "a replica in sync", || {
        subject.is_synced().map(|is_synced| is_synced.then_some(()))
    })?;
    Ok(start.elapsed())
}

/// Commands a second, by halving the range below what a closed loop gets.
fn highest_even(subject: &dyn Subject, data: Data) -> Result<f64> {
    let closed = load::quiet(subject, data, None, STEP)?.rate();
    let (mut low, mut high) = (0.0, closed);
    for _ in 0..STEPS {
        let middle = (low + high) / 2.0;
        let is_even = || -> Result<bool> {
            Ok(load::quiet(subject, data, Some(middle), STEP)?.own_share(0.99) < EVEN)
        };
        // Once may be the machine's fault.
        if is_even()? || is_even()? { low = middle } else { high = middle }
    }
    Ok(low)
}

pub(crate) fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}

/// The first two lines of a table whose rows are `first` and [`cells`].
fn head(first: &[&str]) -> String {
    let names: Vec<&str> = first.iter().chain(&COLUMNS).copied().collect();
    format!("| {} |\n|{}", names.join(" | "), "---|".repeat(names.len()))
}

fn cells(rounds: &[Outcome]) -> String {
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let median =
        |of: &dyn Fn(&Outcome) -> f64| median(&rounds.iter().map(of).collect::<Vec<f64>>());
    let share = |share: f64| format!("{:.2}", median(&|outcome| ms(outcome.share(share))));
    let own_share = |share: f64| format!("{:.2}", median(&|outcome| ms(outcome.own_share(share))));
    let longest = |of: fn(&Outcome) -> Duration| {
        format!("{:.1}", ms(rounds.iter().map(of).max().unwrap_or_default()))
    };
    let cells: [String; COLUMNS.len()] = [
        format!("{:.1}", median(&|outcome| outcome.took.as_secs_f64())),
        format!("{:.0}", median(&Outcome::rate)),
        share(0.5),
        share(0.99),
        share(0.999),
        longest(|outcome| outcome.share(1.0)),
        longest(|outcome| outcome.longest_ping),
        format!("{:.1}", median(&|outcome| outcome.still * 100.0)),
        longest(|outcome| outcome.longest_core),
        longest(|outcome| outcome.longest_sleep),
        own_share(0.99),
        own_share(0.999),
        longest(|outcome| outcome.own_share(1.0)),
        longest(|outcome| outcome.longest_own_ping),
        format!("{}", rounds.iter().map(|outcome| outcome.more_memory >> 20).max().unwrap_or(0)),
    ];
    cells.join(" | ")
}
