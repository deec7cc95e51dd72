//! Capabilities: the named features that a process understands. A feature is enabled when all affected processes have it.
//!
//! Invariants
//! - A released name never changes its meaning, and no later version drops the name.
//! - A reader ignores names that it does not know: a capability that the reader lacks cannot be common.

use std::borrow::Cow;
use std::fmt;
use std::ops::{BitOr, Sub};

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A kind of process that runs on the hosts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessKind {
    Agent,
    Node,
    Proxy,
}

macro_rules! capabilities {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, [$($kind:ident),*];)*) => {
        /// A feature that processes of an older version do not understand.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Capability {
            $($(#[$doc])* $variant,)*
        }

        impl Capability {
            fn named(name: &str) -> Option<Capability> {
                match name {
                    $($name => Some(Capability::$variant),)*
                    _ => None,
                }
            }
        }

        /// In the order of the enum: the name, and the processes that need the capability besides the config servers.
        const TABLE: &[(Capability, &str, &[ProcessKind])] =
            &[$((Capability::$variant, $name, &[$(ProcessKind::$kind),*]),)*];
    };
}

capabilities! {
    /// Everything that 0.2.0 added to 0.1.0. Version 0.2.0 reports no capabilities, so this one is inferred from other fields.
    Release02 = "release-0.2", [Agent, Node];
    /// The Raft command that commits the common capabilities.
    CommonSet = "common-set", [];
    /// Operations in the Raft state.
    Operations = "operations", [];
    /// Restores that keep the allow-list, and events that name the timeline and the op.
    ExactRestore = "exact-restore", [];
    /// Webhooks with a format or headers, and the name for EHLO.
    ContactOptions = "contact-options", [];
    /// Alarm thresholds and contacts for one instance.
    InstanceAlarms = "instance-alarms", [];
    /// The Raft commands that replace a lost shard, and that force or give up a scaling.
    ShardRepair = "shard-repair", [];
    /// The worker tasks that probe a store, erase backups and find the archive of one shard.
    StoreTasks = "store-tasks", [Agent];
    /// Stores with a key file.
    StoreEncryption = "store-encryption", [Agent];
    /// Masters compare the slots that have moved.
    SlotComparison = "slot-comparison", [Node];
    /// Proxies ask nodes for newer routes.
    RouteQueries = "route-queries", [Node, Proxy];
    /// The Raft commands for instances in two zones, and for the failover of a zone.
    Zones = "zones", [];
    /// Addresses that routing software announces.
    RoutedAddress = "routed-address", [Agent];
    /// Drills that cut the network.
    NetworkDrill = "network-drill", [Agent];
    /// Global instances: their Raft commands, their channels, and notes in the log.
    Regions = "regions", [Agent, Node];
    /// The worker tasks that measure the data of a restore, and prove that hosts share a store.
    StoreChecks = "store-checks", [Agent];
    /// The Raft command with which a forced promotion begins a timeline.
    ForcedTimeline = "forced-timeline", [];
    /// The parameter `redis-version`, and the commands that its values promise.
    RedisVersion = "redis-version", [Agent, Node, Proxy];
    /// Managed upgrades: their Raft commands, and agents that replace the program.
    Upgrades = "upgrades", [Agent];
    /// Migrations: their Raft commands, the process that copies keys, and nodes that reserve those keys.
    Migrations = "migrations", [Agent, Node];
    /// Atomic transactions over several shards: their verb, and their records in the log.
    Transactions = "transactions", [Agent, Node, Proxy];
    /// The parameters `proxy-order` and `proxy-disconnect-on-failure`.
    ProxyOrder = "proxy-order", [Agent, Node, Proxy];
    /// The value `data-first` of `proxy-order`.
    DataFirstOrder = "data-first-order", [Agent, Node, Proxy];
    /// The parameter `proxy-cache-bytes`, and masters that wait for the caches of proxies.
    ProxyCache = "proxy-cache", [Agent, Node, Proxy];
    /// An address that moves between the hosts of an instance's proxies.
    ProxyAddress = "proxy-address", [Agent];
    /// Proxies hand their clients over, and an upgrade replaces a proxy instead of restarting it.
    ProxyHandover = "proxy-handover", [Agent, Node, Proxy];
    /// The parameter `keep-together`, and its effect in the log.
    KeyGroups = "key-groups", [Agent, Node, Proxy];
    /// The parameters `keep-together-auto` and `keep-together-found`, and nodes that report their direct clients.
    AutoGroups = "auto-groups", [Agent, Node, Proxy];
    /// Atomic transactions in a global instance: a master stamps their writes at the commit.
    GlobalTransactions = "global-transactions", [Agent, Node];
    /// The Raft commands for a config server with a new address, and for a machine that claims the name of a host.
    MovingHosts = "moving-hosts", [];
    /// The Raft command for an event that names how to undo a removal of keys in all regions.
    GlobalUndo = "global-undo", [];
    /// The state remembers retired nodes, which an older disk may bring back.
    RetiredNodes = "retired-nodes", [];
    /// The Raft command for a host that is back after a takeover without zones.
    HostTakeover = "host-takeover", [];
    /// The Raft command that begins a timeline because a store has newer ops than the nodes.
    NewerArchive = "newer-archive", [];
    /// The Raft command that begins a further move into a shard, and masters that take several moves at once.
    ParallelMoves = "parallel-moves", [Agent, Node];
    /// The parameter `enable-json`, and JSON documents in the log and in images.
    Json = "json", [Agent, Node, Proxy];
    /// The parameters `enable-search` and `search-timeout`, and definitions of indexes in the log.
    Search = "search", [Agent, Node, Proxy];
    /// The parameter `enable-bloom`, and Bloom filters in the log and in images.
    Bloom = "bloom", [Agent, Node, Proxy];
    /// The Raft command that gives a migration another login for its source.
    MigrationLogin = "migration-login", [];
    /// The Raft command for an event that has the time of its removal of keys.
    RemovalTime = "removal-time", [];
    /// The value `auto` of `maxmemory-clients`.
    ClientBound = "client-bound", [Agent, Node, Proxy];
    /// The Raft commands that name the hosts of new nodes and move a node, and the operation that rebalances hosts.
    Placement = "placement", [];
    /// The Raft commands for the autoscaling of an instance.
    Autoscaling = "autoscaling", [];
    /// Steps of an upgrade that restart processes on several hosts at once.
    UpgradeWaves = "upgrade-waves", [];
    /// The parameter `persistence`, and snapshots that go from memory to memory.
    NoDisk = "no-disk", [Agent, Node, Proxy];
    /// Regions send the changed part of a long string or document. All regions must have this capability.
    Patches = "patches", [Agent, Node];
    /// The values `allkeys-lrfu` and `volatile-lrfu` of `maxmemory-policy`.
    Lrfu = "lrfu", [Agent, Node, Proxy];
    /// New indexes have the text rules of Unicode, and may have a language and a filter. Shards group the rows of an aggregation,
    /// and cursors hold positions.
    UnicodeSearch = "unicode-search", [Agent, Node, Proxy];
    /// The parameter `tls-required`, and masters without proxies that open and close their TLS port while they run.
    LiveTls = "live-tls", [Agent, Node, Proxy];
    /// The parameter `relay`, agents that pass connections on, and nodes and proxies that take those connections.
    Relays = "relays", [Agent, Node, Proxy];
    /// The Raft commands of the CA for clients, the parameters `tls-names` and `tls-pem`, and agents that keep such certificates.
    InstanceCertificates = "instance-certificates", [Agent, Node, Proxy];
    /// The Raft command for the labels of an instance.
    Labels = "labels", [];
    /// The Raft command for a session that another session of the same user has approved.
    ApprovedSignIn = "approved-sign-in", [];
    /// Agents read the logs of nodes and proxies for the config servers.
    Logs = "logs", [Agent];
    /// Patterns of key groups with braces, in parameters and in the log.
    TagPatterns = "tag-patterns", [Agent, Node, Proxy];
    /// The parameter `feeds`, labels in the log, and masters that pass their stamps on with the keys that they give away.
    Feeds = "feeds", [Agent, Node, Proxy];
}

