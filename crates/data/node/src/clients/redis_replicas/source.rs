//! Replicas of Redis that follow this node: clients whose output is filled from the stream.
//!
//! ```text
//!   Introduced --PSYNC, SYNC--> Gathering --repl-diskless-sync-delay--> Waiting --round ends--> Loading --sent--> Online
//!    (REPLCONF)      `---------- offset in the backlog ------------------------------------------------------------^
//! ```
//!
//! Invariants
//! - A replica that waits, loads or is online has everything in the backlog that it was not sent.
//! - An output holds at most [`OUTPUT_AHEAD_BYTES`] and one piece of the image or of the stream.

pub(crate) mod serve;

use base::{Tick, UnixMs};
use net::{Address, Token};

use super::downstream::Downstream;
use crate::basics::clock::monotonic_clock;
use crate::clients::client_list;
use crate::clients::frontend::Frontend;
use crate::context::status::ReplicaFacts;
use crate::data::keyspace::Keyspace;

/// Output of a replica is filled up to here; the rest waits in the backlog or in the file.
const OUTPUT_AHEAD_BYTES: usize = 1 << 20;

/// The node's replicas.
#[derive(Debug, Default)]
pub(crate) struct Source {
    replicas: Vec<Token>,
    next_beat: Tick,
    pinged_at: Tick,
    /// Since when there is no replica; `None`: there is one, or nobody has looked.
    lonely_since: Option<Tick>,
    /// Somebody waits for acknowledgements.
    pub(crate) wants_acks: bool,
    /// Replicas that are online and not silent for longer than `min-replicas-max-lag`.
    pub(crate) good: usize,
}

impl Source {
    pub(crate) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    pub(crate) fn tokens(&self) -> impl Iterator<Item = Token> {
        self.replicas.iter().copied()
    }

    pub(crate) fn add(&mut self, token: Token) {
        if self.replicas.is_empty() {
            self.pinged_at = monotonic_clock();
            self.lonely_since = None;
        }
        self.replicas.push(token);
    }
}

impl Frontend {
    /// Replicas of Redis that have acknowledged `op`.
    pub(crate) fn interop_acknowledged(&self, keys: &Keyspace, op: u64) -> usize {
        if self.source.is_empty() {
            return 0;
        }
        let offset = keys.stream().offset_of(op);
        let has_it = |token: &&Token| {
            let downstream = self.clients.get(**token).and_then(|s| s.downstream.as_deref());
            downstream.is_some_and(|replica| replica.is_online() && replica.acked >= offset)
        };
        self.source.replicas.iter().filter(has_it).count()
    }

    /// Memory of the connections of replicas of Redis (bytes).
    pub(crate) fn replica_buffers(&self) -> usize {
        let sessions = self.source.replicas.iter().filter_map(|token| self.clients.get(*token));
        sessions.map(|session| client_list::memory_bytes(session, &self.net)).sum()
    }

    /// Replicas that are sent the stream, each with its address.
    pub(crate) fn online_replicas(&self) -> impl Iterator<Item = (&Address, &Downstream)> {
        let sessions = self.source.replicas.iter().filter_map(|token| self.clients.get(*token));
        let replicas =
            sessions.filter_map(|session| Some((&session.peer, session.downstream.as_deref()?)));
        replicas.filter(|(_, replica)| replica.is_online())
    }

    /// The Redis replicas of this node, as INFO and ROLE show them.
    pub(crate) fn replica_facts(&self, now: UnixMs) -> impl Iterator<Item = ReplicaFacts> {
        self.source.tokens().filter_map(move |token| {
            let session = self.clients.get(token)?;
            let replica = session.downstream.as_deref()?;
            Some(ReplicaFacts {
                host: replica.host(&session.peer),
                port: replica.listening_port,
                state: replica.state(),
                acked: replica.acked,
                silent_seconds: now.0.saturating_sub(replica.acked_at.0) / 1000,
            })
        })
    }

    /// Closes all replicas: they shall ask anew, as the history has another name, or other data.
    pub(crate) fn close_replicas(&mut self) {
        for token in self.source.replicas.clone() {
            self.close(token);
        }
    }
}
