//! The timers of the leader's memory: since when a shard has no master, a replica is behind, and so on.

use std::collections::BTreeSet;

use api::{NodePhase, NodeRole};
use base::{NodeId, ShardId, Tick};

use crate::observed::Observed;
use crate::resharding::seen::Stalls;
use crate::state::{Mastership, Shard, State, SwitchoverPhase};

impl Observed {
    /// Updates all timers, and forgets everything that the desired state has dropped. Idempotent.
    pub fn refresh(&mut self, desired: &State, now: Tick) {
        self.hosts.retain(|name, _| !desired.removed_hosts.contains(name));
        self.nodes.retain(|id, _| desired.nodes.contains_key(id));
        self.proxies.retain(|id, _| desired.proxies.contains_key(id));
        self.shards.retain(|id, _| desired.shards.contains_key(id));
        self.strays.retain(|id, _| !desired.nodes.contains_key(id));
        let deleted = desired.recycle_bin.values().flat_map(|gone| &gone.nodes);
        let deleted: BTreeSet<NodeId> = deleted.map(|node| node.id).collect();
        self.at_rest.retain(|id, _| deleted.contains(id));
        self.top_keys.forget(desired, now);
        for seen in self.nodes.values_mut() {
            seen.ends.note(seen.last_exit.as_ref(), now);
        }
        for seen in self.proxies.values_mut() {
            seen.ends.note(seen.last_exit.as_ref(), now);
        }
        self.drill = desired.drill.as_ref().map(|drill| {
            self.drill.filter(|(known, _)| *known == drill.id).unwrap_or((drill.id, now))
        });
        for shard in desired.shards.values() {
            self.refresh_shard(desired, shard, now);
        }
        self.refresh_moves(desired, now);
        let mut backups = std::mem::take(&mut self.backups);
        backups.refresh(desired, self, now);
        self.backups = backups;
        let mut regions = std::mem::take(&mut self.regions);
        regions.refresh(desired, self, now);
        self.regions = regions;
    }

    /// Updates the timers that [`decide_urgent`](crate::reconcile::decide_urgent) reads for these shards. Idempotent.
    pub fn refresh_shards(&mut self, desired: &State, shards: &BTreeSet<ShardId>, now: Tick) {
        for shard in shards.iter().filter_map(|id| desired.shards.get(id)) {
            self.refresh_shard(desired, shard, now);
        }
        if desired.is_any_scaled(shards) {
            self.refresh_moves(desired, now);
        }
    }

    fn refresh_shard(&mut self, desired: &State, shard: &Shard, now: Tick) {
        let masterless = self.is_masterless(desired, shard, now);
        let unwilling = self.is_unwilling(desired, shard, now);
        let (serves, is_closed) = self.look_at_endpoint(desired, shard, now);
        let seen = self.shards.entry(shard.id).or_default();
        seen.unserved_since = (!serves).then(|| seen.unserved_since.unwrap_or(now));
        seen.closed_since = is_closed.then(|| seen.closed_since.unwrap_or(now));
        seen.masterless_since = masterless.then(|| seen.masterless_since.unwrap_or(now));
        seen.unwilling_since = unwilling.then(|| seen.unwilling_since.unwrap_or(now));
        if seen.epoch != shard.epoch {
            let is_planned = seen.switchover.is_some();
            seen.replaced_at = if is_planned { seen.replaced_at } else { Some(now) };
            seen.epoch = shard.epoch;
        }
        seen.switched_at = if shard.switchover.is_some() { Some(now) } else { seen.switched_at };
        seen.switchover = shard.switchover.map(|switchover| {
            let fencing = switchover.phase != SwitchoverPhase::CatchUp;
            let is_this =
                |known: &(u64, bool, Tick)| (known.0, known.1) == (switchover.id, fencing);
            seen.switchover.filter(is_this).unwrap_or((switchover.id, fencing, now))
        });
        // Only the newest events are kept, and the record of an older event cannot be completed.
        let oldest = desired.events.front().map_or(0, |event| event.id);
        seen.moving = seen.moving.filter(|moving| moving.event >= oldest);
        self.note_confirmed(desired, shard, now);
        let is_led = self.is_led(desired, shard, now);
        for id in &shard.nodes {
            // A master follows nobody. If this counted, it would leave the set as soon as it is switched over.
            let is_follower = is_led && shard.master() != Some(*id);
            let behind = is_follower && self.why_behind(desired, shard, *id, now).is_some();
            if let Some(node) = self.nodes.get_mut(id) {
                node.behind_since = behind.then(|| node.behind_since.unwrap_or(now));
            }
        }
    }

