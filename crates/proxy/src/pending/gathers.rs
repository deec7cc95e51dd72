//! Answers that are put together from the replies to several requests.
//!
//! ```text
//!   request --Plan--> parts --ask--> shards
//!                       ^              | replies, in any order
//!                       |              v
//!                       '--more-- all are here --Plan--> one reply, to whoever has asked
//! ```
//!
//! Who has asked may be another answer in the making: a part whose slots have been parted since is itself put together.

use std::{iter, mem};

use net::Token;
use slab::Slab;

use super::all_shards::AllShards;
use super::pieces::Pieces;
use super::rounds::Rounds;
use crate::link::profile::ProfileId;
use crate::link::queue::Recipient;
use crate::request::client_filter::ClientsReply;
use crate::request::{last_reply, split_replies};
use crate::split::{FromEnd, Next, SplitCommand, is_nothing};

/// An answer in the making.
#[derive(Debug)]
struct Gather {
    answer: Answer,
    /// The replies to each part that have come.
    replies: Vec<Vec<u8>>,
    /// Parts that have not been answered.
    missing: usize,
}

/// What is to be answered, and how.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) to: Recipient,
    /// The answer holds it.
    pub(crate) profile: ProfileId,
    pub(crate) options: PartOptions,
    pub(crate) plan: Plan,
}

/// How the parts are asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartOptions {
    pub(crate) only_reads: bool,
    /// Others must not wait behind them: they get links of their own, for this client.
    pub(crate) dedicated_to: Option<Token>,
    /// Since when there are these parts, on the clock of the worker.
    pub(crate) since_ms: u64,
}

/// What becomes of the replies.
#[derive(Debug)]
pub(crate) enum Plan {
    /// A command over several shards.
    Split(SplitCommand),
    /// A command that each shard must answer.
    AllShards(Box<AllShards>),
    /// All replies but the first, which is that to CLIENT CACHING.
    BehindFirst,
    /// The last reply of the only part: that to EXEC, behind those to MULTI and to the queued commands.
    Last,
    /// The replies to a transaction that was carried out in pieces.
    Pieces(Pieces),
    /// A command that waits for one shard after the other.
    Rounds(Rounds),
    /// A command that waits for what comes behind the end of a stream.
    FromEnd(FromEnd),
    /// All replies, one behind the other.
    Sequence,
    /// This text, whatever the replies are.
    Say(Vec<u8>),
    /// The reply; or this text, if it says that there is nothing.
    InPlaceOfNothing(Vec<u8>),
    /// What the workers of this proxy say of their clients.
    ClientsReply(ClientsReply),
}

impl Plan {
    pub(crate) fn next(&mut self, replies: Vec<Vec<u8>>) -> Next {
        match self {
            Plan::Split(split) => split.next(replies),
            Plan::AllShards(command) => command.finish(),
            Plan::BehindFirst => {
                let replies = replies.concat();
                let replies = split_replies(&replies);
                Next::Reply(replies.get(1..).unwrap_or_default().concat())
            }
            Plan::Last => Next::Reply(last_reply(&replies.concat()).to_vec()),
            Plan::Pieces(pieces) => pieces.next(&replies),
            Plan::Rounds(rounds) => rounds.next(replies.concat()),
            Plan::FromEnd(reading) => reading.next(replies.concat()),
            Plan::Sequence => Next::Reply(replies.concat()),
            Plan::Say(text) => Next::Reply(mem::take(text)),
            Plan::InPlaceOfNothing(text) => {
                let reply = replies.concat();
                Next::Reply(if is_nothing(&reply) { mem::take(text) } else { reply })
            }
            Plan::ClientsReply(members) => Next::Reply(members.reply(&replies)),
        }
    }
}

/// All answers that wait for parts.
#[derive(Debug, Default)]
pub(crate) struct Gathers {
    open: Slab<Gather>,
    /// Answers that need a shard which the routes do not have yet.
    pub(crate) unrouted: Vec<Answer>,
}

impl Gathers {
    /// An answer of `parts` replies, for which the caller asks. Returns its number.
    pub(crate) fn insert(&mut self, answer: Answer, parts: usize) -> usize {
        let replies = vec![Vec::new(); parts];
        self.open.insert(Gather { answer, replies, missing: parts })
    }

    /// The client that waits for a reply, also if that is only a part of its answer.
    pub(crate) fn client_of(&self, mut to: Recipient) -> Option<Token> {
        while let Recipient::Part { gather, .. } = to {
            to = self.open[gather].answer.to;
        }
        let Recipient::Client { token, .. } = to else { return None };
        Some(token)
    }

    /// The plans of the answers that a reply goes through on its way to the client, the innermost first.
    pub(crate) fn plans_above(&self, mut to: Recipient) -> impl Iterator<Item = &Plan> {
        iter::from_fn(move || {
            let Recipient::Part { gather, .. } = to else { return None };
            let answer = &self.open[gather].answer;
            to = answer.to;
            Some(&answer.plan)
        })
    }

    /// What a client waits for asks no shard any more that it has not asked yet.
    pub(crate) fn end_rounds(&mut self, token: Token) {
        for (_, gather) in &mut self.open {
            if gather.answer.options.dedicated_to != Some(token) {
                continue;
            }
            match &mut gather.answer.plan {
                Plan::Rounds(rounds) => rounds.end(),
                Plan::FromEnd(reading) => reading.end(),
                _ => {}
            }
        }
    }

    /// Stores the replies to one part. Returns whether the part was the last. Also returns the blocked client, if these replies
    /// are enough for it and its other parts must stop waiting.
    pub(crate) fn put(
        &mut self,
        gather: usize,
        part: usize,
        replies: Vec<u8>,
    ) -> (bool, Option<Token>) {
        let found = &mut self.open[gather];
        let is_enough = matches!(&found.answer.plan, Plan::Split(it) if it.is_enough(&replies));
        found.replies[part] = replies;
        found.missing -= 1;
        let is_last = found.missing == 0;
        (is_last, found.answer.options.dedicated_to.filter(|_| is_enough && !is_last))
    }

    /// Takes an answer out, with the replies to its parts.
    pub(crate) fn remove(&mut self, gather: usize) -> (Answer, Vec<Vec<u8>>) {
        let Gather { answer, replies, .. } = self.open.remove(gather);
        (answer, replies)
    }

    pub(crate) fn recipients_mut(&mut self) -> impl Iterator<Item = &mut Recipient> {
        self.open.iter_mut().map(|(_, gather)| &mut gather.answer.to)
    }

    pub(crate) fn set_recipient(&mut self, gather: usize, to: Recipient) {
        self.open[gather].answer.to = to;
    }

    /// Whether a reply may wait here that this client has not received yet.
    pub(crate) fn may_hold_reply_for(&self, client: Token) -> bool {
        self.open.iter().any(|(_, gather)| {
            let is_for_other =
                matches!(gather.answer.to, Recipient::Client { token, .. } if token != client);
            gather.missing < gather.replies.len() && !is_for_other
        })
    }
}
