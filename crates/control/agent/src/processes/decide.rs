//! What to do about the process of one node: a pure function of what is wanted and what was seen.
//!
//! ```text
//!              start                    answers
//!   Gone ----------------> Running ---------------> Running (probed every cycle)
//!    ^                        |                        |
//!    |      kill: 30 s without progress                | kill: no answer, for as long as its `Duty` allows
//!    |                        v                        v
//!    +---------------- Ending (asked, later killed) <--+-- ask to end: removed from the orders
//! ```
//!
//! Invariants
//! - A process is never started while another one of the same node may run (`Gone` is proof).
//! - The only copy of a shard is never killed while it makes progress.
//! - Time that passed while the agent itself did not run counts for nothing: neither sleep of the machine ([`Awake`]) nor a
//!   pause of the agent ([`Silence`]).

use api::Backoff;
use base::Awake;

use crate::processes::progress::Effort;

/// How long things may take.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// Without an answer from the data path for this long a node is hung if others can do its work, milliseconds.
    pub hung_after_ms: u64,
    /// A node that does not answer but works, by the looks at its executor, counts as alive for this long, milliseconds.
    /// Only this limit tells an endless loop from a long command. See [`Patience::for_data`].
    pub busy_ms: u64,
    /// A process that is starting, or is the only copy, may show no progress at all for this long, milliseconds.
    pub stuck_ms: u64,
    /// Progress without an answer keeps a starting process alive for this long, milliseconds.
    pub start_ms: u64,
    /// A node that was asked to end may flush for this long, milliseconds.
    pub end_ms: u64,
    /// The pause between starts that fail in a row. Its maximum is short, so that a node that is killed again and again is back
    /// within seconds, including the time to load its data.
    pub backoff: Backoff,
    /// A process that lived this long was not a failed start, milliseconds: starting it again at once costs no more
    /// than it did to live. Longer, and a master that is killed now and then would be kept waiting for it.
    pub settled_ms: u64,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience {
            hung_after_ms: 2_000,
            busy_ms: 120_000,
            stuck_ms: 30_000,
            start_ms: 600_000,
            end_ms: 30_000,
            backoff: Backoff { first_ms: 200, max_ms: 2_000 },
            settled_ms: 2_000,
        }
    }
}

/// The time that work on each GiB of a node's memory may take, milliseconds. KEYS takes about a hundredth of that.
const WORK_MS_PER_GIB: u64 = 60_000;

/// The time that a process of this size gets in addition, as long as it makes progress.
pub(crate) fn work_ms(memory_bytes: u64) -> u64 {
    (memory_bytes >> 20) * WORK_MS_PER_GIB / 1024
}

impl Patience {
    /// The limits for a process of this size. Those for a process without progress stay as they are.
    pub(crate) fn for_data(self, memory_bytes: u64) -> Patience {
        let more_ms = work_ms(memory_bytes);
        Patience { busy_ms: self.busy_ms + more_ms, start_ms: self.start_ms + more_ms, ..self }
    }
}

/// What the orders say about the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted {
    Running,
    /// Asked to flush and end.
    Stopped,
    /// Gone at once; someone waits for the proof of death.
    Killed,
    /// Gone at once, as by an accident: somebody wants to see what follows.
    Drilled,
}

/// What would be gained by killing a silent process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Duty {
    /// It is at work, and others can do that work.
    Replaceable,
    /// It is starting, or taking on a new role. The next process would need as long.
    Starting,
    /// Nobody else has its data.
    OnlyCopy,
}

/// What a look at a silent process counts as.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Credit {
    /// As good as an answer: the config servers do not hear of the silence either.
    Answer,
    /// The agent does not kill it. The config servers hear of the silence, and replace a master if they can.
    Reprieve,
    None,
}

/// `unanswered_ms`: time since the last real answer, or since the start.
pub(crate) fn credit(
    duty: Duty,
    effort: Effort,
    unanswered_ms: u64,
    patience: &Patience,
) -> Credit {
    let is_early = unanswered_ms < patience.busy_ms;
    match (duty, effort) {
        (_, Effort::Stuck) => Credit::None,
        (_, Effort::Busy) | (Duty::Starting, Effort::Stepping) if is_early => Credit::Answer,
        (Duty::OnlyCopy, _) => Credit::Reprieve,
        (Duty::Starting, _) if unanswered_ms < patience.start_ms => Credit::Reprieve,
        (Duty::Starting | Duty::Replaceable, _) => Credit::None,
    }
}

/// What is known of the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seen {
    /// Proven not to run. `failures` starts in a row ended before they settled.
    Gone { since: Awake, failures: u32 },
    /// Started or adopted at `since`; `answered` once it spoke. It has had no credit (see `credit`) from `silent` on.
    Running { since: Awake, answered: bool, silent: Awake, duty: Duty },
    /// Asked to end at `since`.
    Ending { since: Awake },
    /// Killed; the kernel has not confirmed it yet.
    Killed,
}

