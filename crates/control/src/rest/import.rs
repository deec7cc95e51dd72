//! Instances that take over the data of a running server.
//!
//! ```text
//!   POST /v1/imports   CreateFrom: its master follows the source and refuses writes
//!   POST .../cutover   SetEnding(Fence) -> values are compared -> the source refuses writes -> its last write is on every node in sync
//!                        -> EndSource: the instance takes writes         anything else: SetEnding(No), and it goes on
//!     with source_lost LoseSource, when the source has not answered for a while
//! ```
//!
//! When this server dies in the midst, the next leader ends what was begun ([`cutover`](cluster::import::cutover)).
//!
//! Invariant: at no time do both take writes, unless a source that was said to be lost comes back.

use std::time::{Duration, Instant};

use api::{
    ApiError, CutoverOutcome, CutoverRequest, Edition, Ending, ErrorCode, ImportRequest,
    InstanceSummary, SourceState,
};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use base::clock;
use cluster::import::cutover::{LOST_MS, remedy_of_stop};
use cluster::state::Command;
use cluster::status::status;

use super::app::App;
use super::commit::{after_commit, commit};
use super::failure::{Failure, parse};
use super::instances::{check_agents, create_from, no_instance};

const TIMEOUT_DEFAULT_MS: u64 = 30_000;
const TIMEOUT_MAX_MS: u64 = 3_600_000;
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How long the source's refusal to stop its writers, or a difference, may last until it counts.
const DOUBT_MAX: Duration = Duration::from_secs(2);
/// How long a master may take to hear that it may take writes.
const OPEN_MAX: Duration = Duration::from_secs(10);
/// How long it may take until a source that does not answer counts as lost.
const LOST_MAX: Duration = Duration::from_millis(2 * LOST_MS);
/// A source that was heard so lately answers.
const HEARD_MS: u64 = LOST_MS / 2;

pub(super) async fn create(
    State(app): State<App>,
    body: Bytes,
) -> Result<(StatusCode, Json<InstanceSummary>), Failure> {
    let ImportRequest { instance, source } = parse(&body)?;
    source.check().map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    if instance.edition == Edition::Cluster {
        return Err(only_one_shard().into());
    }
    // A master that such an agent starts would take writes, and the source's image would remove them later.
    check_agents(&app, "which cannot follow a server")?;
    create_from(&app, instance, Some(source)).await
}

pub(super) fn only_one_shard() -> ApiError {
    let text = "an instance of the cluster edition cannot take over data yet";
    ApiError::new(ErrorCode::Invalid, text).hint("create one of the standard edition from it")
}

pub(super) async fn cutover(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<CutoverOutcome>, Failure> {
    let request: CutoverRequest =
        if body.is_empty() { CutoverRequest::default() } else { parse(&body)? };
    let timeout_ms = request.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS);
    if timeout_ms > TIMEOUT_MAX_MS {
        let text = format!("timeout_ms: at most {TIMEOUT_MAX_MS}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    if request.writers_stopped && request.source_lost {
        let text = "writers_stopped and source_lost exclude each other";
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    let ending = if request.writers_stopped { Ending::Stopped } else { Ending::Fence };
    // It goes on to one end or the other when nobody waits for the answer any more.
    let work = async move {
        if !request.force {
            check_fit(&app, &name)?;
        }
        let timeout = Duration::from_millis(timeout_ms);
        match request.source_lost {
            true => go_without(&app, &name).await,
            false => cut_over(&app, &name, Terms { ending, timeout, force: request.force }).await,
        }
    };
    match tokio::spawn(work).await {
        Ok(outcome) => Ok(Json(outcome?)),
        Err(_) => Err(ApiError::new(ErrorCode::Internal, "the cutover failed").into()),
    }
}

/// What a cutover was asked for.
#[derive(Clone, Copy)]
struct Terms {
    ending: Ending,
    timeout: Duration,
    force: bool,
}

/// Refuses a cutover after which the instance would evict keys.
fn check_fit(app: &App, name: &str) -> Result<(), ApiError> {
    let Some(why) = look(app, name)?.0.and_then(|source| source.overflow()) else { return Ok(()) };
    let hint = format!(
        "give it more memory: `pollux instance set {name} maxmemory=SIZE`; or accept that with --force"
    );
    Err(ApiError::new(ErrorCode::NotEligible, why).hint(hint))
}

/// While it exists, the controller leaves the cutover to its request.
struct UnderWay<'a> {
    app: &'a App,
    name: &'a str,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        // Whoever leads instead knows nothing of it.
        let _ = self.app.controller.with(|_, observed, _| observed.cutovers.remove(self.name));
    }
}

