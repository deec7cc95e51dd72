//! The handshake of a replica with its master, and the transfer of an image.

use crate::Connection;

/// The largest offset at which a stream may begin. The rest is room for the stream's bytes.
const OFFSET_MAX: u64 = u64::MAX / 2;
const ID_DIGITS: usize = 40;
/// The length of the mark after an image of unknown length.
const MARK_BYTES: usize = 40;

/// A master of Pollux sends a command that a replica may not know inside this script, which ignores the error.
pub const TRY: &[u8] = b"redis.pcall(ARGV[1],KEYS[1],unpack(ARGV,2))";

/// Names the formats that this replica reads. A master ignores or refuses the words that it does not know.
pub fn announce(connection: &mut Connection) -> Result<(), String> {
    connection.say(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    // Valkey sends hashes with deadlines of fields only to a replica that names a version which has them.
    connection.say(&["REPLCONF", "version", "9.0.0"]).map(drop)
}

/// A reply that accepts PSYNC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    Continue { id: Option<String> },
    Full { id: String, offset: u64 },
}

impl Answer {
    /// `None`: a refusal, or a malformed ID. The ID is checked because the replica adopts it.
    pub fn of(line: &str) -> Option<Answer> {
        let mut words = line.split_ascii_whitespace();
        match words.next()? {
            "+CONTINUE" => {
                let id = words.next();
                id.is_none_or(is_id).then(|| Answer::Continue { id: id.map(str::to_owned) })
            }
            "+FULLRESYNC" => {
                let id = words.next().filter(|id| is_id(id))?.to_owned();
                let offset = words.next()?.parse().ok().filter(|offset| *offset <= OFFSET_MAX)?;
                Some(Answer::Full { id, offset })
            }
            _ => None,
        }
    }
}

/// How the image after [`Answer::Full`] ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Framing {
    Length(u64),
    /// After this mark, the master is silent until the replica acknowledges.
    Mark(Vec<u8>),
}

impl Framing {
    pub fn read(master: &mut Connection) -> Result<Framing, String> {
        let header = master.line()?;
        let Some(length) = header.strip_prefix('$') else {
            return Err(format!("the master sends '{header}' instead of an image"));
        };
        match length.strip_prefix("EOF:") {
            Some(mark) if mark.len() == MARK_BYTES => Ok(Framing::Mark(mark.into())),
            _ => {
                length.parse().map(Framing::Length).map_err(|_| format!("'{header}' is no length"))
            }
        }
    }

    /// Hands the bytes of the image to `take`. The stream follows in the connection.
    pub fn receive(
        mut self,
        master: &mut Connection,
        take: &mut dyn FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        loop {
            let input = master.unread();
            let (count, trailer) = match &mut self {
                Framing::Length(missing) => {
                    let count = usize::try_from(*missing).unwrap_or(usize::MAX).min(input.len());
                    *missing -= count as u64;
                    (count, (*missing == 0).then_some(0))
                }
                // The last bytes may be the beginning of the mark.
                Framing::Mark(mark) => (
                    input.len().saturating_sub(MARK_BYTES),
                    input.ends_with(mark).then_some(MARK_BYTES),
                ),
            };
            take(&input[..count])?;
            input.drain(..count + trailer.unwrap_or(0));
            if trailer.is_some() {
                return Ok(());
            }
            master.fill()?;
        }
    }
}

/// Whether a word is the ID of a history: 40 hexadecimal digits.
pub fn is_id(word: &str) -> bool {
    word.len() == ID_DIGITS && word.bytes().all(|digit| digit.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_history_that_has_a_proper_name_is_followed() {
        let id = "0123456789abcdefABCD0123456789abcdefABCD";
        let full = |offset: u64| Some(Answer::Full { id: id.to_owned(), offset });
        assert_eq!(Answer::of(&format!("+FULLRESYNC {id} 17")), full(17));
        assert_eq!(Answer::of(&format!("+FULLRESYNC {id} {OFFSET_MAX}")), full(OFFSET_MAX));
        assert_eq!(Answer::of("+CONTINUE"), Some(Answer::Continue { id: None }));
        let named = Answer::Continue { id: Some(id.to_owned()) };
        assert_eq!(Answer::of(&format!("+CONTINUE {id}")), Some(named));
        for wrong in ["x", &id[1..], &format!("{id}0"), &id.replace('0', "g"), &"0".repeat(60_000)]
        {
            assert_eq!(Answer::of(&format!("+FULLRESYNC {wrong} 17")), None);
            assert_eq!(Answer::of(&format!("+CONTINUE {wrong}")), None);
        }
        for wrong in ["", "+OK", "+FULLRESYNC", &format!("+FULLRESYNC {id}")] {
            assert_eq!(Answer::of(wrong), None);
        }
        assert_eq!(Answer::of(&format!("+FULLRESYNC {id} {}", OFFSET_MAX + 1)), None);
    }
}
