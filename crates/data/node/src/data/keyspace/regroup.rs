//! A shard's steps in a change of `keep-together`: see `docs/internals/design/key-groups.md`.
//!
//! Invariants
//! - A transaction has locked the whole shard, and records how to undo these steps.
//! - For clients no key changes, so there are no keyspace events, and no blocked client wakes up.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Grouping, KeyGroup, KeyGroups, ShardId, Slot, UnixMs};
use protocol::message::LARGE_KEY_PREFIX;
use store::{Db, unfold};
use transactions::message::{Dumps, Failure, Id, Locks};
use transactions::participant::Shard as _;
use wire::effect::{Effect, shifted};
use wire::record::Flags;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::Keyspace;
use crate::basics::clock::shift_ms;

/// The work of all shards in one round, unless one plain slot needs more. All clients wait meanwhile.
const ROUND_SCANNED_KEYS: usize = 50_000;
const ROUND_MOVED_BYTES: usize = 1 << 20;
/// The most bytes that a round moves from one shard to another.
const DUMP_BYTES_MAX: usize = 64 << 20;
/// A round that must search a large group moves this much more for each searched key. That bounds the number of such searches.
const BYTES_PER_SEARCHED_KEY: usize = 16;
/// Moving a key takes about as long as moving this many bytes of its value.
const KEY_COST_BYTES: usize = 1 << 10;
/// A round searches whole slots. A larger slot would stop the executor for too long, but a group must be able to end.
const SLOT_KEYS_MAX: usize = 2_000_000;
/// The range of a round is measured in this many parts.
const SEARCH_PARTS: usize = 32;
/// The number of elements by which the size of a collection is estimated.
const SAMPLES: usize = 64;

/// The largest of some keys that must move.
#[derive(Default)]
struct Largest {
    bytes: usize,
    prefix: String,
}

impl Largest {
    fn note(&mut self, key: &[u8], bytes: usize) {
        if bytes > self.bytes {
            *self = Largest { bytes, prefix: KeyGroup::longest_prefix(key).to_owned() };
        }
    }

    /// The config servers read the prefix, and leave the key behind if its group ends.
    fn refusal(&self) -> Failure {
        let limit = DUMP_BYTES_MAX >> 20;
        let mut why =
            format!("a key that must move is larger than {limit} MiB. Trim or delete that key");
        if !self.prefix.is_empty() {
            why.extend([LARGE_KEY_PREFIX, &self.prefix]);
        }
        Failure::Refused(why)
    }
}

/// How many of the `costs` fit into the budget, but at least 1.
fn affordable(costs: impl Iterator<Item = usize>, budget: usize) -> usize {
    let mut sum = 0;
    let fitting = costs.take_while(|cost| {
        sum += cost;
        sum <= budget
    });
    fitting.count().max(1)
}

impl Keyspace {
    /// Whether the shard has no keys, and has never had slots.
    pub(crate) fn is_blank(&self) -> bool {
        self.marked_slots().is_none()
            && (0..self.databases()).all(|db| self.store.db(db).is_empty())
    }

    /// Gives a blank shard the grouping of the other shards. That needs no transaction, because no key moves.
    pub(crate) fn adopt_grouping(&mut self, grouping: &Grouping) {
        if grouping != self.grouping() {
            self.apply_in(
                0,
                &Effect::SetGrouping { text: grouping.to_string().as_bytes() },
                Flags::NONE,
            );
        }
    }

    /// One round that dissolves key groups, at a master without proxies. The round is a transaction of this shard alone.
    pub(crate) fn dissolve_groups(&mut self) -> Result<(), Failure> {
        let (none, id) = (KeyGroups::default(), Id { issuer: 0, number: 0 });
        let Some(range) = self.measure_regroup(&none, 1, 0)? else { return Ok(()) };
        let next = self.grouping().with(&range, &none);
        self.begin_command();
        self.begin_recording(Some(id));
        let moved = self.export_regrouped(&next, |_| Some(ShardId(0))).and_then(|dumps| {
            dumps.iter().try_for_each(|(_, dump)| self.import_regrouped(dump, |_| false))
        });
        let written = self.end_step(id, &mut Locks::default());
        if moved.is_err() {
            self.undo(&written.undo);
        }
        self.ended(id, moved.is_ok());
        self.end_command();
        moved
    }

