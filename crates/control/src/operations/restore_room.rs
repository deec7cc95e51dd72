//! Checks that the data of a restore fits, before any node gets it: see [`cluster::instances::fit`].
//!
//! Measuring takes as long as loading the data. So a guess may let a restore pass, and only a measurement refuses it.

use std::collections::BTreeMap;

use api::{ApiError, Capability, TransferTask, Usage};
use base::ShardId;
use cluster::instances::fit::{self, Findings};
use cluster::operations::model::Restore;
use cluster::restore::recovery::Joined;
use cluster::state::Command;

use super::restore_plan::PLANNED;
use super::runner::{Runner, conflict};
use crate::changes::fit::judge;

/// Refuses a restore without room, unless it is forced. `create` makes the instance `name`. Returns warnings for the user.
pub(super) async fn check(
    runner: &Runner,
    restore: &Restore,
    (name, create): (&str, Command),
) -> Result<Vec<String>, ApiError> {
    let (controller, Restore { plan, request, .. }) = (&runner.controller, restore);
    if request.force && !request.dry_run {
        return Ok(Vec::new());
    }
    // The commit of the command reports why the state rejects it.
    let Ok(after) = fit::after(&controller.consensus.state(), &[create]) else {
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
    let findings = match measure(runner, restore).await {
        Ok(sizes) => findings(&sizes)?,
        // The load reports a damaged file, and tries other copies.
        Err(error) => {
            runner.check_cancelled()?;
            let text = format!("the data may not fit, and is not checked: {}", error.message);
            Findings { obstacles: Vec::new(), unchecked: vec![text] }
        }
    };
    judge(findings, request.force)
}

async fn measure(runner: &Runner, restore: &Restore) -> Result<BTreeMap<ShardId, Usage>, ApiError> {
    let joined = Joined { plan: restore.plan.clone(), hosts: restore.hosts.clone() };
    let mut sizes = BTreeMap::new();
    for (host, plan) in joined.by_host() {
        let reported = runner.controller.with(|_, seen, _| seen.agent_capabilities(&host))?;
        if !reported.is_some_and(|reported| reported.has(Capability::StoreChecks)) {
            return Err(conflict(format!("host {host} runs an older version")));
        }
        let (store, shift_ms) = (restore.store.clone(), restore.shift_ms);
        let task = TransferTask::Measure { store, plan: Box::new(plan), shift_ms };
        let measured: BTreeMap<ShardId, Usage> =
            runner.ask(&host, task, (PLANNED, PLANNED)).await?;
        sizes.extend(measured);
    }
    Ok(sizes)
}
