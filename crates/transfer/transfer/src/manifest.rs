//! Descriptions in a store, as JSON: of images, backups, and what came of testing them.
//!
//! A manifest names everything that its backup needs, so that nothing else has to be found. It copies nothing.

use api::{Check, Description};
use base::{ClusterId, Position, ShardId, SlotSet, UnixMs};
use serde::{Deserialize, Serialize};

use crate::catalog::Leg;
use crate::names::{FileName, InstanceFolder, LogName, ShardFolder};
use crate::records::legs_of;
use crate::sum::Sum;

/// Of the manifests that are written. A reader refuses a newer one.
pub(crate) const FORMAT: u32 = 1;

/// `instance.json`: what is needed to create the instance again, and how long its archive is worth something.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct About {
    #[serde(flatten)]
    pub instance: Description,
    /// Nothing is kept for longer.
    #[serde(default)]
    pub kept_seconds: u64,
}

/// `<shard>/shard.json`: written again each day by the worker that keeps the archive of the shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Signature {
    /// When that was, by the clock of the host.
    pub seen_ms: UnixMs,
    /// The shard's time minus that of the host's clock, ms.
    pub lead_ms: i64,
    /// The log before this time was removed to make room on the disk. By the clock of the shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut_ms: Option<UnixMs>,
}

/// `image/<op>-<epoch>.json`: written after the image.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ImageNote {
    #[serde(flatten)]
    pub sum: Sum,
    /// When it was made, by the time of the shard; up to a second too early.
    pub at_ms: UnixMs,
    /// The shard's time minus the system's then, ms.
    #[serde(default)]
    pub lead_ms: i64,
    /// Memory that the data took; 0: not known.
    #[serde(default)]
    pub memory_bytes: u64,
    /// `None`: all.
    #[serde(default)]
    pub slots: Option<SlotSet>,
}

/// A file that a backup needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct NamedFile {
    /// In the folder of the shard.
    pub name: String,
    #[serde(flatten)]
    pub sum: Sum,
}

/// `backup/<id>.json`: the part of a backup that one shard has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub format: u32,
    pub id: String,
    pub cluster: ClusterId,
    pub timeline: ShardId,
    pub shard: ShardId,
    /// The instance as it was.
    pub instance: Description,
    /// The digests are those of the data after this op. Without a cut the backup ends here.
    pub position: Position,
    /// The time of the state that a restore brings back.
    pub at_ms: UnixMs,
    /// The OpID of the record with the digests. 0: there are none.
    pub digests_at: u64,
    /// An image, unless the log begins with the first op; then the log, up to the digests and the cut.
    pub files: Vec<NamedFile>,
    /// Where all shards of the backup end together. `None`: there is one shard, or each ends at its own `position`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<ShardCut>,
}

/// A cut in the log of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ShardCut {
    pub number: u64,
    /// The op of its mark.
    pub position: Position,
    /// The slots that the shard had then.
    pub slots: SlotSet,
}

impl Manifest {
    /// The last op of a restore.
    pub(crate) fn end(&self) -> Position {
        self.cut.as_ref().map_or(self.position, |cut| cut.position)
    }

    pub(crate) fn folder(&self) -> ShardFolder {
        let instance = InstanceFolder { cluster: self.cluster, timeline: self.timeline };
        instance.shard(self.shard)
    }

    /// Of all its files.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.sum.bytes).sum()
    }

    /// The files that it names and that are of ours.
    pub(crate) fn names(&self) -> impl Iterator<Item = FileName> {
        self.files.iter().filter_map(|file| file.name.parse().ok())
    }

    /// The image that it begins with.
    pub(crate) fn image(&self) -> Option<Position> {
        self.names().find_map(|name| match name {
            FileName::Image(position) => Some(position),
            _ => None,
        })
    }

    /// What of its log counts up to an op.
    pub(crate) fn legs(&self, end: u64) -> Vec<Leg> {
        let log = |file: &NamedFile| match file.name.parse() {
            Ok(FileName::Log(name)) => Some((name, file.sum.bytes)),
            _ => None,
        };
        let logs: Vec<(LogName, u64)> = self.files.iter().filter_map(log).collect();
        legs_of(self.image().map_or(0, |image| image.opid), &logs, end)
    }
}

/// `backup/<id>.check.json`
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct CheckNote {
    #[serde(flatten)]
    pub check: Check,
    /// Keys that the restored data had; 0: not known.
    #[serde(default)]
    pub keys: u64,
    /// The files that failed the test, by their names in the manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged_files: Vec<String>,
}
