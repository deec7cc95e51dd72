//! The REST API. Every answer that is not a success is an [`ApiError`] with its HTTP status.
//!
//! Reading is open to whoever reaches the address unless the cluster is set otherwise; the rest takes a role.
//!
//! ```text
//!   request -> guard: route (table) -> who is it (auth)  -> may they? -> body -> handler -> audit log
//!                                                            `- not the leader: forwarded, or 421 with its address
//! ```
//!
//! [`api::routes`] declares all routes, and `routes.rs` binds their handlers.

mod access;
mod advice;
mod alarms;
mod app;
mod audit;
mod backup;
mod backups;
mod browse;
mod client_tls;
mod console;
mod conversion;
mod deleted;
mod drills;
mod failover;
mod failure;
mod feeds;
mod forward;
mod global;
mod guard;
mod health;
mod hosts;
mod import;
mod instances;
mod join;
mod listener;
mod log_questions;
mod logs;
mod lost;
mod metrics;
mod migration;
mod openapi;
mod operations;
mod pages;
mod query;
mod raft;
mod recovery;
mod routes;
mod scale;
mod scope;
mod sent_orders;
mod servers;
mod settings;
mod sign_in;
mod specs;
mod stores;
mod table;
mod takeover;
mod top_keys;
mod trail;
mod trust;
mod upgrade;
mod users;
mod zones;

use std::sync::Arc;

use api::routes::Rule;
use api::{ApiError, ErrorCode};
use app::App;
pub(crate) use app::Services;
use auth::Auth;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::Method;
use axum::{Router, middleware};
use browser::Browser;
pub(crate) use failure::Failure;
pub(crate) use listener::{Caller, Listener};
use table::Routes;

use crate::options::Options;

/// All requests that are answered, with their handlers.
fn table() -> (Router<App>, Routes) {
    routes::all().finish()
}

/// Method and path of every request that is answered, and who may make it: for a test that tries all of them.
pub fn rights() -> Vec<(Method, &'static str, Rule)> {
    let (_, routes) = table();
    routes.all().iter().map(|route| (route.method.clone(), route.path, route.rule)).collect()
}

/// All routes, each protected by the guard.
pub(crate) fn router(
    options: &Options,
    services: Services,
    auth: Arc<Auth>,
    browser: Arc<Browser>,
) -> Router {
    let Services { controller, signer, peers, departure, metrics, records, regions } = services;
    let (handlers, routes) = table();
    let app = App {
        controller,
        cluster: options.cluster,
        secret: options.secret.as_str().into(),
        sentinel_password: options.sentinel.password.as_deref().map(Into::into),
        dns: options.sentinel.dns.as_ref().map(|dns| dns.listen),
        signer,
        regions,
        peers,
        options: Arc::new(options.clone()),
        departure,
        reports: Arc::default(),
        idle_hosts: Arc::default(),
        sent_orders: Arc::default(),
        log_questions: Arc::default(),
        routes,
        metrics,
        records,
        auth,
        admissions: Arc::default(),
        browser,
    };
    handlers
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
