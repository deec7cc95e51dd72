//! Whether data may be restored in memory beside the nodes of this host.

use std::fs;
use std::path::Path;

/// Stays free for others (bytes).
const SPARE_BYTES: u64 = 256 << 20;

/// Whether there is room for data of this size, and a tenth more.
pub(crate) fn has_room(bytes: u64) -> bool {
    let needed = bytes.saturating_add(bytes / 10).saturating_add(SPARE_BYTES);
    available_bytes().is_none_or(|available| available >= needed)
}

/// Memory that can be had without taking it from others; `None`: the system does not tell.
fn available_bytes() -> Option<u64> {
    available_in(|path| fs::read_to_string(path).unwrap_or_default())
}

/// The same with the files that `read` returns: the least of the system, the control group of this process, and each group above it.
fn available_in(read: impl Fn(&Path) -> String) -> Option<u64> {
    let of_system = number(&read(Path::new("/proc/meminfo")), "MemAvailable:").map(|kib| kib << 10);
    let mut least = of_system;
    // `0::/system.slice/pollux.service`, or in version 1 `4:memory:/system.slice/pollux.service`
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(own)) = (fields.next(), fields.next()) else { continue };
        let (root, [max, used], inactive) = match controllers {
            "" => ("/sys/fs/cgroup", ["memory.max", "memory.current"], "inactive_file "),
            _ if controllers.split(',').any(|name| name == "memory") => (
                "/sys/fs/cgroup/memory",
                ["memory.limit_in_bytes", "memory.usage_in_bytes"],
                "total_inactive_file ",
            ),
            _ => continue,
        };
        for group in Path::new(own.trim_start_matches('/')).ancestors() {
            let text = |name: &str| read(&Path::new(root).join(group).join(name));
            let [max, used] = [max, used].map(|name| text(name).trim().parse::<u64>().ok());
            let files = number(&text("memory.stat"), inactive).unwrap_or(0);
            let free =
                max.zip(used).map(|(max, used)| max.saturating_sub(used.saturating_sub(files)));
            least = least.into_iter().chain(free).min();
        }
    }
    least
}

/// `MemAvailable:     1234 kB`, `inactive_file 5678`
fn number(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_that_no_machine_has_room_for() {
        assert_eq!(number("MemTotal: 9 kB\nMemAvailable:\t  12 kB\n", "MemAvailable:"), Some(12));
        assert_eq!(number("anon 9\ninactive_file 12\n", "inactive_file "), Some(12));
        assert!(!has_room(u64::MAX));
    }

    #[test]
    fn the_tightest_control_group_above_the_process_counts() {
        let files = [
            ("/proc/meminfo", "MemAvailable: 100 kB"),
            ("/sys/fs/cgroup/a/b/memory.max", "max"),
            ("/sys/fs/cgroup/a/b/memory.current", "10"),
            ("/sys/fs/cgroup/a/memory.max", "900"),
            ("/sys/fs/cgroup/a/memory.current", "500"),
            ("/sys/fs/cgroup/a/memory.stat", "inactive_file 100"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "70"),
            ("/sys/fs/cgroup/memory/memory.usage_in_bytes", "30"),
        ];
        for (own, expect) in [("0::/a/b", 500), ("0::/c", 102_400), ("3:cpu:/a\n4:memory:/d", 40)] {
            let read = |path: &Path| {
                let mut all = files.into_iter().chain([("/proc/self/cgroup", own)]);
                all.find(|(name, _)| Path::new(name) == path).map_or("", |it| it.1).to_owned()
            };
            assert_eq!(available_in(read), Some(expect), "{own}");
        }
    }
}
