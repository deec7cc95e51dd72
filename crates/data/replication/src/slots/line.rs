//! Connections to the masters of other shards that stay open between questions.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use base::NodeId;
use wire::record::RECORD_BYTES_MAX;
use wire::resp::response::{Response, ResponseLimits};

use super::{Connection, SlotsTarget, dial};
use crate::link::{LinkError, lock};
use crate::protocol::READ_BYTES;

/// An answer may have the largest record of a log, as text.
const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 2 * RECORD_BYTES_MAX, depth_max: 1 };

/// The idle connections, shared by the threads that ask. There is at most one for each node and thread.
#[derive(Clone, Default)]
pub struct Lines(Arc<Mutex<HashMap<NodeId, Vec<Connection>>>>);

impl Lines {
    /// Blocks until the answer has come, or a timeout has passed. An error closes the connection.
    pub fn ask(&self, target: &SlotsTarget, words: &[Vec<u8>]) -> Result<Response, LinkError> {
        let idle = lock(&self.0).get_mut(&target.node).and_then(Vec::pop);
        let mut connection = idle.map_or_else(|| Connection::open(dial(target)?, target), Ok)?;
        let answer = connection.ask_within(words, &LIMITS)?;
        connection.input.shrink_to(READ_BYTES);
        lock(&self.0).entry(target.node).or_default().push(connection);
        Ok(answer)
    }

    /// Closes the idle connections to all other nodes.
    pub fn retain(&self, is_wanted: impl Fn(NodeId) -> bool) {
        lock(&self.0).retain(|node, _| is_wanted(*node));
    }
}

impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock(&self.0).keys()).finish()
    }
}
