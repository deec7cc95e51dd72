//! A shard's steps in a change of `keep-together`: see `docs/internals/design/key-groups.md`.
//!
//! Invariants
//! - A transaction has locked the keys that move, and records how to undo these steps.
//! - For clients no key changes, so there are no keyspace events, and no blocked client wakes up.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Grouping, KeyGroups, ShardId, Slot, UnixMs};
use store::{Db, unfold, unfold_part};
use transactions::message::{Dumps, Failure, Id, Locks};
use transactions::participant::Shard as _;
use wire::effect::{Effect, shifted};
use wire::record::{Flags, Purpose, Stamp};
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::Keyspace;
use crate::basics::clock::shift_ms;

/// The work of one step: the keys that it searches, or the bytes that it moves. The shard's clients wait meanwhile.
const STEP_SEARCHED_KEYS: usize = 16_384;
const STEP_BYTES: usize = 512 << 10;
/// Moving a key takes about as long as moving this many bytes of its value.
const KEY_COST_BYTES: usize = 512;
/// The same for one part of a large value, which may have a thousand short elements.
const EFFECT_COST_BYTES: usize = 96 << 10;
/// The most bytes that cannot be divided: a JSON document, a Bloom filter, or the small keys of one plain slot.
const DUMP_BYTES_MAX: usize = 64 << 20;
/// The number of elements by which the size of a collection is estimated.
const SAMPLES: usize = 8;

/// In a dump, this number in place of a database is followed by the newest stamp of the exporting shard.
const STAMP_MARK: u64 = 1 << 16;

/// What a shard must remember between the steps of a round.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    /// The large values that each other shard has yet to get.
    large: BTreeMap<ShardId, Vec<LargeValue>>,
    /// The key that is being imported exists already, so its effects are passed over.
    is_skipping: bool,
}

/// A value that waits under a hidden name.
#[derive(Debug)]
struct LargeValue {
    db: u16,
    key: Vec<u8>,
    hidden: Vec<u8>,
    /// See [`unfold_part`].
    cursor: u64,
}

fn too_large() -> Failure {
    let limit = DUMP_BYTES_MAX >> 20;
    Failure::Refused(format!(
        "more than {limit} MiB must move at once: a JSON document, a Bloom filter, or keys with one hash tag. Trim or delete them"
    ))
}

/// Appends an effect to a dump. Stops soon after [`DUMP_BYTES_MAX`].
fn put(dump: &mut Vec<u8>, db: u16, effect: &Effect<'_>, scratch: &mut Vec<u8>) {
    if dump.len() <= DUMP_BYTES_MAX {
        scratch.clear();
        effect.encode(scratch);
        put_u64(dump, db.into());
        put_bytes(dump, scratch);
    }
}

impl Keyspace {
    /// Whether the shard has no keys, and has never had slots.
    pub(crate) fn is_blank(&self) -> bool {
        self.marked_slots().is_none()
            && (0..self.databases()).all(|db| self.store.db(db).is_empty())
    }

    /// The grouping without the change of an open round. `None`: an open transaction may have changed the grouping.
    pub(crate) fn settled_grouping(&self) -> Option<&Grouping> {
        let table = &self.transactions.table;
        table.moving().map(|it| &it.from).or((!table.is_all_locked()).then(|| self.grouping()))
    }

    /// Puts a grouping in force that gives no stored key another slot.
    pub(crate) fn adopt_grouping(&mut self, grouping: &Grouping) {
        if grouping != self.grouping() {
            self.set_grouping(grouping);
        }
    }

    fn set_grouping(&mut self, next: &Grouping) {
        self.apply_in(0, &Effect::SetGrouping { text: next.to_string().as_bytes() }, Flags::NONE);
    }

    /// One round that dissolves key groups, at a master without proxies. The round is a transaction of this shard alone.
    pub(crate) fn dissolve_groups(&mut self) -> Result<(), Failure> {
        let (none, id) = (KeyGroups::NONE, Id { issuer: 0, number: 0 });
        let Some(range) = self.measure_round(&none).filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        self.begin_command();
        self.begin_recording(Some(id));
        let parts = &mut Parts::default();
        let moved =
            self.export_round(parts, (&none, &range), |_| Some(ShardId(0))).and_then(|dumps| {
                dumps.iter().try_for_each(|(_, dump)| self.import_dump(parts, dump, |_| false))
            });
        let written = self.end_step(id, &mut Locks::default());
        if moved.is_err() {
            self.undo(&written.undo);
        }
        self.ended(id, moved.is_ok());
        self.end_command();
        moved
    }

