//! A data node as its contract describes it: a log, a role, a fence. Whether it may write, what it promises and whom its
//! replies wait for are the real rules of `mastership`, by its own clock.

mod moving;

use std::collections::BTreeMap;

use api::{LinkState, NodePhase, NodeRole, NodeState, ProcessId, ReplicaState, SyncState};
use base::{Epoch, InSyncSet, Incarnation, NodeId, ShardId, Tick};
use mastership::{Guard, Lease, PeerPromises, Promises};
use moving::Moving;
pub(super) use moving::{SLOTS, Write, keys, slot};

use crate::world::CLUSTER;

/// One write: the epoch under which it was taken, and a number that no other write has.
pub(super) type Op = (Epoch, u64);

/// Ops that a replica takes over in one step.
const COPY_OPS_MAX: usize = 4;
/// A file of promises that are over for so long is removed, ms.
const FORGET_MS: u64 = 5_000;

/// The number of no node: what a host without one has.
pub(super) const NOBODY: NodeId = NodeId(0);

/// What survives the process.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) id: NodeId,
    pub(super) shard: ShardId,
    pub(super) log: Vec<Op>,
    /// Ops that outlive the process.
    written: usize,
    /// Length of the promises that may be outstanding, ms.
    promise_ms: u64,
    discarded: u64,
    last_discarded: u64,
    /// Its directory holds no log, and nobody has been started on it since.
    pub(super) is_emptied: bool,
    /// How much faster than real time its clock runs, millionths.
    drift: i64,
    /// The directory was removed, as ordered.
    pub(super) is_removed: bool,
    pub(super) process: Option<Process>,
}

/// What dies with the process.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) id: ProcessId,
    /// SIGSTOP.
    pub(super) is_stopped: bool,
    pub(super) role: NodeRole,
    phase: NodePhase,
    pub(super) epoch: Epoch,
    followed: Epoch,
    pub(super) master: Option<NodeId>,
    /// The handshake with the master of this epoch is done.
    is_joined: bool,
    /// What it holds is not of one instant until it has caught up.
    is_full_sync: bool,
    link_up: bool,
    caught_up_at: u64,
    heard_at: u64,
    lag_ops: u64,
    /// By the node's own clock, as all instants here.
    fenced_until: Option<Tick>,
    lease: Lease,
    promises: Promises,
    promised: PeerPromises,
    guard: Guard,
    /// What it has asked the others for, and when.
    question: Option<(Tick, Epoch, u64)>,
    /// How far it knows its replicas to be, and when they last had everything.
    heard: BTreeMap<NodeId, (u64, u64)>,
    /// Replies have left up to here.
    replied: usize,
    moving: Moving,
}

impl Process {
    pub(super) fn set_version(&self) -> u64 {
        self.guard.set().version
    }
}

impl Disk {
    pub(super) fn new(id: NodeId, drift: i64) -> Disk {
        Disk {
            id,
            shard: ShardId(0),
            log: Vec::new(),
            written: 0,
            promise_ms: 0,
            discarded: 0,
            last_discarded: 0,
            is_emptied: false,
            drift,
            is_removed: false,
            process: None,
        }
    }

    /// The directory goes away, and with it everything.
    pub(super) fn remove(&mut self) {
        *self = Disk { is_removed: true, ..Disk::new(self.id, self.drift) };
    }

    /// An empty directory for another node.
    pub(super) fn make_way(&mut self, id: NodeId) {
        *self = Disk::new(id, self.drift);
    }

    /// The node's own clock at real time `now`.
    fn clock(&self, now: u64) -> Tick {
        let now = i64::try_from(now * 1_000_000).expect("a short story");
        Tick(u64::try_from(now + now / 1_000_000 * self.drift).expect("drift is small"))
    }

