//! Shows what a change costs, and asks a user at a terminal before the change is made. Scripts are not asked.

use std::io::{self, IsTerminal as _};

use anyhow::{Result, bail};

use crate::out::{Trouble, say};
use crate::terminal;

/// The consequences that the user has agreed to.
#[derive(Debug, Default)]
pub(super) struct Agreed(Vec<String>);

/// Fails unless the user agrees to the consequences that `dry_run` returns. `is_given`: an option has skipped the question.
pub(super) async fn ask<E>(
    is_given: bool,
    dry_run: impl Future<Output = Result<Vec<String>, E>>,
) -> Result<Agreed> {
    if is_given || !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        return Ok(Agreed::default());
    }
    // The real request reports errors. An older config server knows no dry run.
    let consequences = dry_run.await.unwrap_or_default();
    warn(&consequences);
    if !consequences.is_empty() && !terminal::is_confirmed("Nothing has changed yet.")? {
        bail!(Trouble::new("nothing was changed", "--yes goes on without this question"));
    }
    Ok(Agreed(consequences))
}

impl Agreed {
    /// Prints the consequences that the user has not seen yet. Only the counts may differ from those of the question.
    pub(super) fn warn(&self, consequences: &[String]) {
        let words = |text: &str| text.replace(|it: char| it.is_ascii_digit() || it == ',', "");
        let is_new = |text: &&String| self.0.iter().all(|seen| words(seen) != words(text));
        warn(&Vec::from_iter(consequences.iter().filter(is_new).cloned()));
    }
}

pub(super) fn warn(consequences: &[String]) {
    consequences.iter().for_each(|text| say(format_args!("warning: {text}")));
}
