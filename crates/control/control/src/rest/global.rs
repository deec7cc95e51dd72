//! `/v1/global`: the global instances of which this cluster has a region.

use std::time::Duration;

use api::{
    ApiError, CLUSTER_HEADER, ChangeGlobal, CreateGlobal, ErrorCode, GlobalConflict, GlobalHealth,
    GlobalInvite, GlobalStatus, GlobalToken, HealthConditions, JobResult, JobStatus, JoinGlobal,
    LeaveGlobal, NoGlobalToken, OperationKind, PromotePlan, PromoteRegion, VerifyGlobal, routes,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use base::patterns;
use browser::{InstanceClient, RequestKind};
use planner::global::message::Message;
use planner::global::model::Global;
use planner::global::phase::GlobalPhase;
use planner::global::report::Region;
use planner::global::roster::Step;
use planner::global::{actions, old_keys};
use planner::instances::consequences::Sharing;
use planner::instances::fit;
use protocol::global::{GlobalAccess, Origin};

use super::app::App;
use super::failure::{Failure, parse, parse_or_default};
use super::health;
use super::operations::{JobAnswer, accepted, spawn};
use super::query::Query;
use super::settings::store_switches;
use super::table::Table;
use crate::changes::fit::{judge, until_measured};
use crate::operations::global::{act, begin, no_global, with_region};
use crate::regions::{self, inspect};

const CONFLICTS_COUNT_DEFAULT: usize = 100;
const CONFLICTS_COUNT_MAX: usize = 1000;
/// A join ends in the joining region, and the other regions hear of it a moment later. A comparison waits this long for that news.
const JOIN_NEWS_MAX: Duration = Duration::from_secs(5);

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::GLOBALS, list)
        .add(routes::CREATE_GLOBAL, create)
        .add(routes::JOIN_GLOBAL, join)
        .add(routes::GLOBAL, show)
        .add(routes::CHANGE_GLOBAL, change)
        .add(routes::GLOBAL_TOKEN, token)
        .add(routes::LEAVE_GLOBAL, leave)
        .add(routes::REMOVE_REGION, remove)
        .add(routes::PROMOTE_REGION, promote)
        .add(routes::GLOBAL_CONFLICTS, conflicts)
        .add(routes::VERIFY_GLOBAL, verify)
        .add(routes::GLOBAL_HEALTH, health)
        .add(routes::SERVER_GATEWAY, gateway_port)
        .add(routes::SERVER_REGION, hear)
}

fn random<const BYTES: usize>() -> Result<String, ApiError> {
    let bytes = base::random::bytes::<BYTES>();
    let bytes = bytes.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    Ok(base::hex::encode(&bytes))
}

fn new_site(app: &App) -> Result<String, ApiError> {
    Ok(old_keys::site_id(app.controller.cluster, &random::<8>()?))
}

fn token_of(global: &Global) -> String {
    let (name, access) = (global.name.clone(), global.access.clone());
    GlobalToken { name, access, gateways: global.gateways() }.to_string()
}

async fn list(State(app): State<App>) -> Result<Json<Vec<GlobalStatus>>, Failure> {
    Ok(Json(app.controller.with(|desired, observed, now| {
        let globals = desired.globals.values();
        globals.map(|global| Region { desired, observed, global, now }.status()).collect()
    })?))
}

