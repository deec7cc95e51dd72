//! Metrics over time: what agents and config servers report each second, in memory and on the disk of this config server.
//!
//! ```text
//!   agents, other config servers --reports--> Live --each second--> Recorder (disk) --> charts
//!   this process ---------------------------/   `--> newest measures: alarms, `pollux top`, Prometheus
//! ```
//!
//! Every config server hears everything, so that each can answer, also while there is no leader. Nothing here may hold up or end a config
//! server: a disk that hangs or a damaged file costs charts, and no more.
//!
//! A fleet has one row for several seconds: see [`Pace`]. The lock of `live` is then held for long, so callers use [`Pace::aside`].

mod chart;
mod exposition;
mod live;
mod measure;
mod own;
mod regions;
mod row;
mod track;
mod whole;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{
    ApiError, ErrorCode, GlobalStatus, LatestMetrics, MetricName, MetricsAnswer, MetricsReport,
    MetricsSample, RecoveryStatus,
};
use axum::Router;
use axum::extract::Request;
use axum::middleware::{self, Next};
use base::{NodeId, ProxyId, clock};
pub(crate) use chart::{Chart, ChartRequest};
pub(crate) use exposition::CONTENT_TYPE;
use futures_util::future::join_all;
use live::Live;
use metrics::Recorder;
use planner::alarms::REFUSALS_TOTAL;
use planner::state::{Instance, State};
use planner::{backups, global};
use row::Subject;
use tokio::sync::mpsc;
use whole::Rows;

use crate::consensus::{Consensus, ServerId};
use crate::controller::{Controller, Pace};
use crate::peers::Peers;

/// The directory of the metrics, inside the directory of the config server.
const DIR: &str = "metrics";
/// The most disk space that all metrics together may take.
const BYTES_MAX: u64 = 4 << 30;
/// Nor more than this part of what is free there: the log of the config server comes first.
const PART_OF_FREE: u64 = 10;
/// How often it is looked for seconds that are over.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// How often the leader looks how far archives lag.
const LOOK_AT_ARCHIVES: u64 = 5;
/// Another config server hears a report within this, or not at all.
const TELL: Duration = Duration::from_secs(1);
/// Seconds that wait for the disk; more are not written.
const SECONDS_WAITING_MAX: usize = 30;
/// A chart waits for the disk no longer.
const CHART: Duration = Duration::from_secs(5);
/// Nor does the end of this process wait longer than this.
const CLOSE: Duration = Duration::from_secs(1);

pub(crate) struct Metrics {
    /// That of this config server.
    dir: PathBuf,
    live: Mutex<Live>,
    /// The result of [`Metrics::latest_for_alarms`], with the start of its newest row. Locked after `live`.
    for_alarms: Mutex<Option<(u64, Arc<LatestMetrics>)>>,
    /// `None`: the directory of the metrics cannot be used, so there are no charts.
    recorder: Arc<tokio::sync::Mutex<Option<Recorder>>>,
    /// Requests to the REST API since the start.
    requests: AtomicU64,
    /// Size of all files of this config server, as of the last minute.
    bytes: AtomicU64,
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metrics").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Metrics {
    pub(crate) fn open(dir: &Path) -> io::Result<Arc<Metrics>> {
        let recorder = match Recorder::open(&dir.join(DIR), &row::recorded()) {
            Ok((recorder, damage)) => {
                damage.iter().for_each(|damage| tracing::warn!("{damage}"));
                Some(recorder)
            }
            Err(error) => {
                tracing::error!(%error, "figures are not kept on disk");
                None
            }
        };
        Ok(Arc::new(Metrics {
            dir: dir.to_owned(),
            live: Mutex::new(Live::new(clock::unix_ms())),
            for_alarms: Mutex::new(None),
            recorder: Arc::new(tokio::sync::Mutex::new(recorder)),
            requests: AtomicU64::new(0),
            bytes: AtomicU64::new(own::size(dir)),
        }))
    }

