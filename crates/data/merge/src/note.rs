//! Notes: what a shard of a global instance writes into its log beside the effects. Channels send some of them.
//!
//! ```text
//!   log    change  effect  change  effect  mark │ change  outcome..  mark │ change  effect  mark
//!          ╰──── one batch of this region ────╯   ╰ a batch from B, merged ╯
//! ```
//!
//! Invariants
//! - The stamps of a shard follow from its notes and its data, and the data from the effects alone.
//! - A note comes before its effects, and is in one atomic group with them. A merged batch is one group.
//! - A batch ends with a mark, and each mark names the one before it. So a receiver sees every gap and every repetition.

use std::ops::Range;

use base::{Slot, UnixMs};
use wire::varint::{put_bytes, take_bytes};

use crate::change::Change;
use crate::codec::{self, DecodeError, fields, variants};
use crate::stamp::{Member, Region, Stamp};

/// Neighbouring slots, by their numbers.
pub type Slots = Range<u16>;

pub const ALL_SLOTS: Slots = 0..Slot::COUNT as u16;

/// A record of the log that is about stamps, and changes no data by itself.
#[derive(Clone, PartialEq, Debug)]
pub enum Note<'a> {
    Change(Change<'a>),
    Flush(Flush),
    Mark(Mark),
    Membership(Membership),
    /// Slots arrive with this image of their stamps.
    Load(&'a [u8]),
    /// Slots stop, or go on again, because another shard may take them over.
    Fence {
        slots: Slots,
        is_fenced: bool,
    },
    /// Slots leave the shard, or the shard leaves the global instance.
    Release(Slots),
    /// A timeline begins, without global slots. The stamps so far stay as the former timeline if the member returns.
    Begin {
        member: Member,
        patterns: Vec<&'a [u8]>,
        is_return: bool,
    },
    /// The shard leaves the global instance, and keeps its data.
    End,
    /// An encoded note of the former timeline.
    Former(&'a [u8]),
    /// An encoded receipt, which the shard keeps for the return of its member.
    Receipt(&'a [u8]),
    /// An image of fenced slots, for the shard that takes them over.
    Offer {
        slots: Slots,
        image: &'a [u8],
    },
}

/// FLUSHDB, or without a database FLUSHALL, on the slots of the shard that ran it.
#[derive(Clone, PartialEq, Debug)]
pub struct Flush {
    pub stamp: Stamp,
    pub db: Option<u16>,
    pub slots: Slots,
}

/// The end of a batch, and what its region has applied. A mark without writes is a heartbeat.
#[derive(Clone, PartialEq, Debug)]
pub struct Mark {
    pub member: Member,
    /// The member writes nothing more at or below this stamp in these slots.
    pub stamp: Stamp,
    /// The member's own clock. The stamp may be ahead of it, because stamps follow the fastest clock.
    pub(crate) wall: UnixMs,
    pub reports: Vec<Report>,
}

/// What a mark says about some slots.
#[derive(Clone, PartialEq, Debug)]
pub struct Report {
    pub slots: Slots,
    /// The stamp of the member's previous mark for these slots, in whichever shard they were then.
    pub since: Stamp,
    pub(crate) applied: Stamp,
    pub(crate) stable: Stamp,
    /// The members whose writes `applied` speaks of.
    pub(crate) peers: Vec<Member>,
}

/// A step by which the members of a global instance change. Each may be repeated.
#[derive(Clone, PartialEq, Debug)]
pub enum Membership {
    /// These slots become global, with this region as their only member.
    Found(Slots),
    /// Nothing more becomes stable without this member. It may copy slots once all members have admitted it.
    Admit(Member),
    /// The member's writes are now taken only from other members, which pass on what they have of them.
    Seal(Member),
    /// The member no longer counts. All others must have sealed it, and have the same position in its writes.
    Retire(Member),
}

impl<'a> Note<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        codec::encode(self, out);
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Note<'a>, DecodeError> {
        let note: Note<'a> = codec::decode(bytes)?;
        if note.is_sound() { Ok(note) } else { Err(DecodeError::Malformed) }
    }

    fn is_sound(&self) -> bool {
        let exist = |slots: &Slots| slots.end <= ALL_SLOTS.end;
        match self {
            Note::Change(change) => change.is_sound(),
            Note::Mark(Mark { stamp, reports, .. }) => {
                let is_report = |report: &Report| {
                    exist(&report.slots)
                        && report.since < *stamp
                        && (report.stable..=*stamp).contains(&report.applied)
                };
                reports.iter().all(is_report)
                    && reports.is_sorted_by(|lower, upper| lower.slots.end <= upper.slots.start)
            }
            Note::Flush(Flush { slots, .. })
            | Note::Fence { slots, .. }
            | Note::Release(slots)
            | Note::Offer { slots, .. }
            | Note::Membership(Membership::Found(slots)) => exist(slots),
            Note::Membership(_)
            | Note::Load(_)
            | Note::Begin { .. }
            | Note::End
            | Note::Former(_)
            | Note::Receipt(_) => true,
        }
    }

    /// The region where the note began. `None`: no channel sends it.
    fn origin(&self) -> Option<Region> {
        match self {
            Note::Change(Change { stamp, .. }) | Note::Flush(Flush { stamp, .. }) => {
                Some(stamp.region())
            }
            Note::Mark(mark) => Some(mark.member.region),
            _ => None,
        }
    }
}

/// The writes of one shard between two marks. In bytes: each note with its length, the mark last.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch<'a> {
    /// Changes and flushes, by rising stamp.
    pub(crate) writes: Vec<Note<'a>>,
    pub mark: Mark,
}

