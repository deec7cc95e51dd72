//! The Sentinel port: clients that follow a master by the protocol of Redis Sentinel find it here.
//!
//! ```text
//!   client --RESP--> session -> command, query --> picture(State)           answers
//!                       ^--------- broadcast <---- news(State, State')      subscriptions
//!                                  standing: is State still true?
//!   client --DNS--> dns ------------^
//! ```
//!
//! Invariants
//! - Answers and news are made of this server's own applied state, whoever leads; a server that cannot confirm it names
//!   only masters that answer it (probe.rs), so that clients ask the next server for the others.
//! - What one client may send, hold and leave unread is bounded; so is the number of clients.
//! - Nothing here changes the state but SENTINEL FAILOVER, which asks the leader for a switchover.

mod command;
mod dns;
mod failover;
mod news;
mod picture;
mod probe;
mod query;
mod reference;
mod session;
mod standing;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::{ClusterId, NodeId};
use cluster::state::State;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;

use crate::consensus::ServerId;
use crate::controller::Controller;
use crate::peers::Peers;
use crate::strangers::{Tally, affordable};
pub use dns::DnsOptions;
use news::Message;
use session::Line;
use standing::Standing;

/// Connections at one Sentinel port, if the limit of open files allows them.
const CLIENTS_COUNT_MAX: usize = 2000;
/// News that a subscriber may have left unread before it is given up.
const NEWS_COUNT_MAX: usize = 1024;
/// Pause between attempts to listen at a port that somebody else holds, and after an error of `accept`.
const RETRY: Duration = Duration::from_secs(1);

/// The Sentinel ports of a cluster.
#[derive(Clone, Default)]
pub struct SentinelOptions {
    /// Where each config server listens, this one included.
    pub addresses: BTreeMap<ServerId, SocketAddr>,
    /// `requirepass` of Redis Sentinel. Without one whoever reaches the port may ask, and this host may act.
    pub password: Option<String>,
    /// Where this server answers for the names of instances, if it does.
    pub dns: Option<DnsOptions>,
}

impl std::fmt::Debug for SentinelOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SentinelOptions")
            .field("addresses", &self.addresses)
            .field("dns", &self.dns)
            .finish_non_exhaustive()
    }
}

/// What all sessions share.
#[derive(Debug)]
struct Desk {
    controller: Arc<Controller>,
    cluster: ClusterId,
    own_id: ServerId,
    options: SentinelOptions,
    peers: Peers,
    standing: watch::Receiver<Standing>,
    news: broadcast::Sender<Arc<Message>>,
    clients: Mutex<BTreeMap<u64, Line>>,
    clients_made: AtomicU64,
    commands: AtomicU64,
    begun: Instant,
}

impl Desk {
    fn state(&self) -> Arc<State> {
        self.controller.consensus.state()
    }

    fn standing(&self) -> Standing {
        self.standing.borrow().clone()
    }

    fn clients(&self) -> MutexGuard<'_, BTreeMap<u64, Line>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The Sentinel ports of all config servers; until the cluster has told them, those that this one was started with.
    fn addresses(&self) -> BTreeMap<ServerId, SocketAddr> {
        match &self.state().sentinels {
            known if known.is_empty() => self.options.addresses.clone(),
            known => known.clone(),
        }
    }

    /// Config servers that must agree on a change of master.
    fn quorum(&self) -> usize {
        self.controller.consensus.servers().members.len() / 2 + 1
    }

    /// The id of a node, as long as the run ids of Redis, and the same after each start.
    fn node_id(&self, node: Option<NodeId>) -> String {
        format!("{}{:08x}", self.cluster, node.map_or(0, |node| node.0))
    }

    /// The id of a config server; no node has it.
    fn server_id(&self, server: ServerId) -> String {
        format!("{}c{server:07x}", self.cluster)
    }
}

