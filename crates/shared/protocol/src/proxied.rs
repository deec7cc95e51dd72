//! Messages that make proxies and shards act as one server. `docs/internals/design/proxy-clients.md` gives the reasons.
//!
//! A *note* is a message from a node to a proxy that is not a reply.
//! A link gets notes only after `POLLUX NOTES`, `JOIN` or `CONFIRM`.
//!
//! ```text
//!   calls between proxies, relayed by a node
//!   > POLLUX JOIN <clients> <paused> ...          once a second, at the three nodes with the lowest ids
//!   < note "others"                               the sums of the other proxies, for INFO
//!   > POLLUX ASK <tag> <proxy | *> <word> ...     the node sends the note "call": COMMAND, FIND, INVALIDATE or LOAD
//!   > POLLUX ANSWER <number> <text>               from each called proxy
//!   < note "answers"                              all texts, and whether a proxy is missing
//!
//!   the client of a command that the node has recorded
//!   < note "caller" <ticket>                      after the reply
//!   > POLLUX CALLER <ticket> <address> <name>
//!
//!   the handover of a subscriber
//!   > POLLUX PARK <client>                        old proxy: the shard keeps the messages of this link
//!   > POLLUX PARK, SUBSCRIBE ...                  successor: the shard drops the messages of the new link
//!   > POLLUX RESUME <client>                      successor: the shard sends the kept messages, and closes the old link
//!
//!   a read at a replica
//!   > POLLUX POSITION                             to the master, once in a turn: +5-120
//!   > POLLUX READ 5-120 1000                      to a replica: reads need op 120, and data of the last 1000 ms
//!   < -BEHIND or -LAGGING                         the replica does not wait; the proxy asks the master
//! ```
//!
//! On a proxy's link, `-MOVED` and `-CLUSTERDOWN` mean that the command has not run. `SCAN cursor ACROSS SHARDS` stops at the first
//! slot that the shard does not serve, so a proxy with old routes skips no slot. Its cursors have 62 bits, of which clients see 53.

use std::fmt;

use base::ProxyId;
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::{Response, ResponseLimits, decode};

/// How long a node waits for the answer of a proxy, ms.
pub const ANSWER_MS: u64 = 3000;
/// The low bits of a client id; the proxy's number is above them. JavaScript numbers are exact only up to 2^53.
pub const CLIENT_ID_BITS: u32 = 36;
/// A config server appends this word to CLIENT LIST or CLIENT KILL, and the node passes the command to the proxies.
pub const AT_PROXIES: &str = "PROXIES";
/// The first word of the call `COMMAND <id of the caller> <request>`, which runs a subcommand of CLIENT at a proxy.
pub const COMMAND_CALL: &[u8] = b"COMMAND";

/// The word after NOTES on a link that many clients share. A slow lock must not stop such a link.
pub const SHARED_LINK: &[u8] = b"SHARED";

/// The status reply to `POLLUX MAP <version> <grouping>` from a node with another grouping.
pub const REGROUPED: &str = "REGROUPED";

/// No reply and no other push begins like a note.
const NOTE: &[u8] = b">2\r\n$6\r\npollux\r\n";

/// The proxy that has issued a client id.
pub fn proxy_of_client(id: u64) -> ProxyId {
    ProxyId((id >> CLIENT_ID_BITS) as u32)
}

/// The numbers of some proxies, added up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Census {
    pub proxies: u64,
    pub clients: u64,
    /// Clients that wait for the end of CLIENT PAUSE.
    pub paused: u64,
    /// Clients with subscriptions.
    pub subscribed: u64,
    /// Clients with CLIENT TRACKING ON.
    pub tracking: u64,
    /// Clients that watch keys.
    pub watching: u64,
}

impl Census {
    /// The fields in their order. A new field goes at the end.
    pub fn numbers(self) -> [u64; 6] {
        [self.proxies, self.clients, self.paused, self.subscribed, self.tracking, self.watching]
    }

    /// The reverse of [`Census::numbers`]. A number that an older sender lacks is 0.
    pub fn from_numbers(numbers: impl IntoIterator<Item = u64>) -> Census {
        let mut numbers = numbers.into_iter();
        let [proxies, clients, paused, subscribed, tracking, watching] =
            [(); 6].map(|()| numbers.next().unwrap_or(0));
        Census { proxies, clients, paused, subscribed, tracking, watching }
    }
}

impl std::ops::Add for Census {
    type Output = Census;

    fn add(self, other: Census) -> Census {
        let pairs = self.numbers().into_iter().zip(other.numbers());
        Census::from_numbers(pairs.map(|(one, other)| one.saturating_add(other)))
    }
}

/// The counters of INFO that only proxies can know, in the order of `POLLUX COUNTS`.
pub const CONNECTION_COUNTERS: [&str; 4] = [
    "total_connections_received",
    "rejected_connections",
    "client_query_buffer_limit_disconnections",
    "client_output_buffer_limit_disconnections",
];

/// The values of the [`CONNECTION_COUNTERS`].
pub type ConnectionCounts = [u64; CONNECTION_COUNTERS.len()];

