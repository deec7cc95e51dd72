//! Replies: what a command says, in the protocol that the client speaks.
//!
//! Source of the forms: the RESP3 specification and the replies of redis-server.

use std::borrow::Cow;
use std::fmt;

use base::RedisVersion;
use base::access::Refusal;
use base::buffer::Shared;

/// From this length on, a bulk string reserves its space at once.
const LONG_BULK_BYTES: usize = 4096;

/// Protocol version of a connection; chosen with HELLO.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    #[default]
    Resp2,
    Resp3,
}

/// The client's mistake, in Redis' exact words, code first: `ERR syntax error`.
/// The error of a script may have bytes that are not UTF-8.
#[derive(Clone, PartialEq, Eq)]
pub struct ErrorReply(Cow<'static, [u8]>);

impl ErrorReply {
    pub const fn new(text: &'static str) -> ErrorReply {
        ErrorReply(Cow::Borrowed(text.as_bytes()))
    }

    pub fn from_bytes(bytes: Vec<u8>) -> ErrorReply {
        ErrorReply(Cow::Owned(bytes))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The error as text. Bytes that are not UTF-8 are replaced.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.0)
    }

    pub const SYNTAX: ErrorReply = ErrorReply::new("ERR syntax error");
    pub const WRONG_TYPE: ErrorReply =
        ErrorReply::new("WRONGTYPE Operation against a key holding the wrong kind of value");
    pub const NOT_AN_INTEGER: ErrorReply =
        ErrorReply::new("ERR value is not an integer or out of range");
    pub const NOT_A_FLOAT: ErrorReply = ErrorReply::new("ERR value is not a valid float");
    pub const NO_SUCH_KEY: ErrorReply = ErrorReply::new("ERR no such key");
    pub const INDEX_OUT_OF_RANGE: ErrorReply = ErrorReply::new("ERR index out of range");
    pub const DB_OUT_OF_RANGE: ErrorReply = ErrorReply::new("ERR DB index is out of range");
    pub const NOT_LOGGED_IN: ErrorReply = ErrorReply::new("NOAUTH Authentication required.");
    pub const WRONG_PASSWORD: ErrorReply =
        ErrorReply::new("WRONGPASS invalid username-password pair or user is disabled.");
    pub const NO_PASSWORD_SET: ErrorReply = ErrorReply::new(
        "ERR AUTH <password> called without any password configured for the default user. \
         Are you sure your configuration is correct?",
    );
    pub const TOO_MANY_CLIENTS: ErrorReply = ErrorReply::new("ERR max number of clients reached");
    /// What a client of another machine hears where no password protects the data.
    pub const PROTECTED: ErrorReply = ErrorReply::new(
        "DENIED Pollux runs in protected mode and has no password: it takes connections of its own machine \
         only. Set requirepass, or switch protected-mode off if no stranger can reach the port.",
    );

    /// What a client hears that may not connect, or not log in. The first text is that of managed services.
    pub const fn refused(why: Refusal) -> ErrorReply {
        ErrorReply::new(match why {
            Refusal::Network => "ERR illegal address",
            Refusal::Rate => {
                "ERR too many new connections from this address, try again in a second"
            }
            Refusal::Failures => {
                "ERR too many wrong passwords from this address, try again in a minute"
            }
            Refusal::Unauthenticated => {
                "ERR too many clients of this address have not authenticated"
            }
        })
    }

    /// Whether the code tells clients that nothing has run. Libraries repeat such a command by themselves: see `shouldRetry` in
    /// error.go of go-redis 9.
    pub fn invites_retry(&self) -> bool {
        const CODES: [&str; 6] =
            ["CLUSTERDOWN ", "LOADING ", "MASTERDOWN ", "NOREPLICAS ", "READONLY ", "TRYAGAIN "];
        let text = self.text();
        CODES.iter().any(|code| text.starts_with(code))
    }

    /// The error for a request of which another part may have written. A code that invites a retry is replaced.
    #[must_use]
    pub fn after_partial_write(self) -> ErrorReply {
        if !self.invites_retry() {
            return self;
        }
        let text = self.text();
        let reason = text.split_once(' ').map_or("", |(_, reason)| reason);
        format!(
            "ERR A part of the request may have been carried out. Another part failed: {reason}"
        )
        .into()
    }

    pub fn wrong_arity(command: &str) -> ErrorReply {
        format!("ERR wrong number of arguments for '{command}' command").into()
    }
}

