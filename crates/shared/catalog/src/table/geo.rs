//! table: the commands of the group "geo".

use crate::row::{ONE, at, behind, block, double, integer, key, one_of, row, string, token};
use crate::spec::{Argument, Category as C, CommandSpec, Flag as F, KeyFlag as K};

const UNIT: Argument =
    one_of("unit", &[token("m", "M"), token("km", "KM"), token("ft", "FT"), token("mi", "MI")]);
const CENTER: Argument = one_of(
    "from",
    &[
        string("member").token("FROMMEMBER"),
        block("fromlonlat", &[double("longitude"), double("latitude")]).token("FROMLONLAT"),
    ],
)
.optional();
const SHAPE: Argument = one_of(
    "by",
    &[
        block("circle", &[double("radius").token("BYRADIUS"), UNIT]),
        block("box", &[double("width").token("BYBOX"), double("height"), UNIT]),
        block(
            "polygon",
            &[
                integer("num-vertices").token("BYPOLYGON"),
                block("vertices", &[double("longitude"), double("latitude")]).multiple(),
            ],
        )
        .since("9.0.0"),
    ],
);
const STORE: Argument = one_of(
    "store",
    &[
        key("storekey", 1).token("STORE").display("key"),
        key("storedistkey", 2).token("STOREDIST").display("key"),
    ],
);
const COUNT: Argument =
    block("count-block", &[integer("count").token("COUNT"), token("any", "ANY").optional()]);
const AREA_COMPLEXITY: &str =
    "O(log N + M) for N members, of which M lie in the grid cells that cover the area.";
const COUNT_WITH_LATER_ANY: Argument = block(
    "count-block",
    &[integer("count").token("COUNT"), token("any", "ANY").since("6.2.0").optional()],
);

