//! Copies libraries of functions.

use std::collections::BTreeSet;

use wire::resp::response::Response;

use super::server::at;
use super::side::{Master, Side};

/// Loads each library on the masters that lack it. No library is removed.
pub(super) fn copy(from: &mut Side, to: &mut Side) -> Result<(), String> {
    let wanted = of_side(from)?;
    for master in &mut to.masters {
        for code in wanted.difference(&of_master(master)?) {
            master.call(&[b"FUNCTION".as_slice(), b"LOAD", b"REPLACE", code])?;
        }
    }
    Ok(())
}

/// The code of the libraries of the first master that has slots.
pub(super) fn of_side(side: &mut Side) -> Result<BTreeSet<Vec<u8>>, String> {
    side.masters.iter_mut().find(|it| !it.slots.is_empty()).map_or(Ok(BTreeSet::new()), of_master)
}

fn of_master(master: &mut Master) -> Result<BTreeSet<Vec<u8>>, String> {
    let reply =
        master.connection.call(&["FUNCTION", "LIST", "WITHCODE"]).map_err(at(&master.address))?;
    // Redis before 7 has no functions.
    let Response::Array(libraries) = reply else { return Ok(BTreeSet::new()) };
    Ok(libraries
        .iter()
        .filter_map(|it| Some(it.get("library_code")?.as_bytes()?.to_vec()))
        .collect())
}