/// A push from a node to a proxy. A link gets notes only after NOTES, JOIN or CONFIRM, which older proxies never send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Note {
    /// Asks which client has sent the latest command. The proxy answers with `POLLUX CALLER` and this ticket.
    Caller(u64),
    /// The next reply is for a PUBLISH that has reached a client with subscriptions at several shards.
    Unconfirmed,
    /// The next command needs a slow lock. The node skips that command and all later commands, until `POLLUX REWIND`.
    Locked,
    /// The only answer to `POLLUX REWIND`. Has one byte for each skipped command: 1 if the command needs a slow lock.
    Skipped(Vec<u8>),
    /// The proxy answers with `POLLUX ANSWER` and this number. A call without words asks only for a receipt.
    Call { number: u64, words: Vec<Vec<u8>> },
    /// The concatenated answers to the `POLLUX ASK` with this tag.
    Answers { tag: u64, is_complete: bool, text: Vec<u8> },
    /// The other proxies that have joined at the node.
    Others(Census),
}

impl Note {
    pub fn encode(&self) -> Vec<u8> {
        let (name, numbers, texts): (&str, &[u64], &[Vec<u8>]) = match self {
            Note::Caller(ticket) => ("caller", &[*ticket], &[]),
            Note::Unconfirmed => ("unconfirmed", &[], &[]),
            Note::Locked => ("locked", &[], &[]),
            Note::Skipped(commands) => ("skipped", &[], std::slice::from_ref(commands)),
            Note::Call { number, words } => ("call", &[*number], words),
            Note::Answers { tag, is_complete, text } => {
                ("answers", &[*tag, u64::from(*is_complete)], std::slice::from_ref(text))
            }
            Note::Others(sum) => ("others", &sum.numbers(), &[]),
        };
        let mut out = NOTE.to_vec();
        let mut writer = ReplyWriter::new(&mut out, Protocol::Resp2);
        writer.array(1 + numbers.len() + texts.len());
        writer.simple(name);
        numbers.iter().for_each(|number| writer.integer(number.cast_signed()));
        texts.iter().for_each(|text| writer.bulk(text));
        out
    }

    /// Whether a complete message from a node is a note.
    #[inline]
    pub fn is_note(message: &[u8]) -> bool {
        message.first() == Some(&b'>') && message.starts_with(NOTE)
    }

    /// `None`: the message is no note, or a note of a later version.
    pub fn parse(message: &[u8]) -> Option<Note> {
        let limits = ResponseLimits { bytes_max: message.len(), depth_max: 2 };
        let (Response::Array(items), _) = decode(message.strip_prefix(NOTE)?, &limits).ok()??
        else {
            return None;
        };
        let (mut name, mut numbers, mut texts) = (String::new(), Vec::new(), Vec::new());
        for item in items {
            match item {
                Response::Simple(text) => name = text,
                Response::Integer(number) => numbers.push(number.cast_unsigned()),
                Response::Bulk(text) => texts.push(text),
                _ => return None,
            }
        }
        Some(match (name.as_str(), numbers.as_slice()) {
            ("caller", &[ticket, ..]) => Note::Caller(ticket),
            ("unconfirmed", _) => Note::Unconfirmed,
            ("locked", _) => Note::Locked,
            ("skipped", _) => Note::Skipped(texts.pop()?),
            ("call", &[number, ..]) => Note::Call { number, words: texts },
            ("answers", &[tag, complete, ..]) => {
                Note::Answers { tag, is_complete: complete > 0, text: texts.pop()? }
            }
            ("others", numbers) => Note::Others(Census::from_numbers(numbers.iter().copied())),
            _ => return None,
        })
    }
}

/// Replaces the timeout of BLPOP and similar commands: the node pops nothing, and replies with the first key that has an element.
/// An older node refuses the word as an invalid timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peek {
    /// 0: no timeout.
    pub timeout_ms: u64,
    /// Another shard counts this client as blocked.
    pub is_secondary: bool,
}

impl Peek {
    pub fn parse(word: &[u8]) -> Option<Peek> {
        let rest = std::str::from_utf8(word.strip_prefix(b"POLLUX-PEEK-")?).ok()?;
        let (timeout, secondary) = rest.split_once('-')?;
        Some(Peek { timeout_ms: timeout.parse().ok()?, is_secondary: secondary == "1" })
    }
}

impl fmt::Display for Peek {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "POLLUX-PEEK-{}-{}", self.timeout_ms, u8::from(self.is_secondary))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_and_peeks_are_read_back() {
        for note in [
            Note::Caller(u64::MAX),
            Note::Unconfirmed,
            Note::Locked,
            Note::Skipped(vec![1, 0]),
            Note::Call { number: 1, words: vec![b"a\r\n".to_vec(), Vec::new()] },
            Note::Answers { tag: 2, is_complete: true, text: Vec::new() },
            Note::Others(Census::from_numbers(1..)),
        ] {
            let bytes = note.encode();
            assert!((0..bytes.len()).all(|end| Note::parse(&bytes[..end]).is_none()));
            assert_eq!(Note::parse(&bytes), Some(note));
        }
        assert!(!Note::is_note(b">2\r\n$10\r\ninvalidate\r\n_\r\n"));
        let peek = Peek { timeout_ms: 250, is_secondary: true };
        assert_eq!(Peek::parse(peek.to_string().as_bytes()), Some(peek));
        assert_eq!(Peek::parse(b"0.25"), None);
    }
}
