use std::cmp::Reverse;

use store::{Graveyard, Rng, Store};
use wire::effect::{Effect, End, Expiry};

use super::*;
use crate::basics::queued::Queued;

/// Keys of a load, and their Zipf exponent.
const KEYS: usize = 100_000;
const EXPONENT: f64 = 1.2;

fn keyspace() -> Keyspace {
    Keyspace::new(Store::new(2, Graveyard::immediate(), Rng::new(1)), Rng::new(2))
}

/// A command has run, and has replied so many bytes.
fn run(top: &mut TopKeys, keys: &Keyspace, words: &[&str], replied: usize) {
    let spec = catalog::find(words[0].as_bytes()).expect("a command");
    let words: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
    let command = Queued::of_words(spec, &words);
    top.replied = replied;
    top.count(keys, spec, &command.args());
}

/// Draws ranks from 0 on.
struct Zipf {
    sums: Vec<f64>,
    rng: Rng,
}

impl Zipf {
    fn new(seed: u64) -> Zipf {
        let mut sum = 0.0;
        let sums = (1..=KEYS).map(|rank| {
            sum += (rank as f64).powf(-EXPONENT);
            sum
        });
        Zipf { sums: sums.collect(), rng: Rng::new(seed) }
    }

    fn draw(&mut self) -> usize {
        let at = self.rng.unit() * self.sums[KEYS - 1];
        self.sums.partition_point(|sum| *sum <= at)
    }
}

/// Ten seconds with 50,000 commands each; then the same with other keys.
#[test]
fn the_hottest_keys_are_known_after_ten_seconds() {
    let (mut top, keys) = (TopKeys::default(), keyspace());
    let (mut zipf, mut now, mut work) = (Zipf::new(7), 0, (0, 0));
    for load in ["first", "second"] {
        let mut counts = vec![0_u32; KEYS];
        for _ in 0..500 {
            for _ in 0..1_000 {
                let rank = zipf.draw();
                counts[rank] += 1;
                run(&mut top, &keys, &["GET", &format!("{load}:{rank}")], 100);
            }
            (now, work) = (now + BEAT_MS, (work.0 + 1_000, work.1 + 120_000));
            top.beat(&keys, UnixMs(now), work);
        }
        let mut ranks: Vec<usize> = (0..KEYS).collect();
        ranks.sort_unstable_by_key(|rank| Reverse(counts[*rank]));
        let hottest: Vec<String> =
            ranks[..10].iter().map(|rank| format!("{load}:{rank}")).collect();
        let told = top.report(&keys).hot.by_ops;
        let found = told[..10].iter().filter(|told| hottest.contains(&told.key)).count();
        assert!(found >= 9, "{found} of {hottest:?}: {:#?}", &told[..10]);
        // It still counts a bit of the time before.
        let share = told[0].ops_per_second / (f64::from(counts[ranks[0]]) / 10.0);
        assert!((0.8..1.0).contains(&share), "{share} of its rate: {:?}", told[0]);
    }
}

#[test]
fn keys_that_move_most_bytes_are_known_apart() {
    let (mut top, keys) = (TopKeys::default(), keyspace());
    (0..100).for_each(|_| run(&mut top, &keys, &["GET", "often"], 10));
    run(&mut top, &keys, &["GET", "wide"], 1 << 20);
    // What calls others does not count, nor does what has no key.
    run(&mut top, &keys, &["EVAL", "return 1", "1", "script"], 1 << 30);
    run(&mut top, &keys, &["PING"], 1 << 30);
    let message::HotKeys { by_ops, by_bytes, .. } = top.report(&keys).hot;
    let names =
        |told: &[message::HotKey]| told.iter().map(|told| told.key.clone()).collect::<Vec<_>>();
    assert_eq!(
        (names(&by_ops), names(&by_bytes)),
        (vec!["often".to_owned(), "wide".to_owned()], vec!["wide".to_owned(), "often".to_owned()],)
    );
    assert!(by_ops[0].ops_per_second > 99.0 * by_ops[1].ops_per_second);
}

#[test]
fn some_keys_stand_for_all_of_a_long_command() {
    let (mut top, keys) = (TopKeys::default(), keyspace());
    let names: Vec<String> = (0..800).map(|number| format!("key:{number}")).collect();
    let words: Vec<&str> =
        std::iter::once("MGET").chain(names.iter().map(String::as_str)).collect();
    run(&mut top, &keys, &words, 0);
    run(&mut top, &keys, &["GET", "one"], 0);
    let mut told = top.report(&keys).hot.by_ops;
    let one = told.pop().expect("the last one");
    assert_eq!((one.key.as_str(), told.len()), ("one", KEYS_PER_COMMAND_MAX));
    let sum: f64 = told.iter().map(|told| told.ops_per_second).sum();
    assert!((sum / one.ops_per_second / 800.0 - 1.0).abs() < 0.05, "{sum} for 800 keys");
}

#[test]
fn large_keys_are_found_by_themselves_and_leave_the_lists_with_their_data() {
    let (mut top, mut keys) = (TopKeys::default(), keyspace());
    let mut set = |key: &str, value: &[u8]| {
        let (key, expiry) = (key.as_bytes(), Expiry::Clear);
        keys.apply(Effect::SetString { key, value, expiry }).unwrap();
    };
    (0..20_000).for_each(|number| set(&format!("key:{number}"), b"value"));
    set("large", "v".repeat(200_000).as_bytes());
    let values = vec![b"value".as_slice(); 5_000];
    keys.apply(Effect::ListPush { key: b"long", end: End::Tail, values }).unwrap();

    let first =
        |told: &[message::BigKey]| told.first().map(|told| told.key.clone()).unwrap_or_default();
    let is_found = (1..100_000).any(|beat| {
        top.beat(&keys, UnixMs(1_000_000 + beat * BEAT_MS), (0, 0));
        let message::BigKeys { by_memory, by_elements, .. } = top.report(&keys).big;
        (first(&by_memory), first(&by_elements)) == ("large".to_owned(), "long".to_owned())
    });
    assert!(is_found);
    let told = top.report(&keys).big.by_elements.swap_remove(0);
    let usage = keys.store().db(0).memory_usage(b"long", 5);
    assert_eq!((told.elements, Some(told.memory_bytes as usize)), (5_000, usage));

    keys.apply(Effect::Delete { key: b"large" }).unwrap();
    assert_eq!(first(&top.report(&keys).big.by_memory), "long");
    // What a command writes to is measured at once.
    let value = "v".repeat(100_000);
    let (key, value, expiry) = (b"new", value.as_bytes(), Expiry::Clear);
    keys.apply(Effect::SetString { key, value, expiry }).unwrap();
    run(&mut top, &keys, &["SET", "new", "value"], 5);
    assert_eq!(first(&top.report(&keys).big.by_memory), "new");
}
