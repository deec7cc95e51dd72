//! POLLUX: what the cluster says to a node, on the node address only.
//!
//! ```text
//!   HELLO 1 <cluster> <shard> <from> <incarnation> <epoch> <secret>      first; identity goes both ways
//!   STATE [NOTIFY]                                   bulk: JSON of protocol::message::NodeState; see crate::server::node::state_watch
//!   TOPKEYS                                          bulk: JSON of protocol::message::TopKeys
//!   METRICS                                          bulk: JSON object with figures by name: see base::metric
//!   CLIENT                                           by an agent or a config server: the connection becomes that of a client who may do
//!                                                    everything
//!   CLIENT <ticket>                                  the same for the process of a migration; integer: the number of its newest order
//!   CLIENT import FEED                               by the process of an import: see crate::transfers::interop::import
//!   LEASE <nonce> <epoch> <ttl ms>                   may act as master until ttl after that nonce
//!   ROLE MASTER <epoch> <endpoint | -> [<in-sync set: version, durability, members, joining>]
//!   ROLE REPLICA <epoch> <node> <node address>
//!   FENCE <epoch> <timeout ms>, UNFENCE <epoch>      hold writes; let them go
//!   SYNC <position> <history> ...                    the connection becomes a replication link
//!   RESYNC                                           a replica fetches everything anew
//!   SOURCE <JSON | ->                                whose data the instance takes over, or that it has it
//!   SCRUB <epoch> <order>                            compare the replicas with the master, once for each order
//!   KEEP <op | ->                                    the archive has the log up to here: keep the rest; it is no more
//!   FLIP <db> <key>                                  spoil a bit of a value in memory, for tests only
//!   CLOCK <ms>                                       as if begun on a host whose clock is so far ahead, for tests only
//!   SETTINGS <JSON>                                  parameters and users of the instance, and its endpoint
//!   ACCESS <JSON of base::access::AccessRules>       who may connect as a client: see crate::clients::access
//!   SETTLED <number> [error]                         what became of a change that a client has asked for
//!   ROUTES <JSON of base::routes::Routes>            which shard has which slots, and where its nodes are
//!   MOVES <JSON> [version]                           the shard's part in moves of slots: see crate::transfers::moves
//!   SLOTS <move> <slots> <position> [COMPARE]        by a master of another shard: it copies these slots from here
//!   DEFINITIONS                                      by the empty replacement of a shard: all functions and indexes, as JSON
//!   CHANGES <bytes>                                  by the home of a feed: the next entries of this shard; see crate::server::node::feeds
//!   ARCHIVE <id> <records | NONE stamp>              by a worker: records of an archive for a feed; see protocol::feeds::ArchiveWant
//!   SERVES <slots>                                   by the same, before it deletes its copy: OK if this master serves them all
//!   OWNS <slots>                                     the same to a replica: OK if its routes give them all to its shard
//!   LISTENS <0 | 1>                                  by another node: whether clients listen there that came without a proxy
//!   PUBLISH <ALL | DIRECT | PROXIED> <version of its routes> <channel> <message>
//!                                                    by another node, behind LISTENS; no answer: see crate::clients::pubsub
//!   READY <slots>                                    by the master of the first shard, behind LISTENS: see crate::data::cuts
//!   HOLD <number> <slots>, RELEASE <number>          by the same: mark this cut and write nothing; go on
//!   SERVE <user> <db> <2 | 3> [ON ...]               by a proxy: the connection becomes that of a client of this user, which tracks
//!                                                    keys with these options of CLIENT TRACKING
//!   POSITION                                         by a proxy: how new is the data that the replies so far have shown?
//!   READ <position> <lag ms>                         by a proxy: what follows reads at this replica, if its data is so new
//!   UNBLOCK                                          by a proxy: the client has waited enough
//!   MISSED                                           by a proxy: the subscription that follows this comes from another shard, with its
//!                                                    slot, and brings what was published here since then
//!   DENIED <reason> <context> <object> <user> <client>   by a proxy: it has refused this, and ACL LOG is to show it
//!   MAP <version>                                    by a proxy: the shards and their masters, if the routes here are newer
//!   GROUPING                                         by a proxy with each probe, and by a new master: the key groups in force
//!   PROBE <version> [<node> ...]                     by a proxy, once a second: the same; it gets no answer from these nodes
//!   SCRIPT <sha>                                     by a proxy: the text of this script, for other shards
//!   LEARN <text> <0 | 1> <age us>                    by a proxy: a script of the instance, which came by EVAL or by SCRIPT LOAD
//!   NOTES, CALLER, JOIN, ASK, ANSWER, CONFIRM, DELIVERED, PARK, RESUME, COUNTS, REJOIN   by a proxy: see proxy_clients.rs
//!   CACHE <bytes>                                    by a proxy, on a link for nothing else: see crate::server::node::caches
//!   REWIND                                           by a proxy: see crate::execution::execute::locks
//!   TRANSACTION <bytes>                              by a proxy or a node: see crate::execution::execute::transactions
//!   GLOBAL <JSON of protocol::global::Call> [bytes]  by an agent, its channels or a gateway: see crate::transfers::regions
//!   SHUTDOWN                                         everything executed is on disk, then exit 0
//! ```
//!
//! SERVE may be said again whenever no reply is due. Whatever a proxy says behind a command that waits ends the wait, as if the time
//! were over. Neither proxies nor config servers give orders: the agent does.
//!
//! Invariant: before HELLO has succeeded nothing is told and nothing is changed.

