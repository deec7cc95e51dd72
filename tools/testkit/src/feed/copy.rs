//! The data of database 0, as the manual says that entries build that data.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::Value as Json;

use super::{Entry, PATTERN, call, items, order_of, pairs, texts};
use crate::client::{Client, Response};

type Bytes = Vec<u8>;

/// Stands for the items that a Bloom filter had in a snapshot.
const UNKNOWN_ITEMS: &[u8] = b"?";

#[derive(Clone, PartialEq, Debug)]
enum Value {
    String(Bytes),
    List(Vec<Bytes>),
    /// A hash, a set or a sorted set.
    Map(BTreeMap<Bytes, Bytes>),
    Stream(BTreeMap<(u64, u64), Vec<(Bytes, Bytes)>>),
    Json(Json),
    Bloom(BTreeSet<Bytes>),
}

#[derive(Clone, Debug, Default)]
pub struct Copy {
    /// Each value, and whether the key expires.
    values: BTreeMap<Bytes, (Value, bool)>,
    /// The newest entry of each key. A group may deliver an entry again.
    newest: BTreeMap<Bytes, (u64, u64)>,
    /// The entries that were applied, by their ops.
    pub ops: BTreeMap<String, u64>,
}

fn number<T: std::str::FromStr>(bytes: &[u8]) -> T {
    String::from_utf8_lossy(bytes).parse().ok().expect("a number")
}

impl Copy {
    /// Applies an entry, and returns `false` if its key has had that entry. Panics at an entry that does not fit the data.
    pub fn apply(&mut self, entry: &Entry) -> bool {
        let (key, op) = (entry.get("key").to_vec(), String::from_utf8_lossy(entry.get("op")));
        let order = order_of(entry.id.as_bytes());
        if self.newest.get(&key) >= Some(&order) || self.newest.get(&Vec::new()) >= Some(&order) {
            return false;
        }
        self.newest.insert(key.clone(), order);
        *self.ops.entry(op.to_string()).or_default() += 1;
        match &*op {
            "flushall" | "flushdb" => self.values.clear(),
            "snapshot-end" => {}
            "del" => _ = self.values.remove(&key),
            "rename" | "copy" => {
                let from = entry.get("from");
                let value = if op == "copy" {
                    self.values.get(from).cloned()
                } else {
                    self.values.remove(from)
                };
                self.values
                    .insert(key, value.unwrap_or_else(|| panic!("no source: {}", entry.line())));
            }
            op => {
                let (value, expires) =
                    self.values.entry(key.clone()).or_insert_with(|| (empty(entry), false));
                *expires = match entry.get("expires") {
                    b"" | b"keep" => *expires,
                    at => at != b"never",
                };
                if !change(value, op, entry) {
                    self.values.remove(&key);
                }
            }
        }
        true
    }

    /// The keys of the feed that the server has in another state than this copy.
    pub fn differences(&self, client: &mut Client) -> io::Result<Vec<String>> {
        let mut keys = BTreeSet::from_iter(self.values.keys().cloned());
        let listed = call(client, &format!("KEYS {PATTERN}"))?;
        keys.extend(texts(&listed).ok_or_else(|| io::Error::other(format!("{listed:?}")))?);
        let mut differences = Vec::new();
        for key in keys {
            let (name, copied) = (String::from_utf8_lossy(&key), self.values.get(&key));
            let expires = matches!(call(client, &format!("PTTL {name}"))?, Response::Integer(0..));
            let found =
                read(client, &name, copied.map(|(value, _)| value))?.map(|value| (value, expires));
            if found.as_ref() != copied {
                differences.push(format!(
                    "{name}: the server has {}, the copy {}",
                    shown(found.as_ref()),
                    shown(copied)
                ));
            }
        }
        Ok(differences)
    }
}

/// The end of a value, and whether its key expires.
fn shown(key: Option<&(Value, bool)>) -> String {
    let Some((value, expires)) = key else { return "nothing".to_owned() };
    let text = match value {
        Value::String(text) => String::from_utf8_lossy(text).into_owned(),
        Value::List(items) => String::from_utf8_lossy(&items.join(&b' ')).into_owned(),
        other => format!("{other:?}"),
    };
    format!(
        "{} (expires: {expires})",
        &text[text.floor_char_boundary(text.len().saturating_sub(300))..]
    )
}

