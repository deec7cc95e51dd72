//! How the slots of an instance change hands when it gets another number of shards: as few as possible, in as few pieces as possible,
//! until all shards have the same part. Pure.
//!
//! ```text
//!   held [5461, 5462, 5461] --parts(5)--> [3277, 3277, 3277, 3277, 3276]
//!                           --transfers--> 0 -> 3: 2184,  1 -> 3: 1093,  1 -> 4: 1092,  2 -> 4: 2184
//!                           --cut--------> 3277-5460, ...
//! ```

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use base::{ShardId, Slot, SlotSet};

/// Slots that one shard gives another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Transfer {
    pub(crate) from: ShardId,
    pub(crate) to: ShardId,
    pub(crate) slots: usize,
}

/// How many slots each shard is to have when there are `wanted` of them: the shards that have most stay, and among equals the older ones.
/// Others are not named. `held`: the slots of each shard, those of new ones included.
pub(crate) fn parts(held: &BTreeMap<ShardId, usize>, wanted: usize) -> BTreeMap<ShardId, usize> {
    let mut ranked: Vec<(ShardId, usize)> = held.iter().map(|(id, slots)| (*id, *slots)).collect();
    ranked.sort_by_key(|(id, slots)| (Reverse(*slots), *id));
    ranked.truncate(wanted);
    let count = ranked.len().max(1);
    let (part, rest) = (Slot::COUNT / count, Slot::COUNT % count);
    let parts = ranked.into_iter().enumerate();
    parts.map(|(at, (id, _))| (id, part + usize::from(at < rest))).collect()
}

/// How many slots have to change their shard until each has its part.
pub(crate) fn to_move(held: &BTreeMap<ShardId, usize>, parts: &BTreeMap<ShardId, usize>) -> usize {
    let part = |id: &ShardId| parts.get(id).copied().unwrap_or(0);
    held.iter().map(|(id, slots)| slots.saturating_sub(part(id))).sum()
}

/// The transfers that give each shard its part. A shard without a part gives away all of its slots.
pub(crate) fn transfers(
    held: &BTreeMap<ShardId, usize>,
    parts: &BTreeMap<ShardId, usize>,
) -> Vec<Transfer> {
    let part = |id: &ShardId| parts.get(id).copied().unwrap_or(0);
    let apart = |(id, slots): (&ShardId, &usize)| {
        (*id, slots.saturating_sub(part(id)), part(id).saturating_sub(*slots))
    };
    let all: Vec<(ShardId, usize, usize)> = held.iter().map(apart).collect();
    let mut givers: Vec<(ShardId, usize)> = all.iter().map(|(id, more, _)| (*id, *more)).collect();
    let mut takers: Vec<(ShardId, usize)> = all.iter().map(|(id, _, less)| (*id, *less)).collect();
    givers.retain(|(_, more)| *more > 0);
    takers.retain(|(_, less)| *less > 0);
    let mut transfers = Vec::new();
    // Where one has what another lacks, two are done at once.
    givers.retain(|(from, more)| {
        let Some(at) = takers.iter().position(|(_, less)| less == more) else { return true };
        let (to, slots) = takers.remove(at);
        transfers.push(Transfer { from: *from, to, slots });
        false
    });
    let (mut givers, mut takers) = (givers.into_iter(), takers.into_iter());
    let (mut giver, mut taker) = (givers.next(), takers.next());
    while let (Some((from, more)), Some((to, less))) = (giver, taker) {
        let slots = more.min(less);
        transfers.push(Transfer { from, to, slots });
        giver = if more > slots { Some((from, more - slots)) } else { givers.next() };
        taker = if less > slots { Some((to, less - slots)) } else { takers.next() };
    }
    transfers
}

/// Chooses `count` of the `free` slots: one range if there is one that is large enough, and beside those that the taker has (`near`).
pub(crate) fn cut(free: &SlotSet, near: &SlotSet, count: usize) -> SlotSet {
    let is_near = |index: usize| slot(index).is_some_and(|slot| near.contains(slot));
    let begins_near = |range: &Range<usize>| range.start > 0 && is_near(range.start - 1);
    let mut ranges: Vec<Range<usize>> =
        free.ranges().into_iter().map(|(first, last)| first.index()..last.index() + 1).collect();
    let (mut chosen, mut left) = (SlotSet::default(), count);
    while left > 0 {
        let places = || ranges.iter().enumerate();
        let is_enough = |(_, range): &(usize, &Range<usize>)| range.len() >= left;
        let best = places()
            .filter(is_enough)
            .min_by_key(|(_, range)| (!(begins_near(range) || is_near(range.end)), range.len()));
        let best = best.or_else(|| places().max_by_key(|(at, range)| (range.len(), Reverse(*at))));
        let Some(at) = best.map(|(at, _)| at) else { break };
        let range = ranges.remove(at);
        let taken = left.min(range.len());
        let part = match begins_near(&range) {
            true => range.start..range.start + taken,
            false => range.end - taken..range.end,
        };
        part.filter_map(slot).for_each(|slot| chosen.insert(slot));
        left -= taken;
    }
    chosen
}

/// Applies a transfer to the slots of each shard, and returns the slots that it moves.
pub(crate) fn carry_out(slots: &mut BTreeMap<ShardId, SlotSet>, transfer: Transfer) -> SlotSet {
    let Transfer { from, to, slots: count } = transfer;
    let both = slots.get(&from).zip(slots.get(&to));
    let moved = both.map(|(free, near)| cut(free, near, count)).unwrap_or_default();
    give(slots, from, to, &moved);
    moved
}

