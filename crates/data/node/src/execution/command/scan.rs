//! What SCAN, HSCAN, SSCAN and ZSCAN have in common: cursor, MATCH and COUNT.

use std::fmt::Display;

use base::glob;
use base::number::parse_cursor;
use wire::listpack::{Element, TextBuffer};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::{Args, Stop};

pub(crate) const INVALID_CURSOR: ErrorReply = ErrorReply::new("ERR invalid cursor");

const COUNT_DEFAULT: usize = 10;
/// Calls of the table per element asked for, so that a sparse table cannot hold up the executor
/// (Redis: ten times the count).
const CALLS_PER_ELEMENT: usize = 10;

/// Arguments of a scan.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    pub(crate) cursor: u64,
    pub(crate) pattern: Option<&'a [u8]>,
    pub(crate) count: usize,
    /// The reply leaves out values or scores.
    pub(crate) is_names_only: bool,
}

impl<'a> Scan<'a> {
    /// `cursor [MATCH pattern] [COUNT count]` from argument `at` to the end.
    pub(crate) fn parse(args: &Args<'a>, at: usize) -> Result<Scan<'a>, Stop> {
        Scan::parse_with(args, at, None, |_| false)
    }

    /// The same with the option `names_only`. `takes` gets the position of any other option, which has one argument.
    pub(crate) fn parse_with(
        args: &Args<'a>,
        at: usize,
        names_only: Option<&str>,
        takes: impl FnMut(usize) -> bool,
    ) -> Result<Scan<'a>, Stop> {
        Scan::parse_options(cursor(args.key(at))?, args, at + 1, names_only, takes)
    }

    /// The same for the arguments after the cursor.
    pub(crate) fn parse_options(
        cursor: u64,
        args: &Args<'a>,
        mut at: usize,
        names_only: Option<&str>,
        mut takes: impl FnMut(usize) -> bool,
    ) -> Result<Scan<'a>, Stop> {
        let mut scan = Scan { cursor, pattern: None, count: COUNT_DEFAULT, is_names_only: false };
        while at < args.len() {
            if names_only.is_some_and(|option| args.is(at, option)) {
                (scan.is_names_only, at) = (true, at + 1);
                continue;
            }
            if at + 1 == args.len() {
                return Err(ErrorReply::SYNTAX.into());
            }
            if args.is(at, "MATCH") {
                // The one pattern that also the empty text passes.
                scan.pattern = Some(args.key(at + 1)).filter(|pattern| *pattern != b"*");
            } else if args.is(at, "COUNT") {
                scan.count = match usize::try_from(args.int(at + 1)?) {
                    Ok(0) | Err(_) => return Err(ErrorReply::SYNTAX.into()),
                    Ok(count) => count,
                };
            } else if !takes(at) {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 2;
        }
        Ok(scan)
    }

    /// Whether an element passes the pattern.
    pub(crate) fn takes(&self, element: Element<'_>) -> bool {
        self.pattern.is_none_or(|pattern| {
            glob::matches(pattern, element.text(&mut TextBuffer::default()), false)
        })
    }

    /// Calls `step` (cursor in, cursor out, elements visited) until enough was visited; returns the
    /// cursor for the client.
    pub(crate) fn run(&self, mut step: impl FnMut(u64) -> (u64, usize)) -> u64 {
        let (mut cursor, mut visited) = (self.cursor, 0);
        for _ in 0..self.count.saturating_mul(CALLS_PER_ELEMENT) {
            let (next, more) = step(cursor);
            (cursor, visited) = (next, visited + more);
            if cursor == 0 || visited >= self.count {
                break;
            }
        }
        cursor
    }
}

/// A cursor as any earlier reply gave it, or not: any number is one.
pub(crate) fn cursor(text: &[u8]) -> Result<u64, Stop> {
    parse_cursor(text).ok_or(Stop::Error(INVALID_CURSOR))
}

/// The elements of a scan's reply, whose number is not known before the end.
#[derive(Debug)]
pub(crate) struct Body {
    bytes: Vec<u8>,
    protocol: Protocol,
    count: usize,
}

impl Body {
    pub(crate) fn new(protocol: Protocol) -> Body {
        Body { bytes: Vec::new(), protocol, count: 0 }
    }

    /// Adds what `write` replies: one element.
    pub(crate) fn add(&mut self, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        write(&mut ReplyWriter::new(&mut self.bytes, self.protocol));
        self.count += 1;
    }

    /// Writes the whole reply.
    pub(crate) fn finish(self, reply: &mut ReplyWriter<'_>, cursor: impl Display) {
        reply.array(2);
        reply.bulk(cursor.to_string().as_bytes());
        reply.array(self.count);
        reply.buffer().extend_from_slice(&self.bytes);
    }
}

/// The reply where there is nothing to scan.
pub(crate) fn reply_nothing(reply: &mut ReplyWriter<'_>) {
    Body::new(reply.protocol()).finish(reply, 0);
}
