//! Parameters and users of an instance, as they are changed and shown.

use std::collections::BTreeMap;

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::Spec;

/// A user of an instance is to be another: part of [`ChangeInstance`](super::ChangeInstance).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeUser {
    pub name: String,
    /// Rules of ACL SETUSER, added to those that the user has. `None`: the user is removed.
    #[serde(default)]
    pub rules: Option<Vec<String>>,
}

/// `GET /v1/instances/{name}/settings`: anybody may read it, so it holds no secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InstanceSettings {
    /// Grows with each change.
    pub version: u64,
    /// Parameters that were set, with the names and values of redis.conf. The others have their defaults.
    pub params: BTreeMap<String, String>,
    /// Users and their rules.
    pub users: BTreeMap<String, String>,
    /// Newest last.
    pub changes: Vec<SettingsChange>,
    /// The specification whose limits hold, as it was when the instance got it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<Spec>,
}

/// One change of the settings of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SettingsChange {
    pub at_ms: UnixMs,
    /// What became of it, without secrets: `maxmemory 2gb (was 1gb)`.
    pub what: String,
    /// Who asked for it.
    pub by: String,
}

/// A change that a client wants at the endpoint: part of a node's answer to `POLLUX STATE`. The agent asks the config servers
/// for it, and answers with `POLLUX SETTLED <number> [error]`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Wish {
    /// Counts them in the life of the process, from 1.
    pub number: u64,
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    #[serde(default)]
    pub users: Vec<ChangeUser>,
    /// The command, and whose it is.
    #[serde(default)]
    pub by: String,
}
