//! What crashes may leave of a log: some thousands of states with each run, any number with `cargo xtask crash-states`.

use testkit::crash::{self, Mistake, Plan};

#[test]
fn whatever_a_crash_leaves_starts_with_all_that_was_promised() {
    let states = std::env::var("CRASH_STATES").map_or(3000, |count| count.parse().unwrap());
    let plan = Plan { seed: 1, life: 0, states, mistake: None };
    let report = crash::run(plan).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.distinct > 1000, "{report:?}");
}

/// Each mistake that a log could make on a disk shows in some state: the judge is not blind.
#[test]
fn every_mistake_is_found() {
    for mistake in Mistake::ALL {
        let plan = Plan { seed: 1, life: 0, states: 5000, mistake: Some(mistake) };
        assert!(crash::run(plan).is_err(), "{mistake:?} was not found");
    }
}
