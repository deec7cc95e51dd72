//! The handshake of a replica with its master.

use crate::Connection;

/// The largest offset at which a stream may begin. The rest is room for the stream's bytes.
const OFFSET_MAX: u64 = u64::MAX / 2;
const ID_DIGITS: usize = 40;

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
