//! Migrations: an instance takes over the keys of a source, and keeps the source up to date after the cutover.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use base::{ClusterId, Epoch, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{CreateInstance, Ending, KeyFilter, NodeAccess, Source, TargetNode};

/// The maximum number of addresses of a source.
pub const ADDRESSES_COUNT_MAX: usize = 16;
/// The longest check before a migration, ms.
pub const SURVEY_MS_MAX: u64 = 120_000;
/// The most keys that a report names in each list.
const EXAMPLES_COUNT_MAX: usize = 100;
/// The longest name of a file or of a master, and the most that a report shows of a key.
const NAME_BYTES_MAX: usize = 512;
/// The prefix of the error for a user or a password that the source does not accept.
pub const LOGIN_REFUSED: &str = "the server refuses the login";
/// These texts begin the notes about failed keys that `skip_unknown_types` would leave out.
pub const LACKS_TYPE: &str = "Pollux lacks the type";
pub const CANNOT_HOLD: &str = "cannot be loaded: it is";
const THROTTLE_BYTES_MIN: u64 = 10_000;

/// A Redis or compatible server, a group under Sentinel, or a Redis Cluster.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OldServer {
    /// `host:port` of a master, a replica, a Sentinel, or nodes of a cluster. The check finds the other addresses.
    pub addresses: Vec<String>,
    /// `host:port` of the Sentinels. The check fills this list.
    pub sentinels: Vec<String>,
    /// The name of the master at the Sentinels. Needed if they watch several masters.
    pub master_name: String,
    /// Empty: the default user.
    pub user: String,
    pub password: String,
    /// Empty: `password`, if the Sentinels ask for a password.
    pub sentinel_password: String,
    pub tls: Option<ServerTls>,
}

/// Files in PEM, at the same absolute path on every host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ServerTls {
    /// The authority of the server's certificate. Without this file, the system's authorities and the name are checked.
    pub ca_file: Option<PathBuf>,
    /// For a server that asks its clients for certificates.
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
}

impl OldServer {
    /// Splits `host:port`.
    pub fn split(address: &str) -> Result<(&str, u16), String> {
        let split = address.rsplit_once(':').filter(|_| !address.contains(['@', '/']));
        let split = split
            .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
        split.ok_or_else(|| "an address of the source is written host:port".to_owned())
    }

    pub fn check(&self) -> Result<(), String> {
        if self.addresses.is_empty()
            || self.addresses.len().max(self.sentinels.len()) > ADDRESSES_COUNT_MAX
        {
            return Err(format!("the source has 1 to {ADDRESSES_COUNT_MAX} addresses"));
        }
        for address in self.addresses.iter().chain(&self.sentinels) {
            let (host, port) = OldServer::split(address)?;
            for password in [&self.password, &self.sentinel_password] {
                let (host, user, password) = (host.to_owned(), self.user.clone(), password.clone());
                Source { host, port, user, password, ending: Ending::No }.check()?;
            }
        }
        if self.master_name.len() > NAME_BYTES_MAX {
            return Err(format!("the name of the master is longer than {NAME_BYTES_MAX} bytes"));
        }
        let Some(ServerTls { ca_file, cert_file, key_file }) = &self.tls else { return Ok(()) };
        let mut files = [ca_file, cert_file, key_file].into_iter().flatten();
        if files.any(|file| !file.is_absolute() || file.as_os_str().len() > NAME_BYTES_MAX) {
            return Err(format!(
                "a file of TLS has an absolute path of at most {NAME_BYTES_MAX} bytes"
            ));
        }
        if cert_file.is_some() != key_file.is_some() || cert_file.is_some() && ca_file.is_none() {
            return Err(
                "a client certificate needs its key, and the file of the authority".to_owned()
            );
        }
        Ok(())
    }
}

impl From<Source> for OldServer {
    fn from(Source { host, port, user, password, .. }: Source) -> OldServer {
        OldServer { addresses: vec![format!("{host}:{port}")], user, password, ..Self::default() }
    }
}

