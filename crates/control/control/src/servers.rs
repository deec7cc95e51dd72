//! The group of config servers, as its leader looks after it: changes of members end, new servers get their votes, and their
//! addresses and Sentinel ports are recorded.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use planner::state::Command;

use crate::consensus::ServerId;
use crate::controller::Controller;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Runs until it is aborted; does nothing where this server does not lead. `sentinels` are those that it was started with.
pub(crate) async fn tend(controller: Arc<Controller>, sentinels: BTreeMap<ServerId, SocketAddr>) {
    loop {
        let last_index = controller.consensus.last_index();
        tokio::time::sleep(LOOK_EVERY).await;
        let Ok(known) = controller.with(|state, _, _| state.sentinels.clone()) else { continue };
        let members = controller.consensus.servers().members;
        let is_new = |(id, address): &(&ServerId, &SocketAddr)| {
            members.contains_key(id) && known.get(id) != Some(address)
        };
        let new: BTreeMap<ServerId, SocketAddr> =
            sentinels.iter().filter(is_new).map(|(id, address)| (*id, *address)).collect();
        if !new.is_empty()
            && let Err(error) = controller.commit(&Command::NoteSentinels { sentinels: new }).await
        {
            tracing::debug!(%error, "Sentinel ports are not told yet");
        }
        // The state is read after the members: a server that is removed leaves the state first, and is not added again.
        let state = controller.consensus.state();
        for (id, address) in state.rejoining_servers().filter(|(id, _)| !members.contains_key(id)) {
            if let Err(error) = controller.consensus.add_learner(id, address).await {
                tracing::warn!(%error, id, "a config server cannot rejoin yet");
            }
        }
        let finished = controller.consensus.finish_change(|id| state.servers.contains_key(id));
        if let Err(error) = finished.await {
            tracing::warn!(%error, "a change of the config servers is not finished yet");
        }
        for (id, address) in &members {
            if let Err(error) = record_move(&controller, *id, address).await {
                tracing::warn!(error, id, "the new address of a config server is not recorded yet");
            }
        }
        if let Some(home) = state.votes_after_failback(&controller.consensus.voters())
            && let Err(error) = controller.consensus.move_votes(home, last_index).await
        {
            tracing::warn!(%error, "the votes have not returned to their zone yet");
        }
        drop(state);
        if let Err(error) = controller.consensus.promote_learners(last_index).await {
            tracing::warn!(%error, "a config server waits for its vote");
        }
    }
}

/// Writes the address at which a server answers into the state and into Raft's membership, if either has another address.
async fn record_move(controller: &Controller, id: ServerId, address: &str) -> Result<(), String> {
    let consensus = &controller.consensus;
    let Some(in_raft) = consensus.recorded_address(id) else { return Ok(()) };
    let in_state = consensus.state().servers.get(&id).unwrap_or(&in_raft).clone();
    if (in_raft == address && in_state == address)
        || !consensus.roster().is_alive(id, address).await
    {
        return Ok(());
    }
    if let (Ok(from), Ok(to)) = (in_state.parse(), address.parse())
        && from != to
    {
        let moved = controller.commit(&Command::MoveServer { id, from, to }).await;
        moved.map_err(|error| error.to_string())?;
    }
    consensus.record_address(id, address).await.map_err(|error| error.to_string())
}
