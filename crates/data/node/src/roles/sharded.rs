//! What the routes of an instance with several shards mean for the node's role: whom it may answer, and where.
//!
//! Such an instance has its endpoint at its proxies. Clients that speak with a node directly reach it at one address in every
//! role: as master it is the endpoint, as replica the port for readers. Proxies come to the node address, and are served
//! whenever the role allows it, whether that address can be opened or not.

use std::net::SocketAddr;

use base::Endpoint;
use base::routes::Routes;

use super::{Replication, Role};
use crate::policies::sharding::{Standing, own_node};

/// Where clients reach a node in every role.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientAddress {
    /// By node.conf.
    configured: Option<SocketAddr>,
    /// By the routes, which a node may hear of after its start.
    routed: Option<SocketAddr>,
}

impl ClientAddress {
    fn get(self) -> Option<SocketAddr> {
        self.routed.or(self.configured)
    }
}

impl Replication {
    /// Serves clients at this address in every role (`pollux-client`).
    pub(crate) fn keep_client_address(&mut self, address: Option<SocketAddr>) {
        self.client.configured = address;
        self.readers.fix(self.client.get());
    }

    /// Takes note of a slot map; `false`: it has that one, or a newer one.
    pub(crate) fn hear_routes(&mut self, routes: &Routes) -> bool {
        if self.routes.is_some_and(|held| routes.version <= held) {
            return false;
        }
        self.routes = Some(routes.version);
        match own_node(routes, &self.identity.owner) {
            Some(node) => self.client.routed = Some(node.client),
            None if routes.shards.is_empty() => self.client.routed = None,
            // While its shard has no master, a node may be missing. It stays where it is.
            None => {}
        }
        self.readers.fix(self.client.get());
        true
    }

    /// Where a master serves clients that is told `ordered`.
    pub(super) fn endpoint(&self, ordered: Option<Endpoint>) -> Option<Endpoint> {
        let own = |address| Endpoint { address, is_vip: false };
        let routed = self.client.routed.map(own);
        routed.or(ordered).or(self.client.configured.map(own))
    }

    /// Whether the node serves clients at `address` in every role.
    pub(super) fn keeps(&self, address: SocketAddr) -> bool {
        self.client.get() == Some(address)
    }

    /// Whom the node may answer now, if its instance has several shards.
    pub(crate) fn standing(&self) -> Standing {
        match &self.role {
            // A new order is carried out after the commands of this turn.
            _ if self.order.is_some() => Standing::None,
            Role::Master(mastership) if mastership.is_serving() => Standing::Master,
            Role::Replica(_) if self.readers.is_ready => Standing::Replica,
            Role::None | Role::Master(_) | Role::Replica(_) => Standing::None,
        }
    }
}
