//! The worker of this host, which archives logs, makes backups and restores them, and the processes that lay out first data.
//!
//! ```text
//!   orders --WorkerOrders--> pollux transfer --TransferReport--> config servers
//!                                                           '--> couriers: POLLUX KEEP
//!   keeper --JobOrder (seed)--> pollux transfer --job --JobState--> report of the node
//! ```
//!
//! A worker runs only while there is something to do. It ends with its agent, and the next one goes on by what is in the stores.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use api::{
    AccessRules, HostOrders, JobOrder, JobResult, JobState, JobWork, LogNeed, NodeAccess,
    NodeArchive, NodeOrder, Seed, SeedProgress, TransferReport, WorkerOrders,
};
use base::ShardId;
use serde::Serialize;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::basics::task::{OwnTask, tell};
use crate::links::access::Rules;
use crate::nodes::supervisor::Host;
use crate::processes::process::last_words;

/// The command of the program that is a worker.
pub(crate) const TRANSFER: &str = "transfer";
/// How often an agent without a worker says that it could have one.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// How long the config servers may take to hear a report. The next one says the same.
const REPORT_MAX: Duration = Duration::from_secs(5);
/// Archives begin this much later than the agent: those who start a cluster want it to serve first.
const CALM: Duration = Duration::from_secs(5);
/// Pause before a worker that has ended is started again.
const PAUSE: Duration = Duration::from_secs(5);
/// A process that has closed its output ends within this, as a rule.
const ENDS_WITHIN: Duration = Duration::from_secs(1);
/// A worker that has nothing more to do may take this long to end.
const FAREWELL: Duration = Duration::from_secs(10);

/// Where backups and archives lie that go to no other place.
pub fn backups_dir(host_dir: &Path) -> PathBuf {
    host_dir.join("backups")
}

/// The owner's end.
#[derive(Debug)]
pub(crate) struct Transfers {
    orders: watch::Sender<WorkerOrders>,
    /// What the archives that this host writes still need of the logs of their shards,
    needs: watch::Receiver<Needs>,
    /// and those that other hosts write.
    elsewhere: Needs,
    /// The last orders without long allow-lists, and the versions of those lists. The lists are copied only after a change.
    given: Option<(WorkerOrders, BTreeMap<String, u64>)>,
    _task: OwnTask,
}

type Needs = BTreeMap<ShardId, LogNeed>;

impl Transfers {
    /// Keeps a worker, as long as there is something to do.
    pub(crate) fn begin(host: Arc<Host>) -> Transfers {
        let nothing = WorkerOrders {
            cluster: host.cluster,
            archives: Vec::new(),
            jobs: Vec::new(),
            access: NodeAccess::default(),
        };
        let (orders, wanted) = watch::channel(nothing);
        let (needing, needs) = watch::channel(Needs::new());
        let owner = Owner { host, wanted, needing, is_new: true };
        let task = OwnTask::spawn(owner.run());
        Transfers { orders, needs, elsewhere: Needs::new(), given: None, _task: task }
    }

    /// Passes on what is ordered. A description in the orders lacks a long allow-list, which `rules` has.
    pub(crate) fn instruct(&mut self, host: &Host, orders: &HostOrders, rules: &Rules) {
        self.elsewhere.clone_from(&orders.archived);
        let archive = |order: &NodeOrder| {
            let NodeOrder { node, shard, .. } = *order;
            let dir = host.nodes_dir.join(node.to_string());
            Some(NodeArchive { node, shard, dir, order: order.archive.clone()? })
        };
        let access = NodeAccess {
            secret: host.secret.clone(),
            credentials: host.credentials("agent").map(PathBuf::from),
        };
        let mut work = WorkerOrders {
            cluster: host.cluster,
            archives: orders.nodes.iter().filter_map(archive).collect(),
            jobs: orders.jobs.clone(),
            access,
        };
        let given = Some((work.clone(), rules.versions()));
        if self.given == given {
            return;
        }
        self.given = given;
        for NodeArchive { order, .. } in
            work.archives.iter_mut().filter(|it| it.order.instance.access.is_none())
        {
            let rules = rules.of(Some(orders), &order.instance.name);
            order.instance.access =
                rules.map(|rules| AccessRules { version: 0, ..AccessRules::clone(&rules) });
        }
        tell(&self.orders, work);
    }