    pub(super) fn start(&mut self, pid: u32, now: u64) {
        self.process = Some(Process {
            id: ProcessId { pid, started: 1 },
            is_stopped: false,
            role: NodeRole::None,
            phase: NodePhase::Waiting,
            epoch: Epoch(0),
            followed: Epoch(0),
            master: None,
            is_joined: false,
            is_full_sync: false,
            link_up: false,
            caught_up_at: 0,
            heard_at: now,
            lag_ops: 0,
            fenced_until: None,
            lease: Lease::new(u64::from(pid) << 32),
            promises: Promises::recall(self.promise_ms, self.clock(now)),
            promised: PeerPromises::new(Epoch(0)),
            guard: Guard::new(self.id, InSyncSet::default()),
            question: None,
            heard: BTreeMap::new(),
            replied: 0,
            moving: Moving::default(),
        });
    }

    /// The process dies, and with it what was only in its memory.
    pub(super) fn kill(&mut self) {
        self.process = None;
        self.log.truncate(self.written);
    }

    /// Somebody takes the disk away, and puts an empty one in its place.
    pub(super) fn empty(&mut self) {
        let (id, drift) = (self.id, self.drift);
        *self = Disk { is_emptied: true, ..Disk::new(id, drift) };
    }

    /// The log's writer has come around.
    pub(super) fn write_down(&mut self) {
        if self.process.as_ref().is_some_and(|process| !process.is_stopped) {
            self.written = self.log.len();
        }
    }

    fn is_fenced(&self, now: u64) -> bool {
        let until = self.process.as_ref().and_then(|process| process.fenced_until);
        until.is_some_and(|until| self.clock(now) < until)
    }

    /// Whether it may act as master: by its lease, or only (`Some(true)`) by the promises of others.
    pub(super) fn mastership(&self, now: u64) -> Option<bool> {
        let clock = self.clock(now);
        let process = self.process.as_ref().filter(|process| !process.is_stopped)?;
        if process.role != NodeRole::Master {
            return None;
        }
        let backed = || process.promised.until(process.guard.set(), self.id);
        match process.lease.holds(clock) {
            true => Some(false),
            false => backed().is_some_and(|until| clock < until).then_some(true),
        }
    }

    /// Whether a write that arrives now is taken.
    pub(super) fn can_write(&self, now: u64) -> bool {
        let lacks_copy = self.process.as_ref().is_some_and(|process| process.guard.lacks_copy());
        self.mastership(now).is_some() && !self.is_fenced(now) && !lacks_copy
    }

    /// Lets replies leave. The ops that are acknowledged with that, and whether they were waited for.
    pub(super) fn reply(&mut self, now: u64) -> (Vec<Op>, bool) {
        let is_master = self.mastership(now).is_some();
        let here = self.written as u64;
        let Some(process) = self.process.as_mut().filter(|_| is_master) else {
            return (Vec::new(), false);
        };
        let heard = &process.heard;
        let passed = process.guard.pass(here, |node| heard.get(&node).map_or(0, |(held, _)| *held));
        let passed = usize::try_from(passed).expect("a short log").min(self.log.len());
        let from = process.replied.min(passed);
        process.replied = process.replied.max(passed);
        (self.log[from..passed].to_vec(), process.guard.waits())
    }

