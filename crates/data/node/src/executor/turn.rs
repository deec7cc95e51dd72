//! The turn: one pass of the executor over everything that is ready.
//!
//! ```text
//!   accept -> read -> parse -> execute -> commit -> reply -> housekeep
//! ```
//!
//! Invariants
//! - Commands of one connection run, and are answered, in the order in which they came.
//! - A reply leaves after the barrier of the newest op that its client has written; where replies wait for other nodes, of the
//!   newest op that it can show.
//! - No reply leaves while a proxy may still answer from its cache with a value that has changed.
//! - Nothing in a turn waits, except `accept` for something to do.

mod backlog;
mod long_request;
mod parts;

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use acl::Acl;
use base::Tick;
use net::{CloseReason, Driver, Event, SHORT_INPUT_BYTES, Token, Wake};
use store::{Rng, Store};
use tracing::{info, warn};
use wire::resp::reply::ErrorReply;
use wire::resp::request::RequestLimits;

use crate::basics::boot;
use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::basics::config::Config;
use crate::basics::input::{CLIENT_COMMANDS_MAX, Input, Rest};
use crate::basics::limits::{Limits, MASTER_BULK_BYTES_MAX};
use crate::basics::stats::{Counts, Waits};
use crate::clients::client::Session;
use crate::clients::peekers::peek_of;
use crate::clients::tracking::Current;
use crate::data::keyspace::Keyspace;
use crate::execution::batch::{Batch, Next};
use crate::execution::command::table::Resolved;
use crate::execution::execute::{After, ExecutionContext};
use crate::executor::expiry::ExpiryCycle;
use crate::executor::housekeep::Housekeeper;
use crate::policies::eviction;
use crate::server::node::Node;
use crate::server::write_gate::Caller;

/// Wait for the log's writer when it has fallen behind: commands that may write are held, as they would only grow its queue.
const LOG_PATIENCE: Duration = Duration::from_millis(2);

/// Turns, and bytes of their effects, that may pass before the writer of the log hears of them while clients
/// have more to do: a wake costs as much as a command.
const TURNS_OPEN_MAX: u32 = 8;
const OPEN_BYTES_MAX: usize = 16 << 10;

/// As [`Limits::client_time`], while nobody waits. A pipeline of cheap commands then runs in one turn: a cut costs a write to its socket, a
/// batch of the log, and some requests that are parsed twice.
const CLIENT_TIME_ALONE_MAX: Duration = Duration::from_millis(2);

/// Commands of long inputs that join a turn with short requests. The input that reaches this number is the last.
const DEFERRED_COMMANDS_MIN: usize = 64;

/// Output (bytes) up to which no limit is asked for before the end of the turn.
const OUTPUT_BOUND_MIN: usize = 16 << 10;

/// Tables being resized are looked after every so many turns: a look goes over 64 of them.
const TURNS_PER_STEP: u64 = 16;

/// How much further than it has come an unfinished request may grow before it is looked at again (bytes).
const PARTIAL_BYTES_MORE: usize = 1 << 20;

/// The thread that owns the data, and its queues.
#[derive(Debug)]
pub struct Executor {
    pub node: Node,
    pub keys: Keyspace,
    pub(crate) housekeeper: Housekeeper,
    pub(crate) expiry: ExpiryCycle,
    events: Vec<Event>,
    /// Clients with a long input: see [`Executor::parse`].
    deferred: VecDeque<Token>,
    /// Replies to short requests wait for the end of this turn.
    has_short_requests: bool,
    /// Clients whose next command waits for the end of a hold.
    held: Vec<Token>,
    /// Clients whose next command waits until a key has been moved to another server.
    held_for_keys: Vec<Token>,
    backlog: backlog::Backlog,
    batch: Batch,
    scratch: Vec<u8>,
    /// Turns in a row that have left their effects in the open batch of the log.
    turns_open: u32,
    waits: Waits,
    /// The earliest deadline of the parts of the node, while they rest.
    parts_due: Tick,
}

