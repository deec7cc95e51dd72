//! Commands as text, and the calls that a node makes for each. A command that would fail does nothing.

use base::UnixMs;
use json::{Condition, Packed, Path};
use merge::{Amount, Cause, Counted, Refusal, own_stream_id};
use store::{Entry, Kind, Typed, Value};
use wire::bloom::{Header, Step};
use wire::data_type::DataType;
use wire::effect::{Effect, End, Expiry};
use wire::hyperloglog;
use wire::stream::{Sequence, StreamId};

use crate::groups::target_of;
use crate::node::{Node, count_of, elements_of, list_of, unfold};

fn bytes<'a>(words: &[&'a str]) -> Vec<&'a [u8]> {
    words.iter().map(|word| word.as_bytes()).collect()
}

pub(crate) fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word} is not a number"))
}

pub(crate) fn stream_id(word: &str) -> StreamId {
    let Some((ms, Sequence::Given(seq))) = StreamId::parse(word.as_bytes()) else {
        panic!("{word} is not an ID")
    };
    StreamId::new(ms, seq)
}

/// The type that a command needs.
fn kind_for(name: &str) -> Option<Kind> {
    match name {
        "INCRBY" | "INCRBYFLOAT" | "APPEND" | "SETRANGE" | "PFADD" => Some(Kind::String),
        "SADD" | "SREM" => Some(Kind::Set),
        "RPUSH" | "RPOP" => Some(Kind::List),
        "JSON.SET" => Some(Kind::Json),
        _ => [('L', Kind::List), ('H', Kind::Hash), ('Z', Kind::Zset), ('X', Kind::Stream)]
            .into_iter()
            .find_map(|(first, kind)| name.starts_with(first).then_some(kind)),
    }
}

impl Node {
    /// Runs a command. `expire KEY [FIELD]` and `evict KEY` stand for what a master removes by itself.
    pub(crate) fn run(&mut self, db: u16, command: &str) -> Result<(), Refusal> {
        let words: Vec<&str> = command.split(' ').collect();
        if target_of(&words).is_some() {
            return self.run_on_group(db, &words);
        }
        let found = words.get(1).and_then(|key| self.entry(db, key)).map(Entry::kind);
        if kind_for(words[0]).zip(found).is_some_and(|(needed, found)| needed != found) {
            return Ok(());
        }
        match words[..] {
            ["expire", key] => {
                self.write(db, &Effect::Delete { key: key.as_bytes() }, Cause::Expiry)
            }
            ["evict", key] => {
                self.write(db, &Effect::Delete { key: key.as_bytes() }, Cause::Cleanup)
            }
            ["expire", key, field] if found == Some(Kind::Hash) => self.write(
                db,
                &Effect::HashDelete { key: key.as_bytes(), fields: bytes(&[field]) },
                Cause::Expiry,
            ),
            ["JSON.SET", key, path, value] => self.set_json(db, key, path, value),
            ["BF.ADD", key, item] => {
                let edit = &mut Vec::new();
                let steps = [
                    Step::Create(Header::new(100, 0.01, None).unwrap()),
                    Step::Add(item.as_bytes()),
                ];
                steps.iter().for_each(|step| step.put(edit));
                self.write(
                    db,
                    &Effect::Typed { key: key.as_bytes(), kind: DataType::Bloom, edit },
                    Cause::Client,
                )
            }
            ["PFADD", key, ref elements @ ..] => self.raise(db, key, elements),
            ["INCRBYFLOAT", key, amount] => self.add(db, key, "", Counted::String, amount),
            ["HINCRBY", key, field, amount] => {
                self.add(db, key, field, Counted::Field(field.as_bytes()), amount)
            }
            ["ZINCRBY", key, amount, member] => {
                self.add(db, key, member, Counted::Score(member.as_bytes()), amount)
            }
            [name @ ("RENAME" | "COPY"), from, to] if from != to => {
                let Some(effects) = self.entry(db, from).map(|entry| unfold(entry, to.as_bytes()))
                else {
                    return Ok(());
                };
                self.run(db, &format!("DEL {to}"))?;
                self.write_all(db, &effects)?;
                if name == "RENAME" { self.run(db, &format!("DEL {from}")) } else { Ok(()) }
            }
            _ => self
                .effect(db, &words)
                .map_or(Ok(()), |effect| self.write(db, &effect, Cause::Client)),
        }
    }