    /// `POLLUX STATE`.
    pub(super) fn state(&mut self, now: u64) -> Option<NodeState> {
        let (clock, fenced) = (self.clock(now), self.is_fenced(now));
        let moves = self.moves();
        let process = self.process.as_mut().filter(|process| !process.is_stopped)?;
        let mut state = NodeState::waiting(CLUSTER, self.shard, self.id, Incarnation(1));
        state.moves = moves;
        state.role = process.role;
        state.phase = process.phase;
        (state.epoch, state.followed) = (process.epoch, process.followed);
        state.fenced = fenced;
        state.nonce = process.lease.ask(clock);
        state.opid = self.log.len() as u64;
        (state.written, state.durable) = (self.written as u64, self.written as u64);
        state.opid_epoch = self.log.last().map_or(Epoch(0), |op| op.0);
        state.endpoint_bound = process.role == NodeRole::Master;
        (state.discarded_ops, state.last_discarded_ops) = (self.discarded, self.last_discarded);
        if process.role == NodeRole::Replica {
            let lag_ms = if process.lag_ops == 0 { 0 } else { now - process.caught_up_at };
            let (up, lag_ops) = (process.link_up, process.lag_ops);
            let silent_ms = Some(now - process.heard_at);
            state.link = Some(LinkState { up, lag_ops, lag_ms, silent_ms, why_down: None });
        }
        if process.role == NodeRole::Master {
            state.set_version = process.guard.set().version;
            state.set_held = process.guard.held_version();
            let newest = self.log.len() as u64;
            let replica = |(node, (held, level_at)): (&NodeId, &(u64, u64))| ReplicaState {
                node: *node,
                acked: *held,
                lag_ops: newest.saturating_sub(*held),
                lag_ms: if *held >= newest { 0 } else { now - level_at },
                sync: SyncState::default(),
            };
            state.replicas = process.heard.iter().map(replica).collect();
        }
        Some(state)
    }

    /// For the report of a failure.
    pub(super) fn describe(&self) -> String {
        format!("{} ops, {} written, {:#?}", self.log.len(), self.written, self.process)
    }

    /// `POLLUX ROLE MASTER`.
    pub(super) fn lead(&mut self, epoch: Epoch, set: &InSyncSet, now: u64) {
        let (clock, newest) = (self.clock(now), self.log.len());
        let Some(process) = self.process.as_mut() else { return };
        if epoch == process.epoch
            && process.role == NodeRole::Master
            && process.guard.hear(set.clone()).is_some()
        {
            // Whoever waits for more is cut off.
            process.replied = newest;
        }
        if epoch > process.epoch && process.promises.may_lead(epoch, clock) {
            (process.role, process.phase) = (NodeRole::Master, NodePhase::Ready);
            (process.epoch, process.master) = (epoch, None);
            process.lease.revoke();
            process.promised = PeerPromises::new(epoch);
            process.guard = Guard::new(self.id, set.clone());
            process.guard.begin(newest as u64);
            process.replied = newest;
            process.heard.clear();
            (process.fenced_until, process.question) = (None, None);
        }
    }

    /// `POLLUX ROLE REPLICA`.
    pub(super) fn follow(&mut self, epoch: Epoch, master: NodeId) {
        let Some(process) = self.process.as_mut() else { return };
        if epoch >= process.epoch && (epoch, Some(master)) != (process.epoch, process.master) {
            process.role = NodeRole::Replica;
            (process.epoch, process.master) = (epoch, Some(master));
            (process.is_joined, process.link_up) = (false, false);
            process.lease.revoke();
            process.fenced_until = None;
        }
    }

    /// `POLLUX LEASE`.
    pub(super) fn lease(&mut self, nonce: u64, epoch: Epoch, ttl_ms: u64) {
        let Some(process) = self.process.as_mut().filter(|process| process.epoch == epoch) else {
            return;
        };
        if let Ok(asked) = process.lease.grant(nonce, ttl_ms)
            && let Some(until) = process.lease.until()
        {
            process.promised.renew(asked, until, ttl_ms);
        }
    }

    /// `POLLUX FENCE`, and `UNFENCE` with 0 ms.
    pub(super) fn fence(&mut self, epoch: Epoch, timeout_ms: u64, now: u64) {
        let clock = self.clock(now);
        if let Some(process) = self.process.as_mut().filter(|process| process.epoch == epoch) {
            process.fenced_until = Some(clock.plus_ms(timeout_ms));
            process.promised.fence((timeout_ms > 0).then_some(clock));
        }
    }