    fn refresh_moves(&mut self, desired: &State, now: Tick) {
        let mut resharding = std::mem::take(&mut self.resharding);
        resharding.refresh(desired, self, now);
        self.resharding = resharding;
        self.stalls = self.stalls.refreshed(desired, self, now);
    }

    /// Called after a pause of this process. Nothing was seen meanwhile, so no timer may count that time.
    ///
    /// A host gets its whole time again, because its agent must find the leader anew. A host that has not reported since the previous
    /// pause gets only the length of this pause: otherwise repeated pauses would keep a lost host alive for ever.
    pub fn forgive_pause(&mut self, pause_ms: u64, now: Tick) {
        let previous = self.resumed_at.replace(now);
        for host in self.hosts.values_mut() {
            let is_silent = previous.is_some_and(|previous| host.at <= previous);
            let at = if is_silent { host.at.plus_ms(pause_ms).min(now) } else { now };
            host.time = host.time.map(|time| time.plus_ms(at.ms_since(host.at)));
            host.at = at;
        }
        for node in self.nodes.values_mut() {
            node.at = now;
            node.behind_since = node.behind_since.map(|_| now);
            node.error_since = node.error_since.map(|_| now);
        }
        for proxy in self.proxies.values_mut() {
            proxy.idle_since = proxy.idle_since.map(|_| now);
            proxy.error_since = proxy.error_since.map(|_| now);
        }
        for shard in self.shards.values_mut() {
            shard.unwilling_since = shard.unwilling_since.map(|_| now);
            shard.unserved_since = shard.unserved_since.map(|_| now);
            shard.closed_since = shard.closed_since.map(|_| now);
        }
        self.resharding.forgive_pause(now);
        self.regions.forgive_pause();
        self.stalls = Stalls::default();
    }

    /// Whether clients are served by the master, and whether nothing but its endpoint keeps it from that. Remembers of the node
    /// when it could not open it.
    fn look_at_endpoint(&mut self, desired: &State, shard: &Shard, now: Tick) -> (bool, bool) {
        let Some(master) = self.live_master(desired, shard, now) else { return (false, false) };
        let node = master.node;
        // One that cannot open its new endpoint goes on at the former one, and says why.
        let is_at_former = master.endpoint_bound && master.error.is_some();
        let serves = is_at_former || self.is_open(desired, master);
        let is_closed = !serves
            && !master.endpoint_bound
            && master.error.is_some()
            && master.phase == NodePhase::Ready
            && master.lease_ms_left.is_some_and(|ms| ms > 0);
        if (serves || is_closed)
            && let Some(seen) = self.nodes.get_mut(&node)
        {
            seen.closed_at = is_closed.then_some(now);
        }
        (serves, is_closed)
    }

    /// No process can be acting as master: proven, not supposed.
    fn is_masterless(&self, desired: &State, shard: &Shard, now: Tick) -> bool {
        let Some((node, process)) = shard.mastership.holder() else { return true };
        let is_ending = matches!(shard.mastership, Mastership::Ending { .. });
        let lease_is_over = || self.leases.have_ended(shard.id, desired.timing.lease_ms, now);
        self.nodes.get(&node).is_some_and(|seen| seen.process.proves_death_of(process))
            || (is_ending && lease_is_over())
    }

    /// The master's process answers and complains, and is not master.
    fn is_unwilling(&self, desired: &State, shard: &Shard, now: Tick) -> bool {
        let Some(node) = shard.master() else { return false };
        let state = self.live_state(desired, node, now);
        state.is_some_and(|state| state.role != NodeRole::Master && state.error.is_some())
    }
}
