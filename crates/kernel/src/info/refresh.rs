//! Collects what INFO and ROLE show about replication: from the node's role, its replicas of Redis and its master of Redis.

use crate::clock::monotonic_clock;
use crate::keyspace::Keyspace;
use crate::node::Node;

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
            // The master of an instance has a sink, too, while it takes over the data of another server.
            facts.master = Some(sink.facts(&self.front, now));
        }
        facts.replicas.extend(self.front.replica_facts(now));
    }

    /// The offset that INFO and ROLE show: the offset of the stream; in an instance the newest OpID as long as
    /// no replica of Redis has opened one.
    pub(crate) fn replication_offset(&self, keys: &Keyspace) -> u64 {
        if keys.stream().is_open() || self.replication.is_none() {
            keys.stream().offset()
        } else {
            keys.newest_op().max(self.env.facts.replication.newest_op)
        }
    }
}
