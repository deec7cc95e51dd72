//! Where clients read from a replica: a port beside the node address, with the password of the instance.
//! If the instance has TLS, this one port takes clients with and without TLS.
//!
//! It is open only while the node is a replica whose data is complete and of one instant. Writes are refused as by any
//! replica of Redis. Each change of role closes it with its clients, so that nobody goes on with a node that has become
//! something else; it comes back at the same port for as long as the process lives.
//!
//! The agent or the system chooses the port, unless the node has a client address of its own in every role (`sharded`).

use std::net::{SocketAddr, TcpListener};

use base::Tick;
use net::{Driver, ListenerId, TcpOptions};

use super::{Data, Replication, Role};
use crate::basics::listeners;
use crate::persistence::parts::Surroundings;

/// Pause between attempts to listen, ms.
const RETRY_MS: u64 = 1000;
/// The same at an address that is the node's own: whoever had it as its endpoint is about to leave it.
const FIXED_RETRY_MS: u64 = 100;

#[derive(Debug)]
pub(super) struct Readers {
    /// The address from node.conf; with port 0 the system chooses. `None`: clients read only at an address that is fixed.
    configured: Option<SocketAddr>,
    /// That of the node in every role: no other one will do.
    fixed: Option<SocketAddr>,
    /// `None`: this instance has none. Port 0 until the system has chosen one.
    address: Option<SocketAddr>,
    listener: Option<(ListenerId, SocketAddr)>,
    /// What the master was told.
    announced: Option<SocketAddr>,
    tried: Option<Tick>,
    /// The data is complete: clients may read, wherever they come from.
    pub(super) is_ready: bool,
}

impl Readers {
    pub(super) fn new(address: Option<SocketAddr>) -> Readers {
        Readers {
            configured: address,
            fixed: None,
            address,
            listener: None,
            announced: None,
            tried: None,
            is_ready: false,
        }
    }

    /// Listens at this address from the next turn on; `None`: at the configured address.
    pub(super) fn fix(&mut self, address: Option<SocketAddr>) {
        if self.fixed != address {
            self.fixed = address;
            self.address = address.or(self.configured);
            self.tried = None;
        }
    }

    /// Where clients can read at present.
    pub(super) fn served_at(&self) -> Option<SocketAddr> {
        self.listener.map(|(_, address)| address)
    }

    /// Where clients will read, for the master to tell them: a port is chosen now, if there is none yet.
    pub(super) fn announced(&mut self) -> Option<SocketAddr> {
        let address = self.address.as_mut()?;
        if address.port() == 0
            && let Ok(listener) = TcpListener::bind(*address)
            && let Ok(free) = listener.local_addr()
        {
            *address = free;
        }
        self.announced = Some(*address).filter(|address| address.port() > 0);
        self.announced
    }

    /// Takes no more clients; those that are there are the caller's to close.
    pub(super) fn close(&mut self, net: &mut Driver) {
        if let Some((listener, _)) = self.listener.take() {
            net.unlisten(listener);
        }
    }

    fn open(&mut self, around: &mut Surroundings<'_>, now: Tick) {
        let pause_ms = if self.fixed.is_some() { FIXED_RETRY_MS } else { RETRY_MS };
        let is_time = self.tried.is_none_or(|tried| now.ms_since(tried) >= pause_ms);
        let Some(address) = self.address.filter(|_| self.listener.is_none() && is_time) else {
            return;
        };
        let options = listeners::options(around.env.config.settings());
        let options = TcpOptions { offers_tls: true, ..options };
        match around.front.net.listen(address, &options) {
            Ok(listener) => {
                let address = around.front.net.local_address(listener).unwrap_or(address);
                tracing::info!(%address, "clients may read here");
                self.address = Some(address);
                self.listener = Some((listener, address));
                self.tried = None;
            }
            Err(error) => {
                if self.tried.replace(now).is_none() {
                    tracing::warn!(%address, %error, "clients cannot read from this replica");
                }
                if self.fixed.is_none() {
                    // Another process has taken the port. With port 0 the system chooses again.
                    self.address = self.configured;
                }
            }
        }
    }
}

impl Replication {
    /// Opens or closes the port for readers as the data allows.
    pub(super) fn serve_readers(&mut self, around: &mut Surroundings<'_>, now: Tick) {
        let is_complete = match (&self.role, &self.data) {
            (Role::Replica(upstream), Data::Running) => {
                let is_stale_fine = around.env.config.settings().replica_serve_stale_data;
                // Nothing is told before it was once level with its master in this epoch: what it holds may be set aside yet.
                self.followed == self.epoch && (upstream.is_up || is_stale_fine)
            }
            _ => false,
        };
        self.readers.is_ready = is_complete && self.farewell.is_none();
        // Its address was changed since it was opened.
        let served_at = self.readers.served_at();
        let is_elsewhere = served_at.is_some() && served_at != self.readers.address;
        if self.readers.is_ready && !is_elsewhere {
            self.readers.open(around, now);
            let served_at = self.readers.served_at();
            if served_at.is_some() && served_at != self.readers.announced {
                // Somebody took the port before it was opened: the master is told of the other one by a new link.
                let dialled = self.dial(around.keys, None);
                self.note(dialled);
            }
        } else if self.readers.listener.is_some() {
            self.readers.close(&mut around.front.net);
            around.front.close_clients();
        }
    }
}
