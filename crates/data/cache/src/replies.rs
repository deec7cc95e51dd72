//! The proxy's side: cached replies. A *read* is a request together with everything else that decides its reply.
//!
//! ```text
//!   insert --> Registering --notice--> Registered --next read--> Fetching --fill--> Ready
//! ```
//!
//! Invariants
//! - A reply is fetched only after the master has registered its key.
//! - A reply is used only while both its registration and the lease of its shard last.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::mem;
use std::sync::Arc;

use base::{ShardId, Tick};

use crate::{LEASE, Map, Notice, Request, Ticket};

/// A registration without an answer counts as refused after this time, ms.
const ANSWER_MS: u64 = 100;
/// The memory of an entry besides its read and reply, with its share of the table (bytes).
const ENTRY_BYTES: usize = 256;

#[derive(PartialEq, Eq, Debug)]
enum EntryState {
    Registering,
    Registered,
    /// An entry whose reply cannot be kept stays in this state, so the reply is not fetched again at once.
    Fetching,
    Ready(Arc<[u8]>),
}

#[derive(Debug)]
struct Entry {
    read: Box<[u8]>,
    serial: u64,
    shard: ShardId,
    until: Tick,
    state: EntryState,
}

impl Entry {
    fn bytes(&self) -> usize {
        let reply = if let EntryState::Ready(reply) = &self.state { reply.len() } else { 0 };
        ENTRY_BYTES + self.read.len() + reply
    }
}

#[derive(Debug, Default)]
struct Lease {
    until: Tick,
    next_renewal: Tick,
    /// Hits that the master has not been told.
    hits: u32,
}

impl Lease {
    fn renew(&mut self, now: Tick) -> Option<Request> {
        (now >= self.next_renewal).then(|| {
            self.next_renewal = now.plus(LEASE * 3 / 5);
            Request::Renew { sent: now.0, hits: mem::take(&mut self.hits) }
        })
    }
}

/// The result of [`Cache::look_up`]. Except for a hit, the client's request goes to its shard.
#[derive(PartialEq, Eq, Debug)]
pub enum Lookup<'a> {
    Hit(&'a Arc<[u8]>),
    /// The read has no entry.
    Absent {
        hash: u64,
    },
    /// The proxy must send the read to the master, and pass the reply to [`Cache::fill`].
    Fetch(Ticket),
    Unusable,
}

/// The cache of one thread.
#[derive(Debug, Default)]
pub struct Cache {
    /// By the hash of the read.
    entries: Map<u64, Entry>,
    leases: BTreeMap<ShardId, Lease>,
    serial: u64,
    bytes: usize,
    bytes_max: usize,
    /// Requests for the masters of these shards.
    pub outbox: Vec<(ShardId, Request)>,
}

impl Cache {
    /// Drops everything, and sets the bound for memory. The links to all masters must be closed.
    pub fn reset(&mut self, bytes_max: usize) {
        *self = Cache { serial: self.serial, bytes_max, ..Cache::default() };
    }

