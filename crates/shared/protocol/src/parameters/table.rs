//! table: the parameters of redis.conf, with their defaults of Redis 7.2.
//!
//! One row a parameter, in alphabetical order. How a row may change:
//!
//! | word | a file or argument at the start | CONFIG SET |
//! |---|---|---|
//! | (none) | yes | yes |
//! | `at_start` | yes | "can't set immutable config" |
//! | `protected` | yes | only with `enable-protected-configs` |
//! | `fixed` | only the value it has | "can't set immutable config" unless it is that value |
//! | `pinned` | any valid value is accepted and the default stays | the same |
//!
//! `fixed` is for what this edition does not have; `pinned` for what it always does.

use base::RedisVersion;

use super::kind::Kind;
use crate::Capability;

/// One parameter of redis.conf.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    pub name: &'static str,
    /// Another name, of an older or a newer version.
    pub alias: Option<&'static str>,
    pub kind: Kind,
    pub default: &'static str,
    /// The value of an instance that does not store the parameter, if that is not the default. Such an instance is older than
    /// the default, so a new instance stores the default.
    pub former: Option<&'static str>,
    /// The default of all instances, if that is not the default of `pollux server`.
    of_instances: Option<&'static str>,
    /// What the parameter does, as Markdown for `docs/reference/settings.md`.
    pub about: &'static str,
    pub change: Change,
    /// The value is never shown in logs, histories or the REST API.
    pub is_secret: bool,
    /// CONFIG GET shows the parameter only when asked by its full name: it exists for the tests of Redis.
    pub is_hidden: bool,
    /// Processes without this capability do not know the parameter.
    pub(super) needs: Option<Capability>,
}

/// When a parameter may get another value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    Always,
    AtStart,
    Protected,
    Fixed,
    Pinned,
}

const fn row(name: &'static str, kind: Kind, default: &'static str) -> Parameter {
    Parameter {
        name,
        alias: None,
        kind,
        default,
        former: None,
        of_instances: None,
        about: "",
        change: Change::Always,
        is_secret: false,
        is_hidden: false,
        needs: None,
    }
}

impl Parameter {
    /// The default for a server or an instance that begins with this `redis-version`.
    pub fn default_in(&self, version: Option<RedisVersion>) -> &'static str {
        match (self.name, version) {
            ("acl-pubsub-default", Some(version)) if version < RedisVersion::new(7, 0) => {
                "allchannels"
            }
            _ => self.default,
        }
    }

    /// The default for an instance.
    pub fn instance_default(&self) -> &'static str {
        self.of_instances.unwrap_or(self.default)
    }

    /// Whether the parameter is accepted and changes nothing. Its description gives the reason.
    pub fn is_without_effect(&self) -> bool {
        self.about.starts_with("no effect: ")
            || matches!(self.change, Change::Pinned | Change::Fixed)
    }

    /// What the parameter does, with a capital letter and without the links of the manual.
    pub fn description(&self) -> String {
        let (mut text, mut rest) = (String::new(), self.about);
        while let Some((before, link)) = rest.split_once("](") {
            text.push_str(&before.replace('[', ""));
            rest = link.split_once(')').map_or("", |(_, after)| after);
        }
        text.push_str(rest);
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        text
    }

    const fn about(mut self, about: &'static str) -> Parameter {
        self.about = about;
        self
    }

    const fn formerly(mut self, former: &'static str) -> Parameter {
        self.former = Some(former);
        self
    }

    const fn in_instances(mut self, default: &'static str) -> Parameter {
        self.of_instances = Some(default);
        self
    }

    const fn alias(mut self, alias: &'static str) -> Parameter {
        self.alias = Some(alias);
        self
    }

    const fn needs(mut self, capability: Capability) -> Parameter {
        self.needs = Some(capability);
        self
    }

    const fn at_start(mut self) -> Parameter {
        self.change = Change::AtStart;
        self
    }

    const fn protected(mut self) -> Parameter {
        self.change = Change::Protected;
        self
    }

    const fn fixed(mut self) -> Parameter {
        self.change = Change::Fixed;
        self
    }

    const fn pinned(mut self) -> Parameter {
        self.change = Change::Pinned;
        self
    }

    const fn hidden(mut self) -> Parameter {
        self.is_hidden = true;
        self
    }

    const fn secret(mut self) -> Parameter {
        self.is_secret = true;
        self
    }
}

const BOOL: Kind = Kind::Bool;
const TEXT: Kind = Kind::Text;
const PORT: Kind = int(0, 65535);
const POSITIVE: Kind = int(1, I32_MAX);
const NATURAL: Kind = int(0, I32_MAX);
const LONG: Kind = int(0, i64::MAX);
const I32_MAX: i64 = i32::MAX as i64;

const fn int(min: i64, max: i64) -> Kind {
    Kind::Int { min, max }
}

const fn memory(min: u64, max: u64) -> Kind {
    Kind::Memory { min, max }
}

const SIGNED_MAX: u64 = i64::MAX as u64;
const ACCESS: Kind = Kind::Choice(&["no", "yes", "local"]);
const FACILITIES: &[&str] =
    &["user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"];
/// In the order in which the error text lists them.
const POLICIES: &[&str] = &[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "volatile-lrm",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "allkeys-lrm",
    "noeviction",
    "volatile-lrfu",
    "allkeys-lrfu",
];
const VERSIONS: &[&str] = &[
    "auto", "2.8", "3.0", "3.2", "4.0", "5.0", "6.0", "6.2", "7.0", "7.2", "7.4", "8.0", "8.2",
    "8.4", "8.6",
];
const SHUTDOWN_WORDS: &[&str] = &["default", "save", "nosave", "now", "force"];

