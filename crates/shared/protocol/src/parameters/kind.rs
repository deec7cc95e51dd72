//! Kinds of parameters: which text is a value, and the one form in which it is kept and shown.

use std::borrow::Cow;
use std::fmt::Write as _;

use base::duration::parse_ms;
use base::number::{parse_i64, parse_memory};
use base::{KeyGroups, size};

use crate::feeds::Feeds;

/// What a parameter's value may be.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    Int {
        min: i64,
        max: i64,
    },
    /// An integer that is kept within narrower bounds than may be said.
    Clamped {
        min: i64,
        max: i64,
    },
    /// An integer, or `auto`.
    IntOrAuto {
        min: i64,
        max: i64,
    },
    /// Permission bits.
    Octal {
        max: u64,
    },
    /// Bytes, with an optional unit (`k` = 1000, `kb` = 1024, ...).
    Memory {
        min: u64,
        max: u64,
    },
    /// Milliseconds, or a duration with units.
    Time {
        min_ms: u64,
        max_ms: u64,
    },
    /// Bytes, or `n%` of maxmemory.
    MemoryOrPercent,
    Choice(&'static [&'static str]),
    /// Several of the words, or the first alone.
    Choices(&'static [&'static str]),
    Text,
    /// Name of a file or of a directory in `dir`; what is wrong with one that is empty, or a path, in the words of Redis.
    Name {
        empty: Option<&'static str>,
        path: &'static str,
    },
    /// `seconds changes` pairs.
    SavePoints,
    /// `class hard soft seconds` groups; classes that are not named keep theirs.
    OutputLimits,
    /// Letters that choose keyspace events.
    Events,
    /// Numbers from 0 to 100.
    Percentiles,
    /// Three scores, growing.
    OomScores,
    /// See [`KeyGroups`].
    KeyGroups,
    /// See [`Feeds`].
    Feeds,
}

/// Why text is no value, in Redis' words.
type Problem = String;

/// Classes of `client-output-buffer-limit` as they are shown; `replica` is accepted for `slave`.
const OUTPUT_CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

/// The letters of `notify-keyspace-events` in the order in which they are shown. `A` stands for
/// those in `ALL_EVENTS`, and for `a`: events of arrays, which never happen here.
const EVENT_LETTERS: &str = "g$lshzxetdanocKEmSTIV";
const ALL_EVENTS: &str = "g$lshzxetd";

