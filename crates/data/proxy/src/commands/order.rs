//! Keeps the order of a connection's commands across shards (`proxy-order`).
//!
//! A link keeps the order of its requests, so a command waits only if earlier commands are in flight on other links.
//!
//! ```text
//!   SET job ---> shard 0 --reply--> RPUSH queue --> shard 1
//!   PUBLISH a -> shard 0 --reply--> POLLUX DELIVERED --> shard 0 --reply--> PUBLISH b --> shard 1
//! ```
//!
//! The reply to PUBLISH is not enough, because a subscriber's proxy may read its links to the two shards in any order.
//!
//! With `data-first`, a push that must wait joins the client's batch, and the pipeline goes on:
//!
//! ```text
//!   SET a, ZADD x, SET b, ZADD y, EXPIRE y      first round: SET a, SET b      second round: ZADD x, ZADD y, EXPIRE y
//! ```
//!
//! Invariants
//! - Only plain reads and writes on other keys overtake a batch.
//! - A batch grows only during one pass over the client's input. So its keys keep their slots, and later input cannot delay it.

use std::sync::atomic::Ordering;

use base::Slot;
use catalog::CommandSpec;
use net::Token;
use protocol::Verb;
use protocol::proxied::ANSWER_MS;

use crate::client::batch::{Batch, Overlap};
use crate::client::{Client, Inquiry};
use crate::link::queue::Due;
use crate::relay::Relay;
use crate::request::Request;
use crate::routing::dispatch::{Dispatch, Keys, takes_one_round};
use crate::routing::impact::Impact;
use crate::routing::{Reach, Router};
use crate::settings::Order;

/// Whether a command on one slot may be sent now. If not, the command is deferred, or joins the batch.
#[inline]
pub(super) fn may_send_to(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    slot: Slot,
    request: &Request<'_>,
) -> bool {
    let (impact, order) = (relay.router.dispatch.impact(spec), relay.env.view.settings.order);
    if !impact.is_ordered(order) {
        return true;
    }
    if may_follow(relay, token, impact, Some(slot)) {
        return impact != Impact::Message || may_publish(relay, token, slot, request);
    }
    if impact == Impact::Push && order == Order::DataFirst {
        add_to_batch(relay, token, spec, (slot, request.args.key(1)), request);
        return false;
    }
    if impact == Impact::Push
        && relay.clients.get(token).is_some_and(|it| it.flow.ordered != it.flow.written)
    {
        // Another push is in flight, so a batch would have saved this round trip.
        relay.env.hub.order_waits.fetch_add(1, Ordering::Relaxed);
    }
    defer(relay, token, request);
    false
}

/// Like [`may_send_to`], for any other command.
pub(super) fn may_send(
    relay: &mut Relay,
    token: Token,
    spec: &CommandSpec,
    request: &Request<'_>,
) -> bool {
    let (impact, order) = (relay.router.dispatch.impact(spec), relay.env.view.settings.order);
    if !impact.is_ordered(order) {
        return true;
    }
    let (impact, keys) = match spec.name {
        "exec" => of_transaction(relay, token),
        _ => (impact, Keys::of(spec, &request.args, &relay.router.map)),
    };
    let slot = if let Keys::OneSlot(slot) = keys { Some(slot) } else { None };
    let may_send = !impact.is_ordered(order) || may_follow(relay, token, impact, slot);
    if !may_send {
        defer(relay, token, request);
    }
    may_send
}

/// The strongest impact among the queued commands, and where their keys are.
fn of_transaction(relay: &Relay, token: Token) -> (Impact, Keys) {
    let transaction = relay.clients.get(token).and_then(|client| client.transaction.as_ref());
    let (mut strongest, mut keys) = (Impact::None, Keys::None);
    for queued in transaction.iter().flat_map(|transaction| &transaction.queue) {
        let impact = relay.router.dispatch.impact(queued.spec);
        if impact != Impact::None {
            // A transaction may write data besides its pushes.
            strongest = strongest.max(if impact == Impact::Push { Impact::Wakeup } else { impact });
            keys = queued.slot.map_or(Keys::Scattered, |slot| keys.with(slot, &relay.router.map));
        }
    }
    (strongest, keys)
}

/// Adds a command to the client's commands in flight, unless the command must wait. Without a `slot`, the command may reach any
/// shard.
#[inline]
fn may_follow(relay: &mut Relay, token: Token, impact: Impact, slot: Option<Slot>) -> bool {
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let (flow, order) = (&mut client.flow, relay.env.view.settings.order);
    if client.replies.due() == 0 {
        (flow.ordered, flow.written) = (Keys::None, Keys::None);
    }
    let (ordered, overtakes_any) = join(&relay.router, flow.ordered, flow.reach, slot);
    let (written, overtakes_write) = match flow.written == flow.ordered {
        true => (ordered, overtakes_any),
        false => join(&relay.router, flow.written, flow.reach, slot),
    };
    let must_wait = match (order, impact) {
        (Order::DataFirst, Impact::Push) => overtakes_write,
        _ => overtakes_any && (impact >= Impact::Push || order == Order::Full),
    };
    if !must_wait {
        flow.ordered = ordered;
        if impact != Impact::Push {
            flow.written = written;
        }
    }
    !must_wait
}

