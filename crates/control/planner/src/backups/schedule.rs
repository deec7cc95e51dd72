//! When backups are due: five fields as in crontab, in UTC.
//!
//! ```text
//!   minute   hour   day of the month   month            day of the week
//!   0-59     0-23   1-31               1-12, jan-dec    0-7, sun-sat (0 and 7: Sunday)
//! ```
//!
//! Each is `*`, a number, a range (`1-5`), one of these with a step (`*/15`, `8-18/2`), or a list of them with commas between. Where both
//! days are restricted one of them is enough.

use std::str::FromStr;

use api::NEVER;
use base::UnixMs;
use base::calendar::{DateTime, weekday};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
const MINUTES_OF_DAY: u64 = 1_440;
/// Between two 29ths of February there are eight years at most.
const DAYS_MAX: u64 = 3_000;
/// The last day of 2031. A schedule that has no time in the years before it has none at all.
const ANY_DAY: UnixMs = UnixMs(1_956_441_600_000);

/// Times that come again and again. Numbers are bits: the lowest stands for 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Only one of the days is restricted, or none.
    needs_both_days: bool,
}

/// What one of the five fields can hold.
struct Field {
    name: &'static str,
    first: u64,
    last: u64,
    /// Names of the numbers from the first on.
    words: &'static [&'static str],
}

const FIELDS: [Field; 5] = [
    Field { name: "minute", first: 0, last: 59, words: &[] },
    Field { name: "hour", first: 0, last: 23, words: &[] },
    Field { name: "day of the month", first: 1, last: 31, words: &[] },
    Field {
        name: "month",
        first: 1,
        last: 12,
        words: &[
            "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
        ],
    },
    Field {
        name: "day of the week",
        first: 0,
        last: SUNDAY_AGAIN,
        words: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
    },
];

const SUNDAY_AGAIN: u64 = 7;

/// The schedule as it is stored: without blanks around it, and with five fields for a nickname of crontab(5), which older
/// config servers do not know.
pub(super) fn stored_form(text: &str) -> String {
    let fields = match text.trim().to_ascii_lowercase().as_str() {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        "@yearly" | "@annually" => "0 0 1 1 *",
        NEVER => NEVER,
        _ => text.trim(),
    };
    fields.to_owned()
}

impl Field {
    /// The numbers that the text names, as bits.
    fn parse(&self, text: &str) -> Result<u64, String> {
        let mut set = 0;
        for part in text.split(',') {
            let (range, step) = match part.split_once('/') {
                Some((range, step)) => (range, Some(self.step(step)?)),
                None => (part, None),
            };
            let (from, to) = match range.split_once('-') {
                _ if range == "*" => (self.first, self.last),
                Some((from, to)) => (self.number(from)?, self.number(to)?),
                // With a step it is the first of several.
                None => (self.number(range)?, if step.is_some() { self.last } else { 0 }),
            };
            let is_one = step.is_none() && !range.contains(['-', '*']);
            let to = match to {
                _ if is_one => from,
                // As in fri-sun.
                0 if from > 0 && self.last == SUNDAY_AGAIN => SUNDAY_AGAIN,
                to => to,
            };
            if to < from {
                return Err(format!("{}: {range} ends before it begins", self.name));
            }
            let step = usize::try_from(step.unwrap_or(1)).unwrap_or(usize::MAX);
            (from..=to).step_by(step).for_each(|number| set |= 1 << number);
        }
        Ok(set)
    }

    fn step(&self, text: &str) -> Result<u64, String> {
        let step = text.parse::<u64>().ok().filter(|step| (1..=self.last).contains(step));
        step.ok_or_else(|| format!("{}: {text:?} is no step, as in */15", self.name))
    }

    fn number(&self, text: &str) -> Result<u64, String> {
        let Field { name, first, last, words } = self;
        let word = words.iter().position(|word| word.eq_ignore_ascii_case(text));
        let number = match word {
            Some(at) => u64::try_from(at).ok().map(|at| first + at),
            None => text.parse().ok(),
        };
        let range = format!("{first} to {last}");
        let range = match words {
            [] => range,
            words => format!("{range}, or {} to {}", words[0], words[words.len() - 1]),
        };
        number
            .filter(|number| (*first..=*last).contains(number))
            .ok_or_else(|| format!("{name}: {text:?} is not one of {range}"))
    }
}

impl FromStr for Schedule {
    type Err = String;

    /// The error says which field is wrong, and what it can hold.
    fn from_str(text: &str) -> Result<Schedule, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [minute, hour, day, month, weekday] = words[..] else {
            return Err(format!(
                "{text:?} has {} fields, not five: minute, hour, day of the month, month, day of the week; \"0 3 * * *\" is every day at 03:00 UTC",
                words.len()
            ));
        };
        let parse = |at: usize, text: &str| FIELDS[at].parse(text);
        let weekdays = parse(4, weekday)?;
        let schedule = Schedule {
            minutes: parse(0, minute)?,
            hours: parse(1, hour)?,
            days: parse(2, day)?,
            months: parse(3, month)?,
            weekdays: weekdays | weekdays >> SUNDAY_AGAIN,
            needs_both_days: day.starts_with('*') || weekday.starts_with('*'),
        };
        match schedule.newest(ANY_DAY) {
            Some(_) => Ok(schedule),
            None => Err(format!("{text:?} is never due: no month has that day")),
        }
    }
}

