//! Pollux beside redis-server, and a third server if there is one: the same load, the same pinning, in turns.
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

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use cases::{Case, Count, Preset, Setup, Step, by_data, cases};
use load::{Figures, Generator, Load};
use report::{Report, Row, Sample};
use subjects::{Programs, Subject};

use crate::flags;
use crate::servers::{binary, build_example, scratch};

const USAGE: &str = "\
usage: cargo xtask bench [--table | --quick] [--only WORD] [--third PATH] [--before PATH] [--rounds N] [--seconds S] [--keys N]
                         [--requests N] [--generator NAME] [--bin PATH] [--json] [--write DIR]
       cargo xtask bench --proxy [...]: the proxy of the cluster edition; see `cargo xtask bench --proxy --help`

Builds pollux as `cargo build --release` does (unless --bin names one) and starts it, redis-server and maybe others, each on an
empty directory and pinned to the first core. The load has the second core. Prints CPU time for each request, throughput, and
p50, p99 and p99.9 of the time in which a batch of requests is answered. Rows in which Pollux is behind come first.

All rows take about an hour: 17 kinds of requests at pipeline 1, 16 and 64; GET and SET with values of 16 B to 64 KiB, with 1 to
5000 connections, in RESP3, without persistence, with an fsync for each reply, with a replica, and with TLS.

  --table          only the rows of docs/performance.md, about 20 minutes
  --quick          only nine rows, about 5 minutes
  --only WORD      only rows whose names contain the word: GET, TLS, \"pipeline 64\"
  --third PATH     a server that understands the arguments and commands of redis-server
  --before PATH    an older pollux, to see what has changed
  --rounds N       measurements of each cell, medians are shown (3)
  --seconds S      length of a measurement; in rows that write, for a server of middling speed (2)
  --keys N         number of different keys with 64-byte values; larger values are fewer (1000000)
  --requests N     requests of a measurement at pipeline 1, instead of --seconds; times 4 at 16 and 64
  --generator NAME own or redis-benchmark. Otherwise redis-benchmark makes the load where it can, and keeps Pollux busy
  --bin PATH       a pollux binary that is already built
  --json           prints JSON instead of a table
  --write DIR      also writes bench.md, with plots, and bench.json there

example: cargo xtask bench --quick --third valkey-server
";

/// Measures proxies instead of servers.
const PROXY: &str = "--proxy";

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

struct Options {
    bench: Bench,
    preset: Preset,
    only: Option<String>,
    third: Option<PathBuf>,
    before: Option<PathBuf>,
    bin: Option<PathBuf>,
    is_json: bool,
    write: Option<PathBuf>,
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

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let command = repeatable(args);
    let mut args = args.to_vec();
    if take(&mut args, PROXY) {
        return proxy::run(root, &args);
    }
    let Some(mut options) = Options::read(&mut args)? else { return Ok(()) };
    let wanted = cases(options.preset, options.only.as_deref());
    ensure!(!wanted.is_empty(), "no row has such a name");
    let pollux = binary(root, options.bin.take())?;
    let programs = Programs { pollux, third: options.third.take(), before: options.before.take() };
    options.bench.own = build_generator(root)?;
    let report = Report { command, ..measure_all(&options.bench, &programs, &wanted)? };
    if let Some(folder) = &options.write {
        fs::create_dir_all(folder)?;
        report.write(folder)?;
    }
    print(&if options.is_json { report.json() } else { report.table() });
    Ok(())
}

#[expect(clippy::print_stdout, reason = "the figures are what the task is asked for")]
fn print(text: &str) {
    println!("{text}");
}

/// The command as others can repeat it: without places on this machine.
fn repeatable(args: &[String]) -> String {
    let mut command = "cargo xtask bench".to_owned();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if matches!(arg.as_str(), "--write" | "--bin") {
            args.next();
        } else if matches!(arg.as_str(), "--third" | "--before") {
            args.next();
            command += &format!(" {arg} PATH");
        } else {
            command += &format!(" {arg}");
        }
    }
    command
}

/// Takes a flag that has no value out of the arguments; whether it was there.
fn take(args: &mut Vec<String>, flag: &str) -> bool {
    let before = args.len();
    args.retain(|arg| arg != flag);
    args.len() < before
}

fn build_generator(root: &Path) -> Result<PathBuf> {
    build_example(root, "load_generator")
}

impl Options {
    /// `None`: help was asked for.
    fn read(args: &mut Vec<String>) -> Result<Option<Options>> {
        let (is_table, is_quick) = (take(args, "--table"), take(args, "--quick"));
        let preset = match (is_table, is_quick) {
            (false, false) => Preset::All,
            (true, false) => Preset::Table,
            (false, true) => Preset::Quick,
            (true, true) => bail!("either --table or --quick"),
        };
        let is_json = take(args, "--json");
        flags::read(USAGE, args, |flags| {
            Ok(Options {
                bench: Bench::read(flags)?,
                preset,
                only: flags.take("--only")?,
                third: flags.take("--third")?,
                before: flags.take("--before")?,
                bin: flags.take("--bin")?,
                is_json,
                write: flags.take("--write")?,
            })
        })
    }
}

impl Bench {
    fn read(flags: &mut flags::Flags<'_>) -> Result<Bench> {
        let seconds = flags.take::<f64>("--seconds")?.unwrap_or(2.0);
        let generator = match flags.take::<String>("--generator")?.as_deref() {
            None => None,
            Some("own") => Some(Generator::Own),
            Some("redis-benchmark") => Some(Generator::RedisBenchmark),
            Some(other) => bail!("--generator {other}: own or redis-benchmark"),
        };
        let bench = Bench {
            own: PathBuf::new(),
            generator,
            rounds: flags.take("--rounds")?.unwrap_or(3),
            time: Duration::try_from_secs_f64(seconds)?,
            keys: flags.take("--keys")?.unwrap_or(1_000_000),
            requests: flags.take("--requests")?,
        };
        let is_positive = bench.rounds > 0 && bench.keys > 0 && bench.requests != Some(0);
        ensure!(is_positive && !bench.time.is_zero(), "numbers must be positive");
        Ok(bench)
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
    for setup in Setup::ALL {
        let cases: Vec<Case> = cases.iter().copied().filter(|case| case.setup == setup).collect();
        if cases.is_empty() {
            continue;
        }
        let folder = scratch.path().join(format!("{setup:?}"));
        let mut subjects = programs.start(setup, &folder)?;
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
            && subject.data.insert(case.words_of(data).join(" "))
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
    let words = case.words_of(step);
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
        is_resp3: false,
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
        is_resp3: case.is_resp3,
        authority,
    };
    let (before, Figures { requests, seconds, latencies }) =
        load::run(generator, &bench.own, port, &load, || subject.cpu_seconds())?;
    let busy = (subject.cpu_seconds()? - before) / seconds;
    // Compacting its log is a part of what the load costs.
    subject.settle()?;
    let cpu_seconds = subject.cpu_seconds()? - before;
    if let Some(step) = &case.family.after {
        prepare(bench, subject, case, step, 0)?;
    }
    Ok(Sample {
        cpu_us: cpu_seconds * 1e6 / requests,
        ops_per_second: requests / seconds,
        busy,
        latencies,
    })
}
