//! Checks a change of an instance before it is made: do memory, disks and clocks allow it? Pure.
//!
//! ```text
//!   state --the commands, applied to a copy--> state after --+-- memory of each shard, now and when all slots have moved
//!   what nodes and agents measured --------------------------+-- disk and memory of each host that gets data
//!                                                            +-- clocks of the hosts between which slots move
//! ```
//!
//! Nodes report the size of a whole shard. Except for its [`LargeSlots`], the data is taken to be spread evenly over its slots.
//! Where that is wrong, the controller gives the scaling up later: see `skew.rs` and `resharding/stall.rs`.
//! Data from elsewhere gets the same checks of memory and hosts: that of a restore, an undo, an import or a region.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::{Description, Usage};
use base::number::parse_memory;
use base::text::size;
use base::{ShardId, Slot, SlotSet, Tick, UnixMs};

use crate::hosts::clocks;
use crate::instances::model::Size;
use crate::observed::Observed;
use crate::placement::load::DISK_FACTOR;
use crate::placement::resources;
use crate::resharding::balance::{self, Transfer};
use crate::restore::lost;
use crate::state::{Command, Instance, Proposal, Rejected, Shard, State};

/// Further shards and hosts with the same trouble are counted, not named.
const NAMED_MAX: usize = 3;
/// The default of `disk-low-bytes`. Nodes make no checkpoints below twice that.
const DISK_LOW_BYTES: u64 = 64 << 20;
/// A cache counts as full within this part of its limit.
pub(super) const FULL_PART: u64 = 20;

/// The bytes of data in the slots that hold far more than their share, as with many keys under one hash tag.
pub type LargeSlots = BTreeMap<Slot, u64>;

/// What a check found, in sentences with figures.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Findings {
    /// Reasons against the change.
    pub obstacles: Vec<String>,
    /// What could not be checked.
    pub unchecked: Vec<String>,
}

impl Findings {
    pub fn into_warnings(self) -> Vec<String> {
        [self.obstacles, self.unchecked].concat()
    }
}

/// The state that these commands would lead to.
pub fn after(before: &State, commands: &[Command]) -> Result<State, Rejected> {
    let mut state = before.clone();
    for command in commands {
        state.apply(&Proposal { at: UnixMs(0), command: command.clone() })?;
    }
    Ok(state)
}

/// What speaks against changing the instance `name` from the state `before` to the state `after`.
pub fn check(
    before: &State,
    after: &State,
    observed: &Observed,
    (name, large): (&str, &LargeSlots),
    now: Tick,
) -> Findings {
    let Some((old, new)) = before.instances.get(name).zip(after.instances.get(name)) else {
        return Findings::default();
    };
    let parts = parts(after, new);
    let is_resharded = parts != self::parts(before, old);
    let (room, former) = (Room::of(after, new), Room::of(before, old));
    let transfers = balance::transfers(&after.slots_held(new), &parts);
    let mut slots: BTreeMap<ShardId, SlotSet> =
        shards_of(after, new).map(|it| (it.id, it.slots.clone())).collect();
    let moved =
        transfers.iter().map(|transfer| balance::carry_out(&mut slots, *transfer)).collect();
    let change = Change {
        before,
        after,
        observed,
        instance: new,
        transfers,
        moved,
        large,
        is_resharded,
        now,
    };
    let mut findings = Findings::default();
    if is_resharded || room.is_tighter_than(&former) {
        change.check_memory(&room, &former, &mut findings);
    }
    findings.obstacles.extend(counted(full_hosts(observed, new, &change.growth(), true), "hosts"));
    if is_resharded {
        findings.obstacles.extend(counted(change.lost_shards(), "shards"));
        findings.obstacles.extend(counted(change.wrong_clocks(), "hosts"));
    }
    findings
}

/// Whether slots will move, and one shard could not hold all the data. Only then do [`LargeSlots`] matter.
pub fn depends_on_spread(before: &State, after: &State, observed: &Observed, name: &str) -> bool {
    before.instances.get(name).zip(after.instances.get(name)).is_some_and(|(old, new)| {
        parts(after, new) != parts(before, old)
            && Size::of(before, observed, name).usage.used_bytes()
                > Room::of(after, new).final_bytes
    })
}

