//! The table of docs/alarms.md: the alarms that are preset.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster::alarms::model::AlarmState;
use cluster::alarms::{RULES, setting};

use crate::commands::with_tables;

const PAGE: &str = "docs/alarms.md";
const MARK: &str = "<!-- The table is written by `cargo xtask alarm-table`. -->\n";

pub(crate) fn run(root: &Path) -> Result<()> {
    fs::write(root.join(PAGE), with_tables(root, PAGE, (MARK, None), &table())?).context(PAGE)
}

fn table() -> String {
    let mut text =
        "\n| alarm | severity | raised when | what it means, and what to do |\n|---|---|---|---|\n"
            .to_owned();
    let preset = AlarmState::default();
    for rule in RULES {
        let (name, severity) = (rule.name, rule.severity);
        let about = setting(&preset, rule).about();
        text += &format!("| `{name}` | {severity} | {about} | {} {} |\n", rule.means, rule.advice);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_up_to_date() {
        let root = crate::root();
        let page = fs::read_to_string(root.join(PAGE)).unwrap();
        let renewed = with_tables(&root, PAGE, (MARK, None), &table()).unwrap();
        assert!(page == renewed, "run `cargo xtask alarm-table`");
    }
}
