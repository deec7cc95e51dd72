//! table: the commands of the group "stream".

use crate::property::Property as P;
use crate::row::{
    ONE, at, behind, block, integer, key, one_of, row, string, token, unix_time, up_to,
};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const TRIM: Argument = block(
    "trim",
    &[
        one_of("strategy", &[token("maxlen", "MAXLEN"), token("minid", "MINID").since("6.2.0")]),
        one_of("operator", &[token("equal", "="), token("approximately", "~")]).optional(),
        string("threshold"),
        integer("count").token("LIMIT").since("6.2.0").optional(),
    ],
);
const REFERENCES: Argument = one_of(
    "condition",
    &[token("keepref", "KEEPREF"), token("delref", "DELREF"), token("acked", "ACKED")],
)
.optional();
const IDS: Argument = block("ids", &[integer("numids"), string("id").multiple()]).token("IDS");
const PER_ID_AND_GROUP: &str = "O(log N) for each ID; with DELREF or ACKED, for each group too.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("xack", -4, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "5.0.0",
            "O(log N) for each ID, among N pending entries.",
            "Marks pending entries of a group as done.",
        )
        .arguments(&[key("key", 0), string("group"), string("id").multiple()]),
    row("xackdel", -6, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update, K::Delete])])
        .docs("8.2.0", PER_ID_AND_GROUP, "Acknowledges pending entries, and deletes them.")
        .arguments(&[key("key", 0), string("group"), REFERENCES, IDS]),
    row("xadd", -5, &[F::Write, F::Denyoom, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update]).notes("MAXLEN and MINID remove entries.")])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(1), plus the entries that are trimmed.",
            "Adds an entry at the end of a stream, and gives its ID. Can also trim the stream.",
        )
        .history(&[
            ("6.2.0", "New options: NOMKSTREAM, MINID, LIMIT."),
            ("7.0.0", "An ID may have `*` as its sequence number."),
        ])
        .arguments(&[
            key("key", 0),
            token("nomkstream", "NOMKSTREAM").since("6.2.0").optional(),
            REFERENCES.since("8.2.0"),
            one_of(
                "idmp",
                &[
                    string("pid").token("IDMPAUTO"),
                    block("idmp", &[string("pid"), string("iid")]).token("IDMP"),
                ],
            )
            .since("8.6.0")
            .optional(),
            TRIM.optional(),
            one_of("id-selector", &[token("auto-id", "*"), string("id")]),
            block("data", &[string("field"), string("value")]).multiple(),
        ]),
    row("xautoclaim", -6, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .tips(&["nondeterministic_output"])
        .docs(
            "6.2.0",
            "O(M log N) for M examined entries among N pending entries.",
            "Hands the pending entries that have waited long enough to a consumer, with a cursor.",
        )
        .history(&[(
            "7.0.0",
            "The reply also names the pending entries that were deleted from the stream.",
        )])
        .arguments(&[
            key("key", 0),
            string("group"),
            string("consumer"),
            string("min-idle-time"),
            string("start"),
            integer("count").token("COUNT").optional(),
            token("justid", "JUSTID").optional(),
        ]),
    row("xcfgset", -2, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("8.6.0", "O(1)", "Sets how long a stream recognizes a repeated XADD.")
        .arguments(&[
            key("key", 0),
            integer("idmp-duration").token("IDMP-DURATION").optional(),
            integer("idmp-maxsize").token("IDMP-MAXSIZE").optional(),
        ]),
    row("xclaim", -6, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(log N) for each ID, among N pending entries.",
            "Hands the given pending entries to a consumer, if they have waited long enough.",
        )
        .arguments(&[
            key("key", 0),
            string("group"),
            string("consumer"),
            string("min-idle-time"),
            string("id").multiple(),
            integer("ms").token("IDLE").optional(),
            unix_time("unix-time-milliseconds").token("TIME").optional(),
            integer("count").token("RETRYCOUNT").optional(),
            token("force", "FORCE").optional(),
            token("justid", "JUSTID").optional(),
            string("lastid").token("LASTID").optional(),
        ]),
    row("xdel", -3, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "5.0.0",
            "O(log N) for each ID, among N entries.",
            "Deletes entries of a stream by their IDs.",
        )
        .arguments(&[key("key", 0), string("id").multiple()]),
    row("xdelex", -5, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("8.2.0", PER_ID_AND_GROUP, "Deletes entries, with regard to the consumer groups.")
        .arguments(&[key("key", 0), REFERENCES, IDS]),
    row("xgroup", -2, &[], &[]).docs(
        "5.0.0",
        "That of the subcommand.",
        "Groups the subcommands that manage consumer groups.",
    ),
    row("xgroup|create", -5, &[F::Write, F::Denyoom], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Rw, K::Insert])])
        .docs("5.0.0", "O(1)", "Adds a consumer group, which reads the entries after a given ID.")
        .history(&[("7.0.0", "New option: ENTRIESREAD.")])
        .arguments(&[
            key("key", 0),
            string("group"),
            one_of("id-selector", &[string("id"), token("new-id", "$")]),
            token("mkstream", "MKSTREAM").optional(),
            integer("entries-read").token("ENTRIESREAD").optional(),
        ]),
    row("xgroup|createconsumer", 5, &[F::Write, F::Denyoom], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Rw, K::Insert])])
        .docs("6.2.0", "O(1)", "Adds a consumer to a group before its first read.")
        .arguments(&[key("key", 0), string("group"), string("consumer")]),
    row("xgroup|delconsumer", 5, &[F::Write], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Rw, K::Delete])])
        .docs(
            "5.0.0",
            "O(N) for N pending entries of the consumer.",
            "Removes a consumer from a group, with its pending entries.",
        )
        .arguments(&[key("key", 0), string("group"), string("consumer")]),
    row("xgroup|destroy", 4, &[F::Write], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Rw, K::Delete])])
        .docs(
            "5.0.0",
            "O(1). The pending entries are freed in the background.",
            "Removes a group, with its consumers and pending entries.",
        )
        .arguments(&[key("key", 0), string("group")]),
    row("xgroup|help", 2, &[F::Loading, F::Stale], &[C::Stream]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of XGROUP.",
    ),
    row("xgroup|setid", -5, &[F::Write], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Rw, K::Update])])
        .docs("5.0.0", "O(1)", "Changes the ID after which a group goes on reading.")
        .history(&[("7.0.0", "New option: ENTRIESREAD.")])
        .arguments(&[
            key("key", 0),
            string("group"),
            one_of("id-selector", &[string("id"), token("new-id", "$")]),
            integer("entriesread").token("ENTRIESREAD").display("entries-read").optional(),
        ]),
    row("xidmprecord", 5, &[F::Write, F::Denyoom, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("8.6.2", "O(log N)", "Records which message of a producer an entry came from.")
        .arguments(&[key("key", 0), string("pid"), string("iid"), string("stream-id")]),
    row("xinfo", -2, &[], &[]).docs(
        "5.0.0",
        "That of the subcommand.",
        "Groups the subcommands that describe streams, groups and consumers.",
    ),
    row("xinfo|consumers", 4, &[F::Readonly], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(N) for N consumers.",
            "Describes each consumer of a group: pending entries and idle time.",
        )
        .history(&[("7.2.0", "New in the reply: `inactive`.")])
        .arguments(&[key("key", 0), string("group")]),
    row("xinfo|groups", 3, &[F::Readonly], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(N) for N groups.",
            "Describes each group of a stream: position, lag and pending entries.",
        )
        .history(&[("7.0.0", "New in the reply: `entries-read`, `lag`.")])
        .arguments(&[key("key", 0)]),
    row("xinfo|help", 2, &[F::Loading, F::Stale], &[C::Stream]).docs(
        "5.0.0",
        "O(1)",
        "Lists the subcommands of XINFO.",
    ),
    row("xinfo|stream", -3, &[F::Readonly], &[C::Stream])
        .keys(&[at(2, ONE, &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(1). With FULL, O(N) for N listed entries.",
            "Describes a stream. FULL adds its entries, groups and consumers.",
        )
        .history(&[
            ("6.0.0", "New option: FULL."),
            (
                "7.0.0",
                "New in the reply: `entries-added`, `max-deleted-entry-id`, \
                 `recorded-first-entry-id`, and for groups `entries-read` and `lag`.",
            ),
            (
                "7.2.0",
                "A consumer has `active-time` for its last delivery, and `seen-time` for its \
                 last attempt.",
            ),
        ])
        .arguments(&[
            key("key", 0),
            block(
                "full-block",
                &[token("full", "FULL"), integer("count").token("COUNT").optional()],
            )
            .optional(),
        ]),
    row("xlen", 2, &[F::Readonly, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("5.0.0", "O(1)", "Counts the entries of a stream.")
        .arguments(&[key("key", 0)]),
    row("xnack", -7, &[F::Write, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("8.8.0", "O(log N) for each ID.", "Gives pending entries back to their group.")
        .arguments(&[
            key("key", 0),
            string("group"),
            one_of(
                "mode",
                &[token("silent", "SILENT"), token("fail", "FAIL"), token("fatal", "FATAL")],
            ),
            IDS,
            integer("count").token("RETRYCOUNT").optional(),
            token("force", "FORCE").optional(),
        ]),
    row("xpending", -3, &[F::Readonly], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(N) for N examined entries. Without a range, N is the number of consumers.",
            "Lists or sums up the entries that a group has delivered, and that nobody has \
             acknowledged.",
        )
        .history(&[("6.2.0", "New filter: IDLE. A bound that begins with `(` is left out.")])
        .arguments(&[
            key("key", 0),
            string("group"),
            block(
                "filters",
                &[
                    integer("min-idle-time").token("IDLE").since("6.2.0").optional(),
                    string("start"),
                    string("end"),
                    integer("count"),
                    string("consumer").optional(),
                ],
            )
            .optional(),
        ]),
    row("xrange", -4, &[F::Readonly], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(log N + M) for M returned entries among N.",
            "Reads the entries between two IDs, the oldest first.",
        )
        .history(&[("6.2.0", "A bound that begins with `(` is left out.")])
        .arguments(&[
            key("key", 0),
            string("start"),
            string("end"),
            integer("count").token("COUNT").optional(),
        ]),
    row("xread", -4, &[F::Readonly, F::Blocking, F::MovableKeys], &[C::Stream])
        .properties(&[P::ReadsStreams])
        .keys(&[behind("STREAMS", 1, up_to(-1, 1, 2), &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(log N + M) for each stream, with M returned entries among N.",
            "Reads the entries after given IDs from streams. BLOCK waits for new entries.",
        )
        .arguments(&[
            integer("count").token("COUNT").optional(),
            integer("milliseconds").token("BLOCK").optional(),
            block("streams", &[key("key", 0).multiple(), string("id").multiple()]).token("STREAMS"),
        ]),
    row("xreadgroup", -7, &[F::Write, F::Blocking, F::MovableKeys], &[C::Stream])
        .properties(&[P::ReadsStreams])
        .keys(&[behind("STREAMS", 4, up_to(-1, 1, 2), &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(log N + M) for each stream, with M returned entries among N.",
            "Reads entries as a consumer of a group, which notes them as pending. BLOCK waits \
             for new entries.",
        )
        .arguments(&[
            block("group-block", &[string("group"), string("consumer")]).token("GROUP"),
            integer("count").token("COUNT").optional(),
            integer("milliseconds").token("BLOCK").optional(),
            integer("min-idle-time").token("CLAIM").since("8.4.0").optional(),
            token("noack", "NOACK").optional(),
            block("streams", &[key("key", 0).multiple(), string("id").multiple()]).token("STREAMS"),
        ]),
    row("xrevrange", -4, &[F::Readonly], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "5.0.0",
            "O(log N + M) for M returned entries among N.",
            "Reads the entries between two IDs, the newest first.",
        )
        .history(&[("6.2.0", "A bound that begins with `(` is left out.")])
        .arguments(&[
            key("key", 0),
            string("end"),
            string("start"),
            integer("count").token("COUNT").optional(),
        ]),
    row("xsetid", -3, &[F::Write, F::Denyoom, F::Fast], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "5.0.0",
            "O(1)",
            "Overwrites a stream's last ID and its counters, as copies of a stream need it.",
        )
        .history(&[("7.0.0", "New options: ENTRIESADDED, MAXDELETEDID.")])
        .arguments(&[
            key("key", 0),
            string("last-id"),
            integer("entries-added").token("ENTRIESADDED").since("7.0.0").optional(),
            string("max-deleted-id").token("MAXDELETEDID").since("7.0.0").optional(),
        ]),
    row("xtrim", -4, &[F::Write], &[C::Stream])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .tips(&["nondeterministic_output"])
        .docs(
            "5.0.0",
            "O(N) for N removed entries.",
            "Deletes the oldest entries of a stream, down to a length or up to an ID.",
        )
        .history(&[("6.2.0", "New options: MINID, LIMIT.")])
        .arguments(&[key("key", 0), TRIM, REFERENCES.since("8.2.0")]),
];
