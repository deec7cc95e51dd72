//! The record of a service: which program to start, and how far the open upgrade is. Pure.

use api::{ProgramState, ProgramTask, Sha256};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The program that the launcher starts.
    pub chosen: Sha256,
    /// The installed file when the newest upgrade began.
    pub installed: Installed,
    pub open: Option<OpenUpgrade>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Installed {
    pub stamp: FileStamp,
    pub sha256: Sha256,
}

/// Shows without reading a file that the file is still the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FileStamp {
    pub inode: u64,
    pub bytes: u64,
    /// Seconds and nanoseconds.
    pub modified: (i64, i64),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct OpenUpgrade {
    pub number: u64,
    pub new: Sha256,
    pub previous: Sha256,
    pub phase: SwitchPhase,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum SwitchPhase {
    Ready,
    /// The new program is chosen, and has not reached the leader yet.
    Starting,
    Working,
    /// The launcher has fallen back to the previous program, for this reason.
    Failed(String),
    Back,
}

impl Record {
    /// Applies an order. `running`: the stored program that runs. `is_working`: the service is in step with the leader.
    pub(crate) fn follow(&mut self, task: ProgramTask, running: Option<&Sha256>, is_working: bool) {
        let Some(open) = &mut self.open else { return };
        match (task, &open.phase) {
            (ProgramTask::RunPrevious, _) => {
                (self.chosen, open.phase) = (open.previous.clone(), SwitchPhase::Back);
            }
            (ProgramTask::RunNew, SwitchPhase::Ready) => {
                (self.chosen, open.phase) = (open.new.clone(), SwitchPhase::Starting);
            }
            (_, SwitchPhase::Starting) if is_working && running == Some(&open.new) => {
                open.phase = SwitchPhase::Working;
            }
            _ => {}
        }
    }

    /// Whether the service must end, so that the launcher starts the chosen program.
    pub(crate) fn needs_switch(&self, running: Option<&Sha256>) -> bool {
        // The installed file that still runs is the previous program.
        running.map_or(self.can_fall_back(), |running| *running != self.chosen)
    }

    /// Ends the upgrade. Its program may have been installed meanwhile, and must not take precedence after the way back.
    pub(crate) fn close(&mut self, installed: Option<Installed>) {
        let new = self.open.take().map(|open| open.new);
        if let Some(installed) = installed.filter(|it| Some(&it.sha256) == new.as_ref()) {
            self.installed = installed;
        }
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.phase == SwitchPhase::Starting)
    }

    pub(crate) fn can_fall_back(&self) -> bool {
        let phase = self.open.as_ref().map(|open| &open.phase);
        matches!(phase, Some(SwitchPhase::Starting | SwitchPhase::Working))
    }

    pub(crate) fn fall_back(&mut self, why: String) {
        if let Some(open) = &mut self.open {
            (self.chosen, open.phase) = (open.previous.clone(), SwitchPhase::Failed(why));
        }
    }

    /// The state and its details, for the report of a service that needs no switch.
    pub(crate) fn state(&self, is_working: bool) -> (ProgramState, &str) {
        match self.open.as_ref().map(|open| &open.phase) {
            None => (ProgramState::Idle, ""),
            Some(SwitchPhase::Failed(why)) => (ProgramState::Failed, why),
            Some(SwitchPhase::Working) if is_working => (ProgramState::New, ""),
            Some(SwitchPhase::Back) if is_working => (ProgramState::Previous, ""),
            Some(_) => (ProgramState::Ready, ""),
        }
    }
}

#[cfg(test)]
mod tests {
    use ProgramTask::{Prepare, RunNew, RunPrevious};
    use SwitchPhase::{Back, Ready, Starting, Working};

    use super::*;

    #[test]
    fn an_upgrade_switches_a_service_once_in_each_direction() {
        let (old, new) = (Sha256::from([1; 32]), Sha256::from([2; 32]));
        let failed = || SwitchPhase::Failed("ended".to_owned());
        for (phase, task, running, is_working, after, switches) in [
            (Ready, Prepare, None, true, Ready, false),
            (Ready, RunNew, None, true, Starting, true),
            (Ready, RunNew, Some(&old), true, Starting, true),
            (Ready, RunPrevious, None, true, Back, false),
            (Starting, RunNew, Some(&new), false, Starting, false),
            (Starting, Prepare, Some(&new), true, Working, false),
            (Starting, RunPrevious, Some(&new), false, Back, true),
            (Working, RunPrevious, Some(&new), true, Back, true),
            (failed(), RunNew, Some(&old), true, failed(), false),
            (failed(), RunPrevious, Some(&old), true, Back, false),
            (Back, RunNew, Some(&old), true, Back, false),
        ] {
            let case = format!("{phase:?} {task:?} {running:?}");
            let stamp = FileStamp { inode: 1, bytes: 1, modified: (0, 0) };
            let (new, previous) = (new.clone(), old.clone());
            let mut record = Record {
                chosen: running.unwrap_or(&old).clone(),
                installed: Installed { stamp, sha256: old.clone() },
                open: Some(OpenUpgrade { number: 1, new, previous, phase }),
            };
            record.follow(task, running, is_working);
            assert_eq!(record.needs_switch(running), switches, "{case}");
            assert_eq!(record.open.unwrap().phase, after, "{case}");
        }
    }
}
