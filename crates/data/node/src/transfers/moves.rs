//! Moves of slots between shards: what this node does in them while it is the master of its shard. Who says what to whom:
//! `docs/internals/design/slot-moves.md`.
//!
//! ```text
//!   POLLUX MOVES --> give   threads send image and log of the slots to whoever asks; a fence holds commands on them
//!                    take   a thread asks; the executor applies what comes, and compares digests
//!                    drop   when another shard serves the slots the executor deletes, a slice a turn
//! ```
//!
//! Invariants
//! - Nothing is removed that clients of this shard see: the routes say what that is, and the newest count.
//! - Copying and deleting leave to clients what a checkpoint leaves them ([`Pacer`]). Only what follows an image does not wait.
//! - A mastership begins all of it anew; orders stay.

mod comparison;
pub(super) mod extract;
mod filter;
mod give;
mod release;
mod removal;
mod take;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::{Awake, SlotSet, Tick};
use give::{Fence, Give, Given};
use protocol::message::{MoveOrder, MoveState, MoveTask};
use release::Release;
use replication::slots::SlotsRequest;
use take::{Order, Take};
use transactions::PAUSE_MS;
use transactions::Pause;
use wire::effect::Effect;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::basics::pacer::{Others, Pacer};
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::persistence::parts::Surroundings;
use crate::policies::eviction::data_bytes;
use crate::policies::sharding::Sharding;
use crate::policies::sharding::fence::recently_watched;
use crate::roles::Replication;

/// How long records of clients of the giving shard are applied between two turns, for all moves together.
const FOLLOW_SLICE: Duration = Duration::from_millis(1);
/// Between two looks at what waits for something that wakes nobody.
const LOOK: Duration = Duration::from_millis(10);

const NO_ROOM: &str = "maxmemory leaves no room for these slots";

#[derive(Debug)]
enum Work {
    Give(Give),
    Take(Box<Take>),
    Drop(Release),
}

#[derive(Debug)]
struct Move {
    order: MoveOrder,
    /// `None`: this node is no master, or the slots are where they belong.
    work: Option<Work>,
    /// An earlier order of this move was to take the slots.
    has_taken: bool,
}

/// All moves of the shard.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    all: Vec<Move>,
    /// Of what was heard last, if it had one.
    version: u64,
    /// There are other orders than at the last look.
    is_news: bool,
    /// Slots on which commands are held.
    fenced: Option<SlotSet>,
    /// Slots whose fence is ordered and has not begun. A new WATCH of their keys is held.
    closing: Option<SlotSet>,
    pacer: Pacer,
    /// Counts the slices, so that the moves take turns at beginning a slice.
    slices: usize,
    /// How long nothing has to be done; `None`: until something wakes the executor.
    rest: Option<Duration>,
}

/// The parts of a master that a slot move reads.
#[derive(Clone, Copy, Debug)]
struct MoveContext<'a> {
    env: &'a Environment,
    front: &'a Frontend,
    replication: &'a Replication,
    sharding: &'a Sharding,
}

/// The time that all moves share in one turn for copying and deleting. Following a log does not count.
struct Slice {
    length: Duration,
    spent: Duration,
}

impl Slice {
    /// Runs `step`, which gets its deadline.
    fn spend<T>(&mut self, step: impl FnOnce(Awake) -> T) -> T {
        let begin = awake_clock();
        let result = step(begin.plus(self.length.saturating_sub(self.spent)));
        self.spent += awake_clock().since(begin);
        result
    }
}

impl Moves {
    /// `POLLUX MOVES`. Orders with an older `version` than the current orders are ignored; 0: the orders have no version.
    pub(crate) fn receive_orders(
        &mut self,
        json: &[u8],
        version: u64,
        sharding: Option<&mut Sharding>,
    ) -> Result<(), ErrorReply> {
        let orders = serde_json::from_slice(json);
        let orders: Vec<MoveOrder> =
            orders.map_err(|error| ErrorReply::from(format!("ERR invalid moves: {error}")))?;
        self.hear(orders, version);
        self.hold_fenced(sharding);
        Ok(())
    }

