//! Dictionaries of suggestions, compared with a plain scan.

use std::collections::BTreeSet;

use search::{Addition, Dictionary, Lookup};
use store::{Rng, Thresholds, Zset};

fn member(zset: &Zset, text: &str, weight: &str) -> (Vec<u8>, Vec<Vec<u8>>) {
    let addition = Addition::parse(&[text.as_bytes(), weight.as_bytes()]).unwrap();
    addition.apply_to(Dictionary::of(Some(zset)).unwrap()).unwrap()
}

fn complete(zset: &Zset, words: &[&str]) -> Vec<(String, f64)> {
    let lookup = Lookup::parse(&Vec::from_iter(words.iter().map(|word| word.as_bytes()))).unwrap();
    let completions = Dictionary::of(Some(zset)).unwrap().complete(&lookup).into_iter();
    completions.map(|it| (String::from_utf8(it.text.to_vec()).unwrap(), it.score)).collect()
}

/// Whether `text` begins with `prefix` after at most `edits` edits.
fn begins_with(text: &[char], prefix: &[char], edits: usize) -> bool {
    let [wanted, rest @ ..] = prefix else { return true };
    let tail = text.get(1..);
    let with_edit = || {
        begins_with(text, rest, 0)
            || tail.is_some_and(|tail| begins_with(tail, rest, 0) || begins_with(tail, prefix, 0))
    };
    text.first() == Some(wanted) && begins_with(&text[1..], rest, edits) || edits > 0 && with_edit()
}

#[test]
fn completions_are_those_of_a_scan() {
    const LETTERS: [char; 5] = ['a', 'b', 'é', 'è', '語'];
    let mut rng = Rng::new(1);
    let mut word = |longest| {
        let length = 1 + rng.index(longest);
        String::from_iter((0..length).map(|_| LETTERS[rng.index(LETTERS.len())]))
    };
    // The small dictionary is a listpack, and the large dictionary a tree.
    for size in [20, 600] {
        let (mut zset, texts) = (Zset::new(), BTreeSet::from_iter((0..size).map(|_| word(6))));
        for (at, text) in texts.iter().enumerate() {
            let (new, _) = member(&zset, text, &(at % 7).to_string());
            zset.add(0.0, &new, &Thresholds::default());
        }
        for round in 0..200 {
            let (prefix, edits) = (word(5), round % 2);
            let options = [&[&*prefix][..], &["FUZZY"][..edits]].concat();
            let all = complete(&zset, &[&options[..], &["MAX", "1000"]].concat());
            assert!(all.is_sorted_by(|one, next| one.1 >= next.1), "{all:?}");
            assert_eq!(complete(&zset, &options), all[..all.len().min(5)]);
            let characters = |text: &str| Vec::from_iter(text.chars());
            let matches =
                |text: &&String| begins_with(&characters(text), &characters(&prefix), edits);
            let mut found = Vec::from_iter(all.iter().map(|(text, _)| text));
            found.sort();
            assert_eq!(found, Vec::from_iter(texts.iter().filter(matches)), "{options:?}");
        }
    }
}

#[test]
fn a_text_that_two_regions_have_added_is_suggested_once() {
    let mut zset = Zset::new();
    for weight in ["1", "2"] {
        zset.add(0.0, &member(&Zset::new(), "Straße", weight).0, &Thresholds::default());
    }
    assert_eq!(complete(&zset, &["STRASS"]).len(), 1);
    assert_eq!(member(&zset, "Straße", "3").1.len(), 2, "the next change replaces both members");
}
