//! `keep-together-auto`: decides which key groups form and dissolve. Pure. See `docs/internals/design/key-groups.md`.
//!
//! ```text
//!   each second:  Facts --Watch::look--> Step::Measure --sizes from the nodes--> Watch::decide --> ChangeSettings
//! ```
//!
//! Invariants
//! - The only lasting state is the parameter `keep-together-found`. A new leader begins to count again.
//! - A key that is too large to move stays behind in a [remnant](KeyGroup::remnant), so its group can end.
//! - A command names the version of the settings that the facts had, so a user's change in between wins.

mod bounds;
mod facts;
mod patterns;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use base::{KeyGroup, KeyGroups, ShardId, Tick};
pub use bounds::{GroupSize, GroupSizes, MEASURED_KEYS_MAX};
pub use facts::Facts;
use protocol::message::LARGE_KEY_PREFIX;
use protocol::parameters::{KEEP_TOGETHER_AUTO, KEEP_TOGETHER_FOUND};

use crate::state::Command;

/// The time between two calls of [`Watch::look`], ms.
pub const LOOK_MS: u64 = 1000;
/// With each look, earlier requests keep this share of their weight. A steady rate gives a score of 50 times that rate.
const DECAY: f64 = 0.98;
/// A queue gets a group at this score, if this many looks have seen new requests. So a single burst moves no keys.
const SCORE_MIN: f64 = 100.0;
const ACTIVE_LOOKS_MIN: u32 = 5;
/// At this score, requests over shards cost more than an overloaded shard does.
const HEAVY_SCORE: f64 = 5000.0;
/// A shard loses a group after it has been overloaded this long, ms.
const OVERLOAD_MS: u64 = 60_000;
/// How long a group that was too large stays away, and how long for other causes, ms.
const SIZE_BAN_MS: u64 = 300_000;
const BAN_MS: u64 = 3_600_000;
/// Groups are measured again after this time, or when the instance has grown by this much.
const MEASURE_MS: u64 = 60_000;
const MEASURE_GROWTH_BYTES: u64 = 1 << 20;

/// The recent requests over shards of one queue.
#[derive(Debug, Default)]
struct Demand {
    /// The count of the proxies at the last look.
    count: u64,
    score: f64,
    active_looks: u32,
}

/// Keeps a group from forming again, also as a part of a larger group.
#[derive(Debug)]
struct Ban {
    group: KeyGroup,
    until: Tick,
    /// The group may return with [`HEAVY_SCORE`], and then stays in spite of the load.
    is_for_load: bool,
}

#[derive(Debug)]
pub enum Step {
    Commit(Box<Command>),
    /// Measure these groups, and call [`Watch::decide`].
    Measure(Vec<KeyGroup>),
}

/// The leader's memory of one instance.
#[derive(Debug, Default)]
pub struct Watch {
    /// By the prefixes as proxies report them.
    demands: BTreeMap<String, Demand>,
    bans: Vec<Ban>,
    /// The automatic groups, and the former ones whose keys still move.
    automatic: Vec<KeyGroup>,
    overloaded_since: BTreeMap<ShardId, Tick>,
    /// The time and the version of the settings at the last measurement.
    measured: Option<(Tick, u64)>,
    /// The least data that the instance has had since then.
    lowest_bytes: u64,
}

impl Watch {
    pub fn look(&mut self, facts: &Facts) -> Option<Step> {
        self.note(facts);
        let command = self.leave_behind(facts).or_else(|| self.give_way(facts));
        if let Some(command) = command.or_else(|| self.shed_load(facts)) {
            return Some(Step::Commit(Box::new(command)));
        }
        let wanted = self.wanted(facts);
        let is_fresh = data_bytes(facts) - self.lowest_bytes < MEASURE_GROWTH_BYTES
            && self.measured.is_some_and(|(at, version)| {
                facts.now.ms_since(at) < MEASURE_MS && version == facts.version
            });
        let groups = facts.found.iter().chain(wanted.without(&facts.found)).cloned();
        let is_due = wanted != facts.found || !wanted.is_empty() && !is_fresh;
        is_due.then(|| Step::Measure(groups.collect()))
    }

