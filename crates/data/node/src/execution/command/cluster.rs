//! CLUSTER, READONLY, READWRITE, ASKING: the slot map in the forms that clients of Redis Cluster read.
//!
//! Ids have 40 digits, as theirs: a node's begins with its number, as redis-cli shows the first eight, a shard's ends with it.
//! The rest is the id of the cluster.

use std::cmp::Reverse;
use std::fmt::Write as _;

use base::number::parse_i64;
use base::routes::{NodeRoute, Routes, ShardRoute};
use base::{ClusterId, NodeId, ShardId, Slot, Tick};
use binlog::Owner;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::help::help;
use super::{Args, Binding, CmdResult, Handler, NodeContext, Stop, wrong_form};
use crate::basics::clock::monotonic_clock;
use crate::policies::sharding::Sharding;
use crate::server::node::Node;

pub(crate) const COMMANDS: &[Binding] = &[
    ("asking", Handler::Node(asking)),
    ("readonly", Handler::Node(|cx, _| read_replica(cx, true))),
    ("readwrite", Handler::Node(|cx, _| read_replica(cx, false))),
    ("cluster|addslots", Handler::Node(refuse)),
    ("cluster|addslotsrange", Handler::Node(refuse)),
    ("cluster|bumpepoch", Handler::Node(refuse)),
    ("cluster|count-failure-reports", Handler::Node(count_failure_reports)),
    ("cluster|countkeysinslot", Handler::Node(count_keys)),
    ("cluster|delslots", Handler::Node(refuse)),
    ("cluster|delslotsrange", Handler::Node(refuse)),
    ("cluster|failover", Handler::Node(refuse)),
    ("cluster|flushslots", Handler::Node(refuse)),
    ("cluster|forget", Handler::Node(refuse)),
    ("cluster|getkeysinslot", Handler::Node(get_keys)),
    ("cluster|help", Handler::Node(show_help)),
    ("cluster|info", Handler::Node(info)),
    ("cluster|keyslot", Handler::Node(key_slot)),
    ("cluster|links", Handler::Node(links)),
    ("cluster|meet", Handler::Node(refuse)),
    ("cluster|myid", Handler::Node(my_id)),
    ("cluster|myshardid", Handler::Node(my_shard_id)),
    ("cluster|nodes", Handler::Node(nodes)),
    ("cluster|replicas", Handler::Node(replicas)),
    ("cluster|replicate", Handler::Node(refuse)),
    ("cluster|reset", Handler::Node(refuse)),
    ("cluster|saveconfig", Handler::Node(save_config)),
    ("cluster|set-config-epoch", Handler::Node(refuse)),
    ("cluster|setslot", Handler::Node(refuse)),
    ("cluster|shards", Handler::Node(shards)),
    ("cluster|slaves", Handler::Node(replicas)),
    ("cluster|slot-stats", Handler::Node(slot_stats)),
    ("cluster|slots", Handler::Node(slots)),
];

const NO_CLUSTER: ErrorReply = ErrorReply::new(catalog::routing::NO_CLUSTER);

/// What the node knows of the shards; an error where there is only one.
fn sharding(node: &Node) -> Result<&Sharding, Stop> {
    node.sharding.as_deref().ok_or(Stop::Error(NO_CLUSTER))
}

fn node_id(cluster: ClusterId, node: NodeId) -> String {
    format!("{:08x}{cluster}", node.0)
}

fn shard_id(cluster: ClusterId, shard: ShardId) -> String {
    format!("{cluster}{:08x}", shard.0)
}

/// The nodes of a shard, the master first.
fn nodes_of(route: &ShardRoute) -> impl Iterator<Item = &NodeRoute> {
    route.master.iter().chain(&route.replicas)
}

/// Whether the proxies get no answer from another node.
fn is_down(sharding: &Sharding, node: &NodeRoute, now: Tick) -> bool {
    node.node != sharding.owner().node && sharding.failures.is_down(node.node, now)
}

// --- the client

/// A slot moves as a whole, so no client is ever asked to say it.
fn asking(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    cx.command.reply.ok();
    Ok(())
}

fn read_replica(cx: &mut NodeContext<'_>, reads_replica: bool) -> CmdResult {
    sharding(cx.node)?;
    cx.command.session.reads_replica = reads_replica;
    cx.command.reply.ok();
    Ok(())
}

// --- changes, which are the config servers' to make

/// Where there are several shards, [`Sharding::refuse`] has said already what to use.
fn refuse(_: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    Err(NO_CLUSTER.into())
}

