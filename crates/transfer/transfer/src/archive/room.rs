//! The archive looks at its disk before each write, and gives way to the nodes ([`machine::budget::disk`]).

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::NodeId;
use base::number::parse_memory;
use base::text::size;
use machine::budget::disk::{Budget, Claims, LogFiles};

use super::Archiver;
use crate::LOG_DIRECTORY;
use crate::catalog::Catalog;
use crate::error::TransferError;
use crate::instances;
use crate::retention::shortage::{Cut, Steps, StoreDisk, restorable_ops};
use crate::store::Use;

/// An archive that has written this much below the mark counts as growing.
const GROWTH_BYTES: u64 = 16 << 20;
/// The offer of an archive counts for this long. Each look renews it.
const OFFER_TIME: Duration = Duration::from_secs(15);
/// When a disk fills suddenly, the nodes get this long to remove their spare files before the archive gives up anything.
const NODES_FIRST: Duration = Duration::from_secs(2);
/// On a short disk the window is cut at images, into about this many parts.
const PARTS_OF_WINDOW: u64 = 4;

/// What each archive of a host could free. The largest archives give way first, so a busy instance does not cost a quiet neighbour its
/// window.
#[derive(Clone, Debug, Default)]
pub(super) struct Offers(Arc<Mutex<BTreeMap<NodeId, Offer>>>);

#[derive(Debug)]
struct Offer {
    device: u64,
    bytes: u64,
    at: Instant,
}

impl Offers {
    /// Renews the offer of one archive. Returns the sum of the other offers on its disk, or `None` if a much larger archive goes first.
    fn make(&self, node: NodeId, device: u64, bytes: u64) -> Option<u64> {
        let mut offers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        offers.retain(|other, offer| *other != node && offer.at.elapsed() < OFFER_TIME);
        let others = offers.values().filter(|it| it.device == device).map(|it| it.bytes);
        let sum = others.clone().all(|other| other / 2 <= bytes).then(|| others.sum());
        offers.insert(node, Offer { device, bytes, at: Instant::now() });
        sum
    }
}

/// What the archive knows of its disk.
#[derive(Debug, Default)]
pub(super) struct DiskUse {
    /// As of the last look, if the disk limits the archive.
    pub(super) short: Option<StoreDisk>,
    /// Bytes that were written below the mark since the last cut.
    overdrawn_bytes: u64,
    /// Since when the nodes lack room for their checkpoints.
    lacks_since: Option<Instant>,
    /// Since the disk became short.
    pub(super) removed_backups: usize,
}

impl DiskUse {
    /// Whether the archive waits for the nodes to make room.
    pub(super) fn awaits_nodes(&self) -> bool {
        self.lacks_since.is_some_and(|since| since.elapsed() < NODES_FIRST)
    }
}

impl Archiver {
    /// Removes what must go so that `bytes` can be written. Fails if they would take the space of the nodes' checkpoints.
    pub(super) fn make_room(&mut self, bytes: u64) -> Result<(), TransferError> {
        let Some((mut disk, device)) = self.look_at_disk()? else { return Ok(()) };
        let own_bytes = self.listing.catalog.bytes().saturating_add(bytes);
        if disk.free_bytes >= disk.mark().saturating_mul(2).saturating_add(own_bytes) {
            self.disk = DiskUse::default();
            return Ok(());
        }
        let is_below = |disk: &StoreDisk, mark: u64| disk.free_bytes < mark.saturating_add(bytes);
        if is_below(&disk, disk.mark()) && disk.budget.is_some() {
            disk.free_bytes += self.nodes_dir().map_or(0, |dir| passing_bytes(dir, device));
        }
        self.disk.overdrawn_bytes =
            if is_below(&disk, disk.mark()) { self.disk.overdrawn_bytes + bytes } else { 0 };
        let is_due = self.disk.overdrawn_bytes >= GROWTH_BYTES || is_below(&disk, disk.idle_mark());
        self.disk.lacks_since =
            (disk.lack(0) > 0).then(|| self.disk.lacks_since.unwrap_or_else(Instant::now));
        let is_due = is_due && !self.disk.awaits_nodes();
        let siblings = if disk.distress() > 0 { self.siblings() } else { Vec::new() };
        let steps = Steps::of(&self.listing.catalog, &siblings, disk);
        // A restore that is reading this archive keeps all of it.
        let turn = self.store.lock(&self.listing.folder.to_string(), Use::Removing);
        let is_due = is_due && turn.is_some();
        let removable = if turn.is_some() { steps.removable_bytes() } else { 0 };
        let others = self.uploads.offers.make(self.node, device, removable);
        if let Some(cut) = others.filter(|_| is_due).and_then(|others| steps.cut(bytes, others)) {
            let freed = self.give_up(cut);
            self.uploads.offers.make(self.node, device, removable.saturating_sub(freed));
            disk.free_bytes += freed;
        }
        self.disk.short = Some(disk);
        match disk.lack(bytes) {
            lack if lack > 0 && bytes > 0 => Err(TransferError::Refused(format!(
                "the disk of {} has no room: the nodes need {} for their checkpoints. Free some space, or choose another store",
                self.store.name(),
                size(disk.budget.map_or(0, |it| it.floor()) as f64),
            ))),
            _ => Ok(()),
        }
    }

