//! table: the commands of the group "generic".

use crate::property::Property as P;
use crate::row::{
    ONE, at, behind, block, integer, key, one_of, pattern, row, somewhere, string, token,
    unix_time, up_to,
};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const CONDITION: Argument = one_of(
    "condition",
    &[token("nx", "NX"), token("xx", "XX"), token("gt", "GT"), token("lt", "LT")],
);
pub(super) const RESTORE_ARGUMENTS: &[Argument] = &[
    key("key", 0),
    integer("ttl"),
    string("serialized-value"),
    token("replace", "REPLACE").since("3.0.0").optional(),
    token("absttl", "ABSTTL").since("5.0.0").optional(),
    integer("seconds").token("IDLETIME").since("5.0.0").optional(),
    integer("frequency").token("FREQ").since("5.0.0").optional(),
];
pub(super) const RESTORE_COMPLEXITY: &str =
    "O(N) for N bytes of the payload. A sorted set of M members adds O(M log M).";
pub(super) const RESTORE_HISTORY: &[(&str, &str)] = &[
    ("3.0.0", "New option: REPLACE."),
    ("5.0.0", "New option: ABSTTL."),
    ("5.0.0", "New options: IDLETIME, FREQ."),
];
pub(super) const SCAN_COMPLEXITY: &str = "O(N) for N visited items, about COUNT in each call.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("copy", -3, &[F::Write, F::Denyoom], &[C::Keyspace])
        .properties(&[P::SpansDatabases])
        .keys(&[at(1, ONE, &[K::Ro, K::Access]), at(2, ONE, &[K::Ow, K::Update])])
        .docs(
            "6.2.0",
            "O(N) for N elements of the value.",
            "Duplicates a value under another key, also in another database.",
        )
        .arguments(&[
            key("source", 0),
            key("destination", 1),
            integer("destination-db").token("DB").optional(),
            token("replace", "REPLACE").optional(),
        ]),
    row("del", -2, &[F::Write], &[C::Keyspace])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Rm, K::Delete])])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "1.0.0",
            "O(N) for N keys. Large values are freed in the background.",
            "Removes keys, and counts those that existed.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("dump", 2, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs("2.6.0", "O(N) for N bytes of the value.", "Serializes a value for RESTORE.")
        .arguments(&[key("key", 0)]),
    row("exists", -2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro])])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs("1.0.0", "O(N) for N given keys.", "Counts how many of the given keys exist.")
        .history(&[("3.0.3", "Takes several keys.")])
        .arguments(&[key("key", 0).multiple()]),
    row("expire", -3, &[F::Write, F::Fast], &[C::Keyspace])
        .expiry_from(3)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("1.0.0", "O(1)", "Gives a key a TTL, in seconds from now.")
        .history(&[("7.0.0", "New conditions: NX, XX, GT, LT.")])
        .arguments(&[key("key", 0), integer("seconds"), CONDITION.since("7.0.0").optional()]),
    row("expireat", -3, &[F::Write, F::Fast], &[C::Keyspace])
        .expiry_from(3)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("1.2.0", "O(1)", "Gives a key an expiry time, as Unix time in seconds.")
        .history(&[("7.0.0", "New conditions: NX, XX, GT, LT.")])
        .arguments(&[
            key("key", 0),
            unix_time("unix-time-seconds"),
            CONDITION.since("7.0.0").optional(),
        ]),
    row("expiretime", 2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.0.0", "O(1)", "Reads a key's expiry time, as Unix time in seconds.")
        .arguments(&[key("key", 0)]),
    row("keys", 2, &[F::Readonly], &[C::Keyspace, C::Dangerous])
        .properties(&[P::Unordered])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .docs(
            "1.0.0",
            "O(N) for N keys in the database.",
            "Lists the keys that match a glob pattern. Prefer SCAN in a large database.",
        )
        .arguments(&[pattern("pattern")]),
    row("migrate", -6, &[F::Write, F::MovableKeys], &[C::Keyspace, C::Dangerous])
        .keys(&[
            at(3, ONE, &[K::Rw, K::Access, K::Delete]),
            behind("KEYS", -2, up_to(-1, 1, 0), &[K::Rw, K::Access, K::Delete, K::Incomplete]),
        ])
        .tips(&["nondeterministic_output"])
        .docs(
            "2.6.0",
            "O(N) for N bytes of the values, plus the time of the other server.",
            "Sends keys to another server, and removes them here when that server has them.",
        )
        .history(&[
            ("3.0.0", "New options: COPY, REPLACE."),
            ("3.0.6", "Takes several keys after KEYS."),
            ("4.0.7", "Can log in with a password."),
            ("6.0.0", "Can log in as a user."),
        ])
        .arguments(&[
            string("host"),
            integer("port"),
            one_of("key-selector", &[key("key", 0), token("empty-string", "")]),
            integer("destination-db"),
            integer("timeout"),
            token("copy", "COPY").since("3.0.0").optional(),
            token("replace", "REPLACE").since("3.0.0").optional(),
            one_of(
                "authentication",
                &[
                    string("auth").token("AUTH").display("password").since("4.0.7"),
                    block("auth2", &[string("username"), string("password")])
                        .token("AUTH2")
                        .since("6.0.0"),
                ],
            )
            .optional(),
            key("keys", 1).token("KEYS").display("key").since("3.0.6").optional().multiple(),
        ]),
    row("move", 3, &[F::Write, F::Fast], &[C::Keyspace])
        .properties(&[P::SpansDatabases])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Puts a key into another database, unless the key exists there.")
        .arguments(&[key("key", 0), integer("db")]),
    row("object", -2, &[], &[]).docs(
        "2.2.3",
        "That of the subcommand.",
        "Groups the subcommands that show how a value is kept and used.",
    ),
    row("object|encoding", 3, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(2, ONE, &[K::Ro])])
        .tips(&["nondeterministic_output"])
        .docs("2.2.3", "O(1)", "Names the form in which a value is kept in memory.")
        .arguments(&[key("key", 0)]),
    row("object|freq", 3, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(2, ONE, &[K::Ro])])
        .tips(&["nondeterministic_output"])
        .docs("4.0.0", "O(1)", "Reads the counter by which LFU eviction ranks a key.")
        .arguments(&[key("key", 0)]),
    row("object|help", 2, &[F::Loading, F::Stale], &[C::Keyspace]).docs(
        "6.2.0",
        "O(1)",
        "Lists the subcommands of OBJECT.",
    ),
    row("object|idletime", 3, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(2, ONE, &[K::Ro])])
        .tips(&["nondeterministic_output"])
        .docs("2.2.3", "O(1)", "Gives the seconds since a key was last used.")
        .arguments(&[key("key", 0)]),
    row("object|refcount", 3, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(2, ONE, &[K::Ro])])
        .tips(&["nondeterministic_output"])
        .docs("2.2.3", "O(1)", "Gives 1 for each existing key: values are not shared.")
        .arguments(&[key("key", 0)]),
    row("persist", 2, &[F::Write, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.2.0", "O(1)", "Takes a key's TTL away.")
        .arguments(&[key("key", 0)]),
    row("pexpire", -3, &[F::Write, F::Fast], &[C::Keyspace])
        .expiry_from(3)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.6.0", "O(1)", "Gives a key a TTL, in milliseconds from now.")
        .history(&[("7.0.0", "New conditions: NX, XX, GT, LT.")])
        .arguments(&[key("key", 0), integer("milliseconds"), CONDITION.since("7.0.0").optional()]),
    row("pexpireat", -3, &[F::Write, F::Fast], &[C::Keyspace])
        .expiry_from(3)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.6.0", "O(1)", "Gives a key an expiry time, as Unix time in milliseconds.")
        .history(&[("7.0.0", "New conditions: NX, XX, GT, LT.")])
        .arguments(&[
            key("key", 0),
            unix_time("unix-time-milliseconds"),
            CONDITION.since("7.0.0").optional(),
        ]),
    row("pexpiretime", 2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.0.0", "O(1)", "Reads a key's expiry time, as Unix time in milliseconds.")
        .arguments(&[key("key", 0)]),
    row("pttl", 2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs("2.6.0", "O(1)", "Gives the milliseconds that a key has left.")
        .history(&[("2.8.0", "A missing key gives -2.")])
        .arguments(&[key("key", 0)]),
    row("randomkey", 1, &[F::Readonly], &[C::Keyspace])
        .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
        .docs("1.0.0", "O(1)", "Picks one key of the database at random."),
    row("rename", 3, &[F::Write], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Ow, K::Update])])
        .docs("1.0.0", "O(1)", "Gives a key another name, and replaces a key of that name.")
        .arguments(&[key("key", 0), key("newkey", 1)]),
    row("renamenx", 3, &[F::Write, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Ow, K::Insert])])
        .docs("1.0.0", "O(1)", "Gives a key another name, unless that name is taken.")
        .history(&[("3.2.0", "Equal names give 0 instead of an error.")])
        .arguments(&[key("key", 0), key("newkey", 1)]),
    row("restore", -4, &[F::Write, F::Denyoom], &[C::Keyspace, C::Dangerous])
        .keys(&[at(1, ONE, &[K::Ow, K::Update])])
        .docs("2.6.0", RESTORE_COMPLEXITY, "Stores a payload of DUMP under a key.")
        .history(RESTORE_HISTORY)
        .arguments(RESTORE_ARGUMENTS),
    row("scan", -2, &[F::Readonly], &[C::Keyspace])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .docs(
            "2.8.0",
            SCAN_COMPLEXITY,
            "Gives the next keys of the database, and a cursor to go on with.",
        )
        .history(&[("6.0.0", "New filter: TYPE.")])
        .arguments(&[
            integer("cursor"),
            pattern("pattern").token("MATCH").optional(),
            integer("count").token("COUNT").optional(),
            string("type").token("TYPE").since("6.0.0").optional(),
        ]),
    row(
        "sort",
        -2,
        &[F::Write, F::Denyoom, F::MovableKeys],
        &[C::Set, C::SortedSet, C::List, C::Dangerous],
    )
    .properties(&[P::KeyPatterns])
    .keys(&[
        at(1, ONE, &[K::Ro, K::Access]),
        somewhere(&[K::Ro, K::Access])
            .notes("BY and GET build the names of keys from the elements."),
        somewhere(&[K::Ow, K::Update]).notes("The key after STORE has no fixed position."),
    ])
    .docs(
        "1.0.0",
        "O(N log N) for N elements.",
        "Orders the elements of a list, set or sorted set, and returns or stores them.",
    )
    .arguments(&[
        key("key", 0),
        pattern("by-pattern").found_by(1).token("BY").display("pattern").optional(),
        block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        pattern("get-pattern")
            .found_by(1)
            .token("GET")
            .display("pattern")
            .optional()
            .multiple()
            .repeats_token(),
        one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
        token("sorting", "ALPHA").optional(),
        key("destination", 2).token("STORE").optional(),
    ]),
    row(
        "sort_ro",
        -2,
        &[F::Readonly, F::MovableKeys],
        &[C::Set, C::SortedSet, C::List, C::Dangerous],
    )
    .properties(&[P::KeyPatterns])
    .keys(&[
        at(1, ONE, &[K::Ro, K::Access]),
        somewhere(&[K::Ro, K::Access])
            .notes("BY and GET build the names of keys from the elements."),
    ])
    .docs(
        "7.0.0",
        "O(N log N) for N elements.",
        "As SORT without STORE, so replicas accept this form.",
    )
    .arguments(&[
        key("key", 0),
        pattern("by-pattern").found_by(1).token("BY").display("pattern").optional(),
        block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        pattern("get-pattern")
            .found_by(1)
            .token("GET")
            .display("pattern")
            .optional()
            .multiple()
            .repeats_token(),
        one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
        token("sorting", "ALPHA").optional(),
    ]),
    row("touch", -2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro])])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "3.2.1",
            "O(N) for N given keys.",
            "Marks keys as used for eviction, and counts those that exist.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("ttl", 2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs("1.0.0", "O(1)", "Gives the seconds that a key has left.")
        .history(&[("2.8.0", "A missing key gives -2.")])
        .arguments(&[key("key", 0)]),
    row("type", 2, &[F::Readonly, F::Fast], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.0.0", "O(1)", "Names the type of a key's value.")
        .arguments(&[key("key", 0)]),
    row("unlink", -2, &[F::Write, F::Fast], &[C::Keyspace])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Rm, K::Delete])])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .docs(
            "4.0.0",
            "O(N) for N keys. Large values are freed in the background.",
            "The same as DEL.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("wait", 3, &[], &[C::Connection])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .docs(
            "3.0.0",
            "O(1)",
            "Waits until enough replicas have this connection's writes, or until a timeout.",
        )
        .arguments(&[integer("numreplicas"), integer("timeout")]),
    row("waitaof", 4, &[F::Noscript], &[C::Connection])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .docs(
            "7.2.0",
            "O(1)",
            "Waits until this connection's writes are on enough disks, or until a timeout.",
        )
        .arguments(&[integer("numlocal"), integer("numreplicas"), integer("timeout")]),
];