impl Kind {
    /// The type in one word, for the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Bool => "boolean",
            Kind::Int { .. } | Kind::Clamped { .. } | Kind::Octal { .. } => "integer",
            Kind::Memory { .. } | Kind::MemoryOrPercent => "size",
            Kind::Time { .. } => "duration",
            Kind::Choice(_) => "choice",
            _ if self.is_list() => "list",
            _ => "text",
        }
    }

    /// All values of a boolean or a choice; empty for other kinds.
    pub fn choices(self) -> &'static [&'static str] {
        match self {
            Kind::Bool => &["yes", "no"],
            Kind::Choice(words) => words,
            _ => &[],
        }
    }

    /// The allowed values in words. A maximum that is only the limit of the integer type is left out.
    pub fn allowed(self) -> String {
        const SIZE: &str = "a size such as 512mb or 2gb";
        match self {
            Kind::Bool | Kind::Choice(_) => self.choices().join(", "),
            Kind::Int { min, .. } if min <= i64::from(i32::MIN) => "an integer".into(),
            Kind::Int { min, max } if max >= i64::from(i32::MAX) => format!("{min} or more"),
            Kind::Int { min, max } | Kind::Clamped { min, max } => format!("{min} to {max}"),
            Kind::IntOrAuto { min, max } => format!("auto, or {min} to {max}"),
            Kind::Octal { max } => format!("0 to {max:o}, octal"),
            Kind::Memory { min: 0, .. } => SIZE.into(),
            Kind::Memory { min, .. } => format!("{SIZE}, at least {}", size::for_redis(min)),
            Kind::MemoryOrPercent => format!("{SIZE}, a share of maxmemory such as 10%, or auto"),
            Kind::Time { min_ms, max_ms } => {
                format!("{min_ms} to {max_ms} ms, or a time such as 2s")
            }
            Kind::Choices(words) => format!("{}, or some of {}", words[0], words[1..].join(", ")),
            Kind::Text => "any text".into(),
            Kind::Name { .. } => "a name without /".into(),
            Kind::SavePoints => "pairs of seconds and changes, or empty".into(),
            Kind::OutputLimits => {
                "class, hard limit, soft limit and seconds, for each class".into()
            }
            Kind::Events => format!("letters from A{EVENT_LETTERS}, or empty"),
            Kind::Percentiles => "numbers from 0 to 100".into(),
            Kind::KeyGroups => "patterns such as bull:*, or empty".into(),
            Kind::Feeds => "feeds such as users=user:*, or empty".into(),
            Kind::OomScores => "three integers from -2000 to 2000".into(),
        }
    }

    /// Whether the value is a list of words, so that a line of a file may spread over arguments.
    pub fn is_list(self) -> bool {
        matches!(
            self,
            Kind::Choices(_)
                | Kind::SavePoints
                | Kind::OutputLimits
                | Kind::Percentiles
                | Kind::OomScores
                | Kind::KeyGroups
                | Kind::Feeds
        )
    }

    /// How CONFIG GET shows a kept value. Redis hides `n`, `o` and `c` behind `A`, which does not stand for them.
    pub fn shown(self, kept: &str) -> Cow<'_, str> {
        match self {
            Kind::Events if kept.starts_with('A') => kept.replace(['n', 'o', 'c'], "").into(),
            _ => kept.into(),
        }
    }

    /// Whether the words are a number and its unit: `1.5 GiB` in a file, without quotes.
    pub fn is_number_and_unit(self, words: &[String]) -> bool {
        matches!(self, Kind::Memory { .. } | Kind::MemoryOrPercent | Kind::Time { .. })
            && matches!(words, [_, unit] if unit.starts_with(char::is_alphabetic))
    }

    /// A value that a user typed, in a form that CONFIG SET and the nodes of all releases read: `1.5 GiB` becomes `1536mb`. Text that
    /// has such a form, or is no value at all, loses only the blanks around it. Free text and names keep those, too.
    pub fn portable(self, text: &str) -> String {
        let bytes = |text: &str| match (parse_memory(text), size::parse(text)) {
            (None, Some(bytes)) => size::for_redis(bytes),
            _ => text.to_owned(),
        };
        let trimmed = text.trim();
        match self {
            Kind::Text | Kind::Name { .. } => text.to_owned(),
            Kind::Memory { .. } | Kind::MemoryOrPercent => bytes(trimmed),
            Kind::OutputLimits => {
                let word = |(at, word): (usize, &str)| match at % 4 {
                    1 | 2 => bytes(word),
                    _ => word.to_owned(),
                };
                trimmed.split_ascii_whitespace().enumerate().map(word).collect::<Vec<_>>().join(" ")
            }
            Kind::Time { .. } => {
                let unit = trimmed.trim_start_matches(|c: char| c.is_ascii_digit());
                let is_portable = choice(unit, &["", "ms", "s", "min"]).is_some();
                let ms = parse_ms(trimmed).filter(|_| !is_portable);
                ms.map_or_else(|| trimmed.to_owned(), |ms| format!("{ms}ms"))
            }
            _ => trimmed.to_owned(),
        }
    }

    /// The kept form of `text`; `old` is the kept value so far.
    pub fn normalize(self, text: &str, old: &str) -> Result<String, Problem> {
        match self {
            Kind::Bool => choice(text, &["yes", "no"])
                .map(str::to_owned)
                .ok_or_else(|| "argument must be 'yes' or 'no'".to_owned()),
            Kind::Int { min, max } => {
                let value = parse_i64(text.as_bytes())
                    .ok_or("argument couldn't be parsed into an integer")?;
                within(value, min, max).map(|()| value.to_string())
            }
            Kind::IntOrAuto { .. } if text.eq_ignore_ascii_case("auto") => Ok("auto".to_owned()),
            Kind::IntOrAuto { min, max } => Kind::Int { min, max }.normalize(text, old),
            Kind::Clamped { min, max } => {
                let said = Kind::Int { min: 0, max: i64::from(i32::MAX) }.normalize(text, old)?;
                let value: i64 = said.parse().expect("it is an integer");
                Ok(value.clamp(min, max).to_string())
            }
            Kind::Octal { max } => {
                let value = u64::from_str_radix(text, 8)
                    .map_err(|_| "argument couldn't be parsed as an octal number")?;
                if value > max {
                    return Err(format!("argument must be between 0 and {max:o} inclusive"));
                }
                Ok(format!("{value:o}"))
            }
            Kind::Memory { min, max } => {
                let bytes = parse_memory(text).ok_or("argument must be a memory value")?;
                within(bytes, min, max).map(|()| bytes.to_string())
            }
            Kind::Time { min_ms, max_ms } => {
                let ms = parse_ms(text).ok_or("argument must be a time, such as 500ms or 2s")?;
                within(ms, min_ms, max_ms).map(|()| ms.to_string())
            }
            Kind::MemoryOrPercent => memory_or_percent(text),
            Kind::Choice(words) => {
                choice(text, words).map(str::to_owned).ok_or_else(|| not_one_of(words))
            }
            Kind::Choices(words) => choices(text, words),
            Kind::Text => Ok(text.to_owned()),
            Kind::Name { empty: Some(problem), .. } if text.is_empty() => Err(problem.to_owned()),
            Kind::Name { path: problem, .. } if text.contains('/') => Err(problem.to_owned()),
            Kind::Name { .. } => Ok(text.to_owned()),
            Kind::SavePoints => save_points(text),
            Kind::OutputLimits => output_limits(text, old),
            Kind::Events => events(text),
            Kind::KeyGroups => text.parse::<KeyGroups>().map(String::from),
            Kind::Feeds => text.parse::<Feeds>().map(|feeds| feeds.to_string()),
            Kind::Percentiles => percentiles(text),
            Kind::OomScores => oom_scores(text),
        }
    }
}

