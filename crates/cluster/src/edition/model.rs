//! A change of edition as it is stored.

use serde::{Deserialize, Serialize};

/// On the way to another edition, or what is left of one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Conversion {
    /// Its proxies are started. The master has the endpoint until they can take it.
    ToCluster,
    /// Its proxies let their clients go. Then the master takes the endpoint.
    ToStandard,
    /// It had proxies once. Its nodes are told that there are none any more, whenever they come back.
    HadProxies,
}
