//! Keeps a task running for each operation while this server leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{ApiError, OperationKind};
use base::Tick;
use planner::global::phase::GlobalPhase;
use planner::migration::model::{MigrationChange, MigrationPhase};
use planner::operations::model::{Operation, Outcome, Phase};
use planner::placement::model::PlacementChange;
use planner::state::{Command, State};
use planner::zones::model::ZoneChange;
use tokio::task::{AbortHandle, JoinSet};

use super::runner::{Runner, conflict, is_interruption};
use super::{
    backup, cutover, global, lost_shard, migration, rebalance, restore, restore_file, restore_keys,
    scale, undo, upgrade, watch,
};
use crate::controller::Controller;

/// Runs until the future is dropped. Dropping the future also aborts the tasks.
pub(crate) async fn run(controller: Arc<Controller>) {
    let mut tasks = JoinSet::new();
    let mut by_id: BTreeMap<u64, AbortHandle> = BTreeMap::new();
    let mut leadership: Option<Tick> = None;
    loop {
        let changed = controller.changed_in_background();
        while tasks.try_join_next().is_some() {}
        by_id.retain(|_, task| !task.is_finished());
        let found = controller.with(|state, observed, _| {
            let is_new_leader = leadership != Some(observed.leading_since);
            let running = state.operations.running().chain(observed.work.operations.running());
            let idle = running.filter(|operation| {
                operation.phase != Phase::Work
                    && (is_new_leader || !by_id.contains_key(&operation.id))
            });
            (observed.leading_since, idle.cloned().collect::<Vec<Operation>>())
        });
        let (since, idle) = found.map_or((None, Vec::new()), |(since, idle)| (Some(since), idle));
        let is_resumed = std::mem::replace(&mut leadership, since) != since;
        if is_resumed {
            tasks.abort_all();
            by_id.clear();
        }
        for operation in idle {
            let id = operation.id;
            let runner = Runner { is_resumed, ..Runner::new(&controller, operation) };
            let task = tasks.spawn(async move {
                if let Err(error) = carry_out(runner).await {
                    tracing::debug!(operation = id, %error, "the operation is interrupted");
                }
            });
            by_id.insert(id, task);
        }
        changed.await;
    }
}

/// Runs the phases of an operation to its end. After an error the supervisor starts it again, here or on the next leader.
async fn carry_out(mut runner: Runner) -> Result<(), ApiError> {
    while runner.operation.is_running() {
        let result = run_phase(&runner).await;
        let current = runner.current()?;
        let has_advanced = current.version != runner.operation.version;
        runner.operation = current;
        runner.is_resumed &= !has_advanced;
        match result {
            Err(error) if is_interruption(&error) => return Err(error),
            Err(error) if !has_advanced => stop(&mut runner, error).await?,
            Ok(()) | Err(_) => continue,
        }
        runner.operation = runner.current()?;
    }
    Ok(())
}

/// Ends an operation whose phase has failed or was cancelled.
async fn stop(runner: &mut Runner, error: ApiError) -> Result<(), ApiError> {
    let by = runner.operation.stopped_by().filter(|_| !runner.ignores_cancel);
    let cancelled = |by: &str, left: &str| {
        Outcome::Cancelled(conflict(format!("{by} has cancelled the operation: {left}")))
    };
    let left = match &runner.operation.phase {
        Phase::FenceSource(request) if runner.operation.kind == OperationKind::Cutover => {
            Some(cutover::give_up(runner, request).await?)
        }
        Phase::Migrate(MigrationPhase::FirstCopy | MigrationPhase::Open { .. }) => None,
        Phase::Migrate(phase) => Some(migration::give_up(runner, phase).await?),
        _ => None,
    };
    if let Some(left) = left {
        let outcome = by.map_or(Outcome::Failed(error.hint(left)), |by| cancelled(by, left));
        return runner.end(outcome, Vec::new()).await;
    }
    let Some(by) = by else { return runner.end(Outcome::Failed(error), Vec::new()).await };
    if let Some((commands, left)) = take_back(runner, &runner.controller.consensus.state(), by) {
        match runner.end(cancelled(by, &left), commands).await {
            Err(error) if !is_interruption(&error) => {
                tracing::info!(operation = runner.operation.id, %error, "cancelled too late");
            }
            ended => return ended,
        }
    }
    runner.ignores_cancel = true;
    runner.controller.with(|_, observed, _| _ = observed.work.too_late.insert(runner.operation.id))
}

