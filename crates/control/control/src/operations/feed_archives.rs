//! Finds a worker with the archive that the reader of a change feed needs, while this config server leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{SendLog, TransferTask};
use base::NodeId;
use planner::instances::feeds::log_tasks;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tracing::{info, warn};

use super::workers::{REPORTED_MAX, ask, until_reported};
use crate::controller::Controller;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Before a host that has failed is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The reader waits this long for a host that may have the archive. Then the reader gets a gap.
const PATIENCE: Duration = Duration::from_secs(600);

/// Runs until the future is dropped.
pub(crate) async fn run(controller: Arc<Controller>) {
    let (mut looks, mut tasks) = (interval(LOOK_EVERY), JoinSet::new());
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut by_want: BTreeMap<(NodeId, u64), AbortHandle> = BTreeMap::new();
    loop {
        controller.changed_in_background().await;
        looks.tick().await;
        while tasks.try_join_next().is_some() {}
        by_want.retain(|_, task| !task.is_finished());
        for (task, _) in wanted(&controller) {
            let want = (task.node.node, task.want.id);
            by_want
                .entry(want)
                .or_insert_with(|| tasks.spawn(serve(Arc::clone(&controller), want)));
        }
    }
}

/// Empty if this server does not lead.
fn wanted(controller: &Controller) -> Vec<(SendLog, Vec<String>)> {
    controller.with(|state, observed, now| log_tasks(state, observed, now)).unwrap_or_default()
}

/// Asks one host after the other, until one has sent the records, or all have said that they lack the records.
async fn serve(controller: Arc<Controller>, want: (NodeId, u64)) {
    let begun = Instant::now();
    let send = async |host: &str, task: &SendLog| {
        let task = TransferTask::SendLog(Box::new(task.clone()));
        ask::<bool>(&controller, host, task, |_, _| Ok(())).await
    };
    // A new leader does not know yet which hosts have archives.
    while until_reported(&controller, REPORTED_MAX).await.is_ok() {
        let mut tasks = wanted(&controller).into_iter();
        let Some((task, hosts)) = tasks.find(|(it, _)| (it.node.node, it.want.id) == want) else {
            return;
        };
        let (shard, mut is_sure, mut answered) = (task.want.shard, true, None);
        for host in &hosts {
            match send(host, &task).await {
                Ok(true) => return info!(%shard, host, "a feed has read from the archive"),
                Ok(false) => answered = answered.or(Some(host)),
                Err(error) => {
                    warn!(%shard, host, %error, "a feed cannot read the archive");
                    is_sure = false;
                }
            }
        }
        if let Some(host) =
            answered.or(hosts.first()).filter(|_| is_sure || begun.elapsed() >= PATIENCE)
            && send(host, &SendLog { is_missing: true, ..task }).await.is_ok()
        {
            return info!(%shard, "no archive has the changes that a feed needs");
        }
        sleep(RETRY_PAUSE).await;
    }
}
