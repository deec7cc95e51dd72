//! Wakes the parked report of a host when there are new orders for that host.
//!
//! In a fleet, a commit wakes only the hosts that it [concerns](State::hosts_concerned). Every other host gets the new revision
//! when its report has been parked for the usual time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use planner::state::State;
use tokio::sync::watch;

use super::Pace;

/// By host: the newest revision that has changed its orders. Empty in a small cluster.
#[derive(Debug, Default)]
pub(super) struct News(Mutex<BTreeMap<String, watch::Sender<u64>>>);

impl News {
    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<u64>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes when the host has other orders than those of `revision`.
    pub(super) async fn after(
        &self,
        mut states: watch::Receiver<Arc<State>>,
        host: &str,
        revision: u64,
    ) {
        let own = self.hosts().get(host).map(watch::Sender::subscribe);
        // A dropped sender means the same: the answer is made of what is known then.
        match own {
            Some(mut own) => drop(own.wait_for(|newest| *newest > revision).await),
            None => drop(states.wait_for(|state| state.revision != revision).await),
        }
    }

    /// Follows the commits until the future is dropped.
    pub(super) async fn run(&self, mut states: watch::Receiver<Arc<State>>) {
        let mut before = None;
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            self.note(before.as_deref(), &state);
            before = Some(state).filter(|state| !Pace::of(state).is_small());
            if states.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn note(&self, before: Option<&State>, state: &State) {
        let Some(before) = before else { return self.hosts().clear() };
        let concerned = state.hosts_concerned(before);
        let mut hosts = self.hosts();
        if !hosts.keys().eq(state.hosts.keys()) {
            hosts.retain(|host, _| state.hosts.contains_key(host));
            for host in state.hosts.keys() {
                hosts.entry(host.clone()).or_insert_with(|| watch::Sender::new(state.revision));
            }
        }
        for newest in concerned.into_iter().filter_map(|host| hosts.get(host)) {
            newest.send_replace(state.revision);
        }
    }
}
