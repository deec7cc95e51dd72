//! New instances: their shards, the hosts of their nodes and proxies, and the ports at which clients reach the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api::{Edition, EventKind, size_text};
use base::{NodeId, ShardId, SlotSet, UnixMs};

use crate::exclusions::Feature;
use crate::instances::model::Settings;
use crate::placement::addresses::is_same_place;
use crate::placement::choice::{Spot, hosts_for_proxies, region, spread, spread_shards};
use crate::state::{Command, Instance, Rejected, Shard, State};

/// The first node of an instance has a port so far above that of the endpoint, or so far below it where there is none above.
const PORTS_APART: u16 = 10_000;
/// Lower ones are for services of the system.
const PORT_MIN: u16 = 1024;

/// Where a new node is to be: its host, and the port that clients reach it at, if it has one of its own.
pub(crate) type Seat = (String, Option<u16>);

impl State {
    /// An instance with one shard, whose master has the endpoint.
    pub(crate) fn create_instance(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        let Command::CreateInstance { replicas, hash_seed, share_hosts, silent, .. } =
            command.without_zones().0
        else {
            unreachable!("{command:?} creates no instance")
        };
        let mut instance = self.new_instance(command)?;
        let count = 1 + usize::from(*replicas);
        self.check_new_zones(&instance, count, *share_hosts, silent)?;
        let free = self.free_spots(&instance, count, *share_hosts, silent)?;
        let hosts = spread(&free, count).into_iter();
        let seats: Vec<Seat> = hosts.map(|spot| (spot.host.to_owned(), None)).collect();
        instance.shards = vec![self.add_shard(&instance.name, SlotSet::all(), *hash_seed, seats)];
        Ok(Some(self.add_instance(at, instance)))
    }

    /// An instance with any number of shards, behind proxies.
    pub(crate) fn create_cluster(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        let Command::CreateCluster { instance: described, hash_seeds, proxies, taken } = command
        else {
            unreachable!("{command:?} creates no cluster")
        };
        let Command::CreateInstance { replicas, share_hosts, silent, .. } =
            described.without_zones().0
        else {
            return Err(Rejected::Conflict("only an instance can have several shards".into()));
        };
        let mut instance = self.new_instance(described)?;
        instance.proxies = *proxies;
        instance.share_hosts = *share_hosts || self.is_one_machine();
        let count = 1 + usize::from(*replicas);
        self.check_new_zones(&instance, count, *share_hosts, silent)?;
        let free = self.free_spots(&instance, count, *share_hosts, silent)?;
        let shards = spread_shards(&free, hash_seeds.len(), count);
        let Some(home) = shards.first().and_then(|spots| spots.first()) else {
            return Err(Rejected::Conflict("an instance has at least one shard".into()));
        };
        let proxy_hosts = hosts_for_proxies(&free, home.region, *proxies);
        let seats = Ports::new(self, &instance, taken).seats(&shards)?;
        // Nothing can be refused from here on.
        let parts = seats.len();
        for (index, (seats, seed)) in seats.into_iter().zip(hash_seeds).enumerate() {
            let slots = SlotSet::part(index, parts);
            let shard = self.add_shard(&instance.name, slots, *seed, seats);
            instance.shards.push(shard);
        }
        for host in proxy_hosts {
            self.insert_proxy(&instance.name, host);
        }
        Ok(Some(self.add_instance(at, instance)))
    }

    /// Gives the instance a shard without slots for each seed, with as many nodes as the others have.
    pub(crate) fn add_shards(
        &mut self,
        name: &str,
        hash_seeds: &[u64],
        silent: &BTreeSet<String>,
        taken: &BTreeSet<u16>,
    ) -> Result<(), Rejected> {
        if hash_seeds.is_empty() {
            return Ok(());
        }
        let instance = self.instances.get(name);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let others = instance.shards.iter().filter_map(|id| self.shards.get(id));
        let count = others.map(Shard::nodes_wanted).max().unwrap_or(0).max(1);
        let free = self.free_spots(instance, count, instance.share_hosts, silent)?;
        // A client may ask for keys of all shards.
        let region = region(self, instance);
        let near: Vec<Spot<'_>> =
            free.iter().copied().filter(|spot| spot.region == region).collect();
        let free = if near.len() >= count && !instance.has_two_zones() { near } else { free };
        let shards = spread_shards(&free, hash_seeds.len(), count);
        let seats = Ports::new(self, instance, taken).seats(&shards)?;
        for (seats, seed) in seats.into_iter().zip(hash_seeds) {
            let shard = self.add_shard(name, SlotSet::default(), *seed, seats);
            self.instances.get_mut(name).expect("looked up above").shards.push(shard);
        }
        Ok(())
    }

