//! Applies commands to the state: deterministic, so that every config server computes the same state from the
//! same log.

use api::{Cause, Event, EventKind, MoveRecord, PhaseTiming, ProcessId, ReportNumber};
use base::{Durability, Epoch, NodeId, ShardId, UnixMs};

use super::{
    Applied, Command, DELETED_NODES_COUNT_MAX, EVENTS_COUNT_MAX, Mastership, Mismatch, Node,
    NotedSync, OperationChange, Proposal, Rejected, Shard, State, Switchover, SwitchoverPhase,
};

impl State {
    /// Applies one entry of the log. A rejected command changes nothing.
    pub fn apply(&mut self, proposal: &Proposal) -> Result<Applied, Rejected> {
        let event = self.change(proposal.at, &proposal.command)?;
        // No order changes by an entry in the audit log, so agents need not hear of it.
        if !matches!(proposal.command, Command::ChangeOperation(OperationChange::Audit(_))) {
            self.revision += 1;
        }
        Ok(Applied { revision: self.revision, event })
    }

    /// Returns the event that the command has left.
    #[expect(clippy::too_many_lines, reason = "a table of all commands")]
    fn change(&mut self, at: UnixMs, command: &Command) -> Result<Option<u64>, Rejected> {
        match command {
            Command::JoinHost { .. }
            | Command::AdmitHost { .. }
            | Command::PlaceHost { .. }
            | Command::DrainHost { .. }
            | Command::RemoveHost { .. }
            | Command::SetReplaceAfter { .. } => self.change_hosts(at, command),
            Command::Invite { .. }
            | Command::InviteHosts { .. }
            | Command::UseInvite { .. }
            | Command::WithdrawInvite { .. } => self.change_invites(at, command),
            Command::AdmitMachine { .. } | Command::NoteMachine { .. } => {
                self.change_machines(at, command)
            }
            Command::AddNode { .. }
            | Command::RetireNode { .. }
            | Command::ForgetNode { .. }
            | Command::SetPriority { .. }
            | Command::PreferZone { .. }
            | Command::PlaceNode { .. }
            | Command::SetReplicas { .. } => self.change_nodes(at, command),
            Command::SetProxies { .. }
            | Command::AddProxy { .. }
            | Command::RemoveProxy { .. }
            | Command::NoteProxy { .. } => self.change_proxies(at, command),
            Command::ChangeSlots(change) => self.change_slots(at, change),
            Command::ChangeShards(change) => self.change_shards(at, change),
            Command::ChangeSpecs(change) => self.change_specs(at, change),
            Command::StartConversion { .. } | Command::EndConversion { .. } => {
                self.convert(at, command)
            }
            Command::NumberServer { .. }
            | Command::ForgetServer { .. }
            | Command::NoteSentinels { .. } => self.change_servers(at, command),
            Command::CreateInstance { .. } => self.create_instance(at, command),
            Command::CreateCluster { .. } => self.create_cluster(at, command),
            Command::CreateFrom { .. }
            | Command::SetEnding { .. }
            | Command::EndSource { .. }
            | Command::NoteCopy { .. }
            | Command::LoseSource { .. } => self.change_sources(at, command),
            Command::DeleteInstance { name } => self.delete_instance(name),
            Command::SetDurability { .. }
            | Command::SetEndpoint { .. }
            | Command::KeepApart { .. }
            | Command::ChangeSettings { .. } => self.change_instance(at, command),
            Command::PurgeInstance { name } => self.purge_instance(at, name),
            Command::SetAddress { .. } | Command::SetReadable { .. } | Command::NoteData { .. } => {
                self.note_fact(command)
            }
            Command::NoteDataLost { .. }
            | Command::NoteDiscarded { .. }
            | Command::NoteFullSync { .. }
            | Command::NoteMismatch { .. } => self.note_trouble(at, command),
            Command::Promote { .. } | Command::Suspect { .. } | Command::Vacate { .. } => {
                self.change_mastership(at, command)
            }
            Command::JoinInSync { .. }
            | Command::AddInSync { .. }
            | Command::RemoveInSync { .. } => self.change_set(at, command),
            Command::StartSwitchover { .. }
            | Command::FenceSwitchover { .. }
            | Command::AbortSwitchover { .. } => self.change_switchover(at, command),
            Command::Verify { shard } => self.verify(*shard, None),
            Command::NoteVerified { shard, order } => self.verify(*shard, Some(*order)),
            Command::CompleteMove { event, timings } => self.complete_move(*event, timings),
            Command::Restore { .. }
            | Command::ResumeOlder { .. }
            | Command::AdoptNode { .. }
            | Command::GiveUpNodes { .. }
            | Command::RecallSlots { .. }
            | Command::RecallOwner { .. }
            | Command::Settle { .. } => self.change_restored(at, command),
            Command::StartDrill { .. } | Command::EndDrill { .. } => self.change_drill(at, command),
            Command::FoundTrust { authority } => self.found_trust(authority),
            Command::RotateTrust { authority } => self.rotate_trust(at, authority),
            Command::AdvanceTrust { stage, newest } => self.advance_trust(at, *stage, newest),
            Command::ChangeBackups(change) => self.change_backups(at, change),
            Command::ChangeOperation(change) => self.change_operation(at, change),
            Command::ChangeRecovery(change) => self.change_recovery(at, change),
            Command::ChangeContacts(change) => self.alarms.change_contacts(change),
        }
    }

