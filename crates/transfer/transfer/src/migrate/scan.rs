//! Lists all selected keys of both sides. The receiving side comes first, because removing its extra keys makes room.

use api::KeyFilter;
use serde::{Deserialize, Serialize};
use wire::resp::response::Response;

use super::Halt;
use super::side::{Master, Side};

/// Keys that are read or written at a time.
pub(super) const BATCH_KEYS: usize = 256;
/// The scan of a database may take a page for each key, and this many more. Redis passes 2,560 empty buckets in a page.
const SPARE_PAGES_MAX: u64 = 100_000;

/// One database of one master.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Part {
    is_copy: bool,
    master: usize,
    db: u16,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Scan {
    /// The present part is the last.
    parts: Vec<Part>,
    cursor: u64,
    /// The pages that were read of the present part.
    pages: u64,
    seen: u64,
    total: u64,
}

#[derive(Debug)]
pub(super) struct Page {
    /// The keys are those of the receiving side.
    pub(super) is_copy: bool,
    pub(super) db: u16,
    pub(super) keys: Vec<Vec<u8>>,
}

impl Scan {
    /// Later databases are not scanned: the feeds name their keys.
    pub(super) fn new(from: &mut Side, to: &mut Side, filter: &KeyFilter) -> Result<Scan, String> {
        let mut scan = Scan { parts: Vec::new(), cursor: 0, pages: 0, seen: 0, total: 0 };
        for (is_copy, side) in [(false, from), (true, to)] {
            side.refresh()?;
            for (master, Master { info, .. }) in side.masters.iter().enumerate() {
                for database in info.databases().filter(|it| filter.has_db(it.db)) {
                    scan.parts.push(Part { is_copy, master, db: database.db });
                    scan.total = scan.total.saturating_add(database.keys);
                }
            }
        }
        Ok(scan)
    }

    /// Lists only the receiving side. `None`: that side has no keys.
    pub(super) fn of_copies(mut self) -> Option<Scan> {
        self.parts.retain(|part| part.is_copy);
        (!self.parts.is_empty()).then_some(self)
    }

    /// Lists only the sending side.
    pub(super) fn of_originals(mut self) -> Scan {
        self.parts.retain(|part| !part.is_copy);
        self
    }

    pub(super) fn percent(&self) -> u8 {
        (self.seen.saturating_mul(100) / self.total.max(1)).min(99) as u8
    }

    pub(super) fn next(
        &mut self,
        from: &mut Side,
        to: &mut Side,
        filter: &KeyFilter,
    ) -> Result<Option<Page>, Halt> {
        let Some(&Part { is_copy, master, db }) = self.parts.last() else { return Ok(None) };
        let master = if is_copy { to } else { from }.masters.get_mut(master);
        let master = master.ok_or_else(|| "the saved scan names an unknown master".to_owned())?;
        if self.pages.saturating_sub(self.total.max(master.info.keys())) >= SPARE_PAGES_MAX {
            return Err(Halt::Refused(format!(
                "{}: SCAN of database {db} has not ended after {} pages",
                master.address, self.pages
            )));
        }
        let (cursor, mut keys) = page(master, db, self.cursor)?;
        self.pages += 1;
        (self.cursor, self.seen) = (cursor, self.seen + keys.len() as u64);
        if cursor == 0 {
            self.parts.pop();
            self.pages = 0;
        }
        keys.retain(|key| filter.has_name(key));
        // SCAN may repeat a key.
        keys.sort_unstable();
        keys.dedup();
        Ok(Some(Page { is_copy, db, keys }))
    }
}

/// Returns the next cursor, and the keys.
pub(super) fn page(
    master: &mut Master,
    db: u16,
    cursor: u64,
) -> Result<(u64, Vec<Vec<u8>>), String> {
    if !master.select(db)? {
        return Err(format!("{} refuses to select its database {db}", master.address));
    }
    let reply = master.call(&["SCAN", &cursor.to_string(), "COUNT", &BATCH_KEYS.to_string()])?;
    if let Response::Array(reply) = reply
        && let [Response::Bulk(cursor), Response::Array(keys)] = &reply[..]
        && let Ok(cursor) = String::from_utf8_lossy(cursor).parse()
    {
        return Ok((
            cursor,
            keys.iter().filter_map(Response::as_bytes).map(<[u8]>::to_vec).collect(),
        ));
    }
    Err(format!("{}: the reply to SCAN is not understood", master.address))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base::SlotSet;

    use super::*;
    use crate::keys::link::tests::with_replies;

    #[test]
    fn an_endless_cursor_is_refused() {
        let replies = "+db0:keys=2,expires=0\r\n".repeat(2) + &"*2\r\n$1\r\n7\r\n*0\r\n".repeat(3);
        let (_server, connection) = with_replies(&replies);
        let masters = vec![Master::new("old".to_owned(), SlotSet::all(), connection)];
        let [mut from, mut to] =
            [masters, Vec::new()].map(|it| Side::new(it, &Arc::default()).unwrap());
        let filter = KeyFilter::default();
        let mut scan =
            Scan { pages: SPARE_PAGES_MAX, ..Scan::new(&mut from, &mut to, &filter).unwrap() };
        let pages = [(); 3].map(|()| scan.next(&mut from, &mut to, &filter));
        assert!(matches!(pages, [Ok(Some(_)), Ok(Some(_)), Err(Halt::Refused(_))]), "{pages:?}");
    }
}
