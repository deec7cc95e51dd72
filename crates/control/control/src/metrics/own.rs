//! What this config server measures of itself.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use base::number::parse_proc_bytes;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::consensus::Consensus;

/// Directories within that of a config server are not deeper.
const DEPTH: usize = 3;

/// By the names of `base::metric`, together with what was counted elsewhere. What cannot be read is left out. Nothing here waits for a disk.
pub(super) fn measure(counted: [(&str, u64); 2], consensus: &Consensus) -> BTreeMap<String, u64> {
    let servers = consensus.servers();
    let numbers = [
        ("is_leader", Some(u64::from(servers.leader == Some(servers.own_id)))),
        ("commits", Some(consensus.state().revision)),
        ("cpu_us", Some(cpu_us())),
        ("memory_resident_bytes", resident_bytes()),
        ("open_files", fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64)),
        ("open_files_limit", getrlimit(Resource::Nofile).current),
    ];
    let known = numbers.into_iter().filter_map(|(name, number)| Some((name, number?)));
    known.chain(counted).map(|(name, number)| (name.to_owned(), number)).collect()
}

/// Of all threads of this process.
fn cpu_us() -> u64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let part = |number: i64, us: u64| u64::try_from(number).unwrap_or(0).saturating_mul(us);
    part(time.tv_sec, 1_000_000) + part(time.tv_nsec, 1) / 1_000
}

fn resident_bytes() -> Option<u64> {
    parse_proc_bytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Bytes of all files of a config server.
pub(super) fn size(dir: &Path) -> u64 {
    size_within(dir, DEPTH)
}

fn size_within(dir: &Path, depth: usize) -> u64 {
    let Ok(files) = fs::read_dir(dir) else { return 0 };
    let of_file = |file: fs::DirEntry| match file.metadata() {
        Ok(about) if about.is_dir() && depth > 1 => size_within(&file.path(), depth - 1),
        Ok(about) if about.is_file() => about.len(),
        Ok(_) | Err(_) => 0,
    };
    files.flatten().map(of_file).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_knows_what_it_takes() {
        assert!(cpu_us() > 0 && resident_bytes() > Some(1 << 20));
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("metrics")).expect("created");
        for name in ["a", "metrics/b"] {
            fs::write(dir.path().join(name), "1234").expect("written");
        }
        assert_eq!((size(dir.path()), size_within(dir.path(), 1)), (8, 4));
    }
}