    /// After new routes or orders: tells `sharding` which slots move, and on which slots commands must wait.
    pub(crate) fn hold_fenced(&mut self, sharding: Option<&mut Sharding>) {
        self.is_news = true;
        if let Some(sharding) = sharding {
            sharding.note_moves(&self.slots());
            sharding.closing.clone_from(&self.closing);
            sharding.fence(self.fenced.as_ref());
        }
    }

    /// Whether [`Moves::poll`] has nothing to do.
    pub(crate) fn is_idle(&self) -> bool {
        self.all.is_empty() && !self.is_news
    }

    /// Advances all moves by one slice; no command runs meanwhile. Returns whether commands that a fence held may run.
    pub(crate) fn poll(&mut self, around: Surroundings<'_>, role: Option<&Replication>) -> bool {
        let Surroundings { env, front, keys, mut sharding, .. } = around;
        let master = role.filter(|role| role.is_master() && sharding.is_some());
        self.assign(keys, master.is_some());
        let is_released = self.renew_fence(sharding.as_deref_mut(), front, keys)
            | self.renew_closing(sharding.as_deref_mut());
        self.exchange(keys, monotonic_clock());
        (self.is_news, self.rest) = (false, None);
        if let (Some(replication), Some(sharding)) = (master, sharding)
            && keys.may_clean_up()
        {
            self.work(MoveContext { env, front, replication, sharding }, keys, awake_clock());
        }
        if self.closing.is_some() {
            self.rest = Some(self.rest.map_or(LOOK, |rest| rest.min(LOOK)));
        }
        is_released
    }

    fn hear(&mut self, orders: Vec<MoveOrder>, version: u64) {
        if version < self.version {
            return;
        }
        (self.version, self.is_news) = (version, true);
        let mut former = std::mem::take(&mut self.all);
        let renewed = orders.into_iter().map(|order| {
            let has_taken = matches!(order.task, MoveTask::Take { .. })
                || former.iter().any(|one| one.order.id == order.id && one.has_taken);
            let at = former.iter().position(|one| order.continues(&one.order));
            let work = at.and_then(|at| former.swap_remove(at).work);
            Move { order, work, has_taken }
        });
        self.all = renewed.collect();
    }

    /// Whether an order says that these slots may become another shard's, or this shard's, at any moment.
    pub(crate) fn is_handing_over(&self, slots: &SlotSet) -> bool {
        self.all.iter().any(|Move { order, .. }| {
            matches!(order.task, MoveTask::Give { fenced: true } | MoveTask::Take { .. })
                && order.slots.meets(slots)
        })
    }

    /// Whether a fence is ordered or stands.
    pub(crate) fn is_fencing(&self) -> bool {
        self.fenced.is_some()
            || self.all.iter().any(|it| it.order.task == MoveTask::Give { fenced: true })
    }

    /// All slots that an order names.
    fn slots(&self) -> SlotSet {
        let mut all = SlotSet::default();
        for one in &self.all {
            one.order.slots.iter().for_each(|slot| all.insert(slot));
        }
        all
    }

    /// How long the executor may wait before it looks here again.
    pub(crate) fn patience(&self) -> Duration {
        if self.is_news { Duration::ZERO } else { self.rest.unwrap_or(Duration::MAX) }
    }

    /// What a master gives away that is asked for it.
    fn given(&self, request: &SlotsRequest) -> Option<Arc<Given>> {
        let is_it = |one: &&Move| one.order.id == request.id && one.order.slots == request.slots;
        match &self.all.iter().find(is_it)?.work {
            Some(Work::Give(give)) => Some(Arc::clone(&give.given)),
            _ => None,
        }
    }

    /// Begins what a master has to do, and ends what is not to be done any more.
    fn assign(&mut self, keys: &Keyspace, is_master: bool) {
        for Move { order, work, has_taken } in &mut self.all {
            let is_served = keys.serves_any(&order.slots);
            match &order.task {
                _ if !is_master => *work = None,
                MoveTask::Give { .. } if !is_served => *work = None,
                MoveTask::Take { .. } if is_served => {
                    // What it has told stays true: the order goes when the config servers know.
                    if let Some(Work::Take(take)) = work {
                        take.end();
                    }
                }
                MoveTask::Drop if is_served => *work = None,
                _ if work.is_some() => {}
                // The grouping must be final. No later transaction changes the grouping while there are moves.
                _ if keys.transactions.table.is_all_locked() => {}
                MoveTask::Give { .. } => *work = Some(Work::Give(Give::default())),
                MoveTask::Take { .. } => *work = Some(Work::Take(Box::default())),
                MoveTask::Drop if *has_taken => *work = Some(Work::Drop(Release::at_once(keys))),
                MoveTask::Drop => *work = Some(Work::Drop(Release::default())),
            }
        }
    }

