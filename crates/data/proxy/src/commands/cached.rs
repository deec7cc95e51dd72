//! Answers reads of hot keys from the worker's cache (`proxy-cache-bytes`).

use std::mem;
use std::sync::Arc;

use base::Slot;
use base::clock::tick;
use cache::{KEY_BYTES_MAX, Lookup};
use catalog::CommandSpec;
use net::Token;
use wire::resp::reply::Protocol;

use crate::link::queue::{Due, Recipient};
use crate::relay::Relay;
use crate::request::Request;

/// Longer requests are not cached (bytes).
const REQUEST_BYTES_MAX: usize = 1 << 10;
/// With more unsent output than this (bytes), a client's reads go to the shards, where flow control bounds their replies.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// After this many cached reads in a row have gone to the shards, the client waits for its replies. Otherwise a pipeline that
/// never runs empty would never use the cache.
const BYPASSES_MAX: u8 = 16;

/// Whether the reply depends only on the arguments and on the value of the key, which is the first argument.
#[rustfmt::skip]
fn is_cacheable(spec: &CommandSpec) -> bool {
    matches!(
        spec.name,
        "get" | "getrange" | "strlen" | "getbit" | "bitcount"
            | "hget" | "hmget" | "hgetall" | "hkeys" | "hvals" | "hlen" | "hexists"
            | "lindex" | "llen" | "lrange"
            | "scard" | "sismember" | "smismember" | "smembers"
            | "zcard" | "zcount" | "zscore" | "zmscore" | "zrank" | "zrevrank"
            | "zrange" | "zrevrange" | "zrangebyscore" | "zrevrangebyscore"
    )
}

/// Returns whether the request was answered or deferred. If not, the request must go to its shard.
#[inline(never)]
pub(super) fn perform(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    slot: Slot,
    request: &Request<'_>,
) -> bool {
    let Relay { clients, hot_keys, net, router, env, scratch, .. } = relay;
    let (Some(client), Some(place)) = (clients.get_mut(token), router.map.owner(slot)) else {
        return false;
    };
    let bypasses = mem::take(&mut client.flow.cache_bypasses);
    if !is_cacheable(spec) || request.bytes.len() > REQUEST_BYTES_MAX {
        return false;
    }
    hot_keys.follow_routes(net, router);
    let (session, shard) = (&client.session, router.map.shard(place).shard);
    // The request says its own length, so the parts need no separators.
    scratch.clear();
    scratch.extend_from_slice(request.bytes);
    scratch.extend_from_slice(&session.db.to_le_bytes());
    scratch.push(u8::from(session.protocol == Protocol::Resp3));
    scratch.extend_from_slice(session.user.name());
    match hot_keys.cache.look_up(scratch, tick) {
        Lookup::Hit(_) if net.output_pending(token) > UNSENT_BYTES_MAX => {}
        // An earlier request of the client may change the key, or show newer data.
        Lookup::Hit(_) if client.replies.due() > 0 => {
            if bypasses == BYPASSES_MAX {
                client.deferred = Some(request.bytes.to_vec());
                return true;
            }
            client.flow.cache_bypasses = bypasses + 1;
        }
        Lookup::Hit(reply) => {
            let (reply, to) = (Arc::clone(reply), client.begin());
            hot_keys.cache.count_hit(shard);
            relay.deliver(to, &reply);
            return true;
        }
        Lookup::Absent { hash } => {
            let key = request.args.key(1);
            if hot_keys.heat.count(hash, env.now_ms)
                && key.len() <= KEY_BYTES_MAX
                && session.check(spec, &request.args).is_ok()
            {
                hot_keys.cache.insert(scratch, shard, session.db, key, tick());
            }
        }
        Lookup::Fetch(ticket) => {
            let due =
                Due { to: Recipient::Cache(ticket), ..Due::own(request.bytes.len(), env.now_ms) };
            let (profile, place) = (client.profile, router.place_on(place, spec, Some(slot)));
            relay.send_to_shard(profile, place, due, request.bytes);
        }
        Lookup::Unusable => {}
    }
    false
}
