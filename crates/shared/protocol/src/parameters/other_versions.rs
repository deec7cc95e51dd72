//! Directives that only other versions of Redis or Valkey know. A node accepts them, so that every redis.conf works.

/// Of Redis 2.4 to 8.10 and of Valkey up to 10: gone since, newer than 7.2, or of a build that can more. Sorted.
const OF_OTHER_VERSIONS: &[&str] = &[
    "active-defrag-cycle-us",
    "aof-load-corrupt-tail-max-size",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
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
    "cluster-config-save-behavior",
    "cluster-databases",
    "cluster-manual-failover-timeout",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-log-max-len",
    "cluster-slot-migration-max-archived-tasks",
    "cluster-slot-migration-sync-buffer-drain-timeout",
    "cluster-slot-migration-write-pause-timeout",
    "cluster-slot-stats-enabled",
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
    "hash-seed",
    "key-memory-histograms",
    "lazyexpire-nested-arbitrary-keys",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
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
    "vm-enabled",
    "vm-max-memory",
    "vm-max-threads",
    "vm-page-size",
    "vm-pages",
    "vm-swap-file",
    "vset-force-single-threaded-execution",
];

/// Whether a version of Redis or Valkey knows a directive that means nothing here.
pub fn is_of_another_version(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    OF_OTHER_VERSIONS.binary_search(&name.as_str()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parameters::index_of;

    #[test]
    fn other_versions_add_to_the_table() {
        assert!(OF_OTHER_VERSIONS.is_sorted());
        for name in OF_OTHER_VERSIONS {
            assert_eq!(index_of(name.as_bytes()), None, "{name}");
        }
    }
}
