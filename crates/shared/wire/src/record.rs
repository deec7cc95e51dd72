//! A record of the binlog: one effect with its place in history.
//!
//! ```text
//!   0      4       8      16      24        32        36      44      45   47
//!   ┌ len  ┬ crc   ┬ opid ┬ epoch ┬ time_ms ┬ purpose ┬ stamp ┬ flags ┬ db ┬ payload ┐
//!   │ u32  │ u32   │ u64  │ u64   │ u64     │ u32     │ u64   │ u8    │ u16│ ...     │
//!   └──────┴───────┴──────┴───────┴─────────┴─────────┴───────┴───────┴────┴─────────┘
//! ```
//!
//! Little-endian. `len` counts the whole record; `crc` is the CRC-32C of everything behind it.
//!
//! Invariants
//! - A record is open (no CRC yet) between [`open`] and [`seal`]; only sealed bytes leave the process
//!   that made them, and those never change again: replicas store the very bytes of the master.
//! - The bytes `00 00 00 00` and `ff ff ff f0..=ff` never start a record: a log may use them as marks.

use base::{Epoch, OpId, ShardId, UnixMs};

/// Bytes in front of the payload.
pub const HEADER_BYTES: usize = 47;

/// Largest record, bytes. A client's command is bounded by its query buffer (1 GiB), and an effect is
/// hardly larger than the command; twice that leaves room and still fits every 32-bit length.
pub const RECORD_BYTES_MAX: usize = 2 << 30;

/// Offset of the first byte that the CRC covers.
const COVERED_FROM: usize = 8;
const PURPOSE_AT: usize = 32;
const FLAGS_AT: usize = 44;

/// What is special about a record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Flags(u8);

impl Flags {
    pub const NONE: Flags = Flags(0);
    /// The atomic group goes on: the next record belongs to it, and no cut may fall between.
    pub const MORE: Flags = Flags(1);
    /// The key was removed because its time had come, not because a client asked.
    pub const EXPIRED: Flags = Flags(2);
    /// The key was removed to free memory.
    pub const EVICTED: Flags = Flags(4);

    const KNOWN: u8 = 7;

    #[must_use]
    pub fn with(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    pub fn contains(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn bits(self) -> u8 {
        self.0
    }
}

/// Why a record was written. Only change feeds ask: every record is applied in the same way.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Purpose(u32);

impl Purpose {
    /// A feed cannot say what the record means. Versions before 0.6.0 wrote only such records.
    pub const UNKNOWN: Purpose = Purpose(0);
    /// A final change of the data.
    pub const WRITE: Purpose = Purpose(1);
    /// A write of a transaction over shards, whose outcome is in a later record.
    pub const TENTATIVE: Purpose = Purpose(2);
    /// Takes a tentative write back.
    pub const UNDO: Purpose = Purpose(3);
    /// Clients see no change: a mark, or a key on its way to another shard.
    pub const INTERNAL: Purpose = Purpose(4);
    const HANDOVER: u8 = 5;

    /// The shard is about to get slots from `giver`, whose log has the earlier changes of those slots.
    /// The record keeps the lower 24 bits of the giver's number.
    pub fn handover(giver: ShardId) -> Purpose {
        Purpose(giver.0 << 8 | u32::from(Purpose::HANDOVER))
    }

    pub fn is_handover(self) -> bool {
        self.0.to_le_bytes()[0] == Purpose::HANDOVER
    }
}

/// Orders records across shards: 44 bits of Unix milliseconds, and a counter of 20 bits (a hybrid logical clock).
///
/// The stamps of a log rise. So do the stamps of one key, also when the key moves to another shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Stamp(pub u64);

impl Stamp {
    pub const COUNTER_BITS: u32 = 20;

    /// Later than the records before `time`, and earlier than the records from `time` on.
    #[inline]
    pub fn before(time: UnixMs) -> Stamp {
        // The highest times are left out, so that no counter overflows.
        Stamp(
            time.0.min((u64::MAX >> Stamp::COUNTER_BITS) - u64::from(u32::MAX))
                << Stamp::COUNTER_BITS,
        )
    }

    pub fn time(self) -> UnixMs {
        UnixMs(self.0 >> Stamp::COUNTER_BITS)
    }
}

/// The newest stamps of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NewestStamps {
    pub of_any: Stamp,
    /// Of a record that is not [`Purpose::INTERNAL`]. A feed that has come this far lacks nothing.
    pub of_change: Stamp,
}

impl NewestStamps {
    /// Takes note of the next record.
    #[inline]
    pub fn note(&mut self, label: Label) {
        self.of_any = label.stamp;
        if label.purpose != Purpose::INTERNAL {
            self.of_change = label.stamp;
        }
    }
}

/// What change feeds need to know about a record. Versions before 0.6.0 write zeros, and read past the label.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Label {
    pub purpose: Purpose,
    pub stamp: Stamp,
}

