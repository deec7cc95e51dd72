//! Relays: a host without the master or a proxy of an instance accepts its clients, and passes them on.
//!
//! ```text
//!   client --> port --hop--> agent of the serving host --socket--> master or proxy
//!               '-- copy: bytes in both directions, also those of TLS, unread
//! ```
//!
//! Invariants
//! - A port is open only while a target answers. So a load balancer and a client with a list of addresses avoid a host that is cut off.
//! - A port is free as soon as its order has ended: the new master of this host needs it.
//! - Connections outlast a restart of the agent (`handover`). The ports are closed meanwhile.
//! - Relays have their own threads, and at most three quarters of the agent's descriptors: the agent must go on renewing leases.

mod copy;
pub(crate) mod handover;
pub(crate) mod hop;
mod port;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use api::RelayOrder;
use base::ClusterId;
use rustix::process::{Resource, getrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;

use handover::Parked;
use port::{Port, Shared};

const THREADS_MAX: usize = 4;
/// A higher limit of descriptors allows no further clients.
const DESCRIPTORS_MAX: u64 = 1 << 19;
/// How long an agent that ends waits for its connections to stop copying.
const PARK_MAX: Duration = Duration::from_secs(1);

/// The relays of this host.
#[derive(Debug)]
pub(crate) struct Relays {
    secret: String,
    own_address: IpAddr,
    /// The abstract socket of the process that holds the connections between two agents.
    holder: String,
    ports: BTreeMap<SocketAddr, Port>,
    /// Started with the first port.
    threads: Option<Threads>,
}

#[derive(Debug)]
struct Threads {
    runtime: Runtime,
    shared: Arc<Shared>,
    clients_max: u32,
    ports_max: usize,
}

impl Relays {
    pub(crate) fn new(cluster: ClusterId, secret: String, own_address: IpAddr) -> Relays {
        let holder = format!("pollux/relay/1/{cluster}/{own_address}");
        Relays { secret, own_address, holder, ports: BTreeMap::new(), threads: None }
    }

    /// When this returns, the ports that are not among the orders are free.
    pub(crate) fn instruct(&mut self, orders: &[RelayOrder]) {
        let wanted = BTreeMap::from_iter(orders.iter().map(|order| (order.listen, &order.to)));
        self.ports.retain(|address, _| wanted.contains_key(address));
        if self.threads.is_none() && !wanted.is_empty() {
            let started = self.start_threads();
            self.threads =
                started.inspect_err(|error| tracing::error!(%error, "no relay can start")).ok();
        }
        let Some(Threads { runtime, shared, ports_max, .. }) = &self.threads else { return };
        let _entered = runtime.enter();
        for (address, targets) in wanted {
            if let Some(port) = self.ports.get(&address) {
                port.redirect(targets);
            } else if self.ports.len() < *ports_max {
                self.ports.insert(address, Port::start(address, targets, Arc::clone(shared)));
            }
        }
    }

    /// Continues the connections of the former agent. Call it after the first orders.
    pub(crate) fn take_over(&self) {
        let parked = handover::take(&self.holder);
        let parked = parked.inspect_err(|error| tracing::warn!(%error, "relayed clients are lost"));
        let _entered = self.threads.as_ref().map(|threads| threads.runtime.enter());
        for connection in parked.unwrap_or_default() {
            if let Some(port) = self.ports.get(&connection.port) {
                port.adopt(connection);
            }
        }
    }

    /// Closes the ports, and leaves the connections to the next agent. `program` runs the holder.
    pub(crate) async fn hand_over(&mut self, program: &Path) {
        let parked = self.park().await;
        if !parked.is_empty() {
            match handover::give(&self.holder, program, &parked) {
                Ok(()) => {
                    tracing::info!("{} relayed clients wait for the next agent", parked.len())
                }
                Err(error) => tracing::warn!(%error, "relayed clients are disconnected"),
            }
        }
    }

    async fn park(&mut self) -> Vec<Parked> {
        let Some(Threads { shared, clients_max, .. }) = &self.threads else { return Vec::new() };
        let (parking, mut parked) = mpsc::unbounded_channel();
        shared.parking.send_replace(Some(parking));
        self.ports.clear();
        drop(timeout(PARK_MAX, shared.clients.acquire_many(*clients_max)).await);
        parked.close();
        std::iter::from_fn(|| parked.try_recv().ok()).collect()
    }

    fn start_threads(&self) -> io::Result<Threads> {
        let limit = getrlimit(Resource::Nofile).current;
        let descriptors = limit.unwrap_or(u64::MAX).min(DESCRIPTORS_MAX) as u32;
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let threads = (cores / 4).clamp(1, THREADS_MAX);
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads).thread_name("relay").enable_all().build()?;
        // A client takes two descriptors, and so does a port.
        let (clients_max, ports_max) = (descriptors / 4, descriptors as usize / 8);
        let shared = Shared {
            secret: self.secret.clone(),
            own_address: self.own_address,
            clients: Arc::new(Semaphore::new(clients_max as usize)),
            parking: watch::Sender::new(None),
        };
        Ok(Threads { runtime, shared: Arc::new(shared), clients_max, ports_max })
    }

    /// The addresses at which relays listen now.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = SocketAddr> {
        self.ports.iter().filter(|(_, port)| port.is_open()).map(|(address, _)| *address)
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        // The agent's own runtime must not wait for these threads.
        if let Some(threads) = self.threads.take() {
            threads.runtime.shutdown_background();
        }
    }
}
