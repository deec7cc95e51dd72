//! The writes that begin in this region.

use base::UnixMs;
use store::{Entry, Kind, Place};
use wire::effect::{Effect, Expiry};

use super::Shard;
use crate::amount::Amount;
use crate::change::{Change, Edit, Element, Remark, TEXT};
use crate::host::Host;
use crate::key::{Cause, Draft};
use crate::note::{Flush, Note, Slots};
use crate::plain;
use crate::rules::{Refusal, Rule, rule, translate};
use crate::sketch::Rank;
use crate::stamp::Stamp;
use crate::table::Row;

/// What an increment adds to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Counted<'a> {
    String,
    Field(&'a [u8]),
    Score(&'a [u8]),
}

/// Whether the caller or the merge applies a local change to the data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Applier {
    /// The caller has an effect that does the same.
    Caller,
    Merge,
}

impl Shard {
    /// Stamps an effect and writes its note. The caller applies the effect right afterwards, unless it is refused.
    ///
    /// Panics for an effect with [`Rule::Unfolded`].
    pub fn write(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        effect: &Effect<'_>,
        cause: Cause,
        now: UnixMs,
    ) -> Result<(), Refusal> {
        match rule(effect) {
            Rule::Merged(key) if self.write_set(host, db, key, effect, now) => Ok(()),
            Rule::Merged(key) => {
                let unconfirmed = match cause {
                    Cause::Expiry => self.unconfirmed(host.store(), db, key, effect),
                    Cause::Client | Cause::Cleanup => None,
                };
                let patched_min = self.patched_min;
                let written = self.begin(host, db, key, now, (Applier::Caller, cause), |draft| {
                    translate(effect, cause, patched_min, draft)?;
                    if let Some((at, regions)) = &unconfirmed {
                        draft.remark(Remark::Unconfirmed(*at, regions));
                    }
                    Ok(())
                });
                written.map(drop)
            }
            Rule::Flush => self.flush(host, (*effect == Effect::FlushDb).then_some(db), now),
            Rule::Local => Ok(()),
            Rule::Refused(refusal) => Err(refusal),
            Rule::Unfolded => panic!("the caller unfolds {effect:?}"),
        }
    }

    /// Adds to a counter and applies the result. The effects of INCRBYFLOAT, HINCRBY and ZINCRBY hold only a result,
    /// so these commands call this instead, and reply with what the store has afterwards.
    ///
    /// Returns `false`, and does nothing, if the key stays in this region. The key is missing or of the right type.
    pub fn add(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &[u8],
        counted: Counted<'_>,
        amount: Amount,
        now: UnixMs,
    ) -> Result<bool, Refusal> {
        let element = match counted {
            Counted::String => TEXT.clone(),
            Counted::Field(field) => Element::new(Kind::Hash, field),
            Counted::Score(member) => Element::new(Kind::Zset, member),
        };
        let stamp = self.begin(host, db, key, now, (Applier::Merge, Cause::Client), |draft| {
            let text = plain::get(draft.stored, &element).filter(|_| element.kind != Kind::Zset);
            if text.is_some_and(|text| {
                !Amount::parse(&text).is_some_and(|old| old.has_room_for(amount))
            }) {
                return Err(Refusal::OutOfRange);
            }
            draft.add(element, amount);
            Ok(())
        });
        Ok(stamp?.is_some())
    }

    /// Raises registers of a HyperLogLog and applies the result: PFADD and PFMERGE call this instead of an effect.
    ///
    /// Returns whether the key has changed. It has not if it stays in this region. The key is missing or a sound sketch.
    pub fn raise(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &[u8],
        ranks: &[Rank],
        now: UnixMs,
    ) -> Result<bool, Refusal> {
        let stamp = self.begin(host, db, key, now, (Applier::Merge, Cause::Client), |draft| {
            draft.raise(ranks);
            Ok(())
        });
        Ok(stamp?.is_some())
    }

