//! `PATCH /v1/instances/{name}` with an `edition`: the instance gets proxies, or does without them again.

use api::{
    ApiError, Capability, ChangeInstance, Edition, ErrorCode, OperationKind, PROXIES,
    PROXIES_DEFAULT, ValidationError,
};
use planner::operations::model::{Operation, Phase};
use planner::placement::addresses;
use planner::state::{Command, Node};

use super::app::App;
use super::instances::check_agents;
use crate::changes::commit::not_proposed;
use crate::changes::facts::{no_instance, silent_hosts};
use crate::changes::free;
use crate::operations::runner;

/// Begins the change of edition, if the request asks for a change. Returns the ID of the operation.
pub(super) async fn start(
    app: &App,
    name: &str,
    request: &ChangeInstance,
    who: &str,
) -> Result<Option<u64>, ApiError> {
    let Some(command) = plan(app, name, request).await? else { return Ok(None) };
    let state = app.controller.consensus.state();
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let (before, proxies) = (instance.edition, instance.proxies);
    let wanted = request.edition.unwrap_or(before);
    let text = format!("change {name} to the {wanted} edition");
    let phase = Phase::ChangeEdition { wanted, before, proxies };
    let operation = Operation::new(OperationKind::Edition, Some(name), text, who, phase);
    let begun = runner::begin_with(&app.controller, operation, vec![command]).await;
    let id = begun.map_err(|error| not_proposed(&app.controller, error))?;
    app.controller.step().await;
    Ok(id)
}

/// The command that changes the edition; `None`: no other edition is asked for.
pub(super) async fn plan(
    app: &App,
    name: &str,
    request: &ChangeInstance,
) -> Result<Option<Command>, ApiError> {
    let Some(edition) = request.edition else { return Ok(None) };
    let proxies = request.proxies.unwrap_or(PROXIES_DEFAULT);
    if !PROXIES.contains(&proxies) {
        let (from, to) = PROXIES.into_inner();
        let error = ValidationError::Size { what: "proxies", from, to };
        return Err(ApiError::new(ErrorCode::Invalid, error.to_string()));
    }
    let state = app.controller.consensus.state();
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    if state.becomes(instance).unwrap_or(instance.edition) == edition {
        return Ok(None);
    }
    let has_proxies = instance.edition == Edition::Cluster;
    if has_proxies
        && edition != Edition::Cluster
        && addresses::needs_proxies_for_tls(&instance.params)
    {
        let text = format!("{name} has port=0, which refuses clients without TLS only at proxies");
        let hint = format!(
            "`pollux instance set {name} tls-required=yes` refuses them in each edition; `--unset port` admits them"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint));
    }
    if edition == Edition::Cluster {
        check_agents(app, "which cannot start proxies")?;
        check_nodes(app, name)?;
        free::check_port(&app.controller, &instance.endpoint).await?;
    }
    let (name, silent) = (name.to_owned(), silent_hosts(&app.controller)?);
    Ok(Some(Command::StartConversion { name, edition, proxies, silent }))
}

/// Refuses while a node of the instance runs the program of the first release, though its agent is newer: it does not know of slots, and
/// would take no orders that begin with them.
fn check_nodes(app: &App, name: &str) -> Result<(), ApiError> {
    let old = app.controller.with(|state, observed, _| {
        let is_old = |node: &&Node| {
            let reported = observed.node_capabilities(node.id);
            state.instance_of(node.shard).is_some_and(|instance| instance.name == name)
                && reported.is_some_and(|reported| !reported.has(Capability::Release02))
        };
        state.nodes.values().find(is_old).map(|node| (node.id, node.host.clone()))
    })?;
    let Some((node, host)) = old else { return Ok(()) };
    let text = format!("{node} still runs an older version, which does not know of slots");
    let hint = format!("finish the upgrade of host {host} first: its nodes have to start again");
    Err(ApiError::new(ErrorCode::Conflict, text).hint(hint))
}
