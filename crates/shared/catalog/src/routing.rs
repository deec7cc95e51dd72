//! Where a command is carried out in an instance with several shards.
//!
//! ```text
//!   keys, flags and tips of the table --.
//!                                        +--> Routing, looked up by id
//!   names, where the table says nothing -'
//! ```
//!
//! Invariants
//! - Every command of the table has a class that somebody thought about: a test fails for a new one.

use std::sync::LazyLock;

use base::number::{parse_cursor, parse_i64};
use base::{Grouping, Slot};
use wire::resp::reply::ErrorReply;

use crate::spec::{Category, CommandSpec, Flag, Group};
use crate::{Args, COMMANDS, find, find_subcommand};

/// Which shards a command needs, as a proxy sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Routing {
    /// The shard that has its keys, which must be in one slot. PUBLISH and SPUBLISH have a channel in place of a key.
    OneSlot,
    /// Each shard gets the part with its keys, and the replies are merged.
    Split,
    /// Every shard answers, and the replies are merged.
    AllShards,
    /// All shards would say the same, or the question is about one node.
    AnyShard,
    /// It is about the client's connection.
    Connection,
    /// It leaves something behind at the shard, or waits there: it needs a connection of its own, or the proxy keeps the
    /// books. XREAD and XREADGROUP do so only with BLOCK.
    Session,
    /// Neither proxies nor nodes of several shards do it. The error, code first, says what to use.
    Refused(&'static str),
}

/// What an instance with one shard says to commands of Redis Cluster. So does a proxy, which looks like one.
pub const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

const MASTERS: &str =
    "ERR clients cannot choose the masters of a cluster. Use: pollux instance failover NAME";
const NODES: &str = "ERR clients cannot change the nodes of a cluster. Use: pollux instance scale NAME \
                     --shards N, or --replicas N";
const SLOTS: &str =
    "ERR clients cannot move the slots of a cluster. Use: pollux instance scale NAME --shards N";
const HISTORY: &str = "ERR an instance with several shards has no single history to follow. Use: \
                       pollux instance set NAME --edition standard";
const MIGRATE: &str = "ERR MIGRATE is not available in a cluster. Use: DUMP here and RESTORE there, or \
                       pollux instance create NAME --from FILE";
const SHUTDOWN: &str = "ERR clients cannot stop an instance with several shards, as its agents start the \
                        nodes again. Use: pollux instance delete NAME, which keeps its data for 7 days";

static CLASSES: LazyLock<Vec<Routing>> = LazyLock::new(|| {
    let class = |spec| considered(spec).expect("a test looks at every command");
    COMMANDS.iter().map(class).collect()
});

/// The class of a command or subcommand.
#[inline]
pub fn routing(spec: &CommandSpec) -> Routing {
    CLASSES[spec.id.index()]
}

/// `None`: neither the table nor a name says anything.
fn considered(spec: &CommandSpec) -> Option<Routing> {
    // A container without a subcommand is COMMAND, or wrong: any shard can say so.
    if spec.is_container() || spec.short_name() == "help" {
        return Some(Routing::AnyShard);
    }
    let named = by_name(spec.name);
    if named.is_some() {
        return named;
    }
    let asks = |policy: &str| spec.tips.contains(&policy);
    if spec.has(Flag::Blocking) || spec.categories.contains(Category::Transaction) {
        Some(Routing::Session)
    } else if asks("request_policy:multi_shard") {
        Some(Routing::Split)
    } else if !spec.keys.is_empty() {
        Some(Routing::OneSlot)
    } else if asks("request_policy:all_shards") || asks("request_policy:all_nodes") {
        Some(Routing::AllShards)
    } else {
        None
    }
}

