//! An agent as its contract describes it: looks at its node, reports, and makes it as ordered.

use api::{Agent, HostOrders, HostReport, NodeOrder, NodeReport, ProcessId, ProcessState, Role};
use base::NodeId;

use super::Chance;
use super::node::{Disk, NOBODY};
use crate::world::CLUSTER;

/// Pause between two looks, ms.
const LOOK_MS: u64 = 100;
/// Pause between two looks while writes are held, ms.
const LOOK_HURRIED_MS: u64 = 10;

/// A host with its agent, and one node or none.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    pub(super) name: String,
    /// Its agent runs again from then on.
    pub(super) agent_down_until: u64,
    /// No message passes between it and the config server until then.
    pub(super) cut_off_until: u64,
    /// No message passes between it and other hosts until then.
    pub(super) isolated_until: u64,
    /// It hears nothing of other hosts until then, though they hear it; and the other way round.
    pub(super) deaf_until: u64,
    pub(super) mute_until: u64,
    /// Its node takes in nothing new until then, though its links live.
    pub(super) slow_until: u64,
    start: u64,
    seq: u64,
    orders: Option<HostOrders>,
    /// `None` until the agent has looked for the process.
    told: Option<NodeReport>,
    looked_at: u64,
    has_news: bool,
    restart_at: u64,
}

impl Host {
    pub(super) fn new(name: String) -> Host {
        Host { name, ..Host::default() }
    }

    /// The agent dies; the next one knows the saved orders and nothing else.
    pub(super) fn kill_agent(&mut self, until: u64) {
        self.agent_down_until = until;
        self.told = None;
        if let Some(orders) = &mut self.orders {
            orders.leases.clear();
        }
    }

    /// Whether its agent runs, and everybody can speak with it.
    pub(super) fn is_well(&self, now: u64) -> bool {
        now >= self.agent_down_until.max(self.cut_off_until)
            && self.hears(now)
            && self.is_heard(now)
    }

    /// Whether what other hosts say arrives here, and the other way round.
    pub(super) fn hears(&self, now: u64) -> bool {
        now >= self.isolated_until.max(self.deaf_until)
    }

    pub(super) fn is_heard(&self, now: u64) -> bool {
        now >= self.isolated_until.max(self.mute_until)
    }

    /// Takes orders unless they are older than those held.
    pub(super) fn take(&mut self, orders: HostOrders, now: u64) {
        let held = self.orders.as_ref().map_or(0, |held| held.revision);
        if now >= self.agent_down_until && orders.revision >= held {
            self.orders = Some(orders);
            self.has_news = true;
        }
    }

    fn order(&self, node: NodeId) -> Option<NodeOrder> {
        let orders = self.orders.as_ref()?;
        orders.nodes.iter().find(|order| order.node == node).cloned()
    }

    /// A host whose node was removed, or that never had one, takes the next that is ordered.
    fn take_in(&mut self, disk: &mut Disk) {
        let Some(orders) = &self.orders else { return };
        let is_named = orders.nodes.iter().any(|order| order.node == disk.id);
        if disk.id != NOBODY && (is_named || !disk.is_removed) {
            return;
        }
        // It also says of one that it never had that it is removed.
        let next = orders.nodes.iter().min_by_key(|order| order.role == Role::Removed);
        let next = next.map_or(NOBODY, |order| order.node);
        if next != disk.id {
            disk.make_way(next);
            let order = orders.nodes.iter().find(|order| order.node == next);
            disk.shard = order.map_or(disk.shard, |order| order.shard);
            self.told = None;
        }
    }

    /// One step of the agent. A report comes back when it is time for one.
    pub(super) fn step(
        &mut self,
        disk: &mut Disk,
        pids: &mut u32,
        chance: &mut Chance,
        now: u64,
    ) -> Option<HostReport> {
        if now < self.agent_down_until {
            return None;
        }
        self.take_in(disk);
        if self.told.is_none() {
            self.start += 1;
            self.seq = 0;
            self.looked_at = now;
            let address = Some(format!("127.0.0.1:{}", 8000 + disk.id.0));
            self.told = Some(NodeReport { address, ..NodeReport::absent(disk.id) });
        }
        let died = self.watch(disk, pids, chance, now);
        let holds_writes = self
            .order(disk.id)
            .is_some_and(|order| order.hurried || matches!(order.role, Role::Fenced { .. }));
        let pause = if holds_writes { LOOK_HURRIED_MS } else { LOOK_MS };
        if !died && !self.has_news && now < self.looked_at + pause {
            return None;
        }
        self.has_news = false;
        self.look(disk, now);
        self.looked_at = now;
        self.seq += 1;
        let agent = Agent { start: self.start, pid: 1, seq: self.seq, ..Agent::default() };
        Some(HostReport {
            revision: self.orders.as_ref().map_or(0, |orders| orders.revision),
            nodes: self.told.iter().filter(|told| told.node != NOBODY).cloned().collect(),
            ..HostReport::new(CLUSTER, &self.name, agent)
        })
    }

