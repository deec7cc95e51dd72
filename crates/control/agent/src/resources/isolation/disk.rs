//! Whether Linux shares a disk by the weights of control groups.
//!
//! `io.weight` counts only where `io.cost.qos` enables the cost model, and `io.bfq.weight` only with the scheduler bfq
//! (Linux, admin-guide/cgroup-v2.rst and block/bfq-iosched.rst).

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

/// Why the disk under `dir` is not shared by weights. `None`: it is.
pub(super) fn why_unshared(dir: &Path) -> Option<String> {
    let device = fs::metadata(dir).map_or(0, |found| found.dev());
    let folder = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    why(Path::new(&folder), &read(&Path::new(machine::GROUPS).join("io.cost.qos")))
}

/// `device`: its folder in sysfs.
fn why(device: &Path, cost_models: &str) -> Option<String> {
    let Ok(mut disk) = device.canonicalize() else {
        return Some("the data is on no known block device".to_owned());
    };
    if disk.join("partition").exists() {
        disk.pop();
    }
    // A logical volume or a RAID leaves the scheduling to the disks below.
    let below = fs::read_dir(disk.join("slaves")).into_iter().flatten().flatten();
    let below: Vec<PathBuf> = below.map(|entry| entry.path()).collect();
    if !below.is_empty() {
        return below.iter().find_map(|device| why(device, cost_models));
    }
    let enabled = format!("{} enable=1", read(&disk.join("dev")).trim());
    let is_shared = read(&disk.join("queue/scheduler")).contains("[bfq]")
        || cost_models.lines().any(|line| line.starts_with(&enabled));
    let name = disk.file_name().unwrap_or_default().display();
    (!is_shared).then(|| format!("{name} has neither the scheduler bfq nor io.cost"))
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_need_bfq_or_a_cost_model() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| {
            let file = dir.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        };
        write("vda/dev", "254:0\n");
        write("vda/vda1/partition", "1\n");
        write("vda/queue/scheduler", "[mq-deadline] bfq none\n");
        let partition = dir.path().join("vda/vda1");
        let missing = why(&partition, "254:0 enable=0 ctrl=auto\n8:0 enable=1 ctrl=auto\n");
        assert_eq!(missing.unwrap(), "vda has neither the scheduler bfq nor io.cost");
        assert_eq!(why(&partition, "254:0 enable=1 ctrl=auto\n"), None);
        write("vda/queue/scheduler", "mq-deadline [bfq] none\n");
        assert_eq!(why(&partition, ""), None);
        assert!(why(&dir.path().join("missing"), "").is_some());
    }
}