/// Whether the restored instance `name` may have less memory than its data had `then`. Otherwise the data fits as well as it did.
pub fn has_less_memory(after: &State, name: &str, then: &Description) -> bool {
    let spec = after.limits.get(name).map(|limits| &limits.spec.name);
    let is_lower = |instance: &Instance| maxmemory(&instance.params) < maxmemory(&then.params);
    spec.is_some_and(|spec| then.spec.as_ref() != Some(spec))
        || after.instances.get(name).is_some_and(is_lower)
}

/// What speaks against a restore that gives the instance `name` its data in the state `after`. `sizes`: by shard in the store.
pub fn check_restore(
    after: &State,
    observed: &Observed,
    (name, then): (&str, &Description),
    sizes: &BTreeMap<ShardId, Usage>,
) -> Findings {
    let Some(instance) = after.instances.get(name) else { return Findings::default() };
    let arrival = |shard: &Shard| {
        let stored = after.seeds.get(&shard.id).map_or(shard.id, |seed| seed.shard);
        Some(Arrival { named: stored, kept: Usage::default(), added: *sizes.get(&stored)? })
    };
    // An undo has no seeds: its data is on the disks already.
    let needs_disk = instance.shards.iter().any(|id| after.seeds.contains_key(id));
    let slack = if has_less_memory(after, name, then) { 0 } else { u64::MAX };
    check_arrivals((after, observed), instance, arrival, (slack, needs_disk))
}

/// What speaks against an import of this much data into the new instance `name`.
/// An instance keeps all keys while it follows its source, so `maxmemory` is checked later, with the real size.
pub fn check_import(after: &State, observed: &Observed, name: &str, data_bytes: u64) -> Findings {
    let Some(instance) = after.instances.get(name) else { return Findings::default() };
    let added = Usage { data_bytes, ..Usage::default() };
    let arrival = |shard: &Shard| Some(Arrival { named: shard.id, kept: Usage::default(), added });
    check_arrivals((after, observed), instance, arrival, (u64::MAX, true))
}

/// Checks that the instance has room for the data of a migration. `replaces`: the instance's own data goes.
pub fn check_migration(
    after: &State,
    observed: &Observed,
    (name, replaces): (&str, bool),
    added: Usage,
) -> Findings {
    let Some(instance) = after.instances.get(name) else { return Findings::default() };
    let arrival = |shard: &Shard| {
        let kept = usage_of(observed, shard).filter(|_| !replaces).unwrap_or_default();
        Some(Arrival {
            named: shard.id,
            kept,
            added: added.part(shard.slots.len() as u64, Slot::COUNT as u64),
        })
    };
    check_arrivals((after, observed), instance, arrival, (0, true))
}

impl Size {
    pub(crate) fn of(state: &State, observed: &Observed, name: &str) -> Size {
        let Some(instance) = state.instances.get(name) else { return Size::default() };
        let room = Room::of(state, instance);
        let usages = || shards_of(state, instance).filter_map(|shard| usage_of(observed, shard));
        let free = usages().map(|it| room.bytes.saturating_sub(it.used_bytes()));
        let free = free.min().filter(|_| room.bytes != u64::MAX);
        Size {
            usage: usages().fold(Usage::default(), Usage::plus),
            is_full_cache: usages().any(|usage| room.is_full_cache(&usage)),
            free_bytes: free.map(|bytes| bytes.saturating_mul(instance.shards.len() as u64)),
        }
    }
}

/// What speaks against a join of the instance `name` with a region of the size `other`. Each gets the data of the other,
/// except that a read-only region gives its own data up.
pub fn check_join(
    state: &State,
    observed: &Observed,
    (name, is_read_only): (&str, bool),
    (region, other): (&str, Size),
) -> Findings {
    let Some(instance) = state.instances.get(name) else { return Findings::default() };
    let arrival = |shard: &Shard| {
        let kept = usage_of(observed, shard).filter(|_| !is_read_only).unwrap_or_default();
        let added = other.usage.part(shard.slots.len() as u64, Slot::COUNT as u64);
        (other.usage.keys > 0).then_some(Arrival { named: shard.id, kept, added })
    };
    let room = Room::of(state, instance);
    // A full cache may get a region of the same size: it evicts all the time.
    let slack = if other.is_full_cache { room.bytes / FULL_PART } else { 0 };
    let mut findings = check_arrivals((state, observed), instance, arrival, (slack, true));
    let own = Size::of(state, observed, name).usage;
    if own.keys == 0 || is_read_only {
        return findings;
    }
    if let Some(free) = other.free_bytes.filter(|free| *free < own.data_bytes) {
        let (needed, free) = (size(own.data_bytes as f64), size(free as f64));
        findings.obstacles.push(format!(
            "region {region} would get about {needed}, and its maxmemory leaves {free}"
        ));
    }
    if !findings.obstacles.is_empty() && other.usage.keys > 0 {
        findings.obstacles.push("keys that both regions have are counted twice".to_owned());
    }
    findings
}

