//! Commands that all shards carry out.

use base::number::parse_i64;
use catalog::{Args, CommandSpec, Group};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::merge::Merge;
use super::reports::Report;
use super::{Combiner, NOT_SERVED, Part, Round, Shards, scan};

/// Entries that SLOWLOG GET and ACL LOG show when they are not told how many.
const ENTRIES_DEFAULT: usize = 10;

pub(super) fn begin(
    spec: &CommandSpec,
    args: &Args<'_>,
    shards: &dyn Shards,
    protocol: Protocol,
) -> Result<Round, ErrorReply> {
    let combiner = match spec.name {
        "scan" => return Ok(scan::begin(args, shards)),
        "randomkey" => return Ok(scan::begin_random_key(shards)),
        "info" if args.len() == 3 && args.is(1, "KEY") => {
            return info_key(args, shards, protocol);
        }
        "info" => Combiner::Info(String::new()),
        "memory|stats" => Combiner::MemoryStats,
        "keys" => Combiner::Merge(Merge::Join),
        "ft._list" | "pubsub|channels" | "pubsub|shardchannels" => Combiner::Merge(Merge::Distinct),
        // The shard that has written the first rows has the cursor.
        "ft.cursor|del" => Combiner::Merge(Merge::OneSuccess),
        // A new shard lacks the definitions until its first slots arrive.
        "ft.aliaslist" => Combiner::Merge(Merge::OneSuccess),
        _ if spec.group == Group::Search => Combiner::Merge(Merge::Completes),
        "commandlog|len" | "dbsize" | "latency|reset" | "slowlog|len" => {
            Combiner::Merge(Merge::Sum)
        }
        "pubsub|numsub" | "pubsub|shardnumsub" => Combiner::Merge(Merge::Subscribers),
        // Clients listen to a pattern at every shard.
        "pubsub|numpat" => Combiner::Merge(Merge::Greatest),
        // A script that one shard has comes to the others when they need it.
        "script|exists" => Combiner::Merge(Merge::Greatest),
        "lastsave" | "wait" | "waitaof" => Combiner::Merge(Merge::Least),
        "function|kill" | "script|kill" | "script|show" => Combiner::Merge(Merge::OneSuccess),
        "acl|log" if args.get(2).is_none_or(|word| !word.eq_ignore_ascii_case(b"RESET")) => {
            Combiner::Report(Report::Denials { count: entries(args) })
        }
        "hotkeys|get" => Combiner::Report(Report::Recordings),
        "commandlog|get" | "slowlog|get" => {
            Combiner::Report(Report::SlowCommands { count: entries(args) })
        }
        "function|stats" => Combiner::Report(Report::Running),
        "latency|histogram" => Combiner::Report(Report::Histograms),
        "latency|history" => Combiner::Report(Report::History),
        "latency|latest" => Combiner::Report(Report::Latest),
        "latency|doctor" | "latency|graph" | "memory|doctor" | "memory|malloc-stats" => {
            Combiner::Report(Report::Texts)
        }
        // FLUSHALL, SCRIPT LOAD, CONFIG RESETSTAT, BGSAVE: all do the same, or one has failed.
        _ => Combiner::Merge(Merge::First),
    };
    let words = args.from(0);
    Ok((combiner, (0..shards.count()).map(|shard| Part::of(shard, &words)).collect()))
}

/// How many entries are asked for; -1 is all. The shards refuse what is no number.
fn entries(args: &Args<'_>) -> usize {
    match args.get(2).map(parse_i64) {
        None => ENTRIES_DEFAULT,
        Some(Some(-1)) => usize::MAX,
        Some(count) => count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0),
    }
}

/// `INFO KEY key`: where a key is. The shard is asked whether the user may use INFO.
fn info_key(args: &Args<'_>, shards: &dyn Shards, protocol: Protocol) -> Result<Round, ErrorReply> {
    let slot = shards.slot_of(args.key(2));
    let shard = shards.of(slot).ok_or(NOT_SERVED)?;
    let text = format!("slot:{}\r\nnode_index:{shard}\r\n", slot.get());
    let mut reply = Vec::new();
    ReplyWriter::new(&mut reply, protocol).verbatim("txt", text.as_bytes());
    Ok((Combiner::Confirm(reply), vec![Part::of(shard, &args.from(0))]))
}
