//! INFO: the state of the node as text, in the fields that Redis 7.2 has and exporters read.
//!
//! ```text
//!   # Section CRLF
//!   field:value CRLF ...
//!   CRLF between sections
//! ```
//!
//! A field of something that this program does not have (such as forks) is there with the value of
//! a Redis that does not use it.

mod memory;
mod refresh;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::io::Write as _;

use base::number::format_bytes;
use catalog::CommandSpec;
pub(crate) use memory::MemoryReport;
use net::ThreadStats;
use store::Store;

use crate::basics::clock::awake_clock;
use crate::basics::disk_stall::room_name;
use crate::basics::outcome::Awaited;
use crate::basics::process;
use crate::basics::stats::{CommandStats, Stats};
use crate::context::status::ReplicaFacts;
use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::{SaveKind, Saving};
use crate::server::handler::NodeContext;
use crate::transfers::interop::failover::Failover;

/// The version of JSON and search that clients are told: that of the modules in Redis 8.0.
pub(crate) const MODULE_VERSION: i64 = 80_000;

/// A title, and the function that writes the fields.
type Section = (&'static str, fn(&mut Fields, &NodeContext<'_>));

/// In the order in which they are shown.
const SECTIONS: &[Section] = &[
    ("Server", server),
    ("TLS", tls),
    ("Clients", clients),
    ("Memory", memory::write),
    ("Persistence", persistence),
    ("Threads", threads),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", |out, _| cpu(out)),
    ("Hotkeys", hotkeys),
    ("Modules", |out, cx| {
        for name in cx.command.keys.modules() {
            let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
            out.field("module", format_args!("name={name},ver={MODULE_VERSION},{rest}"));
        }
    }),
    ("Search", |out, cx| {
        let [indexes, documents, failures] = cx.node.searches.indexes.totals();
        out.field("search_number_of_indexes", indexes);
        let building = cx.node.searches.indexes.building(cx.command.keys.store());
        out.field("search_number_of_active_indexes_indexing", building);
        out.field("search_total_num_docs_in_indexes", documents);
        out.field("search_errors_indexing_failures", failures);
        let debt = cx.node.searches.debt(cx.command.keys).unwrap_or_default();
        out.field("search_debt_keys", debt.keys);
        out.field("search_debt_bytes", debt.bytes);
        out.field("search_debt_ms", debt.ms);
        out.field("search_vectors_outside_graphs", debt.vectors);
    }),
    ("Commandstats", |out, cx| commandstats(out, &cx.node.env.counters)),
    ("Errorstats", |out, cx| errorstats(out, &cx.node.env.counters)),
    ("Latencystats", |out, cx| {
        let env = &cx.node.env;
        latencystats(out, &env.counters, &env.config.settings().latency_percentiles);
    }),
    ("Cluster", |out, cx| out.field("cluster_enabled", u8::from(cx.node.sharding.is_some()))),
    ("Scripting Engines", engines),
    ("Keyspace", |out, cx| keyspace(out, cx.command.keys, cx.node.env.now.0)),
    ("Keysizes", keysizes),
    ("Pollux", pollux),
];

/// The sections that `INFO` alone leaves out. Older tools take a line of Keysizes, `db0_...`, for a database.
const ON_REQUEST: [&str; 6] =
    ["Threads", "Search", "Commandstats", "Latencystats", "Scripting Engines", "Keysizes"];

/// The sections that the names stand for (`default`, `all`, `everything` and sections, in any case); unknown
/// names stand for none.
fn wanted(names: &[&[u8]]) -> Vec<Section> {
    let has = |word: &str| names.iter().any(|name| name.eq_ignore_ascii_case(word.as_bytes()));
    let is_wanted = |(title, _): &Section| {
        has("everything")
            || (has("all") && *title != "Modules")
            || ((names.is_empty() || has("default")) && !ON_REQUEST.contains(title))
            || has(&title.replace(' ', ""))
    };
    SECTIONS.iter().copied().filter(is_wanted).collect()
}

/// The reply to `INFO name ...`.
pub(crate) fn text(cx: &NodeContext<'_>, names: &[&[u8]]) -> Vec<u8> {
    let mut out = Fields::default();
    for (title, write) in wanted(names) {
        out.section(title);
        write(&mut out, cx);
    }
    // The proxy waits for a node that is loading or not yet master, so this field is sent whichever sections were requested.
    let is_master = cx.node.replication.as_ref().is_none_or(|it| it.is_master());
    if cx.command.session.is_proxied && (cx.node.env.is_loading || !is_master) {
        out.section("Persistence");
        out.field("loading", 1);
    }
    out.text
}

