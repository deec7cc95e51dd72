//! This config server and other regions: it hosts a gateway, and as leader it exchanges messages with their leaders.
//!
//! The port of the gateway is open only while the cluster has a global instance, or is about to get one.

mod gossip;
pub(crate) mod inspect;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode, routes};
use base::ShardId;
use futures_util::future::join_all;
pub(crate) use gossip::{answer, look};
use planner::global::message::Message;
use planner::global::model::Global;
use planner::state::State;
use protocol::handshake::Peer;
use tokio::net::TcpSocket;
use tokio::task::JoinHandle;
use trust::Credentials;

use crate::consensus::ServerId;
use crate::controller::Controller;
use crate::options::Options;
use crate::peers::Peers;

const PORT_DEFAULT: u16 = 7380;
const BACKLOG_COUNT: u32 = 1024;
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The port stays open this long after it was last needed: a creation opens it before its commit.
const LINGER: Duration = Duration::from_secs(10);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Regions {
    local: Arc<Local>,
    listen: SocketAddr,
    identity: gateway::Identity,
    gateway: Mutex<Option<OpenGateway>>,
}

/// This cluster as its gateway sees it.
#[derive(Debug)]
struct Local {
    controller: Arc<Controller>,
    peers: Peers,
}

#[derive(Debug)]
struct OpenGateway {
    port: u16,
    needed_at: Instant,
    task: JoinHandle<()>,
}

impl Drop for OpenGateway {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Regions {
    pub(crate) fn new(
        options: &Options,
        controller: Arc<Controller>,
        peers: Peers,
        credentials: Option<Arc<Credentials>>,
    ) -> Arc<Regions> {
        let (from, secret) = (Peer::Config(options.server_id), options.secret.clone());
        Arc::new(Regions {
            local: Arc::new(Local { controller, peers }),
            listen: SocketAddr::new(
                options.listen.ip(),
                options.region_port.unwrap_or(PORT_DEFAULT),
            ),
            identity: gateway::Identity { cluster: options.cluster, from, secret, credentials },
            gateway: Mutex::new(None),
        })
    }

    /// Runs until it is aborted.
    pub(crate) async fn run(self: Arc<Regions>) {
        tokio::join!(self.tend(), gossip::run(&self.local.controller));
    }

    fn gateway(&self) -> MutexGuard<'_, Option<OpenGateway>> {
        self.gateway.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the gateway of this server unless it is open, and returns its port.
    pub(crate) fn open(&self) -> Result<u16, ApiError> {
        let mut gateway = self.gateway();
        if let Some(open) = gateway.as_mut().filter(|open| !open.task.is_finished()) {
            open.needed_at = Instant::now();
            return Ok(open.port);
        }
        let opened = self.bind().map_err(|error| {
            let text = format!("the gateway for regions cannot listen on {}: {error}", self.listen);
            ApiError::new(ErrorCode::Conflict, text)
                .hint("start the config server with another --region-port")
        })?;
        Ok(gateway.insert(opened).port)
    }

    fn bind(&self) -> std::io::Result<OpenGateway> {
        let socket = if self.listen.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(self.listen)?;
        let listener = socket.listen(BACKLOG_COUNT)?;
        let address = listener.local_addr()?;
        let serving = gateway::serve(listener, self.identity.clone(), Arc::clone(&self.local));
        let task = tokio::spawn(async move {
            if let Err(error) = serving.await {
                tracing::error!(%error, "the gateway for regions has failed");
            }
        });
        tracing::info!(%address, "the gateway for regions listens");
        Ok(OpenGateway { port: address.port(), needed_at: Instant::now(), task })
    }

    pub(crate) fn close(&self) {
        *self.gateway() = None;
    }

