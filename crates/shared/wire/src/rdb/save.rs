//! Saving: values become the bytes of an RDB file, piece by piece.
//!
//! ```text
//!   Writer::new -> aux* -> (select -> sizes? -> (string | list | set | ...)*)* -> finish
//!                      `- take() at any time: the bytes so far, checksummed, for the file or the link
//!
//!   Writer::for_records -> ... -> take_records() ---.
//!   Writer::for_records -> ... -> take_records() ---+--> Seal::put -> Seal::end       a file of several writers' records
//! ```
//!
//! Invariants
//! - Every byte leaves through `take`, `take_records` or `finish` exactly once, in order, and is in the checksum.
//! - The writer never holds more than was written since the last `take`.

mod seal;
mod stream;

use base::UnixMs;
use base::number::parse_i64;

pub use seal::{Records, Seal};
pub use stream::Totals;

use super::lzf::Compressor;
use super::{
    Crc64, FIELD_DEADLINES, FIELD_DEADLINES_BYTES, VERSION, VERSION_OF_DEADLINES, container, kind,
    length, module, opcode,
};
use crate::listpack::{Element, Listpack};

/// Strings up to this length are not worth compressing (as Redis).
const COMPRESS_BYTES_MIN: usize = 21;

/// What precedes a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head<'a> {
    pub key: &'a [u8],
    pub expire: Option<UnixMs>,
    pub usage: Usage,
}

/// What is known of the use of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Usage {
    Unknown,
    /// Seconds since the last use.
    Idle(u64),
    /// The logarithmic count of LFU policies.
    Frequency(u8),
}

/// One node of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListNode<'a> {
    Packed(&'a Listpack),
    /// One item that is too large for a listpack.
    Plain(&'a [u8]),
}

/// Writes one RDB file, or one DUMP payload.
#[derive(Debug)]
pub struct Writer {
    out: Vec<u8>,
    crc: Crc64,
    strings: StringEncoder,
    form: Form,
    /// The version of RDB that knows everything that was written.
    version: u16,
}

/// What the bytes are to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    File,
    /// A part of a file, for a [`Seal`].
    Records,
    /// One value, without its key.
    Dump,
    /// The same, in types that Redis 7.0 knows.
    OldDump,
}

impl Writer {
    /// Writes the header. `is_compressing`: strings above 20 bytes go through LZF (`rdbcompression`).
    pub fn new(is_compressing: bool) -> Writer {
        let header = format!("REDIS{VERSION:04}").into_bytes();
        Writer::begin(header, is_compressing, Form::File)
    }

    /// Writes a DUMP payload: one value must follow, whose head is left out.
    pub fn for_dump() -> Writer {
        Writer::begin(Vec::new(), true, Form::Dump)
    }

    /// As [`Writer::for_dump`], for servers since Redis 7.0: when consumers of a stream were last active is not in it.
    pub fn for_old_dump() -> Writer {
        Writer::begin(Vec::new(), true, Form::OldDump)
    }

    /// Writes a part of a file, whose bytes go through a [`Seal`]. `is_compressing`: where long strings are is noted, so that
    /// the seal can compress them.
    pub fn for_records(is_compressing: bool) -> Writer {
        let mut writer = Writer::begin(Vec::new(), false, Form::Records);
        if is_compressing {
            writer.strings.packing = Packing::Later(Vec::new());
        }
        writer
    }

    fn begin(out: Vec<u8>, is_compressing: bool, form: Form) -> Writer {
        let packing = if is_compressing { Packing::Now(Packer::default()) } else { Packing::Never };
        Writer {
            out,
            crc: Crc64::default(),
            strings: StringEncoder { packing },
            form,
            version: VERSION,
        }
    }

    /// Whether it is a DUMP payload that is written.
    pub fn is_payload(&self) -> bool {
        matches!(self.form, Form::Dump | Form::OldDump)
    }

    /// Bytes that wait for `take`.
    pub fn pending_bytes(&self) -> usize {
        self.out.len()
    }

