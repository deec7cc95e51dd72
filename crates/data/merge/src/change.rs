//! A change: one write of one key, in a form that means the same in every region and in every order of arrival.
//!
//! An effect says "pop the head" or "add 1". A change says which element, and what the writer had seen.
//! All values but lists are maps from names to values:
//!
//! | kind | name | value |
//! |---|---|---|
//! | string | empty | the text |
//! | hash | the field | its text |
//! | set | the member | empty |
//! | sorted set | the member | the score: 8 bytes, little-endian |
//! | stream | the 16 bytes of an ID | the entry's fields and values, as a list |
//! | stream | empty | empty. It says that the stream exists, also without entries |
//! | stream | 17 zero bytes and the name of a consumer group | empty. It says that the group exists |
//!
//! - **Elements.** The write with the latest stamp (its timestamp) wins. DEL, a flush and a write of another type set a
//!   *floor* for the key: all older elements are removed.
//!   Expiry and eviction set a floor at the newest write that they have seen.
//! - **Patches.** A change inside a long string or document names the write that it changes, its *base*. It counts as a write
//!   of the whole value. A region that lacks the base says so, and gets that value: see `shard/patches.rs`.
//! - **Counters.** A region adds its increments to a *run*, and sends the total of the run. A SET or a removal names the totals
//!   that it has seen. A run that is not named, and began below the horizon of that SET or removal, is already part of the
//!   replaced value. The *horizon* of a change is the stamp up to which its writer knew that all regions had all writes.
//! - **HyperLogLogs.** PFADD sends the registers that it raises. The value is the latest write, raised by all later changes.
//! - **Lists.** A push gives its elements positions by its stamp. A removal names a newer element by that position, and an older
//!   element by its index at the horizon. So elements at rest need no IDs.
//! - **Consumer groups.** An entry is *open* or *done* for each group. The latest of these decides: the entry, an ack,
//!   or a CREATE or SETID that
//!   had seen the entry. Acks name entries, because a position would skip entries that are still on their way.

use std::borrow::Cow;
use std::ops::Range;

use base::UnixMs;
use store::Kind;
use wire::effect::End;
use wire::stream::StreamId;

use crate::amount::Amount;
use crate::codec::{fields, variants};
use crate::patch::Patch;
use crate::plain;
use crate::sketch::{self, Rank};
use crate::stamp::{Region, Stamp};

pub(crate) type Bytes<'a> = Cow<'a, [u8]>;

/// A push has fewer elements than 2 to this power, and so has a list.
pub(crate) const OFFSET_BITS: u32 = 40;

/// One write of one key.
#[derive(Clone, PartialEq, Debug)]
pub struct Change<'a> {
    pub stamp: Stamp,
    /// What was stable for the writer. It had seen all writes up to this stamp, and so has every receiver.
    pub(crate) horizon: Stamp,
    pub db: u16,
    pub key: &'a [u8],
    pub(crate) edits: Vec<Edit<'a>>,
}

/// A field, a member, an entry or a group of a stream, or the text of a string.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Element<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: Bytes<'a>,
}

/// The only element of a string.
pub(crate) static TEXT: Element<'static> = Element { kind: Kind::String, name: Cow::Borrowed(&[]) };

impl<'a> Element<'a> {
    pub(crate) fn new(kind: Kind, name: impl Into<Bytes<'a>>) -> Element<'a> {
        Element { kind, name: name.into() }
    }
}

/// How far a run of increments has come.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Tally {
    /// The stamp of the newest increment.
    pub(crate) last: Stamp,
    /// The sum of all increments up to that one.
    pub(crate) total: Amount,
}

/// Neighbouring elements of a list.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Stretch {
    /// By their indexes in the list as it was at the change's horizon.
    Stable(Range<u64>),
    /// By the push that made them, which is above the horizon.
    Pushed { stamp: Stamp, end: End, offsets: Range<u64> },
}

