//! WAIT, WAITAOF, ROLE, REPLICAOF, FAILOVER: what a client may know of replicas.
//!
//! A client that waits is parked without a key; the executor looks at it when an acknowledgement came
//! or its time is up, and answers with what was reached until then.

use base::UnixMs;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, BlockOn, CmdResult, Handler, NodeContext, Stop, TimeoutReply};
use crate::basics::outcome::Quorum;
use crate::transfers::interop::failover::{Order, Target};

pub(crate) const COMMANDS: &[Binding] = &[
    ("failover", Handler::Node(failover)),
    ("replicaof", Handler::Node(replicaof)),
    ("slaveof", Handler::Node(replicaof)),
    ("role", Handler::Node(role)),
    ("wait", Handler::Node(wait)),
    ("waitaof", Handler::Node(waitaof)),
];

const NOT_BY_CLIENTS: ErrorReply = ErrorReply::new(
    "ERR REPLICAOF is not available: the config server assigns the roles of nodes. A new instance takes over the data of another \
     server: pollux instance create NAME --from redis://HOST:PORT",
);
const NOT_WITHOUT_LOG: ErrorReply =
    ErrorReply::new("ERR REPLICAOF is not available: this node keeps no log");

/// Answers at once when it is met, else parks the client.
fn wait_for(cx: &mut NodeContext<'_>, quorum: Quorum, timeout_ms: u64) -> CmdResult {
    let reached = quorum.reached(cx.node, cx.command.keys);
    if quorum.is_met(reached) {
        quorum.reply(&mut cx.command.reply, reached);
        return Ok(());
    }
    cx.node.front.source.wants_acks = !cx.node.front.source.is_empty();
    Err(Stop::Block(BlockOn::without_keys(
        (timeout_ms > 0).then(|| cx.node.env.now.plus_ms(timeout_ms)),
        TimeoutReply::Reached(quorum),
    )))
}

/// Milliseconds to wait; the end of the wait must be a time that Redis can tell.
pub(super) fn timeout_ms(args: &Args<'_>, at: usize, now: UnixMs) -> Result<u64, Stop> {
    let ms = args
        .int(at)
        .map_err(|_| ErrorReply::new("ERR timeout is not an integer or out of range"))?;
    let ms = u64::try_from(ms).map_err(|_| ErrorReply::new("ERR timeout is negative"))?;
    if ms > (i64::MAX as u64).saturating_sub(now.0) {
        return Err(ErrorReply::new("ERR timeout is out of range").into());
    }
    Ok(ms)
}

/// The newest op that the client may have written. Proxies and migrations also write by other connections.
fn written_op(cx: &NodeContext<'_>) -> u64 {
    match cx.command.session.is_proxied || cx.command.session.is_migrator {
        true => cx.command.keys.newest_op(),
        false => cx.command.session.waits_for_op,
    }
}

fn refuse_replica(cx: &NodeContext<'_>, name: &str) -> Result<(), Stop> {
    if !cx.command.keys.is_replica() || cx.command.session.is_migrator {
        return Ok(());
    }
    let text = format!(
        "ERR {name} cannot be used with replica instances. Please also note that since Redis 4.0 if a \
         replica is configured to be writable (which is not the default) writes to replicas are just \
         local and are not propagated."
    );
    Err(ErrorReply::from(text).into())
}

/// `WAIT numreplicas timeout`
fn wait(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    refuse_replica(cx, "WAIT")?;
    let replicas = usize::try_from(args.int(1)?).unwrap_or(0);
    let timeout_ms = timeout_ms(args, 2, cx.command.keys.now())?;
    let op = written_op(cx);
    wait_for(cx, Quorum { op, local: false, replicas, is_durable: false }, timeout_ms)
}

/// `WAITAOF numlocal numreplicas timeout`
fn waitaof(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let local = match args.int(1)? {
        local @ (0 | 1) => local == 1,
        _ => {
            let text = "ERR value is out of range, value must between 0 and 1";
            return Err(ErrorReply::new(text).into());
        }
    };
    let replicas =
        base::number::parse_i64(args.key(2)).and_then(|count| usize::try_from(count).ok());
    let replicas =
        replicas.ok_or(ErrorReply::new("ERR value is out of range, must be positive"))?;
    let timeout_ms = timeout_ms(args, 3, cx.command.keys.now())?;
    refuse_replica(cx, "WAITAOF")?;
    if local || replicas > 0 {
        super::server::require_disk(cx)?;
    }
    let op = written_op(cx);
    wait_for(cx, Quorum { op, local, replicas, is_durable: true }, timeout_ms)
}