    /// Ports at which clients are to reach the nodes of an instance that had none for them. `foreign`: ports of other programs.
    pub(crate) fn ports_for_nodes(
        &self,
        instance: &Instance,
        foreign: &BTreeSet<u16>,
    ) -> Result<BTreeMap<NodeId, u16>, Rejected> {
        let mut ports = Ports::new(self, instance, foreign);
        let mut chosen = BTreeMap::new();
        for node in self.nodes_in(instance) {
            chosen.insert(node.id, ports.take(&node.host)?);
        }
        Ok(chosen)
    }

    /// The instance that the command describes, without shards, if its name and its endpoint are free.
    pub(crate) fn new_instance(&self, command: &Command) -> Result<Instance, Rejected> {
        let (command, zones) = command.without_zones();
        let Command::CreateInstance { name, edition, endpoint, params, durability, .. } = command
        else {
            unreachable!("{command:?} describes no instance")
        };
        let mut instance = Instance {
            name: name.clone(),
            edition: *edition,
            endpoint: endpoint.clone(),
            params: params.clone(),
            settings: Settings::default(),
            durability: *durability,
            prefer_zone: String::new(),
            standby_zone: String::new(),
            shards: Vec::new(),
            proxies: 0,
            share_hosts: false,
            autoscaling: None,
            labels: Default::default(),
            former_shards: Default::default(),
            deleting: false,
        };
        instance.set_zones(zones);
        if self.instances.contains_key(&instance.name) {
            return Err(Rejected::InstanceExists(instance.name));
        }
        if self.uses(&instance, Feature::Feeds) {
            self.check_may_begin(&instance, Feature::Feeds)?;
        }
        self.check_endpoint(&instance)?;
        Ok(instance)
    }

    pub(crate) fn add_shard(
        &mut self,
        instance: &str,
        slots: SlotSet,
        hash_seed: u64,
        seats: Vec<Seat>,
    ) -> ShardId {
        let shard = ShardId(self.shards_made);
        self.shards_made += 1;
        let wanted = u8::try_from(seats.len()).unwrap_or(u8::MAX);
        let nodes: Vec<NodeId> =
            seats.into_iter().map(|(host, client)| self.add_node(shard, host, client)).collect();
        // Only one may become the first master; the others join the set when they have synced from it.
        let in_sync = nodes.first().copied().into_iter().collect();
        let empty = Shard::new(shard, instance, slots, hash_seed);
        self.shards.insert(shard, Shard { in_sync, nodes, wanted, ..empty });
        shard
    }

    pub(crate) fn add_instance(&mut self, at: UnixMs, instance: Instance) -> u64 {
        let Instance { name, edition, durability, .. } = &instance;
        let size = match edition {
            Edition::Cluster => {
                format!(", {}", size_text(instance.shards.len(), instance.proxies.into()))
            }
            Edition::Single | Edition::Standard => String::new(),
        };
        let endpoint = self.endpoints(&instance).into_iter().next().unwrap_or_default();
        let message = format!(
            "instance {name} created: {edition} edition{size}, endpoint {endpoint}, durability {durability}"
        );
        let name = name.clone();
        self.instances.insert(name.clone(), instance);
        self.backups.get_or_default(name.clone()).since = at;
        self.leave_instance_event(at, EventKind::InstanceCreated, &name, message)
    }

    /// The port at which clients are to reach a new node of the shard on `host`; `None`: it needs none of its own. `foreign`: ports of
    /// other programs.
    pub(crate) fn port_for(
        &self,
        shard: ShardId,
        host: &str,
        foreign: &BTreeSet<u16>,
    ) -> Result<Option<u16>, Rejected> {
        match self.instance_of(shard).filter(|instance| instance.edition == Edition::Cluster) {
            Some(instance) => Ports::new(self, instance, foreign).take(host).map(Some),
            None => Ok(None),
        }
    }

