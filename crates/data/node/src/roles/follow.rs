//! What only a replica does: applies what its link brings, and brings its log onto the master's history.
//!
//! ```text
//!   Continue n   our log ends at n: the stream goes on            else: cut behind n, load, dial again
//!   Snapshot     load it beside our data, then swap; or: set our tail aside, start over with the image, load
//!   Records      apply, append the very bytes, acknowledge
//! ```

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::{NodeId, Position, Tick};
use binlog::{Appender, Barrier, HistoryError, RawBatch};
use replication::handshake::{FullReason, SyncRequest};
use replication::link::{Event, Link, ReceivedSnapshot, SnapshotImage, SnapshotOptions, Target};
use replication::partial_image::ImageDirectory;
use replication::progress::{StallDetector, SyncProgress, SyncStage};
use store::ReplayError;
use wire::frame::Ack;

use super::freshness::{Extent, Freshness};
use super::snapshot_load::SnapshotLoad;
use super::{CLOCKS, Data, DataError, Leader, Replication, Role};
use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::data::keyspace::Keyspace;
use crate::persistence::parts::Surroundings;

/// How long batches are applied before other work gets its turn.
const APPLY_SLICE: Duration = Duration::from_millis(5);
/// The pause between two events of the link while the log waits for a checkpoint. Short, because the link must stay alive.
const LIMITED_PAUSE: Duration = Duration::from_millis(100);

/// How long a replica that becomes the master applies what it has received.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Pause between two attempts to note an epoch on a disk that does not take it, ms.
const NOTE_RETRY_MS: u64 = 500;

/// A replica's state beside its data.
#[derive(Debug)]
pub(super) struct Upstream {
    leader: Leader,
    link: Option<Link>,
    pub(super) is_up: bool,
    pub(super) is_syncing: bool,
    /// How far synchronization is.
    pub(super) watch: StallDetector,
    /// Why it is a full one, if it is.
    pub(super) why_full: Option<FullReason>,
    /// The image at this position did not load.
    pub(super) refused: Option<Position>,
    /// A snapshot that is being loaded while the data so far stays.
    pub(super) snapshot_load: Option<Box<SnapshotLoad>>,
    /// Newest op of the master, as it last said.
    pub(super) newest: u64,
    /// It has said so over the present link.
    is_told: bool,
    /// How old the data may be.
    pub(super) freshness: Freshness,
    /// When this node last had everything that it knew of.
    pub(super) caught_up_at: Tick,
    pub(super) heard_at: Tick,
    pub(super) down_since: Tick,
    pub(super) why_down: Option<String>,
    /// The epoch is not noted on disk yet, and nobody was dialled: the next attempt.
    note_at: Option<Tick>,
}