impl<'a> UnderWay<'a> {
    fn begin(app: &'a App, name: &'a str) -> Result<UnderWay<'a>, ApiError> {
        let is_first =
            app.controller.with(|_, observed, _| observed.cutovers.insert(name.to_owned()))?;
        if !is_first {
            let text = format!("another request cuts instance {name} over already");
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        Ok(UnderWay { app, name })
    }
}

fn takes_writes(name: &str) -> ApiError {
    let text = format!("instance {name} takes over nobody's data: it takes writes already");
    ApiError::new(ErrorCode::Conflict, text)
}

async fn cut_over(app: &App, name: &str, terms: Terms) -> Result<CutoverOutcome, ApiError> {
    let (state, _) = look(app, name)?;
    let state = state.ok_or_else(|| takes_writes(name))?;
    if state.stopped.is_some() {
        let text = format!("instance {name} cannot take over: it {state}");
        return Err(ApiError::new(ErrorCode::NotEligible, text).hint(remedy_of_stop(name, &state)));
    }
    if !state.is_following() {
        let text = format!("instance {name} cannot take over yet: it {state}");
        return Err(ApiError::new(ErrorCode::NotEligible, text).hint(
            "wait until `pollux status` says that it follows; if the source is gone for good: --source-lost",
        ));
    }
    let _under_way = UnderWay::begin(app, name)?;
    let mut begun = Instant::now();
    commit(app, Command::SetEnding { name: name.to_owned(), ending: terms.ending }).await?;
    match until_complete(app, name, terms, &mut begun).await {
        Ok(source) => {
            let end = Command::EndSource { name: name.to_owned() };
            commit(app, end).await.map_err(after_commit)?;
            outcome(app, name, source, begun).await
        }
        Err(error) => {
            // If another server leads by now, it ends what was begun here.
            let take_back = Command::SetEnding { name: name.to_owned(), ending: Ending::No };
            commit(app, take_back).await.map_err(after_commit)?;
            Err(error.hint("nothing was lost: the source takes writes again, and the instance goes on following"))
        }
    }
}

/// The source is gone for good: the instance takes writes with what it has.
async fn go_without(app: &App, name: &str) -> Result<CutoverOutcome, ApiError> {
    let begun = Instant::now();
    let source = until_lost(app, name).await?;
    commit(app, Command::LoseSource { name: name.to_owned() }).await?;
    outcome(app, name, source, begun).await
}

/// The answer for an instance that was told to take writes, as soon as it does.
async fn outcome(
    app: &App,
    name: &str,
    source: SourceState,
    begun: Instant,
) -> Result<CutoverOutcome, ApiError> {
    let endpoint = until_open(app, name).await.map_err(after_commit)?;
    let unavailable_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
    Ok(CutoverOutcome { instance: name.to_owned(), endpoint, source, unavailable_ms })
}

