//! Records and images that tell what they must be.

use std::path::Path;

use base::{Epoch, OpId, Position, UnixMs};
use wire::record::{self, Flags, Head, Label, Record};

use super::model::{Image, Wrote};

/// The payload of a record: its uid, then bytes that follow from it.
pub(super) fn payload(wrote: &Wrote) -> Vec<u8> {
    let mut bytes = wrote.uid.to_le_bytes().to_vec();
    bytes.resize(wrote.bytes.max(8), wrote.uid.to_le_bytes()[0]);
    bytes
}

/// Records as a master would send them, from `first` on.
pub(super) fn encode(first: OpId, all: &[Wrote]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut opid = first;
    for wrote in all {
        let flags = if wrote.ends_group { Flags::NONE } else { Flags::MORE };
        let (epoch, time) = (wrote.epoch, UnixMs(opid.get()));
        let head = Head { opid, epoch, time, label: Label::default(), flags, db: 0 };
        let start = record::open(&mut out, &head);
        out.extend_from_slice(&payload(wrote));
        record::close(&mut out, start);
        opid = opid.next();
    }
    record::seal(&mut out);
    out
}

/// Takes records apart again, each with its OpID.
pub(super) fn decode(mut bytes: &[u8]) -> Result<Vec<(u64, Wrote)>, String> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let (record, length) = Record::decode(bytes).map_err(|error| error.to_string())?;
        let opid = record.head.opid.get();
        let uid = record.payload.first_chunk().ok_or(format!("record {opid} is too short"))?;
        let wrote = Wrote {
            uid: u64::from_le_bytes(*uid),
            bytes: record.payload.len(),
            epoch: record.head.epoch,
            ends_group: !record.head.flags.contains(Flags::MORE),
        };
        if record.payload != payload(&wrote) {
            return Err(format!("the payload of record {opid} is not one that was written"));
        }
        found.push((opid, wrote));
        bytes = &bytes[length..];
    }
    Ok(found)
}

/// The bytes of an image.
pub(super) fn image(image: &Image) -> Vec<u8> {
    let Image { position, uid, bytes } = image;
    let mut text = format!("{} {} {uid} {bytes}\n", position.epoch, position.opid).into_bytes();
    text.resize(text.len() + bytes, b'i');
    let checksum = wire::rdb::crc64(&text);
    text.extend_from_slice(&checksum.to_le_bytes());
    text
}

/// Reads an image back.
pub(super) fn read_image(path: &Path) -> Result<Image, String> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("{name}: {error}"))?;
    let text = String::from_utf8_lossy(&bytes);
    let numbers: Vec<u64> = text
        .lines()
        .next()
        .map_or(Vec::new(), |line| line.split(' ').map_while(|word| word.parse().ok()).collect());
    let [epoch, opid, uid, length] = numbers[..] else {
        return Err(format!("{name} is no image"));
    };
    let length = usize::try_from(length).map_err(|error| format!("{name}: {error}"))?;
    let found = Image { position: Position { epoch: Epoch(epoch), opid }, uid, bytes: length };
    if bytes == image(&found) { Ok(found) } else { Err(format!("{name} is not whole")) }
}
