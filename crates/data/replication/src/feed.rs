//! A thread that has sent everything lends its sender to the executor, so that a short message wakes no thread.
//!
//! ```text
//!   thread     send all that is there  --lend--> sleep .................. --take back--> heartbeat, or the rest
//!   executor                                     send, send, send, call --'
//! ```
//!
//! Invariants
//! - The thread holds the lock only to lend and to take back, so the executor never waits for a socket.
//! - The thread does not sleep while the executor has left work undone.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use crate::link::lock;

#[derive(Debug)]
pub(crate) struct Feed<T> {
    state: Mutex<State<T>>,
    called: Condvar,
}

#[derive(Debug)]
struct State<T> {
    lent: Option<T>,
    has_work: bool,
}

impl<T> Feed<T> {
    pub(crate) fn new() -> Feed<T> {
        Feed { state: Mutex::new(State { lent: None, has_work: false }), called: Condvar::new() }
    }

    /// Lends `sender` for `time`, or until there is work for the calling thread.
    pub(crate) fn lend(&self, sender: T, time: Duration) -> T {
        let mut state = lock(&self.state);
        state.lent = Some(sender);
        let waited = self.called.wait_timeout_while(state, time, |state| !state.has_work);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.has_work = false;
        state.lent.take().expect("only the lender takes the sender")
    }

    /// Leaves work to the thread.
    pub(crate) fn call(&self) {
        self.serve(|_| false);
    }

    /// Runs `send` if the sender is lent. The thread is called unless `send` says that all is done.
    pub(crate) fn serve(&self, send: impl FnOnce(&mut T) -> bool) {
        let mut state = lock(&self.state);
        if state.has_work || state.lent.as_mut().is_some_and(send) {
            return;
        }
        state.has_work = true;
        if state.lent.is_some() {
            drop(state);
            self.called.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// A lost call would leave the thread asleep for an hour.
    #[test]
    fn each_op_is_sent_by_one_of_the_two_threads() {
        const OPS: u64 = 3_000;
        let (feed, newest, sent) = (Feed::new(), AtomicU64::new(0), AtomicU64::new(0));
        let send = || sent.store(newest.load(Ordering::SeqCst), Ordering::SeqCst);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while sent.load(Ordering::SeqCst) < OPS {
                    feed.lend((), Duration::from_secs(3600));
                    send();
                }
            });
            for op in 1..=OPS {
                newest.store(op, Ordering::SeqCst);
                feed.serve(|()| (op % 3 != 0).then(send).is_some());
            }
        });
        assert_eq!(sent.into_inner(), OPS);
    }
}
