//! IDs of entries, and positions between entries.
//!
//! ```text
//!   <ms of the stamp> - <counter of the stamp: 20 bits | after all shards: 1 bit | shard + 1: 32 bits>
//!   <ms of the snapshot> - <01 | section: 14 bits | number within the section: 48 bits>
//! ```
//!
//! An ID names a shard, so an instance recognizes the IDs of another history: a restore gives it new shards.
//! An ID without a counter, such as `1799000000000-0`, is a plain time.

use base::{ShardId, UnixMs};
use protocol::feeds::SNAPSHOT_BIT;
use wire::record::Stamp;
use wire::stream::StreamId;

const AFTER_ALL: u64 = 1 << 32;
const COUNTER_SHIFT: u32 = 33;
const COUNTER_MAX: u64 = (1 << Stamp::COUNTER_BITS) - 1;
const SECTION_SHIFT: u32 = 48;

/// The place of an entry in a snapshot. The IDs of a snapshot lie before the IDs of all later changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct InSnapshot {
    pub(crate) taken: UnixMs,
    /// [`InSnapshot::FIRST`], the number of an image from 1, or [`InSnapshot::LAST`].
    pub(crate) section: u16,
    pub(crate) number: u64,
}

impl InSnapshot {
    /// The section of the entry that empties the reader's copy.
    pub(crate) const FIRST: u16 = 0;
    /// The section of the changes between the oldest and the newest image.
    pub(crate) const LAST: u16 = (1 << (SNAPSHOT_BIT - SECTION_SHIFT)) - 1;

    pub(crate) fn of(id: StreamId) -> Option<InSnapshot> {
        (id.seq >> SNAPSHOT_BIT == 1).then_some(InSnapshot {
            taken: UnixMs(id.ms),
            section: (id.seq >> SECTION_SHIFT) as u16 & InSnapshot::LAST,
            number: id.seq & ((1 << SECTION_SHIFT) - 1),
        })
    }

    pub(crate) fn id(self) -> StreamId {
        let section = u64::from(self.section) << SECTION_SHIFT;
        StreamId::new(self.taken.0, 1 << SNAPSHOT_BIT | section | self.number)
    }
}

/// Each shard reaches this stamp before it makes its image. So the changes after a snapshot have higher IDs than the snapshot.
pub fn end_of_snapshot_time(taken: UnixMs) -> Stamp {
    Stamp::before(taken.plus_ms(1))
}

/// The ID of the entry that this record of this shard gives.
#[inline]
pub fn of_entry(stamp: Stamp, shard: ShardId) -> StreamId {
    let counter = stamp.0 & COUNTER_MAX;
    StreamId::new(stamp.time().0, counter << COUNTER_SHIFT | u64::from(shard.0.saturating_add(1)))
}

/// The position after the entries of all shards up to `stamp`. `shard` is any shard of the instance.
pub fn after(stamp: Stamp, shard: ShardId) -> StreamId {
    let id = of_entry(stamp, shard);
    StreamId::new(id.ms, id.seq | AFTER_ALL)
}

pub fn stamp_of(id: StreamId) -> Stamp {
    Stamp(Stamp::before(UnixMs(id.ms)).0 | (id.seq >> COUNTER_SHIFT).min(COUNTER_MAX))
}

/// The newest stamp of this shard that a reader at `position` has passed.
pub(crate) fn passed_in(position: StreamId, shard: ShardId) -> Stamp {
    let stamp = stamp_of(position);
    Stamp(stamp.0.saturating_sub((of_entry(stamp, shard) > position).into()))
}

/// The shard that an ID names. `None`: the ID is a plain time.
pub(crate) fn shard_of(id: StreamId) -> Option<ShardId> {
    let is_ours = id.seq >= AFTER_ALL && id.seq >> COUNTER_SHIFT <= COUNTER_MAX;
    (id.seq as u32).checked_sub(1).filter(|_| is_ours).map(ShardId)
}

/// Whether the log of `shard` must have a record with the stamp of this ID.
pub(crate) fn is_record_of(id: StreamId, shard: ShardId) -> bool {
    id.seq & AFTER_ALL == 0 && shard_of(id) == Some(shard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_ordered_by_stamp_and_then_by_shard() {
        let (stamp, shards) = (Stamp(Stamp::before(UnixMs(1000)).0 + 7), [0, 4, 9].map(ShardId));
        let id = of_entry(stamp, shards[1]);
        assert_eq!((id.ms, stamp_of(id), shard_of(id)), (1000, stamp, Some(shards[1])));
        assert_eq!(shards.map(|it| passed_in(id, it).0), [stamp.0, stamp.0, stamp.0 - 1]);
        let all = after(stamp, shards[0]);
        assert_eq!(shards.map(|it| passed_in(all, it)), [stamp; 3]);
        assert!(all < of_entry(Stamp(stamp.0 + 1), shards[0]));
        assert!(is_record_of(id, shards[1]) && !is_record_of(all, shards[0]));
    }

    #[test]
    fn the_ids_of_a_snapshot_rise_and_lie_before_the_later_changes() {
        let (taken, mut before) = (UnixMs(1000), after(Stamp::before(UnixMs(1000)), ShardId(9)));
        for (section, number) in [(InSnapshot::FIRST, 0), (1, 7), (1024, 0), (InSnapshot::LAST, 3)]
        {
            let place = InSnapshot { taken, section, number };
            assert_eq!((InSnapshot::of(place.id()), shard_of(place.id())), (Some(place), None));
            assert!(std::mem::replace(&mut before, place.id()) < place.id());
        }
        assert!(before < of_entry(end_of_snapshot_time(taken), ShardId(0)));
        assert_eq!([StreamId::MIN, StreamId::MAX].map(InSnapshot::of), [None, None]);
    }

    #[test]
    fn an_id_that_a_user_has_made_up_is_a_time() {
        for seq in [0, 5, u64::MAX] {
            let id = StreamId::new(1000, seq);
            assert_eq!((shard_of(id), stamp_of(id).time()), (None, UnixMs(1000)));
        }
        assert!(stamp_of(StreamId::MAX) > Stamp::before(UnixMs(4_000_000_000_000)));
    }
}
