//! Random queries of tags, numbers and text, between random writes.

use std::collections::BTreeMap;

use search::{Kind, Part, Request};
use store::Rng;

use crate::shards::Shards;

const SCHEMA: &str = "PREFIX 1 doc: SCHEMA text TEXT tags TAG price NUMERIC SORTABLE";
/// No word is a stop word, or has the stem of another word.
const WORDS: [&str; 7] = ["red", "green", "grey", "lamp", "land", "chair", "desk"];

struct Item {
    words: Vec<&'static str>,
    tags: Vec<&'static str>,
    price: Option<usize>,
}

fn word(rng: &mut Rng) -> &'static str {
    WORDS[rng.index(WORDS.len())]
}

fn write(rng: &mut Rng, key: &str, all: &mut [Shards]) -> Item {
    let mut some = |most| Vec::from_iter((0..=rng.index(most)).map(|_| word(rng)));
    let item =
        Item { words: some(6), tags: some(2), price: Some(rng.index(110)).filter(|it| *it < 100) };
    let (text, tags) = (item.words.join(" "), item.tags.join(", ").to_uppercase());
    let price = item.price.map(|price| price.to_string());
    let mut pairs = vec![("text", text.as_bytes()), ("tags", tags.as_bytes())];
    pairs.extend(price.as_ref().map(|price| ("price", price.as_bytes())));
    all.iter_mut().for_each(|shards| shards.put(key, &pairs));
    item
}

type Test = Box<dyn Fn(&Item) -> bool>;

/// A query, and its meaning.
fn query(rng: &mut Rng, depth: usize) -> (String, Test) {
    let (one, other, low, high) = (word(rng), word(rng), rng.index(100), rng.index(100));
    match rng.index(if depth == 0 { 6 } else { 10 }) {
        0 => (one.to_owned(), Box::new(move |it| it.words.contains(&one))),
        1 => (
            format!("@text:{}*", &one[..2]),
            Box::new(move |it| it.words.iter().any(|word| word[..2] == one[..2])),
        ),
        2 => (
            format!("\"{one} {other}\""),
            Box::new(move |it| it.words.windows(2).any(|pair| pair == [one, other])),
        ),
        3 => (
            format!("@tags:{{{one} | {other}}}"),
            Box::new(move |it| it.tags.contains(&one) || it.tags.contains(&other)),
        ),
        4 => (
            format!("@price:[({low} +inf]"),
            Box::new(move |it| it.price.is_some_and(|it| it > low)),
        ),
        5 => (
            format!("@price:[{low} {}]", low + high),
            Box::new(move |it| it.price.is_some_and(|it| (low..=low + high).contains(&it))),
        ),
        kind => {
            let ((left, first), (right, second)) = (query(rng, depth - 1), query(rng, depth - 1));
            match kind {
                6 => (format!("-({left})"), Box::new(move |it| !first(it))),
                7 => (format!("({left}) | ({right})"), Box::new(move |it| first(it) || second(it))),
                _ => (format!("({left}) ({right})"), Box::new(move |it| first(it) && second(it))),
            }
        }
    }
}

#[test]
fn a_query_equals_a_plain_scan_and_three_shards_answer_as_one_shard() {
    let (rng, mut items) = (&mut Rng::new(7), BTreeMap::new());
    let mut all = [1, 3].map(|count| Shards::new(count, SCHEMA));
    for _ in 0..200 {
        for _ in 0..rng.index(12) {
            let key = format!("doc:{}", rng.index(300));
            items.insert(key.clone(), write(rng, &key, &mut all));
            write(rng, "outside", &mut all);
        }
        let gone = format!("doc:{}", rng.index(300));
        all.iter_mut().for_each(|shards| shards.put(&gone, &[]));
        items.remove(&gone);

        let (query, test) = query(rng, 2);
        let mut hits = Vec::from_iter(items.iter().filter(|(_, item)| test(item)));
        hits.sort_by_key(|(_, item)| item.price.unwrap_or(usize::MAX));
        let scanned =
            [hits.len().to_string()].into_iter().chain(hits.iter().map(|it| it.0.clone()));
        let found =
            all[0].ask(Kind::Search, &query, "NOCONTENT SORTBY price LIMIT 0 300 DIALECT 2", &[]);
        assert_eq!(found, Ok(scanned.collect()), "{query}");
        for (kind, options) in [
            (Kind::Search, "WITHSCORES LIMIT 3 5 DIALECT 2"),
            (Kind::Search, "WITHSCORES SCORER TFIDF SLOP 1 HIGHLIGHT DIALECT 2"),
            (Kind::Search, "SORTBY tags DESC RETURN 1 price DIALECT 2"),
            (
                Kind::Aggregate,
                "GROUPBY 1 @tags REDUCE AVG 1 @price AS mean SORTBY 2 @mean DESC DIALECT 2",
            ),
        ] {
            let [one, three] =
                all.each_mut().map(|shards| shards.ask(kind, &query, options, &[]).unwrap());
            assert_eq!(one, three, "{query} {options}");
        }
    }
}

