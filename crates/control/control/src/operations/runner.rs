//! How an operation begins, waits, goes to its next phase and ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{ApiError, ErrorCode, OperationKind, TransferTask};
use base::{Tick, clock};
use planner::observed::Observed;
use planner::operations::find;
use planner::operations::model::{Operation, OperationCommand, Outcome, Phase, is_recent};
use planner::state::{Command, Instance, State};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::workers;
use crate::changes::commit::{commit, not_proposed};
use crate::consensus::ProposeError;
use crate::controller::Controller;

/// Begins an operation that has no commands yet, and returns its ID. If a config server lacks the capability `Operations`,
/// the operation is kept in memory, and ends with this leader.
pub(crate) async fn begin(controller: &Controller, operation: Operation) -> Result<u64, ApiError> {
    let change = OperationCommand::Begin(Box::new(operation.clone()));
    let command = Command::Operate { change, with: Vec::new() };
    match operation.kind != OperationKind::Query && may_commit(controller, &command).await {
        true => Ok(commit(controller, command).await?.revision),
        false => Ok(begin_here(controller, &operation)?.id),
    }
}

/// Commits commands together with an operation that tracks their effect. If a config server lacks the capability
/// `Operations`, only the commands are committed, and there is no ID.
pub(crate) async fn begin_with(
    controller: &Controller,
    operation: Operation,
    commands: Vec<Command>,
) -> Result<Option<u64>, ProposeError> {
    let change = OperationCommand::Begin(Box::new(operation));
    let command = Command::Operate { change, with: commands.clone() };
    // A switch of zones needs its operation, which holds the accepted loss. Every version with zones has operations.
    let is_of_zones = commands.iter().any(|command| matches!(command, Command::ChangeZones(_)));
    if is_of_zones || may_commit(controller, &command).await {
        return Ok(Some(controller.commit(&command).await?.revision));
    }
    for command in commands {
        controller.commit(&command).await?;
    }
    Ok(None)
}

/// Begins an operation that ends with this leader, and returns its ID. For work that a user can simply ask for again.
pub(crate) fn spawn<T, F>(
    controller: &Arc<Controller>,
    operation: &Operation,
    work: impl FnOnce(Runner) -> F,
) -> Result<u64, ApiError>
where
    T: Serialize + Send + 'static,
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let runner = Runner::new(controller, begin_here(controller, operation)?);
    let (id, work) = (runner.operation.id, work(runner.clone()));
    tokio::spawn(async move {
        let outcome = match work.await {
            Ok(result) => Outcome::done(result),
            Err(error) if runner.check_cancelled().is_err() => Outcome::Cancelled(error),
            Err(error) => Outcome::Failed(error),
        };
        if let Err(error) = runner.end(outcome, Vec::new()).await {
            tracing::debug!(operation = id, %error, "the leadership ended before the operation");
        }
    });
    Ok(id)
}

/// A silent config server may still run 0.2.0, and could never read the log again.
/// So the first operation needs the word of all, given now or committed earlier.
async fn may_commit(controller: &Controller, command: &Command) -> bool {
    let consensus = &controller.consensus;
    consensus.is_understood(command).await
        && (controller.is_readable_by_all(command)
            || consensus.state().capabilities.used.has(command.capabilities()))
}

fn begin_here(controller: &Controller, operation: &Operation) -> Result<Operation, ApiError> {
    let begun = controller.with(|state, observed, _| {
        let time = clock::unix_ms();
        let operation = state.begun(operation, observed.work.next_id(time), time);
        observed.work.operations.begin(operation.clone()).map(|()| operation)
    })?;
    controller.notify();
    begun.map_err(conflict)
}

