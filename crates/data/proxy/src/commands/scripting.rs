//! Scripts belong to the instance: EVALSHA works at every shard, whichever shard or proxy got the text.
//!
//! ```text
//!   EVAL, SCRIPT LOAD ---------------------------------> the proxy remembers the text
//!   EVALSHA of a text that it lacks --POLLUX SCRIPT----> all shards; the client waits for the first that has it
//!   EVALSHA, first use on a connection --POLLUX LEARN--> that shard, just before the request
//! ```
//!
//! Invariant: no request is repeated for NOSCRIPT, so pipelines and transactions keep their order.

use std::mem;

use catalog::CommandSpec;
use net::Token;
use protocol::Verb;

use crate::client::Search;
use crate::link::queue::{Due, Recipient};
use crate::relay::Relay;
use crate::request::Request;
use crate::scripts::{Scripts, Sha, parse_sha};

/// Remembers, forgets or looks up the script of a command. Returns `false` if the command was deferred.
#[cold]
pub(super) fn prepare(
    relay: &mut Relay,
    token: Token,
    spec: &CommandSpec,
    request: &Request<'_>,
) -> bool {
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let has_searched = mem::replace(&mut client.flow.search, Search::None) == Search::Done;
    let (session, args) = (&client.session, &request.args);
    if !session.is_authenticated || session.check(spec, args).is_err() {
        return true;
    }
    match spec.name {
        "eval" | "eval_ro" => relay.env.remember_script(args.key(1), false),
        "script|load" => relay.env.remember_script(args.key(2), true),
        // Every shard must complete the flush before it receives a later script.
        "script|flush" if !relay.clients.begins_alone(token, request) => return false,
        "script|flush" => *relay.env.hub.scripts() = Scripts::default(),
        "evalsha" | "evalsha_ro" if !has_searched => {
            let Some(sha) = parse_sha(args.key(1)) else { return true };
            let is_known = relay.env.hub.scripts().find(&sha).is_some();
            return is_known || !look_up(relay, token, sha, request);
        }
        _ => {}
    }
    true
}

/// Asks the shards for a script, and defers the request that calls it. Returns `false` if no lookup was started.
fn look_up(relay: &mut Relay, token: Token, sha: Sha, request: &Request<'_>) -> bool {
    let answers = |place: &usize| {
        relay
            .router
            .map
            .shard(*place)
            .master
            .as_ref()
            .is_some_and(|node| !relay.env.is_silent(node.node))
    };
    let places: Vec<usize> = (0..relay.router.map.shards().len()).filter(answers).collect();
    let has_failed = relay.lookups.has_failed_lately(&sha, relay.env.now_ms);
    let Some(client) = relay.clients.get_mut(token) else { return false };
    if places.is_empty() || has_failed {
        return false;
    }
    (client.deferred, client.flow.search) = (Some(request.bytes.to_vec()), Search::Running);
    let session = &client.session;
    let profile = relay.profiles.hold(session.user.name(), session.db, session.protocol);
    let to = Recipient::Lookup(relay.lookups.start(token, sha, places.len(), relay.env.now_ms));
    let mut question = Vec::new();
    Verb::Script.encode(&mut question, &[&sha]);
    for place in places {
        let due = Due { to, ..Due::own(question.len(), relay.env.now_ms) };
        relay.send_to_shard(profile, place, due, &question);
    }
    relay.profiles.release(profile);
    true
}
