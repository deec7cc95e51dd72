//! All commands except SENTINEL, with the replies of redis-sentinel.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use base::glob;
use perimeter::throttle::ThrottledWarning;
use subtle::ConstantTimeEq as _;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::reference::{self, Spec};
use super::session::Session;
use super::{CLIENTS_COUNT_MAX, Sentinel, query};
use crate::view;

/// Channels and patterns of one client. Only a few dozen channels exist.
const SUBSCRIPTIONS_COUNT_MAX: usize = 256;
/// The longest name of a client, a channel or a pattern. This bounds the memory of a connection.
const NAME_BYTES_MAX: usize = 128;

const NO_AUTH: ErrorReply = ErrorReply::new("NOAUTH Authentication required.");
const NO_AUTH_HELLO: ErrorReply = ErrorReply::new(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> \
     option can be used to authenticate the client and select the RESP protocol version at the same time",
);
const WRONG_PASSWORD: ErrorReply =
    ErrorReply::new("WRONGPASS invalid username-password pair or user is disabled.");
const NO_PASSWORD: ErrorReply = ErrorReply::new(
    "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration \
     is correct?",
);
const BAD_NAME: ErrorReply =
    ErrorReply::new("ERR Client names cannot contain spaces, newlines or special characters.");
const NO_HELLOS: ErrorReply = ErrorReply::new(
    "ERR Only HELLO messages are accepted by Sentinel instances, and Pollux takes none: its config servers know each other",
);
const NO_SHUTDOWN: ErrorReply = ErrorReply::new(
    "ERR a config server is not stopped through its Sentinel port: stop `pollux up`, or send SIGTERM",
);
const NO_USERS: ErrorReply = ErrorReply::new(
    "ERR the Sentinel port has one user, 'default'; its password is that of `pollux up --sentinel-password`",
);

/// Answers one request; `args` holds the command's name at least.
pub(super) async fn execute(
    session: &mut Session,
    sentinel: &Sentinel,
    args: &[&[u8]],
    output: &mut Vec<u8>,
) {
    sentinel.commands.fetch_add(1, Ordering::Relaxed);
    let name = args[0];
    if name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:") {
        // A web page made a browser send HTTP here. The rest of that request must not be run as commands.
        static CLOSED: ThrottledWarning =
            ThrottledWarning::new("HTTP requests came to the Sentinel port; connections closed");
        CLOSED.note(session.peer);
        session.is_over = true;
        return;
    }
    let protocol = session.protocol;
    let result = match admit(session, args) {
        Ok(spec) => {
            session.show(spec.name);
            run(session, sentinel, spec, args, output).await
        }
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        ReplyWriter::new(output, protocol).error(&error);
    }
}

/// Whether the command may run: known, whole, permitted, and possible while subscribed.
fn admit(session: &Session, args: &[&[u8]]) -> Result<&'static Spec, ErrorReply> {
    let Some(spec) = reference::find(args[0]) else { return Err(unknown_command(args)) };
    if !spec.takes(args.len()) {
        return Err(ErrorReply::wrong_arity(spec.name));
    }
    if !session.is_authenticated && !spec.is_open {
        return Err(NO_AUTH);
    }
    let is_bound = session.protocol == Protocol::Resp2 && session.is_subscribed();
    if is_bound && !spec.is_for_subscribers {
        let mut name = spec.name.to_owned();
        if let (true, Some(subcommand)) = (spec.has_subcommands, args.get(1)) {
            name = format!("{name}|{}", text(subcommand).to_ascii_lowercase());
        }
        return Err(ErrorReply::from(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
             context"
        )));
    }
    Ok(spec)
}

fn unknown_command(args: &[&[u8]]) -> ErrorReply {
    let mut quoted = String::new();
    for arg in &args[1..] {
        if quoted.len() >= 128 {
            break;
        }
        let room = 128 - quoted.len();
        let _ = write!(quoted, "'{}' ", text(&arg[..arg.len().min(room)]));
    }
    let name = text(&args[0][..args[0].len().min(128)]);
    ErrorReply::from(format!("ERR unknown command '{name}', with args beginning with: {quoted}"))
}

/// The bytes as text for an error message; invalid UTF-8 is replaced.
pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(super) fn unknown_subcommand(command: &str, name: &[u8]) -> ErrorReply {
    let (name, upper) = (text(&name[..name.len().min(128)]), command.to_ascii_uppercase());
    ErrorReply::from(format!("ERR unknown subcommand '{name}'. Try {upper} HELP."))
}

