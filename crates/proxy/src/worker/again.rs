//! Requests that no shard has carried out yet: they are asked again, where their keys are by then.
//!
//! ```text
//!   MOVED, and the map has learned from it ---------------> asked again in this turn
//!   READONLY, LOADING; a slot that nobody has at present --> RETRY_MS later, or with the next routes
//!                                                            PATIENCE_MS after the client has asked: an error
//! ```
//!
//! Invariants
//! - They are asked again in the order in which they came back, all at once, and their clients ask nothing new before they are
//!   answered. So of one client's requests none overtakes another.
//! - What is in here was not carried out, or only reads.

use std::mem;

use base::{ShardId, Slot};
use catalog::CommandSpec;
use catalog::routing::slot_of_scan;
use net::Token;
use wire::resp::reply::ErrorReply;

use super::Worker;
use super::commands::{self, Command};
use super::gather::{Answer, Manner, Plan};
use super::input::Request;
use super::overdue::in_vain;
use super::profile::ProfileId;
use super::queue::{Due, Recipient};
use super::refusal::{Refusal, refusal};
use super::way::{Keys, Way};
use crate::split::reads_streams;

/// How long requests wait for a shard that has no master, ms.
pub(crate) const PATIENCE_MS: u64 = 10_000;
/// How often a request is sent to another node without a pause.
const REDIRECTS_MAX: u8 = 2;
/// How often a request may be split again. Each time a slot is known better, so only a mistake gets this far.
const NESTING_MAX: usize = Slot::COUNT;
/// Between two attempts, ms.
pub(crate) const RETRY_MS: u64 = 20;

const PARTED: ErrorReply =
    ErrorReply::new("TRYAGAIN The keys of this command have just been given to several shards");

/// A request that is to be asked again. It holds its profile.
#[derive(Debug)]
pub(crate) struct Errand {
    pub(crate) profile: ProfileId,
    /// Where it was asked; `None`: nowhere yet.
    pub(crate) shard: Option<ShardId>,
    /// It gets a link of its own, for this client.
    pub(crate) apart: Option<Token>,
    pub(crate) due: Due,
    pub(crate) request: Vec<u8>,
}

/// Those that wait, in order.
#[derive(Debug, Default)]
pub(crate) struct Errands {
    waiting: Vec<Errand>,
    /// When all of them are asked again, on the clock of the worker.
    at_ms: u64,
}

impl Errands {
    /// When they are asked again, if there are any.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        (!self.waiting.is_empty()).then_some(self.at_ms)
    }

    /// Who gets the replies to them.
    pub(crate) fn recipients_mut(&mut self) -> impl Iterator<Item = &mut Recipient> {
        self.waiting.iter_mut().map(|errand| &mut errand.due.to)
    }

    /// What they wait for may have come.
    pub(crate) fn hurry(&mut self) {
        self.at_ms = 0;
    }
}

/// Where a request is to be asked.
enum Home {
    /// The place of the shard.
    Shard(usize),
    /// In several shards, or in slots that nobody has.
    Scattered,
    Nobody,
}

impl Worker {
    /// A request has to wait for better times.
    pub(super) fn ask_later(&mut self, errand: Errand) {
        self.put_errand(errand, self.now_ms + RETRY_MS);
    }

    fn put_errand(&mut self, errand: Errand, at_ms: u64) {
        let token = self.client_behind(errand.due.to);
        if let Some(client) = token.and_then(|token| self.ends.client_mut(token)) {
            client.flow.must_settle = true;
        }
        // Those that come later join: else they could put it off for ever.
        if self.errands.waiting.is_empty() {
            self.errands.at_ms = at_ms;
        }
        self.errands.waiting.push(errand);
    }

    /// A node has not carried out a request, or a part of it: `replies` says which. `first` is the first of them.
    pub(super) fn turn_away(&mut self, mut errand: Errand, replies: &[u8], first: Refusal) {
        errand.due.refusals = errand.due.refusals.saturating_add(1);
        let at_ms = match first {
            Refusal::Moved(slot, address) => {
                if self.map.learn(slot, address) {
                    self.map_epoch += 1;
                    self.has_new_masters = true;
                }
                // Two nodes that send it to each other have different routes: that takes its time.
                let is_known = errand.due.refusals <= REDIRECTS_MAX
                    && (self.owner_id(slot) != errand.shard || self.has_new_masters);
                if is_known { self.now_ms } else { self.now_ms + RETRY_MS }
            }
            Refusal::NotNow => self.now_ms + RETRY_MS,
        };
        if errand.due.replies == 1 || commands::is_transaction(&errand.request) {
            return self.put_errand(errand, at_ms);
        }
        let replies = commands::split_replies(replies);
        self.ask_one_by_one(errand, at_ms, |index| {
            let reply = replies.get(index).filter(|reply| refusal(reply, false).is_none());
            reply.map(|reply| reply.to_vec())
        });
    }

    fn owner_id(&self, slot: Slot) -> Option<ShardId> {
        self.map.owner(slot).map(|place| self.map.shard(place).shard)
    }

