//! Endpoints: where clients find the master of an instance, or its proxies, and that no two want the same place.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use api::{Edition, EventKind, HOST_BIND, ROUTED, endpoint};
use base::endpoint::VIP;
use base::{Endpoint, UnixMs};

use crate::instances::model::SpecChange;
use crate::placement::addresses::{self, TLS_PORT, is_same_place};
use crate::placement::model::Proxy;
use crate::state::{Command, Instance, Node, Rejected, State};
use crate::zones::model::ZoneChange;

impl Instance {
    /// The address of its endpoint, if it moves between hosts: in one network, or routed.
    pub fn vip(&self) -> Option<Ipv4Addr> {
        match self.fixed()? {
            Endpoint { address: SocketAddr::V4(address), is_vip: true } => Some(*address.ip()),
            Endpoint { .. } => None,
        }
    }

    /// The address of its endpoint, if it is routed.
    pub fn routed(&self) -> Option<Ipv4Addr> {
        self.vip().filter(|_| self.endpoint.starts_with(ROUTED))
    }

    /// The address of its endpoint, if that address moves between the hosts of proxies in one network.
    pub fn proxy_vip(&self) -> Option<Ipv4Addr> {
        self.vip().filter(|_| self.edition == api::Edition::Cluster && self.routed().is_none())
    }

    /// Port of its endpoint.
    pub fn port(&self) -> Option<u16> {
        addresses::port_of(&self.endpoint)
    }

    /// Port at which its clients may speak TLS, at the address of the endpoint.
    pub fn tls_port(&self) -> Option<u16> {
        addresses::tls_port(&self.params)
    }

    /// The instance's endpoint with the address `bind` (see [`check_bind`](api::check_bind)). `None`: the address is unchanged.
    pub fn rebound(&self, bind: &str) -> Option<String> {
        let endpoint = endpoint(bind, self.port()?);
        (endpoint != self.endpoint).then_some(endpoint)
    }

    /// Its endpoint with another port; `None`: it has that already.
    pub fn with_port(&self, port: u16) -> Option<String> {
        let (bind, _) = self.endpoint.rsplit_once(':')?;
        let endpoint = format!("{bind}:{port}");
        (endpoint != self.endpoint).then_some(endpoint)
    }

    /// The endpoint, if it is the same on whichever host the master is.
    pub(crate) fn fixed(&self) -> Option<Endpoint> {
        addresses::fixed(&self.endpoint)
    }
}

impl State {
    /// `ip:port` at which clients find the master of the instance while it is on `host`, or the proxies there.
    pub fn endpoint_on(&self, instance: &Instance, host: &str) -> String {
        // A plain address keeps the spelling of its user.
        let is_literal = !instance.endpoint.starts_with(HOST_BIND)
            && instance.fixed().is_none_or(|it| !it.is_vip);
        let address = self.address_on(instance, host).filter(|_| !is_literal);
        address.map_or_else(|| instance.endpoint.clone(), |address| address.to_string())
    }

    /// The same as an address.
    pub(crate) fn address_on(&self, instance: &Instance, host: &str) -> Option<SocketAddr> {
        addresses::place_at(&instance.endpoint, || self.hosts.get(host)?.place.address)
    }

    /// The same for the hosts of all nodes of the instance, the master's first; in the cluster edition for those of its proxies, the
    /// ones that serve first. Never empty.
    pub fn endpoints(&self, instance: &Instance) -> Vec<String> {
        let mut found = Vec::new();
        let mut add = |endpoint: String| {
            if !found.contains(&endpoint) {
                found.push(endpoint);
            }
        };
        // Those of an instance that is only to get them do not have the endpoint yet.
        let has_proxies = |_: &&Proxy| instance.edition == Edition::Cluster;
        let mut proxies: Vec<&Proxy> =
            self.proxies_of(&instance.name).filter(has_proxies).collect();
        proxies.sort_by_key(|proxy| (!proxy.serves, proxy.id));
        proxies.iter().for_each(|proxy| add(self.proxies_at(instance, &proxy.host)));
        if proxies.is_empty() {
            let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
            let nodes = shards.flat_map(|shard| {
                let holder = shard.mastership.holder().map(|(node, _)| node);
                holder.into_iter().chain(shard.nodes.iter().copied())
            });
            let nodes = nodes.filter_map(|id| self.nodes.get(&id));
            nodes.for_each(|node| add(self.endpoint_on(instance, &node.host)));
        }
        if found.is_empty() {
            found.push(instance.endpoint.clone());
        }
        found
    }

