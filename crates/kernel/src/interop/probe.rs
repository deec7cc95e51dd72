//! What the server is like whose data an instance takes over: asked as a client, beside the replication link.
//!
//! ```text
//!   thread:  source: INFO --is a replica--> its master: INFO --> ... the server that takes the writes
//!              -> each second: offset of its stream, its keys
//!              -> before a cutover: its values are compared with those here (`values`)
//!              -> CONFIG SET min-replicas-to-write, when its writers are to be stopped (and back)
//! ```
//!
//! The source may be a replica, and Sentinel may make it one at any time: the way is looked at each time. Replicas pass the bytes of
//! their master on as they came, so its offset is good for all of them.
//!
//! Invariants
//! - An offset that is told while the server is silent is behind the last write that it acknowledged.
//! - Only a server with the history of the source is fenced. An address that the source names may be another's from here.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use base::Tick;
use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use net::Wake;
use protocol::message::{Ending, ValueCheck};
use remote::{ClusterNode, Connection, Info, Login, Signals, fence, host_seen_from};

use super::values::{Sample, Values};
use crate::clock::monotonic_clock;
use crate::keyspace::Keyspace;

const ASK_EVERY: Duration = Duration::from_secs(1);
/// ... while somebody waits for the last write.
const ASK_HURRIED: Duration = Duration::from_millis(20);
/// Values are compared for this long between two looks at the servers.
const COMPARE_SLICE: Duration = Duration::from_millis(100);
/// How long the executor may take to look at some values.
const JUDGE_MAX: Duration = Duration::from_secs(60);
/// Servers from the source to the one that takes the writes.
const WAY_MAX: usize = 8;

/// What the servers said last.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Findings {
    /// Of the server that takes the writes.
    about: Option<About>,
    /// Where that one is, if the source is a replica.
    pub(super) master: Option<(String, u16)>,
    /// It took no more writes then: it was fenced, or a person had stopped its writers.
    pub(super) is_silent: bool,
    /// No server on the way has a fence, and none is ordered.
    pub(super) is_unfenced: bool,
    /// Its keys when it was last asked; kept when it does not answer any more.
    pub(super) keys: Option<u64>,
    /// When the source, or its master, last said anything.
    pub(super) heard_at: Option<Tick>,
    /// Why one of them cannot be asked, or not be fenced.
    pub(super) problem: Option<String>,
    /// Why the source has only a part of the data.
    pub(super) partial: Option<String>,
    /// `None`: no cutover is under way, or its comparison has not begun.
    pub(super) values: Option<ValueCheck>,
}

/// Keys of the source, and where those go that differ here.
type Question = (Vec<Sample>, Sender<Vec<Sample>>);

impl Findings {
    /// Bytes of the stream, and the keys that the server had then, as far as it counts in the history `id`.
    pub(super) fn state(&self, id: &str) -> Option<(u64, u64)> {
        let about = self.about.as_ref()?;
        let is_same = about.id.as_deref().is_none_or(|told| told == id);
        is_same.then_some((about.offset, about.keys))
    }
}

#[derive(Debug, Default)]
struct Shared {
    findings: Mutex<Findings>,
    ending: Mutex<Ending>,
    is_unwanted: AtomicBool,
}

impl Shared {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ending(&self) -> MutexGuard<'_, Ending> {
        self.ending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_unwanted(&self) -> bool {
        self.is_unwanted.load(Ordering::Acquire)
    }
}

/// The executor's end. Dropping it ends the thread and leaves a fence as it is.
#[derive(Debug)]
pub(super) struct Probe {
    shared: Arc<Shared>,
    thread: Thread,
    /// The thread waits for the answer to each, so there are few.
    questions: Receiver<Question>,
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.shared.is_unwanted.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

impl Probe {
    pub(super) fn start(login: Login, wake: Wake) -> std::io::Result<Probe> {
        let shared = Arc::new(Shared::default());
        let (ask, questions) = unbounded();
        let worker =
            Worker { login, wake, shared: Arc::clone(&shared), signals: Arc::default(), ask };
        let thread = thread::Builder::new().name("redis-probe".to_owned());
        let thread = thread.spawn(move || worker.run())?.thread().clone();
        Ok(Probe { shared, thread, questions })
    }

