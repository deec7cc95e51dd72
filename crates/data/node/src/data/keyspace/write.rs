//! The writes of commands. A command says what it does, and these calls choose the form that a global instance needs.
//!
//! | call | in a global instance |
//! |---|---|
//! | `apply` | the effect is stamped first, and may be refused |
//! | `add_text`, `add_score` | the amount is sent instead of the sum |
//! | `raise` | the registers are sent instead of the bytes |
//! | `transfer` in `apart.rs` | the value is written again under its new name |
//!
//! Invariants
//! - A refused effect has changed nothing.
//! - A due key that waits for other regions is removed just before a write to it, and not by a look.

use merge::{Amount, Cause, Counted, Rank, Refusal};
use store::{Entry, Outcome, Value, in_parts};
use wire::effect::{Effect, Expiry};
use wire::hyperloglog::{self as sketch, Encoding};
use wire::record::Flags;
use wire::stream::StreamId;

use super::Keyspace;
use super::global::redo::SharedWrite;
use super::global::{error_of, text_of};
use crate::basics::outcome::Stop;

/// The result of a write. Only a global instance refuses a write.
pub(crate) type Applied<T = Outcome> = Result<T, Refusal>;

impl From<Refusal> for Stop {
    #[cold]
    fn from(refusal: Refusal) -> Stop {
        Stop::Error(error_of(refusal))
    }
}

/// [`in_parts`] for writes: no part follows a refused part.
pub(crate) fn try_in_parts<T>(
    items: impl Iterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
    mut write: impl FnMut(&[T]) -> Applied,
) -> Applied<()> {
    let mut result = Ok(());
    in_parts(items, bytes_of, |part| result = result.and_then(|()| write(part).map(drop)));
    result
}

impl Keyspace {
    /// Changes the selected database, logs the effect, and wakes the clients that wait for its keys.
    /// The command has looked before, so the effect fits the data.
    #[inline]
    #[expect(clippy::needless_pass_by_value, reason = "commands build an effect to apply it")]
    pub fn apply(&mut self, effect: Effect<'_>) -> Result<Outcome, Refusal> {
        self.write(self.db, &effect, Flags::NONE, Cause::Client)
    }

    #[inline]
    pub(super) fn write(
        &mut self,
        db: u16,
        effect: &Effect<'_>,
        flags: Flags,
        cause: Cause,
    ) -> Applied {
        if !self.is_global() {
            return Ok(self.apply_in(db, effect, flags));
        }
        self.apply_stamped(db, effect, (flags, cause), |keys| keys.apply_in(db, effect, flags))
    }

    /// [`Keyspace::apply`] for one of several effects that build a value. The size of the value is no reason to refuse.
    pub(crate) fn apply_part(&mut self, effect: &Effect<'_>) -> Applied {
        let db = self.db;
        match self.write(db, effect, Flags::NONE, Cause::Client) {
            Err(Refusal::TooLarge) => {
                let (key, text) = self.edited_text(db, effect).ok_or(Refusal::TooLarge)?;
                let whole = Effect::SetString { key, value: &text, expiry: Expiry::Keep };
                // A transaction moves the old value to a hidden key, so no value is left to edit: write the whole result.
                let effect = if self.is_tentative() { &whole } else { effect };
                self.apply_stamped(db, &whole, (Flags::NONE, Cause::Client), |keys| {
                    keys.apply_in(db, effect, Flags::NONE)
                })
            }
            applied => applied,
        }
    }

    /// [`Keyspace::apply`] in any database, without waking clients or invalidating their caches.
    pub(crate) fn apply_unheard(&mut self, db: u16, effect: &Effect<'_>) -> Applied {
        if !self.is_global() {
            return Ok(self.put_down(db, effect, Flags::NONE));
        }
        self.apply_stamped(db, effect, (Flags::NONE, Cause::Client), |keys| {
            keys.put_down(db, effect, Flags::NONE)
        })
    }

    /// Stores a result that a read has computed, if this node may write now. Between regions the result would replace writes.
    pub(crate) fn cache_result(&mut self, effect: &Effect<'_>) {
        if self.may_clean_up() && !self.is_global() {
            self.apply_in(self.db, effect, Flags::NONE);
        }
    }

    /// Stamps an effect, and calls `apply` in the same atomic group.
    #[inline(never)]
    fn apply_stamped(
        &mut self,
        db: u16,
        effect: &Effect<'_>,
        (flags, cause): (Flags, Cause),
        apply: impl FnOnce(&mut Keyspace) -> Outcome,
    ) -> Applied {
        match (effect, effect.only_key()) {
            (Effect::Delete { .. } | Effect::HashDelete { .. }, _) | (_, None) => {}
            (Effect::HashSetAndKeep { pairs, .. }, Some(key)) => {
                self.remove_due_before(db, key, pairs.iter().copied().step_by(2))?;
            }
            (_, Some(key)) => self.remove_due_before(db, key, None)?,
        }
        if self.has_trial_failed() {
            return Ok(Outcome(0));
        }
        if self.is_tentative() {
            let write = SharedWrite::Effect(effect, flags, cause);
            self.rehearse(db, write)?;
            if !self.record_shared(db, effect, &write.encode(db)) {
                return Ok(Outcome(0));
            }
        }
        // A trial may have ended just now, at its bound.
        if self.is_tentative() {
            return Ok(self.without_recording(apply));
        }
        let applied = self.with_global(|global, writer| {
            writer.stamp(global, db, effect, cause)?;
            Ok(apply(writer.keys))
        });
        applied.expect("the instance is global")
    }