async fn run(
    session: &mut Session,
    sentinel: &Sentinel,
    spec: &Spec,
    args: &[&[u8]],
    output: &mut Vec<u8>,
) -> Result<(), ErrorReply> {
    let mut reply = ReplyWriter::new(output, session.protocol);
    match spec.name {
        "sentinel" => return query::execute(session, sentinel, args, &mut reply).await,
        "ping" if args.len() > 2 => return Err(ErrorReply::wrong_arity("ping")),
        "ping" => ping(session, args, &mut reply),
        "hello" => return hello(session, sentinel, args, &mut reply),
        "auth" => {
            let (user, password) = match args {
                [_, password] if sentinel.options.password.is_none() && !password.is_empty() => {
                    return Err(NO_PASSWORD);
                }
                [_, password] => (&b"default"[..], *password),
                [_, user, password] => (*user, *password),
                _ => return Err(ErrorReply::SYNTAX),
            };
            authenticate(session, sentinel, user, password)?;
            reply.ok();
        }
        "quit" => {
            session.is_over = true;
            reply.ok();
        }
        "reset" => {
            session.channels.clear();
            session.patterns.clear();
            session.settle();
            session.protocol = Protocol::Resp2;
            session.name.clear();
            session.is_authenticated = sentinel.options.password.is_none();
            reply.set_protocol(Protocol::Resp2);
            reply.simple("RESET");
        }
        "subscribe" | "psubscribe" => {
            return subscribe(session, sentinel, spec.name, &args[1..], &mut reply);
        }
        "unsubscribe" | "punsubscribe" => {
            unsubscribe(session, spec.name, &args[1..], &mut reply);
        }
        "publish" => return Err(NO_HELLOS),
        "shutdown" => return Err(NO_SHUTDOWN),
        "role" => {
            let masters = view::masters(&sentinel.state(), session.viewer());
            reply.array(2);
            reply.bulk(b"sentinel");
            reply.array(masters.len());
            masters.iter().for_each(|master| reply.bulk(master.name.as_bytes()));
        }
        "info" => {
            // No verbatim text in RESP3, as from a Sentinel.
            reply.bulk(query::info(sentinel, session, &args[1..]).as_bytes());
        }
        "client" => return client(session, sentinel, args, &mut reply),
        "command" => return reference::command(args, &mut reply),
        "acl" if args[1].eq_ignore_ascii_case(b"whoami") => reply.bulk(b"default"),
        "acl" => return Err(NO_USERS),
        _ => unreachable!("every command of the reference is answered"),
    }
    Ok(())
}

fn ping(session: &Session, args: &[&[u8]], reply: &mut ReplyWriter<'_>) {
    let is_bound = session.protocol == Protocol::Resp2 && session.is_subscribed();
    match (is_bound, args.get(1)) {
        (true, text) => {
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(text.copied().unwrap_or_default());
        }
        (false, Some(text)) => reply.bulk(text),
        (false, None) => reply.simple("PONG"),
    }
}

fn authenticate(
    session: &mut Session,
    sentinel: &Sentinel,
    user: &[u8],
    password: &[u8],
) -> Result<(), ErrorReply> {
    let is_right = match &sentinel.options.password {
        Some(ours) => password.ct_eq(ours.as_bytes()).into(),
        None => true,
    };
    if user != b"default" || !is_right {
        static WRONG: ThrottledWarning =
            ThrottledWarning::new("wrong passwords at the Sentinel port");
        WRONG.note(session.peer);
        return Err(WRONG_PASSWORD);
    }
    session.is_authenticated = true;
    Ok(())
}

fn is_name(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(|byte| (b'!'..=b'~').contains(byte))
}

fn hello(
    session: &mut Session,
    sentinel: &Sentinel,
    args: &[&[u8]],
    reply: &mut ReplyWriter<'_>,
) -> Result<(), ErrorReply> {
    let protocol = match args.get(1) {
        None => session.protocol,
        Some(word) => match base::number::parse_i64(word) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err(ErrorReply::new("NOPROTO unsupported protocol version")),
            None => {
                return Err(ErrorReply::new(
                    "ERR Protocol version is not an integer or out of range",
                ));
            }
        },
    };
    let (mut rest, mut name) = (args.get(2..).unwrap_or_default(), None);
    while let [option, values @ ..] = rest {
        rest = match values {
            [user, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                authenticate(session, sentinel, user, password)?;
                rest
            }
            [wanted, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                if !is_name(wanted) {
                    return Err(BAD_NAME);
                }
                name = Some(text(wanted));
                rest
            }
            _ => {
                let option = text(option);
                return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
            }
        };
    }
    if !session.is_authenticated {
        return Err(NO_AUTH_HELLO);
    }
    if let Some(name) = name {
        session.name = name;
    }
    session.protocol = protocol;
    reply.set_protocol(protocol);
    reply.map(6);
    for (key, value) in
        [("server", "redis"), ("version", &base::RedisVersion::BASELINE.to_string())]
    {
        reply.bulk(key.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"proto");
    reply.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(i64::try_from(session.id).unwrap_or(i64::MAX));
    reply.bulk(b"mode");
    reply.bulk(b"sentinel");
    reply.bulk(b"modules");
    reply.array(0);
    Ok(())
}