    /// Where clients find proxies that serve; all of its proxies where none does.
    pub fn proxy_endpoints(&self, instance: &Instance) -> Vec<String> {
        let is_served = self.proxies_of(&instance.name).any(|proxy| proxy.serves);
        let named = self.proxies_of(&instance.name).filter(|proxy| proxy.serves || !is_served);
        let hosts: BTreeSet<&str> = named.map(|proxy| proxy.host.as_str()).collect();
        let count = if instance.vip().is_some() { 1 } else { hosts.len() };
        hosts.into_iter().take(count).map(|host| self.proxies_at(instance, host)).collect()
    }

    /// `ip:port` at which clients reach the proxies of the instance on `host`.
    pub(crate) fn proxies_at(&self, instance: &Instance, host: &str) -> String {
        match self.reached_on(instance, host).filter(|_| instance.vip().is_none()) {
            Some(address) => address.to_string(),
            None => self.endpoint_on(instance, host),
        }
    }

    /// The endpoint on `host`; where it is at all addresses of the host, or at a routed one, the address by which other hosts know it.
    pub(crate) fn reached_on(&self, instance: &Instance, host: &str) -> Option<SocketAddr> {
        let mut endpoint = self.address_on(instance, host)?;
        if endpoint.ip().is_unspecified() || instance.routed().or(instance.proxy_vip()).is_some() {
            let address = self.hosts.get(host).and_then(|host| host.place.address);
            endpoint.set_ip(address.unwrap_or(Ipv4Addr::LOCALHOST.into()));
        }
        Some(endpoint)
    }

    /// Where the node listens for clients when it is master: at a port of its own, or at the endpoint of its instance.
    pub fn listens_at(&self, node: &Node) -> Option<SocketAddr> {
        let instance = self.instance_of(node.shard)?;
        self.own_port(node).or_else(|| self.address_on(instance, &node.host))
    }

    /// Where the node listens for clients whatever its role, if it has a port of its own. Routes name the same address.
    pub fn own_port(&self, node: &Node) -> Option<SocketAddr> {
        let port = node.client?;
        let endpoint = self.reached_on(self.instance_of(node.shard)?, &node.host)?;
        Some(SocketAddr::new(endpoint.ip(), port))
    }

    /// Refuses an endpoint that would be in the way of another instance, or of a host.
    pub(crate) fn check_endpoint(&self, instance: &Instance) -> Result<(), Rejected> {
        if let Some(vip) = instance.vip() {
            let owner = self.hosts.iter().find(|(_, host)| host.place.address == Some(vip.into()));
            if let Some((name, _)) = owner {
                return Err(Rejected::Conflict(format!("{vip} is the address of host {name}")));
            }
        }
        let is_there = |node: &&Node| {
            let Some(own) = self.own_port(node) else { return false };
            let wanted = self.endpoint_on(instance, &node.host).parse::<SocketAddr>();
            wanted.is_ok_and(|wanted| is_same_place(own, wanted))
        };
        if let Some(node) = self.nodes.values().find(is_there) {
            let port = instance.port().unwrap_or_default();
            let text = format!("port {port} belongs to {}: choose another port", node.id);
            return Err(Rejected::Conflict(text));
        }
        for other in self.instances.values().filter(|other| other.name != instance.name) {
            if self.is_same_endpoint(other, instance) {
                let endpoint =
                    instance.endpoint.trim_start_matches(VIP).trim_start_matches(ROUTED).to_owned();
                return Err(Rejected::EndpointTaken { endpoint, owner: other.name.clone() });
            }
            if let Some(address) = parted(instance, other) {
                return Err(Rejected::Conflict(format!(
                    "{address} belongs to instance {}, whose master may be on another host",
                    other.name
                )));
            }
        }
        Ok(())
    }