/// A batch that does not fit this node's data: the data must be fetched anew.
#[derive(Debug, thiserror::Error)]
enum BatchError {
    #[error(transparent)]
    Replay(#[from] ReplayError),
    #[error("it does not continue the log: {0}")]
    Log(#[from] HistoryError),
}

impl Upstream {
    pub(super) fn new(node: NodeId, address: SocketAddr) -> Upstream {
        let now = monotonic_clock();
        Upstream {
            leader: Leader { node, address },
            link: None,
            is_up: false,
            is_syncing: false,
            watch: StallDetector::new(
                SyncProgress::new(SyncStage::Connecting, 0, 0),
                awake_clock(),
            ),
            why_full: None,
            refused: None,
            snapshot_load: None,
            newest: 0,
            is_told: false,
            freshness: Freshness::default(),
            caught_up_at: now,
            heard_at: now,
            down_since: now,
            why_down: Some("connecting".to_owned()),
            note_at: None,
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.leader.address
    }

    pub(super) fn ack_due(&self, now: Tick) -> Duration {
        self.link.as_ref().and_then(|link| link.ack_due(now)).unwrap_or(Duration::MAX)
    }

    pub(super) fn is_behind(&self, node: NodeId, address: SocketAddr) -> bool {
        self.leader == Leader { node, address }
    }

    /// Notes how far it is; each tenth of what is received is worth a line.
    fn reach(&mut self, progress: SyncProgress) {
        let before = self.watch.progress;
        let is_receiving = progress.stage == SyncStage::Receiving && before.stage == progress.stage;
        if progress.stage != before.stage {
            tracing::info!(total = progress.total, "synchronization: {}", progress.stage.name());
        } else if is_receiving && progress.percent() / 10 > before.percent() / 10 {
            let SyncProgress { done, total, .. } = progress;
            tracing::info!(
                percent = progress.percent(),
                bytes = done,
                total,
                "receiving a snapshot"
            );
        }
        self.watch.note(progress, awake_clock());
    }

    /// A snapshot is in place; records follow.
    pub(super) fn arrive(&mut self) {
        self.is_up = true;
        self.is_syncing = false;
        self.refused = None;
        self.why_full = None;
        self.why_down = None;
        self.freshness.begin_anew();
    }

    /// The stage and how far it is, while the log ends at `applied`.
    pub(super) fn progress(&self, applied: u64) -> SyncProgress {
        match &self.snapshot_load {
            Some(load) => load.progress(),
            None if self.is_up && applied < self.newest => {
                SyncProgress::new(SyncStage::CatchingUp, applied, self.newest)
            }
            None if self.is_up => SyncProgress::new(SyncStage::Following, applied, self.newest),
            None => self.watch.progress,
        }
    }

    pub(super) fn go_down(&mut self, why: String, now: Tick) {
        if self.why_down.as_ref() != Some(&why) {
            tracing::warn!(master = %self.leader.node, why, "link down");
        }
        if self.is_up {
            self.down_since = now;
        }
        self.is_up = false;
        self.is_told = false;
        self.is_syncing = false;
        self.watch.note(SyncProgress::new(SyncStage::Connecting, 0, 0), awake_clock());
        self.why_down = Some(why);
    }
}

impl Replication {
    /// Notes whom this node follows, and dials. That waits for a disk that hangs or takes nothing: the executor must not,
    /// and a former master has nothing to tell that is worth it.
    pub(super) fn begin_following(
        &mut self,
        around: &mut Surroundings<'_>,
        now: Tick,
    ) -> Result<(), DataError> {
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        let looked = awake_clock();
        around.env.disk.look(around.keys.log(), looked);
        let mut trouble = around.env.disk.facts(looked).trouble().map(str::to_owned);
        if trouble.is_none()
            && let Some(log) = around.keys.log_mut()
            && let Err(error) = log.note_epoch(self.epoch)
        {
            trouble = Some(error.to_string());
        }
        upstream.note_at = trouble.is_some().then(|| now.plus_ms(NOTE_RETRY_MS));
        if let Some(why) = trouble {
            upstream.go_down(format!("its own disk does not work: {why}"), now);
            return Ok(());
        }
        self.dial(around.keys, None)
    }

    /// Starts a link from where the log ends. `wants`: why the log is not enough.
    pub(super) fn dial(
        &mut self,
        keys: &Keyspace,
        wants: Option<FullReason>,
    ) -> Result<(), DataError> {
        let request = self.sync_request(keys).ok_or(DataError::Lost)?;
        let images = match (&self.data, keys.log().map(Appender::log)) {
            (Data::Waiting(directory), _) => {
                ImageDirectory { path: directory.path().to_owned(), disk: directory.disk() }
            }
            (_, Some(log)) => ImageDirectory { path: log.directory().to_owned(), disk: log.disk() },
            _ => return Err(DataError::Lost),
        };
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        let target = Target {
            identity: self.identity.clone(),
            epoch: self.epoch,
            master: upstream.leader.node,
            address: upstream.leader.address,
            images,
            promises: Arc::clone(&self.promises),
            readers: self.readers.announced(),
            clocks: CLOCKS,
        };
        // The old link first: what it has of an image is then free for the new one.
        upstream.link = None;
        upstream.snapshot_load = None;
        let request = SyncRequest { wants, refused: upstream.refused, ..request };
        let (link, worker) = Link::new(target, request, self.wake.clone());
        upstream.link = Some(link);
        self.spawner.spawn(worker)?;
        Ok(())
    }

    /// A replica's share of the turn: takes what the link has brought.
    pub(super) fn follow(
        &mut self,
        around: &mut Surroundings<'_>,
        now: Tick,
    ) -> Result<(), DataError> {
        if let Role::Replica(Upstream { note_at: Some(at), .. }) = self.role {
            return if now >= at { self.begin_following(around, now) } else { Ok(()) };
        }
        let is_kept = matches!(self.data, Data::Running | Data::Waiting(_));
        if is_kept && std::mem::take(&mut self.wants_resync) {
            if let Role::Replica(upstream) = &mut self.role {
                upstream.go_down("everything is fetched anew, as it was asked for".to_owned(), now);
                upstream.why_full = None;
            }
            self.dial(around.keys, Some(FullReason::Asked))?;
        }
        while !matches!(self.data, Data::Loading(_) | Data::Lost) {
            let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
            if upstream.snapshot_load.is_some() {
                // What comes behind an image waits until it is in place.
                return self.continue_snapshot_load(around);
            }
            if around.keys.log().is_some_and(binlog::Appender::is_over_limit)
                && now.since(upstream.heard_at) < LIMITED_PAUSE
            {
                self.has_more = true;
                break;
            }
            let Some(event) = upstream.link.as_ref().and_then(Link::try_next) else { break };
            upstream.heard_at = now;
            self.take_event(around, event, now)?;
            // A log that has fallen behind slows the link: nothing grows.
            if around.keys.is_log_behind() || monotonic_clock().since(now) >= APPLY_SLICE {
                self.has_more = true;
                break;
            }
        }
        self.acknowledge(around, now);
        Ok(())
    }

    fn take_event(
        &mut self,
        around: &mut Surroundings<'_>,
        event: Event,
        now: Tick,
    ) -> Result<(), DataError> {
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        match event {
            Event::Continue { after } => return self.go_on(around, after),
            Event::Full { common, reason } => {
                tracing::info!(common, reason = reason.text(), "full synchronisation");
                if upstream.why_full.replace(reason) != Some(reason) {
                    // Not when it only goes on after a cut.
                    self.full_syncs.count_needed(reason);
                }
                upstream.is_syncing = true;
                upstream.why_down = None;
                self.say_wanted(around, 0);
            }
            Event::Progress(progress) => {
                let is_head = upstream.watch.progress.stage != progress.stage;
                upstream.reach(progress);
                if is_head {
                    self.say_wanted(around, progress.total);
                }
            }
            Event::Restart(restart) => {
                tracing::info!(?restart, "a full synchronisation that had been begun");
                self.full_syncs.count_restart(restart);
            }
            Event::Snapshot(received) => return self.take_snapshot(around, received),
            Event::Records(batch) => return self.take_records(around, batch),
            Event::Heartbeat { newest, time, heard_at } => {
                around.env.clock.follow(time, heard_at);
                upstream.newest = newest.opid;
                upstream.is_told = true;
                upstream.freshness.hear(newest.opid, time, heard_at, Extent::of(around.keys));
            }
            Event::Down { why } => upstream.go_down(why, now),
        }
        Ok(())
    }

    /// Tells the link what is to become of an image of `bytes`, and how long it may take.
    fn say_wanted(&self, around: &Surroundings<'_>, bytes: u64) {
        let uses_second_store = self.uses_second_store(around, bytes);
        let stall_ms = around.env.config.settings().full_sync.stall_ms;
        if let Role::Replica(Upstream { link: Some(link), .. }) = &self.role {
            link.set_options(SnapshotOptions { uses_second_store, stall_ms });
        }
    }

    /// The master's history and ours are one up to `after`.
    fn go_on(&mut self, around: &mut Surroundings<'_>, after: u64) -> Result<(), DataError> {
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        let end = match (&self.data, around.keys.log()) {
            (Data::Waiting(directory), _) => directory.position().opid,
            (_, Some(log)) => log.position().opid,
            _ => return Err(DataError::Lost),
        };
        if after == end {
            upstream.arrive();
            tracing::info!(master = %upstream.leader.node, after, "link up");
            return match std::mem::replace(&mut self.data, Data::Lost) {
                Data::Waiting(directory) => self.begin_loading(directory),
                data => {
                    self.data = data;
                    Ok(())
                }
            };
        }
        if around.keys.log().is_some_and(|log| log.log().is_volatile()) {
            // Memory has the only copy, which stays until the master's data is there.
            tracing::warn!(after, "without a disk, no data of the common point is left");
            return self.dial(around.keys, Some(FullReason::CheckpointNewer));
        }
        let mut directory = self.unload(around)?;
        if !directory.can_rebuild(after) {
            tracing::warn!(after, "no checkpoint reaches the common point");
            self.data = Data::Waiting(directory);
            return self.dial(around.keys, Some(FullReason::CheckpointNewer));
        }
        let discarded = directory.truncate_after(after)?;
        self.tell_discarded(&directory, &discarded, after);
        self.data = Data::Waiting(directory);
        self.dial(around.keys, None)
    }

    /// A snapshot has arrived and replaces everything: when it is loaded, or at once.
    fn take_snapshot(
        &mut self,
        around: &mut Surroundings<'_>,
        received: ReceivedSnapshot,
    ) -> Result<(), DataError> {
        let image = match &received.image {
            SnapshotImage::File(image) => image.path(),
            SnapshotImage::Stream { memory_bytes, .. } => {
                if !self.uses_second_store(around, *memory_bytes) {
                    self.data = Data::Waiting(self.unload(around)?);
                }
                return self.begin_snapshot_load(around, received);
            }
        };
        let bytes = std::fs::metadata(image).map_or(0, |metadata| metadata.len());
        if !received.is_verified || self.uses_second_store(around, bytes) {
            return self.begin_snapshot_load(around, received);
        }
        let (position, history, common) =
            (received.position, received.history.clone(), received.common);
        let mut directory = self.unload(around)?;
        let common = common.min(directory.position().opid);
        let discarded = directory.start_over(image, position, history, common)?;
        self.tell_discarded(&directory, &discarded, common);
        tracing::info!(%position, "snapshot received");
        if let Role::Replica(upstream) = &mut self.role {
            upstream.arrive();
        }
        self.begin_loading(directory)
    }

    fn take_records(
        &mut self,
        around: &mut Surroundings<'_>,
        batch: RawBatch,
    ) -> Result<(), DataError> {
        let bytes = batch.bytes().len() as u64;
        if let Err(error) = take(around.keys, batch) {
            tracing::error!(%error, "this node's data is not the master's: fetching it anew");
            // Half of the batch may be in memory. The log has none of it, and is all that is left to speak for us.
            let directory = self.unload(around)?;
            self.data = Data::Waiting(directory);
            if let Role::Replica(upstream) = &mut self.role {
                upstream.go_down(error.to_string(), monotonic_clock());
            }
            return self.dial(around.keys, Some(FullReason::Damaged));
        }
        around.env.counters.repl_bytes_in += bytes;
        Ok(())
    }

    /// Tells the master how far this node is, and itself how far behind.
    fn acknowledge(&mut self, around: &Surroundings<'_>, now: Tick) {
        let Role::Replica(upstream) = &mut self.role else { return };
        // An answer must come first: our log may hold ops that the master never had.
        let Some(log) = around.keys.log().filter(|_| upstream.is_up) else { return };
        let applied = log.position().opid;
        if applied >= upstream.newest {
            upstream.newest = applied;
            upstream.caught_up_at = now;
            if upstream.is_told {
                self.followed = self.epoch;
            }
        }
        if let Some(link) = &mut upstream.link {
            let clients = &around.front.clients;
            let is_proxy_reading = clients.proxied() > around.front.proxies.member_count();
            link.set_has_readers(clients.direct() > 0 || is_proxy_reading);
            if link.is_awaited() {
                log.wake_when(Barrier::Written, applied);
            }
            log.wake_when(Barrier::Durable, applied);
            link.acknowledge(Ack { applied, written: log.written(), fsynced: log.durable() }, now);
        }
    }

    /// Applies what has arrived already: it may be all that is left of the old master. If that spoils what is in
    /// memory, the data waits on disk afterwards, where it is sound.
    pub(super) fn drain_link(&mut self, around: &mut Surroundings<'_>) -> Result<(), DataError> {
        let Role::Replica(Upstream { link: Some(link), snapshot_load, .. }) = &self.role else {
            return Ok(());
        };
        // What comes behind an image does not follow on what is here.
        if !matches!(self.data, Data::Running) || snapshot_load.is_some() {
            return Ok(());
        }
        let mut deadline = Instant::now() + DRAIN_MAX;
        let before = around.keys.newest_op();
        link.finish();
        loop {
            match link.wait_rest(deadline) {
                Some(Event::Records(batch)) => {
                    if let Err(error) = take(around.keys, batch) {
                        tracing::error!(%error, "a last batch of the old master was not taken: loading anew");
                        let directory = self.unload(around)?;
                        self.data = Data::Waiting(directory);
                        return Ok(());
                    }
                }
                // Nothing in the way of the records behind it.
                Some(Event::Continue { after }) if after == around.keys.newest_op() => {}
                Some(Event::Heartbeat { .. }) => {}
                // What came over the next connection is queued already, or never comes.
                Some(Event::Down { .. }) => deadline = Instant::now(),
                Some(_) | None => break,
            }
        }
        let ops = around.keys.newest_op() - before;
        tracing::info!(ops, "took the last ops that the old master had sent");
        Ok(())
    }
}

/// Adds a batch to the data and to the log. On an error the data is not usable any more; the log is.
fn take(keys: &mut Keyspace, batch: RawBatch) -> Result<(), BatchError> {
    keys.store_mut().offer(batch.shared().cloned());
    let replayed = keys.replay_records(batch.bytes());
    keys.store_mut().offer(None);
    replayed?;
    Ok(keys.log_mut().expect("a running node has a log").append_raw(batch)?)
}
