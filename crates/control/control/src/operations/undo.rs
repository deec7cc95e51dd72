//! Undoes a restore in place: the former instance comes out of the recycle bin, and replaces the restored instance.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{ApiError, Origin, Restored, Target};
use base::ShardId;
use planner::backups::model::BackupChange;
use planner::operations::model::Phase;
use planner::restore::model::Undeletion;
use planner::restore::recovery::{Damage, stand_in};
use planner::restore::recycle_bin::{ended, is_stopped};
use planner::state::Command;

use super::restore::{Loaded, check_not_replaced, consequences, home, overfull, until_served};
use super::restore_plan::plan_up_to_writes;
use super::restore_room::{self, Stored};
use super::runner::{Runner, conflict};
use crate::changes::facts::taken_ports;
use crate::changes::free;
use crate::controller::Controller;

/// How long healthy nodes may take to stop. Short enough that a waiting request is answered before its client times out.
const STOP_MAX: Duration = Duration::from_secs(5);
/// An undo needs no store, so it waits only this long for the size of its data.
const STORE_MAX: Duration = Duration::from_secs(15);

/// Waits until a deleted instance has no processes, or until a timeout. Returns the shards whose masters have certainly ended.
pub(crate) async fn until_stopped(
    controller: &Controller,
    number: u64,
) -> Result<BTreeSet<ShardId>, ApiError> {
    let stopped = controller.wait(STOP_MAX, |state, observed, now| {
        state.recycle_bin.get(&number).is_none_or(|gone| is_stopped(observed, gone, now))
    });
    stopped.await?;
    controller.with(|state, observed, _| {
        state.recycle_bin.get(&number).map(|gone| ended(observed, gone)).unwrap_or_default()
    })
}

pub(super) async fn stop_former(
    runner: &Runner,
    number: u64,
    result: &Restored,
    force: bool,
) -> Result<(), ApiError> {
    let (controller, name) = (&runner.controller, runner.name());
    runner.check_recent("nothing was changed")?;
    runner.until_workers_report().await?;
    let ended = until_stopped(controller, number).await?;
    let (bind, from) = home(controller, name)?;
    let undeletion = |port| {
        runner.instance(&controller.consensus.state())?;
        check_not_replaced(controller, name)?;
        let undeletion = Undeletion {
            number,
            name: stand_in(name),
            endpoint: api::endpoint(&bind, port),
            taken: taken_ports(controller)?,
            ended: ended.clone(),
            replaces: Some(name.to_owned()),
        };
        Ok::<Command, ApiError>(BackupChange::Undelete(Box::new(undeletion)).into())
    };
    let mut result = result.clone();
    if !force {
        let trial = undeletion(free::next_port(controller, (&bind, from))?)?;
        result.warnings = check_room(runner, number, trial).await?;
    }
    let undelete = |port| {
        let (phase, command) = (Phase::StartFormer(result.clone()), undeletion(port));
        async move { runner.advance(phase, vec![command?]).await }
    };
    free::with_free_port(controller, (&bind, from), undelete).await
}

/// The former instance gets the present parameters. Its nodes do not run, so its size is taken from its archive.
async fn check_room(
    runner: &Runner,
    number: u64,
    undelete: Command,
) -> Result<Vec<String>, ApiError> {
    let (name, state) = (runner.name(), runner.controller.consensus.state());
    let Some(former) = state.recycle_bin.get(&number) else { return Ok(Vec::new()) };
    let (store, timeline) = (&former.backups.policy.store, former.timeline());
    let origin = Origin {
        cluster: Some(runner.controller.cluster),
        instance: name.to_owned(),
        timeline,
        shard_ops: BTreeMap::new(),
    };
    let planned = plan_up_to_writes(runner, store, (&origin, &Target::Newest), false);
    let mut joined = match tokio::time::timeout(STORE_MAX, planned).await {
        Ok(Ok((joined, _))) => joined,
        Ok(Err(error)) => return restore_room::unchecked(runner, &error.message),
        Err(_) => return restore_room::unchecked(runner, "the store does not answer"),
    };
    joined.plan.instance.params.clone_from(&former.instance.params);
    let commands = [undelete, BackupChange::Exchange { name: stand_in(name) }.into()];
    restore_room::check(runner, &Stored { store, joined, shift_ms: 0 }, (name, &commands), false)
        .await
}

pub(super) async fn start_former(runner: &Runner, result: &Restored) -> Result<(), ApiError> {
    let (name, new) = (runner.name(), stand_in(runner.name()));
    match until_served(runner, &new).await? {
        Loaded::Serves(endpoint) => {
            let mut warnings =
                [result.warnings.clone(), overfull(&runner.controller, name)?].concat();
            warnings.extend(consequences(runner));
            runner.done(Restored { endpoint: Some(endpoint), warnings, ..result.clone() }).await
        }
        // This is the only copy of the data, so the instance is kept, and continues to start when the problem is gone.
        Loaded::Troubled(why) | Loaded::Damaged(Damage { why, .. }) => {
            let text = format!("{new}, which has that data, does not serve it: {why}");
            Err(conflict(text).hint(format!(
                "it takes the place of {name} as soon as it does; see `pollux status`"
            )))
        }
    }
}
