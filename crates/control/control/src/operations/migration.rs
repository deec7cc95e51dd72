//! The operations of a migration. Each gives a goal to the process that copies the keys, and waits for its report.
//!
//! ```text
//!   cutover and back:  Prepare --> Drain --> Open        after a failure before Open, the same side takes writes again
//! ```

use std::time::Duration;

use api::progress::Progress;
use api::{
    ApiError, ErrorCode, MigrationGoal, MigrationProgress, MigrationSwitched, SURVEY_MS_MAX,
    ServerUse, Survey, SwitchMigration, TransferTask,
};
use base::{Tick, UnixMs, clock};
use planner::instances::consequences::migration::of_cutover;
use planner::migration::model::{Migration, MigrationChange, MigrationPhase};
use planner::migration::view;
use planner::observed::Observed;
use planner::operations::model::{Outcome, Phase};
use planner::state::{Command, Instance, State};

use super::runner::{Runner, conflict};
use super::workers;
use crate::changes::commit::commit;
use crate::controller::Controller;

const TIMEOUT_DEFAULT_MS: u64 = 30_000;
/// An operation fails when the copying is interrupted for this long, ms. The migration itself goes on trying.
const PROBLEM_MS_MAX: u64 = 60_000;
const FAILED_COUNT_MAX: u64 = 100;
/// The longest wait for a side to confirm that it takes writes.
const OPEN_MAX: Duration = Duration::from_secs(15);
/// The timeout for checking the source during a REST request. The client waits 10 s for the whole request.
pub(crate) const LOOK_MAX: Duration = Duration::from_secs(5);
const UNCONFIRMED: &str = "the source may still refuse writes with NOREPLICAS. If so, send its masters and replicas \
    CONFIG SET min-replicas-to-write 0, and CONFIG REWRITE if their redis.conf has that setting";
const FENCED: &str = "the source refuses writes until it restarts. To end that, send its masters and replicas \
    CONFIG SET min-replicas-to-write 0, and CONFIG REWRITE if their redis.conf has that setting, which outlasts a restart";
pub(crate) const DATABASES: &str = "databases";
pub(crate) const DATABASES_DEFAULT: u32 = 16;

pub(crate) fn command(name: &str, change: MigrationChange) -> Command {
    Command::ChangeMigration { name: name.to_owned(), change }
}

/// Gives a [`TransferTask::Survey`] to any worker.
pub(crate) async fn survey(
    controller: &Controller,
    task: TransferTask,
) -> Result<Survey, ApiError> {
    let host = workers::worker(controller, "").await?;
    let asked = workers::ask(controller, &host, task, |_, _| Ok(()));
    let late = |_| ApiError::new(ErrorCode::Timeout, "the check has not ended in time");
    let found = tokio::time::timeout(Duration::from_millis(SURVEY_MS_MAX), asked)
        .await
        .map_err(late)
        .flatten();
    found.map_err(|error| match error.code {
        ErrorCode::Conflict => {
            error.hint(format!("nothing was changed. The check ran on host {host}"))
        }
        _ => error,
    })
}

/// Checks the clients and the ACL rights at the source, and returns the warnings of `rule`.
/// A check that fails only gives a warning, and blocks nothing.
pub(crate) async fn consequences(
    controller: &Controller,
    migration: &Migration,
    rule: impl FnOnce(&ServerUse) -> Vec<String>,
) -> Vec<String> {
    let (server, options) = (Box::new(migration.server.clone()), migration.options.clone());
    let task = TransferTask::Survey { server, options, nodes: Vec::new(), only_use: true };
    let why = match tokio::time::timeout(LOOK_MAX, survey(controller, task)).await {
        Ok(Ok(Survey { usage: Some(usage), .. })) => return rule(&usage),
        Ok(Ok(_)) => "a host has an older version".to_owned(),
        Ok(Err(error)) => error.message,
        Err(_) => "no answer came in time".to_owned(),
    };
    vec![format!("the clients and rights at the source were not checked: {why}")]
}

/// The obstacle if the instance lacks the database `db`.
pub(crate) fn missing_database(instance: &Instance, db: u16) -> Option<String> {
    let count =
        instance.params.get(DATABASES).and_then(|it| it.parse().ok()).unwrap_or(DATABASES_DEFAULT);
    (u32::from(db) >= count)
        .then(|| format!("database {db} has keys, and the instance has only {count} databases"))
}

