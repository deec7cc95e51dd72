//! Replies of shards, read in place: what is passed on is copied as it came.

use base::number::parse_i64;
use wire::resp::reply::ErrorReply;

/// A shard has not sent what belongs to its command.
pub(super) const UNEXPECTED: ErrorReply = ErrorReply::new("ERR a shard sent an unexpected reply");

/// Clients of a proxy know no slots. In these words Redis tells others that it is worth another try.
const MOVING: ErrorReply =
    ErrorReply::new("TRYAGAIN Multiple keys request during rehashing of slot");

/// What stands at the front of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Piece<'a> {
    Integer(i64),
    /// A string of any kind, or the text of a double.
    Text(&'a [u8]),
    Null,
    /// An array, set or map, with the number of replies in it: two for each pair of a map.
    Group(usize),
}

/// Replies that are still to be read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a>(pub(crate) &'a [u8]);

impl<'a> Raw<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next piece. An error reply of the shard is the error, wherever it stands.
    pub(super) fn piece(&mut self) -> Result<Piece<'a>, ErrorReply> {
        let end = self.0.windows(2).position(|pair| pair == b"\r\n").ok_or(UNEXPECTED)?;
        let (line, rest) = (&self.0[..end], &self.0[end + 2..]);
        let (&kind, text) = line.split_first().ok_or(UNEXPECTED)?;
        self.0 = rest;
        Ok(match kind {
            b':' => Piece::Integer(parse_i64(text).ok_or(UNEXPECTED)?),
            b'+' | b',' | b'#' | b'(' => Piece::Text(text),
            b'$' => self.sized(text)?.map_or(Piece::Null, Piece::Text),
            b'=' => {
                // The text begins with its format: `txt:`.
                let text = self.sized(text)?.and_then(|text| text.get(4..));
                Piece::Text(text.ok_or(UNEXPECTED)?)
            }
            b'_' => Piece::Null,
            b'*' | b'~' | b'>' => length(text)?.map_or(Piece::Null, Piece::Group),
            b'%' => {
                let count = length(text)?.and_then(|pairs| pairs.checked_mul(2));
                Piece::Group(count.ok_or(UNEXPECTED)?)
            }
            b'-' => return Err(error(text)),
            b'!' => return Err(error(self.sized(text)?.ok_or(UNEXPECTED)?)),
            _ => return Err(UNEXPECTED),
        })
    }

    /// The bytes behind a length line; `None` for the length -1.
    fn sized(&mut self, line: &[u8]) -> Result<Option<&'a [u8]>, ErrorReply> {
        let Some(length) = length(line)? else { return Ok(None) };
        let (body, rest) = self.0.split_at_checked(length).ok_or(UNEXPECTED)?;
        self.0 = rest.get(2..).ok_or(UNEXPECTED)?;
        Ok(Some(body))
    }

    /// The bytes of the next `count` replies, with all that is in them.
    pub(super) fn replies(&mut self, count: usize) -> Result<&'a [u8], ErrorReply> {
        let all = self.0;
        let mut missing = count;
        while missing > 0 {
            missing -= 1;
            if let Piece::Group(inside) = self.piece()? {
                missing = missing.checked_add(inside).ok_or(UNEXPECTED)?;
            }
        }
        Ok(&all[..all.len() - self.0.len()])
    }

    /// The header of a group.
    pub(crate) fn group(&mut self) -> Result<usize, ErrorReply> {
        match self.piece()? {
            Piece::Group(count) => Ok(count),
            Piece::Integer(_) | Piece::Text(_) | Piece::Null => Err(UNEXPECTED),
        }
    }

    pub(crate) fn text(&mut self) -> Result<&'a [u8], ErrorReply> {
        match self.piece()? {
            Piece::Text(text) => Ok(text),
            Piece::Integer(_) | Piece::Group(_) | Piece::Null => Err(UNEXPECTED),
        }
    }

    pub(crate) fn integer(&mut self) -> Result<i64, ErrorReply> {
        match self.piece()? {
            Piece::Integer(value) => Ok(value),
            Piece::Text(_) | Piece::Group(_) | Piece::Null => Err(UNEXPECTED),
        }
    }

    /// A group of texts.
    pub(crate) fn texts(&mut self) -> Result<Vec<&'a [u8]>, ErrorReply> {
        let count = self.group()?;
        let mut texts = Vec::new();
        for _ in 0..count {
            texts.push(self.text()?);
        }
        Ok(texts)
    }
}

/// The first error in any of the replies.
pub(super) fn check_all(replies: &[Vec<u8>]) -> Result<(), ErrorReply> {
    for bytes in replies {
        let mut raw = Raw(bytes);
        while !raw.is_empty() {
            raw.piece()?;
        }
    }
    Ok(())
}

fn error(text: &[u8]) -> ErrorReply {
    if text.starts_with(b"MOVED ") || text.starts_with(b"ASK ") {
        return MOVING;
    }
    String::from_utf8_lossy(text).into_owned().into()
}

/// A length or count; `None` for -1, the null of RESP2.
fn length(text: &[u8]) -> Result<Option<usize>, ErrorReply> {
    match parse_i64(text) {
        Some(-1) => Ok(None),
        number => {
            let length = number.and_then(|number| usize::try_from(number).ok());
            length.map(Some).ok_or(UNEXPECTED)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_both_protocols() {
        let check = |bytes: &[u8], expect: Result<Piece<'_>, ErrorReply>| {
            assert_eq!(Raw(bytes).piece(), expect, "{}", bytes.escape_ascii());
        };
        check(b":-5\r\n", Ok(Piece::Integer(-5)));
        check(b"$2\r\n\r\n\r\n", Ok(Piece::Text(b"\r\n")));
        check(b"=6\r\ntxt:hi\r\n", Ok(Piece::Text(b"hi")));
        check(b",1.5\r\n", Ok(Piece::Text(b"1.5")));
        for null in ["$-1\r\n", "*-1\r\n", "_\r\n"] {
            check(null.as_bytes(), Ok(Piece::Null));
        }
        for group in ["*4\r\n", "~4\r\n", "%2\r\n"] {
            check(group.as_bytes(), Ok(Piece::Group(4)));
        }
        check(b"-ERR no\r\n", Err(ErrorReply::new("ERR no")));
        check(b"-MOVED 5 h:1\r\n", Err(MOVING));
        for wrong in ["", "\r\n", ":x\r\n", "$5\r\nabc\r\n", "$-2\r\n", "=2\r\nab\r\n", "?\r\n"] {
            check(wrong.as_bytes(), Err(UNEXPECTED));
        }
    }

    #[test]
    fn whole_replies_are_cut_out() {
        let mut raw = Raw(b"*2\r\n:1\r\n%1\r\n+a\r\n*0\r\n$1\r\nb\r\n:7\r\n");
        assert_eq!(raw.replies(1), Ok(b"*2\r\n:1\r\n%1\r\n+a\r\n*0\r\n".as_slice()));
        assert_eq!(raw.replies(2), Ok(b"$1\r\nb\r\n:7\r\n".as_slice()));
        assert!(raw.is_empty());
        assert_eq!(Raw(b"*9223372036854775807\r\n:1\r\n").replies(1), Err(UNEXPECTED));
    }
}
