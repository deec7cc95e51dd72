//! Slots change their shard: how many each shard is to have, which are on their way, and what is left of them where they should not be.
//!
//! ```text
//!                    BeginMove             FenceMove                  CommitMove
//!   SetShards: parts ---------> Copy ------------------> Fence(r) -----------------> the other shard has them
//!                                |  ^-- FenceMove(false) -- |                        Leftover of the one that gave them
//!                                +-------- GiveUpMove ------+---> Leftover of the one that copied them
//!                                                                     |
//!                                                                     +-- EndLeftover --> it may take slots again
//! ```
//!
//! Invariants
//! - A slot belongs to the shard that gives it until the commit, and to the other one from then on.
//! - A move is between two masterships. When one of them ends nothing of it can be committed any more.
//! - A shard gives in one move at a time. No move into a shard begins while that shard has leftovers.
//! - A shard is forgotten when it has no slots.

use std::collections::{BTreeMap, BTreeSet};

use api::{Edition, EventKind, SHARDS, shards_text};
use base::{Epoch, ShardId, SlotSet, UnixMs};
use protocol::feeds::LogEnd;

use crate::resharding::balance;
use crate::resharding::model::{FormerShard, Leftover, Move, MovePhase, Scaling, SlotChange};
use crate::state::{Instance, Rejected, State};

/// The former shards that an instance remembers. A reader that needs an older one gets a gap.
const FORMER_SHARDS_MAX: usize = 256;

impl State {
    /// Whether both shards still have the masters between which the slots are copied.
    pub fn is_current(&self, one: &Move) -> bool {
        let epoch = |id: &ShardId| self.shards.get(id).map(|shard| shard.epoch);
        (epoch(&one.from), epoch(&one.to)) == (Some(one.from_epoch), Some(one.to_epoch))
    }

    /// How many slots each shard of the instance has.
    pub fn slots_held(&self, instance: &Instance) -> BTreeMap<ShardId, usize> {
        let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        shards.map(|shard| (shard.id, shard.slots.len())).collect()
    }

    /// The same when all moves that are under way are done.
    pub fn slots_ahead(&self, instance: &Instance) -> BTreeMap<ShardId, usize> {
        let mut held = self.slots_held(instance);
        for one in self.moves.values() {
            let slots = one.slots.len();
            if let Some(from) = held.get_mut(&one.from) {
                *from = from.saturating_sub(slots);
            }
            if let Some(to) = held.get_mut(&one.to) {
                *to += slots;
            }
        }
        held
    }

    /// Whether the instance has so many shards with equal parts of the slots, or is on its way there.
    pub fn is_scaled_to(&self, instance: &Instance, shards: usize) -> bool {
        match self.scalings.get(&instance.name) {
            Some(scaling) => scaling.parts.len() == shards && scaling.given_up.is_none(),
            None => {
                let held = self.slots_held(instance);
                held.len() == shards && balance::parts(&held, shards) == held
            }
        }
    }

