//! Pollux beside the installed redis-server, and the current Redis and Valkey: the same load, the same pinning, in turns.
//!
//! ```text
//!   cases --> by how the servers run: start, [ case: data, warm up ], round 1: [ case: each server ], round 2, ... --> report
//! ```
//!
//! A row shows medians over the rounds. CPU time is that of the whole server (all threads, ended child processes), from /proc, so
//! that work moved elsewhere is not hidden. In a row that writes all servers get the same number of requests: otherwise only the
//! fastest would write enough to compact its log. A server that the load keeps busy tells its throughput; of one that has time left only a
//! lower bound is known.

mod cases;
mod chart;
mod load;
mod proxy;
mod report;
mod subjects;
mod sweep;
mod threads;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use cases::{Case, Count, Preset, Step, by_data, cases};
use load::{Figures, Generator, Load};
use report::{Report, Row, Sample};
use subjects::{Programs, Subject};

use crate::servers::{Binary, build_example, install_peers, scratch};
pub(crate) use load::redis_benchmark;

/// Before the first measurement of a row each server has the load for so long.
const WARM_UP: Duration = Duration::from_millis(300);
/// Requests a second that are expected of a server before it was measured.
const RATE_EXPECTED: f64 = 1e6;
/// A server that works for a smaller share of the time waits for the load.
const BUSY_MIN: f64 = 0.9;
/// How data is made.
const FILL_CONNECTIONS: usize = 8;
const FILL_PIPELINE: usize = 128;
/// Bytes of such a batch, about.
const FILL_BYTES_MAX: usize = 256 << 10;

/// How everything is measured.
#[derive(Clone, Debug)]
struct Bench {
    /// Our own load generator.
    own: PathBuf,
    generator: Option<Generator>,
    rounds: usize,
    time: Duration,
    keys: u64,
    /// Requests of a measurement at pipeline 1, if that is what bounds it.
    requests: Option<u64>,
}

/// Measure CPU time and throughput, beside Redis and Valkey
///
/// Each server has the first core, and the load has the second. Fails if GET or SET cost more CPU time than SPECIFICATION.md promises.
/// All rows take up to half an hour for each server: 21 kinds of requests at pipeline 1, 16 and 64; GET and SET with 1 to 5000 connections, and with TLS.
/// Needs redis-server and redis-benchmark, and micromamba unless --peer is given.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only the rows of docs/performance.md
    #[arg(long, conflicts_with = "quick")]
    table: bool,
    /// Only nine rows
    #[arg(long)]
    quick: bool,
    /// Measure a proxy beside nutcracker instead, and two shards beside one
    #[arg(long, conflicts_with_all = ["table", "quick", "only", "peers", "before", "plot"])]
    proxy: bool,
    /// Measure about 200 requests of all types and sizes briefly instead, and list the worst first; about a minute
    #[arg(long, conflicts_with_all = ["table", "quick", "proxy", "plot", "seconds", "keys", "requests", "generator"])]
    sweep: bool,
    /// Measure the executor's own CPU time with and without an I/O thread instead
    #[arg(long, conflicts_with_all = ["table", "quick", "proxy", "sweep", "only", "peers", "before", "plot", "requests", "generator"])]
    io_threads: bool,
    /// Only rows whose name contains this word: GET, TLS, "pipeline 64"; without --sweep also "GET|SET"
    #[arg(long)]
    only: Option<String>,
    /// A server that understands the arguments and commands of redis-server; repeatable [default: the current Redis and Valkey]
    #[arg(long = "peer", alias = "third", value_name = "PROGRAM")]
    peers: Vec<PathBuf>,
    /// An older pollux, to see what has changed
    #[arg(long)]
    before: Option<PathBuf>,
    /// Measurements of each cell; the table shows medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of a measurement; in rows that write, for a server of average speed
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Number of keys with values of 64 bytes
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Requests of a measurement at pipeline 1, instead of --seconds; 4 times as many at 16 and 64
    #[arg(long)]
    requests: Option<u64>,
    /// What makes the load [default: redis-benchmark where it keeps Pollux busy]
    #[arg(long)]
    generator: Option<Generator>,
    /// Also write the plot of the throughput into this SVG file
    #[arg(long)]
    plot: Option<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

/// When a measurement ends.
#[derive(Clone, Copy, Debug)]
enum Length {
    /// With the requests a second that are expected.
    Time(Duration, f64),
    Requests(u64),
}

