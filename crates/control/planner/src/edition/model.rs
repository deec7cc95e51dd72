//! A change of edition as it is stored.

use serde::{Deserialize, Serialize};

/// The phase of a change of edition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Conversion {
    /// The proxies are starting. The master keeps the endpoint until the proxies can take it.
    ToCluster,
    /// The proxies close their connections. Then the master takes the endpoint.
    ToStandard,
    /// The instance had proxies once. Its nodes get an empty slot map, also nodes that return much later.
    HadProxies,
}
