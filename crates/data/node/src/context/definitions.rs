//! Copies functions, indexes and aliases to a master that lacks them: a region that joins, or the replacement of a lost shard.
//!
//! Invariant: such a copy replaces no definition of this shard.

use std::ops::Range;

use protocol::global::Definition;
use search::DEFINITIONS_MAX;
use wire::effect::Effect;

use crate::context::script::library::{CLIENT_TIME, Functions};
use crate::data::keyspace::Keyspace;

/// All definitions of the shard, as JSON.
pub(crate) fn encode(keys: &Keyspace) -> Vec<u8> {
    let libraries = keys.store().libraries().iter().map(|(name, code)| (None, name, code));
    let indexes = keys.store().indexes().map(|(db, name, it)| (Some(db), name, &*it.bytes));
    let all = libraries.chain(indexes);
    let all =
        all.map(|(db, name, bytes)| Definition { db, name: name.into(), bytes: bytes.into() });
    serde_json::to_vec(&Vec::from_iter(all)).expect("definitions are plain data")
}

/// Whether the library is new here, and can run beside the others.
fn admits_library(keys: &Keyspace, functions: &mut Functions, library: &Definition) -> bool {
    let libraries = keys.store().libraries();
    if libraries.get(&library.name).is_some() {
        return false;
    }
    functions.follow(libraries, keys.store().graveyard());
    functions.prepare(&library.bytes, None, CLIENT_TIME).is_ok_and(|it| *it.name == *library.name)
}

/// Whether the index or alias is new here, and as FT.CREATE or FT.ALIASADD would have stored it.
fn admits_index(keys: &Keyspace, db: u16, Definition { name, bytes, .. }: &Definition) -> bool {
    if !keys.takes_indexes || db >= keys.databases() {
        return false;
    }
    let own = keys.store().db(db).indexes();
    own.len() < DEFINITIONS_MAX
        && !own.contains_key(name.as_slice())
        && search::Definition::alias_target(bytes).is_none_or(|index| own.contains_key(index))
        && search::Definition::decode(bytes).encode(name).is_ok_and(|again| again == *bytes)
}

/// Adds what the shard lacks of a result of [`encode`]. The caller may write to the log.
/// A definition that the shard cannot take is left out, and the verifier of regions names it.
pub(crate) fn add(
    json: &[u8],
    keys: &mut Keyspace,
    functions: &mut Functions,
) -> serde_json::Result<()> {
    let mut all: Vec<Definition> = serde_json::from_slice(json)?;
    all.sort_by_key(|it| search::Definition::alias_target(&it.bytes).is_some());
    for one in all {
        let (name, bytes) = (one.name.as_slice(), one.bytes.as_slice());
        let effect = match one.db {
            None if admits_library(keys, functions, &one) => {
                Effect::FunctionLoad { name, code: bytes }
            }
            Some(db) if admits_index(keys, db, &one) => {
                Effect::IndexSet { name, definition: bytes }
            }
            _ => continue,
        };
        keys.begin_command();
        let applied = keys.apply_unheard(one.db.unwrap_or(0), &effect);
        keys.end_command();
        applied.expect("a definition is no write of a shared key");
    }
    Ok(())
}

impl Keyspace {
    /// Whether a client repeats a definition that a region has already. `db` is `None` for a library.
    ///
    /// That is no error: deployments create their definitions in each region, and a join may have brought them before.
    pub(crate) fn repeats_in_region(&self, db: Option<u16>, name: &[u8], bytes: &[u8]) -> bool {
        let own = match db {
            None => self.store().libraries().get(name),
            Some(db) => self.store().db(db).indexes().get(name).map(|it| &*it.bytes),
        };
        self.is_global() && own == Some(bytes)
    }

    /// Removes all functions, indexes and aliases of a shard that has no clients.
    pub(crate) fn drop_definitions_unseen(&mut self) {
        if !self.store().libraries().is_empty() {
            self.apply_unseen(0, &Effect::FunctionFlush).expect("a flush fits any data");
        }
        self.drop_indexes_unseen(0..self.databases());
    }

    /// Removes the indexes and aliases of these databases from a shard that has no clients.
    pub(crate) fn drop_indexes_unseen(&mut self, dbs: Range<u16>) {
        for db in dbs {
            for name in &Vec::from_iter(self.store().db(db).indexes().keys().cloned()) {
                let dropped = self.apply_unseen(db, &Effect::IndexDelete { name });
                dropped.expect("a deletion fits any data");
            }
        }
    }
}