mod feeds;
mod proxies;
mod proxy_clients;

use std::sync::Arc;

use acl::{Context, Incident, Reason, User};
use base::{Epoch, InSyncSet, SlotSet};
use catalog::tracking::Tracked;
use net::Address;
use protocol::Verb;
use protocol::global::Call;
use protocol::handshake::{Hello, Peer, VERSION};
use protocol::message::IMPORT_TICKET;
use replication::bus::Audience;
use replication::handshake::{SyncRequest, check_name};
use replication::slots::SlotsRequest;
use trust::Name;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::flip::flip_bit;
use super::{Args, CmdResult, NodeContext, connection, instance};
use crate::basics::clock::monotonic_clock;
use crate::clients::client::{Counted, ReadTerms};
use crate::clients::frontend::{Ask, Request};
use crate::data::cuts::Ready;
use crate::policies::sharding::Sharding;
use crate::roles::{Order, Replication};
use crate::server::metrics;

const FOREIGN: ErrorReply = ErrorReply::new("ERR this address is for the cluster's own traffic");
const NOT_FOR_PROXIES: ErrorReply =
    ErrorReply::new("ERR a proxy says POLLUX SERVE and what goes with it, and nobody else does");
const NOT_FOR_CONFIG_SERVERS: ErrorReply = ErrorReply::new(
    "ERR a config server says POLLUX CLIENT and nothing else; its orders come by the agent",
);
const ONLY_PROXIES: ErrorReply =
    ErrorReply::new("IDENTITY this socket is for proxies of the same host");
/// Without routes a command would not be asked whether this node may answer it.
const NO_ROUTES: ErrorReply = ErrorReply::new("CLUSTERDOWN this node has no routes yet");
/// What follows a SERVE that was refused: a proxy does not wait for the answer.
const NOT_SERVED: ErrorReply =
    ErrorReply::new("CLUSTERDOWN POLLUX SERVE was refused, so nothing runs on this connection");
const ONLY_NODES: ErrorReply = ErrorReply::new("ERR only a node has messages of others");
const NO_ROLE: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN this node answers for nobody at present: it has no role, or no data yet",
);
const NO_TICKET: ErrorReply =
    ErrorReply::new("TRYAGAIN this node is not the master, or has other orders for the migration");
const NO_HELLO: ErrorReply = ErrorReply::new("NOAUTH POLLUX HELLO comes first");
/// The longest fence and lease that an order may ask for, ms.
const MS_MAX: u64 = 600_000;

/// Whether a verb is for proxies. They may use no other verb, and no other peer may use these.
fn is_of_proxy(verb: Verb) -> bool {
    use Verb::{Denied, Missed, Position, Read, Serve, Unblock};
    matches!(verb, Serve | Position | Read | Unblock | Missed | Denied)
        || matches!(
            verb,
            Verb::Map | Verb::Probe | Verb::Grouping | Verb::Script | Verb::Learn | Verb::Cache
        )
        || proxy_clients::has_verb(verb)
}

