//! Taking slots: this shard's copy of what another one has of them.
//!
//! ```text
//!   ask the giving master, and say how far the copy is
//!     |- CONTINUE   what follows on that
//!     `- FULL       what is here of these slots goes --> image --> what follows on it
//!                   cleaning                             copying   comparing --equal--> following
//!                                                                      `-----differs--> lost
//! ```
//!
//! What comes is applied as ops of this shard, so that its replicas and its disk have it.
//!
//! Invariants
//! - A copy is removed only after the giving master has said FULL, which it does not while it holds commands on the slots. Until then
//!   they may become this shard's, by what [`Take::op`] has told, at any moment.
//! - `op` tells nothing while the copy is not what the giving shard has, nor before their digests were equal.
//! - Nothing after the fence is applied while the fence stands, whatever the giving master sends.

use std::net::SocketAddr;
use std::time::Instant;

use base::routes::NodeRoute;
use base::{Awake, NodeId, Position, ShardId, SlotSet, Tick, UnixMs};
use replication::slots::{SlotsAnswer, SlotsEvent, SlotsLink, SlotsRequest, SlotsTarget};
use wire::effect::{Effect, shifted};
use wire::record::{Record, Stamp};

use super::MoveContext;
use super::comparison::{Comparison, Verdict};
use super::give::Fence;
use super::removal::{Removal, swapped};
use crate::basics::clock::{awake_clock, monotonic_clock, shift_ms};
use crate::data::keyspace::{Keyspace, WholeChange};
use crate::roles::Replication;

const OTHER_GROUPS: &str = "the two shards have different key groups";

/// Between two attempts to reach the giving master, ms.
const RETRY_MS: u64 = 250;
/// A client that empties databases, or exchanges them, by way of a proxy does so in all shards, but not at the same moment. For this
/// long (ms) the copy counts as incomplete when only one of the two shards has done it.
const WHOLE_CHANGE_MS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Cleaning,
    Copying,
    Following,
    /// The copy differs from what the giving shard has. The config servers give the move up.
    Lost,
}

/// Which of the two shards is ahead by a FLUSHALL, or a FLUSHDB, and since when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Flushed {
    #[default]
    Both,
    Here(Tick),
    There(Tick),
}

/// What is ordered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Order<'o> {
    pub(super) id: u64,
    pub(super) slots: &'o SlotSet,
    pub(super) from: &'o NodeRoute,
    pub(super) shard: ShardId,
    /// No other move into this shard is older. The config servers hand the slots of the oldest move over first.
    pub(super) is_oldest: bool,
}

/// A copy.
#[derive(Debug, Default)]
pub(super) struct Take {
    stage: Stage,
    link: Option<SlotsLink>,
    /// Who was asked last.
    asked: Option<(NodeId, SocketAddr)>,
    /// When the next attempt may be made.
    ask_at: Tick,
    /// Where the part of the giving shard's history ends that is here; 0-0 before all of the image is.
    position: Position,
    /// The newest op here when the image was complete.
    image_end: u64,
    /// The newest op here, and that of the giving shard, up to which every node that could take over here had everything.
    held: (u64, u64),
    /// The same two when it was last asked who has them.
    awaited: Option<(u64, u64)>,
    /// Records on their way, and how many bytes of them are applied.
    records: Vec<u8>,
    applied: usize,
    /// Goes before anything else is applied.
    removal: Option<Removal>,
    /// Where the databases of the giving shard are here: see [`WHOLE_CHANGE_MS`].
    dbs: Vec<u16>,
    /// Since when one is not in its place.
    uneven_since: Option<Tick>,
    /// Databases that FLUSHALL or FLUSHDB has emptied in one of the two shards, but not yet in the other.
    flushed: Flushed,
    /// The time of this shard minus that of the giving one, ms.
    shift_ms: i64,
    pub(super) keys_total: u64,
    /// This shard has no slots yet, so proxies send it no commands.
    is_new_shard: bool,
    /// When another move gave this shard its first slots, by the time of the giving shard.
    first_slots_at: Option<UnixMs>,
    /// The oldest move into a new shard brings the functions, indexes and aliases. They replace those of the shard.
    takes_definitions: bool,
    /// Since when the giving shard holds commands on the slots. It counts until that shard says otherwise: without a link it may go
    /// on holding them.
    fence: Fence,
    comparison: Comparison,
    pub(super) error: Option<String>,
}

