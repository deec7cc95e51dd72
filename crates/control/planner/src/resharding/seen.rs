//! What the leader remembers of moves, as far as no single report tells it.

use std::collections::BTreeMap;

use api::{DiskRoom, MoveState, NodeRole, NodeState};
use base::text::size;
use base::{Epoch, ShardId, Tick};

use crate::edition::model::Conversion;
use crate::observed::{Observed, SeenNode};
use crate::resharding::model::{Move, MovePhase, Scaling};
use crate::resharding::{balance, copies};
use crate::state::{Instance, Mastership, Shard, State};

/// Commands on slots are held when the taking shard lags no more than this, ms.
const CLOSE_MS: u64 = 500;
/// So few ops are there in a moment.
const CLOSE_OPS: u64 = 100;
/// The giving shard's pace is measured over at least this, ms.
const PACE_MS: u64 = 200;
/// The longest time that a move waits for free space, ms. It is short because a full shard refuses its clients.
const FULL_MS_MAX: u64 = 3_000;
const FAILING_MS_MAX: u64 = 600_000;
/// After this long without progress, ms, the status no longer estimates the time that is left.
const PAUSED_MS: u64 = 10_000;

/// Stages of a move, as nodes name them.
pub(super) const FENCED: &str = "fenced";
pub(super) const FOLLOWING: &str = "following";
/// The taking master was following, and has lost its link. It keeps the copied keys until it receives new orders.
pub(super) const LOST: &str = "lost";
const DONE: &str = "done";

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SeenMoves {
    moves: BTreeMap<u64, SeenMove>,
    /// By move: in which epoch, and with which op at the latest, the master had removed what was left of it.
    removed: BTreeMap<u64, (Epoch, u64)>,
    /// Since when shards that are to go have no slots, and other shards serve those that they had.
    empty: BTreeMap<ShardId, Tick>,
    /// By instance: how many shards it is to have, when this leader looked first, and how far it was then.
    scalings: BTreeMap<String, (usize, Tick, usize)>,
    /// Since when this leader knows of a change of the edition.
    conversions: BTreeMap<String, (Conversion, Tick)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SeenMove {
    phase: MovePhase,
    since: Tick,
    /// How often commands were held in vain.
    vain: u32,
    /// The giving master had confirmed the last fence that was lifted.
    has_giver_stopped: bool,
    /// The newest op when the last command on the slots had run, while they are held.
    fenced_at: Option<u64>,
    /// An op of the giving shard, and when it was the newest there.
    mark: Option<(u64, Tick)>,
    /// Ops that the giving shard wrote lately, and in how many ms.
    pace: Option<(u64, u64)>,
    /// Ops of the giving shard that the taking one lacks.
    missing: Option<u64>,
    /// Keys that had arrived when this leader heard of them first.
    first: Option<(Tick, u64)>,
}

/// What the master of the shard said last, however long ago; `None`: it is not known to act in the present epoch, or its process has ended.
fn word<'a>(observed: &'a Observed, shard: &Shard) -> Option<(&'a SeenNode, &'a NodeState)> {
    let Mastership::Held { node, process } = shard.mastership else { return None };
    let seen = observed.nodes.get(&node)?;
    let state = seen.state.as_ref()?;
    let acts = state.role == NodeRole::Master && state.epoch == shard.epoch;
    (acts && seen.process.running() == Some(process)).then_some((seen, state))
}

/// Whether the shard has a copy of slots that their new shard does not serve yet. A master hears of its routes before its moves, so it
/// serves the slots when it no longer takes them.
fn has_last_copy(desired: &State, observed: &Observed, shard: ShardId) -> bool {
    let Some(instance) = desired.instance_of(shard) else { return false };
    let mut leftovers = desired.leftovers.iter().filter(|(_, left)| left.shard == shard);
    leftovers.any(|(id, left)| {
        let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
        shards.filter(|owner| owner.slots.meets(&left.slots)).any(|owner| {
            word(observed, owner).is_none_or(|(_, master)| told(master, *id, "take").is_some())
        })
    })
}

impl SeenMoves {
    pub(super) fn of(&self, id: u64) -> Option<&SeenMove> {
        self.moves.get(&id)
    }

    pub(super) fn removed_at(&self, id: u64, epoch: Epoch) -> Option<u64> {
        self.removed.get(&id).filter(|(known, _)| *known == epoch).map(|(_, op)| *op)
    }

    /// For how long a shard that is to go has had no slots, ms.
    pub(super) fn empty_ms(&self, shard: ShardId, now: Tick) -> u64 {
        self.empty.get(&shard).map_or(0, |since| now.ms_since(*since))
    }

    /// When this leader looked first at the scaling of the instance, and how far it was.
    pub(super) fn begun(&self, instance: &str) -> Option<(Tick, usize)> {
        self.scalings.get(instance).map(|(_, at, done)| (*at, *done))
    }

    /// For how long this leader has known of the conversion, ms.
    pub(crate) fn converting_ms(&self, instance: &str, now: Tick) -> u64 {
        self.conversions.get(instance).map_or(0, |(_, since)| now.ms_since(*since))
    }