    /// The next range of plain slots in which `wanted` is not in force. It is empty while the keys that must move are searched.
    pub(crate) fn measure_round(&mut self, wanted: &KeyGroups) -> Option<Range<usize>> {
        let start = self.grouping().first_difference(wanted)?;
        if !self.store.search_movers(wanted, STEP_SEARCHED_KEYS) {
            return Some(start..start);
        }
        let mut bytes = 0;
        let affordable = Slot::range(start..Slot::COUNT).take_while(|slot| {
            let sizes = self.store.movers_of(*slot).map(|(_, entry)| Db::usage_of(entry, SAMPLES));
            bytes += sizes.map(|size| KEY_COST_BYTES + size).sum::<usize>();
            bytes <= STEP_BYTES
        });
        Some(start..start + affordable.count().max(1))
    }

    /// Puts `wanted` in force for a range of plain slots, and removes the keys that get another slot.
    ///
    /// The dumps have the small keys. There is also a dump for each shard that gets large values by [`Keyspace::export_part`].
    pub(crate) fn export_round(
        &mut self,
        parts: &mut Parts,
        (wanted, range): (&KeyGroups, &Range<usize>),
        shard_of: impl Fn(Slot) -> Option<ShardId>,
    ) -> Result<Dumps, Failure> {
        self.with_purpose(Purpose::INTERNAL, |keys| {
            keys.remove_movers(parts, (wanted, range), shard_of)
        })
    }

    /// Gives each of these shards a dump with this shard's stamp. Even a deleted key must keep the order of its changes.
    pub(crate) fn add_stamp(&self, dumps: &mut Dumps, shards: impl Iterator<Item = ShardId>) {
        for shard in shards.filter(|_| !self.feeds.all.is_empty()) {
            if dumps.iter().all(|(to, _)| *to != shard) {
                dumps.push((shard, self.new_dump()));
            }
            for (_, dump) in dumps.iter_mut().filter(|(to, _)| *to == shard) {
                put_u64(dump, STAMP_MARK);
                put_u64(dump, self.labels.newest.of_any.0);
            }
        }
    }

    fn remove_movers(
        &mut self,
        parts: &mut Parts,
        (wanted, range): (&KeyGroups, &Range<usize>),
        shard_of: impl Fn(Slot) -> Option<ShardId>,
    ) -> Result<Dumps, Failure> {
        let next = self.grouping().with(range, wanted);
        self.note_regrouping();
        *parts = Parts::default();
        self.store.search_movers(wanted, usize::MAX);
        let movers = Slot::range(range.clone()).flat_map(|slot| self.store.movers_of(slot));
        let movers = Vec::from_iter(movers.map(|(db, entry)| (db, entry.key().to_vec())));
        let (mut dumps, mut staying, mut scratch) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (db, key) in movers {
            // A key in another shard's slot is a leftover of a slot move.
            if self.serves(&key) {
                let slot = next.slot_of(&key);
                let shard = shard_of(slot).ok_or(Failure::Unavailable)?;
                let dump = dumps.entry(shard).or_insert_with(|| self.new_dump());
                if let Some(hidden) = self.keep_replaced(db, &key) {
                    let stays = self.served.as_ref().is_none_or(|it| it.contains(slot));
                    let list =
                        if stays { &mut staying } else { parts.large.entry(shard).or_default() };
                    list.push(LargeValue { db, key: key.clone(), hidden, cursor: 0 });
                } else {
                    let entry = self.store.db(db).get(&key).expect("the key was found");
                    let mut add = |effect: Effect<'_>| put(dump, db, &effect, &mut scratch);
                    add(Effect::Delete { key: &key });
                    unfold(&key, entry.value(), entry.expiry(), add);
                }
                if dump.len() > DUMP_BYTES_MAX {
                    return Err(too_large());
                }
            }
            self.put_down(db, &Effect::Delete { key: &key }, Flags::NONE);
        }
        if self.is_step_too_large() {
            return Err(too_large());
        }
        self.set_grouping(&next);
        self.store.forget_movers(range);
        staying.iter().for_each(|it| self.take_back(it.db, &it.hidden, &it.key));
        Ok(dumps.into_iter().collect())
    }

