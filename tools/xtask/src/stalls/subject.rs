//! The servers that are looked at: each with a replica that can be made to fetch everything.

use std::cell::{Cell, RefCell};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use testkit::client::{Client, Response};
use testkit::site::{self, Site};
use testkit::wait::{try_within, within};

use crate::servers::{Server, resident_bytes, start_redis_anywhere};

/// A server that is busy for longer than this is given up.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);

/// The instance in the API of the config servers.
const API: &str = "/v1/instances/default";

/// The niceness of what belongs on other machines.
const LAST: &str = "19";

/// A server under load, how its replica is made to fetch everything, and how it is backed up.
pub(super) trait Subject {
    fn name(&self) -> &'static str;
    fn pid(&self) -> u32;
    fn address(&self) -> String;
    fn begin_sync(&self) -> Result<()>;
    fn is_synced(&self) -> Result<bool>;
    /// Whether the next two do anything.
    fn makes_backups(&self) -> bool {
        false
    }
    fn begin_backup(&self) -> Result<()> {
        bail!("{} makes no backups", self.name())
    }
    /// Whether it was also tested.
    fn is_backed_up(&self) -> Result<bool> {
        bail!("{} makes no backups", self.name())
    }
    /// Does what would disturb a phase.
    fn clear_up(&self) -> Result<()> {
        Ok(())
    }
}

/// A redis-server, and another that is to follow it.
pub(super) struct Pair {
    server: Server,
    replica: Server,
}

impl Pair {
    pub(super) fn start(scratch: &Path) -> Result<Pair> {
        let (server, replica) =
            (start_redis_anywhere(scratch)?, start_redis_anywhere(&scratch.join("replica"))?);
        be_elsewhere(replica.child.id())?;
        let pair = Pair { server, replica };
        // It waits for more replicas first, unless told otherwise.
        let mut client = Client::connect_within(&pair.address(), PATIENCE)?;
        ok(&client.call(&[b"CONFIG", b"SET", b"repl-diskless-sync-delay", b"0"])?)?;
        Ok(pair)
    }

    fn replica(&self) -> Result<Client> {
        Ok(Client::connect_within(&format!("127.0.0.1:{}", self.replica.port), PATIENCE)?)
    }
}

impl Subject for Pair {
    fn name(&self) -> &'static str {
        self.server.name
    }

    fn pid(&self) -> u32 {
        self.server.child.id()
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }

    /// As a master it has a history of its own; behind it, no partial synchronisation is possible.
    fn begin_sync(&self) -> Result<()> {
        let (mut replica, port) = (self.replica()?, self.server.port.to_string());
        ok(&replica.call(&[b"REPLICAOF", b"NO", b"ONE"])?)?;
        ok(&replica.call(&[b"FLUSHALL", b"ASYNC"])?)?;
        ok(&replica.call(&[b"REPLICAOF", b"127.0.0.1", port.as_bytes()])?)
    }

    fn is_synced(&self) -> Result<bool> {
        Ok(self.replica()?.info("replication")?.contains("master_link_status:up"))
    }
}

/// An instance with a replica that follows, and then loses its data.
pub(super) struct Instance {
    site: Site,
    master: u32,
    replica: RefCell<serde_json::Value>,
    /// Pid of the newest process of the replica that was told to come last.
    last: Cell<u32>,
    /// What the replica has lost; removing it takes a core for a second.
    emptied: RefCell<Option<PathBuf>>,
    /// The newest command that waits for a backup.
    backup: RefCell<Option<Child>>,
}

impl Instance {
    pub(super) fn start(bin: &Path) -> Result<Instance> {
        let site = Site::running(&bin.to_string_lossy(), &[]);
        // There are backups only in the phase for them. The log is archived at any time, as everywhere.
        site.run(&["backup", "policy", "default", "--schedule", "off"]);
        let shard = site.wait_ready();
        let (master, replica) = (site::pid(site::master(&shard)), site::replica(&shard).clone());
        let last = Cell::new(site::pid(&replica));
        // The agent and the worker for backups belong on this machine. An agent that comes last renews the master's lease too late.
        let staying = [site.pids_of("agent"), site.pids_of("transfer"), vec![master]].concat();
        for pid in site.pids().into_iter().filter(|pid| !staying.contains(pid)) {
            come_last(pid)?;
        }
        be_elsewhere(last.get())?;
        Ok(Instance {
            site,
            master,
            replica: RefCell::new(replica),
            last,
            emptied: RefCell::default(),
            backup: RefCell::default(),
        })
    }

    /// The only shard; `None`: no config server answers now. The API is asked, as a process for each look would take a core
    /// from the clients.
    fn shard(&self) -> Option<serde_json::Value> {
        Some(self.site.get(API)?["shards"][0].clone())
    }
}

