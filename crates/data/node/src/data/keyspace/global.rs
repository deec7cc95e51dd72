//! The keyspace of a global instance: each write of a shared key is stamped before it is applied.
//!
//! Invariants
//! - A note and its effects are one atomic group.
//! - While a [`Writer`] exists the keyspace has no stamps, so the outcome of a merge is not stamped again.

pub(super) mod redo;
mod state;

use base::{Slot, SlotSet, UnixMs};
use catalog::{Args, CommandSpec, Flag};
use merge::{Cause, Conflict, Host, Mode, Note, Refusal, Region, Rule, Shard, Slots, Waiting};
use store::{Entry, Store, Value};
use wire::effect::{Effect, Expiry};
use wire::record::Flags;
use wire::resp::reply::ErrorReply;

use super::Keyspace;
use super::notify::MergedEvents;
pub(crate) use state::Global;

/// Conflicts that one call remembers.
const CONFLICTS_MAX: usize = 128;
/// Bytes of a key or a value that a conflict shows.
const SHOWN_BYTES_MAX: usize = 256;
/// The buffer for notes is given back when it has grown beyond this (bytes).
const BUFFER_BYTES_MAX: usize = 64 << 10;

const OLD_DATA: ErrorReply = ErrorReply::new(
    "READONLY this region has old data, and takes writes again when it has copied the data of the other regions",
);

pub(crate) fn ranges_of(slots: &SlotSet) -> Vec<Slots> {
    slots.ranges().into_iter().map(|(first, last)| first.get()..last.get() + 1).collect()
}

pub(crate) fn slot_set(slots: &Slots) -> SlotSet {
    slots.clone().filter_map(Slot::new).collect()
}

pub(super) fn error_of(refusal: Refusal) -> ErrorReply {
    let code = match refusal {
        Refusal::ReadOnly | Refusal::ClockOff => "READONLY",
        Refusal::Fenced => "TRYAGAIN",
        Refusal::SwapDb | Refusal::TooLarge | Refusal::OutOfRange | Refusal::Filter => "ERR",
    };
    format!("{code} {refusal}").into()
}

/// Whether the slot of a key takes writes.
fn is_open(shard: &Shard, key: &[u8]) -> bool {
    shard.progress_at(Slot::of(key)).is_some_and(|it| !it.is_fenced)
}

/// The text of a string, a field, a score or a document.
pub(super) fn text_of(stored: Option<&Entry>, element: &[u8]) -> Option<Vec<u8>> {
    match stored?.value() {
        Value::String(string) => Some(string.text(&mut itoa::Buffer::new()).to_vec()),
        Value::Hash(hash) => hash.get(element).map(|value| value.to_vec()),
        Value::Zset(zset) => zset.score(element).map(|score| score.to_string().into_bytes()),
        Value::Set(set) => set.contains(element).then(Vec::new),
        Value::Typed(store::Typed::Json(document)) => Some(document.text()),
        Value::List(_) | Value::Stream(_) | Value::Typed(store::Typed::Bloom(_)) => None,
    }
}

/// The data and the log, as the rules of merging use them.
#[derive(Debug)]
pub(crate) struct Writer<'k> {
    pub(crate) keys: &'k mut Keyspace,
    /// The time for stamps.
    pub(crate) now: UnixMs,
    /// Notes are those of the former timeline.
    pub(crate) is_former: bool,
    /// Changes come from another region, so no command publishes their keyspace events.
    pub(crate) is_merging: bool,
    /// The events of such a change, until the next note. A batch ends with a note.
    events: Option<MergedEvents>,
    buffer: Vec<u8>,
    /// The bytes of the notes, and the stamp of a mark among them.
    bytes: u64,
    pub(crate) conflicts: Vec<protocol::global::Conflict>,
    pub(crate) conflict_count: u64,
    mark: Option<(merge::Member, merge::Stamp)>,
    /// A note has released slots.
    has_released: bool,
    /// This region, and the sizes of the changes that it has written as repairs of a merge (bytes).
    region: Region,
    repairs: Vec<u64>,
}

