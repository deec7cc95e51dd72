//! Commands over several shards against one server that has all keys.

mod model;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use base::SlotSet;
use model::Server;
use testkit::random::Random;
use wire::resp::request::Span;

use super::raw::{Piece, Raw};
use super::*;
use crate::map::parse_moved;

/// Words as a connection has them.
fn joined(words: &[&[u8]]) -> (Vec<u8>, Vec<Span>) {
    let mut start = 0;
    let span = |word: &&[u8]| {
        start += word.len();
        Span { start: start - word.len(), length: word.len() }
    };
    (words.concat(), words.iter().map(span).collect())
}

/// The slot of which a server says that another one has it.
fn moved(reply: &[u8]) -> Option<Slot> {
    let text = std::str::from_utf8(reply).ok()?.strip_prefix('-')?;
    parse_moved(text.trim_end()).map(|(slot, _)| slot)
}

/// Shards with a model each.
struct Shared {
    servers: Vec<Server>,
    /// For each slot its shard, as far as the proxy knows.
    owners: Vec<usize>,
    protocol: Protocol,
    random: RefCell<Random>,
}

impl Shards for Shared {
    fn slot_of(&self, key: &[u8]) -> Slot {
        Slot::of(key)
    }

    fn count(&self) -> usize {
        self.servers.len()
    }

    fn of(&self, slot: Slot) -> Option<usize> {
        Some(self.owners[slot.index()])
    }

    fn random(&self) -> u64 {
        self.random.borrow_mut().next_u64()
    }
}

impl Shared {
    fn new(shards: usize, protocol: Protocol) -> Shared {
        let (all, owner) = (SlotSet::all(), |slot: Slot| slot.index() * shards / Slot::COUNT);
        let slots = |shard: usize| all.iter().filter(|slot| owner(*slot) == shard).collect();
        Shared {
            servers: (0..shards).map(|shard| Server::of(slots(shard))).collect(),
            owners: all.iter().map(owner).collect(),
            protocol,
            random: RefCell::new(Random::new(7)),
        }
    }

