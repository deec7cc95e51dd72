//! Keeps the instances of a host apart: each has a control group, so that none takes the CPU time, the memory or the disk of the
//! others.
//!
//! ```text
//!   <own group>                 given to this agent (POLLUX_OWN_CGROUP); no process stays in it
//!     |- agent                  the agent and a config server
//!     |- transfer-worker        the process that archives the logs of all instances
//!     |- instance-shop          its nodes, proxies and jobs: cpu.weight, io.weight, memory.high, memory.max
//!     `- instance-cart
//! ```
//!
//! The rules are those of Linux, in Documentation/admin-guide/cgroup-v2.rst:
//! - "No Internal Process Constraint": resources are divided among the groups below only while no process is in the group itself.
//! - "Top-down Constraint": only what `cgroup.controllers` lists can be switched on in `cgroup.subtree_control`.
//! - "Delegation Containment": who is not root moves processes only within the group that was given to it.
//! - "Memory Ownership": memory stays charged to the group in which a process has taken it.
//!
//! systemd starts the main process of a unit in the group of the unit, whoever lives below it, and the kernel refuses that while
//! resources are divided there. So the unit switches that off when its main process has ended (`ExecStopPost` in
//! packaging/systemd), and this agent switches it on only when it has moved the new process away.
//!
//! Invariants
//! - Whatever cannot be done here, nodes run. The report of the host says what is missing.
//! - The bounds of memory follow from the [`budget`] at each look.

mod budget;
mod disk;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::ProcessId;
use base::number::parse_proc_bytes;
use machine::{AGENT_GROUP as OWN, INSTANCE_GROUP as PREFIX, WORKER_GROUP};
use rustix::io::Errno;
use tokio::sync::watch;

use self::budget::{Bound, Claim};
use crate::basics::task::{every, tell};
use crate::processes::process::started;
use crate::resources::running::{Running, Share};

/// Where control groups are, as every system with groups of version 2 alone has it.
const MOUNT: &str = machine::GROUPS;
/// What this agent belongs to.
const MEMBERSHIP: &str = "/proc/self/cgroup";

/// The time between two looks at the memory of the groups, and for new processes in the own group.
const LOOK: Duration = Duration::from_secs(1);

const CONTROLLERS: [&str; 3] = ["cpu", "io", "memory"];
/// Files with weights, as far as there are such. The scheduler of a disk decides which of them it goes by, if any.
const WEIGHTS: [(&str, &str); 3] =
    [("cpu", "cpu.weight"), ("io", "io.weight"), ("io", "io.bfq.weight")];

/// Shares of CPU time and disk while there is not enough for all. Instances are equal; the agent takes little, and leases need it.
const INSTANCE_WEIGHT: u64 = 100;
const OWN_WEIGHT: u64 = 400;

/// The worker serves all instances. Beside two busy instances it takes an eleventh, so each keeps 90 % of its half.
const WORKER_WEIGHT: u64 = 20;

/// The fields of `memory.stat` that Linux cannot take back without swap, besides `anon`.
const PINNED: [&str; 5] = ["shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable"];

/// The group that was given to this agent, or why there is none.
#[derive(Clone, Debug)]
pub(crate) struct Root(Result<PathBuf, String>);

/// The control groups of this host.
#[derive(Debug)]
pub(crate) struct Groups {
    root: Root,
    /// Resources are divided among the groups below the root.
    is_divided: bool,
    /// Controllers that do so.
    active: Vec<&'static str>,
    /// What went wrong last.
    trouble: Option<String>,
    /// Why the weights do not count at the disk.
    unshared_disk: Option<String>,
    /// By the name of the group.
    known: BTreeMap<String, Known>,
}

/// What was done for a group.
#[derive(Clone, PartialEq, Debug, Default)]
struct Known {
    weight: u64,
    processes: Vec<ProcessId>,
    /// The bound by the budget, bytes.
    bound: Option<u64>,
    /// The values in `memory.high` and `memory.max`.
    written: Option<Bound>,
}

