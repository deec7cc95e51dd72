//! Brings keys of a running instance to what they were.
//!
//! ```text
//!   image, log --only wanted keys--> memory --compare--> masters of the instance: RESTORE, UNLINK where they differ
//! ```
//!
//! A key whose time would be up by now stays as it is. Keys are removed first, which makes room for the others.
//! A restore of all keys also adds the libraries, indexes and aliases that are gone. Any other restore names them.

pub(crate) mod link;
mod now;
pub(crate) mod parts;
mod past;
mod wanted;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{KeysOutcome, KeysRequest, NodeAccess, RecoveryPlan, ShardMemory, TargetNode};
use base::{ClusterId, Grouping, UnixMs};
use link::Link;
use now::LARGE_BYTES;
use past::{Moment, Past};
use store::{Db, Entry, Value};
use wanted::Wanted;
use wire::resp::response::Response;

use crate::error::TransferError;
use crate::listing::Listing;
use crate::migrate::restore_definitions;
use crate::names::InstanceFolder;
use crate::progress::Progress;
use crate::store::Store;

/// Keys that are compared at a time.
const KEYS_AT_ONCE: usize = 64;
/// Names of each kind that are told.
const EXAMPLES_TOLD: usize = 10;

/// The running instance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Running<'r> {
    pub cluster: ClusterId,
    pub masters: &'r [TargetNode],
    pub access: &'r NodeAccess,
}

/// The least time between two reports of the number of keys.
const TELL_EVERY: Duration = Duration::from_millis(200);

/// Does what `request` says. `now`: by the clock of this host.
pub(crate) fn bring_back(
    store: &Store,
    plan: &RecoveryPlan,
    request: &KeysRequest,
    running: Running<'_>,
    now: UnixMs,
    progress: &mut Progress<'_>,
) -> Result<KeysOutcome, TransferError> {
    let wanted = Wanted::new(&request.pattern, request.db);
    let cluster = plan.cluster.unwrap_or(running.cluster);
    let folder = InstanceFolder { cluster, timeline: plan.instance.timeline };
    progress.expect(plan.bytes);
    progress.begin("reading the keys as they were");
    let mut pasts = Vec::new();
    for shard in &plan.shards {
        let listing = Listing::read(store, folder.shard(shard.shard))?;
        let route = listing.route_to(shard.end, &[])?;
        let lead_ms = listing.catalog.line().lead_ms();
        let (slots, at, shift_ms) = (shard.slots.clone(), plan.at_ms, request.shift_ms);
        let moment = Moment { slots, at, lead_ms, shift_ms };
        pasts.push(Past::restore(store, listing.folder, &route, wanted.clone(), moment, progress)?);
    }
    progress.begin("comparing them with those of the instance");
    let mut outcome = KeysOutcome::default();
    // Changes that the masters have confirmed.
    let mut done = 0;
    let mut told_at: Option<Instant> = None;
    // One grouping for all masters, so that each key is tried at exactly one master.
    let mut grouping = None;
    for master in running.masters {
        let mut confirmed = |count: u64| {
            done = count;
            if !request.dry_run && count > 0 && told_at.is_none_or(|at| at.elapsed() >= TELL_EVERY)
            {
                told_at = Some(Instant::now());
                progress.begin(format!("at least {count} keys are written or removed"));
            }
        };
        let worked = Link::open(master, running.cluster, running.access).and_then(|mut link| {
            let grouping = &*grouping.get_or_insert(now::grouping(&mut link)?);
            let (pasts, wanted, done) = (&pasts[..], &wanted, &mut confirmed);
            let (added_bytes, freed_bytes) = (0, 0);
            Work {
                link,
                master,
                grouping,
                pasts,
                wanted,
                request,
                now,
                done,
                added_bytes,
                freed_bytes,
            }
            .run(&mut outcome)
        });
        match worked {
            Err(error) if !request.dry_run => {
                let when = match done {
                    0 => "early, perhaps after some keys".to_owned(),
                    done => format!("after at least {done} keys"),
                };
                let error = error.to_string();
                let is_moved = error.contains("MOVED ") || error.contains("READONLY ");
                let why =
                    if is_moved { "a master has changed, or its slots have moved" } else { &error };
                return Err(TransferError::Refused(format!(
                    "the restore stopped {when} were written or removed, and the same command goes on with the rest: {why}"
                )));
            }
            worked => worked?,
        }
    }
    // Every shard with slots has the same definitions.
    if let Some(past) = pasts.iter().find(|past| !past.slots.is_empty()) {
        let mode = (request.pattern == "*", request.dry_run);
        outcome.warnings = restore_definitions(past.data(), running, request.db, mode)
            .unwrap_or_else(|why| {
                vec![format!("libraries and search indexes were not compared: {why}")]
            });
    }
    Ok(outcome)
}

/// What is done at one master.
struct Work<'w> {
    link: Link,
    master: &'w TargetNode,
    grouping: &'w Grouping,
    pasts: &'w [Past],
    wanted: &'w Wanted,
    request: &'w KeysRequest,
    now: UnixMs,
    /// Gets the number of keys that were written or removed, at all masters.
    done: &'w mut dyn FnMut(u64),
    added_bytes: u64,
    freed_bytes: u64,
}

