//! Turns log records into the bytes of `Merge` calls, for some shards of the target. It does no I/O.
//!
//! A shard gets only the changes of its slots, with a mark that is clipped to those slots. So a slot that has
//! arrived there since is not advanced without its writes.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{ShardId, Slot, UnixMs};
use merge::{Batcher, Mark, Note, Region, Report};
use protocol::global::{MemberId, SlotPosition};
use wire::effect::{Effect, only_key};
use wire::record::Record;
use wire::varint::{put_bytes, take_bytes};

/// A call ends with the first batch that reaches this size. The receiver serves no client while it merges a call.
const PARCEL_BYTES: usize = 64 << 10;

/// The batches of one call.
#[derive(Debug)]
pub(crate) struct Parcel {
    pub(crate) shard: ShardId,
    pub(crate) bytes: Vec<u8>,
    pub(crate) writes: u64,
    /// When the first batch with writes ended.
    pub(crate) written: Option<UnixMs>,
    /// The slots and the stamp of the last mark.
    pub(crate) last: Vec<SlotPosition>,
}

/// What a step through the log has brought.
#[derive(Debug, Default)]
pub(crate) struct Routed {
    pub(crate) parcels: Vec<Parcel>,
    pub(crate) bytes: usize,
    /// The stamp and the time of the last mark.
    pub(crate) marked: Option<(u64, UnixMs)>,
    /// Shards that this log cannot continue, with the reason.
    pub(crate) lost: Vec<(ShardId, &'static str)>,
}

const PRUNED: &str = "neither the log nor the archive has the writes that it needs next";
pub(crate) const DIVERGED: &str = "it has writes of this region that this region has lost";

#[derive(Debug)]
pub(crate) struct Router {
    origin: MemberId,
    batcher: Batcher,
    /// The positions of the shards when reading began.
    pub(crate) shards: BTreeMap<ShardId, Vec<SlotPosition>>,
    /// Reading began too late, so the first batch may lack writes.
    is_cut: bool,
    /// Marks after this op were made after the positions were read.
    newest: u64,
    pub(crate) routed: Routed,
}

impl Router {
    pub(crate) fn new(
        origin: MemberId,
        shards: BTreeMap<ShardId, Vec<SlotPosition>>,
        is_cut: bool,
        newest: u64,
    ) -> Result<Router, String> {
        let region = Region::new(origin.region).ok_or("the number of the region is too high")?;
        let (batcher, routed) = (Batcher::new(region), Routed::default());
        Ok(Router { origin, batcher, shards, is_cut, newest, routed })
    }

    pub(crate) fn push(&mut self, record: &Record<'_>) -> Result<(), String> {
        // Most effects are about a key, and are not decoded.
        if only_key(record.payload).is_some() {
            return Ok(());
        }
        let damaged = || format!("op {} of the log is not readable", record.head.opid);
        let Effect::Note { bytes: note } = Effect::decode(record.payload).map_err(|_| damaged())?
        else {
            return Ok(());
        };
        let Some((batch, mark)) = self.batcher.push(note).map_err(|_| damaged())? else {
            return Ok(());
        };
        let is_cut = std::mem::take(&mut self.is_cut);
        if mark.member.timeline != self.origin.timeline {
            return Ok(());
        }
        let is_later = record.head.opid.get() > self.newest;
        let mut notes = Notes::of(&batch);
        let Router { shards, routed, .. } = self;
        let mut result = Ok(());
        shards.retain(|shard, positions| match due(&mark, positions, is_cut, is_later) {
            Ok(reports) if reports.is_empty() => true,
            Ok(reports) => {
                let added = routed.add(*shard, &mut notes, &mark, reports, record.head.time);
                result = result.and(added.ok_or(()));
                true
            }
            Err(why) => {
                routed.lost.push((*shard, why));
                false
            }
        });
        routed.marked = Some((mark.stamp.bits(), record.head.time));
        result.map_err(|()| damaged())
    }
}

/// The reports of a mark, clipped to the slots that lack it.
fn due(
    mark: &Mark,
    positions: &[SlotPosition],
    is_cut: bool,
    is_later: bool,
) -> Result<Vec<Report>, &'static str> {
    let mut due: Vec<Report> = Vec::new();
    for report in &mark.reports {
        let first = positions.partition_point(|it| it.slots.end <= report.slots.start);
        for position in positions[first..].iter().take_while(|it| it.slots.start < report.slots.end)
        {
            // A position is the stamp of a mark, and each mark names the one before it.
            if position.stamp >= mark.stamp.bits() {
                if is_later {
                    return Err(DIVERGED);
                }
                continue;
            }
            if position.stamp > report.since.bits() {
                return Err(DIVERGED);
            }
            if is_cut {
                return Err(PRUNED);
            }
            let start = report.slots.start.max(position.slots.start);
            let end = report.slots.end.min(position.slots.end);
            match due.last_mut() {
                Some(last) if last.slots.end == start && start > report.slots.start => {
                    last.slots.end = end;
                }
                _ => {
                    let mut clipped = report.clone();
                    clipped.slots = start..end;
                    due.push(clipped);
                }
            }
        }
    }
    Ok(due)
}

