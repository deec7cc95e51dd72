//! The links of one subscription: which masters they go to, and how their pushes become messages.
//!
//! Nodes pass each message on to nodes with direct subscribers, so one master delivers the messages of all shards.
//! Keyspace events stay at their node. Only a subscription that can match them gets a link to every master.

use std::convert::Infallible;
use std::time::Duration;

use api::{ApiError, Bytes, ChannelMessage, ErrorCode, NewSubscription};
use base::{Tick, clock};
use planner::observed::Observed;
use planner::state::State;
use tokio::time::{Instant, timeout, timeout_at};
use wire::resp::response::Response;

use crate::link::{Batch, Link, LinkError};
use crate::pool::Pool;
use crate::reply::whole_characters;
use crate::target::{Access, Selector, Target, choose, instance, shards_of};

const NAMES_COUNT_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 1024;
/// The bytes that are kept of a message, and of its channel's name.
const SHOWN_BYTES_MAX: usize = 4 << 10;
/// The bytes of a push that are decoded. The rest is skipped.
const PUSH_BYTES_MAX: usize = 64 << 10;
/// A link that is silent for this long gets a PING. The node has the same time to reply.
const SILENCE: Duration = Duration::from_secs(5);
/// The channels of keyspace events begin with one of these prefixes.
const EVENT_PREFIXES: [&[u8]; 2] = [b"__keyspace@", b"__keyevent@"];

/// The channels and patterns of a subscription.
#[derive(Debug)]
pub(super) struct Names {
    channels: Vec<Vec<u8>>,
    patterns: Vec<Vec<u8>>,
}

impl Names {
    pub(super) fn new(request: &NewSubscription) -> Result<Names, ApiError> {
        let decode = |names: &[Bytes]| -> Option<Vec<Vec<u8>>> {
            names.iter().map(|it| it.to_vec().filter(|it| it.len() <= NAME_BYTES_MAX)).collect()
        };
        let count = request.channels.len() + request.patterns.len();
        match (decode(&request.channels), decode(&request.patterns), count) {
            (Some(channels), Some(patterns), 1..=NAMES_COUNT_MAX) => {
                Ok(Names { channels, patterns })
            }
            _ => Err(ApiError::new(
                ErrorCode::Invalid,
                format!(
                    "give 1 to {NAMES_COUNT_MAX} channels and patterns, each as text or base 64 of at most \
                     {NAME_BYTES_MAX} bytes"
                ),
            )),
        }
    }

    fn may_match_events(&self) -> bool {
        let may_match = |pattern: &Vec<u8>| {
            let literal = pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
            is_event(literal) || EVENT_PREFIXES.iter().any(|prefix| prefix.starts_with(literal))
        };
        self.channels.iter().any(|name| is_event(name)) || self.patterns.iter().any(may_match)
    }

    /// One command for each name, so that each command has one confirmation.
    fn batch(&self) -> Batch {
        let mut batch = Batch::default();
        self.channels.iter().for_each(|name| batch.add(&[b"SUBSCRIBE", name]));
        self.patterns.iter().for_each(|name| batch.add(&[b"PSUBSCRIBE", name]));
        batch
    }
}

fn is_event(channel: &[u8]) -> bool {
    EVENT_PREFIXES.iter().any(|prefix| channel.starts_with(prefix))
}

/// The masters that a subscription needs. The first master delivers the published messages.
pub(super) fn masters(
    view: (&State, &Observed, Tick),
    name: &str,
    names: &Names,
) -> Result<Vec<Target>, ApiError> {
    let events = instance(view.0, name)?.params.get("notify-keyspace-events");
    let needs_all = events.is_some_and(|classes| !classes.is_empty()) && names.may_match_events();
    let shards = shards_of(view.0, name)?.into_iter().take(if needs_all { usize::MAX } else { 1 });
    let masters =
        shards.map(|shard| choose(view, name, Selector::Shard(shard), Access::Write, &[]));
    match masters.collect::<Result<Vec<Target>, ApiError>>()? {
        none if none.is_empty() => {
            Err(ApiError::new(ErrorCode::NotEligible, format!("{name} has no shard with slots")))
        }
        masters => Ok(masters),
    }
}

/// A subscribed link to one master.
#[derive(Debug)]
pub(super) struct Receiver {
    link: Link,
    pub(super) target: Target,
    /// Another link delivers the published messages.
    is_for_events: bool,
}

/// Takes the messages of a [`Receiver`].
pub(super) trait Sink {
    /// An error ends the link. It is the reason that the user sees.
    fn deliver(&self, message: ChannelMessage) -> Result<(), String>;
}

impl Receiver {
    /// Returns when the master has confirmed all names. An error is the reason that the user sees.
    pub(super) async fn open(
        pool: &Pool,
        target: Target,
        is_for_events: bool,
        names: &Names,
        sink: &impl Sink,
    ) -> Result<Receiver, String> {
        let failed = |error: LinkError| format!("{} {error}", target.node);
        let mut link = pool.open(&target).await.map_err(failed)?;
        link.write(&names.batch()).await.map_err(failed)?;
        let mut receiver = Receiver { link, target, is_for_events };
        let deadline = Instant::now() + SILENCE;
        let mut unconfirmed = names.channels.len() + names.patterns.len();
        while unconfirmed > 0 {
            let is_message = timeout_at(deadline, receiver.receive(sink)).await;
            let is_message = is_message.map_err(|_| receiver.silent())??;
            unconfirmed -= usize::from(!is_message);
        }
        Ok(receiver)
    }