    /// The bytes written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        self.crc.update(&self.out);
        std::mem::take(&mut self.out)
    }

    /// The records written since the last call, for [`Seal::put`].
    ///
    /// They may wait for a disk, so they take no more memory than they need.
    pub fn take_records(&mut self) -> Records {
        let mut strings = match &mut self.strings.packing {
            Packing::Later(strings) => std::mem::take(strings),
            Packing::Now(_) | Packing::Never => Vec::new(),
        };
        let mut bytes = std::mem::take(&mut self.out);
        bytes.shrink_to_fit();
        strings.shrink_to_fit();
        Records { bytes, strings }
    }

    /// Ends the file, or the payload, and returns its last bytes.
    pub fn finish(mut self) -> Vec<u8> {
        match self.form {
            Form::File | Form::Records => self.out.push(opcode::EOF),
            Form::Dump | Form::OldDump => {
                self.out.extend_from_slice(&self.version.to_le_bytes());
            }
        }
        let mut last = self.take();
        last.extend_from_slice(&self.crc.value().to_le_bytes());
        last
    }

    /// A fact about the file; readers skip those that they do not know.
    pub fn aux(&mut self, name: &str, value: &[u8]) {
        self.out.push(opcode::AUX);
        self.strings.put(&mut self.out, name.as_bytes());
        self.strings.put(&mut self.out, value);
    }

    /// A library of functions.
    pub fn function(&mut self, code: &[u8]) {
        self.out.push(opcode::FUNCTION);
        self.strings.put(&mut self.out, code);
    }

    /// What follows belongs to this database.
    pub fn select(&mut self, db: u16) {
        self.out.push(opcode::SELECT_DB);
        put_length(&mut self.out, u64::from(db));
    }

    /// How many keys the selected database has, and how many of them expire, so that a reader can size its
    /// tables.
    pub fn sizes(&mut self, keys: u64, expiries: u64) {
        self.out.push(opcode::RESIZE_DB);
        put_length(&mut self.out, keys);
        put_length(&mut self.out, expiries);
    }

    pub fn string(&mut self, head: &Head<'_>, value: &[u8]) {
        self.head(head, kind::STRING);
        self.strings.put(&mut self.out, value);
    }

    pub fn integer(&mut self, head: &Head<'_>, value: i64) {
        self.head(head, kind::STRING);
        self.strings.put_integer(&mut self.out, value);
    }

    /// Exactly `bytes` bytes must follow, by [`raw`](Self::raw): a string that is written piece by piece.
    pub fn begin_string(&mut self, head: &Head<'_>, bytes: usize) {
        self.head(head, kind::STRING);
        put_length(&mut self.out, bytes as u64);
    }

    /// A piece of a string.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Exactly `nodes` calls of [`list_node`](Self::list_node) must follow.
    pub fn begin_list(&mut self, head: &Head<'_>, nodes: usize) {
        self.head(head, kind::LIST_QUICKLIST_2);
        put_length(&mut self.out, nodes as u64);
    }

    pub fn list_node(&mut self, node: ListNode<'_>) {
        let (container, bytes) = match node {
            ListNode::Plain(bytes) => (container::PLAIN, bytes),
            ListNode::Packed(listpack) => (container::PACKED, listpack.as_bytes()),
        };
        put_length(&mut self.out, container);
        self.strings.put(&mut self.out, bytes);
    }

    /// `bytes` is an intset in its own format.
    pub fn set_intset(&mut self, head: &Head<'_>, bytes: &[u8]) {
        self.head(head, kind::SET_INTSET);
        self.strings.put(&mut self.out, bytes);
    }

    /// Field, value, field, value, ...
    pub fn hash_listpack(&mut self, head: &Head<'_>, listpack: &Listpack) {
        self.head(head, kind::HASH_LISTPACK);
        self.strings.put(&mut self.out, listpack.as_bytes());
    }

    /// Member, score as text, member, score, ... in the order of the set.
    pub fn zset_listpack(&mut self, head: &Head<'_>, listpack: &Listpack) {
        self.head(head, kind::ZSET_LISTPACK);
        self.strings.put(&mut self.out, listpack.as_bytes());
    }

    /// Exactly `count` calls of [`element`](Self::element) must follow. Sets in a listpack are written so
    /// too, as Redis 7.0 knows no other form.
    pub fn begin_set(&mut self, head: &Head<'_>, count: usize) {
        self.head(head, kind::SET);
        put_length(&mut self.out, count as u64);
    }

    /// Exactly `count` times field and value must follow, each as an [`element`](Self::element).
    pub fn begin_hash(&mut self, head: &Head<'_>, count: usize) {
        self.head(head, kind::HASH);
        put_length(&mut self.out, count as u64);
    }

    /// Deadlines of fields of the hash that comes next in a file, and is written as if it had none: Redis then holds its
    /// fields until somebody deletes them.
    pub fn field_deadlines<'f>(&mut self, deadlines: impl Iterator<Item = (UnixMs, &'f [u8])>) {
        let mut told = FieldDeadlines::default();
        for (at, field) in deadlines {
            told.add(at, field);
            if told.is_full() {
                self.put_field_deadlines(&mut told);
            }
        }
        self.put_field_deadlines(&mut told);
    }

    /// The same for some of them; no more than [are full](FieldDeadlines::is_full).
    pub fn put_field_deadlines(&mut self, told: &mut FieldDeadlines) {
        if !told.0.is_empty() {
            self.aux(FIELD_DEADLINES, &told.0);
            told.0.clear();
        }
    }

    /// For payloads. Field, value, deadline (0: none), field, ...; `earliest` is the first of the deadlines.
    pub fn volatile_hash_listpack(
        &mut self,
        head: &Head<'_>,
        earliest: UnixMs,
        listpack: &Listpack,
    ) {
        self.version = VERSION_OF_DEADLINES;
        self.head(head, kind::HASH_LISTPACK_EX);
        self.out.extend_from_slice(&earliest.0.to_le_bytes());
        self.strings.put(&mut self.out, listpack.as_bytes());
    }

    /// For payloads. Exactly `count` times a [`deadline`](Self::deadline), a field and its value must follow.
    pub fn begin_volatile_hash(&mut self, head: &Head<'_>, earliest: UnixMs, count: usize) {
        self.version = VERSION_OF_DEADLINES;
        self.head(head, kind::HASH_METADATA);
        self.out.extend_from_slice(&earliest.0.to_le_bytes());
        put_length(&mut self.out, count as u64);
    }

    /// When the field that follows expires; `earliest` as when the hash was begun.
    pub fn deadline(&mut self, earliest: UnixMs, at: Option<UnixMs>) {
        put_length(&mut self.out, at.map_or(0, |at| at.0 - earliest.0 + 1));
    }

    /// Exactly `count` times an [`element`](Self::element) and its [`score`](Self::score) must follow. Redis
    /// writes the highest score first, so that its readers always insert at the front.
    pub fn begin_zset(&mut self, head: &Head<'_>, count: usize) {
        self.head(head, kind::ZSET_2);
        put_length(&mut self.out, count as u64);
    }

    /// A call of [`json`](Self::json) or [`bloom`](Self::bloom) must follow.
    pub fn begin_typed(&mut self, head: &Head<'_>) {
        self.head(head, kind::MODULE_2);
    }

    /// `bits` has the bytes of each layer.
    pub fn bloom(&mut self, header: &crate::bloom::Header, bits: impl Iterator<Item = Vec<u8>>) {
        let number = |out: &mut Vec<u8>, number: u64| {
            put_length(out, module::UNSIGNED);
            put_length(out, number);
        };
        let double = |out: &mut Vec<u8>, number: f64| {
            put_length(out, module::DOUBLE);
            out.extend(number.to_le_bytes());
        };
        let out = &mut self.out;
        put_length(out, module::BLOOM);
        for it in [
            header.items,
            header.layers.len() as u64,
            header.options.into(),
            header.expansion.into(),
        ] {
            number(out, it);
        }
        for (layer, bits) in header.layers.iter().zip(bits) {
            number(out, layer.capacity);
            double(out, layer.error);
            number(out, layer.hashes.into());
            double(out, layer.bits_per_item);
            number(out, layer.bits);
            number(out, layer.power.into());
            put_length(out, module::STRING);
            self.strings.put(out, &bits);
            number(out, layer.items);
        }
        put_length(out, module::END);
    }

    pub fn json(&mut self, text: &[u8]) {
        put_length(&mut self.out, module::JSON);
        put_length(&mut self.out, module::STRING);
        self.strings.put(&mut self.out, text);
        put_length(&mut self.out, module::END);
    }

    pub fn element(&mut self, element: Element<'_>) {
        match element {
            Element::Integer(value) => self.strings.put_integer(&mut self.out, value),
            Element::Bytes(bytes) => self.strings.put(&mut self.out, bytes),
        }
    }

    pub fn score(&mut self, score: f64) {
        self.out.extend_from_slice(&score.to_le_bytes());
    }

    fn head(&mut self, head: &Head<'_>, kind: u8) {
        if self.is_payload() {
            self.out.push(kind);
            return;
        }
        if let Some(at) = head.expire {
            self.out.push(opcode::EXPIRE_MS);
            self.out.extend_from_slice(&at.0.to_le_bytes());
        }
        match head.usage {
            Usage::Unknown => {}
            Usage::Idle(seconds) => {
                self.out.push(opcode::IDLE);
                put_length(&mut self.out, seconds);
            }
            Usage::Frequency(count) => self.out.extend([opcode::FREQ, count]),
        }
        self.out.push(kind);
        self.strings.put(&mut self.out, head.key);
    }
}

