//! Backups of instances: what people want of them, which one is being made, and what people were told. What is in a store, hosts report.
//!
//! ```text
//!   Order (and digests of the live data) --> the store has all of it --> End
//!     ^----- Retry, with new digests ----- it failed            --> End, given up
//! ```
//!
//! Invariants
//! - An instance that is not named here has the policy that every new one has.
//! - One backup of an instance is made at a time.

use std::collections::BTreeMap;

use api::{BackupPolicy, Description, EventKind, Removal};
use base::calendar::DateTime;
use base::text::size;
use base::{ShardId, UnixMs};

use crate::backups::model::{BackupChange, Backups, OrderedBackup, UNDO_IN_ALL_REGIONS, Undo};
use crate::config_recovery::model::MADE_MAX;
use crate::exclusions::Feature;
use crate::restore::state::recovery::EARLIER_COUNT_MAX;
use crate::state::{Instance, Rejected, Shard, State};

/// Deleted instances whose store is remembered.
const LAST_STORES_COUNT_MAX: usize = 1024;

impl State {
    /// Those of an instance; what every new one has if nothing else was said. Without a disk, the policy makes no backups.
    pub fn backups_of(&self, instance: &str) -> Backups {
        let mut backups = self.backups.get(instance).cloned().unwrap_or_default();
        if self.instances.get(instance).is_some_and(|instance| !instance.has_disk()) {
            (backups.policy.schedule, backups.policy.window_seconds) = (api::NEVER.to_owned(), 0);
        }
        backups
    }

    /// The store with the newest data of that name: the store of the instance, or of the instance that was deleted last.
    pub fn store_of(&self, name: &str) -> String {
        if self.instances.contains_key(name) {
            return self.backups_of(name).policy.store;
        }
        // 0.3.0 noted no store beside the recycle bin.
        let kept = || Some(self.newest_deleted(name, |_| true)?.1.backups.policy.store.as_str());
        self.last_store(name).or_else(kept).unwrap_or_default().to_owned()
    }

    /// The store of the instance of that name that was deleted last.
    pub(crate) fn last_store(&self, name: &str) -> Option<&str> {
        let found = self.last_stores.iter().find(|(known, _)| known == name);
        found.map(|(_, store)| store.as_str())
    }

    /// Removes the backup settings of an instance that goes, and remembers its store: the archive outlives the instance.
    pub(crate) fn take_backups(&mut self, name: &str) -> Backups {
        let backups = self.backups.remove(name).unwrap_or_default();
        self.last_stores.retain(|(known, _)| known != name);
        if self.last_stores.len() == LAST_STORES_COUNT_MAX {
            self.last_stores.pop_front();
        }
        self.last_stores.push_back((name.to_owned(), backups.policy.store.clone()));
        backups
    }

    /// Whether anything was ever written to it.
    pub fn has_data(&self, instance: &Instance) -> bool {
        let mut nodes = self.nodes.values();
        nodes.any(|node| node.had_data && instance.shards.contains(&node.shard))
    }

    /// The folder of the instance in a store. It stays the same when its first shard goes.
    pub fn timeline_of(&self, instance: &Instance) -> Option<ShardId> {
        let noted = self.backups.get(&instance.name).and_then(|backups| backups.timeline);
        noted.or_else(|| instance.shards.first().copied())
    }

    /// The archive of the instance goes on in another folder from `at` on. Earlier times are restored from the timeline before.
    pub(crate) fn begin_timeline(&mut self, name: &str, timeline: ShardId, at: UnixMs) {
        let ended = self.instances.get(name).and_then(|instance| self.timeline_of(instance));
        let backups = self.backups_mut(name);
        backups.id = backups.id.or(ended);
        backups.earlier.extend(ended);
        backups.earlier.drain(..backups.earlier.len().saturating_sub(EARLIER_COUNT_MAX));
        (backups.timeline, backups.since, backups.ordered) = (Some(timeline), at, None);
    }

    /// The earlier timeline that has the newest data of a shard which has had no master since a forced failover.
    pub(crate) fn timeline_left_in(&self, shard: &Shard) -> Option<ShardId> {
        let (epoch, timeline) = self.backups.get(&shard.instance)?.masterless.get(&shard.id)?;
        (*epoch == shard.epoch).then_some(*timeline)
    }

