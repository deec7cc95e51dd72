//! When the controller decides, and how its plans are committed.
//!
//! | step | decides | when |
//! |---|---|---|
//! | urgent | masters, in-sync sets and slot moves of the reporting host's shards | at each report |
//! | sweep | everything, also placement and backups | at each report in a small cluster; else at ticks, with a pause that grows with the cluster |
//!
//! So a report costs what its host has. Failover needs no sweep, because the host of each live replica reports twice a second or more.

use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use planner::config_recovery::outdated;
use planner::observed::Moving;
use planner::reconcile::{decide, decide_urgent};
use planner::state::{Applied, Command, State};

use super::Controller;
use crate::consensus::ProposeError;

/// A cluster with at most this many hosts, nodes and proxies is small: a sweep costs about as much as the rest of a report.
const SMALL_COUNT_MAX: usize = 64;
/// The pause between two sweeps of a larger cluster, ms: the least pause, and one more for this many hosts, nodes and proxies.
const SWEEP_PAUSE_MS_MIN: u64 = 50;
const SWEPT_IN_A_MS: usize = 40;
/// Decisions that may follow from each other in one step.
const ROUNDS_MAX: usize = 8;
/// The most commands in one write to Raft.
const BATCH_COUNT_MAX: usize = 128;
/// How long a request waits for the decisions that follow from it. An agent sends its next report after the answer, so a
/// longer wait for slow commits would make a healthy host look silent.
const STEP_TIMEOUT: Duration = Duration::from_millis(500);

/// The least time between two sweeps, ms. 0 in a small cluster.
fn sweep_pause_ms(state: &State) -> u64 {
    match state.hosts.len() + state.nodes.len() + state.proxies.len() {
        ..=SMALL_COUNT_MAX => 0,
        count => SWEEP_PAUSE_MS_MIN + (count / SWEPT_IN_A_MS) as u64,
    }
}

impl Controller {
    /// Decides what follows from the report of a host. In a large cluster, waits only if a shard of that host needs a command.
    pub(crate) async fn step_after_report(self: &Arc<Controller>, host: &str) {
        let needs = self.as_leader(|state, leading, now| {
            let shards = state.shards_on(host);
            let is_urgent = !decide_urgent(state, &leading.observed, &shards, now).is_empty();
            if is_urgent {
                leading.urgent.extend(shards);
            }
            (is_urgent, sweep_pause_ms(state) == 0)
        });
        let (is_urgent, is_small) = needs.unwrap_or_default();
        if is_urgent || is_small {
            let controller = Arc::clone(self);
            let step = async move {
                if is_urgent {
                    controller.step_urgently().await;
                }
                if is_small {
                    controller.sweep().await;
                }
            };
            self.wait_for(step).await;
        }
    }

    /// Sweeps at once, because a user's request has changed the state.
    pub(crate) async fn step(self: &Arc<Controller>) {
        let controller = Arc::clone(self);
        self.wait_for(async move { controller.sweep().await }).await;
    }

    /// Waits for a step, but no longer than [`STEP_TIMEOUT`].
    ///
    /// The step goes on in its own task even if the request ends: a step must not end between a commit and its note.
    async fn wait_for(&self, step: impl Future<Output = ()> + Send + 'static) {
        if let Ok(Err(error)) = tokio::time::timeout(STEP_TIMEOUT, tokio::spawn(step)).await {
            tracing::error!(%error, "a step of the controller failed");
        }
        self.notify();
    }

    /// Sweeps if the last sweep is `pause_ms` ago, and the pause of a large cluster is over.
    pub(super) async fn sweep_after(&self, pause_ms: u64) {
        let is_early = self.as_leader(|state, leading, now| {
            now.ms_since(leading.swept_at) < pause_ms.max(sweep_pause_ms(state))
        });
        // The waiting tasks of a server that does not lead get their ticks too.
        if !is_early.unwrap_or(false) {
            self.sweep().await;
            self.notify();
        }
    }

