//! Records of a log, applied to a store that belongs to no node: what a backup is checked by, and what some keys were like at a
//! moment of the past. A node replays its own log itself, as it has to do more with each op.

use base::OpId;
use wire::effect::{Effect, EffectError};
use wire::record::{Head, Record, RecordError};

use crate::apply::ApplyError;
use crate::store::Store;

/// Why records were not applied, or not all of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("record at byte {offset}: {error}")]
    Record { offset: usize, error: RecordError },
    #[error("op {opid} cannot be read: {error}")]
    Effect { opid: OpId, error: EffectError },
    #[error("op {opid} does not fit the data: {error}")]
    Apply { opid: OpId, error: ApplyError },
}

impl Store {
    /// Applies `records`, whole and sealed ones, in their order. Returns how many there are.
    ///
    /// `choose` returns what is to be done for an op: its effect, another one ([`wire::effect::shifted`]), or nothing. Who keeps
    /// some keys only has to know that RENAME and COPY bring values from other keys, and SWAPDB from other databases.
    pub fn replay<'r>(
        &mut self,
        records: &'r [u8],
        mut choose: impl FnMut(&Head, Effect<'r>) -> Option<Effect<'r>>,
    ) -> Result<u64, ReplayError> {
        let (mut offset, mut count) = (0, 0);
        while offset < records.len() {
            let decoded = Record::decode(&records[offset..]);
            let (Record { head, payload }, length) =
                decoded.map_err(|error| ReplayError::Record { offset, error })?;
            let opid = head.opid;
            let effect = Effect::decode(payload);
            let effect = effect.map_err(|error| ReplayError::Effect { opid, error })?;
            if let Some(effect) = choose(&head, effect) {
                let applied = self.apply(head.db, &effect);
                applied.map_err(|error| ReplayError::Apply { opid, error })?;
            }
            offset += length;
            count += 1;
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use base::{Epoch, UnixMs};
    use wire::effect::Expiry;
    use wire::record::{self, Flags, Label};

    use super::*;
    use crate::{Graveyard, Rng};

    fn records(effects: &[(u16, Effect<'_>)]) -> Vec<u8> {
        let mut records = Vec::new();
        for ((db, effect), opid) in effects.iter().zip(7..) {
            let (opid, epoch, time) = (OpId::new(opid).unwrap(), Epoch(1), UnixMs(1));
            let (label, flags) = (Label::default(), Flags::NONE);
            let head = Head { opid, epoch, time, label, flags, db: *db };
            let start = record::open(&mut records, &head);
            effect.encode(&mut records);
            record::close(&mut records, start);
        }
        record::seal(&mut records);
        records
    }

    #[test]
    fn records_are_applied_as_chosen() {
        let set =
            |key: &'static [u8]| Effect::SetString { key, value: b"v", expiry: Expiry::Clear };
        let log = records(&[(0, set(b"a")), (1, set(b"b")), (0, Effect::Cut { number: 5 })]);
        let mut store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        assert_eq!(store.replay(&log, |_, effect| Some(effect)), Ok(3));
        assert_eq!((store.db(0).len(), store.db(1).len()), (1, 1));
        let mut some = Store::new(2, Graveyard::immediate(), Rng::new(1));
        assert_eq!(some.replay(&log, |head, effect| (head.db == 1).then_some(effect)), Ok(3));
        assert_eq!((some.db(0).len(), some.db(1).len()), (0, 1));
    }

    #[test]
    fn what_cannot_be_applied_is_named() {
        let mut store = Store::new(1, Graveyard::immediate(), Rng::new(1));
        let mut log = records(&[(0, Effect::Rename { from: b"none", to: b"x" })]);
        let error = store.replay(&log, |_, effect| Some(effect)).unwrap_err();
        assert_eq!(error.to_string(), "op 7 does not fit the data: there is no such key");
        let length = log.len();
        log.truncate(length - 1);
        let error = store.replay(&log, |_, effect| Some(effect)).unwrap_err();
        assert!(matches!(error, ReplayError::Record { offset: 0, .. }), "{error}");
    }
}
