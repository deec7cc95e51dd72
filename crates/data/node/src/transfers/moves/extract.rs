//! The image of some slots, as records that build their keys.
//!
//! ```text
//!   file --chunks--> rdb::Reader --entry or a part of it--> decode --effects--> records
//! ```
//!
//! Invariant: of a large collection, or string, one chunk is in memory as a value, and the records of about one frame.

use base::number::parse_i64;
use base::{Grouping, OpId, Position, UnixMs};
use image::decode;
use store::{Access, Thresholds};
use wire::effect::{Effect, Expiry};
use wire::rdb::load::{Entry, Event, Reader, Value};
use wire::record::{self, Flags, Head, Label};
use wire::shebang::LibraryHeader;

use super::give::SendError;

/// Records are handed over when there are so many bytes of them.
pub(super) const FRAME_BYTES: usize = 256 << 10;
/// Longer strings go in parts of this many bytes.
const STRING_PART_BYTES: usize = 1 << 20;

/// Where records go; they are sealed.
pub(in crate::transfers) type Sink<'s> = dyn FnMut(&[u8]) -> Result<(), SendError> + 's;

/// Reads one image.
pub(in crate::transfers) struct Extract {
    reader: Reader,
    thresholds: Thresholds,
    /// What the usage of keys means.
    access: Access,
    /// What all records have in common.
    head: Head,
    /// What is added to the times in the file, ms.
    lead_ms: i64,
    records: Vec<u8>,
    /// Keys of these slots so far.
    pub(super) keys: u64,
}

impl Extract {
    /// For an image of `bytes` at `position`.
    pub(in crate::transfers) fn new(
        grouping: &Grouping,
        (thresholds, access): (Thresholds, Access),
        position: Position,
        bytes: u64,
    ) -> Extract {
        let mut reader = Reader::new();
        reader.expect(bytes);
        let head = Head {
            opid: OpId::new(position.opid).unwrap_or(OpId::FIRST),
            epoch: position.epoch,
            time: access.now,
            label: Label::default(),
            flags: Flags::NONE,
            db: 0,
        };
        let (lead_ms, records, keys) = (0, Vec::new(), 0);
        let mut extract = Extract { reader, thresholds, access, head, lead_ms, records, keys };
        if !grouping.is_empty() {
            // A new shard has no key groups yet.
            extract.put(0, &Effect::SetGrouping { text: grouping.to_string().as_bytes() });
        }
        extract
    }

    /// Reads on. Whether the image is complete.
    pub(in crate::transfers) fn feed(
        &mut self,
        chunk: &[u8],
        send: &mut Sink<'_>,
    ) -> Result<bool, SendError> {
        self.reader.feed(chunk);
        loop {
            match self.reader.next_event()? {
                Event::NeedMore => break,
                Event::Aux { name, value } if name == image::CLOCK_LEAD.as_bytes() => {
                    self.lead_ms = parse_i64(&value).unwrap_or(0);
                }
                Event::Aux { name, value } => {
                    if let Some((db, effect)) = image::index_of(&name, &value) {
                        self.put(db, &effect);
                    }
                }
                Event::Sizes { .. } => {}
                Event::Function(code) => {
                    let header = LibraryHeader::parse(&code).map_err(SendError::Image)?;
                    self.put(0, &Effect::FunctionLoad { name: &header.name, code: &code });
                }
                Event::Entry(entry) => self.entry(entry, send)?,
                Event::End => {
                    self.hand_over(send)?;
                    return Ok(true);
                }
            }
        }
        if let Some(mut part) = self.reader.take_elements()? {
            let (db, key) = (self.reader.db(), self.reader.key().to_vec());
            self.value(db, &key, &mut part, None, send)?;
        }
        Ok(false)
    }

    fn entry(&mut self, entry: Entry, send: &mut Sink<'_>) -> Result<(), SendError> {
        let Entry { db, key, expire, frequency, idle_seconds, mut value } = entry;
        self.keys += 1;
        let expiry = expire.map(|at| UnixMs(at.0.saturating_add_signed(self.lead_ms)));
        match &value {
            Value::String(bytes) if bytes.len() > STRING_PART_BYTES => {
                self.long_string(db, &key, bytes, send)?;
                self.expire(db, &key, expiry);
            }
            // All of its elements have gone already.
            value if value.is_empty() => self.expire(db, &key, expiry),
            _ => self.value(db, &key, &mut value, expiry, send)?,
        }
        let idle = idle_seconds.map(|idle| u32::try_from(idle).unwrap_or(u32::MAX));
        let clock = match (frequency, idle) {
            (Some(count), _) => Some(self.access.lfu_clock(count)),
            (None, idle) => idle.map(|idle| self.access.idle_clock(idle)),
        };
        if let Some(clock) = clock {
            self.put(db, &Effect::SetClock { key: &key, clock });
        }
        Ok(())
    }

