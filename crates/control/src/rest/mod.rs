//! The REST API. Every answer that is not a success is an [`ApiError`] with its HTTP status.
//!
//! Reading is open to whoever reaches the address unless the cluster is set otherwise; the rest takes a role.
//!
//! ```text
//!   request -> guard: route (table) -> who is it (actor) -> may they? -> body -> handler -> audit log
//!                                                            `- not the leader: forwarded, or 421 with its address
//! ```
//!
//! `routes.rs` has all requests, with who may make them.

mod access;
mod actor;
mod alarms;
mod attempts;
mod audit;
mod backup;
mod backups;
mod browse;
mod commit;
mod console;
mod conversion;
mod deleted;
mod drills;
mod erase;
mod failover;
mod fit;
mod forward;
mod free;
mod guard;
mod health;
mod hosts;
mod id_token;
mod import;
mod instances;
mod jobs;
mod join;
mod listener;
mod lost;
mod metrics;
mod openapi;
mod openid;
mod pages;
mod passwords;
mod people;
mod raft;
mod recovery;
mod restore_keys;
mod restore_plan;
mod routes;
mod scale;
mod scope;
mod servers;
mod session;
mod settings;
mod specs;
mod stores;
mod table;
mod tokens;
mod top_keys;
mod trail;
mod trust;

use std::sync::Arc;
use std::time::Duration;

use ::trust::{Name, Role};
use api::{ApiError, ErrorCode, LEADER_HEADER};
use axum::body::{Bytes, to_bytes};
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use base::ClusterId;
use cluster::instances::settings::Rules;
pub(crate) use listener::{Caller, Listener};
use serde::de::DeserializeOwned;
use session::SignIns;
pub(crate) use table::Routes;
pub use table::Rule;
use tokio::sync::watch;

use crate::browse::Browser;
use crate::consensus::ProposeError;
use crate::controller::Controller;
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::records::Records;
use crate::signer::Signer;

/// Largest body of a request that is not Raft's: the report of a host with thousands of nodes.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Within this the whole body of an unknown caller must have arrived. Other callers may pause for so long between its parts.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest text of axum's own refusals.
const REFUSAL_BYTES_MAX: usize = 4096;

/// What every handler needs.
#[derive(Clone, Debug)]
pub(crate) struct App {
    pub(crate) controller: Arc<Controller>,
    pub(crate) cluster: ClusterId,
    pub(crate) secret: Arc<str>,
    /// What nodes know of parameters and users.
    pub(crate) rules: &'static dyn Rules,
    /// What the Sentinel ports ask for.
    pub(crate) sentinel_password: Option<Arc<str>>,
    /// `None`: links inside of the cluster are plain.
    pub(crate) signer: Option<Arc<Signer>>,
    pub(crate) peers: Peers,
    /// Gets the addresses of others that were founded in the place of this one.
    pub(crate) successors: watch::Sender<Vec<String>>,
    pub(crate) routes: Routes,
    /// Figures of the last 30 days.
    pub(crate) metrics: Arc<Metrics>,
    /// Events and audit entries of the last 90 days.
    pub(crate) records: Arc<Records>,
    pub(crate) sign_ins: Arc<SignIns>,
    pub(crate) admissions: Arc<join::Admissions>,
    /// Asks nodes for people.
    pub(crate) browser: Arc<Browser>,
}

impl App {
    /// `ip:port` of all config servers.
    pub(crate) fn config_servers(&self) -> Vec<String> {
        self.controller.consensus.servers().members.into_values().collect()
    }
}

/// An error on its way to the client.
#[derive(Debug)]
pub(crate) struct Failure(ApiError);

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let leader = self.0.leader.as_deref().and_then(|text| HeaderValue::from_str(text).ok());
        let mut response = (status, Json(&self.0)).into_response();
        if let Some(leader) = leader {
            response.headers_mut().insert(LEADER_HEADER, leader);
        }
        let is_soon = self.0.is_retryable().then_some(1);
        if let Some(seconds) = self.0.retry_after_seconds.or(is_soon) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

/// All requests that are answered, with their handlers.
pub(crate) fn table() -> (Router<App>, Routes) {
    routes::all().finish()
}

/// Method and path of every request that is answered, and who may make it: for a test that tries all of them.
pub fn rights() -> Vec<(Method, &'static str, Rule)> {
    let (_, routes) = table();
    routes.all().iter().map(|route| (route.method.clone(), route.path, route.rule)).collect()
}

pub(crate) fn router(app: App, routes: Router<App>) -> Router {
    routes
        // The guard has read the body by then, within its own bounds.
        .layer(DefaultBodyLimit::disable())
        .fallback(unknown_path)
        .method_not_allowed_fallback(unknown_method)
        .layer(middleware::from_fn_with_state(app.clone(), guard::guard))
        .with_state(app)
}

