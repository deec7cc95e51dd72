//! The memory and cores that Pollux may use on this host.
//!
//! /proc describes the whole machine. The limits of a container or a systemd unit are in its control groups, of version 1 or 2.
//! Each call reads the files again, because limits can change while a container runs.

pub mod budget;

use std::path::{Path, PathBuf};
use std::{env, fs};

use base::number::parse_proc_bytes;

/// Where Linux systems mount the control groups.
pub const GROUPS: &str = "/sys/fs/cgroup";
/// Begins the name of the group that an agent makes for an instance. Such a group does not limit the host.
pub const INSTANCE_GROUP: &str = "instance-";
/// The control group of the worker, which archives all logs. Its limits are not the host's limits.
pub const WORKER_GROUP: &str = "transfer-worker";
/// The group of the agent and of a config server.
pub const AGENT_GROUP: &str = "agent";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Memory {
    pub total_bytes: u64,
    /// Includes cached files, which Linux gives up before it kills a process.
    pub available_bytes: u64,
}

impl Memory {
    fn min(self, other: Memory) -> Memory {
        Memory {
            total_bytes: self.total_bytes.min(other.total_bytes),
            available_bytes: self.available_bytes.min(other.available_bytes),
        }
    }
}

/// The part of the machine's CPUs that a container or a unit has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CpuShare {
    /// Rounded up.
    pub cores: u64,
    /// The CPU time of all processes that share these cores. `None`: the group does not count CPU time.
    pub used_us: Option<u64>,
}

/// The memory under the tightest limit. `None`: there is no /proc.
pub fn memory() -> Option<Memory> {
    Files(&read).memory()
}

/// As [`memory`], and also under the bound that the agent has given the group of this process.
pub fn own_memory() -> Option<Memory> {
    let (files, host) = (Files(&read), memory()?);
    Some(own_group().and_then(|group| files.memory_of(&group)).map_or(host, |it| it.min(host)))
}

/// The folder of this process's group of version 2.
fn own_group() -> Option<PathBuf> {
    let membership = read(Path::new("/proc/self/cgroup"));
    Some(Path::new(GROUPS).join(membership.lines().find_map(|it| it.strip_prefix("0::/"))?))
}

/// How many processes Linux has killed for lack of memory: in the unit or the container, or else on the machine.
pub fn oom_kills() -> Option<u64> {
    Files(&read).oom_kills()
}

/// The folder of the group of an instance, if the caller is the worker of an agent that has such groups.
pub fn group_of_instance(name: &str) -> Option<PathBuf> {
    let own = own_group()?;
    own.ends_with(WORKER_GROUP).then(|| own.with_file_name(format!("{INSTANCE_GROUP}{name}")))
}

/// `None`: Pollux may use all `machine_cores`.
pub fn cpu_share(machine_cores: u64) -> Option<CpuShare> {
    Files(&read).cpu_share(machine_cores, is_container())
}

/// Whether this process runs in a container, whose address users often cannot reach.
pub fn is_container() -> bool {
    is_own_container()
        || ["/.dockerenv", "/run/.containerenv"].iter().any(|mark| Path::new(mark).exists())
}

/// Whether this process runs in a pod, or in a container whose first process is Pollux.
pub fn is_own_container() -> bool {
    env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        || read(Path::new("/proc/1/comm")).starts_with("pollux")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Reads the files of the system. A missing file is empty.
struct Files<'a>(&'a dyn Fn(&Path) -> String);