    /// Who sees to it that the server takes no more writes.
    pub(super) fn order(&self, ending: Ending) {
        if std::mem::replace(&mut *self.shared.ending(), ending) != ending {
            // What was said of an earlier order may not be so any more.
            let mut findings = self.shared.findings();
            (findings.is_silent, findings.is_unfenced, findings.values) = (false, false, None);
            self.thread.unpark();
        }
    }

    /// Tells the thread which of the values that it has fetched are not so here.
    pub(super) fn judge(&self, keys: &Keyspace) {
        if let Ok((mut samples, answer)) = self.questions.try_recv() {
            samples.retain(|sample| !sample.is_in(keys));
            // It fails only when the thread waits no more.
            let _ = answer.send(samples);
        }
    }

    pub(super) fn findings(&self) -> Findings {
        self.shared.findings().clone()
    }
}

struct Worker {
    login: Login,
    wake: Wake,
    shared: Arc<Shared>,
    signals: Arc<Signals>,
    ask: Sender<Question>,
}

impl Worker {
    fn run(self) {
        let mut values = None;
        while !self.shared.is_unwanted() {
            let ended = self.converse(&mut values);
            self.note_heard();
            if let Err(why) = ended {
                let mut findings = self.shared.findings();
                (findings.about, findings.is_silent) = (None, false);
                findings.problem = Some(why);
                drop(findings);
                thread::park_timeout(ASK_EVERY);
            }
        }
    }

    fn note_heard(&self) {
        if self.signals.was_heard() {
            self.shared.findings().heard_at = Some(monotonic_clock());
        }
    }

    /// Asks until something fails, or nobody wants to know any more.
    fn converse(&self, values: &mut Option<Values>) -> Result<(), String> {
        let Login { host, port, .. } = &self.login;
        let source = self.open(host, *port).map_err(|why| self.ask_master(why))?;
        let mut way = vec![source];
        while !self.shared.is_unwanted() {
            // Before the question, so that the answer is of a time at which nobody wrote.
            let ending = *self.shared.ending();
            let about = self.climb(&mut way)?;
            if about.is_cluster
                && let Some(why) = way[0].lacks_slots()?
            {
                self.shared.findings().partial = Some(why.clone());
                return Err(why);
            }
            if ending != Ending::No && self.compare(values, &mut way[0], &about, ending)? {
                // Writers are stopped after the scan. A fence that stands stays.
                continue;
            }
            let top = way.last().expect("it begins with the source");
            let is_silent = match ending {
                Ending::No => false,
                Ending::Fence => top.is_fenced == Some(true),
                Ending::Stopped => true,
            };
            let master = (way.len() > 1).then(|| (top.host.clone(), top.port));
            {
                let mut findings = self.shared.findings();
                findings.keys = Some(about.keys);
                (findings.about, findings.master) = (Some(about), master);
                // Of an order that came meanwhile this says nothing.
                findings.is_silent = is_silent && *self.shared.ending() == ending;
            }
            let fenced = set_fences(&mut way, ending);
            let has_changed = fenced == Ok(true);
            let mut findings = self.shared.findings();
            findings.is_unfenced =
                fenced.is_ok() && ending == Ending::No && *self.shared.ending() == ending;
            findings.problem = fenced.err();
            drop(findings);
            self.note_heard();
            // It fails only when the executor is gone.
            let _ = self.wake.wake();
            if !has_changed {
                thread::park_timeout(if ending == Ending::No { ASK_EVERY } else { ASK_HURRIED });
            }
        }
        Ok(())
    }