/// What the table does not know, or says of a cluster whose nodes have nobody above them.
fn by_name(name: &str) -> Option<Routing> {
    Some(match name {
        "msetnx" | "pfcount" | "pfmerge" => Routing::Split,
        "sdiff" | "sdiffstore" | "sinter" | "sintercard" | "sinterstore" | "sunion"
        | "sunionstore" => Routing::Split,
        "zdiff" | "zdiffstore" | "zinter" | "zintercard" | "zinterstore" | "zunion"
        | "zunionstore" => Routing::Split,
        // They name a slot.
        "cluster|countkeysinslot" | "cluster|getkeysinslot" => Routing::Split,

        "acl|log" | "bgrewriteaof" | "bgsave" | "lastsave" | "save" | "scan" | "swapdb" => {
            Routing::AllShards
        }
        "script|show" => Routing::AllShards,
        "ft.sugadd" | "ft.sugdel" | "ft.sugget" | "ft.suglen" => Routing::OneSlot,
        // Each shard has all definitions, and indexes its own keys.
        _ if name.starts_with("ft.") => Routing::AllShards,
        _ if name.starts_with("hotkeys|") => Routing::AllShards,
        "publish" => Routing::OneSlot,
        // Subscribers are wherever their connection is.
        "pubsub|channels"
        | "pubsub|numpat"
        | "pubsub|numsub"
        | "pubsub|shardchannels"
        | "pubsub|shardnumsub" => Routing::AllShards,

        // Parameters and users belong to the instance: whichever node is told has them changed everywhere.
        "config|get" | "config|set" => Routing::AnyShard,
        _ if name.starts_with("acl|") => Routing::AnyShard,
        "debug" | "function|dump" | "function|list" | "lolwut" | "pfselftest" | "role" | "time" => {
            Routing::AnyShard
        }
        _ if name.starts_with("command|") || name.starts_with("module|") => Routing::AnyShard,
        "cluster|count-failure-reports"
        | "cluster|info"
        | "cluster|keyslot"
        | "cluster|links"
        | "cluster|myid"
        | "cluster|myshardid"
        | "cluster|nodes"
        | "cluster|replicas"
        // The config servers have stored the map.
        | "cluster|saveconfig"
        | "cluster|shards"
        | "cluster|slaves"
        | "cluster|slots" => Routing::AnyShard,

        "client|caching" | "client|getredir" | "client|tracking" | "client|trackinginfo" => {
            Routing::Session
        }
        "monitor" | "psubscribe" | "punsubscribe" | "ssubscribe" | "subscribe" | "sunsubscribe"
        | "unsubscribe" => Routing::Session,
        // Scripts that follow on this connection must not run for real.
        "script|debug" => Routing::Session,

        _ if name.starts_with("client|") => Routing::Connection,
        "asking" | "auth" | "echo" | "hello" | "ping" | "quit" | "readonly" | "readwrite"
        | "reset" | "select" => Routing::Connection,

        "cluster|failover" | "failover" => Routing::Refused(MASTERS),
        "cluster|forget" | "cluster|meet" | "cluster|replicate" | "cluster|reset" | "replicaof"
        | "slaveof" => Routing::Refused(NODES),
        "cluster|addslots"
        | "cluster|addslotsrange"
        | "cluster|bumpepoch"
        | "cluster|delslots"
        | "cluster|delslotsrange"
        | "cluster|flushslots"
        | "cluster|set-config-epoch"
        | "cluster|setslot" => Routing::Refused(SLOTS),
        "psync" | "replconf" | "sync" => Routing::Refused(HISTORY),
        "migrate" => Routing::Refused(MIGRATE),
        "shutdown" => Routing::Refused(SHUTDOWN),
        _ => return None,
    })
}

/// A proxy adds these words after the cursor when it scans all shards. The shard then stops at the first slot that it does not serve,
/// and returns the cursor of that slot, so that the proxy can ask the shard that has it.
pub const ACROSS_SHARDS: [&[u8]; 2] = [b"ACROSS", b"SHARDS"];

/// The slot in which such a SCAN continues: the shard of this slot must answer it. `None` for any other command.
pub fn slot_of_scan(spec: &CommandSpec, args: &Args<'_>) -> Option<Slot> {
    let is_one = spec.name == "scan" && args.iter_from(2).take(2).eq(ACROSS_SHARDS);
    parse_cursor(args.get(1).filter(|_| is_one)?).and_then(Slot::of_cursor)
}

/// A proxy searches in rounds. The request of a round is `COMMAND marker count message... arguments...`, and the proxy does not
/// read the messages. See `docs/internals/design/search.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchRound {
    /// Each shard replies with its part, as a string. If a query has scores and no messages, the shard replies with an array
    /// instead, which holds its counts of words. The proxy then repeats the round with all counts.
    Part,
    /// One shard gets all parts, and writes the client's reply.
    Finish,
}

/// The parts of a search do not cover each slot exactly once. The proxy begins again.
pub const PARTS_DO_NOT_FIT: ErrorReply =
    ErrorReply::new("ERR slots were moving during this query. Repeat the query");

/// The proxy begins again after this error too, because FT.ALTER reaches the shards one by one.
pub const DEFINITIONS_DIFFER: ErrorReply = ErrorReply::new(
    "ERR the shards have different definitions of this index. Drop the index, and create the index again",
);