    /// `facts` are those of the look that has asked for the `sizes`.
    pub fn decide(&mut self, facts: &Facts, sizes: &GroupSizes) -> Option<Command> {
        (self.measured, self.lowest_bytes) = (Some((facts.now, facts.version)), data_bytes(facts));
        let (found, wanted) = (&facts.found, self.wanted(facts));
        if let Some((group, why)) = bounds::outgrown(facts, sizes) {
            self.ban(group, facts.now.plus_ms(SIZE_BAN_MS), false);
            return dissolve(facts, |it| it == group, &why);
        }
        if let Some(group) = bounds::too_large(facts, sizes, &wanted) {
            self.ban(group, facts.now.plus_ms(SIZE_BAN_MS), false);
            return None;
        }
        let what = format!(
            "the keys of {} are kept together, because requests often use them together. \
             To undo: pollux instance set {} {KEEP_TOGETHER_AUTO}=no",
            listed(wanted.without(found))?,
            facts.name
        );
        Some(change(facts, &wanted, what))
    }

    fn note(&mut self, facts: &Facts) {
        self.demands.retain(|prefixes, _| facts.spread_queues.contains_key(prefixes));
        for (prefixes, &count) in &facts.spread_queues {
            let first = Demand { count, ..Demand::default() };
            let demand = self.demands.entry(prefixes.clone()).or_insert(first);
            let added = count.saturating_sub(demand.count);
            let score = demand.score * DECAY + added as f64;
            let looks = demand.active_looks.saturating_add(u32::from(added > 0));
            *demand = Demand { count, score, active_looks: if score < 1.0 { 0 } else { looks } };
        }
        self.bans.retain(|ban| facts.now < ban.until || facts.found.contains(&ban.group));
        self.automatic.retain(|group| {
            !facts.found.contains(group) && facts.grouping.groups().any(|it| it == group)
        });
        self.automatic.extend(facts.found.iter().cloned());
        let since = |id| self.overloaded_since.get(&id).copied().unwrap_or(facts.now);
        let overloaded = facts.shards.iter().filter(|it| bounds::is_overloaded(facts, it));
        self.overloaded_since = overloaded.map(|it| (it.id, since(it.id))).collect();
        self.lowest_bytes = self.lowest_bytes.min(data_bytes(facts));
    }

    /// Gives a remnant to the key at which the end of a group has stopped.
    fn leave_behind(&self, facts: &Facts) -> Option<Command> {
        let (_, prefix) = facts.regroup_error.as_ref()?.split_once(LARGE_KEY_PREFIX)?;
        let mut wanted = facts.own.iter().chain(facts.found.iter());
        if facts.needs_plain_slots || wanted.any(|it| it.has_key(prefix.as_bytes())) {
            return None;
        }
        // A new leader does not know which former groups were automatic.
        let is_ours = |it: &&KeyGroup| facts.veto.is_none() || self.automatic.contains(it);
        let former =
            facts.grouping.groups().filter(is_ours).find(|it| it.has_key(prefix.as_bytes()))?;
        let mut remnant = KeyGroup::remnant(former.slot(), prefix)?;
        let mut found = facts.found.clone();
        if let Some(other) = facts.found.iter().find(|it| it.is_remnant() && it.overlaps(&remnant))
        {
            remnant = KeyGroup::of(other.prefixes().chain([prefix]))?;
            found.retain(|it| it != other);
        }
        let mut all = facts.own.clone();
        let fits = found.add(&remnant) && found.iter().all(|it| all.add(it));
        let what = format!(
            "the keys {prefix}* stay in their shard, because one of them is too large to move. \
             The other keys of {former} move on"
        );
        fits.then(|| change(facts, &found, what))
    }

    /// Dissolves the groups that are in the way of something else.
    fn give_way(&mut self, facts: &Facts) -> Option<Command> {
        if let Some(why) = facts.veto {
            self.demands.clear();
            let command = dissolve(facts, |it| facts.needs_plain_slots || !it.is_remnant(), why);
            if command.is_some() {
                return command;
            }
        }
        let mut all = facts.own.clone();
        dissolve(facts, |it| !all.add(it), "keep-together comes first").or_else(|| {
            let why = facts.regroup_error.as_ref()?;
            let is_stuck =
                |group: &KeyGroup| !group.is_remnant() && !facts.grouping.has_formed(group);
            for group in facts.found.iter().filter(|it| is_stuck(it)) {
                self.ban(group, facts.now.plus_ms(BAN_MS), false);
            }
            dissolve(facts, is_stuck, why)
        })
    }

