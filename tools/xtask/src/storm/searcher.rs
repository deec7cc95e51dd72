//! A client that changes documents, and compares queries of their index with a plain scan. Beside JSON, it also fills a Bloom filter.
//!
//! ```text
//!   write --> read all documents --> query --> read all documents again --> if both readings agree, the query must agree
//! ```
//!
//! A query by a vector must give the true distances of present documents. A query must not fail for long while all keys can be read.
//!
//! Invariant: no other client writes these keys, and no value comes twice. So equal readings prove that nothing has changed.

use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::{Result, ensure};
use testkit::client::{Client, Response};
use testkit::random::Random;

use super::Storm;
use super::values::words;

const KEYS: usize = 200;
/// The ledger does not cover this database.
const DATABASE: u16 = 2;
const PAUSE: Duration = Duration::from_millis(50);
const REPLY_TIME: Duration = Duration::from_secs(3);

/// A proxy repeats a query for up to 10 s while slots move.
const QUERY_PAUSE_MAX: Duration = Duration::from_secs(15);
/// The digits of a document's number are its vector.
const DIGITS: usize = 8;
const VECTOR: &str = "VECTOR HNSW 6 TYPE UINT8 DIM 8 DISTANCE_METRIC L2";
/// With so little effort, even a small shard walks its graph.
const NEAREST: [&str; 3] = ["FT.SEARCH", "wanted", "*=>[KNN 2 @v $v EF_RUNTIME 1 AS d]"];

/// The time in which all keys could be read, and no query was answered.
#[derive(Default)]
struct Pauses {
    since: Option<Instant>,
    longest: Duration,
}

/// The commands for one type of document. `K` stands for the key, `N` for a number, and `V` for its vector.
pub(super) struct Documents {
    create: &'static str,
    write: &'static str,
    read: &'static str,
    has_filter: bool,
}

/// Adds an item to a Bloom filter and to a set, and returns whether the filter has all items of a sample, and as many as the set.
const ADD_ITEM: &str = "if redis.call('BF.ADD', KEYS[1], ARGV[1]) == 1 then redis.call('SADD', KEYS[2], ARGV[1]) end \
    for _, item in ipairs(redis.call('SRANDMEMBER', KEYS[2], 20)) do \
        if redis.call('BF.EXISTS', KEYS[1], item) == 0 then return 0 end \
    end \
    return redis.call('BF.CARD', KEYS[1]) == redis.call('SCARD', KEYS[2]) and 1 or 0";

pub(super) const HASHES: Documents = Documents {
    create: "FT.CREATE found SCHEMA n NUMERIC v",
    write: "HSET K n N v V",
    read: "HGET K n",
    has_filter: false,
};
pub(super) const JSON: Documents = Documents {
    create: "FT.CREATE found ON JSON SCHEMA $.n AS n NUMERIC $.v AS v",
    write: "JSON.MERGE K $ {\"n\":N,\"v\":V}",
    read: "JSON.GET K .n",
    has_filter: true,
};

pub(super) fn call(client: &mut Client, command: &str) -> io::Result<Response> {
    client.call(&Vec::from_iter(command.split(' ').map(str::as_bytes)))
}

pub(super) fn connect(address: &str, database: u16) -> Option<Client> {
    let mut client = Client::connect_within(address, REPLY_TIME).ok()?;
    let selected = call(&mut client, &format!("SELECT {database}"));
    matches!(selected, Ok(Response::Simple(_))).then_some(client)
}

fn digits(number: usize) -> String {
    format!("{number:0DIGITS$}")
}

fn squared_distance(one: usize, other: usize) -> u32 {
    digits(one)
        .bytes()
        .zip(digits(other).bytes())
        .map(|(a, b)| u32::from(a.abs_diff(b)).pow(2))
        .sum()
}

impl Documents {
    pub(super) fn create_index(&self, storm: &Storm) -> Result<()> {
        let mut client = storm.endpoints.iter().find_map(|address| connect(address, DATABASE));
        for command in [&format!("{} {VECTOR}", self.create), "FT.ALIASADD wanted found"] {
            let reply = client.as_mut().map(|client| call(client, command)).transpose()?;
            ensure!(matches!(reply, Some(Response::Simple(_))), "{command}: {reply:?}");
        }
        Ok(())
    }

