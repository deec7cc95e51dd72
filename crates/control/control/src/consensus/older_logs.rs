//! Keeps the group consistent when disks of config servers go back in time. Raft assumes that they never do.
//!
//! What this module relies on in openraft 0.10.2:
//!
//! | fact | source | so |
//! |---|---|---|
//! | a restarted leader is a candidate at once, even with an older copy | `Engine::startup` | `enable_leader_restore` is off |
//! | a leader sends lost entries again only with `allow_log_reversion` | `update_conflicting` in `progress/entry/update.rs` | that option is on |
//! | a voter compares a candidate only with its own log, so older copies can elect each other | `Engine::handle_vote_req` | a restarted server is no candidate while another voter has applied more |
//! | a follower assumes that its committed entries are those of the leader | `LogStateReader::has_log_id` | the follower compares, and fetches the whole log after a *fork* |
//!
//! A fork needs a majority of older copies while no newer copy answers. When both sides meet, the history of the leader counts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use tokio::time::sleep;

use super::{Consensus, LogId, ServerId, TypeConfig};
use crate::event_stamp::EventStamp;

const LOOK_EVERY: Duration = Duration::from_millis(500);

impl Consensus {
    /// The index of the newest applied entry, if this server has a vote.
    pub(crate) fn applied_as_voter(&self) -> Option<u64> {
        let applied = self.raft.metrics().borrow_watched().last_applied?;
        self.voters().contains(&self.identity.server()).then_some(applied.index)
    }

    /// Lets a restarted server become a candidate, once no voter that answers has applied entries beyond this server's log.
    pub(super) async fn allow_elections(self) {
        let allow = async {
            self.first_vote.wait().await;
            while self.roster.most_applied(&self).await > self.last_index() {
                sleep(LOOK_EVERY).await;
            }
            self.raft.runtime_config().elect(true);
        };
        tokio::select! {
            () = allow => {}
            _ = self.failed() => {}
        }
    }

    /// Whether the sender has another history, so that Raft must not see the request.
    pub(super) async fn shows_fork(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let theirs: Vec<LogId> = request.prev_log_id.into_iter().chain(entries).collect();
        let (leader, fork) = (request.vote.leader_id, Arc::clone(&self.fork));
        let compared = self.raft.with_raft_state(move |own| {
            let vote = own.vote_ref();
            // A restarted leader has entries of its term, although its vote no longer counts as committed.
            let has_entries = own.log_ids.last().is_some_and(|id| id.leader_id.term == leader.term);
            let had_leader = vote.committed || has_entries;
            // Two leaders of one term must not reset each other. The side with a majority answers `forked` instead.
            if had_leader && vote.leader_id.term == leader.term && vote.leader_id != leader {
                return true;
            }
            let Some(committed) = own.local_committed() else { return false };
            let differs = |id: &LogId| match id.index <= committed.index {
                true => id > committed || own.log_ids.get(id.index).is_some_and(|it| it != *id),
                false => id < committed,
            };
            let is_fork = leader.term >= vote.leader_id.term && theirs.iter().any(differs);
            if is_fork {
                fork.notify_one();
            }
            is_fork
        });
        compared.await.unwrap_or(false)
    }

    /// Returns when this server has applied entries that its leader has never had.
    pub(crate) async fn forked(&self) {
        let ask_each_leader = async {
            let (mut stamp, mut asked) = (EventStamp::newest(&self.state()), None);
            loop {
                sleep(LOOK_EVERY).await;
                // Read before the leader: the event must not come from a leader that was not asked yet.
                let (newest, servers) = (EventStamp::newest(&self.state()), self.servers());
                let current = Some((servers.term, servers.leader));
                let is_new = servers.leader != Some(servers.own_id) && asked != current;
                // Only a leader answers. After a fork, this server may know another leader of the same term.
                let others = servers.members.keys().filter(|id| **id != servers.own_id);
                let others: Vec<ServerId> = others.copied().collect();
                if let Some(stamp) = stamp.filter(|_| is_new && !others.is_empty()) {
                    let ask = |id| Box::pin(self.ask(id, EventStamp::MESSAGE, &stamp));
                    match select_ok(others.into_iter().map(ask)).await {
                        Ok((Some(true), _)) => return,
                        Ok((Some(false) | None, _)) => {}
                        Err(_) => continue,
                    }
                }
                (stamp, asked) = (newest, current);
            }
        };
        tokio::select! {
            () = ask_each_leader => {}
            () = self.fork.notified() => {}
        }
    }
}
