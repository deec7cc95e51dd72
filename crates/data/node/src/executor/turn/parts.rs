//! The executor gives each part of the node its share of a turn, and then resumes the clients that the part has released.

use std::time::Duration;

use base::Tick;
use binlog::OpenError;
use catalog::Group;
use net::Token;

use super::Executor;
use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::basics::holds::Debt;
use crate::basics::outcome::TimeoutReply;
use crate::clients::redis_replicas::source::serve;
use crate::clients::searches;
use crate::clients::tracking::Current;
use crate::data::scrub;
use crate::execution::execute::ExecutionContext;

/// Between two looks at the disk for clients that wait for the disk (WAITAOF).
const DISK_PATIENCE: Duration = Duration::from_millis(10);
/// The parts rest for this long if none of them has a deadline within [`NEAR_DEADLINE`], ms.
const REST_MS: u64 = 10;
const NEAR_DEADLINE: Duration = Duration::from_millis(100);
/// Longer than any wait of the executor.
const FAR_DEADLINE: Duration = Duration::from_secs(60);

impl Executor {
    /// Polls all parts. Idle parts then rest: a small turn finds its caches cold, so even an empty poll is expensive.
    /// Each wake, each new or closed connection and each command that can reach a part ends the rest.
    #[inline(never)]
    pub(super) fn tend_parts(&mut self) {
        let now = self.node.env.tick;
        self.node.parts_rest_until = Some(now.plus_ms(REST_MS));
        self.node.checkpointer.poll(&self.node.env, &mut self.node.front, &mut self.keys);
        self.node.tend_bus();
        self.node.front.tend_access();
        if !self.node.front.requests.is_empty() {
            self.context().carry_out_requests();
        }
        self.replicate();
        self.move_slots();
        let is_global = self.node.regions.is_active(&self.keys);
        if is_global {
            self.tend_regions();
        }
        self.node.draw_cut(&mut self.keys);
        scrub::rounds::poll(&self.node.env, self.node.replication.as_deref(), &mut self.keys);
        self.node.top_keys.poll(&self.node.env, &self.keys);
        if !self.node.feeds.is_idle(&self.keys) {
            self.node.tend_feeds(&mut self.keys, monotonic_clock());
        }
        self.answer_waiting();
        let patience = self.patience_of_parts(now);
        self.parts_due = now.plus_ms(patience.min(FAR_DEADLINE).as_millis() as u64);
        // A load may end between two turns.
        let is_busy = is_global || !self.node.moves.is_idle() || self.node.env.is_loading;
        if is_busy || patience <= NEAR_DEADLINE {
            self.node.parts_rest_until = None;
        }
    }

    /// The time until the earliest deadline of a part.
    pub(super) fn patience_of_parts(&self, now: Tick) -> Duration {
        let node = &self.node;
        let mut patience = node.checkpointer.patience().min(self.keys.scrub.patience());
        if let Some(role) = &node.replication {
            patience = patience.min(role.patience(now));
            if !node.participant.is_idle(&self.keys) {
                patience = patience.min(node.participant.patience());
            }
        }
        if !node.front.blocking.quorums().is_empty() {
            patience = patience.min(DISK_PATIENCE);
        }
        patience = patience.min(node.feeds.patience(&self.keys, now));
        patience.min(node.moves.patience()).min(node.regions.patience())
    }

    /// Advances the node's role in its cluster.
    fn replicate(&mut self) {
        if self.node.replication.is_none() {
            return;
        }
        let (parts, mut around) = self.node.split(&mut self.keys);
        parts.replication.expect("checked above").poll(&mut around);
        self.node.refresh_standing();
        if !self.node.participant.is_idle(&self.keys) {
            self.tend_transactions();
        }
        self.context().carry_out_requests();
    }

    #[cold]
    fn tend_transactions(&mut self) {
        self.context().resume_steps();
        if self.node.tend_transactions(&mut self.keys, monotonic_clock()) {
            for (db, key) in std::mem::take(&mut self.keys.transactions.postponed) {
                self.keys.interest.arrived(db, &key);
            }
            self.release_held_for_keys();
        }
    }

    /// Answers the clients whose WAIT is over because enough nodes have their writes.
    fn answer_waiting(&mut self) {
        if self.node.front.blocking.quorums().is_empty() {
            return;
        }
        let node = &self.node;
        let is_over = |token: &Token| {
            let blocked =
                node.front.clients.get(*token).and_then(|session| session.blocked.as_ref());
            let Some(TimeoutReply::Reached(quorum)) = blocked.map(|blocked| blocked.on.on_timeout)
            else {
                return false;
            };
            quorum.is_met(quorum.reached(node, &self.keys))
        };
        let over: Vec<Token> =
            self.node.front.blocking.quorums().iter().copied().filter(is_over).collect();
        for token in over {
            self.context().end_wait(token, None);
        }
    }