    /// Notices the end of the process, and starts another. True when a process ended.
    fn watch(&mut self, disk: &mut Disk, pids: &mut u32, chance: &mut Chance, now: u64) -> bool {
        let order = self.order(disk.id);
        let Some(told) = &mut self.told else { return false };
        if order.as_ref().is_some_and(|order| order.role == Role::Removed) {
            disk.remove();
            told.state = None;
            let before = std::mem::replace(&mut told.process, ProcessState::Removed);
            return before != ProcessState::Removed;
        }
        if let Some(process) = &disk.process {
            let process_id = process.id;
            if order.as_ref().is_some_and(|order| order.role == Role::Stopped) {
                // It has the time to write everything down.
                disk.write_down();
                disk.kill();
                told.process =
                    ProcessState::Exited { process: process_id, code: Some(0), signal: None };
                told.state = None;
                return true;
            }
            if order.is_some_and(|order| order.role == Role::Killed) {
                told.process = ProcessState::Killed { process: process.id };
                told.state = None;
                disk.kill();
                self.restart_at = now + chance.between(100, 2_000);
                return true;
            }
            told.process = ProcessState::Running { process: process.id };
            return false;
        }
        if let Some(process) = told.process.running() {
            told.process = ProcessState::Exited { process, code: None, signal: Some(9) };
            told.state = None;
            self.restart_at = now + chance.between(100, 2_000);
            return true;
        }
        let order = order.filter(|order| !matches!(order.role, Role::Killed | Role::Stopped));
        if let Some(order) = order
            && now >= self.restart_at
        {
            told.lost_data = order.had_data && disk.is_emptied;
            if told.lost_data {
                // It tries again, until it may begin with nothing.
                self.restart_at = now + LOOK_MS;
                return false;
            }
            disk.is_emptied = false;
            *pids += 1;
            disk.start(*pids, now);
            let process = ProcessId { pid: *pids, started: 1 };
            (told.process, told.silent_ms) = (ProcessState::Running { process }, 0);
        }
        false
    }

    /// Asks the node, says what it lacks, asks again.
    fn look(&mut self, disk: &mut Disk, now: u64) {
        let order = self.order(disk.id);
        let Some(orders) = &self.orders else { return };
        let Some(told) = &mut self.told else { return };
        if told.process.running().is_none() {
            told.revision = orders.revision;
            return;
        }
        let Some(state) = disk.state(now) else {
            told.silent_ms = told.silent_ms.saturating_add(now - self.looked_at);
            return;
        };
        told.silent_ms = 0;
        let running = told.process.running();
        let epoch = order.as_ref().map(|order| order.epoch).unwrap_or_default();
        let moves = order.as_ref().map(|order| order.moves.clone()).unwrap_or_default();
        let routes = order.as_ref().and_then(|order| orders.routes.get(&order.instance));
        routes.into_iter().for_each(|routes| disk.hear_routes(routes));
        match order.map(|order| order.role) {
            Some(Role::Master { process, set, .. }) if running == Some(process) => {
                disk.lead(epoch, &set, now);
                if state.fenced {
                    disk.fence(epoch, 0, now);
                }
            }
            Some(Role::Fenced { process, timeout_ms, set, .. }) if running == Some(process) => {
                disk.lead(epoch, &set, now);
                if !state.fenced {
                    disk.fence(epoch, timeout_ms, now);
                }
            }
            Some(Role::Replica { master, .. }) => disk.follow(epoch, master),
            _ => {}
        }
        disk.hear_moves(&moves);
        if let Some(grant) = orders.leases.iter().find(|grant| grant.node == disk.id) {
            disk.lease(grant.nonce, grant.epoch, grant.ttl_ms);
        }
        told.state = disk.state(now);
        told.revision = orders.revision;
    }
}
