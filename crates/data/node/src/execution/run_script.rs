//! A script that runs: its commands go through the same handlers as those of clients.
//!
//! ```text
//!   redis.call(words) -> known? arity? allowed in scripts? may it write? room? -> handler -> reply -> back to the script
//! ```
//!
//! Invariants
//! - Once a script has written it is not refused anything because of the state of the node: it shall end as it was
//!   meant to.
//! - The session of the caller is as before when the script has ended, whatever its commands have chosen.

use std::time::Duration;

use acl::Context;
use base::{Slot, Tick};
use catalog::scripts::{self, UNKNOWN};
use catalog::versions::{self, ReplyChange};
use catalog::{CommandSpec, Flag, Group, Property};
use lua::{Answer, FunctionRef, Host, LogLevel, Refused, Registration, Sandbox, Words};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::Span;
use wire::resp::response::{self, Response, ResponseLimits};

use crate::basics::clock::{awake_clock, monotonic_clock, wall_clock_micros};
use crate::basics::stats::Ended;
use crate::context::script::flags::{ScriptFlag, ScriptFlags};
use crate::context::script::{Kind, Running, log};
use crate::execution::admit::MASTER_DOWN;
use crate::execution::command::table::{self, Resolved};
use crate::execution::command::{
    Args, BlockOn, CmdResult, CommandContext, Handler, NodeContext, Stop, TimeoutReply,
};
use crate::server::accounting;
use crate::server::unserved::Unserved;
use crate::server::write_gate::{Caller, Write};

/// Others are served after this, while a script with slow commands runs.
const PATIENCE: Duration = Duration::from_millis(1);

/// Room with which the reply of a script begins: most need no more.
const REPLY_BYTES: usize = 256;

const TRIAL_FAILED: Refused = Refused::Killed("The script needs a transaction");
const LOCKED: ErrorReply = ErrorReply::new(
    "ERR A key that the script did not declare is locked by a transaction over several shards",
);
/// A script waits for the keys that it declares.
const MIGRATING: ErrorReply = ErrorReply::new(
    "TRYAGAIN A key that the script did not declare is on its way to another server",
);
const NO_CLUSTER: ErrorReply =
    ErrorReply::new("ERR Can not run script on cluster, 'no-cluster' flag is set.");

/// What is called, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) kind: Kind,
    /// Name of the function, or SHA-1 of the script.
    pub(crate) name: &'a str,
    pub(crate) function: FunctionRef,
    /// `None`: a script that declares nothing.
    pub(crate) flags: Option<ScriptFlags>,
    /// `EVAL_RO` and so on.
    pub(crate) is_read_only: bool,
    /// Keys are arguments `3..3 + keys`, what follows are the others.
    pub(crate) keys: usize,
}

/// Runs a script in a sandbox that was taken out of the node.
pub(crate) fn run(
    cx: &mut NodeContext<'_>,
    sandbox: &mut Sandbox,
    call: &Call<'_>,
    args: &Args<'_>,
) -> CmdResult {
    if let Some(refusal) = refuse(cx, call) {
        return Err(refusal.into());
    }
    let has = |flag| call.flags.is_some_and(|flags| flags.has(flag));
    let is_read_only = call.is_read_only || has(ScriptFlag::NoWrites);
    if cx.command.keys.runs_step() {
        describe(cx, call, is_read_only);
        return Ok(());
    }
    let began = awake_clock();
    let began_counting = cx.node.env.tick;
    let is_of_master = cx.command.session.is_master;
    cx.node.scripts.running = Some(Running::new(call.kind, call.name, is_of_master, began, args));
    let (db, protocol) = (cx.command.session.db, cx.command.session.protocol);
    cx.command.keys.is_for_script = true;
    if !cx.command.session.runs_transaction {
        cx.command.keys.shown_us = wall_clock_micros();
    }
    let has_home = cx.node.sharding.is_some() && call.keys > 0;
    let mut run = Run {
        home: has_home.then(|| cx.command.keys.grouping().slot_of(args.key(3))),
        allows_all_slots: call.flags.is_none() || has(ScriptFlag::AllowCrossSlotKeys),
        is_resp3: false,
        is_read_only,
        allows_oom: has(ScriptFlag::AllowOom),
        spans: Vec::new(),
        name: call.name,
        looked: began_counting,
        cx,
    };
    let (mut reply, mut errors) = (Vec::with_capacity(REPLY_BYTES), Vec::new());
    let finish = |answer: Answer<'_>| {
        errors = answer.write(&mut ReplyWriter::new(&mut reply, protocol));
    };
    let keys = args.iter_from(3).take(call.keys);
    let others = args.iter_from(3 + call.keys);
    let result = sandbox.run(call.function, keys, others, &mut run, finish);
    let session = &mut *cx.command.session;
    (session.db, session.protocol) = (db, protocol);
    cx.command.keys.select(db);
    cx.command.keys.is_for_script = false;
    cx.node.scripts.running = None;
    // The time of a script is that of all that it did.
    cx.node.env.tick = began_counting;
    match result {
        Ok(()) => answer(cx, &reply, &errors),
        Err(failure) => {
            cx.node.is_error_counted = failure.is_counted && !failure.is_bare;
            let has_place_last = ReplyChange::ScriptErrors.is_in(cx.command.reply.version());
            Err(failure.into_reply(call.name, has_place_last).into())
        }
    }
}