    /// What a node is to keep of its log. Of the nodes of a shard one is archived, and any other may be next.
    pub(crate) fn need(&self, order: &NodeOrder) -> LogNeed {
        let orders = self.orders.borrow();
        let is_own = orders.archives.iter().any(|archive| archive.shard == order.shard);
        match is_own {
            true => self.needs.borrow().get(&order.shard).copied().unwrap_or_default(),
            false => self.elsewhere.get(&order.shard).copied().unwrap_or(LogNeed::Nothing),
        }
    }
}

fn is_idle(orders: &WorkerOrders) -> bool {
    orders.archives.is_empty() && orders.jobs.is_empty()
}

/// Starts the worker, and speaks for it.
struct Owner {
    host: Arc<Host>,
    wanted: watch::Receiver<WorkerOrders>,
    needing: watch::Sender<Needs>,
    /// Nobody has heard of it yet. Orders may be on their way.
    is_new: bool,
}

impl Owner {
    /// Until the orders end.
    async fn run(mut self) {
        let calm_at = Instant::now() + CALM;
        while self.rest(calm_at).await {
            if let Err(why) = self.work().await {
                tracing::warn!("the worker for backups: {why}");
                let error = Some(format!("the worker for backups: {why}"));
                self.report(&TransferReport { error, ..TransferReport::default() }).await;
                sleep(PAUSE).await;
            }
        }
    }

    /// Returns when there is something to do for a worker. Archives that no command awaits can wait until `calm_at`.
    /// `false`: the orders have ended.
    async fn rest(&mut self, calm_at: Instant) -> bool {
        loop {
            let (is_idle, is_urgent) = {
                let orders = self.wanted.borrow_and_update();
                let is_awaited = orders.archives.iter().any(|archive| archive.order.is_awaited);
                (is_idle(&orders), is_awaited || !orders.jobs.is_empty())
            };
            // Also before a start: a worker's first report can take seconds on a busy host.
            let is_starting = std::mem::take(&mut self.is_new) || !is_idle;
            self.report(&TransferReport { is_starting, ..TransferReport::default() }).await;
            let now = Instant::now();
            if is_urgent || !is_idle && now >= calm_at {
                return true;
            }
            let next = now + REPORT_EVERY;
            tokio::select! {
                () = sleep_until(if is_idle { next } else { next.min(calm_at) }) => {}
                changed = self.wanted.changed() => {
                    if changed.is_err() {
                        return false;
                    }
                }
            }
        }
    }