pub(super) async fn run(runner: &Runner, phase: &MigrationPhase) -> Result<(), ApiError> {
    let name = runner.name();
    match phase {
        MigrationPhase::FirstCopy => {
            let copied = until_reached(runner, runner.name(), None, None)
                .await
                .and_then(|(_, it)| check_gap(&it, false).map(|_| it));
            let hint = format!("the migration goes on: see `pollux migrate status {name}`");
            runner.done(copied.map_err(|error| error.hint(hint))?).await
        }
        MigrationPhase::Verify(goal) => {
            let (_, MigrationProgress { mut comparison, failed, .. }) =
                until_reached(runner, runner.name(), Some(*goal), None).await?;
            comparison.failed = failed;
            runner
                .end(Outcome::done(comparison), vec![command(name, MigrationChange::Resume)])
                .await
        }
        MigrationPhase::Prepare(request) => {
            runner.check_recent("nothing was changed")?;
            let mut warnings = Vec::new();
            if let Some(migration) = runner.controller.with(|state, _, _| {
                state.migrations.get(name).filter(|it| !it.is_cut_over).cloned()
            })? {
                warnings = consequences(&runner.controller, &migration, |usage| {
                    of_cutover(request, usage)
                })
                .await;
            }
            check_gap(
                &until_reached(runner, runner.name(), Some(MigrationGoal::Prepare), None).await?.1,
                request.force,
            )?;
            let next =
                MigrationPhase::Drain { request: *request, stopped: clock::unix_ms(), warnings };
            let drain = MigrationChange::Drain { fences: !request.writers_stopped };
            runner.advance(Phase::Migrate(next), vec![command(name, drain)]).await
        }
        MigrationPhase::Drain { request, stopped, warnings } => {
            drain(runner, *request, *stopped, warnings).await
        }
        MigrationPhase::Open { result, stopped } => {
            let mut result = (**result).clone();
            result.warnings.extend(until_open(runner).await?.map(str::to_owned));
            result.unavailable_ms = clock::unix_ms().0.saturating_sub(stopped.0);
            result.warnings.extend(runner.controller.with(|state, observed, now| {
                view::progress(state, observed, name, now)?.fence_warning.clone()
            })?);
            runner.done(result).await
        }
    }
}

async fn drain(
    runner: &Runner,
    request: SwitchMigration,
    stopped: UnixMs,
    consequences: &[String],
) -> Result<(), ApiError> {
    let deadline = stopped.plus_ms(request.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS));
    let (migration, progress) =
        until_reached(runner, runner.name(), Some(MigrationGoal::Drain), Some(deadline)).await?;
    let (gap, skipped) = (check_gap(&progress, request.force)?, view::skipped(&progress));
    let state = runner.controller.consensus.state();
    let (writes_to, keys) = match migration.is_cut_over {
        true => (migration.server.to_string(), progress.server_keys),
        false => (state.endpoints(runner.instance(&state)?).join(", "), progress.instance_keys),
    };
    let MigrationProgress { mut comparison, failed, warning, epochs, .. } = progress;
    comparison.failed = failed;
    let events = events_note(&migration).filter(|_| request.finish);
    // Copying in the other direction would replace the only good copy of the keys that were left behind.
    let pause = (gap.is_some() && !request.finish)
        .then(|| MigrationChange::Pause("a forced switch has left keys behind".to_owned()));
    let paused = pause.as_ref().map(|_| "the other side keeps its keys, and does not follow until `pollux migrate verify --repair`".to_owned());
    let warnings = [gap, paused, skipped, warning, events].into_iter().flatten();
    let warnings = warnings
        .chain(std::mem::take(&mut comparison.definitions))
        .chain(consequences.to_vec())
        .collect();
    let result = Box::new(MigrationSwitched { writes_to, comparison, unavailable_ms: 0, warnings });
    let switch =
        MigrationChange::Switch { order: migration.order, epochs, keys, ends: request.finish };
    runner
        .advance(
            Phase::Migrate(MigrationPhase::Open { result, stopped }),
            [switch].into_iter().chain(pause).map(|it| command(runner.name(), it)).collect(),
        )
        .await
}

pub(super) fn check_gap(
    progress: &MigrationProgress,
    force: bool,
) -> Result<Option<String>, ApiError> {
    match view::gap(progress) {
        Some(gap) if !force => Err(ApiError::new(ErrorCode::NotEligible, gap)),
        gap => Ok(gap),
    }
}

/// `goal`: fail if the migration has another goal, because a former leader gave the operation up.
pub(super) async fn until_reached(
    runner: &Runner,
    name: &str,
    goal: Option<MigrationGoal>,
    deadline: Option<UnixMs>,
) -> Result<(Migration, MigrationProgress), ApiError> {
    let reached = runner.until(|state, observed, now| {
        let migration =
            state.migrations.get(name).filter(|it| goal.is_none_or(|goal| goal == it.goal));
        let found = migration.zip(view::status(state, observed, name, now, false));
        let (migration, status) =
            found.ok_or_else(|| conflict("the work was given up meanwhile".to_owned()))?;
        if let Some(progress) =
            view::reached(state, observed, name, now).filter(|_| migration.complete_keys.is_some())
        {
            return Ok(Progress::Done((migration.clone(), progress.clone())));
        }
        let progress = status.progress.unwrap_or_default();
        // A first copy with so many failures need not be awaited.
        if goal.is_none() && progress.failed.count >= FAILED_COUNT_MAX {
            view::progress(state, observed, name, now)
                .map(|it| check_gap(it, false))
                .transpose()?;
        }
        // A repair is the remedy for a refusal that has lasted.
        let is_final = |it: &api::MigrationProblem| {
            it.refused_order
                .map_or(it.lasted_ms >= PROBLEM_MS_MAX, |order| order == migration.order)
        };
        if let Some(problem) = progress.problem.filter(is_final) {
            return Err(ApiError::new(ErrorCode::NotEligible, problem.text));
        }
        if deadline.is_some_and(|deadline| clock::unix_ms() > deadline) {
            let details = status.summary.split_once(": ").map_or("", |(_, details)| details);
            return Err(ApiError::new(
                ErrorCode::Timeout,
                format!("the sides did not become equal within --timeout: {details}"),
            ));
        }
        Ok(Progress::Waiting(progress.scan_percent.unwrap_or(0), status.summary))
    });
    reached.await
}

