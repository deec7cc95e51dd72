//! All that one server holds, key by key, as text: to compare it with another server, or with itself at another time.
//!
//! Neither the version of a server nor how it keeps a value makes a difference.

use std::collections::BTreeMap;
use std::io;

use wire::resp::response::encode_command;

use super::compare;
use super::frame::Frame;
use super::keyspace::DATABASES;
use crate::client::Client;

/// Keys that are asked for at a time.
const BATCH: usize = 256;

/// What is under a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KeyContent {
    pub kind: String,
    /// Unix ms; `None`: it stays.
    pub deadline: Option<u64>,
    /// Of a stream also its groups.
    pub value: String,
}

/// What is under each key. The names begin with the database: `0 user:1`.
///
/// The connection speaks RESP2 and sees database 0, before and afterwards. An error, too, while the server loads its data.
pub fn contents(client: &mut Client) -> io::Result<BTreeMap<String, KeyContent>> {
    let mut all = BTreeMap::new();
    for db in 0..DATABASES {
        match ask(client, &[b"SELECT", db.to_string().as_bytes()]) {
            // A node of a Redis Cluster has one database.
            Err(error) if error.to_string().contains("cluster mode") => break,
            selected => _ = selected?,
        }
        let keys = ask(client, &[b"KEYS", b"*"])?;
        let keys = keys.items().unwrap_or_default().iter().filter_map(Frame::text);
        for batch in keys.collect::<Vec<&[u8]>>().chunks(BATCH) {
            for (key, content) in batch.iter().zip(read(client, batch)?) {
                all.insert(format!("{db} {}", key.escape_ascii()), content);
            }
        }
    }
    ask(client, &[b"SELECT", b"0"])?;
    // Those that were gone when their turn came.
    all.retain(|_, content| content.kind != "none");
    Ok(all)
}

/// What is under these keys.
fn read(client: &mut Client, keys: &[&[u8]]) -> io::Result<Vec<KeyContent>> {
    let mut output = Vec::new();
    keys.iter().for_each(|key| encode_command(&mut output, &[b"TYPE", key]));
    client.send(&output)?;
    let kinds = keys.iter().map(|_| hear(client)).collect::<io::Result<Vec<Frame>>>()?;
    output.clear();
    for (key, kind) in keys.iter().zip(&kinds) {
        ask_for(key, kind.text().unwrap_or_default(), &mut output);
    }
    client.send(&output)?;
    let contents = kinds.iter().map(|kind| {
        let kind = kind.text().unwrap_or_default();
        let deadline = hear(client)?.integer().and_then(|at| u64::try_from(at).ok());
        let mut value = text(kind, &hear(client)?);
        if kind == b"stream" {
            value.push_str(&format!(" {}", hear(client)?));
        }
        Ok(KeyContent { kind: String::from_utf8_lossy(kind).into_owned(), deadline, value })
    });
    contents.collect()
}

/// Appends the questions for a key of that type.
fn ask_for(key: &[u8], kind: &[u8], output: &mut Vec<u8>) {
    encode_command(output, &[b"PEXPIRETIME", key]);
    let value: &[&[u8]] = match kind {
        b"string" => &[b"GET", key],
        b"list" => &[b"LRANGE", key, b"0", b"-1"],
        b"hash" => &[b"HGETALL", key],
        b"set" => &[b"SMEMBERS", key],
        b"zset" => &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"],
        _ => &[b"XRANGE", key, b"-", b"+"],
    };
    encode_command(output, value);
    if kind == b"stream" {
        encode_command(output, &[b"XINFO", b"GROUPS", key]);
    }
}

fn ask(client: &mut Client, words: &[&[u8]]) -> io::Result<Frame> {
    let (_, raw) = client.call_raw(words)?;
    checked(&raw)
}

fn hear(client: &mut Client) -> io::Result<Frame> {
    let (_, raw) = client.receive()?;
    checked(&raw)
}

fn checked(raw: &[u8]) -> io::Result<Frame> {
    let reply = Frame::decode(raw);
    if reply.is_error() { Err(io::Error::other(reply.to_string())) } else { Ok(reply) }
}

/// A value in an order that depends on its elements alone, with its scores written in one way.
fn text(kind: &[u8], value: &Frame) -> String {
    let width = match kind {
        b"set" => 1,
        b"hash" => 2,
        b"zset" => return scores(value),
        _ => return value.to_string(),
    };
    match compare::items(value, width) {
        Some((kind, elements)) => Frame::Items(kind, Some(elements.concat())).to_string(),
        None => value.to_string(),
    }
}

/// Versions write them with more or fewer digits, and whether a zero keeps its sign depends on the encoding.
fn scores(value: &Frame) -> String {
    let pairs = value.items().unwrap_or_default().as_chunks().0.iter().map(|[member, score]| {
        let score = score.text().and_then(compare::number).unwrap_or(f64::NAN) + 0.0;
        format!("{member} {score}")
    });
    pairs.collect::<Vec<String>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_have_equal_texts() {
        let check = |kind: &[u8], reply: &[u8], expect: &str| {
            assert_eq!(text(kind, &Frame::decode(reply)), expect);
        };
        let four = b"*4\r\n$1\r\nb\r\n$1\r\n1\r\n$1\r\na\r\n$1\r\n2\r\n";
        check(b"list", four, r#"["b" "1" "a" "2"]"#);
        check(b"set", four, r#"["1" "2" "a" "b"]"#);
        check(b"hash", four, r#"["a" "2" "b" "1"]"#);
        let scores = b"*4\r\n$1\r\na\r\n$2\r\n-0\r\n$1\r\nb\r\n$19\r\n0.10000000000000001\r\n";
        check(b"zset", scores, r#""a" 0, "b" 0.1"#);
    }
}
