//! table: the commands of the group "set".

use super::generic::SCAN_COMPLEXITY;
use super::hash::SCAN_ARGUMENTS;
use crate::property::Property as P;
use crate::row::{ONE, at, counted, integer, key, row, string, up_to};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const INTERCARD_ARGUMENTS: &[Argument] =
    &[integer("numkeys"), key("key", 0).multiple(), integer("limit").token("LIMIT").optional()];

const INTERSECTION_COMPLEXITY: &str = "O(N * K) for K sets, of which the smallest has N members.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("sadd", -3, &[F::Write, F::Denyoom, F::Fast], &[C::Set])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs(
            "1.0.0",
            "O(N) for N given members.",
            "Puts members into a set, and counts the new members.",
        )
        .history(&[("2.4.0", "Takes several members.")])
        .arguments(&[key("key", 0), string("member").multiple()]),
    row("scard", 2, &[F::Readonly, F::Fast], &[C::Set])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.0.0", "O(1)", "Counts the members of a set.")
        .arguments(&[key("key", 0)]),
    row("sdiff", -2, &[F::Readonly], &[C::Set])
        .properties(&[P::Unordered])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "1.0.0",
            "O(N) for N members of all given sets.",
            "Lists the members of the first set that no other given set has.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("sdiffstore", -3, &[F::Write, F::Denyoom], &[C::Set])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .docs(
            "1.0.0",
            "O(N) for N members of all given sets.",
            "Writes the result of SDIFF to a key.",
        )
        .arguments(&[key("destination", 0), key("key", 1).multiple()]),
    row("sinter", -2, &[F::Readonly], &[C::Set])
        .properties(&[P::Unordered])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs("1.0.0", INTERSECTION_COMPLEXITY, "Lists the members that all given sets have.")
        .arguments(&[key("key", 0).multiple()]),
    row("sintercard", -3, &[F::Readonly, F::MovableKeys], &[C::Set])
        .keys(&[at(1, counted(0, 1, 1), &[K::Ro, K::Access])])
        .docs(
            "7.0.0",
            INTERSECTION_COMPLEXITY,
            "Counts the members that all given sets have, up to a limit.",
        )
        .arguments(INTERCARD_ARGUMENTS),
    row("sinterstore", -3, &[F::Write, F::Denyoom], &[C::Set])
        .keys(&[at(1, ONE, &[K::Rw, K::Update]), at(2, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .docs("1.0.0", INTERSECTION_COMPLEXITY, "Writes the result of SINTER to a key.")
        .arguments(&[key("destination", 0), key("key", 1).multiple()]),
    row("sismember", 3, &[F::Readonly, F::Fast], &[C::Set])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.0.0", "O(1)", "Gives 1 if a set has the member, and else 0.")
        .arguments(&[key("key", 0), string("member")]),
    row("smembers", 2, &[F::Readonly], &[C::Set])
        .properties(&[P::Unordered])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs("1.0.0", "O(N) for N members of the set.", "Lists a whole set.")
        .arguments(&[key("key", 0)]),
    row("smismember", -3, &[F::Readonly, F::Fast], &[C::Set])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("6.2.0", "O(N) for N given members.", "As SISMEMBER, for several members.")
        .arguments(&[key("key", 0), string("member").multiple()]),
    row("smove", 4, &[F::Write, F::Fast], &[C::Set])
        .elements(3, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Rw, K::Insert])])
        .docs("1.0.0", "O(1)", "Takes a member out of one set, and puts it into another set.")
        .arguments(&[key("source", 0), key("destination", 1), string("member")]),
    row("spop", -2, &[F::Write, F::Fast], &[C::Set])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .tips(&["nondeterministic_output"])
        .docs(
            "1.0.0",
            "O(N) for N popped members.",
            "Takes random members out of a set. The key goes with its last member.",
        )
        .history(&[("3.2.0", "Takes a count.")])
        .arguments(&[key("key", 0), integer("count").since("3.2.0").optional()]),
    row("srandmember", -2, &[F::Readonly], &[C::Set])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "1.0.0",
            "O(N) for N picked members.",
            "Picks members of a set at random. A negative count allows repeats.",
        )
        .history(&[("2.6.0", "Takes a count.")])
        .arguments(&[key("key", 0), integer("count").since("2.6.0").optional()]),
    row("srem", -3, &[F::Write, F::Fast], &[C::Set])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "1.0.0",
            "O(N) for N given members.",
            "Takes the given members out of a set. The key goes with its last member.",
        )
        .history(&[("2.4.0", "Takes several members.")])
        .arguments(&[key("key", 0), string("member").multiple()]),
    row("sscan", -3, &[F::Readonly], &[C::Set])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output"])
        .docs(
            "2.8.0",
            SCAN_COMPLEXITY,
            "Gives the next members of a set, and a cursor to go on with.",
        )
        .arguments(SCAN_ARGUMENTS),
    row("sunion", -2, &[F::Readonly], &[C::Set])
        .properties(&[P::Unordered])
        .keys(&[at(1, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .tips(&["nondeterministic_output_order"])
        .docs(
            "1.0.0",
            "O(N) for N members of all given sets.",
            "Lists the members that any of the given sets has.",
        )
        .arguments(&[key("key", 0).multiple()]),
    row("sunionstore", -3, &[F::Write, F::Denyoom], &[C::Set])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, up_to(-1, 1, 0), &[K::Ro, K::Access])])
        .docs(
            "1.0.0",
            "O(N) for N members of all given sets.",
            "Writes the result of SUNION to a key.",
        )
        .arguments(&[key("destination", 0), key("key", 1).multiple()]),
];
