//! The table of docs/reference/alarms.md: the alarms that are preset.

use planner::alarms::model::AlarmState;
use planner::alarms::{RULES, setting};

use super::Page;

pub const PAGE: Page = Page {
    path: "docs/reference/alarms.md",
    begin: "<!-- The table is written by `cargo xtask alarm-table`. -->\n",
    end: None,
    tables: table,
};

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
