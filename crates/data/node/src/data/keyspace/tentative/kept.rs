//! Keeps large values out of the undo data. Until its transaction ends, such a value is *kept* under a hidden name in its slot.
//!
//! | a tentative write | before the write | abort | commit |
//! |---|---|---|---|
//! | DEL, SET, RENAME onto the key | rename to the hidden name; an empty string stands in | rename back | delete |
//! | APPEND, XGROUP DESTROY, ... | copy to the hidden name, once | rename back | delete |
//! | APPEND in a trial | note the length | truncate | |
//!
//! These are ordinary effects, so replicas, checkpoints and slot moves have the value, and a successor can end the part.
//!
//! Invariants
//! - A hidden key is locked, so that key neither expires nor is evicted.
//! - Clients and the stream of Redis replicas never get a kept value.

use std::collections::{HashMap, HashSet};

use store::{Db, Entry, Outcome, Value};
use transactions::Record;
use transactions::message::Id;
use wire::effect::{Effect, Expiry};
use wire::record::Flags;

use super::{Recording, Transactions, UNDO_BYTES_MAX};
use crate::data::keyspace::Keyspace;
use crate::data::keyspace::global::text_of;

/// A smaller value is copied into the undo data (bytes).
const KEPT_BYTES_MIN: usize = 16 << 10;
/// The number of elements by which the size of a collection is estimated.
const SAMPLES: usize = 4;
/// The undo data of a trial truncates at most this many strings.
const TRUNCATIONS_MAX: usize = 4;
/// A longer string is not undone by a truncation.
const TRUNCATED_BYTES_MAX: u64 = 64 << 20;
/// The tags with numbers below this bound reach all slots.
const TAGS_MAX: u32 = 1 << 18;
/// Hidden names are in the log, so their beginning never changes.
pub(in crate::data::keyspace) const MARK: &str = "pollux-kept:";

/// The beginning of the hidden names of a part, or of a trial. No client knows the random id of a part.
fn prefix_of(part: Option<Id>) -> Vec<u8> {
    let Id { issuer, number } = part.unwrap_or(Id { issuer: 0, number: 0 });
    format!("{MARK}{issuer:x}:{number:x}:").into_bytes()
}

/// Bounds the kept values of a part or a trial. A loop could otherwise make and keep large values without end.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    keys: HashSet<(u16, Vec<u8>)>,
    /// Begins with the node's memory in use, which includes all values from before the transaction.
    bytes_left: Option<usize>,
}

impl Allowance {
    /// Whether the value may be kept. Each key keeps only its first large value.
    fn take(&mut self, db: u16, key: &[u8], bytes: usize) -> bool {
        let left = self
            .bytes_left
            .unwrap_or_else(|| UNDO_BYTES_MAX + store::memory::used_bytes() as usize);
        self.bytes_left = Some(left.saturating_sub(bytes));
        left > 0 && self.keys.insert((db, key.to_vec()))
    }
}

impl Transactions {
    /// Learns the hidden names from the master's records.
    pub(super) fn replay_kept(&mut self, record: &Record) {
        match record {
            Record::Wrote { header, locks, .. } => {
                let marked = locks.keys.iter().filter(|key| key.starts_with(MARK.as_bytes()));
                self.kept.extend(
                    marked.filter(|key| key.starts_with(&prefix_of(Some(header.id)))).cloned(),
                );
            }
            Record::Ended(id) => drop(self.take_kept(Some(*id))),
            Record::Committed { header, .. } => drop(self.take_kept(Some(header.id))),
            Record::Confirmed { .. } | Record::Unshared { .. } => {}
        }
    }

    fn take_kept(&mut self, part: Option<Id>) -> Vec<Vec<u8>> {
        if self.kept.is_empty() {
            return Vec::new();
        }
        let prefix = prefix_of(part);
        let end = [prefix.as_slice(), &[u8::MAX]].concat();
        self.kept.extract_if(prefix..end, |_| true).collect()
    }
}

impl Keyspace {
    /// Whether the key is the hidden name of a kept value.
    #[inline]
    pub(crate) fn is_kept(&self, key: &[u8]) -> bool {
        !self.transactions.kept.is_empty() && self.transactions.kept.contains(key)
    }

