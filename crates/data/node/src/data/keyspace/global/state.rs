//! All that a shard keeps for a global instance. It follows from the notes in the log, and is part of each checkpoint.

use std::collections::VecDeque;
use std::iter::once;

use base::{Times, UnixMs};
use merge::{
    ALL_SLOTS, Host, KeyFilter, LoadError, Member, Mode, Note, Receipt, Shard, Slots, Stamp,
};
use store::Store;
use transactions::Table;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

/// Places in the log that are remembered. Beyond that, every second one is forgotten.
const PLACES_MAX: usize = 4096;
/// A larger step of the system's clock counts only when a peer confirms it (ms).
const STEP_MS_MAX: u64 = base::skew::SKEW_MS_MAX / 2;

/// A mark of this shard. No note up to its op has a higher stamp.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    pub(crate) stamp: Stamp,
    pub(crate) op: u64,
    /// The writes that have begun in this shard up to here, and their bytes.
    pub(crate) writes: u64,
    pub(crate) bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Global {
    pub(crate) shard: Shard,
    /// While the region returns: the stamps of the slots that it has not copied yet.
    pub(crate) former: Option<Shard>,
    pub(crate) receipts: Vec<Receipt>,
    /// Whether clients may write. It is an order, and in no note.
    pub(crate) mode: Mode,
    /// The region has gone back in time. That is why `mode` refuses writes.
    pub(crate) has_old_data: bool,
    /// The other members whose clients do not write, by the same order.
    pub(crate) read_only: Vec<Member>,
    /// The expiry cycle has met due values that wait for another region.
    pub(crate) has_waiting_expiries: bool,
    /// Due values are being freed in place of an eviction.
    pub(crate) is_memory_short: bool,
    /// Up to this mark the log has writes of slots that have left. Other regions confirm those writes to another shard.
    pub(crate) unconfirmed: Option<Stamp>,
    /// The places of the marks in the log, oldest first. The first mark is the newest that no region needs. Never empty.
    places: VecDeque<Place>,
    pub(crate) writes: u64,
    pub(crate) bytes: u64,
    pub(super) buffer: Vec<u8>,
}

impl Global {
    fn new(shard: Shard, op: u64) -> Global {
        let places = [Place { op, ..Place::default() }].into();
        Global {
            shard,
            former: None,
            receipts: Vec::new(),
            mode: Mode::Writable,
            has_old_data: false,
            read_only: Vec::new(),
            has_waiting_expiries: false,
            is_memory_short: false,
            unconfirmed: None,
            places,
            writes: 0,
            bytes: 0,
            buffer: Vec::new(),
        }
    }

    pub(super) fn count_write(&mut self, bytes: u64) {
        self.writes += u64::from(bytes > 0);
        self.bytes += bytes;
    }

    pub(super) fn note_mark(&mut self, member: Member, stamp: Stamp, op: u64) {
        if member != self.shard.member() {
            return;
        }
        if self.places.len() == PLACES_MAX {
            self.places = self.places.iter().copied().step_by(2).collect();
        }
        self.places.push_back(Place { stamp, op, writes: self.writes, bytes: self.bytes });
        while self.unconfirmed.is_none()
            && self.places.get(1).is_some_and(|next| next.stamp <= self.stable())
        {
            self.places.pop_front();
        }
    }

    /// Slots have left, so [`Global::stable`] no longer covers all writes in the log.
    pub(super) fn note_release(&mut self) {
        self.unconfirmed = Some(self.newest_mark().stamp);
    }

    /// The time for stamps. After a large step ahead of the system's clock, it is the shard's time until a peer shows
    /// the same time: a stamp never goes back, so a wrong one would hold up this region's writes.
    #[inline]
    pub(crate) fn now(&self, times: Times) -> UnixMs {
        let is_doubted =
            times.lead_ms < -STEP_MS_MAX.cast_signed() && !self.is_time_confirmed(times);
        if is_doubted { times.now } else { times.system_now() }
    }

    /// Whether the newest mark of some peer agrees with the system's clock.
    pub(crate) fn is_time_confirmed(&self, times: Times) -> bool {
        let mut peers = self.shard.progress().flat_map(|(_, progress)| &progress.peers);
        peers.any(|peer| peer.wall.0.abs_diff(times.system_now().0) <= STEP_MS_MAX)
    }