    /// Takes in what is new in `observed`. Idempotent.
    pub(crate) fn refresh(&mut self, desired: &State, observed: &Observed, now: Tick) {
        self.moves.retain(|id, _| desired.moves.contains_key(id));
        for one in desired.moves.values() {
            let seen = self.moves.entry(one.id).or_insert_with(|| SeenMove::new(one, now));
            seen.refresh(desired, observed, one, now);
        }
        self.removed.retain(|id, _| desired.leftovers.contains_key(id));
        for (id, left) in &desired.leftovers {
            let Some(shard) = desired.shards.get(&left.shard) else { continue };
            let Some((_, master)) = word(observed, shard) else { continue };
            let is_new = self.removed_at(*id, shard.epoch).is_none();
            if is_new && told(master, *id, "drop").is_some_and(|told| told.stage == DONE) {
                self.removed.insert(*id, (shard.epoch, master.opid));
            }
        }
        self.look_at_instances(desired, observed, now);
    }

    fn look_at_instances(&mut self, desired: &State, observed: &Observed, now: Tick) {
        let goes = |id: &ShardId| {
            let shard = desired.shards.get(id).filter(|shard| shard.slots.is_empty());
            let scaling = shard.and_then(|shard| desired.scalings.get(&shard.instance));
            scaling.is_some_and(|scaling| !scaling.parts.contains_key(id))
        };
        self.empty.retain(|id, _| goes(id));
        self.scalings.retain(|name, _| desired.scalings.contains_key(name));
        for (name, scaling) in &desired.scalings {
            let Some(instance) = desired.instances.get(name) else { continue };
            let is_spare = |id: &&ShardId| goes(id) && !has_last_copy(desired, observed, **id);
            for id in instance.shards.iter().filter(is_spare) {
                self.empty.entry(*id).or_insert(now);
            }
            let shards = scaling.parts.len();
            if self.scalings.get(name).is_none_or(|(known, ..)| *known != shards) {
                let done = done(desired, observed, instance, scaling);
                self.scalings.insert(name.clone(), (shards, now, done));
            }
        }
        self.conversions.retain(|name, _| desired.conversions.contains_key(name));
        for (name, conversion) in &desired.conversions {
            let known = self.conversions.entry(name.clone()).or_insert((*conversion, now));
            if known.0 != *conversion {
                *known = (*conversion, now);
            }
        }
    }

    /// After a pause of this process no clock may count it.
    pub(crate) fn forgive_pause(&mut self, now: Tick) {
        for seen in self.moves.values_mut() {
            (seen.since, seen.mark, seen.first) = (now, None, None);
        }
        self.empty.values_mut().for_each(|since| *since = now);
        self.conversions.values_mut().for_each(|(_, since)| *since = now);
    }
}

impl SeenMove {
    fn new(one: &Move, now: Tick) -> SeenMove {
        SeenMove {
            phase: one.phase,
            since: now,
            vain: 0,
            has_giver_stopped: false,
            fenced_at: None,
            mark: None,
            pace: None,
            missing: None,
            first: None,
        }
    }

    pub(super) fn phase_ms(&self, now: Tick) -> u64 {
        now.ms_since(self.since)
    }

    pub(super) fn vain(&self) -> u32 {
        self.vain
    }

    pub(super) fn has_giver_stopped(&self) -> bool {
        self.has_giver_stopped
    }

    pub(super) fn fenced_at(&self) -> Option<u64> {
        self.fenced_at
    }

    pub(super) fn first(&self) -> Option<(Tick, u64)> {
        self.first
    }

    /// Whether the taking shard lacks little: what the other one writes in a moment. Reports may come seldom, so the time between them
    /// says nothing.
    pub(super) fn is_close(&self) -> bool {
        let Some(missing) = self.missing else { return false };
        let is_recent = |(ops, ms)| missing.saturating_mul(ms) <= CLOSE_MS.saturating_mul(ops);
        missing <= CLOSE_OPS || self.pace.is_some_and(is_recent)
    }

    fn refresh(&mut self, desired: &State, observed: &Observed, one: &Move, now: Tick) {
        if self.phase != one.phase {
            if self.phase != MovePhase::Copy {
                (self.vain, self.has_giver_stopped) = (self.vain + 1, self.fenced_at.is_some());
            }
            (self.phase, self.since, self.fenced_at) = (one.phase, now, None);
        }
        if !desired.is_current(one) {
            return;
        }
        let said = |shard: &ShardId| word(observed, desired.shards.get(shard)?);
        let (giver, taker) = (said(&one.from), said(&one.to));
        // An answer from before the order may be of an earlier fence, after which commands went on.
        if let (MovePhase::Fence { revision }, Some((node, master))) = (one.phase, giver)
            && node.revision >= revision
            && let Some(told) = told(master, one.id, "give").filter(|told| told.stage == FENCED)
        {
            self.fenced_at = Some(told.op);
        }
        let taken: Option<&MoveState> = taker.and_then(|(_, it)| told(it, one.id, "take"));
        let Some(taken) = taken else { return };
        if taken.keys > 0 {
            self.first.get_or_insert((now, taken.keys));
        }
        if let Some((_, master)) = giver.filter(|_| taken.stage == FOLLOWING) {
            self.follow(master.opid, taken.op, now);
        }
    }

