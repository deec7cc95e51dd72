//! Times as users type them, and as they are shown. Options and the console share this grammar; `moment.tsv` has the examples for their
//! tests.
//!
//! | typed | means |
//! |---|---|
//! | `2026-12-21 10:00:05`, `yesterday 10:00` | by the clock of this machine |
//! | `10:00:05` | today |
//! | `2026-12-21`, `today` | the start of that day |
//! | the same with `Z`, `UTC`, `+01:00` or `+0100` | in that zone |
//! | `now`, `10m ago` | a [duration](base::duration) before now |
//! | `1797843605`, `1797843605000`, `@0`, `0ms` | unix time |

use std::fmt;
use std::str::FromStr;

use base::{UnixMs, duration};
use chrono::format::{Parsed, StrftimeItems};
use chrono::{
    DateTime, FixedOffset, Local, MappedLocalTime, NaiveDate, NaiveTime, Offset as _, TimeDelta,
    TimeZone, Utc,
};

use crate::out::utc;

const FORMS: &str = "a time is written \"2026-12-21 10:00:05\" or \"yesterday 10:00\" (by the clock of this machine), \
                     2026-12-21T09:00:05Z, \"10m ago\", or as unix time (@1797843605)";

/// A day as it is typed.
#[derive(Clone, Copy)]
enum Day {
    Date(NaiveDate),
    AfterToday(i64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moment(pub(crate) UnixMs);

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        parse(text, &Local::now()).map(Moment)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text(self.0, &Local))
    }
}

/// `now` also gives the zone of this machine.
fn parse<Z: TimeZone>(text: &str, now: &DateTime<Z>) -> Result<UnixMs, String> {
    let text = text.trim().to_ascii_lowercase();
    let now_ms = u64::try_from(now.timestamp_millis()).ok();
    let ms = if text == "now" {
        now_ms
    } else if let Some(span) = text.strip_suffix(" ago") {
        let span_ms = duration::parse(span).and_then(|span| u64::try_from(span.as_millis()).ok());
        now_ms.zip(span_ms).and_then(|(now, span)| now.checked_sub(span))
    } else if let Some(ms) = unix_ms(&text) {
        Some(ms)
    } else {
        let (day, time, zone) = calendar_parts(&text).ok_or(FORMS)?;
        let ms = match zone {
            Some(zone) => calendar_ms(day, time, &now.with_timezone(&zone))?,
            None => calendar_ms(day, time, now)?,
        };
        u64::try_from(ms).ok()
    };
    ms.map(UnixMs).ok_or_else(|| FORMS.to_owned())
}

/// A number alone counts only with the 10 digits of today's seconds, or the 13 of milliseconds: `20261221` is no unix time.
fn unix_ms(text: &str) -> Option<u64> {
    let digits = |text: &str| {
        text.parse::<u64>().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
    };
    if let Some(ms) = digits(text).filter(|_| text.len() == 13) {
        return Some(ms);
    }
    if let Some(ms) = text.strip_suffix("ms") {
        return digits(ms);
    }
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let seconds = seconds.strip_prefix('@').or((seconds.len() == 10).then_some(seconds))?;
    let ms = digits(fraction).and_then(|_| digits(&format!("{fraction:0<3}")[..3]))?;
    digits(seconds)?.checked_mul(1000)?.checked_add(ms)
}

/// `[day] [time of day] [zone]`, with at least a day or a time of day.
fn calendar_parts(text: &str) -> Option<(Option<Day>, NaiveTime, Option<FixedOffset>)> {
    let named = [("yesterday", -1), ("today", 0), ("tomorrow", 1)].into_iter();
    let named =
        named.filter_map(|(word, days)| Some((Day::AfterToday(days), text.strip_prefix(word)?)));
    let dated = ["%Y-%m-%d", "%Y/%m/%d"].into_iter();
    let dated = dated.filter_map(|form| NaiveDate::parse_and_remainder(text, form).ok());
    let (day, rest) = match named.chain(dated.map(|(date, rest)| (Day::Date(date), rest))).next() {
        Some((day, rest)) => (Some(day), rest.strip_prefix('t').unwrap_or(rest)),
        None => (None, text),
    };
    let mut forms = ["%H:%M:%S%.f", "%H:%M"].into_iter();
    let time = forms.find_map(|form| NaiveTime::parse_and_remainder(rest, form).ok());
    let zone = match time.map_or(rest, |(_, rest)| rest).trim_start() {
        "" => None,
        "z" | "utc" | "gmt" => Some(Utc.fix()),
        // Only after a time of day: `2026-12-21-10:00` has no offset.
        offset if time.is_some() => {
            let mut parsed = Parsed::new();
            chrono::format::parse(&mut parsed, offset, StrftimeItems::new("%#z")).ok()?;
            Some(parsed.to_fixed_offset().ok()?)
        }
        _ => return None,
    };
    let time = time.map(|(time, _)| time).or(day.map(|_| NaiveTime::MIN))?;
    Some((day, time, zone))
}

