//! The scrub: whether a replica holds what its master holds, slot by slot, as of one op.
//!
//! ```text
//!   master                                    log                         replica
//!   order, or a day has passed
//!   digests begin, as of op n  ---------> n+1 DigestBegin(n) ---------> digests begin, as of op n
//!   walk, a slice now and then                ...                       walk, a slice now and then
//!   walk done                  ---------> m   DigestEnd(n, digests) --> compare, when its own walk is done, too
//!                                                                       equal | slots that differ: ERROR, INFO, STATE
//! ```
//!
//! The marks are ops of the log, so both sides begin at the same op, however far apart in time; and a walk delivers the
//! data as it was when it began ([`store::digest::SlotDigests`]), so both are about that op, however long they take.
//! [digests.md](../../../../../docs/internals/design/digests.md) says why it is done so.
//!
//! Moves of slots take their digests by the same walk ([`SlotsWalk`]). Such a walk writes no marks, and is no round.
//!
//! Invariants
//! - The walk takes no more of the executor than that of a checkpoint does ([`Pacer`]).
//! - A checkpoint that somebody waits for comes first: the round is given up, and begun again later. One that only keeps
//!   the log short waits for the end of the walk.
//! - The walk that follows one that was given up goes on to its end, so that there is one however often somebody wants a
//!   checkpoint. Only a node that ends, or whose disk is full, does not wait.
//! - Nothing is repaired: a difference is told, loudly, and stays told until a later round finds none.
//! - A replay from the node's own disk takes no digests: its marks are of the past.

pub(crate) mod rounds;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::{SlotSet, Tick, UnixMs};
use protocol::message::ScrubState;
use store::digest::{Adding, Differences, SlotDigests};
use store::{Progress, Store};
use wire::effect::Effect;

use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::basics::pacer::{Others, Pacer};
use crate::data::keyspace::Keyspace;

/// Keys visited between two looks at the clock.
const KEYS_PER_STEP: usize = 32;
/// Nodes of long lists and streams digested between two looks at the clock: some 64 KiB.
const NODES_PER_STEP: usize = 8;
/// Slots that differ and are named, of all that do.
const SLOTS_NAMED_MAX: usize = 64;
/// After a round was given up, none is begun for so long, ms.
const RETRY_AFTER_MS: u64 = 1_000;

/// Records the order that a round answers. The last order in the log counts, not the highest: see [`Scrub::answered`].
fn note_order(report: &mut ScrubState, order: u64) {
    if order != 0 {
        report.order = order;
    }
}

/// What a round is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Round {
    /// The data behind this op.
    at: u64,
    order: u64,
    /// This node began it as the master.
    is_ours: bool,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Walking {
        round: Round,
        adding: Adding,
        keys: u64,
    },
    /// For a move of slots. It makes way only for a checkpoint that cannot wait.
    Moving {
        adding: Adding,
        keys: u64,
        result: Arc<OnceLock<SlotDigests>>,
    },
    /// A walk that was given up goes on until its end: the next one could not begin before.
    Draining,
}

impl Stage {
    fn adding(&self) -> Option<&Adding> {
        match self {
            Stage::Walking { adding, .. } | Stage::Moving { adding, .. } => Some(adding),
            Stage::Idle | Stage::Draining => None,
        }
    }
}

/// The handle of a walk that takes the digests of some slots, as they were when it began.
#[derive(Debug)]
pub(crate) struct SlotsWalk(Arc<OnceLock<SlotDigests>>);

impl SlotsWalk {
    /// `None`: the walk has not come to its end.
    pub(crate) fn digests(&self) -> Option<&SlotDigests> {
        self.0.get()
    }

    /// The walk was given up: there will be no digests.
    pub(crate) fn is_lost(&self) -> bool {
        Arc::strong_count(&self.0) == 1 && self.0.get().is_none()
    }
}

/// The state of a node's scrub.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    stage: Stage,
    pacer: Pacer,
    rest: Option<Duration>,
    /// This node's digests, when the other side's are still to come, or ours still to be told.
    own: Option<(Round, SlotDigests)>,
    /// The master's, while this node's walk goes on.
    told: Option<(u64, SlotDigests)>,
    /// The last walk was given up for a checkpoint.
    has_made_way: bool,
    /// The newest order to a master.
    wanted: u64,
    /// The newest order that this node has answered as a master. Orders that it has only read do not count: the log of a restored
    /// shard begins with those of another shard, which may be higher.
    answered: u64,
    /// When a master last began a round, or became one; none begins before `not_before`.
    begun_at: Option<Tick>,
    not_before: Tick,
    report: ScrubState,
}

