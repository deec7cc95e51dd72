//! The proof that a copy of slots is what the giving shard has: digests of both, as of one op of the giving shard.
//!
//! ```text
//!   giving master                          stream                    taking master
//!   walk begins after op n   ----> ... n | DigestBegin(n) | ... ---> waits there until its own walk has begun
//!   walk done                ----> ... DigestEnd(n, digests) ------> compares, when its own walk is done, too
//! ```
//!
//! Clients write meanwhile: a walk delivers the data as it was when the walk began.

use base::SlotSet;
use store::digest::SlotDigests;

use crate::data::keyspace::Keyspace;
use crate::data::scrub::SlotsWalk;

/// Slots that differ and are named, of all that do.
const SLOTS_NAMED_MAX: usize = 8;

/// The taking master's part.
#[derive(Debug, Default)]
pub(super) enum Comparison {
    /// Digests were asked for, or will be with the next link.
    #[default]
    Asked,
    /// The copy stands at this op of the giving shard, and must not change before the walk has begun.
    AtMark(u64),
    Walking {
        at: u64,
        own: SlotsWalk,
        theirs: Option<SlotDigests>,
    },
    /// This attempt cannot end.
    Spoiled,
    /// The digests were equal, or the giving master is of a version that sends none.
    Over,
}

/// What follows from a look at a comparison.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    None,
    /// The giving master has to be asked again.
    Again,
    Differs(String),
}

impl Comparison {
    pub(super) fn is_pending(&self) -> bool {
        !matches!(self, Comparison::Over)
    }

    pub(super) fn is_at_mark(&self) -> bool {
        matches!(self, Comparison::AtMark(_))
    }

    /// A new link begins. Whether it has to ask for digests.
    pub(super) fn ask(&mut self) -> bool {
        if self.is_pending() {
            *self = Comparison::Asked;
        }
        self.is_pending()
    }

    pub(super) fn do_without(&mut self) {
        tracing::warn!("slots are not compared: the giving master has an older version");
        *self = Comparison::Over;
    }

    /// The stream has come to a mark. `is_even`: each database has the same number in both shards.
    pub(super) fn mark(&mut self, at: u64, is_even: bool) {
        *self = if is_even { Comparison::AtMark(at) } else { Comparison::Spoiled };
    }

    /// A client has exchanged two databases. That does not disturb a walk that has begun.
    pub(super) fn note_swap(&mut self) {
        if self.is_at_mark() {
            *self = Comparison::Spoiled;
        }
    }

    /// Begins the walk if the stream stands at a mark. Whether the copy may change.
    pub(super) fn begin_walk(&mut self, keys: &mut Keyspace, slots: &SlotSet) -> bool {
        if let Comparison::AtMark(at) = *self
            && let Some(own) = keys.begin_slots_walk(slots)
        {
            *self = Comparison::Walking { at, own, theirs: None };
        }
        !self.is_at_mark()
    }

    /// The digests of the giving shard after the op `of` have come.
    pub(super) fn hear(&mut self, of: u64, digests: &[u8]) -> Result<(), String> {
        if let Comparison::Walking { at, theirs, .. } = self
            && *at == of
        {
            let digests = SlotDigests::decode(digests);
            *theirs = Some(digests.ok_or("the digests of the giving shard cannot be read")?);
        }
        Ok(())
    }

    /// `takes_definitions`: the move brings the functions, indexes and aliases, so these must be equal as well.
    pub(super) fn look(&mut self, takes_definitions: bool) -> Verdict {
        let (at, found, definitions_differ) = match self {
            Comparison::Walking { at, own, theirs } if !own.is_lost() => {
                let Some((own, theirs)) = own.digests().zip(theirs.as_ref()) else {
                    return Verdict::None;
                };
                let found = own.differences(theirs);
                (*at, found.slots, found.libraries && theirs.covers_definitions())
            }
            Comparison::Walking { .. } | Comparison::Spoiled => {
                *self = Comparison::Asked;
                return Verdict::Again;
            }
            Comparison::Asked | Comparison::AtMark(_) | Comparison::Over => return Verdict::None,
        };
        if definitions_differ && takes_definitions {
            let why = "the functions, indexes or aliases of the copy differ from the original";
            return Verdict::Differs(why.to_owned());
        } else if definitions_differ {
            // Clients change both shards, but not at the same moment. Direct clients may change only one.
            tracing::warn!("the giving shard has other functions, indexes or aliases");
        }
        if found.is_empty() {
            tracing::info!(op = at, "the copy of slots is equal to the original");
            *self = Comparison::Over;
            return Verdict::None;
        }
        let named: SlotSet = found.iter().copied().take(SLOTS_NAMED_MAX).collect();
        let count = found.len();
        Verdict::Differs(format!(
            "the copy differs from the original in {count} of the slots, first in {named}"
        ))
    }
}