impl Host for Writer<'_> {
    fn store(&self) -> &Store {
        &self.keys.store
    }

    fn apply(&mut self, db: u16, effect: &Effect<'_>) {
        let outcome = match effect {
            Effect::FlushDb | Effect::FlushAll => self.flush_keys(db, effect),
            _ => self.keys.apply_in(db, effect, Flags::NONE),
        };
        self.events.iter_mut().for_each(|events| events.add(effect, outcome));
        // These may open entries for a blocked XREADGROUP.
        if let Effect::StreamSetGroup { key, .. } | Effect::StreamClaim { key, .. } = effect {
            self.keys.interest.arrived(db, key);
        }
    }

    fn note(&mut self, note: &Note<'_>) {
        if self.is_merging {
            self.events.take().into_iter().for_each(|events| self.keys.notify_merged(&events));
            if let Note::Change(change) = note {
                self.events = self.keys.merged_events(change);
            }
        }
        self.buffer.clear();
        note.encode(&mut self.buffer);
        if self.is_former {
            let inner = std::mem::take(&mut self.buffer);
            Note::Former(&inner).encode(&mut self.buffer);
        } else if let Note::Mark(mark) = note {
            self.mark = Some((mark.member, mark.stamp));
        } else if let Note::Release(_) = note {
            self.has_released = true;
        } else if self.is_merging
            && matches!(note, Note::Change(it) if it.stamp.region() == self.region)
        {
            self.repairs.push(self.buffer.len() as u64);
        }
        self.bytes += self.buffer.len() as u64;
        self.keys.mark(&Effect::Note { bytes: &self.buffer });
    }

    fn report(&mut self, conflict: &Conflict<'_>) {
        self.conflict_count += 1;
        if self.conflicts.len() == CONFLICTS_MAX {
            return;
        }
        let shown =
            |bytes: &[u8]| bytes[..bytes.len().min(SHOWN_BYTES_MAX)].escape_ascii().to_string();
        let lost = match conflict.kind {
            store::Kind::Zset => conflict
                .lost
                .try_into()
                .ok()
                .map(|it| f64::from_le_bytes(it).to_string().into_bytes()),
            store::Kind::Json => json::Packed::read(conflict.lost).map(json::Json::text),
            _ => None,
        };
        let stored = self.keys.store.db(conflict.db).get(conflict.key);
        self.conflicts.push(protocol::global::Conflict {
            at_ms: self.keys.times().system_now(),
            // The caller knows the sender.
            from: protocol::global::MemberId { region: 0, timeline: 0 },
            db: conflict.db,
            key: shown(conflict.key),
            kind: conflict.kind.name().to_owned(),
            element: shown(conflict.element),
            lost: shown(lost.as_deref().unwrap_or(conflict.lost)),
            kept: text_of(stored, conflict.element).map(|text| shown(&text)),
        });
    }
}

impl Writer<'_> {
    /// The flush of another region. The indexes of this region stay, because the undo in that region could not bring them back.
    fn flush_keys(&mut self, db: u16, flush: &Effect<'_>) -> store::Outcome {
        let is_flushed = |own: u16| own == db || *flush == Effect::FlushAll;
        let indexes = self.keys.store.indexes().filter(|(own, ..)| is_flushed(*own));
        let kept =
            Vec::from_iter(indexes.map(|(db, name, it)| (db, name.to_vec(), it.bytes.clone())));
        let outcome = self.keys.apply_in(db, flush, Flags::NONE);
        for (db, name, definition) in &kept {
            self.keys.apply_in(*db, &Effect::IndexSet { name, definition }, Flags::NONE);
        }
        outcome
    }

    /// Stamps a write in the timeline that has its slot.
    pub(crate) fn stamp(
        &mut self,
        global: &mut Global,
        db: u16,
        effect: &Effect<'_>,
        cause: Cause,
    ) -> Result<(), Refusal> {
        let now = self.now;
        self.in_timelines(global, |shard, writer| {
            shard.write(writer, db, effect, cause, now).map(|()| true)
        })
        .map(drop)
    }

    /// Offers a write to both timelines, which have no slot in common. Returns whether `write` has returned `true`.
    pub(super) fn in_timelines(
        &mut self,
        global: &mut Global,
        write: impl Fn(&mut Shard, &mut Writer<'_>) -> Result<bool, Refusal>,
    ) -> Result<bool, Refusal> {
        let bytes = self.bytes;
        let is_written = write(&mut global.shard, self)?;
        global.count_write(self.bytes - bytes);
        let Some(former) = &mut global.former else { return Ok(is_written) };
        self.is_former = true;
        let written = write(former, self);
        self.is_former = false;
        Ok(written? || is_written)
    }

    /// Stamps one of the effects that build a value of any size. The caller has checked that the slot takes writes.
    pub(crate) fn stamp_anyway(
        &mut self,
        global: &mut Global,
        db: u16,
        effect: &Effect<'_>,
        cause: Cause,
    ) {
        let mut stamped = self.stamp(global, db, effect, cause);
        if stamped == Err(Refusal::TooLarge)
            && let Some((key, text)) = self.keys.edited_text(db, effect)
        {
            let whole = Effect::SetString { key, value: &text, expiry: Expiry::Keep };
            stamped = self.stamp(global, db, &whole, cause);
        }
        stamped.expect("an open slot takes the effects that build a value");
    }
}

impl Keyspace {
    #[inline]
    pub(crate) fn is_global(&self) -> bool {
        self.global.is_some()
    }

