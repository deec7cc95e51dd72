//! One shard of an archive, in which a moment is looked for.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use base::{Position, SlotSet, UnixMs};
use wire::record::{Flags, Record};

use crate::catalog::{Leg, Line, Place};
use crate::error::TransferError;
use crate::listing::Listing;
use crate::names::FileName;
use crate::records::visit;
use crate::store::Store;

pub(super) struct Shard {
    pub(super) listing: Listing,
    pub(super) line: Line,
    /// What files say of slots, as far as they were read.
    slots: BTreeMap<Position, SlotSet>,
}

/// The last op of a recovery, and up to when the data was so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct End {
    pub(super) position: Position,
    pub(super) at_ms: UnixMs,
    /// When that op was written.
    pub(super) written_ms: UnixMs,
}

impl Shard {
    pub(super) fn new(listing: Listing) -> Shard {
        let line = listing.catalog.line();
        Shard { listing, line, slots: BTreeMap::new() }
    }

    /// The newest state that is not newer than `at`.
    pub(super) fn end_at(&self, store: &Store, at: UnixMs) -> Result<End, TransferError> {
        let by_shard = self.line.to_shard(at);
        let (leg, before, least) = match self.line.find(by_shard)? {
            Place::Op(opid) => {
                let mut spans = self.line.spans().iter();
                let span = spans.find(|span| span.to.position.opid == opid);
                let written = span.map_or(by_shard, |span| span.to.at_ms);
                return Ok(self.end(opid, at.min(self.line.to_system(written)), written));
            }
            Place::In { leg, before, least } => (leg, before, least),
        };
        let (mut end, mut written, mut newest) = (leg.first - 1, before, before);
        self.visit(store, &leg, |record| {
            newest = newest.max(record.head.time);
            if newest > by_shard {
                return ControlFlow::Break(());
            }
            if !record.head.flags.contains(Flags::MORE) {
                (end, written) = (record.head.opid.get(), newest);
            }
            ControlFlow::Continue(())
        })?;
        Ok(self.end(end.max(least), at, written))
    }

    /// The end of the atomic group that an op belongs to.
    pub(super) fn end_of_group(
        &self,
        store: &Store,
        wanted: Position,
    ) -> Result<End, TransferError> {
        self.line.check(wanted)?;
        self.line.route(wanted.opid, &[])?;
        let mut legs = self.line.legs().iter();
        let Some(leg) = legs.find(|leg| (leg.first..=leg.last).contains(&wanted.opid)) else {
            // An image ends with it.
            let mut images = self.line.images().iter();
            let image = images.find(|image| image.position.opid == wanted.opid);
            let at = image.map_or(UnixMs(0), |image| image.note.at_ms);
            return Ok(self.end(wanted.opid, self.line.to_system(at), at));
        };
        let (mut end, mut at) = (wanted.opid, leg.newest);
        self.visit(store, leg, |record| {
            (end, at) = (record.head.opid.get(), record.head.time);
            let is_end = end >= wanted.opid && !record.head.flags.contains(Flags::MORE);
            if is_end { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(self.end(end, self.line.to_system(at), at))
    }

    /// `written`: by the time of the shard.
    fn end(&self, opid: u64, at_ms: UnixMs, written: UnixMs) -> End {
        let position = self.line.history().position(opid);
        End { position, at_ms, written_ms: self.line.to_system(written) }
    }

    /// The slots that the shard had after an op.
    pub(super) fn slots_at(&mut self, store: &Store, opid: u64) -> Result<SlotSet, TransferError> {
        let image = self.line.route(opid, &[])?.image;
        let after = image.as_ref().map_or(0, |image| image.position.opid);
        let Some(told) = self.listing.catalog.slots_at(&self.line, opid, after) else {
            return Ok(image.and_then(|image| image.note.slots).unwrap_or_else(SlotSet::all));
        };
        if let Some(slots) = self.slots.get(&told) {
            return Ok(slots.clone());
        }
        let file = self.listing.folder.file(&FileName::Slots(told));
        let text = store.get(&file)?;
        let slots = std::str::from_utf8(&text).ok().and_then(|text| text.parse().ok());
        let slots: SlotSet =
            slots.ok_or_else(|| TransferError::damaged(&file, "it names no slots"))?;
        self.slots.insert(told, slots.clone());
        Ok(slots)
    }

    /// Shows the records of a leg, until `each` has enough.
    pub(super) fn visit(
        &self,
        store: &Store,
        leg: &Leg,
        each: impl FnMut(&Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), TransferError> {
        visit(store, self.listing.folder, leg, each)
    }
}