/// Why a process is killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KillReason {
    /// The data path did not answer for this many milliseconds.
    Hung { silent_ms: u64 },
    /// It never answered.
    NeverStarted { after_ms: u64 },
    /// It did not end when asked.
    DidNotEnd { after_ms: u64 },
    /// The config server said so.
    Ordered,
    /// A person wants to see what its end costs.
    Drill,
}

/// In words that follow the name of the process.
impl std::fmt::Display for KillReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            KillReason::Hung { silent_ms } => {
                write!(f, "was hung (no answer for {silent_ms} ms) and was killed")
            }
            KillReason::NeverStarted { after_ms } => {
                write!(f, "gave no first answer in {after_ms} ms and was killed")
            }
            KillReason::DidNotEnd { after_ms } => {
                write!(f, "was asked to end, did not in {after_ms} ms and was killed")
            }
            KillReason::Ordered => f.write_str("was killed as ordered"),
            KillReason::Drill => f.write_str("was killed by a drill"),
        }
    }
}

/// The one thing to do now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Nothing,
    Start,
    /// Ask it to flush and to end.
    End,
    Kill(KillReason),
}

/// Decides; called every cycle and after every change.
pub fn decide(wanted: Wanted, seen: Seen, now: Awake, patience: &Patience) -> Action {
    match (wanted, seen) {
        (_, Seen::Killed)
        | (Wanted::Stopped | Wanted::Killed | Wanted::Drilled, Seen::Gone { .. }) => {
            Action::Nothing
        }
        (Wanted::Drilled, Seen::Running { .. } | Seen::Ending { .. }) => {
            Action::Kill(KillReason::Drill)
        }
        (Wanted::Killed, Seen::Running { .. } | Seen::Ending { .. }) => {
            Action::Kill(KillReason::Ordered)
        }
        (Wanted::Running, Seen::Gone { since, failures }) => {
            if now.ms_since(since) >= patience.backoff.pause_ms(failures) {
                Action::Start
            } else {
                Action::Nothing
            }
        }
        (Wanted::Running, Seen::Running { since, answered, silent, duty }) => {
            let silent_ms = now.ms_since(silent);
            let limit_ms = match duty {
                Duty::Replaceable if answered => patience.hung_after_ms,
                Duty::Replaceable | Duty::Starting | Duty::OnlyCopy => patience.stuck_ms,
            };
            if silent_ms < limit_ms {
                Action::Nothing
            } else if answered {
                Action::Kill(KillReason::Hung { silent_ms })
            } else {
                Action::Kill(KillReason::NeverStarted { after_ms: now.ms_since(since) })
            }
        }
        (Wanted::Stopped, Seen::Running { .. }) => Action::End,
        // A node that was asked to end is let go even if the orders want it again: it starts anew then.
        (Wanted::Running | Wanted::Stopped, Seen::Ending { since }) => {
            let after_ms = now.ms_since(since);
            if after_ms >= patience.end_ms {
                Action::Kill(KillReason::DidNotEnd { after_ms })
            } else {
                Action::Nothing
            }
        }
    }
}

/// When the data path was last heard of, in time during which the agent itself ran.
///
/// A monitor that was paused (stopped, starved) must not blame the node for its own pause: when its cycles lie further apart
/// than `PAUSE_MS`, the node gets its full time again. So a cycle is noted before each decision.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    from: Awake,
    cycle: Awake,
}

/// Cycles are about 100 ms apart; a gap beyond this is our own pause, milliseconds.
pub const PAUSE_MS: u64 = 500;

impl Silence {
    pub fn new(now: Awake) -> Silence {
        Silence { from: now, cycle: now }
    }

    /// The node answered. Its silence counts from `from`, which is in the future if the next question comes late.
    pub fn broken(&mut self, from: Awake) {
        self.from = from;
        self.cycle = from;
    }

    /// A cycle of the monitor; returns its own pause in milliseconds if it had one.
    pub fn cycle(&mut self, now: Awake) -> Option<u64> {
        let gap_ms = now.ms_since(self.cycle);
        self.cycle = self.cycle.max(now);
        if gap_ms <= PAUSE_MS {
            return None;
        }
        // Samples taken across the pause are void: the node gets its full time again.
        self.from = now;
        Some(gap_ms)
    }

