//! Commands about the connection, which the proxy answers itself: PING, ECHO, AUTH, HELLO, SELECT, QUIT, RESET and CLIENT.

use std::mem;
use std::sync::Arc;

use acl::{DEFAULT_USER, Reason, User};
use base::access::Refusal;
use catalog::client_filter::asks_for_redirects;
use catalog::tracking::Tracked;
use catalog::{Args, CommandSpec, Flag, Hello, HelloReply, Property, check_name, versions};
use net::Token;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::{
    all_clients, blocking, client_list, denials, monitor, pubsub, session, tracking, transaction,
};
use crate::client::{Client, ReplyMode};
use crate::link::queue::Recipient;
use crate::relay::Relay;
use crate::request::Request;

const UNAVAILABLE: ErrorReply = ErrorReply::new(
    "ERR not available through a proxy. Connect to the nodes: `pollux status` shows where clients reach them",
);

type Answered = Result<(), ErrorReply>;

pub(super) fn perform_here(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get(token) else { return };
    if !spec.has(Flag::NoAuth)
        && let Err(denial) = client.session.check(spec, &request.args)
    {
        let error = denials::deny(relay, token, spec, &request.args, denial);
        return relay.answer(token, |reply| reply.error(&error));
    }
    let is_tracking = relay.clients.get(token).is_some_and(|client| client.tracking.is_some());
    let is_subscribed = relay.clients.get(token).is_some_and(Client::is_subscribed);
    match spec.name {
        "client|list" | "client|kill" | "client|unblock" | "client|pause" | "client|unpause" => {
            all_clients::perform(relay, token, spec, request)
        }
        "client|reply" => set_reply_mode(relay, token, &request.args),
        "reset" if !relay.clients.begins_alone(token, request) => {}
        "reset" if is_subscribed => pubsub::unsubscribe_before(relay, token, request),
        // These commands move a tracking client to other links, so all replies on its former links must arrive first.
        "auth" | "hello" | "select"
            if is_tracking && !relay.clients.begins_alone(token, request) => {}
        "quit" => {
            relay.answer(token, |reply| reply.ok());
            relay.clients.dismiss(token, relay.env.now_ms);
        }
        _ => answer_here(relay, token, spec, &request.args),
    }
}

/// Runs a command that needs a dedicated link, or state that the proxy keeps for the client.
pub(super) fn perform_session(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get(token) else { return };
    if let Err(denial) = client.session.check(spec, &request.args) {
        let error = denials::deny(relay, token, spec, &request.args, denial);
        relay.clients.doom_transaction(token);
        if !spec.is(Property::Exec) {
            return relay.answer(token, |reply| reply.error(&error));
        }
    }
    match spec.name {
        "multi" => transaction::multi(relay, token),
        "exec" => transaction::exec(relay, token, request),
        "discard" => transaction::discard(relay, token, request),
        "watch" => transaction::watch(relay, token, spec, request),
        "unwatch" if !relay.clients.begins_alone(token, request) => {}
        "unwatch" => {
            transaction::unwatch(relay, token);
            relay.answer(token, |reply| reply.ok());
        }
        "subscribe" | "psubscribe" | "ssubscribe" => pubsub::subscribe(relay, token, spec, request),
        "unsubscribe" | "punsubscribe" | "sunsubscribe" => {
            pubsub::unsubscribe(relay, token, spec, request);
        }
        "monitor" => {
            let places = (0..relay.router.map.shards().len()).collect();
            monitor::start(relay, token, places, request);
        }
        "client|tracking" => tracking::client_tracking(relay, token, request),
        "client|caching" => tracking::client_caching(relay, token, &request.args),
        "client|getredir" | "client|trackinginfo" => {
            let tracked = relay.clients.get(token).and_then(Client::tracked).cloned();
            relay.answer(token, |reply| match spec.name {
                "client|getredir" => reply.integer(Tracked::redirect_number(tracked.as_ref())),
                _ => Tracked::describe(tracked.as_ref(), reply),
            });
        }
        _ if spec.has(Flag::Blocking) => blocking::block(relay, token, spec, request),
        // SCRIPT DEBUG.
        _ => {
            let Some(client) = relay.clients.get_mut(token) else { return };
            let wants_debugger = &mut client.session.wants_debugger;
            let answered = catalog::debug_scripts(&request.args, wants_debugger);
            relay.answer(token, |reply| match &answered {
                Ok(()) => reply.ok(),
                Err(error) => reply.error(error),
            });
        }
    }
}