impl Scrub {
    pub(crate) fn report(&self) -> ScrubState {
        let is_round = matches!(self.stage, Stage::Walking { .. });
        let percent = self.progress().filter(|_| is_round).map(|(done, total)| {
            let percent = (done * 100).checked_div(total).unwrap_or(100);
            u8::try_from(percent).expect("the part is at most the whole")
        });
        ScrubState { percent, ..self.report.clone() }
    }

    pub(crate) fn report_of_master(&self) -> ScrubState {
        ScrubState { order: self.answered, ..self.report() }
    }

    /// Of the walk that runs: keys visited, and keys in all.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        match &self.stage {
            Stage::Walking { adding, keys, .. } | Stage::Moving { adding, keys, .. } => {
                Some((adding.keys().min(*keys), *keys))
            }
            Stage::Idle | Stage::Draining => None,
        }
    }

    /// A round is to answer this order; said twice it changes nothing.
    pub(crate) fn want(&mut self, order: u64) {
        self.wanted = self.wanted.max(order);
    }

    /// A walk is under way.
    pub(crate) fn is_walking(&self) -> bool {
        !matches!(self.stage, Stage::Idle)
    }

    /// How long the executor may wait before it looks here again.
    pub(crate) fn patience(&self) -> Duration {
        if self.is_walking() { self.rest.unwrap_or(Duration::ZERO) } else { Duration::MAX }
    }

    fn miss(&mut self, order: u64, why: &str) {
        tracing::warn!(why, "the scrub says nothing about this node");
        note_order(&mut self.report, order);
        self.report.missed = Some(why.to_owned());
    }

    /// Begins to take the digests of the data as it is.
    fn begin(&mut self, store: &mut Store, round: Round) -> Result<(), &'static str> {
        (self.own, self.told) = (None, None);
        if self.is_walking() {
            return Err("the walk of an earlier round is under way");
        }
        let adding = store.begin_digests().map_err(|_| "a snapshot is being taken")?;
        self.stage = Stage::Walking { round, adding, keys: store.len() as u64 };
        Ok(())
    }

    /// Ends the round that is under way without a result.
    fn give_up(&mut self, store: &mut Store, why: &str) {
        if matches!(self.stage, Stage::Moving { .. }) {
            store.abort_snapshot();
            self.stage = Stage::Draining;
        }
        if let Stage::Walking { round, .. } = self.stage {
            store.abort_snapshot();
            self.stage = Stage::Draining;
            self.not_before = monotonic_clock().plus_ms(RETRY_AFTER_MS);
            // A master tries again by itself.
            let answered = if round.is_ours { 0 } else { round.order };
            self.miss(answered, why);
        }
        (self.own, self.told) = (None, None);
    }

    /// The store that was walked is no longer the data: nothing is left to be walked to its end.
    pub(crate) fn lose_walk(&mut self, why: &str) {
        if let Stage::Walking { round, .. } = self.stage {
            self.miss(if round.is_ours { 0 } else { round.order }, why);
        }
        self.stage = Stage::Idle;
        (self.own, self.told) = (None, None);
    }

    /// A slice of the walk; `true` when digests are complete.
    fn step(&mut self, store: &mut Store, others: Others) -> bool {
        if !self.is_walking() {
            return false;
        }
        let begin = awake_clock();
        self.rest = self.pacer.rest(begin, others);
        if self.rest.is_some() {
            return false;
        }
        let until = self.pacer.slice_end(begin);
        let is_done = loop {
            // What the walk has come to is finished first.
            let is_working = self.stage.adding().is_some_and(|adding| adding.work(NODES_PER_STEP));
            if !is_working && !matches!(store.walk(KEYS_PER_STEP), Progress::Walking) {
                // Its last step may have come to a long list.
                if !self.stage.adding().is_some_and(|adding| adding.work(0)) {
                    break true;
                }
            }
            if awake_clock() >= until {
                break false;
            }
        };
        self.pacer.walked(begin, awake_clock());
        if !is_done {
            return false;
        }
        match std::mem::take(&mut self.stage) {
            Stage::Walking { round, adding, .. } => {
                self.has_made_way = false;
                self.own = Some((round, adding.into_digests()));
                true
            }
            Stage::Moving { adding, result, .. } => {
                result.get_or_init(|| adding.into_digests());
                false
            }
            Stage::Draining | Stage::Idle => false,
        }
    }

    /// A replica's digests and its master's are both there: notes what they tell.
    fn compare(&mut self, now: UnixMs) {
        let Some((round, own)) = self.own.take() else { return };
        match self.told.take_if(|(at, _)| *at == round.at) {
            Some((_, masters)) => {
                let found = own.differences(&masters);
                self.note(round, own.filled(), &found, now);
            }
            None => self.own = Some((round, own)),
        }
    }

    fn note(&mut self, round: Round, slots: usize, found: &Differences, now: UnixMs) {
        let report = &mut self.report;
        note_order(report, round.order);
        (report.op, report.at_ms, report.slots) = (round.at, now.0, slots);
        report.differing = found.slots.len();
        report.differing_slots =
            found.slots.iter().take(SLOTS_NAMED_MAX).map(|slot| slot.get()).collect();
        report.libraries_differ = found.libraries;
        report.rounds += 1;
        report.missed = None;
        if found.is_empty() {
            tracing::info!(op = round.at, slots, "scrub: complete, no difference");
        } else {
            report.mismatches += 1;
            tracing::error!(
                op = round.at,
                differing = report.differing,
                slots = ?report.differing_slots,
                libraries = found.libraries,
                "scrub: THE DATA OF THIS REPLICA IS NOT ITS MASTER'S; nothing was repaired"
            );
        }
    }
}