/// Data that a shard gets from outside its instance.
struct Arrival {
    /// The shard as the user knows it.
    named: ShardId,
    kept: Usage,
    added: Usage,
}

/// Checks memory shard by shard, and hosts one by one. `slack`: the bytes by which a shard may exceed `maxmemory`.
fn check_arrivals(
    (state, observed): (&State, &Observed),
    instance: &Instance,
    arrival: impl Fn(&Shard) -> Option<Arrival>,
    (slack, needs_disk): (u64, bool),
) -> Findings {
    let usages = observed.nodes.values().filter_map(|seen| seen.state.as_ref()?.usage);
    let base_bytes = usages.map(|usage| usage.base_bytes).min().unwrap_or(0);
    let room = Room::of(state, instance);
    let (mut growth, mut excesses) = (BTreeMap::<&str, u64>::new(), Vec::new());
    for shard in shards_of(state, instance) {
        let Some(Arrival { named, kept, added }) = arrival(shard) else { continue };
        for node in shard.nodes.iter().filter_map(|id| state.nodes.get(id)) {
            let bytes = growth.entry(&node.host).or_default();
            *bytes = bytes.saturating_add(added.data_bytes);
        }
        let usage = Usage { base_bytes, ..kept.plus(added) };
        excesses.push(Excess { shard: named, usage, limit: room.bytes, is_later: true });
    }
    excesses.retain(|excess| excess.bytes() > slack);
    let mut obstacles = Vec::from_iter(memory_obstacle(excesses, &room));
    obstacles.extend(counted(full_hosts(observed, instance, &growth, needs_disk), "hosts"));
    Findings { obstacles, unchecked: Vec::new() }
}

fn shards_of<'a>(state: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a Shard> {
    instance.shards.iter().filter_map(|id| state.shards.get(id))
}

/// A first guess of the data of each shard of a restore: the store's estimate, or what the shard holds now if that is more.
pub fn guess_sizes(
    state: &State,
    observed: &Observed,
    plan: &api::RecoveryPlan,
) -> BTreeMap<ShardId, Usage> {
    let guess = |id: ShardId| {
        let live = state.shards.get(&id).and_then(|shard| usage_of(observed, shard));
        let stored = plan.notes.estimated_bytes.get(&id).copied().unwrap_or(0);
        let live = live.unwrap_or_default();
        (id, Usage { data_bytes: live.data_bytes.max(stored), ..live })
    };
    plan.shards.iter().map(|shard| guess(shard.shard)).collect()
}

/// Names the shards of a restored instance that are at their `maxmemory`.
pub fn overfull_after_restore(state: &State, observed: &Observed, name: &str) -> Vec<String> {
    let Some(instance) = state.instances.get(name) else { return Vec::new() };
    let room = Room::of(state, instance);
    let overfull = |shard: &Shard| {
        let usage = usage_of(observed, shard)?;
        let outcome = match room.is_full_cache(&usage) {
            true => {
                "restored keys that did not fit are evicted. Raise maxmemory, and restore again"
            }
            false if usage.used_bytes() > room.bytes => "writes are refused. Raise maxmemory",
            false => return None,
        };
        let (used, limit) = (size(usage.used_bytes() as f64), size(room.bytes as f64));
        Some(format!("{} holds {used}, and its maxmemory is {limit}: {outcome}", shard.id))
    };
    counted(shards_of(state, instance).filter_map(overfull).collect(), "shards")
}

/// How many slots each shard is to have in the end.
pub(super) fn parts(state: &State, instance: &Instance) -> BTreeMap<ShardId, usize> {
    let scaling = state.scalings.get(&instance.name);
    scaling.map_or_else(|| state.slots_held(instance), |scaling| scaling.parts.clone())
}

/// `u64::MAX`: no limit.
fn maxmemory(params: &BTreeMap<String, String>) -> u64 {
    let bytes = params.get("maxmemory").and_then(|value| parse_memory(value));
    bytes.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX)
}

/// The memory that each shard of an instance may take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Room {
    /// `maxmemory` now, and when all slots have moved; `u64::MAX`: no limit.
    pub(crate) bytes: u64,
    final_bytes: u64,
    policy: String,
}