impl Work<'_> {
    fn run(&mut self, outcome: &mut KeysOutcome) -> Result<(), TransferError> {
        let memory = now::memory(&mut self.link, self.master.shard)?;
        let databases = self.databases()?;
        let keep_new = self.request.keep_new;
        for db in databases.iter().filter(|_| !keep_new) {
            self.link.call(&[b"SELECT", db.to_string().as_bytes()])?;
            self.remove(*db, outcome)?;
        }
        for db in databases {
            self.link.call(&[b"SELECT", db.to_string().as_bytes()])?;
            for past in self.pasts {
                let entries = past.entries(db);
                let entries = entries.filter(|entry| {
                    self.master.slots.contains(self.grouping.slot_of(entry.key()))
                        && self.wanted.has(db, entry.key())
                });
                let entries: Vec<&Entry> = entries.collect();
                for entries in entries.chunks(KEYS_AT_ONCE) {
                    self.write(past, entries, outcome)?;
                }
            }
        }
        let (added_bytes, freed_bytes) = (self.added_bytes, self.freed_bytes);
        outcome.memory.extend(memory.map(|it| ShardMemory { added_bytes, freed_bytes, ..it }));
        Ok(())
    }

    /// Those that have keys now, or had some.
    fn databases(&mut self) -> Result<Vec<u16>, TransferError> {
        if let Some(db) = self.wanted.db() {
            return Ok(vec![db]);
        }
        let mut databases: BTreeSet<u16> = self.pasts.iter().flat_map(Past::databases).collect();
        let info = self.link.call(&[b"INFO", b"keyspace"])?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
        // db0:keys=1,expires=0,avg_ttl=0
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse::<u16>().ok();
        databases.extend(info.lines().filter_map(number));
        Ok(databases.into_iter().collect())
    }

    /// Writes those of the keys that are not what they were.
    fn write(
        &mut self,
        past: &Past,
        entries: &[&Entry],
        outcome: &mut KeysOutcome,
    ) -> Result<(), TransferError> {
        let keys: Vec<&[u8]> = entries.iter().map(|entry| entry.key()).collect();
        let found = now::look(&mut self.link, &keys)?;
        for (entry, found) in entries.iter().zip(found) {
            let deadline = entry.expiry().map(|at| past.times().to_system(at));
            let is_due = |at: UnixMs| past.times().to_system(at) <= self.now;
            if entry.expiry().is_some_and(is_due) || has_only_due_fields(entry, is_due) {
                continue;
            }
            let (print, payload) = now::wanted(entry, past.times());
            let (count, examples) = match found {
                Some((found, _)) if found == print => {
                    outcome.equal += 1;
                    continue;
                }
                Some(_) => (&mut outcome.changed, &mut outcome.examples.changed),
                None => (&mut outcome.added, &mut outcome.examples.added),
            };
            note(entry.key(), count, examples);
            // A key that shrinks may come after the one that needs its room, so it frees nothing here.
            let bytes = Db::usage_of(entry, 0) as u64;
            self.added_bytes += bytes.saturating_sub(found.map_or(0, |(_, bytes)| bytes));
            if self.request.dry_run {
                continue;
            }
            let is_large = payload.len() > LARGE_BYTES;
            if is_large && !matches!(entry.value(), Value::Stream(_)) {
                let value = entry.value();
                parts::write(
                    &mut self.link,
                    (entry.key(), self.grouping.slot_of(entry.key())),
                    value,
                    deadline,
                    past.times(),
                )?;
            } else {
                let at = deadline.map_or(0, |at| at.0).to_string();
                let words: [&[u8]; 6] =
                    [b"RESTORE", entry.key(), at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"];
                self.link.queue(&words);
            }
        }
        self.link.exchange()?;
        (self.done)(changes(outcome));
        Ok(())
    }

    /// Removes what was not there.
    fn remove(&mut self, db: u16, outcome: &mut KeysOutcome) -> Result<(), TransferError> {
        let (mut cursor, pattern) = (b"0".to_vec(), self.wanted.pattern());
        loop {
            let scan: [&[u8]; 6] = [b"SCAN", &cursor, b"MATCH", pattern, b"COUNT", b"1000"];
            let Response::Array(answer) = self.link.call(&scan)? else { return Ok(()) };
            let [next, Response::Array(keys)] = &answer[..] else { return Ok(()) };
            for key in keys.iter().filter_map(Response::as_bytes) {
                // Of other slots another host may know what was there.
                let past = self.pasts.iter().find(|past| past.owned(key));
                if !self.wanted.matches(key) || past.is_none_or(|past| past.get(db, key).is_some())
                {
                    continue;
                }
                note(key, &mut outcome.removed, &mut outcome.examples.removed);
                match self.request.dry_run {
                    true => self.link.queue(&[b"MEMORY", b"USAGE", key]),
                    false => self.link.queue(&[b"UNLINK", key]),
                }
            }
            let replies = self.link.exchange()?;
            if self.request.dry_run {
                self.freed_bytes += replies.iter().map(now::bytes_of).sum::<u64>();
            }
            (self.done)(changes(outcome));
            cursor = next.as_bytes().unwrap_or(b"0").to_vec();
            if cursor == b"0" {
                return Ok(());
            }
        }
    }
}

/// Whether the key is a hash that would vanish as soon as it is written.
fn has_only_due_fields(entry: &Entry, is_due: impl Fn(UnixMs) -> bool) -> bool {
    let Value::Hash(hash) = entry.value() else { return false };
    hash.iter_deadlines().filter(|(at, _)| is_due(*at)).count() == hash.len()
}

fn changes(outcome: &KeysOutcome) -> u64 {
    outcome.added + outcome.changed + outcome.removed
}

fn note(key: &[u8], count: &mut u64, examples: &mut Vec<String>) {
    *count += 1;
    if examples.len() < EXAMPLES_TOLD {
        examples.push(String::from_utf8_lossy(key).into_owned());
    }
}