/// Without the passwords.
impl fmt::Display for OldServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls.is_some() { "rediss" } else { "redis" };
        match (self.sentinels.first(), self.addresses.first()) {
            (Some(sentinel), _) => write!(f, "{} at Sentinel {sentinel}", self.master_name),
            (None, address) => write!(f, "{scheme}://{}", address.map_or("", String::as_str)),
        }
    }
}

impl fmt::Debug for OldServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CopyOptions {
    pub filter: KeyFilter,
    /// Changes are learnt from keyspace events, not by PSYNC. The check sets this for a server that refuses PSYNC.
    pub events: bool,
    /// Keys that the instance cannot hold are left out and listed.
    pub skip_unknown_types: bool,
    /// The most data that is read in a second while clients can write. 0: no limit.
    pub bytes_per_second: u64,
}

impl CopyOptions {
    pub fn check(&self) -> Result<(), String> {
        if (1..THROTTLE_BYTES_MIN).contains(&self.bytes_per_second) {
            return Err(format!("a throttle allows at least {THROTTLE_BYTES_MIN} bytes a second"));
        }
        self.filter.check()
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StartMigration {
    pub from: OldServer,
    pub options: CopyOptions,
    /// The instance to create after the check. Absent: the instance exists.
    pub create: Option<CreateInstance>,
    /// The instance may have keys that the filter selects. These keys are replaced or removed.
    pub replace: bool,
    /// The users and settings of the source are not taken over.
    pub no_settings: bool,
    /// Start although the check finds obstacles.
    pub force: bool,
    /// Only check.
    pub dry_run: bool,
}

/// The result of the check before a migration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationPlan {
    /// Such as `Redis 7.0.15, a cluster of 3 masters`.
    pub server: String,
    /// Of the whole server, whatever the filter.
    pub keys: u64,
    pub data_bytes: u64,
    /// Changes are learnt from keyspace events.
    pub events: bool,
    /// What the copy will cost the source.
    #[serde(default)]
    pub costs: Vec<String>,
    /// The parameters and users that the instance takes over.
    pub settings: Vec<String>,
    pub users: Vec<String>,
    /// The first warnings name what is not carried over.
    pub warnings: Vec<String>,
    /// The operation that waits for the first copy. Absent after a dry run.
    pub operation: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeMigration {
    /// 0: no limit.
    pub bytes_per_second: Option<u64>,
    pub skip_unknown_types: Option<bool>,
}

/// Whether an error says that the source will refuse each connection, until a user changes the login.
pub fn is_login_refused(why: &str) -> bool {
    why.contains(LOGIN_REFUSED) || why.contains("NOAUTH")
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMigrationLogin {
    pub from: MigrationLogin,
}

/// Another login for the source of a running migration.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MigrationLogin {
    /// `host:port`. If present, the login is refused unless the migration knows this address.
    pub address: Option<String>,
    /// Empty: the default user.
    pub user: String,
    pub password: String,
    /// Absent: the password of the Sentinels stays.
    pub sentinel_password: Option<String>,
}

/// Without the passwords.
impl fmt::Debug for MigrationLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MigrationLogin").finish_non_exhaustive()
    }
}