    /// Dissolves one group of an overloaded shard. Only that shows whether the group's requests need one shard.
    fn shed_load(&mut self, facts: &Facts) -> Option<Command> {
        let (group, shard) = facts.found.iter().find_map(|group| {
            let shard = facts.shard_of(group)?.id;
            let is_lasting = facts.now.ms_since(*self.overloaded_since.get(&shard)?) >= OVERLOAD_MS;
            let has_returned = self.bans.iter().any(|ban| group.overlaps(&ban.group));
            let may_end = !group.is_remnant()
                && bounds::others_have_room(facts, shard, bounds::surplus(facts, shard));
            (is_lasting && !has_returned && may_end).then_some((group, shard))
        })?;
        self.overloaded_since.remove(&shard);
        self.ban(group, facts.now.plus_ms(BAN_MS), true);
        dissolve(facts, |it| it == group, &format!("{shard} is overloaded"))
    }

    /// The automatic groups with all busy queues that may join, whatever their sizes.
    fn wanted(&self, facts: &Facts) -> KeyGroups {
        let mut busy = Vec::from_iter(self.demands.iter().filter(|(_, it)| {
            facts.may_form
                && facts.veto.is_none()
                && it.score >= SCORE_MIN
                && it.active_looks >= ACTIVE_LOOKS_MIN
        }));
        busy.sort_by(|(_, one), (_, other)| other.score.total_cmp(&one.score));
        busy.into_iter().fold(facts.found.clone(), |groups, (prefixes, demand)| {
            let queue = KeyGroup::of(prefixes.split(','));
            let next = queue.and_then(|it| patterns::with_queue(&facts.own, &groups, it));
            let admits = |group: &KeyGroup| self.admits(facts, group, demand.score >= HEAVY_SCORE);
            next.filter(|next| next.without(&groups).all(admits)).unwrap_or(groups)
        })
    }

    fn admits(&self, facts: &Facts, group: &KeyGroup, is_heavy: bool) -> bool {
        let mut bans = self.bans.iter().filter(|ban| group.includes(&ban.group));
        let shard = facts.shard_of(group);
        !group.is_remnant()
            && bans.all(|ban| ban.is_for_load && is_heavy)
            && shard.is_some_and(|it| is_heavy || !self.overloaded_since.contains_key(&it.id))
    }

    fn ban(&mut self, group: &KeyGroup, until: Tick, is_for_load: bool) {
        self.bans.retain(|ban| ban.group != *group);
        self.bans.push(Ban { group: group.clone(), until, is_for_load });
    }
}

fn data_bytes(facts: &Facts) -> u64 {
    facts.shards.iter().map(|shard| shard.usage.data_bytes).fold(0, u64::saturating_add)
}

/// `None`: there is no group.
fn listed<'g>(groups: impl Iterator<Item = &'g KeyGroup>) -> Option<String> {
    groups.map(KeyGroup::to_string).reduce(|list, next| format!("{list} and {next}"))
}

/// `None`: no automatic group is selected.
fn dissolve(
    facts: &Facts,
    mut selects: impl FnMut(&KeyGroup) -> bool,
    why: &str,
) -> Option<Command> {
    let mut kept = facts.found.clone();
    kept.retain(|it| !selects(it));
    let ended = listed(facts.found.without(&kept))?;
    Some(change(facts, &kept, format!("the automatic grouping of {ended} ends: {why}")))
}

fn change(facts: &Facts, groups: &KeyGroups, what: String) -> Command {
    let value = (!groups.is_empty()).then(|| groups.to_string());
    Command::ChangeSettings {
        name: facts.name.clone(),
        version: facts.version,
        params: [(KEEP_TOGETHER_FOUND.to_owned(), value)].into(),
        users: BTreeMap::new(),
        what,
        by: KEEP_TOGETHER_AUTO.to_owned(),
    }
}