impl Executor {
    /// An executor over an empty keyspace, as `config` wants it. It listens nowhere and keeps no log yet.
    pub(crate) fn start(config: Config) -> io::Result<Executor> {
        let settings = config.settings();
        let mut rng = Rng::new(boot::random_seed()?);
        let store = Store::new(settings.databases, boot::background_graveyard()?, rng.fork());
        let mut keys = Keyspace::new(store, rng);
        let mut net = Driver::with(settings.net)?;
        if let Some(why) = net.take_refusal() {
            info!(%why, "no io_uring: epoll moves the bytes of clients");
        }
        let mut node = Node::new(net, Limits::of(settings));
        node.front.acl = Acl::new(settings.requirepass.as_bytes());
        node.env.config = config;
        node.configure(&mut keys);
        Ok(Executor::new(node, keys))
    }

    pub fn new(node: Node, keys: Keyspace) -> Executor {
        Executor {
            node,
            keys,
            housekeeper: Housekeeper::default(),
            expiry: ExpiryCycle::default(),
            events: Vec::new(),
            deferred: VecDeque::new(),
            has_short_requests: false,
            held: Vec::new(),
            held_for_keys: Vec::new(),
            backlog: backlog::Backlog::default(),
            batch: Batch::default(),
            scratch: Vec::new(),
            turns_open: 0,
            waits: Waits::default(),
            parts_due: Tick(0),
        }
    }

    /// Ends a wait of the executor from another thread.
    pub fn wake_handle(&self) -> Wake {
        self.node.front.net.wake_handle()
    }

    /// One turn; waits at its beginning when there is nothing to do.
    pub fn turn(&mut self) -> io::Result<()> {
        let patience = self.patience();
        self.pass(patience)
    }

    /// One turn that does not wait: the caller has work of its own.
    pub fn turn_at_once(&mut self) -> io::Result<()> {
        self.pass(Duration::ZERO)
    }

    fn pass(&mut self, patience: Duration) -> io::Result<()> {
        self.accept(patience)?;
        self.read();
        self.parse();
        self.execute();
        self.commit();
        self.reply();
        self.housekeep();
        if self.has_more_to_say() || self.keys.interest.caches.has_notices() {
            // What is told of evicted keys must not wait in memory, where it would evict more of them.
            self.reply();
        }
        self.serve_replicas();
        Ok(())
    }

    /// Whether the end of the turn, behind its replies, has left something that others are to hear.
    fn has_more_to_say(&self) -> bool {
        !self.node.front.touched.is_empty() && self.keys.interest.caches.hold().is_none()
            || self.node.front.tracking.has_broadcasts()
    }

    /// How long the turn may wait for something to do.
    fn patience(&self) -> Duration {
        let is_cleaning_up = self.expiry.is_running()
            || self.node.eviction.is_unfinished
            || self.node.follower.sink.as_ref().is_some_and(|sink| sink.is_busy(monotonic_clock()));
        // The coordinator of a cut ends its own hold at the end of a turn.
        let is_released = !self.held.is_empty()
            && self.node.env.holds.is_empty()
            && !(self.keys.waits_for_log || self.keys.is_index_behind);
        if !self.node.front.ready.is_empty() || !self.deferred.is_empty() || is_released {
            Duration::ZERO
        } else if self.keys.is_log_behind() {
            // Writers may wait for a checkpoint.
            LOG_PATIENCE.min(self.node.checkpointer.patience())
        } else if is_cleaning_up || self.has_more_to_say() || self.keys.waits_for_log {
            // The last: the log has caught up since the turn began, and commands are still held for it.
            Duration::ZERO
        } else if !self.backlog.held.is_empty() {
            backlog::PATIENCE
        } else {
            let tick = monotonic_clock();
            let now = self.node.env.clock.at(tick);
            let beat = self.housekeeper.time_to_next(&self.node, now);
            let hold = self.keys.interest.caches.hold();
            let recall = hold.map_or(Duration::MAX, |until| until.since(tick));
            let parts = match self.node.parts_rest_until {
                Some(_) => self.parts_due.since(tick),
                None => self.patience_of_parts(tick),
            };
            beat.min(recall)
                .min(parts)
                .min(self.node.defrag.patience(awake_clock))
                .min(self.node.searches.patience())
        }
    }

