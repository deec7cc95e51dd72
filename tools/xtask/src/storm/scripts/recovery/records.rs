//! Records all keys of the instance once a second.
//!
//! ```text
//!   one shard       clients pause --> the time and the newest op --> all keys --> clients go on when the clock has moved
//!   several shards  clients pause --> the next consistency point --> all keys --> clients go on
//! ```

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use base::calendar::DateTime;
use base::{Epoch, Position, UnixMs, clock};
use testkit::client::{Client, Response};
use testkit::differential::{KeyContent, contents};
use testkit::random::Random;
use testkit::wait::try_within;

use crate::storm::Storm;

const EVERY: Duration = Duration::from_secs(1);
/// A master sets a consistency point once a second, if all shards can take part.
const POINT_WAIT: Duration = Duration::from_millis(1_500);
const POLL: Duration = Duration::from_millis(5);
/// Writes this far apart have different times, although a node does not read its clock for each write.
const APART_MS: u64 = 20;

/// The data of one moment.
pub(super) struct Record {
    at: UnixMs,
    /// The newest op; `None` with several shards.
    position: Option<Position>,
    /// For each key the hash of its content, and when it expires (Unix ms).
    keys: BTreeMap<String, (u64, Option<u64>)>,
}

fn hash(content: &KeyContent) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}

impl Record {
    fn new(at: UnixMs, position: Option<Position>, found: BTreeMap<String, KeyContent>) -> Record {
        let keys = found.into_iter().map(|(name, held)| (name, (hash(&held), held.deadline)));
        Record { at, position, keys: keys.collect() }
    }

    /// The flag of `pollux restore` for this moment.
    pub(super) fn point(&self) -> String {
        format!("--at {}", DateTime::of(self.at))
    }

    /// The flag for a random moment between this record and a later one. `None` if the master has changed between them.
    pub(super) fn point_before(&self, later: &Record, random: &mut Random) -> Option<String> {
        let mut between =
            |from: u64, to: u64| from + random.next_u64() % (to.saturating_sub(from) + 1);
        match (self.position, later.position) {
            (Some(from), Some(to)) if from.epoch != to.epoch => None,
            (Some(from), Some(to)) => {
                Some(format!("--op {}", Position { opid: between(from.opid, to.opid), ..from }))
            }
            _ => Some(format!("--at {}", DateTime::of(UnixMs(between(self.at.0, later.at.0))))),
        }
    }

    /// A line for each key in which `found` differs from the record. A key that has expired by `now` may be missing.
    pub(super) fn differences(
        &self,
        found: &BTreeMap<String, KeyContent>,
        now: UnixMs,
    ) -> Vec<String> {
        let living = self.keys.iter().filter(|(_, (_, expiry))| expiry.is_none_or(|at| at > now.0));
        let missing = living.filter(|(name, _)| !found.contains_key(*name));
        let others = found.iter().filter_map(|(name, content)| match self.keys.get(name) {
            None => Some(format!("{name} was not there: {content:?}")),
            Some((recorded, _)) if *recorded == hash(content) => None,
            Some(_) => Some(format!("{name} was different: {content:?}")),
        });
        missing.map(|(name, _)| format!("{name} is missing")).chain(others).collect()
    }
}

/// Takes records until the storm is over. Seconds in which the instance does not answer are left out.
pub(super) fn take(storm: &Storm, is_cluster: bool) -> Vec<Record> {
    let (mut records, mut last) = (Vec::new(), Instant::now());
    while !storm.is_over() {
        thread::sleep(EVERY.saturating_sub(last.elapsed()));
        last = Instant::now();
        records.extend(take_one(storm, is_cluster, records.len()));
    }
    records
}

fn take_one(storm: &Storm, is_cluster: bool, number: usize) -> Result<Record> {
    let client = &mut Client::connect(&storm.endpoints[0])?;
    let _paused = storm.pause_writers();
    mark(client, number)?;
    let (at, position) = match is_cluster {
        true => (next_consistency_point(client, number)?, None),
        false => (clock::unix_ms(), Some(newest_op(client)?)),
    };
    let record = Record::new(at, position, contents(client)?);
    while clock::unix_ms() <= at.plus_ms(APART_MS) {
        thread::sleep(POLL);
    }
    Ok(record)
}

/// Writes the record's number to a key, so that each record differs from all others. Fails on a former master.
fn mark(client: &mut Client, number: usize) -> Result<()> {
    let reply = client.call(&[b"SET", b"second", number.to_string().as_bytes()])?;
    ensure!(matches!(reply, Response::Simple(_)), "{reply:?}");
    Ok(())
}

/// Waits for the next consistency point, and returns its number. That number is the earliest time that restores to it.
fn next_consistency_point(client: &mut Client, number: usize) -> Result<UnixMs> {
    let newest = |client: &mut Client| -> Result<u64> {
        let reply = client.call(&[b"IINFO", b"0", b"pollux"])?;
        let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
        let value = text.lines().find_map(|line| line.strip_prefix("pollux_newest_cut:"));
        Ok(value.context("IINFO has no consistency point")?.parse()?)
    };
    let before = newest(client)?;
    // A new point needs a write since the last point. This write changes no data.
    mark(client, number)?;
    try_within(POINT_WAIT, POLL, "a consistency point", || {
        newest(client).map(|point| (point > before).then_some(UnixMs(point)))
    })
}

fn newest_op(client: &mut Client) -> Result<Position> {
    let mut field = |name| client.info_field("pollux", name);
    Ok(Position { epoch: Epoch(field("pollux_epoch")?), opid: field("pollux_opid")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_is_named_except_an_expired_key() {
        let key = |name: &str, value: &str, deadline| {
            (name.to_owned(), KeyContent { kind: "string".into(), deadline, value: value.into() })
        };
        let held = [
            key("same", "1", None),
            key("changed", "1", None),
            key("gone", "1", Some(200)),
            key("expired", "1", Some(100)),
        ];
        let found = [key("same", "1", None), key("changed", "2", None), key("new", "1", None)];
        let lines =
            Record::new(UnixMs(50), None, held.into()).differences(&found.into(), UnixMs(100));
        let named = Vec::from_iter(lines.iter().filter_map(|line| line.split(':').next()));
        assert_eq!(named, ["gone is missing", "changed was different", "new was not there"]);
    }
}