/// Runs a command that is answered at once.
fn answer_here(relay: &mut Relay, token: Token, spec: &'static CommandSpec, args: &Args<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    if spec.name == "reset" {
        // RESET ends CLIENT REPLY OFF, and gets a reply itself.
        client.session.reply_mode = ReplyMode::On;
    }
    let (to, protocol) = (client.begin(), client.session.protocol);
    let mut text = mem::take(&mut relay.scratch);
    text.clear();
    let mut reply =
        ReplyWriter::new(&mut text, protocol).with_version(relay.env.view.settings.redis_version);
    let answered = match spec.name {
        "ping" => ping(client, args, &mut reply),
        "echo" => {
            reply.bulk(args.key(1));
            Ok(())
        }
        "auth" => auth(relay, token, args, &mut reply),
        "hello" => hello(relay, token, args, &mut reply),
        "select" => select(relay, token, args, &mut reply),
        "reset" => {
            reset(relay, token);
            reply.simple("RESET");
            Ok(())
        }
        "client|info" => {
            let line =
                relay.clients.get(token).map(|client| client_list::client_line(relay, client));
            reply.verbatim("txt", &line.unwrap_or_default());
            Ok(())
        }
        _ => describe(client, spec, args, &mut reply),
    };
    if let Err(error) = answered {
        reply.buffer().clear();
        reply.error(&versions::error_in(reply.version(), error));
    }
    relay.deliver(to, &text);
    relay.scratch = text;
}

