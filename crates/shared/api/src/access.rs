//! Who may connect to an instance, and how quickly strangers may try.
//!
//! ```text
//!   groups: office = 10.1.0.0/16, ...  --+--> AccessRules of an instance --> its nodes and proxies
//!   instance: networks + groups + limits-+
//! ```

use std::collections::BTreeMap;

pub use base::access::{AccessLimits, AccessRules};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Networks of one instance, its groups included.
pub const NETWORKS_COUNT_MAX: usize = 200_000;
/// Those of one change.
pub const CHANGED_NETWORKS_COUNT_MAX: usize = 100_000;

/// `GET /v1/instances/{name}/access`
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Access {
    /// Empty, without groups: everybody may connect.
    pub networks: Vec<String>,
    pub groups: Vec<String>,
    pub limits: AccessLimits,
    /// What a person should know, say that nobody can connect.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// Body of `PATCH /v1/instances/{name}/access`. `allow` and `deny` add and remove networks and groups; `networks` and
/// `groups` replace them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeAccess {
    /// Networks (`10.0.0.0/8`, `2001:db8::/32`), addresses, and names of groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub networks: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<AccessLimits>,
}

/// `GET /v1/access/groups`; `PUT /v1/access/groups/{name}` takes a list of networks, and `DELETE` removes a group that no
/// instance uses.
pub type AccessGroups = BTreeMap<String, Vec<String>>;

/// Body of `PATCH /v1/access/groups/{name}`. A group that does not exist is made.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeGroup {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// Answer to a change of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccessGroup {
    pub name: String,
    /// How many it has now.
    pub networks: usize,
    /// Instances that use it.
    pub instances: Vec<String>,
    /// Instances whose nodes or proxies have not confirmed the change.
    #[serde(default)]
    pub warnings: Vec<String>,
}
