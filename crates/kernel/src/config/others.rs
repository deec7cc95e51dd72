//! Directives that do nothing here: those of the table without effect, and those that only other versions know.
//!
//! They are accepted, so that every redis.conf works, and the log of the start lists them once.

/// Parameters of the table that `docs/settings.md` calls without effect.
pub(super) const WITHOUT_EFFECT: &[&str] = &[
    "active-defrag-max-scan-fields",
    "aof-disable-auto-gc",
    "aof-rewrite-incremental-fsync",
    "aof-timestamp-enabled",
    "aof-use-rdb-preamble",
    "aof_rewrite_cpulist",
    "bgsave_cpulist",
    "bio_cpulist",
    "cluster-allow-pubsubshard-when-down",
    "cluster-allow-reads-when-down",
    "cluster-allow-replica-migration",
    "cluster-announce-bus-port",
    "cluster-announce-hostname",
    "cluster-announce-human-nodename",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-config-file",
    "cluster-link-sendbuf-limit",
    "cluster-migration-barrier",
    "cluster-node-timeout",
    "cluster-ping-interval",
    "cluster-port",
    "cluster-preferred-endpoint-type",
    "cluster-replica-no-failover",
    "cluster-replica-validity-factor",
    "cluster-require-full-coverage",
    "crash-log-enabled",
    "crash-memcheck-enabled",
    "disable-thp",
    "dynamic-hz",
    "enable-module-command",
    "ignore-warnings",
    "io-threads",
    "io-threads-do-reads",
    "lazyfree-lazy-server-del",
    "lazyfree-lazy-user-del",
    "lazyfree-lazy-user-flush",
    "list-compress-depth",
    "loading-process-events-interval-bytes",
    "locale-collate",
    "max-new-connections-per-cycle",
    "max-new-tls-connections-per-cycle",
    "no-appendfsync-on-rewrite",
    "proc-title-template",
    "rdb-del-sync-files",
    "rdb-save-incremental-fsync",
    "rdbchecksum",
    "repl-disable-tcp-nodelay",
    "replica-announced",
    "replica-ignore-disk-write-errors",
    "replica-ignore-maxmemory",
    "replica-lazy-flush",
    "sanitize-dump-payload",
    "server_cpulist",
    "set-proc-title",
    "socket-mark-id",
    "stop-writes-on-bgsave-error",
    "syslog-enabled",
    "syslog-facility",
    "syslog-ident",
    "tls-dh-params-file",
    "tls-session-cache-timeout",
    "use-exit-on-panic",
    "watchdog-period",
];

/// Of Redis 2.4 to 8.10 and of Valkey up to 10: gone since, newer than 7.2, or of a build that can more. Sorted.
const OF_OTHER_VERSIONS: &[&str] = &[
    "active-defrag-cycle-us",
    "aof-load-corrupt-tail-max-size",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
    "availability-zone",
    "backup-sealed-ttl",
    "backupdirname",
    "client-default-resp",
    "cluster-announce-client-ipv4",
    "cluster-announce-client-ipv6",
    "cluster-announce-client-port",
    "cluster-announce-client-tls-port",
    "cluster-blacklist-ttl",
    "cluster-bus-port-protected-mode",
    "cluster-compatibility-sample-ratio",
    "cluster-databases",
    "cluster-manual-failover-timeout",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-log-max-len",
    "cluster-slot-migration-max-archived-tasks",
    "cluster-slot-migration-sync-buffer-drain-timeout",
    "cluster-slot-migration-write-pause-timeout",
    "cluster-slot-stats-enabled",
    "commandlog-large-reply-max-len",
    "commandlog-large-request-max-len",
    "commandlog-reply-larger-than",
    "commandlog-request-larger-than",
    "debug-context",
    "dual-channel-replication-enabled",
    "enable-debug-assert",
    "events-per-io-thread",
    "extended-redis-compatibility",
    "glueoutputbuf",
    "gopher-enabled",
    "hash-max-template-entries",
    "hash-max-zipmap-entries",
    "hash-max-zipmap-value",
    "hash-min-template-entries",
    "hash-rdb-load-max-template-entries",
    "hash-rdb-load-min-template-entries",
    "hash-rdb-load-template-disassembly-threshold",
    "hide-user-data-from-log",
    "import-mode",
    "key-memory-histograms",
    "lazyexpire-nested-arbitrary-keys",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "log-format",
    "log-timestamp-format",
    "lookahead",
    "lua-replicate-commands",
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
    "mptcp",
    "prefetch-batch-max-size",
    "rdb-version-check",
    "rdma-bind",
    "rdma-completion-vector",
    "rdma-port",
    "rdma-rx-size",
    "really-use-vm",
    "repl-compression",
    "repl-mptcp",
    "repl-rdb-channel",
    "replica-full-sync-buffer-limit",
    "req-res-logfile",
    "slot-migration-max-failover-repl-bytes",
    "slowlog-entry-max-argc",
    "slowlog-entry-max-string-len",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    "unixsocketgroup",
    "vm-enabled",
    "vm-max-memory",
    "vm-max-threads",
    "vm-page-size",
    "vm-pages",
    "vm-swap-file",
];

/// Names that newer versions have given to parameters of the table.
const RENAMED: &[(&str, &str)] = &[
    ("aof-rewrite-cpulist", "aof_rewrite_cpulist"),
    ("bgsave-cpulist", "bgsave_cpulist"),
    ("bio-cpulist", "bio_cpulist"),
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("lua-enable-insecure-api", "lua-enable-deprecated-api"),
    ("primaryauth", "masterauth"),
    ("primaryuser", "masteruser"),
    ("server-cpulist", "server_cpulist"),
];

/// Whether a version of Redis or Valkey knows a directive that means nothing here.
pub(super) fn is_of_another_version(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    OF_OTHER_VERSIONS.binary_search(&name.as_str()).is_ok()
}

/// `name` as the table has it, if newer versions call it otherwise.
pub(super) fn known(name: &[u8]) -> &[u8] {
    let renamed = RENAMED.iter().find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    renamed.map_or(name, |(_, known)| known.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::index_of;

    #[test]
    fn other_versions_add_to_the_table() {
        assert!(OF_OTHER_VERSIONS.is_sorted() && WITHOUT_EFFECT.is_sorted());
        for name in OF_OTHER_VERSIONS {
            assert_eq!(index_of(name.as_bytes()), None, "{name}");
        }
        for (new, known) in RENAMED {
            assert!(index_of(new.as_bytes()).is_none() && index_of(known.as_bytes()).is_some());
        }
    }

    /// The page says why.
    #[test]
    fn what_has_no_effect_is_that_of_the_page() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");
        let page = std::fs::read_to_string(path).expect("the page is there");
        let rows = page.lines().filter(|line| line.contains(" | no effect: "));
        let names: Vec<&str> = rows.filter_map(|line| line.split('`').nth(1)).collect();
        assert_eq!(names, WITHOUT_EFFECT);
    }
}
