//! Searches among the shards for scripts whose text the proxy lacks.

use std::collections::{BTreeMap, HashMap};

use net::Token;

use crate::client::Search;
use crate::client::table::Clients;
use crate::env::Env;
use crate::link::PATIENCE_MS;
use crate::scripts::Sha;
use crate::split::Raw;

/// How long a client waits for shards that may have a script, ms.
const LOOKUP_MS: u64 = 1000;
/// How many scripts a link, or the list of failed lookups, remembers. A full list is cleared.
pub(crate) const TRACKED_COUNT_MAX: usize = 4096;

/// Searches for scripts among the shards.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    running: BTreeMap<u64, Lookup>,
    count: u64,
    /// Scripts whose lookup got no answer from some shard, each with the time at which a new lookup is allowed.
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

impl Lookups {
    /// Starts a lookup at this number of shards. Returns the number of the lookup.
    pub(crate) fn start(&mut self, client: Token, sha: Sha, shards: usize, now_ms: u64) -> u64 {
        let until_ms = now_ms + LOOKUP_MS;
        let lookup = Lookup { client, sha, missing: shards, has_failed: false, until_ms };
        self.count += 1;
        self.running.insert(self.count, lookup);
        self.count
    }

    pub(crate) fn has_failed_lately(&self, sha: &Sha, now_ms: u64) -> bool {
        self.failed.get(sha).is_some_and(|until_ms| now_ms < *until_ms)
    }

    /// Takes the reply of a shard to POLLUX SCRIPT.
    pub(crate) fn receive(&mut self, number: u64, reply: &[u8], env: &Env, clients: &mut Clients) {
        let Some(lookup) = self.running.get_mut(&number) else { return };
        lookup.missing -= 1;
        lookup.has_failed |= reply.starts_with(b"-");
        let mut raw = Raw(reply);
        if let (Ok(2), Ok(text), Ok(stays)) = (raw.group(), raw.text(), raw.integer()) {
            (lookup.missing, lookup.has_failed) = (0, false);
            env.remember_script(text, stays > 0);
        } else if lookup.missing > 0 {
            return;
        }
        self.end(number, env, clients);
    }

    /// Ends the lookups that have waited too long for a slow shard, and resumes their clients.
    pub(crate) fn end_overdue(&mut self, env: &Env, clients: &mut Clients) {
        while let Some((number, lookup)) = self.running.first_key_value()
            && lookup.until_ms <= env.now_ms
        {
            self.end(*number, env, clients);
        }
    }

    fn end(&mut self, number: u64, env: &Env, clients: &mut Clients) {
        let Some(lookup) = self.running.remove(&number) else { return };
        if lookup.has_failed || lookup.missing > 0 {
            if self.failed.len() >= TRACKED_COUNT_MAX {
                self.failed.clear();
            }
            self.failed.insert(lookup.sha, env.now_ms + PATIENCE_MS);
        }
        if let Some(client) = clients.get_mut(lookup.client) {
            client.flow.search = Search::Done;
            clients.list(lookup.client);
        }
    }
}