/// Ends the goal of an operation that has failed or was cancelled. Returns a text about the state that remains.
pub(super) async fn give_up(
    runner: &Runner,
    phase: &MigrationPhase,
) -> Result<&'static str, ApiError> {
    commit(&runner.controller, command(runner.name(), MigrationChange::Resume)).await?;
    let has_stopped = matches!(phase, MigrationPhase::Drain { .. });
    let doubt = if has_stopped { until_open(runner).await? } else { None };
    Ok(doubt.unwrap_or("the migration goes on, and the same side takes the writes"))
}

/// Waits until the side that should take the writes has confirmed that. Returns a warning otherwise.
pub(super) async fn until_open(runner: &Runner) -> Result<Option<&'static str>, ApiError> {
    let (revision, mut doubt) = (runner.controller.consensus.state().revision, None);
    let waited = runner.controller.wait(OPEN_MAX, |state, observed, now| {
        doubt = why_closed(state, observed, (runner.name(), revision), now);
        doubt.is_none()
    });
    waited.await?;
    Ok(doubt)
}

fn why_closed(
    state: &State,
    observed: &Observed,
    (name, revision): (&str, u64),
    now: Tick,
) -> Option<&'static str> {
    if state.migrations.get(name).is_some_and(|migration| !migration.is_cut_over) {
        return may_be_fenced(state, observed, name, now).then_some(UNCONFIRMED);
    }
    let mut masters =
        state.shards.values().filter(|shard| shard.instance == name).map(|shard| shard.master());
    let is_open = masters.all(|node| {
        node.and_then(|it| observed.nodes.get(&it)).is_some_and(|it| it.revision >= revision)
    });
    (!is_open).then_some("not every master of the instance takes writes yet: see `pollux status`")
}

/// Whether the source may still refuse writes: it was fenced, and the migration process has not confirmed the newest order.
fn may_be_fenced(state: &State, observed: &Observed, name: &str, now: Tick) -> bool {
    let confirmed =
        view::progress(state, observed, name, now).map(|progress| progress.fenced_order);
    state.migrations.get(name).is_some_and(|it| it.fence().is_some() && confirmed != Some(it.order))
}

fn events_note(migration: &Migration) -> Option<String> {
    let note = "the source still sends keyspace events. To end that: CONFIG SET notify-keyspace-events \"\"";
    migration.enables_events.then(|| note.to_owned())
}

/// Describes the state in which an end of the migration leaves both sides.
pub(crate) fn notes_at_end(
    state: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
) -> Vec<String> {
    let Some(migration) = state.migrations.get(name) else { return Vec::new() };
    let server = &migration.server;
    let instance = match (migration.is_cut_over, migration.complete_keys) {
        (true, _) => format!("{server} no longer follows instance {name}"),
        (false, Some(_)) => {
            format!(
                "instance {name} is now a separate, writable copy, and may lack the last writes of {server}"
            )
        }
        (false, None) => {
            format!("instance {name} takes writes, and has ONLY A PART of the keys of {server}")
        }
    };
    let fence = match migration.fence() {
        // A user may have admitted the writers by hand.
        Some(true) if migration.paused.is_some() => Some(
            "the migration was paused. If the source still refuses writes: CONFIG SET min-replicas-to-write 0",
        ),
        Some(true) => Some(FENCED),
        _ => may_be_fenced(state, observed, name, now).then_some(UNCONFIRMED),
    };
    let progress = view::status(state, observed, name, now, false).and_then(|it| it.progress);
    let lag = progress.as_ref().filter(|_| !migration.is_cut_over).map(|progress| {
        let problem = progress.problem.as_ref().map(|_| "the copying was interrupted");
        let cause = migration.paused.as_deref().or(problem).or(progress.warning.as_deref());
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("the copy was {} ms behind{cause}", view::lag_ms(progress))
    });
    [
        Some(instance),
        lag,
        progress.as_ref().and_then(view::gap),
        fence.map(str::to_owned),
        progress.and_then(|it| it.fence_warning),
        events_note(migration),
    ]
    .into_iter()
    .flatten()
    .collect()
}