    /// Opens the gateways of all config servers that answer, and returns their addresses. This server's must open.
    pub(crate) async fn prepare(&self) -> Result<BTreeMap<ServerId, String>, ApiError> {
        let own_port = self.open()?;
        let servers = self.local.controller.consensus.servers();
        let own_id = servers.own_id;
        let asked = servers.members.into_iter().map(|(id, address)| async move {
            let port = if id == own_id { own_port } else { self.port_of(&address).await? };
            Some((id, format!("{}:{port}", address.rsplit_once(':')?.0)))
        });
        Ok(join_all(asked).await.into_iter().flatten().collect())
    }

    async fn port_of(&self, server: &str) -> Option<u16> {
        let request = self.local.peers.request(routes::SERVER_GATEWAY, server).timeout(ASK_TIMEOUT);
        request.send().await.ok()?.error_for_status().ok()?.json().await.ok()
    }

    /// Opens and closes the port as the state requires.
    async fn tend(&self) {
        let (controller, mut has_warned) = (&self.local.controller, false);
        loop {
            if controller.consensus.state().globals.is_empty() {
                drop(self.gateway().take_if(|open| open.needed_at.elapsed() > LINGER));
            } else if let Err(error) = self.open() {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "other regions cannot reach this server");
                }
            } else if controller.with(|_, _, _| ()).is_ok() {
                self.note_addresses().await;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Stores the addresses of the gateways. A server that does not answer keeps its address while it is a member.
    async fn note_addresses(&self) {
        let Ok(found) = self.prepare().await else { return };
        let controller = &self.local.controller;
        let members = controller.consensus.servers().members;
        let state = controller.consensus.state();
        for global in state.globals.values() {
            let mut servers = global.servers.clone();
            servers.retain(|id, _| members.contains_key(id));
            servers.extend(found.clone());
            if servers == global.servers {
                continue;
            }
            let command = Global { servers, ..global.clone() }.store(None);
            if let Err(error) = controller.commit(&command).await {
                tracing::debug!(%error, "the addresses of the gateways are not stored yet");
            }
        }
    }
}

fn shard_of(state: &State, id: ShardId) -> Option<gateway::Shard> {
    let shard = state.shards.get(&id)?;
    let master = shard.master().and_then(|id| state.nodes.get(&id)).and_then(|node| {
        Some(gateway::Master {
            node: node.id,
            incarnation: node.incarnation,
            address: node.address.clone()?,
        })
    });
    Some(gateway::Shard { shard: id, slots: shard.slots.clone(), master })
}

impl gateway::Region for Local {
    fn secret(&self, id: &str) -> Option<String> {
        let state = self.controller.consensus.state();
        state.global_with_id(id).map(|global| global.access.secret.clone())
    }

    fn shards(&self, id: &str) -> Vec<gateway::Shard> {
        let state = self.controller.consensus.state();
        let instance = state.global_with_id(id).and_then(|it| state.instances.get(&it.instance));
        let ids = instance.map(|instance| instance.shards.clone()).unwrap_or_default();
        ids.into_iter().filter_map(|id| shard_of(&state, id)).collect()
    }

    async fn control(&self, id: &str, message: Vec<u8>) -> Result<Vec<u8>, String> {
        let message: Option<Message> =
            serde_json::from_slice(&message).map_err(|error| error.to_string())?;
        let servers = self.controller.consensus.servers();
        let Some(leader) =
            servers.leader_address().filter(|_| servers.leader != Some(servers.own_id))
        else {
            let reply = answer(&self.controller, id, message).map_err(|error| error.message)?;
            return serde_json::to_vec(&reply).map_err(|error| error.to_string());
        };
        let request = self.peers.request(routes::SERVER_REGION, &leader).json(&(id, message));
        let silent =
            |_: reqwest::Error| "the leader of its config servers does not answer".to_owned();
        let response = request.timeout(ASK_TIMEOUT).send().await.map_err(silent)?;
        let body = response.error_for_status().map_err(silent)?.bytes().await.map_err(silent)?;
        Ok(body.to_vec())
    }
}
