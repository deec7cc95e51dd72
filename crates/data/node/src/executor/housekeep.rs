//! Housekeeping: what must happen although no client asks for it, in slices.

use std::time::Duration;

use base::UnixMs;
use net::Token;
use tracing::warn;

use crate::basics::clock::monotonic_clock;
use crate::basics::limits::OutputLimit;
use crate::basics::tls_reload::TlsReload;
use crate::clients::client::Session;
use crate::clients::client_list;
use crate::executor::turn::Executor;
use crate::server::node::Node;

/// Buffers of a client that was silent for this long (ms) are given back.
const TRIM_AFTER_MS: u64 = 2000;
/// Who says nothing at the node address for this long (ms) has no business there.
const STRANGER_MS_MAX: u64 = 5000;
/// Who has asked to be closed, and takes none of its last replies for this long (ms), does not hear the rest.
const LEAVING_MS_MAX: u64 = 60_000;
/// Clients looked at per beat, at least; all of them are seen once a second.
const CLIENTS_PER_BEAT_MIN: usize = 64;

/// When periodic work is due.
#[derive(Debug, Default)]
pub(crate) struct Housekeeper {
    next_beat: UnixMs,
    /// Place of the client that is looked at next.
    next_place: usize,
    /// Memory of the clients before it (bytes).
    walked_bytes: u64,
    tls_reload: TlsReload,
}

impl Housekeeper {
    /// Whether a beat is due; beats come `hz` times a second.
    pub(crate) fn is_due(&mut self, node: &Node, now: UnixMs) -> bool {
        if now < self.next_beat && self.next_beat.0 - now.0 <= 1000 {
            return false;
        }
        self.next_beat = now.plus_ms(beat_ms(node));
        true
    }

    /// How long the executor may wait when no socket has anything.
    pub(crate) fn time_to_next(&self, node: &Node, now: UnixMs) -> Duration {
        let pause_end = node.env.holds.pause.map(|pause| pause.until);
        let deadlines = node.front.blocking.earliest_deadline().into_iter().chain(pause_end);
        // Its agent or a heartbeat often wakes a node within 100 ms, and that turn can do the work of a beat that is no shorter.
        let slack_ms = if node.replication.is_some() && beat_ms(node) >= 100 { 50 } else { 0 };
        let earliest = deadlines.fold(self.next_beat.plus_ms(slack_ms), UnixMs::min);
        // A clock that was set back must not stop the beat.
        let time = Duration::from_millis(earliest.0.saturating_sub(now.0).min(1000));
        let hold_end = node.env.holds.earliest_end().map(|until| until.since(monotonic_clock()));
        hold_end.map_or(time, |left| left.min(time))
    }
}

fn beat_ms(node: &Node) -> u64 {
    1000 / u64::from(node.env.limits.hz.max(1))
}

impl Executor {
    pub(crate) fn reload_certificates(&mut self) {
        let (net, settings) = (&mut self.node.front.net, self.node.env.config.settings());
        if !net.tls_certificates().is_empty()
            && let Some(acceptor) = self.housekeeper.tls_reload.poll(settings, monotonic_clock())
        {
            net.set_tls(&acceptor);
        }
    }

    /// Lets blocked XREADGROUP commands with CLAIM look again: pending entries become idle without any write.
    pub(crate) fn wake_claimers(&mut self) {
        if !self.keys.may_clean_up()
            || self.keys.waits_for_log
            || self.node.refusal_of_role(monotonic_clock()).is_some()
        {
            return;
        }
        let front = &self.node.front;
        for session in front.blocking.claimers().filter_map(|token| front.clients.get(token)) {
            // The command looks at all its keys, whichever key wakes it.
            if let Some(key) = session.blocked.as_ref().and_then(|blocked| blocked.on.keys.first())
            {
                self.keys.interest.arrived(session.db, key);
            }
        }
    }

    /// The beat's share of the clients: closes idle ones, gives memory of silent ones back.
    pub(crate) fn look_after_clients(&mut self) {
        let places = self.node.front.clients.places();
        let hz = usize::try_from(self.node.env.limits.hz.max(1)).expect("hz is small");
        for _ in 0..(places / hz).max(CLIENTS_PER_BEAT_MIN).min(places) {
            if self.housekeeper.next_place >= places {
                self.housekeeper.next_place = 0;
                let bytes = std::mem::take(&mut self.housekeeper.walked_bytes);
                self.node.metrics.clients_bytes = bytes;
            }
            let place = self.housekeeper.next_place;
            self.housekeeper.next_place += 1;
            let Some(session) = self.node.front.clients.at(place) else { continue };
            let token = session.token;
            if !session.is_internal {
                let bytes = client_list::memory_bytes(session, &self.node.front.net) as u64;
                self.housekeeper.walked_bytes += bytes;
            }
            let silent_ms = self.node.env.now.0.saturating_sub(session.active_at.0);
            if is_idle(session, silent_ms, self.node.env.limits.timeout) || self.is_stuck(token) {
                self.node.front.disconnect(&mut self.keys, token);
            } else if silent_ms >= TRIM_AFTER_MS {
                self.node.front.net.trim(token);
            }
            self.bound_output(token);
            self.measure_large(token);
        }
    }

    /// Whether a client that is leaving takes its last replies no more.
    fn is_stuck(&mut self, token: Token) -> bool {
        let now = self.node.env.now;
        let is_leaving =
            self.node.front.clients.get(token).is_some_and(|session| session.is_leaving());
        let pending = self.node.front.net.output_pending(token);
        let Some(client) = self.node.front.clients.client(token).filter(|_| is_leaving) else {
            return false;
        };
        let (left, since) = *client.leaving.get_or_insert((pending, now));
        if pending != left {
            client.leaving = Some((pending, now));
            return false;
        }
        now.0.saturating_sub(since.0) > LEAVING_MS_MAX
    }

