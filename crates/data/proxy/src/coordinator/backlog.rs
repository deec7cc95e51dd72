//! The writes of a script that are not sent yet. The script has gone on with an assumed reply:
//!
//! | the script | assumed reply |
//! |---|---|
//! | does not use the reply | any reply except an error |
//! | has got the same short reply to this command many times in a row | that reply |
//!
//! These writes go with the next step at their shard. Locks hide the order between shards from other clients.
//!
//! Invariant: a transaction commits only if all assumptions were right. Otherwise the next attempt assumes less.

use std::collections::{BTreeMap, HashMap};

use base::ShardId;
use catalog::{CommandSpec, Flag, Property};
use transactions::message::Work;

/// The backlog is sent when a shard has this many commands or bytes. A longer step would delay the other clients of that shard.
const COMMANDS_MAX: usize = 256;
const BYTES_MAX: usize = 1 << 20;
/// A reply is assumed after so many equal replies.
const STREAK_MIN: usize = 16;

/// The replies that an attempt may assume. Each value includes the earlier values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Assumes {
    Nothing,
    Unused,
    #[default]
    Repeated,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Assumed {
    Success,
    Reply(Vec<u8>),
}

/// A future step. Its first commands have assumed replies.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    pub(super) work: Work,
    pub(super) assumed: Vec<Assumed>,
    pub(super) bytes: usize,
}

impl Unsent {
    pub(super) fn is_full(&self) -> bool {
        self.assumed.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX
    }
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) assumes: Assumes,
    pub(super) unsent: BTreeMap<ShardId, Unsent>,
    /// The script has used an assumed reply.
    pub(super) has_guessed: bool,
    /// By the name of a command: its last reply, and how often that reply has come in a row.
    streaks: HashMap<&'static str, (Vec<u8>, usize)>,
}

impl Backlog {
    pub(super) fn new(assumes: Assumes) -> Backlog {
        Backlog { assumes, ..Backlog::default() }
    }

    /// `None`: the script must wait for the reply.
    pub(super) fn assume(&self, spec: &CommandSpec, is_reply_used: bool) -> Option<Assumed> {
        if !spec.has(Flag::Write) && !spec.is(Property::Publishes) {
            return None;
        }
        if !is_reply_used {
            return (self.assumes >= Assumes::Unused).then_some(Assumed::Success);
        }
        let (reply, count) = self.streaks.get(spec.name)?;
        (self.assumes >= Assumes::Repeated && *count >= STREAK_MIN)
            .then(|| Assumed::Reply(reply.clone()))
    }

    /// Notes a reply that the script has waited for.
    pub(super) fn observe(&mut self, spec: &CommandSpec, reply: &[u8]) {
        match (self.streaks.get_mut(spec.name), reply.first()) {
            (Some((last, count)), _) if last == reply => *count += 1,
            (_, Some(b':' | b'+')) => _ = self.streaks.insert(spec.name, (reply.to_vec(), 1)),
            _ => _ = self.streaks.remove(spec.name),
        }
    }

    /// A command was refused. If the script may have got there by a wrong reply, the next attempt waits for all used replies.
    pub(super) fn note_refusal(&mut self) {
        if self.has_guessed {
            self.assumes = self.assumes.min(Assumes::Unused);
        }
    }

    /// Whether the replies are as assumed. If not, this kind of assumption ends.
    pub(super) fn confirm(&mut self, assumed: &[Assumed], replies: &[Vec<u8>]) -> bool {
        let safer = assumed.iter().zip(replies).find_map(|(assumed, reply)| match assumed {
            Assumed::Success => reply.starts_with(b"-").then_some(Assumes::Nothing),
            Assumed::Reply(expected) => (expected != reply).then_some(Assumes::Unused),
        });
        self.assumes = safer.unwrap_or(self.assumes);
        safer.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_assumption_ends_its_kind() {
        let (mut backlog, del) = (Backlog::default(), catalog::find(b"del").unwrap());
        for _ in 0..STREAK_MIN {
            assert_eq!(backlog.assume(del, true), None);
            backlog.observe(del, b":1\r\n");
        }
        let assumed = [true, false].map(|is_used| backlog.assume(del, is_used).unwrap());
        for (replies, is_right, left) in [
            ([":1\r\n", ":0\r\n"], true, [true, true]),
            ([":0\r\n", ":0\r\n"], false, [false, true]),
            ([":1\r\n", "-ERR\r\n"], false, [false, false]),
        ] {
            assert_eq!(backlog.confirm(&assumed, &replies.map(Vec::from)), is_right);
            assert_eq!([true, false].map(|is_used| backlog.assume(del, is_used).is_some()), left);
        }
    }
}