    pub(crate) fn global(&self) -> Option<&Global> {
        self.global.as_deref()
    }

    pub(crate) fn global_mut(&mut self) -> Option<&mut Global> {
        self.global.as_deref_mut()
    }

    /// Runs `work` as one atomic group. `None`: the instance is not global.
    pub(crate) fn with_global<T>(
        &mut self,
        work: impl FnOnce(&mut Global, &mut Writer<'_>) -> T,
    ) -> Option<T> {
        let mut global = self.global.take()?;
        self.log.iter_mut().for_each(binlog::Appender::begin_group);
        let buffer = std::mem::take(&mut global.buffer);
        let mut writer = Writer {
            now: global.now(self.times()),
            keys: self,
            is_former: false,
            is_merging: false,
            events: None,
            buffer,
            bytes: 0,
            conflicts: Vec::new(),
            conflict_count: 0,
            mark: None,
            has_released: false,
            region: global.shard.member().region,
            repairs: Vec::new(),
        };
        let result = work(&mut global, &mut writer);
        let Writer { buffer, mark, has_released, repairs, .. } = writer;
        repairs.into_iter().for_each(|bytes| global.count_write(bytes));
        if buffer.capacity() <= BUFFER_BYTES_MAX {
            global.buffer = buffer;
        }
        if has_released {
            global.note_release();
        }
        if let Some((member, stamp)) = mark {
            global.note_mark(member, stamp, self.newest_op());
        }
        self.log.iter_mut().for_each(binlog::Appender::end_group);
        self.global = Some(global);
        Some(result)
    }

    /// The key and the whole string after an `Append` or a `SetRange`. `None`: the effect is of another kind.
    pub(super) fn edited_text<'e>(
        &self,
        db: u16,
        effect: &Effect<'e>,
    ) -> Option<(&'e [u8], Vec<u8>)> {
        let (key, offset, value) = match *effect {
            Effect::Append { key, value } => (key, None, value),
            Effect::SetRange { key, offset, value } => (key, Some(offset as usize), value),
            _ => return None,
        };
        let mut text = text_of(self.store.db(db).get(key), &[]).unwrap_or_default();
        let start = offset.unwrap_or(text.len());
        text.resize(text.len().max(start + value.len()), 0);
        text[start..][..value.len()].copy_from_slice(value);
        Some((key, text))
    }

    /// The timeline that stamps the writes of a key. `None`: the key stays in this region.
    #[inline]
    fn timeline_of(&self, key: &[u8]) -> Option<&Shard> {
        let global = self.global.as_deref()?;
        let mut timelines = std::iter::once(&global.shard).chain(&global.former);
        timelines
            .find(|shard| shard.progress_at(Slot::of(key)).is_some() && shard.filter().shares(key))
    }

    #[inline]
    pub(crate) fn region_of(&self, key: &[u8]) -> Option<Region> {
        self.timeline_of(key).map(|shard| shard.member().region)
    }

    /// Whether this region may expire or evict the key. A read-only region would remove keys that the others use.
    #[inline]
    pub(super) fn may_remove(&self, key: &[u8]) -> bool {
        if self.is_key_locked(key) || self.is_leaving_feed(key) {
            return false;
        }
        let (Some(global), Some(shard)) = (&self.global, self.timeline_of(key)) else {
            return true;
        };
        global.mode == Mode::Writable && !self.only_reads && is_open(shard, key)
    }

    pub(crate) fn is_read_only_region(&self) -> bool {
        self.global().is_some_and(|global| global.mode == Mode::ReadOnly)
    }

    /// Whether all keys come from other regions, which alone decide about evictions.
    pub(crate) fn only_follows(&self) -> bool {
        self.global().is_some_and(|it| it.mode == Mode::ReadOnly && it.shard.filter().0.is_empty())
    }

    /// Whether a due key or field may be removed without a write to it. See [`Shard::is_deadline_final`].
    pub(super) fn may_expire(&self, db: u16, key: &[u8], field: Option<&[u8]>) -> bool {
        let (Some(global), Some(shard)) = (&self.global, self.timeline_of(key)) else {
            return self.may_remove(key);
        };
        let deadline = self.store.db(db).get(key).and_then(|entry| match (field, entry.value()) {
            (Some(field), Value::Hash(hash)) => hash.deadline(field),
            _ => entry.expiry(),
        });
        let waiting = Waiting {
            now: global.now(self.times()),
            read_only: &global.read_only,
            is_memory_short: global.is_memory_short,
        };
        self.may_remove(key)
            && deadline.is_some_and(|at| shard.is_deadline_final(db, key, field, at, waiting))
    }

