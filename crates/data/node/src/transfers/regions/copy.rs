//! The copy by which a region joins or returns, some slots at a time.
//!
//! ```text
//!   chunk   first slot | end | stamps and receipts | (database | effect)*
//! ```
//!
//! Invariants
//! - A chunk is checked in a store of its own before anything changes, and is loaded as one atomic group.
//! - A value of this region that the copy replaces is set aside in a file.
//! - A region that returns replaces nothing of the copy. A write that it does not make again is set aside, too.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;

use base::{Slot, SlotSet, UnixMs};
use merge::{Cause, Flush, Host, Receipt, Redo, Shard, Slots, Unsent};
use protocol::global::{Loaded, MemberId, Origin, SlotRange};
use store::{Db, Entry, Store, unfold};
use wire::effect::Effect;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use super::calls::{DAMAGED, NOT_NOW, shared_slot};
use super::{Regions, member_of, own_slots};
use crate::basics::clock::{Times, awake_clock};
use crate::basics::stats::Stats;
use crate::data::keyspace::{Global, Keyspace, Writer, ranges_of};

/// A chunk takes no further slot beyond this many bytes, or slots. The clients of the donor wait for one chunk at a time.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_SLOTS: usize = 256;
/// Elements by which the memory of a value is judged.
const SIZE_SAMPLES: usize = 5;

/// The keys of a slot that regions share, each with its database.
pub(super) fn shared_entries<'s>(
    store: &'s Store,
    global: &'s Global,
    slot: Slot,
) -> impl Iterator<Item = (u16, &'s Entry)> {
    let all = (0..store.databases())
        .flat_map(move |db| store.db(db).slot_iter(slot).map(move |entry| (db, entry)));
    all.filter(|(_, entry)| global.shard.filter().shares(entry.key()))
}

/// The encoded effects that build a key in another region.
pub(super) fn effects_of(entry: &Entry) -> Vec<Vec<u8>> {
    let mut effects = Vec::new();
    unfold(entry.key(), entry.value(), entry.expiry(), |effect| {
        // Producers belong to one region, and the other region may run an older release.
        if matches!(effect, Effect::StreamProducers { .. }) {
            return;
        }
        let mut bytes = Vec::new();
        effect.encode(&mut bytes);
        effects.push(bytes);
    });
    effects
}

pub(super) fn give(
    keys: &mut Keyspace,
    to: MemberId,
    wanted: SlotRange,
) -> Result<Vec<u8>, ErrorReply> {
    let (global, to) = (keys.global().ok_or(NOT_NOW)?, member_of(to).ok_or(DAMAGED)?);
    let (mut data, mut slots) = (Vec::new(), wanted.start..wanted.start);
    while slots.end < wanted.end && data.len() < CHUNK_BYTES && slots.len() < CHUNK_SLOTS {
        let Ok(slot) = shared_slot(keys, global, slots.end) else { break };
        if global.shard.progress_at(slot).is_none_or(|progress| progress.peer(to).is_none()) {
            break;
        }
        for (db, entry) in shared_entries(keys.store(), global, slot) {
            for effect in effects_of(entry) {
                put_u64(&mut data, db.into());
                put_bytes(&mut data, &effect);
            }
        }
        slots.end += 1;
    }
    if slots.is_empty() {
        return Err(NOT_NOW);
    }
    let stamps = keys.with_global(|global, writer| {
        let now = writer.now;
        Global::pack(&global.shard.export(writer, &slots, now), &global.receipts_within(&slots))
    });
    let mut chunk = Vec::new();
    put_u64(&mut chunk, slots.start.into());
    put_u64(&mut chunk, slots.end.into());
    put_bytes(&mut chunk, &stamps.ok_or(NOT_NOW)?);
    chunk.append(&mut data);
    Ok(chunk)
}

struct Chunk<'b> {
    slots: Slots,
    image: &'b [u8],
    receipts: Vec<Receipt>,
    effects: Vec<(u16, Effect<'b>)>,
}

impl<'b> Chunk<'b> {
    fn decode(mut input: &'b [u8]) -> Option<Chunk<'b>> {
        let number = |input: &mut &[u8]| u16::try_from(take_u64(input)?).ok();
        let slots = number(&mut input)?..number(&mut input)?;
        let ((image, receipts), mut effects) =
            (Global::unpack(take_bytes(&mut input)?)?, Vec::new());
        while !input.is_empty() {
            let (db, bytes) = (number(&mut input)?, take_bytes(&mut input)?);
            slots.contains(&Slot::of(wire::effect::only_key(bytes)?).get()).then_some(())?;
            let mut effect = Effect::decode(bytes).ok()?;
            // The donor's consumers stay there. Here their pending entries are still to be delivered.
            if let Effect::StreamSetConsumer { consumer, .. }
            | Effect::StreamClaim { consumer, .. } = &mut effect
            {
                *consumer = merge::WAITING;
            }
            effects.push((db, effect));
        }
        Some(Chunk { slots, image, receipts, effects })
    }

    /// The data of the chunk, if it and the stamps are sound.
    fn check(&self, keys: &Keyspace, global: &Global) -> Result<Store, ErrorReply> {
        let refusal = |why: &dyn std::fmt::Display| {
            ErrorReply::from(format!("ERR the copy cannot be used: {why}"))
        };
        let mut store = keys.fresh_store();
        for (db, effect) in &self.effects {
            store.apply(*db, effect).map_err(|error| refusal(&error))?;
        }
        let mut trial = Shard::new(global.shard.member(), global.shard.filter().clone());
        trial.restore(&store, self.image).map_err(|error| refusal(&error))?;
        Ok(store)
    }
}

/// Values that are set aside, as commands for `redis-cli --pipe`.
struct SetAside<'r> {
    times: Times,
    commands: Vec<u8>,
    count: u64,
    /// The flushes that the file names, by time and database. One command makes a flush for each range of slots.
    flushes: &'r mut BTreeSet<(UnixMs, Option<u16>)>,
}