    /// Waits for sockets, wakes and deadlines; then the turn's time stands still.
    fn accept(&mut self, patience: Duration) -> io::Result<()> {
        let begun = monotonic_clock();
        self.wait(patience)?;
        let now = monotonic_clock();
        self.node.env.now = self.node.env.clock.read_now(now);
        // With io_uring the wait sends and receives, which is work.
        let waited = self.node.front.net.take_idle().unwrap_or(now.since(begun));
        self.node.env.counters.waited_ns += u64::try_from(waited.as_nanos()).unwrap_or(0);
        self.waits.begin_turn(begun, waited, now);
        let is_still = self.node.is_still(now);
        self.keys.begin_turn(self.node.env.clock.times(), is_still);
        self.node.env.counters.turns += 1;
        Ok(())
    }

    /// Waits, but not before the log's writer has everything and the executor will be woken for the
    /// replies that it holds back. What clients have ready comes before that: their effects join the batch,
    /// and the writer, who may live on the same core, is woken once for all of them.
    fn wait(&mut self, patience: Duration) -> io::Result<()> {
        self.node.feed_replicas(&self.keys);
        let is_owing = self.keys.has_open_batch() || self.node.front.barrier.oldest_op().is_some();
        if is_owing && !patience.is_zero() {
            self.node.front.net.wait(Some(Duration::ZERO), &mut self.events)?;
            if self.events.iter().any(is_of_client) {
                return Ok(());
            }
            self.hand_over();
            if let Some(op) = self.node.front.barrier.oldest_op() {
                if self.keys.wake_when_passed(op) {
                    self.node.front.net.wait(Some(patience), &mut self.events)?;
                    self.keys.cancel_wake();
                } else if self.node.passed_op(&self.keys) < op {
                    // Another node is waited for: each word of it wakes.
                    self.node.front.net.wait(Some(patience), &mut self.events)?;
                }
                return Ok(());
            }
        }
        self.node.front.net.wait(Some(patience), &mut self.events)
    }

    /// Sorts what has happened: new clients, clients with input, clients that are gone.
    fn read(&mut self) {
        let mut events = std::mem::take(&mut self.events);
        for event in events.drain(..) {
            if !matches!(event, Event::Received { .. }) {
                self.node.parts_rest_until = None;
            }
            match event {
                Event::Accepted { token, peer, listener } => {
                    self.node.welcome(token, peer, listener);
                }
                Event::AcceptFailed { error, .. } => warn!(%error, "cannot accept connections"),
                Event::Received { token, count } => {
                    self.node.env.counters.bytes_in += count as u64;
                    self.node.env.counters.reads_processed += 1;
                    if self.node.front.note_input(&self.node.env, token, count) {
                        if !self.deferred.is_empty() {
                            self.renew_wait(token);
                        }
                        if self.node.front.net.input_length(token) > SHORT_INPUT_BYTES {
                            self.defer(token);
                        } else {
                            self.node.front.ready.push(token);
                        }
                        self.measure(token);
                    }
                }
                Event::Ended { token } => {
                    if let Some(session) = self.node.front.clients.get_mut(token) {
                        session.has_ended = true;
                        self.node.front.ready.push(token);
                    }
                }
                Event::Closed { token, reason } => {
                    if let CloseReason::Failed(error) = &reason {
                        let peer =
                            self.node.front.clients.get(token).map(|client| client.peer.clone());
                        self.node.front.note_failure(peer, error);
                    }
                    self.node.front.forget(&mut self.keys, token);
                }
                Event::Woken => {
                    self.node.replication.iter().for_each(|role| role.listen_to_replicas());
                    while let Some(token) = self.node.welcome_arrival() {
                        self.node.front.ready.push(token);
                    }
                }
            }
        }
        self.events = events;
        self.bound_measured();
    }

    /// Forgets since when the client waits. One that sends all the time always has requests left, and they are not that old.
    fn renew_wait(&mut self, token: Token) {
        if let Some(client) = self.node.front.clients.client(token).filter(|client| !client.is_held)
        {
            client.wait.since = None;
        }
    }

    /// Lists a client with much to run.
    fn defer(&mut self, token: Token) {
        if let Some(client) = self.node.front.clients.client(token)
            && !client.is_deferred
        {
            client.is_deferred = true;
            self.waits.postpone(&mut client.wait);
            self.deferred.push_back(token);
        }
    }

