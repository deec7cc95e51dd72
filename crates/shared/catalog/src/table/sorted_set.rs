//! table: the commands of the group "sorted-set".

use super::generic::SCAN_COMPLEXITY;
use super::hash::scan_arguments_with;
use super::set::INTERCARD_ARGUMENTS;
use crate::row::{
    ONE, at, block, counted, double, integer, key, one_of, row, string, token, up_to,
};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const AGGREGATE: Argument = one_of(
    "aggregate",
    &[
        token("sum", "SUM"),
        token("min", "MIN"),
        token("max", "MAX"),
        token("count", "COUNT").since("8.8.0"),
    ],
)
.token("AGGREGATE")
.optional();
const COMBINE_ARGUMENTS: &[Argument] = &[
    integer("numkeys"),
    key("key", 0).multiple(),
    integer("weight").token("WEIGHTS").optional().multiple(),
    AGGREGATE,
    token("withscores", "WITHSCORES").optional(),
];
const COMBINE_STORE_ARGUMENTS: &[Argument] = &[
    key("destination", 0),
    integer("numkeys"),
    key("key", 1).multiple(),
    integer("weight").token("WEIGHTS").optional().multiple(),
    AGGREGATE,
];
const RANGE_COMPLEXITY: &str = "O(log N + M) for M returned members among N.";
const REMOVAL_COMPLEXITY: &str = "O(M log N) for M removed members among N.";
const COMBINATION_COMPLEXITY: &str =
    "O(N + M log M) for N members of all given keys, and M members of the result.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("bzmpop", -5, &[F::Write, F::Blocking, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(2, counted(0, 1, 1), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "7.0.0",
            "O(K + M log N) for K given keys, and M popped members among N.",
            "As ZMPOP, but waits while all sorted sets are empty.",
        )
        .arguments(&[
            double("timeout"),
            integer("numkeys"),
            key("key", 0).multiple(),
            one_of("where", &[token("min", "MIN"), token("max", "MAX")]),
            integer("count").token("COUNT").optional(),
        ]),
    row("bzpopmax", -3, &[F::Write, F::Blocking, F::Fast], &[C::SortedSet])
        .keys(&[at(1, up_to(-2, 1, 0), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "5.0.0",
            "O(K + log N) for K given keys and N members.",
            "As ZPOPMAX on the first sorted set that has members. Waits while all are empty.",
        )
        .history(&[("6.0.0", "The timeout may have decimals.")])
        .arguments(&[key("key", 0).multiple(), double("timeout")]),
    row("bzpopmin", -3, &[F::Write, F::Blocking, F::Fast], &[C::SortedSet])
        .keys(&[at(1, up_to(-2, 1, 0), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "5.0.0",
            "O(K + log N) for K given keys and N members.",
            "As ZPOPMIN on the first sorted set that has members. Waits while all are empty.",
        )
        .history(&[("6.0.0", "The timeout may have decimals.")])
        .arguments(&[key("key", 0).multiple(), double("timeout")]),
    row("zadd", -4, &[F::Write, F::Denyoom, F::Fast], &[C::SortedSet])
        .elements(3, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "1.2.0",
            "O(log N) for each given member, among N members.",
            "Puts members with their scores into a sorted set, or changes their scores.",
        )
        .history(&[
            ("2.4.0", "Takes several members."),
            ("3.0.2", "New options: NX, XX, CH, INCR."),
            ("6.2.0", "New conditions: GT, LT."),
        ])
        .arguments(&[
            key("key", 0),
            one_of("condition", &[token("nx", "NX"), token("xx", "XX")]).since("3.0.2").optional(),
            one_of("comparison", &[token("gt", "GT"), token("lt", "LT")]).since("6.2.0").optional(),
            token("change", "CH").since("3.0.2").optional(),
            token("increment", "INCR").since("3.0.2").optional(),
            block("data", &[double("score"), string("member")]).multiple(),
        ]),
    row("zcard", 2, &[F::Readonly, F::Fast], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.2.0", "O(1)", "Counts the members of a sorted set.")
        .arguments(&[key("key", 0)]),
    row("zcount", 4, &[F::Readonly, F::Fast], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.0.0", "O(log N) for N members.", "Counts the members between two scores.")
        .arguments(&[key("key", 0), double("min"), double("max")]),
    row("zdiff", -3, &[F::Readonly, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs(
            "6.2.0",
            COMBINATION_COMPLEXITY,
            "Lists the members of the first sorted set that no other given key has.",
        )
        .arguments(&[
            integer("numkeys"),
            key("key", 0).multiple(),
            token("withscores", "WITHSCORES").optional(),
        ]),
    row("zdiffstore", -4, &[F::Write, F::Denyoom, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs("6.2.0", COMBINATION_COMPLEXITY, "Writes the result of ZDIFF to a key.")
        .arguments(&[key("destination", 0), integer("numkeys"), key("key", 1).multiple()]),
    row("zincrby", 4, &[F::Write, F::Denyoom, F::Fast], &[C::SortedSet])
        .elements(3, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs(
            "1.2.0",
            "O(log N) for N members.",
            "Adds to a member's score. A missing member begins at 0.",
        )
        .arguments(&[key("key", 0), integer("increment"), string("member")]),
    row("zinter", -3, &[F::Readonly, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs(
            "6.2.0",
            COMBINATION_COMPLEXITY,
            "Lists the members that all given keys have, with combined scores.",
        )
        .arguments(COMBINE_ARGUMENTS),
    row("zintercard", -3, &[F::Readonly, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs(
            "7.0.0",
            "O(N * K) for K keys, of which the smallest has N members.",
            "Counts the members that all given keys have, up to a limit.",
        )
        .arguments(INTERCARD_ARGUMENTS),
    row("zinterstore", -4, &[F::Write, F::Denyoom, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs("2.0.0", COMBINATION_COMPLEXITY, "Writes the result of ZINTER to a key.")
        .arguments(COMBINE_STORE_ARGUMENTS),
    row("zlexcount", 4, &[F::Readonly, F::Fast], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.8.9",
            "O(log N) for N members.",
            "Counts the members between two names, where all scores are equal.",
        )
        .arguments(&[key("key", 0), string("min"), string("max")]),
    row("zmpop", -4, &[F::Write, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, counted(0, 1, 1), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "7.0.0",
            "O(K + M log N) for K given keys, and M popped members among N.",
            "Pops members from one end of the first sorted set that has any.",
        )
        .arguments(&[
            integer("numkeys"),
            key("key", 0).multiple(),
            one_of("where", &[token("min", "MIN"), token("max", "MAX")]),
            integer("count").token("COUNT").optional(),
        ]),
    row("zmscore", -3, &[F::Readonly, F::Fast], &[C::SortedSet])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("6.2.0", "O(N) for N given members.", "As ZSCORE, for several members.")
        .arguments(&[key("key", 0), string("member").multiple()]),
    row("zpopmax", -2, &[F::Write, F::Fast], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs(
            "5.0.0",
            "O(M log N) for M popped members among N.",
            "Takes members from the high end of a sorted set.",
        )
        .arguments(&[key("key", 0), integer("count").optional()]),
    row("zpopmin", -2, &[F::Write, F::Fast], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs(
            "5.0.0",
            "O(M log N) for M popped members among N.",
            "Takes members from the low end of a sorted set.",
        )
        .arguments(&[key("key", 0), integer("count").optional()]),
    row("zrandmember", -2, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "6.2.0",
            "O(M log N) for M picked members among N.",
            "Picks members of a sorted set at random. A negative count allows repeats.",
        )
        .arguments(&[
            key("key", 0),
            block("options", &[integer("count"), token("withscores", "WITHSCORES").optional()])
                .optional(),
        ]),
    row("zrange", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "1.2.0",
            RANGE_COMPLEXITY,
            "Lists the members between two ranks, scores or names, in either direction.",
        )
        .history(&[("6.2.0", "New options: BYSCORE, BYLEX, REV, LIMIT.")])
        .arguments(&[
            key("key", 0),
            string("start"),
            string("stop"),
            one_of("sortby", &[token("byscore", "BYSCORE"), token("bylex", "BYLEX")])
                .since("6.2.0")
                .optional(),
            token("rev", "REV").since("6.2.0").optional(),
            block("limit", &[integer("offset"), integer("count")])
                .token("LIMIT")
                .since("6.2.0")
                .optional(),
            token("withscores", "WITHSCORES").optional(),
        ]),
    row("zrangebylex", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.8.9",
            RANGE_COMPLEXITY,
            "Lists the members between two names, where all scores are equal.",
        )
        .deprecated("6.2.0", "`ZRANGE ... BYLEX`")
        .arguments(&[
            key("key", 0),
            string("min"),
            string("max"),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        ]),
    row("zrangebyscore", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.5", RANGE_COMPLEXITY, "Lists the members between two scores, the lowest first.")
        .history(&[("2.0.0", "New option: WITHSCORES.")])
        .deprecated("6.2.0", "`ZRANGE ... BYSCORE`")
        .arguments(&[
            key("key", 0),
            double("min"),
            double("max"),
            token("withscores", "WITHSCORES").since("2.0.0").optional(),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        ]),
    row("zrangestore", -5, &[F::Write, F::Denyoom], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, ONE, &[K::Ro, K::Access])])
        .docs(
            "6.2.0",
            "O(log N + M log M) for M stored members among N.",
            "Writes the result of ZRANGE to a key.",
        )
        .arguments(&[
            key("dst", 0),
            key("src", 1),
            string("min"),
            string("max"),
            one_of("sortby", &[token("byscore", "BYSCORE"), token("bylex", "BYLEX")]).optional(),
            token("rev", "REV").optional(),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        ]),
    row("zrank", -3, &[F::Readonly, F::Fast], &[C::SortedSet])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.0.0",
            "O(log N) for N members.",
            "Gives a member's rank, where the lowest score has rank 0.",
        )
        .history(&[("7.2.0", "New option: WITHSCORE.")])
        .arguments(&[key("key", 0), string("member"), token("withscore", "WITHSCORE").optional()]),
    row("zrem", -3, &[F::Write, F::Fast], &[C::SortedSet])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "1.2.0",
            "O(log N) for each given member, among N members.",
            "Takes the given members out of a sorted set. The key goes with its last member.",
        )
        .history(&[("2.4.0", "Takes several members.")])
        .arguments(&[key("key", 0), string("member").multiple()]),
    row("zremrangebylex", 4, &[F::Write], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "2.8.9",
            REMOVAL_COMPLEXITY,
            "Deletes the members between two names, where all scores are equal.",
        )
        .arguments(&[key("key", 0), string("min"), string("max")]),
    row("zremrangebyrank", 4, &[F::Write], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("2.0.0", REMOVAL_COMPLEXITY, "Deletes the members between two ranks.")
        .arguments(&[key("key", 0), integer("start"), integer("stop")]),
    row("zremrangebyscore", 4, &[F::Write], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("1.2.0", REMOVAL_COMPLEXITY, "Deletes the members between two scores.")
        .arguments(&[key("key", 0), double("min"), double("max")]),
    row("zrevrange", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "1.2.0",
            RANGE_COMPLEXITY,
            "Lists the members between two ranks, counted from the highest score.",
        )
        .deprecated("6.2.0", "`ZRANGE ... REV`")
        .arguments(&[
            key("key", 0),
            integer("start"),
            integer("stop"),
            token("withscores", "WITHSCORES").optional(),
        ]),
    row("zrevrangebylex", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.8.9", RANGE_COMPLEXITY, "As ZRANGEBYLEX, from the last name to the first.")
        .deprecated("6.2.0", "`ZRANGE ... BYLEX REV`")
        .arguments(&[
            key("key", 0),
            string("max"),
            string("min"),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        ]),
    row("zrevrangebyscore", -4, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.2.0", RANGE_COMPLEXITY, "Lists the members between two scores, the highest first.")
        .history(&[("2.1.6", "A bound that begins with `(` is left out.")])
        .deprecated("6.2.0", "`ZRANGE ... BYSCORE REV`")
        .arguments(&[
            key("key", 0),
            double("max"),
            double("min"),
            token("withscores", "WITHSCORES").optional(),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
        ]),
    row("zrevrank", -3, &[F::Readonly, F::Fast], &[C::SortedSet])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.0.0",
            "O(log N) for N members.",
            "Gives a member's rank, where the highest score has rank 0.",
        )
        .history(&[("7.2.0", "New option: WITHSCORE.")])
        .arguments(&[key("key", 0), string("member"), token("withscore", "WITHSCORE").optional()]),
    row("zscan", -3, &[F::Readonly], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "2.8.0",
            SCAN_COMPLEXITY,
            "Gives the next members of a sorted set with their scores, and a cursor to go on with.",
        )
        .arguments(&scan_arguments_with(token("noscores", "NOSCORES"))),
    row("zscore", 3, &[F::Readonly, F::Fast], &[C::SortedSet])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.2.0", "O(1)", "Reads a member's score.")
        .arguments(&[key("key", 0), string("member")]),
    row("zunion", -3, &[F::Readonly, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs(
            "6.2.0",
            COMBINATION_COMPLEXITY,
            "Lists the members that any of the given keys has, with combined scores.",
        )
        .arguments(COMBINE_ARGUMENTS),
    row("zunionstore", -4, &[F::Write, F::Denyoom, F::MovableKeys], &[C::SortedSet])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs("2.0.0", COMBINATION_COMPLEXITY, "Writes the result of ZUNION to a key.")
        .arguments(COMBINE_STORE_ARGUMENTS),
];