/// Hands over what the script has returned.
fn answer(cx: &mut NodeContext<'_>, reply: &[u8], errors: &[ErrorReply]) -> CmdResult {
    if let Some(text) = reply.strip_prefix(b"-") {
        cx.node.is_error_counted = errors.is_empty();
        let text = text.strip_suffix(b"\r\n").unwrap_or(text);
        return Err(ErrorReply::from_bytes(text.to_vec()).into());
    }
    for error in errors {
        accounting::count_error(cx.node, error);
    }
    cx.command.reply.buffer().extend_from_slice(reply);
    Ok(())
}

/// Replies with the code of a script instead of running the script: the coordinator of a transaction runs scripts itself.
fn describe(cx: &mut NodeContext<'_>, call: &Call<'_>, is_read_only: bool) {
    let (scripts, name) = (&cx.node.scripts, call.name.as_bytes());
    let libraries = cx.command.keys.store().libraries();
    let code = match call.kind {
        Kind::Script => scripts.cache.text(name).map(|(text, _)| text),
        Kind::Function => scripts.functions.library_of(name).and_then(|it| libraries.get(it)),
    };
    let reply = &mut cx.command.reply;
    reply.array(4);
    reply.bulk(name);
    reply.bulk(code.expect("the script was just found"));
    reply.integer(i64::from(is_read_only));
    reply.integer(i64::from(call.flags.is_some_and(|flags| flags.has(ScriptFlag::AllowOom))));
}

/// Why the script may not run in this way. Whether it may run now was asked before, with what it declares; those that
/// declare nothing are asked command by command, but none of them runs on stale data.
fn refuse(cx: &NodeContext<'_>, call: &Call<'_>) -> Option<ErrorReply> {
    let Some(flags) = call.flags else {
        return cx.node.is_stale().then_some(MASTER_DOWN);
    };
    if flags.has(ScriptFlag::NoCluster) && cx.node.sharding.is_some() {
        return Some(NO_CLUSTER);
    }
    let text = "ERR Can not execute a script with write flag using *_ro command.";
    (call.is_read_only && !flags.has(ScriptFlag::NoWrites)).then_some(ErrorReply::new(text))
}

/// The host of a running script.
struct Run<'r, 'n> {
    cx: &'r mut NodeContext<'n>,
    /// Slot of its keys: of those that it was called with, else of the first one that it asks for.
    home: Option<Slot>,
    /// It may ask for keys of other slots than `home`, as long as this node has them.
    allows_all_slots: bool,
    is_resp3: bool,
    is_read_only: bool,
    allows_oom: bool,
    /// Kept from call to call.
    spans: Vec<Span>,
    name: &'r str,
    /// When others were served last.
    looked: Tick,
}

impl Run<'_, '_> {
    fn running(&mut self) -> &mut Running {
        self.cx.node.scripts.running.as_mut().expect("it is what runs")
    }