    pub(crate) fn change_slots(
        &mut self,
        at: UnixMs,
        change: &SlotChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            SlotChange::SetShards { name, shards, hash_seeds, silent, taken } => {
                self.set_shards(at, (name, *shards), hash_seeds, (silent, taken))
            }
            SlotChange::BeginMove { from, from_epoch, to, to_epoch, slots } => {
                self.begin_move((*from, *from_epoch), (*to, *to_epoch), slots, false)
            }
            SlotChange::FenceMove { id, fenced } => self.fence_move(*id, *fenced),
            SlotChange::CommitMove { id, fence, from_epoch, to_epoch, to_version } => {
                self.commit_move((*id, *fence), (*from_epoch, *to_epoch), *to_version)
            }
            SlotChange::GiveUpMove { id, reason } => self.give_up_move(at, *id, reason),
            SlotChange::EndLeftover { id, epoch } => {
                let left = self.leftovers.get(id).map(|left| left.shard);
                self.shard_in(left.ok_or_else(|| over(*id))?, *epoch)?;
                self.leftovers.remove(id);
                Ok(None)
            }
            SlotChange::ForgetShard { shard, epoch } => self.forget_shard(at, *shard, *epoch),
            SlotChange::EndScaling { name } => self.end_scaling(at, name),
        }
    }

    /// New shards get their nodes at once. Those that were to go stay before there are new ones.
    fn set_shards(
        &mut self,
        at: UnixMs,
        (name, wanted): (&str, u16),
        hash_seeds: &[u64],
        (silent, taken): (&BTreeSet<String>, &BTreeSet<u16>),
    ) -> Result<Option<u64>, Rejected> {
        let is_its = |instance: &&Instance| {
            instance.edition == Edition::Cluster
                && !instance.deleting
                && !self.conversions.contains_key(&instance.name)
                && !self.unsure.contains(&instance.name)
        };
        let instance = self.instances.get(name).filter(is_its);
        let instance =
            instance.ok_or_else(|| Rejected::NotFound(format!("instance {name} with shards")))?;
        let (before, shards) = (instance.shards.len(), usize::from(wanted));
        if !SHARDS.contains(&wanted) || self.is_scaled_to(instance, shards) {
            return Err(Rejected::Conflict(format!("{name} cannot get {wanted} shards now")));
        }
        let missing = shards.saturating_sub(before);
        let Some(seeds) = hash_seeds.get(..missing) else {
            return Err(Rejected::Conflict(format!("{name} needs {missing} more shards")));
        };
        self.add_shards(name, seeds, silent, taken)?;
        // Nothing can be refused from here on.
        let instance = self.instances.get(name).expect("looked up above");
        let parts = balance::parts(&self.slots_ahead(instance), shards);
        let slots = balance::to_move(&self.slots_held(instance), &parts);
        self.scalings.insert(name.to_owned(), Scaling::new(parts, slots));
        self.renew_limits(name);
        let message = format!("{name}: shards: {before} -> {wanted}; {slots} slots move");
        Ok(Some(self.leave_instance_event(at, EventKind::ScalingStarted, name, message)))
    }

    pub(crate) fn begin_move(
        &mut self,
        (from, from_epoch): (ShardId, Epoch),
        (to, to_epoch): (ShardId, Epoch),
        slots: &SlotSet,
        is_parallel: bool,
    ) -> Result<Option<u64>, Rejected> {
        let giver = self.shard_in(from, from_epoch)?;
        let has_them = !slots.is_empty() && slots.iter().all(|slot| giver.slots.contains(slot));
        let instance = giver.instance.clone();
        let is_other = from != to && self.shard_in(to, to_epoch)?.instance == instance;
        if !has_them || !is_other || !self.scalings.contains_key(&instance) {
            return Err(Rejected::Conflict(format!("{from} does not give {slots} to {to}")));
        }
        let is_busy =
            self.moves.values().any(|other| other.from == from || other.to == to && !is_parallel)
                || self.leftovers.values().any(|left| left.shard == to);
        if is_busy {
            return Err(Rejected::Conflict(format!("{from} or {to} is busy with other slots")));
        }
        self.moves_made += 1;
        let id = self.moves_made;
        let (slots, phase) = (slots.clone(), MovePhase::Copy);
        self.moves.insert(id, Move { id, slots, from, to, from_epoch, to_epoch, phase });
        Ok(None)
    }

    fn fence_move(&mut self, id: u64, fenced: bool) -> Result<Option<u64>, Rejected> {
        let revision = self.revision + 1;
        let one = self.moves.get_mut(&id).ok_or_else(|| over(id))?;
        if (one.phase != MovePhase::Copy) == fenced {
            return Err(Rejected::Conflict(format!("move {id} is so already")));
        }
        one.phase = if fenced { MovePhase::Fence { revision } } else { MovePhase::Copy };
        Ok(None)
    }

    /// `to_version`: that of the in-sync set whose members all have the slots.
    fn commit_move(
        &mut self,
        (id, fence): (u64, u64),
        epochs: (Epoch, Epoch),
        to_version: u64,
    ) -> Result<Option<u64>, Rejected> {
        let held = MovePhase::Fence { revision: fence };
        let one = self.moves.get(&id).filter(|one| one.phase == held);
        let Move { slots, from, to, from_epoch, to_epoch, .. } =
            one.cloned().ok_or_else(|| over(id))?;
        self.shard_in(from, epochs.0)?;
        let set_version = self.shard_in(to, epochs.1)?.set_version;
        if (from_epoch, to_epoch) != epochs || set_version != to_version {
            return Err(Rejected::Conflict(format!("not all of {to} have the slots of move {id}")));
        }
        // Nothing can be refused from here on.
        let giver = self.shard_in(from, from_epoch)?;
        slots.iter().for_each(|slot| giver.slots.remove(slot));
        let taker = self.shard_in(to, to_epoch)?;
        slots.iter().for_each(|slot| taker.slots.insert(slot));
        self.moves.remove(&id);
        self.leftovers.insert(id, Leftover { shard: from, slots });
        self.note_former_shards(from, to);
        Ok(None)
    }

    /// After a move: the giver may have become a former shard, and the taker is none.
    fn note_former_shards(&mut self, giver: ShardId, taker: ShardId) {
        let Some(instance) = self.instance_of(giver) else { return };
        let is_former = self.shards[&giver].slots.is_empty() && !instance.feeds().is_empty();
        if !is_former && !instance.former_shards.contains_key(&taker) {
            return;
        }
        let (name, since) = (instance.name.clone(), self.revision + 1);
        let former = &mut self.instances.get_mut(&name).expect("found above").former_shards;
        former.remove(&taker);
        former.extend(
            is_former.then_some((giver, FormerShard { since, end: None, hosts: BTreeSet::new() })),
        );
        let gone = former.iter().filter(|(id, _)| !self.shards.contains_key(id));
        let oldest = gone.min_by_key(|(_, it)| it.since).map(|(id, _)| *id);
        if let Some(oldest) = oldest.filter(|_| former.len() > FORMER_SHARDS_MAX) {
            former.remove(&oldest);
        }
    }

    pub(crate) fn note_log_end(
        &mut self,
        (id, epoch): (ShardId, Epoch),
        end: LogEnd,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?.clone();
        let hosts = shard.nodes.iter().filter_map(|node| Some(self.nodes.get(node)?.host.clone()));
        let (hosts, instance) = (hosts.collect(), self.instances.get_mut(&shard.instance));
        match instance.and_then(|it| it.former_shards.get_mut(&id)) {
            // By older routes, the shard has had slots since.
            Some(former) if former.since <= end.routes => {
                (former.end, former.hosts) = (Some(end), hosts)
            }
            _ => return Err(Rejected::Conflict(format!("the log of {id} does not end there"))),
        }
        Ok(None)
    }

    fn give_up_move(&mut self, at: UnixMs, id: u64, reason: &str) -> Result<Option<u64>, Rejected> {
        let Move { slots, from, to, .. } = self.moves.remove(&id).ok_or_else(|| over(id))?;
        let message = format!("{} slots stay with {from}, not {to}: {reason}", slots.len());
        self.leftovers.insert(id, Leftover { shard: to, slots });
        Ok(Some(self.leave_event(at, EventKind::MoveGivenUp, Some(from), message)))
    }

    /// Its agents remove the nodes.
    fn forget_shard(
        &mut self,
        at: UnixMs,
        id: ShardId,
        epoch: Epoch,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        let (is_empty, name) = (shard.slots.is_empty(), shard.instance.clone());
        let stays = self.scalings.get(&name).is_none_or(|it| it.parts.contains_key(&id));
        let is_moving = self.moves.values().any(|one| one.from == id || one.to == id);
        if !is_empty || stays || is_moving {
            return Err(Rejected::Conflict(format!("{name} still needs {id}")));
        }
        let timeline = self.instances.get(&name).and_then(|instance| self.timeline_of(instance));
        if timeline == Some(id) {
            self.backups.get_or_default(name.clone()).timeline = timeline;
        }
        if let Some(instance) = self.instances.get_mut(&name) {
            instance.shards.retain(|other| *other != id);
        }
        self.leftovers.retain(|_, left| left.shard != id);
        self.remove_shard(id);
        self.trim_deleted_nodes();
        let message = format!("removed {id} of {name}: its slots are in other shards");
        Ok(Some(self.leave_instance_event(at, EventKind::NodeRetired, &name, message)))
    }

    fn end_scaling(&mut self, at: UnixMs, name: &str) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get(name);
        let held = instance.map(|it| self.slots_held(it)).unwrap_or_default();
        let is_done = self.scalings.get(name).is_some_and(|scaling| scaling.parts == held);
        if !is_done {
            return Err(Rejected::Conflict(format!("{name} does not have its new size yet")));
        }
        self.scalings.remove(name);
        self.renew_limits(name);
        let message = format!("{name} has {}", shards_text(held.len()));
        Ok(Some(self.leave_instance_event(at, EventKind::ScalingEnded, name, message)))
    }

    /// An instance that was deleted while slots moved gives each of its shards its part when it is back.
    pub(crate) fn resume_scaling(&mut self, name: &str) {
        let Some(instance) = self.instances.get(name) else { return };
        let (held, shards) = (self.slots_held(instance), instance.shards.len());
        if !self.is_scaled_to(instance, shards) {
            let parts = balance::parts(&held, shards);
            let slots = balance::to_move(&held, &parts);
            self.scalings.insert(name.to_owned(), Scaling::new(parts, slots));
        }
    }

    /// An instance that is deleted moves nothing any more.
    pub(crate) fn end_moves(&mut self, instance: &str) {
        let shards = &self.shards;
        let is_its = |id: &ShardId| shards.get(id).is_none_or(|shard| shard.instance == instance);
        self.moves.retain(|_, one| !is_its(&one.from));
        self.leftovers.retain(|_, left| !is_its(&left.shard));
        self.scalings.remove(instance);
    }

    /// After a backup or an older copy of the state: what was under way then may have ended otherwise, and slots that were to be removed
    /// may have come back since.
    pub(crate) fn forget_moves(&mut self, numbers: u64) {
        self.moves.clear();
        self.leftovers.clear();
        self.scalings.clear();
        // A former shard that still exists may have had slots since, so its end is unknown.
        for instance in self.instances.values_mut() {
            instance.former_shards.retain(|id, _| !self.shards.contains_key(id));
        }
        self.moves_made += numbers;
    }
}

fn over(id: u64) -> Rejected {
    Rejected::Conflict(format!("move {id} is over"))
}
