//! Checks of the source tree and of the manual's generated tables.
//!
//! They are quick, so `./test` runs them as tests. `xtask`, which takes long to build, offers them as tasks.

pub mod pages;
mod rules;

use std::path::{Path, PathBuf};

pub use rules::layers::print_circles;
pub use rules::run;

/// The root of the workspace, wherever cargo was called from.
pub fn root() -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    folder.ancestors().nth(2).expect("this crate lies in xtask/tidy").to_owned()
}
