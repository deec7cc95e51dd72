//! What the proxy is told while it serves: routes, settings, its end. And what follows for its links and clients.

use std::mem;
use std::sync::Arc;

use acl::{Acl, User};
use base::routes::NodeRoute;
use net::Token;

use super::Worker;
use super::client::Client;
use super::link::{Link, LinkId, Purpose};
use crate::map::Map;

/// How long a node that is no master any more may answer what it was asked, ms. It says MOVED to what it has not carried out; one
/// that hangs says nothing.
pub(super) const RETIRE_MS: u64 = 1000;

impl Worker {
    /// Acts upon the newest view, if it is news.
    pub(super) fn take_over(&mut self) {
        let Some((version, view)) = self.shared.news(self.seen) else { return };
        let former = mem::replace(&mut self.view, view);
        self.seen = version;
        self.pause = self.view.pause.filter(|pause| pause.until_ms > self.now_ms);
        if self.pause.is_none() {
            self.wake_deferred();
        }
        if !Arc::ptr_eq(&former.settings, &self.view.settings) {
            self.net.set_keepalive(self.view.settings.keepalive);
            self.net.set_pace(self.view.settings.pace.clone());
            let tls = self.view.settings.tls.as_ref();
            if let Some(acceptor) = tls.and_then(|tls| tls.acceptor.as_ref()) {
                // Connections that are open go on as they began.
                self.net.set_tls(acceptor);
            }
            self.follow_users();
        }
        if !Arc::ptr_eq(&former.access, &self.view.access) {
            self.follow_access();
        }
        self.follow_replica_reads();
        // Routes without a shard help nobody: clients that are here go by those before.
        let has_shards = !self.view.routes.shards.is_empty();
        if has_shards && !Arc::ptr_eq(&former.routes, &self.view.routes) {
            self.map = Map::new(&self.view.routes);
            self.map_epoch += 1;
            self.has_new_masters = true;
            self.errands.hurry();
            let (links, map) = (&self.links, &self.map);
            let gone = self.profiles.rearrange(|id| {
                let place = map.place_of(links[id.0].shard)?;
                let is_second = links[id.0].purpose == Purpose::Moving;
                Some(if is_second { map.second_place(place) } else { place })
            });
            gone.into_iter().for_each(|id| self.retire(id));
            self.follow_channels();
            // Before the requests that are asked again: they came later.
            self.resume_unrouted();
        }
        if former.outlook.silent != self.view.outlook.silent {
            self.leave_silent_nodes();
        }
        self.look_after_endpoint();
    }

    /// Leaves nodes that are no masters any more, and asks again what was refused.
    pub(super) fn follow(&mut self) {
        if mem::take(&mut self.has_new_masters) {
            let is_elsewhere = |(id, link): (usize, &Link)| {
                let node = link.connection.as_ref().map(|connection| &connection.node);
                let is_left = node.is_some_and(|node| {
                    let facts = |node: &NodeRoute| (node.node, node.incarnation, node.address);
                    match link.purpose {
                        Purpose::Replica { node: id } => {
                            let route = self.map.replica(link.shard, id);
                            route.is_none_or(|route| facts(node) != facts(route))
                        }
                        _ => {
                            let master = self.map.master(link.shard);
                            master.is_some_and(|master| facts(node) != facts(master))
                        }
                    }
                });
                let is_gone = self.map.place_of(link.shard).is_none();
                (link.retired_ms.is_none() && (is_left || is_gone)).then_some(LinkId(id))
            };
            let left: Vec<LinkId> = self.links.iter().filter_map(is_elsewhere).collect();
            left.into_iter().for_each(|id| self.retire(id));
            // A shard that had no master may have one.
            self.links.iter_mut().for_each(|(_, link)| link.retry_ms = 0);
        }
        self.ask_again();
    }

    /// Uses a link no more for what is new.
    fn retire(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(id.0) else { return };
        match link.purpose {
            Purpose::Shared | Purpose::Moving | Purpose::Once { .. } | Purpose::Track { .. }
                if link.connection.is_none() =>
            {
                self.remove_link(id);
            }
            Purpose::Shared | Purpose::Moving | Purpose::Once { .. } | Purpose::Track { .. } => {
                link.retired_ms = Some(self.now_ms + RETIRE_MS);
                self.profiles.forget_link(link.profile, id);
                if let Purpose::Track { client } = link.purpose {
                    self.forget_cached(client);
                }
            }
            Purpose::Replica { .. } => self.leave_replica(id),
            Purpose::Watch { .. } | Purpose::Exec { .. } => self.break_watch(id),
            Purpose::Free => self.remove_link(id),
            Purpose::Listen { .. } | Purpose::Monitor { .. }
                if self.map.place_of(link.shard).is_some() =>
            {
                self.lose_link(id);
            }
            Purpose::Listen { .. } => self.hear_the_last(id),
            Purpose::Monitor { .. } => self.remove_link(id),
        }
    }

    /// Closes links that have done what they were left for.
    pub(super) fn end_retired(&mut self) {
        let now_ms = self.now_ms;
        let is_over = |(id, link): (usize, &Link)| {
            let until_ms = link.retired_ms?;
            (link.queue.is_empty() || until_ms <= now_ms).then_some(LinkId(id))
        };
        let over: Vec<LinkId> = self.links.iter().filter_map(is_over).collect();
        over.into_iter().for_each(|id| self.remove_link(id));
    }

    /// Users have changed: clients have the new rules of theirs. Those whose user is gone are closed, and those that listen to what
    /// they may not hear any more.
    fn follow_users(&mut self) {
        let acl = &self.view.settings.acl;
        let mut closed = Vec::new();
        for client in self.ends.clients_mut() {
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
        closed.into_iter().for_each(|token: Token| self.close_client(token));
    }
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
