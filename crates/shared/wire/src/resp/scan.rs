//! Where a reply ends, for whoever passes it on unread.
//!
//! ```text
//!   *3 CRLF  $1 CRLF a CRLF  *2 CRLF :1 CRLF :2 CRLF  +OK CRLF
//!   ^        ^               ^       ^       ^        ^
//!   3        2               3       2       1        0        values that are still to come
//! ```
//!
//! A value is one less to come, and brings as many as it holds. So nesting needs no stack, however deep it is.
//!
//! Invariants
//! - The result does not depend on how the bytes were split into reads, and no line is searched twice.
//! - Nothing is allocated. How long a reply may become is for the caller to decide: see [`ReplyScanner::expected`].

use base::number::parse_i64;

use super::request::short_number;

/// Longest number of a length or a count, its sign included.
const NUMBER_BYTES_MAX: usize = 20;

/// Bytes that are no reply. It is unknown where the next one would begin, so the connection is of no use any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ScanError {
    #[error("unknown kind of reply: byte {0:#04x}")]
    UnknownKind(u8),
    #[error("malformed length of a reply")]
    Length,
    #[error("a line of a reply does not end with CRLF")]
    LineEnd,
    #[error("a string of a reply is longer than it says")]
    StringEnd,
}

/// Looks for the end of the reply at the front of a buffer that grows.
#[derive(Clone, Debug)]
pub struct ReplyScanner {
    /// Everything before it is understood. Lies beyond what has come while a string is on its way.
    at: usize,
    /// Bytes from `at` on in which no line ends.
    searched: usize,
    /// Values still to come.
    missing: usize,
    /// A string ends at `at`.
    is_after_string: bool,
}

impl Default for ReplyScanner {
    fn default() -> ReplyScanner {
        ReplyScanner { at: 0, searched: 0, missing: 1, is_after_string: false }
    }
}

impl ReplyScanner {
    /// Bytes from the front that the reply has at least, as far as that is known.
    pub fn expected(&self) -> usize {
        self.at
    }

    /// Length of the reply at the front of `input`; `None`: it is cut off. After a length the next call begins a new reply, so
    /// these bytes must be gone from `input` by then; after `None` it must begin with the same bytes.
    #[inline]
    pub fn find_end(&mut self, input: &[u8]) -> Result<Option<usize>, ScanError> {
        loop {
            if self.at > input.len() {
                return Ok(None);
            }
            if self.is_after_string {
                if !input[..self.at].ends_with(b"\r\n") {
                    return Err(ScanError::StringEnd);
                }
                self.is_after_string = false;
            }
            if self.missing == 0 {
                let length = self.at;
                *self = ReplyScanner::default();
                return Ok(Some(length));
            }
            if !self.step(input)? {
                return Ok(None);
            }
        }
    }

    /// Understands the line at `at`. `false`: it is cut off.
    #[inline]
    fn step(&mut self, input: &[u8]) -> Result<bool, ScanError> {
        let Some(&kind) = input.get(self.at) else { return Ok(false) };
        match kind {
            b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => {
                let Some(next) = self.line_end(input)? else { return Ok(false) };
                self.pass(next, 0)
            }
            b'$' | b'=' | b'!' => {
                let Some((length, next)) = self.number_line(input)? else { return Ok(false) };
                let Some(length) = length else { return self.pass(next, 0) };
                self.is_after_string = true;
                let end = next.checked_add(length).and_then(|end| end.checked_add(2));
                self.pass(end.ok_or(ScanError::Length)?, 0)
            }
            b'*' | b'~' | b'>' => {
                let Some((count, next)) = self.number_line(input)? else { return Ok(false) };
                self.pass(next, count.unwrap_or(0))
            }
            b'%' => {
                let Some((pairs, next)) = self.number_line(input)? else { return Ok(false) };
                self.pass(next, doubled(pairs)?)
            }
            b'|' => {
                // Attributes stand before the value that they describe, and are none themselves.
                let Some((pairs, next)) = self.number_line(input)? else { return Ok(false) };
                self.pass(next, doubled(pairs)?.checked_add(1).ok_or(ScanError::Length)?)
            }
            other => Err(ScanError::UnknownKind(other)),
        }
    }

    /// One value is understood; it holds `more`.
    #[inline]
    fn pass(&mut self, next: usize, more: usize) -> Result<bool, ScanError> {
        self.at = next;
        self.searched = 0;
        self.missing = (self.missing - 1).checked_add(more).ok_or(ScanError::Length)?;
        Ok(true)
    }

    /// Where the line behind the one at `at` begins.
    #[inline]
    fn line_end(&mut self, input: &[u8]) -> Result<Option<usize>, ScanError> {
        let from = self.at + self.searched;
        let Some(found) = memchr::memchr(b'\r', &input[from..]) else {
            self.searched = input.len() - self.at;
            return Ok(None);
        };
        // The CR is found again if what must follow it is not there yet.
        self.searched += found;
        match input.get(from + found + 1) {
            None => Ok(None),
            Some(b'\n') => Ok(Some(from + found + 2)),
            Some(_) => Err(ScanError::LineEnd),
        }
    }

