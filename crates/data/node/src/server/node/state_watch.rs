//! `POLLUX STATE NOTIFY`: the agent of an idle host asks seldom, so the node notifies the agent of its next change.
//!
//! The check runs in the beat of the housekeeping, and costs commands nothing.

use net::Token;
use protocol::Verb;

use crate::clients::client::{ClientId, Session};
use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::Saving;
use crate::server::node::Node;

/// The parts of the state that clients change: the newest op, the number of requests to change settings, checkpoints, and
/// whether the indexes have a debt.
type Summary = (u64, u64, Saving, bool);

/// The agent's connection, and the state that the agent knows.
#[derive(Debug)]
pub(crate) struct StateWatch {
    token: Token,
    client: ClientId,
    known: Summary,
}

impl Node {
    fn summary(&self, keys: &Keyspace) -> Summary {
        let requests = self.instance.as_ref().map_or(0, |it| it.wishes_made);
        (
            keys.newest_op(),
            requests,
            self.checkpointer.saving,
            self.searches.debt(keys).is_some_and(|debt| debt.is_noticeable()),
        )
    }

    pub(crate) fn watch_state(&mut self, agent: &Session, keys: &Keyspace) {
        self.state_watch =
            Some(StateWatch { token: agent.token, client: agent.id, known: self.summary(keys) });
    }

    /// Sends the notification if the state has changed. That ends the watch.
    pub(crate) fn notify_agent(&mut self, keys: &Keyspace) {
        let summary = self.summary(keys);
        if let Some(watch) = self.state_watch.take_if(|watch| watch.known != summary)
            && self.front.clients.get(watch.token).is_some_and(|it| it.id == watch.client)
            && let Some(mut output) = self.front.output(watch.token)
        {
            output.simple(Verb::CHANGED);
        }
    }
}
