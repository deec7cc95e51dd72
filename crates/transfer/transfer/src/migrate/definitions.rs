//! The libraries of functions, the search indexes and the aliases of a server, as one set.
//!
//! Migrations, imports and restores of keys compare such sets, and name each difference.
//! [`libraries`] and [`indexes`] copy the parts for a migration.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use api::KeyFilter;
use search::Definition;

use super::indexes::{self, Listing};
use super::libraries;
use super::read::shortened;
use super::server::at;
use super::side::{Command, Master, Side, command, first_error};
use crate::keys::{Running, link};

/// The most differences that are named.
const NAMED_COUNT_MAX: usize = 20;

#[derive(Debug, Default)]
pub(super) struct Definitions {
    /// The code of each library, by name. `None`: the server does not list libraries.
    libraries: Option<BTreeMap<Vec<u8>, Vec<u8>>>,
    search: Listing,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Kind {
    Library,
    Index,
    Alias,
}

/// One library, index or alias. Indexes sort before their aliases.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Name {
    kind: Kind,
    db: u16,
    name: Vec<u8>,
}

/// How a copy differs from its original.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Difference {
    /// With the command that adds it, if Pollux can hold it.
    Missing(Option<Command>),
    Changed,
    Extra,
}

pub(super) type Differences = BTreeMap<Name, Difference>;

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Library => "library",
            Kind::Index => "search index",
            Kind::Alias => "alias",
        };
        write!(f, "the {kind} {:.60}", self.name.escape_ascii().to_string())?;
        if self.db == 0 { Ok(()) } else { write!(f, " of database {}", self.db) }
    }
}

impl Definitions {
    pub(super) fn of_master(
        master: &mut Master,
        dbs: &BTreeSet<u16>,
        filter: &KeyFilter,
    ) -> Result<Definitions, String> {
        let libraries = libraries::of_master(master)?
            .map(|all| all.into_iter().map(|it| (it.name.into_bytes(), it.code)).collect());
        Ok(Definitions { libraries, search: indexes::of_master(master, dbs.clone(), filter)? })
    }

    fn of_store(store: &store::Store, filter: &KeyFilter) -> Definitions {
        let mut search = Listing::default();
        for (db, name, definition) in store.indexes().filter(|(db, ..)| filter.has_db(*db)) {
            let place = (db, name.to_vec());
            match Definition::decode(&definition.bytes) {
                Definition::Index(words, _) => {
                    _ = search.definitions.insert(place, Ok(command(&words)))
                }
                Definition::Alias(index) => _ = search.aliases.insert(place, index.to_vec()),
            }
        }
        let libraries = store.libraries().iter().map(|(name, code)| (name.to_vec(), code.to_vec()));
        Definitions { libraries: Some(libraries.collect()), search }
    }

    /// What the original does not show is not compared.
    pub(super) fn differences(&self, copy: &Definitions) -> Differences {
        let mut all = Differences::new();
        let mut note = |kind, (db, name): &(u16, Vec<u8>), difference| {
            all.insert(Name { kind, db: *db, name: name.clone() }, difference);
        };
        if let Some(libraries) = &self.libraries {
            let copies = copy.libraries.clone().unwrap_or_default();
            for name in libraries.keys().chain(copies.keys()) {
                let difference = match (libraries.get(name), copies.get(name)) {
                    (code, copy) if code == copy => continue,
                    (Some(code), None) => {
                        Difference::Missing(Some(command(&[b"FUNCTION", b"LOAD", code])))
                    }
                    (Some(_), Some(_)) => Difference::Changed,
                    (None, _) => Difference::Extra,
                };
                note(Kind::Library, &(0, name.clone()), difference);
            }
        }
        let (own, copy) = (&self.search, &copy.search);
        if own.is_refused || copy.is_refused {
            return all;
        }
        for place in own.definitions.keys().chain(copy.definitions.keys()) {
            let create =
                |words: &Command| [command(&[b"FT.CREATE", &place.1]), words.clone()].concat();
            let difference = match (own.definitions.get(place), copy.definitions.get(place)) {
                (Some(Ok(words)), _) if copy.has_index(place, words) => continue,
                (Some(words), None) => Difference::Missing(words.as_ref().ok().map(create)),
                (Some(_), Some(_)) => Difference::Changed,
                (None, _) => Difference::Extra,
            };
            note(Kind::Index, place, difference);
        }
        let aliases = own.aliases.keys().chain(copy.aliases.keys());
        for place in aliases.filter(|_| !own.hides_aliases && !copy.hides_aliases) {
            let difference = match (own.aliases.get(place), copy.aliases.get(place)) {
                (index, copy) if index == copy => continue,
                (Some(index), None) => {
                    Difference::Missing(Some(command(&[b"FT.ALIASADD", &place.1, index])))
                }
                (Some(_), Some(_)) => Difference::Changed,
                (None, _) => Difference::Extra,
            };
            note(Kind::Alias, place, difference);
        }
        all
    }
}

