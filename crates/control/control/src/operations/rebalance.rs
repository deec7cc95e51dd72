//! Begins a rebalance, and waits for its end. `reconcile` moves the nodes: see [`planner::placement::rebalance`].

use std::sync::Arc;

use api::progress::Progress;
use api::{ApiError, OperationKind, RebalancePlan, RebalanceRequest, UpgradeStage};
use planner::operations::model::{Operation, OperationCommand, Phase};
use planner::placement::rebalance;
use planner::state::{Command, State};

use super::runner::{Runner, conflict};
use crate::changes::commit::{UPGRADE_HINT, check_understood, commit};
use crate::changes::fit::until_hosts_measured;
use crate::controller::Controller;

/// Held from the look for a running rebalance until the new rebalance is committed.
static BEGINNING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Makes a plan, and begins it unless the request is a dry run. A repeated request gets the rebalance that is running.
pub(crate) async fn order(
    controller: &Arc<Controller>,
    request: RebalanceRequest,
    by: &str,
) -> Result<RebalancePlan, ApiError> {
    let _beginning = BEGINNING.lock().await;
    if let Some(plan) = controller.with(|state, _, _| running(state, request))?? {
        return Ok(plan);
    }
    until_hosts_measured(controller).await?;
    let plan = controller
        .survey(move |state, seen, now| rebalance::plan(state, seen, request.keep_masters, now));
    let plan = plan.await?;
    let (moves, handovers) = (plan.moves.len(), plan.handovers.len());
    if request.dry_run || moves + handovers == 0 {
        return Ok(plan);
    }
    let text = format!("rebalance the hosts: {moves} moves, {handovers} handovers");
    let phase = Phase::Rebalance(Box::new(plan.clone()));
    let operation = Operation::new(OperationKind::Rebalance, None, text, by, phase);
    let command =
        Command::Operate { change: OperationCommand::Begin(Box::new(operation)), with: Vec::new() };
    check_understood(controller, &command, UPGRADE_HINT).await?;
    let operation = Some(commit(controller, command).await?.revision);
    Ok(RebalancePlan { operation, ..plan })
}

/// The plan of the running rebalance. Fails if this request cannot be served at present.
fn running(state: &State, request: RebalanceRequest) -> Result<Option<RebalancePlan>, ApiError> {
    if state.upgrades.open.as_ref().is_some_and(|open| open.stage != UpgradeStage::Trial) {
        return Err(conflict("an upgrade is restarting processes".to_owned())
            .hint("ask again when it has ended"));
    }
    let mut running = state.operations.running();
    let Some((id, plan)) = running.find_map(|operation| match &operation.phase {
        Phase::Rebalance(plan) => Some((operation.id, plan)),
        _ => None,
    }) else {
        return Ok(None);
    };
    let moves_masters = !plan.handovers.is_empty() || plan.moves.iter().any(|it| it.is_master);
    if request.dry_run || (request.keep_masters && moves_masters) {
        let text = format!("operation {id} is rebalancing the hosts already");
        return Err(conflict(text).hint(format!("see `pollux operation wait {id}`")));
    }
    Ok(Some(RebalancePlan { operation: Some(id), ..(**plan).clone() }))
}

pub(super) async fn watch(runner: &Runner, plan: &RebalancePlan) -> Result<(), ApiError> {
    let (controller, plan) = (&runner.controller, Arc::new(plan.clone()));
    loop {
        let plan = Arc::clone(&plan);
        let progress =
            controller.survey(move |state, seen, now| rebalance::progress(state, seen, &plan, now));
        match progress.await? {
            Progress::Done(text) => return runner.done(text).await,
            Progress::Waiting(percent, doing) => runner.report(percent, &doing)?,
        }
        tokio::time::sleep(super::watch::pause(controller.pace())).await;
    }
}
