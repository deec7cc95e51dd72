//! What the head of an image says, and how it is changed on the way to another shard.
//!
//! ```text
//!   "REDIS0010" | fact | fact | ...          | libraries, keys ...                 | end | checksum
//!                 pollux-opid, pollux-epoch    byte for byte                               made anew
//!                 pollux-clock-lead: changed
//! ```
//!
//! The times of an image are those of the system's clock. `pollux-clock-lead` is what makes them times of its shard, so a change of it
//! moves all deadlines.

use std::io::{self, Read, Write};

use base::number::parse_i64;
use wire::rdb::load::{Event, Reader};
use wire::rdb::save::Writer;
use wire::rdb::{RdbError, crc64_append};

/// A fact of Redis: bytes of memory that the data took.
const MEMORY: &[u8] = b"used-mem";
/// More than all facts together take (bytes): a slot can have a range of its own.
const HEAD_BYTES_MAX: u64 = 256 << 10;
/// What follows the last key: an opcode and the checksum.
const END_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 8;
const COPY_BYTES: u64 = 256 << 10;

/// The facts in the head of an image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Head {
    facts: Vec<(Vec<u8>, Vec<u8>)>,
    /// Where the first byte is that is no fact.
    bytes: usize,
}

impl Head {
    /// `start`: the beginning of a file, or all of a short one.
    fn parse(start: &[u8]) -> Result<Head, RdbError> {
        let mut reader = Reader::new();
        reader.feed(start);
        let mut head = Head::default();
        while let Event::Aux { name, value } = reader.next_event()? {
            head.facts.push((name, value));
            head.bytes = start.len() - reader.rest().len();
        }
        Ok(head)
    }

    /// Reads the head of an image, and returns the bytes that were read for it.
    pub(crate) fn read(image: &mut dyn Read) -> io::Result<(Head, Vec<u8>)> {
        let mut start = Vec::new();
        image.take(HEAD_BYTES_MAX).read_to_end(&mut start)?;
        let head = Head::parse(&start)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok((head, start))
    }

    pub(crate) fn facts(&self) -> image::Facts {
        let mut facts = image::Facts::default();
        self.facts.iter().for_each(|(name, value)| facts.note(name, value));
        facts
    }

    /// Memory that the data took; 0: not known.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let memory = self.facts.iter().find(|(name, _)| name == MEMORY);
        let memory = memory.and_then(|(_, value)| parse_i64(value));
        memory.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0)
    }
}

/// Finds out while an image passes whether its checksum is right.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seal {
    crc: u64,
    /// The end so far, which may be the checksum.
    held: Vec<u8>,
}

impl Seal {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
        let ready = self.held.len().saturating_sub(CHECKSUM_BYTES);
        self.crc = crc64_append(self.crc, &self.held[..ready]);
        self.held.drain(..ready);
    }

    /// All of the image has passed.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.held == self.crc.to_le_bytes() {
            return Ok(());
        }
        let why = "its checksum is wrong, or it is cut off";
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }
}

/// A writer whose bytes are those of an image.
#[derive(Debug)]
pub(crate) struct Sealed<W> {
    pub(crate) out: W,
    pub(crate) seal: Seal,
}

impl<W: Write> Write for Sealed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.seal.add(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Copies an image with `lead_ms` in place of its own lead (the shard's time minus the system's): for the shard that loads it, all times
/// move by the difference. What is read must be a whole image of ours.
pub(crate) fn copy_with_lead(
    from: &mut dyn Read,
    lead_ms: i64,
    out: &mut dyn Write,
) -> io::Result<()> {
    let (head, mut held) = Head::read(from)?;
    let mut seal = Seal::default();
    seal.add(&held);
    let mut writer = Writer::new(false);
    for (name, value) in &head.facts {
        if name != image::CLOCK_LEAD.as_bytes() {
            writer.aux(&String::from_utf8_lossy(name), value);
        }
    }
    writer.aux(image::CLOCK_LEAD, lead_ms.to_string().as_bytes());
    held.drain(..head.bytes);
    loop {
        // The end is held back: it is written again.
        let ready = held.len().saturating_sub(END_BYTES);
        writer.raw(&held[..ready]);
        held.drain(..ready);
        out.write_all(&writer.take())?;
        let before = held.len();
        if Read::take(&mut *from, COPY_BYTES).read_to_end(&mut held)? == 0 {
            seal.check()?;
            return out.write_all(&writer.finish());
        }
        seal.add(&held[before..]);
    }
}

#[cfg(test)]
mod tests {
    use base::{Epoch, Position, UnixMs};
    use store::{Graveyard, Rng, Store};
    use wire::effect::{Effect, Expiry};

    use super::*;

    fn image(lead_ms: i64) -> Vec<u8> {
        let mut writer = Writer::new(true);
        for (name, value) in [
            ("pollux-opid", "77"),
            ("pollux-epoch", "3"),
            ("ctime", "1700000000"),
            ("used-mem", "5000"),
        ] {
            writer.aux(name, value.as_bytes());
        }
        writer.aux(image::CLOCK_LEAD, lead_ms.to_string().as_bytes());
        writer.select(0);
        let expire = Some(UnixMs(1_700_000_060_000));
        let head =
            wire::rdb::save::Head { key: b"k", expire, usage: wire::rdb::save::Usage::Unknown };
        writer.string(&head, &b"value ".repeat(100_000));
        writer.finish()
    }

    fn load(image: &[u8]) -> Store {
        let mut store = Store::new(16, Graveyard::immediate(), Rng::new(1));
        let source = Box::new(io::Cursor::new(image.to_vec()));
        let mut loader = image::FileLoader::from_reader(source, image.len() as u64);
        loader.continue_from(Position { epoch: Epoch(3), opid: 77 });
        while loader.step(&mut store).unwrap().is_none() {}
        store
    }

    #[test]
    fn the_head_tells_how_much_memory_is_needed() {
        let image = image(-1000);
        let (head, read) = Head::read(&mut image.as_slice()).unwrap();
        assert_eq!(head.memory_bytes(), 5000);
        assert!(image.starts_with(&read) && read.len() > head.bytes);
    }

    #[test]
    fn another_lead_moves_all_deadlines() {
        for lead_ms in [0, -1000, 86_400_000] {
            let mut copy = Vec::new();
            copy_with_lead(&mut image(250).as_slice(), lead_ms, &mut copy).unwrap();
            let mut expect = load(&image(250));
            let store = load(&copy);
            let at = store.db(0).get(b"k").unwrap().expiry().unwrap();
            assert_eq!(at.0, 1_700_000_060_000_u64.saturating_add_signed(lead_ms));
            let value = b"value ".repeat(100_000);
            let effect = Effect::SetString { key: b"k", value: &value, expiry: Expiry::At(at) };
            expect.apply(0, &effect).unwrap();
            assert_eq!(store::digest::of_store(&store), store::digest::of_store(&expect));
        }
    }

    #[test]
    fn a_damaged_image_is_not_copied() {
        let image = image(0);
        let copy = |bytes: &[u8]| copy_with_lead(&mut { bytes }, 5, &mut Vec::new());
        copy(&image).unwrap();
        for at in [200, image.len() / 2, image.len() - 1] {
            let mut wrong = image.clone();
            wrong[at] ^= 1;
            assert!(copy(&wrong).is_err(), "byte {at}");
        }
        assert!(copy(&image[..image.len() - 1]).is_err());
        assert!(copy(&image[..5]).is_err() && copy(b"").is_err());
    }
}
