//! Config servers come and go while the others serve.
//!
//! ```text
//!   joins --> learner: gets the log, has no vote --> voter, as soon as that makes the number of voters odd
//! ```
//!
//! An even number of voters survives no more losses than one less, so a second server waits for the third, a fourth for the
//! fifth. After a removal the others keep their votes, and the next one that joins gets one at once.
//!
//! What this module relies on in openraft 0.10.2:
//!
//! | fact | source | so |
//! |---|---|---|
//! | a membership counts as soon as it is in the log, and no other follows until it is committed | `MembershipState::ensure_committed` | a majority of the new voters must answer first |
//! | a change of voters is two entries, joint and final, and the caller's future writes the second | `ManagementApi::change_membership_with_payload` | any leader ends a joint membership that it finds |
//! | a leader that has become a learner keeps leading | `is_removed_leader` in `core/step_down_watcher.rs` | it is made to hand over |
//! | a leader that hands over sends no heartbeats | `LeaderHandler::heartbeat_is_allowed` | the voters hold an election, also if the successor is down |

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{BasicNode, ChangeMembers};

use super::{Consensus, ServerId};

/// More of them make each commit slower and hardly anything safer.
pub(crate) const SERVERS_COUNT_MAX: usize = 5;
/// A change of the group that no majority confirmed within this is given up; it may still happen.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a change of the group has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    /// Nothing was changed.
    #[error(
        "the config servers would have no majority: only {alive} of the {voters} with a vote would be alive"
    )]
    NoMajority { alive: usize, voters: usize },
    #[error("the change of the config servers is not confirmed, and may still take effect: {0}")]
    Unconfirmed(String),
}

fn unconfirmed(error: impl std::fmt::Display) -> ChangeError {
    ChangeError::Unconfirmed(error.to_string())
}

impl Consensus {
    /// Sends the log to another server from now on. Done twice it does nothing more.
    pub(crate) async fn add_learner(&self, id: ServerId, address: &str) -> Result<(), ChangeError> {
        if self.servers().members.contains_key(&id) {
            return Ok(());
        }
        let change = self.raft.add_learner(id, BasicNode::new(address), false);
        self.in_turn(async { change.await.map(drop).map_err(unconfirmed) }).await
    }

    /// The address that Raft's membership has for the server.
    pub(crate) fn recorded_address(&self, id: ServerId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(metrics.membership_config.membership().get_node(&id)?.addr.clone())
    }

    /// Writes the new address of a member into Raft's membership.
    pub(crate) async fn record_address(
        &self,
        id: ServerId,
        address: &str,
    ) -> Result<(), ChangeError> {
        self.in_turn(async {
            // `SetNodes` would add a server that was removed meanwhile.
            if self.recorded_address(id).is_none_or(|recorded| recorded == address) {
                return Ok(());
            }
            let change = ChangeMembers::SetNodes([(id, BasicNode::new(address))].into());
            self.raft.change_membership(change, true).await.map(drop).map_err(unconfirmed)
        })
        .await
    }

    /// Gives votes to learners, when it is time for that. Called by the leader now and then.
    ///
    /// `needed`: the end of the log a moment ago. A learner must hold all of that: a few missing entries may be megabytes, and
    /// nothing is committed while a majority needs a voter that still fetches them.
    pub(crate) async fn promote_learners(&self, needed: u64) -> Result<(), ChangeError> {
        let next = voters_to_add(self.next_voters().len(), self.ready_learners(needed));
        if next.is_empty() {
            return Ok(());
        }
        tracing::info!(?next, "config servers get votes");
        self.change_voters(|voters| &voters | &next, true).await
    }

    /// Makes `wanted` the voters, once all of them have caught up. The former voters stay as learners.
    pub(crate) async fn move_votes(
        &self,
        wanted: &BTreeSet<ServerId>,
        needed: u64,
    ) -> Result<(), ChangeError> {
        if !(wanted - &self.next_voters()).is_subset(&self.ready_learners(needed)) {
            return Ok(());
        }
        tracing::info!(?wanted, "the votes move to other config servers");
        self.change_voters(|_| wanted.clone(), true).await
    }

    /// Refuses the removal of a server without which the living voters would be no majority.
    pub(crate) async fn check_removal(&self, id: ServerId) -> Result<(), ChangeError> {
        let mut voters = self.next_voters();
        match voters.remove(&id) {
            true => self.check_majority(&voters).await,
            false => Ok(()),
        }
    }

    /// Takes a server out of the group.
    pub(crate) async fn remove_server(&self, id: ServerId) -> Result<(), ChangeError> {
        let ids = BTreeSet::from([id]);
        if self.voters().contains(&id) {
            return self.change_voters(|voters| &voters - &ids, false).await;
        }
        let change = self.raft.change_membership(ChangeMembers::RemoveNodes(ids), false);
        self.in_turn(async { change.await.map(drop).map_err(unconfirmed) }).await
    }

