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
//! - Relays have their own threads, and at most three quarters of the agent's descriptors: the agent must go on renewing leases.

mod copy;
pub(crate) mod hop;
mod port;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;
use std::sync::Arc;
use std::{io, thread};

use api::RelayOrder;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;

use port::{Port, Shared};

const THREADS_MAX: usize = 4;
/// The agent raises its limit of descriptors up to this.
const DESCRIPTORS_MAX: u64 = 1 << 19;

/// The relays of this host.
#[derive(Debug)]
pub(crate) struct Relays {
    secret: String,
    own_address: IpAddr,
    ports: BTreeMap<SocketAddr, Port>,
    /// Started with the first port.
    threads: Option<Threads>,
}

#[derive(Debug)]
struct Threads {
    runtime: Runtime,
    shared: Arc<Shared>,
    ports_max: usize,
}

impl Relays {
    pub(crate) fn new(secret: String, own_address: IpAddr) -> Relays {
        Relays { secret, own_address, ports: BTreeMap::new(), threads: None }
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
        let Some(Threads { runtime, shared, ports_max }) = &self.threads else { return };
        let _entered = runtime.enter();
        for (address, targets) in wanted {
            if let Some(port) = self.ports.get(&address) {
                port.redirect(targets);
            } else if self.ports.len() < *ports_max {
                self.ports.insert(address, Port::start(address, targets, Arc::clone(shared)));
            }
        }
    }

    fn start_threads(&self) -> io::Result<Threads> {
        let limit = getrlimit(Resource::Nofile);
        let descriptors = limit.maximum.unwrap_or(u64::MAX).min(DESCRIPTORS_MAX);
        if limit.current.is_some_and(|current| current < descriptors) {
            setrlimit(Resource::Nofile, Rlimit { current: Some(descriptors), ..limit })?;
        }
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let threads = (cores / 4).clamp(1, THREADS_MAX);
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads).thread_name("relay").enable_all().build()?;
        // A client takes two descriptors, and so does a port.
        let (clients_max, ports_max) = (descriptors as usize / 4, descriptors as usize / 8);
        let clients = Arc::new(Semaphore::new(clients_max));
        let shared = Shared { secret: self.secret.clone(), own_address: self.own_address, clients };
        Ok(Threads { runtime, shared: Arc::new(shared), ports_max })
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
