//! Commands that need several shards: a part for each, and one reply from all of theirs.
//!
//! ```text
//!   begin: MGET a b c --> Part { shard 0: MGET a c }    next: *2 .. --.
//!                         Part { shard 2: MGET b }            *1 .. --+--> Reply: *3 a b c
//!                                                                     `--> Ask: more parts (SUNIONSTORE writes its result)
//! ```
//!
//! Invariants
//! - Nothing in here knows a socket or a clock.
//! - The reply is the one that a single node with all keys would give, or an error. Shards answer at different moments: what
//!   clients write meanwhile may be seen in one part and not in another.
//! - A part is made of commands that the client could have sent itself, so the rules for its user hold. Some commands become
//!   others: SUNIONSTORE needs the right to SUNION, DEL and SADD as well.

mod algebra;
mod everywhere;
mod from_end;
mod info;
mod keys;
mod memory;
mod merge;
mod raw;
mod reports;
mod scan;
mod scored;
mod search;
mod sets;
mod sketches;
mod streams;
#[cfg(test)]
mod tests;

use base::{RedisVersion, Slot};
use catalog::routing::{Routing, routing};
use catalog::{Args, CommandSpec, Flag};
use merge::Merge;
use reports::Report;
use scan::RandomKey;
use scored::Scored;
use search::Search;
use sets::Sets;
use sketches::Sketches;
use streams::Streams;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::response::encode_command;

/// No shard has a slot that is needed. While slots move that lasts for a moment, and the command can begin again.
pub(crate) const NOT_SERVED: ErrorReply = ErrorReply::new("CLUSTERDOWN Hash slot not served");

/// Channels that tell of keys begin like this.
pub(crate) const KEY_EVENTS: &[u8] = b"__key";

pub(crate) use from_end::FromEnd;
pub(crate) use raw::Raw;
pub(crate) use search::{has_rounds as searches, is_passing_error as is_passing_search_error};
pub(crate) use streams::reads_streams;

/// Whether a shard says that it has nothing for a client.
pub(crate) fn is_nothing(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

/// The error in the reply to a part, if that error says that the part has not run.
pub(crate) fn retry_error(reply: &[u8]) -> Option<ErrorReply> {
    let line = reply.strip_prefix(b"-")?.split(|byte| *byte == b'\r').next()?;
    Some(ErrorReply::from_bytes(line.to_vec())).filter(ErrorReply::invites_retry)
}

/// Which shard has which slots. Shards are counted from 0.
pub(crate) trait Shards {
    fn count(&self) -> usize;

    fn slot_of(&self, key: &[u8]) -> Slot;

    /// `None`: none has it at present.
    fn of(&self, slot: Slot) -> Option<usize>;

    /// A random number: for RANDOMKEY, which is fair only if a shard with more keys is drawn more often.
    fn random(&self) -> u64 {
        base::random::bytes().map_or(0, u64::from_le_bytes)
    }
}

/// What one shard is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) shard: usize,
    /// One or more commands, which must follow each other without others between.
    pub(crate) request: Vec<u8>,
    /// How many replies they bring.
    pub(crate) replies: usize,
}

impl Part {
    fn new(shard: usize) -> Part {
        Part { shard, request: Vec::new(), replies: 0 }
    }

    fn of(shard: usize, words: &[&[u8]]) -> Part {
        let mut part = Part::new(shard);
        part.add(words);
        part
    }

    fn add(&mut self, words: &[&[u8]]) {
        encode_command(&mut self.request, words);
        self.replies += 1;
    }
}

/// What follows when all shards have replied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    Ask(Vec<Part>),
    /// To the client.
    Reply(Vec<u8>),
}

/// A command between its parts and its reply.
#[derive(Debug)]
pub(crate) struct SplitCommand {
    /// Replicas may carry out its parts.
    pub(crate) may_lag: bool,
    pub(crate) version: RedisVersion,
    protocol: Protocol,
    writes: bool,
    combiner: Combiner,
}

/// How the replies to the latest parts are combined.
#[derive(Debug)]
enum Combiner {
    /// One shard did everything, and its reply is the answer.
    Pass,
    /// The reply, once no command of any part has failed.
    Confirm(Vec<u8>),
    Merge(Merge),
    Sets(Sets),
    Scored(Scored),
    Sketches(Sketches),
    /// The reply of one shard, with its cursor shortened.
    Scan,
    RandomKey(RandomKey),
    /// With a page of the proxy's own.
    Info(String),
    MemoryStats,
    Report(Report),
    Streams(Streams),
    Search(Box<Search>),
}

/// The parts of a round, and what becomes of their replies.
type Round = (Combiner, Vec<Part>);

