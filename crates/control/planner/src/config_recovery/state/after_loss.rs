//! The state as a new group of config servers takes it over from a backup, when all of the old ones are lost.
//!
//! What happened after the backup is not in it, and most of it is still true: masters, epochs, nodes. So
//! - no shard has a master until its actual master is known; see [`settle`](crate::config_recovery::settle),
//! - numbers that may have been given out since are left out, so that none is given out twice,
//! - nodes with such numbers are left alone where they are found.

use std::collections::{BTreeMap, BTreeSet};

use api::EventKind;
use base::{Epoch, NodeId, UnixMs};

use crate::capabilities::model::CapabilityState;
use crate::config_recovery::model::{MADE_MAX, REVISIONS_MAX, Takeover};
use crate::state::{Command, Mastership, Rejected, Shard, State};

/// Events and audit entries (so many of each), epochs of one shard and versions of one in-sync set that may have been.
const EVENTS_MAX: u64 = 1 << 24;
const EPOCHS_MAX: u64 = 10_000;
const VERSIONS_MAX: u64 = 1 << 24;
/// Config servers that may have joined.
const SERVERS_MAX: u64 = 10;
/// The same after the state was put back to an older copy: few enough to tell this from a restored state, also when it happens often.
const RESUMED_REVISIONS: u64 = 1 << 24;

impl State {
    /// What a new group of config servers begins with.
    #[must_use]
    pub fn after_loss(mut self) -> State {
        self.leave_out_unknown(1);
        self.revision += REVISIONS_MAX;
        // They belong to the group that is lost.
        self.servers.clear();
        self.sentinels.clear();
        self.takeover = None;
        self.invites.clear();
        self.invite_uses.clear();
        self.capabilities = CapabilityState::default();
        self.doubt_instances();
        self
    }

    /// Makes a state fit to be believed after which other things have happened. `times`: how often such numbers were left out.
    fn leave_out_unknown(&mut self, times: u32) {
        let many = u64::from(times);
        let made = MADE_MAX.saturating_mul(times);
        let first = self.unknown_nodes.map_or(NodeId(self.nodes_made + 1), |(first, _)| first);
        self.nodes_made = self.nodes_made.saturating_add(made);
        self.unknown_nodes = Some((first, NodeId(self.nodes_made)));
        self.shards_made = self.shards_made.saturating_add(made);
        self.proxies_made = self.proxies_made.saturating_add(made);
        self.events_made += EVENTS_MAX * many;
        self.audit.made += EVENTS_MAX * many;
        self.forget_moves(EVENTS_MAX * many);
        self.drill = None;
        // The hosts that an earlier takeover gave up may have the newest data by now.
        if let Some(takeover) = &mut self.takeover {
            *takeover = Takeover::default();
        }
        self.operations.forget_running();
        // The upgrade may have been finished since. Each process keeps its program.
        self.upgrades.open = None;
        self.people.forget_sessions();
        // An instance may have taken writes since, which the source's image would remove.
        self.sources.clear();
        self.copies.clear();
        // An instance with a part of a file must not replace another instance.
        self.replacing.retain(|name, _| !self.migrations.contains_key(name));
        self.migrations.clear();
        for shard in self.shards.values_mut() {
            let is_deleting =
                self.instances.get(&shard.instance).is_some_and(|instance| instance.deleting);
            doubt(shard, !is_deleting, many);
        }
        for shard in self.recycle_bin.values_mut().flat_map(|gone| &mut gone.shards) {
            doubt(shard, true, many);
        }
    }