    /// Delivers messages until the link fails.
    pub(super) async fn run(&mut self, sink: &impl Sink) -> Result<Infallible, String> {
        loop {
            if let Ok(received) = timeout(SILENCE, self.receive(sink)).await {
                received?;
                continue;
            }
            self.link.write(&Batch::of(&[b"PING"])).await.map_err(|_| self.closed())?;
            timeout(SILENCE, self.receive(sink)).await.map_err(|_| self.silent())??;
        }
    }

    /// Reads one push or reply, and returns whether it was a message.
    async fn receive(&mut self, sink: &impl Sink) -> Result<bool, String> {
        let push = self.link.next_push(PUSH_BYTES_MAX).await.map_err(|_| self.closed())?;
        if let Response::Error(text) = &push {
            return Err(format!("{} replies: {text}", self.target.node));
        }
        let Some((channel, message)) = message_of(&push, clock::unix_ms().0) else {
            return Ok(false);
        };
        if !self.is_for_events || is_event(channel) {
            sink.deliver(message)?;
        }
        Ok(true)
    }

    fn closed(&self) -> String {
        format!("the connection to {} has ended", self.target.node)
    }

    fn silent(&self) -> String {
        format!("{} {}", self.target.node, LinkError::Silent(SILENCE))
    }
}

/// The channel and the message in a push. `None`: a confirmation, or the reply to PING.
fn message_of(push: &Response, at_ms: u64) -> Option<(&[u8], ChannelMessage)> {
    let Response::Push(items) = push else { return None };
    let (pattern, channel, payload) = match (items.first()?.as_bytes()?, &items[1..]) {
        (b"message", [channel, payload]) => (None, channel, payload),
        (b"pmessage", [pattern, channel, payload]) => (pattern.as_bytes(), channel, payload),
        _ => return None,
    };
    let channel = channel.as_bytes()?;
    let (payload, missing) = match payload {
        Response::Array(parts) => match parts.as_slice() {
            [Response::Bulk(beginning), Response::Cut(missing)] => (beginning.as_slice(), *missing),
            _ => return None,
        },
        whole => (whole.as_bytes()?, 0),
    };
    let message = ChannelMessage {
        at_ms,
        channel: shown(channel),
        pattern: pattern.map(Bytes::of),
        payload: shown(payload),
        payload_bytes: payload.len() as u64 + missing,
    };
    Some((channel, message))
}

fn shown(bytes: &[u8]) -> Bytes {
    match bytes.len() > SHOWN_BYTES_MAX {
        true => Bytes::of(whole_characters(&bytes[..SHOWN_BYTES_MAX])),
        false => Bytes::of(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(channels: &[&str], patterns: &[&str]) -> Result<Names, ApiError> {
        let bytes = |names: &[&str]| names.iter().map(|it| Bytes::of(it.as_bytes())).collect();
        Names::new(&NewSubscription { channels: bytes(channels), patterns: bytes(patterns) })
    }

    #[test]
    fn names_are_bounded() {
        assert!(names(&["a"; 31], &["b"]).is_ok());
        assert!(names(&["a"; 32], &["b"]).is_err());
        assert!(names(&[], &[]).is_err());
        assert!(names(&[], &[&"a".repeat(NAME_BYTES_MAX + 1)]).is_err());
    }

    #[test]
    fn only_some_names_can_match_keyspace_events() {
        for (pattern, expect) in [
            ("*", true),
            ("__key*__:*", true),
            ("__keyevent@0__:*", true),
            ("[_]_keyspace*", true),
            ("news.*", false),
            ("__keys_of_mine*", false),
        ] {
            assert_eq!(names(&[], &[pattern]).unwrap().may_match_events(), expect, "{pattern}");
        }
        assert!(names(&["__keyspace@0__:a"], &[]).unwrap().may_match_events());
        assert!(!names(&["*"], &[]).unwrap().may_match_events());
    }

    #[test]
    fn a_long_message_keeps_its_length_and_whole_characters() {
        let bulk = |text: &str| Response::Bulk(text.into());
        let cut = Response::Array(vec![bulk(&"\u{20ac}".repeat(2000)), Response::Cut(9)]);
        let push = Response::Push(vec![bulk("pmessage"), bulk("n*"), bulk("news"), cut]);
        let (_, message) = message_of(&push, 0).unwrap();
        assert_eq!(message.payload, Bytes::Text("\u{20ac}".repeat(SHOWN_BYTES_MAX / 3)));
        assert_eq!((message.payload_bytes, message.pattern), (6009, Some(Bytes::of(b"n*"))));
        let confirmed = Response::Push(vec![bulk("subscribe"), bulk("a"), Response::Integer(1)]);
        assert_eq!(message_of(&confirmed, 0), None);
    }
}
