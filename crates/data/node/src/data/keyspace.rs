//! The keyspace as a command sees it: the selected database at the time of the turn.
//!
//! ```text
//!   command --string(key), list(key), ...--> Store          what is there
//!           --apply(effect)----------------> Store          change it
//!                                            log::Appender  write it down
//!                                            Interest       tell who watches or waits
//!           --notify(class, event, key)----> Notices        tell who subscribed to keyspace events
//! ```
//!
//! Three ways to look, for each type `T` and untyped:
//! - `list(key)`: a client reads; counts a hit or miss, and touches the entry's LRU or LFU clock.
//! - `peek_list(key)`: a writer looks before it changes; touches the clock, also if nothing changes then.
//! - `view_list(key)`: through `&self`, for several keys at once, and touches nothing; a due key is invisible, but
//!   stays (call `settle(key)` first to have it removed).
//!
//! Invariants
//! - Commands change data only by the calls of `write.rs`, and every change is in the log.
//! - A due key is never visible. A master deletes the due keys that it meets; a replica, and a
//!   master whose writes are held, leave them alone.

mod apart;
mod cleanup;
mod feeds;
mod global;
mod interest;
mod labels;
mod log;
mod look;
mod marks;
mod modules;
mod notify;
pub(crate) mod parts;
pub(crate) mod regroup;
mod removed;
mod replay;
mod reserved;
mod slots;
mod tentative;
mod write;

use std::collections::HashSet;
use std::sync::Arc;

use base::{Grouping, SlotSet, Tick, UnixMs};
use binlog::{Appender, Room};
use protocol::message::Reservation;
use store::evict::Evictor;
use store::expire::Expirer;
use store::{Access, Outcome, Place, Rng, Store, StringRef, Temporary};
use wire::effect::{Aspect, Effect, Scope};
use wire::record::{Flags, Purpose, Stamp};
use wire::stream::Window;

use crate::basics::clock::{Times, effect_to_system, monotonic_clock};
use crate::basics::config::Settings;
use crate::basics::outcome::Awaited;
use crate::data::feed_state::FeedState;
use crate::data::labels::Labels;
use crate::data::redis_stream::stream::Stream;
use crate::data::scrub::Scrub;
pub(crate) use global::{Global, Writer, ranges_of, slot_set};
pub(crate) use interest::{Change, Interest};
pub(crate) use notify::{Class, Stored};
pub(crate) use slots::WholeChange;
pub(crate) use tentative::{Deferred, add_locks};
pub(crate) use write::{Applied, try_in_parts};

/// Buckets moved per step in each table of one group of slots that is being resized.
const RESIZE_BUCKETS: u32 = 8;

/// What happened in a keyspace, for INFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    pub hits: u64,
    pub misses: u64,
    pub expired: u64,
    /// Fields of hashes.
    pub expired_fields: u64,
    pub evicted: u64,
    /// Effects applied: `rdb_changes_since_last_save` counts from here.
    pub changes: u64,
}

