//! What excludes what: the rule for each pair of features of an instance.
//!
//! The commands that begin a feature ask [`State::check_may_begin`], and a dry run applies the same commands to a copy of the
//! state. `docs/reference/combinations.md` is made from [`PAIRS`].
//!
//! Invariant: an old Raft log replays to the same state. So no refusal between two released features is added or removed here
//! without a new Raft command.

use api::{Capabilities, Capability, Edition};
use protocol::parameters::{CROSS_SLOT_TRANSACTIONS, KEEP_TOGETHER};

use crate::edition::model::Conversion;
use crate::state::{Instance, Rejected, State};
use Feature::{
    AutoGroups, Autoscaling, Backup, BackupPolicy, Cache, EditionChange, Feeds, Import, KeyGroups,
    Loading, Migration, NoDisk, Regions, ReplicaReads, RestoreInPlace, Scaling, Transactions,
    Upgrade,
};
use Rule::{Disables, Excludes, Refuses, Works};

/// A setting or a long operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    Regions,
    Transactions,
    KeyGroups,
    AutoGroups,
    Cache,
    ReplicaReads,
    Migration,
    /// The instance follows another server as its replica.
    Import,
    /// The instance is new, and loads restored data.
    Loading,
    /// Another instance loads restored data, and will replace this instance.
    RestoreInPlace,
    Scaling,
    EditionChange,
    Upgrade,
    Autoscaling,
    NoDisk,
    /// Scheduled backups, and the archive of the log.
    BackupPolicy,
    /// One backup is being made.
    Backup,
    Feeds,
}

/// How the first feature of a row acts on the second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Whichever feature comes second is refused.
    Excludes,
    /// The second feature cannot begin while the first is on. The other order is allowed.
    Refuses,
    /// The second feature has no effect while the first is on. The reply to the change says so.
    Disables,
    Works,
}

/// Each row ends with its reason, or with a remark for users. A pair without a row is allowed.
#[rustfmt::skip]
pub const PAIRS: &[(Feature, Rule, Feature, &str)] = &[
    (Regions, Excludes, KeyGroups, "regions exchange keys by their plain slots"),
    (Regions, Excludes, Migration, "other regions would write keys that the migration copies"),
    (Scaling, Excludes, EditionChange, "only an instance with one shard can change its edition"),
    (Migration, Excludes, RestoreInPlace, "the migration would copy the restored keys to the source"),
    (NoDisk, Excludes, Regions, "a region keeps its log on disk until all other regions have it"),
    (NoDisk, Excludes, Migration, "a restart could lose keys that count as copied"),
    (NoDisk, Excludes, Import, "the data is stored on disk before it is loaded"),
    (Feeds, Excludes, Regions, "a feed cannot show how the writes of other regions are merged"),
    (Feeds, Excludes, Migration, "a feed cannot tell copied keys from the writes of clients"),
    (Feeds, Excludes, Import, "the other server may replace all data, and a feed would not show that"),
    (Feeds, Excludes, NoDisk, "a feed is read from the log on disk"),
    (NoDisk, Refuses, Backup, "backups are made of the files of a node"),
    (Migration, Refuses, KeyGroups, "keys must stay in their shards while they are copied"),
    (Scaling, Refuses, Regions, "each slot must stay in its shard while it becomes global"),
    (Import, Refuses, Regions, "only the other server may write"),
    (Import, Refuses, Migration, "only the other server may write"),
    (Import, Refuses, RestoreInPlace, "only the other server may write"),
    (Import, Refuses, EditionChange, "only an instance without proxies can follow another server"),
    (Loading, Refuses, Regions, "the data is not complete yet"),
    (Loading, Refuses, Migration, "the data is not complete yet"),
    (ReplicaReads, Disables, Cache, "only masters tell proxies when a cached value changes"),
    (NoDisk, Disables, BackupPolicy, "there is no log to archive. Older backups stay until they expire"),
    (NoDisk, Works, Scaling, "slots go from memory to memory"),
    (NoDisk, Works, Upgrade, "a replica takes over with the data. Without a replica, the upgrade needs `--force`, and the data is lost"),
    (Regions, Works, Transactions, "atomic in their own region. Other regions merge the committed writes shard by shard"),
    (Regions, Works, RestoreInPlace, "the region then copies the shared keys from the others again, so it needs `--force` if all keys are shared. `restore --keys` takes all regions back"),
    (Regions, Works, Cache, "another region may show a write before the caches drop the old value"),
    (ReplicaReads, Works, Transactions, "transactions and scripts run at the masters"),
    (Scaling, Works, Migration, "the copy goes on. A cutover is refused until the scaling has ended"),
    (Scaling, Works, KeyGroups, "keys move into their groups when no slots move. A scaling from one shard waits for them"),
    (Scaling, Works, Transactions, "a transaction about all keys waits while slots are copied"),
    (Scaling, Works, RestoreInPlace, "the restored instance gets the size that the scaling was to reach"),
    (Regions, Works, AutoGroups, "automatic groups dissolve before the region begins, and none forms"),
    (Migration, Works, AutoGroups, "the groups stay as they are. A change of the parameter that would move keys is refused"),
    (KeyGroups, Works, AutoGroups, "an automatic group gives way to a pattern that overlaps it, or that needs its place"),
    (Scaling, Works, AutoGroups, "groups form before a scaling from one shard, and otherwise afterwards"),
    (Upgrade, Works, AutoGroups, "groups form after its finish"),
    (EditionChange, Works, Autoscaling, "autoscaling waits. Without proxies, only `maxmemory` changes"),
    (RestoreInPlace, Works, Autoscaling, "autoscaling waits, and goes on with the restored data"),
    (Import, Works, Autoscaling, "autoscaling waits for the cutover"),
    (Migration, Works, Autoscaling, "the instance grows, and does not shrink"),
    (Upgrade, Works, Autoscaling, "autoscaling waits while processes restart"),
    (Feeds, Works, Scaling, "a shard is removed when its log is archived or read, or after 10 minutes"),
    (Feeds, Works, RestoreInPlace, "each feed begins again, and its readers must copy the data again"),
];

