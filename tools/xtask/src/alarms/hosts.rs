//! What breaks between three hosts: the hosts themselves, their links and their disks. They are network namespaces with disks of their
//! own ([`testkit::machines`]).

use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;
use testkit::machines::{Machines, NAMES};

use super::{Fault, MENDED, Place};

/// An instance with one replica, and one without.
const PAIR: &str = "pair";
const SINGLE: &str = "single";

pub(crate) struct Cluster {
    machines: Machines,
    /// The host that was struck.
    struck: usize,
    ballast: Option<PathBuf>,
}

impl Cluster {
    pub(super) fn found(bin: &Path) -> Result<Cluster> {
        let machines = Machines::found(&bin.to_string_lossy()).map_err(|why| anyhow!(why))?;
        let mut cluster = Cluster { machines, struck: 0, ballast: None };
        cluster.run(&format!("instance create {PAIR} --port 6401 --replicas 1"))?;
        cluster.run(&format!("instance create {SINGLE} --port 6402 --edition single"))?;
        cluster.wait_ready()?;
        Ok(cluster)
    }

    fn wait_ready(&mut self) -> Result<()> {
        self.machines.wait_ready(MENDED).map(drop).map_err(|why| anyhow!(why))
    }

    /// The host of the first node of an instance with this role.
    fn host_of(&self, instance: &str, role: &str) -> Result<usize> {
        let status = self.machines.status().context("no status")?;
        let instances = status["instances"].as_array().context("no instances")?;
        let instance = instances.iter().find(|it| it["name"] == instance).context("it is gone")?;
        let nodes = instance["shards"][0]["nodes"].as_array().context("no nodes")?;
        let node = nodes.iter().find(|node| node["role"] == role).context("no such node")?;
        NAMES.iter().position(|name| node["host"] == *name).context("an unknown host")
    }

    /// Everything on that host ends at once.
    fn lose_host_of(&mut self, instance: &str, role: &str) -> Result<()> {
        self.struck = self.host_of(instance, role)?;
        self.machines.lose_power(self.struck);
        Ok(())
    }
}

impl Place for Cluster {
    fn alarms(&self) -> Option<Value> {
        let output = self.machines.pollux(&["alarm", "list", "--json"]);
        output.status.success().then(|| serde_json::from_slice(&output.stdout).ok()).flatten()
    }

    fn pollux(&self, words: &[&str]) -> Output {
        self.machines.pollux(words)
    }

    fn heard(&self, _: &str) -> Option<String> {
        None
    }
}

fn start_again(cluster: &mut Cluster) -> Result<()> {
    cluster.machines.start(cluster.struck);
    cluster.wait_ready()
}

/// Leaves so many bytes on the disk of the host that has the master.
fn fill(cluster: &mut Cluster, free: u64) -> Result<()> {
    cluster.struck = cluster.host_of(PAIR, "master")?;
    cluster.ballast = Some(cluster.machines.disk(cluster.struck).fill(free));
    Ok(())
}

fn make_room(cluster: &mut Cluster) -> Result<()> {
    if let Some(ballast) = cluster.ballast.take() {
        std::fs::remove_file(ballast)?;
    }
    cluster.wait_ready()
}

pub(super) const FAULTS: &[Fault<Cluster>] = &[
    Fault {
        name: "host lost",
        alarms: &["host-silent"],
        says: "has been silent",
        strike: |cluster, call| match call {
            0 => cluster.lose_host_of(PAIR, "replica"),
            _ => Ok(()),
        },
        mend: start_again,
    },
    Fault {
        name: "host of replica lost",
        alarms: &["master-alone"],
        says: "nobody can take over",
        strike: |cluster, call| match call {
            0 => cluster.lose_host_of(PAIR, "replica"),
            _ => Ok(()),
        },
        mend: start_again,
    },
    Fault {
        name: "host of only node lost",
        alarms: &["no-master"],
        says: "no client is served",
        strike: |cluster, call| match call {
            0 => cluster.lose_host_of(SINGLE, "master"),
            _ => Ok(()),
        },
        mend: start_again,
    },
    Fault {
        name: "replica cut off",
        // If the config server that leads is on one side, it hears nothing of the other host at all.
        alarms: &["replica-cut-off", "host-silent"],
        says: "host",
        strike: |cluster, call| {
            if call == 0 {
                let master = cluster.host_of(PAIR, "master")?;
                let replica = cluster.host_of(PAIR, "replica")?;
                cluster.machines.network.cut(master, replica);
                cluster.machines.network.cut(replica, master);
            }
            Ok(())
        },
        mend: |cluster| {
            cluster.machines.network.mend_all();
            cluster.wait_ready()
        },
    },
    Fault {
        name: "disk nearly full",
        alarms: &["disk-low"],
        says: "disk",
        strike: |cluster, call| if call == 0 { fill(cluster, 80 << 20) } else { Ok(()) },
        mend: make_room,
    },
    Fault {
        name: "disk full",
        alarms: &["disk-full"],
        says: "disk",
        strike: |cluster, call| if call == 0 { fill(cluster, 0) } else { Ok(()) },
        mend: make_room,
    },
];
