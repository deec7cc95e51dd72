//! `POST /v1/instances/{name}/failover`: moves the mastership because a person asked for it.
//!
//! With a living master this is a switchover. Without one the controller is at work already, and the request
//! waits for it; only `accept_data_loss` lets a person go further than the controller may.
//! A shard without any node that has data is then replaced by an empty one.
//! Where there are several shards the target says which of them is meant, and `accept_data_loss` all that have no master.

use std::time::Duration;

use api::{ApiError, Cause, ErrorCode, Event, EventKind, FailoverOutcome, FailoverRequest};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use base::{NodeId, ShardId, Tick};
use futures_util::future::join_all;
use planner::mastership::failover::{Rule, Verdict, choose, record};
use planner::mastership::switchover::{
    TIMEOUT_DEFAULT_MS, TIMEOUT_MAX_MS, is_complete, knows_successors, leave_host as leave,
};
use planner::observed::Observed;
use planner::state::{Command, Mastership, Shard, State as Desired};

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};
use super::lost;
use crate::changes::commit::{after_commit, commit};
use crate::changes::facts::no_instance;

/// What a switchover may take beyond the time for catching up: fence, election of a config leader, commit.
const GRACE: Duration = Duration::from_secs(5);
/// For how long the masters of a host that stops may move.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// What has to be done for a request.
enum Step {
    /// Commit this, then wait for the end of the story that begins with its event.
    Commit(Box<Command>),
    /// A story that began with this event is under way: wait for its end.
    Join(u64),
    /// The master has just been named, or is about to be replaced: it shows in a moment which.
    Look(u64),
}

