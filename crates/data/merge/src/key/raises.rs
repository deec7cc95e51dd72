//! The unsettled writes to the registers of a HyperLogLog.
//!
//! A raise goes into the value at once. Its stamp is kept because an earlier SET or DEL may still arrive:
//! the value is then that write with all later raises.

use std::collections::BTreeMap;

use super::tree_bytes;
use crate::codec::fields;
use crate::sketch::Rank;
use crate::stamp::Stamp;

/// Of two raises of one register, the lower one is kept only if it is the later one.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Raises {
    stamps: BTreeMap<Rank, Stamp>,
}

impl Raises {
    pub(crate) fn insert(&mut self, (register, rank): Rank, stamp: Stamp) {
        let mut higher = self.stamps.range((register, rank)..=(register, u8::MAX));
        if higher.all(|(_, known)| *known < stamp) {
            let lower = (register, 0)..=(register, rank);
            self.stamps.extract_if(lower, |_, known| *known <= stamp).for_each(drop);
            self.stamps.insert((register, rank), stamp);
        }
    }

    /// Forgets the raises up to `floor`. Returns whether any is left.
    pub(crate) fn cut(&mut self, floor: Stamp) -> bool {
        self.stamps.retain(|_, stamp| *stamp > floor);
        !self.stamps.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Rank, Stamp)> {
        self.stamps.iter().map(|(rank, stamp)| (*rank, *stamp))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        size_of::<Raises>() + tree_bytes::<(Rank, Stamp)>(self.stamps.len())
    }
}

fields!(Raises { stamps });