/// Marks an operation as cancelled. The operation's task then rolls the work back.
pub(crate) async fn cancel(controller: &Controller, id: u64, by: &str) -> Result<(), ApiError> {
    if controller.consensus.state().operations.get(id).is_some() {
        let change = OperationCommand::Cancel { id, by: by.to_owned() };
        return commit(controller, Command::Operate { change, with: Vec::new() }).await.map(drop);
    }
    let cancelled = controller.with(|_, observed, _| observed.work.operations.cancel(id, by))?;
    controller.notify();
    cancelled.map_err(conflict)
}

/// Waits for the end of an operation.
pub(crate) async fn outcome(controller: &Controller, id: u64) -> Result<Outcome, ApiError> {
    let ended = controller.until(|state, observed, _| {
        match find(&state.operations, &observed.work, id).map(|operation| &operation.phase) {
            Ok(Phase::Ended { outcome, .. }) => Some(Ok(outcome.clone())),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    });
    ended.await?
}

/// Whether the error is a change of leader. The operation does not fail then: the next leader goes on.
pub(super) fn is_interruption(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::NotLeader | ErrorCode::NoLeader)
}

pub(super) fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

/// One phase of an operation, for the code that carries the phase out.
#[derive(Clone, Debug)]
pub(crate) struct Runner {
    pub(crate) controller: Arc<Controller>,
    /// The record as it was when the phase began.
    pub(super) operation: Operation,
    /// A former leader began this phase.
    pub(super) is_resumed: bool,
    /// The cancellation came too late, so the operation goes on to its end.
    pub(super) ignores_cancel: bool,
}

impl Runner {
    pub(super) fn new(controller: &Arc<Controller>, operation: Operation) -> Runner {
        let controller = Arc::clone(controller);
        Runner { controller, operation, is_resumed: false, ignores_cancel: false }
    }

    /// The name of the operation's instance.
    pub(super) fn name(&self) -> &str {
        self.operation.instance.as_deref().unwrap_or_default()
    }

