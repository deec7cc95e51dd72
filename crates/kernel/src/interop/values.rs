//! Compares the values of a source with those of the instance that follows it, before a cutover.
//!
//! ```text
//!   probe thread   SCAN, then DUMP and PTTL of each key --digests--> executor: which of these are not so here?
//!                  suspects <----------------------------------------'
//!                  after the scan: only the suspects, again and again
//! ```
//!
//! Clients of the source write during the scan, so a key may differ only because its write is on the way. A suspect is cleared when it
//! is equal once. What is left when the source's last write has come differs.

use std::time::{Duration, Instant};

use image::decode;
use protocol::message::{COMPARING_MS_MAX, ValueCheck};
use remote::Connection;
use store::Thresholds;
use store::digest::of_foreign;
use wire::rdb::dump;
use wire::resp::response::{Response, encode_command};

use crate::keyspace::Keyspace;

/// Keys that are fetched at once, at most.
const BATCH_KEYS_MAX: usize = 256;
/// Fewer keys are fetched at once while their values are larger than this together (bytes).
const BATCH_BYTES: usize = 1 << 20;
/// The scan ends when so many keys are suspect.
const SUSPECTS_MAX: usize = 10_000;
/// The scan ends after this time.
const SCAN_MAX: Duration = Duration::from_millis(COMPARING_MS_MAX);

/// A key of the source.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    db: u16,
    key: Vec<u8>,
    /// Of the value, and whether the key has a deadline.
    digest: (u64, bool),
}

impl Sample {
    /// Whether the instance has the key, and the same value.
    pub(super) fn is_in(&self, keys: &Keyspace) -> bool {
        let entry = (self.db < keys.databases()).then(|| keys.store().db(self.db).get(&self.key));
        entry
            .flatten()
            .is_some_and(|it| (of_foreign(it.value()), it.expiry().is_some()) == self.digest)
    }
}

/// Returns those of the samples that the instance does not have.
pub(super) type Judge<'j> = dyn Fn(Vec<Sample>) -> Result<Vec<Sample>, String> + 'j;

/// One comparison.
#[derive(Debug)]
pub(super) struct Values {
    /// Databases that are not done, the present one last.
    dbs: Vec<u16>,
    /// `None`: SCAN has come to the end of the present database.
    cursor: Option<Vec<u8>>,
    /// Keys that SCAN has named, and that are not fetched yet.
    found: Vec<Vec<u8>>,
    batch_keys: usize,
    suspects: Vec<(u16, Vec<u8>)>,
    compared: u64,
    incomplete: Option<String>,
    begun: Instant,
}

impl Values {
    /// `dbs`: the databases of the source that have keys.
    pub(super) fn new(dbs: Vec<u16>) -> Values {
        Values {
            dbs,
            cursor: Some(b"0".to_vec()),
            found: Vec::new(),
            batch_keys: 1,
            suspects: Vec::new(),
            compared: 0,
            incomplete: None,
            begun: Instant::now(),
        }
    }

    pub(super) fn is_scanning(&self) -> bool {
        !self.dbs.is_empty()
    }

    pub(super) fn check(&self) -> ValueCheck {
        let name = |(db, key): &(u16, Vec<u8>)| {
            format!("\"{:.100}\" in database {db}", key.escape_ascii().to_string())
        };
        ValueCheck {
            is_scanning: self.is_scanning(),
            compared: self.compared,
            differing: self.suspects.len() as u64,
            first_differing: self.suspects.first().map(name),
            incomplete: self.incomplete.clone(),
        }
    }

    /// Scans for `slice`; after the end of the scan it looks at all suspects again. An error is that of the connection.
    pub(super) fn step(
        &mut self,
        input: &mut Connection,
        judge: &Judge<'_>,
        slice: Duration,
    ) -> Result<(), String> {
        let until = Instant::now() + slice;
        while let Some(&db) = self.dbs.last() {
            if Instant::now() >= until {
                return Ok(());
            }
            if self.suspects.len() >= SUSPECTS_MAX {
                self.look_again(input, judge)?;
                if self.suspects.len() >= SUSPECTS_MAX / 2 {
                    self.end_scan("too many keys differ, or change all the time".to_owned());
                }
            } else if self.begun.elapsed() >= SCAN_MAX {
                self.end_scan(format!("the time of {} s is over", SCAN_MAX.as_secs()));
            } else if self.found.is_empty() {
                self.scan(input, db)?;
            } else {
                let keys = self.found.split_off(self.found.len().saturating_sub(self.batch_keys));
                let samples = self.fetch(input, db, keys)?;
                let count = samples.len() as u64;
                self.suspects.extend(judge(samples)?.into_iter().map(|it| (it.db, it.key)));
                self.compared += count;
            }
        }
        self.look_again(input, judge)
    }

