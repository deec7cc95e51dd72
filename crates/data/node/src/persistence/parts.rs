//! The parts of a node that replication, moves of slots and links to Redis act on.

use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::Checkpointer;
use crate::policies::sharding::Sharding;

/// The lower parts of a node, borrowed by a higher part. `Node::split` creates this value.
#[derive(Debug)]
pub(crate) struct Surroundings<'a> {
    pub(crate) env: &'a mut Environment,
    pub(crate) front: &'a mut Frontend,
    pub(crate) keys: &'a mut Keyspace,
    pub(crate) checkpointer: &'a mut Checkpointer,
    /// `None`: the instance has one shard.
    pub(crate) sharding: Option<&'a mut Sharding>,
}
