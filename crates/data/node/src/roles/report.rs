//! What the node says about itself: `POLLUX STATE`, and the facts of INFO and ROLE.

use std::net::SocketAddr;

use base::{Position, Tick};
use binlog::{Health, Room};
use protocol::Capabilities;
use protocol::message::{
    DiskRoom, DiskState, LinkState, NodePhase, NodeRole, NodeState, ReplicaState, ScrubState,
    SyncState, Usage,
};
use replication::progress::{SyncProgress, SyncStage};
use replication::replicas::ReplicaReport;

use super::follow::Upstream;
use super::{Data, Replication, Role};
use crate::basics::clock::awake_clock;
use crate::basics::disk_stall::DiskFacts;
use crate::context::status::{MasterFacts, ReplicaFacts, ReplicationFacts};
use crate::data::keyspace::Keyspace;
use crate::policies::eviction::data_bytes;
use crate::server::node::Node;

/// Memory as `maxmemory` counts it. The config servers use it to check whether a change fits.
fn usage(node: &Node, keys: &Keyspace) -> Usage {
    let store = keys.store();
    let with_expiry: usize = (0..store.databases()).map(|db| store.db(db).volatile_len()).sum();
    Usage {
        base_bytes: node.env.facts.startup_bytes,
        data_bytes: data_bytes(&node.env, &node.front, keys),
        keys: store.len() as u64,
        keys_with_expiry: with_expiry as u64,
    }
}

fn disk_state(facts: DiskFacts, keys: &Keyspace) -> DiskState {
    let (refusal, is_full) = match keys.log_health() {
        Health::Sound => (None, false),
        Health::Full { why } => (Some(why), true),
        Health::Failed { why } => (Some(why), false),
    };
    DiskState {
        room: match facts.room {
            Room::Ample => DiskRoom::Ample,
            Room::Low => DiskRoom::Low,
            Room::Scarce => DiskRoom::Scarce,
        },
        free_bytes: facts.free_bytes,
        scarce_ms: facts.scarce_ms,
        refused_ms: facts.refused_ms,
        full_errors: facts.troubles.full,
        failures: facts.troubles.failed,
        failed_ms_ago: facts.troubles.failed_ms_ago,
        refusal,
        is_full,
        is_volatile: keys.log().is_some_and(|log| log.log().is_volatile()),
    }
}

fn sync_state(progress: SyncProgress) -> SyncState {
    let SyncProgress { stage, done, total, place, eta_ms } = progress;
    SyncState { stage: stage.name().to_owned(), done, total, place, eta_ms, ..SyncState::default() }
}

impl Upstream {
    fn sync(&self, applied: u64, loading: Option<SyncProgress>) -> SyncState {
        let progress = loading.unwrap_or_else(|| self.progress(applied));
        SyncState {
            still_ms: if self.is_up { 0 } else { self.watch.stalled_ms(awake_clock()) },
            reason: self.why_full.map(|reason| reason.code().to_owned()),
            old_bytes: self.snapshot_load.as_ref().and_then(|load| load.old_bytes),
            ..sync_state(progress)
        }
    }

    fn state(&self, applied: u64, now: Tick) -> LinkState {
        let lag_ops = self.newest.saturating_sub(applied);
        let is_level = self.is_up && lag_ops == 0;
        let lag_ms = if is_level { 0 } else { now.ms_since(self.caught_up_at) };
        // A link counts as up for seconds after its last message, and what the master wrote meanwhile is missing too.
        let missing_ms = self.freshness.missing_ms(now).filter(|_| !self.is_up);
        let lag_ms = lag_ms.max(missing_ms.unwrap_or(0));
        let why_down = if self.is_up { None } else { self.why_down.clone() };
        let silent_ms = Some(now.ms_since(self.heard_at));
        LinkState { up: self.is_up, lag_ops, lag_ms, silent_ms, why_down }
    }
}

impl Replication {
    fn scrub_state(&self, keys: &Keyspace) -> ScrubState {
        if self.is_master() { keys.scrub.report_of_master() } else { keys.scrub.report() }
    }