/// `REPLICAOF host port`, `REPLICAOF NO ONE`. In an instance that is for the config server to decide: a node that changed its
/// role by itself could be a second master.
fn replicaof(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if cx.node.follower.failover.is_some() {
        let text = "ERR REPLICAOF not allowed while failing over.";
        return Err(ErrorReply::new(text).into());
    }
    if args.is(1, "NO") && args.is(2, "ONE") {
        if cx.node.replication.is_some() && cx.command.keys.is_replica() {
            return Err(NOT_BY_CLIENTS.into());
        }
        let (parts, mut around) = cx.node.split(cx.command.keys);
        parts.follower.lead_alone(&mut around);
        cx.node.env.config.note_master("");
        cx.command.reply.ok();
        return Ok(());
    }
    let port = base::number::parse_i64(args.key(2)).and_then(|port| u16::try_from(port).ok());
    let port = port.ok_or(ErrorReply::new("ERR Invalid master port"))?;
    let host = String::from_utf8_lossy(args.key(1)).into_owned();
    if cx.command.session.is_replica() {
        let text = "ERR Command is not valid when client is a replica.";
        return Err(ErrorReply::new(text).into());
    }
    if cx.node.replication.is_some() {
        return Err(NOT_BY_CLIENTS.into());
    }
    if cx.command.keys.log().is_none() {
        return Err(NOT_WITHOUT_LOG.into());
    }
    if cx.node.follower.sink.as_ref().is_some_and(|sink| sink.is_of(&host, port)) {
        cx.command.reply.simple("OK Already connected to specified master");
        return Ok(());
    }
    cx.node.env.config.note_master(&format!("{host} {port}"));
    let (parts, mut around) = cx.node.split(cx.command.keys);
    parts.follower.follow_redis(&mut around, host, port, 0);
    cx.command.reply.ok();
    Ok(())
}

/// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT ms]`. In an instance nobody but the config server moves a mastership.
fn failover(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() == 2 && args.is(1, "abort") {
        let (parts, mut around) = cx.node.split(cx.command.keys);
        if !parts.follower.abort_failover(&mut around, "Failover manually aborted") {
            return Err(ErrorReply::new("ERR No failover in progress.").into());
        }
        cx.command.reply.ok();
        return Ok(());
    }
    let order = failover_order(args)?;
    if cx.node.follower.failover.is_some() {
        return Err(ErrorReply::new("ERR FAILOVER already in progress.").into());
    }
    if cx.command.keys.is_replica() {
        let text = "ERR FAILOVER is not valid when server is a replica.";
        return Err(ErrorReply::new(text).into());
    }
    if cx.node.replication.is_some() {
        let text =
            "ERR FAILOVER is not available: `pollux instance failover NAME` moves the master";
        return Err(ErrorReply::new(text).into());
    }
    let (parts, mut around) = cx.node.split(cx.command.keys);
    parts.follower.begin_failover(&mut around, order)?;
    cx.command.reply.ok();
    Ok(())
}

fn failover_order(args: &Args<'_>) -> Result<Order, Stop> {
    let mut order = Order::default();
    let mut at = 1;
    while at < args.len() {
        let left = args.len() - at - 1;
        if args.is(at, "timeout") && left >= 1 && order.timeout_ms.is_none() {
            let ms = u64::try_from(args.int(at + 1)?).ok().filter(|ms| *ms > 0);
            let wrong = ErrorReply::new("ERR FAILOVER timeout must be greater than 0");
            order.timeout_ms = Some(ms.ok_or(wrong)?);
            at += 1;
        } else if args.is(at, "to") && left >= 2 && order.target.is_none() {
            let host = String::from_utf8_lossy(args.key(at + 1)).into_owned();
            // A port that nobody can have belongs to no replica.
            let port = u16::try_from(args.int(at + 2)?).unwrap_or(0);
            order.target = Some(Target { host, port });
            at += 2;
        } else if args.is(at, "force") && !order.is_forced {
            order.is_forced = true;
        } else {
            return Err(ErrorReply::SYNTAX.into());
        }
        at += 1;
    }
    Ok(order)
}

fn role(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.node.refresh_facts(cx.command.keys);
    let facts = &cx.node.env.facts.replication;
    let offset = i64::try_from(cx.node.replication_offset(cx.command.keys)).unwrap_or(i64::MAX);
    let reply = &mut cx.command.reply;
    if let Some(master) = &facts.master {
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(master.host.as_bytes());
        reply.integer(i64::from(master.port));
        reply.bulk(master.state.as_bytes());
        reply.integer(offset);
        return Ok(());
    }
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(offset);
    let online = || facts.replicas.iter().filter(|replica| replica.state == "online");
    reply.array(online().count());
    for replica in online() {
        reply.array(3);
        reply.bulk(replica.host.as_bytes());
        reply.bulk(replica.port.to_string().as_bytes());
        reply.bulk(replica.acked.to_string().as_bytes());
    }
    Ok(())
}