    /// The number of the line at `at`, and where the next line begins. The outer `None`: the line is cut off. The inner `None`: it
    /// is -1, the null of RESP2.
    #[inline]
    fn number_line(&mut self, input: &[u8]) -> Result<Option<(Option<usize>, usize)>, ScanError> {
        if let Some((number, next)) = short_number(input, self.at + 1) {
            return Ok(Some((usize::try_from(number).ok(), next)));
        }
        let Some(next) = self.line_end(input)? else {
            let is_long = self.searched > 1 + NUMBER_BYTES_MAX;
            return if is_long { Err(ScanError::Length) } else { Ok(None) };
        };
        match parse_i64(&input[self.at + 1..next - 2]) {
            Some(-1) => Ok(Some((None, next))),
            Some(number) => {
                let number = usize::try_from(number).map_err(|_| ScanError::Length)?;
                Ok(Some((Some(number), next)))
            }
            None => Err(ScanError::Length),
        }
    }
}

/// Values of so many pairs; a map cannot be null.
fn doubled(pairs: Option<usize>) -> Result<usize, ScanError> {
    pairs.and_then(|pairs| pairs.checked_mul(2)).ok_or(ScanError::Length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::reply::{Protocol, ReplyWriter};

    /// Each of them a whole reply.
    fn replies() -> Vec<Vec<u8>> {
        let plain: &[&[u8]] = &[
            b"+OK\r\n",
            b"+\r\n",
            b"-ERR no such key\r\n",
            b":-12\r\n",
            b"$-1\r\n",
            b"$0\r\n\r\n",
            b"$4\r\n\r\n\r\n\r\n",
            b"$12\r\nabcdefghijkl\r\n",
            b"*-1\r\n",
            b"*0\r\n",
            b"*2\r\n*0\r\n*1\r\n$1\r\na\r\n",
            b"_\r\n",
            b"#t\r\n",
            b",1.5\r\n",
            b"(123456789012345678901234567890\r\n",
            b"!6\r\nERR no\r\n",
            b"=6\r\ntxt:hi\r\n",
            b"~1\r\n+a\r\n",
            b">2\r\n+message\r\n%1\r\n+a\r\n:1\r\n",
            b"|1\r\n+ttl\r\n:3\r\n*1\r\n|1\r\n+a\r\n+b\r\n+c\r\n",
        ];
        let mut replies: Vec<Vec<u8>> = plain.iter().map(|reply| reply.to_vec()).collect();
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let mut out = Vec::new();
            let mut reply = ReplyWriter::new(&mut out, protocol);
            reply.map(2);
            reply.bulk(b"a");
            reply.double_text(b"1.5");
            reply.bulk(b"b");
            reply.array(2);
            reply.null();
            reply.bulk(&[b'x'; 300]);
            replies.push(out);
        }
        replies
    }

    #[test]
    fn the_end_is_found_wherever_the_reply_was_cut() {
        for reply in replies() {
            let text = reply.escape_ascii().to_string();
            let followed = [reply.as_slice(), b"+next\r\n"].concat();
            assert_eq!(
                ReplyScanner::default().find_end(&followed),
                Ok(Some(reply.len())),
                "{text}"
            );
            let mut bytewise = ReplyScanner::default();
            for cut in 0..reply.len() {
                let mut scanner = ReplyScanner::default();
                assert_eq!(scanner.find_end(&reply[..cut]), Ok(None), "{text} cut at {cut}");
                assert_eq!(scanner.find_end(&followed), Ok(Some(reply.len())), "{text} at {cut}");
                assert_eq!(bytewise.find_end(&reply[..cut]), Ok(None), "{text} up to {cut}");
            }
            assert_eq!(bytewise.find_end(&reply), Ok(Some(reply.len())), "{text}");
        }
    }

    #[test]
    fn replies_follow_each_other() {
        let (replies, mut scanner) = (replies(), ReplyScanner::default());
        let input = replies.concat();
        let mut at = 0;
        for reply in &replies {
            assert_eq!(scanner.find_end(&input[at..]), Ok(Some(reply.len())));
            at += reply.len();
        }
        assert_eq!(scanner.find_end(&input[at..]), Ok(None));
    }

    #[test]
    fn a_string_on_its_way_tells_its_length() {
        let mut scanner = ReplyScanner::default();
        assert_eq!(scanner.find_end(b"$1000000\r\nabc"), Ok(None));
        assert_eq!(scanner.expected(), b"$1000000\r\n".len() + 1_000_002);
    }

    #[test]
    fn what_is_no_reply_is_refused() {
        let check = |input: &[u8], expect: ScanError| {
            let text = input.escape_ascii();
            assert_eq!(ReplyScanner::default().find_end(input), Err(expect), "{text}");
        };
        check(b"GET a\r\n", ScanError::UnknownKind(b'G'));
        check(b"\r\n", ScanError::UnknownKind(b'\r'));
        check(b"*1\r\n?\r\n", ScanError::UnknownKind(b'?'));
        check(b"+a\rb\r\n", ScanError::LineEnd);
        check(b"$1\r\nabc\r\n", ScanError::StringEnd);
        for number in ["x", "", "-2", "01", "9223372036854775808", "18446744073709551615"] {
            for kind in ["$", "*", "%", "|"] {
                check(format!("{kind}{number}\r\n").as_bytes(), ScanError::Length);
            }
        }
        check(b"%-1\r\n", ScanError::Length);
        check(b"*9223372036854775807\r\n*9223372036854775807\r\n*9\r\n", ScanError::Length);
        check(&[b"$".as_slice(), &[b'1'; 40]].concat(), ScanError::Length);
    }

    #[test]
    fn nesting_needs_no_stack() {
        let deep = b"*1\r\n".repeat(1_000_000);
        let mut scanner = ReplyScanner::default();
        assert_eq!(scanner.find_end(&deep), Ok(None));
        let whole = [deep.as_slice(), b"+a\r\n"].concat();
        assert_eq!(scanner.find_end(&whole), Ok(Some(whole.len())));
    }
}
