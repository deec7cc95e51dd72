//! What clients do in the simulation.
//!
//! The last letter of a key says how it is used. The oracle knows the value of all but the wild keys, which get every
//! command, and of which it is only required that all regions have the same.

use std::collections::{BTreeMap, BTreeSet};

use merge::{Region, own_stream_id};
use store::{Entry, Rng};
use wire::stream::StreamId;

use super::oracle::{Deed, GROUP};
use crate::groups::done_of;
use crate::node::{elements_of, list_of};

/// Counter, string with increments, string of a cache, string with patches, hash, set, sorted set, list, stream, stream with a consumer group.
pub(super) const JUDGED: [char; 10] = ['n', 's', 't', 'p', 'h', 'm', 'z', 'l', 'x', 'q'];
pub(super) const WILD: [char; 2] = ['v', 'w'];

/// The commands for wild keys, by type. `K` is the key, `O` another one, `F` a name, `N` a small number, `V` a value.
const WILD_COMMANDS: [&[&str]; 10] = [
    &[
        "DEL K",
        "EXPIRE K N",
        "EXPIRE K N",
        "PERSIST K",
        "expire K",
        "evict K",
        "RENAME K O",
        "COPY K O",
    ],
    &[
        "SET K V",
        "SET K N",
        "SET K N EX N",
        "SET K N KEEPTTL",
        "APPEND K N",
        "SETRANGE K N F",
        "INCRBY K N",
        "INCRBY K -1",
        "INCRBY K 9223372036854775000",
        "INCRBYFLOAT K 0.1",
        "INCRBYFLOAT K -2.5e-3",
    ],
    &[
        "HSET K F V",
        "HSET K F N F N",
        "HSETEX K KEEPTTL FIELDS 1 F N",
        "HDEL K F F",
        "HINCRBY K F N",
        "HINCRBY K F 0.7",
        "HEXPIRE K N FIELDS 1 F",
        "HPERSIST K FIELDS 1 F",
        "expire K F",
    ],
    &["SADD K F F", "SADD K V V V F", "SREM K F"],
    &[
        "ZADD K N F",
        "ZADD K 1e17 F",
        "ZADD K inf F",
        "ZREM K F",
        "ZINCRBY K 0.1 F",
        "ZINCRBY K 3.3 F",
        "ZINCRBY K -1e16 F",
    ],
    &[
        "LPUSH K F V",
        "RPUSH K V F F",
        "RPUSH K F",
        "LPOP K",
        "RPOP K N",
        "LSET K N V",
        "LINSERT K AFTER F V",
        "LINSERT K BEFORE F F",
        "LREM K 0 F",
        "LREM K -1 F",
        "LTRIM K 1 N",
    ],
    &[
        "XADD K * F V",
        "XADD K N-N F V",
        "XADD K N-N F V F N",
        "XDEL K N-N",
        "XTRIM K MAXLEN N",
        "XGROUP CREATE K F $ MKSTREAM",
    ],
    &[
        "XADD K * F V",
        "XADD K N-N F V",
        "XADD K N-N F V",
        "XDEL K E",
        "XGROUP CREATE K a 0 MKSTREAM",
        "XGROUP CREATE K F N-N",
        "XGROUP SETID K a E",
        "XGROUP DESTROY K F",
        "XGROUP DELCONSUMER K a F",
        "XREADGROUP GROUP a F COUNT N STREAMS K >",
        "XREADGROUP GROUP F F NOACK STREAMS K >",
        "XACK K a E",
        "XCLAIM K a F 0 E FORCE",
    ],
    &["PFADD K F", "PFADD K V V", "PFADD K V", "PFADD K 1:1", "PFADD K 1:2", "PFADD K 2:40"],
    &["JSON.SET K $ {}", "JSON.SET K $ N", "JSON.SET K $.a N", "JSON.SET K $.b []"],
];

pub(super) struct Clients {
    rng: Rng,
    /// The rows of `WILD_COMMANDS` that this world uses.
    wild: Vec<usize>,
    /// Makes each value unique.
    values: u64,
}

impl Clients {
    pub(super) fn new(mut rng: Rng) -> Clients {
        let types = 1 + rng.index(3);
        let wild =
            (0..2 * types).map(|_| 1 + rng.index(WILD_COMMANDS.len() - 1)).collect::<Vec<_>>();
        Clients { wild: [&[0], &wild[..types], &wild[..types]].concat(), rng, values: 1000 }
    }

