//! When the controller decides, and how its plans are committed.
//!
//! | step | decides | when |
//! |---|---|---|
//! | urgent | masters, in-sync sets and slot moves of the reporting host's shards | at each report |
//! | sweep | everything, also placement and backups | at each report in a small cluster; else at ticks, with a [pause](super::pace) that grows with the cluster |
//!
//! So a report costs what its host has. Failover needs no sweep, because the host of each live replica reports twice a second or more.
//! A fleet is swept on a [copy](super::view) of the reports. That sweep commits no urgent command: it leaves these to an urgent step.

use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use planner::config_recovery::outdated;
use planner::observed::{Moving, Observed};
use planner::placement::seating;
use planner::reconcile::{Sweep, decide, decide_urgent, is_outdated, sweep};
use planner::state::{Applied, Command, State};

use super::{Controller, Leading, Pace};
use crate::consensus::ProposeError;

/// Decisions that may follow from each other in one step.
const ROUNDS_MAX: usize = 8;
/// The most commands in one write to Raft.
const BATCH_COUNT_MAX: usize = 128;
/// How long a request waits for the decisions that follow from it. An agent sends its next report after the answer, so a
/// longer wait for slow commits would make a healthy host look silent.
const STEP_TIMEOUT: Duration = Duration::from_millis(500);

impl Controller {
    /// Decides what follows from the report of a host. In a large cluster, waits only if a shard of that host needs a command.
    pub(crate) async fn step_after_report(self: &Arc<Controller>, host: &str) {
        let needs = self.as_leader(|state, leading, now| {
            let shards = state.shards_on(host);
            let is_urgent = !decide_urgent(state, &leading.observed, &shards, now).is_empty();
            if is_urgent {
                leading.urgent.extend(shards);
            }
            (is_urgent, Pace::of(state).is_small())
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

    /// Sweeps unless the last sweep has ended less than `pause_ms` ago. In a fleet, that pause may be longer.
    pub(super) async fn sweep_after(&self, pause_ms: u64) {
        let is_early = self.as_leader(|state, leading, now| {
            now.ms_since(leading.swept_at) < pause_ms.max(Pace::of(state).sweep_pause_ms())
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
            if self.carry_out(&plan).await != Some(true) {
                return;
            }
        }
    }

    /// Decides for the whole cluster. In a small cluster, goes on until there is nothing left to decide.
    async fn sweep(&self) {
        if !self.pace().is_small() {
            return self.sweep_fleet().await;
        }
        let _one_at_a_time = self.stepping.lock().await;
        for _ in 0..ROUNDS_MAX {
            let plan = self.as_leader(|state, leading, now| {
                let may_name =
                    outdated::may_name(state, self.refreshed(state, leading, now), self.start, now);
                Plan::new(decide(state, &leading.observed, now), may_name, now)
            });
            let Ok(plan) = plan else { return };
            if self.carry_out(&plan).await != Some(true) {
                return;
            }
        }
    }

    async fn sweep_fleet(&self) {
        let _placing = self.placing.lock().await;
        let copied = self.as_leader(|_, leading, now| {
            let state = self.consensus.state();
            self.refreshed(&state, leading, now);
            (state, leading.renew_view(now), now)
        });
        let Ok((then, view, decided)) = copied else { return };
        let state = Arc::clone(&then);
        let Sweep { urgent_shards, rest, .. } =
            Pace::of(&then).aside(move || sweep(&state, &view.observed, decided)).await;
        let is_urgent = self.as_leader(|_, leading, now| {
            leading.swept_at = now;
            leading.urgent.extend(urgent_shards);
            !leading.urgent.is_empty()
        });
        if is_urgent.unwrap_or(false) {
            self.step_urgently().await;
        }
        // Urgent steps get their turn between two batches.
        for batch in rest.chunks(BATCH_COUNT_MAX) {
            let _one_at_a_time = self.stepping.lock().await;
            let commands = self.as_leader(|state, leading, _| {
                let is_same_leader = leading.observed.leading_since <= decided;
                Vec::from_iter(
                    batch
                        .iter()
                        .filter(|it| is_same_leader && !is_outdated(it, &then, state))
                        .cloned(),
                )
            });
            let plan = Plan::new(commands.unwrap_or_default(), false, decided);
            if self.carry_out(&plan).await.is_none() {
                return;
            }
        }
    }

    /// Updates all timers for a sweep.
    fn refreshed<'a>(&self, state: &State, leading: &'a mut Leading, now: Tick) -> &'a Observed {
        leading.swept_at = now;
        leading.observed.server_capabilities = self.consensus.capabilities();
        leading.observed.refresh(state, now);
        &leading.observed
    }

    /// Commits a plan. Returns whether the state has changed, so that more may follow. `None`: this server cannot commit.
    async fn carry_out(&self, plan: &Plan) -> Option<bool> {
        if self.given_up.get().is_some() {
            return None;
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
                        return None;
                    }
                }
            }
        }
        Some(any_applied)
    }

    /// Commits a command that a user has asked for. New shards get their hosts from the ledger.
    pub(crate) async fn commit(&self, command: &Command) -> Result<Applied, ProposeError> {
        let _placing =
            if seating::is_needed(command) { Some(self.placing.lock().await) } else { None };
        let mut results = self.commit_all(&[self.seated(command).await], clock::tick()).await;
        results.pop().expect("each command has a result")
    }

    async fn commit_all(
        &self,
        commands: &[Command],
        decided: Tick,
    ) -> Vec<Result<Applied, ProposeError>> {
        // A forced promotion begins a timeline only if all config servers can read that command: a failover must not wait for an upgrade.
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

    /// Logs the event of a committed command, and notes when a promotion begins and ends.
    fn note(&self, command: &Command, applied: &Applied, decided: Tick) {
        let noted = self.with(|state, observed, now| {
            match (command, applied.event) {
                (Command::Promote { shard, .. }, Some(event)) => {
                    let moving = Moving { event, decided, committed: now };
                    observed.shards.entry(*shard).or_default().moving = Some(moving);
                }
                (Command::CompleteMove { event, .. }, _) => {
                    let shard =
                        state.event(*event).and_then(|it| observed.shards.get_mut(&it.shard?));
                    shard
                        .into_iter()
                        .for_each(|it| _ = it.moving.take_if(|moving| moving.event == *event));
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
