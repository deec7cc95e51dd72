//! The controller: on the leader, turns what agents report into commands, and commands into orders.
//!
//! ```text
//!   report --accept--> Observed --decide (pure)--> commands --Raft--> State --orders (pure)--> answer
//!             tick ------^
//! ```
//!
//! [`steps`] says when the controller decides, and for which shards. [`view`] is for looks at the whole cluster,
//! [`news`] wakes hosts, and [`pace`] has the pauses that grow with the cluster.
//!
//! Invariants
//! - Only a leader whose state is the newest remembers and decides. It starts with nothing observed at each
//!   election, and forgets everything when it no longer leads.
//! - The memory's lock is never held across an await; what may have changed meanwhile is caught by the epoch in
//!   each command.
//! - A lease is noted in the memory before the answer that carries it leaves, and only if a majority has
//!   certainly followed this leader since the report arrived.

mod news;
mod pace;
mod steps;
mod view;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use api::{ApiError, ErrorCode, HostReport, LeaseGrant, MetricsReport};
use base::{ClusterId, ShardId, Tick, clock};
pub(crate) use pace::Pace;
use planner::mastership::confirmed::Confirmed;
use planner::mastership::lease;
use planner::observed::{Observed, ReportRefused, SeenShard};
use planner::placement::seen::Resources;
use planner::state::{Command, State};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

use crate::consensus::Consensus;

/// How often time alone is looked at.
const TICK: Duration = Duration::from_millis(50);
/// Ticks are this far apart while all hosts have reported within this time, and nothing is under way.
const CALM_MS: u64 = 150;
/// The same while idle hosts send renewals.
const IDLE_CALM_MS: u64 = 600;
/// The least time between two sweeps while idle hosts send renewals. Only long deadlines can pass then.
const IDLE_SWEEP_MS: u64 = 500;
/// All hosts send whole reports for this long after a commit, or after a request has waited for reports, ms.
const ACTIVE_MS: u64 = 1_000;
/// A tick that comes so late shows that this process did not run: nothing is concluded from that time.
const PAUSE_MS: u64 = 500;
/// How long a new leader may take to confirm that its state is the newest, before it tries again.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Controller {
    pub(crate) consensus: Consensus,
    pub(crate) cluster: ClusterId,
    /// Wakes tasks that wait for a commit or a sweep.
    changes: Notify,
    /// Whether idle hosts may send renewals. Changes only under the lock of `leading`.
    idle: watch::Sender<bool>,
    leading: Mutex<Option<Leading>>,
    /// Outlasts a leadership. Locked after `leading`.
    confirmed: Mutex<Confirmed>,
    /// The same. A new leader needs the sizes of all hosts at once, and agents may report them only every ten seconds.
    resources: Mutex<Resources>,
    /// One step at a time: two would commit the same decision twice.
    stepping: tokio::sync::Mutex<()>,
    /// Held from a choice of hosts until its commit, so that the next choice sees that booking. Locked before `stepping`.
    placing: tokio::sync::Mutex<()>,
    /// Held during a [survey](Self::survey), and keeps its view for the next survey.
    surveying: Arc<tokio::sync::Mutex<Option<Arc<view::View>>>>,
    news: news::News,
    given_up: OnceLock<String>,
    start: Tick,
}

/// The memory of a leader.
#[derive(Debug)]
struct Leading {
    term: u64,
    observed: Observed,
    /// When it was last looked at; that happens many times a second unless this process is stopped.
    looked: Tick,
    /// See [`ACTIVE_MS`].
    active_at: Tick,
    /// The end of the last sweep.
    swept_at: Tick,
    /// A majority has followed this leader at this instant or later.
    confirmed_at: Tick,
    /// The shards that wait for an urgent step.
    urgent: BTreeSet<ShardId>,
    /// The newest copy of `observed`. Its readers free it, outside of the lock.
    view: Weak<view::View>,
}

impl Leading {
    /// Called before every look: a look right after a pause must not conclude anything from the time that passed.
    fn wake(&mut self, now: Tick) {
        let pause_ms = now.ms_since(self.looked);
        if pause_ms > PAUSE_MS {
            tracing::warn!(pause_ms, "this process was paused");
            self.observed.forgive_pause(pause_ms, now);
        }
        self.looked = now;
    }
}

