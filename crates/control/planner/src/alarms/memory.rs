//! What a leader remembers of earlier looks. The next one begins without it.

use std::collections::{BTreeMap, BTreeSet};

use api::{InstanceStatus, NodePhase, NodeStatus, ShardStatus, StateWord};
use base::Tick;

use super::facts::Facts;
use crate::observed::Observed;
use crate::state::{Node, State};

/// A host that stops on purpose is back within this, ms, or something is wrong.
const STOP_MS_MAX: u64 = 300_000;

#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// Instances that were in order once, with all of their copies.
    complete: BTreeSet<String>,
    /// Hosts whose agents have ended all of their nodes because they were asked to, as before an upgrade.
    stopped: BTreeMap<String, Tick>,
}

impl Memory {
    /// Takes in what is seen now.
    pub(super) fn note(&mut self, facts: &Facts<'_>) {
        let Facts { desired, observed, status, now, .. } = *facts;
        self.complete.retain(|name| desired.instances.contains_key(name));
        let complete = status.instances.iter().filter(|instance| is_complete(instance));
        self.complete.extend(complete.map(|instance| instance.name.clone()));
        self.note_stops(desired, observed, now);
    }

    fn note_stops(&mut self, desired: &State, observed: &Observed, now: Tick) {
        for host in desired.hosts.keys() {
            let mut nodes = desired.nodes_of(host).filter(|node| !node.retired).peekable();
            let was_asked = |node: &Node| {
                let seen = observed.nodes.get(&node.id);
                let exit = seen.and_then(|seen| seen.last_exit.as_ref());
                seen.is_some_and(|seen| seen.process.running().is_none())
                    && exit.is_some_and(|exit| !exit.is_unexpected)
            };
            if nodes.peek().is_some() && nodes.all(was_asked) {
                self.stopped.entry(host.clone()).or_insert(now);
            }
        }
        let is_ready = |node: &Node| {
            let state = observed.live_state(desired, node.id, now);
            node.retired || state.is_some_and(|state| state.phase == NodePhase::Ready)
        };
        self.stopped.retain(|host, _| {
            let is_back = desired.nodes_of(host).all(is_ready);
            desired.hosts.contains_key(host) && !is_back
        });
    }

    pub(super) fn was_complete(&self, instance: &str) -> bool {
        self.complete.contains(instance)
    }

    pub(super) fn is_stopped(&self, host: &str, now: Tick) -> bool {
        self.stopped.get(host).is_some_and(|at| now.ms_since(*at) < STOP_MS_MAX)
    }
}

fn is_complete(instance: &InstanceStatus) -> bool {
    let is_good = |shard: &ShardStatus| {
        let is_in_sync = |node: &NodeStatus| node.in_sync && node.state == StateWord::InSync;
        shard.problem.is_none() && shard.master.is_some() && shard.nodes.iter().all(is_in_sync)
    };
    !instance.shards.is_empty() && instance.shards.iter().all(is_good)
}
