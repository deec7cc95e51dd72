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

use super::Worker;
use super::blocking::Rounds;
use super::commands::{last_reply, split_replies};
use super::link::LinkId;
use super::members::Members;
use super::pieces::Pieces;
use super::profile::ProfileId;
use super::queue::{Due, Recipient};
use super::whole::Whole;
use crate::split::{Course, FromEnd, Next, Part, is_nothing};

/// An answer in the making.
#[derive(Debug)]
pub(crate) struct Gather {
    answer: Answer,
    /// The replies to each part that have come.
    replies: Vec<Vec<u8>>,
    /// Parts that have not been answered.
    missing: usize,
}

impl Gather {
    /// To whom the answer goes.
    pub(crate) fn recipient(&self) -> Recipient {
        self.answer.to
    }
}

/// What is to be answered, and how.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) to: Recipient,
    /// The answer holds it.
    pub(crate) profile: ProfileId,
    pub(crate) manner: Manner,
    pub(crate) plan: Plan,
}

/// How the parts are asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manner {
    pub(crate) only_reads: bool,
    /// Others must not wait behind them: they get links of their own, for this client.
    pub(crate) apart: Option<Token>,
    /// Since when there are these parts, on the clock of the worker.
    pub(crate) asked_ms: u64,
}

/// What becomes of the replies.
#[derive(Debug)]
pub(crate) enum Plan {
    /// A command over several shards.
    Split(Course),
    /// A command that each shard must answer.
    Whole(Box<Whole>),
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
    Members(Members),
}

impl Gather {
    /// Whether a reply may be in here that a client has not heard yet.
    pub(super) fn may_hold(&self, client: Token) -> bool {
        let is_for_other =
            matches!(self.answer.to, Recipient::Client { token, .. } if token != client);
        self.missing < self.replies.len() && !is_for_other
    }
}

impl Plan {
    fn next(&mut self, replies: Vec<Vec<u8>>) -> Next {
        match self {
            Plan::Split(course) => course.next(replies),
            Plan::Whole(whole) => whole.finish(),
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
            Plan::Members(members) => Next::Reply(members.reply(&replies)),
        }
    }
}

impl Worker {
    /// Asks these parts, and answers when all of them are.
    pub(super) fn gather(&mut self, answer: Answer, parts: Vec<Part>) {
        self.gather_by(answer, parts, None);
    }

    /// The same, but if there is a `link` it is asked, and not those of the shards.
    pub(super) fn gather_by(&mut self, answer: Answer, parts: Vec<Part>, link: Option<LinkId>) {
        let (profile, manner) = (answer.profile, answer.manner);
        let may_lag = matches!(&answer.plan, Plan::Split(course) if course.may_lag);
        let reader = if may_lag { self.asker(answer.to) } else { None };
        let may_call_scripts = matches!(answer.plan, Plan::Last | Plan::Pieces(_));
        let gather = self.expect_parts(answer, parts.len());
        if parts.is_empty() {
            return self.conclude(gather);
        }
        for (part, Part { shard, request, replies }) in parts.into_iter().enumerate() {
            // Shards may have become fewer since the answer was begun: any other one says where the slots are now.
            let shard = if shard < self.map.shards().len() { shard } else { self.map.any() };
            let due = Due {
                to: Recipient::Part { gather, part },
                length: request.len(),
                replies: u32::try_from(replies).expect("fewer than bytes"),
                only_reads: manner.only_reads,
                may_call_scripts,
                refusals: 0,
                asked_ms: manner.asked_ms,
            };
            match (link, manner.apart) {
                (Some(link), _) => self.push(link, due, &request),
                (None, Some(client)) => self.ask_apart(client, profile, shard, due, &request),
                (None, None) => {
                    let shard = self.place_of_request(shard, &request);
                    match reader {
                        Some(client) => self.ask_reader(client, profile, shard, due, &request),
                        None => self.ask(profile, shard, due, &request),
                    };
                }
            }
        }
    }

    /// An answer of `parts` replies, for which the caller asks. Returns its number.
    pub(super) fn expect_parts(&mut self, answer: Answer, parts: usize) -> usize {
        let replies = vec![Vec::new(); parts];
        self.gathers.insert(Gather { answer, replies, missing: parts })
    }