pub(super) async fn failover(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<FailoverOutcome>, Failure> {
    let request: FailoverRequest =
        if body.is_empty() { FailoverRequest::default() } else { parse(&body)? };
    let timeout_ms = request.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS);
    if timeout_ms > TIMEOUT_MAX_MS {
        let text = format!("timeout_ms: at most {TIMEOUT_MAX_MS}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    let shards = app.controller.with(|state, _, _| concerned(state, &name, &request))??;
    let moves = shards.into_iter();
    let moves = moves.map(|shard| move_master(&app, &name, shard, &request, timeout_ms));
    // All of them come to their end, whatever becomes of one.
    let outcomes: Vec<Result<FailoverOutcome, ApiError>> = join_all(moves).await;
    let outcomes: Vec<FailoverOutcome> = outcomes.into_iter().collect::<Result<_, _>>()?;
    Ok(Json(outcomes.into_iter().next().ok_or_else(|| no_instance(&name))?))
}

/// The shards whose masters are to move.
fn concerned(
    state: &Desired,
    name: &str,
    request: &FailoverRequest,
) -> Result<Vec<ShardId>, ApiError> {
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    if let [only] = instance.shards.as_slice() {
        return Ok(vec![*only]);
    }
    let shards: Vec<&Shard> =
        instance.shards.iter().filter_map(|id| state.shards.get(id)).collect();
    if let Some(target) = request.target {
        let shard = shards.iter().find(|shard| shard.nodes.contains(&target));
        return shard.map(|shard| vec![shard.id]).ok_or_else(|| no_node(target, name));
    }
    let masters: Vec<(ShardId, Option<NodeId>)> =
        shards.iter().map(|shard| (shard.id, shard.master())).collect();
    if request.accept_data_loss {
        let vacant = masters.iter().filter(|(_, master)| master.is_none());
        let vacant: Vec<ShardId> = vacant.map(|(shard, _)| *shard).collect();
        let text = format!("each shard of instance {name} has a master");
        let error = ApiError::new(ErrorCode::Conflict, text).hint("see `pollux status`");
        return if vacant.is_empty() { Err(error) } else { Ok(vacant) };
    }
    let named = masters.iter().map(|(shard, master)| match master {
        Some(master) => format!("{shard}: {master}"),
        None => format!("{shard}: none"),
    });
    let named: Vec<String> = named.collect();
    let text = format!("instance {name} has {} masters ({})", shards.len(), named.join(", "));
    Err(ApiError::new(ErrorCode::Invalid, text)
        .hint("name the replica that is to take over as `target`; `pollux status` shows them"))
}

/// Waits until the shard has another master, or until that is given up.
async fn move_master(
    app: &App,
    name: &str,
    shard: ShardId,
    request: &FailoverRequest,
    timeout_ms: u64,
) -> Result<FailoverOutcome, ApiError> {
    let deadline = Duration::from_millis(timeout_ms) + GRACE;
    let replaced = match request.accept_data_loss && request.target.is_none() {
        true => lost::begin_empty(app, shard).await?,
        false => None,
    };
    let shard = replaced.as_ref().and_then(|event| event.shard).unwrap_or(shard);
    let moved = async {
        let began = match &replaced {
            Some(event) => event.id,
            None => begin(app, shard, request, timeout_ms).await?,
        };
        app.controller.step().await;
        let event = end_of(app, shard, began).await.map_err(after_commit)?;
        if is_served_after(event.kind) {
            served(app, shard).await.map_err(after_commit)?;
        }
        Ok::<Event, ApiError>(event)
    };
    let event = match tokio::time::timeout(deadline, moved).await {
        Ok(event) => event?,
        Err(_) => return Err(not_in_time(app, shard)),
    };
    let state = app.controller.consensus.state();
    let now = state.shards.get(&shard);
    match event.kind {
        EventKind::FailoverRefused => {
            Err(ApiError::new(ErrorCode::NotEligible, event.message).hint(LOSS_HINT))
        }
        EventKind::SwitchoverAborted => Err(ApiError::new(ErrorCode::Timeout, event.message)
            .hint("the old master goes on; nothing was lost")),
        _ => Ok(FailoverOutcome {
            instance: name.to_owned(),
            shard,
            master: now.and_then(Shard::master),
            epoch: now.map_or(0, |shard| shard.epoch.0),
            event: replaced.unwrap_or(event),
        }),
    }
}

/// `POST /v1/hosts/{host}/handover`: the agent of the host is about to end its nodes. Answered when their masterships are
/// elsewhere; those that nobody can take over stay.
pub(super) async fn leave_host(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
) -> Result<Json<serde_json::Value>, Failure> {
    check_machine(&app, &host, machine_of(&headers))?;
    let known = app
        .controller
        .until(|state, observed, now| knows_successors(state, observed, &host, now).then_some(()));
    known.await?;
    let plan = app.controller.with(|state, observed, now| {
        let shards = state.shards.values();
        let moves =
            shards.filter_map(|shard| Some((shard.id, leave(state, observed, shard, &host, now)?)));
        moves.collect::<Vec<(ShardId, Command)>>()
    })?;
    let mut begun = Vec::new();
    for (shard, command) in plan {
        match app.controller.commit(&command).await {
            Ok(applied) => begun.push((shard, applied.event.unwrap_or(0))),
            Err(error) => tracing::info!(%shard, %error, "its master stays on a host that stops"),
        }
    }
    app.controller.step().await;
    let all_moved = async {
        for (shard, event) in begun {
            if is_served_after(end_of(&app, shard, event).await?.kind) {
                served(&app, shard).await?;
            }
        }
        Ok::<(), ApiError>(())
    };
    // The agent ends its nodes in any case.
    if let Ok(moved) = tokio::time::timeout(LEAVE_MAX, all_moved).await {
        moved.map_err(after_commit)?;
    }
    Ok(Json(serde_json::json!({})))
}

/// Commits the first step; returns the event after which the outcome is to be found.
async fn begin(
    app: &App,
    shard: ShardId,
    request: &FailoverRequest,
    timeout_ms: u64,
) -> Result<u64, ApiError> {
    let mut looked_at = None;
    loop {
        let changed = app.controller.changed();
        let step = app.controller.with(|state, observed, now| {
            let shard = state.shards.get(&shard).ok_or_else(|| gone(shard))?;
            first_step(state, observed, shard, request, timeout_ms, now)
        })??;
        match step {
            Step::Join(event) => return Ok(event),
            Step::Look(event) => {
                let event = *looked_at.get_or_insert(event);
                if find_end(&app.controller.consensus.state(), shard, event).is_some() {
                    return Ok(event);
                }
                changed.await;
            }
            Step::Commit(command) => {
                let is_final = matches!(*command, Command::Promote { .. });
                let event = commit(&app.controller, *command).await?.event.unwrap_or(0);
                // The end of the story may be its beginning.
                return Ok(if is_final { event.saturating_sub(1) } else { event });
            }
        }
    }
}

fn no_node(node: NodeId, instance: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("{node} is not a node of instance {instance}"))
}

fn gone(shard: ShardId) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("{shard} was deleted"))
}

/// Whether a master serves, or will in a moment, after such an end.
fn is_served_after(end: EventKind) -> bool {
    matches!(end, EventKind::MasterNamed | EventKind::Failover | EventKind::Switchover)
}

/// Returns when the master of the shard answers clients.
async fn served(app: &App, shard: ShardId) -> Result<(), ApiError> {
    let served = app.controller.until(|state, observed, now| match state.shards.get(&shard) {
        Some(shard) => is_complete(state, observed, shard, now).then_some(Ok(())),
        None => Some(Err(gone(shard))),
    });
    served.await?
}

const LOSS_HINT: &str =
    "start a node of the in-sync set, or accept the loss of what it holds with accept_data_loss";