    fn long_string(
        &mut self,
        db: u16,
        key: &[u8],
        bytes: &[u8],
        send: &mut Sink<'_>,
    ) -> Result<(), SendError> {
        let (first, rest) = bytes.split_at(STRING_PART_BYTES);
        self.put(db, &Effect::SetString { key, value: first, expiry: Expiry::Clear });
        for value in rest.chunks(STRING_PART_BYTES) {
            self.hand_over(send)?;
            self.put(db, &Effect::Append { key, value });
        }
        Ok(())
    }

    fn expire(&mut self, db: u16, key: &[u8], expiry: Option<UnixMs>) {
        if let Some(at) = expiry {
            self.put(db, &Effect::ExpireAt { key, at });
        }
    }

    /// A value, or elements that are added to it.
    fn value(
        &mut self,
        db: u16,
        key: &[u8],
        value: &mut Value,
        expiry: Option<UnixMs>,
        send: &mut Sink<'_>,
    ) -> Result<(), SendError> {
        decode::to_shard(value, self.lead_ms);
        let (thresholds, mut sent) = (self.thresholds, Ok(()));
        let is_sound = decode::effects(key, value, expiry, &thresholds, |effect| {
            self.put(db, &effect);
            if self.records.len() >= FRAME_BYTES && sent.is_ok() {
                sent = self.hand_over(send);
            }
        });
        if !is_sound {
            let key = key.escape_ascii();
            return Err(SendError::Image(format!("key \"{key:.100}\" is damaged")));
        }
        sent
    }

    fn put(&mut self, db: u16, effect: &Effect<'_>) {
        let start = record::open(&mut self.records, &Head { db, ..self.head });
        effect.encode(&mut self.records);
        record::close(&mut self.records, start);
    }

    fn hand_over(&mut self, send: &mut Sink<'_>) -> Result<(), SendError> {
        if self.records.is_empty() {
            return Ok(());
        }
        record::seal(&mut self.records);
        let sent = send(&self.records);
        self.records.clear();
        sent
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::Epoch;
    use store::{Graveyard, Kind, Rng, Store};
    use wire::rdb::save::{Head as KeyHead, Usage, Writer};
    use wire::record::Record;

    use super::*;

    fn image() -> Vec<u8> {
        let mut writer = Writer::new(false);
        writer.aux(image::CLOCK_LEAD, b"-1000");
        writer.function(b"#!lua name=lib\n");
        writer.select(1);
        let expire = Some(UnixMs(4_000_000_000_000));
        let head = |key| KeyHead { key, expire, usage: Usage::Idle(77) };
        writer.string(&head(b"bar"), &vec![b'x'; 3 * STRING_PART_BYTES + 5]);
        writer.begin_hash(&head(b"hello"), 20_000);
        for number in 0..20_000 {
            for _ in 0..2 {
                writer.element(wire::listpack::Element::Integer(number));
            }
        }
        writer.finish()
    }

    #[test]
    fn large_values_come_in_parts_and_are_whole_at_the_end() {
        let position = Position { epoch: Epoch(3), opid: 9 };
        let access = Access { now: UnixMs(1_000_000), ..Access::default() };
        let image = image();
        let about = (Thresholds::default(), access);
        let mut extract = Extract::new(&Grouping::NONE, about, position, image.len() as u64);
        let mut store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        store.set_access(access);
        let mut largest: BTreeMap<&str, usize> = BTreeMap::new();
        let mut take = |records: &[u8]| {
            let mut rest = records;
            while !rest.is_empty() {
                let (record, length) = Record::decode(rest).unwrap();
                assert_eq!((record.head.opid.get(), record.head.epoch), (9, Epoch(3)));
                store.apply(record.head.db, &Effect::decode(record.payload).unwrap()).unwrap();
                rest = &rest[length..];
                let record = largest.entry("record").or_default();
                *record = length.max(*record);
            }
            let frame = largest.entry("frame").or_default();
            *frame = records.len().max(*frame);
            Ok(())
        };
        let mut chunks = image.chunks(100_000);
        while !extract.feed(chunks.next().expect("it has an end"), &mut take).unwrap() {}
        assert!(largest["record"] <= STRING_PART_BYTES + 100, "{largest:?}");
        assert!(largest["frame"] <= 2 * STRING_PART_BYTES, "{largest:?}");
        assert_eq!((extract.keys, store.len(), store.libraries().len()), (2, 2, 1));
        let (string, hash) = (store.db(1).get(b"bar").unwrap(), store.db(1).get(b"hello").unwrap());
        assert_eq!((string.kind(), hash.kind()), (Kind::String, Kind::Hash));
        let store::Value::String(text) = string.value() else { unreachable!("as its kind says") };
        assert_eq!(text.len(), 3 * STRING_PART_BYTES + 5);
        let store::Value::Hash(pairs) = hash.value() else { unreachable!("as its kind says") };
        assert_eq!(pairs.len(), 20_000);
        for entry in [string, hash] {
            assert_eq!(entry.expiry(), Some(UnixMs(4_000_000_000_000 - 1000)));
            assert_eq!(access.idle_seconds(entry.clock()), 77);
        }
    }
}
