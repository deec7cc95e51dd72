//! Restores moments of the past into new instances, several at a time, and looks at what these have.

use std::fmt;
use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use base::calendar::DateTime;
use base::{Position, UnixMs, clock};
use testkit::client::Client;
use testkit::differential::contents;
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::{DEADLINE, within};

use super::changes::run;
use super::seconds::Second;
use super::writers::torn;

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Processes of a restored instance: two nodes; four shards of two nodes, and two proxies.
const PROCESSES: [usize; 2] = [2, 10];
/// So many of them run at a time, and each may take so much memory (bytes).
const PROCESSES_MAX: usize = 20;
const PROCESS_BYTES: usize = 256 << 20;
const AT_ONCE_MAX: usize = 4;
/// Differences of one point that are told.
const DIFFERENCES_MAX: usize = 5;

/// What is restored.
#[derive(Debug)]
pub(super) struct Point<'s> {
    /// `--at` or `--op`.
    option: &'static str,
    value: String,
    /// What it must have. `None`: clients were writing, so only transactions are looked at.
    second: Option<&'s Second>,
}

impl<'s> Point<'s> {
    pub(super) fn of(second: &'s Second) -> Point<'s> {
        Point { second: Some(second), ..Point::of_time(second.at) }
    }

    pub(super) fn of_time(at: UnixMs) -> Point<'s> {
        Point { option: "--at", value: DateTime::of(at).to_string(), second: None }
    }

    pub(super) fn of_op(position: Position) -> Point<'s> {
        Point { option: "--op", value: position.to_string(), second: None }
    }
}

impl fmt::Display for Point<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.option, self.value)
    }
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) restored: usize,
    pub(super) equal: usize,
    pub(super) longest: Duration,
    pub(super) faults: Vec<String>,
}

/// Restores all of them, and removes the instances again.
pub(super) fn restore_all(site: &Site, points: &[Point<'_>], is_cluster: bool) -> Result<Outcome> {
    let (next, count) = (&AtomicUsize::new(0), at_once(is_cluster)?);
    let outcomes: Vec<Outcome> = thread::scope(|scope| {
        let spawn = |_| scope.spawn(move || restore_some(site, points, next));
        let workers: Vec<_> = (0..count).map(spawn).collect();
        workers.into_iter().map(|worker| worker.join().expect("a restore")).collect()
    });
    Ok(outcomes.into_iter().fold(Outcome::default(), |mut sum, one| {
        sum.restored += one.restored;
        sum.equal += one.equal;
        sum.longest = sum.longest.max(one.longest);
        sum.faults.extend(one.faults);
        sum
    }))
}

/// How many restored instances this machine has room for.
fn at_once(is_cluster: bool) -> Result<usize> {
    let told = fs::read_to_string("/proc/meminfo")?;
    let line = told.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let line = line.context("no MemAvailable")?;
    let kib: usize = line.trim().trim_end_matches(" kB").parse().context("MemAvailable")?;
    let processes = PROCESSES_MAX.min(kib * 1024 / PROCESS_BYTES);
    Ok((processes / PROCESSES[usize::from(is_cluster)]).clamp(1, AT_ONCE_MAX))
}

/// One after the other, as long as there are any.
fn restore_some(site: &Site, points: &[Point<'_>], next: &AtomicUsize) -> Outcome {
    let mut outcome = Outcome::default();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let Some(point) = points.get(number) else { return outcome };
        match restore(site, &format!("restored-{number}"), point) {
            Ok((took, differences)) => {
                outcome.restored += 1;
                outcome.longest = outcome.longest.max(took);
                outcome.equal += usize::from(differences.is_empty());
                if !differences.is_empty() {
                    let shown = &differences[..differences.len().min(DIFFERENCES_MAX)];
                    let (count, shown) = (differences.len(), shown.join("\n  "));
                    outcome.faults.push(format!("{point}: {count} differences\n  {shown}"));
                }
            }
            Err(error) => outcome.faults.push(format!("{point}: {error:#}")),
        }
    }
}

/// How long it took, and how its data differs from what it should be.
fn restore(site: &Site, name: &str, point: &Point<'_>) -> Result<(Duration, Vec<String>)> {
    let address = free_address();
    let port = address.port().to_string();
    let begun = Instant::now();
    run(site, &["restore", "default", point.option, &point.value, "--as", name, "--port", &port])?;
    let took = begun.elapsed();
    let found = within(DEADLINE, LOOK_EVERY, "the restored data", || {
        contents(&mut Client::connect(&address.to_string()).ok()?).ok()
    })?;
    let mut differences = torn(&found);
    if let Some(second) = point.second {
        differences.extend(second.differences(&found, clock::unix_ms()));
    }
    run(site, &["instance", "delete", name, "--now", "--yes"])?;
    Ok((took, differences))
}
