//! Values of options. Each refusal says what is wanted, with an example.

use std::any::TypeId;
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::path::PathBuf;
use std::str::FromStr;

use api::{INVITE_SECONDS_MAX, is_name};
use base::duration::parse_seconds;
use clap::Command;

use crate::moment::span;

/// Passes negative numbers to the parsers of options, which say what is wanted. Otherwise clap takes the `-1` of `--port -1` for an
/// option that does not exist. Options for texts and paths are left out: their parsers would accept it.
pub(super) fn with_negative_numbers(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        let kind = arg.get_value_parser().type_id();
        let is_text = kind == TypeId::of::<String>() || kind == TypeId::of::<PathBuf>();
        let takes_value = arg.get_action().takes_values();
        arg.allow_negative_numbers(takes_value && !is_text)
    });
    command.mut_subcommands(with_negative_numbers)
}

/// A parser of numbers within `range`.
pub(crate) fn number<T>(
    range: impl RangeBounds<T> + Clone + Send + Sync + 'static,
    example: T,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static
where
    T: FromStr + PartialOrd + Display + Clone + Send + Sync + 'static,
{
    move |text: &str| {
        let number = text.trim().parse::<T>().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| match (range.start_bound(), range.end_bound()) {
            (Bound::Included(least), Bound::Included(most)) => {
                format!("a number from {least} to {most}, such as {example}")
            }
            _ => format!("a number, such as {example}"),
        })
    }
}

pub(super) fn port(text: &str) -> Result<u16, String> {
    number::<u16>(1..=u16::MAX, 6379)(text)
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    base::size::parse(text).ok_or_else(|| "a size, such as 64gb, 1.5GiB or 1048576".to_owned())
}

/// A parser of a timeout within `range`: a number of seconds, or a duration with units.
pub(super) fn timeout(
    range: impl RangeBounds<u64> + Clone + Send + Sync + 'static,
    example: u64,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    let number = number(range, example);
    move |text: &str| {
        let seconds = parse_seconds(text).map_or_else(|| text.to_owned(), |it| it.to_string());
        number(&seconds).map_err(|wanted| format!("{wanted}: seconds, or a duration such as 5m"))
    }
}

/// A keyword as it is compared: in lower case, without blanks around it.
pub(crate) fn keyword(text: &str) -> String {
    text.trim().to_ascii_lowercase()
}

pub(super) fn name(text: &str) -> Result<String, String> {
    match is_name(text) {
        true => Ok(text.to_owned()),
        false => Err("1 to 64 of a-z, 0-9, '.' and '-', such as rack-1".into()),
    }
}

pub(super) fn address(text: &str) -> Result<IpAddr, String> {
    text.trim().parse().map_err(|_| "an IP address, such as 10.0.0.1".into())
}

pub(super) fn own_address(text: &str) -> Result<IpAddr, String> {
    if text.trim().eq_ignore_ascii_case("auto") {
        return Ok(crate::address::automatic());
    }
    match text.trim().parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => {
            Err("one address at which other hosts reach this one, such as 10.0.0.1".into())
        }
        Ok(ip) => Ok(ip),
        Err(_) => Err("an IP address of this host, such as 10.0.0.1, or `auto`".into()),
    }
}

pub(super) fn port_range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let range = text.split_once('-').and_then(|(from, to)| Some(port(from).ok()?..=port(to).ok()?));
    range.filter(|range| range.len() >= 3).ok_or("3 or more ports, such as 7400-7999".into())
}

/// A parser of durations with a unit. The result and `range` are in seconds.
pub(super) fn duration(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text: &str| {
        let seconds = parse_seconds(text).filter(|seconds| range.contains(seconds));
        seconds.ok_or_else(|| {
            format!(
                "a duration with a unit, from {} to {}",
                span(*range.start()),
                span(*range.end())
            )
        })
    }
}

/// A duration from one second to 30 days.
pub(super) fn seconds(text: &str) -> Result<u64, String> {
    duration(1..=INVITE_SECONDS_MAX)(text)
}

pub(super) fn one_or_three(text: &str) -> Result<u8, String> {
    match text.trim() {
        "1" => Ok(1),
        "3" => Ok(3),
        _ => Err("1 or 3 (2 survive no more losses than 1)".into()),
    }
}

