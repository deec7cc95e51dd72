//! Copies the definitions and aliases of search indexes. A server has no command that returns a definition, so FT.INFO is read back.
//!
//! Source of the form of that reply: the page FT.INFO of Redis' manual. By its page FT.ALIASLIST, only Redis 8.10 and later list aliases.
//!
//! Invariants
//! - An index is copied with all options that FT.INFO shows, or is left out with the reason.
//! - With a filter, other applications use the instance too. Their indexes are neither replaced nor removed.
//! - An index that the instance already has with the same definition may be a copy from before a restart, or another application's.
//!   So that index is kept as it is, and only its aliases follow the source.

use std::collections::{BTreeMap, BTreeSet};

use api::KeyFilter;
use remote::Info;
use search::{Schema, TextRules};
use wire::resp::response::Response;

use super::read::shortened;
use super::server::at;
use super::side::{Master, Side};

/// The entries of `index_definition` that say nothing.
const DEFAULTS: [(&str, &str); 4] = [
    ("language_field", "__language"),
    ("score_field", "__score"),
    ("payload_field", "__payload"),
    ("indexes_all", "false"),
];

/// The error of FT.CREATE contains these words if the name is taken.
const EXISTS: &str = "already exists";

type Words = Vec<Vec<u8>>;
/// A database, and a name in that database.
type Place = (u16, Vec<u8>);

/// The indexes of a server.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The words of FT.CREATE after the name, or the reason why the instance cannot have the index.
    pub(super) definitions: BTreeMap<Place, Result<Words, String>>,
    /// The name of the index of each alias.
    pub(super) aliases: BTreeMap<Place, Vec<u8>>,
    /// The server has no FT.ALIASLIST.
    pub(super) hides_aliases: bool,
    /// The user has no right for `FT._LIST`.
    pub(super) is_refused: bool,
}

/// Remembers which indexes and aliases of the instance are copies. This value outlives a session.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    copied: Listing,
}

impl Indexes {
    /// Creates, replaces and removes indexes and aliases on all masters. Returns a warning if an index or an alias is left out.
    pub(super) fn copy(
        &mut self,
        from: &mut Side,
        to: &mut Side,
        filter: &KeyFilter,
    ) -> Result<Option<String>, String> {
        let mut wanted = list(from, filter)?;
        let may_collide = !filter.is_all() && !wanted.definitions.is_empty();
        let present = if may_collide { list(to, filter)? } else { Listing::default() };
        for master in &mut to.masters {
            self.remove_unwanted(master, &wanted)?;
            self.copy_definitions(master, &mut wanted, &present, filter)?;
        }
        for master in &mut to.masters {
            self.copy_aliases(master, &mut wanted, &present, filter)?;
        }
        let warning = wanted.left_out();
        wanted.definitions.retain(|place, definition| {
            let was_copied = self.copied.definitions.contains_key(place);
            definition.is_ok() && (was_copied || !present.definitions.contains_key(place))
        });
        self.copied = wanted;
        Ok(warning)
    }

    fn remove_unwanted(&self, master: &mut Master, wanted: &Listing) -> Result<(), String> {
        let Listing { definitions, aliases, .. } = &self.copied;
        let aliases = aliases.keys().filter(|it| !wanted.aliases.contains_key(*it));
        let indexes = definitions.keys().filter(|it| !wanted.definitions.contains_key(*it));
        let commands =
            aliases.map(|it| ("FT.ALIASDEL", it)).chain(indexes.map(|it| ("FT.DROPINDEX", it)));
        for (command, (db, name)) in commands {
            if master.select(*db)? {
                call(master, &[command.as_bytes(), name])?;
            }
        }
        Ok(())
    }

