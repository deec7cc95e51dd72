//! The figures of this node for charts and alarms: `POLLUX METRICS`, asked once a second.
//!
//! Their names are those of [`base::metric`]. What a process cannot tell of itself cheaply (CPU time, resident memory, open
//! files) its agent adds.
//!
//! Invariants
//! - An answer takes less than 50 µs of the executor, however many clients and keys there are.
//! - Counters grow as long as the process lives, whatever CONFIG RESETSTAT does to those that INFO shows.

use std::collections::BTreeMap;

use base::Tick;
use base::metric::{Class, Figures};
use binlog::Appender;
use protocol::command_metrics::COUNTERS;
use store::memory;

use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::policies::eviction;
use crate::roles::Replication;
use crate::server::handler::NodeContext;
use crate::server::node::Node;

/// A metric and its value.
type Figure = (&'static str, u64);

/// By the name of a command: a value for each of [`COUNTERS`].
type ByCommand = BTreeMap<&'static str, [u64; COUNTERS.len()]>;

/// Counters that CONFIG RESETSTAT sets back.
const RESETTABLE: usize = 17;

/// What the figures need beyond what is counted anyway.
#[derive(Debug)]
pub(crate) struct Metrics {
    began: Tick,
    /// What CONFIG RESETSTAT has taken from each of the counters.
    taken: [u64; RESETTABLE],
    taken_by_command: ByCommand,
    /// Memory of all clients, as the last walk through them has found (bytes).
    pub(crate) clients_bytes: u64,
}

impl Metrics {
    pub(crate) fn new(began: Tick) -> Metrics {
        Metrics {
            began,
            taken: [0; RESETTABLE],
            taken_by_command: ByCommand::new(),
            clients_bytes: 0,
        }
    }
}

impl Node {
    /// Counts what the threads of replicas have sent since the last call.
    pub(crate) fn count_sent(&mut self) {
        let sent = self.replication.as_deref().map_or(0, Replication::take_sent);
        self.env.counters.repl_bytes_out += sent;
    }
}

/// All that the node knows now.
pub(crate) fn figures(cx: &mut NodeContext<'_>) -> Figures {
    cx.node.count_sent();
    let mut figures = Figures::default();
    for ((name, value), taken) in resettable(cx).into_iter().zip(cx.node.metrics.taken) {
        figures.put(name, value + taken);
    }
    for (name, value) in lasting(cx).into_iter().chain(present(cx)) {
        figures.put(name, value);
    }
    for (class, durations) in Class::ALL.into_iter().zip(&cx.node.env.counters.latencies) {
        figures.put_durations(class.latency(), durations);
    }
    for (command, values) in by_command(cx) {
        for (counter, value) in COUNTERS.iter().zip(values).filter(|(_, value)| *value > 0) {
            figures.put(&counter.report_name(command), value);
        }
    }
    figures
}

/// Since the start of the process.
fn by_command(cx: &NodeContext<'_>) -> ByCommand {
    let mut totals = cx.node.metrics.taken_by_command.clone();
    for (spec, stats) in cx.node.env.counters.commands() {
        let values = [stats.calls, stats.ns_total / 1000, stats.failed + stats.rejected];
        let total = totals.entry(spec.name).or_default();
        total.iter_mut().zip(values).for_each(|(total, value)| *total += value);
    }
    totals
}

/// CONFIG RESETSTAT: what INFO shows counts from 0 again, and what is told here goes on.
pub(crate) fn reset_counters(cx: &mut NodeContext<'_>) {
    let before = resettable(cx);
    cx.node.metrics.taken_by_command = by_command(cx);
    cx.node.env.counters.reset();
    cx.node.front.net.reset_thread_stats();
    cx.command.keys.reset_tally();
    let after = resettable(cx);
    let taken = before.iter().zip(&after).map(|((_, before), (_, after))| before - after);
    cx.node.metrics.taken.iter_mut().zip(taken).for_each(|(sum, taken)| *sum += taken);
}

fn resettable(cx: &NodeContext<'_>) -> [Figure; RESETTABLE] {
    let (stats, tally) = (&cx.node.env.counters, cx.command.keys.tally());
    let [read, write, other] = stats.calls_by_class();
    [
        (Class::Read.commands(), read),
        (Class::Write.commands(), write),
        (Class::Other.commands(), other),
        ("errors", stats.error_replies),
        ("memory_refusals", stats.errors().find(|(code, _)| *code == b"OOM").map_or(0, |it| it.1)),
        ("hits", tally.hits),
        ("misses", tally.misses),
        ("keys_expired", tally.expired),
        ("keys_evicted", tally.evicted),
        ("connections", stats.accepted_connections),
        ("connections_rejected", stats.rejected_connections),
        ("connections_denied", stats.denied_connections),
        ("bytes_in", stats.bytes_in),
        ("bytes_out", stats.bytes_out),
        ("replication_bytes_in", stats.repl_bytes_in),
        ("replication_bytes_out", stats.repl_bytes_out),
        ("full_syncs", stats.sync_full),
    ]
}

/// Counters that nothing sets back.
fn lasting(cx: &NodeContext<'_>) -> [Figure; 5] {
    let node = &*cx.node;
    let lived = monotonic_clock().0.saturating_sub(node.metrics.began.0);
    [
        ("slow_commands", node.env.command_logs.slow.total()),
        ("authentication_failures", node.front.acl.log.denials().auth),
        ("ops", cx.command.keys.logged_ops()),
        ("executor_busy_us", lived.saturating_sub(node.env.counters.waited_ns) / 1000),
        ("executor_idle_us", node.env.counters.waited_ns / 1000),
    ]
}

/// What is so now.
fn present(cx: &NodeContext<'_>) -> [Figure; 14] {
    let (node, keys) = (&*cx.node, &*cx.command.keys);
    let (clients, store) = (&node.front.clients, keys.store());
    let volatile: usize = (0..store.databases()).map(|db| store.db(db).volatile_len()).sum();
    let [_, _, failed_documents] = node.searches.indexes.totals();
    let replication = node.replication.as_deref();
    let (lag_ops, lag_ms) = replication.map_or((0, 0), |role| role.lag(keys, monotonic_clock()));
    let log = keys.log().map(Appender::log);
    let checkpoints = log.as_ref().map(|log| log.manifest().checkpoints).unwrap_or_default();
    let checkpoint_bytes: u64 = checkpoints.iter().map(|checkpoint| checkpoint.bytes).sum();
    let waits_ms = log.map_or(0, |log| node.env.disk.waits_ms(awake_clock(), log.policy()));
    [
        ("clients", clients.direct() as u64),
        ("clients_limit", node.env.limits.maxclients as u64),
        ("clients_blocked", node.front.blocking.count() as u64),
        ("clients_memory_bytes", node.metrics.clients_bytes),
        ("keys", store.len() as u64),
        ("keys_with_expiry", volatile as u64),
        ("documents_failed", failed_documents),
        (
            "memory_used_bytes",
            memory::used_bytes().saturating_sub(eviction::not_counted(
                &node.env,
                &node.front,
                keys,
            )),
        ),
        ("memory_limit_bytes", node.env.limits.maxmemory),
        ("is_master", u64::from(replication.is_some_and(Replication::is_master))),
        ("replica_lag_ops", lag_ops),
        ("replica_lag_ms", lag_ms),
        ("log_bytes", node.checkpointer.facts.log_bytes + checkpoint_bytes),
        ("log_waits_ms", waits_ms),
    ]
}