/// Everything about a record but its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    pub opid: OpId,
    /// Epoch of the master that wrote it.
    pub epoch: Epoch,
    /// The master's wall clock when it executed the command.
    pub time: UnixMs,
    pub label: Label,
    pub flags: Flags,
    pub db: u16,
}

impl Head {
    /// The label, with a stamp made from the time if an older version wrote the record.
    #[inline]
    pub fn dated_label(&self) -> Label {
        match self.label.stamp {
            Stamp(0) => Label { stamp: Stamp::before(self.time), ..self.label },
            _ => self.label,
        }
    }
}

/// A sealed record, borrowed from the bytes it was found in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record<'a> {
    pub head: Head,
    /// An encoded [`crate::effect::Effect`]; its own decoder judges it.
    pub payload: &'a [u8],
}

/// Bytes that are not a whole, sound record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// Sound so far, but the end is missing: a torn write, or a read that must go on.
    #[error("record is cut off: {have} of {needed} bytes")]
    Torn { needed: usize, have: usize },
    #[error("length {0} is not that of a record")]
    BadLength(u32),
    #[error("checksum is {computed:08x}, the record says {stored:08x}")]
    BadCrc { stored: u32, computed: u32 },
    /// The checksum is right, but a newer or foreign program wrote something this one does not know.
    #[error("record of another format: {0}")]
    Foreign(&'static str),
}

impl<'a> Record<'a> {
    /// Reads the record at the front of `input`, and how many bytes it takes.
    pub fn decode(input: &'a [u8]) -> Result<(Record<'a>, usize), RecordError> {
        let length = length(input)?;
        let Some(bytes) = input.get(..length) else {
            return Err(RecordError::Torn { needed: length, have: input.len() });
        };
        let stored = u32_at(bytes, 4);
        let computed = crc32c::crc32c(&bytes[COVERED_FROM..]);
        if stored != computed {
            return Err(RecordError::BadCrc { stored, computed });
        }
        Ok((Record { head: head(bytes)?, payload: &bytes[HEADER_BYTES..] }, length))
    }
}

/// The records in `bytes`, which [`Record::decode`] has accepted before. Computes no checksum again.
pub fn checked(mut bytes: &[u8]) -> impl Iterator<Item = Record<'_>> + Clone {
    const CHECKED: &str = "the records were checked";
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let record = bytes.split_off(..length(bytes).expect(CHECKED)).expect(CHECKED);
        Some(Record { head: head(record).expect(CHECKED), payload: &record[HEADER_BYTES..] })
    })
}

/// Length in bytes of the record at the front of `input`, of which its first four bytes must be there.
pub fn length(input: &[u8]) -> Result<usize, RecordError> {
    if input.len() < 4 {
        return Err(RecordError::Torn { needed: HEADER_BYTES, have: input.len() });
    }
    let length = u32_at(input, 0);
    match usize::try_from(length) {
        Ok(bytes) if (HEADER_BYTES..=RECORD_BYTES_MAX).contains(&bytes) => Ok(bytes),
        _ => Err(RecordError::BadLength(length)),
    }
}

/// The facts of a record whose header bytes are all there; the checksum is not looked at.
pub fn head(header: &[u8]) -> Result<Head, RecordError> {
    if header.len() < HEADER_BYTES {
        return Err(RecordError::Torn { needed: HEADER_BYTES, have: header.len() });
    }
    let opid = OpId::new(u64_at(header, 8)).ok_or(RecordError::Foreign("its OpID is zero"))?;
    let flags = header[FLAGS_AT];
    if flags & !Flags::KNOWN != 0 {
        return Err(RecordError::Foreign("it carries unknown flags"));
    }
    let db = u16::from_le_bytes([header[45], header[46]]);
    if db >= base::limits::DATABASES_MAX {
        return Err(RecordError::Foreign("its db number is too large"));
    }
    Ok(Head {
        opid,
        epoch: Epoch(u64_at(header, 16)),
        time: UnixMs(u64_at(header, 24)),
        label: Label {
            purpose: Purpose(u32_at(header, PURPOSE_AT)),
            stamp: Stamp(u64_at(header, 36)),
        },
        flags: Flags(flags),
        db,
    })
}

/// Appends the header of a record whose payload the caller appends next; returns where it starts.
#[inline]
pub fn open(out: &mut Vec<u8>, head: &Head) -> usize {
    let start = out.len();
    let mut header = [0u8; HEADER_BYTES];
    header[8..16].copy_from_slice(&head.opid.get().to_le_bytes());
    header[16..24].copy_from_slice(&head.epoch.0.to_le_bytes());
    header[24..32].copy_from_slice(&head.time.0.to_le_bytes());
    header[PURPOSE_AT..36].copy_from_slice(&head.label.purpose.0.to_le_bytes());
    header[36..44].copy_from_slice(&head.label.stamp.0.to_le_bytes());
    header[FLAGS_AT] = head.flags.0;
    header[45..47].copy_from_slice(&head.db.to_le_bytes());
    out.extend_from_slice(&header);
    start
}

