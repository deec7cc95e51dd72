//! How much memory and load an automatic group may bring to its shard.

use std::collections::BTreeMap;

use base::text::size;
use base::{KeyGroup, KeyGroups, ShardId, Slot};

use super::facts::{Facts, ShardFacts};

/// A group is measured key by key up to this number of keys in each database. A larger group is estimated.
pub const MEASURED_KEYS_MAX: usize = 8192;
/// With more keys, a round that dissolves the group holds clients up for too long.
const KEYS_MAX: u64 = 1_000_000;
/// A new group has at most this many keys, and no larger key.
const NEW_KEYS_MAX: u64 = KEYS_MAX / 2;
const NEW_KEY_BYTES_MAX: u64 = 16 << 20;
/// The new groups of a shard may bring this much, and this part of `maxmemory`.
const NEW_BYTES_MAX: u64 = 512 << 20;
const NEW_MAXMEMORY_PART: u64 = 8;
/// With a new group, the groups of a shard can double and still leave this part of `maxmemory` free. So none is near its end.
const FREE_PART: u64 = 10;
/// Groups below this part of `maxmemory` need no free memory: a cache is always full.
const NEGLIGIBLE_PART: u64 = 50;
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

fn size_of(sizes: &GroupSizes, group: &KeyGroup) -> GroupSize {
    sizes.get(group).copied().unwrap_or_default()
}

/// The bytes of those `groups` that are in this shard.
fn bytes_in<'g>(
    shard: &ShardFacts,
    sizes: &GroupSizes,
    groups: impl Iterator<Item = &'g KeyGroup>,
) -> u64 {
    let own = groups.filter(|it| shard.slots.contains(it.slot()));
    own.map(|it| size_of(sizes, it).bytes).fold(0, u64::saturating_add)
}

/// The largest automatic group that must end, with the reason. A group stays while the groups of its shard have room to double.
pub(super) fn outgrown<'f>(facts: &'f Facts, sizes: &GroupSizes) -> Option<(&'f KeyGroup, String)> {
    let why = |group: &KeyGroup| {
        let (shard, own) = (facts.shard_of(group)?, size_of(sizes, group));
        if group.is_remnant() {
            // Until the remnant has formed, its size comes from a sample that may miss the large key.
            let can_move = facts.grouping.has_formed(group) && own.bytes < REMNANT_BYTES_MIN;
            return can_move.then(|| "its keys can move now".to_owned());
        }
        if own.keys > KEYS_MAX {
            return Some(format!("the group has {} keys", own.keys));
        }
        let mut bytes = bytes_in(shard, sizes, facts.found.iter());
        if own.keys > MEASURED_KEYS_MAX as u64 {
            // The sample may have missed large keys, but the memory of the shard includes them.
            bytes = bytes.max(surplus(facts, shard.id));
        }
        let free = facts.maxmemory.saturating_sub(shard.usage.used_bytes());
        let is_short = bytes > free.max(facts.maxmemory / NEGLIGIBLE_PART);
        (is_short && others_have_room(facts, shard.id, own.bytes)).then(|| {
            let [taken, free] = [bytes, free].map(|it| size(it as f64));
            format!("the groups of {} take {taken}, and only {free} are free", shard.id)
        })
    };
    let ending = facts.found.iter().filter_map(|it| Some((it, why(it)?)));
    ending.max_by_key(|(it, _)| size_of(sizes, it).bytes)
}

/// The largest of the `wanted` groups that is new, and too large to form by itself.
pub(super) fn too_large<'g>(
    facts: &Facts,
    sizes: &GroupSizes,
    wanted: &'g KeyGroups,
) -> Option<&'g KeyGroup> {
    let new = || wanted.iter().filter(|it| !facts.found.contains(it));
    let fits = |group: &KeyGroup| {
        let Some(shard) = facts.shard_of(group) else { return true };
        let (own, bytes) = (size_of(sizes, group), bytes_in(shard, sizes, new()));
        let all = bytes_in(shard, sizes, wanted.iter());
        let free = facts.maxmemory.saturating_sub(shard.usage.used_bytes()).saturating_sub(bytes);
        own.keys <= NEW_KEYS_MAX
            && own.largest_key_bytes <= NEW_KEY_BYTES_MAX
            && bytes <= NEW_BYTES_MAX.min(facts.maxmemory / NEW_MAXMEMORY_PART)
            && (all <= free.saturating_sub(facts.maxmemory / FREE_PART)
                || all <= facts.maxmemory / NEGLIGIBLE_PART / 2)
    };
    new().filter(|it| !fits(it)).max_by_key(|it| size_of(sizes, it).bytes)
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
