//! What people or the config servers do on purpose, and what that explains.
//!
//! | work | explains, where it happens |
//! |---|---|
//! | a new instance, in its first minute or until it is complete; another edition | all but what is [`Excuse::Never`] |
//! | a switchover, and some seconds after it; a drill; a host that ends its nodes in order | the same |
//! | another number of shards; a host that is drained; a node that an upgrade restarts | missing copies, lag and load, not an outage |
//!
//! An alarm that is raised already stays raised meanwhile.

use std::collections::BTreeSet;

use api::UpgradeStage;
use base::ShardId;

use super::facts::Facts;
use super::memory::Memory;
use super::sign::Sign;
use crate::state::State;
use crate::upgrades::model::Step;

/// How long the start of a new instance counts as planned work, ms.
const NEW_MS: u64 = 60_000;
/// What a switchover leaves behind is gone within this, ms.
const SWITCHED_MS: u64 = 15_000;

/// Which work explains what a rule sees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excuse {
    Never,
    /// Work that stops processes.
    Stops,
    /// That, and work that moves data.
    Moves,
}

#[derive(Debug, Default)]
struct Places {
    instances: BTreeSet<String>,
    shards: BTreeSet<ShardId>,
    hosts: BTreeSet<String>,
}

impl Places {
    fn have(&self, sign: &Sign) -> bool {
        sign.instance.as_ref().is_some_and(|instance| self.instances.contains(instance))
            || sign.shard.is_some_and(|shard| self.shards.contains(&shard))
            || sign.host.as_ref().is_some_and(|host| self.hosts.contains(host))
    }

    fn add_host(&mut self, desired: &State, host: &str) {
        self.hosts.insert(host.to_owned());
        self.shards.extend(desired.nodes_of(host).map(|node| node.shard));
    }
}

/// All work that is under way.
#[derive(Debug, Default)]
pub(super) struct Planned {
    stops: Places,
    moves: Places,
    /// Config servers are gone with the hosts of a drill.
    stops_servers: bool,
}

impl Planned {
    pub(super) fn of(facts: &Facts<'_>, memory: &Memory) -> Planned {
        let Facts { desired, observed, now, .. } = *facts;
        let mut planned = Planned::default();
        let (stops, moves) = (&mut planned.stops, &mut planned.moves);
        for instance in desired.instances.values() {
            let name = &instance.name;
            let since = desired.backups.get(name).map(|backups| backups.since).unwrap_or_default();
            let is_new = facts.age_ms(since) < NEW_MS && !memory.was_complete(name);
            if is_new || desired.becomes(instance).is_some() {
                stops.instances.insert(name.clone());
            }
        }
        for shard in desired.shards.values() {
            let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
            let is_recent = switched_at.is_some_and(|at| now.ms_since(at) < SWITCHED_MS);
            if shard.switchover.is_some() || is_recent {
                stops.shards.insert(shard.id);
            }
        }
        if let Some(drill) = &desired.drill {
            stops.shards.extend(drill.shards(desired).map(|shard| shard.id));
            drill.hosts.iter().for_each(|host| stops.add_host(desired, host));
            planned.stops_servers = !drill.hosts.is_empty();
        }
        // The way back may wait for ever, so its steps explain nothing.
        let upgrade = desired.upgrades.open.as_ref().filter(|it| it.stage == UpgradeStage::Forward);
        if let Some(Step::Node(node, _)) = upgrade.and_then(|open| open.step.as_ref()) {
            moves.shards.extend(desired.shard_of(*node).map(|shard| shard.id));
        }
        for (name, host) in &desired.hosts {
            if memory.is_stopped(name, now) {
                stops.add_host(desired, name);
            } else if host.draining {
                moves.add_host(desired, name);
            }
        }
        moves.instances.extend(desired.scalings.keys().cloned());
        planned
    }

    /// Whether this work is why there is such a sign.
    pub(super) fn explains(&self, excuse: Excuse, sign: &Sign) -> bool {
        let is_server = sign.instance.is_none() && sign.subject.starts_with("config-");
        match excuse {
            Excuse::Never => false,
            Excuse::Stops => self.stops.have(sign) || (is_server && self.stops_servers),
            Excuse::Moves => self.stops.have(sign) || self.moves.have(sign),
        }
    }
}