/// The data of the node, seen from the selected db at the time of the command.
#[derive(Debug)]
pub struct Keyspace {
    store: Store,
    log: Option<Appender>,
    /// Where that log ended when it was attached, and how many ops this process had written to others before.
    log_began: u64,
    logged_before: u64,
    now: UnixMs,
    /// The time of the shard minus that of the system's clock, ms.
    lead_ms: i64,
    /// What TIME shows to scripts and transactions, unix µs: it stands still while they run.
    pub(crate) shown_us: u64,
    /// The latest time at which an op that is part of the data was made, as far as its record was read.
    newest_time: UnixMs,
    db: u16,
    /// A script runs: what it sees is in an order, where a client sees none.
    pub(crate) is_for_script: bool,
    is_replica: bool,
    /// The running command is the master's: what is due goes when the master says so.
    pub(crate) sees_due: bool,
    /// The running command is a write of a client to a replica: what is due in its way goes.
    pub(crate) removes_due: bool,
    /// The running command only reads: in a global instance it leaves what is due to the expiry cycle.
    pub(crate) only_reads: bool,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION: RESTORE takes payloads with a wrong checksum.
    pub(crate) skips_checksums: bool,
    /// Nothing may change but by the running command: a fence or a pause holds writes.
    is_still: bool,
    /// Replies wait for other nodes as well.
    pub(crate) waits_for_others: bool,
    /// At the beginning of the turn so much waited for the disk that writes of clients are held.
    pub(crate) waits_for_log: bool,
    /// The indexes have reached the bound of their debt. Writers of documents and slot moves wait.
    pub(crate) is_index_behind: bool,
    /// At the beginning of the turn, one of the two previous fields was set.
    pub(crate) is_throttled: bool,
    /// The memory that new documents will take in their indexes. `maxmemory` counts that memory already.
    pub(crate) index_debt_bytes: u64,
    /// At the beginning of the turn the log took what is written.
    is_log_sound: bool,
    /// ... and its disk had no room for more data.
    is_disk_scarce: bool,
    /// See [`Keyspace::is_abandoned`].
    is_abandoned: bool,
    rng: Rng,
    tally: Tally,
    expirer: Expirer,
    evictor: Evictor,
    /// Keys of a replica that its own clients have given a deadline: no master will say that they are due.
    own_deadlines: HashSet<(u16, Box<[u8]>)>,
    /// Only keys of these slots are seen; `None`: all.
    served: Option<Arc<SlotSet>>,
    /// Slots that are being copied to here.
    pub(crate) taking: Option<Box<slots::Taking>>,
    /// When a client last flushed or swapped databases.
    pub(crate) whole_changed_at: Option<Tick>,
    pub(crate) interest: Interest,
    notices: notify::Notices,
    /// What replicas of Redis are sent.
    stream: Stream,
    /// The comparison with other nodes of the shard.
    pub(crate) scrub: Scrub,
    marks: marks::Marks,
    labels: Labels,
    pub(crate) feeds: FeedState,
    /// The stamps, if the instance is global.
    global: Option<Box<Global>>,
    /// Transactions over several shards.
    pub(crate) transactions: tentative::Transactions,
    /// Collects undo data while writes are tentative.
    recording: Option<Box<tentative::Recording>>,
    /// The keys that a migration copies.
    pub(crate) reservation: Option<Box<Reservation>>,
    /// The window that a stream gets when it first uses idempotent XADD.
    pub(crate) default_window: Window,
    /// Every node of the instance can read [`Effect::StreamProducers`].
    pub(crate) keeps_producers: bool,
    /// Every process of the instance can read JSON documents.
    pub(crate) takes_json: bool,
    /// The same for Bloom filters.
    pub(crate) takes_filters: bool,
    /// The same for the definitions of indexes.
    pub(crate) takes_indexes: bool,
    /// All processes have [`protocol::Capability::UnicodeSearch`], or this node is alone.
    pub(crate) has_unicode_search: bool,
    /// Of the running command.
    removed: removed::Removed,
}

impl Keyspace {
    /// A master's keyspace over `store` that keeps no log.
    pub fn new(store: Store, rng: Rng) -> Keyspace {
        Keyspace {
            store,
            log: None,
            log_began: 0,
            logged_before: 0,
            now: UnixMs(0),
            lead_ms: 0,
            shown_us: 0,
            newest_time: UnixMs(0),
            db: 0,
            is_for_script: false,
            is_replica: false,
            sees_due: false,
            removes_due: false,
            only_reads: false,
            skips_checksums: false,
            is_still: false,
            waits_for_others: false,
            waits_for_log: false,
            is_index_behind: false,
            is_throttled: false,
            index_debt_bytes: 0,
            is_log_sound: true,
            is_disk_scarce: false,
            is_abandoned: false,
            rng,
            tally: Tally::default(),
            expirer: Expirer::default(),
            evictor: Evictor::default(),
            own_deadlines: HashSet::new(),
            served: None,
            taking: None,
            whole_changed_at: None,
            interest: Interest::default(),
            notices: notify::Notices::default(),
            stream: Stream::default(),
            scrub: Scrub::default(),
            marks: marks::Marks::default(),
            labels: Labels::default(),
            feeds: FeedState::default(),
            global: None,
            transactions: tentative::Transactions::default(),
            recording: None,
            reservation: None,
            default_window: Window::default(),
            keeps_producers: true,
            takes_json: true,
            takes_filters: true,
            takes_indexes: true,
            has_unicode_search: true,
            removed: removed::Removed::default(),
        }
    }

