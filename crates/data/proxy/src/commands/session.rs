//! Moves a client to other links when its user, database, protocol or tracking has changed.

use std::mem;

use net::Token;

use crate::link::profile::ProfileId;
use crate::relay::Relay;

/// How many former profiles of a tracking client keep their links. Beyond that, the links are closed and all keys are
/// invalidated.
const FORMER_KEYS_MAX: usize = 4;

/// Gives the client the profile that matches its session.
pub(super) fn update_profile(relay: &mut Relay, token: Token) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let profile = relay.profiles.hold_key(client.key());
    let former = mem::replace(&mut client.profile, profile);
    if !relay.profiles.share_links(former, profile) {
        leave_tracking(relay, token, former, profile);
    }
    relay.profiles.release(former);
    // EXEC uses the link that watches the keys. That link can change its database, but not its user or protocol.
    for id in relay.clients.watch_links(token) {
        let (now, then) =
            (relay.profiles.key(profile), relay.profiles.key(relay.links[id].profile));
        if (&now.user, now.is_resp3) != (&then.user, then.is_resp3) {
            relay.break_watch(id);
        }
    }
    // Later requests use other links, where they could overtake earlier requests.
    if let Some(client) = relay.clients.get_mut(token) {
        client.flow.must_settle |= profile != former;
    }
}

/// A tracking client has moved to other links. If only its database or protocol has changed, the former links stay open and
/// keep delivering invalidations. In broadcast mode they stay open only until the new links are ready.
fn leave_tracking(relay: &mut Relay, token: Token, former: ProfileId, now: ProfileId) {
    let [then, now] = [former, now].map(|profile| relay.profiles.key(profile).without_caching());
    if then.tracker.is_none() {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return relay.end_tracking(&[then]) };
    let is_same = (&then.user, then.tracker) == (&now.user, now.tracker);
    let has_room = client.former_keys.len() < FORMER_KEYS_MAX;
    if is_same && has_room && client.tracked().is_some() {
        client.former_keys.retain(|key| *key != now && *key != then);
        client.former_keys.push(then);
        return;
    }
    let mut ended = mem::take(&mut client.former_keys);
    ended.push(then);
    ended.retain(|key| *key != now);
    relay.end_tracking(&ended);
}
