//! The cursors of FT.AGGREGATE.
//!
//! If the rows come in the order of their keys, a cursor holds its command and a **position**: each page is a new query that
//! begins after the last key. After other steps, such as GROUPBY or SORTBY, a cursor holds its remaining rows.

use std::collections::HashMap;

use base::UnixMs;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use crate::aggregate::{CursorOptions, RESUME, Rows};
use crate::reply::write_rows;
use crate::value::Fields;
use crate::words::Words;
use crate::{ROWS_BYTES_MAX, Result, error};

pub(crate) const CURSORS_MAX: usize = 1024;
/// The executor writes the pages of held rows, so such a page ends at this size even before its COUNT.
const PAGE_BYTES_MAX: usize = 4 << 20;
const NOT_FOUND: ErrorReply = ErrorReply::new("ERR Cursor not found");

#[derive(Debug, Default)]
pub struct Cursors(HashMap<u64, Cursor>);

/// What a cursor must keep after a command with WITHCURSOR.
#[derive(Debug)]
pub struct Rest {
    id: u64,
    options: CursorOptions,
    source: Source,
    bytes: usize,
}

#[derive(Debug)]
enum Source {
    /// The next row is the last row.
    Rows(Rows),
    /// `words` follow the name of the index.
    Position { words: Vec<Vec<u8>>, after: Vec<u8> },
    /// A later page of a position. `None`: that page was the last page.
    Moved(Option<Vec<u8>>),
}

#[derive(Debug)]
struct Cursor {
    /// See [`crate::Opened::id`].
    index: u64,
    rest: Rest,
    until: UnixMs,
}

/// An id that no other shard should have. JavaScript and Lua keep 53 bits.
pub(crate) fn new_id(random: u64) -> u64 {
    (random >> 11).max(1)
}

impl Rest {
    /// No page is written yet.
    pub(crate) fn of_rows(id: u64, options: CursorOptions, mut rows: Rows) -> Rest {
        rows.rows.reverse();
        Rest {
            id,
            options,
            bytes: rows.rows.iter().map(Fields::bytes).sum(),
            source: Source::Rows(rows),
        }
    }

    pub(crate) fn of_position(
        id: u64,
        options: CursorOptions,
        words: &[&[u8]],
        after: Vec<u8>,
    ) -> Rest {
        let bytes = words.iter().map(|word| size_of::<Vec<u8>>() + word.len()).sum();
        let words = words.iter().map(|word| word.to_vec()).collect();
        Rest { id, options, source: Source::Position { words, after }, bytes }
    }

    pub(crate) fn of_later_page(id: u64, options: CursorOptions, after: Option<Vec<u8>>) -> Rest {
        Rest { id, options, source: Source::Moved(after), bytes: 0 }
    }
}

impl Cursors {
    /// Opens, moves or closes a cursor. For held rows, this also writes the first page.
    pub fn keep(
        &mut self,
        index: u64,
        rest: Rest,
        now: UnixMs,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        let (id, until) = (rest.id, now.plus_ms(rest.options.idle_ms));
        if let Source::Moved(next) = rest.source {
            let cursor =
                self.0.get_mut(&id).filter(|cursor| cursor.index == index).ok_or(NOT_FOUND)?;
            match (&mut cursor.rest.source, next) {
                (Source::Position { after, .. }, Some(next)) => {
                    (*after, cursor.until) = (next, until)
                }
                _ => _ = self.0.remove(&id),
            }
            return Ok(());
        }
        self.expire(now);
        let held: usize = self.0.values().map(|cursor| cursor.rest.bytes).sum();
        if self.0.len() >= CURSORS_MAX || held > 0 && held + rest.bytes > ROWS_BYTES_MAX {
            return Err(error(
                "too many cursors are open. Read cursors to their ends, or use FT.CURSOR DEL",
            ));
        }
        self.0.insert(id, Cursor { index, rest, until });
        self.write_page(id, 0, reply);
        Ok(())
    }

    /// `words`: `id [COUNT count]`. Writes a page of held rows. For a position, returns the arguments of the FT.AGGREGATE that
    /// gives the page, from the query on.
    pub fn read(
        &mut self,
        index: u64,
        words: &[&[u8]],
        now: UnixMs,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        let mut options = Words(&words[1..]);
        let count =
            if options.eat("COUNT") { options.count("COUNT", 0..=i64::MAX as usize)? } else { 0 };
        if !options.is_empty() {
            return options.unknown();
        }
        let Cursor { rest, until, .. } = self.find(index, words[0], now)?;
        let id = rest.id;
        *until = now.plus_ms(rest.options.idle_ms);
        if let Source::Position { words, after } = &rest.source {
            let resume =
                [RESUME.into(), id.to_string().into(), count.to_string().into(), after.clone()];
            return Ok(Some(words.iter().cloned().chain(resume).collect()));
        }
        self.write_page(id, count, reply);
        Ok(None)
    }

    pub fn delete(&mut self, index: u64, id: &[u8], now: UnixMs) -> Result<()> {
        let id = self.find(index, id, now)?.rest.id;
        self.0.remove(&id);
        Ok(())
    }

    pub fn expire(&mut self, now: UnixMs) {
        self.0.retain(|_, cursor| cursor.until > now);
    }

    /// The number of all cursors, and of those of one index.
    pub fn counts(&self, index: u64) -> [usize; 2] {
        [self.0.len(), self.0.values().filter(|cursor| cursor.index == index).count()]
    }

    fn find(&mut self, index: u64, id: &[u8], now: UnixMs) -> Result<&mut Cursor> {
        let id = Words(&[id]).count("the cursor", 0..=i64::MAX as usize)? as u64;
        self.0
            .get_mut(&id)
            .filter(|cursor| cursor.index == index && cursor.until > now)
            .ok_or(NOT_FOUND)
    }

    /// Does nothing unless the cursor holds rows. `count`: 0 is the COUNT of the cursor.
    fn write_page(&mut self, id: u64, count: usize, reply: &mut ReplyWriter<'_>) {
        let Some(Rest { source: Source::Rows(Rows { total, rows }), options, bytes: held, .. }) =
            self.0.get_mut(&id).map(|cursor| &mut cursor.rest)
        else {
            return;
        };
        let (count, mut page, mut bytes) =
            (if count == 0 { options.count } else { count }, Vec::new(), 0);
        while let Some(row) = rows.pop_if(|_| page.len() < count && bytes < PAGE_BYTES_MAX) {
            bytes += row.bytes();
            page.push(row);
        }
        *held -= bytes;
        write_page(*total, &page, (!rows.is_empty()).then_some(id), reply);
        if rows.is_empty() {
            self.0.remove(&id);
        }
    }
}

/// `id`: `None` after the last page.
pub(crate) fn write_page(
    total: u64,
    rows: &[Fields],
    id: Option<u64>,
    reply: &mut ReplyWriter<'_>,
) {
    reply.array(2);
    write_rows(total, rows, reply);
    reply.count(id.unwrap_or(0) as usize);
}