    /// A command for a key that has this entry.
    pub(super) fn command(&mut self, key: &str, entry: Option<&Entry>, region: Region) -> String {
        let (stem, letter) = key.split_at(key.len() - 1);
        let patterns: &[&str] = match letter {
            "n" => &["INCRBY K N", "INCRBY K -7"],
            "s" => &["SET K V", "DEL K", "INCRBY K N", "INCRBY K N", "INCRBY K N"],
            "t" => &["SET K V", "SET K V", "DEL K", "evict K"],
            "p" => &["APPEND K F", "APPEND K V", "SETRANGE K 0 V", "SET K V", "DEL K"],
            "h" => {
                &["HSET K F V", "HDEL K F", "HINCRBY K F N", "HINCRBY K F N", "HSET K F V", "DEL K"]
            }
            "m" => &["SADD K F", "SADD K F", "SADD K F", "SREM K F", "SREM K F", "DEL K"],
            "z" => {
                &["ZADD K V F", "ZREM K F", "ZINCRBY K N F", "ZINCRBY K N F", "ZADD K V F", "DEL K"]
            }
            "l" => &[
                "RPUSH K V V V",
                "RPUSH K V",
                "LPUSH K V V",
                "RPUSH K V V",
                "LPOP K",
                "RPOP K N",
                "LREM K 1 E",
                "LTRIM K 1 9",
                "DEL K",
            ],
            "x" => &["XADD K I f V", "XADD K I f V", "XADD K I f V", "XDEL K E", "DEL K"],
            "q" if done_of(entry, GROUP).is_none() => {
                &["XADD K I f V", "XGROUP CREATE K g 0 MKSTREAM", "XGROUP CREATE K g $ MKSTREAM"]
            }
            "q" if self.rng.index(8) == 0 => &[
                "XGROUP SETID K g E",
                "XGROUP SETID K g E",
                "XDEL K E",
                "XGROUP DESTROY K g",
                "DEL K",
            ],
            "q" => &[
                "XADD K I f V",
                "XADD K I f V",
                "XREADGROUP GROUP g F COUNT N STREAMS K >",
                "XREADGROUP GROUP g F COUNT 1 NOACK STREAMS K >",
                "XACK K g E",
            ],
            _ => WILD_COMMANDS[self.wild[self.rng.index(self.wild.len())]],
        };
        let pattern = patterns[self.rng.index(patterns.len())];
        let words = pattern.split(' ').map(|word| match word {
            "K" => key.into(),
            "O" => format!("{stem}{}", WILD[self.rng.index(WILD.len())]),
            "F" => ["a", "b", "c"][self.rng.index(3)].into(),
            "N" => (1 + self.rng.below(4)).to_string(),
            "N-N" => format!("{}-{}", 1 + self.rng.below(4), self.rng.below(3)),
            "V" => self.value().to_string(),
            "I" => own_stream_id(region, StreamId::new(self.value() / 4, 0)).unwrap().to_string(),
            "E" => {
                let mut elements = list_of(entry);
                elements.extend(elements_of(entry).into_keys());
                elements.push("1-1".into());
                elements.swap_remove(self.rng.index(elements.len()))
            }
            _ => word.into(),
        });
        words.collect::<Vec<String>>().join(" ")
    }

    fn value(&mut self) -> u64 {
        self.values += 1;
        self.values
    }
}

pub(super) fn is_judged(key: &str) -> bool {
    key.ends_with(JUDGED)
}

/// What a command on a judged key means, unless that is a list. `after` is the key afterwards.
pub(super) fn deed_of(command: &str, after: Option<&Entry>) -> Option<Deed> {
    let write = |name: &str, value: Option<&str>| Deed::Write(name.into(), value.map(String::from));
    let add = |name: &str, amount: &str| Deed::Add(name.into(), amount.parse().unwrap());
    Some(match command.split(' ').collect::<Vec<_>>()[..] {
        ["DEL", _] => Deed::Delete,
        ["evict", _] => Deed::Evict,
        ["SET", _, value] => write("", Some(value)),
        ["APPEND" | "SETRANGE", ..] => write("", Some(&elements_of(after)[""])),
        ["SADD", _, name] => write(name, Some("")),
        ["HSET", _, name, value] | ["ZADD", _, value, name] | ["XADD", _, name, _, value] => {
            write(name, Some(value))
        }
        ["HDEL" | "SREM" | "ZREM" | "XDEL", _, name] => write(name, None),
        ["XGROUP", "DESTROY", _, name] => write(name, None),
        ["XGROUP", _, _, name, ..] => write(name, Some("")),
        ["INCRBY", _, amount] => add("", amount),
        ["HINCRBY", _, name, amount] | ["ZINCRBY", _, amount, name] => add(name, amount),
        _ => return None,
    })
}

/// The pushes and pops that turn one list of unique values into another.
pub(super) fn deeds_between(before: &[String], after: &[String], is_head: bool) -> Vec<Deed> {
    let pops = before.iter().filter(|value| !after.contains(value)).cloned().map(Deed::Pop);
    let mut pushed: Vec<&String> = after.iter().filter(|value| !before.contains(value)).collect();
    if is_head {
        pushed.reverse();
    }
    pops.chain(pushed.into_iter().map(|value| Deed::Push { value: value.clone(), is_head }))
        .collect()
}

/// The elements of a judged key. To the oracle its consumer group is one of them.
pub(super) fn judged_elements(entry: Option<&Entry>) -> BTreeMap<String, String> {
    let mut elements = elements_of(entry);
    elements.extend(done_of(entry, GROUP).map(|_| (GROUP.into(), String::new())));
    elements
}

/// The entries that are done for the group of a judged key.
pub(super) fn judged_done(entry: Option<&Entry>) -> BTreeSet<String> {
    done_of(entry, GROUP).unwrap_or_default()
}

/// The commands that build the value of a judged key.
pub(super) fn commands_for(key: &str, entry: &Entry) -> Vec<String> {
    let elements =
        elements_of(Some(entry)).into_iter().map(|(name, value)| match &key[key.len() - 1..] {
            "h" => format!("HSET {key} {name} {value}"),
            "m" => format!("SADD {key} {name}"),
            "z" => format!("ZADD {key} {value} {name}"),
            "x" | "q" => format!("XADD {key} {name} f {value}"),
            _ => format!("SET {key} {value}"),
        });
    elements
        .chain(list_of(Some(entry)).iter().map(|value| format!("RPUSH {key} {value}")))
        .collect()
}
