//! The master's part in the caches of proxies: when keys may be cached, and which output waits for a recall.

use std::mem;
use std::time::Duration;

use base::Tick;
use cache::{Notice, Request};
use net::Token;
use protocol::handshake::Peer;
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::basics::clock::monotonic_clock;
use crate::data::keyspace::Keyspace;
use crate::policies::sharding::Standing;
use crate::server::node::Node;

/// The link of a cache is closed when this much of its output is unsent (bytes).
const UNSENT_BYTES_MAX: usize = 4 << 20;

impl Node {
    /// Whether no other node can change the data at `now`, and this node need not see each read.
    fn allows_caches(&self, now: Tick) -> bool {
        let role = self.replication.as_ref();
        role.is_some_and(|role| role.standing() == Standing::Master && role.has_lease(now))
            && self.sharding.is_some()
            && self.env.holds.fence_until.is_none()
            && !self.moves.is_fencing()
            && !self.env.holds.hold_all()
            && !self.is_loading_anything()
            && self.scripts.running.is_none()
            && self.front.monitors.is_empty()
    }

    /// `POLLUX CACHE`. The answer, if there is any, leaves at the end of the turn.
    pub(crate) fn serve_cache(&mut self, keys: &mut Keyspace, token: Token, request: Request) {
        if let Request::Renew { hits, .. } = request {
            self.env.counters.proxy_cache_hits += u64::from(hits);
        }
        let (now, mut caches) = (monotonic_clock(), mem::take(&mut keys.interest.caches));
        caches.receive(token, request, now, self.allows_caches(now), |db, key| {
            if !keys.is_sharded() || !keys.serves(key) || db >= keys.databases() {
                return Duration::ZERO;
            }
            // The clock rounds down.
            let now_ms = self.env.clock.at(now).0 + 1;
            let deadline = keys.first_deadline(db, key);
            deadline.map_or(Duration::MAX, |at| Duration::from_millis(at.0.saturating_sub(now_ms)))
        });
        keys.interest.caches = caches;
    }

    /// Takes the clients whose new output may go on to the barrier. Clients that wait for a recall stay listed.
    #[inline]
    pub(crate) fn take_touched(&mut self, keys: &mut Keyspace) -> Vec<Token> {
        match keys.interest.caches.is_active() {
            true => self.tend_caches(keys),
            false => mem::take(&mut self.front.touched),
        }
    }

    /// [`Node::take_touched`] while proxies may have caches. Also sends the notices for those proxies.
    #[inline(never)]
    fn tend_caches(&mut self, keys: &mut Keyspace) -> Vec<Token> {
        let now = monotonic_clock();
        for (token, notice) in keys.interest.caches.advance(now, self.allows_caches(now)) {
            self.env.counters.proxy_cache_recalls +=
                u64::from(matches!(notice, Notice::Recall { .. }));
            let Some(output) = self.front.net.output(token) else { continue };
            ReplyWriter::new(output.chunk(), Protocol::Resp2).bulk(&notice.encode());
            output.release();
            if self.front.net.output_pending(token) > UNSENT_BYTES_MAX {
                self.front.close(token);
            }
        }
        if keys.interest.caches.hold().is_none() {
            self.send_held_messages();
            return mem::take(&mut self.front.touched);
        }
        // Other nodes wait like clients: the status of a transaction unlocks its keys at their shards.
        let is_agent = |token: &mut Token| {
            let session = self.front.clients.get(*token);
            session
                .is_some_and(|it| it.is_internal && matches!(it.introduced, Some((Peer::Agent, _))))
        };
        self.front.touched.extract_if(.., is_agent).collect()
    }
}
