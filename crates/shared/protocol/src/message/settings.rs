//! The parameters and users that are sent to a node, and the changes that the node's clients request.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Reservation;

/// The argument of `POLLUX SETTINGS` for a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeSettings {
    pub instance: String,
    pub params: BTreeMap<String, String>,
    /// The rules of each user, by name.
    pub users: BTreeMap<String, String>,
    /// Where clients reach the master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<SocketAddr>,
    /// The nodes of the shard that are in another zone than this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remote_nodes: Vec<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<Reservation>,
    /// The features without a parameter that the node may use.
    #[serde(default)]
    pub capabilities: crate::Capabilities,
}

/// A change of settings that a client has requested. The node reports the request in `POLLUX STATE`. The agent forwards it to
/// the config servers, and answers with `POLLUX SETTLED <number> [error]`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangeRequest {
    /// Counts the requests of this process, from 1.
    pub number: u64,
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    #[serde(default)]
    pub users: Vec<ChangeUser>,
    /// The command, its user and its client.
    #[serde(default)]
    pub by: String,
}

/// A change to one user of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeUser {
    pub name: String,
    /// Rules of ACL SETUSER, added to those that the user has. `None`: the user is removed.
    #[serde(default)]
    pub rules: Option<Vec<String>>,
}
