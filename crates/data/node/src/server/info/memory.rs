//! The section Memory of INFO, and its figures for MEMORY STATS.

use std::cell::Cell;
use std::time::Duration;

use base::Tick;
use store::libraries::Libraries;
use store::memory::Usage;

use super::{Fields, ratio};
use crate::basics::process;
use crate::clients::client::Session;
use crate::clients::client_list;
use crate::context::script::Scripts;
use crate::policies::eviction;
use crate::server::handler::NodeContext;

/// A [`Sample`] is reused for this long, as in Redis, unless the memory in use changes by this many bytes.
const SAMPLE_AGE_MAX: Duration = Duration::from_millis(100);
const SAMPLE_CHANGE_BYTES_MAX: u64 = 256 << 10;

/// The metrics that take long to read from the system and from jemalloc.
#[derive(Clone, Copy)]
struct Sample {
    at: Tick,
    used: u64,
    resident: u64,
    allocator: Option<Usage>,
}

impl Sample {
    fn recent(now: Tick) -> Sample {
        thread_local! {
            static LAST: Cell<Option<Sample>> = const { Cell::new(None) };
        }
        let used = store::memory::used_bytes();
        let is_recent = |last: &Sample| {
            now.since(last.at) < SAMPLE_AGE_MAX
                && used.abs_diff(last.used) < SAMPLE_CHANGE_BYTES_MAX
        };
        let sample = LAST.get().filter(is_recent).unwrap_or_else(|| Sample {
            at: now,
            used,
            resident: process::resident_bytes(),
            allocator: Usage::now(),
        });
        LAST.set(Some(sample));
        sample
    }
}

/// The memory of the node by purpose (bytes).
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryReport {
    pub(crate) used: u64,
    pub(crate) peak: u64,
    pub(crate) resident: u64,
    pub(crate) allocator: Usage,
    pub(crate) clients: u64,
    /// Unsent output for replicas of Redis, beyond the backlog that is kept for returning replicas.
    pub(crate) replicas: u64,
    /// Memory for which no key is evicted: the output for present and former replicas, the log's tail, and a snapshot.
    pub(crate) not_counted: u64,
    /// The newest ops, kept for replicas and for the log's threads.
    pub(crate) log_tail: u64,
    /// In use before there was any data.
    pub(crate) startup: u64,
    /// Memory that holds no data: that of the startup, tables of the databases, clients, the log's tail, a snapshot.
    pub(crate) overhead: u64,
    pub(crate) keys: u64,
}

impl MemoryReport {
    pub(crate) fn of(cx: &NodeContext<'_>) -> MemoryReport {
        let store = cx.command.keys.store();
        let Sample { resident, allocator, .. } = Sample::recent(cx.node.env.tick);
        // A program without the counting allocator knows only what the system says.
        let used = Some(store::memory::used_bytes()).filter(|used| *used > 0).unwrap_or(resident);
        let bytes =
            |session: &Session| client_list::memory_bytes(session, &cx.node.front.net) as u64;
        let clients = cx.sessions().filter(|session| !session.is_replica()).map(bytes).sum();
        let outputs = cx.sessions().filter(|session| session.is_replica()).map(bytes).sum::<u64>();
        let backlog = eviction::backlog_beyond_bound(&cx.node.env, cx.command.keys);
        let replicas = if outputs > 0 { outputs + backlog } else { 0 };
        let log_tail = eviction::log_tail_bytes(cx.command.keys);
        let tables: u64 = (0..store.databases()).map(|db| store.db(db).table_bytes() as u64).sum();
        MemoryReport {
            used,
            peak: cx.node.env.counters.memory_peak_bytes.max(used),
            resident,
            allocator: allocator.unwrap_or(Usage { allocated: used, active: resident }),
            startup: cx.node.env.facts.startup_bytes.min(used),
            clients,
            replicas,
            not_counted: log_tail
                + eviction::not_counted_without_log(&cx.node.env, &cx.node.front, cx.command.keys),
            log_tail,
            overhead: cx.node.env.facts.startup_bytes.min(used)
                + clients
                + replicas
                + log_tail
                + store.bytes_kept_for_snapshot() as u64
                + tables,
            keys: store.len() as u64,
        }
    }