    /// The process as the one to copy from, if it leads in `epoch`.
    pub(super) fn leads_in(&self, epoch: Epoch) -> bool {
        self.process.as_ref().is_some_and(|process| {
            process.role == NodeRole::Master && process.epoch == epoch && !process.is_stopped
        })
    }

    /// As master: what is asked of the replicas, and what will be asked next.
    pub(super) fn ask(&mut self, now: u64) -> Option<(Tick, Epoch, u64)> {
        let clock = self.clock(now);
        let process = self.process.as_mut().filter(|process| !process.is_stopped)?;
        let next = process.promised.question(clock).filter(|_| process.role == NodeRole::Master);
        std::mem::replace(&mut process.question, next.map(|(epoch, ttl)| (clock, epoch, ttl)))
    }

    /// As replica: whether that is promised.
    pub(super) fn promise(&mut self, epoch: Epoch, ttl_ms: u64, now: u64) -> bool {
        let clock = self.clock(now);
        let Some(process) = self.process.as_mut().filter(|process| !process.is_stopped) else {
            return false;
        };
        let follows = process.role == NodeRole::Replica && process.epoch == epoch;
        if !follows || !process.link_up || process.phase != NodePhase::Ready {
            return false;
        }
        self.promise_ms = ttl_ms;
        process.promises.give(epoch, ttl_ms, clock)
    }

    /// As master: what a replica has said of itself and promised.
    pub(super) fn hear(&mut self, node: NodeId, held: u64, promised: Option<Tick>, now: u64) {
        let newest = self.log.len() as u64;
        let Some(process) = self.process.as_mut().filter(|process| !process.is_stopped) else {
            return;
        };
        let known = process.heard.entry(node).or_insert((0, now));
        *known = (held, if held >= newest { now } else { known.1 });
        if let Some(asked) = promised {
            process.promised.hear(node, asked);
        }
    }

    /// As master: the link of a replica is gone.
    pub(super) fn lose(&mut self, node: NodeId) {
        if let Some(process) = &mut self.process {
            process.heard.remove(&node);
        }
    }

    /// What a replica acknowledges.
    pub(super) fn held(&self) -> Option<u64> {
        let process = self.process.as_ref().filter(|process| !process.is_stopped)?;
        let is_whole = process.phase == NodePhase::Ready;
        (process.is_joined && process.link_up && is_whole).then_some(self.written as u64)
    }

    /// Takes over some of the master's log; `None` when the master cannot be reached.
    pub(super) fn replicate(&mut self, master: Option<&[Op]>, is_slow: bool, now: u64) {
        let clock = self.clock(now);
        let Some(process) = self.process.as_mut().filter(|process| !process.is_stopped) else {
            return;
        };
        if clock.ms_since(process.promises.until()) > FORGET_MS {
            self.promise_ms = 0;
        }
        process.link_up = master.is_some();
        let Some(theirs) = master else { return };
        process.heard_at = now;
        if !process.is_joined {
            let agrees = |(ours, theirs): &(&Op, &Op)| ours == theirs;
            let common = self.log.iter().zip(theirs).take_while(agrees).count();
            let tail = (self.log.len() - common) as u64;
            if tail > 0 {
                (self.discarded, self.last_discarded) = (self.discarded + tail, tail);
                process.is_full_sync = true;
            }
            self.log.truncate(common);
            self.written = self.written.min(common);
            process.is_joined = true;
            process.phase = match process.is_full_sync {
                true => NodePhase::Syncing,
                false => NodePhase::Ready,
            };
        }
        let missing = &theirs[self.log.len()..];
        let count = if is_slow { 0 } else { COPY_OPS_MAX };
        self.log.extend(missing.iter().take(count));
        process.lag_ops = (theirs.len() - self.log.len()) as u64;
        if process.lag_ops == 0 {
            (process.phase, process.caught_up_at) = (NodePhase::Ready, now);
            process.followed = process.epoch;
            process.is_full_sync = false;
        }
    }
}