impl<'a> Batch<'a> {
    /// The key of each change.
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        self.writes
            .iter()
            .filter_map(|write| if let Note::Change(it) = write { Some(it.key) } else { None })
    }

    /// The slots of each flush.
    pub fn flushed_slots(&self) -> impl Iterator<Item = Slots> {
        self.writes.iter().filter_map(|write| {
            if let Note::Flush(it) = write { Some(it.slots.clone()) } else { None }
        })
    }

    pub fn decode(mut bytes: &'a [u8]) -> Result<Batch<'a>, DecodeError> {
        let (mut writes, mut newest) = (Vec::<Note<'a>>::new(), Stamp::ZERO);
        loop {
            let note = Note::decode(take_bytes(&mut bytes).ok_or(DecodeError::Malformed)?)?;
            match note {
                Note::Change(Change { stamp, .. }) if stamp > newest => newest = stamp,
                // A region that passes a flush on may have divided it by slots.
                Note::Flush(Flush { stamp, .. }) if stamp >= newest => newest = stamp,
                Note::Mark(mark) if bytes.is_empty() && mark.stamp > newest => {
                    let origin = Some(mark.member.region);
                    let is_own = writes.iter().all(|write| write.origin() == origin);
                    return is_own.then_some(Batch { writes, mark }).ok_or(DecodeError::Malformed);
                }
                _ => return Err(DecodeError::Malformed),
            }
            writes.push(note);
        }
    }
}

/// The sending end of a channel: makes batches of the notes in a log that began in one region.
#[derive(Debug)]
pub struct Batcher {
    origin: Region,
    open: Vec<u8>,
}

impl Batcher {
    /// `origin` is the own region, or a sealed one whose writes are passed on.
    /// Reading must begin right after a mark of that region, or where the log begins.
    pub fn new(origin: Region) -> Batcher {
        Batcher { origin, open: Vec::new() }
    }

    /// Takes the next note of the log. Returns a batch and its mark if the note ends one.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Option<(Vec<u8>, Mark)>, DecodeError> {
        // Changes pass without being decoded: each begins with its stamp, and the receiver checks the rest.
        let (origin, mark) = match codec::decode_start::<(u8, Stamp)>(bytes) {
            Ok((CHANGE_TAG, stamp)) => (stamp.region(), None),
            _ => match Note::decode(bytes)? {
                Note::Mark(mark) => (mark.member.region, Some(mark)),
                Note::Flush(flush) => (flush.stamp.region(), None),
                _ => return Ok(None),
            },
        };
        if origin != self.origin {
            return Ok(None);
        }
        put_bytes(&mut self.open, bytes);
        Ok(mark.map(|mark| (std::mem::take(&mut self.open), mark)))
    }
}

const CHANGE_TAG: u8 = 0;

variants!(Note<'a> {
    0 => Change(change),
    1 => Flush(flush),
    2 => Mark(mark),
    3 => Membership(step),
    4 => Load(image),
    5 => Release(slots),
    6 => Fence { slots, is_fenced },
    7 => Begin { member, patterns, is_return },
    8 => End,
    9 => Former(note),
    10 => Receipt(receipt),
    11 => Offer { slots, image },
});
variants!(Membership { 0 => Found(slots), 1 => Admit(member), 2 => Seal(member), 3 => Retire(member) });
fields!(Flush { stamp, db, slots });
fields!(Mark { member, stamp, wall, reports });
fields!(Report { slots, since, applied, stable, peers });
