//! Many keys and one large hash: written once, and read back when everything else has happened.

use std::ops::Range;

use crate::client::{Client, Response};

/// Values that one command writes or reads.
const BATCH: usize = 500;

const HASH: &[u8] = b"still:hash";
/// What comes before the names.
const WRITE_KEYS: &[&[u8]] = &[b"MSET"];
const READ_KEYS: &[&[u8]] = &[b"MGET"];
const WRITE_FIELDS: &[&[u8]] = &[b"HSET", HASH];
const READ_FIELDS: &[&[u8]] = &[b"HMGET", HASH];

/// How large it is.
#[derive(Clone, Copy, Debug)]
pub struct Dataset {
    pub keys: u64,
    /// Of the hash.
    pub fields: u64,
}

impl Dataset {
    /// Writes everything.
    pub fn fill(self, client: &mut Client) {
        write(client, WRITE_KEYS, self.keys);
        write(client, WRITE_FIELDS, self.fields);
    }

    /// Reads everything. Returns how many values are missing or wrong.
    pub fn missing(self, client: &mut Client) -> u64 {
        missing(client, READ_KEYS, self.keys) + missing(client, READ_FIELDS, self.fields)
    }

    /// Whether `key` belongs to a dataset, judged by its prefix.
    pub fn owns(key: &str) -> bool {
        key.starts_with("still:")
    }

    /// Number of keys, with that of the hash.
    pub fn key_count(self) -> u64 {
        self.keys + u64::from(self.fields > 0)
    }
}

fn name(number: u64) -> Vec<u8> {
    format!("still:{number}").into_bytes()
}

fn value(number: u64) -> Vec<u8> {
    format!("{number:064}").into_bytes()
}

fn batches(count: u64) -> impl Iterator<Item = Range<u64>> {
    (0..count).step_by(BATCH).map(move |first| first..count.min(first + BATCH as u64))
}

fn write(client: &mut Client, command: &[&[u8]], count: u64) {
    for numbers in batches(count) {
        let pairs: Vec<Vec<u8>> =
            numbers.flat_map(|number| [name(number), value(number)]).collect();
        let reply = call(client, command, &pairs);
        assert!(!matches!(reply, Response::Error(_)), "{reply:?}");
    }
}

fn missing(client: &mut Client, command: &[&[u8]], count: u64) -> u64 {
    let mut found = 0;
    for numbers in batches(count) {
        let names: Vec<Vec<u8>> = numbers.clone().map(name).collect();
        let reply = call(client, command, &names);
        let Response::Array(values) = &reply else { panic!("no list of values: {reply:?}") };
        let is_right = |(number, held): &(u64, &Response)| {
            held.as_bytes().is_some_and(|bytes| bytes == value(*number))
        };
        found += numbers.zip(values).filter(is_right).count() as u64;
    }
    count - found
}

fn call(client: &mut Client, command: &[&[u8]], rest: &[Vec<u8>]) -> Response {
    let words: Vec<&[u8]> = command.iter().copied().chain(rest.iter().map(Vec::as_slice)).collect();
    client.call(&words).expect("a reply")
}