impl Subject for Instance {
    fn name(&self) -> &'static str {
        "pollux up"
    }

    fn pid(&self) -> u32 {
        self.master
    }

    fn address(&self) -> String {
        self.site.endpoint()
    }

    fn begin_sync(&self) -> Result<()> {
        let look = Duration::from_millis(20);
        let shard = within(PATIENCE, look, "the status of the instance", || self.shard())?;
        let mut replica = self.replica.borrow_mut();
        *replica = site::replica(&shard).clone();
        let id = replica["id"].as_str().context("a node has an id")?;
        let directory = self.site.data().join("nodes").join(id);
        // A process that is gone cannot write what it has in memory.
        let emptied = directory.with_extension("emptied");
        fs::rename(&directory, &emptied)?;
        site::signal(site::pid(&replica), rustix::process::Signal::KILL);
        *self.emptied.borrow_mut() = Some(emptied);
        Ok(())
    }

    fn makes_backups(&self) -> bool {
        true
    }

    fn begin_backup(&self) -> Result<()> {
        let create = self.site.begin(&["backup", "create", "default", "--json"]);
        *self.backup.borrow_mut() = Some(create);
        Ok(())
    }

    fn is_backed_up(&self) -> Result<bool> {
        let mut backup = self.backup.borrow_mut();
        let create = backup.as_mut().context("no backup was begun")?;
        let Some(status) = create.try_wait()? else { return Ok(false) };
        ensure!(status.success(), "no backup: {status}\n{}", self.site.everything_printed());
        let Some(all) = self.site.get(&format!("{API}/backups")) else { return Ok(false) };
        // The newest is the first.
        let check = &all[0]["check"];
        ensure!(check["outcome"] != "damaged", "the backup is damaged: {check}");
        Ok(!check.is_null())
    }

    fn clear_up(&self) -> Result<()> {
        let Some(emptied) = self.emptied.take() else { return Ok(()) };
        fs::remove_dir_all(&emptied).with_context(|| emptied.display().to_string())
    }

    fn is_synced(&self) -> Result<bool> {
        let Some(shard) = self.shard() else { return Ok(false) };
        let before = self.replica.borrow();
        let node = site::node_of(&shard, &before["id"]);
        // The agent has started it in a session of its own, so it has not inherited its place.
        if let Some(pid) = node["pid"].as_u64().and_then(|pid| u32::try_from(pid).ok())
            && pid != self.last.get()
        {
            be_elsewhere(pid)?;
            self.last.set(pid);
        }
        Ok(node["pid"] != before["pid"] && node["state"] == "in-sync" && node["in_sync"] == true)
    }
}

fn children(pid: u32) -> Result<Vec<u32>> {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
    Ok(children.split_ascii_whitespace().filter_map(|child| child.parse().ok()).collect())
}

/// Replicas belong on other machines: here they take what the server and its clients leave. A core on which only they run counts
/// as idle when the scheduler looks for one.
fn be_elsewhere(pid: u32) -> Result<()> {
    come_last(pid)?;
    let output = Command::new("chrt")
        .args(["--idle", "--all-tasks", "--pid", "0", &pid.to_string()])
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Sessions are groups to the scheduler (`sched_autogroup`), each with a niceness of its own that comes before that of the processes.
fn come_last(pid: u32) -> Result<()> {
    let output = Command::new("renice").args(["-n", LAST, "-p", &pid.to_string()]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let group = |pid: &str| fs::read_to_string(format!("/proc/{pid}/autogroup"));
    if let (Ok(theirs), Ok(ours)) = (group(&pid.to_string()), group("self"))
        && theirs != ours
    {
        fs::write(format!("/proc/{pid}/autogroup"), LAST)?;
    }
    Ok(())
}

pub(super) fn ok(reply: &Response) -> Result<()> {
    ensure!(matches!(reply, Response::Simple(_)), "refused: {reply:?}");
    Ok(())
}

pub(super) fn is_saved(client: &mut Client) -> Result<bool> {
    Ok(client.info("persistence")?.contains("rdb_bgsave_in_progress:0"))
}

/// Neither an image nor the log of Redis is being written.
pub(crate) fn settle(address: &str) -> Result<()> {
    let mut client = Client::connect_within(address, PATIENCE)?;
    try_within(PATIENCE, Duration::from_millis(50), "the end of all saving", || -> Result<_> {
        let text = client.info("persistence")?;
        let is_busy = ["rdb_bgsave_in_progress:1", "aof_rewrite_in_progress:1", "scheduled:1"];
        Ok((!is_busy.iter().any(|busy| text.contains(busy))).then_some(()))
    })
}

/// Memory of a server in bytes: what is resident of it, and what its children have for themselves.
pub(super) fn resident(pid: u32) -> Result<u64> {
    let own = |child: u32| {
        // It may have ended just now.
        let text = fs::read_to_string(format!("/proc/{child}/smaps_rollup")).unwrap_or_default();
        let dirty = text.lines().find_map(|line| line.strip_prefix("Private_Dirty:"));
        let kib = dirty.and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
        kib.unwrap_or(0) * 1024
    };
    Ok(resident_bytes(pid)? + children(pid)?.into_iter().map(own).sum::<u64>())
}
