//! Who may connect to an instance. The config servers make the rules, agents bring them to nodes and proxies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::network::Network;

/// Wrong passwords a minute of one address, unless something else is said.
const FAILURES_DEFAULT: u32 = 100;

/// How much one address may do, an IPv6 network of 64 bits counting as one. 0: no bound.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessLimits {
    /// New connections a second.
    #[serde(default)]
    pub connections_per_second: u32,
    /// Wrong passwords a minute; one that is repeated counts once. After that the address is refused for a minute. 100 unless
    /// something else is said.
    #[serde(default = "failures_default")]
    pub failures_per_minute: u32,
    /// Clients at the same time that have not authenticated, if they have to.
    #[serde(default)]
    pub unauthenticated: u32,
}

fn failures_default() -> u32 {
    FAILURES_DEFAULT
}

impl Default for AccessLimits {
    fn default() -> AccessLimits {
        AccessLimits {
            connections_per_second: 0,
            failures_per_minute: failures_default(),
            unauthenticated: 0,
        }
    }
}

/// What nodes and proxies go by: `POLLUX ACCESS <JSON>`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccessRules {
    /// Another one with each change. 0: none were ever set.
    pub version: u64,
    /// Empty: everybody.
    pub networks: Vec<Network>,
    pub limits: AccessLimits,
}

/// Why somebody may not connect, or log in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The address is in none of the networks.
    Network,
    /// Too many connections in this second.
    Rate,
    /// Too many wrong passwords in the last minute.
    Failures,
    /// Too many clients of this address have not authenticated.
    Unauthenticated,
}
