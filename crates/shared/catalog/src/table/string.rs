//! table: the commands of the group "string".

use crate::property::Property as P;
use crate::row::{
    ONE, at, block, counted, double, integer, key, one_of, row, string, token, unix_time, up_to,
};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const PER_BYTE: &str = "O(N) for N bytes of the value.";

const SECONDS: Argument = integer("seconds").token("EX");
const MS: Argument = integer("milliseconds").token("PX");
const UNIX_SECONDS: Argument = unix_time("unix-time-seconds").token("EXAT");
const UNIX_MS: Argument = unix_time("unix-time-milliseconds").token("PXAT");
pub(super) const EXPIRE_OR_PERSIST: Argument =
    one_of("expiration", &[SECONDS, MS, UNIX_SECONDS, UNIX_MS, token("persist", "PERSIST")])
        .optional();
pub(super) const EXPIRE_OR_KEEP: Argument =
    one_of("expiration", &[SECONDS, MS, UNIX_SECONDS, UNIX_MS, token("keepttl", "KEEPTTL")])
        .optional();
pub(super) const PRESENCE: Argument =
    one_of("condition", &[token("nx", "NX"), token("xx", "XX")]).optional();
const IFEQ: Argument = string("ifeq-value").token("IFEQ").since("8.4.0");
const IFNE: Argument = string("ifne-value").token("IFNE").since("8.4.0");
const IFDEQ: Argument = string("ifdeq-digest").token("IFDEQ").since("8.4.0");
const IFDNE: Argument = string("ifdne-digest").token("IFDNE").since("8.4.0");

