//! Slots that change their shard, as docs/internals/design/slot-moves.md has it: routes, fences, copies and removals. A write is a key of its own.

use std::collections::{BTreeMap, BTreeSet};

use api::{MoveOrder, MoveState, MoveTask, NodeRole, ProcessId};
use base::routes::Routes;
use base::{Epoch, NodeId, Slot, SlotSet};

use super::{Disk, Op};

/// Slots in which clients write, as far apart as can be.
pub(crate) const SLOTS: u64 = 16;
/// Keys, or ops of the other log, that are taken over in one step.
const COPY_MAX: usize = 8;

/// The number `at` of these slots.
pub(crate) fn slot(at: u64) -> Slot {
    let apart = Slot::COUNT as u64 / SLOTS;
    u16::try_from(at * apart + apart / 2).ok().and_then(Slot::new).expect("one of them")
}

/// What the number of an op stands for: a write to a slot, its copy in another shard, or the end of all keys of the slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Write {
    pub(crate) kind: u64,
    pub(crate) slot: u64,
    pub(crate) key: u64,
}

impl Write {
    pub(crate) const NEW: u64 = 0;
    const COPY: u64 = 1;
    const REMOVAL: u64 = 2;

    pub(crate) fn number(self) -> u64 {
        self.kind << 60 | self.slot << 48 | self.key
    }

    pub(crate) fn of(number: u64) -> Write {
        Write { kind: number >> 60, slot: number >> 48 & 0xfff, key: number & 0xffff_ffff_ffff }
    }
}

/// The keys of a slot in a log.
pub(crate) fn keys(log: &[Op], slot: u64) -> BTreeSet<u64> {
    let mut keys = BTreeSet::new();
    for write in log.iter().map(|op| Write::of(op.1)).filter(|write| write.slot == slot) {
        match write.kind {
            Write::REMOVAL => keys.clear(),
            _ => {
                keys.insert(write.key);
            }
        }
    }
    keys
}

/// What a process knows of its slots.
#[derive(Clone, Debug, Default)]
pub(super) struct Moving {
    /// Version of its routes, and the slots that these give to its shard.
    version: u64,
    own: SlotSet,
    /// Of the mastership that the moves belong to.
    epoch: Epoch,
    parts: BTreeMap<u64, Part>,
}

/// The part of this shard in a move.
#[derive(Clone, Debug)]
struct Part {
    order: MoveOrder,
    stage: &'static str,
    /// Give: the newest op when commands were held.
    op: u64,
    /// Take: from whom, what is still to be copied, and up to where the other log was looked at.
    peer: Option<ProcessId>,
    image: Vec<Write>,
    at: usize,
    /// Length of the own log when the other one was copied up to an op.
    marks: Vec<(u64, u64)>,
}

impl Part {
    fn new(order: &MoveOrder) -> Part {
        let stage = match order.task {
            MoveTask::Give { .. } => "open",
            MoveTask::Take { .. } => "cleaning",
            MoveTask::Drop => "dropping",
        };
        let (op, at) = (0, 0);
        let (peer, image, marks) = (None, Vec::new(), Vec::new());
        Part { order: order.clone(), stage, op, peer, image, at, marks }
    }

    fn slots(&self) -> Vec<u64> {
        (0..SLOTS).filter(|at| self.order.slots.contains(slot(*at))).collect()
    }

    /// Takes the keys of the slots out of the log.
    fn clean(&self, log: &mut Vec<Op>, epoch: Epoch) {
        for slot in self.slots() {
            if !keys(log, slot).is_empty() {
                let write = Write { kind: Write::REMOVAL, slot, key: log.len() as u64 };
                log.push((epoch, write.number()));
            }
        }
    }

    /// One step of a copy. `theirs`: process and log of the giving master, if it can be reached.
    fn copy(&mut self, log: &mut Vec<Op>, epoch: Epoch, theirs: Option<(ProcessId, &[Op])>) {
        let has_followed = matches!(self.stage, "following" | "lost");
        let same = |(process, _): &(ProcessId, &[Op])| self.peer.is_none_or(|it| it == *process);
        let Some((process, theirs)) = theirs.filter(same) else {
            // What was copied may be all that there is in a moment, once it has followed.
            (self.stage, self.peer) = (if has_followed { "lost" } else { "cleaning" }, None);
            return;
        };
        match self.stage {
            "cleaning" => {
                self.clean(log, epoch);
                let of_slot = |slot: u64| {
                    let copy = move |key| Write { kind: Write::COPY, slot, key };
                    keys(theirs, slot).into_iter().map(copy)
                };
                self.image = self.slots().into_iter().flat_map(of_slot).collect();
                (self.peer, self.at, self.stage) = (Some(process), theirs.len(), "copying");
            }
            "copying" => {
                let rest = self.image.len().saturating_sub(COPY_MAX);
                log.extend(self.image.drain(rest..).map(|write| (epoch, write.number())));
                self.stage = if self.image.is_empty() { "following" } else { "copying" };
            }
            "following" => {
                let slots = self.slots();
                let news: Vec<Write> =
                    theirs.iter().skip(self.at).take(COPY_MAX).map(|op| Write::of(op.1)).collect();
                self.at += news.len();
                let news = news.into_iter().filter(|write| slots.contains(&write.slot));
                let copies = news.map(|write| Write { kind: Write::COPY, ..write });
                log.extend(copies.map(|write| (epoch, write.number())));
                self.marks.push((log.len() as u64, self.at as u64));
            }
            _ => {}
        }
    }
}

