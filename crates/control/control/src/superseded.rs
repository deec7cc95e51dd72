//! A config server whose group was replaced by one restored from a backup. It makes no more decisions, and redirects
//! every request to the new group.
//!
//! ```text
//!   new group --POST /v1/raft/superseded--> old server: writes <dir>/superseded.json, ends its part in Raft,
//!                                                       answers 421 with the address of the new one
//! ```
//!
//! Otherwise an old server whose host comes back would continue with an outdated state, and name masters by itself.

use std::path::Path;
use std::{fs, io};

use api::{ApiError, ErrorCode};
use axum::Router;
use axum::response::IntoResponse as _;
use tokio::net::TcpListener;

use crate::options::{Options, StartError};
use crate::rest::{Failure, Listener};

const FILE: &str = "superseded.json";

/// The config servers that have replaced the server in `dir`. `None`: that server was not replaced.
pub(crate) fn read(dir: &Path) -> Option<Vec<String>> {
    let bytes = fs::read(dir.join(FILE)).ok()?;
    // Even a damaged file shows that the server was replaced.
    Some(serde_json::from_slice(&bytes).unwrap_or_default())
}

/// Stores the successors durably, before any request is redirected to them.
pub(crate) fn write(dir: &Path, servers: &[String]) -> io::Result<()> {
    base::file::replace(&dir.join(FILE), &serde_json::to_vec(servers)?)
}

/// Redirects every request to `servers`. Returns only if serving fails.
pub(crate) async fn serve(options: &Options, servers: Vec<String>) -> Result<(), StartError> {
    let listen = |source| StartError::Listen { address: options.listen, source };
    let listener = TcpListener::bind(options.listen).await.map_err(listen)?;
    let signer = options.signer()?;
    let (listener, _) =
        Listener::start(listener, signer.as_ref().map(|signer| signer.credentials()));
    tracing::warn!(?servers, "superseded: other config servers were founded from a backup");
    let answer = move || {
        let text = match servers.first() {
            Some(server) => format!("other config servers have taken over: ask {server}"),
            None => "other config servers have taken over".to_owned(),
        };
        let mut error = ApiError::new(ErrorCode::NotLeader, text);
        error.leader = servers.first().cloned();
        std::future::ready(Failure::from(error).into_response())
    };
    let serving = axum::serve(listener, Router::new().fallback(answer)).into_future();
    let renewing = async {
        match signer {
            Some(signer) => signer.renew().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        served = serving => served.map_err(StartError::Serve),
        () = renewing => unreachable!("it is renewed for ever"),
    }
}