    fn live(&self) -> MutexGuard<'_, Live> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts requests of people, programs and agents before the router gets them.
    pub(crate) fn counting(self: Arc<Metrics>, router: Router) -> Router {
        router.layer(middleware::from_fn(move |request: Request, next: Next| {
            if !request.uri().path().starts_with("/v1/raft/") {
                self.requests.fetch_add(1, Ordering::Relaxed);
            }
            next.run(request)
        }))
    }

    /// Takes in what an agent has measured. It speaks for its host, and for the nodes and proxies that the state has there.
    pub(crate) fn hear(&self, state: &State, report: &MetricsReport) {
        let host = report.host.as_str();
        let is_its = |name: &str| match Subject::parse(name) {
            Some(Subject::Host(name)) => name == host && state.hosts.contains_key(host),
            Some(Subject::Node(name)) => {
                let id: Option<NodeId> = name.parse().ok();
                let node = id.and_then(|id| state.nodes.get(&id));
                node.is_some_and(|node| node.host == host)
            }
            Some(Subject::Proxy(name)) => {
                let id: Option<ProxyId> = name.parse().ok();
                let proxy = id.and_then(|id| state.proxies.get(&id));
                proxy.is_some_and(|proxy| proxy.host == host)
            }
            Some(Subject::Config(_) | Subject::Instance(_)) | None => false,
        };
        self.live().hear(&format!("host/{host}"), report, clock::unix_ms(), is_its);
    }

    /// Takes in what another config server says of itself.
    pub(crate) fn hear_server(&self, report: &MetricsReport) {
        let name = report.host.as_str();
        if let Some(Subject::Config(_)) = Subject::parse(name) {
            self.live().hear(name, report, clock::unix_ms(), |subject| subject == name);
        }
    }

    /// Whether the next report of this host is not due yet, and need not be read.
    pub(crate) fn is_early(&self, host: &str) -> bool {
        self.live().is_early(&format!("host/{host}"), clock::unix_ms())
    }

    /// The newest metrics. `of` and `names` are lists with commas, as in [`api::routes::LATEST_METRICS`]; empty: all.
    pub(crate) fn latest(&self, state: &State, of: &str, names: &str) -> LatestMetrics {
        let list = |text: &str| {
            BTreeSet::from_iter(text.split(',').filter(|it| !it.is_empty()).map(str::to_owned))
        };
        let (mut subjects, names) = (list(of), list(names));
        for instance in
            list(of).iter().filter_map(|it| state.instances.get(it.strip_prefix("instance/")?))
        {
            subjects.extend(state.nodes_in(instance).map(|node| node.id.to_string()));
            subjects.extend(state.proxies_of(&instance.name).map(|proxy| proxy.id.to_string()));
        }
        let is_wanted = |subject: &str| {
            let kind = subject.split_inclusive('/').next().unwrap_or_default();
            subjects.is_empty() || subjects.contains(subject) || subjects.contains(kind)
        };
        let measures =
            measure::all().iter().filter(|it| names.is_empty() || names.contains(&it.name));
        self.live().latest(clock::unix_ms(), is_wanted, &Vec::from_iter(measures))
    }

    /// The CPU time of each node in a second, us.
    pub(crate) fn cpu_of_nodes(&self) -> BTreeMap<NodeId, f64> {
        let wanted = Vec::from_iter(measure::find("cpu_us"));
        let latest = self.live().latest(clock::unix_ms(), |it| it.starts_with("node-"), &wanted);
        let nodes = latest.subjects.into_iter();
        nodes
            .filter_map(|(node, values)| Some((node.parse().ok()?, *values.get("cpu_us")?)))
            .collect()
    }

