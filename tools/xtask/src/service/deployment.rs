//! All processes of one instance: `pollux up`, or masters and replicas of a peer.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base::Slot;
use tempfile::TempDir;
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, list, running};
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::{try_within, within};

use crate::servers::{Program, Server, all_cores, scratch, start_on};

/// In place of a number of shards: the standard edition, or a master and a replica that are no cluster.
pub(super) const STANDARD: u16 = 0;

pub(super) const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

pub(super) enum Deployment {
    Pollux(Site),
    Peer(Peer),
}

impl Deployment {
    /// Returns when the replicas are in sync. Pollux has one proxy, and has made and tested its first backup.
    pub(super) fn start(program: Program<'_>, shards: u16) -> Result<Deployment> {
        let binary = match program {
            Program::Redis(path) => return Peer::start(path, shards, 0).map(Deployment::Peer),
            Program::Pollux(path) => path.to_string_lossy(),
        };
        let site = match shards {
            STANDARD => Site::running(&binary, &[]),
            _ => running(&binary, &["--shards", &shards.to_string(), "--proxies", "1"]),
        };
        site.client().call(&[b"SET", b"key", b"value"])?;
        within(WAIT_MAX, POLL, "the first backup is tested", || {
            let backups = site.get("/v1/instances/default/backups")?;
            list(&backups).iter().any(|backup| !backup["check"].is_null()).then_some(())
        })?;
        Ok(Deployment::Pollux(site))
    }

    /// The endpoint, or the first master of a peer.
    pub(super) fn port(&self) -> u16 {
        match self {
            Deployment::Pollux(site) => site.port(),
            Deployment::Peer(peer) => peer.masters[0].port,
        }
    }

    /// A master of a cluster.
    pub(super) fn master_port(&self) -> Result<u16> {
        let Deployment::Pollux(site) = self else { return Ok(self.port()) };
        let masters = Instance::ready(site, "default").masters();
        Ok(masters[0].rsplit_once(':').context("the address of a master")?.1.parse()?)
    }

    /// All processes, with their children.
    pub(super) fn pids(&self) -> Vec<u32> {
        let mut waiting = match self {
            Deployment::Pollux(site) => site.pids(),
            Deployment::Peer(peer) => peer.servers().map(|server| server.child.id()).collect(),
        };
        let mut pids = Vec::new();
        while let Some(pid) = waiting.pop() {
            if !pids.contains(&pid) {
                pids.push(pid);
                for children in thread_files(pid, "children") {
                    waiting.extend(children.split_whitespace().flat_map(str::parse::<u32>));
                }
            }
        }
        pids
    }

    /// The processes of Pollux with this role.
    pub(super) fn pids_of(&self, role: &str) -> Vec<u32> {
        match self {
            Deployment::Pollux(site) => site.pids_of(role),
            Deployment::Peer(_) => Vec::new(),
        }
    }
}

/// The text of this file in /proc for each living thread of a process.
pub(super) fn thread_files(pid: u32, name: &str) -> impl Iterator<Item = String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(move |thread| fs::read_to_string(thread.path().join(name)).ok())
}

/// Masters of Redis or Valkey, each with a replica. All have an AOF.
pub(super) struct Peer {
    pub(super) masters: Vec<Server>,
    replicas: Vec<Server>,
    dir: TempDir,
}

impl Peer {
    /// A cluster has `empty` further masters without slots.
    pub(super) fn start(path: &Path, shards: u16, empty: u16) -> Result<Peer> {
        let mut peer = Peer { masters: Vec::new(), replicas: Vec::new(), dir: scratch()? };
        for shard in 0..shards.max(1) + empty {
            let master = peer.add_server(path, shards)?;
            if shard < shards {
                let Range { start, end } = slots_of(shard, shards);
                say(&master, &format!("CLUSTER ADDSLOTSRANGE {start} {}", end - 1))?;
            }
            peer.masters.push(master);
            peer.replicas.push(peer.add_server(path, shards)?);
        }
        for (master, replica) in peer.masters.iter().zip(&peer.replicas) {
            let command = match shards {
                STANDARD => format!("REPLICAOF 127.0.0.1 {}", master.port),
                _ => format!("CLUSTER REPLICATE {}", say(master, "CLUSTER MYID")?),
            };
            within(WAIT_MAX, POLL, "a replica knows its master", || say(replica, &command).ok())?;
        }
        let wait = |server, command, text| {
            let look = || say(server, command).map(|reply| reply.contains(text).then_some(()));
            try_within(WAIT_MAX, POLL, text, look)
        };
        for replica in &peer.replicas {
            wait(replica, "INFO replication", "master_link_status:up")?;
        }
        for server in peer.servers().filter(|_| shards != STANDARD) {
            wait(server, "CLUSTER INFO", "cluster_state:ok")?;
        }
        Ok(peer)
    }

    /// Starts a server. In a cluster, all earlier servers meet it.
    fn add_server(&self, path: &Path, shards: u16) -> Result<Server> {
        let bus = free_address().port();
        // Without a limit of its output, a replica that lags needs no full synchronisation.
        let mut args = "--bind 127.0.0.1 --repl-diskless-sync-delay 0 --client-output-buffer-limit replica 0 0 0".to_owned();
        if shards != STANDARD {
            args += &format!(
                " --cluster-enabled yes --cluster-port {bus} --cluster-allow-replica-migration no"
            );
        }
        let args: Vec<String> = args.split(' ').map(str::to_owned).collect();
        let dir = self.dir.path().join(self.servers().count().to_string());
        let server = start_on(&all_cores()?, Program::Redis(path), &dir, &args)?;
        for other in self.servers().filter(|_| shards != STANDARD) {
            say(other, &format!("CLUSTER MEET 127.0.0.1 {} {bus}", server.port))?;
        }
        Ok(server)
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.masters.iter().chain(&self.replicas)
    }
}

/// The slots of a shard, if all shards have equal shares.
pub(super) fn slots_of(shard: u16, shards: u16) -> Range<usize> {
    let first = |shard| Slot::COUNT * usize::from(shard) / usize::from(shards);
    first(shard)..first(shard + 1)
}

/// The text of the reply to a command. An error reply is an error.
pub(super) fn say(server: &Server, command: &str) -> Result<String> {
    let reply = Client::connect(&format!("127.0.0.1:{}", server.port))?.say(command);
    ensure!(!matches!(reply, Response::Error(_)), "{command}: {reply:?}");
    Ok(String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned())
}