impl Room {
    pub(crate) fn of(state: &State, instance: &Instance) -> Room {
        let limits = state.limits.get(&instance.name);
        let limit = limits.map(|it| it.shard_memory).filter(|bytes| *bytes > 0);
        let bytes = maxmemory(&instance.params).min(limit.unwrap_or(u64::MAX));
        let scaled = limits.zip(state.scalings.get(&instance.name));
        let final_bytes = scaled.map_or(bytes, |(limits, scaling)| {
            maxmemory(&instance.params).min(limits.spec.memory / scaling.parts.len().max(1) as u64)
        });
        let policy = instance.params.get("maxmemory-policy").map_or("noeviction", String::as_str);
        Room { bytes, final_bytes, policy: policy.to_ascii_lowercase() }
    }

    /// `maxmemory` when all slots have moved; 0: no limit.
    pub(crate) fn final_maxmemory(&self) -> u64 {
        if self.final_bytes == u64::MAX { 0 } else { self.final_bytes }
    }

    fn is_tighter_than(&self, former: &Room) -> bool {
        self.bytes < former.bytes
            || self.final_bytes < former.final_bytes
            || (self.policy != former.policy && self.policy != "noeviction")
    }

    /// How many of these keys the policy may evict.
    fn evictable(&self, usage: &Usage) -> u64 {
        match self.policy.split('-').next() {
            Some("allkeys") => usage.keys,
            Some("volatile") => usage.keys_with_expiry,
            Some(_) | None => 0,
        }
    }

    /// Whether the shard evicts keys already, as a full cache does all the time.
    pub(crate) fn is_full_cache(&self, usage: &Usage) -> bool {
        self.evictable(usage) > 0 && usage.used_bytes() >= self.bytes - self.bytes / FULL_PART
    }
}

/// What the shard holds of its own slots, by the newest word of its master or of a replica in sync.
pub(crate) fn usage_of(observed: &Observed, shard: &Shard) -> Option<Usage> {
    let nodes = shard.master().into_iter().chain(shard.in_sync.iter().copied());
    let mut states = nodes.filter_map(|id| observed.nodes.get(&id)?.state.as_ref());
    let (state, usage) = states.find_map(|state| Some((state, state.usage?)))?;
    // Copies of slots that come, and what is left of slots that went.
    let foreign = state.moves.iter().filter(|told| told.task != "give");
    let foreign = foreign.fold(0_u64, |keys, told| keys.saturating_add(told.keys));
    Some(usage.part(usage.keys.saturating_sub(foreign), usage.keys))
}

struct Change<'a> {
    before: &'a State,
    after: &'a State,
    observed: &'a Observed,
    /// As it is after the change.
    instance: &'a Instance,
    transfers: Vec<Transfer>,
    /// The slots of each transfer.
    moved: Vec<SlotSet>,
    large: &'a LargeSlots,
    is_resharded: bool,
    now: Tick,
}

