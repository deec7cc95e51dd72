//! The calls of channels, gateways and the verifier. `protocol::global::Call` describes them.

use std::collections::BTreeSet;

use base::Slot;
use merge::{Batch, Cause, Slots, Stamp, Via};
use protocol::global::{
    Call, Digests, Hold, KeyDigest, MemberId, Merged, Outlet, Positions, SlotPosition, SlotRange,
};
use wire::effect::{Effect, Expiry};
use wire::resp::reply::ErrorReply;
use wire::varint::take_bytes;

use super::{Regions, copy, id_of, member_of, own_slots};
use crate::basics::clock::monotonic_clock;
use crate::basics::stats::Stats;
use crate::context::definitions;
use crate::data::keyspace::{Global, Keyspace};
use crate::roles::Replication;

/// Conflicts that are kept for the operator.
const CONFLICTS_MAX: usize = 128;
/// One call digests slots until it has this many keys.
const DIGEST_KEYS: u64 = 4096;

pub(super) const NOT_NOW: ErrorReply = ErrorReply::new(
    "TRYAGAIN this node is no master of these slots of a global instance, or holds writes",
);
pub(super) const DAMAGED: ErrorReply = ErrorReply::new("ERR the bytes of this call are damaged");

pub(super) fn position(slots: &Slots, stamp: Stamp) -> SlotPosition {
    SlotPosition { slots: SlotRange { start: slots.start, end: slots.end }, stamp: stamp.bits() }
}

impl Regions {
    /// Returns the reply; `None` for OK. `may_write`: the log may grow now.
    pub(crate) fn call(
        &mut self,
        call: &Call,
        bytes: &[u8],
        keys: &mut Keyspace,
        role: &Replication,
        counters: &Stats,
        may_write: bool,
    ) -> Result<Option<Vec<u8>>, ErrorReply> {
        let writes = matches!(
            call,
            Call::Merge { .. } | Call::Copy { .. } | Call::Load | Call::Repair { .. }
        );
        let is_current = |global: &&Global| {
            self.order.as_ref().is_some_and(|it| it.member == id_of(global.shard.member()))
        };
        let global = keys
            .global()
            .filter(is_current)
            .filter(|_| role.is_master() && (may_write || !writes))
            .ok_or(NOT_NOW)?;
        let json = match *call {
            Call::Order(_) | Call::Define => return Err(ErrorReply::SYNTAX),
            Call::Outlet { origin, position } => {
                let is_unchecked = self.past.note_channel(monotonic_clock());
                let outlet = outlet(keys, global, role, origin, position);
                serde_json::to_vec(&Outlet { is_unchecked, ..outlet })
            }
            Call::Check { peer, ref positions } => {
                self.past.check((keys, global), peer, positions);
                self.set_mode(keys);
                return Ok(None);
            }
            Call::WentBack(member) => {
                // A channel of an earlier timeline may still run.
                if member == id_of(global.shard.member()) {
                    self.past.lose(member);
                    self.set_mode(keys);
                }
                return Ok(None);
            }
            // Regions that share only some keys may serve different applications.
            Call::Definitions if !global.shard.filter().0.is_empty() => Ok(b"[]".to_vec()),
            Call::Definitions => Ok(definitions::encode(keys)),
            Call::Positions(member) => {
                let positions = positions(global, member)
                    .map(|(slots, stamp)| position(&slots, stamp))
                    .collect();
                serde_json::to_vec(&Positions { receiver: id_of(global.shard.member()), positions })
            }
            Call::Merge { is_relayed } => serde_json::to_vec(&self.merge(keys, bytes, is_relayed)?),
            Call::Copy { to, slots } => return copy::give(keys, to, slots).map(Some),
            Call::Load => serde_json::to_vec(&self.load(keys, bytes, counters)?),
            Call::Digests(slots) => serde_json::to_vec(&digests(keys, global, slots)?),
            Call::Keys { slot } => {
                serde_json::to_vec(&key_digests(keys, global, shared_slot(keys, global, slot)?))
            }
            Call::Repair { db } => {
                shared_slot(keys, global, Slot::of(bytes).get())?;
                return repair(keys, db, bytes).map(|()| None);
            }
            Call::Conflicts => serde_json::to_vec(&self.conflicts),
        };
        Ok(Some(json.expect("a reply is plain data")))
    }

    fn merge(
        &mut self,
        keys: &mut Keyspace,
        mut bytes: &[u8],
        is_relayed: bool,
    ) -> Result<Merged, ErrorReply> {
        let mut merged = Merged { batches: 0, writes: 0, hold: None };
        let via = if is_relayed { Via::Relay } else { Via::Origin };
        while !bytes.is_empty() && merged.hold.is_none() {
            let batch =
                Batch::decode(take_bytes(&mut bytes).ok_or(DAMAGED)?).map_err(|_| DAMAGED)?;
            let from = id_of(batch.mark.member);
            keys.begin_command();
            let received = keys.with_global(|global, writer| {
                let now = writer.keys.times().system_now();
                writer.is_merging = true;
                let received = global.shard.receive(writer, batch, via, now);
                if writer.conflict_count > 0 {
                    *self.conflict_counts.entry(from).or_default() += writer.conflict_count;
                    self.conflicts.extend(
                        writer
                            .conflicts
                            .drain(..)
                            .map(|it| protocol::global::Conflict { from, ..it }),
                    );
                    self.conflicts.drain(..self.conflicts.len().saturating_sub(CONFLICTS_MAX));
                }
                received
            });
            let op = keys.end_command();
            keys.commit_if_large();
            if let Some((_, followed)) = self.followed.as_mut().filter(|_| is_relayed) {
                // The positions of a sealed member count only when the in-sync set holds them.
                *followed = op;
            }
            match received.ok_or(NOT_NOW)? {
                Ok(writes) => {
                    (merged.batches, merged.writes) =
                        (merged.batches + 1, merged.writes + writes as u64)
                }
                Err(hold) => {
                    merged.hold =
                        Some(Hold { is_gap: hold == merge::Hold::Gap, reason: hold.to_string() })
                }
            }
        }
        self.merged_writes += merged.writes;
        Ok(merged)
    }
}

