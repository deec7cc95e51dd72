//! Specifications, and the limits that instances have from them.
//!
//! ```text
//!   Spec::builtin() + changes of people --> table --(copied)--> limits of an instance --> parameters of its nodes and proxies
//! ```
//!
//! Invariants
//! - An instance keeps the specification as it was when it got it: a change of the table changes no instance.
//! - Nodes and proxies have parameters within these limits, whatever the instance was set to.
//! - While slots move, each shard has room for what it had and for what it gets.

use std::collections::BTreeMap;

use api::{Capability, Edition, EventKind, Spec};
use base::number::parse_memory;
use base::{Slot, UnixMs};
use protocol::parameters::{
    CROSS_SLOT_TRANSACTIONS, KEEP_TOGETHER, KEEP_TOGETHER_FOUND, MODULE_SWITCHES, capability_of,
};

use crate::instances::model::{Limits, SpecChange};
use crate::state::{Command, Instance, Rejected, State};

/// Changes of the table that are kept.
const CHANGES_COUNT_MAX: usize = 1024;

/// Parameters that the limits bound.
const MEMORY: &str = "maxmemory";
const CLIENT_MEMORY: &str = "maxmemory-clients";
const CONNECTIONS: &str = "maxclients";
const BANDWIDTH: &str = "client-bytes-per-second";

impl Limits {
    pub fn new(spec: Spec) -> Limits {
        let shard_memory = spec.memory / u64::from(spec.shards.max(1));
        Limits { spec, shard_memory }
    }

    /// Why a parameter cannot have this value, for the person who wants it; `None`: the limits do not forbid it.
    pub fn refusal(&self, name: &str, value: &str) -> Option<String> {
        let limit = match name {
            MEMORY => self.shard_memory,
            CONNECTIONS => self.spec.connections.into(),
            BANDWIDTH => self.spec.bandwidth,
            _ => return None,
        };
        let is_above = limit > 0 && base::size::parse(value).is_some_and(|value| value > limit);
        is_above.then(|| {
            format!("{name}: specification {} allows {limit}, not {value}", self.spec.name)
        })
    }
}

impl State {
    /// The table: instances with one shard first, and small ones before large ones.
    pub fn all_specs(&self) -> Vec<Spec> {
        let builtin = Spec::builtin().into_iter();
        let mut specs: BTreeMap<String, Spec> =
            builtin.map(|spec| (spec.name.clone(), spec)).collect();
        for (name, spec) in &self.specs {
            match spec {
                Some(spec) => specs.insert(name.clone(), spec.clone()),
                None => specs.remove(name),
            };
        }
        let mut specs: Vec<Spec> = specs.into_values().collect();
        specs.sort_by_key(|spec| (spec.edition() == Edition::Cluster, spec.memory, spec.shards));
        specs
    }

    /// Parameters of redis.conf as the nodes of the instance go by them.
    pub fn params_of_nodes(&self, instance: &Instance) -> BTreeMap<String, String> {
        let mut params = self.params_in_force(instance);
        // The capabilities of other regions are not known here.
        for name in
            MODULE_SWITCHES.into_iter().filter(|_| !self.globals.contains_key(&instance.name))
        {
            if capability_of(name, "yes").is_some_and(|it| self.capabilities.common.has(it)) {
                params.entry(name.to_owned()).or_insert_with(|| "yes".to_owned());
            }
        }
        if let Some(Limits { spec, shard_memory }) = self.limits.get(&instance.name) {
            let shards = instance.shards.len().max(1) as u64;
            self.bound_memory(&mut params, *shard_memory);
            bound(&mut params, CONNECTIONS, u64::from(spec.connections).div_ceil(shards));
            bound(&mut params, BANDWIDTH, spec.bandwidth.div_ceil(shards));
        }
        params
    }

    /// The same of its proxies, each of which takes its part of the clients.
    pub fn params_of_proxies(&self, instance: &Instance) -> BTreeMap<String, String> {
        let mut params = self.params_in_force(instance);
        if let Some(Limits { spec, shard_memory }) = self.limits.get(&instance.name) {
            self.bound_memory(&mut params, *shard_memory);
            let proxies = u64::from(instance.proxies.max(1));
            bound(&mut params, CONNECTIONS, u64::from(spec.connections).div_ceil(proxies));
            bound(&mut params, BANDWIDTH, spec.bandwidth.div_ceil(proxies));
        }
        params
    }

    /// A specification also bounds the buffers of clients, unless the instance stores a value of its own.
    fn bound_memory(&self, params: &mut BTreeMap<String, String>, shard_memory: u64) {
        bound(params, MEMORY, shard_memory);
        if self.capabilities.common.has(Capability::ClientBound) {
            params.entry(CLIENT_MEMORY.to_owned()).or_insert_with(|| "auto".to_owned());
        }
    }