    fn set_json(&mut self, db: u16, key: &str, path: &str, value: &str) -> Result<(), Refusal> {
        let document = self.entry(db, key).and_then(|entry| match entry.value() {
            Value::Typed(Typed::Json(document)) => Some(document),
            _ => None,
        });
        let (path, value) =
            (Path::parse(path.as_bytes()).unwrap(), Packed::parse(value.as_bytes()).unwrap());
        let Ok(Some(edit)) = json::set(document, &path, &value, Condition::Always) else {
            return Ok(());
        };
        let edit = &edit.finish(document).unwrap();
        self.write(
            db,
            &Effect::Typed { key: key.as_bytes(), kind: DataType::Json, edit },
            Cause::Client,
        )
    }

    /// The element `7:3` stands for one that has the rank 3 in register 7.
    fn raise(&mut self, db: u16, key: &str, elements: &[&str]) -> Result<(), Refusal> {
        if self.entry(db, key).is_some_and(|entry| count_of(entry).is_none()) {
            return Ok(());
        }
        let rank_of = |element: &&str| match element.split_once(':') {
            Some((register, rank)) => (number(register), number(rank)),
            None => {
                let (register, rank) = hyperloglog::place(element.as_bytes());
                (register as u16, rank)
            }
        };
        let ranks: Vec<merge::Rank> = elements.iter().map(rank_of).collect();
        self.shard.raise(&mut self.data, db, key.as_bytes(), &ranks, self.now).map(drop)
    }

    fn add(
        &mut self,
        db: u16,
        key: &str,
        name: &str,
        counted: Counted<'_>,
        amount: &str,
    ) -> Result<(), Refusal> {
        let old = elements_of(self.entry(db, key)).remove(name).unwrap_or("0".into());
        let Ok(old) = old.parse::<f64>() else { return Ok(()) };
        let parsed = Amount::parse(amount.as_bytes()).ok_or(Refusal::OutOfRange)?;
        if self.shard.add(&mut self.data, db, key.as_bytes(), counted, parsed, self.now)? {
            return Ok(());
        }
        let sum = old + number::<f64>(amount);
        self.run(
            db,
            &match counted {
                Counted::String => format!("SET {key} {sum} KEEPTTL"),
                Counted::Field(_) => format!("HSET {key} {name} {sum}"),
                Counted::Score(_) => format!("ZADD {key} {sum} {name}"),
            },
        )
    }

