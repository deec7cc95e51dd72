//! Finds hosts again whose agents ask config servers that are gone: calls the agents where they said that they listen.
//!
//! Config servers of the group that was lost are told, too, should one of them come back ([`signpost`](crate::signpost)).
//!
//! Only hosts that this leader has never heard of are looked for, so this rests as soon as all have reported.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::Summons;
use base::ClusterId;
use futures_util::future::join_all;
use reqwest::Method;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::controller::Controller;
use crate::peers::Peers;
use crate::signpost::Successors;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Whoever lives answers in no time.
const ANSWER: Duration = Duration::from_millis(500);
/// Hosts that are called at once; the others have their turn when these have reported.
const CALLS_MAX: usize = 64;

/// Runs until it is aborted; does nothing where this server does not lead.
pub(crate) async fn summon(
    controller: Arc<Controller>,
    cluster: ClusterId,
    secret: String,
    peers: Peers,
) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let known = controller.with(|state, observed, _| {
            let missing =
                state.hosts.iter().filter(|(name, _)| !observed.hosts.contains_key(*name));
            let address = |host: &cluster::hosts::model::Host| {
                Some(SocketAddr::new(host.place.address?, host.place.port?))
            };
            let missing = missing.filter_map(|(_, host)| address(host)).take(CALLS_MAX);
            (state.revision, state.former_servers.clone(), missing.collect::<Vec<SocketAddr>>())
        });
        let Ok((revision, former, missing)) = known else { continue };
        let servers: Vec<String> = controller.consensus.servers().members.into_values().collect();
        let former = former.iter().filter(|address| !servers.contains(address));
        let successors = Successors { revision, config_servers: servers.clone() };
        let tell_server = |address: &String| {
            let request = peers.call(Method::POST, address, "/v1/raft/superseded");
            let request = request.timeout(ANSWER).json(&successors);
            let address = address.clone();
            async move {
                if request.send().await.is_ok_and(|answer| answer.status().is_success()) {
                    tracing::warn!(
                        address,
                        "a config server of the lost group was alive; it gives up"
                    );
                }
            }
        };
        let summons = Summons::new(cluster, &secret, servers.clone());
        let line =
            serde_json::to_string(&summons).expect("plain data always has a JSON form") + "\n";
        let tell_agent = |address: SocketAddr| {
            let call = call(address, line.as_bytes());
            async move {
                match tokio::time::timeout(ANSWER, call).await {
                    Ok(Ok(())) => tracing::info!(%address, "told where the config servers are"),
                    Ok(Err(error)) => tracing::debug!(%address, %error, "not told"),
                    Err(_) => tracing::debug!(%address, "does not answer"),
                }
            }
        };
        tokio::join!(
            join_all(former.map(tell_server)),
            join_all(missing.into_iter().map(tell_agent)),
        );
    }
}

async fn call(address: SocketAddr, line: &[u8]) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(line).await?;
    let mut answer = [0; 3];
    stream.read_exact(&mut answer).await?;
    match &answer {
        b"ok\n" => Ok(()),
        _ => Err(std::io::Error::other("something else listens there")),
    }
}