/// The reply under construction.
#[derive(Default)]
struct Fields {
    /// UTF-8, except for the error codes of scripts.
    text: Vec<u8>,
}

impl Fields {
    fn section(&mut self, title: &str) {
        if !self.text.is_empty() {
            self.text.extend_from_slice(b"\r\n");
        }
        self.line(format_args!("# {title}"));
    }

    fn field(&mut self, name: &str, value: impl Display) {
        self.text.extend_from_slice(name.as_bytes());
        self.text.push(b':');
        write!(self.text, "{value}").expect("a Vec takes any text");
        self.text.extend_from_slice(b"\r\n");
    }

    fn zeros(&mut self, names: &[&str]) {
        names.iter().for_each(|name| self.field(name, 0));
    }

    fn line(&mut self, line: fmt::Arguments<'_>) {
        write!(self.text, "{line}\r\n").expect("a Vec takes any text");
    }

    /// `name` in bytes and `name_human`.
    fn bytes(&mut self, name: &str, bytes: u64) {
        self.field(name, bytes);
        self.line(format_args!("{name}_human:{}", format_bytes(bytes)));
    }
}

fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

fn server(out: &mut Fields, cx: &NodeContext<'_>) {
    let (node, settings) = (&*cx.node, cx.node.env.config.settings());
    let system_now = node.env.clock.times().system_now().0;
    let uptime_seconds = system_now.saturating_sub(node.env.facts.started_at.0) / 1000;
    out.field("redis_version", cx.command.reply.version());
    out.field("server_name", "pollux");
    out.field("redis_git_sha1", "00000000");
    out.field("redis_git_dirty", 0);
    out.field("redis_build_id", "0000000000000000");
    out.field("redis_mode", node.mode());
    out.field("os", process::system_name());
    out.field("arch_bits", usize::BITS);
    out.field("monotonic_clock", "POSIX clock_gettime");
    out.field("multiplexing_api", if node.front.net.has_ring() { "io_uring" } else { "epoll" });
    out.field("atomicvar_api", "c11-builtin");
    out.field("gcc_version", "0.0.0");
    out.field("process_id", std::process::id());
    out.field("process_supervised", "no");
    out.field("run_id", &node.env.facts.run_id);
    out.field("tcp_port", node.client_port().unwrap_or(settings.port));
    out.field("server_time_usec", system_now * 1000);
    out.field("uptime_in_seconds", uptime_seconds);
    out.field("uptime_in_days", uptime_seconds / 86_400);
    out.field("hz", settings.hz);
    out.field("configured_hz", settings.hz);
    out.field("lru_clock", (node.env.now.0 / 1000) & 0xff_ffff);
    out.field("executable", process::executable());
    let config_file = node.env.config.file().map(|path| path.display().to_string());
    out.field("config_file", config_file.unwrap_or_default());
    let is_threaded = node.front.net.thread_stats().any(|thread| thread.connections > 0);
    out.field("io_threads_active", u8::from(is_threaded));
    out.field("availability_zone", settings.availability_zone.escape_debug());
    if let Some(left_ms) = node.departure.left_ms() {
        out.field("shutdown_in_milliseconds", left_ms);
    }
    if let Some(listeners) = &node.front.listeners {
        listeners.describe(settings, |number, text| out.field(&format!("listener{number}"), text));
    }
}

