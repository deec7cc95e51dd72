//! Config servers come and go while the others serve.
//!
//! ```text
//!   joins --> learner: gets the log, has no vote --> voter, as soon as that makes the number of voters odd
//! ```
//!
//! An even number of voters survives no more losses than one less, so a second server waits for the third, a fourth for the
//! fifth. After a removal the others keep their votes, and the next one that joins gets one at once.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{BasicNode, ChangeMembers};

use super::{Consensus, ServerId};

/// More of them make each commit slower and hardly anything safer.
pub(crate) const SERVERS_COUNT_MAX: usize = 5;
/// A change of the group that no majority confirmed within this is given up; it may still happen.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the group is as it was.
#[derive(Debug, thiserror::Error)]
#[error("the group of config servers was not changed: {0}")]
pub(crate) struct ChangeError(String);

impl Consensus {
    /// Sends the log to another server from now on. Done twice it does nothing more.
    pub(crate) async fn add_learner(&self, id: ServerId, address: &str) -> Result<(), ChangeError> {
        if self.servers().members.contains_key(&id) {
            return Ok(());
        }
        let change = self.raft.add_learner(id, BasicNode::new(address), false);
        self.in_turn(change).await
    }

    /// Gives votes to learners, when it is time for that. Called by the leader now and then.
    ///
    /// `needed`: the end of the log a moment ago. A learner must hold all of that: a few missing entries may be megabytes, and
    /// nothing is committed while a majority needs a voter that still fetches them.
    pub(crate) async fn promote_learners(&self, needed: u64) -> Result<(), ChangeError> {
        let next = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let Some(replication) = &metrics.replication else { return Ok(()) };
            let membership = metrics.membership_config.membership();
            let is_ready = |id: &ServerId| {
                let matched = replication.get(id).and_then(|matched| matched.as_ref());
                matched.is_some_and(|matched| matched.index >= needed)
            };
            let ready: BTreeSet<ServerId> = membership.learner_ids().filter(is_ready).collect();
            voters_to_add(membership.voter_ids().count(), ready)
        };
        if next.is_empty() {
            return Ok(());
        }
        tracing::info!(?next, "config servers get votes");
        self.in_turn(self.raft.change_membership(ChangeMembers::AddVoterIds(next), true)).await
    }

    /// Takes a server out of the group.
    pub(crate) async fn remove_server(&self, id: ServerId) -> Result<(), ChangeError> {
        let is_voter = self.voters().contains(&id);
        let ids = BTreeSet::from([id]);
        let change = match is_voter {
            true => ChangeMembers::RemoveVoters(ids),
            false => ChangeMembers::RemoveNodes(ids),
        };
        self.in_turn(self.raft.change_membership(change, false)).await
    }

    /// Changes the group when no other change is under way.
    async fn in_turn<T, E: std::fmt::Display>(
        &self,
        change: impl Future<Output = Result<T, E>>,
    ) -> Result<(), ChangeError> {
        let in_turn = async {
            let _turn = self.changes.lock().await;
            change.await
        };
        match tokio::time::timeout(CHANGE_TIMEOUT, in_turn).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(ChangeError(error.to_string())),
            Err(_) => Err(ChangeError(format!("no majority in {} s", CHANGE_TIMEOUT.as_secs()))),
        }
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
