//! Instances: create, show, change, delete.

use std::collections::BTreeMap;

use api::{
    ApiError, Capability, ChangeInstance, CreateInstance, Edition, ErrorCode, InstanceStatus,
    InstanceSummary, ROUTED, Source, ValidationError, VerifyOrdered, ZonePair, check_bind, is_name,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use base::endpoint::VIP;
use base::{Durability, RedisVersion, ShardId};
use planner::capabilities::lacking;
use planner::config_recovery::unknown;
use planner::instances::model::{Limits, SpecChange};
use planner::instances::settings;
use planner::mastership::vip;
use planner::operations::model::Operation;
use planner::state::Command;
use planner::status::{instance_status, status};
use planner::zones::model::ZoneChange;
use protocol::parameters::{PARAMETERS, REDIS_VERSION, capability_of};
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse};
use super::import::only_one_shard;
use super::{client_tls, conversion, deleted, settings as changing, specs};
use crate::changes::commit::{after_commit, commit, not_proposed};
use crate::changes::facts::{hash_seed, no_instance, require_masters, taken_ports};
use crate::changes::{fit, free};
use crate::operations::global::forget_removed;
use crate::operations::{cutover, restore, runner};

pub(super) async fn list(State(app): State<App>) -> Result<Response, Failure> {
    let list = app
        .controller
        .survey(|state, seen, now| Json(status(state, seen, now).instances).into_response());
    Ok(list.await?)
}

