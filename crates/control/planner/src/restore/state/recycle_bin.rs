//! Deleted instances that can come back. Their processes do not run, and their data stays where it is.
//!
//! ```text
//!   instance --Discard--> recycle bin --Undelete--> instance        same data, perhaps another name or port
//!                              |
//!                              +--Purge--> its agents remove the data
//! ```
//!
//! Invariants
//! - Nothing of it is in any other part of the state: names, endpoints and ports are free, and nobody looks after its shards.
//! - A master that may not have heard of it yet stays noted as one whose mastership ends, so that it has no successor too early.

use std::collections::{BTreeMap, BTreeSet};

use api::{Cause, Edition, EventKind, FormerName};
use base::calendar::DateTime;
use base::{NodeId, ShardId, UnixMs};

use crate::backups::model::Backups;
use crate::edition::model::Conversion;
use crate::resharding::model::Leftover;
use crate::restore::model::{Deleted, Keep, Undeletion};
use crate::state::{Instance, Mastership, Node, Rejected, Shard, State};

/// Former names of an instance that are remembered.
const FORMER_COUNT_MAX: usize = 16;

/// Deleted instances that can come back; the oldest go for good before there are more.
const RECYCLED_COUNT_MAX: usize = 256;

impl Deleted {
    /// The instance's folder in a store.
    pub fn timeline(&self) -> Option<ShardId> {
        self.backups.timeline.or(self.instance.shards.first().copied())
    }

    /// See [`State::id_of`].
    pub fn id(&self) -> Option<ShardId> {
        self.backups.id.or(self.timeline())
    }

    fn has_data_on(&self, host: &str) -> bool {
        self.nodes.iter().any(|node| node.host == host)
    }
}

