//! What all requests to the data browser share: open links, rate limits, cached key counts, and subscriptions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::ApiError;
use base::{ClusterId, Tick};
use dial::Identity;
use planner::observed::Observed;
use planner::state::State;
use protocol::handshake::Peer;
use trust::Credentials;

use crate::pace::Pace;
use crate::pool::Pool;
use crate::server::ConfigServer;
use crate::subscriptions::Subscriptions;

/// How long the key count of a database is cached.
const TOTAL_KEPT: Duration = Duration::from_secs(30);

/// The data browser of one config server.
#[derive(Debug)]
pub struct Browser {
    server: Arc<dyn ConfigServer>,
    pub(crate) pool: Arc<Pool>,
    /// By instance.
    paces: Mutex<HashMap<String, Arc<Pace>>>,
    /// The number of keys by instance and database, with the time of the count.
    totals: Mutex<HashMap<(String, u16), (Instant, u64)>>,
    subscriptions: Mutex<Subscriptions>,
}

impl Browser {
    /// `server_id`, `secret` and `credentials` identify this config server to nodes. Without credentials links are plain.
    pub fn new(
        server: Arc<dyn ConfigServer>,
        cluster: ClusterId,
        server_id: u64,
        secret: &str,
        credentials: Option<Arc<Credentials>>,
    ) -> Arc<Browser> {
        let pool = Pool::new(Identity {
            cluster,
            from: Peer::Config(server_id),
            secret: secret.into(),
            credentials,
        });
        let (paces, totals) = (Mutex::default(), Mutex::default());
        Arc::new(Browser { server, pool, paces, totals, subscriptions: Mutex::default() })
    }

    /// Runs `look` on the leader's view of the cluster. Fails if this config server does not lead.
    pub(crate) fn with<T>(
        &self,
        look: impl Fn(&State, &Observed, Tick) -> T,
    ) -> Result<T, ApiError> {
        let mut result = None;
        self.server
            .inspect(&mut |state, observed, now| result = Some(look(state, observed, now)))?;
        Ok(result.expect("`inspect` calls its argument unless it fails"))
    }

    pub(crate) fn pace(&self, instance: &str) -> Arc<Pace> {
        let mut paces = self.paces.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(paces.entry(instance.to_owned()).or_default())
    }

    pub(crate) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn total(&self, instance: &str, db: u16) -> Option<u64> {
        let totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, total) = totals.get(&(instance.to_owned(), db))?;
        (at.elapsed() < TOTAL_KEPT).then_some(*total)
    }

    pub(crate) fn note_total(&self, instance: &str, db: u16, total: u64) {
        let mut totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals.retain(|_, (at, _)| at.elapsed() < TOTAL_KEPT);
        totals.insert((instance.to_owned(), db), (Instant::now(), total));
    }
}
