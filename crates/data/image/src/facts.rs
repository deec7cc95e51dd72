//! What a file says of itself before its keys.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use base::number::parse_i64;
use base::{Epoch, Position, SlotSet, UnixMs};
use wire::rdb::load::{Event, Misfit, Reader};
use wire::record::{NewestStamps, Stamp};

use super::{LoadError, aux};

/// Bytes that are read at once.
const CHUNK_BYTES: usize = 4 << 10;
/// No head is longer. A file of another program may begin with a key of any length.
const HEAD_BYTES_MAX: u64 = 1 << 20;

/// The facts in the head of an image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Facts {
    epoch: Option<Epoch>,
    opid: Option<u64>,
    /// When the image was made, by the system's clock there, s.
    created: Option<u64>,
    /// How far the shard's clock was ahead of the system's then, ms; `None`: the file does not say.
    pub lead_ms: Option<i64>,
    /// The database that is selected in the stream after it, if the stream does not say so itself.
    pub stream_db: Option<u16>,
    /// Slots that the shard had at this position; `None`: all.
    pub slots: Option<SlotSet>,
    /// The stamps of a shard of a global instance.
    pub stamps: Option<Vec<u8>>,
    /// The records of unfinished transactions over several shards.
    pub transactions: Vec<Vec<u8>>,
    /// `None`: the file is older than 0.6.0, or no node has made the file.
    pub log_stamps: Option<NewestStamps>,
}

impl Facts {
    /// Reads the head of a file, and none of its keys.
    pub fn read(path: &Path) -> Result<Facts, LoadError> {
        let mut file = File::open(path)?.take(HEAD_BYTES_MAX);
        let (mut facts, mut reader) = (Facts::default(), Reader::new());
        let (mut chunk, mut offset) = ([0; CHUNK_BYTES], 0);
        loop {
            let event = reader.next_event();
            match event.map_err(|error| LoadError::Format(Misfit { offset, error }))? {
                Event::Aux { name, value } => facts.note(&name, &value),
                Event::NeedMore => match file.read(&mut chunk)? {
                    0 if file.limit() > 0 => return Err(LoadError::CutOff { offset }),
                    0 => return Ok(facts),
                    count => {
                        offset += count as u64;
                        reader.feed(&chunk[..count]);
                    }
                },
                Event::Sizes { .. } | Event::Entry(_) | Event::Function(_) | Event::End => {
                    return Ok(facts);
                }
            }
        }
    }

    /// Takes note of a fact, if it is one of these.
    pub fn note(&mut self, name: &[u8], value: &[u8]) {
        let number = || parse_i64(value).and_then(|number| u64::try_from(number).ok());
        if name == aux::OPID.as_bytes() {
            self.opid = number();
        } else if name == aux::EPOCH.as_bytes() {
            self.epoch = number().map(Epoch);
        } else if name == aux::CLOCK_LEAD.as_bytes() {
            self.lead_ms = parse_i64(value);
        } else if name == aux::CREATED.as_bytes() {
            self.created = number();
        } else if name == aux::STREAM_DB.as_bytes() {
            self.stream_db = number().and_then(|db| u16::try_from(db).ok());
        } else if name == aux::STAMPS.as_bytes() {
            self.stamps.get_or_insert_default().extend_from_slice(value);
        } else if name == aux::TRANSACTION.as_bytes() {
            self.transactions.push(value.to_vec());
        } else if name == aux::LOG_STAMPS.as_bytes() {
            self.log_stamps = parse_stamps(value);
        } else if name == aux::SLOTS.as_bytes() {
            self.slots = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
        }
    }

    /// Its position in the shard's history; `None` for a file of another program.
    pub fn position(&self) -> Option<Position> {
        self.epoch.zip(self.opid).map(|(epoch, opid)| Position { epoch, opid })
    }

    /// When it was made, by the time of its shard; up to a second too early.
    pub fn made_at(&self) -> Option<UnixMs> {
        let made_ms = self.created?.saturating_mul(1000);
        Some(UnixMs(made_ms.saturating_add_signed(self.lead_ms.unwrap_or(0))))
    }
}

fn parse_stamps(text: &[u8]) -> Option<NewestStamps> {
    let (of_any, of_change) = std::str::from_utf8(text).ok()?.split_once(' ')?;
    Some(NewestStamps {
        of_any: Stamp(of_any.parse().ok()?),
        of_change: Stamp(of_change.parse().ok()?),
    })
}
