//! Reads text files that users write, whichever editor or shell saved them.
//!
//! | saved with | result |
//! |---|---|
//! | a byte order mark, also at the start of a later line (joined files) | the mark is dropped |
//! | line ends of Windows or of old Macs | `\n` |
//! | UTF-16, as PowerShell writes it | UTF-8 |
//! | Latin-1 or another code page | [`decode`] keeps the bytes, so comments may have them; [`utf8`] refuses them |
//!
//! A code page is never guessed: a wrong guess would change a password in silence.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::{error, fmt};

/// Longest file, so that a device or an endless pipe does not fill the memory.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The byte order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// Why bytes are not text. No message repeats the bytes: they may be a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EncodingError {
    BrokenUtf16,
    Utf32,
    NotUtf8 { line: usize },
    Nul { line: usize },
}

impl fmt::Display for EncodingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EncodingError::BrokenUtf16 => f.write_str("the text is incomplete or damaged UTF-16"),
            EncodingError::Utf32 => f.write_str("the text is UTF-32"),
            EncodingError::NotUtf8 { line } => {
                write!(f, "line {line} is not UTF-8, perhaps Latin-1")
            }
            EncodingError::Nul { line } => write!(f, "line {line} has NUL bytes, perhaps UTF-16"),
        }?;
        f.write_str(": save the file as UTF-8")
    }
}

impl error::Error for EncodingError {}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// The [decoded](decode) bytes of a file.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    Ok(decode(&read_raw(File::open(path)?)?)?)
}

/// The text of a file in which every line must be text.
pub fn read_to_string(path: &Path) -> io::Result<String> {
    Ok(utf8(&read(path)?)?.to_owned())
}

/// All bytes of a file or pipe, not yet decoded.
pub fn read_raw(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        let text = format!("a text file may have at most {} MiB", FILE_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// The bytes without byte order marks, with `\n` as line end, and converted to UTF-8 if they are UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Vec<u8>, EncodingError> {
    let converted = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(EncodingError::Utf32),
        // Without a mark, UTF-16 shows in the first character, if that is ASCII or Latin-1.
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => Some(from_utf16(bytes, u16::from_le_bytes)?),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => Some(from_utf16(bytes, u16::from_be_bytes)?),
        _ => None,
    };
    let bytes = converted.as_ref().map_or(bytes, String::as_bytes);
    let end = if bytes.contains(&b'\n') { b'\n' } else { b'\r' };
    let mut text = Vec::with_capacity(bytes.len());
    for (index, mut line) in bytes.split(|byte| *byte == end).enumerate() {
        while let Some(rest) = line.strip_prefix(MARK).or_else(|| line.strip_suffix(b"\r")) {
            line = rest;
        }
        text.extend((index > 0).then_some(b'\n'));
        text.extend_from_slice(line);
    }
    Ok(text)
}

/// The lines of decoded bytes, without their ends.
pub fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.strip_suffix(b"\n").unwrap_or(text).split(|byte| *byte == b'\n')
}

/// Decoded bytes as text.
pub fn utf8(text: &[u8]) -> Result<&str, EncodingError> {
    let line = |at: usize| text[..at].split(|byte| *byte == b'\n').count();
    if let Some(at) = text.iter().position(|byte| *byte == 0) {
        return Err(EncodingError::Nul { line: line(at) });
    }
    str::from_utf8(text).map_err(|error| EncodingError::NotUtf8 { line: line(error.valid_up_to()) })
}

/// The first line of bytes that are not yet decoded, with its blanks: a password, a token or an address.
pub fn first_line(bytes: &[u8]) -> Result<String, EncodingError> {
    utf8(lines(&decode(bytes)?).next().unwrap_or_default()).map(str::to_owned)
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or(EncodingError::BrokenUtf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn every_editor_saves_the_same_text() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let text = "p\u{e4}ss \u{1f511} \n\nmore\n";
        for mark in ["", "\u{feff}", "\u{feff}\u{feff}"] {
            for end in ["\n", "\r\n", "\r", "\r\r\n"] {
                let saved = format!("{mark}{}", text.replace('\n', end));
                let (little, big) =
                    (utf16(&saved, u16::to_le_bytes), utf16(&saved, u16::to_be_bytes));
                for bytes in [saved.into_bytes(), little, big] {
                    std::fs::write(&path, &bytes).unwrap();
                    assert_eq!(read_to_string(&path).unwrap(), text, "{bytes:?}");
                    assert_eq!(first_line(&bytes).unwrap(), "p\u{e4}ss \u{1f511} ", "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn joined_files_lose_each_mark() {
        assert_eq!(decode("\u{feff}a\r\n\u{feff}b".as_bytes()).unwrap(), b"a\nb");
    }

    #[test]
    fn a_code_page_is_kept_or_refused_but_never_guessed() {
        let latin_1 = b"secret\r\n# B\xfcro\r\n";
        let text = decode(latin_1).unwrap();
        assert_eq!(lines(&text).collect::<Vec<_>>(), [&b"secret"[..], b"# B\xfcro"]);
        assert_eq!(utf8(&text), Err(EncodingError::NotUtf8 { line: 2 }));
        assert_eq!(first_line(latin_1).unwrap(), "secret");
        assert_eq!(first_line(b"p\xe4ss"), Err(EncodingError::NotUtf8 { line: 1 }));
    }

    #[test]
    fn an_error_names_the_cause() {
        assert_eq!(decode(b"\xff\xfea"), Err(EncodingError::BrokenUtf16));
        assert_eq!(decode(b"\xff\xfe\x00\xd8"), Err(EncodingError::BrokenUtf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(EncodingError::Utf32));
        // `>>` of PowerShell appends UTF-16 to any file.
        assert_eq!(utf8(b"a=1\nb\0=\x002\0"), Err(EncodingError::Nul { line: 2 }));
    }
}
