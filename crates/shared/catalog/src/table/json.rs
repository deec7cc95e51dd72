//! table: the commands of the group "json". The versions are those of the module in Redis, so no `redis-version` hides a command.

use crate::property::Property as P;
use crate::row::{ONE, at, block, double, integer, key, one_of, row, string, token, up_to};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

const PATH: &str = "O(N) where N is the size of the values that the path visits.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("json.arrappend", -4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Appends values to arrays.")
        .arguments(&[key("key", 0), string("path"), string("value").multiple()]),
    row("json.arrindex", -4, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the first index of a value in arrays.")
        .arguments(&[
            key("key", 0),
            string("path"),
            string("value"),
            block("range", &[integer("start"), integer("stop").optional()]).optional(),
        ]),
    row("json.arrinsert", -5, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Inserts values into arrays, before an index.")
        .arguments(&[key("key", 0), string("path"), integer("index"), string("value").multiple()]),
    row("json.arrlen", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the lengths of arrays.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.arrpop", -2, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Removes an element from arrays, and returns that element.")
        .arguments(&[
            key("key", 0),
            block("place", &[string("path"), integer("index").optional()]).optional(),
        ]),
    row("json.arrtrim", 5, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Keeps only a range of the elements of arrays.")
        .arguments(&[key("key", 0), string("path"), integer("start"), integer("stop")]),
    row("json.clear", -2, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.0.0", PATH, "Empties arrays and objects, and sets numbers to 0.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.debug", -2, &[], &[]).docs(
        "1.0.0",
        "That of the subcommand.",
        "Groups the subcommands that show details of JSON documents.",
    ),
    row("json.debug|help", 2, &[F::Loading, F::Stale], &[C::Json]).docs(
        "1.0.0",
        "O(1)",
        "Lists the subcommands of JSON.DEBUG.",
    ),
    row("json.debug|memory", -3, &[F::Readonly], &[C::Json])
        .keys(&[at(2, ONE, &[K::Ro])])
        .docs("1.0.0", PATH, "Returns the memory of values, in bytes.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.del", -2, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("1.0.0", PATH, "Removes values. Removing the root deletes the key.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.forget", -2, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("1.0.0", PATH, "The same as JSON.DEL.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.get", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns values as JSON text.")
        .arguments(&[
            key("key", 0),
            string("indent").token("INDENT").optional(),
            string("newline").token("NEWLINE").optional(),
            string("space").token("SPACE").optional(),
            string("path").optional().multiple(),
        ]),
    row("json.merge", 4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("2.6.0", PATH, "Applies a merge patch (RFC 7396) to values.")
        .arguments(&[key("key", 0), string("path"), string("value")]),
    row("json.mget", -3, &[F::Readonly], &[C::Json])
        .properties(&[P::KeyByKey])
        .tips(&["request_policy:multi_shard"])
        .keys(&[at(1, up_to(-2, 1, 0), &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the values at one path in several documents.")
        .arguments(&[key("key", 0).multiple(), string("path")]),
    row("json.mset", -4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, up_to(-1, 3, 0), &[K::Rw, K::Update])])
        .docs("2.6.0", PATH, "Sets values in several documents at once.")
        .arguments(&[block("data", &[key("key", 0), string("path"), string("value")]).multiple()]),
    row("json.numincrby", 4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Adds to numbers.")
        .arguments(&[key("key", 0), string("path"), double("value")]),
    row("json.nummultby", 4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Multiplies numbers.")
        .arguments(&[key("key", 0), string("path"), double("value")]),
    row("json.numpowby", 4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Raises numbers to a power.")
        .arguments(&[key("key", 0), string("path"), double("value")]),
    row("json.objkeys", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the names of the members of objects.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.objlen", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the numbers of the members of objects.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.resp", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns values as nested replies.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.set", -4, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("1.0.0", PATH, "Sets values, adds a member to an object, or creates a document.")
        .arguments(&[
            key("key", 0),
            string("path"),
            string("value"),
            one_of("condition", &[token("nx", "NX"), token("xx", "XX")]).optional(),
            string("precision").token("FPHA").optional(),
        ]),
    row("json.strappend", -3, &[F::Write, F::Denyoom], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", PATH, "Appends text to strings.")
        .arguments(&[key("key", 0), string("path").optional(), string("value")]),
    row("json.strlen", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the lengths of strings, in bytes.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.toggle", -2, &[F::Write], &[C::Json])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("2.0.0", PATH, "Negates booleans.")
        .arguments(&[key("key", 0), string("path").optional()]),
    row("json.type", -2, &[F::Readonly], &[C::Json])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", PATH, "Returns the types of values.")
        .arguments(&[key("key", 0), string("path").optional()]),
];
