//! Reconnects agents that still call the config servers of a lost group: the leader sends them the new addresses.
//!
//! The config servers of the lost group are notified too, in case one of them comes back (see `superseded`).
//! After a takeover they are asked to rejoin instead (see `takeover`), until they answer as members of this group.
//! Only hosts that have never reported to this leader are called, so the calls end when all hosts have reported.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::Summons;
use base::ClusterId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::consensus::{Consensus, GroupId};
use crate::controller::Controller;
use crate::peers::Peers;
use crate::takeover::NewGroup;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The timeout of a call. It is short because a live process answers at once.
const ANSWER: Duration = Duration::from_millis(500);
/// Hosts that are called at the same time. The other hosts are called when these have reported.
const CALLS_MAX: usize = 64;

/// The message of a restored group to the config servers that it replaces.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Successors {
    /// The group of the sender. Older versions do not send it.
    #[serde(default)]
    pub(crate) group: Option<GroupId>,
    /// The revision of the restored group's state.
    pub(crate) revision: u64,
    /// `ip:port`
    pub(crate) config_servers: Vec<String>,
    /// The group was founded by a takeover, and the receiver is to join it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rejoin: Option<NewGroup>,
}

/// The message for each config server of a lost group that does not belong to this group, by `ip:port`.
fn messages(consensus: &Consensus) -> Vec<(String, Successors)> {
    let (state, members) = (consensus.state(), consensus.servers().members);
    let new_group = || {
        Some(NewGroup {
            group: consensus.group()?,
            revision: state.revision,
            members: members.clone(),
        })
    };
    // A member may return at another address, or with a disk from before the takeover.
    let foreign = consensus.roster().foreign().into_iter().filter(|_| state.takeover.is_some());
    let foreign: BTreeSet<String> = foreign.filter_map(|id| members.get(&id).cloned()).collect();
    let message = |address: &String| {
        let rejoining = state.rejoining_servers().find(|(_, known)| *known == address);
        let rejoin = match rejoining {
            _ if foreign.contains(address) => Some(new_group()?),
            Some((id, _)) if id == consensus.servers().own_id => return None,
            Some((id, _)) if consensus.roster().known(id).is_some() => return None,
            Some((id, _)) if members.contains_key(&id) => Some(new_group()?),
            // The leader is about to add it as a learner.
            Some(_) => return None,
            None if members.values().any(|known| known == address) => return None,
            None => None,
        };
        let config_servers = members.values().cloned().collect();
        Some((
            address.clone(),
            Successors {
                group: consensus.group(),
                revision: state.revision,
                config_servers,
                rejoin,
            },
        ))
    };
    state.former_servers.union(&foreign).filter_map(message).collect()
}

/// Runs until the future is dropped; does nothing while this server does not lead.
pub(crate) async fn run(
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
            let address = |host: &planner::hosts::model::Host| {
                Some(SocketAddr::new(host.place.address?, host.place.port?))
            };
            let missing = missing.filter_map(|(_, host)| address(host)).take(CALLS_MAX);
            missing.collect::<Vec<SocketAddr>>()
        });
        let Ok(missing) = known else { continue };
        let servers: Vec<String> = controller.consensus.servers().members.into_values().collect();
        let notify_server = |(address, successors): (String, Successors)| {
            let request = peers.request(api::routes::SERVER_SUPERSEDED, &address);
            let request = request.timeout(ANSWER).json(&successors);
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
        let notify_agent = |address: SocketAddr| {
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
            join_all(messages(&controller.consensus).into_iter().map(notify_server)),
            join_all(missing.into_iter().map(notify_agent)),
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
