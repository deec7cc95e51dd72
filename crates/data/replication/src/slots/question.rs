//! Asks a node of another shard one question, on a connection of its own.

use std::{io, thread};

use crossbeam_channel::{Receiver, bounded};
use net::Wake;
use wire::resp::response::Response;

use super::{Connection, SlotsTarget, dial};
use crate::link::LinkError;

/// The executor's handle of a thread that asks. The thread ends by itself: each step has a timeout.
#[derive(Debug)]
pub struct Question<T>(Receiver<Result<T, String>>);

impl<T: Send + 'static> Question<T> {
    /// `wake` wakes the executor for the outcome.
    pub(super) fn spawn(
        wake: Wake,
        ask: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> io::Result<Question<T>> {
        let (sender, outcome) = bounded(1);
        thread::Builder::new().name("question".to_owned()).spawn(move || {
            // Both fail only when the outcome is no longer wanted.
            let _ = sender.send(ask());
            let _ = wake.wake();
        })?;
        Ok(Question(outcome))
    }

    /// `None`: there is no answer yet.
    pub fn outcome(&self) -> Option<Result<T, String>> {
        self.0.try_recv().ok()
    }
}

impl Question<Response> {
    pub fn send(target: SlotsTarget, words: Vec<Vec<u8>>, wake: Wake) -> io::Result<Self> {
        Question::spawn(wake, move || ask(&target, &words).map_err(|error| error.to_string()))
    }
}

pub(super) fn ask(target: &SlotsTarget, words: &[Vec<u8>]) -> Result<Response, LinkError> {
    Connection::open(dial(target)?, target)?.ask(words)
}