fn clients(out: &mut Fields, cx: &NodeContext<'_>) {
    let (mut input_max, mut output_max, mut blocked) = (0, 0, 0);
    for session in cx.sessions() {
        input_max = input_max.max(cx.node.front.net.input_length(session.token));
        output_max = output_max.max(cx.node.front.net.output_pending(session.token));
        blocked += usize::from(session.blocked.is_some());
    }
    let mut blocking_keys: BTreeMap<(u16, &[u8]), bool> = BTreeMap::new();
    for session in cx.sessions() {
        let Some(parked) = &session.blocked else { continue };
        for key in &parked.on.keys {
            let is_for_group = matches!(parked.on.awaited, Awaited::Group { .. });
            *blocking_keys.entry((session.db, key)).or_default() |= is_for_group;
        }
    }
    // Replicas are told of on their own.
    let replicas = cx.sessions().filter(|session| session.is_replica()).count();
    let count = cx.node.front.clients.count() + cx.node.front.clients.proxied();
    out.field("connected_clients", count.saturating_sub(replicas));
    out.field("cluster_connections", 0);
    out.field("maxclients", cx.node.env.limits.maxclients);
    out.field("client_recent_max_input_buffer", input_max);
    out.field("client_recent_max_output_buffer", output_max);
    let blocked_here = blocked.saturating_sub(cx.node.front.blocking.secondary);
    out.field("blocked_clients", blocked_here + cx.node.front.clients.held());
    out.field("tracking_clients", cx.node.front.tracking.clients());
    out.field("pubsub_clients", cx.sessions().filter(|session| session.is_subscribed()).count());
    out.field(
        "watching_clients",
        cx.sessions().filter(|session| !session.watched.is_empty()).count(),
    );
    out.field("clients_in_timeout_table", 0);
    out.field("total_blocking_keys", blocking_keys.len());
    let on_nokey = blocking_keys.values().filter(|is_for_group| **is_for_group).count();
    out.field("total_blocking_keys_on_nokey", on_nokey);
    let keys = &*cx.command.keys;
    let watched = (0..keys.databases()).map(|db| keys.interest.watched_keys(db).count());
    out.field("total_watched_keys", watched.sum::<usize>());
    paused(out, cx);
}

fn paused(out: &mut Fields, cx: &NodeContext<'_>) {
    let holds = &cx.node.env.holds;
    let (reason, actions) = match holds.pause {
        Some(pause) => ("client_pause", if pause.is_all { "all" } else { "write" }),
        None if holds.is_departing => ("shutdown_in_progress", "write"),
        None if holds.is_failing_over || holds.fence_until.is_some() => {
            ("failover_in_progress", "write")
        }
        None => ("none", "none"),
    };
    out.field("paused_reason", reason);
    out.field("paused_actions", actions);
    let left_ms = holds.pause.map_or(0, |pause| pause.until.0.saturating_sub(cx.node.env.now.0));
    out.field("paused_timeout_milliseconds", left_ms);
}

fn tls(out: &mut Fields, cx: &NodeContext<'_>) {
    for (role, certificate) in cx.node.front.net.tls_certificates() {
        let left = certificate.expires_at.saturating_sub(cx.node.env.clock.unix_seconds());
        out.field(&format!("tls_{role}_cert_serial"), &certificate.serial);
        out.field(&format!("tls_{role}_cert_expires_in_seconds"), left);
    }
}

fn threads(out: &mut Fields, cx: &NodeContext<'_>) {
    let Stats { reads_processed: reads, writes_processed: writes, .. } = cx.node.env.counters;
    let all = ThreadStats { connections: cx.node.front.clients.count(), reads, writes };
    let executor = cx.node.front.net.thread_stats().fold(all, |rest, thread| ThreadStats {
        connections: rest.connections.saturating_sub(thread.connections),
        reads: rest.reads.saturating_sub(thread.reads),
        writes: rest.writes.saturating_sub(thread.writes),
    });
    let threads = std::iter::once(executor).chain(cx.node.front.net.thread_stats());
    for (number, ThreadStats { connections, reads, writes }) in threads.enumerate() {
        let name = format!("io_thread_{number}");
        out.field(&name, format_args!("clients={connections},reads={reads},writes={writes}"));
    }
}

fn hotkeys(out: &mut Fields, cx: &NodeContext<'_>) {
    if let Some(recording) = &cx.node.top_keys.recording {
        out.field("hotkeys-tracking-active", u8::from(recording.is_active()));
    }
}

fn engines(out: &mut Fields, cx: &NodeContext<'_>) {
    let bytes = cx.node.scripts.vm_bytes() + cx.node.scripts.functions.vm_bytes();
    out.field("engines_count", 1);
    out.field("engines_total_used_memory", bytes);
    out.field("engine_0", format_args!("name=LUA,module=built-in,used_memory={bytes}"));
}

fn keysizes(out: &mut Fields, cx: &NodeContext<'_>) {
    cx.node.top_keys.size_lines().iter().for_each(|line| out.line(format_args!("{line}")));
}