    /// Goes on comparing the values of the source with those here. Whether the scan is still under way.
    fn compare(
        &self,
        values: &mut Option<Values>,
        source: &mut Server,
        about: &About,
        ending: Ending,
    ) -> Result<bool, String> {
        if self.shared.findings().values.is_none() {
            *values = None;
        }
        let values = values.get_or_insert_with(|| Values::new(about.dbs.clone()));
        let judge = |samples: Vec<Sample>| {
            let (answer, differing) = bounded(1);
            // Both fail only when the executor is gone, and then there is no answer.
            let _ = self.ask.send((samples, answer));
            let _ = self.wake.wake();
            differing.recv_timeout(JUDGE_MAX).map_err(|_| "the instance does not answer".to_owned())
        };
        values.step(&mut source.input, &judge, COMPARE_SLICE)?;
        self.note_heard();
        let mut findings = self.shared.findings();
        // An order that has come meanwhile begins another comparison.
        findings.values = (*self.shared.ending() == ending).then(|| values.check());
        if values.is_scanning() {
            findings.problem = None;
        }
        Ok(values.is_scanning())
    }

    fn open(&self, host: &str, port: u16) -> Result<Server, String> {
        let login = Login { host: host.to_owned(), port, ..self.login.clone() };
        let input = login.open(&self.signals)?;
        Ok(Server { host: login.host, port, input, is_fenced: None })
    }

    /// The source does not answer: `why`. A master that it had may have newer writes than anybody who followed the source.
    fn ask_master(&self, why: String) -> String {
        let master = self.shared.findings().master.clone();
        match master {
            Some((host, port)) if self.open(&host, port).is_ok() => format!(
                "{why}; its master redis://{host}:{port} answers: create the instance again from there"
            ),
            Some(_) | None => why,
        }
    }

    /// Asks the source, and whom it follows, up to the server that takes the writes, which is the last of `way` then.
    fn climb(&self, way: &mut Vec<Server>) -> Result<About, String> {
        let mut followed_by: Option<About> = None;
        for at in 0..WAY_MAX {
            let about = way[at].about()?;
            if let Some(replica) = &followed_by
                && (about.id.is_none() || about.id != replica.id)
            {
                let Server { host, port, .. } = &way[at];
                return Err(format!(
                    "it is a replica of redis://{host}:{port}, which has another history at present, or is older than Redis 4"
                ));
            }
            let Some((host, port)) = about.master.clone() else {
                way.truncate(at + 1);
                return Ok(about);
            };
            let host = host_seen_from(&way[at].host, &host).to_owned();
            if way.get(at + 1).is_none_or(|next| (&next.host, next.port) != (&host, port)) {
                way.truncate(at + 1);
                self.shared.findings().master = Some((host.clone(), port));
                let master = self.open(&host, port).map_err(|why| {
                    format!(
                        "it is a replica of redis://{host}:{port}, which cannot be asked: {why}"
                    )
                })?;
                way.push(master);
            }
            followed_by = Some(about);
        }
        Err(format!(
            "there are more than {WAY_MAX} servers from it to the one that takes the writes"
        ))
    }
}

/// Fences the last server, which takes the writes, or takes fences back. Whether anything has changed.
fn set_fences(way: &mut [Server], ending: Ending) -> Result<bool, String> {
    let (last, mut has_changed) = (way.len() - 1, false);
    for (at, server) in way.iter_mut().enumerate() {
        // It was master until a moment ago: it may be again, and then it shall take no writes either.
        if at < last && ending != Ending::No {
            continue;
        }
        let is_wanted = at == last && ending == Ending::Fence;
        if server.is_fenced == Some(is_wanted) {
            continue;
        }
        match fence::set(&mut server.input, is_wanted) {
            Ok(()) => has_changed = true,
            // Where CONFIG is not allowed there is no fence.
            Err(_) if !is_wanted && server.is_fenced.is_none() => {}
            Err(why) => {
                let Server { host, port, .. } = server;
                let name = fence::SETTING;
                return Err(format!(
                    "redis://{host}:{port} refuses CONFIG SET {name}, which stops its writers: {why}"
                ));
            }
        }
        server.is_fenced = Some(is_wanted);
    }
    Ok(has_changed)
}

/// A server on the way from the source to the one that takes the writes.
struct Server {
    host: String,
    port: u16,
    input: Connection,
    /// `None`: that is not known of this connection yet.
    is_fenced: Option<bool>,
}

impl Server {
    fn about(&mut self) -> Result<About, String> {
        let Server { host, port, input, .. } = self;
        let name = format!("redis://{host}:{port}");
        let info = input.ask(&["INFO"]).map_err(|why| format!("{name} refuses INFO: {why}"))?;
        let about = info.first().and_then(|info| About::of(info));
        about.ok_or_else(|| format!("INFO of {name} tells no master_repl_offset"))
    }

