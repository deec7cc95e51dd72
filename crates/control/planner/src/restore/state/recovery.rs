//! Instances that begin with data of a store, and instances that take the place of others.
//!
//! ```text
//!   Restore --> each shard has a seed: its first node gets the data, and may become master, as nobody else
//!                  |
//!                  +-- to replace NAME? its copies are complete --Exchange--> it is NAME, and the former NAME is in the recycle bin
//! ```
//!
//! Invariants
//! - Epochs go on after those of the data.
//! - An instance serves at its endpoint until the one that replaces it is as safe as it was.

use std::collections::BTreeSet;

use api::{AccessRules, Edition, EventKind};
use base::calendar::DateTime;
use base::{Epoch, ShardId, SlotSet, UnixMs};

use crate::access::model::InstanceAccess;
use crate::backups::model::{Backups, Undo};
use crate::exclusions::Feature;
use crate::instances::model::{Limits, Settings};
use crate::instances::state::creation::{Ports, Seat};
use crate::placement::choice::{Spot, hosts_for_proxies, spread_to_homes};
use crate::placement::load::Need;
use crate::resharding::model::Leftover;
use crate::restore::model::{Deleted, Keep, RecoveryChange, Restoration, SeededShard};
use crate::state::{Command, Instance, Rejected, Shard, State};

/// For so long the state before a restore in place can be brought back, ms.
const UNDO_MS: u64 = 86_400_000;
/// Replaced timelines of an instance that are remembered.
pub(crate) const EARLIER_COUNT_MAX: usize = 16;
/// The longest allow-list in the orders of a host, which come ten times a second. The agent adds a longer list to a description.
const DESCRIBED_NETWORKS_COUNT_MAX: usize = 1_000;

impl State {
    /// Nobody has been master of the shard since it was made.
    pub fn is_new(&self, shard: &Shard) -> bool {
        shard.epoch == Epoch(0) || (!shard.unsettled && self.seeds.contains_key(&shard.id))
    }

    /// Its data is still on its way from a store.
    pub fn is_restoring(&self, instance: &Instance) -> bool {
        let mut seeded = instance.shards.iter().filter(|shard| self.seeds.contains_key(shard));
        seeded.any(|shard| !self.seeded_alone.contains(shard))
    }

    /// The ID of an instance: its first timeline. No other instance of the cluster ever has it.
    pub fn id_of(&self, instance: &Instance) -> Option<ShardId> {
        let noted = self.backups.get(&instance.name).and_then(|backups| backups.id);
        noted.or_else(|| self.timeline_of(instance))
    }

    /// An allow-list as the orders describe it. `None`: it is too long.
    pub fn described_access(&self, rules: Option<&InstanceAccess>) -> Option<AccessRules> {
        let Some(rules) = rules else { return Some(AccessRules::default()) };
        let networks = self.networks_of(rules).take(DESCRIBED_NETWORKS_COUNT_MAX + 1);
        let networks: Vec<_> = networks.copied().collect();
        let is_short = networks.len() <= DESCRIBED_NETWORKS_COUNT_MAX;
        is_short.then_some(AccessRules { version: 0, networks, limits: rules.limits })
    }

