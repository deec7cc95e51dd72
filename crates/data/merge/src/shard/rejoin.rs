//! The return of a member that was shut out.
//!
//! The others have forgotten the stamps that a merge would need, and its log may be gone. But its own stamps say what
//! it has written, because nothing became stable for it meanwhile. So it takes a copy like a region that joins, and
//! then makes those unsent writes again that replace nothing of the copy. The caller sets the rest aside.
//! Keys that it has not written come from the copy alone.

use std::collections::BTreeMap;

use base::UnixMs;
use store::{Entry, Store};

use super::Shard;
use super::local::Applier;
use crate::change::Tally;
use crate::codec::{self, DecodeError, fields};
use crate::host::Host;
use crate::key::{Cause, Receipted, Unsent};
use crate::note::Flush;
use crate::ranges::Ranges;
use crate::rules::Refusal;
use crate::stamp::{Member, Stamp};

/// What one shard had of a member's writes when it retired that member.
#[derive(Clone, PartialEq, Debug)]
pub struct Receipt {
    member: Member,
    /// By slots.
    positions: Ranges<u16, Stamp>,
    /// How far its unsettled runs were counted, by key and the stamp at which the run began.
    tallies: BTreeMap<(Box<[u8]>, Stamp), Tally>,
}

fields!(Receipt { member, positions, tallies });

impl Receipt {
    pub fn member(&self) -> Member {
        self.member
    }

    /// The part about these slots. `None`: it says nothing about them.
    pub fn within(&self, slots: &crate::Slots) -> Option<Receipt> {
        let positions: Ranges<u16, Stamp> =
            self.positions.within(slots.clone()).map(|(slots, stamp)| (slots, *stamp)).collect();
        let tallies =
            self.tallies.iter().filter(|((key, _), _)| slots.contains(&base::Slot::of(key).get()));
        let tallies = tallies.map(|(run, tally)| (run.clone(), *tally));
        (positions.len() > 0).then(|| Receipt {
            member: self.member,
            positions,
            tallies: tallies.collect(),
        })
    }

    pub fn slots(&self) -> impl Iterator<Item = crate::Slots> {
        self.positions.iter().map(|(slots, _)| slots)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        codec::encode(self, out);
    }

    pub fn decode(bytes: &[u8]) -> Result<Receipt, DecodeError> {
        codec::decode(bytes)
    }
}

impl Shard {
    /// To be made right before a member is retired, and kept until it has returned.
    pub fn receipt(&self, member: Member) -> Receipt {
        let mut receipt =
            Receipt { member, positions: Ranges::default(), tallies: BTreeMap::new() };
        for (slots, progress) in self.progress.iter() {
            let Some(peer) = progress.peer(member) else { continue };
            for (_, row) in self.table.rows(&slots) {
                let tallies =
                    row.long().into_iter().flat_map(|stamps| stamps.tallies(member.region));
                receipt
                    .tallies
                    .extend(tallies.map(|(began, tally)| ((row.key().into(), began), tally)));
            }
            receipt.positions.insert(slots, peer.received);
        }
        receipt
    }

    /// This member's writes that the maker of the receipt never got, for the slots that both have.
    /// The writes of a key are next to each other.
    /// The flushes among them are only to be shown: made again, they would remove all that others have written since.
    pub fn unsent(
        &self,
        store: &Store,
        receipt: &Receipt,
        now: UnixMs,
    ) -> (Vec<Unsent>, Vec<Flush>) {
        let (mut writes, mut flushes, region) = (Vec::new(), Vec::new(), self.member.region);
        for (slots, position) in receipt.positions.iter().filter(|_| receipt.member == self.member)
        {
            for (slots, progress) in self.progress.within(slots) {
                let position = progress.joined.max(*position);
                let own = progress
                    .flushes
                    .iter()
                    .filter(|(_, stamp)| stamp.region() == region && *stamp > position);
                flushes.extend(own.map(|&(db, stamp)| Flush { stamp, db, slots: slots.clone() }));
                let (stable, rows) = (progress.stable, self.table.rows(&slots));
                for (db, row) in rows.filter(|(_, row)| row.latest() > position.min(stable)) {
                    let (key, stored) = (row.key(), store.db(db).get(row.key()));
                    let tally = &|began| receipt.tallies.get(&(key.into(), began)).copied();
                    let others = Receipted { region, position, stable, tally, now };
                    let mut row = row.clone();
                    let stamps = row.lengthen(stored, progress.flushed(db));
                    writes.extend(stamps.unsent(db, key, stored.map(Entry::value), &others));
                }
            }
        }
        (writes, flushes)
    }

    /// Makes a write of a [`Redo`](crate::Redo) again, as a new one. Returns its stamp; `None` if it has nothing to do.
    pub fn redo(
        &mut self,
        host: &mut dyn Host,
        unsent: &Unsent,
        now: UnixMs,
    ) -> Result<Option<Stamp>, Refusal> {
        self.begin(host, unsent.db, &unsent.key, now, (Applier::Merge, Cause::Client), |draft| {
            unsent.draft(draft);
            Ok(())
        })
    }
}
