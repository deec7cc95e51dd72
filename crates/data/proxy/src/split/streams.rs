//! XREAD and XREADGROUP of streams at several shards.
//!
//! ```text
//!   XREAD BLOCK 0 STREAMS a b c 1 2 3 --> shard 0: XREAD BLOCK 0 STREAMS b 2         as soon as one has something, the others
//!                                         shard 2: XREAD BLOCK 0 STREAMS a 1         need not wait: see `worker::unblock`
//!                                         ...
//! ```
//!
//! Each shard carries out its part once, so nothing is delivered to a consumer that does not come to its client.

use std::collections::VecDeque;

use catalog::{Args, CommandSpec, Property};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::raw::{Piece, Raw, UNEXPECTED};
use super::{Combiner, NOT_SERVED, Part, Round, Shards};

/// A stream as a shard names it, with the bytes of its entries.
type Found<'a> = (&'a [u8], &'a [u8]);

#[derive(Debug)]
pub(super) struct Streams {
    /// The streams in the order of the command, each with the part that has it.
    streams: Vec<(usize, Box<[u8]>)>,
    /// What was read is pending for the consumer, and must come to the client. An error of another shard comes with a later call,
    /// when there is nothing to deliver.
    is_delivered: bool,
}

/// Whether the command is one of these.
pub(crate) fn reads_streams(spec: &CommandSpec) -> bool {
    spec.is(Property::ReadsStreams)
}

pub(super) fn begin(
    spec: &'static CommandSpec,
    args: &Args<'_>,
    shards: &dyn Shards,
) -> Result<Round, ErrorReply> {
    let mut keys = Vec::new();
    catalog::keys(spec, args, |at, _| keys.push(at)).map_err(|_| ErrorReply::SYNTAX)?;
    let Some(first) = keys.first().copied().filter(|first| args.len() - first == 2 * keys.len())
    else {
        // No shard would say so: each one first finds a key that it does not have.
        let (name, symbol) = (spec.name, if spec.name == "xread" { '$' } else { '>' });
        let text = format!(
            "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' \
             must be specified."
        );
        return Err(text.into());
    };
    let mut groups: Vec<(usize, Vec<usize>)> = Vec::new();
    let mut streams = Vec::new();
    for at in &keys {
        let shard = shards.of(shards.slot_of(args.key(*at))).ok_or(NOT_SERVED)?;
        let known = groups.iter().position(|(known, _)| *known == shard);
        let part = known.unwrap_or(groups.len());
        if known.is_none() {
            groups.push((shard, Vec::new()));
        }
        groups[part].1.push(*at);
        streams.push((part, args.key(*at).into()));
    }
    let part = |(shard, keys): &(usize, Vec<usize>)| {
        let mut words: Vec<&[u8]> = (0..first).map(|at| args.key(at)).collect();
        words.extend(keys.iter().map(|at| args.key(*at)));
        // IDs stand in the order of the keys.
        words.extend(keys.iter().map(|at| args.key(*at + streams.len())));
        Part::of(*shard, &words)
    };
    let parts = groups.iter().map(part).collect();
    let is_delivered = spec.name == "xreadgroup";
    Ok((Combiner::Streams(Streams { streams, is_delivered }), parts))
}

impl Streams {
    pub(super) fn write(
        &self,
        replies: &[Vec<u8>],
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), ErrorReply> {
        let (mut parts, mut failed) = (Vec::new(), None);
        for bytes in replies {
            match streams_of(bytes, reply.protocol()) {
                Ok(found) => parts.push(found),
                Err(error) if self.is_delivered => {
                    failed.get_or_insert(error);
                    parts.push(VecDeque::new());
                }
                Err(error) => return Err(error),
            }
        }
        let mut found: Vec<Found<'_>> = Vec::new();
        for (part, name) in &self.streams {
            // Streams without entries are left out.
            found.extend(parts[*part].pop_front_if(|(stream, _)| *stream == &**name));
        }
        if found.is_empty() {
            reply.null_array();
            return failed.map_or(Ok(()), Err);
        }
        let is_map = reply.protocol() == Protocol::Resp3;
        if is_map {
            reply.map(found.len())
        } else {
            reply.array(found.len())
        }
        for (name, entries) in found {
            if !is_map {
                reply.array(2);
            }
            reply.bulk(name);
            reply.buffer().extend_from_slice(entries);
        }
        Ok(())
    }
}

