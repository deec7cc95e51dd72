//! The fields of an X.509 certificate that INFO and logins use (RFC 5280, section 4.1). Checking is left to rustls.

use time::{Date, Month};

use crate::der::{Der, INTEGER, NAME, SEQUENCE};

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SET: u8 = 0x31;
const VERSION: u8 = 0xa0;
/// OID 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateInfo {
    /// In hexadecimal digits.
    pub serial: String,
    /// Unix seconds.
    pub expires_at: u64,
    /// The first common name of the subject.
    pub(crate) common_name: Option<Vec<u8>>,
}

impl CertificateInfo {
    pub(crate) fn parse(der: &[u8]) -> Option<CertificateInfo> {
        let mut fields = Der(Der(Der(der).take(SEQUENCE)?).take(SEQUENCE)?);
        fields.take(VERSION);
        let serial = fields.take(INTEGER)?;
        let (_signature, _issuer) = (fields.take(SEQUENCE)?, fields.take(SEQUENCE)?);
        let mut validity = Der(fields.take(SEQUENCE)?);
        let (_not_before, not_after) = (unix_seconds(&mut validity)?, unix_seconds(&mut validity)?);
        let digits =
            serial.strip_prefix(&[0]).unwrap_or(serial).iter().map(|byte| format!("{byte:02X}"));
        Some(CertificateInfo {
            serial: digits.collect(),
            expires_at: not_after.try_into().unwrap_or(0),
            common_name: common_name(Der(fields.take(SEQUENCE)?)).map(<[u8]>::to_vec),
        })
    }
}

fn common_name(mut subject: Der<'_>) -> Option<&[u8]> {
    loop {
        let mut attributes = Der(subject.take(SET)?);
        while let Some(mut attribute) = attributes.take(SEQUENCE).map(Der) {
            if attribute.take(NAME)? == COMMON_NAME {
                return attribute.take(UTF8_STRING).or_else(|| attribute.take(PRINTABLE_STRING));
            }
        }
    }
}

/// Takes `YYMMDDHHMMSSZ`, which is between 1950 and 2049, or `YYYYMMDDHHMMSSZ`.
fn unix_seconds(der: &mut Der<'_>) -> Option<i64> {
    let text = match der.take(UTC_TIME) {
        Some(text) => [if *text.first()? < b'5' { b"20" } else { b"19" }, text].concat(),
        None => der.take(GENERALIZED_TIME)?.to_vec(),
    };
    let text = str::from_utf8(&text).ok()?;
    let pair = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
    let (year, month) = (text.get(..4)?.parse().ok()?, Month::try_from(pair(4)?).ok()?);
    let date = Date::from_calendar_date(year, month, pair(6)?).ok()?;
    Some(date.with_hms(pair(8)?, pair(10)?, pair(12)?).ok()?.assume_utc().unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_time_are_read() {
        for (der, expected) in [
            (&b"\x17\x0d270102030405Z"[..], Some(1_798_859_045)),
            (b"\x17\x0d700101000001Z", Some(1)),
            (b"\x18\x0f20500101000000Z", Some(2_524_608_000)),
            (b"\x17\x0d271302030405Z", None),
            (b"\x17\x0427\xc3\xa4", None),
            (b"\x17\x00", None),
        ] {
            assert_eq!(unix_seconds(&mut Der(der)), expected, "{}", der.escape_ascii());
        }
    }
}