    /// Begins a timeline with the same shards, because they go on without ops that the archive may have.
    pub(crate) fn branch_timeline(&mut self, name: &str, at: UnixMs) {
        let timeline = ShardId(self.shards_made);
        self.shards_made += 1;
        self.begin_timeline(name, timeline, at);
        // The new timeline gets its first backup at once.
        self.backups_mut(name).last_due = UnixMs(0);
    }

    pub(crate) fn leave_timeline(
        &mut self,
        at: UnixMs,
        name: &str,
        timeline: ShardId,
    ) -> Result<Option<u64>, Rejected> {
        if self.timeline_of(self.living(name)?) != Some(timeline) {
            return Err(Rejected::Conflict(format!("{name} has left timeline {timeline}")));
        }
        // This state may be an older copy too. The store may then have folders with the next numbers.
        self.shards_made = self.shards_made.saturating_add(MADE_MAX);
        self.branch_timeline(name, at);
        let message = format!(
            "the store has writes of {name} that its nodes have lost, so {name} begins a new timeline. \
             To get these writes back, restore with --timeline {timeline}"
        );
        Ok(Some(self.leave_instance_event(at, EventKind::BackupTrouble, name, message)))
    }

    /// What is needed to create the instance again.
    pub fn description_of(&self, instance: &Instance) -> Option<Description> {
        let shards = || instance.shards.iter().filter_map(|id| self.shards.get(id));
        let nodes = shards().map(Shard::nodes_wanted).max()?;
        let backups = self.backups.get(&instance.name);
        Some(Description {
            name: instance.name.clone(),
            timeline: self.timeline_of(instance)?,
            since_ms: backups.map(|it| it.since).unwrap_or_default(),
            former: backups.map(|it| it.former.clone()).unwrap_or_default(),
            edition: instance.edition,
            durability: instance.durability,
            replicas: u8::try_from(nodes.saturating_sub(1)).unwrap_or(u8::MAX),
            proxies: instance.proxies,
            spec: self.limits.get(&instance.name).map(|limits| limits.spec.name.clone()),
            params: instance.params.clone(),
            users: instance.settings.users.clone(),
            hash_seed: shards().next()?.hash_seed,
            shards: shards().map(|shard| shard.id).collect(),
            id: self.id_of(instance),
            earlier: backups.map(|it| it.earlier.clone()).unwrap_or_default(),
            policy: Some(backups.map(|it| it.policy.clone()).unwrap_or_default()),
            access: self.described_access(self.access.instances.get(&instance.name)),
        })
    }

