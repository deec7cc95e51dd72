//! SLOWLOG, and Valkey's COMMANDLOG, which also has the commands with large requests or replies.

use base::number::parse_i64;
use catalog::versions::ReplyChange;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, Handler, NodeContext, Stop, wrong_form};
use crate::basics::slowlog::{CommandLog, CommandLogs};

pub(crate) const COMMANDS: &[Binding] = &[
    ("commandlog|get", Handler::Node(get)),
    ("commandlog|len", Handler::Node(len)),
    ("commandlog|reset", Handler::Node(reset)),
    ("slowlog|get", Handler::Node(get_slow)),
    ("slowlog|len", Handler::Node(len)),
    ("slowlog|reset", Handler::Node(reset)),
];

/// Entries that GET shows when it is not told how many.
const SHOWN_DEFAULT: usize = 10;

/// The log that COMMANDLOG names at this argument. SLOWLOG has no such argument.
fn log<'a>(
    logs: &'a mut CommandLogs,
    args: &Args<'_>,
    at: usize,
) -> Result<&'a mut CommandLog, Stop> {
    const UNKNOWN: &str =
        "ERR type should be one of the following: slow, large-request, large-reply";
    match () {
        () if args.len() <= at || args.is(at, "SLOW") => Ok(&mut logs.slow),
        () if args.is(at, "LARGE-REQUEST") => Ok(&mut logs.large_requests),
        () if args.is(at, "LARGE-REPLY") => Ok(&mut logs.large_replies),
        () => Err(ErrorReply::new(UNKNOWN).into()),
    }
}

fn get_slow(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() > 3 { Err(wrong_form(args)) } else { get(cx, args) }
}

fn get(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    const ERROR: &str = "ERR count should be greater than or equal to -1";
    let count = match args.get(2).map(parse_i64) {
        None => Some(SHOWN_DEFAULT),
        Some(Some(-1)) => None,
        Some(Some(count @ 0..)) => Some(usize::try_from(count).unwrap_or(usize::MAX)),
        Some(_) => return Err(Stop::Error(ErrorReply::new(ERROR))),
    };
    let entries = log(&mut cx.node.env.command_logs, args, 3)?.newest(count);
    let reply = &mut cx.command.reply;
    let has_client = ReplyChange::SlowlogClients.is_in(reply.version());
    reply.array(entries.len());
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    for entry in entries {
        reply.array(if has_client { 6 } else { 4 });
        reply.integer(number(entry.id));
        reply.integer(number(entry.unix_seconds));
        reply.integer(number(entry.cost));
        reply.array(entry.args.len());
        for arg in &entry.args {
            reply.bulk(arg);
        }
        if has_client {
            reply.bulk(entry.address.as_bytes());
            reply.bulk(&entry.client_name);
        }
    }
    Ok(())
}

fn len(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.command.reply.count(log(&mut cx.node.env.command_logs, args, 2)?.len());
    Ok(())
}

fn reset(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    log(&mut cx.node.env.command_logs, args, 2)?.clear();
    cx.command.reply.ok();
    Ok(())
}
