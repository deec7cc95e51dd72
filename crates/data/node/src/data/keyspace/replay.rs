//! Applies ops that are in a log already: those of the master, or those of this node's own past.

use store::{ApplyError, Outcome, ReplayError};
use wire::effect::{Effect, only_key};
use wire::record::{self, Record};

use super::Keyspace;

/// The memory of this many keys is fetched together.
const GROUP_RECORDS: usize = 16;

impl Keyspace {
    /// Applies records whose checksums were checked, and returns their number. After an error the data has a part of them.
    pub(crate) fn replay_records(&mut self, bytes: &[u8]) -> Result<u64, ReplayError> {
        let (mut ahead, mut count) = (record::checked(bytes), 0);
        for Record { head, payload } in ahead.clone() {
            if count % GROUP_RECORDS == 0 {
                self.prefetch_group(&mut ahead);
            }
            let opid = head.opid;
            let effect =
                Effect::decode(payload).map_err(|error| ReplayError::Effect { opid, error })?;
            self.note_time(head.time);
            self.labels.newest.note(head.dated_label());
            self.replay_note(&effect, opid.get());
            self.replay(head.db, &effect).map_err(|error| ReplayError::Apply { opid, error })?;
            count += 1;
        }
        Ok(count as u64)
    }

    /// Fetches the keys of the next records, so that their cache misses overlap.
    fn prefetch_group<'a>(&self, records: &mut impl Iterator<Item = Record<'a>>) {
        let places: [_; GROUP_RECORDS] = std::array::from_fn(|_| {
            let Record { head, payload } =
                records.next().filter(|it| it.head.db < self.databases())?;
            Some((head.db, self.prefetch_table(head.db, only_key(payload)?)))
        });
        for (db, place) in places.iter().flatten() {
            self.prefetch_bucket(*db, *place);
        }
        for (db, place) in places.iter().flatten() {
            self.prefetch_entry(*db, *place);
        }
    }

    /// Applies one effect, and does not write it to the log again.
    pub fn replay(&mut self, db: u16, effect: &Effect<'_>) -> Result<Outcome, ApplyError> {
        if self.interest.has_watched() {
            self.note_before(db, effect);
        }
        self.store.begin_command(true);
        let outcome = self.store.apply(db, effect)?;
        self.tally.changes += 1;
        match effect {
            Effect::DigestBegin { .. } | Effect::DigestEnd { .. } if self.log.is_some() => {
                self.hear_digests(effect);
            }
            Effect::Owns { .. } | Effect::Cut { .. } => self.marks.read(effect),
            Effect::Transaction { bytes } => self.replay_transaction(bytes),
            _ => {}
        }
        self.note_after(db, effect);
        Ok(outcome)
    }
}
