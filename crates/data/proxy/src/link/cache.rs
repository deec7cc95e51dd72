//! A worker's cache for hot keys, with its own connection to each master whose keys are cached.
//!
//! A master holds all replies during a recall, so recalls and leases cannot share a link with the requests of clients.

use std::collections::BTreeMap;
use std::mem;

use base::ShardId;
use base::clock::tick;
use cache::{Cache, Heat, Notice};
use net::{Driver, Token};
use protocol::Verb;
use wire::resp::response::{Response, ResponseLimits, decode};

use super::{CONNECT_PATIENCE, reach, return_input, write_hello};
use crate::env::Env;
use crate::routing::Router;

/// A connection is closed when its master has sent nothing for this long, ms.
const SILENCE_MS: u64 = 5000;
/// The pause after a connection has failed or was refused, ms.
const RECONNECT_MS: u64 = 500;
/// A connection is closed when this much of its output is unsent (bytes).
const UNSENT_BYTES_MAX: usize = 1 << 20;
const NOTICE_LIMITS: ResponseLimits = ResponseLimits { bytes_max: 64 << 10, depth_max: 2 };

#[derive(Debug, Default)]
struct CacheLink {
    token: Option<Token>,
    /// With a connection: when the connection counts as silent. Without: the earliest time to connect.
    deadline_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct HotKeys {
    pub(crate) cache: Cache,
    pub(crate) heat: Heat,
    links: BTreeMap<ShardId, CacheLink>,
    /// The router's epoch in which all entries and links were made.
    epoch: u64,
}

impl HotKeys {
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.cache.bytes_max() > 0
    }

    /// Takes this worker's share of `proxy-cache-bytes`.
    pub(crate) fn apply_settings(&mut self, net: &mut Driver, env: &Env) {
        let settings = &env.view.settings;
        let share = settings.cache_bytes / env.view.threads().max(env.hub.workers());
        // A cached reply has no log position, so a replica could show the client an older value afterwards.
        let bytes_max = if settings.replica_reads.are_on { 0 } else { share };
        if bytes_max != self.cache.bytes_max() {
            self.reset(net, bytes_max);
        }
    }

    /// Empties the cache if the routes have changed: a reply must come from the master that has registered its key.
    pub(crate) fn follow_routes(&mut self, net: &mut Driver, router: &Router) {
        if mem::replace(&mut self.epoch, router.epoch) != router.epoch {
            self.reset(net, self.cache.bytes_max());
        }
    }

    fn reset(&mut self, net: &mut Driver, bytes_max: usize) {
        let tokens = mem::take(&mut self.links).into_values().filter_map(|link| link.token);
        tokens.for_each(|token| net.close(token));
        self.cache.reset(bytes_max);
    }

    /// Sends the cache's requests to the masters.
    #[cold]
    pub(crate) fn send(&mut self, net: &mut Driver, env: &Env, router: &Router) {
        self.follow_routes(net, router);
        // An entry whose request is not sent expires unused.
        for (shard, request) in mem::take(&mut self.cache.outbox) {
            let link = self.links.entry(shard).or_default();
            if link.token.is_none() && env.now_ms >= link.deadline_ms {
                link.token = connect(net, env, router, shard);
                link.deadline_ms = env.now_ms + link.token.map_or(RECONNECT_MS, |_| SILENCE_MS);
            }
            if let Some(output) = link.token.and_then(|token| net.output(token)) {
                Verb::Cache.encode(output.chunk(), &[&request.encode()]);
                output.release();
            }
        }
    }

    /// Reads a master's notices, if `token` is a connection of the cache.
    pub(crate) fn receive(&mut self, net: &mut Driver, token: Token, now_ms: u64) {
        let Some((shard, link)) = self.link_of(token) else { return };
        link.deadline_ms = now_ms + SILENCE_MS;
        let (input, mut at) = (net.take_input(token), 0);
        loop {
            at += match decode(&input[at..], &NOTICE_LIMITS) {
                Ok(None) => return return_input(net, token, input, at, 0),
                // The reply to the greeting.
                Ok(Some((Response::Array(_), length))) => length,
                Ok(Some((Response::Bulk(bytes), length))) => {
                    let Some(notice) = Notice::decode(&bytes) else { break };
                    self.cache.receive(shard, notice);
                    length
                }
                // For example, an older node does not know the verb.
                Ok(Some(_)) | Err(_) => break,
            };
        }
        self.lose(net, token, now_ms);
    }

    /// Closes `token` and drops the entries of its shard, if it is a connection of the cache.
    pub(crate) fn lose(&mut self, net: &mut Driver, token: Token, now_ms: u64) {
        if let Some((shard, link)) = self.link_of(token) {
            *link = CacheLink { token: None, deadline_ms: now_ms + RECONNECT_MS };
            net.close(token);
            self.cache.disconnect(shard);
        }
    }

    /// Frees expired entries, and closes connections that are unused or stuck.
    pub(crate) fn housekeep(&mut self, net: &mut Driver, now_ms: u64) {
        self.cache.sweep(tick());
        let over = self.links.values().filter_map(|link| {
            link.token.filter(|token| {
                link.deadline_ms <= now_ms || net.output_pending(*token) > UNSENT_BYTES_MAX
            })
        });
        for token in over.collect::<Vec<Token>>() {
            self.lose(net, token, now_ms);
        }
    }

    fn link_of(&mut self, token: Token) -> Option<(ShardId, &mut CacheLink)> {
        let (shard, link) = self.links.iter_mut().find(|(_, link)| link.token == Some(token))?;
        Some((*shard, link))
    }
}

fn connect(net: &mut Driver, env: &Env, router: &Router, shard: ShardId) -> Option<Token> {
    let (conf, node) = (&env.conf, router.map.master(shard)?);
    let token = reach(net, conf, env.connector.as_ref(), node, CONNECT_PATIENCE).ok()?;
    write_hello(
        net.output(token)?.chunk(),
        (conf.cluster, conf.proxy, conf.secret.as_slice()),
        shard,
        node,
    );
    Some(token)
}