/// Tells how far it is.
struct Progress {
    begun: Instant,
    done: usize,
    total: usize,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "numbers must be positive");
    let pollux = options.bin.path(root)?;
    if options.proxy {
        return proxy::run(&pollux, Bench::of(root, options)?);
    }
    if options.io_threads {
        return threads::run(&pollux, &Bench::of(root, options)?);
    }
    let rivals =
        if options.peers.is_empty() { install_peers(root)? } else { options.peers.clone() };
    let mut programs = Programs { pollux, rivals, before: options.before.clone() };
    if options.sweep {
        return sweep::run(&programs, options.only.as_deref().unwrap_or_default(), options.rounds);
    }
    // The promised bounds are relative to this server.
    programs.rivals.insert(0, "redis-server".into());
    let bench = Bench::of(root, options)?;
    let preset = match (options.table, options.quick) {
        (true, _) => Preset::Table,
        (_, true) => Preset::Quick,
        _ => Preset::All,
    };
    let wanted = cases(preset, options.only.as_deref());
    ensure!(!wanted.is_empty(), "no row has such a name");
    let report = measure_all(&bench, &programs, &wanted)?;
    println!("{}", report.table());
    if let Some(file) = &options.plot {
        fs::write(file, report.plot())?;
    }
    report.check_bounds()
}

impl Bench {
    /// Checks the options, and builds the load generator.
    fn of(root: &Path, options: &Options) -> Result<Bench> {
        let &Options { generator, rounds, keys, requests, .. } = options;
        let time = Duration::try_from_secs_f64(options.seconds)?;
        let is_positive = keys > 0 && requests != Some(0) && !time.is_zero();
        ensure!(is_positive, "numbers must be positive");
        let own = build_example(root, "load_generator")?;
        Ok(Bench { own, generator, rounds, time, keys, requests })
    }

    /// The number of requests that each server gets in a round, if it is the same for all. `rates`: their requests a second.
    fn bound(&self, case: &Case, rates: &[f64]) -> Option<u64> {
        if let Some(requests) = self.requests {
            return Some(if case.pipeline == 1 { requests } else { requests * 4 });
        }
        let mean = (rates.iter().map(|rate| rate.ln()).sum::<f64>() / rates.len() as f64).exp();
        (!case.family.only_reads).then(|| ((mean * self.time.as_secs_f64()) as u64).max(1))
    }
}

impl Progress {
    fn new(total: usize) -> Progress {
        Progress { begun: Instant::now(), done: 0, total }
    }

    fn step(&mut self, what: &str) {
        self.done += 1;
        let left = self.begun.elapsed() * u32::try_from(self.total - self.done).unwrap_or(0)
            / u32::try_from(self.done).unwrap_or(u32::MAX);
        let minutes = left.as_secs_f64() / 60.0;
        eprintln!("{:>4} of {}: {what}; {minutes:.0} min left", self.done, self.total);
    }
}

/// Measures all cases, those together for which the servers run alike and have the same data.
fn measure_all(bench: &Bench, programs: &Programs, cases: &[Case]) -> Result<Report> {
    let scratch = scratch()?;
    let total = cases.len() * (bench.rounds + 1);
    let mut progress = Progress::new(total);
    let has_before = programs.before.is_some();
    let mut report =
        Report { keys: bench.keys, rounds: bench.rounds, has_before, ..Report::default() };
    for is_tls in [false, true] {
        let cases: Vec<Case> = cases.iter().copied().filter(|case| case.is_tls == is_tls).collect();
        if cases.is_empty() {
            continue;
        }
        let folder = scratch.path().join(if is_tls { "tls" } else { "plain" });
        let mut subjects = programs.start(is_tls, &folder)?;
        report.subjects = subjects.iter().map(|subject| subject.name.clone()).collect();
        // Data of other rows would make each compaction longer, and come later.
        for cases in by_data(&cases) {
            subjects.iter_mut().try_for_each(Subject::empty)?;
            report.rows.extend(measure(bench, &mut subjects, &cases, &mut progress)?);
        }
        // Logs take much space.
        drop(subjects);
        fs::remove_dir_all(&folder)?;
    }
    Ok(report)
}

/// Measures each case at each server, in turns.
fn measure(
    bench: &Bench,
    subjects: &mut [Subject],
    cases: &[Case],
    progress: &mut Progress,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    // By row and subject, requests a second as they were seen last.
    let mut rates = Vec::new();
    for case in cases {
        let (generator, seen) = begin(bench, subjects, case)?;
        rates.push(seen);
        rows.push(Row { case: *case, generator, samples: vec![Vec::new(); subjects.len()] });
        progress.step(&format!("{case}, warmed up"));
    }
    for round in 1..=bench.rounds {
        for (row, rates) in rows.iter_mut().zip(&mut rates) {
            let bound = bench.bound(&row.case, rates);
            for (at, subject) in subjects.iter().enumerate() {
                let length = match bound {
                    Some(requests) => Length::Requests(requests),
                    None => Length::Time(bench.time, rates[at]),
                };
                let sample = sample(bench, subject, &row.case, row.generator, length)?;
                rates[at] = sample.ops_per_second;
                row.samples[at].push(sample);
            }
            progress.step(&format!("{}, round {round}", row.case));
        }
    }
    Ok(rows)
}

