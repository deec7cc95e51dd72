//! Figures of the host itself: CPU, memory, disks, network. In a container with limits, CPU and memory are those of the container.
//!
//! The system counts from its start, and each device for itself. What is told here counts from the start of the agent, so that a
//! device that comes or goes does not look like a jump.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use machine::CpuShare;

use super::process::TICK_US;

/// Unit of /proc/diskstats, whatever the disk itself has.
const SECTOR_BYTES: u64 = 512;

/// What is remembered from look to look.
#[derive(Debug)]
pub(super) struct Machine {
    /// On the file system that counts.
    dir: PathBuf,
    /// Counters of the system when they were seen last.
    seen: BTreeMap<String, u64>,
    /// What they have grown by since the agent has begun.
    sums: BTreeMap<&'static str, u64>,
}

impl Machine {
    pub(super) fn new(dir: &Path) -> Machine {
        Machine { dir: dir.to_owned(), seen: BTreeMap::new(), sums: BTreeMap::new() }
    }

    pub(super) fn look(&mut self) -> BTreeMap<&'static str, u64> {
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        let cpus = parse_cpus(&read("/proc/stat"));
        let cores = self.count_cpus(cpus, machine::cpu_share(cpus.count));
        self.count_disks(&only_real(parse_disks(&read("/proc/diskstats")), "/sys/block"));
        let interfaces = parse_interfaces(&read("/proc/net/dev"));
        let real = only_real(interfaces.clone(), "/sys/class/net");
        // In a container all are virtual.
        let counted = if real.is_empty() { &interfaces } else { &real };
        for Device { name, counters: [received, sent, _] } in counted {
            self.count("network_in_bytes", &format!("{name} in"), *received);
            self.count("network_out_bytes", &format!("{name} out"), *sent);
        }
        let mut figures = self.sums.clone();
        let memory = machine::memory();
        figures.insert("host_cpus", cores);
        figures.insert("host_memory_bytes", memory.map_or(0, |it| it.total_bytes));
        figures.insert("host_memory_available_bytes", memory.map_or(0, |it| it.available_bytes));
        if let Ok(system) = rustix::fs::statvfs(&self.dir) {
            figures.insert("disk_bytes", system.f_blocks * system.f_frsize);
            figures.insert("disk_free_bytes", system.f_bavail * system.f_frsize);
        }
        figures
    }

    /// Returns the number of cores.
    fn count_cpus(&mut self, cpus: Cpus, share: Option<CpuShare>) -> u64 {
        let cores = share.map_or(cpus.count, |share| share.cores);
        let part = |us: u64| us * cores / cpus.count.max(1);
        let busy = part(self.grown("cpu", cpus.busy_ticks * TICK_US));
        let stolen = part(self.grown("stolen", cpus.stolen_ticks * TICK_US));
        let used = share.and_then(|share| share.used_us).map(|us| self.grown("share", us));
        if used.is_none() {
            self.seen.remove("share");
        }
        *self.sums.entry("host_cpu_us").or_default() += used.unwrap_or(busy);
        *self.sums.entry("host_cpu_stolen_us").or_default() += stolen;
        cores
    }

    fn count_disks(&mut self, disks: &[Device]) {
        let mut busiest_ms = 0;
        for Device { name, counters: [read, written, busy_ms] } in disks {
            self.count("disk_read_bytes", &format!("{name} read"), *read);
            self.count("disk_written_bytes", &format!("{name} written"), *written);
            busiest_ms = busiest_ms.max(self.grown(&format!("{name} busy"), *busy_ms));
        }
        *self.sums.entry("disk_busy_us").or_default() += busiest_ms * 1000;
    }

    /// Adds to `sum` what a counter of the system has gained.
    fn count(&mut self, sum: &'static str, counter: &str, now: u64) {
        let grown = self.grown(counter, now);
        *self.sums.entry(sum).or_default() += grown;
    }

    /// What a counter has gained since the last look.
    fn grown(&mut self, counter: &str, now: u64) -> u64 {
        let before = self.seen.insert(counter.to_owned(), now);
        before.map_or(0, |before| now.saturating_sub(before))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Cpus {
    busy_ticks: u64,
    stolen_ticks: u64,
    count: u64,
}

/// From /proc/stat: user, nice, system, idle, iowait, irq, softirq, steal; guests are part of user.
fn parse_cpus(stat: &str) -> Cpus {
    let ticks = stat.lines().find_map(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    let ticks: Vec<u64> =
        ticks.split_ascii_whitespace().map(|field| field.parse().unwrap_or(0)).collect();
    let at = |index: usize| ticks.get(index).copied().unwrap_or(0);
    let is_cpu = |line: &&str| {
        let number = line.strip_prefix("cpu").and_then(|rest| rest.bytes().next());
        number.is_some_and(|digit| digit.is_ascii_digit())
    };
    Cpus {
        busy_ticks: [0, 1, 2, 5, 6].map(at).iter().sum(),
        stolen_ticks: at(7),
        count: stat.lines().filter(is_cpu).count() as u64,
    }
}

/// A disk (bytes read, bytes written, ms busy), or an interface (bytes received, bytes sent, 0).
#[derive(Clone, PartialEq, Eq, Debug)]
struct Device {
    name: String,
    counters: [u64; 3],
}

/// From /proc/diskstats, partitions included.
fn parse_disks(diskstats: &str) -> Vec<Device> {
    let disk = |line: &str| {
        let mut fields = line.split_ascii_whitespace().skip(2);
        let name = fields.next()?.to_owned();
        let counts: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
        let (read, written) = (counts.get(2)? * SECTOR_BYTES, counts.get(6)? * SECTOR_BYTES);
        Some(Device { name, counters: [read, written, *counts.get(9)?] })
    };
    diskstats.lines().filter_map(disk).collect()
}

/// From /proc/net/dev, loopback left out.
fn parse_interfaces(dev: &str) -> Vec<Device> {
    let interface = |line: &str| {
        let (name, counts) = line.split_once(':')?;
        let counts: Vec<u64> =
            counts.split_ascii_whitespace().map_while(|field| field.parse().ok()).collect();
        let counters = [*counts.first()?, *counts.get(8)?, 0];
        Some(Device { name: name.trim().to_owned(), counters })
    };
    dev.lines().filter_map(interface).filter(|interface| interface.name != "lo").collect()
}

/// Leaves out what rests on another device of the list, such as partitions, bridges and volumes: it would count twice.
fn only_real(mut devices: Vec<Device>, class: &str) -> Vec<Device> {
    let is_real = |device: &Device| {
        let name = device.name.replace('/', "!");
        Path::new(class).join(name).join("device").exists()
    };
    devices.retain(is_real);
    devices
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_that_of_work() {
        let stat = "cpu  100 20 30 4000 500 6 7 80 9 0\ncpu0 50 10 15 2000 250 3 4 40 4 0\n\
                    cpu1 50 10 15 2000 250 3 3 40 5 0\nintr 5 0\nctxt 7\n";
        assert_eq!(parse_cpus(stat), Cpus { busy_ticks: 163, stolen_ticks: 80, count: 2 });
        assert_eq!(parse_cpus(""), Cpus::default());
    }

    #[test]
    fn a_container_counts_its_own_cpu_time_and_its_part_of_the_stolen_time() {
        let mut machine = Machine::new(Path::new("/"));
        for (ticks, used_us) in [(0, 500), (640, 570)] {
            let cpus = Cpus { busy_ticks: ticks, stolen_ticks: ticks, count: 64 };
            let share = CpuShare { cores: 2, used_us: Some(used_us) };
            assert_eq!(machine.count_cpus(cpus, Some(share)), 2);
        }
        let sums = (machine.sums["host_cpu_us"], machine.sums["host_cpu_stolen_us"]);
        assert_eq!(sums, (70, 20 * TICK_US));
    }

    #[test]
    fn disks_and_interfaces_have_their_counters() {
        let diskstats = " 254  0 vda 10 1 200 5 20 2 400 6 0 70 80 1 2 3 4 5 6\n 254  1 vda1 1 0\n";
        let disk = Device { name: "vda".to_owned(), counters: [102_400, 204_800, 70] };
        assert_eq!(parse_disks(diskstats), [disk]);
        let dev = "Inter-|   Receive   |  Transmit\n face |bytes packets|bytes packets\n\
                   lo: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n  eth0:77 3 0 0 0 0 0 0 88 4 0 0 0 0 0 0\n";
        let interface = Device { name: "eth0".to_owned(), counters: [77, 88, 0] };
        assert_eq!(parse_interfaces(dev), [interface]);
    }

    #[test]
    fn counters_begin_at_0_and_the_busiest_disk_counts() {
        let mut machine = Machine::new(Path::new("/"));
        let disk = |name: &str, read, busy_ms| Device {
            name: name.to_owned(),
            counters: [read, 0, busy_ms],
        };
        machine.count_disks(&[disk("a", 1000, 50_000), disk("b", 10, 10)]);
        assert_eq!((machine.sums["disk_read_bytes"], machine.sums["disk_busy_us"]), (0, 0));
        machine.count_disks(&[disk("a", 1100, 50_100), disk("b", 15, 910)]);
        // One has gone, and another one comes.
        machine.count_disks(&[disk("b", 20, 915), disk("c", 7_000, 7_000)]);
        let sums = (machine.sums["disk_read_bytes"], machine.sums["disk_busy_us"]);
        assert_eq!(sums, (110, 905_000));
    }

    #[test]
    fn this_machine_has_all_figures() {
        let dir = tempfile::tempdir().unwrap();
        let figures = Machine::new(dir.path()).look();
        for name in ["host_cpus", "host_memory_bytes", "disk_bytes"] {
            assert!(figures[name] > 0, "{name}: {figures:?}");
        }
        assert!(figures["host_memory_available_bytes"] <= figures["host_memory_bytes"]);
        let is_known = |name: &str| base::metric::find(name).is_some_and(|it| it.of.contains('h'));
        assert!(figures.keys().all(|name| is_known(name)), "{figures:?}");
    }
}