fn persistence(out: &mut Fields, cx: &NodeContext<'_>) {
    let (node, facts) = (&*cx.node, &cx.node.checkpointer.facts);
    let status = |failed: bool| if failed { "err" } else { "ok" };
    let seconds = |value: Option<u64>| value.map_or("-1".to_owned(), |value| value.to_string());
    let running = facts.save_started_at.map(|since| node.env.now.0.saturating_sub(since.0) / 1000);
    let runs = |kind| matches!(node.checkpointer.saving, Saving::Wanted(of) | Saving::Running(of) if of == kind);
    let (is_saving, is_rewriting) = (runs(SaveKind::Snapshot), runs(SaveKind::Rewrite));
    out.field("loading", u8::from(node.env.is_loading));
    out.field("async_loading", u8::from(node.is_loading_aside()));
    out.zeros(&["current_cow_peak", "current_cow_size", "current_cow_size_age"]);
    out.field("current_fork_perc", "0.00");
    out.field("current_save_keys_processed", facts.save_keys_done);
    out.field("current_save_keys_total", facts.save_keys_total);
    out.field("checkpoint_longest_slice_usec", facts.longest_slice_us);
    out.field("rdb_changes_since_last_save", facts.changes_since_save);
    out.field("rdb_bgsave_in_progress", u8::from(is_saving));
    let last_save_at = node.env.clock.times().to_system(facts.last_save_at);
    out.field("rdb_last_save_time", last_save_at.seconds());
    out.field("rdb_last_bgsave_status", status(facts.last_save_failed));
    out.field("rdb_last_bgsave_time_sec", seconds(facts.last_save_seconds));
    out.field("rdb_current_bgsave_time_sec", seconds(running.filter(|_| is_saving)));
    out.field("rdb_saves", facts.saves);
    out.field("rdb_last_cow_size", 0);
    out.field("rdb_last_load_keys_expired", node.env.facts.keys_expired_at_load);
    out.field("rdb_last_load_keys_loaded", node.env.facts.keys_loaded);
    out.field(
        "aof_enabled",
        u8::from(node.replication.is_none() || node.env.config.settings().has_disk),
    );
    out.field("aof_rewrite_in_progress", u8::from(is_rewriting));
    let is_scheduled = node.checkpointer.save_next == Some(SaveKind::Rewrite);
    out.field("aof_rewrite_scheduled", u8::from(is_scheduled));
    out.field("aof_last_rewrite_time_sec", seconds(facts.last_rewrite_seconds));
    out.field("aof_current_rewrite_time_sec", seconds(running.filter(|_| is_rewriting)));
    out.field("aof_last_bgrewrite_status", status(facts.last_save_failed));
    out.field("aof_rewrites", facts.rewrites);
    out.zeros(&["aof_rewrites_consecutive_failures"]);
    out.field("aof_last_write_status", status(node.env.facts.log_failed));
    out.zeros(&["aof_last_cow_size", "module_fork_in_progress", "module_fork_last_cow_size"]);
    // The log takes the place of Redis' AOF.
    out.field("aof_current_size", facts.log_bytes);
    out.zeros(&["aof_base_size", "aof_pending_rewrite", "aof_buffer_length"]);
    out.zeros(&["aof_pending_bio_fsync", "aof_delayed_fsync"]);
    if node.env.is_loading {
        let load = &node.env.facts.load;
        let loaded = 100.0 * ratio(load.bytes_loaded, load.bytes_total);
        let elapsed = node.env.now.0.saturating_sub(load.started_at.0) / 1000;
        let eta = match load.bytes_loaded {
            0 => 1,
            done => elapsed * load.bytes_total.saturating_sub(done) / done,
        };
        out.field("loading_start_time", load.started_at.seconds());
        out.field("loading_total_bytes", load.bytes_total);
        out.field("loading_rdb_used_mem", 0);
        out.field("loading_loaded_bytes", load.bytes_loaded);
        out.field("loading_loaded_perc", format_args!("{loaded:.2}"));
        out.field("loading_eta_seconds", eta);
    }
}

/// A client of a proxy gets the counts of the proxies, because a node sees only their links.
fn connection_counts(cx: &NodeContext<'_>) -> protocol::proxied::ConnectionCounts {
    let stats = &cx.node.env.counters;
    if cx.command.session.is_proxied {
        return stats.of_proxies;
    }
    let refused = stats.rejected_connections + stats.denied_connections;
    [cx.node.front.clients.total(), refused, stats.query_limit_closed, stats.output_limit_closed]
}