impl Files<'_> {
    fn memory(&self) -> Option<Memory> {
        let meminfo = self.0(Path::new("/proc/meminfo"));
        let machine = Memory {
            total_bytes: parse_proc_bytes(&meminfo, "MemTotal:")?,
            available_bytes: parse_proc_bytes(&meminfo, "MemAvailable:")?,
        };
        let groups = self.groups("memory").into_iter();
        Some(groups.filter_map(|group| self.memory_of(&group)).fold(machine, Memory::min))
    }

    fn memory_of(&self, group: &Path) -> Option<Memory> {
        let number = |name: &str| self.number(&group.join(name));
        let stat = self.0(&group.join("memory.stat"));
        // Above `memory.high` Linux stalls the processes.
        let limits = ["memory.max", "memory.high", "memory.limit_in_bytes"].map(number);
        let of_parents = field(&stat, "hierarchical_memory_limit");
        let total_bytes = limits.into_iter().flatten().chain(of_parents).min()?;
        let used = number("memory.current").or_else(|| number("memory.usage_in_bytes"))?;
        // In version 1 only the fields `total_...` include the groups below.
        let cached = ["inactive_file", "active_file", "slab_reclaimable"]
            .map(|name| field(&stat, &format!("total_{name}")).or_else(|| field(&stat, name)));
        let needed = used.saturating_sub(cached.into_iter().flatten().sum());
        Some(Memory { total_bytes, available_bytes: total_bytes.saturating_sub(needed) })
    }

    /// In version 2, `memory.events` includes the groups below.
    fn oom_kills(&self) -> Option<u64> {
        let groups = self.groups("memory").into_iter().filter(|it| !it.ends_with(AGENT_GROUP));
        let files =
            groups.flat_map(|it| ["memory.events", "memory.oom_control"].map(|name| it.join(name)));
        files.chain(["/proc/vmstat".into()]).find_map(|file| field(&self.0(&file), "oom_kill"))
    }

    fn cpu_share(&self, machine_cores: u64, is_container: bool) -> Option<CpuShare> {
        let groups = self.groups("cpu");
        let with_quota = groups.iter().filter_map(|group| {
            Some(CpuShare { cores: self.quota(group)?, used_us: self.used_us(group) })
        });
        // The highest group that a container sees is the group of that container.
        let pinned = self.allowed_cores().filter(|_| is_container).map(|cores| CpuShare {
            cores,
            used_us: groups.iter().rev().find_map(|group| self.used_us(group)),
        });
        with_quota.chain(pinned).filter(|it| it.cores < machine_cores).min_by_key(|it| it.cores)
    }

    fn quota(&self, group: &Path) -> Option<u64> {
        let text =
            ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|it| self.0(&group.join(it)));
        let mut numbers = text.iter().flat_map(|it| it.split_whitespace()).map(str::parse::<u64>);
        let (quota, period) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
        Some(quota.div_ceil(period.max(1)))
    }

    fn used_us(&self, group: &Path) -> Option<u64> {
        field(&self.0(&group.join("cpu.stat")), "usage_usec").or_else(|| {
            let path = group.strip_prefix(Path::new(GROUPS).join("cpu")).ok()?;
            let file = Path::new(GROUPS).join("cpuacct").join(path).join("cpuacct.usage");
            Some(self.number(&file)? / 1000)
        })
    }

    /// Counts the bits of a mask such as `ff,0000000f`.
    fn allowed_cores(&self) -> Option<u64> {
        let status = self.0(Path::new("/proc/self/status"));
        let mask = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
        Some(mask.chars().filter_map(|it| it.to_digit(16)).map(u32::count_ones).sum::<u32>().into())
    }

    /// The folders of this process's group and of each group above. A container may have only the highest folder.
    fn groups(&self, controller: &str) -> Vec<PathBuf> {
        let mut folders = Vec::new();
        // `0::/system.slice/pollux.service`, or in version 1 `4:cpu,cpuacct:/system.slice/pollux.service`
        for line in self.0(Path::new("/proc/self/cgroup")).lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(own)) = (fields.next(), fields.next()) else { continue };
            let Some(mount) = controllers.split(',').find(|it| ["", controller].contains(it))
            else {
                continue;
            };
            let name = own.rsplit('/').next().unwrap_or_default();
            let is_part = name.starts_with(INSTANCE_GROUP) || name == WORKER_GROUP;
            let groups = Path::new(own.trim_start_matches('/')).ancestors().skip(is_part.into());
            folders.extend(groups.map(|group| Path::new(GROUPS).join(mount).join(group)));
        }
        folders
    }

    /// `None` also for `max` and `-1`, which stand for no limit.
    fn number(&self, file: &Path) -> Option<u64> {
        self.0(file).trim().parse().ok()
    }
}

