//! Directives that only other versions of Redis or Valkey know. A node accepts them, so that every redis.conf works.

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
pub fn is_of_another_version(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    OF_OTHER_VERSIONS.binary_search(&name.as_str()).is_ok()
}

/// The name in the table for a parameter that newer versions have renamed. Other names are returned unchanged.
pub fn table_name(name: &[u8]) -> &[u8] {
    let renamed = RENAMED.iter().find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    renamed.map_or(name, |(_, known)| known.as_bytes())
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
        for (new, known) in RENAMED {
            assert!(index_of(new.as_bytes()).is_none() && index_of(known.as_bytes()).is_some());
        }
    }
}
