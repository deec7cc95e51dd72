//! How much memory and load an automatic group may bring to its shard.

use std::collections::BTreeMap;

use base::text::size;
use base::{KeyGroup, KeyGroups, ShardId, Slot};

use super::facts::{Facts, ShardFacts};

/// A group is measured key by key up to this number of keys in each database. A larger group is estimated.
pub const MEASURED_KEYS_MAX: usize = 8192;
/// Beyond these sizes, a round that dissolves the group holds clients up for too long.
const KEYS_MAX: u64 = 1_000_000;
const KEY_BYTES_MAX: u64 = 32 << 20;
/// All automatic groups of a shard may take this much, and this part of `maxmemory`.
const BYTES_MAX: u64 = 1 << 30;
const MAXMEMORY_PART: u64 = 4;
/// Groups must leave this part of `maxmemory` free, unless they take less than the second part.
const FREE_PART: u64 = 10;
const NEGLIGIBLE_PART: u64 = 50;
/// A new group must fit with this many times its size. So a group near a bound does not move back and forth.
const NEW_GROUP_FACTOR: u64 = 2;
/// A remnant ends below this size, which is far from the size at which masters refuse to move a key.
const REMNANT_BYTES_MIN: u64 = 8 << 20;
/// A master is overloaded if it works this share of the time, and twice as much as the other masters on average.
const LOAD_MAX: f64 = 0.9;

/// The estimated size of a group, in all databases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupSize {
    pub keys: u64,
    pub bytes: u64,
    pub largest_key_bytes: u64,
}

impl GroupSize {
    /// Adds a number of `keys`, of which the `sample` has some sizes.
    pub fn add_sampled(&mut self, keys: u64, mut sample: Vec<u64>) {
        sample.sort_unstable();
        // A queue has a large list among many small jobs. One such key says nothing about the other keys.
        let typical = &sample[..sample.len() - usize::from(sample.len() > 1)];
        let mean = typical.iter().sum::<u64>() / typical.len().max(1) as u64;
        let others = mean.saturating_mul(keys.saturating_sub(sample.len() as u64));
        self.keys += keys;
        self.bytes = self.bytes.saturating_add(others).saturating_add(sample.iter().sum());
        self.largest_key_bytes = self.largest_key_bytes.max(sample.pop().unwrap_or(0));
    }
}

pub type GroupSizes = BTreeMap<KeyGroup, GroupSize>;

/// The largest of the `suspects` that its shard cannot hold if the automatic groups are `groups`, with the reason.
pub(super) fn misfit<'g>(
    facts: &Facts,
    (groups, sizes): (&KeyGroups, &GroupSizes),
    suspects: impl Iterator<Item = &'g KeyGroup>,
) -> Option<(&'g KeyGroup, String)> {
    let size_of = |group: &KeyGroup| sizes.get(group).copied().unwrap_or_default();
    let is_new = |group: &KeyGroup| !facts.found.contains(group);
    let factor = |group: &KeyGroup| if is_new(group) { NEW_GROUP_FACTOR } else { 1 };
    let bytes_of = |group: &KeyGroup| size_of(group).bytes.saturating_mul(factor(group));
    let excess = |group: &KeyGroup| {
        let ShardFacts { id, slots, usage, .. } = facts.shard_of(group)?;
        let GroupSize { keys, largest_key_bytes, .. } = size_of(group);
        let neighbours = || groups.iter().filter(|it| slots.contains(it.slot()));
        let mut bytes = neighbours().map(bytes_of).fold(0, u64::saturating_add);
        if keys > MEASURED_KEYS_MAX as u64 {
            // The sample may have missed large keys, but the memory of the shard includes them.
            bytes = bytes.max(surplus(facts, *id));
        }
        let arriving = neighbours().filter(|it| is_new(it)).map(bytes_of);
        let free =
            facts.maxmemory.saturating_sub(arriving.fold(usage.used_bytes(), u64::saturating_add));
        let limit = BYTES_MAX.min(facts.maxmemory / MAXMEMORY_PART);
        if keys > KEYS_MAX / factor(group) {
            Some(format!("the group has {keys} keys"))
        } else if largest_key_bytes > KEY_BYTES_MAX / factor(group) {
            Some(format!("a key has {}", size(largest_key_bytes as f64)))
        } else if !is_new(group) && !others_have_room(facts, *id, size_of(group).bytes) {
            None
        } else if bytes > limit {
            Some(format!("the groups of {id} need more than {}", size(limit as f64)))
        } else {
            (free < facts.maxmemory / FREE_PART && bytes > facts.maxmemory / NEGLIGIBLE_PART)
                .then(|| format!("{id} is short of memory"))
        }
    };
    let why = |group: &KeyGroup| match group.is_remnant() && !is_new(group) {
        // Until the remnant has formed, its size comes from a sample that may miss the large key.
        true => (facts.grouping.has_formed(group) && size_of(group).bytes < REMNANT_BYTES_MIN)
            .then(|| "its keys can move now".into()),
        false => excess(group),
    };
    suspects.filter_map(|it| Some((it, why(it)?))).max_by_key(|(it, _)| size_of(it).bytes)
}

/// The data of a shard beyond what as many slots hold in the other shards, bytes.
pub(super) fn surplus(facts: &Facts, id: ShardId) -> u64 {
    let sum = |is_own: bool| {
        let shards = facts.shards.iter().filter(|it| (it.id == id) == is_own);
        shards.fold((0, 0), |(bytes, slots): (u64, u64), it| {
            (bytes.saturating_add(it.usage.data_bytes), slots + it.slots.len() as u64)
        })
    };
    let ((own_bytes, own_slots), (bytes, slots)) = (sum(true), sum(false));
    own_bytes.saturating_sub(bytes.checked_div(slots).map_or(own_bytes, |it| it * own_slots))
}

/// Whether the other shards can take their parts of a group of this size, without evictions and without refusing writes.
pub(super) fn others_have_room(facts: &Facts, home: ShardId, bytes: u64) -> bool {
    let room = facts.maxmemory - facts.maxmemory / NEGLIGIBLE_PART;
    facts.shards.iter().filter(|it| it.id != home).all(|it| {
        let part = bytes / Slot::COUNT as u64 * it.slots.len() as u64;
        it.usage.used_bytes().saturating_add(part) <= room
    })
}

pub(super) fn is_overloaded(facts: &Facts, shard: &ShardFacts) -> bool {
    let others: f64 = facts.shards.iter().filter(|it| it.id != shard.id).map(|it| it.load).sum();
    shard.load >= LOAD_MAX && shard.load * (facts.shards.len() - 1) as f64 > 2.0 * others
}
