//! Frames: what flows on a replication link once its handshake is over.
//!
//! ```text
//!   frame      len u32 | crc u32 | kind u8 | payload (len bytes)      integers little-endian
//!              crc = CRC-32C of kind and payload
//!
//!   master to replica                            replica to master
//!     1 records         whole binlog records       16 ack    applied u64 | written u64 | fsynced u64
//!     2 heartbeat       epoch u64 | opid u64 | unix ms u64
//!     3 snapshot chunk  bytes of the RDB file, in order          both ways
//!     6 waiting         place u64 | eta ms u64                     32 close  reason (UTF-8)
//!                       | done u64 | total u64
//!     7 snapshot begin  epoch u64 | opid u64 | bytes u64 | offset u64 | why u64
//!     8 snapshot end    epoch u64 | opid u64 | bytes u64 | crc u64
//!     9 ask             epoch u64 | tick u64 | ttl ms u64    17 promise  tick u64
//!    10 pace            delay ms u64
//!    11 bare records    as 1, but crc covers kind and len: each record has its own checksum
//!    12 padding         zeros
//!     (4 and 5 were heads and ends of snapshots that could not be resumed)
//! ```
//!
//! Invariants
//! - Kinds are never reused. A frame of an unknown kind ends the link, so a newer kind is sent only if the
//!   handshake has asked for that kind.
//! - `decode` looks at a cut-off frame's header only, so growing a buffer for a large frame costs nothing,
//!   and it borrows the payload.

use base::{Epoch, Position, Tick, UnixMs};

/// Bytes before the payload.
pub const HEADER_BYTES: usize = 9;
/// Largest payload, bytes: above the largest record, which holds one effect of a few 512 MiB strings.
pub const PAYLOAD_BYTES_MAX: usize = 2 << 30;
/// Longest reason in a close frame, bytes; longer ones are cut.
pub const REASON_BYTES_MAX: usize = 1024;

mod kind {
    pub(super) const RECORDS: u8 = 1;
    pub(super) const HEARTBEAT: u8 = 2;
    pub(super) const SNAPSHOT_CHUNK: u8 = 3;
    pub(super) const WAITING: u8 = 6;
    pub(super) const SNAPSHOT_BEGIN: u8 = 7;
    pub(super) const SNAPSHOT_END: u8 = 8;
    pub(super) const ASK: u8 = 9;
    pub(super) const PACE: u8 = 10;
    pub(super) const BARE_RECORDS: u8 = 11;
    pub(super) const PADDING: u8 = 12;
    pub(super) const STREAM_BEGIN: u8 = 13;
    pub(super) const ACK: u8 = 16;
    pub(super) const PROMISE: u8 = 17;
    pub(super) const CLOSE: u8 = 32;
}

/// How far a replica came: OpIDs, 0 for "nothing yet".
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ack {
    /// Newest op in the replica's memory.
    pub applied: u64,
    /// Newest op in the replica's log file.
    pub written: u64,
    /// Newest op that the replica's disk holds for certain.
    pub fsynced: u64,
}

/// One frame, borrowed from the link's buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame<'a> {
    /// Raw bytes of one or more whole records, OpIDs consecutive. The receiver must check each record.
    Records(&'a [u8]),
    /// The master lives, and its log reaches up to `newest`.
    Heartbeat {
        newest: Position,
        at: UnixMs,
    },
    /// There is no snapshot to send yet. With a `place` (1: the next) the replica waits for its turn, in about `eta_ms`
    /// (0: unknown), and `done` grows with what others are sent; without one a snapshot is being made, `done` keys of `total`.
    Waiting {
        place: u64,
        eta_ms: u64,
        done: u64,
        total: u64,
    },
    /// A snapshot at `position` that is `bytes` long follows in chunks, without its first `offset` bytes. `why` is
    /// a code of both ends: what became of the part that the replica said to have.
    SnapshotBegin {
        position: Position,
        bytes: u64,
        offset: u64,
        why: u64,
    },
    /// A snapshot at `position` follows in chunks while it is being made. Its data takes `memory_bytes` at the master.
    StreamBegin {
        position: Position,
        memory_bytes: u64,
    },
    SnapshotChunk(&'a [u8]),
    /// The snapshot is complete: it is `bytes` long, stands at `position`, and `crc` is the CRC-32C of all of it.
    SnapshotEnd {
        position: Position,
        bytes: u64,
        crc: u32,
    },
    /// The master of `epoch`, on its own clock at `at`, wants to be sure that the replica will not take its place for `ttl_ms`.
    Ask {
        epoch: Epoch,
        at: Tick,
        ttl_ms: u64,
    },
    /// From now on the replica may leave records in its socket for this long, to apply more records at once.
    Pace {
        delay_ms: u64,
    },
    /// This many bytes without meaning. They end the pause of a replica that waits for more bytes.
    Padding(usize),
    Ack(Ack),
    /// What was asked for at `at` is promised.
    Promise {
        at: Tick,
    },
    /// The sender closes the link, and why.
    Close {
        reason: &'a str,
    },
}

/// Bytes that are no frame: the link must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    #[error("frame of {0} bytes is larger than {PAYLOAD_BYTES_MAX}")]
    TooLarge(u32),
    #[error("frame's checksum is {found:#010x}, its header says {expected:#010x}")]
    Checksum { expected: u32, found: u32 },
    #[error("unknown kind of frame {0}")]
    UnknownKind(u8),
    #[error("frame of kind {0} is malformed")]
    Malformed(u8),
}