    fn params_in_force(&self, instance: &Instance) -> BTreeMap<String, String> {
        let mut params = instance.params.clone();
        params.remove(crate::placement::addresses::TLS_PEM);
        if self.suspends_transactions(instance, self.capabilities.common) {
            params.remove(CROSS_SLOT_TRANSACTIONS);
        }
        if params.contains_key(KEEP_TOGETHER_FOUND) {
            params.insert(KEEP_TOGETHER.to_owned(), instance.key_groups().to_string());
        }
        params
    }

    pub(crate) fn change_specs(
        &mut self,
        at: UnixMs,
        change: &SpecChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            SpecChange::Set { spec } => {
                if self.specs.len() >= CHANGES_COUNT_MAX && !self.specs.contains_key(&spec.name) {
                    let text = format!("at most {CHANGES_COUNT_MAX} specifications");
                    return Err(Rejected::Conflict(text));
                }
                let message = format!("specification {}: {}", spec.name, spec.limits());
                self.specs.insert(spec.name.clone(), Some(spec.clone()));
                Ok(Some(self.leave_event(at, EventKind::Preferred, None, message)))
            }
            SpecChange::Remove { name, is_builtin } => {
                self.specs.remove(name);
                if *is_builtin {
                    self.specs.insert(name.clone(), None);
                }
                let message = format!("specification {name} removed");
                Ok(Some(self.leave_event(at, EventKind::Preferred, None, message)))
            }
            SpecChange::Limit { instance, spec, by } => self.limit(at, instance, spec.as_ref(), by),
            SpecChange::Create { instance, spec } => self.create_limited(at, instance, spec),
        }
    }

    fn limit(
        &mut self,
        at: UnixMs,
        name: &str,
        spec: Option<&Spec>,
        by: &str,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let what = match spec {
            Some(spec) => format!("specification {}: {}", spec.name, spec.limits()),
            None => "no specification".to_owned(),
        };
        instance.settings.note(at, &what, by);
        self.limits.remove(name);
        self.limits.extend(spec.map(|spec| (name.to_owned(), Limits::new(spec.clone()))));
        self.renew_limits(name);
        let message = format!("settings of {name}: {what}; by {by}");
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    fn create_limited(
        &mut self,
        at: UnixMs,
        instance: &Command,
        spec: &Spec,
    ) -> Result<Option<u64>, Rejected> {
        let described = match instance {
            Command::CreateCluster { instance, .. } | Command::CreateFrom { instance, .. } => {
                &**instance
            }
            other => other,
        };
        let Command::CreateInstance { name, .. } = described.without_zones().0 else {
            return Err(Rejected::Conflict("only an instance can have a specification".into()));
        };
        let event = match instance {
            Command::CreateCluster { .. } => self.create_cluster(at, instance)?,
            Command::CreateFrom { .. } => self.change_sources(at, instance)?,
            _ => self.create_instance(at, instance)?,
        };
        self.limits.insert(name.clone(), Limits::new(spec.clone()));
        Ok(event)
    }

    /// The instance has, or gets, another number of shards or proxies, and each of them another part of what it may take.
    pub(crate) fn renew_limits(&mut self, name: &str) {
        let Some(instance) = self.instances.get(name) else { return };
        let Some(memory) = self.limits.get(name).map(|limits| limits.spec.memory) else { return };
        let shards = instance.shards.len();
        let shard_memory = match self.scalings.get(name) {
            None if self.is_scaled_to(instance, shards) => memory / shards.max(1) as u64,
            // Slots move, or are spread unevenly after a scaling was given up.
            scaling => {
                let held = self.slots_held(instance);
                let parts = scaling.into_iter().flat_map(|scaling| scaling.parts.values());
                let slots = held.values().chain(parts).max().copied().unwrap_or(0);
                memory / Slot::COUNT as u64 * slots as u64
            }
        };
        if let Some(limits) = self.limits.get_mut(name) {
            limits.shard_memory = shard_memory;
        }
        // Proxies are told when the version is another one.
        if let Some(instance) = self.instances.get_mut(name) {
            instance.settings.version += 1;
        }
    }
}

/// Keeps a parameter that is within the limit, and sets it to the limit otherwise. 0, and no value, mean that there is no bound.
fn bound(params: &mut BTreeMap<String, String>, name: &str, limit: u64) {
    let value = params.get(name).and_then(|value| parse_memory(value)).unwrap_or(0);
    if limit > 0 && (value == 0 || value > limit) {
        params.insert(name.to_owned(), limit.to_string());
    }
}
