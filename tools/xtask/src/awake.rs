//! Keeps the cores from halting while something is measured.
//!
//! A virtual core with nothing to do halts, and its host runs something else. On a busy host it then takes milliseconds to wake, which
//! hides every latency of the server. So a process spins on each core, like Linux with `idle=poll`, and gives way to everything else.

use std::io::{self, Read as _};
use std::process::{Command, Stdio};
use std::{fs, hint, thread};

use anyhow::{Context as _, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The hidden task that the spinning process runs.
pub(crate) const TASK: &str = "keep-awake";

/// Loop steps between two yields: a few microseconds.
const STEPS: u32 = 500;

/// Runs a measurement with all cores awake.
pub(crate) fn during(measure: impl FnOnce() -> Result<()>) -> Result<()> {
    let mut spinner = Command::new("chrt")
        .args(["--idle", "0"])
        .arg(std::env::current_exe()?)
        .arg(TASK)
        .stdin(Stdio::piped())
        .spawn()
        .context("chrt (Debian: util-linux) is needed")?;
    let outcome = measure();
    // This closes its input first.
    spinner.wait()?;
    outcome
}

/// Spins on each core until the input ends, which it also does when the measuring process is killed.
pub(crate) fn run() -> Result<()> {
    // The scheduler shares a core among sessions first (`sched_autogroup`), and nodes have their own. Without that feature the file
    // is missing, and the idle policy is enough.
    rustix::process::setsid()?;
    let _ = fs::write("/proc/self/autogroup", "19");
    let allowed = sched_getaffinity(None)?;
    for core in (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)) {
        thread::spawn(move || spin(core));
    }
    io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

fn spin(core: usize) -> io::Result<()> {
    let mut cores = CpuSet::new();
    cores.set(core);
    sched_setaffinity(None, &cores)?;
    loop {
        // No `spin_loop`: a host takes that instruction as a hint to run something else.
        for step in 0..STEPS {
            hint::black_box(step);
        }
        thread::yield_now();
    }
}
