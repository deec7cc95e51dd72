//! Names of keys for people: any bytes as text on one line.

/// What is kept of a name, bytes.
pub(super) const BYTES_MAX: usize = 128;

/// The part of a key that is kept: all of it, unless it is long. No character is cut.
pub(super) fn kept(key: &[u8]) -> &[u8] {
    if key.len() <= BYTES_MAX {
        return key;
    }
    let begins = |at: &usize| key[*at] & 0b1100_0000 != 0b1000_0000;
    let end = (BYTES_MAX - 3..=BYTES_MAX).rev().find(begins).unwrap_or(BYTES_MAX);
    &key[..end]
}

/// Text as it is, but for `\\`, `\n`, `\u{7f}` and the like; `\xff` for bytes that are no text. `length`: that of the whole name, of
/// which `kept` may be the beginning.
pub(super) fn text(kept: &[u8], length: usize) -> String {
    let mut text = String::with_capacity(kept.len());
    for chunk in kept.utf8_chunks() {
        let escaped = chunk.valid().escape_debug().to_string();
        text.push_str(&escaped.replace("\\'", "'").replace("\\\"", "\""));
        chunk.invalid().iter().for_each(|byte| text.push_str(&format!("\\x{byte:02x}")));
    }
    if kept.len() < length {
        text.push_str(&format!("...({length} bytes)"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_can_be_read() {
        let check = |key: &[u8], expect: &str| assert_eq!(text(kept(key), key.len()), expect);
        check("user:Jörg".as_bytes(), "user:Jörg");
        check(br#"{"it's":1}"#, r#"{"it's":1}"#);
        check(b"a\\\n\x7f\xff\xc3", r"a\\\n\u{7f}\xff\xc3");
        check("x".repeat(128).as_bytes(), &"x".repeat(128));
        let long = format!("{}ü{}", "x".repeat(127), "y".repeat(70));
        check(long.as_bytes(), &format!("{}...(199 bytes)", "x".repeat(127)));
    }
}