/// The streams in the reply of a shard, in its order.
pub(super) fn streams_of(
    bytes: &[u8],
    protocol: Protocol,
) -> Result<VecDeque<Found<'_>>, ErrorReply> {
    let mut raw = Raw(bytes);
    let pieces = match raw.piece()? {
        Piece::Group(pieces) => pieces,
        Piece::Null => 0,
        Piece::Integer(_) | Piece::Text(_) => return Err(UNEXPECTED),
    };
    let is_map = protocol == Protocol::Resp3;
    let mut found = VecDeque::new();
    for _ in 0..if is_map { pieces / 2 } else { pieces } {
        if !is_map {
            raw.group()?;
        }
        found.push_back((raw.text()?, raw.replies(1)?));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;
    use crate::map::Map;
    use crate::map::tests::routes;
    use crate::split::{Next, SplitCommand, begin, is_nothing};

    /// Slots of a, b and c are in shards 2, 0 and 1.
    fn ask(line: &str, protocol: Protocol) -> (SplitCommand, Vec<String>) {
        let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
        split_line(&mut text, &mut spans).unwrap();
        let args = Args::new(&text, &spans);
        let spec = catalog::find(args.key(0)).unwrap();
        let (split, parts) = begin(spec, &args, &Map::new(&routes(3)), protocol).unwrap();
        let words = |part: &Part| {
            let request = String::from_utf8(part.request.clone()).unwrap();
            let words = request.split("\r\n").filter(|line| !line.starts_with(['*', '$']));
            format!("{} {}", part.shard, words.collect::<Vec<_>>().join(" ").trim_end())
        };
        (split, parts.iter().map(words).collect())
    }

    fn check(line: &str, protocol: Protocol, replies: &[&str], expect: &str) {
        let replies = replies.iter().map(|reply| reply.as_bytes().to_vec()).collect();
        let Next::Reply(reply) = ask(line, protocol).0.next(replies) else { panic!("{line}") };
        assert_eq!(String::from_utf8(reply).unwrap(), expect, "{line}");
    }

    #[test]
    fn each_shard_reads_its_streams() {
        let parts = ask("XREAD COUNT 2 BLOCK 5 STREAMS a b {a}1 1 2 3", Protocol::Resp2).1;
        let expect =
            ["2 XREAD COUNT 2 BLOCK 5 STREAMS a {a}1 1 3", "0 XREAD COUNT 2 BLOCK 5 STREAMS b 2"];
        assert_eq!(parts, expect);
    }

    #[test]
    fn streams_come_in_the_order_of_the_command() {
        let line = "XREAD STREAMS a b {a}1 0 0 0";
        let two = "*2\r\n*2\r\n$1\r\na\r\n*0\r\n*2\r\n$4\r\n{a}1\r\n*1\r\n:7\r\n";
        let one = "*1\r\n*2\r\n$1\r\nb\r\n*1\r\n:1\r\n";
        let all = "*3\r\n*2\r\n$1\r\na\r\n*0\r\n*2\r\n$1\r\nb\r\n*1\r\n:1\r\n\
            *2\r\n$4\r\n{a}1\r\n*1\r\n:7\r\n";
        check(line, Protocol::Resp2, &[two, one], all);
        check(line, Protocol::Resp2, &["*-1\r\n", one], one);
        check(line, Protocol::Resp2, &["*-1\r\n", "*-1\r\n"], "*-1\r\n");
        let one = "%1\r\n$1\r\nb\r\n*1\r\n:1\r\n";
        check(line, Protocol::Resp3, &["_\r\n", one], one);
        assert!(is_nothing(b"_\r\n") && !is_nothing(one.as_bytes()));
    }

    #[test]
    fn what_was_delivered_comes_before_errors() {
        let one = "*1\r\n*2\r\n$1\r\nb\r\n*1\r\n:1\r\n";
        let group = "XREADGROUP GROUP g c STREAMS a b > >";
        check(group, Protocol::Resp2, &["-NOGROUP a\r\n", one], one);
        check(group, Protocol::Resp2, &["-NOGROUP a\r\n", "*-1\r\n"], "-NOGROUP a\r\n");
        let plain = "XREAD STREAMS a b 0 0";
        check(plain, Protocol::Resp2, &["-WRONGTYPE a\r\n", one], "-WRONGTYPE a\r\n");
    }
}