impl Keyspace {
    /// Begins to take the digests of `slots` as they are now. `None`: another walk is under way.
    pub(crate) fn begin_slots_walk(&mut self, slots: &SlotSet) -> Option<SlotsWalk> {
        let (store, scrub) = self.store_and_scrub();
        if scrub.is_walking() {
            return None;
        }
        let (adding, result) = (store.begin_digests_of(slots).ok()?, Arc::new(OnceLock::new()));
        let keys = (0..store.databases()).map(|db| store.db(db).len_in(slots) as u64).sum();
        scrub.stage = Stage::Moving { adding, keys, result: Arc::clone(&result) };
        Some(SlotsWalk(result))
    }

    /// A mark in the history that this replica follows.
    pub(crate) fn hear_digests(&mut self, effect: &Effect<'_>) {
        let now = self.now();
        let (store, scrub) = self.store_and_scrub();
        match effect {
            Effect::DigestBegin { at, order } => {
                let round = Round { at: *at, order: *order, is_ours: false };
                if let Err(why) = scrub.begin(store, round) {
                    scrub.miss(*order, why);
                }
            }
            Effect::DigestEnd { at, digests } => match SlotDigests::decode(digests) {
                Some(digests) => {
                    scrub.told = Some((*at, digests));
                    scrub.compare(now);
                }
                None => scrub.miss(0, "the master's digests cannot be read"),
            },
            _ => {}
        }
    }

    /// Gives up the round that is under way: its walk is in the way of something.
    pub(crate) fn give_up_scrub(&mut self, why: &str) {
        let (store, scrub) = self.store_and_scrub();
        scrub.give_up(store, why);
    }

    /// Somebody waits for a checkpoint: gives up the round for it, but not two in a row unless it `must_go`.
    pub(crate) fn let_checkpoint_pass(&mut self, must_go: bool) {
        let (store, scrub) = self.store_and_scrub();
        let makes_way = match scrub.stage {
            Stage::Walking { .. } => must_go || !scrub.has_made_way,
            Stage::Moving { .. } => must_go,
            Stage::Idle | Stage::Draining => false,
        };
        if makes_way {
            scrub.has_made_way = true;
            scrub.give_up(store, "a checkpoint was wanted");
        }
    }

    /// As [`give_up_scrub`](Self::give_up_scrub), for who needs the walk of the store in this very moment.
    pub(crate) fn end_scrub_walk(&mut self, why: &str) {
        let (store, scrub) = self.store_and_scrub();
        scrub.give_up(store, why);
        if scrub.is_walking() {
            while matches!(store.walk(usize::MAX), Progress::Walking) {}
            scrub.stage = Stage::Idle;
        }
    }
}