    /// Removes the key, or these fields, if they are due: the command has not seen them.
    fn remove_due_before<'f>(
        &mut self,
        db: u16,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) -> Applied<()> {
        if self.store.db(db).volatile_len() > 0 && self.is_expired(db, key) {
            return self.delete_due(db, key, Cause::Cleanup);
        }
        let is_due = |field: &&[u8]| match self.store.db(db).get(key).map(Entry::value) {
            Some(Value::Hash(hash)) => hash.deadline(field).is_some_and(|at| self.is_past(at)),
            _ => false,
        };
        let due = fields.into_iter().filter(is_due).collect();
        self.delete_fields(db, key, due, Cause::Cleanup)
    }

    /// Adds `amount` to a string or a field, which keeps its deadline. `sum` is the result by the rules of Redis.
    /// Returns the stored text, which a global instance may round differently.
    #[inline]
    pub(crate) fn add_text(
        &mut self,
        key: &[u8],
        field: Option<&[u8]>,
        amount: &[u8],
        sum: Vec<u8>,
    ) -> Applied<Vec<u8>> {
        if self.is_shared(key) {
            self.add_stamped(key, field.map_or(Counted::String, Counted::Field), amount)?;
            let stored = self.store.db(self.db).get(key);
            return Ok(text_of(stored, field.unwrap_or_default()).unwrap_or_default());
        }
        self.apply(match field {
            Some(field) => self.keeping_deadlines(key, vec![field, &sum]),
            None => Effect::SetString { key, value: &sum, expiry: Expiry::Keep },
        })?;
        Ok(sum)
    }

    /// As [`Keyspace::add_text`], for a score. `sum` has one member with its new score.
    #[inline]
    pub(crate) fn add_score(
        &mut self,
        key: &[u8],
        amount: f64,
        sum: Vec<(f64, &[u8])>,
    ) -> Result<Option<f64>, Stop> {
        let (score, member) = sum[0];
        if self.is_shared(key) {
            self.add_stamped(key, Counted::Score(member), amount.to_string().as_bytes())?;
            return Ok(self.view_zset(key)?.and_then(|zset| zset.score(member)));
        }
        self.apply(Effect::ZsetAdd { key, members: sum })?;
        Ok(Some(score))
    }

    #[inline(never)]
    fn add_stamped(&mut self, key: &[u8], counted: Counted<'_>, amount: &[u8]) -> Applied<bool> {
        let db = self.db;
        Amount::parse(amount).ok_or(Refusal::OutOfRange)?;
        let field = if let Counted::Field(field) = counted { Some(field) } else { None };
        self.remove_due_before(db, key, field)?;
        self.merge_write(SharedWrite::Add { key, counted, amount })
    }

    /// Raises registers of a HyperLogLog, and returns whether the key has changed. The key is missing or has a sketch's header.
    /// `edit_bytes` does the same as Redis does, and runs unless regions share the key.
    #[inline]
    pub(crate) fn raise(
        &mut self,
        key: &[u8],
        ranks: impl Iterator<Item = (usize, u8)>,
        edit_bytes: impl FnOnce(&mut Keyspace) -> Result<bool, Stop>,
    ) -> Result<bool, Stop> {
        if !self.is_shared(key) {
            return edit_bytes(self);
        }
        let ranks: Vec<Rank> = ranks.map(|(index, rank)| (index as u16, rank)).collect();
        self.raise_stamped(key, &ranks)
    }

    #[inline(never)]
    fn raise_stamped(&mut self, key: &[u8], ranks: &[Rank]) -> Result<bool, Stop> {
        if let Some(store::StringRef::Bytes { bytes, .. }) = self.view_string(key)?
            && sketch::encoding(bytes) == Some(Encoding::Sparse)
        {
            sketch::count(bytes).map_err(|damage| Stop::Error(damage.into()))?;
        }
        let db = self.db;
        self.remove_due_before(db, key, None)?;
        Ok(self.merge_write(SharedWrite::Raise { key, ranks })?)
    }

    /// Makes a write whose effects come from the merge. Returns whether the key has changed.
    fn merge_write(&mut self, write: SharedWrite<'_>) -> Applied<bool> {
        if self.is_tentative() {
            let redo = write.encode(self.db);
            if self.has_room_to_merge(&redo) {
                return self.rehearse(self.db, write).inspect(|_| self.record_redo(&redo));
            }
        }
        // Without room a trial has ended, or a step has failed.
        if self.is_tentative() { Ok(false) } else { self.stamp(self.db, write) }
    }

    /// The effect that sets fields and keeps their deadlines.
    #[inline]
    pub(crate) fn keeping_deadlines<'e>(&self, key: &'e [u8], pairs: Vec<&'e [u8]>) -> Effect<'e> {
        let has_deadline = match self.view_value(key) {
            Some(Value::Hash(hash)) if hash.has_deadlines() => {
                pairs.iter().step_by(2).any(|field| hash.deadline(field).is_some())
            }
            _ => false,
        };
        // A deadline may still be on its way from another region.
        match has_deadline || self.is_shared(key) {
            true => Effect::HashSetAndKeep { key, pairs },
            false => Effect::HashSet { key, pairs },
        }
    }

    /// Whether adding a member that is present needs an effect: the add must win against an earlier removal in another region.
    #[inline]
    pub(crate) fn logs_repeated_adds(&self, key: &[u8]) -> bool {
        self.is_shared(key)
    }

    /// The first ID from `id` on that no other region gives out. `None`: the IDs are used up.
    #[inline]
    pub(crate) fn own_stream_id(&self, key: &[u8], id: StreamId) -> Option<StreamId> {
        self.region_of(key).map_or(Some(id), |region| merge::own_stream_id(region, id))
    }

    #[inline]
    pub(super) fn is_shared(&self, key: &[u8]) -> bool {
        self.region_of(key).is_some()
    }
}