/// `None`: the reply is written.
type Answered = Result<Option<Round>, ErrorReply>;

/// Begins a command of the classes `Split` and `AllShards`, or one that reads streams. Its words must fit the arity of `spec`.
pub(crate) fn begin(
    spec: &'static CommandSpec,
    args: &Args<'_>,
    shards: &dyn Shards,
    protocol: Protocol,
) -> Result<(SplitCommand, Vec<Part>), ErrorReply> {
    if shards.count() == 0 {
        return Err(NOT_SERVED);
    }
    let (combiner, parts) = if reads_streams(spec) {
        streams::begin(spec, args, shards)?
    } else if searches(spec, args) {
        search::begin(spec, args, shards)
    } else if routing(spec) == Routing::Split {
        keys::begin(spec, args, shards)?
    } else {
        everywhere::begin(spec, args, shards, protocol)?
    };
    Ok((
        SplitCommand {
            may_lag: false,
            version: RedisVersion::BASELINE,
            protocol,
            writes: spec.has(Flag::Write),
            combiner,
        },
        parts,
    ))
}

/// The whole command for one shard.
fn pass(shard: usize, args: &Args<'_>) -> Round {
    (Combiner::Pass, vec![Part::of(shard, &args.from(0))])
}

impl SplitCommand {
    /// Adds what the proxy says itself to INFO.
    pub(crate) fn add_page(&mut self, text: String) {
        if let Combiner::Info(page) = &mut self.combiner {
            *page = text;
        }
    }

    /// Whether a command of the class `AllShards` needs an answer of each shard. SCAN and INFO KEY ask one, and a search
    /// checks its parts by itself.
    pub(crate) fn needs_each_shard(&self) -> bool {
        !matches!(
            self.combiner,
            Combiner::Pass | Combiner::Scan | Combiner::Confirm(_) | Combiner::Search(_)
        )
    }

    /// Whether a shard has answered INFO before it had all of its data.
    pub(crate) fn is_premature(&self, reply: &[u8]) -> bool {
        matches!(self.combiner, Combiner::Info(_)) && info::is_loading(reply)
    }

    /// Whether the client waits for no other shard when one of them has answered this.
    pub(crate) fn is_enough(&self, reply: &[u8]) -> bool {
        matches!(self.combiner, Combiner::Streams(_)) && !is_nothing(reply)
    }

    /// Takes the replies to the parts that were asked last: for each part the bytes of all of its replies, in the order of
    /// the parts. Where a shard says MOVED, the part has to be asked again elsewhere first.
    pub(crate) fn next(&mut self, replies: Vec<Vec<u8>>) -> Next {
        let combiner = std::mem::replace(&mut self.combiner, Combiner::Pass);
        if let Combiner::Pass = combiner {
            return Next::Reply(replies.into_iter().next().unwrap_or_default());
        }
        // The parts of other combiners only read.
        let parts_write =
            self.writes && matches!(combiner, Combiner::Merge(_) | Combiner::Confirm(_));
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, self.protocol).with_version(self.version);
        match combiner.answer(&replies, &mut reply) {
            Ok(None) => {}
            Ok(Some((combiner, parts))) => {
                self.combiner = combiner;
                return Next::Ask(parts);
            }
            Err(mut error) => {
                if parts_write && replies.iter().any(|reply| retry_error(reply).is_none()) {
                    error = error.after_partial_write();
                }
                out.clear();
                ReplyWriter::new(&mut out, self.protocol).error(&error);
            }
        }
        Next::Reply(out)
    }
}

impl Combiner {
    fn answer(self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        match self {
            Combiner::Pass => unreachable!("the reply of one shard is passed on as it is"),
            Combiner::Confirm(text) => {
                raw::check_all(replies)?;
                reply.buffer().extend_from_slice(&text);
            }
            Combiner::Merge(merge) => merge.write(replies, reply)?,
            Combiner::Sets(sets) => return sets.answer(replies, reply),
            Combiner::Scored(sets) => return sets.answer(replies, reply),
            Combiner::Sketches(sketches) => return sketches.answer(replies, reply),
            Combiner::Search(search) => return search.answer(replies, reply),
            Combiner::Scan => scan::write(replies, reply)?,
            Combiner::RandomKey(draw) => draw.write(replies, reply)?,
            Combiner::Info(page) => info::write(replies, &page, reply)?,
            Combiner::MemoryStats => memory::write(replies, reply)?,
            Combiner::Report(report) => report.write(replies, reply)?,
            Combiner::Streams(streams) => streams.write(replies, reply)?,
        }
        Ok(None)
    }
}
