//! Restores some keys of a shard in memory. Other keys take memory only if the value of a wanted key comes from them.
//!
//! ```text
//!   wanted: cart:*      ... SET draft 1 | APPEND draft 2 | RENAME draft cart:7 | DEL draft ...
//!                           <--------- read backwards, `draft` is needed, too
//! ```

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use store::{ApplyError, Store as Data};
use wire::effect::{Effect, only_key};
use wire::record::Record;

use crate::catalog::Leg;
use crate::error::TransferError;
use crate::names::ShardFolder;
use crate::progress::Progress;
use crate::records::visit;
use crate::restore::Source;
use crate::store::Store;

type Key = Box<[u8]>;
type IsWanted = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The wanted keys and their sources, by name. A name counts in all databases, because databases may be swapped.
pub(crate) struct Subset {
    is_wanted: IsWanted,
    sources: HashSet<Key>,
}

/// Why a record cannot be applied.
#[derive(Debug, thiserror::Error)]
enum Misfit {
    #[error(transparent)]
    Effect(#[from] wire::effect::EffectError),
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

/// The source and the target of a record that renames or copies a key.
pub(crate) fn copied<'r>(record: &Record<'r>) -> Option<(&'r [u8], &'r [u8])> {
    match only_key(record.payload).is_none().then(|| Effect::decode(record.payload))? {
        Ok(Effect::Rename { from, to } | Effect::Copy { from, to, .. }) => Some((from, to)),
        Ok(_) | Err(_) => None,
    }
}

impl Subset {
    /// Searches `legs` for the sources. Legs without a [`copied`] key may be left out.
    pub(crate) fn find(
        store: &Store,
        folder: ShardFolder,
        legs: &[Leg],
        is_wanted: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
    ) -> Result<Arc<Subset>, TransferError> {
        let mut subset = Subset { is_wanted: Box::new(is_wanted), sources: HashSet::new() };
        for leg in legs.iter().rev() {
            let mut copies: Vec<(Key, Key)> = Vec::new();
            visit(store, folder, leg, |record| {
                copies.extend(copied(record).map(|(from, to)| (from.into(), to.into())));
                ControlFlow::Continue(())
            })?;
            for (from, to) in copies.into_iter().rev() {
                if subset.needs(&to) {
                    subset.sources.insert(from);
                }
            }
        }
        Ok(Arc::new(subset))
    }

    /// Only wanted keys have their true values after a restore.
    pub(crate) fn wants(&self, key: &[u8]) -> bool {
        (self.is_wanted)(key)
    }

    fn needs(&self, key: &[u8]) -> bool {
        self.wants(key) || self.sources.contains(key)
    }

    pub(crate) fn load(
        self: &Arc<Self>,
        image: Source,
        data: &mut Data,
        progress: &mut Progress<'_>,
    ) -> Result<(), TransferError> {
        let subset = Arc::clone(self);
        let prepare = |loader: &mut image::FileLoader| {
            loader.keep_only(move |_, key| subset.needs(key));
        };
        image.load(data, prepare, progress).map(drop)
    }

    /// Applies a record as far as it concerns needed keys. The error is a text for users.
    pub(crate) fn apply(&self, data: &mut Data, record: &Record<'_>) -> Result<(), String> {
        self.try_apply(data, record).map_err(|error| format!("op {}: {error}", record.head.opid))
    }

    fn try_apply(&self, data: &mut Data, record: &Record<'_>) -> Result<(), Misfit> {
        let db = record.head.db;
        let only = only_key(record.payload);
        if only.is_some_and(|key| !self.needs(key)) {
            return Ok(());
        }
        let effect = Effect::decode(record.payload)?;
        // A value that comes from an unneeded key is not needed either.
        let (db, key, effect) = match effect {
            Effect::Rename { from, to } => match (self.needs(from), self.needs(to)) {
                (true, true) => (db, Some(to), effect),
                (true, false) => (db, Some(from), Effect::Delete { key: from }),
                (false, true) => (db, Some(to), Effect::Delete { key: to }),
                (false, false) => return Ok(()),
            },
            Effect::Copy { from, to_db, to } => match (self.needs(from), self.needs(to)) {
                (true, true) => (db, Some(to), effect),
                (false, true) => (to_db, Some(to), Effect::Delete { key: to }),
                (_, false) => return Ok(()),
            },
            effect => (db, only, effect),
        };
        let applied = match (data.apply(db, &effect), key) {
            // After its last use as a source, a key may have any value.
            (Err(_), Some(key)) if !self.wants(key) => data.apply(db, &Effect::Delete { key }),
            (applied, _) => applied,
        };
        applied.map(|_| ()).map_err(Misfit::from)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use base::{ClusterId, Epoch, OpId, Position, ShardId, UnixMs};
    use store::digest::SlotDigests;
    use testkit::random::Random;
    use wire::effect::{End, Expiry};
    use wire::record::{self, Flags, Head, Label};

    use super::*;
    use crate::catalog::Route;
    use crate::names::{FileName, InstanceFolder, LogName};
    use crate::records::{compressor, legs_of};
    use crate::restore;

    static KEYS: [&[u8]; 6] = [b"cart:1", b"cart:2", b"draft", b"note", b"old", b"x"];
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
            let (label, flags) = (Label::default(), Flags::NONE);
            let start = record::open(&mut bytes, &Head { opid, epoch, time, label, flags, db });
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
    fn subsets_add_up_to_the_data_wherever_their_values_came_from() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        let instance = InstanceFolder { cluster: ClusterId(1), timeline: ShardId(0) };
        let mut random = Random::new(1);
        for shard in 0..100 {
            let folder = instance.shard(ShardId(shard));
            let (route, whole) = sample(&store, folder, &mut random);
            let mut digests = SlotDigests::empty();
            for keys in KEYS.chunks(1 + shard as usize % 3) {
                let is_wanted = move |key: &[u8]| keys.contains(&key);
                let subset = Subset::find(&store, folder, &route.legs, is_wanted).unwrap();
                let mut data = restore::empty();
                for leg in &route.legs {
                    let apply = |record: &Record<'_>| {
                        subset.apply(&mut data, record).unwrap();
                        ControlFlow::Continue(())
                    };
                    visit(&store, folder, leg, apply).unwrap();
                }
                digests.add_keys(&data, |key| subset.wants(key));
            }
            assert!(digests == SlotDigests::of_store(&whole), "{shard}");
        }
    }
}