pub(super) const ROWS: &[CommandSpec] = &[
    row("append", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs(
            "2.0.0",
            "O(N) for N appended bytes, on average.",
            "Adds bytes at the end of a string, and gives the new length.",
        )
        .arguments(&[key("key", 0), string("value")]),
    row("decr", 2, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs(
            "1.0.0",
            "O(1)",
            "Subtracts 1 from the integer in a string. A missing key counts as 0.",
        )
        .arguments(&[key("key", 0)]),
    row("decrby", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Subtracts from the integer in a string. A missing key counts as 0.")
        .arguments(&[key("key", 0), integer("decrement")]),
    row("delex", -2, &[F::Write, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs("8.4.0", PER_BYTE, "Deletes a key if its value or digest meets a condition.")
        .arguments(&[key("key", 0), one_of("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional()]),
    // Only Valkey has this command, so the version is that of Valkey.
    row("delifeq", 3, &[F::Write, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rm, K::Delete])])
        .docs("9.0.0", PER_BYTE, "Deletes a key if it has the given value.")
        .arguments(&[key("key", 0), string("value")]),
    row("digest", 2, &[F::Readonly, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("8.4.0", PER_BYTE, "Returns the XXH3 hash of a string, for IFDEQ and IFDNE.")
        .arguments(&[key("key", 0)]),
    row("get", 2, &[F::Readonly, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", "O(1)", "Reads a string.")
        .arguments(&[key("key", 0)]),
    row("getdel", 2, &[F::Write, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs("6.2.0", "O(1)", "Reads a string, and removes its key.")
        .arguments(&[key("key", 0)]),
    row("getex", -2, &[F::Write, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update]).notes("The options write the TTL.")])
        .docs("6.2.0", "O(1)", "Reads a string, and changes its TTL.")
        .arguments(&[key("key", 0), EXPIRE_OR_PERSIST]),
    row("getrange", 4, &[F::Readonly], &[C::String])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.4.0",
            "O(N) for N returned bytes.",
            "Reads the bytes between two offsets of a string.",
        )
        .arguments(&[key("key", 0), integer("start"), integer("end")]),
    row("getset", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Writes a string, and gives the string that it replaces.")
        .deprecated("6.2.0", "`SET ... GET`")
        .arguments(&[key("key", 0), string("value")]),
    row("incr", 2, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Adds 1 to the integer in a string. A missing key counts as 0.")
        .arguments(&[key("key", 0)]),
    row("incrby", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Adds to the integer in a string. A missing key counts as 0.")
        .arguments(&[key("key", 0), integer("increment")]),
    row("incrbyfloat", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("2.6.0", "O(1)", "Adds to the decimal number in a string. A missing key counts as 0.")
        .arguments(&[key("key", 0), double("increment")]),
    row("increx", -2, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("8.8.0", "O(1)", "Adds to a number within bounds, and changes its TTL.")
        .arguments(&[
            key("key", 0),
            one_of(
                "increment",
                &[double("float").token("BYFLOAT"), integer("integer").token("BYINT")],
            )
            .optional(),
            token("saturate", "SATURATE").optional(),
            string("lowerbound").token("LBOUND").optional(),
            string("upperbound").token("UBOUND").optional(),
            EXPIRE_OR_PERSIST,
            token("enx", "ENX").optional(),
        ]),
    row("lcs", -3, &[F::Readonly], &[C::String])
        .keys(&[at(1, up_to(1, 1, 0), &[K::Ro, K::Access])])
        .docs(
            "7.0.0",
            "O(N * M) for strings of N and M bytes.",
            "Computes the longest subsequence that two strings share, or its length or positions.",
        )
        .arguments(&[
            key("key1", 0),
            key("key2", 0),
            token("len", "LEN").optional(),
            token("idx", "IDX").optional(),
            integer("min-match-len").token("MINMATCHLEN").optional(),
            token("withmatchlen", "WITHMATCHLEN").optional(),
        ]),
    row("mget", -2, &[F::Readonly, F::Fast], &[C::String])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .tips(&["request_policy:multi_shard"])
        .docs(
            "1.0.0",
            "O(N) for N given keys.",
            "Reads several strings, with null for each key that holds none.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("mset", -3, &[F::Write, F::Denyoom], &[C::String])
        .properties(&[P::KeyByKey])
        .keys(&[at(1, up_to(-1, 2, 0), &[K::Ow, K::Update])])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .docs("1.0.1", "O(N) for N given keys.", "Writes several strings in one step.")
        .arguments(&[block("data", &[key("key", 0), string("value")]).multiple()]),
    row("msetex", -4, &[F::Write, F::Denyoom, F::MovableKeys], &[C::String])
        .keys(&[at(1, counted(0, 1, 2), &[K::Ow, K::Update])])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .docs("8.4.0", "O(N) for N given keys.", "Sets several strings with one TTL.")
        .arguments(&[
            integer("numkeys"),
            block("data", &[key("key", 0), string("value")]).multiple(),
            PRESENCE,
            EXPIRE_OR_KEEP,
        ]),
    row("msetnx", -3, &[F::Write, F::Denyoom], &[C::String])
        .keys(&[at(1, up_to(-1, 2, 0), &[K::Ow, K::Insert])])
        .docs(
            "1.0.1",
            "O(N) for N given keys.",
            "Writes several strings in one step, unless any of the keys exists.",
        )
        .arguments(&[block("data", &[key("key", 0), string("value")]).multiple()]),
    row("psetex", 4, &[F::Write, F::Denyoom], &[C::String])
        .expiry_from(4)
        .keys(&[at(1, ONE, &[K::Ow, K::Update])])
        .docs("2.6.0", "O(1)", "Writes a string with a TTL, in milliseconds from now.")
        .deprecated("2.6.12", "`SET ... PX`")
        .arguments(&[key("key", 0), integer("milliseconds"), string("value")]),
    row("set", -3, &[F::Write, F::Denyoom], &[C::String])
        .expiry_from(5)
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update, K::VariableFlags])
            .notes("With GET, the command reads the old value.")])
        .docs(
            "1.0.0",
            "O(1)",
            "Writes a string, which replaces a value of any type. Options add a condition or a \
             deadline.",
        )
        .history(&[
            ("2.6.12", "New options: NX, XX, EX, PX."),
            ("6.0.0", "New option: KEEPTTL."),
            ("6.2.0", "New options: GET, EXAT, PXAT."),
            ("7.0.0", "GET also works with NX."),
        ])
        .arguments(&[
            key("key", 0),
            string("value"),
            one_of("condition", &[token("nx", "NX"), token("xx", "XX"), IFEQ, IFNE, IFDEQ, IFDNE])
                .since("2.6.12")
                .optional(),
            token("get", "GET").since("6.2.0").optional(),
            one_of(
                "expiration",
                &[
                    integer("seconds").token("EX").since("2.6.12"),
                    integer("milliseconds").token("PX").since("2.6.12"),
                    unix_time("unix-time-seconds").token("EXAT").since("6.2.0"),
                    unix_time("unix-time-milliseconds").token("PXAT").since("6.2.0"),
                    token("keepttl", "KEEPTTL").since("6.0.0"),
                ],
            )
            .optional(),
        ]),
    row("setex", 4, &[F::Write, F::Denyoom], &[C::String])
        .expiry_from(4)
        .keys(&[at(1, ONE, &[K::Ow, K::Update])])
        .docs("2.0.0", "O(1)", "Writes a string with a TTL, in seconds from now.")
        .deprecated("2.6.12", "`SET ... EX`")
        .arguments(&[key("key", 0), integer("seconds"), string("value")]),
    row("setnx", 3, &[F::Write, F::Denyoom, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Ow, K::Insert])])
        .docs("1.0.0", "O(1)", "Writes a string, unless the key exists.")
        .deprecated("2.6.12", "`SET ... NX`")
        .arguments(&[key("key", 0), string("value")]),
    row("setrange", 4, &[F::Write, F::Denyoom], &[C::String])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "2.2.0",
            "O(N) for N written bytes, plus the bytes by which the string grows.",
            "Writes bytes at an offset of a string. A gap is filled with zero bytes.",
        )
        .arguments(&[key("key", 0), integer("offset"), string("value")]),
    row("strlen", 2, &[F::Readonly, F::Fast], &[C::String])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("2.2.0", "O(1)", "Gives the number of bytes in a string.")
        .arguments(&[key("key", 0)]),
    row("substr", 4, &[F::Readonly], &[C::String])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", "O(N) for N returned bytes.", "The older name of GETRANGE.")
        .deprecated("2.0.0", "`GETRANGE`")
        .arguments(&[key("key", 0), integer("start"), integer("end")]),
];
