//! PING, ECHO, AUTH, HELLO, SELECT, QUIT, RESET.

use acl::DEFAULT_USER;
use base::access::Refusal;
use catalog::{Hello, HelloReply};
use wire::resp::reply::{ErrorReply, Protocol};

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext};
use crate::clients::client::ReplyMode;

pub(crate) const COMMANDS: &[Binding] = &[
    ("ping", Handler::Data(ping)),
    ("echo", Handler::Data(echo)),
    ("auth", Handler::Node(auth)),
    ("hello", Handler::Node(hello)),
    ("select", Handler::Node(select)),
    ("quit", Handler::Data(quit)),
    ("reset", Handler::Node(reset)),
];

fn ping(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() > 2 {
        return Err(ErrorReply::wrong_arity("ping").into());
    }
    if cx.session.is_subscribed() && cx.session.protocol == Protocol::Resp2 {
        cx.reply.array(2);
        cx.reply.bulk(b"pong");
        cx.reply.bulk(args.get(1).unwrap_or_default());
        return Ok(());
    }
    match args.get(1) {
        Some(text) => cx.reply.bulk(text),
        None => cx.reply.simple("PONG"),
    }
    Ok(())
}

fn echo(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.reply.bulk(args.key(1));
    Ok(())
}

fn quit(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.reply.ok();
    cx.session.close_after_reply = true;
    Ok(())
}

fn auth(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (user, password) = match args.len() {
        2 => (DEFAULT_USER, args.key(1)),
        3 => (args.key(1), args.key(2)),
        _ => return Err(ErrorReply::SYNTAX.into()),
    };
    if args.len() == 2 && cx.node.front.acl.default_user().needs_no_password() {
        return Err(ErrorReply::NO_PASSWORD_SET.into());
    }
    log_in(cx, args, user, password)?;
    cx.command.reply.ok();
    Ok(())
}

fn log_in(cx: &mut NodeContext<'_>, args: &Args<'_>, user: &[u8], password: &[u8]) -> CmdResult {
    if cx.node.front.access.is_refused(&cx.command.session.peer) {
        cx.command.session.close_after_reply = true;
        return Err(ErrorReply::refused(Refusal::Failures).into());
    }
    let Some(found) = cx.node.front.acl.authenticate(user, password) else {
        cx.node.front.note_failed_login(&cx.node.env, cx.command.session, user, args);
        let session = &mut *cx.command.session;
        session.close_after_reply |=
            cx.node.front.access.note_failure(&session.peer, (user, password));
        return Err(ErrorReply::WRONG_PASSWORD.into());
    };
    cx.command.session.log_in(found);
    cx.node.front.net.set_known(cx.command.session.token);
    Ok(())
}

fn hello(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let hello = Hello::parse(args)?;
    if let Some((user, password)) = hello.login {
        log_in(cx, args, user, password)?;
    }
    if !cx.command.session.is_authenticated {
        return Err(Hello::NOT_LOGGED_IN.into());
    }
    if let Some(name) = hello.name {
        cx.command.session.name = name.to_vec();
    }
    if let Some(protocol) = hello.protocol {
        cx.command.session.protocol = protocol;
        cx.command.reply.set_protocol(protocol);
    }
    let answer = HelloReply {
        client_id: cx.command.session.id.0,
        mode: cx.node.mode(),
        role: if cx.command.keys.is_replica() { "replica" } else { "master" },
        zone: &cx.node.env.config.settings().availability_zone,
    };
    answer.write(&mut cx.command.reply);
    Ok(())
}

fn select(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let db = u16::try_from(args.int32(1)?).ok().filter(|db| *db < cx.node.env.limits.databases);
    let db = db.ok_or(ErrorReply::DB_OUT_OF_RANGE)?;
    cx.command.session.db = db;
    cx.command.keys.select(db);
    cx.command.reply.ok();
    Ok(())
}

/// Back to the state of a fresh connection.
fn reset(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    start_anew(cx);
    cx.command.session.start_as_default(&cx.node.front.acl);
    cx.command.reply.simple("RESET");
    Ok(())
}

/// Ends all that the client has begun, and takes back what it has chosen; its user stays.
pub(super) fn start_anew(cx: &mut NodeContext<'_>) {
    let session = &mut *cx.command.session;
    if let Some(transaction) = session.transaction.take() {
        cx.command.keys.forget_queue(transaction);
    }
    cx.command.keys.unwatch(session);
    cx.node.front.pubsub.unsubscribe_all(session);
    cx.node.front.tracking.disable(session);
    cx.node.front.end_monitor(session);
    cx.node.front.follow_trackers(cx.command.keys);
    session.db = 0;
    session.name.clear();
    session.protocol = Protocol::Resp2;
    session.reply_mode = ReplyMode::On;
    session.no_evict = false;
    session.wants_debugger = false;
    session.no_touch = false;
    session.is_import_source = false;
    session.reads_replica = false;
    session.read_terms = None;
    session.has_missed = false;
    cx.command.keys.select(0);
    cx.command.reply.set_protocol(Protocol::Resp2);
}