    /// The next range of plain slots in which `wanted` is not in force.
    /// `urgent_bytes`: the least that the round should move if it takes keys out of a group.
    pub(crate) fn measure_regroup(
        &self,
        wanted: &KeyGroups,
        shards: usize,
        urgent_bytes: usize,
    ) -> Result<Option<Range<usize>>, Failure> {
        let Some(start) = self.grouping().first_difference(wanted) else { return Ok(None) };
        let dbs = Vec::from_iter(
            (0..self.databases()).map(|db| self.store.db(db)).filter(|db| !db.is_empty()),
        );
        let keys_in = |slot| dbs.iter().map(|db| db.slot_len(slot)).sum::<usize>();
        let count =
            affordable(Slot::range(start..Slot::COUNT).map(keys_in), ROUND_SCANNED_KEYS / shards);
        let next = self.grouping().with(&(start..start + count), wanted);
        let searched = self.grouping().slots_changed_by(&next);
        let is_group = |slot: Slot| self.grouping().groups().any(|it| it.slot() == slot);
        if let Some(slot) =
            searched.iter().find(|it| keys_in(*it) > SLOT_KEYS_MAX && !is_group(*it))
        {
            let slot = slot.get();
            return Err(Failure::Refused(format!(
                "slot {slot} has more than {SLOT_KEYS_MAX} keys. Delete some of them"
            )));
        }
        let leaves_group = self.grouping().groups().any(|group| !wanted.contains(group));
        let budget = (ROUND_MOVED_BYTES / shards)
            .max(if leaves_group { urgent_bytes } else { 0 })
            .max(BYTES_PER_SEARCHED_KEY * self.count_in(&searched))
            .min(DUMP_BYTES_MAX / 4);
        // The search ends with the part that exceeds the budget. But each part would search the slot of a former group again.
        let is_plain = searched
            .ranges()
            .iter()
            .all(|(first, last)| start <= first.index() && last.index() < start + count);
        let part = if is_plain { count.div_ceil(SEARCH_PARTS) } else { count };
        let (mut bytes, mut largest) = (Vec::new(), Largest::default());
        while bytes.len() < count && bytes.iter().sum::<usize>() <= budget {
            let range = start + bytes.len()..start + count.min(bytes.len() + part);
            bytes.resize(range.end - start, 0);
            self.store.for_each_regrouped(&self.grouping().with(&range, wanted), |_, entry| {
                let (at, usage) =
                    (Slot::of(entry.key()).index() - start, Db::usage_of(entry, SAMPLES));
                bytes[at] += KEY_COST_BYTES + usage;
                if at == 0 {
                    largest.note(entry.key(), usage);
                }
            });
        }
        if bytes[0] > DUMP_BYTES_MAX {
            return Err(largest.refusal());
        }
        Ok(Some(start..start + affordable(bytes.into_iter(), budget)))
    }

    /// Removes the keys to which `next` gives another slot, and puts `next` in force.
    ///
    /// A dump has the shard's time and lead, and then effects with their databases. The first effect on each key deletes the key.
    pub(crate) fn export_regrouped(
        &mut self,
        next: &Grouping,
        shard_of: impl Fn(Slot) -> Option<ShardId>,
    ) -> Result<Dumps, Failure> {
        self.note_regrouping();
        let (mut keys, mut dumps) = (Vec::new(), BTreeMap::<ShardId, Vec<u8>>::new());
        self.store.for_each_regrouped(next, |db, entry| keys.push((db, entry.key().to_vec())));
        let mut largest = Largest::default();
        for (db, key) in &keys {
            // A key in another shard's slot is a leftover of a slot move.
            if self.serves(key) {
                let shard = shard_of(next.slot_of(key)).ok_or(Failure::Unavailable)?;
                let dump = dumps.entry(shard).or_default();
                let before = dump.len();
                self.dump_key(*db, key, dump);
                largest.note(key, dump.len() - before);
                if dump.len() > DUMP_BYTES_MAX {
                    return Err(largest.refusal());
                }
            }
            self.put_down(*db, &Effect::Delete { key }, Flags::NONE);
        }
        self.apply_in(0, &Effect::SetGrouping { text: next.to_string().as_bytes() }, Flags::NONE);
        if self.is_step_too_large() {
            Err(largest.refusal())
        } else {
            Ok(dumps.into_iter().collect())
        }
    }

    /// Stops soon after [`DUMP_BYTES_MAX`].
    fn dump_key(&self, db: u16, key: &[u8], dump: &mut Vec<u8>) {
        if dump.is_empty() {
            put_u64(dump, self.log_time().0);
            put_u64(dump, self.lead_ms.cast_unsigned());
        }
        let (entry, mut encoded) =
            (self.store.db(db).get(key).expect("the key was found"), Vec::new());
        let mut put = |effect: Effect<'_>| {
            if dump.len() <= DUMP_BYTES_MAX {
                encoded.clear();
                effect.encode(&mut encoded);
                put_u64(dump, db.into());
                put_bytes(dump, &encoded);
            }
        };
        put(Effect::Delete { key });
        unfold(key, entry.value(), entry.expiry(), &mut put);
    }

    /// Stores the keys of a dump. `is_outdated`: another shard has taken the writes to this key since this shard's archive ended.
    pub(crate) fn import_regrouped(
        &mut self,
        dump: &[u8],
        is_outdated: impl Fn(&[u8]) -> bool,
    ) -> Result<(), Failure> {
        let too_large = || Largest::default().refusal();
        self.check_room([dump.len()].into_iter()).map_err(|_| too_large())?;
        self.apply_dump(dump, is_outdated).ok_or(Failure::Unavailable)?;
        if self.is_step_too_large() { Err(too_large()) } else { Ok(()) }
    }

    /// `None`: the dump is malformed, or has a key of another shard.
    fn apply_dump(&mut self, mut dump: &[u8], is_outdated: impl Fn(&[u8]) -> bool) -> Option<()> {
        let (there, lead_ms) = (UnixMs(take_u64(&mut dump)?), take_u64(&mut dump)?.cast_signed());
        // The dump was made between the first step at this shard and this step.
        let shift_ms =
            shift_ms(self.lead_ms.checked_sub(lead_ms)?, Some(there), (self.now, self.log_time()));
        // After the loss of a shard, a key may exist twice. The copy that is already in its slot stays, unless that copy is outdated.
        let mut is_kept = false;
        while !dump.is_empty() {
            let db =
                u16::try_from(take_u64(&mut dump)?).ok().filter(|db| *db < self.databases())?;
            match Effect::decode(take_bytes(&mut dump)?).ok()? {
                Effect::Delete { key } if !self.serves(key) => return None,
                effect @ Effect::Delete { key } => {
                    is_kept = self.store.db(db).get(key).is_some() && !is_outdated(key);
                    if !is_kept {
                        self.put_down(db, &effect, Flags::NONE);
                    }
                }
                _ if is_kept => {}
                effect => _ = self.put_down(db, &shifted(effect, shift_ms), Flags::NONE),
            }
        }
        Some(())
    }
}