    /// One look at the node at `now`; the nonce names this instant.
    pub(crate) fn state(&mut self, node: &Node, keys: &Keyspace, now: Tick) -> NodeState {
        let (owner, position) = (self.identity.owner, self.position(keys));
        let (written, durable) =
            keys.log().map_or((position.opid, position.opid), |log| (log.written(), log.durable()));
        let (phase, phase_percent) = self.phase();
        let (clock, disk) = (node.env.clock.facts(), node.env.disk.facts(awake_clock()));
        let (role, link, sync, replicas) = match &self.role {
            Role::None => (NodeRole::None, None, None, Vec::new()),
            Role::Master(mastership) => {
                let reports = mastership.replicas.reports(now, position.opid);
                (NodeRole::Master, None, None, reports.iter().map(replica_state).collect())
            }
            Role::Replica(upstream) => {
                let sync = upstream.sync(position.opid, self.own_loading());
                (NodeRole::Replica, Some(upstream.state(position.opid, now)), Some(sync), vec![])
            }
        };
        let mastership = if let Role::Master(it) = &self.role { Some(it) } else { None };
        let endpoint = mastership.and_then(|it| it.served_at());
        let (set_version, set_held) = mastership.map_or((0, 0), |it| it.versions());
        NodeState {
            global: node.regions.report(keys, self),
            global_order: node.regions.version(),
            feed_groups: Node::report_feeds(keys),
            feed_log: node.report_feed_log(keys, self),
            cluster: owner.cluster,
            shard: owner.shard,
            node: owner.node,
            incarnation: owner.incarnation,
            epoch: self.epoch,
            role,
            phase,
            phase_percent,
            phase_seconds_left: self.loading_seconds_left(),
            checkpoint_percent: node.checkpointer.facts.save_percent(),
            opid: position.opid,
            opid_epoch: position.epoch,
            followed: self.followed,
            written,
            durable,
            fenced: node.env.holds.fence_until.is_some(),
            lease_ms_left: self.mastership_ms_left(now),
            endpoint_bound: endpoint.is_some(),
            endpoint,
            readable: self.readers.served_at().map(|address| address.to_string()),
            nonce: self.ask(now),
            set_version,
            set_held,
            promised_ms: self.promises.ms_left(now),
            turns: node.env.counters.turns,
            discarded_ops: self.discards.total,
            last_discarded_ops: self.discards.latest,
            link,
            replicas,
            sync,
            full_syncs: self.full_syncs.by_reason(),
            full_sync: self.full_syncs.needed(),
            sync_restarts: self.full_syncs.restarts(),
            scrub: self.scrub_state(keys),
            clock_ahead_ms: if clock.is_stepped { clock.ahead_ms } else { 0 },
            script_ms: busy_script_ms(node),
            write_stalled_ms: disk.write_stalled_ms,
            sync_stalled_ms: disk.sync_stalled_ms,
            disk: disk_state(disk, keys),
            credentials: self.identity.credentials.as_ref().map(|credentials| credentials.seal()),
            source: node.follower.import_report(&node.env, &node.front, keys),
            usage: (phase == NodePhase::Ready).then(|| usage(node, keys)),
            index_debt: node.searches.debt(keys).filter(|_| phase == NodePhase::Ready),
            // The agent measures the process.
            memory_bytes: 0,
            cut_overdue_seconds: Some(node.cuts.overdue_seconds(now)).filter(|it| *it > 0),
            direct_clients: node.direct_clients(),
            takes_settings: true,
            capabilities: Capabilities::ALL,
            wish: node.wish(),
            routes: self.routes.unwrap_or(0),
            access: Some(node.front.access.version()),
            moves: node.moves.report(keys, self),
            removals: node.removals.list(keys.now()),
            removal_runs: node.removals.runs(keys.now()),
            error: self.error.clone(),
        }
    }

    /// Of a replica: ops of its master that it lacks, and the age of the oldest of them (ms).
    pub(crate) fn lag(&self, keys: &Keyspace, now: Tick) -> (u64, u64) {
        let Role::Replica(upstream) = &self.role else { return (0, 0) };
        let link = upstream.state(self.position(keys).opid, now);
        (link.lag_ops, link.lag_ms)
    }

    /// What is left of the lease, or of the promises that stand in for it.
    fn mastership_ms_left(&self, now: Tick) -> Option<i64> {
        let leased = self.lease.ms_left(now);
        if leased.is_some_and(|ms| ms > 0) {
            return leased;
        }
        let Role::Master(mastership) = &self.role else { return leased };
        let promised = mastership.promised_until().filter(|until| now < *until);
        promised
            .map_or(leased, |until| Some(i64::try_from(until.ms_since(now)).unwrap_or(i64::MAX)))
    }

    /// How far a node is that loads what is on its disk.
    fn own_loading(&self) -> Option<SyncProgress> {
        let Data::Loading(loading) = &self.data else { return None };
        let progress = loading.restore.progress();
        Some(SyncProgress::new(SyncStage::Loading, progress.bytes_done, progress.bytes_total))
    }

    fn loading_seconds_left(&self) -> Option<u64> {
        let Data::Loading(loading) = &self.data else { return None };
        loading.restore.progress().seconds_left()
    }

    fn phase(&self) -> (NodePhase, u8) {
        match (&self.role, &self.data) {
            (Role::Replica(upstream), _) if upstream.is_syncing => {
                (NodePhase::Syncing, upstream.progress(0).percent())
            }
            (_, Data::Waiting(_)) => (NodePhase::Waiting, 0),
            (_, Data::Loading(loading)) => {
                (NodePhase::Loading, loading.restore.progress().percent())
            }
            (_, Data::Running) => (NodePhase::Ready, 100),
            // What is in memory is not of one instant.
            (_, Data::Lost) => (NodePhase::Syncing, 0),
        }
    }