/// A node answers a proxy's FT.CURSOR READ with an array of this word and a command, if the next page needs all shards.
/// The proxy runs that command in rounds, and sends the parts back to that node.
pub const CONTINUE_CURSOR: &[u8] = b"\0continue";

impl SearchRound {
    /// No index has a name with a zero byte.
    pub fn marker(self) -> &'static [u8] {
        match self {
            SearchRound::Part => b"\0part",
            SearchRound::Finish => b"\0finish",
        }
    }

    /// The round and its messages. The client's arguments follow the messages.
    pub fn of<'a>(args: &Args<'a>) -> Option<(SearchRound, Vec<&'a [u8]>)> {
        let mut rounds = [SearchRound::Part, SearchRound::Finish].into_iter();
        let round = rounds.find(|round| args.get(1) == Some(round.marker()))?;
        let count = usize::try_from(parse_i64(args.get(2)?)?).ok()?;
        (count < args.len() - 3).then(|| (round, args.iter_from(3).take(count).collect()))
    }
}

/// Low bits of a cursor that clients do not get. The other 53 fit a double, in which JavaScript and Lua keep numbers.
const CURSOR_BITS_DROPPED: u32 = 9;

/// A cursor of SCAN as clients get it. It is rounded down, so no key is skipped.
pub fn short_cursor(full: u64) -> u64 {
    // 0 would end the scan.
    (full >> CURSOR_BITS_DROPPED).max(u64::from(full > 0))
}

/// A cursor of a client as nodes use it, and as [`ACROSS_SHARDS`] takes it. A number too large for a short cursor is a full one:
/// Pollux 0.2.0 gave those to clients.
pub fn full_cursor(cursor: u64) -> u64 {
    match cursor {
        0 | 1 => 0,
        _ if cursor >> f64::MANTISSA_DIGITS == 0 => cursor << CURSOR_BITS_DROPPED,
        _ => cursor,
    }
}

/// A command that is meant for one shard alone.
#[derive(Clone, Copy, Debug)]
pub struct ForOneShard {
    /// INFO, SCAN, MONITOR, or MEMORY with its subcommand.
    pub spec: &'static CommandSpec,
    /// Counted from 0, in the order of the routes.
    pub shard: usize,
}

/// Commands that managed services have beside those of Redis, and COMMAND does not show: `IINFO shard [section ...]`,
/// `ISCAN shard cursor ...`, `IMONITOR shard`, `IMEMORY shard subcommand ...`. The shard gets the name without its `I`, and
/// what stands behind the number, from argument 2 on. `None`: `args` are no such command.
pub fn for_one_shard(args: &Args<'_>, shards: usize) -> Option<Result<ForOneShard, ErrorReply>> {
    let (first, name) = args.key(0).split_first()?;
    let is_known = |command: &&CommandSpec| {
        matches!(command.name, "info" | "memory" | "monitor" | "scan")
            && first.eq_ignore_ascii_case(&b'i')
    };
    let command = find(name).filter(is_known)?;
    let subcommand = args.get(2).and_then(|word| find_subcommand(command, word));
    let spec = subcommand.unwrap_or(command);
    if args.len() < 2 || !spec.accepts(args.len() - 1) {
        return Some(Err(ErrorReply::wrong_arity(&format!("i{}", command.name))));
    }
    let number = parse_i64(args.key(1)).and_then(|number| usize::try_from(number).ok());
    let shard = number.filter(|number| *number < shards).ok_or_else(|| {
        let text = format!("ERR there are {shards} shards, and their numbers begin with 0");
        ErrorReply::from(text)
    });
    Some(shard.map(|shard| ForOneShard { spec, shard }))
}