    fn protocol(&self) -> Protocol {
        if self.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    /// Why a known command may not run here; its code first, or a text that gets ERR.
    fn refuse(&mut self, spec: &'static CommandSpec, args: &Args<'_>) -> Option<ErrorReply> {
        if !versions::exists(spec, self.cx.command.reply.version()) {
            return Some(UNKNOWN);
        }
        if let Some(refusal) = scripts::refuse(spec, args, self.cx.node.scripts.allows_all) {
            return Some(refusal);
        }
        if !spec.has(Flag::Stale) && self.cx.node.is_stale() {
            return Some(ErrorReply::new("ERR Can not execute the command on a stale replica"));
        }
        if let Err(denial) = self.cx.command.session.check(spec, args) {
            let (session, node) = (&*self.cx.command.session, &mut *self.cx.node);
            node.front.note_denial(&node.env, session, Context::Lua, denial, spec, args);
            let text = denial.text(&session.user, spec);
            return Some(format!("ERR ACL failure in script: {text}").into());
        }
        if self.is_read_only && (spec.has(Flag::Write) || spec.is(Property::MayReplicate)) {
            return Some(scripts::READ_ONLY);
        }
        let write = Write::of(spec, args, self.cx.command.session.db)?;
        let has_written = self.running().has_written;
        let (node, keys) = (&*self.cx.node, &*self.cx.command.keys);
        let (caller, now) = match has_written || self.cx.command.session.is_master {
            true => (Caller::Unfinished, node.env.tick),
            // The lease may have run out while the script computed.
            false => (Caller::Script, monotonic_clock()),
        };
        let migrations = &node.front.migrations;
        let refusal = Write { allows_oom: self.allows_oom, ..write }
            .refusal(caller, node, keys, now)
            .or_else(|| {
                (!migrations.is_empty() && migrations.concern_keys(spec, args)).then_some(MIGRATING)
            });
        if let Some(refusal) = refusal {
            return Some(if has_written { refusal.after_partial_write() } else { refusal });
        }
        // What a script hands over is bounded by its memory only.
        let lengths = (0..args.len()).map(|at| args.key(at).len());
        self.cx.command.keys.check_room(lengths).err()
    }

    /// Why a key of a known command is not the script's to ask for here.
    #[inline]
    fn refuse_slot(&mut self, spec: &CommandSpec, args: &Args<'_>) -> Option<ErrorReply> {
        let sharding = self.cx.node.sharding.as_deref()?;
        let session = &*self.cx.command.session;
        if session.is_master {
            return None;
        }
        let home = if self.allows_all_slots { None } else { Some(&mut self.home) };
        let refusal = sharding
            .refuse_scripted(spec, args, session, self.cx.command.keys.grouping(), home)
            .or_else(|| {
                sharding.refuse_scripted(spec, args, session, self.cx.node.grouping_ahead()?, None)
            });
        let keys = &mut *self.cx.command.keys;
        let refusal = refusal.or_else(|| keys.is_locked(spec, args).then_some(LOCKED))?;
        keys.fail_trial();
        Some(refusal)
    }

    /// Whether a trial asks about subscribers that only another shard can count.
    fn lacks_subscribers(&self, spec: &CommandSpec, args: &Args<'_>) -> bool {
        spec.group == Group::Pubsub
            && self.cx.command.keys.is_tentative()
            && self.cx.node.sharding.as_ref().is_some_and(|sharding| {
                match spec.is(Property::Publishes) {
                    true => sharding.home_elsewhere(args.key(1)).is_some(),
                    false => sharding.routes().shards.len() > 1,
                }
            })
    }

    /// Runs one command and counts it.
    fn perform(
        &mut self,
        spec: &'static CommandSpec,
        handler: Handler,
        args: &Args<'_>,
        reply: &mut Vec<u8>,
    ) {
        let (protocol, version) = (self.protocol(), self.cx.command.reply.version());
        let cx = &mut *self.cx;
        cx.command.keys.select(cx.command.session.db);
        let is_quoted = cx.command.keys.begin_call(spec, args);
        let result = {
            let command = CommandContext {
                keys: &mut *cx.command.keys,
                reply: ReplyWriter::new(reply, protocol).with_version(version),
                session: &mut *cx.command.session,
            };
            call_handler(
                NodeContext { command, node: &mut *cx.node, later: &mut *cx.later },
                handler,
                args,
            )
        };
        cx.command.keys.end_call(is_quoted, args);
        // What is told when the script has ended would be kept without a bound until then.
        cx.tell_news();
        cx.remember_read(spec, args);
        cx.node.front.show_scripted(&mut cx.node.env, cx.command.session.db, spec, args);
        let is_error = matches!(result, Err(Stop::Error(_)));
        let ended = if is_error { Ended::Failed } else { Ended::Replied };
        cx.node.top_keys.replied = reply.len();
        cx.account(spec, args, ended);
        if !ReplyChange::UnsortedInScripts.is_in(version) && spec.is(Property::Unordered) {
            sort_reply(reply);
        }
        let Err(stop) = result else { return };
        reply.clear();
        let mut writer = ReplyWriter::new(reply, protocol);
        match stop {
            Stop::Error(error) => {
                count_error(cx, &error);
                writer.error(&error);
            }
            Stop::Block(BlockOn { on_timeout: TimeoutReply::NullArrayAfterWait, .. }) => {
                writer.null();
            }
            Stop::Block(on) => {
                Unserved::timeout(&on, cx.node, cx.command.keys).write(&mut writer);
            }
        }
    }
}

/// Counts the error of a command. The script may pass over it, or wrap it; what is missing of a master's data stays missing.
fn count_error(cx: &mut NodeContext<'_>, error: &ErrorReply) {
    accounting::count_error(cx.node, error);
    if cx.command.session.is_upstream() {
        let (parts, mut around) = cx.node.split(cx.command.keys);
        parts.follower.note_script_error(&mut around, error);
    }
}

/// Sorts a reply that is an array of strings.
#[cold]
fn sort_reply(reply: &mut Vec<u8>) {
    let limits = ResponseLimits { bytes_max: reply.len(), depth_max: 1 };
    let Ok(Some((Response::Array(items), _))) = response::decode(reply, &limits) else { return };
    let mut texts: Vec<&[u8]> = items.iter().filter_map(Response::as_bytes).collect();
    texts.sort_unstable();
    reply.clear();
    response::encode_command(reply, &texts);
}

pub(crate) fn call_handler(
    mut cx: NodeContext<'_>,
    handler: Handler,
    args: &Args<'_>,
) -> CmdResult {
    match handler {
        Handler::Data(run) => run(&mut cx.command, args),
        Handler::Node(run) => run(&mut cx, args),
    }
}

impl Host for Run<'_, '_> {
    fn look(&mut self) -> Option<&'static str> {
        let threshold = self.cx.node.env.limits.busy_reply_threshold?;
        let running = self.running();
        let lasts = awake_clock().since(running.began);
        if lasts < threshold {
            return None;
        }
        if !running.is_busy {
            running.is_busy = true;
            tracing::warn!(
                name = self.name,
                ms = lasts.as_millis(),
                "a script is slow; it can be ended"
            );
        }
        self.looked = monotonic_clock();
        self.cx.serve_others();
        if self.cx.node.departure.is_due {
            self.cx.command.keys.abandon_command();
            return Some("Script killed by user with SHUTDOWN...");
        }
        self.running().is_killed.then_some("Script killed by user with SCRIPT KILL...")
    }

