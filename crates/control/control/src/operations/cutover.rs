//! Cutover: an instance replaces the server that it follows.
//!
//! ```text
//!   CheckCutover --SetEnding--> FenceSource --EndSource--> OpenInstance      anything else: SetEnding(No), and it follows again
//!         '-------------- the source is lost: LoseSource -------^
//! ```
//!
//! Invariant: source and instance never both accept writes, unless a source returns that a user had declared lost.

use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{
    ApiError, CutoverOutcome, CutoverRequest, Ending, ErrorCode, OperationKind, SourceState,
};
use base::{Tick, UnixMs, clock};
use planner::import::cutover::{LOST_MS, is_complete, is_unfenced, remedy_of_stop};
use planner::import::progress::FILE_HINT;
use planner::observed::Observed;
use planner::operations::model::{Outcome, Phase};
use planner::state::{Command, State};
use planner::status::instance_status;

use super::runner::{self, Runner, conflict};
use crate::changes::commit::commit;
use crate::changes::facts::wait_for_masters;
use crate::controller::Controller;

const RESUMED: &str = "nothing was lost, and the source takes writes again";
pub(super) const UNCONFIRMED: &str = "the source may still refuse writes with NOREPLICAS. If so, send it, or its master: \
    CONFIG SET min-replicas-to-write 0";
/// The longest wait for the source to confirm that it takes writes again. A deletion waits within its client's timeout.
const UNFENCE_MAX: Duration = Duration::from_secs(5);
const TIMEOUT_DEFAULT_MS: u64 = 30_000;
/// How long values may differ, or the source may refuse to stop its writers, before the cutover treats that as an error.
const DOUBT_MAX: Duration = Duration::from_secs(2);
/// How long a master may take to receive the order to take writes.
const OPEN_MAX: Duration = Duration::from_secs(10);
/// The longest wait for a silent source to be counted as lost.
const LOST_MAX: Duration = Duration::from_millis(2 * LOST_MS);
/// A source that answered this recently is alive.
const HEARD_MS: u64 = LOST_MS / 2;

fn ending(request: &CutoverRequest) -> Ending {
    if request.writers_stopped { Ending::Stopped } else { Ending::Fence }
}

fn unfence(name: &str) -> Command {
    Command::SetEnding { name: name.to_owned(), ending: Ending::No }
}

/// The progress of the instance in copying its source.
fn source(
    runner: &Runner,
    state: &State,
    observed: &Observed,
    now: Tick,
) -> Result<SourceState, ApiError> {
    instance_status(state, observed, runner.instance(state)?, now).source.ok_or_else(|| {
        let name = runner.name();
        conflict(format!("instance {name} takes over nobody's data: it takes writes already"))
    })
}

pub(super) async fn check(runner: &Runner, request: &CutoverRequest) -> Result<(), ApiError> {
    let name = runner.name();
    let refusal = |text: String, hint| Err(ApiError::new(ErrorCode::NotEligible, text).hint(hint));
    runner.check_recent("nothing was changed")?;
    runner.until_workers_report().await?;
    wait_for_masters(&runner.controller, name).await?;
    let source = runner.controller.with(|state, seen, now| source(runner, state, seen, now))??;
    if let Some(why) = source.overflow().filter(|_| !request.force) {
        let hint = format!(
            "give it more memory: `pollux instance set {name} maxmemory=SIZE`; or accept that with --force"
        );
        return refusal(why, hint);
    }
    if request.source_lost {
        let fenced = clock::unix_ms();
        let source = Box::new(until_lost(runner).await?);
        let lose = Command::LoseSource { name: name.to_owned() };
        return runner.advance(Phase::OpenInstance { source, fenced }, vec![lose]).await;
    }
    if source.stopped.is_some() {
        let text = format!("instance {name} cannot take over: it {source}");
        return refusal(text, remedy_of_stop(name, &source));
    }
    if !source.is_following() {
        let hint = "wait until `pollux status` says that it follows; if the source is gone for good: --source-lost";
        let text = format!("instance {name} cannot take over yet: it {source}");
        return refusal(text, hint.to_owned());
    }
    let fence = Command::SetEnding { name: name.to_owned(), ending: ending(request) };
    runner.advance(Phase::FenceSource(request.clone()), vec![fence]).await
}