impl OldServer {
    pub fn with_login(&self, login: &MigrationLogin) -> Result<OldServer, String> {
        let MigrationLogin { address, user, password, sentinel_password } = login.clone();
        let mut known = self.addresses.iter().chain(&self.sentinels);
        if address.is_some_and(|address| !known.any(|it| *it == address)) {
            return Err(format!("only the login can change: the source is {self}"));
        }
        let sentinel_password = sentinel_password.unwrap_or(self.sentinel_password.clone());
        let server = OldServer { user, password, sentinel_password, ..self.clone() };
        server.check().map(|()| server)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VerifyMigration {
    /// Copy the keys that differ. This also resumes a migration that was paused to protect the side that follows.
    pub repair: bool,
}

/// A cutover, or the way back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SwitchMigration {
    /// For a cutover: the user has stopped the writers, so the source is not told to refuse writes.
    pub writers_stopped: bool,
    /// For a cutover with a filter: the source may refuse writes to the other keys, too.
    pub stop_all_writers: bool,
    /// For a cutover: the migration ends, and nothing is written to the source.
    pub finish: bool,
    /// Switch although keys could not be copied, or were evicted.
    pub force: bool,
    /// The longest time without writes. Default: 30 s.
    pub timeout_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationSwitched {
    /// The side that takes the writes now.
    pub writes_to: String,
    pub comparison: KeyComparison,
    /// Neither side took writes for at most this long.
    pub unavailable_ms: u64,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FinishMigration {
    /// End the migration before its cutover. The instance takes writes with the keys that it has.
    pub without_cutover: bool,
}

/// The result of the dry run of a cutover or of an end.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationConsequences {
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationFinished {
    /// The state in which both sides are left.
    pub notes: Vec<String>,
    /// What has stopped working.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MigrationStatus {
    /// The source, without credentials.
    pub from: String,
    pub stage: MigrationStage,
    /// Stage and progress in one line.
    pub summary: String,
    pub options: CopyOptions,
    /// Why no keys are copied until a user asks for a repair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// Absent while no process copies keys.
    pub progress: Option<MigrationProgress>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationStage {
    /// The instance gets its first copy.
    Copying,
    /// The source takes the writes, and the instance follows.
    Following,
    /// Neither side takes writes.
    Switching,
    /// The instance takes the writes, and the source follows.
    CutOver,
}

/// The report of the process that copies the keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationProgress {
    /// The newest order whose fence setting is applied at the source. The fence makes the source refuse writes.
    pub fenced_order: u64,
    /// A warning that a lifted fence may remain on a replica of the source, or in a configuration file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence_warning: Option<String>,
    /// The order whose goal is reached, and the epochs of the instance's masters at that time.
    pub done_order: u64,
    pub epochs: Vec<Epoch>,
    /// Absent while no scan of all keys runs.
    pub scan_percent: Option<u8>,
    /// Keys that have changed, and are not copied yet.
    pub waiting: u64,
    /// The age of the oldest change that is not copied.
    pub lag_ms: u64,
    /// Values written since the process began.
    pub copied: u64,
    /// All keys of each side, whatever the filter.
    pub server_keys: u64,
    pub instance_keys: u64,
    /// Keys that the receiving side has evicted since the last comparison began.
    pub evicted: u64,
    pub comparison: KeyComparison,
    /// Keys that cannot be copied. They are tried again.
    pub failed: KeyList,
    /// Keys of unknown types, up to 10,000.
    pub skipped: KeyList,
    pub warning: Option<String>,
    /// The sending side seems to have lost its data. The config servers then pause the migration.
    pub loss: Option<String>,
    pub problem: Option<MigrationProblem>,
}

/// Why no keys are copied.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MigrationProblem {
    pub text: String,
    pub lasted_ms: u64,
    /// The order that cannot be carried out without the help of a user.
    pub refused_order: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyComparison {
    /// Keys with the same type, value and deadlines on both sides.
    pub equal: u64,
    /// Keys that clients wrote during the comparison. These keys were not compared.
    pub changing: u64,
    pub differing: KeyList,
    /// Keys that cannot be copied. Only the result of an operation lists them here.
    pub failed: KeyList,
    /// The file in which a repair saved the values that it overwrote, as commands for `redis-cli --pipe`.
    /// The file is on the host of the first shard's master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
    /// How the libraries of functions, search indexes and aliases of both sides differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyList {
    pub count: u64,
    /// The first 100. Empty in the status of an instance.
    pub examples: Vec<KeyNote>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyNote {
    pub db: u16,
    /// Escaped as by redis-cli, and cut after 512 bytes.
    pub key: String,
    pub note: String,
}

impl KeyList {
    pub fn add(&mut self, db: u16, key: &[u8], note: &str) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_COUNT_MAX {
            let key = key[..key.len().min(NAME_BYTES_MAX)].escape_ascii().to_string();
            self.examples.push(KeyNote { db, key, note: note.to_owned() });
        }
    }
}

impl fmt::Display for KeyNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\" in database {}: {}", self.key, self.db, self.note)
    }
}

// ---- between config servers and hosts