    /// Notes the slots whose fence has yet to begin. Returns whether a WATCH that was held may run.
    fn renew_closing(&mut self, sharding: Option<&mut Sharding>) -> bool {
        let mut closing = None::<SlotSet>;
        for Move { order, work, .. } in &self.all {
            if order.task == (MoveTask::Give { fenced: true })
                && matches!(work, Some(Work::Give(give)) if !give.is_fenced)
            {
                let slots = closing.get_or_insert_default();
                order.slots.iter().for_each(|slot| slots.insert(slot));
            }
        }
        let former = std::mem::replace(&mut self.closing, closing);
        if let Some(sharding) = sharding {
            sharding.closing.clone_from(&self.closing);
        }
        former.is_some() && former != self.closing
    }

    /// Begins and ends fences. Between two turns no command runs, so whatever was written on these slots is in the log by now. Returns
    /// whether commands that were held may run.
    fn renew_fence(
        &mut self,
        sharding: Option<&mut Sharding>,
        front: &Frontend,
        keys: &mut Keyspace,
    ) -> bool {
        // A fence has an op of its own, behind which nothing may come while another one holds all writes.
        // Transactions and the caches of proxies cannot follow their keys to another shard, so they end first.
        let may_begin = keys.may_clean_up()
            && keys.transactions.table.is_empty()
            && keys.interest.caches.are_all_dropped();
        let mut is_changed = self.is_news;
        let mut begun = Vec::new();
        for Move { order, work, .. } in &mut self.all {
            let Some(Work::Give(give)) = work else { continue };
            let is_wanted = matches!(order.task, MoveTask::Give { fenced: true });
            let is_leaving = |key| order.slots.contains(keys.grouping().slot_of(key));
            if is_wanted
                && !give.is_fenced
                && recently_watched(front, keys, monotonic_clock()).any(is_leaving)
            {
                continue;
            }
            if is_wanted && !give.is_fenced && !may_begin {
                keys.transactions.table.pause(Pause::Parts, monotonic_clock().plus_ms(PAUSE_MS));
            }
            if is_wanted != give.is_fenced && (!is_wanted || may_begin) {
                (give.is_fenced, is_changed) = (is_wanted, true);
                match is_wanted {
                    true => {
                        keys.offer_stamps(&order.slots);
                        begun.push((Arc::clone(&give.given), keys.count_in(&order.slots)));
                    }
                    false => give.given.set_fence(Fence::default()),
                }
            }
        }
        let is_fenced = |one: &&Move| matches!(&one.work, Some(Work::Give(give)) if give.is_fenced);
        let is_held = self.all.iter().any(|one| is_fenced(&one));
        if !is_changed && is_held == self.fenced.is_some() {
            return false;
        }
        let mut fenced = SlotSet::default();
        for one in self.all.iter().filter(is_fenced) {
            one.order.slots.iter().for_each(|slot| fenced.insert(slot));
        }
        let former = std::mem::replace(&mut self.fenced, is_held.then_some(fenced));
        keys.feeds.fenced.clone_from(&self.fenced);
        if let Some(sharding) = sharding {
            sharding.fence(self.fenced.as_ref());
        }
        for (given, count) in begun {
            // It changes nothing, but no fence before had this op, nor has one that comes later.
            keys.mark(&Effect::SwapDb { a: 0, b: 0 });
            // Before the threads see the op, which wakes them: they are to tell of it at once.
            given.set_fence(Fence {
                op: keys.newest_op(),
                keys: count as u64,
                stamp: keys.newest_stamps().of_any,
            });
            keys.commit();
        }
        former.is_some() && former != self.fenced
    }

