//! The table of docs/reference/settings.md: every parameter.

use protocol::parameters::{Change, PARAMETERS};

#[test]
fn the_page_is_current() {
    let mut table =
        "\n| parameter | default | changed by | effect |\n|---|---|---|---|\n".to_owned();
    for row in PARAMETERS {
        let default = match row.default {
            "" => "(empty)".to_owned(),
            text => format!("`{text}`"),
        };
        let change = match row.change {
            Change::Always => "CONFIG SET",
            Change::AtStart => "start",
            Change::Protected => "protected",
            Change::Fixed => "never",
            Change::Pinned => "pinned",
        };
        table += &format!("| `{}` | {default} | {change} | {} |\n", row.name, row.about);
    }
    super::check("reference/settings.md", &table);
}
