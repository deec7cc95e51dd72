//! Undoes a restore in place: the former instance comes out of the recycle bin, and replaces the restored instance.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{ApiError, Restored};
use base::ShardId;
use cluster::backups::model::BackupChange;
use cluster::operations::model::Phase;
use cluster::restore::model::Undeletion;
use cluster::restore::recovery::{Damage, stand_in};
use cluster::restore::recycle_bin::{ended, is_stopped};

use super::restore::{Loaded, check_not_replaced, home, overfull, until_served};
use super::runner::{Runner, conflict};
use crate::changes::facts::taken_ports;
use crate::changes::free;
use crate::controller::Controller;

/// How long healthy nodes may take to stop. Short enough that a waiting request is answered before its client times out.
const STOP_MAX: Duration = Duration::from_secs(5);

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
) -> Result<(), ApiError> {
    let (controller, name) = (&runner.controller, runner.name());
    runner.check_recent("nothing was changed")?;
    runner.until_workers_report().await?;
    let ended = until_stopped(controller, number).await?;
    let (bind, from) = home(controller, name)?;
    let undelete = |port| {
        let (endpoint, ended) = (api::endpoint(&bind, port), ended.clone());
        async move {
            runner.instance(&controller.consensus.state())?;
            check_not_replaced(controller, name)?;
            let undeletion = Undeletion {
                number,
                name: stand_in(name),
                endpoint,
                taken: taken_ports(controller)?,
                ended,
                replaces: Some(name.to_owned()),
            };
            let undelete = BackupChange::Undelete(Box::new(undeletion));
            runner.advance(Phase::StartFormer(result.clone()), vec![undelete.into()]).await
        }
    };
    free::with_free_port(controller, (&bind, from), undelete).await
}

pub(super) async fn start_former(runner: &Runner, result: &Restored) -> Result<(), ApiError> {
    let (name, new) = (runner.name(), stand_in(runner.name()));
    match until_served(runner, &new).await? {
        Loaded::Serves(endpoint) => {
            let (endpoint, warnings) = (Some(endpoint), overfull(&runner.controller, name)?);
            runner.done(Restored { endpoint, warnings, ..result.clone() }).await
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
