//! table: the commands of the group "list".

use crate::row::{ONE, at, counted, double, integer, key, one_of, row, string, token, up_to};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

pub(super) const ROWS: &[CommandSpec] = &[
    row("blmove", 6, &[F::Write, F::Denyoom, F::Blocking], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Rw, K::Insert])])
        .docs("6.2.0", "O(1)", "As LMOVE, but waits while the source is empty.")
        .arguments(&[
            key("source", 0),
            key("destination", 1),
            one_of("wherefrom", &[token("left", "LEFT"), token("right", "RIGHT")]),
            one_of("whereto", &[token("left", "LEFT"), token("right", "RIGHT")]),
            double("timeout"),
        ]),
    row("blmpop", -5, &[F::Write, F::Blocking, F::MovableKeys], &[C::List])
        .keys(&[at(2, counted(0, 1, 1), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "7.0.0",
            "O(N + M) for N given keys and M popped elements.",
            "As LMPOP, but waits while all lists are empty.",
        )
        .arguments(&[
            double("timeout"),
            integer("numkeys"),
            key("key", 0).multiple(),
            one_of("where", &[token("left", "LEFT"), token("right", "RIGHT")]),
            integer("count").token("COUNT").optional(),
        ]),
    row("blpop", -3, &[F::Write, F::Blocking], &[C::List])
        .keys(&[at(1, up_to(-2, 1, 0), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "2.0.0",
            "O(N) for N given keys.",
            "Pops the head of the first list that has elements. Waits while all lists are empty.",
        )
        .history(&[("6.0.0", "The timeout may have decimals.")])
        .arguments(&[key("key", 0).multiple(), double("timeout")]),
    row("brpop", -3, &[F::Write, F::Blocking], &[C::List])
        .keys(&[at(1, up_to(-2, 1, 0), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "2.0.0",
            "O(N) for N given keys.",
            "Pops the tail of the first list that has elements. Waits while all lists are empty.",
        )
        .history(&[("6.0.0", "The timeout may have decimals.")])
        .arguments(&[key("key", 0).multiple(), double("timeout")]),
    row("brpoplpush", 4, &[F::Write, F::Denyoom, F::Blocking], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Rw, K::Insert])])
        .docs("2.2.0", "O(1)", "As RPOPLPUSH, but waits while the source is empty.")
        .history(&[("6.0.0", "The timeout may have decimals.")])
        .deprecated("6.2.0", "`BLMOVE ... RIGHT LEFT`")
        .arguments(&[key("source", 0), key("destination", 1), double("timeout")]),
    row("lindex", 3, &[F::Readonly], &[C::List])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "1.0.0",
            "O(N) for N elements between the index and the nearer end.",
            "Reads the element at an index of a list.",
        )
        .arguments(&[key("key", 0), integer("index")]),
    row("linsert", 5, &[F::Write, F::Denyoom], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs(
            "2.2.0",
            "O(N) for N elements before the pivot.",
            "Puts an element next to the first occurrence of a pivot in a list.",
        )
        .arguments(&[
            key("key", 0),
            one_of("where", &[token("before", "BEFORE"), token("after", "AFTER")]),
            string("pivot"),
            string("element"),
        ]),
    row("llen", 2, &[F::Readonly, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Ro])])
        .docs("1.0.0", "O(1)", "Counts the elements of a list.")
        .arguments(&[key("key", 0)]),
    row("lmove", 5, &[F::Write, F::Denyoom], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Rw, K::Insert])])
        .docs(
            "6.2.0",
            "O(1)",
            "Pops from one end of a list, and pushes that element onto one end of a list.",
        )
        .arguments(&[
            key("source", 0),
            key("destination", 1),
            one_of("wherefrom", &[token("left", "LEFT"), token("right", "RIGHT")]),
            one_of("whereto", &[token("left", "LEFT"), token("right", "RIGHT")]),
        ]),
    row("lmpop", -4, &[F::Write, F::MovableKeys], &[C::List])
        .keys(&[at(1, counted(0, 1, 1), &[K::Rw, K::Access, K::Delete])])
        .docs(
            "7.0.0",
            "O(N + M) for N given keys and M popped elements.",
            "Pops elements from one end of the first list that has any.",
        )
        .arguments(&[
            integer("numkeys"),
            key("key", 0).multiple(),
            one_of("where", &[token("left", "LEFT"), token("right", "RIGHT")]),
            integer("count").token("COUNT").optional(),
        ]),
    row("lpop", -2, &[F::Write, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs(
            "1.0.0",
            "O(N) for N popped elements.",
            "Takes elements from the head of a list. The key goes with its last element.",
        )
        .history(&[("6.2.0", "Takes a count.")])
        .arguments(&[key("key", 0), integer("count").since("6.2.0").optional()]),
    row("lpos", -3, &[F::Readonly], &[C::List])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "6.0.6",
            "O(N) for N compared elements.",
            "Searches a list for a value, and gives the indexes of the matches.",
        )
        .arguments(&[
            key("key", 0),
            string("element"),
            integer("rank").token("RANK").optional(),
            integer("num-matches").token("COUNT").optional(),
            integer("len").token("MAXLEN").optional(),
        ]),
    row("lpush", -3, &[F::Write, F::Denyoom, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs(
            "1.0.0",
            "O(N) for N given elements.",
            "Puts elements at the head of a list, which is created if needed.",
        )
        .history(&[("2.4.0", "Takes several elements.")])
        .arguments(&[key("key", 0), string("element").multiple()]),
    row("lpushx", -3, &[F::Write, F::Denyoom, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs("2.2.0", "O(N) for N given elements.", "As LPUSH, but creates no list.")
        .history(&[("4.0.0", "Takes several elements.")])
        .arguments(&[key("key", 0), string("element").multiple()]),
    row("lrange", 4, &[F::Readonly], &[C::List])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "1.0.0",
            "O(N + M) for N elements before the range and M elements in the range.",
            "Reads the elements between two indexes of a list.",
        )
        .arguments(&[key("key", 0), integer("start"), integer("stop")]),
    row("lrem", 4, &[F::Write], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "1.0.0",
            "O(N) for N elements of the list.",
            "Deletes occurrences of a value from a list, beginning at either end.",
        )
        .arguments(&[key("key", 0), integer("count"), string("element")]),
    row("lset", 4, &[F::Write, F::Denyoom], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "1.0.0",
            "O(N) for N elements between the index and the nearer end.",
            "Replaces the element at an index of a list.",
        )
        .arguments(&[key("key", 0), integer("index"), string("element")]),
    row("ltrim", 4, &[F::Write], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Delete])])
        .docs(
            "1.0.0",
            "O(N) for N removed elements.",
            "Keeps only the elements between two indexes of a list.",
        )
        .arguments(&[key("key", 0), integer("start"), integer("stop")]),
    row("rpop", -2, &[F::Write, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete])])
        .docs(
            "1.0.0",
            "O(N) for N popped elements.",
            "Takes elements from the tail of a list. The key goes with its last element.",
        )
        .history(&[("6.2.0", "Takes a count.")])
        .arguments(&[key("key", 0), integer("count").since("6.2.0").optional()]),
    row("rpoplpush", 3, &[F::Write, F::Denyoom], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Delete]), at(2, ONE, &[K::Rw, K::Insert])])
        .docs(
            "1.2.0",
            "O(1)",
            "Pops the tail of a list, and pushes that element onto the head of a list.",
        )
        .deprecated("6.2.0", "`LMOVE ... RIGHT LEFT`")
        .arguments(&[key("source", 0), key("destination", 1)]),
    row("rpush", -3, &[F::Write, F::Denyoom, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs(
            "1.0.0",
            "O(N) for N given elements.",
            "Puts elements at the tail of a list, which is created if needed.",
        )
        .history(&[("2.4.0", "Takes several elements.")])
        .arguments(&[key("key", 0), string("element").multiple()]),
    row("rpushx", -3, &[F::Write, F::Denyoom, F::Fast], &[C::List])
        .keys(&[at(1, ONE, &[K::Rw, K::Insert])])
        .docs("2.2.0", "O(N) for N given elements.", "As RPUSH, but creates no list.")
        .history(&[("4.0.0", "Takes several elements.")])
        .arguments(&[key("key", 0), string("element").multiple()]),
];