    /// Runs the client until the storm is over.
    pub(super) fn search(&self, storm: &Storm, seed: u64) {
        let (mut random, mut connection, mut compared) = (Random::new(seed), None, 0);
        let mut pauses = Pauses::default();
        for serial in (1..).take_while(|_| !storm.is_over()) {
            thread::sleep(PAUSE);
            let Ok(_writing) = storm.writing.try_read() else {
                (connection, pauses.since) = (None, None);
                continue;
            };
            connection =
                connection.or_else(|| connect(random.pick::<String>(&storm.endpoints), DATABASE));
            let has_asked = &mut false;
            connection.take_if(|client| {
                self.round(storm, client, (&mut random, serial), (&mut pauses, has_asked))
                    .map(|count| compared += count)
                    .is_err()
            });
            pauses.since = pauses.since.filter(|_| *has_asked);
        }
        let longest = pauses.longest.as_secs_f64();
        storm.log(format_args!(
            "search: {compared} queries were compared with a scan, and their longest pause was {longest:.1} s"
        ));
        if compared == 0 && !storm.has_failed() {
            storm.fail("no query was answered".to_owned());
        }
    }

    /// Returns the number of compared queries.
    fn round(
        &self,
        storm: &Storm,
        client: &mut Client,
        (random, serial): (&mut Random, usize),
        (pauses, has_asked): (&mut Pauses, &mut bool),
    ) -> io::Result<u64> {
        let (key, lowest) =
            (random.between(0, KEYS - 1), serial.saturating_sub(random.between(0, 4 * KEYS)));
        let write = if random.between(1, 8) == 1 { "DEL K" } else { self.write };
        call(
            client,
            &write
                .replace(" K", &format!(" doc:{key}"))
                .replace(" N", &format!(" {serial}"))
                .replace(":N", &format!(":{serial}"))
                .replace(" V", &format!(" {}", digits(serial)))
                .replace(":V", &format!(":{:?}", digits(serial).as_bytes()).replace(' ', "")),
        )?;
        let item = serial.to_string();
        let add = ["EVAL", ADD_ITEM, "2", "{seen}filter", "{seen}set", &item].map(str::as_bytes);
        if self.has_filter && client.call(&add)? == Response::Integer(0) {
            storm.fail(format!("the Bloom filter differs from its set after item {item}"));
        }
        let before = self.scan(client)?;
        *has_asked = true;
        let since = *pauses.since.get_or_insert_with(Instant::now);
        let by_number =
            format!("FT.SEARCH found @n:[{lowest},+inf] NOCONTENT SORTBY n LIMIT 0 {KEYS}");
        let probe = digits(lowest);
        let by_vector = NEAREST
            .into_iter()
            .chain(["RETURN", "1", "d", "DIALECT", "2", "PARAMS", "2", "v", &probe]);
        let mut ask = |query: Vec<&str>| {
            let reply = client.call(&Vec::from_iter(query.iter().map(|word| word.as_bytes())));
            pauses.longest = pauses.longest.max(since.elapsed());
            if since.elapsed() > QUERY_PAUSE_MAX {
                storm.fail(format!(
                    "keys are read, but no query was answered for {:?}: {reply:?}",
                    since.elapsed()
                ));
            }
            if matches!(&reply, Ok(Response::Error(text)) if text.contains("no such index") || text.contains("definitions"))
            {
                storm.fail(format!("the index is damaged: {reply:?}"));
            }
            words(reply?)
        };
        let (found, nearest) = (ask(by_number.split(' ').collect())?, ask(by_vector.collect())?);
        pauses.since = None;
        if self.scan(client)? != before {
            return Ok(0);
        }
        let is_true = |[key, _, distance]: &[String; 3]| {
            let number = before.iter().find(|(_, own)| *key == format!("doc:{own}"));
            number.is_some_and(|(number, _)| {
                *distance == squared_distance(*number, lowest).to_string()
            })
        };
        let near = nearest[1..].as_chunks().0;
        if near.len() != before.len().min(2) || !near.iter().all(is_true) {
            storm.fail(format!(
                "the nearest to {probe} are {nearest:?}, and a scan has found {before:?}"
            ));
        }
        let hits = Vec::from_iter(
            before
                .into_iter()
                .filter(|(number, _)| *number >= lowest)
                .map(|(_, key)| format!("doc:{key}")),
        );
        if found != [vec![hits.len().to_string()], hits.clone()].concat() {
            storm.fail(format!("a query from {lowest} has found {found:?}, and a scan {hits:?}"));
        }
        Ok(1)
    }

    /// The number of each document with its key, in ascending order.
    fn scan(&self, client: &mut Client) -> io::Result<Vec<(usize, usize)>> {
        let reads = (0..KEYS).map(|key| self.read.replace(" K", &format!(" doc:{key}")) + "\r\n");
        client.send(reads.collect::<String>().as_bytes())?;
        let mut documents = Vec::new();
        for key in 0..KEYS {
            for word in words(client.receive()?.0)? {
                documents.push((word.parse().map_err(io::Error::other)?, key));
            }
        }
        documents.sort_unstable();
        Ok(documents)
    }
}
