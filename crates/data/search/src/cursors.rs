//! The cursors of FT.AGGREGATE. A cursor holds its remaining rows, so later writes do not change these rows.

use std::collections::HashMap;

use base::UnixMs;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use crate::aggregate::Rows;
use crate::reply::write_rows;
use crate::words::Words;
use crate::{ROWS_BYTES_MAX, Result, error};

const CURSORS_MAX: usize = 1024;
/// The executor writes the pages, so a page ends at this size even before its COUNT.
const PAGE_BYTES_MAX: usize = 4 << 20;
const NOT_FOUND: ErrorReply = ErrorReply::new("ERR Cursor not found");

#[derive(Debug, Default)]
pub struct Cursors(HashMap<u64, Cursor>);

#[derive(Debug)]
struct Cursor {
    /// The serial of the index.
    index: u64,
    rows: Rows,
    until: UnixMs,
}

impl Cursors {
    /// Writes the first rows, and keeps the other rows. `random` becomes the id, which no other shard should have.
    pub fn open(
        &mut self,
        index: u64,
        rows: Rows,
        (random, now): (u64, UnixMs),
        reply: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        self.expire(now);
        let held: usize = self.0.values().map(|cursor| cursor.rows.bytes).sum();
        if self.0.len() >= CURSORS_MAX || held > 0 && held + rows.bytes > ROWS_BYTES_MAX {
            return Err(error(
                "too many cursors are open. Read cursors to their ends, or use FT.CURSOR DEL",
            ));
        }
        // JavaScript and Lua keep 53 bits.
        self.write_next(
            (random >> 11).max(1),
            Cursor { index, rows, until: now },
            None,
            now,
            reply,
        );
        Ok(())
    }

    /// `words`: `id [COUNT count]`.
    pub fn read(
        &mut self,
        index: u64,
        words: &[&[u8]],
        now: UnixMs,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        let mut options = Words(&words[1..]);
        let count = options
            .eat("COUNT")
            .then(|| options.count("COUNT", 0..=i64::MAX as usize))
            .transpose()?;
        if !options.is_empty() {
            return options.unknown();
        }
        let (id, cursor) = self.take(index, words[0], now)?;
        self.write_next(id, cursor, count.filter(|count| *count > 0), now, reply);
        Ok(())
    }

    pub fn delete(&mut self, index: u64, id: &[u8], now: UnixMs) -> Result<()> {
        self.take(index, id, now).map(drop)
    }

    pub fn expire(&mut self, now: UnixMs) {
        self.0.retain(|_, cursor| cursor.until > now);
    }

    fn take(&mut self, index: u64, id: &[u8], now: UnixMs) -> Result<(u64, Cursor)> {
        let id = Words(&[id]).count("the cursor", 0..=i64::MAX as usize)? as u64;
        self.0
            .get(&id)
            .filter(|cursor| cursor.index == index && cursor.until > now)
            .ok_or(NOT_FOUND)?;
        self.0.remove_entry(&id).ok_or(NOT_FOUND)
    }

    fn write_next(
        &mut self,
        id: u64,
        mut cursor: Cursor,
        count: Option<usize>,
        now: UnixMs,
        reply: &mut ReplyWriter<'_>,
    ) {
        let (options, rows) = (cursor.rows.cursor.unwrap_or_default(), &mut cursor.rows.rows);
        let (count, mut next, mut bytes) = (count.unwrap_or(options.count), Vec::new(), 0);
        while let Some(row) = rows.pop_if(|_| next.len() < count && bytes < PAGE_BYTES_MAX) {
            bytes += row.bytes();
            next.push(row);
        }
        let has_more = !rows.is_empty();
        reply.array(2);
        write_rows(cursor.rows.total, &next, reply);
        reply.count(if has_more { id as usize } else { 0 });
        if has_more {
            cursor.rows.bytes -= bytes;
            self.0.insert(id, Cursor { until: now.plus_ms(options.idle_ms), ..cursor });
        }
    }
}
