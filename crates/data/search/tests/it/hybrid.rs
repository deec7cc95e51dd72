//! FT.HYBRID, and queries with several vectors. A vector here is one byte, so a distance is the square of a difference.

use search::Kind;

use crate::shards::Shards;

const VECTOR: &str = "VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";

fn filled(count: usize) -> Shards {
    let mut shards = Shards::new(count, &format!("SCHEMA t TEXT n NUMERIC v {VECTOR} w {VECTOR}"));
    for (n, text) in (0..60_u8).zip(["desk", "chair", "desk chair"].into_iter().cycle()) {
        let text = match n {
            2 => "lamp desk",
            50 => "lamp",
            _ => text,
        };
        let key = format!("{n:02}");
        shards.put(
            &key,
            &[
                ("t", text.as_bytes()),
                ("n", n.to_string().as_bytes()),
                ("v", &[n]),
                ("w", &[60 - n]),
            ],
        );
    }
    shards
}

/// The total and the rows.
fn fused(shards: &mut Shards, query: &str, options: &str) -> Result<String, String> {
    let reply =
        shards.ask(Kind::Hybrid, query, &format!("{options} PARAMS 2 q"), &[&[0]])?.join(" ");
    let rows = reply.strip_prefix("total_results ").and_then(|it| it.split_once(" warnings"));
    Ok(rows.unwrap().0.replace(" results", ":"))
}

#[test]
fn both_rankings_are_fused_alike_on_one_shard_and_on_three() {
    let mut all = [1, 3].map(filled);
    // By text: 50, 02. By vector: 00, 01, 02.
    for (options, expect) in [
        (
            "VSIM @v $q KNN 2 K 3 COMBINE RRF 2 CONSTANT 1 LIMIT 0 3",
            "4: __key 02 __score 0.583333333333 __key 00 __score 0.5 __key 50 __score 0.5",
        ),
        (
            "VSIM @v $q COMBINE RRF 6 WINDOW 1 CONSTANT 0 YIELD_SCORE_AS s",
            "2: __key 00 s 1 __key 50 s 1",
        ),
        (
            "SCORER DOCSCORE YIELD_SCORE_AS a VSIM @v $q RANGE 2 RADIUS 4 YIELD_SCORE_AS b COMBINE LINEAR 4 ALPHA 2 BETA 1 LOAD 2 @n @__score LIMIT 0 3",
            "4: n 2 a 1 b 0.2 __score 2.2 n 50 a 1 __score 2 n 0 b 1 __score 1",
        ),
        (
            "VSIM @v $q KNN 2 K 2 FILTER @n:[30,40] LOAD 1 @n SORTBY 2 n DESC FILTER @n>2",
            "3: n 50 n 31 n 30",
        ),
        (
            "VSIM @v $q FILTER 3 @n:[30,40] POLICY ADHOC GROUPBY 0 REDUCE COUNT 0 AS all",
            "1: all 12",
        ),
    ] {
        for shards in &mut all {
            assert_eq!(fused(shards, "lamp", options).unwrap(), expect, "{options}");
        }
    }
    let [one, three] =
        all.each_mut().map(|shards| fused(shards, "desk|chair", "VSIM @v $q LIMIT 0 40").unwrap());
    assert_eq!(one, three);
    assert_eq!(one.matches("__key").count(), 40, "no default shortens the answer");
}

#[test]
fn a_malformed_hybrid_query_is_refused() {
    let mut shards = filled(1);
    for options in [
        "",
        "VSIM @n $q",
        "VSIM @x $q",
        "VSIM @v $x",
        "VSIM @v $q RANGE 0",
        "VSIM @v $q COMBINE RRF 2 ALPHA 1",
        "VSIM @v $q WITHCURSOR",
    ] {
        assert!(fused(&mut shards, "lamp", options).is_err(), "{options}");
    }
}

#[test]
fn each_named_vector_of_a_query_gives_its_distance() {
    let query = "@v:[VECTOR_RANGE 1000 $q]=>{$YIELD_DISTANCE_AS: a} @w:[VECTOR_RANGE 1000 $q]=>{$YIELD_DISTANCE_AS: b}";
    for mut shards in [1, 3].map(filled) {
        let mut ask = |kind, options| {
            shards
                .ask(kind, query, &format!("{options} DIALECT 2 PARAMS 2 q"), &[&[0]])
                .unwrap()
                .join(" ")
        };
        assert_eq!(
            ask(Kind::Aggregate, "APPLY @a+@b AS sum SORTBY 1 @sum MAX 1"),
            "3 a 900 b 900 sum 1800"
        );
        assert_eq!(ask(Kind::Search, "SORTBY a DESC RETURN 2 a b LIMIT 0 1"), "3 31 a 961 b 841");
    }
}