impl Schedule {
    /// The last time that is due, at or before `now`.
    pub fn newest(&self, now: UnixMs) -> Option<UnixMs> {
        let mut day = now.0 / DAY_MS;
        let mut latest = now.0 % DAY_MS / MINUTE_MS;
        for _ in 0..DAYS_MAX {
            let begin = UnixMs(day * DAY_MS);
            if self.has_day(begin) {
                let minute = (0..=latest).rev().find(|minute| self.has_minute(*minute));
                if let Some(minute) = minute {
                    return Some(begin.plus_ms(minute * MINUTE_MS));
                }
            }
            (day, latest) = (day.checked_sub(1)?, MINUTES_OF_DAY - 1);
        }
        None
    }

    /// The last time but one.
    pub fn before_newest(&self, now: UnixMs) -> Option<UnixMs> {
        self.newest(UnixMs(self.newest(now)?.0.checked_sub(1)?))
    }

    fn has_day(&self, begin: UnixMs) -> bool {
        let DateTime { month, day, .. } = DateTime::of(begin);
        let is_day = self.days & 1 << day != 0;
        let is_weekday = self.weekdays & 1 << weekday(begin) != 0;
        let fits = if self.needs_both_days { is_day && is_weekday } else { is_day || is_weekday };
        fits && self.months & 1 << month != 0
    }

    fn has_minute(&self, minute: u64) -> bool {
        self.hours & 1 << (minute / 60) != 0 && self.minutes & 1 << (minute % 60) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Saturday, 21 November 2026, 12:14:56.
    const NOW: UnixMs = UnixMs(1_795_263_296_789);

    #[test]
    fn the_last_two_times_that_are_due() {
        for (schedule, newest, before) in [
            ("0 3 * * *", "2026-11-21T03:00", "2026-11-20T03:00"),
            ("14 12 * * *", "2026-11-21T12:14", "2026-11-20T12:14"),
            ("15 12 * * *", "2026-11-20T12:15", "2026-11-19T12:15"),
            ("*/15 * * * *", "2026-11-21T12:00", "2026-11-21T11:45"),
            ("5/20 * * * *", "2026-11-21T12:05", "2026-11-21T11:45"),
            ("0 8-18/2 * * *", "2026-11-21T12:00", "2026-11-21T10:00"),
            ("0 0,12 * * *", "2026-11-21T12:00", "2026-11-21T00:00"),
            ("30 3 * * mon-fri", "2026-11-20T03:30", "2026-11-19T03:30"),
            ("30 3 * * Fri-Sun", "2026-11-21T03:30", "2026-11-20T03:30"),
            ("0 3 * * 0", "2026-11-15T03:00", "2026-11-08T03:00"),
            ("0 3 * * 7", "2026-11-15T03:00", "2026-11-08T03:00"),
            ("0 3 1 * *", "2026-11-01T03:00", "2026-10-01T03:00"),
            ("0 3 31 * *", "2026-10-31T03:00", "2026-08-31T03:00"),
            ("0 3 1 jan,JUL *", "2026-07-01T03:00", "2026-01-01T03:00"),
            ("0 0 29 2 *", "2024-02-29T00:00", "2020-02-29T00:00"),
            // Either day, as in crontab.
            ("0 3 1 * mon", "2026-11-16T03:00", "2026-11-09T03:00"),
        ] {
            let found: Schedule = schedule.parse().expect("a good schedule");
            let text = |at: Option<UnixMs>| DateTime::of(at.expect("it was due")).to_string();
            assert_eq!(&text(found.newest(NOW))[..16], newest, "{schedule}");
            assert_eq!(&text(found.before_newest(NOW))[..16], before, "{schedule}");
        }
    }

    #[test]
    fn a_nickname_is_stored_as_five_fields() {
        for (typed, newest) in [
            ("@hourly", "2026-11-21T12:00"),
            (" @Daily ", "2026-11-21T00:00"),
            ("@weekly", "2026-11-15T00:00"),
            ("@monthly", "2026-11-01T00:00"),
            ("@yearly", "2026-01-01T00:00"),
        ] {
            let schedule: Schedule = stored_form(typed).parse().expect(typed);
            let at = DateTime::of(schedule.newest(NOW).expect("it was due"));
            assert_eq!(&at.to_string()[..16], newest, "{typed}");
        }
        assert_eq!(["OFF ", "0 3 * * Mon "].map(stored_form), [NEVER, "0 3 * * Mon"]);
    }

    #[test]
    fn a_wrong_schedule_says_what_is_wrong() {
        for (schedule, why) in [
            ("", "0 fields"),
            ("daily", "1 fields"),
            ("0 3 * *", "4 fields"),
            ("60 3 * * *", "minute: \"60\" is not one of 0 to 59"),
            ("0 24 * * *", "hour: \"24\""),
            ("0 3 0 * *", "day of the month: \"0\""),
            ("0 3 * feb-foo *", "month: \"foo\" is not one of 1 to 12, or jan to dec"),
            ("0 3 * * someday", "day of the week: \"someday\""),
            ("0 18-8 * * *", "hour: 18-8 ends before it begins"),
            ("*/0 * * * *", "minute: \"0\" is no step"),
            ("1, * * * *", "minute: \"\""),
            ("-5 * * * *", "minute: \"\""),
            ("0 0 31 feb *", "never due"),
        ] {
            let error = schedule.parse::<Schedule>().expect_err(schedule);
            assert!(error.contains(why), "{schedule}: {error}");
        }
    }
}