/// Waits until it is certain that the source does not answer; what is known of it, with its last number of keys.
async fn until_lost(app: &App, name: &str) -> Result<SourceState, ApiError> {
    let begun = Instant::now();
    loop {
        let (source, _) = look(app, name)?;
        let source = source.ok_or_else(|| takes_writes(name))?;
        let copy = app.controller.with(|state, _, _| state.copies.get(name).copied())?;
        let copy = copy.unwrap_or_default();
        let SourceState { host, port, silent_ms, .. } = &source;
        if let Some(lost_at) = copy.lost_at {
            if !copy.is_whole {
                let text = format!(
                    "instance {name} never had all data of redis://{host}:{port}: {source}"
                );
                return Err(ApiError::new(ErrorCode::NotEligible, text)
                    .hint("delete it, and create it from a backup of that server"));
            }
            let silent_ms = Some(clock::unix_ms().0.saturating_sub(lost_at.0));
            return Ok(SourceState { silent_ms, source_keys: copy.keys, ..source });
        }
        let is_heard = silent_ms.is_some_and(|ms| ms < HEARD_MS) && source.is_following();
        if is_heard || begun.elapsed() > LOST_MAX {
            let text =
                format!("it is not certain that the source is lost: instance {name} {source}");
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("if it answers, cut over without --source-lost, and no write is lost; else ask again in 10 s"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// How far the instance is with its source, and whether it has the last write.
fn look(app: &App, name: &str) -> Result<(Option<SourceState>, bool), ApiError> {
    let (status, is_complete) = app.controller.with(|state, observed, now| {
        let is_complete = cluster::import::cutover::is_complete(state, observed, name, now);
        (status(state, observed, now), is_complete)
    })?;
    let found = status.instances.into_iter().find(|instance| instance.name == name);
    Ok((found.ok_or_else(|| no_instance(name))?.source, is_complete))
}

/// Waits until the last write of the source is on every node that is in sync, and the values are equal. `begun` moves on while the scan
/// of values makes progress: the source takes writes meanwhile.
async fn until_complete(
    app: &App,
    name: &str,
    Terms { ending, timeout, force }: Terms,
    begun: &mut Instant,
) -> Result<SourceState, ApiError> {
    let (mut doubt, mut compared): (Option<Instant>, u64) = (None, 0);
    loop {
        let (source, is_complete) = look(app, name)?;
        let source = source.ok_or_else(|| takes_writes(name))?;
        let obstacle = source.difference().or_else(|| source.overflow().filter(|_| !force));
        // A value may differ for a moment after the last write has come.
        let is_forced = force && doubt.is_some_and(|since| since.elapsed() > DOUBT_MAX);
        if is_complete && (obstacle.is_none() || is_forced) {
            return Ok(source);
        }
        if let Some(scan) =
            source.values.as_ref().filter(|it| it.is_scanning && it.compared != compared)
        {
            (compared, *begun) = (scan.compared, Instant::now());
        }
        let is_told = source.ending == ending;
        let trouble = match &source.problem {
            _ if is_complete => obstacle,
            Some(problem) if is_told => Some(problem.clone()),
            _ if is_told && source.is_complete => Some(source.to_string()),
            _ => None,
        };
        match trouble {
            None => doubt = None,
            Some(why) => {
                let is_certain = doubt.get_or_insert_with(Instant::now).elapsed() > DOUBT_MAX;
                if is_certain && !(force && is_complete) {
                    return Err(ApiError::new(ErrorCode::NotEligible, why));
                }
            }
        }
        if begun.elapsed() > timeout {
            let text = format!("the last writes did not arrive in time: instance {name} {source}");
            return Err(ApiError::new(ErrorCode::Timeout, text));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Waits until the master knows that it may take writes; the endpoint.
async fn until_open(app: &App, name: &str) -> Result<String, ApiError> {
    let begun = Instant::now();
    loop {
        let (endpoint, is_open) = app.controller.with(|state, observed, now| {
            let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
            let shard = instance.shards.first().and_then(|id| state.shards.get(id));
            let master = shard.and_then(|shard| observed.live_master(state, shard, now));
            let endpoint = state.endpoints(instance).into_iter().next().unwrap_or_default();
            Ok::<_, ApiError>((endpoint, master.is_some_and(|master| master.source.is_none())))
        })??;
        if is_open || begun.elapsed() > OPEN_MAX {
            return Ok(endpoint);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