    /// The sockets of all processes, as far as the state knows.
    fn sockets(&self) -> Vec<SocketAddr> {
        let parse = |address: &String| address.parse::<SocketAddr>().ok();
        let of_nodes = self.nodes.values().flat_map(|node| {
            node.address.iter().chain(&node.readable).filter_map(parse).chain(self.own_port(node))
        });
        let servers = self.servers.values().filter_map(parse);
        of_nodes.chain(servers).chain(self.sentinels.values().copied()).collect()
    }
}

/// Gives ports to nodes of one instance.
pub(crate) struct Ports<'a> {
    state: &'a State,
    instance: &'a Instance,
    /// The ports of other programs, and of all endpoints: an endpoint is wherever its master or its proxies are.
    everywhere: BTreeSet<u16>,
    sockets: Vec<SocketAddr>,
    /// By the address at which they are taken.
    taken: BTreeMap<IpAddr, BTreeSet<u16>>,
}

impl<'a> Ports<'a> {
    pub(crate) fn new(
        state: &'a State,
        instance: &'a Instance,
        foreign: &BTreeSet<u16>,
    ) -> Ports<'a> {
        let endpoints = state.instances.values().flat_map(|it| [it.port(), it.tls_port()]);
        let everywhere = endpoints.flatten().chain(foreign.iter().copied()).collect();
        Ports { state, instance, everywhere, sockets: state.sockets(), taken: BTreeMap::new() }
    }

    /// For the nodes of several shards.
    pub(crate) fn seats(&mut self, shards: &[Vec<Spot<'_>>]) -> Result<Vec<Vec<Seat>>, Rejected> {
        let mut seats: Vec<Vec<Seat>> = Vec::with_capacity(shards.len());
        for spots in shards {
            let chosen = spots.iter().map(|spot| self.seat(spot.host));
            seats.push(chosen.collect::<Result<_, _>>()?);
        }
        Ok(seats)
    }

    fn seat(&mut self, host: &str) -> Result<Seat, Rejected> {
        Ok((host.to_owned(), Some(self.take(host)?)))
    }

    /// The next one that is free on `host`.
    pub(crate) fn take(&mut self, host: &str) -> Result<u16, Rejected> {
        let Ports { state, instance, everywhere, sockets, taken } = self;
        let Some(endpoint) = state.reached_on(instance, host) else {
            let text = format!("{} is no address of an endpoint", instance.endpoint);
            return Err(Rejected::Conflict(text));
        };
        let taken = taken.entry(endpoint.ip()).or_insert_with(|| {
            let is_there =
                |at: &&SocketAddr| is_same_place(**at, SocketAddr::new(endpoint.ip(), at.port()));
            sockets.iter().filter(is_there).map(SocketAddr::port).collect()
        });
        let own = [Some(endpoint.port()), instance.tls_port()];
        let is_free = |port: &u16| {
            !own.contains(&Some(*port)) && !taken.contains(port) && !everywhere.contains(port)
        };
        let Some(port) = candidates(endpoint.port()).find(is_free) else {
            return Err(Rejected::Conflict(format!("every port of host {host} is taken")));
        };
        taken.insert(port);
        Ok(port)
    }
}

/// All ports that a node may have, the best first.
fn candidates(endpoint: u16) -> impl Iterator<Item = u16> {
    let above = endpoint.checked_add(PORTS_APART);
    let first = above.unwrap_or_else(|| endpoint.saturating_sub(PORTS_APART));
    (first..=u16::MAX).chain(PORT_MIN..first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_nodes_begin_above_the_endpoint_where_there_is_room() {
        for (endpoint, first) in [(6400, 16_400), (80, 10_080), (55_535, 65_535), (60_000, 50_000)]
        {
            let ports: Vec<u16> = candidates(endpoint).collect();
            assert_eq!(ports[0], first, "{endpoint}");
            assert_eq!(ports.len(), usize::from(u16::MAX - PORT_MIN) + 1, "each of them once");
        }
    }
}
