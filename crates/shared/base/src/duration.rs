//! Durations as users type them. Options, parameters and the console share this grammar; `duration.tsv` has the examples for their
//! tests.
//!
//! A duration is one or more terms, each a number and a unit of `humantime`: `90s`, `1.5h`, `7 days`, `1h30m`. Case does not matter,
//! so `M` is a minute; a month is written out.

use std::time::Duration;

/// `None` for other text, and for a number without a unit, except 0.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.trim().to_ascii_lowercase();
    let mut rest = text.strip_prefix('+').unwrap_or(&text);
    let mut sum = None::<Duration>;
    // Term by term: given the whole text, `humantime` reads `1 0m` as `10m`, and panics on some sums near 2^64 s.
    while !rest.is_empty() {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split_while(after.trim_start(), char::is_alphabetic);
        let unit = if matches!(unit, "millisecond" | "milliseconds") { "ms" } else { unit };
        if unit.is_empty() && (sum.is_some() || !after.is_empty()) {
            return None;
        }
        let term = humantime::parse_duration(&format!("{number}{unit}")).ok()?;
        sum = Some(sum.unwrap_or_default().checked_add(term)?);
        rest = after.trim_start();
    }
    sum
}

/// Seconds of a duration. `None` also if they are not whole: nothing is rounded.
pub fn parse_seconds(text: &str) -> Option<u64> {
    parse(text).filter(|duration| duration.subsec_nanos() == 0).map(|duration| duration.as_secs())
}

/// Whole milliseconds, for parameters that count them: a number without a unit is milliseconds.
pub fn parse_ms(text: &str) -> Option<u64> {
    text.trim().parse().ok().or_else(|| {
        let duration = parse(text).filter(|it| it.subsec_nanos().is_multiple_of(1_000_000))?;
        u64::try_from(duration.as_millis()).ok()
    })
}

fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_users_type_them() {
        for row in include_str!("duration.tsv").lines().skip(1) {
            let (text, ms) = row.split_once('\t').unwrap();
            assert_eq!(parse(text), ms.parse().ok().map(Duration::from_millis), "{text:?}");
        }
    }

    #[test]
    fn a_duration_that_is_shown_can_be_typed() {
        for seconds in [0, 59, 756, 86_340, 2_768_400] {
            assert_eq!(parse_seconds(&crate::text::lasted(seconds)), Some(seconds));
        }
    }

    #[test]
    fn nothing_is_rounded() {
        assert_eq!(["2000ms", "1500ms", "90"].map(parse_seconds), [Some(2), None, None]);
        let ms = ["250", "250ms", "2S", "1min", "1.5s", "1.5ms", "1.5"].map(parse_ms);
        assert_eq!(ms, [Some(250), Some(250), Some(2000), Some(60_000), Some(1500), None, None]);
    }
}