/// Unix milliseconds of a day and time in the zone of `now`.
fn calendar_ms<Z: TimeZone>(
    day: Option<Day>,
    time: NaiveTime,
    now: &DateTime<Z>,
) -> Result<i64, String> {
    let date = match day.unwrap_or(Day::AfterToday(0)) {
        Day::Date(date) => date,
        Day::AfterToday(days) => now.date_naive() + TimeDelta::days(days),
    };
    let at = first(now.timezone().from_local_datetime(&date.and_time(time)));
    let at = at.ok_or("clocks were put forward past that time; name one that there was")?;
    if day.is_none() && at > *now {
        // Soon after midnight `23:50` means yesterday, and with a clock that lags it means today. A restore must not guess.
        return Err(format!(
            "{time} is later than now: write \"yesterday {time}\" or \"today {time}\""
        ));
    }
    Ok(at.timestamp_millis())
}

/// In the hour that comes twice in autumn the first one is meant. The library puts the two in the order of their offsets.
fn first<T: Ord>(found: MappedLocalTime<T>) -> Option<T> {
    match found {
        MappedLocalTime::Ambiguous(one, other) => Some(one.min(other)),
        found => found.single(),
    }
}

/// By the clock on the wall, and in UTC.
fn text<Z: TimeZone>(at: UnixMs, zone: &Z) -> String {
    let utc = utc(at.0);
    let shown = i64::try_from(at.0).ok().and_then(|ms| zone.timestamp_millis_opt(ms).single());
    match shown.filter(|shown| shown.offset().fix().local_minus_utc() != 0) {
        Some(shown) => format!("{} ({utc})", shown.naive_local().format("%Y-%m-%d %H:%M:%S%.3f")),
        None => utc,
    }
}

/// A duration as it is typed, in the largest unit that divides it: `7d`, `36h`.
pub(crate) fn span(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let unit = units.into_iter().find(|(unit, _)| seconds > 0 && seconds.is_multiple_of(*unit));
    let (unit, name) = unit.unwrap_or((1, 's'));
    format!("{}{name}", seconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 21 December 2026, 10:00:05 in a winter of central Europe.
    const NOW: u64 = 1_797_843_605_000;

    fn winter() -> FixedOffset {
        FixedOffset::east_opt(3600).unwrap()
    }

    #[test]
    fn a_time_is_read_in_the_forms_that_people_write() {
        let now = winter().timestamp_millis_opt(i64::try_from(NOW).unwrap()).unwrap();
        for row in include_str!("moment.tsv").lines().skip(1) {
            let (text, before_now_ms) = row.split_once('\t').unwrap();
            let expect =
                before_now_ms.parse().map(|ms| UnixMs(NOW.checked_sub_signed(ms).unwrap()));
            assert_eq!(parse(text, &now), expect.map_err(|_| FORMS.to_owned()), "{text:?}");
        }
        assert!(parse("23:50", &now).unwrap_err().contains("\"yesterday 23:50:00\""));
    }

    #[test]
    fn the_first_of_two_hours_is_meant() {
        assert_eq!(first(MappedLocalTime::Ambiguous(2, 1)), Some(1));
        assert_eq!(first(MappedLocalTime::Ambiguous(1, 2)), Some(1));
        assert_eq!(first(MappedLocalTime::Single(3)), Some(3));
        assert_eq!(first(MappedLocalTime::<u8>::None), None);
    }

    #[test]
    fn both_clocks_are_told_where_they_differ() {
        assert_eq!(
            text(UnixMs(NOW), &winter()),
            "2026-12-21 10:00:05.000 (2026-12-21T09:00:05.000Z)"
        );
        assert_eq!(text(UnixMs(NOW), &chrono::Utc), "2026-12-21T09:00:05.000Z");
    }

    #[test]
    fn a_span_is_shown_as_it_is_written() {
        for text in ["90s", "30m", "1h", "36h", "7d", "0s"] {
            assert_eq!(duration::parse_seconds(text).map(span).as_deref(), Some(text));
        }
    }
}