    /// Every member has all writes up to here, in all global slots of this shard.
    pub(crate) fn stable(&self) -> Stamp {
        self.shard.progress().map(|(_, progress)| progress.stable).min().unwrap_or_default()
    }

    /// The newest known mark that is not above the stamp, or else the oldest one.
    pub(crate) fn place_before(&self, stamp: Stamp) -> Place {
        self.places[self.places.partition_point(|place| place.stamp <= stamp).saturating_sub(1)]
    }

    pub(crate) fn newest_mark(&self) -> Place {
        self.places[self.places.len() - 1]
    }

    pub(crate) fn receipts_within(&self, slots: &Slots) -> Vec<Receipt> {
        self.receipts.iter().filter_map(|receipt| receipt.within(slots)).collect()
    }

    pub(crate) fn keep_receipt(&mut self, host: &mut dyn Host, receipt: Receipt) {
        let mut bytes = Vec::new();
        receipt.encode(&mut bytes);
        host.note(&Note::Receipt(&bytes));
        self.receipts.push(receipt);
    }

    /// An image of stamps with the receipts for its slots.
    pub(crate) fn pack(image: &[u8], receipts: &[Receipt]) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, image);
        for receipt in receipts {
            let mut bytes = Vec::new();
            receipt.encode(&mut bytes);
            put_bytes(&mut out, &bytes);
        }
        out
    }

    pub(crate) fn unpack(mut input: &[u8]) -> Option<(&[u8], Vec<Receipt>)> {
        let (image, mut receipts) = (take_bytes(&mut input)?, Vec::new());
        while !input.is_empty() {
            receipts.push(Receipt::decode(take_bytes(&mut input)?).ok()?);
        }
        Some((image, receipts))
    }

    pub(super) fn replay(
        global: &mut Option<Box<Global>>,
        store: &Store,
        bytes: &[u8],
        op: u64,
    ) -> Result<(), LoadError> {
        match (Note::decode(bytes)?, global.as_deref_mut()) {
            (Note::Begin { member, patterns, is_return }, _) => {
                let mut new = Global::new(shard_of(member, &patterns), op);
                new.former =
                    global.take().filter(|_| is_return).map(|old| old.former.unwrap_or(old.shard));
                new.former.iter_mut().for_each(|former| former.mode = Mode::Writable);
                *global = Some(Box::new(new));
            }
            (Note::End, _) => *global = None,
            (_, None) => {}
            (Note::Former(note), Some(global)) => {
                if let Some(former) = &mut global.former {
                    former.replay(store, &Note::decode(note)?)?;
                }
                global.former.take_if(|former| former.progress().next().is_none());
            }
            (Note::Receipt(receipt), Some(global)) => {
                global.receipts.push(Receipt::decode(receipt)?)
            }
            (note, Some(global)) => {
                global.shard.replay(store, &note)?;
                match note {
                    Note::Mark(mark) => global.note_mark(mark.member, mark.stamp, op),
                    Note::Release(_) => global.note_release(),
                    Note::Change(change)
                        if change.stamp.region() == global.shard.member().region =>
                    {
                        global.count_write(bytes.len() as u64);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// For a checkpoint: the state as it is now, in parts that are made when they are asked for.
    ///
    /// ```text
    ///   places | timeline | former timeline?        timeline   note Begin with receipts | image+ | no bytes
    /// ```
    pub(crate) fn save(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let mut places = Vec::new();
        put_u64(&mut places, self.places.len() as u64);
        for place in &self.places {
            for number in [place.stamp.bits(), place.op, place.writes, place.bytes] {
                put_u64(&mut places, number);
            }
        }
        let former = self.former.as_ref().map(|former| save_timeline(former, &[]));
        once(places)
            .chain(save_timeline(&self.shard, &self.receipts))
            .chain(former.into_iter().flatten())
    }

    pub(super) fn restore(store: &Store, locks: &Table, mut input: &[u8]) -> Option<Global> {
        let mut places = VecDeque::new();
        for _ in 0..take_u64(&mut input)? {
            let mut number = || take_u64(&mut input);
            places.push_back(Place {
                stamp: Stamp::from_bits(number()?),
                op: number()?,
                writes: number()?,
                bytes: number()?,
            });
        }
        let (shard, receipts) = restore_timeline(store, locks, &mut input)?;
        let former = if input.is_empty() {
            None
        } else {
            Some(restore_timeline(store, locks, &mut input)?.0)
        };
        let Place { stamp, writes, bytes, .. } = *places.back()?;
        // A checkpoint does not say whether the missing slots were here before.
        let unconfirmed = (!shard.local_slots(ALL_SLOTS).is_empty()).then_some(stamp);
        let new = Global::new(shard, 0);
        Some(Global { former, receipts, unconfirmed, places, writes, bytes, ..new })
    }
}

fn save_timeline(
    shard: &Shard,
    receipts: &[Receipt],
) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
    let (patterns, mut begin) = (shard.filter().0.iter().map(|it| &**it).collect(), Vec::new());
    Note::Begin { member: shard.member(), patterns, is_return: false }.encode(&mut begin);
    let parts =
        once(Global::pack(&begin, receipts)).chain(shard.save_in_parts()).chain([Vec::new()]);
    parts.map(|part| {
        let mut framed = Vec::new();
        put_bytes(&mut framed, &part);
        framed
    })
}

fn restore_timeline(
    store: &Store,
    locks: &Table,
    input: &mut &[u8],
) -> Option<(Shard, Vec<Receipt>)> {
    let (begin, receipts) = Global::unpack(take_bytes(input)?)?;
    let Note::Begin { member, patterns, .. } = Note::decode(begin).ok()? else { return None };
    let mut shard = shard_of(member, &patterns);
    while let image @ [_, ..] = take_bytes(input)? {
        shard.restore_with_locks(store, image, &|key| locks.holder(key).is_some()).ok()?;
    }
    Some((shard, receipts))
}

fn shard_of(member: Member, patterns: &[&[u8]]) -> Shard {
    Shard::new(member, KeyFilter(patterns.iter().copied().map(Box::from).collect()))
}

#[cfg(test)]
mod tests {
    use merge::{Membership, Region};
    use store::{Graveyard, Rng};

    use super::*;

    /// Follows the notes of a master, as a replica does.
    struct Replica(Store, Option<Box<Global>>, u64);

    impl Host for Replica {
        fn store(&self) -> &Store {
            &self.0
        }

        fn apply(&mut self, _: u16, _: &wire::effect::Effect<'_>) {}

        fn note(&mut self, note: &Note<'_>) {
            let mut bytes = Vec::new();
            note.encode(&mut bytes);
            self.2 += 1;
            Global::replay(&mut self.1, &self.0, &bytes, self.2).unwrap();
        }

        fn report(&mut self, _: &merge::Conflict<'_>) {}
    }

    #[test]
    fn the_log_of_slots_that_have_left_is_kept_until_a_confirmation() {
        let member = Member { region: Region::new(0).unwrap(), timeline: 1 };
        let mut master = shard_of(member, &[]);
        let mut replica = Replica(Store::new(1, Graveyard::immediate(), Rng::new(1)), None, 0);
        let kept_after_mark = |master: &mut Shard, replica: &mut Replica| {
            master.mark(replica, UnixMs(1000));
            replica.1.as_ref().unwrap().place_before(Stamp::ZERO).op
        };
        replica.note(&Note::Begin { member, patterns: Vec::new(), is_return: false });
        master.change_membership(&mut replica, Membership::Found(ALL_SLOTS));
        let before = kept_after_mark(&mut master, &mut replica);
        master.release(&mut replica, 0..100);
        assert_eq!(kept_after_mark(&mut master, &mut replica), before);

        let checkpoint: Vec<u8> = replica.1.as_ref().unwrap().save().flatten().collect();
        replica.1 = Global::restore(&replica.0, &Table::default(), &checkpoint).map(Box::new);
        assert_eq!(kept_after_mark(&mut master, &mut replica), before);

        replica.1.as_mut().unwrap().unconfirmed = None;
        assert_eq!(kept_after_mark(&mut master, &mut replica), replica.2);
    }
}
