//! The calendar in UTC: which day and which time of day a clock value stands for.

use std::fmt;

use crate::time::UnixMs;

const DAY_MS: u64 = 86_400_000;

/// A moment in UTC, in the parts that people write. Text form `2026-11-21T12:00:00.000Z`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DateTime {
    pub year: u64,
    /// 1..=12
    pub month: u64,
    /// 1..=31
    pub day: u64,
    pub hour: u64,
    pub minute: u64,
    pub second: u64,
    pub ms: u64,
}

impl DateTime {
    /// Counts days by the 400-year cycle of the calendar, from a March so that the leap day is the last day of its year.
    pub fn of(at: UnixMs) -> DateTime {
        let (days, ms) = (at.0 / DAY_MS, at.0 % DAY_MS);
        let shifted = days + 719_468;
        let (cycle, day) = (shifted / 146_097, shifted % 146_097);
        let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
        let day_of_year = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * month + 2) / 5 + 1;
        let month = if month < 10 { month + 3 } else { month - 9 };
        DateTime {
            year: year + cycle * 400 + u64::from(month <= 2),
            month,
            day,
            hour: ms / 3_600_000,
            minute: ms / 60_000 % 60,
            second: ms / 1000 % 60,
            ms: ms % 1000,
        }
    }
}

/// The day of the week: 0 is Sunday. The first day of 1970 was a Thursday.
pub fn weekday(at: UnixMs) -> u64 {
    (at.0 / DAY_MS + 4) % 7
}

impl fmt::Display for DateTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DateTime { year, month, day, hour, minute, second, ms } = self;
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_values_have_a_date_and_a_day_of_the_week() {
        for (at, text, day) in [
            (0, "1970-01-01T00:00:00.000Z", 4),
            (951_782_399_999, "2000-02-28T23:59:59.999Z", 1),
            (951_782_400_000, "2000-02-29T00:00:00.000Z", 2),
            (1_795_263_296_789, "2026-11-21T12:14:56.789Z", 6),
            (4_102_444_800_001, "2100-01-01T00:00:00.001Z", 5),
        ] {
            assert_eq!(DateTime::of(UnixMs(at)).to_string(), text);
            assert_eq!(weekday(UnixMs(at)), day, "{text}");
        }
    }
}
