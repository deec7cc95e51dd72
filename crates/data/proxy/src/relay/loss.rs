//! Handles links that are lost or closed, and the requests that they held.
//!
//! Invariant: a blocked client (BRPOP) gets no error for a lost master, because the workers of job queues exit on errors.
//! The client goes on waiting, or loses its connection.

use net::Token;
use protocol::Verb;
use wire::resp::reply::ErrorReply;

use super::Relay;
use crate::link::profile::Key;
use crate::link::queue::{Due, Recipient};
use crate::link::{LinkId, PATIENCE_MS, Purpose, RETRY_MS};
use crate::pending::retries::Retry;

impl Relay {
    /// The connection of a link is gone. Requests that are safe to repeat are sent again. The others get an error that says
    /// that they may have run.
    pub(crate) fn lose_link(&mut self, id: LinkId) {
        let blocked = self.clients.blocked_on(&self.links[id]);
        let is_parked =
            blocked.is_some_and(|client| self.clients.is_parked(client, self.env.now_ms));
        let link = &mut self.links[id];
        let Some(connection) = &link.connection else { return };
        let token = connection.token;
        // If the node has not answered the greeting, the next attempt waits.
        link.retry_ms = if connection.greetings == 0 { 0 } else { self.env.now_ms + RETRY_MS };
        let (shard, purpose, is_retired) = (link.shard, link.purpose, link.retired_ms.is_some());
        let lost = link.lose_connection(self.env.now_ms, is_parked);
        self.net.close(token);
        self.links.remove_token(token);
        if !lost.is_empty() {
            blocked.into_iter().for_each(|client| self.hang_up(client));
            let text = format!("ERR {shard} was lost: the command may have been carried out");
            let error = ErrorReply::from(text);
            for due in lost {
                self.fail(due, &error);
            }
        }
        if is_retired {
            return self.remove_link(id);
        }
        match purpose {
            Purpose::Shared | Purpose::Moving => self.links.list_if_queued(id),
            Purpose::Replica { .. } => self.lose_replica(id),
            Purpose::Track { client } => {
                self.links.list_if_queued(id);
                self.invalidate_all(client);
            }
            Purpose::Once { .. } | Purpose::Locked => {
                self.links.list_if_queued(id);
                self.release_if_done(id);
            }
            Purpose::Watch { .. } | Purpose::Exec { .. } => self.break_watch(id),
            Purpose::Listen { client } => self.resubscribe(client, id),
            Purpose::Monitor { .. } => self.monitor_again(id),
            Purpose::Free => self.remove_link(id),
        }
        self.end_long_wait(id);
    }

    /// Ends a request that has failed because a master was lost.
    pub(super) fn fail(&mut self, due: Due, error: &ErrorReply) {
        self.disconnect_on_failure(due.to);
        self.deliver_error(due.to, due.replies, error);
    }

    /// Closes the client as a single server that fails would, if `proxy-disconnect-on-failure` is set.
    pub(crate) fn disconnect_on_failure(&mut self, to: Recipient) {
        if self.env.view.settings.disconnects_on_failure
            && let Some(client) = self.gathers.client_of(to)
        {
            self.hang_up(client);
        }
    }

