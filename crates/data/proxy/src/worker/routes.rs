//! Retires links whose node has lost its role or is silent, and closes links that are no longer needed.

use std::mem;

use base::routes::NodeRoute;
use wire::resp::response::encode_command;

use crate::link::queue::Due;
use crate::link::{Link, LinkId, Purpose, RETIRE_MS};
use crate::relay::Relay;

/// Links that were not used for this long are closed, ms.
const LINK_IDLE_MS: u64 = 60_000;

/// Retires links to nodes that have lost their role, and sends the retries that are due.
pub(super) fn follow_masters(relay: &mut Relay) {
    if mem::take(&mut relay.router.has_new_masters) {
        let is_elsewhere = |(id, link): (LinkId, &Link)| {
            let node = link.connection.as_ref().map(|connection| &connection.node);
            let is_left = node.is_some_and(|node| {
                let facts = |node: &NodeRoute| (node.node, node.incarnation, node.address);
                match link.purpose {
                    Purpose::Replica { node: id } => {
                        let route = relay.router.map.replica(link.shard, id);
                        route.is_none_or(|route| facts(node) != facts(route))
                    }
                    _ => {
                        let master = relay.router.map.master(link.shard);
                        master.is_some_and(|master| facts(node) != facts(master))
                    }
                }
            });
            let is_gone = relay.router.map.place_of(link.shard).is_none();
            (link.retired_ms.is_none() && (is_left || is_gone)).then_some(id)
        };
        let left: Vec<LinkId> = relay.links.iter().filter_map(is_elsewhere).collect();
        left.into_iter().for_each(|id| retire(relay, id));
        // A shard that had no master may have a master now.
        relay.links.iter_mut().for_each(|(_, link)| link.retry_ms = 0);
    }
    relay.send_due_retries();
}

/// Stops sending new requests on this link.
pub(super) fn retire(relay: &mut Relay, id: LinkId) {
    let Some(link) = relay.links.get_mut(id) else { return };
    match link.purpose {
        Purpose::Shared
        | Purpose::Moving
        | Purpose::Locked
        | Purpose::Once { .. }
        | Purpose::Track { .. }
            if link.connection.is_none() =>
        {
            relay.remove_link(id);
        }
        Purpose::Shared
        | Purpose::Moving
        | Purpose::Locked
        | Purpose::Once { .. }
        | Purpose::Track { .. } => {
            link.retired_ms = Some(relay.env.now_ms + RETIRE_MS);
            relay.profiles.forget_link(link.profile, id);
            if let Purpose::Track { client } = link.purpose {
                relay.invalidate_all(client);
            }
        }
        Purpose::Replica { .. } => relay.leave_replica(id),
        Purpose::Watch { .. } | Purpose::Exec { .. } => relay.break_watch(id),
        Purpose::Free => relay.remove_link(id),
        Purpose::Listen { .. } if relay.router.map.place_of(link.shard).is_some() => {
            // A master that steps down closes the connection after its last message.
            if link.connection.is_some() {
                link.drains_until_ms.get_or_insert(relay.env.now_ms + RETIRE_MS);
            }
        }
        Purpose::Monitor { .. } if relay.router.map.place_of(link.shard).is_some() => {
            relay.lose_link(id);
        }
        Purpose::Listen { .. } => drain_subscriptions(relay, id),
        Purpose::Monitor { .. } => relay.remove_link(id),
    }
}

/// The shard of a subscriber's link is gone, but published messages may be on their way. They arrive before the reply to one
/// more PING, and then the link is closed.
fn drain_subscriptions(relay: &mut Relay, id: LinkId) {
    let link = &mut relay.links[id];
    if link.connection.is_none() {
        return relay.remove_link(id);
    }
    link.retired_ms = Some(relay.env.now_ms + RETIRE_MS);
    let mut request = Vec::new();
    encode_command(&mut request, &[b"PING"]);
    relay.push(id, Due::own(request.len(), relay.env.now_ms), &request);
}

/// Closes retired links that have no unanswered requests, or whose time is over.
pub(super) fn end_retired(relay: &mut Relay) {
    let now_ms = relay.env.now_ms;
    let is_over = |(id, link): (LinkId, &Link)| {
        let until_ms = link.retired_ms?;
        (link.queue.is_empty() || until_ms <= now_ms).then_some(id)
    };
    let over: Vec<LinkId> = relay.links.iter().filter_map(is_over).collect();
    over.into_iter().for_each(|id| relay.remove_link(id));
    let is_drained = |(id, link): (LinkId, &Link)| (link.drains_until_ms? <= now_ms).then_some(id);
    for id in Vec::from_iter(relay.links.iter().filter_map(is_drained)) {
        if relay.links.get(id).is_some() {
            relay.lose_link(id);
        }
    }
}

pub(super) fn end_idle_links(relay: &mut Relay) {
    let now_ms = relay.env.now_ms;
    let is_idle = |(id, link): (LinkId, &Link)| {
        let may_go = match link.purpose {
            Purpose::Shared | Purpose::Moving | Purpose::Free => true,
            Purpose::Track { client } => relay.clients.get(client).is_none(),
            _ => false,
        };
        let is_unused = link.queue.is_empty() && now_ms - link.used_ms > LINK_IDLE_MS;
        (may_go && is_unused).then_some(id)
    };
    let idle: Vec<LinkId> = relay.links.iter().filter_map(is_idle).collect();
    idle.into_iter().for_each(|id| relay.remove_link(id));
}

/// Closes the connections to silent nodes. Their requests are then treated as if the shard had no master.
pub(super) fn leave_silent_nodes(relay: &mut Relay) {
    let ids: Vec<LinkId> = relay.links.iter().map(|(id, _)| id).collect();
    for id in ids {
        let connection = relay.links.get(id).and_then(|link| link.connection.as_ref());
        if connection.is_some_and(|connection| relay.env.is_silent(connection.node.node)) {
            relay.lose_link(id);
        }
    }
}
