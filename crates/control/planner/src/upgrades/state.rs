//! Applies the commands of upgrades to the state.

use std::collections::BTreeSet;

use api::UpgradeStage::{Back, Forward, Trial};
use base::UnixMs;

use super::model::{Step, Upgrade, UpgradeChange};
use crate::state::{Command, Rejected, State};

impl From<UpgradeChange> for Command {
    fn from(change: UpgradeChange) -> Command {
        Command::ChangeUpgrade(Box::new(change))
    }
}

impl Upgrade {
    /// Why a command does not fit this stage.
    pub(super) fn refusal(&self) -> String {
        let state = match self.stage {
            Forward => "is still running",
            Trial => "is not finished: run `pollux upgrade finish` or `pollux upgrade back`",
            Back => "is going back",
        };
        format!("the upgrade to program {} {state}", self.terms.sha256.short())
    }
}

impl State {
    pub(crate) fn change_upgrade(
        &mut self,
        at: UnixMs,
        change: &UpgradeChange,
    ) -> Result<Option<u64>, Rejected> {
        let upgrades = &mut self.upgrades;
        match (change, &mut upgrades.open) {
            (UpgradeChange::SetWindow(window), _) => upgrades.window.clone_from(window),
            (UpgradeChange::Begin(terms), None) => {
                upgrades.tried = Some(terms.sha256.clone());
                upgrades.open = Some(Upgrade {
                    number: self.revision + 1,
                    terms: terms.clone(),
                    stage: Forward,
                    step: None,
                    switched: BTreeSet::new(),
                    finish_at: None,
                });
            }
            (UpgradeChange::Take(step), Some(open)) if open.stage != Trial => {
                for part in step.parts() {
                    if let Step::Service(service) = part {
                        open.switched.insert(service.clone());
                    }
                }
                open.step = Some(step.clone());
            }
            (UpgradeChange::Complete, Some(open)) if open.stage == Forward => {
                (open.stage, open.step) = (Trial, None);
                open.finish_at = Some(at.plus_ms(open.terms.trial_ms));
            }
            (UpgradeChange::GoBack, Some(open)) if open.stage != Back => {
                (open.stage, open.step, open.finish_at) = (Back, None, None);
            }
            (UpgradeChange::Finish, Some(Upgrade { stage: Trial, .. }))
            | (UpgradeChange::End, Some(Upgrade { stage: Back, .. })) => upgrades.open = None,
            (_, Some(open)) => return Err(Rejected::Conflict(open.refusal())),
            (_, None) => return Err(Rejected::Conflict("no upgrade is open".to_owned())),
        }
        Ok(None)
    }
}
