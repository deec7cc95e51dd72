//! How a serial is added to a key of each type, and how the serials are read back. The name of a key begins with its type.

use std::io;

use testkit::client::{Client, Response};
use testkit::dataset::Dataset;
use wire::resp::response::encode_command;

use super::ledger::Contents;

/// Keys that are read in one pipeline.
const BATCH: usize = 200;
/// Stands for anything in a value that no writer can have put there. No write has this serial, so the judge reports the key.
const GARBAGE: u64 = 0;

/// A type of value. In its commands `K` stands for the key, `T` for its twin in the same slot, and `N` for the serial.
pub(super) struct Type {
    pub(super) name: &'static str,
    write: &'static [&'static str],
    read: &'static [&'static str],
    /// The serials, from the words of the last reply to `read`.
    serials: fn(Vec<String>) -> Vec<u64>,
}

/// The beginning of the name of a type whose writes Redis 7.0 lacks.
pub(super) const NEWER: &str = "newer-";

pub(super) const TYPES: &[Type] = &[
    Type { name: "string", write: &["APPEND K N,"], read: &["GET K"], serials: of_string },
    Type { name: "list", write: &["RPUSH K N"], read: &["LRANGE K 0 -1"], serials: numbers },
    Type { name: "set", write: &["SADD K N"], read: &["SMEMBERS K"], serials: sorted },
    Type { name: "hash", write: &["HINCRBY K N N"], read: &["HVALS K"], serials: sorted },
    Type { name: "zset", write: &["ZADD K N N"], read: &["ZRANGE K 0 -1"], serials: numbers },
    Type { name: "stream", write: &["XADD K * n N"], read: &["XRANGE K - +"], serials: of_stream },
    Type {
        name: "transaction",
        write: &["MULTI", "RPUSH K N", "RPUSH K N", "EXEC"],
        read: &["LRANGE K 0 -1"],
        serials: of_pairs,
    },
    Type {
        name: "deadline",
        write: &["MULTI", "RPUSH K N", "EXPIRE K 604800", "EXEC"],
        read: &["MULTI", "TTL K", "LRANGE K 0 -1", "EXEC"],
        serials: after_ttl,
    },
    Type {
        name: "newer-hash",
        write: &["HSETEX K FNX EX 604800 FIELDS 1 N N"],
        read: &["HVALS K"],
        serials: sorted,
    },
    Type {
        name: "newer-stream",
        write: &["XADD K ACKED MAXLEN 1000000 * n N"],
        read: &["XRANGE K - +"],
        serials: of_stream,
    },
];

/// Two keys that change in one transaction. Only scripts write pairs.
pub(super) const PAIR: &Type = &Type {
    name: "pair",
    write: &["MULTI", "RPUSH K N", "RPUSH T N", "EXEC"],
    read: &["MULTI", "LRANGE K 0 -1", "LRANGE T 0 -1", "EXEC"],
    serials: of_twins,
};

fn number(word: &str) -> u64 {
    word.parse().unwrap_or(GARBAGE)
}

fn numbers(words: Vec<String>) -> Vec<u64> {
    words.into_iter().map(|word| number(&word)).collect()
}

fn sorted(words: Vec<String>) -> Vec<u64> {
    let mut serials = numbers(words);
    serials.sort_unstable();
    serials
}

fn of_string(words: Vec<String>) -> Vec<u64> {
    words.into_iter().collect::<String>().split_terminator(',').map(number).collect()
}

/// Each entry is its id, the field and the serial.
fn of_stream(words: Vec<String>) -> Vec<u64> {
    numbers(words.into_iter().skip(2).step_by(3).collect())
}

fn of_pairs(words: Vec<String>) -> Vec<u64> {
    let whole = |pair: &[u64]| if pair.get(1) == Some(&pair[0]) { pair[0] } else { GARBAGE };
    numbers(words).chunks(2).map(whole).collect()
}

fn of_twins(words: Vec<String>) -> Vec<u64> {
    let mut serials = numbers(words);
    let twin = serials.split_off(serials.len() / 2);
    if serials == twin { serials } else { vec![GARBAGE] }
}

/// A TTL of -1 means that the key has lost its deadline.
fn after_ttl(mut words: Vec<String>) -> Vec<u64> {
    match words.remove(0).as_str() {
        "-1" => vec![GARBAGE],
        _ => numbers(words),
    }
}

fn type_of(key: &str) -> Option<&'static Type> {
    TYPES.iter().chain([PAIR]).find(|kind| key.split(':').next() == Some(kind.name))
}

fn is_pair(key: &str) -> bool {
    type_of(key).is_some_and(|kind| kind.name == PAIR.name)
}

/// The number of Redis keys in `contents`. A pair counts as two keys.
pub(super) fn key_count(contents: &Contents) -> u64 {
    (contents.len() + contents.keys().filter(|key| is_pair(key)).count()) as u64
}

