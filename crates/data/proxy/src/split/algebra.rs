//! What union, intersection and difference have in common, of sets and of sorted sets.
//!
//! ```text
//!   SUNIONSTORE to a b --> shard of a: SUNION a --.
//!                          shard of b: SUNION b --+--> combined here --> shard of to: MULTI, DEL to, SADD to .., EXEC
//! ```

use wire::resp::reply::ErrorReply;

use super::{Combiner, NOT_SERVED, Part, Round, Shards};

/// Words in one SADD or ZADD; even, so that a score stays with its member.
const WORDS_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Combine {
    Union,
    Intersection,
    Difference,
}

impl Combine {
    /// By the name of a command: `sunion`, `zinterstore`.
    pub(super) fn of(name: &str) -> Combine {
        match name {
            _ if name.contains("inter") => Combine::Intersection,
            _ if name.contains("diff") => Combine::Difference,
            _ => Combine::Union,
        }
    }
}

/// What becomes of the members that are found.
#[derive(Debug)]
pub(super) enum Answer {
    Members,
    Count,
    Stored(Target),
}

impl Answer {
    /// By the name of a command; also those of its keys that are read.
    pub(super) fn of<'s, 'k>(
        name: &str,
        keys: &'s [&'k [u8]],
        shards: &dyn Shards,
    ) -> Result<(Answer, &'s [&'k [u8]]), ErrorReply> {
        match keys {
            [target, sources @ ..] if name.ends_with("store") => {
                Ok((Answer::Stored(Target::find(target, shards)?), sources))
            }
            _ if name.ends_with("card") => Ok((Answer::Count, keys)),
            _ => Ok((Answer::Members, keys)),
        }
    }
}

/// A key that is written when everything else is done.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) shard: usize,
    pub(super) key: Vec<u8>,
}

impl Target {
    pub(super) fn find(key: &[u8], shards: &dyn Shards) -> Result<Target, ErrorReply> {
        let shard = shards.of(shards.slot_of(key)).ok_or(NOT_SERVED)?;
        Ok(Target { shard, key: key.to_vec() })
    }

    /// Puts `members` in the place of what the key holds. Nobody sees the key without them; if there are none, it is gone.
    /// `words` are what `add` (SADD, ZADD) takes.
    pub(super) fn replace(&self, add: &[u8], words: &[&[u8]], members: usize) -> Round {
        let mut part = Part::new(self.shard);
        part.add(&[b"MULTI"]);
        part.add(&[b"DEL", &self.key]);
        for words in words.chunks(WORDS_MAX) {
            let mut command = vec![add, self.key.as_slice()];
            command.extend_from_slice(words);
            part.add(&command);
        }
        part.add(&[b"EXEC"]);
        (Combiner::Confirm(format!(":{members}\r\n").into_bytes()), vec![part])
    }
}
