//! Sums up the disk space that the next checkpoints of this host's nodes need. Nodes and archives read the sum from a file, and
//! leave that space free ([`machine::budget::disk`]).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::{NodeReport, ProcessState};
use base::NodeId;
use machine::budget::disk::{Claims, LogFiles, device, next_image_bytes};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::basics::directory::replace_unsynced;
use crate::basics::task::{OwnTask, tell};
use crate::nodes::damaged_data::DATA_DIR;

/// The shortest time between two versions of the file.
const PACE: Duration = Duration::from_millis(500);
/// The files of large nodes are looked at this often, because their logs grow while their data keeps its size.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A node with less data claims its size in memory.
const LARGE_BYTES: u64 = 16 << 20;
/// The smallest step of a node's claim.
const STEP_BYTES_MIN: u64 = 1 << 20;

/// The size of each node's data.
type Sizes = BTreeMap<NodeId, u64>;

/// Keeps the file up to date. A task writes it, because a disk that hangs may not delay reports and leases.
#[derive(Debug)]
pub(crate) struct DiskClaims {
    sizes: watch::Sender<Sizes>,
    _task: OwnTask,
}

impl DiskClaims {
    pub(crate) fn begin(nodes_dir: PathBuf) -> DiskClaims {
        let (sizes, watched) = watch::channel(Sizes::new());
        DiskClaims { sizes, _task: OwnTask::spawn(keep(nodes_dir, watched)) }
    }

    /// A node that restarts or is silent keeps its claim.
    pub(crate) fn note(&self, reports: &[NodeReport]) {
        let claim = |report: &NodeReport| {
            // A node without a disk claims nothing, and does not look at the disk.
            let disk = report.state.as_ref().map(|state| &state.disk);
            if disk.is_some_and(|disk| disk.is_volatile && disk.free_bytes == 0) {
                return None;
            }
            let usage = report.state.as_ref().and_then(|state| state.usage);
            let before = || self.sizes.borrow().get(&report.node).copied();
            Some((report.node, usage.map(|it| rounded(it.data_bytes)).or_else(before)?))
        };
        let present = reports.iter().filter(|report| report.process != ProcessState::Removed);
        tell(&self.sizes, present.filter_map(claim).collect());
    }
}

/// Rounds up by at most a sixteenth, so that the file changes seldom.
fn rounded(bytes: u64) -> u64 {
    bytes.max(1).next_multiple_of((bytes.next_power_of_two() / 32).max(STEP_BYTES_MIN))
}

async fn keep(nodes_dir: PathBuf, mut watched: watch::Receiver<Sizes>) {
    let mut has_large = false;
    loop {
        let patience = if has_large { LOOK_EVERY } else { Duration::MAX };
        if let Ok(Err(_)) = timeout(patience, watched.changed()).await {
            return;
        }
        let (nodes_dir, sizes) = (nodes_dir.clone(), watched.borrow_and_update().clone());
        has_large = sizes.values().any(|bytes| *bytes >= LARGE_BYTES);
        if let Ok(Err(error)) = spawn_blocking(move || write(&nodes_dir, &sizes)).await {
            tracing::debug!(%error, "the claims on the disk stay as they were");
            watched.mark_changed();
        }
        sleep(PACE).await;
    }
}

fn write(nodes_dir: &Path, sizes: &Sizes) -> io::Result<()> {
    let on_disk = |(node, &bytes): (&NodeId, &u64)| {
        let dir = nodes_dir.join(node.to_string());
        let files = if bytes < LARGE_BYTES {
            LogFiles::default()
        } else {
            LogFiles::read(&dir.join(DATA_DIR))
        };
        Some((device(&dir)?, rounded(next_image_bytes(bytes, files.newest_bytes, files.log_bytes))))
    };
    let (claims, file) = (Claims::sum(sizes.iter().filter_map(on_disk)), Claims::file(nodes_dir));
    if Claims::read(&file) == claims {
        return Ok(());
    }
    replace_unsynced(&file, claims.to_string().as_bytes())
}

#[cfg(test)]
mod tests {
    use machine::budget::disk::Claim;

    use super::*;

    #[test]
    fn the_file_has_the_sum_of_the_nodes_that_are_on_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let nodes_dir = dir.path().join("nodes");
        for node in ["node-1", "node-2"] {
            std::fs::create_dir_all(nodes_dir.join(node)).unwrap();
        }
        let sizes = [(1, 0), (2, 97 << 20), (3, 1 << 30)];
        write(&nodes_dir, &sizes.map(|(id, bytes)| (NodeId(id), rounded(bytes))).into()).unwrap();
        let claim = Claims::read(&Claims::file(&nodes_dir)).on(device(dir.path()).unwrap());
        assert_eq!(claim, Some(Claim { nodes: 2, bytes: 101 << 20, largest_bytes: 100 << 20 }));

        let log = nodes_dir.join("node-2").join(DATA_DIR);
        std::fs::create_dir(&log).unwrap();
        let image = std::fs::File::create(log.join(format!("checkpoint-{:020}-1.rdb", 7))).unwrap();
        image.set_len(8 << 20).unwrap();
        write(&nodes_dir, &[(NodeId(2), 100 << 20)].into()).unwrap();
        let claim = Claims::read(&Claims::file(&nodes_dir)).on(device(dir.path()).unwrap());
        assert_eq!(claim.unwrap().bytes, 10 << 20, "the data compresses");
    }
}
