//! A point in a log, as users type it: an OpID, or a time.

use std::str::FromStr;

use base::{Position, UnixMs};

use crate::moment::Moment;

/// `1234` or `3-1234` (epoch and OpID), or a [`Moment`]. A number alone is an OpID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogPoint {
    OpId(u64),
    Time(UnixMs),
}

impl FromStr for LogPoint {
    type Err = String;

    fn from_str(text: &str) -> Result<LogPoint, String> {
        let text = text.trim();
        let opid = text.parse().or_else(|_| text.parse().map(|at: Position| at.opid));
        opid.map(LogPoint::OpId).or_else(|_| match text.parse() {
            Ok(Moment(at)) => Ok(LogPoint::Time(at)),
            Err(why) => {
                Err(format!("give an OpID (1234, or 3-1234 with its epoch), or a time: {why}"))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::out::utc;

    #[test]
    fn points_in_all_forms() {
        let check = |text: &str, expect: LogPoint| assert_eq!(text.parse(), Ok(expect), "{text}");
        let time = |ms| LogPoint::Time(UnixMs(ms));
        check("1234", LogPoint::OpId(1234));
        check("1795262400 ", LogPoint::OpId(1_795_262_400));
        check("@1795262400", time(1_795_262_400_000));
        check("2026-11-21 UTC", time(1_795_219_200_000));
        check("3-1234", LogPoint::OpId(1234));
        check("1795262400000ms", time(1_795_262_400_000));
        check("1970-01-01T00:00:00Z", time(0));
        check("2026-11-21T12:00:00Z", time(1_795_262_400_000));
        check("2026-11-21T12:00:00.25Z", time(1_795_262_400_250));
        check("2026-11-21T14:00:00.2509+02:00", time(1_795_262_400_250));
        check("2000-02-28T23:59:59-00:30", time(951_784_199_000));
        for wrong in [
            "",
            "x",
            "-1",
            "5s",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-11-21T24:00:00Z",
            "2026-11-21T12:00:00.Z",
            "1969-12-31T23:59:59Z",
        ] {
            assert!(wrong.parse::<LogPoint>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_that_is_shown_can_be_given() {
        for ms in [0, 951_782_399_999, 951_782_400_000, 1_795_263_296_789, 4_102_444_800_001] {
            assert_eq!(utc(ms).parse(), Ok(LogPoint::Time(UnixMs(ms))));
        }
    }
}
