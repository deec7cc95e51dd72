//! What counters add: decimal numbers with 17 decimals, as many as INCRBYFLOAT prints.
//!
//! Sums of these are exact, so their order does not matter. The range is about ±1.7e21, 184 times that of an `i64`.
//! Beyond it they wrap around, which is the same in every order, too.

use base::extended::Extended;

use crate::codec::Field;

const DECIMALS: usize = 17;
const ONE: u128 = 10u128.pow(DECIMALS as u32);

/// An increment, or a sum of increments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Amount(i128);

impl Amount {
    /// Reads what INCRBYFLOAT reads. `None`: it is no number, or out of range.
    pub fn parse(text: &[u8]) -> Option<Amount> {
        Amount::parse_plain(text)
            .or_else(|| Amount::parse_plain(Extended::parse(text)?.to_text().as_bytes()))
    }

    /// Reads `-12.5` and the like without rounding.
    fn parse_plain(text: &[u8]) -> Option<Amount> {
        let digits = text.strip_prefix(b"-").unwrap_or(text);
        let mut halves = digits.splitn(2, |byte| *byte == b'.');
        let (whole, fraction) = (halves.next()?, halves.next().unwrap_or_default());
        let padding = DECIMALS.checked_sub(fraction.len()).filter(|_| !whole.is_empty())?;
        let number = whole.iter().chain(fraction).try_fold(0u128, |number, byte| {
            number.checked_mul(10)?.checked_add(char::from(*byte).to_digit(10)?.into())
        })?;
        let units = number.checked_mul(10u128.pow(padding as u32))?;
        if digits.len() < text.len() {
            0i128.checked_sub_unsigned(units).map(Amount)
        } else {
            units.try_into().ok().map(Amount)
        }
    }

    /// The shortest text that [`Amount::parse`] reads as this amount.
    pub(crate) fn to_text(self) -> Vec<u8> {
        let (whole, fraction) = (self.0.unsigned_abs() / ONE, self.0.unsigned_abs() % ONE);
        let mut text = Vec::from(if self.0 < 0 { "-" } else { "" });
        text.extend_from_slice(itoa::Buffer::new().format(whole).as_bytes());
        if fraction > 0 {
            text.extend_from_slice(format!(".{fraction:017}").trim_end_matches('0').as_bytes());
        }
        text
    }

    /// The nearest score.
    pub(crate) fn to_score(self) -> f64 {
        base::number::parse_double(&self.to_text()).expect("an amount is a finite number")
    }

    pub(crate) fn has_room_for(self, other: Amount) -> bool {
        self.0.checked_add(other.0).is_some()
    }

    pub(crate) fn plus(self, other: Amount) -> Amount {
        Amount(self.0.wrapping_add(other.0))
    }

    pub(crate) fn minus(self, other: Amount) -> Amount {
        Amount(self.0.wrapping_sub(other.0))
    }
}

impl From<i64> for Amount {
    fn from(number: i64) -> Amount {
        Amount(i128::from(number) * ONE.cast_signed())
    }
}

impl Field<'_> for Amount {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Amount> {
        i128::take(input).map(Amount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_become_canonical() {
        let cases = [
            ("3.0", Some("3")),
            ("-0", Some("0")),
            ("-.5", Some("-0.5")),
            ("5.0e3", Some("5000")),
            ("0.000000000000000001", Some("0")),
            ("1e22", None),
            ("inf", None),
            ("1.2.3", None),
            ("-", None),
            ("", None),
        ];
        for (text, expected) in cases {
            let canonical = Amount::parse(text.as_bytes()).map(Amount::to_text);
            assert_eq!(canonical.as_deref(), expected.map(str::as_bytes), "{text}");
        }
    }

    #[test]
    fn every_amount_survives_as_text_and_as_bytes() {
        for amount in [i128::MIN, i128::MIN + 1, -1, 0, 1, i128::MAX].map(Amount) {
            assert_eq!(Amount::parse(&amount.to_text()), Some(amount));
            let mut bytes = Vec::new();
            amount.put(&mut bytes);
            assert_eq!(Amount::take(&mut &bytes[..]), Some(amount));
        }
    }
}
