//! table: the commands of the group "transactions".

use crate::property::Property as P;
use crate::row::{at, key, row, up_to};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row(
        "discard",
        1,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::AllowBusy],
        &[C::Transaction],
    )
    .properties(&[P::NeverQueued, P::EndsQueue])
    .docs(
        "2.0.0",
        "O(N) for N queued commands.",
        "Drops the commands that were queued since MULTI, and ends WATCH.",
    ),
    row("exec", 1, &[F::Noscript, F::Loading, F::Stale, F::SkipSlowlog], &[C::Transaction])
        .properties(&[P::Exec, P::NeverQueued, P::EndsQueue])
        .docs(
            "1.2.0",
            "That of the queued commands.",
            "Runs the queued commands as one atomic step, unless a watched key has changed.",
        ),
    row("multi", 1, &[F::Noscript, F::Loading, F::Stale, F::Fast, F::AllowBusy], &[C::Transaction])
        .properties(&[P::NeverQueued])
        .docs("1.2.0", "O(1)", "Begins to queue this connection's commands for EXEC."),
    row(
        "unwatch",
        1,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::AllowBusy],
        &[C::Transaction],
    )
    .docs("2.2.0", "O(N) for N watched keys.", "Ends WATCH for all keys of this connection."),
    row(
        "watch",
        -2,
        &[F::Noscript, F::Loading, F::Stale, F::Fast, F::AllowBusy],
        &[C::Transaction],
    )
    .properties(&[P::NeverQueued])
    .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro])])
    .docs(
        "2.2.0",
        "O(N) for N given keys.",
        "Makes the next EXEC fail if any of these keys changes before.",
    )
    .arguments(&[key("key", 0).multiple()]),
];
