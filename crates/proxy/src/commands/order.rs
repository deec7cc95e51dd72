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

use base::Slot;
use catalog::CommandSpec;
use net::Token;
use protocol::Verb;
use protocol::proxied::ANSWER_MS;

use crate::client::Inquiry;
use crate::link::queue::Due;
use crate::relay::Relay;
use crate::request::Request;
use crate::routing::Reach;
use crate::routing::dispatch::Keys;
use crate::routing::impact::Impact;
use crate::settings::Order;

/// Whether a command on one slot may be sent now. If not, the command is deferred.
#[inline]
pub(super) fn may_send_to(
    relay: &mut Relay,
    token: Token,
    spec: &CommandSpec,
    slot: Slot,
    request: &Request<'_>,
) -> bool {
    let impact = relay.router.dispatch.impact(spec);
    !impact.is_ordered(relay.env.view.settings.order)
        || may_follow(relay, token, impact, Some(slot), request)
            && (impact != Impact::Message || may_publish(relay, token, slot, request))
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
    !impact.is_ordered(order) || may_follow(relay, token, impact, slot, request)
}

/// The strongest impact among the queued commands, and where their keys are.
fn of_transaction(relay: &Relay, token: Token) -> (Impact, Keys) {
    let transaction = relay.clients.get(token).and_then(|client| client.transaction.as_ref());
    let (mut strongest, mut keys) = (Impact::None, Keys::None);
    for queued in transaction.iter().flat_map(|transaction| &transaction.queue) {
        let impact = relay.router.dispatch.impact(queued.spec);
        if impact != Impact::None {
            strongest = strongest.max(impact);
            keys = queued.slot.map_or(Keys::Scattered, |slot| keys.with(slot, &relay.router.map));
        }
    }
    (strongest, keys)
}

/// Adds a command to the client's commands in flight, or defers the command. Without a `slot`, the command may reach any shard.
#[inline]
fn may_follow(
    relay: &mut Relay,
    token: Token,
    impact: Impact,
    slot: Option<Slot>,
    request: &Request<'_>,
) -> bool {
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let map = &relay.router.map;
    let earlier = if client.replies.due() == 0 { Keys::None } else { client.flow.ordered };
    let mut joined = slot.map_or(Keys::Scattered, |slot| earlier.with(slot, map));
    let mut could_overtake = joined == Keys::Scattered && earlier != Keys::None;
    if map.is_changing() && matches!(joined, Keys::OneShard(_)) {
        // A command on a moving slot takes the shard's second link, as scripts do, and may be refused and run later.
        let follows_moving = matches!(earlier, Keys::OneSlot(slot) if map.is_moving(slot));
        if follows_moving || slot.is_some_and(|slot| map.is_moving(slot)) {
            could_overtake = follows_moving || client.flow.reach != Some(Reach::All);
            joined = Keys::Scattered;
        }
    }
    could_overtake |= relay.router.is_regrouping && earlier != Keys::None;
    let must_wait = could_overtake
        && (impact >= Impact::Wakeup || relay.env.view.settings.order == Order::Full);
    if must_wait {
        client.deferred = Some(request.bytes.to_vec());
    } else {
        client.flow.ordered = joined;
    }
    !must_wait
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