pub(super) const ROWS: &[CommandSpec] = &[
    row("geoadd", -5, &[F::Write, F::Denyoom], &[C::Geo])
        .elements(4, 3)
        .keys(&[at(1, ONE, &[K::Rw, K::Update])])
        .docs(
            "3.2.0",
            "O(log N) for each place, among N members.",
            "Stores places with their longitude and latitude in a sorted set.",
        )
        .history(&[("6.2.0", "New options: NX, XX, CH.")])
        .arguments(&[
            key("key", 0),
            one_of("condition", &[token("nx", "NX"), token("xx", "XX")]).since("6.2.0").optional(),
            token("change", "CH").since("6.2.0").optional(),
            block("data", &[double("longitude"), double("latitude"), string("member")]).multiple(),
        ]),
    row("geodist", -4, &[F::Readonly], &[C::Geo])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("3.2.0", "O(1)", "Measures the distance between two stored places.")
        .arguments(&[key("key", 0), string("member1"), string("member2"), UNIT.optional()]),
    row("geohash", -2, &[F::Readonly], &[C::Geo])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("3.2.0", "O(N) for N given members.", "Gives the geohash text of stored places.")
        .arguments(&[key("key", 0), string("member").optional().multiple()]),
    row("geopos", -2, &[F::Readonly], &[C::Geo])
        .elements(2, 1)
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "3.2.0",
            "O(N) for N given members.",
            "Gives the longitude and latitude of stored places.",
        )
        .arguments(&[key("key", 0), string("member").optional().multiple()]),
    row("georadius", -6, &[F::Write, F::Denyoom, F::MovableKeys], &[C::Geo])
        .keys(&[
            at(1, ONE, &[K::Ro, K::Access]),
            behind("STORE", 6, ONE, &[K::Ow, K::Update]),
            behind("STOREDIST", 6, ONE, &[K::Ow, K::Update]),
        ])
        .docs(
            "3.2.0",
            AREA_COMPLEXITY,
            "Finds the places in a circle around a point. Can store them under a key.",
        )
        .history(&[
            ("6.2.0", "With ANY, COUNT stops at the first matches."),
            ("7.0.0", "Units may be in capitals."),
        ])
        .deprecated("6.2.0", "`GEOSEARCH ... BYRADIUS`, or `GEOSEARCHSTORE`")
        .arguments(&[
            key("key", 0),
            double("longitude"),
            double("latitude"),
            double("radius"),
            UNIT,
            token("withcoord", "WITHCOORD").optional(),
            token("withdist", "WITHDIST").optional(),
            token("withhash", "WITHHASH").optional(),
            COUNT_WITH_LATER_ANY.optional(),
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
            STORE.optional(),
        ]),
    row("georadius_ro", -6, &[F::Readonly], &[C::Geo])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "3.2.10",
            AREA_COMPLEXITY,
            "As GEORADIUS without STORE, so replicas accept this form.",
        )
        .history(&[("6.2.0", "With ANY, COUNT stops at the first matches.")])
        .deprecated("6.2.0", "`GEOSEARCH ... BYRADIUS`")
        .arguments(&[
            key("key", 0),
            double("longitude"),
            double("latitude"),
            double("radius"),
            UNIT,
            token("withcoord", "WITHCOORD").optional(),
            token("withdist", "WITHDIST").optional(),
            token("withhash", "WITHHASH").optional(),
            COUNT_WITH_LATER_ANY.optional(),
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
        ]),
    row("georadiusbymember", -5, &[F::Write, F::Denyoom, F::MovableKeys], &[C::Geo])
        .keys(&[
            at(1, ONE, &[K::Ro, K::Access]),
            behind("STORE", 5, ONE, &[K::Ow, K::Update]),
            behind("STOREDIST", 5, ONE, &[K::Ow, K::Update]),
        ])
        .docs(
            "3.2.0",
            AREA_COMPLEXITY,
            "Finds the places in a circle around a stored place. Can store them under a key.",
        )
        .history(&[("7.0.0", "Units may be in capitals.")])
        .deprecated("6.2.0", "`GEOSEARCH ... FROMMEMBER`, or `GEOSEARCHSTORE`")
        .arguments(&[
            key("key", 0),
            string("member"),
            double("radius"),
            UNIT,
            token("withcoord", "WITHCOORD").optional(),
            token("withdist", "WITHDIST").optional(),
            token("withhash", "WITHHASH").optional(),
            COUNT.optional(),
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
            STORE.optional(),
        ]),
    row("georadiusbymember_ro", -5, &[F::Readonly], &[C::Geo])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs(
            "3.2.10",
            AREA_COMPLEXITY,
            "As GEORADIUSBYMEMBER without STORE, so replicas accept this form.",
        )
        .deprecated("6.2.0", "`GEOSEARCH ... FROMMEMBER`")
        .arguments(&[
            key("key", 0),
            string("member"),
            double("radius"),
            UNIT,
            token("withcoord", "WITHCOORD").optional(),
            token("withdist", "WITHDIST").optional(),
            token("withhash", "WITHHASH").optional(),
            COUNT.optional(),
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
        ]),
    row("geosearch", -7, &[F::Readonly], &[C::Geo])
        .keys(&[at(1, ONE, &[K::Ro, K::Access])])
        .docs("6.2.0", AREA_COMPLEXITY, "Finds the places in a circle or a rectangle.")
        .history(&[("7.0.0", "Units may be in capitals.")])
        .arguments(&[
            key("key", 0),
            CENTER,
            SHAPE,
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
            COUNT.optional(),
            token("withcoord", "WITHCOORD").optional(),
            token("withdist", "WITHDIST").optional(),
            token("withhash", "WITHHASH").optional(),
        ]),
    row("geosearchstore", -8, &[F::Write, F::Denyoom], &[C::Geo])
        .keys(&[at(1, ONE, &[K::Ow, K::Update]), at(2, ONE, &[K::Ro, K::Access])])
        .docs("6.2.0", AREA_COMPLEXITY, "Writes the places that GEOSEARCH would find to a key.")
        .history(&[("7.0.0", "Units may be in capitals.")])
        .arguments(&[
            key("destination", 0),
            key("source", 1),
            CENTER,
            SHAPE,
            one_of("order", &[token("asc", "ASC"), token("desc", "DESC")]).optional(),
            COUNT.optional(),
            token("storedist", "STOREDIST").optional(),
        ]),
];