    pub(crate) fn change_backups(
        &mut self,
        at: UnixMs,
        change: &BackupChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            BackupChange::SetPolicy { instance, policy, by } => {
                self.set_policy(at, instance, policy, by)
            }
            BackupChange::Order { instance, id, due } => self.order_backup(at, instance, id, *due),
            BackupChange::Retry { instance, id, why } => self.retry_backup(at, (instance, id), why),
            BackupChange::End { instance, id, is_made, what } => {
                self.end_backup(at, (instance, id), (*is_made, what))
            }
            BackupChange::NoteLate { instance, why } => {
                self.note_late(at, instance, why.as_deref())
            }
            BackupChange::NoteRemovals { instance, removals } => {
                self.note_removals(at, instance, removals, Undo::ByTime)
            }
            BackupChange::Restore(restoration) => self.restore_instance(at, restoration, None),
            BackupChange::Exchange { name } => self.exchange(at, name),
            BackupChange::Discard { name, keep } => self.discard(at, name, keep),
            BackupChange::Undelete(undeletion) => self.undelete(at, undeletion),
            BackupChange::Purge { number } => self.purge_deleted(at, *number),
            BackupChange::DropCopy { number, node } => self.drop_copy(*number, *node),
        }
    }

    pub(crate) fn living(&self, name: &str) -> Result<&Instance, Rejected> {
        let instance = self.instances.get(name).filter(|instance| !instance.deleting);
        instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))
    }

    fn backups_mut(&mut self, instance: &str) -> &mut Backups {
        self.backups.get_or_default(instance.to_owned())
    }

    fn set_policy(
        &mut self,
        at: UnixMs,
        instance: &str,
        policy: &BackupPolicy,
        by: &str,
    ) -> Result<Option<u64>, Rejected> {
        self.check_may_begin(self.living(instance)?, Feature::Backup)?;
        if self.backups_of(instance).policy == *policy {
            return Err(Rejected::Conflict(format!(
                "the backup policy of {instance} is so already"
            )));
        }
        let backups = self.backups_mut(instance);
        backups.is_late &= policy.is_on();
        backups.policy = policy.clone();
        let message = format!("backup policy of {instance}: {}; by {by}", policy_text(policy));
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, instance, message)))
    }

    /// Digests are ordered with it, so that they are of no earlier time.
    fn order_backup(
        &mut self,
        at: UnixMs,
        instance: &str,
        id: &str,
        due: Option<UnixMs>,
    ) -> Result<Option<u64>, Rejected> {
        self.check_may_begin(self.living(instance)?, Feature::Backup)?;
        let known = self.backups_of(instance);
        if let Some(other) = &known.ordered {
            return Err(Rejected::Conflict(format!("backup {} is being made", other.id)));
        }
        // A time that is still to come was that of a clock which was ahead.
        let last = known.last_due;
        let is_known = |due: UnixMs| due == last || due < last && last <= at;
        if due.is_some_and(is_known) {
            return Err(Rejected::Conflict(format!("backup {id} was ordered already")));
        }
        let backups = self.backups_mut(instance);
        backups.ordered = Some(OrderedBackup { id: id.to_owned(), since: at, attempts: 1 });
        backups.last_due = due.unwrap_or(known.last_due);
        self.order_digests(instance)?;
        Ok(None)
    }

    fn order_digests(&mut self, instance: &str) -> Result<(), Rejected> {
        for shard in self.living(instance)?.shards.clone() {
            self.verify(shard, None)?;
        }
        Ok(())
    }

    /// The backup of this ID, if it is being made.
    fn ordered_mut(&mut self, instance: &str, id: &str) -> Result<&mut OrderedBackup, Rejected> {
        self.living(instance)?;
        let ordered = self.backups.get_mut(instance).and_then(|backups| backups.ordered.as_mut());
        let ordered = ordered.filter(|ordered| ordered.id == id);
        ordered.ok_or_else(|| Rejected::Conflict(format!("backup {id} is not being made")))
    }

    fn retry_backup(
        &mut self,
        at: UnixMs,
        (instance, id): (&str, &str),
        why: &str,
    ) -> Result<Option<u64>, Rejected> {
        let ordered = self.ordered_mut(instance, id)?;
        (ordered.since, ordered.attempts) = (at, ordered.attempts + 1);
        let is_first = ordered.attempts == 2;
        self.order_digests(instance)?;
        if !is_first {
            return Ok(None);
        }
        let message = format!("backup {id} is not made yet, and is tried again: {why}");
        Ok(Some(self.leave_instance_event(at, EventKind::BackupTrouble, instance, message)))
    }

    /// Ends the backup that is being made, if there is one.
    pub(crate) fn give_up_backup(
        &mut self,
        at: UnixMs,
        instance: &str,
        why: &str,
    ) -> Result<(), Rejected> {
        let Some(OrderedBackup { id, .. }) = self.backups_of(instance).ordered else {
            return Ok(());
        };
        self.end_backup(at, (instance, &id), (false, why)).map(drop)
    }

    fn end_backup(
        &mut self,
        at: UnixMs,
        (instance, id): (&str, &str),
        (is_made, what): (bool, &str),
    ) -> Result<Option<u64>, Rejected> {
        self.ordered_mut(instance, id)?;
        self.backups_mut(instance).ordered = None;
        let (kind, message) = match is_made {
            true => (EventKind::BackupMade, format!("backup {id} is made: {what}")),
            false => (EventKind::BackupTrouble, format!("backup {id} is given up: {what}")),
        };
        Ok(Some(self.leave_instance_event(at, kind, instance, message)))
    }

    fn note_late(
        &mut self,
        at: UnixMs,
        instance: &str,
        why: Option<&str>,
    ) -> Result<Option<u64>, Rejected> {
        self.living(instance)?;
        if self.backups_of(instance).is_late == why.is_some() {
            return Err(Rejected::Conflict(format!("people know that of {instance}")));
        }
        self.backups_mut(instance).is_late = why.is_some();
        let message = match why {
            Some(why) => format!("{instance}: {why}"),
            None => format!("{instance} has a new verified backup again"),
        };
        Ok(Some(self.leave_instance_event(at, EventKind::BackupTrouble, instance, message)))
    }

    pub(crate) fn note_timed_removals(
        &mut self,
        instance: &str,
        removals: &BTreeMap<ShardId, Removal>,
    ) -> Result<Option<u64>, Rejected> {
        let first_ms = removals.values().map(|removal| removal.at_ms.0).min().unwrap_or(0);
        let undo = if self.globals.contains_key(instance) { Undo::AllRegions } else { Undo::Exact };
        self.note_removals(UnixMs(first_ms.saturating_sub(1)), instance, removals, undo)
    }

    /// One event for all shards that the command went to. It names the command that undoes it.
    pub(crate) fn note_removals(
        &mut self,
        at: UnixMs,
        instance: &str,
        removals: &BTreeMap<ShardId, Removal>,
        undo: Undo,
    ) -> Result<Option<u64>, Rejected> {
        let living = self.living(instance)?;
        let (shards, timeline) = (living.shards.len(), self.timeline_of(living));
        let known = self.backups_of(instance).removals;
        let is_new = |(shard, removal): (&ShardId, &Removal)| {
            known.get(shard).is_none_or(|known| *known < removal.before)
        };
        let Some(first) = removals.values().min_by_key(|removal| removal.at_ms) else {
            return Err(Rejected::Conflict("no keys were removed".to_owned()));
        };
        if !removals.iter().all(is_new) {
            return Err(Rejected::Conflict(format!("people know that of {instance}")));
        }
        let noted = removals.iter().map(|(shard, removal)| (*shard, removal.before));
        self.backups_mut(instance).removals.extend(noted);
        let keys: u64 = removals.values().map(|removal| removal.keys).sum();
        let before: u64 = removals.values().map(|removal| removal.keys_before).sum();
        let Removal { command, user, client, at_ms, .. } = first;
        // Shards that have removed nothing go back to the time.
        let time = DateTime::of(UnixMs(at_ms.0.saturating_sub(1)));
        let is_exact = undo != Undo::ByTime;
        let way = if undo == Undo::AllRegions { UNDO_IN_ALL_REGIONS } else { "--in-place" };
        let place = match shards {
            1 => format!("--op {}", first.before),
            _ if is_exact => {
                let ops = removals.iter().map(|(shard, it)| format!("{shard}:{}", it.before));
                format!("--at {time} --shard-ops {}", ops.collect::<Vec<String>>().join(","))
            }
            _ => format!("--at {time}"),
        };
        let timeline = timeline.filter(|_| is_exact);
        let timeline = timeline.map(|it| format!(" --timeline {it}")).unwrap_or_default();
        let message = format!(
            "{command} by user {user} from {client} removed {keys} of {before} keys of {instance}. To undo it: \
             `pollux restore {instance} {place}{timeline} {way}`"
        );
        Ok(Some(self.leave_instance_event(at, EventKind::KeysRemoved, instance, message)))
    }
}

/// A policy in one line.
fn policy_text(policy: &BackupPolicy) -> String {
    let BackupPolicy { store, schedule, keep_seconds, window_seconds, space_max } = policy;
    let store = if store.is_empty() { "the directory of each host" } else { store };
    let long = |seconds: u64| match seconds / 3_600 {
        24 => "1 day".to_owned(),
        hours if hours % 24 == 0 => format!("{} days", hours / 24),
        hours => format!("{hours} h"),
    };
    let window = match window_seconds {
        0 => "no recovery to a point in time".to_owned(),
        seconds => format!("recovery to any second of {}", long(*seconds)),
    };
    let space = match space_max {
        0 => String::new(),
        bytes => format!(", at most {}", size(*bytes as f64)),
    };
    format!("store {store}, schedule {schedule}, kept for {}, {window}{space}", long(*keep_seconds))
}