    /// Parses the complete commands of the clients that have input, as many as one turn takes: short requests first, then long
    /// inputs. All replies leave at the end of the turn, so beside short requests only one long pipeline has its share.
    fn parse(&mut self) {
        self.batch.clear();
        let mut taken = 0;
        while taken < self.node.front.ready.len() && self.batch.has_room() {
            let token = self.node.front.ready[taken];
            taken += 1;
            self.parse_input(token);
        }
        self.node.front.ready.drain(..taken);
        let short = self.batch.count();
        self.has_short_requests = short > 0;
        while let Some(token) = self.deferred.pop_front() {
            if let Some(client) = self.node.front.clients.client(token) {
                client.is_deferred = false;
            }
            self.parse_input(token);
            let is_enough =
                self.has_short_requests && self.batch.count() >= short + DEFERRED_COMMANDS_MIN;
            if is_enough || !self.batch.has_room() {
                break;
            }
        }
    }

    fn parse_input(&mut self, token: Token) {
        let bulk_bytes_max = self.node.env.limits.proto_max_bulk_len;
        let Some(client) = self.node.front.clients.client(token).filter(|client| !client.is_held)
        else {
            return;
        };
        let commands_max = client.commands_per_turn;
        let Some((parser, session)) = self.node.front.clients.parts(token) else { return };
        if session.blocked.is_some() || session.close_after_reply {
            if session.may_be_cut_short() && self.node.front.net.input_length(token) > 0 {
                // Only the oldest peeker of a key is woken, so a later peeker may have missed an element.
                let peek = session.blocked.as_ref().and_then(|blocked| peek_of(&blocked.command));
                if peek.is_some() && !self.context().holds(Caller::Woken) {
                    self.context().rerun(token);
                }
                return self.context().end_wait(token, None);
            }
            return self.let_go_if_ended(token);
        }
        let limits = RequestLimits {
            bulk_bytes_max: if session.is_master || session.is_internal && session.is_authenticated
            {
                MASTER_BULK_BYTES_MAX
            } else {
                bulk_bytes_max
            },
            unauthenticated: !session.is_authenticated,
            ..RequestLimits::default()
        };
        let bytes = self.node.front.net.take_input(token);
        if !bytes.is_empty() {
            self.batch.add(token, session.db, bytes, parser, &limits, commands_max);
        } else if !self.batch.has_input_of(token) {
            // A client may be listed twice; then its input is in the batch.
            self.renew_wait(token);
            self.let_go_if_ended(token);
        }
    }

    /// Runs the batch, client by client.
    fn execute(&mut self) {
        let mut batch = std::mem::take(&mut self.batch);
        self.node.env.tick = monotonic_clock();
        for at in 0..batch.inputs.len() {
            // Disconnect clients that exceed their memory limit before the next client runs.
            self.bound_measured();
            let token = batch.inputs[at].token;
            self.node.front.touch(token);
            let mut ran = Counts::default();
            let mut after = match self.keys.is_abandoned() {
                true => After::Stop,
                false => self.execute_input(&mut batch, at, &mut ran),
            };
            if let Some(client) = self.node.front.clients.client(token) {
                client.wait.ran.add(ran);
            }
            let input = &mut batch.inputs[at];
            if after == After::Next {
                input.consumed = input.parsed;
            }
            let rest = input.rest;
            let (bytes, consumed) = (input.take_bytes(), input.consumed);
            // Not only when the replies of the turn leave: who asks later in this turn shall not meet it any more.
            if self.node.front.net.output_pending(token) > OUTPUT_BOUND_MIN {
                self.bound_output(token);
                self.measure_large(token);
                if after == After::Next && self.is_backed_up(token) {
                    after = After::Yield;
                }
            }
            if self.node.follower.is_master_link(token) {
                let (parts, mut around) = self.node.split(&mut self.keys);
                parts.follower.relay(&mut around, token, &bytes[..consumed]);
            }
            self.node.front.net.put_input(token, bytes, consumed);
            match after {
                After::Next => self.end_input(token, rest),
                After::Stop => {
                    self.restart_parser(token);
                    self.let_go_if_ended(token);
                    if self.node.front.clients.get(token).is_some_and(Session::may_be_cut_short) {
                        // What ends the wait may have come with the command.
                        self.node.front.ready.push(token);
                    }
                }
                After::Yield => {
                    self.restart_parser(token);
                    self.postpone(token);
                }
                After::Held | After::HeldForKey => {
                    self.restart_parser(token);
                    let is_for_key = after == After::HeldForKey;
                    let held = if is_for_key { &mut self.held_for_keys } else { &mut self.held };
                    if let Some(client) = self.node.front.clients.client(token) {
                        client.is_held = true;
                        self.waits.postpone(&mut client.wait);
                        held.push(token);
                    }
                }
            }
        }
        self.batch = batch;
        // Who was served while a script ran may have sent more.
        self.node.front.ready.append(&mut self.node.scripts.heard);
    }