fn within<T: Copy + PartialOrd + std::fmt::Display>(
    value: T,
    min: T,
    max: T,
) -> Result<(), Problem> {
    if value < min || value > max {
        return Err(format!("argument must be between {min} and {max} inclusive"));
    }
    Ok(())
}

fn choice<'a>(text: &str, words: &[&'a str]) -> Option<&'a str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(text))
}

fn not_one_of(words: &[&str]) -> Problem {
    format!("argument(s) must be one of the following: {}", words.join(", "))
}

fn choices(text: &str, words: &[&str]) -> Result<String, Problem> {
    let mut chosen = Vec::new();
    for word in text.split_ascii_whitespace() {
        chosen.push(choice(word, words).ok_or_else(|| not_one_of(words))?);
    }
    if chosen.is_empty() || (chosen.len() > 1 && chosen.contains(&words[0])) {
        return Err(not_one_of(words));
    }
    if chosen.contains(&"save") && chosen.contains(&"nosave") {
        return Err("shutdown options SAVE and NOSAVE can't be used simultaneously".to_owned());
    }
    // Each once, in the order of the table.
    let shown: Vec<&str> = words.iter().copied().filter(|word| chosen.contains(word)).collect();
    Ok(shown.join(" "))
}

fn memory_or_percent(text: &str) -> Result<String, Problem> {
    const ERROR: &str = "argument must be a memory or percent value";
    match text.strip_suffix('%') {
        None if text.eq_ignore_ascii_case("auto") => Ok("auto".to_owned()),
        None => Ok(parse_memory(text).ok_or(ERROR)?.to_string()),
        Some(number) => {
            let percent = number.parse::<u64>().map_err(|_| ERROR)?;
            if percent > 100 {
                return Err("percentage argument must be less or equal to 100".to_owned());
            }
            Ok(format!("{percent}%"))
        }
    }
}

fn save_points(text: &str) -> Result<String, Problem> {
    const ERROR: &str = "Invalid save parameters";
    let numbers: Vec<u32> = text
        .split_ascii_whitespace()
        .map(|word| word.parse::<u32>().map_err(|_| ERROR.to_owned()))
        .collect::<Result<_, _>>()?;
    let is_wrong =
        |pair: &[u32]| pair.len() != 2 || pair[0] == 0 || pair.iter().any(|&n| n >> 31 != 0);
    if numbers.chunks(2).any(is_wrong) {
        return Err(ERROR.to_owned());
    }
    Ok(numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(" "))
}

