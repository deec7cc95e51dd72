//! Ways out for shards: a lost shard is replaced, and a scaling that cannot end is given up.
//!
//! ```text
//!   lost shard --Replace--> a new shard with the same slots, and new nodes: empty, or with a seed from the archive
//!   scaling --GiveUpScaling--> slots stay where they are; copies and shards without slots are removed --> EndScaling
//! ```
//!
//! Invariants
//! - A replacement has a new shard id, so no log, archive or node of the lost shard can be taken for its history.
//! - Replacing a shard with slots begins a new timeline. Earlier times are restored from the timeline before.
//! - A shard with slots is replaced only while its mastership is vacant.

use api::{Edition, EventKind};
use base::{Epoch, ShardId, SlotSet, UnixMs};

use crate::instances::state::creation::{Ports, Seat};
use crate::placement::choice::{Side, spread_to_homes};
use crate::placement::load::Need;
use crate::resharding::model::Leftover;
use crate::restore::model::{Replacement, SeededShard, ShardChange};
use crate::state::{Mastership, Rejected, Shard, State};

impl State {
    pub(crate) fn change_shards(
        &mut self,
        at: UnixMs,
        change: &ShardChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            ShardChange::Replace(replacement) => self.replace_shard(at, replacement),
            ShardChange::ForceScaling { name } => {
                let scaling = self.scalings.get_mut(name).ok_or_else(|| no_scaling(name))?;
                scaling.is_forced = true;
                Ok(None)
            }
            ShardChange::GiveUpScaling { name, shards, reason } => {
                self.give_up_scaling(at, name, *shards, reason)
            }
        }
    }

    fn replace_shard(&mut self, at: UnixMs, wanted: &Replacement) -> Result<Option<u64>, Rejected> {
        let lost = self.shard_in(wanted.shard, wanted.epoch)?.clone();
        let (old, name, has_slots) = (lost.id, &lost.instance, !lost.slots.is_empty());
        if has_slots && lost.mastership != Mastership::Vacant {
            return Err(Rejected::Conflict(format!("{old} has a master")));
        }
        let seats = self.seats_instead_of(&lost, wanted)?;
        // Nothing can be refused from here on.
        let new = self.add_shard(name, lost.slots.clone(), lost.hash_seed, seats);
        let timeline = self.instances.get(name).and_then(|instance| self.timeline_of(instance));
        let backups = self.backups.get_or_default(name.clone());
        if has_slots {
            self.begin_timeline(name, new, at);
            self.copies.remove(name);
        } else if timeline == Some(old) {
            backups.timeline = timeline;
        }
        self.hand_over_place(&lost, new);
        if has_slots {
            self.break_timeline(name, &[new]);
            if let Some(instance) = self.instances.get_mut(name) {
                instance.restart_feeds(at);
            }
        }
        if let Some(shard) = self.shards.get_mut(&new) {
            shard.wanted = u8::try_from(lost.nodes_wanted().max(1)).unwrap_or(u8::MAX);
            shard.epoch = wanted.data.as_ref().map_or(Epoch(0), |data| data.seed.end.epoch);
        }
        let (kind, begins) = match &wanted.data {
            Some(data) => {
                self.seed_replacement(new, &lost.slots, data);
                (EventKind::InstanceRestored, "with the data of its archive")
            }
            None if has_slots => (EventKind::DataLost, "without keys"),
            None => (EventKind::NodeAdded, "without slots"),
        };
        let message = format!("{new} replaces {old} of {name}, {begins}: {}", wanted.reason);
        Ok(Some(self.leave_event(at, kind, Some(new), message)))
    }

    /// Hosts and ports for the new nodes. With too few hosts there are fewer nodes; the others are added when hosts join.
    fn seats_instead_of(&self, lost: &Shard, wanted: &Replacement) -> Result<Vec<Seat>, Rejected> {
        let name = &lost.instance;
        let instance = self.instances.get(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        if self.unsure.contains(name) {
            let text = format!("the config servers do not know yet which slots {} has", lost.id);
            return Err(Rejected::Conflict(text));
        }
        let free = self.free_spots(instance, 1, true, &wanted.avoided)?;
        let count = lost.nodes_wanted().max(1);
        let may_share = instance.share_hosts || self.is_one_machine();
        let hosts = free.iter().filter(|spot| spot.side != Side::Outside).count().max(1);
        let count = if may_share { count } else { count.min(hosts) };
        let homes = wanted.data.as_ref().map(|data| data.hosts.clone()).unwrap_or_default();
        let spots = spread_to_homes(&free, &[&homes], count, Need::default());
        let seats = match instance.edition {
            Edition::Cluster => Ports::new(self, instance, &wanted.taken).seats(&spots)?.pop(),
            Edition::Single | Edition::Standard => spots
                .first()
                .map(|spots| spots.iter().map(|spot| (spot.host.to_owned(), None)).collect()),
        };
        seats.ok_or_else(|| {
            let homes = Vec::from_iter(homes).join(", ");
            Rejected::Conflict(format!("the archive is on host {homes}, which takes no node now"))
        })
    }

    /// Removes the lost shard, and puts the new one wherever the lost one was named.
    fn hand_over_place(&mut self, lost: &Shard, new: ShardId) {
        let old = lost.id;
        if let Some(instance) = self.instances.get_mut(&lost.instance) {
            instance.shards.iter_mut().filter(|id| **id == old).for_each(|id| *id = new);
        }
        if let Some(scaling) = self.scalings.get_mut(&lost.instance)
            && let Some(part) = scaling.parts.remove(&old)
        {
            scaling.parts.insert(new, part);
        }
        self.end_moves_of(&[old]);
        self.leftovers.retain(|_, left| left.shard != old);
        self.remove_shard(old);
        self.trim_deleted_nodes();
    }

    fn seed_replacement(&mut self, id: ShardId, slots: &SlotSet, data: &SeededShard) {
        self.seeds.insert(id, data.seed.clone());
        let seeds = &self.seeds;
        self.seeded_alone.retain(|other| seeds.contains_key(other));
        self.seeded_alone.insert(id);
        // The archive may hold slots that were moving when it ended.
        let mut others = SlotSet::all();
        slots.iter().for_each(|slot| others.remove(slot));
        if !others.is_empty() {
            self.moves_made += 1;
            self.leftovers.insert(self.moves_made, Leftover { shard: id, slots: others });
        }
    }

    /// Ends the moves from and to these shards. The taking shards remove their copies.
    fn end_moves_of(&mut self, shards: &[ShardId]) {
        let ended = self
            .moves
            .extract_if(.., |_, one| shards.contains(&one.from) || shards.contains(&one.to));
        self.leftovers
            .extend(ended.map(|(id, one)| (id, Leftover { shard: one.to, slots: one.slots })));
    }

    fn give_up_scaling(
        &mut self,
        at: UnixMs,
        name: &str,
        shards: usize,
        reason: &str,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get(name).ok_or_else(|| no_scaling(name))?;
        let (ids, mut held) = (instance.shards.clone(), self.slots_held(instance));
        let scaling = self.scalings.get_mut(name);
        let scaling = scaling.filter(|it| it.parts.len() == shards && it.given_up.is_none());
        let scaling = scaling.ok_or_else(|| no_scaling(name))?;
        held.retain(|_, slots| *slots > 0);
        (scaling.parts, scaling.given_up) = (held, Some(reason.to_owned()));
        self.end_moves_of(&ids);
        self.renew_limits(name);
        let message = format!("the scaling of {name} is given up: {reason}");
        Ok(Some(self.leave_instance_event(at, EventKind::MoveGivenUp, name, message)))
    }
}

fn no_scaling(name: &str) -> Rejected {
    Rejected::Conflict(format!("this scaling of {name} is over"))
}
