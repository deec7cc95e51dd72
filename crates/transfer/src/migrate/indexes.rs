//! Copies the definitions of search indexes. A server has no command that returns a definition, so FT.INFO is read back.
//!
//! Source of the form of that reply: the page FT.INFO of Redis' manual.
//!
//! Invariants
//! - An index is copied with all options that FT.INFO shows, or is left out with the reason.
//! - With a filter, other applications use the instance too. Their indexes are neither replaced nor removed.

use std::collections::BTreeMap;

use api::KeyFilter;
use remote::Info;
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

type Words = Vec<Vec<u8>>;
/// By database and name: the words of FT.CREATE after the name, or the reason why the instance cannot have the index.
type Definitions = BTreeMap<(u16, Vec<u8>), Result<Words, String>>;

/// Remembers which indexes of the instance are copies. It outlives a session.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    copied: Definitions,
}

impl Indexes {
    /// Creates, replaces and removes indexes on all masters. Returns a warning if an index is left out.
    pub(super) fn copy(
        &mut self,
        from: &mut Side,
        to: &mut Side,
        filter: &KeyFilter,
    ) -> Result<Option<String>, String> {
        let (mut wanted, mut refused) = (list(from, filter)?, Definitions::new());
        for master in &mut to.masters {
            for (db, name) in self.copied.keys().filter(|it| !wanted.contains_key(*it)) {
                if master.select(*db)? {
                    call(master, &[b"FT.DROPINDEX", name])?;
                }
            }
            for (place, definition) in &wanted {
                let (Ok(words), copied) = (definition, self.copied.get(place)) else { continue };
                let replaces = copied.map_or(filter.is_all(), |copied| copied != definition);
                let refusal = create(master, place, words, replaces)?
                    .filter(|why| copied.is_none() || !why.contains("already exists"));
                refused.extend(refusal.map(|why| (place.clone(), Err(why))));
            }
        }
        wanted.append(&mut refused);
        let warning = warning(&wanted);
        wanted.retain(|_, definition| definition.is_ok());
        self.copied = wanted;
        Ok(warning)
    }
}

/// Returns the master's refusal.
fn create(
    master: &mut Master,
    (db, name): &(u16, Vec<u8>),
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
pub(super) fn list(side: &mut Side, filter: &KeyFilter) -> Result<Definitions, String> {
    let (mut dbs, mut all) = (side.dbs(), Definitions::new());
    dbs.insert(0);
    let Some(master) = side.masters.iter_mut().find(|it| !it.slots.is_empty()) else {
        return Ok(all);
    };
    for db in dbs.into_iter().filter(|db| filter.has_db(*db)) {
        master.select(db)?;
        let names = match call(master, &[b"FT._LIST"])? {
            Response::Array(names) => names,
            // A passing error, such as BUSY, must not look like a server without indexes.
            Response::Error(why) if !why.starts_with("ERR") && !why.starts_with("NOPERM") => {
                return Err(at(&master.address)(why));
            }
            Response::Error(why) if has_search(master) => {
                all.insert((db, b"all".to_vec()), Err(why));
                break;
            }
            _ => break,
        };
        for name in names.iter().filter_map(Response::as_bytes).take(search::DEFINITIONS_MAX) {
            let info = call(master, &[b"FT.INFO", name])?;
            // Redis lists the indexes of database 0 in every database.
            if db == 0 || master.info.field("pollux_version").is_some() {
                all.insert((db, name.to_vec()), definition(&info));
            }
        }
    }
    Ok(all)
}

fn has_search(master: &Master) -> bool {
    master
        .info
        .fields()
        .any(|(name, it)| name == "module" && Info::part(it, "name") == Some("search"))
}

/// Names the first index that is left out.
pub(super) fn warning(definitions: &Definitions) -> Option<String> {
    let mut refused =
        definitions.iter().filter_map(|((_, name), it)| Some((name, it.as_ref().err()?)));
    let (name, why) = refused.next()?;
    let others = match refused.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let (name, why) = (String::from_utf8_lossy(name), shortened(why));
    Some(format!("search indexes that are not copied: {name:.60} ({why}){others}"))
}

fn definition(info: &Response) -> Result<Words, String> {
    if let Response::Error(why) = info {
        return Err(why.clone());
    }
    let words = words_of(info).ok_or("its FT.INFO has an unknown form")?;
    let schema = search::Schema::parse(&Vec::from_iter(words.iter().map(Vec::as_slice)));
    schema.map(|_| words).map_err(|why| why.to_string())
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
            ("filter @n>1", name, "FILTER is not supported"),
            ("default_language german", name, "`german` is not supported"),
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
