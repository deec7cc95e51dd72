//! The unsettled writes to the consumer groups of a stream.
//!
//! For each group an entry is *open* or *done*. The latest of these three writes decides:
//!
//! | write | the entry is |
//! |---|---|
//! | the entry itself | open |
//! | the group's latest CREATE or SETID, if its region had the entry | done up to the position, and else open |
//! | the latest ack that names the entry | done, or open again after a forced claim |
//!
//! Invariants
//! - An ack is kept whatever the key holds, because it may arrive before its entry and its group.
//! - An entry at rest counts as seen by every CREATE and SETID. If one of them had not seen it, all acks that are
//!   earlier than that write have arrived before the entry came to rest.

use std::collections::BTreeMap;

use base::allocation::size_class;
use wire::stream::StreamId;

use super::tree_bytes;
use crate::codec::fields;
use crate::stamp::Stamp;

#[derive(Clone, Debug, Default)]
pub(crate) struct Groups {
    pub(crate) by_name: BTreeMap<Box<[u8]>, GroupStamps>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct GroupStamps {
    pub(crate) start: Option<Box<Start>>,
    /// The latest for each entry.
    pub(crate) acks: BTreeMap<StreamId, Ack>,
}

/// A CREATE or a SETID.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub(crate) stamp: Stamp,
    pub(crate) position: StreamId,
    /// Its region had all entries up to `horizon`, and those of each region up to that region's stamp in `seen`.
    pub(crate) horizon: Stamp,
    pub(crate) seen: Vec<Stamp>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Ack {
    pub(crate) stamp: Stamp,
    pub(crate) is_done: bool,
}

impl Start {
    fn has_seen(&self, written: Stamp) -> bool {
        written <= self.horizon
            || self.seen.iter().any(|seen| seen.region() == written.region() && written <= *seen)
    }
}

impl GroupStamps {
    /// Notes an ack of the entry with the stamp `written`. Returns whether the ack decides.
    pub(crate) fn acknowledge(&mut self, id: StreamId, written: Stamp, ack: Ack) -> bool {
        let latest = self.acks.entry(id).or_insert(ack);
        *latest = ack.max(*latest);
        self.deciding_ack(id, written) == Some(ack)
    }

    /// Valid when the entry or the start has just arrived. Later, the write that decides may be forgotten.
    pub(crate) fn is_done(&self, id: StreamId, written: Stamp) -> bool {
        match self.deciding_ack(id, written) {
            Some(ack) => ack.is_done,
            None => self.start_after(written).is_some_and(|start| id <= start.position),
        }
    }

    fn start_after(&self, written: Stamp) -> Option<&Start> {
        self.start.as_deref().filter(|start| start.has_seen(written))
    }

    fn deciding_ack(&self, id: StreamId, written: Stamp) -> Option<Ack> {
        let floor = self.start_after(written).map_or(written, |start| start.stamp);
        self.acks.get(&id).copied().filter(|ack| ack.stamp >= floor)
    }
}

impl Groups {
    pub(crate) fn get_or_insert(&mut self, group: &[u8]) -> &mut GroupStamps {
        self.by_name.entry(group.into()).or_default()
    }

    /// Forgets what is settled. Returns whether anything is left.
    pub(crate) fn collect(&mut self, settled: Stamp) -> bool {
        self.by_name.retain(|_, group| {
            group.start.take_if(|start| start.stamp <= settled);
            group.acks.retain(|_, ack| ack.stamp > settled);
            group.start.is_some() || !group.acks.is_empty()
        });
        !self.by_name.is_empty()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let groups = self.by_name.iter().map(|(name, group)| {
            let start = group.start.as_ref().map(|it| size_of::<Start>() + size_of_val(&*it.seen));
            size_class(name.len())
                + start.unwrap_or(0)
                + tree_bytes::<(StreamId, Ack)>(group.acks.len())
        });
        size_of::<Groups>()
            + tree_bytes::<(Box<[u8]>, GroupStamps)>(self.by_name.len())
            + groups.sum::<usize>()
    }
}

fields!(Groups { by_name });
fields!(GroupStamps { start, acks });
fields!(Start { stamp, position, horizon, seen });
fields!(Ack { stamp, is_done });
