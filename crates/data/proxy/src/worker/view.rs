//! Applies a new view: routes, settings, access rules and pauses.

use std::mem;
use std::sync::Arc;

use acl::{Acl, User};
use net::Token;

use super::{Worker, routes};
use crate::client::Client;
use crate::commands::pubsub;
use crate::link::Purpose;
use crate::relay::Relay;

impl Worker {
    /// Applies the newest view, if it has changed.
    pub(super) fn apply_view(&mut self) {
        let Some((version, view)) = self.relay.env.hub.news(self.view_version) else { return };
        let former = mem::replace(&mut self.relay.env.view, view);
        self.view_version = version;
        self.relay.env.pause =
            self.relay.env.view.pause.filter(|pause| pause.until_ms > self.relay.env.now_ms);
        if self.relay.env.pause.is_none() {
            self.wake_deferred();
        }
        let relay = &mut self.relay;
        if !Arc::ptr_eq(&former.settings, &relay.env.view.settings) {
            relay.net.set_keepalive(relay.env.view.settings.keepalive);
            relay.net.set_pace(relay.env.view.settings.pace.clone());
            let tls = relay.env.view.settings.tls.as_ref();
            if let Some(acceptor) = tls.and_then(|tls| tls.acceptor.as_ref()) {
                // Open connections keep their TLS settings.
                relay.net.set_tls(acceptor);
            }
            apply_users(relay);
        }
        if !Arc::ptr_eq(&former.access, &relay.env.view.access) {
            apply_access(relay);
        }
        relay.apply_replica_settings();
        relay.hot_keys.apply_settings(&mut relay.net, &relay.env);
        // Routes without shards are ignored: connected clients keep using the previous routes.
        let has_shards = !relay.env.view.routes.shards.is_empty();
        if has_shards && !Arc::ptr_eq(&former.routes, &relay.env.view.routes) {
            relay.router.set_routes(&relay.env.view.routes);
            relay.retries.hurry();
            let (links, map) = (&relay.links, &relay.router.map);
            let gone = relay.profiles.rearrange(|id| {
                let place = map.place_of(links[id].shard)?;
                let is_second = links[id].purpose == Purpose::Moving;
                Some(if is_second { map.second_place(place) } else { place })
            });
            gone.into_iter().for_each(|id| routes::retire(relay, id));
            pubsub::move_subscriptions(relay);
            // These answers began before the waiting retries, so they are sent first.
            relay.resume_unrouted();
        }
        if former.grouping() != relay.env.view.grouping() {
            relay.set_grouping(relay.env.view.grouping());
        }
        relay.router.note_wanted(&relay.env.view.settings.keep_together);
        if former.health.silent != relay.env.view.health.silent {
            routes::leave_silent_nodes(relay);
        }
        self.endpoint.update(&mut relay.net, &relay.env);
    }

    /// Lists the clients that a pause may have held back.
    pub(super) fn wake_deferred(&mut self) {
        let held = self.relay.clients.iter().filter(|client| client.is_held());
        let held: Vec<Token> = held.map(|client| client.token).collect();
        if !held.is_empty() {
            // INFO counts these clients as blocked until the next beat reports otherwise.
            self.next_beat_ms = self.relay.env.now_ms;
        }
        held.into_iter().for_each(|token| self.relay.clients.list(token));
    }
}

/// Applies new access rules, and closes the clients that the rules no longer allow.
fn apply_access(relay: &mut Relay) {
    let access = Arc::clone(&relay.env.view.access);
    relay.net.set_admission(Some(Arc::clone(&access)));
    let is_out = |client: &&Client| !access.allows(&client.peer);
    let out: Vec<Token> = relay.clients.iter().filter(is_out).map(|it| it.token).collect();
    out.into_iter().for_each(|token| relay.close_client(token));
}

/// Gives each client the new rules of its user. Closes clients whose user is gone, or that are subscribed to a channel that is
/// now forbidden.
fn apply_users(relay: &mut Relay) {
    let acl = &relay.env.view.settings.acl;
    let mut closed = Vec::new();
    for client in relay.clients.iter_mut() {
        let session = &mut client.session;
        match acl.user(session.user.name()) {
            Some(user) => session.user = Arc::clone(user),
            None => {
                closed.push(client.token);
                continue;
            }
        }
        session.is_authenticated = session.has_logged_in || acl.is_open();
        if !may_listen(client, acl) {
            closed.push(client.token);
        }
    }
    closed.into_iter().for_each(|token: Token| relay.close_client(token));
}

/// Whether the client's user allows all of the client's subscriptions.
pub(super) fn may_listen(client: &Client, acl: &Acl) -> bool {
    let (Some(subscriptions), Some(user)) =
        (&client.subscriptions, acl.user(client.session.user.name()))
    else {
        return true;
    };
    let user: &User = user;
    let mut names = subscriptions.channels.iter().chain(&subscriptions.shard_channels);
    names.all(|name| user.allows_channel(name, false))
        && subscriptions.patterns.iter().all(|name| user.allows_channel(name, true))
}
