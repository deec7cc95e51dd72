//! Answers that are put together from the replies to several requests.
//!
//! ```text
//!   request --Plan--> parts --send-> shards
//!                       ^              | replies, in any order
//!                       |              v
//!                       '--more-- all are here --Plan--> one reply, to the recipient
//! ```
//!
//! The recipient may be another gather: a part whose slots have since moved to several shards is split again.

use std::collections::HashMap;
use std::{iter, mem};

use net::Token;
use slab::Slab;

use super::all_shards::AllShards;
use super::pieces::Pieces;
use super::rounds::Rounds;
use crate::link::profile::ProfileId;
use crate::link::queue::Recipient;
use crate::request::clients_reply::ClientsReply;
use crate::request::{last_reply, split_replies};
use crate::split::{FromEnd, Next, SplitCommand, is_nothing};

/// An answer that waits for the replies to its parts.
#[derive(Debug)]
struct Gather {
    answer: Answer,
    /// The replies received so far, by part.
    replies: Vec<Vec<u8>>,
    /// Parts that have not been answered.
    missing: usize,
}

/// Who gets an answer, and how the answer is made.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) to: Recipient,
    /// The answer keeps this profile alive.
    pub(crate) profile: ProfileId,
    pub(crate) options: PartOptions,
    pub(crate) plan: Plan,
}

/// How the parts of an answer are sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartOptions {
    pub(crate) only_reads: bool,
    /// The parts may block, so they get dedicated links of this client.
    pub(crate) dedicated_to: Option<Token>,
    /// When the current parts were made, on the clock of the worker.
    pub(crate) since_ms: u64,
}

/// How the replies to the parts become the answer.
#[derive(Debug)]
pub(crate) enum Plan {
    /// A command over several shards.
    Split(SplitCommand),
    /// A search over several shards. The request begins again if slots have moved between its parts.
    Search { split: SplitCommand, request: Vec<u8>, since_ms: u64, is_over: bool },
    /// A command that each shard must answer.
    AllShards(Box<AllShards>),
    /// All replies except the first, which is the reply to CLIENT CACHING.
    SkipFirst,
    /// The last reply of the only part: the reply to EXEC.
    Last,
    /// The replies to a transaction that was carried out in pieces.
    Pieces(Pieces),
    /// A blocking pop with keys in several shards.
    Rounds(Rounds),
    /// A command that waits for entries after the end of a stream.
    FromEnd(FromEnd),
    /// A BLMOVE between two shards. `is_waiting`: the part waits for an element, and moves nothing.
    Move { request: Vec<u8>, is_waiting: bool },
    /// OK, and then the reply. OK stands for the reply to a MULTI or CLIENT CACHING that no node has run.
    AfterOk,
    /// The reply to WATCH: the first error, or else the first status. A lost link counts as OK.
    ErrorOrOk,
    /// All replies, concatenated.
    Sequence,
    /// This text, whatever the replies are.
    Fixed(Vec<u8>),
    /// The reply, or this text if the reply is null.
    IfNull(Vec<u8>),
    /// The reply to a wait that a handover has ended. Without a result, the command runs again.
    Interrupted,
    /// Like `ErrorOrOk`, but an error closes the client.
    OkOrClose,
    /// The results of workers and other proxies for a subcommand of CLIENT.
    ClientsReply(ClientsReply),
}

impl Plan {
    pub(crate) fn next(&mut self, replies: Vec<Vec<u8>>) -> Next {
        match self {
            Plan::Split(split) | Plan::Search { split, .. } => split.next(replies),
            Plan::AllShards(command) => command.finish(),
            Plan::SkipFirst => {
                let replies = replies.concat();
                let replies = split_replies(&replies);
                Next::Reply(replies.get(1..).unwrap_or_default().concat())
            }
            Plan::Last => Next::Reply(last_reply(&replies.concat()).to_vec()),
            Plan::Pieces(pieces) => pieces.next(&replies),
            Plan::Rounds(rounds) => rounds.next(&replies),
            Plan::FromEnd(reading) => reading.next(replies.concat()),
            Plan::ErrorOrOk | Plan::OkOrClose => {
                let first =
                    |kind| replies.iter().find(|reply| reply.first() == Some(&kind)).cloned();
                Next::Reply(
                    first(b'-').or_else(|| first(b'+')).unwrap_or_else(|| b"+OK\r\n".to_vec()),
                )
            }
            Plan::AfterOk => Next::Reply([b"+OK\r\n".to_vec(), replies.concat()].concat()),
            Plan::Sequence | Plan::Interrupted | Plan::Move { .. } => Next::Reply(replies.concat()),
            Plan::Fixed(text) => Next::Reply(mem::take(text)),
            Plan::IfNull(text) => {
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
    /// Opens an answer with this number of parts, which the caller sends. Returns the number of the gather.
    pub(crate) fn insert(&mut self, answer: Answer, parts: usize) -> usize {
        let replies = vec![Vec::new(); parts];
        self.open.insert(Gather { answer, replies, missing: parts })
    }

    /// The client that finally receives a reply, even if the reply is only a part of an answer.
    #[inline]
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

    /// The IDs that stand for `$` and `+` in the XREAD of a blocked client, by stream.
    pub(crate) fn stream_ends(&self, token: Token) -> HashMap<&[u8], &[u8]> {
        let readings =
            self.open.iter().filter_map(|(_, Gather { answer, .. })| match &answer.plan {
                Plan::FromEnd(reading) if answer.options.dedicated_to == Some(token) => {
                    Some(reading)
                }
                _ => None,
            });
        readings.flat_map(FromEnd::ends).collect()
    }

    /// Makes a client's blocking command end after its current round.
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

    /// Stores the replies to one part. Returns whether the part was the last. If these replies satisfy a blocked client, also
    /// returns that client, because its other parts must stop waiting.
    pub(crate) fn put(
        &mut self,
        gather: usize,
        part: usize,
        replies: Vec<u8>,
    ) -> (bool, Option<Token>) {
        let found = &mut self.open[gather];
        let is_enough = match &mut found.answer.plan {
            Plan::Split(split) => split.is_enough(&replies),
            Plan::Rounds(rounds) => rounds.note_reply(),
            _ => false,
        };
        found.replies[part] = replies;
        found.missing -= 1;
        let is_last = found.missing == 0;
        (is_last, found.answer.options.dedicated_to.filter(|_| is_enough && !is_last))
    }

    /// Whether the gather waits for peeks although one shard has replied.
    pub(crate) fn has_needless_peeks(&self, gather: usize) -> bool {
        matches!(&self.open[gather].answer.plan, Plan::Rounds(rounds) if rounds.has_needless_peeks())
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

    /// Whether a gather may hold a reply that this client has not received yet.
    pub(crate) fn may_hold_reply_for(&self, client: Token) -> bool {
        self.open.iter().any(|(_, gather)| {
            let is_for_other =
                matches!(gather.answer.to, Recipient::Client { token, .. } if token != client);
            gather.missing < gather.replies.len() && !is_for_other
        })
    }
}
