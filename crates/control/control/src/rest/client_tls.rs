//! TLS for the clients of instances: the choice of a port, the CA, and the certificates that hosts ask for.

use std::collections::BTreeMap;

use api::{
    ANY_TLS_PORT, ApiError, Capability, ClientCa, ErrorCode, InstanceCertificate,
    InstanceCertificateRequest, RotateClientCa,
};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use base::clock;
use planner::certificates::instances as certificates;
use planner::hosts::clocks;
use planner::state::Command;
use trust::ClientAuthority;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};
use super::settings::check_capability;
use crate::changes::commit::commit;
use crate::changes::facts::no_instance;
use crate::changes::free;

const USUAL_TLS_PORT: u16 = 6380;

/// Replaces `tls-port=auto` by the `present` TLS port, or by the first free port after the port of `endpoint`.
pub(super) fn choose_port(
    app: &App,
    params: &mut BTreeMap<String, String>,
    endpoint: &str,
    present: Option<u16>,
) -> Result<(), ApiError> {
    let wanted = params.get_mut("tls-port").filter(|it| it.eq_ignore_ascii_case(ANY_TLS_PORT));
    let (Some(wanted), Some((bind, port))) = (wanted, endpoint.rsplit_once(':')) else {
        return Ok(());
    };
    check_capability(app, Capability::InstanceCertificates, "--tls")?;
    let after = port.parse().ok().and_then(|port: u16| port.checked_add(1));
    let from = after.unwrap_or(USUAL_TLS_PORT);
    let port = present.map_or_else(|| free::next_port(&app.controller, (bind, from)), Ok)?;
    *wanted = port.to_string();
    Ok(())
}

/// Makes the CA if the request needs it, so that the user can fetch its file at once. With `tls-pem`, the Sentinel ports need the CA.
pub(super) async fn provide_ca(
    app: &App,
    params: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let is_auto = params.get("tls-port").is_some_and(|it| it.eq_ignore_ascii_case(ANY_TLS_PORT));
    grow_to(app, usize::from(is_auto || params.contains_key("tls-pem"))).await
}

/// Adds CAs for clients until there are `count`.
async fn grow_to(app: &App, count: usize) -> Result<(), ApiError> {
    let present = || app.controller.with(|state, _, _| state.client_authorities.len());
    for present_now in present()?..count {
        let authority = ClientAuthority::create(app.cluster, clock::unix_ms())
            .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
        let command = Command::AddClientAuthority { authority, present: present_now };
        // Several hosts ask for their first certificates at once.
        if let Err(error) = commit(&app.controller, command).await
            && present()? == present_now
        {
            return Err(error);
        }
    }
    Ok(())
}

pub(super) async fn show(State(app): State<App>) -> Result<Json<ClientCa>, Failure> {
    let all = app.controller.with(|state, _, _| state.client_authorities.clone())?;
    Ok(Json(ClientCa {
        pem: all.iter().map(|it| it.certificate.as_str()).collect(),
        fingerprints: all.iter().map(ClientAuthority::fingerprint).collect(),
    }))
}

pub(super) async fn rotate(State(app): State<App>, body: Bytes) -> Result<Json<ClientCa>, Failure> {
    match parse(&body)? {
        RotateClientCa::Begin => grow_to(&app, 2).await?,
        RotateClientCa::Finish => _ = commit(&app.controller, Command::DropClientAuthority).await?,
    }
    show(State(app)).await
}

/// Signs the key that the nodes and proxies of an instance use on this host.
pub(super) async fn certify(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<InstanceCertificate>, Failure> {
    let InstanceCertificateRequest { instance: name, public_key } = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    grow_to(&app, 1).await?;
    let now =
        app.controller.with(|_, seen, now| clocks::latest(seen, now, clock::unix_ms(), None))?;
    let state = app.controller.consensus.state();
    let found = state.instances.get(&name).filter(|it| certificates::is_on_host(&state, it, &host));
    let (instance, signer) =
        found.zip(state.client_authorities.first()).ok_or_else(|| no_instance(&name))?;
    let names = certificates::names(&state, instance, &host, app.dns_zone());
    let certificate = signer
        .issue(&name, &names, &public_key, now)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    Ok(Json(InstanceCertificate { version: certificates::version(&state, &names), certificate }))
}
