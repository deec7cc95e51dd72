//! Retries requests that no shard has run yet, at the shard that has their keys by then.
//!
//! ```text
//!   MOVED, and the map has learned from it ---------------> retried in this turn
//!   READONLY, LOADING; a slot that no shard serves -------> RETRY_MS later, or with the next routes
//!                                                            PATIENCE_MS after the request was read: an error
//! ```
//!
//! Invariants
//! - All retries are sent together, in the order in which they were refused. Their clients send no new requests until the retries
//!   are answered, so no request of a client overtakes another.
//! - A request that is retried has not run, or only reads.

use base::{Grouping, Slot};
use catalog::CommandSpec;
use net::Token;
use wire::resp::reply::ErrorReply;

use super::Relay;
use crate::client::transaction::Queued;
use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};
use crate::link::{PATIENCE_MS, RETRY_MS};
use crate::map::parse_moved_grouping;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::pending::retries::Retry;
use crate::pending::rounds;
use crate::request::refusal::{Refusal, refusal};
use crate::request::{
    Command, Request, is_transaction, parse_commands, split_replies, timeout_reply,
};
use crate::routing::Destination;
use crate::routing::dispatch::{Dispatch, Keys};
use crate::settings::CrossSlot;
use crate::split::reads_streams;

/// How often a request is sent to another node without a pause.
const REDIRECTS_MAX: u8 = 2;
/// How often a request may be split again. Each split corrects a slot in the map, so only a bug reaches this bound.
const NESTING_MAX: usize = Slot::COUNT;
const KEYS_SCATTERED: ErrorReply =
    ErrorReply::new("TRYAGAIN The keys of this command have just been given to several shards");

impl Relay {
    /// Routes keys by this grouping from now on.
    pub(crate) fn set_grouping(&mut self, grouping: Grouping) {
        if grouping == self.router.map.grouping {
            return;
        }
        // Groupings from different masters arrive in any order. So each retry leaves by the grouping of its own MOVED.
        self.retries.hurry();
        self.send_due_retries();
        self.router.map.grouping = grouping;
        self.router.epoch += 1;
        self.router.note_wanted(&self.env.view.settings.keep_together);
        // The slots of queued commands are outdated. A coordinator computes the slots again.
        for transaction in self.clients.iter_mut().filter_map(|it| it.transaction.as_mut()) {
            transaction.needs_coordinator |= transaction.slot.is_some();
        }
    }

    /// Retries a request after [`RETRY_MS`].
    pub(super) fn retry_later(&mut self, retry: Retry) {
        self.schedule_retry(retry, self.env.now_ms + RETRY_MS);
    }

    /// Keeps a request as a retry, because no shard serves its slots at present.
    pub(crate) fn postpone(
        &mut self,
        profile: ProfileId,
        dedicated_to: Option<Token>,
        due: Due,
        request: &[u8],
    ) {
        let profile = self.profiles.share(profile);
        self.retry_later(Retry {
            profile,
            shard: None,
            dedicated_to,
            due,
            request: request.to_vec(),
        });
    }

    fn schedule_retry(&mut self, retry: Retry, at_ms: u64) {
        self.settle_client_of(retry.due.to);
        self.retries.push(retry, at_ms);
    }

    /// Retries the commands of a request that a node has refused. `replies` shows which commands; `first` is the first refusal.
    pub(super) fn retry_refused(&mut self, mut retry: Retry, replies: &[u8], first: Refusal) {
        retry.due.refusals = retry.due.refusals.saturating_add(1);
        let at_ms = match first {
            Refusal::Moved(slot, address) => {
                self.router.learn(slot, address);
                if let Some(grouping) =
                    split_replies(replies).into_iter().rev().find_map(parse_moved_grouping)
                {
                    self.set_grouping(grouping);
                }
                // Two nodes that redirect to each other have different routes, and need time to agree.
                let is_known = retry.due.refusals <= REDIRECTS_MAX
                    && (self.router.owner_id(slot) != retry.shard || self.router.has_new_masters);
                if is_known { self.env.now_ms } else { self.env.now_ms + RETRY_MS }
            }
            Refusal::NeedsTransaction => {
                self.coordinate(retry.due.to, retry.profile, &retry.request, None, None);
                return self.profiles.release(retry.profile);
            }
            Refusal::NotNow => self.env.now_ms + RETRY_MS,
        };
        if retry.due.replies == 1 || is_transaction(&retry.request) {
            return self.schedule_retry(retry, at_ms);
        }
        let replies = split_replies(replies);
        self.retry_one_by_one(retry, at_ms, |index| {
            let reply = replies.get(index).filter(|reply| refusal(reply, false).is_none());
            reply.map(|reply| reply.to_vec())
        });
    }

    /// Retries each command of a request separately, except the commands for which `done` returns a reply.
    fn retry_one_by_one(
        &mut self,
        retry: Retry,
        at_ms: u64,
        done: impl Fn(usize) -> Option<Vec<u8>>,
    ) {
        let Retry { profile, shard, dedicated_to, due, request } = retry;
        let options =
            PartOptions { only_reads: due.only_reads, dedicated_to, since_ms: due.since_ms };
        let commands = parse_commands(&request);
        let answer = Answer { to: due.to, profile, options, plan: Plan::Sequence };
        let gather = self.gathers.insert(answer, commands.len());
        for (part, command) in commands.iter().enumerate() {
            let to = Recipient::Part { gather, part };
            if let Some(reply) = done(part) {
                self.deliver(to, &reply);
                continue;
            }
            let due = Due { to, length: command.bytes.len(), replies: 1, ..due };
            let (profile, request) = (self.profiles.share(profile), command.bytes.clone());
            self.schedule_retry(Retry { profile, shard, dedicated_to, due, request }, at_ms);
        }
    }

