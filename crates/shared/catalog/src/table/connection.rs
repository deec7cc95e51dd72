//! table: the commands of the group "connection".

use crate::property::Property as P;
use crate::row::{block, integer, one_of, row, string, token};
use crate::spec::{Category as C, CommandSpec, Flag as F};

pub(super) const ROWS: &[CommandSpec] = &[
    row(
        "auth",
        -2,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::NoAuth, F::AllowBusy],
        &[C::Connection],
    )
    .docs(
        "1.0.0",
        "O(N) for N passwords of the user.",
        "Logs in as a user, or as `default` if only a password is given.",
    )
    .history(&[("6.0.0", "Takes the name of a user.")])
    .arguments(&[string("username").since("6.0.0").optional(), string("password")]),
    row("client", -2, &[], &[]).docs(
        "2.4.0",
        "That of the subcommand.",
        "Groups the subcommands that show and change connections.",
    ),
    row("client|caching", 3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "6.0.0",
            "O(1)",
            "Decides whether tracking notes the keys that the next command reads.",
        )
        .arguments(&[one_of("mode", &[token("yes", "YES"), token("no", "NO")])]),
    row("client|capa", -3, &[F::Noscript, F::Loading, F::Stale, F::AllowBusy], &[C::Connection])
        .docs("8.0.0", "O(1)", "Announces features of the client, such as REDIRECT.")
        .arguments(&[string("capability").multiple()]),
    row("client|getname", 2, &[F::Noscript, F::Loading, F::Stale], &[C::Connection]).docs(
        "2.6.9",
        "O(1)",
        "Gives the name that CLIENT SETNAME has set.",
    ),
    row("client|getredir", 2, &[F::Noscript, F::Loading, F::Stale], &[C::Connection]).docs(
        "6.0.0",
        "O(1)",
        "Gives the ID of the client that receives this connection's invalidations.",
    ),
    row("client|help", 2, &[F::Loading, F::Stale], &[C::Connection]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of CLIENT.",
    ),
    row("client|id", 2, &[F::Noscript, F::Loading, F::Stale], &[C::Connection]).docs(
        "5.0.0",
        "O(1)",
        "Gives the number that identifies this connection.",
    ),
    row("client|import-source", 3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs("8.1.0", "O(1)", "Lets the client use expired keys, in import mode.")
        .arguments(&[one_of("enabled", &[token("on", "ON"), token("off", "OFF")])]),
    row("client|info", 2, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output"])
        .docs("6.2.0", "O(1)", "Gives this connection's line of CLIENT LIST."),
    row("client|kill", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "2.4.0",
            "O(N) for N clients.",
            "Disconnects the clients that match an address or some filters.",
        )
        .history(&[
            ("2.8.12", "Takes filters instead of an address."),
            ("2.8.12", "New filter: ID."),
            ("3.2.0", "TYPE accepts `master`."),
            ("5.0.0", "TYPE accepts `replica`, which means the same as `slave`."),
            ("6.2.0", "New filter: LADDR."),
        ])
        .arguments(&[one_of(
            "filter",
            &[
                string("old-format").display("ip:port").deprecated_since("2.8.12"),
                one_of(
                    "new-format",
                    &[
                        integer("client-id").token("ID").since("2.8.12").optional(),
                        one_of(
                            "client-type",
                            &[
                                token("normal", "NORMAL"),
                                token("master", "MASTER").since("3.2.0"),
                                token("slave", "SLAVE"),
                                token("replica", "REPLICA").since("5.0.0"),
                                token("pubsub", "PUBSUB"),
                            ],
                        )
                        .token("TYPE")
                        .since("2.8.12")
                        .optional(),
                        string("username").token("USER").optional(),
                        string("addr").token("ADDR").display("ip:port").optional(),
                        string("laddr").token("LADDR").display("ip:port").since("6.2.0").optional(),
                        one_of("skipme", &[token("yes", "YES"), token("no", "NO")])
                            .token("SKIPME")
                            .optional(),
                        integer("maxage").token("MAXAGE").since("7.4.0").optional(),
                    ],
                )
                .multiple(),
            ],
        )]),
    row("client|list", -2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output"])
        .docs("2.4.0", "O(N) for N clients.", "Describes each connected client in one line.")
        .history(&[
            ("2.8.12", "New in each line: `id`."),
            ("5.0.0", "New filter: TYPE."),
            ("6.0.0", "New in each line: `user`."),
            ("6.2.0", "New filter: ID. New in each line: `laddr`, `redir`, `argv-mem`, `tot-mem`."),
            ("7.0.0", "New in each line: `resp`, `rbs`, `rbp`, `multi-mem`."),
            ("7.0.3", "New in each line: `ssub`."),
        ])
        .arguments(&[
            one_of(
                "client-type",
                &[
                    token("normal", "NORMAL"),
                    token("master", "MASTER"),
                    token("replica", "REPLICA"),
                    token("pubsub", "PUBSUB"),
                ],
            )
            .token("TYPE")
            .since("5.0.0")
            .optional(),
            integer("client-id").token("ID").since("6.2.0").optional().multiple(),
        ]),
    row("client|no-evict", 3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "7.0.0",
            "O(1)",
            "Exempts this connection from the limit `maxmemory-clients`, or ends that.",
        )
        .arguments(&[one_of("enabled", &[token("on", "ON"), token("off", "OFF")])]),
    row("client|no-touch", 3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "7.2.0",
            "O(1)",
            "Keeps this connection's reads from counting as uses for eviction, or ends that.",
        )
        .arguments(&[one_of("enabled", &[token("on", "ON"), token("off", "OFF")])]),
    row("client|pause", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs("3.0.0", "O(1)", "Makes all commands, or only writes, wait for a given time.")
        .history(&[("6.2.0", "Can pause only the writes.")])
        .arguments(&[
            integer("timeout"),
            one_of("mode", &[token("write", "WRITE"), token("all", "ALL")])
                .since("6.2.0")
                .optional(),
        ]),
    row("client|reply", 3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "3.2.0",
            "O(1)",
            "Turns the replies to this connection on or off, or skips the next reply.",
        )
        .arguments(&[one_of(
            "action",
            &[token("on", "ON"), token("off", "OFF"), token("skip", "SKIP")],
        )]),
    row("client|setinfo", 4, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("7.2.0", "O(1)", "Records the name or the version of the client's library.")
        .arguments(&[one_of(
            "attr",
            &[string("libname").token("LIB-NAME"), string("libver").token("LIB-VER")],
        )]),
    row("client|setname", 3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("2.6.9", "O(1)", "Gives this connection a name, which CLIENT LIST shows.")
        .arguments(&[string("connection-name")]),
    row("client|tracking", -3, &[F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "6.0.0",
            "O(1), plus the comparison of the prefixes with each other.",
            "Turns on or off the invalidation messages for keys that the client caches.",
        )
        .arguments(&[
            one_of("status", &[token("on", "ON"), token("off", "OFF")]),
            integer("client-id").token("REDIRECT").optional(),
            string("prefix").token("PREFIX").optional().multiple().repeats_token(),
            token("bcast", "BCAST").optional(),
            token("optin", "OPTIN").optional(),
            token("optout", "OPTOUT").optional(),
            token("noloop", "NOLOOP").optional(),
        ]),
    row("client|trackinginfo", 2, &[F::Noscript, F::Loading, F::Stale], &[C::Connection]).docs(
        "6.2.0",
        "O(N) for N prefixes.",
        "Reports this connection's options of CLIENT TRACKING.",
    ),
    row("client|unblock", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs(
            "5.0.0",
            "O(1)",
            "Ends another client's blocking command, as a timeout or with an error.",
        )
        .arguments(&[
            integer("client-id"),
            one_of("unblock-type", &[token("timeout", "TIMEOUT"), token("error", "ERROR")])
                .optional(),
        ]),
    row("client|unpause", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[C::Connection])
        .docs("6.2.0", "O(N) for N waiting clients.", "Ends CLIENT PAUSE before its time."),
    row("echo", 2, &[F::Loading, F::Stale, F::Fast], &[C::Connection])
        .docs("1.0.0", "O(N) for N bytes.", "Replies with its argument.")
        .arguments(&[string("message")]),
    row(
        "hello",
        -1,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::NoAuth, F::AllowBusy],
        &[C::Connection],
    )
    .docs(
        "6.0.0",
        "O(1)",
        "Chooses the protocol version, and describes the server. Can also log in and set a \
             name.",
    )
    .history(&[("6.2.0", "Without arguments, only describes the connection.")])
    .arguments(&[block(
        "arguments",
        &[
            integer("protover"),
            block("auth", &[string("username"), string("password")]).token("AUTH").optional(),
            string("clientname").token("SETNAME").optional(),
        ],
    )
    .optional()]),
    row("ping", -1, &[F::Fast], &[C::Connection])
        .properties(&[P::ForSubscribers])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs("1.0.0", "O(1)", "Replies with PONG, or with its argument.")
        .arguments(&[string("message").optional()]),
    row(
        "quit",
        -1,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::NoAuth, F::AllowBusy],
        &[C::Connection],
    )
    .properties(&[P::NeverQueued, P::EndsQueue, P::ForSubscribers])
    .docs("1.0.0", "O(1)", "Replies with OK, and then disconnects.")
    .deprecated("7.2.0", "a disconnect by the client"),
    row(
        "reset",
        1,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::NoAuth, F::AllowBusy],
        &[C::Connection],
    )
    .properties(&[P::NeverQueued, P::EndsQueue, P::ForSubscribers])
    .docs(
        "6.2.0",
        "O(N) for N subscriptions and watched keys.",
        "Puts this connection back into the state of a new connection.",
    ),
    row("select", 2, &[F::Loading, F::Stale, F::Fast], &[C::Connection])
        .docs("1.0.0", "O(1)", "Chooses the database for this connection's further commands.")
        .arguments(&[integer("index")]),
];