/// Refuses a verb that this kind of peer must not send.
fn check_peer(peer: Peer, verb: Option<Verb>) -> CmdResult {
    if matches!((peer, verb), (Peer::Node(_), Some(Verb::Grouping))) {
        return Ok(());
    }
    if matches!(peer, Peer::Proxy(_)) != verb.is_some_and(is_of_proxy) {
        return Err(NOT_FOR_PROXIES.into());
    }
    if matches!(peer, Peer::Config(_)) && !matches!(verb, Some(Verb::Client | Verb::Global)) {
        return Err(NOT_FOR_CONFIG_SERVERS.into());
    }
    Ok(())
}

fn unknown_order(word: &[u8]) -> ErrorReply {
    format!("ERR unknown order '{}'", String::from_utf8_lossy(word).to_ascii_uppercase()).into()
}

/// One command on the node address.
pub(crate) fn pollux(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if !args.is(0, Verb::COMMAND) || args.len() < 2 {
        if let Some((Peer::Proxy(_), _)) = cx.command.session.introduced {
            return Err(NOT_SERVED.into());
        }
        cx.command.session.close_after_reply = true;
        return Err(FOREIGN.into());
    }
    let verb = Verb::parse(args.key(1));
    if verb == Some(Verb::Hello) {
        return hello(cx, args);
    }
    let Some((peer, epoch)) = cx.command.session.introduced else {
        cx.command.session.close_after_reply = true;
        return Err(NO_HELLO.into());
    };
    let words = args.from(2);
    check_peer(peer, verb)?;
    match verb.ok_or_else(|| unknown_order(args.key(1)))? {
        Verb::Serve => serve(cx, &words)?,
        Verb::Position => return position(cx, &words),
        Verb::Read => return read(cx, &words),
        // That it has come was enough.
        Verb::Unblock => count(&words, 0)?,
        Verb::Missed => missed(cx, &words)?,
        Verb::Denied => denied(cx, &words)?,
        Verb::Map => return proxies::map(cx, &words),
        Verb::Probe => return proxies::probe(cx, peer, &words),
        Verb::Grouping => return proxies::grouping(cx, peer, &words),
        Verb::Script => return proxies::script(cx, &words),
        Verb::Cache => return proxies::cache(cx, &words),
        Verb::Learn => proxies::learn(cx, &words)?,
        verb @ (Verb::Notes
        | Verb::Caller
        | Verb::Join
        | Verb::Ask
        | Verb::Answer
        | Verb::Confirm
        | Verb::Park
        | Verb::Resume
        | Verb::Counts
        | Verb::Rejoin
        | Verb::Delivered) => return proxy_clients::run(cx, peer, verb, &words),
        Verb::Routes => routes(cx, &words)?,
        Verb::State => return state(cx, &words),
        Verb::TopKeys => return top_keys(cx),
        Verb::Metrics => return metrics(cx),
        Verb::Client if !words.is_empty() => return with_ticket(cx, peer, &words),
        Verb::Client => client(cx, peer, &words)?,
        Verb::Sync => return sync(cx, peer, epoch, &words),
        Verb::Slots => return slots(cx, peer, &words),
        Verb::Definitions => return definitions(cx, &words),
        verb @ (Verb::Changes | Verb::Archive) => return feeds::run(cx, peer, verb, &words),
        Verb::Serves => has_slots(cx, &words, Sharding::serves_all)?,
        Verb::Owns => has_slots(cx, &words, Sharding::owns_all)?,
        Verb::Publish => return publish(cx, peer, &words),
        Verb::Ready => return ready(cx, peer, &words),
        Verb::Hold => hold(cx, peer, &words)?,
        Verb::Release => return release(cx, peer, &words),
        Verb::Listens => listens(cx, peer, &words)?,
        Verb::Moves => moves(cx, &words)?,
        Verb::Lease => lease(cx, &words)?,
        Verb::Role => role(cx, &words)?,
        Verb::Fence => fence(cx, &words)?,
        Verb::Unfence => unfence(cx, &words)?,
        Verb::Source => source(cx, &words)?,
        Verb::Resync => replication(cx).resync()?,
        Verb::Scrub => scrub(cx, &words)?,
        Verb::Keep => keep(cx, &words)?,
        Verb::Settings => settings(cx, &words)?,
        Verb::Access => access(cx, &words)?,
        Verb::Settled => settled(cx, &words)?,
        Verb::Flip => flip(cx, &words)?,
        Verb::Clock => clock(cx, &words)?,
        Verb::Shutdown => cx.node.departure.is_due = true,
        Verb::Global => return global(cx, peer, &words),
        Verb::Hello | Verb::Transaction | Verb::Rewind | Verb::Drain => {
            return Err(unknown_order(args.key(1)).into());
        }
    }
    cx.command.reply.ok();
    Ok(())
}