    /// Closes a link for good. Requests that are safe to repeat become retries.
    pub(crate) fn remove_link(&mut self, id: LinkId) {
        // The link may be gone already: losing another link of the same client may have closed that client.
        let Some(mut link) = self.links.remove(id) else { return };
        self.profiles.forget_link(link.profile, id);
        if let Some(token) = link.connection.as_ref().map(|connection| connection.token) {
            self.net.close(token);
            self.links.remove_token(token);
        }
        if let Some(client) = link.purpose.client().and_then(|token| self.clients.get_mut(token)) {
            client.links.retain(|own| *own != id);
        }
        let blocked = self.clients.blocked_on(&link);
        let lost = link.lose_connection(
            self.env.now_ms,
            blocked.is_some_and(|it| self.clients.is_parked(it, self.env.now_ms)),
        );
        if let Some(client) = blocked.filter(|_| !lost.is_empty()) {
            self.hang_up(client);
        }
        let gone = ErrorReply::new("ERR the shard was left: the command may have been carried out");
        for due in lost {
            self.fail(due, &gone);
        }
        let (shard, dedicated_to) = (Some(link.shard), link.purpose.client());
        let owner = link.purpose.owner();
        let is_wanted = owner.is_none_or(|client| self.clients.get(client).is_some());
        for (due, request) in link.queue.take_all() {
            if matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. }) {
                // A retry on another link would deliver no messages. `move_subscriptions` subscribes at the new shard.
                self.deliver(due.to, &b"+OK\r\n".repeat(due.replies as usize));
                continue;
            }
            if !is_wanted {
                self.deliver_error(due.to, due.replies, &gone);
                continue;
            }
            let profile = self.profiles.share(link.profile);
            self.retry_later(Retry { profile, shard, dedicated_to, due, request });
        }
        link.waiting.into_iter().for_each(|token| self.clients.end_wait_for_link(token));
        self.profiles.release(link.profile);
        if let Purpose::Track { client } = link.purpose {
            self.invalidate_all(client);
        }
    }

    /// Fails the requests that have waited too long for a shard without a master.
    pub(crate) fn end_long_waits(&mut self) {
        self.links.to_send.clone().into_iter().for_each(|id| self.end_long_wait(id));
    }

    /// Fails the overdue requests of one link, unless it is gone or connected. Also resumes clients that wait for its queue.
    fn end_long_wait(&mut self, id: LinkId) {
        let Some(link) = self.links.get(id) else { return };
        // Subscribers and blocked clients wait for as long as they like.
        let may_wait = matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. });
        if may_wait || link.connection.is_some() || self.clients.blocked_on(link).is_some() {
            return;
        }
        let link = &mut self.links[id];
        let until_ms = self.env.now_ms.checked_sub(PATIENCE_MS);
        let overdue = until_ms.map_or_else(Vec::new, |until_ms| link.queue.take_old(until_ms));
        let shard = link.shard;
        for due in overdue {
            let text = format!(
                "CLUSTERDOWN {shard} has had no master for {} s: the command was not carried out",
                PATIENCE_MS / 1000
            );
            self.fail(due, &ErrorReply::from(text));
        }
        self.wake_waiting(id);
        self.release_if_done(id);
    }

    /// Queues the client's subscriptions for the link's next connection.
    fn resubscribe(&mut self, token: Token, id: LinkId) {
        let place = self.router.channel_map.place_of(self.links[id].shard);
        let client = self.clients.get_mut(token);
        let subscriptions = client.and_then(|client| client.subscriptions.as_mut());
        let subscriptions = subscriptions.filter(|subscriptions| !subscriptions.is_empty());
        let (Some(place), Some(subscriptions)) = (place, subscriptions) else {
            return self.remove_link(id);
        };
        // Drops the subscriptions that were queued for earlier connections.
        self.links[id].queue.drop_unawaited();
        let wanted = subscriptions.wanted_at(&self.router.channel_map, place);
        if let Some(former) = self.links[id].subscribed_in.map(|epoch| epoch.to_string()) {
            let mut words = vec![former.as_bytes()];
            for (scope, names) in &wanted {
                words.extend(names.iter().flat_map(|name| [scope.words()[0], &**name]));
            }
            self.send_verb(id, Verb::Rejoin, &words);
        }
        // An older node refuses REJOIN.
        for (scope, names) in wanted {
            let names: Vec<&[u8]> = names.iter().map(|name| &**name).collect();
            self.send_subscriptions(id, Recipient::Nobody, scope, true, &names);
        }
    }

    /// Queues MONITOR for the link's next connection.
    fn monitor_again(&mut self, id: LinkId) {
        if self.links[id].queue.is_empty() {
            self.send_monitor(id, Recipient::Nobody);
        }
    }

    /// Closes the links on which shards track the reads of a client.
    pub(crate) fn end_tracking(&mut self, keys: &[Key]) {
        for key in keys.iter().filter(|key| key.tracker.is_some()) {
            self.profiles.links_of(key).into_iter().for_each(|id| self.remove_link(id));
        }
    }
}
