//! Parameters and users of instances.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ApiError, Capability, ChangeInstance, ErrorCode, InstanceSettings, ParameterInfo};
use axum::Json;
use axum::extract::{Path, State};
use base::{KeyGroup, KeyGroups, patterns};
use browser::{InstanceClient, RequestKind};
use planner::capabilities::{first_lacking, lacking};
use planner::instances::consequences;
use planner::instances::settings::{self, Wanted};
use planner::mastership::vip;
use planner::observed::Observed;
use planner::state::{Command, Rejected, State as Desired};
use protocol::parameters::{KEEP_TOGETHER, MODULE_SWITCHES, capability_of, known_name};

use super::app::App;
use super::conversion;
use super::failure::Failure;
use super::specs::{self, check_params};
use crate::changes::commit::{UPGRADE_HINT, check_understood, not_proposed};
use crate::changes::facts::no_instance;
use crate::changes::{fit, free};
use crate::consensus::ProposeError;

/// Others may change the same settings at the same time; each attempt means that one of them got through.
const ATTEMPTS_MAX: usize = 20;
/// How long a change waits for nodes that have not applied it yet. Clients, and a CONFIG SET at a node, give up after 10 s.
pub(super) const FOLLOW_TIMEOUT: Duration = Duration::from_secs(7);
/// How long the nodes may take to search their keys.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(2500);
/// Like `FOLLOW_TIMEOUT`, for a request that changes nothing. Its client may have waited for a first attempt.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a master may take to open an endpoint.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// An agent asks for so long whether another machine has an address that is to go with the master, and some more.
const VIP_TIMEOUT: Duration = Duration::from_secs(6);

/// The beginning of the warning about processes that have not applied a change.
pub(super) const UNCONFIRMED: &str = "the change is stored, but not yet confirmed by";

pub(super) async fn parameters() -> Json<Vec<ParameterInfo>> {
    Json(ParameterInfo::all())
}

