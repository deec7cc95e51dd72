//! What this crate needs from the config server that it runs in.

use std::sync::Arc;

use api::ClusterStatus;
use base::ClusterId;
use planner::alarms::model::AlarmChange;
use planner::state::State;

/// One member of the group of config servers.
pub trait ConfigServer {
    fn cluster(&self) -> ClusterId;

    /// The state that this server has applied.
    fn state(&self) -> Arc<State>;

    /// All config servers, and which of them answer this server.
    fn servers(&self) -> ClusterStatus;

    /// Commits a change. Returns whether the state contains the change now.
    fn record(&self, change: AlarmChange) -> impl Future<Output = bool> + Send;
}