impl Feature {
    pub const ALL: [Feature; 18] = [
        Regions,
        Transactions,
        KeyGroups,
        AutoGroups,
        Cache,
        ReplicaReads,
        Migration,
        Import,
        Loading,
        RestoreInPlace,
        Scaling,
        EditionChange,
        Upgrade,
        Autoscaling,
        NoDisk,
        BackupPolicy,
        Backup,
        Feeds,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Regions => "a global instance",
            Transactions => "`cross-slot-transactions atomic`",
            KeyGroups => "`keep-together`",
            AutoGroups => "`keep-together-auto`",
            Cache => "`proxy-cache-bytes`",
            ReplicaReads => "`read-replicas yes`",
            Migration => "a migration",
            Import => "an import before its cutover",
            Loading => "the load of a restored instance",
            RestoreInPlace => "a restore in place",
            Scaling => "a scaling of shards",
            EditionChange => "a change of edition",
            Upgrade => "an upgrade",
            Autoscaling => "autoscaling",
            NoDisk => "`--no-disk`",
            BackupPolicy => "the backup policy",
            Backup => "a backup",
            Feeds => "a change feed",
        }
    }

    /// Why `next` cannot begin while this feature is on.
    pub fn refusal(self, next: Feature) -> Option<&'static str> {
        PAIRS.iter().find_map(|&(first, rule, second, why)| {
            let is_refused = (first, second) == (self, next) && matches!(rule, Excludes | Refuses)
                || (second, first) == (self, next) && rule == Excludes;
            is_refused.then_some(why)
        })
    }
}

