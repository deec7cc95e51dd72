//! Operations on global instances. The planners of `planner::global` do the work, and these tasks wait for it.

use api::{ApiError, ErrorCode, OperationKind};
use planner::global::actions::Action;
use planner::global::model::Global;
use planner::global::phase::GlobalPhase;
use planner::global::progress;
use planner::global::report::Region;
use planner::operations::model::{Operation, OperationCommand, Phase};
use planner::state::{Command, State};

use super::runner::Runner;
use super::watch;
use crate::changes::commit::{UPGRADE_HINT, check_understood, commit};
use crate::controller::Controller;

/// How often a request is worked out again because the record changed before its commit.
const ATTEMPTS_MAX: usize = 8;

/// Calls `look` for the global instance with this name, if this server leads.
pub(crate) fn with_region<T>(
    controller: &Controller,
    name: &str,
    look: impl FnOnce(Region<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    controller.with(|desired, observed, now| {
        let global = desired.global_named(name).ok_or_else(|| no_global(name))?;
        look(Region { desired, observed, global, now })
    })?
}

pub(crate) fn no_global(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("this cluster has no global instance {name}"))
        .hint("`pollux global list` shows those that it has")
}

/// The kind of an operation, its description, and the user who asks for it.
pub(crate) type Request<'a> = (OperationKind, String, &'a str);

/// Commits an action together with the operation that waits for its effect, and returns the operation's ID.
pub(crate) async fn begin(
    controller: &Controller,
    (kind, description, by): &Request<'_>,
    global: &Global,
    (command, phase): Action,
) -> Result<u64, ApiError> {
    let phase = Phase::Global { site: global.site.clone(), phase };
    let operation = Operation::new(*kind, Some(&global.instance), description.clone(), by, phase);
    let change = OperationCommand::Begin(Box::new(operation));
    let command = Command::Operate { change, with: Vec::from_iter(command) };
    check_understood(controller, &command, UPGRADE_HINT).await?;
    Ok(commit(controller, command).await?.revision)
}

/// Like [`begin`], for a global instance that exists. Messages of other regions change its record at any time.
pub(crate) async fn act(
    controller: &Controller,
    name: &str,
    request: &Request<'_>,
    mut decide: impl FnMut(Region<'_>) -> Result<Action, ApiError>,
) -> Result<u64, ApiError> {
    let mut attempts = 0;
    loop {
        let (global, action) =
            with_region(controller, name, |region| Ok((region.global.clone(), decide(region)?)))?;
        let begun = begin(controller, request, &global, action).await;
        let is_outdated = begun.as_ref().is_err_and(|error| error.code == ErrorCode::Conflict)
            && controller.consensus.state().global_named(name) != Some(&global);
        attempts += 1;
        if !is_outdated || attempts == ATTEMPTS_MAX {
            return begun;
        }
    }
}

pub(super) async fn run(runner: &Runner, site: &str, phase: &GlobalPhase) -> Result<(), ApiError> {
    let result = watch::until(runner, |desired, observed, now| {
        let region =
            desired.global_of_site(site).map(|global| Region { desired, observed, global, now });
        progress::of(phase, region)
    });
    let result = result.await?;
    let state = runner.controller.consensus.state();
    let (GlobalPhase::Drain { .. }, Some(global)) = (phase, state.global_of_site(site)) else {
        return runner.done(result).await;
    };
    let next = Phase::Global { site: site.to_owned(), phase: GlobalPhase::Depart };
    match runner.advance(next, vec![global.depart()]).await {
        // The supervisor runs this phase again, with the newer record.
        Err(_) if runner.controller.consensus.state().global_of_site(site) != Some(global) => {
            Ok(())
        }
        advanced => advanced,
    }
}

/// A cancelled join leaves the global instance. `None`: the join is complete.
pub(super) fn take_back_join(state: &State, site: &str) -> Option<(Vec<Command>, String)> {
    let global = state.global_of_site(site).filter(|global| !global.is_active())?;
    let left = format!("this region leaves {}, and keeps what it has copied", global.name);
    Some((vec![global.depart()], left))
}

/// Ends the record of a removed region whose instance a user deletes. No other region waits for that instance.
pub(crate) async fn forget_removed(
    controller: &Controller,
    instance: &str,
) -> Result<(), ApiError> {
    let state = controller.consensus.state();
    if let Some(global) = state.globals.get(instance).filter(|global| global.is_removed()) {
        commit(controller, global.forget("this region has left after its removal")).await?;
    }
    Ok(())
}
