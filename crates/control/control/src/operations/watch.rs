//! Operations whose work `reconcile` does: scaling, change of edition, drain, switch of zones, and import.
//! Their task only waits for the result.

use std::time::Duration;

use api::progress::{self, Drain, Progress};
use api::{ApiError, Edition, Ending, EventKind, ScaleRequest, SourceState};
use base::Tick;
use planner::import::progress::{FirstCopy, file_cutover};
use planner::observed::Observed;
use planner::operations::model::{Outcome, Phase, ZoneSwitch};
use planner::placement::proxies;
use planner::resharding::scaling;
use planner::restore::awaits_resize;
use planner::state::{Command, State};
use planner::status::{instance_status, status_of_host};
use planner::zones;

use super::runner::{Runner, conflict};
use crate::controller::Pace;

/// The time between two looks. A status is costly, and hosts report many times a second.
pub(super) fn pause(pace: Pace) -> Duration {
    Duration::from_millis(pace.sweep_pause_ms().max(200))
}

type Judged<T> = Result<Progress<T>, ApiError>;

pub(super) async fn until<T: Clone>(
    runner: &Runner,
    mut judge: impl FnMut(&State, &Observed, Tick) -> Judged<T>,
) -> Result<T, ApiError> {
    let mut last: Option<((Tick, u64), Progress<T>)> = None;
    let result = runner.until(|state, observed, now| {
        let fresh = last.take().filter(|((at, revision), _)| {
            // A fleet commits all the time, so only a small cluster looks again after each commit.
            let pace = Pace::of(state);
            Duration::from_millis(now.ms_since(*at)) < pause(pace)
                && (*revision == state.revision || !pace.is_small())
        });
        let look = fresh.map_or_else(
            || judge(state, observed, now).map(|it| ((now, state.revision), it)),
            Ok,
        )?;
        Ok(last.insert(look).1.clone())
    });
    result.await
}

async fn watch(
    runner: &Runner,
    judge: impl FnMut(&State, &Observed, Tick) -> Judged<Outcome>,
) -> Result<(), ApiError> {
    runner.end(until(runner, judge).await?, Vec::new()).await
}

fn with_text(progress: Progress<String>) -> Progress<Outcome> {
    match progress {
        Progress::Waiting(percent, doing) => Progress::Waiting(percent, doing),
        Progress::Done(text) => Progress::Done(Outcome::done(text)),
    }
}

fn replaced(text: String) -> Progress<Outcome> {
    Progress::Done(Outcome::Cancelled(conflict(text)))
}

pub(super) async fn scaling(runner: &Runner, wanted: &ScaleRequest) -> Result<(), ApiError> {
    let name = runner.name();
    watch(runner, |state, observed, now| {
        let instance = runner.instance(state).map_err(|error| {
            error.hint("after an undelete it gets the new replicas and proxies, and spreads its slots over all its shards")
        })?;
        if awaits_resize(state, instance) {
            return Ok(Progress::Waiting(0, format!("waits for the restore of {name}")));
        }
        let given_up = || {
            let events = state.events.iter().rev();
            let events = events.filter(|event| event.instance.as_deref() == Some(name));
            let mut events = events.take_while(|event| event.kind != EventKind::ScalingStarted);
            let event = events.find(|event| {
                event.kind == EventKind::MoveGivenUp && event.message.starts_with("the scaling ")
            });
            event.map(|event| event.message.clone())
        };
        let progress = progress::scaling(wanted, &instance_status(state, observed, instance, now))
            .map_err(|error| ApiError { message: given_up().unwrap_or(error.message), ..error })?;
        let is_ending = state.scalings.get(name).is_some_and(|it| it.given_up.is_some());
        let is_wanted = scaling::plan(state, instance, wanted).is_ok_and(|it| it.steps.is_empty());
        let ending = wanted.proxies.and_then(|_| proxies::ending(state, observed, now).next());
        if let (Progress::Done(_), Some(proxy)) = (&progress, ending) {
            return Ok(Progress::Waiting(99, format!("{proxy} lets its clients go")));
        }
        Ok(match progress {
            Progress::Waiting(..) if !is_wanted && !is_ending => {
                replaced(format!("a later change has given {name} another size"))
            }
            progress => with_text(progress),
        })
    })
    .await
}

pub(super) async fn edition(
    runner: &Runner,
    wanted: Edition,
    before: Edition,
) -> Result<(), ApiError> {
    let name = runner.name();
    watch(runner, |state, observed, now| {
        let instance = runner.instance(state)?;
        let edition = instance.edition;
        if edition == wanted || edition != before {
            return Ok(with_text(Progress::Done(format!("{name} is of the {edition} edition"))));
        }
        if state.becomes(instance).is_none() {
            return Ok(replaced(format!(
                "a later request has put {name} back to the {before} edition"
            )));
        }
        let proxies = instance_status(state, observed, instance, now).proxies;
        let trouble = proxies.into_iter().find_map(|proxy| proxy.error);
        let work = if wanted == Edition::Cluster { "start" } else { "let their clients go" };
        Ok(Progress::Waiting(0, trouble.unwrap_or_else(|| format!("the proxies of {name} {work}"))))
    })
    .await
}

pub(super) async fn drain(runner: &Runner, host: &str) -> Result<(), ApiError> {
    let mut drain = Drain::default();
    watch(runner, |state, observed, now| {
        if state.hosts.get(host).is_some_and(|host| !host.draining) {
            return Ok(replaced(format!("host {host} was undrained meanwhile")));
        }
        drain.judge(host, &status_of_host(state, observed, host, now), now).map(with_text)
    })
    .await
}

pub(super) async fn zones(runner: &Runner, switch: &ZoneSwitch) -> Result<(), ApiError> {
    watch(runner, |state, observed, now| {
        zones::plan::check_still_lost(state, observed, switch, now)?;
        Ok(match state.failed_zones == switch.after {
            true => with_text(zones::plan::progress(state, observed, switch, now)),
            false => replaced("a later request has sent the masters to another zone".to_owned()),
        })
    })
    .await
}

/// An import is done when the instance has all data and follows its source. The cutover is another operation.
pub(super) async fn import(runner: &Runner) -> Result<(), ApiError> {
    runner.done(until_copied(runner, FirstCopy::new(false)).await?).await
}

/// The import of a file goes on with the cutover.
pub(super) async fn import_file(runner: &Runner, force: bool) -> Result<(), ApiError> {
    let source = until_copied(runner, FirstCopy::new(true)).await?;
    let request = file_cutover(source.as_ref(), force)?;
    let end = Command::SetEnding { name: runner.name().to_owned(), ending: Ending::Stopped };
    runner.advance(Phase::FenceSource(request), vec![end]).await
}

async fn until_copied(
    runner: &Runner,
    mut copy: FirstCopy,
) -> Result<Option<SourceState>, ApiError> {
    until(runner, |state, observed, now| {
        copy.judge(&instance_status(state, observed, runner.instance(state)?, now), now)
    })
    .await
}
