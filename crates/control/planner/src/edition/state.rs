//! An instance gets proxies, or does without them again, at the same address.
//!
//! ```text
//!   standard --StartConversion--> ToCluster --EndConversion--> cluster       --StartConversion--> ToStandard --EndConversion--> standard
//!              proxies start,                 master goes to                   proxies let their               master takes
//!              master has endpoint            a port of its own,               clients go                      the endpoint
//!                                             proxies take the endpoint
//! ```
//!
//! Invariant
//! - Until the end of a conversion the instance is what it was. Who asks for that edition again takes the conversion back.

use std::collections::{BTreeMap, BTreeSet};

use api::{Edition, EventKind, PROXIES};
use base::{NodeId, UnixMs};

use crate::edition::model::Conversion;
use crate::exclusions::Feature;
use crate::placement::choice::{Spot, best_for_proxy, region};
use crate::state::{Command, Instance, Rejected, Shard, State};

impl State {
    /// The edition that the instance is on the way to.
    pub fn becomes(&self, instance: &Instance) -> Option<Edition> {
        match self.conversions.get(&instance.name)? {
            Conversion::ToCluster => Some(Edition::Cluster),
            Conversion::ToStandard => Some(self.without_proxies(instance)),
            Conversion::HadProxies => None,
        }
    }

    /// The edition of an instance with one shard when it has no proxies.
    pub(crate) fn without_proxies(&self, instance: &Instance) -> Edition {
        let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        match shards.map(Shard::nodes_wanted).max() {
            Some(2..) => Edition::Standard,
            Some(_) | None => Edition::Single,
        }
    }