    /// Has the commands of a request asked each by itself, but for those whose reply `done` knows.
    fn ask_one_by_one(
        &mut self,
        errand: Errand,
        at_ms: u64,
        done: impl Fn(usize) -> Option<Vec<u8>>,
    ) {
        let Errand { profile, shard, apart, due, request } = errand;
        let manner = Manner { only_reads: due.only_reads, apart, asked_ms: due.asked_ms };
        let commands = commands::parse(&request);
        let answer = Answer { to: due.to, profile, manner, plan: Plan::Sequence };
        let gather = self.expect_parts(answer, commands.len());
        for (part, command) in commands.iter().enumerate() {
            let to = Recipient::Part { gather, part };
            if let Some(reply) = done(part) {
                self.deliver(to, &reply);
                continue;
            }
            let due = Due { to, length: command.bytes.len(), replies: 1, ..due };
            let (profile, request) = (self.profiles.share(profile), command.bytes.clone());
            self.put_errand(Errand { profile, shard, apart, due, request }, at_ms);
        }
    }

    /// Asks again what is due to be.
    pub(super) fn ask_again(&mut self) {
        if self.errands.next_ms().is_none_or(|at_ms| at_ms > self.now_ms) {
            return;
        }
        for errand in mem::take(&mut self.errands.waiting) {
            let profile = errand.profile;
            let is_unwanted = |client: Token| self.ends.client(client).is_none();
            if errand.apart.is_some_and(is_unwanted) {
                let error = ErrorReply::new("ERR the client has left");
                self.deliver_error(errand.due.to, errand.due.replies, &error);
            } else if let Some(client) = errand.apart.filter(|client| self.is_overdue(*client)) {
                self.end_rounds(client);
                let nothing = in_vain(&errand.request, self.profiles.protocol(profile));
                self.deliver(errand.due.to, &nothing);
            } else if self.now_ms.saturating_sub(errand.due.asked_ms) > PATIENCE_MS
                && !errand.apart.is_some_and(|client| self.is_blocked(client))
            {
                let error = ErrorReply::from(format!(
                    "CLUSTERDOWN no shard has taken the command for {} s: it was not carried out",
                    PATIENCE_MS / 1000
                ));
                self.deliver_error(errand.due.to, errand.due.replies, &error);
            } else if let Some(errand) = self.ask_errand(errand) {
                self.ask_later(errand);
                continue;
            }
            self.profiles.release(profile);
        }
    }

    /// Asks a request where its keys are now. Returns it if nobody has them.
    fn ask_errand(&mut self, errand: Errand) -> Option<Errand> {
        let commands = commands::parse(&errand.request);
        let home = self.home(&commands, errand.shard);
        let Errand { profile, apart, due, ref request, .. } = errand;
        match home {
            Home::Nobody => return Some(errand),
            Home::Shard(place) => match apart {
                None => {
                    self.ask(profile, self.place_again(place), due, request);
                }
                Some(client) => self.ask_apart(client, profile, place, due, request),
            },
            Home::Scattered if self.plans_above(due.to).nth(NESTING_MAX).is_some() => {
                self.deliver_error(due.to, due.replies, &PARTED);
            }
            Home::Scattered => {
                let only = if commands.len() == 1 { commands[0].spec } else { None };
                let may_part = |spec: &&'static CommandSpec| {
                    self.ways.of(spec) == Way::Split || reads_streams(spec)
                };
                if let Some(spec) = only.filter(may_part) {
                    let Due { to, only_reads, asked_ms, .. } = due;
                    let manner = Manner { only_reads, apart, asked_ms };
                    let request = Request { args: commands[0].args(), bytes: request };
                    self.divide(to, profile, manner, spec, &request);
                } else if let Some(rounds) = self.rounds_of(&commands) {
                    if !rounds.are_several() {
                        // Nobody has one of the slots at present.
                        return Some(errand);
                    }
                    self.ask_in_rounds(apart, profile, due, rounds);
                } else if commands.len() > 1 && !commands::is_transaction(request) {
                    let profile = self.profiles.share(profile);
                    self.ask_one_by_one(Errand { profile, ..errand }, self.now_ms, |_| None);
                } else {
                    self.deliver_error(due.to, due.replies, &PARTED);
                }
            }
        }
        None
    }

    /// Where the keys of some commands are; without keys the shard that was asked before.
    fn home(&self, commands: &[Command], shard: Option<ShardId>) -> Home {
        let mut keys = Keys::None;
        for command in commands {
            let Some(spec) = command.spec else { continue };
            let args = command.args();
            if let Way::Key(at) = self.ways.of(spec) {
                keys = keys.with(Slot::of(args.key(usize::from(at))), &self.map);
            } else if let Some(slot) = slot_of_scan(spec, &args) {
                keys = keys.with(slot, &self.map);
            } else {
                let found = |at: usize, _| keys = keys.with(Slot::of(args.key(at)), &self.map);
                // A command that does not say where its keys are is wrong: any shard can tell why.
                let _ = catalog::keys(spec, &args, found);
            }
        }
        match keys {
            Keys::None => {
                let place = shard.and_then(|shard| self.map.place_of(shard));
                Home::Shard(place.unwrap_or_else(|| self.map.any()))
            }
            Keys::OneSlot(slot) => self.map.owner(slot).map_or(Home::Nobody, Home::Shard),
            Keys::OneShard(place) => Home::Shard(place),
            Keys::Scattered => Home::Scattered,
        }
    }
}