    pub(in crate::data::keyspace) fn count_kept(&self, db: &Db) -> usize {
        self.transactions
            .kept
            .iter()
            .filter(|key| self.serves(key) && db.get(key).is_some())
            .count()
    }

    pub(in crate::data::keyspace) fn note_regrouping(&mut self) {
        self.recording.iter_mut().for_each(|it| it.is_regrouping = true);
    }

    /// Prepares a tentative effect, so that its inverse is small. Returns whether the undo data needs nothing more.
    pub(super) fn avoid_copy(&mut self, db: u16, effect: &Effect<'_>) -> bool {
        let Some(recording) = self.recording.as_deref_mut() else { return false };
        let covered = &mut recording.pending.covered;
        let Some(key) = effect.only_key().filter(|_| !matches!(effect, Effect::Move { .. })) else {
            // The inverse of RENAME or SWAPDB needs the keys exactly as this effect leaves them.
            *covered = HashMap::new();
            match *effect {
                Effect::Rename { from, to } if from != to => _ = self.keep_replaced(db, to),
                Effect::Copy { from, to_db, to } if (db, from) != (to_db, to) => {
                    self.keep_replaced(to_db, to);
                }
                _ => {}
            }
            return false;
        };
        if covered.get(key) == Some(&db) {
            return true;
        }
        let value = self.store.db(db).get(key).map(Entry::value);
        let length = match value {
            Some(Value::String(string)) => Some(string.text(&mut itoa::Buffer::new()).len() as u64),
            _ => None,
        };
        let only_grows = match *effect {
            Effect::Delete { .. } | Effect::SetString { .. } => {
                self.keep_replaced(db, key);
                return false;
            }
            _ if value.is_none() => false,
            Effect::Append { .. } => true,
            Effect::SetRange { offset, value, .. }
                if Some(offset + value.len() as u64) > length =>
            {
                Some(offset) >= length
            }
            Effect::StreamProducers { .. }
            | Effect::StreamRemoveGroup { .. }
            | Effect::StreamRemoveConsumer { .. } => false,
            _ => return false,
        };
        // The undo data of a step is in the log, and a successor that runs 0.4.0 could not truncate.
        // Each truncation logs its whole string, so a trial has only a few.
        let may_truncate =
            only_grows && recording.part.is_none() && recording.truncations < TRUNCATIONS_MAX;
        if let Some(length) = length.filter(|it| may_truncate && *it <= TRUNCATED_BYTES_MAX) {
            recording.truncations += 1;
            recording.starts.push(recording.undo.len());
            recording.push(
                db,
                &Effect::Append { key, value: &length.to_le_bytes() },
                &mut Vec::new(),
            );
            return true;
        }
        covered.insert(key.into(), db);
        self.keep_value(db, key, true).is_some()
    }

    /// Keeps a large value that the next effect replaces. That effect then has the same outcome on the stand-in.
    /// Returns the hidden name, if the value is kept.
    pub(in crate::data::keyspace) fn keep_replaced(
        &mut self,
        db: u16,
        key: &[u8],
    ) -> Option<Vec<u8>> {
        let expiry = self.store.db(db).get(key).and_then(Entry::expiry);
        let (name, expiry) =
            (self.keep_value(db, key, false)?, expiry.map_or(Expiry::Clear, Expiry::At));
        self.apply_hidden(db, &Effect::SetString { key, value: b"", expiry });
        Some(name)
    }

    /// Gives a kept value its former name again. No key has that name.
    pub(in crate::data::keyspace) fn take_back(&mut self, db: u16, hidden: &[u8], key: &[u8]) {
        self.apply_hidden(db, &Effect::Rename { from: hidden, to: key });
        self.record_inverse(db, &Effect::Rename { from: key, to: hidden });
        if self.stream.is_open() {
            self.send_whole([(db, key)].into());
        }
    }

    /// Gives a large value, or its copy, a hidden name. Returns that name, if the value is kept.
    fn keep_value(&mut self, db: u16, key: &[u8], copies: bool) -> Option<Vec<u8>> {
        let name = self.hidden_name(db, key)?;
        let effect = match copies {
            true => Effect::Copy { from: key, to_db: db, to: &name },
            false => Effect::Rename { from: key, to: &name },
        };
        self.apply_hidden(db, &effect);
        self.record_inverse(db, &Effect::Rename { from: &name, to: key }).locked.push(name.clone());
        self.transactions.kept.insert(name.clone());
        Some(name)
    }