impl State {
    /// Deleted instances that can come back and have data on the host.
    pub fn deleted_on<'a>(&'a self, host: &'a str) -> impl Iterator<Item = (u64, &'a Deleted)> {
        let there = self.recycle_bin.iter().filter(move |(_, gone)| gone.has_data_on(host));
        there.map(|(number, gone)| (*number, gone))
    }

    /// The newest deleted instance of that name which fits.
    pub fn newest_deleted(
        &self,
        name: &str,
        fits: impl Fn(&Deleted) -> bool,
    ) -> Option<(u64, &Deleted)> {
        let mut newest = self.recycle_bin.iter().rev();
        let found = newest.find(|(_, gone)| gone.instance.name == name && fits(gone));
        found.map(|(number, gone)| (*number, gone))
    }

    pub(crate) fn discard(
        &mut self,
        at: UnixMs,
        name: &str,
        keep: &Keep,
    ) -> Result<Option<u64>, Rejected> {
        if let Some((other, _)) = self.replacing.iter().find(|(_, replaced)| *replaced == name) {
            return Err(Rejected::Conflict(format!(
                "{other} is about to take the place of {name}: `pollux instance delete {other} --yes` ends that"
            )));
        }
        self.check_not_shared(name)?;
        let gone = self.take_out(at, name, keep)?;
        self.globals.remove(name);
        let message = format!(
            "instance {name} deleted; its data is kept until {}: `pollux instance undelete {name}` brings it back",
            DateTime::of(gone.until)
        );
        let event = self.leave_instance_event(at, EventKind::InstanceDeleted, name, message);
        self.recycle(at, event, gone)?;
        Ok(Some(event))
    }

    /// Keeps it under the number of the event that tells of it.
    pub(crate) fn recycle(
        &mut self,
        at: UnixMs,
        number: u64,
        gone: Deleted,
    ) -> Result<(), Rejected> {
        self.recycle_bin.insert(number, gone);
        while self.recycle_bin.len() > RECYCLED_COUNT_MAX
            && let Some((&oldest, _)) = self.recycle_bin.first_key_value()
        {
            self.purge_deleted(at, oldest)?;
        }
        Ok(())
    }

    /// The instance, if the state knows all that belongs to it: only then can it come back.
    pub(crate) fn check_known(&self, name: &str) -> Result<&Instance, Rejected> {
        let instance = self.living(name)?;
        self.check_not_migrating(name)?;
        if self.sources.contains_key(name) || self.unsure.contains(name) {
            return Err(Rejected::Conflict(format!(
                "it is not known yet what {name} has, so it cannot be kept: `pollux instance delete {name} --now --yes` removes it for good"
            )));
        }
        Ok(instance)
    }

    /// Takes an instance out of the state, with all that belongs to it.
    pub(crate) fn take_out(
        &mut self,
        at: UnixMs,
        name: &str,
        keep: &Keep,
    ) -> Result<Deleted, Rejected> {
        self.check_known(name)?;
        // Nothing can be refused from here on.
        let leftovers = self.end_moves_for_later(name);
        let mut instance = self.instances.remove(name).expect("looked up above");
        let conversion = self.conversions.remove(name);
        if conversion == Some(Conversion::ToCluster) {
            // Those that it was to get.
            instance.proxies = 0;
        }
        let shards = instance.shards.iter().filter_map(|id| self.shards.remove(id));
        let shards: Vec<Shard> = shards.map(at_rest).collect();
        let nodes = self.nodes.extract(|node| instance.shards.contains(&node.shard));
        let (retired, nodes): (Vec<Node>, Vec<Node>) =
            nodes.into_iter().partition(|node| node.retired);
        self.deleted_nodes.extend(retired.into_iter().map(|node| (node.id, node.host)));
        // They have no data.
        let proxies = self.proxies.extract(|proxy| proxy.instance == name);
        let mut proxy_hosts: Vec<String> = proxies.into_iter().map(|proxy| proxy.host).collect();
        proxy_hosts.extend(self.former_proxy_hosts.remove(name).unwrap_or_default());
        self.replacing.remove(name);
        for shard in &instance.shards {
            self.seeds.remove(shard);
        }
        let backups = self.take_backups(name);
        Ok(Deleted {
            limits: self.limits.remove(name),
            access: self.access.instances.remove(name),
            alarm_rules: self.alarms.take_rules(name),
            backups: Backups { ordered: None, ..backups },
            leftovers,
            had_proxies: conversion == Some(Conversion::HadProxies),
            proxy_hosts,
            until: at.plus_ms(keep.ms),
            why: keep.why.clone(),
            is_replaced: false,
            instance,
            shards,
            nodes,
            at,
        })
    }

    /// Its nodes start again with what they have, and one of those that were in sync becomes master.
    pub(crate) fn undelete(
        &mut self,
        at: UnixMs,
        wanted: &Undeletion,
    ) -> Result<Option<u64>, Rejected> {
        self.attempt(|state| {
            let Undeletion { number, name, endpoint, taken, ended, replaces } = wanted;
            let gone = state.recycle_bin.remove(number);
            let gone =
                gone.ok_or_else(|| Rejected::NotFound(format!("deleted instance {name}")))?;
            if state.instances.contains_key(name) {
                return Err(Rejected::InstanceExists(name.clone()));
            }
            let former = gone.instance.name.clone();
            let mut instance =
                Instance { name: name.clone(), endpoint: endpoint.clone(), ..gone.instance };
            instance.restart_feeds(at);
            state.check_endpoint(&instance)?;
            if let Some(replaced) = replaces {
                state.begin_replacing(&instance, replaced)?;
            }
            for shard in gone.shards {
                if shard.nodes.is_empty() {
                    let text = format!("the data of {} went with its hosts", shard.id);
                    return Err(Rejected::Conflict(text));
                }
                let shard = awake(shard, name, ended);
                state.shards.insert(shard.id, shard);
            }
            let nodes = gone.nodes.into_iter().map(|node| (node.id, Node { client: None, ..node }));
            state.nodes.extend(nodes);
            if instance.edition == Edition::Cluster {
                for (id, port) in state.ports_for_nodes(&instance, taken)? {
                    state.node_mut(id)?.client = Some(port);
                }
            }
            for left in gone.leftovers {
                state.moves_made += 1;
                state.leftovers.insert(state.moves_made, left);
            }
            state.limits.extend(gone.limits.map(|limits| (name.clone(), limits)));
            state.give_access(name, gone.access);
            state.alarms.give_rules(name, gone.alarm_rules);
            let had_proxies = gone.had_proxies.then_some(Conversion::HadProxies);
            state.conversions.extend(had_proxies.map(|conversion| (name.clone(), conversion)));
            let backups = match *name == former {
                true => gone.backups,
                false => renamed(gone.backups, (&former, gone.at), at),
            };
            state.backups.insert(name.clone(), backups);
            // Only a wish for the planner: a log of 0.3.0 goes on with `AddProxy`, and must give the same proxies again.
            if replaces.is_none() && instance.proxies > 0 && !gone.proxy_hosts.is_empty() {
                state.former_proxy_hosts.insert(name.clone(), gone.proxy_hosts);
            }
            state.instances.insert(name.clone(), instance);
            if replaces.is_none() {
                state.resume_scaling(name);
            }
            let message = match replaces {
                _ if former == *name => format!("instance {name} is back, with its data"),
                // It has a name of its own until clients are served with it.
                Some(replaced) => format!("{replaced} is to get back what it had before"),
                None => format!("instance {former} is back as {name}, with its data"),
            };
            Ok(Some(state.leave_instance_event(at, EventKind::InstanceRestored, name, message)))
        })
    }

    pub(crate) fn purge_deleted(
        &mut self,
        at: UnixMs,
        number: u64,
    ) -> Result<Option<u64>, Rejected> {
        let gone = self.recycle_bin.remove(&number);
        let gone = gone.ok_or_else(|| Rejected::NotFound(format!("deleted instance {number}")))?;
        // Their hosts remove them.
        self.deleted_nodes.extend(gone.nodes.into_iter().map(|node| (node.id, node.host)));
        self.trim_deleted_nodes();
        let name = &gone.instance.name;
        let message = format!("the data of the deleted instance {name} is removed for good");
        Ok(Some(self.leave_instance_event(at, EventKind::InstanceDeleted, name, message)))
    }

    /// The host of the node removes it. The others are enough to bring the instance back.
    pub(crate) fn drop_copy(&mut self, number: u64, id: NodeId) -> Result<Option<u64>, Rejected> {
        let unknown = || Rejected::NotFound(format!("{id} of a deleted instance"));
        let gone = self.recycle_bin.get_mut(&number).ok_or_else(unknown)?;
        let at = gone.nodes.iter().position(|node| node.id == id).ok_or_else(unknown)?;
        let node = gone.nodes.remove(at);
        for shard in gone.shards.iter_mut().filter(|shard| shard.id == node.shard) {
            leave(shard, id);
        }
        self.deleted_nodes.insert(id, node.host);
        self.trim_deleted_nodes();
        Ok(None)
    }

    /// The host is lost for good, and what deleted instances had there with it. Returns those that cannot come back any more.
    pub(crate) fn bury_deleted(&mut self, host: &str) -> Vec<String> {
        for gone in self.recycle_bin.values_mut() {
            let lost = gone.nodes.extract_if(.., |node| node.host == host);
            for node in lost.collect::<Vec<Node>>() {
                for shard in gone.shards.iter_mut().filter(|shard| shard.id == node.shard) {
                    leave(shard, node.id);
                }
            }
        }
        let lost = self.recycle_bin.extract_if(.., |_, gone| gone.nodes.is_empty());
        lost.map(|(_, gone)| gone.instance.name).collect()
    }

    /// Carries out a change of many steps. If one of them is refused, nothing is changed.
    pub(crate) fn attempt<T>(
        &mut self,
        change: impl FnOnce(&mut State) -> Result<T, Rejected>,
    ) -> Result<T, Rejected> {
        let mut changed = self.clone();
        let done = change(&mut changed)?;
        *self = changed;
        Ok(done)
    }

    /// Slots that are on their way stay where they are. What was copied of them is removed when the instance is back.
    fn end_moves_for_later(&mut self, name: &str) -> Vec<Leftover> {
        let shards = &self.shards;
        let is_its = |id: &ShardId| shards.get(id).is_some_and(|shard| shard.instance == name);
        let moves = self.moves.values().filter(|one| is_its(&one.from));
        let copied = moves.map(|one| Leftover { shard: one.to, slots: one.slots.clone() });
        let left = self.leftovers.values().filter(|left| is_its(&left.shard)).cloned();
        let leftovers = copied.chain(left).collect();
        self.end_moves(name);
        leftovers
    }
}

