//! table: the rules that are preset, in the order in which people see them. docs/reference/alarm-rules.md shows them.
//!
//! In texts NAME stands for the instance and HOST for the host. Names never change: people name them in silences, and dashboards
//! go by them.

use api::Severity::{self, Critical, Info, Warning};

use super::planned::Excuse;
use super::scene::Scene;
use super::sign::{Bound, Sign};
use super::{hosts, instances, load, regions};

/// When an alarm is raised, what it means, and what to do.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub name: &'static str,
    pub severity: Severity,
    pub bound: Bound,
    /// How long it must be so before the alarm is raised.
    pub seconds: u64,
    /// How long it must not be so before the alarm is over.
    pub over_seconds: u64,
    /// It tells of something that has happened, and is over after 10 minutes without a word.
    pub is_moment: bool,
    /// The status has the same fact in its own words, as long as it is so.
    pub is_in_status: bool,
    /// Whether the rule is about instances, so that each instance can change it.
    pub is_per_instance: bool,
    /// What raises it; `{}` stands for the threshold.
    pub about: &'static str,
    /// What it means for clients and data.
    pub means: &'static str,
    /// What to do.
    pub advice: &'static str,
    pub(super) excuse: Excuse,
    /// Not raised where one of these is seen or raised: they say more of the same.
    pub(super) unless: &'static [&'static str],
    pub(super) look: fn(&Scene<'_>) -> Vec<Sign>,
}

/// The rule with this name.
pub fn find(name: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| rule.name == name)
}

const PLAIN: Rule = Rule {
    name: "",
    severity: Warning,
    bound: Bound::None,
    seconds: 0,
    over_seconds: 10,
    is_moment: false,
    is_in_status: false,
    is_per_instance: true,
    about: "",
    means: "",
    advice: "",
    excuse: Excuse::Never,
    unless: &[],
    look: |_| Vec::new(),
};

/// The defaults of rules about hosts and config servers.
const OF_CLUSTER: Rule = Rule { is_per_instance: false, ..PLAIN };

