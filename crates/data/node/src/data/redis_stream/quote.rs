//! Commands that replicas of Redis hear in their own words.
//!
//! Most effects are one command of Redis each. Some commands are several effects here, or one that looks like another command;
//! Redis sends them as they were said, and so do we, as they give the same everywhere: no chance, no clock, no arithmetic that differs
//! between C libraries (why GEOSEARCHSTORE is not among them), no listing of what only this node can know.

use catalog::Args;

/// Whether the command of this name (lower case, `container|subcommand`) is sent as it was said.
pub(crate) fn is_quoted(name: &str, args: &Args<'_>) -> bool {
    if name == "bitop" {
        // Valkey, and Redis before 8.2, know no other operation.
        return ["and", "or", "xor", "not"].iter().any(|operation| args.is(1, operation));
    }
    if matches!(name, "zinterstore" | "zunionstore") {
        // Valkey, and Redis before 8.8, lack AGGREGATE COUNT.
        return !(4..args.len()).any(|at| args.is(at - 1, "aggregate") && args.is(at, "count"));
    }
    if matches!(name, "xgroup|create" | "xgroup|setid") {
        // Redis would refuse a missing key, or take another position for `$`, if the key is a change feed.
        return !args.key(2).starts_with(protocol::feeds::KEY_PREFIX.as_bytes());
    }
    matches!(
        name,
        "bitfield"
            | "copy"
            | "decrby"
            | "del"
            | "hdel"
            | "hincrby"
            | "hmset"
            | "hsetnx"
            | "incrby"
            | "linsert"
            | "lpushx"
            | "lrem"
            | "lset"
            | "ltrim"
            | "mset"
            | "msetnx"
            | "pfadd"
            | "pfmerge"
            | "renamenx"
            | "rpushx"
            | "sadd"
            | "sdiffstore"
            | "setbit"
            | "setnx"
            | "sinterstore"
            | "smove"
            | "sort"
            | "srem"
            | "sunionstore"
            | "unlink"
            | "xdel"
            | "xsetid"
            | "zadd"
            | "zdiffstore"
            | "zincrby"
            | "zpopmax"
            | "zpopmin"
            | "zrangestore"
            | "zrem"
            | "zremrangebylex"
            | "zremrangebyrank"
            | "zremrangebyscore"
    )
}