    /// Runs a worker until there is nothing more to do. An error says why it has ended before.
    async fn work(&mut self) -> Result<(), String> {
        let dir = self.host.host_dir.as_os_str();
        let args = [OsStr::new(TRANSFER), OsStr::new("--dir"), dir];
        let started = Process::start(&self.host, &args, None);
        let mut worker = started.map_err(|error| format!("cannot start it: {error}"))?;
        let mut told = None;
        loop {
            let orders = self.wanted.borrow_and_update().clone();
            if is_idle(&orders) {
                return worker.end().await;
            }
            if told.as_ref() != Some(&orders) {
                if worker.say(&orders).await.is_err() {
                    return Err(worker.why().await);
                }
                told = Some(orders);
            }
            tokio::select! {
                line = worker.lines.next_line() => match line {
                    Ok(Some(line)) => self.hear(&line).await,
                    Ok(None) | Err(_) => return Err(worker.why().await),
                },
                changed = self.wanted.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn hear(&self, line: &str) {
        match serde_json::from_str::<TransferReport>(line) {
            Ok(report) => {
                let needs = report.archives.iter().map(|archive| (archive.shard, archive.needs));
                tell(&self.needing, needs.collect());
                self.report(&report).await;
            }
            Err(error) => tracing::error!(%error, "the worker for backups says something else"),
        }
    }

    async fn report(&self, report: &TransferReport) {
        let told = self.host.client.tell_transfer(&self.host.name, report);
        match timeout(REPORT_MAX, told).await {
            Ok(Ok(())) => {}
            // It comes again.
            Ok(Err(error)) => tracing::debug!(%error, "nobody heard of the archives"),
            Err(_) => tracing::debug!("nobody heard of the archives in time"),
        }
    }
}

/// A process that hears lines of JSON, and answers in such. It is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    /// At its end the process ends.
    input: Option<ChildStdin>,
    pub(crate) lines: Lines<BufReader<ChildStdout>>,
    log: PathBuf,
}

impl Process {
    /// `instance`: whose control group the process runs in; `None` for the worker.
    pub(crate) fn start(
        host: &Host,
        args: &[&OsStr],
        instance: Option<&str>,
    ) -> io::Result<Process> {
        let log = host.transfer_log.clone();
        let errors = OpenOptions::new().create(true).append(true).open(&log)?;
        let mut child = Command::new(&host.binary)
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors)
            .kill_on_drop(true)
            .spawn()?;
        if let Some(pid) = child.id() {
            host.groups.admit(pid, instance);
        }
        let (input, output) = (child.stdin.take(), child.stdout.take());
        let lines = BufReader::new(output.expect("it is a pipe")).lines();
        Ok(Process { child, input, lines, log })
    }

    pub(crate) async fn say(&mut self, what: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(what)?;
        line.push(b'\n');
        let input = self.input.as_mut().expect("it is open as long as the process is spoken to");
        input.write_all(&line).await?;
        input.flush().await
    }

    /// Lets it end by itself.
    async fn end(mut self) -> Result<(), String> {
        self.input = None;
        match timeout(FAREWELL, self.child.wait()).await {
            Ok(_) => Ok(()),
            Err(_) => Err("it did not end, and was killed".to_owned()),
        }
    }

    /// Why it has ended, or seems to have.
    pub(crate) async fn why(&mut self) -> String {
        let how = match timeout(ENDS_WITHIN, self.child.wait()).await {
            Ok(Ok(status)) => format!("it has ended ({status})"),
            Ok(Err(_)) | Err(_) => "it says no more".to_owned(),
        };
        match last_words(&self.log) {
            Some(words) => format!("{how}: {words}"),
            None => format!("{how}; see {}", self.log.display()),
        }
    }
}

/// The process that lays out the first data of a node.
#[derive(Debug)]
pub(crate) struct Seeding {
    state: watch::Receiver<JobState>,
    _task: OwnTask,
}

impl Seeding {
    pub(crate) fn begin(host: Arc<Host>, order: &NodeOrder, seed: Seed, dir: PathBuf) -> Seeding {
        let NodeOrder { node, shard, incarnation, .. } = *order;
        tracing::info!(%node, store = seed.store, end = %seed.end, "its first data comes from a store");
        let job = JobOrder {
            id: 0,
            cluster: host.cluster,
            own_store: backups_dir(&host.host_dir),
            access: NodeAccess::default(),
            work: JobWork::Seed { seed, dir, shard, node, incarnation },
        };
        let begun = JobState { id: 0, percent: 0, doing: "begins".to_owned(), result: None };
        let (telling, state) = watch::channel(begun);
        let instance = order.instance.clone();
        let task = async move {
            if let Err(why) = lay_out(&host, &instance, &job, &telling).await {
                telling.send_modify(|state| state.result = Some(JobResult::Failed(why)));
            }
        };
        Seeding { state, _task: OwnTask::spawn(task) }
    }

    pub(crate) fn progress(&self) -> SeedProgress {
        let JobState { percent, doing, .. } = self.state.borrow().clone();
        SeedProgress { percent, doing }
    }

    /// What came of it; `None`: it is under way.
    pub(crate) fn result(&self) -> Option<Seeded> {
        Some(match self.state.borrow().result.as_ref()? {
            JobResult::Done(answer) => {
                answer.as_str().map_or(Seeded::Whole, |why| Seeded::Damaged(why.to_owned()))
            }
            JobResult::Failed(why) => Seeded::Failed(why.clone()),
        })
    }
}

/// What came of laying out the data of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Seeded {
    Whole,
    /// It may succeed the next time.
    Failed(String),
    /// This file of the store is damaged or missing.
    Damaged(String),
}

/// Does the job, and returns when its result was told.
async fn lay_out(
    host: &Host,
    instance: &str,
    job: &JobOrder,
    telling: &watch::Sender<JobState>,
) -> Result<(), String> {
    let started =
        Process::start(host, &[OsStr::new(TRANSFER), OsStr::new("--job")], Some(instance));
    let mut process = started.map_err(|error| format!("cannot start it: {error}"))?;
    if process.say(job).await.is_err() {
        return Err(process.why().await);
    }
    while let Ok(Some(line)) = process.lines.next_line().await {
        let Ok(state) = serde_json::from_str::<JobState>(&line) else { continue };
        let is_over = state.result.is_some();
        telling.send_replace(state);
        if is_over {
            return Ok(());
        }
    }
    Err(process.why().await)
}

