//! Copies libraries of functions.
//!
//! Invariants
//! - A library that cannot be loaded is left out. Only a lost connection is an error.
//! - A library is removed only if it is a copy whose original is gone, or if a library of the sending side needs the name of
//!   one of its functions.
//! - With a filter, other applications use the instance too. Their libraries are neither replaced nor removed.

use std::collections::BTreeSet;

use api::KeyFilter;
use wire::resp::response::Response;

use super::server::at;
use super::side::{Master, Side};

/// The most names that [`Libraries`] keeps.
const COPIED_COUNT_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Library {
    pub(super) name: String,
    pub(super) code: Vec<u8>,
    /// In lower case, because Redis ignores the case of these names.
    functions: BTreeSet<String>,
}

impl Library {
    /// Whether one server cannot have both libraries.
    pub(super) fn conflicts_with(&self, other: &Library) -> bool {
        self.code != other.code
            && (self.name == other.name || !self.functions.is_disjoint(&other.functions))
    }
}

/// Remembers which libraries of the instance are copies. It outlives a session.
#[derive(Debug, Default)]
pub(super) struct Libraries {
    /// The names of the libraries that were equal on both sides once.
    copied: BTreeSet<String>,
    /// Those of them that this process has loaded. Another application may own the others.
    loaded: BTreeSet<String>,
}

impl Libraries {
    /// Loads each library on the masters that lack it, and removes the copies of deleted libraries.
    pub(super) fn copy(
        &mut self,
        from: &mut Side,
        to: &mut Side,
        filter: &KeyFilter,
    ) -> Result<(), String> {
        let Some(wanted) = list(from)? else { return Ok(()) };
        let is_gone = |name: &String| wanted.iter().all(|it| it.name != *name);
        for master in &mut to.masters {
            for name in self.loaded.iter().filter(|name| is_gone(name)) {
                master
                    .connection
                    .call(&["FUNCTION", "DELETE", name])
                    .map_err(at(&master.address))?;
            }
            let mut present = of_master(master)?.unwrap_or_default();
            for library in &wanted {
                let rivals = Vec::from_iter(present.iter().filter(|it| it.conflicts_with(library)));
                let own =
                    rivals.iter().find(|it| !filter.is_all() && !self.copied.contains(&it.name));
                let is_there = present.iter().any(|it| it.code == library.code);
                let refusal = match own {
                    Some(own) => Some(format!("the instance keeps its own library {}", own.name)),
                    None if is_there => None,
                    None => replace(master, &rivals, library)?,
                };
                if let Some(why) = refusal {
                    tracing::warn!(library = library.name, why, "a library is not copied");
                    continue;
                }
                present.retain(|it| !it.conflicts_with(library));
                if self.copied.len() < COPIED_COUNT_MAX {
                    self.copied.insert(library.name.clone());
                    self.loaded.extend((!is_there).then(|| library.name.clone()));
                }
            }
        }
        self.loaded.retain(|name| !is_gone(name));
        Ok(())
    }
}

/// Loads `library` in the place of `rivals`. Returns the master's refusal, after which the rivals are loaded again.
fn replace(
    master: &mut Master,
    rivals: &[&Library],
    library: &Library,
) -> Result<Option<String>, String> {
    let mut call = |words: &[&[u8]]| match master.connection.call(words) {
        Ok(Response::Error(why)) => Ok(Some(why)),
        reply => reply.map(|_| None).map_err(at(&master.address)),
    };
    let load: [&[u8]; 4] = [b"FUNCTION", b"LOAD", b"REPLACE", &library.code];
    match call(&load)? {
        Some(why) if why.contains("already exists") => {}
        refusal => return Ok(refusal),
    }
    for rival in rivals {
        call(&[b"FUNCTION", b"DELETE", rival.name.as_bytes()])?;
    }
    let refusal = call(&load)?;
    for rival in rivals.iter().filter(|_| refusal.is_some()) {
        call(&[b"FUNCTION", b"LOAD", &rival.code])?;
    }
    Ok(refusal)
}

/// The libraries of the first master that has slots.
pub(super) fn list(side: &mut Side) -> Result<Option<Vec<Library>>, String> {
    side.masters.iter_mut().find(|it| !it.slots.is_empty()).map_or(Ok(None), of_master)
}

/// `None`: the server does not list libraries. Redis before 7 has none.
pub(super) fn of_master(master: &mut Master) -> Result<Option<Vec<Library>>, String> {
    let reply =
        master.connection.call(&["FUNCTION", "LIST", "WITHCODE"]).map_err(at(&master.address))?;
    let Response::Array(libraries) = reply else { return Ok(None) };
    let text = |item: &Response, field| {
        Some(String::from_utf8_lossy(item.get(field)?.as_bytes()?).into_owned())
    };
    let library = |item: &Response| {
        let Response::Array(functions) = item.get("functions")? else { return None };
        let functions = functions.iter().filter_map(|it| text(it, "name"));
        Some(Library {
            name: text(item, "library_name")?,
            code: item.get("library_code")?.as_bytes()?.to_vec(),
            functions: functions.map(|name| name.to_ascii_lowercase()).collect(),
        })
    };
    Ok(Some(libraries.iter().filter_map(library).collect()))
}
