//! The proxy as a process: the agent's port and the prober on the calling thread, the peers thread, and the workers.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use net::{Backend, Driver, TcpOptions, Wake};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{info, warn};

use crate::agent_port::AgentPort;
use crate::client_ids::ClientIds;
use crate::conf::Conf;
use crate::coordinator::Regrouper;
use crate::handover;
use crate::hub::{Hub, Phase, View};
use crate::peers::Peers;
use crate::prober::Prober;
use crate::settings::Settings;
use crate::worker::Worker;

/// How often the proxy looks whether its workers live, and whether it may end.
const LOOK: Duration = Duration::from_millis(100);

/// Why a proxy does not run, or no longer.
#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error("cannot listen for the agent: {0}")]
    Listen(io::Error),
    #[error("a worker has failed: {0}")]
    Worker(io::Error),
    #[error("a worker has panicked")]
    Panic,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A proxy that hears its agent. It takes clients when it was told where, and who has which slots.
#[derive(Debug)]
pub struct Proxy {
    conf: Arc<Conf>,
    port: AgentPort,
    address: SocketAddr,
    hub: Arc<Hub>,
    wake: Wake,
    workers: Vec<JoinHandle<io::Result<()>>>,
}

/// Ends a running proxy from another thread: a signal's, for example.
#[derive(Clone, Debug)]
pub struct Stopper {
    hub: Arc<Hub>,
    wake: Wake,
}

impl Stopper {
    pub fn stop(&self) {
        self.hub.change(|view| view.phase = Phase::Ended);
        if let Err(error) = self.wake.wake() {
            // It looks again soon.
            warn!(%error, "the proxy could not be woken");
        }
    }
}

impl Proxy {
    /// Listens for the agent, on loopback. `dir` is the directory of the proxy.
    pub fn open(dir: &Path, conf: Conf) -> Result<Proxy, ProxyError> {
        let clients_max = provide_descriptors();
        if let Some(credentials) = &conf.credentials {
            credentials.keep_fresh(|news| match news {
                Ok(seal) => info!(seal, "new credentials"),
                Err(error) => warn!(%error, "new credentials cannot be used; the old ones stay"),
            })?;
        }
        let mut net = Driver::with(Backend::Epoll)?;
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = net.listen(loopback, &TcpOptions::default()).map_err(ProxyError::Listen)?;
        let address = net.local_address(listener).unwrap_or(loopback);
        info!(proxy = %conf.proxy, dir = %dir.display(), %address, "waiting for orders");
        let ids = ClientIds::open(dir, conf.proxy);
        let hub = Arc::new(Hub::new(View::without_orders()).with_ids(ids));
        let conf = Arc::new(conf);
        let wake = net.wake_handle();
        let port = AgentPort::new(net, Arc::clone(&conf), Arc::clone(&hub), clients_max);
        Ok(Proxy { conf, port, address, hub, wake, workers: Vec::new() })
    }

    /// Where the agent is heard.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn stopper(&self) -> Stopper {
        Stopper { hub: Arc::clone(&self.hub), wake: self.wake.clone() }
    }

    /// Does as ordered until `POLLUX SHUTDOWN`, the end of a drain, or a [`Stopper`].
    pub fn run(mut self) -> Result<(), ProxyError> {
        let mut prober = Prober::new(Arc::clone(&self.conf), Arc::clone(&self.hub))?;
        let peers = Peers::new(Arc::clone(&self.conf), Arc::clone(&self.hub))?;
        let peers = thread::Builder::new().name("peers".to_owned()).spawn(move || peers.run())?;
        if let Err(error) = handover::listen(Arc::clone(&self.conf), Arc::clone(&self.hub)) {
            warn!(%error, "cannot take the clients of other proxies");
        }
        let mut regrouper = Regrouper::default();
        while self.port.turn(LOOK)? {
            prober.turn()?;
            regrouper.turn(&self.conf, &self.hub, prober.is_regroup_due());
            let settings = Arc::clone(&self.hub.view().settings);
            if settings.is_told {
                self.start_workers(&settings)?;
            }
            if peers.is_finished() || self.workers.iter().any(JoinHandle::is_finished) {
                break;
            }
        }
        self.hub.change(|view| view.phase = Phase::Ended);
        for worker in self.workers.into_iter().chain([peers]) {
            worker.join().map_err(|_| ProxyError::Panic)?.map_err(ProxyError::Worker)?;
        }
        info!("stopped");
        Ok(())
    }

    /// Starts workers until there are as many as wanted. Those that are too many stay for the clients that they have.
    fn start_workers(&mut self, settings: &Settings) -> Result<(), ProxyError> {
        while self.workers.len() < self.hub.view().threads() {
            let mut net = Driver::with(settings.backend)?;
            if let Some(why) = net.take_refusal().filter(|_| self.workers.is_empty()) {
                info!(%why, "no io_uring: epoll moves the bytes of clients");
            }
            let number = self.hub.add_worker(net.wake_handle());
            let (conf, hub) = (Arc::clone(&self.conf), Arc::clone(&self.hub));
            let work = move || Worker::new(net, number, conf, hub).run();
            let thread = thread::Builder::new().name(format!("worker-{number}")).spawn(work)?;
            self.workers.push(thread);
        }
        Ok(())
    }
}

/// Allows as many connections as the system does. Returns how many clients may come: a quarter of the descriptors is for links to
/// shards.
fn provide_descriptors() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let wanted = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, wanted) {
        warn!(%error, "the limit of open files stays as it is");
    }
    getrlimit(Resource::Nofile).current.map_or(u64::MAX, |count| count - count / 4)
}