fn first_step(
    state: &Desired,
    observed: &Observed,
    shard: &Shard,
    request: &FailoverRequest,
    timeout_ms: u64,
    now: Tick,
) -> Result<Step, ApiError> {
    if let Some(target) = request.target
        && !shard.nodes.contains(&target)
    {
        return Err(no_node(target, &shard.instance));
    }
    if let Some(switchover) = shard.switchover {
        if request.target.is_none_or(|target| target == switchover.target) {
            return Ok(Step::Join(switchover.id));
        }
        let text = format!("a switchover to {} is under way", switchover.target);
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    match shard.mastership {
        Mastership::Held { node: master, .. }
            if observed.live_master(state, shard, now).is_some() =>
        {
            let target = switchover_target(state, observed, shard, request.target, master, now)?;
            let (shard, epoch) = (shard.id, shard.epoch);
            Ok(Step::Commit(Box::new(Command::StartSwitchover {
                shard,
                epoch,
                target,
                timeout_ms,
                cause: Cause::Requested,
                reason: String::new(),
            })))
        }
        Mastership::Vacant if request.accept_data_loss => {
            force(state, observed, shard, request.target, now)
        }
        Mastership::Vacant if shard.problem.is_some() => {
            let problem = shard.problem.clone().unwrap_or_default();
            Err(ApiError::new(ErrorCode::NotEligible, problem).hint(LOSS_HINT))
        }
        Mastership::Held { .. } => Ok(Step::Look(state.events_made)),
        // The controller is about to act.
        Mastership::Vacant | Mastership::Ending { .. } => Ok(Step::Join(state.events_made)),
    }
}

fn switchover_target(
    state: &Desired,
    observed: &Observed,
    shard: &Shard,
    asked: Option<NodeId>,
    master: NodeId,
    now: Tick,
) -> Result<NodeId, ApiError> {
    if asked == Some(master) {
        let text = format!("{master} is the master already");
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    if let Some(target) = asked {
        return Ok(target);
    }
    // As if the present master were not there.
    let mut others = shard.clone();
    others.in_sync.remove(&master);
    let has_indexes = |id: &NodeId| observed.index_debt(shard, *id).is_none();
    if others.in_sync.iter().any(has_indexes) {
        others.in_sync.retain(has_indexes);
    }
    match choose(state, observed, &others, now, Rule::InSync).verdict {
        Verdict::Chosen { node, .. } => Ok(node),
        Verdict::Wait(what) => Err(ApiError::new(
            ErrorCode::NotEligible,
            format!("no replica is ready: waits for {what}"),
        )),
        Verdict::Refused(why) => {
            Err(ApiError::new(ErrorCode::NotEligible, why).hint("wait until a replica is in sync"))
        }
    }
}

/// Promotes what is left, because a person said so.
fn force(
    state: &Desired,
    observed: &Observed,
    shard: &Shard,
    target: Option<NodeId>,
    now: Tick,
) -> Result<Step, ApiError> {
    let mut wanted = shard.clone();
    if let Some(target) = target {
        wanted.nodes.retain(|node| *node == target);
    }
    let choice = choose(state, observed, &wanted, now, Rule::AcceptDataLoss);
    let Verdict::Chosen { node, process } = choice.verdict else {
        let why = match choice.verdict {
            Verdict::Refused(why) | Verdict::Wait(why) => why,
            Verdict::Chosen { .. } => String::new(),
        };
        return Err(ApiError::new(ErrorCode::NotEligible, why));
    };
    let decision = format!("a person accepted the loss of what {node} does not hold");
    let mut record = record(observed, shard, Cause::Forced, decision, now);
    record.candidates = choice.candidates;
    let report = observed.newest_report(state, node);
    let (shard, from_epoch) = (shard.id, shard.epoch);
    Ok(Step::Commit(Box::new(Command::Promote {
        shard,
        from_epoch,
        node,
        process,
        report,
        record,
    })))
}

/// Waits for the event that ends what began with event `began`.
async fn end_of(app: &App, shard: ShardId, began: u64) -> Result<Event, ApiError> {
    let mut watch = app.controller.consensus.watch();
    loop {
        let found = find_end(&watch.borrow_and_update(), shard, began);
        if let Some(event) = found {
            return Ok(event);
        }
        if watch.changed().await.is_err() {
            return Err(ApiError::new(ErrorCode::NoLeader, "the config server stops"));
        }
    }
}

/// The event that ends what began with event `began`.
fn find_end(state: &Desired, shard: ShardId, began: u64) -> Option<Event> {
    let is_end = |event: &&Event| {
        event.id > began
            && event.shard == Some(shard)
            && (is_served_after(event.kind)
                || matches!(event.kind, EventKind::FailoverRefused | EventKind::SwitchoverAborted))
    };
    state.events.iter().find(is_end).cloned()
}

fn not_in_time(app: &App, shard: ShardId) -> ApiError {
    let state = app.controller.consensus.state();
    let problem = state.shards.get(&shard).and_then(|shard| shard.problem.clone());
    let why = problem.unwrap_or_else(|| "it is still under way".into());
    ApiError::new(ErrorCode::Timeout, format!("{shard} has no new master yet: {why}"))
        .hint("`pollux events` tells how it ends")
}
