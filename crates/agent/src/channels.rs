//! The channels of global instances: one process beside each master, `pollux transfer --channels`.
//!
//! ```text
//!   orders --ChannelWork--> process --ChannelState--> report of the node
//! ```

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::{ChannelSource, ChannelWork, NodeAccess, NodeOrder, NodeReport, Role};
use base::NodeId;
use protocol::global::ChannelState;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::keeper::Host;
use crate::task::{OwnTask, tell};
use crate::transfers::{Process, TRANSFER, backups_dir};

/// Pause before a process that has ended is started again.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Channels(BTreeMap<NodeId, Kept>);

#[derive(Debug)]
struct Kept {
    work: watch::Sender<ChannelWork>,
    states: watch::Receiver<Vec<ChannelState>>,
    _task: OwnTask,
}

impl Channels {
    /// `wanted`: the results of [`work`].
    pub(crate) fn instruct(&mut self, host: &Arc<Host>, wanted: Vec<ChannelWork>) {
        self.0.retain(|node, _| wanted.iter().any(|work| work.source.node == *node));
        for work in wanted {
            if let Some(kept) = self.0.get(&work.source.node) {
                let stable = kept.work.borrow().stable;
                tell(&kept.work, ChannelWork { stable, ..work });
                continue;
            }
            let node = work.source.node;
            let ((work, ordered), (reports, states)) =
                (watch::channel(work), watch::channel(Vec::new()));
            let task = OwnTask::spawn(keep(Arc::clone(host), ordered, reports));
            self.0.insert(node, Kept { work, states, _task: task });
        }
    }

    pub(crate) fn states(&self, node: NodeId) -> Vec<ChannelState> {
        self.0.get(&node).map(|kept| kept.states.borrow().clone()).unwrap_or_default()
    }
}

/// `None`: the node is not the running master of a shard that has channels.
pub(crate) fn work(host: &Host, order: &NodeOrder, report: &NodeReport) -> Option<ChannelWork> {
    let channels = &order.global.as_ref()?.channels;
    let (Role::Master { process, .. } | Role::Fenced { process, .. }) = order.role else {
        return None;
    };
    let is_alone = channels.targets.is_empty() && channels.donor.is_none();
    if is_alone || report.process.running() != Some(process) {
        return None;
    }
    let source = ChannelSource {
        cluster: host.cluster,
        shard: order.shard,
        node: order.node,
        incarnation: order.incarnation,
        address: report.address.clone()?,
        access: NodeAccess {
            secret: host.secret.clone(),
            credentials: host.credentials("agent").map(PathBuf::from),
        },
        dir: host.nodes_dir.join(order.node.to_string()),
        archive: order.archive_place.clone(),
        own_store: backups_dir(&host.host_dir),
    };
    let progress = report.state.as_ref().and_then(|state| state.global.as_ref());
    Some(ChannelWork {
        source,
        order: channels.clone(),
        stable: progress.map_or(0, |it| it.stable),
    })
}

async fn keep(
    host: Arc<Host>,
    mut work: watch::Receiver<ChannelWork>,
    states: watch::Sender<Vec<ChannelState>>,
) {
    loop {
        let why = match Process::start(&host, &[OsStr::new(TRANSFER), OsStr::new("--channels")]) {
            Ok(mut process) => {
                converse(&mut process, &mut work, &states).await;
                process.why().await
            }
            Err(error) => format!("cannot start it: {error}"),
        };
        tracing::warn!(node = %work.borrow().source.node, "the process for channels: {why}");
        states.send_replace(Vec::new());
        sleep(PAUSE).await;
    }
}

/// Returns when the process has ended.
async fn converse(
    process: &mut Process,
    work: &mut watch::Receiver<ChannelWork>,
    states: &watch::Sender<Vec<ChannelState>>,
) {
    work.mark_changed();
    loop {
        tokio::select! {
            line = process.lines.next_line() => {
                let Ok(Some(line)) = line else { return };
                match serde_json::from_str(&line) {
                    Ok(reported) => _ = states.send_replace(reported),
                    Err(error) => tracing::error!(%error, "a report of channels is not readable"),
                }
            }
            Ok(()) = work.changed() => {
                let work = work.borrow_and_update().clone();
                if process.say(&work).await.is_err() {
                    return;
                }
            }
        }
    }
}