impl Change<'_> {
    fn shards(&self) -> impl Iterator<Item = &Shard> {
        shards_of(self.after, self.instance)
    }

    /// The data in these slots of a shard.
    fn share(&self, id: ShardId, slots: &SlotSet) -> Usage {
        let Some(shard) = self.after.shards.get(&id) else { return Usage::default() };
        let usage = usage_of(self.observed, shard).unwrap_or_default();
        let large_in = |slots: &SlotSet| {
            let large = self.large.iter().filter(|(slot, _)| slots.contains(**slot));
            large.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
        };
        // The sizes of large slots are estimates, and may exceed that of the shard.
        let large = large_in(&shard.slots);
        let whole = usage.data_bytes.max(large).max(1);
        let even =
            usage.part(whole - large, whole).part(slots.len() as u64, shard.slots.len() as u64);
        even.plus(usage.part(large_in(slots), whole))
    }

    /// The data that the shard gets from others; `None`: it gets no slots.
    fn incoming(&self, shard: &Shard) -> Option<Usage> {
        let taken = self.transfers.iter().zip(&self.moved).filter(|(it, _)| it.to == shard.id);
        taken.map(|(transfer, slots)| self.share(transfer.from, slots)).reduce(Usage::plus)
    }

    /// What the shard holds when all slots have moved.
    fn final_usage(&self, shard: &Shard) -> Usage {
        let given = self.transfers.iter().zip(&self.moved).filter(|(it, _)| it.from == shard.id);
        let mut kept = shard.slots.clone();
        given.flat_map(|(_, slots)| slots.iter()).for_each(|slot| kept.remove(slot));
        self.share(shard.id, &kept).plus(self.incoming(shard).unwrap_or_default())
    }

    fn check_memory(&self, room: &Room, former: &Room, findings: &mut Findings) {
        if room.bytes.min(room.final_bytes) == u64::MAX {
            return;
        }
        let usages = || self.shards().filter_map(|shard| usage_of(self.observed, shard));
        // Evicting a few keys more is no news to a cache that is full.
        let is_full = self.is_resharded && usages().any(|usage| former.is_full_cache(&usage));
        let slack = if is_full { room.final_bytes / FULL_PART } else { 0 };
        let (mut excesses, mut unknown) = (Vec::new(), Vec::new());
        for shard in self.shards() {
            let usage = usage_of(self.observed, shard);
            if usage.is_none() && !shard.slots.is_empty() && !self.after.is_new(shard) {
                unknown.push(format!("{} has not reported its size: it is not checked", shard.id));
            }
            let is_tighter = room.bytes < former.bytes || room.policy != former.policy;
            let at_once = usage.filter(|_| is_tighter).map(|usage| (usage, room.bytes, false));
            let is_touched =
                self.incoming(shard).is_some() || room.final_bytes < former.final_bytes;
            let later = (is_touched && !self.transfers.is_empty())
                .then(|| (self.final_usage(shard), room.final_bytes, true));
            let all = at_once.into_iter().chain(later);
            let all = all.map(|(usage, limit, is_later)| Excess {
                shard: shard.id,
                usage,
                limit,
                is_later,
            });
            excesses.extend(all.filter(|it| it.bytes() > slack).max_by_key(Excess::bytes));
        }
        findings.unchecked.extend(counted(unknown, "shards"));
        findings.obstacles.extend(memory_obstacle(excesses, room));
    }

    /// By host: the bytes of data that it gets. A replica that is still to be placed is counted where most disk space is left.
    fn growth(&self) -> BTreeMap<&str, u64> {
        let mut growth: BTreeMap<&str, u64> = BTreeMap::new();
        let open = resources::open_hosts(self.after, self.observed, self.now);
        for shard in self.shards() {
            let nodes = shard.nodes.iter().filter_map(|id| self.after.nodes.get(id));
            let mut hosts: Vec<&str> = nodes.map(|node| node.host.as_str()).collect();
            if let Some(incoming) = self.incoming(shard).filter(|_| self.is_resharded) {
                for host in &hosts {
                    let bytes = growth.entry(host).or_default();
                    *bytes = bytes.saturating_add(incoming.data_bytes);
                }
            }
            let wanted = shard.nodes_wanted();
            let had = self.before.shards.get(&shard.id).map_or(hosts.len(), Shard::nodes_wanted);
            for _ in had..wanted {
                let rank = |host: &&&str| {
                    let free = self.observed.resources.of(host).disk_free_bytes.unwrap_or(u64::MAX);
                    let planned = growth.get(**host).copied().unwrap_or(0);
                    (
                        !hosts.contains(host),
                        free.saturating_sub(planned.saturating_mul(DISK_FACTOR)),
                    )
                };
                let Some(host) = open.iter().max_by_key(rank).copied() else { break };
                let bytes = growth.entry(host).or_default();
                *bytes = bytes.saturating_add(self.final_usage(shard).data_bytes);
                hosts.push(host);
            }
        }
        growth
    }

    /// Shards that give or take slots.
    fn moving(&self) -> impl Iterator<Item = &Shard> {
        let ids = self.transfers.iter().flat_map(|transfer| [transfer.from, transfer.to]);
        let ids: BTreeSet<ShardId> = ids.collect();
        self.shards().filter(move |shard| ids.contains(&shard.id))
    }

    fn lost_shards(&self) -> Vec<String> {
        let is_lost = |shard: &&Shard| {
            !shard.slots.is_empty() && lost::is_lost(self.after, self.observed, shard)
        };
        let text = |shard: &Shard| {
            format!("{} has lost its data and cannot move slots: see `pollux status`", shard.id)
        };
        self.moving().filter(is_lost).map(text).collect()
    }

    fn wrong_clocks(&self) -> Vec<String> {
        let nodes = self.moving().flat_map(|shard| &shard.nodes);
        let hosts: BTreeSet<&String> =
            nodes.filter_map(|id| Some(&self.after.nodes.get(id)?.host)).collect();
        let wrong = clocks::wrong(self.observed, self.now).into_iter();
        let wrong = wrong.filter(|(host, _)| hosts.len() > 1 && hosts.contains(host));
        wrong.map(|(_, text)| text).collect()
    }
}