    /// All newest metrics, with [`REFUSALS_TOTAL`]: a look may miss the second in which a write was refused.
    pub(crate) fn latest_for_alarms(&self) -> Arc<LatestMetrics> {
        let (live, now) = (self.live(), clock::unix_ms());
        let mut kept = self.for_alarms.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, latest)) = kept.as_ref().filter(|(done, _)| *done == live.done()) {
            return Arc::clone(latest);
        }
        let mut latest = live.latest(now, |_| true, &Vec::from_iter(measure::all()));
        for (subject, row) in live.told(now) {
            let total = row::place("memory_refusals").map_or(0, |place| row[place]);
            if let Some(measures) = latest.subjects.get_mut(subject) {
                measures.insert(REFUSALS_TOTAL.to_owned(), total as f64);
            }
        }
        Arc::clone(&kept.insert((live.done(), Arc::new(latest))).1)
    }

    /// All metrics that can be asked for.
    pub(crate) fn names() -> Vec<MetricName> {
        measure::all().iter().map(measure::Measure::described).collect()
    }

    /// What Prometheus gets. `is_whole`: of the whole cluster; else of this config server.
    pub(crate) fn exposition(&self, state: &State, own_name: &str, is_whole: bool) -> String {
        let (live, now) = (self.live(), clock::unix_ms());
        let told = live.told(now).filter(|(name, _)| is_whole || *name == own_name);
        let mut text = exposition::text(state, told);
        if is_whole {
            text += &exposition::commands(state, live.commands(now));
            text += &exposition::up(state, |subject| live.is_heard(subject, now));
        }
        text
    }

    pub(crate) async fn chart(&self, chart: Chart) -> Result<MetricsAnswer, ApiError> {
        let recorder = Arc::clone(&self.recorder);
        let read = async move {
            let recorder = recorder.lock_owned().await;
            let read = move || recorder.as_ref().map(|recorder| chart.answer(recorder));
            tokio::task::spawn_blocking(read).await
        };
        let failed = |why: String| ApiError::new(ErrorCode::Internal, why);
        match tokio::time::timeout(CHART, read).await {
            Ok(Ok(Some(Ok(answer)))) => Ok(answer),
            Ok(Ok(Some(Err(error)))) => Err(failed(format!("figures cannot be read: {error}"))),
            Ok(Ok(None)) => Err(failed("this config server keeps no figures".to_owned())
                .hint("its log says why; ask another one")),
            Ok(Err(error)) => Err(failed(error.to_string())),
            Err(_) => {
                let text = "the disk of this config server does not answer in time";
                Err(ApiError::new(ErrorCode::Timeout, text).hint("ask another one"))
            }
        }
    }

    /// Writes what is in memory, and lets go of the files.
    pub(crate) async fn close(&self) {
        let recorder = Arc::clone(&self.recorder);
        let close = async move {
            let mut recorder = recorder.lock_owned().await;
            let close = move || recorder.take().map_or(Ok(()), |mut recorder| recorder.close());
            tokio::task::spawn_blocking(close).await
        };
        if let Ok(Ok(Err(error))) = tokio::time::timeout(CLOSE, close).await {
            tracing::warn!(%error, "figures of the last minute cannot be written");
        }
    }

    /// Looks after the files, and measures this process, until it is dropped.
    pub(crate) async fn run(self: Arc<Metrics>, controller: Arc<Controller>, peers: Peers) {
        tokio::join!(self.finish_seconds(&controller), self.measure(&controller, &peers));
    }

    async fn finish_seconds(self: &Arc<Metrics>, controller: &Controller) {
        let (to_disk, seconds) = mpsc::channel(SECONDS_WAITING_MAX);
        let metrics = Arc::clone(self);
        // Ends with this function, which drops the other end.
        tokio::task::spawn_blocking(move || metrics.write_all(seconds));
        loop {
            // The state is not held longer than that: a change would have to copy it.
            let (metrics, state, to_disk) =
                (Arc::clone(self), controller.consensus.state(), to_disk.clone());
            let pace = Pace::of(&state);
            let finish = move || {
                let mut live = metrics.live();
                live.set_step(pace.metrics_seconds());
                for (second, rows) in live.finish(&state, clock::unix_ms()) {
                    // A disk that hangs for longer leaves a gap in the charts.
                    let _ = to_disk.try_send((second..second + live.step(), rows));
                }
            };
            pace.aside(finish).await;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Reports of this process, to itself and to the other config servers.
    async fn measure(self: &Arc<Metrics>, controller: &Controller, peers: &Peers) {
        let process = clock::unix_ms().0;
        let consensus = &controller.consensus;
        for count in 0..=u64::MAX {
            let pace = controller.pace();
            let recovery = match count.is_multiple_of(LOOK_AT_ARCHIVES.max(pace.metrics_seconds()))
            {
                true => Some(recovery_of_instances(controller).await),
                false => None,
            };
            let globals = globals(controller);
            let servers = consensus.servers();
            let subject = own_name(consensus);
            let counted = [("requests", &self.requests), ("state_bytes", &self.bytes)];
            let counted = counted.map(|(name, number)| (name, number.load(Ordering::Relaxed)));
            let values = own::measure(counted, consensus);
            let report = MetricsReport {
                cluster: controller.cluster,
                host: subject.clone(),
                at_ms: clock::unix_ms(),
                samples: vec![MetricsSample { subject, process, values }],
            };
            let (metrics, own) = (Arc::clone(self), report.clone());
            let note = move || {
                metrics.hear_server(&own);
                let mut live = metrics.live();
                recovery.into_iter().for_each(|recovery| live.note_recovery(recovery));
                live.note_globals(globals);
            };
            pace.aside(note).await;
            let others = servers.members.iter().filter(|(id, _)| **id != servers.own_id);
            let tell = |(_, address): (&ServerId, &String)| {
                let request = peers.request(api::routes::SERVER_METRICS, address);
                let request = request.json(&report).timeout(TELL);
                // A connection is used again when its answer was read.
                async move { request.send().await?.bytes().await }
            };
            // One that is away has a gap there, and hears the next report.
            tokio::join!(join_all(others.map(tell)), tokio::time::sleep(MEASURE_EVERY));
        }
    }

    /// Writes one second after the other, until the sender is gone. All that may wait for the disk is done here.
    fn write_all(&self, mut seconds: mpsc::Receiver<(Range<u64>, Rows)>) {
        let (mut minute, mut was_well) = (0, true);
        while let Some((step, rows)) = seconds.blocking_recv() {
            let second = step.start;
            let mut recorder = self.recorder.blocking_lock();
            let Some(recorder) = recorder.as_mut() else { continue };
            let rows = rows.iter().map(|(subject, row)| (subject.as_str(), &**row));
            let mut written = recorder.add_step(step, rows);
            if second / 60 != minute {
                minute = second / 60;
                written = written.and(self.bound(recorder));
                match &written {
                    Err(error) if was_well => tracing::warn!(%error, "figures cannot be written"),
                    Ok(()) if !was_well => tracing::info!("figures are written again"),
                    Ok(()) | Err(_) => {}
                }
                was_well = written.is_ok();
            }
        }
    }

    fn bound(&self, recorder: &mut Recorder) -> io::Result<()> {
        self.bytes.store(own::size(&self.dir), Ordering::Relaxed);
        let system = rustix::fs::statvfs(&self.dir)?;
        let free = system.f_bavail.saturating_mul(system.f_frsize);
        recorder.bound(BYTES_MAX.min((free + recorder.bytes()) / PART_OF_FREE))
    }
}

/// Empty unless this server leads.
async fn recovery_of_instances(controller: &Controller) -> BTreeMap<String, RecoveryStatus> {
    let known = controller.survey(|state, observed, now| {
        let status =
            |it: &Instance| Some((it.name.clone(), backups::status(state, observed, it, now)?));
        state.instances.values().filter_map(status).collect()
    });
    known.await.unwrap_or_default()
}

/// Empty unless this server leads.
fn globals(controller: &Controller) -> Vec<GlobalStatus> {
    let known = controller.with(|state, observed, now| {
        let instances = state.globals.keys();
        instances.filter_map(|name| global::view::status(state, observed, name, now)).collect()
    });
    known.unwrap_or_default()
}

/// The subject that this config server is.
pub(crate) fn own_name(consensus: &Consensus) -> String {
    format!("config-{}", consensus.servers().own_id)
}