impl Disk {
    /// `POLLUX ROUTES`.
    pub(crate) fn hear_routes(&mut self, routes: &Routes) {
        let shard = self.shard;
        let Some(process) = &mut self.process else { return };
        if process.moving.version < routes.version {
            let own = routes.shards.iter().find(|route| route.shard == shard);
            process.moving.version = routes.version;
            process.moving.own = own.map(|route| route.slots.clone()).unwrap_or_default();
        }
    }

    /// `POLLUX MOVES`.
    pub(crate) fn hear_moves(&mut self, orders: &[MoveOrder]) {
        let newest = self.log.len() as u64;
        let Some(process) = &mut self.process else { return };
        let (epoch, moving) = (process.epoch, &mut process.moving);
        if moving.epoch != epoch {
            moving.epoch = epoch;
            moving.parts.clear();
        }
        moving.parts.retain(|id, _| orders.iter().any(|order| order.id == *id));
        for order in orders {
            let part = moving.parts.entry(order.id).or_insert_with(|| Part::new(order));
            if part.order.task.name() != order.task.name() {
                *part = Part::new(order);
            }
            part.order = order.clone();
            match (&order.task, part.stage) {
                (MoveTask::Give { fenced: true }, "open") => {
                    (part.stage, part.op) = ("fenced", newest);
                }
                (MoveTask::Give { fenced: false }, _) => (part.stage, part.op) = ("open", 0),
                _ => {}
            }
        }
    }

    /// Whether a write to the slot that arrives now is taken.
    pub(crate) fn takes(&self, at: u64, now: u64) -> bool {
        let Some(process) = &self.process else { return false };
        let slot = slot(at);
        let holds = |part: &Part| part.stage == "fenced" && part.order.slots.contains(slot);
        self.can_write(now)
            && process.moving.own.contains(slot)
            && !process.moving.parts.values().any(holds)
    }

    /// The number of each move, with the node from which this node copies in that move.
    pub(crate) fn givers(&self) -> Vec<(u64, Option<NodeId>)> {
        let parts = self.process.iter().flat_map(|process| &process.moving.parts);
        Vec::from_iter(parts.map(|(id, part)| match &part.order.task {
            MoveTask::Take { from, .. } => (*id, Some(from.node)),
            MoveTask::Give { .. } | MoveTask::Drop => (*id, None),
        }))
    }

    /// As master: one step of a move. `theirs`: process and log of the giver, if that leads and can be reached.
    pub(crate) fn move_slots(&mut self, id: u64, theirs: Option<(ProcessId, &[Op])>, now: u64) {
        let leads = self.mastership(now).is_some();
        let Some(process) = self.process.as_mut().filter(|_| leads) else { return };
        let (epoch, own) = (process.epoch, &process.moving.own);
        if let Some(part) = process.moving.parts.get_mut(&id) {
            if part.slots().iter().any(|at| own.contains(slot(*at))) {
                // The order is older than the routes, or this is the shard that gives them.
                return;
            }
            match part.order.task {
                MoveTask::Give { .. } => {}
                MoveTask::Take { .. } => part.copy(&mut self.log, epoch, theirs),
                MoveTask::Drop => {
                    part.clean(&mut self.log, epoch);
                    part.stage = "done";
                }
            }
        }
    }

    /// What it says of its moves.
    pub(super) fn moves(&self) -> Vec<MoveState> {
        let process = self.process.as_ref().filter(|process| process.role == NodeRole::Master);
        let Some(process) = process else { return Vec::new() };
        let heard = |node: NodeId| process.heard.get(&node).map_or(0, |(held, _)| *held);
        let others = process.guard.set().others(self.id).map(heard).min();
        let held = others.unwrap_or(u64::MAX).min(self.written as u64);
        let state = |(id, part): (&u64, &Part)| {
            let copied = part.marks.iter().rev().find(|(length, _)| *length <= held);
            MoveState {
                id: *id,
                task: part.order.task.name().to_owned(),
                stage: part.stage.to_owned(),
                keys: 0,
                keys_total: 0,
                op: copied.map_or(part.op, |(_, op)| *op),
                error: None,
            }
        };
        process.moving.parts.iter().map(state).collect()
    }
}