    fn record_inverse(&mut self, db: u16, inverse: &Effect<'_>) -> &mut Recording {
        let recording = self.recording.as_deref_mut().expect("the writes are tentative");
        recording.starts.push(recording.undo.len());
        recording.push(db, inverse, &mut Vec::new());
        recording
    }

    /// `None`: the value is small or beyond the allowance, or no free name has the slot of the key.
    fn hidden_name(&mut self, db: u16, key: &[u8]) -> Option<Vec<u8>> {
        let recording = self.recording.as_deref_mut()?;
        let (part, bytes) = (recording.part, self.store.db(db).memory_usage(key, SAMPLES)?);
        if bytes < KEPT_BYTES_MIN + key.len() || !recording.pending.allowance.take(db, key, bytes) {
            return None;
        }
        let start = [prefix_of(part), format!("{:x}:", self.rng.next_u64()).into_bytes()].concat();
        let tagged = |tag: &[u8]| [&start[..], b"{", tag, b"}"].concat();
        if recording.is_regrouping {
            // The key is leaving its slot, so any slot of this shard will do. No pattern matches a space.
            let mut tags = (0..TAGS_MAX).map(|number| format!(" {number}"));
            return tags.find(|tag| self.serves(tag.as_bytes())).map(|tag| tagged(tag.as_bytes()));
        }
        let (grouping, slot) = (self.grouping(), self.grouping().slot_of(key));
        let mut names = [tagged(grouping.tag_of(key)), [&start[..], key].concat()].into_iter();
        names.find(|name| grouping.slot_of(name) == slot && !self.is_key_locked(name))
    }

    /// Deletes the kept values of a part or a trial that has ended. SWAPDB may have taken them to any database.
    pub(super) fn delete_kept(&mut self, part: Option<Id>) {
        for key in self.transactions.take_kept(part) {
            if let Some(db) =
                (0..self.databases()).find(|db| self.store.db(*db).get(&key).is_some())
            {
                self.apply_hidden(db, &Effect::Delete { key: &key });
                self.delete_downstream(db, &key);
            }
        }
    }

    /// A Redis replica may have got a hidden key with a checkpoint.
    fn delete_downstream(&mut self, db: u16, key: &[u8]) {
        if self.stream.is_open() {
            let data = (&self.store, self.times());
            self.stream.note(db, &Effect::Delete { key }, Outcome(1), Flags::NONE, data);
        }
    }

    /// Applies and logs an effect, without undo data, counters or events.
    fn apply_hidden(&mut self, db: u16, effect: &Effect<'_>) {
        self.store.apply(db, effect).expect("the caller has found the key");
        self.log_internal(db, self.log_time(), effect);
    }

    /// Applies one effect of the undo data.
    pub(super) fn apply_inverse(&mut self, db: u16, effect: &Effect<'_>) {
        match *effect {
            Effect::Rename { from, to } if self.is_kept(from) && self.stream.is_open() => {
                self.stream.mute(true);
                self.apply_in(db, effect, Flags::NONE);
                self.stream.mute(false);
                self.send_whole([(db, to)].into());
                self.delete_downstream(db, from);
            }
            // No inverse appends, so this effect stands for a truncation.
            Effect::Append { key, value } => {
                let length = u64::from_le_bytes(value.try_into().expect("the value is a length"));
                let mut text =
                    text_of(self.store.db(db).get(key), b"").expect("the string has grown");
                text.truncate(length as usize);
                self.apply_in(
                    db,
                    &Effect::SetString { key, value: &text, expiry: Expiry::Keep },
                    Flags::NONE,
                );
            }
            _ => _ = self.apply_in(db, effect, Flags::NONE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loop_cannot_keep_values_without_end() {
        let mut allowance = Allowance::default();
        let takes = [(b"a", 1), (b"a", 1), (b"b", usize::MAX), (b"c", 1)];
        assert_eq!(
            takes.map(|(key, bytes)| allowance.take(0, key, bytes)),
            [true, false, true, false]
        );
    }
}
