//! Sends the text of a script to a shard just before the first EVALSHA of that script on a connection.

use std::mem;

use protocol::Verb;

use super::Relay;
use crate::link::LinkId;
use crate::link::queue::{Due, Recipient};
use crate::pending::lookups::TRACKED_COUNT_MAX;
use crate::scripts::{Sha, parse_sha};
use crate::split::Raw;

/// The beginning of the requests that [`Relay::preload_scripts`] queues.
const LEARN: &[u8] = b"*5\r\n$6\r\nPOLLUX\r\n$5\r\nLEARN\r\n";

/// The scripts that the commands of a request call by their SHA-1.
fn called_scripts(request: &[u8]) -> Vec<Sha> {
    let (mut raw, mut found) = (Raw(request), Vec::new());
    while let Ok(count) = raw.group() {
        let mut words = (0..count).map_while(|_| raw.text().ok());
        let is_call = |name: &[u8]| {
            name.eq_ignore_ascii_case(b"EVALSHA") || name.eq_ignore_ascii_case(b"EVALSHA_RO")
        };
        if words.next().is_some_and(is_call) {
            found.extend(words.next().and_then(parse_sha));
        }
        words.for_each(drop);
    }
    found
}

impl Relay {
    /// Queues the scripts that a request calls, unless they were sent on this connection already.
    #[cold]
    pub(super) fn preload_scripts(&mut self, id: LinkId, request: &[u8]) {
        let link = &mut self.links[id];
        for sha in called_scripts(request) {
            let Some(script) = self.env.hub.scripts().find(&sha).cloned() else { continue };
            if link.sent_scripts.len() >= TRACKED_COUNT_MAX {
                link.sent_scripts.clear();
            }
            if link.sent_scripts.insert(sha, script.seen_us) == Some(script.seen_us) {
                continue;
            }
            let age_us = self.env.hub.now_us().saturating_sub(script.seen_us).to_string();
            let stays: &[u8] = if script.stays { b"1" } else { b"0" };
            let mut preload = Vec::new();
            Verb::Learn.encode(&mut preload, &[&script.text, stays, age_us.as_bytes()]);
            link.queue.push(Due::own(preload.len(), self.env.now_ms), &preload);
        }
    }

    /// Queues the scripts again for a new connection, which may lead to a new master and has sent nothing yet.
    pub(super) fn preload_scripts_again(&mut self, id: LinkId) {
        let link = &mut self.links[id];
        if mem::take(&mut link.sent_scripts).is_empty() {
            return;
        }
        for (due, request) in link.queue.take_all() {
            if due.may_call_scripts {
                self.preload_scripts(id, &request);
            }
            if due.to != Recipient::Nobody || !request.starts_with(LEARN) {
                self.links[id].queue.push(due, &request);
            }
        }
    }

    /// Forgets the scripts of a request that failed with NOSCRIPT: they were flushed or evicted. The next call looks them up
    /// again.
    pub(super) fn note_missing_scripts(&self, request: &[u8], replies: &[u8]) {
        const ERROR: &[u8] = b"-NOSCRIPT ";
        let called_scripts = called_scripts(request);
        if !called_scripts.is_empty() && replies.windows(ERROR.len()).any(|text| text == ERROR) {
            called_scripts.iter().for_each(|sha| self.env.hub.scripts().forget(sha));
        }
    }
}