/// The number in a line such as `inactive_file 5678`.
pub fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: &[(&str, &str)] = &[
        ("/proc/meminfo", "MemTotal: 200 kB\nMemAvailable: 100 kB"),
        ("/proc/self/status", "Cpus_allowed:\t30,0000000f\nCpus_allowed_list:\t0-3,36-37"),
        ("cpu.stat", "usage_usec 9"),
        ("a/memory.max", "900"),
        ("a/memory.current", "800"),
        ("a/memory.stat", "shmem 50\ninactive_file 100\nactive_file 300"),
        ("a/cpu.max", "150000 100000\n"),
        ("a/cpu.stat", "usage_usec 7"),
        ("a/memory.events", "oom 5\noom_kill 3\noom_group_kill 0"),
        ("a/agent/memory.events", "oom_kill 0"),
        ("memory/memory.oom_control", "oom_kill_disable 0\noom_kill 2"),
        ("/proc/vmstat", "oom_kill 8"),
        ("a/b/memory.max", "max"),
        ("a/b/memory.current", "10"),
        ("a/b/cpu.max", "max 100000"),
        ("a/instance-shop/memory.max", "20"),
        ("a/instance-shop/memory.current", "10"),
        ("high/memory.high", "60"),
        ("high/memory.current", "61"),
        ("large/memory.max", "1000000"),
        ("large/memory.current", "10"),
        ("large/cpu.max", "9900000 100000"),
        ("memory/memory.limit_in_bytes", "9223372036854771712"),
        ("memory/memory.usage_in_bytes", "30"),
        ("memory/memory.stat", "active_file 1\nhierarchical_memory_limit 70\ntotal_active_file 5"),
        ("cpu/d/cpu.cfs_quota_us", "-1"),
        ("cpu/d/cpu.cfs_period_us", "100000"),
        ("cpu/cpu.cfs_quota_us", "50000"),
        ("cpu/cpu.cfs_period_us", "100000"),
        ("cpuacct/cpuacct.usage", "8000"),
    ];

    fn system(membership: &'static str) -> impl Fn(&Path) -> String {
        move |path| {
            let mut all = FILES.iter().copied().chain([("/proc/self/cgroup", membership)]);
            all.find(|it| Path::new(GROUPS).join(it.0) == path).map_or("", |it| it.1).to_owned()
        }
    }

    #[test]
    fn the_tightest_limit_of_memory_counts() {
        for (membership, total_bytes, available_bytes) in [
            ("0::/a/b", 900, 500),
            ("0::/a/instance-shop", 900, 500),
            ("0::/high", 60, 0),
            ("0::/large", 204_800, 102_400),
            ("", 204_800, 102_400),
            ("3:cpu:/a\n4:memory:/docker/unseen\n0::/", 70, 45),
        ] {
            let expected = Some(Memory { total_bytes, available_bytes });
            assert_eq!(Files(&system(membership)).memory(), expected, "{membership}");
        }
    }

    #[test]
    fn kills_are_counted_in_the_group_that_has_all_instances() {
        for (membership, kills) in [("0::/a/agent", 3), ("4:memory:/docker/unseen", 2), ("0::/", 8)]
        {
            assert_eq!(Files(&system(membership)).oom_kills(), Some(kills), "{membership}");
        }
    }

    #[test]
    fn a_quota_or_the_cpuset_of_a_container_limits_the_cores() {
        for (membership, is_container, expected) in [
            ("0::/a/b", false, Some((2, Some(7)))),
            ("3:cpu,cpuacct:/d", true, Some((1, Some(8)))),
            ("0::/large", true, Some((6, Some(9)))),
            ("0::/large", false, None),
        ] {
            let share = Files(&system(membership)).cpu_share(64, is_container);
            assert_eq!(share.map(|it| (it.cores, it.used_us)), expected, "{membership}");
        }
    }
}
