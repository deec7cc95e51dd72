//! table: the commands of the group "hash".

use super::generic::SCAN_COMPLEXITY;
use super::string::{EXPIRE_OR_KEEP, EXPIRE_OR_PERSIST, PRESENCE};
use crate::property::Property as P;
use crate::row::{ONE, at, block, double, integer, key, one_of, pattern, row, string, token};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const PER_FIELD: &str = "O(N) for N given fields.";
const CONDITION: Argument = one_of(
    "condition",
    &[token("nx", "NX"), token("xx", "XX"), token("gt", "GT"), token("lt", "LT")],
)
.optional();
const FIELDS: Argument =
    block("fields", &[integer("numfields"), string("field").multiple()]).token("FIELDS");
pub(super) const SCAN_ARGUMENTS: &[Argument] = &[
    key("key", 0),
    integer("cursor"),
    pattern("pattern").token("MATCH").optional(),
    integer("count").token("COUNT").optional(),
];

/// The arguments of a scan with an option that leaves out values or scores.
pub(super) const fn scan_arguments_with(option: Argument) -> [Argument; 5] {
    [SCAN_ARGUMENTS[0], SCAN_ARGUMENTS[1], SCAN_ARGUMENTS[2], SCAN_ARGUMENTS[3], option.optional()]
}