    pub(crate) fn convert(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::StartConversion { name, edition, proxies, silent } => {
                self.start_conversion(at, name, (*edition, *proxies), silent)
            }
            Command::EndConversion { name, taken } => self.end_conversion(at, name, taken),
            other => unreachable!("{other:?} is about no edition"),
        }
    }

    fn start_conversion(
        &mut self,
        at: UnixMs,
        name: &str,
        (edition, proxies): (Edition, u16),
        silent: &BTreeSet<String>,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        if let Some(why) = self.why_not(instance, edition) {
            return Err(Rejected::Conflict(why));
        }
        let (is_cluster, before) = (edition == Edition::Cluster, instance.edition);
        let mut homes = Vec::new();
        let conversion = match (is_cluster, edition == before) {
            (true, true) => None,
            (false, true) => Some(Conversion::HadProxies),
            (false, false) => Some(Conversion::ToStandard),
            (true, false) if !PROXIES.contains(&proxies) => {
                return Err(Rejected::Conflict(format!("{name} cannot have {proxies} proxies")));
            }
            (true, false) => {
                instance.check_proxies_for_zones(proxies)?;
                homes = self.homes_of_proxies(instance, proxies, silent)?;
                Some(Conversion::ToCluster)
            }
        };
        // Nothing can be refused from here on.
        if before != Edition::Cluster {
            // A person knows it.
            self.unsure.remove(name);
        }
        self.conversions.remove(name);
        if conversion == Some(Conversion::HadProxies) {
            self.proxies.retain(|_, proxy| proxy.instance != name);
        }
        self.conversions.extend(conversion.map(|conversion| (name.to_owned(), conversion)));
        let instance = self.instances.get_mut(name).expect("looked up above");
        instance.proxies = match conversion {
            Some(Conversion::ToCluster) => proxies,
            Some(Conversion::HadProxies) => 0,
            Some(Conversion::ToStandard) | None => instance.proxies,
        };
        for host in homes {
            self.insert_proxy(name, host);
        }
        let message = format!("{name}, of the {before} edition, is to be of the {edition} edition");
        Ok(Some(self.leave_instance_event(at, EventKind::ConversionStarted, name, message)))
    }

    /// Why the instance cannot become one of `edition`, in words for a person.
    fn why_not(&self, instance: &Instance, edition: Edition) -> Option<String> {
        let name = &instance.name;
        let before = self.becomes(instance).unwrap_or(instance.edition);
        if before == edition {
            return Some(format!("{name} is of the {edition} edition already"));
        }
        if let Err(refusal) = self.check_may_begin(instance, Feature::EditionChange) {
            return Some(refusal.to_string());
        }
        if edition == Edition::Cluster {
            return instance.vip().filter(|_| instance.routed().is_none()).map(|vip| {
                format!(
                    "{vip} cannot pass from the master to proxies: `pollux instance set {name} --vip none` first, and set the address again afterwards"
                )
            });
        }
        if before != Edition::Cluster {
            return Some(format!(
                "{name} is of the {before} edition: it can become one of the cluster edition only"
            ));
        }
        let shards = instance.shards.len();
        if shards > 1 {
            return Some(format!(
                "{name} has {shards} shards: `pollux instance scale {name} --shards 1` first"
            ));
        }
        let replicas = u8::from(edition == Edition::Standard);
        (self.without_proxies(instance) != edition).then(|| {
            format!(
                "the {edition} edition needs another number of replicas: `pollux instance scale {name} --replicas {replicas}` first"
            )
        })
    }

    /// Hosts for the proxies: first those of the nodes, where clients look for a master already.
    fn homes_of_proxies(
        &self,
        instance: &Instance,
        proxies: u16,
        silent: &BTreeSet<String>,
    ) -> Result<Vec<String>, Rejected> {
        let free = self.free_spots(instance, 1, true, silent)?;
        let shards = || instance.shards.iter().filter_map(|id| self.shards.get(id));
        let masters = shards().filter_map(Shard::master);
        let nodes = masters.chain(shards().flat_map(|shard| shard.nodes.iter().copied()));
        let hosts = nodes.filter_map(|id| Some(self.nodes.get(&id)?.host.as_str()));
        let mut homes: Vec<&str> = Vec::new();
        // With two zones, the split between the zones decides.
        let hosts = hosts.filter(|_| !instance.has_two_zones());
        for host in hosts.filter(|host| free.iter().any(|spot| spot.host == *host)) {
            if !homes.contains(&host) {
                homes.push(host);
            }
        }
        let region = region(self, instance);
        let mut chosen: Vec<Spot<'_>> = Vec::new();
        for at in 0..usize::from(proxies) {
            let home = homes.get(at).and_then(|home| free.iter().find(|spot| spot.host == *home));
            let next = home.copied().or_else(|| best_for_proxy(&free, &chosen, region));
            chosen.extend(next);
        }
        Ok(chosen.iter().map(|spot| spot.host.to_owned()).collect())
    }

    fn end_conversion(
        &mut self,
        at: UnixMs,
        name: &str,
        taken: &BTreeSet<u16>,
    ) -> Result<Option<u64>, Rejected> {
        let over = || Rejected::Conflict(format!("{name} is on the way to no other edition"));
        let instance = self.instances.get(name).ok_or_else(over)?;
        let edition = self.becomes(instance).ok_or_else(over)?;
        if edition == Edition::Cluster {
            let ports = self.ports_for_nodes(instance, taken)?;
            self.give_proxies(name, &ports);
        } else {
            self.take_proxies(name, edition);
        }
        let message = format!("{name} is of the {edition} edition");
        Ok(Some(self.leave_instance_event(at, EventKind::ConversionEnded, name, message)))
    }

    /// The proxies of the instance have its endpoint from now on, and its nodes these ports.
    pub(crate) fn give_proxies(&mut self, name: &str, ports: &BTreeMap<NodeId, u16>) {
        for (id, port) in ports {
            if let Some(node) = self.nodes.get_mut(id) {
                node.client = Some(*port);
            }
        }
        self.conversions.remove(name);
        let is_one_machine = self.is_one_machine();
        if let Some(instance) = self.instances.get_mut(name) {
            instance.edition = Edition::Cluster;
            instance.share_hosts |= is_one_machine;
        }
        self.renew_limits(name);
    }

    /// The master of the instance has its endpoint from now on.
    pub(crate) fn take_proxies(&mut self, name: &str, edition: Edition) {
        let is_one_machine = self.is_one_machine();
        let Some(instance) = self.instances.get_mut(name) else { return };
        instance.edition = edition;
        instance.share_hosts |= is_one_machine;
        instance.proxies = 0;
        let nodes = self.nodes.values_mut().filter(|node| instance.shards.contains(&node.shard));
        nodes.for_each(|node| node.client = None);
        self.proxies.retain(|_, proxy| proxy.instance != name);
        self.conversions.insert(name.to_owned(), Conversion::HadProxies);
        self.renew_limits(name);
    }
}