/// A part of a change.
///
/// `as_of` is the stamp with which an edit competes. For a client's write it is the change's own. Expiry and eviction
/// use the newest stamp that they have seen, so that they lose against every later write.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Edit<'a> {
    /// A SET: the text of a string, and the deadline of its key.
    Set {
        value: Bytes<'a>,
        deadline: Option<UnixMs>,
    },
    /// A field loses its deadline unless `keeps_deadline`. The deadline of a key is not concerned.
    Put {
        element: Element<'a>,
        value: Bytes<'a>,
        keeps_deadline: bool,
    },
    Remove {
        element: Element<'a>,
        as_of: Stamp,
    },
    /// Removes all elements but those of a list.
    Clear {
        as_of: Stamp,
    },
    /// Sets or removes the deadline of a field, or without one that of the key.
    Deadline {
        field: Option<Bytes<'a>>,
        at: Option<UnixMs>,
        as_of: Stamp,
    },
    /// The run of increments that began at `run` has come to `total` with this change.
    Add {
        element: Element<'a>,
        run: Stamp,
        total: Amount,
    },
    /// The writer has seen the run this far, and replaces that much. These edits come first.
    Seen {
        element: Element<'a>,
        run: Stamp,
        tally: Tally,
    },
    /// At most one in a change.
    Push {
        end: End,
        values: Vec<Bytes<'a>>,
    },
    /// Removes elements of a list.
    Pull(Stretch),
    /// Gives the first element of the stretch another value.
    Replace {
        stretch: Stretch,
        value: Bytes<'a>,
    },
    /// Raises registers of the HyperLogLog that a string is. Never empty: a rank of 0 only creates the key.
    Raise(Vec<Rank>),
    /// Creates a consumer group, or sets its position. Of the entries that the writer had, those up to `position`
    /// are done and the others are open.
    Group {
        element: Element<'a>,
        position: StreamId,
        /// The stamp of the newest entry that the writer had of each region, if it is above the horizon.
        seen: Vec<Stamp>,
    },
    /// These entries are done for a consumer group, or are open again.
    Ack {
        group: Bytes<'a>,
        ids: Vec<StreamId>,
        is_done: bool,
    },
    /// Changes a part of the value that was written at `base`. This edit and the next two stand alone in their change.
    Patch {
        base: Stamp,
        patch: Patch<'a>,
    },
    /// The writer could not apply the patch with this stamp.
    Miss {
        element: Element<'a>,
        patch: Stamp,
    },
    /// The whole value that the patch with the stamp `as_of` has made.
    Restate {
        element: Element<'a>,
        value: Bytes<'a>,
        as_of: Stamp,
    },
}

impl Edit<'_> {
    pub(crate) fn is_about_patches(&self) -> bool {
        matches!(self, Edit::Patch { .. } | Edit::Miss { .. } | Edit::Restate { .. })
    }
}

/// Says why a change was made. A remark never affects the merge, but the receiver may answer with a write.
///
/// A remark is the last edit: a deadline of a field as of [`Stamp::ZERO`], which loses in every version of Pollux.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Remark<'a> {
    /// An expiry at this deadline, which has not waited for the regions with these numbers.
    Unconfirmed(UnixMs, &'a [u8]),
    /// The answer to such an expiry: old values, written again.
    Rewrite,
}

impl Remark<'_> {
    pub(crate) fn to_edit(self) -> Edit<'static> {
        let (at, bytes) = match self {
            Remark::Unconfirmed(at, regions) => (Some(at), [&[0][..], regions].concat()),
            Remark::Rewrite => (None, vec![1]),
        };
        Edit::Deadline { field: Some(bytes.into()), at, as_of: Stamp::ZERO }
    }
}