async fn unknown_path(request: Request) -> Failure {
    let path = request.uri().path();
    ApiError::new(ErrorCode::NotFound, format!("there is nothing at {path}")).into()
}

async fn unknown_method(request: Request) -> Failure {
    let (method, path) = (request.method(), request.uri().path());
    ApiError::new(ErrorCode::Method, format!("{path} does not answer {method}")).into()
}

/// Refusals of the framework itself (a path that is not UTF-8, a query that does not parse) are plain text: gives
/// them the form of all others.
async fn in_our_form(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let is_ours = kind.is_some_and(|kind| {
        kind.starts_with(b"application/json") || kind.starts_with(b"text/html")
    });
    if !response.status().is_client_error() || is_ours {
        return response;
    }
    let text = to_bytes(response.into_body(), REFUSAL_BYTES_MAX).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    Failure(ApiError::new(ErrorCode::Invalid, text)).into_response()
}

/// What is for processes of one role is answered to them only. An agent that has no certificate yet may ask for one.
fn check_name(name: Option<&Name>, path: &str) -> Result<(), ApiError> {
    let host = path.strip_prefix("/v1/hosts/").and_then(|rest| rest.split_once('/'));
    let is_allowed = match (host, name) {
        (Some((_, "certificates")), None) => true,
        (Some((host, _)), Some(name)) => name.role == Role::Agent && name.id == host,
        (None, Some(name)) if path.starts_with("/v1/raft/") => name.role == Role::Config,
        (Some(_), None) => false,
        (None, _) => !path.starts_with("/v1/raft/"),
    };
    let refusal = || {
        let shown = name.map_or("no certificate".to_owned(), |name| format!("the one of {name}"));
        let text = format!(
            "{path} is for processes of the cluster with their certificate, and this call shows {shown}"
        );
        ApiError::new(ErrorCode::Unauthorized, text)
    };
    is_allowed.then_some(()).ok_or_else(refusal)
}

/// Takes the same time wherever two secrets of one length differ.
pub(crate) fn is_same_secret(theirs: &[u8], ours: &[u8]) -> bool {
    let differences = theirs.iter().zip(ours).fold(0, |all, (a, b)| all | (a ^ b));
    theirs.len() == ours.len() && std::hint::black_box(differences) == 0
}

/// Refuses somebody who tries too often. `wait`: until the next attempt.
fn too_often(text: &str, wait: Duration) -> ApiError {
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let error = ApiError::new(ErrorCode::TooOften, format!("{text}: wait {seconds} s"));
    ApiError { retry_after_seconds: Some(seconds), ..error }
}

/// A request body that must be JSON of a known shape.
fn parse<T: DeserializeOwned>(body: &Bytes) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        let encoding = base::text_file::utf8(body).err();
        let cause = encoding.map_or_else(|| error.to_string(), |encoding| encoding.to_string());
        ApiError::new(ErrorCode::Invalid, format!("the body is not valid: {cause}"))
    })
}

/// For errors after a commit. "Another server leads" would say that nothing was done, and the client would ask for it again.
fn after_commit(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::NotLeader | ErrorCode::NoLeader => {
            let text = "it is ordered, and another config server leads since";
            ApiError::new(ErrorCode::Timeout, text).hint("`pollux events` tells what comes of it")
        }
        _ => error,
    }
}

/// A command that a person asked for did not go through.
fn not_proposed(app: &App, error: ProposeError) -> ApiError {
    use cluster::state::Rejected;
    match error {
        ProposeError::Rejected(rejected) => {
            let code = match &rejected {
                Rejected::InstanceExists(_) | Rejected::EndpointTaken { .. } => ErrorCode::Exists,
                Rejected::NoHost => ErrorCode::NoHost,
                Rejected::NotFound(_) => ErrorCode::NotFound,
                Rejected::Conflict(_) | Rejected::FewHosts { .. } => ErrorCode::Conflict,
                Rejected::StaleEpoch { .. } => ErrorCode::Stale,
            };
            let error = ApiError::new(code, rejected.to_string());
            match rejected {
                Rejected::NoHost => error.hint("start `pollux agent` on a host"),
                Rejected::FewHosts { .. } => error.hint(
                    "let more hosts join, or say --share-hosts (`share_hosts`) if that will do",
                ),
                _ => error,
            }
        }
        ProposeError::NotLeader(_) => app.controller.not_leading(),
        ProposeError::Unknown(why) => {
            let text = format!("not confirmed by a majority of the config servers: {why}");
            ApiError::new(ErrorCode::Timeout, text)
                .hint("it may still be carried out; look at the status before asking again")
        }
    }
}
