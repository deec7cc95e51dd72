//! Checks that the data of a restore fits, before any node gets it: see [`planner::instances::fit`].
//!
//! Measuring takes as long as loading the data. So a guess may let a restore pass, and only a measurement refuses it.

use std::collections::BTreeMap;

use api::{ApiError, Capability, OperationKind, TransferTask, Usage};
use base::ShardId;
use planner::instances::fit;
use planner::restore::recovery::Joined;
use planner::state::Command;

use super::restore_plan::PLANNED;
use super::runner::{Runner, conflict};
use crate::changes::fit::judge;

/// Data in a store that an instance is about to get.
pub(super) struct Stored<'a> {
    pub(super) store: &'a str,
    pub(super) joined: Joined,
    /// Added to the expiry time of each key.
    pub(super) shift_ms: u64,
}

/// Refuses a restore without room, unless it is forced. `commands` give the instance `name` the data. Returns warnings for the user.
pub(super) async fn check(
    runner: &Runner,
    stored: &Stored<'_>,
    (name, commands): (&str, &[Command]),
    force: bool,
) -> Result<Vec<String>, ApiError> {
    let (controller, plan) = (&runner.controller, &stored.joined.plan);
    // A forced dry run still says what would happen.
    if force && runner.operation.kind != OperationKind::Query {
        return Ok(Vec::new());
    }
    // The commit of the commands reports why the state rejects them.
    let Ok(after) = fit::after(&controller.consensus.state(), commands) else {
        return Ok(Vec::new());
    };
    let findings = |sizes: &BTreeMap<ShardId, Usage>| {
        controller.with(|_, observed, _| {
            fit::check_restore(&after, observed, (name, &plan.instance), sizes)
        })
    };
    let guessed = controller.with(|state, observed, _| fit::guess_sizes(state, observed, plan))?;
    // Files say too little about compressible data to compare them with `maxmemory`.
    if !fit::has_less_memory(&after, name, &plan.instance)
        && findings(&guessed)?.obstacles.is_empty()
    {
        return Ok(Vec::new());
    }
    match measure(runner, stored).await {
        Ok(sizes) => judge(findings(&sizes)?, force),
        // The load reports a damaged file, and tries other copies.
        Err(error) => unchecked(runner, &error.message),
    }
}

/// The warning for a restore whose size is not known.
pub(super) fn unchecked(runner: &Runner, why: &str) -> Result<Vec<String>, ApiError> {
    runner.check_cancelled()?;
    Ok(vec![format!("the data may not fit, and is not checked: {why}")])
}

async fn measure(
    runner: &Runner,
    stored: &Stored<'_>,
) -> Result<BTreeMap<ShardId, Usage>, ApiError> {
    let mut sizes = BTreeMap::new();
    for (host, plan) in stored.joined.by_host() {
        let reported = runner.controller.with(|_, seen, _| seen.agent_capabilities(&host))?;
        if !reported.is_some_and(|reported| reported.has(Capability::StoreChecks)) {
            return Err(conflict(format!("host {host} runs an older version")));
        }
        let (store, shift_ms) = (stored.store.to_owned(), stored.shift_ms);
        let task = TransferTask::Measure { store, plan: Box::new(plan), shift_ms };
        let measured: BTreeMap<ShardId, Usage> =
            runner.ask(&host, task, (PLANNED, PLANNED)).await?;
        sizes.extend(measured);
    }
    Ok(sizes)
}