pub(super) const ROWS: &[CommandSpec] = &[
    row("hdel", -3, &[F::Write, F::Fast], &[C::Hash])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("2.0.0", PER_FIELD, "Removes fields from a hash. The key goes with its last field.")
        .history(&[("2.4.0", "Takes several fields.")])
        .arguments(&[key("key", 0), string("field").multiple()]),
    row("hexists", 3, &[F::Readonly, F::Fast], &[C::Hash])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("2.0.0", "O(1)", "Gives 1 if a hash has the field, and else 0.")
        .arguments(&[key("key", 0), string("field")]),
    row("hexpire", -6, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("7.4.0", PER_FIELD, "Gives fields a TTL, in seconds from now.")
        .arguments(&[key("key", 0), integer("seconds"), CONDITION, FIELDS]),
    row("hexpireat", -6, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("7.4.0", PER_FIELD, "Gives fields an expiry time, as Unix time in seconds.")
        .arguments(&[key("key", 0), integer("unix-time-seconds"), CONDITION, FIELDS]),
    row("hexpiretime", -5, &[F::Readonly, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.4.0", PER_FIELD, "Reads the expiry times of fields, as Unix time in seconds.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hget", 3, &[F::Readonly, F::Fast], &[C::Hash])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.0.0", "O(1)", "Reads one field of a hash.")
        .arguments(&[key("key", 0), string("field")]),
    row("hgetall", 2, &[F::Readonly], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "2.0.0",
            "O(N) for N fields of the hash.",
            "Reads a whole hash: each field, followed by its value.",
        )
        .arguments(&[key("key", 0)]),
    row("hgetdel", -5, &[F::Write, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs("8.0.0", PER_FIELD, "Reads fields of a hash, and deletes them.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hgetex", -5, &[F::Write, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("8.0.0", PER_FIELD, "Reads fields of a hash, and changes their TTLs.")
        .arguments(&[key("key", 0), EXPIRE_OR_PERSIST, FIELDS]),
    row("hincrby", 4, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("2.0.0", "O(1)", "Adds to the integer in a field. A missing field counts as 0.")
        .arguments(&[key("key", 0), string("field"), integer("increment")]),
    row("hincrbyfloat", 4, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs(
            "2.6.0",
            "O(1)",
            "Adds to the decimal number in a field. A missing field counts as 0.",
        )
        .arguments(&[key("key", 0), string("field"), double("increment")]),
    row("hkeys", 2, &[F::Readonly], &[C::Hash])
        .properties(&[P::Unordered])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs("2.0.0", "O(N) for N fields of the hash.", "Lists the names of a hash's fields.")
        .arguments(&[key("key", 0)]),
    row("hlen", 2, &[F::Readonly, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("2.0.0", "O(1)", "Counts the fields of a hash.")
        .arguments(&[key("key", 0)]),
    row("hmget", -3, &[F::Readonly, F::Fast], &[C::Hash])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.0.0",
            PER_FIELD,
            "Reads several fields of a hash, with null for each missing field.",
        )
        .arguments(&[key("key", 0), string("field").multiple()]),
    row("hmset", -4, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.0.0", PER_FIELD, "As HSET, but replies with OK.")
        .deprecated("4.0.0", "`HSET`")
        .arguments(&[key("key", 0), block("data", &[string("field"), string("value")]).multiple()]),
    row("hpersist", -5, &[F::Write, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("7.4.0", PER_FIELD, "Takes the TTLs of fields away.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hpexpire", -6, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("7.4.0", PER_FIELD, "Gives fields a TTL, in milliseconds from now.")
        .arguments(&[key("key", 0), integer("milliseconds"), CONDITION, FIELDS]),
    row("hpexpireat", -6, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("7.4.0", PER_FIELD, "Gives fields an expiry time, as Unix time in milliseconds.")
        .arguments(&[key("key", 0), integer("unix-time-milliseconds"), CONDITION, FIELDS]),
    row("hpexpiretime", -5, &[F::Readonly, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.4.0", PER_FIELD, "Reads the expiry times of fields, as Unix time in milliseconds.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hpttl", -5, &[F::Readonly, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.4.0", PER_FIELD, "Gives the milliseconds that fields have left.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hrandfield", -2, &[F::Readonly], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "6.2.0",
            "O(N) for N picked fields.",
            "Picks fields of a hash at random. A negative count allows repeats.",
        )
        .arguments(&[
            key("key", 0),
            block("options", &[integer("count"), token("withvalues", "WITHVALUES").optional()])
                .optional(),
        ]),
    row("hscan", -3, &[F::Readonly], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "2.8.0",
            SCAN_COMPLEXITY,
            "Gives the next fields of a hash, and a cursor to go on with.",
        )
        .arguments(&scan_arguments_with(token("novalues", "NOVALUES"))),
    row("hset", -4, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.0.0", PER_FIELD, "Writes fields of a hash, and counts the new fields.")
        .history(&[("4.0.0", "Takes several fields.")])
        .arguments(&[key("key", 0), block("data", &[string("field"), string("value")]).multiple()]),
    row("hsetex", -6, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("8.0.0", PER_FIELD, "Sets fields of a hash together with their TTL.")
        .arguments(&[
            key("key", 0),
            PRESENCE,
            one_of("field-condition", &[token("fnx", "FNX"), token("fxx", "FXX")]).optional(),
            EXPIRE_OR_KEEP,
            block(
                "fields",
                &[
                    integer("numfields"),
                    block("data", &[string("field"), string("value")]).multiple(),
                ],
            )
            .token("FIELDS"),
        ]),
    row("hsetnx", 4, &[F::Write, F::Denyoom, F::Fast], &[C::Hash])
        .elements(2, 2)
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs("2.0.0", "O(1)", "Writes a field of a hash, unless the field exists.")
        .arguments(&[key("key", 0), string("field"), string("value")]),
    row("hstrlen", 3, &[F::Readonly, F::Fast], &[C::Hash])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("3.2.0", "O(1)", "Gives the number of bytes in a field's value.")
        .arguments(&[key("key", 0), string("field")]),
    row("httl", -5, &[F::Readonly, F::Fast], &[C::Hash])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("7.4.0", PER_FIELD, "Gives the seconds that fields have left.")
        .arguments(&[key("key", 0), FIELDS]),
    row("hvals", 2, &[F::Readonly], &[C::Hash])
        .properties(&[P::Unordered])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs("2.0.0", "O(N) for N fields of the hash.", "Lists the values of a hash's fields.")
        .arguments(&[key("key", 0)]),
];
