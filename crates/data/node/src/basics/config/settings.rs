//! The parameters that act, as typed fields.

use std::path::Path;

use base::{RedisVersion, UnixMs};
use binlog::{Margin, Retention, SyncPolicy};
use net::{Backend, TlsOptions};
use protocol::memory::ClientBound;
use protocol::parameters::{NO_PERSISTENCE, OutputLimit, PERSISTENCE, Values};
use store::evict::Policy;
use store::{Access, Thresholds};

/// What the node acts upon; read again as a whole after each change.
#[derive(Clone, PartialEq, Debug)]
pub struct Settings {
    // memory
    /// Bytes; 0 is no limit.
    pub maxmemory: u64,
    pub maxmemory_policy: Policy,
    /// Keys looked at for each eviction.
    pub maxmemory_samples: u32,
    /// 0..=100: how long one command may evict.
    pub maxmemory_eviction_tenacity: u32,
    pub lfu_log_factor: u32,
    pub lfu_decay_minutes: u32,
    pub active_expire_effort: u32,
    pub import_mode: bool,
    pub defrag: DefragSettings,

    // encodings
    pub hash_max_listpack_entries: u64,
    pub hash_max_listpack_value: u64,
    pub set_max_intset_entries: u64,
    pub set_max_listpack_entries: u64,
    pub set_max_listpack_value: u64,
    pub zset_max_listpack_entries: u64,
    pub zset_max_listpack_value: u64,
    /// Bytes, header included.
    pub hll_sparse_max_bytes: u64,
    /// Positive: entries a node; -1..=-5: 4 KiB..64 KiB a node.
    pub list_max_listpack_size: i32,
    /// Bytes; 0 is no limit.
    pub stream_node_max_bytes: u64,
    /// 0 is no limit.
    pub stream_node_max_entries: u64,
    /// Seconds.
    pub stream_idmp_duration: u32,
    pub stream_idmp_maxsize: u32,

    // clients
    pub requirepass: String,
    /// New users may use all channels (`acl-pubsub-default`).
    pub acl_pubsub_opens: bool,
    /// Relative to `dir`; empty: none.
    pub aclfile: String,
    pub acllog_max_len: u64,
    pub protected_mode: bool,
    pub maxclients: u32,
    /// Sent and received by all clients together; 0 is no limit.
    pub client_bytes_per_second: u64,
    /// Seconds without a command after which a client is closed; 0 never.
    pub timeout_seconds: u32,
    /// 0: no keepalive probes.
    pub tcp_keepalive_seconds: u32,
    pub proto_max_bulk_len: u64,
    pub client_query_buffer_limit: u64,
    pub output_limits: OutputLimits,
    /// Bytes of all clients together (a share of maxmemory already computed); 0 is no limit.
    pub maxmemory_clients: u64,
    /// `maxmemory-clients auto`. Then `maxmemory_clients` is its bound for all clients.
    pub client_bound: Option<ClientBound>,
    /// `maxmemory-clients` is a size, for which each buffer counts.
    pub measures_all_clients: bool,

    // network
    /// What moves the bytes of clients, from the next start on.
    pub net: Backend,
    /// Including the executor; `None`: `auto`.
    pub io_threads: Option<usize>,
    pub port: u16,
    /// Addresses to listen on; `*` is all, a leading `-` tolerates failure.
    pub bind: Vec<String>,
    pub tcp_backlog: u32,
    /// Path of a socket to listen at; empty: none.
    pub unixsocket: String,
    /// Permission bits of that path; 0: as the process makes them.
    pub unixsocket_mode: u32,
    pub unixsocket_group: String,
    /// Go on in the background.
    pub goes_to_background: bool,
    /// For encrypted connections; 0: none are taken.
    pub tls_port: u16,
    /// `tls-required`
    pub is_tls_required: bool,
    pub tls: TlsOptions,
    pub tls_links: TlsLinks,
    /// `tls-auth-clients-user CN`
    pub logs_in_by_certificate: bool,
    /// 0: never.
    pub tls_reload_seconds: u64,
    pub availability_zone: String,
    pub databases: u16,

