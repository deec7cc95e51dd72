//! Restores a file in place. A command serves the file, and a new instance copies the keys by a migration.
//!
//! ```text
//!   CheckFile --> LoadFile: copy and compare --Drain--> replicas catch up --Switch--> `reconcile` exchanges the instances
//! ```
//!
//! A failure before the exchange deletes the new instance. The old instance serves until the exchange.

use api::{
    ApiError, CopyOptions, MigrationGoal, OldServer, RestoreFile, Restored, Survey, TransferTask,
    Usage,
};
use base::clock;
use planner::exclusions::Feature;
use planner::instances::fit;
use planner::migration::model::MigrationChange;
use planner::migration::orders;
use planner::operations::model::{Outcome, Phase};
use planner::restore::file::{self, FileLoad};
use planner::restore::recovery::{Damage, stand_in};
use planner::state::{Command, State};

use super::restore::{self, ATTEND_EVERY, Loaded, REMOVED_MAX};
use super::runner::{Runner, conflict, is_interruption};
use super::{migration, resize};
use crate::changes::facts::{no_instance, silent_hosts, taken_ports};
use crate::changes::fit::{judge, refusal};
use crate::changes::free;

pub(super) async fn check(runner: &Runner, request: &RestoreFile) -> Result<(), ApiError> {
    let (controller, name, new) = (&runner.controller, runner.name(), stand_in(runner.name()));
    let RestoreFile { source, at_ms, bytes, force, dry_run, .. } = request.clone();
    runner.check_recent("nothing was changed")?;
    let may_import = |state: &State| {
        let mut instance = runner.instance(state)?.clone();
        // The instance that loads the file has no feeds, and the exchange lets the feeds begin again.
        instance.params.remove(protocol::parameters::FEEDS);
        state.check_may_begin(&instance, Feature::Import).map_err(|it| conflict(it.to_string()))
    };
    may_import(&controller.consensus.state())?;
    runner.until_workers_report().await?;
    let server = OldServer::from(source);
    let survey = survey(runner, &server).await?;
    // The instance of a failed restore may still be stopping.
    controller
        .wait(REMOVED_MAX, |state, _, _| state.instances.get(&new).is_none_or(|it| !it.deleting))
        .await?;

    let (bind, from) = restore::home(controller, name)?;
    let commands = |port| {
        restore::check_not_replaced(controller, name)?;
        let (silent, taken) = (silent_hosts(controller)?, taken_ports(controller)?);
        let (state, endpoint) = (controller.consensus.state(), api::endpoint(&bind, port));
        let load = FileLoad { server: server.clone(), endpoint, force, silent, taken };
        file::commands(&state, runner.instance(&state)?, load).ok_or_else(|| no_instance(name))
    };
    let trial = commands(free::next_port(controller, (&bind, from))?)?;
    let after =
        fit::after(&controller.consensus.state(), &trial).map_err(|it| refusal(controller, it))?;
    let old = runner.instance(&after)?;
    if let Some(why) = migration::missing_database(old, survey.last_db) {
        return Err(conflict(why).hint(
            "nothing was changed; import the file into a new instance with --set databases=N",
        ));
    }
    let added =
        Usage { keys: survey.plan.keys, data_bytes: survey.plan.data_bytes, ..Usage::default() };
    let findings =
        controller.with(|_, seen, _| fit::check_migration(&after, seen, (&new, true), added))?;
    let (mut warnings, shards) = (judge(findings, force)?, old.shards.len());
    warnings.extend(restore::consequences(runner));
    if !survey.own_definitions.is_empty() {
        warnings.push(format!(
            "the file lacks these definitions, so {name} loses them: {}",
            survey.own_definitions.join(", ")
        ));
    }
    let result =
        Restored { instance: name.to_owned(), endpoint: None, at_ms, shards, bytes, warnings };
    if dry_run {
        return runner.done(result).await;
    }
    restore::until_replaceable(runner).await;
    let create = |port| {
        let (phase, commands) = (attend(&result), commands(port));
        async move { runner.advance(phase, commands?).await }
    };
    free::with_free_port(controller, (&bind, from), create).await
}