    /// Counts the commands that have run in `ran`.
    fn execute_input(&mut self, batch: &mut Batch, at: usize, ran: &mut Counts) -> After {
        let token = batch.inputs[at].token;
        // The bytes of a Redis master are passed on after they have run.
        if batch.inputs[at].is_one_long_request() && !self.node.follower.is_master_link(token) {
            return self.execute_long(batch, at, ran);
        }
        let output_max =
            self.node.front.net.output_pending(token) + self.node.env.limits.output_per_turn;
        let began = self.node.env.tick;
        let mut looked = began;
        let mut after = After::Next;
        let requests = batch.inputs[at].requests.clone();
        for index in requests.clone() {
            batch.prefetch(index, &self.keys);
            let Next { resolved, args, slot, end, later } = batch.request(index);
            after = self.context_before(later).perform(token, resolved, &args, slot);
            if !matches!(after, After::Held | After::HeldForKey) {
                batch.inputs[at].consumed = end;
                if let Resolved::Known { spec, .. } = resolved {
                    ran.count(spec.class());
                }
            }
            if after != After::Next || self.keys.is_abandoned() {
                break;
            }
            if index + 1 == requests.end {
                break;
            }
            if self.node.front.net.output_pending(token) > output_max
                || self.is_time_up(token, began, &mut looked)
            {
                // What is parsed and does not run is parsed again.
                let count = index + 1 - requests.start;
                if let Some(client) = self.node.front.clients.client(token) {
                    client.commands_per_turn = (count + count / 4 + 1).min(CLIENT_COMMANDS_MAX);
                }
                return After::Yield;
            }
        }
        after
    }

    /// Whether a client whose commands run since `began` has to let others pass. `looked`: when they were looked for last.
    #[inline]
    fn is_time_up(&mut self, token: Token, began: Tick, looked: &mut Tick) -> bool {
        let now = self.node.env.tick;
        if now.since(*looked) < self.node.env.limits.client_time {
            return false;
        }
        *looked = now;
        self.has_short_requests
            || !self.node.front.ready.is_empty()
            || now.since(began) >= CLIENT_TIME_ALONE_MAX
            // The next wait meets the same error, and tells it.
            || self.node.front.net.is_awaited(token).unwrap_or(true)
    }

    /// Everything that was complete has run; what stands behind it?
    fn end_input(&mut self, token: Token, rest: Rest) {
        match rest {
            Rest::More => {
                if let Some(client) = self.node.front.clients.client(token) {
                    client.commands_per_turn =
                        (2 * client.commands_per_turn).min(CLIENT_COMMANDS_MAX);
                }
                self.defer(token);
            }
            Rest::Partial(length) => {
                let is_exempt = |client: &Session| {
                    client.is_master || client.is_proxied || client.introduced.is_some()
                };
                let is_bounded = !self.node.front.clients.get(token).is_some_and(is_exempt);
                if length > self.node.env.limits.client_query_buffer_limit && is_bounded {
                    warn!(length, "client closed: its request exceeds client-query-buffer-limit");
                    self.node.env.counters.query_limit_closed += 1;
                    self.node.front.disconnect(&mut self.keys, token);
                } else if length > 0 {
                    let expected = self
                        .node
                        .front
                        .clients
                        .parts(token)
                        .map_or(0, |(parser, _)| parser.expected());
                    self.node.front.net.allow_input(token, length + PARTIAL_BYTES_MORE, expected);
                    self.measure_large(token);
                }
                self.let_go_if_ended(token);
            }
            Rest::Broken(error) => {
                let error = ErrorReply::from(error);
                self.context().answer(token, |reply| reply.error(&error));
                if let Some(session) = self.node.front.clients.get_mut(token) {
                    session.close_after_reply = true;
                }
            }
        }
    }