/// See [`CALM_MS`].
fn is_calm(state: &State, observed: &Observed, now: Tick, silent_ms_max: u64) -> bool {
    let reports =
        |host| observed.hosts.get(host).is_some_and(|seen| now.ms_since(seen.at) < silent_ms_max);
    !state.hosts.is_empty()
        && state.hosts.keys().all(reports)
        && observed.shards.values().all(|shard| shard.masterless_since.is_none())
        && state.operations.running().next().is_none()
}

/// Whether no decision waits for a report or for a short deadline.
fn is_settled(state: &State, observed: &Observed, now: Tick) -> bool {
    is_calm(state, observed, now, IDLE_CALM_MS)
        && observed.shards.values().all(is_quiet)
        && observed.work.operations.running().next().is_none()
        && observed.drill.is_none()
        && state.scalings.is_empty()
        && state.conversions.is_empty()
}

fn is_quiet(shard: &SeenShard) -> bool {
    shard.masterless_since.is_none() && shard.unserved_since.is_none() && shard.switchover.is_none()
}

impl Controller {
    pub(crate) fn new(consensus: Consensus, cluster: ClusterId) -> Arc<Controller> {
        Arc::new(Controller {
            consensus,
            cluster,
            changes: Notify::new(),
            idle: watch::Sender::new(false),
            leading: Mutex::new(None),
            confirmed: Mutex::default(),
            resources: Mutex::default(),
            stepping: tokio::sync::Mutex::default(),
            placing: tokio::sync::Mutex::default(),
            surveying: Arc::default(),
            news: news::News::default(),
            given_up: OnceLock::new(),
            start: clock::tick(),
        })
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(self: Arc<Controller>) {
        tokio::join!(self.tick(), self.news.run(self.consensus.watch()));
    }

    /// Returns when the host has other orders than those of `revision`, or after `pause`.
    pub(crate) async fn park(&self, host: &str, revision: u64, pause: Duration) {
        _ = tokio::time::timeout(pause, self.news.after(self.consensus.watch(), host, revision))
            .await;
    }

    /// Records the memory and the disk space of a host, also while another server leads.
    pub(crate) fn hear_resources(&self, report: &MetricsReport) {
        let state = self.consensus.state();
        self.memory()
            .iter_mut()
            .for_each(|leading| leading.observed.resources.hear(&state, report));
        self.resources().hear(&state, report);
    }

    fn resources(&self) -> MutexGuard<'_, Resources> {
        self.resources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the leadership and the clock.
    async fn tick(&self) {
        let mut servers = self.consensus.watch_servers();
        loop {
            self.follow_leadership().await;
            self.update_idle();
            let is_idle = self.is_idle();
            // The sweeps of a fleet have longer pauses in any case.
            let calm = self.with(|state, observed, now| {
                Pace::of(state).sweep_pause_ms() >= CALM_MS
                    || is_calm(state, observed, now, CALM_MS)
            });
            let pause = if is_idle || calm.unwrap_or(false) {
                self.sweep_after(if is_idle { IDLE_SWEEP_MS } else { CALM_MS }).await;
                Duration::from_millis(CALM_MS)
            } else {
                self.sweep_after(0).await;
                TICK
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = servers.changed() => {}
                () = self.active(), if is_idle => {}
            }
        }
    }

    /// Whether idle hosts may send renewals instead of reports.
    pub(crate) fn is_idle(&self) -> bool {
        *self.idle.borrow()
    }

    /// Completes when the controller needs whole reports.
    pub(crate) async fn active(&self) {
        // The sender lives as long as `self`.
        drop(self.idle.subscribe().wait_for(|is_idle| !is_idle).await);
    }

    fn update_idle(&self) {
        let (mut memory, now) = (self.memory(), clock::tick());
        let is_idle = memory.as_mut().is_some_and(|leading| {
            leading.wake(now);
            now.ms_since(leading.active_at) >= ACTIVE_MS
                && is_settled(&self.consensus.state(), &leading.observed, now)
        });
        self.idle.send_if_modified(|was_idle| std::mem::replace(was_idle, is_idle) != is_idle);
    }

    /// Answers all parked renewals, and has the hosts send whole reports.
    fn activate(&self) {
        self.memory().iter_mut().for_each(|leading| leading.active_at = clock::tick());
        self.update_idle();
    }

    async fn follow_leadership(&self) {
        let is_superseded = self.consensus.is_superseded().await;
        let servers = self.consensus.servers();
        if is_superseded || servers.leader != Some(servers.own_id) {
            return self.resign();
        }
        if self.memory().as_ref().is_some_and(|leading| leading.term == servers.term) {
            return;
        }
        let confirm = self.consensus.leads_with_newest_state();
        if let Ok(true) = tokio::time::timeout(CONFIRM_TIMEOUT, confirm).await {
            tracing::info!(term = servers.term, "leader");
            let looked = clock::tick();
            let mut observed = Observed::new(looked);
            observed.confirmed = self.confirmed();
            observed.resources = self.resources().clone();
            *self.memory() = Some(Leading {
                term: servers.term,
                observed,
                looked,
                active_at: looked,
                swept_at: looked,
                confirmed_at: looked,
                urgent: BTreeSet::new(),
                view: Weak::new(),
            });
        }
    }

    /// Forgets all observations. Waiting requests fail, and their clients turn to another config server.
    pub(crate) fn resign(&self) {
        let Some(Leading { term, observed, .. }) = self.memory().take() else { return };
        self.merge_confirmed(&observed.confirmed);
        tracing::info!(term, "no longer leader");
        self.update_idle();
        self.notify();
    }

    /// The newest confirmed positions that this server knows.
    pub(crate) fn confirmed(&self) -> Confirmed {
        self.merge_confirmed(&Confirmed::default())
    }

    /// Adds positions from another server or from the disk, and returns all positions.
    pub(crate) fn merge_confirmed(&self, other: &Confirmed) -> Confirmed {
        let mut memory = self.memory();
        let mut all = self.confirmed.lock().unwrap_or_else(PoisonError::into_inner);
        all.merge(other);
        memory.iter().for_each(|leading| all.merge(&leading.observed.confirmed));
        all.prune(&self.consensus.state());
        memory.iter_mut().for_each(|leading| leading.observed.confirmed.clone_from(&all));
        all.clone()
    }

    fn memory(&self) -> MutexGuard<'_, Option<Leading>> {
        self.leading.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `look` on the newest state and what was observed, if this server leads.
    pub(crate) fn with<T>(
        &self,
        look: impl FnOnce(&State, &mut Observed, Tick) -> T,
    ) -> Result<T, ApiError> {
        self.as_leader(|state, leading, now| look(state, &mut leading.observed, now))
    }

    fn as_leader<T>(
        &self,
        look: impl FnOnce(&State, &mut Leading, Tick) -> T,
    ) -> Result<T, ApiError> {
        let mut memory = self.memory();
        let Some(leading) = &mut *memory else {
            drop(memory);
            return Err(self.not_leading());
        };
        // Read under the lock, so that whoever holds it later sees no older state.
        let state = self.consensus.state();
        let now = clock::tick();
        leading.wake(now);
        leading.observed.backups.time = clock::unix_ms();
        Ok(look(&state, leading, now))
    }

    /// Completes at the next commit or [sweep](steps) after this call. Call this before reading the state, and await it afterwards.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.activate();
        self.changed_in_background()
    }