fn stats(out: &mut Fields, cx: &NodeContext<'_>) {
    let (node, stats, tally) = (&*cx.node, &cx.node.env.counters, cx.command.keys.tally());
    let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    let [received, refused, query_limit_closed, output_limit_closed] = connection_counts(cx);
    out.field("total_connections_received", received);
    out.field("total_commands_processed", stats.commands);
    out.field("instantaneous_ops_per_sec", stats.ops_per_second());
    out.field("total_net_input_bytes", stats.bytes_in + stats.repl_bytes_in);
    out.field("total_net_output_bytes", stats.bytes_out + stats.repl_bytes_out);
    out.field("total_net_repl_input_bytes", stats.repl_bytes_in);
    out.field("total_net_repl_output_bytes", stats.repl_bytes_out);
    out.field("instantaneous_input_kbps", kib(stats.input_bytes_per_second()));
    out.field("instantaneous_output_kbps", kib(stats.output_bytes_per_second()));
    out.field("instantaneous_input_repl_kbps", kib(stats.repl_input_bytes_per_second()));
    out.field("instantaneous_output_repl_kbps", kib(stats.repl_output_bytes_per_second()));
    out.field("instantaneous_eventloop_cycles_per_sec", stats.turns_per_second());
    out.field("instantaneous_eventloop_duration_usec", stats.command_ns_per_turn() / 1000);
    out.field("rejected_connections", refused);
    out.field("sync_full", stats.sync_full);
    out.field("sync_partial_ok", stats.sync_partial_ok);
    out.field("sync_partial_err", stats.sync_partial_refused);
    out.field("expired_keys", tally.expired);
    out.field("expired_subkeys", tally.expired_fields);
    out.field("expired_fields", tally.expired_fields);
    out.field("evicted_scripts", cx.node.scripts.cache.evicted);
    out.field("expired_stale_perc", format_args!("{:.2}", stats.expired_stale_percent));
    out.field("expired_time_cap_reached_count", stats.expired_time_cap_reached);
    out.field("expire_cycle_cpu_milliseconds", 0);
    out.field("evicted_keys", tally.evicted);
    out.field("evicted_clients", stats.evicted_clients);
    out.zeros(&["total_eviction_exceeded_time", "current_eviction_exceeded_time"]);
    out.field("keyspace_hits", tally.hits);
    out.field("keyspace_misses", tally.misses);
    if node.sharding.is_some() {
        out.field("proxy_cache_hits", stats.proxy_cache_hits);
        out.field("proxy_cache_recalls", stats.proxy_cache_recalls);
        out.field("proxy_cache_entries", cx.command.keys.interest.caches.registrations());
    }
    out.field("pubsub_channels", node.front.pubsub.channels());
    out.field("pubsub_patterns", node.front.pubsub.patterns());
    out.field("pubsubshard_channels", node.front.pubsub.shard_channels());
    out.zeros(&["latest_fork_usec", "total_forks", "migrate_cached_sockets"]);
    out.field("slave_expires_tracked_keys", cx.command.keys.own_deadlines());
    out.field("active_defrag_hits", stats.defrag.hits);
    out.field("active_defrag_misses", stats.defrag.misses);
    out.field("active_defrag_key_hits", stats.defrag.key_hits);
    out.field("active_defrag_key_misses", stats.defrag.key_misses);
    out.field("total_active_defrag_time", stats.defrag_time.as_millis());
    out.field("current_active_defrag_time", node.defrag.running_ms(awake_clock()));
    out.field("tracking_total_keys", node.front.tracking.keys());
    out.field("tracking_total_items", node.front.tracking.items());
    out.field("tracking_total_prefixes", node.front.tracking.prefixes());
    out.field("unexpected_error_replies", stats.unexpected_error_replies);
    out.field("total_error_replies", stats.error_replies);
    out.field("dump_payload_sanitizations", 0);
    out.field("total_reads_processed", stats.reads_processed);
    out.field("total_writes_processed", stats.writes_processed);
    let threads = || cx.node.front.net.thread_stats();
    out.field("io_threaded_reads_processed", threads().map(|it| it.reads).sum::<u64>());
    out.field("io_threaded_writes_processed", threads().map(|it| it.writes).sum::<u64>());
    out.zeros(&["reply_buffer_shrinks", "reply_buffer_expands"]);
    out.field("client_query_buffer_limit_disconnections", query_limit_closed);
    out.field("client_output_buffer_limit_disconnections", output_limit_closed);
    out.field("eventloop_cycles", stats.turns);
    out.field("eventloop_duration_sum", stats.command_ns_total() / 1000);
    out.field("eventloop_duration_cmd_sum", stats.command_ns_total() / 1000);
    incidents(out, cx);
}