    // housekeeping and observation
    /// Housekeeping turns a second, 1..=500.
    pub hz: u32,
    pub slow_commands: CommandLogSettings,
    pub large_requests: CommandLogSettings,
    pub large_replies: CommandLogSettings,
    /// Arguments that the command logs keep of a command, and bytes that they keep of an argument.
    pub logged_args_max: usize,
    pub logged_arg_bytes_max: usize,
    pub latency_tracking: bool,
    /// Others are served while a script runs longer; 0 or less: they wait.
    pub busy_reply_threshold_ms: i64,
    /// Bytes that the interpreter of scripts, and that of functions, may take.
    pub lua_memory_limit: u64,
    /// `cross-slot-transactions atomic`
    pub has_atomic_transactions: bool,
    /// `enable-bloom`
    pub is_bloom_enabled: bool,
    /// `enable-json`
    pub is_json_enabled: bool,
    /// `enable-search`
    pub is_search_enabled: bool,
    pub search_timeout_ms: u64,
    pub keep_together: base::KeyGroups,
    /// The part of `keep_together` that no user has ordered.
    pub keep_together_found: base::KeyGroups,
    pub feeds: protocol::feeds::Feeds,
    /// `None`: `auto`.
    pub redis_version: Option<RedisVersion>,
    /// A command that removes so many of all keys is noted, per cent; 0: none.
    pub mass_removal_percent: u64,
    pub latency_percentiles: Vec<f64>,
    /// Milliseconds; 0 switches the latency monitor off.
    pub latency_monitor_threshold_ms: u64,
    /// Keys that client-side caching remembers; 0 is no limit.
    pub tracking_table_max_keys: u64,
    /// Letters in the form that CONFIG GET shows.
    pub notify_keyspace_events: String,
    pub loglevel: LogLevel,
    pub log_format: LogFormat,
    pub log_timestamps: TimestampFormat,
    pub hides_user_data: bool,
    pub enable_debug_command: LocalAccess,
    pub enable_protected_configs: LocalAccess,

    // durability and replicas
    pub appendfsync: AppendFsync,
    /// Nothing is written to disk but by SAVE.
    pub is_volatile: bool,
    /// A node of an instance writes its data to disk.
    pub has_disk: bool,
    pub save_points: Vec<SavePoint>,
    /// A checkpoint is made when the log behind the newest one is so large (bytes) ...
    pub auto_checkpoint_bytes_min: u64,
    /// ... and this share of the checkpoint, per cent; 0: never.
    pub auto_checkpoint_percentage: u32,
    /// What the log keeps beyond what checkpoints and replicas need.
    pub retention: Retention,
    /// What is to stay free on the disk of the log.
    pub disk_margin: Margin,
    /// Of the log buffer; empty: there is none.
    pub log_buffer_dir: String,
    /// Where `dbfilename` and the log lie; empty: unknown.
    pub dir: String,
    pub dbfilename: String,
    /// Long strings are compressed in checkpoints, by the thread that writes them.
    pub rdb_compression: bool,
    /// 0: a write needs no replica.
    pub min_replicas_to_write: u32,
    pub min_replicas_max_lag_seconds: u32,
    /// Between two comparisons of a master with its replicas; 0: none by itself.
    pub scrub_interval_seconds: u32,
    pub replica_priority: u32,

    // replicas and masters of Redis
    /// Bytes of the stream that are kept for replicas that come back.
    pub repl_backlog_size: u64,
    /// Seconds without a replica after which nothing is kept; 0: never.
    pub repl_backlog_ttl_seconds: u64,
    pub repl_ping_period_seconds: u32,
    /// Who is silent for longer is gone.
    pub repl_timeout_seconds: u32,
    /// How this node logs in at its master; empty: not, or as the default user.
    pub masterauth: String,
    pub masteruser: String,
    /// `<host> <port>`; empty: this node is a master.
    pub replicaof: String,
    pub replica_read_only: bool,
    /// A replica of Redis goes on after a write that it cannot carry out.
    pub ignores_master_errors: bool,
    /// Clients are served though the link to the master is down.
    pub replica_serve_stale_data: bool,
    pub replica_announce_ip: String,
    /// 0: the port itself.
    pub replica_announce_port: u16,
    /// Keys that expired, or were evicted, are freed in the background, and go as UNLINK into the stream.
    pub lazyfree_lazy_expire: bool,
    pub lazyfree_lazy_eviction: bool,
    pub process: ProcessSettings,
    pub sync: SyncSettings,
    pub full_sync: FullSyncSettings,
}

