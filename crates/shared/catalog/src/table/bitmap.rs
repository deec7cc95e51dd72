//! table: the commands of the group "bitmap".

use crate::row::{ONE, at, block, integer, key, one_of, row, string, token, up_to};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("bitcount", -2, &[F::Readonly], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.6.0",
            "O(N) for N bytes in the range.",
            "Counts the 1 bits of a string, or of a range of that string.",
        )
        .history(&[("7.0.0", "A range may count bits instead of bytes.")])
        .arguments(&[
            key("key", 0),
            block(
                "range",
                &[
                    integer("start"),
                    integer("end"),
                    one_of("unit", &[token("byte", "BYTE"), token("bit", "BIT")])
                        .since("7.0.0")
                        .optional(),
                ],
            )
            .optional(),
        ]),
    row("bitfield", -2, &[F::Write, F::Denyoom], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update, K::VariableFlags])
            .notes("GET reads the key. SET and INCRBY also write it.")])
        .docs(
            "3.2.0",
            "O(N) for N operations.",
            "Reads, writes and increments integers of any width at bit offsets of a string.",
        )
        .arguments(&[
            key("key", 0),
            one_of(
                "operation",
                &[
                    block("get-block", &[string("encoding"), integer("offset")]).token("GET"),
                    block(
                        "write",
                        &[
                            one_of(
                                "overflow-block",
                                &[
                                    token("wrap", "WRAP"),
                                    token("sat", "SAT"),
                                    token("fail", "FAIL"),
                                ],
                            )
                            .token("OVERFLOW")
                            .optional(),
                            one_of(
                                "write-operation",
                                &[
                                    block(
                                        "set-block",
                                        &[string("encoding"), integer("offset"), integer("value")],
                                    )
                                    .token("SET"),
                                    block(
                                        "incrby-block",
                                        &[
                                            string("encoding"),
                                            integer("offset"),
                                            integer("increment"),
                                        ],
                                    )
                                    .token("INCRBY"),
                                ],
                            ),
                        ],
                    ),
                ],
            )
            .optional()
            .multiple(),
        ]),
    row("bitfield_ro", -2, &[F::Readonly, F::Fast], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "6.0.0",
            "O(N) for N operations.",
            "Reads integers of any width at bit offsets of a string. Replicas accept this form.",
        )
        .arguments(&[
            key("key", 0),
            block("get-block", &[string("encoding"), integer("offset")])
                .token("GET")
                .optional()
                .multiple()
                .repeats_token(),
        ]),
    row("bitop", -4, &[F::Write, F::Denyoom], &[C::Bitmap])
        .keys(&[at(2, ONE, &[K::Ow, K::Update]), at(3, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .docs(
            "2.6.0",
            "O(N) for N bytes in all inputs.",
            "Combines strings bit by bit, and writes the outcome to a key.",
        )
        .arguments(&[
            one_of(
                "operation",
                &[
                    token("and", "AND"),
                    token("or", "OR"),
                    token("xor", "XOR"),
                    token("not", "NOT"),
                    token("diff", "DIFF").since("8.2.0"),
                    token("diff1", "DIFF1").since("8.2.0"),
                    token("andor", "ANDOR").since("8.2.0"),
                    token("one", "ONE").since("8.2.0"),
                ],
            ),
            key("destkey", 0),
            key("key", 1).multiple(),
        ]),
    row("bitpos", -3, &[F::Readonly], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "2.8.7",
            "O(N) for N bytes before the found bit.",
            "Gives the offset of the first 1 bit or 0 bit of a string.",
        )
        .history(&[("7.0.0", "A range may count bits instead of bytes.")])
        .arguments(&[
            key("key", 0),
            integer("bit"),
            block(
                "range",
                &[
                    integer("start"),
                    block(
                        "end-unit-block",
                        &[
                            integer("end"),
                            one_of("unit", &[token("byte", "BYTE"), token("bit", "BIT")])
                                .since("7.0.0")
                                .optional(),
                        ],
                    )
                    .optional(),
                ],
            )
            .optional(),
        ]),
    row("getbit", 3, &[F::Readonly, F::Fast], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.2.0", "O(1)", "Reads one bit of a string. Bits after the end are 0.")
        .arguments(&[key("key", 0), integer("offset")]),
    row("setbit", 4, &[F::Write, F::Denyoom], &[C::Bitmap])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs(
            "2.2.0",
            "O(1), plus the bytes by which the string grows.",
            "Writes one bit of a string, and gives the old bit. The string grows as needed.",
        )
        .arguments(&[key("key", 0), integer("offset"), integer("value")]),
];