fn empty(entry: &Entry) -> Value {
    match entry.get("type") {
        b"string" => Value::String(Vec::new()),
        b"list" => Value::List(Vec::new()),
        b"hash" | b"set" | b"zset" => Value::Map(BTreeMap::new()),
        b"stream" => Value::Stream(BTreeMap::new()),
        b"json" => Value::Json(Json::Null),
        b"bloom" => Value::Bloom(BTreeSet::new()),
        _ => panic!("an entry for a missing key: {}", entry.line()),
    }
}

/// Returns whether the key still exists.
fn change(value: &mut Value, op: &str, entry: &Entry) -> bool {
    let (text, listed) = (entry.get("value"), || entry.named("item:").map(|(_, item)| item));
    let named = || entry.named("field:").chain(entry.named("member:"));
    match (op, &mut *value) {
        ("expire" | "hexpire" | "xsetid", _) => {}
        ("set", _) => *value = Value::String(text.to_vec()),
        ("append", Value::String(string)) => string.extend(text),
        ("setrange", Value::String(string)) => {
            let offset: usize = number(entry.get("offset"));
            string.resize(string.len().max(offset + text.len()), 0);
            string[offset..][..text.len()].copy_from_slice(text);
        }
        ("hset" | "sadd" | "zadd", Value::Map(map)) => map.extend(named()),
        ("hdel" | "srem" | "zrem", Value::Map(map)) => {
            named().for_each(|(name, _)| _ = map.remove(&name));
            return !map.is_empty();
        }
        (_, Value::List(list)) => {
            change_list(list, op, entry);
            return !list.is_empty();
        }
        ("xadd", Value::Stream(stream)) => {
            _ = stream.insert(order_of(entry.get("message")), named().collect())
        }
        ("xload", Value::Stream(stream)) => {
            for (name, value) in named() {
                let (id, name) =
                    name.split_at(name.iter().position(|it| *it == b':').expect("an ID"));
                stream.entry(order_of(id)).or_default().push((name[1..].to_vec(), value));
            }
        }
        ("xdel", Value::Stream(stream)) => {
            listed().for_each(|id| _ = stream.remove(&order_of(&id)))
        }
        ("xtrim", Value::Stream(stream)) => {
            (0..number(entry.get("count"))).for_each(|_: usize| _ = stream.pop_first())
        }
        ("json.set", Value::Json(json)) => *json = serde_json::from_slice(text).expect("JSON"),
        ("json.edit", Value::Json(json)) => {
            listed().for_each(|step| edit(json, &serde_json::from_slice(&step).expect("JSON")));
        }
        ("reload", Value::Bloom(added)) => *added = BTreeSet::from([UNKNOWN_ITEMS.to_vec()]),
        ("bf.create", _) => *value = Value::Bloom(listed().collect()),
        ("bf.add", Value::Bloom(added)) => added.extend(listed()),
        _ => panic!("{} does not fit {}", entry.line(), shown(Some(&(value.clone(), false)))),
    }
    true
}

fn change_list(list: &mut Vec<Bytes>, op: &str, entry: &Entry) {
    let (text, listed) = (entry.get("value").to_vec(), entry.named("item:").map(|(_, item)| item));
    let [index, count] = ["index", "count"].map(|name| move || number::<usize>(entry.get(name)));
    match op {
        "rpush" => list.extend(listed),
        "lpush" => listed.for_each(|item| list.insert(0, item)),
        "lpop" => drop(list.drain(..count().min(list.len()))),
        "rpop" => list.truncate(list.len().saturating_sub(count())),
        "lset" => list[index()] = text,
        "linsert" => list.insert(index(), text),
        "ltrim" => *list = list.drain(..).skip(index()).take(count()).collect(),
        "lrem" => {
            let count: isize = number(entry.get("count"));
            let mut found = Vec::from_iter((0..list.len()).filter(|at| list[*at] == text));
            if count < 0 {
                found.reverse();
            }
            found.truncate(if count == 0 { usize::MAX } else { count.unsigned_abs() });
            let mut at = 0..;
            list.retain(|_| at.next().is_some_and(|at| !found.contains(&at)));
        }
        _ => panic!("{} does not fit a list", entry.line()),
    }
}

