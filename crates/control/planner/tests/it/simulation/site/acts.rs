//! What a test does to a world, and what it asks of it.

use std::collections::BTreeSet;

use base::{Epoch, NodeId};
use planner::backups::model::BackupChange;
use planner::restore::model::{Keep, Undeletion};
use planner::restore::recycle_bin;
use planner::state::{Command, Instance, Shard};

use super::{SHARD, Site};
use crate::simulation::node::Disk;

impl Site {
    pub(crate) fn stop_writing(&mut self) {
        self.has_clients = false;
    }

    /// Clients come back.
    pub(crate) fn let_write(&mut self) {
        self.has_clients = true;
    }

    /// Nobody leads the config servers until then.
    pub(crate) fn lose_config_servers(&mut self, until: u64) {
        self.leader = None;
        self.next_leader_at = until;
    }

    /// The config servers hear nothing of the master's host until then.
    pub(crate) fn cut_off_master(&mut self, until: u64) {
        let master = self.state.shards[&SHARD].master();
        let at = self.disks.iter().position(|disk| Some(disk.id) == master).expect("a master");
        self.hosts[at].cut_off_until = until;
    }

    /// The master's machine burns down.
    pub(crate) fn lose_master(&mut self) {
        let master = self.state.shards[&SHARD].master();
        let at = self.disks.iter().position(|disk| Some(disk.id) == master).expect("a master");
        self.lose_host(at);
    }

    /// The host of the master is to be emptied; its name.
    pub(crate) fn drain_master(&mut self) -> String {
        let master = self.state.shards[&SHARD].master().expect("a master");
        let host = self.state.nodes[&master].host.clone();
        self.apply(&Command::DrainHost { host: host.clone(), draining: true })
            .expect("it is there");
        host
    }

    pub(crate) fn has_nodes(&self, host: &str) -> bool {
        self.state.nodes_of(host).next().is_some()
    }

    /// All processes but the master's die.
    pub(crate) fn kill_replicas(&mut self) {
        let master = self.state.shards[&SHARD].mastership.holder().map(|(node, _)| node);
        self.disks.iter_mut().filter(|disk| Some(disk.id) != master).for_each(Disk::kill);
    }

    /// Copies the disk of a node, and lets clients write for `ms`. Then everything loses power, and that disk is put back.
    /// The other hosts start `ms` later.
    pub(crate) fn put_disk_back(&mut self, node: NodeId, ms: u64) {
        let at = self.disks.iter().position(|disk| disk.id == node).expect("a node");
        let (snapshot, end) = (self.disks[at].clone(), self.now + ms);
        while self.now < end {
            self.step();
        }
        self.disks[at] = snapshot;
        self.disks.iter_mut().for_each(Disk::kill);
        self.lose_config_servers(end + 500);
        for (number, host) in self.hosts.iter_mut().enumerate() {
            host.kill_agent(if number == at { end } else { end + ms });
        }
    }

    /// The epoch in which the newest write was possible.
    pub(crate) fn written_in(&self) -> Epoch {
        self.written_in
    }

    pub(crate) fn writes(&self) -> u64 {
        self.story.writes
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.state.shards[&SHARD].epoch
    }

    pub(crate) fn scene(&self) -> String {
        let (seed, now) = (self.seed, self.now);
        let nodes: Vec<String> =
            self.disks.iter().map(|disk| format!("{}: {}", disk.id, disk.describe())).collect();
        let shard = self.shard();
        let hosts: Vec<_> =
            self.state.nodes.values().map(|n| (n.id.0, &n.host, n.retired)).collect();
        let events: Vec<String> =
            self.state.events.iter().rev().take(16).map(|e| e.message.clone()).collect();
        format!(
            "seed {seed} at {now} ms\n{shard:#?}\n{}\n{hosts:?}; lost: {:?}\n{}",
            nodes.join("\n"),
            self.lost,
            events.join("\n")
        )
    }

    /// The instance, also while it is in the recycle bin.
    pub(super) fn instance(&self) -> &Instance {
        let deleted = || self.state.recycle_bin.values().map(|gone| &gone.instance).next();
        self.state.instances.get("a").or_else(deleted).expect("it is there, or can come back")
    }

    pub(super) fn shard(&self) -> &Shard {
        let deleted = || self.state.recycle_bin.values().flat_map(|gone| &gone.shards).next();
        self.state.shards.get(&SHARD).or_else(deleted).expect("it is there, or can come back")
    }

    /// Somebody deletes the instance.
    pub(crate) fn delete(&mut self) {
        let keep = Keep { ms: 1_000_000, why: String::new() };
        let discard = BackupChange::Discard { name: "a".into(), keep };
        self.apply(&Command::ChangeBackups(discard)).expect("to the recycle bin");
    }

    /// It comes back, as `control` does that.
    pub(crate) fn undelete(&mut self) {
        let (number, gone) = self.state.newest_deleted("a", |_| true).expect("it was deleted");
        let leader = self.leader.as_ref();
        let undeletion = Undeletion {
            number,
            name: "a".into(),
            endpoint: gone.instance.endpoint.clone(),
            taken: BTreeSet::new(),
            ended: leader.map(|it| recycle_bin::ended(&it.observed, gone)).unwrap_or_default(),
            replaces: None,
        };
        let back = BackupChange::Undelete(Box::new(undeletion));
        self.apply(&Command::ChangeBackups(back)).expect("it comes back");
    }

    /// The host of a replica is to be emptied.
    pub(crate) fn drain_replica(&mut self) {
        let shard = &self.state.shards[&SHARD];
        let replica = shard.nodes.iter().find(|node| shard.master() != Some(**node));
        self.drain(*replica.expect("a replica"));
    }

    /// The host of a node that is not in sync yet is to be emptied as well; `false` while there is none.
    pub(crate) fn drain_half_made(&mut self) -> bool {
        let shard = &self.state.shards[&SHARD];
        let half_made = shard.nodes.iter().find(|node| !shard.in_sync.contains(node)).copied();
        half_made.into_iter().for_each(|node| self.drain(node));
        half_made.is_some()
    }

    fn drain(&mut self, node: NodeId) {
        let host = self.state.nodes[&node].host.clone();
        self.apply(&Command::DrainHost { host, draining: true }).expect("it is there");
    }

    /// Members of the in-sync set, and nodes that the shard should have.
    pub(crate) fn copies(&self) -> (usize, usize) {
        let shard = &self.state.shards[&SHARD];
        (shard.in_sync.len(), shard.nodes_wanted())
    }
}
