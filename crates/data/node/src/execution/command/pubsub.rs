//! SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE, their opposites, PUBLISH, SPUBLISH, PUBSUB.

use catalog::Property;
use protocol::proxied::Note;

use super::{Args, Binding, CmdResult, Handler, NodeContext, wrong_form};
use crate::clients::client::ReplyMode;
use crate::clients::pubsub::Scope;

pub(crate) const COMMANDS: &[Binding] = &[
    ("subscribe", Handler::Node(|cx, args| subscribe(cx, args, Scope::Channel))),
    ("psubscribe", Handler::Node(|cx, args| subscribe(cx, args, Scope::Pattern))),
    ("ssubscribe", Handler::Node(|cx, args| subscribe(cx, args, Scope::ShardChannel))),
    ("unsubscribe", Handler::Node(|cx, args| unsubscribe(cx, args, Scope::Channel))),
    ("punsubscribe", Handler::Node(|cx, args| unsubscribe(cx, args, Scope::Pattern))),
    ("sunsubscribe", Handler::Node(|cx, args| unsubscribe(cx, args, Scope::ShardChannel))),
    ("publish", Handler::Node(|cx, args| publish(cx, args, Scope::Channel))),
    ("spublish", Handler::Node(|cx, args| publish(cx, args, Scope::ShardChannel))),
    ("pubsub|channels", Handler::Node(|cx, args| names(cx, args, Scope::Channel))),
    ("pubsub|shardchannels", Handler::Node(|cx, args| names(cx, args, Scope::ShardChannel))),
    ("pubsub|numsub", Handler::Node(|cx, args| counts(cx, args, Scope::Channel))),
    ("pubsub|shardnumsub", Handler::Node(|cx, args| counts(cx, args, Scope::ShardChannel))),
    ("pubsub|numpat", Handler::Node(numpat)),
];

fn subscribe(cx: &mut NodeContext<'_>, args: &Args<'_>, scope: Scope) -> CmdResult {
    if scope != Scope::ShardChannel {
        cx.await_nodes()?;
    }
    let has_missed = std::mem::take(&mut cx.command.session.has_missed);
    let before = cx.command.reply.buffer().len();
    let kind: &[u8] = match scope {
        Scope::Channel => b"subscribe",
        Scope::Pattern => b"psubscribe",
        Scope::ShardChannel => b"ssubscribe",
    };
    for name in args.iter_from(1) {
        let is_new = cx.node.front.pubsub.subscribe(scope, name, cx.command.session);
        confirm(cx, kind, Some(name), scope);
        if has_missed && is_new {
            let protocol = cx.command.session.protocol;
            cx.node.front.pubsub.catch_up(scope, name, protocol, cx.command.reply.buffer());
        }
    }
    push_to_silent(cx, before);
    Ok(())
}

fn unsubscribe(cx: &mut NodeContext<'_>, args: &Args<'_>, scope: Scope) -> CmdResult {
    let before = cx.command.reply.buffer().len();
    let kind: &[u8] = match scope {
        Scope::Channel => b"unsubscribe",
        Scope::Pattern => b"punsubscribe",
        Scope::ShardChannel => b"sunsubscribe",
    };
    if args.len() > 1 {
        for name in args.iter_from(1) {
            cx.node.front.pubsub.unsubscribe(scope, name, cx.command.session);
            confirm(cx, kind, Some(name), scope);
        }
        push_to_silent(cx, before);
        return Ok(());
    }
    let all = scope.of(&mut cx.command.session.subscriptions).in_order();
    for name in &all {
        cx.node.front.pubsub.unsubscribe(scope, name, cx.command.session);
        confirm(cx, kind, Some(name), scope);
    }
    if all.is_empty() {
        confirm(cx, kind, None, scope);
    }
    push_to_silent(cx, before);
    Ok(())
}

/// Confirmations are pushes: a client that has switched off replies gets what was written behind `before` all the same.
fn push_to_silent(cx: &mut NodeContext<'_>, before: usize) {
    let session = &*cx.command.session;
    if session.reply_mode == ReplyMode::On {
        return;
    }
    let Some(output) = cx.node.front.net.output(session.token) else { return };
    output.buffer().extend_from_slice(&cx.command.reply.buffer()[before..]);
    cx.node.front.touch(session.token);
}

fn confirm(cx: &mut NodeContext<'_>, kind: &[u8], name: Option<&[u8]>, scope: Scope) {
    let subscriptions = &cx.command.session.subscriptions;
    let count = match scope {
        Scope::Channel | Scope::Pattern => subscriptions.count(),
        Scope::ShardChannel => subscriptions.shard_channels.len(),
    };
    let reply = &mut cx.command.reply;
    reply.push(3);
    reply.bulk(kind);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.count(count);
}

fn publish(cx: &mut NodeContext<'_>, args: &Args<'_>, scope: Scope) -> CmdResult {
    let messages = cx.node.front.proxies.messages;
    let deliveries = cx.publish(scope, args.key(1), args.key(2));
    if cx.node.front.proxies.messages != messages && may_get_note(cx) {
        cx.command.reply.buffer().extend_from_slice(&Note::Unconfirmed.encode());
    }
    let db = cx.command.session.db;
    cx.command.keys.stream_mut().publish(db, args.key(0), args.key(1), args.key(2));
    cx.command.reply.count(deliveries);
    Ok(())
}

/// Whether a note may precede the reply. Inside the reply of a transaction or script, the note would count as an element.
fn may_get_note(cx: &mut NodeContext<'_>) -> bool {
    let session = &*cx.command.session;
    cx.node.front.proxies.noted.contains(&session.token)
        && session.last_command.is_some_and(|spec| spec.is(Property::Publishes))
        && !session.runs_transaction
        && cx.node.scripts.running.is_none()
        && cx.command.reply.buffer().is_empty()
}

fn names(cx: &mut NodeContext<'_>, args: &Args<'_>, scope: Scope) -> CmdResult {
    if args.len() > 3 {
        return Err(wrong_form(args));
    }
    let names: Vec<&[u8]> = cx.node.front.pubsub.names(scope, args.get(2)).collect();
    cx.command.reply.array(names.len());
    for name in names {
        cx.command.reply.bulk(name);
    }
    Ok(())
}

fn counts(cx: &mut NodeContext<'_>, args: &Args<'_>, scope: Scope) -> CmdResult {
    cx.command.reply.array(2 * (args.len() - 2));
    for name in args.iter_from(2) {
        cx.command.reply.bulk(name);
        cx.command.reply.count(cx.node.front.pubsub.listeners(scope, name));
    }
    Ok(())
}

fn numpat(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.command.reply.count(cx.node.front.pubsub.patterns());
    Ok(())
}
