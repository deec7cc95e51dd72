//! What released versions have stored opens whole, and what they offered is still there.
//!
//! `tests/released/README.md` says what is in the data, and how to add another version.

use std::path::Path;
use std::process::Command;

use crate::POLLUX;

/// Runs a script of `tests/released`. It must succeed, and must have checked something.
fn check(script: &str, cases: &[&str]) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/released").join(script);
    let output = Command::new(script).arg(POLLUX).args(cases).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && report.starts_with("ok "), "{report}\n{errors}");
}

#[test]
fn processes_open_the_data_of_0_1_0() {
    check("check.sh", &["0.1.0"]);
}

#[test]
fn processes_open_the_data_of_0_2_0() {
    check("check.sh", &["0.2.0"]);
}

#[test]
fn processes_open_the_data_of_0_3_0() {
    check("check.sh", &["0.3.0"]);
}

#[test]
fn processes_open_the_data_of_0_4_0() {
    check("check.sh", &["0.4.0"]);
}

#[test]
fn processes_open_the_data_of_0_5_0() {
    check("check.sh", &["0.5.0"]);
}

#[test]
fn processes_offer_the_interface_of_released_versions() {
    check("interface.py", &[]);
}
