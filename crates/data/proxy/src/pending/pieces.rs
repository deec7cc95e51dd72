//! Transactions that no single shard can carry out as a whole.
//!
//! ```text
//!   MULTI  SET a  PUBLISH c  GET a  EXEC
//!            |        |        |
//!            '--------|--------'--> shard of a: MULTI SET GET EXEC     -> *2  +OK $1
//!                     '-----------> shard of c: PUBLISH, afterwards    -> :3
//!                                                      one reply       -> *3  +OK :3 $1
//! ```
//!
//! With `cross-slot-transactions yes`, each shard runs its commands as a plain MULTI, and the whole is not atomic. MSET, DEL and
//! their like are split as outside of a transaction. The shard with the watched keys goes first: if these keys have changed, the
//! other shards get no request. ADR 27 says why no coordinator takes part.

use std::borrow::Cow;
use std::mem;

use catalog::Property;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::scan::ReplyScanner;

use crate::client::transaction::{Queued, is_message, write_transaction};
use crate::map::Map;
use crate::request::{last_reply, parse_commands};
use crate::split::{self, NOT_SERVED, Next, Part, SplitCommand, retry_error};

#[derive(Debug)]
pub(crate) struct Pieces {
    /// The commands of the client.
    commands: Vec<Shape>,
    /// The piece that has each request, in the order of the transaction.
    pieces: Vec<usize>,
    /// The results of the pieces that have run so far.
    results: Vec<Results>,
    /// The pieces that run only if the watched keys have not changed.
    others: Vec<Part>,
    /// The messages that are published after the commands have run.
    messages: Vec<Part>,
    /// The parts that were sent last were the PUBLISH commands.
    are_messages_asked: bool,
}

/// The requests that a command has become.
#[derive(Debug)]
enum Shape {
    Whole,
    /// This number of requests, each for another shard.
    Split(Box<SplitCommand>, usize),
    /// No request, because the arguments are invalid.
    Invalid(ErrorReply),
}

/// A command, or a part of a command, with its shard.
struct Placed<'q> {
    shard: usize,
    request: Cow<'q, [u8]>,
    /// The request is a message that follows the transaction.
    is_apart: bool,
}

/// The replies to the commands of a piece.
#[derive(Debug)]
enum Results {
    /// One reply for each command, concatenated.
    Each(Vec<u8>),
    /// One reply for all commands, because they did not run.
    All(Vec<u8>),
}

impl Results {
    /// The results in the reply to EXEC.
    fn of_exec(replies: &[u8]) -> Results {
        let reply = last_reply(replies);
        let header = reply.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        match reply {
            [b'*', b'0'..=b'9', ..] => Results::Each(reply[header..].to_vec()),
            _ => Results::All(reply.to_vec()),
        }
    }

    /// Appends the reply to the next command.
    fn take(&mut self, out: &mut Vec<u8>) {
        match self {
            Results::All(reply) => match retry_error(reply) {
                Some(error) => {
                    ReplyWriter::new(out, Protocol::Resp2).error(&error.after_partial_write())
                }
                None => out.extend_from_slice(reply),
            },
            Results::Each(replies) => {
                let end = ReplyScanner::default().find_end(replies).ok().flatten();
                out.extend(replies.drain(..end.unwrap_or(replies.len())));
            }
        }
    }
}

/// Whether the command has keys in several slots, and can run key by key.
fn may_split(queued: &Queued) -> bool {
    queued.slot.is_none() && queued.spec.is(Property::KeyByKey)
}

