//! What a proxy asks so that the shards act as one server: whether its routes are old, scripts that only some shards have, and
//! which keys it may cache.

use std::time::Duration;

use base::NodeId;
use protocol::handshake::Peer;
use protocol::proxied::REGROUPED;
use wire::resp::reply::ErrorReply;

use super::{NOT_FOR_PROXIES, count, word};
use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::clients::client::Counted;
use crate::execution::command::{CmdResult, NodeContext};
use crate::policies::sharding::Standing;

/// `MAP <version> [<grouping>]`: [`REGROUPED`] if this node has another grouping, also in an open round. Otherwise the routes.
pub(super) fn map(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    if words.get(1).is_some_and(|it| *it != cx.command.keys.grouping().to_string().as_bytes()) {
        cx.command.reply.simple(REGROUPED);
        return Ok(());
    }
    newer_routes(cx, words)
}

/// Replies null unless this node has newer routes than the proxy. Otherwise the reply has the version of the routes, and
/// three numbers for each shard: the shard's id, the master's node, and the master's incarnation. No master is -1 twice.
fn newer_routes(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    let known: u64 = word(words, 0, "version")?;
    let routes = cx.node.sharding.as_deref().map(|sharding| sharding.routes());
    let reply = &mut cx.command.reply;
    let Some(routes) = routes.filter(|routes| routes.version > known) else {
        reply.null();
        return Ok(());
    };
    reply.array(1 + 3 * routes.shards.len());
    reply.integer(routes.version.cast_signed());
    for route in &routes.shards {
        reply.integer(route.shard.0.into());
        reply.integer(route.master.as_ref().map_or(-1, |master| master.node.0.into()));
        reply.integer(route.master.as_ref().map_or(-1, |it| it.incarnation.0.cast_signed()));
    }
    Ok(())
}

/// `PROBE <version> [<node> ...]`
pub(super) fn probe(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    let Peer::Proxy(proxy) = peer else { return Err(NOT_FOR_PROXIES.into()) };
    let down: Result<Vec<NodeId>, _> = (1..words.len()).map(|at| word(words, at, "node")).collect();
    if let Some(sharding) = &mut cx.node.sharding {
        sharding.failures.note(proxy, down?, monotonic_clock());
    }
    newer_routes(cx, words)
}

/// `GROUPING`: the printed grouping. An error unless this node is the master, and the grouping is final.
/// During a round, a proxy gets the grouping from before that round.
pub(super) fn grouping(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    count(words, 0)?;
    let (keys, is_node) = (&*cx.command.keys, matches!(peer, Peer::Node(_)));
    let is_master = cx.node.sharding.as_ref().is_some_and(|it| it.standing == Standing::Master);
    let is_known = is_master
        && !cx.node.awaits_grouping()
        && !cx.node.lacks_grouping(keys)
        && !(is_node && keys.transactions.table.is_all_locked());
    let Some(own) = keys.settled_grouping().filter(|_| is_known) else {
        return Err(ErrorReply::new("TRYAGAIN the key groups may change").into());
    };
    cx.node.grouping_ahead.take_if(|ahead| ahead == own);
    // A proxy gets this shard's own grouping, and so begins the missing rounds. A node gets the grouping of the other shards.
    let ahead = cx.node.grouping_ahead().filter(|_| is_node);
    cx.command.reply.bulk(ahead.unwrap_or(own).to_string().as_bytes());
    Ok(())
}

/// `SCRIPT <sha>`: the text, and 1 if the script came by SCRIPT LOAD; or null.
pub(super) fn script(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    count(words, 1)?;
    match cx.node.scripts.cache.text(words[0]) {
        Some((text, stays)) => {
            cx.command.reply.array(2);
            cx.command.reply.bulk(text);
            cx.command.reply.integer(stays.into());
        }
        None => cx.command.reply.null(),
    }
    Ok(())
}

/// `LEARN <text> <0 | 1> <age us>`. The proxy has had the script for this long. A later SCRIPT FLUSH, which may have come through
/// another proxy, still holds.
pub(super) fn learn(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 3)?;
    let stays = word::<u8>(words, 1, "flag")? > 0;
    let age = Duration::from_micros(word(words, 2, "time")?);
    let scripts = &mut cx.node.scripts;
    if scripts.running.is_some() {
        return Err(ErrorReply::new("BUSY a script has the interpreter"));
    }
    if scripts.flushed.is_some_and(|at| awake_clock().since(at) < age) {
        return Ok(());
    }
    let mut sandbox = scripts.take_sandbox();
    let added = scripts.cache.add(&mut sandbox, words[0], stays);
    scripts.sandbox = Some(sandbox);
    // The client that sent a script with a mistake has got the error already.
    drop(added);
    Ok(())
}

/// `CACHE <bytes>`. Notices bypass the barrier, so a link that serves clients may not ask for notices.
pub(super) fn cache(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    count(words, 1)?;
    let request = cache::Request::decode(words[0]).filter(|_| cx.command.session.is_internal);
    let (request, token) = (request.ok_or(ErrorReply::SYNTAX)?, cx.command.session.token);
    cx.node.front.clients.count_as(token, Counted::Proxied);
    cx.node.serve_cache(cx.command.keys, token, request);
    Ok(())
}
