//! Notices when the proxy is cut off. Only the agent brings routes, and a proxy must not keep clients that it cannot serve.
//!
//! ```text
//!   once a second, to each node:  POLLUX PROBE <version of the routes> [nodes that are down]
//!
//!   a node is silent for 10 s ------------------------> workers end its links, so that no request waits without end
//!   all masters are silent ----------------------.
//!   nodes have had other routes for 10 s --------+----> the proxy stops listening and closes its clients, until that ends
//! ```
//!
//! A routed address draws clients to its host, so such a proxy also asks nodes for `POLLUX POSITION`. A master without a lease
//! refuses that, and counts like a silent one after 5 s: the masters of a site that is cut off still answer its own proxies.
//!
//! Each probe also asks for `POLLUX GROUPING`. While `keep-together` changes, there is a probe in each turn.
//!
//! `POLLUX COUNTS` brings the nodes the proxy's counters for INFO, so that those counts outlast this process.
//!
//! Invariant: the absence of the agent or of the config servers is no reason by itself. Only what nodes say counts.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use base::routes::{NodeRoute, Routes};
use base::{Grouping, NodeId, ShardId, UnixMs};
use net::{Backend, CloseReason, Driver, Event, TlsConnector, Token};
use protocol::Verb;
use tracing::{info, warn};
use trust::Role;
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

use crate::conf::Conf;
use crate::hub::{Health, Hub};
use crate::link::{PATIENCE_MS, reach, write_hello};
use crate::map::{Layout, parse_layout};
use crate::split::Raw;

/// Between two probes of a node, ms.
const PROBE_MS: u64 = 1000;
/// What a node has said of its routes counts for this long, ms.
const FRESH_MS: u64 = 5000;
/// A master's grouping counts for this long, ms.
const GROUPING_FRESH_MS: u64 = 1500;
/// A master that has refused to serve for this long, ms, is not about to get its lease back.
const REFUSING_MS: u64 = 5000;
/// A connection needs several turns, which are up to 100 ms apart.
const CONNECT_PATIENCE: Duration = Duration::from_secs(5);

const OUTDATED: &str = "it takes no clients, because the nodes have newer routes than its agent brings. \
                        Check that the agent of its host runs and reaches the config servers";
const CUT_OFF: &str = "it takes no clients, because no master answers. \
                       Check the masters, and the network between their hosts and that of the proxy";
const NO_MASTER: &str = "it takes no clients, because no master that it reaches serves. \
                         Check the masters, and the network between their hosts and the config servers";

fn layout(routes: &Routes) -> Layout {
    let master = |node: &NodeRoute| (node.node, node.incarnation);
    routes.shards.iter().map(|route| (route.shard, route.master.as_ref().map(master))).collect()
}

/// The connection to one node.
#[derive(Debug)]
struct Probe {
    shard: ShardId,
    node: NodeRoute,
    token: Option<Token>,
    /// Replies that are to come.
    due: u32,
    /// When it was asked last, on the clock of the workers.
    asked_ms: Option<u64>,
    /// For how long it has not answered, ms.
    unanswered_ms: u64,
    /// Its host is there, but ends connections: the process is gone.
    is_refused: bool,
    /// The version of its routes, if they are newer and differ.
    differs: Option<u64>,
    /// For how long it has refused `POLLUX POSITION`, ms.
    refusing_ms: Option<u64>,
    /// The grouping of a master, and the time of that answer.
    grouping: Option<(Grouping, u64)>,
}

impl Probe {
    fn new(shard: ShardId, node: &NodeRoute) -> Probe {
        Probe {
            shard,
            node: node.clone(),
            token: None,
            due: 0,
            asked_ms: None,
            unanswered_ms: 0,
            is_refused: false,
            differs: None,
            refusing_ms: None,
            grouping: None,
        }
    }

    fn is_down(&self) -> bool {
        self.unanswered_ms >= PATIENCE_MS
    }

    fn close(&mut self, net: &mut Driver, is_refused: bool) {
        self.token.take().into_iter().for_each(|token| net.close(token));
        (self.due, self.is_refused) = (0, is_refused);
    }
}

#[derive(Debug)]
pub(crate) struct Prober {
    net: Driver,
    conf: Arc<Conf>,
    connector: Option<TlsConnector>,
    hub: Arc<Hub>,
    routes: Arc<Routes>,
    probes: Vec<Probe>,
    /// Distinguishes the counters of this process from those of an earlier process.
    started: UnixMs,
    /// See [`Health::confirmed`].
    confirmed: u64,
    /// For how long nodes have had other routes, ms.
    outdated_ms: u64,
    /// The time of the last turn, on the clock of the workers.
    now_ms: u64,
}

