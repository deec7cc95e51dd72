//! The generated parts of the manual. `UPDATE=1 ./test page_is_current` rewrites all of them.
//!
//! The pages of the command line, of REST, of conflicts and of combinations come from tests in the crates that know them.

#[cfg(test)]
mod alarms;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod metrics;
#[cfg(test)]
mod settings;
#[cfg(test)]
mod summary;

use std::fs;

/// Begins the line after which a page is generated. The text before that line is written by hand.
pub(crate) const MARK: &str = "<!-- Generated";

/// Compares the generated part of `docs/NAME` with `generated`, or rewrites that part if `UPDATE` is set.
///
/// # Panics
/// If the page is stale, or lacks its mark.
pub fn check(name: &str, generated: &str) {
    let path = crate::root().join("docs").join(name);
    let page = fs::read_to_string(&path).expect("the page exists");
    let (by_hand, _) = page.split_once(MARK).expect("the page marks its generated part");
    let wanted = format!("{by_hand}{MARK} by `UPDATE=1 ./test page_is_current`. -->\n{generated}");
    if std::env::var_os("UPDATE").is_some() {
        return fs::write(path, wanted).expect("the page can be written");
    }
    assert!(page == wanted, "docs/{name} is stale: run `UPDATE=1 ./test page_is_current`");
}