#[test]
fn parts_fit_only_if_they_cover_each_slot_once() {
    let request = Request::parse(Kind::Search, &[b"index", b"*"]).unwrap();
    let parts = |count| Shards::new(count, SCHEMA).parts(&request).unwrap();
    let (mut missing, mut doubled, mut mixed) = (parts(3), parts(1), parts(3));
    missing.pop();
    doubled.extend(parts(1).into_iter().chain(parts(1)));
    mixed[0] = parts(2).remove(0);
    let mut regrouped = parts(3);
    regrouped[1].grouping = 7;
    assert!(!Part::fit(&regrouped));
    assert_eq!(
        [parts(3), missing, doubled, mixed].map(|it| Part::fit(&it)),
        [true, false, false, false]
    );
}

#[test]
fn an_index_does_not_grow_with_updates() {
    const COUNT: usize = 1000;
    let (rng, mut all) = (&mut Rng::new(3), [Shards::new(1, SCHEMA)]);
    let mut sizes = Vec::new();
    for _ in 0..=10 {
        (0..COUNT).for_each(|at| drop(write(rng, &format!("doc:{at}"), &mut all)));
        sizes.push(all[0].size());
    }
    assert!(sizes[0] > 0.0 && sizes[10] <= 1.2 * sizes[0], "{sizes:?}");
}

#[test]
fn deep_and_malformed_queries_are_refused() {
    let mut shards = Shards::new(1, SCHEMA);
    for query in [
        "(red",
        "@price:[1 2 3]",
        "@nowhere:{a}",
        "@tags:{a",
        "@text:[1 2]",
        &"(".repeat(100_000),
        &"-".repeat(100_000),
    ] {
        assert!(shards.ask(Kind::Search, query, "DIALECT 2", &[]).is_err(), "{query:.20}");
    }
}

#[test]
fn a_query_in_slices_has_the_values_of_its_first_moment() {
    const DOCUMENTS: usize = 500;
    let (rng, mut shards) = (&mut Rng::new(7), Shards::new(1, SCHEMA));
    for at in 0..DOCUMENTS {
        write(rng, &format!("doc:{at}"), std::slice::from_mut(&mut shards));
    }
    let mut slices = 0;
    let mut disturb = |shards: &mut Shards| {
        slices += 1;
        for _ in 0..20 {
            shards.put(&format!("doc:{}", rng.index(DOCUMENTS)), &[]);
            let key = format!("doc:{}", rng.index(DOCUMENTS));
            write(rng, &key, std::slice::from_mut(shards));
        }
    };
    for (kind, options) in [
        (Kind::Search, "LIMIT 0 1000"),
        (Kind::Search, "SORTBY tags DESC LIMIT 10 100"),
        (Kind::Aggregate, "GROUPBY 1 @tags REDUCE SUM 1 @price"),
    ] {
        let (before, command) =
            (shards.ask(kind, "*", options, &[]).unwrap(), format!("* {options}"));
        assert_eq!(
            shards.ask_in_slices((kind, &command), 1 << 20, &mut disturb),
            Some(before.clone())
        );
        assert_ne!(shards.ask(kind, "*", options, &[]).unwrap(), before);
        assert_eq!(shards.ask_in_slices((kind, &command), 0, &mut disturb), None);
    }
    assert!(slices > 15, "{slices}");
}