/// The work of the process, besides copying changed keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationGoal {
    /// Reached when every key was copied once.
    Follow,
    /// Compare all keys.
    Verify,
    /// See [`VerifyMigration::repair`].
    Repair,
    /// Compare and repair all keys while clients write. Every later copy is read back.
    Prepare,
    /// Stop the writers, and copy the last changes.
    Drain,
}

/// For the host of the master of the instance's first shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MigrationOrder {
    /// Rises with each change of the goal.
    pub number: u64,
    pub goal: MigrationGoal,
    /// See [`Reservation`](crate::Reservation).
    pub ticket: String,
    pub server: OldServer,
    pub options: CopyOptions,
    /// The keys go from the instance to the source.
    pub is_cut_over: bool,
    /// When the keys began to go in this direction.
    pub since: UnixMs,
    /// Whether the source must refuse writes. Absent: its setting is left alone.
    pub fence: Option<bool>,
    /// The keys of the sending side when the copy was complete. Absent during the first copy.
    pub complete_keys: Option<u64>,
    /// Why no keys are copied: the receiving side may have the only good copy of some keys.
    pub paused: Option<String>,
    /// The shards that have a master, in their order.
    pub masters: Vec<MigrationMaster>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MigrationMaster {
    pub node: TargetNode,
    pub epoch: Epoch,
    /// The other members of the in-sync set.
    pub replicas: usize,
}

/// A line of input of `pollux transfer --migration`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MigrationWork {
    pub cluster: ClusterId,
    pub instance: String,
    pub access: NodeAccess,
    /// Where the process keeps its position.
    pub file: PathBuf,
    pub order: MigrationOrder,
    /// Present for an import. The process then reports a [`SourceState`](crate::SourceState).
    #[serde(default)]
    pub import: Option<Ending>,
}

/// The facts that a worker has found about the source and the instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    pub addresses: Vec<String>,
    pub sentinels: Vec<String>,
    pub master_name: String,
    pub plan: MigrationPlan,
    pub obstacles: Vec<String>,
    /// The highest selected database that has keys.
    pub last_db: u16,
    /// The migration has to switch keyspace events on.
    pub enables_events: bool,
    /// `redis_version` in the server's INFO.
    #[serde(default)]
    pub version: String,
    /// The sum of the masters' `maxmemory`, bytes. 0: no bound.
    #[serde(default)]
    pub maxmemory: u64,
    /// The parameters that an instance may take over.
    pub params: BTreeMap<String, String>,
    /// All parameters that differ from their defaults, by the names of Pollux. The value of a secret is empty.
    #[serde(default)]
    pub changed_params: BTreeMap<String, String>,
    /// The commands of the server's version that it has renamed or disabled.
    #[serde(default)]
    pub disabled_commands: Vec<String>,
    /// By parameter, the warning for an instance that has this parameter off.
    #[serde(default)]
    pub gated: BTreeMap<String, String>,
    /// The libraries, indexes and aliases that only the instance has.
    #[serde(default)]
    pub own_definitions: Vec<String>,
    /// The rules of each user. Empty if the server does not list its users.
    pub users: BTreeMap<String, String>,
    pub instance_keys: u64,
    /// The instance has a key that the filter selects.
    pub has_selected_keys: bool,
    /// `INFO commandstats` of all masters, without the commands of administrators and replicas.
    #[serde(default)]
    pub statistics: String,
    /// The masters of a Redis Cluster. 0: the server is no cluster.
    #[serde(default)]
    pub cluster_masters: usize,
    #[serde(default)]
    pub usage: Option<ServerUse>,
}

/// Who uses the source, and what the migration may do there.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServerUse {
    /// The connections whose last command was a read, by the client's host.
    pub readers: BTreeMap<String, u64>,
    pub subscribers: BTreeMap<String, u64>,
    /// The reads of other clients during the check. They also show clients that connect for each request.
    pub reads: u64,
    /// The server refuses CLIENT LIST.
    pub hides_clients: bool,
    /// Those of CONFIG SET, DEL, EVAL and MULTI that the server refuses.
    pub refused: BTreeSet<String>,
}