/// Makes the data of a case, warms the servers up, and finds out who makes the load. With their requests a second.
fn begin(bench: &Bench, subjects: &mut [Subject], case: &Case) -> Result<(Generator, Vec<f64>)> {
    let mut rates = Vec::new();
    for subject in subjects.iter_mut() {
        if let Some(data) = &case.family.data
            && subject.data.insert(data.request().join(" "))
        {
            prepare(bench, subject, case, data, 0)?;
        }
        let seen =
            sample(bench, subject, case, Generator::Own, Length::Time(WARM_UP, RATE_EXPECTED))?;
        rates.push(seen.ops_per_second);
    }
    if let Some(generator) = bench.generator {
        let fits = generator == Generator::Own || case.fits_redis_benchmark();
        return Ok((if fits { generator } else { Generator::Own }, rates));
    }
    let (Some(pollux), Some(rate)) = (subjects.last(), rates.last()) else {
        bail!("there is something to measure")
    };
    if case.fits_redis_benchmark() {
        let trial = Generator::RedisBenchmark;
        let seen = sample(bench, pollux, case, trial, Length::Time(bench.time / 2, *rate))?;
        if seen.busy >= BUSY_MIN {
            return Ok((trial, rates));
        }
    }
    Ok((Generator::Own, rates))
}

/// Sends the requests of a step to a server.
fn prepare(
    bench: &Bench,
    subject: &Subject,
    case: &Case,
    step: &Step,
    requests: u64,
) -> Result<()> {
    let numbers = case.numbers(bench.keys);
    let count = match step.count {
        Count::Once => 1,
        Count::Numbers => numbers,
        Count::Requests => requests,
    };
    let words = step.request();
    let bytes: usize = words.iter().map(String::len).sum();
    let pipeline = (FILL_BYTES_MAX / bytes).clamp(1, FILL_PIPELINE);
    let is_short = count <= pipeline as u64;
    let load = Load {
        words,
        connections: if is_short { 1 } else { FILL_CONNECTIONS },
        pipeline: if is_short { usize::try_from(count)?.max(1) } else { pipeline },
        requests: count,
        time: Duration::from_secs(3600),
        numbers,
        in_order: true,
        authority: None,
    };
    load::run(Generator::Own, &bench.own, subject.port, &load, || Ok(()))?;
    subject.note_writes(true);
    Ok(())
}

/// One measurement.
fn sample(
    bench: &Bench,
    subject: &Subject,
    case: &Case,
    generator: Generator,
    length: Length,
) -> Result<Sample> {
    let (requests, time) = match length {
        Length::Requests(requests) => (requests, Duration::from_secs(3600)),
        Length::Time(time, rate) => {
            let expected = ((rate * time.as_secs_f64()) as u64).max(1);
            // What is made before must do for all requests.
            let requests = match generator {
                Generator::RedisBenchmark => expected,
                Generator::Own if case.family.before.is_some() => expected * 3 / 2,
                Generator::Own => u64::MAX,
            };
            (requests, time)
        }
    };
    if let Some(step) = &case.family.before {
        // Connections end on whole batches.
        let more = (case.connections * case.pipeline) as u64;
        prepare(bench, subject, case, step, requests + more)?;
    }
    // What was written before may wait to be compacted.
    subject.compact()?;
    subject.note_writes(!case.family.only_reads);
    let (port, authority) = match &subject.tls {
        Some((port, authority)) => (*port, Some(authority.clone())),
        None => (subject.port, None),
    };
    let load = Load {
        words: case.words(),
        connections: case.connections,
        pipeline: case.pipeline,
        requests,
        time,
        numbers: case.numbers(bench.keys),
        in_order: false,
        authority,
    };
    let ((before, main_before), Figures { requests, seconds }) =
        load::run(generator, &bench.own, port, &load, || {
            Ok((subject.cpu_seconds()?, subject.main_thread_seconds()?))
        })?;
    let main_thread_us = (subject.main_thread_seconds()? - main_before) * 1e6 / requests;
    let busy = (subject.cpu_seconds()? - before) / seconds;
    // Compacting its log is a part of what the load costs.
    subject.settle()?;
    let cpu_seconds = subject.cpu_seconds()? - before;
    if let Some(step) = &case.family.after {
        prepare(bench, subject, case, step, 0)?;
    }
    Ok(Sample {
        cpu_us: cpu_seconds * 1e6 / requests,
        main_thread_us,
        ops_per_second: requests / seconds,
        busy,
    })
}
