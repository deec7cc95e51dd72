//! Whether an instance can have a name and an endpoint; the refusal says what is in the way.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode};
use cluster::config_recovery::unknown;
use cluster::placement::{addresses, ports, relocation};
use cluster::state::Command;

use super::app::App;
use super::commit::not_proposed;
use crate::consensus::ProposeError;

/// How long a program that listens at a wanted port may take to end, and how often that is looked at. Agents say it within half a second.
const END_TIMEOUT: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A name that is free again as soon as the last node of its former instance is removed.
pub(super) fn check_name(app: &App, name: &str) -> Result<(), ApiError> {
    let unknown =
        app.controller.with(|state, observed, _| unknown::refusal(state, observed, name))?;
    if let Some(why) = unknown {
        return Err(ApiError::new(ErrorCode::Exists, why));
    }
    let left = app.controller.with(|state, observed, now| {
        let instance = state.instances.get(name).filter(|instance| instance.deleting)?;
        let left = relocation::left(state, observed, instance, now);
        let text = |node: &cluster::state::Node| {
            let silent_ms = observed.host_silent_ms(&node.host, now);
            let is_silent = silent_ms >= state.timing.host_silent_ms;
            (node.id, node.host.clone(), is_silent.then_some(silent_ms / 1000))
        };
        Some(left.map(text).collect::<Vec<_>>())
    })?;
    let Some(left) = left else { return Ok(()) };
    let waits = |(node, host, _): &(base::NodeId, String, Option<u64>)| format!("{node} on {host}");
    let nodes: Vec<String> = left.iter().map(waits).collect();
    let text = match nodes.is_empty() {
        true => format!("instance {name} is still being deleted"),
        false => format!("instance {name} is still being deleted: {} to go", nodes.join(", ")),
    };
    let silent = left.iter().find_map(|(_, host, seconds)| Some((host, (*seconds)?)));
    let hint = match silent {
        Some((host, seconds)) => format!(
            "host {host} has been silent for {seconds} s: start it; if it is lost for good, `pollux host remove {host} --lost`"
        ),
        None => "ask again in a moment".to_owned(),
    };
    Err(ApiError::new(ErrorCode::Exists, text).hint(hint))
}

/// Clients of the instance `name` could not be served where a process of the cluster listens, or another instance: at the endpoint, and at
/// the `tls-port` among its parameters.
pub(super) fn check_endpoint(
    app: &App,
    name: &str,
    endpoint: &str,
    params: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let (servers, tls_port) = (app.config_servers(), addresses::tls_port(params));
    let (refusal, clash) = app.controller.with(|state, _, _| {
        let refusal = ports::refusal(state, &servers, endpoint, tls_port);
        (refusal, addresses::tls_clash(state, name, endpoint, tls_port))
    })?;
    if let Some(why) = refusal {
        return Err(ApiError::new(ErrorCode::Conflict, why));
    }
    clash.map_or(Ok(()), |clash| Err(not_proposed(app, ProposeError::Rejected(clash))))
}

/// The command that compares ports once more when it is applied: another instance may be created at the same moment. A config server of the
/// first release does not know it.
pub(super) async fn kept_apart(app: &App, command: Command) -> Command {
    let kept = Command::KeepApart { command: Box::new(command.clone()) };
    match app.controller.consensus.is_understood(&kept).await {
        true => kept,
        false => command,
    }
}

/// Refuses an endpoint whose port another program has on a host where the master may be, now or later.
pub(super) async fn check_port(app: &App, endpoint: &str) -> Result<(), ApiError> {
    let deadline = Instant::now() + END_TIMEOUT;
    loop {
        let taken = app
            .controller
            .with(|state, observed, now| ports::taken(state, observed, endpoint, now))?;
        match taken {
            None => return Ok(()),
            Some(why) if Instant::now() >= deadline => {
                return Err(ApiError::new(ErrorCode::Conflict, why)
                    .hint("free the port there, choose another one, or drain the host"));
            }
            Some(_) => tokio::time::sleep(LOOK_EVERY).await,
        }
    }
}