/// Keeps instances apart until it is aborted, and tells how that goes. `data_dir`: a directory on the disk of the nodes.
pub(crate) async fn keep(
    mut groups: Groups,
    data_dir: PathBuf,
    mut running: watch::Receiver<Option<Running>>,
    telling: watch::Sender<String>,
) {
    let mut tick = every(LOOK);
    while groups.root.0.is_ok() {
        let seen = running.borrow_and_update().clone();
        if let Some(seen) = seen {
            let data_dir = data_dir.clone();
            // A write of a lower bound returns only when Linux has dropped the cached files above that bound.
            let tended = tokio::task::spawn_blocking(move || {
                groups.unshared_disk = disk::why_unshared(&data_dir);
                groups.tend(&seen, machine::memory().map(|memory| memory.total_bytes));
                groups
            });
            let Ok(tended) = tended.await else { return };
            groups = tended;
            tell(&telling, groups.to_string());
        }
        tokio::select! {
            _ = tick.tick() => {}
            changed = running.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

impl Root {
    /// `is_given`: the control group of this process is for this agent to divide.
    pub(crate) fn open(is_given: bool) -> Root {
        if !is_given {
            return Root(Err("the agent has no control group of its own".to_owned()));
        }
        let membership = fs::read_to_string(MEMBERSHIP).unwrap_or_default();
        Root(find_root(Path::new(MOUNT), &membership))
    }

    /// Moves a child that has not begun its work into the group of its instance. `None`: the child is the worker.
    pub(crate) fn admit(&self, pid: u32, instance: Option<&str>) {
        let Ok(root) = &self.0 else { return };
        let name = instance.map_or(WORKER_GROUP.to_owned(), |name| format!("{PREFIX}{name}"));
        let mut done = create(root, &name).and_then(|group| enter(&group, &pid.to_string()));
        if instance.is_some() {
            // At the bound of the instance, Linux kills this process before any node.
            done = done.and(write(Path::new(&format!("/proc/{pid}/oom_score_adj")), "1000"));
        }
        if let Err(error) = done {
            tracing::warn!(%error, pid, "a process is not confined to its control group");
        }
    }
}

impl Groups {
    pub(crate) fn new(root: Root) -> Groups {
        let (active, known) = (Vec::new(), BTreeMap::new());
        Groups { root, is_divided: false, active, trouble: None, unshared_disk: None, known }
    }

    /// Puts every process into the group of its instance, and divides the memory of the host.
    fn tend(&mut self, running: &Running, host_bytes: Option<u64>) {
        let Ok(root) = self.root.0.clone() else { return };
        let worker = Share { is_limited: false, ..Share::default() };
        let instances = running.instances.iter().map(|(name, it)| (format!("{PREFIX}{name}"), it));
        let shares = BTreeMap::from_iter(instances.chain([(WORKER_GROUP.to_owned(), &worker)]));
        let mut done = self.divide(&root);
        if done.is_ok() {
            for (name, share) in &shares {
                let yields = name == WORKER_GROUP && running.instances.len() > 1;
                let weight = if yields { WORKER_WEIGHT } else { INSTANCE_WEIGHT };
                done = done.and(self.separate(&root, name, share, weight));
            }
            if self.active.contains(&"memory") {
                done = done.and(self.bound_memory(&root, &shares, host_bytes));
            }
        }
        let trouble = done.err().map(|error| error.to_string());
        if trouble != self.trouble
            && let Some(why) = &trouble
        {
            tracing::warn!(why, "instances are not kept apart as they should be");
        }
        self.trouble = trouble;
        self.known.retain(|name, _| {
            // A group can be removed when its last process has ended.
            let group = root.join(name);
            shares.contains_key(name) || (fs::remove_dir(&group).is_err() && group.exists())
        });
    }

    /// Empties the own group, and has its resources divided from then on. That is done once for each process that was started
    /// there: what the unit has switched off stays off until its next main process has come.
    fn divide(&mut self, root: &Path) -> io::Result<()> {
        let pids = read(&root.join("cgroup.procs"))?;
        if self.is_divided && pids.trim().is_empty() {
            return Ok(());
        }
        self.is_divided = false;
        let own = create(root, OWN)?;
        pids.lines().try_for_each(|pid| enter(&own, pid))?;
        let given = read(&root.join("cgroup.controllers"))?;
        let is_given = |name: &&str| given.split_ascii_whitespace().any(|given| given == *name);
        self.active = CONTROLLERS.into_iter().filter(is_given).collect();
        for controller in &self.active {
            write(&root.join("cgroup.subtree_control"), &format!("+{controller}"))?;
        }
        self.is_divided = true;
        // Where a controller was off, all that it was told is forgotten.
        self.known.clear();
        self.set_weights(&own, OWN_WEIGHT)
    }

    fn separate(&mut self, root: &Path, name: &str, share: &Share, weight: u64) -> io::Result<()> {
        let known = self.known.get(name).cloned().unwrap_or_default();
        if known.weight == weight && known.processes == share.processes {
            return Ok(());
        }
        let group = create(root, name)?;
        if known.weight != weight {
            self.set_weights(&group, weight)?;
        }
        for process in share.processes.iter().filter(|it| !known.processes.contains(it)) {
            // Nobody else may have its number by now.
            if started(process.pid) == Some(process.started) {
                enter(&group, &process.pid.to_string())?;
            }
        }
        let processes = share.processes.clone();
        self.known.insert(name.to_owned(), Known { weight, processes, ..known });
        Ok(())
    }

    fn bound_memory(
        &mut self,
        root: &Path,
        shares: &BTreeMap<String, &Share>,
        host_bytes: Option<u64>,
    ) -> io::Result<()> {
        let host_bytes =
            host_bytes.ok_or_else(|| io::Error::other("the host's memory is unknown"))?;
        let (mut claims, mut groups) = (Vec::new(), Vec::new());
        for (name, known) in &mut self.known {
            let Some(share) = shares.get(name) else { continue };
            let group = root.join(name);
            let (charged, uncharged) = held_bytes(&group)?;
            let of_earlier_agent = || {
                let max: u64 = read(&group.join("memory.max")).ok()?.trim().parse().ok()?;
                Some(max.saturating_add(uncharged))
            };
            claims.push(Claim {
                promised: share.promised_bytes,
                is_limited: share.is_limited,
                is_loading: share.is_loading,
                held: charged + uncharged,
                former: known.bound.or_else(of_earlier_agent),
            });
            groups.push((group, uncharged, known));
        }
        let mut changes =
            Vec::from_iter(groups.into_iter().zip(budget::divide(host_bytes, &claims)));
        // Bounds fall before others rise.
        changes.sort_by_key(|((.., known), bound)| known.bound.is_some_and(|it| it < bound.max));
        for ((group, uncharged, known), bound) in changes {
            known.bound = Some(bound.max);
            // In whole MiB, so that an idle host writes nothing.
            let own = |bytes: u64| (bytes - uncharged) >> 20 << 20;
            let bound = Bound { high: bound.high.map(own), max: own(bound.max) };
            if known.written != Some(bound) {
                let high = bound.high.map_or("max".to_owned(), |bytes| bytes.to_string());
                write(&group.join("memory.high"), &high)?;
                write(&group.join("memory.max"), &bound.max.to_string())?;
                known.written = Some(bound);
            }
        }
        Ok(())
    }

    fn set_weights(&self, group: &Path, weight: u64) -> io::Result<()> {
        let active = WEIGHTS.iter().filter(|(controller, _)| self.active.contains(controller));
        active
            .map(|(_, file)| group.join(file))
            .filter(|file| file.exists())
            .try_for_each(|file| write(&file, &weight.to_string()))
    }
}

/// For people: `on`, or what is missing.
impl Display for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_missing = |name: &&str| !self.active.contains(name);
        let missing: Vec<&str> = CONTROLLERS.into_iter().filter(is_missing).collect();
        match (&self.root.0, &self.trouble) {
            (Err(why), _) => write!(f, "off: {why}"),
            (Ok(_), Some(why)) => write!(f, "incomplete: {why}"),
            (Ok(_), None) if !self.is_divided => f.write_str("off: the agent has just started"),
            (Ok(_), None) if missing.is_empty() => match &self.unshared_disk {
                Some(why) => {
                    write!(f, "incomplete: CPU and memory are divided, but not the disk: {why}")
                }
                None => f.write_str("on"),
            },
            (Ok(_), None) => {
                write!(f, "incomplete: the control group has no {}", missing.join(", no "))
            }
        }
    }
}

/// The memory of a group's processes without cached files: the bytes that Linux charges to the group, and the other bytes.
/// The latter were taken before a process entered the group, or before the unit switched the controller off and on.
fn held_bytes(group: &Path) -> io::Result<(u64, u64)> {
    let resident = |pid: &str| {
        parse_proc_bytes(&fs::read_to_string(format!("/proc/{pid}/status")).ok()?, "RssAnon:")
    };
    let resident: u64 = read(&group.join("cgroup.procs"))?.lines().filter_map(resident).sum();
    let stat = read(&group.join("memory.stat"))?;
    let field = |name: &str| machine::field(&stat, name).unwrap_or(0);
    let anon = field("anon");
    Ok((anon + PINNED.map(field).iter().sum::<u64>(), resident.saturating_sub(anon)))
}

/// The group that was given to this agent. If it was started from the group that it makes for itself, it is the one above.
fn find_root(mount: &Path, membership: &str) -> Result<PathBuf, String> {
    let path = membership.lines().find_map(|line| line.strip_prefix("0::/"));
    let path = path.ok_or("the system has no control groups of version 2")?;
    let own = mount.join(path);
    let root = match own.parent() {
        Some(parent) if own.ends_with(OWN) => parent.to_owned(),
        _ => own,
    };
    read(&root.join("cgroup.controllers")).map(|_| root).map_err(|error| error.to_string())
}

fn create(root: &Path, name: &str) -> io::Result<PathBuf> {
    let group = root.join(name);
    match fs::create_dir(&group) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(about(&group, &error)),
        _ => Ok(group),
    }
}