    /// Runs the parked queries again that can go on, and then gives the indexes their slice.
    #[inline(never)]
    pub(super) fn tend_searches(&mut self) {
        if !self.node.searches.waits.is_empty() {
            let clients = &self.node.front.clients;
            self.node.searches.waits.retain(|token, wait| {
                let session = clients.get(*token).filter(|session| session.id == wait.client);
                session
                    .and_then(|it| it.blocked.as_ref())
                    .is_some_and(|it| it.command.spec.group == Group::Search)
            });
            let begin = awake_clock();
            for token in self.node.searches.ready(&self.node.env, &self.keys, begin) {
                self.node.searches.resumed = self.node.searches.waits.remove(&token);
                self.context().rerun(token);
                // A lock of a transaction may have kept the command from running.
                let unused = self.node.searches.resumed.take();
                self.node.searches.waits.extend(unused.map(|wait| (token, wait)));
                if awake_clock().since(begin) >= searches::SLICE {
                    break;
                }
            }
        }
        self.node.searches.step(&self.node.env, &mut self.keys);
    }

    /// Closes every client without its pending replies if the lease has run out: reads may be outdated, and writes may be lost.
    pub(super) fn silence_if_run_out(&mut self) {
        let Some(replication) = &self.node.replication else { return };
        if replication.is_run_out(monotonic_clock()) {
            self.node.front.close_clients();
            self.context().carry_out_requests();
        }
    }

    /// Advances the moves of slots.
    fn move_slots(&mut self) {
        if self.node.moves.is_idle() {
            return;
        }
        let (parts, around) = self.node.split(&mut self.keys);
        if parts.moves.poll(around, parts.replication.as_deref()) {
            // The fence has also held the clients that wait for a key.
            for db in 0..self.keys.databases() {
                self.keys.interest.arrived_all(db);
            }
            self.release_held_for_keys();
        }
    }

    /// Follows the order of a global instance, ends batches, and forgets settled stamps.
    #[cold]
    fn tend_regions(&mut self) {
        let now = monotonic_clock();
        let node = &mut self.node;
        if let Some(role) = node.replication.as_deref().filter(|_| !node.env.is_loading) {
            let is_unchecked = node.regions.review_past(&self.keys, role, now);
            node.env.holds.set_debt(Debt::PastCheck, is_unchecked);
        }
        let may_write = node.may_mark(&self.keys, now);
        node.regions.poll(&mut self.keys, &node.moves, &mut node.env.clock, may_write, now);
    }

    /// Sends data to the Redis replicas. This is the last step of a turn.
    pub(super) fn serve_replicas(&mut self) {
        let node = &mut self.node;
        if node.front.source.is_empty() && !self.keys.stream().is_open() {
            return;
        }
        let is_leaving = node.follower.failover.is_some() || node.departure.is_waiting();
        node.parts_rest_until = None;
        let (parts, mut around) = node.split(&mut self.keys);
        serve::serve_replicas(&mut around, parts.replication.is_some(), is_leaving);
        for token in self.node.front.source.tokens().collect::<Vec<Token>>() {
            self.bound_output(token);
        }
        self.node.env.counters.repl_bytes_out += self.node.front.net.take_sent().bytes;
    }

    /// Follows the Redis master of a standalone node. An error means that this process has lost its log.
    pub(crate) fn follow_redis(&mut self) -> Result<(), OpenError> {
        if self.node.follower.sink.is_none() && self.node.follower.failover.is_none() {
            return Ok(());
        }
        let (parts, mut around) = self.node.split(&mut self.keys);
        parts.follower.poll(&mut around)
    }

    pub(crate) fn serve_import(&mut self) {
        if self.node.follower.import.is_some() {
            let (parts, mut around) = self.node.split(&mut self.keys);
            let role = parts.replication.expect("only a node of an instance imports");
            parts.follower.serve_import(&mut around, role);
        }
    }

    /// Ends the MIGRATE commands whose threads are done, unless nothing may change now.
    pub(super) fn end_migrations(&mut self) {
        if !self.node.front.migrations.is_empty() && !self.node.is_still(monotonic_clock()) {
            for token in self.node.front.migrations.poll() {
                self.context().end_migration(token);
            }
        }
        if std::mem::take(&mut self.node.front.migrations.has_ended) {
            self.release_held_for_keys();
            if std::mem::take(&mut self.node.front.migrations.has_postponed) {
                // The postponed clients that wait for a key are served at the end of the turn.
                for db in 0..self.keys.databases() {
                    self.keys.interest.arrived_all(db);
                }
            }
        }
    }
}

impl ExecutionContext<'_> {
    fn end_migration(&mut self, token: Token) {
        let session = self.node.front.clients.get(token);
        if session.is_some_and(|session| session.blocked.is_some()) {
            self.rerun(token);
        }
        // The client is gone, or may not run the command any more.
        let Some((db, outcome)) = self.node.front.migrations.take_outcome(token) else { return };
        self.keys.begin_command();
        self.keys.select(db);
        if let Err(refusal) = outcome.apply(self.keys) {
            tracing::warn!(%refusal, "MIGRATE has copied keys that also stay here");
        }
        self.keys.end_command();
        self.tell_news(Current::nobody());
    }
}
