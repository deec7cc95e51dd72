//! The worker of a host: `pollux transfer`.
//!
//! ```text
//!   WorkerOrders, a line each ---> input thread --> Desk ---> Post: a thread for the archive of each node
//!   TransferReport, a line each <---------------------- ---> Child: a process for each job, and for each test of a backup
//! ```
//!
//! While nothing happens it sleeps, except for a short look at each log and a report every 5 s.
//! While a command waits for an archive or a backup, the looks and the reports come sooner.
//!
//! Invariants
//! - It ends with its input, and its children end with it.
//! - It may be killed at any moment: what it has done is in the stores, and results of jobs are in its directory until the agent names them
//!   no more.
//! - A job's result waits until the stores are listed again, so that the report shows what it changed. It waits [`LISTING_MAX`] at most.

mod child;
mod jobs;
mod left;
mod post;
mod sweeper;

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use api::{ArchiveState, Backup, CutOffer, EarlierPart, LogNeed, TransferReport, WorkerOrders};
use base::{ClusterId, NodeId, Position};
use jobs::Jobs;
use left::Left;
use post::Post;
use sweeper::Sweeper;

use crate::archive::Uploads;

/// How often the progress of processes is reported. The end of a process is reported at once.
const TICK: Duration = Duration::from_millis(500);
/// A report comes at least this often.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// The same while a command waits for the newest writes.
const REPORT_EVERY_AWAITED: Duration = Duration::from_millis(200);
/// A result waits no longer than this for the posts: one may be in the middle of a backup.
const LISTING_MAX: Duration = Duration::from_secs(5);

/// Where a worker works.
#[derive(Clone, Debug)]
pub struct Options {
    /// The store that an empty name stands for.
    pub own_store: PathBuf,
    /// Where it keeps results.
    pub dir: PathBuf,
    /// This program, which does the jobs.
    pub program: PathBuf,
}

/// What the desk waits for.
enum Event {
    Orders(WorkerOrders),
    /// A post has something to say, or a process has ended.
    News,
    /// The input has ended.
    End,
}

