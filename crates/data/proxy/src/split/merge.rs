//! One reply from several of the same form: numbers, lists, confirmations.

use std::collections::HashSet;

use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::KEY_EVENTS;
use super::raw::{Piece, Raw, UNEXPECTED};

/// How replies become one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Merge {
    /// All say the same, unless one has failed.
    First,
    /// A script runs at one shard, and the others refuse to kill it.
    OneSuccess,
    /// A change of a search index. Some shards may have the change already, from an earlier try or from a move of slots.
    Completes,
    /// The sum of the numbers at each place; texts stay.
    Sum,
    /// The least of the numbers at each place.
    Least,
    /// The greatest of them.
    Greatest,
    /// Channels, each with the number of its subscribers.
    Subscribers,
    /// All lists in one.
    Join,
    /// All lists in one, each text once.
    Distinct,
    /// For each value the list that has it next.
    Pick(Vec<usize>),
}

impl Merge {
    pub(super) fn write(
        &self,
        replies: &[Vec<u8>],
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), ErrorReply> {
        match self {
            Merge::First => {
                replies.iter().try_for_each(|bytes| Raw(bytes).piece().map(drop))?;
                reply.buffer().extend_from_slice(replies.first().ok_or(UNEXPECTED)?);
            }
            Merge::OneSuccess => {
                let but = |start: &[u8]| replies.iter().find(|bytes| !bytes.starts_with(start));
                // Why a running script cannot be killed says more than that none runs elsewhere.
                let told = but(b"-").or_else(|| but(b"-NOTBUSY")).or(replies.first());
                reply.buffer().extend_from_slice(told.ok_or(UNEXPECTED)?);
            }
            Merge::Completes => {
                let errors =
                    ["Index already exists", "Unknown Index name", "Alias ", "ERR Duplicate field"];
                let is_done = |reply: &&Vec<u8>| {
                    errors.iter().any(|error| reply[1..].starts_with(error.as_bytes()))
                };
                let failure =
                    replies.iter().find(|reply| reply.starts_with(b"-") && !is_done(reply));
                let told = failure
                    .or(replies.iter().find(|reply| reply.starts_with(b"+")))
                    .or(replies.first());
                reply.buffer().extend_from_slice(told.ok_or(UNEXPECTED)?);
            }
            Merge::Sum => join_numbers(replies, reply, i64::saturating_add)?,
            Merge::Least => join_numbers(replies, reply, i64::min)?,
            Merge::Greatest => join_numbers(replies, reply, i64::max)?,
            Merge::Subscribers => subscribers(replies, reply)?,
            Merge::Join => join_lists(replies, reply)?,
            Merge::Distinct => {
                let (mut seen, mut texts) = (HashSet::new(), Vec::new());
                for bytes in replies {
                    texts.extend(Raw(bytes).texts()?.into_iter().filter(|text| seen.insert(*text)));
                }
                reply.array(texts.len());
                texts.into_iter().for_each(|text| reply.bulk(text));
            }
            Merge::Pick(places) => pick(replies, reply, places)?,
        }
        Ok(())
    }
}

/// Walks through all replies at once.
fn join_numbers(
    replies: &[Vec<u8>],
    reply: &mut ReplyWriter<'_>,
    join: fn(i64, i64) -> i64,
) -> Result<(), ErrorReply> {
    let mut all: Vec<Raw<'_>> = replies.iter().map(|bytes| Raw(bytes)).collect();
    let (first, others) = all.split_first_mut().ok_or(UNEXPECTED)?;
    let mut missing = 1;
    while missing > 0 {
        missing -= 1;
        match first.piece()? {
            Piece::Integer(mut number) => {
                for other in &mut *others {
                    number = join(number, other.integer()?);
                }
                reply.integer(number);
                continue;
            }
            Piece::Group(count) => {
                reply.array(count);
                missing += count;
            }
            Piece::Text(text) => reply.bulk(text),
            Piece::Null => reply.null(),
        }
        for other in &mut *others {
            other.piece()?;
        }
    }
    Ok(())
}