pub(super) async fn show(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<InstanceStatus>, Failure> {
    Ok(Json(find(&app, &name)?))
}

pub(super) fn find(app: &App, name: &str) -> Result<InstanceStatus, ApiError> {
    let found = app.controller.with(|state, observed, now| {
        Some(instance_status(state, observed, state.instances.get(name)?, now))
    })?;
    found.ok_or_else(|| no_instance(name))
}

pub(super) async fn create(
    State(app): State<App>,
    body: Bytes,
) -> Result<(StatusCode, Json<InstanceSummary>), Failure> {
    Ok(create_from(&app, parse(&body)?, None, 0).await?)
}

/// Creates an instance. `import`: a server to follow, and the operation that tracks the copy.
/// `data_bytes`: the size of the data that the hosts must have room for; 0: no check.
pub(super) async fn create_from(
    app: &App,
    request: CreateInstance,
    import: Option<(Source, Operation)>,
    data_bytes: u64,
) -> Result<(StatusCode, Json<InstanceSummary>), ApiError> {
    let (source, import) = import.unzip();
    let command = creation(app, request.clone(), source).await?;
    if data_bytes > 0 {
        fit::check_import(&app.controller, (&request.name, &command), data_bytes).await?;
    }
    let command = free::kept_apart(&app.controller, command).await;
    let has_maxmemory = request.params.contains_key("maxmemory");
    let warnings = app.check(&request.name).of_creation(&command, has_maxmemory).await?;
    client_tls::provide_ca(app, &request.params).await?;
    let proposed = match import {
        Some(import) => runner::begin_with(&app.controller, import, vec![command]).await,
        None => app.controller.commit(&command).await.map(|_| None),
    };
    let operation = proposed.map_err(|error| not_proposed(&app.controller, error))?;
    Ok((
        StatusCode::CREATED,
        Json(InstanceSummary { operation, warnings, ..summary(app, &request.name)? }),
    ))
}

/// Checks the request, and returns the command that creates the instance.
pub(super) async fn creation(
    app: &App,
    request: CreateInstance,
    source: Option<Source>,
) -> Result<Command, ApiError> {
    let (mut request, limits) = specs::shape(app, request)?;
    let replicas =
        request.validate().map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    let endpoint = request.endpoint();
    client_tls::choose_port(app, &mut request.params, &endpoint, None)?;
    let mut params = settings::first_params(&request.params)
        .map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    params.iter().try_for_each(|(name, value)| changing::check_known(app, name, value))?;
    // During an upgrade, a new instance is like the existing instances.
    let lacking = app.controller.survey(|state, observed, _| lacking(state, observed)).await?;
    for row in PARAMETERS.iter().filter(|row| row.former.is_some()) {
        // All releases know `activedefrag yes`, which became the default together with the bound of clients.
        let needed =
            capability_of(row.name, row.instance_default()).unwrap_or(Capability::ClientBound);
        if !lacking.has(needed) {
            params.entry(row.name.into()).or_insert_with(|| row.instance_default().into());
        }
    }
    let version = params.get(REDIS_VERSION).and_then(|text| RedisVersion::parse(text));
    for row in PARAMETERS.iter().filter(|row| row.default_in(version) != row.default) {
        params.entry(row.name.into()).or_insert_with(|| row.default_in(version).into());
    }
    specs::check_params(limits.as_ref(), params.iter().map(|(name, value)| (&**name, value)))?;
    check_vip(app, &request.bind)?;
    check_proxy_vip(app, request.edition, &request.bind)?;
    free::check_name(&app.controller, &request.name)?;
    free::check_endpoint(&app.controller, &request.name, &request.endpoint(), &params)?;
    free::check_port(&app.controller, &request.endpoint()).await?;
    // Asked before the proposal, so that a server that does not lead refuses at once.
    let silent = fit::avoided_hosts(&app.controller, 1 + usize::from(replicas))?;
    let command = Command::CreateInstance {
        name: request.name.clone(),
        edition: request.edition,
        replicas,
        endpoint: request.endpoint(),
        params,
        durability: request.durability,
        hash_seed: hash_seed(),
        share_hosts: request.share_hosts,
        silent,
    };
    let command = match zone_pair(&request.zones)? {
        Some(zones) => ZoneChange::Create { instance: Box::new(command), zones }.into(),
        None => command,
    };
    let command = match (source, request.edition) {
        (Some(_), Edition::Cluster) => return Err(only_one_shard()),
        (Some(source), _) => Command::CreateFrom { instance: Box::new(command), source },
        (None, Edition::Cluster) => of_cluster(app, command, request.size())?,
        (None, Edition::Single | Edition::Standard) => command,
    };
    Ok(match limits {
        Some(Limits { spec, .. }) => {
            Command::ChangeSpecs(SpecChange::Create { instance: Box::new(command), spec })
        }
        None => command,
    })
}

/// What an instance has that was just ordered.
pub(super) fn summary(app: &App, name: &str) -> Result<InstanceSummary, ApiError> {
    let state = app.controller.consensus.state();
    let made = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let endpoint = state.endpoints(made).into_iter().next().unwrap_or_default();
    let nodes = state.nodes_in(made).map(|node| node.id).collect();
    let (name, edition, shards) = (made.name.clone(), made.edition, made.shards.clone());
    Ok(InstanceSummary {
        name,
        edition,
        endpoint,
        shards,
        nodes,
        operation: None,
        warnings: Vec::new(),
    })
}

/// The command that creates the instance with this number of shards and proxies.
fn of_cluster(
    app: &App,
    instance: Command,
    (shards, proxies): (u16, u16),
) -> Result<Command, ApiError> {
    check_agents(app, "which cannot start proxies")?;
    let taken = taken_ports(&app.controller)?;
    // A SCAN goes on in another shard when its slot moves there: keys have the same places in all of them.
    let hash_seeds = vec![hash_seed(); usize::from(shards)];
    Ok(Command::CreateCluster { instance: Box::new(instance), hash_seeds, proxies, taken })
}

/// Refuses while a host has an agent of the first release. `what`: what that one cannot do, in words that follow its name.
pub(super) fn check_agents(app: &App, what: &str) -> Result<(), ApiError> {
    let old = app.controller.with(|state, observed, _| {
        state.hosts.keys().find(|host| observed.agent_lacks(host, Capability::Release02)).cloned()
    })?;
    let Some(host) = old else { return Ok(()) };
    let text = format!("the agent of host {host} is of an older version, {what}");
    Err(ApiError::new(ErrorCode::Conflict, text).hint("upgrade that host first"))
}

/// Commits what is new in the request, when all of it is possible. The status tells when the masters go by it (`durable`).
pub(super) async fn change(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<InstanceStatus>, Failure> {
    let mut request: ChangeInstance = parse(&body)?;
    // The command line says who uses it. People and programs that sign in are known.
    if !actor.has_secret {
        request.by.clone_from(&actor.who);
    }
    let before = find(&app, &name)?;
    let endpoint = new_endpoint(&app, &name, &request)?;
    let stored =
        app.controller.with(|state, _, _| Some(state.instances.get(&name)?.endpoint.clone()))?;
    let wanted = endpoint.clone().or(stored).unwrap_or_default();
    let asked = request.set.clone();
    client_tls::choose_port(&app, &mut request.set, &wanted, before.tls_port)?;
    let mut effects = changing::check(&app, &name, &request).await?;
    if request.proxies.is_some() && request.edition != Some(Edition::Cluster) {
        let hint = format!("`pollux instance scale {name} --proxies N` changes their number");
        let text = "proxies go with the edition cluster";
        return Err(ApiError::new(ErrorCode::Invalid, text).hint(hint).into());
    }
    let mut commands = preferences(&name, &request, &before)?;
    if let Some(durability) = request.durability.filter(|wanted| *wanted != before.durability) {
        let checked = before.edition.check(durability);
        checked.map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
        let is_alone = before.edition == Edition::Cluster
            && before.shards.iter().any(|shard| shard.nodes.len() < 2);
        if durability == Durability::Strict && is_alone {
            let error = ValidationError::StrictAlone.to_string();
            return Err(ApiError::new(ErrorCode::Invalid, error).into());
        }
        commands.push(Command::SetDurability { name: name.clone(), durability });
    }
    commands.extend(new_labels(&app, &name, &request)?);
    if request.zones.is_some() || request.prefer_zone.is_some() {
        let after = planner::instances::fit::after(&app.controller.consensus.state(), &commands);
        after.map_err(|rejected| fit::refusal(&app.controller, rejected))?;
    }
    if request.dry_run {
        return Ok(Json(InstanceStatus { effects, ..before }));
    }
    // First what may turn out to be impossible on the host of the master.
    if let Some(endpoint) = endpoint {
        free::check_port(&app.controller, &endpoint).await?;
        // In a task of its own: a request ends when its client hangs up, and the former endpoint must come back nevertheless.
        let (app, name) = (app.clone(), name.clone());
        let moved = tokio::spawn(async move { move_endpoint(&app, &name, endpoint).await }).await;
        moved.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))??;
    }
    client_tls::provide_ca(&app, &asked).await?;
    let lag = changing::change(&app, &name, &request, &effects).await?;
    for command in commands {
        commit(&app.controller, command).await?;
    }
    let (scaling, late) = specs::assign(&app, &name, &request, &actor.who).await?;
    effects.extend(late.or(lag));
    let operation = conversion::start(&app, &name, &request, &actor.who).await?.or(scaling);
    Ok(Json(InstanceStatus { effects, operation, ..find(&app, &name).map_err(after_commit)? }))
}