/// Deadlines of fields on their way into a file.
#[derive(Debug, Default)]
pub struct FieldDeadlines(Vec<u8>);

impl FieldDeadlines {
    pub fn add(&mut self, at: UnixMs, field: &[u8]) {
        let length = u32::try_from(field.len()).expect("no string is longer than 2 GiB");
        self.0.extend_from_slice(&at.0.to_le_bytes());
        self.0.extend_from_slice(&length.to_le_bytes());
        self.0.extend_from_slice(field);
    }

    /// Whether they must be written before the next is added.
    pub fn is_full(&self) -> bool {
        self.0.len() >= FIELD_DEADLINES_BYTES
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

/// Finds the shortest form of strings.
#[derive(Debug)]
struct StringEncoder {
    packing: Packing,
}

/// What happens to long strings.
#[derive(Debug)]
enum Packing {
    Never,
    Now(Packer),
    /// Where they are.
    Later(Vec<LongString>),
}

/// A string in bytes that were written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LongString {
    /// Where its length stands, and behind it the string.
    start: usize,
    /// Where the string ends.
    end: usize,
    bytes: usize,
}

/// Compresses strings one by one.
#[derive(Debug, Default)]
struct Packer {
    /// Made for the first string: it takes 32 KiB, and few payloads of DUMP need it.
    compressor: Option<Compressor>,
    /// The compressed form, whose length must precede it in the file.
    packed: Vec<u8>,
}

impl Packer {
    /// Compresses a string, for [`put`](Self::put). `false`: it would not become shorter.
    fn pack(&mut self, bytes: &[u8]) -> bool {
        self.packed.clear();
        self.compressor.get_or_insert_default().compress(bytes, &mut self.packed)
    }

