//! MONITOR: the client gets a dedicated link to each shard.

use net::Token;

use crate::link::Purpose;
use crate::link::queue::Recipient;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::relay::Relay;
use crate::request::Request;

/// Sends a client every command of these shards, until the client disconnects.
pub(super) fn start(relay: &mut Relay, token: Token, places: Vec<usize>, request: &Request<'_>) {
    let Some(client) = relay.clients.get(token) else { return };
    if !relay.links.has_monitor(&client.links) && relay.clients.begins_alone(token, request) {
        open_links(relay, token, places);
    }
}

pub(super) fn open_links(relay: &mut Relay, token: Token, places: Vec<usize>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (to, profile) = (client.begin(), client.profile);
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let answer = Answer { to, profile: relay.profiles.share(profile), options, plan: Plan::Last };
    let gather = relay.gathers.insert(answer, places.len());
    for (part, place) in places.into_iter().enumerate() {
        let id = relay.open_dedicated(profile, place, Purpose::Monitor { client: token });
        relay.send_monitor(id, Recipient::Part { gather, part });
    }
}
