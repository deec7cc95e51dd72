//! Requests that wait to be sent again.

use std::mem;

use base::ShardId;
use net::Token;

use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};

/// A request that is to be asked again. It holds its profile.
#[derive(Debug)]
pub(crate) struct Retry {
    pub(crate) profile: ProfileId,
    /// Where it was asked; `None`: nowhere yet.
    pub(crate) shard: Option<ShardId>,
    /// It gets a link of its own, for this client.
    pub(crate) dedicated_to: Option<Token>,
    pub(crate) due: Due,
    pub(crate) request: Vec<u8>,
}

/// Those that wait, in order.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    waiting: Vec<Retry>,
    /// When all of them are asked again, on the clock of the worker.
    at_ms: u64,
}

impl Retries {
    /// A later retry joins those that wait and keeps their time. Otherwise new retries could delay them for ever.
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

    /// When they are asked again, if there are any.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        (!self.waiting.is_empty()).then_some(self.at_ms)
    }

    /// Who gets the replies to them.
    pub(crate) fn recipients_mut(&mut self) -> impl Iterator<Item = &mut Recipient> {
        self.waiting.iter_mut().map(|retry| &mut retry.due.to)
    }

    /// What they wait for may have come.
    pub(crate) fn hurry(&mut self) {
        self.at_ms = 0;
    }
}