    /// An archive that has given up its newest log, or has stopped for the nodes, goes on at a newer image. The window begins there.
    pub(super) fn begin_window_after_hole(&mut self) {
        if self.disk.short.is_some() && self.cut_at().is_some() {
            let newest = self.listing.catalog.line().spans().last().map(|span| span.from.at_ms);
            self.cut_at = self.cut_at().max(newest);
        }
    }

    /// Whether an image is due because the disk is short: only an image lets the log before it go.
    pub(super) fn needs_image_for_room(&self, log_bytes: u64, image_bytes: u64) -> bool {
        self.disk.short.is_some_and(|disk| {
            let capacity =
                (self.listing.catalog.bytes() + disk.free_bytes).saturating_sub(disk.mark());
            log_bytes > image_bytes.max(capacity / PARTS_OF_WINDOW)
        })
    }

    /// The archives of the other shards in this store. An archive that cannot be read vouches for no backup.
    fn siblings(&self) -> Vec<Catalog> {
        let own = self.listing.folder;
        let all = instances::shards(&self.store, own.instance).unwrap_or_default();
        all.into_iter().filter(|it| it.folder != own).map(|it| it.catalog).collect()
    }

    fn nodes_dir(&self) -> Option<&Path> {
        self.log.path().ancestors().nth(2)
    }

    /// The disk and its device number. `None`: the store is a bucket.
    fn look_at_disk(&self) -> Result<Option<(StoreDisk, u64)>, TransferError> {
        let Some(room) = self.store.room()? else { return Ok(None) };
        let claim =
            self.nodes_dir().and_then(|dir| Claims::read(&Claims::file(dir)).on(room.device));
        let budget = claim.map(|claim| Budget { low_bytes: self.low_bytes(), claim });
        let disk = StoreDisk { free_bytes: room.free_bytes, total_bytes: room.total_bytes, budget };
        Ok(Some((disk, room.device)))
    }

    fn low_bytes(&self) -> u64 {
        const NAME: &str = "disk-low-bytes";
        let default = protocol::parameters::find(NAME.as_bytes()).map(|row| row.default);
        let set = self.order.instance.params.get(NAME).map(String::as_str);
        set.or(default).and_then(parse_memory).unwrap_or(0)
    }

    /// Removes the files of a cut, and returns their bytes.
    fn give_up(&mut self, Cut { files, window, ends_log }: Cut) -> u64 {
        let catalog = &self.listing.catalog;
        let (bytes, backups) = (catalog.bytes(), catalog.backups.len());
        let ops = restorable_ops(catalog);
        if let Some((file, error)) = self.remove(files, true, self.looked_at) {
            tracing::debug!(shard = %self.shard, "archive: {file} stays: {error}");
        }
        let is_shorter = restorable_ops(&self.listing.catalog) < ops;
        self.cut_at = self.cut_at().max(window.filter(|_| is_shorter));
        self.reached_back_to = None;
        if ends_log {
            (self.place, self.whole_at, self.is_at_rest) = (None, None, false);
        }
        let catalog = &self.listing.catalog;
        self.disk.overdrawn_bytes = 0;
        self.disk.removed_backups += backups - catalog.backups.len();
        self.sums.retain(|name, _| catalog.logs.contains_key(name));
        bytes - catalog.bytes()
    }
}

/// The bytes that count as free: running checkpoints use the space that is reserved for them, and nodes give up older checkpoints.
fn passing_bytes(nodes_dir: &Path, device: u64) -> u64 {
    let nodes = fs::read_dir(nodes_dir).into_iter().flatten().flatten();
    let logs = nodes.map(|node| node.path().join(LOG_DIRECTORY));
    let logs = logs.filter(|log| machine::budget::disk::device(log) == Some(device));
    logs.map(|log| LogFiles::read(&log).passing_bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;

    #[test]
    fn nothing_is_removed_while_a_restore_reads_the_shard() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        store.put("a/file", b"").unwrap();
        let restores = [store.lock("a", Use::Reading), store.lock("a", Use::Reading)];
        assert!(restores.iter().all(Option::is_some));
        assert!(store.lock("a", Use::Removing).is_none());
        assert!(store.lock("b", Use::Removing).is_some(), "another shard");
        drop(restores);
        assert!(store.lock("a", Use::Removing).is_some());
    }

    #[test]
    fn the_largest_archives_of_a_disk_give_way_first() {
        let offers = Offers::default();
        assert_eq!(offers.make(NodeId(1), 7, 1000), Some(0));
        assert_eq!(offers.make(NodeId(2), 7, 10), None);
        assert_eq!(offers.make(NodeId(3), 8, 10), Some(0), "another disk");
        assert_eq!(offers.make(NodeId(1), 7, 15), Some(10));
        assert_eq!(offers.make(NodeId(2), 7, 10), Some(15));
    }
}
