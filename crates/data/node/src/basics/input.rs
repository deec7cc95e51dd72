//! What one client has sent and the executor has parsed, until its commands have run.

use std::ops::Range;

use net::Token;
use wire::resp::request::ProtocolError;

/// Commands that one client may run per turn; the rest of its input waits for the next turn.
pub(crate) const CLIENT_COMMANDS_MAX: usize = 1024;

/// A shorter request arrives in a buffer that is used again, so the store copies its value.
const LONG_REQUEST_BYTES_MIN: usize = 64 << 10;

/// What one client has sent.
#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) token: Token,
    /// The database that is selected when the first of its requests runs.
    pub(crate) db: u16,
    pub(crate) bytes: Vec<u8>,
    /// Bytes at the front that are done with.
    pub(crate) consumed: usize,
    /// Bytes at the front that are complete requests; empty ones, which nobody runs, included. The parser is behind them.
    pub(crate) parsed: usize,
    /// Which of the batch's requests are in here.
    pub(crate) requests: Range<usize>,
    /// What stands behind the last request.
    pub(crate) rest: Rest,
    /// Inline requests as they came, with their places: the parser removes quotes in place, and what does not run now is
    /// parsed again.
    pub(crate) quoted: Vec<(usize, Vec<u8>)>,
}

/// How the parsing of an input ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rest {
    /// Nothing, or the beginning of a request of which this many bytes are there.
    Partial(usize),
    /// More requests than one turn runs.
    More,
    Broken(ProtocolError),
}

impl Input {
    /// Whether the bytes are one long request and nothing else, so that the store can keep them.
    #[inline]
    pub(crate) fn is_one_long_request(&self) -> bool {
        self.parsed >= LONG_REQUEST_BYTES_MIN
            && self.parsed == self.bytes.len()
            && self.requests.len() == 1
            && self.quoted.is_empty()
    }

    /// Takes the bytes out: nothing of them runs in this batch, and they will be parsed again.
    pub(crate) fn withdraw(&mut self) -> Vec<u8> {
        (self.requests, self.parsed, self.rest) = (0..0, 0, Rest::Partial(0));
        self.take_bytes()
    }

    /// Takes the bytes out. Those that are not consumed can be parsed again.
    pub(crate) fn take_bytes(&mut self) -> Vec<u8> {
        for (start, line) in self.quoted.drain(..).filter(|(start, _)| *start >= self.consumed) {
            self.bytes[start..start + line.len()].copy_from_slice(&line);
        }
        std::mem::take(&mut self.bytes)
    }
}