/// The writes of a batch.
struct Notes<'a> {
    writes: Vec<&'a [u8]>,
    /// The slot of each change; `None` for a flush. Changes are decoded only if a shard needs a part of the batch.
    slots: Option<Vec<Option<u16>>>,
}

impl<'a> Notes<'a> {
    fn of(mut batch: &'a [u8]) -> Notes<'a> {
        let mut writes: Vec<&[u8]> = std::iter::from_fn(|| take_bytes(&mut batch)).collect();
        writes.pop();
        Notes { writes, slots: None }
    }

    /// The writes in the slots of these reports. `None`: a note is damaged.
    fn within(&mut self, reports: &[Report]) -> Option<Vec<&'a [u8]>> {
        if self.slots.is_none() {
            let slot = |bytes: &&[u8]| match Note::decode(bytes).ok()? {
                Note::Change(change) => Some(Some(Slot::of(change.key).get())),
                _ => Some(None),
            };
            self.slots = self.writes.iter().map(slot).collect();
        }
        let is_due = |slot: u16| {
            let at = reports.partition_point(|report| report.slots.end <= slot);
            reports.get(at).is_some_and(|report| report.slots.contains(&slot))
        };
        let writes = self.writes.iter().zip(self.slots.as_ref()?);
        Some(writes.filter(|(_, slot)| slot.is_none_or(is_due)).map(|(bytes, _)| *bytes).collect())
    }
}

