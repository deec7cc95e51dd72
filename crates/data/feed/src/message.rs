//! What the home of a feed asks a shard, and the answer. `POLLUX CHANGES` carries both between masters.

use base::{ShardId, SlotSet};
use serde::{Deserialize, Serialize};

/// A record of a log, by its op and its stamp. Op 0 lies before the first record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) op: u64,
    pub(crate) stamp: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Start {
    /// The shard searches its log for [`Ask::after`]. `is_record`: a record must have exactly that stamp.
    Search { is_record: bool },
    /// The previous answer has reached this record.
    After(Place),
}

/// A request for the next entries of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ask {
    pub(crate) patterns: Vec<String>,
    /// Only changes with a later stamp count.
    pub(crate) after: u64,
    pub(crate) start: Start,
    /// The newest change of any shard. The shard's log must reach this stamp, or that change cannot be delivered.
    pub seal: u64,
    /// The shards whose logs the home reads.
    pub(crate) shards: Vec<ShardId>,
    /// The answer ends with the entry that reaches this size.
    pub(crate) bytes_max: u32,
}

/// Why a reader cannot go on from its position: a sentence for users, without its code.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Gap(pub String);

/// The place of one entry in [`Part::bytes`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) stamp: u64,
    pub(crate) lane: Option<u16>,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

/// The answer of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Part {
    /// Every later change of these slots, at whatever shard, has a stamp after [`Part::reached`].
    pub(crate) slots: SlotSet,
    /// The stamp of the shard's newest change, which may not be safe from a failover yet.
    pub(crate) changed: u64,
    /// The entries are complete up to this record, and no failover loses that record. `None`: no progress.
    pub(crate) reached: Option<Place>,
    /// The shard has stopped at a bound, not at the end of its log.
    pub(crate) has_more: bool,
    /// No entries can be given after `reached`.
    pub(crate) gap: Option<Gap>,
    pub(crate) spans: Vec<Span>,
    /// The entries, as RESP. These bytes follow the other fields unencoded.
    #[serde(skip)]
    pub(crate) bytes: Vec<u8>,
}

impl Ask {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("messages are plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Ask> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Part {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_vec(self).expect("messages are plain data");
        bytes.extend_from_slice(&self.bytes);
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Part> {
        let (part, rest) = postcard::take_from_bytes::<Part>(bytes).ok()?;
        let fits = part.spans.iter().all(|span| rest.get(span.start..span.end).is_some());
        fits.then(|| Part { bytes: rest.to_vec(), ..part })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_whose_entries_are_cut_off_is_refused() {
        let spans = vec![Span { stamp: 9, lane: Some(3), start: 1, end: 4 }];
        let part =
            Part { slots: SlotSet::all(), spans, bytes: b"abcd".to_vec(), ..Part::default() };
        let bytes = part.encode();
        assert_eq!(Part::decode(&bytes), Some(part));
        assert!((0..bytes.len()).all(|length| Part::decode(&bytes[..length]).is_none()));
    }
}