/// What an instance was set to, without secrets.
pub(super) async fn show(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<InstanceSettings>, Failure> {
    let shown = app.controller.with(|state, _, _| {
        let instance = state.instances.get(&name)?;
        let spec = state.limits.get(&name).map(|limits| limits.spec.clone());
        Some(InstanceSettings { spec, ..settings::shown(state, instance) })
    })?;
    Ok(Json(shown.ok_or_else(|| no_instance(&name))?))
}

/// The command that makes parameters and users what is wanted; `None`: they are so already.
fn plan(app: &App, name: &str, request: &ChangeInstance) -> Result<Option<Command>, ApiError> {
    let wanted = Wanted {
        set: request.set.clone(),
        unset: request.unset.clone(),
        users: request.users.clone(),
        by: &request.by,
        lacking: app.controller.with(|state, observed, _| lacking(state, observed))?,
    };
    if wanted.is_empty() {
        return Ok(None);
    }
    let (command, endpoint) = app.controller.with(|state, _, _| {
        let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
        let set = wanted.set.iter();
        let set = set.filter_map(|(name, value)| Some((known_name(name)?, value)));
        check_params(state.limits.get(name), set)?;
        let command = settings::change(instance, &wanted)
            .map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
        Ok::<_, ApiError>((command, instance.endpoint.clone()))
    })??;
    if let Some(Command::ChangeSettings { params, .. }) = &command
        && let Some(Some(port)) = params.get("tls-port")
    {
        let port = BTreeMap::from([("tls-port".to_owned(), port.clone())]);
        free::check_endpoint(&app.controller, name, &endpoint, &port)?;
    }
    if let Some(Command::ChangeSettings { params, .. }) = &command {
        let mut set = params.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        set.try_for_each(|(name, value)| check_known(app, name, value))?;
    }
    let mut rules = wanted.users.iter().flat_map(|user| user.rules.iter().flatten());
    if rules.any(|rule| settings::limits_databases(rule)) {
        check_capability(app, Capability::RedisVersion, "rules for databases")?;
    }
    Ok(command)
}

/// Refuses a parameter that a process lacks. The parameter would also be in the way of a roll-back.
pub(super) fn check_known(app: &App, name: &str, value: &str) -> Result<(), ApiError> {
    let Some(capability) = capability_of(name, value) else { return Ok(()) };
    check_capability(app, capability, &format!("{name} {value}"))
}

pub(super) fn check_capability(
    app: &App,
    capability: Capability,
    feature: &str,
) -> Result<(), ApiError> {
    let old =
        app.controller.with(|state, observed, _| first_lacking(state, observed, capability))?;
    let Some(process) = old else { return Ok(()) };
    let text = format!("{process} runs an older version of Pollux, which lacks {feature}");
    Err(ApiError::new(ErrorCode::Conflict, text).hint("upgrade all hosts first"))
}

/// Refuses parameters, users, a specification or an edition that could not be committed. Returns what the change does to the data.
///
/// A specification into which the data does not fit is refused unless it is forced. A lower `maxmemory` alone is not refused: that is
/// how scripts and CONFIG SET shrink a cache.
pub(super) async fn check(
    app: &App,
    name: &str,
    request: &ChangeInstance,
) -> Result<Vec<String>, ApiError> {
    let sets = |command: &Command, is_meant: fn(&str) -> bool| matches!(command, Command::ChangeSettings { params, .. } if params.keys().any(|it| is_meant(it)));
    let planned = plan(app, name, request)?;
    let disabled = check_exclusions(app, name, planned.as_ref())?;
    let unmatched = Vec::from_iter(check_key_groups(app, name, planned.as_ref()).await);
    let mut commands = specs::commands(app, name, request)?;
    // Another endpoint may be what allows the edition: then the edition is checked after the endpoint has changed.
    let mut names = request.set.keys().chain(&request.unset);
    let has_port = request.port.is_some() || names.any(|name| name.ends_with("port"));
    if request.bind.is_none() && !has_port {
        commands.extend(conversion::plan(app, name, request).await?);
    }
    // A check applies its commands to a copy of the state, so other parameters are left out.
    let with_planned = |is_meant: fn(&str) -> bool| {
        Vec::from_iter(planned.iter().filter(|it| sets(it, is_meant)).chain(&commands).cloned())
    };
    let on_memory = with_planned(|name| name.starts_with("maxmemory"));
    let findings = fit::check(&app.controller, name, &on_memory, Some(&app.browser)).await?;
    let on_data = fit::judge(findings, request.force || request.spec.is_none())?;
    let on_clients =
        with_planned(|name| name == "maxmemory" || consequences::PARAMETERS.contains(&name));
    let on_clients = app.check(name).of_commands(&on_clients).await?;
    Ok([on_data, on_clients, disabled, unmatched].concat())
}

/// The warning for patterns of `keep-together` that match no key. There is no warning if the keys cannot be read in time.
async fn check_key_groups(app: &App, name: &str, planned: Option<&Command>) -> Option<String> {
    let Command::ChangeSettings { params, .. } = planned? else { return None };
    let groups: KeyGroups = params.get(KEEP_TOGETHER)?.as_ref()?.parse().ok()?;
    let globs =
        Vec::from_iter(groups.iter().flat_map(KeyGroup::prefixes).map(|it| format!("{it}*")));
    let search = async {
        let client = InstanceClient::begin(&app.browser, name, RequestKind::Read).await?;
        browser::unmatched_patterns(&client, &globs).await
    };
    patterns::warning(&tokio::time::timeout(SEARCH_TIMEOUT, search).await.ok()?.ok()?)
}

/// Refuses settings that another feature excludes. Returns a warning for each feature that the settings disable.
fn check_exclusions(
    app: &App,
    name: &str,
    planned: Option<&Command>,
) -> Result<Vec<String>, ApiError> {
    let Some(Command::ChangeSettings { params, .. }) = planned else { return Ok(Vec::new()) };
    let checked = app.controller.with(|state, _, _| state.check_settings(name, params))?;
    checked.map_err(|rejected| fit::refusal(&app.controller, rejected))
}

/// Commits what is new in parameters and users. The event names the `effects`, which a client of CONFIG SET is not told.
/// Returns the warning of [`until_followed`].
pub(super) async fn change(
    app: &App,
    name: &str,
    request: &ChangeInstance,
    effects: &[String],
) -> Result<Option<String>, ApiError> {
    if request.set.is_empty() && request.unset.is_empty() && request.users.is_empty() {
        return Ok(None);
    }
    let with_effect = || {
        let mut command = plan(app, name, request)?;
        if let (Some(Command::ChangeSettings { what, .. }), Some(effect)) =
            (&mut command, effects.first())
        {
            what.push_str(&format!(" ({effect})"));
        }
        Ok(command)
    };
    commit_planned(app, name, with_effect).await
}

/// Commits the change of settings that `plan` returns, and plans again if another change came first.
/// Returns the warning of [`until_followed`].
pub(super) async fn commit_planned(
    app: &App,
    name: &str,
    plan: impl Fn() -> Result<Option<Command>, ApiError>,
) -> Result<Option<String>, ApiError> {
    for _ in 0..ATTEMPTS_MAX {
        let Some(command) = plan()? else {
            let revision = app.controller.consensus.state().revision;
            return until_followed(app, name, revision, REPEAT_TIMEOUT).await;
        };
        check_understood(&app.controller, &command, UPGRADE_HINT).await?;
        match app.controller.commit(&command).await {
            Ok(applied) => {
                return until_followed(app, name, applied.revision, FOLLOW_TIMEOUT).await;
            }
            Err(ProposeError::Rejected(Rejected::Conflict(why))) => {
                check_exclusions(app, name, Some(&command))?;
                tracing::debug!(why, "planned again");
            }
            Err(error) => return Err(not_proposed(&app.controller, error)),
        }
    }
    let text = format!("the settings of {name} change all the time; ask again");
    Err(ApiError::new(ErrorCode::Conflict, text))
}

/// Stores the switches that are on without being stored. In a global instance, only stored switches are on.
pub(super) async fn store_switches(app: &App, name: &str, by: &str) -> Result<(), ApiError> {
    let state = app.controller.consensus.state();
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let mut set = state.params_of_nodes(instance);
    set.retain(|name, _| {
        MODULE_SWITCHES.contains(&name.as_str()) && !instance.params.contains_key(name)
    });
    let request = ChangeInstance { set, by: by.to_owned(), ..ChangeInstance::default() };
    change(app, name, &request, &[]).await.map(drop)
}

/// Waits until the nodes and proxies on hosts that report have applied this revision, but no longer than `limit`. Returns a
/// warning if any process has not applied it, or cannot use its files of TLS.
pub(super) async fn until_followed(
    app: &App,
    name: &str,
    revision: u64,
    limit: Duration,
) -> Result<Option<String>, ApiError> {
    let followed = app.controller.wait(limit, |state, observed, now| {
        let is_silent =
            |host: &str| observed.host_silent_ms(host, now) >= state.timing.host_silent_ms;
        lagging(state, observed, name, revision).iter().all(|(_, host)| is_silent(host))
    });
    followed.await?;
    app.controller.with(|state, observed, _| {
        let late = lagging(state, observed, name, revision);
        let late: Vec<String> = late.into_iter().map(|(process, _)| process).collect();
        (!late.is_empty())
            .then(|| format!("{UNCONFIRMED} {}", late.join(", ")))
            .or_else(|| tls_trouble(state, observed, name))
    })
}

/// Only the hosts can read a certificate, so a wrong path shows only after the change. The status shows it some seconds later.
fn tls_trouble(state: &Desired, observed: &Observed, name: &str) -> Option<String> {
    let shards = state.instances.get(name)?.shards.iter().filter_map(|id| state.shards.get(id));
    let nodes = shards.flat_map(|shard| &shard.nodes).filter_map(|id| {
        Some((&state.nodes.get(id)?.host, observed.nodes.get(id)?.error.as_ref()?))
    });
    let proxies = state.proxies_of(name).filter_map(|proxy| {
        Some((&proxy.host, observed.proxies.get(&proxy.id)?.state.as_ref()?.error.as_ref()?))
    });
    let (host, error) = proxies.chain(nodes).find(|(_, error)| error.contains("TLS"))?;
    Some(format!("the change is stored, but TLS does not work on host {host}: {error}"))
}

/// The running nodes and proxies of an instance that have not applied this revision, each with its host.
fn lagging<'a>(
    state: &'a Desired,
    observed: &Observed,
    name: &'a str,
    revision: u64,
) -> Vec<(String, &'a str)> {
    let nodes = state.nodes.values().filter(|node| {
        let is_its = state.shards.get(&node.shard).is_some_and(|it| it.instance == name);
        let runs = observed.nodes.get(&node.id).filter(|seen| seen.process.running().is_some());
        is_its && runs.is_some_and(|seen| seen.revision < revision)
    });
    let version = state.instances.get(name).map_or(0, |it| it.settings.version);
    let proxies = state.proxies_of(name).filter(|proxy| {
        let seen = observed.proxies.get(&proxy.id).filter(|seen| seen.serves());
        seen.and_then(|seen| seen.state.as_ref()).is_some_and(|told| told.settings < version)
    });
    let nodes = nodes.map(|node| (node.id.to_string(), node.host.as_str()));
    nodes.chain(proxies.map(|proxy| (proxy.id.to_string(), proxy.host.as_str()))).collect()
}

/// Waits until the master serves at the endpoint of this revision, for a while. Returns why it cannot.
pub(super) async fn why_not_open(
    app: &App,
    name: &str,
    revision: u64,
) -> Result<Option<String>, ApiError> {
    let is_vip = app.controller.with(|state, _, _| {
        state.instances.get(name).is_some_and(|instance| instance.vip().is_some())
    })?;
    let (limit, mut opened) = (if is_vip { VIP_TIMEOUT } else { OPEN_TIMEOUT }, Ok(false));
    let decided = app.controller.wait(limit, |state, observed, now| {
        opened = vip::opened(state, observed, name, revision, now);
        opened != Ok(false)
    });
    decided.await?;
    Ok(opened.err())
}
