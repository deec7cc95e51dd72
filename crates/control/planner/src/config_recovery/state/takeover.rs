//! The state with which a surviving config server founds a new group, after the loss of the majority.

use std::collections::{BTreeMap, BTreeSet};

use api::{ApiError, ErrorCode, TakeoverPlan};
use base::{ShardId, UnixMs};

use crate::config_recovery::model::Takeover;
use crate::operations::model::{Outcome, Phase};
use crate::state::{Instance, Rejected, Shard, State};

impl State {
    /// Like [`State::after_loss`], but the lost hosts are not waited for, and the config servers (`members`: number and `ip:port`)
    /// keep their numbers: they rejoin the new group. Each instance that is taken over begins a timeline at `at`.
    #[must_use]
    pub fn after_takeover(
        mut self,
        plan: &TakeoverPlan,
        members: BTreeMap<u64, String>,
        voters: BTreeSet<u64>,
        at: UnixMs,
    ) -> State {
        let known_routes = if self.unsure.is_empty() { self.revision } else { self.known_routes() };
        self.fail_operations(&plan.survivors(), at);
        // Without a failback since the last takeover, the present votes are not at home.
        let earlier = self.takeover.take().filter(|_| !self.failed_zones.is_empty());
        let voters = earlier.map(|it| it.voters).filter(|it| !it.is_empty()).unwrap_or(voters);
        self.servers_made = self.servers_made.max(members.keys().copied().max().unwrap_or(0));
        self.former_servers.extend(members.values().cloned());
        // Without the common set, features would be off until the lost hosts report again.
        let (sentinels, capabilities) = (self.sentinels.clone(), self.capabilities);
        let mut state = State { sentinels, capabilities, servers: members, ..self.after_loss() };
        state.failed_zones.extend(plan.lost_zones.iter().cloned());
        state.failed_zones.remove(&plan.zone);
        let surviving = plan.shards.iter().filter(|shard| shard.copy.is_some());
        let takeover = Takeover {
            lost_hosts: plan.silent_hosts.iter().cloned().collect(),
            instances: surviving.map(|shard| shard.instance.clone()).collect(),
            voters,
            known_routes,
            is_without_zones: plan.zone.is_empty(),
        };
        // The lost zone may have ops that the survivors lack, and may go on sending them to stores and to other regions.
        for name in &takeover.instances {
            state.branch_timeline(name, at);
            state.break_timeline(name, &[]);
        }
        state.takeover = Some(takeover);
        state
    }

    /// Ends the running operations, so that the commands which wait for them fail with the reason.
    fn fail_operations(&mut self, survivors: &str, at: UnixMs) {
        let text = format!("{survivors} took over while the operation ran");
        let error = ApiError::new(ErrorCode::Conflict, text)
            .hint("a part of it may be done: see `pollux status`, and order it again");
        let running: Vec<_> = self.operations.running().map(|it| (it.id, it.version)).collect();
        for operation in running {
            let ended = Phase::Ended { at, outcome: Outcome::Failed(error.clone()) };
            self.operations.advance(operation, ended, None).expect("it runs in this version");
        }
    }

    /// See [`Takeover::known_routes`]. 0 without a takeover.
    pub(crate) fn known_routes(&self) -> u64 {
        self.takeover.as_ref().map_or(0, |takeover| takeover.known_routes)
    }

    /// Whether a takeover has given up hosts that may still run a second history. That ends with the failback.
    pub(crate) fn has_lost_hosts(&self) -> bool {
        self.takeover.as_ref().is_some_and(|takeover| !takeover.lost_hosts.is_empty())
    }

    /// Whether the instance goes on without the lost hosts: it had a copy at the takeover, or a user accepts a copy that returned later.
    pub(crate) fn is_taken_over(&self, instance: &str) -> bool {
        self.takeover.as_ref().is_some_and(|takeover| takeover.instances.contains(instance))
            || self.has_lost_hosts() && self.is_forced_over(instance)
    }

    /// The timeline that has the newest state of all shards. A shard has nothing in a timeline in which it never had a master.
    pub fn newest_whole_timeline(&self, instance: &Instance) -> Option<ShardId> {
        let ended = self.backups_of(&instance.name).earlier.pop();
        let is_taken_over =
            self.takeover.as_ref().is_some_and(|it| it.instances.contains(&instance.name));
        let left_in = |shard: &Shard| {
            self.timeline_left_in(shard).or(ended.filter(|_| is_taken_over && shard.unsettled))
        };
        let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        let oldest = shards.filter(|shard| !shard.slots.is_empty()).filter_map(left_in).min();
        oldest.or_else(|| self.timeline_of(instance))
    }

    /// The config servers that get their votes back from `voters`, because a failback has ended the takeover. `None`: the votes stay.
    ///
    /// With an even number of servers one has no vote, and after a takeover that is a server of the zone that was lost.
    pub fn votes_after_failback(&self, voters: &BTreeSet<u64>) -> Option<&BTreeSet<u64>> {
        let home = &self.takeover.as_ref()?.voters;
        // The move causes an election, which would hold up the switchovers.
        let is_switching =
            self.operations.running().any(|it| matches!(it.phase, Phase::SwitchZones(_)));
        let is_same_group =
            home.len() == voters.len() && home.iter().all(|id| self.servers.contains_key(id));
        let is_back = self.failed_zones.is_empty() && !is_switching;
        (is_back && is_same_group && home != voters).then_some(home)
    }

    /// Whether the instance was taken over without this host. What the host has of the instance then decides nothing.
    pub(crate) fn goes_on_without(&self, instance: &str, host: &str) -> bool {
        self.takeover.as_ref().is_some_and(|takeover| takeover.lost_hosts.contains(host))
            && self.is_taken_over(instance)
    }

    /// Whether a takeover has given up the host, and there has been no failback since.
    pub(crate) fn is_given_up(&self, host: &str) -> bool {
        let zone = self.hosts.get(host).map(|host| &host.place.zone);
        let has_failed = zone.is_some_and(|zone| self.failed_zones.contains(zone));
        let takeover = self.takeover.as_ref().filter(|it| it.is_without_zones || has_failed);
        takeover.is_some_and(|takeover| takeover.lost_hosts.contains(host))
    }

    pub(crate) fn forget_lost_host(&mut self, host: &str) -> Result<Option<u64>, Rejected> {
        let was_lost = self.takeover.as_mut().is_some_and(|it| it.lost_hosts.remove(host));
        was_lost.then_some(None).ok_or_else(|| Rejected::NotFound(format!("lost host {host}")))
    }

    /// The config servers of the group before a takeover, unless they were removed since: number and `ip:port`.
    pub fn rejoining_servers(&self) -> impl Iterator<Item = (u64, &String)> {
        let servers = self.servers.iter().filter(|_| self.takeover.is_some());
        let former = servers.filter(|(_, address)| self.former_servers.contains(*address));
        former.map(|(id, address)| (*id, address))
    }
}
