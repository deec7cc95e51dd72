//! Asks the nodes of other shards whether slots are theirs. A shard deletes its copy of slots only after they have said so.

use std::{io, thread};

use base::SlotSet;
use crossbeam_channel::{Receiver, bounded};
use net::Wake;
use protocol::Verb;

use super::{Connection, SlotsTarget, dial};
use crate::link::LinkError;

/// How an older version refuses a question.
const UNKNOWN_ORDER: &str = "ERR unknown order";

/// The executor's handle of one round of questions. The thread ends by itself: each step has a timeout.
#[derive(Debug)]
pub struct OwnerCheck(Receiver<Result<(), String>>);

impl OwnerCheck {
    /// Asks each node `SERVES` or `OWNS` about its slots, on a thread of its own. `wake` wakes the executor for the outcome.
    pub fn start(owners: Vec<(SlotsTarget, Verb, SlotSet)>, wake: Wake) -> io::Result<OwnerCheck> {
        let (sender, outcome) = bounded(1);
        thread::Builder::new().name("slots-owners".to_owned()).spawn(move || {
            let asked = owners.iter().try_for_each(|(target, verb, slots)| {
                let SlotsTarget { node, shard, .. } = target;
                ask(target, *verb, slots).map_err(|error| format!("{node} of {shard}: {error}"))
            });
            // Both fail only when the outcome is no longer wanted.
            let _ = sender.send(asked);
            let _ = wake.wake();
        })?;
        Ok(OwnerCheck(outcome))
    }

    /// `None`: not all have answered yet. The error names the first node that did not confirm.
    pub fn outcome(&self) -> Option<Result<(), String>> {
        self.0.try_recv().ok()
    }
}

fn ask(target: &SlotsTarget, verb: Verb, slots: &SlotSet) -> Result<(), LinkError> {
    let words = verb.words([slots]).into_iter().map(String::into_bytes).collect::<Vec<_>>();
    match Connection::open(dial(target)?, target)?.ask(&words) {
        Err(LinkError::Refused(why)) if why.starts_with(UNKNOWN_ORDER) => Ok(()),
        answer => answer.map(drop),
    }
}
