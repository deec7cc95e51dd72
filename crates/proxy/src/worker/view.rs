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
    /// Acts upon the newest view, if it is news.
    pub(super) fn apply_view(&mut self) {
        let Some((version, view)) = self.relay.env.hub.news(self.view_version) else { return };
        let former = mem::replace(&mut self.relay.env.view, view);
        self.view_version = version;
        self.relay.env.pause =
            self.relay.env.view.pause.filter(|pause| pause.until_ms > self.relay.env.now_ms);
        if self.relay.env.pause.is_none() {
            self.wake_deferred();
        }
        if !Arc::ptr_eq(&former.settings, &self.relay.env.view.settings) {
            self.relay.net.set_keepalive(self.relay.env.view.settings.keepalive);
            self.relay.net.set_pace(self.relay.env.view.settings.pace.clone());
            let tls = self.relay.env.view.settings.tls.as_ref();
            if let Some(acceptor) = tls.and_then(|tls| tls.acceptor.as_ref()) {
                // Connections that are open go on as they began.
                self.relay.net.set_tls(acceptor);
            }
            apply_users(&mut self.relay);
        }
        if !Arc::ptr_eq(&former.access, &self.relay.env.view.access) {
            apply_access(&mut self.relay);
        }
        self.relay.apply_replica_settings();
        // Routes without a shard help nobody: clients that are here go by those before.
        let has_shards = !self.relay.env.view.routes.shards.is_empty();
        if has_shards && !Arc::ptr_eq(&former.routes, &self.relay.env.view.routes) {
            self.relay.router.set_routes(&self.relay.env.view.routes);
            self.relay.retries.hurry();
            let (links, map) = (&self.relay.links, &self.relay.router.map);
            let gone = self.relay.profiles.rearrange(|id| {
                let place = map.place_of(links[id].shard)?;
                let is_second = links[id].purpose == Purpose::Moving;
                Some(if is_second { map.second_place(place) } else { place })
            });
            gone.into_iter().for_each(|id| routes::retire(&mut self.relay, id));
            pubsub::move_subscriptions(&mut self.relay);
            // Before the requests that are asked again: they came later.
            self.relay.resume_unrouted();
        }
        if former.health.silent != self.relay.env.view.health.silent {
            routes::leave_silent_nodes(&mut self.relay);
        }
        self.endpoint.update(&mut self.relay.net, &self.relay.env);
    }

    /// Looks again at the clients that may have been held back.
    pub(super) fn wake_deferred(&mut self) {
        let held = self.relay.clients.iter().filter(|client| client.deferred.is_some());
        let held: Vec<Token> = held.map(|client| client.token).collect();
        if !held.is_empty() {
            // INFO counts them as blocked until the next beat has told otherwise.
            self.next_beat_ms = self.relay.env.now_ms;
        }
        held.into_iter().for_each(|token| self.relay.clients.list(token));
    }
}

/// The access rules are others: clients that are not allowed any more are closed.
fn apply_access(relay: &mut Relay) {
    let access = Arc::clone(&relay.env.view.access);
    relay.net.set_admission(Some(Arc::clone(&access)));
    let is_out = |client: &&Client| !access.allows(&client.peer);
    let out: Vec<Token> = relay.clients.iter().filter(is_out).map(|it| it.token).collect();
    out.into_iter().for_each(|token| relay.close_client(token));
}

/// Users have changed: clients have the new rules of theirs. Those whose user is gone are closed, and those that listen to what
/// they may not hear any more.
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

/// Whether a client may listen to everything that it listens to.
fn may_listen(client: &Client, acl: &Acl) -> bool {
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