    /// Takes over the settings that commands read. `is_member`: the node belongs to an instance.
    pub(crate) fn configure(&mut self, settings: &Settings, is_member: bool) {
        self.set_wanted(notify::Wanted::parse(&settings.notify_keyspace_events));
        self.default_window = Window {
            seconds: settings.stream_idmp_duration,
            messages: settings.stream_idmp_maxsize,
        };
        self.set_feeds(&settings.feeds);
        self.transactions.is_atomic = settings.has_atomic_transactions;
        // An instance gets this parameter only when all processes have its capability.
        self.keeps_producers = !is_member || settings.redis_version.is_some();
        self.takes_json = !is_member || settings.is_json_enabled;
        self.takes_filters = !is_member || settings.is_bloom_enabled;
        self.takes_indexes = !is_member || settings.is_search_enabled;
    }

    /// Whether an effect that builds a value from outside may enter the log.
    pub(crate) fn admits(&self, effect: &Effect<'_>) -> bool {
        self.keeps_producers || !matches!(effect, Effect::StreamProducers { .. })
    }

    /// Wall time of the turn: the same for every command in it.
    #[inline]
    pub fn now(&self) -> UnixMs {
        self.now
    }

    /// The same, and how times that clients name are converted to it.
    pub(crate) fn times(&self) -> Times {
        Times { now: self.now, lead_ms: self.lead_ms }
    }

    /// The selected database.
    #[inline]
    pub fn db(&self) -> u16 {
        self.db
    }

    pub fn databases(&self) -> u16 {
        self.store.databases()
    }

    /// The data, for commands that look at more than a key (SCAN, DBSIZE, RANDOMKEY, INFO).
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Says which slot each key has.
    #[inline]
    pub(crate) fn grouping(&self) -> &Grouping {
        self.store.grouping()
    }

    #[inline]
    pub(crate) fn place(&self, key: &[u8]) -> Place {
        Place { slot: self.grouping().slot_of(key), hash: store::dict::hash_of(key) }
    }

    /// For loading, snapshots and settings; commands use [`Keyspace::apply`].
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    pub(crate) fn stream_mut(&mut self) -> &mut Stream {
        &mut self.stream
    }

    pub(crate) fn store_and_scrub(&mut self) -> (&mut Store, &mut Scrub) {
        (&mut self.store, &mut self.scrub)
    }

