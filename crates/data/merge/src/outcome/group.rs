//! The effects that make entries open or done for a consumer group.
//!
//! ```text
//!   entries   1     2        3        4     │ 5     6
//!             done  pending  waiting  done  │ open  open
//!                                        position
//! ```
//!
//! The store knows only a position and pending entries. So an open entry below the position that no consumer of this
//! region has got is pending for the consumer [`WAITING`].
//!
//! Invariants
//! - No step moves a position beyond the stream's last ID, so the next entry of this region is open.
//! - A step costs the entries that it names or that the position passes. A start also costs the pending entries.

use store::Value;
use wire::effect::{Claim, Effect};
use wire::stream::StreamId;

use super::{NAMES_PER_EFFECT, Target};
use crate::plain::{self, WAITING};

/// IDs are in order. A step skips the entries that the stream does not have.
#[derive(Debug)]
pub(crate) enum GroupStep {
    /// Creates the group if it is missing. The entries up to the position become done, except those in `open`.
    /// All others become open.
    Start {
        position: StreamId,
        open: Vec<StreamId>,
    },
    Finish(Vec<StreamId>),
    Open(Vec<StreamId>),
}

/// A group whose position is past an entry that arrives.
pub(super) struct PastGroup {
    name: Box<[u8]>,
    last_id: StreamId,
    /// The count with that entry. `None`: it does not change.
    entries_read: Option<u64>,
}

impl Target<'_> {
    pub(super) fn change_group(&mut self, group: &[u8], step: GroupStep) {
        match step {
            GroupStep::Start { position, open } => self.start(group, position, open),
            GroupStep::Finish(ids) => self.finish(group, &ids),
            GroupStep::Open(ids) => self.open(group, ids),
        }
    }

    /// To be called before the entry is added.
    pub(super) fn groups_past(&self, id: StreamId) -> Vec<PastGroup> {
        let Some(Value::Stream(stream)) = self.value() else { return Vec::new() };
        let past = stream.groups().filter(|(_, group)| id <= group.last_id).map(|(name, group)| {
            let read = group.entries_read.filter(|_| stream.entry(id).is_none());
            PastGroup {
                name: name.into(),
                last_id: group.last_id,
                entries_read: read.map(|read| read.wrapping_add(1)),
            }
        });
        past.collect()
    }

    /// The entry counts as read and pending, so that the lag of the group returns to 0.
    pub(super) fn open_late(&mut self, past: &PastGroup, id: StreamId) {
        let PastGroup { ref name, last_id, entries_read } = *past;
        if entries_read.is_some() {
            self.apply(&Effect::StreamSetGroup {
                key: self.key,
                group: name,
                last_id,
                entries_read,
            });
        }
        self.open(name, vec![id]);
    }

    fn start(&mut self, group: &[u8], position: StreamId, open: Vec<StreamId>) {
        let Some(Value::Stream(stream)) = self.value() else { return };
        let last_id = position.min(stream.last_id());
        let pending = stream.group(group).into_iter().flat_map(|it| it.pending()).map(|(id, _)| id);
        let done: Vec<StreamId> =
            pending.filter(|id| *id <= position && open.binary_search(id).is_err()).collect();
        self.apply(&Effect::StreamSetGroup { key: self.key, group, last_id, entries_read: None });
        self.finish(group, &done);
        self.open(group, open);
    }

    fn finish(&mut self, group: &[u8], ids: &[StreamId]) {
        let Some((stream, found)) = plain::find_group(self.value(), group) else { return };
        let pending: Vec<StreamId> =
            ids.iter().copied().filter(|id| found.find_pending(*id).is_some()).collect();
        let last = ids.iter().rfind(|id| **id > found.last_id && stream.entry(**id).is_some());
        if let (Some(first), Some(&last_id)) = (found.last_id.next(), last) {
            let (mut entries_read, mut passed) = (found.entries_read, Vec::new());
            for entry in stream.range(first, last_id) {
                entries_read = stream.read_with(entries_read, entry.id);
                passed.extend(ids.binary_search(&entry.id).is_err().then_some(entry.id));
            }
            self.apply(&Effect::StreamSetGroup { key: self.key, group, last_id, entries_read });
            self.open(group, passed);
        }
        for ids in pending.chunks(NAMES_PER_EFFECT) {
            self.apply(&Effect::StreamAck { key: self.key, group, ids: ids.to_vec() });
        }
    }

    fn open(&mut self, group: &[u8], mut ids: Vec<StreamId>) {
        let Some((stream, found)) = plain::find_group(self.value(), group) else { return };
        ids.retain(|id| plain::is_done(found, *id) && stream.entry(*id).is_some());
        let (key, consumer, at) = (self.key, WAITING, self.at);
        for ids in ids.chunks(NAMES_PER_EFFECT) {
            // The consumer does not look idle to tools that remove idle consumers.
            self.apply(&Effect::StreamSetConsumer {
                key,
                group,
                consumer,
                seen: at,
                active: Some(at),
            });
            let claims = ids.iter().map(|&id| Claim { id, at, count: 0 }).collect();
            self.apply(&Effect::StreamClaim { key, group, consumer, claims });
        }
    }
}
