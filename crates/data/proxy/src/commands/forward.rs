//! Forwards a request to one shard or to several shards.

use base::Slot;
use catalog::CommandSpec;
use net::Token;

use super::denials;
use crate::pending::gathers::PartOptions;
use crate::relay::Relay;
use crate::relay::send::QUEUE_BYTES_MAX;
use crate::request::{Request, may_wait};
use crate::routing::dispatch::{may_take_long, only_reads, takes_one_round};

/// Forwards a request to the shard that serves the slot, or keeps the request until a shard does.
#[inline]
pub(super) fn to_owner(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    slot: Slot,
    request: &[u8],
) {
    match relay.router.map.owner(slot) {
        Some(place) if relay.router.map.is_changing() => {
            let place = relay.router.place_on(place, spec, Some(slot));
            to_shard(relay, token, spec, place, request);
        }
        Some(place) => to_shard(relay, token, spec, place, request),
        None => {
            let Some((profile, due)) =
                relay.clients.begin_request(token, spec, request, relay.env.now_ms)
            else {
                return;
            };
            relay.postpone(profile, None, due, request);
        }
    }
}

pub(super) fn to_any(relay: &mut Relay, token: Token, spec: &'static CommandSpec, request: &[u8]) {
    let place = relay.router.map.any();
    if !may_take_long(spec) {
        let place = relay.router.place_on(place, spec, None);
        return to_shard(relay, token, spec, place, request);
    }
    if let Some((profile, due)) =
        relay.clients.begin_request(token, spec, request, relay.env.now_ms)
    {
        relay.send_dedicated(token, profile, place, due, request);
    }
}

/// Forwards a request to the shard at `place`.
#[inline]
pub(super) fn to_shard(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    place: usize,
    request: &[u8],
) {
    let Some((profile, due)) = relay.clients.begin_request(token, spec, request, relay.env.now_ms)
    else {
        return;
    };
    let link = match relay.replicas.may_answer(spec) {
        true => relay.send_read(token, profile, place, due, request),
        false => relay.send_to_shard(profile, place, due, request),
    };
    if relay.links[link].queue.length() > QUEUE_BYTES_MAX {
        relay.await_link(token, link);
    }
}

/// Splits a request, and forwards the parts.
pub(super) fn to_several(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    // Each shard would check only its own part, so some parts of a forbidden command could run.
    if let Err(denial) = client.session.check(spec, &request.args) {
        let error = denials::deny(relay, token, spec, &request.args, denial);
        return relay.answer(token, |reply| reply.error(&error));
    }
    // Later requests must not overtake the parts of a second round.
    client.flow.must_settle |= !takes_one_round(spec);
    let (profile, to) = (client.profile, client.begin());
    let options = PartOptions {
        only_reads: only_reads(spec),
        dedicated_to: (may_take_long(spec) && may_wait(spec, &request.args)).then_some(token),
        since_ms: relay.env.now_ms,
    };
    relay.divide(to, profile, options, spec, request);
}
