//! What a person reads: lines on standard output, JSON for programs, errors with a way out.

use std::io::{self, IsTerminal as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use base::UnixMs;
use base::calendar::DateTime;
use base::text::printable;
use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use serde::Serialize;

/// Standard output is for JSON alone.
static IS_FOR_JSON: AtomicBool = AtomicBool::new(false);

/// The terminal shows a line of progress without a line break.
static SHOWS_PROGRESS: AtomicBool = AtomicBool::new(false);
/// Goes to the start of the line, and erases the line (ECMA-48).
const ERASE_LINE: &str = "\r\x1b[K";

/// From now on people are told on standard error, as a program reads what this command gives.
pub(crate) fn keep_for_json() {
    IS_FOR_JSON.store(true, Ordering::Relaxed);
}

/// Writes one line.
pub(crate) fn say(line: impl std::fmt::Display) {
    try_say(line);
}

/// As [`say`]. Returns whether the output is still open.
pub(crate) fn try_say(line: impl std::fmt::Display) -> bool {
    match IS_FOR_JSON.load(Ordering::Relaxed) {
        true => write_line(io::stderr().lock(), line),
        false => write_line(io::stdout().lock(), line),
    }
}

/// Shows `text` in place of the last progress, until the next line is written. `false`: the output is no terminal.
pub(crate) fn show_progress(text: &str) -> bool {
    let is_terminal = io::stderr().is_terminal()
        && (IS_FOR_JSON.load(Ordering::Relaxed) || io::stdout().is_terminal())
        && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
    if is_terminal {
        let columns = rustix::termios::tcgetwinsize(io::stderr()).map_or(0, |size| size.ws_col);
        // A line that wraps cannot be erased.
        let width = usize::from(if columns == 0 { 80 } else { columns }) - 1;
        let line = String::from_iter(printable(&text.replace('\n', " ")).chars().take(width));
        let _ = write!(io::stderr(), "{ERASE_LINE}{line}");
        SHOWS_PROGRESS.store(true, Ordering::Relaxed);
    }
    is_terminal
}

/// Erases the line of [`show_progress`].
pub(crate) fn end_progress() {
    if SHOWS_PROGRESS.swap(false, Ordering::Relaxed) {
        let _ = write!(io::stderr(), "{ERASE_LINE}");
    }
}

/// Writes a value as indented JSON.
pub(crate) fn say_json(value: &impl Serialize) {
    let text = serde_json::to_string_pretty(value);
    write_line(io::stdout().lock(), text.expect("the contract's types always have a JSON form"));
}

/// Prints `value` as JSON if `json` is set, and otherwise `text`.
pub(crate) fn show(json: bool, value: &impl Serialize, text: impl std::fmt::Display) {
    if json { say_json(value) } else { say(text) }
}

/// Writes one line to standard error.
pub(crate) fn say_error(line: impl std::fmt::Display) {
    write_line(io::stderr().lock(), line);
}

/// Names and reasons come from other users, so control characters are escaped. A closed pipe or terminal (`pollux status | head -1`) is
/// not an error.
fn write_line(mut out: impl Write, line: impl std::fmt::Display) -> bool {
    end_progress();
    writeln!(out, "{}", printable(&line.to_string())).and_then(|()| out.flush()).is_ok()
}

/// An error with its causes on one line, each told once: many an error tells its cause itself.
pub(crate) fn with_causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

/// What went wrong and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{what}\n  {remedy}")]
pub(crate) struct Trouble {
    pub(crate) what: String,
    pub(crate) remedy: String,
    /// The command line itself is wrong, as when clap refuses it.
    pub(crate) is_usage: bool,
}

impl Trouble {
    pub(crate) fn new(what: impl Into<String>, remedy: impl Into<String>) -> Trouble {
        Trouble { what: what.into(), remedy: remedy.into(), is_usage: false }
    }

    pub(crate) fn usage(what: impl Into<String>, remedy: impl Into<String>) -> Trouble {
        Trouble { is_usage: true, ..Trouble::new(what, remedy) }
    }
}

/// A table without borders.
pub(crate) fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(header.iter().copied());
    table
}

pub(crate) fn align_right(table: &mut Table, columns: &[usize]) {
    for column in columns {
        let column = table.column_mut(*column).expect("the header has this column");
        column.set_cell_alignment(CellAlignment::Right);
    }
}

/// Texts of the same [`kind`] are shown this often. Further texts of that kind are only counted.
pub(crate) const ALIKE_COUNT_MAX: usize = 5;

/// The text without its numbers. So the same problem of many shards or nodes has one kind.
pub(crate) fn kind(text: &str) -> String {
    text.chars().filter(|c| !c.is_ascii_digit()).collect()
}

/// The text of a table cell that may have no value.
pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// Without the spaces that a borderless table leaves at the ends of its lines.
pub(crate) fn trimmed(table: &Table) -> String {
    let lines: Vec<String> = table.lines().map(|line| line.trim_end().to_owned()).collect();
    lines.join("\n")
}

/// `2026-11-21T12:00:00.000Z`
pub(crate) fn utc(unix_ms: u64) -> String {
    DateTime::of(UnixMs(unix_ms)).to_string()
}

/// `21 Nov 2026 12:00:00.000`, in UTC.
pub(crate) fn day_and_time(unix_ms: u64) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let date = utc(unix_ms);
    let month: usize = date[5..7].parse().expect("two digits");
    format!("{} {} {} {}", &date[8..10], MONTHS[month - 1], &date[..4], &date[11..23])
}

/// `12:00:00.000`, the time of `unix_ms` within its day, in UTC.
pub(crate) fn time_of_day(unix_ms: u64) -> String {
    utc(unix_ms)[11..23].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_told_once() {
        let io = || io::Error::other("magic number mismatch");
        let silent = anyhow::Error::from(io()).context("cannot open the log").context("no start");
        let text = "no start: cannot open the log: magic number mismatch";
        assert_eq!(with_causes(&silent), text);
        let told = anyhow::Error::from(io()).context(text);
        assert_eq!(with_causes(&told), text);
    }

    #[test]
    fn escape_codes_do_not_reach_the_terminal() {
        let written = |line: &str| {
            let mut out = Vec::new();
            write_line(&mut out, line);
            String::from_utf8(out).unwrap()
        };
        let reason = "a\x1b[2J\u{9b}\r";
        assert_eq!(written(reason), "a\\u001b[2J\\u009b\\u000d\n");
        let json = written(&serde_json::to_string(reason).unwrap());
        assert!(json.is_ascii(), "{json:?}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), reason);
    }

    #[test]
    fn times_are_shown_in_utc() {
        assert_eq!(utc(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(utc(951_782_399_999), "2000-02-28T23:59:59.999Z");
        assert_eq!(utc(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(utc(1_795_263_296_789), "2026-11-21T12:14:56.789Z");
    }

    #[test]
    fn days_have_short_names() {
        assert_eq!(day_and_time(1_795_263_296_789), "21 Nov 2026 12:14:56.789");
    }

    #[test]
    fn the_time_of_day_has_milliseconds() {
        assert_eq!(time_of_day(1_795_263_296_789), "12:14:56.789");
    }
}