    /// The client that waits for a reply, also if that is only a part of its answer.
    pub(super) fn client_behind(&self, mut to: Recipient) -> Option<Token> {
        while let Recipient::Part { gather, .. } = to {
            to = self.gathers[gather].answer.to;
        }
        let Recipient::Client { token, .. } = to else { return None };
        Some(token)
    }

    /// The plans of the answers that a reply goes through on its way to the client, the innermost first.
    pub(super) fn plans_above(&self, mut to: Recipient) -> impl Iterator<Item = &Plan> {
        iter::from_fn(move || {
            let Recipient::Part { gather, .. } = to else { return None };
            let answer = &self.gathers[gather].answer;
            to = answer.to;
            Some(&answer.plan)
        })
    }

    /// The replies to one part.
    pub(super) fn take_part(&mut self, gather: usize, part: usize, replies: &[u8]) {
        if self.put_part(gather, part, replies.to_vec()) {
            self.conclude(gather);
        }
    }

    /// Returns whether it was the last part.
    fn put_part(&mut self, gather: usize, part: usize, replies: Vec<u8>) -> bool {
        let found = &mut self.gathers[gather];
        let is_enough = matches!(&found.answer.plan, Plan::Split(it) if it.is_enough(&replies));
        found.replies[part] = replies;
        found.missing -= 1;
        let is_last = found.missing == 0;
        if let Some(client) = found.answer.manner.apart.filter(|_| is_enough && !is_last) {
            self.end_rounds(client);
            self.end_waits(client);
        }
        is_last
    }

    /// Has what a client waits for go through another answer first.
    pub(super) fn interpose(&mut self, token: Token, plan: Plan) {
        let Some(client) = self.ends.client(token) else { return };
        let (profile, links) = (self.profiles.share(client.profile), client.links.clone());
        let manner = Manner { only_reads: false, apart: Some(token), asked_ms: self.now_ms };
        let answer = Answer { to: Recipient::Nobody, profile, manner, plan };
        let gather = self.expect_parts(answer, 1);
        let is_it =
            |to: &Recipient| matches!(to, Recipient::Client { token: to, .. } if *to == token);
        let gathers = self.gathers.iter_mut().map(|(_, gather)| &mut gather.answer.to);
        let links = self.links.iter_mut().filter(|(id, _)| links.contains(&LinkId(*id)));
        let dues = links.filter_map(|(_, link)| link.queue.recipient_mut());
        let errands = self.errands.recipients_mut();
        let found = gathers.chain(dues).chain(errands).find(|to| is_it(to));
        match found.map(|to| mem::replace(to, Recipient::Part { gather, part: 0 })) {
            Some(to) => self.gathers[gather].answer.to = to,
            None => {
                let unused = self.gathers.remove(gather);
                self.profiles.release(unused.answer.profile);
            }
        }
    }

    /// What a client waits for asks no shard any more that it has not asked yet.
    pub(super) fn end_rounds(&mut self, token: Token) {
        for (_, gather) in &mut self.gathers {
            if gather.answer.manner.apart != Some(token) {
                continue;
            }
            match &mut gather.answer.plan {
                Plan::Rounds(rounds) => rounds.end(),
                Plan::FromEnd(reading) => reading.end(),
                _ => {}
            }
        }
    }

    /// All parts are answered. This may complete the answers above, however many there are, so it is a loop.
    fn conclude(&mut self, mut gather: usize) {
        loop {
            let Gather { mut answer, mut replies, .. } = self.gathers.remove(gather);
            let mut more = Vec::new();
            if let Plan::Whole(whole) = &mut answer.plan {
                whole.take(mem::take(&mut replies));
                let Some(parts) = self.left_out(whole) else { return self.await_routes(answer) };
                more = parts;
            }
            let next = if more.is_empty() { answer.plan.next(replies) } else { Next::Ask(more) };
            let reply = match next {
                Next::Ask(parts) => {
                    answer.manner.asked_ms = self.now_ms;
                    return self.gather(answer, parts);
                }
                Next::Reply(reply) => reply,
            };
            self.profiles.release(answer.profile);
            let Recipient::Part { gather: above, part } = answer.to else {
                return self.deliver(answer.to, &reply);
            };
            if !self.put_part(above, part, reply) {
                return;
            }
            gather = above;
        }
    }
}