/// Looks at the file, and at the instance if its masters answer.
async fn survey(runner: &Runner, server: &OldServer) -> Result<Survey, ApiError> {
    let ask = |nodes| {
        let (server, options) = (Box::new(server.clone()), CopyOptions::default());
        migration::survey(
            &runner.controller,
            TransferTask::Survey { server, options, nodes, only_use: false },
        )
    };
    let state = runner.controller.consensus.state();
    let masters = orders::masters(&state, runner.instance(&state)?);
    match ask(masters.into_iter().take(1).map(|master| master.node).collect()).await {
        Err(error) if !is_interruption(&error) => ask(Vec::new()).await,
        survey => survey,
    }
}

fn attend(result: &Restored) -> Phase {
    Phase::LoadFile { result: result.clone(), attended: clock::unix_ms() }
}

/// The outcome of one wait of the load.
enum Step {
    Commit(Vec<Command>),
    Serves(String),
}

pub(super) async fn load(runner: &Runner, result: &Restored) -> Result<(), ApiError> {
    let name = runner.name();
    let error = match advance(runner, result).await {
        Err(error) if !is_interruption(&error) => error,
        other => return other,
    };
    runner.check_cancelled()?;
    let undo = || {
        format!(
            "{name} has the data of the file; `pollux restore {name} --undo` brings back what it had before"
        )
    };
    let taken_back = take_back(runner, &runner.controller.consensus.state());
    let (delete, left) = taken_back.unwrap_or_else(|| (Vec::new(), undo()));
    let message = format!("the restore of the file has failed: {}", error.message);
    runner.end(Outcome::Failed(ApiError { message, ..error }.hint(left)), delete).await
}

async fn advance(runner: &Runner, result: &Restored) -> Result<(), ApiError> {
    let check_lapse = || match restore::is_lapsed(runner) {
        true => Err(restore::lapsed(runner.name())),
        false => Ok(()),
    };
    check_lapse()?;
    let step = tokio::time::timeout(ATTEND_EVERY, next_step(runner)).await;
    // This server may have been frozen meanwhile.
    check_lapse()?;
    match step.unwrap_or(Ok(Step::Commit(Vec::new())))? {
        Step::Commit(commands) => runner.advance(attend(result), commands).await,
        Step::Serves(endpoint) => {
            let mut result = Restored { endpoint: Some(endpoint), ..result.clone() };
            result.warnings.extend(migration::until_open(runner).await?.map(str::to_owned));
            result.warnings.extend(resize::order(runner, result.shards).await?);
            result.warnings.extend(restore::overfull(&runner.controller, runner.name())?);
            runner.done(result).await
        }
    }
}

async fn next_step(runner: &Runner) -> Result<Step, ApiError> {
    let new = stand_in(runner.name());
    let is_copying = runner.controller.with(|state, _, _| {
        let is_own =
            restore::loading(runner, state).is_some_and(|it| state.is_loading_file(&it.name));
        runner.instance(state).map(|_| is_own)
    })??;
    if !is_copying {
        return match restore::until_served(runner, &new).await? {
            Loaded::Serves(endpoint) => Ok(Step::Serves(endpoint)),
            Loaded::Troubled(why) | Loaded::Damaged(Damage { why, .. }) => Err(conflict(why)),
        };
    }
    let (reached, progress) = migration::until_reached(runner, &new, None, None).await?;
    migration::check_gap(&progress, false)?;
    let (order, epochs, keys) = (reached.order, progress.epochs, progress.instance_keys);
    let change = match reached.goal {
        MigrationGoal::Drain => MigrationChange::Switch { order, epochs, keys, ends: true },
        _ => MigrationChange::Drain { fences: false },
    };
    Ok(Step::Commit(vec![migration::command(&new, change)]))
}

/// Deletes the new instance. `None`: that instance has replaced the old instance already.
pub(super) fn take_back(runner: &Runner, state: &State) -> Option<(Vec<Command>, String)> {
    let name = runner.name();
    Some((restore::deletion(runner, state, stand_in(name))?, format!("{name} is as it was")))
}