impl Take {
    pub(super) fn stage(&self) -> &'static str {
        match self.stage {
            Stage::Cleaning => "cleaning",
            Stage::Copying => "copying",
            Stage::Following if self.comparison.is_pending() => "comparing",
            Stage::Following => "following",
            Stage::Lost => "lost",
        }
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.fence.op != 0
    }

    /// Whether the image has been read, so that only what clients write there is still to come.
    pub(super) fn is_following(&self) -> bool {
        self.stage == Stage::Following
    }

    /// Whether something is left to do at once.
    pub(super) fn has_work(&self) -> bool {
        let has_next = self.link.as_ref().is_some_and(SlotsLink::has_next);
        has_next || self.removal.is_some() || !self.records.is_empty()
    }

    /// The op of the giving shard up to which this one has everything. `is_held`: whether all who may take over have an own op.
    pub(super) fn op(&self, now: Tick, is_held: impl Fn(u64) -> bool) -> u64 {
        let is_ahead =
            matches!(self.flushed, Flushed::Here(at) if now.ms_since(at) < WHOLE_CHANGE_MS);
        let is_whole = self.is_following() && self.removal.is_none() && self.is_even() && !is_ahead;
        match self.awaited {
            _ if !is_whole || self.comparison.is_pending() => 0,
            Some((own, theirs)) if is_held(own) => theirs,
            // There may be another such node since, which still lacks some.
            _ if is_held(self.held.0) => self.held.1,
            _ => 0,
        }
    }

    /// The slots are this shard's, or its order is over: nothing more is taken.
    pub(super) fn end(&mut self) {
        self.link = None;
        self.records = Vec::new();
        (self.applied, self.removal) = (0, None);
    }

    /// The copy is worth nothing. It stays until the giving master sends another one.
    fn give_up(&mut self, why: &str, now: Tick) {
        self.note(why);
        let (asked, ask_at, error) = (self.asked, now.plus_ms(RETRY_MS), self.error.take());
        *self = Take { asked, ask_at, error, fence: self.fence, ..Take::default() };
    }

    /// The copy is not what the giving shard has. It stays until it is ordered away.
    fn lose(&mut self, why: String) {
        tracing::error!(why, "the copy of slots is wrong, and is not used");
        self.end();
        (self.stage, self.error) = (Stage::Lost, Some(why));
    }

    /// Ends the link. The next one goes on where the copy stands.
    fn hang_up(&mut self, now: Tick) {
        (self.link, self.ask_at) = (None, now.plus_ms(RETRY_MS));
        (self.records, self.applied) = (Vec::new(), 0);
    }

    /// Remembers what went wrong, for STATE.
    fn note(&mut self, why: &str) {
        if self.error.as_deref() != Some(why) {
            tracing::warn!(why, stage = self.stage(), "slots are not copied");
            self.error = Some(why.to_owned());
        }
    }

    /// Another move may have given this shard its first slots. Earlier flushes of the giving shard will not come here.
    pub(super) fn note_routes(&mut self, keys: &Keyspace) {
        if self.is_new_shard && keys.serves_any(&SlotSet::all()) {
            (self.is_new_shard, self.takes_definitions) = (false, false);
            self.flushed = Flushed::Both;
            self.first_slots_at = Some(UnixMs(keys.now().0.saturating_sub_signed(self.shift_ms)));
        }
    }

    /// What clients of this shard have done to whole databases.
    pub(super) fn hear(&mut self, changes: &[WholeChange], now: Tick) {
        for change in changes {
            match *change {
                WholeChange::Spared => {
                    self.flushed = match self.flushed {
                        Flushed::There(at) if now.ms_since(at) < WHOLE_CHANGE_MS => Flushed::Both,
                        _ => Flushed::Here(now),
                    };
                }
                WholeChange::Flushed => {
                    return self.give_up("a client has emptied the databases", now);
                }
                WholeChange::Swapped(a, b) => {
                    self.comparison.note_swap();
                    self.dbs.iter_mut().for_each(|db| *db = swapped(*db, a, b));
                    if let Some(removal) = &mut self.removal {
                        removal.follow_swap(a, b);
                    }
                }
            }
        }
    }

    /// Whether every database of the giving shard is the same one here.
    fn is_even(&self) -> bool {
        self.dbs.iter().zip(0..).all(|(db, place)| *db == place)
    }

    /// Goes on until the time `until`. Whether there is more to do at once.
    pub(super) fn step(
        &mut self,
        order: Order<'_>,
        cx: MoveContext<'_>,
        keys: &mut Keyspace,
        until: Awake,
    ) -> bool {
        if self.stage == Stage::Lost {
            return false;
        }
        let now = monotonic_clock();
        self.ask(order, cx, now);
        if self.is_following() && !self.is_even() {
            let since = *self.uneven_since.get_or_insert(now);
            if now.ms_since(since) >= WHOLE_CHANGE_MS {
                self.give_up("SWAPDB has come to one of two shards", now);
            }
        } else {
            self.uneven_since = None;
        }
        let has_more = loop {
            // The copy stays as it is at a mark until its own walk has begun.
            if !self.comparison.begin_walk(keys, order.slots) || !self.has_work() {
                break false;
            }
            if awake_clock() >= until || keys.is_log_behind() || keys.is_index_behind {
                break true;
            }
            if let Some(removal) = &mut self.removal {
                if removal.step(keys, order.slots, until) {
                    self.end_removal(order, keys);
                }
            } else if !self.records.is_empty() {
                if let Err(why) = self.apply_records(keys, until) {
                    self.give_up(&why, now);
                }
            } else if let Some(event) = self.link.as_ref().and_then(SlotsLink::try_next) {
                if let SlotsEvent::Fenced { stamp: stamp @ Stamp(1..), .. } = event {
                    keys.mark_handover(order.shard, stamp);
                }
                self.take_event(event, keys, cx.env.clock.peek(), now);
            }
        };
        self.compare(keys, order.slots, now);
        self.look_who_has(cx.replication, keys);
        has_more
    }

    /// Compares the copy with the giving shard: all of it by digests once, and its number of keys at each fence.
    fn compare(&mut self, keys: &Keyspace, slots: &SlotSet, now: Tick) {
        match self.comparison.look(self.takes_definitions) {
            Verdict::None => {}
            Verdict::Again => self.hang_up(now),
            Verdict::Differs(why) => return self.lose(why),
        }
        let Fence { op, keys: there, .. } = self.fence;
        if there != 0 && self.position.opid == op && self.removal.is_none() {
            let here = keys.count_in(slots) as u64;
            if here != there {
                self.lose(format!("the copy has {here} keys at the fence, the original {there}"));
            }
        }
    }

    /// Asks the giving master, if nobody is asked and it is time; at once if there is another one.
    fn ask(&mut self, order: Order<'_>, cx: MoveContext<'_>, now: Tick) {
        let from = Some((order.from.node, order.from.address));
        if self.asked != from {
            if self.asked.is_some_and(|(node, _)| node != order.from.node) {
                // It may lack the newest ops of the one before, and use their numbers again: `op` would be wrong.
                self.give_up("the slots have another master", now);
            }
            (self.link, self.asked, self.ask_at) = (None, from, now);
        }
        if self.link.is_some() || now < self.ask_at {
            return;
        }
        self.ask_at = now.plus_ms(RETRY_MS);
        // What is not applied yet comes again.
        (self.records, self.applied) = (Vec::new(), 0);
        let target = SlotsTarget {
            identity: cx.replication.identity().clone(),
            epoch: cx.replication.epoch(),
            shard: order.shard,
            node: order.from.node,
            address: order.from.address,
        };
        let (id, slots, position) = (order.id, order.slots.clone(), self.position);
        let request = SlotsRequest { id, slots, position, compares: self.comparison.ask() };
        match SlotsLink::start(target, request, cx.front.net.wake_handle()) {
            Ok(link) => self.link = Some(link),
            Err(error) => self.note(&error.to_string()),
        }
    }

    /// What was to go has gone.
    fn end_removal(&mut self, order: Order<'_>, keys: &mut Keyspace) {
        self.removal = None;
        if self.stage == Stage::Cleaning {
            // SWAPDB may have brought more.
            match keys.count_in(order.slots) {
                0 => {
                    self.stage = Stage::Copying;
                    self.takes_definitions = self.is_new_shard && order.is_oldest;
                    if self.takes_definitions {
                        keys.drop_definitions_unseen();
                    }
                }
                _ => self.removal = Some(Removal::of_all(keys)),
            }
        }
    }

    /// `time`: that of this shard, now.
    fn take_event(&mut self, event: SlotsEvent, keys: &Keyspace, time: UnixMs, now: Tick) {
        match event {
            SlotsEvent::Answer { answer, between, lacks_digests } => {
                self.error = None;
                if let SlotsAnswer::Full { keys: total, lead_ms, now: there } = answer {
                    let at = |moment: Instant| {
                        let ago_ms = u64::try_from(moment.elapsed().as_millis()).unwrap_or(0);
                        UnixMs(time.0.saturating_sub(ago_ms))
                    };
                    let leads_ms = keys.times().lead_ms.saturating_sub(lead_ms);
                    self.begin_copy(keys, total);
                    self.shift_ms = shift_ms(leads_ms, there, (at(between.0), at(between.1)));
                }
                if lacks_digests {
                    self.comparison.do_without();
                }
            }
            SlotsEvent::Records(records) => self.records = records,
            SlotsEvent::Reached(position) => {
                if !self.is_following() {
                    self.image_end = keys.newest_op();
                    keys.request_sync(self.image_end);
                }
                (self.stage, self.position) = (Stage::Following, position);
            }
            SlotsEvent::Fenced { op, keys, stamp } => self.fence = Fence { op, keys, stamp },
            SlotsEvent::Down { why } if self.is_following() => {
                self.hang_up(now);
                self.note(&why);
            }
            SlotsEvent::Down { why } => self.give_up(&why, now),
        }
    }

    /// An image of `keys_total` keys follows. What is here of the slots goes first.
    fn begin_copy(&mut self, keys: &Keyspace, keys_total: u64) {
        if !self.comparison.is_pending() {
            // The link has not asked for digests, and those of the former copy say nothing of this one.
            return self
                .give_up("the log of the giving shard does not reach back", monotonic_clock());
        }
        *self = Take {
            link: self.link.take(),
            asked: self.asked,
            ask_at: self.ask_at,
            removal: Some(Removal::of_all(keys)),
            dbs: (0..keys.databases()).collect(),
            keys_total,
            is_new_shard: !keys.serves_any(&SlotSet::all()),
            ..Take::default()
        };
    }

    /// Notes how far every node has come that may take over here.
    fn look_who_has(&mut self, replication: &Replication, keys: &Keyspace) {
        if !keys.is_synced(self.image_end) {
            // Old data: a power cut may take what was written in the last second, and not this.
            return;
        }
        if let Some((own, theirs)) = self.awaited
            && keys.passed_op() >= own
            && replication.is_held_by_set(own)
        {
            (self.held, self.awaited) = ((own, theirs), None);
        }
        if self.awaited.is_none() && self.position.opid > self.held.1 {
            self.awaited = Some((keys.newest_op(), self.position.opid));
        }
    }

    /// Applies records until the time `until`, or until something is to be removed first.
    fn apply_records(&mut self, keys: &mut Keyspace, until: Awake) -> Result<(), String> {
        let records = std::mem::take(&mut self.records);
        let mut applied = Ok(());
        while self.applied < records.len()
            && applied.is_ok()
            && self.removal.is_none()
            && !self.comparison.is_at_mark()
            && awake_clock() < until
        {
            let decoded = Record::decode(&records[self.applied..]);
            let (record, length) = decoded.map_err(|error| error.to_string())?;
            if self.is_after_fence(&record) {
                // Version 0.2.0 sends such records. They come again if the fence is lifted.
                if self.position.opid < self.fence.op {
                    self.position = Position { epoch: record.head.epoch, opid: self.fence.op };
                }
                self.hang_up(monotonic_clock());
                return Ok(());
            }
            self.applied += length;
            applied = self.apply(keys, &record);
        }
        if self.applied < records.len() {
            self.records = records;
        } else {
            self.applied = 0;
            keys.store().graveyard().discard_vec(records);
        }
        applied
    }

    /// An image may be newer than the fence, and then the copy stands after the fence already.
    fn is_after_fence(&self, record: &Record<'_>) -> bool {
        let last = self.fence.op.max(self.position.opid);
        self.is_following() && self.is_fenced() && record.head.opid.get() > last
    }

    fn apply(&mut self, keys: &mut Keyspace, record: &Record<'_>) -> Result<(), String> {
        let effect = Effect::decode(record.payload).map_err(|error| error.to_string())?;
        let db = self.place_of(record.head.db)?;
        match effect {
            // Marks are no ops, and leave the position as it is.
            Effect::DigestBegin { at, .. } => {
                self.comparison.mark(at, self.is_even());
                return Ok(());
            }
            Effect::DigestEnd { at, digests } => return self.comparison.hear(at, digests),
            Effect::FlushDb | Effect::FlushAll => {
                let is_all = effect == Effect::FlushAll;
                let removal = if is_all { Removal::of_all(keys) } else { Removal::of(vec![db]) };
                self.removal = Some(removal);
                if self.takes_definitions {
                    keys.drop_indexes_unseen(if is_all { 0..keys.databases() } else { db..db + 1 });
                }
                self.flushed = match self.flushed {
                    flushed if Some(record.head.time) < self.first_slots_at => flushed,
                    Flushed::Here(_) => Flushed::Both,
                    _ => Flushed::There(monotonic_clock()),
                };
            }
            Effect::Note { bytes } => keys.take_stamps(bytes)?,
            Effect::SwapDb { a, b } => {
                self.place_of(a.max(b))?;
                self.dbs.swap(usize::from(a), usize::from(b));
            }
            Effect::FunctionLoad { .. }
            | Effect::FunctionDelete { .. }
            | Effect::FunctionFlush
            | Effect::IndexSet { .. }
            | Effect::IndexDelete { .. } => {
                // Clients change the definitions of a shard with slots themselves.
                if self.takes_definitions {
                    keys.apply_unseen(db, &effect).map_err(|error| error.to_string())?;
                }
            }
            // After the loss of a shard, the giver may lack the key groups of this shard.
            Effect::SetGrouping { text } if keys.store().check_grouping(text).is_err() => {
                return Err(OTHER_GROUPS.to_owned());
            }
            _ if !keys.grouping().is_empty()
                && effect.only_key().is_some_and(|key| !keys.is_taking(key)) =>
            {
                return Err(OTHER_GROUPS.to_owned());
            }
            effect => {
                if let Some(effect) = self.translate(effect, keys.is_global())? {
                    let applied = keys.apply_unseen(db, &effect);
                    applied.map_err(|error| format!("op {}: {error}", record.head.opid))?;
                }
            }
        }
        if self.is_following() {
            let head = &record.head;
            self.position = Position { epoch: head.epoch, opid: head.opid.get() };
        }
        Ok(())
    }

    /// Where a database of the giving shard is.
    fn place_of(&self, db: u16) -> Result<u16, String> {
        let place = self.dbs.get(usize::from(db)).copied();
        place.ok_or_else(|| format!("this shard has no database {db}"))
    }

    /// The effect with the times and databases of this shard. `None`: there is nothing to do here.
    fn translate<'e>(
        &self,
        effect: Effect<'e>,
        is_global: bool,
    ) -> Result<Option<Effect<'e>>, String> {
        Ok(Some(match effect {
            Effect::Move { key, to_db } => Effect::Move { key, to_db: self.place_of(to_db)? },
            Effect::Copy { from, to_db, to } => {
                Effect::Copy { from, to_db: self.place_of(to_db)?, to }
            }
            // Deadlines are part of the changes that regions exchange, so they stay exact.
            effect if is_global => effect,
            // Clocks of keys count by the time of the shard.
            Effect::SetClock { .. } if self.shift_ms != 0 => return Ok(None),
            effect => shifted(effect, self.shift_ms),
        }))
    }
}

