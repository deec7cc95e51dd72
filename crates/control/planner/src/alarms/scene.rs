//! What the rules look at: instances with their parts as far as they are heard of, and what happened lately.

use api::{Event, EventKind, InstanceStatus, NodeStatus, ProxyStatus, ShardStatus};
use base::ShardId;

use super::facts::Facts;
use super::sign::{Bound, Sign};
use crate::observed::FRESH_MS;

/// How long an event is told after it happened, ms.
pub(super) const TOLD_MS: u64 = 600_000;

/// What rules look at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scene<'a> {
    pub(super) facts: &'a Facts<'a>,
    /// Of the rule that looks.
    pub(super) bound: Bound,
    /// Limits the rule to one instance.
    pub(super) only: Option<&'a str>,
}

impl<'a> Scene<'a> {
    /// Instances that have clients.
    pub(super) fn instances(&self) -> impl Iterator<Item = &'a InstanceStatus> + use<'a> {
        let only = self.only;
        let all = self.facts.status.instances.iter();
        let all = all.filter(move |instance| only.is_none_or(|name| name == instance.name));
        all.filter(|instance| !instance.deleting && instance.restoring.is_none())
    }

    /// Their shards, except those that are being made, or go.
    pub(super) fn shards(
        &self,
    ) -> impl Iterator<Item = (&'a InstanceStatus, &'a ShardStatus)> + use<'a> {
        self.instances().flat_map(|instance| {
            let shards = instance.shards.iter().filter(|shard| !shard.slots.is_empty());
            shards.map(move |shard| (instance, shard))
        })
    }

    /// Their nodes on hosts that are heard of.
    pub(super) fn nodes(
        &self,
    ) -> impl Iterator<Item = (&'a InstanceStatus, &'a ShardStatus, &'a NodeStatus)> + use<'a> {
        let (observed, now) = (self.facts.observed, self.facts.now);
        self.shards().flat_map(move |(instance, shard)| {
            let is_heard =
                move |node: &&NodeStatus| observed.host_silent_ms(&node.host, now) <= FRESH_MS;
            shard.nodes.iter().filter(is_heard).map(move |node| (instance, shard, node))
        })
    }

    /// The proxies of instances, on hosts that are heard of.
    pub(super) fn proxies(
        &self,
    ) -> impl Iterator<Item = (&'a InstanceStatus, &'a ProxyStatus)> + use<'a> {
        let (observed, now) = (self.facts.observed, self.facts.now);
        self.instances().flat_map(move |instance| {
            let is_heard =
                move |proxy: &&ProxyStatus| observed.host_silent_ms(&proxy.host, now) <= FRESH_MS;
            instance.proxies.iter().filter(is_heard).map(move |proxy| (instance, proxy))
        })
    }

    /// The newest event of this kind and shard that is still told, if it was no drill.
    pub(super) fn newest(&self, kind: EventKind, shard: ShardId) -> Option<&'a Event> {
        self.events(kind, shard).last()
    }

    pub(super) fn events(
        &self,
        kind: EventKind,
        shard: ShardId,
    ) -> impl Iterator<Item = &'a Event> + use<'a> {
        let facts = self.facts;
        let is_it = move |event: &&Event| {
            event.kind == kind
                && event.shard == Some(shard)
                && event.drill.is_none()
                && facts.age_ms(event.at_ms) < TOLD_MS
        };
        facts.desired.events.iter().filter(is_it)
    }
}

/// A sign of one shard. It has the name of the instance if there is no other one.
pub(super) fn of_shard(instance: &InstanceStatus, shard: &ShardStatus, message: String) -> Sign {
    let subject = match instance.shards.len() {
        1 => instance.name.clone(),
        _ => shard.id.to_string(),
    };
    Sign { subject, shard: Some(shard.id), ..Sign::of_instance(&instance.name, message) }
}

pub(super) fn of_node(
    instance: &InstanceStatus,
    shard: &ShardStatus,
    node: &NodeStatus,
    message: String,
) -> Sign {
    Sign {
        subject: node.id.to_string(),
        host: Some(node.host.clone()),
        ..of_shard(instance, shard, message)
    }
}
