//! Client-side caching: CLIENT TRACKING and CLIENT CACHING.
//!
//! ```text
//!   a client that tracks keys --requests--> its own links, one for each shard --> nodes remember its reads
//!            ^                                                                  |
//!            '--invalidate-- the client, or its redirect target <------------pushes--'
//! ```
//!
//! Invariant: a connected node tracks every key that the client has read. Otherwise all keys are invalidated.

use std::mem;

use catalog::tracking::{Mode, Tracked};
use catalog::{Args, CommandSpec};
use net::Token;
use wire::resp::response::encode_command;

use super::{all_clients, session};
use crate::client::Inquiry;
use crate::client::tracking::{Tracking, tracking_options};
use crate::link::profile::ProfileId;
use crate::link::queue::Due;
use crate::link::{Purpose, UNBLOCK};
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::relay::Relay;
use crate::relay::messages::EVERYTHING;
use crate::request::Request;
use crate::split::Part;

/// `CLIENT TRACKING ON | OFF [option ...]`
pub(super) fn client_tracking(relay: &mut Relay, token: Token, request: &Request<'_>) {
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let hub = &relay.env.hub;
    let Some(client) = relay.clients.get_mut(token) else { return };
    let inquiry = mem::take(&mut client.flow.inquiry);
    let is_client = |id: u64| match inquiry {
        Inquiry::Answered { is_yes } => is_yes,
        _ => hub.find_client(id).is_some() || hub.other_proxy_of(id).is_some(),
    };
    let parsed = Tracked::parse(&request.args.from(2), client.tracked(), is_client);
    let tracked = match parsed {
        Ok(Some(tracked)) => tracked,
        Ok(None) => {
            client.tracking = None;
            session::update_profile(relay, token);
            return relay.answer(token, |reply| reply.ok());
        }
        Err(error) => return relay.answer(token, |reply| reply.error(&error)),
    };
    let command = command(&tracked);
    let redirect = tracked.redirect.and_then(|id| hub.find_redirect_target(id));
    if let (Some(id), None, Inquiry::None) = (tracked.redirect, redirect, inquiry)
        && hub.other_proxy_of(id).is_some()
    {
        return all_clients::find_before(relay, token, id, request);
    }
    let former = client.tracking.take();
    let is_new = former.is_none();
    let (caching_at, again, may_have_missed) = (None, Vec::new(), false);
    let mut tracking = Tracking { tracked, redirect, caching_at, again, may_have_missed };
    if let Some(former) = former {
        tracking.tracked.prefixes.extend(former.tracked.prefixes);
        (tracking.again, tracking.may_have_missed) = (former.again, former.may_have_missed);
    }
    client.tracking = Some(Box::new(tracking));
    session::update_profile(relay, token);
    // A new link sends the options in its greeting.
    confirm_tracking(relay, token, if is_new { UNBLOCK } else { &command });
}

/// Replies when all shards that need the new options have them.
fn confirm_tracking(relay: &mut Relay, token: Token, request: &[u8]) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (to, profile) = (client.begin(), client.profile);
    let is_broadcast = client.tracked().is_some_and(|it| it.mode == Mode::Broadcast);
    if is_broadcast && !relay.clients.broadcast_trackers.contains(&token) {
        relay.clients.broadcast_trackers.push(token);
    }
    let is_concerned =
        |place: &usize| is_broadcast || relay.profiles.link(profile, *place).is_some();
    let places = (0..relay.router.map.shards().len()).filter(is_concerned);
    let part = |shard| Part { shard, request: request.to_vec(), replies: 1 };
    let parts: Vec<Part> = places.map(part).collect();
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let (profile, plan) = (relay.profiles.share(profile), Plan::Fixed(b"+OK\r\n".to_vec()));
    relay.gather(Answer { to, profile, options, plan }, parts);
}

/// `CLIENT CACHING YES | NO`
pub(super) fn client_caching(relay: &mut Relay, token: Token, args: &Args<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let tracked = client.tracking.as_mut().map(|tracking| &mut tracking.tracked);
    match Tracked::say_caching(tracked, args.key(2)) {
        Ok(()) => {
            session::update_profile(relay, token);
            relay.answer(token, |reply| reply.ok());
        }
        Err(error) => relay.answer(token, |reply| reply.error(&error)),
    }
}

/// CLIENT CACHING applies to one command or one transaction. `spec` is the command that runs now.
pub(super) fn end_caching(relay: &mut Relay, token: Token, spec: &CommandSpec) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (number, is_queueing) = (client.replies.asked(), client.transaction.is_some());
    let Some(tracking) = client.tracking.as_mut().filter(|it| it.tracked.is_caching_said) else {
        return;
    };
    match tracking.caching_at {
        // A deferred command passes here twice, with the same number.
        Some(at) if number > at && !is_queueing => {
            (tracking.caching_at, tracking.tracked.is_caching_said) = (None, false);
            session::update_profile(relay, token);
        }
        None if !spec.name.starts_with("client|") => tracking.caching_at = Some(number),
        _ => {}
    }
}

/// Connects each client in broadcast mode to all shards, including new shards and shards whose link was lost.
pub(crate) fn connect_broadcast_trackers(relay: &mut Relay) {
    for token in mem::take(&mut relay.clients.broadcast_trackers) {
        let Some(client) = relay.clients.get(token) else { continue };
        if client.tracked().is_none_or(|tracked| tracked.mode != Mode::Broadcast) {
            continue;
        }
        let profile = client.profile;
        relay.clients.broadcast_trackers.push(token);
        connect_to_all_shards(relay, token, profile);
    }
}

fn connect_to_all_shards(relay: &mut Relay, token: Token, profile: ProfileId) {
    let (mut is_missing, mut is_complete) = (false, true);
    for place in 0..relay.router.map.shards().len() {
        let link = relay.profiles.link(profile, place).map(|id| &relay.links[id]);
        let connection = link.and_then(|link| link.connection.as_ref());
        if connection.is_some_and(|connection| connection.greetings == 0) {
            continue;
        }
        is_complete = false;
        is_missing |= link.is_none();
        if link.is_none_or(|link| link.queue.is_empty()) {
            relay.send_to_shard(profile, place, Due::own(UNBLOCK.len(), relay.env.now_ms), UNBLOCK);
        }
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let former = match is_complete {
        true => mem::take(&mut client.former_keys),
        false => client.former_keys.clone(),
    };
    let Some(tracking) = client.tracking.as_mut() else { return };
    tracking.may_have_missed |= is_missing && former.is_empty();
    if !is_complete {
        return;
    }
    if mem::take(&mut tracking.may_have_missed) {
        relay.invalidate(token, EVERYTHING);
    }
    for key in former {
        for id in relay.profiles.links_of(&key) {
            // No invalidation was missed, so closing this link must not invalidate all keys.
            relay.links[id].purpose = Purpose::Free;
            relay.remove_link(id);
        }
    }
}

/// CLIENT TRACKING with these options, for a link that is connected already.
fn command(tracked: &Tracked) -> Vec<u8> {
    let mut words: Vec<&[u8]> = vec![b"CLIENT".as_slice(), b"TRACKING".as_slice()];
    words.extend(tracking_options(tracked));
    let mut command = Vec::new();
    encode_command(&mut command, &words);
    command
}