    /// The operation's instance. Fails if the instance was deleted, even if another instance has its name now.
    pub(super) fn instance<'a>(&self, state: &'a State) -> Result<&'a Instance, ApiError> {
        let instance = state.instances.get(self.name()).filter(|instance| {
            !instance.deleting && state.id_of(instance) == self.operation.instance_id
        });
        let text = || format!("instance {} was deleted meanwhile", self.name());
        instance.ok_or_else(|| ApiError::new(ErrorCode::NotFound, text()))
    }

    /// The record as it is now.
    pub(super) fn current(&self) -> Result<Operation, ApiError> {
        let id = self.operation.id;
        self.controller.with(|state, seen, _| find(&state.operations, &seen.work, id).cloned())?
    }

    /// Fails if a user has cancelled the operation, or if another server leads.
    pub(super) fn check_cancelled(&self) -> Result<(), ApiError> {
        self.controller.with(|state, observed, _| {
            let operation = find(&state.operations, &observed.work, self.operation.id)?;
            if operation.version != self.operation.version {
                // A commit that was not confirmed in time has been applied after all.
                return Err(conflict(format!("operation {} has gone on meanwhile", operation.id)));
            }
            let by = operation.stopped_by().filter(|_| !self.ignores_cancel);
            by.map_or(Ok(()), |by| Err(conflict(format!("{by} has stopped it"))))
        })?
    }

    /// Publishes the progress. Fails like [`Runner::check_cancelled`].
    pub(crate) fn report(&self, percent: u8, doing: &str) -> Result<(), ApiError> {
        let progress = (percent.min(100), doing.to_owned());
        self.controller
            .with(|_, seen, _| seen.work.progress.insert(self.operation.id, progress))?;
        self.check_cancelled()
    }

    /// Calls `look` after each report and commit, and publishes the progress, until the work is done or cancelled.
    pub(super) async fn until<T>(
        &self,
        mut look: impl FnMut(&State, &mut Observed, Tick) -> Result<Progress<T>, ApiError>,
    ) -> Result<T, ApiError> {
        loop {
            let changed = self.controller.changed();
            match self.controller.with(&mut look)?? {
                Progress::Done(value) => return Ok(value),
                Progress::Waiting(percent, doing) => self.report(percent, &doing)?,
            }
            changed.await;
        }
    }

    /// Sleeps for `time`, unless the operation is cancelled.
    pub(super) async fn pause(&self, time: Duration, doing: &str) -> Result<(), ApiError> {
        let begun = Instant::now();
        let waiting = || Progress::Waiting(0, doing.to_owned());
        self.until(|_, _, _| {
            Ok(if begun.elapsed() < time { waiting() } else { Progress::Done(()) })
        })
        .await
    }

    /// Gives hosts time to report to the new leader that has resumed this operation.
    pub(super) async fn until_workers_report(&self) -> Result<(), ApiError> {
        if self.is_resumed {
            workers::until_reported(&self.controller, workers::REPORTED_MAX).await?;
        }
        self.check_cancelled()
    }

    /// Refuses to resume a phase that replaces data or stops writers long after the user asked. `left`: the state that remains.
    pub(super) fn check_recent(&self, left: &str) -> Result<(), ApiError> {
        if !self.is_resumed || is_recent(self.operation.begun, clock::unix_ms()) {
            return Ok(());
        }
        let text = "the leading config server has changed, and the request is over 5 minutes old";
        Err(conflict(text.to_owned()).hint(format!("{left}; ask again if you still want it")))
    }

    /// Gives a task to the worker of a host, and returns the answer. The task's progress is scaled to this range of percentages.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        host: &str,
        task: TransferTask,
        (from, to): (u8, u8),
    ) -> Result<T, ApiError> {
        let report = |percent: u8, doing: &str| {
            let part = u16::from(to.saturating_sub(from)) * u16::from(percent.min(100)) / 100;
            let percent = from.saturating_add(u8::try_from(part).unwrap_or(0));
            match doing {
                "" => self.check_cancelled(),
                doing => self.report(percent, &format!("host {host}: {doing}")),
            }
        };
        workers::ask(&self.controller, host, task, report).await
    }

    /// Commits the next phase together with its commands, unless the operation is cancelled.
    pub(super) async fn advance(&self, phase: Phase, with: Vec<Command>) -> Result<(), ApiError> {
        self.check_cancelled()?;
        self.commit(phase, with).await
    }

    pub(super) async fn done(&self, result: impl Serialize) -> Result<(), ApiError> {
        self.end(Outcome::done(result), Vec::new()).await
    }

    pub(super) async fn end(&self, outcome: Outcome, with: Vec<Command>) -> Result<(), ApiError> {
        self.commit(Phase::Ended { at: clock::unix_ms(), outcome }, with).await?;
        let id = self.operation.id;
        self.controller.with(|_, observed, _| {
            observed.work.progress.remove(&id);
            observed.work.too_late.remove(&id);
        })
    }

    async fn commit(&self, phase: Phase, with: Vec<Command>) -> Result<(), ApiError> {
        let (controller, Operation { id, version, .. }) = (&*self.controller, &self.operation);
        let (id, version) = (*id, *version);
        if controller.consensus.state().operations.get(id).is_some() {
            let change = OperationCommand::Advance { id, version, phase: Box::new(phase) };
            return match controller.commit(&Command::Operate { change, with }).await {
                Ok(_) => Ok(()),
                // The operation does not fail: its task starts again, and the version shows whether the step was committed.
                Err(ProposeError::Unknown(_)) => Err(controller.not_leading()),
                Err(error) => Err(not_proposed(controller, error)),
            };
        }
        let mut event = None;
        for command in with {
            event = commit(controller, command).await?.event.or(event);
        }
        let advanced = controller.with(|state, observed, _| {
            observed.work.operations.advance((id, version), phase, state.shard_of_event(event))
        })?;
        controller.notify();
        advanced.map_err(conflict)
    }
}