    /// The reply to a command line, which is answered as a proxy does it.
    fn ask(&mut self, line: &str) -> Vec<u8> {
        self.ask_words(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    fn ask_words(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let spec = catalog::find(words[0]).expect("a command");
        let subcommand = words.get(1).and_then(|word| catalog::find_subcommand(spec, word));
        let (buffer, spans) = joined(words);
        let args = Args::new(&buffer, &spans);
        let begun = begin(subcommand.unwrap_or(spec), &args, &*self, self.protocol);
        let (mut pending, mut parts) = match begun {
            Ok(begun) => begun,
            Err(error) => return format!("-{error}\r\n").into_bytes(),
        };
        loop {
            let mut replies = Vec::new();
            for part in &parts {
                let (mut bytes, count) = self.servers[part.shard].ask(&part.request, self.protocol);
                assert_eq!(count, part.replies, "{words:?}");
                if let Some(slot) = moved(&bytes) {
                    let owner = self.servers.iter().position(|server| server.slots.contains(slot));
                    let owner = owner.expect("somebody has it");
                    self.owners[slot.index()] = owner;
                    (bytes, _) = self.servers[owner].ask(&part.request, self.protocol);
                }
                replies.push(bytes);
            }
            match pending.next(replies) {
                Next::Ask(more) => parts = more,
                Next::Reply(reply) => return reply,
            }
        }
    }

    /// Gives a slot to another shard. The proxy does not hear of it.
    fn give(&mut self, slot: Slot, to: usize) {
        let from = self.servers.iter().position(|server| server.slots.contains(slot)).unwrap();
        self.servers[from].slots.remove(slot);
        self.servers[to].slots.insert(slot);
        let keys = std::mem::take(&mut self.servers[from].keys).into_iter();
        let (mut moved, kept): (BTreeMap<_, _>, _) =
            keys.partition(|(key, _)| Slot::of(key) == slot);
        self.servers[from].keys = kept;
        self.servers[to].keys.append(&mut moved);
    }

    fn keys(&self) -> BTreeMap<Vec<u8>, model::Value> {
        self.servers.iter().flat_map(|server| server.keys.clone()).collect()
    }
}

/// One server and three that share its keys, asked the same.
struct Both {
    one: Server,
    shared: Shared,
}

impl Both {
    fn new(protocol: Protocol) -> Both {
        Both { one: Server::default(), shared: Shared::new(3, protocol) }
    }

    fn check(&mut self, line: &str) {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut request = Vec::new();
        encode_command(&mut request, &words);
        let (expect, _) = self.one.ask(&request, self.shared.protocol);
        let found = self.shared.ask(line);
        // Sets have no order.
        let is_set = matches!(words[0], b"SUNION" | b"SINTER" | b"SDIFF");
        let members = |reply: &[u8]| {
            let mut members = Raw(reply).texts().map_err(|error| error.to_string());
            members.iter_mut().for_each(|members| members.sort_unstable());
            members.map(|members| members.into_iter().map(<[u8]>::to_vec).collect::<Vec<_>>())
        };
        if is_set {
            assert_eq!(members(&found), members(&expect), "{line}");
        } else {
            let text = |reply: &[u8]| reply.escape_ascii().to_string();
            assert_eq!(text(&found), text(&expect), "{line}");
        }
        assert_eq!(self.shared.keys(), self.one.keys, "{line}");
    }
}

/// Keys at all three shards.
const KEYS: &[&str] = &["a", "b", "c", "d", "e", "f", "g", "h"];
const SCORES: &[&str] = &["1", "2.5", "-0.1", "0.2", "1e+17", "inf", "-inf", "0", "3"];
const WEIGHTS: &[&str] = &["1", "2", "-0.5", "0", "inf", "x"];

#[test]
fn the_keys_are_spread() {
    let shared = Shared::new(3, Protocol::Resp2);
    let shards: BTreeSet<_> = KEYS.iter().map(|key| shared.of(Slot::of(key.as_bytes()))).collect();
    assert_eq!(shards.len(), 3);
}

/// Fills a key with a value of any kind.
fn fill(random: &mut Random) -> String {
    let key = random.pick(KEYS);
    let members = |random: &mut Random, scored: bool| {
        let member = |random: &mut Random| match scored {
            true => format!("{} m{}", random.pick(SCORES), random.between(0, 5)),
            false => format!("m{}", random.between(0, 5)),
        };
        (0..random.between(1, 5)).map(|_| member(random)).collect::<Vec<_>>().join(" ")
    };
    match random.between(0, 9) {
        0 => format!("MSET {key} text"),
        1 | 2 => format!("DEL {key}"),
        3..=5 => format!("SADD {key} {}", members(random, false)),
        _ => format!("ZADD {key} {}", members(random, true)),
    }
}

/// Any command that is split by its keys.
fn split(random: &mut Random) -> String {
    let count = random.between(1, 4);
    let keys: Vec<&str> = (0..count).map(|_| *random.pick(KEYS)).collect();
    let (keys, target) = (keys.join(" "), random.pick(KEYS));
    let name = *random.pick(&["UNION", "INTER", "DIFF"]);
    let mut options = match name {
        "DIFF" => String::new(),
        _ if random.chance(50) => format!(" AGGREGATE {}", random.pick(&["SUM", "MIN", "MAX"])),
        _ => {
            let weights: Vec<&str> = (0..count).map(|_| *random.pick(WEIGHTS)).collect();
            format!(" WEIGHTS {}", weights.join(" "))
        }
    };
    match random.between(0, 9) {
        0 => format!("MGET {keys}"),
        1 => format!("{} {keys}", random.pick(&["EXISTS", "TOUCH", "DEL", "UNLINK"])),
        2 | 3 => format!("S{name} {keys}"),
        4 => format!("S{name}STORE {target} {keys}"),
        5 => format!("SINTERCARD {count} {keys} LIMIT {}", random.between(0, 2)),
        6 => format!("ZINTERCARD {count} {keys} LIMIT {}", random.between(0, 2)),
        7 => format!("Z{name}STORE {target} {count} {keys}{options}"),
        _ => {
            options += if random.chance(80) { " WITHSCORES" } else { "" };
            format!("Z{name} {count} {keys}{options}")
        }
    }
}

#[test]
fn random_commands_answer_as_one_server() {
    for seed in 0..40 {
        let protocol = if seed % 2 == 0 { Protocol::Resp2 } else { Protocol::Resp3 };
        let (mut both, mut random) = (Both::new(protocol), Random::new(seed));
        for _ in 0..60 {
            // Without checks: shards get such commands as they are.
            let line = fill(&mut random);
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let mut request = Vec::new();
            encode_command(&mut request, &words);
            let shard = both.shared.of(Slot::of(words[1])).unwrap();
            both.one.ask(&request, protocol);
            both.shared.servers[shard].ask(&request, protocol);
            both.check(&split(&mut random));
        }
    }
}

#[test]
fn what_cannot_be_split_is_refused() {
    let mut shared = Shared::new(3, Protocol::Resp2);
    let mut check = |line: &str, expect: &str| {
        assert_eq!(String::from_utf8(shared.ask(line)).unwrap(), expect, "{line}");
    };
    check("MSETNX a 1 b 2", "-CROSSSLOT Keys in request don't hash to the same slot\r\n");
    check("MSET a 1 b", "-ERR wrong number of arguments for 'mset' command\r\n");
    check("SINTERCARD 2 a b LIMIT -1", "-ERR LIMIT can't be negative\r\n");
    check("ZUNION 2 a b WEIGHTS 1", "-ERR syntax error\r\n");
}

#[test]
fn sketches_are_merged_where_the_destination_is() {
    let mut both = Both::new(Protocol::Resp2);
    for (key, elements) in [("a", 0..300), ("b", 200..900), ("c", 0..5)] {
        let elements: Vec<String> = elements.map(|element: u32| element.to_string()).collect();
        let mut request = Vec::new();
        let words = ["PFADD", key].into_iter().chain(elements.iter().map(String::as_str));
        encode_command(&mut request, &words.map(str::as_bytes).collect::<Vec<_>>());
        let shard = both.shared.of(Slot::of(key.as_bytes())).unwrap();
        both.one.ask(&request, Protocol::Resp2);
        both.shared.servers[shard].ask(&request, Protocol::Resp2);
    }
    both.check("PFCOUNT a b c missing");
    both.check("PFMERGE c a b");
    both.check("PFMERGE d a missing");
    both.check("PFMERGE e missing h");
    both.check("PFCOUNT c d");
    both.check("MSET f text g text");
    both.check("PFCOUNT a f");
}

#[test]
fn a_scan_sees_every_key_while_slots_move_and_the_routes_are_old() {
    let mut shared = Shared::new(3, Protocol::Resp3);
    let names: BTreeSet<Vec<u8>> = (0..100).map(|n| format!("key:{n}").into_bytes()).collect();
    for name in &names {
        assert_eq!(shared.ask_words(&[b"MSET", name, b"x"]), b"+OK\r\n");
    }
    let (mut random, mut seen, mut cursor) = (Random::new(3), BTreeSet::new(), b"0".to_vec());
    loop {
        assert!(base::number::parse_cursor(&cursor).unwrap() < 1 << 53, "it fits a double");
        let reply = shared.ask_words(&[b"SCAN", &cursor]);
        let mut raw = Raw(&reply);
        assert_eq!(raw.piece(), Ok(Piece::Group(2)));
        cursor = raw.text().unwrap().to_vec();
        seen.extend(raw.texts().unwrap().into_iter().map(<[u8]>::to_vec));
        if cursor == b"0" {
            break;
        }
        let name = names.iter().nth(random.between(0, names.len() - 1)).unwrap();
        shared.give(Slot::of(name), random.between(0, 2));
    }
    assert_eq!(seen, names);
}

#[test]
fn a_random_key_may_be_any() {
    let mut shared = Shared::new(3, Protocol::Resp2);
    assert_eq!(shared.ask("RANDOMKEY"), b"$-1\r\n");
    // One of ten keys is alone at its shard.
    let of = |shard: usize| {
        let names = (0..1000).map(|n| format!("k{n}"));
        names.filter(move |name| Slot::of(name.as_bytes()).index() * 3 / Slot::COUNT == shard)
    };
    let alone = of(0).next().unwrap();
    for name in of(1).take(9).chain([alone.clone()]) {
        shared.ask(&format!("MSET {name} x"));
    }
    let expect = format!("${}\r\n{alone}\r\n", alone.len()).into_bytes();
    let drawn = (0..1000).filter(|_| shared.ask("RANDOMKEY") == expect).count();
    assert!((50..200).contains(&drawn), "{drawn} of 1000 draws, where 100 are fair");
}

#[test]
fn all_shards_answer_as_one() {
    let mut shared = Shared::new(3, Protocol::Resp2);
    shared.ask("MSET a 1 b 2 c 3 d 4");
    assert_eq!(shared.ask("DBSIZE"), b":4\r\n");
    let reply = shared.ask("KEYS *");
    let keys: BTreeSet<&[u8]> = Raw(&reply).texts().unwrap().into_iter().collect();
    assert_eq!(keys, BTreeSet::from([b"a".as_slice(), b"b", b"c", b"d"]));
}

/// Commands whose replies are written out here, one for each shard.
#[test]
fn reports_of_all_shards() {
    let shared = Shared::new(2, Protocol::Resp2);
    let check = |line: &str, replies: [&str; 2], expect: &str| {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (buffer, spans) = joined(&words);
        let spec = catalog::find(words[0]).unwrap();
        let spec = catalog::find_subcommand(spec, words[1]).unwrap_or(spec);
        let (mut pending, parts) =
            begin(spec, &Args::new(&buffer, &spans), &shared, Protocol::Resp2).unwrap();
        let replies = replies.iter().take(parts.len()).map(|reply| reply.replace(' ', "\r\n"));
        let found = pending.next(replies.map(String::into_bytes).collect());
        assert_eq!(found, Next::Reply(expect.replace(' ', "\r\n").into_bytes()), "{line}");
    };
    check(
        "SLOWLOG GET 2",
        ["*2 *3 :4 :90 $1 a *3 :3 :70 $1 b ", "*1 *3 :4 :80 $1 c "],
        "*2 *3 :8 :90 $1 a *3 :9 :80 $1 c ",
    );
    check(
        "LATENCY LATEST",
        ["*1 *4 $1 x :10 :5 :9 ", "*2 *4 $1 a :1 :1 :1 *4 $1 x :20 :3 :3 "],
        "*2 *4 $1 a :1 :1 :1 *4 $1 x :20 :3 :9 ",
    );
    check(
        "LATENCY HISTORY x",
        ["*2 *2 :1 :5 *2 :2 :5 ", "*2 *2 :2 :7 *2 :3 :1 "],
        "*3 *2 :1 :5 *2 :2 :7 *2 :3 :1 ",
    );
    check(
        "LATENCY HISTOGRAM get",
        [
            "*2 $3 get *4 $5 calls :3 $1 h *4 :1 :1 :4 :3 ",
            "*2 $3 get *4 $5 calls :2 $1 h *2 :2 :2 ",
        ],
        "*2 $3 get *4 $5 calls :5 $14 histogram_usec *6 :1 :1 :2 :3 :4 :5 ",
    );
    check(
        "MEMORY STATS",
        [
            "*6 $14 peak.allocated :200 $15 total.allocated :50 $15 peak.percentage $2 25 ",
            "*6 $14 peak.allocated :200 $15 total.allocated :150 $15 peak.percentage $2 75 ",
        ],
        "*6 $14 peak.allocated :400 $15 total.allocated :200 $15 peak.percentage $2 50 ",
    );
    check("INFO KEY foo", ["$0  ", ""], "$26 slot:12182 node_index:1  ");
}

#[test]
fn clients_are_not_invited_to_repeat_a_write_that_a_shard_has_carried_out() {
    let (shards, down) = (Shared::new(2, Protocol::Resp2), "-CLUSTERDOWN no master\r\n");
    for (name, other, may_repeat) in [
        ("DEL", ":1\r\n", false),
        ("DEL", "-ERR shard-1 was lost\r\n", false),
        ("DEL", down, true),
        ("EXISTS", ":1\r\n", true),
    ] {
        let (bytes, spans) = joined(&[name.as_bytes(), b"bar", b"foo"]);
        let spec = catalog::find(name.as_bytes()).unwrap();
        let (mut split, _) =
            begin(spec, &Args::new(&bytes, &spans), &shards, Protocol::Resp2).unwrap();
        let Next::Reply(reply) = split.next(vec![down.into(), other.into()]) else {
            panic!("one round")
        };
        assert!(reply.ends_with(b"no master\r\n"));
        assert_eq!(retry_error(&reply).is_some(), may_repeat, "{name} {other}");
    }
}
