//! Replicas as processes, behind links that are cut: see `testkit::cuts`.

use std::time::Duration;

use testkit::cuts::{Plan, run};

use super::POLLUX;

/// Some rounds in every run of the tests; `cargo xtask cuts --minutes` for longer.
#[test]
fn processes_converge_whatever_is_cut() {
    let report = run(&Plan { binary: POLLUX.into(), seed: 1, lasts: Duration::from_secs(5) });
    println!("{report:?}");
    assert!(report.commands > 0 && report.ops > 0, "{report:?}");
    // The logs reach back to the first op.
    assert!(report.full_syncs.is_empty(), "{report:?}");
}