/// Waits until it is certain that the source does not answer. Returns its last known state.
async fn until_lost(runner: &Runner) -> Result<SourceState, ApiError> {
    let (name, begun) = (runner.name(), Instant::now());
    let lost = runner.until(|state, observed, now| {
        let source = source(runner, state, observed, now)?;
        let copy = state.copies.get(name).copied().unwrap_or_default();
        let SourceState { host, port, silent_ms, .. } = &source;
        if let Some(lost_at) = copy.lost_at {
            if !copy.is_whole {
                let text =
                    format!("instance {name} never had all data of redis://{host}:{port}: {source}");
                return Err(ApiError::new(ErrorCode::NotEligible, text)
                    .hint("delete it, and create it from a backup of that server"));
            }
            let silent_ms = Some(clock::unix_ms().0.saturating_sub(lost_at.0));
            return Ok(Progress::Done(SourceState { silent_ms, source_keys: copy.keys, ..source }));
        }
        let is_heard = silent_ms.is_some_and(|ms| ms < HEARD_MS) && source.is_following();
        if is_heard || begun.elapsed() > LOST_MAX {
            let text = format!("it is not certain that the source is lost: instance {name} {source}");
            return Err(conflict(text).hint(
                "if it answers, cut over without --source-lost, and no write is lost; else ask again in 10 s",
            ));
        }
        Ok(Progress::Waiting(0, "waits whether the source answers".to_owned()))
    });
    lost.await
}

pub(super) async fn fence(runner: &Runner, request: &CutoverRequest) -> Result<(), ApiError> {
    let (name, mut begun) = (runner.name(), Instant::now());
    match until_complete(runner, request, &mut begun).await {
        Ok(source) => {
            let waited_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            let fenced = UnixMs(clock::unix_ms().0.saturating_sub(waited_ms));
            let open = Phase::OpenInstance { source: Box::new(source), fenced };
            runner.advance(open, vec![Command::EndSource { name: name.to_owned() }]).await
        }
        Err(error) if runner.operation.kind == OperationKind::Import => {
            runner.check_cancelled()?;
            runner.end(Outcome::Failed(error.hint(FILE_HINT)), vec![unfence(name)]).await
        }
        Err(error) => Err(error),
    }
}

/// Lets the source of a failed or cancelled cutover take writes again. Returns what is known of the source then.
pub(super) async fn give_up(
    runner: &Runner,
    request: &CutoverRequest,
) -> Result<&'static str, ApiError> {
    let is_there = runner.instance(&runner.controller.consensus.state()).is_ok();
    let is_lifted = is_there && lift_fence(&runner.controller, runner.name()).await?;
    Ok(if is_lifted || request.writers_stopped { RESUMED } else { UNCONFIRMED })
}

/// Takes the order to stop the source's writers back. Returns whether the source has confirmed that in time.
async fn lift_fence(controller: &Controller, name: &str) -> Result<bool, ApiError> {
    if controller.consensus.state().sources.get(name).is_some_and(|it| it.ending != Ending::No) {
        commit(controller, unfence(name)).await?;
    }
    let lifted =
        controller.until(|state, seen, now| is_unfenced(state, seen, name, now).then_some(()));
    Ok(tokio::time::timeout(UNFENCE_MAX, lifted).await.ok().transpose()?.is_some())
}