impl Prober {
    pub(crate) fn new(conf: Arc<Conf>, hub: Arc<Hub>) -> io::Result<Prober> {
        let credentials = conf.credentials.as_ref();
        Ok(Prober {
            net: Driver::with(Backend::Epoll)?,
            connector: credentials.map(|credentials| credentials.connector(Role::Node).into()),
            conf,
            now_ms: hub.now_ms(),
            hub,
            routes: Arc::default(),
            probes: Vec::new(),
            started: base::clock::unix_ms(),
            confirmed: 0,
            outdated_ms: 0,
        })
    }

    /// Reads the answers, sends the probes that are due, and tells the workers what has changed. Never waits.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        let (view, now_ms) = (self.hub.view(), self.hub.now_ms());
        // Time in which this process did not run is not held against the nodes.
        let passed_ms = (now_ms - self.now_ms).min(PROBE_MS);
        self.now_ms = now_ms;
        for probe in &mut self.probes {
            probe.unanswered_ms += passed_ms;
            probe.refusing_ms =
                probe.refusing_ms.filter(|_| view.settings.is_routed).map(|ms| ms + passed_ms);
        }
        if !Arc::ptr_eq(&self.routes, &view.routes) {
            self.follow(&view.routes);
        }
        let mut events = Vec::new();
        self.net.wait(Some(Duration::ZERO), &mut events)?;
        events.iter().for_each(|event| self.note(event));
        let is_regrouping = view.regroup_error().is_none() && self.is_regroup_due();
        self.ask(view.settings.is_routed, if is_regrouping { 0 } else { PROBE_MS });
        self.net.flush();
        let differs = |probe: &Probe| {
            probe.unanswered_ms < FRESH_MS && probe.differs.is_some_and(|it| it > self.confirmed)
        };
        let is_outdated = self.probes.iter().any(differs);
        self.outdated_ms = if is_outdated { self.outdated_ms + passed_ms } else { 0 };
        let health = self.health(&view.health);
        if health != *view.health {
            log_change(&view.health, &health);
            self.hub.change(|view| {
                view.regroup_refusal.take_if(|_| {
                    health.grouping != view.health.grouping
                        || health.other_groupings != view.health.other_groupings
                });
                view.health = Arc::new(health);
            });
        }
        Ok(())
    }

    /// The grouping of each shard with slots, if its master has answered lately.
    fn groupings(&self) -> impl Iterator<Item = Option<&Grouping>> {
        self.routes.shards.iter().filter(|route| !route.slots.is_empty()).map(|route| {
            let master = route.master.as_ref()?.node;
            let (grouping, at_ms) =
                self.probes.iter().find(|it| it.node.node == master)?.grouping.as_ref()?;
            (self.now_ms - at_ms < GROUPING_FRESH_MS).then_some(grouping)
        })
    }

    /// Whether keys must move for `keep-together`, and a round can succeed.
    pub(crate) fn is_regroup_due(&self) -> bool {
        let settings = &self.hub.view().settings;
        settings.is_told
            && self.routes.moving.is_empty()
            && self
                .groupings()
                .flatten()
                .any(|it| it.first_difference(&settings.keep_together).is_some())
            && self.groupings().all(|it| it.is_some())
    }

    fn follow(&mut self, routes: &Arc<Routes>) {
        let mut former = std::mem::take(&mut self.probes);
        for route in &routes.shards {
            for node in route.master.iter().chain(&route.replicas) {
                let known = former.iter().position(|probe| probe.node == *node);
                let known = known.map(|at| Probe {
                    differs: None,
                    refusing_ms: None,
                    ..former.swap_remove(at)
                });
                self.probes.push(known.unwrap_or_else(|| Probe::new(route.shard, node)));
            }
        }
        former.iter_mut().for_each(|probe| probe.close(&mut self.net, false));
        (self.routes, self.confirmed, self.outdated_ms) = (Arc::clone(routes), routes.version, 0);
    }

    fn note(&mut self, event: &Event) {
        let (token, ending) = match event {
            Event::Received { token, .. } => (*token, None),
            Event::Closed { token, reason: CloseReason::Failed(error) } => {
                (*token, Some(is_refusal(error)))
            }
            Event::Ended { token } | Event::Closed { token, .. } => (*token, Some(true)),
            Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => return,
        };
        let Some(probe) = self.probes.iter_mut().find(|probe| probe.token == Some(token)) else {
            return;
        };
        if let Some(is_refused) = ending {
            return probe.close(&mut self.net, is_refused);
        }
        (probe.unanswered_ms, probe.is_refused) = (0, false);
        let (input, mut at) = (self.net.take_input(token), 0);
        while let Ok(Some(length)) = ReplyScanner::default().find_end(&input[at..]) {
            probe.due = probe.due.saturating_sub(1);
            let reply = &input[at..at + length];
            at += length;
            // Only POSITION is answered in these two ways.
            if reply.starts_with(b"+") || reply.starts_with(b"-CLUSTERDOWN ") {
                let since = probe.refusing_ms.unwrap_or(0);
                probe.refusing_ms = reply.starts_with(b"-").then_some(since);
                continue;
            }
            // A string is the reply to GROUPING. Errors and the reply to COUNTS contain no routes.
            if let Some(grouping) = Raw(reply).text().ok().and_then(Grouping::parse) {
                probe.grouping = Some((grouping, self.now_ms));
                continue;
            } else if reply.starts_with(b"-") || reply.starts_with(b":") {
                continue;
            }
            // The reply to the greeting has no layout.
            probe.differs = match parse_layout(reply) {
                Some((version, theirs)) if theirs == layout(&self.routes) => {
                    self.confirmed = self.confirmed.max(version);
                    None
                }
                other => other.map(|(version, _)| version),
            };
        }
        self.net.put_input(token, input, at);
    }

    fn ask(&mut self, is_routed: bool, interval_ms: u64) {
        let down = self.probes.iter().filter(|probe| probe.is_down());
        let mut words = Verb::Probe.words([self.confirmed]);
        words.extend(down.map(|probe| probe.node.node.to_string()));
        let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
        for probe in &mut self.probes {
            // A connection that hangs is replaced: TCP would retry less and less often.
            let pause_ms = if probe.due > 0 { PATIENCE_MS } else { interval_ms };
            if probe.asked_ms.is_some_and(|asked_ms| self.now_ms - asked_ms < pause_ms) {
                continue;
            }
            probe.asked_ms = Some(self.now_ms);
            if probe.due > 0 {
                probe.close(&mut self.net, false);
            }
            let is_new = probe.token.is_none();
            if is_new {
                let tls = self.connector.as_ref();
                match reach(&mut self.net, &self.conf, tls, &probe.node, CONNECT_PATIENCE) {
                    Ok(token) => probe.token = Some(token),
                    Err(error) => probe.is_refused = is_refusal(&error),
                }
            }
            let Some(output) = probe.token.and_then(|token| self.net.output(token)) else {
                continue;
            };
            if is_new {
                let own = (self.conf.cluster, self.conf.proxy, self.conf.secret.as_slice());
                write_hello(output.chunk(), own, probe.shard, &probe.node);
            }
            encode_command(output.chunk(), &words);
            Verb::Grouping.encode(output.chunk(), &[]);
            let counts = self.hub.counts().of_connections();
            let counts = Verb::Counts.words([self.started.0].into_iter().chain(counts));
            encode_command(output.chunk(), &Vec::from_iter(counts.iter().map(String::as_bytes)));
            if is_routed {
                Verb::Position.encode(output.chunk(), &[]);
            }
            output.release();
            probe.due = 3 + u32::from(is_new) + u32::from(is_routed);
        }
    }

    fn health(&self, former: &Health) -> Health {
        let silent = self.probes.iter().filter(|probe| probe.is_down() && !probe.is_refused);
        let mut silent: Vec<NodeId> = silent.map(|probe| probe.node.node).collect();
        silent.sort_unstable();
        let masters = self.routes.shards.iter().filter_map(|route| route.master.as_ref());
        let are_all = |is_so: &dyn Fn(NodeId) -> bool| {
            masters.clone().next().is_some() && masters.clone().all(|master| is_so(master.node))
        };
        let is_silent = |node: NodeId| silent.binary_search(&node).is_ok();
        let is_refusing = |node: NodeId| {
            let probe = self.probes.iter().find(|probe| probe.node.node == node);
            probe.and_then(|probe| probe.refusing_ms).is_some_and(|ms| ms >= REFUSING_MS)
        };
        let cut_off = are_all(&is_silent).then_some(CUT_OFF);
        let no_master = are_all(&|node| is_silent(node) || is_refusing(node)).then_some(NO_MASTER);
        let outdated = (self.outdated_ms >= PATIENCE_MS).then_some(OUTDATED);
        let unfit = outdated.or(cut_off).or(no_master);
        let grouping = self.groupings().flatten().next().or(former.grouping.as_ref()).cloned();
        let others = self.groupings().flatten().filter(|it| Some(*it) != grouping.as_ref());
        let mut other_groupings = Vec::from_iter(others.cloned());
        other_groupings.dedup();
        Health { silent, confirmed: self.confirmed, grouping, other_groupings, unfit }
    }
}

/// Whether the failure of a connection says nothing against the network. A proxy without free descriptors cannot tell.
fn is_refusal(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let kinds = [ErrorKind::ConnectionRefused, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
    kinds.contains(&error.kind())
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

fn log_change(former: &Health, health: &Health) {
    for node in health.silent.iter().filter(|node| !former.silent.contains(node)) {
        warn!(%node, seconds = PATIENCE_MS / 1000, "a node does not answer");
    }
    match health.unfit {
        _ if health.unfit == former.unfit => {}
        Some(why) => warn!(why, "the proxy closes its clients"),
        None => info!("the proxy takes clients again"),
    }
}
