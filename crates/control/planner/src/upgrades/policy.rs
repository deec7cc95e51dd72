//! Decides whether an upgrade may begin or be finished, and when the leader does so without a request.

use std::ops::RangeInclusive;

use api::{
    ApiError, Capability, ErrorCode, MaintenanceWindow, Program, ProgramState, UpgradeRequest,
    UpgradeStage,
};
use base::{Durability, Tick, UnixMs};

use super::health::Survey;
use super::model::{Service, Terms};
use crate::backups::Schedule;
use crate::capabilities;
use crate::observed::Observed;
use crate::state::{Shard, State};

pub const TRIAL_SECONDS: RangeInclusive<u64> = 1..=30 * 86_400;
pub const TIMEOUT_SECONDS: RangeInclusive<u64> = 10..=86_400;
pub const WINDOW_SECONDS: RangeInclusive<u64> = 60..=86_400;
const TRIAL_SECONDS_DEFAULT: u64 = 86_400;
const TIMEOUT_SECONDS_DEFAULT: u64 = 120;

/// An action of the leader that no user has requested.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Due {
    Begin(Terms),
    Finish,
    GoBack(String),
}

fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

fn ms_within(name: &str, seconds: u64, range: &RangeInclusive<u64>) -> Result<u64, ApiError> {
    let text = || format!("{name}: {} to {}", range.start(), range.end());
    let ms = range.contains(&seconds).then(|| seconds * 1000);
    ms.ok_or_else(|| ApiError::new(ErrorCode::Invalid, text()))
}

/// The check before an upgrade.
pub fn check(
    desired: &State,
    observed: &Observed,
    request: &UpgradeRequest,
    now: Tick,
) -> Result<Terms, ApiError> {
    let trial = request.finish_after_seconds.unwrap_or(TRIAL_SECONDS_DEFAULT);
    let trial_ms = ms_within("finish_after_seconds", trial, &TRIAL_SECONDS)?;
    let timeout = request.timeout_seconds.unwrap_or(TIMEOUT_SECONDS_DEFAULT);
    let timeout_ms = ms_within("timeout_seconds", timeout, &TIMEOUT_SECONDS)?;
    if let Some(open) = &desired.upgrades.open {
        return Err(conflict(open.refusal()));
    }
    if let Some(old) = capabilities::first_lacking(desired, observed, Capability::Upgrades) {
        return Err(conflict(format!("{old} runs a version without `pollux upgrade`"))
            .hint("upgrade host by host this time: see \"By hand\" in `pollux help upgrade`"));
    }
    let survey = Survey { desired, observed, now };
    if let Some(trouble) = survey.trouble() {
        return Err(conflict(format!("an upgrade needs a healthy cluster, but {trouble}"))
            .hint("see `pollux status`"));
    }
    if let Some(other) = desired.operations.running().next() {
        return Err(conflict(format!("operation {} is running: {}", other.id, other.description))
            .hint(format!("wait for its end with `pollux operation wait {}`", other.id)));
    }
    if !request.force
        && let Some(outage) = survey.shards().find_map(|shard| outage(survey, shard))
    {
        return Err(conflict(outage).hint("add a replica, or accept that with --force (`force`)"));
    }
    let status = capabilities::status(desired, observed);
    let allowed = status.common | status.used;
    Ok(Terms {
        sha256: request.sha256.clone(),
        allowed,
        trial_ms,
        timeout_ms,
        force: request.force,
    })
}

/// Why the clients of a shard are not served during a restart.
fn outage<'a>(survey: Survey<'a>, shard: &'a Shard) -> Option<String> {
    let name = &shard.instance;
    let least = survey.desired.instances.get(name)?.params.get("min-replicas-to-write");
    let is_strict = survey.desired.durability_of(shard) == Durability::Strict;
    let needed = least.and_then(|text| text.parse().ok()).unwrap_or(0).max(usize::from(is_strict));
    if needed > shard.nodes.len().saturating_sub(2) {
        return Some(format!(
            "{name} needs all its replicas, so it refuses writes while a replica restarts"
        ));
    }
    let has_successor = survey.nodes(shard).any(|node| survey.may_lead(shard, node));
    if has_successor || survey.replaceable_master(shard).is_some() {
        return None;
    }
    let outage = match survey.desired.has_disk(shard) {
        true => "so it is down",
        false => "and no room for a second copy, so it loses its data",
    };
    Some(format!("{name} has no replica that may take over, {outage} while its master restarts"))
}

pub fn check_window(window: &MaintenanceWindow) -> Result<(), ApiError> {
    let schedule = window.schedule.parse::<Schedule>();
    schedule.map_err(|why| ApiError::new(ErrorCode::Invalid, format!("schedule: {why}")))?;
    ms_within("seconds", window.seconds, &WINDOW_SECONDS).map(drop)
}

/// Why a service has fallen back to its previous program. Such an upgrade must not be finished.
pub fn fallback(desired: &State, observed: &Observed, now: Tick) -> Option<String> {
    let (survey, open) = (Survey { desired, observed, now }, desired.upgrades.open.as_ref()?);
    open.switched.iter().find_map(|service| survey.failure(open, service))
}

/// A service that has not confirmed that the new program works. A finish would remove that service's previous program.
pub fn unconfirmed(desired: &State, observed: &Observed, now: Tick) -> Option<Service> {
    let survey = Survey { desired, observed, now };
    let open = desired.upgrades.open.as_ref().filter(|open| open.stage == UpgradeStage::Trial)?;
    let is_new =
        |it: &Service| survey.report_on(open, it).is_some_and(|it| it.state == ProgramState::New);
    survey.services().find(|service| open.switched.contains(service) && !is_new(service))
}

/// The program that is newly installed for all services.
pub(super) fn waiting(survey: Survey<'_>) -> Option<&Program> {
    let mut all = survey.services().map(|service| survey.report(&service)?.waiting.as_ref());
    let first = all.next()??;
    let is_tried = survey.desired.upgrades.tried.as_ref() == Some(&first.sha256);
    (!is_tried && all.all(|other| other == Some(first))).then_some(first)
}

/// The check of the upgrade that a maintenance window begins.
pub(super) fn check_unattended(survey: Survey<'_>, program: &Program) -> Result<Terms, ApiError> {
    let request = UpgradeRequest {
        sha256: program.sha256.clone(),
        finish_after_seconds: None,
        timeout_seconds: None,
        force: false,
    };
    check(survey.desired, survey.observed, &request, survey.now)
}

pub fn due(desired: &State, observed: &Observed, now: Tick, time: UnixMs) -> Option<Due> {
    let survey = Survey { desired, observed, now };
    match &desired.upgrades.open {
        Some(open) if open.stage == UpgradeStage::Trial => {
            let is_over = open.finish_at.is_some_and(|at| at <= time)
                && survey.trouble().is_none()
                && unconfirmed(desired, observed, now).is_none();
            fallback(desired, observed, now).map(Due::GoBack).or(is_over.then_some(Due::Finish))
        }
        Some(_) => None,
        None => {
            let window = desired.upgrades.window.as_ref()?;
            let opened = window.schedule.parse::<Schedule>().ok()?.newest(time)?;
            let program =
                waiting(survey).filter(|_| time < opened.plus_ms(window.seconds * 1000))?;
            check_unattended(survey, program).ok().map(Due::Begin)
        }
    }
}
