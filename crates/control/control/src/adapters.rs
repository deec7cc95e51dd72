//! This config server as the feature crates see it. Each of them declares what it needs in a trait `ConfigServer`.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{ApiError, AuditEntry, ClusterStatus};
use base::{ClusterId, Tick};
use futures_util::future::BoxFuture;
use planner::alarms::model::AlarmChange;
use planner::observed::Observed;
use planner::state::State;
use planner::users::model::PeopleChange;
use reqwest::{Method, RequestBuilder};
use tokio::sync::watch;

use crate::changes::commit::commit;
use crate::consensus::ServerId;
use crate::controller::Controller;
use crate::peers::Peers;
use crate::records::Records;

impl alarms::ConfigServer for Controller {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn state(&self) -> Arc<State> {
        self.consensus.state()
    }

    fn servers(&self) -> ClusterStatus {
        self.consensus.roster().status(&self.consensus, self.cluster)
    }

    async fn record(&self, change: AlarmChange) -> bool {
        let committed = self.commit(&change.into()).await;
        // The next evaluation repeats the change. During an upgrade some config servers may not know alarms yet.
        committed.inspect_err(|error| tracing::debug!(%error, "alarms are not noted yet")).is_ok()
    }
}

impl browser::ConfigServer for Controller {
    fn inspect(&self, look: &mut dyn FnMut(&State, &Observed, Tick)) -> Result<(), ApiError> {
        self.with(|state, observed, now| look(state, observed, now))
    }
}

#[derive(Debug)]
pub(crate) struct ForAuth {
    pub(crate) controller: Arc<Controller>,
    pub(crate) records: Arc<Records>,
}

impl auth::ConfigServer for ForAuth {
    fn state(&self) -> Arc<State> {
        self.controller.consensus.state()
    }

    fn leader_state(&self) -> Result<Arc<State>, ApiError> {
        self.controller.with(|_, _, _| self.state())
    }

    fn commit(&self, change: PeopleChange) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move { commit(&self.controller, change).await.map(drop) })
    }

    fn audit(&self, entry: AuditEntry) {
        self.records.audit(entry);
    }
}

#[derive(Debug)]
pub(crate) struct ForDiscovery {
    pub(crate) controller: Arc<Controller>,
    pub(crate) peers: Peers,
}

impl discovery::ConfigServer for ForDiscovery {
    fn id(&self) -> ServerId {
        self.controller.consensus.servers().own_id
    }

    fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.controller.consensus.watch()
    }

    fn members(&self) -> BTreeMap<ServerId, String> {
        self.controller.consensus.servers().members
    }

    fn leader_address(&self) -> Option<String> {
        self.controller.consensus.servers().leader_address()
    }

    fn newest_revision(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(self.controller.newest_revision())
    }

    fn request(&self, method: Method, address: &str, path: &str) -> RequestBuilder {
        self.peers.call(method, address, path)
    }
}
