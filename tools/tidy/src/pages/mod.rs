//! Pages of the manual whose tables are generated.

pub mod alarms;
pub mod commands;
pub mod monitoring;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

#[derive(Debug)]
pub struct Page {
    path: &'static str,
    /// The tables stand between these lines, or after `begin` if there is no `end`. The rest is written by hand.
    begin: &'static str,
    end: Option<&'static str>,
    tables: fn() -> String,
}

impl Page {
    /// Replaces the tables in the file of the page.
    pub fn write(&self, root: &Path) -> Result<()> {
        let path = root.join(self.path);
        let text = fs::read_to_string(&path).context(self.path)?;
        fs::write(path, self.renewed(&text)?).context(self.path)
    }

    fn renewed(&self, text: &str) -> Result<String> {
        let lost = || format!("{} has lost a line around its tables", self.path);
        let (before, rest) = text.split_once(self.begin).with_context(lost)?;
        let after = match self.end {
            Some(end) => &rest[rest.find(end).with_context(lost)?..],
            None => "",
        };
        Ok(format!("{before}{}{}{after}", self.begin, (self.tables)()))
    }
}

#[test]
fn the_pages_are_up_to_date() {
    for page in [alarms::PAGE, commands::PAGE, monitoring::PAGE] {
        let text = fs::read_to_string(crate::root().join(page.path)).unwrap();
        assert!(text == page.renewed(&text).unwrap(), "{} is stale: {}", page.path, page.begin);
    }
}
