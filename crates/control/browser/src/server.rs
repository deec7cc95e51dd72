//! What this crate needs from the config server that it runs in.

use std::fmt::Debug;

use api::ApiError;
use base::Tick;
use planner::observed::Observed;
use planner::state::State;

/// One member of the group of config servers.
pub trait ConfigServer: Debug + Send + Sync {
    /// Calls `look` once with the newest state, the latest reports of the agents, and the time. Fails without a call
    /// if this server does not lead.
    fn inspect(&self, look: &mut dyn FnMut(&State, &Observed, Tick)) -> Result<(), ApiError>;
}