    /// Holds what a command makes on its way to a result; it is freed in the background if that takes long.
    #[inline]
    pub(crate) fn temporary<T: Send + 'static>(&self, items: Vec<T>) -> Temporary<T> {
        self.store.graveyard().temporary(items)
    }

    /// Frees what a command has made, elsewhere if it consists of so many allocations that it takes long.
    #[inline]
    pub(crate) fn discard(&self, garbage: impl Send + 'static, allocations: usize) {
        self.store.graveyard().discard(garbage, allocations);
    }

    /// An empty store that is like the one of the data.
    pub(crate) fn fresh_store(&self) -> Store {
        let seed = Rng::new(monotonic_clock().0);
        let graveyard = self.store.graveyard().clone();
        let mut fresh = Store::new(self.store.databases(), graveyard, seed);
        fresh.set_thresholds(self.store.thresholds());
        fresh.set_access(*self.store.access());
        fresh
    }

    /// Puts another store in place of the data: whatever clients watch has changed, what they wait for may be there, and
    /// nothing that they cache is certain.
    pub(crate) fn put_store(&mut self, fresh: Store) -> Store {
        self.global = None;
        // No log has this change, so feeds must find a gap.
        self.labels.next(Purpose::UNKNOWN);
        self.read_transactions(&[]);
        self.interest.flushed();
        self.scrub.lose_walk("the data was replaced");
        for db in 0..self.databases() {
            let watched: Vec<Box<[u8]>> = self.interest.watched_keys(db).map(Box::from).collect();
            watched.iter().for_each(|key| self.interest.changed(db, key));
            self.interest.arrived_all(db);
        }
        std::mem::replace(&mut self.store, fresh)
    }

    /// Chance for commands like SPOP and RANDOMKEY.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    pub fn tally(&self) -> Tally {
        self.tally
    }

    pub fn reset_tally(&mut self) {
        self.tally = Tally { changes: self.tally.changes, ..Tally::default() };
    }

    /// A replica changes nothing by itself: expired keys are invisible to it, but stay until its
    /// master deletes them.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// The newest op that this node has applied for its master; 0 at a master.
    pub(crate) fn followed_op(&self) -> u64 {
        if self.is_replica { self.newest_op() } else { 0 }
    }

    pub fn set_replica(&mut self, is_replica: bool) {
        if self.is_replica {
            // A replica does not notice which records bring keys from other shards.
            self.labels.arrived = self.labels.newest.of_any;
        }
        self.is_replica = is_replica;
        self.own_deadlines.clear();
    }

    /// Whether what is written now reaches the disk; see [`Keyspace::log_trouble`].
    #[inline]
    pub(crate) fn is_log_sound(&self) -> bool {
        self.is_log_sound
    }

    /// Whether what adds data is refused, so that the log has room for what removes it.
    #[inline]
    pub(crate) fn is_disk_scarce(&self) -> bool {
        self.is_disk_scarce
    }

    /// Whether due keys may be deleted and victims evicted, though no client asks for it.
    #[inline]
    pub(crate) fn may_clean_up(&self) -> bool {
        !self.is_replica && !self.is_still && self.is_log_sound
    }

    // --- the turn

    /// The time of the turn, and whether only commands may change anything in it.
    pub(crate) fn begin_turn(&mut self, times: Times, is_still: bool) {
        let Times { now, lead_ms } = times;
        self.lead_ms = lead_ms;
        self.hold_still(is_still);
        self.waits_for_log = self.is_log_behind();
        self.is_throttled = self.waits_for_log | self.is_index_behind;
        let log = self.log.as_ref();
        self.is_log_sound = log.is_none_or(Appender::is_sound);
        // A checkpoint that limits the log gives its space back, so writers wait for it.
        self.is_disk_scarce = log.is_some_and(|log| log.room() == Room::Scarce && !log.has_limit());
        if now != self.now {
            self.now = now;
            self.labels.raise(Stamp::before(times.system_now()));
            let access = Access { now, ..*self.store.access() };
            self.store.set_access(access);
        }
    }

    /// Whether from now on only commands may change anything.
    #[inline]
    pub(crate) fn hold_still(&mut self, is_still: bool) {
        self.is_still = is_still;
    }

    /// What follows is about this database.
    #[inline]
    pub(crate) fn select(&mut self, db: u16) {
        self.db = db;
    }

    /// Stage one of a prefetch: computes where `key` belongs and fetches the head of its table.
    #[inline(always)]
    pub(crate) fn prefetch_table(&self, db: u16, key: &[u8]) -> Place {
        let place = self.place(key);
        self.store.db(db).prefetch_table(place.slot);
        place
    }

    /// Stage two: the bucket.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, db: u16, place: Place) {
        self.store.db(db).prefetch_bucket(place);
    }

    /// Stage three: the entries that the bucket points to. `true`: the key is in an overflow bucket, if anywhere.
    #[inline]
    pub(crate) fn prefetch_entry(&self, db: u16, place: Place) -> bool {
        self.store.db(db).prefetch_entry(place)
    }

    /// A share of the work that tables have put off.
    pub(crate) fn housekeep(&mut self) {
        self.store.step(RESIZE_BUCKETS);
    }

    // --- changing

    /// Applies and logs an effect, and wakes the clients that wait for its keys. Other regions get nothing.
    pub(crate) fn apply_in(&mut self, db: u16, effect: &Effect<'_>, flags: Flags) -> Outcome {
        if self.interest.has_watched() {
            self.note_before(db, effect);
        }
        let new = self.foresee_new(db, effect);
        let outcome = self.put_down(db, effect, flags);
        self.interest.set_by_client(flags == Flags::NONE);
        self.note_after(db, effect);
        if self.is_replica && !self.sees_due {
            self.note_own_deadline(db, effect);
        }
        if let Some((db, key)) = new {
            self.notify_in(db, Class::New, "new", key);
        }
        outcome
    }

    /// Changes the data, and writes the effect down for the log and for replicas of Redis.
    #[inline]
    fn put_down(&mut self, db: u16, effect: &Effect<'_>, flags: Flags) -> Outcome {
        let mut time = self.now;
        if self.recording.is_some() {
            time = self.log_time();
            if !self.record_undo(db, effect) {
                return Outcome(0);
            }
        }
        let outcome = self
            .store
            .apply(db, effect)
            .unwrap_or_else(|error| panic!("a command did not look before {effect:?}: {error}"));
        self.tally.changes += 1;
        if flags == Flags::NONE {
            self.removed.count(effect, outcome);
        }
        if let Some(log) = &mut self.log {
            self.labels.append(log, (self.labels.purpose, flags), (db, time), effect);
        }
        if self.stream.is_open() {
            // Replicas of Redis expire by their own clocks, which show the system's time.
            let data = (&self.store, self.times());
            let told = effect_to_system(data.1, effect);
            self.stream.note(db, told.as_ref().unwrap_or(effect), outcome, flags, data);
        }
        outcome
    }

    /// Makes a string one that is edited in place (OBJECT ENCODING: raw), as Redis does with every string that a command
    /// for bits or sketches may write to, also when it then writes nothing. The value stays, so nobody is told.
    pub(crate) fn make_editable(&mut self, key: &[u8]) {
        let Ok(Some(string)) = self.peek_string(key) else { return };
        if matches!(string, StringRef::Bytes { is_edited: true, .. }) {
            return;
        }
        let mut room = itoa::Buffer::new();
        let Some(first) = string.text(&mut room).first().copied() else { return };
        let effect = Effect::SetRange { key, offset: 0, value: &[first] };
        self.store.apply(self.db, &effect).expect("the key holds a string");
        self.log_internal(self.db, self.log_time(), &effect);
    }

    /// The op that was replayed, or the checkpoint that was loaded, was made at this time.
    pub(crate) fn note_time(&mut self, time: UnixMs) {
        self.newest_time = self.newest_time.max(time);
    }

    /// The newest of these times; 0: none.
    pub(crate) fn newest_time(&self) -> UnixMs {
        self.newest_time
    }

    /// Changes of whole databases: which watched keys will they change?
    fn note_before(&mut self, db: u16, effect: &Effect<'_>) {
        let dbs = match effect {
            Effect::FlushDb => vec![db],
            Effect::FlushAll => (0..self.databases()).collect(),
            Effect::SwapDb { a, b } => vec![*a, *b],
            _ => return,
        };
        for db in dbs {
            let watched: Vec<Box<[u8]>> = self.interest.watched_keys(db).map(Box::from).collect();
            for key in watched {
                let is_there = match effect {
                    Effect::SwapDb { a, b } => {
                        [a, b].into_iter().any(|db| self.store.db(*db).get(&key).is_some())
                    }
                    _ => self.store.db(db).get(&key).is_some(),
                };
                if is_there {
                    self.interest.touched(db, &key);
                }
            }
        }
    }

    /// Tells who watches or waits for the keys of an effect.
    #[inline]
    fn note_after(&mut self, db: u16, effect: &Effect<'_>) {
        if self.interest.is_empty() {
            return;
        }
        let interest = &mut self.interest;
        match effect.scope() {
            Scope::Key(key, Aspect::AwaitedValue) => {
                interest.changed(db, key);
                interest.arrived(db, key);
            }
            Scope::Key(key, Aspect::Value | Aspect::Usage) => interest.changed(db, key),
            // To WATCH and to caches a stream is its entries, as in Redis: groups may read on.
            Scope::Key(key, Aspect::GroupRemoval) => interest.arrived(db, key),
            Scope::Key(_, Aspect::Groups | Aspect::Clients) | Scope::NoKey => {}
            Scope::Transfer { from, to, to_db, keeps_source } => {
                if !keeps_source {
                    interest.changed(db, from);
                    interest.arrived(db, from);
                }
                interest.changed(to_db.unwrap_or(db), to);
                interest.arrived(to_db.unwrap_or(db), to);
            }
            Scope::Flush { is_all } => {
                interest.flushed();
                let dbs = if is_all { 0..self.store.databases() } else { db..db + 1 };
                dbs.for_each(|db| interest.arrived_all(db));
            }
            Scope::Swap(a, b) => interest.swapped(a, b),
            Scope::Grouping => interest.regrouped(&self.store),
        }
    }

    // --- blocking

    /// Whether a client that waits for `awaited` under this key may go on. A key that is due by now is met here, and
    /// goes, so that replicas lose it at once.
    pub(crate) fn is_served(&mut self, db: u16, key: &[u8], awaited: Awaited) -> bool {
        self.settle_in(db, key);
        let kind = self.visible(db, key).map(store::Entry::kind);
        match awaited {
            Awaited::List => kind == Some(store::Kind::List),
            Awaited::Zset => kind == Some(store::Kind::Zset),
            Awaited::Stream => kind == Some(store::Kind::Stream),
            // It hears of it when its group is gone, whatever is there instead.
            Awaited::Group { .. } | Awaited::Feed => true,
        }
    }

    /// A consumer of a group has asked for entries; see [`Store::see_consumer`].
    pub(crate) fn see_consumer(&mut self, key: &[u8], group: &[u8], consumer: &[u8]) {
        self.store.see_consumer(self.db, key, group, consumer, self.now);
    }
}