/// Each function commits the next phase or the end, or returns an error.
async fn run_phase(runner: &Runner) -> Result<(), ApiError> {
    match &runner.operation.phase {
        Phase::PlanRestore { store, request } => restore::plan(runner, store, request).await,
        Phase::CheckFile(request) => restore_file::check(runner, request).await,
        Phase::LoadFile { result, .. } => restore_file::load(runner, result).await,
        Phase::WriteKeys(restore) => restore_keys::write(runner, restore).await,
        Phase::LoadInstance(restore) => restore::load(runner, restore).await,
        Phase::RemoveInstance { restore, error } => {
            restore::remove(runner, restore, error.as_ref()).await
        }
        Phase::StopFormer { number, result, force } => {
            undo::stop_former(runner, *number, result, *force).await
        }
        Phase::StartFormer(result) => undo::start_former(runner, result).await,
        Phase::PlanShard { store, archived, request, force } => {
            lost_shard::plan(runner, (store, *archived), *request, *force).await
        }
        Phase::LoadShard(result) => lost_shard::load(runner, result).await,
        Phase::QueueBackup => backup::order(runner).await,
        Phase::MakeBackup { id } => backup::make(runner, id).await,
        Phase::CopySource => watch::import(runner).await,
        Phase::CopyFile { force } => watch::import_file(runner, *force).await,
        Phase::CheckCutover(request) => cutover::check(runner, request).await,
        Phase::FenceSource(request) => cutover::fence(runner, request).await,
        Phase::OpenInstance { source, fenced } => cutover::open(runner, source, *fenced).await,
        Phase::Scale { wanted, .. } => watch::scaling(runner, wanted).await,
        Phase::ChangeEdition { wanted, before, .. } => {
            watch::edition(runner, *wanted, *before).await
        }
        Phase::Drain { host } => watch::drain(runner, host).await,
        Phase::Rebalance(plan) => rebalance::watch(runner, plan).await,
        Phase::SwitchZones(switch) => watch::zones(runner, switch).await,
        Phase::Global { site, phase } => global::run(runner, site, phase).await,
        Phase::Upgrade | Phase::UpgradeBack { .. } => upgrade::step(runner).await,
        Phase::Migrate(phase) => migration::run(runner, phase).await,
        Phase::Work | Phase::Ended { .. } => unreachable!("the supervisor runs no such phase"),
    }
}

/// The commands that roll back a cancelled phase, and a text that says what remains. `None`: it is too late to cancel.
fn take_back(runner: &Runner, state: &State, by: &str) -> Option<(Vec<Command>, String)> {
    let name = runner.name().to_owned();
    let unchanged = || Some((Vec::new(), "nothing was changed".to_owned()));
    match &runner.operation.phase {
        Phase::WriteKeys(_) => Some((Vec::new(), restore_keys::left(runner))),
        Phase::LoadInstance(restore) => restore::take_back(runner, state, restore),
        Phase::LoadFile { .. } => restore_file::take_back(runner, state),
        Phase::Drain { host } => {
            let undrain = Command::DrainHost { host: host.clone(), draining: false };
            let commands = Vec::from_iter(state.is_draining(host).then_some(undrain));
            Some((commands, format!("host {host} takes nodes again")))
        }
        Phase::Rebalance(_) => {
            let left = "the nodes that have moved stay where they are".to_owned();
            Some((vec![PlacementChange::CancelMoves.into()], left))
        }
        Phase::SwitchZones(switch) => {
            let undo = ZoneChange::Fail { zones: switch.before.clone() }.into();
            let commands = Vec::from_iter((state.failed_zones == switch.after).then_some(undo));
            Some((commands, "masters that have moved return within minutes".to_owned()))
        }
        Phase::Global { site, phase: GlobalPhase::Join } => global::take_back_join(state, site),
        _ if runner.instance(state).is_err() => unchanged(),
        Phase::Migrate(_) => {
            let end = migration::command(&name, MigrationChange::End { without_cutover: true });
            Some((
                vec![end],
                format!("the migration has ended, and {name} keeps the keys that were copied"),
            ))
        }
        Phase::MakeBackup { id } => Some(backup::take_back(&name, id, by)),
        _ if runner.operation.kind == OperationKind::Import => {
            let left = format!("instance {name} is deleted, and its source is as it was");
            state
                .sources
                .contains_key(&name)
                .then(|| (vec![Command::DeleteInstance { name }], left))
        }
        Phase::Scale { wanted, before } => scale::take_back(state, &name, (wanted, before), by),
        Phase::ChangeEdition { before, proxies, .. } => {
            let left = format!("{name} stays of the {before} edition");
            let (edition, proxies, silent) = (*before, *proxies, Default::default());
            let is_open = state.becomes(runner.instance(state).ok()?).is_some();
            is_open
                .then(|| (vec![Command::StartConversion { name, edition, proxies, silent }], left))
        }
        _ => unchanged(),
    }
}
