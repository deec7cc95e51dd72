//! table: the commands of the group "search". The versions are those of the module in Redis.

use crate::property::Property as P;
use crate::row::{ONE, at, block, double, integer, key, one_of, row, string, token};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("ft._list", 1, &[F::Readonly], &[C::Search]).docs(
        "2.0.0",
        "O(N) where N is the number of indexes.",
        "Returns the names of the indexes.",
    ),
    row("ft.aggregate", -3, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs(
            "1.1.0",
            "O(N) where N is the number of matches.",
            "Passes the matches of a query through groups, expressions and sorts.",
        )
        .arguments(&[
            string("index"),
            string("query"),
            string("step").optional().multiple(),
            token("withcursor", "WITHCURSOR").optional(),
            block("params", &[integer("count"), string("name-and-value").multiple()])
                .token("PARAMS")
                .optional(),
            integer("timeout").token("TIMEOUT").optional(),
            integer("dialect").token("DIALECT").optional(),
        ]),
    row("ft.aliasadd", 3, &[F::Write, F::Denyoom], &[C::Search])
        .docs("1.0.0", "O(1)", "Gives an index a further name.")
        .arguments(&[string("alias"), string("index")]),
    row("ft.aliasdel", 2, &[F::Write], &[C::Search])
        .docs("1.0.0", "O(1)", "Removes an alias.")
        .arguments(&[string("alias")]),
    row("ft.aliaslist", 2, &[F::Readonly], &[C::Search])
        .docs(
            "8.10.0",
            "O(N) where N is the number of indexes and aliases.",
            "Returns the aliases of an index.",
        )
        .arguments(&[string("index")]),
    row("ft.aliasupdate", 3, &[F::Write, F::Denyoom], &[C::Search])
        .docs("1.0.0", "O(1)", "Creates an alias, or points an alias to another index.")
        .arguments(&[string("alias"), string("index")]),
    row("ft.alter", -6, &[F::Write, F::Denyoom], &[C::Search])
        .docs(
            "1.0.0",
            "O(1). The new fields are read in the background.",
            "Adds fields to an index.",
        )
        .arguments(&[
            string("index"),
            token("schema", "SCHEMA"),
            token("add", "ADD"),
            string("field").multiple(),
        ]),
    row("ft.create", -5, &[F::Write, F::Denyoom], &[C::Search])
        .docs(
            "1.0.0",
            "O(1). The index is built in the background.",
            "Creates an index of hashes or JSON documents.",
        )
        .arguments(&[
            string("index"),
            one_of("type", &[token("hash", "HASH"), token("json", "JSON")]).token("ON").optional(),
            block("prefixes", &[integer("count"), string("prefix").multiple()])
                .token("PREFIX")
                .optional(),
            string("field").token("SCHEMA").multiple(),
        ]),
    row("ft.cursor", -2, &[], &[]).docs(
        "1.1.0",
        "That of the subcommand.",
        "Groups the subcommands for the cursors of FT.AGGREGATE.",
    ),
    row("ft.cursor|del", 4, &[F::Readonly], &[C::Search])
        .docs("1.1.0", "O(1)", "Removes a cursor.")
        .arguments(&[string("index"), integer("cursor")]),
    row("ft.cursor|read", -4, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs(
            "1.1.0",
            "O(N) where N is the number of returned rows.",
            "Returns the next rows of a cursor.",
        )
        .arguments(&[
            string("index"),
            integer("cursor"),
            integer("count").token("COUNT").optional(),
        ]),
    row("ft.dropindex", -2, &[F::Write], &[C::Search])
        .docs(
            "2.0.0",
            "O(1). With DD, O(N) where N is the number of documents.",
            "Removes an index, and with DD its documents.",
        )
        .arguments(&[string("index"), token("dd", "DD").optional()]),
    row("ft.hybrid", -7, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs(
            "8.4.0",
            "O(N) where N is the number of matches of both searches.",
            "Searches by a query and by a vector, and fuses both results into one ranking.",
        )
        .arguments(&[
            string("index"),
            string("query").token("SEARCH"),
            string("scorer").token("SCORER").optional(),
            block("vsim", &[string("field"), string("vector")]).token("VSIM"),
            block("knn", &[integer("count"), string("option").multiple()]).token("KNN").optional(),
            block("range", &[integer("count"), string("option").multiple()])
                .token("RANGE")
                .optional(),
            string("filter").token("FILTER").optional(),
            block("combine", &[string("method"), integer("count"), string("option").multiple()])
                .token("COMBINE")
                .optional(),
            string("step").optional().multiple(),
            block("params", &[integer("count"), string("name-and-value").multiple()])
                .token("PARAMS")
                .optional(),
            integer("timeout").token("TIMEOUT").optional(),
        ]),
    row("ft.info", -2, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs("1.0.0", "O(1)", "Returns the definition, the size and the progress of an index.")
        .arguments(&[string("index")]),
    row("ft.search", -3, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs(
            "1.0.0",
            "O(N) where N is the number of matches.",
            "Returns the documents that match a query.",
        )
        .arguments(&[
            string("index"),
            string("query"),
            token("nocontent", "NOCONTENT").optional(),
            token("withscores", "WITHSCORES").optional(),
            block("return", &[integer("count"), string("field").multiple()])
                .token("RETURN")
                .optional(),
            block(
                "sortby",
                &[
                    string("field"),
                    one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
                ],
            )
            .token("SORTBY")
            .optional(),
            block("limit", &[integer("offset"), integer("count")]).token("LIMIT").optional(),
            block("params", &[integer("count"), string("name-and-value").multiple()])
                .token("PARAMS")
                .optional(),
            integer("timeout").token("TIMEOUT").optional(),
            integer("dialect").token("DIALECT").optional(),
        ]),
    row("ft.sugadd", -4, &[F::Write, F::Denyoom], &[C::Search])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs("1.0.0", "O(log N) among N suggestions.", "Adds a suggestion to a dictionary.")
        .arguments(&[
            key("key", 0),
            string("string"),
            double("score"),
            token("incr", "INCR").optional(),
            string("payload").token("PAYLOAD").optional(),
        ]),
    row("ft.sugdel", 3, &[F::Write], &[C::Search])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("1.0.0", "O(log N) among N suggestions.", "Removes a suggestion from a dictionary.")
        .arguments(&[key("key", 0), string("string")]),
    row("ft.sugget", -3, &[F::Readonly], &[C::Search])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "1.0.0",
            "O(N) where N is the number of suggestions that match.",
            "Returns the best suggestions that begin with a prefix.",
        )
        .arguments(&[
            key("key", 0),
            string("prefix"),
            token("fuzzy", "FUZZY").optional(),
            token("withscores", "WITHSCORES").optional(),
            token("withpayloads", "WITHPAYLOADS").optional(),
            integer("max").token("MAX").optional(),
        ]),
    row("ft.suglen", 2, &[F::Readonly], &[C::Search])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.0.0", "O(1)", "Returns the number of suggestions in a dictionary.")
        .arguments(&[key("key", 0)]),
    row("ft.tagvals", -3, &[F::Readonly], &[C::Search])
        .properties(&[P::Searches])
        .docs(
            "1.0.0",
            "O(N) where N is the number of tags.",
            "Returns the distinct values of a tag field.",
        )
        .arguments(&[string("index"), string("field")]),
];