fn subscribe(
    session: &mut Session,
    sentinel: &Sentinel,
    command: &str,
    names: &[&[u8]],
    reply: &mut ReplyWriter<'_>,
) -> Result<(), ErrorReply> {
    if names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        let text = format!("ERR names have at most {NAME_BYTES_MAX} bytes at a Sentinel port");
        return Err(text.into());
    }
    let count = session.channels.len() + session.patterns.len() + names.len();
    if count > SUBSCRIPTIONS_COUNT_MAX {
        let text =
            format!("ERR at most {SUBSCRIPTIONS_COUNT_MAX} subscriptions at a Sentinel port");
        return Err(text.into());
    }
    session.listen(sentinel);
    for name in names {
        let set =
            if command == "subscribe" { &mut session.channels } else { &mut session.patterns };
        set.insert(name.to_vec());
        tell_subscription(session, command, Some(name), reply);
    }
    Ok(())
}

fn unsubscribe(session: &mut Session, command: &str, names: &[&[u8]], reply: &mut ReplyWriter<'_>) {
    let is_channel = command == "unsubscribe";
    let set = if is_channel { &session.channels } else { &session.patterns };
    let names: Vec<Vec<u8>> = match names {
        [] => set.iter().cloned().collect(),
        names => names.iter().map(|name| name.to_vec()).collect(),
    };
    for name in &names {
        let set = if is_channel { &mut session.channels } else { &mut session.patterns };
        set.remove(name);
        tell_subscription(session, command, Some(name), reply);
    }
    if names.is_empty() {
        tell_subscription(session, command, None, reply);
    }
    session.settle();
}

fn tell_subscription(
    session: &Session,
    command: &str,
    name: Option<&[u8]>,
    reply: &mut ReplyWriter<'_>,
) {
    reply.push(3);
    reply.bulk(command.as_bytes());
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.count(session.channels.len() + session.patterns.len());
}

fn client(
    session: &mut Session,
    sentinel: &Sentinel,
    args: &[&[u8]],
    reply: &mut ReplyWriter<'_>,
) -> Result<(), ErrorReply> {
    let subcommand = text(args[1]).to_ascii_lowercase();
    let arity = match subcommand.as_str() {
        "id" | "getname" | "info" | "list" => 2,
        "setname" => 3,
        "setinfo" => 4,
        _ => return Err(unknown_subcommand("client", args[1])),
    };
    if args.len() != arity {
        return Err(ErrorReply::wrong_arity(&format!("client|{subcommand}")));
    }
    match subcommand.as_str() {
        "id" => reply.integer(i64::try_from(session.id).unwrap_or(i64::MAX)),
        "getname" if session.name.is_empty() => reply.null(),
        "getname" => reply.bulk(session.name.as_bytes()),
        "setname" if !is_name(args[2]) => return Err(BAD_NAME),
        "setname" => {
            session.name = text(args[2]);
            session.show("client");
            reply.ok();
        }
        // Many clients send the name and version of their library. Both are ignored.
        "setinfo" => reply.ok(),
        "info" => reply.verbatim("txt", lines(sentinel, Some(session.id)).as_bytes()),
        _ => reply.verbatim("txt", lines(sentinel, None).as_bytes()),
    }
    Ok(())
}

/// The lines of CLIENT LIST: for one connection, or for all (at most [`CLIENTS_COUNT_MAX`]).
fn lines(sentinel: &Sentinel, only: Option<u64>) -> String {
    let clients = sentinel.clients();
    debug_assert!(clients.len() <= CLIENTS_COUNT_MAX);
    let mut text = String::new();
    for (id, line) in clients.iter().filter(|(id, _)| only.is_none_or(|only| only == **id)) {
        let (age, idle) =
            (line.since.elapsed().as_secs(), line.last_command_at.elapsed().as_secs());
        let flags = if line.channels + line.patterns > 0 { "P" } else { "N" };
        let resp = if line.protocol == Protocol::Resp3 { 3 } else { 2 };
        let (peer, local, name) = (line.peer, line.local, &line.name);
        let (sub, psub, command) = (line.channels, line.patterns, line.command);
        let _ = writeln!(
            text,
            "id={id} addr={peer} laddr={local} name={name} age={age} idle={idle} flags={flags} db=0 sub={sub} \
             psub={psub} cmd={command} user=default resp={resp}"
        );
    }
    text
}

/// Whether `name` matches one of `patterns`.
pub(super) fn is_asked_for(patterns: &[&[u8]], name: &str) -> bool {
    patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes(), true))
}