    /// Tells those who copy what clients have done to whole databases, and commands which slots are being copied.
    fn exchange(&mut self, keys: &mut Keyspace, now: Tick) {
        let changes = keys.taking.as_mut().map(|taking| std::mem::take(&mut taking.changes));
        let changes = changes.unwrap_or_default();
        let (mut others, mut is_taking, mut is_fenced) = (None, false, false);
        for Move { order, work, .. } in &mut self.all {
            let Some(Work::Take(take)) = work else { continue };
            if keys.serves_any(&order.slots) {
                continue;
            }
            if self.is_news {
                take.note_routes(keys);
            }
            take.hear(&changes, now);
            (is_taking, is_fenced) = (true, is_fenced || take.is_fenced());
            if self.is_news || keys.taking.is_none() {
                let others = others.get_or_insert_with(SlotSet::all);
                order.slots.iter().for_each(|slot| others.remove(slot));
            }
        }
        if !is_taking {
            keys.taking = None;
            return;
        }
        let taking = keys.taking.get_or_insert_default();
        taking.is_fenced = is_fenced;
        if let Some(others) = others {
            taking.others = others;
        }
    }

    /// Copies and deletes for a slice.
    fn work(&mut self, cx: MoveContext<'_>, keys: &mut Keyspace, begin: Awake) {
        let rest = self.pacer.rest(begin, Others::of(&cx.env.counters, 0));
        let length =
            if rest.is_none() { self.pacer.slice_end(begin).since(begin) } else { Duration::ZERO };
        let mut slice = Slice { length, spent: Duration::ZERO };
        let maxmemory = cx.env.limits.maxmemory;
        let (mut has_paced, mut has_urgent, mut waits) = (false, false, false);
        let is_take = |one: &&Move| matches!(one.order.task, MoveTask::Take { .. });
        let oldest_take = self.all.iter().filter(is_take).map(|one| one.order.id).min();
        let (count, first) = (self.all.len(), self.slices);
        for at in (0..count).map(|at| (first + at) % count) {
            let is_taken = self.is_taken(at);
            let Move { order, work, .. } = &mut self.all[at];
            match (&order.task, work) {
                (MoveTask::Take { from, shard }, Some(Work::Take(take))) => {
                    if keys.serves_any(&order.slots) {
                        continue;
                    }
                    waits = true;
                    let (id, is_oldest) = (order.id, oldest_take == Some(order.id));
                    let order = Order { id, slots: &order.slots, from, shard: *shard, is_oldest };
                    if take.is_following() {
                        let until = awake_clock().plus(FOLLOW_SLICE / count as u32);
                        has_urgent |= take.step(order, cx, keys, until);
                    } else if maxmemory > 0 && data_bytes(cx.env, cx.front, keys) > maxmemory {
                        take.error = Some(NO_ROOM.to_owned());
                    } else {
                        if take.error.as_deref() == Some(NO_ROOM) {
                            take.error = None;
                        }
                        has_paced |= slice.spend(|until| take.step(order, cx, keys, until));
                    }
                    if let Some(taking) = &mut keys.taking {
                        // At once: the next command may be a FLUSHALL.
                        taking.is_fenced |= take.is_fenced();
                    }
                }
                (MoveTask::Give { .. }, Some(Work::Give(give))) => {
                    waits = true;
                    give.take_digests(keys, &order.slots);
                }
                (MoveTask::Drop, Some(Work::Drop(release)))
                    if !is_taken && keys.count_in(&order.slots) > 0 =>
                {
                    waits = true;
                    if release.is_allowed(cx, keys, &order.slots, monotonic_clock()) {
                        has_paced = true;
                        slice.spend(|until| release.step(keys, &order.slots, until));
                    }
                }
                _ => {}
            }
        }
        if has_paced && rest.is_none() {
            self.pacer.walked(begin, begin.plus(slice.spent));
            self.slices += 1;
        }
        self.rest = match (has_urgent, has_paced) {
            (true, _) => Some(Duration::ZERO),
            (false, true) => Some(rest.unwrap_or(Duration::ZERO)),
            (false, false) => waits.then_some(LOOK),
        };
    }

    /// Whether slots that are to be dropped are being copied anew: whoever does that removes what is left of them.
    fn is_taken(&self, at: usize) -> bool {
        let Move { order, .. } = &self.all[at];
        let is_take = |other: &Move| matches!(other.order.task, MoveTask::Take { .. });
        order.task == MoveTask::Drop
            && self.all.iter().any(|other| is_take(other) && other.order.slots.meets(&order.slots))
    }

