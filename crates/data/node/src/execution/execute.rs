//! One command, from its parsed words to its reply.
//!
//! ```text
//!   resolved? -> admitted? -> run -> group closed -> ready keys served -> requests carried out
//! ```

mod locks;
mod logged;
mod region_calls;
mod regroup;
mod transactions;

use acl::Denial;
use base::buffer::Shared;
use base::{Slot, Tick};
use catalog::{CommandSpec, Flag, Property, versions};
use net::Token;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use crate::basics::clock::monotonic_clock;
use crate::basics::input::Input;
use crate::basics::stats::Ended;
use crate::clients::client::{Blocked, ReplyMode, Session};
use crate::clients::frontend::Request;
use crate::clients::monitor::Shown;
use crate::clients::tracking::Current;
use crate::data::keyspace::Keyspace;
use crate::execution::admit::{Admission, AdmissionContext, to_master};
use crate::execution::command::table::{self, Resolved};
use crate::execution::command::{
    Args, Awaited, CmdResult, CommandContext, Handler, NodeContext, Queued, Stop, internal,
};
use crate::policies::eviction::Room;
use crate::server::accounting::{Caller, count_call, count_error, log_call, measure};
use crate::server::node::Node;
use crate::server::unserved::Unserved;
use crate::server::write_gate::{self, Write};

/// What is queued is a request that goes on, and is bounded like one.
pub(crate) const TRANSACTION_TOO_LARGE: ErrorReply =
    ErrorReply::new("ERR the commands of this transaction exceed client-query-buffer-limit");

/// What the node address hears to an order that cannot be carried out while a script runs.
const NO_FENCE: ErrorReply = ErrorReply::new("BUSY a script runs and may write");

/// Room for replies (bytes) that is kept from command to command: a reply of many megabytes is rare.
pub(crate) const SCRATCH_KEPT_MAX: usize = 256 << 10;

/// Whether the client's next command may follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum After {
    Next,
    /// The command is done with, but the client is parked or about to be closed.
    Stop,
    /// The client has had its share of the turn; what it sent behind the command runs in the next one.
    Yield,
    /// The command has not run and must be parsed again when the hold ends.
    Held,
    /// The same, when a key has been moved.
    HeldForKey,
}

/// What a command runs against: everything that the executor owns, but its queues.
#[derive(Debug)]
pub(crate) struct ExecutionContext<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) keys: &'a mut Keyspace,
    /// Where commands of the kind Node write, as they may reach all outputs.
    pub(crate) scratch: &'a mut Vec<u8>,
    /// Inputs of the batch that have not had their turn.
    pub(crate) later: &'a mut [Input],
}