/// The hosts that have no room for their part of an instance. `growth`: the bytes of data that each host gets.
fn full_hosts(
    observed: &Observed,
    instance: &Instance,
    growth: &BTreeMap<&str, u64>,
    needs_disk: bool,
) -> Vec<String> {
    let low = instance.params.get("disk-low-bytes").and_then(|value| parse_memory(value));
    let margin = low.unwrap_or(DISK_LOW_BYTES).saturating_mul(2);
    let mut found = Vec::new();
    for (host, bytes) in growth {
        let resources = observed.resources.of(host);
        let on_disk = bytes.saturating_mul(DISK_FACTOR).saturating_add(margin);
        let needs = [
            (
                "disk space",
                on_disk,
                resources.disk_free_bytes.filter(|_| needs_disk && instance.has_disk()),
            ),
            ("memory", *bytes, resources.memory_free_bytes),
        ];
        for (what, needed, free) in needs {
            if let Some(free) = free.filter(|free| *free < needed) {
                let (needed, free) = (size(needed as f64), size(free as f64));
                found.push(format!(
                    "host {host} needs about {needed} of {what} and has {free} free"
                ));
            }
        }
    }
    found
}

/// One sentence about all shards that do not fit.
fn memory_obstacle(mut excesses: Vec<Excess>, room: &Room) -> Option<String> {
    excesses.sort_by_key(|excess| Reverse(excess.bytes()));
    let named = counted(excesses.iter().map(ToString::to_string).collect(), "shards");
    (!named.is_empty()).then(|| format!("{}: {}", named.join(", "), consequence(&excesses, room)))
}

/// A shard's memory against its limit.
struct Excess {
    shard: ShardId,
    usage: Usage,
    limit: u64,
    /// It is an estimate for the time when the slots have moved.
    is_later: bool,
}

impl Excess {
    fn bytes(&self) -> u64 {
        self.usage.used_bytes().saturating_sub(self.limit)
    }

    /// How many keys of average size have to go.
    fn keys(&self) -> u64 {
        let Usage { keys, data_bytes, .. } = self.usage;
        let share =
            (u128::from(keys) * u128::from(self.bytes())).div_ceil(data_bytes.max(1).into());
        u64::try_from(share).unwrap_or(u64::MAX)
    }
}

impl std::fmt::Display for Excess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (used, limit) = (size(self.usage.used_bytes() as f64), size(self.limit as f64));
        let verb = if self.is_later { "would need about" } else { "uses" };
        write!(f, "{} {verb} {used} and does not fit into maxmemory {limit}", self.shard)
    }
}

/// What clients will notice of these excesses.
fn consequence(excesses: &[Excess], room: &Room) -> String {
    let sum = |of: &dyn Fn(&Excess) -> u64| excesses.iter().map(of).fold(0, u64::saturating_add);
    let evicted = sum(&|it| it.keys().min(room.evictable(&it.usage)));
    let is_stuck =
        excesses.iter().any(|it| it.keys() > room.evictable(&it.usage) || it.keys() == 0);
    let bytes = size(sum(&|it| it.bytes().min(it.usage.data_bytes)) as f64);
    let (keys, policy) = (sum(&|it| it.usage.keys), &room.policy);
    match (evicted, is_stuck) {
        // The keys of a restore could not be counted.
        _ if keys == 0 && room.policy != "noeviction" => {
            format!("{policy} will evict keys, or writes will be refused")
        }
        (0, _) => format!("writes will be refused, because {policy} can evict no key"),
        (_, false) => format!("{policy} will evict about {evicted} of {keys} keys ({bytes})"),
        (_, true) => {
            format!("{policy} will evict {evicted} of {keys} keys, and then writes will be refused")
        }
    }
}

/// The first few of these texts, and how many more `things` there are.
pub(super) fn counted(mut texts: Vec<String>, things: &str) -> Vec<String> {
    let more = texts.len().saturating_sub(NAMED_MAX);
    texts.truncate(NAMED_MAX);
    texts.extend((more > 0).then(|| format!("likewise {more} more {things}")));
    texts
}