    /// Since when the node is silent.
    pub fn since(&self) -> Awake {
        self.from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Awake {
        Awake(0).plus_ms(ms)
    }

    fn running(answered: bool, silent: u64) -> Seen {
        Seen::Running { since: at(0), answered, silent: at(silent), duty: Duty::Replaceable }
    }

    #[test]
    fn the_table() {
        use Action::{End, Kill, Nothing, Start};
        use Wanted::{Drilled, Killed, Running, Stopped};
        let hung = |silent_ms| Kill(KillReason::Hung { silent_ms });
        let rows = [
            // a node that does not run
            (Running, Seen::Gone { since: at(0), failures: 0 }, 0, Start),
            (Running, Seen::Gone { since: at(0), failures: 1 }, 199, Nothing),
            (Running, Seen::Gone { since: at(0), failures: 1 }, 200, Start),
            (Running, Seen::Gone { since: at(0), failures: 3 }, 799, Nothing),
            (Running, Seen::Gone { since: at(0), failures: 3 }, 800, Start),
            (Running, Seen::Gone { since: at(0), failures: 500 }, 1_999, Nothing),
            (Running, Seen::Gone { since: at(0), failures: 500 }, 2_000, Start),
            (Stopped, Seen::Gone { since: at(0), failures: 0 }, 9_000, Nothing),
            // a node that runs
            (Running, running(true, 0), 1_999, Nothing),
            (Running, running(true, 0), 2_000, hung(2_000)),
            (Running, running(true, 1_000), 2_999, Nothing),
            (Running, running(false, 0), 29_999, Nothing),
            (
                Running,
                running(false, 0),
                30_000,
                Kill(KillReason::NeverStarted { after_ms: 30_000 }),
            ),
            (Stopped, running(true, 0), 1, End),
            (Stopped, running(false, 0), 1, End),
            // a node on its way out
            (Stopped, Seen::Ending { since: at(0) }, 29_999, Nothing),
            (
                Stopped,
                Seen::Ending { since: at(0) },
                30_000,
                Kill(KillReason::DidNotEnd { after_ms: 30_000 }),
            ),
            (Running, Seen::Ending { since: at(0) }, 10, Nothing),
            (Running, Seen::Killed, 90_000, Nothing),
            (Stopped, Seen::Killed, 90_000, Nothing),
            // someone waits for the proof
            (Killed, running(true, 0), 1, Kill(KillReason::Ordered)),
            (Killed, Seen::Ending { since: at(0) }, 1, Kill(KillReason::Ordered)),
            (Killed, Seen::Killed, 1, Nothing),
            (Killed, Seen::Gone { since: at(0), failures: 0 }, 90_000, Nothing),
            // somebody wants to see what follows
            (Drilled, running(true, 0), 1, Kill(KillReason::Drill)),
            (Drilled, Seen::Gone { since: at(0), failures: 0 }, 90_000, Nothing),
        ];
        for (wanted, seen, now, want) in rows {
            let got = decide(wanted, seen, at(now), &Patience::default());
            assert_eq!(got, want, "{wanted:?} {seen:?} at {now} ms");
        }
    }

    #[test]
    fn a_pause_of_the_monitor_is_not_the_nodes_silence() {
        let mut silence = Silence::new(at(0));
        assert_eq!(silence.cycle(at(100)), None);
        assert_eq!(silence.cycle(at(60_000)), Some(59_900));
        assert_eq!(silence.since(), at(60_000));

        for ms in (60_100..=62_000).step_by(100) {
            assert_eq!(silence.cycle(at(ms)), None);
        }
        let (silent, duty) = (silence.since(), Duty::Replaceable);
        let seen = Seen::Running { since: at(0), answered: true, silent, duty };
        let action = decide(Wanted::Running, seen, at(62_000), &Patience::default());
        assert_eq!(action, Action::Kill(KillReason::Hung { silent_ms: 2_000 }));
    }

    /// After how many ms a node is killed that never answers again and always shows this effort; `None`: not within an hour.
    fn killed_after(duty: Duty, effort: Effort) -> Option<u64> {
        let (patience, mut silent) = (Patience::default(), at(0));
        (0..3_600_000).step_by(1_000).find(|ms| {
            if credit(duty, effort, *ms, &patience) != Credit::None {
                silent = at(*ms);
            }
            let seen = Seen::Running { since: at(0), answered: true, silent, duty };
            decide(Wanted::Running, seen, at(*ms), &patience) != Action::Nothing
        })
    }

    #[test]
    fn slow_is_not_dead() {
        let efforts = [Effort::Stuck, Effort::WaitsForDisk, Effort::Stepping, Effort::Busy];
        for (duty, expect) in [
            (Duty::Replaceable, [Some(2), Some(2), Some(2), Some(121)]),
            (Duty::Starting, [Some(30), Some(629), Some(629), Some(629)]),
            (Duty::OnlyCopy, [Some(30), None, None, None]),
        ] {
            let seconds = efforts.map(|effort| killed_after(duty, effort).map(|ms| ms / 1_000));
            assert_eq!(seconds, expect, "{duty:?}");
        }
    }

    #[test]
    fn a_large_master_may_work_for_longer_but_not_hang() {
        let patience = Patience::default().for_data(50 << 30);
        let credit = |effort, ms| credit(Duty::Replaceable, effort, ms, &patience);
        assert_eq!(credit(Effort::Busy, 3_000_000), Credit::Answer);
        assert_eq!(credit(Effort::Busy, 3_200_000), Credit::None);
        assert_eq!(credit(Effort::Stuck, 500), Credit::None);
    }

    #[test]
    fn the_config_servers_hear_of_a_new_master_whose_disk_hangs() {
        let credit = |effort, ms| credit(Duty::Starting, effort, ms, &Patience::default());
        assert_eq!(credit(Effort::Stepping, 5_000), Credit::Answer);
        assert_eq!(credit(Effort::WaitsForDisk, 5_000), Credit::Reprieve);
        assert_eq!(credit(Effort::Busy, 120_000), Credit::Reprieve);
    }
}