/// Commands that are sent together. The reply to the last command counts.
pub(super) struct Request {
    bytes: Vec<u8>,
    commands: usize,
}

impl Request {
    fn new(commands: &[&str], key: &str, serial: u64) -> Request {
        let mut bytes = Vec::new();
        for command in commands {
            let words: Vec<String> = command
                .split(' ')
                .map(|word| match word {
                    "K" => key.to_owned(),
                    "T" => format!("{{{key}}}:twin"),
                    "N" | "N," => word.replace('N', &serial.to_string()),
                    _ => word.to_owned(),
                })
                .collect();
            encode_command(&mut bytes, &words.iter().map(String::as_bytes).collect::<Vec<_>>());
        }
        Request { bytes, commands: commands.len() }
    }

    pub(super) fn write(key: &str, serial: u64) -> Request {
        Request::new(type_of(key).expect("a key of a writer").write, key, serial)
    }

    pub(super) fn read(key: &str) -> Request {
        Request::new(type_of(key).map_or(&["EXISTS K"], |kind| kind.read), key, 0)
    }

    pub(super) fn delete(key: &str) -> Request {
        Request::new(&[if is_pair(key) { "DEL K T" } else { "DEL K" }], key, 0)
    }

    pub(super) fn call(&self, client: &mut Client) -> io::Result<Response> {
        client.send(&self.bytes)?;
        self.receive(client)
    }

    /// The last reply. For a transaction that was discarded: the error that caused it, which may be a MOVED.
    fn receive(&self, client: &mut Client) -> io::Result<Response> {
        let replies = (0..self.commands).map(|_| client.receive().map(|(reply, _)| reply));
        let mut replies = replies.collect::<io::Result<Vec<Response>>>()?;
        let last = replies.pop().expect("a request has a command");
        let is_discarded = matches!(&last, Response::Error(text) if text.starts_with("EXECABORT"));
        let cause = replies.into_iter().find(|reply| matches!(reply, Response::Error(_)));
        Ok(cause.filter(|_| is_discarded).unwrap_or(last))
    }
}

/// The serials in the reply to [`Request::read`].
pub(super) fn serials(key: &str, reply: Response) -> io::Result<Vec<u64>> {
    let words = words(reply)?;
    Ok(type_of(key).map_or_else(Vec::new, |kind| (kind.serials)(words)))
}

/// The strings and integers of a reply, depth first. An error reply is an error.
pub(super) fn words(reply: Response) -> io::Result<Vec<String>> {
    match reply {
        Response::Null => Ok(Vec::new()),
        Response::Bulk(bytes) => Ok(vec![String::from_utf8_lossy(&bytes).into_owned()]),
        Response::Integer(number) => Ok(vec![number.to_string()]),
        Response::Array(items) => {
            Ok(items.into_iter().map(words).collect::<io::Result<Vec<_>>>()?.concat())
        }
        other => Err(io::Error::other(format!("{other:?}"))),
    }
}

/// Reads all keys of an instance, except those of a [`Dataset`]. A twin is read with its pair.
pub(super) fn contents(client: &mut Client) -> io::Result<Contents> {
    let mut keys = words(client.call(&[b"KEYS", b"*"])?)?;
    keys.retain(|key| !Dataset::owns(key) && !key.ends_with("}:twin"));
    let mut contents = Contents::new();
    for batch in keys.chunks(BATCH) {
        let requests: Vec<Request> = batch.iter().map(|key| Request::read(key)).collect();
        client.send(&requests.iter().flat_map(|one| one.bytes.clone()).collect::<Vec<u8>>())?;
        for (key, request) in batch.iter().zip(requests) {
            contents.insert(key.clone(), serials(key, request.receive(client)?)?);
        }
    }
    Ok(contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_transaction_and_a_lost_deadline_are_garbage() {
        let rows: [(&str, &[&str], &[u64]); 8] = [
            ("string:1", &["4,15,"], &[4, 15]),
            ("stream:1", &["1-0", "n", "4", "1-1", "n", "15"], &[4, 15]),
            ("transaction:1", &["4", "4", "15"], &[4, GARBAGE]),
            ("pair:1", &["4", "15", "4", "15"], &[4, 15]),
            ("pair:1", &["4", "15", "4"], &[GARBAGE]),
            ("deadline:1", &["600", "4"], &[4]),
            ("deadline:1", &["-2"], &[]),
            ("deadline:1", &["-1", "4"], &[GARBAGE]),
        ];
        for (key, words, wanted) in rows {
            let items = words.iter().map(|word| Response::Bulk(word.as_bytes().to_vec()));
            assert_eq!(serials(key, Response::Array(items.collect())).unwrap(), wanted, "{key}");
        }
    }
}
