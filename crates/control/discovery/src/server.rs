//! What this crate needs from the config server that it runs in.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use planner::state::State;
use reqwest::{Method, RequestBuilder};
use tokio::sync::watch;

/// The number of a config server.
pub(crate) type ServerId = u64;

/// One member of the group of config servers. It need not be the leader.
pub trait ConfigServer: Debug + Send + Sync {
    /// The number of this config server.
    fn id(&self) -> u64;

    /// Follows the state that this server has applied.
    fn watch(&self) -> watch::Receiver<Arc<State>>;

    /// The state that this server has applied.
    fn state(&self) -> Arc<State> {
        Arc::clone(&self.watch().borrow())
    }

    /// The numbers and REST addresses of all config servers.
    fn members(&self) -> BTreeMap<u64, String>;

    /// The REST address of the leader, if this server knows of a leader.
    fn leader_address(&self) -> Option<String>;

    /// The revision of the newest state. `None` unless this server certainly leads.
    fn newest_revision(&self) -> BoxFuture<'_, Option<u64>>;

    /// An authenticated request to the config server at `address`.
    fn request(&self, method: Method, address: &str, path: &str) -> RequestBuilder;
}
