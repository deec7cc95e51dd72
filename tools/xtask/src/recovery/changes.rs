//! What an instance goes through while clients write.

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use testkit::cluster;
use testkit::site::{Site, master, pid, replica};

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// The master hands over.
    Switchover,
    /// The master is killed.
    Failover,
    Parameter,
    /// With it the archive gets an image.
    Backup,
    /// All processes are killed, and started again.
    Restart,
    /// A fourth one.
    Shard,
}

impl Change {
    pub(super) const OF_STANDARD: &[Change] = &[
        Change::Switchover,
        Change::Failover,
        Change::Parameter,
        Change::Backup,
        Change::Restart,
        Change::Failover,
    ];
    pub(super) const OF_CLUSTER: &[Change] = &[
        Change::Switchover,
        Change::Parameter,
        Change::Failover,
        Change::Shard,
        Change::Backup,
        Change::Restart,
        Change::Failover,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Change::Switchover => "the master hands over",
            Change::Failover => "the master is killed",
            Change::Parameter => "a parameter changes",
            Change::Backup => "a backup is made",
            Change::Restart => "everything is killed and started again",
            Change::Shard => "3 shards become 4",
        }
    }

    /// Returns when everything is in its place again.
    pub(super) fn make(self, site: &mut Site, is_cluster: bool) -> Result<()> {
        let shard = site.shard().context("the status of the instance")?;
        match self {
            Change::Switchover => {
                let target = replica(&shard)["id"].as_str().context("a node has an id")?;
                run(site, &["instance", "failover", "default", "--target", target])?;
            }
            Change::Failover => {
                let old = master(&shard);
                site.signal(pid(old), Signal::KILL);
                site.wait_instance("default", "another master", |instance| {
                    let master = &instance["shards"][0]["master"];
                    master.is_string() && *master != old["id"]
                });
            }
            Change::Parameter => {
                run(site, &["instance", "set", "default", "hash-max-listpack-entries=16"])?;
            }
            Change::Backup => run(site, &["backup", "create", "default"])?,
            Change::Restart => {
                site.kill_all();
                site.up(&[]);
            }
            Change::Shard => run(site, &["instance", "scale", "default", "--shards", "4"])?,
        }
        match is_cluster {
            true => site.wait_instance("default", "ready", cluster::is_ready),
            false => site.wait_ready(),
        };
        Ok(())
    }
}

/// Runs a command that must succeed.
pub(super) fn run(site: &Site, words: &[&str]) -> Result<()> {
    let output = site.pollux(words);
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "pollux {}: {errors}", words.join(" "));
    Ok(())
}