/// The config servers have stored the map.
fn save_config(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    cx.command.reply.ok();
    Ok(())
}

// --- the map

fn show_help(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    help(&mut cx.command, args)
}

fn my_id(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let owner = sharding(cx.node)?.owner();
    cx.command.reply.bulk(node_id(owner.cluster, owner.node).as_bytes());
    Ok(())
}

fn my_shard_id(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let owner = sharding(cx.node)?.owner();
    cx.command.reply.bulk(shard_id(owner.cluster, owner.shard).as_bytes());
    Ok(())
}

/// Nodes have links for messages only, and only as long as there are some: they tell nothing of the state of the cluster.
fn links(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    cx.command.reply.array(0);
    Ok(())
}

/// The state is `ok` if each slot has a shard: nodes answer whatever happens to other shards.
fn info(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let (sharding, now) = (sharding(cx.node)?, monotonic_clock());
    let routes = sharding.routes();
    let count = |is_counted: &dyn Fn(&&ShardRoute) -> bool| {
        routes.shards.iter().filter(is_counted).map(|route| route.slots.len()).sum::<usize>()
    };
    let assigned = count(&|_| true);
    let served =
        count(&|route| route.master.as_ref().is_some_and(|it| !is_down(sharding, it, now)));
    let known = routes.shards.iter().flat_map(nodes_of).count();
    let size = routes.shards.iter().filter(|route| !route.slots.is_empty()).count();
    let state = if assigned == Slot::COUNT { "ok" } else { "fail" };
    let version = routes.version;
    let (bus, received) = cx.node.bus.counts();
    let sent = bus.sent;
    let text = format!(
        "cluster_state:{state}\r\n\
         cluster_slots_assigned:{assigned}\r\n\
         cluster_slots_ok:{served}\r\n\
         cluster_slots_pfail:0\r\n\
         cluster_slots_fail:{}\r\n\
         cluster_known_nodes:{known}\r\n\
         cluster_size:{size}\r\n\
         cluster_current_epoch:{version}\r\n\
         cluster_my_epoch:{version}\r\n\
         cluster_stats_messages_sent:{sent}\r\n\
         cluster_stats_messages_received:{received}\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        assigned - served
    );
    cx.command.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

/// What a line of CLUSTER NODES is about.
struct Line<'a> {
    cluster: ClusterId,
    version: u64,
    route: &'a ShardRoute,
    node: &'a NodeRoute,
    is_myself: bool,
    is_down: bool,
}

impl Line<'_> {
    /// `id ip:port@bus-port flags master ping pong epoch link [slots]`
    fn write(&self, text: &mut String) {
        let Line { cluster, version, route, node, is_myself, is_down } = self;
        let (fail, link) = if *is_down { (",fail", "disconnected") } else { ("", "connected") };
        let is_master = route.master.as_ref().is_some_and(|master| master.node == node.node);
        let myself = if *is_myself { "myself," } else { "" };
        let role = if is_master { "master" } else { "slave" };
        let followed = route.master.as_ref().filter(|_| !is_master);
        let followed = followed.map_or("-".to_owned(), |master| node_id(*cluster, master.node));
        let id = node_id(*cluster, node.node);
        let (ip, port, bus_port) = (node.client.ip(), node.client.port(), node.address.port());
        let written = write!(
            text,
            "{id} {ip}:{port}@{bus_port} {myself}{role}{fail} {followed} 0 0 {version} {link}"
        );
        written.expect("a string takes any text");
        if is_master && !route.slots.is_empty() {
            text.push(' ');
            text.push_str(&route.slots.to_string().replace(',', " "));
        }
    }
}

/// Lines of CLUSTER NODES, for all nodes of these shards.
fn lines<'a>(
    sharding: &'a Sharding,
    routes: impl Iterator<Item = &'a ShardRoute>,
) -> impl Iterator<Item = Line<'a>> {
    let (owner, version) = (sharding.owner(), sharding.routes().version);
    let now = monotonic_clock();
    routes.flat_map(move |route| {
        nodes_of(route).map(move |node| {
            let is_myself = node.node == owner.node;
            let is_down = is_down(sharding, node, now);
            Line { cluster: owner.cluster, version, route, node, is_myself, is_down }
        })
    })
}

