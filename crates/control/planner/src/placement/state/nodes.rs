//! Nodes come and go: where they are placed, who takes the place of whom, and what people want of them.

use std::collections::BTreeSet;

use api::{Capability, EventKind, ReportNumber};
use base::{Epoch, Incarnation, NodeId, ShardId, UnixMs};

use crate::placement::choice::{Side, Spot};
use crate::state::{Command, Instance, Mastership, Node, Rejected, State};

/// Priority of a node unless someone sets another.
const PRIORITY_DEFAULT: u32 = 100;

impl Node {
    pub(crate) fn has_default_priority(&self) -> bool {
        self.priority == PRIORITY_DEFAULT
    }
}

/// A sole host in this zone may hold all nodes of a shard. The container image uses this zone.
const ONE_MACHINE: &str = "one-machine";

impl State {
    /// The hosts that can take nodes of new shards, if there is one for each of the `count` nodes of a shard, or that is not asked for.
    /// Hosts outside of the two zones of an instance do not count, and come last in each choice.
    pub(crate) fn free_spots<'a>(
        &'a self,
        instance: &Instance,
        count: usize,
        share_hosts: bool,
        silent: &BTreeSet<String>,
    ) -> Result<Vec<Spot<'a>>, Rejected> {
        let is_free = |name: &str| !self.is_draining(name) && !silent.contains(name);
        let free: Vec<Spot<'a>> = self
            .hosts
            .keys()
            .filter(|name| is_free(name))
            .map(|name| Spot::with_nodes(self, name, Some(instance)))
            .collect();
        if free.is_empty() && !self.hosts.is_empty() {
            let why = |name: &String| match self.is_draining(name) {
                true => format!("{name} is drained (`pollux host undrain {name}` ends that)"),
                false => format!("{name} is silent"),
            };
            let why = self.hosts.keys().map(why).collect::<Vec<_>>().join(", ");
            return Err(Rejected::Conflict(format!("no host takes nodes at present: {why}")));
        }
        if free.is_empty() {
            return Err(Rejected::NoHost);
        }
        let hosts = free.iter().filter(|spot| spot.side != Side::Outside).count();
        if hosts < count && !share_hosts && !self.is_one_machine() {
            return Err(Rejected::FewHosts { nodes: count, hosts });
        }
        Ok(free)
    }

    /// Whoever runs everything on one machine that no other can reach knows what its loss means.
    pub(crate) fn is_one_machine(&self) -> bool {
        let mut hosts = self.hosts.values();
        let is_alone = |crate::hosts::model::Host { place, .. }: &_| {
            place.address.is_none_or(|ip| ip.is_loopback()) || place.zone == ONE_MACHINE
        };
        hosts.next().is_some_and(is_alone) && hosts.next().is_none()
    }

    /// A shard with slots that has a copy in sync on this host, and no such copy that `is_running` on another host.
    pub fn shard_only_on(
        &self,
        host: &str,
        is_running: impl Fn(NodeId) -> bool,
    ) -> Option<&crate::state::Shard> {
        let is_there = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.host == host);
        let instances = self.instances.values().filter(|instance| !instance.deleting);
        let mut shards = instances.flat_map(|it| &it.shards).filter_map(|id| self.shards.get(id));
        shards.find(|shard| {
            !shard.slots.is_empty()
                && shard.in_sync.iter().any(is_there)
                && shard.in_sync.iter().all(|id| is_there(id) || !is_running(*id))
        })
    }

    pub(crate) fn add_node(&mut self, shard: ShardId, host: String, client: Option<u16>) -> NodeId {
        self.nodes_made += 1;
        let id = NodeId(self.nodes_made);
        self.insert_node(id, shard, host, client);
        id
    }

    pub(crate) fn insert_node(
        &mut self,
        id: NodeId,
        shard: ShardId,
        host: String,
        client: Option<u16>,
    ) {
        self.nodes.insert(
            id,
            Node {
                id,
                shard,
                host,
                incarnation: Incarnation(1),
                priority: PRIORITY_DEFAULT,
                address: None,
                client,
                readable: None,
                had_data: false,
                discarded_ops: 0,
                promoted_on: ReportNumber::default(),
                mismatch: None,
                full_sync: None,
                retired: false,
                replaces: None,
            },
        );
    }

    pub(crate) fn change_nodes(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::AddNode { shard, epoch, host, reason } => {
                self.place_node(at, (*shard, *epoch), host, reason, &BTreeSet::new(), None)
            }
            Command::PlaceNode { shard, epoch, host, reason, taken } => {
                self.place_node(at, (*shard, *epoch), host, reason, taken, None)
            }
            Command::SetReplicas { name, replicas } => self.set_replicas(at, name, *replicas),
            Command::RetireNode { shard, epoch, node, reason } => {
                self.retire_node(at, (*shard, *epoch), *node, reason)
            }
            Command::ForgetNode { node } => self.forget_node(*node),
            Command::SetPriority { node, priority } => self.set_priority(at, *node, *priority),
            Command::PreferZone { name, zone } => self.prefer_zone(at, name, zone),
            other => unreachable!("{other:?} is about no node"),
        }
    }

    /// One node more for a shard that has a master to copy from. The new node may share its host with the node that it replaces.
    pub(super) fn place_node(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        host: &str,
        reason: &str,
        taken: &BTreeSet<u16>,
        replaced: Option<NodeId>,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        if shard.nodes.len() > shard.nodes_wanted() {
            return Err(Rejected::Conflict(format!("{id} has one node more already")));
        }
        // From now on the number stands for itself.
        shard.wanted = u8::try_from(shard.nodes_wanted()).unwrap_or(u8::MAX);
        if !self.hosts.contains_key(host) {
            return Err(Rejected::NotFound(format!("host {host}")));
        }
        let may_share = self.instance_of(id).is_some_and(|instance| instance.share_hosts);
        // Not by the index, which each new node of a batch would have to build again.
        let is_there = |it: &&Node| it.shard == id && it.host == host;
        let is_full =
            !may_share && self.nodes.values().filter(is_there).any(|it| Some(it.id) != replaced);
        if self.is_draining(host) || is_full {
            return Err(Rejected::Conflict(format!("host {host} takes no node of {id}")));
        }
        let client = self.port_for(id, host, taken)?;
        let node = self.add_node(id, host.to_owned(), client);
        self.node_mut(node)?.replaces = replaced;
        self.shard_in(id, epoch)?.nodes.push(node);
        let message = format!("{id} gets {node} on host {host}: {reason}");
        Ok(Some(self.leave_event(at, EventKind::NodeAdded, Some(id), message)))
    }

    /// Whether somebody has accepted that nodes of a shard share a host. That was not always remembered, but can be seen.
    fn shares_hosts(&self, name: &str) -> bool {
        let Some(instance) = self.instances.get(name) else { return false };
        let mut shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        let is_shared = |shard: &crate::state::Shard| {
            let nodes = shard.nodes.iter().filter_map(|id| self.nodes.get(id));
            let hosts: BTreeSet<&str> = nodes.map(|node| node.host.as_str()).collect();
            hosts.len() < shard.nodes.len()
        };
        instance.share_hosts || shards.any(is_shared)
    }

    /// Nodes are added and retired one by one from now on; see [`relocation`](crate::placement::relocation).
    fn set_replicas(
        &mut self,
        at: UnixMs,
        name: &str,
        replicas: u8,
    ) -> Result<Option<u64>, Rejected> {
        let may_share = self.is_one_machine() || self.shares_hosts(name);
        let hosts = self.hosts.values().filter(|host| !host.draining).count();
        let nodes = 1 + usize::from(replicas);
        if let Some(instance) = self.instances.get(name) {
            self.check_zones(instance, nodes, may_share)?;
        }
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        if nodes > hosts && !may_share {
            return Err(Rejected::FewHosts { nodes, hosts });
        }
        instance.share_hosts = may_share;
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.wanted = replicas.saturating_add(1);
            }
        }
        let message = match instance.shards.len() {
            1 => format!("{name} is to have {replicas} replicas"),
            _ => format!("each shard of {name} is to have {replicas} replicas"),
        };
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    fn retire_node(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
        reason: &str,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        let is_holder = shard.mastership.holder().is_some_and(|(holder, _)| holder == node);
        let is_target = shard.switchover.is_some_and(|switchover| switchover.target == node);
        if is_holder || is_target || shard.nodes.len() <= shard.nodes_wanted() {
            return Err(Rejected::Conflict(format!("{id} still needs {node}")));
        }
        if !shard.nodes.contains(&node) {
            return Err(Rejected::NotFound(format!("{node} in {id}")));
        }
        shard.nodes.retain(|other| *other != node);
        shard.in_sync.remove(&node);
        shard.joining.remove(&node);
        shard.set_version += 1;
        for other in shard.nodes.clone().into_iter().chain([node]) {
            if self.nodes.get(&other).is_some_and(|it| it.replaces.is_some()) {
                self.node_mut(other)?.replaces = None;
            }
        }
        let retired = self.node_mut(node)?;
        retired.retired = true;
        let message = format!("removed {node} of {id} on host {}: {reason}", retired.host);
        Ok(Some(self.leave_event(at, EventKind::NodeRetired, Some(id), message)))
    }

    /// Records a retired node as deleted, because an older disk may bring that node back.
    fn forget_node(&mut self, id: NodeId) -> Result<Option<u64>, Rejected> {
        if !self.node_mut(id)?.retired {
            return Err(Rejected::Conflict(format!("{id} belongs to a shard")));
        }
        let node = self.nodes.remove(&id).expect("looked up above");
        // Config servers without this capability keep no record, and all servers must reach the same state.
        if self.capabilities.common.has(Capability::RetiredNodes) {
            self.deleted_nodes.insert(id, node.host);
            self.retired_from.insert(id, node.shard);
            self.trim_deleted_nodes();
        }
        Ok(None)
    }

    /// The node went down with its host, says a person. If it was master, the mastership is vacant from now on; what only it
    /// had is lost, so where it was the last member of the in-sync set nobody follows by himself: the set keeps its number.
    pub(crate) fn bury_node(&mut self, id: NodeId) {
        let Some(node) = self.nodes.remove(&id) else { return };
        let is_new = self.shards.get(&node.shard).is_some_and(|shard| self.is_new(shard));
        let Some(shard) = self.shards.get_mut(&node.shard) else { return };
        // From now on the number stands for itself.
        shard.wanted = u8::try_from(shard.nodes_wanted()).unwrap_or(u8::MAX);
        shard.nodes.retain(|other| *other != id);
        shard.joining.remove(&id);
        if shard.in_sync.len() > 1 {
            shard.in_sync.remove(&id);
        } else if is_new && shard.in_sync.remove(&id) {
            // Nothing was ever written.
            shard.in_sync.extend(shard.nodes.first());
        }
        shard.set_version += 1;
        if shard.mastership.holder().is_some_and(|(holder, _)| holder == id) {
            shard.mastership = Mastership::Vacant;
            // Whoever looks for a successor says why there is none.
            shard.problem = None;
        }
        if shard.switchover.is_some_and(|s| s.target == id) || shard.master().is_none() {
            shard.switchover = None;
        }
    }

    fn set_priority(
        &mut self,
        at: UnixMs,
        id: NodeId,
        priority: u32,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        node.priority = priority;
        let shard = node.shard;
        let message = match priority {
            0 => format!("{id} is never to be master"),
            _ => format!("priority of {id}: {priority}"),
        };
        Ok(Some(self.leave_event(at, EventKind::Preferred, Some(shard), message)))
    }

    fn prefer_zone(&mut self, at: UnixMs, name: &str, zone: &str) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        if instance.has_two_zones() {
            return Err(Rejected::Conflict(format!(
                "{name} has two zones: change them with `pollux instance set {name} --zones HOME,STANDBY`"
            )));
        }
        instance.prefer_zone = zone.to_owned();
        let masters = if instance.shards.len() > 1 { "masters" } else { "master" };
        let message = match zone {
            "" => format!("the {masters} of {name} may be in any zone"),
            zone => format!("the {masters} of {name} should be in zone {zone}"),
        };
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }
}
