//! Drills on this host: what is taken away, and for how long.
//!
//! ```text
//!   <agent's directory>/drill.json   the newest time for which the host was as good as gone
//! ```
//!
//! A process that is to die is named, so that its successor is safe. The loss of a host is written down before it begins: an agent
//! that is started in the middle of it stays silent for the rest, and nobody loses a host twice for one drill.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use api::{DrillOrder, ProcessId, Victim};
use base::UnixMs;
use serde::{Deserialize, Serialize};

const FILE: &str = "drill.json";
/// Whatever an order says: 10 minutes.
pub(crate) const MS_MAX: u64 = 600_000;

/// What a drill takes from a host at present.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Loss {
    #[default]
    Nothing,
    Process(ProcessId),
    All,
}

impl Loss {
    /// Whether a node is lost whose process is `process`, or which has none.
    pub(crate) fn takes(self, process: Option<ProcessId>) -> bool {
        match self {
            Loss::Nothing => false,
            Loss::Process(victim) => process == Some(victim),
            Loss::All => true,
        }
    }
}

/// The newest loss of the host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Outage {
    drill: u64,
    /// By this host's clock.
    until: UnixMs,
}

/// What this host knows of drills.
#[derive(Debug)]
pub(crate) struct Drills {
    file: PathBuf,
    outage: Outage,
    process: Option<ProcessId>,
}

impl Drills {
    /// As the agent of `dir` has left them. A file that cannot be read is as good as none: it costs one more outage at most.
    pub(crate) fn open(dir: &Path) -> Drills {
        let file = dir.join(FILE);
        let outage = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Drills { file, outage: outage.unwrap_or_default(), process: None }
    }

    /// Takes in what came with the orders.
    pub(crate) fn hear(&mut self, order: Option<&DrillOrder>, now: UnixMs) -> io::Result<()> {
        self.process = None;
        match order {
            Some(DrillOrder { victim: Victim::Process { process }, .. }) => {
                self.process = Some(*process);
            }
            Some(DrillOrder { drill, victim: Victim::Host { ms } })
                if *drill > self.outage.drill =>
            {
                let outage = Outage { drill: *drill, until: now.plus_ms((*ms).min(MS_MAX)) };
                base::file::replace(&self.file, &serde_json::to_vec(&outage)?)?;
                self.outage = outage;
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// For how long the host is still gone.
    pub(crate) fn outage(&self, now: UnixMs) -> Option<Duration> {
        // A clock that was set back must not keep the host away.
        let left = self.outage.until.0.saturating_sub(now.0).min(MS_MAX);
        (left > 0).then(|| Duration::from_millis(left))
    }

    pub(crate) fn loss(&self, now: UnixMs) -> Loss {
        match (self.outage(now), self.process) {
            (Some(_), _) => Loss::All,
            (None, Some(process)) => Loss::Process(process),
            (None, None) => Loss::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_lost_once_for_each_drill_also_when_its_agent_is_started_anew() {
        let dir = tempfile::tempdir().unwrap();
        let mut drills = Drills::open(dir.path());
        let order = |drill, ms| DrillOrder { drill, victim: Victim::Host { ms } };
        drills.hear(Some(&order(7, 20_000)), UnixMs(1_000)).unwrap();
        drills.hear(Some(&order(7, 20_000)), UnixMs(5_000)).unwrap();
        assert_eq!(drills.outage(UnixMs(20_999)), Some(Duration::from_millis(1)));
        let mut next = Drills::open(dir.path());
        assert_eq!(next.loss(UnixMs(20_999)), Loss::All);
        assert_eq!(next.loss(UnixMs(21_000)), Loss::Nothing);
        next.hear(Some(&order(7, 20_000)), UnixMs(21_000)).unwrap();
        assert_eq!(next.loss(UnixMs(21_000)), Loss::Nothing, "it is over");
        next.hear(Some(&order(9, u64::MAX)), UnixMs(30_000)).unwrap();
        assert_eq!(next.outage(UnixMs(30_000)), Some(Duration::from_secs(600)));
    }

    #[test]
    fn only_the_process_that_is_named_is_lost() {
        let dir = tempfile::tempdir().unwrap();
        let mut drills = Drills::open(dir.path());
        let process = |pid| ProcessId { pid, started: 5 };
        let order = DrillOrder { drill: 3, victim: Victim::Process { process: process(9) } };
        drills.hear(Some(&order), UnixMs(0)).unwrap();
        let loss = drills.loss(UnixMs(0));
        assert!(loss.takes(Some(process(9))));
        assert!(!loss.takes(Some(process(10))) && !loss.takes(None));
        drills.hear(None, UnixMs(0)).unwrap();
        assert_eq!(drills.loss(UnixMs(0)), Loss::Nothing);
    }
}