    /// `newest`: of the giving shard; `taken`: up to where the other one has everything.
    fn follow(&mut self, newest: u64, taken: u64, now: Tick) {
        self.missing = Some(newest.saturating_sub(taken));
        match self.mark {
            Some((_, at)) if now.ms_since(at) < PACE_MS => {}
            Some((op, at)) => {
                self.pace = Some((newest.saturating_sub(op), now.ms_since(at)));
                self.mark = Some((newest, now));
            }
            None => self.mark = Some((newest, now)),
        }
    }
}

/// A master's report on its task in a move.
pub(super) fn told<'a>(master: &'a NodeState, id: u64, task: &str) -> Option<&'a MoveState> {
    master.moves.iter().find(|told| told.id == id && told.task == task)
}

/// The progress of a scaling, in hundredths of a slot.
pub(super) fn done(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    scaling: &Scaling,
) -> usize {
    let left = balance::to_move(&desired.slots_held(instance), &scaling.parts);
    let moves = desired.moves.values().filter(|one| instance.shards.contains(&one.from));
    let copied = moves.map(|one| {
        let percent = taken(desired, observed, one).map_or(0, percent);
        one.slots.len() * usize::from(percent)
    });
    scaling.slots.saturating_sub(left) * 100 + copied.sum::<usize>()
}

/// The latest report of the taking master.
pub(super) fn taken<'a>(
    desired: &State,
    observed: &'a Observed,
    one: &Move,
) -> Option<&'a MoveState> {
    let master = desired.shards.get(&one.to)?.master()?;
    told(observed.nodes.get(&master)?.state.as_ref()?, one.id, "take")
}

pub(super) fn percent(taken: &MoveState) -> u8 {
    let percent = taken.keys.saturating_mul(100).checked_div(taken.keys_total);
    percent.map_or(0, |percent| u8::try_from(percent.min(100)).unwrap_or(100))
}

/// When scalings and moves last made progress, as far as this leader knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stalls {
    /// By instance: the wanted number of shards, the highest progress so far, and the time of that progress.
    scalings: BTreeMap<String, (usize, usize, Tick)>,
    /// For each blocked move: the highest number of copied keys, and when that number was reached.
    pub(super) moves: BTreeMap<u64, (u64, Tick)>,
}

impl Stalls {
    /// Returns a copy that is updated from `observed`. Idempotent.
    pub(crate) fn refreshed(&self, desired: &State, observed: &Observed, now: Tick) -> Stalls {
        let scalings = desired.scalings.iter().filter_map(|(name, scaling)| {
            let done = done(desired, observed, desired.instances.get(name)?, scaling);
            let shards = scaling.parts.len();
            let known = self.scalings.get(name).filter(|it| it.0 == shards && it.1 >= done);
            Some((name.clone(), known.copied().unwrap_or((shards, done, now))))
        });
        let moves = desired.moves.values().filter_map(|one| {
            obstacle(desired, observed, one)?;
            let keys = taken(desired, observed, one).map_or(0, |taken| taken.keys);
            let known = self.moves.get(&one.id).filter(|(most, _)| *most >= keys);
            Some((one.id, known.copied().unwrap_or((keys, now))))
        });
        Stalls { scalings: scalings.collect(), moves: moves.collect() }
    }

    pub(super) fn still_ms(&self, instance: &str, now: Tick) -> u64 {
        self.scalings.get(instance).map_or(0, |(.., since)| now.ms_since(*since))
    }

    /// Whether the scaling has stalled, so that its remaining time cannot be estimated.
    pub(super) fn is_paused(&self, instance: &str, now: Tick) -> bool {
        self.still_ms(instance, now) >= PAUSED_MS
    }
}

/// Why the taking shard cannot copy or take over the slots, and how long that obstacle is tolerated, ms.
pub(super) fn obstacle(desired: &State, observed: &Observed, one: &Move) -> Option<(String, u64)> {
    let master = desired.shards.get(&one.to)?.master()?;
    let disk = &observed.nodes.get(&master)?.state.as_ref()?.disk;
    if disk.room == DiskRoom::Scarce {
        let free = size(disk.free_bytes as f64);
        return Some((format!("the disk of {master} is nearly full ({free} free)"), FULL_MS_MAX));
    }
    let Some(error) = taken(desired, observed, one)?.error.clone() else {
        let debt = observed.index_debt(desired.shards.get(&one.from)?, master);
        let debt =
            debt.filter(|_| taken(desired, observed, one).is_some_and(|it| it.stage == FOLLOWING));
        let indexing = debt.map(|debt| {
            format!("the handover waits for the search indexes of {} ({debt})", one.to)
        });
        return copies::shortage(desired, one).or(indexing).map(|why| (why, u64::MAX));
    };
    let patience_ms = if error.contains("maxmemory") { FULL_MS_MAX } else { FAILING_MS_MAX };
    Some((error, patience_ms))
}