    fn delete_instance(&mut self, name: &str) -> Result<Option<u64>, Rejected> {
        let instance = self
            .instances
            .get_mut(name)
            .ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        instance.deleting = true;
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.mastership = Mastership::Vacant;
                shard.switchover = None;
                shard.problem = Some("the instance is being deleted".into());
            }
        }
        // They have no data: their agents end them as soon as no order names them.
        self.proxies.retain(|_, proxy| proxy.instance != name);
        self.conversions.remove(name);
        self.replacing.remove(name);
        self.unsure.remove(name);
        self.end_moves(name);
        Ok(None)
    }

    fn change_instance(&mut self, at: UnixMs, command: &Command) -> Result<Option<u64>, Rejected> {
        match command {
            Command::SetDurability { name, durability } => {
                self.set_durability(at, name, *durability)
            }
            Command::SetEndpoint { name, endpoint } => self.set_endpoint(at, name, endpoint),
            Command::KeepApart { command } => {
                self.check_tls(command)?;
                self.change(at, command)
            }
            _ => self.change_settings(at, command),
        }
    }

    fn set_durability(
        &mut self,
        at: UnixMs,
        name: &str,
        durability: Durability,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let before = std::mem::replace(&mut instance.durability, durability);
        if before == durability {
            return Err(Rejected::Conflict(format!(
                "durability of {name} is {durability} already"
            )));
        }
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.set_version += 1;
            }
        }
        let message = format!("durability of {name}: {durability} (was {before})");
        Ok(Some(self.leave_instance_event(at, EventKind::DurabilityChanged, name, message)))
    }

    fn purge_instance(&mut self, at: UnixMs, name: &str) -> Result<Option<u64>, Rejected> {
        let found = self.instances.get(name).is_some_and(|instance| instance.deleting);
        if !found {
            return Err(Rejected::NotFound(format!("deleted instance {name}")));
        }
        let instance = self.instances.remove(name).expect("looked up above");
        self.sources.remove(name);
        self.copies.remove(name);
        self.limits.remove(name);
        self.access.instances.remove(name);
        self.backups.remove(name);
        instance.shards.into_iter().for_each(|id| self.remove_shard(id));
        self.trim_deleted_nodes();
        let message = format!("instance {name} deleted");
        Ok(Some(self.leave_event(at, EventKind::InstanceDeleted, None, message)))
    }

    /// Hosts that still have nodes of it remove them.
    pub(crate) fn remove_shard(&mut self, id: ShardId) {
        self.shards.remove(&id);
        self.seeds.remove(&id);
        let nodes = self.nodes.values().filter(|node| node.shard == id);
        self.deleted_nodes.extend(nodes.map(|node| (node.id, node.host.clone())));
        self.nodes.retain(|_, node| node.shard != id);
    }

    pub(crate) fn trim_deleted_nodes(&mut self) {
        while self.deleted_nodes.len() > DELETED_NODES_COUNT_MAX {
            self.deleted_nodes.pop_first();
        }
    }

    fn change_mastership(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::Promote { shard, from_epoch, node, process, report, record } => {
                self.promote(at, (*shard, *from_epoch), (*node, *process), (*report, record))
            }
            Command::Suspect { shard, epoch, cause, record } => {
                self.suspect(at, (*shard, *epoch), *cause, record)
            }
            Command::Vacate { shard, epoch, record } => self.vacate(at, (*shard, *epoch), record),
            other => unreachable!("{other:?} is about no mastership"),
        }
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
            // The new master would wait for it. It has all that was acknowledged, and is back when it has the rest.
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
            // The others may be ahead of it, in a history that a person has given up.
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
        // It has that data, and others fetch it from there.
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

    /// The steps of a planned change of the master.
    fn change_switchover(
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

    /// What was seen of a node's data, and leaves an event.
    fn note_trouble(&mut self, at: UnixMs, command: &Command) -> Result<Option<u64>, Rejected> {
        match command {
            Command::NoteDataLost { shard, epoch, node, damage } => {
                self.note_data_lost(at, (*shard, *epoch), *node, damage.as_deref())
            }
            Command::NoteDiscarded { node, total, last } => {
                self.note_discarded(at, *node, *total, *last)
            }
            Command::NoteFullSync { node, noted, why } => {
                self.note_full_sync(at, *node, *noted, why)
            }
            Command::NoteMismatch { node, mismatch } => self.note_mismatch(at, *node, mismatch),
            other => unreachable!("{other:?} is no trouble"),
        }
    }

    /// What was seen of a node, and leaves no event.
    fn note_fact(&mut self, command: &Command) -> Result<Option<u64>, Rejected> {
        match command {
            Command::SetAddress { node, address } => {
                self.node_mut(*node)?.address = Some(address.clone());
            }
            Command::SetReadable { node, address } => {
                self.node_mut(*node)?.readable = Some(address.clone());
            }
            Command::NoteData { node } => {
                self.node_mut(*node)?.had_data = true;
            }
            other => unreachable!("{other:?} is no fact"),
        }
        Ok(None)
    }

    /// The steps of a node into the in-sync set and out of it.
    fn change_set(&mut self, at: UnixMs, command: &Command) -> Result<Option<u64>, Rejected> {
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

    fn note_data_lost(
        &mut self,
        at: UnixMs,
        (id, epoch): (ShardId, Epoch),
        node: NodeId,
        damage: Option<&str>,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_in(id, epoch)?;
        let Some(master) = shard.master().filter(|master| *master != node) else {
            return Err(Rejected::Conflict(format!("{id} has no other master than {node}")));
        };
        if shard.in_sync.contains(&node) {
            return Err(Rejected::Conflict(format!("{node} is in the in-sync set of {id}")));
        }
        let lost = self.node_mut(node)?;
        // The directory that it starts anew counts from nothing.
        (lost.had_data, lost.discarded_ops) = (false, 0);
        let state = match damage {
            None => "gone".to_owned(),
            Some(damage) => format!("damaged ({damage})"),
        };
        let message = format!(
            "the data of {node} is {state}; it fetches everything from {master}, master of {id}"
        );
        Ok(Some(self.leave_event(at, EventKind::DataLost, Some(id), message)))
    }

    fn shard_mut(&mut self, id: ShardId) -> Result<&mut Shard, Rejected> {
        self.shards.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))
    }

    /// Orders a comparison of the replicas with their master, or notes that the order `done` was carried out.
    pub(crate) fn verify(
        &mut self,
        shard: ShardId,
        done: Option<u64>,
    ) -> Result<Option<u64>, Rejected> {
        let shard = self.shard_mut(shard)?;
        match done {
            None => (shard.verify_order, shard.is_verifying) = (shard.verify_order + 1, true),
            Some(order) => shard.is_verifying &= shard.verify_order > order,
        }
        Ok(None)
    }

    fn note_mismatch(
        &mut self,
        at: UnixMs,
        id: NodeId,
        mismatch: &Option<Mismatch>,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if node.mismatch == *mismatch {
            return Err(Rejected::Conflict(format!("{id} has said so already")));
        }
        node.mismatch.clone_from(mismatch);
        let shard = node.shard;
        let is_master = self.shards.get(&shard).is_some_and(|shard| shard.master() == Some(id));
        let (kind, message) = match mismatch {
            Some(found) => {
                let text = format!("{id} does not hold what its master holds: {found}");
                (EventKind::DataDiffers, text)
            }
            None if is_master => {
                let text = format!("{id} is the master now: the others are compared with it");
                (EventKind::DataAgrees, text)
            }
            None => (EventKind::DataAgrees, format!("{id} holds what its master holds again")),
        };
        Ok(Some(self.leave_event(at, kind, Some(shard), message)))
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

    fn note_discarded(
        &mut self,
        at: UnixMs,
        id: NodeId,
        total: u64,
        last: u64,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if total <= node.discarded_ops {
            return Err(Rejected::Conflict(format!("{id} reported {total} discarded ops before")));
        }
        node.discarded_ops = total;
        let shard = node.shard;
        // The move that this node's ops were lost by is the newest one away from it.
        let moved = self.events.iter_mut().rev().filter(|event| event.shard == Some(shard));
        let mut records = moved.filter_map(|event| event.record.as_mut());
        if let Some(record) = records.find(|r| r.from == Some(id) && r.to.is_some()) {
            record.discarded_ops = Some(last);
        }
        let message =
            format!("{id} set {last} ops aside that the history of {shard} does not hold");
        Ok(Some(self.leave_event(at, EventKind::OpsDiscarded, Some(shard), message)))
    }

    fn note_full_sync(
        &mut self,
        at: UnixMs,
        id: NodeId,
        noted: NotedSync,
        why: &str,
    ) -> Result<Option<u64>, Rejected> {
        let node = self.node_mut(id)?;
        if node.full_sync.replace(noted) == Some(noted) {
            return Err(Rejected::Conflict(format!("{id} has said so already")));
        }
        let shard = node.shard;
        let message = format!("{id} fetches everything from the master of {shard}: {why}");
        Ok(Some(self.leave_event(at, EventKind::FullSync, Some(shard), message)))
    }

    fn complete_move(&mut self, id: u64, timings: &[PhaseTiming]) -> Result<Option<u64>, Rejected> {
        let event = self.events.iter_mut().find(|event| event.id == id);
        let record = event
            .and_then(|event| event.record.as_mut())
            .ok_or_else(|| Rejected::NotFound(format!("event {id}")))?;
        record.timings.extend_from_slice(timings);
        Ok(None)
    }

    /// The shard, if it is still in the epoch that the command was made for.
    pub(crate) fn shard_in(&mut self, id: ShardId, epoch: Epoch) -> Result<&mut Shard, Rejected> {
        let shard = self.shards.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))?;
        if shard.epoch != epoch {
            return Err(Rejected::StaleEpoch { current: shard.epoch, found: epoch });
        }
        Ok(shard)
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Result<&mut Node, Rejected> {
        self.nodes.get_mut(&id).ok_or_else(|| Rejected::NotFound(id.to_string()))
    }

    pub(crate) fn leave_event(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        shard: Option<ShardId>,
        message: String,
    ) -> u64 {
        self.events_made += 1;
        let instance =
            shard.and_then(|id| self.shards.get(&id)).map(|shard| shard.instance.clone());
        let id = self.events_made;
        let drill = self.drill_of(shard);
        self.events.push_back(Event {
            id,
            at_ms: at,
            kind,
            instance,
            shard,
            message,
            record: None,
            drill,
        });
        while self.events.len() > EVENTS_COUNT_MAX {
            self.events.pop_front();
        }
        id
    }

    /// An event about a whole instance. It names the shard where there is only one.
    pub(crate) fn leave_instance_event(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        name: &str,
        message: String,
    ) -> u64 {
        let shards = self.instances.get(name).map(|instance| instance.shards.as_slice());
        let shard = match shards {
            Some([only]) => Some(*only),
            Some(_) | None => None,
        };
        let id = self.leave_event(at, kind, shard, message);
        let event = self.events.back_mut().expect("an event was just added");
        event.instance = Some(name.to_owned());
        id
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