/// The counters of the slow log and of the ACL log.
fn incidents(out: &mut Fields, cx: &NodeContext<'_>) {
    let (slow, denials) = (cx.node.env.counters.slow, cx.node.front.acl.log.denials());
    let ms = |micros: u64| format!("{:.2}", ratio(micros, 1000));
    out.field("slowlog_commands_count", slow.count);
    out.field("slowlog_commands_time_ms_max", ms(slow.micros_max));
    out.field("slowlog_commands_time_ms_sum", ms(slow.micros_total));
    out.field("acl_access_denied_auth", denials.auth);
    out.field("acl_access_denied_cmd", denials.command);
    out.field("acl_access_denied_key", denials.key);
    out.field("acl_access_denied_channel", denials.channel);
    out.field("acl_access_denied_db", denials.database);
    out.field("acl_access_denied_tls_cert", denials.certificate);
}

fn replication(out: &mut Fields, cx: &NodeContext<'_>) {
    let facts = &cx.node.env.facts.replication;
    let offset = cx.node.replication_offset(cx.command.keys);
    let stream = cx.command.keys.stream();
    out.field("role", if cx.command.keys.is_replica() { "slave" } else { "master" });
    if let Some(master) = &facts.master {
        let is_syncing = master.state == "sync";
        let silent_seconds = master.silent_seconds.and_then(|seconds| i64::try_from(seconds).ok());
        out.field("master_host", &master.host);
        out.field("master_port", master.port);
        out.field("master_link_status", if master.is_up() { "up" } else { "down" });
        out.field("master_last_io_seconds_ago", silent_seconds.unwrap_or(-1));
        out.field("master_sync_in_progress", u8::from(is_syncing));
        out.field("slave_read_repl_offset", offset + master.unread as u64);
        out.field("slave_repl_offset", offset);
        if let Some((read, total)) = master.received {
            let percent = if total > 0 { read as f64 * 100.0 / total as f64 } else { 0.0 };
            out.field("master_sync_total_bytes", total);
            out.field("master_sync_read_bytes", read);
            out.field("master_sync_left_bytes", total.saturating_sub(read));
            out.field("master_sync_perc", format_args!("{percent:.2}"));
            out.field("master_sync_last_io_seconds_ago", 0);
        }
        if !master.is_up() {
            out.field("master_link_down_since_seconds", master.down_seconds);
        }
        if let Some(why) = cx.node.follower.failure() {
            out.field("pollux_master_link_stopped", why.escape_debug());
        }
        // No Sentinel of the source may make an instance its master.
        let is_importing = cx.node.follower.import.is_some();
        let priority = cx.node.env.config.settings().replica_priority;
        out.field("slave_priority", if is_importing { 0 } else { priority });
        let is_read_only = cx.node.env.config.settings().replica_read_only;
        out.field("slave_read_only", u8::from(is_read_only));
        out.field("replica_announced", u8::from(!is_importing));
    }
    out.field("connected_slaves", facts.replicas.len());
    if cx.node.env.limits.wants_replicas {
        out.field("min_slaves_good_slaves", facts.good_replicas);
    }
    for (index, replica) in facts.replicas.iter().enumerate() {
        let ReplicaFacts { host, port, state, .. } = replica;
        let (offset, lag) = (replica.acked, replica.silent_seconds);
        out.line(format_args!(
            "slave{index}:ip={host},port={port},state={state},offset={offset},lag={lag}"
        ));
    }
    for (name, value) in &facts.sync {
        out.line(format_args!("{name}:{value}"));
    }
    let failover = cx.node.follower.failover.as_ref();
    out.field("master_failover_state", failover.map_or("no-failover", Failover::state));
    out.field("master_replid", stream.id());
    let (second_id, second_offset) = stream.second();
    out.field("master_replid2", second_id);
    out.field("master_repl_offset", offset);
    out.field("second_repl_offset", second_offset);
    let (first, length) = backlog(cx);
    out.field("repl_backlog_active", u8::from(first > 0));
    out.field("repl_backlog_size", cx.node.env.config.settings().repl_backlog_size);
    out.field("repl_backlog_first_byte_offset", first);
    out.field("repl_backlog_histlen", length);
}

/// The first offset from which a replica can go on, and how many there are; 0: there is no backlog. Nodes of an instance go on
/// from the log, whose offsets are OpIDs.
fn backlog(cx: &NodeContext<'_>) -> (u64, u64) {
    if let Some(backlog) = cx.command.keys.stream().backlog() {
        return (backlog.first, backlog.bytes);
    }
    let facts = &cx.node.env.facts.replication;
    let has_peers = facts.master.is_some() || !facts.replicas.is_empty();
    let log = cx.command.keys.log().filter(|_| cx.node.replication.is_some() && has_peers);
    let Some(log) = log else { return (0, 0) };
    let next = cx.command.keys.newest_op() + 1;
    let first = log.log().oldest().map_or(next, base::OpId::get);
    (first, next.saturating_sub(first))
}