    /// Closes the connection of a client that sends no more, as soon as its replies have left: nothing that it has sent is
    /// left to run, or it waits for what may never come (BLPOP), where Redis ends it too. An answer that is certain to come
    /// (SAVE) is waited for.
    fn let_go_if_ended(&mut self, token: Token) {
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        if !session.may_go() {
            return;
        }
        let is_link = session.is_internal || session.is_master || session.is_replica();
        if is_link || self.node.front.net.is_flushed(token) {
            return self.node.front.disconnect(&mut self.keys, token);
        }
        session.close_after_reply = true;
        self.node.front.touch(token);
    }

    fn release_held(&mut self, held: &[Token]) {
        for token in held {
            if let Some(client) = self.node.front.clients.client(*token) {
                client.is_held = false;
                self.node.front.ready.push(*token);
            }
        }
    }

    /// Lets those try again that wait for keys on their way to other servers.
    fn release_held_for_keys(&mut self) {
        let held = std::mem::take(&mut self.held_for_keys);
        self.release_held(&held);
    }

    /// The bytes behind the last executed command will be parsed again from its end.
    fn restart_parser(&mut self, token: Token) {
        if let Some((parser, _)) = self.node.front.clients.parts(token) {
            parser.reset();
        }
    }

    /// Hands the effects to the log, unless they are few and more may follow at once: see
    /// [`Executor::wait`].
    fn commit(&mut self) {
        self.turns_open += 1;
        if self.turns_open >= TURNS_OPEN_MAX || self.keys.open_bytes() >= OPEN_BYTES_MAX {
            self.hand_over();
        }
    }

    /// Hands the open batch to the log and to the replicas.
    pub(crate) fn hand_over(&mut self) {
        self.keys.commit();
        self.node.feed_replicas(&self.keys);
        self.turns_open = 0;
    }

    /// Hands the lead of the shard's time to the log: in every beat, and before the node ends.
    pub(crate) fn keep_lead(&self) {
        if let (Some(log), Some(lead_ms)) = (self.keys.log(), self.node.env.clock.lead_to_keep()) {
            log.keep_lead(lead_ms);
        }
    }

    /// Lets replies leave whose barrier has passed, and sends them.
    fn reply(&mut self) {
        self.silence_if_run_out();
        self.keys.keep();
        if self.node.front.tracking.has_broadcasts() {
            self.node.front.broadcast(&mut self.node.env);
        }
        let passed = self.node.passed_op(&self.keys);
        let mut touched = self.node.take_touched(&mut self.keys);
        for token in touched.drain(..) {
            self.release(token, passed);
            self.measure(token);
        }
        if self.node.front.touched.is_empty() {
            self.node.front.touched = touched;
        }
        self.bound_measured();
        let net = &mut self.node.front.net;
        self.node.front.barrier.pass(passed, |token, end| {
            if let Some(output) = net.output(token) {
                output.release_to(end);
            }
        });
        // An empty barrier may have been cleared, with ops that never pass.
        let ended = if self.node.front.barrier.oldest_op().is_some() { passed } else { u64::MAX };
        self.waits.end_turn(ended, self.node.env.tick, &mut self.node.env.counters.latencies);
        self.node.front.net.flush();
        for buffer in self.node.front.net.take_spent() {
            self.keys.store().graveyard().discard_vec(buffer);
        }
        let sent = self.node.front.net.take_sent();
        self.node.env.counters.bytes_out += sent.bytes;
        self.node.env.counters.writes_processed += sent.writes;
        self.node.eviction.settle(passed, self.keys.newest_op());
    }

    fn release(&mut self, token: Token, passed: u64) {
        let session = self.node.front.clients.get(token);
        let state = session.map(|session| (session.awaited_op(&self.keys), session.is_leaving()));
        let Some(client) = self.node.front.clients.client(token) else { return };
        client.is_touched = false;
        let Some((waits_for, is_leaving)) = state else { return };
        let op = (waits_for > passed).then_some(waits_for);
        let latencies = &mut self.node.env.counters.latencies;
        self.waits.answer(&mut client.wait, op, self.node.env.tick, latencies);
        if !client.is_held && !client.is_deferred {
            client.wait.since = None;
        }
        if let Some(output) = self.node.front.net.output(token) {
            if waits_for > passed {
                self.node.front.barrier.hold(waits_for, token, output.end());
            } else {
                output.release();
            }
        }
        if is_leaving {
            self.node.front.net.close_after_flush(token);
            self.node.front.retire(&mut self.keys, token);
        }
        self.bound_output(token);
    }

