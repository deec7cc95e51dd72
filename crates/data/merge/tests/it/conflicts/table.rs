//! table: the rules and examples from which `docs/reference/conflicts.md` is made.

/// What all regions have run before, what A runs, what B runs later without having seen that, and the result.
pub(super) type Example = [&'static str; 4];

pub(super) const INTRODUCTION: &str = "
These are the rules of [regions](../guides/regions.md).
[The design](../internals/design/regions.md) explains how they work.

In a *global instance* every region takes writes, and sends them to the others afterwards.
Two writes *conflict* when each was made before its region had received the other.
All regions then end with the same data, by the rules on this page.
*Later* means later by the clocks of the regions; a write is always later than one that its region has received.

A test runs every row, and makes this page from `crates/data/merge/tests/it/conflicts/table.rs`.
`expire` and `evict` stand for a master that removes a key or a field by itself.
";

/// Title, rules, examples.
pub(super) const SECTIONS: &[(&str, &str, &[Example])] = &[
    (
        "Strings",
        "\
The latest write wins, and a removal is a write.
Removing a key or an element that the region does not have yet changes nothing.
APPEND, SETRANGE, SETBIT and BITFIELD count as writes of the whole string, so one of two conflicting ones is lost.
From 1 KiB on, a region sends only the changed bytes. After a conflict it sends the whole string, which takes one more round trip.
For a bitmap use a key in each region, and combine them with BITOP.
A condition such as NX is checked in the client's region only: a lock made with it does not hold across regions.
",
        &[
            ["", "SET k a", "SET k b", "k = b"],
            ["SET k old", "SET k a", "DEL k", "no key"],
            ["SET k old", "DEL k", "SET k b", "k = b"],
            ["", "SET k a", "DEL k", "k = a"],
            ["SET k old", "APPEND k +a", "APPEND k +b", "k = old+b"],
            ["SET k old", "SET k new", "SETRANGE k 0 b", "k = bld"],
        ],
    ),
    (
        "Counters",
        "\
Increments add up, in strings, fields and scores.
A write or a removal replaces the increments that its region has received, and no others.
Increments are exact to 17 decimals, and a score has the same bits in all regions.
A sum beyond 64 bits stays exact up to 1.7e21, and INCR refuses it until it is set again.
",
        &[
            ["SET k 10", "INCRBY k 1", "INCRBY k 2", "k = 13"],
            ["INCRBY k 10", "INCRBY k 1", "SET k 100", "k = 101"],
            ["INCRBY k 10", "SET k 100", "INCRBY k 2", "k = 102"],
            ["INCRBY k 10", "INCRBY k 1", "DEL k", "k = 1"],
            ["", "INCRBY k 1", "SET k text", "k = text"],
            ["", "INCRBYFLOAT k 0.1", "INCRBYFLOAT k 0.2", "k = 0.3"],
            ["", "INCRBY k 9223372036854775807", "INCRBY k 1", "k = 9223372036854775808"],
            ["HSET k f 10", "HINCRBY k f 1", "HINCRBY k f 2", "k = {f: 13}"],
            ["HINCRBY k f 10", "HINCRBY k f 1", "HDEL k f", "k = {f: 1}"],
            ["ZADD k 10 m", "ZINCRBY k 0.5 m", "ZINCRBY k 2 m", "k = {m: 12.5}"],
            ["ZINCRBY k 10 m", "ZINCRBY k 1 m", "ZADD k 100 m", "k = {m: 101}"],
            ["", "ZINCRBY k 1e21 m; ZINCRBY k 1e21 m", "", "k = {m: 2000000000000000000000}"],
        ],
    ),
    (
        "HyperLogLogs",
        "\
PFADD and PFMERGE give the union: each register takes its highest rank, and only raised registers are sent.
SET and DEL remove all that was added earlier, and a later PFADD replaces a text that is no HyperLogLog.
An element that raises no register in its region is not sent, so it does not outlast a conflicting DEL.
The bytes are the same in all regions, and Redis reads them, but `hll-sparse-max-bytes` does not apply.
",
        &[
            ["", "PFADD k a b", "PFADD k b c", "k = PFCOUNT 3"],
            ["PFADD k x", "PFADD k a", "PFADD k b", "k = PFCOUNT 3"],
            ["PFADD k x", "PFADD k a", "DEL k", "no key"],
            ["PFADD k x y", "DEL k", "PFADD k b", "k = PFCOUNT 1"],
            ["PFADD k x", "DEL k", "PFADD k x", "no key"],
            ["PFADD k x y", "evict k", "PFADD k b", "k = PFCOUNT 1"],
            ["PFADD from x y", "RENAME from k", "PFADD k b", "k = PFCOUNT 3"],
            ["", "PFADD k a", "SET k text", "k = text"],
            ["", "SET k text", "PFADD k b", "k = PFCOUNT 1"],
            ["", "PFADD k a", "INCRBY k 1", "k = PFCOUNT 1"],
        ],
    ),
    (
        "Hashes, sets and sorted sets",
        "\
Each field and each member takes its latest write.
DEL removes all that were written earlier.
So DEL, SREM, HDEL and ZREM also remove an earlier add that their region had not received: an add does not always win.
A removal is sent only if its region has the key or the element.
",
        &[
            ["", "HSET k f a g a", "HSET k f b", "k = {f: b, g: a}"],
            ["HSET k f old g old", "HSET k f a", "HDEL k f", "k = {g: old}"],
            ["HSET k f old", "HSET k g a", "DEL k", "no key"],
            ["HSET k f old", "DEL k", "HSET k g b", "k = {g: b}"],
            ["SADD k m", "SREM k m; SADD k a", "SADD k b", "k = {a, b}"],
            ["", "SADD k m", "SADD k m; SREM k m", "no key"],
            ["SADD k m", "SADD k a", "DEL k", "no key"],
            ["SADD k m x", "SADD k m", "SREM k m", "k = {x}"],
            ["SADD k m x", "SREM k m", "SADD k m", "k = {m, x}"],
            ["SADD k x", "SADD k m", "SREM k m", "k = {m, x}"],
            ["ZADD k 1 m", "ZADD k 3 m", "ZADD k 2 m", "k = {m: 2}"],
            ["ZADD k 1 m", "ZREM k m", "ZADD k 2 m", "k = {m: 2}"],
        ],
    ),
    (
        "Lists",
        "\
A list keeps every push, and later pushes are nearer to their end.
Pops, LREM, LTRIM and DEL remove the elements that their region had.
Two regions can pop the same element, so take the jobs of a queue in one region.
LINSERT removes the elements on its shorter side and pushes them again, so in a conflict these may appear twice.
",
        &[
            ["RPUSH k x", "RPUSH k a", "RPUSH k b", "k = [x, a, b]"],
            ["RPUSH k x", "LPUSH k a", "LPUSH k b", "k = [b, a, x]"],
            ["RPUSH k x x y", "LPOP k", "LPOP k", "k = [x, y]"],
            ["RPUSH k x y", "LPUSH k a", "LPOP k", "k = [a, y]"],
            ["RPUSH k x y", "RPUSH k a", "DEL k", "k = [a]"],
            ["RPUSH k x y z", "LPUSH k a", "LTRIM k 0 1", "k = [a, x, y]"],
            ["RPUSH k x y x z", "RPUSH k x", "LREM k 0 x", "k = [y, z, x]"],
            ["RPUSH k x y", "LPOP k; LSET k 0 a", "LSET k 1 b", "k = [b]"],
            ["RPUSH k x y", "LPOP k", "LSET k 0 b", "k = [y]"],
            ["RPUSH k x y z", "LINSERT k AFTER x a", "RPUSH k b", "k = [x, a, y, z, b]"],
            ["RPUSH k x y z", "LINSERT k AFTER x a", "LINSERT k AFTER x b", "k = [x, b, x, a, y, z]"],
        ],
    ),
    (
        "Streams",
        "\
A stream keeps every entry, in the order of the IDs.
With `*`, each region gives out IDs of its own: the sequence number modulo 16 is the number of the region.
If clients choose the same ID, the later entry wins.
XDEL and XTRIM remove the entries that their region had, and DEL all that were added earlier.
XREAD skips an entry from another region if the client has already read a higher ID. A consumer group does not.
XSETID is not sent.
",
        &[
            ["", "XADD k * f a", "XADD k * f b", "k = {1000001-0: a, 1000002-1: b}"],
            ["", "XADD k 2-0 f a", "XADD k 1-0 f b", "k = {1-0: b, 2-0: a}"],
            ["", "XADD k 1-0 f a", "XADD k 1-0 f b", "k = {1-0: b}"],
            ["XADD k 1-0 f x", "XDEL k 1-0", "XADD k 2-0 f b", "k = {2-0: b}"],
            ["XADD k 1-0 f x", "XADD k 2-0 f a", "XTRIM k MAXLEN 0", "k = {2-0: a}"],
            ["XADD k 1-0 f x", "XADD k 2-0 f a", "DEL k", "no key"],
        ],
    ),
    (
        "Consumer groups",
        "\
Regions share the groups of a stream, and which entries are *done* for each group.
An entry is done after XACK, a read with NOACK, or XGROUP DELCONSUMER of its consumer.
All other entries are *open*, and [each region delivers them](../guides/regions.md#consumer-groups).
Consumers and deliveries are not sent.

Of XGROUP CREATE, SETID and DESTROY the latest wins, and DEL removes the groups that were created or set earlier.
CREATE and SETID decide only for the entries that their region had, and a later acknowledgement wins against them.
The examples show each group with its open entries.
",
        &[
            ["", "XGROUP CREATE k g $ MKSTREAM", "XADD k 1-0 f b", "k = {1-0: b} (g: 1-0)"],
            ["XADD k 1-0 f x; XADD k 2-0 f y; XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >; XACK k g 2-0", "", "k = {1-0: x, 2-0: y} (g: 1-0)"],
            ["XADD k 1-0 f x; XADD k 2-0 f y; XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >; XACK k g 1-0", "XREADGROUP GROUP g c STREAMS k >; XACK k g 2-0", "k = {1-0: x, 2-0: y} (g: none)"],
            ["XGROUP CREATE k g 0 MKSTREAM", "XADD k 1-0 f a", "XADD k 2-0 f b; XREADGROUP GROUP g c NOACK STREAMS k >", "k = {1-0: a, 2-0: b} (g: 1-0)"],
            ["", "XADD k 1-0 f a", "XADD k 2-0 f b; XGROUP CREATE k g $", "k = {1-0: a, 2-0: b} (g: 1-0)"],
            ["", "XGROUP CREATE k g 0 MKSTREAM; XADD k 1-0 f a; XREADGROUP GROUP g c NOACK STREAMS k >", "XGROUP CREATE k g 0 MKSTREAM", "k = {1-0: a} (g: none)"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "XREADGROUP GROUP g c NOACK STREAMS k >", "XGROUP SETID k g 0", "k = {1-0: x} (g: 1-0)"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "XGROUP SETID k g 0", "XREADGROUP GROUP g c NOACK STREAMS k >", "k = {1-0: x} (g: none)"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "XGROUP DESTROY k g", "XREADGROUP GROUP g c NOACK STREAMS k >", "k = {1-0: x}"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "XGROUP DESTROY k g", "XGROUP SETID k g $", "k = {1-0: x} (g: none)"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "DEL k", "XREADGROUP GROUP g c NOACK STREAMS k >", "no key"],
            ["XADD k 1-0 f x; XGROUP CREATE k g 0", "DEL k", "XADD k 2-0 f b", "k = {2-0: b}"],
            ["XADD k 1-0 f x; XADD k 2-0 f y; XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >; XACK k g 2-0; RENAME k to", "", "to = {1-0: x, 2-0: y} (g: 1-0)"],
        ],
    ),
    (
        "JSON documents",
        "\
The latest write wins for the whole document, also if the two writes have changed different paths.
As for strings, a region sends only the change of a long document, and the whole document after a conflict.
Keep values that several regions change in separate keys, or in a hash.
",
        &[
            ["", "JSON.SET k $ [1]", "JSON.SET k $ [2]", "k = [2]"],
            ["JSON.SET k $ [0,0]", "JSON.SET k $[0] 1", "JSON.SET k $[1] 2", "k = [0,2]"],
            ["JSON.SET k $ [0,0]", "DEL k", "JSON.SET k $[1] 2", "k = [0,2]"],
        ],
    ),
    (
        "Types",
        "\
The latest write decides the type.
Everything is removed that was written before the latest write of another type.
A series of increments by one region counts as one write, at the time of its first.
",
        &[
            ["", "SET k a", "RPUSH k b", "k = [b]"],
            ["", "RPUSH k a", "SET k b", "k = b"],
            ["", "INCRBY k 1", "SADD k b", "k = {b}"],
            ["HSET k f old", "DEL k; SADD k a", "HSET k g b", "k = {g: b}"],
        ],
    ),
    (
        "Expiry and eviction",
        "\
Of two deadlines for a key or a field, that of the later command wins, even if it is the shorter one.
SET, HSET and PERSIST count as such commands.
A removal does not: a counter or an element that outlasts a DEL, a flush, an expiry or an eviction keeps its deadline.
A deadline is an absolute time, which each region reads by its own clock.

A key that expires or is evicted in one region is removed in all.
That removal loses against every write that is later than what the region had.
A due key is hidden at once, and [freed](../guides/region-failures.md#when-a-region-is-away) when the other regions have confirmed its deadline.
If a region was not waited for and had extended the deadline, that region writes the key again.
So EXPIRE in time saves a key, unless the key was evicted, or a client has written to the key where it was due.
A command that finds the key due and writes nothing, such as EXPIRE or DEL, sends nothing.
",
        &[
            ["SET k v", "EXPIRE k 100", "EXPIRE k 10", "k = v (TTL 10)"],
            ["SET k v", "EXPIRE k 10", "EXPIRE k 100", "k = v (TTL 100)"],
            ["SET k v EX 10", "EXPIRE k 100", "PERSIST k", "k = v"],
            ["SET k v EX 100", "PERSIST k", "EXPIRE k 10", "k = v (TTL 10)"],
            ["SET k v", "EXPIRE k 100", "SET k b", "k = b"],
            ["SET k v", "SET k a", "EXPIRE k 10", "k = a (TTL 10)"],
            ["", "INCRBY k 1; EXPIRE k 60", "INCRBY k 1", "k = 2 (TTL 60)"],
            ["SET k v EX 10", "SET k a", "expire k", "k = a"],
            ["SET k v EX 10", "PERSIST k", "expire k", "k = v"],
            ["SET k v EX 10", "PERSIST k", "evict k", "no key"],
            ["SET k v EX 10", "EXPIRE k 100", "expire k; SET k b", "k = b"],
            ["RPUSH k x y; EXPIRE k 10", "EXPIRE k 100", "expire k", "k = [x, y] (TTL 100)"],
            ["HSET k f v; EXPIRE k 10", "HSET k g a; PERSIST k", "expire k", "k = {f: v, g: a}"],
            ["XADD k 1-0 f x; XGROUP CREATE k g $; XADD k 2-0 f y; EXPIRE k 10", "PERSIST k", "expire k", "k = {1-0: x, 2-0: y} (g: 2-0)"],
            ["HSET k f v; HEXPIRE k 10 FIELDS 1 f", "HEXPIRE k 100 FIELDS 1 f", "expire k f", "k = {f: v (TTL 100)}"],
            ["SET k 5 EX 10", "INCRBY k 1", "expire k", "k = 1 (TTL 10)"],
            ["SET k 5 EX 10", "INCRBY k 1", "DEL k", "k = 1 (TTL 10)"],
            ["SET k 5", "EXPIRE k 10; INCRBY k 1", "DEL k", "k = 1 (TTL 10)"],
            ["SET k 5", "EXPIRE k 10; INCRBY k 1", "DEL k; SET k 7", "k = 8"],
            ["RPUSH k x; EXPIRE k 10", "RPUSH k a", "DEL k", "k = [a] (TTL 10)"],
            ["SADD k m; EXPIRE k 10", "DEL k", "SADD k b", "k = {b} (TTL 10)"],
            ["SADD k m; EXPIRE k 10", "FLUSHDB", "SADD k b", "k = {b} (TTL 10)"],
            ["SADD k m; EXPIRE k 10", "EXPIRE k 100", "DEL k; SADD k b", "k = {b}"],
            ["HSET k f 5; HEXPIRE k 10 FIELDS 1 f", "HINCRBY k f 1", "DEL k", "k = {f: 1 (TTL 10)}"],
            ["SADD k m; EXPIRE k 10", "expire k; SADD k a", "", "k = {a}"],
            ["HSET k f old", "HSET k g a", "evict k", "k = {g: a}"],
            ["HSET k f v", "HEXPIRE k 10 FIELDS 1 f", "HSET k f b", "k = {f: b}"],
            ["HSET k f 1", "HEXPIRE k 10 FIELDS 1 f", "HINCRBY k f 1", "k = {f: 2 (TTL 10)}"],
            ["HSET k f v; HEXPIRE k 10 FIELDS 1 f", "HSET k f a", "expire k f", "k = {f: a}"],
        ],
    ),
    (
        "Whole keys and databases",
        "\
RENAME, COPY, MOVE, RESTORE and the commands that store a result remove their target and write the value there.
The whole value is sent.
A conflicting write stays with the name that it used.

FLUSHDB and FLUSHALL remove all that was written earlier, in all regions.
They may also remove later increments of a region that had not received the flush yet.
",
        &[
            ["SET k old", "RENAME k to", "SET k b", "k = b; to = old"],
            ["HSET k f old", "HSET k g a", "RENAME k to", "to = {f: old}"],
            ["SET k 10", "INCRBY k 1", "RENAME k to", "k = 1; to = 10"],
            ["SADD k m", "COPY k to", "SADD to b", "k = {m}; to = {b, m}"],
            ["SADD k m", "SADD to a", "RENAME k to", "to = {a, m}"],
            ["SET k old", "SET a 1; RPUSH l a; INCRBY n 1", "FLUSHALL", "no key"],
            ["SET k old; RPUSH l x", "FLUSHDB", "SET b 1; RPUSH l b", "b = 1; l = [b]"],
        ],
    ),
    (
        "Transactions, scripts and functions",
        "\
MULTI and scripts run in the client's region, and other regions receive their writes.
The writes to one slot become visible there together.
Each write follows its own rule, so one may win and another lose.
WATCH sees a write of another region only after it has arrived.

Loaded scripts and published messages stay in their region.
So do changes of [functions and indexes](../guides/regions.md#functions-and-indexes) after a join: make them in each region.
",
        &[
            ["", "SET x a; SET y a", "SET y b", "x = a; y = b"],
            ["SET x 10; SET y 0", "INCRBY x -3; INCRBY y 3", "INCRBY x -4; INCRBY y 4", "x = 3; y = 7"],
        ],
    ),
];

pub(super) const RETURN_RULES: &str = "\
A region that [joins again](../guides/region-failures.md#when-a-region-is-away) copies the data of the others.
They no longer know when they wrote, so its unsent writes replace nothing of that data, even if they are later.
It makes again its increments, pushes, PFADDs and XACKs.
So it does with the keys, fields, members, entries and consumer groups that the others do not have.
So a key that it wrote returns even if another region has removed that key meanwhile.
It does not make again its removals, pops, flushes, or new values and deadlines for what the others have.
For each key with such a write it sets its own value aside in a file, or a DEL if it had removed the key.
";

/// What all regions have run before, what the region that is shut out runs, what the others run, and the result.
/// Then whether the region sets its value aside.
pub(super) const RETURNS: &[(Example, bool)] = &[
    (["SET k old", "SET k away", "SET k new", "k = new"], true),
    (["SET k old", "DEL k", "SET k new", "k = new"], true),
    (["SET k old", "DEL k", "", "k = old"], true),
    (["SET k old", "EXPIRE k 100", "SET k new", "k = new"], true),
    (["SET k old", "EXPIRE k 100", "DEL k", "no key"], true),
    (["SET k old", "SET k same", "SET k same", "k = same"], false),
    (["", "SET k away EX 100", "", "k = away (TTL 100)"], false),
    (["SET k old", "SET k away", "DEL k", "k = away"], false),
    (["SET k 10", "INCRBY k 1", "INCRBY k 2", "k = 13"], false),
    (["SET k 10", "INCRBY k 1", "SET k text", "k = text"], true),
    (["SET k 10 EX 100", "INCRBY k 1", "DEL k", "k = 1 (TTL 100)"], false),
    (
        ["HSET k f 5; HEXPIRE k 100 FIELDS 1 f", "HINCRBY k f 1", "DEL k", "k = {f: 1 (TTL 100)}"],
        false,
    ),
    (["", "INCRBY k 1; EXPIRE k 10", "INCRBY k 2", "k = 2"], true),
    (["PFADD k x", "PFADD k a", "PFADD k b", "k = PFCOUNT 3"], false),
    (["PFADD k x", "PFADD k a", "SET k text", "k = text"], true),
    (["RPUSH k x", "RPUSH k a", "RPUSH k b", "k = [x, b, a]"], false),
    (["RPUSH k x y", "LPOP k", "", "k = [x, y]"], true),
    (["", "RPUSH k a", "SET k new", "k = new"], true),
    (["HSET k f old", "HSET k f away g away", "HSET k f new", "k = {f: new, g: away}"], true),
    (
        ["HSET k f v", "HSET k g v; HEXPIRE k 100 FIELDS 1 g", "", "k = {f: v, g: v (TTL 100)}"],
        false,
    ),
    (["HSET k f v", "HEXPIRE k 100 FIELDS 1 f", "HSET k f new", "k = {f: new}"], true),
    (["SADD k m n", "SREM k m; SADD k a", "", "k = {a, m, n}"], true),
    (["XADD k 1-0 f x", "XADD k 2-0 f a", "XADD k 3-0 f b", "k = {1-0: x, 2-0: a, 3-0: b}"], false),
    (
        [
            "XADD k 1-0 f x; XGROUP CREATE k g 0",
            "XADD k 3-0 f a; XREADGROUP GROUP g c NOACK STREAMS k >",
            "XADD k 2-0 f b",
            "k = {1-0: x, 2-0: b, 3-0: a} (g: 2-0)",
        ],
        false,
    ),
    (
        [
            "XADD k 1-0 f x",
            "XADD k 3-0 f a; XGROUP CREATE k g $",
            "XADD k 2-0 f b",
            "k = {1-0: x, 2-0: b, 3-0: a} (g: 2-0)",
        ],
        false,
    ),
    (
        [
            "XGROUP CREATE k g 0 MKSTREAM",
            "XADD k 1-0 f a; XREADGROUP GROUP g c NOACK STREAMS k >",
            "XADD k 1-0 f b",
            "k = {1-0: b} (g: 1-0)",
        ],
        true,
    ),
    (
        ["XADD k 1-0 f x; XGROUP CREATE k g 0", "XGROUP SETID k g $", "", "k = {1-0: x} (g: 1-0)"],
        true,
    ),
];