    #[inline]
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// `clock` must show a time after the arrival of the client's request.
    pub fn look_up(&mut self, read: &[u8], clock: impl FnOnce() -> Tick) -> Lookup<'_> {
        let hash = self.entries.hasher().hash_one(read);
        let Some(entry) = self.entries.get_mut(&hash).filter(|entry| *entry.read == *read) else {
            return Lookup::Absent { hash };
        };
        let now = clock();
        if now >= entry.until {
            return Lookup::Absent { hash };
        }
        if matches!(entry.state, EntryState::Registering | EntryState::Fetching) {
            return Lookup::Unusable;
        }
        let lease = self.leases.entry(entry.shard).or_default();
        self.outbox.extend(lease.renew(now).map(|request| (entry.shard, request)));
        match &mut entry.state {
            EntryState::Ready(reply) => {
                if now < lease.until {
                    Lookup::Hit(reply)
                } else {
                    Lookup::Unusable
                }
            }
            state => {
                assert_eq!(
                    *state,
                    EntryState::Registered,
                    "a reply is fetched only after the registration"
                );
                *state = EntryState::Fetching;
                Lookup::Fetch(Ticket { hash, serial: entry.serial })
            }
        }
    }

    pub fn count_hit(&mut self, shard: ShardId) {
        let lease = self.leases.entry(shard).or_default();
        lease.hits = lease.hits.saturating_add(1);
    }

    /// Begins an entry for a read of `key`, if there is room. Entries expire soon, and hotter reads ask for the room first.
    pub fn insert(&mut self, read: &[u8], shard: ShardId, db: u16, key: &[u8], now: Tick) {
        self.serial += 1;
        let ticket = Ticket { hash: self.entries.hasher().hash_one(read), serial: self.serial };
        self.remove(ticket.hash);
        let (until, state) = (now.plus_ms(ANSWER_MS), EntryState::Registering);
        let entry = Entry { read: read.into(), serial: ticket.serial, shard, until, state };
        if self.bytes + entry.bytes() <= self.bytes_max {
            self.bytes += entry.bytes();
            self.entries.insert(ticket.hash, entry);
            self.outbox
                .push((shard, Request::Register { ticket, db, key: key.to_vec(), sent: now.0 }));
        }
    }

    /// Stores the reply for a [`Lookup::Fetch`], unless the entry was dropped or there is no room.
    pub fn fill(&mut self, ticket: Ticket, reply: &[u8]) {
        if self.bytes + reply.len() <= self.bytes_max
            && let Some(entry) = self.entry(ticket).filter(|it| it.state == EntryState::Fetching)
        {
            entry.state = EntryState::Ready(reply.into());
            self.bytes += reply.len();
        }
    }

    pub fn receive(&mut self, shard: ShardId, notice: Notice) {
        match notice {
            Notice::Lease { until } => self.leases.entry(shard).or_default().until = Tick(until),
            Notice::Registered { ticket, until } => {
                if let Some(entry) =
                    self.entry(ticket).filter(|it| it.state == EntryState::Registering)
                {
                    (entry.state, entry.until) = (EntryState::Registered, Tick(until));
                }
            }
            Notice::Recall { number, ticket } => {
                match ticket {
                    Some(ticket) if self.entry(ticket).is_some() => self.remove(ticket.hash),
                    Some(_) => {}
                    None => self.remove_shard(shard),
                }
                self.outbox.push((shard, Request::Dropped(number)));
            }
        }
    }

    /// The link to the shard's master is gone, and recalls may have been lost.
    pub fn disconnect(&mut self, lost: ShardId) {
        self.remove_shard(lost);
        self.leases.remove(&lost);
        self.outbox.retain(|(shard, _)| *shard != lost);
    }

    /// Frees expired entries, and reports the remaining hits.
    pub fn sweep(&mut self, now: Tick) {
        self.remove_where(|entry| entry.until <= now);
        for (shard, lease) in self.leases.iter_mut().filter(|(_, lease)| lease.hits > 0) {
            self.outbox.extend(lease.renew(now).map(|request| (*shard, request)));
        }
    }

    fn entry(&mut self, ticket: Ticket) -> Option<&mut Entry> {
        self.entries.get_mut(&ticket.hash).filter(|entry| entry.serial == ticket.serial)
    }

    fn remove(&mut self, hash: u64) {
        self.bytes -= self.entries.remove(&hash).map_or(0, |entry| entry.bytes());
    }

    fn remove_shard(&mut self, shard: ShardId) {
        self.remove_where(|entry| entry.shard == shard);
    }

    fn remove_where(&mut self, matches: impl Fn(&Entry) -> bool) {
        let removed = self.entries.extract_if(|_, entry| matches(entry));
        self.bytes -= removed.map(|(_, entry)| entry.bytes()).sum::<usize>();
        assert!(self.bytes <= self.bytes_max, "the cache stays within its bound");
        assert_eq!(self.bytes == 0, self.entries.is_empty(), "each entry is counted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_and_expired_entries_free_their_room() {
        let (mut cache, shard) = (Cache::default(), ShardId(0));
        cache.reset(10_000);
        for now in [Tick(0), Tick(1)] {
            cache.sweep(now);
            assert_eq!(cache.bytes, 0);
            cache.receive(shard, Notice::Lease { until: u64::MAX });
            let cached = (0..100_u8).filter(|key| {
                cache.insert(&[*key], shard, 0, &[*key], now);
                let Some((_, Request::Register { ticket, .. })) = cache.outbox.pop() else {
                    return false;
                };
                cache.receive(shard, Notice::Registered { ticket, until: now.0 + 1 });
                assert_eq!(cache.look_up(&[*key], || now), Lookup::Fetch(ticket));
                cache.fill(ticket, &[0; 1000]);
                matches!(cache.look_up(&[*key], || now), Lookup::Hit(_))
            });
            assert_eq!(cached.count(), 7);
            assert!(cache.bytes <= 10_000);
        }
    }
}
