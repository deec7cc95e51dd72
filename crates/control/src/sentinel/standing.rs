//! Whether what this server knows is still true, and which other config servers answer.
//!
//! ```text
//!   asked at t0 --> the leader, certain to lead, at revision r --> own state >= r: true as of t0
//! ```
//!
//! A server that is cut off goes on applying nothing and would tell an old master for ever. So it asks, several times a
//! second, and knows nothing any more once the newest confirmation is older than [`TRUST`]. A pause of the process or of its
//! machine ages the confirmation as well: what it says right afterwards is not taken from before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use reqwest::Method;
use tokio::sync::watch;

use crate::consensus::ServerId;
use crate::controller::Controller;
use crate::peers::Peers;

/// How long a state may be told after it was known to be the newest: the length of a lease, so that hardly anybody is
/// sent to a master whose successor is at work, and long enough for an election.
pub(super) const TRUST: Duration = Duration::from_secs(3);
const ASK_EVERY: Duration = Duration::from_millis(250);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// A follower has applied by then what its leader had when it answered.
const CATCH_UP: Duration = Duration::from_millis(500);
/// Another server counts as usable while its last answer is not older.
const USABLE: Duration = Duration::from_secs(3);

/// How this server stands.
#[derive(Clone, Debug)]
pub(super) struct Standing {
    begun: Tick,
    /// At this instant the state was the newest there was.
    confirmed: Option<Tick>,
    /// When each other server answered last.
    answered: BTreeMap<ServerId, Tick>,
    /// Instances that have answered a probe for lack of a confirmation, and when they were asked.
    pub(super) serving: Arc<BTreeMap<String, Tick>>,
}

impl Standing {
    pub(super) fn new() -> Standing {
        let (answered, serving) = Default::default();
        Standing { begun: clock::tick(), confirmed: None, answered, serving }
    }

    /// How old the knowledge is; `None` when it is too old to be told.
    pub(super) fn age(&self) -> Option<Duration> {
        self.confirmed.map(elapsed).filter(|age| *age <= TRUST)
    }

    /// Whether clients may be sent where this server's state has the instance.
    pub(super) fn knows(&self, instance: &str) -> bool {
        self.age().is_some() || self.serving.get(instance).is_some_and(|at| elapsed(*at) <= TRUST)
    }

    /// For how long this server has known nothing.
    pub(super) fn lost_for(&self) -> Option<Duration> {
        match self.confirmed {
            None => Some(elapsed(self.begun)),
            Some(confirmed) => elapsed(confirmed).checked_sub(TRUST),
        }
    }

    /// How long ago another server answered; `None` when it does not.
    pub(super) fn answered(&self, server: ServerId) -> Option<Duration> {
        let age = self.answered.get(&server).copied().map(elapsed);
        age.filter(|age| *age <= USABLE)
    }
}

fn elapsed(since: Tick) -> Duration {
    clock::tick().since(since)
}

/// Asks until it is aborted.
pub(super) async fn watch_standing(
    controller: Arc<Controller>,
    peers: Peers,
    standing: watch::Sender<Standing>,
) {
    loop {
        let asked = clock::tick();
        let servers = controller.consensus.servers();
        let own_id = servers.own_id;
        let others = servers.members.into_iter().filter(|(id, _)| *id != own_id);
        let ask = others.map(|(id, address)| {
            let request = peers.call(Method::GET, &address, "/v1/raft/newest").timeout(ASK_TIMEOUT);
            async move {
                let answer = request.send().await.and_then(reqwest::Response::error_for_status);
                Some((id, answer.ok()?.json::<Option<u64>>().await.ok()?))
            }
        });
        let (own, answers) =
            tokio::join!(controller.newest_revision(), futures_util::future::join_all(ask));
        let answers: Vec<(ServerId, Option<u64>)> = answers.into_iter().flatten().collect();
        let newest = own.or(answers.iter().find_map(|(_, revision)| *revision));
        let is_newest = match newest {
            Some(revision) => has_applied(&controller, revision).await,
            None => false,
        };
        standing.send_modify(|standing| {
            if is_newest {
                standing.confirmed = Some(asked);
            }
            standing.answered.extend(answers.iter().map(|(id, _)| (*id, asked)));
        });
        tokio::time::sleep(ASK_EVERY).await;
    }
}

async fn has_applied(controller: &Controller, revision: u64) -> bool {
    let mut state = controller.consensus.watch();
    let applied = state.wait_for(|state| state.revision >= revision);
    matches!(tokio::time::timeout(CATCH_UP, applied).await, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knowledge_ends_with_its_confirmation() {
        let mut standing = Standing::new();
        assert!(standing.age().is_none() && standing.lost_for().is_some());
        standing.confirmed = Some(clock::tick());
        assert!(standing.age().is_some() && standing.lost_for().is_none());
        standing.confirmed = Some(Tick(clock::tick().0 - 4_000_000_000));
        assert!(standing.age().is_none() && standing.lost_for() >= Some(Duration::from_secs(1)));
    }
}
