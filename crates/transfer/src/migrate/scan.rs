//! Lists all selected keys of both sides. The receiving side comes first, because removing its extra keys makes room.

use api::KeyFilter;
use serde::{Deserialize, Serialize};
use wire::resp::response::Response;

use super::side::{Master, Side};

/// Keys that are read or written at a time.
pub(super) const BATCH_KEYS: usize = 256;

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
        let mut scan = Scan { parts: Vec::new(), cursor: 0, seen: 0, total: 0 };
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

    pub(super) fn percent(&self) -> u8 {
        (self.seen.saturating_mul(100) / self.total.max(1)).min(99) as u8
    }

    pub(super) fn next(
        &mut self,
        from: &mut Side,
        to: &mut Side,
        filter: &KeyFilter,
    ) -> Result<Option<Page>, String> {
        let Some(&Part { is_copy, master, db }) = self.parts.last() else { return Ok(None) };
        let master = if is_copy { to } else { from }.masters.get_mut(master);
        let (cursor, mut keys) =
            page(master.ok_or("the saved scan names an unknown master")?, db, self.cursor)?;
        (self.cursor, self.seen) = (cursor, self.seen + keys.len() as u64);
        if cursor == 0 {
            self.parts.pop();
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
