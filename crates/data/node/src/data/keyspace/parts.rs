//! Bounds the size of an atomic group, which holds all effects of one command.
//!
//! ```text
//!   frame of a link  <=  open batch  =  at most COMMIT_BYTES of whole groups + one group
//!   group            <=  GROUP_BYTES_MAX + one command, which its request (1 GiB) or `check_room` bounds
//! ```
//!
//! Invariant: neither a record nor what is handed to the log at once reaches 2 GiB, the bound of both formats.

use wire::resp::reply::ErrorReply;

use super::Keyspace;

/// Effects of one group (bytes) that no further command may be added to.
const GROUP_BYTES_MAX: usize = 768 << 20;
/// Effects (bytes) that do not wait for the end of the turn.
const COMMIT_BYTES: usize = 4 << 20;
/// What a record and an effect add to an element at most, roughly (bytes).
const ELEMENT_EXTRA_BYTES: usize = 16;

pub(crate) const TOO_LARGE: ErrorReply = ErrorReply::new(
    "ERR the command would write more than 768 MiB at once, together with the transaction it belongs to",
);

impl Keyspace {
    /// Whether the group may grow by effects that hold elements of these lengths (bytes). Asked before anything
    /// is changed, by commands whose effects can be much larger than their requests.
    pub(crate) fn check_room(
        &self,
        mut lengths: impl Iterator<Item = usize>,
    ) -> Result<(), ErrorReply> {
        let open = self.open_bytes();
        if open > GROUP_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let total = lengths.try_fold(open, |total, length| {
            let total = total.saturating_add(length).saturating_add(ELEMENT_EXTRA_BYTES);
            (total <= GROUP_BYTES_MAX).then_some(total)
        });
        total.map(drop).ok_or(TOO_LARGE)
    }

    /// Hands over what commands have written when it is much; between commands. Returns whether there was that much.
    #[inline]
    pub(crate) fn commit_if_large(&mut self) -> bool {
        let is_large = self.open_bytes() >= COMMIT_BYTES;
        if is_large {
            self.commit();
        }
        is_large
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};

    use super::*;

    #[test]
    fn a_group_takes_no_more_than_its_bound() {
        let keys = Keyspace::new(Store::new(1, Graveyard::immediate(), Rng::new(1)), Rng::new(1));
        assert_eq!(keys.check_room([512 << 20, 200 << 20].into_iter()), Ok(()));
        assert_eq!(keys.check_room([512 << 20, 512 << 20].into_iter()), Err(TOO_LARGE));
        assert_eq!(keys.check_room([usize::MAX, usize::MAX].into_iter()), Err(TOO_LARGE));
        assert_eq!(
            keys.check_room(std::iter::repeat(0)),
            Err(TOO_LARGE),
            "empty ones count as well"
        );
    }
}