fn nodes(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let sharding = sharding(cx.node)?;
    let mut text = String::new();
    let mut has_myself = false;
    for line in lines(sharding, sharding.routes().shards.iter()) {
        line.write(&mut text);
        text.push('\n');
        has_myself |= line.is_myself;
    }
    if let (false, Some(route)) = (has_myself, sharding.own_route())
        && let Some(client) = cx.command.session.local.ip()
    {
        // The routes leave out a replica that lags, but redis-cli wants to know to whom it speaks.
        let Owner { cluster, node, incarnation, .. } = sharding.owner();
        let node = NodeRoute { node, incarnation, host: String::new(), address: client, client };
        let version = sharding.routes().version;
        Line { cluster, version, route, node: &node, is_myself: true, is_down: false }
            .write(&mut text);
        text.push('\n');
    }
    cx.command.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

/// The node with this id, and its shard.
fn find<'a>(sharding: &'a Sharding, id: &[u8]) -> Result<(&'a ShardRoute, &'a NodeRoute), Stop> {
    let cluster = sharding.owner().cluster;
    let all = sharding.routes().shards.iter();
    let mut all = all.flat_map(|route| nodes_of(route).map(move |node| (route, node)));
    let found = all.find(|(_, node)| node_id(cluster, node.node).as_bytes() == id);
    found.ok_or_else(|| {
        let id = String::from_utf8_lossy(id);
        Stop::Error(format!("ERR Unknown node {id}").into())
    })
}

/// `CLUSTER REPLICAS node-id`
fn replicas(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let sharding = sharding(cx.node)?;
    let (route, node) = find(sharding, args.key(2))?;
    if route.master.as_ref().is_none_or(|master| master.node != node.node) {
        return Err(ErrorReply::new("ERR The specified node is not a master").into());
    }
    let reply = &mut cx.command.reply;
    reply.array(route.replicas.len());
    for line in lines(sharding, std::iter::once(route)).skip(1) {
        let mut text = String::new();
        line.write(&mut text);
        reply.bulk(text.as_bytes());
    }
    Ok(())
}

/// Nodes report no failures of others to each other.
fn count_failure_reports(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    find(sharding(cx.node)?, args.key(2))?;
    cx.command.reply.integer(0);
    Ok(())
}

/// Ranges with their nodes, in order. Those of a shard without a master are left out: a client that asks for them is told so.
fn slots(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let sharding = sharding(cx.node)?;
    let (cluster, Routes { shards, .. }) = (sharding.owner().cluster, sharding.routes());
    let served = shards.iter().filter(|route| route.master.is_some());
    let mut ranges: Vec<((Slot, Slot), &ShardRoute)> = served
        .flat_map(|route| route.slots.ranges().into_iter().map(move |range| (range, route)))
        .collect();
    ranges.sort_unstable_by_key(|(range, _)| *range);
    let reply = &mut cx.command.reply;
    reply.array(ranges.len());
    for ((first, last), route) in ranges {
        reply.array(2 + nodes_of(route).count());
        reply.integer(first.get().into());
        reply.integer(last.get().into());
        for node in nodes_of(route) {
            reply.array(4);
            reply.bulk(node.client.ip().to_string().as_bytes());
            reply.integer(node.client.port().into());
            reply.bulk(node_id(cluster, node.node).as_bytes());
            // Other names of the node.
            reply.map(0);
        }
    }
    Ok(())
}

fn shards(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let sharding = sharding(cx.node)?;
    let (owner, newest, now) = (sharding.owner(), cx.command.keys.newest_op(), monotonic_clock());
    let reply = &mut cx.command.reply;
    reply.array(sharding.routes().shards.len());
    for route in &sharding.routes().shards {
        reply.map(2);
        reply.bulk(b"slots");
        let ranges = route.slots.ranges();
        reply.array(2 * ranges.len());
        for (first, last) in ranges {
            reply.integer(first.get().into());
            reply.integer(last.get().into());
        }
        reply.bulk(b"nodes");
        reply.array(nodes_of(route).count());
        for node in nodes_of(route) {
            let is_master = route.master.as_ref().is_some_and(|master| master.node == node.node);
            // How far others are is known to the config servers.
            let offset = if node.node == owner.node { newest } else { 0 };
            describe(reply, &node_id(owner.cluster, node.node), node, is_master, offset);
            reply.bulk(b"health");
            reply.bulk(if is_down(sharding, node, now) { b"fail" } else { b"online" });
        }
    }
    Ok(())
}