    /// Appends the string that was compressed last; it had `bytes` bytes.
    fn put(&self, out: &mut Vec<u8>, bytes: usize) {
        out.push(length::LZF);
        put_length(out, self.packed.len() as u64);
        put_length(out, bytes as u64);
        out.extend_from_slice(&self.packed);
    }
}

impl StringEncoder {
    fn put(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        // The longest text of a 32-bit integer has 11 bytes.
        let integer = if bytes.len() <= 11 { parse_i64(bytes) } else { None };
        if integer.is_some_and(|value| put_small_integer(out, value)) {
            return;
        }
        let start = out.len();
        if bytes.len() >= COMPRESS_BYTES_MIN
            && let Packing::Now(packer) = &mut self.packing
            && packer.pack(bytes)
        {
            packer.put(out, bytes.len());
            return;
        }
        put_length(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
        if bytes.len() >= COMPRESS_BYTES_MIN
            && let Packing::Later(strings) = &mut self.packing
        {
            strings.push(LongString { start, end: out.len(), bytes: bytes.len() });
        }
    }

    fn put_integer(&mut self, out: &mut Vec<u8>, value: i64) {
        if !put_small_integer(out, value) {
            let mut buffer = itoa::Buffer::new();
            let text = buffer.format(value).as_bytes();
            put_length(out, text.len() as u64);
            out.extend_from_slice(text);
        }
    }
}

/// `false`: the value needs more than 32 bits and has no special form.
fn put_small_integer(out: &mut Vec<u8>, value: i64) -> bool {
    if let Ok(value) = i8::try_from(value) {
        out.push(length::INT_8);
        out.extend_from_slice(&value.to_le_bytes());
    } else if let Ok(value) = i16::try_from(value) {
        out.push(length::INT_16);
        out.extend_from_slice(&value.to_le_bytes());
    } else if let Ok(value) = i32::try_from(value) {
        out.push(length::INT_32);
        out.extend_from_slice(&value.to_le_bytes());
    } else {
        return false;
    }
    true
}

fn put_length(out: &mut Vec<u8>, value: u64) {
    if value < 1 << 6 {
        out.push(value as u8);
    } else if value < 1 << 14 {
        out.extend_from_slice(&[length::BITS_14 | (value >> 8) as u8, (value & 0xff) as u8]);
    } else if let Ok(value) = u32::try_from(value) {
        out.push(length::BITS_32);
        out.extend_from_slice(&value.to_be_bytes());
    } else {
        out.push(length::BITS_64);
        out.extend_from_slice(&value.to_be_bytes());
    }
}
