//! What this crate needs from the config server that it runs in.

use std::fmt::Debug;
use std::sync::Arc;

use api::{ApiError, AuditEntry};
use futures_util::future::BoxFuture;
use planner::state::State;
use planner::users::model::PeopleChange;

/// One member of the group of config servers.
///
/// Do not hold a returned state across an `await`: the next commit would have to copy the state.
pub trait ConfigServer: Debug + Send + Sync {
    /// The state that this server has applied. On a follower it may be outdated.
    fn state(&self) -> Arc<State>;

    /// The newest state. Fails if this server does not lead.
    fn leader_state(&self) -> Result<Arc<State>, ApiError>;

    /// Returns when a majority of the config servers has confirmed the change.
    fn commit(&self, change: PeopleChange) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Writes an entry to the audit log, in the background.
    fn audit(&self, entry: AuditEntry);
}