fn replication<'a>(cx: &'a mut NodeContext<'_>) -> &'a mut Replication {
    cx.node.replication.as_mut().expect("only a node of a cluster has a node address")
}

fn word<T: std::str::FromStr>(words: &[&[u8]], at: usize, what: &str) -> Result<T, ErrorReply> {
    let text = words.get(at).and_then(|bytes| std::str::from_utf8(bytes).ok());
    let parsed = text.and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| ErrorReply::from(format!("ERR invalid {what}")))
}

fn count(words: &[&[u8]], count: usize) -> Result<(), ErrorReply> {
    if words.len() == count { Ok(()) } else { Err(ErrorReply::wrong_arity("pollux")) }
}

fn milliseconds(words: &[&[u8]], at: usize) -> Result<u64, ErrorReply> {
    let ms: u64 = word(words, at, "time")?;
    if ms <= MS_MAX { Ok(ms) } else { Err(ErrorReply::new("ERR invalid time")) }
}

fn hello(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_link = matches!(cx.command.session.peer, Address::Unix(_));
    let shown = cx.node.front.net.peer_certificate(cx.command.session.token).map(Name::of);
    let checked = Hello::parse(&args.from(2)).and_then(|hello| {
        replication(cx).identity().check(&hello)?;
        if is_link && !matches!(hello.from, Peer::Proxy(_)) {
            return Err(ONLY_PROXIES);
        }
        match shown {
            Some(Ok(name)) => check_name(&hello, &name)?,
            Some(Err(error)) => return Err(ErrorReply::from(format!("IDENTITY {error}"))),
            None => {}
        }
        Ok(hello)
    });
    let hello = match checked {
        Ok(hello) => hello,
        Err(refusal) => {
            tracing::warn!(peer = %cx.command.session.peer, why = %refusal, "a stranger was refused");
            cx.command.session.close_after_reply = true;
            return Err(refusal.into());
        }
    };
    cx.command.session.is_authenticated = true;
    cx.command.session.introduced = Some((hello.from, hello.epoch));
    if !matches!(hello.from, Peer::Proxy(_)) {
        // Leases and fences must not queue behind the clients of an I/O thread.
        cx.node.front.net.never_lend(cx.command.session.token);
    }
    let replication = cx.node.replication.as_ref().expect("a node of a cluster");
    greet(replication, &mut cx.command.reply);
    Ok(())
}

