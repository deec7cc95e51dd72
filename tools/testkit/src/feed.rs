//! Judges a change feed: random writes of all types, and a copy that is built from the entries alone.

mod clients;
mod copy;
mod skimmer;
mod writes;

use std::io;

pub use clients::Clients;
pub use copy::Copy;
pub use skimmer::Skimmer;
pub use writes::{PATTERN, random_writes};

use crate::client::{Client, Response};

/// An entry of a feed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub id: String,
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Entry {
    /// The entries in a RESP2 reply of XREAD or XREADGROUP. Any other reply than null is an error.
    pub fn all_of(reply: &Response) -> io::Result<Vec<Entry>> {
        let parse = || {
            let [_, entries] = items(items(reply)?.first()?)? else { return None };
            items(entries)?.iter().map(Entry::parse).collect()
        };
        let entries = if *reply == Response::Null { Some(Vec::new()) } else { parse() };
        entries.ok_or_else(|| io::Error::other(format!("{reply:?}")))
    }

    fn parse(entry: &Response) -> Option<Entry> {
        let [id, fields] = items(entry)? else { return None };
        Some(Entry { id: String::from_utf8(id.as_bytes()?.to_vec()).ok()?, fields: pairs(fields)? })
    }

    /// The value of a field. A missing field is empty.
    pub fn get(&self, name: &str) -> &[u8] {
        self.fields.iter().find(|(it, _)| it == name.as_bytes()).map_or(b"", |(_, value)| value)
    }

    /// The fields with a prefix, without that prefix.
    fn named(&self, prefix: &'static str) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let fields = self.fields.iter();
        fields.filter_map(move |(name, value)| {
            Some((name.strip_prefix(prefix.as_bytes())?.to_vec(), value.clone()))
        })
    }

    /// The entry as one line, without the fields `v` and `time`.
    pub fn line(&self) -> String {
        let shown = self.fields.iter().filter(|(name, _)| name != b"v" && name != b"time");
        let words = shown.map(|(name, value)| {
            String::from_utf8_lossy(&[name, &b"="[..], value].concat()).into_owned()
        });
        Vec::from_iter(words).join(" ")
    }
}

/// The two numbers of an ID.
fn order_of(id: &[u8]) -> (u64, u64) {
    let (ms, seq) = str::from_utf8(id).ok().and_then(|id| id.split_once('-')).expect("an ID");
    (ms.parse().expect("an ID"), seq.parse().expect("an ID"))
}

fn items(reply: &Response) -> Option<&[Response]> {
    if let Response::Array(items) = reply { Some(items) } else { None }
}

fn texts(reply: &Response) -> Option<Vec<Vec<u8>>> {
    items(reply)?.iter().map(|it| it.as_bytes().map(<[u8]>::to_vec)).collect()
}

fn pairs(reply: &Response) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    Some(
        texts(reply)?
            .as_chunks()
            .0
            .iter()
            .map(|[name, value]| (name.clone(), value.clone()))
            .collect(),
    )
}

/// Sends a command with one space between its words.
fn call(client: &mut Client, line: &str) -> io::Result<Response> {
    client.call(&Vec::from_iter(line.split(' ').map(str::as_bytes)))
}

/// Reads a feed by XREAD up to the present, and moves `position`.
pub fn read_all(client: &mut Client, feed: &str, position: &mut String) -> io::Result<Vec<Entry>> {
    let mut all = Vec::new();
    loop {
        let reply =
            call(client, &format!("XREAD COUNT 1000 STREAMS pollux:feed:{feed} {position}"))?;
        let entries = match reply {
            // A shard was slow. The command itself has waited.
            Response::Error(text) if text.starts_with("TRYAGAIN") && !all.is_empty() => {
                return Ok(all);
            }
            reply => Entry::all_of(&reply)?,
        };
        let Some(last) = entries.last() else { return Ok(all) };
        position.clone_from(&last.id);
        all.extend(entries.into_iter().filter(|entry| entry.get("op") != b"progress"));
    }
}