/// `activedefrag` and `active-defrag-*`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DefragSettings {
    pub is_on: bool,
    /// Less waste is left alone.
    pub ignore_bytes: u64,
    /// Waste for each byte in use, per cent, at which a pass begins, and at which it gets `cycle_max`.
    pub threshold_lower: u32,
    pub threshold_upper: u32,
    /// Share of the executor's time, 1 to 99 per cent.
    pub cycle_min: u32,
    pub cycle_max: u32,
}

impl DefragSettings {
    fn read(values: &Values) -> DefragSettings {
        // The default of 100 MB would double the size of a small node.
        let notable_bytes = match values.number::<u64>("maxmemory") {
            0 => u64::MAX,
            maxmemory => (maxmemory / 8).max(8 << 20),
        };
        DefragSettings {
            is_on: values.is_on("activedefrag"),
            ignore_bytes: notable_bytes.min(values.number("active-defrag-ignore-bytes")),
            threshold_lower: values.number("active-defrag-threshold-lower"),
            threshold_upper: values.number("active-defrag-threshold-upper"),
            cycle_min: values.number("active-defrag-cycle-min"),
            cycle_max: values.number("active-defrag-cycle-max"),
        }
    }
}

/// Limits by class of client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutputLimits {
    pub normal: OutputLimit,
    pub replica: OutputLimit,
    pub pubsub: OutputLimit,
}

/// `save <seconds> <changes>`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SavePoint {
    pub seconds: u64,
    pub changes: u64,
}

/// When the log must be on disk before a reply leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendFsync {
    Always,
    Everysec,
    No,
}

/// What the process does with itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessSettings {
    /// What of this process the system thinks when memory runs out.
    pub oom_scoring: OomScoring,
    /// Of a master, of a replica, and of a child in the background, which there is none of.
    pub oom_scores: [i32; 3],
    /// Microseconds that a checkpoint takes longer for each key, for tests; negative: a share of one in Redis, nothing here.
    pub key_save_delay_us: i32,
    /// The same for loading.
    pub key_load_delay_us: i32,
    /// Scripts have functions of Lua with which they can disturb each other.
    pub lua_offers_deprecated: bool,
    /// How long a node that is to end waits for its replicas.
    pub shutdown_timeout_seconds: u32,
    /// How SIGTERM and SIGINT end the node.
    pub on_sigterm: ShutdownWords,
    pub on_sigint: ShutdownWords,
}

/// How a node ends: the words of SHUTDOWN, which `shutdown-on-sigterm` and `shutdown-on-sigint` take as well.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShutdownWords {
    /// `save`, `nosave`: whether `dump.rdb` is written; `None`: if there is a `save` line.
    pub saves: Option<bool>,
    /// `now`: replicas are not waited for.
    pub is_now: bool,
    /// `force`: what cannot be written does not keep the node from ending.
    pub is_forced: bool,
}

impl ShutdownWords {
    /// `has` tells whether a word was said.
    pub(crate) fn new(has: impl Fn(&str) -> bool) -> ShutdownWords {
        let saves = match (has("save"), has("nosave")) {
            (false, false) => None,
            (is_wanted, _) => Some(is_wanted),
        };
        ShutdownWords { saves, is_now: has("now"), is_forced: has("force") }
    }
}

/// How images get to replicas of Redis, and from a master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncSettings {
    /// Source address of the link to a master; empty: the system chooses.
    pub bind_source_addr: String,
    /// Replicas that come within so many seconds share an image; 0: nobody waits for others.
    pub delay_seconds: u32,
    /// So many replicas do not wait longer; 0: they do.
    pub delay_replicas_max: u32,
    /// An image is loaded while it comes (`repl-diskless-load`): as far as INFO is concerned.
    pub loads_diskless: bool,
}

