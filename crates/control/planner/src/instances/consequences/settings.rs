//! The consequences of other parameters. [`fit`](crate::instances::fit) judges those about memory.

use base::RedisVersion;
use protocol::parameters::{
    CROSS_SLOT_TRANSACTIONS, KEEP_TOGETHER, NO_PERSISTENCE, PERSISTENCE, REDIS_VERSION,
};

use super::{Change, Shape, counted};

/// The parameters whose change can have a consequence.
pub const PARAMETERS: &[&str] = &[
    CROSS_SLOT_TRANSACTIONS,
    KEEP_TOGETHER,
    PERSISTENCE,
    REDIS_VERSION,
    "enable-bloom",
    "enable-json",
    "enable-search",
    "maxclients",
    "notify-keyspace-events",
    "tls-port",
    "tls-required",
];

/// A parameter, the value that switches a feature off, the commands that use the feature, and what they lose.
const SWITCHES: &[(&str, &str, &str, &str)] = &[
    (
        PERSISTENCE,
        NO_PERSISTENCE,
        "save bgsave bgrewriteaof waitaof sync psync",
        "commands that need files will be refused",
    ),
    (
        "enable-bloom",
        "no",
        "bf.add bf.madd bf.insert bf.reserve",
        "new Bloom filters will be refused",
    ),
    ("enable-json", "no", "json.set json.mset json.merge", "new JSON documents will be refused"),
    (
        "enable-search",
        "no",
        "ft.create ft.search ft.aggregate",
        "new search indexes will be refused",
    ),
    (
        "notify-keyspace-events",
        "",
        "subscribe psubscribe",
        "subscribers will get no keyspace events",
    ),
];

impl Shape {
    fn version(&self) -> RedisVersion {
        self.values.redis_version().unwrap_or(RedisVersion::BASELINE)
    }
}

impl Change<'_> {
    pub(super) fn of_settings(self) -> Vec<String> {
        let Change { before, after, workload } = self;
        let becomes = |name: &str, value: &str| {
            before.values.text(name) != value && after.values.text(name) == value
        };
        let used = Vec::from_iter(workload.commands().map(|(spec, _)| spec));
        let mut found = catalog::versions::differences(before.version(), after.version(), &used);
        let switched = SWITCHES.iter().filter(|(name, off, ..)| becomes(name, off));
        found.extend(switched.filter_map(|(_, _, names, loss)| {
            Some(format!("{loss}: {} so far", workload.uses_of(names)?))
        }));
        if after.shards > 1
            && becomes(KEEP_TOGETHER, "")
            && let Some(uses) = workload.uses_of("exec eval evalsha fcall")
        {
            let groups = before.values.text(KEEP_TOGETHER);
            found.push(format!(
                "transactions and scripts on {groups} will span several shards, and get several times dearer: {uses} so far"
            ));
        }
        if becomes(PERSISTENCE, NO_PERSISTENCE) {
            found.push(
                "the nodes will remove their files, backups and the archive will stop, and a shard will be empty whenever all its nodes restart at once"
                    .to_owned(),
            );
        }
        let clients = counted(workload.clients, "client");
        if becomes("tls-port", "0") && workload.clients > 0 {
            found.push(format!(
                "clients that use TLS can no longer connect: the instance has {clients}"
            ));
        }
        if becomes("tls-required", "yes") && workload.clients > 0 {
            found.push(format!(
                "clients without TLS will be disconnected and refused: the instance has {clients}"
            ));
        }
        let [former, limit] = [before, after].map(|it| it.values.number::<u64>("maxclients"));
        let limit_of_all = limit.saturating_mul(after.shards as u64);
        if limit < former && limit_of_all <= workload.clients {
            found.push(format!("new clients will be refused: the instance has {clients}, and maxclients will be {limit}"));
        }
        found
    }
}
