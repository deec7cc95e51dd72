//! Scripts belong to the instance: EVALSHA works at every shard, whichever shard or proxy got the text.
//!
//! ```text
//!   EVAL, SCRIPT LOAD ---------------------------------> the proxy remembers the text
//!   EVALSHA of a text that it lacks --POLLUX SCRIPT----> all shards; the client waits for the first that has it
//!   EVALSHA, first use on a connection --POLLUX LEARN--> that shard, just before the request
//! ```
//!
//! Invariant: no request is repeated for NOSCRIPT, so pipelines and transactions keep their order.

use std::collections::{BTreeMap, HashMap};
use std::mem;

use catalog::CommandSpec;
use net::Token;
use wire::resp::response::encode_command;

use super::Worker;
use super::again::PATIENCE_MS;
use super::input::Request;
use super::link::LinkId;
use super::queue::{Due, Recipient};
use crate::scripts::{Scripts, Sha, parse_sha, sha_of};
use crate::split::Raw;

/// How long a client waits for shards that may have a script, ms.
const LOOKUP_MS: u64 = 1000;
/// Scripts that a link, or the list of failed lookups, keeps track of. Then it begins again.
const TRACKED_COUNT_MAX: usize = 4096;
/// How a request of [`Worker::teach`] begins.
const LEARN: &[u8] = b"*5\r\n$6\r\nPOLLUX\r\n$5\r\nLEARN\r\n";

/// Searches for scripts among the shards.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    running: BTreeMap<u64, Lookup>,
    count: u64,
    /// Scripts about which a shard could not be asked, and when they are looked for again, on the clock of the worker.
    failed: HashMap<Sha, u64>,
}

#[derive(Debug)]
struct Lookup {
    client: Token,
    sha: Sha,
    /// Shards that have not answered.
    missing: usize,
    has_failed: bool,
    until_ms: u64,
}

/// Where a client is with the script of its deferred EVALSHA.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Search {
    None,
    Running,
    Done,
}