/// Sorted by name. `docs/reference/settings.md` has the same rows.
#[rustfmt::skip]
pub const PARAMETERS: &[Parameter] = &[
    row("acl-pubsub-default", Kind::Choice(&["allchannels", "resetchannels"]), "resetchannels").about("whether new users and selectors begin with all channels or with none; existing users do not change"),
    row("aclfile", TEXT, "").at_start().about("file of the users, relative to `dir`; read at start and by ACL LOAD, written by ACL SAVE. Not together with `user` lines"),
    row("acllog-max-len", LONG, "128").about("entries that ACL LOG keeps"),
    row("active-defrag-cycle-max", int(1, 99), "25").about("share of the time that defragmentation takes at the upper threshold, per cent"),
    row("active-defrag-cycle-min", int(1, 99), "1").about("share of the time that defragmentation takes at the lower threshold, per cent"),
    row("active-defrag-ignore-bytes", memory(1, SIGNED_MAX), "104857600").about("defragmentation does not begin while fewer bytes are wasted. With `maxmemory`, an eighth of that is enough, from 8 MiB on"),
    row("active-defrag-max-scan-fields", int(1, i64::MAX), "1000").about("no effect: every large value is defragmented in steps"),
    row("active-defrag-threshold-lower", int(0, 1000), "10").about("waste at which defragmentation begins, per cent of what is allocated"),
    row("active-defrag-threshold-upper", int(0, 1000), "100").about("waste at which defragmentation takes `active-defrag-cycle-max`, per cent of what is allocated"),
    row("active-expire-effort", int(1, 10), "1").about("how many keys one search for expired keys checks, and how much time these searches may take (25 %, and 2 % more for each step)"),
    row("activedefrag", BOOL, "no").in_instances("yes").formerly("no").about("gives back memory that deleted data has left in half-empty pages ([defragmentation](../internals/design/memory.md#defragmentation)). For an instance the default is `yes`"),
    row("activerehashing", BOOL, "yes").pinned().about("always `yes`: tables are resized in every turn"),
    row("always-show-logo", BOOL, "no").at_start().about("`pollux server` writes its greeting even if the log is not a terminal"),
    row("aof-disable-auto-gc", BOOL, "no").hidden().about("no effect: there is no AOF"),
    row("aof-load-truncated", BOOL, "yes").about("whether an AOF of Redis that is imported at the first start may end in the middle"),
    row("aof-rewrite-incremental-fsync", BOOL, "yes").about("no effect: there is no AOF"),
    row("aof-timestamp-enabled", BOOL, "no").about("no effect: there is no AOF"),
    row("aof-use-rdb-preamble", BOOL, "yes").about("no effect: there is no AOF"),
    row("aof_rewrite_cpulist", TEXT, "").at_start().alias("aof-rewrite-cpulist").about("no effect: there is no AOF"),
    row("appenddirname", Kind::Name { empty: Some("appenddirname can't be empty"), path: "appenddirname can't be a path, just a dirname" }, "appendonlydir").at_start().about("where an AOF of Redis is looked for at the first start of `pollux server`"),
    row("appendfilename", Kind::Name { empty: Some("appendfilename can't be empty"), path: "appendfilename can't be a path, just a filename" }, "appendonly.aof").at_start().about("name of an AOF of Redis that is imported at the first start of `pollux server`"),
    row("appendfsync", Kind::Choice(&["everysec", "always", "no"]), "everysec").about("when a reply may leave: `always` once its op is fsynced, `everysec` once it survives the process (`log-buffer-dir`), `no` at once, although its op may join the open batch of up to 7 more turns before it is handed to the thread that writes the log"),
    row("appendonly", BOOL, "yes").pinned().about("the binlog takes the place of the AOF and is always written, except with `persistence none`, and by a `pollux server` with `appendonly no` and `save \"\"`, which writes to disk only by SAVE. `no` and `yes` also say which file counts at the start: see [which data a start loads](compatibility.md#which-data-a-start-loads)"),
    row("auto-aof-rewrite-min-size", memory(0, SIGNED_MAX), "67108864").about("a checkpoint is made when the log after the newest one has this many bytes, and `auto-aof-rewrite-percentage` is reached"),
    row("auto-aof-rewrite-percentage", NATURAL, "100").about("a checkpoint is made when the log after the newest one is this percentage of its size, and `auto-aof-rewrite-min-size`; 0: never for this reason. When clients write much, the log may get [up to 512 MiB longer](../internals/design/checkpoints.md#when-one-is-made)"),
    row("availability-zone", TEXT, "").needs(Capability::RedisVersion).about("shown in INFO and HELLO, for clients that prefer a server in their own zone"),
    row("bgsave_cpulist", TEXT, "").at_start().alias("bgsave-cpulist").about("no effect: threads are not pinned"),
    row("bind", TEXT, "* -::*").about("addresses that `pollux server` listens on"),
    row("bind-source-addr", TEXT, "").about("address that the link to a master of Redis comes from; empty: the system chooses"),
    row("bio_cpulist", TEXT, "").at_start().alias("bio-cpulist").about("no effect: threads are not pinned"),
    row("busy-reply-threshold", LONG, "5000").alias("lua-time-limit").about("ms after which SCRIPT KILL can end a script, and other clients get -BUSY; 0: other clients wait"),
    row("client-bytes-per-second", memory(0, SIGNED_MAX), "0").about("Pollux only: bytes that all clients together send and get in a second. Above it the next requests wait, each for 1 s at most; 0: no bound"),
    row("client-output-buffer-limit", Kind::OutputLimits, OUTPUT_LIMITS_DEFAULT).about("unread replies at which a client is disconnected, for the classes `normal` and `pubsub`"),
    row("client-query-buffer-limit", memory(1024 * 1024, SIGNED_MAX), "1073741824").about("a client is disconnected if an unfinished request is larger; also bounds what MULTI queues; never more than 1 GiB"),
    row("cluster-allow-pubsubshard-when-down", BOOL, "yes").about("no effect: each shard serves its slots, whatever becomes of the others"),
    row("cluster-allow-reads-when-down", BOOL, "no").about("no effect: each shard serves its slots, whatever becomes of the others"),
    row("cluster-allow-replica-migration", BOOL, "yes").about("no effect: replicas stay with their shard; `pollux instance scale NAME --replicas N` changes their number"),
    row("cluster-announce-bus-port", PORT, "0").about("no effect: the config servers tell nodes and proxies where the others are"),
    row("cluster-announce-hostname", TEXT, "").about("no effect: clients of the [cluster edition](../guides/cluster.md) get IP addresses"),
    row("cluster-announce-human-nodename", TEXT, "").about("no effect: nodes have the names that `pollux status` shows"),
    row("cluster-announce-ip", TEXT, "").about("no effect: clients of the [cluster edition](../guides/cluster.md) get the addresses that the config servers know"),
    row("cluster-announce-port", PORT, "0").about("no effect: clients of the [cluster edition](../guides/cluster.md) get the addresses that the config servers know"),
    row("cluster-announce-tls-port", PORT, "0").about("no effect: nodes of the [cluster edition](../guides/cluster.md) do not speak TLS with clients, only proxies do"),
    row("cluster-config-file", TEXT, "nodes.conf").at_start().about("no effect: the config servers keep which node has which slots"),
    row("cluster-enabled", BOOL, "no").fixed().about("only the default is accepted: several shards are the [cluster edition](../guides/cluster.md) of an instance"),
    row("cluster-link-sendbuf-limit", memory(0, SIGNED_MAX), "0").about("no effect: the config servers tell nodes and proxies where the others are"),
    row("cluster-migration-barrier", NATURAL, "1").about("no effect: replicas stay with their shard; `pollux instance scale NAME --replicas N` changes their number"),
    row("cluster-node-timeout", LONG, "15000").about("no effect: the config servers decide who is master, by leases"),
    row("cluster-ping-interval", LONG, "1000").pinned().hidden().about("no effect: no cluster bus; for tests of Redis, and shown by its whole name only"),
    row("cluster-port", PORT, "0").at_start().about("no effect: the config servers tell nodes and proxies where the others are"),
    row("cluster-preferred-endpoint-type", Kind::Choice(&["ip", "hostname", "unknown-endpoint"]), "ip").about("no effect: clients of the [cluster edition](../guides/cluster.md) get IP addresses"),
    row("cluster-replica-no-failover", BOOL, "no").alias("cluster-slave-no-failover").about("no effect: the config servers decide who is master, by leases"),
    row("cluster-replica-validity-factor", NATURAL, "10").alias("cluster-slave-validity-factor").about("no effect: the config servers decide who is master, by leases"),
    row("cluster-require-full-coverage", BOOL, "yes").about("no effect: each shard serves its slots, whatever becomes of the others"),
    row("commandlog-large-reply-max-len", LONG, "128").needs(Capability::RedisVersion).about("entries that `COMMANDLOG GET ... LARGE-REPLY` keeps"),
    row("commandlog-large-request-max-len", LONG, "128").needs(Capability::RedisVersion).about("entries that `COMMANDLOG GET ... LARGE-REQUEST` keeps"),
    row("commandlog-reply-larger-than", int(-1, i64::MAX), "1048576").needs(Capability::RedisVersion).about("COMMANDLOG notes replies of at least this many bytes; -1: none"),
    row("commandlog-request-larger-than", int(-1, i64::MAX), "1048576").needs(Capability::RedisVersion).about("COMMANDLOG notes requests of at least this many bytes; -1: none"),
    row("crash-log-enabled", BOOL, "yes").about("no effect: a crash is logged in any case"),
    row("crash-memcheck-enabled", BOOL, "yes").about("no effect: memory is not tested"),
    row("cross-slot-transactions", Kind::Choice(&["no", "yes", "atomic"]), "atomic").formerly("no").about("Pollux only: whether a proxy takes [transactions with keys in several slots](../guides/transactions.md). `atomic`: MULTI, scripts and commands such as RENAME are all or nothing. `yes`: only MULTI, and each shard runs its commands by itself"),
    row("daemonize", BOOL, "no").at_start().about("`pollux server` goes on in the background, unless a supervisor has started it (`supervised`)"),
    row("databases", int(1, base::limits::DATABASES_MAX as i64), "16").at_start().about("number of databases, 1 to 256 (in Redis there is no such bound)"),
    row("dbfilename", Kind::Name { empty: None, path: "dbfilename can't be a path, just a filename" }, "dump.rdb").protected().about("a copy of the newest checkpoint in `dir`, written by SAVE, BGSAVE and `save`, and at the end of `pollux server` if there is a `save` line"),
    row("dir", TEXT, "").protected().about("where data lies; CONFIG SET takes no other value than the one it has"),
    row("disable-thp", BOOL, "yes").at_start().about("the node uses no transparent huge pages, which would take back memory that it has freed. The pages of small values are never huge"),
    row("disk-low-bytes", memory(0, SIGNED_MAX), "67108864").about("Pollux only: with less free space on the disk of the log, commands that add data are refused; with less than twice as much, only checkpoints that free space are made. The [budget of the disk](../internals/design/disk.md#the-budget) counts from this mark; 0: no mark"),
    row("disk-reserve-bytes", memory(0, SIGNED_MAX), "16777216").about("Pollux only: space that is kept for a full disk, so that keys can still be deleted; less while a node has little data; 0: none"),
    row("dynamic-hz", BOOL, "yes").about("no effect: more clients do not make housekeeping more frequent"),
    row("enable-bloom", BOOL, "yes").formerly("no").needs(Capability::Bloom).about("Pollux only: whether an instance takes new [Bloom filters](../guides/bloom.md). `pollux server` always takes them"),
    row("enable-debug-command", ACCESS, "no").at_start().about("who may use DEBUG"),
    row("enable-json", BOOL, "yes").formerly("no").needs(Capability::Json).about("Pollux only: whether an instance takes new [JSON documents](../guides/json.md). `pollux server` always takes them"),
    row("enable-module-command", ACCESS, "no").at_start().about("no effect: there are no modules"),
    row("enable-protected-configs", ACCESS, "no").at_start().about("who may set protected parameters"),
    row("enable-search", BOOL, "yes").formerly("no").needs(Capability::Search).about("Pollux only: whether an instance takes new [search indexes](../guides/search.md). `pollux server` always takes them"),
    row("feeds", Kind::Feeds, "").needs(Capability::Feeds).about("Pollux only: the [change feeds](../guides/feeds.md), as `pollux feed create` writes them"),
    row("full-sync-bytes-per-second", memory(0, SIGNED_MAX), "0").about("Pollux only: bytes of snapshots that a master sends to all its replicas together; 0: as fast as possible, 128 MiB while the executor is busy"),
    row("full-sync-load", Kind::Choice(&["beside", "instead"]), "beside").about("Pollux only: `beside`: a replica keeps its data until the master's is complete in memory, unless `maxmemory` does not allow both; `instead`: it removes its data first"),
    row("full-sync-resume-seconds", int(0, 86400), "60").about("Pollux only: how long a master keeps an image, and the log after it, for a replica that was cut off during a full sync"),
    row("full-sync-stall-seconds", int(1, 86400), "60").about("Pollux only: a full sync without progress for this long is ended and begins again"),
    row("full-sync-streams-max", int(1, 1024), "2").about("Pollux only: how many replicas get a snapshot at the same time; the others wait in order"),
    row("hash-max-listpack-entries", LONG, "512").alias("hash-max-ziplist-entries").about("most fields of a hash in the compact encoding; larger ones take more memory and are faster to change"),
    row("hash-max-listpack-value", LONG, "64").alias("hash-max-ziplist-value").about("longest field or value of a hash in the compact encoding, bytes"),
    row("hide-user-data-from-log", BOOL, "no").needs(Capability::RedisVersion).about("the log leaves out the key and the error text of a write that fails on a replica of Redis"),
    row("hll-sparse-max-bytes", memory(0, SIGNED_MAX), "3000").about("size above which a HyperLogLog gets the dense encoding, bytes"),
    row("hz", Kind::Clamped { min: 1, max: 500 }, "10").about("how many times a second housekeeping runs"),
    row("ignore-warnings", TEXT, "").about("no effect: there are no such warnings"),
    row("import-mode", BOOL, "no").needs(Capability::RedisVersion).about("no search for expired keys, and no key expires for a client after `CLIENT IMPORT-SOURCE ON`"),
    row("io-threads", Kind::IntOrAuto { min: 1, max: 128 }, "auto").about("threads that read, encrypt and write for the clients of a busy node, including the executor; `auto`: half of the cores, 8 at most ([I/O threads](../guides/production.md#io-threads))"),
    row("io-threads-do-reads", BOOL, "no").at_start().about("no effect: I/O threads always read, too"),
    row("jemalloc-bg-thread", BOOL, "yes").about("threads give freed memory back to the system some seconds later; with `no` it stays with the process while that allocates little"),
    row("keep-together", Kind::KeyGroups, "").needs(Capability::KeyGroups).about("Pollux only, [cluster edition](../guides/queues.md): patterns that give keys a hash tag, such as `bull:{*}:*`. Spaces separate groups, and commas join patterns into one group. A change moves the existing keys"),
    row("keep-together-auto", BOOL, "yes").formerly("no").needs(Capability::AutoGroups).about("Pollux only, [cluster edition](../guides/queues.md#automatic-groups): the keys of a busy queue move into one shard by themselves. `no` spreads them again"),
    row("keep-together-found", Kind::KeyGroups, "").needs(Capability::AutoGroups).about("Pollux only: the groups that `keep-together-auto` has formed. In an instance, only the config servers change this value"),
    row("key-load-delay", int(i32::MIN as i64, I32_MAX), "0").hidden().about("microseconds that loading takes longer for each key; for tests of Redis, and shown by its whole name only"),
    row("latency-monitor-threshold", LONG, "0").about("commands that take longer (ms) are events of LATENCY; 0: none"),
    row("latency-tracking", BOOL, "yes").about("whether the distribution of execution times is recorded for each command"),
    row("latency-tracking-info-percentiles", Kind::Percentiles, "50 99 99.9").about("the percentiles that INFO latencystats shows"),
    row("lazyfree-lazy-eviction", BOOL, "no").about("replicas of Redis are told UNLINK instead of DEL; here large values are always freed in the background"),
    row("lazyfree-lazy-expire", BOOL, "no").about("replicas of Redis are told UNLINK instead of DEL; here large values are always freed in the background"),
    row("lazyfree-lazy-server-del", BOOL, "no").about("no effect: large values are always freed in the background"),
    row("lazyfree-lazy-user-del", BOOL, "no").about("no effect: large values are always freed in the background"),
    row("lazyfree-lazy-user-flush", BOOL, "no").about("no effect: large values are always freed in the background"),
    row("lfu-decay-time", NATURAL, "1").about("minutes without access after which the LFU counter of a key drops by one; 0: never"),
    row("lfu-log-factor", NATURAL, "10").about("how slowly the LFU counter of a key grows with its accesses"),
    row("list-compress-depth", NATURAL, "0").about("no effect: list nodes are not compressed"),
    row("list-max-listpack-size", int(i32::MIN as i64, I32_MAX), "-2").alias("list-max-ziplist-size").about("size of each node of a list: a number of elements, or -1 to -5 for 4 KiB to 64 KiB"),
    row("loading-process-events-interval-bytes", memory(1024, I32_MAX as u64), "2097152").pinned().hidden().about("no effect: clients are served every 5 ms while loading; for tests of Redis, and shown by its whole name only"),
    row("locale-collate", TEXT, "").about("no effect: nothing here collates"),
    row("log-buffer-dir", TEXT, "auto").about("Pollux only: directory on tmpfs for the log buffer, up to 32 MiB a node. With `appendfsync everysec` replies wait for the buffer, not for the disk. `auto`: `/dev/shm`, but no buffer for the first process of a container, because `/dev/shm` ends with it. `pollux server` uses the buffer only while the disk takes longer than 100 ms, because systemd may remove its files (`RemoveIPC`). Empty, or not on tmpfs: replies wait until the log is written. Takes effect when the log is opened next (start, change of role)"),
    row("log-consumer-bytes-max", memory(0, u64::MAX), "17179869184").about("Pollux only: bytes of log that are kept for a registered consumer that lags, as the [archive](../guides/backup.md) does while its store is away (`pollux log list` names them); never more than is free on the disk. One that lags more loses its place when its segment is removed"),
    row("log-format", Kind::Choice(&["legacy", "logfmt", "json"]), "legacy").needs(Capability::RedisVersion).about("form of the lines in the log of `pollux server`"),
    row("log-retention-bytes", memory(0, u64::MAX), "1073741824").about("Pollux only: the oldest segments of the log are removed when all together have more bytes, except those that the two newest checkpoints, a replica or a registered consumer needs. Checked when a segment (64 MiB) is full and when a checkpoint is complete. On a disk that is [short of space](../internals/design/disk.md#the-budget) only needed segments stay"),
    row("log-retention-seconds", LONG, "604800").about("Pollux only: segments are also removed when their last write is this long ago, by the time of the file"),
    row("log-timestamp-format", Kind::Choice(&["legacy", "iso8601", "milliseconds"]), "legacy").needs(Capability::RedisVersion).about("form of the time in the log of `pollux server`, always in UTC"),
    row("logfile", TEXT, "").at_start().about("file for the log of `pollux server`, relative to `dir`; empty: standard output. It is opened for each line, so it can be moved for rotation"),
    row("loglevel", Kind::Choice(&["debug", "verbose", "notice", "warning", "nothing"]), "notice").about("how much `pollux server` logs"),
    row("lua-enable-deprecated-api", BOOL, "no").at_start().hidden().alias("lua-enable-insecure-api").about("whether scripts have `setfenv`, `getfenv` and `newproxy`, with which they can change what names mean for others; shown by its whole name only"),
    row("lua-memory-limit", memory(16 << 20, SIGNED_MAX), "1073741824").about("Pollux only: bytes that the interpreter of scripts may take, and as many that of functions: a script that asks for more fails with `not enough memory`; at least 16 MiB"),
    row("mass-removal-percent", int(0, 100), "10").about("Pollux only: a command, or a run of commands, that removes at least 100 keys, and this share of all keys of its shard, becomes an event that names the command to [undo it](../guides/restore.md#keys-were-deleted), and so does each FLUSHALL and FLUSHDB; `0`: none"),
    row("masterauth", TEXT, "").secret().alias("primaryauth").about("password for a master of Redis (REPLICAOF of `pollux server`)"),
    row("masteruser", TEXT, "").secret().alias("primaryuser").about("user for a master of Redis; empty: the default user"),
    row("max-new-connections-per-cycle", int(1, 1000), "10").about("no effect: at most 256 are taken from a listener per turn"),
    row("max-new-tls-connections-per-cycle", int(1, 1000), "1").about("no effect: how many connections a turn takes is bounded already"),
    row("maxclients", int(1, u32::MAX as i64), "10000").about("most connections at a time; if the system has too few descriptors, the number is lowered at the start, and refused by CONFIG SET"),
    row("maxmemory", memory(0, u64::MAX), "0").about("most memory for the data, without buffers of clients and log; 0: no limit; see `maxmemory-policy`"),
    row("maxmemory-clients", Kind::MemoryOrPercent, "0").in_instances("auto").formerly("0").about("most memory for all clients together: the largest clients are disconnected first, except those with CLIENT NO-EVICT. `auto`: a [bound for large buffers](limits.md#buffers-of-clients), also in proxies; 0: no limit. For an instance the default is `auto`"),
    row("maxmemory-eviction-tenacity", int(0, 100), "10").about("how long one command may evict keys; eviction continues in the next turns"),
    row("maxmemory-policy", Kind::Choice(POLICIES), "noeviction").about("which keys are evicted above `maxmemory`; `noeviction` refuses writes that add data; `allkeys-lrfu` [resists scans](../guides/cache.md#eviction-and-expiry)"),
    row("maxmemory-samples", int(1, 64), "5").about("keys compared for each eviction"),
    row("min-replicas-max-lag", NATURAL, "10").alias("min-slaves-max-lag").about("seconds that a replica may lag to count for `min-replicas-to-write`; 0: nothing is refused"),
    row("min-replicas-to-write", NATURAL, "0").alias("min-slaves-to-write").about("a master refuses writes (NOREPLICAS) while fewer replicas are within `min-replicas-max-lag`; replicas of Redis count for `pollux server` only"),
    row("net", Kind::Choice(&["auto", "uring", "epoll"]), "auto").about("Pollux only: how nodes and proxies move the bytes of clients. `uring`: by io_uring, which takes less CPU where clients send one command at a time; it needs Linux 6.1. `epoll`: as Redis does. `auto`: io_uring from Linux 6.15 on, unless the system forbids it, as containers do; the log of the start says why not, and `multiplexing_api` of INFO what is in use. Takes effect at the next start"),
    row("no-appendfsync-on-rewrite", BOOL, "no").about("no effect: a checkpoint does not delay the log"),
    row("notify-keyspace-events", Kind::Events, "").about("which changes of keys are published in `__keyspace@<db>__:<key>` (`K`) and `__keyevent@<db>__:<event>` (`E`), by class as in Redis; `d` is accepted and means nothing"),
    row("oom-score-adj", Kind::Choice(&["no", "yes", "relative", "absolute"]), "no").about("`relative` (or `yes`) and `absolute`: the process gets the value of `oom-score-adj-values` for its role"),
    row("oom-score-adj-values", Kind::OomScores, "0 200 800").about("scores of a master and of a replica; the third is for children, which there are none of"),
    row("persistence", Kind::Choice(&["disk", "none"]), "disk").protected().needs(Capability::NoDisk).about("Pollux only: with `none`, the nodes of an instance keep their data in memory alone, [as a cache](../guides/cache.md). `pollux server` does that with `appendonly no` and `save \"\"`"),
    row("pidfile", TEXT, "").at_start().about("file that `pollux server` writes its process id to; with `daemonize` /var/run/redis.pid"),
    row("port", PORT, "6379").about("port of `pollux server`; 0: any free one, or with `unixsocket` none"),
    row("proc-title-template", TEXT, "{title} {listen-addr} {server-mode}").about("no effect: the title stays"),
    row("propagation-error-behavior", Kind::Choice(&["ignore", "panic", "panic-on-replicas"]), "panic-on-replicas").about("a node that follows a Redis [stops following](../guides/import.md#when-an-import-fails) at a write that it cannot carry out. No process ends, also with `panic`. With `ignore`, the default of Redis, the write is left out"),
    row("protected-mode", BOOL, "yes").about("without a password, connections are taken from loopback only, and from networks that [`pollux access`](../guides/secure.md#allow-lists) names"),
    row("proto-max-bulk-len", memory(1024 * 1024, SIGNED_MAX), "536870912").about("longest argument, and longest string that APPEND and SETRANGE make"),
    row("proxy-cache-bytes", memory(0, SIGNED_MAX), "0").needs(Capability::ProxyCache).about("Pollux only, [cluster edition](../guides/hot-keys.md#cache-hot-keys): memory of each proxy for the replies to its most frequent reads, which are never stale; 0: no cache. No effect with `read-replicas yes`"),
    row("proxy-disconnect-on-failure", BOOL, "no").needs(Capability::ProxyOrder).about("Pollux only, [cluster edition](../guides/cluster.md#when-something-fails): a proxy closes the connection of a client whose command has failed because a master was lost. `no`: the client gets an error"),
    row("proxy-order", Kind::Choice(&["shard", "data-first", "wakeups", "full"]), "data-first").formerly("wakeups").needs(Capability::ProxyOrder).about("Pollux only, [cluster edition](../guides/cluster.md#order-of-commands): which commands wait for the earlier commands of their connection at other shards. `wakeups`: pushes, XADD, ZADD, PUBLISH and scripts; `data-first`: the same, but pushes, XADD and ZADD do not wait for each other; `full`: all; `shard`: none"),
    row("proxy-threads", int(0, 64), "0").about("Pollux only, [cluster edition](../guides/cluster.md): threads of each proxy, 64 at most; 0: one for each core up to 4, and with more shards one for each shard, up to half of the cores. A change takes effect at once, for new connections"),
    row("rdb-del-sync-files", BOOL, "no").about("no effect: checkpoints are installed as a whole"),
    row("rdb-key-save-delay", int(i32::MIN as i64, I32_MAX), "0").hidden().about("microseconds that a checkpoint takes longer for each key; for tests of Redis, and shown by its whole name only"),
    row("rdb-save-incremental-fsync", BOOL, "yes").about("no effect: checkpoints are installed as a whole"),
    row("rdbchecksum", BOOL, "yes").at_start().about("no effect: checkpoints always have a checksum"),
    row("rdbcompression", BOOL, "yes").about("strings above 20 bytes (but not those above 1 MiB, which are written in pieces) are compressed in checkpoints, by the thread that writes them: holds for the next one"),
    row("read-replicas", BOOL, "no").about("Pollux only, cluster edition: proxies spread reads over the master and the replicas of each shard ([reads from replicas](../guides/hot-keys.md#read-from-replicas))"),
    row("read-replicas-max-lag", Kind::Time { min_ms: 200, max_ms: 600_000 }, "1000").about("Pollux only: with `read-replicas`, a replica that lags more answers no reads; ms, or with a unit: `500ms`, `2s`"),
    row("read-replicas-weight-master", int(0, 100), "1").about("Pollux only: with `read-replicas`, the share of reads for the master, where each replica has 1; 0: none, as long as a replica answers"),
    row("redis-version", Kind::Choice(VERSIONS), "7.4").formerly("auto").needs(Capability::RedisVersion).about("Pollux only: the [version of Redis](compatibility.md#versions) that INFO, HELLO and scripts report. `auto`: 7.4 for `pollux server`, 7.2 for an instance"),
    row("relay", BOOL, "yes").needs(Capability::Relays).about("Pollux only: whether hosts without the master or a proxy [pass connections on](../guides/addresses.md)"),
    row("repl-backlog-size", memory(1, SIGNED_MAX), "1048576").about("bytes of the stream kept for replicas of Redis that come back; replicas within an instance are served from the log"),
    row("repl-backlog-ttl", LONG, "3600").about("seconds without a replica of Redis after which the stream ends; 0: never"),
    row("repl-disable-tcp-nodelay", BOOL, "no").about("no effect: small packets are never held back"),
    row("repl-diskless-load", Kind::Choice(&["disabled", "on-empty-db", "swapdb"]), "disabled").about("an image is always received into a file, and loaded beside the old data; unless `disabled`, `async_loading` of INFO is 1 from its first byte on"),
    row("repl-diskless-sync", BOOL, "yes").about("an image is a checkpoint file in any case; `no`: it is made at once, see `repl-diskless-sync-delay`"),
    row("repl-diskless-sync-delay", NATURAL, "5").about("seconds that a replica of Redis without data waits for others that share its image"),
    row("repl-diskless-sync-max-replicas", NATURAL, "0").about("`repl-diskless-sync-delay` ends early when this many replicas wait; 0: never"),
    row("repl-ping-replica-period", POSITIVE, "10").alias("repl-ping-slave-period").about("seconds between two signs of life in the stream for replicas of Redis"),
    row("repl-timeout", POSITIVE, "60").about("seconds of silence after which a replica or a master of Redis counts as gone"),
    row("replica-announce-ip", TEXT, "").alias("slave-announce-ip").about("address told to a master of Redis"),
    row("replica-announce-port", PORT, "0").alias("slave-announce-port").about("port told to a master of Redis; 0: `port`"),
    row("replica-announced", BOOL, "yes").about("no effect: replication is ordered by the config server"),
    row("replica-ignore-disk-write-errors", BOOL, "no").about("no effect: replication is ordered by the config server"),
    row("replica-ignore-maxmemory", BOOL, "yes").alias("slave-ignore-maxmemory").about("no effect: a replica never evicts by itself"),
    row("replica-lazy-flush", BOOL, "no").alias("slave-lazy-flush").about("no effect: large values are always freed in the background"),
    row("replica-log-bytes-max", memory(0, SIGNED_MAX), "17179869184").about("Pollux only: additional bytes of log that a master keeps for a connected replica that is slow; 0: no bound"),
    row("replica-priority", NATURAL, "100").alias("slave-priority").about("a number that INFO shows; failover does not use it"),
    row("replica-read-only", BOOL, "yes").alias("slave-read-only").about("whether a replica of Redis refuses writes of clients; replicas of an instance serve no clients"),
    row("replica-serve-stale-data", BOOL, "yes").alias("slave-serve-stale-data").about("whether a replica of Redis answers while its link is down"),
    row("replicaof", TEXT, "").alias("slaveof").at_start().about("`<host> <port>` of a master of Redis, for `pollux server`; REPLICAOF changes it"),
    row("requirepass", TEXT, "").secret().about("password of the default user"),
    row("sanitize-dump-payload", Kind::Choice(&["no", "yes", "clients"]), "no").about("no effect: everything that is loaded is checked"),
    row("save", Kind::SavePoints, "3600 1 300 100 60 10000").in_instances("").about("`seconds changes` pairs: a checkpoint is made, and `dump.rdb` renewed. For an instance the default is empty: its checkpoints [follow the length of the log](../internals/design/checkpoints.md#when-one-is-made)"),
    row("scrub-interval", NATURAL, "86400").about("Pollux only: seconds between two comparisons of a master's data with that of its replicas ([digests](../internals/design/digests.md)); 0: none by itself"),
    row("search-timeout", int(1, 3_600_000), "5000").needs(Capability::Search).about("ms after which a [query](../guides/search.md#limits) without TIMEOUT ends with an error"),
    row("server_cpulist", TEXT, "").at_start().alias("server-cpulist").about("no effect: threads are not pinned"),
    row("set-max-intset-entries", LONG, "512").about("most members of a set of integers in the compact encoding"),
    row("set-max-listpack-entries", LONG, "128").about("most members of a set in the compact encoding; larger ones take more memory and are faster to change"),
    row("set-max-listpack-value", LONG, "64").about("longest member of a set in the compact encoding, bytes"),
    row("set-proc-title", BOOL, "yes").at_start().about("no effect: the title stays"),
    row("shutdown-on-sigint", Kind::Choices(SHUTDOWN_WORDS), "default").about("how SIGINT ends `pollux server`: see `shutdown-on-sigterm`"),
    row("shutdown-on-sigterm", Kind::Choices(SHUTDOWN_WORDS), "default").about("how SIGTERM ends `pollux server`: `save` or `nosave` say whether `dump.rdb` is renewed, which `default` does if there is a `save` line; `now` does not wait for replicas; `force` ends it even if the data is then nowhere. The log has everything in any case"),
    row("shutdown-timeout", NATURAL, "10").about("seconds that a stop waits for replicas of Redis that lag"),
    row("slowlog-entry-max-argc", int(2, I32_MAX), "32").needs(Capability::RedisVersion).about("arguments that SLOWLOG and COMMANDLOG keep of a command"),
    row("slowlog-entry-max-string-len", int(1, i64::MAX), "128").needs(Capability::RedisVersion).about("bytes that SLOWLOG and COMMANDLOG keep of an argument"),
    row("slowlog-log-slower-than", int(-1, i64::MAX), "10000").alias("commandlog-execution-slower-than").about("commands that take longer (µs) enter the slow log; 0: all, -1: none"),
    row("slowlog-max-len", LONG, "128").alias("commandlog-slow-execution-max-len").about("entries that the slow log keeps"),
    row("socket-mark-id", int(0, u32::MAX as i64), "0").at_start().about("no effect: sockets are not marked"),
    row("stop-writes-on-bgsave-error", BOOL, "yes").about("no effect: with a disk every write is in the log, so a failed checkpoint loses nothing; a log that cannot be written refuses writes in any case ([disk trouble](../internals/design/disk.md))"),
    row("stream-idmp-duration", int(1, 86400), "100").needs(Capability::RedisVersion).about("seconds for which a stream remembers the ID of an XADD with IDMP, unless XCFGSET says otherwise"),
    row("stream-idmp-maxsize", int(1, 10000), "100").needs(Capability::RedisVersion).about("such IDs that a stream remembers for each producer, unless XCFGSET says otherwise"),
    row("stream-node-max-bytes", memory(0, SIGNED_MAX), "4096").about("bytes of entries that are packed together in a stream; 0: no limit"),
    row("stream-node-max-entries", LONG, "100").about("entries that are packed together in a stream; 0: no limit"),
    row("supervised", Kind::Choice(&["upstart", "systemd", "auto", "no"]), "no").at_start().about("which supervisor `pollux server` notifies when it is ready"),
    row("syslog-enabled", BOOL, "no").at_start().about("no effect: the log goes to standard output or `logfile`"),
    row("syslog-facility", Kind::Choice(FACILITIES), "local0").at_start().about("no effect: the log goes to standard output or `logfile`"),
    row("syslog-ident", TEXT, "redis").at_start().about("no effect: the log goes to standard output or `logfile`"),
    row("tcp-backlog", NATURAL, "511").at_start().about("length of the queue of connections that are not accepted yet"),
    row("tcp-keepalive", NATURAL, "300").about("seconds until idle peers are probed, 0: never; a change holds for later connections"),
    row("timeout", NATURAL, "0").about("seconds after which idle clients are disconnected, except blocked clients and subscribers; 0: never"),
    row("tls-auth-clients", Kind::Choice(&["no", "yes", "optional"]), "yes").about("whether clients must show a certificate (`yes`), may (`optional`), or are not asked (`no`)"),
    row("tls-auth-clients-user", Kind::Choice(&["CN", "off"]), "off").needs(Capability::RedisVersion).about("`CN`: a client is logged in as the user whom the common name of its certificate names"),
    row("tls-auto-reload-interval", NATURAL, "0").needs(Capability::RedisVersion).about("seconds after which certificates and keys for clients are read again; 0: only by CONFIG SET"),
    row("tls-ca-cert-dir", TEXT, "").about("directory of authorities for the certificates of clients, masters and other servers (PEM, any file names)"),
    row("tls-ca-cert-file", TEXT, "").about("authorities for the certificates of clients, masters and other servers (PEM)"),
    row("tls-cert-file", TEXT, "").about("certificate of the node, and those that lead to its authority (PEM). Setting it, even to the same name, reads all files again; a bad file is refused and what was in use stays"),
    row("tls-ciphers", TEXT, "").about("ciphers of TLS 1.2 by the names of OpenSSL, in order; only those that rustls has, so no `DEFAULT` and no `!aNULL`"),
    row("tls-ciphersuites", TEXT, "").about("ciphers of TLS 1.3, in order"),
    row("tls-client-cert-file", TEXT, "").about("certificate that is shown to masters and other servers, instead of `tls-cert-file` (PEM, X.509 version 3); files are read at each new connection"),
    row("tls-client-key-file", TEXT, "").about("private key for `tls-client-cert-file` (PEM)"),
    row("tls-client-key-file-pass", TEXT, "").secret().about("password of `tls-client-key-file`, if that key is encrypted"),
    row("tls-cluster", BOOL, "no").about("whether MIGRATE uses TLS"),
    row("tls-dh-params-file", TEXT, "").about("no effect: there are no finite-field ciphers"),
    row("tls-key-file", TEXT, "").about("private key of the node (PEM)"),
    row("tls-key-file-pass", TEXT, "").secret().about("password of `tls-key-file`, if that key is encrypted: PKCS#8 with PBKDF2 and AES of 128 or 256 bits, as OpenSSL 3 writes it"),
    row("tls-names", TEXT, "").needs(Capability::InstanceCertificates).about("Pollux only: further DNS names and IP addresses for the certificate that the cluster [issues](../guides/secure.md#tls)"),
    row("tls-pem", TEXT, "").secret().needs(Capability::InstanceCertificates).about("Pollux only: certificates and key of an instance as PEM text, instead of files"),
    row("tls-port", PORT, "0").about("port for TLS, beside `port` or, with `port 0`, instead of it; 0: none. An instance can [change it](../guides/secure.md#tls) at any time"),
    row("tls-prefer-server-ciphers", BOOL, "no").about("whether the server's order of ciphers counts instead of the client's"),
    row("tls-protocols", TEXT, "").about("versions of TLS: `TLSv1.2`, `TLSv1.3` or both; empty: both"),
    row("tls-replication", BOOL, "no").about("whether REPLICAOF uses TLS to the master. An authority must have signed the master's certificate; its name is not compared. Links between the nodes of an instance do not depend on this ([trust](../internals/design/trust.md))"),
    row("tls-required", BOOL, "no").needs(Capability::LiveTls).about("Pollux only: whether TCP clients without TLS are refused, if there is a `tls-port`"),
    row("tls-session-cache-size", NATURAL, "20480").about("number of TLS sessions that can be resumed"),
    row("tls-session-cache-timeout", NATURAL, "300").about("no effect: a session is forgotten when newer ones need its place"),
    row("tls-session-caching", BOOL, "yes").about("whether TLS sessions can be resumed"),
    row("tracking-table-max-keys", LONG, "1000000").about("keys that client-side caching remembers; above it, random keys are reported as changed; 0: no bound"),
    row("unixsocket", TEXT, "").at_start().about("path of a socket that `pollux server` listens at as well; an old socket and an empty file are replaced"),
    row("unixsocketgroup", TEXT, "").at_start().needs(Capability::RedisVersion).about("group of `unixsocket`: a number, or a name in /etc/group"),
    row("unixsocketperm", Kind::Octal { max: 0o777 }, "0").at_start().about("permission bits of `unixsocket`"),
    row("use-exit-on-panic", BOOL, "no").pinned().hidden().about("no effect: the process aborts; for tests of Redis, and shown by its whole name only"),
    row("watchdog-period", NATURAL, "0").pinned().hidden().about("no effect: no watchdog; for tests of Redis, and shown by its whole name only"),
    row("zone-bytes-per-second", memory(0, SIGNED_MAX), "0").about("Pollux only: bytes of log and snapshots that a master sends to its replicas in other [zones](../guides/zones.md) together; 0: no limit"),
    row("zset-max-listpack-entries", LONG, "128").alias("zset-max-ziplist-entries").about("most members of a sorted set in the compact encoding; larger ones take more memory and are faster to change"),
    row("zset-max-listpack-value", LONG, "64").alias("zset-max-ziplist-value").about("longest member of a sorted set in the compact encoding, bytes"),
];

const OUTPUT_LIMITS_DEFAULT: &str =
    "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60";
