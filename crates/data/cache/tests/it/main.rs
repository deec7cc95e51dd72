//! A deterministic simulation of the cache: no read may return an older version than any client had seen before the read began.
//!
//! `SEED` is the first seed, and `SEEDS` the number of runs.

#![cfg(test)]

mod world;

use world::{Tally, World};

#[test]
fn no_cached_read_is_stale() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("SEED", 0);
    let mut tally = Tally::default();
    for seed in first..first + number("SEEDS", 500) {
        World::new(seed, &mut tally).run();
    }
    println!("{tally:?}");
    let Tally { hits, writes, recalls, expiries, aborts, failovers, moves } = tally;
    assert!(![hits, writes, recalls, expiries, aborts, failovers, moves].contains(&0));
}
