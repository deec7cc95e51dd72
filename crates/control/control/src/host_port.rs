//! The port of `pollux host run`. It is open before the host belongs to a cluster, so it has no TLS.
//!
//! | request | answer |
//! |---|---|
//! | `GET /live` | 200 |
//! | `GET /ready` | 200, or 503 with the reason |
//! | `POST /greeting` | see [`api::client::greeting`] |

use std::io;
use std::sync::Arc;

use api::client::greeting::{self, Greeting, JoinSecret};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::rest::Listener;

const REQUEST_BYTES_MAX: usize = 1024;

/// The sources of the answers.
#[derive(Clone, Debug)]
pub struct HostPort {
    pub secret: Arc<JoinSecret>,
    pub greeting: watch::Receiver<Greeting>,
    /// The error says why the host is not ready.
    pub readiness: watch::Receiver<Result<(), String>>,
}

impl HostPort {
    /// Serves until the future is dropped.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let router = Router::new()
            .route("/live", get(async || "live\n"))
            .route("/ready", get(ready))
            .route(greeting::PATH, post(greet))
            .layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX));
        axum::serve(Listener::start(listener, None).0, router.with_state(self)).await
    }
}

async fn ready(State(port): State<HostPort>) -> (StatusCode, String) {
    match &*port.readiness.borrow() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn greet(State(port): State<HostPort>, request: Bytes) -> Result<Vec<u8>, StatusCode> {
    port.secret.answer(&request, &port.greeting.borrow()).ok_or(StatusCode::FORBIDDEN)
}