    pub(crate) fn change_restored(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::Restore { state, from } => {
                if !self.instances.is_empty() || !self.hosts.is_empty() {
                    let text = "these config servers have a state of their own already";
                    return Err(Rejected::Conflict(text.into()));
                }
                *self = (**state).clone();
                let message = format!("the config servers were founded anew, with {from}");
                Ok(Some(self.leave_event(at, EventKind::StateRestored, None, message)))
            }
            Command::ResumeOlder { newest, what } => {
                if *newest < self.revision {
                    return Err(Rejected::Conflict("the state is newer than that".into()));
                }
                // Whenever this happened after the copy was made, the revisions have gone on by so many.
                let times = 1 + (*newest - self.revision) / RESUMED_REVISIONS;
                self.revision = *newest + RESUMED_REVISIONS;
                self.servers_made += SERVERS_MAX * times;
                self.leave_out_unknown(u32::try_from(times).unwrap_or(u32::MAX));
                self.doubt_instances();
                let message = format!(
                    "the config servers were put back to an older copy of their state: it is older than {what}. They take over what the \
                     nodes know; what was ordered since that copy is to be ordered again"
                );
                Ok(Some(self.leave_event(at, EventKind::StateRestored, None, message)))
            }
            Command::AdoptNode { node, shard, host, incarnation, had_data } => {
                if self.nodes.contains_key(node) {
                    return Err(Rejected::Conflict(format!("{node} is known")));
                }
                if !self.hosts.contains_key(host) {
                    return Err(Rejected::NotFound(format!("host {host}")));
                }
                if !self.shards.contains_key(shard) {
                    return Err(Rejected::NotFound(shard.to_string()));
                }
                let client = self.port_for(*shard, host, &BTreeSet::new())?;
                self.insert_node(*node, *shard, host.clone(), client);
                let made = self.node_mut(*node)?;
                (made.incarnation, made.had_data) = (*incarnation, *had_data);
                if let Some(shard) = self.shards.get_mut(shard) {
                    // From now on the number stands for itself.
                    shard.wanted = u8::try_from(shard.nodes_wanted()).unwrap_or(u8::MAX);
                    shard.nodes.push(*node);
                }
                let message = format!("{node} of {shard} was found on host {host}");
                Ok(Some(self.leave_event(at, EventKind::NodeAdded, Some(*shard), message)))
            }
            Command::Settle { shard: id, from_epoch, epoch, node, acts, report, reason } => {
                let shard = self.shard_in(*id, *from_epoch)?;
                if !shard.unsettled || !shard.nodes.contains(node) {
                    return Err(Rejected::Conflict(format!("{id} is settled otherwise")));
                }
                shard.unsettled = false;
                shard.epoch = *epoch;
                shard.in_sync = [*node].into();
                shard.set_version += 1;
                if let Some(process) = *acts {
                    shard.mastership = Mastership::Held { node: *node, process };
                    self.node_mut(*node)?.promoted_on = *report;
                }
                self.seeds.remove(id);
                let message = format!("{id} was taken over in epoch {epoch}: {reason}");
                Ok(Some(self.leave_event(at, EventKind::ShardSettled, Some(*id), message)))
            }
            Command::GiveUpNodes { name, nodes } => self.give_up_nodes(at, name, nodes),
            Command::RecallSlots { name, slots } => self.recall_slots(at, name, slots),
            Command::RecallOwner { name, owner } => self.recall_owner(at, name, owner),
            other => unreachable!("{other:?} is about no restored state"),
        }
    }

    /// From now on they are nodes of a deleted instance: their hosts remove them.
    fn give_up_nodes(
        &mut self,
        at: UnixMs,
        name: &str,
        nodes: &BTreeMap<NodeId, String>,
    ) -> Result<Option<u64>, Rejected> {
        if let Some(known) = nodes.keys().find(|id| self.nodes.contains_key(id)) {
            return Err(Rejected::Conflict(format!("{known} is known")));
        }
        self.deleted_nodes.extend(nodes.clone());
        self.trim_deleted_nodes();
        let message = format!("{name}, which the config servers did not know, deleted");
        Ok(Some(self.leave_event(at, EventKind::InstanceDeleted, None, message)))
    }
}

/// It is not known any more who leads the shard, and since when.
fn doubt(shard: &mut Shard, unsettled: bool, many: u64) {
    shard.mastership = Mastership::Vacant;
    shard.switchover = None;
    shard.joining.clear();
    shard.set_version += VERSIONS_MAX * many;
    shard.is_verifying = false;
    shard.unsettled = unsettled;
    shard.epochs_skipped = EPOCHS_MAX * many;
    shard.problem = None;
}

impl Shard {
    /// The epoch of the next master.
    pub(crate) fn next_epoch(&mut self) -> Epoch {
        Epoch(self.epoch.next().0 + std::mem::take(&mut self.epochs_skipped))
    }
}
