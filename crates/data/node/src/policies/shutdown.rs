//! The end of a node that others follow by the protocol of Redis: their replicas shall have everything first.
//!
//! ```text
//!   SHUTDOWN, a signal --all are in sync, or NOW------------------------> the executor ends
//!            `-- some lag --> writes wait --caught up, shutdown-timeout-----^
//!                                `-- SHUTDOWN ABORT --> as before
//! ```
//!
//! Invariants
//! - While the node waits nothing new is written, so its replicas can catch up.
//! - The log is complete in any case: what is at stake is only what the replicas have.

use base::Tick;
use net::Token;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::monotonic_clock;
use crate::basics::config::ShutdownWords;
use crate::basics::stopper::Stopper;
use crate::clients::client::Session;
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

const GIVEN_UP: ErrorReply = ErrorReply::new("ERR Errors trying to SHUTDOWN. Check logs.");

/// The state of a shutdown.
#[derive(Debug, Default)]
pub(crate) struct Departure {
    /// The executor ends after this turn.
    pub(crate) is_due: bool,
    /// The options of SHUTDOWN. After a signal, the options come from the settings.
    pub(crate) options: ShutdownWords,
    /// Set by the handler of signals.
    pub(crate) stopper: Option<Stopper>,
    /// Until when the node waits for its replicas; `None`: the node does not wait.
    waits_until: Option<Tick>,
}

impl Departure {
    pub(crate) fn is_waiting(&self) -> bool {
        self.waits_until.is_some()
    }

    /// The longest remaining wait for the replicas (ms). `None`: the node does not wait.
    pub(crate) fn left_ms(&self) -> Option<u64> {
        self.waits_until.map(|until| until.ms_since(monotonic_clock()))
    }

    /// Ends the node, at once or when its replicas have caught up.
    pub(crate) fn begin(
        &mut self,
        env: &mut Environment,
        front: &mut Frontend,
        keys: &Keyspace,
        is_now: bool,
    ) {
        if self.is_waiting() && !is_now {
            return;
        }
        let timeout_ms = u64::from(env.config.settings().process.shutdown_timeout_seconds) * 1000;
        if is_now || timeout_ms == 0 || keys.is_replica() || are_replicas_in_sync(front, keys) {
            self.is_due = true;
            return;
        }
        tracing::info!("Waiting for replicas before shutting down.");
        self.waits_until = Some(monotonic_clock().plus_ms(timeout_ms));
        env.holds.is_departing = true;
        front.source.wants_acks = true;
    }

    /// Begins a shutdown after a signal, and ends the wait for replicas. Called after every turn.
    pub(crate) fn poll(&mut self, env: &mut Environment, front: &mut Frontend, keys: &Keyspace) {
        if let Some(stopper) = self.stopper.as_ref().filter(|stopper| stopper.is_wanted())
            && !env.is_cron_paused
            && !self.is_waiting()
            && !self.is_due
        {
            let process = &env.config.settings().process;
            self.options =
                if stopper.is_interrupt() { process.on_sigint } else { process.on_sigterm };
            self.begin(env, front, keys, self.options.is_now);
        }
        if self.left_ms().is_some_and(|left| left == 0 || are_replicas_in_sync(front, keys)) {
            self.is_due = true;
        }
    }

    /// SHUTDOWN ABORT. `false`: there is nothing to abort.
    pub(crate) fn abort(&mut self, env: &mut Environment, front: &mut Frontend) -> bool {
        let was_signalled = self.stopper.as_ref().is_some_and(|stopper| stopper.take_back());
        if !self.is_waiting() && !was_signalled {
            return false;
        }
        tracing::info!("Shutdown manually aborted.");
        self.cancel(env, front);
        true
    }

    /// Cancels the shutdown: writes go on, and clients that wait in SHUTDOWN receive an error.
    pub(crate) fn cancel(&mut self, env: &mut Environment, front: &mut Frontend) {
        (self.waits_until, self.options) = (None, ShutdownWords::default());
        env.holds.is_departing = false;
        let is_waiting = |session: &&Session| {
            session.blocked.as_ref().is_some_and(|parked| parked.command.spec.name == "shutdown")
        };
        let waiting: Vec<Token> =
            front.clients.iter().filter(is_waiting).map(|session| session.token).collect();
        for token in waiting {
            front.unblock(token, Some(GIVEN_UP));
        }
    }
}

/// Logs the replicas that have not caught up at the shutdown.
pub(crate) fn log_lagging_replicas(env: &Environment, front: &Frontend, keys: &Keyspace) {
    let offset = keys.stream().offset();
    let (mut online, mut in_sync) = (0, 0);
    for (peer, replica) in front.online_replicas() {
        online += 1;
        if replica.acked >= offset {
            in_sync += 1;
            continue;
        }
        let lag_seconds = env.now.0.saturating_sub(replica.acked_at.0) / 1000;
        tracing::warn!(
            "Lagging replica {peer} reported offset {} behind master, lag={lag_seconds}, state=online.",
            offset - replica.acked
        );
    }
    if online > 0 {
        tracing::info!("{in_sync} of {online} replicas are in sync when shutting down.");
    }
}

fn are_replicas_in_sync(front: &Frontend, keys: &Keyspace) -> bool {
    let offset = keys.stream().offset();
    front.online_replicas().all(|(_, replica)| replica.acked >= offset)
}