fn positions(global: &Global, member: MemberId) -> impl Iterator<Item = (Slots, Stamp)> {
    let open = global.shard.progress().filter(|(_, progress)| !progress.is_fenced);
    open.filter_map(move |(slots, progress)| {
        Some((slots, progress.peer(member_of(member)?)?.received))
    })
}

fn outlet(
    keys: &Keyspace,
    global: &Global,
    role: &Replication,
    origin: MemberId,
    position: u64,
) -> Outlet {
    let place = global.place_before(Stamp::from_bits(position));
    let written = keys.log().map_or(0, binlog::Appender::written);
    let held = keys.newest_held(written, |op| role.is_held_by_set(op));
    let marked = match origin == id_of(global.shard.member()) {
        true => global.newest_mark().stamp,
        false => positions(global, origin).map(|(_, stamp)| stamp).max().unwrap_or_default(),
    };
    let (ops, bytes) =
        (global.writes.saturating_sub(place.writes), global.bytes.saturating_sub(place.bytes));
    let (newest, marked) = (keys.newest_op(), marked.bits());
    Outlet { after: place.op, held, newest, ops, bytes, marked, is_unchecked: false }
}

/// The slot, if this shard has it and it is global.
pub(super) fn shared_slot(
    keys: &Keyspace,
    global: &Global,
    number: u16,
) -> Result<Slot, ErrorReply> {
    let is_open =
        |slot: &Slot| global.shard.progress_at(*slot).is_some_and(|progress| !progress.is_fenced);
    Slot::new(number).filter(is_open).filter(|slot| own_slots(keys).contains(*slot)).ok_or(NOT_NOW)
}

fn key_digests(keys: &Keyspace, global: &Global, slot: Slot) -> Vec<KeyDigest> {
    let mut unsettled: BTreeSet<(u16, &[u8])> =
        global.shard.unsettled(&(slot.get()..slot.get() + 1)).collect();
    let mut all = Vec::new();
    for (db, entry) in copy::shared_entries(keys.store(), global, slot) {
        let is_settled = !unsettled.remove(&(db, entry.key()))
            && entry.expiry().is_none_or(|at| at > keys.now());
        all.push(KeyDigest {
            db,
            key: entry.key().to_vec(),
            digest: merge::digest(entry),
            is_settled,
        });
    }
    all.extend(unsettled.into_iter().map(|(db, key)| KeyDigest {
        db,
        key: key.to_vec(),
        digest: 0,
        is_settled: false,
    }));
    all
}

fn digests(keys: &Keyspace, global: &Global, slots: SlotRange) -> Result<Digests, ErrorReply> {
    let mut found = Digests { digests: Vec::new(), keys: 0 };
    for slot in (slots.start..slots.end).map_while(|slot| shared_slot(keys, global, slot).ok()) {
        let mut sum = 0u64;
        for (db, entry) in copy::shared_entries(keys.store(), global, slot) {
            // An odd factor for each database keeps a key in another database from counting the same.
            sum = sum.wrapping_add(merge::digest(entry).wrapping_mul(2 * u64::from(db) + 1));
            found.keys += 1;
        }
        found.digests.push(sum);
        if found.keys >= DIGEST_KEYS {
            break;
        }
    }
    if found.digests.is_empty() { Err(NOT_NOW) } else { Ok(found) }
}

/// Removes the key in all regions, and writes this region's value again.
fn repair(keys: &mut Keyspace, db: u16, key: &[u8]) -> Result<(), ErrorReply> {
    if db >= keys.databases() {
        return Err(ErrorReply::new("ERR DB index is out of range"));
    }
    let effects = keys.store().db(db).get(key).map(copy::effects_of).unwrap_or_default();
    keys.check_room(effects.iter().map(Vec::len))?;
    keys.begin_command();
    keys.with_global(|global, writer| {
        // A write of another type replaces all that other regions have, also a key that is missing here.
        let other_type = Effect::SetString { key, value: &[], expiry: Expiry::Clear };
        let again = effects.iter().map(|bytes| Effect::decode(bytes).expect("it was encoded here"));
        for effect in [other_type, Effect::Delete { key }].into_iter().chain(again) {
            writer.stamp_anyway(global, db, &effect, Cause::Client);
            merge::Host::apply(writer, db, &effect);
        }
    });
    keys.end_command();
    Ok(())
}