    /// Notes each refusal in `wanted`. `present`: the indexes that the instance had before, if there is a filter.
    fn copy_definitions(
        &self,
        master: &mut Master,
        wanted: &mut Listing,
        present: &Listing,
        filter: &KeyFilter,
    ) -> Result<(), String> {
        for (place, definition) in &mut wanted.definitions {
            let (Ok(words), copied) = (&*definition, self.copied.definitions.get(place)) else {
                continue;
            };
            let replaces = copied.map_or(filter.is_all(), |copied| copied != definition);
            let may_exist = copied.is_some() || present.has_index(place, words);
            let refusal = create(master, place, words, replaces)?;
            if let Some(why) = refusal.filter(|why| !may_exist || !why.contains(EXISTS)) {
                *definition = Err(why);
            }
        }
        Ok(())
    }

    /// Sets all aliases again, because a replaced index has lost its aliases. Notes each refusal in `wanted`.
    fn copy_aliases(
        &self,
        master: &mut Master,
        wanted: &mut Listing,
        present: &Listing,
        filter: &KeyFilter,
    ) -> Result<(), String> {
        for (place, index) in wanted.aliases.clone() {
            let is_wanted = |index: &Vec<u8>| {
                matches!(wanted.definitions.get(&(place.0, index.clone())), Some(Ok(_)))
            };
            if !is_wanted(&index) {
                wanted.aliases.remove(&place);
                continue;
            }
            let replaces = filter.is_all()
                || self.copied.aliases.contains_key(&place)
                || present.aliases.get(&place).is_some_and(is_wanted);
            let command = if replaces { "FT.ALIASUPDATE" } else { "FT.ALIASADD" };
            master.select(place.0)?;
            if let Response::Error(why) = call(master, &[command.as_bytes(), &place.1, &index])? {
                wanted.aliases.remove(&place);
                wanted.definitions.insert(place, Err(why));
            }
        }
        Ok(())
    }
}