    pub(crate) fn dataset(&self) -> u64 {
        self.used.saturating_sub(self.overhead)
    }
}

/// The memory of scripts: their interpreters, and their cached code.
fn scripts(out: &mut Fields, scripts: &Scripts, libraries: &Libraries) {
    let vm_eval = scripts.vm_bytes() as u64;
    let vm_functions = scripts.functions.vm_bytes() as u64;
    let code: usize = libraries.iter().map(|(name, code)| name.len() + code.len()).sum();
    let (eval, functions) =
        (scripts.cache.bytes() as u64, (scripts.functions.bytes() + code) as u64);
    out.bytes("used_memory_lua", vm_eval);
    out.field("used_memory_vm_eval", vm_eval);
    out.field("used_memory_scripts_eval", eval);
    out.field("number_of_cached_scripts", scripts.cache.len());
    out.field("number_of_functions", scripts.functions.len());
    out.field("number_of_libraries", libraries.len());
    out.field("used_memory_vm_functions", vm_functions);
    out.bytes("used_memory_vm_total", vm_eval + vm_functions);
    out.field("used_memory_functions", functions);
    out.bytes("used_memory_scripts", eval + functions);
}

pub(super) fn write(out: &mut Fields, cx: &NodeContext<'_>) {
    let report = MemoryReport::of(cx);
    let settings = cx.node.env.config.settings();
    let dataset = report.dataset();
    let per_cent = |part, whole| format!("{:.2}%", 100.0 * ratio(part, whole));
    out.bytes("used_memory", report.used);
    out.bytes("used_memory_rss", report.resident);
    out.bytes("used_memory_peak", report.peak);
    let env = &cx.node.env;
    let peak_age = if report.peak > report.used {
        env.tick.since(env.counters.memory_peak_at).as_secs()
    } else {
        0
    };
    out.field("used_memory_peak_time", env.clock.unix_seconds().saturating_sub(peak_age));
    out.field("used_memory_peak_perc", per_cent(report.used, report.peak));
    out.field("used_memory_overhead", report.overhead);
    out.field("used_memory_startup", report.startup);
    out.field("used_memory_dataset", dataset);
    out.field("used_memory_dataset_perc", per_cent(dataset, report.used - report.startup));
    out.field("allocator_allocated", report.allocator.allocated);
    out.field("allocator_active", report.allocator.active);
    out.field("allocator_resident", report.resident);
    out.bytes("total_system_memory", process::system_bytes());
    scripts(out, &cx.node.scripts, cx.command.keys.store().libraries());
    out.bytes("maxmemory", settings.maxmemory);
    out.field("maxmemory_policy", settings.maxmemory_policy.name());
    let fragmentation = format!("{:.2}", ratio(report.resident, report.used));
    let fragmented = report.resident.saturating_sub(report.used);
    let Usage { allocated, active } = report.allocator;
    out.field("allocator_frag_ratio", format!("{:.2}", ratio(active, allocated)));
    out.field("allocator_frag_bytes", report.allocator.wasted());
    out.field("allocator_rss_ratio", format!("{:.2}", ratio(report.resident, active)));
    out.field("allocator_rss_bytes", report.resident.saturating_sub(active));
    out.field("rss_overhead_ratio", "1.00");
    out.field("rss_overhead_bytes", 0);
    out.field("mem_fragmentation_ratio", fragmentation);
    out.field("mem_fragmentation_bytes", fragmented);
    out.field("mem_not_counted_for_evict", report.not_counted);
    // The log's tail is what the replicas of an instance are served from.
    let backlog = match cx.command.keys.stream().backlog() {
        Some(backlog) => backlog.allocated,
        None => report.log_tail,
    };
    out.field("mem_replication_backlog", backlog);
    out.field("mem_total_replication_buffers", backlog);
    out.field("mem_clients_slaves", report.replicas);
    out.field("mem_clients_normal", report.clients);
    out.zeros(&["mem_cluster_links", "mem_aof_buffer"]);
    out.field("mem_allocator", "jemalloc");
    out.field("active_defrag_running", cx.node.defrag.percent());
    out.field("lazyfree_pending_objects", cx.command.keys.store().graveyard().pending());
    out.field("lazyfreed_objects", cx.command.keys.store().graveyard().freed());
}
