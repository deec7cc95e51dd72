//! Percent-encoded text, as in URLs: `a%20b` is `a b`.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::hex;

/// Everything except the unreserved characters of RFC 3986, and `@`, which means nothing in a path or a query.
const IN_QUERY: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'+');

/// The text as one segment of a path. No encoding hides `.` and `..` from the parsers of URLs: callers must refuse these two.
pub fn encode_segment(text: &str) -> String {
    utf8_percent_encode(text, IN_PATH).to_string()
}

/// The text as a value in a query.
pub fn encode_value(text: &str) -> String {
    utf8_percent_encode(text, IN_QUERY).to_string()
}

/// The bytes that the text stands for. `None`: two hexadecimal digits must follow each `%`.
///
/// `+` is itself. In the query of a URL it is a space: replace it first.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = text.bytes();
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => hex::digit(bytes.next()?)? << 4 | hex::digit(bytes.next()?)?,
            other => other,
        });
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_can_be_encoded() {
        let cases: [(&str, &[u8]); 6] = [
            ("", b""),
            ("shop", b"shop"),
            ("a%00%ffb%20c+d%2B%c3%A9=", b"a\0\xffb c+d+\xc3\xa9="),
            ("%25", b"%"),
            ("%2541", b"%41"),
            ("ä", "ä".as_bytes()),
        ];
        for (text, expect) in cases {
            assert_eq!(decode(text).as_deref(), Some(expect), "{text}");
        }
    }

    #[test]
    fn encoded_text_is_decoded_exactly() {
        assert_eq!(encode_segment("a+b@c.de/ö?#%"), "a+b@c.de%2F%C3%B6%3F%23%25");
        assert_eq!(encode_value("a+b &c="), "a%2Bb%20%26c%3D");
        let all: String = ('\0'..='\u{200}').collect();
        for encoded in [encode_segment(&all), encode_value(&all)] {
            assert_eq!(decode(&encoded).unwrap(), all.as_bytes());
        }
    }

    #[test]
    fn two_digits_follow_each_percent_sign() {
        for wrong in ["%", "100%", "%4", "%g0", "%0g", "%+1", "% 1", "%%41", "%ä"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