    /// Decides for the shards of all reports that are waiting. So their commands share a write to Raft.
    async fn step_urgently(&self) {
        let _one_at_a_time = self.stepping.lock().await;
        let shards = self.as_leader(|_, leading, _| std::mem::take(&mut leading.urgent));
        let shards = shards.unwrap_or_default();
        for _ in 0..ROUNDS_MAX {
            let plan = self.with(|state, observed, now| {
                observed.refresh_shards(state, &shards, now);
                let may_name = outdated::may_name(state, observed, self.start, now);
                Plan::new(decide_urgent(state, observed, &shards, now), may_name, now)
            });
            let Ok(plan) = plan else { return };
            if !self.carry_out(plan).await {
                return;
            }
        }
    }

    /// Decides for the whole cluster. In a small cluster, goes on until there is nothing left to decide.
    async fn sweep(&self) {
        let _one_at_a_time = self.stepping.lock().await;
        for _ in 0..ROUNDS_MAX {
            let planned = self.as_leader(|state, leading, now| {
                let observed = &mut leading.observed;
                observed.server_capabilities = self.consensus.capabilities();
                observed.refresh(state, now);
                let may_name = outdated::may_name(state, observed, self.start, now);
                let plan = Plan::new(decide(state, observed, now), may_name, now);
                leading.swept_at = clock::tick();
                (plan, sweep_pause_ms(state) == 0)
            });
            let Ok((plan, is_small)) = planned else { return };
            if !self.carry_out(plan).await || !is_small {
                return;
            }
        }
    }

    /// Commits a plan. Returns whether the state has changed, and more may follow from that.
    async fn carry_out(&self, plan: Plan) -> bool {
        if self.given_up.get().is_some() {
            return false;
        }
        let mut any_applied = false;
        for batch in plan.commands.chunks(BATCH_COUNT_MAX) {
            for (command, result) in batch.iter().zip(self.commit_all(batch, plan.decided).await) {
                match result {
                    Ok(_) => any_applied = true,
                    Err(ProposeError::Rejected(rejected)) => {
                        tracing::debug!(%rejected, ?command, "came too late");
                    }
                    Err(error @ (ProposeError::NotLeader(_) | ProposeError::Unknown(_))) => {
                        tracing::warn!(%error, ?command, "not committed");
                        return false;
                    }
                }
            }
        }
        any_applied
    }

    /// Commits a command that a person asked for.
    pub(crate) async fn commit(&self, command: &Command) -> Result<Applied, ProposeError> {
        let mut results = self.commit_all(std::slice::from_ref(command), clock::tick()).await;
        results.pop().expect("each command has a result")
    }

    async fn commit_all(
        &self,
        commands: &[Command],
        decided: Tick,
    ) -> Vec<Result<Applied, ProposeError>> {
        // A failover must not wait for an upgrade: with an older config server it stays on its timeline.
        let proposed = Vec::from_iter(commands.iter().map(|command| {
            let branching = command.on_new_timeline().filter(|it| self.is_readable_by_all(it));
            branching.unwrap_or_else(|| command.clone())
        }));
        let results = self.consensus.propose_all(proposed).await;
        for (command, result) in commands.iter().zip(&results) {
            result.iter().for_each(|applied| self.note(command, applied, decided));
        }
        if results.iter().any(Result::is_ok) {
            self.activate();
            self.notify();
        }
        results
    }

    /// Remembers what the leader alone needs of a command that was committed.
    fn note(&self, command: &Command, applied: &Applied, decided: Tick) {
        let noted = self.with(|state, observed, now| {
            match (command, applied.event) {
                (Command::Promote { shard, .. }, Some(event)) => {
                    let moving = Moving { event, decided, committed: now };
                    observed.shards.entry(*shard).or_default().moving = Some(moving);
                }
                (Command::CompleteMove { event, .. }, _) => {
                    for shard in observed.shards.values_mut() {
                        shard.moving = shard.moving.filter(|moving| moving.event != *event);
                    }
                }
                _ => {}
            }
            if let Some(event) = applied.event.and_then(|id| state.event(id)) {
                tracing::info!(event = event.id, "{}", event.message);
            }
        });
        if noted.is_err() {
            tracing::debug!("the leadership ended while a command was committed");
        }
    }
}

/// The commands of one decision, in order.
struct Plan {
    commands: Vec<Command>,
    decided: Tick,
}

impl Plan {
    /// `may_name`: see [`outdated::may_name`].
    fn new(mut commands: Vec<Command>, may_name: bool, decided: Tick) -> Plan {
        commands.retain(|command| may_name || !matches!(command, Command::Promote { .. }));
        Plan { commands, decided }
    }
}
