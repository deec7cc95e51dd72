//! SLOWLOG: the commands that ran longest lately.

use base::number::parse_i64;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, Handler, NodeContext, Stop, wrong_form};

pub(crate) const COMMANDS: &[Binding] = &[
    ("slowlog|get", Handler::Node(get)),
    ("slowlog|len", Handler::Node(len)),
    ("slowlog|reset", Handler::Node(reset)),
];

/// Entries that GET shows when it is not told how many.
const SHOWN_DEFAULT: usize = 10;

fn get(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    const ERROR: &str = "ERR count should be greater than or equal to -1";
    let count = match args.len() {
        2 => Some(SHOWN_DEFAULT),
        3 => match parse_i64(args.key(2)) {
            Some(-1) => None,
            Some(count @ 0..) => Some(usize::try_from(count).unwrap_or(usize::MAX)),
            _ => return Err(Stop::Error(ErrorReply::new(ERROR))),
        },
        _ => return Err(wrong_form(args)),
    };
    let entries = cx.node.env.slowlog.newest(count);
    let reply = &mut cx.command.reply;
    reply.array(entries.len());
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    for entry in entries {
        reply.array(6);
        reply.integer(number(entry.id));
        reply.integer(number(entry.unix_seconds));
        reply.integer(number(entry.micros));
        reply.array(entry.args.len());
        for arg in &entry.args {
            reply.bulk(arg);
        }
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.client_name);
    }
    Ok(())
}

fn len(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.command.reply.count(cx.node.env.slowlog.len());
    Ok(())
}

fn reset(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.node.env.slowlog.clear();
    cx.command.reply.ok();
    Ok(())
}