impl Routed {
    fn add(
        &mut self,
        shard: ShardId,
        notes: &mut Notes<'_>,
        mark: &Mark,
        reports: Vec<Report>,
        time: UnixMs,
    ) -> Option<()> {
        let part = if reports == mark.reports { None } else { Some(notes.within(&reports)?) };
        let writes = part.as_ref().unwrap_or(&notes.writes);
        let position = |Range { start, end }: Range<u16>| SlotPosition {
            slots: protocol::global::SlotRange { start, end },
            stamp: mark.stamp.bits(),
        };
        let last = reports.iter().map(|report| position(report.slots.clone())).collect();
        let (mut batch, mut end, mut clipped) = (Vec::new(), Vec::new(), mark.clone());
        clipped.reports = reports;
        Note::Mark(clipped).encode(&mut end);
        writes.iter().for_each(|bytes| put_bytes(&mut batch, bytes));
        put_bytes(&mut batch, &end);

        let open = self.parcels.iter().rposition(|parcel| parcel.shard == shard);
        let at =
            open.filter(|at| self.parcels[*at].bytes.len() < PARCEL_BYTES).unwrap_or_else(|| {
                let (bytes, last) = (Vec::new(), Vec::new());
                self.parcels.push(Parcel { shard, bytes, writes: 0, written: None, last });
                self.parcels.len() - 1
            });
        let parcel = &mut self.parcels[at];
        put_bytes(&mut parcel.bytes, &batch);
        parcel.writes += writes.len() as u64;
        parcel.written = parcel.written.or((!writes.is_empty()).then_some(time));
        parcel.last = last;
        self.bytes += batch.len();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use base::{Epoch, OpId};
    use merge::{ALL_SLOTS, Batch, Host, KeyFilter, Member, Membership, Shard};
    use protocol::global::SlotRange;
    use store::{Graveyard, Rng, Store};
    use wire::record::{Flags, Head, Label};

    use super::*;

    const OWN: MemberId = MemberId { region: 1, timeline: 1 };

    struct Log(Store, Vec<Vec<u8>>);

    impl Host for Log {
        fn store(&self) -> &Store {
            &self.0
        }

        fn apply(&mut self, _: u16, _: &Effect<'_>) {}

        fn note(&mut self, note: &Note<'_>) {
            let (mut bytes, mut payload) = (Vec::new(), Vec::new());
            note.encode(&mut bytes);
            Effect::Note { bytes: &bytes }.encode(&mut payload);
            self.1.push(payload);
        }

        fn report(&mut self, _: &merge::Conflict<'_>) {}
    }

    /// The stamp of the mark at this time.
    fn stamp(ms: u64) -> u64 {
        (ms << 20) | u64::from(OWN.region)
    }

    /// Routes marks of 10, 20 and 30 ms to a shard that has the slots 0 to 99.
    fn route(position: u64, is_cut: bool, newest: u64) -> Routed {
        let member = Member { region: Region::new(OWN.region).unwrap(), timeline: OWN.timeline };
        let mut shard = Shard::new(member, KeyFilter::default());
        let mut log = Log(Store::new(1, Graveyard::immediate(), Rng::new(1)), Vec::new());
        shard.change_membership(&mut log, Membership::Found(ALL_SLOTS));
        for ms in [10, 20, 30] {
            shard.mark(&mut log, UnixMs(ms));
        }
        let position = SlotPosition { slots: SlotRange { start: 0, end: 100 }, stamp: position };
        let shards = [(ShardId(0), vec![position])].into();
        let mut router = Router::new(OWN, shards, is_cut, newest).unwrap();
        for (opid, payload) in (1..).zip(&log.1) {
            let (opid, label) = (OpId::new(opid).unwrap(), Label::default());
            let (epoch, time, flags) = (Epoch(1), UnixMs(0), Flags::NONE);
            let head = Head { opid, epoch, time, label, flags, db: 0 };
            router.push(&Record { head, payload }).unwrap();
        }
        router.routed
    }

    #[test]
    fn a_shard_gets_the_marks_that_it_lacks_for_its_slots() {
        let routed = route(stamp(10), true, u64::MAX);
        let mut bytes = routed.parcels[0].bytes.as_slice();
        let marks =
            std::iter::from_fn(|| Some(Batch::decode(take_bytes(&mut bytes)?).unwrap().mark));
        let marks: Vec<_> =
            marks.map(|it| (it.stamp.bits(), it.reports[0].slots.clone())).collect();
        assert_eq!(marks, [(stamp(20), 0..100), (stamp(30), 0..100)]);
        assert_eq!(routed.lost, []);
    }

    #[test]
    fn a_position_that_this_log_cannot_continue_is_a_loss() {
        let lost = |routed: Routed| routed.lost.first().map(|(_, why)| *why);
        assert_eq!(lost(route(0, true, u64::MAX)), Some(PRUNED));
        assert_eq!(lost(route(stamp(15), false, u64::MAX)), Some(DIVERGED));
        assert_eq!(lost(route(stamp(40), false, 3)), Some(DIVERGED));
        assert_eq!(lost(route(stamp(40), false, u64::MAX)), None, "the slots may have moved on");
    }
}