impl From<String> for ErrorReply {
    fn from(text: String) -> ErrorReply {
        ErrorReply::from_bytes(text.into_bytes())
    }
}

impl fmt::Display for ErrorReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl fmt::Debug for ErrorReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ErrorReply").field(&self.text()).finish()
    }
}

impl std::error::Error for ErrorReply {}

/// The line that a client hears which is refused before it is let in.
pub fn refusal_line(why: Refusal) -> Vec<u8> {
    let mut line = Vec::new();
    ReplyWriter::new(&mut line, Protocol::Resp2).error(&ErrorReply::refused(why));
    line
}

/// Appends replies to a client's output.
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
    version: RedisVersion,
    /// See [`ReplyWriter::sharing`].
    shared: Option<&'a mut Option<Shared>>,
}

impl<'a> ReplyWriter<'a> {
    #[inline]
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> ReplyWriter<'a> {
        ReplyWriter { out, protocol, version: RedisVersion::BASELINE, shared: None }
    }

    #[inline]
    #[must_use]
    pub fn with_version(self, version: RedisVersion) -> ReplyWriter<'a> {
        ReplyWriter { version, ..self }
    }

    /// Lets [`ReplyWriter::last_bulk`] put its bytes into `shared`. The caller then sends them after the buffer, and a line break.
    #[inline]
    #[must_use]
    pub fn sharing(self, shared: &'a mut Option<Shared>) -> ReplyWriter<'a> {
        ReplyWriter { shared: Some(shared), ..self }
    }

    /// The release of Redis whose replies the client expects.
    #[inline]
    pub fn version(&self) -> RedisVersion {
        self.version
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Takes effect with the next reply (HELLO answers in the new version).
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// The bytes behind the writer: for a caller that measures, or takes back a half-written reply.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        self.out
    }

    #[inline]
    pub fn ok(&mut self) {
        self.out.extend_from_slice(b"+OK\r\n");
    }

    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// Line breaks inside the text become spaces, as they would end the reply.
    pub fn error(&mut self, error: &ErrorReply) {
        self.out.push(b'-');
        self.out.extend(error.0.iter().map(|&b| if matches!(b, b'\r' | b'\n') { b' ' } else { b }));
        self.out.extend_from_slice(b"\r\n");
    }

    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.number_line(b':', value);
    }

    /// A count or length.
    #[inline]
    pub fn count(&mut self, value: usize) {
        self.integer(i64::try_from(value).unwrap_or(i64::MAX));
    }

    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.header(b'$', bytes.len());
        if bytes.len() >= LONG_BULK_BYTES {
            // Otherwise the line break could make the buffer grow again, which copies the whole value.
            self.out.reserve(bytes.len() + 2);
        }
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// A bulk string that ends the reply. The bytes are not copied, if the writer is [sharing](ReplyWriter::sharing).
    pub fn last_bulk(&mut self, bytes: &Shared) {
        let Some(shared) = self.shared.take() else { return self.bulk(bytes) };
        self.header(b'$', bytes.len());
        *shared = Some(bytes.clone());
    }

    /// An integer as a bulk string (GET of an int-encoded value).
    pub fn bulk_integer(&mut self, value: i64) {
        let mut buffer = itoa::Buffer::new();
        self.bulk(buffer.format(value).as_bytes());
    }

    /// The missing value: `$-1` or `_`.
    #[inline]
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// The missing array: `*-1` or `_`.
    pub fn null_array(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A header; exactly `count` replies must follow.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.header(b'*', count);
    }

    /// `pairs` keys, each followed by its value; in RESP2 a flat array.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', pairs * 2),
            Protocol::Resp3 => self.header(b'%', pairs),
        }
    }

    pub fn set(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'~', count),
        }
    }

    /// Out-of-band data; in RESP2 an ordinary array.
    pub fn push(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'>', count),
        }
    }

    pub fn boolean(&mut self, value: bool) {
        match self.protocol {
            Protocol::Resp2 => self.integer(i64::from(value)),
            Protocol::Resp3 => {
                self.out.extend_from_slice(if value { b"#t\r\n" } else { b"#f\r\n" });
            }
        }
    }

    /// `text` is the number in Redis' form: a bulk string in RESP2, `,text` in RESP3.
    pub fn double_text(&mut self, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(b',', text),
        }
    }

    /// An integer of any size, as text: a bulk string in RESP2, `(text` in RESP3.
    pub fn big_number(&mut self, text: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b'(', text.as_bytes()),
        }
    }

    /// Text with a three-letter format (`txt`, `mkd`); plain bulk in RESP2.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', text.len() + 4);
                self.out.extend_from_slice(format.as_bytes());
                self.out.push(b':');
                self.out.extend_from_slice(text);
                self.out.extend_from_slice(b"\r\n");
            }
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.out.push(kind);
        self.out.extend_from_slice(text);
        self.out.extend_from_slice(b"\r\n");
    }

    #[inline]
    fn header(&mut self, kind: u8, count: usize) {
        self.number_line(kind, i64::try_from(count).unwrap_or(i64::MAX));
    }

    #[inline]
    fn number_line(&mut self, kind: u8, value: i64) {
        match u8::try_from(value) {
            Ok(digit @ 0..=9) => {
                self.out.extend_from_slice(&[kind, b'0' + digit, b'\r', b'\n']);
            }
            Ok(short @ 10..=99) => {
                let (tens, ones) = (b'0' + short / 10, b'0' + short % 10);
                self.out.extend_from_slice(&[kind, tens, ones, b'\r', b'\n']);
            }
            Ok(_) | Err(_) => self.long_number_line(kind, value),
        }
    }

    fn long_number_line(&mut self, kind: u8, value: i64) {
        let mut buffer = itoa::Buffer::new();
        self.line(kind, buffer.format(value).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(protocol: Protocol, write: impl Fn(&mut ReplyWriter<'_>), expect: &str) {
        let mut out = Vec::new();
        write(&mut ReplyWriter::new(&mut out, protocol));
        assert_eq!(String::from_utf8_lossy(&out), expect);
    }

    #[test]
    fn same_reply_in_both_protocols() {
        check(Protocol::Resp2, |w| w.null(), "$-1\r\n");
        check(Protocol::Resp3, |w| w.null(), "_\r\n");
        check(Protocol::Resp2, |w| w.map(2), "*4\r\n");
        check(Protocol::Resp3, |w| w.map(2), "%2\r\n");
        check(Protocol::Resp2, |w| w.double_text(b"1.5"), "$3\r\n1.5\r\n");
        check(Protocol::Resp3, |w| w.double_text(b"1.5"), ",1.5\r\n");
        check(Protocol::Resp3, |w| w.verbatim("txt", b"hi"), "=6\r\ntxt:hi\r\n");
    }

    #[test]
    fn a_long_value_does_not_double_the_buffer() {
        let mut out = Vec::new();
        ReplyWriter::new(&mut out, Protocol::Resp2).bulk(&vec![0; 1 << 20]);
        assert!(out.capacity() < out.len() * 3 / 2, "{}", out.capacity());
    }

    #[test]
    fn an_error_stays_on_its_line() {
        check(
            Protocol::Resp2,
            |w| w.error(&ErrorReply::from("ERR a\r\nb".to_owned())),
            "-ERR a  b\r\n",
        );
        check(Protocol::Resp2, |w| w.integer(i64::MIN), ":-9223372036854775808\r\n");
        for value in [-1, 0, 9, 10, 99, 100, 255, 256] {
            check(Protocol::Resp2, |w| w.integer(value), &format!(":{value}\r\n"));
        }
    }
}
