//! Sends a report, and completes its answer: the leader leaves out the orders for nodes and endpoints that the agent holds,
//! and the certificates of instances are fetched.

use std::sync::Arc;
use std::time::Duration;

use api::client::{Client, ClientError};
use api::{EndpointOrders, HostReport, NodeOrder, Renewed};
use tokio::sync::watch;

use crate::nodes::instance_certificates::InstanceCertificates;

/// The leader parks a report for up to 500 ms. An answer that has not begun within this time is not coming.
const SYNC_DEADLINE: Duration = Duration::from_secs(2);

type Versioned = Option<(u64, Arc<(Vec<NodeOrder>, EndpointOrders)>)>;

/// The orders for nodes and endpoints in the last answer that had a version.
#[derive(Debug, Default)]
pub(crate) struct HeldOrders(watch::Sender<Versioned>);

impl HeldOrders {
    /// Sends the report with the version of the held orders. The future keeps these orders, because a later answer may replace them first.
    pub(crate) fn send(
        &self,
        client: Arc<Client>,
        certificates: Arc<InstanceCertificates>,
        mut report: HostReport,
        is_renewal: bool,
    ) -> impl Future<Output = Result<Renewed, ClientError>> + use<> {
        let (newest, held) = (self.0.clone(), self.0.borrow().clone());
        async move {
            if is_renewal {
                return client.renew_within(&report, SYNC_DEADLINE).await;
            }
            report.held_nodes = held.as_ref().map(|(version, _)| *version);
            let mut orders = client.sync_within(&report, SYNC_DEADLINE).await?;
            match held.filter(|(version, _)| orders.nodes_version == Some(*version)) {
                Some((_, held)) => (orders.nodes, orders.endpoints) = Arc::unwrap_or_clone(held),
                None => {
                    let parts = || Arc::new((orders.nodes.clone(), orders.endpoints.clone()));
                    newest.send_replace(orders.nodes_version.map(|version| (version, parts())));
                }
            }
            certificates.provide(&client, &orders.endpoints.certificates).await;
            Ok(Renewed::Orders(Box::new(orders)))
        }
    }
}
