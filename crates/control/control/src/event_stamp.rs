//! Tells whether two config servers have the same history.

use base::UnixMs;
use planner::state::State;
use serde::{Deserialize, Serialize};

/// Identifies a history by one of its events. The ids of entries do not suffice: both sides of a fork may use the same term.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct EventStamp {
    id: u64,
    at_ms: UnixMs,
}

impl EventStamp {
    /// The message that asks the leader for [`EventStamp::is_missing_in`].
    pub(crate) const MESSAGE: &str = "lacks-event";

    pub(crate) fn newest(state: &State) -> Option<EventStamp> {
        state.events.back().map(|event| EventStamp { id: event.id, at_ms: event.at_ms })
    }

    /// Whether the history of this state has never had the event.
    pub(crate) fn is_missing_in(self, state: &State) -> bool {
        let is_dropped = state.events.front().is_some_and(|oldest| oldest.id > self.id);
        !is_dropped && state.event(self.id).is_none_or(|event| event.at_ms != self.at_ms)
    }
}
