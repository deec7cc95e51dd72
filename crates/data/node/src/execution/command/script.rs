//! EVAL, EVALSHA, their read-only forms, SCRIPT.

use catalog::NOT_DEBUGGED;
use catalog::scripts::NO_SCRIPT;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext, Stop};
use crate::context::script::Kind;
use crate::execution::run_script::{Call, run};

pub(crate) const COMMANDS: &[Binding] = &[
    ("eval", Handler::Node(|cx, args| eval(cx, args, false))),
    ("eval_ro", Handler::Node(|cx, args| eval(cx, args, true))),
    ("evalsha", Handler::Node(|cx, args| evalsha(cx, args, false))),
    ("evalsha_ro", Handler::Node(|cx, args| evalsha(cx, args, true))),
    ("script|debug", Handler::Data(debug)),
    ("script|exists", Handler::Node(exists)),
    ("script|flush", Handler::Node(flush)),
    ("script|kill", Handler::Node(kill)),
    ("script|load", Handler::Node(load)),
    ("script|show", Handler::Node(show)),
];

/// How many of the arguments are keys.
pub(super) fn key_count(args: &Args<'_>, not_a_number: ErrorReply) -> Result<usize, Stop> {
    let count = args.int(2).map_err(|_| Stop::Error(not_a_number))?;
    let others = i64::try_from(args.len() - 3).expect("arguments are counted in memory");
    if count > others {
        let text = "ERR Number of keys can't be greater than number of args";
        return Err(ErrorReply::new(text).into());
    }
    let negative = || ErrorReply::new("ERR Number of keys can't be negative");
    Ok(usize::try_from(count).map_err(|_| negative())?)
}

fn eval(cx: &mut NodeContext<'_>, args: &Args<'_>, is_read_only: bool) -> CmdResult {
    if cx.command.session.wants_debugger {
        return Err(NOT_DEBUGGED.into());
    }
    let keys = key_count(args, ErrorReply::NOT_AN_INTEGER)?;
    let mut sandbox = cx.node.scripts.take_sandbox();
    let added = cx.node.scripts.cache.add(&mut sandbox, args.key(1), false);
    let result = added.map_err(Stop::Error).and_then(|(sha, script)| {
        let name = std::str::from_utf8(&sha).expect("digits are ASCII");
        let (function, flags) = (script.function, script.flags);
        let call = Call { kind: Kind::Script, name, function, flags, is_read_only, keys };
        run(cx, &mut sandbox, &call, args)
    });
    cx.node.scripts.sandbox = Some(sandbox);
    result
}

fn evalsha(cx: &mut NodeContext<'_>, args: &Args<'_>, is_read_only: bool) -> CmdResult {
    if cx.command.session.wants_debugger {
        return Err(NOT_DEBUGGED.into());
    }
    if args.key(1).len() != 40 {
        return Err(NO_SCRIPT.into());
    }
    let keys = key_count(args, ErrorReply::NOT_AN_INTEGER)?;
    let Some((sha, script)) = cx.node.scripts.cache.find(args.key(1)) else {
        return Err(NO_SCRIPT.into());
    };
    let name = std::str::from_utf8(&sha).expect("digits are ASCII");
    let (function, flags) = (script.function, script.flags);
    let call = Call { kind: Kind::Script, name, function, flags, is_read_only, keys };
    let mut sandbox = cx.node.scripts.take_sandbox();
    let result = run(cx, &mut sandbox, &call, args);
    cx.node.scripts.sandbox = Some(sandbox);
    result
}

fn load(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let mut sandbox = cx.node.scripts.take_sandbox();
    let added = cx.node.scripts.cache.add(&mut sandbox, args.key(2), true);
    cx.node.scripts.sandbox = Some(sandbox);
    let (sha, _) = added?;
    cx.command.reply.bulk(&sha);
    Ok(())
}

fn exists(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.command.reply.array(args.len() - 2);
    for sha in args.iter_from(2) {
        cx.command.reply.integer(i64::from(cx.node.scripts.cache.contains(sha)));
    }
    Ok(())
}

/// `SCRIPT FLUSH [ASYNC | SYNC]`
fn flush(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_known = |at: usize| args.is(at, "ASYNC") || args.is(at, "SYNC");
    if args.len() > 3 || (args.len() == 3 && !is_known(2)) {
        let text = "ERR SCRIPT FLUSH only support SYNC|ASYNC option";
        return Err(ErrorReply::new(text).into());
    }
    cx.node.scripts.flush(cx.command.keys.store().graveyard());
    cx.command.reply.ok();
    Ok(())
}

fn kill(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.node.scripts.kill(Kind::Script)?;
    cx.command.reply.ok();
    Ok(())
}

fn debug(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if cx.session.runs_transaction {
        let text = "ERR SCRIPT DEBUG must be called outside a pipeline";
        return Err(ErrorReply::new(text).into());
    }
    catalog::debug_scripts(args, &mut cx.session.wants_debugger)?;
    cx.reply.ok();
    Ok(())
}

fn show(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let found = cx.node.scripts.cache.text(args.key(2));
    let (text, _) = found.ok_or(ErrorReply::new("NOSCRIPT No matching script."))?;
    cx.command.reply.bulk(text);
    Ok(())
}
