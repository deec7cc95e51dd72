//! Checks of the source tree and of the manual's generated tables.
//!
//! They are quick, so `./test` runs them as tests. `xtask` also offers them as a task, but takes long to build.

pub mod pages;
mod rules;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
pub use rules::layers::print_circles;
pub use rules::run;

const TEST_CRATES: [&str; 2] = ["tools/testkit", "tools/workspace-hack"];

/// The root of the workspace, wherever cargo was called from.
pub fn root() -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    folder.ancestors().nth(2).expect("this crate lies in tools/tidy").to_owned()
}

/// The folder of a crate of the product, relative to the root: `crates/GROUP/NAME`.
pub fn crate_folder(name: &str) -> Result<String> {
    let mut folders = crate_folders()?.into_iter();
    folders.find(|it| it.ends_with(&format!("/{name}"))).with_context(|| format!("no crate {name}"))
}

/// The folders of all crates of the product, and of the two tools that their tests link.
fn crate_folders() -> Result<Vec<String>> {
    let (root, mut folders) = (root(), Vec::from(TEST_CRATES.map(str::to_owned)));
    for group in fs::read_dir(root.join("crates"))? {
        for folder in fs::read_dir(group?.path())? {
            folders.push(folder?.path().strip_prefix(&root)?.display().to_string());
        }
    }
    Ok(folders)
}