impl ExecutionContext<'_> {
    /// Executes, queues, parks, refuses or holds one command of a client. `slot`: that of its first key, if it is known already.
    #[inline]
    pub(crate) fn perform(
        &mut self,
        token: Token,
        resolved: Resolved,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> After {
        match self.node.front.clients.get_mut(token) {
            Some(session) if session.is_internal => return self.perform_internal(token, args),
            Some(session) if session.is_skipping => return self.skip(token, &resolved, args),
            _ => {}
        }
        let Resolved::Known { spec, handler } = resolved else {
            if catalog::is_http(args.key(0)) {
                return self.cut_off(token);
            }
            if self.is_order_of_proxy(token, args) {
                return self.perform_internal(token, args);
            }
            if let Some(after) = self.perform_logged(token, &resolved, args) {
                return after;
            }
            let error = table::unresolved(&resolved, args).expect("it is not known");
            let spec = if let Resolved::WrongArity { spec } = resolved { Some(spec) } else { None };
            return self.refuse(token, spec, args, &error);
        };
        if self.node.front.tracking.is_on() {
            self.node.front.bound_tracking(&mut self.node.env, self.keys.rng());
        }
        // In the middle of a script's group no key may go.
        self.node.is_full = !self.is_aside() && self.make_room() == Room::None;
        let admission = AdmissionContext { node: self.node, slot };
        let Some(session) = self.node.front.clients.get(token) else { return After::Stop };
        if session.is_replica() && !spec.is(Property::ForReplicas) {
            return self.dismiss_replica(token, spec);
        }
        let version = session.version(self.node.env.redis_version);
        // A proxy has checked its client's command, and may send newer commands in its place.
        if !versions::exists(spec, version) && !session.is_proxied {
            return self.refuse(token, None, args, &versions::missing(spec, args, version));
        }
        match admission.admit(spec, args, session, self.keys) {
            Admission::Run => {
                let mut handler = handler;
                if self.node.sharding.is_some()
                    && let Some(after) = self.mind_transactions(token, spec, &mut handler, args)
                {
                    return after;
                }
                self.run(token, spec, handler, args)
            }
            Admission::Hold => After::Held,
            Admission::HoldForKey => After::HeldForKey,
            Admission::Refuse(error) => {
                let error = to_master(&self.node.env, session, error);
                self.refuse(token, Some(spec), args, &error)
            }
            Admission::Redirect(error) => self.redirect_when_final(token, spec, args, &error),
            Admission::Dismiss(error) => {
                self.session(token).has_ended = true;
                self.refuse(token, Some(spec), args, &error)
            }
            Admission::Leave => {
                self.session(token).close_after_reply = true;
                self.node.front.touch(token);
                After::Stop
            }
            Admission::Deny(denial) => {
                let error = deny(self.node, token, spec, args, denial);
                self.refuse(token, Some(spec), args, &error)
            }
            Admission::Queue => self.enqueue(token, spec, args),
        }
    }

    fn session(&mut self, token: Token) -> &mut Session {
        self.node.front.clients.get_mut(token).expect("looked up by the caller")
    }

    /// Keeps a command for EXEC.
    fn enqueue(&mut self, token: Token, spec: &'static CommandSpec, args: &Args<'_>) -> After {
        let session = self.node.front.clients.get_mut(token).expect("looked up by the caller");
        let transaction = session.transaction.as_mut().expect("only then it is queued");
        // What a master has done is to be done here.
        let bytes_max = match session.is_master {
            true => usize::MAX,
            false => self.node.env.limits.client_query_buffer_limit,
        };
        if !transaction.take(Queued::new(spec, args), bytes_max) {
            return self.refuse(token, Some(spec), args, &TRANSACTION_TOO_LARGE);
        }
        self.answer(token, |reply| reply.simple("QUEUED"));
        After::Next
    }

    /// See [`crate::policies::eviction::Eviction::make_room`].
    #[inline]
    pub(crate) fn make_room(&mut self) -> Room {
        let Node { eviction, env, front, .. } = &mut *self.node;
        eviction.make_room(env, front, self.keys)
    }

    /// Whether the writes of this caller wait at present.
    #[inline]
    pub(crate) fn holds(&self, caller: write_gate::Caller) -> bool {
        caller.is_held(&self.node.env.holds, self.keys.waits_for_log)
    }

    /// Whether a proxy that speaks for its clients says something for itself.
    #[cold]
    fn is_order_of_proxy(&self, token: Token, args: &Args<'_>) -> bool {
        args.is(0, protocol::Verb::COMMAND)
            && self.node.front.clients.get(token).is_some_and(|it| it.is_proxied)
    }

    /// Whether the command comes while a script runs: the script is in the middle of its group, which is to stay as it is.
    #[inline]
    fn is_aside(&self) -> bool {
        self.node.scripts.running.is_some()
    }

    /// Ends the connection of a replica that asks for something: it would take the answer for a part of its stream.
    #[cold]
    fn dismiss_replica(&mut self, token: Token, spec: &CommandSpec) -> After {
        let Some(session) = self.node.front.clients.get(token) else { return After::Stop };
        if spec.has(Flag::Readonly) || spec.has(Flag::Write) || spec.is(Property::MayReplicate) {
            tracing::warn!(
                "== CRITICAL == This master is sending an error to its replica: \
                 'Replica can't interact with the keyspace' after processing the command '{}'",
                spec.name
            );
        }
        let peer = &session.peer;
        tracing::warn!(
            "Replica generated a reply to command '{}', disconnecting it: {peer}",
            spec.name
        );
        self.node.front.close(token);
        self.carry_out_requests();
        After::Stop
    }

    /// One command of the cluster itself.
    #[cold]
    fn perform_internal(&mut self, token: Token, args: &Args<'_>) -> After {
        self.node.parts_rest_until = None;
        let is_order =
            |name: &[u8]| args.get(1).is_some_and(|order| order.eq_ignore_ascii_case(name));
        if let Some(request) = self.transaction_request(token, args) {
            return self.serve_transaction(token, request);
        }
        if is_order(b"GLOBAL")
            && let Some(after) = self.hold_region_call(token, args)
        {
            return after;
        }
        if self.is_aside() && is_order(b"PUBLISH") {
            // The client of the script that runs is to hear it, too.
            return After::Held;
        }
        if is_order(b"PUBLISH") && self.node.is_undecided(args) {
            return After::HeldForKey;
        }
        if self.is_aside() && is_order(b"FENCE") {
            self.answer(token, |reply| reply.error(&NO_FENCE));
        } else if let Err(Stop::Error(error)) = self.call_node(token, internal::pollux, args) {
            self.answer(token, |reply| reply.error(&error));
        }
        self.node.front.touch(token);
        self.carry_out_requests();
        match self.node.front.clients.get(token) {
            Some(session) if !session.close_after_reply => After::Next,
            _ => After::Stop,
        }
    }

    #[inline]
    fn run(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        handler: Handler,
        args: &Args<'_>,
    ) -> After {
        if let Some(session) = self.node.front.clients.get_mut(token) {
            session.last_command = Some(spec);
            session.commands += 1;
            if session.reply_mode == ReplyMode::SkipNext {
                session.reply_mode = ReplyMode::Skip;
            }
        }
        self.node.front.show_command_of(&mut self.node.env, Shown::Before, token, spec, args);
        let result = self.call(token, spec, handler, args);
        self.node.front.show_command_of(&mut self.node.env, Shown::After, token, spec, args);
        match result {
            Ok(()) => self.account(token, spec, args, Ended::Replied),
            Err(Stop::Error(error)) => {
                self.account(token, spec, args, Ended::Failed);
                let error = self.in_client_version(token, error);
                count_error(self.node, &error);
                self.note_master_error(token, spec.name, args, &error);
                self.answer(token, |reply| reply.error(&error));
            }
            Err(Stop::Block(on)) => {
                // It is counted when its wait ends.
                let session = self.node.front.clients.get_mut(token).expect("its command just ran");
                if session.plays_file {
                    return After::Next;
                }
                if on.awaited == Awaited::Feed {
                    (self.node.feeds.due, self.node.parts_rest_until) = (Tick(0), None);
                }
                let command = match &on.again {
                    Some(words) => Queued::of_words(spec, words),
                    None => Queued::new(spec, args),
                };
                self.node.front.blocking.park(self.keys, session, on, command);
                // A client that disconnects while it waits must be gone before the next push.
                self.node.front.net.recall(token);
                return After::Stop;
            }
        }
        self.end_caching(token, spec);
        // First: who was unblocked or closed by a transaction gets nothing of what it has pushed, as in Redis.
        if !self.node.front.requests.is_empty() {
            self.carry_out_requests();
        }
        if self.keys.interest.has_ready() && !self.is_aside() {
            self.serve_ready();
            if !self.node.front.requests.is_empty() {
                self.carry_out_requests();
            }
        }
        match self.node.front.clients.get(token) {
            Some(session) if !session.close_after_reply => After::Next,
            _ => After::Stop,
        }
    }

    #[cold]
    fn in_client_version(&self, token: Token, error: ErrorReply) -> ErrorReply {
        let Some(session) = self.node.front.clients.get(token) else { return error };
        versions::error_in(session.version(self.node.env.redis_version), error)
    }

    /// Counts a call and its time; one that took too long is noted.
    #[inline]
    fn account(&mut self, token: Token, spec: &'static CommandSpec, args: &Args<'_>, ended: Ended) {
        if let Some(took) = measure(self.node, self.keys, spec, args, ended)
            && let Some(caller) = self.node.front.clients.get(token).map(Caller::of)
        {
            log_call(self.node, &caller, spec, args, took);
        }
    }

    /// Calls the handler as one atomic group. What it replied before it stopped is taken back; what it changed stays.
    #[inline]
    fn call(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        handler: Handler,
        args: &Args<'_>,
    ) -> CmdResult {
        if self.is_aside() {
            // What is allowed now changes no data.
            return self.call_handler(token, handler, args);
        }
        let op_before = self.keys.begin_command();
        let is_quoted = self.keys.begin_call(spec, args);
        if self.keys.is_replica() {
            let is_master =
                self.node.front.clients.get(token).is_some_and(|session| session.is_master);
            self.keys.removes_due = spec.has(Flag::Write) && !is_master;
        }
        self.keys.only_reads = spec.has(Flag::Readonly);
        let result = self.call_handler(token, handler, args);
        self.keys.end_call(is_quoted, args);
        (self.keys.removes_due, self.keys.only_reads) = (false, false);
        let op = self.keys.end_command();
        if self.keys.removed().weight() != 0 {
            let Node { removals, env, front, .. } = &mut *self.node;
            removals.note_command(env, self.keys, front, token, spec, op_before);
        }
        if self.keys.commit_if_large() {
            self.node.feed_replicas(self.keys);
        }
        self.tell_news(Current::client(token));
        if self.node.front.tracking.is_on() {
            self.track(token, spec, args);
        }
        if op != op_before
            && let Some(session) = self.node.front.clients.get_mut(token)
        {
            session.waits_for_op = op;
        }
        result
    }

    #[inline]
    fn call_handler(&mut self, token: Token, handler: Handler, args: &Args<'_>) -> CmdResult {
        match handler {
            Handler::Data(run) => self.call_data(token, run, args),
            Handler::Node(run) => self.call_node(token, run, args),
        }
    }

    /// Tells others what has changed.
    #[inline]
    pub(crate) fn tell_news(&mut self, current: Current) {
        if self.keys.has_news() {
            self.node.front.tell_news(&mut self.node.env, current, self.keys);
        }
    }

    /// Remembers what a client has read, if it tracks keys, and tells it what it has changed in a transaction.
    #[cold]
    fn track(&mut self, token: Token, spec: &CommandSpec, args: &Args<'_>) {
        self.node.front.tell_own(&mut self.node.env, Current::client(token));
        if spec.has(Flag::Readonly) {
            self.node.front.remember_read(token, spec, args);
        }
    }

    /// CLIENT CACHING holds for one command, or for one transaction.
    #[inline]
    fn end_caching(&mut self, token: Token, spec: &CommandSpec) {
        if self.node.front.tracking.is_on()
            && let Some(session) = self.node.front.clients.get_mut(token)
            && session.transaction.is_none()
            && let Some(tracked) = &mut session.tracking
            && !spec.name.starts_with("client|")
        {
            tracked.is_caching_said = false;
        }
    }

    #[inline]
    fn call_data(
        &mut self,
        token: Token,
        run: fn(&mut CommandContext<'_>, &Args<'_>) -> CmdResult,
        args: &Args<'_>,
    ) -> CmdResult {
        let session = self.node.front.clients.get_mut(token).expect("looked up by the caller");
        let buffer = match self.node.front.net.output(token) {
            Some(output) => output.chunk(),
            // The client has closed its connection without reading. Its commands still run.
            None => {
                self.scratch.clear();
                &mut *self.scratch
            }
        };
        let before = buffer.len();
        self.keys.serve(session);
        let mut shared = None;
        let reply = ReplyWriter::new(buffer, session.protocol)
            .sharing(&mut shared)
            .with_version(session.version(self.node.env.redis_version));
        let mut command = CommandContext { keys: self.keys, reply, session };
        let result = run(&mut command, args);
        self.node.top_keys.replied = buffer.len().saturating_sub(before);
        if result.is_err() || session.reply_mode != ReplyMode::On {
            buffer.truncate(before);
            if result.is_ok() {
                end_skip(session);
            }
        } else if let Some(bytes) = shared {
            self.end_shared_reply(token, bytes);
        }
        result
    }

    /// See [`ReplyWriter::sharing`].
    #[cold]
    fn end_shared_reply(&mut self, token: Token, bytes: Shared) {
        self.node.top_keys.replied += bytes.len() + 2;
        if let Some(output) = self.node.front.net.output(token) {
            output.append_shared(bytes);
            output.buffer().extend_from_slice(b"\r\n");
        }
    }

    fn call_node(
        &mut self,
        token: Token,
        run: fn(&mut NodeContext<'_>, &Args<'_>) -> CmdResult,
        args: &Args<'_>,
    ) -> CmdResult {
        self.node.parts_rest_until = None;
        let mut session =
            self.node.front.clients.take_session(token).expect("looked up by the caller");
        let position = self.node.front.net.output(token).map_or(0, |output| output.end());
        self.scratch.clear();
        self.keys.serve(&session);
        let reply = ReplyWriter::new(self.scratch, session.protocol)
            .with_version(session.version(self.node.env.redis_version));
        let command = CommandContext { keys: self.keys, reply, session: &mut session };
        let result = run(&mut NodeContext { command, node: self.node, later: self.later }, args);
        self.node.top_keys.replied = self.scratch.len();
        if result.is_ok() && session.reply_mode == ReplyMode::On {
            if let Some(output) = self.node.front.net.output(token) {
                if self.scratch.len() > SCRATCH_KEPT_MAX && output.end() == position {
                    output.append_shared(Shared::new(std::mem::take(self.scratch)));
                } else {
                    // Messages that the command has sent to its own client (PUBLISH) leave after the reply.
                    output.insert(position, self.scratch);
                }
            }
        } else if result.is_ok() {
            end_skip(&mut session);
        }
        if self.scratch.capacity() > SCRATCH_KEPT_MAX {
            self.keys.store().graveyard().discard_vec(std::mem::take(self.scratch));
        }
        self.node.front.clients.put_session(session);
        // A fence that the command has set holds from here, not from the next turn on.
        self.keys.hold_still(self.node.is_still(self.node.env.tick));
        result
    }

    fn note_master_error(&mut self, token: Token, name: &str, args: &Args<'_>, error: &ErrorReply) {
        let Some(session) = self.node.front.clients.get(token).filter(|session| session.is_master)
        else {
            return;
        };
        let is_of_file = session.plays_file;
        let (parts, mut around) = self.node.split(self.keys);
        parts.follower.note_master_error(&mut around, is_of_file, name, args, error);
    }

    /// Refuses a command before it runs; a transaction that is being queued is doomed by it.
    #[cold]
    fn refuse(
        &mut self,
        token: Token,
        spec: Option<&'static CommandSpec>,
        args: &Args<'_>,
        error: &ErrorReply,
    ) -> After {
        let name = spec.map_or_else(
            || String::from_utf8_lossy(args.key(0)).into_owned(),
            |spec| spec.name.to_owned(),
        );
        self.note_master_error(token, &name, args, error);
        if let Some(spec) = spec {
            self.node.env.counters.reject(spec.id);
            self.end_caching(token, spec);
            if spec.is(Property::Exec) {
                return self.abort(token, spec, args, error);
            }
        }
        count_error(self.node, error);
        if let Some(session) = self.node.front.clients.get_mut(token)
            && let Some(transaction) = &mut session.transaction
        {
            transaction.is_doomed = true;
        }
        self.answer(token, |reply| reply.error(error));
        if self.node.front.clients.get(token).is_some_and(|session| session.is_upstream()) {
            // Nothing runs after a write at which the node has stopped following.
            self.carry_out_requests();
            return if self.node.front.clients.get(token).is_some() {
                After::Next
            } else {
                After::Stop
            };
        }
        After::Next
    }

    /// Sends a client elsewhere. EXEC ends its transaction with that very answer, which client libraries follow.
    #[cold]
    fn redirect(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        error: &ErrorReply,
    ) -> After {
        if !spec.is(Property::Exec) {
            return self.refuse(token, Some(spec), args, error);
        }
        self.node.env.counters.reject(spec.id);
        self.end_transaction(token);
        count_error(self.node, error);
        self.answer(token, |reply| reply.error(error));
        After::Next
    }

    /// Ends a connection at which a web page made a browser knock: what follows in the body would be commands.
    fn cut_off(&mut self, token: Token) -> After {
        if let Some(session) = self.node.front.clients.get(token) {
            let (peer, why) = (session.peer.clone(), "a word of HTTP".to_owned());
            self.node.front.web_requests.note(peer, why, monotonic_clock());
        }
        self.node.front.close(token);
        self.carry_out_requests();
        After::Stop
    }

    /// Ends a transaction whose EXEC was refused.
    fn abort(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        args: &Args<'_>,
        reason: &ErrorReply,
    ) -> After {
        self.node.front.show_command_of(&mut self.node.env, Shown::After, token, spec, args);
        self.end_transaction(token);
        let reason = reason.text();
        let reason = reason.strip_prefix("ERR ").unwrap_or(&reason);
        let text = format!("EXECABORT Transaction discarded because of: {reason}");
        let error = ErrorReply::from(text);
        count_error(self.node, &error);
        self.answer(token, |reply| reply.error(&error));
        After::Next
    }

    /// Forgets what a client has queued and what it watches.
    fn end_transaction(&mut self, token: Token) {
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        if let Some(transaction) = session.transaction.take() {
            self.keys.forget_queue(transaction);
        }
        self.keys.unwatch(session);
    }

    /// Writes a reply that no handler wrote.
    pub(crate) fn answer(&mut self, token: Token, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        if session.reply_mode != ReplyMode::On {
            return end_skip(session);
        }
        let protocol = session.protocol;
        let Some(output) = self.node.front.net.output(token) else { return };
        write(&mut ReplyWriter::new(output.chunk(), protocol));
        self.node.front.touch(token);
    }

    /// Runs the commands of parked clients whose keys have arrived, until none is ready.
    pub(crate) fn serve_ready(&mut self) {
        if self.holds(write_gate::Caller::Woken) {
            // They are looked at again in every turn.
            return;
        }
        while self.keys.interest.has_ready() {
            for arrived in self.keys.interest.take_ready() {
                let mut behind = None;
                while let Some(waiter) = self.keys.interest.next_waiting(&arrived, behind) {
                    behind = Some(waiter);
                    let (_, token) = waiter;
                    let session = self.node.front.clients.get(token);
                    let blocked = session.and_then(|session| session.blocked.as_ref());
                    let Some(blocked) = blocked else { continue };
                    if self.keys.is_locked(blocked.command.spec, &blocked.command.args()) {
                        self.keys.transactions.postponed.insert((arrived.db, arrived.key.clone()));
                        continue;
                    }
                    let awaited = blocked.on.awaited;
                    let is_served = self.keys.is_served(arrived.db, &arrived.key, awaited);
                    let sharding = self.node.sharding.as_deref();
                    let is_held = sharding
                        .is_some_and(|it| it.holds_parked(&blocked.command, self.keys.grouping()));
                    if is_served
                        && !is_held
                        && !self.node.front.migrations.postpone(&blocked.command)
                    {
                        self.rerun(token);
                    }
                }
            }
        }
    }

    /// Runs the command of a parked client again; it stays parked if there is nothing to take.
    pub(crate) fn rerun(&mut self, token: Token) {
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        let is_free = |it: &mut Blocked| !self.keys.is_locked(it.command.spec, &it.command.args());
        let Some(blocked) = session.blocked.take_if(is_free) else { return };
        let command = &blocked.command;
        if let Err(denial) = session.check(command.spec, &command.args()) {
            let error = deny(self.node, token, command.spec, &command.args(), denial);
            return self.deny_parked(token, blocked, &error);
        }
        let caller = match command.spec.has(Flag::Blocking) {
            true => write_gate::Caller::Woken,
            false => write_gate::Caller::Unfinished,
        };
        let refusal = Write::of(command.spec, &command.args(), session.db)
            .and_then(|write| write.refusal(caller, self.node, self.keys, monotonic_clock()));
        if let Some(error) = refusal {
            return self.deny_parked(token, blocked, &error);
        }
        let result = self.call(token, command.spec, table::handler_of(command), &command.args());
        let ended = if result.is_ok() { Ended::Replied } else { Ended::Failed };
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        session.blocked = Some(blocked);
        if let Err(Stop::Block(_)) = result {
            return;
        }
        if let Some(Blocked { command, .. }) = self.node.front.blocking.unpark(self.keys, session) {
            self.account(token, command.spec, &command.args(), ended);
        }
        if let Err(Stop::Error(error)) = result {
            count_error(self.node, &error);
            self.answer(token, |reply| reply.error(&error));
        }
        self.node.front.touch(token);
        self.node.front.ready.push(token);
    }

    /// Ends the wait of a client that in the meantime has lost the right to its command.
    fn deny_parked(&mut self, token: Token, blocked: Blocked, error: &ErrorReply) {
        self.node.env.counters.reject(blocked.command.spec.id);
        count_error(self.node, error);
        if let Some(session) = self.node.front.clients.get_mut(token) {
            session.blocked = Some(blocked);
            self.node.front.blocking.unpark(self.keys, session);
        }
        self.answer(token, |reply| reply.error(error));
        self.node.front.ready.push(token);
    }

    /// Ends the wait of a parked client without serving it.
    pub(crate) fn end_wait(&mut self, token: Token, error: Option<&ErrorReply>) {
        let Some(session) = self.node.front.clients.get_mut(token) else { return };
        let Some(blocked) = self.node.front.blocking.unpark(self.keys, session) else { return };
        let (unserved, ended) = match error {
            Some(error) => (Unserved::Error(error.clone()), Ended::Failed),
            None => (Unserved::timeout(&blocked.on, self.node, self.keys), Ended::Replied),
        };
        count_call(self.node, blocked.command.spec, ended);
        error.into_iter().for_each(|error| count_error(self.node, error));
        self.answer(token, |reply| unserved.write(reply));
        self.node.front.ready.push(token);
    }

    /// What commands, or the end of a checkpoint, have asked to be done to clients.
    pub(crate) fn carry_out_requests(&mut self) {
        for request in std::mem::take(&mut self.node.front.requests) {
            // While a script runs, connections are closed, but not its own; everything else waits for its end.
            let is_later = match &request {
                Request::Close(token) => self.node.front.clients.get(*token).is_none(),
                _ => true,
            };
            if is_later && self.is_aside() {
                self.node.front.requests.push(request);
                continue;
            }
            match request {
                Request::Close(token) => self.node.front.disconnect(self.keys, token),
                Request::Attach(token, ask) => {
                    self.node.front.forget(self.keys, token);
                    let (parts, mut around) = self.node.split(self.keys);
                    let replication = parts.replication.expect("only then a replica asks");
                    replication.attach(&mut around, token, *ask);
                }
                Request::Give(token, request) => {
                    self.node.front.forget(self.keys, token);
                    let (parts, mut around) = self.node.split(self.keys);
                    parts.moves.give_slots(
                        &mut around,
                        parts.replication.as_deref(),
                        token,
                        &request,
                    );
                }
                Request::Unblock { token, error } => self.end_wait(token, error.as_ref()),
                Request::Rerun(token) => self.rerun(token),
                Request::AskCaller(question) => self.node.front.send_caller_question(question),
                Request::UnblockAll(error) => {
                    for token in self.node.front.blocking.parked().collect::<Vec<Token>>() {
                        self.end_wait(token, Some(&error));
                    }
                }
            }
        }
    }
}

/// Notes that the user of a client may not run this; what the client is told.
pub(crate) fn deny(
    node: &mut Node,
    token: Token,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    denial: Denial,
) -> ErrorReply {
    let mut session = node.front.clients.take_session(token).expect("looked up by the caller");
    session.last_command = Some(spec);
    node.front.note_denial(&node.env, &session, session.context(), denial, spec, args);
    let text = denial.text(&session.user, spec);
    node.front.clients.put_session(session);
    format!("NOPERM {text}").into()
}

/// A command without reply has passed; only `CLIENT REPLY OFF` goes on.
fn end_skip(session: &mut Session) {
    if session.reply_mode == ReplyMode::Skip {
        session.reply_mode = ReplyMode::On;
    }
}