/// The slot of a key or a channel that the command names. Channels and the cursors of CLUSTERSCAN are in no key group.
#[inline]
pub fn slot_of_name(spec: &CommandSpec, name: &[u8], grouping: &Grouping) -> Slot {
    match grouping.is_empty() || matches!(spec.group, Group::Pubsub | Group::Cluster) {
        true => Slot::of(name),
        false => grouping.slot_of(name),
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    #[test]
    fn every_command_was_considered() {
        let missing: Vec<&str> = COMMANDS
            .iter()
            .filter(|spec| considered(spec).is_none())
            .map(|spec| spec.name)
            .collect();
        assert!(missing.is_empty(), "give these a class in by_name: {missing:?}");
    }

    #[test]
    fn every_name_is_in_the_table() {
        let text = include_str!("routing.rs");
        let (_, names) = text.split_once("fn by_name").expect("it is in this file");
        let (names, _) = names.split_once("\n}\n").expect("a function ends");
        for name in names.split('"').skip(1).step_by(2).filter(|name| !name.ends_with(['|', '.'])) {
            assert!(crate::find_full(name.as_bytes()).is_some(), "{name}");
        }
    }

    #[test]
    fn classes() {
        let check = |names: &str, expect: Routing| {
            for name in names.split(' ') {
                let spec = crate::find_full(name.as_bytes()).expect(name);
                assert_eq!(routing(spec), expect, "{name}");
            }
        };
        check(
            "get set lpush rename eval fcall xadd sort publish spublish object|encoding",
            Routing::OneSlot,
        );
        check("mget mset msetnx del exists unlink touch zunionstore pfcount", Routing::Split);
        check("dbsize keys flushall script|load function|load info scan wait", Routing::AllShards);
        check("time command command|docs config|get acl|setuser client|help", Routing::AnyShard);
        check("auth select hello client|list client|setname ping", Routing::Connection);
        check("multi exec watch blpop xread subscribe monitor client|tracking", Routing::Session);
        check("cluster|failover failover", Routing::Refused(MASTERS));
        check("psync", Routing::Refused(HISTORY));
    }

    #[test]
    fn refusals_say_what_to_use() {
        for spec in &COMMANDS {
            if let Routing::Refused(text) = routing(spec) {
                assert!(text.starts_with("ERR ") && text.contains(" Use: "), "{}", spec.name);
            }
        }
    }

    #[test]
    fn a_scan_over_all_shards_belongs_to_the_slot_of_its_cursor() {
        let check = |line: &str, expect: Option<u16>| {
            let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut text, &mut spans).expect("no quotes");
            let args = Args::new(&text, &spans);
            let spec = find(args.key(0)).expect("a command");
            assert_eq!(slot_of_scan(spec, &args).map(Slot::get), expect, "{line}");
        };
        check("SCAN 0 ACROSS SHARDS", Some(0));
        // Position 7 in slot 2.
        check("scan 562949953421319 ACROSS SHARDS COUNT 5", Some(2));
        check("SCAN 4611686018427387904 ACROSS SHARDS", None);
        check("SCAN x ACROSS SHARDS", None);
        check("SCAN 0 COUNT 5", None);
        check("SCAN 0", None);
        check("SSCAN 0 ACROSS SHARDS", None);
    }

    #[test]
    fn cursors_of_clients_fit_a_double_and_skip_nothing() {
        let last = Slot::new(16383).expect("a slot").cursor();
        for full in [1, 511, 512, 1023, 1 << 48, last, last + (1 << 48) - 1] {
            let short = short_cursor(full);
            assert!((1..1 << 53).contains(&short), "{full}");
            assert!(full - full_cursor(short) < 1024, "{full}");
            assert_eq!(Slot::of_cursor(full_cursor(short)), Slot::of_cursor(full));
        }
        assert_eq!((short_cursor(0), full_cursor(0), full_cursor(last)), (0, 0, last));
    }

    #[test]
    fn commands_for_one_shard() {
        let check = |line: &str, expect: Option<Result<(&str, usize), &str>>| {
            let (mut line, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut line, &mut spans).expect("no quotes");
            let found = for_one_shard(&Args::new(&line, &spans), 3);
            let found = found.map(|found| {
                found.map(|found| (found.spec.name, found.shard)).map_err(|error| error.to_string())
            });
            let expect = expect.map(|expect| expect.map_err(str::to_owned));
            assert_eq!(found, expect, "{line:?}");
        };
        check("IINFO 2 memory", Some(Ok(("info", 2))));
        check("iscan 0 0 COUNT 100", Some(Ok(("scan", 0))));
        check("IMONITOR 1", Some(Ok(("monitor", 1))));
        check("IMEMORY 1 STATS", Some(Ok(("memory|stats", 1))));
        let beyond = "ERR there are 3 shards, and their numbers begin with 0";
        check("IINFO 3", Some(Err(beyond)));
        check("IINFO x", Some(Err(beyond)));
        check("IINFO", Some(Err("ERR wrong number of arguments for 'iinfo' command")));
        check("ISCAN 1", Some(Err("ERR wrong number of arguments for 'iscan' command")));
        check("INFO 3", None);
        check("xinfo help", None);
        check("IGET 1", None);
    }
}
