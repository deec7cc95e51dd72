//! Whether an instance can have a name and an endpoint; the refusal says what is in the way.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ApiError, ErrorCode};
use planner::config_recovery::unknown;
use planner::placement::{addresses, ports, relocation};
use planner::state::Command;

use super::commit::not_proposed;
use crate::consensus::ProposeError;
use crate::controller::Controller;

/// How long to wait for another program to release a wanted port. Agents report a free port within half a second.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// Held from the choice of a free port until the instance has the port, so that two requests do not choose the same port.
static CHOOSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Calls `create` with the first free port at `bind`, from the port `from` on. Chooses again if a request that named this port was quicker.
pub(crate) async fn with_free_port<T, F: Future<Output = Result<T, ApiError>>>(
    controller: &Controller,
    (bind, from): (&str, u16),
    create: impl Fn(u16) -> F,
) -> Result<T, ApiError> {
    let _choosing = CHOOSING.lock().await;
    loop {
        let port = next_port(controller, (bind, from))?;
        let is_taken = || {
            let state = controller.consensus.state();
            state.instances.values().any(|it| [it.port(), it.tls_port()].contains(&Some(port)))
        };
        match create(port).await {
            Err(error) if error.code == ErrorCode::Exists && is_taken() => {}
            created => return created,
        }
    }
}

/// The first port at `bind`, from the port `from` on, that is free at present.
pub(crate) fn next_port(controller: &Controller, at: (&str, u16)) -> Result<u16, ApiError> {
    let servers = controller.config_servers();
    let port = controller
        .with(|state, observed, now| ports::next_free(state, observed, &servers, at, now))?;
    port.ok_or_else(|| {
        ApiError::new(ErrorCode::Conflict, "no port is free on all hosts")
            .hint("name one with --port")
    })
}

/// A name that is free again as soon as the last node of its former instance is removed.
pub(crate) fn check_name(controller: &Controller, name: &str) -> Result<(), ApiError> {
    let unknown = controller.with(|state, observed, _| unknown::refusal(state, observed, name))?;
    if let Some(why) = unknown {
        return Err(ApiError::new(ErrorCode::Exists, why));
    }
    let left = controller.with(|state, observed, now| {
        let instance = state.instances.get(name).filter(|instance| instance.deleting)?;
        let left = relocation::left(state, observed, instance, now);
        let text = |node: &planner::state::Node| {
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
pub(crate) fn check_endpoint(
    controller: &Controller,
    name: &str,
    endpoint: &str,
    params: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let (servers, tls_port) = (controller.config_servers(), addresses::tls_port(params));
    let (refusal, clash) = controller.with(|state, _, _| {
        let refusal = ports::refusal(state, &servers, endpoint, tls_port);
        (refusal, addresses::tls_clash(state, name, endpoint, tls_port))
    })?;
    if let Some(why) = refusal {
        return Err(ApiError::new(ErrorCode::Conflict, why));
    }
    clash.map_or(Ok(()), |clash| Err(not_proposed(controller, ProposeError::Rejected(clash))))
}

/// The command that compares ports once more when it is applied: another instance may be created at the same moment. A config server of the
/// first release does not know it.
pub(crate) async fn kept_apart(controller: &Controller, command: Command) -> Command {
    let kept = Command::KeepApart { command: Box::new(command.clone()) };
    match controller.consensus.is_understood(&kept).await {
        true => kept,
        false => command,
    }
}

/// Refuses an endpoint whose port another program has on a host where the master may be, now or later.
pub(crate) async fn check_port(controller: &Controller, endpoint: &str) -> Result<(), ApiError> {
    let mut taken = None;
    let freed = controller.wait(END_TIMEOUT, |state, observed, now| {
        taken = ports::taken(state, observed, endpoint, now);
        taken.is_none()
    });
    freed.await?;
    taken.map_or(Ok(()), |why| {
        Err(ApiError::new(ErrorCode::Conflict, why)
            .hint("free the port there, choose another one, or drain the host"))
    })
}
