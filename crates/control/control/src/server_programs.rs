//! The programs of the config servers. The leader sends each server its order, and keeps the reports.
//!
//! A server does not read its order from its own state: after a start, the state passes through old orders again.

use std::sync::Arc;
use std::time::Duration;

use api::routes::{SERVER_PROGRAM, SERVER_UPGRADE};
use api::{ProgramOrder, ProgramReport, Sha256, UpgradeStage};
use futures_util::future::join_all;
use planner::upgrades::model::Service;
use planner::upgrades::plan;
use programs::{FetchError, Programs};
use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::controller::Controller;
use crate::peers::Peers;

const CALL_EVERY: Duration = Duration::from_secs(1);
/// The same while processes are changing their program.
const CALL_EVERY_BUSY: Duration = Duration::from_millis(200);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const PART_TIMEOUT: Duration = Duration::from_secs(120);

/// Body of `POST /v1/raft/upgrade`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServerOrder {
    /// The revision of the leader's state.
    revision: u64,
    order: Option<ProgramOrder>,
}

impl ServerOrder {
    pub(crate) fn deliver(self, controller: &Controller, programs: &Programs) -> ProgramReport {
        let own = controller.consensus.state().revision;
        // A late order may be from the time before the upgrade, and would remove the previous program.
        if self.revision >= own {
            programs.receive(self.order, self.revision == own);
        }
        programs.report()
    }
}

/// Runs until the task is aborted.
pub(crate) async fn run(controller: Arc<Controller>, peers: Peers, programs: Arc<Programs>) {
    let keeping =
        Arc::clone(&programs).keep(|sha256, offset| fetch(&controller, &peers, sha256, offset));
    let leading = async {
        loop {
            if controller.newest_revision().await.is_some() {
                call_all(&controller, &peers, &programs).await;
            }
            let stage = controller.consensus.state().upgrades.open.as_ref().map(|open| open.stage);
            let is_busy = stage.is_some_and(|stage| stage != UpgradeStage::Trial);
            tokio::time::sleep(if is_busy { CALL_EVERY_BUSY } else { CALL_EVERY }).await;
        }
    };
    tokio::join!(keeping, leading);
}

async fn call_all(controller: &Controller, peers: &Peers, programs: &Programs) {
    let (servers, state) = (controller.consensus.servers(), controller.consensus.state());
    let own_id = servers.own_id;
    let calls = servers.members.into_iter().map(|(id, address)| {
        let service = Service::Server(id);
        let order = ServerOrder { revision: state.revision, order: plan::order(&state, &service) };
        async move {
            let report = match id == own_id {
                true => Some(order.deliver(controller, programs)),
                false => call(peers, &address, &order).await.ok(),
            };
            // A server that no longer leads needs no reports.
            drop(controller.with(|_, observed, now| {
                observed.programs.leader = own_id;
                observed.programs.note(service, report, now);
            }));
        }
    });
    join_all(calls).await;
}

async fn call(peers: &Peers, address: &str, order: &ServerOrder) -> reqwest::Result<ProgramReport> {
    let request = peers.request(SERVER_UPGRADE, address).json(order).timeout(ANSWER_TIMEOUT);
    request.send().await?.error_for_status()?.json().await
}

async fn fetch(
    controller: &Controller,
    peers: &Peers,
    sha256: Sha256,
    offset: u64,
) -> Result<Vec<u8>, FetchError> {
    let servers = controller.consensus.servers();
    if servers.leader == Some(servers.own_id) {
        return Err(FetchError::Missing);
    }
    let later = || FetchError::Temporary("the leader does not send it yet".to_owned());
    let leader = servers.leader_address().ok_or_else(later)?;
    let path = SERVER_PROGRAM.route.path.replace("{sha256}", sha256.as_str());
    let request = peers.call(Method::GET, &leader, &format!("{path}?offset={offset}"));
    let part =
        async { request.timeout(PART_TIMEOUT).send().await?.error_for_status()?.bytes().await };
    part.await.map(Vec::from).map_err(|_| later())
}
