//! The commands of the Sentinel port, for COMMAND and for checking requests.

use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::command::unknown_subcommand;

#[derive(Debug)]
pub(super) struct Spec {
    pub(super) name: &'static str,
    /// Words of a request, the name included; negative: this number or more.
    arity: i8,
    /// Answered before AUTH.
    pub(super) is_open: bool,
    /// Answered to a subscriber who speaks RESP2.
    pub(super) is_for_subscribers: bool,
    pub(super) has_subcommands: bool,
    flags: &'static [&'static str],
    group: &'static str,
    since: &'static str,
    summary: &'static str,
}

impl Spec {
    pub(super) fn takes(&self, words: usize) -> bool {
        let bound = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { words >= bound } else { words == bound }
    }
}

const fn spec(
    name: &'static str,
    arity: i8,
    flags: &'static [&'static str],
    group: &'static str,
    since: &'static str,
    summary: &'static str,
) -> Spec {
    let (is_open, is_for_subscribers, has_subcommands) = (false, false, false);
    Spec { name, arity, is_open, is_for_subscribers, has_subcommands, flags, group, since, summary }
}

impl Spec {
    const fn open(self) -> Spec {
        Spec { is_open: true, ..self }
    }

    const fn for_subscribers(self) -> Spec {
        Spec { is_for_subscribers: true, ..self }
    }

    const fn container(self) -> Spec {
        Spec { has_subcommands: true, ..self }
    }
}

const OPEN: &[&str] = &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"];
const LISTEN: &[&str] = &["pubsub", "noscript", "loading", "stale"];

static COMMANDS: [Spec; 17] = [
    spec("acl", -2, &[], "server", "6.0.0", "A container for Access List Control commands")
        .container(),
    spec("auth", -2, OPEN, "connection", "1.0.0", "Authenticate to the server").open(),
    spec("client", -2, &[], "connection", "2.4.0", "A container for client connection commands")
        .container(),
    spec(
        "command",
        -1,
        &["loading", "stale"],
        "server",
        "2.8.13",
        "Get array of Redis command details",
    )
    .container(),
    spec("hello", -1, OPEN, "connection", "6.0.0", "Handshake with Redis").open(),
    spec(
        "info",
        -1,
        &["loading", "stale"],
        "server",
        "1.0.0",
        "Get information and statistics about the server",
    ),
    spec("ping", -1, &["fast"], "connection", "1.0.0", "Ping the server").for_subscribers(),
    spec(
        "psubscribe",
        -2,
        LISTEN,
        "pubsub",
        "2.0.0",
        "Listen for messages published to channels matching the given patterns",
    )
    .for_subscribers(),
    spec(
        "publish",
        3,
        &["pubsub", "loading", "stale", "fast"],
        "pubsub",
        "2.0.0",
        "Post a message to a channel",
    ),
    spec(
        "punsubscribe",
        -1,
        LISTEN,
        "pubsub",
        "2.0.0",
        "Stop listening for messages posted to channels matching the given patterns",
    )
    .for_subscribers(),
    spec("quit", -1, OPEN, "connection", "1.0.0", "Close the connection").open().for_subscribers(),
    spec("reset", 1, OPEN, "connection", "6.2.0", "Reset the connection").open().for_subscribers(),
    spec(
        "role",
        1,
        &["noscript", "loading", "stale", "fast"],
        "server",
        "2.8.12",
        "Return the role of the instance in the context of replication",
    ),
    spec("sentinel", -2, &["admin"], "sentinel", "2.8.4", "A container for Sentinel commands")
        .container(),
    spec(
        "shutdown",
        -1,
        &["admin", "noscript", "loading", "stale"],
        "server",
        "1.0.0",
        "Synchronously save the dataset to disk and then shut down the server",
    ),
    spec(
        "subscribe",
        -2,
        LISTEN,
        "pubsub",
        "2.0.0",
        "Listen for messages published to the given channels",
    )
    .for_subscribers(),
    spec(
        "unsubscribe",
        -1,
        LISTEN,
        "pubsub",
        "2.0.0",
        "Stop listening for messages posted to the given channels",
    )
    .for_subscribers(),
];

pub(super) fn find(name: &[u8]) -> Option<&'static Spec> {
    COMMANDS.iter().find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// COMMAND and its subcommands.
pub(super) fn command(args: &[&[u8]], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let Some(subcommand) = args.get(1) else {
        reply.array(COMMANDS.len());
        COMMANDS.iter().for_each(|spec| details(Some(spec), reply));
        return Ok(());
    };
    let named = &args[2..];
    match subcommand.to_ascii_lowercase().as_slice() {
        b"count" => reply.count(COMMANDS.len()),
        b"list" => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|spec| reply.bulk(spec.name.as_bytes()));
        }
        b"info" if named.is_empty() => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|spec| details(Some(spec), reply));
        }
        b"info" => {
            reply.array(named.len());
            named.iter().for_each(|name| details(find(name), reply));
        }
        b"docs" => {
            let is_asked = |spec: &&Spec| {
                let name = spec.name.as_bytes();
                named.is_empty() || named.iter().any(|asked| asked.eq_ignore_ascii_case(name))
            };
            let asked: Vec<&Spec> = COMMANDS.iter().filter(is_asked).collect();
            reply.map(asked.len());
            asked.into_iter().for_each(|spec| docs(spec, reply));
        }
        _ => return Err(unknown_subcommand("command", subcommand)),
    }
    Ok(())
}

/// The ten elements of COMMAND INFO; none of these commands has keys.
fn details(spec: Option<&Spec>, reply: &mut ReplyWriter<'_>) {
    let Some(spec) = spec else { return reply.null_array() };
    reply.array(10);
    reply.bulk(spec.name.as_bytes());
    reply.integer(spec.arity.into());
    reply.set(spec.flags.len());
    spec.flags.iter().for_each(|flag| reply.simple(flag));
    (0..3).for_each(|_| reply.integer(0));
    let speed = if spec.flags.contains(&"fast") { "@fast" } else { "@slow" };
    let group = match spec.group {
        "connection" => Some("@connection"),
        "pubsub" => Some("@pubsub"),
        _ if spec.flags.contains(&"admin") => Some("@admin"),
        _ => None,
    };
    reply.set(1 + usize::from(group.is_some()));
    group.into_iter().chain([speed]).for_each(|category| reply.simple(category));
    // Tips, key specifications, subcommands.
    (0..3).for_each(|_| reply.array(0));
}

fn docs(spec: &Spec, reply: &mut ReplyWriter<'_>) {
    reply.bulk(spec.name.as_bytes());
    reply.map(3);
    for (key, value) in [("summary", spec.summary), ("since", spec.since), ("group", spec.group)] {
        reply.bulk(key.as_bytes());
        reply.bulk(value.as_bytes());
    }
}