/// `None`: the request leaves the labels as they are.
fn new_labels(
    app: &App,
    name: &str,
    request: &ChangeInstance,
) -> Result<Option<Command>, ApiError> {
    let state = app.controller.consensus.state();
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let after = instance.labels_after(&request.labels);
    let after = after.map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    let command = || Command::SetLabels { name: name.to_owned(), labels: request.labels.clone() };
    Ok((after != instance.labels).then(command))
}

/// The endpoint that is asked for; `None`: the instance has it.
fn new_endpoint(
    app: &App,
    name: &str,
    request: &ChangeInstance,
) -> Result<Option<String>, ApiError> {
    if let Some(bind) = &request.bind {
        let checked = check_bind(bind);
        checked.map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
        check_vip(app, bind)?;
    }
    if request.port == Some(0) {
        return Err(ApiError::new(ErrorCode::Invalid, "port must not be 0"));
    }
    let state = app.controller.consensus.state();
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let mut wanted = instance.clone();
    if let Some(bind) = &request.bind {
        check_proxy_vip(app, instance.edition, bind)?;
    }
    if let Some(endpoint) = request.bind.as_ref().and_then(|bind| wanted.rebound(bind)) {
        wanted.endpoint = endpoint;
    }
    if let Some(endpoint) = request.port.and_then(|port| wanted.with_port(port)) {
        wanted.endpoint = endpoint;
    }
    if wanted.endpoint == instance.endpoint {
        return Ok(None);
    }
    free::check_endpoint(&app.controller, name, &wanted.endpoint, &wanted.params)?;
    Ok(Some(wanted.endpoint))
}