/// Says who this node is, as the answer to HELLO.
pub(crate) fn greet(replication: &Replication, reply: &mut ReplyWriter<'_>) {
    let (owner, epoch) = (replication.identity().owner, replication.epoch());
    reply.map(7);
    for (name, value) in [
        ("version", VERSION.to_string()),
        ("node", owner.node.to_string()),
        ("incarnation", owner.incarnation.to_string()),
        ("epoch", epoch.to_string()),
        // Options of `POLLUX SYNC` that older versions refuse.
        ("reads", 1.to_string()),
        ("pace", 1.to_string()),
        ("gather", 1.to_string()),
    ] {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

fn state(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    if words == [Verb::NOTIFY.as_bytes()] {
        cx.node.watch_state(cx.command.session, cx.command.keys);
    }
    // Taken out so that it can look at the rest of the node.
    let mut replication = cx.node.replication.take().expect("a node of a cluster");
    let state = replication.state(cx.node, cx.command.keys, monotonic_clock());
    cx.node.replication = Some(replication);
    let json = serde_json::to_vec(&state).expect("a state is plain data");
    cx.command.reply.bulk(&json);
    Ok(())
}

fn global(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    count(words, words.len().clamp(1, 2))?;
    let call: Call = serde_json::from_slice(words[0])
        .map_err(|error| ErrorReply::from(format!("ERR invalid call: {error}")))?;
    let is_gateway = matches!(peer, Peer::Config(_)) && call.is_for_peers();
    if !is_gateway && !matches!(peer, Peer::Agent) {
        return Err(ErrorReply::new("ERR this call is not for this peer").into());
    }
    let keys = &mut *cx.command.keys;
    if let Call::Order(order) = call {
        cx.node.regions.receive_order(order, keys);
        cx.command.reply.ok();
        return Ok(());
    }
    let may_write = cx.node.scripts.running.is_none()
        && !keys.is_log_behind()
        && cx.node.may_mark(keys, monotonic_clock());
    let role = cx.node.replication.as_deref().expect("a node of a cluster");
    let bytes = words.get(1).copied().unwrap_or_default();
    if call == Call::Define {
        if !may_write {
            return Err(ErrorReply::new("TRYAGAIN this node is no master, or holds writes").into());
        }
        let added = crate::context::definitions::add(bytes, keys, &mut cx.node.scripts.functions);
        added.map_err(|error| ErrorReply::from(format!("ERR invalid definitions: {error}")))?;
        cx.command.reply.ok();
        return Ok(());
    }
    let is_full = cx.node.eviction.is_overfull(&cx.node.env, &cx.node.front, keys, bytes.len());
    keys.global_mut().into_iter().for_each(|global| global.shard.is_full = is_full);
    match cx.node.regions.call(&call, bytes, keys, role, &cx.node.env.counters, may_write)? {
        Some(answer) => cx.command.reply.bulk(&answer),
        None => cx.command.reply.ok(),
    }
    if matches!(call, Call::Copy { .. }) {
        cx.command.session.waits_for_op = keys.newest_op();
    }
    Ok(())
}

fn top_keys(cx: &mut NodeContext<'_>) -> CmdResult {
    let report = cx.node.top_keys.report(cx.command.keys);
    let json = serde_json::to_vec(&report).expect("a list is plain data");
    cx.command.reply.bulk(&json);
    Ok(())
}

fn metrics(cx: &mut NodeContext<'_>) -> CmdResult {
    let json = serde_json::to_vec(&metrics::figures(cx)).expect("figures are plain data");
    cx.command.reply.bulk(&json);
    Ok(())
}

/// Who brings keys back from a backup, or shows and changes them for a person who may do so, speaks as clients do, whatever users the
/// instance has.
fn client(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> Result<(), ErrorReply> {
    if !matches!(peer, Peer::Agent | Peer::Config(_)) {
        return Err(ErrorReply::new("ERR only an agent or a config server becomes a client"));
    }
    count(words, 0)?;
    connection::start_anew(cx);
    let session = &mut *cx.command.session;
    session.log_in(&Arc::new(User::default_user(b"")));
    session.is_internal = false;
    cx.node.front.clients.count_as(session.token, Counted::Client);
    Ok(())
}

fn with_ticket(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    match (words[0] == IMPORT_TICKET.as_bytes(), &words[1..]) {
        (true, option @ ([] | [b"FEED"])) => importer(cx, peer, !option.is_empty()),
        (false, option @ ([] | [b"STREAM"])) => migrator(cx, peer, words[0], !option.is_empty()),
        _ => Err(ErrorReply::SYNTAX.into()),
    }
}

/// Only a master with a lease accepts a ticket: a node that was cut off may have an outdated ticket itself.
fn migrator(cx: &mut NodeContext<'_>, peer: Peer, ticket: &[u8], wants_stream: bool) -> CmdResult {
    let is_leased = replication(cx).has_lease(monotonic_clock());
    let reservation = cx.command.keys.reservation.as_ref();
    let reservation = reservation.filter(|it| is_leased && it.ticket.as_bytes() == ticket);
    let (order, is_source) = reservation.map(|it| (it.order, it.is_source)).ok_or(NO_TICKET)?;
    client(cx, peer, &[])?;
    cx.command.session.is_migrator = true;
    if is_source || wants_stream {
        cx.command.keys.stream_mut().open();
    }
    cx.command.reply.integer(order.cast_signed());
    Ok(())
}

/// As [`migrator`]. Only the connection that `feeds` may write.
fn importer(cx: &mut NodeContext<'_>, peer: Peer, feeds: bool) -> CmdResult {
    let is_leased = replication(cx).has_lease(monotonic_clock());
    let order = cx.node.follower.import.as_ref().and_then(|import| import.order());
    let order = order.filter(|_| is_leased).ok_or(NO_TICKET)?;
    if feeds && cx.node.follower.failure().is_some() {
        return Err(ErrorReply::new("ERR the import has stopped at a write that failed").into());
    }
    client(cx, peer, &[])?;
    let session = &mut *cx.command.session;
    if feeds {
        session.become_master();
        let (parts, mut around) = cx.node.split(cx.command.keys);
        let intake = parts.follower.intake().expect("only a master with an intake has an order");
        intake.attach(&mut around, session.token);
    } else {
        // The source decides when a key expires, so the comparison must see the keys that are due here.
        (session.is_migrator, session.is_import_source) = (true, true);
        cx.command.reply.integer(order.cast_signed());
    }
    Ok(())
}

fn lease(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 3)?;
    let (nonce, epoch) = (word(words, 0, "nonce")?, word(words, 1, "epoch").map(Epoch)?);
    let ttl_ms = milliseconds(words, 2)?;
    replication(cx).grant(nonce, epoch, ttl_ms)
}

fn role(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let kind = words.first().map(|word| word.to_ascii_uppercase()).unwrap_or_default();
    let order = match kind.as_slice() {
        b"MASTER" => {
            let set = match words.get(3..) {
                Some([]) | None => InSyncSet::default(),
                Some(set) => in_sync_set(set)?,
            };
            count(words, if set.version == 0 { 3 } else { 7 })?;
            let endpoint = match words[2] {
                b"-" => None,
                _ => Some(word(words, 2, "endpoint")?),
            };
            Order::Master { epoch: word(words, 1, "epoch").map(Epoch)?, endpoint, set }
        }
        b"REPLICA" => {
            count(words, 4)?;
            Order::Replica {
                epoch: word(words, 1, "epoch").map(Epoch)?,
                master: word(words, 2, "node")?,
                address: word(words, 3, "address")?,
            }
        }
        _ => return Err(ErrorReply::SYNTAX),
    };
    let keys = &*cx.command.keys;
    cx.node.replication.as_mut().expect("a node of a cluster").accept(order, keys)?;
    cx.node.refresh_standing();
    Ok(())
}

fn routes(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    let routes = serde_json::from_slice(words[0]);
    let routes =
        routes.map_err(|error| ErrorReply::from(format!("ERR invalid routes: {error}")))?;
    cx.node.adopt_routes(cx.command.keys, routes);
    Ok(())
}

fn moves(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let version = if words.len() < 2 { 0 } else { word(words, 1, "version")? };
    count(words, words.len().clamp(1, 2))?;
    cx.node.moves.receive_orders(words[0], version, cx.node.sharding.as_deref_mut())
}

/// The proxy has checked the password of the user; what the user may do is checked here.
fn serve(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    // First: if this is refused, the commands that follow already must not run for the user before.
    connection::start_anew(cx);
    let session = &mut *cx.command.session;
    (session.is_internal, session.is_proxied) = (true, false);
    cx.node.front.clients.count_as(session.token, Counted::Peer);
    let (words, options) = words.split_at(words.len().min(3));
    count(words, 3)?;
    let tracked = match options {
        [] => None,
        // The proxy passes on what its client is told, also to others.
        options => Tracked::parse(options, None, |_| false)?,
    };
    if cx.node.sharding.is_none() {
        return Err(NO_ROUTES);
    }
    let Some(user) = cx.node.front.acl.user(words[0]).cloned() else {
        return Err(format!("NOUSER {}", String::from_utf8_lossy(words[0])).into());
    };
    let db: u16 = word(words, 1, "database")?;
    if db >= cx.node.env.limits.databases {
        return Err(ErrorReply::DB_OUT_OF_RANGE);
    }
    let protocol = match words[2] {
        b"2" => Protocol::Resp2,
        b"3" => Protocol::Resp3,
        _ => return Err(ErrorReply::new("ERR invalid protocol")),
    };
    let session = &mut *cx.command.session;
    session.log_in(&user);
    (session.db, session.protocol) = (db, protocol);
    (session.is_internal, session.is_proxied) = (false, true);
    cx.node.front.clients.count_as(session.token, Counted::Proxied);
    cx.node.front.clients.note_bytes(session.token, 0);
    if let Some(tracked) = tracked {
        cx.node.front.tracking.enable(cx.command.session, tracked);
        cx.node.front.follow_trackers(cx.command.keys);
    }
    cx.command.keys.select(db);
    cx.command.reply.set_protocol(protocol);
    Ok(())
}

fn position(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    count(words, 0)?;
    let replication = cx.node.replication.as_ref().expect("a node of a cluster");
    let keys = &*cx.command.keys;
    let position = replication.served_position(keys).ok_or(NO_ROLE)?;
    cx.command.reply.simple(&position.to_string());
    Ok(())
}

/// As READONLY, on terms. Answered like POSITION: a proxy that hears an error asks the master instead.
fn read(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    count(words, 2)?;
    let terms =
        ReadTerms { position: word(words, 0, "position")?, lag_ms_max: milliseconds(words, 1)? };
    let session = &mut *cx.command.session;
    if !session.is_proxied {
        return Err(NOT_SERVED.into());
    }
    (session.reads_replica, session.read_terms) = (true, Some(terms));
    position(cx, &[])
}

/// The next subscription comes from another shard.
fn missed(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 0)?;
    cx.command.session.has_missed = true;
    Ok(())
}

/// What nodes do not see is to be found where everything else is that was denied.
fn denied(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 5)?;
    let incident = Incident {
        reason: Reason::parse(words[0]).ok_or(ErrorReply::new("ERR invalid reason"))?,
        context: Context::parse(words[1]).ok_or(ErrorReply::new("ERR invalid context"))?,
        object: words[2].to_vec(),
        username: words[3].to_vec(),
        client: words[4].to_vec(),
        at: cx.node.env.now,
    };
    cx.node.front.acl.log.add(incident);
    Ok(())
}

