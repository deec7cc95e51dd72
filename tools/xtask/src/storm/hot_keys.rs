//! Clients that read a few counters so often that the proxies cache them, and that sometimes increment a counter.
//!
//! No read may return less than any client had seen before the read was sent.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use std::{io, thread};

use testkit::client::{Client, Response};
use testkit::random::Random;

use super::Storm;

const KEYS: usize = 4;
/// Reads in one pipeline.
const READS: usize = 8 * KEYS;
/// On average, a client writes once in this many rounds, and asks for the hits once in this many rounds.
const ROUNDS_PER_WRITE: usize = 40;
const ROUNDS_PER_INFO: usize = 200;
const PAUSE: Duration = Duration::from_millis(3);
const RECONNECT: Duration = Duration::from_millis(200);
const REPLY_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct HotKeys {
    /// The greatest value of each counter that any client has seen.
    seen: [AtomicU64; KEYS],
    reads: AtomicU64,
    /// The most hits that INFO has shown. Masters that end take their counts with them.
    hits: AtomicU64,
}

impl HotKeys {
    /// Runs the client of one endpoint until the storm is over.
    pub(super) fn run(&self, storm: &Storm, address: &str, seed: u64) {
        let (mut random, mut connection) = (Random::new(seed), None);
        while !storm.is_over() {
            thread::sleep(if connection.is_some() { PAUSE } else { RECONNECT });
            let Ok(_writing) = storm.writing.try_read() else {
                // The failover of a zone may lose writes.
                self.seen.iter().for_each(|seen| seen.store(0, SeqCst));
                connection = None;
                continue;
            };
            connection = connection.or_else(|| connect(address));
            connection.take_if(|client| self.round(storm, address, client, &mut random).is_err());
        }
    }

    fn round(
        &self,
        storm: &Storm,
        address: &str,
        client: &mut Client,
        random: &mut Random,
    ) -> io::Result<()> {
        let before = self.seen.each_ref().map(|seen| seen.load(SeqCst));
        let keys = || (0..KEYS).cycle().take(READS);
        client
            .send(keys().map(|key| format!("GET hot:{key}\r\n")).collect::<String>().as_bytes())?;
        for key in keys() {
            let value = match client.receive()?.0 {
                Response::Null => 0,
                Response::Bulk(text) => String::from_utf8_lossy(&text).parse().unwrap_or(0),
                other => return Err(io::Error::other(format!("{other:?}"))),
            };
            if value < before[key] {
                storm.fail(format!(
                    "a stale read at {address}: hot:{key} is {value} after {}",
                    before[key]
                ));
                return Ok(());
            }
            self.seen[key].fetch_max(value, SeqCst);
            self.reads.fetch_add(1, SeqCst);
        }
        if random.between(1, ROUNDS_PER_WRITE) == 1 {
            let key = random.between(0, KEYS - 1);
            if let Response::Integer(value) =
                client.call(&[b"INCR", format!("hot:{key}").as_bytes()])?
            {
                self.seen[key].fetch_max(value.cast_unsigned(), SeqCst);
            }
        }
        if random.between(1, ROUNDS_PER_INFO) == 1 {
            self.hits.fetch_max(client.info_field("stats", "proxy_cache_hits")?, SeqCst);
        }
        Ok(())
    }

    /// Logs the counts. The storm fails if no read has tested a cache.
    pub(super) fn conclude(&self, storm: &Storm) {
        let (reads, hits) = (self.reads.load(SeqCst), self.hits.load(SeqCst));
        storm.log(format_args!("hot keys: {reads} reads, at least {hits} from caches"));
        if hits == 0 && !storm.has_failed() {
            storm.fail("no proxy has answered a read from its cache".to_owned());
        }
    }
}

/// The counters are in database 1, which the ledger does not cover.
fn connect(address: &str) -> Option<Client> {
    let mut client = Client::connect_within(address, REPLY_TIME).ok()?;
    matches!(client.call(&[b"SELECT", b"1"]), Ok(Response::Simple(_))).then_some(client)
}