impl Pieces {
    /// Cuts a transaction into one piece for each shard. `None`: the shard at `home` can run all commands. `is_watched`: that
    /// shard has watched keys.
    pub(crate) fn cut(
        queue: &[Queued],
        map: &Map,
        protocol: Protocol,
        home: usize,
        is_watched: bool,
    ) -> Option<(Pieces, Vec<Part>)> {
        let place = |queued: &Queued| queued.slot.and_then(|slot| map.owner(slot)).unwrap_or(home);
        if queue.iter().all(|queued| place(queued) == home && !may_split(queued)) {
            return None;
        }
        let (mut commands, mut placed) = (Vec::new(), Vec::new());
        for queued in queue {
            let command = may_split(queued).then(|| parse_commands(&queued.request).swap_remove(0));
            match command.map(|it| split::begin(queued.spec, &it.args(), map, protocol)) {
                Some(Ok((split, parts))) => {
                    commands.push(Shape::Split(Box::new(split), parts.len()));
                    for Part { shard, request, .. } in parts {
                        placed.push(Placed { shard, request: request.into(), is_apart: false });
                    }
                }
                Some(Err(error)) if error != NOT_SERVED => commands.push(Shape::Invalid(error)),
                _ => {
                    let (shard, request) = (place(queued), Cow::from(&queued.request));
                    let is_apart = is_message(queued.spec) && shard != home;
                    commands.push(Shape::Whole);
                    placed.push(Placed { shard, request, is_apart });
                }
            }
        }
        if placed.len() == queue.len() && placed.iter().all(|it| it.shard == home) {
            return None;
        }
        let mut shards: Vec<usize> = if is_watched { vec![home] } else { Vec::new() };
        for Placed { shard, .. } in placed.iter().filter(|it| !it.is_apart) {
            if !shards.contains(shard) {
                shards.push(*shard);
            }
        }
        let mut parts = Vec::new();
        for shard in &shards {
            let here = placed.iter().filter(|it| !it.is_apart && it.shard == *shard);
            let requests = here.map(|it| &*it.request);
            let replies = requests.clone().count() + 2;
            parts.push(Part { shard: *shard, request: write_transaction(requests), replies });
        }
        let (mut pieces, mut messages) = (Vec::new(), Vec::new());
        for Placed { shard, request, is_apart } in placed {
            if is_apart {
                pieces.push(shards.len() + messages.len());
                messages.push(Part { shard, request: request.into_owned(), replies: 1 });
            } else {
                let piece = shards.iter().position(|it| *it == shard);
                pieces.push(piece.expect("each shard was noted above"));
            }
        }
        let others = if is_watched { parts.split_off(1) } else { Vec::new() };
        let (results, are_messages_asked) = (Vec::new(), false);
        Some((Pieces { commands, pieces, results, others, messages, are_messages_asked }, parts))
    }

    /// Takes the replies to the pieces that were sent last.
    pub(crate) fn next(&mut self, replies: &[Vec<u8>]) -> Next {
        if self.are_messages_asked {
            self.results.extend(replies.iter().cloned().map(Results::Each));
        } else {
            self.results.extend(replies.iter().map(|replies| Results::of_exec(replies)));
            if let [Results::All(refusal)] = self.results.as_slice() {
                // A transaction that did not run publishes nothing.
                return Next::Reply(refusal.clone());
            }
            if !self.others.is_empty() {
                return Next::Ask(mem::take(&mut self.others));
            }
            self.are_messages_asked = true;
            if !self.messages.is_empty() {
                return Next::Ask(mem::take(&mut self.messages));
            }
        }
        Next::Reply(self.reply())
    }

