//! Hosts. The agents' side: report in, orders out. People's side: look, drain, remove.

use std::time::Duration;

use api::{
    ApiError, Capacity, CertificateRequest, ChangeHost, ErrorCode, HostOrders, HostReport,
    HostStatus, MACHINE_HEADER, OperationKind, RebalancePlan, RebalanceRequest, Renewal, Renewed,
    Settings, is_name,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use base::clock;
use planner::config_recovery::outdated;
use planner::hosts::clocks;
use planner::hosts::model::Speaker;
use planner::operations::model::{Operation, Phase};
use planner::orders::{answer, trust_order};
use planner::placement::capacity;
use planner::state::{Command, Node, State as DesiredState};
use planner::status;
use planner::users::model::PeopleChange;
use serde::Deserialize;
use trust::{Issued, Role};

use super::app::App;
use super::failure::{Failure, parse};
use super::join::check_names;
use super::stores;
use crate::changes::commit::{commit, not_proposed};
use crate::consensus::ProposeError;
use crate::controller::Pace;
use crate::operations::{rebalance, runner};

/// How long a report is parked while a switchover waits for a node of this host.
const PARK_SWITCHOVER: Duration = Duration::from_millis(10);
/// The same for the renewal of an idle host. A master then always has more than half of its lease left.
const PARK_IDLE: Duration = Duration::from_millis(400);
/// For how long the choice of a new master is hurried, ms.
const HURRY_MS: u64 = 1000;
/// How long a host may take to list its backups. Clients wait 4 s for the answer to a drain, and 10 s for that to a removal.
const DRAIN_LISTING: Duration = Duration::from_secs(2);
const REMOVAL_LISTING: Duration = Duration::from_secs(6);
/// Longest time after which replicas are made anew: 30 days.
const REPLACE_SECONDS_MAX: u64 = 30 * 86_400;

pub(super) async fn sync(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<HostOrders>, Failure> {
    let mut report: HostReport = parse(&body)?;
    if report.host != host {
        let text = format!("{host:?} is not the name of the reporting host");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    check_names(&host, [&report.place.zone, &report.place.region])?;
    let controller = &app.controller;
    let machine = machine_of(&headers);
    keep_report(&app, &host, machine, &body);
    check_machine(&app, &host, machine)?;
    resume_if_older(&app, &report).await?;
    report.agent.capabilities =
        report.agent.capabilities - controller.consensus.state().upgrades.held_back();
    let arrival = controller.accept(&report)?;
    if let Some(machine) = machine {
        note_machine(&app, &host, machine).await?;
    }
    controller.step_after_report(&host).await;
    let pause = controller.with(|state, observed, now| {
        let (pace, nodes) = (Pace::of(state), || state.nodes_of(&host));
        let is_awaited = |node: &Node| {
            state.shards.get(&node.shard).and_then(|it| it.awaited_successor()) == Some(node.id)
        };
        let lacks_master = |node: &Node| {
            let since = observed.shards.get(&node.shard).and_then(|shard| shard.masterless_since);
            since.is_some_and(|since| now.ms_since(since) < HURRY_MS)
        };
        if nodes().any(is_awaited) {
            PARK_SWITCHOVER
        } else if nodes().any(lacks_master) {
            pace.park_in_failover()
        } else {
            // The time of the step counts: a report that is older than half a lease gets no lease.
            pace.park().saturating_sub(now.since(arrival))
        }
    })?;
    controller.park(&host, report.revision, pause).await;
    let leases = controller.grant_leases(&host).await;
    let orders = orders_for(&app, &report, report.held_nodes)?;
    if orders.may_renew {
        let held =
            HostOrders { nodes: Vec::new(), endpoints: Default::default(), ..orders.clone() };
        app.idle_hosts.lock().await.insert(host, (report, held));
    }
    Ok(Json(HostOrders { leases, ..orders }))
}

pub(super) async fn renew(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Renewed>, Failure> {
    let (renewal, controller): (Renewal, _) = (parse(&body)?, &app.controller);
    check_machine(&app, &host, machine_of(&headers))?;
    let last = app.idle_hosts.lock().await.remove(&host);
    let (report, held) = last
        .and_then(|(report, orders)| Some((report.renewed(&renewal)?, orders)))
        .ok_or_else(|| ApiError::new(ErrorCode::Stale, "the renewed report is not known here"))?;
    app.reports.renew(&host);
    controller.accept(&report)?;
    let pace = controller.pace();
    // In a fleet, a whole report would be parked about as long.
    let is_ended_early = pace.park() < PARK_IDLE;
    tokio::select! {
        () = controller.park(&host, report.revision, PARK_IDLE.max(pace.park())) => {}
        () = controller.active(), if is_ended_early => {}
    }
    let leases = controller.grant_leases(&host).await;
    if orders_for(&app, &report, held.nodes_version)? != held {
        let orders = orders_for(&app, &report, None)?;
        return Ok(Json(Renewed::Orders(Box::new(HostOrders {
            leases,
            may_renew: false,
            ..orders
        }))));
    }
    app.idle_hosts.lock().await.insert(host, (report, held));
    Ok(Json(Renewed::Leases(leases)))
}

/// The answer to a report, without leases. `held`: the version of the orders for nodes that the answer may leave out.
fn orders_for(app: &App, report: &HostReport, held: Option<u64>) -> Result<HostOrders, ApiError> {
    let controller = &app.controller;
    let (sockets, config_servers) =
        (super::drills::server_sockets(app), controller.servers_to_ask());
    // Orders are made by the leader only, so that an agent never hears of a state that was left behind.
    controller.with(|state, observed, now| {
        let (version, nodes, endpoints) =
            app.sent_orders.nodes((state, observed), report, held, app.dns_zone(), now);
        HostOrders {
            secret: app.secret.to_string(),
            nodes,
            endpoints,
            nodes_version: Some(version),
            config_servers,
            logs: app.log_questions.of_host(&report.host),
            trust: app.signer.as_ref().and_then(|_| trust_order(state)),
            metrics_seconds: Pace::of(state).metrics_seconds(),
            may_renew: report.is_idle && controller.is_idle(),
            ..answer(state, observed, report, &sockets, now)
        }
    })
}

/// Keeps the report for the preview of a takeover, whether this server leads or not.
fn keep_report(app: &App, host: &str, machine: Option<&str>, body: &Bytes) {
    let state = app.controller.consensus.state();
    if state.speaker(host, machine) != Speaker::Former {
        app.reports.note(host, body, |host| state.hosts.contains_key(host));
    }
}

/// Identity of the machine that calls, if it names one.
pub(super) fn machine_of(headers: &HeaderMap) -> Option<&str> {
    headers.get(MACHINE_HEADER).and_then(|value| value.to_str().ok()).filter(|id| is_name(id))
}

/// Refuses a machine whose name belongs to another one since.
pub(super) fn check_machine(app: &App, host: &str, machine: Option<&str>) -> Result<(), ApiError> {
    match app.controller.with(|state, _, _| state.speaker(host, machine))? {
        Speaker::Known | Speaker::New => Ok(()),
        Speaker::Former => {
            let text = format!(
                "host {host} is another machine now; this one was removed from the cluster"
            );
            Err(ApiError::new(ErrorCode::Removed, text)
                .hint("it may join again with a token, a new directory and another name"))
        }
    }
}

/// Remembers which machine the host is.
async fn note_machine(app: &App, host: &str, machine: &str) -> Result<(), ApiError> {
    let is_new = app.controller.with(|state, _, _| {
        state.hosts.contains_key(host) && state.speaker(host, Some(machine)) == Speaker::New
    })?;
    let command = Command::NoteMachine { host: host.into(), machine: machine.into() };
    // An older config server could not read it. The next report asks again.
    if is_new
        && app.controller.consensus.is_known_to_all(&command)
        && let Err(error) = app.controller.commit(&command).await
    {
        tracing::debug!(%error, host, "the machine is not noted yet");
    }
    Ok(())
}

/// A host that holds newer orders than this leader has ever given shows that the config servers were put back to an older copy.
async fn resume_if_older(app: &App, report: &HostReport) -> Result<(), ApiError> {
    let controller = &app.controller;
    let look = || controller.with(|state, _, _| outdated::newer(state, report));
    if look()?.is_none() {
        return Ok(());
    }
    // Another server may lead by now, and have given those orders.
    if !controller.consensus.certainly_leads().await {
        return Err(controller.not_leading());
    }
    // Or it led for a while, and only now this server has all that was ordered then.
    let Some(newer) = look()? else { return Ok(()) };
    if newer.is_restored {
        let text = format!(
            "the state of these config servers is older than {}: others were restored from a backup, and these name no master any more. If there \
             are no others, restore these as well: `pollux config backup FILE`, then `pollux config restore FILE`",
            newer.what
        );
        controller.give_up(&text);
        return Err(ApiError::new(ErrorCode::Stale, text));
    }
    let what = newer.what.clone();
    let command = Command::ResumeOlder { newest: newer.revision, what: newer.what };
    match controller.commit(&command).await {
        Ok(_) => {
            tracing::error!(
                "the config servers were put back to an older copy: it is older than {what}"
            );
            Ok(())
        }
        // The state is newer by now, or an older config server could not read it: then the host goes on with its orders.
        Err(ProposeError::Rejected(why)) => {
            tracing::debug!(%why, what, "the state is not made newer");
            Ok(())
        }
        Err(error) => Err(not_proposed(&app.controller, error)),
    }
}

pub(super) async fn list(State(app): State<App>) -> Result<Response, Failure> {
    Ok(app
        .controller
        .survey(|state, seen, now| Json(status::hosts(state, seen, now)).into_response())
        .await?)
}

pub(super) async fn capacity(State(app): State<App>) -> Result<Json<Capacity>, Failure> {
    Ok(Json(app.controller.survey(capacity::capacity).await?))
}

pub(super) async fn rebalance(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<RebalancePlan>, Failure> {
    let request: RebalanceRequest = parse(&body)?;
    Ok(Json(rebalance::order(&app.controller, request, &actor.who).await?))
}

fn find(app: &App, name: &str) -> Result<HostStatus, ApiError> {
    let found =
        app.controller.with(|state, seen, now| status::host_status(state, seen, name, now))?;
    found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no host {name:?}"))
            .hint("`pollux host list` shows them")
    })
}

/// Orders that the host is emptied, or not. The status tells how far that is.
pub(super) async fn change(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(host): Path<String>,
    body: Bytes,
) -> Result<Json<HostStatus>, Failure> {
    let request: ChangeHost = parse(&body)?;
    find(&app, &host)?;
    let (mut backups_warning, mut operation) = (None, None);
    match request.draining {
        Some(true) => {
            operation = drain(&app, &host, &actor.who).await?;
            app.controller.step().await;
            backups_warning = stores::leaving_with(&app, &host, DRAIN_LISTING).await?;
        }
        Some(false) => {
            commit(&app.controller, Command::DrainHost { host: host.clone(), draining: false })
                .await?;
            app.controller.step().await;
        }
        None => {}
    }
    Ok(Json(HostStatus { backups_warning, operation, ..find(&app, &host)? }))
}

/// Begins the drain of a host. A repeated request gets the operation that is running.
async fn drain(app: &App, host: &str, by: &str) -> Result<Option<u64>, ApiError> {
    let (state, phase) = (app.controller.consensus.state(), Phase::Drain { host: host.to_owned() });
    let mut running = state.operations.running().filter(|_| state.is_draining(host));
    if let Some(same) = running.find(|other| other.phase == phase && other.cancelled_by.is_none()) {
        return Ok(Some(same.id));
    }
    let operation =
        Operation::new(OperationKind::Drain, None, format!("drain host {host}"), by, phase);
    let command = Command::DrainHost { host: host.to_owned(), draining: true };
    let begun = runner::begin_with(&app.controller, operation, vec![command]).await;
    begun.map_err(|error| not_proposed(&app.controller, error))
}

#[derive(Debug, Deserialize)]
pub(super) struct Removal {
    /// A person says that the host is lost for good, with all that ran there.
    #[serde(default)]
    lost: bool,
}

/// Forgets a host that has no nodes or proxies, or that is lost.
pub(super) async fn remove(
    State(app): State<App>,
    Path(host): Path<String>,
    Query(removal): Query<Removal>,
) -> Result<Json<HostStatus>, Failure> {
    let before = find(&app, &host)?;
    if removal.lost {
        check_lost(&app, &host)?;
    }
    let has_nodes = !before.nodes.is_empty();
    let wait = if has_nodes || removal.lost { Duration::ZERO } else { REMOVAL_LISTING };
    let backups_warning = stores::leaving_with(&app, &host, wait).await?;
    let command = Command::RemoveHost { host: host.clone(), lost: removal.lost };
    let committed = app.controller.commit(&command).await;
    committed.map_err(|error| {
        let error = not_proposed(&app.controller, error);
        match error.code {
            ErrorCode::Conflict => error.hint(format!(
                "empty it with `pollux host drain {host}`; if it is lost for good, say --lost"
            )),
            _ => error,
        }
    })?;
    app.controller.step().await;
    if let Some(warning) = &backups_warning {
        tracing::warn!("{warning}");
    }
    Ok(Json(HostStatus { backups_warning, ..before }))
}

/// Nobody's word stands against what is seen: a host that reports is not lost, and a master there may write as long as its
/// lease runs, or its replicas hear it.
pub(super) fn check_lost(app: &App, host: &str) -> Result<(), ApiError> {
    let (silent_ms, may_write) = app.controller.with(|state, observed, now| {
        let may_write = state.shards.values().any(|shard| {
            let holder = shard.mastership.holder().and_then(|(node, _)| state.nodes.get(&node));
            let may_lead = || {
                !observed.leases.have_ended(shard.id, state.timing.lease_ms, now)
                    || observed.is_master_heard(state, shard, now) == Some(true)
            };
            holder.is_some_and(|node| node.host == host) && may_lead()
        });
        let silent_ms = observed.host_silent_ms(host, now);
        (silent_ms, may_write || silent_ms < state.timing.host_silent_ms)
    })?;
    match may_write {
        false => Ok(()),
        true => {
            let text = format!("host {host} is not lost: it was heard of {silent_ms} ms ago");
            Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("switch it off first; if it is off, ask again in some seconds"))
        }
    }
}

pub(super) async fn settings(State(app): State<App>) -> Result<Json<Settings>, Failure> {
    let settings = app.controller.with(|state, _, _| Settings {
        replace_after_seconds: Some(state.timing.replace_ms / 1000),
        open_reading: Some(!state.people.is_reading_closed),
    })?;
    Ok(Json(settings))
}

pub(super) async fn set(State(app): State<App>, body: Bytes) -> Result<Json<Settings>, Failure> {
    let request: Settings = parse(&body)?;
    if let Some(seconds) = request.replace_after_seconds {
        if !(1..=REPLACE_SECONDS_MAX).contains(&seconds) {
            let text = format!("replace_after_seconds: 1 to {REPLACE_SECONDS_MAX}");
            return Err(ApiError::new(ErrorCode::Invalid, text).into());
        }
        let command = Command::SetReplaceAfter { ms: seconds * 1000 };
        commit(&app.controller, command).await?;
    }
    if let Some(is_open) = request.open_reading {
        commit(&app.controller, PeopleChange::OpenReading { is_open }).await?;
    }
    settings(State(app)).await
}

/// Vouches for the agent of the host, or for one of its nodes and proxies.
pub(super) async fn certify(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Issued>, Failure> {
    let request: CertificateRequest = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    let is_plain = || ApiError::new(ErrorCode::NotFound, "links of this cluster are plain");
    let signer = app.signer.as_ref().ok_or_else(is_plain)?;
    let name = &request.name;
    let is_its_own = |state: &DesiredState| {
        if name.role == Role::Agent {
            return name.id == host && is_name(&host);
        }
        let deleted = state.deleted_on(&host).flat_map(|(_, gone)| &gone.nodes);
        let deleted = deleted.filter(|node| node.host == host);
        let nodes = state.nodes_of(&host).chain(deleted).map(|node| node.id.to_string());
        let proxies = state.proxies_on(&host).map(|proxy| proxy.id.to_string());
        let label = name.label();
        name.cluster == app.cluster && nodes.chain(proxies).any(|own| own == label)
    };
    let (is_its_own, latest) = app.controller.with(|state, observed, now| {
        let latest = clocks::latest(observed, now, clock::unix_ms(), request.time);
        (is_its_own(state), latest)
    })?;
    if !is_its_own {
        let text = format!("{name} is not of host {host}");
        return Err(ApiError::new(ErrorCode::Unauthorized, text).into());
    }
    let state = app.controller.consensus.state();
    let issued = signer.issue(&state, name, &request.public_key, latest);
    let issued = issued.map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    Ok(Json(issued))
}
