//! Ghosts: the counts of keys that were removed lately, for the LRFU policies. A key that returns goes on with its count.
//!
//! ```text
//!   a ghost   ┌ fingerprint of the key: 12 bits ┬ count: 4 bits ┐      at the place that the key's hash names
//! ```
//!
//! A new ghost replaces the ghost in its place. A wrong match only gives a new key a higher count.

/// The highest count that a ghost holds.
pub(crate) const COUNT_MAX: u8 = 15;
/// The table shrinks when it has more than this many places for each key.
const PLACES_PER_KEY_MAX: usize = 8;

/// The length is a power of two, or zero.
#[derive(Debug, Default)]
pub(crate) struct Ghosts(Box<[u16]>);

impl Ghosts {
    /// Keeps at least one place for each key. A table of another size begins empty, so that no step copies a table.
    pub(crate) fn fit(&mut self, keys: usize) {
        if !(keys..=keys.max(1) * PLACES_PER_KEY_MAX).contains(&self.0.len()) {
            self.0 = vec![0; keys.next_power_of_two()].into();
        }
    }

    pub(crate) fn insert(&mut self, hash: u64, count: u8) {
        if let Some(ghost) = self.place(hash) {
            *ghost = fingerprint(hash) | u16::from(count.min(COUNT_MAX));
        }
    }

    pub(crate) fn count(&mut self, hash: u64) -> Option<u8> {
        let count = u8::try_from(*self.place(hash)? ^ fingerprint(hash)).ok()?;
        (count <= COUNT_MAX).then_some(count)
    }

    fn place(&mut self, hash: u64) -> Option<&mut u16> {
        let mask = self.0.len().checked_sub(1)?;
        self.0.get_mut(hash as usize & mask)
    }
}

/// Never zero, as an empty place is.
fn fingerprint(hash: u64) -> u16 {
    ((hash >> 52) as u16).max(1) << 4
}
