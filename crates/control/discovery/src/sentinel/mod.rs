//! The Sentinel port: clients that speak the protocol of Redis Sentinel find their master here.
//!
//! ```text
//!   client --RESP--> session -> command, query --> view(State)              replies
//!                       ^--------- broadcast <---- events(State, State')    subscriptions
//! ```

mod command;
mod events;
mod failover;
mod query;
mod reference;
mod session;
mod tls;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::{ClusterId, NodeId};
use events::Message;
use perimeter::inbound::affordable;
use perimeter::throttle::ThrottledWarning;
use planner::state::State;
use session::ClientInfo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;

use crate::freshness::Freshness;
use crate::options::SentinelOptions;
use crate::server::{ConfigServer, ServerId};

/// The most connections at one Sentinel port, if the limit of open files allows that many.
const CLIENTS_COUNT_MAX: usize = 2000;
/// A subscriber with more unread messages than this is disconnected.
const UNREAD_COUNT_MAX: usize = 1024;
/// The pause after a failed `bind` or `accept`.
const RETRY: Duration = Duration::from_secs(1);

/// What all sessions share.
#[derive(Debug)]
struct Sentinel {
    server: Arc<dyn ConfigServer>,
    cluster: ClusterId,
    own_id: ServerId,
    options: SentinelOptions,
    freshness: watch::Receiver<Freshness>,
    messages: broadcast::Sender<Arc<Message>>,
    clients: Mutex<BTreeMap<u64, ClientInfo>>,
    clients_made: AtomicU64,
    commands: AtomicU64,
    begun: Instant,
    certificates: tls::Certificates,
}

impl Sentinel {
    fn state(&self) -> Arc<State> {
        self.server.state()
    }

    fn freshness(&self) -> Freshness {
        self.freshness.borrow().clone()
    }

    fn clients(&self) -> MutexGuard<'_, BTreeMap<u64, ClientInfo>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The Sentinel ports of all config servers. Until the state lists them, the ports from the options are used.
    fn addresses(&self) -> BTreeMap<ServerId, SocketAddr> {
        match &self.state().sentinels {
            known if known.is_empty() => self.options.addresses.clone(),
            known => known.clone(),
        }
    }

    /// Config servers that must agree on a change of master.
    fn quorum(&self) -> usize {
        self.server.members().len() / 2 + 1
    }

    /// The id of a node. It has the length of a Redis run id, and stays the same across restarts.
    fn node_id(&self, node: Option<NodeId>) -> String {
        format!("{}{:08x}", self.cluster, node.map_or(0, |node| node.0))
    }

    /// The id of a config server, which differs from all ids of nodes.
    fn server_id(&self, server: ServerId) -> String {
        format!("{}c{server:07x}", self.cluster)
    }
}

/// Serves the Sentinel port at `address` until the future is dropped.
pub(crate) async fn serve(
    server: Arc<dyn ConfigServer>,
    cluster: ClusterId,
    address: SocketAddr,
    options: SentinelOptions,
    freshness: watch::Receiver<Freshness>,
) {
    let sentinel = Arc::new(Sentinel {
        own_id: server.id(),
        server,
        cluster,
        options,
        freshness,
        messages: broadcast::channel(UNREAD_COUNT_MAX).0,
        clients: Mutex::default(),
        clients_made: AtomicU64::new(0),
        commands: AtomicU64::new(0),
        begun: Instant::now(),
        certificates: tls::Certificates::default(),
    });
    let mut tasks = JoinSet::new();
    tasks.spawn(announce(Arc::clone(&sentinel)));
    let listener = listen(address).await;
    static REFUSED: ThrottledWarning =
        ThrottledWarning::new("no connection could be taken at the Sentinel port");
    let count_max = affordable(CLIENTS_COUNT_MAX);
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => admit(&sentinel, stream, peer, &mut tasks, count_max),
            Err(error) => {
                REFUSED.note(error);
                tokio::time::sleep(RETRY).await;
            }
        }
        while tasks.try_join_next().is_some() {}
    }
}

/// Retries until the port is free: a busy Sentinel port must not stop the config server.
async fn listen(address: SocketAddr) -> TcpListener {
    let mut is_logged = false;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "the Sentinel port is open");
                return listener;
            }
            Err(error) if !is_logged => {
                tracing::error!(%address, %error, "cannot listen at the Sentinel port; trying on");
                is_logged = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY).await;
    }
}

fn admit(
    sentinel: &Arc<Sentinel>,
    stream: TcpStream,
    peer: SocketAddr,
    tasks: &mut JoinSet<()>,
    count_max: usize,
) {
    static CROWDED: ThrottledWarning =
        ThrottledWarning::new("too many connections at the Sentinel port");
    if sentinel.clients().len() >= count_max {
        CROWDED.note(peer);
        // The oldest connection that has sent no command is closed to make room.
        let silent = sentinel.clients().values_mut().find_map(|line| line.silent.take());
        let Some(silent) = silent else {
            // The error fits into the empty send buffer, so the write does not block.
            let _ = stream.try_write(b"-ERR max number of clients reached\r\n");
            return;
        };
        silent.abort();
    }
    let id = sentinel.clients_made.fetch_add(1, Ordering::Relaxed) + 1;
    let sentinel = Arc::clone(sentinel);
    match session::Session::begin(&sentinel, id, &stream, peer) {
        Ok(session) => {
            let task = tasks.spawn(session.run(Arc::clone(&sentinel), stream));
            // The client may have sent a command already.
            if let Some(line) = sentinel.clients().get_mut(&id)
                && line.command == session::NO_COMMAND
            {
                line.silent = Some(task);
            }
        }
        Err(error) => tracing::debug!(%peer, %error, "gone at once"),
    }
}

/// Publishes changes of the applied state, and whether that state can be trusted.
async fn announce(sentinel: Arc<Sentinel>) {
    let publish = |message: Message| {
        // Sending fails only if there is no subscriber.
        let _ = sentinel.messages.send(Arc::new(message));
    };
    let mut states = sentinel.server.watch();
    let mut freshness = sentinel.freshness.clone();
    // Changes from before this start are not published.
    if freshness.wait_for(|freshness| freshness.age().is_some()).await.is_err() {
        return;
    }
    let mut published = Arc::clone(&states.borrow_and_update());
    let mut is_lost = false;
    let mut look = tokio::time::interval(RETRY);
    loop {
        tokio::select! {
            changed = states.changed() => {
                if changed.is_err() {
                    return;
                }
                let state = Arc::clone(&states.borrow_and_update());
                let has_ca = !state.client_authorities.is_empty();
                for has_tls in [false].into_iter().chain(has_ca.then_some(true)) {
                    let messages = events::messages_between(&published, &state, sentinel.quorum(), has_tls);
                    messages.into_iter().for_each(|message| publish(message.only_for(has_tls)));
                }
                published = state;
            }
            _ = look.tick() => {}
        }
        if is_lost != sentinel.freshness().age().is_none() {
            is_lost = !is_lost;
            publish(match is_lost {
                true => Message::new("+tilt", "#tilt mode entered"),
                false => Message::new("-tilt", "#tilt mode exited"),
            });
        }
    }
}