/// The scripts that the commands of a request call by their SHA-1.
fn called(request: &[u8]) -> Vec<Sha> {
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

impl Worker {
    /// Takes note of a command about scripts. `false`: it was deferred.
    #[cold]
    pub(super) fn follow_scripts(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        request: &Request<'_>,
    ) -> bool {
        let Some(client) = self.ends.client_mut(token) else { return false };
        let has_searched = mem::replace(&mut client.flow.search, Search::None) == Search::Done;
        let (session, args) = (&client.session, &request.args);
        if !session.is_authenticated || acl::check(&session.user, spec, args).is_err() {
            return true;
        }
        match spec.name {
            "eval" | "eval_ro" => self.remember_script(args.key(1), false),
            "script|load" => self.remember_script(args.key(2), true),
            // Later scripts must be younger than the flush at every shard.
            "script|flush" if !self.begins_alone(token, request) => return false,
            "script|flush" => *self.shared.scripts() = Scripts::default(),
            "evalsha" | "evalsha_ro" if !has_searched => {
                let Some(sha) = parse_sha(args.key(1)) else { return true };
                let is_known = self.shared.scripts().find(&sha).is_some();
                return is_known || !self.look_up(token, sha, request);
            }
            _ => {}
        }
        true
    }

    fn remember_script(&self, text: &[u8], stays: bool) {
        let (sha, now_us) = (sha_of(text), self.shared.now_us());
        self.shared.scripts().remember(sha, text, stays, now_us);
    }

    /// Asks the shards for a script, and defers the request that calls it. `false`: no shard is asked.
    fn look_up(&mut self, token: Token, sha: Sha, request: &Request<'_>) -> bool {
        let answers = |place: &usize| {
            self.map.shard(*place).master.as_ref().is_some_and(|node| !self.is_silent(node.node))
        };
        let places: Vec<usize> = (0..self.map.shards().len()).filter(answers).collect();
        let has_failed = self.lookups.failed.get(&sha).is_some_and(|ms| self.now_ms < *ms);
        let Some(client) = self.ends.client_mut(token) else { return false };
        if places.is_empty() || has_failed {
            return false;
        }
        (client.deferred, client.flow.search) = (Some(request.bytes.to_vec()), Search::Running);
        let session = &client.session;
        let profile = self.profiles.hold(session.user.name(), session.db, session.protocol);
        let (missing, until_ms) = (places.len(), self.now_ms + LOOKUP_MS);
        self.lookups.count += 1;
        let lookup = Lookup { client: token, sha, missing, has_failed, until_ms };
        self.lookups.running.insert(self.lookups.count, lookup);
        let mut question = Vec::new();
        encode_command(&mut question, &[b"POLLUX", b"SCRIPT", &sha]);
        let to = Recipient::Lookup(self.lookups.count);
        for place in places {
            self.ask(
                profile,
                place,
                Due { to, ..Due::own(question.len(), self.now_ms) },
                &question,
            );
        }
        self.profiles.release(profile);
        true
    }

    /// The reply of a shard to POLLUX SCRIPT.
    pub(super) fn take_script(&mut self, number: u64, reply: &[u8]) {
        let Some(lookup) = self.lookups.running.get_mut(&number) else { return };
        lookup.missing -= 1;
        lookup.has_failed |= reply.starts_with(b"-");
        let mut raw = Raw(reply);
        if let (Ok(2), Ok(text), Ok(stays)) = (raw.group(), raw.text(), raw.integer()) {
            (lookup.missing, lookup.has_failed) = (0, false);
            self.remember_script(text, stays > 0);
        } else if lookup.missing > 0 {
            return;
        }
        self.end_lookup(number);
    }

    /// Lets clients go on that have waited long enough for a slow shard.
    pub(super) fn end_long_lookups(&mut self) {
        while let Some((number, lookup)) = self.lookups.running.first_key_value()
            && lookup.until_ms <= self.now_ms
        {
            self.end_lookup(*number);
        }
    }

    fn end_lookup(&mut self, number: u64) {
        let Some(lookup) = self.lookups.running.remove(&number) else { return };
        if lookup.has_failed || lookup.missing > 0 {
            if self.lookups.failed.len() >= TRACKED_COUNT_MAX {
                self.lookups.failed.clear();
            }
            self.lookups.failed.insert(lookup.sha, self.now_ms + PATIENCE_MS);
        }
        if let Some(client) = self.ends.client_mut(lookup.client) {
            client.flow.search = Search::Done;
            self.list(lookup.client);
        }
    }

    /// Queues the scripts that a request calls, unless the connection of the link has had them.
    #[cold]
    pub(super) fn teach(&mut self, id: LinkId, request: &[u8]) {
        let link = &mut self.links[id.0];
        for sha in called(request) {
            let Some(script) = self.shared.scripts().find(&sha).cloned() else { continue };
            if link.taught.len() >= TRACKED_COUNT_MAX {
                link.taught.clear();
            }
            if link.taught.insert(sha, script.seen_us) == Some(script.seen_us) {
                continue;
            }
            let age_us = self.shared.now_us().saturating_sub(script.seen_us).to_string();
            let stays: &[u8] = if script.stays { b"1" } else { b"0" };
            let mut lesson = Vec::new();
            encode_command(
                &mut lesson,
                &[b"POLLUX", b"LEARN", &script.text, stays, age_us.as_bytes()],
            );
            link.queue.push(Due::own(lesson.len(), self.now_ms), &lesson);
        }
    }

    /// The link has a new connection, perhaps to a new master, and has sent nothing on it yet.
    pub(super) fn teach_again(&mut self, id: LinkId) {
        let link = &mut self.links[id.0];
        if mem::take(&mut link.taught).is_empty() {
            return;
        }
        for (due, request) in link.queue.take_all() {
            if due.may_call_scripts {
                self.teach(id, &request);
            }
            if due.to != Recipient::Nobody || !request.starts_with(LEARN) {
                self.links[id.0].queue.push(due, &request);
            }
        }
    }

    /// Forgets the scripts of a request that has met NOSCRIPT: they were flushed or evicted. The next call looks for them again.
    pub(super) fn note_missing_scripts(&self, request: &[u8], replies: &[u8]) {
        const ERROR: &[u8] = b"-NOSCRIPT ";
        let called = called(request);
        if !called.is_empty() && replies.windows(ERROR.len()).any(|text| text == ERROR) {
            called.iter().for_each(|sha| self.shared.scripts().forget(sha));
        }
    }
}
