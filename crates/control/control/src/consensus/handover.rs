//! A leader that stops on purpose hands its leadership over. The other servers then need not wait for its heartbeats to time out.
//!
//! Leases of shards stay safe: openraft 0.10.2 confirms no leadership once a transfer has begun
//! (`RaftCore::ensure_leader_handler`), so the old leader grants no lease after that moment.
//! Servers up to version 0.5.0 do not know the message, and hold an election after the timeout.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;

use super::{Consensus, ELECTION_MAX_MS, ServerId};

impl Consensus {
    /// Hands the leadership over, and returns when another server leads or an ordinary election is due.
    /// Does nothing on a follower.
    pub(crate) async fn hand_over(&self) {
        let Some(successor) = self.successor() else { return };
        tracing::info!(successor, "handing the leadership over");
        if self.raft.trigger().transfer_leader(successor).await.is_err() {
            return;
        }
        // The successor may need the vote of this server.
        let wait = self.raft.wait(Some(Duration::from_millis(ELECTION_MAX_MS)));
        let elected = wait.metrics(
            |metrics| metrics.current_leader.is_some_and(|leader| leader != metrics.id),
            "another leader",
        );
        if elected.await.is_err() {
            tracing::info!(successor, "no other server has taken the leadership yet");
        }
    }

    /// Chooses the other voter with the longest log; in a tie, the one that answered last.
    /// Only a leader has the replication metrics for this choice.
    fn successor(&self) -> Option<ServerId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (logs, answers) = (metrics.replication.as_ref()?, metrics.heartbeat.as_ref()?);
        let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
        others.max_by_key(|id| (logs.get(id), answers.get(id)))
    }

    /// Disables the election timer. This server then starts an election only when a leader hands over to it.
    #[cfg(test)]
    pub(crate) fn stop_election_timer(&self) {
        self.raft.runtime_config().elect(false);
    }
}
