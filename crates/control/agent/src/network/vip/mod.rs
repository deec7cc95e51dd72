//! Addresses that go with a master from host to host (endpoint `vip`).
//!
//! ```text
//!   the node has opened its endpoint --> has anybody else the address? (ARP) --> the interface gets it for LIFETIME_S, again and
//!                                                                                again, and the neighbours are told
//!   it has closed it, or has died    --> the address is taken away
//!   this agent has died              --> the kernel takes it away
//! ```
//!
//! A routed address goes to the loopback interface instead, without ARP, and routing software announces it from there. In the
//! cluster edition both kinds of address follow proxies (proxies.rs).
//!
//! Invariants
//! - A host has the address of a master only while the endpoint is open there and somebody has said lately that its master may act
//!   as such: the node itself, or the config servers, who name no other before they have said so here.
//! - The endpoint is closed first. Otherwise those who wait for an answer there would not hear that none comes.
//! - All of it happens on a thread of its own: whatever else holds the agent up, addresses do not outlive their
//!   masters.

mod claims;
mod interface;
mod netlink;
mod proxies;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use api::{NodeOrder, NodeReport, Role, Vips};
use base::clock::tick;
use base::{Endpoint, NodeId, Tick};
use claims::Claims;
use proxies::Sightings;
use tokio::sync::watch;

use crate::basics::task::tell;
use crate::nodes::supervisor::Host;
use crate::proxies::Watched;

/// Between two looks while there are such addresses, and while there are none.
const LOOK: Duration = Duration::from_millis(20);
const LOOK_IDLE: Duration = Duration::from_secs(5);
/// A master may act as such for this long after the last report of it, ms: a lease.
const MASTERSHIP_MS: u64 = 2000;

/// What the host should have, and whom to ask whether it may.
#[derive(Clone, Debug, Default)]
pub(crate) struct Brief {
    /// Addresses, each with the node that it goes with.
    pub ordered: Vec<(NodeId, Ipv4Addr)>,
    /// What is known of all nodes of the host.
    pub reports: Vec<watch::Receiver<Option<NodeReport>>>,
    /// When the config servers said so.
    pub heard: Tick,
    /// The routed addresses that the host may have.
    pub routed: BTreeSet<Ipv4Addr>,
    /// The addresses in the network of the hosts that the host may have for its proxies.
    pub proxy_vips: BTreeSet<Ipv4Addr>,
    /// All proxies of the host.
    pub proxies: Vec<Watched>,
}

impl Brief {
    fn is_empty(&self) -> bool {
        self.ordered.is_empty() && self.routed.is_empty() && self.proxy_vips.is_empty()
    }
}

/// The address that belongs on this host while this node serves, if one does.
pub(crate) fn ordered(order: &NodeOrder) -> Option<(NodeId, Ipv4Addr)> {
    let (Role::Master { endpoint, .. } | Role::Fenced { endpoint, .. }) = &order.role else {
        return None;
    };
    match endpoint.parse().ok()? {
        Endpoint { address: SocketAddr::V4(address), is_vip: true } => {
            Some((order.node, *address.ip()))
        }
        Endpoint { .. } => None,
    }
}

/// The thread that sees to the addresses. When it is dropped, the addresses of present masters stay, for the next
/// agent.
#[derive(Debug)]
pub(crate) struct Addresses {
    briefs: Option<mpsc::Sender<Brief>>,
    told: watch::Receiver<Vips>,
    thread: Option<JoinHandle<()>>,
    /// The last brief was about some.
    is_busy: bool,
}

impl Addresses {
    pub(crate) fn open(host: Arc<Host>) -> Addresses {
        let (briefs, inbox) = mpsc::channel();
        let mut claims = Claims::default();
        claims.look_around(tick());
        // With the first report, so that nobody is refused for want of it.
        let (telling, told) = watch::channel(claims.told());
        let run = move || keep(claims, &inbox, &telling, &host);
        let thread = thread::Builder::new().name("addresses".into()).spawn(run);
        if let Err(error) = &thread {
            tracing::error!(%error, "no thread for addresses that go with masters: there will be none here");
        }
        Addresses { briefs: Some(briefs), told, thread: thread.ok(), is_busy: false }
    }

    pub(crate) fn instruct(&mut self, brief: Brief) {
        let is_busy = !brief.is_empty();
        if (is_busy || self.is_busy)
            && let Some(briefs) = &self.briefs
        {
            // It ends only with this sender, or by a bug that has been told.
            let _ = briefs.send(brief);
        }
        self.is_busy = is_busy;
    }

    /// For the report of the host.
    pub(crate) fn told(&self) -> Vips {
        self.told.borrow().clone()
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        self.briefs = None;
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread for addresses has panicked; they end by themselves");
        }
    }
}

fn keep(
    mut claims: Claims,
    inbox: &mpsc::Receiver<Brief>,
    telling: &watch::Sender<Vips>,
    host: &Host,
) {
    let (mut brief, mut masterships) = (Brief::default(), Masterships::default());
    let mut sightings = Sightings::default();
    loop {
        let is_idle = brief.is_empty() && claims.is_empty();
        let is_last = match inbox.recv_timeout(if is_idle { LOOK_IDLE } else { LOOK }) {
            Ok(newer) => {
                brief = inbox.try_iter().last().unwrap_or(newer);
                false
            }
            Err(RecvTimeoutError::Timeout) => false,
            Err(RecvTimeoutError::Disconnected) => true,
        };
        let now = tick();
        let open = masterships.open(&brief, now);
        let wanted = brief.ordered.iter().filter(|(node, address)| open.get(node) == Some(address));
        let mut wanted: BTreeSet<Ipv4Addr> = wanted.map(|(_, address)| *address).collect();
        let mut open: BTreeSet<Ipv4Addr> = open.into_values().collect();
        sightings.add(&brief, now, &mut open, &mut wanted);
        claims.route(&brief.routed);
        claims.release(&open, &wanted);
        if is_last {
            return;
        }
        claims.advance(&wanted, now);
        if tell(telling, claims.told()) {
            host.urgent.notify_one();
        }
    }
}

/// When each node last answered.
#[derive(Debug, Default)]
struct Masterships(BTreeMap<NodeId, (u64, Tick)>);

impl Masterships {
    /// Addresses at which nodes of this host serve as masters.
    fn open(&mut self, brief: &Brief, now: Tick) -> BTreeMap<NodeId, Ipv4Addr> {
        let mut open = BTreeMap::new();
        for report in &brief.reports {
            let report = report.borrow();
            let Some((report, state)) = report.as_ref().and_then(|r| Some((r, r.state.as_ref()?)))
            else {
                continue;
            };
            let answer = self.0.entry(report.node).or_insert((state.nonce, now));
            if answer.0 != state.nonce {
                *answer = (state.nonce, now);
            }
            // A long command keeps a node from answering, and promises of its replicas keep it the master meanwhile.
            let is_master = now.ms_since(answer.1.max(brief.heard)) < MASTERSHIP_MS;
            if let Some(SocketAddr::V4(endpoint)) = state.endpoint.filter(|_| is_master) {
                open.insert(report.node, *endpoint.ip());
            }
        }
        open
    }
}

#[cfg(test)]
mod tests;
