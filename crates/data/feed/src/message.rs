//! What the home of a feed asks a shard, and the answer. `POLLUX CHANGES` carries both between masters.

use base::{ShardId, SlotSet, UnixMs};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Question {
    Changes(Ask),
    Image(ImageAsk),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    Changes(Box<Part>),
    Image(ImageState),
    /// Keys of an image. `next`: the number of the record after them, unless the image ends here.
    Keys {
        entries: Entries,
        next: Option<u64>,
    },
}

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

/// A request for the next changes of one shard.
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

/// The place of one entry in [`Entries::bytes`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    /// The stamp of a record of the log, or the number of a record of an image.
    pub(crate) order: u64,
    pub(crate) lane: Option<u16>,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

/// Entries without their IDs, which the home adds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Entries {
    pub(crate) spans: Vec<Span>,
    /// The fields of the entries, as RESP. These bytes follow the rest of the answer unencoded.
    #[serde(skip)]
    pub(crate) bytes: Vec<u8>,
}

/// The next changes of one shard.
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
    pub(crate) entries: Entries,
}

/// A request about one shard's image for a snapshot. The feed and the time name the snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImageAsk {
    pub feed: String,
    pub taken: UnixMs,
    pub step: ImageStep,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ImageStep {
    /// Makes the image, unless the shard has it. `replaces`: the same reader has given that snapshot up.
    Make { replaces: Option<UnixMs> },
    /// Asks for the state, and keeps the image for a further while.
    Find,
    /// Asks for the keys from the record with this number on.
    Read { patterns: Vec<String>, from: u64 },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ImageState {
    /// The same question may get another answer later.
    Waiting,
    /// The image has all changes of these slots up to this stamp, and no failover takes one of them back.
    Ready {
        stamp: u64,
        slots: Box<SlotSet>,
    },
    Unknown,
    /// Keys have come from another shard, or left for one. The next snapshot needs a time after this stamp.
    Overtaken(u64),
    /// With a sentence for users.
    Failed(String),
}

impl Question {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("messages are plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Question> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Answer {
    fn entries(&mut self) -> Option<&mut Entries> {
        match self {
            Answer::Changes(part) => Some(&mut part.entries),
            Answer::Keys { entries, .. } => Some(entries),
            Answer::Image(_) => None,
        }
    }

    pub fn encode(mut self) -> Vec<u8> {
        let mut bytes = postcard::to_vec(&self).expect("messages are plain data");
        bytes.extend_from_slice(self.entries().map_or(&[], |it| &it.bytes));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Answer> {
        let (mut answer, rest) = postcard::take_from_bytes::<Answer>(bytes).ok()?;
        if let Some(entries) = answer.entries() {
            entries.spans.iter().try_for_each(|span| rest.get(span.start..span.end).map(drop))?;
            entries.bytes = rest.to_vec();
        }
        Some(answer)
    }
}

impl From<Part> for Answer {
    fn from(part: Part) -> Answer {
        Answer::Changes(Box::new(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_whose_entries_are_cut_off_is_refused() {
        let spans = vec![Span { order: 9, lane: Some(3), start: 1, end: 4 }];
        let entries = Entries { spans, bytes: b"abcd".to_vec() };
        let answer = Answer::from(Part { slots: SlotSet::all(), entries, ..Part::default() });
        let bytes = answer.clone().encode();
        assert_eq!(Answer::decode(&bytes), Some(answer));
        assert!((0..bytes.len()).all(|length| Answer::decode(&bytes[..length]).is_none()));
    }
}
