//! The capabilities of the cluster as they are stored.

use api::Capabilities;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CapabilityState {
    /// The capabilities that all processes had when the leader last committed the set.
    pub common: Capabilities,
    /// The capabilities newer than 0.2.0 that applied commands use. A config server without them cannot read the log.
    pub used: Capabilities,
}