/// A client listens to a channel at one shard; but to one that tells of keys at every shard.
fn subscribers(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut lists: Vec<Raw<'_>> = replies.iter().map(|bytes| Raw(bytes)).collect();
    let mut words = 0;
    for list in &mut lists {
        words = list.group()?;
    }
    reply.array(words);
    for _ in 0..words / 2 {
        let (mut channel, mut counts) = (&b""[..], Vec::with_capacity(lists.len()));
        for list in &mut lists {
            channel = list.text()?;
            counts.push(list.integer()?);
        }
        let is_everywhere = channel.starts_with(KEY_EVENTS) || channel.starts_with(b"__subkey");
        let count =
            if is_everywhere { counts.into_iter().max() } else { Some(counts.iter().sum()) };
        reply.bulk(channel);
        reply.integer(count.unwrap_or(0));
    }
    Ok(())
}

fn join_lists(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let (mut count, mut lists) = (0, Vec::new());
    for bytes in replies {
        let mut raw = Raw(bytes);
        count += raw.group()?;
        lists.push(raw.0);
    }
    reply.array(count);
    lists.into_iter().for_each(|list| reply.buffer().extend_from_slice(list));
    Ok(())
}

fn pick(
    replies: &[Vec<u8>],
    reply: &mut ReplyWriter<'_>,
    places: &[usize],
) -> Result<(), ErrorReply> {
    let mut lists: Vec<Raw<'_>> = replies.iter().map(|bytes| Raw(bytes)).collect();
    for list in &mut lists {
        list.group()?;
    }
    reply.array(places.len());
    for place in places {
        let value = lists.get_mut(*place).ok_or(UNEXPECTED)?.replies(1)?;
        reply.buffer().extend_from_slice(value);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wire::resp::reply::Protocol;

    use super::*;

    #[test]
    fn replies_become_one() {
        let check = |merge: Merge, replies: &[&str], expect: Result<&str, &str>| {
            let replies: Vec<Vec<u8>> = replies.iter().map(|text| text.as_bytes().into()).collect();
            let mut out = Vec::new();
            let written = merge.write(&replies, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
            let found = written.map(|()| String::from_utf8(out).unwrap());
            let expect: Result<String, ErrorReply> =
                expect.map(str::to_owned).map_err(|text| text.to_owned().into());
            assert_eq!(found, expect, "{merge:?}");
        };
        check(Merge::First, &["+OK\r\n", "+OK\r\n"], Ok("+OK\r\n"));
        check(Merge::First, &["+OK\r\n", "-ERR no\r\n"], Err("ERR no"));
        let (idle, busy) = ("-NOTBUSY a\r\n", "-UNKILLABLE b\r\n");
        check(Merge::OneSuccess, &[idle, "+OK\r\n", idle], Ok("+OK\r\n"));
        check(Merge::OneSuccess, &[idle, busy], Ok(busy));
        check(Merge::OneSuccess, &[idle, idle], Ok(idle));
        check(Merge::Sum, &[":5\r\n", ":7\r\n"], Ok(":12\r\n"));
        let (one, other) = ("*2\r\n$1\r\na\r\n:1\r\n", "*2\r\n$1\r\na\r\n:2\r\n");
        check(Merge::Sum, &[one, other], Ok("*2\r\n$1\r\na\r\n:3\r\n"));
        check(Merge::Sum, &[":1\r\n", "-LOADING x\r\n"], Err("LOADING x"));
        check(
            Merge::Least,
            &["*2\r\n:1\r\n:0\r\n", "*2\r\n:1\r\n:1\r\n"],
            Ok("*2\r\n:1\r\n:0\r\n"),
        );
        check(Merge::Greatest, &[":1\r\n", ":2\r\n", ":0\r\n"], Ok(":2\r\n"));
        check(Merge::Subscribers, &[one, other], Ok("*2\r\n$1\r\na\r\n:3\r\n"));
        let of_keys = "*2\r\n$5\r\n__key\r\n:2\r\n";
        check(Merge::Subscribers, &[of_keys, of_keys], Ok(of_keys));
        check(Merge::Join, &["*1\r\n+a\r\n", "*0\r\n", "*1\r\n+b\r\n"], Ok("*2\r\n+a\r\n+b\r\n"));
        check(Merge::Distinct, &["*1\r\n+a\r\n", "*1\r\n+a\r\n"], Ok("*1\r\n$1\r\na\r\n"));
        let picked = Merge::Pick(vec![1, 0, 1]);
        check(picked, &["*1\r\n:0\r\n", "*2\r\n:1\r\n$-1\r\n"], Ok("*3\r\n:1\r\n:0\r\n$-1\r\n"));
    }
}
