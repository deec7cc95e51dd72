//! Finds the digests in the log of a node by which a backup can be checked, and the cuts after them.
//!
//! ```text
//!   ... | n | DigestBegin(n) | ......... | DigestEnd(n, digests) | ...
//!             not before the order
//! ```

use std::ops::ControlFlow;

use base::{OpId, Position, SlotSet, UnixMs};
use binlog::Survey;
use wire::effect::{Effect, only_key};
use wire::record::Record;

use crate::error::TransferError;
use crate::follow::{files_from, unless_gone};
use crate::manifest::ShardCut;

/// Cuts that are kept after the digests: those of an hour, in which the other shards take theirs.
const CUTS_COUNT_MAX: usize = 3_600;

/// Digests that a log has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Digests {
    /// They are those of the data after this op,
    pub(super) of: u64,
    /// which was as it is until then,
    pub(super) at_ms: UnixMs,
    /// and stand in the record with this OpID.
    pub(super) stand_at: u64,
}

/// Looks for the first digests that began at `since` or later, and whose order number is at least `order`.
#[derive(Debug)]
pub(super) struct Search {
    since: UnixMs,
    order: u64,
    /// `None`: nothing was looked at yet.
    next: Option<OpId>,
    /// Those that are being taken: the op, and when they were begun.
    begun: Option<(u64, UnixMs)>,
}

impl Search {
    pub(super) fn new(since: UnixMs, order: u64) -> Search {
        Search { since, order, next: None, begun: None }
    }

    /// Looks at what was written since the last call.
    pub(super) fn look(&mut self, survey: &Survey) -> Result<Option<Digests>, TransferError> {
        let mut found = None;
        self.walk(survey, u64::MAX, |search, record| {
            found = search.add(record);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// Adds the cuts after the digests, up to the op `last`. `slots`: those of the shard, which follow the log.
    pub(super) fn find_cuts(
        &mut self,
        survey: &Survey,
        last: u64,
        (slots, cuts): (&mut SlotSet, &mut Vec<ShardCut>),
    ) -> Result<(), TransferError> {
        self.walk(survey, last, |_, record| {
            if cuts.len() >= CUTS_COUNT_MAX {
                return ControlFlow::Break(());
            }
            let mark = only_key(record.payload).is_none().then(|| Effect::decode(record.payload));
            match mark {
                Some(Ok(Effect::Cut { number })) => {
                    let position =
                        Position { epoch: record.head.epoch, opid: record.head.opid.get() };
                    cuts.push(ShardCut { number, position, slots: slots.clone() });
                }
                Some(Ok(Effect::Owns { slots: text, .. })) => {
                    let owned = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
                    *slots = owned.unwrap_or_default();
                }
                _ => {}
            }
            ControlFlow::Continue(())
        })
    }

    /// Shows each new record up to the op `last` once, until `each` has enough.
    fn walk(
        &mut self,
        survey: &Survey,
        last: u64,
        mut each: impl FnMut(&mut Search, &Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), TransferError> {
        let from = match self.next {
            Some(next) => next,
            None => first_since(survey, self.since)?,
        };
        self.next = Some(from);
        for file in files_from(survey, from) {
            let Some(mut walk) = unless_gone(file.walk())? else { continue };
            walk.skip_to(from);
            let mut flow = ControlFlow::Continue(());
            walk.run(&mut |record, _| {
                if record.head.opid.get() > last {
                    flow = ControlFlow::Break(());
                } else if record.head.opid >= from {
                    self.next = Some(record.head.opid.next());
                    flow = each(self, record);
                }
                flow
            })?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, record: &Record<'_>) -> Option<Digests> {
        // Marks are about no key, as few other effects are.
        if only_key(record.payload).is_some() {
            return None;
        }
        match Effect::decode(record.payload).ok()? {
            Effect::DigestBegin { at, order } => {
                let time = record.head.time;
                self.begun = (time >= self.since && order >= self.order).then_some((at, time));
                None
            }
            Effect::DigestEnd { at, .. } => {
                let (of, at_ms) = self.begun.take().filter(|(of, _)| *of == at)?;
                Some(Digests { of, at_ms, stand_at: record.head.opid.get() })
            }
            _ => None,
        }
    }
}

/// The first op that is not older than `time`, or the one that will follow the log.
fn first_since(survey: &Survey, time: UnixMs) -> Result<OpId, TransferError> {
    let (mut newest, mut next) = (UnixMs(0), OpId::FIRST);
    for file in survey.segments() {
        let Some(mut walk) = unless_gone(file.walk())? else { continue };
        newest = newest.max(walk.skip_older(time).unwrap_or_default());
        let mut found = None;
        next = next.max(file.first);
        let visited = walk.run(&mut |record, _| {
            newest = newest.max(record.head.time);
            if newest < time {
                return ControlFlow::Continue(());
            }
            found = Some(record.head.opid);
            ControlFlow::Break(())
        })?;
        if let Some(found) = found {
            return Ok(found);
        }
        next = visited.last.map_or(next, OpId::next);
    }
    Ok(next)
}
