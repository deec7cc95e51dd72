//! Suggestions for the settings of an instance.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/instances/{name}/advice`
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Advice {
    /// The time that the metrics cover, in whole steps: a day at most, and nothing before the last change of the settings.
    pub measured_seconds: u64,
    pub suggestions: Vec<Suggestion>,
    /// The measurements that could not be taken, each with the reason.
    pub unmeasured: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Suggestion {
    /// `memory`, `eviction`, `fragmentation`, `clients`, `durability`, `shards`, `queue`, `order` or `encoding`.
    pub topic: String,
    /// The measurement, and the effect and the price of the change.
    pub reason: String,
    pub command: String,
}
