//! What clients notice of a snapshot, of a full synchronisation and of a backup: Pollux beside redis-server.
//!
//! ```text
//!   fill --> highest even load --> [ quiet --> BGSAVE --> an emptied replica --> a backup ] x rounds     each phase under half of it
//! ```
//!
//! Latency is reckoned from the moment at which a batch was due, so that a server that stops is charged for all that was
//! to come meanwhile. The highest even load is the one at which 99 of 100 batches still take less than [`EVEN`]: beyond it there is a
//! queue, and percentiles tell how long the phase was.

mod data;
mod load;
mod standstill;
mod subject;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use data::Data;
use load::{BATCH, Outcome, Phase};
pub(crate) use subject::settle;
use subject::{Instance, PATIENCE, Pair, Subject, is_saved, ok, resident};
use testkit::wait::try_within;

use crate::bounds::{Bounds, KEYS_PROMISED, median};
use crate::servers::{Binary, scratch};

/// Share of the highest load.
const SHARE: f64 = 0.5;
/// What 99 of 100 batches may take at the highest load: some times what a small machine makes one wait by itself.
const EVEN: Duration = Duration::from_millis(10);
/// The highest load is looked for in so many steps of so long.
const STEPS: u32 = 6;
const STEP: Duration = Duration::from_secs(3);

/// A full sync takes at most this share of the time of redis-server.
const SYNC_SHARE_MAX: f64 = 0.5;
/// While an image is written or sent, the p99 is at most this many times the quiet p99.
const P99_GROWTH_MAX: f64 = 2.0;

/// What [`cells`] fills.
const COLUMNS: [&str; 9] = [
    "s",
    "ops/s",
    "p50 ms",
    "p99 ms",
    "p99.9 ms",
    "longest ms",
    "still %",
    "own p99 ms",
    "more memory MB",
];

/// Measure what clients notice of a snapshot, a full sync and a backup, beside redis-server
///
/// Finds the highest load at which 99 of 100 batches of 16 commands take less than 10 ms, and applies half of that load in each phase.
/// Cells are medians of the rounds; the longest times are maxima. "Own" times leave out standstills of the machine and late clients.
/// With 5 million keys or more, fails if an image more than doubles the p99, or if a full sync takes more than half as long as in
/// redis-server. Needs root, to set the priorities of clients, servers and replicas.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Keys of 64 bytes; 0 skips this table
    #[arg(long, default_value_t = KEYS_PROMISED)]
    keys: u64,
    /// Fields of one hash; 0 skips this table
    #[arg(long, default_value_t = 10_000_000)]
    fields: u64,
    /// Length of the quiet phase
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Repetitions of all phases
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Commands a second, instead of half of the highest load
    #[arg(long)]
    load: Option<f64>,
    /// Only this server
    #[arg(long, value_parser = ["redis-server", "pollux"])]
    only: Option<String>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be positive");
    ensure!(rustix::process::geteuid().is_root(), "only root can set the priorities");
    let bin = options.bin.path(root)?;
    let mut bounds = Bounds::default();
    for data in [Data::Keys(options.keys), Data::Hash(options.fields)] {
        if data.items() > 0 {
            table(&bin, data, options, &mut bounds)?;
        }
    }
    bounds.verdict()
}

fn table(bin: &Path, data: Data, options: &Options, bounds: &mut Bounds) -> Result<()> {
    println!("\n{}, batches of {BATCH}, half of the commands write\n", data.name());
    println!("{}", head(&["server", "phase"]));
    let is_wanted = |name: &str| options.only.as_ref().is_none_or(|only| only == name);
    let mut redis = None;
    if is_wanted("redis-server") {
        let scratch = scratch()?;
        redis = Some(phases(&Pair::start(scratch.path())?, data, options)?);
    }
    if !is_wanted("pollux") {
        return Ok(());
    }
    let pollux = phases(&Instance::start(bin)?, data, options)?;
    if matches!(data, Data::Keys(KEYS_PROMISED..)) {
        bounds.at_most("p99 during BGSAVE relative to quiet", pollux.save_p99, P99_GROWTH_MAX);
        bounds.at_most("p99 during a full sync relative to quiet", pollux.sync_p99, P99_GROWTH_MAX);
        if let Some(redis) = redis {
            let share = pollux.sync_seconds / redis.sync_seconds;
            bounds.at_most("time of a full sync relative to redis-server", share, SYNC_SHARE_MAX);
        }
    }
    Ok(())
}

/// The measurements of one server that have a bound.
struct Costs {
    /// Time of a full sync without clients.
    sync_seconds: f64,
    /// The p99 during BGSAVE, divided by the quiet p99.
    save_p99: f64,
    /// The p99 during a full sync, divided by the quiet p99.
    sync_p99: f64,
}

/// Runs all phases at one server, and prints their rows.
fn phases(subject: &dyn Subject, data: Data, options: &Options) -> Result<Costs> {
    let (name, address) = (subject.name(), subject.address());
    let calm = || -> Result<()> {
        subject.clear_up()?;
        settle(&address)
    };
    data.fill(&address)?;
    calm()?;
    let full = resident(subject.pid())?;
    let mut alone = Vec::new();
    for _ in 0..options.rounds {
        calm()?;
        alone.push(sync_alone(subject)?.as_secs_f64());
    }
    let sync_seconds = median(alone);
    println!("| {name} | full synchronisation without clients | {sync_seconds:.1} |");
    calm()?;
    let rate = match options.load {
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
    for _ in 0..options.rounds {
        calm()?;
        quiet.push(load::quiet(subject, data, Some(rate), Duration::from_secs(options.seconds))?);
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
    let p99 =
        |rounds: &[Outcome]| median(rounds.iter().map(|round| round.share(0.99).as_secs_f64()));
    Ok(Costs {
        sync_seconds,
        save_p99: p99(&saves) / p99(&quiet),
        sync_p99: p99(&syncs) / p99(&quiet),
    })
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

/// The first two lines of a table whose rows are `first` and [`cells`].
fn head(first: &[&str]) -> String {
    let names: Vec<&str> = first.iter().chain(&COLUMNS).copied().collect();
    format!("| {} |\n|{}", names.join(" | "), "---|".repeat(names.len()))
}

fn cells(rounds: &[Outcome]) -> String {
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let median = |of: &dyn Fn(&Outcome) -> f64| median(rounds.iter().map(of));
    let share = |share: f64| format!("{:.2}", median(&|outcome| ms(outcome.share(share))));
    let longest = rounds.iter().map(|outcome| outcome.share(1.0)).max().unwrap_or_default();
    let cells: [String; COLUMNS.len()] = [
        format!("{:.1}", median(&|outcome| outcome.took.as_secs_f64())),
        format!("{:.0}", median(&Outcome::rate)),
        share(0.5),
        share(0.99),
        share(0.999),
        format!("{:.1}", ms(longest)),
        format!("{:.1}", median(&|outcome| outcome.still * 100.0)),
        format!("{:.2}", median(&|outcome| ms(outcome.own_share(0.99)))),
        format!("{}", rounds.iter().map(|outcome| outcome.more_memory >> 20).max().unwrap_or(0)),
    ];
    cells.join(" | ")
}