/// Moves the endpoint. The instance keeps the one that it has if the master cannot open the other.
async fn move_endpoint(app: &App, name: &str, endpoint: String) -> Result<(), ApiError> {
    let consensus = &app.controller.consensus;
    let endpoint_now = || consensus.state().instances.get(name).map(|found| found.endpoint.clone());
    let former = endpoint_now().ok_or_else(|| no_instance(name))?;
    let command = |endpoint: &str| Command::SetEndpoint {
        name: name.to_owned(),
        endpoint: endpoint.to_owned(),
    };
    let apart = free::kept_apart(&app.controller, command(&endpoint)).await;
    let revision = commit(&app.controller, apart).await?.revision;
    let Some(why) = changing::why_not_open(app, name, revision).await? else { return Ok(()) };
    // Somebody else may have moved it again.
    if endpoint_now().as_ref() == Some(&endpoint) {
        let revision = commit(&app.controller, command(&former)).await?.revision;
        changing::why_not_open(app, name, revision).await?;
    }
    Err(ApiError::new(ErrorCode::Conflict, format!("{name} keeps its endpoint: {why}"))
        .hint("free the port on the host of the master, or choose another one"))
}

fn check_proxy_vip(app: &App, edition: Edition, bind: &str) -> Result<(), ApiError> {
    if edition != Edition::Cluster || !bind.starts_with(VIP) {
        return Ok(());
    }
    changing::check_capability(app, Capability::ProxyAddress, "--vip for proxies")
}

/// Refuses an address that could not go with a master to every host.
fn check_vip(app: &App, bind: &str) -> Result<(), ApiError> {
    let address = bind.strip_prefix(VIP).or_else(|| bind.strip_prefix(ROUTED));
    let Some(address) = address.and_then(|address| address.parse().ok()) else { return Ok(()) };
    let is_routed = bind.starts_with(ROUTED);
    let [refusal, of_other_kind] = app.controller.with(|state, observed, now| {
        [is_routed, !is_routed].map(|kind| vip::refusal(state, observed, (address, kind), now))
    })?;
    let Some(why) = refusal else { return Ok(()) };
    let error = ApiError::new(ErrorCode::Conflict, why);
    Err(match (of_other_kind, is_routed) {
        (Some(_), _) => error,
        (None, true) => {
            error.hint("all hosts are in the network of this address: leave out --routed")
        }
        (None, false) => error.hint("add --routed if routing software on the hosts announces it"),
    })
}

/// What is new in the wishes for the masters of an instance.
fn preferences(
    name: &str,
    request: &ChangeInstance,
    before: &InstanceStatus,
) -> Result<Vec<Command>, ApiError> {
    let mut commands = Vec::new();
    if let Some(zone) = request.prefer_zone.clone().filter(|zone| *zone != before.prefer_zone) {
        if !zone.is_empty() && !is_name(&zone) {
            let text = format!("{zone:?} is not the name of a zone");
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        commands.push(Command::PreferZone { name: name.to_owned(), zone });
    }
    if let Some(zones) = &request.zones {
        if request.prefer_zone.is_some() {
            let text = "zones names the zone of the masters, so leave prefer_zone out";
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        let zones = zone_pair(zones)?;
        if zones.is_some() || !before.standby_zone.is_empty() {
            commands.push(ZoneChange::Set { name: name.to_owned(), zones }.into());
        }
    }
    let nodes = || before.shards.iter().flat_map(|shard| &shard.nodes);
    for (&id, &priority) in &request.priorities {
        let Some(node) = nodes().find(|node| node.id == id) else {
            let text = format!("{id} is not a node of instance {name}");
            return Err(ApiError::new(ErrorCode::NotFound, text));
        };
        if node.priority != priority {
            commands.push(Command::SetPriority { node: id, priority });
        }
    }
    Ok(commands)
}

fn zone_pair(zones: &[String]) -> Result<Option<ZonePair>, ApiError> {
    ZonePair::parse(zones).map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))
}