impl<'a> Frame<'a> {
    /// Appends the frame. Panics above [`PAYLOAD_BYTES_MAX`]: senders cut chunks and batches far below.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        let kind = match self {
            Frame::Records(records) => {
                out.extend_from_slice(records);
                kind::RECORDS
            }
            Frame::Heartbeat { newest, at } => {
                put(out, [newest.epoch.0, newest.opid, at.0]);
                kind::HEARTBEAT
            }
            Frame::Waiting { place, eta_ms, done, total } => {
                put(out, [*place, *eta_ms, *done, *total]);
                kind::WAITING
            }
            Frame::SnapshotBegin { position, bytes, offset, why } => {
                put(out, [position.epoch.0, position.opid, *bytes, *offset, *why]);
                kind::SNAPSHOT_BEGIN
            }
            Frame::StreamBegin { position, memory_bytes } => {
                put(out, [position.epoch.0, position.opid, *memory_bytes]);
                kind::STREAM_BEGIN
            }
            Frame::SnapshotChunk(bytes) => {
                out.extend_from_slice(bytes);
                kind::SNAPSHOT_CHUNK
            }
            Frame::SnapshotEnd { position, bytes, crc } => {
                put(out, [position.epoch.0, position.opid, *bytes, u64::from(*crc)]);
                kind::SNAPSHOT_END
            }
            Frame::Ask { epoch, at, ttl_ms } => {
                put(out, [epoch.0, at.0, *ttl_ms]);
                kind::ASK
            }
            Frame::Pace { delay_ms } => {
                put(out, [*delay_ms]);
                kind::PACE
            }
            Frame::Padding(bytes) => {
                out.resize(out.len() + bytes, 0);
                kind::PADDING
            }
            Frame::Promise { at } => {
                put(out, [at.0]);
                kind::PROMISE
            }
            Frame::Ack(ack) => {
                put(out, [ack.applied, ack.written, ack.fsynced]);
                kind::ACK
            }
            Frame::Close { reason } => {
                out.extend_from_slice(cut(reason).as_bytes());
                kind::CLOSE
            }
        };
        let (header, payload) = out[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&self::header(kind, payload));
    }

    /// Reads the frame at the front of `input` and tells its length in bytes. `None`: it is cut off.
    pub fn decode(input: &'a [u8]) -> Result<Option<(Frame<'a>, usize)>, FrameError> {
        let Some((header, rest)) = input.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [l0, l1, l2, l3, c0, c1, c2, c3, kind] = *header;
        let len = u32::from_le_bytes([l0, l1, l2, l3]);
        let payload_len = len as usize;
        if payload_len > PAYLOAD_BYTES_MAX {
            return Err(FrameError::TooLarge(len));
        }
        let Some(payload) = rest.get(..payload_len) else { return Ok(None) };
        let expected = u32::from_le_bytes([c0, c1, c2, c3]);
        let found = checksum(kind, payload);
        if expected != found {
            return Err(FrameError::Checksum { expected, found });
        }
        let frame = decode_payload(kind, payload)?;
        Ok(Some((frame, HEADER_BYTES + payload_len)))
    }
}

/// Header of a records frame, for a sender that writes header and records with one vectored write.
pub fn records_header(records: &[u8]) -> [u8; HEADER_BYTES] {
    header(kind::RECORDS, records)
}

