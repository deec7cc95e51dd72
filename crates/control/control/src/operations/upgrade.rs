//! Carries out an upgrade, or its way back. [`planner::upgrades`] chooses the steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::progress::Progress;
use api::{ApiError, OperationKind, UpgradeStage};
use base::clock;
use futures_util::future::try_join_all;
use planner::operations::model::{Operation, OperationCommand, Outcome, Phase};
use planner::state::Command;
use planner::upgrades::model::{Terms, Upgrade, UpgradeChange};
use planner::upgrades::pace::Pace;
use planner::upgrades::plan::{self, Next};
use planner::upgrades::policy::{self, Due};

use super::runner::{Runner, conflict};
use super::watch;
use crate::changes::commit::commit;
use crate::controller::Controller;

/// How often the leader checks the maintenance window and the end of a trial.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most attempts to move one master.
const SWITCHOVERS_COUNT_MAX: u32 = 5;
const IS_BACK: &str = "all processes run their previous program";

pub(crate) async fn begin(
    controller: &Controller,
    terms: Terms,
    by: &str,
) -> Result<u64, ApiError> {
    let description = format!("upgrade to program {}", terms.sha256.short());
    let operation = Operation::new(OperationKind::Upgrade, None, description, by, Phase::Upgrade);
    begin_with(controller, operation, UpgradeChange::Begin(terms)).await
}

/// Takes back an upgrade that is on trial. `failure`: the reason, unless a user has asked.
pub(crate) async fn begin_back(
    controller: &Controller,
    failure: Option<String>,
    by: &str,
) -> Result<u64, ApiError> {
    let (description, phase) = ("take the upgrade back".to_owned(), Phase::UpgradeBack { failure });
    let operation = Operation::new(OperationKind::UpgradeBack, None, description, by, phase);
    begin_with(controller, operation, UpgradeChange::GoBack).await
}

/// Unlike a drain, an upgrade does not advance without its operation. So both are committed, or neither.
async fn begin_with(
    controller: &Controller,
    operation: Operation,
    with: UpgradeChange,
) -> Result<u64, ApiError> {
    let change = OperationCommand::Begin(Box::new(operation));
    Ok(commit(controller, Command::Operate { change, with: vec![with.into()] }).await?.revision)
}

/// Begins, finishes and takes back upgrades without a request. Runs until the task is aborted.
pub(crate) async fn attend(controller: Arc<Controller>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let due =
            controller.with(|state, seen, now| policy::due(state, seen, now, clock::unix_ms()));
        let Ok(Some(due)) = due else { continue };
        tracing::info!(?due, "a change of the upgrade is due");
        let error = match due {
            Due::Begin(terms) => begin(&controller, terms, "maintenance window").await.err(),
            Due::GoBack(why) => begin_back(&controller, Some(why), "config servers").await.err(),
            Due::Finish => commit(&controller, UpgradeChange::Finish).await.err(),
        };
        if let Some(error) = error {
            tracing::warn!(%error, "the change of the upgrade is not committed yet");
        }
    }
}

/// Commits one step. The operation must not end while processes are changing, so each error counts as an interruption.
pub(super) async fn step(runner: &Runner) -> Result<(), ApiError> {
    let open = runner.controller.consensus.state().upgrades.open.clone();
    let open = open.ok_or_else(|| conflict("no upgrade is open".to_owned()))?;
    let result = match runner.operation.stopped_by() {
        Some(_) => go_back(runner, None).await,
        None => advance(runner, &open).await,
    };
    result.map_err(|error| {
        tracing::debug!(%error, "the step of the upgrade begins again");
        runner.controller.not_leading()
    })
}

async fn advance(runner: &Runner, open: &Upgrade) -> Result<(), ApiError> {
    let (mut pace, mut attempts) = (Pace::new(clock::tick()), BTreeMap::new());
    loop {
        let next = match next(runner, open, &mut pace).await? {
            Next::Switchover(commands) => {
                let instead = commands.iter().find_map(|command| {
                    let count: &mut u32 = attempts.entry(plan::shard_of(command)?).or_default();
                    *count += 1;
                    let state = runner.controller.consensus.state();
                    plan::without_switchover(&state, open, command)
                        .filter(|_| *count > SWITCHOVERS_COUNT_MAX)
                });
                instead.unwrap_or(Next::Switchover(commands))
            }
            next => next,
        };
        match next {
            Next::Take(step) => {
                tracing::info!(%step, "the upgrade restarts a process");
                let with = vec![UpgradeChange::Take(step).into()];
                return runner.advance(runner.operation.phase.clone(), with).await;
            }
            Next::Switchover(commands) => {
                try_join_all(
                    commands.into_iter().map(|command| commit(&runner.controller, command)),
                )
                .await?;
            }
            Next::GoBack(why) => {
                tracing::error!(why, "the upgrade goes back");
                return go_back(runner, Some(why)).await;
            }
            Next::Done => return end(runner, open).await,
            Next::Wait(_) => {}
        }
    }
}

/// Waits until an action is due.
async fn next(runner: &Runner, open: &Upgrade, pace: &mut Pace) -> Result<Next, ApiError> {
    let prefix = if open.stage == UpgradeStage::Back { "going back: " } else { "" };
    watch::until(runner, |state, observed, now| {
        let is_overdue = pace.is_overdue(open.terms.timeout_ms, now);
        let (percent, next) = plan::next(state, observed, open, is_overdue, now);
        let doing = match (next, &open.step) {
            (Next::Wait(why), _) => {
                pace.wait(&why, now);
                why
            }
            (next @ Next::GoBack(_), _) => return Ok(Progress::Done(next)),
            (next, _) if pace.is_settled(now) => return Ok(Progress::Done(next)),
            (_, Some(step)) => format!("checks the health after the restart of {step}"),
            (_, None) => "checks the health".to_owned(),
        };
        Ok(Progress::Waiting(percent, format!("{prefix}{doing}")))
    })
    .await
}

async fn go_back(runner: &Runner, failure: Option<String>) -> Result<(), ApiError> {
    let runner = Runner { ignores_cancel: true, ..runner.clone() };
    runner.advance(Phase::UpgradeBack { failure }, vec![UpgradeChange::GoBack.into()]).await
}

async fn end(runner: &Runner, open: &Upgrade) -> Result<(), ApiError> {
    let Operation { phase, cancelled_by, .. } = &runner.operation;
    let Phase::UpgradeBack { failure } = phase else {
        runner.check_cancelled()?;
        let text = format!("all processes run program {}", open.terms.sha256.short());
        return runner.end(Outcome::done(text), vec![UpgradeChange::Complete.into()]).await;
    };
    let outcome = match (failure, cancelled_by) {
        (Some(why), _) => {
            Outcome::Failed(conflict(format!("the upgrade has failed: {why}")).hint(IS_BACK))
        }
        (None, Some(by)) => {
            Outcome::Cancelled(conflict(format!("{by} has cancelled the operation: {IS_BACK}")))
        }
        (None, None) => Outcome::done(IS_BACK),
    };
    runner.end(outcome, vec![UpgradeChange::End.into()]).await
}