pub(crate) fn give(
    slots: &mut BTreeMap<ShardId, SlotSet>,
    from: ShardId,
    to: ShardId,
    moved: &SlotSet,
) {
    if let Some(from) = slots.get_mut(&from) {
        moved.iter().for_each(|slot| from.remove(slot));
    }
    if let Some(to) = slots.get_mut(&to) {
        moved.iter().for_each(|slot| to.insert(slot));
    }
}

fn slot(index: usize) -> Option<Slot> {
    u16::try_from(index).ok().and_then(Slot::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Shards = BTreeMap<ShardId, SlotSet>;

    fn held(shards: &Shards) -> BTreeMap<ShardId, usize> {
        shards.iter().map(|(id, slots)| (*id, slots.len())).collect()
    }

    /// Gives the instance `wanted` shards; the moves in words.
    fn scale(shards: &mut Shards, wanted: usize) -> Vec<String> {
        let next = shards.keys().next_back().map_or(0, |last| last.0 + 1);
        let missing = u32::try_from(wanted.saturating_sub(shards.len())).unwrap();
        shards.extend((next..next + missing).map(|id| (ShardId(id), SlotSet::default())));
        let before = held(shards);
        let parts = parts(&before, wanted);
        let part = |id: &ShardId| parts.get(id).copied().unwrap_or(0);
        let transfers = transfers(&before, &parts);
        let unequal = before.iter().filter(|(id, slots)| **slots != part(id)).count();
        assert!(transfers.len() < unequal.max(1), "{} for {unequal} shards", transfers.len());
        let moved: usize = transfers.iter().map(|one| one.slots).sum();
        assert_eq!(moved, to_move(&before, &parts));
        let mut told = Vec::new();
        for Transfer { from, to, slots } in transfers {
            let moved = cut(&shards[&from], &shards[&to], slots);
            assert_eq!(moved.len(), slots);
            told.push(format!("{} -> {}: {moved}", from.0, to.0));
            for slot in moved.iter() {
                assert!(shards[&from].contains(slot), "{slot:?} is not there");
                shards.get_mut(&from).unwrap().remove(slot);
                shards.get_mut(&to).unwrap().insert(slot);
            }
        }
        shards.retain(|id, slots| parts.contains_key(id) || !slots.is_empty());
        assert_eq!(held(shards), parts);
        told
    }

    #[test]
    fn the_fewest_slots_move_in_large_ranges() {
        for (from, to, expect) in [
            (3, 3, [].as_slice()),
            (1, 2, &["0 -> 1: 8192-16383"]),
            (3, 4, &["0 -> 3: 4096-5460", "1 -> 3: 5461-6826", "2 -> 3: 15019-16383"]),
            (
                3,
                5,
                &[
                    "0 -> 3: 3277-5460",
                    "1 -> 3: 5461-6553",
                    "1 -> 4: 9831-10922",
                    "2 -> 4: 10923-13106",
                ],
            ),
            (3, 1, &["0 -> 1: 0-5460", "2 -> 1: 10923-16383"]),
            (4, 3, &["3 -> 0: 15018-16383", "3 -> 1: 13653-15017", "3 -> 2: 12288-13652"]),
        ] {
            let mut shards: Shards = (0..from)
                .map(|index| (ShardId(index), SlotSet::part(index as usize, from as usize)))
                .collect();
            assert_eq!(scale(&mut shards, to), expect, "{from} -> {to}");
        }
    }

    #[test]
    fn any_number_of_shards_becomes_any_other() {
        let mut shards = Shards::from([(ShardId(0), SlotSet::all())]);
        for wanted in [3, 5, 2, 7, 3, 100, 10, 1024, 1000, 3, 5, 3, 5, 1] {
            scale(&mut shards, wanted);
            let all: SlotSet = shards.values().flat_map(SlotSet::iter).collect();
            assert_eq!((shards.len(), all), (wanted, SlotSet::all()));
            let pieces = shards.values().map(|slots| slots.ranges().len()).max();
            assert!(pieces.is_some_and(|pieces| pieces <= 32), "{wanted}: {pieces:?}");
        }
        assert_eq!(shards.into_values().next(), Some(SlotSet::all()));
    }

    /// What one shard has too much may be exactly what another lacks.
    #[test]
    fn shards_that_fit_each_other_are_matched_first() {
        let ids = [0, 1, 2, 3].map(ShardId);
        let held = BTreeMap::from_iter(ids.into_iter().zip([4100, 4110, 4086, 4088]));
        let parts = BTreeMap::from_iter(ids.into_iter().zip([4096; 4]));
        let found = transfers(&held, &parts);
        let found: Vec<_> = found.iter().map(|one| (one.from.0, one.to.0, one.slots)).collect();
        assert_eq!(found, [(0, 2, 4), (1, 2, 6), (1, 3, 8)]);
        let held = BTreeMap::from_iter(ids.into_iter().zip([4100, 4106, 4086, 4092]));
        let found = transfers(&held, &parts);
        let found: Vec<_> = found.iter().map(|one| (one.from.0, one.to.0, one.slots)).collect();
        assert_eq!(found, [(0, 3, 4), (1, 2, 10)]);
    }
}
