//! Whether a silent process makes progress, by what the kernel says of its executor.
//!
//! | since the look before, the executor | it is |
//! |---|---|
//! | has used CPU time, or is waiting for a core now | busy |
//! | has woken up and gone to sleep again | stepping, as from one fsync to the next |
//! | is in an uninterruptible sleep | waiting for a disk |
//! | none of these | stuck: stopped or deadlocked |
//!
//! A command over millions of elements keeps the executor from answering for seconds. That is no reason to kill it:
//! the client would repeat the command, and the next master would be killed for it too. On an overloaded machine an executor
//! may get less than one clock tick in seconds, so CPU time alone does not show that it works.

/// One look at the main thread of a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Thread {
    /// The letter of proc_pid_stat(5): `R` runnable, `D` uninterruptible, `S` asleep, `T` stopped.
    pub(crate) state: char,
    /// CPU time, in clock ticks.
    pub(crate) ticks: u64,
    /// How often it has gone to sleep.
    pub(crate) sleeps: u64,
}

impl Thread {
    /// From the files `stat` and `status` of the thread.
    pub(crate) fn parse(stat: &str, status: &str) -> Option<Thread> {
        let state = stat.rsplit_once(')')?.1.trim_start().chars().next()?;
        let sleeps = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        let sleeps = sleeps.and_then(|count| count.trim().parse().ok()).unwrap_or(0);
        Some(Thread { state, ticks: crate::processes::process::parse_ticks(stat)?, sleeps })
    }

    /// See the module. `before`: the previous look during this silence.
    pub(crate) fn effort(self, before: Option<Thread>) -> Effort {
        let before = before.unwrap_or(self);
        match self.state {
            'R' => Effort::Busy,
            _ if self.ticks > before.ticks => Effort::Busy,
            _ if self.sleeps > before.sleeps => Effort::Stepping,
            'D' => Effort::WaitsForDisk,
            _ => Effort::Stuck,
        }
    }
}

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effort {
    Busy,
    Stepping,
    WaitsForDisk,
    Stuck,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(state: char, ticks: u64, sleeps: u64) -> Thread {
        let stat = format!("7 (a) b) {state} 1 7 7 0 -1 0 0 0 0 0 {ticks} 0 0 0 20 0 1 0 99");
        let status =
            format!("nonvoluntary_ctxt_switches:\t3\nvoluntary_ctxt_switches:\t{sleeps}\n");
        Thread::parse(&stat, &status).unwrap()
    }

    #[test]
    fn a_starved_or_waiting_thread_is_told_from_a_stuck_one() {
        let before = Some(look('S', 700, 40));
        for (now, expect) in [
            (look('S', 710, 40), Effort::Busy),
            (look('R', 700, 40), Effort::Busy),
            (look('S', 700, 41), Effort::Stepping),
            (look('D', 700, 41), Effort::Stepping),
            (look('D', 700, 40), Effort::WaitsForDisk),
            (look('S', 700, 40), Effort::Stuck),
            (look('T', 700, 40), Effort::Stuck),
        ] {
            assert_eq!(now.effort(before), expect, "{now:?}");
        }
        assert_eq!(look('S', 700, 40).effort(None), Effort::Stuck, "nothing to compare with");
    }
}
