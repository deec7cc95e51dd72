//! The commands of `docs/guides/install.md` work as they are written.

use std::path::Path;
use std::process::Command;

use crate::POLLUX;

/// Three hosts are founded, lose a master, and are upgraded.
#[test]
fn processes_of_three_hosts_follow_the_page() {
    let run = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/production/run");
    let output = Command::new(run).arg(POLLUX).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{report}\n{errors}");
}