/// Where the `earlier` commands and a command on `slot` are together, and whether that command could overtake them.
#[inline]
fn join(router: &Router, earlier: Keys, reach: Option<Reach>, slot: Option<Slot>) -> (Keys, bool) {
    let map = &router.map;
    let mut joined = slot.map_or(Keys::Scattered, |slot| earlier.with(slot, map));
    let mut could_overtake = joined == Keys::Scattered && earlier != Keys::None;
    if map.is_changing() && matches!(joined, Keys::OneShard(_)) {
        // A command on a moving slot takes the shard's second link, as scripts do, and may be refused and run later.
        let follows_moving = matches!(earlier, Keys::OneSlot(slot) if map.is_moving(slot));
        if follows_moving || slot.is_some_and(|slot| map.is_moving(slot)) {
            could_overtake = follows_moving || reach != Some(Reach::All);
            joined = Keys::Scattered;
        }
    }
    (joined, could_overtake || router.is_regrouping && earlier != Keys::None)
}

fn defer(relay: &mut Relay, token: Token, request: &Request<'_>) {
    if let Some(client) = relay.clients.get_mut(token) {
        client.deferred = Some(request.bytes.to_vec());
    }
}

/// Adds a request to the client's batch, or else defers the request.
fn add_to_batch(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    (slot, key): (Slot, &[u8]),
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get(token) else { return };
    // A tracking client may change its profile with any request.
    if !client.is_plain()
        || !Batch::has_room(client.flow.batch.as_deref(), key.len() + request.bytes.len())
    {
        return defer(relay, token, request);
    }
    let begun = relay.clients.begin_request(token, spec, request.bytes, relay.env.now_ms);
    if let (Some((_, due)), Some(client)) = (begun, relay.clients.get_mut(token)) {
        client.flow.batch.get_or_insert_default().push(spec, due, (slot, key), request.bytes);
        // The next reply puts the client back on the ready list.
        client.flow.is_stopped = true;
    }
}

/// Whether a command may overtake the client's batch. If not, the command joins the batch, or is deferred.
pub(super) fn may_overtake_batch(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) -> bool {
    let client = relay.clients.get(token);
    let Some(batch) = client.and_then(|client| client.flow.batch.as_ref()) else { return true };
    let (Router { map, dispatch, .. }, args) = (&relay.router, &request.args);
    match (dispatch.of(spec), dispatch.impact(spec)) {
        (Dispatch::Key(at), impact @ (Impact::Read | Impact::Write | Impact::Push)) => {
            let key = args.key(usize::from(at));
            let slot = map.slot_of(key);
            match (impact != Impact::Push).then(|| batch.overlap(slot, key)) {
                Some(Overlap::None) => return true,
                // In the batch, a write would not precede the later pushes.
                Some(Overlap::Tag) => {}
                Some(Overlap::Key) | None => {
                    add_to_batch(relay, token, spec, (slot, key), request);
                    return false;
                }
            }
        }
        (Dispatch::Split, Impact::Read | Impact::Write) if takes_one_round(spec) => {
            let mut is_apart = !spec.keys.is_empty();
            let found = catalog::keys(spec, args, |at, _| {
                is_apart &= batch.overlap(map.slot_of(args.key(at)), args.key(at)) == Overlap::None;
            });
            if found.is_ok() && is_apart {
                return true;
            }
        }
        _ => {}
    }
    defer(relay, token, request);
    false
}

/// Sends the client's batch if all other requests are answered, and no CLIENT PAUSE is in force. Returns `false` while a batch waits.
#[inline]
pub(crate) fn send_batch(relay: &mut Relay, token: Token) -> bool {
    let Some(Client { flow, replies, profile, .. }) = relay.clients.get_mut(token) else {
        return false;
    };
    // A mute client was cut off after a failed write.
    let is_due = |batch: &mut Box<Batch>| {
        replies.unanswered() == batch.count() && !flow.is_mute && relay.env.pause.is_none()
    };
    let Some(batch) = flow.batch.take_if(is_due) else { return flow.batch.is_none() };
    (flow.ordered, flow.written) = (Keys::Scattered, Keys::None);
    let profile = *profile;
    for (spec, due, key, request) in batch.requests() {
        let (slot, due) =
            (relay.router.map.slot_of(key), Due { since_ms: relay.env.now_ms, ..due });
        match relay.router.map.owner(slot) {
            Some(place) => {
                let place = relay.router.place_on(place, spec, Some(slot));
                relay.send_to_shard(profile, place, due, request);
            }
            None => relay.postpone(profile, None, due, request),
        }
    }
    true
}

/// Defers a message until the subscribers' proxies have read the client's earlier messages from another shard.
fn may_publish(relay: &mut Relay, token: Token, slot: Slot, request: &Request<'_>) -> bool {
    let Some(client) = relay.clients.get_mut(token) else { return false };
    client.flow.inquiry = Inquiry::None;
    let (router, now_ms) = (&relay.router, relay.env.now_ms);
    let elsewhere =
        client.flow.unconfirmed.take_if(|(shard, _)| router.owner_id(slot) != Some(*shard));
    let Some((shard, published_ms)) = elsewhere else { return true };
    let is_worth_asking = now_ms - published_ms <= ANSWER_MS && router.map.master(shard).is_some();
    let Some(place) = router.map.place_of(shard).filter(|_| is_worth_asking) else { return true };
    let (profile, to) = (client.profile, client.inquire(request.bytes));
    let mut question = Vec::new();
    Verb::Delivered.encode(&mut question, &[]);
    let due = Due { to, ..Due::own(question.len(), now_ms) };
    relay.send_dedicated(token, profile, place, due, &question);
    false
}
