//! Upgrades as users see them.

use api::{OperationKind, ServiceStatus, UpgradeStage, UpgradeStatus};
use base::Tick;

use super::health::Survey;
use super::policy::{check_unattended, waiting};
use crate::observed::Observed;
use crate::operations::model::Operation;
use crate::state::State;

/// The newest operation of an upgrade.
pub fn operation(desired: &State) -> Option<&Operation> {
    let kinds = [OperationKind::Upgrade, OperationKind::UpgradeBack];
    desired.operations.all().filter(|operation| kinds.contains(&operation.kind)).last()
}

pub fn status(desired: &State, observed: &Observed, now: Tick) -> UpgradeStatus {
    let (survey, open) = (Survey { desired, observed, now }, desired.upgrades.open.as_ref());
    let services = survey.services().map(|service| ServiceStatus {
        name: service.to_string(),
        report: survey.report(&service).cloned(),
    });
    UpgradeStatus {
        stage: open.map(|open| open.stage),
        sha256: open.map(|open| open.terms.sha256.clone()),
        summary: summary(desired, observed, now),
        operation: operation(desired).map(|operation| operation.id),
        finish_ms: open.and_then(|open| open.finish_at),
        waiting: waiting(survey).cloned(),
        window: desired.upgrades.window.clone(),
        services: services.collect(),
    }
}

/// The open upgrade or the waiting program, in one line.
pub(crate) fn summary(desired: &State, observed: &Observed, now: Tick) -> Option<String> {
    if let Some(open) = &desired.upgrades.open {
        let program = open.terms.sha256.short();
        return Some(match open.stage {
            UpgradeStage::Forward => format!("the processes are changing to program {program}"),
            UpgradeStage::Back => format!("the processes are going back from program {program}"),
            UpgradeStage::Trial => format!(
                "program {program} runs on trial: `pollux upgrade finish` switches its new features on, \
                 `pollux upgrade back` returns to the previous program"
            ),
        });
    }
    let survey = Survey { desired, observed, now };
    let program = waiting(survey)?;
    let until = match desired.upgrades.window.as_ref().map(|_| check_unattended(survey, program)) {
        None => " for `pollux upgrade --to PROGRAM`".to_owned(),
        Some(Ok(_)) => " for the maintenance window".to_owned(),
        Some(Err(refusal)) => format!(": {}", refusal.message),
    };
    Some(format!("version {program} is installed on all hosts, and waits{until}"))
}
