//! A client whose commands of search are long, so that faults and moves meet these commands halfway.
//!
//! ```text
//!   write a batch of documents --> FT.CREATE --> FT.AGGREGATE has all documents --> FT.DROPINDEX with DD leaves none
//! ```
//!
//! Invariant: each batch has its own index and prefix. So a late command of a failed batch changes no later batch.

use std::time::Duration;
use std::{io, thread};

use testkit::client::{Client, Response};
use testkit::random::Random;

use super::Storm;
use super::searcher::{call, connect};
use super::values::words;

/// A node needs several slices for these documents, and a proxy several portions.
const DOCUMENTS: usize = 2500;
const DOCUMENTS_PER_PIPELINE: usize = 100;
const PAUSE: Duration = Duration::from_secs(1);
/// Neither the ledger nor the searcher covers this database.
const DATABASE: u16 = 3;

/// Runs the client until the storm is over.
pub(super) fn run(storm: &Storm, seed: u64) {
    let (mut random, mut failed, mut checked) = (Random::new(seed), None, 0);
    for serial in (1..).take_while(|_| !storm.is_over()) {
        thread::sleep(PAUSE);
        let Ok(_writing) = storm.writing.try_read() else { continue };
        let Some(mut client) = connect(random.pick::<String>(&storm.endpoints), DATABASE) else {
            continue;
        };
        failed.take_if(|name: &mut String| remove(&mut client, name).is_ok());
        if failed.is_none() {
            let name = format!("batch{serial}");
            match check_batch(storm, &mut client, &name) {
                Ok(()) => checked += 1,
                Err(_) => failed = Some(name),
            }
        }
    }
    storm.log(format_args!("search: {checked} batches were aggregated and deleted"));
    if checked == 0 && !storm.has_failed() {
        storm.fail("no batch of documents was deleted".to_owned());
    }
}

/// An error is a command without a good reply, which a fault can cause. A wrong answer fails the storm.
fn check_batch(storm: &Storm, client: &mut Client, name: &str) -> io::Result<()> {
    for numbers in Vec::from_iter(1..=DOCUMENTS).chunks(DOCUMENTS_PER_PIPELINE) {
        let writes = numbers.iter().map(|number| format!("HSET {name}:{number} n {number}\r\n"));
        client.send(writes.collect::<String>().as_bytes())?;
        numbers.iter().try_for_each(|_| words(client.receive()?.0).map(drop))?;
    }
    confirm(call(client, &create(name))?)?;
    let reducers = "REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum";
    let found = words(call(client, &format!("FT.AGGREGATE {name} * GROUPBY 0 {reducers}"))?)?;
    let sum = DOCUMENTS * (DOCUMENTS + 1) / 2;
    if found.join(" ") != format!("1 count {DOCUMENTS} sum {sum}") {
        storm.fail(format!("{name} has {DOCUMENTS} documents, and an aggregation says {found:?}"));
    }
    confirm(call(client, &format!("FT.DROPINDEX {name} DD"))?)?;
    let left = words(call(client, &format!("KEYS {name}:*"))?)?;
    if let Some(key) = left.first() {
        storm.fail(format!("DD has left {} documents, such as {key}", left.len()));
    }
    Ok(())
}

/// Removes the rest of a failed batch. Some shards may lack the index.
fn remove(client: &mut Client, name: &str) -> io::Result<()> {
    call(client, &create(name))?;
    confirm(call(client, &format!("FT.DROPINDEX {name} DD"))?)
}

/// Removes the indexes that failed batches have left in some shards.
pub(super) fn remove_all(client: &mut Client) -> io::Result<()> {
    confirm(call(client, &format!("SELECT {DATABASE}"))?)?;
    words(call(client, "FT._LIST")?)?.iter().try_for_each(|name| remove(client, name))
}

fn create(name: &str) -> String {
    format!("FT.CREATE {name} PREFIX 1 {name}: SCHEMA n NUMERIC")
}

pub(super) fn confirm(reply: Response) -> io::Result<()> {
    match reply {
        Response::Simple(_) => Ok(()),
        other => Err(io::Error::other(format!("{other:?}"))),
    }
}
