//! Stamps of a hybrid logical clock, and the regions that make them.
//!
//! ```text
//!   ┌ unix ms: 44 bits ┬ counter: 16 bits ┬ region: 4 bits ┐     a full counter carries into the milliseconds
//! ```
//!
//! Invariants
//! - A new stamp is above every stamp that its shard has made or seen.
//! - So two writes of one slot never share a stamp, and a write is above all writes that it has seen.

use std::fmt;

use base::UnixMs;

use crate::codec::{Field, fields};

const REGION_BITS: u32 = 4;
const TIME_SHIFT: u32 = REGION_BITS + 16;
/// Later times count as this one (the year 2248), which leaves the counter room for ever.
const TIME_MS_MAX: u64 = (1 << 43) - 1;

/// The number of a region within one global instance. It breaks ties between stamps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Region(u8);

impl Region {
    pub const COUNT: u8 = 1 << REGION_BITS;

    pub fn new(number: u8) -> Option<Region> {
        (number < Region::COUNT).then_some(Region(number))
    }

    pub fn get(self) -> u8 {
        self.0
    }
}

/// A region from one join until its removal. A region that was restored or shut out returns with a new timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Member {
    pub region: Region,
    pub timeline: u64,
}

/// When and where something was written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Stamp(pub(crate) u64);

impl Stamp {
    /// Below every write. Data at rest counts as written here.
    pub const ZERO: Stamp = Stamp(0);

    /// Above data at rest and below every write: what is stable when a global instance is founded.
    pub(crate) const FOUNDING: Stamp = Stamp(1);

    pub fn from_bits(bits: u64) -> Stamp {
        Stamp(bits)
    }

    pub fn bits(self) -> u64 {
        self.0
    }

    pub fn time(self) -> UnixMs {
        UnixMs(self.0 >> TIME_SHIFT)
    }

    pub fn region(self) -> Region {
        Region(self.0.to_le_bytes()[0] % Region::COUNT)
    }

    /// The stamp that `region` makes next, if this is the highest that it knows.
    pub(crate) fn next(self, region: Region, now: UnixMs) -> Stamp {
        let logical = (self.0 | u64::from(Region::COUNT - 1)).saturating_add(1);
        let physical = now.0.min(TIME_MS_MAX) << TIME_SHIFT;
        Stamp(logical.max(physical) | u64::from(region.0))
    }

    /// The lowest stamp of `region` above this stamp. The next write of this stamp's region is higher.
    pub(crate) fn just_above(self, region: Region) -> Stamp {
        match region > self.region() {
            true => Stamp(self.0 + u64::from(region.0 - self.region().0)),
            false => self.next(region, UnixMs(0)),
        }
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counter = (self.0 % (1 << TIME_SHIFT)) >> REGION_BITS;
        write!(f, "{}.{counter}@{}", self.time().0, self.region().0)
    }
}

impl Field<'_> for Stamp {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_le_bytes());
    }

    fn take(input: &mut &[u8]) -> Option<Stamp> {
        let (bytes, rest) = input.split_first_chunk()?;
        *input = rest;
        Some(Stamp(u64::from_le_bytes(*bytes)))
    }
}

impl Field<'_> for Region {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Region> {
        Region::new(u8::take(input)?)
    }
}

fields!(Member { region, timeline });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_rise_when_the_clock_stands_or_goes_back() {
        let first = Stamp::ZERO.next(Region(15), UnixMs(1_000));
        let second = first.next(Region(0), UnixMs(5));
        assert_eq!(format!("{first:?} {second:?}"), "1000.0@15 1000.1@0");
        let last = (0..65_535).fold(second, |stamp, _| stamp.next(Region(3), UnixMs(1_000)));
        assert_eq!(format!("{last:?}"), "1001.0@3");
    }
}