/// As [`records_header`], without a second checksum over the records. For a replica that has asked for this kind.
pub fn bare_records_header(records: &[u8]) -> [u8; HEADER_BYTES] {
    header(kind::BARE_RECORDS, records)
}

/// The length that the frame at the front of `input` announces, with its header.
pub fn length(input: &[u8]) -> Option<usize> {
    Some(HEADER_BYTES + u32::from_le_bytes(*input.first_chunk()?) as usize)
}

/// Header of a snapshot chunk frame, for the same use.
pub fn snapshot_chunk_header(chunk: &[u8]) -> [u8; HEADER_BYTES] {
    header(kind::SNAPSHOT_CHUNK, chunk)
}

fn header(kind: u8, payload: &[u8]) -> [u8; HEADER_BYTES] {
    assert!(payload.len() <= PAYLOAD_BYTES_MAX, "a frame's payload must stay below its bound");
    let len = u32::try_from(payload.len()).expect("the bound fits in 32 bits");
    let [l0, l1, l2, l3] = len.to_le_bytes();
    let [c0, c1, c2, c3] = checksum(kind, payload).to_le_bytes();
    [l0, l1, l2, l3, c0, c1, c2, c3, kind]
}

fn checksum(kind: u8, payload: &[u8]) -> u32 {
    let length = (payload.len() as u32).to_le_bytes();
    let covered = if kind == kind::BARE_RECORDS { &length } else { payload };
    crc32c::crc32c_append(crc32c::crc32c(&[kind]), covered)
}

fn decode_payload(kind: u8, payload: &[u8]) -> Result<Frame<'_>, FrameError> {
    let malformed = FrameError::Malformed(kind);
    Ok(match kind {
        kind::RECORDS | kind::BARE_RECORDS => Frame::Records(payload),
        kind::PADDING if payload.iter().all(|byte| *byte == 0) => Frame::Padding(payload.len()),
        kind::HEARTBEAT => {
            let [epoch, opid, at] = take(payload).ok_or(malformed)?;
            Frame::Heartbeat { newest: Position { epoch: Epoch(epoch), opid }, at: UnixMs(at) }
        }
        kind::WAITING => {
            let [place, eta_ms, done, total] = take(payload).ok_or(malformed)?;
            Frame::Waiting { place, eta_ms, done, total }
        }
        kind::SNAPSHOT_BEGIN => {
            let [epoch, opid, bytes, offset, why] = take(payload).ok_or(malformed)?;
            let position = Position { epoch: Epoch(epoch), opid };
            Frame::SnapshotBegin { position, bytes, offset, why }
        }
        kind::STREAM_BEGIN => {
            let [epoch, opid, memory_bytes] = take(payload).ok_or(malformed)?;
            Frame::StreamBegin { position: Position { epoch: Epoch(epoch), opid }, memory_bytes }
        }
        kind::SNAPSHOT_CHUNK => Frame::SnapshotChunk(payload),
        kind::SNAPSHOT_END => {
            let [epoch, opid, bytes, crc] = take(payload).ok_or(malformed)?;
            let position = Position { epoch: Epoch(epoch), opid };
            Frame::SnapshotEnd { position, bytes, crc: u32::try_from(crc).map_err(|_| malformed)? }
        }
        kind::ASK => {
            let [epoch, at, ttl_ms] = take(payload).ok_or(malformed)?;
            Frame::Ask { epoch: Epoch(epoch), at: Tick(at), ttl_ms }
        }
        kind::PACE => {
            let [delay_ms] = take(payload).ok_or(malformed)?;
            Frame::Pace { delay_ms }
        }
        kind::PROMISE => {
            let [at] = take(payload).ok_or(malformed)?;
            Frame::Promise { at: Tick(at) }
        }
        kind::ACK => {
            let [applied, written, fsynced] = take(payload).ok_or(malformed)?;
            Frame::Ack(Ack { applied, written, fsynced })
        }
        kind::CLOSE if payload.len() <= REASON_BYTES_MAX => {
            Frame::Close { reason: str::from_utf8(payload).map_err(|_| malformed)? }
        }
        kind::CLOSE | kind::PADDING => return Err(malformed),
        unknown => return Err(FrameError::UnknownKind(unknown)),
    })
}

fn put<const COUNT: usize>(out: &mut Vec<u8>, numbers: [u64; COUNT]) {
    for number in numbers {
        out.extend_from_slice(&number.to_le_bytes());
    }
}