/// The limits of one class of clients; 0 is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OutputLimit {
    /// Disconnect at once above it, bytes.
    pub hard_bytes: u64,
    /// Disconnect when above it for `soft_seconds`.
    pub soft_bytes: u64,
    pub soft_seconds: u64,
}

/// Limits of normal clients, replicas and subscribers from the kept form.
pub(super) fn read_output_limits(kept: &str) -> [OutputLimit; 3] {
    let words: Vec<&str> = kept.split(' ').collect();
    let number = |at: usize| words.get(at).and_then(|word| word.parse().ok()).unwrap_or(0);
    std::array::from_fn(|class| OutputLimit {
        hard_bytes: number(class * 4 + 1),
        soft_bytes: number(class * 4 + 2),
        soft_seconds: number(class * 4 + 3),
    })
}

fn output_limits(text: &str, old: &str) -> Result<String, Problem> {
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    if words.is_empty() || !words.len().is_multiple_of(4) {
        return Err("Wrong number of arguments in buffer limit configuration.".to_owned());
    }
    let mut limits = read_output_limits(old);
    for group in words.chunks(4) {
        let name = if group[0].eq_ignore_ascii_case("replica") { "slave" } else { group[0] };
        let class = OUTPUT_CLASSES
            .iter()
            .position(|known| known.eq_ignore_ascii_case(name))
            .ok_or("Invalid client class specified in buffer limit configuration.")?;
        let wrong = "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        limits[class] = OutputLimit {
            hard_bytes: parse_memory(group[1]).ok_or(wrong)?,
            soft_bytes: parse_memory(group[2]).ok_or(wrong)?,
            soft_seconds: group[3].parse::<u64>().map_err(|_| wrong)?,
        };
    }
    let mut kept = String::new();
    for (name, limit) in OUTPUT_CLASSES.iter().zip(limits) {
        let gap = if kept.is_empty() { "" } else { " " };
        let OutputLimit { hard_bytes, soft_bytes, soft_seconds } = limit;
        write!(kept, "{gap}{name} {hard_bytes} {soft_bytes} {soft_seconds}")
            .expect("a String takes any text");
    }
    Ok(kept)
}

fn events(text: &str) -> Result<String, Problem> {
    if text.chars().any(|c| c != 'A' && !EVENT_LETTERS.contains(c)) {
        return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".to_owned());
    }
    let has =
        |letter: char| text.contains(letter) || (text.contains('A') && ALL_EVENTS.contains(letter));
    let has_all = ALL_EVENTS.chars().all(has);
    let is_hidden = |letter: char| has_all && (letter == 'a' || ALL_EVENTS.contains(letter));
    let shown = EVENT_LETTERS.chars().filter(|&letter| has(letter) && !is_hidden(letter));
    Ok(has_all.then_some('A').into_iter().chain(shown).collect())
}

fn percentiles(text: &str) -> Result<String, Problem> {
    let mut shown = Vec::new();
    for word in text.split_ascii_whitespace() {
        let value = word
            .parse::<f64>()
            .ok()
            .filter(|value| value.is_finite())
            .ok_or("Invalid latency-tracking-info-percentiles parameters")?;
        if !(0.0..=100.0).contains(&value) {
            return Err("latency-tracking-info-percentiles parameters should sit between \
                        [0.0,100.0]"
                .to_owned());
        }
        shown.push(value.to_string());
    }
    Ok(shown.join(" "))
}

