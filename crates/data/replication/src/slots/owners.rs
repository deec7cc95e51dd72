//! Asks the nodes of other shards whether slots are theirs. A shard deletes its copy of slots only after they have said so.

use std::io;

use base::SlotSet;
use net::Wake;
use protocol::Verb;

use super::{Question, SlotsTarget, question};
use crate::link::LinkError;

/// How an older version refuses a question.
const UNKNOWN_ORDER: &str = "ERR unknown order";

/// One round of questions. The error names the first node that did not confirm.
pub type OwnerCheck = Question<()>;

impl OwnerCheck {
    /// Asks each node `SERVES` or `OWNS` about its slots.
    pub fn start(owners: Vec<(SlotsTarget, Verb, SlotSet)>, wake: Wake) -> io::Result<OwnerCheck> {
        Question::spawn(wake, move || {
            owners.iter().try_for_each(|(target, verb, slots)| {
                let SlotsTarget { node, shard, .. } = target;
                ask(target, *verb, slots).map_err(|error| format!("{node} of {shard}: {error}"))
            })
        })
    }
}

fn ask(target: &SlotsTarget, verb: Verb, slots: &SlotSet) -> Result<(), LinkError> {
    let words = verb.words([slots]).into_iter().map(String::into_bytes).collect::<Vec<_>>();
    match question::ask(target, &words) {
        Err(LinkError::Refused(why)) if why.starts_with(UNKNOWN_ORDER) => Ok(()),
        answer => answer.map(drop),
    }
}
