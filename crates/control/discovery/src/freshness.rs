//! Whether this server's state is still current, and which other config servers answer.
//!
//! ```text
//!   asked at t0 --> the leader, certain to lead, at revision r --> own state >= r: true as of t0
//! ```
//!
//! An isolated server applies no more changes, and would name an old master for ever. So each server asks for the
//! newest revision several times a second, and distrusts its state when the last confirmation is older than
//! [`AGE_MAX`]. A pause of the process or of its machine also ages the confirmation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use reqwest::Method;
use tokio::sync::watch;

use crate::server::{ConfigServer, ServerId};

/// How long a confirmed state may be served. This equals the length of a lease, so hardly any client is sent to a
/// replaced master. The time is also long enough for an election.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(3);
const ASK_EVERY: Duration = Duration::from_millis(250);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a follower may take to apply the revision that its leader reported.
const CATCH_UP: Duration = Duration::from_millis(500);
/// Another config server counts as usable for this long after its last response.
const USABLE: Duration = Duration::from_secs(3);

/// How current this server's state is.
#[derive(Clone, Debug)]
pub(crate) struct Freshness {
    begun: Tick,
    /// When the state was last known to be the newest.
    confirmed: Option<Tick>,
    /// When each other server answered last.
    answered: BTreeMap<ServerId, Tick>,
    /// Instances that answered a probe while the state was unconfirmed, with the time of the probe.
    pub(crate) serving: Arc<BTreeMap<String, Tick>>,
}

impl Freshness {
    pub(crate) fn new() -> Freshness {
        let (answered, serving) = Default::default();
        Freshness { begun: clock::tick(), confirmed: None, answered, serving }
    }

    /// The age of the last confirmation; `None` if the confirmation is missing or too old.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.confirmed.map(elapsed).filter(|age| *age <= AGE_MAX)
    }

    /// Whether clients may be sent to the address that this server's state has for the instance.
    pub(crate) fn knows(&self, instance: &str) -> bool {
        self.age().is_some() || self.serving.get(instance).is_some_and(|at| elapsed(*at) <= AGE_MAX)
    }

    /// How long the state has been untrusted; `None` while it is trusted.
    pub(crate) fn lost_for(&self) -> Option<Duration> {
        match self.confirmed {
            None => Some(elapsed(self.begun)),
            Some(confirmed) => elapsed(confirmed).checked_sub(AGE_MAX),
        }
    }

    /// How long ago `server` last responded; `None` if that was too long ago.
    pub(crate) fn answered(&self, server: ServerId) -> Option<Duration> {
        let age = self.answered.get(&server).copied().map(elapsed);
        age.filter(|age| *age <= USABLE)
    }
}

fn elapsed(since: Tick) -> Duration {
    clock::tick().since(since)
}

/// Compares this server's revision with the leader's, until the task is aborted.
pub(crate) async fn confirm_regularly(
    server: Arc<dyn ConfigServer>,
    freshness: watch::Sender<Freshness>,
) {
    loop {
        let asked = clock::tick();
        let own_id = server.id();
        let others = server.members().into_iter().filter(|(id, _)| *id != own_id);
        let ask = others.map(|(id, address)| {
            let request = server
                .request(Method::GET, &address, api::routes::SERVER_REVISION.route.path)
                .timeout(ASK_TIMEOUT);
            async move {
                let answer = request.send().await.and_then(reqwest::Response::error_for_status);
                Some((id, answer.ok()?.json::<Option<u64>>().await.ok()?))
            }
        });
        let (own, answers) =
            tokio::join!(server.newest_revision(), futures_util::future::join_all(ask));
        let answers: Vec<(ServerId, Option<u64>)> = answers.into_iter().flatten().collect();
        let newest = own.or(answers.iter().find_map(|(_, revision)| *revision));
        let is_newest = match newest {
            Some(revision) => has_applied(&*server, revision).await,
            None => false,
        };
        freshness.send_modify(|freshness| {
            if is_newest {
                freshness.confirmed = Some(asked);
            }
            freshness.answered.extend(answers.iter().map(|(id, _)| (*id, asked)));
        });
        tokio::time::sleep(ASK_EVERY).await;
    }
}

async fn has_applied(server: &dyn ConfigServer, revision: u64) -> bool {
    let mut state = server.watch();
    let applied = state.wait_for(|state| state.revision >= revision);
    matches!(tokio::time::timeout(CATCH_UP, applied).await, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_expires() {
        let mut freshness = Freshness::new();
        assert!(freshness.age().is_none() && freshness.lost_for().is_some());
        freshness.confirmed = Some(clock::tick());
        assert!(freshness.age().is_some() && freshness.lost_for().is_none());
        freshness.confirmed = Some(Tick(clock::tick().0 - 4_000_000_000));
        assert!(freshness.age().is_none() && freshness.lost_for() >= Some(Duration::from_secs(1)));
    }
}