fn in_sync_set(words: &[&[u8]]) -> Result<InSyncSet, ErrorReply> {
    let words: Vec<&str> = words.iter().filter_map(|word| str::from_utf8(word).ok()).collect();
    let set = words.try_into().ok().and_then(|words| InSyncSet::parse(words).ok());
    set.filter(|set| set.version > 0).ok_or(ErrorReply::new("ERR invalid in-sync set"))
}

fn fence(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 2)?;
    let (epoch, ms) = (word(words, 0, "epoch").map(Epoch)?, milliseconds(words, 1)?);
    replication(cx).check_master(epoch)?;
    tracing::info!(%epoch, ms, "writes are held");
    let now = monotonic_clock();
    replication(cx).fence(Some(now));
    cx.node.env.holds.fence_until = Some(now.plus_ms(ms));
    Ok(())
}

fn unfence(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    let epoch: Epoch = word(words, 0, "epoch").map(Epoch)?;
    replication(cx).check_master(epoch)?;
    tracing::info!(%epoch, "writes go on");
    replication(cx).fence(None);
    cx.node.env.holds.fence_until = None;
    Ok(())
}

fn source(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    cx.node.follower.order_import(words[0], cx.node.env.now)
}

fn scrub(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 2)?;
    replication(cx).check_master(word(words, 0, "epoch").map(Epoch)?)?;
    cx.command.keys.scrub.want(word(words, 1, "order")?);
    Ok(())
}

