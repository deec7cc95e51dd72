//! Judges whether the cluster can bear the next restart.
//!
//! A text here changes only with real progress, because a new text renews the timeout ([`super::pace`]).

use api::{NodePhase, ProgramReport, ProgramState};
use base::{NodeId, ProxyId, Tick};

use super::model::{Service, Upgrade};
use crate::mastership::{switchover, vip};
use crate::observed::{Observed, SeenProxy};
use crate::placement::load::Lack;
use crate::placement::{ledger, ports};
use crate::state::{Node, Shard, State};

/// The cluster at one instant.
#[derive(Clone, Copy)]
pub(super) struct Survey<'a> {
    pub desired: &'a State,
    pub observed: &'a Observed,
    pub now: Tick,
}

impl<'a> Survey<'a> {
    /// In the order of their restarts. The leader is the last config server, so that there is one election.
    pub(super) fn services(self) -> impl Iterator<Item = Service> {
        let mut servers: Vec<u64> = self.observed.server_capabilities.keys().copied().collect();
        servers.sort_by_key(|id| *id == self.observed.programs.leader);
        let agents = self.desired.hosts.keys().cloned().map(Service::Agent);
        servers.into_iter().map(Service::Server).chain(agents)
    }

    pub(super) fn report(self, service: &Service) -> Option<&'a ProgramReport> {
        self.observed.programs.of(service, self.now)
    }

    /// The report of a service, if the report is about this upgrade.
    pub(super) fn report_on(self, open: &Upgrade, service: &Service) -> Option<&'a ProgramReport> {
        self.report(service).filter(|report| report.upgrade == open.number)
    }

    pub(super) fn shards(self) -> impl Iterator<Item = &'a Shard> {
        let instances = self.desired.instances.values().filter(|instance| !instance.deleting);
        instances.flat_map(|it| &it.shards).filter_map(|id| self.desired.shards.get(id))
    }

    pub(super) fn nodes(self, shard: &'a Shard) -> impl Iterator<Item = &'a Node> {
        shard.nodes.iter().filter_map(|id| self.desired.nodes.get(id))
    }

    /// Whether a replica may become master once it is in sync.
    pub(super) fn may_lead(self, shard: &Shard, node: &Node) -> bool {
        shard.master() != Some(node.id)
            && node.priority > 0
            && !self.desired.is_draining(&node.host)
            && ports::obstacle(self.desired, self.observed, node).is_none()
            && vip::obstacle(self.desired, self.observed, node).is_none()
    }

    /// The master of a shard whose only copy a restart would lose, if its host has room for a second copy.
    /// A new node on that host then replaces the master.
    pub(super) fn replaceable_master(self, shard: &'a Shard) -> Option<&'a Node> {
        let Survey { desired, observed, .. } = self;
        let master = desired.nodes.get(&shard.master()?)?;
        let has_room = || {
            let need = ledger::need(desired, observed, shard);
            ledger::load_of(desired, observed, &master.host).lack(need) < Lack::Memory
        };
        let is_only_copy = shard.nodes.len() == 1 && !desired.has_disk(shard);
        (is_only_copy && !desired.is_draining(&master.host) && has_room()).then_some(master)
    }

    /// Why a service has refused the new program, or has fallen back.
    pub(super) fn failure(self, open: &Upgrade, service: &Service) -> Option<String> {
        let report = self.report_on(open, service)?;
        (report.state == ProgramState::Failed).then(|| format!("{service}: {}", report.details))
    }

    /// The first trouble in the whole cluster.
    pub(super) fn trouble(self) -> Option<String> {
        let silent = self.services().find(|service| self.report(service).is_none());
        let silent = silent.map(|service| format!("{service} does not report"));
        silent
            .or_else(|| self.desired.drill.as_ref().map(|_| "a drill is running".to_owned()))
            .or_else(|| self.shards().find_map(|shard| self.shard_trouble(shard)))
            .or_else(|| self.desired.proxies.keys().find_map(|id| self.proxy_trouble(*id)))
    }

    pub(super) fn proxy_trouble(self, id: ProxyId) -> Option<String> {
        let proxy = self.desired.proxies.get(&id)?;
        let serves = proxy.serves && self.observed.proxies.get(&id).is_some_and(SeenProxy::serves);
        (!serves).then(|| format!("{id} of {} does not serve", proxy.instance))
    }

    pub(super) fn shard_trouble(self, shard: &Shard) -> Option<String> {
        let Shard { id, instance, .. } = shard;
        if shard.switchover.is_some() {
            return Some(format!("the master of {id} of {instance} is moving"));
        }
        let loading = shard.nodes.iter().find_map(|node| {
            let state = self.observed.live_state(self.desired, *node, self.now)?;
            matches!(state.phase, NodePhase::Loading | NodePhase::Syncing).then(|| {
                format!("{node} of {instance} has loaded {} % of its data", state.phase_percent)
            })
        });
        if loading.is_none()
            && !switchover::is_complete(self.desired, self.observed, shard, self.now)
        {
            return Some(format!("{id} of {instance} has no master that serves"));
        }
        let behind = shard.nodes.iter().find(|node| self.is_behind(shard, **node));
        loading.or_else(|| behind.map(|node| format!("{node} of {instance} is not in sync")))
    }

    /// Why a replica in sync cannot take over yet.
    pub(super) fn indexing(self, shard: &Shard) -> Option<String> {
        shard.nodes.iter().find_map(|node| {
            let debt = self.observed.index_debt(shard, *node)?;
            Some(format!("{node} of {} is building its search indexes ({debt})", shard.instance))
        })
    }

    pub(super) fn is_behind(self, shard: &Shard, node: NodeId) -> bool {
        shard.master() != Some(node)
            && (!shard.in_sync.contains(&node)
                || self.observed.why_behind(self.desired, shard, node, self.now).is_some())
    }
}