    /// Where the node's history ends.
    fn position(&self, keys: &Keyspace) -> Position {
        match (&self.data, keys.log()) {
            (Data::Waiting(directory), _) => directory.position(),
            (Data::Loading(loading), _) => loading.directory.position(),
            (_, Some(log)) => log.position(),
            (Data::Running | Data::Lost, None) => Position::default(),
        }
    }

    /// Writes down what INFO and ROLE show; the newest op is there already. `endpoint`: where clients reach the master; its node
    /// address refuses them.
    pub(crate) fn tell(
        &self,
        facts: &mut ReplicationFacts,
        endpoint: Option<SocketAddr>,
        now: Tick,
    ) {
        let seconds = |since: Tick| now.ms_since(since) / 1000;
        let address = |upstream: &Upstream| endpoint.unwrap_or(upstream.address());
        facts.master = match &self.role {
            Role::Replica(upstream) => Some(MasterFacts {
                host: address(upstream).ip().to_string(),
                port: address(upstream).port(),
                state: match (upstream.is_up, upstream.is_syncing) {
                    (true, _) => "connected",
                    (false, true) => "sync",
                    (false, false) => "connect",
                },
                silent_seconds: Some(seconds(upstream.heard_at)),
                received: None,
                unread: 0,
                down_seconds: if upstream.is_up { 0 } else { seconds(upstream.down_since) },
            }),
            Role::None | Role::Master(_) => None,
        };
        facts.replicas = match &self.role {
            Role::Master(mastership) => {
                let reports = mastership.replicas.reports(now, facts.newest_op);
                reports.iter().map(replica_facts).collect()
            }
            Role::None | Role::Replica(_) => Vec::new(),
        };
        facts.good_replicas = match &self.role {
            Role::Master(mastership) => mastership.good_replicas,
            Role::None | Role::Replica(_) => 0,
        };
        facts.discarded_ops = self.discards.total;
        facts.sync = self.sync_lines(facts.newest_op, now);
    }

    /// What INFO tells of synchronizations, beyond what Redis has.
    fn sync_lines(&self, newest: u64, now: Tick) -> Vec<(String, String)> {
        let mut lines = Vec::new();
        let mut line = |name: String, value: String| lines.push((name, value));
        match &self.role {
            Role::None => {}
            Role::Master(mastership) => {
                line("durability".to_owned(), mastership.durability().to_string());
                let is_by_promises = !self.lease.holds(now) && self.has_promises(now);
                line("office_by_promises".to_owned(), u8::from(is_by_promises).to_string());
                for report in mastership.replicas.reports(now, newest) {
                    let SyncProgress { stage, done, total, place, eta_ms } = report.progress;
                    let stage = stage.name();
                    line(
                        format!("sync_{}", report.node),
                        format!(
                            "stage={stage},done={done},total={total},place={place},eta_ms={eta_ms}"
                        ),
                    );
                }
            }
            Role::Replica(upstream) => {
                let sync = upstream.sync(newest, self.own_loading());
                let SyncState { stage, done, total, place, eta_ms, .. } = sync;
                line("sync_stage".to_owned(), stage);
                line("sync_progress".to_owned(), format!("{done}/{total}"));
                line("sync_place".to_owned(), place.to_string());
                line("sync_eta_ms".to_owned(), eta_ms.to_string());
                let is_both = sync.old_bytes.is_some();
                line("sync_both_in_memory".to_owned(), u8::from(is_both).to_string());
                line("sync_old_data_bytes".to_owned(), sync.old_bytes.unwrap_or(0).to_string());
            }
        }
        for (reason, count) in self.full_syncs.by_reason() {
            line(format!("full_sync_{}", reason.replace('-', "_")), count.to_string());
        }
        for (name, count) in self.full_syncs.restarts() {
            line(format!("full_sync_restart_{}", name.replace('-', "_")), count.to_string());
        }
        lines
    }
}

fn replica_state(report: &ReplicaReport) -> ReplicaState {
    ReplicaState {
        node: report.node,
        acked: report.ack.applied,
        lag_ops: report.lag_ops,
        lag_ms: report.lag_ms,
        sync: sync_state(report.progress),
    }
}

fn busy_script_ms(node: &Node) -> u64 {
    let script = node.scripts.running.as_ref().filter(|script| script.is_busy);
    script.map_or(0, |script| awake_clock().ms_since(script.began))
}

fn replica_facts(report: &ReplicaReport) -> ReplicaFacts {
    ReplicaFacts {
        host: report.address.ip().to_string(),
        port: report.address.port(),
        state: match report.progress.stage {
            SyncStage::Connecting | SyncStage::Waiting | SyncStage::Walking => "wait_bgsave",
            SyncStage::Sending
            | SyncStage::Receiving
            | SyncStage::Verifying
            | SyncStage::Loading => "send_bulk",
            SyncStage::CatchingUp | SyncStage::Following => "online",
        },
        acked: report.ack.applied,
        silent_seconds: report.silent_ms / 1000,
    }
}
