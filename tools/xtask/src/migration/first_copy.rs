//! The time and the CPU time of the first copy of many small keys.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use testkit::site::Site;

use super::{KEYS_PROMISED, Redis, ask, count, migrate};
use crate::bounds::Bounds;
use crate::servers::cpu_seconds;

const VALUE_BYTES: usize = 32;
/// The bound on both times, as a multiple of those of REPLICAOF.
const RATIO_MAX: f64 = 2.0;
/// CPU time is counted for this long after the copy, so that it includes a replica that is still at work.
const AFTERMATH: Duration = Duration::from_secs(1);

/// The name of each process, by its pid.
type Processes = BTreeMap<u32, String>;

pub(super) fn run(pollux: &str, redis: &Path, keys: u64, bounds: &mut Bounds) -> Result<()> {
    println!("\nfirst copy of {keys} keys with values of {VALUE_BYTES} bytes");
    let filled = || -> Result<(Redis, Processes)> {
        let mut old = Redis::start(redis)?;
        ask(&mut old.client, &format!("DEBUG POPULATE {keys} key {VALUE_BYTES}"))?;
        let processes = Processes::from([(old.server.child.id(), "old server".to_owned())]);
        Ok((old, processes))
    };
    let baseline = {
        let ((old, mut processes), mut replica) = (filled()?, Redis::start(redis)?);
        processes.insert(replica.server.child.id(), "replica".to_owned());
        measure("REPLICAOF", &processes, || replica.follow(&old.address))?
    };
    for edition in ["single", "standard"] {
        let ((old, mut processes), site) =
            (filled()?, Site::running(pollux, &["--edition", edition]));
        processes.extend(site.pids().into_iter().map(|pid| (pid, role(pid))));
        let start = format!("start default --from redis://{}", old.address);
        let times = measure(&format!("{edition} edition"), &processes, || migrate(&site, &start))?;
        let [wall, cpu] = [0, 1].map(|index| times[index] / baseline[index]);
        println!("    {wall:.2} x the time and {cpu:.2} x the CPU time of REPLICAOF");
        if keys >= KEYS_PROMISED {
            bounds.at_most(&format!("{edition}: time / REPLICAOF"), wall, RATIO_MAX);
            bounds.at_most(&format!("{edition}: CPU time / REPLICAOF"), cpu, RATIO_MAX);
        }
        let copied = count(&mut site.client(), "DBSIZE")?;
        ensure!(copied as u64 == keys, "the instance has {copied} of {keys} keys");
        let begun = Instant::now();
        migrate(&site, "verify default")?;
        println!("    verified as equal in {:.2?}", begun.elapsed());
    }
    Ok(())
}

/// Prints and returns the time of `copy`, and the CPU time of the processes and all their children, in seconds.
fn measure(title: &str, roots: &Processes, copy: impl FnOnce() -> Result<()>) -> Result<[f64; 2]> {
    let (before, begun) = (cpu_times(roots)?, Instant::now());
    copy()?;
    let wall = begun.elapsed().as_secs_f64();
    thread::sleep(AFTERMATH);
    let (mut cpu, mut parts) = (0.0, Vec::new());
    for (pid, after) in cpu_times(roots)? {
        let seconds = after - before.get(&pid).unwrap_or(&0.0);
        cpu += seconds;
        parts.push(format!(
            "{} {seconds:.2}",
            roots.get(&pid).cloned().unwrap_or_else(|| role(pid))
        ));
    }
    println!("  {title}: {wall:.2} s, and {cpu:.2} s of CPU time ({})", parts.join(", "));
    Ok([wall, cpu])
}

/// The CPU seconds of `roots` and their descendants. A child that has ended counts for its parent.
fn cpu_times(roots: &Processes) -> Result<BTreeMap<u32, f64>> {
    let parent = |pid: &u32| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
    };
    let pids =
        fs::read_dir("/proc")?.flatten().filter_map(|it| it.file_name().to_str()?.parse().ok());
    let pids = pids
        .filter(|pid| std::iter::successors(Some(*pid), parent).any(|it| roots.contains_key(&it)));
    Ok(pids.filter_map(|pid| Some((pid, cpu_seconds(pid).ok()?))).collect())
}

/// The role of a process of Pollux, such as `node`.
fn role(pid: u32) -> String {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let role = line.split('\0').nth(1).unwrap_or("child");
    if line.contains("\0--migration") { "migration" } else { role }.to_owned()
}