/// Serves the Sentinel port of server `own_id` until it is aborted.
pub(crate) async fn serve(
    controller: Arc<Controller>,
    cluster: ClusterId,
    options: SentinelOptions,
    peers: Peers,
) {
    let own_id = controller.consensus.servers().own_id;
    let Some(address) = options.addresses.get(&own_id).copied() else { return };
    let (tell_standing, standing) = watch::channel(Standing::new());
    let (news, _) = broadcast::channel(NEWS_COUNT_MAX);
    let dns = options.dns.clone();
    let desk = Arc::new(Desk {
        controller: Arc::clone(&controller),
        cluster,
        own_id,
        options,
        peers: peers.clone(),
        standing,
        news,
        clients: Mutex::default(),
        clients_made: AtomicU64::new(0),
        commands: AtomicU64::new(0),
        begun: Instant::now(),
    });
    // Dropped with this future: nothing of it outlives the server.
    let mut tasks = JoinSet::new();
    tasks.spawn(probe::watch_masters(Arc::clone(&controller), tell_standing.clone()));
    tasks.spawn(standing::watch_standing(controller, peers, tell_standing));
    tasks.spawn(announce(Arc::clone(&desk)));
    if let Some(dns) = dns {
        tasks.spawn(dns::serve(Arc::clone(&desk), dns));
    }
    let listener = listen(address).await;
    static REFUSED: Tally = Tally::new("no connection could be taken at the Sentinel port");
    let count_max = affordable(CLIENTS_COUNT_MAX);
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => welcome(&desk, stream, peer, &mut tasks, count_max),
            Err(error) => {
                REFUSED.note(error);
                tokio::time::sleep(RETRY).await;
            }
        }
        while tasks.try_join_next().is_some() {}
    }
}

/// A taken port is waited for: the config server has more important things to do than to end for it.
async fn listen(address: SocketAddr) -> TcpListener {
    let mut is_told = false;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "the Sentinel port is open");
                return listener;
            }
            Err(error) if !is_told => {
                tracing::error!(%address, %error, "cannot listen at the Sentinel port; trying on");
                is_told = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY).await;
    }
}

fn welcome(
    desk: &Arc<Desk>,
    stream: TcpStream,
    peer: SocketAddr,
    tasks: &mut JoinSet<()>,
    count_max: usize,
) {
    static CROWDED: Tally = Tally::new("too many connections at the Sentinel port");
    if desk.clients().len() >= count_max {
        CROWDED.note(peer);
        // The oldest connection that has asked nothing makes room.
        let silent = desk.clients().values_mut().find_map(|line| line.silent.take());
        let Some(silent) = silent else {
            // It fits into an empty socket; nobody waits until it is read.
            let _ = stream.try_write(b"-ERR max number of clients reached\r\n");
            return;
        };
        silent.abort();
    }
    let id = desk.clients_made.fetch_add(1, Ordering::Relaxed) + 1;
    let desk = Arc::clone(desk);
    match session::Session::begin(&desk, id, &stream, peer) {
        Ok(session) => {
            let task = tasks.spawn(session.run(Arc::clone(&desk), stream));
            // It may have asked something already.
            if let Some(line) = desk.clients().get_mut(&id)
                && line.command == session::NO_COMMAND
            {
                line.silent = Some(task);
            }
        }
        Err(error) => tracing::debug!(%peer, %error, "gone at once"),
    }
}

/// Tells subscribers what changes in the applied state, and whether it can be trusted.
async fn announce(desk: Arc<Desk>) {
    let tell = |message: Message| {
        // Nobody listens: nobody needs to know.
        let _ = desk.news.send(Arc::new(message));
    };
    let mut states = desk.controller.consensus.watch();
    let mut standing = desk.standing.clone();
    // What the log holds from before this start is no news.
    if standing.wait_for(|standing| standing.age().is_some()).await.is_err() {
        return;
    }
    let mut told = Arc::clone(&states.borrow_and_update());
    let mut is_lost = false;
    let mut look = tokio::time::interval(RETRY);
    loop {
        tokio::select! {
            changed = states.changed() => {
                if changed.is_err() {
                    return;
                }
                let state = Arc::clone(&states.borrow_and_update());
                news::news(&told, &state, desk.quorum()).into_iter().for_each(tell);
                told = state;
            }
            _ = look.tick() => {}
        }
        if is_lost != desk.standing().age().is_none() {
            is_lost = !is_lost;
            tell(match is_lost {
                true => Message::new("+tilt", "#tilt mode entered"),
                false => Message::new("-tilt", "#tilt mode exited"),
            });
        }
    }
}
