//! Which shard has which slots, and who has the endpoint, when the state is an older copy: slots may have moved since, instances may have
//! got proxies or lost them, and hosts remember that.

use std::collections::{BTreeMap, BTreeSet};

use api::{Edition, EventKind, PROXIES_DEFAULT};
use base::{Epoch, ProxyId, ShardId, SlotSet, UnixMs};

use crate::config_recovery::model::EndpointOwner;
use crate::placement::model::Proxy;
use crate::resharding::model::Scaling;
use crate::state::{Mastership, Rejected, Shard, State};

impl State {
    /// Any instance may have another edition, and its slots may be elsewhere.
    pub(crate) fn doubt_instances(&mut self) {
        let living = self.instances.values().filter(|instance| !instance.deleting);
        self.unsure = living.map(|instance| instance.name.clone()).collect();
        self.unsure_since = self.revision;
    }

    /// The instance has another edition than the state says. Where it has proxies, its slots are still to be found out.
    pub(crate) fn recall_owner(
        &mut self,
        at: UnixMs,
        name: &str,
        owner: &EndpointOwner,
    ) -> Result<Option<u64>, Rejected> {
        let known = || Rejected::Conflict(format!("it is known of which edition {name} is"));
        let is_unsure = self.unsure.contains(name);
        let instance = self.instances.get(name).filter(|_| is_unsure).ok_or_else(known)?;
        let is_cluster = instance.edition == Edition::Cluster;
        match owner {
            EndpointOwner::Master(shard) if is_cluster && instance.shards.contains(shard) => {
                self.keep_one_shard(name, *shard);
            }
            EndpointOwner::Proxies { proxies, clients, taken } if !is_cluster => {
                let taken: BTreeSet<u16> = taken.iter().chain(clients.values()).copied().collect();
                let mut ports = self.ports_for_nodes(instance, &taken)?;
                ports.extend(clients);
                self.give_proxies(name, &ports);
                self.adopt_proxies(name, proxies);
            }
            EndpointOwner::Master(_) | EndpointOwner::Proxies { .. } => return Err(known()),
        }
        let edition = self.instances.get(name).map(|it| it.edition).unwrap_or_default();
        let message = format!(
            "{name} is of the {edition} edition, as its hosts remember: the state was older"
        );
        Ok(Some(self.leave_instance_event(at, EventKind::StateRestored, name, message)))
    }

    /// The nodes of the other shards are gone. Should there be one, its host keeps its data.
    fn keep_one_shard(&mut self, name: &str, kept: ShardId) {
        let Some(instance) = self.instances.get_mut(name) else { return };
        for other in std::mem::replace(&mut instance.shards, vec![kept]) {
            if other != kept {
                self.shards.remove(&other);
                self.nodes.retain(|_, node| node.shard != other);
            }
        }
        if let Some(shard) = self.shards.get_mut(&kept) {
            shard.slots = SlotSet::all();
        }
        self.unsure.remove(name);
        let edition = self.instances.get(name).map(|instance| self.without_proxies(instance));
        self.take_proxies(name, edition.unwrap_or_default());
    }

    fn adopt_proxies(&mut self, name: &str, running: &BTreeMap<ProxyId, String>) {
        for (id, host) in running.iter().filter(|(_, host)| self.hosts.contains_key(*host)) {
            let (instance, host) = (name.to_owned(), host.clone());
            self.proxies.insert(*id, Proxy { id: *id, instance, host, serves: true, rank: None });
            self.proxies_made = self.proxies_made.max(id.0);
        }
        let count = u16::try_from(self.proxies_of(name).count()).unwrap_or(u16::MAX);
        if let Some(instance) = self.instances.get_mut(name) {
            instance.proxies = if count == 0 { PROXIES_DEFAULT } else { count };
        }
    }

    /// Shards that nobody remembers have no slots, and go.
    pub(crate) fn recall_slots(
        &mut self,
        at: UnixMs,
        name: &str,
        slots: &BTreeMap<ShardId, SlotSet>,
    ) -> Result<Option<u64>, Rejected> {
        if !self.unsure.remove(name) {
            return Err(Rejected::Conflict(format!("it is known where the slots of {name} are")));
        }
        let instance = self.instances.get_mut(name).filter(|_| !slots.is_empty());
        let Some(instance) = instance else { return Ok(None) };
        let known = instance.shards.first().and_then(|id| self.shards.get(id)).cloned();
        let Some(known) = known else { return Ok(None) };
        for id in slots.keys() {
            if !self.shards.contains_key(id) {
                instance.shards.push(*id);
                self.shards.insert(*id, unsettled(*id, known.clone()));
            }
        }
        let mut changed = 0;
        for id in &instance.shards {
            let Some(shard) = self.shards.get_mut(id) else { continue };
            let own = slots.get(id).cloned().unwrap_or_default();
            changed += usize::from(shard.slots != own);
            shard.slots = own;
        }
        let mut parts: BTreeMap<ShardId, usize> =
            slots.iter().map(|(id, slots)| (*id, slots.len())).collect();
        parts.retain(|_, slots| *slots > 0);
        if parts.len() < instance.shards.len() {
            // The others have given their slots away since, or never had any.
            self.scalings.insert(name.to_owned(), Scaling::new(parts, 0));
        }
        if changed == 0 {
            return Ok(None);
        }
        let message = format!(
            "the slots of {changed} shards of {name} are those that its hosts remember: the state was older"
        );
        Ok(Some(self.leave_instance_event(at, EventKind::StateRestored, name, message)))
    }
}

/// A shard that was made after the copy: its nodes are found on their hosts.
fn unsettled(id: ShardId, other: Shard) -> Shard {
    Shard {
        id,
        epoch: Epoch(0),
        mastership: Mastership::Vacant,
        in_sync: BTreeSet::new(),
        joining: BTreeMap::new(),
        switchover: None,
        nodes: Vec::new(),
        wanted: 0,
        problem: None,
        unsettled: true,
        ..other
    }
}