    pub(crate) fn change_recovery(
        &mut self,
        at: UnixMs,
        change: &RecoveryChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            RecoveryChange::Restore { restoration, access } => {
                self.restore_instance(at, restoration, Some(access))
            }
            RecoveryChange::NoteRemovals { instance, removals } => {
                self.note_removals(at, instance, removals, Undo::Exact)
            }
            RecoveryChange::NoteKeys { instance, restored } => {
                self.living(instance)?;
                let backups = self.backups.get_or_default(instance.clone());
                backups.keys_restored = Some(restored.clone());
                Ok(None)
            }
        }
    }

    /// `access`: the allow-list of the new instance; `None`: that of the instance which `wanted` names.
    pub(crate) fn restore_instance(
        &mut self,
        at: UnixMs,
        wanted: &Restoration,
        access: Option<&InstanceAccess>,
    ) -> Result<Option<u64>, Rejected> {
        if !matches!(wanted.instance, Command::CreateInstance { .. }) {
            return Err(Rejected::Conflict("only an instance can be restored".to_owned()));
        }
        self.attempt(|state| {
            let mut instance = state.new_instance(&wanted.instance)?;
            if let Some(replaced) = &wanted.replaces {
                state.begin_replacing(&instance, replaced)?;
                if let Some(former) = state.instances.get(replaced).filter(|it| it.has_two_zones())
                {
                    instance.prefer_zone.clone_from(&former.prefer_zone);
                    instance.standby_zone.clone_from(&former.standby_zone);
                }
            }
            check_slots(&wanted.shards)?;
            (instance.proxies, instance.settings.users) = (wanted.proxies, wanted.users.clone());
            let (seats, proxy_hosts) = state.seats_for(&mut instance, wanted)?;
            for (seats, wanted_shard) in seats.into_iter().zip(&wanted.shards) {
                let shard = state.add_seeded_shard(wanted, wanted_shard, &instance.name, seats);
                instance.shards.push(shard);
            }
            for host in proxy_hosts {
                state.insert_proxy(&instance.name, host);
            }
            let name = instance.name.clone();
            let policy = wanted.policy.clone();
            state.backups.insert(name.clone(), Backups { policy, ..Backups::default() });
            let access = access.cloned().or_else(|| state.access_of(&wanted.access_of));
            state.give_access(&name, access);
            let limits = wanted.spec.clone().map(Limits::new);
            state.limits.extend(limits.map(|limits| (name.clone(), limits)));
            let event = state.add_instance(at, instance);
            state.renew_limits(&name);
            if let Some(event) = state.events.back_mut() {
                event.message = format!("{}; it gets {}", event.message, wanted.what);
            }
            Ok(Some(event))
        })
    }

    /// Where the nodes and the proxies of the new instance are to be.
    fn seats_for(
        &self,
        instance: &mut Instance,
        wanted: &Restoration,
    ) -> Result<(Vec<Vec<Seat>>, Vec<String>), Rejected> {
        let Command::CreateInstance { replicas, share_hosts, silent, .. } = &wanted.instance else {
            unreachable!("{:?} describes no instance", wanted.instance)
        };
        let count = 1 + usize::from(*replicas);
        let free = self.free_spots(instance, count, *share_hosts, silent)?;
        let homes: Vec<&BTreeSet<String>> =
            wanted.shards.iter().map(|shard| &shard.hosts).collect();
        let spots = spread_to_homes(&free, &homes, count, Need::default());
        if let Some(shard) = wanted.shards.get(spots.len()) {
            let hosts: Vec<&str> = shard.hosts.iter().map(String::as_str).collect();
            return Err(Rejected::Conflict(format!(
                "the data of {} is on host {}, which takes no node at present",
                shard.seed.shard,
                hosts.join(", ")
            )));
        }
        if instance.edition != Edition::Cluster {
            let seat = |spot: &Spot<'_>| (spot.host.to_owned(), None);
            return Ok((
                spots.iter().map(|spots| spots.iter().map(seat).collect()).collect(),
                vec![],
            ));
        }
        instance.share_hosts = *share_hosts || self.is_one_machine();
        let region = spots.first().and_then(|spots| spots.first()).map_or("", |spot| spot.region);
        let proxy_hosts = hosts_for_proxies(&free, region, wanted.proxies);
        Ok((Ports::new(self, instance, &wanted.taken).seats(&spots)?, proxy_hosts))
    }

    fn add_seeded_shard(
        &mut self,
        wanted: &Restoration,
        SeededShard { seed, slots, .. }: &SeededShard,
        instance: &str,
        seats: Vec<Seat>,
    ) -> ShardId {
        let Command::CreateInstance { hash_seed, .. } = &wanted.instance else {
            unreachable!("{:?} describes no instance", wanted.instance)
        };
        let id = self.add_shard(instance, slots.clone(), *hash_seed, seats);
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.epoch = seed.end.epoch;
        }
        self.seeds.insert(id, seed.clone());
        if wanted.shards.len() > 1 {
            // The data may have slots that were on their way then.
            let mut others = SlotSet::all();
            slots.iter().for_each(|slot| others.remove(slot));
            self.moves_made += 1;
            self.leftovers.insert(self.moves_made, Leftover { shard: id, slots: others });
        }
        id
    }

    /// Notes that the new instance is to take the place of another one.
    pub(crate) fn begin_replacing(
        &mut self,
        new: &Instance,
        replaced: &str,
    ) -> Result<(), Rejected> {
        self.check_may_begin(self.living(replaced)?, Feature::RestoreInPlace)?;
        let known = self.check_known(replaced)?;
        let address = known.vip().filter(|_| known.routed().is_none());
        let gets_proxies = new.edition == Edition::Cluster && known.edition != Edition::Cluster;
        if let Some(address) = address.filter(|_| gets_proxies) {
            return Err(Rejected::Conflict(format!(
                "{replaced} was of the cluster edition then, whose proxies cannot have {address}: restore it as a new instance"
            )));
        }
        if let Some((other, _)) = self.replacing.iter().find(|(_, known)| *known == replaced) {
            return Err(Rejected::Conflict(format!(
                "{other} is about to take the place of {replaced} already: `pollux instance delete {other} --yes` ends that"
            )));
        }
        self.replacing.insert(new.name.clone(), replaced.to_owned());
        Ok(())
    }

    /// The instance has name, endpoint, parameters and users of the one that it replaces from now on.
    pub(crate) fn exchange(&mut self, at: UnixMs, name: &str) -> Result<Option<u64>, Rejected> {
        self.attempt(|state| {
            let replaced = state.replacing.remove(name);
            let replaced = replaced
                .ok_or_else(|| Rejected::Conflict(format!("{name} takes nobody's place")))?;
            state.living(name)?;
            let keep = Keep { ms: UNDO_MS, why: "a restore in place".to_owned() };
            let mut former = state.take_out(at, &replaced, &keep)?;
            state.alarms.take_rules(name);
            state.alarms.give_rules(&replaced, std::mem::take(&mut former.alarm_rules));
            state.rename(at, name, &former);
            let shards = state.living(&replaced)?.shards.clone();
            state.break_timeline(&replaced, &shards);
            let message = format!(
                "{replaced} has the restored data. What it had before is kept until {}: `pollux restore {replaced} --undo` brings it back",
                DateTime::of(former.until)
            );
            let event =
                state.leave_instance_event(at, EventKind::InstanceRestored, &replaced, message);
            state.recycle(at, event, Deleted { is_replaced: true, ..former })?;
            Ok(Some(event))
        })
    }

    fn rename(&mut self, at: UnixMs, name: &str, former: &Deleted) {
        let new = &former.instance.name;
        let Some(instance) = self.instances.remove(name) else { return };
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.instance.clone_from(new);
                // The master is to count with its replicas as is wanted under this name.
                shard.set_version += 1;
            }
        }
        for proxy in self.proxies.values_mut().filter(|proxy| proxy.instance == name) {
            proxy.instance.clone_from(new);
        }
        let limits = self.limits.remove(name);
        self.limits.extend(limits.map(|limits| (new.clone(), limits)));
        self.access.instances.remove(name);
        self.give_access(new, former.access.clone());
        let policy = former.backups.policy.clone();
        let backups = self.backups.remove(name).unwrap_or_default();
        let timeline = backups.timeline.or(instance.shards.first().copied());
        let earlier = former.backups.earlier.iter().copied().chain(former.timeline());
        let mut earlier: Vec<ShardId> = earlier.filter(|it| Some(*it) != timeline).collect();
        earlier.drain(..earlier.len().saturating_sub(EARLIER_COUNT_MAX));
        let (id, keys_restored) = (former.id(), None);
        let backups = Backups { policy, since: at, id, earlier, keys_restored, ..backups };
        self.backups.insert(new.clone(), backups);
        let version = instance.settings.version.max(former.instance.settings.version) + 1;
        let Instance { settings, .. } = &former.instance;
        let mut renamed = Instance {
            edition: instance.edition,
            shards: instance.shards,
            proxies: instance.proxies,
            share_hosts: instance.share_hosts,
            settings: Settings { version, ..settings.clone() },
            ..former.instance.clone()
        };
        renamed.restart_feeds(at);
        self.instances.insert(new.clone(), renamed);
        self.renew_limits(new);
    }
}

/// Each slot belongs to one shard.
fn check_slots(shards: &[SeededShard]) -> Result<(), Rejected> {
    let mut all = SlotSet::default();
    let is_apart = shards.iter().all(|shard| {
        let is_apart = !all.meets(&shard.slots);
        shard.slots.iter().for_each(|slot| all.insert(slot));
        is_apart
    });
    match is_apart && all == SlotSet::all() {
        true => Ok(()),
        false => Err(Rejected::Conflict(
            "slots were on their way between shards then: choose a time some seconds earlier or later".to_owned(),
        )),
    }
}
