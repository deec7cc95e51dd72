//! The state with which a surviving config server founds a new group, after the loss of the zone that had the majority.

use std::collections::BTreeMap;

use api::TakeoverPlan;

use crate::config_recovery::model::Takeover;
use crate::state::State;

impl State {
    /// Like [`State::after_loss`], but the lost hosts are not waited for, and the config servers (`members`: number and `ip:port`)
    /// keep their numbers: they rejoin the new group.
    #[must_use]
    pub fn after_takeover(mut self, plan: &TakeoverPlan, members: BTreeMap<u64, String>) -> State {
        self.servers_made = self.servers_made.max(members.keys().copied().max().unwrap_or(0));
        self.former_servers.extend(members.values().cloned());
        // Without the common set, features would be off until the lost hosts report again.
        let (sentinels, capabilities) = (self.sentinels.clone(), self.capabilities);
        let mut state = State { sentinels, capabilities, servers: members, ..self.after_loss() };
        state.failed_zones.extend(plan.lost_zones.iter().cloned());
        state.failed_zones.remove(&plan.zone);
        let surviving = plan.shards.iter().filter(|shard| shard.copy.is_some());
        state.takeover = Some(Takeover {
            lost_hosts: plan.silent_hosts.iter().cloned().collect(),
            instances: surviving.map(|shard| shard.instance.clone()).collect(),
        });
        state
    }

    /// Whether the instance was taken over without this host. What the host has of the instance then decides nothing.
    pub(crate) fn goes_on_without(&self, instance: &str, host: &str) -> bool {
        self.takeover.as_ref().is_some_and(|takeover| {
            takeover.instances.contains(instance) && takeover.lost_hosts.contains(host)
        })
    }

    /// Whether a takeover has given up the host, and there has been no failback since.
    pub(crate) fn is_given_up(&self, host: &str) -> bool {
        let zone = self.hosts.get(host).map(|host| &host.place.zone);
        self.takeover.as_ref().is_some_and(|takeover| takeover.lost_hosts.contains(host))
            && zone.is_some_and(|zone| self.failed_zones.contains(zone))
    }

    /// The config servers of the group before a takeover, unless they were removed since: number and `ip:port`.
    pub fn rejoining_servers(&self) -> impl Iterator<Item = (u64, &String)> {
        let servers = self.servers.iter().filter(|_| self.takeover.is_some());
        let former = servers.filter(|(_, address)| self.former_servers.contains(*address));
        former.map(|(id, address)| (*id, address))
    }
}