    /// Periodic work, deadlines, and the ends of holds.
    fn housekeep(&mut self) {
        let now = self.node.env.now;
        for overdue in self.node.front.blocking.overdue(now) {
            match overdue {
                Some(token) => self.context().end_wait(token, None),
                None => self.node.front.blocking.advance_peekers(&mut self.keys, now),
            }
        }
        if !self.node.env.holds.is_empty() {
            self.node.env.holds.expire(now, monotonic_clock());
            self.node.record_slots(&mut self.keys);
        } else if self.node.awaits_grouping() {
            self.node.compare_grouping(&self.keys, monotonic_clock());
        }
        if self.node.env.holds.is_empty() && !self.keys.is_throttled {
            let held = std::mem::take(&mut self.held);
            self.release_held(&held);
        }
        if !self.backlog.held.is_empty() {
            self.release_drained();
        }
        self.end_migrations();
        if self.node.env.counters.turns.is_multiple_of(TURNS_PER_STEP) {
            self.keys.housekeep();
        }
        // A turn without commands has ended a wait at some deadline.
        let tick = self.node.env.tick;
        let may_rest = self.batch.count() > 0 && self.node.front.requests.is_empty();
        if !may_rest || self.node.parts_rest_until.is_none_or(|until| tick >= until) {
            self.tend_parts();
        }
        if !self.node.env.is_cron_paused && self.housekeeper.is_due(&self.node, now) {
            self.batch.trim();
            if self.node.eviction.was_quiet() {
                self.node.front.net.set_memory_scarce(false);
            }
            self.look_after_clients();
            self.wake_claimers();
            if self.keys.is_index_behind {
                // Clients that an earlier hold has parked need not wait for the index, unless they write documents.
                let held = std::mem::take(&mut self.held);
                self.release_held(&held);
            }
            self.node.removals.beat(&self.node.env, &self.keys);
            self.node.notify_agent(&self.keys);
            self.node.front.proxies.expire(monotonic_clock());
            self.node.front.send_to_proxies();
            self.node.front.show_lines(&mut self.node.env);
            self.reload_certificates();
            self.node.front.failed_handshakes.tell(monotonic_clock());
            self.node.front.web_requests.tell(monotonic_clock());
            self.node.front.note_refused(&mut self.node.env);
            self.bound_clients();
            self.node.front.bound_tracking(&mut self.node.env, self.keys.rng());
            self.keep_lead();
            self.begin_expiry_cycle();
            self.node.defrag.check(&self.node.env.config.settings().defrag);
            self.node.count_sent();
            eviction::limit_log_tail(&self.node.env, &self.keys);
            self.node.env.counters.sample(monotonic_clock(), store::memory::used_bytes());
            self.node.env.disk.look(self.keys.log(), awake_clock());
        }
        self.expire();
        self.node.defrag.step(&mut self.node.env, self.keys.store_mut());
        if !self.node.searches.is_unused(&self.keys) {
            self.tend_searches();
        }
        let mut cx = self.context();
        cx.make_room();
        // Effects from the master, or a key that was removed without a command, may unblock waiting clients.
        cx.serve_ready();
        cx.tell_news(Current::nobody());
    }

    /// The context for work outside of a batch.
    #[inline]
    pub(crate) fn context(&mut self) -> ExecutionContext<'_> {
        self.context_before(&mut [])
    }

    /// The context for one command of a batch. `later`: the inputs that follow the command.
    #[inline]
    fn context_before<'a>(&'a mut self, later: &'a mut [Input]) -> ExecutionContext<'a> {
        ExecutionContext {
            later,
            node: &mut self.node,
            keys: &mut self.keys,
            scratch: &mut self.scratch,
        }
    }
}

/// Whether something came from a client: it may bring more for the open batch.
fn is_of_client(event: &Event) -> bool {
    match event {
        Event::Accepted { .. }
        | Event::Received { .. }
        | Event::Ended { .. }
        | Event::Closed { .. } => true,
        Event::AcceptFailed { .. } | Event::Woken => false,
    }
}

#[cfg(test)]
mod tests;
