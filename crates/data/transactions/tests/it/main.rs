//! A deterministic simulation of the protocol: a bank with transfers and auditors, while masters and coordinators die.
//!
//! `SEED` is the first seed, and `SEEDS` the number of runs.

#![cfg(test)]

mod bank;
mod world;

use bank::Tally;

fn run(has_faults: bool) -> Tally {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("SEED", 0);
    let mut tally = Tally::default();
    for seed in first..first + number("SEEDS", 300) {
        bank::simulate(seed, has_faults, &mut tally);
    }
    println!("{tally:?}");
    tally
}

#[test]
fn the_total_of_a_bank_never_differs_while_processes_die() {
    let Tally { commits, audits, conflicts, unavailable, unknown, cuts } = run(true);
    assert!(
        [commits, audits, conflicts, unavailable, unknown, cuts].iter().all(|count| *count > 0)
    );
}

/// The clock stands still, so no timeout can resolve a deadlock.
#[test]
fn without_faults_every_transaction_commits() {
    let tally = run(false);
    assert!(tally.conflicts > 0);
    assert_eq!((tally.unavailable, tally.unknown), (0, 0));
}
