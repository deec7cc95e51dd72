//! Settings of instances: what the config servers keep goes to the nodes, and what clients change at an endpoint goes to the
//! config servers.
//!
//! ```text
//!   orders --(differ from what was said)--> POLLUX SETTINGS <JSON> --> node
//!   node --wish in its state--> PATCH /v1/instances/{name} --> orders with the change --> POLLUX SETTLED <number>
//! ```
//!
//! Invariants
//! - A node is told its settings before its role, so that it never serves by old ones.
//! - A client hears of success when its node goes by the change.

use std::sync::Arc;

use api::client::{Client, ClientError};
use api::{ChangeInstance, NodeOrder, NodeState, Role};
use base::Tick;
use base::clock::tick;
use protocol::Verb;
use protocol::message::{ChangeRequest, NodeSettings};
use tokio::task::JoinHandle;

use crate::links::link::{Link, LinkError};
use crate::links::obey::in_words;

/// How long after a change the agent expects a further change from the same client, ms.
const NEXT_CHANGE_MS: u64 = 100;

/// What one process was told, and what it has asked for; forgotten with the process.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// The order whose settings were said last.
    said: Option<Arc<NodeOrder>>,
    /// What the node cannot follow of them.
    problem: Option<String>,
    asked: Option<Asked>,
    /// When a client last heard that its change was made.
    settled_at: Option<Tick>,
}

/// A change on its way to the config servers.
#[derive(Debug)]
struct Asked {
    number: u64,
    task: JoinHandle<Result<u64, ClientError>>,
    /// The version of the settings that has it, or why there is none.
    outcome: Option<Result<u64, String>>,
}

impl Drop for Asked {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Settings {
    /// Makes the node go by the settings of its order, and carries its wishes on. Returns what the node cannot follow.
    pub(crate) async fn tend(
        &mut self,
        link: &mut Link,
        client: &Arc<Client>,
        order: &Arc<NodeOrder>,
        state: &mut NodeState,
    ) -> Result<Option<String>, LinkError> {
        let (true, Some(version)) = (state.takes_settings, order.settings) else { return Ok(None) };
        if !self.said.as_ref().is_some_and(|said| has_same_settings(said, order)) {
            let told = NodeSettings {
                instance: order.instance.clone(),
                params: order.params.clone(),
                users: order.users.clone(),
                endpoint: order.endpoint,
                remote_nodes: order.remote_nodes.clone(),
                reservation: order.reservation.as_deref().cloned(),
                capabilities: order.capabilities,
            };
            let told = serde_json::to_string(&told).expect("plain data always has a JSON form");
            self.problem = match link.order(Verb::Settings, &[&told]).await {
                Ok(()) => None,
                Err(LinkError::Refused(why)) => Some(in_words(&why)),
                Err(error) => return Err(error),
            };
            tracing::info!(node = %order.node, version, problem = self.problem, "settings told");
            self.said = Some(Arc::clone(order));
        }
        let wish = state.wish.take();
        match self.asked.as_ref().map(|asked| (asked.number.to_string(), &asked.outcome)) {
            None => {
                if let Some(wish) = wish {
                    let number = wish.number;
                    let asking = ask(Arc::clone(client), order.instance.clone(), wish);
                    self.asked = Some(Asked { number, task: tokio::spawn(asking), outcome: None });
                }
            }
            Some((number, Some(Err(why)))) => {
                link.order(Verb::Settled, &[&number, why]).await?;
                self.asked = None;
            }
            Some((number, Some(Ok(needed)))) if *needed <= version => {
                link.order(Verb::Settled, &[&number]).await?;
                (self.asked, self.settled_at) = (None, Some(tick()));
            }
            // The config servers have not answered, or the orders with the change are on their way.
            Some(_) => {}
        }
        Ok(self.problem.clone())
    }

    /// Whether a client will probably ask for another change in a moment.
    pub(crate) fn expects_change(&self) -> bool {
        self.asked.is_none()
            && self.settled_at.is_some_and(|at| tick().ms_since(at) < NEXT_CHANGE_MS)
    }

    /// Returns when the config servers have answered what was asked of them.
    pub(crate) async fn answered(&mut self) {
        match &mut self.asked {
            Some(Asked { task, outcome: outcome @ None, .. }) => {
                let answer = task.await.expect("a request does not panic, and ends with its owner");
                *outcome = Some(answer.map_err(|error| error.to_string()));
            }
            Some(_) | None => std::future::pending().await,
        }
    }
}

fn has_same_settings(said: &NodeOrder, order: &NodeOrder) -> bool {
    said.settings == order.settings
        && said.params == order.params
        && said.users == order.users
        && said.remote_nodes == order.remote_nodes
        && said.reservation == order.reservation
        && said.capabilities == order.capabilities
        && knows_endpoint(said, order)
}

/// Only replicas name the host of the master, so a new master is not told anything before its role.
fn knows_endpoint(said: &NodeOrder, order: &NodeOrder) -> bool {
    let port = |order: &NodeOrder| order.endpoint.map(|endpoint| endpoint.port());
    match order.role {
        Role::Replica { .. } => said.endpoint == order.endpoint,
        Role::Wait
        | Role::Master { .. }
        | Role::Fenced { .. }
        | Role::Stopped
        | Role::Killed
        | Role::Removed => port(said) == port(order),
    }
}

async fn ask(
    client: Arc<Client>,
    instance: String,
    wish: ChangeRequest,
) -> Result<u64, ClientError> {
    let ChangeRequest { set, users, by, .. } = wish;
    let request = ChangeInstance { set, users, by, ..ChangeInstance::default() };
    client.change_instance(&instance, &request).await?;
    Ok(client.instance_settings(&instance).await?.version)
}
