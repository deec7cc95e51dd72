//! Requests as bytes and as commands. No state and no sockets.
//!
//! A request is parsed a second time, command by command, only in rare cases: after slots have moved or a master has changed.

pub(crate) mod clients_reply;
pub(crate) mod refusal;

use catalog::{Args, Category, CommandSpec, Group, block_at};
use refusal::{Refusal, refusal};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::{Progress, RequestLimits, RequestParser};
use wire::resp::scan::ReplyScanner;

use crate::split::reads_streams;

pub(crate) const CROSS_SLOT: ErrorReply =
    ErrorReply::new("CROSSSLOT Keys in request don't hash to the same slot");
/// Limits for parsing a request again: the first parse has checked the real limits.
pub(crate) const NO_LIMITS: RequestLimits = RequestLimits {
    bulk_bytes_max: usize::MAX,
    args_count_max: usize::MAX,
    unauthenticated: false,
};

/// One request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) args: Args<'a>,
    /// The request in the form that nodes read: an array of strings.
    pub(crate) bytes: &'a [u8],
}

/// The command that `args` name, if it takes that many arguments.
pub(crate) fn resolve(args: &Args<'_>) -> Result<&'static CommandSpec, ErrorReply> {
    let found = catalog::find(args.key(0)).ok_or_else(|| catalog::unknown_command(args))?;
    let spec = match args.get(1) {
        Some(word) if found.is_container() => catalog::find_subcommand(found, word)
            .ok_or_else(|| catalog::unknown_subcommand(found, args))?,
        _ => found,
    };
    if spec.accepts(args.len()) { Ok(spec) } else { Err(ErrorReply::wrong_arity(spec.name)) }
}

/// One command of a request.
#[derive(Debug)]
pub(crate) struct Command {
    /// `None`: there is no such command.
    pub(crate) spec: Option<&'static CommandSpec>,
    pub(crate) bytes: Vec<u8>,
    parser: RequestParser,
}

impl Command {
    pub(crate) fn args(&self) -> Args<'_> {
        Args::new(&self.bytes, self.parser.args())
    }
}

/// The commands of a request.
pub(crate) fn parse_commands(request: &[u8]) -> Vec<Command> {
    let (mut rest, mut at) = (request.to_vec(), 0);
    let mut found = Vec::new();
    while at < request.len() {
        let mut parser = RequestParser::new();
        let Ok(Progress::Request { consumed }) = parser.parse(&mut rest[at..], &NO_LIMITS) else {
            break;
        };
        let bytes = request[at..at + consumed].to_vec();
        at += consumed;
        if !parser.args().is_empty() {
            let spec = resolve(&Args::new(&bytes, parser.args())).ok();
            found.push(Command { spec, bytes, parser });
        }
    }
    found
}

/// Whether the commands of a request must stay together: a transaction, or a command after CLIENT CACHING.
pub(crate) fn is_transaction(request: &[u8]) -> bool {
    let first = parse_commands(request).first().and_then(|first| first.spec);
    first.is_some_and(|spec| matches!(spec.name, "multi" | "client|caching"))
}

/// Splits consecutive replies.
pub(crate) fn split_replies(replies: &[u8]) -> Vec<&[u8]> {
    let (mut found, mut rest) = (Vec::new(), replies);
    while let Ok(Some(length)) = ReplyScanner::default().find_end(rest) {
        let (reply, behind) = rest.split_at(length);
        found.push(reply);
        rest = behind;
    }
    found
}

/// The last of consecutive replies. For a transaction, that is the reply to EXEC.
pub(crate) fn last_reply(replies: &[u8]) -> &[u8] {
    split_replies(replies).pop().unwrap_or_default()
}

/// The first refusal among the replies to `request`.
#[cold]
pub(crate) fn refusal_among(replies: &[u8], request: &[u8]) -> Option<Refusal> {
    let replies = split_replies(replies);
    let first = |is_script| replies.iter().find_map(|reply| refusal(reply, is_script));
    first(false)?;
    let commands = parse_commands(request);
    let is_script = |command: &Command| {
        command.spec.is_some_and(|spec| spec.categories.contains(Category::Scripting))
    };
    first(commands.len() == 1 && commands.iter().any(is_script))
}

/// Whether the command may block. XREAD and XREADGROUP block only with BLOCK, or for a change feed, which asks all shards.
pub(crate) fn may_wait(spec: &CommandSpec, args: &Args<'_>) -> bool {
    match spec.group {
        Group::Search => crate::split::searches(spec, args),
        _ => !reads_streams(spec) || block_at(args).is_some() || reads_feed(args),
    }
}

/// Whether an XREAD or XREADGROUP reads a change feed, which is the only stream of its command.
fn reads_feed(args: &Args<'_>) -> bool {
    args.key(args.len() - 2).starts_with(protocol::feeds::KEY_PREFIX.as_bytes())
}

/// The reply of a blocking command after its timeout. The proxy uses this when no node can give the reply.
pub(crate) fn timeout_reply(request: &[u8], protocol: Protocol) -> Vec<u8> {
    let spec = parse_commands(request).first().and_then(|first| first.spec);
    let mut text = Vec::new();
    let mut reply = ReplyWriter::new(&mut text, protocol);
    match spec.map_or("", |spec| spec.name) {
        // No replica has confirmed anything.
        "wait" => reply.integer(0),
        "waitaof" => {
            reply.array(2);
            reply.integer(0);
            reply.integer(0);
        }
        _ => reply.null_array(),
    }
    text
}

#[cfg(test)]
mod tests {
    use base::Slot;
    use wire::resp::response::encode_command;

    use super::*;

    fn request(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            encode_command(&mut bytes, &words);
        }
        bytes
    }

    #[test]
    fn requests_are_taken_apart() {
        let request = request(&["MULTI", "set a 1", "nope", "EXEC"]);
        let commands = parse_commands(&request);
        let names: Vec<&str> =
            commands.iter().map(|command| command.spec.map_or("-", |spec| spec.name)).collect();
        assert_eq!(names, ["multi", "set", "-", "exec"]);
        assert_eq!(commands[1].args().key(1), b"a");
        assert!(is_transaction(&request) && !is_transaction(&commands[1].bytes));
    }

    #[test]
    fn of_a_transaction_the_last_reply_counts() {
        let check = |replies: &str, expect: &str| {
            assert_eq!(last_reply(replies.as_bytes()), expect.as_bytes(), "{replies}");
        };
        check("+OK\r\n+QUEUED\r\n*1\r\n$1\r\na\r\n", "*1\r\n$1\r\na\r\n");
        check("*-1\r\n", "*-1\r\n");
        check("", "");
    }

    #[test]
    fn a_refusal_is_found_among_replies() {
        let request = request(&["get a", "get b"]);
        let moved = Refusal::Moved(Slot::new(7).unwrap(), "127.0.0.1:1".parse().unwrap());
        let check = |replies: &str, expect: Option<Refusal>| {
            assert_eq!(refusal_among(replies.as_bytes(), &request), expect, "{replies}");
        };
        check("$1\r\n1\r\n-MOVED 7 127.0.0.1:1\r\n", Some(moved));
        check("$1\r\n1\r\n-ERR no\r\n", None);
        check("$28\r\n\r\n-MOVED 7 127.0.0.1:1\r\n1234\r\n+OK\r\n", None);
    }
}