    fn end_scan(&mut self, why: String) {
        self.incomplete = Some(why);
        self.dbs.clear();
    }

    /// Asks for more names of keys, or goes on to the next database.
    fn scan(&mut self, input: &mut Connection, db: u16) -> Result<(), String> {
        let Some(cursor) = &self.cursor else {
            self.dbs.pop();
            self.cursor = Some(b"0".to_vec());
            return Ok(());
        };
        let mut commands = Vec::new();
        encode_command(&mut commands, &[b"SCAN", cursor, b"COUNT", b"1000"]);
        let answers = ask_in(input, db, &commands, 1)?;
        let page = if let [Response::Array(page)] = answers.as_slice() { page } else { &answers };
        match page.as_slice() {
            [Response::Bulk(cursor), Response::Array(keys)] => {
                self.cursor = Some(cursor.clone()).filter(|cursor| cursor != b"0");
                self.found =
                    keys.iter().filter_map(Response::as_bytes).map(<[u8]>::to_vec).collect();
            }
            other => self.end_scan(refusal("SCAN", other)),
        }
        Ok(())
    }

    /// The digests of those of the keys that the source has, and lets see.
    fn fetch(
        &mut self,
        input: &mut Connection,
        db: u16,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<Sample>, String> {
        let mut commands = Vec::new();
        for key in &keys {
            encode_command(&mut commands, &[b"DUMP", key]);
            encode_command(&mut commands, &[b"PTTL", key]);
        }
        let answers = ask_in(input, db, &commands, 2 * keys.len())?;
        let (mut samples, mut bytes) = (Vec::new(), 0);
        for (key, answer) in keys.into_iter().zip(answers.chunks(2)) {
            match answer {
                [Response::Bulk(payload), Response::Integer(ttl)] => {
                    bytes += payload.len();
                    match digest_of_dump(payload) {
                        Some(value) => {
                            samples.push(Sample { db, key, digest: (value, *ttl != -1) })
                        }
                        None => {
                            self.incomplete = Some("a DUMP of the source cannot be read".to_owned())
                        }
                    }
                }
                // It was deleted since. If the instance has it still, the numbers of keys differ.
                [Response::Null, _] => {}
                other => self.end_scan(refusal("DUMP or PTTL", other)),
            }
        }
        let fitting = if bytes > BATCH_BYTES { self.batch_keys / 2 } else { self.batch_keys * 2 };
        self.batch_keys = fitting.clamp(1, BATCH_KEYS_MAX);
        Ok(samples)
    }

    /// Clears the suspects that are equal now. After an error all of them stay.
    fn look_again(&mut self, input: &mut Connection, judge: &Judge<'_>) -> Result<(), String> {
        let (mut left, mut at) = (Vec::new(), 0);
        while let Some((db, _)) = self.suspects.get(at) {
            let (db, batch) = (*db, self.suspects[at..].iter().take(self.batch_keys));
            let keys: Vec<Vec<u8>> =
                batch.take_while(|it| it.0 == db).map(|it| it.1.clone()).collect();
            at += keys.len();
            let samples = self.fetch(input, db, keys)?;
            left.extend(judge(samples)?.into_iter().map(|it| (it.db, it.key)));
        }
        self.suspects = left;
        Ok(())
    }
}

/// The answers to `count` commands in a database. If the source refuses SELECT, its refusal is each answer.
fn ask_in(
    input: &mut Connection,
    db: u16,
    commands: &[u8],
    count: usize,
) -> Result<Vec<Response>, String> {
    let mut all = Vec::new();
    encode_command(&mut all, &[b"SELECT", db.to_string().as_bytes()]);
    all.extend_from_slice(commands);
    let mut answers = input.pipeline(&all, count + 1)?;
    Ok(match answers.remove(0) {
        refusal @ Response::Error(_) => vec![refusal; count],
        _ => answers,
    })
}

fn refusal(command: &str, answers: &[Response]) -> String {
    let error = answers.iter().find_map(|answer| match answer {
        Response::Error(text) => Some(text.as_str()),
        _ => None,
    });
    format!("the source refuses {command}: {:.200}", error.unwrap_or("its answer is malformed"))
}

fn digest_of_dump(payload: &[u8]) -> Option<u64> {
    let mut value = dump::open(payload).ok()?;
    Some(of_foreign(decode::body(&mut value, &Thresholds::default())?.value()))
}
