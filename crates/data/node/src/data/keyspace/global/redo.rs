//! Tentative writes in a global instance. A stamp cannot be taken back, so these writes get their stamps at the commit.
//!
//! ```text
//!   write    rehearse against empty stamps, apply without stamps, record undo data and redo data
//!   abort    undo
//!   commit   undo, then redo with stamps
//!
//!   redo data   (database | kind | three strings)*
//! ```
//!
//! Invariants
//! - The stamps of a locked key describe its value before the transaction.
//! - A rehearsal refuses every write that the commit would refuse.

use std::mem;

use base::UnixMs;
use merge::{Amount, Cause, Conflict, Counted, Host, Note, Rank, Refusal, Shard};
use store::Store;
use transactions::participant::Shard as _;
use wire::effect::Effect;
use wire::record::Flags;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::is_open;
use crate::data::keyspace::{Applied, Keyspace};

/// Redo data is in the log. So the kinds, and the orders of causes and flags, never change.
const EFFECT: u64 = 0;
const ADD_STRING: u64 = 1;
const ADD_FIELD: u64 = 2;
const ADD_SCORE: u64 = 3;
const RAISE: u64 = 4;
const CAUSES: [Cause; 3] = [Cause::Client, Cause::Cleanup, Cause::Expiry];
const FLAGS: [Flags; 3] = [Flags::NONE, Flags::EXPIRED, Flags::EVICTED];

/// A write in the form that the merge needs.
#[derive(Clone, Copy, Debug)]
pub(in crate::data::keyspace) enum SharedWrite<'a> {
    /// The caller applies the effect. The merge applies the other kinds.
    Effect(&'a Effect<'a>, Flags, Cause),
    Add {
        key: &'a [u8],
        counted: Counted<'a>,
        amount: &'a [u8],
    },
    Raise {
        key: &'a [u8],
        ranks: &'a [Rank],
    },
}

impl SharedWrite<'_> {
    /// Returns whether the merge has changed the key.
    pub(in crate::data::keyspace) fn stamp(
        self,
        shard: &mut Shard,
        host: &mut dyn Host,
        db: u16,
        now: UnixMs,
    ) -> Applied<bool> {
        match self {
            SharedWrite::Effect(effect, _, cause) => {
                shard.write(host, db, effect, cause, now).map(|()| false)
            }
            SharedWrite::Add { key, counted, amount } => shard.add(
                host,
                db,
                key,
                counted,
                Amount::parse(amount).ok_or(Refusal::OutOfRange)?,
                now,
            ),
            SharedWrite::Raise { key, ranks } => shard.raise(host, db, key, ranks, now),
        }
    }

    pub(in crate::data::keyspace) fn encode(self, db: u16) -> Vec<u8> {
        let (mut out, mut bytes) = (Vec::new(), Vec::new());
        let mut put = |kind, strings: [&[u8]; 3]| {
            put_u64(&mut out, db.into());
            put_u64(&mut out, kind);
            strings.iter().for_each(|string| put_bytes(&mut out, string));
        };
        match self {
            SharedWrite::Effect(effect, flags, cause) => {
                effect.encode(&mut bytes);
                put(EFFECT, [&bytes, &[index_in(&FLAGS, &flags)], &[index_in(&CAUSES, &cause)]]);
            }
            SharedWrite::Add { key, counted, amount } => match counted {
                Counted::String => put(ADD_STRING, [key, &[], amount]),
                Counted::Field(field) => put(ADD_FIELD, [key, field, amount]),
                Counted::Score(member) => put(ADD_SCORE, [key, member, amount]),
            },
            SharedWrite::Raise { key, ranks } => {
                bytes.extend(ranks.iter().flat_map(|(register, rank)| {
                    register.to_le_bytes().into_iter().chain([*rank])
                }));
                put(RAISE, [key, &bytes, &[]]);
            }
        }
        out
    }
}

fn index_in<T: PartialEq>(all: &[T], item: &T) -> u8 {
    all.iter().position(|it| it == item).expect("the list is complete") as u8
}

