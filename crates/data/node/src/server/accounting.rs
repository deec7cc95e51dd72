//! Records a finished command in the counters, the hot keys, the latency monitor and the command logs.

use std::time::Duration;

use catalog::{Args, CommandSpec, Flag};
use net::Token;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::monotonic_clock;
use crate::basics::stats::Ended;
use crate::basics::{latency, slowlog};
use crate::clients::client::Session;
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

/// Counts a command that has just ended. Returns its time if the command was slow or large enough for [`log_call`].
#[inline]
pub(crate) fn measure(
    node: &mut Node,
    keys: &Keyspace,
    spec: &CommandSpec,
    args: &Args<'_>,
    ended: Ended,
) -> Option<Duration> {
    let took = count_call(node, spec, ended);
    let bytes = node.top_keys.count(keys, spec, args);
    if let Some(recording) = &mut node.top_keys.recording {
        recording.count(keys, spec, args, took, bytes);
    }
    let limits = &node.env.limits;
    if took >= limits.noteworthy || bytes >= limits.noteworthy_bytes { Some(took) } else { None }
}

/// Counts a call of a command that has just ended, and returns the time that it took: since the previous
/// command ended, so that each command reads the clock once.
#[inline]
pub(crate) fn count_call(node: &mut Node, spec: &CommandSpec, ended: Ended) -> Duration {
    let tick = monotonic_clock();
    let took = tick.since(node.env.tick);
    node.env.tick = tick;
    let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
    node.env.counters.record(spec.id, ns, ended, node.env.limits.latency_tracking);
    took
}

/// The client of a logged command.
pub(crate) struct Caller {
    address: String,
    name: Vec<u8>,
    token: Token,
    command: u64,
}

impl Caller {
    pub(crate) fn of(session: &Session) -> Caller {
        Caller {
            address: session.peer.to_string(),
            name: session.name.clone(),
            token: session.token,
            command: session.commands,
        }
    }
}

/// Adds a command to the latency monitor, and to each log whose threshold the command has reached.
#[cold]
pub(crate) fn log_call(
    node: &mut Node,
    caller: &Caller,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    took: Duration,
) {
    let event = if spec.has(Flag::Fast) { latency::FAST_COMMAND } else { latency::COMMAND };
    node.env.note_latency(event, took);
    if spec.has(Flag::SkipSlowlog) {
        return;
    }
    let (settings, logs) = (node.env.config.settings(), &mut node.env.command_logs);
    let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
    if logs.slow.takes(micros) {
        node.env.counters.slow.add(micros);
    }
    for (log, cost) in [
        (&mut logs.slow, micros),
        (&mut logs.large_requests, args.request_bytes() as u64),
        (&mut logs.large_replies, node.top_keys.replied as u64),
    ] {
        if log.takes(cost) {
            log.push(slowlog::Entry {
                id: 0,
                unix_seconds: node.env.clock.unix_seconds(),
                cost,
                args: slowlog::trimmed(spec, args, settings),
                address: caller.address.clone(),
                client_name: caller.name.clone(),
                ticket: node.front.ask_caller(caller.token, caller.command),
            });
        }
    }
}

/// Counts an error reply, unless a script has counted the error already.
pub(crate) fn count_error(node: &mut Node, error: &ErrorReply) {
    if !std::mem::take(&mut node.is_error_counted) {
        node.env.counters.error(error.as_bytes());
    }
}
