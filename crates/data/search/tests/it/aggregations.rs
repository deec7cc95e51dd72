//! Aggregations that each shard reduces while it reads, against the same steps on all rows at once.

use search::{Kind, Peers, Request};
use store::Rng;

use crate::shards::Shards;

const SCHEMA: &str = "SCHEMA kinds TAG price NUMERIC";
/// One shard reads several batches.
const DOCUMENTS: usize = 9000;

fn filled(count: usize) -> Shards {
    let (mut shards, rng) = (Shards::new(count, SCHEMA), &mut Rng::new(1));
    for key in 0..DOCUMENTS {
        let kinds =
            Vec::from_iter((0..rng.index(3)).map(|_| ["a", "b", "c"][rng.index(3)])).join(",");
        let price = (rng.index(10_000) as f64 / 7.0).to_string();
        let pairs = [("price", price.as_bytes()), ("kinds", kinds.as_bytes())];
        shards.put(&key.to_string(), &pairs[..if kinds.is_empty() { 1 } else { 2 }]);
    }
    shards
}

#[test]
fn reducing_while_reading_changes_no_result_with_any_shards() {
    let (mut one, mut three, mut mixed) = (filled(1), filled(3), filled(3));
    // As in an upgrade.
    mixed.0[1].peers = Peers { merge_groups: false, follow_positions: false };
    let reducers = "REDUCE COUNT 0 REDUCE SUM 1 @price REDUCE AVG 1 @price REDUCE MIN 1 @price REDUCE MAX 1 @price \
        REDUCE STDDEV 1 @price REDUCE QUANTILE 2 @price 0.9 REDUCE COUNT_DISTINCT 1 @price REDUCE TOLIST 1 @kinds \
        REDUCE FIRST_VALUE 1 @__key REDUCE FIRST_VALUE 4 @__key BY @price DESC";
    for steps in [
        format!("GROUPBY 1 @kinds {reducers}"),
        format!(
            "APPLY split(@kinds) AS kind FILTER @price>99 GROUPBY 1 @kind {reducers} SORTBY 1 @kind"
        ),
        "LOAD 1 @__key APPLY floor(@price/99) AS band SORTBY 4 @band DESC @kinds ASC LIMIT 3 20"
            .to_owned(),
    ] {
        // No shard can reduce the rows after a LIMIT.
        let at_once =
            one.ask(Kind::Aggregate, "*", &format!("LIMIT 0 {DOCUMENTS} {steps}"), &[]).unwrap();
        assert!(at_once.len() > 20, "{at_once:?}");
        for shards in [&mut one, &mut three, &mut mixed] {
            assert_eq!(shards.ask(Kind::Aggregate, "*", &steps, &[]).unwrap(), at_once, "{steps}");
        }
    }
    let sample = "GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @price 5";
    let samples =
        [one, three, mixed].map(|mut it| it.ask(Kind::Aggregate, "*", sample, &[]).unwrap());
    assert!(samples.iter().all(|it| it.len() == 7 && *it == samples[0]), "{samples:?}");
}

#[test]
fn a_part_has_groups_or_one_page_instead_of_all_rows() {
    let mut shards = filled(1);
    for steps in [
        "GROUPBY 1 @kinds REDUCE AVG 1 @price",
        "APPLY @price*2 AS p SORTBY 1 @p",
        "LOAD * WITHCURSOR COUNT 9",
    ] {
        let words =
            Vec::from_iter(["index", "*"].into_iter().chain(steps.split(' ')).map(str::as_bytes));
        let parts = shards.parts(&Request::parse(Kind::Aggregate, &words).unwrap()).unwrap();
        assert!(parts[0].encode().len() < 2000, "{steps}");
    }
}

#[test]
fn a_list_counts_as_its_elements() {
    let mut shards = Shards::new(2, SCHEMA);
    for (key, kinds) in [("1", "garden,gift,sale"), ("2", "garden"), ("3", "gift")] {
        shards.put(key, &[("kinds", kinds.as_bytes())]);
    }
    shards.put("4", &[("price", b"1")]);
    let mut ask = |steps| {
        shards
            .ask(Kind::Aggregate, "*", &format!("APPLY split(@kinds) AS k {steps}"), &[])
            .unwrap()
            .join(" ")
    };
    assert_eq!(
        ask("GROUPBY 1 @k REDUCE COUNT 0 AS n"),
        "4 k garden n 2 k gift n 2 k sale n 1 k null n 1"
    );
    assert_eq!(
        ask("GROUPBY 0 REDUCE TOLIST 1 @k AS all REDUCE COUNT_DISTINCT 1 @k AS n"),
        "1 all garden gift sale n 3"
    );
}
