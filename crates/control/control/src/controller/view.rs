//! Looks at the whole cluster without holding up reports: in a fleet, they read a copy of the leader's memory on another thread.

use std::sync::Arc;

use api::ApiError;
use base::Tick;
use planner::instances::fit;
use planner::observed::Observed;
use planner::placement::{ports, seating};
use planner::state::{Command, Rejected, State};

use super::{Controller, Leading, Pace};

/// A copy of the leader's memory.
#[derive(Debug)]
pub(super) struct View {
    pub(super) observed: Observed,
    pub(super) at: Tick,
}

impl Leading {
    /// Makes a new copy, which later looks share.
    pub(super) fn renew_view(&mut self, now: Tick) -> Arc<View> {
        let view = Arc::new(View { observed: self.observed.clone(), at: now });
        self.view = Arc::downgrade(&view);
        view
    }
}

impl Controller {
    pub(crate) fn pace(&self) -> Pace {
        Pace::of(&self.consensus.state())
    }

    /// As [`with`](Self::with), for a look whose cost grows with the cluster. The state is the newest, and the reports may be
    /// half a second old. One such look runs at a time, so that many users cannot take all cores.
    pub(crate) async fn survey<T: Send + 'static>(
        &self,
        look: impl FnOnce(&State, &Observed, Tick) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let pace = self.pace();
        if pace.is_small() {
            return self.with(|state, observed, now| look(state, observed, now));
        }
        let mut kept = Arc::clone(&self.surveying).lock_owned().await;
        let (state, view) = self.as_leader(|_, leading, now| {
            let recent =
                leading.view.upgrade().filter(|it| now.ms_since(it.at) < pace.view_age_ms());
            (self.consensus.state(), recent.unwrap_or_else(|| leading.renew_view(now)))
        })?;
        // The thread holds the lock, because the thread goes on when its request is given up. It also frees the former copy.
        let work = move || {
            let view = kept.insert(view);
            look(&state, &view.observed, view.at)
        };
        Ok(pace.aside(work).await)
    }

    /// The command with the hosts that the ledger has for its new shards, if it creates shards and all config servers can read that.
    pub(crate) async fn seated(&self, command: &Command) -> Command {
        if !seating::is_needed(command) {
            return command.clone();
        }
        let (unseated, servers) = (command.clone(), self.config_servers());
        let seated = self.survey(move |state, observed, now| {
            let taken = ports::foreign(observed, &servers, state.hosts.keys().map(String::as_str));
            seating::seated((state, observed), &unseated, taken, now)
        });
        let seated = seated.await.ok().flatten().filter(|it| self.is_readable_by_all(it));
        seated.unwrap_or_else(|| command.clone())
    }

    /// The state before these commands, and the state that they would lead to.
    pub(crate) async fn trial(
        &self,
        commands: &[Command],
    ) -> (Arc<State>, Result<State, Rejected>) {
        let mut seated = Vec::new();
        for command in commands {
            seated.push(self.seated(command).await);
        }
        let before = self.consensus.state();
        let state = Arc::clone(&before);
        (before, self.pace().aside(move || fit::after(&state, &seated)).await)
    }
}