    /// Makes a change of the edits that `edit` drafts. Returns its stamp; `None` if there is nothing to send.
    ///
    /// A change without a cause is a repair, which every mode allows.
    pub(super) fn begin<'a>(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &'a [u8],
        now: UnixMs,
        (applier, cause): (Applier, impl Into<Option<Cause>>),
        edit: impl FnOnce(&mut Draft<'_, 'a>) -> Result<(), Refusal>,
    ) -> Result<Option<Stamp>, Refusal> {
        let place = Place::of(key);
        let Some(progress) = self.progress_of(place.slot, key) else { return Ok(None) };
        let (horizon, flushed) = (progress.stable, progress.flushed(db));
        cause.into().map_or(Ok(()), |cause| self.check_writable(progress, cause))?;
        let stamp = self.clock.next(self.member.region, now);
        let stored = host.store().db(db).get_at(place, key);
        let edits = self.table.change_row((db, place, key), |row| {
            let mut draft =
                Draft::new(row.lengthen(stored, flushed), stored.map(Entry::value), stamp, horizon);
            let edits = edit(&mut draft).map(|()| draft.finish());
            if !edits.as_ref().is_ok_and(|edits| !edits.is_empty()) {
                row.shorten(flushed);
            }
            edits
        })?;
        if edits.is_empty() {
            return Ok(None);
        }
        let change = Change { stamp, horizon, db, key, edits };
        let missed = self.log_and_merge(host, place, change, applier);
        debug_assert_eq!(missed, None, "a region has the base of its own patch");
        Ok(Some(stamp))
    }

    /// The fast path for a SET of a key with a short row. Returns false, and does nothing, for any other write.
    fn write_set(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &[u8],
        effect: &Effect<'_>,
        now: UnixMs,
    ) -> bool {
        let (value, deadline) = match *effect {
            Effect::SetString { value, expiry: Expiry::Clear, .. } => (value, None),
            Effect::SetString { value, expiry: Expiry::At(at), .. } => (value, Some(at)),
            _ => return false,
        };
        let place = Place::of(key);
        let progress = self
            .progress_of(place.slot, key)
            .filter(|progress| self.check_writable(progress, Cause::Client).is_ok());
        let Some(horizon) = progress.map(|progress| progress.stable) else { return false };
        let stamp = self.clock.next(self.member.region, now);
        let is_short = self.table.change_row((db, place, key), |row| {
            let Row::Short { brief, .. } = row else { return false };
            brief.set = stamp;
            true
        });
        if !is_short {
            return false;
        }
        self.clock = stamp;
        let edits = vec![Edit::Set { value: value.into(), deadline }];
        host.note(&Note::Change(Change { stamp, horizon, db, key, edits }));
        true
    }

    fn flush(&mut self, host: &mut dyn Host, db: Option<u16>, now: UnixMs) -> Result<(), Refusal> {
        self.progress
            .iter()
            .try_for_each(|(_, progress)| self.check_writable(progress, Cause::Client))?;
        let own: Vec<Slots> = self.progress.iter().map(|(slots, _)| slots).collect();
        for slots in own {
            let flush = Flush { stamp: self.clock.next(self.member.region, now), db, slots };
            self.note_flush(host.store(), &flush);
            host.note(&Note::Flush(flush));
        }
        Ok(())
    }

    /// Returns the element whose patch could not be applied.
    pub(super) fn log_and_merge(
        &mut self,
        host: &mut dyn Host,
        place: Place,
        change: Change<'_>,
        applier: Applier,
    ) -> Option<Element<'static>> {
        debug_assert!(
            self.progress_of(place.slot, change.key).is_some_and(|it| !it.is_fenced),
            "only shared keys of open slots get stamps"
        );
        let note = Note::Change(change);
        host.note(&note);
        let Note::Change(change) = &note else { unreachable!("it was made a line ago") };
        let outcome = self.note_change(host.store(), place, change)?;
        let missed = outcome.missed();
        if applier == Applier::Merge {
            outcome.carry_out(host, change.db, change.key);
        }
        missed
    }
}
