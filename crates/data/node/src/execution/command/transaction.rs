//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! Everything that EXEC runs is one atomic group of the log: the shell closes a group when the
//! command that it called has ended, and it called EXEC.

use acl::Denial;
use catalog::Flag;
use wire::resp::reply::ErrorReply;

use super::{
    Args, Binding, BlockOn, CmdResult, CommandContext, Handler, NodeContext, Queued, Stop,
    TimeoutReply, table,
};
use crate::basics::clock::{monotonic_clock, wall_clock_micros};
use crate::basics::stats::Ended;
use crate::clients::client::{Session, Transaction, Watched};
use crate::clients::monitor::{self, Shown};
use crate::data::keyspace::Keyspace;
use crate::server::unserved::Unserved;
use crate::server::{accounting, instance};

pub(crate) const COMMANDS: &[Binding] = &[
    ("multi", Handler::Data(multi)),
    ("exec", Handler::Node(exec)),
    ("discard", Handler::Data(discard)),
    ("watch", Handler::Data(watch)),
    ("unwatch", Handler::Data(unwatch)),
];

/// What stands behind a script that SHUTDOWN has ended.
const ENDING: ErrorReply = ErrorReply::new("ERR The server is shutting down");

fn multi(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    if cx.session.transaction.is_some() {
        return Err(ErrorReply::new("ERR MULTI calls can not be nested").into());
    }
    cx.session.transaction = Some(Transaction::default());
    cx.reply.ok();
    Ok(())
}

fn discard(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    let Some(transaction) = cx.session.transaction.take() else {
        return Err(ErrorReply::new("ERR DISCARD without MULTI").into());
    };
    cx.keys.forget_queue(transaction);
    cx.keys.unwatch(cx.session);
    cx.reply.ok();
    Ok(())
}

fn watch(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if cx.session.transaction.is_some() {
        return Err(ErrorReply::new("ERR WATCH inside MULTI is not allowed").into());
    }
    let since = monotonic_clock();
    for key in args.iter_from(1) {
        let db = cx.session.db;
        if cx.keys.interest.is_watching(db, key, cx.session.token) {
            continue;
        }
        // What is removed now cannot break the transaction later.
        cx.keys.settle(key);
        let was_expired = cx.keys.is_expired(db, key);
        cx.keys.interest.watch(db, key, cx.session.token);
        cx.session.watched.push(Watched { db, key: key.into(), was_expired, since });
    }
    cx.reply.ok();
    Ok(())
}

fn unwatch(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.keys.unwatch(cx.session);
    cx.reply.ok();
    Ok(())
}

/// Whether a key that the client watches has changed.
pub(crate) fn has_watch_changed(keys: &Keyspace, session: &Session) -> bool {
    keys.interest.is_broken(session.token)
        || session
            .watched
            .iter()
            .any(|watched| !watched.was_expired && keys.is_expired(watched.db, &watched.key))
}

fn exec(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let own = &mut cx.command;
    let Some(Transaction { queue, is_doomed, .. }) = own.session.transaction.take() else {
        return Err(ErrorReply::new("ERR EXEC without MULTI").into());
    };
    let queue = own.keys.temporary(queue);
    let has_changed = has_watch_changed(own.keys, own.session);
    own.keys.unwatch(own.session);
    if is_doomed {
        let text = "EXECABORT Transaction discarded because of previous errors.";
        return Err(ErrorReply::new(text).into());
    }
    if has_changed {
        own.reply.null_array();
        return Ok(());
    }
    let begin = own.reply.buffer().len();
    own.reply.array(queue.len());
    own.session.runs_transaction = true;
    own.keys.shown_us = wall_clock_micros();
    for command in queue.iter() {
        if cx.command.keys.is_abandoned() {
            cx.command.reply.error(&ENDING);
            continue;
        }
        if cx.command.keys.has_trial_failed() {
            break;
        }
        match cx.command.session.check(command.spec, &command.args()) {
            Ok(()) => run_queued(cx, command),
            Err(denial) => deny_queued(cx, command, denial),
        }
    }
    cx.command.session.runs_transaction = false;
    instance::end_transaction(cx, begin)
}

/// The rules have changed since the command was queued.
fn deny_queued(cx: &mut NodeContext<'_>, command: &Queued, denial: Denial) {
    let (session, node) = (&*cx.command.session, &mut *cx.node);
    let (spec, args) = (command.spec, command.args());
    node.front.note_denial(&node.env, session, session.context(), denial, spec, &args);
    let error = ErrorReply::from(format!("NOPERM {}", denial.text_in_exec()));
    accounting::count_error(cx.node, &error);
    cx.command.reply.error(&error);
}

/// Runs one command of a transaction, and appends its reply. The rights of the user were checked.
pub(crate) fn run_queued(cx: &mut NodeContext<'_>, command: &Queued) {
    let args = command.args();
    cx.command.keys.select(cx.command.session.db);
    let before = cx.command.reply.buffer().len();
    let refusal = command
        .spec
        .has(Flag::Write)
        .then(|| cx.command.keys.check_room(std::iter::empty()).err())
        .flatten();
    let is_monitor = command.spec.name == "monitor";
    let refusal = refusal.or_else(|| is_monitor.then_some(monitor::NOT_IN_TRANSACTION));
    cx.show(Shown::Before, command.spec, &args);
    let is_quoted = cx.command.keys.begin_call(command.spec, &args);
    let result = match (refusal, table::handler_of(command)) {
        (Some(error), _) => Err(Stop::Error(error)),
        (None, Handler::Data(run)) => run(&mut cx.command, &args),
        (None, Handler::Node(run)) => run(cx, &args),
    };
    cx.command.keys.end_call(is_quoted, &args);
    cx.show(Shown::After, command.spec, &args);
    let ended = if matches!(result, Err(Stop::Error(_))) { Ended::Failed } else { Ended::Replied };
    cx.node.top_keys.replied = cx.command.reply.buffer().len().saturating_sub(before);
    cx.account(command.spec, &args, ended);
    cx.tell_news();
    cx.remember_read(command.spec, &args);
    match result {
        Ok(()) => {}
        Err(Stop::Error(error)) => {
            cx.command.reply.buffer().truncate(before);
            accounting::count_error(cx.node, &error);
            if cx.command.session.is_master {
                let is_of_file = cx.command.session.plays_file;
                let (parts, mut around) = cx.node.split(cx.command.keys);
                let name = command.spec.name;
                parts.follower.note_master_error(&mut around, is_of_file, name, &args, &error);
            }
            cx.command.reply.error(&error);
        }
        Err(Stop::Block(BlockOn { on_timeout: TimeoutReply::NullArrayAfterWait, .. })) => {
            cx.command.reply.null();
        }
        Err(Stop::Block(on)) => {
            Unserved::timeout(&on, cx.node, cx.command.keys).write(&mut cx.command.reply);
        }
    }
}