/// Fixes the length of the open record that runs from `start` to the end of `out`.
///
/// Panics when it is larger than [`RECORD_BYTES_MAX`]: the command had to refuse that.
#[inline]
pub fn close(out: &mut [u8], start: usize) {
    let length = out.len() - start;
    assert!(length <= RECORD_BYTES_MAX, "a record of {length} bytes");
    let length = u32::try_from(length).expect("RECORD_BYTES_MAX fits 32 bits");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Marks the closed, not yet sealed record at `start` as the last of its group.
#[inline]
pub fn end_group(out: &mut [u8], start: usize) {
    out[start + FLAGS_AT] &= !Flags::MORE.0;
}

/// Gives another purpose to the closed records in `out`, which are not sealed yet.
pub fn set_purpose(mut out: &mut [u8], purpose: Purpose) {
    while let Ok(length) = length(out) {
        let record = out.split_off_mut(..length).expect("only closed records are in here");
        record[PURPOSE_AT..PURPOSE_AT + 4].copy_from_slice(&purpose.0.to_le_bytes());
    }
}

/// Seals every closed record in `out`: computes its checksum.
pub fn seal(out: &mut [u8]) {
    let mut rest = out;
    while !rest.is_empty() {
        let length = length(rest).expect("only closed records are in here");
        let (record, behind) = rest.split_at_mut(length);
        let crc = crc32c::crc32c(&record[COVERED_FROM..]);
        record[4..8].copy_from_slice(&crc.to_le_bytes());
        rest = behind;
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("the caller checked the length"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("the caller checked the length"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(flags: Flags) -> Head {
        Head {
            opid: OpId::new(0x0102_0304_0506_0708).unwrap(),
            epoch: Epoch(9),
            time: UnixMs(1_700_000_000_123),
            label: Label { purpose: Purpose::handover(ShardId(7)), stamp: Stamp(99) },
            flags,
            db: 255,
        }
    }

    fn sealed(flags: Flags, payload: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let start = open(&mut out, &sample(flags));
        out.extend_from_slice(payload);
        close(&mut out, start);
        seal(&mut out);
        out
    }

    #[test]
    fn a_record_round_trips_and_tells_its_length() {
        let mut bytes = sealed(Flags::MORE.with(Flags::EXPIRED), b"payload");
        bytes.extend_from_slice(b"next");
        let (record, length) = Record::decode(&bytes).unwrap();
        assert_eq!(record.head, sample(Flags::MORE.with(Flags::EXPIRED)));
        assert_eq!((record.payload, length), (b"payload".as_slice(), HEADER_BYTES + 7));
    }

    #[test]
    fn layout_is_fixed() {
        let bytes = sealed(Flags::EVICTED, b"\xaa");
        assert_eq!(bytes[..4], [48, 0, 0, 0]);
        assert_eq!(bytes[8..16], [8, 7, 6, 5, 4, 3, 2, 1]);
        assert_eq!(bytes[32..44], [5, 7, 0, 0, 99, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(bytes[44..], [4, 255, 0, 0xaa]);
    }

    #[test]
    fn every_prefix_is_torn_and_every_flipped_bit_is_seen() {
        let bytes = sealed(Flags::NONE, b"some payload");
        for cut in 0..bytes.len() {
            let error = Record::decode(&bytes[..cut]).unwrap_err();
            assert!(matches!(error, RecordError::Torn { .. }), "cut at {cut}: {error}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut wrong = bytes.clone();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(Record::decode(&wrong).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn foreign_bytes_are_told_from_damage() {
        assert_eq!(Record::decode(&[0; 100]), Err(RecordError::BadLength(0)));
        assert_eq!(Record::decode(&[0xff; 100]), Err(RecordError::BadLength(u32::MAX)));
        let mut unknown = sealed(Flags::NONE, b"");
        unknown[FLAGS_AT] = 0x80;
        seal(&mut unknown);
        assert!(matches!(Record::decode(&unknown), Err(RecordError::Foreign(_))));
    }

    #[test]
    fn the_end_of_a_group_loses_its_flag_before_the_seal() {
        let mut out = Vec::new();
        for _ in 0..2 {
            let start = open(&mut out, &sample(Flags::MORE));
            close(&mut out, start);
        }
        end_group(&mut out, HEADER_BYTES);
        seal(&mut out);
        let (first, length) = Record::decode(&out).unwrap();
        let (second, _) = Record::decode(&out[length..]).unwrap();
        assert!(first.head.flags.contains(Flags::MORE));
        assert!(!second.head.flags.contains(Flags::MORE));
    }
}