/// `AUTH [user] password`
fn auth(relay: &mut Relay, token: Token, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Answered {
    let (user, password) = match args.len() {
        2 => (DEFAULT_USER, args.key(1)),
        3 => (args.key(1), args.key(2)),
        _ => return Err(ErrorReply::SYNTAX),
    };
    if args.len() == 2 && relay.env.view.settings.acl.default_user().needs_no_password() {
        return Err(ErrorReply::NO_PASSWORD_SET);
    }
    log_in(relay, token, args, user, password)?;
    reply.ok();
    Ok(())
}

fn log_in(
    relay: &mut Relay,
    token: Token,
    args: &Args<'_>,
    user: &[u8],
    password: &[u8],
) -> Answered {
    let access = Arc::clone(&relay.env.view.access);
    let peer = relay.clients.get(token).map(|client| client.peer.clone());
    if peer.as_ref().is_some_and(|peer| access.is_refused(peer)) {
        relay.clients.dismiss(token, relay.env.now_ms);
        return Err(ErrorReply::refused(Refusal::Failures));
    }
    let found = relay.env.view.settings.acl.authenticate(user, password);
    let Some(user) = found.cloned() else {
        denials::note_failed_login(relay, token, user, args);
        if peer.is_some_and(|peer| access.note_failure(&peer, (user, password))) {
            relay.clients.dismiss(token, relay.env.now_ms);
        }
        return Err(ErrorReply::WRONG_PASSWORD);
    };
    assume(relay, token, &user);
    Ok(())
}

/// A client whose certificate names no enabled user stays the default user.
#[cold]
pub(crate) fn log_in_by_certificate(relay: &mut Relay, token: Token) {
    let Some(name) = relay.net.peer_common_name(token) else { return };
    match relay.env.view.settings.acl.user(&name).filter(|user| user.is_enabled()).cloned() {
        Some(user) => assume(relay, token, &user),
        None => denials::note_incident(relay, token, Reason::Certificate, b"", &name),
    }
}

fn assume(relay: &mut Relay, token: Token, user: &Arc<User>) {
    relay.net.set_known(token);
    if let Some(client) = relay.clients.get_mut(token) {
        client.session.log_in(user);
    }
    session::update_profile(relay, token);
}

fn hello(
    relay: &mut Relay,
    token: Token,
    args: &Args<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Answered {
    let hello = Hello::parse(args)?;
    if let Some((user, password)) = hello.login {
        log_in(relay, token, args, user, password)?;
    }
    let Some(client) = relay.clients.get_mut(token) else { return Ok(()) };
    if !client.session.is_authenticated {
        return Err(Hello::NOT_LOGGED_IN);
    }
    if let Some(name) = hello.name {
        client.session.name = name.to_vec();
    }
    if let Some(protocol) = hello.protocol {
        client.session.protocol = protocol;
        reply.set_protocol(protocol);
    }
    let zone = &relay.env.view.settings.availability_zone;
    HelloReply { client_id: client.id, mode: "standalone", role: "master", zone }.write(reply);
    session::update_profile(relay, token);
    Ok(())
}

fn select(
    relay: &mut Relay,
    token: Token,
    args: &Args<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Answered {
    let databases = relay.env.view.settings.databases;
    let db = u16::try_from(args.int32(1)?).ok().filter(|db| *db < databases);
    let db = db.ok_or(ErrorReply::DB_OUT_OF_RANGE)?;
    if let Some(client) = relay.clients.get_mut(token) {
        client.session.db = db;
    }
    transaction::select_watched(relay, token, db);
    session::update_profile(relay, token);
    reply.ok();
    Ok(())
}

/// Back to the state of a fresh connection.
fn reset(relay: &mut Relay, token: Token) {
    transaction::unwatch(relay, token);
    let Some(client) = relay.clients.get_mut(token) else { return };
    client.transaction = None;
    client.subscriptions = None;
    client.tracking = None;
    client.session.reset(&relay.env.view.settings.acl);
    for id in mem::take(&mut client.links) {
        relay.remove_link(id);
    }
    session::update_profile(relay, token);
}

/// `CLIENT REPLY ON | OFF | SKIP`: only ON is answered.
fn set_reply_mode(relay: &mut Relay, token: Token, args: &Args<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let mode = match () {
        () if args.is(2, "ON") => ReplyMode::On,
        () if args.is(2, "OFF") => ReplyMode::Off,
        () if args.is(2, "SKIP") => ReplyMode::SkipNext,
        () => return relay.answer(token, |reply| reply.error(&ErrorReply::SYNTAX)),
    };
    let is_off = client.session.reply_mode == ReplyMode::Off;
    if let Recipient::Client { number, begun, .. } = client.begin() {
        let is_silent = mode != ReplyMode::On;
        let to = Recipient::Client { token, number, is_silent, begun };
        if !(is_off && mode == ReplyMode::SkipNext) {
            client.session.reply_mode = mode;
        }
        relay.deliver(to, b"+OK\r\n");
    }
}

fn ping(client: &Client, args: &Args<'_>, reply: &mut ReplyWriter<'_>) -> Answered {
    if args.len() > 2 {
        return Err(ErrorReply::wrong_arity("ping"));
    }
    if client.is_subscribed() && reply.protocol() == Protocol::Resp2 {
        reply.array(2);
        reply.bulk(b"pong");
        reply.bulk(args.get(1).unwrap_or_default());
        return Ok(());
    }
    match args.get(1) {
        Some(text) => reply.bulk(text),
        None => reply.simple("PONG"),
    }
    Ok(())
}

/// The subcommands of CLIENT that set or return a property of the calling client.
fn describe(
    client: &mut Client,
    spec: &CommandSpec,
    args: &Args<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Answered {
    let session = &mut client.session;
    match spec.name {
        "client|id" => {
            reply.integer(i64::try_from(client.id).unwrap_or(i64::MAX));
            return Ok(());
        }
        "client|getname" if session.name.is_empty() => {
            reply.null();
            return Ok(());
        }
        "client|getname" => {
            reply.bulk(&session.name);
            return Ok(());
        }
        "client|setname" => {
            check_name(args.key(2))?;
            session.name = args.key(2).to_vec();
        }
        "client|capa" => session.follows_redirects |= asks_for_redirects(args),
        "client|setinfo" => set_info(client, args)?,
        "client|no-evict" => session.no_evict = on_or_off(args)?,
        "client|no-touch" => session.no_touch = on_or_off(args)?,
        _ => return Err(UNAVAILABLE),
    }
    reply.ok();
    Ok(())
}

fn set_info(client: &mut Client, args: &Args<'_>) -> Answered {
    let (option, value) = (String::from_utf8_lossy(args.key(2)), args.key(3));
    let field = if args.is(2, "LIB-NAME") {
        &mut client.session.library_name
    } else if args.is(2, "LIB-VER") {
        &mut client.session.library_version
    } else {
        return Err(format!("ERR Unrecognized option '{option}'").into());
    };
    if check_name(value).is_err() {
        let text = "cannot contain spaces, newlines or special characters.";
        return Err(format!("ERR {option} {text}").into());
    }
    *field = value.to_vec();
    Ok(())
}

fn on_or_off(args: &Args<'_>) -> Result<bool, ErrorReply> {
    match () {
        () if args.is(2, "ON") => Ok(true),
        () if args.is(2, "OFF") => Ok(false),
        () => Err(ErrorReply::SYNTAX),
    }
}