/// The integers that fill `payload` exactly.
fn take<const COUNT: usize>(payload: &[u8]) -> Option<[u64; COUNT]> {
    let (chunks, rest) = payload.as_chunks::<8>();
    let numbers: &[[u8; 8]; COUNT] = chunks.try_into().ok()?;
    rest.is_empty().then(|| numbers.map(u64::from_le_bytes))
}

/// The longest prefix of whole characters within [`REASON_BYTES_MAX`].
fn cut(reason: &str) -> &str {
    &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples() -> Vec<Frame<'static>> {
        let position = Position { epoch: Epoch(3), opid: u64::MAX };
        vec![
            Frame::Records(b"records"),
            Frame::Heartbeat { newest: position, at: UnixMs(1_700_000_000_000) },
            Frame::Waiting { place: 2, eta_ms: 1500, done: 3, total: 4 },
            Frame::SnapshotBegin { position, bytes: 12, offset: 5, why: 1 },
            Frame::StreamBegin { position, memory_bytes: 12 },
            Frame::SnapshotChunk(b""),
            Frame::SnapshotEnd { position, bytes: 12, crc: u32::MAX },
            Frame::Ask { epoch: Epoch(3), at: Tick(7), ttl_ms: 3000 },
            Frame::Ack(Ack { applied: 3, written: 2, fsynced: 1 }),
            Frame::Pace { delay_ms: 5 },
            Frame::Padding(3),
            Frame::Promise { at: Tick(7) },
            Frame::Close { reason: "node-2 is the master now" },
        ]
    }

    #[test]
    fn frames_round_trip_one_after_the_other() {
        let mut link = Vec::new();
        for frame in samples() {
            frame.encode(&mut link);
        }
        let mut rest = link.as_slice();
        for frame in samples() {
            let (decoded, len) = Frame::decode(rest).unwrap().unwrap();
            assert_eq!(decoded, frame);
            for cut in 0..len {
                assert_eq!(Frame::decode(&rest[..cut]), Ok(None), "{frame:?} cut at {cut}");
            }
            rest = &rest[len..];
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn header_and_payload_may_be_written_apart() {
        let mut whole = Vec::new();
        Frame::Records(b"abc").encode(&mut whole);
        assert_eq!([records_header(b"abc").as_slice(), b"abc"].concat(), whole);
        let bare = [bare_records_header(b"abc").as_slice(), b"abc"].concat();
        assert_eq!((Frame::decode(&bare), length(&bare)), (Frame::decode(&whole), Some(12)));
        whole.clear();
        Frame::SnapshotChunk(b"abc").encode(&mut whole);
        assert_eq!([snapshot_chunk_header(b"abc").as_slice(), b"abc"].concat(), whole);
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        for frame in samples() {
            let mut bytes = Vec::new();
            frame.encode(&mut bytes);
            for bit in 0..bytes.len() * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                // A changed length may make the frame look cut off; it must never look whole.
                assert!(!matches!(Frame::decode(&bytes), Ok(Some(_))), "{frame:?} bit {bit}");
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    #[test]
    fn foreign_frames_are_refused() {
        let check = |kind: u8, payload: &[u8], expect: FrameError| {
            let bytes = [header(kind, payload).as_slice(), payload].concat();
            assert_eq!(Frame::decode(&bytes), Err(expect));
        };
        check(99, b"", FrameError::UnknownKind(99));
        check(kind::ACK, &[0; 23], FrameError::Malformed(kind::ACK));
        check(kind::ACK, &[0; 25], FrameError::Malformed(kind::ACK));
        check(kind::SNAPSHOT_END, &[0xff; 32], FrameError::Malformed(kind::SNAPSHOT_END));
        check(kind::CLOSE, &[0xff], FrameError::Malformed(kind::CLOSE));
        check(kind::CLOSE, &[b'x'; REASON_BYTES_MAX + 1], FrameError::Malformed(kind::CLOSE));
        assert_eq!(Frame::decode(&[0xff; 9]), Err(FrameError::TooLarge(u32::MAX)));
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let long = "é".repeat(REASON_BYTES_MAX);
        let reason = format!("x{long}");
        let mut bytes = Vec::new();
        Frame::Close { reason: &reason }.encode(&mut bytes);
        assert_eq!(bytes.len(), HEADER_BYTES + REASON_BYTES_MAX - 1);
        assert!(matches!(Frame::decode(&bytes), Ok(Some(_))));
    }
}