    /// Refuses a command after which a `tls-port` would be the port of another instance, or of a node.
    pub(crate) fn check_tls(&self, command: &Command) -> Result<(), Rejected> {
        let Some((name, endpoint, tls_port)) = self.served_after(command) else { return Ok(()) };
        if let Some(clash) = addresses::tls_clash(self, name, endpoint, tls_port) {
            return Err(clash);
        }
        let Some(tls_port) = tls_port else { return Ok(()) };
        let at = |node: &Node| {
            let own = self.own_port(node).filter(|own| own.port() == tls_port)?;
            let served = addresses::place(endpoint, self.hosts.get(&node.host)?)?;
            is_same_place(own, SocketAddr::new(served.ip(), tls_port)).then_some((own, node.shard))
        };
        let Some((at, shard)) = self.nodes.values().find_map(at) else { return Ok(()) };
        let owner = self.instance_of(shard).map(|instance| instance.name.clone());
        let (endpoint, owner) = (at.to_string(), owner.unwrap_or_default());
        Err(Rejected::EndpointTaken { endpoint, owner })
    }

    /// The instance whose clients are served elsewhere after the command: its name, its endpoint and its `tls-port`.
    fn served_after<'a>(&'a self, command: &'a Command) -> Option<(&'a str, &'a str, Option<u16>)> {
        match command {
            Command::CreateInstance { name, endpoint, params, .. } => {
                Some((name.as_str(), endpoint.as_str(), addresses::tls_port(params)))
            }
            Command::CreateCluster { instance, .. }
            | Command::CreateFrom { instance, .. }
            | Command::ChangeZones(ZoneChange::Create { instance, .. })
            | Command::ChangeSpecs(SpecChange::Create { instance, .. }) => {
                self.served_after(instance)
            }
            Command::SetEndpoint { name, endpoint } => {
                Some((name.as_str(), endpoint.as_str(), self.instances.get(name)?.tls_port()))
            }
            Command::ChangeSettings { name, params, .. } => {
                let port = params.get(TLS_PORT)?.as_ref().and_then(|port| addresses::port(port));
                Some((name.as_str(), self.instances.get(name)?.endpoint.as_str(), port))
            }
            _ => None,
        }
    }

    /// Whether two instances would want the same port of a host.
    fn is_same_endpoint(&self, a: &Instance, b: &Instance) -> bool {
        let clash = |host: &String| {
            let address = |instance| self.address_on(instance, host);
            address(a).zip(address(b)).is_some_and(|(a, b)| is_same_place(a, b))
        };
        a.endpoint == b.endpoint || a.port() == b.port() && self.hosts.keys().any(clash)
    }

    pub(crate) fn set_endpoint(
        &mut self,
        at: UnixMs,
        name: &str,
        endpoint: &str,
    ) -> Result<Option<u64>, Rejected> {
        let found = self.instances.get(name).filter(|instance| !instance.deleting);
        let found = found.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let changed = Instance { endpoint: endpoint.to_owned(), ..found.clone() };
        self.check_endpoint(&changed)?;
        let shown = |instance| self.endpoints(instance).into_iter().next().unwrap_or_default();
        let message = format!("endpoint of {name}: {} (was {})", shown(&changed), shown(found));
        self.instances.insert(name.to_owned(), changed);
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }
}

/// An address that both want, on whatever ports, and that goes with the master of one: the other's may be elsewhere.
fn parted(a: &Instance, b: &Instance) -> Option<IpAddr> {
    let (a, b) = (a.fixed()?, b.fixed()?);
    (a.address.ip() == b.address.ip() && (a.is_vip || b.is_vip)).then_some(a.address.ip())
}