/// A set of capabilities. It is serialized as a list of names.
#[derive(Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(from = "Vec<Named>")]
pub struct Capabilities(u64);

impl Capabilities {
    pub const NONE: Capabilities = Capabilities(0);
    /// The capabilities of this version.
    pub const ALL: Capabilities = Capabilities((1 << TABLE.len()) - 1);

    /// The capabilities that a feature needs from processes of this kind.
    pub fn needed_from(kind: ProcessKind) -> Capabilities {
        TABLE.iter().filter(|row| row.2.contains(&kind)).fold(Self::NONE, |set, row| set | row.0)
    }

    /// The reported set, with [`Capability::Release02`] if another field shows that the process is newer than 0.1.0.
    #[must_use]
    pub fn with_release_0_2(self, has_it: bool) -> Capabilities {
        if has_it { self | Capability::Release02 } else { self }
    }

    /// Whether this set has everything in `needed`.
    pub fn has(self, needed: impl Into<Capabilities>) -> bool {
        (needed.into() - self).is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        TABLE.iter().filter(move |row| self.has(row.0)).map(|row| row.1)
    }
}

impl From<Capability> for Capabilities {
    fn from(capability: Capability) -> Capabilities {
        Capabilities(1 << (capability as u32))
    }
}

/// One name of a serialized set. Each node repeats all names in each report, so a name is read without a copy.
struct Named(Option<Capability>);

impl<'de> Deserialize<'de> for Named {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Named, D::Error> {
        deserializer.deserialize_str(Named(None))
    }
}

impl de::Visitor<'_> for Named {
    type Value = Named;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a capability")
    }

    fn visit_str<E>(self, name: &str) -> Result<Named, E> {
        Ok(Named(Capability::named(name)))
    }
}

impl From<Vec<Named>> for Capabilities {
    fn from(names: Vec<Named>) -> Capabilities {
        names.into_iter().filter_map(|name| name.0).fold(Self::NONE, BitOr::bitor)
    }
}

impl Serialize for Capabilities {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.names()).serialize(serializer)
    }
}

impl<T: Into<Capabilities>> BitOr<T> for Capabilities {
    type Output = Capabilities;

    fn bitor(self, other: T) -> Capabilities {
        Capabilities(self.0 | other.into().0)
    }
}

impl<T: Into<Capabilities>> Sub<T> for Capabilities {
    type Output = Capabilities;

    fn sub(self, other: T) -> Capabilities {
        Capabilities(self.0 & !other.into().0)
    }
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Debug for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{self}]")
    }
}

impl JsonSchema for Capabilities {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Capabilities".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Vec::<String>::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_a_list_of_names_and_unknown_names_are_ignored() {
        let read = |text: &str| serde_json::from_str::<Capabilities>(text).expect("a list");
        let set = read(r#"["operations", "of-a-later-version", "release-0.2", "operations"]"#);
        assert_eq!(set, Capabilities::NONE | Capability::Release02 | Capability::Operations);
        assert_eq!(serde_json::to_string(&set).expect("json"), r#"["release-0.2","operations"]"#);
        assert_eq!(read("[]"), Capabilities::NONE);
        for (capability, name, _) in TABLE {
            assert_eq!(read(&format!("[{name:?}]")), Capabilities::from(*capability), "{name}");
            assert!(Capabilities::ALL.has(*capability), "{name}");
        }
    }
}
