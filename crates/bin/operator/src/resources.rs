//! The resources. Their comments are the texts of `kubectl explain`.

use std::collections::BTreeMap;

use api::Edition;
use base::Durability;
use k8s_openapi::jiff::Timestamp;
use kube::{CustomResource, CustomResourceExt as _, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "pollux.dev",
    version = "v1alpha1",
    kind = "PolluxInstance",
    doc = "An instance of Pollux, with a Service of the same name.",
    namespaced,
    category = "pollux",
    status = "InstanceState",
    scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas", label_selector_path = ".status.selector"),
    validation = Rule::new("self.metadata.name.matches('^[a-z][a-z0-9-]{0,47}$')")
        .message("the name has 1 to 48 lowercase letters, digits and hyphens, and begins with a letter"),
    printcolumn(name = "Edition", type_ = "string", json_path = ".status.edition"),
    printcolumn(name = "Shards", type_ = "integer", json_path = ".status.shards"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = Rule::new("has(self.edition) && self.edition == 'cluster' || !(has(self.shards) || has(self.proxies))")
    .message("only the cluster edition has shards and proxies"))]
#[serde(rename_all = "camelCase")]
pub(crate) struct InstanceSpec {
    /// `single`, `standard` or `cluster`. A new instance gets `standard`.
    pub edition: Option<Edition>,
    /// Replicas of each shard. A new instance gets 1, or 0 in the single edition. `kubectl scale` sets this field.
    #[schemars(range(max = 5))]
    pub replicas: Option<u8>,
    /// A new instance of the cluster edition gets 3 shards.
    #[schemars(range(min = 1, max = 1024))]
    pub shards: Option<u16>,
    /// A new instance of the cluster edition gets 2 proxies.
    #[schemars(range(min = 1, max = 1024))]
    pub proxies: Option<u16>,
    /// `async`, `sync` or `strict`. A new instance gets `async`, with which a failover may lose the newest writes.
    // With the schema of `Durability`, the text of that type would replace the text above.
    #[schemars(with = "Option<String>", extend("enum" = ["async", "sync", "strict"]))]
    pub durability: Option<Durability>,
    /// Parameters of redis.conf, such as `maxmemory: 1gb`. Numbers need quotes.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
    /// The password of the default user.
    pub password_secret: SecretKey,
    /// Further ACL users, by name. A user that the operator has created is removed when it leaves this field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, UserSpec>,
    /// Adds the Service `NAME-readers`. It leads to the replicas that are in sync, or else to the master or the proxies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub readers: bool,
    /// Also serve TLS, at port 6380 of the Service. Needs the chart's value `tlsSecret`. Left out, the instance stays as it is.
    pub tls: Option<bool>,
    /// A field that is left out keeps its value.
    pub backup: Option<BackupSpec>,
    /// Lets the instance grow and shrink by itself. Left out, an autoscaling that this resource has switched on ends.
    pub autoscaling: Option<AutoscalingSpec>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UserSpec {
    /// Rules of ACL SETUSER without passwords, such as `~app:* +@read`. They replace all rules of the user.
    pub rules: String,
    /// The only password of the user.
    pub password_secret: SecretKey,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AutoscalingSpec {
    /// With `maxShards`, in the cluster edition. `shards` then counts only for a new instance. The default is 1.
    #[schemars(range(min = 1, max = 1024))]
    pub min_shards: Option<u16>,
    #[schemars(range(min = 1, max = 1024))]
    pub max_shards: Option<u16>,
    /// The least `maxmemory` of each shard, such as `1gb`. Needs `maxMemory`, and no `maxmemory` among the parameters.
    pub min_memory: Option<String>,
    pub max_memory: Option<String>,
    /// The instance grows before a shard uses this percentage of `maxmemory`. The default is 70.
    #[schemars(range(min = 10, max = 95))]
    pub memory_target: Option<u8>,
    /// The instance gets more shards when each master uses this percentage of a core. The default is 60.
    #[schemars(range(min = 10, max = 95))]
    pub cpu_target: Option<u8>,
    /// How long a smaller size must have been enough. The default is `30m`.
    pub shrink_after: Option<String>,
}

impl PolluxInstance {
    /// Whether this resource owns its Service, and has created or adopted its instance.
    pub(crate) fn has_instance(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.shards > 0)
    }

    /// Whether this resource has an instance, and owns a Service for readers.
    pub(crate) fn has_readers(&self) -> bool {
        self.spec.readers
            && self.has_instance()
            && self.status.as_ref().is_some_and(|it| it.has_readers)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SecretKey {
    /// A Secret in the same namespace.
    pub name: String,
    #[serde(default = "password")]
    pub key: String,
}

fn password() -> String {
    "password".to_owned()
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BackupSpec {
    /// Such as `s3://BUCKET/PREFIX`. Empty: the volumes of the hosts.
    pub store: Option<String>,
    /// Five fields as in crontab, in UTC, or `off`.
    pub schedule: Option<String>,
    /// How long backups are kept, such as `30d`.
    pub keep: Option<String>,
    /// How far back every second can be restored, such as `7d`.
    pub window: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct InstanceState {
    /// `Available`: clients are served. `Ready`: the instance also matches the spec, and all copies are in sync.
    pub conditions: Vec<Condition>,
    /// The present edition of the instance.
    pub edition: String,
    /// 0: the instance has never existed.
    pub shards: usize,
    /// The generation whose edition, size and backup policy were ordered.
    pub ordered_generation: i64,
    /// The generation whose parameters were set.
    pub settings_generation: i64,
    /// The version of the instance's settings just before that change.
    pub settings_version: u64,
    /// The resource version of the Secret whose password is in effect.
    pub password_version: String,
    /// The parameters that get their defaults again when they leave the spec.
    pub parameters: Vec<String>,
    /// This resource has switched autoscaling on.
    // Helm does not upgrade definitions, and an older definition refuses a status with this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_autoscaling: bool,
    /// This resource owns the Service `NAME-readers`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_readers: bool,
    /// The users that the operator has created. No other user is ever removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// The versions of the resource, the instance's settings and the Secrets when the users were set.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub users_version: String,
    /// The replicas of the shard that has the fewest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    /// A HorizontalPodAutoscaler needs a selector. This selector matches no pod, because all instances share the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
}

#[derive(Clone, Debug, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "pollux.dev",
    version = "v1alpha1",
    kind = "PolluxRestore",
    doc = "One restore of an instance of Pollux.",
    namespaced,
    category = "pollux",
    status = "RestoreState",
    validation = Rule::new("size(self.metadata.name) <= 63").message("the name has at most 63 characters"),
    printcolumn(name = "Instance", type_ = "string", json_path = ".spec.instance"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.conditions[0].reason"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[0].message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = Rule::new("self == oldSelf").message("a restore cannot be changed: create another one"))]
#[x_kube(validation = Rule::new("has(self.at) != has(self.backup)").message("name either `at` or `backup`"))]
#[x_kube(validation = Rule::new("has(self.into) != self.inPlace").message("name either `into` or `inPlace: true`"))]
#[serde(rename_all = "camelCase")]
pub(crate) struct RestoreSpec {
    /// The instance whose data is restored.
    pub instance: String,
    /// A time such as `2027-01-31T09:30:00Z`.
    #[schemars(extend("format" = "date-time"))]
    pub at: Option<String>,
    /// The ID of a backup.
    pub backup: Option<String>,
    /// The store, if the instance has another store or does not exist.
    pub store: Option<String>,
    /// The ID of the cluster that made the backup, if several clusters have this instance in the store. A failed restore names them.
    pub cluster: Option<String>,
    /// The name of a new instance. Create its PolluxInstance when the restore is complete.
    pub into: Option<String>,
    /// Replace the data of the instance. The former data is kept for a day.
    #[serde(default)]
    pub in_place: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RestoreState {
    /// `Complete` and `Failed`, as for a Job.
    pub conditions: Vec<Condition>,
    /// The ID in `pollux operation list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    pub status: String,
    pub reason: String,
    pub message: String,
    pub observed_generation: i64,
    pub last_transition_time: String,
}

impl Condition {
    /// `holds` is `None` if the status is unknown.
    pub(crate) fn new(kind: &str, holds: Option<bool>, reason: &str, message: &str) -> Condition {
        let status = holds.map_or("Unknown", |holds| if holds { "True" } else { "False" });
        let message = message.lines().next().unwrap_or_default();
        let [kind, status, reason, message] = [kind, status, reason, message].map(str::to_owned);
        Condition { kind, status, reason, message, ..Condition::default() }
    }

    pub(crate) fn holds(&self) -> bool {
        self.status == "True"
    }

    /// Adds the generation, and the time since which the status has been the same.
    pub(crate) fn after(self, former: &[Condition], generation: Option<i64>) -> Condition {
        let same = former.iter().find(|it| it.kind == self.kind && it.status == self.status);
        let now = || format!("{:.0}", Timestamp::now());
        let last_transition_time = same.map_or_else(now, |it| it.last_transition_time.clone());
        Condition { observed_generation: generation.unwrap_or(0), last_transition_time, ..self }
    }
}

/// The files in the folder `crds` of the chart, by their names.
pub(crate) fn definitions() -> BTreeMap<String, serde_json::Value> {
    [PolluxInstance::crd(), PolluxRestore::crd()]
        .map(|crd| (format!("{}.json", crd.spec.names.plural), serde_json::json!(crd)))
        .into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_chart_has_the_current_definitions() {
        let folder = "packaging/helm/pollux/crds";
        for (name, definition) in super::definitions() {
            let shipped = std::fs::read_to_string(format!("../../../{folder}/{name}")).unwrap();
            assert!(
                shipped == format!("{definition:#}\n"),
                "run: target/debug/pollux-operator crds --into {folder}"
            );
        }
    }
}