/// Compares each receiving master with the first sending master. With a filter, other applications own the extra definitions.
pub(super) fn compare(
    from: &mut Side,
    to: &mut Side,
    filter: &KeyFilter,
) -> Result<Differences, String> {
    let (dbs, mut all) = (&from.dbs() | &to.dbs(), Differences::new());
    let Some(first) = from.masters.iter_mut().find(|it| !it.slots.is_empty()) else {
        return Ok(all);
    };
    let original = Definitions::of_master(first, &dbs, filter)?;
    for master in to.masters.iter_mut().filter(|it| !it.slots.is_empty()) {
        all.extend(original.differences(&Definitions::of_master(master, &dbs, filter)?));
    }
    all.retain(|_, difference| filter.is_all() || *difference != Difference::Extra);
    Ok(all)
}

/// The commands that add the missing indexes and aliases, each with its database.
pub(super) fn index_additions(differences: &Differences) -> Vec<(u16, Command)> {
    let addition = |(name, difference): (&Name, &Difference)| match difference {
        Difference::Missing(words) => Some((name.db, words.clone()?)),
        Difference::Changed | Difference::Extra => None,
    };
    differences.iter().filter(|(name, _)| name.kind != Kind::Library).filter_map(addition).collect()
}

/// One sentence for each difference. `side` has the copies.
pub(super) fn describe(differences: &Differences, side: &str) -> Vec<String> {
    bounded(differences.iter().map(|(name, difference)| match difference {
        Difference::Missing(_) => format!("the {side} lacks {name}"),
        Difference::Changed => format!("the {side} has another definition of {name}"),
        Difference::Extra => format!("only the {side} has {name}"),
    }))
}

pub(super) fn bounded(mut texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut first = Vec::from_iter(texts.by_ref().take(NAMED_COUNT_MAX));
    first.extend(
        Some(texts.count()).filter(|it| *it > 0).map(|it| format!("{it} more definitions")),
    );
    first
}

/// For a restore of keys: compares the masters with the definitions of `past`, and returns the warnings.
/// `adds`: the definitions that are gone come back. No definition is changed or removed.
pub(crate) fn restore_definitions(
    past: &store::Store,
    running: Running<'_>,
    db: Option<u16>,
    (adds, is_dry): (bool, bool),
) -> Result<Vec<String>, String> {
    let filter = KeyFilter { dbs: Vec::from_iter(db), ..KeyFilter::default() };
    let then = Definitions::of_store(past, &filter);
    let dbs = past.indexes().map(|(db, ..)| db).collect();
    let mut notes = BTreeMap::new();
    for node in running.masters {
        let access = (running.cluster, running.access);
        let (connection, _) = link::connect(node, access, &[], &Arc::default())?;
        let mut master = Master::new(node.node.to_string(), node.slots.clone(), connection);
        master.info = master.connection.info().map_err(at(&master.address))?;
        for (name, difference) in
            then.differences(&Definitions::of_master(&mut master, &dbs, &filter)?)
        {
            let note = match difference {
                Difference::Missing(_) if adds && is_dry => "would come back, too".to_owned(),
                Difference::Missing(Some(words)) if adds => {
                    master.select(name.db)?;
                    let reply = master.connection.call(&words).map_err(at(&master.address))?;
                    match first_error(&[reply]) {
                        Some(why) => format!("is gone, and cannot come back: {}", shortened(why)),
                        None if notes.contains_key(&name) => continue,
                        None => "is back, too".to_owned(),
                    }
                }
                Difference::Missing(_) => {
                    "is gone. A restore with --keys '*' brings it back".to_owned()
                }
                Difference::Changed => "has changed since then, and stays as it is".to_owned(),
                Difference::Extra => continue,
            };
            notes.insert(name, note);
        }
    }
    Ok(bounded(notes.iter().map(|(name, note)| format!("{name} {note}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry has a kind, a name, and a value.
    fn definitions(entries: &[[&str; 3]]) -> Definitions {
        let (mut libraries, mut search) = (BTreeMap::new(), Listing::default());
        for [kind, name, value] in entries.iter().map(|it| it.map(str::as_bytes)) {
            let (place, schema) = ((0, name.to_vec()), command(&[b"SCHEMA", value, b"TAG"]));
            match kind {
                b"library" => _ = libraries.insert(place.1, value.to_vec()),
                b"index" => _ = search.definitions.insert(place, Ok(schema)),
                _ => _ = search.aliases.insert(place, value.to_vec()),
            }
        }
        Definitions { libraries: Some(libraries), search }
    }

    #[test]
    fn each_kind_of_definition_is_compared() {
        for (kind, text) in [("library", "library"), ("index", "search index"), ("alias", "alias")]
        {
            let original = definitions(&[[kind, "a", "1"], [kind, "b", "1"], [kind, "c", "1"]]);
            let copy = definitions(&[[kind, "b", "1"], [kind, "c", "2"], [kind, "d", "1"]]);
            let differences = original.differences(&copy);
            let expect = [
                format!("the copy lacks the {text} a"),
                format!("the copy has another definition of the {text} c"),
                format!("only the copy has the {text} d"),
            ];
            assert_eq!(describe(&differences, "copy"), expect);
            assert_eq!(index_additions(&differences).len(), usize::from(kind != "library"));
            let search = Listing { is_refused: true, ..Listing::default() };
            assert!(Definitions { libraries: None, search }.differences(&copy).is_empty());
        }
    }
}