    /// Notes what a client uses now, if `maxmemory-clients` counts each buffer.
    pub(crate) fn measure(&mut self, token: Token) {
        if self.node.env.config.settings().measures_all_clients {
            self.measure_large(token);
        }
    }

    /// Notes what a client uses now. `maxmemory-clients auto` needs only the calls for clients with large buffers.
    pub(crate) fn measure_large(&mut self, token: Token) {
        if self.node.env.config.settings().maxmemory_clients > 0
            && let Some(session) = self.node.front.clients.get(token)
        {
            let bytes = self.counted_bytes(session);
            self.node.front.clients.note_bytes(token, bytes);
        }
    }

    fn counted_bytes(&self, session: &Session) -> u64 {
        match self.node.env.config.settings().client_bound {
            Some(_) => self.backlog_bytes(session),
            None if session.is_proxied => 0,
            None => client_list::memory_bytes(session, &self.node.front.net) as u64,
        }
    }

    /// Closes clients if those that have been measured exceed `maxmemory-clients`.
    pub(crate) fn bound_measured(&mut self) {
        let settings = self.node.env.config.settings();
        let bound = settings.maxmemory_clients;
        let is_due = self.node.front.clients.is_measure_due();
        if bound == 0 {
            return;
        }
        if let Some(auto) = settings.client_bound {
            self.bound_backlog(auto);
        } else if is_due || self.node.front.clients.noted_bytes() > bound {
            self.bound_clients();
        }
    }

    /// `maxmemory-clients`: closes the clients that use most, until the others fit.
    pub(crate) fn bound_clients(&mut self) {
        let settings = self.node.env.config.settings();
        let bound = settings.maxmemory_clients;
        if let Some(auto) = settings.client_bound {
            return self.close_stalled(auto);
        } else if bound == 0 {
            return;
        }
        let measured: Vec<(u64, Token, bool)> = (self.node.front.clients.iter())
            .map(|session| (self.counted_bytes(session), session.token, session.may_be_evicted()))
            .collect();
        for (bytes, token, _) in &measured {
            self.node.front.clients.note_bytes(*token, *bytes);
        }
        let mut largest: Vec<(u64, Token)> =
            measured.into_iter().filter(|(.., may_go)| *may_go).map(|(b, t, _)| (b, t)).collect();
        largest.sort_unstable();
        while self.node.front.clients.noted_bytes() > bound
            && let Some((bytes, token)) = largest.pop()
        {
            self.evict_client(token, bytes);
        }
        let beyond = self.node.front.clients.noted_bytes().saturating_sub(bound);
        self.node.eviction.clients_that_stay = beyond;
    }

    pub(crate) fn evict_client(&mut self, token: Token, bytes: u64) {
        warn!(bytes, "client closed: all clients together exceed maxmemory-clients");
        self.node.env.counters.evicted_clients += 1;
        self.node.front.disconnect(&mut self.keys, token);
    }

    /// Closes a client that does not take its replies fast enough.
    pub(crate) fn bound_output(&mut self, token: Token) {
        let mut pending = self.node.front.net.output_pending(token) as u64;
        let now = self.node.env.now;
        let Some(session) = self.node.front.clients.get(token) else { return };
        let limit = if session.is_internal || session.is_proxied {
            OutputLimit::NONE
        } else if let Some(replica) = session.downstream.as_deref().filter(|d| d.is_replica()) {
            // What waits in the backlog waits for this client. What would be kept without it costs nothing.
            pending += self.keys.stream().offset().saturating_sub(replica.sent);
            self.node
                .env
                .limits
                .output_replica
                .at_least(self.node.env.config.settings().repl_backlog_size)
        } else if session.is_authenticated {
            let is_subscribed = session.is_subscribed();
            let unsent = self.node.front.net.output_pending(token);
            pending = client_list::counted_output(unsent, is_subscribed);
            self.node.env.limits.output(is_subscribed)
        } else {
            OutputLimit::STRANGER
        };
        let id = session.id;
        let Some(client) = self.node.front.clients.client(token) else { return };
        let is_over = |bound: u64| bound > 0 && pending > bound;
        if !is_over(limit.soft_bytes) {
            client.over_soft_limit_since = None;
        }
        let is_over_for = if is_over(limit.soft_bytes) {
            let since = *client.over_soft_limit_since.get_or_insert(now);
            Duration::from_millis(now.0.saturating_sub(since.0))
        } else {
            Duration::ZERO
        };
        let is_soft_over = is_over(limit.soft_bytes) && is_over_for > limit.soft_for;
        if is_over(limit.hard_bytes) || is_soft_over {
            warn!(client = id.0, pending, "client closed: it does not read its replies");
            self.node.env.counters.output_limit_closed += 1;
            self.node.front.disconnect(&mut self.keys, token);
        }
    }
}

/// `timeout` closes clients that neither wait for something nor belong to the cluster or to a proxy.
fn is_idle(session: &Session, silent_ms: u64, timeout: Duration) -> bool {
    if session.is_internal {
        return session.introduced.is_none() && silent_ms > STRANGER_MS_MAX;
    }
    let may_be_silent = session.is_proxied
        || session.blocked.is_some()
        || session.is_subscribed()
        || session.is_replica()
        || session.is_master
        || session.is_monitor;
    !timeout.is_zero() && !may_be_silent && u128::from(silent_ms) > timeout.as_millis()
}