fn settings(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    let told = serde_json::from_slice(words[0]);
    let told = told.map_err(|error| ErrorReply::from(format!("ERR invalid settings: {error}")))?;
    let adopted = instance::adopt(cx, &told);
    if let Some(instance) = &mut cx.node.instance {
        instance.told = words[0].to_vec();
    }
    adopted
}

fn access(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    cx.node.front.hear_access(words[0])
}

fn settled(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let error = words.get(1).map(|text| String::from_utf8_lossy(text).into_owned());
    if cx.node.settle(word(words, 0, "number")?, error) {
        let told = cx.node.instance.as_ref().map(|instance| instance.told.clone());
        // What the node cannot follow of these was reported when they came.
        let _ = settings(cx, &[&told.unwrap_or_default()]);
    }
    Ok(())
}

fn check_debug(cx: &NodeContext<'_>) -> Result<(), ErrorReply> {
    let is_allowed = cx.node.env.config.settings().enable_debug_command.allows(true);
    is_allowed.then_some(()).ok_or(ErrorReply::new("ERR only with enable-debug-command"))
}

fn clock(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    check_debug(cx)?;
    cx.node.env.clock.begin_anew(word(words, 0, "time")?);
    Ok(())
}

fn flip(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 2)?;
    check_debug(cx)?;
    let db: u16 = word(words, 0, "database")?;
    flip_bit(cx.command.keys, db, words[1])
}