/// Does what `input` orders, and tells of it, until the input ends.
pub fn run(
    options: Options,
    input: impl BufRead + Send + 'static,
    mut output: impl Write,
) -> io::Result<()> {
    let (to_desk, events) = mpsc::channel();
    let mut desk = Desk::new(options, to_desk.clone());
    thread::Builder::new().name("orders".to_owned()).spawn(move || {
        for line in input.lines().map_while(Result::ok) {
            match serde_json::from_str::<WorkerOrders>(&line) {
                Ok(orders) => {
                    if to_desk.send(Event::Orders(orders)).is_err() {
                        return;
                    }
                }
                Err(error) => tracing::error!("these are no orders: {error}"),
            }
        }
        // The agent that would hear it may have ended as well.
        let _ = to_desk.send(Event::End);
    })?;
    loop {
        match events.recv_timeout(desk.patience()) {
            Ok(Event::Orders(orders)) => desk.obey(orders),
            Ok(Event::News) | Err(RecvTimeoutError::Timeout) => {}
            Ok(Event::End) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        if let Some(report) = desk.look() {
            let mut line = serde_json::to_vec(&report)?;
            line.push(b'\n');
            output.write_all(&line)?;
            output.flush()?;
        }
    }
}

struct Desk {
    own_store: PathBuf,
    /// `None`: nothing was ordered yet.
    cluster: Option<ClusterId>,
    uploads: Uploads,
    /// For posts.
    events: Sender<Event>,
    posts: BTreeMap<NodeId, Post>,
    jobs: Jobs,
    /// When a job ended. `None` once all posts have listed their stores again.
    listing_since: Option<Instant>,
    sweeper: Sweeper,
    left: Left,
    told: TransferReport,
    told_at: Option<Instant>,
}

impl Desk {
    fn new(options: Options, events: Sender<Event>) -> Desk {
        Desk {
            own_store: options.own_store.clone(),
            cluster: None,
            uploads: Uploads::default(),
            jobs: Jobs::new(options, events.clone()),
            events,
            posts: BTreeMap::new(),
            listing_since: None,
            sweeper: Sweeper::new(),
            left: Left::default(),
            told: TransferReport::default(),
            told_at: None,
        }
    }

    /// How long there is nothing to do if nobody says anything.
    fn patience(&self) -> Duration {
        let until_report = self
            .told_at
            .map_or(REPORT_EVERY, |at| self.report_every().saturating_sub(at.elapsed()));
        let is_busy =
            self.jobs.has_processes() || self.listing_since.is_some() || self.left.is_reading();
        if is_busy { until_report.min(TICK) } else { until_report }
    }

    fn report_every(&self) -> Duration {
        if self.posts.values().any(Post::is_awaited) { REPORT_EVERY_AWAITED } else { REPORT_EVERY }
    }

    fn obey(&mut self, orders: WorkerOrders) {
        let WorkerOrders { cluster, archives, jobs, access } = orders;
        self.cluster = Some(cluster);
        self.left.obey(&archives);
        let is_wanted = |node: &NodeId| archives.iter().any(|archive| archive.node == *node);
        self.posts.retain(|node, _| is_wanted(node));
        self.jobs.instances =
            archives.iter().map(|it| (it.shard, it.order.instance.name.clone())).collect();
        for archive in archives {
            let node = archive.node;
            match self.posts.get(&node).filter(|post| post.is_for(cluster, &archive)) {
                Some(post) => post.obey(archive.order),
                None => {
                    let (own_store, uploads) = (self.own_store.clone(), self.uploads.clone());
                    let events = self.events.clone();
                    let post = Post::begin(cluster, archive, own_store, uploads, events);
                    self.posts.insert(node, post);
                }
            }
        }
        self.jobs.obey(cluster, jobs, access);
    }

    /// Looks after everything. Returns what is to be told, if anything is.
    fn look(&mut self) -> Option<TransferReport> {
        let cluster = self.cluster?;
        let mut report = TransferReport::default();
        if self.jobs.look() {
            self.posts.values().for_each(Post::list_again);
            self.listing_since.get_or_insert_with(Instant::now);
        }
        let mut is_outdated = false;
        for post in self.posts.values() {
            let told = post.told();
            is_outdated |= post.is_outdated(&told);
            report.is_starting |= told.state.is_none();
            report.archives.extend(told.state);
            for id in told.unchecked {
                self.jobs.test(post.test(id));
            }
        }
        self.jobs.begin();
        let stores = self.posts.values().map(|post| post.store().to_owned());
        self.sweeper.look(cluster, &self.own_store, stores);
        report.left = self.left.look(cluster, &self.own_store).to_vec();
        report.jobs = self.jobs.states();
        self.listing_since.take_if(|since| !is_outdated || since.elapsed() >= LISTING_MAX);
        if self.listing_since.is_some() {
            report.jobs.retain(|job| job.result.is_none() || self.told.jobs.contains(job));
        }
        let is_due = self.told_at.is_none_or(|at| at.elapsed() >= self.report_every());
        if is_same_news(&report, &self.told) && !is_due {
            return None;
        }
        (self.told, self.told_at) = (report.clone(), Some(Instant::now()));
        Some(report)
    }
}

/// What is told at once of an archive: where its window begins, what the node may drop, its backups, and what is in the way.
type News<'r> = (
    NodeId,
    Option<Position>,
    LogNeed,
    &'r [Backup],
    Option<&'r str>,
    Option<&'r CutOffer>,
    &'r [EarlierPart],
);

/// The end of the window changes all the time.
fn news(archive: &ArchiveState) -> News<'_> {
    let ArchiveState { node, reach, needs, backups, error, cut_offer, earlier, .. } = archive;
    let begin = reach.map(|(from, _)| from.position);
    (*node, begin, *needs, &backups[..], error.as_deref(), cut_offer.as_ref(), &earlier[..])
}

fn is_same_news(one: &TransferReport, other: &TransferReport) -> bool {
    one.jobs == other.jobs
        && one.left == other.left
        && one.archives.iter().map(news).eq(other.archives.iter().map(news))
}
