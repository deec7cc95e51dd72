//! What the rules for automatic key groups read of an instance.

use std::collections::BTreeMap;

use api::{Capability, Edition, LatestMetrics, OperationKind, Usage};
use base::{Grouping, KeyGroup, KeyGroups, ShardId, SlotSet, Tick};
use protocol::message::DirectClients;
use protocol::parameters::{KEEP_TOGETHER, KEEP_TOGETHER_AUTO, KEEP_TOGETHER_FOUND};

use crate::exclusions::Feature;
use crate::instances::fit::{Room, usage_of};
use crate::instances::key_groups;
use crate::observed::Observed;
use crate::state::{Instance, Shard, State};

/// No group forms during these operations.
const DELAYING: [Feature; 5] = [
    Feature::Loading,
    Feature::RestoreInPlace,
    Feature::Scaling,
    Feature::EditionChange,
    Feature::Upgrade,
];

#[derive(Clone, Debug)]
pub(super) struct ShardFacts {
    pub(super) id: ShardId,
    pub(super) slots: SlotSet,
    pub(super) usage: Usage,
    /// The share of the time in which the master's executor works.
    pub(super) load: f64,
}

/// One instance at one moment.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub name: String,
    /// The groups that are in force.
    pub grouping: Grouping,
    pub(super) now: Tick,
    /// The version of the settings.
    pub(super) version: u64,
    /// The user's groups.
    pub(super) own: KeyGroups,
    /// The automatic groups.
    pub(super) found: KeyGroups,
    /// Why the instance must have no automatic groups.
    pub(super) veto: Option<&'static str>,
    /// No key may stay outside of its plain slot, however large that key is.
    pub(super) needs_plain_slots: bool,
    pub(super) may_form: bool,
    /// Why the masters refuse to move keys.
    pub(super) regroup_error: Option<String>,
    /// See [`key_groups::spread_queues`].
    pub(super) spread_queues: BTreeMap<String, u64>,
    /// `u64::MAX`: no limit.
    pub(super) maxmemory: u64,
    pub(super) shards: Vec<ShardFacts>,
}

impl Facts {
    /// Whether the automatic groups of the instance can change at all.
    pub fn concern(desired: &State, instance: &Instance) -> bool {
        // A group that ends because the parameter is off may need a remnant.
        let is_set = instance.has_auto_groups() || instance.params.contains_key(KEEP_TOGETHER_AUTO);
        (is_set && instance.shards.len() > 1 || instance.params.contains_key(KEEP_TOGETHER_FOUND))
            && !instance.deleting
            && !desired.unsure.contains(&instance.name)
            && !desired.uses(instance, Feature::Migration)
    }

    pub fn of(
        (desired, observed, now): (&State, &Observed, Tick),
        latest: &LatestMetrics,
        instance: &Instance,
    ) -> Facts {
        let name = &instance.name;
        let shards = || instance.shards.iter().filter_map(|id| desired.shards.get(id));
        let nodes = shards().flat_map(|shard| &shard.nodes);
        let direct_clients =
            nodes.filter_map(|id| observed.live_state(desired, *id, now)?.direct_clients).max();
        let veto = if !instance.has_auto_groups() {
            Some("keep-together-auto is off")
        } else if desired.uses(instance, Feature::Regions) {
            Some("regions exchange keys by their plain slots")
        } else if instance.edition != Edition::Cluster || instance.shards.len() == 1 {
            Some("the instance has one shard")
        } else {
            (direct_clients == Some(DirectClients::Redirected))
                .then_some("a cluster-aware client uses keys of a group")
        };
        let regrouping = key_groups::status(desired, observed, instance, now);
        let is_ready = |shard: &Shard| {
            let master = observed.live_master(desired, shard, now);
            master
                .is_some_and(|it| it.usage.is_some() && it.capabilities.has(Capability::AutoGroups))
        };
        let mut operations =
            desired.operations.running().filter(|it| it.instance.as_ref() == Some(name));
        let may_form = direct_clients.is_none()
            && regrouping.is_none()
            && operations.all(|it| it.kind == OperationKind::Backup)
            && shards().all(is_ready)
            && !DELAYING.iter().any(|it| desired.uses(instance, *it));
        let facts_of = |shard: &Shard| ShardFacts {
            id: shard.id,
            slots: shard.slots.clone(),
            usage: usage_of(observed, shard).unwrap_or_default(),
            load: load(latest, shard).unwrap_or(0.0),
        };
        Facts {
            name: name.clone(),
            grouping: key_groups::grouping(desired, observed, instance, now),
            now,
            version: instance.settings.version,
            own: instance.groups_in(KEEP_TOGETHER),
            found: instance.groups_in(KEEP_TOGETHER_FOUND),
            veto,
            needs_plain_slots: desired.uses(instance, Feature::Regions),
            may_form,
            regroup_error: regrouping.and_then(|it| it.error),
            spread_queues: key_groups::spread_queues(desired, observed, name, now),
            maxmemory: Room::of(desired, instance).bytes,
            shards: shards().map(facts_of).collect(),
        }
    }

    pub(super) fn shard_of(&self, group: &KeyGroup) -> Option<&ShardFacts> {
        self.shards.iter().find(|shard| shard.slots.contains(group.slot()))
    }
}

fn load(latest: &LatestMetrics, shard: &Shard) -> Option<f64> {
    let metrics = latest.subjects.get(&shard.master()?.to_string())?;
    let [busy, idle] =
        ["executor_busy_us", "executor_idle_us"].map(|it| metrics.get(it).copied().unwrap_or(0.0));
    Some(busy / (busy + idle).max(1.0))
}
