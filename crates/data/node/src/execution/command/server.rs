//! INFO, TIME, LOLWUT, SHUTDOWN, and the commands that ask for a checkpoint.

use wire::resp::reply::ErrorReply;

use super::{
    Args, Binding, BlockOn, CmdResult, CommandContext, Handler, NodeContext, Stop, TimeoutReply,
};
use crate::basics::clock::wall_clock_micros;
use crate::basics::config::ShutdownWords;
use crate::context::script;
use crate::persistence::checkpoint::{CANCELLED, NO_DISK, SaveKind, Saving};
use crate::persistence::requests::Settled;
use crate::server::info;
use crate::server::node::Node;

pub(crate) const COMMANDS: &[Binding] = &[
    ("bgrewriteaof", Handler::Node(bgrewriteaof)),
    ("bgsave", Handler::Node(bgsave)),
    ("info", Handler::Node(info)),
    ("lastsave", Handler::Node(lastsave)),
    ("lolwut", Handler::Node(lolwut)),
    ("monitor", Handler::Node(monitor)),
    ("save", Handler::Node(save)),
    ("shutdown", Handler::Node(shutdown)),
    ("time", Handler::Data(time)),
];

fn error(text: &'static str) -> Stop {
    Stop::Error(ErrorReply::new(text))
}

fn info(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.node.refresh_facts(cx.command.keys);
    let text = info::text(cx, &args.from(1));
    cx.command.reply.verbatim("txt", &text);
    Ok(())
}

/// The clock of now, not of the turn: clients measure with it. In scripts and transactions it stands still, as in Redis
/// 7.2, but moves on when a script becomes slow and others are served.
fn time(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    let is_still = cx.keys.is_for_script || cx.session.runs_transaction;
    let us = if is_still { cx.keys.shown_us } else { wall_clock_micros() };
    let (seconds, microseconds) = (us / 1_000_000, us % 1_000_000);
    cx.reply.array(2);
    cx.reply.bulk(seconds.to_string().as_bytes());
    cx.reply.bulk(microseconds.to_string().as_bytes());
    Ok(())
}

fn lastsave(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let at = cx.node.checkpointer.facts.last_save_at;
    let at = cx.node.env.clock.times().to_system(at).seconds();
    cx.command.reply.integer(i64::try_from(at).unwrap_or(i64::MAX));
    Ok(())
}

const IN_PROGRESS: &str = "ERR Background save already in progress";

const REWRITE_IN_PROGRESS: &str = "ERR Background append only file rewriting already in progress";
const OTHER_IN_PROGRESS: &str = "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE \
                                 SCHEDULE in order to schedule a BGSAVE whenever possible.";

/// What became of the wish for a checkpoint.
enum Order {
    Begins,
    /// It comes behind the one that runs, which is of the other kind.
    Follows,
}

/// Asks for a checkpoint; refused when one of its kind is on its way.
fn want_save(cx: &mut NodeContext<'_>, kind: SaveKind) -> Result<Order, Stop> {
    require_disk(cx)?;
    match cx.node.checkpointer.saving {
        Saving::Idle if cx.command.keys.log().is_none() => {
            Err(error("ERR This node keeps its data in memory only"))
        }
        Saving::Wanted(running) | Saving::Running(running) if running == kind => {
            let is_rewrite = kind == SaveKind::Rewrite;
            Err(error(if is_rewrite { REWRITE_IN_PROGRESS } else { IN_PROGRESS }))
        }
        Saving::Wanted(_) | Saving::Running(_) => {
            cx.node.checkpointer.save_next = Some(kind);
            Ok(Order::Follows)
        }
        Saving::Idle => {
            cx.node.checkpointer.saving = Saving::Wanted(kind);
            Ok(Order::Begins)
        }
    }
}

/// Refuses a command that needs files.
pub(super) fn require_disk(cx: &NodeContext<'_>) -> CmdResult {
    match cx.command.keys.takes_checkpoints() {
        true => Ok(()),
        false => Err(ErrorReply::from(format!("ERR {NO_DISK}")).into()),
    }
}

/// Gives up the checkpoint that is to be made next, else the one that is being made. As Valkey 8.1 does it; but what replicas
/// have ordered is theirs, and one that makes the log short is given up as well: nobody sees a difference.
fn cancel_save(cx: &mut NodeContext<'_>) -> CmdResult {
    let node = &mut *cx.node;
    let is_snapshot_next = node.checkpointer.save_next == Some(SaveKind::Snapshot);
    let is_running = match node.checkpointer.saving {
        Saving::Running(SaveKind::Snapshot) => true,
        Saving::Running(SaveKind::Rewrite) => !is_snapshot_next,
        Saving::Wanted(_) | Saving::Idle => false,
    };
    let text = if is_running {
        match node.checkpointer.requests.settled() {
            Some(Settled::ForReplicas) => {
                return Err(error("ERR A replica waits for the background save in progress"));
            }
            Some(Settled::Complete) => {
                return Err(error("ERR The background save is complete, but for its name"));
            }
            None => {}
        }
        node.checkpointer.save_cancelled = true;
        CANCELLED
    } else if is_snapshot_next || matches!(node.checkpointer.saving, Saving::Wanted(_)) {
        node.checkpointer.cancel_next(&mut node.front);
        "Scheduled save cancelled"
    } else {
        return Err(error("ERR Background saving is currently not in progress or scheduled"));
    };
    cx.command.reply.simple(text);
    Ok(())
}

