//! Writes that a node has set aside outlive the node.
//!
//! ```text
//!   nodes/NODE/binlog/discarded-4.binlog  --+
//!   nodes/NODE/set-aside-17.resp          --+-- the node is removed -->  set-aside/INSTANCE/NODE/
//! ```
//!
//! These writes were acknowledged, and no other node has them. The files stay for `log-retention-seconds` after the move, or until
//! their instance is deleted for good.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use api::{HostOrders, NodeOrder, is_instance_name};
use base::{NodeId, UnixMs};
use protocol::parameters::Values;

use crate::basics::directory::create_private;
use crate::nodes::damaged_data::{ASIDE_DIR, DATA_DIR, is_discarded, keep_discarded};

/// In the directory of the host.
const KEPT_DIR: &str = "set-aside";
/// Beside the files of a node: when they are removed, unix ms.
const UNTIL_FILE: &str = "keep-until";
const TIDY_EVERY_MS: u64 = 5_000;

/// Moves the files with writes that were set aside out of the directory of a node. `order`: the last one that named its instance.
/// Can be repeated after a crash.
pub(crate) fn keep(host_dir: &Path, dir: &Path, order: &NodeOrder, now: UnixMs) -> io::Result<()> {
    let mut logs = Vec::new();
    for log in [DATA_DIR, ASIDE_DIR].map(|name| dir.join(name)) {
        if names(&log)?.iter().any(|name| is_discarded(name)) {
            logs.push(log);
        }
    }
    let mut values = names(dir)?;
    values.retain(|name| name.starts_with("set-aside-"));
    if logs.is_empty() && values.is_empty() {
        return Ok(());
    }
    // The data of a restore in place has a temporary name that users cannot choose.
    if !is_instance_name(&order.instance) {
        return Ok(());
    }
    let kept = host_dir.join(KEPT_DIR).join(&order.instance).join(order.node.to_string());
    create_private(&kept)?;
    let seconds: u64 = Values::with(&order.params).0.number("log-retention-seconds");
    let until = now.0.saturating_add(seconds.saturating_mul(1000));
    base::file::replace(&kept.join(UNTIL_FILE), until.to_string().as_bytes())?;
    // The new directories must be on the disk before the files leave the old ones.
    for parent in kept.ancestors().skip(1).take(3) {
        File::open(parent)?.sync_all()?;
    }
    for name in values {
        fs::rename(dir.join(&name), kept.join(&name))?;
    }
    for log in logs {
        keep_discarded(&log, &kept)?;
    }
    tracing::warn!(node = %order.node, path = %kept.display(), "writes that were set aside are kept");
    File::open(&kept)?.sync_all()
}

/// The entries of a directory. A missing directory has none.
fn names(dir: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(dir) {
        Ok(entries) => {
            entries.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect()
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Removes the files that [`keep`] has moved, when their time is over.
#[derive(Debug)]
pub(crate) struct KeptWrites {
    dir: PathBuf,
    tidied_at: UnixMs,
    /// The instances that had files at the last look.
    pub(crate) instances: BTreeSet<String>,
}

impl KeptWrites {
    pub(crate) fn new(host_dir: &Path) -> KeptWrites {
        KeptWrites {
            dir: host_dir.join(KEPT_DIR),
            tidied_at: UnixMs(0),
            instances: BTreeSet::new(),
        }
    }

    /// Looks at the files once in a few seconds.
    pub(crate) fn tidy(&mut self, orders: &HostOrders, now: UnixMs) {
        if self.tidied_at.0.abs_diff(now.0) < TIDY_EVERY_MS {
            return;
        }
        self.tidied_at = now;
        if let Err(error) = self.remove_old(orders, now) {
            tracing::warn!(%error, path = %self.dir.display(), "old files were not removed");
        }
    }

    fn remove_old(&mut self, orders: &HostOrders, now: UnixMs) -> io::Result<()> {
        self.instances.clear();
        for instance in names(&self.dir)?.into_iter().filter(|name| is_instance_name(name)) {
            let is_unnamed = orders.gone_instances.contains(&instance)
                || orders.instances.as_ref().is_some_and(|all| !all.contains(&instance));
            let parent = self.dir.join(&instance);
            for node in names(&parent)?.iter().filter_map(|name| name.parse::<NodeId>().ok()) {
                // Config servers with an older state may not know the instance of such a node.
                let is_unknown =
                    orders.unknown_nodes.is_some_and(|it| (it.0..=it.1).contains(&node));
                let dir = parent.join(node.to_string());
                let until = fs::read_to_string(dir.join(UNTIL_FILE)).ok();
                let until = until.and_then(|text| text.trim().parse::<u64>().ok());
                if is_unnamed && !is_unknown || until.is_some_and(|until| until < now.0) {
                    fs::remove_dir_all(&dir)?;
                    tracing::info!(path = %dir.display(), "writes that were set aside are removed");
                }
            }
            // This fails while the directory has files.
            self.instances.extend(fs::remove_dir(&parent).err().map(|_| instance));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::Role;
    use base::ClusterId;

    use super::*;

    #[test]
    fn writes_outlive_their_node_until_they_are_old_or_their_instance_is_gone() {
        for (instances, unknown, now, stay) in [
            (Some("shop"), false, 69_000, true),
            (None, false, 69_000, true),
            (Some("other"), true, 69_000, true),
            (Some("other"), false, 69_000, false),
            (Some("shop"), false, 71_000, false),
        ] {
            let host = tempfile::tempdir().unwrap();
            let (host, node) = (host.path(), NodeId(1));
            let dir = host.join("nodes/node-1");
            for name in [
                "binlog/discarded-4.binlog",
                "binlog/MANIFEST",
                "binlog.damaged/discarded-4.binlog",
                "set-aside-17.resp",
            ] {
                fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
                fs::write(dir.join(name), name).unwrap();
            }
            let params = [("log-retention-seconds".to_owned(), "60".to_owned())].into();
            let bare = NodeOrder::bare(node, Role::Removed);
            let order = NodeOrder { instance: "shop".into(), params, ..bare };
            for _ in 0..2 {
                keep(host, &dir, &order, UnixMs(10_000)).unwrap();
            }
            let mut found = names(&host.join("set-aside/shop/node-1")).unwrap();
            found.sort();
            let files =
                ["discarded-4.1.binlog", "discarded-4.binlog", UNTIL_FILE, "set-aside-17.resp"];
            assert_eq!(found, files);
            let orders = HostOrders {
                instances: instances.map(|name| [name.to_owned()].into()),
                unknown_nodes: unknown.then_some((node, node)),
                ..HostOrders::new(ClusterId(1), 1)
            };
            KeptWrites::new(host).tidy(&orders, UnixMs(now));
            assert_eq!(host.join("set-aside/shop").exists(), stay, "{instances:?} {unknown} {now}");
        }
    }
}
