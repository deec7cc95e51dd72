//! table: the commands of the group "server".

use super::generic::{RESTORE_ARGUMENTS, RESTORE_COMPLEXITY, RESTORE_HISTORY};
use crate::property::Property as P;
use crate::row::{ONE, at, block, integer, key, one_of, pattern, row, string, token};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const LOG_TYPE: Argument = one_of(
    "type",
    &[
        token("slow", "SLOW"),
        token("large-request", "LARGE-REQUEST"),
        token("large-reply", "LARGE-REPLY"),
    ],
);

const MASTER_ARGUMENTS: &[Argument] = &[one_of(
    "args",
    &[
        block("host-port", &[string("host"), integer("port")]),
        block("no-one", &[token("no", "NO"), token("one", "ONE")]),
    ],
)];
const FLUSH_ARGUMENTS: &[Argument] = &[one_of(
    "flush-type",
    &[token("async", "ASYNC").since("4.0.0"), token("sync", "SYNC").since("6.2.0")],
)
.optional()];
const FLUSH_HISTORY: &[(&str, &str)] =
    &[("4.0.0", "New option: ASYNC."), ("6.2.0", "New option: SYNC.")];

pub(super) const ROWS: &[CommandSpec] = &[
    row("acl", -2, &[], &[]).docs(
        "6.0.0",
        "That of the subcommand.",
        "Groups the subcommands that manage users and their rights.",
    ),
    row("acl|cat", -2, &[F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "6.0.0",
            "O(N) for N commands.",
            "Names the categories of commands, or the commands of one category.",
        )
        .arguments(&[string("category").optional()]),
    row("acl|deluser", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs(
            "6.0.0",
            "O(N + M) for N given users and M clients.",
            "Removes users, and disconnects their clients.",
        )
        .arguments(&[string("username").multiple()]),
    row("acl|dryrun", -4, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "7.0.0",
            "O(N) for N rules of the user.",
            "Reports whether a user may run a command line, and runs nothing.",
        )
        .arguments(&[string("username"), string("command"), string("arg").optional().multiple()]),
    row("acl|genpass", -2, &[F::Noscript, F::Loading, F::Stale], &[])
        .docs("6.0.0", "O(1)", "Makes a random password of hexadecimal digits.")
        .arguments(&[integer("bits").optional()]),
    row("acl|getuser", 3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "6.0.0",
            "O(N) for N rules of the user.",
            "Describes a user: flags, password hashes, commands, keys and channels.",
        )
        .history(&[
            ("6.2.0", "Shows the allowed channels."),
            ("7.0.0", "Shows selectors. Keys and channels are written as rules."),
        ])
        .arguments(&[string("username")]),
    row("acl|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "6.0.0",
        "O(1)",
        "Lists the subcommands of ACL.",
    ),
    row("acl|list", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[]).docs(
        "6.0.0",
        "O(N) for N users.",
        "Gives one line of rules for each user.",
    ),
    row("acl|load", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[]).docs(
        "6.0.0",
        "O(N) for N users.",
        "Replaces all users by those in the `aclfile`.",
    ),
    row("acl|log", -2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "6.0.0",
            "O(N) for N listed entries.",
            "Lists the latest refused commands and logins, or forgets them.",
        )
        .history(&[("7.2.0", "Each entry has an ID, and the times of its first and last refusal.")])
        .arguments(&[one_of("operation", &[integer("count"), token("reset", "RESET")]).optional()]),
    row("acl|save", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("6.0.0", "O(N) for N users.", "Writes all users to the `aclfile`."),
    row("acl|setuser", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs(
            "6.0.0",
            "O(N) for N given rules.",
            "Applies rules to a user, who is created if needed.",
        )
        .history(&[
            ("6.2.0", "New rules for channels."),
            ("7.0.0", "New rules: selectors, and keys for reading or writing only."),
        ])
        .arguments(&[string("username"), string("rule").optional().multiple()]),
    row("acl|users", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[]).docs(
        "6.0.0",
        "O(N) for N users.",
        "Names all users.",
    ),
    row("acl|whoami", 2, &[F::Noscript, F::Loading, F::Stale], &[]).docs(
        "6.0.0",
        "O(1)",
        "Names the user that this connection is logged in as.",
    ),
    row("bgrewriteaof", 1, &[F::Admin, F::Noscript, F::NoAsyncLoading], &[]).docs(
        "1.0.0",
        "O(1). The checkpoint is written in the background.",
        "Begins a checkpoint, after which the older log can be removed.",
    ),
    row("bgsave", -1, &[F::Admin, F::Noscript, F::NoAsyncLoading], &[])
        .docs(
            "1.0.0",
            "O(1). The snapshot is written in the background.",
            "Begins a snapshot of the data, without a fork.",
        )
        .history(&[("3.2.2", "New option: SCHEDULE.")])
        .arguments(&[token("schedule", "SCHEDULE").since("3.2.2").optional()]),
    row("command", -1, &[F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "2.8.13",
            "O(N) for N commands.",
            "Gives the arity, flags and key positions of every command.",
        ),
    row("command|count", 2, &[F::Loading, F::Stale], &[C::Connection]).docs(
        "2.8.13",
        "O(1)",
        "Counts the commands, without their subcommands.",
    ),
    row("command|docs", -2, &[F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "7.0.0",
            "O(N) for N described commands.",
            "Gives the summary, history and arguments of commands.",
        )
        .arguments(&[string("command-name").optional().multiple()]),
    row("command|getkeys", -3, &[F::Loading, F::Stale], &[C::Connection])
        .docs("2.8.13", "O(N) for N arguments.", "Names the keys in a command line.")
        .arguments(&[string("command"), string("arg").optional().multiple()]),
    row("command|getkeysandflags", -3, &[F::Loading, F::Stale], &[C::Connection])
        .docs(
            "7.0.0",
            "O(N) for N arguments.",
            "Names the keys in a command line, and how the command uses each key.",
        )
        .arguments(&[string("command"), string("arg").optional().multiple()]),
    row("command|help", 2, &[F::Loading, F::Stale], &[C::Connection]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of COMMAND.",
    ),
    row("command|info", -2, &[F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output_order"])
        .docs("2.8.13", "O(N) for N described commands.", "As COMMAND, for the given commands.")
        .history(&[("7.0.0", "Without names, describes every command.")])
        .arguments(&[string("command-name").optional().multiple()]),
    row("command|list", -2, &[F::Loading, F::Stale], &[C::Connection])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "7.0.0",
            "O(N) for N commands.",
            "Names the commands, or those of a module, a category or a pattern.",
        )
        .arguments(&[one_of(
            "filterby",
            &[
                string("module-name").token("MODULE"),
                string("category").token("ACLCAT"),
                pattern("pattern").token("PATTERN"),
            ],
        )
        .token("FILTERBY")
        .optional()]),
    row("commandlog", -2, &[], &[]).docs(
        "8.1.0",
        "That of the subcommand.",
        "Groups the subcommands for the logs of slow commands, large requests and large \
             replies.",
    ),
    row("commandlog|get", 4, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .docs("8.1.0", "O(N) for N entries.", "Shows the newest entries of a log.")
        .arguments(&[integer("count"), LOG_TYPE]),
    row("commandlog|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "8.1.0",
        "O(1)",
        "Lists the subcommands of COMMANDLOG.",
    ),
    row("commandlog|len", 3, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .docs("8.1.0", "O(1)", "Counts the entries of a log.")
        .arguments(&[LOG_TYPE]),
    row("commandlog|reset", 3, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("8.1.0", "O(N) for N entries.", "Empties a log.")
        .arguments(&[LOG_TYPE]),
    row("config", -2, &[], &[]).docs(
        "2.0.0",
        "That of the subcommand.",
        "Groups the subcommands that read and change settings.",
    ),
    row("config|get", -3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "2.0.0",
            "O(N) for N settings.",
            "Reads the settings whose names match glob patterns.",
        )
        .history(&[("7.0.0", "Takes several patterns.")])
        .arguments(&[string("parameter").multiple()]),
    row("config|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of CONFIG.",
    ),
    row("config|resetstat", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("2.0.0", "O(1)", "Sets the counters of INFO back to 0."),
    row("config|rewrite", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs(
            "2.8.0",
            "O(N) for N settings.",
            "Writes the current settings into the configuration file.",
        ),
    row("config|set", -4, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs(
            "2.0.0",
            "O(N) for N given settings.",
            "Changes settings while the server runs: all of the given settings, or none.",
        )
        .history(&[("7.0.0", "Takes several settings.")])
        .arguments(&[block("data", &[string("parameter"), string("value")]).multiple()]),
    row("dbsize", 1, &[F::Readonly, F::Fast], &[C::Keyspace])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .docs("1.0.0", "O(1)", "Counts the keys of the current database."),
    row("debug", -2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .docs(
            "1.0.0",
            "That of the subcommand.",
            "Groups subcommands for tests and for looking inside a node.",
        )
        .system(),
    row("failover", -1, &[F::Admin, F::Noscript, F::Stale], &[])
        .docs(
            "6.2.0",
            "O(1)",
            "Hands the role of master to a replica, when that replica has all writes.",
        )
        .arguments(&[
            block("target", &[string("host"), integer("port"), token("force", "FORCE").optional()])
                .token("TO")
                .optional(),
            token("abort", "ABORT").optional(),
            integer("milliseconds").token("TIMEOUT").optional(),
        ]),
    row("flushall", -1, &[F::Write], &[C::Keyspace, C::Dangerous])
        .properties(&[P::ChangesAllKeys, P::SpansDatabases])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "1.0.0",
            "O(N) for N databases. The keys are freed in the background.",
            "Empties every database.",
        )
        .history(FLUSH_HISTORY)
        .arguments(FLUSH_ARGUMENTS),
    row("flushdb", -1, &[F::Write], &[C::Keyspace, C::Dangerous])
        .properties(&[P::ChangesAllKeys])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "1.0.0",
            "O(1). The keys are freed in the background.",
            "Empties the current database.",
        )
        .history(FLUSH_HISTORY)
        .arguments(FLUSH_ARGUMENTS),
    row("hotkeys", -2, &[], &[]).docs(
        "8.6.0",
        "That of the subcommand.",
        "Groups the subcommands that record which keys cost most.",
    ),
    row("hotkeys|get", 2, &[F::Admin, F::Noscript], &[])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .docs("8.6.0", "O(1)", "Shows the results of the current or the last recording."),
    row("hotkeys|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "8.6.0",
        "O(1)",
        "Lists the subcommands of HOTKEYS.",
    ),
    row("hotkeys|reset", 2, &[F::Admin, F::Noscript], &[]).tips(&["request_policy:special"]).docs(
        "8.6.0",
        "O(1)",
        "Forgets the last recording.",
    ),
    row("hotkeys|start", -2, &[F::Admin, F::Noscript], &[])
        .tips(&["request_policy:special"])
        .docs("8.6.0", "O(1)", "Begins a recording.")
        .arguments(&[
            block(
                "metrics",
                &[integer("count"), token("cpu", "CPU").optional(), token("net", "NET").optional()],
            )
            .token("METRICS"),
            integer("k").token("COUNT").optional(),
            integer("seconds").token("DURATION").optional(),
            integer("ratio").token("SAMPLE").optional(),
            block("slots", &[integer("count"), integer("slot").multiple()])
                .token("SLOTS")
                .optional(),
        ]),
    row("hotkeys|stop", 2, &[F::Admin, F::Noscript], &[]).tips(&["request_policy:special"]).docs(
        "8.6.0",
        "O(1)",
        "Ends the recording, and keeps its results.",
    ),
    row("info", -1, &[F::Loading, F::Stale], &[C::Dangerous])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .docs("1.0.0", "O(1)", "Reports the state and the counters of the server, in sections.")
        .history(&[("7.0.0", "Takes several sections.")])
        .arguments(&[string("section").optional().multiple()]),
    row("lastsave", 1, &[F::Loading, F::Stale, F::Fast], &[C::Admin, C::Dangerous])
        .tips(&["nondeterministic_output"])
        .docs("1.0.0", "O(1)", "Gives the Unix time at which the last snapshot was completed."),
    row("latency", -2, &[], &[]).docs(
        "2.8.13",
        "That of the subcommand.",
        "Groups the subcommands that show delays of the server.",
    ),
    row("latency|doctor", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .docs("2.8.13", "O(N) for N recorded delays.", "Explains the recorded delays in words."),
    row("latency|graph", 3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .docs(
            "2.8.13",
            "O(N) for N recorded delays.",
            "Draws the recorded delays of one event as text.",
        )
        .arguments(&[string("event")]),
    row("latency|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "2.8.13",
        "O(1)",
        "Lists the subcommands of LATENCY.",
    ),
    row("latency|histogram", -2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .docs(
            "7.0.0",
            "O(N) for N described commands.",
            "Gives a histogram of the run times of each command.",
        )
        .arguments(&[string("command").optional().multiple()]),
    row("latency|history", 3, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .docs(
            "2.8.13",
            "O(N) for N recorded delays.",
            "Lists the recorded delays of one event, with their times.",
        )
        .arguments(&[string("event")]),
    row("latency|latest", 2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .docs(
            "2.8.13",
            "O(N) for N events.",
            "Gives the last and the longest delay of each event.",
        ),
    row("latency|reset", -2, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
        .docs("2.8.13", "O(N) for N events.", "Forgets the delays of the given events, or of all.")
        .arguments(&[string("event").optional().multiple()]),
    row("lolwut", -1, &[F::Readonly, F::Fast], &[])
        .docs("5.0.0", "O(1)", "Draws the constellation Gemini, and names the version.")
        .arguments(&[integer("version").token("VERSION").optional()]),
    row("memory", -2, &[], &[]).docs(
        "4.0.0",
        "That of the subcommand.",
        "Groups the subcommands that show the use of memory.",
    ),
    row("memory|doctor", 2, &[], &[])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .docs("4.0.0", "O(1)", "Explains in words what is unusual about the use of memory."),
    row("memory|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "4.0.0",
        "O(1)",
        "Lists the subcommands of MEMORY.",
    ),
    row("memory|malloc-stats", 2, &[], &[])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .docs("4.0.0", "O(1)", "Gives the allocator's statistics as text."),
    row("memory|purge", 2, &[], &[])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "4.0.0",
            "O(N) for N unused pages.",
            "Gives unused pages back to the operating system.",
        ),
    row("memory|stats", 2, &[], &[])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .docs(
            "4.0.0",
            "O(N + M) for N databases and M clients.",
            "Divides the used memory into data, tables, clients and buffers.",
        ),
    row("memory|usage", -3, &[F::Readonly], &[])
        .keys(&[at(2, ONE, &[K::Ro])])
        .docs(
            "4.0.0",
            "O(N) for N sampled elements.",
            "Estimates the bytes that a key takes, with its value.",
        )
        .arguments(&[key("key", 0), integer("count").token("SAMPLES").optional()]),
    row("module", -2, &[], &[]).docs(
        "4.0.0",
        "That of the subcommand.",
        "Groups the subcommands for modules. Pollux loads none.",
    ),
    row("module|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of MODULE.",
    ),
    row("module|list", 2, &[F::Admin, F::Noscript], &[])
        .tips(&["nondeterministic_output_order"])
        .docs("4.0.0", "O(1)", "Names the built-in features that Redis has as modules."),
    row("module|load", -3, &[F::Admin, F::Noscript, F::NoAsyncLoading], &[])
        .properties(&[P::ChangesModules])
        .docs("4.0.0", "O(1)", "Is refused: Pollux loads no modules.")
        .arguments(&[string("path"), string("arg").optional().multiple()]),
    row("module|loadex", -3, &[F::Admin, F::Noscript, F::NoAsyncLoading], &[])
        .properties(&[P::ChangesModules])
        .docs("7.0.0", "O(1)", "Is refused: Pollux loads no modules.")
        .arguments(&[
            string("path"),
            block("configs", &[string("name"), string("value")])
                .token("CONFIG")
                .optional()
                .multiple()
                .repeats_token(),
            string("args").token("ARGS").optional().multiple(),
        ]),
    row("module|unload", 3, &[F::Admin, F::Noscript, F::NoAsyncLoading], &[])
        .properties(&[P::ChangesModules])
        .docs("4.0.0", "O(1)", "Is refused: the built-in features cannot be unloaded.")
        .arguments(&[string("name")]),
    row("monitor", 1, &[F::Admin, F::Noscript, F::Loading, F::Stale], &[]).docs(
        "1.0.0",
        "O(1)",
        "Makes this connection receive a line for each command that any client runs.",
    ),
    row("psync", -3, &[F::Admin, F::Noscript, F::NoAsyncLoading, F::NoMulti], &[])
        .properties(&[P::ForReplicas])
        .docs(
            "2.8.0",
            "",
            "Begins the stream of writes for a replica of Redis, from an offset or after a \
             snapshot.",
        )
        .arguments(&[string("replicationid"), integer("offset")]),
    row("replconf", -1, &[F::Admin, F::Noscript, F::Loading, F::Stale, F::AllowBusy], &[])
        .properties(&[P::ForReplicas])
        .docs("3.0.0", "O(1)", "Carries the options and acknowledgements of a replica of Redis.")
        .system(),
    row("replicaof", 3, &[F::Admin, F::Noscript, F::Stale, F::NoAsyncLoading], &[])
        .docs(
            "5.0.0",
            "O(1)",
            "Makes this server follow another server, or stop following with NO ONE.",
        )
        .arguments(MASTER_ARGUMENTS),
    row("restore-asking", -4, &[F::Write, F::Denyoom, F::Asking], &[C::Keyspace, C::Dangerous])
        .keys(&[at(1, ONE, &[K::Ow, K::Update])])
        .docs(
            "3.0.0",
            RESTORE_COMPLEXITY,
            "As RESTORE after ASKING. MIGRATE sends this form to nodes of a cluster.",
        )
        .history(RESTORE_HISTORY)
        .system()
        .arguments(RESTORE_ARGUMENTS),
    row("role", 1, &[F::Noscript, F::Loading, F::Stale, F::Fast], &[C::Admin, C::Dangerous]).docs(
        "2.8.12",
        "O(N) for N replicas.",
        "Reports whether this node is a master or a replica, with its offset and its peers.",
    ),
    row("save", 1, &[F::Admin, F::Noscript, F::NoAsyncLoading, F::NoMulti], &[]).docs(
        "1.0.0",
        "O(N) for N keys in all databases.",
        "Writes a snapshot, and replies when it is complete. Other clients are served \
             meanwhile.",
    ),
    row(
        "shutdown",
        -1,
        &[F::Admin, F::Noscript, F::Loading, F::Stale, F::NoMulti, F::AllowBusy],
        &[],
    )
    .docs(
        "1.0.0",
        "O(1), or O(N) for N keys if a snapshot is written.",
        "Ends the server in an orderly way.",
    )
    .history(&[("7.0.0", "New options: NOW, FORCE, ABORT.")])
    .arguments(&[
        one_of("save-selector", &[token("nosave", "NOSAVE"), token("save", "SAVE")]).optional(),
        token("now", "NOW").since("7.0.0").optional(),
        token("force", "FORCE").since("7.0.0").optional(),
        token("abort", "ABORT").since("7.0.0").optional(),
        token("safe", "SAFE").since("9.0.0").optional(),
        token("failover", "FAILOVER").since("9.0.0").optional(),
    ]),
    row("slaveof", 3, &[F::Admin, F::Noscript, F::Stale, F::NoAsyncLoading], &[])
        .docs("1.0.0", "O(1)", "The older name of REPLICAOF.")
        .deprecated("5.0.0", "`REPLICAOF`")
        .arguments(MASTER_ARGUMENTS),
    row("slowlog", -2, &[], &[]).docs(
        "2.2.12",
        "That of the subcommand.",
        "Groups the subcommands for the log of slow commands.",
    ),
    row("slowlog|get", -2, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .docs(
            "2.2.12",
            "O(N) for N listed entries.",
            "Lists the latest slow commands, the newest first.",
        )
        .history(&[("4.0.0", "Each entry has the client's address and name.")])
        .arguments(&[integer("count").optional()]),
    row("slowlog|help", 2, &[F::Loading, F::Stale], &[]).docs(
        "6.2.0",
        "O(1)",
        "Lists the subcommands of SLOWLOG.",
    ),
    row("slowlog|len", 2, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .docs("2.2.12", "O(1)", "Counts the recorded slow commands."),
    row("slowlog|reset", 2, &[F::Admin, F::Loading, F::Stale], &[])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("2.2.12", "O(N) for N entries.", "Forgets the recorded slow commands."),
    row("swapdb", 3, &[F::Write, F::Fast], &[C::Keyspace, C::Dangerous])
        .properties(&[P::ChangesAllKeys, P::SpansDatabases])
        .docs(
            "4.0.0",
            "O(N) for N clients that watch or wait for keys.",
            "Exchanges the contents of two databases.",
        )
        .arguments(&[integer("index1"), integer("index2")]),
    row("sync", 1, &[F::Admin, F::Noscript, F::NoAsyncLoading, F::NoMulti], &[])
        .properties(&[P::ForReplicas])
        .docs(
            "1.0.0",
            "",
            "Sends a snapshot, and then the stream of writes, to a replica of Redis.",
        ),
    row("time", 1, &[F::Loading, F::Stale, F::Fast], &[]).tips(&["nondeterministic_output"]).docs(
        "2.6.0",
        "O(1)",
        "Reads the server's clock: Unix seconds and microseconds.",
    ),
];