    /// Ends a change of voters that a timeout or the loss of a leader has interrupted. Until then every decision needs a majority of
    /// the old voters too. `stays`: whether a server that loses its vote stays as a learner.
    pub(crate) async fn finish_change(
        &self,
        stays: impl Fn(&ServerId) -> bool,
    ) -> Result<(), ChangeError> {
        // A change that holds the turn ends by itself.
        let is_busy = self.changes.try_lock().is_err();
        let metrics = self.raft.metrics().borrow_watched().clone();
        if is_busy || metrics.committed_membership_config != metrics.membership_config {
            return Ok(());
        }
        let voters = self.next_voters();
        if metrics.membership_config.get_joint_config().len() > 1 {
            tracing::warn!(?voters, "an interrupted change of the config servers is finished");
            let retains = (&self.voters() - &voters).iter().all(stays);
            return self.change_voters(|voters| voters, retains).await;
        }
        let is_learner =
            metrics.membership_config.membership().non_write_voter_ids().any(|id| id == metrics.id);
        if is_learner {
            self.hand_over().await;
        }
        Ok(())
    }

    /// Every change of voters goes through here. `retains`: servers that lose their vote stay as learners.
    async fn change_voters(
        &self,
        change: impl FnOnce(BTreeSet<ServerId>) -> BTreeSet<ServerId>,
        retains: bool,
    ) -> Result<(), ChangeError> {
        self.in_turn(async {
            let voters = change(self.next_voters());
            self.check_majority(&voters).await?;
            let change = ChangeMembers::ReplaceAllVoters(voters);
            self.raft.change_membership(change, retains).await.map(drop).map_err(unconfirmed)
        })
        .await
    }

    /// Asks the servers now: the roster counts a server as alive for seconds after its end.
    async fn check_majority(&self, voters: &BTreeSet<ServerId>) -> Result<(), ChangeError> {
        let servers = self.servers();
        let others = servers.members.iter();
        let others = others.filter(|(id, _)| voters.contains(id) && **id != servers.own_id);
        let asked: Vec<_> =
            others.map(|(id, address)| self.roster.is_alive(*id, address)).collect();
        let answers = join_all(asked).await.into_iter().filter(|is_alive| *is_alive);
        let alive = answers.count() + usize::from(voters.contains(&servers.own_id));
        match alive > voters.len() / 2 {
            true => Ok(()),
            false => Err(ChangeError::NoMajority { alive, voters: voters.len() }),
        }
    }

    /// Changes the group when no other change is under way.
    async fn in_turn(
        &self,
        change: impl Future<Output = Result<(), ChangeError>>,
    ) -> Result<(), ChangeError> {
        let in_turn = async {
            let _turn = self.changes.lock().await;
            change.await
        };
        let late = |_| unconfirmed(format!("no majority in {} s", CHANGE_TIMEOUT.as_secs()));
        tokio::time::timeout(CHANGE_TIMEOUT, in_turn).await.map_err(late)?
    }

    /// Learners that hold the log up to the index `needed`. Only the leader knows of any.
    fn ready_learners(&self, needed: u64) -> BTreeSet<ServerId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return BTreeSet::new() };
        let is_ready = |id: &ServerId| {
            let matched = replication.get(id).and_then(|matched| matched.as_ref());
            matched.is_some_and(|matched| matched.index >= needed)
        };
        metrics.membership_config.membership().non_write_voter_ids().filter(is_ready).collect()
    }

    /// The voters when the change that is under way has ended.
    fn next_voters(&self) -> BTreeSet<ServerId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.get_joint_config().last().cloned().unwrap_or_default()
    }

    /// Servers that count for majorities.
    pub(crate) fn voters(&self) -> BTreeSet<ServerId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters: BTreeSet<ServerId> = metrics.membership_config.voter_ids().collect();
        match voters.is_empty() {
            true => self.members.keys().copied().collect(),
            false => voters,
        }
    }

    /// The voters without those whose vote is still being added. Until that change is committed, the group needs a majority of
    /// the former voters too, and survives no more losses than before.
    pub(crate) fn established_voters(&self) -> BTreeSet<ServerId> {
        let committed = self.raft.metrics().borrow_watched().committed_membership_config.clone();
        let (voters, former) = (self.voters(), committed.get_joint_config().first());
        let kept = former.map(|former| former & &voters).filter(|kept| !kept.is_empty());
        kept.unwrap_or(voters)
    }

    /// The addresses of the servers that count for majorities.
    pub(crate) fn voter_addresses(&self) -> Vec<String> {
        let voters = self.voters();
        let members = self.servers().members.into_iter();
        members.filter(|(id, _)| voters.contains(id)).map(|(_, address)| address).collect()
    }
}

/// Which of the learners that are ready get votes now, beside `voters` others.
fn voters_to_add(voters: usize, mut ready: BTreeSet<ServerId>) -> BTreeSet<ServerId> {
    if (voters + ready.len()).is_multiple_of(2) {
        // The last one waits for another.
        ready.pop_last();
    }
    ready
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_votes_becomes_odd() {
        for (voters, ready, expect) in [
            (1, &[][..], &[][..]),
            (1, &[2], &[]),
            (1, &[2, 3], &[2, 3]),
            (2, &[4], &[4]),
            (2, &[], &[]),
            (3, &[4], &[]),
            (3, &[4, 5], &[4, 5]),
            (1, &[2, 3, 4], &[2, 3]),
        ] {
            let next = voters_to_add(voters, ready.iter().copied().collect());
            assert_eq!(next, expect.iter().copied().collect(), "{voters} + {ready:?}");
        }
    }
}