fn oom_scores(text: &str) -> Result<String, Problem> {
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    if words.len() != 3 {
        return Err("wrong number of arguments".to_owned());
    }
    let mut scores = Vec::new();
    for word in words {
        let score = word
            .parse::<i32>()
            .ok()
            .filter(|score| (-2000..=2000).contains(score))
            .ok_or("Invalid oom-score-adj-values, elements must be between -2000 and 2000.")?;
        scores.push(score.to_string());
    }
    Ok(scores.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(kind: Kind, text: &str, expect: Result<&str, &str>) {
        let outcome = kind.normalize(text, "normal 0 0 0 slave 1 2 3 pubsub 4 5 6");
        assert_eq!(outcome.as_deref().map_err(String::as_str), expect, "{text}");
    }

    #[test]
    fn allowed_values_are_described() {
        assert_eq!(Kind::Bool.allowed(), "yes, no");
        assert_eq!(Kind::Int { min: 1, max: 64 }.allowed(), "1 to 64");
        assert_eq!(Kind::Int { min: -1, max: i64::MAX }.allowed(), "-1 or more");
    }

    #[test]
    fn memory_has_units() {
        let kind = Kind::Memory { min: 0, max: u64::MAX };
        check(kind, "10Kb", Ok("10240"));
        check(kind, "1k", Ok("1000"));
        check(kind, "2GB", Ok("2147483648"));
        for text in ["", "-1", "1.5gb", "1kk", "99999999999999999999", "99999999999gb"] {
            check(kind, text, Err("argument must be a memory value"));
        }
        check(Kind::MemoryOrPercent, "20%", Ok("20%"));
        check(
            Kind::MemoryOrPercent,
            "101%",
            Err("percentage argument must be less or equal to 100"),
        );
    }

    #[test]
    fn times_are_kept_in_milliseconds() {
        let kind = Kind::Time { min_ms: 200, max_ms: 60_000 };
        check(kind, "1s", Ok("1000"));
        check(kind, "250", Ok("250"));
        check(kind, "1min", Ok("60000"));
        check(kind, "199ms", Err("argument must be between 200 and 60000 inclusive"));
        check(kind, "soon", Err("argument must be a time, such as 500ms or 2s"));
    }

    #[test]
    fn lists_are_kept_in_one_form() {
        check(Kind::SavePoints, "", Ok(""));
        check(Kind::SavePoints, "3600 1  300 100", Ok("3600 1 300 100"));
        check(Kind::SavePoints, "3600", Err("Invalid save parameters"));
        check(
            Kind::OutputLimits,
            "pubsub 1mb 2k 3",
            Ok("normal 0 0 0 slave 1 2 3 pubsub 1048576 2000 3"),
        );
        check(Kind::OutputLimits, "replica 1 2 4", Ok("normal 0 0 0 slave 1 2 4 pubsub 4 5 6"));
        check(
            Kind::OutputLimits,
            "normal",
            Err("Wrong number of arguments in buffer limit configuration."),
        );
        check(Kind::Percentiles, "50.5 99.99 100", Ok("50.5 99.99 100"));
    }

    #[test]
    fn event_letters_as_redis_shows_them() {
        check(Kind::Events, "KEA", Ok("AKE"));
        check(Kind::Events, "Kg$lshzxetdmnE", Ok("AnKEm"));
        assert_eq!(Kind::Events.shown("AnKEm"), "AKEm");
        assert_eq!(Kind::Events.shown("nK"), "nK");
        assert_eq!(Kind::Text.shown("An"), "An");
        check(Kind::Events, "VITScoanmEKdt", Ok("tdanocKEmSTIV"));
        check(Kind::Events, "SoaA", Ok("AoS"));
        check(Kind::Events, "Elg", Ok("glE"));
        check(Kind::Events, "Q", Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."));
    }

    #[test]
    fn numbers_have_bounds() {
        let kind = Kind::Int { min: 0, max: 65535 };
        check(kind, "99999", Err("argument must be between 0 and 65535 inclusive"));
        check(kind, "x", Err("argument couldn't be parsed into an integer"));
        let clamped = Kind::Clamped { min: 1, max: 500 };
        check(clamped, "0", Ok("1"));
        check(clamped, "501", Ok("500"));
        check(clamped, "-1", Err("argument must be between 0 and 2147483647 inclusive"));
        check(kind, "+1", Err("argument couldn't be parsed into an integer"));
        check(Kind::Octal { max: 0o777 }, "700", Ok("700"));
        let threads = Kind::IntOrAuto { min: 1, max: 8 };
        check(threads, "Auto", Ok("auto"));
        check(threads, "0", Err("argument must be between 1 and 8 inclusive"));
        check(Kind::Bool, "YES", Ok("yes"));
    }
}