/// Whether a master is still building an index. Queries would wait for that index.
pub(super) fn are_building(instance: &mut Side) -> Result<bool, String> {
    for master in &mut instance.masters {
        let text = master.connection.ask(&["INFO", "search"]).map_err(at(&master.address))?;
        if Info::from(text.concat()).number("search_number_of_active_indexes_indexing") > Some(0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the master's refusal.
fn create(
    master: &mut Master,
    (db, name): &Place,
    words: &Words,
    replaces: bool,
) -> Result<Option<String>, String> {
    if !master.select(*db)? {
        return Ok(Some(format!("the instance has no database {db}")));
    } else if replaces {
        call(master, &[b"FT.DROPINDEX", name])?;
    }
    let words = [&b"FT.CREATE"[..], name].into_iter().chain(words.iter().map(Vec::as_slice));
    Ok(match call(master, &Vec::from_iter(words))? {
        Response::Error(why) => Some(why),
        _ => None,
    })
}

/// Only a lost connection is an error.
fn call(master: &mut Master, words: &[&[u8]]) -> Result<Response, String> {
    master.connection.call(words).map_err(at(&master.address))
}

/// The indexes of the first master that has slots.
pub(super) fn list(side: &mut Side, filter: &KeyFilter) -> Result<Listing, String> {
    let dbs = side.dbs();
    let master = side.masters.iter_mut().find(|it| !it.slots.is_empty());
    master.map_or(Ok(Listing::default()), |master| of_master(master, dbs, filter))
}

/// The indexes of database 0 and of `dbs`, which have keys. In Pollux, a database without keys may have indexes, too.
pub(super) fn of_master(
    master: &mut Master,
    mut dbs: BTreeSet<u16>,
    filter: &KeyFilter,
) -> Result<Listing, String> {
    let mut all = Listing::default();
    let is_pollux = master.info.field("pollux_version").is_some();
    dbs.extend(0..if is_pollux { base::limits::DATABASES_MAX } else { 1 });
    for db in dbs.into_iter().filter(|db| filter.has_db(*db)) {
        match master.select(db) {
            Ok(true) => {}
            Err(why) if !why.contains("NOPERM") => return Err(why),
            Ok(false) | Err(_) => break,
        }
        let reply = call(master, &[b"FT._LIST"])?;
        all.is_refused = matches!(&reply, Response::Error(why) if why.starts_with("NOPERM"));
        let names = match reply {
            Response::Array(names) => names,
            Response::Error(why) if is_passing(&why) => return Err(at(&master.address)(why)),
            Response::Error(why) if has_search(master) => {
                all.definitions.insert((db, b"all".to_vec()), Err(why));
                break;
            }
            _ => break,
        };
        // Redis lists the indexes of database 0 in every database.
        if db != 0 && !is_pollux {
            break;
        }
        for name in names.iter().filter_map(Response::as_bytes).take(search::DEFINITIONS_MAX) {
            let info = call(master, &[b"FT.INFO", name])?;
            all.definitions.insert((db, name.to_vec()), definition(&info));
            if matches!(info, Response::Error(_)) {
                continue;
            }
            let aliases = match call(master, &[b"FT.ALIASLIST", name])? {
                Response::Error(why) if is_passing(&why) => return Err(at(&master.address)(why)),
                reply => texts(&reply),
            };
            all.hides_aliases |= aliases.is_none();
            let aliases = aliases.into_iter().flatten().take(search::DEFINITIONS_MAX);
            all.aliases.extend(aliases.map(|alias| ((db, alias), name.to_vec())));
        }
    }
    Ok(all)
}

/// A passing error, such as BUSY, must not look like a server without indexes or aliases.
fn is_passing(error: &str) -> bool {
    !error.starts_with("ERR") && !error.starts_with("NOPERM")
}

fn has_search(master: &Master) -> bool {
    master
        .info
        .fields()
        .any(|(name, it)| name == "module" && Info::part(it, "name") == Some("search"))
}

impl Listing {
    /// Compares schemas, because Redis and Pollux show different defaults in FT.INFO.
    pub(super) fn has_index(&self, place: &Place, words: &Words) -> bool {
        let Some(Ok(own)) = self.definitions.get(place) else { return false };
        schema(own).is_ok_and(|own| schema(words) == Ok(own))
    }

    /// The warnings of the check before a migration.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let copied = (!self.definitions.is_empty()).then_some(
            "search indexes are copied until the cutover, and later changes do not go back",
        );
        let aliases = self.hides_aliases.then_some(
            "the source has no FT.ALIASLIST: add the aliases of its search indexes again after the cutover",
        );
        self.left_out()
            .into_iter()
            .chain([copied, aliases].into_iter().flatten().map(str::to_owned))
    }

    /// Names the first index or alias that is left out.
    fn left_out(&self) -> Option<String> {
        let all = self.definitions.iter();
        let mut refused = all.filter_map(|((_, name), it)| Some((name, it.as_ref().err()?)));
        let (name, why) = refused.next()?;
        let others = match refused.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let (name, why) = (String::from_utf8_lossy(name), shortened(why));
        Some(format!("search indexes or aliases that are not copied: {name:.60} ({why}){others}"))
    }
}

fn definition(info: &Response) -> Result<Words, String> {
    if let Response::Error(why) = info {
        return Err(why.clone());
    }
    let words = words_of(info).ok_or("its FT.INFO has an unknown form")?;
    schema(&words).map(|_| words)
}

fn schema(words: &Words) -> Result<Schema, String> {
    let words = Vec::from_iter(words.iter().map(Vec::as_slice));
    Schema::parse(&words, TextRules::Unicode).map_err(|why| why.to_string())
}

fn words_of(info: &Response) -> Option<Words> {
    let mut words = info.get("index_options").and_then(texts).unwrap_or_default();
    let Response::Array(options) = info.get("index_definition")? else { return None };
    for [name, value] in options.as_chunks().0 {
        let name = str::from_utf8(name.as_bytes()?).ok()?;
        if name == "prefixes" {
            words.extend(counted("PREFIX", texts(value)?));
            continue;
        }
        let value = text(value)?;
        if !DEFAULTS.iter().any(|it| it.0 == name && it.1.as_bytes() == value) {
            let option =
                if name == "key_type" { "on" } else { name.trim_start_matches("default_") };
            words.extend([option.to_ascii_uppercase().into_bytes(), value]);
        }
    }
    if let Some(stop_words) = info.get("stopwords_list") {
        words.extend(counted("STOPWORDS", texts(stop_words)?));
    }
    words.push(b"SCHEMA".to_vec());
    let Response::Array(attributes) = info.get("attributes")? else { return None };
    for attribute in attributes {
        words.extend(field(&texts(attribute)?)?);
    }
    Some(words)
}

/// `identifier PATH attribute NAME type TYPE`, and then options and flags. Only a vector's options differ from FT.CREATE.
fn field(attribute: &[Vec<u8>]) -> Option<Words> {
    let [_, identifier, _, name, _, kind, rest @ ..] = attribute else { return None };
    let mut words = vec![identifier.clone(), b"AS".to_vec(), name.clone(), kind.clone()];
    match rest {
        [label, algorithm, rest @ ..] if kind == b"VECTOR" && label == b"algorithm" => {
            let (pairs, flag) = rest.as_chunks::<2>();
            let option =
                |it: &Vec<u8>| if it == b"data_type" { b"TYPE".to_vec() } else { it.clone() };
            let options = pairs.as_flattened().iter().map(option).collect();
            words.extend(counted(algorithm.clone(), options).chain(flag.iter().cloned()));
        }
        _ => words.extend_from_slice(rest),
    }
    Some(words)
}

fn counted(option: impl Into<Vec<u8>>, list: Words) -> impl Iterator<Item = Vec<u8>> {
    [option.into(), list.len().to_string().into_bytes()].into_iter().chain(list)
}

fn text(value: &Response) -> Option<Vec<u8>> {
    match value {
        Response::Integer(number) => Some(number.to_string().into_bytes()),
        other => other.as_bytes().map(Vec::from),
    }
}

fn texts(list: &Response) -> Option<Words> {
    if let Response::Array(items) = list { items.iter().map(text).collect() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brackets enclose an array.
    fn reply<'t>(words: &mut impl Iterator<Item = &'t str>) -> Response {
        let mut items = Vec::new();
        while let Some(word) = words.next().filter(|word| *word != "]") {
            items.push(match word.parse() {
                Ok(number) => Response::Integer(number),
                Err(_) if word == "[" => reply(words),
                Err(_) => Response::Simple(word.to_owned()),
            });
        }
        Response::Array(items)
    }

    #[test]
    fn an_index_is_copied_with_all_its_options_or_not_at_all() {
        let name = "identifier name attribute n type TEXT WEIGHT 2 SORTABLE NOSTEM";
        let vector = "identifier v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 4 \
            distance_metric L2 M 16 INDEXMISSING";
        for (option, attribute, expect) in [
            (
                "default_score 1",
                name,
                "ON HASH PREFIX 1 a: SCORE 1 SCHEMA name AS n TEXT WEIGHT 2 SORTABLE NOSTEM",
            ),
            (
                "score_field __score",
                vector,
                "VECTOR HNSW 8 TYPE FLOAT32 dim 4 distance_metric L2 M 16 INDEXMISSING",
            ),
            ("score_field rank", name, "SCORE_FIELD is not supported"),
            ("filter @n>1", name, "FILTER @n>1 SCHEMA"),
            ("default_language german", name, "LANGUAGE german SCHEMA"),
            ("default_language klingon", name, "No such language"),
            ("indexes_all false", "identifier v attribute v type VECTOR", "takes FLAT or HNSW"),
            ("indexes_all false", "v type [ VECTOR ]", "unknown form"),
        ] {
            let info = format!(
                "index_definition [ key_type HASH prefixes [ a: ] {option} ] attributes [ [ {attribute} ] ]"
            );
            let words = definition(&reply(&mut info.split(' ')));
            let text =
                words.map_or_else(|why| why, |it| String::from_utf8(it.join(&b' ')).unwrap());
            assert!(text.contains(expect), "{info}: {text}");
        }
    }
}
