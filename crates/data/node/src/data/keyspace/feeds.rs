//! What change feeds need from the keyspace: the positions of their groups, and effects that an entry can describe.
//!
//! | command | without a feed, the log has | with a feed |
//! |---|---|---|
//! | INCR | the amount | the new string |
//! | RENAME or COPY of a key into the feed | both names | the value |
//! | a flush of one shard among several | the flush | a deletion for each key, and then the flush |
//!
//! Invariant: no flush, swap or eviction removes the key of a feed.

use base::SlotSet;
use feed::LogState;
use protocol::feeds::{Feed, Feeds};
use store::{Entry, Stream, Value};
use wire::effect::{Effect, Expiry};
use wire::record::{Flags, HEADER_BYTES, Purpose, Stamp};
use wire::resp::reply::ErrorReply;
use wire::stream::StreamId;

use super::{Applied, Keyspace};
use crate::basics::clock::wall_clock;
use crate::basics::outcome::CmdResult;
use crate::data::feed_state::FEED_DB;

/// Hosts whose clocks differ by more than three days refuse each other's certificates.
const SKEW_MS_MAX: u64 = 3 * 86_400_000;

const NO_SWAP: ErrorReply =
    ErrorReply::new("ERR SWAPDB is not available while an instance with several shards has a feed");

impl Keyspace {
    /// A config server's clock gives the beginning of a feed. Later writes must be in the feed even if that clock is ahead.
    pub(super) fn set_feeds(&mut self, feeds: &Feeds) {
        let latest = wall_clock().plus_ms(SKEW_MS_MAX);
        for feed in feeds.iter().filter(|feed| feed.since <= latest) {
            self.labels.raise(Stamp::before(feed.since));
        }
        self.feeds.configure(feeds);
    }

    /// The stream in which a feed stores its groups.
    pub(crate) fn feed_stream(&self, feed: &Feed) -> Option<&Stream> {
        stream_of(self.store.db(FEED_DB).get(feed.key().as_bytes())?)
    }

    /// The names of a feed's groups, with their stored positions.
    pub(crate) fn feed_groups(&self, feed: &Feed) -> Vec<(Vec<u8>, StreamId)> {
        let groups = self.feed_stream(feed).into_iter().flat_map(Stream::groups);
        groups.map(|(name, group)| (name.to_vec(), group.last_id)).collect()
    }

    /// Drops the readers whose feed has its key in another shard, or whose group is gone.
    pub(crate) fn drop_stale_readers(&mut self) {
        let mut readers = std::mem::take(&mut self.feeds.readers);
        readers.retain(&self.feeds.all, |feed, group| {
            let is_stored =
                |name| self.feed_stream(feed).is_some_and(|it| it.group(name).is_some());
            self.serves(feed.key().as_bytes()) && group.is_none_or(is_stored)
        });
        self.feeds.readers = readers;
    }

    /// Creates a group, or gives a group another position.
    pub(crate) fn set_feed_group(&mut self, feed: &Feed, group: &[u8], last_id: StreamId) {
        let key = feed.key();
        let effect =
            Effect::StreamSetGroup { key: key.as_bytes(), group, last_id, entries_read: None };
        self.with_purpose(Purpose::INTERNAL, |keys| keys.apply_in(FEED_DB, &effect, Flags::NONE));
    }

    /// Writes the position of a group into the feed's key, if the group has advanced from `stored`.
    pub(crate) fn store_position(&mut self, feed: &Feed, name: &[u8], stored: StreamId) {
        let group = self.feeds.readers.group(feed, name, stored);
        let position = group.position();
        if std::mem::replace(&mut group.stored, position) != position {
            self.set_feed_group(feed, name, position);
        }
    }

    /// Removes the keys of deleted feeds, as far as `may_write` allows that now. A replica leaves this to its master.
    pub(crate) fn remove_obsolete_feeds(&mut self, may_write: impl Fn(&Keyspace, &[u8]) -> bool) {
        for key in std::mem::take(&mut self.feeds.obsolete) {
            let name = key.as_bytes();
            if self.is_replica || !self.serves(name) || self.store.db(FEED_DB).get(name).is_none() {
                continue;
            }
            match may_write(self, name) {
                true => _ = self.apply_in(FEED_DB, &Effect::Delete { key: name }, Flags::NONE),
                false => self.feeds.obsolete.push(key),
            }
        }
    }