#[cfg(test)]
mod tests {
    use api::client::Client;
    use base::ClusterId;
    use serde_json::json;
    use tokio::sync::Notify;

    use super::*;
    use crate::processes::decide::Patience;

    const CLUSTER: ClusterId = ClusterId(1);

    /// Its program ends at once.
    fn host(dir: &Path) -> Arc<Host> {
        Arc::new(Host {
            name: "a".to_owned(),
            cluster: CLUSTER,
            secret: String::new(),
            binary: "false".into(),
            nodes_dir: dir.join("nodes"),
            proxies_dir: dir.join("proxies"),
            host_dir: dir.to_owned(),
            transfer_log: dir.join("transfer.log"),
            listen: [127, 0, 0, 1].into(),
            ports: crate::basics::ports::Ports::default(),
            patience: Patience::default(),
            certificates: None,
            groups: crate::resources::isolation::Root::open(false),
            client: Arc::new(Client::new(Vec::new(), CLUSTER, "")),
            board: Arc::default(),
            urgent: Notify::new(),
        })
    }

    fn order(archive: &serde_json::Value) -> NodeOrder {
        let order = json!({
            "node": "node-1", "shard": "shard-0", "instance": "shop", "incarnation": 1, "epoch": 1, "role": {"is": "wait"}, "hash_seed": 0,
            "archive": archive,
        });
        serde_json::from_value(order).unwrap()
    }

    #[tokio::test]
    async fn nodes_keep_their_logs_as_the_archive_needs_them() {
        let dir = tempfile::tempdir().unwrap();
        let host = host(dir.path());
        let mut transfers = Transfers::begin(Arc::clone(&host));
        let archive = json!({
            "policy": {},
            "instance": {
                "name": "shop", "timeline": "shard-0", "edition": "standard", "durability": "async", "replicas": 1,
                "params": {}, "users": {}, "hash_seed": 1, "shards": [],
            },
        });
        let (archived, other) = (order(&archive), order(&json!(null)));
        let rules = Rules::open(dir.path());
        let mut need = |nodes: &[&NodeOrder], archived: serde_json::Value| {
            let orders = json!({
                "revision": 1, "cluster": CLUSTER, "secret": "", "nodes": nodes, "archived": archived,
            });
            transfers.instruct(&host, &serde_json::from_value(orders).unwrap(), &rules);
            transfers.need(&other)
        };
        assert_eq!(need(&[&other], json!({})), LogNeed::Nothing);
        let elsewhere = json!({"shard-0": {"after": 7}});
        assert_eq!(need(&[&other], elsewhere.clone()), LogNeed::After(7));
        let unknown = need(&[&other, &archived], elsewhere);
        assert_eq!(unknown, LogNeed::Unknown, "the worker has said nothing");

        // The description has no list, so the worker gets that of the agent.
        let mut rules = rules;
        for (version, network) in [(3, "10.0.0.0/8"), (4, "10.1.0.0/16")] {
            let access = json!({"shop": {"version": version, "networks": [network], "limits": {}}});
            let orders = json!({"revision": 1, "cluster": CLUSTER, "secret": "", "nodes": [archived], "access": access});
            let mut orders = serde_json::from_value(orders).unwrap();
            rules.take(&mut orders);
            transfers.instruct(&host, &orders, &rules);
            let described = transfers.orders.borrow().archives[0].order.instance.access.clone();
            assert_eq!(described.unwrap().networks, [network.parse().unwrap()]);
        }
    }

    #[tokio::test]
    async fn data_that_cannot_be_laid_out_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let seed = json!({
            "store": "", "cluster": CLUSTER, "timeline": "shard-0", "shard": "shard-0", "end": "1-7",
        });
        let seed: Seed = serde_json::from_value(seed).unwrap();
        let node = dir.path().join("node-1");
        let seeding = Seeding::begin(host(dir.path()), &order(&json!(null)), seed, node);
        let mut state = seeding.state.clone();
        state.wait_for(|state| state.result.is_some()).await.unwrap();
        let Some(Seeded::Failed(why)) = seeding.result() else { panic!("{:?}", seeding.result()) };
        assert!(why.starts_with("it has ended (exit status: 1)"), "{why}");
    }
}