    /// A dump has the shard's time and lead, and then effects with their databases. The first effect on each key deletes the key.
    fn new_dump(&self) -> Vec<u8> {
        let mut dump = Vec::new();
        put_u64(&mut dump, self.log_time().0);
        put_u64(&mut dump, self.lead_ms.cast_unsigned());
        dump
    }

    /// The next dump with large values for a shard. It is empty if that shard has got all of them.
    pub(crate) fn export_part(&self, parts: &mut Parts, to: ShardId) -> Result<Vec<u8>, Failure> {
        let mut dump = self.new_dump();
        let Some(values) = parts.large.get_mut(&to).filter(|it| !it.is_empty()) else {
            return Ok(Vec::new());
        };
        let (mut effects, mut scratch) = (0, Vec::new());
        while dump.len() + effects * EFFECT_COST_BYTES < STEP_BYTES
            && let Some(LargeValue { db, key, hidden, cursor }) = values.last_mut()
        {
            let entry = self.store.db(*db).get(hidden).ok_or(Failure::Unavailable)?;
            let mut add = |effect: Effect<'_>| put(&mut dump, *db, &effect, &mut scratch);
            if *cursor == 0 {
                add(Effect::Delete { key });
            }
            match unfold_part(key, entry.value(), (entry.expiry(), *cursor), add) {
                Some(next) => *cursor = next,
                None => drop(values.pop()),
            }
            effects += 1;
        }
        if dump.len() > DUMP_BYTES_MAX { Err(too_large()) } else { Ok(dump) }
    }

    /// Completes a dump with all of its parts, for a proxy before 0.6.0.
    pub(crate) fn add_parts(
        &self,
        parts: &mut Parts,
        to: ShardId,
        dump: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let head_bytes = self.new_dump().len();
        while let Some(part) = self.export_part(parts, to)?.get(head_bytes..) {
            dump.extend_from_slice(part);
            if dump.len() > DUMP_BYTES_MAX {
                return Err(too_large());
            }
        }
        Ok(())
    }

    /// Stores the keys of a dump. `is_outdated`: another shard has taken the writes to this key since this shard's archive ended.
    pub(crate) fn import_dump(
        &mut self,
        parts: &mut Parts,
        dump: &[u8],
        is_outdated: impl Fn(&[u8]) -> bool,
    ) -> Result<(), Failure> {
        self.check_room([dump.len()].into_iter()).map_err(|_| too_large())?;
        self.with_purpose(Purpose::INTERNAL, |keys| keys.apply_dump(parts, dump, is_outdated))
            .ok_or(Failure::Unavailable)?;
        if self.is_step_too_large() { Err(too_large()) } else { Ok(()) }
    }

    /// `None`: the dump is malformed, or has a key of another shard or of another transaction.
    fn apply_dump(
        &mut self,
        parts: &mut Parts,
        mut dump: &[u8],
        is_outdated: impl Fn(&[u8]) -> bool,
    ) -> Option<()> {
        let (there, lead_ms) = (UnixMs(take_u64(&mut dump)?), take_u64(&mut dump)?.cast_signed());
        // The dump was made between the first step at this shard and this step.
        let shift_ms =
            shift_ms(self.lead_ms.checked_sub(lead_ms)?, Some(there), (self.now, self.log_time()));
        while !dump.is_empty() {
            let db = take_u64(&mut dump)?;
            if db == STAMP_MARK {
                self.mark_arrival(Stamp(take_u64(&mut dump)?));
                continue;
            }
            let db = u16::try_from(db).ok().filter(|db| *db < self.databases())?;
            match Effect::decode(take_bytes(&mut dump)?).ok()? {
                // If the giver lacked rounds, this shard has not expected the key, and has not locked it.
                Effect::Delete { key } if !self.serves(key) || !self.lock_in_step(key) => {
                    return None;
                }
                effect @ Effect::Delete { key } => {
                    // After the loss of a shard, a key may exist twice. The copy that is in its slot stays, unless it is outdated.
                    let exists = self.store.db(db).get(key).is_some();
                    parts.is_skipping = exists && !is_outdated(key);
                    if !parts.is_skipping {
                        self.put_down(db, &effect, Flags::NONE);
                    }
                }
                _ if parts.is_skipping => {}
                effect => _ = self.put_down(db, &shifted(effect, shift_ms), Flags::NONE),
            }
        }
        Some(())
    }
}