async fn show(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<GlobalStatus>, Failure> {
    Ok(Json(with_region(&app.controller, &name, |region| Ok(region.status()))?))
}

async fn create(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<GlobalInvite>, Failure> {
    let request: CreateGlobal = parse(&body)?;
    let random = (GlobalAccess { id: random::<8>()?, secret: random::<32>()? }, new_site(&app)?);
    let mut global = app
        .controller
        .with(|state, seen, _| actions::create((state, seen), &request, random))??;
    let mut warnings = app.check(&global.instance).of_sharing(Sharing::of(&global)).await?;
    // The global instance may begin also if its keys cannot be read now.
    warnings
        .extend(patterns::warning(&unmatched_patterns(&app, &global).await.unwrap_or_default()));
    if request.dry_run {
        return Ok(Json(GlobalInvite { token: String::new(), operation: None, warnings }));
    }
    global.servers = app.regions.prepare().await?;
    store_switches(&app, &global.instance, &actor.who).await?;
    let description = format!("create the global instance {}", global.name);
    let event = format!("instance {} is its first region, {}", global.instance, global.region());
    let action = (Some(global.clone().store(Some(event))), GlobalPhase::Found);
    let what = (OperationKind::GlobalCreate, description, actor.who.as_str());
    let operation = begin(&app.controller, &what, &global, action).await?;
    Ok(Json(GlobalInvite { token: token_of(&global), operation: Some(operation), warnings }))
}

async fn unmatched_patterns(app: &App, global: &Global) -> Result<Vec<String>, ApiError> {
    let client = InstanceClient::begin(&app.browser, &global.instance, RequestKind::Read).await?;
    browser::unmatched_patterns(&client, &global.keys).await
}

async fn has_keys(app: &App, instance: &str) -> Result<bool, ApiError> {
    InstanceClient::begin(&app.browser, instance, RequestKind::Read).await?.has_keys().await
}

async fn may_have_shared_keys(app: &App, global: &Global) -> Result<bool, ApiError> {
    Ok(has_keys(app, &global.instance).await?
        && (global.keys.is_empty() || unmatched_patterns(app, global).await? != global.keys))
}

async fn token(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<GlobalInvite>, Failure> {
    let token = with_region(&app.controller, &name, |region| {
        region.check_active().map(|()| token_of(region.global))
    });
    Ok(Json(GlobalInvite { token: token?, operation: None, warnings: Vec::new() }))
}

async fn join(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> JobAnswer {
    let request: JoinGlobal = parse(&body)?;
    let invalid = |error: NoGlobalToken| ApiError::new(ErrorCode::Invalid, error.to_string());
    let (token, site): (GlobalToken, _) =
        (request.token.parse().map_err(invalid)?, new_site(&app)?);
    let global = app
        .controller
        .with(|state, seen, _| actions::prepare_join((state, seen), (&request, &token), site))??;
    if request.read_only && !request.accept_data_loss && request.old_keys.is_none() {
        check_empty(&app, &request.instance).await?;
    }
    until_measured(&app.controller, &request.instance).await?;
    let (answer, offset_ms) = regions::look(&token).await?;
    let mut global = actions::join(global, &request, (answer.clone(), offset_ms))?;
    if !request.dry_run {
        global.servers = app.regions.prepare().await?;
    }
    let former = old_keys::former_region(&global, &answer);
    let has_old_keys = former.is_some() && may_have_shared_keys(&app, &global).await?;
    let former = former.filter(|_| has_old_keys);
    let state = app.controller.consensus.state();
    let mut warnings =
        Vec::from_iter(old_keys::decide(&state, &mut global, request.old_keys, former)?);
    warnings.extend(actions::check_databases(&state, &global, &answer, request.force)?);
    warnings.extend(check_room(&app, &global, &answer, request.force)?);
    warnings.extend(app.check(&global.instance).of_sharing(Sharing::of(&global)).await?);
    let description = format!("join the global instance {}", global.name);
    if request.dry_run {
        let result = Some(JobResult::Done(warnings.into()));
        return Ok((
            StatusCode::ACCEPTED,
            Json(JobStatus { id: 0, percent: 100, doing: description, result }),
        ));
    }
    store_switches(&app, &global.instance, &actor.who).await?;
    let event = format!("instance {} asks to join", global.instance);
    let action = (Some(global.clone().store(Some(event))), GlobalPhase::Join);
    let what = (OperationKind::GlobalJoin, description, actor.who.as_str());
    let id = begin(&app.controller, &what, &global, action).await?;
    Ok(accepted(id, [vec![what.1], warnings].concat().join("; warning: ")))
}

/// Refuses a join without room. The size of the keys that patterns select is not known, so there it only warns.
fn check_room(
    app: &App,
    global: &Global,
    answer: &Message,
    force: bool,
) -> Result<Vec<String>, ApiError> {
    let (own, region) = (
        (global.instance.as_str(), global.origin == Origin::Replace),
        answer.roster.name_of(&answer.site),
    );
    let findings = app
        .controller
        .with(|state, seen, _| fit::check_join(state, seen, own, (region, answer.report.size)))?;
    if answer.keys.is_empty() {
        return judge(findings, force);
    }
    Ok(findings
        .into_warnings()
        .iter()
        .map(|text| format!("if all keys are shared, {text}"))
        .collect())
}

/// A read-only region writes nothing, so its own values of shared keys would be lost.
async fn check_empty(app: &App, instance: &str) -> Result<(), ApiError> {
    if !has_keys(app, instance).await? {
        return Ok(());
    }
    let text = format!(
        "instance {instance} has keys, and a read-only region gives up its own values of all shared keys"
    );
    let hint = "join with an empty instance, or say --accept-data-loss (`accept_data_loss`)";
    Err(ApiError::new(ErrorCode::Conflict, text).hint(hint))
}

async fn change(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let change: ChangeGlobal = parse(&body)?;
    if change.advertise.is_some() && actor.role < Some(api::PersonRole::Administrator) {
        let text = format!(
            "{} may not change where other regions connect: that takes the role administrator",
            actor.who
        );
        return Err(auth::forbidden(text).into());
    }
    let verb = change.paused.map_or("change", |paused| if paused { "pause" } else { "resume" });
    let what =
        (OperationKind::GlobalChange, format!("{verb} the channels of {name}"), actor.who.as_str());
    Ok(accepted(act(&app.controller, &name, &what, |region| region.change(&change)).await?, what.1))
}

async fn leave(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let LeaveGlobal { force } = parse_or_default(&body)?;
    let what = (
        OperationKind::GlobalLeave,
        format!("leave the global instance {name}"),
        actor.who.as_str(),
    );
    Ok(accepted(
        act(&app.controller, &name, &what, |region| Ok(region.leave(force))).await?,
        what.1,
    ))
}

async fn remove(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path((name, other)): Path<(String, String)>,
) -> JobAnswer {
    let what = (
        OperationKind::GlobalRemove,
        format!("remove region {other} from {name}"),
        actor.who.as_str(),
    );
    Ok(accepted(act(&app.controller, &name, &what, |region| region.remove(&other)).await?, what.1))
}

async fn promote(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<PromotePlan>, Failure> {
    let PromoteRegion { dry_run, keep_writable } = parse_or_default(&body)?;
    let (_, mut plan) =
        with_region(&app.controller, &name, |region| region.promote(keep_writable))?;
    let (instance, sharing) = with_region(&app.controller, &name, |region| {
        Ok((region.global.instance.clone(), Sharing::of(region.global)))
    })?;
    // In an emergency, the promotion itself waits for no check.
    if dry_run {
        let sharing = Sharing { is_read_only: false, ..sharing };
        plan.warnings = app.check(&instance).of_sharing(sharing).await?;
    } else {
        let what = (
            OperationKind::GlobalPromote,
            format!("promote this region of {name}"),
            actor.who.as_str(),
        );
        let decide = |region: Region<'_>| Ok(region.promote(keep_writable)?.0);
        plan.operation = Some(act(&app.controller, &name, &what, decide).await?);
    }
    Ok(Json(plan))
}

async fn conflicts(
    State(app): State<App>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<Vec<GlobalConflict>>, Failure> {
    let query = Query::parse(query.as_deref())?.only(&["limit"])?;
    let limit = query.value("limit", CONFLICTS_COUNT_DEFAULT)?.min(CONFLICTS_COUNT_MAX);
    let global = with_region(&app.controller, &name, |region| Ok(region.global.clone()))?;
    let mut conflicts = inspect::conflicts(&global).await?;
    conflicts.sort_by_key(|it| std::cmp::Reverse(it.conflict.at_ms));
    conflicts.truncate(limit);
    Ok(Json(conflicts))
}

async fn verify(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: VerifyGlobal = parse_or_default(&body)?;
    let is_joining = |global: &Global| global.peers().any(|member| member.step == Step::Joining);
    let joined = app
        .controller
        .wait(JOIN_NEWS_MAX, |state, _, _| !state.global_named(&name).is_some_and(is_joining));
    joined.await?;
    let (global, sites) = with_region(&app.controller, &name, |region| {
        Ok((region.global.clone(), region.sites_to_verify(&request)?))
    })?;
    let verb = if request.repair { "compare and repair" } else { "compare" };
    let instance = global.instance.clone();
    let what = (
        OperationKind::GlobalVerify,
        Some(instance.as_str()),
        format!("{verb} the regions of {name}"),
    );
    spawn(&app, &actor, what, |runner| async move {
        let report = |percent: u8, doing: &str| runner.report(percent, doing);
        inspect::verify(&global, &sites, request.repair, report).await
    })
}

/// Every config server answers. Processes of the cluster get 200 in any case, as from `/v1/health`.
async fn health(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<GlobalHealth>), Failure> {
    let query = Query::parse(query.as_deref())?.only(&["lag_ms_max", "writable"])?;
    let lag_ms_max = Some(query.value("lag_ms_max", u64::MAX)?);
    let conditions = HealthConditions { lag_ms_max, writable: query.value("writable", false)? };
    let state = app.controller.consensus.state();
    let region = state.global_named(&name).ok_or_else(|| no_global(&name))?.region();
    let status = match with_region(&app.controller, &name, |region| Ok(region.status())) {
        Ok(status) => Some(status),
        Err(_) => ask_leader(&app, &name).await,
    };
    let mut health = status.map_or_else(
        || GlobalHealth {
            region: region.clone(),
            is_healthy: false,
            is_writable: false,
            lag_ms: 0,
            problems: vec!["the config servers have no leader".to_owned()],
        },
        |status| status.health(&region, conditions),
    );
    if actor.role.is_none() && state.people.is_reading_closed {
        (health.region, health.problems) = Default::default();
    }
    let is_good = health.is_healthy || headers.contains_key(CLUSTER_HEADER);
    Ok((if is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, Json(health)))
}

async fn ask_leader(app: &App, name: &str) -> Option<GlobalStatus> {
    let leader = app.controller.consensus.servers().leader_address()?;
    let request = app.peers.request(routes::GLOBALS, &leader).timeout(health::ASK_TIMEOUT);
    let all: Vec<GlobalStatus> =
        request.send().await.ok()?.error_for_status().ok()?.json().await.ok()?;
    all.into_iter().find(|status| status.name == name)
}

/// For the leader, which tells other regions the gateways of all config servers.
async fn gateway_port(State(app): State<App>) -> Result<Json<u16>, Failure> {
    Ok(Json(app.regions.open()?))
}

/// A message of another region, which the gateway of a follower passes on.
async fn hear(State(app): State<App>, body: Bytes) -> Result<Json<Message>, Failure> {
    let (id, message): (String, Option<Message>) = parse(&body)?;
    Ok(Json(regions::answer(&app.controller, &id, message)?))
}