    /// Sends the retries whose time has come, and fails those that have waited too long.
    pub(crate) fn send_due_retries(&mut self) {
        for retry in self.retries.take_due(self.env.now_ms) {
            let profile = retry.profile;
            let is_unwanted = |client: Token| self.clients.get(client).is_none();
            if retry.dedicated_to.is_some_and(is_unwanted) {
                let error = ErrorReply::new("ERR the client has left");
                self.deliver_error(retry.due.to, retry.due.replies, &error);
            } else if let Some(client) = retry
                .dedicated_to
                .filter(|client| self.clients.is_overdue(*client, self.env.now_ms))
            {
                self.gathers.end_rounds(client);
                let nothing = timeout_reply(&retry.request, self.profiles.protocol(profile));
                self.deliver(retry.due.to, &nothing);
            } else if let Recipient::Part { gather, .. } = retry.due.to
                && self.gathers.has_needless_peeks(gather)
            {
                let nothing = timeout_reply(&retry.request, self.profiles.protocol(profile));
                self.deliver(retry.due.to, &nothing);
            } else if self.env.now_ms.saturating_sub(retry.due.since_ms) > PATIENCE_MS
                && !retry.dedicated_to.is_some_and(|client| self.clients.is_blocked(client))
            {
                let error = ErrorReply::from(format!(
                    "CLUSTERDOWN no shard has taken the command for {} s: it was not carried out",
                    PATIENCE_MS / 1000
                ));
                self.fail(retry.due, &error);
            } else if let Some(retry) = self.send_retry(retry) {
                self.retry_later(retry);
                continue;
            }
            self.profiles.release(profile);
        }
    }

    /// Whether the commands are a piece of a transaction that may become several pieces.
    fn may_cut_again(&self, commands: &[Command], due: Due) -> bool {
        self.env.view.settings.cross_slot == CrossSlot::InPieces
            && commands[0].spec.is_some_and(|spec| spec.name == "multi")
            && matches!(self.gathers.plans_above(due.to).next(), Some(Plan::Last | Plan::Pieces(_)))
    }

    /// Restores the entry that a command had in the queue of its transaction.
    fn requeue(&self, command: &Command) -> Option<Queued> {
        let spec = command.spec?;
        let keys = self.router.keys_of(spec, &command.args());
        let slot = if let Keys::OneSlot(slot) = keys { Some(slot) } else { None };
        Some(Queued { spec, request: command.bytes.clone(), slot })
    }

    /// Sends a retry to the shard that has its keys now. Returns the retry if no shard has them.
    fn send_retry(&mut self, retry: Retry) -> Option<Retry> {
        let commands = parse_commands(&retry.request);
        let destination = self.router.destination(&commands, retry.shard);
        let Retry { profile, dedicated_to, due, ref request, .. } = retry;
        let is_watch = commands[0].spec.is_some_and(|spec| spec.name == "watch");
        match destination {
            Destination::Nobody => return Some(retry),
            _ if let Some(client) = dedicated_to.filter(|_| is_watch) => {
                let words = Vec::from_iter(commands[0].args().iter_from(0));
                self.send_watch(client, profile, due, &words);
            }
            Destination::Shard(place) => match dedicated_to {
                None => {
                    self.send_to_shard(profile, self.router.place_of_retry(place), due, request);
                }
                Some(client) => self.send_dedicated(client, profile, place, due, request),
            },
            Destination::Scattered
                if self.gathers.plans_above(due.to).nth(NESTING_MAX).is_some() =>
            {
                self.deliver_error(due.to, due.replies, &KEYS_SCATTERED);
            }
            Destination::Scattered => {
                let only = if commands.len() == 1 { commands[0].spec } else { None };
                let may_part = |spec: &&'static CommandSpec| {
                    self.router.dispatch.of(spec) == Dispatch::Split || reads_streams(spec)
                };
                let is_indivisible = only.map_or_else(
                    || is_transaction(request),
                    |spec| self.router.dispatch.is_indivisible(spec),
                );
                if is_indivisible && self.env.view.settings.cross_slot == CrossSlot::Atomic {
                    self.coordinate(due.to, profile, request, None, dedicated_to);
                } else if self.may_cut_again(&commands, due) {
                    let inner = commands[1..commands.len() - 1].iter();
                    let queue = Vec::from_iter(inner.filter_map(|it| self.requeue(it)));
                    self.send_transaction(due.to, profile, &queue, None, None);
                } else if let Some(spec) = only.filter(may_part) {
                    let Due { to, only_reads, since_ms, .. } = due;
                    let options = PartOptions { only_reads, dedicated_to, since_ms };
                    let request = Request { args: commands[0].args(), bytes: request };
                    self.divide(to, profile, options, spec, &request);
                } else if let Some(rounds) = rounds::rounds_of(&commands, &self.router) {
                    if !rounds.are_several() {
                        // No shard serves one of the slots at present.
                        return Some(retry);
                    }
                    self.send_in_rounds(dedicated_to, profile, due, rounds);
                } else if commands.len() > 1 && !is_transaction(request) {
                    let profile = self.profiles.share(profile);
                    self.retry_one_by_one(Retry { profile, ..retry }, self.env.now_ms, |_| None);
                } else {
                    self.deliver_error(due.to, due.replies, &KEYS_SCATTERED);
                }
            }
        }
        None
    }
}
