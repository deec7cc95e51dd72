//! Subscriptions. A client has a dedicated link to each shard that publishes for one of its subscriptions.
//!
//! ```text
//!   SUBSCRIBE a b        a: the shard of its hash, where PUBLISH goes too
//!   SSUBSCRIBE a         the same
//!   PSUBSCRIBE x*        all shards: a message is published in one of them
//!   SUBSCRIBE __key...   all shards: each publishes the events of its own keys
//! ```
//!
//! The links use RESP3, where messages differ from replies. The client gets the messages in its own protocol.
//!
//! After a slot has moved, its former shard publishes no more messages. Earlier messages arrive on that shard's link before the
//! reply to UNSUBSCRIBE. The new shard keeps its messages from the move on, and the proxy fetches them with `POLLUX MISSED`.
//! So each message arrives once, whenever this proxy learns of the move.
//! After a change of the master, `POLLUX REJOIN` does the same.
//!
//! Invariants
//! - A subscription is confirmed when every shard that it needs has confirmed it. None of its messages arrives earlier.
//! - The end of a subscription is confirmed when no shard counts the client as a listener any more.
//! - Subscriptions are renewed when a link is lost, and made at the new shard when slots have moved.

use std::mem;

use base::ShardId;
use catalog::CommandSpec;
use net::Token;
use protocol::Verb;
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::client::subscriptions::Scope;
use crate::link::queue::{Due, Recipient};
use crate::link::{Link, LinkId, Purpose};
use crate::map::Map;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::relay::Relay;
use crate::request::Request;
use crate::saved::Placement;

/// SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE.
pub(super) fn subscribe(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let scope = Scope::of(spec.name);
    let Some(client) = relay.clients.get_mut(token) else { return };
    let protocol = client.session.protocol;
    let subscriptions = client.subscriptions.get_or_insert_default();
    subscriptions.is_confirming = true;
    let (mut text, mut news) = (Vec::new(), Vec::new());
    for name in request.args.iter_from(1) {
        if subscriptions.names_mut(scope).insert(name.into()) {
            news.push(name);
        }
        confirm(&mut text, protocol, spec.name, Some(name), subscriptions.count(scope));
    }
    change_subscriptions(relay, token, true, &[(scope, news)], text);
}

/// UNSUBSCRIBE, PUNSUBSCRIBE, SUNSUBSCRIBE.
pub(super) fn unsubscribe(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let scope = Scope::of(spec.name);
    let Some(client) = relay.clients.get_mut(token) else { return };
    let protocol = client.session.protocol;
    let subscriptions = client.subscriptions.get_or_insert_default();
    let names: Vec<Box<[u8]>> = match request.args.len() {
        1 => subscriptions.names(scope).iter().cloned().collect(),
        _ => request.args.iter_from(1).map(Box::from).collect(),
    };
    let (mut text, mut gone) = (Vec::new(), Vec::new());
    for name in &names {
        if subscriptions.names_mut(scope).remove(name) {
            gone.push(&**name);
        }
        confirm(&mut text, protocol, spec.name, Some(name), subscriptions.count(scope));
    }
    if names.is_empty() {
        confirm(&mut text, protocol, spec.name, None, subscriptions.count(scope));
    }
    if subscriptions.is_empty() {
        close_listening(relay, token, Link::is_ungreeted);
    }
    change_subscriptions(relay, token, false, &[(scope, gone)], text);
}

/// Unsubscribes a client from everything, and sends the client no confirmation. `request` runs once the shards have confirmed.
pub(super) fn unsubscribe_before(relay: &mut Relay, token: Token, request: &Request<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let Some(subscriptions) = client.subscriptions.as_mut() else { return };
    let ended = Scope::ALL.map(|scope| (scope, mem::take(subscriptions.names_mut(scope))));
    client.deferred = Some(request.bytes.to_vec());
    let names = ended
        .each_ref()
        .map(|(scope, names)| (*scope, names.iter().map(|name| &**name).collect::<Vec<&[u8]>>()));
    close_listening(relay, token, Link::is_ungreeted);
    change_subscriptions(relay, token, false, &names, Vec::new());
    relay.clients.list(token);
}

