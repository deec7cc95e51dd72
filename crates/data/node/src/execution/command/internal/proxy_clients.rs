//! The verbs with which proxies name their clients and call each other.
//!
//! ```text
//!   NOTES [SHARED]                         the link understands notes; many clients share the link
//!   CALLER <ticket> [<address> <name>]     the client of a command that the node has asked about
//!   JOIN <clients> <paused> ...            once a second: the link takes calls for its proxy
//!   COUNTS <start time> <count> ...        once a second: the counters of the proxy's process, for INFO
//!   ASK <tag> <proxy | *> <word> ...       calls other proxies; a note brings their answers
//!   ANSWER <number> <text>                 answers a call
//!   CONFIRM                                the link's subscriber has links to other shards too
//!   DELIVERED                              the reply waits until proxies have read the messages on such links
//!   PARK [<client>]                        the node keeps the link's messages for this client, or drops them
//!   RESUME <client>                        the link gets the kept messages and all later messages; the parked link is closed
//!   REJOIN <epoch> [<command> <name>] ...  subscribes; a subscriber from an earlier epoch gets the messages of this mastership
//! ```

use base::{Epoch, ProxyId};
use protocol::Verb;
use protocol::handshake::Peer;
use protocol::proxied::{Census, ConnectionCounts, SHARED_LINK};
use wire::resp::reply::ErrorReply;

use super::{NO_ROLE, NOT_FOR_PROXIES, NOT_SERVED, count, word};
use crate::basics::clock::monotonic_clock;
use crate::clients::client::Counted;
use crate::clients::proxy_calls::Asker;
use crate::clients::pubsub::Scope;
use crate::execution::command::{CmdResult, NodeContext};
use crate::policies::sharding::Standing;

pub(super) fn has_verb(verb: Verb) -> bool {
    use Verb::{Answer, Ask, Caller, Confirm, Delivered, Join, Notes, Park, Resume};
    matches!(verb, Notes | Caller | Join | Ask | Answer | Confirm | Delivered | Park | Resume)
        || matches!(verb, Verb::Counts | Verb::Rejoin)
}

pub(super) fn run(cx: &mut NodeContext<'_>, peer: Peer, verb: Verb, words: &[&[u8]]) -> CmdResult {
    let Peer::Proxy(proxy) = peer else { return Err(NOT_FOR_PROXIES.into()) };
    let (token, front, now) = (cx.command.session.token, &mut cx.node.front, monotonic_clock());
    match verb {
        Verb::Notes => {
            front.proxies.noted.insert(token);
            if words.contains(&SHARED_LINK) {
                front.proxies.shared.insert(token, Vec::new());
            }
        }
        Verb::Confirm => drop(front.proxies.confirming.insert(token, proxy)),
        Verb::Delivered => front.proxies.await_receipts(&front.net, token, now),
        Verb::Park if words.is_empty() => front.proxies.parked.park(token, None),
        Verb::Park => front.proxies.parked.park(token, Some(word(words, 0, "client")?)),
        Verb::Resume => {
            let former = front.proxies.resume(word(words, 0, "client")?, token, proxy);
            front.close(former.ok_or(ErrorReply::new("ERR no messages are kept for this client"))?);
        }
        Verb::Caller => caller(cx, words)?,
        Verb::Counts => return counts(cx, proxy, words),
        Verb::Rejoin => rejoin(cx, words)?,
        Verb::Join => {
            let number = |at| word::<u32>(words, at, "count").map(u64::from);
            let numbers: Result<Vec<u64>, _> = (0..words.len().max(2)).map(number).collect();
            let census = Census::from_numbers([1].into_iter().chain(numbers?));
            front.proxies.join(proxy, token, census, now);
            // Many proxies must not use up the connections that agents and nodes need.
            front.clients.count_as(token, Counted::Proxied);
        }
        Verb::Ask => {
            let asker = Asker::Proxy { tag: word(words, 0, "tag")? };
            let is_for_all = words.get(1).is_some_and(|target| *target == b"*");
            let target = if is_for_all { None } else { Some(word(words, 1, "proxy")?) };
            let call = words[2..].iter().map(|word| word.to_vec()).collect();
            front.proxies.ask(&front.net, (token, asker), target, call, now);
        }
        Verb::Answer => {
            count(words, 2)?;
            front.proxies.answer(proxy, token, word(words, 0, "number")?, words[1]);
        }
        _ => return Err(NOT_FOR_PROXIES.into()),
    }
    cx.node.front.send_to_proxies();
    if verb != Verb::Delivered {
        cx.command.reply.ok();
    }
    Ok(())
}

fn caller(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let ticket = word(words, 0, "ticket")?;
    let address: Option<String> = word(words, 1, "address").ok();
    if let (Some(address), Some(name)) = (&address, words.get(2)) {
        cx.node.env.command_logs.name_client(ticket, address, name);
        cx.node.removals.name_client(ticket, address);
    }
    cx.node.front.monitor_lines.name(ticket, address.as_deref());
    cx.node.front.show_lines(&mut cx.node.env);
    Ok(())
}

/// Replies with the number of counters that this version knows.
fn counts(cx: &mut NodeContext<'_>, proxy: ProxyId, words: &[&[u8]]) -> CmdResult {
    let mut counts = ConnectionCounts::default();
    for (at, count) in counts.iter_mut().enumerate() {
        *count = word(words, 1 + at, "count")?;
    }
    let growth = cx.node.front.proxies.note_counts(proxy, word(words, 0, "time")?, counts);
    for (sum, more) in cx.node.env.counters.of_proxies.iter_mut().zip(growth) {
        *sum = sum.saturating_add(more);
    }
    cx.command.reply.count(counts.len());
    Ok(())
}

/// One command has all names of the subscriber, so that the messages of different channels keep their order.
fn rejoin(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let former = Epoch(word(words, 0, "epoch")?);
    let (session, pubsub) = (&mut *cx.command.session, &mut cx.node.front.pubsub);
    if !session.is_proxied {
        return Err(NOT_SERVED);
    }
    if cx.node.sharding.as_ref().is_none_or(|it| it.standing != Standing::Master) {
        return Err(NO_ROLE);
    }
    let mut names = Vec::new();
    for pair in words[1..].chunks(2) {
        names.push(match *pair {
            [b"SUBSCRIBE", name] => (Scope::Channel, name),
            [b"PSUBSCRIBE", name] => (Scope::Pattern, name),
            [b"SSUBSCRIBE", name] => (Scope::ShardChannel, name),
            _ => return Err(ErrorReply::SYNTAX),
        });
    }
    names.retain(|&(scope, name)| {
        session.user.allows_channel(name, scope == Scope::Pattern)
            && pubsub.subscribe(scope, name, session)
    });
    if cx.node.replication.as_ref().is_some_and(|it| it.epoch() > former) {
        pubsub.replay_mastership(&names, session.protocol, cx.command.reply.buffer());
    }
    Ok(())
}
