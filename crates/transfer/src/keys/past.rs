//! What some keys of a shard were like at a moment of the past. No other keys take memory.

use std::sync::Arc;

use base::{SlotSet, Times, UnixMs};
use store::{ApplyError, Entry, Store as Data};
use wire::effect::{Effect, only_key};
use wire::record::Record;

use super::wanted::Wanted;
use crate::catalog::Route;
use crate::error::TransferError;
use crate::names::ShardFolder;
use crate::progress::Progress;
use crate::records::{Records, records};
use crate::restore::{self, Source};
use crate::store::Store;

const APPLIED_BYTES: usize = 4 << 20;

/// What of the past is asked for.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    /// The slots that the shard had then.
    pub(super) slots: SlotSet,
    /// By the clocks of people.
    pub(super) at: UnixMs,
    /// The shard's time minus that, ms.
    pub(super) lead_ms: i64,
    /// How much later deadlines are to be, ms.
    pub(super) shift_ms: u64,
}

pub(super) struct Past {
    /// The slots that the shard had then.
    pub(super) slots: SlotSet,
    data: Data,
    /// When that was, by the time of the shard.
    at: UnixMs,
    /// How its times become those of people, with what is to be added to them.
    times: Times,
}

impl Past {
    /// Restores what is wanted as it was in that moment.
    pub(super) fn restore(
        store: &Store,
        folder: ShardFolder,
        route: &Route,
        mut wanted: Wanted,
        Moment { slots, at, lead_ms, shift_ms }: Moment,
        progress: &mut Progress<'_>,
    ) -> Result<Past, TransferError> {
        wanted.find_sources(store, folder, &route.legs)?;
        let (wanted, mut data) = (Arc::new(wanted), restore::empty());
        if let Some(image) = &route.image {
            let needed = Arc::clone(&wanted);
            let prepare = |loader: &mut image::FileLoader| {
                loader.keep_only(move |_, key| needed.needs(key));
            };
            Source::open(store, folder, image)?.load(&mut data, prepare, progress)?;
        }
        let mut log = Records::new(store, folder, route);
        while let Some(groups) = log.next(APPLIED_BYTES)? {
            for (record, _) in records(&groups.bytes) {
                apply(&mut data, &wanted, &record).map_err(|error| {
                    let why = format!("op {}: {error}", record.head.opid);
                    TransferError::damaged(&folder.to_string(), why)
                })?;
            }
            progress.add(log.take_passed());
        }
        let times = Times { now: UnixMs(0), lead_ms: lead_ms.saturating_sub_unsigned(shift_ms) };
        let at = UnixMs(at.0.saturating_add_signed(lead_ms));
        Ok(Past { slots, data, at, times })
    }

    /// The key, if it was there.
    pub(super) fn get(&self, db: u16, key: &[u8]) -> Option<&Entry> {
        self.data.db(db).get(key).filter(|entry| self.was_there(entry))
    }

    /// Whether the key belonged to this shard, by the key groups of that time.
    pub(super) fn owned(&self, key: &[u8]) -> bool {
        self.slots.contains(self.data.grouping().slot_of(key))
    }

    /// The shard's own keys in a database.
    pub(super) fn entries(&self, db: u16) -> impl Iterator<Item = &Entry> {
        self.data.db(db).iter_in(&self.slots).filter(|entry| self.was_there(entry))
    }

    fn was_there(&self, entry: &Entry) -> bool {
        entry.expiry().is_none_or(|at| at > self.at)
    }

    /// Has all libraries, indexes and aliases, but only the needed keys.
    pub(super) fn data(&self) -> &Data {
        &self.data
    }

    pub(super) fn times(&self) -> Times {
        self.times
    }

    pub(super) fn databases(&self) -> impl Iterator<Item = u16> {
        (0..self.data.databases()).filter(|db| !self.data.db(*db).is_empty())
    }
}