/// Closes the client's subscription links that `is_meant` accepts.
fn close_listening(relay: &mut Relay, token: Token, is_meant: fn(&Link) -> bool) {
    let Some(client) = relay.clients.get(token) else { return };
    for id in client.links.clone() {
        let link = &relay.links[id];
        if matches!(link.purpose, Purpose::Listen { .. }) && is_meant(link) {
            relay.remove_link(id);
        }
    }
}

/// Begins or ends subscriptions at the shards. The client gets `text` when all shards have confirmed.
fn change_subscriptions(
    relay: &mut Relay,
    token: Token,
    begins: bool,
    names: &[(Scope, Vec<&[u8]>)],
    text: Vec<u8>,
) {
    let mut parts: Vec<(usize, Scope, Vec<&[u8]>)> = Vec::new();
    for place in 0..relay.router.channel_map.shards().len() {
        // Without a link there is no subscription to end.
        if !begins && listening_link(relay, token, place).is_none() {
            continue;
        }
        for (scope, names) in names {
            let is_here = |name: &&[u8]| scope.is_at(name, &relay.router.channel_map, place);
            let here: Vec<&[u8]> = names.iter().copied().filter(is_here).collect();
            if !here.is_empty() {
                parts.push((place, *scope, here));
            }
        }
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    // Confirmations are sent even if the client has switched replies off.
    let to = match client.begin() {
        Recipient::Client { token, number, begun, .. } => {
            Recipient::Client { token, number, is_silent: false, begun }
        }
        other => other,
    };
    if parts.is_empty() {
        relay.deliver(to, &text);
        return end_confirming(relay, token);
    }
    let profile = relay.profiles.share(client.profile);
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let answer = Answer { to, profile, options, plan: Plan::Fixed(text) };
    let gather = relay.gathers.insert(answer, parts.len());
    for (part, (place, scope, names)) in parts.into_iter().enumerate() {
        if let Some(link) = listen_at(relay, token, place) {
            let to = Recipient::Part { gather, part };
            relay.send_subscriptions(link, to, scope, begins, &names);
        }
    }
}

/// The client's subscription link to the shard at `place`, if there is such a link.
fn listening_link(relay: &Relay, token: Token, place: usize) -> Option<LinkId> {
    let shard = relay.router.channel_map.shards()[place].shard;
    let is_it = |id: &&LinkId| {
        let link = &relay.links[**id];
        let is_of_client = matches!(link.purpose, Purpose::Listen { .. });
        link.shard == shard && is_of_client && link.retired_ms.is_none()
    };
    relay.clients.get(token)?.links.iter().find(is_it).copied()
}

/// The client's subscription link to the shard at `place`. Opens the link if needed.
fn listen_at(relay: &mut Relay, token: Token, place: usize) -> Option<LinkId> {
    if let Some(id) = listening_link(relay, token, place) {
        return Some(id);
    }
    let shard = relay.router.channel_map.shards()[place].shard;
    let client = relay.clients.get(token)?;
    let profile = relay.profiles.hold(client.session.user.name(), 0, Protocol::Resp3);
    let id = relay.open_link(shard, profile, Purpose::Listen { client: token });
    relay.profiles.release(profile);
    relay.clients.get_mut(token)?.links.push(id);
    Some(id)
}

/// Makes the shards keep the client's messages for the next proxy. Earlier messages arrive before the replies.
pub(crate) fn park(relay: &mut Relay, token: Token) -> Option<()> {
    let subscriptions = relay.clients.get_mut(token)?.subscriptions.as_mut()?;
    subscriptions.parked = Some(subscriptions.placement(&relay.router.channel_map));
    // A link without subscriptions may still bring the last messages of a channel that has moved.
    let mut links = relay.clients.get(token)?.links.clone();
    links.retain(|id| matches!(relay.links[*id].purpose, Purpose::Listen { .. }));
    send_to_all(relay, token, Verb::Park, &links)
}

/// Subscribes a client that comes from another proxy, and fetches the messages that the shards have kept.
pub(super) fn resume(relay: &mut Relay, token: Token, parked: &Placement) -> Option<()> {
    let (mut links, mut mute) = (Vec::new(), Vec::new());
    // Until RESUME, a message on the new link would be a second copy.
    Verb::Park.encode(&mut mute, &[]);
    for (shard, _) in parked {
        let place = relay.router.channel_map.place_of(*shard)?;
        let link = listen_at(relay, token, place)?;
        relay.push(link, Due::own(mute.len(), relay.env.now_ms), &mute);
        let subscriptions = relay.clients.get(token)?.subscriptions.as_ref()?;
        for (scope, names) in subscriptions.wanted_at(&relay.router.channel_map, place) {
            let names: Vec<&[u8]> = names.iter().map(|name| &**name).collect();
            relay.send_subscriptions(link, Recipient::Nobody, scope, true, &names);
        }
        links.push(link);
    }
    send_to_all(relay, token, Verb::Resume, &links)
}

/// Sends a verb with the client's id on each link. The client waits for the replies, and is closed after an error.
fn send_to_all(relay: &mut Relay, token: Token, verb: Verb, links: &[LinkId]) -> Option<()> {
    let client = relay.clients.get_mut(token).filter(|_| !links.is_empty())?;
    let mut request = Vec::new();
    verb.encode(&mut request, &[client.id.to_string().as_bytes()]);
    client.flow.read_us = relay.env.now_us;
    let (to, profile) = (client.begin_silent(), relay.profiles.share(client.profile));
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let gather =
        relay.gathers.insert(Answer { to, profile, options, plan: Plan::OkOrClose }, links.len());
    for (part, link) in links.iter().enumerate() {
        let due = Due {
            to: Recipient::Part { gather, part },
            ..Due::own(request.len(), relay.env.now_ms)
        };
        relay.push(*link, due, &request);
    }
    Some(())
}

/// After slots have moved, moves each subscription to the shard that publishes its messages now.
pub(crate) fn move_subscriptions(relay: &mut Relay) {
    let former = mem::replace(&mut relay.router.channel_map, relay.router.map.clone());
    let listeners: Vec<Token> = relay
        .clients
        .iter()
        .filter(|client| client.is_subscribed())
        .map(|client| client.token)
        .collect();
    for token in listeners {
        for place in 0..relay.router.channel_map.shards().len() {
            let shard = relay.router.channel_map.shards()[place].shard;
            move_names(relay, token, shard, place, former.place_of(shard), &former);
        }
    }
}

fn move_names(
    relay: &mut Relay,
    token: Token,
    shard: ShardId,
    place: usize,
    former_place: Option<usize>,
    former: &Map,
) {
    let client = relay.clients.get_mut(token);
    let Some(subscriptions) = client.and_then(|client| client.subscriptions.as_mut()) else {
        return;
    };
    let mut changes = Vec::new();
    for scope in Scope::ALL {
        for name in subscriptions.names(scope).iter() {
            let is_here = scope.is_at(name, &relay.router.channel_map, place);
            let was_here = former_place.is_some_and(|at| scope.is_at(name, former, at));
            if is_here != was_here {
                changes.push((scope, is_here, name.clone()));
            }
        }
    }
    if changes.is_empty() {
        return;
    }
    tracing::debug!(%shard, count = changes.len(), "subscriptions follow their slots");
    let Some(link) = listen_at(relay, token, place) else { return };
    for (scope, begins, name) in changes {
        relay.send_subscriptions(link, Recipient::Follower, scope, begins, &[&name]);
    }
}

/// All requests of the client are answered, so the held messages are sent. If no subscription is left, the client's links are
/// closed.
pub(crate) fn end_confirming(relay: &mut Relay, token: Token) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let Some(subscriptions) = &mut client.subscriptions else { return };
    if subscriptions.is_empty() {
        client.subscriptions = None;
        close_listening(relay, token, |_| true);
    } else if mem::take(&mut subscriptions.is_confirming) {
        let held = mem::take(&mut subscriptions.held);
        relay.push_message(token, &[&held]);
    }
}

fn confirm(
    out: &mut Vec<u8>,
    protocol: Protocol,
    command: &str,
    name: Option<&[u8]>,
    count: usize,
) {
    let mut reply = ReplyWriter::new(out, protocol);
    reply.push(3);
    reply.bulk(command.as_bytes());
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.count(count);
}