    fn call(&mut self, words: &Words, reply: &mut Vec<u8>) -> Result<(), Refused> {
        let mut spans = std::mem::take(&mut self.spans);
        spans.clear();
        spans.extend(words.places().map(|(start, length)| Span { start, length }));
        let args = Args::new(words.bytes(), &spans);
        let outcome = match table::resolve(&args) {
            Resolved::Known { spec, handler } => {
                match self.refuse(spec, &args).or_else(|| self.refuse_slot(spec, &args)) {
                    None if words.is_reply_used && self.lacks_subscribers(spec, &args) => {
                        self.cx.command.keys.fail_trial();
                        return Err(TRIAL_FAILED);
                    }
                    None => {
                        self.running().has_written |= spec.has(Flag::Write);
                        self.perform(spec, handler, &args, reply);
                        // Commands may take longer than all that the script does between them.
                        if self.cx.node.env.tick.since(self.looked) >= PATIENCE
                            && let Some(why) = self.look()
                        {
                            return Err(Refused::Killed(why));
                        }
                        Ok(())
                    }
                    Some(_) if self.cx.command.keys.has_trial_failed() => {
                        return Err(TRIAL_FAILED);
                    }
                    Some(refusal) => Err((Some(spec), refusal)),
                }
            }
            Resolved::WrongArity { spec } => Err((Some(spec), scripts::WRONG_ARITY)),
            Resolved::UnknownCommand | Resolved::UnknownSubcommand { .. } => Err((None, UNKNOWN)),
        };
        self.spans = spans;
        outcome.map_err(|(spec, refusal)| {
            if let Some(spec) = spec {
                self.cx.node.env.counters.reject(spec.id);
            }
            count_error(self.cx, &refusal);
            Refused::Error(format!("-{refusal}"))
        })
    }

    fn may_call(&mut self, words: &Words) -> Option<bool> {
        let spans: Vec<Span> =
            words.places().map(|(start, length)| Span { start, length }).collect();
        let args = Args::new(words.bytes(), &spans);
        match table::resolve(&args) {
            Resolved::Known { spec, .. } | Resolved::WrongArity { spec } => {
                Some(self.cx.command.session.check(spec, &args).is_ok())
            }
            Resolved::UnknownCommand | Resolved::UnknownSubcommand { .. } => None,
        }
    }

    fn set_resp3(&mut self, is_resp3: bool) {
        self.is_resp3 = is_resp3;
    }

    fn is_resp3(&self) -> bool {
        self.is_resp3
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        log(level, text);
    }

    fn register(&mut self, _: Registration) -> Result<(), String> {
        Err("redis.register_function can only be called on FUNCTION LOAD command".to_owned())
    }
}
