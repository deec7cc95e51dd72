//! Checks that one build serves all tests: see the crate `workspace-hack`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

const HACK: &str = "workspace-hack";
/// The operator has libraries that no other crate needs, and `./test` does not build them.
const OPERATOR: &str = "pollux-operator";

pub(super) fn check(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    for folder in crate::crate_folders()? {
        let text = fs::read_to_string(root.join(&folder).join("Cargo.toml"))?;
        if !text.contains(HACK) && !text.contains(OPERATOR) {
            faults.push(format!("{folder}/Cargo.toml: lacks the dev-dependency {HACK}"));
        }
    }
    // A crate's tests get at least the features of the hack, and at most those of the workspace.
    let least = libraries(root, &["--package", HACK])?;
    let most = libraries(root, &["--workspace", "--exclude", OPERATOR])?;
    for library in least.difference(&most) {
        faults.push(format!("tools/{HACK}: other crates enable more features than {library}"));
    }
    Ok(())
}

/// Each library that the tests of some packages need, with its version and features.
fn libraries(root: &Path, packages: &[&str]) -> Result<BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .current_dir(root)
        .args(["tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]"])
        .args(packages)
        .output()?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}
