//! The TCL suite of Redis against Pollux: `cargo xtask suite`.
//!
//! ```text
//!   source tree --copy, patched--> tests/ --one file after the other--> tclsh --> [ok] [err] ... per test
//!                                                                                      |
//!   suite/<mode>.tsv: what a real redis-server passes per file                         v
//!   suite/<mode>-misses.tsv: the tests that Pollux fails, each with its reason --> verdict
//! ```
//!
//! The lists are a ratchet: a test that fails and is not listed, and a file that passes fewer tests than a real server less
//! the listed ones, end the run with an error; a listed test that passes must leave the list.

mod record;
mod run;
mod server;
mod source;
mod verdict;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use run::{Runner, Tally};
use source::Source;
use verdict::{Expected, Misses};

use crate::servers::{build, target};

/// How the suite meets its server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Mode {
    /// A fresh server for each file
    External,
    /// The tests start servers themselves, with their own configuration files
    Spawn,
    /// As external, through the proxy of an instance with three shards
    Proxy,
    /// As external, with the tests that fit Redis Cluster, at the only shard of an instance
    Nodes,
}

impl Mode {
    fn name(self) -> &'static str {
        match self {
            Mode::External => "external",
            Mode::Spawn => "spawn",
            Mode::Proxy => "proxy",
            Mode::Nodes => "nodes",
        }
    }

    /// The lists of known misses. What a node misses is missed through a proxy as well.
    fn misses(self) -> &'static [&'static str] {
        match self {
            Mode::External => &["external"],
            Mode::Spawn => &["spawn"],
            Mode::Proxy => &["external", "proxy"],
            Mode::Nodes => &["external", "nodes"],
        }
    }

    /// What the suite is told besides. By their tags it leaves out tests
    /// - whose keys are in several slots, or in several databases (`cluster:skip`), only at a node,
    /// - that follow the server as a replica (`needs:repl`): an instance has replicas of its own,
    /// - that use DEBUG (`needs:debug`): through a proxy it reaches the first shard only.
    fn options(self) -> &'static [&'static str] {
        match self {
            Mode::External | Mode::Spawn => &[],
            Mode::Proxy => &["--ignore-digest", "--tags", "-needs:repl -needs:debug"],
            Mode::Nodes => &["--cluster-mode", "--tags", "-needs:repl"],
        }
    }
}

/// Run the TCL suite of Redis against Pollux
///
/// Compares with what redis-server 7.0.15 passes, and with the known misses in tools/xtask/suite. Needs tclsh and the source of the suite.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// How the tests reach their server
    #[arg(long, value_enum, default_value_t = Mode::External)]
    mode: Mode,
    /// The modes proxy and nodes, one after the other
    #[arg(long)]
    cluster: bool,
    /// The source tree, which tools/xtask/suite/fetch.sh fetches
    #[arg(long, default_value_os_t = crate::root().join("target/redis-suite"))]
    source: PathBuf,
    /// A pollux binary that is already built, or `redis-server`
    #[arg(long)]
    server: Option<PathBuf>,
    /// Where the output of each file goes
    #[arg(long, default_value_os_t = target(&crate::root()).join("redis-suite-out"))]
    out: PathBuf,
    /// Files that run at the same time; much of the suite is waiting
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Seconds without output after which a test counts as hung
    #[arg(long, default_value_t = 120)]
    idle: u64,
    /// Leave a file out; may be repeated
    #[arg(long)]
    without: Vec<String>,
    /// Record what this server passes as the expected result (with --server redis-server)
    #[arg(long = "record")]
    records: bool,
    /// Files as the suite names them, such as unit/type/stream [default: all of the mode]
    files: Vec<String>,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let modes = if options.cluster { vec![Mode::Proxy, Mode::Nodes] } else { vec![options.mode] };
    let lists = root.join("tools/xtask/suite");
    let server = match &options.server {
        Some(path) => path.clone(),
        None => build(root)?,
    };
    let mut problems = 0;
    for mode in modes {
        if options.cluster {
            println!("mode {}", mode.name());
        }
        problems += run_mode(options, mode, &server, &lists)?;
    }
    ensure!(problems == 0, "{problems} differences from what is expected");
    Ok(())
}

/// Returns how many things are not as expected, and prints them.
fn run_mode(options: &Options, mode: Mode, server: &Path, lists: &Path) -> Result<usize> {
    let out = if options.cluster { options.out.join(mode.name()) } else { options.out.clone() };
    fs::create_dir_all(&out)?;
    let expected = Expected::read(&lists.join(format!("{}.tsv", mode.name())))?;
    let mut misses = Misses::default();
    for list in mode.misses().iter().filter(|_| !options.records) {
        misses.read(&lists.join(format!("{list}-misses.tsv")))?;
    }
    let tallies = run_all(options, mode, server, &out, (&expected, &misses))?;
    if options.records {
        record::write(lists, mode, &tallies)?;
        return Ok(0);
    }
    let problems = verdict::judge(&tallies, &expected, &misses);
    verdict::summarize(&tallies, &expected, &misses);
    for problem in &problems {
        println!("{problem}");
    }
    Ok(problems.len())
}

/// Longest first, so that none of them is left alone at the end.
const LONG_FILES: [&str; 8] = [
    "unit/pause",
    "unit/tracking",
    "unit/geo",
    "unit/type/list-3",
    "unit/type/zset",
    "unit/hyperloglog",
    "unit/type/list",
    "unit/type/set",
];

/// Runs the files, so many at a time as asked for; each worker has a copy of the suite of its own. By name.
fn run_all(
    options: &Options,
    mode: Mode,
    server: &Path,
    out: &Path,
    (expected, misses): (&Expected, &Misses),
) -> Result<Vec<(String, Tally)>> {
    let sources = (0..options.jobs.max(1))
        .map(|number| Source::prepare(&options.source, mode, number))
        .collect::<Result<Vec<Source>>>()?;
    let mut files =
        if options.files.is_empty() { sources[0].files()? } else { options.files.clone() };
    files.retain(|file| !options.without.contains(file));
    let is_long = |file: &String| LONG_FILES.contains(&file.as_str());
    files.sort_by_key(|file| (!is_long(file), file.clone()));
    let queue = Mutex::new(VecDeque::from(files));
    let tallies = Mutex::new(Vec::new());
    println!("{:<34} {:>5} {:>5} {:>5} {:>6}", "file", "ok", "bad", "redis", "s");
    let work = |source: &Source| -> Result<()> {
        let runner = Runner::new(source, server, out, Duration::from_secs(options.idle))?;
        loop {
            let Some(file) = queue.lock().expect("no worker panics").pop_front() else {
                return Ok(());
            };
            let tally = runner.run(&file, misses.left_out(&file))?;
            let real = expected.of(&file).map_or("-".to_owned(), |count| count.to_string());
            println!(
                "{file:<34} {:>5} {:>5} {real:>5} {:>6.0}",
                tally.passed.len(),
                tally.failed.len(),
                tally.took.as_secs_f64()
            );
            tallies.lock().expect("no worker panics").push((file, tally));
        }
    };
    thread::scope(|scope| -> Result<()> {
        let workers: Vec<_> = sources.iter().map(|source| scope.spawn(|| work(source))).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    let mut tallies = tallies.into_inner().expect("no worker panics");
    tallies.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(tallies)
}