pub const RULES: &[Rule] = &[
    // --- who serves clients
    Rule {
        name: "no-master",
        severity: Critical,
        seconds: 4,
        is_in_status: true,
        about: "a shard has no master that serves clients",
        means: "Clients of the shard are not served.",
        advice: "The message says what is missing. `pollux status` shows all nodes, `pollux events` what happened before.",
        excuse: Excuse::Stops,
        look: instances::no_master,
        ..PLAIN
    },
    Rule {
        name: "no-proxy",
        severity: Critical,
        seconds: 4,
        is_in_status: true,
        about: "an instance of the cluster edition has no proxy that serves clients",
        means: "Clients of the endpoint are not served. Those that connect to nodes directly are.",
        advice: "See the hosts of the proxies in `pollux status`. More of them: `pollux instance scale NAME --proxies 2`.",
        excuse: Excuse::Stops,
        look: instances::no_proxy,
        ..PLAIN
    },
    Rule {
        name: "master-alone",
        seconds: 5,
        is_in_status: true,
        about: "only the master of a shard has all of its data",
        means: "Clients are served. If the master fails now, nobody can take over.",
        advice: "Bring back the host or node that the message names, or let another host join: `pollux host invite`.",
        excuse: Excuse::Moves,
        look: instances::master_alone,
        ..PLAIN
    },
    Rule {
        name: "failover",
        severity: Info,
        is_moment: true,
        about: "a master was lost, and another node has taken over",
        means: "Clients are served again. With durability `async` the last writes may be lost: `pollux status` counts them as discarded.",
        advice: "See why the old master was lost: `pollux events`.",
        look: instances::failover,
        ..PLAIN
    },
    Rule {
        name: "node-down",
        seconds: 4,
        is_in_status: true,
        about: "a node or proxy does not run or does not answer, and its host does",
        means: "One copy of the data, or one way to it, is missing.",
        advice: "Its agent starts it again and again. The message says why that fails; the log of the node says more.",
        excuse: Excuse::Stops,
        look: instances::node_down,
        ..PLAIN
    },
    Rule {
        name: "node-ended",
        severity: Info,
        is_moment: true,
        about: "the process of a node or proxy has ended, and nobody had asked for that",
        means: "Its agent starts it again. A node takes up what it missed; clients of a proxy have lost their connections.",
        advice: "The message says how it ended; its log says more.",
        excuse: Excuse::Stops,
        unless: &["node-restarts"],
        look: instances::node_ended,
        ..PLAIN
    },
    Rule {
        name: "node-restarts",
        bound: Bound::AtLeast(3.0, ""),
        about: "the process of a node or proxy has ended {} times in 10 minutes",
        means: "It is not reliable. If it is a master or a proxy, clients lose their connections each time.",
        advice: "The message says how it ended; its log says more. If the host is to blame: `pollux host drain HOST`.",
        excuse: Excuse::Stops,
        look: instances::node_restarts,
        ..PLAIN
    },
    // --- copies of the data
    Rule {
        name: "replica-lags",
        bound: Bound::AtLeast(5000.0, "ms"),
        seconds: 4,
        over_seconds: 15,
        about: "a replica lacks writes that are {} old",
        means: "It cannot take over. Those who read from it see old data.",
        advice: "See whether its host, its disk or the network is too slow: `pollux top NAME`.",
        excuse: Excuse::Moves,
        look: instances::replica_lags,
        ..PLAIN
    },
    Rule {
        name: "replica-cut-off",
        seconds: 3,
        about: "a replica works and does not reach its master, or its full sync has stalled for 5 s",
        means: "It gets no writes, and cannot take over after a while.",
        advice: "See the network between the two hosts, and the firewall: nodes use any port.",
        excuse: Excuse::Stops,
        look: instances::replica_cut_off,
        ..PLAIN
    },
    Rule {
        name: "full-syncs",
        bound: Bound::AtLeast(3.0, ""),
        about: "replicas of a shard had to fetch all data {} times in 10 minutes",
        means: "The master sends everything again and again, and a replica is missing meanwhile.",
        advice: "If the log was too short for the pause: `pollux instance set NAME log-retention-bytes=4gb`.",
        excuse: Excuse::Moves,
        look: instances::full_syncs,
        ..PLAIN
    },
    Rule {
        name: "data-differs",
        severity: Critical,
        is_in_status: true,
        about: "a comparison has found that a replica does not hold what its master holds",
        means: "If it becomes master, clients see other data.",
        advice: "Compare again: `pollux instance verify NAME`. If it still differs, remove the replica by draining its host, and report this.",
        look: instances::data_differs,
        ..PLAIN
    },
    Rule {
        name: "source-lost",
        severity: Critical,
        is_in_status: true,
        about: "the server whose data an instance takes over does not answer",
        means: "The instance does not get writes any more, and takes none itself.",
        advice: "Start that server again. If it is gone for good: `pollux instance cutover NAME --source-lost`.",
        look: instances::source_lost,
        ..PLAIN
    },
    Rule {
        name: "migration-stalled",
        seconds: 5,
        is_in_status: true,
        about: "a migration is paused or interrupted, or cannot copy some keys",
        means: "The side that follows lacks writes. A cutover, or a rollback, would be refused.",
        advice: "`pollux migrate status NAME` names the cause and the keys.",
        look: instances::migration_stalled,
        ..PLAIN
    },
    Rule {
        name: "feed-lags",
        bound: Bound::AtLeast(600.0, "s"),
        seconds: 5,
        over_seconds: 60,
        about: "a group of a change feed has not acknowledged a change that is {} old",
        means: "The copy that the group keeps is out of date.",
        advice: "`pollux feed list --instance NAME` shows the groups. Start their consumers, or remove a group with XGROUP DESTROY.",
        look: instances::feed_lags,
        ..PLAIN
    },
    Rule {
        name: "feed-at-risk",
        seconds: 5,
        over_seconds: 60,
        about: "a group of a change feed needs the oldest quarter of the log and of the archive",
        means: "Unless the group reads on, it loses its position, and must copy the data again.",
        advice: "Start its consumers. To keep more, raise `log-consumer-bytes-max` and `log-retention-seconds`, or the window of `pollux backup policy`.",
        look: instances::feed_at_risk,
        ..PLAIN
    },
    Rule {
        name: "feed-broken",
        seconds: 5,
        over_seconds: 60,
        about: "a group of a change feed cannot read on",
        means: "The consumers of the group get errors instead of changes.",
        advice: "The message names the cause. After FEEDGAP, move the group with XGROUP SETID: to `0` for a snapshot, or to `$`.",
        look: instances::feed_broken,
        ..PLAIN
    },
    // --- memory
    Rule {
        name: "memory-high",
        bound: Bound::AtLeast(90.0, "%"),
        seconds: 3,
        over_seconds: 30,
        about: "a master uses {} of its maxmemory, and its policy can remove less than a tenth of the keys",
        means: "When it is full, commands that add data are refused.",
        advice: "Give it more: `pollux instance set NAME maxmemory=4gb`. See what is large: `pollux instance bigkeys NAME`.",
        unless: &["memory-full"],
        look: load::memory_high,
        ..PLAIN
    },
    Rule {
        name: "memory-full",
        severity: Critical,
        seconds: 2,
        over_seconds: 30,
        about: "a master uses all of its maxmemory, and no key may go",
        means: "Commands that add data get an OOM error. Reading and deleting work.",
        advice: "Give it more: `pollux instance set NAME maxmemory=4gb`. Or let old keys go: `pollux instance set NAME maxmemory-policy=allkeys-lru`.",
        look: load::memory_full,
        ..PLAIN
    },
    Rule {
        name: "eviction",
        severity: Info,
        over_seconds: 300,
        about: "keys are removed because maxmemory is reached",
        means: "A cache works like that. If the keys are needed elsewhere, data is lost.",
        advice: "If it should keep all keys, give it more: `pollux instance set NAME maxmemory=4gb`.",
        look: load::eviction,
        ..PLAIN
    },
    Rule {
        name: "memory-wasted",
        bound: Bound::AtLeast(50.0, "%"),
        seconds: 20,
        over_seconds: 30,
        about: "a node holds {} more memory than it uses, and at least 96 MiB more",
        means: "Deleted data has left half-empty pages. The host may run out of memory below maxmemory.",
        advice: "Let the node defragment: `pollux instance set NAME activedefrag=yes`. If that is on, raise `active-defrag-cycle-min`.",
        look: load::memory_wasted,
        ..PLAIN
    },
    Rule {
        name: "out-of-memory",
        is_moment: true,
        about: "Linux has killed a node or proxy, because its instance, container or host ran out of memory",
        means: "Its agent starts it again. It is killed again if it needs as much memory.",
        advice: "Set a maxmemory that fits the host: `pollux instance set NAME maxmemory=SIZE`. Or give the host or the container more memory.",
        look: instances::out_of_memory,
        ..PLAIN
    },
    // --- clients
    Rule {
        name: "documents-failed",
        seconds: 3,
        about: "a search index leaves documents out, because a value does not fit its field",
        means: "No query finds these documents.",
        advice: "FT.INFO and the console's page Indexes name the keys and the reasons. Correct the documents.",
        look: load::documents_failed,
        ..PLAIN
    },
    Rule {
        name: "clients-high",
        bound: Bound::AtLeast(90.0, "%"),
        seconds: 3,
        over_seconds: 30,
        about: "a master or proxy has {} of the clients that it may have",
        means: "More clients will be refused soon.",
        advice: "See whether an application opens too many: CLIENT LIST. Let in more: `pollux instance set NAME maxclients=20000`.",
        unless: &["clients-rejected"],
        look: load::clients_high,
        ..PLAIN
    },
    Rule {
        name: "clients-rejected",
        severity: Critical,
        over_seconds: 60,
        about: "new clients are refused, because there are maxclients already",
        means: "Some applications do not get a connection.",
        advice: "See whether an application opens too many: CLIENT LIST. Let in more: `pollux instance set NAME maxclients=20000`.",
        look: load::clients_rejected,
        ..PLAIN
    },
    Rule {
        name: "locked-out",
        seconds: 5,
        about: "the list of networks lets nobody in, or every client that tries is denied",
        means: "Clients cannot connect.",
        advice: "See who may connect: `pollux access list NAME`. Without a list or a password, only clients of the same host may.",
        look: load::locked_out,
        ..PLAIN
    },
    Rule {
        name: "connection-flood",
        bound: Bound::AtLeast(1000.0, "per second"),
        seconds: 3,
        over_seconds: 60,
        about: "new connections of clients: {}",
        means: "An application connects for each request, or somebody floods the instance. Established clients get slower.",
        advice: "Use a pool of connections. Say who may connect, and how often: `pollux access`.",
        look: load::connection_flood,
        ..PLAIN
    },
    Rule {
        name: "wrong-passwords",
        bound: Bound::AtLeast(5.0, "per second"),
        seconds: 2,
        over_seconds: 60,
        about: "wrong passwords: {}",
        means: "An application has an old password, or somebody is guessing.",
        advice: "ACL LOG at the master names their addresses. Say who may connect: `pollux access`.",
        look: load::wrong_passwords,
        ..PLAIN
    },
    // --- time
    Rule {
        name: "slow-commands",
        bound: Bound::AtLeast(2.0, "per second"),
        seconds: 4,
        over_seconds: 60,
        about: "commands that take longer than slowlog-log-slower-than: {}",
        means: "All clients of the master wait while one of them runs.",
        advice: "See which ones: SLOWLOG GET. Often they read or delete a whole collection: `pollux instance bigkeys NAME`.",
        excuse: Excuse::Moves,
        look: load::slow_commands,
        ..PLAIN
    },
    Rule {
        name: "script-busy",
        severity: Critical,
        seconds: 2,
        about: "a script keeps a master from answering for longer than busy-reply-threshold",
        means: "Clients of the shard get the error BUSY.",
        advice: "End it: `redis-cli SCRIPT KILL`, or FUNCTION KILL. One that has written cannot be ended: if it never ends by itself, kill the process of the master, and a replica takes over.",
        look: load::script_busy,
        ..PLAIN
    },
    Rule {
        name: "latency-high",
        bound: Bound::AtLeast(50.0, "ms"),
        seconds: 5,
        over_seconds: 60,
        about: "one of a hundred commands takes {}, waiting included; where there are fewer than 20 a second, one of two",
        means: "Applications wait, and some give up.",
        advice: "See what else is raised: slow commands, a busy CPU or a slow disk are the usual causes. `pollux top NAME` shows them.",
        excuse: Excuse::Moves,
        unless: &["slow-commands"],
        look: load::latency_high,
        ..PLAIN
    },
    Rule {
        name: "cpu-saturated",
        bound: Bound::AtLeast(95.0, "%"),
        seconds: 60,
        over_seconds: 60,
        about: "the thread that owns the data of a node works {} of the time",
        means: "The node cannot do more. Clients wait for each other.",
        advice: "Spread the keys over more shards: `pollux instance scale NAME --shards 3`. See what is used most: `pollux instance hotkeys NAME`.",
        excuse: Excuse::Moves,
        unless: &["script-busy"],
        look: load::cpu_saturated,
        ..PLAIN
    },
    // --- hosts
    Rule {
        name: "host-silent",
        is_in_status: true,
        about: "the agent of a host has not reported for 5 s",
        means: "Its agent has stopped, or its nodes are lost or cut off. Replicas elsewhere take over, and copies are made again after 5 minutes.",
        advice: "Start the host or its agent again. If it is lost for good: `pollux host remove HOST --lost`.",
        excuse: Excuse::Stops,
        look: hosts::host_silent,
        ..OF_CLUSTER
    },
    Rule {
        name: "disk-low",
        bound: Bound::AtMost(10.0, "%"),
        seconds: 3,
        over_seconds: 60,
        about: "{} of the disk of a host is free, or too little for a checkpoint",
        means: "When it is full, commands that add data are refused.",
        advice: "Free space, or keep fewer backups there: `pollux backup policy NAME`. Or empty the host: `pollux host drain HOST`.",
        unless: &["disk-full"],
        look: hosts::disk_low,
        ..OF_CLUSTER
    },
    Rule {
        name: "disk-full",
        severity: Critical,
        over_seconds: 30,
        is_in_status: true,
        about: "the disk of a host has no room for more data",
        means: "Masters there refuse commands that add data, until a replica with a better disk takes over.",
        advice: "Free space on it. Delete nothing in the directories of nodes: `pollux log prune` knows what can go.",
        look: hosts::disk_full,
        ..OF_CLUSTER
    },
    Rule {
        name: "disk-fails",
        severity: Critical,
        over_seconds: 60,
        is_in_status: true,
        about: "the disk of a host has refused a write or an fsync",
        means: "What is written there may not last. A replica with a better disk takes over.",
        advice: "Empty the host, and replace the disk: `pollux host drain HOST`.",
        look: hosts::disk_fails,
        ..OF_CLUSTER
    },
    Rule {
        name: "disk-slow",
        over_seconds: 60,
        is_in_status: true,
        about: "the disk of a host has written nothing for 1 s, or ended no fsync for 3 s",
        means: "Writes wait where replies wait for the disk. After 10 s a replica takes over.",
        advice: "See what else uses the disk. If it stays so: `pollux host drain HOST`.",
        unless: &["disk-full", "disk-fails"],
        look: hosts::disk_slow,
        ..OF_CLUSTER
    },
    Rule {
        name: "host-memory",
        bound: Bound::AtMost(5.0, "%"),
        seconds: 5,
        over_seconds: 60,
        about: "{} of the memory of a host is left",
        means: "The kernel may kill a node soon.",
        advice: "Lower maxmemory of instances there, raise the memory limit of a container, or move instances away: `pollux host drain HOST`.",
        look: hosts::host_memory,
        ..OF_CLUSTER
    },
    Rule {
        name: "memory-overbooked",
        seconds: 2,
        about: "the nodes of a host need more memory at their maxmemory than the host has",
        means: "Linux may kill a node before it evicts a key or refuses a write.",
        advice: "Lower maxmemory of instances there, raise the memory limit of a container, or move instances away: `pollux host drain HOST`.",
        look: hosts::memory_overbooked,
        ..OF_CLUSTER
    },
    Rule {
        name: "cpu-stolen",
        bound: Bound::AtLeast(20.0, "%"),
        seconds: 60,
        over_seconds: 300,
        about: "other virtual machines take {} of the CPU time of a host",
        means: "Nodes there are slow, and masters may lose their leases.",
        advice: "Ask who runs the machine for another one, then `pollux host drain HOST`.",
        look: hosts::cpu_stolen,
        ..OF_CLUSTER
    },
    Rule {
        name: "clock-wrong",
        seconds: 2,
        over_seconds: 30,
        is_in_status: true,
        about: "the clock of a host is 10 s off those of most others, or was set",
        means: "Keys with an expiry time (EXPIREAT) may expire early or late. Far off, certificates are not accepted.",
        advice: "Let NTP keep the clocks of all hosts right.",
        look: hosts::clock_wrong,
        ..OF_CLUSTER
    },
    // --- certificates
    Rule {
        name: "certificate-ends",
        seconds: 6,
        over_seconds: 30,
        is_in_status: true,
        about: "a certificate of the cluster ends soon, and was not renewed",
        means: "After its end the process cannot connect to others.",
        advice: "See which ones: `pollux trust status`. Agents renew them as long as they reach the config servers.",
        unless: &["certificate-ended"],
        look: hosts::certificate_ends,
        ..OF_CLUSTER
    },
    Rule {
        name: "certificate-ended",
        severity: Critical,
        // Agents renew what ended while the machine slept.
        seconds: 6,
        over_seconds: 30,
        is_in_status: true,
        about: "a certificate of the cluster has ended",
        means: "The process cannot make new connections to others.",
        advice: "See which ones: `pollux trust status`. Check the clock of the host, then start its agent again.",
        look: hosts::certificate_ended,
        ..OF_CLUSTER
    },
    // --- backups
    Rule {
        name: "backup-late",
        // What was due while the machine slept is made first.
        seconds: 180,
        over_seconds: 180,
        is_in_status: true,
        about: "two backups were due since the newest one that was verified",
        means: "If all copies are lost, data comes back as of an older time, or not at all.",
        advice: "See what is in the way: `pollux backup list NAME`. Make one now: `pollux backup create NAME`.",
        look: instances::backup_late,
        ..PLAIN
    },
    Rule {
        name: "backup-damaged",
        over_seconds: 180,
        is_in_status: true,
        about: "a backup was tested, and is damaged",
        means: "It cannot be restored. Others can.",
        advice: "Make a new one: `pollux backup create NAME`. Then delete the damaged one, and look at the store.",
        look: instances::backup_damaged,
        ..PLAIN
    },
    Rule {
        name: "archive-lags",
        seconds: 4,
        over_seconds: 180,
        is_in_status: true,
        about: "the archive lacks changes that are a minute old, or complains",
        means: "If everything else is lost now, these changes are.",
        advice: "The message says what is in the way: often the store, its credentials, or its space. See `pollux backup policy NAME`.",
        excuse: Excuse::Stops,
        look: instances::archive,
        ..PLAIN
    },
    Rule {
        name: "recovery-gap",
        over_seconds: 180,
        is_in_status: true,
        about: "a part of the recovery window is missing in the store",
        means: "The instance cannot be restored as of that time. Later and earlier times are there.",
        advice: "Nothing brings it back. Make a backup, so that there is a sound one after it: `pollux backup create NAME`.",
        look: instances::recovery_gap,
        ..PLAIN
    },
    // --- regions
    Rule {
        name: "channel-down",
        seconds: 5,
        is_in_status: true,
        about: "a channel to or from this region cannot send, and is not paused",
        means: "All regions serve their clients, but they do not see each other's new writes.",
        advice: "The message says what holds the channel up. It resumes by itself: see `pollux global list`.",
        look: regions::channel_down,
        ..PLAIN
    },
    Rule {
        name: "channel-lags",
        bound: Bound::AtLeast(10_000.0, "ms"),
        seconds: 5,
        about: "a channel to or from this region sends, and is {} behind",
        means: "Clients of the receiving region read old values. If the sending region is lost now, these writes are.",
        advice: "Check the line between the regions, and the limit that `pollux global set` has set.",
        look: regions::channel_lags,
        ..PLAIN
    },
    Rule {
        name: "shut-out-near",
        bound: Bound::AtLeast(50.0, "%"),
        seconds: 5,
        about: "a region is away, and has used {} of the time, memory or log that is kept for it",
        means: "At 100 % the other regions go on without it. It must then copy all data when it returns.",
        advice: "Bring the region back, or resume its channels. If it is lost for good: `pollux global remove --help`.",
        look: regions::shut_out_near,
        ..PLAIN
    },
    Rule {
        name: "region-shut-out",
        seconds: 5,
        is_in_status: true,
        about: "the other regions have gone on without a region",
        means: "It exchanges no writes until it has copied all data again.",
        advice: "It joins again by itself as soon as it reaches the others. `pollux events` says why it was shut out.",
        look: regions::shut_out,
        ..PLAIN
    },
    Rule {
        name: "region-removed",
        severity: Critical,
        seconds: 3,
        is_in_status: true,
        about: "another region has removed this region",
        means: "Its clients read old data, and their writes of shared keys are refused.",
        advice: "Send the clients to another region. Then join again (`pollux global join --help`), or keep the old data (`pollux global leave --help`).",
        look: regions::removed,
        ..PLAIN
    },
    Rule {
        name: "region-clock-off",
        severity: Critical,
        seconds: 3,
        is_in_status: true,
        about: "the clock of a region differs from the others by more than 15 minutes",
        means: "That region refuses writes of shared keys.",
        advice: "Correct the clocks of its hosts, for example with NTP. Until then, write in another region.",
        look: regions::clock_off,
        ..PLAIN
    },
    Rule {
        name: "values-set-aside",
        is_moment: true,
        about: "a join has replaced values of this region",
        means: "Clients see the values of the global instance. The former values are in a file.",
        advice: "Look at the file that the message names, and write again what is still needed.",
        look: regions::values_set_aside,
        ..PLAIN
    },
    Rule {
        name: "regions-differ",
        severity: Critical,
        about: "the last comparison of the regions found keys that differ, and did not repair them",
        means: "Clients read different values of these keys, depending on their region.",
        advice: "Compare with `--repair` in the region whose values are right, and then here again: `pollux global verify --help`.",
        look: regions::differ,
        ..PLAIN
    },
    // --- config servers
    Rule {
        name: "server-missing",
        seconds: 3,
        is_in_status: true,
        about: "a config server does not answer",
        means: "Clients notice nothing. With one more loss nobody may replace a master that fails.",
        advice: "Start it again, or let another one join: `pollux config list` shows them.",
        excuse: Excuse::Stops,
        look: hosts::server_missing,
        ..OF_CLUSTER
    },
    Rule {
        name: "no-majority",
        severity: Critical,
        is_moment: true,
        about: "most of the config servers do not answer for 5 s",
        means: "Masters go on. Nobody replaces one that fails, and nothing can be changed.",
        advice: "Start the config servers again. If most are lost for good: `pollux config takeover`.",
        look: hosts::no_majority,
        ..OF_CLUSTER
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_complete() {
        for (at, rule) in RULES.iter().enumerate() {
            let name = rule.name;
            assert!(RULES[..at].iter().all(|other| other.name != name), "{name} comes twice");
            assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{name}");
            assert_eq!(rule.about.contains("{}"), rule.bound != Bound::None, "{name}");
            assert!(rule.unless.iter().all(|other| find(other).is_some()), "{name}");
            for text in [rule.means, rule.advice] {
                assert!(text.ends_with('.') || text.ends_with('`'), "{name}: {text}");
            }
        }
    }
}