    /// Why this node of a Redis Cluster is not all of the data; `None`: the cluster has one shard.
    fn lacks_slots(&mut self) -> Result<Option<String>, String> {
        let nodes = self.input.ask(&["CLUSTER", "NODES"]).map_err(|why| {
            format!("it is a node of a Redis Cluster, and refuses CLUSTER NODES: {why}")
        })?;
        let has_all = nodes.first().is_some_and(|nodes| has_all_slots(nodes));
        let why = "it is a node of a Redis Cluster, and has only a part of the keys";
        Ok((!has_all).then(|| why.to_owned()))
    }
}

/// Whether, by CLUSTER NODES, the node or its master is the only one with slots. `cluster_size` of CLUSTER INFO cannot tell that: it is 1
/// in the first seconds of every node.
fn has_all_slots(nodes: &str) -> bool {
    let nodes = ClusterNode::parse_all(nodes);
    let owners: Vec<&str> =
        nodes.iter().filter(|node| !node.slots.is_empty()).map(|node| node.id).collect();
    nodes
        .iter()
        .any(|node| node.has_flag("myself") && (owners == [node.id] || owners == [node.master]))
}

/// What INFO tells.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct About {
    /// Bytes of the stream, and the number of keys.
    offset: u64,
    keys: u64,
    /// Databases that have keys.
    dbs: Vec<u16>,
    is_cluster: bool,
    /// Name of the history that the offset counts in. Redis before 4 tells none.
    id: Option<String>,
    /// Whom the server follows.
    master: Option<(String, u16)>,
}

impl About {
    /// `None` where the offset is missing, or is no number.
    fn of(info: &str) -> Option<About> {
        let info = Info::from(info.to_owned());
        Some(About {
            offset: info.number("master_repl_offset")?,
            keys: info.keys(),
            dbs: info.databases().map(|it| it.db).collect(),
            is_cluster: info.is_cluster(),
            id: info.field("master_replid").map(str::to_owned),
            master: info.master(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_tells_offset_keys_and_master() {
        let info = "# Replication\r\nrole:master\r\nmaster_replid:ab\r\nmaster_repl_offset:4711\r\n\r\n\
                    # Keyspace\r\ndb0:keys=5,expires=1,avg_ttl=0\r\ndb12:keys=7,expires=0\r\n";
        let master = About {
            offset: 4711,
            keys: 12,
            dbs: vec![0, 12],
            id: Some("ab".into()),
            ..About::default()
        };
        assert_eq!(About::of(info), Some(master));
        let replica =
            "role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:7000\r\nmaster_repl_offset:0\r\n";
        let expect = About { master: Some(("10.0.0.1".into(), 7000)), ..About::default() };
        assert_eq!(About::of(replica), Some(expect));
        for wrong in ["", "master_repl_offset:x", "db0:keys=5"] {
            assert_eq!(About::of(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_the_one_shard_of_a_redis_cluster_has_all_keys() {
        let all = "a :1@2 master - 0 0 1 connected 0-16383\n";
        for (nodes, expect) in [
            (all.replace("master", "myself,master"), true),
            (format!("{all}b :3@4 myself,slave a 0 0 1 connected\n"), true),
            (format!("{all}b :3@4 myself,master - 0 0 2 connected\n"), false),
            (
                format!("{}b :3@4 myself,master - 0 0 2 connected 0\n", all.replace("0-", "1-")),
                false,
            ),
            ("a :1@2 myself,master - 0 0 0 connected\n".to_owned(), false),
            (String::new(), false),
        ] {
            assert_eq!(has_all_slots(&nodes), expect, "{nodes}");
        }
    }
}