#[derive(Debug, thiserror::Error)]
enum Misfit {
    #[error(transparent)]
    Effect(#[from] wire::effect::EffectError),
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

/// Applies an effect as far as it concerns needed keys.
fn apply(data: &mut Data, wanted: &Wanted, record: &Record<'_>) -> Result<(), Misfit> {
    let db = record.head.db;
    let only = only_key(record.payload);
    if only.is_some_and(|key| !wanted.needs(key)) {
        return Ok(());
    }
    let effect = Effect::decode(record.payload)?;
    // What comes from a key that is not needed is not needed either.
    let (db, key, effect) = match effect {
        Effect::FunctionLoad { .. }
        | Effect::FunctionDelete { .. }
        | Effect::FunctionFlush
        | Effect::IndexSet { .. }
        | Effect::IndexDelete { .. } => (db, None, effect),
        Effect::Rename { from, to } => match (wanted.needs(from), wanted.needs(to)) {
            (true, true) => (db, Some(to), effect),
            (true, false) => (db, Some(from), Effect::Delete { key: from }),
            (false, true) => (db, Some(to), Effect::Delete { key: to }),
            (false, false) => return Ok(()),
        },
        Effect::Copy { from, to_db, to } => match (wanted.needs(from), wanted.needs(to)) {
            (true, true) => (db, Some(to), effect),
            (false, true) => (to_db, Some(to), Effect::Delete { key: to }),
            (_, false) => return Ok(()),
        },
        effect => (db, only, effect),
    };
    let applied = match (data.apply(db, &effect), key) {
        // A source that is no longer one may be anything.
        (Err(_), Some(key)) if !wanted.matches(key) => data.apply(db, &Effect::Delete { key }),
        (applied, _) => applied,
    };
    applied.map(|_| ()).map_err(Misfit::from)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use base::{ClusterId, Epoch, OpId, Position, ShardId};
    use store::digest;
    use testkit::random::Random;
    use wire::effect::{End, Expiry};
    use wire::record::{self, Flags, Head, Origin};

    use super::*;
    use crate::names::{FileName, InstanceFolder, LogName};
    use crate::records::{compressor, legs_of};

    const KEYS: [&[u8]; 6] = [b"cart:1", b"cart:2", b"draft", b"note", b"old", b"x"];
    /// Changes in each of two files.
    const COUNT: u64 = 50;

    fn change<'v>(random: &mut Random, db: u16, value: &'v [u8]) -> Effect<'v> {
        let (key, other) = (*random.pick(&KEYS), *random.pick(&KEYS));
        match random.between(0, 9) {
            0 | 1 => Effect::Rename { from: key, to: other },
            2 | 3 => Effect::Copy { from: key, to_db: u16::from(random.chance(50)), to: other },
            4 => Effect::Move { key, to_db: 1 - db },
            5 => Effect::SwapDb { a: 0, b: 1 },
            6 => Effect::ListPush { key, end: End::Tail, values: vec![value] },
            7 => Effect::Append { key, value },
            _ => Effect::SetString { key, value, expiry: Expiry::Clear },
        }
    }

    /// Writes random changes into a log. Returns the way through it, and what the data is like at its end.
    fn sample(store: &Store, folder: ShardFolder, random: &mut Random) -> (Route, Data) {
        let (mut data, mut files, mut bytes) = (restore::empty(), Vec::new(), Vec::new());
        let (epoch, time, end) = (Epoch(1), UnixMs(1), 2 * COUNT);
        let mut opid = OpId::FIRST;
        while opid.get() <= end {
            let (db, value) = (u16::from(random.chance(30)), opid.to_string());
            let effect = change(random, db, value.as_bytes());
            if data.apply(db, &effect).is_err() {
                continue;
            }
            let (origin, flags) = (Origin::default(), Flags::NONE);
            let start = record::open(&mut bytes, &Head { opid, epoch, time, origin, flags, db });
            effect.encode(&mut bytes);
            record::close(&mut bytes, start);
            if opid.get().is_multiple_of(COUNT) {
                record::seal(&mut bytes);
                let first = OpId::new(opid.get() - COUNT + 1).unwrap();
                let name = LogName { first, last: opid, epoch, from: time, to: time };
                let mut out = compressor(Vec::new());
                out.write_all(&bytes).unwrap();
                let file = folder.file(&FileName::Log(name));
                store.put(&file, &out.finish().unwrap()).unwrap();
                files.push((name, 1));
                bytes.clear();
            }
            opid = opid.next();
        }
        let legs = legs_of(0, &files, end);
        (Route { image: None, legs, end: Position { epoch, opid: end } }, data)
    }

    #[test]
    fn keys_are_what_they_were_wherever_their_values_came_from() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        let instance = InstanceFolder { cluster: ClusterId(1), timeline: ShardId(0) };
        let mut random = Random::new(1);
        for shard in 0..50 {
            let folder = instance.shard(ShardId(shard));
            let (route, data) = sample(&store, folder, &mut random);
            let wanted = Wanted::new("cart:*", None);
            let moment = Moment { slots: SlotSet::all(), at: UnixMs(0), lead_ms: 0, shift_ms: 0 };
            let mut progress = Progress::new(|_, _| {});
            let past =
                Past::restore(&store, folder, &route, wanted, moment, &mut progress).unwrap();
            for (db, key) in [(0, KEYS[0]), (0, KEYS[1]), (1, KEYS[0]), (1, KEYS[1])] {
                let then = data.db(db).get(key).map(digest::of_entry);
                assert_eq!(past.get(db, key).map(digest::of_entry), then, "{shard}: {db} {key:?}");
            }
        }
    }
}
