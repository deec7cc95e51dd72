//! Applies commands to the state: deterministic, so that every config server computes the same state from the
//! same log.

use api::Capability;
use base::UnixMs;

use crate::backups::model::Undo;
use crate::state::{AdministrationChange, Applied, Command, Proposal, Rejected, State};

impl State {
    /// Applies one entry of the log. A rejected command changes nothing.
    pub fn apply(&mut self, proposal: &Proposal) -> Result<Applied, Rejected> {
        let event = self.change(proposal.at, &proposal.command)?;
        let needed = proposal.command.capabilities() - Capability::Release02;
        self.capabilities.used = self.capabilities.used | needed;
        // No order changes by an entry in the audit log, so agents need not hear of it.
        if !matches!(
            proposal.command,
            Command::ChangeAdministration(AdministrationChange::Audit(_))
        ) {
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
            Command::AdmitMachine { .. }
            | Command::ClaimHost { .. }
            | Command::NoteMachine { .. } => self.change_machines(at, command),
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
            | Command::MoveServer { .. }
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
            Command::PromoteOnNewTimeline { promotion } => {
                self.promote_on_new_timeline(at, promotion)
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
            Command::ChangeNetworkDrill(change) => self.change_network_drill(at, change),
            Command::FoundTrust { authority } => self.found_trust(authority),
            Command::AddClientAuthority { authority, present } => {
                self.add_client_authority(at, authority, *present)
            }
            Command::SetLabels { name, labels } => self.set_labels(name, labels),
            Command::DropClientAuthority => self.drop_client_authority(at),
            Command::RotateTrust { authority } => self.rotate_trust(at, authority),
            Command::AdvanceTrust { stage, newest } => self.advance_trust(at, *stage, newest),
            Command::ChangeBackups(change) => self.change_backups(at, change),
            Command::ChangeAdministration(change) => self.change_administration(at, change),
            Command::ChangeRecovery(change) => self.change_recovery(at, change),
            Command::Operate { change, with } => self.attempt(|state| {
                let mut event = None;
                for command in with {
                    event = state.change(at, command)?.or(event);
                }
                state.operate(at, change, event).map(|()| event)
            }),
            Command::SetCapabilities { common } => {
                self.capabilities.common = *common;
                Ok(None)
            }
            Command::ChangeContacts(change) => self.alarms.change_contacts(change),
            Command::ChangeInstanceAlarms(change) => self.alarms.change_for_instances(change),
            Command::ChangeZones(change) => self.change_zones(at, change),
            Command::ChangeMigration { name, change } => self.change_migration(at, name, change),
            Command::ChangeGlobal(change) => self.change_global(at, change),
            Command::NoteGlobalRemovals { instance, removals } => {
                self.note_removals(at, instance, removals, Undo::AllRegions)
            }
            Command::NoteTimedRemovals { instance, removals } => {
                self.note_timed_removals(instance, removals)
            }
            Command::ForgetLostHost { host } => self.forget_lost_host(host),
            Command::LeaveTimeline { instance, timeline } => {
                self.leave_timeline(at, instance, *timeline)
            }
            Command::NoteLogEnd { shard, epoch, end } => self.note_log_end((*shard, *epoch), *end),
            Command::BeginParallelMove { from, to, slots } => {
                self.begin_move(*from, *to, slots, true)
            }
            Command::ChangeUpgrade(change) => self.change_upgrade(at, change),
            Command::ChangePlacement(change) => {
                self.change_placement(at, change, |state, command| state.change(at, command))
            }
            Command::SetAutoscaling { name, policy, by } => {
                self.set_autoscaling(at, name, *policy, by)
            }
            Command::NoteAutoscaling { name, message } => self.note_autoscaling(at, name, message),
        }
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
}

impl State {
    fn change_administration(
        &mut self,
        at: UnixMs,
        change: &AdministrationChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            AdministrationChange::People(change) => self.change_people(at, change),
            AdministrationChange::Alarms(change) => self.change_alarms(at, change),
            AdministrationChange::Access(change) => self.change_access(at, change),
            AdministrationChange::Audit(entry) => {
                self.audit.note(at, entry);
                Ok(None)
            }
        }
    }
}