/// Moves a process with all of its threads. One that has ended meanwhile needs no group.
fn enter(group: &Path, pid: &str) -> io::Result<()> {
    let file = group.join("cgroup.procs");
    match append(&file, pid) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => Ok(()),
        done => done.map_err(|error| about(&file, &error)),
    }
}

fn read(file: &Path) -> io::Result<String> {
    fs::read_to_string(file).map_err(|error| about(file, &error))
}

fn write(file: &Path, value: &str) -> io::Result<()> {
    append(file, value).map_err(|error| about(file, &error))
}

/// The files of a control group are there with it, and take one value with each call.
fn append(file: &Path, value: &str) -> io::Result<()> {
    OpenOptions::new().append(true).open(file)?.write_all(format!("{value}\n").as_bytes())
}

fn about(file: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    /// What the kernel makes with a group, in a directory of the test.
    fn make_group(dir: &Path) {
        fs::create_dir_all(dir).unwrap();
        for file in ["cgroup.procs", "cpu.weight", "io.weight", "memory.high", "memory.max"] {
            fs::write(dir.join(file), "").unwrap();
        }
        fs::write(dir.join("memory.stat"), format!("anon {GB}\nfile {}\n", 9 * GB)).unwrap();
    }

    fn running(share: &Share) -> Running {
        let instances = BTreeMap::from([("shop".to_owned(), share.clone())]);
        Running { instances, ..Running::default() }
    }

    #[test]
    fn each_instance_gets_its_group() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let told = |file: &str| fs::read_to_string(root.join(file)).unwrap();
        [OWN, WORKER_GROUP, "instance-shop"].iter().for_each(|name| make_group(&root.join(name)));
        fs::write(root.join("cgroup.procs"), "11\n12\n").unwrap();
        fs::write(root.join("cgroup.controllers"), "cpuset cpu io memory pids\n").unwrap();
        fs::write(root.join("cgroup.subtree_control"), "").unwrap();
        let pid = std::process::id();
        let process = ProcessId { pid, started: started(pid).unwrap() };
        let gone = ProcessId { pid, started: 1 };
        let share =
            Share { processes: vec![process, gone], promised_bytes: 4 * GB, ..Share::default() };
        let open = || Groups::new(Root(find_root(root, "1:cpu:/\n0::/agent\n")));
        let mut groups = open();
        groups.tend(&running(&share), Some(8 * GB));
        assert_eq!(groups.to_string(), "on");
        assert_eq!(told("agent/cgroup.procs"), "11\n12\n");
        assert_eq!(told("cgroup.subtree_control"), "+cpu\n+io\n+memory\n");
        assert_eq!(told("instance-shop/cgroup.procs"), format!("{pid}\n"));
        assert_eq!(told("instance-shop/cpu.weight"), "100\n");
        let bound = format!("{}\n", 4 * GB);
        assert_eq!(told("instance-shop/memory.max"), bound);
        assert_eq!(told("transfer-worker/memory.max"), format!("{}\n", 3488_u64 << 20));

        // As the kernel shows it from now on. Nothing is new, so nothing is said.
        fs::write(root.join("cgroup.procs"), "").unwrap();
        groups.tend(&running(&share), Some(8 * GB));
        assert_eq!(told("cgroup.subtree_control"), "+cpu\n+io\n+memory\n");
        assert_eq!(told("instance-shop/memory.max"), bound);
        open().tend(&running(&share), Some(8 * GB));
        assert_eq!(told("instance-shop/memory.max"), bound.repeat(2), "the next agent");

        groups.root.admit(7, None);
        assert_eq!(told("transfer-worker/cgroup.procs"), "7\n");
        groups.unshared_disk = Some("why".to_owned());
        assert!(groups.to_string().starts_with("incomplete: CPU and memory are divided"));
    }

    #[test]
    fn it_is_told_why_instances_are_not_apart() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let check = |membership: &str, expect: &str| {
            let mut groups = Groups::new(Root(find_root(root, membership)));
            groups.tend(&Running::default(), Some(GB));
            assert!(groups.to_string().starts_with(expect), "{membership:?}: {groups}");
        };
        check("1:cpu:/\n", "off: the system has no control groups of version 2");
        check("0::/a.service\n", "off: ");
        for name in [OWN, WORKER_GROUP] {
            make_group(&root.join("a.service").join(name));
        }
        for file in ["cgroup.procs", "cgroup.subtree_control"] {
            fs::write(root.join("a.service").join(file), "").unwrap();
        }
        fs::write(root.join("a.service/cgroup.controllers"), "memory pids\n").unwrap();
        check("0::/a.service\n", "incomplete: the control group has no cpu, no io");
        fs::remove_file(root.join("a.service/cgroup.subtree_control")).unwrap();
        check("0::/a.service/agent\n", "incomplete: ");
        let without = Groups::new(Root::open(false)).to_string();
        assert_eq!(without, "off: the agent has no control group of its own");
    }
}
