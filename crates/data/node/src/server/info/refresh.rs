//! Collects the replication data for INFO and ROLE: the node's role, its Redis replicas, and its Redis master.

use crate::basics::clock::monotonic_clock;
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

impl Node {
    /// Updates `Facts::replication`.
    pub(crate) fn refresh_facts(&mut self, keys: &Keyspace) {
        let (endpoint, now) = (self.endpoint(), self.env.now);
        let facts = &mut self.env.facts.replication;
        facts.newest_op = keys.newest_op();
        match &self.replication {
            Some(replication) => replication.tell(facts, endpoint, monotonic_clock()),
            None => {
                facts.replicas.clear();
                facts.good_replicas = self.front.source.good;
                facts.master = None;
            }
        }
        if let Some(sink) = &self.follower.sink {
            facts.master = Some(sink.facts(&self.front, now));
        } else if let Some(import) = &self.follower.import {
            facts.master = import.facts(&self.front, now).or(facts.master.take());
        }
        facts.replicas.extend(self.front.replica_facts(now));
    }

    /// The offset that INFO and ROLE show: the offset of the replication stream. In an instance, the newest OpID is
    /// shown until a Redis replica opens a stream.
    pub(crate) fn replication_offset(&self, keys: &Keyspace) -> u64 {
        if keys.stream().is_open() || self.replication.is_none() {
            keys.stream().offset()
        } else {
            keys.newest_op().max(self.env.facts.replication.newest_op)
        }
    }
}
