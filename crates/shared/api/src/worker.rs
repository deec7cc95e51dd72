//! What the agent of a host and its worker say to each other: lines of JSON, over standard input and output.
//!
//! ```text
//!   agent --WorkerOrders--> pollux transfer --dir DIR --JobOrder--> pollux transfer --job      a process for each job
//!         <--TransferReport--                         <--JobState--
//!         --JobOrder (a seed)-----------------------------------> pollux transfer --job
//! ```
//!
//! Each line is whole: any of these processes may be killed, and the next one is told everything again.

use std::path::PathBuf;

use base::{ClusterId, Incarnation, NodeId, ShardId};
use protocol::global::ChannelOrder;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::{ArchiveOrder, Seed, TransferJob, TransferTask};

/// Everything that the worker of a host is to do. It takes the place of what was said before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WorkerOrders {
    pub cluster: ClusterId,
    #[serde(default)]
    pub archives: Vec<NodeArchive>,
    #[serde(default)]
    pub jobs: Vec<TransferJob>,
    #[serde(default)]
    pub access: NodeAccess,
}

/// A node of the host whose log goes to an archive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeArchive {
    pub node: NodeId,
    pub shard: ShardId,
    /// The directory of the node.
    pub dir: PathBuf,
    pub order: ArchiveOrder,
}

/// Where the archives of an instance are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchivePlace {
    /// Empty: the directory of the host.
    pub store: String,
    /// The folder of the instance in the store.
    pub timeline: ShardId,
}

/// The order for `pollux transfer --channels`, which runs beside one master. It reports a list of `ChannelState` on each line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChannelWork {
    pub source: ChannelSource,
    pub order: ChannelOrder,
    /// `NodeProgress::stable` when the process began. The lag of a member that never answers counts from here.
    pub stable: u64,
}

/// The master whose log the channels read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChannelSource {
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// `ip:port`.
    pub address: String,
    pub access: NodeAccess,
    /// The directory of the node.
    pub dir: PathBuf,
    pub archive: Option<ArchivePlace>,
    /// The store that an empty name stands for.
    pub own_store: PathBuf,
}

/// By what nodes of the cluster know a process that writes keys back.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeAccess {
    pub secret: String,
    /// File with the identity of the agent. `None`: links are plain.
    pub credentials: Option<PathBuf>,
}

/// For logs: without the secret.
impl std::fmt::Debug for NodeAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeAccess").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

/// What one process does, and then ends. It tells a [`super::JobState`] a line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JobOrder {
    pub id: u64,
    pub cluster: ClusterId,
    /// The store that stands for an empty name: the directory of the host.
    pub own_store: PathBuf,
    #[serde(default)]
    pub access: NodeAccess,
    pub work: JobWork,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobWork {
    Task(TransferTask),
    /// Lays out the data of a node that has none. Answer: what is damaged or missing in the store, if it could not for that: to try again
    /// is of no use then.
    Seed {
        seed: Seed,
        /// The directory of the node, which is to have a log.
        dir: PathBuf,
        shard: ShardId,
        node: NodeId,
        incarnation: Incarnation,
    },
    /// Tests what one shard has of a backup that has just been made. Answer: [`super::Check`].
    Check {
        store: String,
        timeline: ShardId,
        shard: ShardId,
        id: String,
    },
}

/// How far the data is that a new node begins with.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SeedProgress {
    /// 0..=100.
    pub percent: u8,
    pub doing: String,
}
