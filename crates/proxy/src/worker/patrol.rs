//! What must happen although nobody asks for it, in slices.

use net::Token;

use super::client::Client;
use super::link::{Link, LinkId, Purpose};
use super::scripting::Search;
use super::{BEAT_MS, Worker};
use crate::settings::{OutputLimit, Settings};
use crate::shared::{Phase, Report};

/// Buffers of a client that was silent for this long are given back, ms.
const TRIM_AFTER_MS: u64 = 2000;
/// Who is leaving, and takes none of its last replies for this long, does not hear the rest, ms.
const LEAVING_MS_MAX: u64 = 60_000;
/// Links that were not used for this long are closed, ms.
const LINK_IDLE_MS: u64 = 60_000;
/// Clients looked at per beat, at least; all of them are seen once a second.
const CLIENTS_PER_BEAT_MIN: usize = 64;

/// CLIENT LIST shows the first bytes of the output, up to this many, as `obl`, and the rest as `omem`, which tools watch.
pub(super) const FIRST_BYTES: usize = 16 << 10;

/// How many of the unsent bytes `client-output-buffer-limit` counts: for a subscriber those that `omem` shows.
pub(super) fn counted_output(unsent: usize, is_subscribed: bool) -> u64 {
    if is_subscribed { unsent.saturating_sub(FIRST_BYTES) as u64 } else { unsent as u64 }
}

/// How much a client may leave unread.
pub(super) fn output_limit(settings: &Settings, client: &Client) -> OutputLimit {
    match () {
        () if !client.session.is_authenticated => OutputLimit::STRANGER,
        () if client.is_subscribed() => settings.messages,
        () => settings.replies,
    }
}

impl Worker {
    pub(super) fn patrol(&mut self) {
        self.look_after_unread();
        self.end_pause();
        if self.now_ms < self.next_beat_ms {
            return;
        }
        self.next_beat_ms = self.now_ms + BEAT_MS;
        self.look_after_endpoint();
        self.tell_refused();
        self.end_overdue_waits();
        self.end_long_waits();
        self.end_long_lookups();
        self.resume_unrouted();
        self.end_retired();
        self.end_idle_links();
        self.look_after_replicas();
        self.keep_listening();
        self.look_after_clients();
        if self.view.phase == Phase::Draining {
            self.drain();
        }
        let unfit = self.view.outlook.unfit.map(str::to_owned);
        if unfit.is_some() {
            self.let_clients_go();
        }
        let trouble =
            unfit.or_else(|| self.endpoint.trouble.clone().or_else(|| self.trouble.clone()));
        let paused = self.count_paused();
        self.shared.report(self.number, Report { listens: self.listens(), trouble, paused });
        self.shared.tell_counts(self.number, &self.counts);
    }

    fn end_idle_links(&mut self) {
        let now_ms = self.now_ms;
        let is_idle = |(id, link): (usize, &Link)| {
            let may_go = match link.purpose {
                Purpose::Shared | Purpose::Moving | Purpose::Free => true,
                Purpose::Track { client } => self.ends.client(client).is_none(),
                _ => false,
            };
            let is_unused = link.queue.is_empty() && now_ms - link.used_ms > LINK_IDLE_MS;
            (may_go && is_unused).then_some(LinkId(id))
        };
        let idle: Vec<LinkId> = self.links.iter().filter_map(is_idle).collect();
        idle.into_iter().for_each(|id| self.remove_link(id));
    }

    /// The beat's share of the clients: closes those that are idle, or do not read; gives memory of silent ones back.
    fn look_after_clients(&mut self) {
        let places = self.ends.places();
        let beats = usize::try_from(1000 / BEAT_MS).expect("few beats a second");
        for _ in 0..(places / beats).max(CLIENTS_PER_BEAT_MIN).min(places) {
            self.next_place = if self.next_place + 1 < places { self.next_place + 1 } else { 0 };
            if self.next_place == 0 {
                self.counts.end_walk();
            }
            let Some(client) = self.ends.client_at(self.next_place) else { continue };
            let (input, output) = self.net.buffer_bytes(client.token);
            let is_blocked = client.flow.is_blocked && client.replies.due() > 0;
            self.counts.walk((input + output + size_of::<Client>()) as u64, is_blocked);
            let token = client.token;
            let silent_ms = self.now_ms.saturating_sub(client.session.active_ms);
            if self.is_idle(client, silent_ms) || self.is_stuck(client) || self.is_slow(token) {
                self.close_client(token);
            } else if silent_ms >= TRIM_AFTER_MS {
                self.net.trim(token);
            }
        }
    }

    /// `timeout` closes clients that do not wait for something.
    fn is_idle(&self, client: &Client, silent_ms: u64) -> bool {
        let timeout = self.view.settings.timeout;
        let is_waiting =
            client.replies.due() > 0 || client.is_subscribed() || self.is_monitor(client);
        !timeout.is_zero() && !is_waiting && u128::from(silent_ms) > timeout.as_millis()
    }

    /// Whether a client that is leaving takes its last replies no more.
    fn is_stuck(&self, client: &Client) -> bool {
        client.flow.leaving_ms.is_some_and(|since| self.now_ms - since > LEAVING_MS_MAX)
    }

    /// Whether a client leaves more unread than `client-output-buffer-limit` says.
    pub(super) fn is_slow(&mut self, token: Token) -> bool {
        let unsent = self.net.output_pending(token);
        let Some(client) = self.ends.client_mut(token) else { return false };
        let pending = counted_output(unsent, client.is_subscribed());
        let OutputLimit { hard_bytes, soft_bytes, soft_ms } =
            output_limit(&self.view.settings, client);
        let is_over = |bound: u64| bound > 0 && pending > bound;
        if !is_over(soft_bytes) {
            client.flow.over_soft_limit_ms = None;
            return is_over(hard_bytes);
        }
        let since_ms = *client.flow.over_soft_limit_ms.get_or_insert(self.now_ms);
        is_over(hard_bytes) || self.now_ms - since_ms > soft_ms
    }

    /// Closes clients that wait for nothing: the proxy is to end.
    fn drain(&mut self) {
        let is_free = |client: &&Client| {
            client.replies.due() == 0
                && client.transaction.is_none()
                && client.flow.search == Search::None
                && client.links.is_empty()
                && self.net.input_length(client.token) == 0
        };
        let free: Vec<Token> =
            self.ends.clients().filter(is_free).map(|client| client.token).collect();
        free.into_iter().for_each(|token| self.dismiss(token));
    }
}