    /// The position of this moment. Other shards count from the same millisecond.
    pub(crate) fn feed_end(&self) -> StreamId {
        let stamp = match self.serves_all_slots() {
            true => self.labels.now(),
            false => Stamp::before(self.times().system_now()),
        };
        feed::id::after(stamp, self.feeds.shard())
    }

    pub(crate) fn log_state(&self, slots: SlotSet, held: u64) -> LogState {
        let (newest, opened) = ((self.newest_op(), self.labels.newest), self.labels.opened);
        LogState { shard: self.feeds.shard(), slots, held, newest, opened, times: self.times() }
    }

    /// Adds `delta` to an integer. `sum` is the result.
    #[inline]
    pub(crate) fn add_integer(&mut self, key: &[u8], delta: i64, sum: i64) -> Applied<i64> {
        if self.feeds.all.is_empty() || self.is_global() {
            return Ok(self.apply(Effect::IncrBy { key, delta })?.0);
        }
        let mut room = itoa::Buffer::new();
        let value = room.format(sum).as_bytes();
        self.apply(Effect::SetString { key, value, expiry: Expiry::Keep }).map(|_| sum)
    }

    /// Whether the key must neither expire nor be evicted here. Another shard may write the key at any moment,
    /// and a feed would show the removal after that write.
    #[inline]
    pub(super) fn is_leaving_feed(&self, key: &[u8]) -> bool {
        let fenced = self.feeds.fenced.as_ref().filter(|_| !self.feeds.all.is_empty());
        fenced.is_some_and(|slots| slots.contains(self.grouping().slot_of(key)))
    }

    /// Whether a feed has the key `to`, but not the key `from`.
    pub(super) fn enters_feed(&self, from: &[u8], to: &[u8]) -> bool {
        self.feeds.all.iter().any(|feed| feed.selects(to) && !feed.selects(from))
    }

    /// Applies a flush or a swap. The groups of feeds stay as they are.
    pub(super) fn change_databases(&mut self, effect: Effect<'_>) -> CmdResult {
        let purpose = match effect {
            _ if self.serves_all_slots() => self.labels.purpose,
            _ if self.feeds.all.is_empty() => Purpose::UNKNOWN,
            Effect::SwapDb { .. } => return Err(NO_SWAP.into()),
            _ => self.delete_each(effect == Effect::FlushAll).map(|()| Purpose::INTERNAL)?,
        };
        let feeds = self.feeds.all.clone();
        let groups = Vec::from_iter(feeds.iter().map(|feed| (feed, self.feed_groups(feed))));
        for (feed, _) in groups.iter().filter(|(_, groups)| !groups.is_empty()) {
            self.apply_in(FEED_DB, &Effect::Delete { key: feed.key().as_bytes() }, Flags::NONE);
        }
        self.with_purpose(purpose, |keys| keys.apply(effect))?;
        for (feed, groups) in groups.iter().filter(|(_, groups)| !groups.is_empty()) {
            // A swap may have brought a key of that name.
            self.apply_in(FEED_DB, &Effect::Delete { key: feed.key().as_bytes() }, Flags::NONE);
            groups.iter().for_each(|(name, position)| self.set_feed_group(feed, name, *position));
        }
        Ok(())
    }

    /// Deletes each key that a flush will remove. A reader cannot know which keys were in this shard.
    fn delete_each(&mut self, is_all: bool) -> CmdResult {
        let dbs = if is_all { 0..self.databases() } else { self.db..self.db + 1 };
        // The slots of a fenced move may belong to this shard at any moment.
        let is_arriving =
            |key| self.taking.as_ref().is_some_and(|it| it.is_fenced) && self.is_taking(key);
        let is_removed = |key| {
            (self.serves(key) || is_arriving(key))
                && !self.is_kept(key)
                && self.feeds.all.of_key(key).is_none()
        };
        let stored =
            || dbs.clone().flat_map(|db| self.store.db(db).iter().map(move |it| (db, it.key())));
        self.check_room(stored().map(|(_, key)| HEADER_BYTES + key.len()))?;
        let keys = stored().filter(|(_, key)| is_removed(key));
        let keys = self.temporary(keys.map(|(db, key)| (db, key.to_vec())).collect());
        for (db, key) in keys.iter() {
            self.apply_in(*db, &Effect::Delete { key }, Flags::NONE);
        }
        Ok(())
    }
}

fn stream_of(entry: &Entry) -> Option<&Stream> {
    if let Value::Stream(stream) = entry.value() { Some(stream) } else { None }
}
