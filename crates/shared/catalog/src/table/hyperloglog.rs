//! table: the commands of the group "hyperloglog".

use crate::property::Property as P;
use crate::row::{ONE, at, key, row, string, up_to};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("pfadd", -2, &[F::Write, F::Denyoom, F::Fast], &[C::Hyperloglog])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs("2.8.9", "O(N) for N given elements.", "Lets a HyperLogLog count elements.")
        .arguments(&[key("key", 0), string("element").optional().multiple()]),
    row("pfcount", -2, &[F::Readonly], &[C::Hyperloglog])
        .properties(&[P::MayReplicate])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Rw, K::Access])
            .notes("The command may store its estimate in the value.")])
        .docs(
            "2.8.9",
            "O(N) for N given keys.",
            "Estimates how many different elements some HyperLogLogs have counted together.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("pfdebug", 3, &[F::Write, F::Denyoom, F::Admin], &[C::Hyperloglog])
        .keys(&[at(2, ONE, &[K::Rw, K::Access])])
        .docs("2.8.9", "O(1)", "Shows or converts the registers of a HyperLogLog, for tests.")
        .system()
        .arguments(&[string("subcommand"), key("key", 0)]),
    row("pfmerge", -2, &[F::Write, F::Denyoom], &[C::Hyperloglog])
        .keys(&[
            at(1, ONE, &[K::Rw, K::Access, K::Insert]),
            at(2, up_to(-1, 1, 0), &[K::Ro, K::Access]),
        ])
        .docs(
            "2.8.9",
            "O(N) for N given keys.",
            "Writes the union of several HyperLogLogs to a key.",
        )
        .arguments(&[key("destkey", 0), key("sourcekey", 1).optional().multiple()]),
    row("pfselftest", 1, &[F::Admin], &[C::Hyperloglog])
        .docs("2.8.9", "O(1)", "Checks the server's HyperLogLog code, for tests.")
        .system(),
];
