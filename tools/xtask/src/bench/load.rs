//! The load: our own generator, or redis-benchmark, on the second core.
//!
//! ```text
//!   own               connects --> CPU time of the server --> load --> CPU time of the server
//!   redis-benchmark                CPU time of the server --> connects, load --> ...
//! ```

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

/// The core of the load.
pub(super) const CORE: &str = "1";

/// Who makes the load.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Generator {
    Own,
    RedisBenchmark,
}

/// What is asked for.
#[derive(Clone, Debug)]
pub(super) struct Load {
    /// Of one request; see `tools/testkit/examples/load_generator.rs`.
    pub(super) words: Vec<String>,
    pub(super) connections: usize,
    pub(super) pipeline: usize,
    /// The load ends with this number of requests, or after this time.
    pub(super) requests: u64,
    pub(super) time: Duration,
    /// Numbers in requests are below this.
    pub(super) numbers: u64,
    /// All numbers in their order, not random ones.
    pub(super) in_order: bool,
    /// The server speaks TLS, and this file vouches for it.
    pub(super) authority: Option<PathBuf>,
}

/// What a load has seen.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Figures {
    pub(super) requests: f64,
    pub(super) seconds: f64,
}

/// Runs the load at a port of this machine. `begin` is called when it is about to begin.
pub(super) fn run<T>(
    generator: Generator,
    own: &Path,
    port: u16,
    load: &Load,
    begin: impl FnOnce() -> Result<T>,
) -> Result<(T, Figures)> {
    match generator {
        Generator::Own => run_own(own, port, load, begin),
        Generator::RedisBenchmark => {
            let begun = begin()?;
            Ok((begun, run_redis_benchmark(port, load)?))
        }
    }
}

fn run_own<T>(
    program: &Path,
    port: u16,
    load: &Load,
    begin: impl FnOnce() -> Result<T>,
) -> Result<(T, Figures)> {
    let mut command = Command::new("taskset");
    command.args(["-c", CORE]).arg(program).args([
        "--port",
        &port.to_string(),
        "--connections",
        &load.connections.to_string(),
        "--pipeline",
        &load.pipeline.to_string(),
        "--requests",
        &load.requests.to_string(),
        "--seconds",
        &load.time.as_secs_f64().to_string(),
        "--keys",
        &load.numbers.to_string(),
    ]);
    command.args(load.in_order.then_some("--in-order"));
    if let Some(authority) = &load.authority {
        command.arg("--ca").arg(authority);
    }
    command.arg("--").args(&load.words);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("taskset (Debian: util-linux) is needed")?;
    let mut lines = BufReader::new(child.stdout.take().context("its output was asked for")?);
    let mut line = String::new();
    lines.read_line(&mut line)?;
    if line.trim() != "ready" {
        bail!("{}: {}", load.words[0], told(&child.wait_with_output()?));
    }
    let begun = begin()?;
    child.stdin.take().context("its input was asked for")?.write_all(b"go\n")?;
    line.clear();
    lines.read_line(&mut line)?;
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{}: {}", load.words[0], told(&output));
    Ok((begun, own_figures(&line).with_context(|| format!("the load says {line:?}"))?))
}

fn told(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).trim().to_owned()
}

/// Parses requests and seconds.
fn own_figures(line: &str) -> Option<Figures> {
    let (requests, seconds) = line.trim().split_once(' ')?;
    Some(Figures { requests: requests.parse().ok()?, seconds: seconds.parse().ok()? })
}

fn run_redis_benchmark(port: u16, load: &Load) -> Result<Figures> {
    let options = [
        ("-n", load.requests),
        ("-c", load.connections as u64),
        ("-P", load.pipeline as u64),
        ("-r", load.numbers),
    ];
    let mut args: Vec<String> = Vec::new();
    for (name, value) in options {
        args.extend([name.to_owned(), value.to_string()]);
    }
    args.extend_from_slice(&load.words);
    let text = redis_benchmark(CORE, port, &args)?;
    let figures = benchmark_figures(&text, load.requests as f64);
    figures.with_context(|| format!("redis-benchmark says\n{text}"))
}

/// Runs redis-benchmark on these cores, and returns what it prints.
pub(crate) fn redis_benchmark(cores: &str, port: u16, args: &[String]) -> Result<String> {
    let output = Command::new("taskset")
        .args(["-c", cores, "redis-benchmark", "-h", "127.0.0.1", "-p", &port.to_string()])
        .args(args)
        .stdin(Stdio::null())
        .output()
        .context("redis-benchmark (Debian: redis-tools) and taskset (util-linux) are needed")?;
    ensure!(output.status.success(), "redis-benchmark failed: {}", told(&output));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Parses the summary of redis-benchmark.
fn benchmark_figures(text: &str, requests: f64) -> Option<Figures> {
    let (_, summary) = text.split_once("throughput summary:")?;
    let rate: f64 = summary.split_whitespace().next()?.parse().ok()?;
    Some(Figures { requests, seconds: requests / rate })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_figures_are_understood() {
        let expect = Some(Figures { requests: 2000.0, seconds: 2.0 });
        assert_eq!(own_figures("2000 2.000000\n"), expect);
        assert_eq!(own_figures(""), None);
        let text = "Summary:\n  throughput summary: 1000.00 requests per second\n";
        assert_eq!(benchmark_figures(text, 2000.0), expect);
    }
}