/// Applies the effects of a merge, and drops its notes.
struct Rehearsal<'k>(&'k mut Keyspace);

impl Host for Rehearsal<'_> {
    fn store(&self) -> &Store {
        &self.0.store
    }

    fn apply(&mut self, db: u16, effect: &Effect<'_>) {
        self.0.apply_in(db, effect, Flags::NONE);
    }

    fn note(&mut self, _: &Note<'_>) {}

    fn report(&mut self, _: &Conflict<'_>) {}
}

impl Keyspace {
    /// Makes a write with its stamp. Returns whether the merge has changed the key.
    pub(in crate::data::keyspace) fn stamp(
        &mut self,
        db: u16,
        write: SharedWrite<'_>,
    ) -> Applied<bool> {
        let stamped = self.with_global(|global, writer| {
            let now = writer.now;
            writer.in_timelines(global, |shard, writer| write.stamp(shard, writer, db, now))
        });
        stamped.expect("the instance is global")
    }

    /// As [`Keyspace::stamp`], but the stamps stay as they are.
    pub(in crate::data::keyspace) fn rehearse(
        &mut self,
        db: u16,
        write: SharedWrite<'_>,
    ) -> Applied<bool> {
        let key = match write {
            SharedWrite::Effect(effect, ..) => effect.only_key(),
            SharedWrite::Add { key, .. } | SharedWrite::Raise { key, .. } => Some(key),
        };
        if key.is_some_and(|key| self.timeline_of(key).is_some_and(|shard| !is_open(shard, key))) {
            return Err(Refusal::Fenced);
        }
        let global = self.global().expect("the instance is global");
        let (mut shard, now) = (global.shard.for_rehearsal(), global.now(self.times()));
        write.stamp(&mut shard, &mut Rehearsal(self), db, now)
    }

    /// Gives tentative writes their stamps. The events and counters of these writes exist already.
    pub(in crate::data::keyspace) fn redo_with_stamps(
        &mut self,
        undo: &[Vec<u8>],
        mut redo: &[u8],
    ) {
        // The region may have left since the first step.
        if !self.is_global() {
            return;
        }
        let told = (mem::take(&mut self.notices), mem::take(&mut self.removed), self.tally);
        undo.iter().for_each(|undo| self.undo(undo));
        while !redo.is_empty() {
            self.redo_next(&mut redo).expect("redo data consists of writes");
        }
        (self.notices, self.removed, self.tally) = told;
    }

    fn redo_next(&mut self, redo: &mut &[u8]) -> Option<()> {
        let (db, kind) = (take_u64(redo)?.try_into().ok()?, take_u64(redo)?);
        let strings = [take_bytes(redo)?, take_bytes(redo)?, take_bytes(redo)?];
        let (effect, ranks): (Effect<'_>, Vec<Rank>);
        let write = match (kind, strings) {
            (EFFECT, [bytes, &[flags], &[cause]]) => {
                effect = Effect::decode(bytes).ok()?;
                SharedWrite::Effect(
                    &effect,
                    *FLAGS.get(usize::from(flags))?,
                    *CAUSES.get(usize::from(cause))?,
                )
            }
            (ADD_STRING, [key, _, amount]) => {
                SharedWrite::Add { key, counted: Counted::String, amount }
            }
            (ADD_FIELD, [key, field, amount]) => {
                SharedWrite::Add { key, counted: Counted::Field(field), amount }
            }
            (ADD_SCORE, [key, member, amount]) => {
                SharedWrite::Add { key, counted: Counted::Score(member), amount }
            }
            (RAISE, [key, bytes, _]) => {
                let rank = |&[low, high, rank]: &[u8; 3]| (u16::from_le_bytes([low, high]), rank);
                ranks = bytes.as_chunks().0.iter().map(rank).collect();
                SharedWrite::Raise { key, ranks: &ranks }
            }
            _ => return None,
        };
        self.stamp(db, write)
            .expect("the rehearsal has taken the write, and no fence begins while a part is open");
        if let SharedWrite::Effect(effect, flags, _) = write {
            self.put_down(db, effect, flags);
        }
        Some(())
    }
}