pub(super) fn on_or_off(text: &str) -> Result<bool, String> {
    match keyword(text).as_str() {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err("on or off".into()),
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::args::Cli;

    /// Words in the messages of parsers that are not ours.
    const PARSERS: [&str; 5] = ["invalid digit", "is not in", "syntax", "literal", "too large"];

    #[test]
    fn a_refusal_says_which_number_is_wanted() {
        assert_eq!(port("6400"), Ok(6400));
        for wrong in ["0", "65536", "-1", "x", ""] {
            assert_eq!(port(wrong), Err("a number from 1 to 65535, such as 6379".to_owned()));
        }
        assert_eq!(number::<usize>(.., 20)("x"), Err("a number, such as 20".to_owned()));
    }

    #[test]
    fn a_refusal_says_which_duration_is_wanted() {
        let parse = duration(60..=7 * 86_400);
        assert_eq!(["1m", "10min", "1 week"].map(&parse), [Ok(60), Ok(600), Ok(604_800)]);
        for wrong in ["59s", "8d", "90", "soon"] {
            assert_eq!(parse(wrong), Err("a duration with a unit, from 1m to 7d".to_owned()));
        }
    }

    #[test]
    fn sizes_are_taken_as_they_are_written_and_shown() {
        for text in ["2147483648", "2gb", "2GB", "2 GiB", "2048MiB"] {
            assert_eq!(size(text), Ok(2 << 30), "{text}");
        }
        assert!(size("much").is_err() && size("").is_err() && size("ib").is_err());
    }

    #[test]
    fn all_options_take_the_same_forms() {
        for line in [
            &["backup", "policy", "a", "--keep", "1w", "--recovery-window", "7 Days"][..],
            &["backup", "policy", "a", "--space-max", "1.5TB", "--recovery-window", "OFF "],
            &["alarm", "silence", "--for", "1h30m"],
            &["alarm", "set", "memory-high", "--for", "10min"],
            &["user", "token", "create", "a", "--expires", "1 year", "--role", "Operator"],
            &["instance", "failover", "a", "--timeout", "2m"],
            &["instance", "set", "a", "--durability", "SYNC", "--port", "6400 "],
            &["log", "dump", "a", "--from", "10 minutes ago"],
            &["events", "--since", "yesterday 10:00"],
        ] {
            let parsed = Cli::try_parse_from(["pollux"].iter().chain(line));
            assert!(parsed.is_ok(), "{line:?}: {parsed:?}");
        }
        assert_eq!(["90", "1.5m"].map(timeout(1..=90, 30)), [Ok(90), Ok(90)]);
        assert!(timeout(1..=90, 30)("2m").unwrap_err().contains("from 1 to 90"));
    }

    #[test]
    fn a_negative_number_is_a_wrong_value() {
        for (line, wanted) in [
            ("up --port -1", "a number from 1 to 65535"),
            ("instance scale big --shards -2", "a number from 1 to 1024"),
            ("events --limit -0.5", "a number, such as 20"),
            ("backup policy shop --space-max -1", "a size"),
            ("alarm unsilence -3", "a silence has a number"),
        ] {
            let words = std::iter::once("pollux").chain(line.split(' '));
            let error = Cli::try_parse_from(words).expect_err(line);
            assert_eq!(error.kind(), ErrorKind::ValueValidation, "{line}: {error}");
            assert!(error.to_string().contains(wanted), "{line}: {error}");
        }
    }

    /// The lines of a command and of those below it, with a word that is no value for each option, and for all arguments without one.
    fn wrong_lines(command: &Command, path: &[String], lines: &mut Vec<Vec<String>>) {
        let with = |words: Vec<String>| [path, words.as_slice()].concat();
        let options = command.get_arguments().filter(|arg| arg.get_action().takes_values());
        let longs = options.filter_map(|arg| arg.get_long());
        lines.extend(longs.map(|long| with(vec![format!("--{long}=?")])));
        lines.push(with(command.get_positionals().map(|_| "?".to_owned()).collect()));
        for sub in command.get_subcommands() {
            wrong_lines(sub, &with(vec![sub.get_name().to_owned()]), lines);
        }
    }

    /// The messages of Rust's and clap's parsers do not.
    #[test]
    fn every_option_says_what_it_wants() {
        let mut lines = Vec::new();
        wrong_lines(&Cli::command(), &["pollux".to_owned()], &mut lines);
        let mut count = 0;
        for line in &lines {
            let Err(error) = Cli::try_parse_from(line) else { continue };
            if error.kind() == ErrorKind::ValueValidation {
                let text = error.to_string();
                let word = PARSERS.iter().find(|word| text.contains(**word));
                assert_eq!(word, None, "{line:?}: {text}");
                count += 1;
            }
        }
        assert!(count > 60, "only {count} options refuse a word");
    }
}
