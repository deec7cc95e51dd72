//! What a config server becomes when another group was founded from a backup in its place: it decides nothing any more, and shows
//! everybody the way.
//!
//! ```text
//!   new group --POST /v1/raft/superseded--> old server: writes <dir>/superseded.json, ends its part in Raft,
//!                                                       answers 421 with the address of the new one
//! ```
//!
//! An old server that comes back, as its host was only away, would else go on with a state that is past, and name masters of its own.

use std::fs;
use std::io;
use std::path::Path;

use api::{ApiError, ErrorCode};
use axum::Router;
use axum::response::IntoResponse as _;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use crate::rest::{Failure, Listener};
use crate::server::{Options, StartError};

const FILE: &str = "superseded.json";

/// What a new group tells the old one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Successors {
    /// That of its state.
    pub(crate) revision: u64,
    /// `ip:port`
    pub(crate) config_servers: Vec<String>,
}

/// Config servers that have taken the place of the one in `dir`; `None`: nobody has.
pub(crate) fn read(dir: &Path) -> Option<Vec<String>> {
    let bytes = fs::read(dir.join(FILE)).ok()?;
    // A file that is damaged says at least that there are others.
    Some(serde_json::from_slice(&bytes).unwrap_or_default())
}

/// Durable before anybody hears of it.
pub(crate) fn write(dir: &Path, servers: &[String]) -> io::Result<()> {
    base::file::replace(&dir.join(FILE), &serde_json::to_vec(servers)?)
}

/// Answers every request with the way to the others, for ever.
pub(crate) async fn serve(options: &Options, servers: Vec<String>) -> Result<(), StartError> {
    let listen = |source| StartError::Listen { address: options.listen, source };
    let listener = TcpListener::bind(options.listen).await.map_err(listen)?;
    let signer = options.signer()?;
    let listener = Listener::new(listener, signer.as_ref().map(|signer| signer.credentials()));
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
