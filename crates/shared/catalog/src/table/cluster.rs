//! table: the commands of the group "cluster".

use crate::row::{ONE, at, block, integer, one_of, pattern, row, string, token};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("asking", 1, &[F::Fast], &[C::Connection]).docs(
        "3.0.0",
        "O(1)",
        "Marks the next command as the result of an ASK redirect.",
    ),
    row("cluster", -2, &[], &[]).docs(
        "3.0.0",
        "That of the subcommand.",
        "Groups the subcommands that describe shards, slots and nodes.",
    ),
    row("cluster|addslots", -3, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers place slots.")
        .arguments(&[integer("slot").multiple()]),
    row("cluster|addslotsrange", -4, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("7.0.0", "O(1)", "Is refused: the config servers place slots.")
        .arguments(&[block("range", &[integer("start-slot"), integer("end-slot")]).multiple()]),
    row("cluster|bumpepoch", 2, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .tips(&["nondeterministic_output"])
        .docs("3.0.0", "O(1)", "Is refused: the config servers issue epochs."),
    row("cluster|count-failure-reports", 3, &[F::Admin, F::Stale], &[])
        .tips(&["nondeterministic_output"])
        .docs(
            "3.0.0",
            "O(N) for N nodes.",
            "Gives 0 for each known node: only the config servers judge failures.",
        )
        .arguments(&[string("node-id")]),
    row("cluster|countkeysinslot", 3, &[F::Stale], &[])
        .docs("3.0.0", "O(1)", "Counts the keys that this node holds in a slot.")
        .arguments(&[integer("slot")]),
    row("cluster|delslots", -3, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers place slots.")
        .arguments(&[integer("slot").multiple()]),
    row("cluster|delslotsrange", -4, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("7.0.0", "O(1)", "Is refused: the config servers place slots.")
        .arguments(&[block("range", &[integer("start-slot"), integer("end-slot")]).multiple()]),
    row("cluster|failover", -2, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: use `pollux instance failover`.")
        .arguments(&[
            one_of("options", &[token("force", "FORCE"), token("takeover", "TAKEOVER")]).optional()
        ]),
    row("cluster|flushslots", 2, &[F::Admin, F::Stale, F::NoAsyncLoading], &[]).docs(
        "3.0.0",
        "O(1)",
        "Is refused: the config servers place slots.",
    ),
    row("cluster|forget", 3, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers add and remove nodes.")
        .arguments(&[string("node-id")]),
    row("cluster|getkeysinslot", 4, &[F::Stale], &[])
        .tips(&["nondeterministic_output"])
        .docs(
            "3.0.0",
            "O(N) for N listed keys.",
            "Lists keys that this node holds in a slot, up to a count.",
        )
        .arguments(&[integer("slot"), integer("count")]),
    row("cluster|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of CLUSTER.",
    ),
    row("cluster|info", 2, &[F::Stale], &[]).tips(&["nondeterministic_output"]).docs(
        "3.0.0",
        "O(N) for N shards.",
        "Reports whether all slots are served, with the numbers of nodes and shards.",
    ),
    row("cluster|keyslot", 3, &[F::Stale], &[])
        .docs("3.0.0", "O(N) for N bytes of the key.", "Gives the slot that a key belongs to.")
        .arguments(&[string("key")]),
    row("cluster|links", 2, &[F::Stale], &[]).tips(&["nondeterministic_output"]).docs(
        "7.0.0",
        "O(1)",
        "Gives an empty list: nodes have no cluster bus.",
    ),
    row("cluster|meet", -4, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers add and remove nodes.")
        .history(&[("4.0.0", "Takes the port of the cluster bus.")])
        .arguments(&[
            string("ip"),
            integer("port"),
            integer("cluster-bus-port").since("4.0.0").optional(),
        ]),
    row("cluster|myid", 2, &[F::Stale], &[]).docs(
        "3.0.0",
        "O(1)",
        "Gives the ID by which CLUSTER NODES names this node.",
    ),
    row("cluster|myshardid", 2, &[F::Stale], &[]).tips(&["nondeterministic_output"]).docs(
        "7.2.0",
        "O(1)",
        "Gives the ID of this node's shard.",
    ),
    row("cluster|nodes", 2, &[F::Stale], &[]).tips(&["nondeterministic_output"]).docs(
        "3.0.0",
        "O(N) for N nodes.",
        "Describes each node in one line: ID, address, role and slots.",
    ),
    row("cluster|replicas", 3, &[F::Admin, F::Stale], &[])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(N) for N nodes.",
            "Gives the lines of CLUSTER NODES for the replicas of a master.",
        )
        .arguments(&[string("node-id")]),
    row("cluster|replicate", 3, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers assign roles.")
        .arguments(&[string("node-id")]),
    row("cluster|reset", -2, &[F::Admin, F::Noscript, F::Stale], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers add and remove nodes.")
        .arguments(&[
            one_of("reset-type", &[token("hard", "HARD"), token("soft", "SOFT")]).optional()
        ]),
    row("cluster|saveconfig", 2, &[F::Admin, F::Stale, F::NoAsyncLoading], &[]).docs(
        "3.0.0",
        "O(1)",
        "Does nothing: the config servers store the topology.",
    ),
    row("cluster|set-config-epoch", 3, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: the config servers issue epochs.")
        .arguments(&[integer("config-epoch")]),
    row("cluster|setslot", -4, &[F::Admin, F::Stale, F::NoAsyncLoading], &[])
        .docs("3.0.0", "O(1)", "Is refused: use `pollux instance scale` to move slots.")
        .arguments(&[
            integer("slot"),
            one_of(
                "subcommand",
                &[
                    string("importing").token("IMPORTING").display("node-id"),
                    string("migrating").token("MIGRATING").display("node-id"),
                    string("node").token("NODE").display("node-id"),
                    token("stable", "STABLE"),
                ],
            ),
        ]),
    row("cluster|shards", 2, &[F::Loading, F::Stale], &[]).tips(&["nondeterministic_output"]).docs(
        "7.0.0",
        "O(N) for N nodes and ranges of slots.",
        "Describes each shard with its ranges of slots and its nodes.",
    ),
    row("cluster|slaves", 3, &[F::Admin, F::Stale], &[])
        .tips(&["nondeterministic_output"])
        .docs("3.0.0", "O(N) for N nodes.", "The older name of CLUSTER REPLICAS.")
        .deprecated("5.0.0", "`CLUSTER REPLICAS`")
        .arguments(&[string("node-id")]),
    row("cluster|slot-stats", -4, &[F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_shards"])
        .docs(
            "8.2.0",
            "O(N log N) for N slots of the shard.",
            "Counts the keys in each slot of this shard.",
        )
        .arguments(&[one_of(
            "filter",
            &[
                block("slotsrange", &[integer("start-slot"), integer("end-slot")])
                    .token("SLOTSRANGE"),
                block(
                    "orderby",
                    &[
                        string("metric"),
                        integer("limit").token("LIMIT").optional(),
                        one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
                    ],
                )
                .token("ORDERBY"),
            ],
        )]),
    row("cluster|slots", 2, &[F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output"])
        .docs(
            "3.0.0",
            "O(N) for N ranges of slots.",
            "Lists each range of slots with the addresses of its master and replicas.",
        )
        .history(&[
            ("4.0.0", "Each node comes with its ID."),
            ("7.0.0", "Each node comes with a map of further addresses."),
        ])
        .deprecated("7.0.0", "`CLUSTER SHARDS`"),
    row("clusterscan", -2, &[F::Readonly], &[C::Keyspace])
        .keys(&[at(1, ONE, &[K::NotKey])])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .docs("9.1.0", "O(N) for N visited keys.", "Scans the keys of all shards.")
        .arguments(&[
            string("cursor"),
            pattern("pattern").token("MATCH").optional(),
            integer("count").token("COUNT").optional(),
            string("type").token("TYPE").optional(),
            integer("slot").token("SLOT").optional(),
        ]),
    row("readonly", 1, &[F::Loading, F::Stale, F::Fast], &[C::Connection]).docs(
        "3.0.0",
        "O(1)",
        "Lets this connection read from a replica of a shard.",
    ),
    row("readwrite", 1, &[F::Loading, F::Stale, F::Fast], &[C::Connection]).docs(
        "3.0.0",
        "O(1)",
        "Ends READONLY: a replica redirects this connection's reads again.",
    ),
];