/// Ends the cutover of an instance that is about to be deleted: only the instance's master can lift the fence.
pub(crate) async fn abandon(controller: &Controller, name: &str, by: &str) -> Result<(), ApiError> {
    let id = controller.with(|state, observed, _| {
        let running = state.operations.running().chain(observed.work.operations.running());
        let mut cutovers = running.filter(|it| it.kind == OperationKind::Cutover);
        cutovers.find(|it| it.instance.as_deref() == Some(name)).map(|it| it.id)
    })?;
    // A cutover that can no longer be cancelled is complete, and its fence stays.
    if let Some(id) = id
        && runner::cancel(controller, id, by).await.is_ok()
    {
        let ended = runner::outcome(controller, id);
        _ = tokio::time::timeout(UNFENCE_MAX + Duration::from_secs(1), ended).await;
    }
    // The operation may have been lost with its leader.
    if controller.consensus.state().sources.get(name).is_some_and(|it| it.ending == Ending::Fence) {
        lift_fence(controller, name).await?;
    }
    Ok(())
}

/// Waits until all in-sync nodes have the source's last write, and the values are equal. `begun` is moved forward while the
/// scan of values makes progress, because the source still accepts writes during the scan.
async fn until_complete(
    runner: &Runner,
    request: &CutoverRequest,
    begun: &mut Instant,
) -> Result<SourceState, ApiError> {
    let (name, force) = (runner.name(), request.force);
    if runner.operation.kind == OperationKind::Cutover {
        runner.check_recent("the cutover is given up")?;
    }
    let timeout = Duration::from_millis(request.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS));
    let (mut doubt, mut compared): (Option<Instant>, u64) = (None, 0);
    let complete = runner.until(|state, observed, now| {
        let source = source(runner, state, observed, now)?;
        if state.sources.get(name).is_some_and(|it| it.ending == Ending::No) {
            return Err(conflict("the cutover was given up before the leader changed".to_owned()));
        }
        let is_complete = is_complete(state, observed, name, now);
        let obstacle = source.difference().or_else(|| source.overflow().filter(|_| !force));
        // A value may differ for a moment after the last write has come.
        let is_forced = force && doubt.is_some_and(|since| since.elapsed() > DOUBT_MAX);
        if is_complete && (obstacle.is_none() || is_forced) {
            return Ok(Progress::Done(source));
        }
        if let Some(scan) =
            source.values.as_ref().filter(|it| it.is_scanning && it.compared != compared)
        {
            (compared, *begun) = (scan.compared, Instant::now());
        }
        let has_order = source.ending == ending(request);
        let trouble = match &source.problem {
            _ if is_complete => obstacle,
            Some(problem) if has_order => Some(problem.clone()),
            _ if has_order && source.is_complete => Some(source.to_string()),
            _ => None,
        };
        doubt = trouble.as_ref().map(|_| doubt.unwrap_or_else(Instant::now));
        let is_certain = doubt.is_some_and(|since| since.elapsed() > DOUBT_MAX);
        if let Some(why) = trouble.filter(|_| is_certain && !(force && is_complete)) {
            return Err(ApiError::new(ErrorCode::NotEligible, why));
        }
        if begun.elapsed() > timeout {
            let text = format!("the last writes did not arrive in time: instance {name} {source}");
            return Err(ApiError::new(ErrorCode::Timeout, text));
        }
        Ok(Progress::Waiting(50, format!("{name} {source}")))
    });
    complete.await
}

/// Waits until the master accepts writes, or until a timeout.
pub(super) async fn open(
    runner: &Runner,
    source: &SourceState,
    fenced: UnixMs,
) -> Result<(), ApiError> {
    let begun = Instant::now();
    let endpoint = runner.until(|state, observed, now| {
        let instance = runner.instance(state)?;
        let shard = instance.shards.first().and_then(|id| state.shards.get(id));
        let master = shard.and_then(|shard| observed.live_master(state, shard, now));
        let is_open = master.is_some_and(|master| master.source.is_none());
        Ok(match is_open || begun.elapsed() > OPEN_MAX {
            true => Progress::Done(state.endpoints(instance).into_iter().next()),
            false => Progress::Waiting(90, "waits until the master takes writes".to_owned()),
        })
    });
    let endpoint = endpoint.await?.unwrap_or_default();
    let unavailable_ms = clock::unix_ms().0.saturating_sub(fenced.0);
    let (instance, source) = (runner.name().to_owned(), source.clone());
    runner.done(CutoverOutcome { instance, endpoint, source, unavailable_ms }).await
}