fn sync(cx: &mut NodeContext<'_>, peer: Peer, epoch: Epoch, words: &[&[u8]]) -> CmdResult {
    let Peer::Node(node) = peer else {
        return Err(ErrorReply::new("ERR only a node follows").into());
    };
    let request = SyncRequest::parse(words)?;
    replication(cx).check_master(epoch)?;
    replication(cx).check_complete()?;
    let ask = Ask { node, request };
    cx.node.front.requests.push(Request::Attach(cx.command.session.token, Box::new(ask)));
    Ok(())
}

fn slots(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    if !matches!(peer, Peer::Node(_)) {
        return Err(ErrorReply::new("ERR only a node copies slots").into());
    }
    let request = SlotsRequest::parse(words)?;
    cx.node.moves.check_slots(&cx.node.env.clock, cx.command.keys, &request)?;
    cx.node.front.requests.push(Request::Give(cx.command.session.token, Box::new(request)));
    Ok(())
}

fn definitions(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> CmdResult {
    count(words, 0)?;
    cx.command.reply.bulk(&crate::context::definitions::encode(cx.command.keys));
    Ok(())
}

fn has_slots(
    cx: &NodeContext<'_>,
    words: &[&[u8]],
    has: fn(&Sharding, &SlotSet) -> bool,
) -> Result<(), ErrorReply> {
    count(words, 1)?;
    let slots: SlotSet = word(words, 0, "slots")?;
    let is_served = cx.node.sharding.as_ref().is_some_and(|sharding| has(sharding, &slots));
    is_served.then_some(()).ok_or(ErrorReply::new("TRYAGAIN this node does not serve them yet"))
}

fn keep(cx: &mut NodeContext<'_>, words: &[&[u8]]) -> Result<(), ErrorReply> {
    count(words, 1)?;
    let archived = if words[0] == b"-" { None } else { Some(word(words, 0, "op")?) };
    let kept = cx.command.keys.keep_behind(archived);
    kept.map_err(|error| ErrorReply::from(format!("ERR {error}")))
}

fn listens(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let Peer::Node(node) = peer else { return Err(ONLY_NODES) };
    count(words, 1)?;
    let listens = word::<u8>(words, 0, "answer")? > 0;
    cx.node.note_source(node, cx.command.session.token, listens);
    Ok(())
}

fn publish(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    let Peer::Node(node) = peer else { return Err(ONLY_NODES.into()) };
    let [audience, _, channel, text] = words else { return Err(ErrorReply::SYNTAX.into()) };
    let audience = Audience::parse(audience).ok_or(ErrorReply::SYNTAX)?;
    let version: u64 = word(words, 1, "version")?;
    cx.node.deliver(node, cx.command.session, (audience, version), channel, text)?;
    Ok(())
}

fn ready(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    let Peer::Node(node) = peer else { return Err(ONLY_NODES.into()) };
    count(words, 1)?;
    let link = (node, cx.command.session.token);
    let Ready { now, newest, has_written } = cx.node.check_cut(cx.command.keys, link, words[0])?;
    if cx.node.drain_for_cut(cx.command.keys) {
        cx.command.reply.null();
        return Ok(());
    }
    cx.command.reply.array(3);
    for number in [now.0, newest, u64::from(has_written)] {
        cx.command.reply.integer(number.cast_signed());
    }
    Ok(())
}

fn hold(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> Result<(), ErrorReply> {
    let Peer::Node(node) = peer else { return Err(ONLY_NODES) };
    count(words, 2)?;
    cx.node.check_cut(cx.command.keys, (node, cx.command.session.token), words[1])?;
    cx.node.hold_for_cut(cx.command.keys, word(words, 0, "number")?)
}

fn release(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    if !matches!(peer, Peer::Node(_)) {
        return Err(ONLY_NODES.into());
    }
    count(words, 1)?;
    let was_last = cx.node.release_cut(cx.command.keys, word(words, 0, "number")?);
    cx.command.reply.integer(was_last.into());
    Ok(())
}
