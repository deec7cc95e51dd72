//! Requests for checkpoints: threads that need a checkpoint order one here, and wait until the executor has made it.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Position;
use net::Wake;
use replication::image_pipe::{ImageReply, PendingImage};
use replication::sender::CheckpointMaker;

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) is_wanted: bool,
    /// True from the beginning of a walk until its file is installed.
    is_round: bool,
    /// The number of rounds that have ended, successfully or not.
    pub(super) rounds: u64,
    /// The position of the newest checkpoint, or why the latest round failed.
    pub(super) outcome: Option<Result<Position, String>>,
    /// Why `dump.rdb` does not have the newest checkpoint, although it should.
    pub(super) unsaved: Option<String>,
    /// The number of keys that the walk has visited, and the total number of keys.
    walk: (u64, u64),
    /// A replica waits for the round that is under way.
    is_for_replicas: bool,
    /// The file is complete, and is being added to the manifest.
    pub(super) is_installing: bool,
    /// The senders that wait for a stream of all data.
    pub(super) streams: Vec<ImageReply>,
}

/// Why a round cannot be cancelled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Settled {
    ForReplicas,
    Complete,
}

/// Requests for checkpoints, shared by the executor and the threads that wait for one.
#[derive(Debug)]
pub struct CheckpointRequests {
    state: Mutex<State>,
    news: Condvar,
    wake: Wake,
}

impl CheckpointRequests {
    /// `wake` wakes the executor that makes the checkpoints.
    pub fn new(wake: Wake) -> CheckpointRequests {
        CheckpointRequests { state: Mutex::default(), news: Condvar::new(), wake }
    }

    /// Rounds that have ended.
    pub(crate) fn rounds(&self) -> u64 {
        self.lock().rounds
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Orders a checkpoint, unless one is being made. Returns the number of rounds that have ended.
    pub fn want(&self) -> u64 {
        let mut state = self.lock();
        state.is_wanted |= !state.is_round;
        state.is_for_replicas = true;
        let rounds = state.rounds;
        drop(state);
        // Waking fails only when the executor is gone.
        let _ = self.wake.wake();
        rounds
    }

    /// Waits until more than `rounds` rounds have ended, for at most `patience`. Returns the outcome of
    /// the latest round, or `None` after the timeout.
    pub fn wait(&self, rounds: u64, patience: Duration) -> Option<Result<Position, String>> {
        let (state, _) = self
            .news
            .wait_timeout_while(self.lock(), patience, |state| state.rounds <= rounds)
            .unwrap_or_else(PoisonError::into_inner);
        if state.rounds > rounds { state.outcome.clone() } else { None }
    }

    pub(super) fn walked(&self, done: u64, total: u64) {
        self.lock().walk = (done, total);
    }

    /// Orders a checkpoint for the node itself.
    pub(super) fn want_own(&self) {
        self.lock().is_wanted = true;
    }

    /// Why the running round cannot be cancelled. `None`: it can be cancelled.
    pub(crate) fn settled(&self) -> Option<Settled> {
        let state = self.lock();
        match (state.is_installing, state.is_for_replicas) {
            (true, _) => Some(Settled::Complete),
            (false, true) => Some(Settled::ForReplicas),
            (false, false) => None,
        }
    }

    /// Begins a round if a checkpoint was requested. The previous round must be over: its file is installed,
    /// and the node has recorded its end. `told`: the number of rounds that the node has recorded.
    pub(super) fn begin_round(&self, told: u64) -> bool {
        let mut state = self.lock();
        if state.is_round || state.rounds > told {
            return false;
        }
        state.is_round = std::mem::take(&mut state.is_wanted);
        state.is_round
    }

    pub(super) fn end_round(&self, outcome: Result<Position, String>) {
        let mut state = self.lock();
        state.rounds += 1;
        (state.is_round, state.is_for_replicas, state.is_installing) = (false, false, false);
        state.outcome = Some(outcome);
        drop(state);
        self.news.notify_all();
        // Waking fails only when the executor is gone.
        let _ = self.wake.wake();
    }
}

impl CheckpointMaker for CheckpointRequests {
    fn request(&self) -> u64 {
        self.want()
    }

    fn order_stream(&self) -> PendingImage {
        let (pending, reply) = PendingImage::new();
        self.lock().streams.push(reply);
        // Waking fails only when the executor is gone.
        let _ = self.wake.wake();
        pending
    }

    fn progress(&self) -> (u64, u64) {
        self.lock().walk
    }

    fn wait(&self, rounds: u64, patience: Duration) -> Option<Result<Position, String>> {
        CheckpointRequests::wait(self, rounds, patience)
    }
}