/// Applies one step of `json.edit`. The names in its path are plain words.
fn edit(json: &mut Json, step: &Json) {
    let path = step["path"].as_str().expect("a path").split(['$', '.', '[', ']', '"', '\'']);
    let pointer = String::from_iter(path.filter(|it| !it.is_empty()).map(|it| format!("/{it}")));
    let (parent, last) = pointer.rsplit_once('/').unwrap_or_default();
    let [index, count] = ["index", "count"].map(|name| step[name].as_u64().unwrap_or(0) as usize);
    let op = step["op"].as_str().expect("an op");
    let target = json.pointer_mut(if matches!(op, "set" | "del") { parent } else { &pointer });
    match (op, target.unwrap_or_else(|| panic!("{step} finds nothing"))) {
        ("set", Json::Object(object)) => _ = object.insert(last.to_owned(), step["value"].clone()),
        ("set", Json::Array(array)) => {
            array[number::<usize>(last.as_bytes())] = step["value"].clone()
        }
        ("del", Json::Object(object)) => _ = object.remove(last),
        ("del", Json::Array(array)) => _ = array.remove(number(last.as_bytes())),
        ("insert", Json::Array(array)) => {
            drop(array.splice(index..index, step["values"].as_array().expect("values").clone()));
        }
        ("trim", Json::Array(array)) => *array = array.drain(..).skip(index).take(count).collect(),
        ("append", Json::String(text)) => *text += step["value"].as_str().expect("a string"),
        (_, target) => panic!("{step} does not fit {target}"),
    }
}

/// The value at the server. A Bloom filter cannot be listed, so `copied` names the items to ask for.
fn read(client: &mut Client, key: &str, copied: Option<&Value>) -> io::Result<Option<Value>> {
    let kind = call(client, &format!("TYPE {key}"))?;
    let mut ask =
        |command: &str, rest: &str| call(client, format!("{command} {key} {rest}").trim_end());
    let map = |pairs: Option<Vec<_>>| pairs.map(|it| Value::Map(BTreeMap::from_iter(it)));
    Ok(match kind.as_bytes().unwrap_or_default() {
        b"string" => ask("GET", "")?.as_bytes().map(|it| Value::String(it.to_vec())),
        b"list" => texts(&ask("LRANGE", "0 -1")?).map(Value::List),
        b"hash" => map(pairs(&ask("HGETALL", "")?)),
        b"zset" => map(pairs(&ask("ZRANGE", "0 -1 WITHSCORES")?)),
        b"set" => map(texts(&ask("SMEMBERS", "")?)
            .map(|all| all.into_iter().map(|it| (it, Vec::new())).collect())),
        b"stream" => items(&ask("XRANGE", "- +")?).map(|all| {
            let messages = all.iter().filter_map(Entry::parse);
            Value::Stream(messages.map(|it| (order_of(it.id.as_bytes()), it.fields)).collect())
        }),
        b"ReJSON-RL" => ask("JSON.GET", "")?
            .as_bytes()
            .and_then(|it| serde_json::from_slice(it).ok())
            .map(Value::Json),
        b"MBbloom--" => {
            let Some(Value::Bloom(added)) = copied else {
                return Ok(Some(Value::Bloom(BTreeSet::new())));
            };
            let words = String::from_utf8_lossy(&Vec::from_iter(added.iter().cloned()).join(&b' '))
                .into_owned();
            let found = ask("BF.MEXISTS", &words)?;
            let mut found = items(&found).unwrap_or_default().iter().zip(added);
            let has_all =
                found.all(|(it, item)| *it == Response::Integer(1) || item == UNKNOWN_ITEMS);
            let is_equal = has_all
                && (added.contains(UNKNOWN_ITEMS)
                    || ask("BF.CARD", "")? == Response::Integer(added.len() as i64));
            Some(Value::Bloom(if is_equal { added.clone() } else { BTreeSet::new() }))
        }
        _ => None,
    })
}
