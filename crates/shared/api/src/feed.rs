//! Change feeds of an instance, and their consumer groups.

use base::{Position, UnixMs};
use protocol::feeds::ArchiveWant;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ArchivePlace, TargetNode};

/// Body of `POST /v1/instances/{name}/feeds`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateFeed {
    /// 1 to 64 letters, digits, `-`, `_` or `.`.
    pub name: String,
    /// Patterns of keys, such as `user:*`. Empty: all keys.
    #[serde(default)]
    pub patterns: Vec<String>,
    /// The feed begins at this time in the past. Absent: now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<UnixMs>,
    /// A reader that begins at the ID `0` gets the keys of that moment first, and then the changes.
    #[serde(default)]
    pub snapshot: bool,
}

/// A change feed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FeedStatus {
    pub name: String,
    /// The stream that clients read.
    pub key: String,
    pub patterns: Vec<String>,
    /// The feed has the changes from this time on. 0: all changes that the log has.
    pub since_ms: UnixMs,
    /// A reader that begins at the ID `0` gets the keys of that moment first.
    #[serde(default)]
    pub snapshot: bool,
    pub groups: Vec<FeedGroupStatus>,
    /// Says that groups may be missing from the list, or that a process has not applied the change yet.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A consumer group of a feed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FeedGroupStatus {
    pub name: String,
    /// The group has acknowledged all entries up to this ID.
    pub position: String,
    /// Consumers that have asked for entries in the last minutes.
    pub consumers: u64,
    /// Entries that are delivered and not acknowledged.
    pub pending: u64,
    /// The age of the oldest change that the group has not acknowledged. 0: there is no such change.
    pub lag_ms: u64,
    /// Why the group cannot read on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Why the group loses its position soon, unless it reads on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub risk: Option<String>,
}

/// The task to send records from an archive to the master that wants them for a feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SendLog {
    pub place: ArchivePlace,
    pub want: ArchiveWant,
    /// Of a shard that is gone: an op that the archive's history must have. Otherwise the master checks the history.
    pub end: Option<Position>,
    pub node: TargetNode,
    /// No archive has the records, and the worker only tells the master so.
    pub is_missing: bool,
}