    /// As [`changed`](Self::changed), for a permanent task. Idle hosts stay idle.
    pub(crate) fn changed_in_background(&self) -> Notified<'_> {
        self.changes.notified()
    }

    /// Wakes the tasks that wait for a change.
    pub(crate) fn notify(&self) {
        self.changes.notify_waiters();
    }

    /// Calls `look` after each change until it returns a value. Fails if this server no longer leads.
    pub(crate) async fn until<T>(
        &self,
        mut look: impl FnMut(&State, &mut Observed, Tick) -> Option<T>,
    ) -> Result<T, ApiError> {
        loop {
            let changed = self.changed();
            if let Some(value) = self.with(&mut look)? {
                return Ok(value);
            }
            changed.await;
        }
    }

    /// Waits until a condition holds, but no longer than `limit`.
    pub(crate) async fn wait(
        &self,
        limit: Duration,
        mut holds: impl FnMut(&State, &mut Observed, Tick) -> bool,
    ) -> Result<(), ApiError> {
        let held = self.until(|state, observed, now| holds(state, observed, now).then_some(()));
        tokio::time::timeout(limit, held).await.unwrap_or(Ok(()))
    }

    /// `ip:port` of all config servers.
    pub(crate) fn config_servers(&self) -> Vec<String> {
        self.consensus.servers().members.into_values().collect()
    }

    /// `ip:port` of all config servers, in the order in which clients should ask them.
    ///
    /// Servers that have not rejoined after a takeover come last, because they may still lead their old group.
    pub(crate) fn servers_to_ask(&self) -> Vec<String> {
        let (state, servers) = (self.consensus.state(), self.consensus.servers());
        let mut members = Vec::from_iter(servers.members);
        members.sort_by_cached_key(|(id, _)| {
            *id != servers.own_id
                && state.rejoining_servers().any(|(rejoining, _)| rejoining == *id)
                && self.consensus.roster().known(*id).is_none()
        });
        members.into_iter().map(|(_, address)| address).collect()
    }

    /// Whom to ask instead.
    pub(crate) fn not_leading(&self) -> ApiError {
        let servers = self.consensus.servers();
        let other = servers.leader.filter(|leader| *leader != servers.own_id);
        match (other, servers.leader_address()) {
            (Some(_), Some(address)) => {
                let mut error =
                    ApiError::new(ErrorCode::NotLeader, format!("the leader is {address}"));
                error.leader = Some(address);
                error
            }
            _ => ApiError::new(ErrorCode::NoLeader, "the config servers have no leader at present")
                .hint("an election takes about a second; ask again"),
        }
    }

    /// Takes in a report; the instant is that of its arrival.
    pub(crate) fn accept(&self, report: &HostReport) -> Result<Tick, ApiError> {
        let (accepted, is_troubled) = self.with(|state, observed, now| {
            let accepted = observed.accept(self.cluster, state, report, now).map(|()| now);
            let nodes = state.nodes_of(&report.host);
            (accepted, !nodes.filter_map(|node| observed.shards.get(&node.shard)).all(is_quiet))
        })?;
        if is_troubled && self.is_idle() {
            self.update_idle();
        }
        accepted.map_err(|refused| {
            let code = match refused {
                ReportRefused::ForeignCluster { .. } => ErrorCode::ForeignCluster,
                ReportRefused::Superseded(_) | ReportRefused::OutOfOrder => ErrorCode::Stale,
                ReportRefused::Removed(_) => ErrorCode::Removed,
            };
            ApiError::new(code, refused.to_string())
        })
    }

    /// Decides nothing any more, as others are in charge.
    pub(crate) fn give_up(&self, why: &str) {
        if self.given_up.set(why.to_owned()).is_ok() {
            tracing::error!(why, "this config server names no master any more");
        }
    }

    /// Why it decides nothing any more, if that is so.
    pub(crate) fn given_up(&self) -> Option<&String> {
        self.given_up.get()
    }

    /// Whether every config server can read the command. For a silent server, the committed capabilities count.
    pub(crate) fn is_readable_by_all(&self, command: &Command) -> bool {
        let common = self.consensus.state().capabilities.common;
        let mut servers = self.consensus.capabilities().into_values();
        servers.all(|known| known.unwrap_or(common).has(command.capabilities()))
    }

    /// The revision of the newest state there is; `None` unless this server certainly leads.
    pub(crate) async fn newest_revision(&self) -> Option<u64> {
        let revision = self.with(|state, _, _| state.revision).ok()?;
        // Asked last: nobody else led while the state was looked at.
        self.consensus.certainly_leads().await.then_some(revision)
    }

    /// Whether this server has certainly led since the newest report of `host` arrived. A later leader then waits for the end of
    /// the leases that answer this report. One check serves all reports that are parked meanwhile.
    async fn has_led_since_report(&self, host: &str) -> bool {
        let look = self.as_leader(|_, leading, now| {
            let seen = leading.observed.hosts.get(host);
            (seen.is_some_and(|seen| seen.at < leading.confirmed_at), now)
        });
        let Ok((is_confirmed, asked_at)) = look else { return false };
        is_confirmed
            || self.consensus.certainly_leads().await
                && self.as_leader(|_, leading, _| leading.confirmed_at = asked_at).is_ok()
    }

    /// Leases for the nodes of `host`.
    pub(crate) async fn grant_leases(&self, host: &str) -> Vec<LeaseGrant> {
        if self.given_up.get().is_some() || !self.has_led_since_report(host).await {
            return Vec::new();
        }
        let granted = self.with(|state, observed, now| {
            let grants = lease::grants(state, observed, host, now);
            // Each nonce is older than the arrival of its report, however long the answer was parked.
            let received = observed.hosts.get(host).map_or(now, |seen| seen.at);
            for grant in &grants {
                if let Some(shard) = state.shard_of(grant.node) {
                    observed.leases.note(shard.id, grant.epoch, received);
                }
            }
            grants
        });
        granted.unwrap_or_default()
    }
}