/// `BGSAVE [SCHEDULE | CANCEL]`
fn bgsave(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() == 2 && args.is(1, "CANCEL") {
        return cancel_save(cx);
    }
    let is_schedule = args.len() == 2 && args.is(1, "SCHEDULE");
    if args.len() > 1 && !is_schedule {
        return Err(ErrorReply::SYNTAX.into());
    }
    let is_rewriting = |saving| {
        matches!(saving, Saving::Wanted(SaveKind::Rewrite) | Saving::Running(SaveKind::Rewrite))
    };
    if !is_schedule && is_rewriting(cx.node.checkpointer.saving) {
        return Err(error(OTHER_IN_PROGRESS));
    }
    let text = match want_save(cx, SaveKind::Snapshot)? {
        Order::Begins => "Background saving started",
        Order::Follows => "Background saving scheduled",
    };
    cx.command.reply.simple(text);
    Ok(())
}

/// A checkpoint is what makes the log short here.
fn bgrewriteaof(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let text = match want_save(cx, SaveKind::Rewrite)? {
        Order::Begins => "Background append only file rewriting started",
        Order::Follows => "Background append only file rewriting scheduled",
    };
    cx.command.reply.simple(text);
    Ok(())
}

/// Answers when the checkpoint is complete; others are served meanwhile.
fn save(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    want_save(cx, SaveKind::Snapshot)?;
    Err(Stop::Block(BlockOn::without_keys(None, TimeoutReply::Ok)))
}

/// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]`. The log holds everything that was acknowledged, so NOSAVE
/// loses nothing where there is a log: it only leaves `dump.rdb` as it is. No reply: the connection ends with the
/// process, after a wait for replicas of Redis unless NOW is said.
fn shutdown(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let has = |word: &str| (1..args.len()).any(|at| args.is(at, word));
    let known = ["NOSAVE", "SAVE", "NOW", "FORCE", "ABORT", "SAFE", "FAILOVER"];
    let is_known = |at: usize| known.iter().any(|word| args.is(at, word));
    if !(1..args.len()).all(is_known)
        || (has("NOSAVE") && has("SAVE"))
        || (has("ABORT") && args.len() > 2)
    {
        return Err(ErrorReply::SYNTAX.into());
    }
    if has("ABORT") {
        if !cx.node.departure.abort(&mut cx.node.env, &mut cx.node.front) {
            return Err(error("ERR No shutdown in progress."));
        }
        cx.command.reply.ok();
        return Ok(());
    }
    if let Some(running) = &cx.node.scripts.running
        && !has("NOSAVE")
    {
        return Err(script::busy(running.kind).into());
    }
    let is_master = cx.node.replication.as_ref().is_some_and(|it| it.is_master());
    if is_master && has("SAFE") && !has("FORCE") {
        return Err(error("ERR This node is a master. First run: pollux instance failover NAME"));
    }
    if has("FAILOVER") && cx.node.replication.is_none() {
        return Err(error("ERR SHUTDOWN FAILOVER is only supported in cluster mode."));
    }
    let ending = ShutdownWords::new(has);
    cx.node.departure.options = ending;
    if cx.node.replication.is_some() {
        cx.node.departure.is_due = true;
        return Ok(());
    }
    // While a script runs nobody else would be served, and nobody would end the wait.
    let is_alone = cx.node.scripts.running.is_some();
    let Node { departure, env, front, .. } = &mut *cx.node;
    departure.begin(env, front, cx.command.keys, ending.is_now || is_alone);
    if is_alone {
        return Ok(());
    }
    // The client hears an error if the node cannot end.
    Err(Stop::Block(BlockOn::without_keys(None, TimeoutReply::Ok)))
}

/// The twins, by their brightest stars.
const GEMINI: &str = "
        Castor *              * Pollux
              / \\            / \\
             *   \\          /   *
            /     *--------*     \\
           *      |        |      *
          /       *        *       \\
         *       /          \\       *
                *            *

";

/// `LOLWUT [VERSION version [argument ...]]`: there is one picture for all versions.
fn lolwut(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() >= 3 && args.is(1, "VERSION") {
        (2..args.len()).try_for_each(|at| args.int(at).map(|_| ()))?;
    }
    let (redis, own) = (cx.node.env.redis_version, env!("CARGO_PKG_VERSION"));
    let text = format!("{GEMINI}Redis ver. {redis} (Pollux {own})\n");
    cx.command.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn monitor(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    let session = &mut *cx.command.session;
    if !session.is_monitor {
        session.is_monitor = true;
        cx.node.front.monitors.push(session.token);
        cx.command.reply.ok();
    }
    Ok(())
}