/// It had the name `former` until then, and has another one from `at` on.
fn renamed(mut backups: Backups, (former, until_ms): (&str, UnixMs), at: UnixMs) -> Backups {
    if backups.former.len() == FORMER_COUNT_MAX {
        backups.former.remove(0);
    }
    backups.former.push(FormerName { name: former.to_owned(), from_ms: backups.since, until_ms });
    Backups { since: at, ..backups }
}

/// Nobody looks after the shard any more, and its master ends as soon as it hears of that.
fn at_rest(shard: Shard) -> Shard {
    let mastership = match shard.mastership {
        Mastership::Held { node, process } => {
            Mastership::Ending { node, process, cause: Cause::HostSilent }
        }
        mastership @ (Mastership::Vacant | Mastership::Ending { .. }) => mastership,
    };
    Shard {
        mastership,
        switchover: None,
        joining: BTreeMap::new(),
        is_verifying: false,
        problem: None,
        ..shard
    }
}

/// The shard belongs to the instance `name` again. `ended`: shards whose masters are certainly gone.
fn awake(shard: Shard, name: &str, ended: &BTreeSet<ShardId>) -> Shard {
    let mastership = match ended.contains(&shard.id) {
        true => Mastership::Vacant,
        false => shard.mastership,
    };
    let set_version = shard.set_version + 1;
    Shard { instance: name.to_owned(), mastership, set_version, ..shard }
}

/// The shard does without this node, whose process is gone. If nobody else was in sync, a person has to say who leads it.
fn leave(shard: &mut Shard, id: NodeId) {
    shard.wanted = u8::try_from(shard.nodes_wanted()).unwrap_or(u8::MAX);
    shard.nodes.retain(|other| *other != id);
    if shard.in_sync.len() > 1 {
        shard.in_sync.remove(&id);
    }
    shard.set_version += 1;
    if shard.mastership.holder().is_some_and(|(holder, _)| holder == id) {
        shard.mastership = Mastership::Vacant;
    }
}