    fn effect<'a>(&self, db: u16, words: &[&'a str]) -> Option<Effect<'a>> {
        let key = words.get(1).map_or(&[][..], |key| key.as_bytes());
        let entry = self.data.store.db(db).get(key);
        let at = |seconds: &str| UnixMs(self.now.0 + 1000 * number::<u64>(seconds));
        let set =
            |value: &'a str, expiry| Effect::SetString { key, value: value.as_bytes(), expiry };
        Some(match *words {
            ["FLUSHDB"] => Effect::FlushDb,
            ["FLUSHALL"] => Effect::FlushAll,
            ["SWAPDB", a, b] => Effect::SwapDb { a: number(a), b: number(b) },
            ["FUNCTION", "LOAD", name] => Effect::FunctionLoad { name: name.as_bytes(), code: b"" },
            ["DEL", _] => Effect::Delete { key },
            ["EXPIRE", _, seconds] => Effect::ExpireAt { key, at: at(seconds) },
            ["PERSIST", _] => Effect::Persist { key },
            ["SET", _, value] => set(value, Expiry::Clear),
            ["SET", _, value, "KEEPTTL"] => set(value, Expiry::Keep),
            ["SET", _, value, "EX", seconds] => set(value, Expiry::At(at(seconds))),
            ["APPEND", _, value] => Effect::Append { key, value: value.as_bytes() },
            ["SETRANGE", _, offset, value] => {
                Effect::SetRange { key, offset: number(offset), value: value.as_bytes() }
            }
            ["INCRBY", _, delta] => {
                let old = entry.map_or(Some(0), |entry| match entry.value() {
                    Value::String(string) => string.integer(),
                    _ => None,
                });
                old?.checked_add(number(delta))?;
                Effect::IncrBy { key, delta: number(delta) }
            }
            ["HSET", _, ref pairs @ ..] => Effect::HashSet { key, pairs: bytes(pairs) },
            ["HSETEX", _, "KEEPTTL", "FIELDS", _, ref pairs @ ..] => {
                Effect::HashSetAndKeep { key, pairs: bytes(pairs) }
            }
            ["HDEL", _, ref fields @ ..] => Effect::HashDelete { key, fields: bytes(fields) },
            ["HEXPIRE", _, seconds, "FIELDS", "1", field] => {
                Effect::HashExpire { key, fields: vec![(at(seconds), field.as_bytes())] }
            }
            ["HPERSIST", _, "FIELDS", _, ref fields @ ..] => {
                Effect::HashPersist { key, fields: bytes(fields) }
            }
            ["SADD", _, ref members @ ..] => Effect::SetAdd { key, members: bytes(members) },
            ["SREM", _, ref members @ ..] => Effect::SetRemove { key, members: bytes(members) },
            ["ZADD", _, score, member] => {
                Effect::ZsetAdd { key, members: vec![(number(score), member.as_bytes())] }
            }
            ["ZREM", _, ref members @ ..] => Effect::ZsetRemove { key, members: bytes(members) },
            ["expire" | "RENAME" | "COPY", ..] => return None,
            [name, ..] if name.starts_with('X') => return self.stream_effect(entry, words),
            _ => return list_effect(&list_of(entry), words),
        })
    }

    fn stream_effect<'a>(&self, entry: Option<&Entry>, words: &[&'a str]) -> Option<Effect<'a>> {
        let key = words[1].as_bytes();
        let stream = entry.and_then(|entry| {
            if let Value::Stream(stream) = entry.value() { Some(stream) } else { None }
        });
        let last_id = stream.map_or(StreamId::MIN, |stream| stream.last_id());
        Some(match *words {
            ["XADD", _, "*", ref pairs @ ..] => {
                let lowest = last_id.next()?.max(StreamId::new(self.now.0, 0));
                Effect::StreamAdd {
                    key,
                    id: own_stream_id(self.member.region, lowest)?,
                    pairs: bytes(pairs),
                }
            }
            ["XADD", _, id, ref pairs @ ..] => Effect::StreamAdd {
                key,
                id: Some(stream_id(id)).filter(|id| *id > last_id)?,
                pairs: bytes(pairs),
            },
            ["XDEL", _, id] => Effect::StreamDelete { key, ids: vec![stream_id(id)] },
            ["XTRIM", _, "MAXLEN", len] => {
                Effect::StreamTrim { key, count: stream?.len().saturating_sub(number(len)) as u64 }
            }
            _ => panic!("unknown command {words:?}"),
        })
    }
}

fn list_effect<'a>(list: &[String], words: &[&'a str]) -> Option<Effect<'a>> {
    let key = words[1].as_bytes();
    let end = if words[0].starts_with('L') { End::Head } else { End::Tail };
    Some(match *words {
        ["LPUSH" | "RPUSH", _, ref values @ ..] => {
            Effect::ListPush { key, end, values: bytes(values) }
        }
        ["LPOP" | "RPOP", _] => Effect::ListPop { key, end, count: 1 },
        ["LPOP" | "RPOP", _, count] => Effect::ListPop { key, end, count: number(count) },
        ["LSET", _, index, value] => {
            list.get(number::<usize>(index))?;
            Effect::ListSet { key, index: number(index), value: value.as_bytes() }
        }
        ["LINSERT", _, side, pivot, value] => {
            let index =
                list.iter().position(|element| element == pivot)? + usize::from(side == "AFTER");
            Effect::ListInsert { key, index: index as u64, value: value.as_bytes() }
        }
        ["LREM", _, count, value] => {
            Effect::ListRemove { key, count: number(count), value: value.as_bytes() }
        }
        ["LTRIM", _, start, stop] => Effect::ListTrim {
            key,
            start: number(start),
            count: (number::<u64>(stop) + 1).saturating_sub(number(start)),
        },
        _ => panic!("unknown command {words:?}"),
    })
}