    /// What STATE says of them.
    pub(crate) fn report(&self, keys: &Keyspace, replication: &Replication) -> Vec<MoveState> {
        if !replication.is_master() {
            return Vec::new();
        }
        let is_held = |own| keys.passed_op() >= own && replication.is_held_by_set(own);
        let report = |(at, Move { order, work, .. }): (usize, &Move)| {
            let keys_here = keys.count_in(&order.slots) as u64;
            let is_served = keys.serves_any(&order.slots);
            let (task, stage, keys, keys_total, op, error) = match (&order.task, work) {
                (MoveTask::Give { .. }, Some(Work::Give(give))) => {
                    let (fence, sent) =
                        (give.given.fence().op, give.given.sent.load(Ordering::Relaxed));
                    let fence = if is_safe_for_feeds(fence, keys, replication) { fence } else { 0 };
                    let stage = if fence == 0 { "open" } else { "fenced" };
                    ("give", stage, sent, keys_here, fence, None)
                }
                (MoveTask::Give { .. }, _) => ("give", "open", 0, keys_here, 0, None),
                (MoveTask::Take { .. }, Some(Work::Take(take))) => {
                    let op = take.op(monotonic_clock(), is_held);
                    let error = take.error.clone();
                    ("take", take.stage(), keys_here, take.keys_total, op, error)
                }
                (MoveTask::Take { .. }, _) => ("take", "cleaning", keys_here, 0, 0, None),
                (MoveTask::Drop, _) if is_served => {
                    let error = "the newest routes give these slots to this shard".to_owned();
                    ("drop", "dropping", keys_here, 0, 0, Some(error))
                }
                (MoveTask::Drop, _) if keys_here == 0 || self.is_taken(at) => {
                    ("drop", "done", keys_here, 0, 0, None)
                }
                (MoveTask::Drop, Some(Work::Drop(release))) => {
                    ("drop", "dropping", keys_here, 0, 0, release.error.clone())
                }
                (MoveTask::Drop, _) => ("drop", "dropping", keys_here, 0, 0, None),
            };
            MoveState {
                id: order.id,
                task: task.into(),
                stage: stage.into(),
                keys,
                keys_total,
                op,
                error,
            }
        };
        self.all.iter().enumerate().map(report).collect()
    }
}

/// Feeds read the writes before a fence from the giver's log. So a failover must not leave these writes only in the taker's data.
fn is_safe_for_feeds(fence: u64, keys: &Keyspace, replication: &Replication) -> bool {
    if keys.feeds.all.is_empty() {
        return true;
    }
    if replication.is_held_by_set(u64::MAX) {
        keys.request_sync(fence);
    }
    keys.is_held(fence, |op| replication.is_held_by_set(op))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_are_those_of_the_agent() {
        let from = r#"{"node": "node-1", "incarnation": 1, "host": "a", "address": "127.0.0.1:1", "client": "127.0.0.1:2"}"#;
        let text = format!(
            r#"[{{"id": 1, "slots": "0-5", "do": "give", "fenced": true}},
                {{"id": 2, "slots": "7", "do": "take", "from": {from}, "shard": "shard-1"}},
                {{"id": 3, "slots": "", "do": "drop"}}]"#
        );
        let orders: Vec<MoveOrder> = serde_json::from_str(&text).unwrap();
        let theirs: Vec<api::MoveOrder> = serde_json::from_str(&text).unwrap();
        assert_eq!(orders[0].task, MoveTask::Give { fenced: true });
        let MoveTask::Take { from, shard } = &orders[1].task else { panic!("{:?}", orders[1]) };
        assert_eq!((from.address.port(), *shard), (1, base::ShardId(1)));
        assert_eq!(orders[2].task, MoveTask::Drop);
        let written = serde_json::to_string(&theirs).unwrap();
        assert_eq!(serde_json::from_str::<Vec<MoveOrder>>(&written).unwrap(), orders);
    }

    #[test]
    fn older_orders_do_not_count() {
        let mut moves = Moves::default();
        let order = |id| MoveOrder { id, slots: SlotSet::all(), task: MoveTask::Drop };
        for (id, version, expect) in [(1, 5, 1), (2, 4, 1), (3, 5, 3), (4, 9, 4)] {
            moves.hear(vec![order(id)], version);
            assert_eq!(moves.all[0].order.id, expect);
        }
    }
}