/// Full synchronizations between the nodes of a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FullSyncSettings {
    /// What a master sends to all replicas together, of snapshots; 0: no bound.
    pub bytes_per_second: u64,
    /// Bytes of snapshots and log that a master sends to its replicas in other zones together; 0: no limit.
    pub zone_bytes_per_second: u64,
    /// How many replicas it sends one at a time.
    pub streams_max: usize,
    /// An attempt of which nothing moves for so long is begun anew.
    pub stall_ms: u64,
    /// How long a master keeps an image for a replica that was cut off.
    pub resume_seconds: u32,
    /// A replica keeps its data until the new one is complete.
    pub loads_beside: bool,
    /// Bytes of log that a master holds for a replica that is connected; 0: no bound.
    pub log_bytes_max: u64,
}

/// `oom-score-adj`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OomScoring {
    Off,
    /// The values are added to the score that the process was started with.
    Relative,
    Absolute,
}

/// Who may use a command that can do harm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LocalAccess {
    No,
    Yes,
    /// Clients of this machine only.
    Local,
}

impl LocalAccess {
    pub fn allows(self, is_local: bool) -> bool {
        match self {
            LocalAccess::No => false,
            LocalAccess::Yes => true,
            LocalAccess::Local => is_local,
        }
    }

    fn read(text: &str) -> LocalAccess {
        match text {
            "yes" => LocalAccess::Yes,
            "local" => LocalAccess::Local,
            _ => LocalAccess::No,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    Debug,
    Verbose,
    Notice,
    Warning,
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    Legacy,
    Logfmt,
    Json,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimestampFormat {
    Legacy,
    Iso8601,
    Milliseconds,
}

/// The bounds of the slow log, or of a log of COMMANDLOG.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CommandLogSettings {
    /// Microseconds or bytes from which a command is logged. `None`: the log is off.
    pub threshold: Option<u64>,
    pub entries_max: usize,
}

impl Settings {
    /// A reader of a feed may come back at any position, so with a feed the log stays as long as for a registered consumer.
    pub(crate) fn log_retention(&self) -> Retention {
        let for_feeds = if self.feeds.is_empty() { 0 } else { self.retention.consumer_bytes_max };
        Retention { bytes_max: self.retention.bytes_max.max(for_feeds), ..self.retention }
    }

    /// When collections leave their compact encodings.
    pub fn thresholds(&self) -> Thresholds {
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        Thresholds {
            list_max_listpack_size: self.list_max_listpack_size,
            hash_max_listpack_entries: size(self.hash_max_listpack_entries),
            hash_max_listpack_value: size(self.hash_max_listpack_value),
            set_max_intset_entries: size(self.set_max_intset_entries),
            set_max_listpack_entries: size(self.set_max_listpack_entries),
            set_max_listpack_value: size(self.set_max_listpack_value),
            zset_max_listpack_entries: size(self.zset_max_listpack_entries),
            zset_max_listpack_value: size(self.zset_max_listpack_value),
            stream_node_max_bytes: size(self.stream_node_max_bytes),
            stream_node_max_entries: size(self.stream_node_max_entries),
        }
    }

    /// What the access clocks of entries mean.
    pub fn access(&self, now: UnixMs) -> Access {
        Access {
            now,
            is_lfu: self.maxmemory_policy.is_lfu(),
            is_lrfu: self.maxmemory_policy.is_lrfu(),
            round: 0,
            is_lru: self.maxmemory_policy.is_lru(),
            is_lrm: self.maxmemory_policy.is_lrm(),
            lfu_log_factor: self.lfu_log_factor,
            lfu_decay_minutes: self.lfu_decay_minutes,
        }
    }

    #[expect(clippy::too_many_lines, reason = "a table: a line for each parameter")]
    pub(super) fn read(values: &Values) -> Settings {
        let maxmemory = values.number("maxmemory");
        let client_bound = values.client_bound();
        let maxmemory_clients = match client_bound {
            Some(bound) => bound.all_bytes,
            None => memory_share(values.text("maxmemory-clients"), maxmemory),
        };
        let log = |threshold, length| CommandLogSettings {
            threshold: values.number::<i64>(threshold).try_into().ok(),
            entries_max: values.number(length),
        };
        Settings {
            maxmemory,
            maxmemory_policy: policy(values.text("maxmemory-policy")),
            maxmemory_samples: values.number("maxmemory-samples"),
            maxmemory_eviction_tenacity: values.number("maxmemory-eviction-tenacity"),
            lfu_log_factor: values.number("lfu-log-factor"),
            lfu_decay_minutes: values.number("lfu-decay-time"),
            active_expire_effort: values.number("active-expire-effort"),
            import_mode: values.is_on("import-mode"),
            defrag: DefragSettings::read(values),
            hash_max_listpack_entries: values.number("hash-max-listpack-entries"),
            hash_max_listpack_value: values.number("hash-max-listpack-value"),
            set_max_intset_entries: values.number("set-max-intset-entries"),
            set_max_listpack_entries: values.number("set-max-listpack-entries"),
            set_max_listpack_value: values.number("set-max-listpack-value"),
            zset_max_listpack_entries: values.number("zset-max-listpack-entries"),
            zset_max_listpack_value: values.number("zset-max-listpack-value"),
            hll_sparse_max_bytes: values.number("hll-sparse-max-bytes"),
            list_max_listpack_size: values.number("list-max-listpack-size"),
            stream_node_max_bytes: values.number("stream-node-max-bytes"),
            stream_node_max_entries: values.number("stream-node-max-entries"),
            stream_idmp_duration: values.number("stream-idmp-duration"),
            stream_idmp_maxsize: values.number("stream-idmp-maxsize"),
            requirepass: values.text("requirepass").to_owned(),
            acl_pubsub_opens: values.text("acl-pubsub-default") == "allchannels",
            aclfile: values.text("aclfile").to_owned(),
            acllog_max_len: values.number("acllog-max-len"),
            protected_mode: values.is_on("protected-mode"),
            maxclients: values.number("maxclients"),
            client_bytes_per_second: values.number("client-bytes-per-second"),
            timeout_seconds: values.number("timeout"),
            tcp_keepalive_seconds: values.number("tcp-keepalive"),
            proto_max_bulk_len: values.number("proto-max-bulk-len"),
            client_query_buffer_limit: values.number("client-query-buffer-limit"),
            output_limits: OutputLimits::read(values),
            maxmemory_clients,
            client_bound,
            measures_all_clients: maxmemory_clients > 0 && client_bound.is_none(),
            net: Backend::parse(values.text("net")).expect("the kind lists these names"),
            io_threads: values.text("io-threads").parse().ok(),
            port: values.number("port"),
            bind: values.text("bind").split_ascii_whitespace().map(str::to_owned).collect(),
            tcp_backlog: values.number("tcp-backlog"),
            unixsocket: values.text("unixsocket").to_owned(),
            unixsocket_mode: octal(values.text("unixsocketperm")),
            unixsocket_group: values.text("unixsocketgroup").to_owned(),
            goes_to_background: values.is_on("daemonize"),
            tls_port: values.number("tls-port"),
            is_tls_required: values.is_on("tls-required"),
            tls: TlsOptions::of_params(Path::new(values.text("dir")), |name| values.text(name)),
            tls_links: TlsLinks::of(values),
            logs_in_by_certificate: values.text("tls-auth-clients-user") != "off",
            tls_reload_seconds: values.number("tls-auto-reload-interval"),
            availability_zone: values.text("availability-zone").to_owned(),
            databases: values.number("databases"),
            hz: values.number("hz"),
            slow_commands: log("slowlog-log-slower-than", "slowlog-max-len"),
            large_requests: log(
                "commandlog-request-larger-than",
                "commandlog-large-request-max-len",
            ),
            large_replies: log("commandlog-reply-larger-than", "commandlog-large-reply-max-len"),
            logged_args_max: values.number("slowlog-entry-max-argc"),
            logged_arg_bytes_max: values.number("slowlog-entry-max-string-len"),
            latency_tracking: values.is_on("latency-tracking"),
            busy_reply_threshold_ms: values.number("busy-reply-threshold"),
            is_bloom_enabled: values.is_on("enable-bloom"),
            is_json_enabled: values.is_on("enable-json"),
            is_search_enabled: values.is_on("enable-search"),
            search_timeout_ms: values.number("search-timeout"),
            has_atomic_transactions: values.text("cross-slot-transactions") == "atomic",
            keep_together: values.key_groups(),
            feeds: values.text("feeds").parse().unwrap_or_default(),
            keep_together_found: values.text("keep-together-found").parse().unwrap_or_default(),
            lua_memory_limit: values.number("lua-memory-limit"),
            redis_version: values.redis_version(),
            mass_removal_percent: values.number("mass-removal-percent"),
            latency_percentiles: read_numbers(values.text("latency-tracking-info-percentiles")),
            latency_monitor_threshold_ms: values.number("latency-monitor-threshold"),
            tracking_table_max_keys: values.number("tracking-table-max-keys"),
            notify_keyspace_events: values.text("notify-keyspace-events").to_owned(),
            loglevel: LogLevel::read(values.text("loglevel")),
            log_format: match values.text("log-format") {
                "logfmt" => LogFormat::Logfmt,
                "json" => LogFormat::Json,
                _ => LogFormat::Legacy,
            },
            log_timestamps: match values.text("log-timestamp-format") {
                "iso8601" => TimestampFormat::Iso8601,
                "milliseconds" => TimestampFormat::Milliseconds,
                _ => TimestampFormat::Legacy,
            },
            hides_user_data: values.is_on("hide-user-data-from-log"),
            enable_debug_command: LocalAccess::read(values.text("enable-debug-command")),
            enable_protected_configs: LocalAccess::read(values.text("enable-protected-configs")),
            appendfsync: match values.is_on("appendonly") {
                true => AppendFsync::read(values.text("appendfsync")),
                false => AppendFsync::No,
            },
            is_volatile: !values.is_on("appendonly"),
            has_disk: values.text(PERSISTENCE) != NO_PERSISTENCE,
            save_points: read_save_points(values.text("save")),
            auto_checkpoint_bytes_min: values.number("auto-aof-rewrite-min-size"),
            auto_checkpoint_percentage: values.number("auto-aof-rewrite-percentage"),
            retention: Retention {
                bytes_max: values.number("log-retention-bytes"),
                age_seconds_max: values.number("log-retention-seconds"),
                consumer_bytes_max: values.number("log-consumer-bytes-max"),
            },
            log_buffer_dir: values.text("log-buffer-dir").to_owned(),
            disk_margin: Margin {
                reserve_bytes: values.number("disk-reserve-bytes"),
                low_bytes: values.number("disk-low-bytes"),
            },
            dir: values.text("dir").to_owned(),
            dbfilename: values.text("dbfilename").to_owned(),
            rdb_compression: values.is_on("rdbcompression"),
            min_replicas_to_write: values.number("min-replicas-to-write"),
            min_replicas_max_lag_seconds: values.number("min-replicas-max-lag"),
            scrub_interval_seconds: values.number("scrub-interval"),
            replica_priority: values.number("replica-priority"),
            repl_backlog_size: values.number("repl-backlog-size"),
            repl_backlog_ttl_seconds: values.number("repl-backlog-ttl"),
            repl_ping_period_seconds: values.number("repl-ping-replica-period"),
            repl_timeout_seconds: values.number("repl-timeout"),
            masterauth: values.text("masterauth").to_owned(),
            masteruser: values.text("masteruser").to_owned(),
            replicaof: values.text("replicaof").to_owned(),
            replica_read_only: values.is_on("replica-read-only"),
            ignores_master_errors: values.text("propagation-error-behavior") == "ignore",
            replica_serve_stale_data: values.is_on("replica-serve-stale-data"),
            replica_announce_ip: values.text("replica-announce-ip").to_owned(),
            replica_announce_port: values.number("replica-announce-port"),
            lazyfree_lazy_expire: values.is_on("lazyfree-lazy-expire"),
            lazyfree_lazy_eviction: values.is_on("lazyfree-lazy-eviction"),
            process: ProcessSettings::read(values),
            sync: SyncSettings::read(values),
            full_sync: FullSyncSettings::read(values),
        }
    }
}

impl OutputLimits {
    fn read(values: &Values) -> OutputLimits {
        let [normal, replica, pubsub] = values.output_limits();
        OutputLimits { normal, replica, pubsub }
    }
}

impl ProcessSettings {
    fn read(values: &Values) -> ProcessSettings {
        let words = |name| {
            let text = values.text(name);
            ShutdownWords::new(|word| text.split(' ').any(|said| said == word))
        };
        ProcessSettings {
            oom_scoring: match values.text("oom-score-adj") {
                "no" => OomScoring::Off,
                "absolute" => OomScoring::Absolute,
                _ => OomScoring::Relative,
            },
            oom_scores: read_scores(values.text("oom-score-adj-values")),
            key_save_delay_us: values.number("rdb-key-save-delay"),
            key_load_delay_us: values.number("key-load-delay"),
            lua_offers_deprecated: values.is_on("lua-enable-deprecated-api"),
            shutdown_timeout_seconds: values.number("shutdown-timeout"),
            on_sigterm: words("shutdown-on-sigterm"),
            on_sigint: words("shutdown-on-sigint"),
        }
    }
}

impl SyncSettings {
    fn read(values: &Values) -> SyncSettings {
        SyncSettings {
            bind_source_addr: values.text("bind-source-addr").to_owned(),
            delay_seconds: match values.is_on("repl-diskless-sync") {
                true => values.number("repl-diskless-sync-delay"),
                false => 0,
            },
            delay_replicas_max: values.number("repl-diskless-sync-max-replicas"),
            loads_diskless: values.text("repl-diskless-load") != "disabled",
        }
    }
}

impl FullSyncSettings {
    fn read(values: &Values) -> FullSyncSettings {
        FullSyncSettings {
            bytes_per_second: values.number("full-sync-bytes-per-second"),
            zone_bytes_per_second: values.number("zone-bytes-per-second"),
            streams_max: values.number("full-sync-streams-max"),
            stall_ms: values.number::<u64>("full-sync-stall-seconds") * 1000,
            resume_seconds: values.number("full-sync-resume-seconds"),
            loads_beside: values.text("full-sync-load") == "beside",
            log_bytes_max: values.number("replica-log-bytes-max"),
        }
    }
}

fn octal(kept: &str) -> u32 {
    u32::from_str_radix(kept, 8).expect("kept in octal digits")
}

impl AppendFsync {
    /// The same in the words of the log.
    pub fn policy(self) -> SyncPolicy {
        match self {
            AppendFsync::Always => SyncPolicy::Always,
            AppendFsync::Everysec => SyncPolicy::EverySecond,
            AppendFsync::No => SyncPolicy::Never,
        }
    }

    fn read(text: &str) -> AppendFsync {
        match text {
            "always" => AppendFsync::Always,
            "no" => AppendFsync::No,
            _ => AppendFsync::Everysec,
        }
    }
}

impl LogLevel {
    fn read(text: &str) -> LogLevel {
        match text {
            "debug" => LogLevel::Debug,
            "verbose" => LogLevel::Verbose,
            "warning" => LogLevel::Warning,
            "nothing" => LogLevel::Nothing,
            _ => LogLevel::Notice,
        }
    }
}

fn policy(name: &str) -> Policy {
    Policy::parse(name).expect("the kind of maxmemory-policy lists these names")
}

/// The connections that this node begins and encrypts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TlsLinks {
    /// To a master of Redis.
    pub replication: bool,
    /// To other servers of a cluster, that is MIGRATE.
    pub cluster: bool,
}

impl TlsLinks {
    fn of(values: &Values) -> TlsLinks {
        let is_on = |name| values.is_on(name);
        TlsLinks { replication: is_on("tls-replication"), cluster: is_on("tls-cluster") }
    }

    pub fn any(self) -> bool {
        self.replication || self.cluster
    }
}

fn memory_share(text: &str, maxmemory: u64) -> u64 {
    let number = |digits: &str| digits.parse::<u64>().expect("the kind keeps digits");
    match text.strip_suffix('%') {
        None => number(text),
        Some(percent) => maxmemory / 100 * number(percent),
    }
}

fn read_numbers(text: &str) -> Vec<f64> {
    let read = |word: &str| word.parse().expect("the kind keeps numbers");
    text.split_ascii_whitespace().map(read).collect()
}

fn read_scores(text: &str) -> [i32; 3] {
    let mut scores = text.split_ascii_whitespace().map(|word| word.parse());
    std::array::from_fn(|_| {
        scores.next().and_then(Result::ok).expect("the kind keeps three numbers")
    })
}

fn read_save_points(text: &str) -> Vec<SavePoint> {
    let numbers: Vec<u64> = text
        .split_ascii_whitespace()
        .map(|word| word.parse().expect("the kind keeps numbers"))
        .collect();
    numbers.chunks(2).map(|pair| SavePoint { seconds: pair[0], changes: pair[1] }).collect()
}