impl SetAside<'_> {
    fn add(&mut self, db: u16, entry: &Entry) {
        let at = entry.expiry().map_or(0, |at| self.times.to_system(at).0).to_string();
        let payload = image::encode::dump(entry.value(), self.times);
        self.push(db, &[b"RESTORE", entry.key(), at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
    }

    /// Only names the flush: running the file must not remove all that other regions have written since.
    fn add_flush(&mut self, flush: &Flush) {
        if self.flushes.insert((flush.stamp.time(), flush.db)) {
            let name = flush.db.map_or("FLUSHALL".to_owned(), |db| format!("FLUSHDB of db {db}"));
            let text = format!("{name} at unix ms {} was not made again", flush.stamp.time().0);
            tracing::warn!("{text}");
            self.push(0, &[b"ECHO", text.as_bytes()]);
        }
    }

    fn push(&mut self, db: u16, command: &[&[u8]]) {
        let db = db.to_string();
        let select: [&[u8]; 2] = [b"SELECT", db.as_bytes()];
        let mut writer = ReplyWriter::new(&mut self.commands, Protocol::Resp2);
        for words in [&select[..], command] {
            writer.array(words.len());
            words.iter().for_each(|word| writer.bulk(word));
        }
        self.count += 1;
    }

    /// A thread appends the values, because the executor does not wait for a disk.
    fn save(self, path: PathBuf) {
        let SetAside { commands, count, .. } = self;
        let write = move || {
            let file = OpenOptions::new().create(true).append(true).open(&path);
            if let Err(error) =
                file.and_then(|mut file| file.write_all(&commands).and_then(|()| file.sync_all()))
            {
                tracing::error!(%error, file = %path.display(), count, "replaced values were not set aside");
            }
        };
        if let Err(error) = std::thread::Builder::new().name("set-aside".to_owned()).spawn(write) {
            tracing::error!(%error, "replaced values were not set aside");
        }
    }
}

/// The slots of `own` that are not global yet.
pub(super) fn missing(own: &SlotSet, shard: &Shard) -> impl Iterator<Item = Slots> {
    ranges_of(own).into_iter().flat_map(|slots| shard.local_slots(slots))
}

impl Regions {
    pub(super) fn load(
        &mut self,
        keys: &mut Keyspace,
        bytes: &[u8],
        counters: &Stats,
    ) -> Result<Loaded, ErrorReply> {
        let origin = self.order.as_ref().map(|order| order.origin).ok_or(NOT_NOW)?;
        let (own, began) = (own_slots(keys), awake_clock());
        if !bytes.is_empty() {
            let chunk = Chunk::decode(bytes).ok_or(DAMAGED)?;
            // A chunk may come twice.
            let is_new = missing(&own, &keys.global().ok_or(NOT_NOW)?.shard)
                .any(|slots| slots.start <= chunk.slots.start && chunk.slots.end <= slots.end);
            if is_new {
                self.load_chunk(keys, chunk, origin)?;
            }
        }
        let missing = missing(&own, &keys.global().ok_or(NOT_NOW)?.shard)
            .map(|slots| SlotRange { start: slots.start, end: slots.end });
        let slot_bytes = store::memory::used_bytes() as usize / own.len().max(1);
        let slots_max = (CHUNK_BYTES / slot_bytes.max(1)).clamp(1, CHUNK_SLOTS) as u16;
        let period = self.load_clients.period(awake_clock().since(began), counters);
        Ok(Loaded {
            missing: missing.collect(),
            slots_max,
            period_us: Some(period.as_micros() as u64),
        })
    }

    fn load_chunk(
        &mut self,
        keys: &mut Keyspace,
        chunk: Chunk<'_>,
        origin: Origin,
    ) -> Result<(), ErrorReply> {
        let global = keys.global().ok_or(NOT_NOW)?;
        let (copy, timeline) = (chunk.check(keys, global)?, global.shard.member().timeline);
        if global.shard.is_full && takes_more(&copy, keys.store(), global, &chunk.slots, origin) {
            copy.abandon();
            return Err(format!("OOM {}", merge::Hold::Full).into());
        }
        let (times, flushes) = (keys.times(), &mut self.set_aside_flushes);
        let mut aside = SetAside { times, commands: Vec::new(), count: 0, flushes };
        keys.begin_command();
        keys.with_global(|global, writer| {
            replace(global, writer, chunk, &copy, origin, &mut aside)
        });
        keys.end_command();
        copy.abandon();
        if let Some(log) = keys.log().filter(|_| aside.count > 0) {
            let path = log.log().directory().with_file_name(format!("set-aside-{timeline}.resp"));
            (self.set_aside, self.set_aside_file) =
                (self.set_aside + aside.count, Some(path.display().to_string()));
            aside.save(path);
        }
        Ok(())
    }
}

/// Whether the copy of some slots takes more memory than it frees.
fn takes_more(copy: &Store, own: &Store, global: &Global, slots: &Slots, origin: Origin) -> bool {
    let bytes = |store: &Store| -> usize {
        let slots = slots.clone().filter_map(Slot::new);
        let entries = slots.flat_map(|slot| shared_entries(store, global, slot));
        entries.map(|(_, entry)| Db::usage_of(entry, SIZE_SAMPLES)).sum()
    };
    // A region that joins for the first time keeps its keys.
    bytes(copy) > if origin == Origin::Join { 0 } else { bytes(own) }
}

/// The writes of the former timeline that the others lack, and the slots for which that is known.
fn unsent(
    global: &Global,
    writer: &Writer<'_>,
    chunk: &Chunk<'_>,
    aside: &mut SetAside<'_>,
) -> (Vec<Unsent>, SlotSet) {
    let (mut writes, mut known) = (Vec::new(), SlotSet::default());
    let Some(former) = &global.former else { return (writes, known) };
    for receipt in chunk.receipts.iter().filter(|receipt| receipt.member() == former.member()) {
        // Several receipts may cover a slot, and its increments must be made again only once.
        let slots = receipt
            .slots()
            .flatten()
            .filter(|slot| chunk.slots.contains(slot))
            .filter_map(Slot::new);
        let new: SlotSet = slots
            .filter(|slot| !known.contains(*slot) && former.progress_at(*slot).is_some())
            .collect();
        for part in ranges_of(&new).iter().filter_map(|slots| receipt.within(slots)) {
            let (mut unsent, flushes) = former.unsent(writer.store(), &part, writer.now);
            flushes.iter().for_each(|flush| aside.add_flush(flush));
            writes.append(&mut unsent);
        }
        new.iter().for_each(|slot| known.insert(slot));
    }
    (writes, known)
}

/// Puts the copy in place of this region's data, and writes again what only this region had.
fn replace(
    global: &mut Global,
    writer: &mut Writer<'_>,
    chunk: Chunk<'_>,
    copy: &Store,
    origin: Origin,
    aside: &mut SetAside<'_>,
) {
    let (unsent, known) = unsent(global, writer, &chunk, aside);
    let mut again = Vec::new();
    for writes in unsent.chunk_by(|one, next| (one.db, &one.key) == (next.db, &next.key)) {
        let (db, key) = (writes[0].db, &*writes[0].key);
        let theirs = copy.db(db).get(key);
        let mut redo = Redo::new(writes, theirs);
        match writer.store().db(db).get(key) {
            Some(own) if redo.is_partial => aside.add(db, own),
            None if redo.is_partial && theirs.is_some() => aside.push(db, &[b"DEL", key]),
            _ => {}
        }
        again.append(&mut redo.writes);
    }
    let (mut own, mut brought) = (Vec::<(u16, Box<[u8]>)>::new(), Vec::new());
    for slot in chunk.slots.clone().filter_map(Slot::new) {
        let was_global = global.former.as_ref().is_some_and(|it| it.progress_at(slot).is_some());
        for (db, entry) in shared_entries(writer.store(), global, slot) {
            own.push((db, entry.key().into()));
            match copy.db(db).get(entry.key()) {
                None if origin == Origin::Join && !was_global => {
                    brought.push((db, effects_of(entry)))
                }
                Some(theirs) if merge::digest(theirs) == merge::digest(entry) => {}
                _ if known.contains(slot) => {}
                _ => aside.add(db, entry),
            }
        }
    }
    if let Some(former) = &mut global.former {
        writer.is_former = true;
        former.release(writer, chunk.slots.clone());
        writer.is_former = false;
    }
    global.former.take_if(|former| former.progress().next().is_none());
    own.iter().for_each(|(db, key)| writer.apply(*db, &Effect::Delete { key }));
    chunk.effects.iter().for_each(|(db, effect)| writer.apply(*db, effect));
    global.shard.load(writer, chunk.image).expect("the image fits the same data in another store");
    let region = global.shard.member().region;
    for receipt in chunk.receipts.into_iter().filter(|receipt| receipt.member().region != region) {
        global.keep_receipt(writer, receipt);
    }
    for (db, effects) in &brought {
        for effect in
            effects.iter().map(|bytes| Effect::decode(bytes).expect("it was encoded here"))
        {
            writer.stamp_anyway(global, *db, &effect, Cause::Client);
            writer.apply(*db, &effect);
        }
    }
    let now = writer.now;
    for write in again {
        global.shard.redo(writer, write, now).expect("slots that were just loaded take writes");
    }
}
