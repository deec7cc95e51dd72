//! When the machine itself stood still.
//!
//! ```text
//!   core 0   . . . . . |............| . . . .        a thread on each core, before all others, sleeps a millisecond at a time
//!   core 1   . . . . |...............| . . .
//!   both               |------------|                no thread ran: the host of a virtual machine gave its cores to others
//! ```
//!
//! Hosts that limit their guests stop them as a whole for milliseconds. No server can do anything about it, and all percentiles
//! are full of it.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::thread::{CpuSet, gettid, sched_setaffinity};

const BEAT: Duration = Duration::from_millis(1);
/// A thread that comes before all others is woken in much less.
const LATE: Duration = Duration::from_millis(1);

/// Times in which no core did anything for anybody, ascending and apart from each other.
#[derive(Clone, Debug, Default)]
pub(super) struct Standstills(Vec<(Instant, Instant)>);

impl Standstills {
    /// Watches all cores until `is_over`, and returns the times in which no core ran. Needs root.
    pub(super) fn watch(is_over: &AtomicBool) -> Result<Standstills> {
        let cores = thread::available_parallelism()?.get();
        thread::scope(|scope| {
            let watches: Vec<_> =
                (0..cores).map(|core| scope.spawn(move || watch_core(core, is_over))).collect();
            let mut all = None::<Standstills>;
            for watch in watches {
                let late = watch.join().expect("it only sleeps")?;
                all = Some(all.map_or(late.clone(), |all| all.shared_with(&late)));
            }
            Ok(all.unwrap_or_default())
        })
    }

    /// What both have in common.
    fn shared_with(&self, other: &Standstills) -> Standstills {
        let (mut ours, mut theirs) = (self.0.iter().peekable(), other.0.iter().peekable());
        let mut shared = Vec::new();
        while let (Some(a), Some(b)) = (ours.peek(), theirs.peek()) {
            let (from, to) = (a.0.max(b.0), a.1.min(b.1));
            if from < to {
                shared.push((from, to));
            }
            if a.1 < b.1 {
                ours.next()
            } else {
                theirs.next()
            };
        }
        Standstills(shared)
    }

    /// How much of the time from `begin` to `end` it was.
    pub(super) fn within(&self, begin: Instant, end: Instant) -> Duration {
        let first = self.0.partition_point(|(_, to)| *to <= begin);
        let touched = self.0[first..].iter().take_while(|(from, _)| *from < end);
        touched.map(|(from, to)| (*to).min(end) - (*from).max(begin)).sum()
    }
}

/// When the core `core` was late for a thread that comes before all others.
fn watch_core(core: usize, is_over: &AtomicBool) -> Result<Standstills> {
    let mut cores = CpuSet::new();
    cores.set(core);
    sched_setaffinity(None, &cores)?;
    let thread = gettid().as_raw_nonzero().to_string();
    let output = Command::new("chrt").args(["--fifo", "--pid", "1", &thread]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut late = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let due = Instant::now() + BEAT;
        thread::sleep(BEAT);
        let woken = Instant::now();
        if woken.saturating_duration_since(due) > LATE {
            late.push((due, woken));
        }
    }
    Ok(Standstills(late))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_all_cores_missed_counts() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let late = |times: &[(u64, u64)]| {
            Standstills(times.iter().map(|(from, to)| (at(*from), at(*to))).collect())
        };
        let both = late(&[(0, 10), (20, 30), (40, 50)]).shared_with(&late(&[(5, 25), (28, 60)]));
        assert_eq!(both.0, late(&[(5, 10), (20, 25), (28, 30), (40, 50)]).0);
        let within = |from, to| both.within(at(from), at(to)).as_millis();
        assert_eq!((within(0, 100), within(6, 22), within(10, 20), within(45, 47)), (22, 6, 0, 2));
    }
}