impl State {
    pub fn uses(&self, instance: &Instance, feature: Feature) -> bool {
        let name = &instance.name;
        let parameter = |name: &str| instance.params.get(name).map(String::as_str);
        match feature {
            Regions => self.globals.contains_key(name),
            Transactions => parameter(CROSS_SLOT_TRANSACTIONS) == Some("atomic"),
            KeyGroups => !instance.groups_in(KEEP_TOGETHER).is_empty(),
            AutoGroups => instance.has_auto_groups(),
            Cache => parameter("proxy-cache-bytes").is_some_and(|bytes| bytes != "0"),
            ReplicaReads => parameter("read-replicas") == Some("yes"),
            Migration => self.migrations.contains_key(name),
            Import => self.sources.contains_key(name),
            Loading => self.is_restoring(instance) || self.replacing.contains_key(name),
            RestoreInPlace => self.replacing.values().any(|replaced| replaced == name),
            Scaling => self.scalings.contains_key(name),
            EditionChange => {
                self.conversions.get(name).is_some_and(|it| *it != Conversion::HadProxies)
            }
            Upgrade => self.upgrades.open.is_some(),
            Autoscaling => instance.autoscaling.is_some(),
            NoDisk => !instance.has_disk(),
            BackupPolicy => self.backups.get(name).is_none_or(|it| it.policy.is_on()),
            Backup => self.backups.get(name).is_some_and(|it| it.ordered.is_some()),
            Feeds => !instance.feeds().is_empty(),
        }
    }

    /// Refuses a feature that a present feature of the instance excludes.
    pub fn check_may_begin(&self, instance: &Instance, next: Feature) -> Result<(), Rejected> {
        for present in Feature::ALL.into_iter().filter(|it| self.uses(instance, *it)) {
            if let Some(why) = present.refusal(next) {
                let (fact, remedy) = self.describe(&instance.name, present);
                return Err(Rejected::Conflict(format!(
                    "instance {} {fact}, which excludes {}: {why}. {remedy}",
                    instance.name,
                    next.name()
                )));
            }
        }
        Ok(())
    }

    /// One warning for each feature that is on and has no effect.
    pub fn disabled_features(&self, instance: &Instance) -> Vec<String> {
        let rows = PAIRS.iter().filter(|(first, rule, second, _)| {
            *rule == Disables && self.uses(instance, *first) && self.uses(instance, *second)
        });
        rows.map(|(first, _, second, why)| {
            format!("{} has no effect with {}: {why}", second.name(), first.name())
        })
        .collect()
    }

    /// Whether `atomic` acts like `no` with these common capabilities. A master of 0.4.0 would commit a part without stamps.
    pub(crate) fn suspends_transactions(&self, instance: &Instance, common: Capabilities) -> bool {
        // The first set is committed just after the first global instance has begun, and transactions must not pause for that.
        !common.is_empty()
            && !common.has(Capability::GlobalTransactions)
            && instance.edition == Edition::Cluster
            && self.uses(instance, Regions)
            && self.uses(instance, Transactions)
    }

    /// The words for a feature that is in the way, and how a user ends that feature.
    fn describe(&self, name: &str, feature: Feature) -> (String, String) {
        let run = |command: String| format!("Run `pollux {command}` first");
        let wait = "Wait until that is done".to_owned();
        match feature {
            Regions => {
                let global = &self.globals[name].name;
                let fact = format!("is a region of the global instance {global}");
                (fact, format!("`pollux global leave {global}` ends that"))
            }
            Migration => {
                let migration = &self.migrations[name];
                let option = if migration.is_cut_over { "" } else { " --without-cutover" };
                (
                    format!("is in a migration from {}", migration.server),
                    run(format!("migrate finish {name}{option}")),
                )
            }
            Import => {
                ("follows another server".to_owned(), run(format!("instance cutover {name}")))
            }
            KeyGroups => (
                "has key groups".to_owned(),
                run(format!("instance set {name} --unset keep-together")),
            ),
            Transactions | AutoGroups | Cache | ReplicaReads | BackupPolicy => {
                (format!("has {}", feature.name()), "Unset that first".to_owned())
            }
            Loading | RestoreInPlace => ("is being restored".to_owned(), wait),
            Autoscaling => {
                ("has autoscaling".to_owned(), run(format!("instance autoscale {name} --off")))
            }
            NoDisk => ("has no disk".to_owned(), run(format!("instance set {name} --disk"))),
            Backup => ("is being backed up".to_owned(), wait),
            Scaling => ("is being scaled".to_owned(), wait),
            Feeds => {
                ("has a change feed".to_owned(), run(format!("feed delete FEED --instance {name}")))
            }
            EditionChange => ("is changing its edition".to_owned(), wait),
            Upgrade => ("is being upgraded".to_owned(), run("upgrade finish".to_owned())),
        }
    }
}
