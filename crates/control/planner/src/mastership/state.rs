//! Applies the commands that change the master or the in-sync set of a shard. The invariants are in [`crate::state`].

use api::{Cause, EventKind, MoveRecord, PhaseTiming, ProcessId, ReportNumber};
use base::{Epoch, NodeId, ShardId, UnixMs};

use crate::state::{Command, Mastership, Rejected, Shard, State, Switchover, SwitchoverPhase};

impl Command {
    /// The form of a forced promotion that begins a timeline. `None`: this is no forced promotion.
    pub fn on_new_timeline(&self) -> Option<Command> {
        matches!(self, Command::Promote { record, .. } if record.cause == Cause::Forced)
            .then(|| Command::PromoteOnNewTimeline { promotion: Box::new(self.clone()) })
    }
}

impl State {
    pub(crate) fn change_mastership(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::Promote { shard, from_epoch, node, process, report, record } => {
                let lagging = self.shards.get(shard).filter(|it| !it.in_sync.contains(node));
                let lagging = lagging.map(|shard| shard.instance.clone());
                let event =
                    self.promote(at, (*shard, *from_epoch), (*node, *process), (*report, record))?;
                lagging.iter().for_each(|instance| self.break_timeline(instance, &[]));
                Ok(event)
            }
            Command::Suspect { shard, epoch, cause, record } => {
                self.suspect(at, (*shard, *epoch), *cause, record)
            }
            Command::Vacate { shard, epoch, record } => self.vacate(at, (*shard, *epoch), record),
            other => unreachable!("{other:?} is about no mastership"),
        }
    }

    /// Shards that lost their masters together share one new timeline.
    pub(crate) fn promote_on_new_timeline(
        &mut self,
        at: UnixMs,
        promotion: &Command,
    ) -> Result<Option<u64>, Rejected> {
        let Command::Promote { shard, from_epoch, .. } = promotion else {
            return Err(Rejected::Conflict("only a promotion begins a timeline".to_owned()));
        };
        let before = self.shard_in(*shard, *from_epoch)?.clone();
        let event = self.change_mastership(at, promotion)?;
        if self.timeline_left_in(&before).is_none() {
            let name = before.instance;
            let ended = self.instances.get(&name).and_then(|it| self.timeline_of(it));
            self.branch_timeline(&name, at);
            let shards =
                self.shards.values().filter(|it| it.instance == name && it.master().is_none());
            let left = |it: &Shard| Some((it.id, (it.epoch, self.timeline_left_in(it).or(ended)?)));
            let masterless = shards.filter_map(left).collect();
            self.backups.get_or_default(name).masterless = masterless;
        }
        Ok(event)
    }

    fn promote(
        &mut self,
        at: UnixMs,
        (id, from_epoch): (ShardId, Epoch),
        (node, process): (NodeId, ProcessId),
        (report, record): (ReportNumber, &MoveRecord),
    ) -> Result<Option<u64>, Rejected> {
        let waits = self.shards.get(&id).is_some_and(|shard| self.durability_of(shard).waits());
        let shard = self.shard_in(id, from_epoch)?;
        if !shard.nodes.contains(&node) {
            return Err(Rejected::NotFound(format!("{node} in {id}")));
        }
        if record.cause != Cause::Forced && !shard.in_sync.contains(&node) {
            return Err(Rejected::Conflict(format!("{node} is not in the in-sync set of {id}")));
        }
        if waits
            && !record.cause.is_switchover()
            && let Some((former, _)) = shard.mastership.holder()
        {
            // Otherwise the new master would wait for the former master. That node rejoins the set when it has caught up.
            shard.in_sync.remove(&former);
        }
        shard.epoch = shard.next_epoch();
        shard.unsettled = false;
        shard.mastership = Mastership::Held { node, process };
        shard.joining.clear();
        shard.set_version += 1;
        shard.switchover = None;
        shard.problem = None;
        if record.cause == Cause::Forced {
            // The other nodes may have newer ops than this node, but a user has chosen to discard those ops.
            shard.in_sync.clear();
        }
        shard.in_sync.insert(node);
        let epoch = shard.epoch;
        let (kind, what) = match record.cause {
            Cause::First => (EventKind::MasterNamed, "first master"),
            Cause::Requested | Cause::DiskTrouble => (EventKind::Switchover, "switchover"),
            Cause::ProcessDied | Cause::MasterHung | Cause::HostSilent | Cause::Forced => {
                (EventKind::Failover, "failover")
            }
        };
        let message = format!("{what}: {node} is master of {id} in epoch {epoch}");
        let record = MoveRecord { to: Some(node), to_epoch: Some(epoch), ..record.clone() };
        self.node_mut(node)?.promoted_on = report;
        // The new master has the seed's data, and the replicas fetch the data from that master.
        self.seeds.remove(&id);
        Ok(Some(self.leave_move(at, kind, id, message, record)))
    }

    fn suspect(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        cause: Cause,
        record: &MoveRecord,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        let Mastership::Held { node, process } = shard.mastership else {
            return Err(Rejected::Conflict(format!("{id} has no master in good standing")));
        };
        shard.mastership = Mastership::Ending { node, process, cause };
        shard.switchover = None;
        let message = format!("{node}, master of {id}, is to be replaced: {}", record.decision);
        Ok(Some(self.leave_move(at, EventKind::MasterSuspected, id, message, record.clone())))
    }

    fn vacate(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        record: &MoveRecord,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        shard.mastership = Mastership::Vacant;
        shard.switchover = None;
        shard.problem = Some(record.decision.clone());
        let message = format!("{id} is without a master: {}", record.decision);
        Ok(Some(self.leave_move(at, EventKind::FailoverRefused, id, message, record.clone())))
    }

    /// Applies one step of a switchover.
    pub(crate) fn change_switchover(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::StartSwitchover { shard, epoch, target, timeout_ms, cause, reason } => self
                .start_switchover(at, (*shard, *epoch), (*target, *timeout_ms), (*cause, reason)),
            Command::FenceSwitchover { shard, epoch, id } => {
                self.fence_switchover((*shard, *epoch), *id)
            }
            Command::AbortSwitchover { shard, epoch, id, record } => {
                self.abort_switchover(at, (*shard, *epoch), *id, record)
            }
            other => unreachable!("{other:?} is no step of a switchover"),
        }
    }

    fn start_switchover(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        (target, timeout_ms): (NodeId, u64),
        (cause, reason): (Cause, &str),
    ) -> Result<Option<u64>, Rejected> {
        let event = self.events_made + 1;
        let shard = self.shard_in(id, epoch)?;
        let Some(master) = shard.master() else {
            return Err(Rejected::Conflict(format!("{id} has no master to switch from")));
        };
        if shard.switchover.is_some() {
            return Err(Rejected::Conflict(format!("a switchover of {id} is under way")));
        }
        if master == target {
            return Err(Rejected::Conflict(format!("{target} is master already")));
        }
        if !shard.nodes.contains(&target) {
            return Err(Rejected::NotFound(format!("{target} in {id}")));
        }
        let phase = SwitchoverPhase::CatchUp;
        shard.switchover = Some(Switchover { id: event, target, phase, timeout_ms, cause });
        let mut message = format!("switchover of {id} from {master} to {target} started");
        if !reason.is_empty() {
            message += &format!(": {reason}");
        }
        Ok(Some(self.leave_event(at, EventKind::SwitchoverStarted, Some(id), message)))
    }

    fn fence_switchover(
        &mut self,
        (id, epoch): (ShardId, Epoch),
        number: u64,
    ) -> Result<Option<u64>, Rejected> {
        let revision = self.revision + 1;
        let shard = self.shard_in(id, epoch)?;
        let switchover = this_switchover(shard, number)?;
        if switchover.phase != SwitchoverPhase::CatchUp {
            return Err(Rejected::Conflict(format!("switchover {number} is fencing already")));
        }
        switchover.phase = SwitchoverPhase::Fence { revision };
        Ok(None)
    }

    fn abort_switchover(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        number: u64,
        record: &MoveRecord,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        this_switchover(shard, number)?;
        shard.switchover = None;
        let message = format!("switchover of {id} aborted: {}", record.decision);
        Ok(Some(self.leave_move(at, EventKind::SwitchoverAborted, id, message, record.clone())))
    }

    /// Applies a command that adds a node to the in-sync set or removes one.
    pub(crate) fn change_set(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::JoinInSync { shard, epoch, node } => {
                self.join_in_sync((*shard, *epoch), *node)
            }
            Command::AddInSync { shard, epoch, node, version, reason } => {
                self.add_in_sync(at, (*shard, *epoch), *node, *version, reason)
            }
            Command::RemoveInSync { shard, epoch, node, reason } => {
                self.remove_in_sync(at, (*shard, *epoch), *node, reason)
            }
            other => unreachable!("{other:?} does not change the set"),
        }
    }

    fn join_in_sync(
        &mut self,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        if !shard.nodes.contains(&node) {
            return Err(Rejected::NotFound(format!("{node} in {id}")));
        }
        if shard.in_sync.contains(&node) || shard.joining.contains_key(&node) {
            return Err(Rejected::Conflict(format!("{node} is so already")));
        }
        shard.set_version += 1;
        shard.joining.insert(node, shard.set_version);
        Ok(None)
    }

    fn add_in_sync(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
        version: u64,
        reason: &str,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        if shard.joining.get(&node) != Some(&version) {
            return Err(Rejected::Conflict(format!("{node} does not join {id} any more")));
        }
        shard.joining.remove(&node);
        shard.in_sync.insert(node);
        shard.set_version += 1;
        let message = format!("{node} joined the in-sync set of {id}: {reason}");
        Ok(Some(self.leave_event(at, EventKind::InSyncAdded, Some(id), message)))
    }

    fn remove_in_sync(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
        reason: &str,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        if shard.joining.remove(&node).is_some() {
            shard.set_version += 1;
            return Ok(None);
        }
        if shard.in_sync.len() == 1 || shard.master() == Some(node) {
            return Err(Rejected::Conflict(format!("{node} stays: the set keeps its master")));
        }
        if !shard.in_sync.remove(&node) {
            return Err(Rejected::Conflict(format!("{node} is so already")));
        }
        shard.set_version += 1;
        let message = format!("{node} left the in-sync set of {id}: {reason}");
        Ok(Some(self.leave_event(at, EventKind::InSyncRemoved, Some(id), message)))
    }

    pub(crate) fn complete_move(
        &mut self,
        id: u64,
        timings: &[PhaseTiming],
    ) -> Result<Option<u64>, Rejected> {
        let event = self.events.iter_mut().find(|event| event.id == id);
        let record = event
            .and_then(|event| event.record.as_mut())
            .ok_or_else(|| Rejected::NotFound(format!("event {id}")))?;
        record.timings.extend_from_slice(timings);
        Ok(None)
    }

    fn leave_move(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        shard: ShardId,
        message: String,
        record: MoveRecord,
    ) -> u64 {
        let id = self.leave_event(at, kind, Some(shard), message);
        let event = self.events.back_mut().expect("an event was just added");
        event.record = Some(record);
        id
    }
}

fn this_switchover(shard: &mut Shard, number: u64) -> Result<&mut Switchover, Rejected> {
    let id = shard.id;
    let wanted = shard.switchover.as_mut().filter(|switchover| switchover.id == number);
    wanted.ok_or_else(|| Rejected::Conflict(format!("switchover {number} of {id} is over")))
}