/// Orders a comparison of the replicas of all shards with their masters. Without a master in each of them nothing is ordered.
pub(super) async fn verify(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<(StatusCode, Json<VerifyOrdered>), Failure> {
    let shards = require_masters(&app.controller, &name).await?;
    for shard in &shards {
        let proposed = app.controller.consensus.propose(Command::Verify { shard: *shard }).await;
        proposed.map_err(|error| not_proposed(&app.controller, error))?;
    }
    let state = app.controller.consensus.state();
    let order = |id: &ShardId| state.shards.get(id).map(|shard| (*id, shard.verify_order));
    let orders: BTreeMap<ShardId, u64> = shards.iter().filter_map(order).collect();
    let (shard, order) = orders.first_key_value().ok_or_else(|| no_instance(&name))?;
    let (shard, order) = (*shard, *order);
    Ok((StatusCode::ACCEPTED, Json(VerifyOrdered { instance: name, shard, order, orders })))
}

#[derive(Debug, Deserialize)]
pub(super) struct Deletion {
    /// For good, data included.
    #[serde(default)]
    now: bool,
    archive_wait_ms: Option<u64>,
}

/// Moves the instance to the recycle bin, or decides that it goes for good: then the agents remove the nodes and their data, after which
/// it is forgotten.
pub(super) async fn delete(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(actor): Extension<Actor>,
    Query(Deletion { now, archive_wait_ms }): Query<Deletion>,
) -> Result<(StatusCode, Json<InstanceStatus>), Failure> {
    let before = match find(&app, &name) {
        Err(error) if error.code == ErrorCode::NotFound => {
            let is_purged = now && deleted::purge(&app, &name).await?;
            return if is_purged { Ok(gone(name)) } else { give_up(&app, name).await };
        }
        found => found?,
    };
    restore::check_not_replaced(&app.controller, &name)?;
    cutover::abandon(&app.controller, &name, &actor.who).await?;
    forget_removed(&app.controller, &name).await?;
    let is_for_good = app
        .controller
        .with(|state, observed, _| now || deleted::has_nothing(state, observed, &name))?;
    let mut effects = Vec::new();
    // An empty instance must not wait: its first writes could arrive meanwhile, and would miss the recycle bin.
    if now {
        effects.extend(deleted::until_archived(&app, &name, archive_wait_ms).await?);
        // A restore may have begun meanwhile.
        restore::check_not_replaced(&app.controller, &name)?;
    }
    if is_for_good {
        let command = Command::DeleteInstance { name: name.clone() };
        let proposed = app.controller.consensus.propose(command).await;
        proposed.map_err(|error| not_proposed(&app.controller, error))?;
    } else {
        deleted::discard(&app, &name).await?;
    }
    // It may be forgotten by now, or another server may lead: it is deleted all the same.
    let left = find(&app, &name).unwrap_or(InstanceStatus { deleting: true, ..before });
    Ok((StatusCode::ACCEPTED, Json(InstanceStatus { effects, ..left })))
}

/// Has hosts remove what they have of an instance that the state does not know.
async fn give_up(app: &App, name: String) -> Result<(StatusCode, Json<InstanceStatus>), Failure> {
    let found = app.controller.with(|state, observed, _| unknown::nodes(state, observed))?;
    let nodes = found.get(&name).cloned().ok_or_else(|| no_instance(&name))?;
    let command = Command::GiveUpNodes { name: name.clone(), nodes };
    commit(&app.controller, command).await?;
    Ok(gone(name))
}

/// The answer for an instance of which the state knows nothing more.
fn gone(name: String) -> (StatusCode, Json<InstanceStatus>) {
    let gone = InstanceStatus {
        name,
        edition: Edition::default(),
        endpoint: String::new(),
        endpoints: Vec::new(),
        addresses: Vec::new(),
        tls_port: None,
        tls_required: false,
        tls_by_cluster: false,
        labels: BTreeMap::new(),
        durability: Durability::default(),
        no_disk: false,
        prefer_zone: String::new(),
        standby_zone: String::new(),
        shards: Vec::new(),
        proxies: Vec::new(),
        deleting: true,
        warnings: Vec::new(),
        source: None,
        migration: None,
        scaling: None,
        regrouping: None,
        effects: Vec::new(),
        operation: None,
        becomes: None,
        recovery: None,
        restoring: None,
        vip: None,
        global: None,
        autoscaling: None,
    };
    (StatusCode::ACCEPTED, Json(gone))
}
