//! Ends a node from another thread: a signal's, for example.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use net::Wake;

/// Ends a running node cleanly: its executor looks at the wish after each turn.
#[derive(Clone, Debug)]
pub struct Stopper {
    is_wanted: Arc<AtomicBool>,
    is_interrupt: Arc<AtomicBool>,
    wake: Wake,
}

impl Stopper {
    /// `wake` ends a wait of the executor that will ask.
    pub fn new(wake: Wake) -> Stopper {
        Stopper { is_wanted: Arc::default(), is_interrupt: Arc::default(), wake }
    }

    pub fn stop(&self) {
        self.is_wanted.store(true, Ordering::Release);
        if let Err(error) = self.wake.wake() {
            // It looks at the wish again at its next beat.
            tracing::warn!(%error, "the executor could not be woken");
        }
    }

    /// The same for SIGINT: `shutdown-on-sigint` says how the node ends.
    pub fn interrupt(&self) {
        self.is_interrupt.store(true, Ordering::Release);
        self.stop();
    }

    /// Whether SIGINT has asked for the end since the node was last told to go on.
    pub(crate) fn is_interrupt(&self) -> bool {
        self.is_interrupt.load(Ordering::Acquire)
    }

    /// The node goes on after all. `false`: nobody wanted it to end.
    pub(crate) fn take_back(&self) -> bool {
        self.is_interrupt.store(false, Ordering::Release);
        self.is_wanted.swap(false, Ordering::AcqRel)
    }

    pub fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::Acquire)
    }
}
