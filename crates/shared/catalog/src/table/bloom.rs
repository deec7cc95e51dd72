//! table: the commands of the group "bf". The versions are those of the module in Redis, so no `redis-version` hides a command.

use crate::row::{ONE, at, double, integer, key, row, string, token};
use crate::spec::{Category as C, CommandSpec, Flag as F, KeyFlag as K};

const ITEM: &str = "O(K) for each item, where K is the number of hash functions of all layers.";
const CHUNK: &str = "O(N) where N is the size of the chunk.";

pub(super) const ROWS: &[CommandSpec] = &[
    row("bf.add", 3, &[F::Write, F::Denyoom], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", ITEM, "Adds an item to a Bloom filter, which is created if needed.")
        .arguments(&[key("key", 0), string("item")]),
    row("bf.card", 2, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("2.4.4", "O(1)", "Returns the number of items in a Bloom filter.")
        .arguments(&[key("key", 0)]),
    row("bf.debug", 2, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", "O(1)", "Describes the layers of a Bloom filter.")
        .arguments(&[key("key", 0)]),
    row("bf.exists", 3, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", ITEM, "Returns whether a Bloom filter may have an item.")
        .arguments(&[key("key", 0), string("item")]),
    row("bf.info", -2, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", "O(1)", "Returns the figures of a Bloom filter.")
        .arguments(&[key("key", 0), string("figure").optional()]),
    row("bf.insert", -4, &[F::Write, F::Denyoom], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", ITEM, "Adds items to a Bloom filter, with options for its creation.")
        .arguments(&[
            key("key", 0),
            integer("capacity").token("CAPACITY").optional(),
            double("error").token("ERROR").optional(),
            integer("expansion").token("EXPANSION").optional(),
            token("nocreate", "NOCREATE").optional(),
            token("nonscaling", "NONSCALING").optional(),
            string("item").token("ITEMS").multiple(),
        ]),
    row("bf.loadchunk", 4, &[F::Write, F::Denyoom], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", CHUNK, "Restores a chunk of BF.SCANDUMP.")
        .arguments(&[key("key", 0), integer("iterator"), string("data")]),
    row("bf.madd", -3, &[F::Write, F::Denyoom], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", ITEM, "Adds items to a Bloom filter, which is created if needed.")
        .arguments(&[key("key", 0), string("item").multiple()]),
    row("bf.mexists", -3, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", ITEM, "Returns for each item whether a Bloom filter may have that item.")
        .arguments(&[key("key", 0), string("item").multiple()]),
    row("bf.reserve", -4, &[F::Write, F::Denyoom], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Rw, K::Access, K::Update])])
        .docs("1.0.0", "O(1)", "Creates an empty Bloom filter.")
        .arguments(&[
            key("key", 0),
            double("error-rate"),
            integer("capacity"),
            integer("expansion").token("EXPANSION").optional(),
            token("nonscaling", "NONSCALING").optional(),
        ]),
    row("bf.scandump", 3, &[F::Readonly], &[C::Bloom])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("1.0.0", CHUNK, "Returns the next chunk of a Bloom filter.")
        .arguments(&[key("key", 0), integer("iterator")]),
];