/// A node in the reply to CLUSTER SHARDS, except its last field, `health`.
fn describe(reply: &mut ReplyWriter<'_>, id: &str, node: &NodeRoute, is_master: bool, offset: u64) {
    let ip = node.client.ip().to_string();
    reply.map(7);
    reply.bulk(b"id");
    reply.bulk(id.as_bytes());
    reply.bulk(b"port");
    reply.integer(node.client.port().into());
    for (name, value) in [
        ("ip", ip.as_str()),
        ("endpoint", ip.as_str()),
        ("role", if is_master { "master" } else { "replica" }),
    ] {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"replication-offset");
    reply.integer(i64::try_from(offset).unwrap_or(i64::MAX));
}

// --- keys

fn key_slot(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    cx.command.reply.integer(cx.command.keys.grouping().slot_of(args.key(2)).get().into());
    Ok(())
}

fn slot_at(args: &Args<'_>, wrong: ErrorReply) -> Result<Slot, Stop> {
    let slot = u16::try_from(args.int(2)?).ok().and_then(Slot::new);
    slot.ok_or(Stop::Error(wrong))
}

/// `CLUSTER COUNTKEYSINSLOT slot`, in the selected database.
fn count_keys(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    let slot = slot_at(args, ErrorReply::new("ERR Invalid slot"))?;
    let keys = &*cx.command.keys;
    cx.command.reply.count(keys.store().db(keys.db()).slot_len(slot));
    Ok(())
}

/// `CLUSTER GETKEYSINSLOT slot count`, in the selected database.
fn get_keys(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    sharding(cx.node)?;
    let wrong = ErrorReply::new("ERR Invalid slot or number of keys");
    let slot = slot_at(args, wrong.clone())?;
    let wanted = usize::try_from(args.int(3)?).map_err(|_| wrong)?;
    let keys = &*cx.command.keys;
    let db = keys.store().db(keys.db());
    let found = wanted.min(db.slot_len(slot));
    cx.command.reply.array(found);
    for entry in db.slot_iter(slot).take(found) {
        cx.command.reply.bulk(entry.key());
    }
    Ok(())
}

/// `CLUSTER SLOT-STATS SLOTSRANGE first last` or `... ORDERBY KEY-COUNT [LIMIT count] [ASC|DESC]`, in the selected database.
/// The number of keys is the only metric, as in Redis without `cluster-slot-stats-enabled`.
fn slot_stats(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let keys = &*cx.command.keys;
    let db = keys.store().db(keys.db());
    let slots = sharding(cx.node)?.slots().iter();
    let mut counts: Vec<(u16, usize)> = slots.map(|slot| (slot.get(), db.slot_len(slot))).collect();
    if args.is(2, "SLOTSRANGE") && args.len() == 5 {
        let slot = |at| {
            let slot = parse_i64(args.key(at)).and_then(|it| Slot::new(it.try_into().ok()?));
            slot.map(Slot::get).ok_or(ErrorReply::new("ERR Invalid or out of range slot"))
        };
        let (first, last) = (slot(3)?, slot(4)?);
        if first > last {
            let text =
                format!("ERR Start slot number {first} is greater than end slot number {last}");
            return Err(Stop::Error(text.into()));
        }
        counts.retain(|(slot, _)| (first..=last).contains(slot));
    } else if args.is(2, "ORDERBY") {
        order_slots(args, &mut counts)?;
    } else {
        return Err(wrong_form(args));
    }
    let reply = &mut cx.command.reply;
    reply.array(counts.len());
    for (slot, count) in counts {
        reply.array(2);
        reply.integer(slot.into());
        reply.map(1);
        reply.bulk(b"key-count");
        reply.count(count);
    }
    Ok(())
}

fn order_slots(args: &Args<'_>, counts: &mut Vec<(u16, usize)>) -> Result<(), ErrorReply> {
    if !args.is(3, "KEY-COUNT") {
        return Err(ErrorReply::new("ERR Unrecognized sort metric for ORDERBY."));
    }
    let (mut at, mut limit, mut is_ascending) = (4, Slot::COUNT, false);
    while at < args.len() {
        if args.is(at, "LIMIT") && at + 1 < args.len() {
            let given = parse_i64(args.key(at + 1)).and_then(|it| usize::try_from(it).ok());
            limit = given.filter(|it| (1..=Slot::COUNT).contains(it)).ok_or(ErrorReply::new(
                "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
            ))?;
            at += 1;
        } else if args.is(at, "ASC") || args.is(at, "DESC") {
            is_ascending = args.is(at, "ASC");
        } else {
            return Err(ErrorReply::SYNTAX);
        }
        at += 1;
    }
    match is_ascending {
        true => counts.sort_by_key(|(_, count)| *count),
        false => counts.sort_by_key(|(_, count)| Reverse(*count)),
    }
    counts.truncate(limit);
    Ok(())
}