    /// Why this region does not begin the write now.
    #[inline]
    pub(super) fn refuse_in_region(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
    ) -> Option<ErrorReply> {
        let global = self.global.as_deref()?;
        let refusal = match global.mode {
            Mode::Writable => return None,
            Mode::ReadOnly => Refusal::ReadOnly,
            Mode::ClockOff => Refusal::ClockOff,
        };
        let mut is_shared = matches!(spec.name, "flushall" | "flushdb");
        // Arguments that do not say what their keys are end in an error of the command itself.
        let _ = catalog::keys(spec, args, |at, _| {
            is_shared |= global.shard.filter().shares(args.key(at))
        });
        (is_shared && spec.has(Flag::Write))
            .then(|| if global.has_old_data { OLD_DATA } else { error_of(refusal) })
    }

    /// A flush cannot be stamped while slots are handed over.
    pub(crate) fn check_flush(&self) -> Result<(), ErrorReply> {
        let is_fenced =
            self.global().is_some_and(|it| it.shard.progress().any(|(_, it)| it.is_fenced));
        if is_fenced { Err(error_of(Refusal::Fenced)) } else { Ok(()) }
    }

    /// Writes a note that begins or ends a timeline, and follows it.
    pub(crate) fn write_timeline(&mut self, note: &Note<'_>) {
        let mut bytes = Vec::new();
        note.encode(&mut bytes);
        let effect = Effect::Note { bytes: &bytes };
        self.mark(&effect);
        self.replay_note(&effect, self.newest_op());
    }

    /// Follows an op of the log if it is a note. Stamps that do not fit are dropped, and the region then fetches a copy.
    #[inline]
    pub(crate) fn replay_note(&mut self, effect: &Effect<'_>, op: u64) {
        if let Effect::Note { bytes } = effect
            && let Err(error) = Global::replay(&mut self.global, &self.store, bytes, op)
        {
            tracing::error!(%error, op, "the stamps of the global instance are dropped");
            self.global = None;
        }
    }

    /// The data comes from an image with these stamps.
    pub(crate) fn read_stamps(&mut self, image: Option<&[u8]>) {
        self.global = image
            .and_then(|image| Global::restore(&self.store, &self.transactions.table, image))
            .map(Box::new);
        if image.is_some() && self.global.is_none() {
            tracing::error!(
                "the stamps of the global instance do not fit the checkpoint, and are dropped"
            );
        }
    }
}

/// Slots that move.
impl Keyspace {
    /// Stops the slots at a fence, and writes their stamps into the log for the taking shard.
    pub(crate) fn offer_stamps(&mut self, slots: &SlotSet) {
        self.with_global(|global, writer| {
            for slots in ranges_of(slots) {
                let now = writer.now;
                let image = global.shard.export(writer, &slots, now);
                global.shard.fence(writer, slots.clone(), true);
                let receipts = global.receipts_within(&slots);
                writer.note(&Note::Offer { slots, image: &Global::pack(&image, &receipts) });
            }
        });
    }

    /// Takes the stamps that a giving shard has offered. The slots stay fenced until this shard has them.
    pub(crate) fn take_stamps(&mut self, note: &[u8]) -> Result<(), String> {
        let Ok(Note::Offer { slots, image }) = Note::decode(note) else {
            return Err("a damaged note".to_owned());
        };
        let (image, receipts) = Global::unpack(image).ok_or("damaged stamps")?;
        let taken = self.with_global(|global, writer| {
            global.shard.load(writer, image).map_err(|error| error.to_string())?;
            global.shard.fence(writer, slots, true);
            receipts.into_iter().for_each(|receipt| global.keep_receipt(writer, receipt));
            Ok(())
        });
        taken.unwrap_or_else(|| Err("this shard is not part of the global instance yet".to_owned()))
    }

    /// Lifts the fence of slots that have just become this shard's. `former`: the slots before.
    pub(super) fn open_taken(&mut self, former: Option<&SlotSet>) {
        let (Some(former), Some(own), true) = (former, self.marked_slots(), self.is_global())
        else {
            return;
        };
        let taken: SlotSet = own.iter().filter(|slot| !former.contains(*slot)).collect();
        self.with_global(|global, writer| {
            ranges_of(&taken)
                .into_iter()
                .for_each(|slots| global.shard.fence(writer, slots, false));
        });
    }

    /// Forgets the stamps of fenced slots before their data changes without them.
    pub(super) fn release_unseen(&mut self, effect: &Effect<'_>) {
        let (Some(global), Rule::Merged(key)) = (self.global(), merge::rule(effect)) else {
            return;
        };
        let slot = Slot::of(key).get();
        let stale =
            global.shard.progress().find(|(slots, it)| it.is_fenced && slots.contains(&slot));
        if let Some(slots) = stale.map(|(slots, _)| slots) {
            self.with_global(|global, writer| global.shard.release(writer, slots));
        }
    }
}