/// What Redis has no words for. OpIDs count ops, not bytes; without a log they are 0.
fn pollux(out: &mut Fields, cx: &NodeContext<'_>) {
    let (keys, facts) = (&*cx.command.keys, &cx.node.env.facts.replication);
    let log = keys.log();
    let position = log.map(binlog::Appender::position);
    out.field("pollux_version", env!("CARGO_PKG_VERSION"));
    out.field("pollux_role", if keys.is_replica() { "replica" } else { "master" });
    out.field("pollux_epoch", position.map_or(0, |position| position.epoch.0));
    out.field("pollux_opid", keys.newest_op().max(facts.newest_op));
    out.field("pollux_opid_kept", log.map_or(0, binlog::Appender::kept));
    out.field("pollux_log_buffer_misses", log.map_or(0, binlog::Appender::buffer_misses));
    out.field("pollux_opid_written", log.map_or(0, binlog::Appender::written));
    out.field("pollux_opid_durable", log.map_or(0, binlog::Appender::durable));
    out.field("pollux_discarded_ops", facts.discarded_ops);
    out.field("pollux_writes_held", u8::from(cx.node.env.holds.hold_writes()));
    out.field("pollux_newest_cut", keys.newest_cut().number);
    out.field("pollux_open_transactions", keys.transactions.table.open());
    if !keys.grouping().is_empty() {
        out.field(base::Grouping::INFO_FIELD, keys.grouping());
    }
    let (bus, received) = cx.node.bus.counts();
    out.field("pollux_bus_messages_sent", bus.sent);
    out.field("pollux_bus_messages_received", received);
    out.field("pollux_bus_messages_dropped", bus.dropped);
    let (clock, disk) = (cx.node.env.clock.facts(), cx.node.env.disk.facts(awake_clock()));
    out.field("pollux_clock_ahead_ms", clock.ahead_ms);
    out.field("pollux_clock_steps", clock.steps);
    out.field("pollux_disk_write_stalled_ms", disk.write_stalled_ms);
    out.field("pollux_disk_write_stalls", disk.write_stalls);
    out.field("pollux_disk_sync_stalled_ms", disk.sync_stalled_ms);
    out.field("pollux_disk_sync_stalls", disk.sync_stalls);
    out.field("pollux_disk_room", room_name(disk.room));
    out.field("pollux_disk_slows_writes", u8::from(cx.node.checkpointer.facts.slows_writes));
    out.field("pollux_disk_free_bytes", disk.free_bytes);
    out.field("pollux_disk_refused_ms", disk.refused_ms);
    out.field("pollux_disk_full_errors", disk.troubles.full);
    out.field("pollux_disk_failures", disk.troubles.failed);
    let definitions = keys.store().definitions_digest();
    out.field("pollux_definitions_digest", format_args!("{definitions:016x}"));
    let scrub = keys.scrub.report();
    let percent = scrub.percent.map_or("-1".to_owned(), |percent| percent.to_string());
    out.field("pollux_scrub_percent", percent);
    out.field("pollux_scrub_rounds", scrub.rounds);
    out.field("pollux_scrub_mismatches", scrub.mismatches);
    out.field("pollux_scrub_last_opid", scrub.op);
    out.field("pollux_scrub_last_time", scrub.at_ms / 1000);
    out.field("pollux_scrub_last_slots", scrub.slots);
    out.field("pollux_scrub_last_slots_differing", scrub.differing);
    let slots: Vec<String> = scrub.differing_slots.iter().map(u16::to_string).collect();
    out.field("pollux_scrub_last_differing", slots.join(","));
    out.field("pollux_scrub_missed", scrub.missed.as_deref().unwrap_or(""));
}

fn cpu(out: &mut Fields) {
    let (all, thread) = (process::cpu(), process::cpu_of_thread());
    let seconds = |value: f64| format!("{value:.6}");
    out.field("used_cpu_sys", seconds(all.system));
    out.field("used_cpu_user", seconds(all.user));
    out.field("used_cpu_sys_children", seconds(0.0));
    out.field("used_cpu_user_children", seconds(0.0));
    out.field("used_cpu_sys_main_thread", seconds(thread.system));
    out.field("used_cpu_user_main_thread", seconds(thread.user));
}