#[cfg(test)]
mod tests {
    use base::{Epoch, OpId};
    use store::{Graveyard, Rng, Store};
    use wire::effect::Expiry;
    use wire::record::{self, Flags, Head, Label};

    use super::*;

    fn records(effects: &[(u16, Effect<'_>)]) -> Vec<u8> {
        let mut records = Vec::new();
        for ((db, effect), opid) in effects.iter().zip(1..) {
            let (opid, epoch) = (OpId::new(opid).unwrap(), Epoch(1));
            let (time, label, flags) = (UnixMs(1), Label::default(), Flags::NONE);
            let head = Head { opid, epoch, time, label, flags, db: *db };
            let start = record::open(&mut records, &head);
            effect.encode(&mut records);
            record::close(&mut records, start);
        }
        record::seal(&mut records);
        records
    }

    fn set(key: &[u8], at: u64) -> Effect<'_> {
        Effect::SetString { key, value: b"v", expiry: Expiry::At(UnixMs(at)) }
    }

    fn keyspace() -> Keyspace {
        let store = Store::new(3, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        keys.serve_slots(Some(SlotSet::default()));
        keys
    }

    /// A copy whose image has come, and was compared.
    fn following(keys: &Keyspace, shift_ms: i64) -> Take {
        let dbs = (0..keys.databases()).collect();
        Take {
            stage: Stage::Following,
            dbs,
            shift_ms,
            comparison: Comparison::Over,
            ..Take::default()
        }
    }

    fn apply(take: &mut Take, keys: &mut Keyspace, effects: &[(u16, Effect<'_>)]) {
        take.records = records(effects);
        while !take.records.is_empty() {
            take.apply_records(keys, awake_clock().plus_ms(1000)).unwrap();
            if let Some(removal) = &mut take.removal {
                while !removal.step(keys, &SlotSet::all(), awake_clock().plus_ms(1000)) {}
                take.removal = None;
            }
        }
    }

    #[test]
    fn databases_that_both_shards_exchange_are_in_their_places_again() {
        let now = Tick(0).plus_ms(1000);
        for is_here_first in [false, true] {
            let mut keys = keyspace();
            let mut take = following(&keys, 0);
            apply(&mut take, &mut keys, &[(0, set(b"a", 9)), (1, set(b"b", 9))]);
            (take.position.opid, take.held) = (2, (2, 2));
            assert_eq!(take.op(now, |_| true), 2);
            let there = [(0, Effect::SwapDb { a: 0, b: 1 })];
            if !is_here_first {
                apply(&mut take, &mut keys, &there);
            }
            keys.swap_databases(0, 1).unwrap();
            take.hear(&[WholeChange::Swapped(0, 1)], now);
            if is_here_first {
                assert_eq!(take.op(now, |_| true), 0, "the other shard is still to do it");
                apply(&mut take, &mut keys, &[(0, set(b"c", 9))]);
                apply(&mut take, &mut keys, &there);
            }
            assert_eq!(take.op(now, |_| true), 2);
            let place = |key: &[u8]| (0..3).find(|db| keys.store().db(*db).get(key).is_some());
            assert_eq!((place(b"a"), place(b"b")), (Some(1), Some(0)));
            assert_eq!(place(b"c"), is_here_first.then_some(1));
        }
    }

    #[test]
    fn a_flush_there_empties_the_copy_and_one_here_waits_for_it() {
        let now = Tick(0).plus_ms(1000);
        let mut keys = keyspace();
        let mut take = following(&keys, 0);
        apply(&mut take, &mut keys, &[(0, set(b"a", 9)), (1, set(b"b", 9))]);
        take.held = (2, 2);
        take.hear(&[WholeChange::Spared], now);
        assert_eq!(take.op(now, |_| true), 0);
        assert_eq!(take.op(now.plus_ms(WHOLE_CHANGE_MS), |_| true), 2, "it was for one node alone");
        apply(&mut take, &mut keys, &[(1, Effect::FlushDb), (1, set(b"c", 9))]);
        assert_eq!(take.op(now, |_| true), 2);
        assert!(keys.store().db(0).get(b"a").is_some() && keys.store().db(1).get(b"b").is_none());
        assert!(keys.store().db(1).get(b"c").is_some());
        // The other way round.
        apply(&mut take, &mut keys, &[(1, Effect::FlushAll)]);
        take.hear(&[WholeChange::Spared], monotonic_clock());
        assert_eq!(take.op(monotonic_clock(), |_| true), 2);
    }

    #[test]
    fn a_flush_from_before_the_first_slots_does_not_stand_for_a_later_flush() {
        let mut keys = keyspace();
        let mut take =
            Take { first_slots_at: Some(UnixMs(2)), held: (2, 2), ..following(&keys, 0) };
        apply(&mut take, &mut keys, &[(0, Effect::FlushAll)]);
        let now = monotonic_clock();
        take.hear(&[WholeChange::Spared], now);
        assert_eq!(take.op(now, |_| true), 0);
    }

    #[test]
    fn a_node_that_may_take_over_from_now_on_counts_at_once() {
        let (keys, now) = (keyspace(), Tick(0).plus_ms(1000));
        let mut take = following(&keys, 0);
        take.held = (70, 9);
        assert_eq!(take.op(now, |own| own <= 70), 9);
        assert_eq!(take.op(now, |own| own <= 69), 0, "it lacks the last op");
        take.awaited = Some((80, 12));
        assert_eq!(take.op(now, |own| own <= 70), 9);
        assert_eq!(take.op(now, |own| own <= 80), 12);
    }

    #[test]
    fn a_fence_stands_until_the_giving_shard_says_otherwise() {
        let (keys, now) = (keyspace(), Tick(0).plus_ms(1000));
        let mut take = following(&keys, 0);
        let (answer, between) = (SlotsAnswer::Continue, (Instant::now(), Instant::now()));
        for event in [
            SlotsEvent::Fenced { op: 9, keys: 0, stamp: Stamp(1) },
            SlotsEvent::Down { why: "cut".to_owned() },
            SlotsEvent::Answer { answer, between, lacks_digests: false },
        ] {
            take.take_event(event, &keys, UnixMs(1), now);
        }
        take.give_up("SWAPDB has come to one of two shards", now);
        assert!(take.is_fenced());
        take.take_event(
            SlotsEvent::Fenced { op: 0, keys: 0, stamp: Stamp(0) },
            &keys,
            UnixMs(1),
            now,
        );
        assert!(!take.is_fenced());
    }

    #[test]
    fn nothing_after_the_fence_is_applied() {
        let mut keys = keyspace();
        let mut take = following(&keys, 0);
        take.fence = Fence { op: 1, keys: 1, ..Fence::default() };
        apply(&mut take, &mut keys, &[(0, set(b"a", 9)), (0, Effect::Delete { key: b"a" })]);
        assert_eq!((keys.store().len(), take.position.opid), (1, 1));
    }

    #[test]
    fn a_copy_with_another_number_of_keys_at_the_fence_is_lost() {
        for (there, stage, op) in [(1, "following", 1), (2, "lost", 0)] {
            let (mut keys, now) = (keyspace(), Tick(0).plus_ms(1000));
            let mut take = following(&keys, 0);
            (take.fence, take.held) = (Fence { op: 1, keys: there, ..Fence::default() }, (1, 1));
            apply(&mut take, &mut keys, &[(0, set(b"a", 9))]);
            take.compare(&keys, &SlotSet::all(), now);
            assert_eq!((take.stage(), take.op(now, |_| true)), (stage, op));
        }
    }

    #[test]
    fn the_shift_is_that_of_the_leads_unless_the_clocks_differ() {
        const HOUR: u64 = 3_600_000;
        let here = (UnixMs(2 * HOUR), UnixMs(2 * HOUR + 3_000));
        for (leads_ms, there, expect) in [
            (0, Some(2 * HOUR + 2_900), 0),
            (0, Some(2 * HOUR - 90), 0),
            (3_600_000, Some(HOUR + 5), 3_600_000),
            (0, Some(HOUR), 3_603_000),
            (0, Some(3 * HOUR), -3_597_000),
            (7, None, 7),
        ] {
            assert_eq!(shift_ms(leads_ms, there.map(UnixMs), here), expect, "{there:?}");
        }
    }

    #[test]
    fn deadlines_are_by_the_time_of_this_shard() {
        let mut keys = keyspace();
        let mut take = following(&keys, -500);
        let clock = Effect::SetClock { key: b"a", clock: 1 };
        apply(&mut take, &mut keys, &[(0, set(b"a", 9000)), (0, clock)]);
        let entry = keys.store().db(0).get(b"a").unwrap();
        assert_eq!(entry.expiry(), Some(UnixMs(8500)));
        assert_ne!(entry.clock(), 1);
    }

    #[test]
    fn what_does_not_fit_is_no_copy() {
        let mut keys = keyspace();
        let mut take = following(&keys, 0);
        for effect in
            [Effect::Rename { from: b"none", to: b"x" }, Effect::Move { key: b"k", to_db: 9 }]
        {
            take.records = records(&[(0, effect)]);
            assert!(take.apply_records(&mut keys, awake_clock().plus_ms(1000)).is_err());
        }
    }
}
