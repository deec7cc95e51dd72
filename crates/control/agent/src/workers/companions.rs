//! Processes that run beside a master: the channels of a global instance, and the copying of a migration or an import.
//!
//! ```text
//!   orders --a line of work--> pollux transfer --FLAG --a line of state--> report of the node
//! ```

mod channels;
mod import;
mod migration;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{ChannelWork, MigrationWork, NodeAccess, NodeOrder, NodeReport, Role};
use base::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

use self::import::ImportWork;
use crate::basics::task::{OwnTask, tell};
use crate::nodes::supervisor::Host;
use crate::workers::transfers::{Process, TRANSFER};

/// Pause before a process that has ended is started again.
const PAUSE: Duration = Duration::from_secs(1);

/// The input of one kind of process.
trait Work: Clone + PartialEq + Serialize + Send + Sync + 'static {
    /// The option of `pollux transfer`.
    const FLAG: &str;
    type State: Clone + Debug + Default + DeserializeOwned + Send + Sync;

    /// `None`: the master needs no such process. `former`: the work of the running process.
    fn of(
        host: &Host,
        order: &NodeOrder,
        report: &NodeReport,
        former: Option<&Self>,
    ) -> Option<Self>;

    /// Whether the config servers must receive the new state at once.
    fn is_urgent(_former: &Self::State, _new: &Self::State) -> bool {
        false
    }

    /// Called when the process is no longer ordered.
    fn clean_up(&self) {}
}

/// A report with its age. A process reports nothing while it waits for a reply.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "T")]
struct Received<T> {
    state: T,
    at: Instant,
}

impl<T> From<T> for Received<T> {
    fn from(state: T) -> Received<T> {
        Received { state, at: Instant::now() }
    }
}

impl<T> Received<T> {
    fn age_ms(&self) -> u64 {
        u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Companions {
    channels: BTreeMap<NodeId, Kept<ChannelWork>>,
    migrations: BTreeMap<NodeId, Kept<MigrationWork>>,
    imports: BTreeMap<NodeId, Kept<ImportWork>>,
}

#[derive(Debug)]
struct Kept<W: Work> {
    work: watch::Sender<W>,
    state: watch::Receiver<W::State>,
    _task: OwnTask,
}

impl Companions {
    /// Whether the node is a running master that may need a process.
    pub(crate) fn concern(order: &NodeOrder, report: &NodeReport) -> bool {
        let (Role::Master { process, .. } | Role::Fenced { process, .. }) = order.role else {
            return false;
        };
        report.process.running() == Some(process)
            && (order.global.is_some() || order.migration.is_some() || order.source.is_some())
    }

    /// `masters`: the nodes for which [`Companions::concern`] holds.
    pub(crate) fn instruct(&mut self, host: &Arc<Host>, masters: &[(NodeOrder, NodeReport)]) {
        instruct(&mut self.channels, host, masters);
        instruct(&mut self.migrations, host, masters);
        instruct(&mut self.imports, host, masters);
    }

    /// Adds the states of the processes to the report of their node.
    pub(crate) fn add_to(&self, mut report: NodeReport) -> NodeReport {
        if let Some(source) = report.state.as_mut().and_then(|it| it.source.as_mut()) {
            import::complete(source, state(&self.imports, report.node));
        }
        let (channels, migration) =
            (state(&self.channels, report.node), state(&self.migrations, report.node));
        NodeReport { channels, migration: migration.map(migration::present), ..report }
    }
}

fn state<W: Work>(all: &BTreeMap<NodeId, Kept<W>>, node: NodeId) -> W::State {
    all.get(&node).map(|kept| kept.state.borrow().clone()).unwrap_or_default()
}

fn instruct<W: Work>(
    all: &mut BTreeMap<NodeId, Kept<W>>,
    host: &Arc<Host>,
    masters: &[(NodeOrder, NodeReport)],
) {
    let mut former = std::mem::take(all);
    for (order, report) in masters {
        let running = former.get(&order.node).map(|kept| kept.work.borrow().clone());
        let Some(work) = W::of(host, order, report, running.as_ref()) else { continue };
        let kept = former.remove(&order.node).unwrap_or_else(|| {
            let ((work, ordered), (reports, state)) =
                (watch::channel(work.clone()), watch::channel(W::State::default()));
            Kept {
                work,
                state,
                _task: OwnTask::spawn(keep(
                    Arc::clone(host),
                    order.node,
                    order.instance.clone(),
                    ordered,
                    reports,
                )),
            }
        });
        tell(&kept.work, work);
        all.insert(order.node, kept);
    }
    former.values().for_each(|kept| kept.work.borrow().clean_up());
}

fn access(host: &Host) -> NodeAccess {
    NodeAccess {
        secret: host.secret.clone(),
        credentials: host.credentials("agent").map(PathBuf::from),
    }
}

async fn keep<W: Work>(
    host: Arc<Host>,
    node: NodeId,
    instance: String,
    mut work: watch::Receiver<W>,
    state: watch::Sender<W::State>,
) {
    loop {
        let why = match Process::start(
            &host,
            &[OsStr::new(TRANSFER), OsStr::new(W::FLAG)],
            Some(&instance),
        ) {
            Ok(mut process) => {
                converse(&host, &mut process, &mut work, &state).await;
                state.send_replace(W::State::default());
                process.why().await
            }
            Err(error) => format!("cannot start it: {error}"),
        };
        tracing::warn!(%node, "the process `{TRANSFER} {}`: {why}", W::FLAG);
        sleep(PAUSE).await;
    }
}

/// Returns when the process has ended.
async fn converse<W: Work>(
    host: &Host,
    process: &mut Process,
    work: &mut watch::Receiver<W>,
    state: &watch::Sender<W::State>,
) {
    work.mark_changed();
    loop {
        tokio::select! {
            line = process.lines.next_line() => {
                let Ok(Some(line)) = line else { return };
                match serde_json::from_str(&line).map(|new| state.send_replace(new)) {
                    Ok(former) if W::is_urgent(&former, &state.borrow()) => host.urgent.notify_one(),
                    Ok(_) => {}
                    Err(error) => tracing::error!(%error, flag = W::FLAG, "a report is not readable"),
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
