//! table: the commands of the group "scripting".

use crate::property::Property as P;
use crate::row::{at, counted, integer, key, one_of, row, string, token};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const EVAL_ARGUMENTS: &[Argument] = &[
    string("script"),
    integer("numkeys"),
    key("key", 0).optional().multiple(),
    string("arg").optional().multiple(),
];
const EVALSHA_ARGUMENTS: &[Argument] = &[
    string("sha1"),
    integer("numkeys"),
    key("key", 0).optional().multiple(),
    string("arg").optional().multiple(),
];
const FCALL_ARGUMENTS: &[Argument] = &[
    string("function"),
    integer("numkeys"),
    key("key", 0).optional().multiple(),
    string("arg").optional().multiple(),
];

pub(super) const ROWS: &[CommandSpec] = &[
    row(
        "eval",
        -3,
        &[F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .properties(&[P::MayReplicate])
    .keys(&[at(2, counted(0, 1, 1), &[K::Rw, K::Access, K::Update])
        .notes("A script may read or write each of its keys.")])
    .docs(
        "2.6.0",
        "That of the script's commands.",
        "Runs the given Lua script as one atomic step.",
    )
    .arguments(EVAL_ARGUMENTS),
    row(
        "eval_ro",
        -3,
        &[F::Readonly, F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .keys(&[
        at(2, counted(0, 1, 1), &[K::Ro, K::Access]).notes("The script may read each of its keys.")
    ])
    .docs("7.0.0", "That of the script's commands.", "As EVAL, but the script may not write.")
    .arguments(EVAL_ARGUMENTS),
    row(
        "evalsha",
        -3,
        &[F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .properties(&[P::MayReplicate])
    .keys(&[at(2, counted(0, 1, 1), &[K::Rw, K::Access, K::Update])])
    .docs(
        "2.6.0",
        "That of the script's commands.",
        "Runs the cached script that has the given SHA-1.",
    )
    .arguments(EVALSHA_ARGUMENTS),
    row(
        "evalsha_ro",
        -3,
        &[F::Readonly, F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .keys(&[at(2, counted(0, 1, 1), &[K::Ro, K::Access])])
    .docs("7.0.0", "That of the script's commands.", "As EVALSHA, but the script may not write.")
    .arguments(EVALSHA_ARGUMENTS),
    row(
        "fcall",
        -3,
        &[F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .properties(&[P::MayReplicate])
    .keys(&[at(2, counted(0, 1, 1), &[K::Rw, K::Access, K::Update])
        .notes("A script may read or write each of its keys.")])
    .docs(
        "7.0.0",
        "That of the function's commands.",
        "Runs a function of a loaded library as one atomic step.",
    )
    .arguments(FCALL_ARGUMENTS),
    row(
        "fcall_ro",
        -3,
        &[F::Readonly, F::Noscript, F::Stale, F::SkipMonitor, F::NoMandatoryKeys, F::MovableKeys],
        &[C::Scripting],
    )
    .keys(&[
        at(2, counted(0, 1, 1), &[K::Ro, K::Access]).notes("The script may read each of its keys.")
    ])
    .docs(
        "7.0.0",
        "That of the function's commands.",
        "As FCALL, for a function with the flag `no-writes`.",
    )
    .arguments(FCALL_ARGUMENTS),
    row("function", -2, &[], &[]).docs(
        "7.0.0",
        "That of the subcommand.",
        "Groups the subcommands that manage libraries of functions.",
    ),
    row("function|delete", 3, &[F::Write, F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs("7.0.0", "O(N) for N functions of the library.", "Removes one library.")
        .arguments(&[string("library-name")]),
    row("function|dump", 2, &[F::Noscript], &[C::Scripting]).docs(
        "7.0.0",
        "O(N) for N bytes of code.",
        "Serializes all libraries for FUNCTION RESTORE.",
    ),
    row("function|flush", -2, &[F::Write, F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs("7.0.0", "O(N) for N functions.", "Removes all libraries.")
        .arguments(&[
            one_of("flush-type", &[token("async", "ASYNC"), token("sync", "SYNC")]).optional()
        ]),
    row("function|help", 2, &[F::Loading, F::Stale], &[C::Scripting]).docs(
        "7.0.0",
        "O(1)",
        "Lists the subcommands of FUNCTION.",
    ),
    row("function|kill", 2, &[F::Noscript, F::AllowBusy], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .docs("7.0.0", "O(1)", "Stops the running function, unless that function has written."),
    row("function|list", -2, &[F::Noscript], &[C::Scripting])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "7.0.0",
            "O(N) for N functions.",
            "Describes the libraries and their functions, on request with the code.",
        )
        .arguments(&[
            string("library-name-pattern").token("LIBRARYNAME").optional(),
            token("withcode", "WITHCODE").optional(),
        ]),
    row("function|load", -3, &[F::Write, F::Denyoom, F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "7.0.0",
            "O(N) for N bytes of code.",
            "Compiles and stores a library. REPLACE lets it replace a library of the same name.",
        )
        .arguments(&[token("replace", "REPLACE").optional(), string("function-code")]),
    row("function|restore", -3, &[F::Write, F::Denyoom, F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs(
            "7.0.0",
            "O(N) for N bytes of code.",
            "Loads the libraries in a payload of FUNCTION DUMP.",
        )
        .arguments(&[
            string("serialized-value"),
            one_of(
                "policy",
                &[token("flush", "FLUSH"), token("append", "APPEND"), token("replace", "REPLACE")],
            )
            .optional(),
        ]),
    row("function|stats", 2, &[F::Noscript, F::AllowBusy], &[C::Scripting])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .docs(
            "7.0.0",
            "O(1)",
            "Reports the running function, and the numbers of libraries and functions.",
        ),
    row("script", -2, &[], &[]).docs(
        "2.6.0",
        "That of the subcommand.",
        "Groups the subcommands that manage cached and running scripts.",
    ),
    row("script|debug", 3, &[F::Noscript], &[C::Scripting])
        .docs("3.2.0", "O(1)", "Accepts only NO: Pollux has no debugger for scripts.")
        .arguments(&[one_of(
            "mode",
            &[token("yes", "YES"), token("sync", "SYNC"), token("no", "NO")],
        )]),
    row("script|exists", -3, &[F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
        .docs(
            "2.6.0",
            "O(N) for N given digests.",
            "Reports for each SHA-1 whether its script is cached.",
        )
        .arguments(&[string("sha1").multiple()]),
    row("script|flush", -2, &[F::Noscript], &[C::Scripting])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs("2.6.0", "O(N) for N cached scripts.", "Empties the cache of scripts.")
        .history(&[("6.2.0", "New options: ASYNC, SYNC.")])
        .arguments(&[one_of("flush-type", &[token("async", "ASYNC"), token("sync", "SYNC")])
            .since("6.2.0")
            .optional()]),
    row("script|help", 2, &[F::Loading, F::Stale], &[C::Scripting]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of SCRIPT.",
    ),
    row("script|kill", 2, &[F::Noscript, F::AllowBusy], &[C::Scripting])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .docs("2.6.0", "O(1)", "Stops the running script, unless that script has written."),
    row("script|load", 3, &[F::Noscript, F::Stale], &[C::Scripting])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .docs(
            "2.6.0",
            "O(N) for N bytes of the script.",
            "Compiles and caches a script, and gives the SHA-1 for EVALSHA.",
        )
        .arguments(&[string("script")]),
    row("script|show", 3, &[F::Noscript, F::Stale], &[C::Scripting])
        .docs("8.0.0", "O(1)", "Shows the text of a cached script.")
        .arguments(&[string("sha1")]),
];
