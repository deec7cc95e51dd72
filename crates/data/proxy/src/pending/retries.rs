//! Requests that wait to be sent again.

use std::mem;

use base::ShardId;
use net::Token;

use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};

/// A request that is to be sent again. The retry keeps its profile alive.
#[derive(Debug)]
pub(crate) struct Retry {
    pub(crate) profile: ProfileId,
    /// The shard that got the request last. `None`: the request was not sent yet.
    pub(crate) shard: Option<ShardId>,
    /// The request needs a dedicated link of this client.
    pub(crate) dedicated_to: Option<Token>,
    pub(crate) due: Due,
    pub(crate) request: Vec<u8>,
}

/// The waiting retries, in order.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    waiting: Vec<Retry>,
    /// When all retries are sent, on the clock of the worker.
    at_ms: u64,
}

impl Retries {
    /// A new retry keeps the send time of the waiting retries. Otherwise new retries could delay the others for ever.
    pub(crate) fn push(&mut self, retry: Retry, at_ms: u64) {
        if self.waiting.is_empty() {
            self.at_ms = at_ms;
        }
        self.waiting.push(retry);
    }

    /// Takes all retries out, if their time has come.
    #[inline]
    pub(crate) fn take_due(&mut self, now_ms: u64) -> Vec<Retry> {
        if self.at_ms <= now_ms { mem::take(&mut self.waiting) } else { Vec::new() }
    }

    /// When the retries are sent, if there are any.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        (!self.waiting.is_empty()).then_some(self.at_ms)
    }

    /// The recipients of the replies.
    pub(crate) fn recipients_mut(&mut self) -> impl Iterator<Item = &mut Recipient> {
        self.waiting.iter_mut().map(|retry| &mut retry.due.to)
    }

    /// Makes all retries due at once, because new routes have arrived.
    pub(crate) fn hurry(&mut self) {
        self.at_ms = 0;
    }
}
