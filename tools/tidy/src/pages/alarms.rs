//! The table of docs/reference/alarm-rules.md: the alarms that are preset.

use planner::alarms::model::AlarmState;
use planner::alarms::{RULES, setting};

#[test]
fn the_page_is_current() {
    super::check("reference/alarm-rules.md", &table());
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