    /// The reply to the client's EXEC.
    fn reply(&mut self) -> Vec<u8> {
        let (mut out, mut pieces) = (Vec::new(), self.pieces.iter());
        let mut take = |out: &mut Vec<u8>| {
            self.results[*pieces.next().expect("each request has a piece")].take(out);
        };
        // Errors and headers of arrays are the same in both protocols.
        ReplyWriter::new(&mut out, Protocol::Resp2).array(self.commands.len());
        for command in &mut self.commands {
            match command {
                Shape::Whole => take(&mut out),
                Shape::Invalid(error) => ReplyWriter::new(&mut out, Protocol::Resp2).error(error),
                Shape::Split(split, count) => {
                    let mut replies = vec![Vec::new(); *count];
                    replies.iter_mut().for_each(&mut take);
                    match split.next(replies) {
                        Next::Reply(reply) => out.extend(reply),
                        Next::Ask(_) => unreachable!("these commands take one round"),
                    }
                }
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use base::Slot;
    use wire::resp::response::encode_command;

    use super::*;
    use crate::map::tests::routes;

    /// Slots of a, b and c are in shards 2, 0 and 1.
    fn queue(lines: &[&str]) -> Vec<Queued> {
        let queued = |line: &&str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let mut request = Vec::new();
            encode_command(&mut request, &words);
            let slot = words.get(1).map(|key| Slot::of(key));
            Queued { spec: catalog::find(words[0]).unwrap(), request, slot }
        };
        lines.iter().map(queued).collect()
    }

    fn shards(parts: &[Part]) -> Vec<(usize, usize)> {
        parts.iter().map(|part| (part.shard, part.replies)).collect()
    }

    #[test]
    fn one_shard_gets_the_whole() {
        let map = Map::new(&routes(3));
        assert!(
            Pieces::cut(
                &queue(&["set a 1", "ping", "publish a x"]),
                &map,
                Protocol::Resp2,
                2,
                false
            )
            .is_none()
        );
    }

    #[test]
    fn messages_follow_a_transaction_that_was_carried_out() {
        let map = Map::new(&routes(3));
        let queue = queue(&["set a 1", "publish c x", "get a"]);
        let cut = || Pieces::cut(&queue, &map, Protocol::Resp2, 2, false).unwrap();
        let (mut pieces, parts) = cut();
        assert_eq!(shards(&parts), [(2, 4)]);
        let done = b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$1\r\n1\r\n".to_vec();
        let Next::Ask(parts) = pieces.next(&[done]) else { panic!("the message is missing") };
        assert_eq!(shards(&parts), [(1, 1)]);
        let reply = pieces.next(&[b":3\r\n".to_vec()]);
        assert_eq!(reply, Next::Reply(b"*3\r\n+OK\r\n:3\r\n$1\r\n1\r\n".to_vec()));

        let (mut pieces, _) = cut();
        let refused = b"+OK\r\n-ERR no\r\n+QUEUED\r\n-EXECABORT x\r\n".to_vec();
        assert_eq!(pieces.next(&[refused]), Next::Reply(b"-EXECABORT x\r\n".to_vec()));
    }

    #[test]
    fn each_shard_carries_out_its_part() {
        let map = Map::new(&routes(3));
        let queue = queue(&["incr a", "incr b", "incr a"]);
        let (mut pieces, parts) = Pieces::cut(&queue, &map, Protocol::Resp2, 2, false).unwrap();
        assert_eq!(shards(&parts), [(2, 4), (0, 3)]);
        let replies = [
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:2\r\n",
            "+OK\r\n-ERR x\r\n-EXECABORT y\r\n",
        ];
        let reply = pieces.next(&replies.map(|replies| replies.as_bytes().to_vec()));
        assert_eq!(reply, Next::Reply(b"*3\r\n:1\r\n-EXECABORT y\r\n:2\r\n".to_vec()));
    }

    #[test]
    fn commands_with_several_keys_are_split() {
        let (map, mut queue) = (Map::new(&routes(3)), queue(&["del a b", "mset a 1 b", "incr b"]));
        (queue[0].slot, queue[1].slot) = (None, None);
        let (mut pieces, parts) = Pieces::cut(&queue, &map, Protocol::Resp2, 0, false).unwrap();
        assert_eq!(shards(&parts), [(2, 3), (0, 4)]);
        let reply = pieces.next(&["*1\r\n:1\r\n", "*2\r\n:1\r\n:7\r\n"].map(Vec::from));
        let expected = "*3\r\n:2\r\n-ERR wrong number of arguments for 'mset' command\r\n:7\r\n";
        assert_eq!(reply, Next::Reply(expected.into()));
    }

    #[test]
    fn the_shard_with_the_watched_keys_decides() {
        let map = Map::new(&routes(3));
        let queue = queue(&["incr b", "publish c x"]);
        let cut = || Pieces::cut(&queue, &map, Protocol::Resp2, 2, true).unwrap();
        let (mut pieces, parts) = cut();
        assert_eq!(shards(&parts), [(2, 2)]);
        let Next::Ask(parts) = pieces.next(&[b"+OK\r\n*0\r\n".to_vec()]) else { panic!("b") };
        assert_eq!(shards(&parts), [(0, 3)]);
        let Next::Ask(parts) = pieces.next(&[b"+OK\r\n+QUEUED\r\n*1\r\n:1\r\n".to_vec()]) else {
            panic!("the message is missing")
        };
        assert_eq!(shards(&parts), [(1, 1)]);
        let reply = pieces.next(&[b":3\r\n".to_vec()]);
        assert_eq!(reply, Next::Reply(b"*2\r\n:1\r\n:3\r\n".to_vec()));

        let (mut pieces, _) = cut();
        let changed = b"+OK\r\n*-1\r\n".to_vec();
        assert_eq!(pieces.next(&[changed]), Next::Reply(b"*-1\r\n".to_vec()));
    }

    #[test]
    fn messages_alone_need_no_transaction() {
        let map = Map::new(&routes(3));
        let (mut pieces, parts) =
            Pieces::cut(&queue(&["publish b x"]), &map, Protocol::Resp2, 2, false).unwrap();
        assert!(parts.is_empty());
        let Next::Ask(parts) = pieces.next(&[]) else { panic!("the message is missing") };
        assert_eq!(shards(&parts), [(0, 1)]);
        assert_eq!(pieces.next(&[b":1\r\n".to_vec()]), Next::Reply(b"*1\r\n:1\r\n".to_vec()));
    }
}