impl Change<'_> {
    pub(crate) fn remark(&self) -> Option<Remark<'_>> {
        let Edit::Deadline { field: Some(bytes), at, as_of: Stamp::ZERO } = self.edits.last()?
        else {
            return None;
        };
        match &bytes[..] {
            [0, regions @ ..] => Some(Remark::Unconfirmed((*at)?, regions)),
            [1] => Some(Remark::Rewrite),
            _ => None,
        }
    }

    /// The stamp of the patch that the writer could not apply.
    pub(crate) fn miss(&self) -> Option<Stamp> {
        if let [Edit::Miss { patch, .. }] = self.edits[..] { Some(patch) } else { None }
    }

    /// Whether the change removes its key.
    pub fn clears(&self) -> bool {
        self.edits.iter().any(|edit| matches!(edit, Edit::Clear { .. }))
    }

    /// Whether the change is an expiry or an eviction.
    pub fn is_cleanup(&self) -> bool {
        self.edits.iter().any(|edit| match edit {
            Edit::Clear { as_of } | Edit::Remove { as_of, .. } => *as_of < self.stamp,
            _ => false,
        })
    }

    /// About the memory that the change may add (bytes). Zero if the change writes no value.
    pub(crate) fn added_bytes(&self) -> usize {
        let of_edit = |edit: &Edit<'_>| match edit {
            Edit::Set { value, .. } | Edit::Replace { value, .. } | Edit::Restate { value, .. } => {
                Some(value.len())
            }
            Edit::Patch { patch, .. } => Some(patch.bytes().len()),
            Edit::Put { element, value, .. } => Some(element.name.len() + value.len()),
            Edit::Add { element, .. } | Edit::Group { element, .. } => Some(element.name.len()),
            Edit::Push { values, .. } => Some(values.iter().map(|value| value.len() + 1).sum()),
            Edit::Raise(ranks) => Some(ranks.len()),
            Edit::Remove { .. }
            | Edit::Clear { .. }
            | Edit::Deadline { .. }
            | Edit::Seen { .. }
            | Edit::Ack { .. }
            | Edit::Miss { .. }
            | Edit::Pull(_) => None,
        };
        let bytes: usize = self.edits.iter().filter_map(of_edit).map(|bytes| bytes + 1).sum();
        if bytes == 0 { 0 } else { self.key.len() + bytes }
    }

    /// Whether the store can hold what this change makes. Checked for all that is decoded.
    pub(crate) fn is_sound(&self) -> bool {
        let is_past = |stamp: &Stamp| *stamp <= self.stamp;
        let is_counter = |element: &Element<'_>| {
            matches!(element.kind, Kind::String | Kind::Hash | Kind::Zset)
                && plain::is_name(element)
        };
        let is_stretch = |stretch: &Stretch| match stretch {
            Stretch::Stable(indexes) => indexes.end < 1 << OFFSET_BITS,
            Stretch::Pushed { stamp, offsets, .. } => {
                self.horizon < *stamp && is_past(stamp) && offsets.end < 1 << OFFSET_BITS
            }
        };
        let is_unstable = |stamp: &Stamp| self.horizon < *stamp && is_past(stamp);
        let takes_patches =
            |it: &Element<'_>| matches!(it.kind, Kind::String | Kind::Json) && it.name.is_empty();
        let is_edit = |edit: &Edit<'_>| match edit {
            Edit::Set { .. } => true,
            Edit::Put { element, value, .. } => plain::is_value(element, value),
            Edit::Remove { element, as_of } => plain::is_name(element) && is_past(as_of),
            Edit::Clear { as_of } | Edit::Deadline { as_of, .. } => is_past(as_of),
            Edit::Add { element, run, .. } => is_counter(element) && is_past(run),
            Edit::Seen { element, run, tally } => {
                is_counter(element) && *run <= tally.last && is_past(&tally.last)
            }
            Edit::Push { values, .. } => !values.is_empty(),
            Edit::Raise(ranks) => !ranks.is_empty() && ranks.iter().copied().all(sketch::is_rank),
            Edit::Pull(stretch) | Edit::Replace { stretch, .. } => is_stretch(stretch),
            Edit::Group { element, seen, .. } => {
                element.kind == Kind::Stream
                    && plain::group_of(&element.name).is_some()
                    && seen.len() <= Region::COUNT.into()
                    && seen.iter().all(is_past)
            }
            Edit::Ack { ids, .. } => ids.is_sorted(),
            _ if self.edits.len() > 1 => false,
            Edit::Patch { base, patch } => is_past(base) && patch.is_sound(),
            Edit::Miss { element, patch } => takes_patches(element) && is_unstable(patch),
            Edit::Restate { element, value, as_of } => {
                takes_patches(element) && plain::is_value(element, value) && is_unstable(as_of)
            }
        };
        self.horizon < self.stamp && self.edits.iter().all(is_edit)
    }
}

fields!(Change<'a> { stamp, horizon, db, key, edits });
fields!(Element<'a> { kind, name });
fields!(Tally { last, total });
variants!(Stretch { 0 => Stable(indexes), 1 => Pushed { stamp, end, offsets } });
variants!(Edit<'a> {
    0 => Put { element, value, keeps_deadline },
    1 => Remove { element, as_of },
    2 => Clear { as_of },
    3 => Deadline { field, at, as_of },
    4 => Add { element, run, total },
    5 => Seen { element, run, tally },
    6 => Push { end, values },
    7 => Pull(stretch),
    8 => Replace { stretch, value },
    9 => Set { value, deadline },
    10 => Raise(ranks),
    11 => Group { element, position, seen },
    12 => Ack { group, ids, is_done },
    13 => Patch { base, patch },
    14 => Miss { element, patch },
    15 => Restate { element, value, as_of },
});
