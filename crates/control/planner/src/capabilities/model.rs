//! The capabilities of the cluster as they are stored.

use api::{Capabilities, Capability};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CapabilityState {
    /// The capabilities that all processes had when the leader last committed the set.
    pub common: Capabilities,
    /// The capabilities newer than 0.2.0 that applied commands use. A config server without them cannot read the log.
    pub used: Capabilities,
}

impl CapabilityState {
    /// For a feature that an older process merely ignores. A new cluster commits no set until a command needs a capability,
    /// and such a feature must not depend on that moment.
    pub fn does_not_lack(&self, capability: Capability) -> bool {
        self.common.is_empty() || self.common.has(capability)
    }
}