fn commandstats(out: &mut Fields, stats: &Stats) {
    for (CommandSpec { name, .. }, command) in stats.commands() {
        let CommandStats { calls, ns_total, rejected, failed, .. } = command;
        let usec = ns_total / 1000;
        let usec_per_call = *ns_total as f64 / 1000.0 / (*calls).max(1) as f64;
        out.line(format_args!(
            "cmdstat_{name}:calls={calls},usec={usec},usec_per_call={usec_per_call:.2},\
             rejected_calls={rejected},failed_calls={failed}"
        ));
    }
}

fn errorstats(out: &mut Fields, stats: &Stats) {
    for (code, count) in stats.errors() {
        out.text.extend([b"errorstat_", code].concat());
        out.line(format_args!(":count={count}"));
    }
}

fn latencystats(out: &mut Fields, stats: &Stats, percentiles: &[f64]) {
    for (CommandSpec { name, .. }, command) in stats.commands() {
        let Some(histogram) = &command.latency else { continue };
        let shown: Vec<String> = percentiles
            .iter()
            .map(|percent| {
                let usec = histogram.percentile_ns(*percent) as f64 / 1000.0;
                format!("p{percent}={usec:.3}")
            })
            .collect();
        out.line(format_args!("latency_percentiles_usec_{name}:{}", shown.join(",")));
    }
}

/// Databases that hold keys. `avg_ttl` is the mean over a few volatile keys.
fn keyspace(out: &mut Fields, keyspace: &Keyspace, now_ms: u64) {
    let store = keyspace.store();
    for number in 0..store.databases() {
        let keys = keyspace.count_seen(number);
        if keys == 0 {
            continue;
        }
        let expires = keyspace.count_volatile_seen(number);
        let avg_ttl = mean_ttl_ms(store, number, now_ms);
        let line = format_args!("db{number}:keys={keys},expires={expires},avg_ttl={avg_ttl}");
        // Where hashes have fields that expire, in the form of 7.4.
        match keyspace.count_volatile_hashes_seen(number) {
            0 => out.line(line),
            hashes => out.line(format_args!("{line},subexpiry={hashes}")),
        }
    }
}

/// Volatile keys that the mean is taken over.
const TTL_SAMPLES: usize = 16;

fn mean_ttl_ms(store: &Store, db: u16, now_ms: u64) -> u64 {
    let (mut sum, mut count) = (0u64, 0u64);
    // The same keys each time, so that the mean does not jump.
    store.db(db).sample_volatile(&mut store::Rng::new(0), TTL_SAMPLES, |entry| {
        sum = sum.saturating_add(entry.expiry().map_or(0, |at| at.0.saturating_sub(now_ms)));
        count += 1;
    });
    sum / count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(names: &[&str], expect: &str) {
        let names: Vec<&[u8]> = names.iter().map(|name| name.as_bytes()).collect();
        let titles: Vec<&str> = wanted(&names).into_iter().map(|(title, _)| title).collect();
        assert_eq!(titles.join(" "), expect);
    }

    #[test]
    fn sections_by_name() {
        let all = "Server TLS Clients Memory Persistence Threads Stats Replication CPU Hotkeys Modules \
                   Search Commandstats Errorstats Latencystats Cluster Scripting Engines Keyspace Keysizes Pollux";
        let default = "Server TLS Clients Memory Persistence Stats Replication CPU Hotkeys Modules \
                       Errorstats Cluster Keyspace Pollux";
        check(&[], default);
        check(&["default"], default);
        check(&["everything"], all);
        check(&["ALL"], &all.replace("Modules ", ""));
        check(&["keyspace", "cpu", "nothing"], "CPU Keyspace");
        check(&["default", "commandstats"], &default.replace("Modules", "Modules Commandstats"));
        check(&["nothing"], "");
    }

    #[test]
    fn statistics_of_commands() {
        let mut stats = Stats::default();
        let get = catalog::find(b"get").expect("in the catalog").id;
        stats.record(get, 1500, crate::basics::stats::Ended::Replied, true);
        stats.record(get, 2500, crate::basics::stats::Ended::Failed, true);
        stats.error(b"WRONGTYPE x");
        let mut out = Fields::default();
        commandstats(&mut out, &stats);
        errorstats(&mut out, &stats);
        latencystats(&mut out, &stats, &[50.0, 99.9]);
        assert_eq!(
            String::from_utf8(out.text).unwrap(),
            "cmdstat_get:calls=2,usec=4,usec_per_call=2.00,rejected_calls=0,failed_calls=1\r\n\
             errorstat_WRONGTYPE:count=1\r\n\
             latency_percentiles_usec_get:p50=1.503,p99.9=2.527\r\n"
        );
    }
}
