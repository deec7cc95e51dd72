//! Proxies that wait for an element without popping it: see [`Peek`].
//!
//! A peek leaves the element in place, so one push would wake every peeker of the key. Therefore only the oldest peeker of a key
//! is in the key's queue of waiters. The next peeker takes that place [`HEAD_START_MS`] after the oldest has left.

use std::collections::{BTreeSet, HashMap};

use base::UnixMs;
use net::Token;
use protocol::proxied::Peek;

use crate::basics::queued::Queued;
use crate::data::keyspace::Keyspace;

/// The time that a woken proxy gets to pop its element, ms.
const HEAD_START_MS: u64 = 2;

/// A key with its database.
type Key = (u16, Vec<u8>);

#[derive(Debug, Default)]
pub(crate) struct Peekers {
    /// The peekers of each key, by the numbers that they got when they were parked.
    queues: HashMap<Key, BTreeSet<(u64, Token)>>,
    /// The keys whose oldest peeker has left in the last [`HEAD_START_MS`], each with the end of that time.
    vacant: BTreeSet<(UnixMs, Key)>,
}

/// The peek of a parked command, if the command only peeks.
pub(crate) fn peek_of(command: &Queued) -> Option<Peek> {
    let args = command.args();
    match command.spec.name {
        "blmpop" | "bzmpop" => Peek::parse(args.key(1)),
        "blpop" | "brpop" | "bzpopmin" | "bzpopmax" => Peek::parse(args.key(args.len() - 1)),
        _ => None,
    }
}

impl Peekers {
    pub(crate) fn enter(&mut self, keys: &mut Keyspace, db: u16, key: &[u8], waiter: (u64, Token)) {
        let queue = self.queues.entry((db, key.to_vec())).or_default();
        if queue.is_empty() {
            keys.interest.wait_for(db, key, waiter);
        }
        queue.insert(waiter);
    }

    /// If the oldest peeker has left, returns the time for [`Peekers::advance`].
    pub(crate) fn leave(
        &mut self,
        db: u16,
        key: &[u8],
        waiter: (u64, Token),
        now: UnixMs,
    ) -> Option<UnixMs> {
        let (key, due) = ((db, key.to_vec()), now.plus_ms(HEAD_START_MS));
        let queue = self.queues.get_mut(&key)?;
        let was_oldest = queue.first() == Some(&waiter);
        queue.remove(&waiter);
        if queue.is_empty() {
            self.queues.remove(&key);
            return None;
        }
        (was_oldest && self.vacant.insert((due, key))).then_some(due)
    }

    /// Gives one vacant place whose time has come to the next peeker, which checks its keys again. Returns that time.
    pub(crate) fn advance(&mut self, keys: &mut Keyspace, now: UnixMs) -> Option<UnixMs> {
        self.vacant.first().filter(|(due, _)| *due <= now)?;
        let (due, key) = self.vacant.pop_first()?;
        if let Some(oldest) = self.queues.get(&key).and_then(BTreeSet::first) {
            keys.interest.wait_for(key.0, &key.1, *oldest);
            keys.interest.arrived(key.0, &key.1);
        }
        Some(due)
    }
}
